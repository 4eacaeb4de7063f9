//! The connection to one cluster: kubeconfig, credentials, transport, retries, API discovery, and
//! requests with a deadline and a span.
//!
//! This module does not depend on plans or runs. What is done to objects is in
//! [`crate::kubernetes::objects`].

pub(crate) mod access;
mod audit;
mod breaker;
pub(crate) mod connector;
pub(crate) mod discovery;
pub(crate) mod fence;
mod identity;
pub(crate) mod impersonation;
pub(crate) mod kept;
mod obstacle;
pub(crate) mod plugin;
pub(crate) mod read_error;
pub(crate) mod recent;
mod schemas;
mod spread;
mod transport;

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use futures::TryFutureExt;
use http::{HeaderMap, Request, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use kube::client::Body;
use opentelemetry::{KeyValue, StringValue};
use serde::de::IgnoredAny;
use serde_json::Value;
pub(crate) use switchyard_service::cluster::throttle::Deadline;
use switchyard_service::{
    attributes as common,
    cluster::{
        Version,
        throttle::{self, Repeats},
        token,
    },
    telemetry,
};
use tokio::time::Instant;
use tracing::{Span, field::Empty};

pub(crate) use self::transport::AsExecutor;
use self::{access::ClusterConfig, discovery::Discovery, fence::Fence, schemas::SchemaHashes};
use crate::{
    mask::{OfCluster, OfDesign, Secrets, Unmasked},
    policy::{
        request::ClockOffset,
        responses::classify::{
            ErrorResponse, NoResponse, Obstacle, Subject, Verdict, classify_response,
        },
    },
    telemetry::{attributes, errors, metrics},
    wire::{ApiStatus, List, discovery::ServerVersion},
};

/// Largest response body that is read, in bytes. A request holds at most 3 MiB; managed fields and
/// discovery need more.
const MAX_RESPONSE_BYTES: usize = 32 * 1024 * 1024;

/// Highest number of connections to an API server without HTTP/2.
const CONNECTIONS: usize = 96;

/// Response headers with the flow schema and the priority level of a request
/// (<https://kubernetes.io/docs/concepts/cluster-administration/flow-control/#diagnostics>).
const FLOW_SCHEMA: &str = "x-kubernetes-pf-flowschema-uid";
const PRIORITY_LEVEL: &str = "x-kubernetes-pf-prioritylevel-uid";

/// Connection to a cluster whose API server has responded and accepted the credentials.
pub(crate) struct Connection {
    /// The cluster's name in the plan.
    pub(crate) name: String,
    /// URL of its API server, without credentials.
    pub(crate) server: String,
    /// Host and port of the API server.
    place: (String, u16),
    /// Attribute that identifies the cluster in metrics.
    label: KeyValue,
    /// Version of its API server.
    pub(crate) version: String,
    client: transport::Client,
    /// Client for watches, created with the first watch.
    watching: OnceLock<transport::Client>,
    cluster_config: Arc<ClusterConfig>,
    /// Secrets to redact in texts from this cluster.
    secrets: OfCluster,
    discovery: Arc<Discovery>,
    schemas: Arc<SchemaHashes>,
    /// Resource version at the time of the first connection, if the credentials may read it. Higher
    /// versions were written later.
    baseline: Option<u64>,
    /// Unset if the run has no lock: it changes nothing, or it needs no lock, or it may not take
    /// one.
    fence: OnceLock<Arc<Fence>>,
    /// The fence of this executor's claim on the run; unset if the run is not stored.
    claim: OnceLock<Arc<Fence>>,
    /// Why a run that was taken over goes on without this cluster.
    given_up: OnceLock<String>,
    clock: OnceLock<ClockReading>,
    /// Keeps the connection available to [other calls](recent) while this one uses it.
    shared: Option<Arc<Self>>,
}

/// The time that a response of the API server has stated.
struct ClockReading {
    stated: SystemTime,
    arrived: Instant,
    round_trip: Duration,
}

/// Reason why a cluster cannot be used. The text contains no secrets.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Access(#[from] access::Error),
    #[error("its credentials are not usable: {0}")]
    Credentials(&'static str),
    #[error("{}", why.at(server))]
    NoResponse { server: String, why: NoResponse },
    #[error("its API server does not accept the credentials ({0}); renew them, or log in again")]
    Rejected(StatusCode),
    #[error(
        "its API server needs credentials ({0}), which are never sent to an http:// address; use \
         https:// as the server in the kubeconfig"
    )]
    RejectedWithoutTls(StatusCode),
    #[error(
        "the executor may not act as the caller there; grant its credentials the verb \
         `impersonate` on {0}"
    )]
    MayNotImpersonate(String),
    #[error("its API server answered {status} to {path}")]
    UnexpectedStatus { status: StatusCode, path: &'static str },
    #[error("the server at {server} is not a Kubernetes API server")]
    NotKubernetes { server: String },
}

