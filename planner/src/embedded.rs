//! The planner inside another program, without a socket.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use switchyard_proto::v1::PlanRequest;
use switchyard_service::{budget::Budget, program::Error};
use tonic::{Status, service::Routes};

use crate::{
    document::Limits,
    registry::{Registry, file, watch::Shared},
    service::{Bounds, Door, Models, PlanStream, Planner},
};

const MAX_MESSAGE_BYTES: usize = 256 << 20;
/// A user who does not want to wait drops the call, which stops planning.
const MAX_PLANNING_TIME: Duration = Duration::from_secs(24 * 60 * 60);

/// Settings of an embedded planner.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Registry file, model archive, or folder of them; read once. `None`: only the model
    /// `kubernetes` is known.
    pub registry: Option<PathBuf>,
}

/// A planner that is called without gRPC, which saves several copies of the request and of the
/// plan.
#[derive(derive_more::Debug)]
#[debug("Embedded")]
pub struct Embedded(Planner);

impl Embedded {
    /// Reads the registry. Nothing is started: no task, signal handler or log subscriber.
    ///
    /// # Errors
    ///
    /// [`Error::Usage`] if the registry cannot be read, is invalid or is empty.
    pub fn new(settings: Settings) -> Result<Self, Error> {
        let Settings { registry } = settings;
        let registry = match registry {
            Some(path) => read(&path)?,
            None => Registry::builtin(),
        };
        let bounds =
            Bounds { limits: Limits::for_bytes(MAX_MESSAGE_BYTES), time: MAX_PLANNING_TIME };
        // There are no other users to leave memory for. Each request keeps the limit that follows
        // from its size, which stops a downloaded design that expands without end.
        Ok(Self(Planner::new(Shared::new(registry), bounds, Budget::new(usize::MAX))))
    }

    /// Does what `PlannerService.Plan` does. Needs a Tokio runtime with timers.
    ///
    /// # Errors
    ///
    /// The statuses of that method.
    pub async fn plan(&self, request: PlanRequest) -> Result<PlanStream, Status> {
        self.0.plan_decoded(request).await
    }
}

/// Returns `switchyard.v1.PlannerService` and `switchyard.v1.RegistryService` as a tower service,
/// which their clients take.
///
/// Nothing is started: no task, signal handler or log subscriber. Calls need a Tokio runtime with
/// timers. Messages may have up to 256 MiB; raise the client's limit for responses to match.
///
/// # Errors
///
/// [`Error::Usage`] if the registry cannot be read, is invalid or is empty.
pub fn routes(settings: Settings) -> Result<Routes, Error> {
    let Embedded(planner) = Embedded::new(settings)?;
    Ok(Routes::new(Models::server(planner.registry.clone()))
        .add_service(Door::new(planner, MAX_MESSAGE_BYTES))
        .prepare())
}

fn read(path: &Path) -> Result<Registry, Error> {
    let registry = file::read(path)
        .map_err(|error| Error::usage(switchyard_service::status::chain(&error)))?
        .registry;
    // The service only logs this. Here nobody may read the log, and the registry is not loaded
    // again.
    if registry.size() == (0, 0) {
        return Err(Error::usage(format!(
            "{} contains no models and no registrants; name a registry file, a model archive or a \
             folder of them",
            path.display()
        )));
    }
    Ok(registry)
}
