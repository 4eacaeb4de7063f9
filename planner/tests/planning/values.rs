//! Values of charts, from a registry file or a request to the steps of a plan.

use crate::common::server::{Server, of_text};
use crate::common::{component, design, of_model};
use switchyard_planner::registry::file;
use switchyard_proto::v1;
use tonic::Code;
use tonic_types::StatusExt;

const URL: &str = "oci://charts/app";

/// Returns a request with one component of each model.
fn request(models: &[&str]) -> v1::PlanRequest {
    let components: Vec<_> = models.iter().map(|model| of_model(component(model), model)).collect();
    v1::PlanRequest { include_dependencies: true, ..of_text(design(components)) }
}

/// Returns a registry whose model `a` has these values.
fn registry(values: &str) -> Option<v1::Registry> {
    let chart = Some(v1::Chart { url: URL.into(), values: values.into(), ..Default::default() });
    Some(v1::Registry {
        registrants: vec![v1::Registrant { name: "r".into(), ..Default::default() }],
        models: vec![v1::Model {
            name: "a".into(),
            registrant: "r".into(),
            chart,
            ..Default::default()
        }],
        default_registrant: String::new(),
    })
}

/// Writes a registry file whose models have a name, a version and values.
fn written(models: &[(&str, &str, &str)]) -> tempfile::NamedTempFile {
    let mut text = "registrants: [{name: r}]\nmodels:\n".to_owned();
    for (name, version, values) in models {
        text += &format!(
            "- name: {name}\n  version: {version}\n  registrant: r\n  chart:\n    url: {URL}\n    \
             values: {values}\n"
        );
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    file
}

fn values(steps: Vec<v1::PlanStep>) -> Vec<String> {
    steps.into_iter().map(|step| step.chart.unwrap().values).collect()
}

#[tokio::test]
async fn step_has_the_values_of_the_entry_that_its_model_has() {
    let file = written(&[
        ("a", "v0", "{other: version}"),
        ("a", "v1.32.0", "{tls: no, word: 'no', list: [1.5, null]}"),
        ("b", "", "\"tls: on\""),
        ("c", "", "{}"),
        ("on", "", ""),
    ]);
    let mut server = Server::start(&["--registry", file.path().to_str().unwrap()]).await;
    let (_, steps) = server.planned(request(&["a", "b", "c", "on"])).await;
    assert_eq!(
        values(steps),
        [r#"{"tls":false,"word":"no","list":[1.5,null]}"#, r#"{"tls":true}"#, "{}", ""]
    );
    // An entry of the request replaces the planner's own as a whole.
    for (given, wanted) in [("size: 2", r#"{"size":2}"#), ("", ""), ("# nothing\n", "")] {
        let (_, steps) = server
            .planned(v1::PlanRequest { registry: registry(given), ..request(&["a", "b"]) })
            .await;
        assert_eq!(values(steps), [wanted, r#"{"tls":true}"#]);
    }
    server.stop().await;
}

#[tokio::test]
async fn copies_of_a_component_become_one_step_only_if_their_charts_have_the_same_values() {
    let copies = [("id-1", "v1"), ("id-2", "v2")].map(|(id, version)| {
        let mut copy = of_model(component("a"), "a");
        copy["id"] = id.into();
        copy["model"]["model"]["version"] = version.into();
        copy
    });
    let request = v1::PlanRequest { include_dependencies: true, ..of_text(design(copies)) };

    let equal = written(&[("a", "v1", "{size: 1}"), ("a", "v2", "{size: 1}")]);
    let mut server = Server::start(&["--registry", equal.path().to_str().unwrap()]).await;
    let (_, steps) = server.planned(request.clone()).await;
    assert_eq!(values(steps), [r#"{"size":1}"#]);
    server.stop().await;

    let different = written(&[("a", "v1", "{size: 1}"), ("a", "v2", "{size: 2}")]);
    let mut server = Server::start(&["--registry", different.path().to_str().unwrap()]).await;
    let status = server.refused(request, Code::InvalidArgument).await;
    assert!(status.message().contains("is the same Kubernetes object"), "{status:?}");
    server.stop().await;
}

#[tokio::test]
async fn id_of_a_plan_covers_the_values() {
    let mut server = Server::start(&[]).await;
    let mut ids = Vec::new();
    for values in ["", "size: 1", r#"{"size": 1}"#, "size: 2"] {
        ids.push(
            server
                .planned(v1::PlanRequest { registry: registry(values), ..request(&["a"]) })
                .await
                .0
                .plan_id,
        );
    }
    assert!(ids[0] != ids[1] && ids[1] == ids[2] && ids[2] != ids[3], "{ids:?}");
    server.stop().await;
}

#[tokio::test]
async fn values_that_helm_could_not_use_are_refused_and_not_quoted() {
    let mut server = Server::start(&[]).await;
    let large = format!("a: {}", "canary".repeat(200_000));
    let repeated = format!("a: &a {}\nb: [*a, *a, *a]", "canary".repeat(50_000));
    for (values, wanted) in [
        ("canary.yaml", "must be a map"),
        ("[canary]", "must be a map"),
        ("a: b\nc: \"canary", "line 2"),
        ("a: canary\na: other", "line 2"),
        ("a: canary\n---\nb: c", "one document"),
        (&large, "the limit is 1048576"),
        (&repeated, "the limit is 1048576"),
    ] {
        let request = v1::PlanRequest { registry: registry(values), ..request(&["a"]) };
        let status = server.refused(request, Code::InvalidArgument).await;
        let violation = &status.get_details_bad_request().unwrap().field_violations[0];
        assert_eq!(violation.field, "registry.models[0].chart.values");
        let of_file =
            written(&[("b", "", "{}"), ("a", "", &serde_json::to_string(values).unwrap())]);
        let of_file = file::read(of_file.path()).unwrap_err().to_string();
        assert!(of_file.contains("models[1].chart.values"), "{of_file}");
        for message in [&violation.description, &of_file] {
            assert!(message.contains(wanted) && !message.contains("canary"), "{message}");
        }
    }
    server.stop().await;
}

#[test]
fn registry_does_not_print_values() {
    let registry = file::read(written(&[("a", "", "{key: canary}")]).path()).unwrap().registry;
    assert!(!format!("{registry:?}").contains("canary"));
    assert_ne!(
        registry,
        file::read(written(&[("a", "", "{key: other}")]).path()).unwrap().registry
    );
}
