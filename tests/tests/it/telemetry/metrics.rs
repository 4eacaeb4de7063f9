//! The metrics for Prometheus (`--metrics-listen`), whose number must not grow with names.

use std::collections::BTreeSet;

use anyhow::ensure;
use switchyard_proto::v1::Verdict;
use switchyard_tests::{
    client::{self, Client},
    fault::{Canned, Fault, Rule},
    harness::{
        clusters::{access, scripted},
        design::Design,
        metrics::{address, assert_listed, get, scrape},
        wait::{eventually, wait_for},
    },
    programs::{Program, Running},
    sandbox::{Folder, closed_address},
};

async fn start(program: Program) -> Running {
    program.prepare().arg("--metrics-listen").arg("127.0.0.1:0").start().await.unwrap()
}

/// Returns the series without their values.
fn series(text: &str) -> BTreeSet<String> {
    let lines = text.lines().filter(|line| {
        line.starts_with("switchyard_") || line.starts_with("rpc_") || line.starts_with("http_")
    });
    lines.filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned())).collect()
}

/// Returns the value of one series.
fn value(text: &str, name: &str, labels: &[&str]) -> f64 {
    let line = text
        .lines()
        .find(|line| line.starts_with(name) && labels.iter().all(|label| line.contains(label)));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok())
        .unwrap_or_else(|| panic!("no {name} {labels:?} in {text}"))
}

#[tokio::test]
async fn calls_components_and_requests_are_counted_and_no_label_grows_with_names() {
    let east = scripted("east").await;
    east.add(Rule::patch("/broken", Fault::Respond(Canned::recorded("key of a ConfigMap"))));
    let namespace = "counted-namespace";
    east.scripted().add_namespace(namespace);
    let planner = start(Program::Planner).await;
    let executor = start(Program::Executor).await;
    let client = Client::connect(&planner.url(), &executor.url()).await.unwrap();
    let deploy = async |number: usize| {
        let names = (0..number).map(|_| format!("n-{}", uuid::Uuid::new_v4()));
        let design =
            names.fold(Design::new(), |design, name| design.config_map(&name, namespace, &[]));
        let request = client::deploy(design.config_map("broken", namespace, &[]).text(), &["east"]);
        client.run(request, access("east", &east)).await.unwrap().verdict()
    };
    assert_eq!(deploy(3).await, Verdict::Partial);

    let of_planner = address(&planner).await;
    let of_executor = address(&executor).await;
    // The end of a run or call may be counted after the client has seen it.
    let calls = |address: &str| {
        value(&get(address, "/metrics"), "rpc_server_call_duration_seconds_count", &[])
    };
    let runs = || value(&get(&of_executor, "/metrics"), "switchyard_runs_active", &[]);
    eventually("the ends of the calls and the run to be counted", async || {
        calls(&of_planner) > 0.0 && calls(&of_executor) > 0.0 && runs() == 0.0
    })
    .await;
    let text = get(&of_executor, "/metrics");
    assert_listed(&text);
    assert_eq!(
        value(&text, "switchyard_steps_total", &["outcome=\"succeeded\"", "path=\"direct\""]),
        3.0
    );
    assert_eq!(value(&text, "switchyard_steps_total", &["outcome=\"failed\""]), 1.0);
    assert_eq!(value(&text, "switchyard_runs_active", &[]), 0.0);
    assert_eq!(
        value(
            &text,
            "switchyard_run_duration_seconds_count",
            &["verdict=\"partial\"", "operation=\"deploy\""]
        ),
        1.0
    );
    assert_eq!(
        value(&text, "http_client_active_requests", &["http_request_method=\"PATCH\""]),
        0.0
    );
    for name in [
        "process_cpu_time_seconds_total",
        "process_memory_usage_bytes",
        "process_unix_file_descriptor_count",
    ] {
        assert!(value(&text, name, &[]) > 0.0, "{name}");
    }
    assert!(text.contains("le=\"600\""), "a run may take minutes");
    let patches = ["http_request_method=\"PATCH\"", "http_response_status_code=\"201\""];
    assert_eq!(
        value(&text, "http_client_request_duration_seconds_count", &patches),
        3.0,
        "one a component"
    );
    assert_eq!(
        value(&text, "rpc_server_call_duration_seconds_count", &["rpc_method=\"Execute\""]),
        1.0
    );
    let text_of_planner = get(&of_planner, "/metrics");
    assert_eq!(
        value(&text_of_planner, "rpc_server_call_duration_seconds_count", &["rpc_method=\"Plan\""]),
        1.0
    );

    assert_eq!(deploy(40).await, Verdict::Partial);
    let later = get(&of_executor, "/metrics");
    assert_eq!(series(&later), series(&text), "more names make no more series");
    assert!(!later.contains(namespace), "{later}");
    assert!(get(&of_executor, "/").contains("404"));
}

/// Metrics name the cluster if it is a context of the installation.
#[tokio::test]
async fn clusters_of_the_executors_own_are_distinguished() {
    let east = scripted("east").await;
    let west = scripted("west").await;
    let folder = Folder::new("metrics").unwrap();
    let kubeconfig = folder.write("kubeconfig.yaml", &east.kubeconfig().to_string()).unwrap();
    let executor = Program::Executor
        .prepare()
        .arg("--metrics-listen")
        .arg("127.0.0.1:0")
        .arg("--kubeconfig")
        .arg(&kubeconfig);
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = executor.start().await.unwrap();
    let client = Client::connect(&planner.url(), &executor.url()).await.unwrap();
    let name = format!("n-{}", uuid::Uuid::new_v4());
    let request = client::deploy(
        Design::new().config_map(&name, "default", &[]).text(),
        &["east", "a-secret-name"],
    );
    client.run(request, access("a-secret-name", &west)).await.unwrap();
    let text = scrape(&executor).await;
    let labels = |cluster: &'static str| {
        [cluster, "http_request_method=\"PATCH\"", "http_response_status_code=\"201\""]
    };
    for cluster in ["k8s_cluster_name=\"east\"", "k8s_cluster_name=\"(of a request)\""] {
        assert_eq!(
            value(&text, "http_client_request_duration_seconds_count", &labels(cluster)),
            1.0,
            "{cluster}"
        );
    }
    assert!(!text.contains("a-secret-name"), "{text}");
}

/// With an unreachable collector, spans are lost, which is logged and counted.
#[tokio::test]
async fn lost_spans_are_reported_and_counted() {
    let planner = Program::Planner
        .prepare()
        .arg("--metrics-listen")
        .arg("127.0.0.1:0")
        .traced(&format!("http://{}", closed_address()));
    let planner = planner.start().await.unwrap();
    let client = Client::connect(&planner.url(), &planner.url()).await.unwrap();
    client
        .plan(client::deploy(Design::new().config_map("a", "default", &[]).text(), &["east"]))
        .await
        .unwrap();
    let address = address(&planner).await;
    let lost = |text: &str| {
        value(text, "switchyard_telemetry_spans_lost_total", &["reason=\"export_failed\""])
    };
    wait_for(async || {
        let log = planner.log();
        ensure!(lost(&get(&address, "/metrics")) > 0.0, "no lost span is counted:\n{log}");
        ensure!(log.contains("BatchSpanProcessor.ExportError"), "no error is logged:\n{log}");
        Ok(())
    })
    .await;
}
