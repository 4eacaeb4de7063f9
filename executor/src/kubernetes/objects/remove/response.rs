//! Decides what the response to a DELETE proves. Pure functions.
//!
//! API servers respond with 200 whether the object is gone or only marked for deletion. The body
//! tells them apart:
//!
//! - Gone: a `Status` with the object's UID or, for some kinds such as Services, the object as it
//!   was, with the resource version of its deletion.
//! - Marked, because of finalizers or a grace period: the object with a `deletionTimestamp`.
//!
//! A `Status` is also the response to a second DELETE within the grace period, and other servers
//! than Kubernetes' own may return an object that they delete later. So a response proves that the
//! object is gone only if the DELETE was conditional on a resource version at which the object was
//! not being deleted.

use crate::wire::{Bare, Confirmation, Metadata};

/// Result of a DELETE.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Deleted {
    /// The object is gone, as the response proves.
    Gone,
    /// The DELETE was accepted. `version` is a resource version at which the object still existed
    /// afterwards, if one is known.
    Accepted { version: Option<String> },
    /// The object is gone, and a new one with this UID has its name.
    Recreated(String),
}

/// The response shows neither that the object is gone, nor that it is marked for deletion.
const UNPROVEN: Deleted = Deleted::Accepted { version: None };

/// Returns the state of the object with this UID after a DELETE with this response. `version` is
/// the resource version that the DELETE was conditional on, if it was.
pub(super) fn after(body: &[u8], uid: &str, version: Option<&str>) -> Deleted {
    if let Ok(Confirmation { api_version, kind, status, details }) = serde_json::from_slice(body)
        && (api_version.as_str(), kind.as_str()) == ("v1", "Status")
    {
        return prove_gone(status == "Success" && details.uid == uid, version);
    }

    let Ok(Bare { metadata }) = serde_json::from_slice(body) else { return UNPROVEN };
    match metadata {
        Metadata { uid: returned_uid, .. } if returned_uid != uid => UNPROVEN,
        Metadata { deletion_timestamp: Some(_), resource_version: version, .. } => {
            Deleted::Accepted { version: Some(version) }
        }
        Metadata { finalizers, resource_version, .. } => prove_gone(
            finalizers.is_empty() && version.is_some_and(|version| version != resource_version),
            version,
        ),
    }
}

/// Accepts a response that shows the object as gone only if the DELETE was conditional on a
/// resource version.
fn prove_gone(looks_gone: bool, version: Option<&str>) -> Deleted {
    if looks_gone && version.is_some() { Deleted::Gone } else { UNPROVEN }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEEN: &str = "10";

    fn object(metadata: &str) -> String {
        format!(
            r#"{{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/v1",
                "metadata":{{"name":"a",{metadata}}}}}"#
        )
    }

    fn status(status: &str, uid: &str) -> String {
        let details = format!(r#"{{"name":"a","kind":"configmaps","uid":"{uid}"}}"#);
        format!(
            r#"{{"kind":"Status","apiVersion":"v1","metadata":{{}},
                "status":"{status}","details":{details}}}"#
        )
    }

    #[test]
    fn only_a_response_about_the_object_as_it_was_seen_proves_that_it_is_gone() {
        let marked = || Deleted::Accepted { version: Some("11".into()) };
        let cases = [
            // ConfigMaps, Deployments and most other kinds.
            (status("Success", "u"), Deleted::Gone),
            // Services, service accounts and some others.
            (object(r#""uid":"u","resourceVersion":"11""#), Deleted::Gone),
            (
                object(
                    r#""uid":"u","resourceVersion":"11","deletionTimestamp":"t",
                        "finalizers":["f"]"#,
                ),
                marked(),
            ),
            // A pod with a grace period.
            (object(r#""uid":"u","resourceVersion":"11","deletionTimestamp":"t""#), marked()),
            (status("Success", "other"), UNPROVEN),
            (status("Failure", "u"), UNPROVEN),
            (object(r#""uid":"other","resourceVersion":"11""#), UNPROVEN),
            // A server that deletes it later.
            (object(r#""uid":"u","resourceVersion":"10""#), UNPROVEN),
            (object(r#""uid":"u","resourceVersion":"11","finalizers":["f"]"#), UNPROVEN),
            (
                r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Success"}"#.into(),
                UNPROVEN,
            ),
            (
                r#"{"kind":"Status","apiVersion":"a.example/v1","metadata":{"uid":"other"}}"#
                    .into(),
                UNPROVEN,
            ),
            ("<html>deleted</html>".into(), UNPROVEN),
            (String::new(), UNPROVEN),
        ];
        for (body, wanted) in cases {
            assert_eq!(after(body.as_bytes(), "u", Some(SEEN)), wanted, "{body}");
            let without = if wanted == Deleted::Gone { UNPROVEN } else { wanted };
            assert_eq!(
                after(body.as_bytes(), "u", None),
                without,
                "not conditional on a version: {body}"
            );
        }
    }
}
