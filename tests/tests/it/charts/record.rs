//! What a cluster records of a chart, and what follows from that for the next command.

use serde_json::json;
use switchyard_tests::{
    chart::widget_crd,
    harness::{manifests::config_map, objects::object, team::Team},
    sandbox::Tool,
};

use super::templates::{WEB, hook, when};

const DEPLOY: &str = "deploy -y --chart chart";
const LOGIN: &str = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\n\
                     stringData: {pin: '{{ .Values.pin }}'}\n";

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn deployment_without_values_keeps_the_last_ones_until_the_user_resets_them() {
    let team = Team::scripted("chart-no-values").await.with_helm(Tool::Helm).await;
    team.user.chart(&[
        ("templates/one.yaml", &config_map("one", "{{ .Values.mode }}")),
        ("templates/data.yaml", &when(".Values.persist", &config_map("data", "kept"))),
    ]);
    team.run(&format!("{DEPLOY} --set persist=true,mode=a")).await.ends(0, &["2 created"]);

    for _ in 0..2 {
        team.run(&format!("{DEPLOY} --prune")).await.ends(0, &["2 unchanged"]);
    }
    team.run(&format!("{DEPLOY} --prune --reuse-values --set mode=b"))
        .await
        .ends(0, &["1 configured, 1 unchanged"]);
    assert_eq!(
        team.run("get values -o json").await.ends(0, &[]).json(),
        [json!({"mode": "b", "persist": true})]
    );
    team.run(&format!("{DEPLOY} --prune --reset-values")).await.ends(0, &["1 deleted"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn revision_is_read_back_and_secret_values_are_shown_only_on_request() {
    let team = Team::scripted("chart-get").await.with_helm(Tool::Helm).await;
    team.user.chart(&[
        ("templates/login.yaml", LOGIN),
        ("templates/web.yaml", WEB),
        ("templates/NOTES.txt", "{{ .Values.image }} takes {{ .Values.pin }}"),
    ]);
    team.run(&format!("{DEPLOY} --set image=one,pin=canary-first")).await.ends(0, &[]);
    let values = "--set image=two,pin=canary-second";
    let rendered = team.run(&format!("render --chart chart {values} --show-secrets")).await;
    let comment = team.run(&format!("{DEPLOY} {values} -o markdown")).await;
    assert!(!comment.ends(0, &["2 configured"]).notes(&["two takes"]).out.contains("canary"));

    assert_eq!(
        team.run("get manifests --show-secrets").await.ends(0, &["image: two"]).out,
        rendered.out
    );
    for (arguments, wanted) in [
        ("get values", "image: two"),
        ("get values --revision 1", "image: one"),
        ("get notes", "two takes [redacted]"),
        ("get manifests", "pin: \"[redacted]\""),
        (&*format!("render --chart chart {values}"), "pin: \"[redacted]\""),
        (&*format!("render --chart chart {values} --offline -o json"), "[redacted]"),
    ] {
        let printed = team.run(arguments).await;
        printed.ends(0, &[wanted]);
        assert!(
            !printed.out.contains("canary") && !printed.out.contains("Y2FuYXJ5"),
            "{}",
            printed.out
        );
    }
    team.run("get values --revision 3").await.ends(3, &[]).notes(&["only 1, 2"]);
    team.given("switchyard rollback $ID 1 -y").await;
    team.run("get notes --show-secrets").await.ends(0, &["one takes canary-first"]);
}

async fn revision_counts_the_changes(helm: Tool) {
    let team = Team::scripted("chart-revision").await.with_helm(helm).await;
    team.user.chart(&[
        ("templates/web.yaml", WEB),
        (
            "templates/job.yaml",
            &config_map("migrate-{{ .Release.Revision }}", "{{ .Release.IsInstall }}"),
        ),
    ]);
    team.run(&format!("{DEPLOY} --set image=a")).await.ends(0, &["/migrate-1"]);
    team.run(&format!("{DEPLOY} --set image=b --prune"))
        .await
        .ends(0, &["/migrate-2", "1 created", "1 deleted"]);
    team.run("diff --chart chart --set image=b --prune").await.ends(0, &["nothing to change"]);
    team.run(&format!("{DEPLOY} --set image=b --prune")).await.ends(0, &["2 unchanged"]);
    team.run(&format!("{DEPLOY} --set image=c")).await.ends(0, &["/migrate-3"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn revision_counts_the_changes_with_helm_4() {
    revision_counts_the_changes(Tool::Helm).await;
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn revision_counts_the_changes_with_helm_3() {
    revision_counts_the_changes(Tool::Helm3).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn failed_install_is_repeated_with_its_hooks_and_a_lost_hook_comes_back() {
    let team = Team::new("chart-retry").await.with_helm(Tool::Helm).await;
    team.user.chart(&[
        ("templates/web.yaml", WEB),
        (
            "templates/wrong.yaml",
            &when(".Values.wrong", &(config_map("wrong", "1") + "nonsense: 1")),
        ),
        ("templates/init.yaml", &when(".Release.IsInstall", &hook("init", "post-install"))),
        ("templates/settings.yaml", &hook("settings", "pre-install,pre-upgrade")),
    ]);
    team.run(&format!("{DEPLOY} --set wrong=true")).await.ends(4, &["nonsense"]);
    assert!(team.find("Deployment", "web").await.is_some() && team.mode("init").await.is_none());

    let repaired = format!("{DEPLOY} --set wrong=false");
    team.run(&repaired).await.ends(0, &[]);
    assert!(team.mode("init").await.is_some());

    team.given("kubectl delete configmap init settings").await;
    team.run(&repaired).await.ends(0, &[]);
    assert_eq!([team.mode("init").await, team.mode("settings").await], [None, Some("hook".into())]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn revisions_go_with_their_namespace_and_with_an_undeploy_that_keeps_objects() {
    let team = Team::new("chart-tenant").await.with_helm(Tool::Helm).await;
    team.user
        .chart(&[("templates/login.yaml", LOGIN), ("templates/one.yaml", &config_map("one", "a"))]);
    team.run(&format!("{DEPLOY} --set pin=former-tenant")).await.ends(0, &[]);
    team.given("kubectl delete namespace $ID --timeout 10m").await;

    team.run(&format!("{DEPLOY} --set pin=present-tenant --create-namespace"))
        .await
        .ends(0, &["2 created"]);

    team.run("rollback -y").await.ends(3, &[]).notes(&["no earlier revision"]);
    team.given("kubectl annotate configmap one helm.sh/resource-policy=keep").await;
    team.run("undeploy -y").await.ends(0, &["1 deleted, 1 kept"]);
    assert_eq!(team.user.run("kubectl get secrets -o name").await.ends(0, &[]).out, "");
}

#[tokio::test]
async fn chart_sees_its_own_crds_and_objects_as_with_helm() {
    let team = Team::new("chart-own").await.with_helm(Tool::Helm).await;
    let group = format!("{}.example", team.id);
    let crd = widget_crd(&group);
    let has_crd = format!(".Capabilities.APIVersions.Has \"{group}/v1\"");
    let beside = config_map("one", "a")
        + &when(&has_crd, &format!("---\n{}", object("Widget", "asked", &team.id)));
    let look = "{{ $old := lookup \"v1\" \"ConfigMap\" .Release.Namespace \"data\" }}";
    let is_own = r#"or (not $old) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $old) .Release.Name)"#;
    team.user.chart(&[
        ("crds/widgets.yaml", &format!("---\n# Source: upstream/templates/crds.yaml\n{crd}\n")),
        ("templates/requires.yaml", &when(&format!("not ({has_crd})"), "{{ fail \"no CRD\" }}")),
        ("templates/beside.yaml", &beside),
        ("templates/data.yaml", &format!("{look}{}", when(is_own, &config_map("data", "a")))),
    ]);

    team.run(&format!("{DEPLOY} --prune")).await.ends(0, &["/asked", "4 created"]);
    team.run(&format!("{DEPLOY} --prune")).await.ends(0, &[]);
    assert!(team.mode("data").await.is_some());
    team.run("undeploy -y").await.ends(0, &["3 deleted, 1 kept"]);
    team.api.delete(&crd).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_that_renders_nothing_prunes_all_only_if_that_is_allowed() {
    let team = Team::scripted("chart-nothing").await.with_helm(Tool::Helm).await;
    team.user.chart(&[("templates/one.yaml", &when(".Values.enabled", &config_map("one", "a")))]);
    team.run(&format!("{DEPLOY} --set enabled=true")).await.ends(0, &["1 created"]);
    let off = format!("{DEPLOY} --set enabled=false --prune");
    team.run(&off).await.ends(4, &["--allow-prune-all"]);
    team.run(&format!("{off} --allow-prune-all")).await.ends(0, &["1 deleted"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn kept_numbers_have_the_type_that_they_were_given_with() {
    let team = Team::scripted("chart-numbers").await.with_helm(Tool::Helm).await;
    let template = "{apiVersion: v1, kind: ConfigMap, metadata: {name: sizes}, \
                    data: {mode: '{{ .Values.set }} {{ .Values.file }}'}}";
    team.user.chart(&[("templates/sizes.yaml", template)]);
    team.user.write("values.yaml", "file: 2000000");
    team.user.write("other.yaml", "set: 3000000");

    for (flags, wanted) in [
        ("--values values.yaml --set set=1000000", "1000000 2e+06"),
        ("", "1000000 2e+06"),
        ("--reuse-values --set unused=a", "1000000 2e+06"),
        ("--reuse-values --values other.yaml", "3e+06 2e+06"),
    ] {
        team.run(&format!("{DEPLOY} {flags}")).await.ends(0, &[]);
        assert_eq!(team.mode("sizes").await.unwrap(), wanted, "{flags}");
    }
}
