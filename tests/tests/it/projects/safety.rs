//! What a project's command must not delete, overwrite or call a success.

use serde_json::json;
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::manifests::{NEVER_READY, config_map},
};

use super::{INVALID, ProjectFixture, crd, issuer};

const TWO: [&str; 2] = ["name: ID-a, manifests: a.yaml", "name: ID-b, manifests: b.yaml"];

impl ProjectFixture {
    async fn uid(&self, name: &str) -> serde_json::Value {
        self.config_map(0, name).await.expect(name)["metadata"]["uid"].clone()
    }
}

#[tokio::test]
async fn environments_on_one_cluster_share_what_is_equal_and_refuse_what_differs() {
    let fixture = ProjectFixture::scripted("project-share", &["east"]).await;
    fixture.write("a.yaml", &config_map("common", "1"));
    for environment in ["staging", "prod"] {
        fixture.write(&format!("{environment}.yaml"), &config_map(environment, "1"));
    }
    fixture.project_with_staging(&[TWO[0], "name: ID-b, manifests: '${{ environment }}.yaml'"], "");
    fixture.run("deploy -e prod -y").await.ends(0, &["2 installed"]);

    fixture
        .run("deploy -e staging -y")
        .await
        .ends(4, &["belongs to environment prod", "1 unchanged"]);
    fixture.run("status -e staging").await.ends(4, &["ID-b ID not deployed", "environment prod"]);
    fixture.run("rollback ID-b -e staging -y").await.ends(3, &[]).notes(&["environment prod"]);
    fixture.run("undeploy -e staging -y").await.ends(3, &["1 refused", "1 shared"]);
    assert_eq!(fixture.modes(0, "common prod staging").await, "1 1 -");

    // The deployment now holds the object of prod as a left-over.
    fixture
        .run("deploy -e staging --only ID-b --take-ownership --prune -y")
        .await
        .ends(0, &["deployment ID-b of environment prod has it"]);
    fixture.run("undeploy -e staging --only ID-b -y").await.ends(3, &["holds ConfigMap ID/prod"]);
    fixture.run("undeploy -e prod --only ID-a -y").await.ends(0, &["1 undeployed"]);
    assert_eq!(fixture.modes(0, "common prod staging").await, "- 1 1");
}

#[tokio::test]
async fn undeploy_deletes_nothing_after_a_search_that_may_have_missed_an_object() {
    let fixture = ProjectFixture::scripted("project-blind", &["east"]).await;
    fixture.write("a.yaml", &(config_map("one", "1") + &config_map("two", "1")));
    fixture.project(&TWO[..1], "");
    fixture.run("deploy -y").await.ends(0, &[]);

    let refusal = || Rule::get("/configmaps", Fault::Respond(Canned::recorded("right is missing")));
    let undeploy = "undeploy -y --prune --prune-at-most 1";

    fixture.proxies[0].add(refusal().times(2));
    fixture.run(undeploy).await.ends(3, &["would delete 2 objects"]);
    fixture.proxies[0].add(refusal());
    fixture.run(undeploy).await.ends(3, &["not all its objects are known"]);

    assert_eq!(fixture.modes(0, "one two").await, "1 1");
}

#[tokio::test]
async fn prune_deletes_nothing_after_a_search_that_may_have_missed_an_object() {
    let fixture = ProjectFixture::scripted("project-blind-prune", &["east"]).await;
    let account = "---\n{apiVersion: v1, kind: ServiceAccount, metadata: {name: moved}}\n";
    fixture.write("a.yaml", &(config_map("one", "1") + &config_map("dropped", "1") + account));
    fixture.write("b.yaml", &config_map("two", "1"));
    fixture.project(&TWO, "");
    fixture.run("deploy -y").await.ends(0, &[]);

    fixture.write("a.yaml", &config_map("one", "1"));
    let refusal = Fault::Respond(Canned::recorded("right is missing"));
    fixture.proxies[0].add(Rule::get("/serviceaccounts", refusal));
    fixture.run("deploy -y --prune").await.ends(4, &["not all its left-overs are known"]);
    assert_eq!(fixture.modes(0, "one dropped").await, "1 1");
}

#[tokio::test]
async fn own_key_wins_over_a_merged_map_that_follows_it() {
    let fixture = ProjectFixture::scripted("project-merge", &["east"]).await;
    fixture.write("a.yaml", &config_map("common", "1"));
    fixture.write("b.yaml", &config_map("trial", "1"));
    let usual = "<<: {environments: [staging, prod]}";
    let trial = format!("name: ID-b, manifests: b.yaml, environments: [staging], {usual}");
    fixture.project_with_staging(&[TWO[0], &trial], "");

    fixture.run("deploy -e prod -y").await.ends(0, &[]);
    assert_eq!(fixture.modes(0, "common trial").await, "1 -");
}

