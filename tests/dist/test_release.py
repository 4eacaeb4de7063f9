"""The way from built programs to a user's machine: .ci/dist, .ci/pack, .ci/publish and the lines of the manual."""

import hashlib
import re
import tarfile
import tomllib

import block_yaml
from releases import REPOSITORY, Releases
from support import ROOT, Case, Ran, write_script

PROGRAMS = ["switchyard", "switchyard-planner", "switchyard-executor"]
LINUX = "x86_64-unknown-linux-musl"


class Release(Case):
    def setUp(self) -> None:
        super().setUp()
        self.env["CARGO_TARGET_DIR"] = str(self.folder / "target")
        self.packages = self.folder / "target/packages"
        self.releases = Releases()
        self.env |= {"GITHUB_SERVER_URL": self.serve(self.releases.respond), "GITHUB_REPOSITORY": REPOSITORY}
        self.pretend_machine("Linux", "x86_64")

    def pack(self, target: str, programs: list[str] = PROGRAMS, version: str = "0.1.0") -> Ran:
        for program in programs:
            write_script(self.folder / "built" / program, f"echo {program} {version}")
        return self.execute(ROOT / ".ci/pack", target, "built")

    def publish(self, tag: str, exists: bool = False) -> list[str]:
        """Returns the calls of gh after the one that looks for the release."""
        calls = self.folder / "calls"
        calls.write_text("")
        write_script(self.fakes / "gh", f'[ "$2" != view ] || exit {0 if exists else 1}; echo "$*" >> {calls}')
        self.assert_ends(self.execute(ROOT / ".ci/publish", tag, self.packages), 0)
        attached = [self.packages / word for word in calls.read_text().split() if (self.packages / word).is_file()]
        self.releases.files[tag] = {file.name: file.read_bytes() for file in attached}
        return calls.read_text().splitlines()

    def assert_checksums_of(self, *names: str) -> None:
        sums = [f"{hashlib.sha256((self.packages / name).read_bytes()).hexdigest()}  {name}" for name in names]
        self.assertCountEqual((self.packages / "SHA256SUMS").read_text().splitlines(), sums)

    def test_archives_have_the_programs_of_their_system(self) -> None:
        archives = {"switchyard-linux-x86_64.tar.gz": PROGRAMS, "switchyard-macos-aarch64.tar.gz": ["switchyard"]}
        for target in [LINUX, "aarch64-apple-darwin", LINUX]:
            self.assert_ends(self.pack(target), 0)
        for name, programs in archives.items():
            with tarfile.open(self.packages / name) as archive:
                modes = {entry.name: entry.mode for entry in archive}
            self.assertEqual(modes, {"LICENSE": 0o644} | dict.fromkeys(programs, 0o755))
        self.assert_checksums_of(*archives)

    def test_nothing_is_packed_without_all_programs_or_for_another_target(self) -> None:
        self.assert_ends(self.pack(LINUX, PROGRAMS[:2]), 1, "has no switchyard-executor")
        self.assert_ends(self.pack("x86_64-unknown-linux-gnu"), 1, "no archive for the target")
        self.assertFalse(self.packages.exists())

    def test_dist_checks_all_targets_first_and_builds_the_command_on_a_mac(self) -> None:
        for program in ["cargo", "rustup", "python3"]:
            write_script(self.fakes / program, f'echo "called {program} $*"')
        for wrong, message in [("aarch64-apple-darwin", "only be built on a Mac"), ("linux", "linux is none of")]:
            ran = self.execute(ROOT / ".ci/dist", LINUX, wrong)
            self.assert_ends(ran, 1, message)
            self.assertNotIn("called", ran.log)

        self.pretend_machine("Darwin", "arm64")
        write_script(self.folder / "target/aarch64-apple-darwin/dist/switchyard", "")
        build = "cargo build --profile dist --locked --target aarch64-apple-darwin --package switchyard-cli\n"
        self.assert_ends(self.execute(ROOT / ".ci/dist"), 0, build)
        self.assert_checksums_of("switchyard-macos-aarch64.tar.gz")

    def test_lines_of_the_manual_install_what_was_published(self) -> None:
        for version in ["0.1.0", "0.2.0"]:
            self.assert_ends(self.pack(LINUX, version=version), 0)
            self.publish(f"v{version}")
        self.assert_checksums_of("switchyard-linux-x86_64.tar.gz", "install.sh")
        page = (ROOT / "docs/start/install.md").read_text()
        [line] = re.findall(r"^curl .*", page, re.MULTILINE)
        [other_end] = re.findall(r"`(sh -s .*?)`", page)
        self.env["RELEASES"] = f"{self.env['GITHUB_SERVER_URL']}/{REPOSITORY}/releases"
        home = self.env["HOME"]

        self.assert_ends(self.execute("sh", "-c", line), 0, f"switchyard 0.2.0 as {home}/.local/bin/switchyard")
        chosen = self.execute("sh", "-c", line.removesuffix("sh") + other_end)
        self.assert_ends(chosen, 0, f"switchyard 0.1.0 as {home}/bin/switchyard")
        of_older_release = self.execute("sh", "-c", line.replace("latest/download", "download/v0.1.0"))
        self.assert_ends(of_older_release, 0, "switchyard 0.1.0 as")

    def test_publishing_can_be_repeated_and_marks_a_prerelease(self) -> None:
        self.assert_ends(self.pack(LINUX), 0)
        [create] = self.publish("v0.1.0")
        self.assertIn("release create v0.1.0 --verify-tag --prerelease=false", create)
        first = self.releases.files["v0.1.0"]
        upload, edit = self.publish("v0.1.0", exists=True)
        self.assertIn("release upload v0.1.0 --clobber", upload)
        self.assertEqual((edit, self.releases.files["v0.1.0"]), ("release edit v0.1.0 --draft=false", first))
        self.assertIn("--prerelease=true", self.publish("v1.0.0-rc.1")[0])

    def test_workflows_pin_each_action_to_a_commit(self) -> None:
        text = "".join(file.read_text() for file in (ROOT / ".github/workflows").iterdir())
        references = re.findall(r"uses: \S+@(\S+)", text)
        self.assertTrue(references)
        for reference in references:
            self.assertRegex(reference, "^[0-9a-f]{40}$")

    def test_workflow_publishes_only_the_tag_of_the_version_and_after_the_gate(self) -> None:
        jobs = block_yaml.load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]
        needs = {name: job.get("needs") for name, job in jobs.items()}
        order = {"version": None, "gate": "version", "archives": "gate", "images": "archives"}
        self.assertEqual(needs, order | {"publish": "[archives, images]"})

        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        for tag, code in [(f"v{version}", 0), (f"v{version}1", 1)]:
            script = jobs["version"]["steps"][-1]["run"]
            self.assert_ends(self.execute("bash", "-ec", script, env={"GITHUB_REF_NAME": tag}, cwd=str(ROOT)), code)
