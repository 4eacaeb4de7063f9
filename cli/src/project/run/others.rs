//! Reads the deployments of a project that a command is not about: those of other environments, and
//! those that `--only` leaves out. Their problems are not shown.

use std::{
    collections::{BTreeSet, HashMap},
    path::Path,
};

use futures::{StreamExt as _, stream};
use itertools::Itertools as _;
use switchyard_proto::hooks;
use switchyard_service::digest::Digest;

use super::{
    prepare::{AT_ONCE, Assumed, Online, Preparer, RenderTarget},
    task::Tasks,
};
use crate::{
    args::{self, Offline},
    client::{connect::Planner, plan::Plan},
    input::{deployment_source::DeploymentSource, listener::NoListener, sops::WithoutKey},
    output::Screen,
    project::{
        decide::ownership::{Counterpart, Likeness},
        file::{Declared, Extent, Project, ProjectFiles, SelectedDeployment},
    },
};

#[derive(Clone, Copy)]
pub(super) struct OtherDeployments<'a> {
    pub(super) flags: &'a args::ProjectArgs,
    pub(super) input: &'a args::Input,
    pub(super) planner: &'a Planner,
    /// The value of `--helm`.
    pub(super) helm: Option<&'a Path>,
}

/// How far a deployment is read.
#[derive(Clone, Copy)]
pub(super) enum Depth<'a> {
    Input,
    /// Charts are rendered for their clusters if that works, and else without.
    Plan(Option<Online<'a>>),
}

/// What an environment has of a deployment on the command's clusters.
pub(super) struct OtherDeployment {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) clusters: Vec<String>,
    /// By cluster; empty if its files cannot be read.
    digests: HashMap<String, Digest>,
    pub(super) plan: Option<Plan>,
}

impl OtherDeployments<'_> {
    /// Returns the `wanted` deployments of an environment that are on one of `clusters`; `None` if
    /// the environment cannot be read.
    pub(super) async fn read(
        self,
        environment: &str,
        clusters: &[String],
        wanted: impl Fn(&Declared) -> bool,
        depth: Depth<'_>,
    ) -> Option<Vec<OtherDeployment>> {
        if is_elsewhere(self.flags, environment, clusters).await {
            return Some(Vec::new());
        }

        let screen = Screen::muted();
        let mut files = ProjectFiles::new(self.flags.file(), WithoutKey::UsePlaceholders, &screen);
        let choice = self.flags.in_environment(environment);
        let project = Project::read(choice, Extent::Objects, &mut files).await.ok()?;
        let members = members(&project, clusters);

        let mut tasks = Vec::new();
        for declared in project.deployments.iter().filter(|declared| wanted(declared)) {
            let clusters = project.clusters_of(declared, &members);
            if clusters.is_empty() {
                continue;
            }

            let needs = Vec::new();
            let selected = SelectedDeployment {
                declared,
                clusters: clusters.clone(),
                needs,
                ready_needs: Vec::new(),
            };
            let reading = Tasks { input: self.input, screen: &screen, is_json: false };
            let read = reading.read(
                vec![selected],
                &mut files,
                async |selected, files| {
                    project.describe(selected.declared, &selected.clusters, true, files).await
                },
                |_, described, request| {
                    request.strict = false;
                    if let DeploymentSource::Chart(chart) = &mut described.source {
                        chart.helm = self.helm.map(Path::to_owned);
                    }
                },
            );
            tasks.push((declared, clusters, read.await.ok().and_then(|mut tasks| tasks.pop())));
        }

        let offline = Offline { helm: self.helm.map(Path::to_owned), ..Offline::default() };
        let targets = match depth {
            Depth::Input => Vec::new(),
            Depth::Plan(online) => online
                .map(RenderTarget::Clusters)
                .into_iter()
                .chain([RenderTarget::Offline(&offline)])
                .collect(),
        };

        let planning = stream::iter(&tasks).map(async |(declared, clusters, task)| {
            let mut plan = None;
            for &target in &targets {
                let planner = self.planner;
                let preparer = Preparer {
                    project: &project,
                    planner,
                    target,
                    is_json: false,
                    screen: &screen,
                };
                if let Some(task) = task
                    && plan.is_none()
                {
                    let prepared = Box::pin(preparer.one(task, Assumed::default())).await;
                    plan = prepared.ok().map(|prepared| prepared.plan);
                }
            }

            OtherDeployment {
                name: declared.name.clone(),
                namespace: declared.namespace.clone(),
                clusters: clusters.clone(),
                digests: task.iter().flat_map(|task| task.inputs.digests_by_cluster()).collect(),
                plan,
            }
        });
        Some(planning.buffered(AT_ONCE).collect().await)
    }

    /// Compares deployments of other environments with those of `own`.
    pub(super) async fn likenesses(
        self,
        own: &str,
        environments: &[String],
        mut open: BTreeSet<Counterpart>,
    ) -> HashMap<Counterpart, Likeness> {
        let mut likenesses = HashMap::new();
        // Equal input needs no rendering, and a chart with random values is equal only by its
        // input.
        for depth in [Depth::Input, Depth::Plan(None)] {
            let names: BTreeSet<_> = open.iter().map(|asked| asked.name.clone()).collect();
            let clusters: Vec<_> =
                open.iter().map(|asked| asked.cluster.clone()).sorted().dedup().collect();

            let mut read = HashMap::new();
            for asked in &open {
                for environment in [own, &asked.environment] {
                    if !read.contains_key(environment) {
                        let wanted = |declared: &Declared| names.contains(&declared.name);
                        let deployments = if environments.iter().any(|name| name == environment) {
                            Box::pin(self.read(environment, &clusters, wanted, depth)).await
                        } else {
                            Some(Vec::new())
                        };
                        read.insert(environment.to_owned(), deployments);
                    }
                }
            }

            open.retain(|asked| {
                let own = read[own].as_deref().unwrap_or_default();
                let likeness = read[&asked.environment]
                    .as_deref()
                    .map_or(Likeness::Differs, |others| likeness(asked, own, others));
                likenesses.insert(asked.clone(), likeness);
                likeness == Likeness::Differs
            });
        }
        likenesses
    }
}

