//! What a terminal and a log show while nothing moves.

use switchyard_tests::harness::{
    recordings,
    rollouts::{RolloutFixture, fleet, web},
};

const NOT_READY: &str = "web is waiting for the object to be ready";

/// All commands wait at the same time, since the first reminder takes most of a minute.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn terminal_and_log_say_why_a_cluster_waits_and_no_log_stays_silent() {
    let fixture = RolloutFixture::scripted("silent").await;
    let line = fixture.line(&web("fails"), &fleet(["", "", ""], "")).replace("2m", "10m");
    let mut rollout = fixture.user.start(&format!("{line} --yes --context a")).await;
    let run = "switchyard deploy -f app.yaml --name silent -n silent --context b --wait --timeout \
               10m --yes";
    let mut run = fixture.user.start(&format!("{run} --store none")).await;
    let reader = recordings::user("silent", &[]).await;
    recordings::copy_store(&reader, "tests/releases/a56267d/rollouts/command.db");
    let mut abandoned = reader.start("switchyard rollout watch soaking-command-a56267d").await;

    rollout.until(&format!("a waits: {NOT_READY}")).await;
    let mut terminal = fixture.user.on_terminal("switchyard rollout watch silent").await;
    terminal.until(NOT_READY).await;

    rollout
        .until(&format!("running in stage first: 1 deploying\n  waiting on a: {NOT_READY}"))
        .await;
    run.until(
        "still in progress:\n  Deployment silent/web on b: waiting for the object to be ready",
    )
    .await;
    abandoned.until("1 waiting\n  nothing works on the rollout").await;
    fixture.rollout("abort --yes").await.ends(0, &["aborted"]);
    let shown = terminal.end().await.out;
    assert!(
        !shown.contains("in stage first:") && !shown.contains("waits"),
        "the table says it all:\n{shown}"
    );
}
