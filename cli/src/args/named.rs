//! The commands that are about one deployment and have only its name.

use std::path::Path;

use super::{Clusters, Command, Credentials, ExecutorArgs, FlagError, Input, ProjectArgs};
use crate::client::dial::Server;

/// The deployment of such a command, and how its clusters are reached.
pub(crate) struct NamedDeployment<'a> {
    /// Empty if the command has no name.
    pub(crate) name: &'a str,
    pub(crate) project: ProjectArgs,
    pub(crate) contexts: Vec<String>,
    pub(crate) writes: bool,
    /// The value of `--executor`.
    pub(crate) server: Option<Server<'a>>,
    pub(crate) kubeconfig: Option<&'a Path>,
    pub(crate) lock_namespace: Option<&'a str>,
}

impl<'a> NamedDeployment<'a> {
    fn of_run(
        name: Option<&'a str>,
        contexts: &[String],
        executor: &'a ExecutorArgs,
        credentials: &'a Credentials,
    ) -> Self {
        Self {
            name: name.unwrap_or_default(),
            project: ProjectArgs::default(),
            contexts: contexts.to_vec(),
            writes: false,
            server: executor.url.as_deref().map(|url| credentials.at(url)),
            kubeconfig: executor.kubeconfig.as_deref(),
            lock_namespace: executor.lock_namespace.as_deref(),
        }
    }

    /// Returns `None` if the input has files, or a fleet that names its clusters.
    fn of_input(input: &'a Input, executor: &'a ExecutorArgs) -> Option<Self> {
        if !input.is_empty() || input.fleet.is_some() {
            return None;
        }
        Some(Self::of_run(input.name.get(), &input.contexts, executor, &input.credentials))
    }

    fn of_reading(name: &'a str, clusters: &'a Clusters) -> Self {
        Self {
            name,
            project: ProjectArgs::default(),
            contexts: clusters.contexts.clone(),
            writes: false,
            server: clusters.url.as_deref().map(|url| clusters.credentials.at(url)),
            kubeconfig: clusters.kubeconfig.as_deref(),
            lock_namespace: clusters.lock_namespace.as_deref(),
        }
    }
}

impl Command {
    /// Returns `None` for any other command. Call this only if it is not for a whole project.
    pub(crate) fn named_deployment(&self) -> Option<NamedDeployment<'_>> {
        Some(match self {
            Self::Diff { run, .. } => NamedDeployment::of_input(&run.input, &run.executor)?,
            Self::Deploy { run, approval, .. } | Self::Undeploy { run, approval, .. } => {
                let named = NamedDeployment::of_input(&run.input, &run.executor)?;
                NamedDeployment { writes: !approval.dry_run, ..named }
            }
            Self::Test(flags) => NamedDeployment {
                project: (&flags.project).into(),
                writes: true,
                ..NamedDeployment::of_input(&flags.input, &flags.executor)?
            },
            Self::Rollback(flags) => NamedDeployment {
                project: (&flags.project).into(),
                writes: !flags.approval.dry_run,
                ..NamedDeployment::of_run(
                    flags.name.get(),
                    &flags.contexts,
                    &flags.executor,
                    &flags.credentials,
                )
            },
            Self::Status { named, .. } => {
                NamedDeployment::of_reading(named.name(), &named.clusters)
            }
            Self::History { named, project } => NamedDeployment {
                project: project.into(),
                ..NamedDeployment::of_reading(named.name(), &named.clusters)
            },
            Self::Get(flags) => NamedDeployment {
                name: flags.name.get().unwrap_or_default(),
                project: (&flags.project).into(),
                contexts: Vec::from_iter(flags.context.clone()),
                writes: false,
                server: flags.url.as_deref().map(|url| flags.credentials.at(url)),
                kubeconfig: flags.kubeconfig.as_deref(),
                lock_namespace: flags.lock_namespace.as_deref(),
            },
            _ => return None,
        })
    }

    /// Reports whether a command for one deployment takes its place from a project.
    pub(super) fn is_placed_by_a_project(&self) -> bool {
        let place = match self {
            Self::Test(flags) => &flags.project,
            Self::Rollback(flags) => &flags.project,
            Self::History { project, .. } => project,
            Self::Get(flags) => &flags.project,
            _ => return false,
        };
        ProjectArgs::from(place).is_given()
    }

    /// Sets the namespace and the clusters that a project has given.
    pub(crate) fn place(
        &mut self,
        namespace: String,
        mut clusters: Vec<String>,
    ) -> Result<(), FlagError> {
        let namespace = Some(namespace);
        match self {
            Self::Test(flags) => {
                (flags.input.namespace, flags.input.contexts) = (namespace, clusters)
            }
            Self::Rollback(flags) => (flags.namespace, flags.contexts) = (namespace, clusters),
            Self::History { named, .. } => {
                (named.clusters.namespace, named.clusters.contexts) = (namespace, clusters);
            }
            Self::Get(_) if clusters.len() > 1 => {
                return Err(FlagError::SeveralClusters { example: clusters.swap_remove(0) });
            }
            Self::Get(flags) => (flags.namespace, flags.context) = (namespace, clusters.pop()),
            _ => {}
        }
        Ok(())
    }
}
