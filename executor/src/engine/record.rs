//! What a run adds to the record of its clusters: its plan as a revision, while it works, and how
//! it has ended.
//!
//! Nothing here fails a run, since its objects are what counts. What cannot be recorded is a
//! warning.

mod clean_up;
pub(super) mod helm;
mod store;
mod workloads;

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::future::{OptionFuture, join_all};
use switchyard_proto::v1::DeploymentState;
use switchyard_service::{
    message,
    message::{UserMessage, options::WITHOUT_REVISIONS},
};
use tokio::time::{Instant, timeout_at};

use self::{
    store::{Decoded, Drafts, RevisionWriteAttempt, WrittenRevisions},
    workloads::PlannedWorkloads,
};
use super::{child::FOLLOWED_BY, intake::Accepted};
use crate::{
    actions::ClusterHandle,
    kubernetes::{
        locks::{Locks, record::ClusterDeploymentRecord},
        objects::lease,
    },
    plan::{ClusterIx, Clusters, Plan, StepIx},
    policy::{
        deployment::{
            Deployment, DeploymentResult,
            acknowledged::ComponentAcknowledgement,
            adapter_components::AdapterComponents,
            objects::{self, CompressedObjectList},
            revisions::Revision,
        },
        request::RecordedRequest,
        responses::{Failure, Reason, capped},
        resume::ResumeState,
    },
    run::driver::RunEnding,
};

/// Time limit for the requests beside the run, and for those at its end.
const BESIDE: Duration = Duration::from_secs(30);
const AT_THE_END: Duration = Duration::from_secs(10);

/// What a run has to record.
#[derive(Default)]
pub(super) struct Recording {
    pub(super) deployments: Clusters<Deployment>,
    /// `None` unless the plan is to become a revision.
    drafts: Option<Drafts>,
    /// Whether the credentials for the clusters are the caller's, so that the clusters know who
    /// that is.
    asks_clusters: bool,
    /// Set if the run only rolls another one back: what was recorded before that one.
    restores: Option<HashMap<ClusterIx, Deployment>>,
}

/// The revision on each cluster, or why it could not be stored; `None` where there is to be none.
pub(super) type RevisionWriteResults = Arc<Vec<Option<Result<WrittenRevisions, Failure>>>>;

/// Returns what a run says of its deployment on each cluster when it begins.
pub(super) fn deployments(
    Accepted { plan, start, origin, .. }: &Accepted,
    sites: &Clusters<ClusterHandle>,
    run_id: &str,
    caller: &str,
) -> Clusters<Deployment> {
    let time = lease::record::now();
    let mut deployments = plan.by_design(|at| {
        let names_no_namespace = !plan.is_empty_for(at)
            && plan.objects_of(at).all(|object| object.head.metadata.namespace.is_none());
        // If no object names a namespace, only the list of objects can show that two runs with
        // different default namespaces work on the same ones, as they do with cluster-scoped
        // objects.
        let objects = if names_no_namespace {
            CompressedObjectList::pack(&objects::of_plan(plan, at))
        } else {
            None
        };
        Deployment {
            labels: start.labels.clone().into_iter().collect(),
            caller: caller.to_owned(),
            run: run_id.to_owned(),
            time: time.clone(),
            objects,
            through_adapters: AdapterComponents::of_plan(plan, at),
            ..Deployment::of(plan, at)
        }
    });

    // Each cluster has its own clock.
    for (deployment, site) in deployments.iter_mut().zip(sites) {
        let known = origin.as_ref().zip(site.cluster.clock_offset());
        deployment.request =
            known.map(|(origin, offset)| RecordedRequest::new(origin, run_id, offset));
    }
    deployments
}

impl Recording {
    pub(super) fn new(Accepted { plan, parts, .. }: &Accepted, asks_clusters: bool) -> Self {
        let is_revision = plan.is_revision() && !plan.dry_run;
        let drafts =
            if is_revision { parts.clone().map(|parts| Drafts::new(plan, parts)) } else { None };
        Self { drafts, asks_clusters, ..Self::default() }
    }

    /// Has a run that only rolls another one back restore the record too, and store no revision.
    pub(super) fn follow(&mut self, earlier: &ResumeState) {
        if earlier.reverts.is_some() {
            self.restores = Some(earlier.former_records.clone());
            self.drafts = None;
        }
    }

    /// Stores the plan on the clusters that do not have it.
    pub(super) async fn store(&self, plan: &Plan, locks: &Locks) -> RevisionWriteResults {
        let deadline = Instant::now() + BESIDE;
        let decoded = &Decoded::default();
        let on = async |(at, record): (usize, &Option<ClusterDeploymentRecord>)| {
            if plan.tests() {
                return None;
            }
            let record = record.as_ref()?;
            let user = OptionFuture::from(self.asks_clusters.then(|| record.cluster.user()));
            let attempt = RevisionWriteAttempt {
                plan,
                decoded,
                at: at.into(),
                record,
                deadline,
                is_last: false,
            };
            tokio::join!(self.store_on(attempt), user).0
        };
        let mut all = Vec::new();
        for record in locks.records.iter().enumerate() {
            all.push(on(record));
        }
        Arc::new(join_all(all).await)
    }