/// Subject of a request, for its span.
#[derive(Clone, Copy, Default)]
pub(crate) struct RequestTarget<'a> {
    pub(crate) method: &'static str,
    pub(crate) resource: &'a str,
    pub(crate) api_version: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) name: &'a str,
    /// Number of the attempt, from 1.
    pub(crate) attempt: u32,
}

/// The purpose of a request in its run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestRole {
    /// The write of a step, whose response decides its outcome.
    OfStep,
    /// A request about the lock itself, which needs no proof that the run holds the lock.
    OfLock,
    Other,
}

impl fmt::Display for RequestTarget<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { method, resource, namespace, name, .. } = self;
        match (namespace.is_empty(), name.is_empty()) {
            (true, true) => write!(f, "{method} {resource}"),
            (true, false) => write!(f, "{method} {resource} {name}"),
            (false, true) => write!(f, "{method} {resource} in {namespace}"),
            (false, false) => write!(f, "{method} {resource} {namespace}/{name}"),
        }
    }
}

/// A complete response.
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Reply {
    /// Reports whether a kind cannot be read because of its conversion webhook. An API server
    /// answers a list of it with 429 for as long as that lasts, so waiting is of no use.
    pub(crate) fn blames_conversion(&self) -> bool {
        !self.status.is_success()
            && String::from_utf8_lossy(&self.body).contains("conversion webhook")
    }

    /// Classifies an unsuccessful response about `subject`, with `secrets` redacted.
    pub(crate) fn classify(&self, subject: &Subject<'_>, secrets: &Secrets) -> Verdict {
        let response = ErrorResponse {
            status: self.status,
            retry_after: throttle::retry_after(&self.headers),
            priority_level: uid(&self.headers, PRIORITY_LEVEL),
            body: &self.body,
        };
        classify_response(subject, &response, secrets)
    }

    /// Returns the time of the response by the server's clock.
    pub(crate) fn date(&self) -> Option<SystemTime> {
        parse_date(&self.headers)
    }
}

impl Connection {
    /// Creates the connection without sending a request.
    pub(crate) fn unproven(
        name: &str,
        cluster_config: ClusterConfig,
        discovery: Arc<Discovery>,
    ) -> Result<Self, Error> {
        Ok(Self {
            name: name.to_owned(),
            server: without_credentials(&cluster_config.config.cluster_url),
            place: place(&cluster_config.config.cluster_url),
            label: label(cluster_config.known_as.as_deref()),
            version: String::new(),
            client: Self::dial(&cluster_config, Version::Http2)?,
            watching: OnceLock::new(),
            secrets: cluster_config.secrets(),
            cluster_config: Arc::new(cluster_config),
            discovery,
            schemas: Arc::default(),
            baseline: None,
            fence: OnceLock::new(),
            claim: OnceLock::new(),
            given_up: OnceLock::new(),
            clock: OnceLock::new(),
            shared: None,
        })
    }

    fn dial(cluster_config: &ClusterConfig, version: Version) -> Result<transport::Client, Error> {
        transport::client(cluster_config, version)
            .map_err(|error| Error::Credentials(access::unusable(&error)))
    }

    /// Connects to the cluster and checks that its API server responds and accepts the credentials.
    /// Sends only reads. `discovery` caches the kinds of the cluster.
    pub(crate) async fn connect(
        name: &str,
        cluster_config: ClusterConfig,
        discovery: Arc<Discovery>,
        deadline: Instant,
    ) -> Result<Self, Error> {
        let mut cluster = Self::unproven(name, cluster_config, discovery)?;
        cluster.check(deadline).await?;
        Ok(cluster)
    }

