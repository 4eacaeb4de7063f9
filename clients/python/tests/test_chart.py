"""Reading charts, and the example that takes over a Helm release."""

import io
import json
import os
import runpy
import tarfile
import tempfile
import unittest
from contextlib import redirect_stdout
from pathlib import Path
from unittest import mock

import grpc
from scripted import LOST, Executor, ended, refused, started

import switchyard
from switchyard.v1 import executor_service_pb2 as v1

PACKAGE = Path(__file__).resolve().parents[1]
#: Folders and the results of `helm package`. `folderCase` in the Go package's chart_test.go explains the fields.
FOLDERS = PACKAGE.parent / "go/testdata/chart_folders.json"


def write(path: Path, content: bytes = b"") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    return path


def archive_of(path: Path) -> bytes:
    return switchyard.read_request(path, ["east"]).plan.design.chart.archive


class ChartTest(unittest.TestCase):
    def new_chart(self) -> Path:
        """Returns a folder with an empty Chart.yaml."""
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return write(Path(folder.name, "web/Chart.yaml")).parent

    def unpack(self, archive: bytes) -> dict[str, bytes]:
        """Returns the contents of an archive's files, by their paths below the top folder."""
        self.assertEqual(archive[3:8], bytes(5), "the gzip header has a name or a time")
        files = {}
        with tarfile.open(fileobj=io.BytesIO(archive), mode="r:gz", encoding="utf-8") as unpacked:
            for header in unpacked:
                top, _, name = header.name.partition("/")
                self.assertEqual((top, header.type, header.mode, header.mtime, header.uname), ("chart", tarfile.REGTYPE, 0o644, 0, ""))
                content = unpacked.extractfile(header)
                assert content is not None
                files[name] = content.read()
        return files

    def check_refused(self, path: Path, words: str) -> None:
        with self.assertRaises(ValueError) as raised:
            archive_of(path)
        self.assertIn(words, str(raised.exception))


class ReadRequest(ChartTest):
    def test_folder_is_packed_with_the_same_files_as_by_helm(self) -> None:
        for case in json.loads(FOLDERS.read_bytes()):
            with self.subTest(case["name"]):
                root = self.new_chart()
                included, excluded = case.get("included", []), case.get("excluded", [])
                for name in included + excluded:
                    write(root / name, b"*")
                expected = ["Chart.yaml", *included, *case.get("linked", [])]
                if "helmignore" in case:
                    write(root / ".helmignore", case["helmignore"].encode())
                    if ".helmignore" not in excluded:
                        expected.append(".helmignore")
                for name, target in case.get("links", {}).items():
                    (root / name).parent.mkdir(parents=True, exist_ok=True)
                    (root / name).symlink_to(target)

                if "error" in case:
                    self.check_refused(root, case["error"])
                else:
                    self.assertCountEqual(self.unpack(archive_of(root)), expected)

    def test_files_lose_only_their_byte_order_mark(self) -> None:
        root = self.new_chart()
        write(root / "values.yaml", b"\xef\xbb\xbfa: 1\r\n")
        write(root / "files/logo", b"\x00\xff\xef\xbb\xbf")

        expected = {"Chart.yaml": b"", "values.yaml": b"a: 1\r\n", "files/logo": b"\x00\xff\xef\xbb\xbf"}
        self.assertEqual(self.unpack(archive_of(root)), expected)

    def test_same_files_give_the_same_bytes(self) -> None:
        first, second = self.new_chart(), self.new_chart()
        write(first / "a", b"1")
        write(first / "b", b"2")
        write(second / "b", b"2").chmod(0o700)
        os.utime(write(second / "a", b"1"), (1e9, 1e9))

        self.assertEqual(archive_of(first), archive_of(second.rename(second.with_name("copy"))))
        self.assertEqual(list(self.unpack(archive_of(first))), ["Chart.yaml", "a", "b"])

    def test_chart_beyond_the_limits_is_refused(self) -> None:
        root = self.new_chart()
        large = write(root / "large.tgz")
        os.truncate(large, 32 << 20)
        for number in range(4998):
            write(root / f"files/{number}")
        self.assertEqual(len(self.unpack(archive_of(root))), 5000)

        os.truncate(large, (32 << 20) + 1)
        self.check_refused(root, "exceeds 32 MiB at large.tgz")
        self.check_refused(large, "is larger than 32 MiB")

        write(root / ".helmignore", b"large.tgz")
        write(root / "more")
        self.check_refused(root, "exceeds 5000 files at more")

    def test_charts_are_told_from_other_files(self) -> None:
        root = self.new_chart().parent
        for name in ["web-1.0.0.tgz", "web.tar.gz"]:
            self.assertEqual(archive_of(write(root / name, b"packed")), b"packed")

        manifests = write(root / "web.yaml", b"kind: Service")
        self.assertEqual([file.content for file in switchyard.read_request(manifests, "east").plan.design.files.files], [b"kind: Service"])
        with self.assertRaisesRegex(ValueError, "is not a chart, so it takes no values"):
            switchyard.read_request(manifests, "east", values={"replicas": 2})

        self.check_refused(root, "contains no Chart.yaml")
        self.assertRaises(FileNotFoundError, archive_of, root / "missing.tgz")

    def test_device_is_refused(self) -> None:
        for name in ["device", ".helmignore"]:
            root = self.new_chart()
            (root / name).symlink_to(os.devnull)
            self.check_refused(root, f"{name} is not a regular file")

    def test_values_are_json_that_yaml_reads_alike(self) -> None:
        root = self.new_chart()
        request = switchyard.read_request(root, "east", values={"image": {"tag": "1.10"}, "probe": None, "text": "🚂\x85\x7f"})

        self.assertEqual(request.plan.design.chart.values, [r'{"image": {"tag": "1.10"}, "probe": null, "text": "🚂\u0085\u007f"}'])
        self.assertEqual(switchyard.read_request(root, "east").plan.design.chart.values, [])
        self.assertRaises(ValueError, switchyard.read_request, root, "east", values={"ratio": float("nan")})


