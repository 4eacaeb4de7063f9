//! Reads the values that the plan's Secrets have before a run, so that a diff masks them where
//! other objects repeat them.

use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::time::Instant;

use super::{AT_ONCE, Inventory};
use crate::{
    actions::context::Context,
    kubernetes::{
        client::discovery::Resource,
        objects::object::{self},
    },
    plan::{ClusterIx, Work},
};

impl Inventory {
    /// Reads those that no list has shown, such as Secrets that the run adopts. The first call for
    /// a cluster does it.
    pub(in crate::actions) async fn read_secrets(
        &self,
        cx: &Context,
        at: ClusterIx,
        deadline: Instant,
    ) {
        let read_all = async || {
            let cluster = cx.cluster(at);
            let resource = &Resource::namespaced("secrets");
            let mut reads = Vec::new();
            for (ix, step) in cx.plan.steps.iter_enumerated() {
                let Some(secret) = step
                    .work_on(at)
                    .and_then(Work::object_or_hook)
                    .filter(|object| object.head.is_secret())
                else {
                    continue;
                };
                let read = async move {
                    if self.seen(cx, (ix, at), deadline).await.is_none()
                        && let Ok(Some(found)) = object::read_whole(
                            cluster,
                            &cx.subject(secret, cluster),
                            resource,
                            deadline,
                        )
                        .await
                    {
                        cx.secrets.add_former(&cluster.name, &found);
                    }
                };
                reads.push(read.boxed());
            }
            stream::iter(reads).buffer_unordered(AT_ONCE).count().await;
        };
        self.secrets_read[at].get_or_init(read_all).await;
    }
}
