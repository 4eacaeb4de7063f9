//! Which charts are installed, when, and how often.

use kube::api::{Patch, PatchParams};
use serde_json::json;
use switchyard_proto::v1::{Change, Outcome, Verdict};
use switchyard_tests::{
    adapter::{self, Adapter},
    harness::{
        clusters::{SHOP, namespace_on_both},
        wait::eventually,
    },
};

use super::*;

/// One install per cluster for ten components of a kind that the chart defines, before the first of
/// them. One model's chart is in a registry, the other's on a host.
#[tokio::test]
async fn chart_is_installed_once_a_cluster_however_many_need_it() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_once").await;
    let tag = unique("widgets");
    let group = format!("{}.example", unique("g"));
    let widgets = Chart::new(&tag).widgets(&group).config_map("widget-settings", "a");
    let oci = fixture.registry.push(&widgets).await.unwrap();
    let host = fixture.host().await;
    let other = unique("other");
    let https = host.serve(&Chart::new(&other).config_map("other-settings", "b")).await.unwrap();

    let version = format!("{group}/v1");
    let widget = format!("{{metadata: {{namespace: {namespace}}}, spec: {{size: 3}}}}");
    let mut design = Design::new().needs("other", "plain", &namespace, &[]);
    let names: Vec<_> = (0..10).map(|ix| format!("widget-{ix}")).collect();
    for name in &names {
        design = design.of_model("widgets", name, (&version, "Widget"), &[], &widget);
    }
    let request = deploy(&design, &BOTH, &[("widgets", &oci, "1.0.0"), ("other", &https, "")]);
    let outcome = fixture.run(request.clone()).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    for cluster in BOTH {
        for name in &names {
            let need = need(&outcome, name, cluster);
            assert_eq!(
                (need.outcome(), need.change()),
                (Outcome::Succeeded, Change::Created),
                "{need:#?}"
            );
            assert_eq!(
                (need.release.as_str(), need.note.as_str()),
                (&*tag, &*format!("{tag}-1.0.0 was installed"))
            );
            let chart = need.chart.clone().unwrap();
            assert_eq!(
                (chart.url, chart.version, chart.namespace),
                (oci.clone(), "1.0.0".into(), namespace.clone())
            );
        }
    }
    for cluster in fixture.clusters() {
        let mut wanted = [one(&other, 1, "deployed"), one(&tag, 1, "deployed")];
        wanted.sort();
        assert_eq!(releases(cluster, &namespace).await, wanted);
        let settings = get(cluster, &namespace, "widget-settings").await.unwrap();
        assert_eq!(settings.data.unwrap()["value"], "a");
        let events = cluster.audit().unwrap();
        let records = events
            .iter()
            .filter(|event| event.verb == "create" && event.is_about("secrets", &namespace));
        assert_eq!(records.count(), 2, "one install a chart");
        let first = |wanted: &str| {
            events.iter().position(|event| event.is_write() && event.uri.contains(wanted))
        };
        // Helm 4.2 creates a CRD with a POST, whose path lacks the name.
        let crd = events.iter().position(|event| {
            let names_it = event
                .object
                .as_ref()
                .is_some_and(|object| object.name == format!("widgets.{group}"));
            event.is_write() && event.is_about("customresourcedefinitions", "") && names_it
        });
        assert!(crd.is_some() && crd < first(&format!("/{namespace}/widgets/")), "{crd:?}");
    }
    assert_eq!(host.asked(&format!("{other}-1.0.0.tgz")), 1, "one fetch a run");

    // The second run finds the release of the first, and does not need the chart.
    let outcome = fixture.run(request).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    let again = need(&outcome, "plain", "west");
    assert_eq!(
        (again.outcome(), again.change()),
        (Outcome::Succeeded, Change::Unchanged),
        "{again:#?}"
    );
    assert_eq!(
        (again.note.as_str(), again.release.as_str()),
        ("installed already", other.as_str())
    );
    assert_eq!(host.asked(&format!("{other}-1.0.0.tgz")), 1);
}