    /// Does the part of [`store`](Self::store) that takes processor time, for the first cluster.
    /// Most others get the same steps.
    pub(super) async fn prepare(&self, plan: &Plan, locks: &Locks) {
        if let (Some(drafts), Some(Some(record))) = (&self.drafts, locks.records.first()) {
            drafts.prepare(plan, &Decoded::default(), 0.into(), record.former.as_ref()).await.ok();
        }
    }

    async fn store_on(
        &self,
        attempt: RevisionWriteAttempt<'_>,
    ) -> Option<Result<WrittenRevisions, Failure>> {
        Some(Box::pin(self.drafts.as_ref()?.store(attempt, &self.deployments[attempt.at])).await)
    }

    /// Decides what each cluster records of the run's end, and deletes the revisions that it then
    /// no longer names. Returns warnings.
    pub(super) async fn end(
        &self,
        plan: &Plan,
        locks: &Locks,
        (stored, ending): (impl Future<Output = RevisionWriteResults>, &RunEnding),
        within: Duration,
    ) -> Vec<UserMessage> {
        let deadline = Instant::now() + within.min(AT_THE_END);
        let stored = timeout_at(deadline, stored).await.ok();
        let decoded = &Decoded::default();
        let any_cluster = locks.records.iter().flatten().next().map(|record| &record.cluster);
        let workloads = &any_cluster
            .map(|cluster| PlannedWorkloads::of(plan, cluster.secrets_of_design()))
            .unwrap_or_default();
        let mut all = Vec::new();
        for (at, record) in locks.records.iter().enumerate() {
            let Some(record) = record.as_ref().filter(|record| record.cluster.given_up().is_none())
            else {
                continue;
            };
            let late = || {
                self.drafts.as_ref().map(|_| {
                    Err(Failure::new(Reason::Timeout, "the cluster did not answer in time"))
                })
            };
            let stored = stored.as_ref().map_or_else(late, |all| all[at].clone());
            all.push(self.end_on(
                (plan, decoded, workloads),
                (at.into(), record),
                (stored, ending),
                deadline,
            ));
        }
        join_all(all).await.concat()
    }

    async fn end_on(
        &self,
        (plan, decoded, workloads): (&Plan, &Decoded, &PlannedWorkloads),
        (at, record): (ClusterIx, &ClusterDeploymentRecord),
        (mut stored, ending): (Option<Result<WrittenRevisions, Failure>>, &RunEnding),
        deadline: Instant,
    ) -> Vec<UserMessage> {
        let cluster = &record.cluster;
        let state = ending.states[at];
        let mut warnings = Vec::new();
        let has_effect = !matches!(state, DeploymentState::Untouched | DeploymentState::RolledBack);
        if has_effect && matches!(stored, Some(Err(_))) {
            // The run may meanwhile have created the revisions' namespace, or given itself the
            // permission to write Secrets there.
            stored = self
                .store_on(RevisionWriteAttempt {
                    plan,
                    decoded,
                    at,
                    record,
                    deadline,
                    is_last: true,
                })
                .await;
        }
        if has_effect && let Some(Err(Failure { message, .. })) = &stored {
            let warning = message!(
                "the plan was not stored as a revision on cluster {}, so a rollback cannot return \
                 to it from there: {}. To deploy without revisions, add {}",
                &cluster.name,
                message,
                WITHOUT_REVISIONS
            );
            warnings.push(warning.map(capped));
        }
        let mut run = self.deployments[at].clone();
        if self.asks_clusters {
            run.caller = cluster.known_user().map(|user| user.username.clone()).unwrap_or_default();
        }
        let time = lease::record::now();
        let (revision, replaced) =
            stored.and_then(Result::ok).map(|written| (written.own, written.replaced)).unzip();
        let revision = revision.map(|revision| Revision {
            version: run.version.clone(),
            time: time.clone(),
            caller: run.caller.clone(),
            run: run.run.clone(),
            is_rollback: plan.options.is_rollback,
            is_unverified: run.labels.contains_key(FOLLOWED_BY),
            ..revision
        });
        let call = |&(step, is_acknowledged): &(StepIx, bool)| {
            ComponentAcknowledgement::of(
                plan.steps[step].work_on(at)?,
                is_acknowledged && plan.deploys(),
            )
        };
        let end = DeploymentResult {
            undeploys: plan.undeploys(),
            partial: plan.partial,
            state,
            interruption: ending.interruption,
            time,
            objects: objects::of_plan(plan, at),
            workloads: workloads.on(plan, at, ending),
            left: ending.left,
            revision,
            replaced: replaced.flatten(),
            history_max: plan.options.history_max as usize,
            adapter_calls: ending.adapter_calls[at].iter().filter_map(call).collect(),
            adapter_changes: ending.adapter_changes[at].clone(),
        };
        let former = record.known_former();
        let restored = former
            .zip(self.restores.as_ref())
            .map(|(former, before)| former.taken_back(before.get(&at), state));
        let after = record.after.get_or_init(|| run.after(restored.as_ref().or(former), &end));
        warnings
            .extend(clean_up::delete_unnamed(record, &run, after.as_ref(), &end, deadline).await);
        warnings
    }
}
