//! Tokens for the state of an object that a dry run or a comparison is based on. Pure.
//!
//! A token covers what decides the effect of applying a manifest: which object it is, whose it is,
//! which fields we own, and the declared fields that differ. It does not cover what a controller
//! writes elsewhere, such as the status, so it stays the same as long as that effect would.

use serde_json::Value;
use sha2::{Digest, Sha256};

use super::compare::{self, Difference};
use crate::{
    mask::Secrets,
    policy::{managed_fields::entries, proof::DESIGN_LABEL},
};

/// Start of the digest's input, so that the format can change.
const FORMAT: &[u8] = b"switchyard observed 1\n";
/// Number of digest bytes in a token.
const LENGTH: usize = 16;

/// Returns the token for an object as a cluster has it; `None` is an object that does not exist.
/// `declared` is the manifest, and `manager` the field manager that applies it. `secrets` is called
/// only if there are differences.
pub(crate) fn token(
    declared: &Value,
    object: Option<&Value>,
    manager: &str,
    secrets: impl FnOnce(&Value) -> Secrets,
) -> String {
    let mut digest = Sha256::new_with_prefix(FORMAT);
    // Each part as JSON in a line of its own, so that no two states have the same input.
    let mut add = |part: &Value| {
        digest.update(part.to_string());
        digest.update("\n");
    };
    if let Some(object) = object {
        let metadata = &object["metadata"];
        add(&metadata["uid"]);
        add(&metadata["deletionTimestamp"]);
        add(&metadata["labels"][DESIGN_LABEL]);
        let own = entries(object).filter(|entry| !manager.is_empty() && entry.manager == manager);
        own.for_each(|entry| add(entry.tree()));
        let differences = compare::all_differences(declared, object);
        let secrets = if differences.is_empty() { Secrets::default() } else { secrets(object) };
        for Difference { path, found, declared: planned } in differences {
            add(&path.into());
            // The digest of a secret would let others test what they guess. The resource version
            // changes with it.
            let is_secret = |value: &Value| {
                let text = value.to_string();
                declared["kind"] == "Secret" || secrets.mask(&text) != text
            };
            add(match found {
                Some(found) if is_secret(found) || is_secret(planned) => {
                    &metadata["resourceVersion"]
                }
                Some(found) => found,
                None => &Value::Null,
            });
        }
    }
    hex::encode(&digest.finalize()[..LENGTH])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(replicas: u32) -> Value {
        json!({
            "metadata": {
                "name": "web",
                "uid": "1",
                "resourceVersion": "7",
                "labels": {"design.meshery.io/id": "shop"},
                "managedFields": [{
                    "manager": "switchyard/shop",
                    "fieldsV1": {"f:spec": {"f:replicas": {}}},
                }],
            },
            "spec": {"replicas": replicas, "added": "by a default"},
            "status": {"ready": 0},
        })
    }

    fn changed(change: impl FnOnce(&mut Value)) -> String {
        let mut object = object(2);
        change(&mut object);
        of(Some(&object))
    }

    fn of(object: Option<&Value>) -> String {
        let declared =
            json!({"kind": "Deployment", "metadata": {"name": "web"}, "spec": {"replicas": 2}});
        token(&declared, object, "switchyard/shop", Secrets::of_value)
    }

    #[test]
    fn token_stays_as_long_as_applying_would_do_the_same() {
        let token = of(Some(&object(2)));
        assert_eq!(token.len(), 2 * LENGTH);
        assert_eq!(changed(|object| object["status"]["ready"] = 2.into()), token);
        assert_eq!(changed(|object| object["metadata"]["resourceVersion"] = "8".into()), token);
        assert_eq!(changed(|object| object["spec"]["added"] = "by somebody".into()), token);
    }

    #[test]
    fn token_changes_with_what_the_response_rests_on() {
        let mut tokens = vec![
            of(None),
            of(Some(&object(2))),
            of(Some(&object(3))),
            of(Some(&object(4))),
            changed(|object| object["metadata"]["uid"] = "2".into()),
            changed(|object| {
                object["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into()
            }),
            changed(|object| object["metadata"]["labels"]["design.meshery.io/id"] = "other".into()),
            changed(|object| object["metadata"]["managedFields"][0]["fieldsV1"] = json!({})),
        ];
        let all = tokens.len();
        tokens.sort_unstable();
        tokens.dedup();
        assert_eq!(tokens.len(), all);
    }

    #[test]
    fn values_that_are_masked_elsewhere_are_not_in_the_token() {
        let map = |value: &str| {
            json!({
                "kind": "ConfigMap",
                "metadata": {"uid": "1", "resourceVersion": "1"},
                "data": {"a": value},
            })
        };
        let known = |_: &Value| Secrets::of_values(["hunter2", "hunter3"]);
        let token = |value: &str| token(&map("other"), Some(&map(value)), "switchyard/shop", known);
        assert_eq!(token("hunter2"), token("hunter3"));
        assert_ne!(token("hunter2"), token("public"));
    }

    #[test]
    fn values_of_secrets_are_not_in_the_token() {
        let secret = |value: &str| {
            json!({
                "kind": "Secret",
                "metadata": {"uid": "1", "resourceVersion": "1"},
                "data": {"a": value},
            })
        };
        let token = |value: &str| {
            token(&secret("MQ=="), Some(&secret(value)), "switchyard/shop", Secrets::of_value)
        };
        assert_eq!(token("Mg=="), token("Mw=="));
    }
}
