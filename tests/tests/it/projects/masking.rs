//! Encrypted values in the output of every subcommand.

use std::path::Path;

use switchyard_tests::{
    harness::{manifests::config_map, random::Rng, seeds::seeds},
    prerequisites::Prerequisite,
    sandbox::sops,
};

use super::ProjectFixture;

/// The places of a project in which an encrypted value can land.
const PLACES: [&str; 7] = ["data", "label", "chart", "dsn", "patch", "version", "query"];

/// Objects that can follow the metadata of a manifest, with `VALUE` where a value lands.
const OBJECTS: [&str; 5] = [
    "apiVersion: v1, kind: ConfigMap, data: {mode: 'at VALUE'}",
    "apiVersion: v1, kind: ConfigMap, data: {file: 'user=a VALUE end'}",
    "apiVersion: v1, kind: Secret, stringData: {pin: 'at VALUE'}",
    "apiVersion: v1, kind: PodTemplate, template: {spec: {containers: [{name: a, image: a, args: \
     ['--key=VALUE']}]}}",
    "apiVersion: v1, kind: PodTemplate, template: {spec: {containers: [{name: a, image: a, env: \
     [{name: MODE, value: 'at VALUE'}]}]}}",
];
/// Ways in which a template prints a value as a string.
const PIPELINES: [&str; 5] = [
    "quote",
    "toString | toJson",
    "toString | b64enc | quote",
    "printf `at %v.` | quote",
    "dict `key` | toJson | quote",
];

/// Returns `None` if this machine cannot run sops.
async fn with_key(fixture: impl Future<Output = ProjectFixture>) -> Option<ProjectFixture> {
    if !Prerequisite::Sops.is_met() {
        Prerequisite::Sops.skip();
        return None;
    }

    let mut fixture = fixture.await;
    let [sops, keygen] = sops::programs().unwrap().map(Path::display);
    fixture.given(&format!("ln -s {sops} {keygen} bin && age-keygen -o key")).await;
    fixture.user.set("SOPS_AGE_KEY_FILE", "key");
    Some(fixture)
}

async fn write_encrypted(fixture: &ProjectFixture, name: &str, text: &str) {
    fixture.write(name, text);
    fixture.given(&format!("sops --encrypt --in-place --age $(age-keygen -y key) {name}")).await;
}

/// Returns a value as YAML, and the digits of it that no output may have.
fn draw_value(seed: u64, place: &str) -> (String, String) {
    let drawn = place.bytes().fold(seed, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
    });
    let digits = (1_000_001 + drawn % 899_999 * 10).to_string();
    let is_name = matches!(place, "label" | "version" | "query");

    let value = match (drawn >> 40) % 4 {
        _ if is_name => format!("key-{digits}"),
        0 if place == "chart" => format!("9{digits}"),
        1 => format!("'<a href=\"x\">&{digits} é'"),
        2 => format!("\"first line\\nsecond {digits}\\n\""),
        _ => format!("word{digits}"),
    };
    (value, digits)
}

