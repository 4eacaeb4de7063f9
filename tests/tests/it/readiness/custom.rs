//! Custom resources, whose controllers the tests play.

use std::time::Duration;

use switchyard_proto::v1::{Change, PlanRequest, Readiness, Verdict};
use switchyard_tests::{
    client,
    fault::Seen,
    harness::{design::Design, services::Services, testbed::Testbed, user::User, wait::within},
};
use tokio::time::sleep;

use super::{
    GROUP, IN_SHOP, Patch, PatchParams, Value, api, json, requiring, run, says, set_status, start,
    target, waiting,
};

/// Returns the CRD of a kind. `more` replaces fields of its version.
fn crd(group: &str, kind: &str, more: Value) -> Value {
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

    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}")},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"plural": plural, "kind": kind},
            "versions": [version],
        },
    })
}

/// Defines a kind of [`GROUP`] on the cluster east.
fn define(testbed: &Testbed, kind: &str, more: Value) {
    testbed.east.scripted().create(&crd(GROUP, kind, more));
}

#[tokio::test(start_paused = true)]
async fn kinds_without_a_rule_are_judged_by_conventions_and_their_crd() {
    let testbed = Testbed::in_memory().await;
    let column = json!({
        "name": "Ready",
        "type": "string",
        "jsonPath": ".status.conditions[?(@.type==\"Lit\")].status",
    });
    let closed = json!({
        "openAPIV3Schema": {"type": "object", "properties": {"status": {"type": "object"}}},
    });
    define(&testbed, "Engine", json!({}));
    define(&testbed, "Lamp", json!({"additionalPrinterColumns": [column]}));
    define(&testbed, "Note", json!({"schema": closed}));
    let version = format!("{GROUP}/v1");
    let objects = [
        ("up", "Engine"),
        ("degraded", "Engine"),
        ("odd", "Engine"),
        ("dark", "Lamp"),
        ("note", "Note"),
    ];
    let design = objects.iter().fold(Design::new(), |design, (name, kind)| {
        design.component(name, (&version, kind), &[], IN_SHOP)
    });
    run(&testbed, client::deploy(design.text(), &["main"])).await;
    set_status(&testbed, "engines", "up", json!({"phase": "Running"}));
    let conditions =
        json!([{"type": "Available", "status": "False"}, {"type": "Degraded", "status": "True"}]);
    set_status(&testbed, "engines", "degraded", json!({"conditions": conditions}));
    set_status(&testbed, "engines", "odd", json!({"colour": "mauve"}));
    set_status(
        &testbed,
        "lamps",
        "dark",
        json!({"conditions": [{"type": "Synced", "status": "True"}]}),
    );
    let outcome = run(&testbed, requiring(&design, 30)).await;

    says(&outcome, "up", Readiness::Ready, &[]);
    says(&outcome, "note", Readiness::Ready, &[]);
    says(&outcome, "degraded", Readiness::Progressing, &["Available is False"]);
    says(&outcome, "odd", Readiness::Unknown, &["colour", "--health-rules"]);
    says(&outcome, "dark", Readiness::Progressing, &["no condition Lit"]);
    assert_eq!((outcome.verdict(), outcome.summary.not_ready), (Verdict::Partial, 3));
}

#[tokio::test(start_paused = true)]
async fn partial_status_counts_only_if_it_lasts() {
    let testbed = Testbed::in_memory().await;
    define(&testbed, "Engine", json!({}));
    let version = format!("{GROUP}/v1");
    let kind = (version.as_str(), "Engine");
    let design = Design::new().component("lasting", kind, &[], IN_SHOP);
    let design = design.component("fleeting", kind, &[], IN_SHOP);

    let execution = start(&testbed, requiring(&design, 30)).await;
    testbed.east.wait_for(1, Seen::is_watch).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let synced = json!({"type": "Synced", "status": "True"});
    for name in ["lasting", "fleeting"] {
        set_status(&testbed, "engines", name, json!({"conditions": [synced]}));
    }

    // Just before the status has lasted for three seconds.
    sleep(Duration::from_millis(2900)).await;
    let not_ready = json!({"type": "Ready", "status": "False"});
    set_status(&testbed, "engines", "fleeting", json!({"conditions": [synced, not_ready]}));
    let outcome = within(execution.finish()).await.unwrap();

    says(&outcome, "lasting", Readiness::Ready, &[]);
    says(&outcome, "fleeting", Readiness::Progressing, &["Ready is False"]);
}

