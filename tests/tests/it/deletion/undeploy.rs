//! Undeploying designs, on a cluster whose controller manager removes namespaces and collects
//! garbage. Waits that end with a timeout or a cancel have a scripted cluster.

mod stuck_namespace;

use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Pod};
use kube::{Api, api::PostParams};
use serde_json::json;
use switchyard_proto::v1::{
    Change, Evidence, Operation, Outcome, PlanRequest, RunOptions, Verdict,
};
use switchyard_tests::{
    client,
    harness::{
        design::Design,
        services::Services,
        testbed::Testbed,
        wait::{LIMIT, SHORT_TIMEOUT, eventually, within},
    },
};

pub(crate) fn deploy(design: &Design) -> PlanRequest {
    client::deploy(design.text(), &["main"])
}

pub(crate) fn undeploy(design: &Design) -> PlanRequest {
    let options = Some(RunOptions { step_timeout: LIMIT.try_into().ok(), ..RunOptions::default() });
    PlanRequest { operation: Operation::Undeploy.into(), options, ..deploy(design) }
}

/// Returns the same request for the scripted cluster.
fn on_east(request: PlanRequest) -> PlanRequest {
    PlanRequest { clusters: vec!["east".into()], ..request }
}

/// Sets the finalizers of a ConfigMap on the scripted cluster.
fn set_finalizers(testbed: &Testbed, name: &str, finalizers: &[&str]) {
    let path = testbed.path("v1/configmaps", name);
    testbed.east.scripted().edit(&path, |map| map["metadata"]["finalizers"] = json!(finalizers));
}

