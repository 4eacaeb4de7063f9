//! The program with `--default-registrant`, and with a registry that routes nothing.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use crate::common::server::of_text;
use crate::common::{component, design, of_model};
use switchyard_proto::v1::plan_response::Part;
use switchyard_proto::v1::planner_service_client::PlannerServiceClient;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(120);

fn planner(flags: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_switchyard-planner"));
    command
        .args(["--listen", "127.0.0.1:0", "--max-planning-time", "2m"])
        .args(flags)
        .kill_on_drop(true);
    command
}

/// Returns the name of the registrant that a model without an entry gets.
async fn registrant(mut command: Command) -> String {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("port");
    let _running = command.args(["--log", "off", "--port-file"]).arg(&file).spawn().unwrap();
    let address = async {
        loop {
            match fs::read_to_string(&file) {
                Ok(address) => break address,
                _ => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    let address = timeout(TIMEOUT, address).await.unwrap();
    let mut client =
        PlannerServiceClient::connect(format!("http://{}", address.trim())).await.unwrap();
    let request = of_text(design([of_model(component("a"), "unlisted")]));
    let mut parts = client.plan(request).await.unwrap().into_inner();
    loop {
        if let Some(Part::Step(step)) = parts.message().await.unwrap().unwrap().part {
            return step.component.unwrap().registrant;
        }
    }
}

#[tokio::test]
async fn the_flag_replaces_the_default_of_the_registry() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "registrants: [{name: a}, {name: b, host: b, port: 1}]\ndefaultRegistrant: a")
        .unwrap();
    let path = file.path().to_str().unwrap();
    for (name, expected) in [("", "a"), ("b", "b"), ("kubernetes", "kubernetes")] {
        assert_eq!(
            registrant(planner(&["--registry", path, "--default-registrant", name])).await,
            expected
        );
    }
    let mut without_registry = planner(&[]);
    without_registry.env("SWITCHYARD_DEFAULT_REGISTRANT", "kubernetes");
    assert_eq!(registrant(without_registry).await, "kubernetes");
}

#[tokio::test]
async fn an_unknown_or_ambiguous_name_ends_the_program() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let model = |name: &str| {
        format!("- {{name: {name}, registrant: {{kind: mesh, host: {name}, port: 1}}}}\n")
    };
    fs::write(&file, model("a") + &model("b")).unwrap();
    let path = file.path().to_str().unwrap();
    for (flags, part) in [
        (
            &["--default-registrant", "mesh"][..],
            "unknown registrant \"mesh\"; use one of \"kubernetes\"",
        ),
        (
            &["--default-registrant", "mseh", "--registry", path],
            "use one of \"kubernetes\", \"mesh\"",
        ),
        (&["--default-registrant", "mesh", "--registry", path], "different addresses"),
    ] {
        let output = timeout(TIMEOUT, planner(flags).output()).await.unwrap().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(2) && text.contains(part), "{text}");
    }
}

#[tokio::test]
async fn a_registry_without_models_is_logged() {
    let folder = tempfile::tempdir().unwrap();
    let mut running = planner(&["--registry", folder.path().to_str().unwrap()])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(running.stderr.take().unwrap()).lines();
    let warned = async {
        while !lines.next_line().await.unwrap().unwrap().contains("the registry has no models") {}
    };
    timeout(TIMEOUT, warned).await.unwrap();
}
