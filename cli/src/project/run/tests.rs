//! Runs the commands of a project without a terminal and without a cluster. The planner is the real
//! one, and the executor follows a script.

mod executor;

use std::{fs, time::Instant};

use clap::Parser as _;
use switchyard_proto::v1::Change;
use tokio_util::sync::CancellationToken;

use self::executor::{Script, ScriptedExecutor};
use super::command::ProjectCommand;
use crate::{
    args::{Args, Command, Remove},
    client::connect::Planner,
    deployment::{
        approval::Terminal,
        session::Mode,
        subcommand::{DeployVerb, Subcommand},
    },
    error::{Error, Exit},
    input::sops::WithoutKey,
    output::Screen,
    project::file::{Extent, Project, ProjectFiles},
    view::project::{Ending, Outcome},
};

const PROJECT: &str = "\
name: shop
environments:
  prod: {clusters: [{name: east}]}
deployments:
  - {name: db, manifests: [db.yaml]}
  - {name: web, manifests: [web.yaml], needs: [db]}
  - {name: docs, manifests: [docs.yaml]}
";
const PREVIEWS: [&str; 3] = ["dry run of db", "dry run of web", "dry run of docs"];

const CREATED: Option<Change> = Some(Change::Created);
const UNCHANGED: Option<Change> = Some(Change::Unchanged);
const FAILED: Option<Change> = None;

/// Deploys the project, one deployment at a time, and returns the outcome and the executor's calls.
/// With `answers`, the command asks for approval, and reads these lines.
async fn deploy(
    answers: Option<&str>,
    stop: &CancellationToken,
    script: impl Script,
) -> (Result<Outcome, Error>, Vec<String>) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("switchyard.yaml");
    fs::write(&path, PROJECT).unwrap();
    for name in ["db", "web", "docs"] {
        let manifest = format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}}}}}");
        fs::write(folder.path().join(format!("{name}.yaml")), format!("---\n{manifest}")).unwrap();
    }

    let mode = answers.map_or(Mode::Run, |answers| {
        let path = folder.path().join("answers");
        fs::write(&path, answers).unwrap();
        Mode::Ask(Terminal::from(fs::File::open(path).unwrap()))
    });
    let line = Args::parse_from(["switchyard", "deploy", "--yes", "--concurrency=1"]);
    let Command::Deploy { run, project: flags, apply, approval, webhooks } = line.command else {
        panic!("the subcommand is `deploy`");
    };
    let verb = DeployVerb::Deploy(approval, webhooks);

    let screen = Screen::muted();
    let mut files = ProjectFiles::new(&path, WithoutKey::Fail, &screen);
    let executor = ScriptedExecutor::new(script);
    let command = ProjectCommand {
        subcommand: &Subcommand { verb, flags: run, apply, remove: Remove::default() },
        project: &Project::read(flags.choice(), Extent::All, &mut files).await.unwrap(),
        planner: &Planner::embed(None).unwrap(),
        executor: &executor.client(),
        clusters: vec!["east".into()],
        rolls_out: false,
        flags: &flags,
        has_follow_ups: false,
        began: Instant::now(),
        screen: &screen,
        stop,
    };

    let outcome = Box::pin(command.run(&mut files, mode, false)).await;
    (outcome, executor.calls())
}

fn endings(outcome: &Outcome) -> Vec<(&str, Ending)> {
    outcome.rows.iter().map(|row| (row.name.as_str(), row.ending)).collect()
}

#[tokio::test]
async fn failure_withholds_only_its_dependents() {
    let script = |call: &str, _: &[String]| if call == "run of db" { FAILED } else { CREATED };

    let (outcome, calls) = deploy(None, &CancellationToken::new(), script).await;

    let outcome = outcome.unwrap();
    assert_eq!(calls, ["run of db", "run of docs"]);
    assert_eq!(
        endings(&outcome),
        [("db", Ending::Failed), ("web", Ending::Withheld), ("docs", Ending::Installed)]
    );
    assert_eq!(outcome.rows[1].notes, ["because of db"]);
    assert_eq!(outcome.exit(), Exit::Failed);
}

#[tokio::test]
async fn nothing_starts_after_an_interrupt() {
    let stop = CancellationToken::new();
    let interrupt = stop.clone();
    let script = move |_: &str, _: &[String]| {
        interrupt.cancel();
        CREATED
    };

    let (outcome, calls) = deploy(None, &stop, script).await;

    let outcome = outcome.unwrap();
    assert_eq!(calls, ["run of db"]);
    assert_eq!(
        endings(&outcome),
        [("db", Ending::Installed), ("web", Ending::NotStarted), ("docs", Ending::NotStarted)]
    );
    assert_eq!(outcome.exit(), Exit::Interrupted);
}

#[tokio::test]
async fn nothing_runs_unless_the_preview_is_approved() {
    for answers in ["n\n", "\n", "", "yes please\ny\n"] {
        let script = |_: &str, _: &[String]| CREATED;

        let (outcome, calls) = deploy(Some(answers), &CancellationToken::new(), script).await;

        assert!(matches!(outcome, Err(Error::Declined)), "{answers:?}");
        assert_eq!(calls, PREVIEWS, "{answers:?}");
    }
}

#[tokio::test]
async fn preview_without_changes_needs_no_answer() {
    let script = |_: &str, _: &[String]| UNCHANGED;

    let (outcome, _) = deploy(Some(""), &CancellationToken::new(), script).await;

    assert_eq!(
        endings(&outcome.unwrap()),
        [("db", Ending::Unchanged), ("web", Ending::Unchanged), ("docs", Ending::Unchanged)]
    );
}

#[tokio::test]
async fn change_that_the_preview_has_not_shown_needs_an_answer_of_its_own() {
    for (answers, ending) in [("y\ny\n", Ending::Installed), ("y\nn\n", Ending::Refused)] {
        // The preview shows no change of web, but the run of db then makes one necessary.
        let script = |call: &str, earlier: &[String]| {
            let has_db = earlier.iter().any(|call| call == "run of db");
            if call == "dry run of web" && !has_db { UNCHANGED } else { CREATED }
        };

        let (outcome, calls) = deploy(Some(answers), &CancellationToken::new(), script).await;

        assert_eq!(
            endings(&outcome.unwrap()),
            [("db", Ending::Installed), ("web", ending), ("docs", Ending::Installed)]
        );
        assert_eq!(calls.contains(&"run of web".into()), ending == Ending::Installed);
    }
}
