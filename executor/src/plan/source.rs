//! What the plan of each cluster was made from.

use std::collections::HashMap;

use switchyard_proto::v1::{self, PlanSource};

use super::target::ClusterIx;

/// The sources of a plan. They name no clusters.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    all: Vec<PlanSource>,
    positions: HashMap<ClusterIx, usize>,
}

impl Sources {
    /// Adds the source of these clusters, and reports whether none of them had a source before.
    pub(crate) fn add(&mut self, source: PlanSource, clusters: &[ClusterIx]) -> bool {
        let position = self.all.len();
        self.all.push(PlanSource { clusters: Vec::new(), ..source });
        clusters.iter().all(|&at| self.positions.insert(at, position).is_none())
    }

    /// Returns a number that is equal for the clusters that share a source.
    pub(crate) fn position(&self, at: ClusterIx) -> Option<usize> {
        self.positions.get(&at).copied()
    }

    pub(crate) fn on(&self, at: ClusterIx) -> Option<&PlanSource> {
        self.position(at).map(|position| &self.all[position])
    }

    pub(crate) fn chart_on(&self, at: ClusterIx) -> Option<&v1::RenderedChart> {
        self.on(at)?.chart.as_ref()
    }

    /// Returns `None` unless the caller has decided between install and upgrade.
    pub(crate) fn is_install_on(&self, at: ClusterIx) -> Option<bool> {
        self.on(at)?.is_install
    }

    /// Returns the CRD of a kind, if another deployment brings it to the cluster first.
    pub(crate) fn provided_crd(
        &self,
        at: ClusterIx,
        api_version: &str,
        kind: &str,
    ) -> Option<&v1::ProvidedCrd> {
        let (group, _) = api_version.split_once('/')?;
        self.on(at)?.provided_crds.iter().find(|crd| crd.group == group && crd.kind == kind)
    }

    /// Reports whether another deployment creates a namespace on the cluster first.
    pub(crate) fn provide_namespace(&self, at: ClusterIx, namespace: &str) -> bool {
        self.on(at).is_some_and(|source| {
            source.provided_namespaces.iter().any(|provided| provided == namespace)
        })
    }

    /// Reports whether the deployment needs other deployments on a cluster.
    pub(crate) fn has_needs(&self, at: ClusterIx) -> bool {
        self.on(at).is_some_and(|source| source.has_needs)
    }

    /// Returns the webhooks that other deployments create or change on a cluster first.
    pub(crate) fn provided_webhooks(&self, at: ClusterIx) -> &[String] {
        self.on(at).map_or(&[], |source| &source.provided_webhooks)
    }

    /// Returns the Helm release that the run takes over on a cluster.
    pub(crate) fn release_on(&self, at: ClusterIx) -> Option<&v1::HelmRelease> {
        self.on(at)?.replaces.as_ref()
    }

    pub(crate) fn release_objects_on(&self, at: ClusterIx) -> &[v1::ObjectIdentity] {
        self.release_on(at).map_or(&[], |release| &release.objects)
    }

    pub(crate) fn replace_a_release(&self) -> bool {
        self.all.iter().any(|source| source.replaces.is_some())
    }

    pub(crate) fn all(&self) -> &[PlanSource] {
        &self.all
    }
}
