//! Creates the missing namespaces of a design, if the plan asks for that.

use switchyard_service::message;
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout_at},
};

use crate::{
    actions::{
        context::Context,
        shared_map::{self, SharedMap},
        task::namespace_of,
    },
    kubernetes::objects::apply::{self, Patch},
    plan::ClusterIx,
    policy::responses::{
        Failure,
        classify::{self, Subject, Verdict},
    },
};

/// The namespaces that a run has created, by cluster and name.
#[derive(Default)]
pub(super) struct Namespaces(SharedMap<(ClusterIx, String), OnceCell<()>>);

impl Namespaces {
    /// Creates the object's namespace, once for all objects that miss it, and asks for another
    /// attempt.
    pub(super) async fn create(
        &self,
        cx: &Context,
        at: ClusterIx,
        subject: &Subject<'_>,
        deadline: Instant,
        missing: Failure,
    ) -> Verdict {
        let cluster = cx.cluster(at);
        let name = subject.namespace;
        let cell = shared_map::entry(&self.0, (at, name.to_owned()));
        let create = || async {
            let manifest = serde_json::json!({
                "apiVersion": "v1",
                "kind": "Namespace",
                "metadata": {"name": name},
            });
            let (subject, resource) = namespace_of(subject);
            let patch = Patch {
                subject,
                resource: &resource,
                manifest: manifest.to_string().into(),
                known_version: None,
                manager: &cx.manager,
                force: false,
                attempt: 1,
                lost_since: None,
            };
            apply::apply(cluster, &patch, deadline).await.result.map(|_| ())
        };
        // A caller that waits for another one's request waits until its own deadline.
        match timeout_at(deadline, cell.get_or_try_init(create)).await.unwrap_or(Ok(&())) {
            Ok(()) => classify::namespace_created(missing),
            Err(Verdict::Refused(failure)) => Verdict::Refused(Failure {
                message: message!("{}; creating it failed: {}", &missing.message, failure.message),
                ..failure
            }),
            Err(verdict) => verdict,
        }
    }
}
