//! The Helm chart in `k8s/chart` renders what the forms for kustomize do.

use std::{collections::BTreeMap, process::Output};

use serde_json::{Value, json};
use switchyard_tests::{
    harness::repository::{examples, read, root},
    sandbox::{Folder, Tool, Toolbox},
};

/// Objects by kind, namespace and name.
type Objects = BTreeMap<String, Value>;

/// Returns the objects of a rendering without what may differ: Namespaces and the accounts of
/// callers, which a chart must not own, the example's auditor, a label, and the order of lists.
fn comparable(output: Output) -> Objects {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();

    let mut objects = Objects::new();
    for mut object in
        text.split("\n---\n").map(|text| serde_saphyr::from_str::<Value>(text).unwrap())
    {
        let metadata = &mut object["metadata"];
        let name = metadata["name"].as_str().unwrap().to_owned();
        let namespace = metadata["namespace"].as_str().unwrap_or_default().to_owned();
        metadata["labels"]["app.kubernetes.io/part-of"] = Value::Null;

        for list in [
            "volumes",
            "containers/0/args",
            "containers/0/env",
            "containers/0/ports",
            "containers/0/volumeMounts",
        ] {
            sort(object.pointer_mut(&format!("/spec/template/spec/{list}")));
        }
        sort(object.pointer_mut("/spec/ports"));
        if object["kind"] != "Namespace" && name != "deployer" && !name.ends_with("auditor") {
            objects.insert(format!("{} {namespace}/{name}", object["kind"]), object);
        }
    }
    objects
}

fn sort(list: Option<&mut Value>) {
    if let Some(Value::Array(items)) = list {
        items.sort_by_key(|item| item.get("name").unwrap_or(item).to_string());
    }
}

async fn helm_template(values: &[Value]) -> Output {
    let folder = Folder::new("chart").unwrap();
    let mut helm = Toolbox::get(&[Tool::Helm]).await.unwrap().command(Tool::Helm).unwrap();
    helm.args(["template", "switchyard", "--namespace", "switchyard"])
        .arg(root().join("k8s/chart"));
    for (number, values) in values.iter().enumerate() {
        helm.arg("--values").arg(folder.write(&number.to_string(), &values.to_string()).unwrap());
    }
    tokio::process::Command::from(helm).output().await.unwrap()
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_renders_each_form() {
    let ha = json!({
        "store": {"secretName": "switchyard-store"},
        "planner": {"replicas": 2},
        "executor": {"replicas": 3, "resources": {"requests": {"cpu": "250m", "memory": "512Mi"}}},
    });
    let teams =
        ["team-a", "team-b"].map(|team| json!({"namespace": team, "serviceAccount": "deployer"}));
    let teams = json!({"tls": {"secretName": "switchyard-tls"}, "callers": {"enabled": true, "teams": teams}});
    let metrics = json!({"metrics": {"enabled": true}});
    let example = json!({
        "planner": {"image": "registry.example/switchyard-planner:0.2.0"},
        "executor": {"image": "registry.example/switchyard-executor:0.2.0"},
        "registry": read("k8s/overlays/example/registry.yaml"),
        "rights": {"customResourceGroups": ["monitoring.coreos.com", "gateway.networking.k8s.io"]},
    });
    let folder = Folder::new("overlay").unwrap();
    std::os::unix::fs::symlink(root().join("k8s"), folder.path().join("k8s")).unwrap();
    let tools = Toolbox::get(&[Tool::Kubectl]).await.unwrap();

    for (form, component, values) in [
        ("base", None, vec![]),
        ("base", Some("ha"), vec![ha.clone()]),
        ("base", Some("registration"), vec![json!({"registration": {"enabled": true}})]),
        ("base", Some("insecure-listen"), vec![json!({"executor": {"insecureListen": true}})]),
        ("overlays/example", None, vec![example]),
        ("overlays/namespaced", None, vec![json!({"rights": {"namespace": "apps"}})]),
        ("overlays/ha", None, vec![ha.clone(), metrics.clone()]),
        ("overlays/multi-tenant", None, vec![teams.clone()]),
        ("overlays/production", None, vec![ha, teams, metrics]),
    ] {
        let components = Vec::from_iter(component.map(|name| format!("k8s/components/{name}")));
        let kustomization = json!({"resources": [format!("k8s/{form}")], "components": components});
        folder.write("kustomization.yaml", &kustomization.to_string()).unwrap();
        let mut kubectl = tools.command(Tool::Kubectl).unwrap();
        let expected = comparable(kubectl.arg("kustomize").arg(folder.path()).output().unwrap());

        let rendered = comparable(helm_template(&values).await);

        assert_eq!(
            Vec::from_iter(rendered.keys()),
            Vec::from_iter(expected.keys()),
            "{kustomization}"
        );
        for (name, object) in rendered {
            assert!(
                object == expected[&name],
                "{kustomization}: {name}\n{object}\n{}",
                expected[&name]
            );
            if name.contains("Deployment") && name.ends_with("executor") {
                let pod = object.to_string();
                let is_open = pod.contains("0.0.0.0:7002") && !pod.contains("--auth-cluster");
                assert_eq!(is_open, component == Some("insecure-listen"), "{kustomization}");
            }
        }
    }

    let of_manual = examples("docs/services/kubernetes.md", "yaml\n# values.yaml");
    let rendered = helm_template(&[serde_saphyr::from_str(&of_manual[0]).unwrap()]).await;
    assert!(
        comparable(rendered).keys().any(|name| name.ends_with("team-a/switchyard-impersonate"))
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn values_that_would_lose_runs_or_expose_tokens_are_refused() {
    let team = json!({"namespace": "a", "serviceAccount": "b"});
    let tls = json!({"secretName": "tls"});
    let beside_the_services = json!({"namespace": "switchyard", "serviceAccount": "b"});
    for (values, words) in [
        (json!({"executor": {"replicas": 2}}), "set store.secretName"),
        (json!({"callers": {"enabled": true}}), "set tls.secretName"),
        (json!({"callers": {"teams": [team]}}), "set callers.enabled"),
        (
            json!({"tls": tls, "callers": {"enabled": true, "teams": [beside_the_services]}}),
            "could read their Secrets",
        ),
        (
            json!({"tls": tls, "callers": {"enabled": true}, "rights": {"namespace": "a"}}),
            "remove `rights`",
        ),
        (json!({"calers": {"enabled": true}}), "calers"),
    ] {
        let output = helm_template(&[values]).await;
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(words), "{output:?}");
    }
}
