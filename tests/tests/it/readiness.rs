//! Waiting for readiness, on a cluster with controllers and simulated pods.

mod custom;
mod workloads;

use std::time::Duration;

use kube::{
    Api,
    api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams},
};
use serde_json::{Value, json};
use switchyard_proto::v1::{
    CancelledBy, Change, Evidence, OnFailure, Outcome, PlanRequest, Readiness, RunOptions,
    SummaryRow, TargetResult, Verdict, execute_response::Event,
};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Proxy, Rule, Seen},
    sandbox::{Cluster, Credential},
};

use crate::{
    design::Design,
    world::{LIMIT, RUNS_OUT, World},
};

/// Deploys and waits for each object, up to this number of seconds.
fn waiting(design: &Design, seconds: i64) -> PlanRequest {
    let options = RunOptions {
        wait_until_ready: true,
        step_timeout: Some(prost_types::Duration { seconds, nanos: 0 }),
        ..RunOptions::default()
    };
    PlanRequest { options: Some(options), ..client::deploy(design.text(), &["main"]) }
}

/// The same, and fails unless each object becomes ready.
fn requiring(design: &Design, seconds: i64) -> PlanRequest {
    let mut request = waiting(design, seconds);
    request.options.get_or_insert_default().require_ready = true;
    request
}

/// Spec of pods that kwok simulates.
const PODS: &str = "containers: [{name: app, image: app}]";

fn workload(namespace: &str, spec: &str) -> String {
    format!(
        "{{metadata: {{namespace: {namespace}}}, spec: {{selector: {{matchLabels: {{a: b}}}}, \
         template: {{metadata: {{labels: {{a: b}}}}, spec: {{{PODS}}}}}{spec}}}}}"
    )
}

fn target<'a>(outcome: &'a client::Outcome, component: &str) -> &'a TargetResult {
    outcome
        .target(component, "main")
        .unwrap_or_else(|| panic!("{component} has a result: {:#?}", outcome.results))
}

fn readiness(outcome: &client::Outcome, component: &str) -> Readiness {
    target(outcome, component).readiness()
}

/// Asserts the readiness of a component, and that its warnings have these texts.
#[track_caller]
fn says(outcome: &client::Outcome, component: &str, wanted: Readiness, texts: &[&str]) {
    let result = target(outcome, component);
    let has = |text: &&str| result.warnings.iter().any(|warning| warning.contains(text));
    assert!(
        result.readiness() == wanted && texts.iter().all(has),
        "{wanted:?} {texts:?}: {result:#?}"
    );
}

#[tokio::test]
async fn what_is_left_as_it_is_is_waited_for_until_it_is_ready() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("ready-again").await.unwrap();
    let design = Design::new().config_map("config", &namespace, &[]).component(
        "web",
        ("apps/v1", "Deployment"),
        &[],
        &workload(&namespace, ", replicas: 2"),
    );
    // Written without waiting, so that the pods start meanwhile.
    let first = world.run(client::deploy(design.text(), &["main"])).await;
    assert_eq!(first.verdict(), Verdict::Succeeded, "{:#?}", first.summary);
    let again = world.run(waiting(&design, 110)).await;
    for name in ["config", "web"] {
        assert_eq!(readiness(&again, name), Readiness::Ready, "{:#?}", again.results);
    }
    // The controllers write only the status, which has none of our fields.
    for result in ["config", "web"].map(|name| target(&again, name)) {
        assert_eq!(
            (result.change(), result.evidence()),
            (Change::Unchanged, Evidence::Listed),
            "{result:#?}"
        );
    }
}