/// Dependents first, until they are proven gone; a second undeploy is harmless; deploying again
/// works.
#[tokio::test]
async fn what_was_deployed_goes_dependents_first_and_comes_again() {
    let services = Services::with_controllers().await;
    let namespace = format!("down-{}", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let design = Design::new()
        .component(&namespace, ("v1", "Namespace"), &[], "{}")
        .config_map("db", &namespace, &[])
        .config_map("api", &namespace, &["db"])
        .config_map("web", &namespace, &["api"]);
    assert_eq!(services.run(deploy(&design)).await.verdict(), Verdict::Succeeded);

    let down = services.run(undeploy(&design)).await;
    assert_eq!(down.verdict(), Verdict::Succeeded, "{:#?}", down.summary);
    assert!(down.targets().all(|target| target.change() == Change::Removed), "{:#?}", down.results);
    let client = services.cluster().client().await.unwrap();
    assert!(Api::<Namespace>::all(client).get_opt(&namespace).await.unwrap().is_none());
    let deleted: Vec<_> = services
        .cluster()
        .audit()
        .unwrap()
        .into_iter()
        .filter(|event| event.verb == "delete" && event.user.username == "sandbox-admin")
        .filter_map(|event| event.object)
        .filter(|object| object.namespace == namespace || object.name == namespace)
        .map(|object| if object.resource == "leases" { "the Lease".into() } else { object.name })
        .collect();
    assert_eq!(deleted, ["web", "api", "db", namespace.as_str(), "the Lease"]);

    let again = services.run(undeploy(&design)).await;
    assert_eq!(again.verdict(), Verdict::Succeeded);
    assert!(
        again.targets().all(|target| target.change() == Change::Absent),
        "{:#?}",
        again.results
    );

    let up = services.run(deploy(&design)).await;
    assert!(up.targets().all(|target| target.change() == Change::Created), "{:#?}", up.results);
}

/// The dependencies of an object that cannot be removed stay; finalizers are named and never
/// changed; when they have been cleared, the same undeploy completes.
#[tokio::test(start_paused = true)]
async fn object_that_stays_holds_back_what_it_depends_on_and_nobody_else() {
    let testbed = Testbed::in_memory().await;
    let namespace = &testbed.namespace;
    let design = Design::new()
        .config_map("db", namespace, &[])
        .config_map("api", namespace, &["db"])
        .config_map("web", namespace, &["api"])
        .config_map("other", namespace, &[]);
    testbed.run_design(on_east(deploy(&design))).await;
    set_finalizers(&testbed, "api", &["example.com/protect"]);

    let mut request = on_east(undeploy(&design));
    request.options.as_mut().unwrap().step_timeout =
        Some(prost_types::Duration { seconds: SHORT_TIMEOUT, nanos: 0 });
    let down = testbed.run_design(request).await;
    let outcomes = down.outcomes();
    assert_eq!(outcomes["web"], Outcome::Succeeded);
    assert_eq!(outcomes["other"], Outcome::Succeeded);
    assert_eq!(outcomes["api"], Outcome::Failed);
    assert_eq!(outcomes["db"], Outcome::Withheld);
    let failure = down.target("api", "east").unwrap().error.clone().unwrap();
    assert_eq!(failure.reason, "FINALIZERS_PENDING");
    assert!(failure.message.contains("example.com/protect"), "{}", failure.message);
    assert_eq!(down.result("db").unwrap().withheld.as_ref().unwrap().component, "api");
    assert!(testbed.object("v1/configmaps", "db").await.is_some());
    let lingering = testbed.object("v1/configmaps", "api").await.unwrap();
    assert_eq!(lingering["metadata"]["finalizers"], json!(["example.com/protect"]));

    set_finalizers(&testbed, "api", &[]);
    let rest = testbed.run_design(on_east(undeploy(&design))).await;
    assert_eq!(rest.verdict(), Verdict::Succeeded, "{:#?}", rest.summary);
    assert!(testbed.object("v1/configmaps", "db").await.is_none());
}

/// A cancel ends the wait for a lingering object, whose removal is then indeterminate.
#[tokio::test(start_paused = true)]
async fn cancel_interrupts_the_wait_until_an_object_is_gone() {
    let testbed = Testbed::in_memory().await;
    let namespace = &testbed.namespace;
    let design =
        Design::new().config_map("db", namespace, &[]).config_map("api", namespace, &["db"]);
    testbed.run_design(on_east(deploy(&design))).await;
    set_finalizers(&testbed, "api", &["example.com/protect"]);

    let mut request = on_east(undeploy(&design));
    request.options.as_mut().unwrap().step_timeout =
        Some(prost_types::Duration { seconds: 600, nanos: 0 });
    let plan = client::plan_in_process(request).await.unwrap();
    let access = vec![client::kubeconfig("east", testbed.east.kubeconfig().to_string())];
    let mut execution = testbed.client.execute(plan, access).await.unwrap();
    eventually("the deletion to begin", async || {
        let lingering = testbed.object("v1/configmaps", "api").await.unwrap();
        lingering["metadata"]["deletionTimestamp"].is_string()
    })
    .await;
    execution.cancel("enough").await;
    let outcome = within(execution.finish()).await.unwrap();
    assert_eq!(outcome.outcomes()["api"], Outcome::Indeterminate);
    assert_eq!(outcome.outcomes()["db"], Outcome::Cancelled);
    let failure = outcome.target("api", "east").unwrap().error.clone().unwrap();
    assert!(failure.message.contains("was deleted; the run was stopped"), "{}", failure.message);
}

#[tokio::test]
async fn what_does_not_carry_the_designs_ownership_label_is_left_in_place() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("marked").await.unwrap();
    let design =
        Design::new().config_map("mine", &namespace, &[]).config_map("bare", &namespace, &[]);
    let other = Design::new().config_map("mine", &namespace, &[]);
    let api = services.cluster().config_maps(&namespace).await;
    let bare = ConfigMap {
        metadata: kube::api::ObjectMeta { name: Some("bare".into()), ..Default::default() },
        ..Default::default()
    };
    api.create(&PostParams::default(), &bare).await.unwrap();
    services.run(deploy(&other)).await;

    let down = services.run(undeploy(&design)).await;
    for (name, wanted) in [("bare", "no deployment's mark"), ("mine", other.id().as_str())] {
        let failure = down.target(name, "main").unwrap().error.clone().unwrap();
        assert_eq!(failure.reason, "NOT_OURS");
        assert!(failure.message.contains(wanted), "{}", failure.message);
        assert!(api.get_opt(name).await.unwrap().is_some());
    }
}

