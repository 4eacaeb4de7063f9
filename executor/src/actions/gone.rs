//! Waits until what needs an object is really gone, before that object is deleted.
//!
//! A deleted workload is gone at once, while its pods still shut down. A deleted custom resource is
//! gone at once too, while its operator still finalizes what the resource has owned.

use std::collections::BTreeSet;

use switchyard_proto::{
    references::{self, Kind},
    v1::Readiness,
};
use tokio::time::{Duration, Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{
    ProgressReporter, Ready,
    context::Context,
    inventory::{Inventory, Labelled},
};
use crate::{
    kubernetes::{
        client::read_error::ReadError,
        objects::{
            dependents::DependentSearch,
            finalizing::{self, CustomResources},
            listing::ListError,
            pods::{FRESH, ListedPod},
        },
    },
    pauses,
    plan::{
        ClusterIx, StepIx,
        kind::{self, group},
        relations::{Name, is_custom, may_serve_an_operator},
        removal::RemovalTarget,
    },
    policy::deletion::Live,
    wire::OwnerReference,
};

/// Pauses between looks at the objects that an operator finalizes.
const BACKOFF: backon::ExponentialBuilder =
    pauses::doubling(Duration::from_millis(100), Duration::from_secs(2));
/// Time that the garbage collector gets to delete the first pod of a workload that is gone.
const COLLECTION: Duration = Duration::from_secs(10);
/// Time for which a dry run repeats a look that fails.
const RETRIES_IN_DRY_RUN: Duration = Duration::from_secs(2);
/// Time limit for the requests of one look.
const LONGEST_LOOK: Duration = Duration::from_secs(10);

/// The waits around one deletion.
pub(super) struct RemovalWait<'a> {
    pub(super) cx: &'a Context,
    pub(super) inventory: &'a Inventory,
    pub(super) at: ClusterIx,
    pub(super) object: RemovalTarget<'a>,
    pub(super) deadline: Instant,
    pub(super) stop: &'a CancellationToken,
    /// `None` for a left-over, which has no step.
    pub(super) progress: Option<&'a ProgressReporter>,
}

/// What a workload needs for as long as its pods run.
pub(super) enum WorkloadNeeds<'a> {
    OfStep(StepIx),
    OfLeftOver(&'a Labelled),
}

/// Why a wait has ended too early.
#[derive(derive_more::From)]
enum Remaining {
    /// The object with this name is still there.
    Object(String),
    /// The last look has failed for this reason.
    #[from]
    Unknown(ReadError),
}