/// Two designs that are deployed together and need the same chart do not disturb each other.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn two_runs_that_need_one_chart_install_it_once() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_two_runs").await;
    let name = unique("shared");
    let url = fixture.registry.push(&Chart::new(&name).config_map("settings", "a")).await.unwrap();
    let request = |component: &str| {
        let design = Design::new().needs("m", component, &namespace, &[]);
        deploy(&design, &["east"], &[("m", &url, "")])
    };
    let (first, second) =
        tokio::join!(fixture.run(request("first")), fixture.run(request("second")));
    let first = need(&first, "first", "east");
    let second = need(&second, "second", "east");
    assert_eq!(
        [first.outcome(), second.outcome()],
        [Outcome::Succeeded; 2],
        "{first:#?} {second:#?}"
    );
    let mut changes = [first.change(), second.change()];
    changes.sort();
    assert_eq!(changes, [Change::Created, Change::Unchanged]);
    assert_eq!(
        releases(fixture.services.sandbox().east(), &namespace).await,
        [one(&name, 1, "deployed")]
    );
}

/// A chart is upgraded only on request, and only to a newer version.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_that_is_there_is_upgraded_only_when_asked() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_upgrade").await;
    let name = unique("upgraded");
    let old = Chart::new(&name).config_map("settings", "old");
    let url = fixture.registry.push(&old).await.unwrap();
    fixture
        .registry
        .push(&Chart::new(&name).version("1.1.0").config_map("settings", "new"))
        .await
        .unwrap();
    let design = Design::new().needs("m", "component", &namespace, &[]);
    let at = |version| deploy(&design, &["east"], &[("m", &url, version)]);
    let value = async || {
        get(fixture.services.sandbox().east(), &namespace, "settings").await.unwrap().data.unwrap()
            ["value"]
            .clone()
    };
    fixture.run(at("1.0.0")).await;

    let outcome = fixture.run(at("1.1.0")).await;
    assert_eq!(need(&outcome, "component", "east").change(), Change::Unchanged);
    assert_eq!(value().await, "old");

    let upgrade = |version| {
        with(at(version), RunOptions { upgrade_dependencies: true, ..RunOptions::default() })
    };
    let outcome = fixture.run(upgrade("1.1.0")).await;
    let upgraded = need(&outcome, "component", "east");
    assert_eq!(
        (upgraded.outcome(), upgraded.change()),
        (Outcome::Succeeded, Change::Configured),
        "{upgraded:#?}"
    );
    assert_eq!(upgraded.note, format!("it was upgraded to {name}-1.1.0"));
    assert_eq!(value().await, "new");

    let outcome = fixture.run(upgrade("1.1.0")).await;
    assert_eq!(need(&outcome, "component", "east").change(), Change::Unchanged);
    let wanted = [one(&name, 1, "superseded"), one(&name, 2, "deployed")];
    assert_eq!(releases(fixture.services.sandbox().east(), &namespace).await, wanted);
}

/// An upgrade does not overwrite changes by others; that is reported, and the component is applied.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn upgrade_that_conflicts_with_somebody_else_is_reported() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_conflict").await;
    let name = unique("conflict");
    let url =
        fixture.registry.push(&Chart::new(&name).config_map("settings", "old")).await.unwrap();
    fixture
        .registry
        .push(&Chart::new(&name).version("1.1.0").config_map("settings", "new"))
        .await
        .unwrap();
    let design = Design::new().needs("m", "component", &namespace, &[]);
    let at = |version| deploy(&design, &["east"], &[("m", &url, version)]);
    fixture.run(at("1.0.0")).await;
    let east = fixture.services.sandbox().east();
    let by_hand = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "settings"},
        "data": {"value": "mine"},
    });
    let api = Api::<ConfigMap>::namespaced(east.client().await.unwrap(), &namespace);
    api.patch("settings", &PatchParams::apply("somebody").force(), &Patch::Apply(&by_hand))
        .await
        .unwrap();

    let options = RunOptions { upgrade_dependencies: true, ..RunOptions::default() };
    let outcome = fixture.run(with(at("1.1.0"), options)).await;
    let (reason, message) = failure(&outcome, "component");
    assert_eq!(reason, "CHART_FAILED");
    assert!(
        message.contains("was not upgraded") && message.contains("conflict with \"somebody\""),
        "{message}"
    );
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert_eq!(get(east, &namespace, "settings").await.unwrap().data.unwrap()["value"], "mine");
    // The objects are no longer as installed, which is reported.
    let outcome = fixture.run(at("1.1.0")).await;
    let (reason, message) = failure(&outcome, "component");
    assert_eq!(reason, "CHART_FAILED");
    assert!(
        message.contains("the last upgrade of") && message.contains("upgrade_dependencies"),
        "{message}"
    );
}