/// CRDs and namespaces with objects of others are kept and named, unless `delete_foreign` is set.
#[tokio::test]
async fn crd_and_namespace_with_foreign_contents_are_kept_and_named() {
    let services = Services::with_controllers().await;
    let tag = uuid::Uuid::new_v4().simple().to_string()[..8].to_owned();
    let group = format!("g{tag}.example");
    let namespace = format!("kept-{tag}");
    let crd = format!(
        "{{spec: {{group: {group}, scope: Cluster, names: {{plural: gadgets, singular: gadget, \
         kind: Gadget}}, versions: [{{name: v1, served: true, storage: true, schema: \
         {{openAPIV3Schema: {{type: object}}}}}}]}}}}"
    );
    let crd_name = format!("gadgets.{group}");
    let design = Design::new().component(&namespace, ("v1", "Namespace"), &[], "{}").component(
        &crd_name,
        ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
        &[],
        &crd,
    );
    let version = format!("{group}/v1");
    let foreign = Design::new().config_map("theirs", &namespace, &[]).component(
        "theirs-too",
        (&version, "Gadget"),
        &[],
        "{}",
    );
    services.run(deploy(&design)).await;
    assert_eq!(services.run(deploy(&foreign)).await.verdict(), Verdict::Succeeded);

    let kept = services.run(undeploy(&design)).await;
    for (name, wanted) in
        [(namespace.as_str(), "configmaps"), (crd_name.as_str(), "gadgets theirs-too")]
    {
        let failure = kept.target(name, "main").unwrap().error.clone().unwrap();
        assert_eq!(failure.reason, "FOREIGN_CONTENTS", "{}", failure.message);
        assert!(failure.message.contains(wanted), "{}", failure.message);
    }
    let api = services.cluster().config_maps(&namespace).await;
    assert!(api.get_opt("theirs").await.unwrap().is_some());

    let mut request = undeploy(&design);
    request.options.as_mut().unwrap().delete_foreign = true;
    let gone = services.run(request).await;
    assert_eq!(gone.verdict(), Verdict::Succeeded, "{:#?}", gone.summary);
    assert!(api.get_opt("theirs").await.unwrap().is_none());

    // The kind is gone, and so are its objects.
    let down = services.run(undeploy(&foreign)).await;
    assert!(down.targets().all(|target| target.change() == Change::Absent), "{:#?}", down.results);
}

/// Objects that controllers create in a namespace do not count as contents, whether they are
/// created in every namespace or for an object of the design that is gone.
#[tokio::test]
async fn namespace_goes_with_what_controllers_put_into_it() {
    let services = Services::with_controllers().await;
    let namespace = format!("crowded-{}", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let template =
        "template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}";
    let spec = format!("spec: {{replicas: 3, selector: {{matchLabels: {{a: b}}}}, {template}}}");
    let design = Design::new()
        .component(&namespace, ("v1", "Namespace"), &[], "{}")
        .component(
            "web",
            ("apps/v1", "Deployment"),
            &[&namespace],
            &format!("{{metadata: {{namespace: {namespace}}}, {spec}}}"),
        )
        .component(
            "front",
            ("v1", "Service"),
            &[&namespace],
            &format!(
                "{{metadata: {{namespace: {namespace}}}, spec: {{selector: {{a: b}}, ports: \
                 [{{port: 80}}]}}}}"
            ),
        );
    let mut request = deploy(&design);
    request.options = Some(RunOptions { wait_until_ready: true, ..RunOptions::default() });
    assert_eq!(services.run(request).await.verdict(), Verdict::Succeeded);
    let api = services.cluster().config_maps(&namespace).await;
    let certificate = ConfigMap {
        metadata: kube::api::ObjectMeta {
            name: Some("istio-ca-root-cert".into()),
            ..Default::default()
        },
        ..Default::default()
    };
    api.create(&PostParams::default(), &certificate).await.unwrap();

    let down = services.run(undeploy(&design)).await;
    assert_eq!(down.verdict(), Verdict::Succeeded, "{:#?}", down.summary);
    let client = services.cluster().client().await.unwrap();
    assert!(Api::<Namespace>::all(client).get_opt(&namespace).await.unwrap().is_none());
}

/// Namespaces that every cluster needs are never deleted, whatever their ownership label.
#[tokio::test]
async fn namespaces_that_every_cluster_needs_are_never_deleted() {
    let services = Services::with_controllers().await;
    let design = Design::new().component("default", ("v1", "Namespace"), &[], "{}");
    services.run(deploy(&design)).await;
    let mut request = undeploy(&design);
    request.options.as_mut().unwrap().delete_foreign = true;
    let down = services.run(request).await;
    assert_eq!(down.target("default", "main").unwrap().kept.clone().unwrap().reason, "PROTECTED");
    assert_eq!(down.verdict(), Verdict::Succeeded);
}

#[tokio::test]
async fn what_an_object_owns_goes_with_it() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("owned").await.unwrap();
    let template =
        "template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}";
    let design = Design::new().component(
        "web",
        ("apps/v1", "Deployment"),
        &[],
        &format!(
            "{{metadata: {{namespace: {namespace}}}, spec: {{replicas: 1, selector: \
             {{matchLabels: {{a: b}}}}, {template}}}}}"
        ),
    );
    assert_eq!(services.run(deploy(&design)).await.verdict(), Verdict::Succeeded);
    let client = services.cluster().client().await.unwrap();
    let sets: Api<k8s_openapi::api::apps::v1::ReplicaSet> = Api::namespaced(client, &namespace);
    eventually("the ReplicaSet", async || {
        !sets.list(&Default::default()).await.unwrap().items.is_empty()
    })
    .await;
    assert_eq!(services.run(undeploy(&design)).await.verdict(), Verdict::Succeeded);
    eventually("the deletion of the ReplicaSet", async || {
        sets.list(&Default::default()).await.unwrap().items.is_empty()
    })
    .await;
}

