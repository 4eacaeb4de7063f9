//! `diff` and `deploy` without files.

use serde_json::{Value, json};
use switchyard_tests::{
    fault::{Fault, Gate, Rule, Seen},
    harness::{manifests::config_map, team::Team},
    sandbox::Tool,
};

use super::templates::{WEB, hook};

const DEPLOY: &str = "deploy -y --chart chart";
const EDIT: &str = r#"kubectl patch configmap settings -p '{"data": {"mode": "by-hand"}}'"#;

/// Returns a chart that was deployed twice, and has run no hook yet.
async fn deployed(test: &str) -> Team {
    let team = Team::new(test).await.with_helm(Tool::Helm).await;
    let job = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: once}\nspec:\n  \
               ttlSecondsAfterFinished: 60\n  template: {spec: {restartPolicy: Never, containers: \
               [{name: once, image: once}]}}";
    team.user.chart(&[
        ("templates/settings.yaml", &config_map("settings", "{{ .Values.mode }}")),
        ("templates/web.yaml", WEB),
        ("templates/once.yaml", job),
        ("templates/migrate.yaml", &hook("migrate", "pre-upgrade,pre-rollback")),
    ]);
    team.run(&format!("{DEPLOY} --set mode=one")).await.ends(0, &["3 created"]);
    team.run(&format!("{DEPLOY} --set mode=two --no-hooks --labels team=web"))
        .await
        .ends(0, &["1 configured"]);
    team
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn drift_is_found_and_repaired_without_files_and_without_hooks() {
    let team = deployed("drift").await;
    team.given("rm -r chart; kubectl delete job once").await;
    team.run("diff").await.ends(0, &["3 unchanged", "1 deployment: 1 unchanged"]);

    team.given(&format!("{EDIT}; kubectl delete deployment web")).await;
    let found =
        ["\"by-hand\" → \"two\"", "written by kubectl-patch", "+ create Deployment ", "1 drifted"];
    team.run("diff").await.ends(1, &found).notes(&["--force-conflicts"]);
    team.run("deploy -y").await.ends(4, &["1 created", "--force-conflicts"]);
    assert_eq!(team.mode("settings").await.unwrap(), "by-hand");
    team.run("deploy -y --force-conflicts")
        .await
        .ends(0, &["1 configured"])
        .notes(&["revision 2 is deployed again"]);

    team.run("diff").await.ends(0, &["1 deployment: 1 unchanged"]);
    assert_eq!(team.mode("settings").await.unwrap(), "two");
    assert_eq!((team.mode("migrate").await, team.find("Job", "once").await), (None, None));
    let listed =
        team.user.run(&format!("switchyard list -n {} -l team=web -o json", team.id)).await;
    let deployment = &serde_json::from_str::<Value>(&listed.out).unwrap()["deployment"];
    assert_eq!(
        (&deployment["revision"], deployment["revisions"].as_array().unwrap().len()),
        (&json!(2), 2)
    );
    team.run("get values").await.ends(0, &["mode: two"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn same_chart_again_repairs_without_hooks_unless_a_partial_run_came_between() {
    let team = deployed("same-again").await;
    let same = format!("{DEPLOY} --set mode=two --force-conflicts");
    for repair in [&same, "rollback --to 2 -y --force-conflicts"] {
        team.given(EDIT).await;
        team.run(repair).await.ends(0, &["1 configured"]);
        assert_eq!(team.mode("migrate").await, None, "{repair}");
    }

    team.run(&format!("{DEPLOY} --set mode=three --only settings --no-hooks"))
        .await
        .ends(0, &["1 configured"]);
    team.run("diff").await.ends(5, &["not compared", "no current revision"]);
    team.run("deploy -y").await.ends(3, &[]).notes(&["no current revision"]);
    team.run(&same).await.ends(0, &["1 hook ran"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn all_deployments_are_compared_on_one_connection_and_none_hides_another() {
    let team = Team::new("drift-all").await.with_helm(Tool::Helm).await;
    let deploy = async |name: &str, flags: &str| {
        let role = format!(
            "---\napiVersion: rbac.authorization.k8s.io/v1\nkind: Role\n\
             metadata: {{name: {name}}}\nrules: []\n"
        );
        team.user.write("app.yaml", &format!("{}\n{role}", config_map(name, "a")));
        team.given(&format!("switchyard deploy $ID-{name} -f app.yaml -y {flags}")).await;
    };
    for name in ["settings", "calm", "damaged"] {
        deploy(name, "--labels watched=yes").await;
    }
    let diff = async |flags: &str| {
        team.user.run(&format!("switchyard diff --all -n {} {flags}", team.id)).await
    };
    let proxy = team.use_new_proxy().await;

    assert_eq!(diff("").await.ends(0, &[]).out, "3 deployments: 3 unchanged\n");
    assert_eq!((proxy.count(|seen| !seen.method.is_safe()), proxy.dials()), (0, 1));

    team.given(EDIT).await;
    deploy("bare", "--history-max 0").await;
    diff("-l watched=yes").await.ends(1, &["by-hand", "3 deployments: 2 unchanged, 1 drifted"]);
    diff("-l watched=yes -o markdown").await.ends(1, &["### Drift", "```diff", "by-hand"]);
    let design = team.find("ConfigMap", "damaged").await.unwrap()["metadata"]["labels"]
        ["design.meshery.io/id"]
        .clone();
    team.given(&format!("kubectl delete secret -l switchyard.dev/revision-of={design}")).await;
    diff("").await.ends(
        5,
        &["by-hand", "it keeps no revisions", "gone or damaged", "1 drifted, 2 not compared"],
    );
    let lines = diff("-o json").await.out;
    let lines = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let mut results: Vec<_> =
        lines.filter_map(|line| Some(line["drift"]["result"].as_str()?.to_owned())).collect();
    results.sort();
    assert_eq!(results, ["DRIFTED", "UNCHANGED", "UNKNOWN", "UNKNOWN"]);

    let current = team.user.run("kubectl config current-context").await.out;
    diff(&format!("-l watched=no --context {},absent", current.trim()))
        .await
        .ends(5, &["1 cluster cannot be read"]);
    team.run("diff").await.ends(3, &[]).notes(&["there is no deployment"]);
    diff("-l watched=no").await.ends(3, &[]).notes(&["no deployment matches"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn version_that_is_deployed_during_the_comparison_is_no_drift() {
    let team = Team::scripted("drift-race").await.with_helm(Tool::Helm).await;
    team.user.write("one.yaml", &config_map("settings", "one"));
    team.user.write("two.yaml", &config_map("settings", "two"));
    team.given("switchyard deploy $ID -f one.yaml -y; cp .kube/config direct").await;
    let proxy = team.use_new_proxy().await;
    let is_list = |seen: &Seen| seen.path.ends_with("/configmaps");
    let gate = Gate::shut();
    proxy.add(Rule::get("/configmaps", Fault::Hold(gate.clone())));

    let meanwhile = async {
        proxy.wait_for(1, is_list).await.unwrap();
        team.run("deploy -f two.yaml -y --kubeconfig direct").await.ends(0, &["1 configured"]);
        gate.open();
    };
    let (compared, ()) = tokio::join!(team.run("diff"), meanwhile);

    compared.ends(5, &["a run has worked on it during the comparison"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn map_that_loses_its_last_member_is_no_drift() {
    let team = Team::new("emptied-map").await.with_helm(Tool::Helm3).await;
    let database = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 0
  selector: {matchLabels: {app: db}}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {} }
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: db, securityContext: {{ .Values.security | default dict \
                    | toJson }} }]}
";
    team.user.chart(&[("templates/db.yaml", database)]);
    team.given("helm install $ID chart --set security.runAsUser=1").await;

    for flags in ["--from-helm", "--reset-values"] {
        team.run(&format!("{DEPLOY} {flags}")).await.ends(0, &[]);
        team.run("diff").await.ends(0, &["nothing to change"]);
    }
}