/// Helm does not change existing CRDs, which is reported.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn upgrade_leaves_crds_as_they_are_and_says_so() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_definitions").await;
    let name = unique("definitions");
    let group = format!("{}.example", unique("g"));
    let url = fixture.registry.push(&Chart::new(&name).widgets(&group)).await.unwrap();
    fixture.registry.push(&Chart::new(&name).version("1.1.0").widgets(&group)).await.unwrap();
    let widget = format!("{{metadata: {{namespace: {namespace}}}}}");
    let design =
        Design::new().of_model("m", "widget", (&format!("{group}/v1"), "Widget"), &[], &widget);
    let at = |version| deploy(&design, &["east"], &[("m", &url, version)]);
    fixture.run(at("1.0.0")).await;
    let options = RunOptions { upgrade_dependencies: true, ..RunOptions::default() };
    let outcome = fixture.run(with(at("1.1.0"), options)).await;
    let upgraded = need(&outcome, "widget", "east");
    assert_eq!(upgraded.change(), Change::Configured, "{upgraded:#?}");
    assert!(
        upgraded.note.contains("definitions in its crds, which stay as they are"),
        "{}",
        upgraded.note
    );
}

/// On the adapter path, the dependencies of a component are installed on every cluster before its
/// adapter is called.
#[tokio::test]
async fn component_of_an_adapter_has_its_chart_on_every_cluster() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_adapter").await;
    let name = unique("adapter");
    let url = fixture.registry.push(&Chart::new(&name).config_map("settings", "a")).await.unwrap();
    let adapter = Adapter::prepare().start().await.unwrap();
    let mut registry = adapter::registry(adapter.address(), v1::AdapterProtocol::Auto);
    registry.models[0].chart = Some(v1::Chart { url, ..v1::Chart::default() });
    let design =
        Design::new().of_model("mesh", "a", ("v1", "ConfigMap"), &[], &config_map(&namespace));
    let request = deploy(&design, &BOTH, &[]);
    let outcome = fixture.run(PlanRequest { registry: Some(registry), ..request }).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    for (name_of, cluster) in BOTH.into_iter().zip(fixture.clusters()) {
        assert_eq!(need(&outcome, "a", name_of).change(), Change::Created);
        assert_eq!(releases(cluster, &namespace).await, [one(&name, 1, "deployed")]);
        assert!(get(cluster, &namespace, "a").await.is_some());
    }
    assert_eq!(outcome.result("a").unwrap().prerequisites.len(), 2);
}

/// A release that somebody else installed from the same chart counts like one of ours.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn release_that_somebody_else_installed_is_left_as_it_is() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_by_hand").await;
    let name = unique("by-hand");
    let chart = Chart::new(&name).config_map("settings", "a");
    let url = fixture.registry.push(&chart).await.unwrap();
    let (mut helm, _files) = install_by_hand(fixture, &chart, &namespace, &[]).await;
    assert!(helm.wait().unwrap().success());
    let design = Design::new().needs("m", "component", &namespace, &[]);
    let request = deploy(&design, &["east"], &[("m", &url, "")]);
    let outcome = fixture.run(request.clone()).await;
    let found = need(&outcome, "component", "east");
    assert_eq!(
        (found.outcome(), found.change()),
        (Outcome::Succeeded, Change::Unchanged),
        "{found:#?}"
    );
    assert_eq!(found.note, format!("installed already, from {name}-1.0.0"));

    // It is not removed by us either.
    let options = RunOptions { remove_dependencies: true, ..RunOptions::default() };
    let outcome = fixture.run(undeploy(&with(request, options))).await;
    assert_eq!(need(&outcome, "component", "east").change(), Change::Absent);
    assert_eq!(
        releases(fixture.services.sandbox().east(), &namespace).await,
        [one(&name, 1, "deployed")]
    );
}

