//! Effect of real signals. In a separate binary, because a signal affects the whole process.

#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

use std::{process::Command, time::Duration};

use switchyard_service::Shutdown;

fn send(signal: &str) {
    let sent = Command::new("/bin/sh")
        .args(["-c", "kill $0 $1", signal, &std::process::id().to_string()])
        .status()
        .unwrap();
    assert!(sent.success());
}

#[tokio::test]
async fn the_first_signal_drains_the_second_aborts_and_a_hangup_does_neither() {
    let shutdown = Shutdown::from_signals().unwrap();
    let limit = Duration::from_secs(120);

    // Without a handler, SIGHUP would end this process.
    send("-HUP");
    let early = tokio::time::timeout(Duration::from_millis(50), shutdown.draining()).await;
    assert!(early.is_err(), "SIGHUP must not start a drain");

    send("-TERM");
    tokio::time::timeout(limit, shutdown.draining()).await.unwrap();
    let early = tokio::time::timeout(Duration::from_millis(50), shutdown.aborted()).await;
    assert!(early.is_err(), "one signal must not abort");

    send("-INT");
    tokio::time::timeout(limit, shutdown.aborted()).await.unwrap();
}
