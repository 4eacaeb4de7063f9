//! Files that SOPS has encrypted.

use switchyard_tests::{
    harness::{
        manifests::{NEVER_READY, config_map},
        team::Team,
        wait::{LIMIT, eventually},
    },
    prerequisites::Prerequisite,
    sandbox::{Sandbox, Tool, sops},
};

const SECRET: &str =
    "apiVersion: v1\nkind: Secret\nmetadata:\n  name: login\nstringData:\n  pin: canary-pin\n";

fn with_argument() -> String {
    NEVER_READY.replace("image: nginx", "image: nginx, args: ['{{ .Values.word }}']")
}

/// Gives the user sops, a key, and a temporary folder within the home folder.
async fn with_key(mut team: Team) -> Option<Team> {
    if !Prerequisite::Sops.is_met() {
        Prerequisite::Sops.skip();
        return None;
    }
    let [sops, keygen] = sops::programs().unwrap().map(std::path::Path::display);
    team.given(&format!("mkdir tmp && ln -s {sops} {keygen} bin && age-keygen -o key")).await;
    let home = team.user.folder.path().display().to_string();
    team.user.set("SOPS_AGE_KEY_FILE", &format!("{home}/key"));
    team.user.set("TMPDIR", &format!("{home}/tmp"));
    Some(team)
}

async fn encrypt(team: &Team, file: &str, text: &str, flags: &str) {
    team.user.write(file, text);
    team.given(&format!("sops --encrypt --in-place --age $(age-keygen -y key) {flags} {file}"))
        .await;
}

#[track_caller]
fn assert_masked(text: &str) {
    assert!(!text.contains("canary") && !text.contains("Y2FuYXJ5"), "{text}");
}

/// Asserts that no file of the user has a decrypted value.
async fn assert_no_file_has_it(team: &Team) {
    assert_eq!(team.user.run("grep -rl canary .").await.ends(1, &[]).out, "");
}

