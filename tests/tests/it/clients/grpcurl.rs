//! Use of grpcurl without a proto file.

use std::{net::SocketAddr, process::Stdio};

use switchyard_proto::v1;
use switchyard_tests::{
    harness::{
        clusters::SHOP,
        design::Design,
        services::{Services, shared_planner},
    },
    sandbox::{Tool, Toolbox},
};
use tokio::{io::AsyncWriteExt as _, process::Command};

async fn grpcurl() -> std::path::PathBuf {
    Toolbox::get(&[Tool::Grpcurl]).await.unwrap().path(Tool::Grpcurl).unwrap().to_owned()
}

async fn response_of(command: &mut Command, input: &str) -> String {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).await.unwrap();
    let output = child.wait_with_output().await.unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
    said
}

async fn call(address: SocketAddr, method: &str, input: &str) -> String {
    let arguments =
        ["-plaintext", "-d", "@", &address.to_string(), &format!("switchyard.v1.{method}")];
    response_of(Command::new(grpcurl().await).args(arguments), input).await
}

#[tokio::test]
async fn what_plan_prints_can_be_piped_into_execute_as_it_is() {
    let services = Services::scripted().await;
    let design = Design::new().config_map("piped", SHOP, &[]).config_map("after", SHOP, &["piped"]);
    let request = serde_json::json!({"design": {"document": design.text()}, "clusters": ["east"]})
        .to_string();
    let plan = call(services.planner.address(), "PlannerService/Plan", &request).await;
    let execute =
        async || call(services.executor.address(), "ExecutorService/Execute", &plan).await;
    assert!(execute().await.contains("VERDICT_SUCCEEDED"));
    let again = execute().await;
    assert_eq!(
        again.matches("CHANGE_UNCHANGED").count(),
        4,
        "in each step's target and result:\n{again}"
    );
}

#[tokio::test]
async fn plan_of_a_fleet_with_overrides_can_be_piped_into_one_execute() {
    let services = Services::scripted().await;
    let design = Design::new().config_map("one", "piped-fleet", &[]);
    let patch = serde_json::json!({"target": "ConfigMap/one", "merge": "data: {colour: red}"});
    let fleet = serde_json::json!({
        "clusters": [{"name": "east"}, {"name": "west", "labels": {"region": "us"}}],
        "overrides": [{"select": "region=us", "patches": [patch]}],
    });
    let request = serde_json::json!({
        "design": {"document": design.text()},
        "clusters": ["east", "west"],
        "options": {"createNamespaces": true},
        "fleet": {"structured": fleet},
        "onePlan": true,
    });

    let plan = call(services.planner.address(), "PlannerService/Plan", &request.to_string()).await;
    let events = call(services.executor.address(), "ExecutorService/Execute", &plan).await;

    assert!(events.contains("VERDICT_SUCCEEDED"), "{events}");
    for (cluster, colour) in [(services.east(), "blue"), (services.west(), "red")] {
        let object = cluster.scripted().get("/api/v1/namespaces/piped-fleet/configmaps/one");
        assert_eq!(object.unwrap()["data"]["colour"], colour);
    }
}

#[tokio::test]
async fn both_services_report_what_they_are_and_how_they_are() {
    let services = Services::scripted().await;
    let grpcurl = grpcurl().await;
    for (address, service) in [
        (services.planner.address(), "switchyard.v1.PlannerService"),
        (services.executor.address(), "switchyard.v1.ExecutorService"),
    ] {
        let address = address.to_string();
        let listed =
            response_of(Command::new(&grpcurl).args(["-plaintext", &address, "list"]), "").await;
        for wanted in [service, "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection"] {
            assert!(listed.contains(wanted), "{listed}");
        }
        let question = serde_json::json!({"service": service}).to_string();
        let health = ["-plaintext", "-d", &question, &address, "grpc.health.v1.Health/Check"];
        assert!(response_of(Command::new(&grpcurl).args(health), "").await.contains("SERVING"));
        let capabilities = format!("{service}/GetCapabilities");
        let reported =
            response_of(Command::new(&grpcurl).args(["-plaintext", &address, &capabilities]), "")
                .await;
        assert!(
            reported.contains(env!("CARGO_PKG_VERSION")) && reported.contains("encoded"),
            "{reported}"
        );
        // Codes are described without a proto file, too.
        let codes = ["-plaintext", &address, "describe", "switchyard.v1.ErrorReason"];
        let reported = response_of(Command::new(&grpcurl).args(codes), "").await;
        assert!(reported.contains("ERROR_REASON_RUN_CONFLICT"), "{reported}");
    }
}

/// Contexts are listed by name, without their contents.
#[tokio::test]
async fn executor_says_what_it_can_reach() {
    let services = Services::scripted().await;
    let request = v1::ExecutorServiceGetCapabilitiesRequest {};
    let reported =
        services.client().await.executor().get_capabilities(request).await.unwrap().into_inner();
    assert_eq!(reported.contexts, ["east", "west"]);
    assert_eq!(
        (reported.max_runs, reported.max_in_flight, reported.takes_kubeconfigs),
        (64, 0, true)
    );
    assert_eq!((reported.max_message_bytes, reported.max_plan_bytes), (16 << 20, 256 << 20));
    for wanted in ["start", "get_run", "step_progress"] {
        assert!(reported.features.iter().any(|feature| feature == wanted), "{reported:?}");
    }
}

/// Violations in error details are readable, not in encoded form.
#[tokio::test]
async fn the_details_of_a_refusal_are_readable() {
    let grpcurl = grpcurl().await;
    let design = Design::new().config_map("lonely", "default", &["nobody"]);
    let request = serde_json::json!({"design": {"document": design.text()}, "clusters": ["east"]})
        .to_string();
    let address = shared_planner().await.address().to_string();
    let output = Command::new(&grpcurl)
        .args(["-plaintext", "-d", &request, &address, "switchyard.v1.PlannerService/Plan"])
        .output()
        .await
        .unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    for wanted in
        ["DESIGN_INVALID", "google.rpc.BadRequest", "nobody", "components[0].metadata.dependsOn"]
    {
        assert!(said.contains(wanted), "{wanted} is not shown:\n{said}");
    }
    assert!(!said.contains("not recognized"), "{said}");
}
