//! The JSON Schemas for editors, beside the readers of projects and fleets.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use switchyard_tests::{
    harness::{repository, user::User},
    sandbox::Tool,
};

const WEB: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: web, labels: {a: b}}\n\
                   spec: {containers: [{name: web, image: web}]}\n";
/// Where the user's own keys are.
const FREE: [&str; 4] = ["vars", "labels", "merge", "values"];
/// Only the keys of this deployment are checked, since it is for no environment.
const ELSEWHERE: &str = "/deployments/2/";

fn fleet() -> Value {
    let check = json!({
        "name": "up",
        "query": "up",
        "min": 1,
        "max": 2,
        "onNoData": "pass",
        "maxFailures": 2,
        "after": "1m",
    });
    json!({
        "clusters": [{"name": "east", "labels": {"ring": "one"}}],
        "overrides": [{
            "select": "ring=one",
            "patches": [{
                "target": "Pod/web",
                "labelSelector": "a=b",
                "merge": {"metadata": {"labels": {"c": "d"}}},
            }],
            "images": [{
                "name": "web",
                "newName": "other",
                "newTag": "2",
                "digest": format!("sha256:{}", "0".repeat(64)),
            }],
            "values": [],
        }],
        "stages": [{
            "name": "all",
            "select": "ring",
            "atOnce": "50%",
            "maxFailures": 1,
            "soak": "5m",
            "runTests": false,
            "approval": true,
            "separateApprover": true,
            "checks": [check],
        }],
        "onFailure": "pause",
        "prometheus": {"url": "http://prometheus.example"},
    })
}

fn project() -> Value {
    let mut environment = fleet();
    environment["vars"] = json!([{"waits": true}]);
    json!({
        "name": "platform",
        "vars": {"tag": "1"},
        "mergeVars": true,
        "healthRules": "rules.yaml",
        "inputs": {
            "wipe": {"type": "boolean", "default": false, "env": "WIPE", "description": "Wipes."},
            "ca": {"file": "ca.pem"},
        },
        "environments": {"prod": environment},
        "defaults": {
            "namespace": "shop",
            "createNamespace": true,
            "wait": "${{ vars.waits }}",
            "timeout": "5m",
            "hooks": "never",
            "existing": "share",
            "forceConflicts": true,
            "takeOverManagers": ["helm"],
            "recreateImmutable": true,
            "keepCrdsInUse": true,
            "historyMax": 3,
            "appVersion": "1",
        },
        "deployments": [
            {
                "name": "web",
                "manifests": ["web.yaml"],
                "substitute": true,
                "environments": ["prod"],
                "select": "ring",
                "patches": [],
                "images": [],
            },
            {
                "name": "chart",
                "needs": ["web", {"name": "web", "until": "applied"}],
                "enabled": true,
                "postRenderer": "cat",
                "postRendererArgs": ["-"],
                "chart": "chart",
                "version": "1.0.0",
                "values": [{}],
                "skipCrds": true,
                "dependencyUpdate": false,
                "devel": false,
                "verify": false,
                "keyring": "keys",
                "username": "me",
                "password": "word",
                "plainHttp": true,
                "caFile": "ca.pem",
            },
            {
                "name": "remote",
                "environments": [],
                "chart": "a",
                "repo": "https://charts.example",
                "passCredentials": true,
            },
        ],
    })
}

/// Adds the pointers of all maps that have fixed keys.
fn add_maps(value: &Value, pointer: &str, maps: &mut Vec<String>) {
    for (position, item) in value.as_array().into_iter().flatten().enumerate() {
        add_maps(item, &format!("{pointer}/{position}"), maps);
    }
    let Some(fields) = value.as_object() else { return };
    if !["/environments", "/inputs"].contains(&pointer) {
        maps.push(pointer.to_owned());
    }
    for (key, field) in fields.iter().filter(|(key, _)| !FREE.contains(&key.as_str())) {
        add_maps(field, &format!("{pointer}/{key}"), maps);
    }
}

/// Adds the keys of each map that a schema describes, without their second spellings.
fn add_keys(schema: &Value, all: &mut BTreeSet<BTreeSet<String>>) {
    if let Some(properties) = schema.get("properties").and_then(Value::as_object) {
        all.insert(properties.keys().filter(|key| !key.contains('_')).cloned().collect());
    }
    let inner = schema.as_object().into_iter().flat_map(|fields| fields.values());
    inner.chain(schema.as_array().into_iter().flatten()).for_each(|value| add_keys(value, all));
}

/// `line` reads the file `file.yaml`.
async fn assert_agree(schema: &str, example: Value, line: &str) {
    let schema: Value =
        serde_json::from_str(&repository::read(&format!("docs/schemas/{schema}.json"))).unwrap();
    let validator = jsonschema::validator_for(&schema).unwrap();
    let user = User::new("");
    user.install(Tool::Helm, "helm").await;
    user.write("web.yaml", WEB);
    user.chart(&[]);
    let read = async |document: &Value| {
        user.write("file.yaml", &document.to_string());
        user.run(line).await
    };
    validator.validate(&example).unwrap();
    read(&example).await.ends(0, &["valid"]);

    let mut maps = Vec::new();
    add_maps(&example, "", &mut maps);
    let mut of_readers = BTreeSet::new();
    let mut wrong_values = [json!(7), json!("text"), json!([7]), json!({"a": 7}), json!(true)];
    for pointer in maps {
        let mut unknown = example.clone();
        unknown.pointer_mut(&pointer).unwrap()["qqqqqqqqqq"] = 1.into();
        assert!(!validator.is_valid(&unknown), "{pointer}");
        let refusal = read(&unknown).await;
        let (_, keys) = refusal
            .ends(2, &[])
            .err
            .lines()
            .find_map(|line| line.split_once(" are "))
            .expect(&refusal.err);
        of_readers.insert(keys.split(", ").map(|key| key.trim_matches('`').to_owned()).collect());

        for key in example.pointer(&pointer).unwrap().as_object().unwrap().keys() {
            let field = format!("{pointer}/{key}");
            wrong_values.rotate_left(1);
            let mut changed = wrong_values.iter().map(|value| {
                let mut document = example.clone();
                *document.pointer_mut(&field).unwrap() = value.clone();
                document
            });
            let wrong = changed.find(|document| !validator.is_valid(document)).expect(&field);
            if !field.starts_with(ELSEWHERE) {
                assert_eq!(
                    read(&wrong).await.code,
                    2,
                    "{field}: {}",
                    wrong.pointer(&field).unwrap()
                );
            }
        }
    }
    let mut of_schema = BTreeSet::new();
    add_keys(&schema, &mut of_schema);
    assert_eq!(of_schema, of_readers);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn schema_of_projects_has_the_keys_of_the_reader_and_refuses_nothing_more() {
    assert_agree("project", project(), "switchyard validate --project file.yaml").await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn schema_of_fleets_has_the_keys_of_the_reader_and_refuses_nothing_more() {
    assert_agree("fleet", fleet(), "switchyard validate -f web.yaml --fleet file.yaml").await;
}
