//! The example in `clients/go/examples/meshery`, on real clusters and with an adapter: its answers
//! have the shapes that Meshery's UI reads.

use std::{path::Path, process::Stdio};

use serde_json::{Value, json};
use switchyard_tests::{
    adapter::Adapter,
    clients::{Client, Language},
    harness::services::Services,
    sandbox::Sandbox,
};
use tokio::io::AsyncWriteExt as _;
use uuid::Uuid;

async fn stage(input: &Value, options: Value) -> Value {
    let Client::Ready(client) = Language::Go.client().await.unwrap() else { panic!("no Go") };
    let mut program =
        tokio::process::Command::new(Path::new(client.get_program()).with_file_name("meshery"));
    program.arg(Services::shared().await.executor.address().to_string());
    let mut child = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

    let mut input = input.clone();
    input["options"] = options;
    child.stdin.take().unwrap().write_all(input.to_string().as_bytes()).await.unwrap();
    let output = child.wait_with_output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Returns the rows of a component in a summary, each with its location.
fn rows<'a>(summary: &'a Value, id: &str) -> Vec<(&'a str, &'a Value)> {
    let contexts = summary[id].as_array().unwrap().iter();
    let rows = contexts.flat_map(|context| {
        let rows = context["Summary"].as_array().unwrap().iter();
        rows.map(|row| (context["Location"].as_str().unwrap(), row))
    });
    rows.collect()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn design_is_tried_deployed_and_undeployed() {
    let sandbox = Sandbox::shared().await.unwrap();
    let adapter = Adapter::prepare().start().await.unwrap();
    let id = Uuid::new_v4().to_string();
    let component = |name: &str, kind: [&str; 2], depends_on: &[&str], mut configuration: Value| {
        configuration["metadata"] = json!({"namespace": format!("meshery-{id}")});
        json!({
            "id": format!("id-{name}"),
            "displayName": name,
            "component": {"kind": kind[0], "version": kind[1]},
            "model": {"name": "one-model"},
            "metadata": {"dependsOn": depends_on},
            "configuration": configuration,
        })
    };
    let map = ["ConfigMap", "v1"];
    let policy = json!({"spec": {"podSelector": {}, "policyTypes": ["Egress"]}});
    let components = [
        component("good", map, &[], json!({"data": {"a": "b"}})),
        component("bad", map, &[], json!({"data": {"[link](x)": "b"}})),
        component("after-bad", map, &["bad"], json!({})),
        component("policy", ["NetworkPolicy", "networking.k8s.io/v1"], &["good"], policy),
    ];
    let direct = json!({"kind": "github"});
    let address = json!({"host_name": "127.0.0.1", "port": adapter.address().port()});
    let input = json!({
        "design": {"id": id, "name": "Shop", "components": components},
        "registrants": {
            "id-good": direct,
            "id-bad": direct,
            "id-after-bad": direct,
            "id-policy": {"kind": "meshery", "metadata": address},
        },
        "contexts": {
            "1f0a": sandbox.east().kubeconfig_admin().to_string(),
            "2b7c": sandbox.west().kubeconfig_admin().to_string(),
        },
    });

    let summary = stage(&input, json!({})).await;
    let mut good = rows(&summary, "id-good");
    good.sort_by_key(|(location, _)| !location.starts_with(&sandbox.east().url()));
    assert!(good[1].0.starts_with(&sandbox.west().url()), "{summary:#}");
    for (_, row) in good.iter().chain(&rows(&summary, "id-policy")) {
        assert_eq!((&row["Success"], &row["Model"]), (&json!(true), &json!("one-model")), "{row}");
    }
    let adapter_address = adapter.address().to_string();
    assert!(rows(&summary, "id-policy").iter().any(|(location, _)| *location == adapter_address));
    for (id, count, words) in [("id-bad", 2, r"\[link\]\(x\)"), ("id-after-bad", 1, "withheld")] {
        let rows = rows(&summary, id);
        assert_eq!(rows.len(), count, "{summary:#}");
        for (_, row) in rows {
            let description = row["Error"]["LongDescription"][0].as_str().unwrap();
            assert!(row["Success"] == false && description.contains(words), "{row}");
        }
    }

    let tried = stage(&input, json!({"dryRun": true})).await;
    for context in ["1f0a", "2b7c"] {
        let of = |name: &str| &tried["dryRunResponse"][name][context];
        assert_eq!(
            *of("good"),
            json!({"success": true, "error": null, "component": components[0]})
        );
        let path = of("bad")["error"]["Causes"][0]["FieldPath"].as_str().unwrap();
        assert!(path.starts_with("bad.settings.data"), "{tried:#}");
        assert_eq!(of("after-bad")["error"]["Causes"][0]["Type"], "Withheld", "{tried:#}");
        let has_cause = of("policy")["error"]["Causes"][0].is_object();
        assert_eq!(of("policy")["success"], !has_cause, "{tried:#}");
    }

    let removed = stage(&input, json!({"delete": true})).await;
    for (_, row) in rows(&removed, "id-good") {
        assert!(row["Message"].as_str().unwrap().starts_with("removed on cluster"), "{removed:#}");
    }
}
