//! From the trace alone, a person finds the component, the cluster and the cause of a failure, and
//! nothing else is red.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use futures::future::join_all;
use serde_json::{Value, json};
use switchyard_proto::v1::{
    self, AdapterProtocol, OnFailure, PlanRequest, Prune, RunOptions, Verdict,
};
use switchyard_tests::{
    adapter::{self, Adapter},
    client::{self, Outcome, TraceParent},
    fault::{Canned, Fault, Loss, Proxy, Rule},
    harness::{
        clusters::{access, scripted},
        controllers::reconcile,
        design::Design,
        repository::read,
        wait::SHORT_TIMEOUT_MS,
    },
    sandbox::{Sandbox, Span, Trace, closed_address},
};

use super::LIMIT;
use crate::telemetry::programs::TelemetryFixture;

/// Two clusters behind proxies, and a namespace of one test on `east`.
struct Scene {
    east: Proxy,
    west: Proxy,
    namespace: String,
}

impl Scene {
    async fn scripted() -> Self {
        Self {
            east: scripted("east").await,
            west: scripted("west").await,
            namespace: "shop".into(),
        }
    }

    /// Returns a scene whose cluster `east` is a real one.
    async fn real(test: &str) -> Self {
        let east = Sandbox::shared().await.unwrap().east();
        let namespace = east.namespace_for(test).await.unwrap();
        Self { east: Proxy::before(east).await.unwrap(), west: scripted("west").await, namespace }
    }

    fn request(&self, design: &Design, clusters: &[&str], options: RunOptions) -> PlanRequest {
        let options = Some(RunOptions { create_namespaces: true, ..options });
        PlanRequest { options, ..client::deploy(design.text(), clusters) }
    }

    async fn run(&self, request: PlanRequest) -> (Outcome, Trace) {
        let parent = TraceParent::random();
        let mut clusters = [access("east", &self.east), access("west", &self.west)].concat();
        clusters.retain(|cluster| request.clusters.contains(&cluster.name));

        let traced = TelemetryFixture::shared().await;
        let client = traced.client().await.traced(parent.clone());
        let outcome = client.run(request, clusters).await.unwrap();
        let complete = |trace: &Trace| {
            ["run", "switchyard.v1.ExecutorService/Execute"]
                .iter()
                .all(|name| trace.named(name).count() == 1)
        };
        (outcome, traced.collector.wait_for(parent.trace_id(), LIMIT, complete).await.unwrap())
    }
}

/// Returns the options of a run in which a step is meant to time out.
fn running_out() -> RunOptions {
    RunOptions {
        step_timeout: Some(Duration::from_millis(SHORT_TIMEOUT_MS).try_into().unwrap()),
        ..RunOptions::default()
    }
}

fn red(trace: &Trace) -> Vec<&Span> {
    trace
        .spans
        .iter()
        .filter(|span| span.service.starts_with("switchyard-") && span.error.is_some())
        .collect()
}

/// Asserts that the span of this name and that of the run have reason and cause, and that all else
/// that is red is below the former.
#[track_caller]
fn assert_tells(trace: &Trace, name: &str, reason: &str, cause: &str) {
    let span = trace
        .named(name)
        .next()
        .unwrap_or_else(|| panic!("no `{name}` for {reason}:\n{}", trace.tree()));
    let run = trace.named("run").next().unwrap();
    for span in [span, run] {
        assert_eq!(span.attribute("error.type"), Some(reason), "{span:?}");
        assert!(
            span.error.as_ref().is_some_and(|error| error.contains(cause)),
            "no `{cause}` in {span:?}"
        );
    }
    for other in red(trace) {
        let is_expected = other == span || other == run || trace.is_below(other, span);
        assert!(is_expected, "{reason}: {other:?} is red in\n{}", trace.tree());
    }
}

