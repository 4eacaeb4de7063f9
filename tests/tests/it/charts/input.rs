//! `--chart`, `--from-helm` and `-k`.

use serde_json::{Value, json};
use switchyard_tests::{
    chart::{Chart, Host, Registry, widget_crd},
    fault::{Canned, Fault, Rule, Seen},
    harness::{
        clusters::cluster_with_controllers,
        manifests::config_map,
        objects::{object, path, with},
        team::Team,
        user::User,
    },
    sandbox::{Sandbox, Tool, certs::Authority},
};

use super::templates::WEB;

pub(super) const PASSWORD: &str = r#"{{- $old := lookup "v1" "Secret" .Release.Namespace "password" }}
apiVersion: v1
kind: Secret
metadata: {name: password}
data: {password: {{ if $old }}{{ $old.data.password }}{{ else }}{{ randAlphaNum 20 | b64enc }}{{ end }} }
"#;
const SEEN: &str = r#"apiVersion: v1
kind: ConfigMap
metadata: {name: seen}
data:
  values: {{ toJson .Values | quote }}
  release: "{{ .Release.Name }} {{ .Release.IsInstall }} {{ .Release.IsUpgrade }}"
  cluster: "{{ .Capabilities.KubeVersion.Version }} {{ .Capabilities.APIVersions.Has "policy/v1beta1" }}"
"#;

