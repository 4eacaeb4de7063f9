"""The rules of a chart's .helmignore. Their patterns are those of Go's `path.Match`, which differ from `fnmatch`."""

import re
from pathlib import Path

# One character in brackets, where `-` and `]` must be escaped.
_MEMBER = r"(?:\\.|[^\\\]-])"
_RANGE = re.compile(rf"({_MEMBER})(?:-({_MEMBER}))?")
# Brackets, an escaped character or a plain character. A `[` or `\` that is left over is a mistake.
_TOKEN = re.compile(rf"\[(?:\^|(?!\^))(?:{_MEMBER}(?:-{_MEMBER})?)+\]|\\.|.")


class Rule:
    """One line of .helmignore. `origin` is its file and line number, for errors."""

    def __init__(self, line: str, origin: str = "") -> None:
        self.origin = origin
        # Unlike in .gitignore, a rule with `!` brings no file back. It excludes everything that it does not match.
        self._is_inverted = line.startswith("!")
        self._only_folders = line.endswith("/")

        glob = line.removeprefix("!").removesuffix("/")
        self._is_anchored = "/" in glob
        expression, is_valid = _translate(glob.removeprefix("/"))
        self._pattern = re.compile(expression) if is_valid else None

    def excludes(self, name: str, *, is_folder: bool) -> bool:
        """Takes a path within the chart, separated by slashes."""
        subject = name if self._is_anchored else name.rpartition("/")[2]
        matches = self._pattern is not None and self._pattern.fullmatch(subject) is not None
        return (matches and (is_folder or not self._only_folders)) != self._is_inverted


def read_rules(root: Path) -> list[Rule]:
    """Returns the rules for a chart's folder. As in Helm, the .helmignore files of subcharts have no effect."""
    # Helm always excludes the hidden files directly in `templates`.
    rules = [Rule("templates/.?*")]

    file = root / ".helmignore"
    if not file.exists():
        return rules
    if not file.is_file():
        raise ValueError(f"{file} is not a regular file; remove it")

    for number, line in enumerate(file.read_bytes().decode("utf-8-sig", "surrogateescape").split("\n"), 1):
        line = line.strip()
        if not line or line.startswith("#"):
            continue

        origin = f"{file}:{number}"
        if "**" in line:
            raise ValueError(f"{origin}: Helm does not support **; use * for each folder, or a name without a slash for any depth")
        # Helm notices a mistake only if it reaches it while matching this name. Any other malformed pattern matches nothing.
        expression, is_valid = _translate(line)
        if not is_valid and re.match(expression, "abc"):
            raise ValueError(rf"{origin}: the pattern is malformed; complete each [...], and write \[ or \\ for the character itself")
        rules.append(Rule(line, origin))
    return rules


def _translate(glob: str) -> tuple[str, bool]:
    """Returns a regular expression, and whether the glob is valid. If it is not, the expression ends at the last `*` before the mistake."""
    expression, part, stars = "", "", 0
    for token in _TOKEN.findall(glob):
        if token in ("[", "\\"):
            return expression, False
        if token == "*":
            # The part between two stars matches at its first position only. The lookahead prevents backtracking.
            expression += f"(?=(?P<part{stars}>[^/]*?{part}))(?P=part{stars})" if stars else part
            part, stars = "", stars + 1
        elif token == "?":
            part += "[^/]"
        elif token.startswith("["):
            part += _translate_brackets(token)
        else:
            part += re.escape(token[-1])
    return expression + ("[^/]*" if stars else "") + part, True


def _translate_brackets(token: str) -> str:
    is_negated = token.startswith("[^")
    bounds = [(low[-1], (high or low)[-1]) for low, high in _RANGE.findall(token[2 if is_negated else 1 : -1])]
    # A reversed range is valid in Go, and matches nothing.
    listed = "|".join(f"[{re.escape(low)}-{re.escape(high)}]" for low, high in bounds if low <= high) or "(?!)"
    return f"(?!{listed})(?s:.)" if is_negated else f"(?:{listed})"
