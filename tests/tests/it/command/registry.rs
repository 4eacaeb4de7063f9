//! Meshery's registry as it is: routing, charts, `switchyard registry`, and the summary of a
//! design.

use serde_json::{Value, json};
use switchyard_tests::{
    chart,
    harness::{manifests::config_map, user::User},
    registration,
    sandbox::Sandbox,
};

fn model(name: &str, version: &str, registrant: &str) -> Value {
    json!({
        "schemaVersion": "models.meshery.io/v1beta1",
        "name": name,
        "model": {"version": version},
        "registrant": {"kind": registrant},
    })
}

/// `what` is the model, its version, the apiVersion and the kind.
fn component(id: &str, what: &str) -> Value {
    let [name, version, api_version, kind] = what.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{what}")
    };
    json!({
        "id": id,
        "displayName": "one",
        "component": {"kind": kind, "version": api_version},
        "model": model(name, version, ""),
    })
}

fn design(user: &User, components: &[Value]) {
    user.write(
        "design.yml",
        &json!({"id": uuid::Uuid::new_v4().to_string(), "components": components}).to_string(),
    );
}

#[tokio::test]
async fn models_route_by_kind_and_nearest_version_as_they_are_and_imported() {
    let user = User::new("");
    let mut all = vec![
        model("kubernetes", "v1.32.0", "github"),
        model("kubernetes", "v1.34.1", "kubernetes"),
        model("mesh", "2.0.0", "github"),
    ];
    for version in ["1.0.0", "10.0.0", "10.2.0"] {
        let mut its = component("", &format!("tool {version} tool.example/v1 Tool"));
        its["metadata"] =
            json!({"source_uri": format!("https://me:planted@charts.example/tool-{version}.tgz")});
        all.extend([its, model("tool", version, "artifacthub")]);
    }
    all.push(json!({
        "schemaVersion": "relationships.meshery.io/v1alpha3",
        "kind": "edge",
        "model": model("tool", "", "github"),
    }));
    for (port, name, kind) in
        [(1, "mesh", "Install"), (2, "mesh", "Addon"), (3, "alone", "Install")]
    {
        let entity = json!({
            "kind": kind,
            "apiVersion": "mesh.example/v1",
            "model": {"name": name, "version": "2.0.0"},
        });
        all.push(registration::body(([127, 0, 0, 1], port).into(), &entity));
    }
    user.write("models.json", &Value::from(all).to_string());
    user.run("switchyard registry import models.json -o imported/all.json").await.ends(0, &[]);

    for registry in ["models.json", "imported"] {
        for (what, target, warning) in [
            ("kubernetes v1.25.2 v1 ConfigMap", "every cluster", "the nearest, \"v1.32.0\""),
            ("tool 10.1.0 tool.example/v1 Tool", "every cluster", "the nearest, \"10.2.0\""),
            ("tool 10.0.0 tool.example/v1 Other", "every cluster", ""),
            ("mesh 2.0.0 mesh.example/v1 Install", "127.0.0.1:1", ""),
            ("mesh 2.0.0  Addon", "127.0.0.1:2", ""),
            ("mesh 2.0.0 other.example/v1 Install", "every cluster", ""),
            ("mesh 2.0.0 mesh.example/v1 Route", "every cluster", ""),
            ("alone 2.0.0 mesh.example/v1 Route", "127.0.0.1:3", "no kind \"Route\""),
        ] {
            design(&user, &[component("a", what)]);
            let output =
                user.run(&format!("switchyard plan -f design.yml --registry {registry}")).await;
            assert_eq!(
                output.ends(0, &[target]).notes(&[warning]).err.contains("MODEL_CHOSEN"),
                !warning.is_empty(),
                "{what}: {output:?}"
            );
        }
        let output = user.run(&format!("switchyard registry list --registry {registry}")).await;
        assert!(
            !output
                .ends(
                    0,
                    &["tool 10.2.0 and 2 more 1 the executor", "charts.example/tool-10.2.0.tgz"]
                )
                .out
                .contains("planted")
        );
    }
    let listing = user.run("switchyard registry list tool --registry imported -o json").await;
    assert_eq!(listing.json()[2]["file"], "all.json");
    user.run("switchyard registry import imported -o models.json")
        .await
        .ends(2, &[])
        .notes(&["has not written"]);
    design(&user, &[component("a", "unknown 1 v1 ConfigMap")]);
    let validate = "switchyard validate -f design.yml --registry imported";
    user.run(validate).await.ends(2, &[]).notes(&["add --default-registrant kubernetes"]);
    user.run(&format!("{validate} --default-registrant kubernetes")).await.ends(0, &["valid"]);
}

