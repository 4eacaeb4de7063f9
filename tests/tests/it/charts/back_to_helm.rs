//! From a deployment back to a release of Helm.

use switchyard_tests::{
    harness::{manifests::config_map, team::Team},
    sandbox::Tool,
};

use super::templates::{WEB, hook, when};

const DEPLOY: &str = "deploy -y --chart chart";

/// Returns the commands of the manual.
fn commands() -> &'static str {
    let (_, section) =
        include_str!("../../../../docs/guides/migrating.md").split_once("## Back to Helm").unwrap();
    section.split("```").nth(1).unwrap().strip_prefix("sh\n").unwrap()
}

async fn has_ownership_metadata(team: &Team, kind: &str, name: &str) -> bool {
    let metadata = team.find(kind, name).await.unwrap()["metadata"].to_string();
    metadata.contains("switchyard") || metadata.contains("meshery")
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn helm_gets_the_objects_as_they_are_and_can_change_and_delete_them() {
    for (test, helm) in [("back-three", Tool::Helm3), ("back-four", Tool::Helm)] {
        let team = Team::new(test).await.with_helm(helm).await;
        let generated = "{{ if .Release.IsInstall }}{{ randAlpha 12 }}{{ else }}{{ (lookup \"v1\" \
                         \"ConfigMap\" .Release.Namespace \"generated\").data.mode }}{{ end }}";
        let settings = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n\
                        data: {{ .Values.data | toJson }}";
        team.user.chart(&[
            ("templates/web.yaml", WEB),
            ("templates/generated.yaml", &config_map("generated", generated)),
            ("templates/settings.yaml", settings),
            ("templates/hook.yaml", &hook("unwanted", "pre-upgrade,pre-delete")),
        ]);
        team.run(&format!("{DEPLOY} --set image=web:1,data.mode=a,data.old=a"))
            .await
            .ends(0, &["3 created"]);
        let generated = team.mode("generated").await;
        let web = team.find("Deployment", "web").await.unwrap();
        team.run("undeploy --keep-objects --dry-run").await.ends(0, &["3 to disown"]);
        assert!(has_ownership_metadata(&team, "Deployment", "web").await);

        team.given(&commands().replace("shop", &team.id)).await;

        let now = team.find("Deployment", "web").await.unwrap();
        assert_eq!(
            (&now["metadata"]["uid"], &now["spec"]),
            (&web["metadata"]["uid"], &web["spec"])
        );
        assert_eq!((team.mode("generated").await, team.mode("unwanted").await), (generated, None));
        assert!(!has_ownership_metadata(&team, "Deployment", "web").await, "{now}");
        let left = team.user.run("kubectl get secrets,leases -o name").await.out;
        assert_eq!(left, format!("secret/sh.helm.release.v1.{}.v2\n", team.id));
        team.run("status").await.ends(3, &[]);

        team.given("helm upgrade $ID chart --no-hooks --set image=web:2,data.mode=b").await;
        assert_eq!(
            team.find("ConfigMap", "settings").await.unwrap()["data"].to_string(),
            r#"{"mode":"b"}"#
        );
        team.given("helm uninstall $ID").await;
        assert_eq!(team.find("Deployment", "web").await, None);
    }
}

#[tokio::test]
async fn undeploy_that_keeps_objects_asks_first_and_deletes_none() {
    let team = Team::new("keep-objects").await.with_helm(Tool::Helm).await;
    team.user.write(
        "app.yaml",
        &format!("{}\n{}", config_map("settings", "a"), hook("wipe", "pre-delete")),
    );
    for input in ["", "-f app.yaml"] {
        team.run("deploy -y -f app.yaml --existing adopt").await.ends(0, &[]);
        assert!(has_ownership_metadata(&team, "ConfigMap", "settings").await);
        let undeploy = format!("switchyard undeploy {} --keep-objects {input}", team.id);

        let mut running = team.user.on_terminal(&undeploy).await;
        assert!(running.until("[y/N]").await.contains("1 to disown"));
        running.types("y\n").await;
        running.end().await.ends(0, &["1 disowned"]);

        assert!(!has_ownership_metadata(&team, "ConfigMap", "settings").await);
        assert_eq!(
            (team.mode("settings").await.as_deref(), team.mode("wipe").await),
            (Some("a"), None)
        );
        team.run("history").await.ends(3, &[]);
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn takeover_that_is_rolled_back_leaves_no_ownership_metadata() {
    let team = Team::new("atomic-takeover").await.with_helm(Tool::Helm).await;
    let invalid =
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: invalid}\ndata: {'not a key': a}";
    team.user.chart(&[
        ("templates/settings.yaml", &config_map("settings", "a")),
        ("templates/old.yaml", &when("not .Values.new", &config_map("old", "a"))),
        ("templates/new.yaml", &when(".Values.new", invalid)),
    ]);
    team.given("helm install $ID chart").await;

    team.run(&format!("{DEPLOY} --from-helm --atomic --set new=true")).await.ends(4, &[]);

    for name in ["settings", "old"] {
        assert!(!has_ownership_metadata(&team, "ConfigMap", name).await, "{name}");
    }
    team.given("helm upgrade $ID chart").await;
    team.run(&format!("{DEPLOY} --from-helm")).await.ends(0, &[]).notes(&["is taken over"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_that_another_deployment_uses_stays_with_that_one() {
    let team = Team::new("keep-shared").await.with_helm(Tool::Helm).await;
    team.user.write("app.yaml", &config_map("settings", "a"));
    team.given(
        "for name in a b c; do switchyard deploy $ID-$name -f app.yaml --existing share -y || \
         exit; done",
    )
    .await;

    team.given(
        "switchyard undeploy $ID-b --keep-objects -y && switchyard undeploy $ID-a --keep-objects \
         -y",
    )
    .await;

    team.given("switchyard diff $ID-c && switchyard undeploy $ID-c -y").await;
    assert_eq!(team.mode("settings").await, None);
}
