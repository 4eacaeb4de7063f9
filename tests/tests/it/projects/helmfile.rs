//! helmfile judges the values and the order of random projects.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use switchyard_tests::{
    harness::{random::Rng, seeds::seeds, user::User},
    prerequisites::Prerequisite,
    sandbox::{Tool, helmfile},
};

/// Stands for a variable of the environment until the files are written.
const VARIABLE: &str = "VARIABLE";
const TEMPLATE: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: {{ .Release.Name }} }\n\
                        data:\n  values: {{ .Values | toJson | b64enc }}\n";

fn value(rng: &mut Rng, depth: usize) -> Value {
    match rng.below(if depth < 2 { 9 } else { 6 }) {
        0 => json!(rng.below(100)),
        1 => json!(rng.percent(50)),
        2 => json!(rng.one_of(&["1.10", "yes", "a: b", "", "é"])),
        3 => json!(format!("at-{VARIABLE}")),
        4 => (0..rng.below(3)).collect(),
        5 => Value::Null,
        _ => map(rng, depth + 1),
    }
}

fn map(rng: &mut Rng, depth: usize) -> Value {
    Value::from_iter(
        (0..1 + rng.below(3))
            .map(|_| (*rng.one_of(&["a", "b", "c"]), value(rng, depth)))
            .collect::<Vec<_>>(),
    )
}

/// Writes the same releases as a project and as a helmfile, and returns their number.
fn write(user: &User, rng: &mut Rng) -> usize {
    let for_us = |value: &Value| value.to_string().replace(VARIABLE, "${{ vars.domain }}");
    let for_helmfile = |value: &Value| value.to_string().replace(VARIABLE, "{{ .Values.domain }}");
    let count = 3 + rng.below(3);
    let mut releases = Vec::new();
    for number in 0..count {
        let mut values = Vec::new();
        for position in 0..rng.below(4) {
            let own = map(rng, 0);
            let file = format!("values-{number}-{position}.EXTENSION");
            user.write(&file.replace("EXTENSION", "yaml"), &for_us(&own));
            user.write(&file.replace("EXTENSION", "gotmpl"), &for_helmfile(&own));
            values.push(if rng.percent(50) { own } else { file.into() });
        }
        let needs: Vec<_> =
            (0..number).filter(|_| rng.percent(40)).map(|need| format!("r{need}")).collect();
        let release = json!({
            "name": format!("r{number}"),
            "chart": "./chart",
            "needs": needs,
            "values": values,
        });
        releases.insert(rng.below(number + 1), release);
    }
    user.chart(&[
        ("templates/values.yaml", TEMPLATE),
        ("values.yaml", "{a: {a: 1, b: [1, 2]}, c: default}"),
    ]);
    let environment = json!({"clusters": [{"name": "east"}], "vars": {"domain": "prod.example"}});
    let project = json!({
        "name": "p",
        "vars": {"domain": "other"},
        "environments": {"prod": environment},
        "deployments": releases,
    });
    user.write("switchyard.yaml", &for_us(&project).replace("EXTENSION", "yaml"));
    let environments = "environments: {prod: {values: [{domain: other}, {domain: prod.example}]}}";
    let releases = for_helmfile(&releases.into()).replace("EXTENSION", "gotmpl");
    user.write("helmfile.yaml.gotmpl", &format!("{environments}\n---\nreleases: {releases}\n"));
    count
}

/// Returns the values of each release in some manifests.
fn values_in(manifests: &str) -> BTreeMap<String, String> {
    let after = |document: &str, key: &str| {
        let (_, rest) = document.split_once(key)?;
        Some(rest.split_whitespace().next()?.trim_matches('"').to_owned())
    };
    manifests
        .split("kind: ConfigMap")
        .filter_map(|document| after(document, "name: ").zip(after(document, " values: ")))
        .collect()
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn values_order_and_needs_of_a_part_are_those_of_helmfile() {
    if !Prerequisite::Helmfile.is_met() {
        return Prerequisite::Helmfile.skip();
    }
    for seed in seeds(1, 0..3) {
        let user = User::new("");
        user.install(Tool::Helm, "helm").await;
        let mut rng = Rng(seed);
        let count = write(&user, &mut rng);
        let judge = async |line: &str| {
            let output = user
                .run(&format!("{} -e prod {line}", helmfile::program().unwrap().display()))
                .await;
            output.ends(0, &[]).out.clone()
        };
        let ours = async |line: &str| user.run(&format!("switchyard {line}")).await;
        let rendered = async |flags: &str| -> BTreeMap<String, String> {
            let objects = ours(&format!("render --offline --show-secrets -o json {flags}"))
                .await
                .ends(0, &[])
                .json();
            let text = |value: &Value| value.as_str().unwrap().to_owned();
            objects
                .iter()
                .map(|line| (text(&line["deployment"]), text(&line["object"]["data"]["values"])))
                .collect()
        };

        let wanted = values_in(&judge("template --skip-deps").await);
        assert_eq!(wanted.len(), count, "seed {seed}");
        assert_eq!(rendered("").await, wanted, "seed {seed}");

        let groups = judge("show-dag").await;
        let rows = groups
            .lines()
            .skip(1)
            .map(|line| line.split_whitespace().collect::<Vec<_>>())
            .filter(|row| row.len() > 1);
        let wanted: BTreeMap<_, usize> =
            rows.map(|row| (row[1].to_owned(), row[0].parse().unwrap())).collect();
        let mut layers = BTreeMap::new();
        for line in
            ours("plan -o json").await.json().iter().filter(|line| line.get("needs").is_some())
        {
            // This fails if a deployment comes before one of its needs.
            let before = line["needs"]
                .as_array()
                .unwrap()
                .iter()
                .map(|need| layers[need.as_str().unwrap()])
                .max();
            layers.insert(line["deployment"].as_str().unwrap().to_owned(), before.unwrap_or(0) + 1);
        }
        assert_eq!(layers, wanted, "seed {seed}");

        let last = count - 1;
        let wanted =
            judge(&format!("-l name=r{last} template --skip-deps --include-transitive-needs"))
                .await;
        assert_eq!(
            rendered(&format!("--only r{last} --with-dependencies")).await,
            values_in(&wanted),
            "seed {seed}"
        );
    }
}
