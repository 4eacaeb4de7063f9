//! The steps of a plan as the schedule sees them: what each waits for, and what holds it back.

use std::{collections::HashSet, ops::RangeInclusive};

use itertools::Itertools as _;
use switchyard_proto::hooks::{self, SYNC_WAVE};

use super::{
    Plan, Step, Work,
    relations::may_have_pods,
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
    /// Like `runs_after`, but these steps only have to write their objects, not see them ready.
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
    /// Returns the nodes of the run. `own_rights` matters only to an undeploy.
    pub(crate) fn nodes(&self, own_rights: &OwnRights) -> Vec<Node> {
        let crds = self.crds_of_chart();
        let mut nodes: Vec<_> =
            self.steps.keys().map(|ix| self.node(ix, &crds, own_rights)).collect();
        if self.deploys() && !self.compares {
            self.separate_waves(&mut nodes);
        }
        nodes
    }

    fn node(&self, ix: StepIx, crds: &[StepIx], own_rights: &OwnRights) -> Node {
        let step = &self.steps[ix];
        // A comparison creates nothing, so nothing has to come first.
        if self.compares {
            return Node { targets: self.targets(step), ..Node::default() };
        }

        let (mut runs_after, after_write): (Vec<_>, _) =
            step.runs_after.iter().copied().partition(|&earlier| self.waits_for_end(step, earlier));
        runs_after.retain(|&earlier| !self.gives_rights(earlier, own_rights));

        let withholds =
            !self.undeploys() && step.is_manifest() && step.objects().any(|object| object.has_pods);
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
            phase: (self.undeploys() && !step.is_hook()).then(|| self.phase(step, own_rights)),
            is_prepared: self.is_prepared(step),
        }
    }

    /// Reports whether `step` waits for the end of a step that it runs after, and not only for the
    /// write.
    fn waits_for_end(&self, step: &Step, earlier: StepIx) -> bool {
        self.undeploys() || !self.waits_for(earlier) || self.steps[earlier].serves(step)
    }

    /// Returns the steps of a chart's CRDs. If one of them fails, the new version of an operator
    /// must not start with the old CRD.
    fn crds_of_chart(&self) -> Vec<StepIx> {
        if self.clusters.keys().all(|at| self.sources.chart_on(at).is_none()) {
            return Vec::new();
        }
        self.steps.keys().filter(|ix| self.steps[*ix].is_crd()).collect()
    }

    /// Makes the order between Argo CD's waves as strict as a declared order. The planner does not
    /// declare it, because an object that stays would then keep all earlier waves from being
    /// deleted.
    ///
    /// Of a large wave, only the first step follows the earlier wave, and the others follow that
    /// step.
    fn separate_waves(&self, nodes: &mut [Node]) {
        let waves: Steps<_> = self.steps.iter().map(Step::waves).collect();
        if waves.iter().all(|waves| *waves == (0..=0)) {
            return;
        }

        let has_barrier: Steps<_> = self
            .steps
            .iter_enumerated()
            .map(|(ix, step)| {
                step.runs_after.iter().any(|&earlier| is_barrier(&waves, earlier, ix))
            })
            .collect();

        for (ix, node) in self.steps.keys().zip(nodes) {
            for edges in [&mut node.runs_after, &mut node.after_write] {
                let strict_edges = edges.extract_if(.., |earlier| {
                    is_barrier(&waves, *earlier, ix) || has_barrier[*earlier]
                });
                for earlier in strict_edges {
                    node.uses.retain(|used| *used != earlier);
                    if is_barrier(&waves, earlier, ix) {
                        node.depends_on.push(earlier);
                    } else {
                        node.uses.push(earlier);
                    }
                }
            }
        }
    }

    /// Returns for each step whether it waits for something that may run an operator: directly, by
    /// way of other steps, or because that is in an earlier sync wave.
    pub(crate) fn followers_of_operators(&self) -> Steps<bool> {
        let operators = self.steps.iter().filter(|step| step.may_run_an_operator());
        let first_wave = operators.map(|step| *step.waves().start()).min();

        let mut follows = Steps::<bool>::new();
        for step in &self.steps {
            let mut dependencies = step.depends_on.iter();
            let has_dependency = dependencies
                .any(|&earlier| follows[earlier] || self.steps[earlier].may_run_an_operator());
            let is_later = first_wave.is_some_and(|wave| step.is_after_wave(wave));
            follows.push(self.deploys() && (has_dependency || is_later));
        }
        follows
    }

    /// Returns the nodes whose inverse order rolls a deployment back. The objects of steps for
    /// which `is_created` holds are deleted, and the others are restored. Phases apply only to
    /// deletions, because restoring a custom resource may need the former version of its operator's
    /// webhook.
    pub(crate) fn nodes_to_revert(
        &self,
        own_rights: &OwnRights,
        is_created: impl Fn(StepIx) -> bool,
    ) -> Vec<Node> {
        let nodes = self.steps.iter_enumerated().map(|(ix, step)| Node {
            targets: self.targets(step),
            depends_on: step.depends_on.clone(),
            uses: self.used_earlier(ix, true),
            runs_after: if self.gives_rights(ix, own_rights) {
                Vec::new()
            } else {
                step.runs_after.clone()
            },
            phase: is_created(ix).then(|| self.phase(step, own_rights)),
            ..Node::default()
        });
        nodes.collect()
    }

    /// Returns the steps of the objects that a step's object uses, except for the steps that it
    /// depends on. A used step that comes later in the plan does not count: either that order is
    /// declared, or the planner did not know of the use.
    fn used_earlier(&self, ix: StepIx, with_optional: bool) -> Vec<StepIx> {
        let step = &self.steps[ix];
        let used = step.objects().flat_map(|object| &object.refers_to);
        let used =
            used.filter(|reference| reference.by < ix && (with_optional || !reference.is_optional));
        let mut listed: HashSet<_> = step.depends_on.iter().copied().collect();
        used.map(|reference| reference.by).filter(|by| listed.insert(*by)).collect()
    }

    fn phase(&self, step: &Step, own_rights: &OwnRights) -> DeletionPhase {
        let phases = step.objects().map(|object| {
            DeletionPhase::of(self.to_remove(object), &self.relations(object), own_rights)
        });
        phases.min().unwrap_or(DeletionPhase::Main)
    }

    /// Reports whether a step's object is among the run's own rights. No undeclared order waits for
    /// its deletion, which comes last.
    fn gives_rights(&self, step: StepIx, own_rights: &OwnRights) -> bool {
        self.steps[step]
            .first()
            .object()
            .is_some_and(|object| own_rights.include(self.to_remove(object)))
    }
}

