//! What a project's file says.

use serde_json::{Value, json};
use switchyard_tests::{
    harness::{manifests::config_map, repository, user::User},
    prerequisites::Prerequisite,
    sandbox::{Tool, sops},
};

use super::ProjectFixture;

const PROJECT: &str = "\
name: platform
vars: {tag: null, count: 1}
environments:
  prod:
    clusters: [{name: east, labels: {region: us}}, {name: west, labels: {region: eu}}]
    overrides:
    - select: region=eu
      patches: [{target: ConfigMap/b, merge: {data: {at: '${{ cluster.name }}'}}}]
deployments:
- {name: one, manifests: a.yaml, substitute: true}
- {name: two, manifests: [b.yaml], needs: [one], substitute: false}
";

/// Returns a user without a cluster, whose project is in the folder `sub`.
fn user() -> User {
    let user = User::new("");
    std::fs::create_dir(user.folder.path().join("sub")).unwrap();
    user.write("sub/p.yaml", PROJECT);
    let spec = "{tag: '${{ vars.tag }}', count: '${{ vars.count }}', in: '${{ environment }}-${{ \
                cluster.labels.region }}'}";
    user.write(
        "sub/a.yaml",
        &format!("apiVersion: a.example/v1\nkind: App\nmetadata: {{name: a}}\nspec: {spec}\n"),
    );
    user.write("sub/b.yaml", &config_map("b", "${{ vars.tag }}"));
    user
}

#[tokio::test]
async fn variables_reach_each_cluster_with_their_types_and_only_where_they_are_asked_for() {
    let rendered = user()
        .run("switchyard render --project sub/p.yaml --var tag=1.10 --var count=3 -o json")
        .await;

    let content = |line: &Value| {
        let object = &line["object"];
        json!([line["deployment"], line["clusters"], object.get("spec").unwrap_or(&object["data"])])
    };
    assert_eq!(
        rendered.ends(0, &[]).json().iter().map(content).collect::<Vec<_>>(),
        [
            json!(["one", ["east"], {"tag": "1.10", "count": 3, "in": "prod-us"}]),
            json!(["one", ["west"], {"tag": "1.10", "count": 3, "in": "prod-eu"}]),
            json!(["two", ["east"], {"mode": "${{ vars.tag }}"}]),
            json!(["two", ["west"], {"mode": "${{ vars.tag }}", "at": "west"}]),
        ]
    );
}

#[tokio::test]
async fn problems_have_their_line_and_column() {
    let user = user();
    for (old, new, place, wanted) in [
        ("tag: null", "other: 1", "a.yaml:4:14", "no variable tag"),
        ("count: 1", "count: 1.10", "p.yaml:2:26", "reads 1.10 as 1.1"),
        ("needs: [one]", "need: [one]", "p.yaml:11:36", "did you mean `needs`"),
        ("needs: [one]", "needs: [on3]", "p.yaml:11:44", "did you mean `one`"),
        ("needs: [one]", "needs: null", "p.yaml:11:36", "has no value"),
        ("substitute: true", "needs: [two]", "p.yaml:10:41", "one needs two needs one"),
        ("name: two", "name: one", "p.yaml:11:10", "two deployments with the name one"),
        ("name: two", "name: '${{ cluster.name }}'", "p.yaml:11:11", "same for all clusters"),
        (", substitute: false", "", "b.yaml:7:9", "add `substitute: true`"),
        ("[b.yaml]", "[b.yaml, a.yaml]", "p.yaml:11:10", "one and two both have App default/a"),
        ("[b.yaml]", "[c.yaml]", "p.yaml:11:27", "cannot read sub/c.yaml"),
        ("[b.yaml]", "[]", "p.yaml:11:10", "has no file"),
        ("needs: [one], substitute: false", "values: [{}]", "p.yaml:11:36", "is for a `chart`"),
        ("needs: [one]", "environments: [prd]", "p.yaml:11:51", "did you mean `prod`"),
        ("needs: [one]", "select: regoin=eu", "p.yaml:11:44", "no cluster has the label"),
        ("needs: [one]", "select: ! region", "p.yaml:11:", "put the selector in quotes"),
        ("needs: [one]", "images: {web: ':2'}", "p.yaml:11:50", "no container has the image"),
        ("ConfigMap/b", "ConfigMap/c", "p.yaml:8:26", "hits no object"),
        ("'${{ cluster.name }}'", "${{ cluster.name }}", "p.yaml:8:", "a variable needs quotes"),
        ("    overrides:", "    fleet: f.yaml\n    overrides:", "p.yaml:5:5", "beside `fleet`"),
    ] {
        user.write("sub/p.yaml", &PROJECT.replace(old, new));
        let flags = if old == "tag: null" { "" } else { "--var tag=1" };
        let output = user.run(&format!("switchyard validate --project sub/p.yaml {flags}")).await;
        output.ends(2, &[]).notes(&[&format!("sub/{place}"), wanted]);
    }
    user.write("sub/p.yaml", PROJECT);
    for (flags, wanted) in [
        ("", "--var tag=VALUE"),
        ("--var tag=1 --var cuont=2", "did you mean `count`"),
        ("--var tag=1 -e staging", "no environment staging"),
        ("--var tag=1 --only three", "no deployment three"),
        ("--var tag=1 --context north", "not in the fleet"),
    ] {
        user.run(&format!("switchyard plan --project sub/p.yaml {flags}"))
            .await
            .ends(2, &[])
            .notes(&[wanted]);
    }
}

