//! The steps of a plan as the schedule sees them: what each waits for, and what holds it back.

use std::{collections::HashSet, ops::RangeInclusive};

use switchyard_proto::{
    hooks::{self, SYNC_WAVE},
    references,
};

use super::{
    Plan, Step, Work,
    kind::group,
    removal::{DeletionPhase, OwnRights},
    target::{StepIx, Steps, Target},
};

/// One step of a plan, reduced to what determines the order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    /// Targets of the step; at least one, no repeats.
    pub(crate) targets: Vec<Target>,
    /// Steps that must succeed first.
    pub(crate) depends_on: Vec<StepIx>,
    /// Steps whose objects must be written first, but need not be ready. Does not repeat
    /// `depends_on`.
    pub(crate) uses: Vec<StepIx>,
    /// Steps that must end first, whatever their outcome.
    pub(crate) runs_after: Vec<StepIx>,
    /// The same, but it is enough that they only wait for their objects to be ready.
    pub(crate) after_write: Vec<StepIx>,
    /// Whether `runs_after` and `after_write` never make one cluster wait for another. Otherwise a
    /// unit waits for all units of an earlier step that does not act on its own cluster.
    pub(crate) is_ordered_by_cluster: bool,
    /// Set if the step deletes its object.
    pub(crate) phase: Option<DeletionPhase>,
    /// Whether each unit of the step is prepared before it starts.
    pub(crate) is_prepared: bool,
}

impl Plan {
    /// Returns the nodes of the run. `own` matters only to an undeploy.
    pub(crate) fn nodes(&self, own: &OwnRights) -> Vec<Node> {
        let crds = self.crds_of_chart();
        let node = |(ix, step): (StepIx, &Step)| {
            // Nothing is created, so nothing has to come first.
            if self.compares {
                return Node { targets: self.targets(step), ..Node::default() };
            }
            let waits_for_end = |earlier: &StepIx| {
                self.undeploys()
                    || !self.options.wait_until_ready
                    || self.steps[*earlier].serves(step)
            };
            let (mut runs_after, after_write): (Vec<_>, _) =
                step.runs_after.iter().copied().partition(waits_for_end);
            runs_after.retain(|&earlier| !self.gives_rights(earlier, own));
            let withholds = !self.undeploys()
                && step.is_manifest()
                && step.objects().any(|object| object.has_pods);
            let mut uses = Vec::new();
            if withholds {
                uses = self.used_earlier(ix, false);
                uses.extend(crds.iter().filter(|crd| **crd < ix && !step.depends_on.contains(crd)));
            }
            Node {
                targets: self.targets(step),
                depends_on: step.depends_on.clone(),
                uses,
                runs_after,
                after_write,
                is_ordered_by_cluster: self.clusters_differ,
                phase: (self.undeploys() && !step.is_hook()).then(|| self.phase(step, own)),
                is_prepared: self.is_prepared(step),
            }
        };
        let mut nodes: Vec<_> = self.steps.iter_enumerated().map(node).collect();
        if self.deploys() && !self.compares {
            self.separate_waves(&mut nodes);
        }
        nodes
    }

    /// Returns the steps of a chart's CRDs. If one of them fails, the new version of an operator
    /// must not start on the old one.
    fn crds_of_chart(&self) -> Vec<StepIx> {
        if self.clusters.keys().all(|at| self.sources.chart_on(at).is_none()) {
            return Vec::new();
        }
        let is_crd =
            |step: &Step| !step.is_hook() && step.objects().any(|object| object.head.is_crd());
        self.steps.keys().filter(|ix| is_crd(&self.steps[*ix])).collect()
    }

    /// Makes the order between Argo CD's waves as strict as a declared one. It is not planned as
    /// such, because an object that stays would keep all earlier waves from being deleted.
    ///
    /// Of a large wave, only the first step follows the earlier wave, and the others follow that
    /// step.
    fn separate_waves(&self, nodes: &mut [Node]) {
        let waves: Steps<_> = self.steps.iter().map(Step::waves).collect();
        if waves.iter().all(|waves| *waves == (0..=0)) {
            return;
        }
        let is_barrier =
            |earlier: StepIx, later: StepIx| waves[earlier].start() < waves[later].end();
        let has_barrier = |(ix, step): (StepIx, &Step)| {
            step.runs_after.iter().any(|&earlier| is_barrier(earlier, ix))
        };
        let has_barrier: Steps<_> = self.steps.iter_enumerated().map(has_barrier).collect();
        for (ix, node) in self.steps.keys().zip(nodes) {
            let is_strict = |earlier: StepIx| is_barrier(earlier, ix) || has_barrier[earlier];
            for edges in [&mut node.runs_after, &mut node.after_write] {
                for earlier in edges.extract_if(.., |earlier| is_strict(*earlier)) {
                    node.uses.retain(|used| *used != earlier);
                    if is_barrier(earlier, ix) { &mut node.depends_on } else { &mut node.uses }
                        .push(earlier);
                }
            }
        }
    }

