//! A catalogue of the mistakes of a first day, each with its whole output and its exit code.
//!
//! Each file in `mistakes/` has one command on each line, which runs in a copy of `mistakes/home`.
//! A line that begins with `given` only prepares the next ones. One that begins with `then` follows
//! the advice of the line before it, and must succeed. `snapshots.rs` says how to rewrite the
//! snapshots.

use regex::Regex;
use switchyard_tests::{
    harness::{
        control_planes::heavy,
        repository::{read, root},
        user::User,
    },
    sandbox::{ControlPlane, Tool},
};

use super::snapshots::{entry, without_varying};

const FOLDER: &str = "tests/tests/it/command/mistakes";
const WITHOUT_CLUSTER: [&str; 5] = ["habits", "flags", "files", "charts", "projects"];
const WITH_CLUSTER: [&str; 3] = ["access", "deploying", "afterwards"];

/// A kubeconfig whose cluster is never contacted.
const KUBECONFIG: &str = "apiVersion: v1
kind: Config
clusters: [{name: east, cluster: {server: 'https://127.0.0.1:1'}}]
contexts: [{name: east, context: {cluster: east}}]
current-context: east
";

/// What differs between control planes, and what stands for it.
const OF_CLUSTER: [(&str, &str); 3] = [
    (r"https://(127\.0\.0\.1|localhost):\d{4,5}", "https://cluster.example"),
    (r"remain: .* more \(listing", "remain: KINDS (listing"),
    (r"run-[-0-9a-f]{36}\.html", "run-ID.html"),
];

fn lines_of(topic: &str) -> Vec<String> {
    let text = read(&format!("{FOLDER}/{topic}.txt"));
    text.lines().filter(|line| !line.starts_with('#')).map(String::from).collect()
}

/// Makes the mistakes of a topic, and compares all that they print with its snapshot.
async fn check(topic: &str, kubeconfig: &str) {
    let user = User::new(kubeconfig);
    user.install(Tool::Helm, "helm").await;
    user.install(Tool::Kubectl, "kubectl").await;
    user.run(&format!("cp -R '{}/{FOLDER}/home/.' .", root().display())).await.ends(0, &[]);

    let mut text = String::new();
    for line in lines_of(topic) {
        if let Some(preparation) = line.strip_prefix("given ") {
            user.run(preparation).await.ends(0, &[]);
            continue;
        }

        let advice = line.strip_prefix("then ");
        let finished = user.run(advice.unwrap_or(&line)).await;
        assert!(advice.is_none() || finished.code == 0, "{line}: {finished:?}");
        assert_has_words_of_manifests(&format!("{}{}", finished.out, finished.err));
        text += &entry(&line, &finished);
    }

    for (pattern, replacement) in OF_CLUSTER {
        text = Regex::new(pattern).unwrap().replace_all(&text, replacement).into_owned();
    }
    insta::assert_snapshot!(topic, without_varying(text));
}

/// The keys of labels and annotations and the flag `--executor` are names, and not words.
#[track_caller]
fn assert_has_words_of_manifests(output: &str) {
    let mut output = output.to_lowercase();
    for name in ["design.meshery.io", "component.meshery.io", "--executor"] {
        output = output.replace(name, "");
    }
    for word in ["design", "component", "step", "executor"] {
        assert!(!output.contains(word), "`{word}` is in\n{output}");
    }
}

#[tokio::test]
async fn mistakes_in_commands_and_files_get_an_answer_that_helps() {
    futures::future::join_all(WITHOUT_CLUSTER.map(|topic| check(topic, KUBECONFIG))).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn mistakes_that_a_cluster_finds_get_an_answer_that_helps() {
    let _turn = heavy().await;
    let plane = ControlPlane::builder().cluster("east").controller_manager().start().await.unwrap();
    let kubeconfig = plane.kubeconfig().to_string();

    futures::future::join_all(WITH_CLUSTER.map(|topic| check(topic, &kubeconfig))).await;
}
