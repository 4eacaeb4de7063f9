//! The planner turns a design and a registry into a plan.
//!
//! The core is pure: [`plan::plan`] reads the design (`design`, [`document`]), looks up the
//! registrant of each component ([`registry`]), orders the components (`graph`), routes them
//! ([`route`]) and builds their objects (`manifest`). It returns a plan, or every problem of the
//! design ([`problem`]). [`convert`] maps the contract to the planner's own types, and `service`
//! serves it over gRPC. A [`chart`] is first rendered with helm. The planner connects to no
//! cluster but the one that checks its callers.

pub mod archive;
pub mod budget;
pub mod chart;
pub mod convert;
mod design;
pub mod document;
pub mod embedded;
pub mod encoding;
mod files;
pub mod fleet;
mod graph;
pub mod import;
mod manifest;
pub mod plan;
pub mod problem;
mod registration;
pub mod registry;
pub mod route;
mod service;
mod text;

use std::{path::PathBuf, sync::Arc, time::Duration};

use clap::Parser;
use switchyard_service::{
    auth::{Auth, AuthArgs},
    config::ServeArgs,
    helm::{self, Helm},
    program,
    serve::{Drained, Server},
    shutdown::Shutdown,
};
use tokio::net::TcpListener;
use tonic::service::Routes;

pub(crate) use crate::registration::RegisterArgs;
use crate::{
    document::Limits,
    registration::Endpoint,
    registry::{
        Registry,
        file::Paths,
        watch::{Shared, Watch},
    },
};

/// The methods that every authenticated caller may call. Planning reads and changes nothing, so it
/// needs no permission.
const METHODS: &[&str] = &[
    "/switchyard.v1.PlannerService/Plan",
    "/switchyard.v1.PlannerService/GetCapabilities",
    "/switchyard.v1.RegistryService/ListModels",
];

/// Turns designs into ordered deployment plans.
///
/// Serves switchyard.v1.PlannerService. Reads designs in every Meshery format, as JSON or YAML.
/// Connects to no cluster but that of --auth-cluster.
#[derive(Parser)]
pub struct Flags {
    /// Flags that every Switchyard program has.
    #[command(flatten)]
    pub serve: ServeArgs,

    /// Registry file, model archive, or folder of them, that maps models to registrants.
    ///
    /// Either in the JSON form of switchyard.v1.Registry, written as JSON or YAML, or Meshery's own
    /// connections, models and components. Reloaded when it changes; an invalid new version is
    /// logged and the old one stays in use. Without this flag the planner knows one model,
    /// kubernetes, which the executor applies itself.
    #[arg(long, env = "SWITCHYARD_REGISTRY", value_name = "PATH")]
    pub registry: Option<PathBuf>,

    /// Time limit for planning one request, and for its wait before planning starts, such as 5s.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_PLANNING_TIME",
        value_name = "DURATION",
        default_value = "5s",
        value_parser = humantime::parse_duration,
    )]
    pub max_planning_time: Duration,

    /// The helm program (3.16 or later) that renders charts. Default: the one on PATH. Without
    /// helm, charts are refused.
    #[arg(long, env = "SWITCHYARD_HELM", value_name = "PATH")]
    pub helm: Option<PathBuf>,

    /// Refuse charts, so that no caller can make the planner run helm.
    #[arg(long, env = "SWITCHYARD_NO_CHARTS")]
    pub no_charts: bool,

    /// Time limit for one call of helm, and for a chart's wait before it is rendered. Rendering a
    /// chart for all clusters of a request may take three times as long, which should stay
    /// below the executor's --planner-timeout.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_RENDERING_TIME",
        value_name = "DURATION",
        default_value = "15s",
        value_parser = humantime::parse_duration,
    )]
    pub max_rendering_time: Duration,

    /// Registrant of models that the registry does not list.
    ///
    /// The name of one of the registry's registrants, or kubernetes to let the executor apply these
    /// models itself. Replaces the registry's defaultRegistrant. Without either, a design with such
    /// a model is refused.
    #[arg(long, env = "SWITCHYARD_DEFAULT_REGISTRANT", value_name = "NAME")]
    pub default_registrant: Option<String>,

    /// The flags for authentication.
    #[command(flatten)]
    pub auth: AuthArgs,

    /// Kubeconfig with the context of --auth-cluster, or several separated by colons. Not used for
    /// anything else. Default: none.
    #[arg(long, env = "SWITCHYARD_KUBECONFIG", value_name = "PATH", help_heading = "Callers")]
    pub kubeconfig: Option<PathBuf>,

    /// The flags for the registration of adapters.
    #[command(flatten)]
    pub register: RegisterArgs,
}

