//! Scripts that call the command of a release keep working, and its history opens whole.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{
    recorded::{self, VARYING, replay},
    since,
};
use crate::{
    command::User,
    deletion::{Api, object, with},
    readme::read,
    world::World,
};

/// The first release that has the command.
const FIRST: &str = "b525fc5";

async fn user(name: &str) -> User {
    let user = recorded::user(name, &[("main", World::shared().await.cluster())]).await;
    recorded::install_programs(&user).await;
    user
}

#[tokio::test]
async fn subcommands_flags_variables_and_values_are_still_there() {
    let user = User::new("");
    let mut helps = BTreeMap::new();
    for release in since(FIRST) {
        for line in read(&format!("tests/releases/{release}/switchyard.flags")).lines() {
            let (subcommand, rest) = line.split_at(line.find(" --").expect(line));
            let [flag, rest @ ..] = &rest.split_whitespace().collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            if !helps.contains_key(subcommand) {
                let help = user.run(&format!("switchyard {subcommand} --help")).await;
                helps.insert(subcommand.to_owned(), options(&help.ends(0, &[]).out));
            }
            let words = helps[subcommand].get(*flag);
            assert!(
                words.is_some_and(|words| rest
                    .iter()
                    .all(|argument| words.iter().any(|word| word == argument))),
                "{release} had `{line}`, and the help has {words:?}"
            );
        }
    }
}

/// Returns each flag of a help text with the words that describe it. A default is one word, as in
/// `default:50`.
fn options(help: &str) -> BTreeMap<String, Vec<String>> {
    let mut found: Vec<(String, Vec<String>)> = Vec::new();
    // The help is wrapped, also within the brackets.
    let help = help.split("[default:").map(str::trim_start).collect::<Vec<_>>().join("[default:");
    for line in help.lines() {
        let words = line
            .split([' ', ',', '=', '[', ']'])
            .map(|word| word.trim_end_matches([':', '.']).to_owned());
        // Descriptions on lines of their own are indented further.
        if line.trim_start().starts_with('-') && !line.starts_with("       ") {
            found
                .push((words.clone().find(|word| word.starts_with("--")).expect(line), Vec::new()));
        }
        found.last_mut().into_iter().for_each(|(_, described)| described.extend(words.clone()));
    }
    found.into_iter().collect()
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn exit_codes_and_json_are_as_they_were() {
    for release in since(FIRST) {
        let lines = replay(
            &user("session").await,
            &format!("tests/releases/{release}/command.jsonl"),
            VARYING,
        )
        .await;
        assert!(
            [0, 1, 2, 3, 4, 5, 130].iter().all(|code| lines.iter().any(|line| line.exit == *code)),
            "{release}"
        );
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn history_has_every_run_and_event_and_its_plans_deploy() {
    let api = Api::of(World::shared().await.cluster()).await;
    for release in since(FIRST) {
        let user = user("stored").await;
        recorded::copy_store(&user, &format!("tests/releases/{release}/runs.db"));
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
