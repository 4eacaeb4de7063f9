//! The planner's table of Kubernetes' own schemas, against the OpenAPI document of an API server.
//!
//! With `SWITCHYARD_SWAGGER=FILE` the table is first written from that file,
//! `api/openapi-spec/swagger.json` of a Kubernetes release.

use std::{collections::BTreeMap, env, fs};

use serde_json::{Map, Value, json};
use switchyard_tests::harness::{
    clusters::cluster_with_controllers,
    repository::{read, root},
};

const TABLE: &str = "planner/src/manifest/schemas.json";

/// How a patch is merged into a field.
const OF_PATCHES: [&str; 2] = ["x-kubernetes-patch-strategy", "x-kubernetes-patch-merge-key"];

/// Returns the fields and types of all kinds in an OpenAPI 2 document.
fn table(document: &Value) -> BTreeMap<String, Value> {
    let definitions = document["definitions"].as_object().unwrap();
    let mut table = BTreeMap::new();
    let mut open = Vec::new();
    for (name, schema) in definitions.iter().filter(|(name, _)| name.starts_with("io.k8s.")) {
        let is_object = schema["properties"]["metadata"]["$ref"]
            .as_str()
            .is_some_and(|reference| reference.ends_with(".ObjectMeta"));
        if let (true, Some([kind])) =
            (is_object, schema["x-kubernetes-group-version-kind"].as_array().map(Vec::as_slice))
        {
            let [group, version, kind] =
                ["group", "version", "kind"].map(|key| kind[key].as_str().unwrap());
            let key = format!("{group}/{version} {kind}");
            table.insert(
                key.trim_start_matches('/').to_owned(),
                reduced(&json!({"$ref": name}), &mut open),
            );
        }
    }
    while let Some(name) = open.pop() {
        table.entry(short(&name)).or_insert_with(|| reduced(&definitions[&name], &mut open));
    }
    table
}

fn short(name: &str) -> String {
    let parts: Vec<_> = name.split('.').collect();
    parts[parts.len() - 3..].join(".")
}

/// Leaves out descriptions, and the status, which no manifest sets. Adds the definitions that it
/// refers to to `open`.
fn reduced(schema: &Value, open: &mut Vec<String>) -> Value {
    let mut reduced = type_of(schema, open);
    for key in OF_PATCHES.into_iter().filter(|key| schema.get(key).is_some()) {
        reduced[key] = schema[key].clone();
    }
    reduced
}

fn type_of(schema: &Value, open: &mut Vec<String>) -> Value {
    match schema["$ref"].as_str().map(|reference| reference.trim_start_matches("#/definitions/")) {
        Some(name) if name.ends_with(".Quantity") => return json!({}),
        Some(name) if name.ends_with(".IntOrString") => {
            return json!({"x-kubernetes-int-or-string": true});
        }
        Some(name) => {
            open.push(name.to_owned());
            return json!({"$ref": short(name)});
        }
        None => {}
    }
    let mut out = Map::new();
    out.extend(schema.get("type").map(|schema_type| ("type".into(), schema_type.clone())));
    out.extend((schema["format"] == "byte").then(|| ("format".into(), "byte".into())));
    for key in ["items", "additionalProperties"] {
        out.extend(schema.get(key).map(|subschema| (key.into(), reduced(subschema, open))));
    }
    if let Some(properties) = schema["properties"].as_object() {
        let is_status =
            |key: &str| key == "status" && schema.get("x-kubernetes-group-version-kind").is_some();
        let each = properties.iter().map(|(key, property)| {
            (key.clone(), if is_status(key) { json!({}) } else { reduced(property, open) })
        });
        out.insert("properties".into(), each.collect());
    }
    out.into()
}

#[tokio::test]
async fn table_knows_every_field_of_the_api_server_with_its_type() {
    if let Some(file) = env::var_os("SWITCHYARD_SWAGGER") {
        let table = table(&serde_json::from_slice(&fs::read(file).unwrap()).unwrap());
        let lines: Vec<_> =
            table.iter().map(|(key, schema)| format!("{}:{schema}", json!(key))).collect();
        fs::write(root().join(TABLE), format!("{{\n{}\n}}\n", lines.join(",\n"))).unwrap();
    }
    let ours: Value = serde_json::from_str(&read(TABLE)).unwrap();
    let api = cluster_with_controllers().await.api().await;
    let served = table(&api.send("GET", "/openapi/v2", &Value::Null).await.unwrap());
    assert!(served.len() > 300, "{}", served.len());

    // A definition may have been renamed, so both tables are walked from the kinds on.
    let mut open: Vec<_> = served
        .iter()
        .filter(|entry| entry.0.contains(' '))
        .map(|(key, schema)| (key.clone(), schema, &ours[key]))
        .collect();
    let mut seen = Vec::new();
    let mut wrong = Vec::new();
    while let Some((path, mut theirs, mut known)) = open.pop() {
        if OF_PATCHES.iter().any(|key| theirs[key] != known[key]) {
            wrong.push(format!("patches of {path}"));
        }
        if let (Some(their_name), Some(name)) = (theirs["$ref"].as_str(), known["$ref"].as_str()) {
            if seen.contains(&(their_name, name)) {
                continue;
            }
            seen.push((their_name, name));
            theirs = &served[their_name];
            known = &ours[name];
        }
        if known.is_null() || theirs["type"] != known["type"] {
            wrong.push(path);
            continue;
        }
        let fields = theirs["properties"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, property)| (key.as_str(), property, &known["properties"][key]));
        let inner = ["items", "additionalProperties"]
            .into_iter()
            .filter_map(|key| Some((key, theirs.get(key)?, &known[key])));
        open.extend(
            fields
                .chain(inner)
                .map(|(key, theirs, known)| (format!("{path}.{key}"), theirs, known)),
        );
    }
    assert_eq!(wrong, [""; 0]);
}