#[tokio::test]
async fn an_imported_cluster_takes_its_custom_resources_and_the_summary_names_their_model() {
    let (user, namespace) = User::of(Sandbox::shared().await.unwrap().east(), "imported").await;
    let group = format!("{namespace}.example.com");
    user.write("crd.json", &chart::widget_crd(&group).to_string());
    let output = user.run(&format!("switchyard deploy -f crd.json --name {namespace} --yes")).await;
    assert!(!output.ends(0, &[]).out.contains("MODEL"), "manifests have no models: {output:?}");
    user.run("mkdir registry; switchyard registry import > registry/east.json")
        .await
        .ends(0, &[])
        .notes(&["cluster east"]);
    user.run("switchyard registry list --registry registry")
        .await
        .ends(0, &["the executor cluster east (east.json)"]);

    design(
        &user,
        &[
            component("a", &format!("gadgetry 1.0.0 {group}/v1 Widget")),
            component("b", "kubernetes v1.25.2 v1 ConfigMap"),
        ],
    );
    let output = user
        .run(
            "switchyard deploy -f design.yml --registry registry --yes --report run.html && grep \
             -o 'model gadgetry[^<]*' run.html",
        )
        .await;
    output
        .ends(
            0,
            &[
                "/one gadgetry east succeeded",
                "/one kubernetes east succeeded",
                "model gadgetry 1.0.0",
            ],
        )
        .notes(&["cluster \"east\" serves it"]);
    for what in
        [format!("gadgetry 1.0.0 {group}/v1 Other"), "gadgetry 1.0.0 apps/v1 Deployment".into()]
    {
        design(&user, &[component("a", &what)]);
        user.run("switchyard validate -f design.yml --registry registry")
            .await
            .ends(2, &[])
            .notes(&["NO_REGISTRANT"]);
    }
}

#[tokio::test]
async fn the_chart_of_a_design_is_offered_as_a_line_that_the_registry_takes() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    let mut tool = component("a", "tool 1.0.0 v1 ConfigMap");
    tool["metadata"] = json!({"source_uri": "https://me:planted@charts.example/tool-1.0.0.tgz"});
    design(&user, &[tool]);
    let output = user.run("switchyard deploy -f design.yml --include-dependencies --dry-run").await;
    let line = output
        .ends(0, &[])
        .err
        .lines()
        .find_map(|line| line.split_once("under `models`: "))
        .unwrap()
        .1;
    assert!(!line.contains("planted"), "{line}");
    user.write("registry.yaml", &format!("models:\n{line}"));
    user.run("switchyard registry list --registry registry.yaml").await.ends(
        0,
        &["tool any all the executor registry.yaml https://charts.example/tool-1.0.0.tgz"],
    );
}

#[tokio::test]
async fn a_folder_of_the_catalog_with_copies_of_an_object_is_valid() {
    let user = User::new("");
    design(
        &user,
        &[
            component("a", "kubernetes v1.25.2 v1 Namespace"),
            component("b", "kubernetes v1.32.0 v1 Namespace"),
        ],
    );
    user.write("artifacthub-pkg.yml", "name: entry\nversion: 0.0.1\n");
    user.run("switchyard validate -f .").await.ends(0, &["1 component"]).notes(&["IDENTICAL_COPY"]);
    user.write("artifacthub-pkg.yml", &config_map("a", "1"));
    user.write("design.yml", &config_map("b", "1"));
    user.run("switchyard validate -f .").await.ends(0, &["2 objects"]);
}
