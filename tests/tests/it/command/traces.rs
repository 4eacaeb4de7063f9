//! The traces of the command.

use switchyard_tests::{
    harness::{manifests::config_map, user::User, wait::LIMIT},
    programs::Program,
    sandbox::Collector,
};
use tokio::net::TcpSocket;

#[tokio::test]
async fn command_is_one_trace_over_http_and_a_failed_export_is_only_a_warning() {
    let collector = Collector::start().await.unwrap();
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));
    let deploy = |otlp: &str| {
        format!(
            "OTEL_EXPORTER_OTLP_ENDPOINT={otlp} OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf \
             OTEL_EXPORTER_OTLP_COMPRESSION=gzip switchyard deploy -f a.yaml --name traces -n \
             shop -y -o json"
        )
    };
    let executor = Program::Executor.prepare().traced(&collector.otlp_http_url());
    let executor = executor.env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
    let executor = executor
        .arg("--kubeconfig")
        .arg(user.folder.path().join(".kube/config"))
        .start()
        .await
        .unwrap();
    let remote = format!("--executor {} --context east", executor.address());

    for (flags, service) in [("", "switchyard"), (&*remote, "switchyard-executor")] {
        let output = user.run(&format!("{} {flags}", deploy(&collector.otlp_http_url()))).await;
        let events = output.ends(0, &[]).json();
        assert!(!output.err.contains("INFO"), "{}", output.err);
        let id = events
            .iter()
            .find_map(|event| event["runStarted"]["traceId"].as_str())
            .expect(&output.out);
        let whole = collector.wait_for(id, LIMIT, |trace| {
            let below_command =
                |span| trace.named("deploy traces").any(|command| trace.is_below(span, command));
            trace.of(service).filter(|span| span.name == "step one").any(below_command)
        });
        whole.await.unwrap();
    }

    let down = TcpSocket::new_v4().unwrap();
    down.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let output = user.run(&deploy(&format!("http://{}", down.local_addr().unwrap()))).await;
    assert!(!output.ends(0, &[]).notes(&["no response from the collector"]).json().is_empty());
}
