"""The steps of action.yml against stand-ins for GitHub."""

import re
import tomllib
from pathlib import Path

from comments import BOT, MOST_CHARACTERS, PULL_REQUEST, TOKEN, Comment, Comments, as_json
from releases import REPOSITORY, Releases
from runner import ACTION, Job, run_action
from support import ROOT, Case

# Records how it was called, and answers as the test has decided.
FAKE_COMMAND = """
[ "$1" != --version ] || exit 0
{ pwd; printf '[%s]' "$@"; echo; env; } > "$ANSWERS/call"
cat "$ANSWERS/page"
echo 'a message for the log only' >&2
exit "$(cat "$ANSWERS/code")"
"""


class ActionCase(Case):
    def setUp(self) -> None:
        super().setUp()
        self.releases = Releases()
        self.comments = Comments()
        api = self.serve(self.comments.respond)
        self.env |= {
            "GITHUB_SERVER_URL": self.serve(self.releases.respond),
            "GITHUB_API_URL": api,
            "GITHUB_GRAPHQL_URL": f"{api}/graphql",
            "GITHUB_REPOSITORY": REPOSITORY,
            "GITHUB_RUN_ID": "42",
            "GITHUB_SHA": "merge-commit",
        }
        self.github = {
            "token": TOKEN,
            "action_repository": REPOSITORY,
            "action_ref": "main",
            "event.pull_request.number": PULL_REQUEST,
            "event.pull_request.head.sha": "head-commit",
        }

    def action(self, inputs: dict[str, str]) -> Job:
        job = run_action(self, inputs, self.github)
        self.assertNotIn(TOKEN, job.log + job.summary)
        return job

    def only_comment(self) -> str:
        [comment] = self.comments.all
        return comment.body


class Install(ActionCase):
    def test_version_follows_the_input_or_else_the_tag_of_the_action(self) -> None:
        self.releases.add("v0.1.0")
        self.releases.add("v0.2.0")
        for ref, version, installed in [("v0.1.0", "", "v0.1.0"), ("v0", "", "v0.2.0"), ("v0.2.0", "0.1.0", "v0.1.0")]:
            self.github["action_ref"] = ref
            job = self.action({"version": version})
            self.assert_ends(job, 0)
            self.assert_ends(self.execute("sh", "-c", "switchyard", env={"PATH": job.path}), 0, installed)
        self.assertEqual(self.comments.all, [])

    def test_action_that_is_pinned_by_commit_installs_its_own_version(self) -> None:
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        self.releases.add(f"v{version}")
        self.releases.add("v99.0.0")
        self.github["action_ref"] = "0a" * 20
        self.assert_ends(self.action({}), 0, f"Installed v{version} ")

    def test_action_without_a_repository_needs_the_address(self) -> None:
        self.releases.add("v0.1.0")
        self.github |= {"action_repository": "", "action_ref": ""}
        self.assert_ends(self.action({}), 1, "set releases-url")
        self.assert_ends(self.action({"install": "false"}), 0)
        url = f"{self.env['GITHUB_SERVER_URL']}/{REPOSITORY}/releases"
        self.assert_ends(self.action({"releases-url": url}), 0, "Installed v0.1.0")


