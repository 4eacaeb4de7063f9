//! Scripts that call the command of the last release keep working, and the command's history of any
//! release opens whole.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use switchyard_tests::harness::{
    clusters::cluster_with_controllers,
    objects::{object, with},
    recordings::{self, VARYING, replay},
    user::User,
};

use super::since;

/// The first release that has the command.
const FIRST: &str = "b525fc5";

async fn user(name: &str) -> User {
    let user = recordings::user(name, &[("main", cluster_with_controllers().await)]).await;
    recordings::install_programs(&user).await;
    user
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn exit_codes_and_json_are_those_of_the_last_release() {
    let user = user("session").await;

    let lines = replay(&user, "tests/releases/interface/command.jsonl", VARYING).await;

    for code in [0, 1, 2, 3, 4, 5, 6, 130] {
        assert!(lines.iter().any(|line| line.exit == code), "no line exits with {code}");
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn history_has_every_run_and_event_and_its_plans_deploy() {
    let api = cluster_with_controllers().await.api().await;
    for release in since(FIRST) {
        let user = user("stored").await;
        recordings::copy_store(&user, &format!("tests/releases/{release}/runs.db"));
        let lines = replay(&user, &format!("tests/releases/{release}/runs.jsonl"), &[]).await;

        let first = lines[0].json.last().unwrap()["run"]["runId"].as_str().unwrap();
        let run = async |line: &str| user.run(&format!("switchyard {line}")).await;
        run(&format!("rollback --to {first} --yes")).await.ends(0, &["3 created"]);
        let login = api
            .get(&with(&object("Secret", "stored-login", ""), "metadata namespace", "default"))
            .await;
        assert_eq!(login.unwrap()["data"]["password"], STANDARD.encode("made-up-for-the-fixture"));
        run("diff -f app.yaml --name stored").await.ends(0, &[]);
        assert_eq!(run("runs -o json").await.json().len(), lines[0].json.len() + 1);
        run("undeploy --name stored --yes").await.ends(0, &["3 deleted"]);
    }
}
