//! A deployment of a project as a command works on it.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use switchyard_planner::document::At;
use switchyard_proto::v1::{DeploymentFilter, ListDeploymentsResponse, PlanRequest, RunOptions};

use crate::{
    args::Input,
    client::{connect::Executor, records},
    deployment::{Inputs, given},
    error::{Error, Result},
    input::error::ReadError,
    output::{self, Screen, Tag},
    project::{
        decide::{
            ownership::{Departure, Removed},
            records::{NamespacedName, Records},
        },
        file::{
            Declared, Described, Project, ProjectFiles, SelectedDeployment,
            changes::DeploymentOverrides,
        },
    },
};

pub(crate) struct DeploymentTask {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) clusters: Vec<String>,
    /// Positions of earlier tasks.
    pub(crate) needs: Vec<usize>,
    /// Those of them that must be ready, and not only applied.
    pub(super) ready_needs: Vec<usize>,
    /// Whether the command succeeds only if it is ready.
    pub(super) must_be_ready: bool,
    pub(super) depth: usize,
    /// See [`Described::uses_values`].
    pub(super) uses_values: bool,
    /// The labels that record who owns it.
    pub(super) labels: BTreeMap<String, String>,
    /// Why it is left alone, whatever its plan says.
    pub(super) refusal: Option<String>,
    /// The clusters from which it is not undeployed, since others have it too.
    pub(super) departures: Vec<(String, Departure)>,
    /// Where the file has its name; `None` if it has left the file.
    pub(super) at: Option<At>,
    pub(crate) inputs: Inputs,
    pub(super) changes: DeploymentOverrides,
    /// The screen for the task's own output, which is tagged with its name.
    pub(crate) screen: Screen,
}

/// Makes the tasks of one command.
pub(crate) struct Tasks<'a> {
    pub(crate) input: &'a Input,
    pub(crate) screen: &'a Screen,
    pub(crate) is_json: bool,
}

impl DeploymentTask {
    pub(super) fn place(&self) -> NamespacedName<'_> {
        NamespacedName { name: &self.name, namespace: &self.namespace }
    }

    pub(super) fn options(&self) -> RunOptions {
        self.inputs.request.options.clone().unwrap_or_default()
    }
}

impl Tasks<'_> {
    /// Reads the input of all chosen deployments, and shows the problems of all. `describe` returns
    /// what one of them has, and `configure` adds the options of the command.
    pub(crate) async fn read<'f>(
        &self,
        chosen: Vec<SelectedDeployment<'_>>,
        files: &mut ProjectFiles<'f>,
        describe: impl AsyncFn(
            &SelectedDeployment<'_>,
            &mut ProjectFiles<'f>,
        ) -> Result<Described, ReadError>,
        configure: impl Fn(&Declared, &mut Described, &mut PlanRequest),
    ) -> Result<Vec<DeploymentTask>> {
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
                    // A problem names its own file, which several deployments may share.
                    let error =
                        output::problems::show_pending(error.into(), self.is_json, self.screen);
                    problems += count_problems(error, &screen, self.is_json);
                    continue;
                }
            };

            let mut request = self.request(name, namespace, &selected.clusters);
            configure(selected.declared, &mut described, &mut request);

            // A run that waited would keep the dependents from starting that it may wait for.
            let options = request.options.get_or_insert_default();
            let must_be_ready = options.require_ready;
            options.require_ready &= !described.is_awaited_later;

            let Described { source, groups, changes, uses_values, .. } = described;
            let SelectedDeployment { clusters, needs, ready_needs, .. } = selected;
            let inputs = Inputs { source, request, groups };
            let name = name.clone();
            tasks.push(DeploymentTask {
                name,
                namespace: namespace.clone(),
                clusters,
                needs,
                ready_needs,
                must_be_ready,
                depth: *depth,
                uses_values,
                labels: BTreeMap::new(),
                refusal: None,
                departures: Vec::new(),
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
        Removed { name, namespace, clusters, depth, .. }: Removed,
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
            ready_needs: Vec::new(),
            must_be_ready: false,
            depth,
            uses_values: false,
            labels: BTreeMap::new(),
            refusal: None,
            departures: Vec::new(),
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
    let error = output::problems::show_pending(error, is_json, screen);
    if let Error::Problems(count) = error {
        return count;
    }
    output::show_error(screen, is_json, error);
    1
}

/// Returns the clusters of the environment: those that `--context` names, or all.
pub(crate) async fn clusters(
    project: &Project,
    named: &[String],
    executor: &Executor,
) -> Result<Vec<String>> {
    if named.is_empty() {
        return given::contexts_of(project.fleet(), executor).await;
    }
    project.fleet().check_members(named)?;
    Ok(named.to_vec())
}

/// Reads what the clusters record of all their deployments.
pub(crate) async fn read_records(
    project: &Project,
    clusters: &[String],
    executor: &Executor,
) -> Result<Records> {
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
) -> Result<Vec<ListDeploymentsResponse>> {
    let filter =
        DeploymentFilter { clusters, namespace: namespace.to_owned(), ..Default::default() };
    records::list(executor, filter).await
}
