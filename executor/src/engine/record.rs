//! What a run adds to the record of its clusters: its plan as a revision, while it works, and how it has ended.
//!
//! Nothing here fails a run, since its objects are what counts. What cannot be recorded is a warning.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use futures::future::{OptionFuture, join_all};
use switchyard_proto::v1::DeploymentState as State;
use tokio::{
    sync::{Mutex, OnceCell},
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

use super::{
    child::FOLLOWED_BY,
    intake::{Accepted, narrow::Whole, revision, stored::Parts},
};
use crate::{
    actions::Site,
    kubernetes::{
        locks::{Locks, record::OnCluster},
        objects::{
            lease,
            revisions::{Content, MOST_PARTS, Revisions},
        },
    },
    plan::{
        Plan,
        target::{ClusterIx, Clusters, StepIx},
    },
    policy::{
        deployment::{
            Deployment, End, Left,
            acknowledged::Call,
            objects::{self, Objects},
            revisions::Revision,
        },
        responses::failure::{Failure, Reason, capped},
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
    /// The plan, if it is to become a revision.
    parts: Option<Parts>,
    /// Whether the credentials for the clusters are the caller's, so that the clusters know who that is.
    asks_clusters: bool,
    /// The revision of each group of clusters that get the same steps.
    drafts: Clusters<Arc<Draft>>,
    /// Set if the run only rolls another one back: what was recorded before that one.
    restores: Option<Option<Deployment>>,
}

#[derive(Default)]
struct Draft {
    digest: OnceCell<Option<String>>,
    unordered_digest: OnceCell<Option<String>>,
    content: OnceCell<Option<Content>>,
}

/// The plan while its revisions are made. It is decoded on first use, and has to be dropped soon: it takes as much memory again.
type Decoded = Arc<Mutex<Option<Whole>>>;

/// The plan as a revision of one cluster.
enum Prepared<'a> {
    Known(&'a Revision),
    New { digest: &'a String, unordered_digest: &'a String, content: &'a Content },
}

/// The revision on each cluster, or why it could not be stored; `None` where there is to be none.
type Stored = Arc<Vec<Option<Result<Revision, Failure>>>>;

/// Returns what a run says of its deployment on each cluster when it begins.
pub(super) fn deployments(Accepted { plan, start, .. }: &Accepted, run_id: &str, caller: &str) -> Clusters<Deployment> {
    let time = lease::record::now();
    plan.by_design(|at| {
        let names_no_namespace =
            !plan.is_empty_for(at) && plan.objects_of(at).all(|object| object.head.metadata.namespace.is_none());
        // If no object names a namespace, only the list of objects can show that two runs with different default namespaces work on
        // the same ones, as they do with cluster-scoped objects.
        let objects = if names_no_namespace { Objects::pack(&objects::of_plan(plan, at)) } else { None };
        Deployment {
            labels: start.labels.clone().into_iter().collect(),
            caller: caller.to_owned(),
            run: run_id.to_owned(),
            time: time.clone(),
            objects,
            ..Deployment::of(plan, at)
        }
    })
}

/// Returns a warning if a plan without a fleet would take back the overrides that clusters have.
pub(super) fn warning_of_fleet(plan: &Plan, sites: &Clusters<Site>) -> Option<String> {
    if !plan.deploys() || plan.options.is_rollback || !plan.options.fleet_name.is_empty() {
        return None;
    }
    // A plan without objects only searches the cluster.
    let written = sites.iter_enumerated().filter(|(at, _)| !plan.is_empty_for(*at));
    let recorded = written.filter_map(|(_, site)| Some((&site.cluster.name, &site.cluster.record.get()?.fleet_name)));
    let mut with_fleet = recorded.filter(|(_, fleet_name)| !fleet_name.is_empty());
    let (cluster, fleet_name) = with_fleet.next()?;
    let others = match with_fleet.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(capped(&format!(
        "the last deployment to cluster {cluster}{others} had the fleet {fleet_name}, and this one names no fleet with \
         overrides; unless you deploy with that fleet, its overrides are taken back"
    )))
}

impl Recording {
    pub(super) fn new(Accepted { plan, parts, .. }: &Accepted, asks_clusters: bool) -> Self {
        let is_revision = plan.options.history_max > 0 && plan.deploys() && !plan.partial && !plan.dry_run;
        if !is_revision {
            return Self { asks_clusters, ..Self::default() };
        }
        let mut by_content = HashMap::<_, Arc<Draft>>::new();
        let drafts =
            plan.clusters.keys().map(|at| by_content.entry(plan.content_on(at)).or_default().clone()).collect();
        Self { parts: parts.clone(), asks_clusters, drafts, ..Self::default() }
    }

    /// Has a run that only rolls another one back restore the record too, and store no revision.
    pub(super) fn follow(&mut self, earlier: &ResumeState) {
        if earlier.reverts.is_some() {
            self.restores = Some(earlier.former_record.clone());
            self.parts = None;
            self.drafts = Clusters::new();
        }
    }

    /// Stores the plan on the clusters that do not have it.
    pub(super) async fn store(&self, plan: &Plan, locks: &Locks) -> Stored {
        let deadline = Instant::now() + BESIDE;
        let decoded = &Decoded::default();
        let on = async |(at, record): (usize, &Option<OnCluster>)| {
            if plan.tests() {
                return None;
            }
            let record = record.as_ref()?;
            let user = OptionFuture::from(self.asks_clusters.then(|| record.cluster.user()));
            tokio::join!(self.store_on((plan, decoded), at.into(), record, deadline), user).0
        };
        let mut all = Vec::new();
        for record in locks.records.iter().enumerate() {
            all.push(on(record));
        }
        Arc::new(join_all(all).await)
    }

    /// Does the part of [`store`](Self::store) that takes processor time, for the first cluster. Most others get the same steps.
    pub(super) async fn prepare(&self, plan: &Plan, locks: &Locks) {
        if let Some(Some(record)) = locks.records.first() {
            self.prepare_for((plan, &Decoded::default()), 0.into(), record).await;
        }
    }

    async fn prepare_for<'a>(
        &'a self,
        (plan, decoded): (&Plan, &Decoded),
        at: ClusterIx,
        record: &'a OnCluster,
    ) -> Option<Result<Prepared<'a>, Failure>> {
        let former = record.former.as_ref();
        let draft = self.drafts.get(at)?;
        if let Some(applied) = former.filter(|former| former.plan == plan.id).and_then(Deployment::applied) {
            return Some(Ok(Prepared::Known(applied)));
        }
        let cluster = &plan.clusters[at];
        let failed = |text: &str| Some(Err(Failure::new(Reason::TooLarge, text)));
        let digest = draft.digest.get_or_init(|| self.make(decoded, cluster, revision::digest)).await;
        let Some(digest) = digest else { return failed("the plan cannot be read") };
        if let Some(repeated) = former.and_then(|former| former.repeated(digest)) {
            return Some(Ok(Prepared::Known(repeated)));
        }
        let unordered = draft.unordered_digest.get_or_init(|| self.make(decoded, cluster, revision::unordered_digest));
        let Some(unordered_digest) = unordered.await else { return failed("the plan cannot be read") };
        if let Some(reordered) = former.and_then(|former| former.reordered(digest, unordered_digest)) {
            return Some(Ok(Prepared::Known(reordered)));
        }
        let content = draft.content.get_or_init(|| self.make(decoded, cluster, revision::content)).await;
        let Some(content) = content.as_ref().filter(|content| content.parts() <= MOST_PARTS) else {
            return failed(&format!("the compressed plan does not fit into {MOST_PARTS} Secrets"));
        };
        Some(Ok(Prepared::New { digest, unordered_digest, content }))
    }

    /// Makes something of the plan for a cluster, on another thread. One at a time, since many clusters would need as many threads.
    async fn make<T: Send + 'static>(
        &self,
        decoded: &Decoded,
        cluster: &str,
        of: fn(&Whole, &str) -> Option<T>,
    ) -> Option<T> {
        let parts = self.parts.clone()?;
        let cluster = cluster.to_owned();
        let mut whole = decoded.clone().lock_owned().await;
        let making = spawn_blocking(move || {
            if whole.is_none() {
                *whole = Whole::read(&parts);
            }
            of(whole.as_ref()?, &cluster)
        });
        making.await.ok()?
    }

    async fn store_on(
        &self,
        plan: (&Plan, &Decoded),
        at: ClusterIx,
        record: &OnCluster,
        deadline: Instant,
    ) -> Option<Result<Revision, Failure>> {
        let (digest, unordered_digest, content) = match self.prepare_for(plan, at, record).await? {
            Ok(Prepared::New { digest, unordered_digest, content }) => (digest, unordered_digest, content),
            Ok(Prepared::Known(revision)) => return Some(Ok(revision.clone())),
            Err(failure) => return Some(Err(failure)),
        };
        let deployment = &self.deployments[at];
        let revisions = Revisions { cluster: &record.cluster, design: &deployment.design, deadline };
        let mut result = None;
        for namespace in &record.namespaces {
            let revision = Revision {
                digest: digest.clone(),
                unordered_digest: unordered_digest.clone(),
                namespace: namespace.clone(),
                parts: content.parts(),
                ..Revision::default()
            };
            let written = revisions.write(&revision, content, &deployment.namespace).await.map(|()| revision);
            let is_forbidden = written.as_ref().is_err_and(|failure| failure.reason == Reason::Forbidden);
            result = Some(written);
            if !is_forbidden {
                break;
            }
        }
        result
    }

    /// Decides what each cluster records of the run's end, and deletes the revisions that it then no longer names. Returns warnings.
    pub(super) async fn end(
        &self,
        plan: &Plan,
        locks: &Locks,
        (stored, ending): (impl Future<Output = Stored>, &RunEnding),
        within: Duration,
    ) -> Vec<String> {
        let deadline = Instant::now() + within.min(AT_THE_END);
        let stored = timeout_at(deadline, stored).await.ok();
        let decoded = &Decoded::default();
        let mut all = Vec::new();
        for (at, record) in locks.records.iter().enumerate() {
            let Some(record) = record.as_ref().filter(|record| record.cluster.given_up().is_none()) else { continue };
            let late = || {
                self.parts.as_ref().map(|_| Err(Failure::new(Reason::Timeout, "the cluster did not answer in time")))
            };
            let stored = stored.as_ref().map_or_else(late, |all| all[at].clone());
            all.push(self.end_on((plan, decoded), (at.into(), record), (stored, ending), deadline));
        }
        join_all(all).await.concat()
    }

    async fn end_on(
        &self,
        (plan, decoded): (&Plan, &Decoded),
        (at, record): (ClusterIx, &OnCluster),
        (mut stored, ending): (Option<Result<Revision, Failure>>, &RunEnding),
        deadline: Instant,
    ) -> Vec<String> {
        let cluster = &record.cluster;
        let state = ending.states[at];
        let mut warnings = Vec::new();
        let has_effect = !matches!(state, State::Untouched | State::RolledBack);
        if has_effect && matches!(stored, Some(Err(_))) {
            // The run may meanwhile have created the revisions' namespace, or given itself the permission to write Secrets there.
            stored = self.store_on((plan, decoded), at, record, deadline).await;
        }
        if has_effect && let Some(Err(Failure { message, .. })) = &stored {
            warnings.push(capped(&format!(
                "the plan was not stored as a revision on cluster {}, so a rollback cannot return to it from there: {message}; \
                 history_max 0 turns revisions off",
                cluster.name
            )));
        }
        let mut run = self.deployments[at].clone();
        if self.asks_clusters {
            run.caller = cluster.known_user().map(|user| user.username.clone()).unwrap_or_default();
        }
        let time = lease::record::now();
        let revision = stored.and_then(Result::ok).map(|revision| Revision {
            version: run.version.clone(),
            time: time.clone(),
            caller: run.caller.clone(),
            run: run.run.clone(),
            is_rollback: plan.options.is_rollback,
            is_unverified: run.labels.contains_key(FOLLOWED_BY),
            ..revision
        });
        let call = |&(step, is_acknowledged): &(StepIx, bool)| {
            Call::of(plan.steps[step].work_on(at)?, is_acknowledged && plan.deploys())
        };
        let end = End {
            undeploys: plan.undeploys(),
            partial: plan.partial,
            state,
            time,
            objects: objects::of_plan(plan, at),
            left: ending.left,
            revision,
            history_max: plan.options.history_max,
            adapter_calls: ending.adapter_calls[at].iter().filter_map(call).collect(),
        };
        let restored = record
            .former
            .as_ref()
            .zip(self.restores.as_ref())
            .map(|(former, before)| former.taken_back(before.as_ref(), state));
        let after = record.after.get_or_init(|| run.after(restored.as_ref().or(record.former.as_ref()), &end));
        if let Err(Failure { message, .. }) = self.delete_unnamed(record, after.as_ref(), end.left, deadline).await {
            warnings.push(capped(&format!(
                "a revision that is no longer needed stays on cluster {}: {message}",
                cluster.name
            )));
        }
        warnings
    }

    async fn delete_unnamed(
        &self,
        record: &OnCluster,
        after: Option<&Deployment>,
        left: Left,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let Some(former) = &record.former else { return Ok(()) };
        let revisions = Revisions { cluster: &record.cluster, design: &self.deployments.raw[0].design, deadline };
        let named: Vec<_> = record.others.iter().chain(after).flat_map(|deployment| &deployment.revisions).collect();
        // Credentials that are confined to some namespaces cannot delete revisions in the lock namespace. Those stay until
        // somebody with more permissions undeploys.
        let is_in_reach =
            |revision: &&Revision| record.cluster.scope.get().is_none_or(|scope| scope.contains(&revision.namespace));
        let mut unnamed: Vec<_> = former.revisions.iter().filter(is_in_reach).collect();
        unnamed.retain(|revision| !named.iter().any(|named| named.shares_secrets_with(revision)));
        // Once the design is gone from the cluster, all its revision Secrets are deleted by their label, also those that no record
        // names. That would destroy the revisions of a copy of the design in another namespace. The Lease alone cannot rule such a
        // copy out, since it may have been lost or be full, so the search for left-overs must have found nothing either.
        let is_design_gone = after.is_none() && record.others.is_empty() && left.is_nothing && !left.of_copies;
        if is_design_gone {
            let mut namespaces: BTreeSet<_> = unnamed.iter().map(|revision| &revision.namespace).collect();
            if former.is_removed {
                namespaces.extend(record.namespaces.first());
            }
            if join_all(namespaces.into_iter().map(|namespace| revisions.delete_all(namespace)))
                .await
                .iter()
                .all(Result::is_ok)
            {
                return Ok(());
            }
        }
        let deletions: Vec<_> = unnamed.into_iter().map(|revision| revisions.delete(revision)).collect();
        join_all(deletions).await.into_iter().collect::<Result<(), _>>()?;
        // A run that was killed has stored its revision, and has never recorded it.
        if former.state == State::Unknown && !former.namespace.is_empty() {
            for namespace in &record.namespaces {
                revisions.delete_unrecorded(namespace, former, &named).await?;
            }
        }
        Ok(())
    }
}
