//! Variables that come from outside, that merge, and that do not do what they seem to.

use serde_json::{Value, json};
use switchyard_tests::{
    harness::{
        manifests::config_map,
        user::{CommandOutput, User},
    },
    sandbox::Tool,
};

const APP: &str =
    "{apiVersion: a.example/v1, kind: App, metadata: {name: a}, spec: '${{ vars.all }}'}";

/// Writes a project with one deployment. `keys` are those of the project.
pub(super) fn project(user: &User, keys: &str, environment: &str, deployment: &str) {
    let environments =
        format!("environments: {{prod: {{clusters: [{{name: east}}], {environment}}}}}");
    let text =
        format!("name: p\n{keys}\n{environments}\ndeployments: [{{name: a, {deployment}}}]\n");
    user.write("switchyard.yaml", &text);
}

fn spec(rendered: &CommandOutput) -> Value {
    rendered.ends(0, &[]).json()[0]["object"]["spec"].clone()
}

#[tokio::test]
async fn maps_merge_on_request_and_a_flag_reaches_into_them() {
    let user = User::new("");
    user.write("a.yaml", APP);
    user.write("empty.yaml", "# nothing differs");
    let write = |rule: &str| {
        let keys = format!(
            "{rule}\nx-db: &db {{size: 1Gi, replicas: 3}}\nvars: [{{all: {{db: *db}}}}, \
             empty.yaml]"
        );
        project(
            &user,
            &keys,
            "vars: {all: {db: {size: 9Gi}}}",
            "manifests: a.yaml, substitute: true",
        );
    };

    write("");
    let replaced = user.run("switchyard render -o json").await;
    assert_eq!(spec(&replaced), json!({"db": {"size": "9Gi"}}));
    replaced.notes(&["all.db.replicas is dropped", "mergeVars"]);

    write("mergeVars: true");
    let merged = user.run("switchyard render -o json --strict --var all.db.replicas=5").await;
    assert_eq!(spec(&merged), json!({"db": {"size": "9Gi", "replicas": 5}}));
    user.run("switchyard render --var all.db.sise=1").await.ends(2, &[]).notes(&["`size`"]);
}

#[tokio::test]
async fn inputs_have_their_types_and_a_switch_leaves_a_deployment_out() {
    let user = User::new("");
    user.write("a.yaml", APP);
    user.write("ca.pem", "line\n${{ vars.tag }}\n");
    let keys = "inputs: {tag: {type: string}, wipe: {type: boolean, default: true, env: WIPE}, \
                ca: {file: ca.pem}}\nvars: {all: {tag: '${{ vars.tag }}', wipe: '${{ vars.wipe \
                }}', ca: '${{ vars.ca }}'}}";
    let second = "}, {name: b, manifests: missing.yaml, enabled: '${{ vars.wipe }}'";
    project(&user, keys, "", &format!("manifests: a.yaml, substitute: true, needs: [b]{second}"));

    let rendered = user.run("WIPE=false switchyard render -o json --strict --var tag=1.10").await;
    assert_eq!(
        spec(&rendered),
        json!({"tag": "1.10", "wipe": false, "ca": "line\n${{ vars.tag }}\n"})
    );
    for (line, wanted) in [
        ("WIPE=false switchyard validate", "--var tag=VALUE"),
        ("WIPE=no switchyard validate --var tag=1", "WIPE must be true or false"),
        ("WIPE= switchyard validate --var tag=1", "missing.yaml"),
        ("WIPE=false switchyard validate --var tag=1 --var wipe=true", "missing.yaml"),
    ] {
        user.run(line).await.ends(2, &[]).notes(&[wanted]);
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn variable_that_would_deploy_a_wrong_value_is_an_error() {
    let mut user = User::new("");
    user.install(Tool::Helm, "helm").await;
    user.install(Tool::Kubectl, "kubectl").await;
    user.set("WIPE", "false");
    user.set("PASSWORD", "");
    user.chart(&[("templates/a.yaml", &config_map("a", "1"))]);
    let secret = "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {a: '${{ \
                  env.PASSWORD }}'}}";
    let pod = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, \
               image: a, env: [{name: PORT, value: '${{ vars.port }}'}]}]}}";
    let generator = "Generator: [{name: a, literals: ['a=${{ vars.port }}']}]";
    let manifests = "manifests: app/kustomization.yaml, substitute: true";
    let built = "kustomize: app, substitute: true";
    std::fs::create_dir(user.folder.path().join("app")).unwrap();

    for (file, deployment, wanted) in [
        (config_map("a", "${{ vars.port }}"), "manifests: app/a.yaml", "add `substitute: true`"),
        (config_map("a", "${{ vars.port | quote }}"), manifests, "is no variable"),
        (config_map("a", "${{ cluster.label.a }}"), manifests, "is no variable"),
        (secret.into(), manifests, "env.PASSWORD }} is empty"),
        (pod.into(), manifests, "has the type of that variable"),
        (String::new(), "chart: chart, values: [{wipe: '${{ env.WIPE }}'}]", "counts as true"),
        (format!("secret{generator}"), built, "kustomize has encoded it"),
        (format!("configMap{generator}"), built, "restarts no pod"),
    ] {
        let name = if deployment == built { "kustomization" } else { "a" };
        user.write(&format!("app/{name}.yaml"), &file);
        project(&user, "vars: {port: 8080}", "", &deployment.replace("kustomization", "a"));
        user.run("switchyard validate").await.ends(2, &[]).notes(&[wanted]);
    }

    user.write("app/kustomization.yaml", "resources: []");
    user.run("switchyard validate").await.ends(0, &["1 deployment"]);
}
