//! Workloads that are late, repaired or not readable.

use std::{collections::BTreeMap, time::Duration};

use switchyard_proto::v1::{
    Change, Existing, OnFailure, Outcome, Readiness, Verdict, execute_response::Event,
};
use switchyard_tests::{
    client,
    fault::{Fault, Proxy, Rule},
    harness::{
        clusters::DEPLOYER, controllers::reconcile, design::Design, services::Services,
        testbed::Testbed, wait::within,
    },
    sandbox::Credential,
};
use tokio::time::{Instant, sleep};

use super::{
    PODS, Patch, PatchParams, Value, api, json, readiness, requiring, says, start, target, waiting,
    workload,
};

/// Makes the pods of a workload unschedulable.
fn nowhere(workload: &str) -> String {
    workload.replace("containers:", "nodeSelector: {on: nothing}, containers:")
}

/// Deploys a design, and cancels the wait once the progress of each component has had its texts.
/// Asserts that its result has them too.
async fn is_late(services: &Services, design: &Design, wanted: &[(&str, &[&str])]) {
    let client = services.client().await;
    let plan = client.plan(waiting(design, 110)).await.unwrap();
    let step_id = |component: &str| plan.step(component).unwrap().id.clone();
    let mut awaited: BTreeMap<_, _> =
        wanted.iter().map(|(component, texts)| (step_id(component), *texts)).collect();

    let mut execution = client.execute(plan, services.access()).await.unwrap();
    while !awaited.is_empty() {
        let event = within(execution.next()).await.unwrap();
        let event = event.unwrap_or_else(|| panic!("no progress has said {awaited:?}")).event;
        if let Some(Event::StepProgress(progress)) = event {
            let is_said = |text: &&str| progress.waiting_for.contains(text);
            awaited.retain(|id, texts| *id != progress.step_id || !texts.iter().all(is_said));
        }
    }
    execution.cancel("enough").await;

    let outcome = within(execution.finish()).await.unwrap();
    for (component, texts) in wanted {
        says(&outcome, component, Readiness::Progressing, texts);
    }
}

#[tokio::test]
async fn late_workload_says_why_and_only_then_are_pods_read() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("late").await.unwrap();
    let full = services.cluster().namespace_for("quota").await.unwrap();
    let quotas = api(services.cluster(), "", "ResourceQuota", &full).await;
    let quota = json!({
        "apiVersion": "v1",
        "kind": "ResourceQuota",
        "metadata": {"name": "none"},
        "spec": {"hard": {"pods": "0"}},
    });
    quotas.patch("none", &PatchParams::apply("test"), &Patch::Apply(quota)).await.unwrap();
    let status = json!({"status": {"hard": {"pods": "0"}, "used": {"pods": "0"}}});
    quotas.patch_status("none", &PatchParams::default(), &Patch::Merge(status)).await.unwrap();
    let deployment = ("apps/v1", "Deployment");
    let set = ("apps/v1", "StatefulSet");
    let design = Design::new()
        .component("web", deployment, &[], &nowhere(&workload(&namespace, "")))
        .component("api", deployment, &[], &workload(&full, ""))
        .component("db", set, &[], &workload(&full, ", serviceName: db"));
    services.run(client::deploy(design.text(), &["main"])).await;
    let reads_pods = || {
        let requests = services.cluster().audit().unwrap();
        requests.iter().any(|event| {
            event.user.username == "sandbox-admin"
                && event.verb == "list"
                && event.is_about("pods", &namespace)
        })
    };
    assert!(!reads_pods());

    let wanted: [(_, &[_]); 3] = [
        ("web", &["0 of 1 replicas are available", "pod web-", "Unschedulable"]),
        ("api", &["exceeded quota"]),
        ("db", &["exceeded quota"]),
    ];
    is_late(services, &design, &wanted).await;
    assert!(reads_pods());
}

#[tokio::test(start_paused = true)]
async fn wait_that_runs_out_says_what_the_pods_show_at_its_end() {
    let testbed = Testbed::in_memory().await;
    let design =
        Design::new().component("db", ("apps/v1", "StatefulSet"), &[], &workload("shop", ""));
    let execution = start(&testbed, waiting(&design, 30)).await;

    // The pods were last read after 24 seconds.
    sleep(Duration::from_secs(29)).await;
    let set = testbed.object("apps/v1/statefulsets", "db").await.unwrap();
    let owner = json!({"kind": "StatefulSet", "uid": set["metadata"]["uid"], "controller": true});
    let unscheduled = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
    testbed.east.scripted().create(&json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": "db-0",
            "namespace": "shop",
            "labels": {"a": "b"},
            "ownerReferences": [owner],
        },
        "status": {"phase": "Pending", "conditions": [unscheduled]},
    }));

    let outcome = within(execution.finish()).await.unwrap();
    says(&outcome, "db", Readiness::Progressing, &["after 30.0s", "pod db-0: Unschedulable"]);
}