/// Returns a fault for each reason that a write can fail for. Most are responses that were recorded
/// from real API servers.
fn faults() -> BTreeMap<String, Fault> {
    let mut faults = BTreeMap::new();
    for line in read("executor/src/policy/responses/classify/refusals.jsonl").lines() {
        let refusal: Value = serde_json::from_str(line).unwrap();
        let response =
            Canned::status(refusal["code"].as_u64().unwrap() as u16).json(&refusal["status"]);
        faults
            .entry(refusal["expected"].as_str().unwrap().to_owned())
            .or_insert(Fault::Respond(response));
    }
    faults.insert("TIMEOUT".into(), Fault::Respond(Canned::status(504)));
    faults.insert("THROTTLED".into(), Fault::Respond(Canned::status(429)));
    faults.insert("ANSWER_LOST".into(), Fault::Lose(Loss::HalfBody));
    faults
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn failed_write_is_found_with_component_cluster_and_cause() {
    let faults = faults();
    assert!(faults.len() >= 18, "{:?}", faults.keys());
    let case = async |(wanted, fault): (String, Fault)| {
        let scene = Scene::scripted().await;
        let ns = &scene.namespace;
        scene.east.add(Rule::patch("/configmaps/broken", fault));
        let design =
            Design::new().config_map("broken", ns, &[]).config_map("after", ns, &["broken"]);

        let (outcome, trace) =
            scene.run(scene.request(&design, &["east", "west"], running_out())).await;

        let failure = outcome.target("broken", "east").unwrap().error.as_ref().unwrap();
        let cause: String = failure.message.chars().take(60).collect();
        assert_tells(&trace, "step broken", &failure.reason, &cause);
        let on_cluster = format!("broken on east: {}", failure.reason);
        assert_eq!(trace.named(&on_cluster).count(), 1, "{}", trace.tree());
        let is_on_east = |span: &&Span| span.attribute("k8s.cluster.name") == Some("east");
        assert!(
            red(&trace).iter().all(|span| span.name == "run" || is_on_east(span)),
            "{:#?}",
            red(&trace)
        );
        let withheld = trace.named("step after").next().unwrap();
        let broken = trace.named("step broken").next().unwrap();
        assert!(
            withheld.links.iter().any(|link| link.span_id == broken.id),
            "{wanted}: {withheld:?}"
        );
        failure.reason.clone()
    };
    let mut reasons = join_all(faults.into_iter().map(case)).await;
    reasons.sort();
    reasons.dedup();
    assert!(reasons.len() >= 16, "{reasons:?}");
}

#[tokio::test]
async fn run_that_succeeds_has_no_red_span_whatever_it_has_retried_or_not_found() {
    let scene = Scene::real("green").await;
    scene.east.add(Rule::patch("/configmaps/again", Fault::Respond(Canned::status(503))).times(1));
    let versions = Design::new();
    let absent = format!("{}-new", scene.namespace);
    let first = versions.next_version().config_map("again", &scene.namespace, &[]).config_map(
        "elsewhere",
        &absent,
        &[],
    );
    let second = versions.next_version().config_map("again", &scene.namespace, &[]);
    let prune = RunOptions {
        prune: Prune::Delete.into(),
        on_failure: OnFailure::RollBack.into(),
        ..RunOptions::default()
    };
    let request = |design| scene.request(design, &["east"], prune.clone());
    let undeploy = PlanRequest {
        operation: v1::Operation::Undeploy.into(),
        ..client::deploy(first.text(), &["east"])
    };
    for request in [
        PlanRequest { dry_run: true, ..request(&first) },
        request(&first),
        request(&second),
        undeploy,
    ] {
        let (outcome, trace) = scene.run(request).await;
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
        assert_eq!(red(&trace), [] as [&Span; 0], "{}", trace.tree());
    }
}

#[tokio::test]
async fn object_that_is_not_ready_is_red_and_its_rollback_is_not() {
    let scene = Scene::scripted().await;
    scene.east.scripted().control(reconcile);
    // A Job that has failed gets no time to recover.
    let workload = "{metadata: {namespace: shop}, spec: {activeDeadlineSeconds: 1, template: \
                    {spec: {restartPolicy: Never, containers: [{name: app, image: never}]}}}}";
    let design = Design::new().config_map("config", &scene.namespace, &[]).component(
        "web",
        ("batch/v1", "Job"),
        &[],
        workload,
    );
    let options = RunOptions {
        wait_until_ready: true,
        require_ready: true,
        on_failure: OnFailure::RollBack.into(),
        ..RunOptions::default()
    };

    let (outcome, trace) = scene.run(scene.request(&design, &["east"], options.clone())).await;

    let cause = outcome.target("web", "east").unwrap().warnings.last().unwrap();
    assert_tells(&trace, "step web", "NOT_READY", cause);
    assert_eq!(trace.named("step web").next().unwrap().attribute("k8s.cluster.name"), Some("east"));
    assert_eq!(trace.named("roll back config on east").count(), 1, "{}", trace.tree());

    scene.east.add(Rule::delete(
        "/configmaps/config",
        Fault::Respond(Canned::refusal(403, "Forbidden", "no deleting", Value::Null)),
    ));
    let (_, trace) = scene.run(scene.request(&design, &["east"], options)).await;
    let rollback = trace.named("roll back config on east").next().unwrap();
    assert!(
        rollback.error.as_ref().is_some_and(|error| error.contains("no deleting")),
        "{rollback:?}"
    );
}

#[tokio::test]
async fn left_over_that_cannot_be_deleted_is_red() {
    let scene = Scene::scripted().await;
    let versions = Design::new();
    let second = versions.next_version().config_map("stays", &scene.namespace, &[]);
    let first = versions.next_version().config_map("stays", &scene.namespace, &[]).config_map(
        "goes",
        &scene.namespace,
        &[],
    );
    let options = RunOptions { prune: Prune::Delete.into(), ..RunOptions::default() };
    scene.run(scene.request(&first, &["east"], options.clone())).await;
    scene.east.add(Rule::delete(
        "/configmaps/goes",
        Fault::Respond(Canned::refusal(403, "Forbidden", "no deleting", Value::Null)),
    ));

    let (_, trace) = scene.run(scene.request(&second, &["east"], options)).await;

    for name in ["prune goes (ConfigMap) on east", "run"] {
        let span =
            trace.named(name).next().unwrap_or_else(|| panic!("no {name}:\n{}", trace.tree()));
        assert!(span.error.as_ref().is_some_and(|error| error.contains("no deleting")), "{span:?}");
    }
    assert!(trace.named("step stays").all(|span| span.error.is_none()));
}

#[tokio::test]
async fn adapter_that_fails_is_named_by_its_address() {
    let slow = Adapter::prepare().knob("-hang").start().await.unwrap();
    let case = async |address: SocketAddr, reason: &str| {
        let scene = Scene::scripted().await;
        let configuration = json!({"metadata": {"namespace": scene.namespace}}).to_string();
        let design = Design::new().mesh("late", ("v1", "ConfigMap"), &[], &configuration);
        let registry = Some(adapter::registry(address, AdapterProtocol::Provision));

        let (_, trace) = scene
            .run(PlanRequest { registry, ..scene.request(&design, &["east"], running_out()) })
            .await;

        assert_tells(&trace, "step late", reason, "adapter");
        let step = trace.named("step late").next().unwrap();
        assert_eq!(step.attribute("server.port"), Some(&*address.port().to_string()));
    };

    tokio::join!(
        case(slow.address(), "ADAPTER_TIMEOUT"),
        case(closed_address(), "ADAPTER_UNREACHABLE")
    );
}
