//! One run, one trace, read back from the collector.

mod failures;

use std::{collections::BTreeSet, time::Duration};

use switchyard_proto::v1::{AdapterProtocol, RunOptions};
use switchyard_tests::{
    adapter::{self, Adapter},
    client::{self, Client, TraceParent},
    fault::{Canned, Fault, Gate, Proxy, Rule},
    harness::{
        clusters::{access, scripted},
        design::Design,
        services::Services,
        wait::SHORT_TIMEOUT_MS,
    },
    programs::Program,
    sandbox::{Span, Trace},
};

use super::programs::TelemetryFixture;

/// API servers and etcd export their spans in batches, every five seconds.
const LIMIT: Duration = Duration::from_secs(120);

#[tokio::test]
async fn one_trace_holds_plan_execute_each_step_each_patch_and_the_api_servers_own_spans() {
    let services = Services::traced().await;
    let design = Design::new().config_map("traced-one", "default", &[]).config_map(
        "traced-two",
        "default",
        &["traced-one"],
    );
    let parent = TraceParent::random();
    let client = services.client().await.traced(parent.clone());
    let outcome =
        client.run(client::deploy(design.text(), &["east", "west"]), vec![]).await.unwrap();
    assert_eq!(outcome.summary.trace_id, parent.trace_id());

    let complete = |trace: &Trace| {
        trace.named("switchyard.v1.ExecutorService/Execute").count() == 1
            && trace.named("switchyard.v1.PlannerService/Plan").count() == 1
            && patches(trace).filter(|patch| server_side(trace, patch).contains("etcd")).count()
                == 4
    };
    let trace =
        services.sandbox().collector().wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let execute = trace.named("switchyard.v1.ExecutorService/Execute").next().unwrap();
    let run = trace.named("run").next().unwrap();
    assert!(trace.is_below(run, execute));
    // The run begins once every cluster has been checked.
    let checks: Vec<_> = ["GET /version on east", "GET /version on west"]
        .iter()
        .flat_map(|name| trace.named(name))
        .collect();
    assert!(
        checks.len() == 2 && checks.iter().all(|check| check.end <= run.start),
        "{}",
        trace.tree()
    );
    for name in ["step traced-one", "step traced-two"] {
        let step =
            trace.named(name).next().unwrap_or_else(|| panic!("no span {name}:\n{}", trace.tree()));
        assert!(trace.is_below(step, run));
        let writes: Vec<_> = patches(&trace).filter(|patch| trace.is_below(patch, step)).collect();
        assert_eq!(writes.len(), 2, "{}", trace.tree());
        for patch in writes {
            for (key, wanted) in [
                ("http.request.method", "PATCH"),
                ("http.response.status_code", "201"),
                ("k8s.namespace.name", "default"),
                ("k8s.object.kind", "ConfigMap"),
                ("k8s.object.name", name.trim_start_matches("step ")),
            ] {
                assert_eq!(patch.attribute(key), Some(wanted), "{key}");
            }
            let cluster = patch.attribute("k8s.cluster.name").unwrap();
            assert!(["east", "west"].contains(&cluster));
            assert_eq!(
                patch.name,
                format!(
                    "PATCH configmaps default/{} on {cluster}",
                    name.trim_start_matches("step ")
                )
            );
            assert_eq!(
                server_side(&trace, patch),
                ["apiserver", "etcd"].into(),
                "{}",
                trace.tree()
            );
            // The `Audit-ID` leads to the same request in the API server's audit log.
            let audit_id = patch.attribute("k8s.audit.id").unwrap().to_owned();
            let cluster = services.sandbox().control_plane().cluster(cluster).unwrap();
            cluster.audit_has(LIMIT, |event| event.audit_id == audit_id).await.unwrap();
        }
    }
    let ends_last =
        trace.spans.iter().filter(|span| span.service.starts_with("switchyard-executor"));
    assert!(
        ends_last.map(|span| span.end).max() <= Some(execute.end + 1_000_000),
        "Execute lasts as long as the run"
    );
}

fn patches(trace: &Trace) -> impl Iterator<Item = &Span> {
    trace.spans.iter().filter(|span| span.name.starts_with("PATCH configmaps "))
}

/// Returns the services with spans below one of ours.
fn server_side<'a>(trace: &'a Trace, span: &Span) -> BTreeSet<&'a str> {
    trace
        .spans
        .iter()
        .filter(|below| trace.is_below(below, span))
        .map(|below| below.service.as_str())
        .collect()
}

