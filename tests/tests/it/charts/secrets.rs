//! Secrets that are planted in random places appear in no output, while ordinary values do.

use serde_json::{Map, Value, json};
use switchyard_tests::{
    harness::{
        console::{all_pages, visit},
        random::Rng,
        seeds::seeds,
        team::Team,
    },
    sandbox::Tool,
};

const SECRET: &str = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData:\n  \
                      config: {{ toYaml .Values.file | quote }}\n  \
                      {{- toYaml .Values.keys | nindent 2 }}\n";
const SETTINGS: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n\
                        data: {{ toJson .Values.settings }}\n";
const NOTES: &str = "{{ range .Values.notes }}Log in with {{ . }}.\n{{ end }}";
const ORDINARY: [&str; 2] = ["ordinary-value", "4711"];

/// The values of one version of the chart.
#[derive(Clone, Default)]
struct Version {
    /// Entries of the Secret.
    keys: Map<String, Value>,
    /// Settings of a file in the Secret.
    file: Map<String, Value>,
    /// Entries of the ConfigMap.
    settings: Map<String, Value>,
    notes: Vec<String>,
    secrets: Vec<String>,
}

fn random_secret(rng: &mut Rng, length: usize) -> String {
    let letters = b"ABCDEFGHJKLMNPQRSTUVWXYZabcdefghjkmnpqrstuvwxyz23456789";
    let rest = (2..length).map(|_| char::from(*rng.one_of(letters)));
    "Xk".chars().chain(rest).collect()
}

impl Version {
    fn draw(rng: &mut Rng) -> Self {
        let mut version = Self::default();
        version.keys.insert("port".into(), ORDINARY[1].into());
        version.settings.insert("plain".into(), ORDINARY.join(" ").into());
        version.settings.insert("outside".into(), "${{ env.API_TOKEN }}".into());

        for number in 0..6 {
            let key = format!("key{number}");
            let is_in_file = rng.percent(50);
            let shortest = if is_in_file { 8 } else { 6 };
            let length = shortest + rng.below(4) * rng.below(8);
            let secret = random_secret(rng, length);

            let place = if is_in_file { &mut version.file } else { &mut version.keys };
            place.insert(key.clone(), secret.clone().into());
            let repeated =
                rng.one_of(&["", "#", "cli -a # ping", "--auth=#"]).replace('#', &secret);
            version.settings.insert(key, repeated.into());
            if rng.percent(50) {
                version.notes.push(secret.clone());
            }
            version.secrets.push(secret);
        }
        version
    }

    fn values(&self) -> String {
        let Self { keys, file, settings, notes, .. } = self;
        json!({"keys": keys, "file": file, "settings": settings, "notes": notes}).to_string()
    }
}

/// Returns Secrets whose value is under a misspelled or misplaced key.
fn misplaced(secret: &str) -> String {
    let entry = json!({"dsn": secret});
    let manifests = [
        json!({"metadata": {"name": "a"}, "stringdata": entry}),
        json!({"metadata": {"name": "b"}, "spec": {"stringData": entry}}),
        json!({"metadata": {"name": "c", "stringData": entry}}),
    ];
    let document = |mut manifest: Value| {
        manifest["apiVersion"] = "v1".into();
        manifest["kind"] = "Secret".into();
        format!("---\n{manifest}\n")
    };
    manifests.map(document).concat()
}

async fn play(seed: u64) {
    let rng = &mut Rng(seed);
    let team = Team::scripted("planted").await.with_helm(Tool::Helm).await;
    let id = &team.id;
    let user = &team.user;
    user.chart(&[
        ("templates/secret.yaml", SECRET),
        ("templates/settings.yaml", SETTINGS),
        ("templates/NOTES.txt", NOTES),
    ]);
    let project = json!({
        "name": id,
        "environments": {"prod": {"clusters": [{"name": "east"}]}},
        "deployments": [{"name": id, "namespace": id, "chart": "./chart", "values": ["v.yaml"]}],
    });
    user.write("switchyard.yaml", &project.to_string());

    // One value begins in the ConfigMap, and has moved into the Secret in the second version.
    let [moved, of_variable, in_wrong_place] = [(); 3].map(|()| random_secret(rng, 14));
    let mut versions = [Version::draw(rng), Version::draw(rng)];
    versions[0].settings.insert("moved".into(), moved.clone().into());
    versions[1].keys.insert("moved".into(), moved.clone().into());
    versions[1].secrets.push(moved);
    user.write("wrong.yaml", &misplaced(&in_wrong_place));

    let mut secrets = vec![of_variable.clone(), in_wrong_place];
    let mut shown = String::new();
    for version in &versions {
        user.write("v.yaml", &version.values());
        secrets.extend_from_slice(&version.secrets);

        for (arguments, code) in [
            ("render".to_owned(), 0),
            ("diff".into(), 1),
            ("diff -o json".into(), 1),
            ("diff -o markdown".into(), 1),
            ("deploy --dry-run".into(), 0),
            ("deploy --yes".into(), 0),
            (format!("get manifests {id} --revision 1"), 0),
            (format!("get values {id} --revision 1"), 0),
            (format!("get notes {id} --revision 1"), 0),
            (format!("get values {id} -o json"), 0),
            (format!("get notes {id}"), 0),
            (format!("status {id}"), 0),
            ("render other -f wrong.yaml".into(), 0),
        ] {
            let finished =
                user.run(&format!("API_TOKEN={of_variable} switchyard {arguments}")).await;
            finished.ends(code, &[]);
            shown += &checked(
                &secrets,
                &format!("seed {seed}: {arguments}"),
                finished.out + &finished.err,
            );
        }
    }
    for arguments in [format!("rollback {id} --dry-run"), "diff other -f wrong.yaml".into()] {
        let finished = user.run(&format!("switchyard {arguments}")).await;
        checked(&secrets, &format!("seed {seed}: {arguments}"), finished.out + &finished.err);
    }

    let (_console, visitor) = visit(user, &format!("-n {id}")).await;
    for (path, page) in all_pages(&visitor).await {
        checked(&secrets, &format!("seed {seed}: {path}"), page.body);
    }
    assert!(shown.contains(&ORDINARY.join(" ")) && shown.contains("Log in with"), "{shown}");
}

#[track_caller]
fn checked(secrets: &[String], what: &str, output: String) -> String {
    let leaked = secrets.iter().find(|secret| output.contains(*secret));
    assert_eq!(leaked, None, "{what}\n{output}");
    output
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn planted_secrets_appear_in_no_output() {
    for seed in seeds(1, 0..3) {
        play(seed).await;
    }
}

#[tokio::test]
async fn error_of_a_chart_hides_the_secret_values_of_a_file() {
    let team = Team::scripted("secret-in-error").await.with_helm(Tool::Helm).await;
    team.user.chart(&[("templates/a.yaml", "{{ fail (cat .Values.mode .Values.db.password) }}")]);
    team.user.write("v.yaml", "{mode: careful, db: {password: tangerine-walrus}}");

    let failed = team.run("deploy -y --chart chart --values v.yaml").await;
    failed.ends(2, &[]).notes(&["careful [redacted]"]);
}