#[tokio::test]
async fn example_project_is_valid() {
    let example = repository::root().join("tests/examples/project");
    let user = User::new("");
    user.install(Tool::Helm, "helm").await;
    let run = async |line: &str| {
        user.run(&format!("cd '{}' && switchyard {line}", example.display())).await
    };

    run("validate --var tag=1").await.ends(2, &[]).notes(&["choose one with -e"]);
    run("validate -e staging --var tag=1 --strict").await.ends(0, &["4 deployments"]);
    run("plan -e prod --var tag=1 -o mermaid").await.ends(0, &["n0 --> n1", "n1 --> n2"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn encrypted_variables_are_masked_and_reach_only_the_deployment_that_uses_them() {
    if !Prerequisite::Sops.is_met() {
        return Prerequisite::Sops.skip();
    }
    let mut fixture = ProjectFixture::scripted("project-sops", &["east"]).await;
    let [sops, keygen] = sops::programs().unwrap().map(std::path::Path::display);
    fixture.write("secret.yaml", "db: {password: canary-password}");
    fixture.given(&format!("ln -s {sops} {keygen} bin && age-keygen -o key")).await;
    fixture.given("sops --encrypt --in-place --age $(age-keygen -y key) secret.yaml").await;
    fixture.write("a.yaml", &config_map("a", "url:${{ vars.db.password }}"));
    fixture.write("b.yaml", &config_map("b", "1"));
    fixture.project(
        &["name: ID-a, manifests: a.yaml, substitute: true", "name: ID-b, manifests: b.yaml"],
        "vars: [secret.yaml]",
    );
    fixture.run("validate").await.ends(0, &["2 deployments"]).notes(&["placeholders"]);
    fixture.run("deploy -y").await.ends(2, &[]).notes(&["sops cannot decrypt secret.yaml"]);

    fixture.user.set("SOPS_AGE_KEY_FILE", "key");
    for line in [
        "render",
        "deploy -y --show-diff --report all.html",
        "get manifests ID-a",
        "status -o json",
    ] {
        let output = fixture.run(line).await;
        assert!(!format!("{:?}", output.ends(0, &[])).contains("canary"), "{output:?}");
    }
    assert_eq!(fixture.modes(0, "a").await, "url:canary-password");
    assert_eq!(fixture.user.run("grep -rl canary .").await.out, "");
    let has_secret_values = async |name: &str| {
        let listed = fixture.run(&format!("history {name} -o json")).await.json();
        listed[0]["deployment"]["revisions"][0].get("sourceDigest").is_some()
    };
    assert_eq!([has_secret_values("ID-a").await, has_secret_values("ID-b").await], [true, false]);
}