/// Each kind has its own condition for ready; dependents start then; and it is observed with
/// watches.
#[tokio::test]
async fn objects_of_the_kinds_people_use_are_waited_for_by_watch() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("ready-kinds").await.unwrap();
    let within = |rest: &str| format!("{{metadata: {{namespace: {namespace}}}{rest}}}");
    let job =
        format!(", spec: {{completions: 2, template: {{spec: {{restartPolicy: Never, {PODS}}}}}}}");
    let design = Design::new()
        .component(&format!("{namespace}-more"), ("v1", "Namespace"), &[], "{}")
        .config_map("config", &namespace, &[])
        .component(
            "web",
            ("apps/v1", "Deployment"),
            &["config"],
            &workload(&namespace, ", replicas: 3"),
        )
        .component(
            "db",
            ("apps/v1", "StatefulSet"),
            &[],
            &workload(&namespace, ", replicas: 2, serviceName: db"),
        )
        .component("agent", ("apps/v1", "DaemonSet"), &[], &workload(&namespace, ""))
        .component("pod", ("v1", "Pod"), &[], &within(&format!(", spec: {{{PODS}}}")))
        .component("internal", ("v1", "Service"), &[], &within(", spec: {ports: [{port: 80}]}"))
        .component("behind", ("batch/v1", "Job"), &["web"], &within(&job));
    let outcome = world.run(waiting(&design, 110)).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    for result in &outcome.results {
        let name = &result.component.as_ref().unwrap().name;
        // kwok needs a separate stage for pods of Jobs; all others are ready in time.
        assert_eq!(readiness(&outcome, name), Readiness::Ready, "{name}: {:#?}", result.targets);
    }
    // A dependent starts when its dependency is ready.
    let place = |wanted: &dyn Fn(&Event) -> bool| {
        outcome
            .events
            .iter()
            .position(|event| event.event.as_ref().is_some_and(wanted))
            .expect("it was reported")
    };
    let web = &outcome.result("web").unwrap().step_id;
    let ready =
        place(&|event| matches!(event, Event::TargetResult(target) if target.step_id == *web));
    let begun = place(
        &|event| matches!(event, Event::StepStarted(started) if started.component == "behind"),
    );
    assert!(ready < begun);
    let requests = world.cluster().audit().unwrap();
    let about = |verb: &str, resource: &str| {
        requests
            .iter()
            .filter(|event| event.user.username == "sandbox-admin" && event.verb == verb)
            .filter(|event| event.is_about(resource, &namespace))
            .count()
    };
    assert!(about("watch", "deployments") >= 1, "it was watched");
    // On a busy machine a watch may show nothing for three seconds, and the object is then read
    // every two.
    let meanwhile = target(&outcome, "web").elapsed.unwrap().seconds.saturating_sub(1) / 2;
    assert!(
        about("get", "deployments") <= 1 + meanwhile.max(0) as usize,
        "only the last look has read it"
    );
    assert_eq!(about("watch", "configmaps"), 0, "what has no status is ready when it is stored");
    assert_eq!(
        about("watch", "services"),
        0,
        "nor is anything watched that is ready as it is stored"
    );
}

/// A wait that times out is reported beside the outcome, and withholds nothing.
#[tokio::test]
async fn wait_that_runs_out_withholds_nothing() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("never-ready").await.unwrap();
    let balanced = format!(
        "{{metadata: {{namespace: {namespace}}}, spec: {{type: LoadBalancer, ports: [{{port: \
         80}}]}}}}"
    );
    let design = Design::new().component("db", ("v1", "Service"), &[], &balanced).config_map(
        "api",
        &namespace,
        &["db"],
    );
    let outcome = world.run(waiting(&design, RUNS_OUT)).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(outcome.result("db").unwrap().outcome(), Outcome::Succeeded);
    assert_eq!(readiness(&outcome, "db"), Readiness::Progressing);
    let warnings = &target(&outcome, "db").warnings;
    assert!(
        warnings
            .iter()
            .any(|warning| warning.contains("no load balancer has assigned it an address")),
        "{warnings:?}"
    );
    assert_eq!(target(&outcome, "api").change(), Change::Created);
}

