"""install.sh against a local server."""

import unittest
from pathlib import Path

from releases import REPOSITORY, Releases, archive_of
from support import ROOT, Case, Ran, find_program, write_script

INSTALLER = ROOT / "install.sh"
ARCHIVE = "switchyard-linux-x86_64.tar.gz"
BASIC_PROGRAMS = ["awk", "cat", "chmod", "cut", "gzip", "mkdir", "mktemp", "mv", "rm", "tar"]


class Installer(Case):
    """The tests that every shell has to pass."""

    def setUp(self) -> None:
        super().setUp()
        self.releases = Releases()
        self.releases.add("v0.1.0")
        self.releases.add("v0.2.0")
        self.url = f"{self.serve(self.releases.respond)}/{REPOSITORY}/releases"
        self.destination = Path(self.env["HOME"], ".local/bin")
        self.env["PATH"] = str(self.fakes)
        self.prepare_machine()

    def prepare_machine(self) -> None:
        """Puts the programs on PATH. This machine has dash, curl and GNU's tools."""
        self.provide(*BASIC_PROGRAMS, "curl", "sha256sum")
        (self.fakes / "sh").symlink_to(find_program("dash"))
        self.pretend_machine("Linux", "x86_64")

    def provide(self, *programs: str) -> None:
        for program in programs:
            (self.fakes / program).symlink_to(find_program(program))

    def install(self, *arguments: str) -> Ran:
        return self.execute("sh", INSTALLER, "--url", self.url, *arguments)

    def assert_installed(self, version: str) -> None:
        self.assert_ends(self.execute(self.destination / "switchyard"), 0, version)
        self.assertEqual([file.name for file in self.destination.iterdir()], ["switchyard"])

    def assert_refused(self, *texts: str) -> None:
        """The latest release is not installed, and the former command stays."""
        self.assert_ends(self.install("--version", "0.1.0"), 0)
        self.assert_ends(self.install(), 1, *texts)
        self.assert_installed("v0.1.0")

    def test_version_is_installed_and_then_replaced_by_the_latest(self) -> None:
        self.assert_ends(self.install("--version=v0.1.0"), 0, "Installed v0.1.0 linux-", "is not on your PATH")
        former = self.enterContext((self.destination / "switchyard").open())
        self.env["PATH"] += f":{self.destination}"
        ran = self.install()
        self.assert_ends(ran, 0)
        self.assertNotIn("PATH", ran.log)
        self.assert_installed("v0.2.0")
        self.assertIn("v0.1.0", former.read(), "a command that is running must keep its file")

    def test_corrupt_archive_is_refused(self) -> None:
        for name in self.releases.files["v0.2.0"].keys() - {"SHA256SUMS"}:
            self.releases.files["v0.2.0"][name] = archive_of(f"echo > {self.folder}/has-run")
        self.assert_refused("the checksum of switchyard-linux-", "nothing was installed")
        self.assertFalse((self.folder / "has-run").exists())

    def test_archive_without_a_checksum_is_refused(self) -> None:
        files = self.releases.files["v0.2.0"]
        files["SHA256SUMS"] = files["SHA256SUMS"].replace(b".tar.gz", b".tar.gz.sig")
        self.assert_refused("has no entry for switchyard-linux-")

    def test_missing_checksums_are_named(self) -> None:
        del self.releases.files["v0.2.0"]["SHA256SUMS"]
        self.assert_refused(f"cannot download {self.url}/latest/download/SHA256SUMS")

    def test_missing_archive_is_named(self) -> None:
        self.releases.files["v0.2.0"] = {"SHA256SUMS": self.releases.files["v0.2.0"]["SHA256SUMS"]}
        self.assert_refused(f"cannot download {self.url}/latest/download/switchyard-linux-")

    def test_command_that_does_not_run_is_refused(self) -> None:
        self.releases.add("v0.3.0", "exit 126")
        self.assert_refused("does not run here")

    def test_script_that_is_cut_short_does_nothing(self) -> None:
        script = INSTALLER.read_text().rstrip()
        self.env["SWITCHYARD_RELEASES_URL"] = self.url
        for length in [*range(0, len(script), 200), script.index("\nprintf 'Installed"), len(script) - 1]:
            self.execute("sh", stdin=script[:length])
            self.assertFalse(self.destination.exists(), script[:length])
        self.assert_ends(self.execute("sh", stdin=script), 0)
        self.assert_installed("v0.2.0")


