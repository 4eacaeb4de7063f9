//! The whole output of the command, so that a review shows every change of wording.
//!
//! `INSTA_UPDATE=always cargo test --workspace --test it -- snapshots mistakes` rewrites the files
//! in `snapshots/`.

use regex::Regex;
use switchyard_tests::harness::{
    clusters::scripted,
    manifests::config_map,
    recordings,
    user::{CommandOutput, User},
};

/// What differs between two runs of the same command, and what stands for it.
const VARYING: [(&str, &str); 4] = [
    ("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "00000000-0000-0000-0000-000000000000"),
    ("--digest [0-9a-f]{64}[0-9a-f.-]*", "--digest VALUE"),
    ("[0-9]{4}-[0-9-]{5}T[0-9:]{8}Z", "0000-00-00T00:00:00Z"),
    (r"\b[0-9.]+ (ms|s)\b", "0 ms"),
];

/// Runs each line, and returns its [`entry`].
async fn transcript(user: &User, lines: &[&str]) -> String {
    let mut text = String::new();
    for line in lines {
        text += &entry(line, &user.run(line).await);
    }
    text
}

/// Returns a line with its output and its exit code. Lines of standard error begin with `2>`.
pub(super) fn entry(line: &str, output: &CommandOutput) -> String {
    let mut text = format!("$ {line}\n");
    for note in output.err.lines() {
        text += format!("2> {note}").trim_end();
        text += "\n";
    }
    text + &format!("{}[exit code {}]\n\n", output.out, output.code)
}

pub(super) fn without_varying(mut text: String) -> String {
    for (pattern, replacement) in VARYING {
        text = Regex::new(pattern).unwrap().replace_all(&text, replacement).into_owned();
    }
    // A line on progress appears only if the machine is slow.
    let is_progress =
        |line: &str| line.contains(" on main: waiting for ") || line.starts_with("2> still ");
    let mut lines: Vec<_> = text.lines().filter(|line| !is_progress(line)).collect();
    // Objects are written concurrently, so their results come in any order.
    for results in lines.chunk_by_mut(|one, next| one.ends_with("0 ms") && next.ends_with("0 ms")) {
        results.sort_unstable();
    }
    lines.join("\n")
}

/// Returns the body of a report without its script.
fn body_of(user: &User, file: &str) -> String {
    let page = std::fs::read_to_string(user.folder.path().join(file)).unwrap();
    page[page.find("<body>").unwrap()..page.find("</main>").unwrap()].to_owned()
}

/// Returns a user whose store has the runs and rollouts of a release, so that their ids and times
/// are always the same.
async fn user_with_store(file: &str) -> User {
    let user = recordings::user("snapshots", &[]).await;
    recordings::copy_store(&user, &format!("tests/releases/a56267d/{file}"));
    user
}

#[tokio::test]
async fn files_are_validated_and_planned() {
    let user = User::new("");
    user.write(
        "app.yaml",
        &(config_map("one", "a") + switchyard_tests::harness::manifests::NEVER_READY),
    );
    user.write("broken.yaml", &(config_map("one", "a") + &config_map("one", "b")));
    user.write("fleet.yaml", "clusters:\n- name: east\n- name: west\n");
    let lines = [
        "switchyard validate -f app.yaml",
        "switchyard validate -f broken.yaml",
        "switchyard validate -f absent.yaml",
        "switchyard plan -f app.yaml",
        "switchyard plan -f app.yaml --fleet fleet.yaml",
        "switchyard plan -f app.yaml -o mermaid",
        "switchyard deploy -f app.yaml --name shop",
        "switchyard undeploy",
    ];
    insta::assert_snapshot!(transcript(&user, &lines).await);
}

#[tokio::test]
async fn deployment_is_changed_rolled_back_and_removed() {
    let cluster = scripted("main").await;
    let kubeconfig = cluster.kubeconfig().to_string();
    let user =
        User::new(&recordings::at_recorded_address(&kubeconfig, "main", &cluster.url()).await);

    let unknown_kind = "---\napiVersion: example.com/v1\nkind: Absent\nmetadata: {name: last}\n";
    user.write("first.yaml", &(config_map("one", "a") + &config_map("two", "a")));
    user.write("second.yaml", &config_map("one", r"b\nc"));
    user.write("failing.yaml", &(config_map("one", "d") + unknown_kind));
    let flags = "--name snapshots -n snapshots";
    let deploy = format!("switchyard deploy {flags} --create-namespace --yes");
    let lines = [
        format!("{deploy} -f first.yaml --app-version 1"),
        format!("switchyard diff {flags} -f second.yaml --prune"),
        format!("switchyard diff {flags} -f second.yaml --prune -o markdown"),
        format!("{deploy} -f second.yaml --app-version 2 --prune --show-diff"),
        format!("{deploy} -f failing.yaml --dry-run"),
        format!("{deploy} -f failing.yaml --on-failure continue -o markdown"),
        format!("switchyard rollback {flags} --to 2 --yes"),
        "switchyard status snapshots".to_owned(),
        "switchyard history snapshots".to_owned(),
        "switchyard runs".to_owned(),
        format!("switchyard undeploy {flags} --yes"),
        "switchyard status snapshots".to_owned(),
    ];
    let lines: Vec<_> = lines.iter().map(String::as_str).collect();
    insta::assert_snapshot!(without_varying(transcript(&user, &lines).await));
}

#[tokio::test]
async fn stored_run_is_shown_as_text_markdown_and_html() {
    let user = user_with_store("runs.db").await;
    let runs = user.run("switchyard runs -o json").await.json();
    let first = runs.last().unwrap()["run"]["runId"].as_str().unwrap();
    let lines = [
        "switchyard runs",
        &format!("switchyard watch {first}"),
        &format!("switchyard watch {first} -o markdown"),
        &format!("switchyard report {first} -o run.html"),
    ];
    insta::assert_snapshot!("stored_run", transcript(&user, &lines).await);
    insta::assert_snapshot!("stored_run_report", body_of(&user, "run.html"));
}

#[tokio::test]
async fn stored_rollouts_are_shown_as_text_markdown_and_html() {
    let user = user_with_store("rollouts/command.db").await;
    let lines = [
        "switchyard rollout list",
        "switchyard rollout status awaiting-command-a56267d",
        "switchyard rollout status awaiting-command-a56267d -o markdown",
        "switchyard rollout watch paused-command-a56267d",
        "switchyard rollout report paused-command-a56267d -o rollout.html",
    ];
    insta::assert_snapshot!("stored_rollouts", transcript(&user, &lines).await);
    insta::assert_snapshot!("stored_rollout_report", body_of(&user, "rollout.html"));
}
