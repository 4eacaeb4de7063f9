//! A service that deploys a user's chart through Deploy.

use switchyard_proto::v1::{self, ChartInput, DeployRequest, PlanRequest};

use super::user::User;
use crate::{
    chart::Archive,
    client::Client,
    programs::{self, Preparation, Running},
};

/// `switchyard serve` with the kubeconfig and the helm of a user, and a client of it.
pub struct ChartServer {
    /// The process.
    pub server: Running,
    /// A client of both services.
    pub client: Client,
}

impl ChartServer {
    /// Starts the server without further flags.
    pub async fn start(user: &User) -> Self {
        Self::start_with(user, |server| server).await
    }

    /// Starts the server with the flags that `change` adds.
    pub async fn start_with(user: &User, change: impl FnOnce(Preparation) -> Preparation) -> Self {
        let home = user.folder.path();
        let server = programs::serve(home).env("PATH", home.join("bin"));
        // More than the default, for a busy machine.
        let server = server.env("SWITCHYARD_MAX_RENDERING_TIME", "4m");
        let server = server.env("SWITCHYARD_PLANNER_TIMEOUT", "4m");

        let server = change(server).start().await.unwrap();
        let client = Client::connect(&server.url(), &server.url()).await.unwrap();
        Self { server, client }
    }
}

/// A request to deploy the folder `chart` of a user, as it is now.
#[derive(Clone)]
pub struct ChartRequest {
    /// The chart and its values.
    pub chart: ChartInput,
    /// The options of the run.
    pub options: v1::RunOptions,
    /// The other fields of the plan's request.
    pub plan: PlanRequest,
}

impl ChartRequest {
    /// Returns the request for the release `name`, without values.
    pub fn new(user: &User, name: &str, namespace: &str, clusters: &[&str]) -> Self {
        let archive = Archive::of_folder(&user.folder.path().join("chart")).unwrap();
        let clusters = clusters.iter().map(ToString::to_string).collect();
        Self {
            chart: ChartInput { archive, ..Default::default() },
            options: v1::RunOptions { default_namespace: namespace.into(), ..Default::default() },
            plan: PlanRequest { name: name.into(), clusters, ..Default::default() },
        }
    }

    /// Returns a copy with one more document of values.
    #[must_use]
    pub fn with_values(&self, document: &str) -> Self {
        self.with(|request| request.chart.values.push(document.into()))
    }

    /// Returns a changed copy.
    #[must_use]
    pub fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut request = self.clone();
        change(&mut request);
        request
    }

    /// Returns the request of Plan.
    pub fn for_plan(&self) -> PlanRequest {
        let Self { chart, options, plan } = self.clone();
        let design = v1::Design { source: Some(v1::design::Source::Chart(chart)) };
        PlanRequest { design: Some(design), options: Some(options), ..plan }
    }

    /// Returns the request of Deploy.
    pub fn for_deploy(&self) -> DeployRequest {
        DeployRequest { plan: Some(self.for_plan()), ..Default::default() }
    }
}
