//! Custom resources, whose controllers the tests play.

use switchyard_proto::v1::{Change, Readiness, Verdict};
use switchyard_tests::{
    client,
    fault::{Proxy, Seen},
};

use super::{
    Api, DynamicObject, Patch, PatchParams, Value, api, json, requiring, says, target, waiting,
};
use crate::{
    command::User,
    design::Design,
    world::{RUNS_OUT, World, eventually},
};

const CRD: (&str, &str) = ("apiextensions.k8s.io/v1", "CustomResourceDefinition");

fn new_group() -> String {
    format!("g{}.example", &uuid::Uuid::new_v4().simple().to_string()[..8])
}

/// Deploys the CRD of a kind. `more` replaces fields of its version.
async fn define(world: &World, group: &str, kind: &str, more: Value) {
    let plural = format!("{}s", kind.to_lowercase());
    let mut version = json!({
        "name": "v1",
        "served": true,
        "storage": true,
        "subresources": {"status": {}},
        "schema": {
            "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
        },
    });
    version.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let spec = json!({
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"plural": plural, "kind": kind},
            "versions": [version],
        },
    });
    let design = Design::new().component(&format!("{plural}.{group}"), CRD, &[], &spec.to_string());
    let outcome = world.run(client::deploy(design.text(), &["main"])).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.results);
}

async fn set_status(api: &Api<DynamicObject>, name: &str, status: Value) {
    api.patch_status(name, &PatchParams::default(), &Patch::Merge(json!({"status": status})))
        .await
        .unwrap();
}

#[tokio::test]
async fn kinds_without_a_rule_are_judged_by_conventions_and_their_crd() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("conventions").await.unwrap();
    let group = new_group();
    let column = json!({
        "name": "Ready",
        "type": "string",
        "jsonPath": ".status.conditions[?(@.type==\"Lit\")].status",
    });
    let closed = json!({
        "openAPIV3Schema": {"type": "object", "properties": {"status": {"type": "object"}}},
    });
    define(world, &group, "Engine", json!({})).await;
    define(world, &group, "Lamp", json!({"additionalPrinterColumns": [column]})).await;
    define(world, &group, "Note", json!({"schema": closed})).await;
    let version = format!("{group}/v1");
    let own = format!("{{metadata: {{namespace: {namespace}}}}}");
    let objects = [
        ("up", "Engine"),
        ("degraded", "Engine"),
        ("odd", "Engine"),
        ("dark", "Lamp"),
        ("note", "Note"),
    ];
    let design = objects.iter().fold(Design::new(), |design, (name, kind)| {
        design.component(name, (&version, kind), &[], &own)
    });
    world.run(client::deploy(design.text(), &["main"])).await;
    let engines = api(world.cluster(), &group, "Engine", &namespace).await;
    set_status(&engines, "up", json!({"phase": "Running"})).await;
    let conditions =
        json!([{"type": "Available", "status": "False"}, {"type": "Degraded", "status": "True"}]);
    set_status(&engines, "degraded", json!({"conditions": conditions})).await;
    set_status(&engines, "odd", json!({"colour": "mauve"})).await;
    let lamps = api(world.cluster(), &group, "Lamp", &namespace).await;
    set_status(&lamps, "dark", json!({"conditions": [{"type": "Synced", "status": "True"}]})).await;
    let outcome = world.run(requiring(&design, RUNS_OUT)).await;

    says(&outcome, "up", Readiness::Ready, &[]);
    says(&outcome, "note", Readiness::Ready, &[]);
    says(&outcome, "degraded", Readiness::Progressing, &["Available is False"]);
    says(&outcome, "odd", Readiness::Unknown, &["colour", "--health-rules"]);
    says(&outcome, "dark", Readiness::Progressing, &["no condition Lit"]);
    assert_eq!((outcome.verdict(), outcome.summary.not_ready), (Verdict::Partial, 3));
}

#[tokio::test]
async fn partial_status_counts_only_if_it_lasts() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("partial").await.unwrap();
    let group = new_group();
    define(world, &group, "Engine", json!({})).await;
    let version = format!("{group}/v1");
    let own = format!("{{metadata: {{namespace: {namespace}}}}}");
    let kind = (version.as_str(), "Engine");
    let design =
        Design::new().component("lasting", kind, &[], &own).component("fleeting", kind, &[], &own);
    let proxy = Proxy::before(world.cluster()).await.unwrap();
    let engines = api(world.cluster(), &group, "Engine", &namespace).await;
    eventually("the kind's cache", async || engines.list(&Default::default()).await.is_ok()).await;
    let controller = async {
        eventually("the objects", async || {
            engines.list(&Default::default()).await.unwrap().items.len() == 2
        })
        .await;
        proxy.wait_for(1, Seen::is_watch).await.unwrap();
        let synced = json!({"type": "Synced", "status": "True"});
        for name in ["lasting", "fleeting"] {
            set_status(&engines, name, json!({"conditions": [synced]})).await;
        }
        // The pause is the behaviour of this controller.
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        set_status(
            &engines,
            "fleeting",
            json!({"conditions": [synced, {"type": "Ready", "status": "False"}]}),
        )
        .await;
    };
    let access = vec![client::kubeconfig("main", proxy.kubeconfig().to_string())];
    let (outcome, ()) =
        tokio::join!(world.run_with(requiring(&design, RUNS_OUT), access), controller);

    says(&outcome, "lasting", Readiness::Ready, &[]);
    says(&outcome, "fleeting", Readiness::Progressing, &["Ready is False"]);
}