/// The component counts as applied, and what depends on it is withheld. Others are not affected.
#[tokio::test]
async fn component_that_has_to_be_ready_and_is_not_withholds_its_dependents() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("has-to-be-ready").await.unwrap();
    let balanced = format!(
        "{{metadata: {{namespace: {namespace}}}, spec: {{type: LoadBalancer, ports: [{{port: \
         80}}]}}}}"
    );
    let design = Design::new()
        .component("db", ("v1", "Service"), &[], &balanced)
        .config_map("config", &namespace, &[])
        .config_map("api", &namespace, &["db"])
        .config_map("page", &namespace, &["config"]);
    let mut request = waiting(&design, RUNS_OUT);
    let options = request.options.get_or_insert_default();
    options.wait_until_ready = false;
    options.require_ready = true;
    let outcome = world.run(request.clone()).await;

    let outcomes = ["db", "config", "api", "page"].map(|name| outcome.outcomes()[name]);
    assert_eq!(
        outcomes,
        [Outcome::Succeeded, Outcome::Succeeded, Outcome::Withheld, Outcome::Succeeded]
    );
    assert_eq!(readiness(&outcome, "db"), Readiness::Progressing);
    let withheld = outcome.result("api").unwrap().withheld.clone().unwrap();
    let error = withheld.root_error.unwrap();
    assert_eq!((withheld.component.as_str(), error.reason.as_str()), ("db", "NOT_READY"));
    assert!(error.message.contains("no load balancer has assigned it an address"), "{error:?}");
    assert_eq!((outcome.verdict(), outcome.summary.not_ready), (Verdict::Partial, 1));

    // A component that is not ready is reason enough to roll back.
    request.options.get_or_insert_default().set_on_failure(OnFailure::RollBack);
    let mut changed = design.next_version();
    changed =
        changed.component("db", ("v1", "Service"), &[], &balanced.replace("port: 80", "port: 81"));
    request.design = client::deploy(changed.text(), &["main"]).design;
    let outcome = world.run(request).await;
    assert_eq!(outcome.outcomes()["db"], Outcome::RolledBack, "{:#?}", outcome.results);
    let because = &outcome.summary.rows[0].because;
    assert!(because.starts_with("on cluster main: not ready after"), "{because}");
    assert!(
        because.contains("; rolled back, because db is not ready; after the rollback: not ready"),
        "{because}"
    );
    assert_eq!(
        (outcome.verdict(), outcome.summary.cancelled_by()),
        (Verdict::Failed, CancelledBy::Failure)
    );
    let service = api(world.cluster(), "", "Service", &namespace).await.get("db").await.unwrap();
    assert_eq!(service.data["spec"]["ports"][0]["port"], 80);
}

/// During the wait the client gets progress, and the summary reports that the object did not become
/// ready.
#[tokio::test]
async fn wait_for_readiness_is_reported_while_it_lasts() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("long-wait").await.unwrap();
    let balanced = format!(
        "{{metadata: {{namespace: {namespace}}}, spec: {{type: LoadBalancer, ports: [{{port: \
         80}}]}}}}"
    );
    let design = Design::new().component("db", ("v1", "Service"), &[], &balanced).config_map(
        "api",
        &namespace,
        &["db"],
    );
    let outcome = world.run(waiting(&design, 14)).await;

    let progress: Vec<_> = outcome
        .events
        .iter()
        .filter_map(|event| match &event.event {
            Some(Event::StepProgress(progress)) => Some(progress),
            _ => None,
        })
        .collect();
    let db = &outcome.result("db").unwrap().step_id;
    let progress: Vec<_> =
        progress.into_iter().filter(|progress| progress.step_id == *db).collect();
    assert!((1..=3).contains(&progress.len()), "at most one every five seconds: {progress:?}");
    let last = progress[progress.len() - 1];
    assert_eq!((last.readiness(), last.attempts), (Readiness::Progressing, 1));
    assert!(
        last.waiting_for.contains("no load balancer has assigned it an address"),
        "{progress:?}"
    );
    let rows = &outcome.summary.rows;
    assert_eq!(
        rows.iter().map(SummaryRow::readiness).collect::<Vec<_>>(),
        [Readiness::Progressing, Readiness::Ready]
    );
    assert_eq!((rows[0].warnings, rows[1].warnings, outcome.summary.not_ready), (1, 0, 1));
}

/// An object that its controller has given up is not waited for any longer.
#[tokio::test]
async fn lost_cause_ends_the_wait() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("stalled").await.unwrap();
    let nowhere = "containers: [{name: app, image: app}], nodeSelector: {on: nothing}";
    let web = format!(
        "{{metadata: {{namespace: {namespace}}}, spec: {{progressDeadlineSeconds: 1, selector: \
         {{matchLabels: {{a: b}}}}, template: {{metadata: {{labels: {{a: b}}}}, spec: \
         {{{nowhere}}}}}}}}}"
    );
    let design = Design::new().component("web", ("apps/v1", "Deployment"), &[], &web);
    // Longer than the test's limit, so only the controller's condition can end the wait.
    let outcome = world.run(waiting(&design, 600)).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(readiness(&outcome, "web"), Readiness::Stalled);
    let warnings = &target(&outcome, "web").warnings;
    assert!(
        warnings.iter().any(|warning| warning.contains("ProgressDeadlineExceeded")),
        "{warnings:?}"
    );
}

