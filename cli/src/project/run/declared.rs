//! Gathers all objects that a project's file declares for the clusters of a command.

use tokio::sync::OnceCell;

use super::{
    active::ActiveTask,
    command::ProjectCommand,
    objects,
    others::{Depth, OtherDeployment},
    prepare::Online,
};
use crate::{
    deployment::session::Recording,
    project::{
        decide::declarations::{Declarations, Declarer, Unplanned},
        file::Declared,
    },
};

pub(super) struct DeclarationReader<'a> {
    command: &'a ProjectCommand<'a>,
    online: Online<'a>,
    tasks: &'a [ActiveTask<'a>],
    /// The deployments that the command is not about, each with its environment.
    others: OnceCell<Vec<(String, OtherDeployment)>>,
}

impl<'a> DeclarationReader<'a> {
    pub(super) fn new(
        command: &'a ProjectCommand<'a>,
        online: Online<'a>,
        tasks: &'a [ActiveTask<'a>],
    ) -> Self {
        Self { command, online, tasks, others: OnceCell::new() }
    }

    /// Returns what the deployments that the command deploys declare.
    pub(super) fn own(&self) -> Declarations {
        let mut declarations = Declarations::default();
        for (position, active) in self.tasks.iter().enumerate() {
            let task = active.task;
            if active.undeploys() {
                continue;
            }

            let declarer =
                Declarer { name: task.name.clone(), environment: None, member: Some(position) };
            match &active.plans.borrow().latest {
                Some(plan) => declarations.add(declarer, objects::of_plan(plan)),
                None => declarations.unplanned.push(Unplanned {
                    declarer,
                    namespace: task.namespace.clone(),
                    clusters: task.clusters.clone(),
                }),
            }
        }
        declarations
    }

    /// Returns what all deployments of all environments declare.
    pub(super) async fn all(&self) -> Declarations {
        let others = self.others.get_or_init(|| Box::pin(self.read_others())).await;
        let own = self.command.project.environment();

        let mut declarations = self.own();
        for (environment, OtherDeployment { name, namespace, clusters, plan, .. }) in others {
            let is_own = environment == own;
            let declarer = Declarer {
                name: name.clone(),
                environment: if is_own { None } else { Some(environment.clone()) },
                member: if is_own { self.position_of(name) } else { None },
            };

            match plan {
                Some(plan) => declarations.add(declarer, objects::of_plan(plan)),
                None => declarations.unplanned.push(Unplanned {
                    declarer,
                    namespace: namespace.clone(),
                    clusters: clusters.clone(),
                }),
            }
        }
        declarations
    }

    fn position_of(&self, name: &str) -> Option<usize> {
        self.tasks.iter().position(|ActiveTask { task, .. }| task.at.is_some() && task.name == name)
    }

    /// Returns the deployments whose plans the command does not have, each with its environment.
    async fn read_others(&self) -> Vec<(String, OtherDeployment)> {
        let project = self.command.project;
        let mut all = Vec::new();
        for environment in project.environments.iter().filter(|name| *name != project.environment())
        {
            all.extend(self.read_environment(environment, |_| true).await);
        }

        let is_left_out = |declared: &Declared| self.position_of(&declared.name).is_none();
        let has_left_out = project.deployments.iter().any(is_left_out);
        // An undeploy needs its own plans to tell its objects from those that it only holds.
        if self.command.undeploys() && (has_left_out || !all.is_empty()) {
            all.extend(self.read_environment(project.environment(), |_| true).await);
        } else if has_left_out {
            all.extend(self.read_environment(project.environment(), is_left_out).await);
        }
        all
    }

    async fn read_environment(
        &self,
        environment: &str,
        wanted: impl Fn(&Declared) -> bool,
    ) -> Vec<(String, OtherDeployment)> {
        let recording = Recording::default();
        let online = Online { dry_run: false, recording, rolls_out: false, ..self.online };
        let reading = self.command.others().read(
            environment,
            &self.command.clusters,
            wanted,
            Depth::Plan(Some(online)),
        );

        let Some(deployments) = Box::pin(reading).await else {
            self.command.screen.warn(&format!(
                "environment {environment} cannot be read, so an object that has moved there and \
                 is not deployed yet is not recognized; `switchyard validate -e {environment}` \
                 shows the cause"
            ));
            return Vec::new();
        };
        deployments.into_iter().map(|deployment| (environment.to_owned(), deployment)).collect()
    }
}