/// A plan that is piped from Plan to Execute carries the trace with it.
#[tokio::test]
async fn without_a_caller_that_traces_the_plan_carries_the_trace() {
    let traced = TelemetryFixture::shared().await;
    let proxy = scripted("east").await;
    let design = Design::new().config_map("carried", "default", &[]);
    let client = traced.client().await;
    let plan = client.plan(client::deploy(design.text(), &["east"])).await.unwrap();
    let trace_id = plan.header.traceparent.split('-').nth(1).unwrap().to_owned();
    let outcome =
        client.execute(plan, access("east", &proxy)).await.unwrap().finish().await.unwrap();
    assert_eq!(outcome.summary.trace_id, trace_id);
    let complete = |trace: &Trace| {
        trace.named("switchyard.v1.PlannerService/Plan").count() == 1
            && trace.named("switchyard.v1.ExecutorService/Execute").count() == 1
    };
    let trace = traced.collector.wait_for(&trace_id, LIMIT, complete).await.unwrap();
    let plan = trace.named("switchyard.v1.PlannerService/Plan").next().unwrap();
    let execute = trace.named("switchyard.v1.ExecutorService/Execute").next().unwrap();
    assert!(trace.is_below(execute, plan), "{}", trace.tree());
}

/// API servers create spans for requests marked as sampled, so only traces that somebody records
/// are marked: the executor or its caller. A planner that exports nothing leaves the decision to
/// the executor.
#[tokio::test]
async fn api_servers_are_told_to_sample_what_somebody_records() {
    let traced = TelemetryFixture::shared().await;
    let proxy = scripted("east").await;
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = Program::Executor.prepare().start().await.unwrap();
    let nobody = Client::connect(&planner.url(), &executor.url()).await.unwrap();
    let caller = nobody.clone().traced(TraceParent::random());
    let exporting = Client::connect(&planner.url(), &traced.executor.url()).await.unwrap();
    for (who, client, flags) in
        [("nobody", nobody, "-00"), ("caller", caller, "-01"), ("executor", exporting, "-01")]
    {
        let name = format!("recorded-by-{who}");
        let design = Design::new().config_map(&name, "default", &[]);
        let access = vec![client::kubeconfig("east", proxy.kubeconfig().to_string())];
        let outcome = client.run(client::deploy(design.text(), &["east"]), access).await.unwrap();
        let end = format!("/configmaps/{name}");
        let seen =
            proxy.seen().into_iter().find(|seen| seen.is_apply_of(&end)).expect("it was applied");
        assert!(
            seen.traceparent.contains(&outcome.summary.trace_id)
                && seen.traceparent.ends_with(flags),
            "recorded by {who}: {}",
            seen.traceparent
        );
    }
    planner.stop().await;
    executor.stop().await;
}

/// Two runs whose callers do not trace have separate traces.
#[tokio::test]
async fn runs_that_know_nothing_of_each_other_have_traces_of_their_own() {
    let traced = TelemetryFixture::shared().await;
    let proxy = scripted("east").await;
    let client = traced.client().await;
    let run = |name: &'static str| {
        let request =
            client::deploy(Design::new().config_map(name, "default", &[]).text(), &["east"]);
        client.run(request, access("east", &proxy))
    };
    let (one, two) = tokio::join!(run("apart-one"), run("apart-two"));
    assert_ne!(one.unwrap().summary.trace_id, two.unwrap().summary.trace_id);
}

