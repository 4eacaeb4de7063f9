//! One etcd and the clusters on it.

use std::{sync::LazyLock, thread};

use futures::future::{try_join, try_join_all};
use tokio::sync::Semaphore;

use super::{
    audit,
    cluster::{ADMIN, ADMIN_GROUP, Cluster, Settings, TokenUser},
    controllers,
    etcd::Etcd,
    folder::Folder,
    kubeconfig::Kubeconfig,
    tools::{Tool, Toolbox, version_of},
};

/// Limits the control planes that start at once. Each keeps about two cores busy, and an API server
/// exits if its own startup hooks time out.
static STARTS: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)))
});

/// An etcd with one or more API servers. Everything ends with this value, or with the process.
#[derive(Debug)]
pub struct ControlPlane {
    // Dropped before etcd: an API server without its database would only log errors.
    clusters: Vec<Cluster>,
    etcd: Etcd,
    _folder: Folder,
}

impl ControlPlane {
    /// Returns a builder. By default it starts one cluster, `main`, without any extras.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Returns the clusters in the order in which they were added.
    pub fn clusters(&self) -> &[Cluster] {
        &self.clusters
    }

    /// Returns the cluster with this name.
    pub fn cluster(&self, name: &str) -> Option<&Cluster> {
        self.clusters.iter().find(|cluster| cluster.name() == name)
    }

    /// Returns the first cluster.
    pub fn first(&self) -> &Cluster {
        &self.clusters[0]
    }

    /// Returns the etcd, to inspect or to disturb it.
    pub fn etcd(&mut self) -> &mut Etcd {
        &mut self.etcd
    }

    /// Returns an administrator's kubeconfig with a context for each cluster.
    pub fn kubeconfig(&self) -> Kubeconfig {
        self.clusters
            .iter()
            .fold(Kubeconfig::new(), |all, cluster| all.merge(cluster.kubeconfig_admin()))
    }

    /// Returns the ids of all processes.
    pub fn pids(&self) -> Vec<u32> {
        self.clusters.iter().flat_map(Cluster::pids).chain([self.etcd.pid()]).collect()
    }
}

/// A builder for control planes.
#[derive(Debug, Default)]
pub struct Builder {
    clusters: Vec<String>,
    api_server: Option<Tool>,
    settings: Settings,
    controller_manager: bool,
    controller_manager_flags: Vec<String>,
    scheduler: bool,
    kwok: bool,
    toolbox: Option<Toolbox>,
}

impl Builder {
    /// Adds a cluster with this name.
    #[must_use]
    pub fn cluster(mut self, name: &str) -> Self {
        self.clusters.push(name.to_owned());
        self
    }

    /// Makes etcd and the API servers send the spans of sampled traces to `otlp`, the `host:port`
    /// of an OTLP receiver over gRPC.
    #[must_use]
    pub fn tracing(mut self, otlp: &str) -> Self {
        self.settings.otlp = Some(otlp.to_owned());
        self
    }

    /// Makes the API servers write audit logs.
    #[must_use]
    pub fn audit(self) -> Self {
        self.audit_with(audit::ALL_REQUESTS)
    }

    /// Makes the API servers write audit logs that contain only the writes of ServiceAccounts.
    #[must_use]
    pub fn audit_writes_of_service_accounts(self) -> Self {
        self.audit_with(audit::WRITES_OF_SERVICE_ACCOUNTS)
    }

    fn audit_with(mut self, policy: &'static str) -> Self {
        self.settings.audit_policy = Some(policy);
        self
    }

    /// Adds a user that authenticates with a token. Rights come from roles, or from the groups.
    #[must_use]
    pub fn token_user(mut self, token: &str, user: &str, groups: &[&str]) -> Self {
        self.settings.token_users.push(TokenUser {
            token: token.to_owned(),
            user: user.to_owned(),
            groups: groups.iter().map(|&group| group.to_owned()).collect(),
        });
        self
    }

    /// Gives the administrator a token instead of a certificate. An API server verifies a
    /// certificate with every request, which takes a tenth of its processor time.
    #[must_use]
    pub fn admin_with_token(self) -> Self {
        self.token_user(&uuid::Uuid::new_v4().to_string(), ADMIN, &[ADMIN_GROUP])
    }