impl AsRef<ServeArgs> for Flags {
    fn as_ref(&self) -> &ServeArgs {
        &self.serve
    }
}

/// Serves on `listener` until `shutdown`, then drains.
pub async fn run(
    flags: Flags,
    listener: TcpListener,
    shutdown: Shutdown,
) -> Result<Drained, program::Error> {
    let auth = Auth::new(&flags.auth, flags.kubeconfig.as_deref()).await?;
    let server = Server::new(&flags.serve, shutdown).auth(auth, &[]);

    let services = Services::prepare(flags).await?;
    let (server, _) = services.adder()(server);
    services.beside(async { Ok(server.serve(listener).await?) }).await
}

/// The planner's services before they have a server, which the executor's may share.
pub struct Services {
    registry: Shared,
    /// `None` if the registry has no files.
    watch: Option<Watch>,
    registration: Option<Endpoint>,
    max_message_bytes: usize,
    max_planning_time: Duration,
    /// `None` with `--no-charts`.
    charts: Option<Arc<service::Charts>>,
}

impl Services {
    /// Reads the registry, and opens the port for registrations.
    pub async fn prepare(flags: Flags) -> Result<Self, program::Error> {
        let Flags { serve, registry, max_planning_time, default_registrant, register, .. } = flags;
        let mut charts = None;
        if !flags.no_charts {
            let helm = Helm::of_flag(flags.helm.as_deref())?;
            charts = Some(Arc::new(service::Charts::new(helm, flags.max_rendering_time)));
            // In the background, because the folder for temporary files can be large.
            tokio::task::spawn_blocking(helm::sweep);
        }

        // Templates of Deployments set variables that are not used to the empty string.
        let default_registrant = default_registrant.filter(|name| !name.is_empty());
        let endpoint =
            Endpoint::open(&register, registry.as_deref(), serve.insecure_listen).await?;
        let registrations =
            endpoint.as_ref().map(|endpoint| endpoint.folder.clone()).or(register.register_folder);

        let paths = (registry.is_some() || registrations.is_some())
            .then_some(Paths { registry, registrations });
        let watch = paths.map(|paths| Watch::start_with(paths, default_registrant.clone()));
        let watch = watch
            .transpose()
            .map_err(|error| program::Error::usage(switchyard_service::status::chain(&error)))?;
        let registry = match &watch {
            Some(watch) => watch.shared(),
            None => {
                let mut registry = Registry::builtin();
                if let Some(name) = &default_registrant {
                    registry
                        .set_default(name)
                        .map_err(|error| program::Error::usage(error.to_string()))?;
                }
                Shared::new(registry)
            }
        };

        let max_message_bytes = serve.max_message_bytes();
        Ok(Self {
            registry,
            watch,
            registration: endpoint,
            max_message_bytes,
            max_planning_time,
            charts,
        })
    }

    /// Returns a function that adds the services to a server. That also returns PlannerService for
    /// calls within the process, which no layer of the server sees.
    pub fn adder(&self) -> impl FnOnce(Server) -> (Server, Routes) + Send + use<> {
        let registry = self.registry.clone();
        let charts = self.charts.clone();
        let limit = self.max_message_bytes;
        let bounds =
            service::Bounds { limits: Limits::for_bytes(limit), time: self.max_planning_time };

        move |server| {
            let planner = service::Planner::new(registry.clone(), bounds, server.budget())
                .with_charts(charts);
            let door = service::Door::new(planner, limit);
            let models = service::Models::server(registry);
            (server.with_rule(METHODS).add(door.clone()).add(models), Routes::new(door).prepare())
        }
    }

    /// Reloads the registry and takes registrations until `serving` has ended.
    pub async fn beside(
        self,
        serving: impl Future<Output = Result<Drained, program::Error>>,
    ) -> Result<Drained, program::Error> {
        let Self { registry, watch, registration, .. } = self;
        let Some(watch) = watch else { return serving.await };

        tokio::select! {
            drained = serving => drained,
            Some(never) = async { Some(registration?.serve(registry).await) } => match never {},
            // Ends only with the runtime, or because of a bug. It must not go unnoticed that the
            // registry is no longer reloaded.
            () = watch.run() => Err(program::Error::failed("the registry is no longer watched")),
        }
    }
}