/// A cancel ends the wait, and the write counts.
#[tokio::test]
async fn cancel_interrupts_the_wait_and_not_the_write() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("interrupted").await.unwrap();
    let proxy = Proxy::before(world.cluster()).await.unwrap();
    let balanced = format!(
        "{{metadata: {{namespace: {namespace}}}, spec: {{type: LoadBalancer, ports: [{{port: \
         80}}]}}}}"
    );
    let design = Design::new().component("db", ("v1", "Service"), &[], &balanced).config_map(
        "api",
        &namespace,
        &["db"],
    );
    let client = world.client().await;
    let plan = client.plan(waiting(&design, 600)).await.unwrap();
    let access = vec![client::kubeconfig("main", proxy.kubeconfig().to_string())];
    let mut execution = client.execute(plan, access).await.unwrap();
    proxy.wait_for(1, Seen::is_watch).await.unwrap();
    execution.cancel("enough").await;
    let outcome = tokio::time::timeout(LIMIT, execution.finish()).await.expect("it ends").unwrap();

    assert_eq!(outcome.outcomes()["db"], Outcome::Succeeded);
    assert_eq!(readiness(&outcome, "db"), Readiness::Progressing);
    let warnings = &target(&outcome, "db").warnings;
    assert!(
        warnings.iter().any(|warning| warning.contains("the wait was cancelled")),
        "{warnings:?}"
    );
    assert_eq!(outcome.outcomes()["api"], Outcome::Cancelled);
    assert_eq!(outcome.verdict(), Verdict::Cancelled);
}

/// Watches that are closed, silent or never answered are opened again, without a busy loop.
#[tokio::test]
async fn watch_that_died_is_opened_again() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("watch-died").await.unwrap();
    let proxy = Proxy::before(world.cluster()).await.unwrap();
    let expired = Canned::refusal(410, "Expired", "too old resource version", Value::Null);
    // Closed at once three times, refused as expired once, and never answered once.
    proxy.add(Rule::watch("/deployments", Fault::Respond(Canned::status(200))).times(3));
    proxy.add(Rule::watch("/deployments", Fault::Respond(expired)).times(1));
    proxy.add(Rule::watch("/deployments", Fault::Ignore).times(1));
    proxy.add(Rule::get(
        "/deployments/web",
        Fault::Respond(Canned::refusal(403, "Forbidden", "no", Value::Null)),
    ));
    // Ready once its controller has seen it, which only a watch may show. The simulated kubelet has
    // no part in this.
    let design = Design::new().component(
        "web",
        ("apps/v1", "Deployment"),
        &[],
        &workload(&namespace, ", replicas: 0"),
    );
    let began = tokio::time::Instant::now();
    let access = vec![client::kubeconfig("main", proxy.kubeconfig().to_string())];
    let outcome = world.run_with(waiting(&design, 110), access).await;

    let watches: Vec<_> =
        proxy.seen().into_iter().filter(Seen::is_watch).map(|seen| seen.at - began).collect();
    assert_eq!(readiness(&outcome, "web"), Readiness::Ready, "{watches:?} {:#?}", outcome.results);
    let trace = &outcome.summary.trace_id;
    assert!(
        proxy
            .seen()
            .iter()
            .filter(|seen| seen.is_watch())
            .all(|seen| seen.traceparent.contains(trace)),
        "every watch belongs to the trace of the run"
    );
    let opened = proxy.count(Seen::is_watch);
    assert!(opened >= 6, "five that died and one that reported: {opened}");
    assert!(opened as u64 <= began.elapsed().as_secs() + 1, "at most one a second");
}

