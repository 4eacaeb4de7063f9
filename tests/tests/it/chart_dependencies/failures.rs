//! Failures of helm: they are reported, and nothing is withheld because of them.

use std::collections::HashMap;

use switchyard_proto::v1::{Outcome, Verdict};
use switchyard_tests::{
    harness::{
        clusters::{SHOP, namespace_on_both},
        control_planes::heavy,
    },
    sandbox::closed_address,
};

use super::{install::install_by_hand, *};

/// A failed install withholds nothing; if the component fails because of it, both are reported.
#[tokio::test]
async fn failure_of_what_is_needed_withholds_nothing() {
    let fixture = ScriptedHelmFixture::start().await;
    let host = &fixture.host;
    let missing = host.url("missing-1.0.0.tgz");
    let kind = format!("{}.example/v1", unique("g"));
    let widget = format!("{{metadata: {{namespace: {SHOP}}}}}");
    let design = Design::new()
        .needs("m", "a", SHOP, &[])
        .config_map("b", SHOP, &["a"])
        .of_model("m", "widget", (&kind, "Widget"), &[], &widget)
        .config_map("follower", SHOP, &["widget"]);
    let outcome = fixture.run(deploy(&design, &["east"], &[("m", &missing, "")])).await;
    let (reason, message) = failure(&outcome, "a");
    assert_eq!(reason, "CHART_UNFETCHABLE");
    assert!(message.contains(&missing) && message.contains("404"), "{message}");
    let outcomes = outcome.outcomes();
    let wanted = HashMap::from([
        ("a", Outcome::Succeeded),
        ("b", Outcome::Succeeded),
        ("widget", Outcome::Failed),
        ("follower", Outcome::Withheld),
    ]);
    assert_eq!(outcomes.into_iter().collect::<HashMap<_, _>>(), wanted);
    let target = outcome.target("widget", "east").unwrap();
    assert_eq!(target.error.as_ref().unwrap().reason, "KIND_UNKNOWN");
    assert_eq!(failure(&outcome, "widget").0, "CHART_UNFETCHABLE");
    let row = outcome.summary.rows.iter().find(|row| row.component == "widget").unwrap();
    assert!(
        row.because.contains("does not serve kind Widget") && row.because.contains("404"),
        "{}",
        row.because
    );
    assert_eq!(outcome.result("follower").unwrap().withheld.as_ref().unwrap().component, "widget");
}

#[tokio::test]
async fn helm_that_is_not_there_is_the_reason() {
    // The executor refuses to start without helm, so it is removed after the start.
    let folder = Folder::new("no-helm").unwrap();
    let helm = folder.path().join("helm");
    std::fs::copy(real_helm().await, &helm).unwrap();
    let fixture = ScriptedHelmFixture::with_helm(&helm).await;
    std::fs::remove_file(&helm).unwrap();
    let design = Design::new().needs("m", "component", SHOP, &[]);
    let request =
        deploy(&design, &["east"], &[("m", &format!("oci://{}/x", closed_address()), "1.0.0")]);
    let outcome = fixture.run(request.clone()).await;
    let (reason, message) = failure(&outcome, "component");
    assert_eq!(reason, "HELM_MISSING");
    assert!(message.contains(helm.to_str().unwrap()), "{message}");
    assert_eq!(outcome.verdict(), Verdict::Succeeded);

    let without =
        fixture.services.another_executor().env("PATH", "/nowhere").start().await.unwrap();
    let client = fixture.services.client_of(&without).await;
    let outcome = client.run(request, vec![]).await.unwrap();
    let (reason, message) = failure(&outcome, "component");
    assert_eq!(reason, "HELM_MISSING");
    assert!(message.contains("not in PATH"), "{message}");
}

/// A hook that never ends is stopped by the timeout, the component is applied, and the next attempt
/// is not blocked by it.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn hook_that_never_ends_is_bounded_and_does_not_block_the_next_try() {
    let _cores = heavy().await;
    // A separate executor, so that the charts of other tests do not delay it.
    let fixture = HelmFixture::with_helm(real_helm().await.to_str().unwrap()).await;
    let namespace = namespace_on_both("charts_hook").await;
    let name = unique("hook");
    let group = format!("{}.example", unique("g"));
    // The kind exists after the first attempt, but that does not replace the rest of the chart.
    let url =
        fixture.registry.push(&Chart::new(&name).endless_hook().widgets(&group)).await.unwrap();
    let widget = format!("{{metadata: {{namespace: {namespace}}}}}");
    let design = Design::new().of_model("m", "a", (&format!("{group}/v1"), "Widget"), &[], &widget);
    let design = design.config_map("b", &namespace, &["a"]);
    let request = with_step_timeout(deploy(&design, &["east"], &[("m", &url, "")]), 20);
    let east = fixture.services.sandbox().east();
    for revision in 1..=2 {
        let outcome = fixture.run(request.clone()).await;
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
        let (reason, message) = failure(&outcome, "a");
        assert_eq!(reason, "CHART_FAILED");
        // Helm's own reason is "failed pre-install"; on a busy machine the timeout may come first.
        assert!(message.contains(&format!("{name}-1.0.0 was not installed")), "{message}");
        assert_eq!(need(&outcome, "a", "east").release, name);
        assert_eq!(releases(east, &namespace).await.last(), Some(&one(&name, revision, "failed")));
    }
}

