//! A step of a plan, and what it does on each of its clusters.

use switchyard_proto::{
    hooks::{self, Event},
    v1,
};

use super::{
    AdapterWork, DirectObject,
    target::{ClusterIx, StepIx},
};

/// One step of a verified plan.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) id: String,
    pub(crate) component: v1::Component,
    pub(crate) depends_on: Vec<StepIx>,
    /// Ids of the components that it depends on and that the plan leaves out.
    pub(crate) left_out: Vec<String>,
    /// Does not repeat the steps in `depends_on`.
    pub(crate) runs_after: Vec<StepIx>,
    /// Chart that Include Dependencies installs; `None` if that was not requested.
    pub(crate) chart: Option<v1::Chart>,
    pub(crate) variants: Variants,
}

/// Work of a step on some of its clusters.
#[derive(Clone, Debug)]
pub(crate) enum Work {
    Direct(DirectObject),
    Adapter(AdapterWork),
    Hook(Hook),
}

/// A hook, as a step of the plan or from the record of an earlier run.
#[derive(Clone, Debug)]
pub(crate) struct Hook {
    pub(crate) object: DirectObject,
    /// The events at which this step runs the hook. The hook may have further events.
    pub(crate) events: Vec<Event>,
    pub(crate) spec: hooks::Hook,
}

/// The work of a step for each group of its clusters. Most steps have one group. The works of a
/// step are all direct, or all hooks, or all for the same adapter.
#[derive(Debug, Default)]
pub(crate) struct Variants {
    works: Vec<Work>,
    /// The clusters of all works in ascending order, and the position of each cluster's work. Both
    /// are empty if there is only one work.
    clusters: Vec<ClusterIx>,
    positions: Vec<u16>,
}

impl Variants {
    /// Takes at least one work. No two may have a cluster in common.
    pub(crate) fn new(mut works: Vec<Work>) -> Self {
        if works.len() == 1 {
            return Self { works, ..Self::default() };
        }

        let mut by_cluster = Vec::new();
        for (work, position) in works.iter_mut().zip(0..) {
            by_cluster.extend(work.clusters().iter().map(|&at| (at, position)));
            if let Some(object) = work.object_mut() {
                object.variant = position;
            }
        }

        by_cluster.sort_unstable();
        let (clusters, positions) = by_cluster.into_iter().unzip();
        Self { works, clusters, positions }
    }

    pub(crate) fn into_works(self) -> Vec<Work> {
        self.works
    }
}

impl Work {
    /// Returns the work of a direct step with this id.
    pub(crate) fn direct(id: &str, object: DirectObject) -> Self {
        match hooks::of_step(id, &object.manifest) {
            Some((events, spec)) => Self::Hook(Hook { object, events, spec }),
            None => Self::Direct(object),
        }
    }

    /// Returns the clusters that the work acts on.
    pub(crate) fn clusters(&self) -> &[ClusterIx] {
        match self {
            Self::Direct(object) | Self::Hook(Hook { object, .. }) => &object.clusters,
            Self::Adapter(adapter) => &adapter.clusters,
        }
    }

    /// Returns the object that the component describes, even if an adapter writes it. Returns
    /// `None` for a hook, whose object the design does not keep.
    pub(crate) fn object(&self) -> Option<&DirectObject> {
        match self {
            Self::Direct(direct) => Some(direct),
            Self::Adapter(adapter) => adapter.object.as_ref(),
            Self::Hook(_) => None,
        }
    }

    pub(crate) fn hook(&self) -> Option<&Hook> {
        if let Self::Hook(hook) = self { Some(hook) } else { None }
    }

    pub(crate) fn adapter(&self) -> Option<&AdapterWork> {
        if let Self::Adapter(adapter) = self { Some(adapter) } else { None }
    }

    pub(crate) fn object_or_hook(&self) -> Option<&DirectObject> {
        self.object().or_else(|| self.hook().map(|hook| &hook.object))
    }

    /// Returns the object, also if that is a hook.
    pub(crate) fn object_mut(&mut self) -> Option<&mut DirectObject> {
        match self {
            Self::Direct(object) | Self::Hook(Hook { object, .. }) => Some(object),
            Self::Adapter(adapter) => adapter.object.as_mut(),
        }
    }
}

impl Step {
    /// Returns the work of each variant.
    pub(crate) fn works(&self) -> &[Work] {
        &self.variants.works
    }

    /// Returns the first variant. Use it only for what all variants have in common: the path, the
    /// adapter, and the events of a hook.
    pub(crate) fn first(&self) -> &Work {
        &self.works()[0]
    }

    /// Returns the clusters that the step acts on, in ascending order.
    pub(crate) fn clusters(&self) -> &[ClusterIx] {
        if let [only] = self.works() { only.clusters() } else { &self.variants.clusters }
    }

    /// Returns the position of a cluster's variant; `None` if the step does not act on that
    /// cluster.
    pub(crate) fn variant_on(&self, at: ClusterIx) -> Option<u16> {
        let position = self.clusters().binary_search(&at).ok()?;
        Some(self.variants.positions.get(position).copied().unwrap_or_default())
    }

    pub(crate) fn work_on(&self, at: ClusterIx) -> Option<&Work> {
        Some(&self.works()[usize::from(self.variant_on(at)?)])
    }

    pub(crate) fn object_on(&self, at: ClusterIx) -> Option<&DirectObject> {
        self.work_on(at)?.object()
    }

    /// Returns the object of each variant.
    pub(crate) fn objects(&self) -> impl Iterator<Item = &DirectObject> {
        self.works().iter().filter_map(Work::object)
    }

    pub(crate) fn is_hook(&self) -> bool {
        self.first().hook().is_some()
    }

    pub(crate) fn is_secret(&self) -> bool {
        self.works().iter().filter_map(Work::object_or_hook).any(|object| object.head.is_secret())
    }

    /// Returns the steps that come before this one, for whatever reason; once each.
    pub(crate) fn before(&self) -> impl Iterator<Item = StepIx> {
        self.depends_on.iter().chain(&self.runs_after).copied()
    }

    pub(crate) fn route(&self) -> v1::Route {
        match self.first() {
            Work::Direct(_) | Work::Hook(_) => v1::Route::Direct,
            Work::Adapter(_) => v1::Route::Adapter,
        }
    }
}
