//! Waits until a CustomResourceDefinition is served, since its objects cannot be written
//! before.
//!
//! The condition `Established` is not enough: the API server sets it before its discovery lists the
//! kind, and other replicas lag. So discovery is checked too.

use backon::Retryable as _;
use http::{Request, StatusCode};
use itertools::Itertools as _;
use kube::client::Body;
use tokio::time::{Duration, Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Cluster;
use crate::{
    kubernetes::client::{RequestTarget, discovery},
    mask::Unmasked,
    pauses,
    policy::responses::{
        Failure, Reason,
        classify::{NoResponse, Verdict},
    },
    wire::crd::{WrittenCrd, WrittenCrdSpec},
};

/// Pauses between reads. Most CRDs are served within 100 ms.
const BACKOFF: backon::ExponentialBuilder =
    pauses::doubling(Duration::from_millis(20), Duration::from_secs(1));
/// Size in bytes from which discovery is polled before a CRD is read. Reading half a
/// megabyte costs an API server 100 ms of CPU time, which it needs to establish the CRD.
const LARGE: usize = 32 * 1024;
/// Pause between these polls, and their time limit: only a read shows that a CRD is
/// rejected.
const DISCOVERY_PAUSE: Duration = Duration::from_millis(40);
const DISCOVERY_LIMIT: Duration = Duration::from_secs(10);

impl WrittenCrd {
    /// Returns the reasons that the API server gives, such as a `caBundle` that has not been filled
    /// in yet.
    fn why_not_established(&self, render: impl Fn(&Unmasked) -> String) -> String {
        let reasons = self.status.find("Established", "False").into_iter();
        let reasons = reasons.chain(self.status.find("NonStructuralSchema", "True"));
        let reasons = reasons.filter(|condition| !condition.message.is(""));
        let reasons = reasons
            .map(|condition| {
                format!("{}: {}", render(&condition.reason), render(&condition.message))
            })
            .join("; ");

        if reasons.is_empty() {
            "it is not established".into()
        } else {
            format!("it is not established ({reasons})")
        }
    }
}

/// Waits until the cluster serves the kind of the CRD `name`, which was written from
/// `manifest`, or reports that it never will. If `stop` is cancelled, the result is unknown.
pub(crate) async fn served(
    cluster: &Cluster,
    api_version: &str,
    name: &str,
    manifest: &[u8],
    stop: &CancellationToken,
    deadline: Instant,
) -> Result<(), Verdict> {
    let wait = until_served(cluster, api_version, name, manifest, deadline);
    match stop.run_until_cancelled(wait).await {
        Some(served) => served.map_err(Verdict::Refused),
        None => {
            let text = format!(
                "{name} was stored on cluster {}; the run was stopped before it was served",
                cluster.name
            );
            Err(Verdict::Unknown(Failure::new(Reason::Cancelled, text)))
        }
    }
}

/// Reports whether the cluster serves the kind of a CRD that a list has shown.
pub(crate) async fn is_served(cluster: &Cluster, listed: &WrittenCrd, deadline: Instant) -> bool {
    matches!(look(cluster, listed, deadline).await, Ok(None))
}

/// Waits until discovery lists the kind of a CRD, but leaves at least half of the time for reading
/// the CRD.
async fn until_discovered(cluster: &Cluster, manifest: &[u8], deadline: Instant) {
    let Ok(WrittenCrd { spec, .. }) = serde_json::from_slice(manifest) else { return };
    let Some(version) = spec.versions.iter().find(|version| version.served) else { return };
    let api_version = format!("{}/{}", spec.group, version.name);

    let now = Instant::now();
    let end = now + (deadline.saturating_duration_since(now) / 2).min(DISCOVERY_LIMIT);
    (|| cluster.find(&api_version, &spec.names.kind, Instant::now(), end))
        .retry(pauses::until(end, pauses::constant(DISCOVERY_PAUSE)))
        .await
        .ok();
}

async fn until_served(
    cluster: &Cluster,
    api_version: &str,
    name: &str,
    manifest: &[u8],
    deadline: Instant,
) -> Result<(), Failure> {
    let path = format!("{}/customresourcedefinitions/{name}", discovery::root(api_version));
    let target = RequestTarget {
        method: "GET",
        resource: "customresourcedefinitions",
        api_version,
        kind: "CustomResourceDefinition",
        name,
        ..RequestTarget::default()
    };
    let began = Instant::now();

    // The cached discovery of the group may be from before the write. The name of a CRD is
    // `plural.group`.
    if let Some((_, group)) = name.split_once('.') {
        cluster.forget_group(group);
    }
    if manifest.len() >= LARGE {
        until_discovered(cluster, manifest, deadline).await;
    }

    let mut pauses = pauses::until(deadline, BACKOFF);
    let mut not_yet = String::new();
    loop {
        let request = Request::get(&path).body(Body::empty());
        let request =
            request.map_err(|error| Failure::new(Reason::ManifestInvalid, error.to_string()))?;
        not_yet = match cluster.send(request, &target, deadline).await {
            // The reason seen before the deadline is more useful than the timeout.
            Err(NoResponse::Silent(_)) if !not_yet.is_empty() => not_yet,
            Err(why) => why.to_string(),
            Ok(reply) if reply.status != StatusCode::OK => {
                format!("the API server answered {}", reply.status)
            }
            Ok(reply) => {
                let crd: WrittenCrd = serde_json::from_slice(&reply.body).map_err(|_| {
                    Failure::new(
                        Reason::UnexpectedAnswer,
                        "the answer is not a CustomResourceDefinition",
                    )
                })?;
                match look(cluster, &crd, deadline).await? {
                    None => return Ok(()),
                    Some(why) => why,
                }
            }
        };

        let Some(pause) = pauses.next() else {
            return Err(Failure::new(
                Reason::DefinitionNotServed,
                format!(
                    "{name} was stored on cluster {} but is not served after {:.1?}: {not_yet}",
                    cluster.name,
                    began.elapsed()
                ),
            ));
        };
        sleep(pause).await;
    }
}

/// Returns the reason why the CRD is not served yet; `None` if it is served.
async fn look(
    cluster: &Cluster,
    crd: &WrittenCrd,
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    let name = &cluster.name;
    if crd.metadata.deletion_timestamp.is_some() {
        let text = format!(
            "the definition is being deleted on cluster {name}; deploy again when it is gone"
        );
        return Err(Failure::new(Reason::BeingDeleted, text));
    }
    if let Some(condition) = crd.status.find("NamesAccepted", "False") {
        let text = format!(
            "cluster {name} stored the definition but will not serve it: {}",
            cluster.render(&condition.message)
        );
        return Err(Failure::new(Reason::DefinitionRejected, text));
    }
    if crd.status.find("Established", "True").is_none() {
        return Ok(Some(crd.why_not_established(|text| cluster.render(text))));
    }

    let WrittenCrdSpec { group, names, versions, .. } = &crd.spec;
    for version in versions.iter().filter(|version| version.served) {
        let api_version = format!("{group}/{}", version.name);
        // Discovery cached before now may be older than the CRD.
        let now = Instant::now();
        if cluster.find(&api_version, &names.kind, now, deadline).await.is_err() {
            return Ok(Some(format!(
                "discovery does not list {} in {api_version} yet",
                names.kind
            )));
        }
    }

    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mask::Secrets;

    #[test]
    fn why_a_crd_is_not_established_is_reported_in_the_api_servers_words() {
        let text = r#"{"status":{"conditions":[{"type":"Established","status":"False",
            "reason":"InvalidCABundle",
            "message":"The conversion webhook's caBundle is invalid"}]}}"#;
        let crd: WrittenCrd = serde_json::from_str(text).unwrap();
        let wanted =
            "it is not established (InvalidCABundle: The conversion webhook's caBundle is invalid)";
        let render = |text: &Unmasked| Secrets::default().render(text);
        assert_eq!(crd.why_not_established(render), wanted);
        assert_eq!(WrittenCrd::default().why_not_established(render), "it is not established");
    }

    #[test]
    fn crd_of_the_first_moment_is_readable() {
        let text = r#"{"metadata":{},"spec":{"group":"a","names":{"kind":"B"},"versions":null},
            "status":{"conditions":null}}"#;
        let crd: WrittenCrd = serde_json::from_str(text).unwrap();
        assert!(crd.status.find("Established", "True").is_none());
        assert!(crd.spec.versions.is_empty());
    }
}