#[tokio::test]
async fn repaired_deployment_is_not_judged_by_its_former_failure() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("repaired").await.unwrap();
    let versions = Design::new();
    let design =
        |spec: &str| versions.next_version().component("web", ("apps/v1", "Deployment"), &[], spec);
    let working = workload(&namespace, ", replicas: 2");
    let broken = nowhere(&workload(&namespace, ", replicas: 2, progressDeadlineSeconds: 1"));
    says(&services.run(waiting(&design(&working), 110)).await, "web", Readiness::Ready, &[]);
    let outcome = services.run(waiting(&design(&broken), 110)).await;
    says(&outcome, "web", Readiness::Stalled, &["ProgressDeadlineExceeded"]);

    let mut request = waiting(&design(&working), 110);
    let options = request.options.get_or_insert_default();
    options.require_ready = true;
    options.set_on_failure(OnFailure::RollBack);
    let outcome = services.run(request).await;
    assert_eq!(
        (outcome.verdict(), outcome.outcomes()["web"]),
        (Verdict::Succeeded, Outcome::Succeeded),
        "{:#?}",
        outcome.results
    );
    assert_eq!(readiness(&outcome, "web"), Readiness::Ready);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn pod_that_stays_on_an_unwanted_revision_is_named() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("revision").await.unwrap();
    let versions = Design::new();
    let design =
        |spec: &str| versions.next_version().component("db", ("apps/v1", "StatefulSet"), &[], spec);
    let working = workload(&namespace, ", serviceName: db");
    is_late(services, &design(&nowhere(&working)), &[("db", &["pod db-0: Unschedulable"])]).await;
    let advice = format!("kubectl delete pod -n {namespace} db-0");
    is_late(services, &design(&working), &[("db", &["no longer wanted", &advice])]).await;

    api(services.cluster(), "", "Pod", &namespace)
        .await
        .delete("db-0", &Default::default())
        .await
        .unwrap();
    says(&services.run(waiting(&design(&working), 110)).await, "db", Readiness::Ready, &[]);
}

#[tokio::test]
async fn missing_right_to_read_ends_the_wait_and_is_named() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("may-not-read").await.unwrap();
    let (token, user) = DEPLOYER;
    services
        .cluster()
        .grant_in(&namespace, user, &["patch", "create"], "apps", &["replicasets"])
        .await
        .unwrap();
    let design =
        Design::new().component("web", ("apps/v1", "ReplicaSet"), &[], &workload(&namespace, ""));
    let kubeconfig = services.cluster().kubeconfig(Credential::Token(token.into()));
    // Longer than the test's limit, so only the refusal can end the wait.
    let outcome = services
        .run_with(waiting(&design, 600), vec![client::kubeconfig("main", kubeconfig.to_string())])
        .await;

    says(&outcome, "web", Readiness::Unknown, &["403", "replicasets"]);
}

#[tokio::test]
async fn stateful_set_is_not_ready_before_its_min_ready_seconds() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("min-ready").await.unwrap();
    let set = workload(&namespace, ", serviceName: db, minReadySeconds: 3600");
    let design = Design::new().component("db", ("apps/v1", "StatefulSet"), &[], &set);

    is_late(services, &design, &[("db", &["0 of 1 replicas are available"])]).await;
}

#[tokio::test]
async fn job_that_is_deleted_when_it_ends_has_its_result_even_if_the_watch_misses_it() {
    let services = Services::with_controllers().await;
    for is_missed in [false, true] {
        let namespace = services.cluster().namespace_for("ttl").await.unwrap();
        let proxy = Proxy::before(services.cluster()).await.unwrap();
        if is_missed {
            proxy.add(Rule::watch("/jobs", Fault::Ignore).times(1));
        }
        let job = |more: &str| {
            format!(
                "{{metadata: {{namespace: {namespace}}}, spec: {{ttlSecondsAfterFinished: \
                 0{more}, template: {{spec: {{restartPolicy: Never, {PODS}}}}}}}}}"
            )
        };
        let design = Design::new().component("good", ("batch/v1", "Job"), &[], &job("")).component(
            "bad",
            ("batch/v1", "Job"),
            &[],
            &nowhere(&job(", activeDeadlineSeconds: 1")),
        );
        let access = vec![client::kubeconfig("main", proxy.kubeconfig().to_string())];
        let outcome = services.run_with(requiring(&design, 60), access).await;

        says(&outcome, "good", Readiness::Ready, &[]);
        says(&outcome, "bad", Readiness::Stalled, &["DeadlineExceeded"]);
    }
}