/// Reports whether an edge between two steps leads from an earlier wave to a later one.
fn is_barrier(waves: &Steps<RangeInclusive<i32>>, earlier: StepIx, later: StepIx) -> bool {
    waves[earlier].start() < waves[later].end()
}

impl Step {
    /// Reports whether the step deploys a CRD. Hooks do not count.
    fn is_crd(&self) -> bool {
        !self.is_hook() && self.objects().any(|object| object.head.is_crd())
    }

    /// Reports whether the step deploys a workload, or a custom resource that may start one.
    fn may_run_an_operator(&self) -> bool {
        self.objects().any(|object| may_have_pods(&object.head.api_version, &object.head.kind))
    }

    /// Reports whether the step is in the sync phase, and has a variant in a later wave.
    fn is_after_wave(&self, wave: i32) -> bool {
        self.is_synced() && *self.waves().end() > wave
    }

    /// Reports whether the step runs among the ordinary objects, and not as a hook before or after
    /// them.
    pub(super) fn is_synced(&self) -> bool {
        self.first().hook().is_none_or(|hook| hook.phase() == hooks::Phase::Sync)
    }

    /// Reports whether `later` has to wait until this step's API is served. An operator needs all
    /// of its CRDs when it starts.
    fn serves(&self, later: &Self) -> bool {
        let Some(head) = self.first().object().map(|object| &object.head) else { return false };
        // The name of an APIService is `version.group`.
        let served = head.metadata.name.split_once('.').map(|(_, group)| group);
        head.is_crd()
            || ((head.group(), head.kind.as_str()) == ("apiregistration.k8s.io", "APIService")
                && later.first().object().is_some_and(|object| served == Some(object.head.group())))
    }

    /// Returns the waves of the step's variants, from the first to the last.
    pub(super) fn waves(&self) -> RangeInclusive<i32> {
        let waves = self.works().iter().map(|work| self.wave(work));
        let (first, last) = waves.minmax().into_option().unwrap_or((0, 0));
        first..=last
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
        let manifest = text
            .filter(|text| text.contains(SYNC_WAVE) || self.is_hook())
            .and_then(|text| serde_json::from_str::<serde_json::Value>(text).ok());
        let Some(manifest) = manifest else { return 0 };

        hooks::wave(|key| manifest["metadata"]["annotations"][key].as_str()).unwrap_or_default()
    }

    /// Reports whether the step was planned from a manifest. This is read from the step's id,
    /// which every stored plan contains.
    pub(crate) fn is_manifest(&self) -> bool {
        self.first().object().is_some_and(|object| {
            let head = &object.head;
            let namespace = head.declared_namespace();
            self.id
                == switchyard_proto::derived::manifest_id(
                    head.group(),
                    &head.kind,
                    namespace,
                    &head.metadata.name,
                )
        })
    }
}