/// Spans have the data needed to find which share of the server's capacity a request used: the UIDs
/// of its flow schema and priority level.
#[tokio::test]
async fn a_refused_write_shows_the_priority_level_that_the_server_put_it_into() {
    let services = Services::traced().await;
    let configuration = r#"{"metadata": {"namespace": "default"}, "data": {"no key!": "x"}}"#;
    let design = Design::new().component("traced-refused", ("v1", "ConfigMap"), &[], configuration);
    let parent = TraceParent::random();
    let client = services.client().await.traced(parent.clone());
    client.run(client::deploy(design.text(), &["east"]), vec![]).await.unwrap();
    let complete = |trace: &Trace| patches(trace).count() == 1;
    let trace =
        services.sandbox().collector().wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let patch = patches(&trace).next().unwrap();
    assert_eq!(patch.attribute("http.response.status_code"), Some("422"));
    for key in ["k8s.apf.flow_schema.uid", "k8s.apf.priority_level.uid"] {
        let uid = patch.attribute(key).unwrap_or_else(|| panic!("no {key}:\n{}", trace.tree()));
        assert_eq!(uid.len(), 36, "{key} is {uid}");
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn renewal_that_the_end_of_a_run_abandons_has_its_audit_id() {
    let traced = TelemetryFixture::shared().await;
    let proxy = scripted("east").await;
    let write = Gate::shut();
    proxy.add(Rule::patch("/configmaps/traced-renewal", Fault::Hold(write.clone())));
    let design = Design::new().config_map("traced-renewal", "default", &[]);
    let access = vec![client::kubeconfig("east", proxy.kubeconfig().to_string())];
    let parent = TraceParent::random();
    let client = traced.client().await.traced(parent.clone());
    let end_run_during_renewal = async {
        proxy.wait_for(1, |seen| seen.is_apply_of("/configmaps/traced-renewal")).await.unwrap();
        proxy.add(Rule::patch("/leases/", Fault::Ignore));
        proxy.forget();
        proxy.wait_for(1, |seen| seen.is_about_a_lock() && seen.is_write()).await.unwrap();
        proxy.clear();
        write.open();
    };
    let run = client.run(client::deploy(design.text(), &["east"]), access);
    let (outcome, ()) = tokio::join!(run, end_run_during_renewal);
    outcome.unwrap();

    let has_no_response = |span: &&Span| {
        span.name.starts_with("PATCH leases")
            && span.attribute("http.response.status_code").is_none()
    };
    let complete = |trace: &Trace| trace.spans.iter().any(|span| has_no_response(&span));
    let trace = traced.collector.wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let renewal = trace.spans.iter().find(has_no_response).unwrap();
    assert!(renewal.attribute("k8s.audit.id").is_some(), "{renewal:?}");
}

/// All spans of a run have attributes by the semantic conventions, including those of refused,
/// repeated and unsent requests and of an adapter that does not answer.
#[tokio::test]
async fn whole_trace_is_as_the_conventions_say() {
    let services = Services::traced().await;
    let proxy = Proxy::before(services.sandbox().east()).await.unwrap();
    proxy.add(Rule::patch("/configmaps/again", Fault::Respond(Canned::status(503))).times(1));
    let slow = Adapter::prepare().knob("-hang").start().await.unwrap();
    let configuration = r#"{"metadata": {"namespace": "default"}, "data": {"no key!": "x"}}"#;
    let design = Design::new()
        .config_map("again", "default", &[])
        .component("refused", ("v1", "ConfigMap"), &[], configuration)
        .component("spaces", ("v1", "Namespace"), &[], "{}")
        .mesh("late", ("v1", "ConfigMap"), &[], r#"{"metadata": {"namespace": "default"}}"#);
    let parent = TraceParent::random();
    let client = services.client().await.traced(parent.clone());
    let mut request = client::deploy(design.text(), &["east"]);
    request.registry = Some(adapter::registry(slow.address(), AdapterProtocol::Provision));
    request.options = Some(RunOptions {
        step_timeout: Some(Duration::from_millis(SHORT_TIMEOUT_MS).try_into().unwrap()),
        ..RunOptions::default()
    });
    let access = vec![client::kubeconfig("east", proxy.kubeconfig().to_string())];
    client.run(request, access).await.unwrap();
    let complete = |trace: &Trace| {
        trace.named("run").count() == 1
            && trace.named("switchyard.v1.ExecutorService/Execute").count() == 1
    };
    let trace =
        services.sandbox().collector().wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let ours = || trace.spans.iter().filter(|span| span.service.starts_with("switchyard-"));
    let has = |key: &'static str, value: &'static str| {
        ours().any(|span| span.attribute(key) == Some(value))
    };
    assert!(
        has("http.response.status_code", "503") && has("http.request.resend_count", "1"),
        "{}",
        trace.tree()
    );
    assert!(
        has("rpc.grpc.status_code", "4"),
        "the adapter did not answer in time:\n{}",
        trace.tree()
    );
    for span in ours() {
        for (key, value) in &span.attributes {
            assert!(!value.is_empty(), "{key} is empty: {span:?}");
            let is_number = [
                "http.response.status_code",
                "http.request.resend_count",
                "server.port",
                "rpc.grpc.status_code",
            ]
            .contains(&key.as_str());
            let wanted = if is_number { "intValue" } else { "stringValue" };
            if is_number || key.starts_with("k8s.") || key.starts_with("switchyard.") {
                assert_eq!(span.kinds[key], wanted, "{key}: {span:?}");
            }
        }
        if let Some(method) = span.attribute("http.request.method") {
            assert!(["GET", "PATCH", "POST", "PUT", "DELETE"].contains(&method), "{span:?}");
            for key in ["server.address", "server.port", "url.full"] {
                assert!(span.attribute(key).is_some(), "no {key}: {span:?}");
            }
            assert_ne!(span.attribute("http.request.resend_count"), Some("0"));
            let was_sent = span.attribute("error.type").is_none_or(|kind| kind != "not_sent");
            assert_eq!(
                span.attribute("k8s.audit.id").is_some(),
                was_sent && !span.name.starts_with("WATCH"),
                "{span:?}"
            );
        }
        if let Some(address) = span.attribute("server.address") {
            assert!(!address.contains(':') && span.attribute("server.port").is_some(), "{span:?}");
        }
        let is_call =
            span.attributes.contains_key("rpc.system") && span.name.starts_with("switchyard.");
        if span.error.is_some() && span.name != "run" && !is_call {
            assert!(span.attribute("error.type").is_some(), "{span:?}");
        }
    }
}
