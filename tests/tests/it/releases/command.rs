//! Scripts that call the command of a release keep working, and its history opens whole.

use std::{collections::BTreeMap, fs};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Deserialize;
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use super::since;
use crate::{
    command::User,
    deletion::{Api, object, with},
    readme::{read, root},
    world::World,
};

/// The first release that has the command.
const FIRST: &str = "b525fc5";

/// Keys whose values are texts for people, or differ between runs or servers. Only their type is promised.
const VARYING: &[&str] = &[
    "message",
    "hint",
    "because",
    "warnings",
    "time",
    "elapsed",
    "started",
    "finished",
    "runId",
    "planId",
    "switchyard.dev/rollback-to",
    "uid",
    "resourceVersion",
    "version",
    "observed",
    "sequence",
    "lastSequence",
    "attempts",
    "evidence",
    "criticalPath",
];

/// A line of the shell, and what it gave with the command of a release.
#[derive(Deserialize)]
struct Recorded {
    line: String,
    exit: i32,
    json: Vec<Value>,
}

/// Runs the lines of a file, and checks that each exits as it did and prints at least what it did.
async fn replay(user: &User, file: &str, varying: &[&str]) -> Vec<Recorded> {
    let lines: Vec<Recorded> = read(file).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.iter().any(|it| !it.json.is_empty()), "{file} has no output");
    for Recorded { line, exit, json } in &lines {
        // The default would delete the runs of a fixture after 30 days.
        let ran = user.run(&format!("export SWITCHYARD_RETENTION=100years; {line}")).await;
        assert_eq!(ran.code, *exit, "{file}: {line}\n{}{}", ran.out, ran.err);
        let mut now = if json.is_empty() { Vec::new() } else { ran.json() };
        for then in json {
            let at = now.iter().position(|now| has(now, then, varying));
            now.remove(at.unwrap_or_else(|| panic!("{file}: {line}\nprinted {then}\nand now prints\n{}", ran.out)));
        }
    }
    lines
}

/// Reports whether `now` has all that `then` had. It may have more keys and more items.
fn has(now: &Value, then: &Value, varying: &[&str]) -> bool {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => then.iter().all(|(key, then)| {
            now.get(key).is_some_and(|now| match varying.contains(&key.as_str()) {
                true => std::mem::discriminant(now) == std::mem::discriminant(then),
                false => has(now, then, varying),
            })
        }),
        (Value::Array(now), Value::Array(then)) => {
            then.iter().all(|then| now.iter().any(|now| has(now, then, varying)))
        }
        _ => now == then,
    }
}

/// Returns a user as `record.py` sets one up. A stored plan runs only at the address that it had, so the cluster gets that
/// address through a proxy.
async fn user(name: &str) -> User {
    let cluster = World::shared().await.cluster();
    let (listener, port) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), cluster.port());
    let server = format!(
        "https://cluster.invalid\n    tls-server-name: localhost\n    proxy-url: http://{}",
        listener.local_addr().unwrap()
    );
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut stream = BufReader::new(stream);
                while stream.read_line(&mut String::new()).await? > 2 {}
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
                copy_bidirectional(&mut stream, &mut TcpStream::connect(("127.0.0.1", port)).await?).await
            });
        }
    });
    let user = User::new(&cluster.kubeconfig_admin().to_string().replace(&cluster.url(), &server));
    user.write("app.yaml", &read("tests/releases/manifests.yaml").replace("fixture-", &format!("{name}-")));
    user
}

#[tokio::test]
async fn subcommands_flags_variables_and_values_are_still_there() {
    let (user, mut helps) = (User::new(""), BTreeMap::new());
    for release in since(FIRST) {
        for line in read(&format!("tests/releases/{release}/switchyard.flags")).lines() {
            let [subcommand, flag, rest @ ..] = &line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            if !helps.contains_key(*subcommand) {
                let help = user.run(&format!("switchyard {subcommand} --help")).await;
                helps.insert((*subcommand).to_owned(), options(&help.ends(0, &[]).out));
            }
            let words = helps[*subcommand].get(*flag);
            assert!(
                words.is_some_and(|words| rest.iter().all(|it| words.iter().any(|word| word == it))),
                "{release} had `{line}`, and the help has {words:?}"
            );
        }
    }
}

/// Returns each flag of a help text with the words that describe it. A default is one word, as in `default:50`.
fn options(help: &str) -> BTreeMap<String, Vec<String>> {
    let mut found: Vec<(String, Vec<String>)> = Vec::new();
    // The help is wrapped, also within the brackets.
    let help = help.split("[default:").map(str::trim_start).collect::<Vec<_>>().join("[default:");
    for line in help.lines() {
        let words = line.split([' ', ',', '=', '[', ']']).map(|word| word.trim_end_matches([':', '.']).to_owned());
        // Descriptions on lines of their own are indented further.
        if line.trim_start().starts_with('-') && !line.starts_with("       ") {
            found.push((words.clone().find(|word| word.starts_with("--")).expect(line), Vec::new()));
        }
        found.last_mut().into_iter().for_each(|(_, described)| described.extend(words.clone()));
    }
    found.into_iter().collect()
}

#[tokio::test]
async fn exit_codes_and_json_are_as_they_were() {
    for release in since(FIRST) {
        let lines = replay(&user("session").await, &format!("tests/releases/{release}/command.jsonl"), VARYING).await;
        assert!([0, 1, 2, 3, 4, 5, 130].iter().all(|code| lines.iter().any(|it| it.exit == *code)), "{release}");
    }
}

#[tokio::test]
async fn history_has_every_run_and_event_and_its_plans_deploy() {
    let api = Api::of(World::shared().await.cluster()).await;
    for release in since(FIRST) {
        let user = user("stored").await;
        let folder = user.folder.path().join("state/switchyard");
        fs::create_dir_all(&folder).unwrap();
        fs::copy(root().join(format!("tests/releases/{release}/runs.db")), folder.join("runs.db")).unwrap();
        user.write("state/switchyard/runs.db.key", &STANDARD.encode([7; 32]));
        let lines = replay(&user, &format!("tests/releases/{release}/runs.jsonl"), &[]).await;

        let first = lines[0].json.last().unwrap()["run"]["runId"].as_str().unwrap();
        let run = async |line: &str| user.run(&format!("SWITCHYARD_RETENTION=100years switchyard {line}")).await;
        run(&format!("rollback --to {first} --yes")).await.ends(0, &["3 created"]);
        let login = api.get(&with(&object("Secret", "stored-login", ""), "metadata namespace", "default")).await;
        assert_eq!(login.unwrap()["data"]["password"], STANDARD.encode("made-up-for-the-fixture"));
        run("diff -f app.yaml --name stored").await.ends(0, &[]);
        assert_eq!(run("runs -o json").await.json().len(), lines[0].json.len() + 1);
        run("undeploy --name stored --yes").await.ends(0, &["3 deleted"]);
    }
}
