//! The gRPC server, from the first call to the end of the drain.
//!
//! The drain has three steps:
//!
//! 1. On the first signal the server becomes not ready and refuses new work. The port stays open,
//!    so that probes and callers get a response instead of a connection error.
//! 2. Shortly before the grace period is over comes the last call: calls and tasks that are still
//!    running report their state.
//! 3. When no call and no task is left, or the time is over, the server ends everything that is
//!    still open (health watches, unfinished streams) with UNAVAILABLE and closes the port.
//!    Connections that the peer does not close are dropped.

use std::{convert::Infallible, sync::Arc, time::Duration};

use http::{Request, Response};
use tokio::{net::TcpListener, sync::oneshot, time::Instant};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{
    body::Body,
    server::NamedService,
    service::{Routes, RoutesBuilder},
};
use tonic_health::{ServingStatus, server::HealthReporter};
use tower::Service;

pub use crate::accept::Listener;
use crate::{
    auth::{Auth, Authenticate},
    budget::Budget,
    config::{self, ServeArgs},
    connection::{self, Bounds, Services},
    guard::{GuardService, GuardState},
    peers::Peers,
    shutdown::{LAST_WORDS, Shutdown},
    status::chain,
    tls,
    trace::Trace,
    web::Web,
};

/// Time limit for sending the last frames after all calls were ended.
const CLOSING: Duration = Duration::from_secs(1);

/// The last call comes when one part in `LAST_CALL_SHARE` of the grace period is left, but not
/// earlier than `LONGEST_LAST_CALL` before its end.
const LAST_CALL_SHARE: u32 = 4;
const LONGEST_LAST_CALL: Duration = Duration::from_secs(5);

/// The services of a server for calls from its own process. Such a call is authenticated and
/// limited like any other.
pub type InProcess = Services;

/// Result of a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drained {
    /// Every call and task ended by itself.
    Clean,
    /// Some calls or tasks were still running at the last call.
    Cut,
    /// A second signal ended the drain early.
    Aborted,
}