impl RemovalWait<'_> {
    /// Before an object is deleted that may serve an operator, waits until the operators of the
    /// deployment have nothing left to finalize. The object stays if they still have, or if a kept
    /// resource needs them. A dry run only checks the latter.
    pub(super) async fn for_operators(&self) {
        let Self { cx, at, object, .. } = *self;
        if !may_serve_an_operator(object.api_version, object.kind) || cx.plan.options.keep_objects {
            return;
        }

        let mut waited = cx.operator_waits[at].lock().await;
        let deletions = cx.cluster(at).finalizing.deletions();
        if *waited >= Some(deletions) {
            return;
        }

        // The rest of the time is for the deletion.
        let longest = if cx.plan.dry_run { RETRIES_IN_DRY_RUN } else { Duration::MAX };
        let until = Instant::now() + longest.min(self.time_left() * 3 / 4);
        let needed_by = match self.until_finalized(&self.own_crds(), until).await {
            Ok(None) => {
                *waited = Some(deletions);
                return;
            }
            Ok(Some(kept)) => format!(
                "{kept}, which is kept, and needs its operator to be read or deleted; to delete \
                 both, remove the keep annotation from it or from what it owns"
            ),
            Err(Remaining::Object(object)) => {
                format!("{object}, which its operator has not finalized; run again once it is gone")
            }
            Err(Remaining::Unknown(why)) => format!(
                "any object that an operator still has to finalize, and the search for those has \
                 failed ({why}); run again"
            ),
        };

        cx.state.needs_operator(at, needed_by);
        *waited = Some(usize::MAX);
    }

    /// After the object with this uid was deleted, waits for what it has owned, if the run or the
    /// caller goes on to delete something that this needs. Returns a warning if it has not gone.
    pub(super) async fn for_owned(&self, uid: &str, needs: WorkloadNeeds<'_>) -> Option<String> {
        let Self { cx, at, object, .. } = *self;
        if !self.deletes() {
            return None;
        }

        let others_follow = cx.plan.undeploys() && cx.plan.sources.has_needs(at);
        if is_custom(object.api_version) && others_follow {
            return Some(
                match self.until_finalized(&BTreeSet::new(), self.deadline).await.err()? {
                    Remaining::Object(object) => {
                        format!("{object} has not been finalized by its operator yet")
                    }
                    Remaining::Unknown(why) => {
                        format!("what it has owned may not have been finalized yet: {why}")
                    }
                },
            );
        }

        let is_workload = references::is_workload(group(object.api_version), object.kind);
        if !is_workload || object.kind == "Pod" || !(others_follow || self.deletes_any(needs)) {
            return None;
        }

        let state = match self.remaining_pod(uid).await? {
            Remaining::Object(pod) => format!("its pod {pod} has not ended yet"),
            Remaining::Unknown(why) => format!("its pods may not have ended yet ({why})"),
        };
        Some(format!("{state}; what it needs is deleted all the same"))
    }

    fn deletes(&self) -> bool {
        !self.cx.plan.dry_run && !self.cx.plan.options.keep_objects
    }

    fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Reports whether the run deletes the object of a step, or tries to.
    fn deletes_step(&self, step: StepIx) -> bool {
        let is_new = self.inventory.seen_before((step, self.at)).is_none();
        self.cx.plan.undeploys() || (self.cx.state.is_rolling_back() && is_new)
    }

    /// Returns the left-overs that the run deletes, or tries to.
    fn pruned(&self) -> &[Labelled] {
        let prunes = self.cx.plan.prunes() && !self.cx.state.is_rolling_back();
        if prunes { self.inventory.others(self.at) } else { &[] }
    }

    /// Returns the names of the CRDs that leave the deployment, even if they stay in the cluster.
    fn own_crds(&self) -> BTreeSet<&str> {
        let steps = self.cx.plan.steps.iter_enumerated();
        let planned = steps
            .filter_map(|(ix, step)| Some((ix, &step.object_on(self.at)?.head)))
            .filter(|(ix, head)| head.is_crd() && self.deletes_step(*ix))
            .map(|(_, head)| head.metadata.name.as_str());
        let pruned = self
            .pruned()
            .iter()
            .filter(|object| kind::is_crd(&object.kind.api_version, &object.kind.kind))
            .map(|crd| crd.metadata.name.as_str());
        planned.chain(pruned).collect()
    }

    /// Reports whether the run deletes the workload's ServiceAccount, or a dependency of it.
    fn deletes_any(&self, needs: WorkloadNeeds<'_>) -> bool {
        let plan = &self.cx.plan;
        let (uses, depends_on) = match needs {
            WorkloadNeeds::OfLeftOver(found) => {
                (found.relations.uses.clone(), found.live().component(&plan.design.id).1)
            }
            WorkloadNeeds::OfStep(step) => {
                let object = plan.steps[step].object_on(self.at);
                let uses = object.map(|object| plan.relations(object).uses).unwrap_or_default();
                (uses, self.dependencies(step))
            }
        };
        let account: Option<Name> = uses.into_iter().find(|name| name.kind == Kind::ServiceAccount);
        if account.is_none() && depends_on.is_empty() {
            return false;
        }

        let is_account = |name: Option<Name>| name.is_some() && name == account;
        let mut planned = plan.steps.iter_enumerated().filter(|(ix, _)| self.deletes_step(*ix));
        planned.any(|(_, step)| {
            let name = step.object_on(self.at).and_then(|object| plan.name_of(object));
            depends_on.contains(&step.id) || is_account(name)
        }) || self.pruned().iter().map(Labelled::live).any(|object| {
            is_account(object.name())
                || (!depends_on.is_empty()
                    && depends_on.contains(&object.component(&plan.design.id).0))
        })
    }

    /// Returns the ids of the steps that a step's object depends on. The plan of an undeploy has
    /// its edges reversed.
    fn dependencies(&self, own: StepIx) -> Vec<String> {
        let steps = &self.cx.plan.steps;
        if self.cx.plan.undeploys() {
            let later = steps.iter().filter(|step| step.depends_on.contains(&own));
            later.filter(|step| !step.is_hook()).map(|step| step.id.clone()).collect()
        } else {
            steps[own].depends_on.iter().map(|earlier| steps[*earlier].id.clone()).collect()
        }
    }

    /// Repeats [`look`](Self::look) until nothing remains, or until the time is up.
    async fn until_finalized(
        &self,
        crds: &BTreeSet<&str>,
        until: Instant,
    ) -> Result<Option<String>, Remaining> {
        let mut pauses = pauses::until(until, BACKOFF);
        loop {
            let remaining = match self.look(crds).await {
                Ok(kept) => return Ok(kept),
                Err(remaining) => remaining,
            };

            let awaited = match &remaining {
                Remaining::Object(object) => format!("the operator to finalize {object}"),
                Remaining::Unknown(why) => format!("a list of what operators finalize: {why}"),
            };
            let Some(pause) = pauses.next() else { return Err(remaining) };
            if !self.pause(awaited, pause, until).await {
                return Err(remaining);
            }
        }
    }

    /// Fails while something is left to finalize: what deleted custom resources have owned, or a
    /// terminating object of these CRDs. Then names a kept one of those that needs its operator.
    async fn look(&self, crds: &BTreeSet<&str>) -> Result<Option<String>, Remaining> {
        let Self { cx, at, .. } = *self;
        let cluster = cx.cluster(at);
        let deadline = Instant::now() + LONGEST_LOOK;
        let is_removed = |uid: &str| cx.state.has_removed_uid(at, uid);

        if self.deletes()
            && let Some(object) = finalizing::of_deleted_owners(cluster, deadline).await?
        {
            return Err(Remaining::Object(object));
        }

        let resources = CustomResources::list(cluster, crds, deadline).await?;
        if self.deletes()
            && let Some(object) = resources.unfinalized(&is_removed)
        {
            return Err(Remaining::Object(object));
        }

        let staying = resources.staying(&is_removed);
        if staying.is_empty() {
            return Ok(None);
        }

        let converted = resources.converted_crds(cluster, deadline).await?;
        let in_need: Vec<Live<'_>> = staying
            .values()
            .filter(|object| {
                object.has_finalizer_of_an_operator() || converted.contains(&object.crd_name())
            })
            .copied()
            .collect();
        if in_need.is_empty() {
            return Ok(None);
        }

        let claims = cluster.dependents(DependentSearch::of_claims(), deadline).await?;
        let judge = cx.judge(at, None);
        Ok(judge.kept_in_need(&staying, in_need, &claims.objects).as_ref().map(Live::label))
    }

    /// Waits for the pods of the workload with this uid, unless the credentials may not list pods.
    /// Returns what remains.
    async fn remaining_pod(&self, uid: &str) -> Option<Remaining> {
        let cluster = self.cx.cluster(self.at);
        let namespace = self.object.namespace;
        let mut last_sign = Instant::now();

        loop {
            let pods = match cluster.pods(namespace, Instant::now() + LONGEST_LOOK).await {
                Ok(pods) => pods,
                Err(ListError::Forbidden(_)) => return None,
                Err(ListError::Failed(why)) => {
                    let awaited = format!("a list of its pods: {why}");
                    if !self.pause(awaited, FRESH, self.deadline).await {
                        return Some(Remaining::Unknown(why));
                    }
                    continue;
                }
            };
            let own: Vec<&ListedPod> =
                pods.iter().filter(|pod| is_pod_of(pod, self.object, uid)).collect();
            let pod = format!("{namespace}/{}", own.first()?.metadata.name);

            if own.iter().any(|pod| pod.metadata.deletion_timestamp.is_some()) {
                last_sign = Instant::now();
            }
            let until = self.deadline.min(last_sign + COLLECTION);
            if !self.pause(format!("its pod {pod} to end"), FRESH, until).await {
                return Some(Remaining::Object(pod));
            }
        }
    }

    /// Reports what is `awaited`, and sleeps. Returns false if the wait is over.
    async fn pause(&self, awaited: String, pause: Duration, until: Instant) -> bool {
        if Instant::now() + pause >= until {
            return false;
        }

        if let Some(progress) = self.progress {
            let note = Some(awaited);
            progress.written();
            progress.waiting(Ready {
                readiness: Readiness::Unspecified,
                note,
                cause: None,
                log: None,
            });
        }
        self.stop.run_until_cancelled(sleep(pause)).await.is_some()
    }
}

/// Reports whether a pod belongs to a workload. The ReplicaSet or Job between the two is deleted
/// right after the workload, so it is recognized by its name.
pub(super) fn is_pod_of(pod: &ListedPod, workload: RemovalTarget<'_>, uid: &str) -> bool {
    let hash = pod.metadata.labels.get("pod-template-hash");
    pod.metadata.owner_references.iter().any(
        |OwnerReference { kind, name, uid: owner_uid, .. }| {
            let suffix = name.strip_prefix(workload.name).and_then(|rest| rest.strip_prefix('-'));
            match (workload.kind, kind.as_str(), suffix) {
                ("Deployment", "ReplicaSet", Some(suffix)) => {
                    hash.is_some_and(|hash| hash == suffix)
                }
                ("CronJob", "Job", Some(minute)) => {
                    minute.bytes().all(|byte| byte.is_ascii_digit())
                }
                _ => owner_uid == uid,
            }
        },
    )
}
