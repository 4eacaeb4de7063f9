//! What the clusters record of a project's deployments, and which of them have left its file. Pure.

use std::collections::{BTreeMap, HashMap};

use switchyard_proto::{
    PROJECT_LABEL, derived,
    v1::{self, DeploymentState, ListDeploymentsResponse},
};

const ENVIRONMENT_LABEL: &str = "switchyard.dev/project-environment";
/// The name in the file. A design with an id is recorded under its own name.
const NAME_LABEL: &str = "switchyard.dev/project-deployment";
/// The length of the longest chain of needs. Once a deployment has left the file, only this label
/// says whether it has to be removed before or after another.
const DEPTH_LABEL: &str = "switchyard.dev/project-depth";

/// The deployments of some clusters.
#[derive(Default)]
pub(crate) struct Records {
    by_cluster: HashMap<String, Vec<v1::Deployment>>,
    /// Why a cluster cannot be read.
    pub(crate) unread: BTreeMap<String, String>,
    /// Why only some namespaces of a cluster were searched, or none.
    pub(crate) limited: BTreeMap<String, String>,
}

/// A project in one environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner<'a> {
    pub(crate) project: &'a str,
    pub(crate) environment: &'a str,
}

/// What names a deployment on a cluster.
#[derive(Clone, Copy)]
pub(crate) struct NamespacedName<'a> {
    pub(crate) name: &'a str,
    pub(crate) namespace: &'a str,
}

/// A deployment of the project that its file no longer has on these clusters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Removed {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) clusters: Vec<String>,
    pub(crate) depth: usize,
}

impl<'a> Owner<'a> {
    /// Returns `None` for a deployment of no project.
    pub(crate) fn of(deployment: &'a v1::Deployment) -> Option<Self> {
        Some(Self {
            project: deployment.labels.get(PROJECT_LABEL)?,
            environment: deployment.labels.get(ENVIRONMENT_LABEL)?,
        })
    }

    /// Returns the labels of a run.
    pub(crate) fn labels(self, deployment: &str, depth: usize) -> [(String, String); 4] {
        let depth = depth.to_string();
        [
            (PROJECT_LABEL, self.project),
            (ENVIRONMENT_LABEL, self.environment),
            (NAME_LABEL, deployment),
            (DEPTH_LABEL, &depth),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
    }
}

fn name_of(deployment: &v1::Deployment) -> &str {
    deployment.labels.get(NAME_LABEL).unwrap_or(&deployment.name)
}

impl NamespacedName<'_> {
    /// Reports whether a run with this name and default namespace works on a recorded deployment.
    fn is_that_of(self, deployment: &v1::Deployment) -> bool {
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

    /// Returns what listing this one deployment would return. Returns `None` if these records are
    /// not enough to tell.
    pub(crate) fn listed(
        &self,
        place: NamespacedName<'_>,
        clusters: &[String],
    ) -> Option<Vec<ListDeploymentsResponse>> {
        let mut listed = Vec::new();
        for cluster in clusters {
            if self.unread.contains_key(cluster) || self.limited.contains_key(cluster) {
                return None;
            }

            let id = derived::id(place.name, "");
            for copy in self.on(cluster).iter().filter(|deployment| deployment.design_id == id) {
                // An earlier run of this copy may have had the same default namespace.
                if copy.default_namespace != place.namespace {
                    return None;
                }
                listed.push(ListDeploymentsResponse {
                    cluster: cluster.clone(),
                    deployment: Some(copy.clone()),
                    ..Default::default()
                });
            }
        }
        Some(listed)
    }

    /// Returns the deployments of a project on a cluster.
    pub(crate) fn of_owner(
        &self,
        owner: Owner<'_>,
        cluster: &str,
    ) -> impl Iterator<Item = &v1::Deployment> {
        // An undeploy leaves a record of the objects that it has to keep.
        self.on(cluster)
            .iter()
            .filter(move |deployment| Owner::of(deployment) == Some(owner))
            .filter(|deployment| deployment.state() != DeploymentState::Undeployed)
    }

    /// Returns the deployments of a project that have left its file. `wanted` returns those that
    /// the file has for a cluster.
    pub(crate) fn removed<'p>(
        &self,
        owner: Owner<'_>,
        clusters: &[String],
        wanted: impl Fn(&str) -> Vec<NamespacedName<'p>>,
    ) -> Vec<Removed> {
        let mut removed = BTreeMap::new();
        for cluster in clusters {
            let wanted = wanted(cluster);
            // `--labels` can give any run these labels, but no project has an instance.
            let unwanted = self.of_owner(owner, cluster).filter(|deployment| {
                !wanted.iter().any(|place| place.is_that_of(deployment))
                    && deployment.instance.is_empty()
            });
            for deployment in unwanted {
                let name = name_of(deployment).to_owned();
                let namespace = deployment.default_namespace.clone();
                let new = Removed {
                    name: name.clone(),
                    namespace: namespace.clone(),
                    clusters: Vec::new(),
                    depth: 0,
                };
                let entry = removed.entry((name, namespace)).or_insert(new);

                let depth = deployment.labels.get(DEPTH_LABEL).and_then(|depth| depth.parse().ok());
                entry.depth = entry.depth.max(depth.unwrap_or_default());
                entry.clusters.push(cluster.clone());
            }
        }

        let mut removed: Vec<_> = removed.into_values().collect();
        removed.sort_by_key(|deployment| deployment.depth);
        removed
    }

    fn on(&self, cluster: &str) -> &[v1::Deployment] {
        self.by_cluster.get(cluster).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROD: Owner<'_> = Owner { project: "platform", environment: "prod" };

    #[test]
    fn only_deployments_of_this_project_and_environment_that_the_file_lacks_are_removed() {
        let recorded =
            |cluster: &str, name: &str, namespace: &str, owner: Option<Owner<'_>>, depth| {
                let deployment = v1::Deployment {
                    design_id: name.into(),
                    name: name.into(),
                    namespace: namespace.into(),
                    default_namespace: namespace.into(),
                    labels: owner.into_iter().flat_map(|owner| owner.labels(name, depth)).collect(),
                    ..Default::default()
                };
                ListDeploymentsResponse {
                    cluster: cluster.into(),
                    deployment: Some(deployment),
                    ..Default::default()
                }
            };
        let mut records = Records::default();
        records.add(vec![
            recorded("east", "shop", "shop", Some(PROD), 0),
            recorded("east", "shop", "former", Some(PROD), 2),
            recorded("west", "shop", "shop", Some(PROD), 1),
            recorded("east", "by-hand", "shop", None, 0),
            recorded("east", "staged", "shop", Some(Owner { environment: "staging", ..PROD }), 0),
            recorded("east", "theirs", "shop", Some(Owner { project: "other", ..PROD }), 0),
        ]);
        let wanted = |cluster: &str| {
            if cluster == "east" {
                vec![NamespacedName { name: "shop", namespace: "shop" }]
            } else {
                vec![]
            }
        };

        let removed = records.removed(PROD, &["east".into(), "west".into()], wanted);

        let found: Vec<_> = removed
            .iter()
            .map(|one| format!("{} {} {:?}", one.name, one.namespace, one.clusters))
            .collect();
        assert_eq!(found, [r#"shop shop ["west"]"#, r#"shop former ["east"]"#]);
    }
}