#[tokio::test(start_paused = true)]
async fn workload_without_the_label_is_seen_to_become_ready() {
    let testbed = Testbed::in_memory().await;
    testbed.east.scripted().create(&deployment_of_others("shop", "kept"));
    let ours = workload("shop", "");
    let create_only = "metadata: {annotations: {switchyard.dev/apply: create-only}, ";
    let kept = ours.replacen("metadata: {", create_only, 1);

    // The second loses its label during the wait.
    for (name, spec) in [("kept", kept), ("disowned", ours)] {
        let design = Design::new().component(name, ("apps/v1", "Deployment"), &[], &spec);
        let path = testbed.path("apps/v1/deployments", name);
        let began = Instant::now();
        let execution = start(&testbed, requiring(&design, 60)).await;

        sleep(Duration::from_secs(4)).await;
        testbed.east.scripted().edit(&path, |object| object["metadata"]["labels"] = json!({}));
        sleep(Duration::from_secs(2)).await;
        testbed.east.scripted().edit(&path, reconcile);

        says(&within(execution.finish()).await.unwrap(), name, Readiness::Ready, &[]);
        assert!(began.elapsed().as_secs() < 15, "a watch shows {name} before the next read");
    }
}

#[tokio::test]
async fn adopted_workload_is_seen_to_be_ready_after_the_rollback_has_removed_its_label() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("unlabelled").await.unwrap();
    let deployments = api(services.cluster(), "apps", "Deployment", &namespace).await;
    let theirs = Patch::Apply(deployment_of_others(&namespace, "adopted"));
    deployments.patch("adopted", &PatchParams::apply("test"), &theirs).await.unwrap();

    let broken = nowhere(&workload(&namespace, ", progressDeadlineSeconds: 1"));
    let design = Design::new().component("adopted", ("apps/v1", "Deployment"), &[], &broken);
    let mut request = requiring(&design, 60);
    let options = request.options.get_or_insert_default();
    options.force_conflicts = true;
    options.set_existing(Existing::Adopt);
    options.set_on_failure(OnFailure::RollBack);
    let outcome = services.run(request).await;

    let restored = &outcome.result("adopted").unwrap().rolled_back;
    assert_eq!(restored[0].readiness(), Readiness::Ready, "{:#?}", outcome.results);
}

/// Returns a Deployment without an ownership label.
fn deployment_of_others(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {
            "selector": {"matchLabels": {"a": "b"}},
            "template": {
                "metadata": {"labels": {"a": "b"}},
                "spec": {"containers": [{"name": "app", "image": "app"}]},
            },
        },
    })
}

#[tokio::test]
async fn stalled_deployment_gets_time_to_recover_only_if_the_run_changes_something_else() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("mended").await.unwrap();
    let web = workload(&namespace, ", progressDeadlineSeconds: 1");
    let web = web.replace("containers:", "serviceAccountName: account, containers:");
    let versions = Design::new();
    let design = || {
        let id = "0b0e7c0e-5d0c-4f6b-9a53-000000000001";
        versions.next_version().with_id(
            id,
            ("kubernetes", "web"),
            ("apps/v1", "Deployment"),
            &[],
            &web,
        )
    };
    says(
        &services.run(waiting(&design(), 110)).await,
        "web",
        Readiness::Stalled,
        &["ProgressDeadlineExceeded"],
    );

    // A dependent cannot repair it, since it comes after the wait.
    let outcome =
        services.run(requiring(&design().config_map("later", &namespace, &["web"]), 110)).await;
    says(&outcome, "web", Readiness::Stalled, &["ProgressDeadlineExceeded"]);
    assert_eq!(target(&outcome, "web").change(), Change::Unchanged);
    let has_waited = outcome
        .events
        .iter()
        .any(|response| matches!(response.event, Some(Event::StepProgress(_))));
    assert!(!has_waited, "{:#?}", outcome.events);

    let account = format!("{{metadata: {{namespace: {namespace}}}}}");
    let mut request =
        requiring(&design().component("account", ("v1", "ServiceAccount"), &[], &account), 110);
    request.options.get_or_insert_default().set_on_failure(OnFailure::RollBack);
    let outcome = services.run(request).await;
    says(&outcome, "web", Readiness::Ready, &[]);
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.results);
}
