//! Waits until an object that was written is served or ready.

use super::{Task, done, listed::Seen, write::Write};
use crate::{
    actions::{Done, Ready},
    kubernetes::objects::{
        Change,
        apply::Applied,
        definition,
        readiness::{self, Awaited},
    },
    mask::Secrets,
    plan::Plan,
    policy::{readiness::Written, responses::classify::Verdict},
};

impl Write {
    /// Waits until the object is served or ready, if that is required. `shared_with` is the other design that it
    /// belongs to.
    pub(super) async fn conclude(
        &self,
        task: &Task<'_>,
        applied: Applied,
        shared_with: Option<&str>,
    ) -> Result<Done, Verdict> {
        let Task { cluster, direct, order, subject, .. } = task;
        let Plan { options, design, .. } = &*self.direct.plan;
        if direct.head.is_definition() {
            order.progress.written();
            definition::served(
                cluster,
                subject.api_version,
                subject.name,
                &direct.manifest,
                &order.stop,
                order.deadline,
            )
            .await?;
            let readiness = options.wait_until_ready.then(Ready::served);
            return Ok(Done { readiness, ..done(subject, applied, Vec::new()) });
        }
        match options.wait_until_ready {
            true => Ok(self.until_ready(task, applied, shared_with.unwrap_or(&design.id)).await),
            false => Ok(done(subject, applied, Vec::new())),
        }
    }

    /// Waits until the object, which carries the mark of the design `design_id`, is ready.
    async fn until_ready(&self, task: &Task<'_>, applied: Applied, design_id: &str) -> Done {
        let Task { cluster, order, subject, .. } = task;
        order.progress.written();
        let masked = |report| {
            let secrets = Secrets::around(&task.direct.manifest, &self.direct.secrets);
            Ready::masked(report, &secrets)
        };
        let awaited = Awaited {
            report: &|report| order.progress.waiting(masked(report)),
            subject: subject.clone(),
            resource: &task.resource,
            design_id,
            written: Written {
                object: serde_json::from_slice(&applied.body).ok(),
                listed: self.direct.seen_before(order.step, task.at).and_then(Seen::object),
                // An attempt whose answer was lost may have made the change.
                is_unchanged: applied.change == Change::Unchanged && order.lost_since.is_none(),
            },
            is_required: self.direct.plan.options.require_ready,
        };
        let report = readiness::until_ready(cluster, awaited, &order.stop, order.deadline).await;
        Done { readiness: Some(masked(report)), ..done(subject, applied, Vec::new()) }
    }
}