async fn chart_sees_its_cluster(helm: Tool) {
    let team = Team::new("chart").await.with_helm(helm).await;
    let group = format!("{}.example", team.id);
    let widget = format!(
        "{{{{ if .Capabilities.APIVersions.Has \"{group}/v1\" }}}}\n{}\n{{{{ end }}}}",
        object("Widget", "asked", &team.id)
    );
    let mut crd = widget_crd(&group);
    team.user.chart(&[
        ("crds/widgets.yaml", &crd.to_string()),
        ("templates/password.yaml", PASSWORD),
        ("templates/seen.yaml", SEEN),
        ("templates/asked.yaml", &widget),
        ("templates/plain.yaml", &object("Widget", "plain", &team.id).to_string()),
        ("templates/NOTES.txt", "Welcome to {{ .Release.Name }}\x1b[2J"),
    ]);
    let installed = team.run("deploy -y --chart chart").await;
    installed.ends(0, &["5 created", &format!("Welcome to {}\\u{{1b}}", team.id)]);
    let password = team.find("Secret", "password").await.unwrap();
    let seen = team.find("ConfigMap", "seen").await.unwrap();
    let version = team.api.read("/version").await.unwrap()["gitVersion"].take();
    assert_eq!(seen["data"]["cluster"], format!("{} false", version.as_str().unwrap()));
    assert_eq!(seen["data"]["release"], format!("{} true false", team.id));

    crd["spec"]["names"]["shortNames"] = json!([team.id]);
    team.user.chart(&[("crds/widgets.yaml", &crd.to_string())]);
    team.run("deploy -y -f chart")
        .await
        .ends(0, &["configured CustomResourceDefinition", "2 configured", "Welcome"]);
    assert_eq!(
        team.find("ConfigMap", "seen").await.unwrap()["data"]["release"],
        format!("{} false true", team.id)
    );
    assert_eq!(team.find("Secret", "password").await.unwrap(), password);
    team.run("diff --chart chart").await.ends(0, &["nothing to change"]);

    team.user.chart(&[("templates/seen.yaml", "apiVersion: v1\nkind: ConfigMap\n")]);
    team.run("validate --chart chart")
        .await
        .ends(2, &[])
        .notes(&["shop/templates/seen.yaml (rendered)"]);
    team.user.chart(&[("templates/seen.yaml", "{{ fail .Values.token }}")]);
    let failed = team.run("deploy -y --chart chart --set token=canary-value").await;
    failed.ends(2, &[]).notes(&[
        "helm cannot render the chart chart for cluster",
        "shop/templates/seen.yaml:1",
        "[redacted]",
    ]);

    team.user
        .run("kubectl annotate secret password helm.sh/resource-policy=keep")
        .await
        .ends(0, &[]);
    team.run("undeploy -y").await.ends(0, &["3 deleted, 2 kept"]);
    assert!(team.api.has(&crd).await);
    team.user.chart(&[("templates/seen.yaml", SEEN)]);
    team.run("deploy -y --chart chart").await.ends(0, &["3 created"]);
    assert_eq!(
        team.find("ConfigMap", "seen").await.unwrap()["data"]["release"],
        format!("{} true false", team.id)
    );
    assert_eq!(team.find("Secret", "password").await.unwrap()["data"], password["data"]);
    team.api.delete(&crd).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_sees_its_cluster_with_helm_4() {
    chart_sees_its_cluster(Tool::Helm).await;
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn chart_sees_its_cluster_with_helm_3() {
    chart_sees_its_cluster(Tool::Helm3).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_sees_the_apis_of_its_cluster_when_helm_is_exchanged() {
    let team = Team::scripted("chart-other-helm").await.with_helm(Tool::Helm).await;
    team.user.install(Tool::Helm3, "helm3").await;
    team.user.chart(&[("templates/seen.yaml", SEEN)]);
    let version = team.api.read("/version").await.unwrap()["gitVersion"].take();
    for helm in ["helm3", "helm3", "helm", "helm3"] {
        team.run(&format!("deploy -y --chart chart --helm $(command -v {helm})"))
            .await
            .ends(0, &[]);
        let seen = team.find("ConfigMap", "seen").await.unwrap();
        assert_eq!(
            seen["data"]["cluster"],
            format!("{} false", version.as_str().unwrap()),
            "{helm}"
        );
    }
}

#[tokio::test]
async fn chart_that_cannot_be_rendered_without_its_cluster_is_previewed_with_its_crds() {
    let team = Team::scripted("chart-needs-cluster").await.with_helm(Tool::Helm).await;
    let needs =
        r#"{{ if not (lookup "v1" "Namespace" "" "default") }}{{ fail "no cluster" }}{{ end }}"#;
    let crd = widget_crd(&format!("{}.example", team.id)).to_string();
    team.user.chart(&[("crds/widgets.yaml", &crd), ("templates/needs.yaml", needs)]);
    team.run("deploy --dry-run --chart chart").await.ends(0, &["1 to create"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn upgrade_is_told_from_an_install_without_the_lease() {
    let mut team = Team::new("chart-no-lease").await.with_helm(Tool::Helm).await;
    let cluster = cluster_with_controllers().await;
    let is_upgrade = async |team: &Team, flags: &str| {
        team.user.chart(&[("templates/seen.yaml", SEEN)]);
        team.run(&format!("deploy -y --chart chart -n {} {flags}", team.id)).await.ends(0, &[]);
        team.find("ConfigMap", "seen").await.unwrap()["data"]["release"]
            == format!("{} false true", team.id)
    };
    // No Lease is written, so the second run finds none.
    assert!(!is_upgrade(&team, "--run-lock process").await && is_upgrade(&team, "").await);

    team = Team::new("chart-restricted").await.with_helm(Tool::Helm).await;
    cluster.grant_in(&team.id, &team.id, &["*"], "", &["configmaps"]).await.unwrap();
    team.user.write(".kube/config", &cluster.kubeconfig_for(&team.id, &[]).unwrap().to_string());
    assert!(!is_upgrade(&team, "").await && is_upgrade(&team, "").await);
}

#[tokio::test]
async fn values_are_those_that_helm_would_have_and_no_argument_of_it() {
    let team = Team::scripted("chart-values").await.with_helm(Tool::Helm).await;
    team.user.chart(&[
        ("templates/seen.yaml", SEEN),
        ("values.yaml", "gone: 1\nstays: 1\nlist: [x, y, z]"),
    ]);
    team.user.write("b.yaml", "items: [{a: 0}]\nfirst: 1");
    team.user.write("a.yaml", "file: canary-file\nitems: [{a: 1}, {b: 2}]\nlater: 1");
    team.user.write("logging", "#!/bin/sh\necho \"$@\" >> arguments\nexec helm \"$@\"\n");
    let flags = r#"--set-json 'j={"a.b":["canary",1.5,null]}' --set-literal 'l=canary,\x' --values b.yaml,a.yaml --values - --set 'a\.b.c=canary\,set,n=1000000,z=007,gone=null,on=TRUE,e=' --set 'items[1].c=canary=x,list={1,canary}' --set-string s=5 --set-file f=a.yaml"#;
    let theirs = team.user.run(&format!("echo 'later: 2' | helm template chart {flags}")).await;
    let theirs: String = serde_json::from_str(
        theirs.ends(0, &[]).out.lines().find_map(|line| line.strip_prefix("  values: ")).unwrap(),
    )
    .unwrap();

    let line = format!(
        "chmod +x logging; echo 'later: 2' | switchyard deploy -y --name a --helm ./logging \
         --chart chart {flags}"
    );
    let ours = team.user.run(&line.replace("--name a", &format!("--name {}", team.id))).await;

    assert!(!ours.ends(0, &[]).out.contains("canary") && !ours.err.contains("canary"));
    assert_eq!(team.find("ConfigMap", "seen").await.unwrap()["data"]["values"], theirs);
    let arguments = std::fs::read_to_string(team.user.folder.path().join("arguments")).unwrap();
    assert!(arguments.contains("--set-file") && !arguments.contains("canary"), "{arguments}");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_is_downloaded_once() {
    let team = Team::scripted("chart-url").await.with_helm(Tool::Helm).await;
    let authority = Authority::new("charts").unwrap();
    let host = Host::start(&authority).await.unwrap();
    let url = host
        .serve(
            &Chart::new("remote")
                .config_map("remote", "a")
                .file("templates/NOTES.txt", "From afar"),
        )
        .await
        .unwrap();
    team.user.write("authority.pem", authority.certificate());
    let line =
        format!("SSL_CERT_FILE=authority.pem switchyard deploy -y --name {} --chart", team.id);
    team.user.run(&format!("{line} {url}")).await.ends(0, &["1 created", "From afar"]);
    assert_eq!(host.asked(url.rsplit('/').next().unwrap()), 1);
    team.user
        .run(&format!("{line} {url}.gone"))
        .await
        .ends(2, &[])
        .notes(&["helm cannot download the chart", "404"]);
}

#[tokio::test]
async fn chart_comes_from_a_registry_with_the_login_of_helm() {
    let team = Team::scripted("chart-oci").await.with_helm(Tool::Helm).await;
    let authority = Authority::new("charts").unwrap();
    let registry = Registry::start(&authority, Some(("me", "canary"))).await.unwrap();
    let chart = |version: &str| Chart::new("remote").version(version).config_map("remote", version);
    let url = registry.push(&chart("1.0.0")).await.unwrap();
    registry.push(&chart("2.0.0")).await.unwrap();
    team.user.write("authority.pem", authority.certificate());
    let run = async |line: &str| {
        team.user.run(&format!("export SSL_CERT_FILE=authority.pem; {line}")).await
    };
    let deploy = format!("switchyard deploy -y --name {} --chart {url} --version 1.0.0", team.id);
    run(&deploy).await.ends(2, &[]).notes(&["helm cannot download the chart"]);

    run(&format!(
        "echo canary | helm registry login {} --username me --password-stdin",
        registry.address()
    ))
    .await
    .ends(0, &[]);

    run(&deploy).await.ends(0, &["1 created"]);
    assert_eq!(team.find("ConfigMap", "remote").await.unwrap()["data"]["value"], "1.0.0");
}

#[tokio::test]
async fn wrong_input_says_what_to_type() {
    let team = Team::scripted("chart-usage").await.with_helm(Tool::Helm).await;
    team.user.chart(&[("templates/none.yaml", "{{ if false }}a: b{{ end }}")]);
    team.user.write("kustomization.yaml", "resources: []");
    team.user.write("old", "#!/bin/sh\n[ $1 = version ] && echo v3.9.0\n");
    for (line, advice) in [
        ("switchyard deploy -y --chart chart", "deploy NAME --chart"),
        ("switchyard deploy -y --name a --chart chart -f values.yaml", "after --values"),
        ("switchyard deploy -y --name a -f a.yaml --set a=b", "need --chart"),
        ("switchyard deploy -y --name a -f kustomization.yaml --from-helm", "name it with --chart"),
        (
            "switchyard deploy -y --name a --chart chart --from-helm --placement a=b",
            "cannot be used with",
        ),
        ("switchyard deploy -y --name a --chart ./nothing", "does not exist"),
        ("switchyard deploy -y --name a --chart chart --set a", "KEY=VALUE"),
        ("switchyard deploy -y --name a --chart chart --set-json a=word", "KEY=JSON"),
        (
            "switchyard deploy -y --name a --chart chart --reuse-values --reset-values",
            "cannot be used with",
        ),
        (
            "chmod +x old; switchyard deploy -y --name a --chart chart --helm ./old",
            "./old is too old",
        ),
        ("switchyard validate -f kustomization.yaml", "-k FOLDER"),
        (
            "s=$(command -v switchyard); PATH=/nothing $s validate --chart chart",
            "https://helm.sh/docs/intro/install",
        ),
        ("s=$(command -v switchyard); PATH=/nothing $s validate -k .", "neither is on PATH"),
    ] {
        team.user.run(line).await.ends(2, &[]).notes(&[advice]);
    }
}

#[tokio::test]
async fn kustomize_folder_is_built() {
    let team = Team::scripted("kustomize").await.with_helm(Tool::Helm).await;
    std::fs::create_dir(team.user.folder.path().join("overlay")).unwrap();
    team.user.write("overlay/a.yaml", &config_map("a", "1"));
    team.user.write("overlay/kustomization.yaml", "resources: [a.yaml]\nnamePrefix: prod-\n");
    team.run("deploy -y -k overlay").await.ends(0, &["/prod-a", "1 created"]);
    team.run("diff -f overlay").await.ends(0, &["nothing to change"]);
    team.user.write("overlay/kustomization.yaml", "resources: [gone.yaml]\n");
    team.run("deploy -y --prune -k overlay")
        .await
        .ends(2, &[])
        .notes(&["cannot build overlay", "gone.yaml"]);
}

#[tokio::test]
async fn kustomization_prunes_its_generated_objects_and_refuses_a_namespace_that_it_overrides() {
    let team = Team::scripted("kustomize-generated").await.with_helm(Tool::Helm).await;
    for (value, result) in [(1, "1 created"), (2, "1 deleted")] {
        let generator = format!("configMapGenerator: [{{name: settings, literals: [A={value}]}}]");
        team.user.write("kustomization.yaml", &format!("namespace: {}\n{generator}\n", team.id));
        team.run("deploy -y --prune -k .").await.ends(0, &[result]);
    }
    team.run("deploy -y -k . -n elsewhere").await.ends(2, &[]).notes(&["elsewhere", &team.id]);
}

async fn release_is_taken_over(helm: Tool) {
    let team = Team::new("from-helm").await.with_helm(helm).await;
    let dropped = config_map("dropped", "1");
    let deleted = config_map("deleted", "1");
    let mut files = vec![("templates/web.yaml", WEB), ("templates/password.yaml", PASSWORD)];
    files.extend([("templates/dropped.yaml", &*dropped), ("templates/deleted.yaml", &*deleted)]);
    team.user.chart(&files);
    team.run("deploy -y --chart chart --from-helm")
        .await
        .ends(3, &[])
        .notes(&["there is no Helm release"]);
    team.user
        .run(&format!("helm install {0} chart && helm upgrade {0} chart --set image=mine", team.id))
        .await
        .ends(0, &[]);
    team.api
        .delete(&with(&object("ConfigMap", "deleted", ""), "metadata namespace", &*team.id))
        .await;
    let web = team.find("Deployment", "web").await.unwrap();
    let password = team.find("Secret", "password").await.unwrap();
    let is_listed =
        async || team.user.run("helm list --short").await.ends(0, &[]).out.contains(&team.id);

    let wrong = config_map("wrong", "1") + "nonsense: 1\n";
    team.user.chart(&[("templates/dropped.yaml", ""), ("templates/deleted.yaml", &wrong)]);
    team.run("deploy -y --chart chart").await.ends(3, &[]).notes(&["--from-helm"]);
    team.run("deploy --dry-run --chart chart --from-helm")
        .await
        .ends(4, &["/dropped", "1 left over"]);
    assert!(
        team.find("ConfigMap", "dropped").await.unwrap()["metadata"]["labels"]
            ["design.meshery.io/id"]
            .is_null()
    );
    let line = format!("switchyard deploy --chart chart --from-helm --name {}", team.id);
    let mut asking = team.user.on_terminal(&line).await;
    asking.until("[y/N]").await;
    asking.types("y\n").await;
    asking.end().await.ends(4, &["nonsense"]);
    assert!(is_listed().await);
    team.run("deploy -y --chart chart").await.ends(3, &[]).notes(&["--from-helm"]);
    team.user.chart(&[("templates/deleted.yaml", "")]);
    let taken = team.run("deploy -y --chart chart --from-helm").await;

    taken.ends(0, &["left over"]).notes(&["is taken over"]);
    assert!(!is_listed().await && team.find("ConfigMap", "deleted").await.is_none());
    let now = team.find("Deployment", "web").await.unwrap();
    assert_eq!((&now["spec"], &now["metadata"]["uid"]), (&web["spec"], &web["metadata"]["uid"]));
    assert!(
        now["metadata"]["managedFields"]
            .as_array()
            .unwrap()
            .iter()
            .all(|entry| entry["manager"] != "helm")
    );
    assert_eq!(team.find("Secret", "password").await.unwrap()["data"], password["data"]);
    assert_eq!(team.find("ConfigMap", "dropped").await.unwrap()["data"]["mode"], "1");
    team.run("deploy -y --chart chart --from-helm").await.ends(0, &["2 unchanged"]);
    let saved = taken
        .err
        .split_once("the values of the release are in ")
        .unwrap()
        .1
        .split(';')
        .next()
        .unwrap();
    team.run(&format!("deploy -y --chart chart --prune --values {saved}"))
        .await
        .ends(0, &["2 unchanged", "1 deleted"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn takeover_after_a_question_deletes_what_its_preview_has_shown() {
    let team = Team::new("from-helm-asked").await.with_helm(Tool::Helm).await;
    let stays = config_map("stays", "1");
    let dropped = config_map("dropped", "1");
    team.user.chart(&[("templates/stays.yaml", &stays), ("templates/dropped.yaml", &dropped)]);
    team.given("helm install $ID chart").await;
    team.user.chart(&[("templates/dropped.yaml", "")]);

    let line = format!("switchyard deploy {} --chart chart --from-helm --prune", team.id);
    let mut asking = team.user.on_terminal(&line).await;
    assert!(asking.until("[y/N]").await.contains("1 to DELETE"));
    assert!(team.mode("dropped").await.is_some());
    asking.types("y\n").await;
    asking.end().await.ends(0, &["1 deleted", "is taken over"]);

    assert_eq!(team.mode("dropped").await, None);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn takeover_adopts_an_object_that_a_patch_drops() {
    let team = Team::new("from-helm-patched").await.with_helm(Tool::Helm).await;
    team.user.chart(&[
        ("templates/one.yaml", &config_map("one", "1")),
        ("templates/two.yaml", &config_map("two", "1")),
    ]);
    team.user.run(&format!("helm install {} chart", team.id)).await.ends(0, &[]);
    team.user.write("patch.yaml", "{target: ConfigMap/two, merge: {$patch: delete}}");

    team.run("deploy -y --chart chart --from-helm --patch patch.yaml")
        .await
        .ends(0, &["left over"]);

    assert!(team.find("ConfigMap", "two").await.is_some());
    team.run("deploy -y --chart chart --patch patch.yaml --prune").await.ends(0, &["1 deleted"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn failed_list_is_not_taken_for_the_absence_of_a_release() {
    let team = Team::scripted("from-helm-unlisted").await.with_helm(Tool::Helm).await;
    team.user.chart(&[("templates/web.yaml", WEB)]);
    let proxy = team.use_new_proxy().await;
    for response in [
        Canned::status(500),
        Canned::status(404).text("<html>not found</html>"),
        Canned::status(200).text("{}"),
    ] {
        proxy.clear();
        proxy.add(Rule::get("/secrets", Fault::Respond(response)));
        team.run("deploy -y --chart chart").await.ends(3, &[]).notes(&["cannot check whether"]);
    }
    assert!(team.find("Deployment", "web").await.is_none());
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn crds_that_are_listed_while_helm_renders_are_not_listed_again() {
    let team = Team::scripted("chart-crds-ahead").await.with_helm(Tool::Helm).await;
    let mut crd = widget_crd(&format!("{}.example", team.id));
    team.user.chart(&[("crds/widgets.yaml", &crd.to_string()), ("templates/web.yaml", WEB)]);
    team.run("deploy -y --chart chart").await.ends(0, &["2 created"]);
    let proxy = team.use_new_proxy().await;
    team.user.write(
        "waiting",
        "#!/bin/sh\ntimeout 300 sh -c 'until [ -e go ]; do sleep 0.05; done' && exec helm \"$@\"\n",
    );
    let line = format!(
        "chmod +x waiting; switchyard deploy -y --chart chart --helm ./waiting --name {}",
        team.id
    );
    let is_list = |seen: &Seen| seen.path.ends_with("/customresourcedefinitions");
    let (output, ()) = tokio::join!(team.user.run(&line), async {
        proxy.wait_for(1, is_list).await.unwrap();
        team.user.write("go", "");
    });
    output.ends(0, &["2 unchanged"]);
    assert_eq!(proxy.count(is_list), 1);
    assert_eq!(proxy.count(|seen| seen.is_write() && !seen.is_about_a_lock()), 0);

    crd["spec"]["names"]["shortNames"] = json!([team.id]);
    team.user.chart(&[("crds/widgets.yaml", &crd.to_string())]);
    team.run("deploy -y --chart chart").await.ends(0, &["1 configured, 1 unchanged"]);

    // The CRDs of manifests are listed while they are planned. With a wrong id, the list would be
    // of no use, and another Lease would be read.
    team.run("deploy -y -f chart/crds").await.ends(0, &[]);
    let before = proxy.seen().len();
    team.run("deploy -y -f chart/crds").await.ends(0, &["1 unchanged"]);
    let seen = proxy.seen().split_off(before);
    assert_eq!(seen.iter().filter(|seen| is_list(seen)).count(), 1);
    for lease in seen.iter().filter(|seen| seen.is_about_a_lock()) {
        assert!(seen.iter().any(|seen| seen.is_write() && seen.path == lease.path), "{lease:?}");
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn takeover_that_has_labelled_objects_does_not_claim_to_have_changed_nothing() {
    let team = Team::new("from-helm-halfway").await.with_helm(Tool::Helm).await;
    let one = config_map("one", "1");
    let two = config_map("two", "1");
    team.user.chart(&[
        ("templates/one.yaml", &one),
        ("templates/two.yaml", &two),
        ("templates/dropped.yaml", &config_map("dropped", "1")),
    ]);
    team.user.run(&format!("helm install {} chart", team.id)).await.ends(0, &[]);
    team.user.chart(&[("templates/dropped.yaml", "")]);
    let proxy = team.use_new_proxy().await;
    let line = format!("switchyard deploy --chart chart --from-helm --name {}", team.id);
    let mut asking = team.user.on_terminal(&line).await;
    asking.until("[y/N]").await;

    proxy.add(Rule::patch(
        "/configmaps/dropped",
        Fault::Respond(Canned::refusal(403, "Forbidden", "not now", Value::Null)),
    ));
    asking.types("y\n").await;

    let failed = asking.end().await;
    assert!(
        !failed
            .ends(4, &["cannot be adopted", "Helm's record stays"])
            .out
            .contains("nothing was changed")
    );
    assert!(team.user.run("helm list --short").await.ends(0, &[]).out.contains(&team.id));
}

#[tokio::test]
async fn release_of_helm_4_is_taken_over() {
    release_is_taken_over(Tool::Helm).await;
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn release_of_helm_3_is_taken_over() {
    release_is_taken_over(Tool::Helm3).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn clusters_with_other_output_share_one_run_and_one_question() {
    let control_plane = Sandbox::shared().await.unwrap().control_plane();
    let namespace = "other-output";
    let user = User::in_namespace(&control_plane.kubeconfig(), namespace);
    user.install(Tool::Helm, "helm").await;
    let deploy = "switchyard deploy --name other-output --chart chart --context east,west";
    let runs = |out: &str| out.lines().filter(|line| line.starts_with("succeeded in")).count();
    user.chart(&[("templates/web.yaml", WEB)]);
    assert_eq!(
        runs(
            &user.run(&format!("{deploy} -y --create-namespace")).await.ends(0, &["2 created"]).out
        ),
        1
    );

    user.chart(&[("templates/password.yaml", PASSWORD)]);
    let mut asking = user.on_terminal(&format!("NO_COLOR=1 {deploy} --report run.html")).await;
    let preview = asking.until("to east, west?").await;
    assert_eq!(preview.matches("+ create").count(), 1, "{preview}");
    asking.types("y\n").await;
    let ended = asking.end().await;
    assert_eq!(
        (
            ended.ends(0, &[]).out.matches("succeeded in").count(),
            ended.out.matches("[y/N]").count()
        ),
        (1, 1)
    );
    assert_eq!(
        ["run.html", "run-2.html"].map(|name| user.folder.path().join(name).exists()),
        [true, false]
    );
    user.run(&deploy.replace("deploy", "diff")).await.ends(0, &["nothing to change"]);

    let test = with(
        &object("ConfigMap", "check", ""),
        "metadata annotations",
        json!({"helm.sh/hook": "test"}),
    );
    user.write("tested.yaml", &format!("{test}\n{}", config_map("tested", "1")));
    user.run("switchyard deploy -y --name other-tests -f tested.yaml --context east")
        .await
        .ends(0, &[]);
    let tested = user.run("switchyard test --name other-tests --context east,west").await;
    tested.ends(4, &["1 hook ran"]).notes(&["no test hook was found on west"]);

    let web = with(&object("Deployment", "web", ""), "metadata namespace", namespace);
    let [east, west] = [0, 1].map(|ix| &control_plane.clusters()[ix]);
    let edit = json!([{
        "op": "replace",
        "path": "/spec/template/spec/containers/0/image",
        "value": "hotfix",
    }]);
    east.api().await.patch(&web, &edit).await.unwrap();
    let image_on_west = async || {
        let mut live = west.api().await.send("GET", &path(&web), &Value::Null).await.unwrap();
        live["spec"]["template"]["spec"]["containers"][0]["image"].take()
    };
    let before = image_on_west().await;
    user.run(&format!("{deploy} -y --set image=new --atomic")).await.ends(4, &["CONFLICT"]);
    assert_eq!(image_on_west().await, before);
    user.run(&format!("{deploy} -y --set image=new")).await.ends(4, &["CONFLICT"]);
    assert_eq!(image_on_west().await, "new");
}