#[tokio::test(start_paused = true)]
async fn configuration_of_known_operators_is_ready_at_once() {
    let testbed = Testbed::in_memory().await;
    testbed.east.scripted().create(&crd("telemetry.istio.io", "Sample", json!({})));
    let design =
        Design::new().component("sample", ("telemetry.istio.io/v1", "Sample"), &[], IN_SHOP);
    // Longer than the test's limit, so no wait may run out.
    says(&run(&testbed, requiring(&design, 600)).await, "sample", Readiness::Ready, &[]);
}

#[tokio::test(start_paused = true)]
async fn status_that_an_edit_left_as_it_was_counts_in_later_runs() {
    let testbed = Testbed::in_memory().await;
    define(&testbed, "Engine", json!({}));
    let versions = Design::new();
    let design = |size: u32, label: &str| {
        let own = format!(
            "{{metadata: {{namespace: shop, labels: {{a: {label}}}}}, spec: {{size: \
             {size}}}}}"
        );
        versions.next_version().component("engine", (&format!("{GROUP}/v1"), "Engine"), &[], &own)
    };
    run(&testbed, client::deploy(design(1, "b").text(), &["main"])).await;
    set_status(&testbed, "engines", "engine", json!({"phase": "Ready"}));
    let edited = design(2, "b");
    says(
        &run(&testbed, waiting(&edited, 30)).await,
        "engine",
        Readiness::Unknown,
        &["earlier generation"],
    );

    for (design, change) in [(edited, Change::Unchanged), (design(2, "c"), Change::Configured)] {
        let outcome = run(&testbed, requiring(&design, 110)).await;
        says(&outcome, "engine", Readiness::Ready, &[]);
        assert_eq!(target(&outcome, "engine").change(), change);
    }
}

#[tokio::test]
async fn status_written_right_after_the_object_counts_in_every_run() {
    let services = Services::with_controllers().await;
    let namespace = services.cluster().namespace_for("prompt").await.unwrap();
    let group = format!("g{}.example", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let definition = client::deploy(crd(&group, "Engine", json!({})).to_string(), &["main"]);
    let outcome = services.run(PlanRequest { name: namespace.clone(), ..definition }).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.results);
    let engines = api(services.cluster(), &group, "Engine", &namespace).await;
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
            let status = Patch::Merge(json!({"status": {"phase": "Ready", "size": size}}));
            engines.patch_status("engine", &PatchParams::default(), &status).await.unwrap();
        };
        let (outcome, ()) = tokio::join!(services.run(requiring(&design, 110)), controller);
        says(&outcome, "engine", Readiness::Ready, &[]);
        says(&services.run(requiring(&design, 110)).await, "engine", Readiness::Ready, &[]);
    }
}

#[tokio::test]
async fn health_rules_of_the_installation_decide() {
    let testbed = Testbed::on_loopback().await;
    let user = User::in_namespace(&testbed.east.kubeconfig(), "shop");
    define(&testbed, "Engine", json!({}));
    user.write(
        "engine.yaml",
        &format!(
            "apiVersion: {GROUP}/v1\nkind: Engine\nmetadata: {{name: one}}\nspec: {{size: 2}}\n"
        ),
    );
    let rule = format!(
        "- apiVersion: {GROUP}/v1\n  kind: Engine\n  failed: status.pistons < 0\n  \
         current: status.pistons == spec.size\n"
    );
    user.write("rules.yaml", &rule);
    user.write("typo.yaml", &rule.replace("spec.size", "spek.size"));
    let deploy = "switchyard deploy -f engine.yaml --name engine --yes";
    let refused = user.run(&format!("{deploy} --health-rules typo.yaml")).await;
    refused
        .notes(&["--health-rules typo.yaml: rule 1 (Engine): `current`: unknown variable `spek`"]);
    let engine = testbed.object(&format!("{GROUP}/v1/engines"), "one").await;
    assert!(refused.code != 0 && engine.is_none());

    user.run(deploy).await.ends(0, &[]);
    let waits = format!("{deploy} --wait --timeout 10m --health-rules rules.yaml");
    set_status(&testbed, "engines", "one", json!({"pistons": -1}));
    let failed = user.run(&waits).await;
    assert!(
        failed.code != 0 && failed.out.contains("status.pistons < 0"),
        "{}{}",
        failed.out,
        failed.err
    );
    set_status(&testbed, "engines", "one", json!({"pistons": 2}));
    user.run(&waits).await.ends(0, &[]);
}