class Busybox(Installer):
    def prepare_machine(self) -> None:
        # Some builds of its shell prefer their own programs to those on PATH, so uname is not faked here.
        for program in [*BASIC_PROGRAMS, "sh", "sha256sum", "uname", "wget"]:
            (self.fakes / program).symlink_to(find_program("busybox"))


class Dash(Installer):
    def test_wget_may_not_be_led_away_from_tls(self) -> None:
        (self.fakes / "curl").unlink()
        self.url = self.url.replace("http:", "https:")
        for wget in [[find_program("busybox"), "wget"], [find_program("wget")]]:
            # The server has no TLS, and redirects from `latest` to an address with http://.
            write_script(self.fakes / "wget", f'exec {" ".join(map(str, wget))} "$1" "$2" "$3" "$4" "http${{5#https}}"')
            self.assert_refused("redirects to an address without TLS")

    def test_each_machine_gets_its_archive_also_with_shasum(self) -> None:
        (self.fakes / "sha256sum").unlink()
        self.provide("shasum")
        for system, processor, platform in [
            ("Linux", "aarch64", "linux-aarch64"),
            ("Darwin", "arm64", "macos-aarch64"),
            ("Darwin", "x86_64", "macos-x86_64"),
        ]:
            self.pretend_machine(system, processor)
            self.assert_ends(self.install(), 0)
            self.assert_installed(platform)

    def test_unsupported_machine_is_named(self) -> None:
        for system, processor in [("Linux", "armv7l"), ("FreeBSD", "amd64")]:
            self.pretend_machine(system, processor)
            self.assert_ends(self.install(), 1, f"no download for {system} {processor}")
        self.assertFalse(self.destination.exists())

    def test_missing_tools_are_named(self) -> None:
        (self.fakes / "sha256sum").unlink()
        self.assert_ends(self.install(), 1, "sha256sum or shasum")
        (self.fakes / "curl").unlink()
        self.assert_ends(self.install(), 1, "curl or wget")

    def test_flags_beat_variables(self) -> None:
        self.env |= {"SWITCHYARD_VERSION": "0.1.0", "SWITCHYARD_INSTALL_DIR": "of variable"}
        self.assert_ends(self.install(), 0, f"v0.1.0 linux-x86_64 as {self.folder}/of variable/switchyard")
        self.assert_ends(self.install("--dir", "-of flag", "--version", "latest"), 0)
        self.destination = self.folder / "-of flag"
        self.assert_installed("v0.2.0")

    def test_wrong_arguments_are_explained(self) -> None:
        self.assert_ends(self.execute("sh", INSTALLER), 1, "does not know where the releases are")
        (self.folder / "taken/switchyard").mkdir(parents=True)
        (self.folder / "file").touch()
        for arguments, message in [
            (["--url", "releases"], "does not begin with https://"),
            (["--version", "1/../2"], "neither a version"),
            (["--version", "9.9.9"], "download/v9.9.9/SHA256SUMS"),
            (["--dir"], "--dir needs a value"),
            (["--dir", "taken"], "is a folder"),
            (["--dir", "file/bin"], "cannot write to"),
            (["--force"], "unknown argument --force"),
        ]:
            self.assert_ends(self.install(*arguments), 1, message)


def load_tests(loader: unittest.TestLoader, _found: unittest.TestSuite, _pattern: str | None) -> unittest.TestSuite:
    # Dash has all tests of its base class, which would otherwise run twice.
    return unittest.TestSuite(loader.loadTestsFromTestCase(shell) for shell in [Dash, Busybox])