/// Without permission to watch, the object is polled.
#[tokio::test]
async fn without_the_right_to_watch_objects_are_read() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("may-not-watch").await.unwrap();
    let (token, user) = World::DEPLOYER;
    world
        .cluster()
        .grant(user, &["get", "patch", "create"], "apps", &["deployments"])
        .await
        .unwrap();
    let design = Design::new().component(
        "web",
        ("apps/v1", "Deployment"),
        &[],
        &workload(&namespace, ", replicas: 1"),
    );
    let kubeconfig = world.cluster().kubeconfig(Credential::Token(token.into()));
    let access = || vec![client::kubeconfig("main", kubeconfig.to_string())];
    let outcome = world.run_with(waiting(&design, 110), access()).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(readiness(&outcome, "web"), Readiness::Ready, "{:#?}", outcome.results);
}

/// A custom resource that its controller has not processed yet is not ready.
#[tokio::test]
async fn custom_resource_is_ready_when_its_controller_says_so() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("custom").await.unwrap();
    let group = format!("g{}.example", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let crd_manifest = |kind: &str, subresources: &str| {
        let plural = format!("{}s", kind.to_lowercase());
        let text = format!(
            "{{spec: {{group: {group}, scope: Namespaced, names: {{plural: {plural}, singular: \
             {}, kind: {kind}}}, versions: [{{name: v1, served: true, storage: true, \
             {subresources} schema: {{openAPIV3Schema: {{type: object, \
             x-kubernetes-preserve-unknown-fields: true}}}}}}]}}}}",
            kind.to_lowercase()
        );
        (format!("{plural}.{group}"), text)
    };
    let version = format!("{group}/v1");
    let with = crd_manifest("Engine", "subresources: {status: {}},");
    let without = crd_manifest("Plain", "");
    let own = format!("{{metadata: {{namespace: {namespace}}}}}");
    let crd = ("apiextensions.k8s.io/v1", "CustomResourceDefinition");
    let design = Design::new()
        .component(&with.0, crd, &[], &with.1)
        .component(&without.0, crd, &[], &without.1)
        .component("reported", (&version, "Engine"), &[], &own)
        .component("silent", (&version, "Engine"), &[], &own)
        .component("plain", (&version, "Plain"), &[], &own);
    let client = world.client().await;
    let plan = client.plan(waiting(&design, 110)).await.unwrap();
    let execution = client.execute(plan, world.access()).await.unwrap();
    let run = tokio::spawn(tokio::time::timeout(LIMIT, execution.finish()));
    let api = api(world.cluster(), &group, "Engine", &namespace).await;
    report(&api, "reported", "False", "Starting").await;
    report(&api, "reported", "True", "Started").await;
    let outcome = run.await.unwrap().expect("it ends").unwrap();

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    for name in ["reported", "plain"] {
        assert_eq!(readiness(&outcome, name), Readiness::Ready, "{name}: {:#?}", outcome.results);
    }
    assert_eq!(readiness(&outcome, &with.0), Readiness::Ready);
    assert!(target(&outcome, "reported").warnings.is_empty());
    assert!(target(&outcome, "plain").warnings.is_empty());
    says(&outcome, "silent", Readiness::Unknown, &["no status was reported"]);
}

