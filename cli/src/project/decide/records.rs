//! What the clusters record of their deployments. Pure.

use std::collections::{BTreeMap, HashMap};

use switchyard_proto::{
    derived,
    v1::{self, DeploymentState, ListDeploymentsResponse},
};

/// The name in the file. A design with an id is recorded under its own name.
pub(super) const NAME_LABEL: &str = "switchyard.dev/project-deployment";

/// The deployments of some clusters.
#[derive(Default)]
pub(crate) struct Records {
    by_cluster: HashMap<String, Vec<v1::Deployment>>,
    /// Why a cluster cannot be read.
    pub(crate) unread: BTreeMap<String, String>,
    /// Why only some namespaces of a cluster were searched, or none.
    pub(crate) limited: BTreeMap<String, String>,
}

/// What names a deployment on a cluster.
#[derive(Clone, Copy)]
pub(crate) struct NamespacedName<'a> {
    pub(crate) name: &'a str,
    pub(crate) namespace: &'a str,
}

pub(super) fn name_of(deployment: &v1::Deployment) -> &str {
    deployment.labels.get(NAME_LABEL).unwrap_or(&deployment.name)
}

impl NamespacedName<'_> {
    /// Reports whether a run with this name and default namespace works on a recorded deployment.
    pub(crate) fn is_that_of(self, deployment: &v1::Deployment) -> bool {
        let namespaces = [&deployment.default_namespace, &deployment.namespace];
        self.has_name_of(deployment)
            && namespaces.iter().any(|namespace| *namespace == self.namespace)
    }

    fn has_name_of(self, deployment: &v1::Deployment) -> bool {
        deployment.instance.is_empty()
            && (name_of(deployment) == self.name || self.has_id_of(deployment))
    }

    /// Matches a record of the first release of Switchyard, which has only an id and no name.
    fn has_id_of(self, deployment: &v1::Deployment) -> bool {
        deployment.name.is_empty() && deployment.design_id == derived::id(self.name, "")
    }
}

impl Records {
    /// Adds the responses of one list. Lists of single namespaces may repeat a deployment.
    pub(crate) fn add(&mut self, responses: Vec<ListDeploymentsResponse>) {
        for ListDeploymentsResponse { cluster, deployment, error, warning, forbidden } in responses
        {
            if let Some(deployment) = deployment {
                let recorded = self.by_cluster.entry(cluster).or_default();
                if !recorded.iter().any(|other| {
                    other.design_id == deployment.design_id
                        && other.namespace == deployment.namespace
                }) {
                    recorded.push(deployment);
                }
            } else if !error.is_empty() && !forbidden {
                self.unread.insert(cluster, error);
            } else {
                self.limited.entry(cluster).or_insert(error + &warning);
            }
        }
    }

    pub(crate) fn find(&self, place: NamespacedName<'_>, cluster: &str) -> Option<&v1::Deployment> {
        let mut matching =
            self.on(cluster).iter().filter(|deployment| place.is_that_of(deployment));
        matching
            .clone()
            .find(|deployment| deployment.default_namespace == place.namespace)
            .or_else(|| matching.next())
    }

    /// Reports whether the last run of a deployment has deployed it in full.
    pub(crate) fn is_deployed(&self, place: NamespacedName<'_>, cluster: &str) -> bool {
        self.find(place, cluster)
            .is_some_and(|deployment| deployment.state() == DeploymentState::Deployed)
    }

    pub(super) fn on(&self, cluster: &str) -> &[v1::Deployment] {
        self.by_cluster.get(cluster).map_or(&[], Vec::as_slice)
    }
}
