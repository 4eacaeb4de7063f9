//! The events that a release could not deliver are sent as that release would have sent them.

use serde_json::Value;
use switchyard_tests::{
    harness::{
        objects::text,
        recordings::{self, STORE},
        repository::read,
        wait::eventually,
    },
    programs::Program,
    sandbox::Postgres,
};

use super::{since, stubs::Stubs};

/// The first release that has webhooks.
const FIRST: &str = "406ff50";

/// Ends the claims on deliveries, which were made by a clock that is 50 years ahead.
const EXPIRE: &str = "UPDATE webhook_deliveries SET expires = 0";

/// Asserts that these are the events of a file and no others. An event with another id would get
/// past a receiver that drops repeated ones.
fn assert_are_as_recorded(mut sent: Vec<Value>, file: &str) {
    let mut expected: Vec<Value> = read(file).lines().map(|line| line.parse().unwrap()).collect();

    // Only the events of one rollout have an order, which this sort keeps.
    for events in [&mut sent, &mut expected] {
        events.sort_by_key(|event| text(&event["data"]["rolloutId"]).to_owned());
    }

    assert_eq!(sent.len(), expected.len(), "{file}: {sent:#?}");
    for (now, then) in sent.iter().zip(&expected) {
        assert!(recordings::has(now, then, &["text", "message"]), "{file}: {now}\nwas {then}");
    }
}

#[tokio::test]
async fn command_sends_the_events_that_are_left_once() {
    for release in since(FIRST) {
        let files = format!("tests/releases/{release}/webhooks/command");
        let mut user = recordings::user("sending-command", &[]).await;
        let stubs = Stubs::start(&mut user).await;
        recordings::copy_store(&user, &format!("{files}.db"));
        let store = user.folder.path().join(STORE);
        rusqlite::Connection::open(store).unwrap().execute_batch(EXPIRE).unwrap();

        let status = format!(
            "switchyard rollout status awaiting-sending-command-{release} --webhooks webhooks.yaml"
        );
        for _ in 0..2 {
            user.run(&status).await.ends(0, &[]);
            assert_are_as_recorded(stubs.events(), &format!("{files}.jsonl"));
        }
    }
}

#[tokio::test]
async fn server_sends_the_events_that_are_left() {
    let Some(postgres) = Postgres::shared().await.unwrap() else { return };
    for release in since(FIRST) {
        let files = format!("tests/releases/{release}/webhooks/server");
        let mut user = recordings::user("sending-server", &[]).await;
        let stubs = Stubs::start(&mut user).await;
        let url = postgres.database().await.unwrap();
        postgres.restore(&url, &read(&format!("{files}.sql"))).await.unwrap();
        postgres.sql(&url, EXPIRE).await.unwrap();

        let home = user.folder.path();
        let executor =
            Program::Executor.prepare().env("SWITCHYARD_STORE", &url).arg("--retention=100years");
        let executor = executor.arg("--store-key-file").arg(home.join(format!("{STORE}.key")));
        let executor = executor.arg("--webhooks").arg(home.join("webhooks.yaml"));
        let _executor = stubs.lead_here(executor).start_serving().await.unwrap();

        let due = "SELECT count(*) FROM webhook_deliveries AS had JOIN rollouts ON number = \
                   rollout WHERE had.version < rollouts.version";
        eventually("the last delivery", async || postgres.sql(&url, due).await.unwrap() == "0")
            .await;
        assert_are_as_recorded(stubs.events(), &format!("{files}.jsonl"));
    }
}