/// Reports whether an environment is known to have none of these clusters. Nothing is decrypted for
/// that, since most environments have clusters and keys of their own.
async fn is_elsewhere(flags: &args::ProjectArgs, environment: &str, clusters: &[String]) -> bool {
    let listener = NoListener::default();
    let mut files = ProjectFiles::new(flags.file(), WithoutKey::NeverDecrypt, &listener);
    let project = Project::read(flags.in_environment(environment), Extent::Names, &mut files).await;
    project.is_ok_and(|project| members(&project, clusters).is_empty())
}

fn members(project: &Project, clusters: &[String]) -> Vec<String> {
    clusters.iter().filter(|cluster| project.fleet().has_member(cluster)).cloned().collect()
}

fn likeness(asked: &Counterpart, own: &[OtherDeployment], others: &[OtherDeployment]) -> Likeness {
    let is_meant = |deployment: &&OtherDeployment| {
        (&deployment.name, &deployment.namespace) == (&asked.name, &asked.namespace)
            && deployment.clusters.contains(&asked.cluster)
    };
    let Some(other) = others.iter().find(is_meant) else { return Likeness::Absent };
    let Some(own) = own.iter().find(is_meant) else { return Likeness::Differs };

    let cluster = &asked.cluster;
    let has_same_input =
        own.digests.get(cluster).is_some_and(|digest| other.digests.get(cluster) == Some(digest));
    let plans = own.plan.as_ref().zip(other.plan.as_ref());
    if has_same_input
        || plans.is_some_and(|(own, other)| manifests(own, cluster) == manifests(other, cluster))
    {
        Likeness::Same
    } else {
        Likeness::Differs
    }
}

fn manifests(plan: &Plan, cluster: &String) -> BTreeSet<String> {
    let objects = hooks::each_object_once(plan.unmasked_steps()).into_iter();
    objects
        .filter(|(clusters, _)| clusters.contains(cluster))
        .map(|(_, manifest)| manifest)
        .collect()
}
