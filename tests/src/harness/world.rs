//! One cluster with controllers and simulated pods, and both programs, for tests that need an
//! active cluster.

use std::sync::LazyLock;

use switchyard_proto::v1::{ClusterAccess, PlanRequest};
use tokio::sync::OnceCell;

use super::wait::LIMIT;
use crate::{
    client::{self, Client},
    programs::{Program, Running},
    sandbox::{Cluster, ControlPlane},
};

pub struct World {
    control_plane: ControlPlane,
    planner: Running,
    executor: Running,
}

static WORLD: LazyLock<OnceCell<World>> = LazyLock::new(OnceCell::new);

impl World {
    /// Token and name of a user that has no rights until a test grants some.
    pub const DEPLOYER: (&str, &str) = ("token-of-the-deployer", "deployer");

    /// Returns the environment, which is started on first use and ends with the process.
    pub async fn shared() -> &'static Self {
        let start = || async {
            let (token, user) = Self::DEPLOYER;
            let control_plane =
                ControlPlane::builder().admin_with_token().audit().token_user(token, user, &[]);
            let control_plane =
                control_plane.controller_manager().scheduler().kwok().start().await?;
            let planner = Program::Planner.prepare().start().await?;
            let executor = Program::Executor.prepare().start().await?;
            anyhow::Ok(Self { control_plane, planner, executor })
        };
        WORLD.get_or_init(|| async { start().await.expect("the world starts") }).await
    }

    /// Returns the cluster, which plans call `main`.
    pub fn cluster(&self) -> &Cluster {
        self.control_plane.first()
    }

    /// Returns an administrator's access to it.
    pub fn access(&self) -> Vec<ClusterAccess> {
        vec![client::kubeconfig("main", self.cluster().kubeconfig_admin().to_string())]
    }

    pub async fn client(&self) -> Client {
        Client::connect(&self.planner.url(), &self.executor.url()).await.expect("both listen")
    }

    pub async fn run(&self, request: PlanRequest) -> client::Outcome {
        self.run_with(request, self.access()).await
    }

    pub async fn run_with(
        &self,
        request: PlanRequest,
        access: Vec<ClusterAccess>,
    ) -> client::Outcome {
        let client = self.client().await;
        let run = tokio::time::timeout(LIMIT, client.run(request, access));
        run.await.expect("the run ends").expect("the run starts")
    }
}
