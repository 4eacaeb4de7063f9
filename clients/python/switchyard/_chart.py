"""Reads a Helm chart from a folder or an archive."""

import codecs
import gzip
import io
import json
import os
import re
import stat
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from switchyard._helmignore import Rule, read_rules

# The planner's limits for a chart. The planner also counts the files inside packed subcharts.
_MAX_FILES = 5000
_MAX_BYTES = 32 << 20

# Helm disregards subcharts whose names begin with a dot or an underscore, at any depth.
_HIDDEN_SUBCHART = re.compile(r"(charts/[^/]+/)*charts/[._]")
# Characters that JSON allows in a string, but YAML refuses or takes for line breaks.
_UNSAFE_IN_YAML = re.compile(r"[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")


def is_chart(path: Path) -> bool:
    return path.is_dir() or path.name.endswith((".tgz", ".tar.gz"))


def read_chart(path: Path) -> bytes:
    """Returns the archive of a chart. A folder with the same files always gives the same bytes."""
    if path.is_dir():
        return _pack(path, _list_files(path))
    if path.stat().st_size > _MAX_BYTES:
        raise ValueError(f"the chart {path} is larger than {_MAX_BYTES >> 20} MiB; package it without the files that it does not need")
    return path.read_bytes()


def values_document(values: Mapping[str, object]) -> str:
    """Returns JSON that means the same as YAML, which is how helm reads it."""
    # `ensure_ascii` would write an emoji as a surrogate pair, which YAML refuses.
    text = json.dumps(dict(values), ensure_ascii=False, allow_nan=False)
    return _UNSAFE_IN_YAML.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def _list_files(root: Path) -> list[str]:
    """Returns the paths within the chart. It reads none of the files, so that a folder beyond the limits is refused quickly."""
    if not (root / "Chart.yaml").is_file():
        raise ValueError(f"the folder {root} contains no Chart.yaml; pass a chart's folder, a .tgz file, or a file of manifests")
    rules = read_rules(root)
    for rule in rules:
        if rule.excludes("Chart.yaml", is_folder=False):
            raise ValueError(f"{rule.origin} excludes Chart.yaml; change or remove that rule")

    names, total = [], 0
    for name, size in _walk(root, "", rules, ()):
        names.append(name)
        total += size
        if len(names) > _MAX_FILES or total > _MAX_BYTES:
            limit = f"{_MAX_FILES} files" if len(names) > _MAX_FILES else f"{_MAX_BYTES >> 20} MiB"
            raise ValueError(f"the chart {root} exceeds {limit} at {name}; add the files that it does not need to .helmignore")
    return names


def _walk(folder: Path, prefix: str, rules: Sequence[Rule], links: Sequence[Path]) -> Iterator[tuple[str, int]]:
    """Yields the path and size of each file below a folder, sorted by name. `links` contains the symbolic links that led to the folder."""
    for path in sorted(folder.iterdir(), key=lambda path: os.fsencode(path.name)):
        name = prefix + path.name
        info = _follow(path)
        is_folder = stat.S_ISDIR(info.st_mode)
        if any(rule.excludes(name, is_folder=is_folder) for rule in rules):
            continue

        if is_folder and path.is_symlink():
            # A link to a parent folder is no loop if .helmignore excludes the way back to the link.
            for link in links:
                if os.path.samestat(link.lstat(), path.lstat()):
                    raise ValueError(f"the symbolic link {link} forms a loop; remove it, or add it to .helmignore")
            yield from _walk(path, f"{name}/", rules, [*links, path])
        elif is_folder:
            yield from _walk(path, f"{name}/", rules, links)
        elif not stat.S_ISREG(info.st_mode):
            raise ValueError(f"{path} is not a regular file; remove it, or add it to .helmignore")
        elif not _HIDDEN_SUBCHART.match(name) or name.endswith(".prov"):
            yield name, info.st_size


def _follow(path: Path) -> os.stat_result:
    try:
        return path.stat()
    except OSError as error:
        if path.is_symlink():
            raise ValueError(f"cannot follow the symbolic link {path}: {error.strerror}; repair or remove it") from error
        raise


def _pack(root: Path, names: Sequence[str]) -> bytes:
    packed = io.BytesIO()
    with (
        gzip.GzipFile(fileobj=packed, mode="wb", compresslevel=6, mtime=0) as compressor,
        tarfile.open(fileobj=compressor, mode="w", format=tarfile.PAX_FORMAT, encoding="utf-8") as archive,
    ):
        for name in names:
            content = (root / name).read_bytes().removeprefix(codecs.BOM_UTF8)
            # Helm disregards the name of the top folder. A fixed name keeps the bytes independent of the chart's location.
            header = tarfile.TarInfo(f"chart/{name}")
            header.size = len(content)
            archive.addfile(header, io.BytesIO(content))
    return packed.getvalue()
