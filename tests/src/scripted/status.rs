//! The error responses of a scripted cluster, in the words of a real API server.

use serde_json::{Value, json};

use super::objects::ObjectKey;
use crate::fault::Canned;

pub(super) enum Refusal {
    /// No kind is served at the path.
    NotServed,
    NotFound(ObjectKey),
    AlreadyExists(ObjectKey),
    /// The object is not the one that the request expects, for this reason.
    Conflict(ObjectKey, String),
    /// An operation of a JSON patch has failed.
    PatchRejected,
    /// Only a real API server knows the response, for this reason.
    Unsupported(&'static str),
}

impl From<serde_json::Error> for Refusal {
    fn from(_: serde_json::Error) -> Self {
        Self::Unsupported("the body is not the JSON that its method needs")
    }
}

impl From<Refusal> for Canned {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotServed => Self::status(404).text("404 page not found\n"),
            Refusal::NotFound(key) => {
                let message = format!("{} \"{}\" not found", key.resource, key.name);
                Self::refusal(404, "NotFound", &message, details(&key))
            }
            Refusal::AlreadyExists(key) => {
                let message = format!("{} \"{}\" already exists", key.resource, key.name);
                Self::refusal(409, "AlreadyExists", &message, details(&key))
            }
            Refusal::Conflict(key, why) => {
                let ObjectKey { resource, name, .. } = &key;
                let message =
                    format!("Operation cannot be fulfilled on {resource} \"{name}\": {why}");
                Self::refusal(409, "Conflict", &message, details(&key))
            }
            Refusal::PatchRejected => {
                let message = "the server rejected our request due to an error in our request";
                Self::refusal(422, "Invalid", message, json!({}))
            }
            Refusal::Unsupported(why) => Self::refusal(501, "NotImplemented", why, Value::Null),
        }
    }
}

/// Returns the `details` of a status about an object.
pub(super) fn details(key: &ObjectKey) -> Value {
    match key.resource.split_once('.') {
        Some((plural, group)) => json!({"name": key.name, "group": group, "kind": plural}),
        None => json!({"name": key.name, "kind": key.resource}),
    }
}