/// Plain Kubernetes models have no charts, and charts of models are ignored unless requested.
#[tokio::test]
async fn nothing_is_installed_that_is_not_carried_or_not_asked_for() {
    let fixture = ScriptedHelmFixture::start().await;
    let url =
        fixture.host.serve(&Chart::new(&unique("none")).config_map("settings", "a")).await.unwrap();
    let design = Design::new().needs("m", "component", SHOP, &[]).config_map("plain", SHOP, &[]);
    let asked = deploy(&design, &["east"], &[("m", &url, "")]);
    let outcome = fixture.run(PlanRequest { include_dependencies: false, ..asked }).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert!(outcome.results.iter().all(|result| result.prerequisites.is_empty()));
    fixture.assert_no_release();
}

/// The dry run shows what would be installed; components that need it are indeterminate. Nothing
/// changes anywhere.
#[tokio::test]
async fn dry_run_asks_what_would_be_installed_and_installs_nothing() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_dry").await;
    let name = unique("widgets");
    let group = format!("{}.example", unique("g"));
    let chart = Chart::new(&name).widgets(&group).config_map("settings", "a");
    let url = fixture.registry.push(&chart).await.unwrap();
    let broken = Chart::new(&unique("broken")).file("templates/x.yaml", "a: {{ fail `no` }}");
    let broken = fixture.registry.push(&broken).await.unwrap();
    let widget = format!("{{metadata: {{namespace: {namespace}}}}}");
    let design = Design::new()
        .of_model("m", "widget", (&format!("{group}/v1"), "Widget"), &[], &widget)
        .needs("broken", "plain", &namespace, &[]);
    let request = deploy(&design, &["east"], &[("m", &url, ""), ("broken", &broken, "")]);
    let outcome = fixture.run(PlanRequest { dry_run: true, ..request }).await;
    let would = need(&outcome, "widget", "east");
    assert_eq!(
        (would.outcome(), would.change()),
        (Outcome::Succeeded, Change::Created),
        "{would:#?}"
    );
    assert_eq!(
        would.note,
        format!(
            "{name}-1.0.0 would be installed; it was rendered, and its objects and hooks were not \
             tried"
        )
    );
    let reported = outcome.target("widget", "east").unwrap();
    assert_eq!(reported.outcome(), Outcome::Indeterminate);
    let message = &reported.error.as_ref().unwrap().message;
    assert!(message.contains("the chart that it needs would be installed first"), "{message}");
    let (reason, message) = failure(&outcome, "plain");
    assert_eq!(reason, "CHART_FAILED");
    assert!(message.contains("would not be installed") && message.contains("no"), "{message}");
    assert_eq!(outcome.outcomes()["plain"], Outcome::Succeeded);

    let east = fixture.services.sandbox().east();
    assert_eq!(releases(east, &namespace).await, []);
    assert!(get(east, &namespace, "settings").await.is_none());
    let writes = east.audit().unwrap().into_iter().filter(|event| {
        event.is_write()
            && !event.uri.contains("dryRun=All")
            && (event.uri.contains(&namespace) || event.uri.contains(&group))
    });
    let writes: Vec<_> = writes.map(|event| format!("{} {}", event.verb, event.uri)).collect();
    assert_eq!(writes, Vec::<String>::new());
}

