//! The environment of planner and executor: clusters and an adapter.

use std::{path::PathBuf, time::Instant};

use anyhow::Context as _;
use tokio::task::JoinSet;

use super::{
    adapter::{Adapter, MODEL},
    own::{Own, Place},
    receiver::Receiver,
    screen::{Paint, Screen},
    wait::{rounded, wait},
};
use switchyard_tests::{
    pods,
    sandbox::{Cluster, ControlPlane, Folder, Kubeconfig, Toolbox},
};

/// User name of the executor and the adapter on the demo's clusters, by which their requests are
/// found in the audit logs.
const USER: &str = "switchyard";
/// Group of that user. It has all rights, and API servers add spans to the traces of its requests.
const GROUP: &str = "system:masters";

/// Clusters and the programs beside them. The fields are in the order in which they must be
/// dropped.
#[derive(Debug)]
pub(crate) enum Ground {
    /// Clusters of the demo, with controllers and simulated pods. An adapter stands behind the
    /// model `mesh`.
    Ours {
        /// The adapter.
        adapter: Adapter,
        /// The tasks that mark pods as ready.
        _pods: JoinSet<()>,
        /// The clusters.
        control_plane: Box<ControlPlane>,
        /// Whether etcd sends spans.
        etcd_is_traced: bool,
    },
    /// The user's own clusters. No adapter is started, because it would get their credentials.
    Own {
        /// The kubeconfig and its clusters.
        own: Own,
    },
}

impl Ground {
    /// Starts everything and prints what is running.
    pub(crate) async fn start(
        own: Option<Own>,
        toolbox: Toolbox,
        receiver: &Receiver,
        screen: &mut Screen,
    ) -> anyhow::Result<Self> {
        let since = Instant::now();
        let ground = match own {
            None => {
                let text = "starting two Kubernetes clusters and an adapter; usually takes 5 to \
                            15 seconds";
                let ground = wait(screen, text, Self::ours(toolbox, receiver)).await??;
                let text = "two Kubernetes clusters (etcd, API servers, controllers, simulated \
                            pods) are up";
                screen.done(format!("{text} after {}", rounded(since.elapsed())))?;
                ground
            }
            Some(own) => Self::Own { own },
        };
        for Place { name, server } in ground.places() {
            let whose = match ground {
                Self::Ours { .. } => screen.paint(Paint::Faint, "only for this demo"),
                Self::Own { .. } => screen.paint(Paint::Wary, "yours; the demo will write to it"),
            };
            screen.line(format!(
                "      cluster {} at {server} ({whose})",
                screen.paint(Paint::Strong, name)
            ))?;
        }
        match &ground {
            Self::Ours { adapter, .. } => {
                screen.done(format!("an adapter listens on {}", adapter.address()))?
            }
            Self::Own { .. } => screen.line(format!(
                "      no adapter is started, because it would get your credentials: the registry \
                 assigns the model {MODEL}\n      to the executor itself, and the design stays \
                 the same"
            ))?,
        }
        Ok(ground)
    }

    async fn ours(toolbox: Toolbox, receiver: &Receiver) -> anyhow::Result<Self> {
        let clusters = ControlPlane::builder()
            .toolbox(toolbox)
            .cluster("east")
            .cluster("west")
            .controller_manager();
        let mut control_plane =
            Box::new(clusters.tracing(&receiver.address.to_string()).audit().start().await?);
        let mut tasks = JoinSet::new();
        for cluster in control_plane.clusters() {
            tasks.spawn(pods::simulate(kube::Api::all(cluster.client().await?)));
        }
        let etcd_is_traced = control_plane.etcd().is_traced();
        Ok(Self::Ours {
            adapter: Adapter::start(receiver.url())?,
            _pods: tasks,
            control_plane,
            etcd_is_traced,
        })
    }

    /// Returns the clusters to deploy to.
    pub(crate) fn places(&self) -> Vec<Place> {
        let place =
            |cluster: &Cluster| Place { name: cluster.name().to_owned(), server: cluster.url() };
        match self {
            Self::Ours { control_plane, .. } => {
                control_plane.clusters().iter().map(place).collect()
            }
            Self::Own { own } => own.places.clone(),
        }
    }

    /// Returns the path of a kubeconfig with a context for each cluster. For the demo's clusters it
    /// is written to `folder`.
    pub(crate) fn kubeconfig(&self, folder: &Folder) -> anyhow::Result<PathBuf> {
        match self {
            Self::Ours { control_plane, .. } => {
                let clusters = control_plane.clusters().iter();
                let all = clusters.map(|cluster| cluster.kubeconfig_for(USER, &[GROUP]));
                let all = all.collect::<anyhow::Result<Vec<_>>>()?;
                folder.write(
                    "kubeconfig.yaml",
                    &all.into_iter().fold(Kubeconfig::new(), Kubeconfig::merge).to_string(),
                )
            }
            Self::Own { own } => Ok(own.path.clone()),
        }
    }

    /// Returns the adapter, if there is one.
    pub(crate) fn adapter(&self) -> Option<&Adapter> {
        match self {
            Self::Ours { adapter, .. } => Some(adapter),
            Self::Own { .. } => None,
        }
    }

    /// Reports whether etcd adds its spans to the trace.
    pub(crate) fn etcd_is_traced(&self) -> bool {
        matches!(self, Self::Ours { etcd_is_traced: true, .. })
    }

    /// Returns the last of the demo's clusters, or `None` if the clusters are the user's own.
    pub(crate) fn last_cluster(&self) -> Option<&Cluster> {
        match self {
            Self::Ours { control_plane, .. } => control_plane.clusters().last(),
            Self::Own { .. } => None,
        }
    }

    /// Counts the demo's requests so far in the logs of clusters and adapter. Returns `None` for
    /// the user's own clusters.
    pub(crate) fn asked(&self) -> anyhow::Result<Option<Asked>> {
        let Self::Ours { adapter, control_plane, .. } = self else { return Ok(None) };
        let mut asked = Asked { calls: adapter.calls(), ..Asked::default() };
        for cluster in control_plane.clusters() {
            let log = cluster.audit().context("failed to read an API server's audit log")?;
            let writes = log.iter().filter(|event| event.user.username == USER && event.is_write());
            let (dry, real): (Vec<_>, Vec<_>) =
                writes.partition(|event| event.uri.contains("dryRun=All"));
            asked.dry_runs += dry.len();
            asked.writes += real.len();
        }
        Ok(Some(asked))
    }
}

/// Numbers of writes to clusters and of calls to the adapter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Asked {
    /// Writes sent with `dryRun=All`.
    pub(crate) dry_runs: usize,
    /// All other writes.
    pub(crate) writes: usize,
    /// Calls to the adapter.
    pub(crate) calls: usize,
}
