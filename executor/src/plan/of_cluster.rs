//! The design of one cluster of a plan. What a run does and records there must not depend on the
//! other clusters of the run.

use super::{
    DirectObject, Plan, Step, Work,
    target::{ClusterIx, Clusters},
};

/// The version that a cluster gets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct DeployedVersion {
    pub(crate) of_design: String,
    /// Empty if the application has the version of the design.
    pub(crate) of_application: String,
}

/// Equal for the clusters of a plan that get the same version and the same variants of the same
/// steps.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct ClusterContentKey<'a>(&'a DeployedVersion, Vec<Option<u16>>);

impl Plan {
    /// Returns a step as a cluster's design has it. Unless the clusters differ, that includes a
    /// step which is placed elsewhere.
    pub(crate) fn work_for<'a>(&self, step: &'a Step, at: ClusterIx) -> Option<&'a Work> {
        if self.clusters_differ { step.work_on(at) } else { Some(step.first()) }
    }

    /// Returns the work of each step in a cluster's design.
    pub(crate) fn design_of(&self, at: ClusterIx) -> impl Iterator<Item = &Work> {
        self.steps.iter().filter_map(move |step| self.work_for(step, at))
    }

    /// Returns the objects in a cluster's design, without its hooks.
    pub(crate) fn objects_of(&self, at: ClusterIx) -> impl Iterator<Item = &DirectObject> {
        self.design_of(at).filter_map(Work::object)
    }

    /// Reports whether a cluster's design has no components.
    pub(crate) fn is_empty_for(&self, at: ClusterIx) -> bool {
        self.design_of(at).next().is_none()
    }

    /// Returns the objects that are deployed to a cluster, also by adapters, without hooks.
    pub(crate) fn objects_on(&self, at: ClusterIx) -> impl Iterator<Item = &DirectObject> {
        self.steps.iter().filter_map(move |step| step.object_on(at))
    }

    pub(crate) fn content_on(&self, at: ClusterIx) -> ClusterContentKey<'_> {
        ClusterContentKey(
            &self.versions[at],
            self.steps.iter().map(|step| step.variant_on(at)).collect(),
        )
    }

    /// Returns the result of `of` for each cluster. If all clusters have the same design, `of` is
    /// called only once.
    pub(crate) fn by_design<T: Clone>(&self, of: impl Fn(ClusterIx) -> T) -> Clusters<T> {
        if self.clusters_differ {
            self.clusters.keys().map(of).collect()
        } else {
            vec![of(0.into()); self.clusters.len()].into()
        }
    }
}
