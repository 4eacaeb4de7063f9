//! Charts in an undeploy.

use switchyard_proto::v1::{Change, Outcome, Verdict};
use switchyard_tests::harness::{clusters::namespace_on_both, wait::eventually};

use super::*;

#[tokio::test]
async fn undeploy_leaves_charts_installed_and_says_so() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_stay").await;
    let name = unique("stays");
    let url = fixture.registry.push(&Chart::new(&name).config_map("settings", "a")).await.unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]).needs("m", "b", &namespace, &[]);
    let request = deploy(&design, &BOTH, &[("m", &url, "")]);
    fixture.run(request.clone()).await;
    let outcome = fixture.run(undeploy(&request)).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    for component in ["a", "b"] {
        for cluster in BOTH {
            let left = need(&outcome, component, cluster);
            assert_eq!(
                (left.outcome(), left.change()),
                (Outcome::Succeeded, Change::Unchanged),
                "{left:#?}"
            );
            assert!(
                left.note.starts_with(&format!("left installed: release {name}")),
                "{}",
                left.note
            );
            assert_eq!(left.release, name);
        }
    }
    for cluster in fixture.clusters() {
        assert_eq!(releases(cluster, &namespace).await, [one(&name, 1, "deployed")]);
        assert!(get(cluster, &namespace, "settings").await.is_some());
    }
}

#[tokio::test]
async fn undeploy_removes_a_chart_when_asked_after_the_last_that_needs_it() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_go").await;
    let name = unique("goes");
    let url = fixture.registry.push(&Chart::new(&name).config_map("settings", "a")).await.unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]).needs("m", "b", &namespace, &["a"]);
    let request = deploy(&design, &["east"], &[("m", &url, "")]);
    fixture.run(request.clone()).await;

    let dry = fixture.run(PlanRequest { dry_run: true, ..removing(&request) }).await;
    assert_eq!(need(&dry, "a", "east").change(), Change::Removed);
    let east = fixture.services.sandbox().east();
    assert_eq!(releases(east, &namespace).await, [one(&name, 1, "deployed")]);

    let outcome = fixture.run(removing(&request)).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    // `b` depends on `a`, so it is removed first.
    let needed = need(&outcome, "b", "east");
    assert_eq!(needed.change(), Change::Unchanged);
    assert!(needed.note.ends_with("still needed by a"), "{}", needed.note);
    let gone = need(&outcome, "a", "east");
    assert_eq!(
        (gone.outcome(), gone.change(), gone.release.as_str()),
        (Outcome::Succeeded, Change::Removed, &*name)
    );
    // The summary of an undeploy also shows what became of each chart.
    for row in &outcome.summary.rows {
        assert_eq!(row.prerequisites, outcome.result(&row.component).unwrap().prerequisites);
        assert_eq!(row.prerequisites.len(), 1);
    }
    assert_eq!(releases(east, &namespace).await, []);
    assert!(get(east, &namespace, "settings").await.is_none());
}

