//! Finds the references with which a values schema would make helm read a URL or a file. Pure.

use serde_json::Value;

use super::snapshot::Snapshot;
use crate::problem::quoted;

/// The keywords whose values helm loads.
const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];
/// The values of `$schema` that helm knows without loading them, after `json-schema.org/`.
const DRAFTS: [&str; 6] = [
    "schema",
    "draft-04/schema",
    "draft-06/schema",
    "draft-07/schema",
    "draft/2019-09/schema",
    "draft/2020-12/schema",
];

/// A schema that helm must not get.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{} refers to {}, and the planner reads no other documents", quoted(.file), quoted(.target))]
    Reference { file: String, target: String },
    #[error("{} is not JSON: {cause}", quoted(.file))]
    NotJson { file: String, cause: serde_json::Error },
}

/// Checks the schemas of a chart and its subcharts.
pub(crate) fn check(chart: &Snapshot) -> Result<(), Error> {
    let schemas = chart.files().filter(|(path, _)| path.ends_with("values.schema.json"));
    for (file, content) in schemas.filter(|(_, content)| !content.is_empty()) {
        let json = content.strip_prefix("\u{feff}".as_bytes()).unwrap_or(content);
        let schema = serde_json::from_slice(json)
            .map_err(|cause| Error::NotJson { file: file.into(), cause })?;

        if let Some(target) = external_reference(&schema) {
            let target = switchyard_proto::presentable(target);
            return Err(Error::Reference { file: file.into(), target });
        }
    }
    Ok(())
}

fn external_reference(schema: &Value) -> Option<&str> {
    match schema {
        Value::Array(items) => items.iter().find_map(external_reference),
        Value::Object(fields) => fields.iter().find_map(|(key, value)| match value.as_str() {
            Some(target) if REFERENCES.contains(&key.as_str()) && !target.starts_with('#') => {
                Some(target)
            }
            Some(target) if key == "$schema" && !is_known_draft(target) => Some(target),
            _ => external_reference(value),
        }),
        _ => None,
    }
}

fn is_known_draft(url: &str) -> bool {
    let sites = ["http://json-schema.org/", "https://json-schema.org/"];
    let draft = sites.iter().find_map(|site| url.strip_prefix(site));
    draft.is_some_and(|draft| DRAFTS.contains(&draft.strip_suffix('#').unwrap_or(draft)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_accepted(schema: &str) -> bool {
        check(&Snapshot::of(&[("charts/db.tgz/values.schema.json", schema)])).is_ok()
    }

    #[test]
    fn schema_may_refer_only_to_itself() {
        for schema in [
            "",
            "\u{feff}{}",
            r##"{"$schema": "http://json-schema.org/draft-07/schema#", "$ref": "#/$defs/a"}"##,
            r#"{"$id": "https://a.example/b", "properties": {"$ref": {"type": "string"}}}"#,
        ] {
            assert!(is_accepted(schema), "{schema}");
        }

        for schema in [
            r#"{"allOf": [{"$ref": "https://a.example/b.json"}]}"#,
            r#"{"\u0024ref": "file:///etc/passwd"}"#,
            r##"{"$ref": "#", "$ref": "other.json"}"##,
            r#"{"$dynamicRef": "http://localhost/#a"}"#,
            r#"{"$schema": "http://json-schema.org.a.example/schema"}"#,
            r#"{} {"$ref": "other.json"}"#,
        ] {
            assert!(!is_accepted(schema), "{schema}");
        }
    }
}
