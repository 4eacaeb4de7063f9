//! Finds out what the decision about hooks depends on: whether the deployment is on the cluster,
//! and whether the run changes it.

use futures::{FutureExt as _, StreamExt as _, stream};
use switchyard_proto::v1;

use super::HookRunner;
use crate::{
    actions::{
        AttemptRequest, compare::compare, hook_state::StoredHookRecord, inventory::deadline_of,
        task::ObjectTask,
    },
    kubernetes::{
        locks::DesignHistory,
        objects::{look::Unseen, object::read_metadata_only},
    },
    plan::{self, DirectObject, StepIx, Work},
    policy::{
        deletion::{self, Live, hook::HookKind},
        hooks::{self, HookCause, HookDecision, HookDecisionFacts, HookTrigger},
        responses::classify::Verdict,
    },
};

/// Number of concurrent requests.
const AT_ONCE: usize = 16;

impl HookRunner<'_> {
    pub(super) async fn decide(self, order: &AttemptRequest) -> Result<HookDecision, Verdict> {
        let Self { plan, direct, at, .. } = self;
        // An unchanged deployment needs both the record and the lists.
        let lists = direct.inventory.seen(&direct.cx, (order.step, at), deadline_of(order));
        let (stored, _) =
            tokio::join!(self.stored(), async { if plan.deploys() { lists.await } else { None } });
        let stored = stored?;
        let mut record = stored.record().cloned();
        // The Secret that records the hooks can outlive its deployment, if an undeploy could not
        // delete it. That undeploy has still deleted the Lease. So without a Lease the objects are
        // read, or a new install would run the hooks of an upgrade.
        let is_certain = record.as_ref().is_some_and(|record| record.installed)
            && direct.inventory.design_history(at) != Some(&DesignHistory::Nothing);
        let is_there = is_certain || plan.tests() || self.is_there().await?;
        if let Some(record) = &mut record {
            record.installed &= is_there;
        }
        let mut decision = hooks::decide(HookDecisionFacts {
            operation: plan.operation,
            hooks: plan.options.hooks(),
            is_rollback: plan.options.is_rollback,
            record: record.as_ref(),
            is_there,
            is_install: plan.sources.is_install_on(at),
            // Whoever may only look at objects is told about those.
            digest: (!(plan.compares && matches!(stored, StoredHookRecord::Forbidden)))
                .then_some(&self.planned().digest),
        });
        let has_hook = || plan.hooks_on(at).any(|(_, hook)| decision.event(&hook.events).is_some());
        if decision.cause != HookCause::NothingChanges || !has_hook() {
            return Ok(decision);
        }
        if self.changes_objects(order).await {
            // A partial run changes objects, and leaves the record of the hooks as it is.
            let follows_partial_run =
                self.cluster().record.get().is_some_and(|deployment| deployment.partial);
            let is_repair = !follows_partial_run
                && record.is_some_and(|record| record.is_repeated_by(self.planned()));
            decision.cause = if is_repair { HookCause::Repair } else { HookCause::ObjectChanges };
        }
        if !decision.runs() && self.deletes_left_overs().await {
            decision.cause = HookCause::ObjectChanges;
        }
        if !decision.runs() && self.lacks_lasting_object(decision).await {
            decision.cause = HookCause::HookMissing;
        }
        Ok(decision)
    }

    /// Reports whether one of the plan's objects shows that the deployment is there. They are read
    /// one by one, since those of another tool have no label to list them by.
    async fn is_there(self) -> Result<bool, Verdict> {
        let objects =
            self.plan.steps.iter().filter_map(|step| step.work_on(self.at)?.object_or_hook());
        // A custom resource cannot exist before its CRD, and looking for the kind would take longer
        // than all the rest.
        let telling = objects.filter(|object| {
            object.kind_by.is_none() && !object.head.is_crd() && !object.head.is_namespace()
        });
        let reads: Vec<_> = telling.map(|object| self.shows_deployment(object).boxed()).collect();
        let mut reads = stream::iter(reads).buffer_unordered(AT_ONCE);
        while let Some(shows) = reads.next().await {
            if shows? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn shows_deployment(self, object: &DirectObject) -> Result<bool, Verdict> {
        let cx = &self.direct.cx;
        let deadline = self.deadline();
        let cluster = self.cluster();
        let place = match cluster.locate(&cx.subject(object, cluster), deadline).await {
            Ok(place) => place,
            Err(Unseen::Unreadable(again @ Verdict::Again { .. })) => return Err(again),
            Err(_) => return Ok(false),
        };
        match read_metadata_only(cluster, &place.subject, &place.resource, deadline).await {
            Ok(Some(metadata)) => {
                let api_version = place.subject.api_version;
                let kind = place.subject.kind;
                let plural = &place.resource.plural;
                Ok(hooks::shows_deployment(
                    Live { api_version, kind, plural, metadata: &metadata },
                    &cx.state.instance,
                ))
            }
            // The object's own step reports a refusal.
            Ok(None) | Err(Verdict::Refused(_)) => Ok(false),
            Err(verdict) => Err(verdict),
        }
    }

    /// Reports whether an object is gone that a hook has created at the install and left for the
    /// application, such as a Secret.
    async fn lacks_lasting_object(self, decision: HookDecision) -> bool {
        let install = HookDecision { trigger: HookTrigger::Install, ..decision };
        let hooks: Vec<_> = self.plan.hooks_on(self.at).map(|(_, hook)| hook).collect();
        let is_deleted = |head: &plan::ManifestHead| {
            let mut deleting = hooks
                .iter()
                .filter(|hook| hook.spec.deletes_on_success)
                .map(|hook| &hook.object.head);
            deleting
                .any(|other| other.kind == head.kind && other.metadata.name == head.metadata.name)
        };
        let mut reads = Vec::new();
        for hook in &hooks {
            let head = &hook.object.head;
            let has_run = install.event(&hook.spec.events).is_some();
            let lasts =
                HookKind::of(&head.api_version, &head.kind) != HookKind::Task && !is_deleted(head);
            if has_run
                && lasts
                && decision.event(&hook.events).is_some()
                && !hook.has_generated_name()
            {
                reads.push(self.is_absent(&hook.object).boxed());
            }
        }
        stream::iter(reads).buffer_unordered(AT_ONCE).any(std::future::ready).await
    }

    /// An object that cannot be read counts as present.
    async fn is_absent(self, object: &DirectObject) -> bool {
        let cx = &self.direct.cx;
        let cluster = self.cluster();
        let Ok(place) = cluster.locate(&cx.subject(object, cluster), self.deadline()).await else {
            return false;
        };
        let read = read_metadata_only(cluster, &place.subject, &place.resource, self.deadline());
        matches!(read.await, Ok(None))
    }

    /// Reports whether the run changes an object, or may. Only those that the lists do not prove to
    /// be as planned cost a request.
    async fn changes_objects(self, order: &AttemptRequest) -> bool {
        let Self { plan, direct, at, .. } = self;
        let comparisons = plan.steps.iter_enumerated().filter_map(|(step, planned)| match planned
            .work_on(at)?
        {
            Work::Direct(object) => {
                let is_proven =
                    direct.inventory.seen_before((step, at)).is_some_and(|seen| seen.is_proven);
                (!is_proven).then(|| self.differs(step, object, order).boxed())
            }
            _ => None,
        });
        let comparisons: Vec<_> = comparisons.collect();
        stream::iter(comparisons).buffer_unordered(AT_ONCE).any(std::future::ready).await
    }

    async fn deletes_left_overs(self) -> bool {
        let Self { plan, direct, at, .. } = self;
        let is_deleted = |live: Live<'_>| {
            direct.cx.judge(at, None).decide(live) == deletion::DeletionDecision::Delete
        };
        plan.options.prune() == v1::Prune::Delete
            && direct
                .dropped(at, self.deadline())
                .await
                .objects
                .iter()
                .any(|left_over| is_deleted(left_over.live()))
    }

    async fn differs(self, step: StepIx, object: &DirectObject, order: &AttemptRequest) -> bool {
        let order = AttemptRequest {
            step,
            attempt: 1,
            lost_since: None,
            without: Vec::new(),
            progress: order.progress.clone(),
            stop: order.stop.clone(),
            ..*order
        };
        let compared =
            self.direct.attempt((object, self.at), &order, async |task: ObjectTask<'_>| {
                compare(task).await
            });
        compared.await.result.is_err()
    }
}