#[tokio::test]
async fn decrypted_value_is_deployed_and_in_no_output_argument_or_file() {
    let Some(mut team) = with_key(Team::new("sops-chart").await.with_helm(Tool::Helm).await).await
    else {
        return;
    };
    let collector = Sandbox::shared().await.unwrap().collector();
    team.user.set("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.otlp_url());
    team.user.script("logging", "echo \"$@\" >> arguments\nenv >> arguments\nexec helm \"$@\"");
    team.user.chart(&[
        ("templates/one.yaml", &config_map("one", "{{ .Values.word }} {{ b64enc .Values.word }}")),
        ("templates/web.yaml", &with_argument()),
        ("templates/NOTES.txt", "Say {{ .Values.word }}"),
    ]);
    let chart = "--chart chart --helm ./logging --values values.yaml";
    encrypt(&team, "values.yaml", "word: canary-first", "").await;
    assert_masked(&team.run(&format!("deploy -y {chart}")).await.ends(0, &["Say [redacted]"]).out);
    assert!(team.mode("one").await.unwrap().starts_with("canary-first "));

    // The first value is now only in the cluster.
    encrypt(&team, "values.yaml", "word: canary-second", "").await;
    for (arguments, code, wanted) in [
        (format!("diff {chart} --report diff.html"), 1, "a secret value differs"),
        (format!("render {chart}"), 0, "[redacted]"),
        (format!("deploy -y {chart} --show-diff -o markdown"), 0, "2 configured"),
        ("deploy -y --chart chart --reuse-values --set other=1".into(), 0, "2 unchanged"),
        ("get manifests".into(), 0, "[redacted]"),
        ("get values".into(), 0, "other: 1"),
        ("get notes".into(), 0, "Say [redacted]"),
        ("rollback -y --show-diff".into(), 0, "a secret value differs"),
    ] {
        let output = team.run(&arguments).await;
        assert_masked(&(output.ends(code, &[wanted]).out.clone() + &output.err));
    }

    // The API server quotes what it refuses.
    team.user.chart(&[(
        "templates/one.yaml",
        &(config_map("one", "a") + "  '{{ .Values.word }} !': a\n"),
    )]);
    let refused = team.run(&format!("deploy -y {chart} -o json --report run.html")).await;
    assert_masked(&refused.ends(4, &["[redacted] !"]).out);
    let events = refused.json();
    let trace = events.iter().find_map(|event| event["runStarted"]["traceId"].as_str()).unwrap();
    collector
        .wait_for(trace, LIMIT, |trace| trace.named("step one").next().is_some())
        .await
        .unwrap();
    assert_masked(&collector.trace_text(trace).await.unwrap());
    team.user.chart(&[("templates/one.yaml", "{{ fail .Values.word }}")]);
    assert_masked(
        &team.run(&format!("deploy -y {chart}")).await.ends(2, &[]).notes(&["[redacted]"]).err,
    );
    assert_no_file_has_it(&team).await;
}

#[tokio::test]
async fn signals_leave_no_decrypted_value_behind_and_a_hangup_rolls_back() {
    let Some(team) =
        with_key(Team::scripted("sops-signals").await.with_helm(Tool::Helm).await).await
    else {
        return;
    };
    team.user.chart(&[("templates/web.yaml", &with_argument())]);
    encrypt(&team, "values.yaml", "word: canary-first", "").await;
    let deploy = format!("switchyard deploy {} -y --chart chart --values values.yaml", team.id);

    team.user.script("waiting", "touch began\nexec tail --pid $PPID -f /dev/null");
    let mut rendering = team.user.start(&format!("{deploy} --helm ./waiting")).await;
    eventually("helm to begin", async || team.user.folder.path().join("began").exists()).await;
    rendering.kill().await;
    assert_no_file_has_it(&team).await;

    // The tests themselves may run under nohup.
    let mut waiting =
        team.user.start(&format!("env --default-signal=HUP {deploy} --atomic --timeout 1h")).await;
    waiting.until(&format!("Deployment {}/web on ", team.id)).await;
    team.given(&format!("kill -HUP {}", waiting.pid())).await;
    assert_masked(&waiting.end().await.ends(130, &["rolled back"]).out);
    assert!(team.find("Deployment", "web").await.is_none());
    assert_no_file_has_it(&team).await;
}

#[tokio::test]
async fn manifests_and_the_files_of_a_kustomization_are_decrypted() {
    let Some(team) =
        with_key(Team::scripted("sops-kustomize").await.with_helm(Tool::Helm).await).await
    else {
        return;
    };
    team.given("mkdir app").await;
    encrypt(&team, "app/login.yaml", SECRET, "--encrypted-regex '^stringData$'").await;
    encrypt(&team, "app/one.env", "mode=canary-env\n", "").await;
    let generator = "configMapGenerator: [{name: one, envs: [one.env], options: \
                     {disableNameSuffixHash: true}}]";
    team.user.write("app/kustomization.yaml", &format!("resources: [login.yaml]\n{generator}\n"));

    team.run("deploy -y -f app/login.yaml").await.ends(0, &["1 created"]);
    team.run("deploy -y -k app").await.ends(0, &["1 created, 1 unchanged"]);

    assert_eq!(team.find("Secret", "login").await.unwrap()["data"]["pin"], "Y2FuYXJ5LXBpbg==");
    assert_eq!(
        team.find("ConfigMap", "one").await.unwrap()["data"],
        serde_json::json!({"mode": "canary-env"})
    );
    assert_masked(&team.run("render -k app").await.ends(0, &["mode: \"[redacted]\""]).out);
}

#[tokio::test]
async fn ciphertext_is_never_deployed_and_validate_needs_no_key() {
    let Some(team) =
        with_key(Team::scripted("sops-no-key").await.with_helm(Tool::Helm).await).await
    else {
        return;
    };
    encrypt(&team, "login.yaml", SECRET, "").await;
    team.given(
        "kubectl create secret generic login --from-file login.yaml --dry-run=client -o yaml > \
         wrapped.yaml",
    )
    .await;
    team.run("deploy -y -f wrapped.yaml").await.ends(2, &[]).notes(&[
        "VALUE_ENCRYPTED",
        "wrapped.yaml:3",
        "switchyard.dev/allow-ciphertext",
    ]);

    for (loss, cause) in
        [("rm key", "sops cannot decrypt login.yaml"), ("rm bin/sops", "sops is not on PATH")]
    {
        team.given(loss).await;
        team.run("deploy -y -f login.yaml").await.ends(2, &[]).notes(&[cause]);
        team.run("validate -f login.yaml")
            .await
            .ends(0, &["valid"])
            .notes(&[cause, "placeholders"]);
    }
    assert!(team.find("Secret", "login").await.is_none());

    team.given(
        "kubectl annotate --local -f wrapped.yaml switchyard.dev/allow-ciphertext=true -o yaml > \
         meant.yaml",
    )
    .await;
    team.run("deploy -y -f meant.yaml").await.ends(0, &["1 created"]);
}