/// CRDs that belong to a release are removed with it, and with them all objects of their kinds,
/// also those of others.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn release_stays_while_its_crds_hold_objects_of_others() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_foreign").await;
    let name = unique("operator");
    let group = format!("{}.example", unique("g"));
    let url =
        fixture.registry.push(&Chart::new(&name).widgets_of_the_release(&group)).await.unwrap();
    let without = Chart::new(&name).version("1.1.0").config_map("settings", "a");
    fixture.registry.push(&without).await.unwrap();
    let kind = format!("{group}/v1");
    let widget = format!("{{metadata: {{namespace: {namespace}}}}}");
    let design = Design::new().of_model("m", "mine", (&kind, "Widget"), &[], &widget);
    let request = deploy(&design, &["east"], &[("m", &url, "1.0.0")]);
    let outcome = fixture.run(request.clone()).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    let other = Design::new().component("theirs", (&kind, "Widget"), &[], &widget);
    let outcome = fixture.run(client::deploy(other.text(), &["east"])).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);

    let east = fixture.services.sandbox().east();
    let kept = |outcome: &client::Outcome| {
        let (reason, message) = failure(outcome, "mine");
        assert_eq!(reason, "FOREIGN_CONTENTS", "{message}");
        assert!(
            message.contains(&format!("{namespace}/theirs")) && message.contains("delete_foreign"),
            "{message}"
        );
    };
    // An upgrade to a chart without the CRD would have the same effect.
    let upgrade = deploy(&design, &["east"], &[("m", &url, "1.1.0")]);
    let options = RunOptions { upgrade_dependencies: true, ..RunOptions::default() };
    kept(&fixture.run(with(upgrade, options)).await);
    kept(&fixture.run(PlanRequest { dry_run: true, ..removing(&request) }).await);
    kept(&fixture.run(removing(&request)).await);
    assert_eq!(releases(east, &namespace).await, [one(&name, 1, "deployed")]);
    let outcome = fixture.run(undeploy(&client::deploy(other.text(), &["east"]))).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "it is still there: {:#?}", outcome.summary);

    fixture.run(client::deploy(other.text(), &["east"])).await;
    let options =
        RunOptions { remove_dependencies: true, delete_foreign: true, ..RunOptions::default() };
    let outcome = fixture.run(undeploy(&with(request, options))).await;
    assert_eq!(need(&outcome, "mine", "east").change(), Change::Removed, "{outcome:#?}");
    assert_eq!(releases(east, &namespace).await, []);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_stays_while_a_component_that_needs_it_is_still_there() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_needed").await;
    let name = unique("needed");
    let url = fixture.registry.push(&Chart::new(&name).config_map("settings", "a")).await.unwrap();
    // Without our ownership label, so that the undeploy refuses to delete it.
    let client = fixture.services.sandbox().east().client().await.unwrap();
    let metadata = ObjectMeta { name: Some("foreign".into()), ..ObjectMeta::default() };
    let object = ConfigMap { metadata, ..ConfigMap::default() };
    let design = Design::new().needs("m", "a", &namespace, &[]);
    let request = deploy(&design, &["east"], &[("m", &url, "")]);
    fixture.run(request.clone()).await;
    Api::<ConfigMap>::namespaced(client, &namespace)
        .create(&PostParams::default(), &object)
        .await
        .unwrap();
    let both = design.needs("m", "foreign", &namespace, &[]);
    let request = deploy(&both, &["east"], &[("m", &url, "")]);
    let outcome = fixture.run(removing(&request)).await;
    assert_eq!(outcome.outcomes()["foreign"], Outcome::Failed);
    assert!(need(&outcome, "a", "east").note.ends_with("still needed by foreign"));
    assert!(outcome.result("foreign").unwrap().prerequisites.is_empty());
    assert_eq!(
        releases(fixture.services.sandbox().east(), &namespace).await,
        [one(&name, 1, "deployed")]
    );
}

#[tokio::test]
async fn chart_with_a_bound_claim_is_removed_only_with_its_data() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_data").await;
    let name = unique("data");
    let claim = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: \
                 {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";
    let chart = Chart::new(&name).file("templates/claim.yaml", claim);
    let url = fixture.registry.push(&chart).await.unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]);
    let request = deploy(&design, &["east"], &[("m", &url, "")]);
    let east = fixture.services.sandbox().east();

    // This cluster has no controller that binds the PVC, or that clears its finalizer.
    let api = east.api().await;
    let path = format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/data");
    let binding = async {
        let patch =
            serde_json::json!({"metadata": {"finalizers": null}, "status": {"phase": "Bound"}});
        eventually("the object to accept a patch", async || {
            api.send("PATCH", &path, &patch).await.is_ok()
        })
        .await;
        api.send("PATCH", &format!("{path}/status"), &patch).await.unwrap();
    };
    tokio::join!(fixture.run(request.clone()), binding);

    let refused = fixture.run(removing(&request)).await;
    let failure = need(&refused, "a", "east").error.as_ref().unwrap();
    assert_eq!(failure.reason, "WOULD_DELETE_DATA", "{failure:?}");
    assert_eq!(releases(east, &namespace).await, [one(&name, 1, "deployed")]);

    let mut with_data = removing(&request);
    with_data.options.get_or_insert_default().delete_data = true;
    assert_eq!(fixture.run(with_data).await.summary.deleted_data_count, 1);
    assert_eq!(releases(east, &namespace).await, []);
}
