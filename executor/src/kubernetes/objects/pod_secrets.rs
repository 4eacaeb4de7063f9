//! The secret values that a container may have written to its log or its status.

use std::time::SystemTime;

use serde_json::Value;
use switchyard_proto::references::{self, Kind};
use tokio::time::Instant;

use super::{Cluster, object};
use crate::{
    mask::Secrets,
    policy::{managed_fields, responses::Reason},
    wire::metadata_field,
};

/// A Secret whose values are not known, so that they cannot be masked.
#[derive(Debug, thiserror::Error)]
#[error("it may hold a value of the Secret {name}, which {cause}")]
pub(super) struct UnknownSecret {
    name: String,
    cause: UnknownSecretCause,
}

#[derive(Debug, thiserror::Error)]
enum UnknownSecretCause {
    #[error("no longer exists")]
    Gone,
    #[error("the credentials may not read")]
    Forbidden,
    #[error("could not be read")]
    Unreadable,
    #[error("has changed since the container started")]
    Changed,
}

/// Returns the secrets to mask in a container's output: the values that the Secrets of its pod have
/// had `since` the container started, and all that is masked in any text about the pod. The error
/// says why some values are not known; then none of the output may be shown.
pub(super) async fn of(
    cluster: &Cluster,
    pod: &Value,
    since: Option<SystemTime>,
    deadline: Instant,
) -> Result<Secrets, UnknownSecret> {
    let mut secrets = cluster.secrets_around(pod.to_string().as_bytes());

    let mut spec = pod["spec"].clone();
    // Only the kubelet sees image pull secrets.
    spec.as_object_mut().and_then(|spec| spec.shift_remove("imagePullSecrets"));
    let used = references::of("", "Pod", |_| Some(&spec)).references;

    let namespace = metadata_field(pod, "namespace");

    for reference in used.iter().filter(|reference| reference.kind == Kind::Secret) {
        let name = reference.name;
        let unknown = |cause| UnknownSecret { name: name.to_owned(), cause };
        let read =
            object::read_built_in::<Value>(cluster, object::SECRET, namespace, name, deadline)
                .await;
        let present = match read {
            Ok(Some(secret)) => secret,
            Ok(None) if reference.is_optional => continue,
            Ok(None) => return Err(unknown(UnknownSecretCause::Gone)),
            Err(verdict) if verdict.failure().reason == Reason::Forbidden => {
                return Err(unknown(UnknownSecretCause::Forbidden));
            }
            Err(_) => return Err(unknown(UnknownSecretCause::Unreadable)),
        };

        let versions: Vec<_> =
            cluster.former_secret(namespace, name).into_iter().chain([present]).collect();
        if since.is_some_and(|since| versions.iter().all(|version| written(version) > Some(since)))
        {
            return Err(unknown(UnknownSecretCause::Changed));
        }

        secrets = versions.iter().map(Secrets::of_value).fold(secrets, Secrets::and);
    }
    Ok(secrets)
}

/// Returns when the values of a Secret may last have been written.
fn written(secret: &Value) -> Option<SystemTime> {
    let of_values = managed_fields::entries(secret)
        .filter(|entry| entry.has(&["data"]) || entry.has(&["stringData"]));
    let created = metadata_field(secret, "creationTimestamp");
    humantime::parse_rfc3339(of_values.map(|entry| entry.time).fold(created, Ord::max)).ok()
}
