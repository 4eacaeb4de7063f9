//! The end of the log of the container that has made a hook fail, or keeps a workload from being ready.

use http::{Request, StatusCode};
use kube::client::Body;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use switchyard_proto::references::{self, Kind};
use tokio::time::{Duration, Instant};

use super::{
    Cluster,
    object::{self, Found},
    readiness,
};
use crate::{
    kubernetes::client::discovery::Resource,
    mask::Secrets,
    policy::{
        readiness::pods::{self, Blamed},
        responses::{classify::Subject, failure::Cause},
    },
};

const LINES: usize = 20;
/// Size of what is read, and of what is shown, in bytes.
const MOST_READ: usize = 64 * 1024;
const MOST_SHOWN: usize = 3 * 1024;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Which containers have a log that is worth showing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Of {
    Failed,
    FailedOrRunning,
}

/// Returns the last lines of the log of a workload or Pod, without `secrets` and the values of the Secrets that the pod uses. `None`
/// if there are none, or they may not be read.
pub(crate) async fn end(
    cluster: &Cluster,
    (of, workload): (&Subject<'_>, &Value),
    which: Of,
    secrets: impl FnOnce() -> Secrets,
) -> Option<Cause> {
    let deadline = Instant::now() + TIMEOUT;
    let selector = match (of.api_version, of.kind) {
        ("v1", "Pod") => ["fieldSelector".into(), format!("metadata.name={}", of.name)],
        ("batch/v1", "Job") => ["labelSelector".into(), format!("job-name={}", of.name)],
        _ => ["labelSelector".into(), pods::selector(workload)?],
    };
    let selector = selector.each_ref().map(String::as_str);
    let found = readiness::list(cluster, ["Pod", "pods"], of.namespace, selector, deadline).await?;
    let Blamed { pod, container, has_restarted, .. } =
        pods::to_blame(workload, &found).filter(|it| it.has_failed || which == Of::FailedOrRunning)?;
    let name = pod["metadata"]["name"].as_str()?;
    let core = |plural: &str| Resource { plural: plural.into(), namespaced: true, has_status: false };
    let subject = Subject { api_version: "v1", kind: "Pod", name, ..of.clone() };
    let resource = core("pods");
    let path = format!(
        "{}/log?container={}&tailLines={LINES}&limitBytes={MOST_READ}{}",
        object::path(&subject, &resource),
        utf8_percent_encode(container, NON_ALPHANUMERIC),
        if has_restarted { "&previous=true" } else { "" }
    );
    let request = Request::get(path).body(Body::empty()).ok()?;
    let target = object::target("GET", &subject, &resource, 1);
    let reply = cluster.send(request, &target, deadline).await.ok().filter(|reply| reply.status == StatusCode::OK)?;

    let mut secrets = secrets().and(Secrets::of_value(pod));
    let used = references::of("", "Pod", |key| pod.get(key)).references;
    for name in used.iter().filter(|it| it.kind == Kind::Secret).map(|it| it.name) {
        let subject = Subject { kind: "Secret", name, ..subject.clone() };
        let read = object::read::<Value>(cluster, &subject, &core("secrets"), "application/json", deadline).await;
        if let Ok(Found::There(secret)) = read {
            secrets = secrets.and(Secrets::of_value(&secret));
        }
    }
    let log = String::from_utf8_lossy(&reply.body);
    // A line that was cut may end with a part of a secret value.
    let whole = if reply.body.len() >= MOST_READ { log.rsplit_once('\n')?.0 } else { &log };
    let masked = secrets.mask(whole.trim_end());
    let message = masked[masked.ceil_char_boundary(masked.len().saturating_sub(MOST_SHOWN))..].to_owned();
    let field = format!("pod {name}, container {container}");
    (!message.is_empty()).then(|| Cause { field, reason: "ContainerLog".into(), message })
}