/// A cancel during an install leaves a failed release, not a pending one.
#[tokio::test]
async fn cancelled_install_leaves_a_failed_release() {
    let fixture = HelmFixture::shared().await;
    let Hanging { mut execution, namespace, release } =
        Hanging::begin(fixture, "charts_cancel").await;
    let east = fixture.services.sandbox().east();
    execution.cancel("enough").await;
    let outcome = execution.finish().await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Cancelled);
    let (reason, message) = failure(&outcome, "a");
    assert_eq!(reason, "CANCELLED", "{message}");
    assert_eq!(outcome.outcomes().into_values().collect::<Vec<_>>(), [Outcome::Cancelled; 2]);
    assert_eq!(releases(east, &namespace).await, [one(&release, 1, "failed")]);
    assert!(get(east, &namespace, "a").await.is_none(), "it was not applied");
}

/// An executor that shuts down during an install also leaves a failed release, not a pending one.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn executor_that_drains_leaves_a_failed_release() {
    let fixture = HelmFixture::with_helm(real_helm().await.to_str().unwrap()).await;
    let Hanging { execution, namespace, release } = Hanging::begin(&fixture, "charts_drain").await;
    let (outcome, (status, log)) = tokio::join!(execution.finish(), fixture.executor.stop());
    assert!(status.success(), "{log}");
    assert_eq!(outcome.unwrap().verdict(), Verdict::Cancelled);
    assert_eq!(
        releases(fixture.services.sandbox().east(), &namespace).await,
        [one(&release, 1, "failed")]
    );
}

/// A pending release is reported, with instructions.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn pending_release_is_reported_and_left_alone() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_pending").await;
    let name = unique("pending");
    let chart = Chart::new(&name).endless_hook();
    let url = fixture.registry.push(&chart).await.unwrap();
    let (mut child, _files) = install_by_hand(fixture, &chart, &namespace, &[]).await;
    child.kill().unwrap();
    child.wait().unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]);
    let outcome = fixture.run(deploy(&design, &["east"], &[("m", &url, "")])).await;
    let (reason, message) = failure(&outcome, "a");
    assert_eq!(reason, "CHART_PENDING");
    let advice = format!("helm uninstall {name} --namespace {namespace}");
    assert!(message.contains("is pending-install") && message.contains(&advice), "{message}");
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert_eq!(
        releases(fixture.services.sandbox().east(), &namespace).await,
        [one(&name, 1, "pending-install")]
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn objects_that_are_there_without_helms_ownership_metadata_are_not_taken_over() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_there").await;
    let first = Design::new().config_map("settings", &namespace, &[]);
    fixture.run(client::deploy(first.text(), &["east"])).await;
    let url = fixture
        .registry
        .push(&Chart::new(&unique("there")).config_map("settings", "a"))
        .await
        .unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]);
    let outcome = fixture.run(deploy(&design, &["east"], &[("m", &url, "")])).await;
    let (reason, message) = failure(&outcome, "a");
    assert_eq!(reason, "CHART_CONFLICT");
    assert!(
        message.contains("ConfigMap \"settings\"") && message.contains("belongs to no release"),
        "{message}"
    );
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    let settings = get(fixture.services.sandbox().east(), &namespace, "settings").await.unwrap();
    assert_eq!(settings.data.unwrap()["colour"], "blue");
    assert!(
        settings.metadata.annotations.unwrap().keys().all(|key| !key.starts_with("meta.helm.sh/"))
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn record_that_is_too_large_is_reported() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_record").await;
    // Incompressible data, since the record is compressed too.
    let noise: Vec<u8> = (0..90_000).flat_map(|_| Uuid::new_v4().into_bytes()).collect();
    let chart = Chart::new(&unique("large")).file("noise", noise).config_map("settings", "a");
    let url = fixture.registry.push(&chart).await.unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]);
    let outcome = fixture.run(deploy(&design, &["east"], &[("m", &url, "")])).await;
    let (reason, message) = failure(&outcome, "a");
    assert_eq!(reason, "CHART_FAILED");
    assert!(message.contains("Too long"), "{message}");
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
}
