//! A deployment of a project as a command works on it.

use std::collections::BTreeSet;

use futures::future::join_all;
use switchyard_planner::document::At;
use switchyard_proto::v1::{DeploymentFilter, ListDeploymentsResponse, PlanRequest};

use crate::{
    args::Input,
    connect::Executor,
    deployment::Inputs,
    error::Error,
    project::{
        Declared, Described, Project, ProjectFiles, SelectedDeployment,
        changes::DeploymentOverrides,
        records::{NamespacedName, Owner, Records, Removed},
    },
    records,
    render::{self, Screen, Tag},
};

pub(super) struct DeploymentTask {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) clusters: Vec<String>,
    /// Positions of earlier tasks.
    pub(super) needs: Vec<usize>,
    pub(super) depth: usize,
    /// Where the file has its name; `None` if it has left the file.
    pub(super) at: Option<At>,
    pub(super) inputs: Inputs,
    pub(super) changes: DeploymentOverrides,
    /// The screen for the task's own output, which is tagged with its name.
    pub(super) screen: Screen,
}

/// Makes the tasks of one command.
pub(super) struct Tasks<'a> {
    pub(super) input: &'a Input,
    pub(super) screen: &'a Screen,
    pub(super) is_json: bool,
}

impl DeploymentTask {
    pub(super) fn place(&self) -> NamespacedName<'_> {
        NamespacedName { name: &self.name, namespace: &self.namespace }
    }
}

impl Tasks<'_> {
    /// Reads the input of all chosen deployments, and shows the problems of all. `describe` returns
    /// what one of them has, and `configure` adds the options of the command.
    pub(super) async fn read<'f>(
        &self,
        chosen: Vec<SelectedDeployment<'_>>,
        files: &mut ProjectFiles<'f>,
        describe: impl AsyncFn(
            &SelectedDeployment<'_>,
            &mut ProjectFiles<'f>,
        ) -> Result<Described, Error>,
        configure: impl Fn(&Declared, &mut Described, &mut PlanRequest),
    ) -> Result<Vec<DeploymentTask>, Error> {
        let width =
            chosen.iter().map(|selected| selected.declared.name.len()).max().unwrap_or_default();
        let mut tasks = Vec::new();
        let mut problems = 0;
        for selected in chosen {
            let Declared { name, namespace, depth, at, .. } = selected.declared;
            let screen = self.screen.tagged(Tag::new(name, width, self.is_json));
            let mut described = match describe(&selected, files).await {
                Ok(described) => described,
                Err(error) => {
                    problems += count_problems(error, &screen, self.is_json);
                    continue;
                }
            };

            let mut request = self.request(name, namespace, &selected.clusters);
            configure(selected.declared, &mut described, &mut request);

            let Described { source, groups, changes, .. } = described;
            let SelectedDeployment { clusters, needs, .. } = selected;
            let inputs = Inputs { source, request, groups };
            let name = name.clone();
            tasks.push(DeploymentTask {
                name,
                namespace: namespace.clone(),
                clusters,
                needs,
                depth: *depth,
                at: Some(*at),
                inputs,
                changes,
                screen,
            });
        }
        if problems > 0 { Err(Error::Problems(problems)) } else { Ok(tasks) }
    }

    /// Returns the task for a deployment that has left the file. Its request has the default
    /// options.
    pub(super) fn removed(
        &self,
        Removed { name, namespace, clusters, depth }: Removed,
        width: usize,
    ) -> DeploymentTask {
        let Described { source, groups, changes, .. } = Described::by_name();
        let inputs = Inputs { source, request: self.request(&name, &namespace, &clusters), groups };
        let screen = self.screen.tagged(Tag::new(&name, width, self.is_json));
        DeploymentTask {
            name,
            namespace,
            clusters,
            needs: Vec::new(),
            depth,
            at: None,
            inputs,
            changes,
            screen,
        }
    }

    fn request(&self, name: &str, namespace: &str, clusters: &[String]) -> PlanRequest {
        // With a project, these flags select deployments and not components.
        PlanRequest {
            name: name.to_owned(),
            only: Vec::new(),
            except: Vec::new(),
            with_dependencies: false,
            with_dependents: false,
            ..self.input.request(clusters.to_vec(), namespace.to_owned())
        }
    }
}

/// Shows a mistake in the input of one deployment, unless its problems have been shown, and returns
/// their number.
pub(super) fn count_problems(error: Error, screen: &Screen, is_json: bool) -> usize {
    if let Error::Problems(count) = error {
        return count;
    }
    render::show_error(screen, is_json, error);
    1
}

/// Returns the clusters of the environment: those that `--context` names, or all.
pub(super) async fn clusters(
    project: &Project<'_>,
    named: &[String],
    executor: &Executor,
) -> Result<Vec<String>, Error> {
    if named.is_empty() {
        return project.fleet().contexts(executor).await;
    }
    project.fleet().check_members(named)?;
    Ok(named.to_vec())
}

/// Reads what the clusters record of all their deployments.
pub(super) async fn read_records(
    project: &Project<'_>,
    clusters: &[String],
    executor: &Executor,
) -> Result<Records, Error> {
    let mut records = Records::default();
    records.add(list_in_namespace(executor, clusters.to_vec(), "").await?);

    // Credentials that may not list the Leases of all namespaces may list those beside their own
    // objects.
    let limited: Vec<_> = records.limited.keys().cloned().collect();
    if !limited.is_empty() {
        let namespaces: BTreeSet<_> =
            project.deployments.iter().map(|declared| &declared.namespace).collect();
        for listed in join_all(
            namespaces
                .into_iter()
                .map(|namespace| list_in_namespace(executor, limited.clone(), namespace)),
        )
        .await
        {
            records.add(listed?);
        }
    }
    Ok(records)
}

/// Lists the deployments in a namespace, or in all namespaces if `namespace` is empty.
async fn list_in_namespace(
    executor: &Executor,
    clusters: Vec<String>,
    namespace: &str,
) -> Result<Vec<ListDeploymentsResponse>, Error> {
    let filter =
        DeploymentFilter { clusters, namespace: namespace.to_owned(), ..Default::default() };
    records::list(executor, filter).await
}

pub(super) fn owner<'p>(project: &'p Project<'_>) -> Owner<'p> {
    Owner { project: &project.name, environment: project.environment() }
}

/// Returns the deployments that have left the file, each before the deployments that may have
/// needed it.
pub(super) fn removed(
    project: &Project<'_>,
    clusters: &[String],
    records: &Records,
) -> Vec<Removed> {
    records.removed(owner(project), clusters, |cluster| {
        let wanted = project
            .deployments
            .iter()
            .filter(|declared| !project.clusters_of(declared, &[cluster.to_owned()]).is_empty());
        wanted.map(|Declared { name, namespace, .. }| NamespacedName { name, namespace }).collect()
    })
}