    /// Like [`Self::connect`], but [gives up](Self::give_up) a cluster that fails the check.
    pub(crate) async fn connect_or_give_up(
        name: &str,
        cluster_config: ClusterConfig,
        discovery: Arc<Discovery>,
        deadline: Instant,
    ) -> Result<Self, Error> {
        let mut cluster = Self::unproven(name, cluster_config, discovery)?;
        if let Err(error) = cluster.check(deadline).await {
            cluster.give_up(format!("cluster {name} cannot be used: {error}"));
        }
        Ok(cluster)
    }

    /// Checks that the API server responds and accepts the credentials.
    pub(crate) async fn check(&mut self, deadline: Instant) -> Result<(), Error> {
        let mut responses = self.prove(deadline).await;
        if matches!(&responses.0, Err(Error::NoResponse { why, .. }) if is_worth_retrying(why)) {
            // Servers and proxies without HTTP/2 fail in many ways. If HTTP/2 was not the reason,
            // the second attempt fails with the real one.
            self.client = Self::dial(&self.cluster_config, Version::Http1)?;
            responses = self.prove(deadline).await;
        }

        let (version, discovered, baseline) = responses;
        let version: ServerVersion = serde_json::from_slice(&version?.body)
            .map_err(|_| Error::NotKubernetes { server: self.server.clone() })?;
        self.version = self.render(&version.git_version);
        discovered?;
        self.baseline = baseline;
        Ok(())
    }

    /// Sends no more writes to the cluster. `why` is a sentence that names the cluster.
    pub(crate) fn give_up(&self, why: String) {
        self.given_up.get_or_init(|| why);
    }

    /// Returns why the run goes on without the cluster, if it does.
    pub(crate) fn given_up(&self) -> Option<String> {
        self.given_up.get().map(|why| self.secrets.secrets().mask(why))
    }

    /// Returns a second handle on the same connection, for concurrent reads. The new handle knows
    /// no secrets of a design.
    pub(crate) fn for_reads(&self) -> Self {
        Self {
            name: self.name.clone(),
            server: self.server.clone(),
            place: self.place.clone(),
            label: self.label.clone(),
            version: self.version.clone(),
            client: self.client.clone(),
            watching: OnceLock::new(),
            cluster_config: self.cluster_config.clone(),
            secrets: self.cluster_config.secrets(),
            discovery: self.discovery.clone(),
            schemas: Arc::default(),
            baseline: self.baseline,
            fence: OnceLock::new(),
            claim: OnceLock::new(),
            given_up: OnceLock::new(),
            clock: OnceLock::new(),
            shared: None,
        }
    }

    /// Returns a second handle whose requests have the headers of `cluster_config`, such as the id
    /// of another run.
    fn with_config(&self, cluster_config: ClusterConfig) -> Result<Self, Error> {
        let client = self.client.with_config(&cluster_config);
        Ok(Self {
            client: client.map_err(|error| Error::Credentials(access::unusable(&error)))?,
            secrets: cluster_config.secrets(),
            cluster_config: Arc::new(cluster_config),
            ..self.for_reads()
        })
    }

    /// Prepares a second handle for a run that may write. Reading the run's own baseline also shows
    /// that the cluster still responds. Without a baseline, the whole check is repeated.
    async fn begin_run(&mut self, deadline: Instant) -> Result<(), Error> {
        if self.baseline.is_some() {
            self.baseline = self.read_baseline(Deadline::without_pauses(deadline)).await;
        }
        if self.baseline.is_none() {
            self.check(deadline).await?;
        }
        Ok(())
    }

    /// Redacts the secrets of `design`, too, in texts from the cluster.
    pub(crate) fn redacting(mut self, design: Arc<OfDesign>) -> Self {
        self.version = design.secrets().mask(&self.version);
        self.secrets.design = design;
        self
    }

    /// Sends the requests that check the API server and the credentials, all at once, so that a
    /// distant server costs one round trip. Most clusters serve `/version` to anonymous users;
    /// discovery (`/api`) requires authentication.
    async fn prove(
        &self,
        deadline: Instant,
    ) -> (Result<Reply, Error>, Result<Reply, Error>, Option<u64>) {
        let deadline = Deadline::without_pauses(deadline);
        tokio::join!(
            self.get("/version", deadline),
            self.get("/api", deadline),
            self.read_baseline(deadline)
        )
    }

