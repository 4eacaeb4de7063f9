//! The steps of a plan as the schedule sees them: what each waits for, and what holds it back.

use super::{
    Plan, Step,
    kind::group,
    removal::{OwnRights, Phase},
    target::{StepIx, Target},
};

/// One step of a plan, reduced to what determines the order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    /// Targets of the step; at least one, no repeats.
    pub(crate) targets: Vec<Target>,
    /// Steps that must succeed first.
    pub(crate) depends_on: Vec<StepIx>,
    /// Steps whose objects must be written first, but need not be ready. Does not repeat `depends_on`.
    pub(crate) uses: Vec<StepIx>,
    /// Steps that must end first, whatever their outcome.
    pub(crate) runs_after: Vec<StepIx>,
    /// The same, but it is enough that they only wait for their objects to be ready.
    pub(crate) after_write: Vec<StepIx>,
    /// Set if the step deletes its object.
    pub(crate) phase: Option<Phase>,
    /// Whether each unit of the step is prepared before it starts.
    pub(crate) is_prepared: bool,
}

impl Plan {
    /// Returns the nodes of the run. `own` matters only to an undeploy.
    pub(crate) fn nodes(&self, own: &OwnRights) -> Vec<Node> {
        let node = |(ix, step): (StepIx, &Step)| {
            // Nothing is created, so nothing has to come first.
            if self.compares {
                return Node { targets: self.targets(step), ..Node::default() };
            }
            let waits_for_end = |earlier: &StepIx| {
                self.undeploys() || !self.options.wait_until_ready || self.steps[*earlier].serves(step)
            };
            let (mut runs_after, after_write): (Vec<_>, _) = step.runs_after.iter().copied().partition(waits_for_end);
            runs_after.retain(|&earlier| !self.gives_rights(earlier, own));
            let withholds = !self.undeploys() && step.is_manifest() && step.object().is_some_and(|it| it.has_pods);
            Node {
                targets: self.targets(step),
                depends_on: step.depends_on.clone(),
                uses: if withholds { self.used_earlier(ix, false) } else { Vec::new() },
                runs_after,
                after_write,
                phase: self.undeploys().then(|| self.phase(step, own)),
                is_prepared: self.is_prepared(step),
            }
        };
        self.steps.iter_enumerated().map(node).collect()
    }

    /// Returns the nodes whose inverse order rolls a deployment back. What `is_created` is deleted, and the rest restored: a custom
    /// resource may need the former version of its operator's webhook for that, so phases apply only to deletions.
    pub(crate) fn nodes_to_revert(&self, own: &OwnRights, is_created: impl Fn(StepIx) -> bool) -> Vec<Node> {
        let node = |(ix, step): (StepIx, &Step)| Node {
            targets: self.targets(step),
            depends_on: step.depends_on.clone(),
            uses: self.used_earlier(ix, true),
            runs_after: if self.gives_rights(ix, own) { Vec::new() } else { step.runs_after.clone() },
            phase: is_created(ix).then(|| self.phase(step, own)),
            ..Node::default()
        };
        self.steps.iter_enumerated().map(node).collect()
    }

    /// Returns the steps of the objects that a step's object uses, but for those that it depends on. One that comes later in the plan
    /// does not count, since that order is declared, or the planner did not know better.
    fn used_earlier(&self, ix: StepIx, with_optional: bool) -> Vec<StepIx> {
        let step = &self.steps[ix];
        let used = step.object().into_iter().flat_map(|it| &it.refers_to);
        let used = used.filter(|it| it.by < ix && (with_optional || !it.is_optional));
        let declared: std::collections::HashSet<_> = step.depends_on.iter().collect();
        used.map(|it| it.by).filter(|by| !declared.contains(by)).collect()
    }

    fn phase(&self, step: &Step, own: &OwnRights) -> Phase {
        step.object().map_or(Phase::Main, |it| Phase::of(self.to_remove(it), &self.relations(it), own))
    }

    /// Reports whether a step's object is among the run's own rights. No undeclared order waits for its deletion, which comes last.
    fn gives_rights(&self, step: StepIx, own: &OwnRights) -> bool {
        self.steps[step].object().is_some_and(|it| own.include(self.to_remove(it)))
    }
}

impl Step {
    /// Reports whether `later` has to wait until this step's API is served. An operator needs all of its CRDs when it starts.
    fn serves(&self, later: &Self) -> bool {
        let Some(head) = self.object().map(|it| &it.head) else { return false };
        // The name of an APIService is `version.group`.
        let served = head.metadata.name.split_once('.').map(|(_, group)| group);
        let is_its_api = || later.object().is_some_and(|it| served == Some(group(&it.head.api_version)));
        head.is_definition()
            || ((head.group(), head.kind.as_str()) == ("apiregistration.k8s.io", "APIService") && is_its_api())
    }

    /// Reports whether the step was planned from a manifest. Its id shows that, which no client can drop.
    fn is_manifest(&self) -> bool {
        self.object().is_some_and(|it| {
            let (head, metadata) = (&it.head, &it.head.metadata);
            let namespace = metadata.namespace.as_deref().unwrap_or_default();
            self.id == switchyard_proto::derived::manifest_id(head.group(), &head.kind, namespace, &metadata.name)
        })
    }
}
