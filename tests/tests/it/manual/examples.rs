//! Runs the examples of the start pages and guides as printed. CONTRIBUTING.md says how a page has
//! to write them.

use std::{fs, os::unix::fs::symlink, sync::LazyLock};

use regex::Regex;
use switchyard_tests::{
    harness::{control_planes::heavy, repository::read, user::User},
    prerequisites::Prerequisite,
    sandbox::{ControlPlane, Tool, sops},
};

use super::layout::pages_in;

/// Pages whose examples need more than two empty clusters. `tests/dist` runs the first;
/// `command::ci` and `rollouts::ci` the second; `ownership::fields::migrating` and
/// `charts::back_to_helm` the third.
const RUN_BY_OTHER_TESTS: [&str; 3] =
    ["docs/start/install.md", "docs/guides/ci.md", "docs/guides/migrating.md"];

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn examples_of_start_pages_and_guides_run_as_printed() {
    if !Prerequisite::Sops.is_met() {
        return Prerequisite::Sops.skip();
    }
    let _turn = heavy().await;
    let clusters = ControlPlane::builder().cluster("east").cluster("west");
    let plane = clusters.controller_manager().scheduler().kwok().start().await.unwrap();
    let kubeconfig = plane.kubeconfig().to_string();
    let mut pages = pages_in(&["start", "guides"]);
    pages.retain(|page| !RUN_BY_OTHER_TESTS.contains(&page.as_str()));
    assert!(pages.len() >= 7, "{pages:?}");

    futures::future::join_all(pages.iter().map(|page| follow(page, &kubeconfig))).await;
}

/// Does what a reader does who works through a page in an empty folder.
async fn follow(page: &str, kubeconfig: &str) {
    let mut user = User::new(kubeconfig);
    user.set("COLUMNS", "200");
    user.install(Tool::Kubectl, "kubectl").await;
    user.install(Tool::Helm, "helm").await;
    for program in sops::programs().unwrap() {
        symlink(program, user.folder.path().join("bin").join(program.file_name().unwrap()))
            .unwrap();
    }
    let text = read(page);
    let mut commands = 0;
    for block in text.split("```").skip(1).step_by(2) {
        let (language, content) = block.split_once('\n').unwrap();
        match language {
            "yaml" => save(&user, page, content),
            "sh" => run(&user, page, content, &[]).await,
            "console" => {
                for part in format!("\n{content}").split("\n$ ").skip(1) {
                    let mut lines = part.lines().filter(|line| !line.is_empty());
                    run(&user, page, lines.next().unwrap(), &lines.collect::<Vec<_>>()).await;
                }
            }
            "text" | "json" => {}
            other => panic!("{page} has a block in `{other}`, which nothing runs"),
        }
        commands += usize::from(matches!(language, "sh" | "console"));
    }
    assert!(commands > 0, "{page} has no command");
}

fn save(user: &User, page: &str, content: &str) {
    let name = content.lines().next().and_then(|line| line.strip_prefix("# "));
    let name =
        name.unwrap_or_else(|| panic!("a file of {page} does not begin with its path:\n{content}"));
    fs::create_dir_all(user.folder.path().join(name).parent().unwrap()).unwrap();
    user.write(name, content);
}

/// A command must print the lines that the page shows. If it shows none, the command must succeed.
async fn run(user: &User, page: &str, script: &str, shown: &[&str]) {
    let finished = user.run(&format!("exec 2>&1; set -e\n{script}")).await;
    assert!(
        finished.code == 0 || !shown.is_empty(),
        "{page}: {script}\nexits with {}:\n{}",
        finished.code,
        finished.out
    );
    for line in shown {
        assert!(
            has_line(&finished.out, line),
            "{page}: {script}\nlacks `{line}`:\n{}",
            finished.out
        );
    }
}

/// In the shown line, `…` stands for any text. Ids, times and the widths of columns do not count.
fn has_line(output: &str, shown: &str) -> bool {
    let parts: Vec<String> =
        shown.split('…').map(|part| regex::escape(&comparable(part))).collect();
    let pattern = Regex::new(&format!("^{}$", parts.join(".*"))).unwrap();
    output.lines().any(|line| pattern.is_match(&comparable(line)))
}

fn comparable(line: &str) -> String {
    static VARYING: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"\b([0-9a-f]{8}-[-0-9a-f]{27}|(\d+ min )?[\d.]+ m?s)\b").unwrap()
    });
    VARYING.replace_all(line, "_").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn shown_line_must_be_a_whole_line_of_the_output() {
    let output = "created  Service web  east  1.2 s\nsucceeded in 54 ms: 3 created\n";
    assert!(
        has_line(output, "created Service web east 31 ms")
            && has_line(output, "succeeded …: 3 created")
    );
    assert!(
        !has_line(output, "created Service web")
            && !has_line(output, "succeeded in 54 ms: 2 created")
    );
}