/// Reason why the server does not run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The flags do not permit the address of the listener.
    #[error(transparent)]
    Refused(#[from] config::Error),
    /// Certificates or key cannot be used.
    #[error("{flag}: {why}")]
    Tls {
        /// The flag that names the file.
        flag: &'static str,
        /// Description of the error.
        why: String,
    },
    /// The listener cannot be used.
    #[error("could not use the open port")]
    Listener(#[source] std::io::Error),
    /// The compiled-in descriptors cannot be decoded.
    #[error("could not set up reflection")]
    Reflection(#[source] tonic_reflection::server::Error),
    /// The transport ended without a shutdown.
    #[error("stopped accepting connections")]
    Ended,
}

/// Builder for a server: add services, then call [`serve`](Self::serve).
pub struct Server {
    args: ServeArgs,
    watch: GuardState,
    tasks: TaskTracker,
    peers: Peers,
    auth: Option<Auth>,
    routes: RoutesBuilder,
    in_process: Option<oneshot::Sender<InProcess>>,
}

impl Server {
    /// Creates a server without services.
    pub fn new(args: &ServeArgs, shutdown: Shutdown) -> Self {
        let watch = GuardState {
            services: Vec::new(),
            parent_later: Vec::new(),
            polled: Vec::new(),
            to_the_end: Vec::new(),
            ruled: None,
            shutdown,
            calls: TaskTracker::new(),
            closing: CancellationToken::new(),
            max_message_bytes: args.max_message_bytes(),
            budget: Budget::new(args.max_held_bytes.bytes()),
        };

        Self {
            args: args.clone(),
            watch,
            tasks: TaskTracker::new(),
            peers: Peers::All,
            auth: None,
            routes: Routes::builder(),
            in_process: None,
        }
    }

    /// Returns the memory budget of all requests. The server counts received bytes in it; services
    /// count the data that they keep.
    pub fn budget(&self) -> Budget {
        self.watch.budget.clone()
    }

    /// Adds a service. Set the maximum message size on tonic's generated server, from
    /// [`ServeArgs::max_message_bytes`].
    #[expect(clippy::should_implement_trait, reason = "adding to a builder, not arithmetic")]
    pub fn add<S>(mut self, service: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
            + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
        S::Future: Send + 'static,
    {
        self.watch.services.push(S::NAME);
        self.routes.add_service(service);
        self
    }

    /// Registers the path of a method whose first message may contain the parent of the call's
    /// span. If the metadata has no parent, the handler finds the span as
    /// [`Unparented`](crate::trace::Unparented) in the request's extensions.
    pub fn parent_in_first_message(mut self, path: &'static str) -> Self {
        self.watch.parent_later.push(path);
        self
    }

    /// Registers the path of a method that clients poll. A call has a span only if it continues a
    /// trace.
    pub fn polled(mut self, path: &'static str) -> Self {
        self.watch.polled.push(path);
        self
    }

    /// Registers the path of a method that is also served during a drain.
    pub fn to_the_end(mut self, path: &'static str) -> Self {
        self.watch.to_the_end.push(path);
        self
    }

    /// Refuses the calls of everybody but these peers. Health checks are always served.
    pub fn peers(mut self, peers: Peers) -> Self {
        self.peers = peers;
        self
    }

    /// Requires an identity for every call but health checks, if there is an `auth`. `methods` are
    /// the paths of the methods that have a rule for who may call them; all other methods of the
    /// added services are denied.
    pub fn auth(mut self, auth: Option<Auth>, methods: &'static [&'static str]) -> Self {
        self.watch.ruled = auth.is_some().then(|| methods.to_vec());
        self.auth = auth;
        self
    }

    /// Adds to the `methods` of [`auth`](Self::auth), which must have been called before.
    pub fn with_rule(mut self, methods: &[&'static str]) -> Self {
        if let Some(ruled) = &mut self.watch.ruled {
            ruled.extend(methods);
        }
        self
    }

    /// Has the server send its services to `receiver` once it serves.
    pub fn in_process(mut self, receiver: oneshot::Sender<InProcess>) -> Self {
        self.in_process = Some(receiver);
        self
    }

    /// Makes the drain wait for these tasks too. The tracker is closed when the drain starts, but
    /// still accepts tasks.
    pub fn tasks(mut self, tasks: TaskTracker) -> Self {
        self.tasks = tasks;
        self
    }

    /// Serves until the end of the drain.
    ///
    /// # Errors
    ///
    /// If the flags do not permit the listener's address, or if serving fails.
    pub async fn serve(self, listener: TcpListener) -> Result<Drained, Error> {
        self.serve_on(listener.into()).await
    }

    /// Like [`serve`](Self::serve), with any source of connections.
    pub async fn serve_on(self, listener: Listener) -> Result<Drained, Error> {
        let Self { args, watch, tasks, peers, auth, mut routes, in_process } = self;
        let address = listener.address().map_err(Error::Listener)?;
        args.check_address(address)?;
        let tls = tls::Tls::from_args(&args)
            .map_err(|error| Error::Tls { flag: error.flag(&args), why: chain(&error) })?;

        let health = HealthReporter::new();
        for name in &watch.services {
            health.set_service_status(name, ServingStatus::Serving).await;
        }
        routes.add_service(tonic_health::pb::health_server::HealthServer::new(
            tonic_health::server::HealthService::from_health_reporter(health.clone()),
        ));
        routes.add_service(reflection(&watch.services).build_v1().map_err(Error::Reflection)?);
        routes.add_service(reflection(&watch.services).build_v1alpha().map_err(Error::Reflection)?);

        let watch = Arc::new(watch);
        let bounds = Bounds::new(&args, peers, auth.is_some());

        // Innermost first: only authenticated calls draw on the guard's memory budget, spans
        // include calls that are refused, and gRPC-Web is translated to gRPC before anything else.
        let guarded = GuardService { inner: routes.routes().prepare(), watch: Arc::clone(&watch) };
        let authenticated =
            Authenticate { inner: guarded, auth: auth.map(Arc::new), watch: Arc::clone(&watch) };
        let traced = Trace { inner: authenticated, watch: Arc::clone(&watch) };
        let web = Web { inner: traced, origins: args.grpc_web_origins.as_slice().into() };
        let service = Services::new(web);

        if let Some(receiver) = in_process {
            receiver.send(service.clone()).ok();
        }

        crate::metrics::set_serving(true);
        tracing::info!(%address, tls = tls.is_some(), "listening");
        let serving = connection::serve(listener, tls, service, bounds, watch.closing.clone());
        Drain { watch, health, tasks, grace: args.grace_period() }.run(serving).await
    }
}

/// Creates a reflection service for the given services only; the descriptors also contain those of
/// the other program.
fn reflection<'a>(services: &[&'static str]) -> tonic_reflection::server::Builder<'a> {
    let builder = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(switchyard_proto::FILE_DESCRIPTOR_SET)
        // For the details of statuses: grpcurl can show only types that it finds by reflection.
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .with_service_name("grpc.health.v1.Health")
        .with_service_name("grpc.reflection.v1.ServerReflection")
        .with_service_name("grpc.reflection.v1alpha.ServerReflection");
    services.iter().fold(builder, |builder, name| builder.with_service_name(*name))
}