class Diff(ActionCase):
    def setUp(self) -> None:
        super().setUp()
        self.releases.add("v0.1.0", FAKE_COMMAND)
        self.env["ANSWERS"] = str(self.folder)

    def diff(self, page: str, code: int = 1, inputs: dict[str, str] | None = None) -> Job:
        (self.folder / "page").write_text(page)
        (self.folder / "code").write_text(str(code))
        return self.action({"diff": "web -f manifests/"} | (inputs or {}))

    def test_one_comment_is_kept_current(self) -> None:
        page = '### Diff\n"é" \\n $HOME %s\n'
        job = self.diff(page)
        self.assert_ends(job, 0, page)
        self.assertEqual((job.outputs["changed"], job.outputs["exit-code"]), ("true", "1"))
        self.assertEqual(Path(job.outputs["file"]).read_text(), page)
        self.assertEqual(self.only_comment(), f"<!-- switchyard diff web -->\n{job.summary}")
        self.assertRegex(job.summary, f"^{re.escape(page)}\n.*head-commit.*/actions/runs/42")

        job = self.diff("nothing differs\n", 0, {"diff": "\n web -f manifests/ --image web:2"})
        self.assertEqual((job.code, job.outputs["changed"]), (0, "false"))
        self.assertIn("nothing differs", self.only_comment())

    def test_each_key_has_its_comment(self) -> None:
        for page in ["first", "second"]:
            for inputs in [{"diff": "web-2"}, {}, {"diff": "-e prod", "key": "prod --> @all"}]:
                self.assert_ends(self.diff(page, inputs=inputs), 0)
        keys = ["web-2", "web", "prod%20--%3E%20%40all"]
        beginnings = [comment.body.splitlines()[:2] for comment in self.comments.all]
        self.assertEqual(beginnings, [[f"<!-- switchyard diff {key} -->", "second"] for key in keys])
        self.assert_ends(self.diff("third", inputs={"diff": "-e prod"}), 1, "set the input key")

    def test_digest_is_the_first_one_of_a_diff_that_has_not_failed(self) -> None:
        line = "To do exactly this or nothing, add `--digest {}`.\n"
        page = f"### Diff\n{line.format('0a1b-2.3')}```diff\n{line.format('ffff')}```\n"
        self.assertEqual(self.diff(page).outputs["digest"], "0a1b-2.3")
        self.assertEqual(self.diff(page, 4).outputs["digest"], "")
        self.assertEqual(self.diff("no digest\n").outputs["digest"], "")

    def test_own_comment_is_found_behind_pages_of_others(self) -> None:
        marker = "<!-- switchyard diff web -->"
        others = [("somebody", f"{marker}\ncopied"), (BOT, f"quoted: {marker}")] * 100
        self.comments.all = [Comment(*comment) for comment in others]
        for token_owner, page in [(BOT, "first"), (BOT, "second"), ("a-person", "third"), ("a-person", "fourth")]:
            self.comments.token_owner = token_owner
            self.assert_ends(self.diff(page), 0)
        self.assertEqual(self.comments.all[:200], [Comment(*comment) for comment in others])
        self.assertEqual([comment.body.splitlines()[1] for comment in self.comments.all[200:]], ["second", "fourth"])

    def test_failure_fails_the_step_and_replaces_the_comment(self) -> None:
        for code in [2, 3, 4, 5, 101]:
            job = self.diff(f"output of {code}\n", code)
            self.assert_ends(job, code, "for the log only")
            self.assertEqual((job.outputs["changed"], job.outputs["exit-code"]), ("", str(code)))
            self.assertRegex(self.only_comment(), rf"\(exit code {code}\).*\n\noutput of {code}\n")
            self.assertNotIn("for the log only", self.only_comment())

    def test_comment_says_if_the_diff_did_not_run(self) -> None:
        for inputs, message in [({"version": "9.9.9"}, "cannot download"), ({"diff": "web -f 'a"}, "check its quotes")]:
            self.assert_ends(self.diff("stale"), 0)
            self.assert_ends(self.diff("", inputs=inputs), 1, message)
            self.assertIn("The diff did not run.", self.only_comment())
            self.assertNotIn("stale", self.only_comment())

    def test_long_diff_is_cut_with_its_blocks_closed(self) -> None:
        beginning = "```text\nclosed\n```\n\n<details open><summary>web</summary>\n\n````diff\n```\n</details>\n"
        for line in ["+ a line\n", "+ größer 🚂\n", f"+ {'x' * MOST_CHARACTERS}\n"]:
            self.assert_ends(self.diff(beginning + line * (100_000 // len(line)) + "````\n\n</details>\n"), 0)
            end = r"````\n\n</details>\n\n\*\*\d+ more lines are not shown"
            self.assertRegex(self.only_comment(), f"\n{re.escape(beginning)}({re.escape(line)})*{end}")

    def test_log_gets_the_text_output_if_the_markdown_is_cut(self) -> None:
        for page, format_flags in [("all of it\n", "[-o][markdown]"), ("**7 more lines are not shown.**\n", "")]:
            self.assert_ends(self.diff(page), 0)
            last_call = (self.folder / "call").read_text().splitlines()[1]
            self.assertEqual(last_call, f"[diff]{format_flags}[web][-f][manifests/]")

    def test_relative_kubeconfig_is_found_from_another_working_directory(self) -> None:
        (self.folder / "app").mkdir()
        (self.folder / "app/own").touch()
        self.env |= {"GITHUB_WORKSPACE": str(self.folder), "KUBECONFIG": "ci.kubeconfig:own:/absolute"}
        self.assert_ends(self.diff("", inputs={"working-directory": "app"}), 0)
        variables = (self.folder / "call").read_text().splitlines()
        self.assertIn(f"KUBECONFIG={self.folder}/ci.kubeconfig:own:/absolute", variables)

    def test_token_without_the_right_to_write_gives_a_warning(self) -> None:
        self.comments.answer_to_writes = as_json(403, {"message": "Resource not accessible by integration"})
        job = self.diff("the diff\n")
        self.assert_ends(job, 0, "::warning::", "Resource not accessible", "pull-requests: write")
        self.assertIn("the diff", job.summary)
        self.assert_ends(self.diff("", 4), 4, "::warning::")

    def test_other_errors_of_the_api_fail_the_step(self) -> None:
        self.assert_ends(self.diff("", inputs={"token": "wrong"}), 1, "::error::", '401 "Bad credentials"')
        self.comments.answer_to_writes = as_json(502, "no object")
        self.assert_ends(self.diff(""), 1, "::error::", "GitHub answers 502")

    def test_summary_is_all_without_a_pull_request_or_on_request(self) -> None:
        turned_off = self.diff("the diff\n", inputs={"comment": "false"})
        self.github |= {"event.pull_request.number": "", "event.pull_request.head.sha": ""}
        for job in [turned_off, self.diff("the diff\n", inputs={"diff": "--all"})]:
            self.assert_ends(job, 0, "No comment is posted")
            self.assertIn("the diff", job.summary)
        self.assertEqual(self.comments.all, [])

    def test_inputs_and_manifests_stay_text(self) -> None:
        for step in ACTION["runs"]["steps"]:
            self.assertNotIn("${{", step["run"])
        (self.folder / "an app").mkdir()
        arguments = "web -f 'two words'\n--set \"a=$(echo b)\" * $HOME; `echo`"
        job = self.diff("::error::of a manifest", inputs={"diff": arguments, "working-directory": "an app"})
        self.assertRegex(job.log, r"(?s)::stop-commands::(\w{32})\n.*::error::of a manifest\n::\1::\n")

        folder, passed, variables = (self.folder / "call").read_text().split("\n", 2)
        self.assertEqual(folder, str(self.folder / "an app"))
        self.assertEqual(passed, "[diff][-o][markdown][web][-f][two words][--set][a=$(echo b)][*][$HOME;][`echo`]")
        self.assertNotIn(TOKEN, variables)
