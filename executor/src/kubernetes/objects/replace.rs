//! Replaces all values of an object, whoever manages its fields.

use http::StatusCode;
use serde_json::{Map, Value, json};

use super::metadata::MetadataPatcher;
use crate::policy::responses::classify::{self, Verdict};

impl MetadataPatcher<'_> {
    /// Turns the object `now` into `target`, and returns the result; `None` if the object is no
    /// longer `now`. This is a patch, since credentials that may apply need not have the right to
    /// update.
    pub(crate) async fn replace(
        &self,
        now: &Value,
        target: &Value,
    ) -> Result<Option<Value>, Verdict> {
        let Self { cluster, subject, instance, .. } = *self;
        let mut patch = merge_patch(now, target);
        patch["metadata"]["resourceVersion"] = now["metadata"]["resourceVersion"].clone();

        let reply = self.merge(&instance.manager, &patch).await?;
        match reply.status {
            StatusCode::OK => serde_json::from_slice(&reply.body)
                .map_err(|_| classify::unexpected_response(subject, "it is not an object")),
            StatusCode::CONFLICT => Ok(None),
            _ => {
                Err(reply.classify(subject, &cluster.secrets_around(target.to_string().as_bytes())))
            }
        }
    }
}

/// Returns the JSON merge patch (RFC 7386) from one value to another.
fn merge_patch(from: &Value, to: &Value) -> Value {
    let (Some(from), Some(to)) = (from.as_object(), to.as_object()) else { return to.clone() };

    let removed =
        from.keys().filter(|key| !to.contains_key(*key)).map(|key| (key.clone(), json!(null)));
    let changed = to.iter().filter(|(key, value)| from.get(*key) != Some(value));
    let changed = changed.map(|(key, value)| {
        (key.clone(), merge_patch(from.get(key).unwrap_or(&Value::Null), value))
    });
    removed.chain(changed).collect::<Map<_, _>>().into()
}
