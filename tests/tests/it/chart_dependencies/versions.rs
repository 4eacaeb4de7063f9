//! Helm 3 and Helm 4 give the same results, and each continues the releases of the other.

use std::os::unix::fs::PermissionsExt as _;

use switchyard_proto::v1::Change;
use switchyard_tests::harness::{clusters::namespace_on_both, control_planes::heavy};

use super::{install::install_by_hand, *};

/// Returns a chart whose ConfigMap `settings` has these entries.
fn chart(name: &str, version: &str, data: &str) -> Chart {
    let text =
        format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: settings}}\ndata: {data}\n");
    Chart::new(name).version(version).file("templates/settings.yaml", text)
}

async fn settings(fixture: &HelmFixture, namespace: &str) -> Option<serde_json::Value> {
    Some(serde_json::json!(
        get(fixture.services.sandbox().east(), namespace, "settings").await?.data
    ))
}

async fn change(fixture: &HelmFixture, request: PlanRequest) -> Change {
    let outcome = fixture.run(request).await;
    let need = need(&outcome, "a", "east");
    assert_eq!(need.outcome(), v1::Outcome::Succeeded, "{need:#?}");
    need.change()
}

async fn life_of_a_release(tool: Tool) {
    let _cores = heavy().await;
    let fixture = HelmFixture::with_tool(tool).await;
    let namespace = namespace_on_both("charts_life").await;
    let name = unique("life");
    let east = fixture.services.sandbox().east();
    let group = format!("{}.example", unique("g"));
    let url = fixture
        .registry
        .push(&chart(&name, "1.0.0", "{a: one}").widgets_of_the_release(&group))
        .await
        .unwrap();
    fixture
        .registry
        .push(&chart(&name, "1.1.0", "{a: two}").widgets_of_the_release(&group))
        .await
        .unwrap();
    fixture
        .registry
        .push(&chart(&name, "1.2.0", "{'no key': x}").widgets_of_the_release(&group))
        .await
        .unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]);
    let of = |version| deploy(&design, &["east"], &[("m", &url, version)]);

    assert_eq!(
        change(&fixture, PlanRequest { dry_run: true, ..of("1.0.0") }).await,
        Change::Created
    );
    assert_eq!(releases(east, &namespace).await, []);
    assert_eq!(change(&fixture, of("1.0.0")).await, Change::Created);
    assert_eq!(change(&fixture, of("1.0.0")).await, Change::Unchanged);
    assert_eq!(change(&fixture, upgrading(of("1.0.0"))).await, Change::Unchanged);
    assert_eq!(releases(east, &namespace).await, [one(&name, 1, "deployed")]);

    assert_eq!(change(&fixture, upgrading(of("1.1.0"))).await, Change::Configured);
    assert_eq!(settings(&fixture, &namespace).await, Some(serde_json::json!({"a": "two"})));

    let (reason, message) = failure(&fixture.run(upgrading(of("1.2.0"))).await, "a");
    assert_eq!(reason, "CHART_FAILED");
    assert!(
        message.contains("was not upgraded") && message.contains("a valid config key"),
        "{message}"
    );
    let (_, message) = failure(&fixture.run(of("1.1.0")).await, "a");
    assert!(
        message.contains("the last upgrade") && message.contains("a valid config key"),
        "{message}"
    );
    assert_eq!(change(&fixture, upgrading(of("1.1.0"))).await, Change::Configured);

    assert_eq!(change(&fixture, removing(&of("1.1.0"))).await, Change::Removed);
    assert_eq!(
        (releases(east, &namespace).await, settings(&fixture, &namespace).await),
        (vec![], None)
    );
    assert_eq!(change(&fixture, removing(&of("1.1.0"))).await, Change::Absent);
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn helm_3_installs_upgrades_and_removes_a_chart() {
    life_of_a_release(Tool::Helm3).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn helm_4_installs_upgrades_and_removes_a_chart() {
    life_of_a_release(Tool::Helm).await;
}

/// Helm 3 writes with patches and Helm 4 with server-side apply, so they own fields under different
/// entries.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn each_version_changes_and_removes_the_fields_that_the_other_wrote() {
    let _cores = heavy().await;
    let mut three = HelmFixture::with_tool(Tool::Helm3).await;
    let four = HelmFixture::shared().await;
    // Both must trust the same registry, since the URL identifies the chart.
    let trusting =
        HelmFixture::executor(four.services, &three.folder, &four.authority).await.unwrap();
    three.executor = trusting.arg("--helm").arg(helm_of(Tool::Helm3).await).start().await.unwrap();
    let name = unique("both");
    let mut url = String::new();
    for round in 0..4 {
        let data = format!("{{changes: r{round}, only-{round}: x}}");
        url = four.registry.push(&chart(&name, &format!("1.{round}.0"), &data)).await.unwrap();
    }
    for stands in [[&three, four], [four, &three]] {
        let namespace = namespace_on_both("charts_both").await;
        let design = Design::new().needs("m", "a", &namespace, &[]);
        let of = |round: usize| {
            upgrading(deploy(&design, &["east"], &[("m", &url, &format!("1.{round}.0"))]))
        };
        for round in 0..4 {
            let wanted = if round == 0 { Change::Created } else { Change::Configured };
            assert_eq!(change(stands[round % 2], of(round)).await, wanted, "round {round}");
            let data =
                serde_json::json!({"changes": format!("r{round}"), format!("only-{round}"): "x"});
            assert_eq!(settings(four, &namespace).await, Some(data), "round {round}");
        }
        assert_eq!(change(stands[0], of(3)).await, Change::Unchanged);
        assert_eq!(change(stands[0], removing(&of(3))).await, Change::Removed);
        assert_eq!(settings(four, &namespace).await, None);
    }
}

