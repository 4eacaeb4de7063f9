//! Values of a chart: when they cause an upgrade, and that they are never shown.

use switchyard_proto::v1::Change;
use switchyard_tests::harness::{clusters::namespace_on_both, control_planes::heavy, user::User};

use super::{secrets::watched, *};

/// Returns a chart that writes its values as JSON into the ConfigMap `settings`. It fails with the
/// value `fails` as its message, and uses the value `key` as a key, which the API server quotes if
/// it is invalid.
fn chart(name: &str) -> Chart {
    let template = "{{ with .Values.fails }}{{ fail (print \"no \" . \" \" (b64enc .)) }}{{ end \
                    }}\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata:\n  \
                    values: {{ omit .Values \"sub\" | toJson | quote }}\n  {{ .Values.key | \
                    default \"other\" | quote }}: x\n";
    Chart::new(name)
        .file("values.yaml", "colour: grey\nsize: 1\n")
        .file("templates/settings.yaml", template)
        .file("charts/sub/Chart.yaml", "apiVersion: v2\nname: sub\nversion: 1.0.0\n")
        .file("charts/sub/values.yaml", "a: b\n")
}

/// Gives the models of a request these values, in order.
fn valued(request: &PlanRequest, values: &[&str]) -> PlanRequest {
    let mut request = request.clone();
    for (model, values) in request.registry.as_mut().unwrap().models.iter_mut().zip(values) {
        model.chart.as_mut().unwrap().values = (*values).into();
    }
    request
}

/// Returns the values that the chart was rendered with.
async fn rendered(cluster: &Cluster, namespace: &str) -> serde_json::Value {
    serde_json::from_str(
        &get(cluster, namespace, "settings").await.unwrap().data.unwrap()["values"],
    )
    .unwrap()
}

async fn result(fixture: &HelmFixture, request: PlanRequest) -> (Change, String) {
    let outcome = fixture.run(request).await;
    let need = need(&outcome, "a", "east");
    assert_eq!(need.outcome(), v1::Outcome::Succeeded, "{need:#?}");
    (need.change(), need.note.clone())
}

