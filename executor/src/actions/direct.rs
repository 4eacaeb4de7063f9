//! The direct path, on which the executor itself sends a step's object to a cluster: its state
//! during a run, and the start and end that all its attempts have in common.

use std::sync::Arc;

use switchyard_proto::v1;
use switchyard_service::{budget::Budget, message};
use tokio::{
    sync::{OnceCell, mpsc},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::{
    AttemptRequest, AttemptResult, Observed, Update,
    apply::{crd, hold::Prepared, protected, scale},
    context::Context,
    expected::Expectations,
    hook_state::HookState,
    inventory::{
        Inventory, InventoryObject, deadline_of,
        left_overs::{Dropped, LeftOverSearches},
    },
    last_look::LastLook,
    ready_observations::ReadyObservations,
    shown::ShownUnits,
    task::{ObjectTask, absent},
    wait,
    webhooks::RefusedWrite,
};
use crate::{
    kubernetes::{
        client::discovery::{self, Absence, Resource},
        locks::DesignHistory,
        objects::{look::ObjectLocation, readiness},
    },
    plan::{
        ClusterIx, Clusters, DirectObject, ManifestHead, Plan, StepIx, Work, kind::is_stateful_set,
    },
    policy::{
        fields::Policy,
        responses::classify::{self, Verdict},
        resume::{Recorder, ResumeState},
    },
};

/// What a run knows of its objects on its clusters.
pub(crate) struct DirectActions {
    pub(super) cx: Context,
    pub(super) inventory: Inventory,
    pub(super) left_overs: LeftOverSearches,
    pub(super) expected: Expectations,
    pub(super) shown: ShownUnits,
    pub(super) hooks: HookState,
    /// Empty in a run that writes nothing.
    pub(super) run_id: String,
}

impl DirectActions {
    /// `design_history` is what the Lease on each cluster records of the design, and lists count
    /// against `budget`. A run that `has_expectations` is then held to a digest or to tokens.
    pub(crate) fn new(
        cx: Context,
        design_history: Clusters<DesignHistory>,
        budget: Budget,
        has_expectations: bool,
    ) -> Self {
        Self {
            inventory: Inventory::new(&cx.plan, design_history, budget, has_expectations),
            left_overs: LeftOverSearches::new(&cx.plan),
            expected: Expectations::default(),
            shown: ShownUnits::default(),
            hooks: HookState::new(&cx.plan),
            run_id: String::new(),
            cx,
        }
    }

    /// Continues from what earlier owners of the run have recorded, and records what a successor
    /// needs.
    pub(crate) fn resume(&mut self, earlier: Arc<ResumeState>, recorder: Recorder) {
        self.cx.state.resume(&earlier, recorder.clone());
        self.expected.resume(&earlier, &recorder);
        self.inventory.note_lists(&self.cx.plan, &recorder);
        self.hooks.resume(&earlier);
        self.cx.ready_observations = ReadyObservations::recorded(&earlier);
        self.cx.earlier = earlier;
        self.cx.recorder = recorder;
    }

    /// Returns the left-overs on a cluster, which are searched for once.
    pub(super) async fn dropped(&self, at: ClusterIx, deadline: Instant) -> &Dropped {
        self.left_overs.on(&self.cx, &self.inventory, at, deadline).await
    }

    /// Looks once more at the objects on a cluster that were ready, and reports those that are not
    /// any more. Returns the first of them.
    pub(super) async fn last_look(
        &self,
        at: ClusterIx,
        stop: &CancellationToken,
        updates: &mpsc::UnboundedSender<Update>,
    ) -> Option<StepIx> {
        let cx = &self.cx;
        let waiting = &|lost_readiness| drop(updates.send(Update::Recovering(lost_readiness)));
        let look = LastLook { cx, budget: &self.inventory.budget, at, stop, waiting };
        let readiness_losses =
            look.at_all(&cx.ready_observations.on(at, cx.state.is_rolling_back())).await;
        let first = readiness_losses.first().map(|lost_readiness| lost_readiness.step);
        for lost_readiness in readiness_losses {
            cx.ready_observations.reported((lost_readiness.step, at));
            updates.send(Update::NoLongerReady(lost_readiness)).ok();
        }
        first
    }

    /// Searches for left-overs before a step removes its object, which one of them may need.
    pub(super) async fn search_before(&self, at: ClusterIx, order: &AttemptRequest) {
        self.dropped(at, deadline_of(order)).await;
    }

    /// Records whether a unit of a dry run or a comparison would fail, since nothing is pruned
    /// after a failure. So would an object that has to be ready, has stalled, and would be neither
    /// changed nor repaired by another change.
    pub(super) fn predict(&self, (step, at): (StepIx, ClusterIx), fails: bool) {
        let Self { cx, inventory, .. } = self;
        let unchanged = inventory
            .seen_before((step, at))
            .filter(|seen| cx.plan.lacks_readiness(step, v1::Readiness::Stalled) && seen.is_proven);
        let others_change =
            || wait::last_other_change(cx, inventory, (step, at), Instant::now()).is_some();
        let has_stalled = |live| readiness::has_stalled(cx.cluster(at), &live, others_change);
        let is_withheld = cx.state.predict(
            step,
            at,
            fails || unchanged.and_then(InventoryObject::object).is_some_and(has_stalled),
        );
        if is_withheld && cx.plan.undeploys() {
            cx.state.not_removed(at, step, None);
        }
    }

    /// Makes an attempt at an object on a cluster: discovers the object's resource, and lets `act`
    /// do the rest. An error of `act` means that it has sent no write.
    pub(super) async fn attempt(
        &self,
        (object, at): (&DirectObject, ClusterIx),
        order: &AttemptRequest,
        act: impl AsyncFnOnce(ObjectTask<'_>) -> Result<AttemptResult, Verdict>,
    ) -> AttemptResult {
        let cx = &self.cx;
        if cx.plan.options.is_repair
            && object.expires()
            && matches!(cx.work(order), Work::Direct(_))
        {
            return as_deployed(&cx.plan);
        }
        let cluster = self.cx.cluster(at);
        let subject = cx.subject(object, cluster);
        // Cached discovery is enough if it has the kind. Otherwise the cluster is asked again.
        let found = match cluster
            .find(subject.api_version, subject.kind, Instant::now(), order.response_deadline)
            .await
        {
            Ok(resource) => Ok(Some((subject.api_version.to_owned(), resource))),
            Err(error) => Box::pin(self.without_resource(error, (object, at), order)).await,
        };
        let mut attempt = match found {
            Ok(Some((api_version, resource))) => {
                let place = ObjectLocation::new(&subject, &api_version, resource);
                self.act(self.task((object, at), order, place), act).await
            }
            Ok(None) => AttemptResult::done(absent(&subject), 0),
            Err(verdict) => AttemptResult::ended(verdict),
        };
        if attempt.result.is_err() && !cx.plan.dry_run && !cx.plan.undeploys() {
            let refused = RefusedWrite { cx, inventory: &self.inventory, at, object, order };
            attempt = refused.make_way(attempt);
        }
        self.left_overs.note(cx, at, &attempt);
        if let Some(kept) = &mut attempt.kept {
            Box::pin(cx.name_other(at, kept, cx.plan.namespace_of(object))).await;
        }
        match attempt.result {
            // An attempt that sent nothing proves nothing about an earlier one whose response was
            // lost.
            Err(Verdict::Refused(failure)) if order.lost_since.is_some() && attempt.sent == 0 => {
                AttemptResult { result: Err(classify::indeterminate(failure)), ..attempt }
            }
            _ => attempt,
        }
    }

    fn task<'a>(
        &'a self,
        (object, at): (&'a DirectObject, ClusterIx),
        order: &'a AttemptRequest,
        ObjectLocation { subject, resource }: ObjectLocation<'a>,
    ) -> ObjectTask<'a> {
        let cx = &self.cx;
        ObjectTask {
            without_nulls: parking_lot::Mutex::default(),
            cx,
            inventory: &self.inventory,
            cluster: cx.cluster(at),
            at,
            object,
            order,
            subject,
            resource,
            policy: if cx.is_of_an_adapter(order) {
                Policy::default()
            } else {
                Policy::of(&object.manifest)
            },
            manifest: OnceCell::new(),
            seen: None,
            tracking: None,
            signs: None,
            is_unowned_namespace: false,
            previewed: self.expected.previewed((order.step, at)),
        }
    }

    async fn act(
        &self,
        mut task: ObjectTask<'_>,
        act: impl AsyncFnOnce(ObjectTask<'_>) -> Result<AttemptResult, Verdict>,
    ) -> AttemptResult {
        let plan = &self.cx.plan;
        let object = task.object;
        let omits_namespace = !task.resource.namespaced
            && plan.namespace_of(object) != plan.options.default_namespace;
        let applies =
            !plan.undeploys() && !task.is_of_an_adapter() && !self.cx.state.is_rolling_back();
        let ManifestHead { api_version, kind, .. } = &object.head;
        let checked = match applies {
            true if object.head.is_namespace() => Box::pin(protected::prepare(&mut task)).await,
            true if object.head.is_crd() => Box::pin(crd::before_apply(&task)).await,
            true if is_stateful_set(api_version, kind) => Box::pin(scale::before_apply(&task))
                .await
                .map(|deleted_data| Prepared::Write { deleted_data }),
            _ => Ok(Prepared::HARMLESS),
        };

        let at = task.at;
        let mut attempt = match checked {
            Ok(Prepared::LeftAsItIs(attempt)) => *attempt,
            Ok(Prepared::Write { deleted_data }) => {
                let attempt = act(task).await.unwrap_or_else(AttemptResult::ended);
                let is_lost = matches!(
                    attempt.result,
                    Err(Verdict::Unknown(_) | Verdict::Again { lost: true, .. })
                );
                if attempt.result.is_ok() || attempt.changed.is_some() || plan.compares {
                    self.cx.state.deletes_data(at, &deleted_data);
                } else if is_lost {
                    self.cx.state.may_delete_data(at, &deleted_data, None);
                }
                attempt
            }
            // A comparison shows the differences all the same. Those who deploy may have more
            // rights than those who compare.
            Err(Verdict::Refused(failure)) if plan.compares => {
                let mut attempt = act(task).await.unwrap_or_else(AttemptResult::ended);
                if let Some(observed) = &mut attempt.observed
                    && !classify::lacks_rights(&failure)
                {
                    observed.would_fail.get_or_insert(failure);
                }
                attempt
            }
            Err(verdict) => AttemptResult::ended(verdict),
        };
        if omits_namespace {
            attempt.warnings.insert(
                0,
                message!("{} is cluster-scoped, so its namespace was omitted", &object.head.kind),
            );
        }
        attempt
    }

    /// Handles an object whose kind discovery has not found. An undeploy goes on in another version
    /// that is served, since all versions have the same objects; `None` means that there is none,
    /// and so no object.
    async fn without_resource(
        &self,
        error: discovery::Error,
        (object, at): (&DirectObject, ClusterIx),
        order: &AttemptRequest,
    ) -> Result<Option<(String, Resource)>, Verdict> {
        let cx = &self.cx;
        let cluster = self.cx.cluster(at);
        let deadline = order.response_deadline;
        let subject = cx.subject(object, cluster);
        let unknown = match error {
            discovery::Error::NoVersion => return Err(classify::no_version(&subject)),
            discovery::Error::Failed(why) => {
                return Err(classify::discovery_failed(&subject, &why.to_string()));
            }
            discovery::Error::Unknown { .. } if cx.plan.undeploys() => {
                match cluster.absence(subject.api_version, subject.kind, deadline).await {
                    Ok(Absence::Elsewhere(version, resource)) => {
                        return Ok(Some((version, resource)));
                    }
                    // The adapter may be the only one that knows the kind.
                    Ok(Absence::Proven)
                        if cx.is_of_an_adapter(order) && !subject.kind_in_design =>
                    {
                        classify::kind_unknown(&subject, None, None)
                    }
                    Ok(Absence::Proven) => return Ok(None),
                    Err(why) => return Err(classify::discovery_failed(&subject, &why.to_string())),
                }
            }
            discovery::Error::Unknown { near } => {
                // Only asked in the first attempt. A kind that another version serves is unlikely
                // to appear in this one; a kind that the design defines may still appear.
                let elsewhere = if order.attempt == 1 && !subject.kind_in_design {
                    cluster.other_version(subject.api_version, subject.kind, deadline).await
                } else {
                    None
                };
                classify::kind_unknown(&subject, near.as_deref(), elsewhere.as_deref())
            }
        };
        Err(cx.refine(unknown, &subject, object, order))
    }
}

/// Returns the result of a Job that a repair must not start again.
fn as_deployed(plan: &Plan) -> AttemptResult {
    let attempt = AttemptResult::of_change(v1::Change::Unchanged);
    if !plan.compares {
        return attempt;
    }
    let observed = Observed { standing: v1::Standing::AsAsked, ..Observed::default() };
    attempt.with_observed(observed)
}
