//! The executor checks its flags at startup.

#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

use switchyard_executor::Flags;
use switchyard_service::{
    Shutdown,
    program::{self, Program},
};

const PROGRAM: Program =
    Program { name: "switchyard-executor", version: "0", listen: "127.0.0.1:0" };

/// Returns the error that the executor reports for a flag before it serves.
async fn error(flag: &str, value: &str) -> String {
    let args: Flags = match program::parse_from(&PROGRAM, ["switchyard-executor", flag, value]) {
        Ok(args) => args,
        Err(error) => return error.to_string().lines().next().unwrap().to_owned(),
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let served = switchyard_executor::run(args, listener, Shutdown::new());
    let served = tokio::time::timeout(std::time::Duration::from_secs(120), served).await;
    served.unwrap_or_else(|_| panic!("{flag} {value} was accepted")).unwrap_err().to_string()
}

#[tokio::test]
async fn flags_of_the_executor_are_checked_at_the_start() {
    for (flag, value) in [
        ("--helm", "/nonexistent"),
        ("--helm", "/etc"),
        ("--lock-namespace", "Not_Valid"),
        ("--lock-namespace", ""),
        ("--kubeconfig", "/nonexistent"),
        ("--adapter-ca", "/nonexistent"),
        ("--health-rules", "/nonexistent"),
        ("--health-rules", "/dev/null"),
    ] {
        let error = error(flag, value).await;
        assert!(
            error.contains(flag) && error.contains(value) && error.lines().count() == 1,
            "{flag} {value}: {error}"
        );
    }
}