    /// Returns the highest number of requests that should be in flight at once, if there is one.
    /// With HTTP/1.1 each needs a connection of its own.
    pub(crate) fn most_in_flight(&self) -> Option<usize> {
        (self.client.version() == Version::Http1).then_some(CONNECTIONS)
    }

    /// Returns the client for watches, which has its own connection. After a 429 it sends a request
    /// again.
    pub(crate) fn watching(&self) -> kube::Client {
        let client = self.watching.get_or_init(|| {
            let client = transport::client(&self.cluster_config, self.client.version());
            // The first client was built from the same configuration, so this fails only if a file
            // has since been removed.
            client.unwrap_or_else(|_| self.client.clone())
        });
        throttle::repeating(client.kube())
    }

    /// Redacts secrets in a text from the cluster.
    pub(crate) fn render(&self, text: &Unmasked) -> String {
        self.with_issued(self.secrets.secrets()).render(text)
    }

    /// Returns the secret values of the run's design. The run adds further values as it finds them.
    pub(crate) fn secrets_of_design(&self) -> &OfDesign {
        &self.secrets.design
    }

    /// Returns a Secret of the design as the run has found it on this cluster, if it may have
    /// changed since.
    pub(crate) fn former_secret(&self, namespace: &str, name: &str) -> Option<Value> {
        self.secrets.design.former_secret([&self.name, namespace, name])
    }

    /// Returns the secrets to redact in texts about an object, which is JSON.
    pub(crate) fn secrets_around(&self, manifest: &[u8]) -> Secrets {
        self.with_issued(self.secrets.around(manifest))
    }

    /// Adds the credentials that the exec plugin has issued since the start.
    fn with_issued(&self, secrets: Secrets) -> Secrets {
        match &self.cluster_config.plugin {
            Some(plugin) => secrets.and(plugin.secrets()),
            None => secrets,
        }
    }