async fn play(seed: u64) {
    let Some(mut fixture) = with_key(ProjectFixture::new(&format!("project-masking-{seed}"))).await
    else {
        return;
    };
    let values = PLACES.map(|place| draw_value(seed, place));
    let lines = PLACES.iter().zip(&values).map(|(place, (value, _))| format!("{place}: {value}\n"));
    write_encrypted(&fixture, "vars.yaml", &lines.collect::<String>()).await;
    let with_variable = format!("dsn: 'Host=${{{{ environment }}}};Key={}'", values[3].1);
    write_encrypted(&fixture, "values.yaml", &with_variable).await;

    let rng = &mut Rng(seed);
    let object = rng.one_of(&OBJECTS).replace("VALUE", "${{ vars.data }}");
    let metadata = rng.one_of(&[
        "{name: a, labels: {patched: '${{ vars.label }}'}}",
        "{name: a, labels: {patched: a}, annotations: {a: '${{ vars.label }}'}}",
    ]);
    fixture.write("a.yaml", &format!("{{metadata: {metadata}, {object}}}"));

    let [first, second] = [(); 2].map(|()| rng.one_of(&PIPELINES));
    let fields =
        format!("{{a: {{{{ .Values.a | {first} }}}}, b: {{{{ .Values.dsn | {second} }}}} }}");
    let rest =
        rng.one_of(&["}, data: FIELDS", ", annotations: FIELDS }"]).replace("FIELDS", &fields);
    let template = &format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: b{rest} }}");
    let notes = "{{ .Values.a }} {{ .Values.dsn }}";
    fixture.user.chart(&[("templates/b.yaml", template), ("templates/NOTES.txt", notes)]);
    let deployments = [
        "name: ID-a, manifests: a.yaml, substitute: true, appVersion: '${{ vars.version }}', \
         patches: [{labelSelector: patched, merge: {metadata: {annotations: {b: '${{ vars.patch }}'}}}}]",
        "name: ID-b, chart: chart, values: [values.yaml, {a: '${{ vars.chart }}'}]",
    ];

    let check = async |fixture: &ProjectFixture, line: &str| {
        let output = fixture.run(line).await;
        assert_ne!(output.code, 2, "{output:?}");
        for (place, (_, digits)) in PLACES.iter().zip(&values) {
            assert!(
                !format!("{output:?}").contains(digits),
                "seed {seed}, {place}, {line}: {output:?}"
            );
        }
    };
    fixture.project(&deployments, "vars: [vars.yaml]");
    for line in [
        "render",
        "plan -o json",
        "diff -o markdown --report diff.html",
        "deploy -y --show-diff --report all.html",
        "status -o json",
        "list",
        "history ID-a -e prod -o json",
        "get manifests ID-a -e prod",
        "get values ID-b -e prod -o json",
        "get notes ID-b -e prod",
        "undeploy -y -o json",
    ] {
        check(&fixture, line).await;
    }

    fixture.environment += ", prometheus: {service: 'ID/prometheus:9090/${{ vars.query }}'}, stages: \
                         [{name: all, soak: 1s, checks: [{name: up, min: 1, query: \
                         'up{tenant=\"${{ vars.query }}\"}'}]}]";
    fixture.project(&deployments, "vars: [vars.yaml]");
    for line in [
        "plan -o json",
        "deploy -y --report staged.html",
        "rollout list -o json",
        "rollout status ID-a",
        "rollout status ID-a -o json",
        "rollout report ID-a -o rollout.html",
    ] {
        check(&fixture, line).await;
    }

    let digits = values.map(|(_, digits)| digits).join("|");
    let files = fixture.user.run(&format!("grep -rlE '{digits}' --include='*.html' .")).await;
    assert_eq!((files.code, &*files.out), (1, ""), "seed {seed}");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn no_output_has_an_encrypted_value_wherever_it_lands() {
    futures::future::join_all(seeds(2, 0..4).into_iter().map(play)).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn file_is_refused_if_it_is_damaged_or_cannot_be_masked_and_no_placeholder_names_a_place() {
    let Some(mut fixture) = with_key(ProjectFixture::scripted("project-unpaired", &["east"])).await
    else {
        return;
    };
    fixture.write("a.yaml", &config_map("a", "1"));
    fixture.project(&["name: ID-a, manifests: a.yaml, namespace: '${{ vars.a }}'"], "vars: v.yaml");

    write_encrypted(&fixture, "v.yaml", "a: canary-value\nb: !!binary /u3+7QAAAAI=").await;
    fixture.run("validate").await.ends(2, &[]).notes(&["could not be masked"]);

    write_encrypted(&fixture, "v.yaml", "a: ID\nb_unencrypted: 1").await;
    fixture.run("deploy -y").await.ends(0, &[]);
    fixture.given("sed -i.old 's/b_unencrypted: 1/b_unencrypted: 2/' v.yaml").await;
    fixture.run("validate").await.ends(2, &[]).notes(&["sops cannot decrypt v.yaml"]);

    fixture.given("mkdir app && mv v.yaml.old v.yaml").await;
    fixture.write("app/kustomization.yaml", "configMapGenerator: [{name: a, envs: [a.env]}]");
    write_encrypted(&fixture, "app/a.env", "PHRASE= two words \n").await;
    fixture.run("render app -k app --show-secrets -o json").await.ends(0, &["\" two words \""]);

    fixture.user.set("SOPS_AGE_KEY_FILE", "missing");
    fixture.run("status").await.ends(2, &[]).notes(&["the variable a has no value"]);
}