/// A condition from before a change does not count for the changed object.
#[tokio::test]
async fn ready_counts_only_for_what_was_written() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("said-before").await.unwrap();
    let group = format!("g{}.example", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let crd = format!(
        "{{spec: {{group: {group}, scope: Namespaced, names: {{plural: engines, singular: engine, \
         kind: Engine}}, versions: [{{name: v1, served: true, storage: true, subresources: \
         {{status: {{}}}}, schema: {{openAPIV3Schema: {{type: object, \
         x-kubernetes-preserve-unknown-fields: true}}}}}}]}}}}"
    );
    let version = format!("{group}/v1");
    let versions = Design::new();
    let design = |size: u32| {
        let own = format!("{{metadata: {{namespace: {namespace}}}, spec: {{size: {size}}}}}");
        versions
            .next_version()
            .component(
                &format!("engines.{group}"),
                ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
                &[],
                &crd,
            )
            .component("quiet", (&version, "Engine"), &[], &own)
            .component("busy", (&version, "Engine"), &[], &own)
    };
    let api = api(world.cluster(), &group, "Engine", &namespace).await;
    let first = async {
        report(&api, "quiet", "True", "Started").await;
        report(&api, "busy", "True", "Started").await;
    };
    let (outcome, ()) = tokio::join!(world.run(waiting(&design(1), 110)), first);
    assert_eq!(readiness(&outcome, "quiet"), Readiness::Ready, "{:#?}", outcome.results);

    // One controller notices the change after the write, the other never updates the status again.
    let changed = async {
        let deadline = tokio::time::Instant::now() + LIMIT;
        loop {
            assert!(tokio::time::Instant::now() < deadline, "the change was not written");
            let object = api.get("busy").await.unwrap();
            if object.data["spec"]["size"] == 2 {
                return report(&api, "busy", "True", "Resized").await;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let (outcome, ()) = tokio::join!(world.run(waiting(&design(2), 110)), changed);
    assert_eq!(target(&outcome, "busy").change(), Change::Configured);
    assert_eq!(readiness(&outcome, "busy"), Readiness::Ready, "{:#?}", outcome.results);
    assert_eq!(readiness(&outcome, "quiet"), Readiness::Unknown, "{:#?}", outcome.results);
    let warnings = &target(&outcome, "quiet").warnings;
    assert!(
        warnings.iter().any(|warning| warning.contains("may be about an earlier generation")),
        "{warnings:?}"
    );
}

/// Sets the status of an object as a controller would, as soon as it exists.
async fn report(api: &Api<DynamicObject>, name: &str, status: &str, reason: &str) {
    let condition =
        json!({"type": "Ready", "status": status, "reason": reason, "message": "as the test says"});
    let patch = Patch::Merge(json!({"status": {"conditions": [condition]}}));
    let deadline = tokio::time::Instant::now() + LIMIT;
    while let Err(error) = api.patch_status(name, &PatchParams::default(), &patch).await {
        assert!(tokio::time::Instant::now() < deadline, "{error}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn api(cluster: &Cluster, group: &str, kind: &str, namespace: &str) -> Api<DynamicObject> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind));
    Api::namespaced_with(cluster.client().await.unwrap(), namespace, &resource)
}

/// A claim that is bound on first use, and an Ingress that gets no address, are not waited for.
#[tokio::test]
async fn what_waits_for_others_by_design_is_ready() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("by-design").await.unwrap();
    let class = format!("{namespace}-late");
    let within = |rest: &str| format!("{{metadata: {{namespace: {namespace}}}, {rest}}}");
    let claim = format!(
        "spec: {{storageClassName: {class}, accessModes: [ReadWriteOnce], resources: {{requests: \
         {{storage: 1Gi}}}}}}"
    );
    let ingress = "spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}";
    let design = Design::new()
        .component(
            &class,
            ("storage.k8s.io/v1", "StorageClass"),
            &[],
            "{provisioner: example.com/none, volumeBindingMode: WaitForFirstConsumer}",
        )
        .component("claim", ("v1", "PersistentVolumeClaim"), &[&class], &within(&claim))
        .component("front", ("networking.k8s.io/v1", "Ingress"), &[], &within(ingress));
    let outcome = world.run(waiting(&design, 110)).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(readiness(&outcome, "claim"), Readiness::Ready, "{:#?}", outcome.results);
    assert!(
        target(&outcome, "claim")
            .warnings
            .iter()
            .any(|warning| warning.contains("WaitForFirstConsumer"))
    );
    assert_eq!(readiness(&outcome, "front"), Readiness::Ready, "{:#?}", outcome.results);
}

#[tokio::test]
async fn claim_is_ready_once_its_class_comes_and_binds_it_later() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("class-later").await.unwrap();
    let claim = format!(
        "{{metadata: {{namespace: {namespace}}}, spec: {{storageClassName: {namespace}, \
         accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}}}"
    );
    let class = "{provisioner: example.com/none, volumeBindingMode: WaitForFirstConsumer}";
    let design = Design::new()
        .component("claim", ("v1", "PersistentVolumeClaim"), &[], &claim)
        .component(
            "slow",
            ("apps/v1", "Deployment"),
            &[],
            &workload(&namespace, ", minReadySeconds: 2"),
        )
        .component(&namespace, ("storage.k8s.io/v1", "StorageClass"), &["slow"], class);

    says(
        &world.run(requiring(&design, 110)).await,
        "claim",
        Readiness::Ready,
        &["WaitForFirstConsumer"],
    );
}