    async fn get(&self, path: &'static str, mut deadline: Deadline) -> Result<Reply, Error> {
        let mut reply = self.send_get(path, &mut deadline).await;

        for _ in 0..2 {
            // API servers close connections, with all requests on them, to reject one or to
            // rebalance clients.
            if reply.as_ref().is_err_and(is_worth_retrying) {
                reply = self.send_get(path, &mut deadline).await;
            }
        }

        // The cached credential of an exec plugin may have been revoked. The next request uses a
        // new one.
        if self.cluster_config.plugin.is_some()
            && reply.as_ref().is_ok_and(|reply| reply.status == StatusCode::UNAUTHORIZED)
        {
            reply = self.send_get(path, &mut deadline).await;
        }

        let reply = reply.map_err(|why| Error::NoResponse { server: self.server.clone(), why })?;
        match reply.status {
            StatusCode::OK => Ok(reply),
            StatusCode::FORBIDDEN
                if let Some(caller) = &self.cluster_config.caller
                    && String::from_utf8_lossy(&reply.body).contains("cannot impersonate") =>
            {
                Err(Error::MayNotImpersonate(caller.resources()))
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
                if !token::is_encrypted(&self.cluster_config.config) =>
            {
                Err(Error::RejectedWithoutTls(reply.status))
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(Error::Rejected(reply.status)),
            status => Err(Error::UnexpectedStatus { status, path }),
        }
    }

    async fn send_get(
        &self,
        path: &'static str,
        deadline: &mut Deadline,
    ) -> Result<Reply, NoResponse> {
        let target = RequestTarget { method: "GET", resource: path, ..RequestTarget::default() };
        let request = Request::get(path).body(Body::empty()).expect("the path is a constant");
        self.repeat(request, &target, deadline, RequestRole::Other, |_| ()).await
    }

    /// Returns the resource version of a list, which is that of the whole store. `None` if the
    /// credentials may not list.
    async fn read_baseline(&self, deadline: Deadline) -> Option<u64> {
        // After a write to another kind, an API server that lists from its cache first waits until
        // etcd confirms that the cache is current, at most once in 100 ms for each kind. So this
        // lists a kind that designs rarely have, or the run's own list of namespaces would wait.
        for path in ["/api/v1/replicationcontrollers?limit=1", "/api/v1/namespaces?limit=1"] {
            match self.get(path, deadline).await {
                Ok(reply) => {
                    let list: List<IgnoredAny> = serde_json::from_slice(&reply.body).ok()?;
                    return list.metadata.resource_version.parse().ok();
                }
                // The credentials may permit the other list.
                Err(Error::Rejected(_) | Error::RejectedWithoutTls(_)) => {}
                Err(_) => return None,
            }
        }
        None
    }

    /// Sends writes only while `fence` is open, from now on.
    pub(crate) fn guard_with(&self, fence: Arc<Fence>) {
        self.fence.set(fence).expect("a run locks its clusters once");
    }

    /// Reports whether requests are sent with the executor's credentials, as a caller.
    pub(crate) fn impersonates(&self) -> bool {
        self.cluster_config.caller.is_some()
    }

    /// Reports whether the run has taken the design's Lease on the cluster.
    pub(crate) fn is_leased(&self) -> bool {
        self.fence.get().is_some()
    }

    /// Sends writes only while this executor can prove that the run is its own, from now on.
    pub(crate) fn guard_with_claim(&self, fence: Arc<Fence>) {
        self.claim.set(fence).expect("a run is claimed once");
    }

    /// Reports whether the run may write to the cluster: it can prove that it holds its lock and
    /// its claim, if it has them.
    pub(crate) fn may_be_written(&self) -> bool {
        let mut fences = [&self.fence, &self.claim].into_iter().filter_map(OnceLock::get);
        self.given_up.get().is_none() && fences.all(|fence| fence.left(fence::now()).is_some())
    }

    /// Sends a request and reads the whole response, with a deadline and its own span. After a 429
    /// it is sent again. Bodies are not logged. Writes are not sent if the run can no longer prove
    /// that it holds its lock.
    pub(crate) async fn send(
        &self,
        request: Request<Body>,
        target: &RequestTarget<'_>,
        deadline: Instant,
    ) -> Result<Reply, NoResponse> {
        self.exchange(request, target, deadline, |_| ()).await
    }

    /// Sends a review, which is a question about the credentials, to `path`. Returns `None` if
    /// there is no response.
    pub(crate) async fn review(
        &self,
        path: &str,
        review: &Value,
        target: RequestTarget<'_>,
        deadline: Instant,
    ) -> Option<Reply> {
        let request = with_json(Request::post(path), "application/json", review).ok()?;
        self.send(request, &target, deadline).await.ok()
    }

    /// Like [`Self::send`], but returns a 429. This is for a step's own write, which the scheduler
    /// repeats: it has to lower the number of writes in flight first, and must not send the write
    /// again after a cancel.
    pub(crate) async fn send_once(
        &self,
        request: Request<Body>,
        target: &RequestTarget<'_>,
        deadline: Instant,
    ) -> Result<Reply, NoResponse> {
        self.round_trip(request, target, deadline, RequestRole::OfStep, &mut None::<fn(&[u8])>)
            .await
    }

    /// Like [`Self::send`]. `begun` is called with the beginning of the body of a successful
    /// response, while the rest is still on its way.
    pub(crate) async fn exchange(
        &self,
        request: Request<Body>,
        target: &RequestTarget<'_>,
        deadline: Instant,
        begun: impl FnOnce(&[u8]),
    ) -> Result<Reply, NoResponse> {
        self.repeat(request, target, &mut Deadline::fixed(deadline), RequestRole::Other, begun)
            .await
    }

    /// Like [`Self::send`], for the lock itself, which is written without proof that the run holds
    /// it.
    pub(crate) async fn send_for_lock(
        &self,
        request: Request<Body>,
        target: &RequestTarget<'_>,
        deadline: &mut Deadline,
    ) -> Result<Reply, NoResponse> {
        self.repeat(request, target, deadline, RequestRole::OfLock, |_| ()).await
    }

    /// Sends a request, and again after a 429.
    async fn repeat(
        &self,
        mut request: Request<Body>,
        target: &RequestTarget<'_>,
        deadline: &mut Deadline,
        role: RequestRole,
        begun: impl FnOnce(&[u8]),
    ) -> Result<Reply, NoResponse> {
        let mut repeats = Repeats::default();
        let mut begun = Some(begun);
        loop {
            let again = throttle::copy(&request);
            let target =
                RequestTarget { attempt: target.attempt.max(1) + repeats.count, ..*target };

            // Boxed, because the future of every step contains this one several times.
            let reply =
                Box::pin(self.round_trip(request, &target, deadline.at(), role, &mut begun))
                    .await?;

            let Some(again) = again else { return Ok(reply) };
            if reply.blames_conversion()
                || !repeats.wait(reply.status, &reply.headers, deadline).await
            {
                return Ok(reply);
            }
            request = again;
        }
    }

    /// Sends one request and reads its response.
    async fn round_trip(
        &self,
        mut request: Request<Body>,
        target: &RequestTarget<'_>,
        deadline: Instant,
        role: RequestRole,
        begun: &mut Option<impl FnOnce(&[u8])>,
    ) -> Result<Reply, NoResponse> {
        if role != RequestRole::OfLock && !request.method().is_safe() && !self.may_be_written() {
            return Err(NoResponse::Fenced);
        }

        let span = self.span(target, request.uri());
        telemetry::inject(&span, request.headers_mut());
        let audit_id = audit::AuditId::assign(&span, request.headers_mut());
        let counted = metrics::RequestTimer::begin(target.method, &self.label);
        let started = Instant::now();

        let exchange = async {
            let response = self.client.send(request).await.map_err(|error| {
                let obstacle = obstacle::of(&*error);
                let why = self.render(&transport::innermost(&*error));
                if transport::was_not_sent(&*error) {
                    NoResponse::NotSent(obstacle, why)
                } else {
                    NoResponse::Lost(obstacle, why)
                }
            })?;

            let (head, body) = response.into_parts();
            self.learn_time(&head.headers, started);
            let mut begun = begun.take_if(|_| head.status.is_success());

            let body = body.map_frame(|frame| {
                if let Some((begun, data)) = begun.take().zip(frame.data_ref()) {
                    begun(data);
                }
                frame
            });
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
            let body = body.map_err(|error| {
                NoResponse::Lost(obstacle::of(&*error), self.render(&transport::innermost(&*error)))
            })?;
            Ok(Reply { status: head.status, headers: head.headers, body: body.to_bytes() })
        };

        // The span is not entered: nothing logs inside, and entering costs time on every poll.
        let result = tokio::time::timeout_at(deadline, exchange)
            .unwrap_or_else(|_| Err(NoResponse::Silent(started.elapsed())))
            .await;

        counted.ended(status_code(&result));
        if matches!(result, Err(NoResponse::NotSent(..))) {
            audit_id.discard();
        }
        if !span.is_disabled() {
            record(&span, &result, role);
        }

        if let Ok(reply) = &result
            && reply.status == StatusCode::NOT_FOUND
            && !target.kind.is_empty()
            && ApiStatus::subject_of(&reply.body).is_none()
        {
            // For a path that it serves, the API server names the missing object. So the cached
            // discovery of this kind is out of date.
            self.discovery.forget(target.api_version);
        }

        result
    }

    /// Returns the current time by the cluster's clock, for comparisons with timestamps in its
    /// objects. The result is up to a second behind.
    pub(crate) fn now(&self) -> SystemTime {
        self.clock
            .get()
            .map_or_else(SystemTime::now, |clock| clock.stated + clock.arrived.elapsed())
    }

    /// Returns how far the cluster's clock is ahead; `None` if no response has stated its time.
    pub(crate) fn clock_offset(&self) -> Option<ClockOffset> {
        let clock = self.clock.get()?;
        let arrived = SystemTime::now() - clock.arrived.elapsed();
        Some(ClockOffset::of(clock.stated, arrived, clock.round_trip))
    }

    fn learn_time(&self, headers: &HeaderMap, sent: Instant) {
        if self.clock.get().is_none()
            && let Some(stated) = parse_date(headers)
        {
            let arrived = Instant::now();
            self.clock.get_or_init(|| ClockReading { stated, arrived, round_trip: arrived - sent });
        }
    }

    /// Creates the span of a request to `path`.
    pub(crate) fn span(&self, target: &RequestTarget<'_>, path: &http::Uri) -> Span {
        tracing::debug_span!(
            "request",
            { common::OTEL_NAME } = format_args!("{target} on {}", self.name),
            { common::OTEL_KIND } = "client",
            { common::OTEL_STATUS_CODE } = Empty,
            { common::OTEL_STATUS_DESCRIPTION } = Empty,
            { common::ERROR_TYPE } = Empty,
            { common::SERVER_ADDRESS } = self.place.0,
            { common::SERVER_PORT } = i64::from(self.place.1),
            { attributes::URL } = format_args!("{}{path}", self.server),
            { attributes::METHOD } = attributes::method(target.method),
            { attributes::STATUS_CODE } = Empty,
            { attributes::RESEND_COUNT } =
                target.attempt.checked_sub(1).filter(|again| *again > 0).map(i64::from),
            { attributes::CLUSTER } = self.name,
            { attributes::API_VERSION } = attributes::non_empty(target.api_version),
            { attributes::OBJECT_KIND } = attributes::non_empty(target.kind),
            { attributes::NAMESPACE } = attributes::non_empty(target.namespace),
            { attributes::OBJECT_NAME } = attributes::non_empty(target.name),
            { attributes::AUDIT_ID } = Empty,
            { attributes::FLOW_SCHEMA } = Empty,
            { attributes::PRIORITY_LEVEL } = Empty,
        )
    }

    /// Reports whether `resource_version` was written after the first connection; `None` if that is
    /// unknown.
    pub(crate) fn is_since_baseline(&self, resource_version: &str) -> Option<bool> {
        Some(resource_version.parse::<u64>().ok()? > self.baseline?)
    }
}

/// Completes a request with a JSON body.
pub(crate) fn with_json(
    request: http::request::Builder,
    content_type: &str,
    body: &Value,
) -> http::Result<Request<Body>> {
    request
        .header(header::CONTENT_TYPE, content_type)
        .body(Body::from(body.to_string().into_bytes()))
}

/// Returns the time in the `Date` header of a response.
fn parse_date(headers: &HeaderMap) -> Option<SystemTime> {
    httpdate::parse_http_date(headers.get(header::DATE)?.to_str().ok()?).ok()
}

/// Returns the status code of a request, or the reason why there is none.
fn status_code(result: &Result<Reply, NoResponse>) -> Result<u16, &'static str> {
    match result {
        Ok(reply) => Ok(reply.status.as_u16()),
        Err(NoResponse::Fenced | NoResponse::NotSent(..)) => Err("not_sent"),
        Err(NoResponse::Lost(..)) => Err("lost"),
        Err(NoResponse::Silent(_)) => Err("timeout"),
    }
}

fn record(span: &Span, result: &Result<Reply, NoResponse>, role: RequestRole) {
    let error = match result {
        Ok(reply) => {
            span.record(attributes::STATUS_CODE, i64::from(reply.status.as_u16()));
            if !reply.status.is_success() {
                // These headers identify the flow schema and priority level that throttled the
                // request.
                span.record(attributes::FLOW_SCHEMA, uid(&reply.headers, FLOW_SCHEMA));
                span.record(attributes::PRIORITY_LEVEL, uid(&reply.headers, PRIORITY_LEVEL));
            }
            (!reply.status.is_success()).then(|| reply.status.as_str())
        }
        Err(_) => status_code(result).err(),
    };

    match role {
        RequestRole::OfStep => errors::call_ended(span, error),
        RequestRole::OfLock | RequestRole::Other => _ = span.record(common::ERROR_TYPE, error),
    }
}

/// Returns host and port of an API server.
fn place(url: &http::Uri) -> (String, u16) {
    let by_scheme = if url.scheme_str() == Some("http") { 80 } else { 443 };
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    (host.to_owned(), url.port_u16().unwrap_or(by_scheme))
}

/// Returns the attribute of a cluster in metrics. Only contexts of the executor's own kubeconfig
/// are named, since they are a closed set. Names from requests would make the number of label
/// values unbounded.
fn label(known_as: Option<&str>) -> KeyValue {
    // An `Arc`, because every request clones it.
    let name: Arc<str> = known_as.unwrap_or("(of a request)").into();
    KeyValue::new(attributes::CLUSTER, StringValue::from(name))
}

/// Reports whether the request may succeed on a new connection or with another version of HTTP.
fn is_worth_retrying(why: &NoResponse) -> bool {
    match why {
        NoResponse::Lost(Obstacle::Timeout, _) => true,
        NoResponse::Lost(obstacle, _) | NoResponse::NotSent(obstacle, _) => !obstacle.stays(),
        NoResponse::Fenced | NoResponse::Silent(_) => false,
    }
}

/// Returns the URL without user name and password.
pub(crate) fn without_credentials(url: &http::Uri) -> String {
    let host = url.host().unwrap_or_default();
    let port = url.port().map_or_else(String::new, |port| format!(":{port}"));
    let path = url.path().trim_end_matches('/');
    format!("{}://{host}{port}{path}", url.scheme_str().unwrap_or("https"))
}

/// Returns the warnings of a response (RFC 9111 section 5.5, in the form that Kubernetes uses:
/// `299 - "text"`).
pub(crate) fn warnings(headers: &HeaderMap) -> Vec<Unmasked> {
    let values =
        headers.get_all(header::WARNING).into_iter().filter_map(|value| value.to_str().ok());
    values
        .map(|value| match value.split_once('"').and_then(|(_, rest)| rest.rsplit_once('"')) {
            Some((text, _)) => text.replace("\\\"", "\"").replace("\\\\", "\\").into(),
            None => value.into(),
        })
        .collect()
}

/// Returns the UID in a response header, if it is valid.
fn uid<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok().filter(|uid| {
        (1..=64).contains(&uid.len()) && uid.chars().all(|c| c.is_ascii_hexdigit() || c == '-')
    })
}