#[tokio::test]
async fn dry_run_fails_if_only_an_approval_would_adopt_an_object() {
    let fixture = ProjectFixture::new("project-adoption").await;
    fixture.write("a.yaml", &config_map("common", "1"));
    fixture.project(&TWO[..1], "");
    fixture.run("deploy -y").await.ends(0, &[]);
    fixture.run("undeploy --keep-objects -y").await.ends(0, &[]);

    fixture.run("deploy --dry-run").await.ends(4, &["1 existing object belongs to no deployment"]);
    fixture.run("deploy -y").await.ends(4, &["--existing adopt"]);
    fixture.project(&["name: ID-a, manifests: a.yaml, existing: adopt"], "");
    fixture.run("deploy -y").await.ends(0, &[]);
}

#[tokio::test]
async fn previews_do_not_see_each_other_and_the_last_one_removes_what_they_share() {
    let fixture = ProjectFixture::scripted("project-previews", &["east"]).await;
    fixture.write("a.yaml", &config_map("common", "1"));
    fixture.write("b.yaml", &config_map("pr-${{ vars.pr }}", "1"));
    let preview = "name: 'ID-${{ vars.pr }}', manifests: b.yaml, substitute: true";
    fixture.project(&[TWO[0], preview], "inputs: {pr: {type: integer}}");

    for pr in [1, 2] {
        let output = fixture.run(&format!("deploy --var pr={pr} --prune -y")).await;
        assert!(!output.ends(0, &[]).out.contains("left over"), "{}", output.out);
    }
    fixture.run("undeploy --var pr=2 --prune -y").await.ends(0, &["1 undeployed", "1 shared"]);
    assert_eq!(fixture.modes(0, "common pr-1 pr-2").await, "1 1 -");

    fixture.run("undeploy --var pr=1 -y").await.ends(0, &["2 undeployed"]);
    assert_eq!(fixture.modes(0, "common pr-1").await, "- -");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_survives_its_move_to_a_deployment_that_is_left_out_refused_or_rendered_late() {
    let fixture = ProjectFixture::new("project-late").await;
    fixture.write("a.yaml", &["a", "moving", "old"].map(|name| config_map(name, "1")).concat());
    fixture.project(&TWO[..1], "");
    fixture.run("deploy -y").await.ends(0, &[]);
    let before = fixture.uid("moving").await;

    fixture.write("a.yaml", &config_map("a", "1"));
    fixture.write("db.yaml", &config_map("db", "1"));
    let looked_up = "{{ (lookup `v1` `ConfigMap` .Release.Namespace `db`).data.mode }}";
    fixture.user.chart(&[("templates/moving.yaml", &config_map("moving", looked_up))]);
    let late = ["name: ID-db, manifests: db.yaml", "name: ID-b, chart: chart, needs: [ID-db]"];
    fixture.project(&[TWO[0], late[0], late[1]], "");

    fixture.run("deploy -y --prune --only ID-a").await.ends(4, &["ID-b cannot be planned"]);
    fixture.run("deploy -y --prune").await.ends(4, &["only once all deployments have succeeded"]);
    assert_eq!(fixture.modes(0, "old").await, "1");
    fixture.run("deploy -y --prune --only ID-a").await.ends(0, &["deployment ID-b has it"]);
    assert_eq!(fixture.modes(0, "old").await, "-");
    fixture.run("deploy -y --prune --take-ownership").await.ends(0, &[]);

    assert_eq!(fixture.uid("moving").await, before);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn flag_overrides_the_file_also_with_its_default_value() {
    let fixture = ProjectFixture::new("project-existing").await;
    fixture.write("a.yaml", &config_map("a", "1"));
    fixture.given("switchyard deploy ID-a -f a.yaml -y").await;

    fixture.write("c.yaml", &config_map("a", "taken"));
    fixture.project(&["name: ID-c, manifests: c.yaml, existing: take-over"], "");
    fixture.run("deploy -y --existing refuse").await.ends(4, &[]);
    assert_eq!(fixture.modes(0, "a").await, "1");
}

#[tokio::test]
async fn flag_that_only_reports_readiness_overrides_the_wait_of_the_file() {
    let fixture = ProjectFixture::scripted("project-reported", &["east"]).await;
    fixture.write("a.yaml", NEVER_READY);
    fixture.project(&["name: ID-a, manifests: a.yaml, wait: true, timeout: 1s"], "");

    fixture.run("deploy -y --wait-until-ready").await.ends(0, &[]);
}

#[tokio::test]
async fn limit_counts_the_whole_command() {
    let fixture = ProjectFixture::scripted("project-limit", &["east"]).await;
    fixture.project(&TWO, "");
    for name in ["a", "b"] {
        let two = config_map(name, "1") + &config_map(&format!("{name}2"), "1");
        fixture.write(&format!("{name}.yaml"), &two);
    }
    fixture.run("deploy -y").await.ends(0, &[]);
    for name in ["a", "b"] {
        fixture.write(&format!("{name}.yaml"), &config_map(name, "1"));
    }

    for verb in ["diff", "deploy -y"] {
        fixture
            .run(&format!("{verb} --prune --prune-at-most 1"))
            .await
            .ends(4, &["would delete 2 objects"]);
    }
    assert_eq!(fixture.modes(0, "a2 b2").await, "1 1");

    let lines = fixture.run("deploy --dry-run --prune --prune-at-most 1 -o json").await.json();
    let left_overs: Vec<_> = lines.iter().filter_map(|line| line.get("leftOver")).collect();
    assert_eq!(left_overs.len(), 2, "{lines:?}");
    for left_over in left_overs {
        assert!(left_over["kept"].is_object() && left_over["change"].is_null(), "{left_over}");
    }
    fixture.run("deploy -y --prune --prune-at-most 2 --store none").await.ends(0, &["2 upgraded"]);
    assert_eq!(fixture.modes(0, "a2 b2").await, "- -");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn former_deployment_stays_on_a_cluster_where_its_successor_has_failed_within_the_budget() {
    let mut fixture = ProjectFixture::scripted("project-renamed", &["east", "west"]).await;
    fixture.environment += ", stages: [{name: all, maxFailures: 1}]";
    fixture.write("a.yaml", &config_map("a", "1"));
    fixture.write("b.yaml", &config_map("b", "1"));
    fixture.project(&TWO, "");
    fixture.run("deploy -y").await.ends(0, &[]);

    fixture.write("c.yaml", &(config_map("c", "1") + &INVALID.replace("web", "other")));
    fixture.proxies[1].refuse_service("other");
    fixture.project(&[TWO[0], "name: ID-c, manifests: c.yaml"], "");
    fixture.run("deploy -y --prune").await.ends(7, &["it stays on west"]);

    assert_eq!([fixture.modes(0, "b c").await, fixture.modes(1, "b c").await], ["- 1", "1 -"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn atomic_command_that_is_repeated_after_a_kill_goes_back_to_what_the_first_has_found() {
    let fixture = ProjectFixture::scripted("project-resumed", &["east"]).await;
    fixture.write("a.yaml", &config_map("a", "1"));
    fixture.write("b.yaml", &config_map("b", "1"));
    fixture.project(&[TWO[0], &format!("{}, needs: [ID-a]", TWO[1])], "");
    fixture.run("deploy -y").await.ends(0, &[]);

    fixture.write("a.yaml", &(config_map("a", "2") + &config_map("added", "2")));
    fixture.write("b.yaml", &(config_map("b", "2") + NEVER_READY));
    let mut running = fixture.user.start("switchyard deploy -y --atomic --timeout 1h").await;
    running.until("/web on ").await;
    running.kill().await;
    fixture.run("deploy -y --atomic --timeout 1s").await.ends(4, &["1 rolled back"]);

    assert_eq!(fixture.modes(0, "a added b").await, "1 - 1");
    let history = fixture.run("history ID-a -e prod -o json").await.json();
    assert_ne!(history[0]["deployment"]["lastGoodRevision"], 2, "{history:?}");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn atomic_takes_a_release_of_helm_back_to_its_former_version() {
    let fixture = ProjectFixture::new("project-helm-back").await;
    fixture.user.chart(&[("templates/a.yaml", &config_map("a", "{{ .Values.mode }}"))]);
    fixture.given("helm install ID-a ./chart --set mode=old").await;
    fixture.write("b.yaml", INVALID);
    let upgraded = "name: ID-a, chart: chart, values: [{mode: new}]";
    fixture.project(&[upgraded, &format!("{}, needs: [ID-a]", TWO[1])], "");

    fixture.run("deploy -y --from-helm --atomic").await.ends(4, &["1 rolled back"]);

    assert_eq!(fixture.modes(0, "a").await, "old");
    let history = fixture.run("history ID-a -e prod -o json").await.json();
    assert_eq!(history[0]["deployment"]["revisions"][1]["state"], "DEPLOYMENT_STATE_ROLLED_BACK");
}

#[tokio::test]
async fn need_may_be_only_applied_and_a_command_that_waits_fails_unless_it_is_ready_at_the_end() {
    let fixture = ProjectFixture::scripted("project-applied", &["east"]).await;
    fixture.write("a.yaml", NEVER_READY);
    fixture.write("b.yaml", &config_map("b", "1"));
    let dependent = format!("{}, needs: [{{name: ID-a, until: applied}}]", TWO[1]);
    fixture.project(&[TWO[0], &dependent], "");
    fixture.run("deploy -y").await.ends(0, &["2 installed"]);

    fixture.write("b.yaml", &config_map("b", "2"));
    fixture
        .run("deploy -y --wait --timeout 1s")
        .await
        .ends(4, &["is not ready: Deployment ID/web on east", "1 upgraded"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn undeploy_empties_a_namespace_first_and_names_the_deployments_that_it_leaves_in_need() {
    let fixture = ProjectFixture::new("project-inner").await;
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "ID-in"}});
    fixture.write("a.yaml", &namespace.to_string());
    fixture.write("b.yaml", &config_map("b", "1"));
    fixture.user.chart(&[("templates/nothing.yaml", "")]);
    let inside = format!("{}, namespace: ID-in", TWO[1]);
    fixture.project(&[TWO[0], &inside, "name: ID-c, chart: chart, needs: [ID-b]"], "");
    fixture.run("deploy -y --concurrency 1").await.ends(0, &[]);
    fixture.run("status").await.ends(0, &["ID-c ID healthy"]);

    fixture.run("undeploy --only ID-b --dry-run").await.ends(0, &[]).notes(&["needed by ID-c"]);
    fixture.run("undeploy --dry-run").await.ends(0, &["only if it is empty"]);
    fixture.run("undeploy -y").await.ends(0, &["2 undeployed"]);
}

#[tokio::test]
async fn name_without_an_environment_says_that_it_ignores_the_file() {
    let mut fixture = ProjectFixture::scripted("project-name", &["east", "west"]).await;
    fixture.given("kubectl config use-context east").await;
    fixture.environment = "clusters: [{name: west}]".into();
    fixture.user.chart(&[("templates/a.yaml", &config_map("a", "{{ .Values.password }}"))]);
    fixture.project(&["name: ID-a, chart: chart, values: [{password: correct-horse}]"], "");
    fixture.run("deploy -y").await.ends(0, &[]);

    for verb in ["deploy", "undeploy", "rollback"] {
        fixture
            .run(&format!("{verb} ID-a -y"))
            .await
            .ends(2, &[])
            .notes(&["not on the current context"]);
    }
    fixture
        .run("history ID-a --context west")
        .await
        .ends(0, &[])
        .notes(&["ignores switchyard.yaml"]);
    fixture.run("test -e prod").await.ends(2, &[]).notes(&["deployments: ID-a"]);
    fixture.run("test ID-a -e prod").await.ends(4, &[]).notes(&["no test hook was found on west"]);

    let values = fixture.run("get values ID-a -e prod").await;
    values.ends(0, &["[redacted]"]).notes(&["cannot be deployed"]);
    fixture.write("values.yaml", &values.out);
    fixture.project(&["name: ID-a, chart: chart, values: [values.yaml]"], "");
    fixture.run("deploy -y").await.ends(2, &[]).notes(&["--show-secrets"]);
    assert_eq!(fixture.modes(1, "a").await, "correct-horse");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn command_fails_if_a_need_has_died_while_its_dependent_started() {
    let fixture = ProjectFixture::scripted("project-died", &["east"]).await;
    fixture.write("a.yaml", NEVER_READY);
    fixture.write("b.yaml", &NEVER_READY.replace("web", "app"));
    fixture.project(&[TWO[0], &format!("{}, needs: [ID-a]", TWO[1])], "");
    let set_ready = |name: &str, count: u32| {
        let path = format!("/apis/apps/v1/namespaces/{}/deployments/{name}", fixture.id);
        let available = if count > 0 { "True" } else { "False" };
        fixture.proxies[0].scripted().edit(&path, |workload| {
            workload["status"] = json!({
                "observedGeneration": 1,
                "replicas": 1,
                "updatedReplicas": 1,
                "readyReplicas": count,
                "availableReplicas": count,
                "conditions": [{"type": "Available", "status": available}],
            });
        });
    };

    let mut running = fixture.user.start("switchyard deploy -y --wait --timeout 8s").await;
    running.until("/web on ").await;
    set_ready("web", 1);
    running.until("/app on ").await;
    set_ready("web", 0);
    set_ready("app", 1);

    running.end().await.ends(4, &["it is deployed, but is not ready", "1 installed, 1 failed"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn going_back_keeps_a_new_object_that_owns_a_claim() {
    let fixture = ProjectFixture::new("project-owner").await;
    fixture.write("a.yaml", &(config_map("a", "1") + crd()));
    fixture.write("b.yaml", &config_map("b", "1"));
    fixture.project(&[TWO[0], &format!("{}, needs: [ID-a]", TWO[1])], "");
    fixture.run("deploy -y").await.ends(0, &[]);
    fixture.write("a.yaml", &(config_map("a", "2") + crd() + &issuer("{}")));
    fixture.write("b.yaml", NEVER_READY);

    let mut running = fixture.user.start("switchyard deploy -y --atomic --timeout 1h").await;
    running.until("/web on ").await;
    fixture.write(
        "claim.yaml",
        "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, ownerReferences: \
         [{apiVersion: ID.example.com/v1, kind: Issuer, name: main, uid: OWNER}]}, spec: \
         {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, volumeName: none}}",
    );
    let owner = "kubectl get issuers.ID.example.com main -o jsonpath='{.metadata.uid}'";
    fixture.given(&format!("sed s/OWNER/$({owner})/ claim.yaml | kubectl create -f -")).await;
    running.interrupt();

    running.end().await.ends(130, &["it owns volumes with data", "1 rolled back"]);
    fixture.given(owner).await;
    assert_eq!(fixture.modes(0, "a").await, "1");
}

fn bound_claim(name: &str) -> String {
    format!(
        "---\napiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: {name}}}\n\
         spec: {{volumeName: {name}}}\n"
    )
}

#[tokio::test]
async fn environment_deletes_its_own_data_on_request_and_never_shared_data() {
    let mut fixture = ProjectFixture::scripted("project-data", &["east"]).await;
    let has = |fixture: &ProjectFixture, name: &str| {
        let path = format!("/api/v1/namespaces/{}/persistentvolumeclaims/{name}", fixture.id);
        fixture.proxies[0].scripted().get(&path).is_some()
    };
    fixture.write("a.yaml", &(config_map("common", "1") + &bound_claim("shared")));
    fixture.write("staging.yaml", &bound_claim("own"));
    fixture.write("prod.yaml", &config_map("prod", "1"));
    let deployments =
        [TWO[0], "name: 'ID-${{ environment }}', manifests: '${{ environment }}.yaml'"];

    fixture.project_with_staging(&deployments, "");
    fixture.run("deploy -e staging -y").await.ends(0, &["2 installed"]);
    fixture.run("undeploy -e staging -y").await.ends(0, &["stays without --delete-data"]);
    assert!(has(&fixture, "shared") && has(&fixture, "own"));

    // Only the file says that prod shares the first deployment.
    fixture.environment += ", deleteData: true";
    fixture.project_with_staging(&deployments, "");
    fixture.run("deploy -e staging -y").await.ends(0, &[]);
    let preview = fixture.run("undeploy -e staging --dry-run").await;
    let last_line = preview.ends(0, &[]).out.trim_end().lines().last();
    assert_eq!(
        last_line,
        Some("This DELETES DATA: PersistentVolumeClaim ID/own on east"),
        "{}",
        preview.out
    );
    fixture.run("undeploy -e staging --dry-run -o json").await.ends(0, &[r#""deletesData":true"#]);

    fixture.run("undeploy -e staging -y").await.ends(0, &["Data was deleted"]);
    assert!(has(&fixture, "shared") && !has(&fixture, "own"));
}

#[tokio::test]
async fn preview_shows_the_deletion_of_an_object_that_only_the_project_uses() {
    let fixture = ProjectFixture::scripted("project-in-use", &["east"]).await;
    let user = NEVER_READY
        .replace("nodeSelector: {has: nothing}", "volumes: [{name: v, configMap: {name: common}}]");
    assert_ne!(user, NEVER_READY);
    fixture.write("a.yaml", &config_map("common", "1"));
    fixture.write("b.yaml", &user);
    fixture.project(
        &[TWO[0], "name: ID-b, manifests: b.yaml, needs: [{name: ID-a, until: applied}]"],
        "",
    );
    fixture.run("deploy -y").await.ends(0, &[]);

    fixture
        .run("undeploy --dry-run")
        .await
        .ends(0, &["DELETE ConfigMap ID/common", "only if it is unused"]);
    fixture.run("undeploy -y").await.ends(0, &["2 undeployed"]);
    assert_eq!(fixture.modes(0, "common").await, "-");
}