    /// Returns a warning if a wave starts while a workload of an earlier one may not be ready. Argo
    /// CD would wait for that.
    pub(crate) fn warning_about_waves(&self) -> Option<String> {
        if !self.deploys() || self.compares || self.options.wait_until_ready {
            return None;
        }
        let workloads = self.steps.iter().filter(|step| {
            let head = step.first().object().map(|object| &object.head);
            head.is_some_and(|head| {
                references::is_workload(head.group(), &head.kind)
                    || references::is_custom(head.group())
            })
        });
        let first = workloads.map(|step| *step.waves().start()).min()?;
        let is_later = |step: &Step| {
            step.first().hook().is_none_or(|hook| hook.phase() == hooks::Phase::Sync)
                && *step.waves().end() > first
        };
        self.steps.iter().any(is_later).then(|| {
            "each sync wave starts when the one before is written; set require_ready to wait until \
             that is ready, as Argo CD does"
                .into()
        })
    }

    /// Returns the nodes whose inverse order rolls a deployment back. What `is_created` is deleted,
    /// and the rest restored: a custom resource may need the former version of its operator's
    /// webhook for that, so phases apply only to deletions.
    pub(crate) fn nodes_to_revert(
        &self,
        own: &OwnRights,
        is_created: impl Fn(StepIx) -> bool,
    ) -> Vec<Node> {
        let node = |(ix, step): (StepIx, &Step)| Node {
            targets: self.targets(step),
            depends_on: step.depends_on.clone(),
            uses: self.used_earlier(ix, true),
            runs_after: if self.gives_rights(ix, own) {
                Vec::new()
            } else {
                step.runs_after.clone()
            },
            phase: is_created(ix).then(|| self.phase(step, own)),
            ..Node::default()
        };
        self.steps.iter_enumerated().map(node).collect()
    }

    /// Returns the steps of the objects that a step's object uses, but for those that it depends
    /// on. One that comes later in the plan does not count, since that order is declared, or the
    /// planner did not know better.
    fn used_earlier(&self, ix: StepIx, with_optional: bool) -> Vec<StepIx> {
        let step = &self.steps[ix];
        let used = step.objects().flat_map(|object| &object.refers_to);
        let used =
            used.filter(|reference| reference.by < ix && (with_optional || !reference.is_optional));
        let mut known: HashSet<_> = step.depends_on.iter().copied().collect();
        used.map(|reference| reference.by).filter(|by| known.insert(*by)).collect()
    }

    fn phase(&self, step: &Step, own: &OwnRights) -> DeletionPhase {
        let phases = step
            .objects()
            .map(|object| DeletionPhase::of(self.to_remove(object), &self.relations(object), own));
        phases.min().unwrap_or(DeletionPhase::Main)
    }

    /// Reports whether a step's object is among the run's own rights. No undeclared order waits for
    /// its deletion, which comes last.
    fn gives_rights(&self, step: StepIx, own: &OwnRights) -> bool {
        self.steps[step].first().object().is_some_and(|object| own.include(self.to_remove(object)))
    }
}

impl Step {
    /// Reports whether `later` has to wait until this step's API is served. An operator needs all
    /// of its CRDs when it starts.
    fn serves(&self, later: &Self) -> bool {
        let Some(head) = self.first().object().map(|object| &object.head) else { return false };
        // The name of an APIService is `version.group`.
        let served = head.metadata.name.split_once('.').map(|(_, group)| group);
        let is_its_api = || {
            later
                .first()
                .object()
                .is_some_and(|object| served == Some(group(&object.head.api_version)))
        };
        head.is_crd()
            || ((head.group(), head.kind.as_str()) == ("apiregistration.k8s.io", "APIService")
                && is_its_api())
    }

    /// Returns the waves of the step's variants, from the first to the last.
    fn waves(&self) -> RangeInclusive<i32> {
        let waves = self.works().iter().map(|work| self.wave(work));
        let bounds = waves
            .map(|wave| wave..=wave)
            .reduce(|one, other| *one.start().min(other.start())..=*one.end().max(other.end()));
        bounds.unwrap_or(0..=0)
    }

    /// Returns the wave of a manifest, as Argo CD reads it.
    fn wave(&self, work: &Work) -> i32 {
        if !work
            .hook()
            .map_or_else(|| self.is_manifest(), |hook| hook.phase() == hooks::Phase::Sync)
        {
            return 0;
        }
        let text = work.object_or_hook().and_then(|object| str::from_utf8(&object.manifest).ok());
        let may_have_wave = |text: &&str| text.contains(SYNC_WAVE) || self.is_hook();
        let manifest = text.filter(may_have_wave).and_then(|text| serde_json::from_str(text).ok());
        let wave = |manifest: serde_json::Value| {
            hooks::wave(|key| manifest["metadata"]["annotations"][key].as_str())
        };
        manifest.and_then(wave).unwrap_or_default()
    }

    /// Reports whether the step was planned from a manifest. Its id shows that, which no client can
    /// drop.
    pub(crate) fn is_manifest(&self) -> bool {
        self.first().object().is_some_and(|object| {
            let head = &object.head;
            let metadata = &object.head.metadata;
            let namespace = metadata.namespace.as_deref().unwrap_or_default();
            self.id
                == switchyard_proto::derived::manifest_id(
                    head.group(),
                    &head.kind,
                    namespace,
                    &metadata.name,
                )
        })
    }
}