/// API servers answer a DELETE in a different way for each kind. Whichever it is, the object is
/// gone when it counts as removed.
#[tokio::test]
async fn objects_of_the_kinds_people_use_are_gone_when_they_count_as_removed() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("gone-kinds").await.unwrap();
    let containers = "containers: [{name: c, image: i}]";
    let pods = format!(
        "selector: {{matchLabels: {{a: b}}}}, template: {{metadata: {{labels: {{a: b}}}}, spec: \
         {{{containers}}}}}"
    );
    let claim = "accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}";
    let job = format!("template: {{spec: {{restartPolicy: Never, {containers}}}}}");
    // Name, version, kind, plural, the rest of the configuration, and whether the response to the
    // DELETE proves that it is gone.
    let objects = [
        (
            "web",
            "apps/v1",
            "Deployment",
            "deployments",
            format!("spec: {{replicas: 2, {pods}}}"),
            true,
        ),
        (
            "db",
            "apps/v1",
            "StatefulSet",
            "statefulsets",
            format!("spec: {{serviceName: db, {pods}}}"),
            true,
        ),
        ("job", "batch/v1", "Job", "jobs", format!("spec: {{{job}}}"), true),
        ("front", "v1", "Service", "services", "spec: {ports: [{port: 80}]}".into(), true),
        (
            "account",
            "v1",
            "ServiceAccount",
            "serviceaccounts",
            "automountServiceAccountToken: false".into(),
            true,
        ),
        ("secret", "v1", "Secret", "secrets", "stringData: {a: b}".into(), true),
        ("role", "rbac.authorization.k8s.io/v1", "Role", "roles", "rules: []".into(), true),
        // A pod has a grace period, and a claim has a finalizer.
        ("pod", "v1", "Pod", "pods", format!("spec: {{{containers}}}"), false),
        (
            "claim",
            "v1",
            "PersistentVolumeClaim",
            "persistentvolumeclaims",
            format!("spec: {{{claim}}}"),
            false,
        ),
    ];
    let add =
        |design: Design,
         (name, version, kind, _, rest, _): &(&str, &str, &str, &str, String, bool)| {
            design.component(
                name,
                (version, kind),
                &[],
                &format!("{{metadata: {{namespace: {namespace}}}, {rest}}}"),
            )
        };
    let design = objects.iter().fold(Design::new(), add);
    assert_eq!(services.run(deploy(&design)).await.verdict(), Verdict::Succeeded);
    let client = services.cluster().client().await.unwrap();
    let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
    // A pod without a node is deleted at once.
    eventually("the pod to be scheduled", async || {
        pods.get("pod").await.unwrap().spec.unwrap().node_name.is_some()
    })
    .await;

    let down = services.run(undeploy(&design)).await;
    assert_eq!(down.verdict(), Verdict::Succeeded, "{:#?}", down.summary);
    for (name, version, _, plural, _, proven_by_response) in &objects {
        let root = if version.contains('/') { "apis" } else { "api" };
        let path = format!("/{root}/{version}/namespaces/{namespace}/{plural}/{name}");
        assert_eq!(services.cluster().api().await.read(&path).await, None, "{name}");
        let target = down.target(name, "main").unwrap();
        let evidence = if *proven_by_response { Evidence::Written } else { Evidence::Read };
        assert_eq!(
            (target.change(), target.evidence()),
            (Change::Removed, evidence),
            "{target:#?}"
        );
    }
}

/// An object of an earlier version that goes with its namespace is not left over.
#[tokio::test]
async fn namespace_is_watched_until_it_is_gone_with_what_earlier_versions_left_in_it() {
    let services = Services::with_controllers().await;
    let namespace = format!("earlier-{}", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let with_namespace =
        |design: Design| design.component(&namespace, ("v1", "Namespace"), &[], "{}");
    let first = with_namespace(Design::new()).config_map("kept", &namespace, &[]).config_map(
        "old",
        &namespace,
        &[],
    );
    assert_eq!(services.run(deploy(&first)).await.verdict(), Verdict::Succeeded);
    let next = with_namespace(first.next_version()).config_map("kept", &namespace, &[]);

    let down = services.run(undeploy(&next)).await;
    assert_eq!(
        (down.verdict(), down.summary.left_overs),
        (Verdict::Succeeded, 0),
        "{:#?}",
        down.summary
    );
    let client = services.cluster().client().await.unwrap();
    assert!(Api::<Namespace>::all(client).get_opt(&namespace).await.unwrap().is_none());
}