#[tokio::test]
async fn configuration_of_known_operators_is_ready_at_once() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("configuration").await.unwrap();
    define(world, "telemetry.istio.io", "Sample", json!({})).await;
    let own = format!("{{metadata: {{namespace: {namespace}}}}}");
    let design = Design::new().component("sample", ("telemetry.istio.io/v1", "Sample"), &[], &own);
    // Longer than the test's limit, so no wait may run out.
    says(&world.run(requiring(&design, 600)).await, "sample", Readiness::Ready, &[]);
}

#[tokio::test]
async fn status_that_an_edit_left_as_it_was_counts_in_later_runs() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("left-status").await.unwrap();
    let group = new_group();
    define(world, &group, "Engine", json!({})).await;
    let versions = Design::new();
    let design = |size: u32, label: &str| {
        let own = format!(
            "{{metadata: {{namespace: {namespace}, labels: {{a: {label}}}}}, spec: {{size: \
             {size}}}}}"
        );
        versions.next_version().component("engine", (&format!("{group}/v1"), "Engine"), &[], &own)
    };
    world.run(client::deploy(design(1, "b").text(), &["main"])).await;
    set_status(
        &api(world.cluster(), &group, "Engine", &namespace).await,
        "engine",
        json!({"phase": "Ready"}),
    )
    .await;
    let edited = design(2, "b");
    says(
        &world.run(waiting(&edited, RUNS_OUT)).await,
        "engine",
        Readiness::Unknown,
        &["earlier generation"],
    );

    for (design, change) in [(edited, Change::Unchanged), (design(2, "c"), Change::Configured)] {
        let outcome = world.run(requiring(&design, 110)).await;
        says(&outcome, "engine", Readiness::Ready, &[]);
        assert_eq!(target(&outcome, "engine").change(), change);
    }
}

#[tokio::test]
async fn status_written_right_after_the_object_counts_in_every_run() {
    let world = World::shared().await;
    let namespace = world.cluster().namespace_for("prompt").await.unwrap();
    let group = new_group();
    define(world, &group, "Engine", json!({})).await;
    let engines = api(world.cluster(), &group, "Engine", &namespace).await;
    let versions = Design::new();
    for size in 1..=4 {
        let own = format!("{{metadata: {{namespace: {namespace}}}, spec: {{size: {size}}}}}");
        let design = versions.next_version().component(
            "engine",
            (&format!("{group}/v1"), "Engine"),
            &[],
            &own,
        );
        let controller = async {
            while engines
                .get_opt("engine")
                .await
                .unwrap()
                .is_none_or(|engine| engine.data["spec"]["size"] != size)
            {}
            set_status(&engines, "engine", json!({"phase": "Ready", "size": size})).await;
        };
        let (outcome, ()) = tokio::join!(world.run(requiring(&design, 110)), controller);
        says(&outcome, "engine", Readiness::Ready, &[]);
        says(&world.run(requiring(&design, 110)).await, "engine", Readiness::Ready, &[]);
    }
}

#[tokio::test]
async fn health_rules_of_the_installation_decide() {
    let world = World::shared().await;
    let (user, namespace) = User::of(world.cluster(), "rules").await;
    let group = new_group();
    define(world, &group, "Engine", json!({})).await;
    user.write(
        "engine.yaml",
        &format!(
            "apiVersion: {group}/v1\nkind: Engine\nmetadata: {{name: one}}\nspec: {{size: 2}}\n"
        ),
    );
    let rule = format!(
        "- apiVersion: {group}/v1\n  kind: Engine\n  failed: status.pistons < 0\n  \
         current: status.pistons == spec.size\n"
    );
    user.write("rules.yaml", &rule);
    user.write("typo.yaml", &rule.replace("spec.size", "spek.size"));
    let deploy = "switchyard deploy -f engine.yaml --name engine --yes";
    let refused = user.run(&format!("{deploy} --health-rules typo.yaml")).await;
    refused
        .notes(&["--health-rules typo.yaml: rule 1 (Engine): `current`: unknown variable `spek`"]);
    let engines = api(world.cluster(), &group, "Engine", &namespace).await;
    assert!(refused.code != 0 && engines.get_opt("one").await.unwrap().is_none());

    user.run(deploy).await.ends(0, &[]);
    let waits = format!("{deploy} --wait --timeout 10m --health-rules rules.yaml");
    set_status(&engines, "one", json!({"pistons": -1})).await;
    let failed = user.run(&waits).await;
    assert!(
        failed.code != 0 && failed.out.contains("status.pistons < 0"),
        "{}{}",
        failed.out,
        failed.err
    );
    set_status(&engines, "one", json!({"pistons": 2})).await;
    user.run(&waits).await.ends(0, &[]);
}