/// Each call of helm is a span below the step's.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn what_helm_does_is_in_the_trace() {
    let fixture = HelmFixture::with_telemetry(&real_helm().await, "info").await;
    let namespace = namespace_on_both("charts_trace").await;
    let name = unique("traced");
    let url = fixture.registry.push(&Chart::new(&name).config_map("settings", "a")).await.unwrap();
    let design = Design::new().needs("m", "component", &namespace, &[]);
    let parent = TraceParent::random();
    fixture.traced(deploy(&design, &["east"], &[("m", &url, "")]), &parent).await;
    let collector = fixture.services.sandbox().collector();
    let complete =
        |trace: &switchyard_tests::sandbox::Trace| trace.named("step component").count() == 1;
    let trace = collector.wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let step = trace.named("step component").next().unwrap();
    let install = trace.named("helm install").next().unwrap();
    assert!(trace.is_below(install, step), "{}", trace.tree());
    for (key, value) in [
        ("switchyard.chart", url.as_str()),
        ("switchyard.helm.release", &name),
        ("k8s.namespace.name", &namespace),
        ("k8s.cluster.name", "east"),
    ] {
        assert_eq!(install.attribute(key), Some(value));
    }
    assert_eq!(trace.named("helm pull").count(), 1);
    // The result is reported, and asking for the status is not a failure.
    let span = format!("chart {name} on east");
    let chart = trace.named(&span).next().unwrap();
    assert!(trace.is_below(install, chart) && trace.is_below(chart, step), "{}", trace.tree());
    assert_eq!(
        chart.attribute("switchyard.chart.note"),
        Some(&*format!("{name}-1.0.0 was installed"))
    );
    let calls =
        ["helm list", "helm pull", "helm install"].into_iter().flat_map(|call| trace.named(call));
    assert_eq!(
        calls.filter(|call| call.attribute("error.type").is_some()).count(),
        0,
        "{}",
        trace.tree()
    );

    let parent = TraceParent::random();
    fixture.traced(deploy(&design, &["east"], &[("m", &url, "")]), &parent).await;
    let trace = collector.wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let chart = trace.named(&span).next().unwrap();
    assert_eq!(chart.attribute("switchyard.chart.note"), Some("installed already"));
}

/// Runs helm as a user would. It reads the accompanying files while it runs.
pub(super) async fn install_by_hand(
    fixture: &HelmFixture,
    chart: &Chart,
    namespace: &str,
    flags: &[&str],
) -> (std::process::Child, Folder) {
    let (path, folder) = chart.package().await.unwrap();
    let kubeconfig = folder
        .write("kubeconfig", &fixture.services.sandbox().east().kubeconfig_admin().to_string())
        .unwrap();
    let name = path.file_stem().unwrap().to_string_lossy().replace("-1.0.0", "");
    let mut command = std::process::Command::new(real_helm().await);
    command
        .arg("install")
        .arg(name)
        .arg(&path)
        .args(["--namespace", namespace, "--kubeconfig"])
        .arg(kubeconfig);
    command.args(flags).env("HOME", folder.path()).stdout(std::process::Stdio::null());
    let child = command.spawn().unwrap();
    wait_for_any_release(fixture.services.sandbox().east(), namespace).await;
    (child, folder)
}

async fn wait_for_any_release(cluster: &Cluster, namespace: &str) {
    eventually("helm to begin", async || !releases(cluster, namespace).await.is_empty()).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn user_of_one_namespace_installs_a_chart_there_with_helm_at_a_relative_path() {
    // By way of `src`, so that the path leads to helm only from the working directory.
    let up = "../".repeat(std::env::current_dir().unwrap().components().count());
    let fixture = HelmFixture::with_helm(&format!("src/{up}{}", real_helm().await.display())).await;
    let namespace = namespace_on_both("charts_tenant").await;
    let release = unique("tenant");
    let user = unique("tenant");
    let east = fixture.services.sandbox().east();
    east.grant_in(&namespace, &user, &["*"], "*", &["*"]).await.unwrap();
    let access =
        vec![client::kubeconfig("east", east.kubeconfig_for(&user, &[]).unwrap().to_string())];
    let url =
        fixture.registry.push(&Chart::new(&release).config_map("settings", "a")).await.unwrap();
    let request =
        deploy(&Design::new().needs("m", "a", &namespace, &[]), &["east"], &[("m", &url, "")]);

    let outcome = fixture.client().await.run(request, access).await.unwrap();

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.results);
    assert_eq!(releases(east, &namespace).await, [one(&release, 1, "deployed")]);
}