/// Helm 3 lists a pending release only on request, and words its errors in its own way.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn helm_3_reports_what_is_in_the_way() {
    let fixture = HelmFixture::with_tool(Tool::Helm3).await;
    let namespace = namespace_on_both("charts_three").await;
    let pending = Chart::new(&unique("pending")).endless_hook();
    let (mut child, _files) = install_by_hand(&fixture, &pending, &namespace, &[]).await;
    child.kill().unwrap();
    child.wait().unwrap();
    fixture
        .run(client::deploy(
            Design::new().config_map("settings", &namespace, &[]).text(),
            &["east"],
        ))
        .await;
    let pending = fixture.registry.push(&pending).await.unwrap();
    let taken = fixture.registry.push(&chart(&unique("taken"), "1.0.0", "{}")).await.unwrap();
    let models =
        [("pending", pending.as_str(), ""), ("taken", &taken, ""), ("missing", &taken, "9.0.0")];
    for (model, wanted) in
        models.into_iter().zip(["CHART_PENDING", "CHART_CONFLICT", "CHART_UNFETCHABLE"])
    {
        let design = Design::new().needs(model.0, model.0, &namespace, &[]);
        let (reason, message) =
            failure(&fixture.run(deploy(&design, &["east"], &[model])).await, model.0);
        assert_eq!(reason, wanted, "{message}");
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn helm_that_is_too_old_is_the_reason_and_its_replacement_is_asked_once() {
    let folder = Folder::new("old-helm").unwrap();
    let log = folder.path().join("commands");
    let put = |line: &str| {
        let new = folder
            .write("new", &format!("#!/bin/sh\necho $1 >> {}\n{line}\n", log.display()))
            .unwrap();
        std::fs::set_permissions(&new, std::fs::Permissions::from_mode(0o700)).unwrap();
        std::fs::rename(new, folder.path().join("helm")).unwrap();
    };
    put("echo v3.15.4+gfa9efb0");
    let fixture = HelmFixture::with_helm(folder.path().join("helm").to_str().unwrap()).await;
    let namespace = namespace_on_both("charts_old").await;
    let url = fixture.registry.push(&chart(&unique("old"), "1.0.0", "{}")).await.unwrap();
    let request =
        deploy(&Design::new().needs("m", "a", &namespace, &[]), &["east"], &[("m", &url, "")]);
    for request in [request.clone(), upgrading(request.clone())] {
        let (reason, message) = failure(&fixture.run(request).await, "a");
        assert_eq!(reason, "HELM_MISSING");
        assert!(
            message.ends_with("/helm is not helm 3.16 or newer: it is version 3.15"),
            "{message}"
        );
    }
    assert_eq!(std::fs::read_to_string(&log).unwrap(), "version\nversion\n");

    std::fs::remove_file(&log).unwrap();
    put(&format!("exec {} \"$@\"", helm_of(Tool::Helm3).await.display()));
    assert_eq!(change(&fixture, request.clone()).await, Change::Created);
    assert_eq!(change(&fixture, request).await, Change::Unchanged);
    assert_eq!(std::fs::read_to_string(&log).unwrap().matches("version").count(), 1);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn helm_4_installs_and_upgrades_a_chart_that_repeats_a_variable() {
    let fixture = HelmFixture::with_tool(Tool::Helm).await;
    let namespace = namespace_on_both("charts_lax").await;
    let name = unique("lax");
    let pod = "apiVersion: v1\nkind: PodTemplate\nmetadata: {name: 'lax-{{ .Chart.Version \
               }}'}\ntemplate: {spec: {containers: [{name: app, image: app, env: [{name: A, \
               value: a}, {name: A, value: b}]}]}}\n";
    let design = Design::new().needs("m", "a", &namespace, &[]);
    for (version, expected) in [("1.0.0", Change::Created), ("1.1.0", Change::Configured)] {
        let url = fixture
            .registry
            .push(&chart(&name, version, "{a: one}").file("templates/lax.yaml", pod))
            .await
            .unwrap();
        assert_eq!(
            change(&fixture, upgrading(deploy(&design, &["east"], &[("m", &url, version)]))).await,
            expected
        );
    }
}
