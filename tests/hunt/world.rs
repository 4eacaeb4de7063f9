//! The clusters and programs that all histories share.

mod controllers;

use std::{
    path::PathBuf,
    sync::atomic::{AtomicU32, Ordering},
    thread::available_parallelism,
};

use futures::future::{join_all, join3};
use serde_json::{Value, json};
use switchyard_tests::{
    adapter::Adapter,
    harness::{api::ClusterApi, objects::RBAC},
    pods,
    sandbox::{Cluster, ControlPlane, Tool, Toolbox},
};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::history::objects;

pub(crate) const CLUSTERS: [&str; 2] = ["east", "west"];

/// The namespace whose ServiceAccounts are cluster administrators.
pub(crate) const ADMINISTRATORS: &str = "administrators";

/// The namespace of all other ServiceAccounts.
pub(crate) const USERS: &str = "users";

/// The ClusterRoles that a history binds in its namespaces.
pub(crate) const DEPLOYER_ROLE: &str = "deployer";
pub(crate) const NARROW_ROLE: &str = "deployer-without-pvcs";
pub(crate) const READER_ROLE: &str = "reader";

/// A history mostly waits for controllers, so several of them share a core.
const HISTORIES_PER_CORE: usize = 4;

/// The builds of the command `switchyard` that are tested.
pub(crate) struct Builds {
    pub(crate) current: PathBuf,
    pub(crate) previous: Option<PathBuf>,
}

pub(crate) struct World {
    pub(crate) builds: Builds,
    pub(crate) helm: PathBuf,
    pub(crate) adapter: Adapter,
    /// An administrator's client for each cluster.
    pub(crate) apis: Vec<ClusterApi>,
    turns: Semaphore,
    plays: AtomicU32,
    control_plane: ControlPlane,
}

impl World {
    pub(crate) async fn start(builds: Builds) -> anyhow::Result<Self> {
        let builder = ControlPlane::builder().cluster(CLUSTERS[0]).cluster(CLUSTERS[1]);
        let control_plane = builder
            .admin_with_token()
            .audit_writes_of_service_accounts()
            .controller_manager()
            // With the default limits, all histories would queue behind the controllers.
            .controller_manager_flag("--kube-api-qps=1000")
            .controller_manager_flag("--kube-api-burst=1000")
            .start()
            .await?;
        let apis = join_all(control_plane.clusters().iter().map(Cluster::api)).await;

        for api in &apis {
            install_rights(api).await;
            controllers::install(api).await;
        }

        let cores = available_parallelism().map_or(1, usize::from);
        Ok(Self {
            builds,
            helm: Toolbox::get(&[Tool::Helm]).await?.path(Tool::Helm)?.to_owned(),
            adapter: Adapter::prepare().start().await?,
            apis,
            turns: Semaphore::new(cores * HISTORIES_PER_CORE),
            plays: AtomicU32::new(0),
            control_plane,
        })
    }

    /// Plays the kubelets, a storage provisioner and an operator while some work is done.
    pub(crate) async fn with_controllers<T>(&self, work: impl Future<Output = T>) -> T {
        let controllers = self.apis.iter().map(|api| {
            join3(
                pods::simulate(kube::Api::all(api.client())),
                controllers::provision_volumes(api),
                controllers::operate_widgets(api),
            )
        });

        tokio::select! {
            value = work => value,
            _ = join_all(controllers) => unreachable!("controllers never end"),
        }
    }

    pub(crate) fn clusters(&self) -> &[Cluster] {
        self.control_plane.clusters()
    }

    /// Returns a tag that no other play has. No tag is a part of another.
    pub(crate) fn new_tag(&self) -> String {
        format!("h{}x", self.plays.fetch_add(1, Ordering::Relaxed))
    }

    /// Waits until the processor has room for one more history.
    pub(crate) async fn turn(&self) -> SemaphorePermit<'_> {
        self.turns.acquire().await.expect("the semaphore is never closed")
    }

    /// Lends the caller's turn to another history during a long wait.
    pub(crate) async fn idle<T>(&self, wait: impl Future<Output = T>) -> T {
        self.turns.add_permits(1);
        let value = wait.await;

        self.turn().await.forget();
        value
    }
}

async fn install_rights(api: &ClusterApi) {
    let all_verbs = ["get", "list", "watch", "create", "update", "patch", "delete"];
    let application = ["configmaps", "secrets", "services", "deployments", "statefulsets", "jobs"];
    let without_pvcs = [
        rule(&application, &all_verbs),
        rule(&["widgets"], &all_verbs),
        rule(&["leases"], &["get", "list", "create", "patch", "delete"]),
        rule(&["pods", "pods/log", "events"], &["get", "list"]),
    ];
    let with_pvcs = [&without_pvcs[..], &[rule(&["persistentvolumeclaims"], &all_verbs)]].concat();
    let callers = json!({"apiGroups": ["switchyard.dev"], "resources": ["*"], "verbs": ["*"]});

    for (name, rules) in [
        (NARROW_ROLE, without_pvcs.to_vec()),
        (DEPLOYER_ROLE, with_pvcs),
        (READER_ROLE, vec![rule(&["*"], &["get", "list"])]),
        ("caller", vec![callers]),
    ] {
        let role = json!({"metadata": {"name": name}, "rules": rules});
        api.create(&format!("/apis/{RBAC}/v1/clusterroles"), &role).await;
    }

    for (namespace, role) in [(ADMINISTRATORS, "cluster-admin"), (USERS, "caller")] {
        api.create("/api/v1/namespaces", &objects::namespace(namespace)).await;

        let binding = json!({
            "metadata": {"name": namespace},
            "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
            "subjects": [{"kind": "Group", "name": format!("system:serviceaccounts:{namespace}")}],
        });
        api.create(&format!("/apis/{RBAC}/v1/clusterrolebindings"), &binding).await;
    }
}

fn rule(resources: &[&str], verbs: &[&str]) -> Value {
    json!({"apiGroups": ["*"], "resources": resources, "verbs": verbs})
}