async fn only_other_values_cause_an_upgrade(tool: Tool) {
    let _cores = heavy().await;
    let fixture = HelmFixture::with_tool(tool).await;
    let namespace = namespace_on_both("charts_values").await;
    let name = unique("values");
    let east = fixture.services.sandbox().east();
    let url = fixture.registry.push(&chart(&name)).await.unwrap();
    let request =
        deploy(&Design::new().needs("m", "a", &namespace, &[]), &["east"], &[("m", &url, "")]);
    let upgrade = |values| upgrading(valued(&request, &[values]));

    let first = "colour: \"blue\\n{{ é }}\"\nsize: null\ntls: no\nnumbers: [1.0, 1e3, 0.10]\n\
                 sub: {a: null, id: 9007199254740993}";
    assert_eq!(result(&fixture, valued(&request, &[first])).await.0, Change::Created);
    let wanted =
        serde_json::json!({"colour": "blue\n{{ é }}", "tls": false, "numbers": [1, 1000, 0.1]});
    assert_eq!(rendered(east, &namespace).await, wanted);
    let equal = r#"{"sub": {"id": 9007199254740993, "a": null}, "numbers": [1, 1000, 0.1], "tls": false, "size": null,
                    "colour": "blue\n{{ é }}"}"#;
    assert_eq!(result(&fixture, upgrade(equal)).await.0, Change::Unchanged);

    let (change, note) = result(&fixture, valued(&request, &["size: 2"])).await;
    assert!(
        change == Change::Unchanged
            && note.contains("other values; add `upgrade_dependencies: true`"),
        "{note}"
    );
    assert_eq!(
        result(&fixture, PlanRequest { dry_run: true, ..upgrade("size: 2") }).await.0,
        Change::Configured
    );
    assert_eq!(releases(east, &namespace).await, [one(&name, 1, "deployed")]);

    let upgraded = (Change::Configured, format!("{name}-1.0.0 was upgraded to other values"));
    assert_eq!(result(&fixture, upgrade("size: 2")).await, upgraded);
    assert_eq!(rendered(east, &namespace).await, serde_json::json!({"colour": "grey", "size": 2}));
    assert_eq!(result(&fixture, upgrade("")).await, upgraded);
    assert_eq!(rendered(east, &namespace).await, serde_json::json!({"colour": "grey", "size": 1}));
    assert_eq!(result(&fixture, upgrade("")).await.0, Change::Unchanged);
    assert_eq!(releases(east, &namespace).await.last(), Some(&one(&name, 3, "deployed")));
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn only_other_values_cause_an_upgrade_with_helm_3() {
    only_other_values_cause_an_upgrade(Tool::Helm3).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn only_other_values_cause_an_upgrade_with_helm_4() {
    only_other_values_cause_an_upgrade(Tool::Helm).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn values_that_were_set_with_helm_stay_while_the_registry_has_none() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_kept").await;
    let name = unique("kept");
    let east = fixture.services.sandbox().east();
    let url = fixture.registry.push(&chart(&name)).await.unwrap();
    fixture.registry.push(&chart(&name).version("1.1.0")).await.unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]);
    let of = |version| upgrading(deploy(&design, &["east"], &[("m", &url, version)]));
    assert_eq!(result(fixture, of("1.0.0")).await.0, Change::Created);
    let (path, _folder) = chart(&name).package().await.unwrap();
    by_hand(
        fixture,
        &namespace,
        &["upgrade", &name, &path.to_string_lossy(), "--set", "colour=red"],
    )
    .await;

    assert_eq!(result(fixture, of("1.0.0")).await.0, Change::Unchanged);
    assert_eq!(result(fixture, of("1.1.0")).await.0, Change::Configured);
    assert_eq!(rendered(east, &namespace).await["colour"], "red");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn release_of_somebody_else_keeps_its_values() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_theirs").await;
    let name = unique("theirs");
    let url = fixture.registry.push(&chart(&name)).await.unwrap();
    install_as(fixture, &chart(&name), &name, &namespace).await;
    let request =
        deploy(&Design::new().needs("m", "a", &namespace, &[]), &["east"], &[("m", &url, "")]);

    let (change, note) = result(fixture, upgrading(valued(&request, &["size: 2"]))).await;

    assert!(
        change == Change::Unchanged && note.ends_with("not changed to the registry's values"),
        "{note}"
    );
    assert_eq!(
        releases(fixture.services.sandbox().east(), &namespace).await,
        [one(&name, 1, "deployed")]
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn models_that_share_a_release_must_agree_on_its_values() {
    let fixture = HelmFixture::shared().await;
    let namespace = namespace_on_both("charts_agree").await;
    let name = unique("agree");
    let east = fixture.services.sandbox().east();
    let url = fixture.registry.push(&chart(&name)).await.unwrap();
    let design = Design::new().needs("m", "a", &namespace, &[]).needs("n", "b", &namespace, &[]);
    let request = deploy(&design, &["east"], &[("m", &url, ""), ("n", &url, "")]);
    for values in [["size: 2", "size: 3"], ["", "size: 3"]] {
        let (reason, message) = failure(&fixture.run(valued(&request, &values)).await, "b");
        assert_eq!(reason, "CHART_CONFLICT");
        assert!(
            message.contains("components a and b") && message.contains("different values"),
            "{message}"
        );
    }
    assert_eq!(releases(east, &namespace).await, []);
    assert_eq!(
        result(fixture, valued(&request, &["{x: 1, z: 2}", "{z: 2, x: 1}"])).await.0,
        Change::Created
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn values_reach_helm_in_a_private_file_and_are_never_shown() {
    let _cores = heavy().await;
    let folder = Folder::new("watched").unwrap();
    let fixture = HelmFixture::with_telemetry(&watched(&folder).await, "trace").await;
    let namespace = namespace_on_both("charts_masked").await;
    let url = fixture.registry.push(&chart(&unique("masked"))).await.unwrap();
    let request =
        deploy(&Design::new().needs("m", "a", &namespace, &[]), &["east"], &[("m", &url, "")]);
    let collector = fixture.services.sandbox().collector();
    let mut shown = Vec::new();
    for (request, masked) in [
        (valued(&request, &["fails: canary-of-template"]), Some("no [redacted] [redacted]")),
        (valued(&request, &["colour: canary-installed"]), None),
        (upgrading(valued(&request, &["key: canary of server"])), Some("[redacted]")),
        // The failure is read from helm's record, with values that the plan no longer has.
        (request.clone(), Some("[redacted]")),
    ] {
        let parent = TraceParent::random();
        let outcome = fixture.traced(request, &parent).await;
        let need = need(&outcome, "a", "east");
        assert_eq!(need.chart.as_ref().unwrap().values, "");
        assert_eq!(need.error.is_some(), masked.is_some(), "{need:#?}");
        assert!(
            need.error.iter().zip(masked).all(|(error, masked)| error.message.contains(masked)),
            "{need:#?}"
        );
        collector
            .wait_for(parent.trace_id(), LIMIT, |trace| trace.named("run").count() == 1)
            .await
            .unwrap();
        shown.push(collector.trace_text(parent.trace_id()).await.unwrap());
        shown.extend(
            outcome
                .events
                .iter()
                .map(|event| String::from_utf8_lossy(&prost::Message::encode_to_vec(event)).into()),
        );
    }
    let log = std::fs::read_to_string(folder.path().join("helm.log")).unwrap();
    assert!(log.contains("mode 600 values.json"), "{log}");
    for text in shown.into_iter().chain([log, fixture.executor.log()]) {
        assert!(!text.contains("canary"), "{text}");
    }
    assert_eq!(fixture.scratch(), Vec::<String>::new(), "nothing is left on disk");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn command_installs_with_the_values_of_a_registry_file_and_prints_none() {
    let fixture = HelmFixture::shared().await;
    let east = fixture.services.sandbox().east();
    let (user, namespace) = User::of(east, "charts_command").await;
    let url = fixture.registry.push(&chart(&unique("command"))).await.unwrap();
    user.write("authority.pem", fixture.authority.certificate());
    user.write("design.yaml", &Design::new().needs("m", "a", &namespace, &[]).text());
    let registry = |values: &str| {
        let chart = format!("{{url: '{url}', values: {values}}}");
        user.write(
            "registry.yaml",
            &format!(
                "registrants: [{{name: r}}]\nmodels: [{{name: m, registrant: r, chart: {chart}}}]"
            ),
        );
    };
    let input = "-f design.yaml --registry registry.yaml --include-dependencies";
    let helm = real_helm().await.display().to_string();
    let deploy = format!(
        "SSL_CERT_FILE=$PWD/authority.pem switchyard deploy {input} --upgrade-dependencies --yes \
         --helm {helm} --report out.html"
    );
    registry("{colour: canary-colour, tls: off}");
    let installed = user.run(&format!("{deploy} && cat out.html")).await;
    assert_eq!(installed.code, 0, "{installed:#?}");
    assert_eq!(
        rendered(east, &namespace).await,
        serde_json::json!({"colour": "canary-colour", "size": 1, "tls": false})
    );
    registry("{fails: canary-of-template}");
    let failed = user.run(&format!("{deploy}; {deploy} --output json; cat out.html")).await;
    assert!(failed.out.contains("no [redacted]"), "{failed:#?}");
    for text in [installed.out, installed.err, failed.out, failed.err] {
        assert!(!text.contains("canary"), "{text}");
    }
}