#[cfg(test)]
mod tests {
    use http::{HeaderValue, Method};
    use tokio::time::Duration;

    use super::*;

    #[test]
    fn warnings_are_unquoted() {
        let mut headers = HeaderMap::new();
        headers.append(
            header::WARNING,
            HeaderValue::from_static("299 - \"unknown field \\\"spec.x\\\"\""),
        );
        headers.append(header::WARNING, HeaderValue::from_static("299 - \"deprecated\""));
        assert_eq!(warnings(&headers), ["unknown field \"spec.x\"".into(), "deprecated".into()]);
    }

    /// Writes are refused at once, and reads are still sent.
    #[tokio::test]
    async fn nothing_that_writes_is_sent_once_the_fence_is_shut() {
        // Nothing listens on this port, so a request that is sent fails as not sent.
        let kubeconfig = r#"{
            "clusters": [{"name": "c", "cluster": {"server": "http://127.0.0.1:1"}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
            "users": [{"name": "c"}],
            "current-context": "c"
        }"#;
        let cluster_config = access::Access::default()
            .cluster_config("c", &access::AccessSource::Kubeconfig(kubeconfig.into()))
            .await
            .unwrap();
        let cluster = Connection::unproven("c", cluster_config, Arc::default()).unwrap();
        let send = async |method: Method| {
            let request =
                Request::builder().method(method).uri("/api/v1/x").body(Body::empty()).unwrap();
            cluster
                .send(request, &RequestTarget::default(), Instant::now() + Duration::from_secs(10))
                .await
                .map(|_| ())
        };
        let fence = Arc::new(Fence::open_until(fence::now() + Duration::from_secs(60)));
        cluster.guard_with(fence.clone());
        assert!(matches!(send(Method::PATCH).await, Err(NoResponse::NotSent(..))));
        fence.shut();
        for method in [Method::PATCH, Method::DELETE, Method::POST, Method::PUT] {
            assert!(matches!(send(method).await, Err(NoResponse::Fenced)));
        }
        assert!(matches!(send(Method::GET).await, Err(NoResponse::NotSent(..))));
    }

    #[test]
    fn url_is_shown_without_credentials() {
        let url = "https://user:canary@host:6443/k8s/clusters/c-1/".parse().unwrap();
        assert_eq!(without_credentials(&url), "https://host:6443/k8s/clusters/c-1");
    }
}