/// State needed for a drain.
struct Drain {
    watch: Arc<GuardState>,
    health: HealthReporter,
    tasks: TaskTracker,
    grace: Duration,
}

impl Drain {
    /// Runs `server` until it is drained.
    async fn run(self, server: impl Future<Output = ()>) -> Result<Drained, Error> {
        tokio::pin!(server);
        let drained = tokio::select! {
            // First, because an unexpected end is an error in any case.
            biased;
            () = &mut server => return Err(Error::Ended),
            drained = self.until_quiet() => drained,
        };
        self.watch.closing.cancel();
        let closing = if drained == Drained::Aborted { LAST_WORDS / 2 } else { CLOSING };
        if tokio::time::timeout(closing, server).await.is_err() {
            tracing::info!("dropping open connections");
        }
        tracing::info!(outcome = ?drained, "drained");
        Ok(drained)
    }

    /// Waits for the drain to start, and then until all calls and tasks have ended or the time is
    /// over.
    async fn until_quiet(&self) -> Drained {
        let Self { watch, health, tasks, grace } = self;
        watch.shutdown.draining().await;
        crate::metrics::set_serving(false);
        let last = (*grace / LAST_CALL_SHARE).min(LONGEST_LAST_CALL);
        let last_call = Instant::now() + (*grace - last);
        for name in watch.services.iter().copied().chain([""]) {
            health.set_service_status(name, ServingStatus::NotServing).await;
        }
        watch.calls.close();
        tasks.close();
        tracing::info!(calls = watch.calls.len(), tasks = tasks.len(), grace = ?grace, "draining");
        let (drained, left) = tokio::select! {
            // The abort first: it triggers the last call itself, so calls and tasks end right after
            // it, which must not count as a clean end. If they end exactly at the deadline, it
            // does.
            biased;
            () = watch.shutdown.aborted() => (Drained::Aborted, LAST_WORDS),
            () = self.quiet() => return Drained::Clean,
            () = tokio::time::sleep_until(last_call) => (Drained::Cut, last),
        };
        tracing::warn!(
            calls = watch.calls.len(),
            tasks = tasks.len(),
            left = ?left,
            "last call for calls and tasks",
        );
        watch.shutdown.call_last(left);
        tokio::select! {
            biased;
            () = self.quiet() => drained,
            () = watch.shutdown.aborted(), if drained != Drained::Aborted => {
                tokio::time::timeout(LAST_WORDS, self.quiet()).await.ok();
                Drained::Aborted
            }
            () = tokio::time::sleep(left) => {
                tracing::warn!(
                    calls = watch.calls.len(),
                    tasks = tasks.len(),
                    "the grace period is over",
                );
                drained
            }
        }
    }

    /// Waits until no call and no task is left.
    async fn quiet(&self) {
        futures::future::join(self.watch.calls.wait(), self.tasks.wait()).await;
    }
}