class TakeOverExample(ChartTest):
    def run_example(self, executor: Executor, *paths: Path) -> str:
        """Returns the output of the example."""
        arguments = ["take_over.py", "localhost:7002", "east", "shop", "web", *map(str, paths)]
        with executor.client() as client, mock.patch("switchyard.Client", return_value=client), mock.patch("sys.argv", arguments):
            with redirect_stdout(io.StringIO()) as output:
                runpy.run_path(str(PACKAGE / "examples/take_over.py"))
        return output.getvalue()

    def test_request_is_sent_again_if_the_executor_forgot_the_run(self) -> None:
        root = self.new_chart()
        values = [write(root.parent / "b.yaml", b"b: 1"), write(root.parent / "a.yaml", b"a: 2")]
        forgotten = refused(grpc.StatusCode.NOT_FOUND, "RUN_UNKNOWN")
        executor = Executor({"Deploy": [[started("a"), LOST], [started("b"), ended(v1.VERDICT_SUCCEEDED)]], "WatchRun": [[forgotten]]})

        output = self.run_example(executor, root, *values)

        self.assertTrue(output.endswith("\nsucceeded\n"), output)
        self.assertEqual(executor.methods(), "Deploy WatchRun Deploy")
        plan = v1.DeployRequest.FromString(executor.calls_of("Deploy")[1].request).plan
        self.assertEqual((plan.name, plan.options.default_namespace, plan.clusters), ("web", "shop", ["east"]))
        chart = plan.design.chart
        self.assertEqual((chart.archive, chart.values, chart.from_helm), (archive_of(root), ["b: 1", "a: 2"], True))

    def test_failure_ends_the_program_with_its_cause(self) -> None:
        root = self.new_chart()
        for path, words in [(root, "did not succeed"), (root / "Chart.yaml", "is not a chart"), (root / "missing.tgz", "missing.tgz")]:
            with self.subTest(words), self.assertRaisesRegex(SystemExit, words):
                self.run_example(Executor({"Deploy": [[started("a"), ended(v1.VERDICT_FAILED)]]}), path)