    /// Adds a flag of the API servers, for example `--max-requests-inflight=5`.
    #[must_use]
    pub fn flag(mut self, flag: &str) -> Self {
        self.settings.flags.push(flag.to_owned());
        self
    }

    /// Adds a controller manager to each cluster. Without one, namespaces are never removed,
    /// garbage is not collected and Deployments create no pods. Pods then need a service account,
    /// as in real clusters.
    #[must_use]
    pub fn controller_manager(mut self) -> Self {
        self.controller_manager = true;
        self.service_accounts()
    }

    /// Adds a flag of the controller managers, for example `--kube-api-qps=100`.
    #[must_use]
    pub fn controller_manager_flag(mut self, flag: &str) -> Self {
        self.controller_manager_flags.push(flag.to_owned());
        self
    }

    /// Makes service accounts mandatory for pods, as in real clusters. Without a controller
    /// manager, namespaces have no account `default`.
    #[must_use]
    pub fn service_accounts(mut self) -> Self {
        self.settings.service_accounts = true;
        self
    }

    /// Sets the version of the API servers. The default is [`Tool::KubeApiserver`].
    #[must_use]
    pub fn api_server(mut self, tool: Tool) -> Self {
        self.api_server = Some(tool);
        self
    }

    /// Adds a scheduler to each cluster.
    #[must_use]
    pub fn scheduler(mut self) -> Self {
        self.scheduler = true;
        self
    }

    /// Adds kwok with one node to each cluster, which simulates running pods.
    #[must_use]
    pub fn kwok(mut self) -> Self {
        self.kwok = true;
        self
    }

    /// Takes all programs from this toolbox.
    #[must_use]
    pub fn toolbox(mut self, toolbox: Toolbox) -> Self {
        self.toolbox = Some(toolbox);
        self
    }

    /// Starts everything and waits until it is ready.
    pub async fn start(self) -> anyhow::Result<ControlPlane> {
        let Self {
            mut clusters,
            api_server,
            mut settings,
            controller_manager,
            controller_manager_flags,
            scheduler,
            kwok,
            toolbox,
        } = self;
        let api_server = api_server.unwrap_or(Tool::KubeApiserver);
        if clusters.is_empty() {
            clusters.push("main".to_owned());
        }
        let mut wanted = vec![Tool::Etcd, api_server];
        wanted.extend(controller_manager.then_some(Tool::KubeControllerManager));
        wanted.extend(scheduler.then_some(Tool::KubeScheduler));
        wanted.extend(kwok.then_some(Tool::Kwok));
        let tools = match toolbox {
            Some(toolbox) => toolbox,
            None => Toolbox::get(&wanted).await?,
        };

        if version_of(Tool::Etcd, tools.path(Tool::Etcd)?).is_some_and(|version| version < (3, 5)) {
            // The watch cache needs etcd's progress notifications to catch up. Without them, a
            // watch from the most recent resource version fails with "Too large resource version".
            settings.flags.push("--watch-cache=false".to_owned());
        }

        let _permit = STARTS.acquire().await?;
        let folder = Folder::new("etcd")?;
        let etcd = Etcd::start(&tools, &folder, settings.otlp.as_deref()).await?;
        let api_server = tools.path(api_server)?;
        let starting = clusters
            .iter()
            .map(|name| Cluster::start(api_server.to_owned(), etcd.url(), name, &settings));
        let clusters = try_join_all(starting).await?;
        let tools = &tools;
        let companions = clusters.iter().map(async |cluster| {
            if scheduler {
                controllers::scheduler(cluster, tools)?;
            }
            let manager = async {
                if controller_manager {
                    controllers::controller_manager(cluster, tools, &controller_manager_flags)
                        .await?;
                }
                anyhow::Ok(())
            };
            let nodes = async {
                if kwok {
                    controllers::kwok(cluster, tools).await?;
                }
                anyhow::Ok(())
            };
            try_join(manager, nodes).await
        });
        try_join_all(companions).await?;
        Ok(ControlPlane { clusters, etcd, _folder: folder })
    }
}
