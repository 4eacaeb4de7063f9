//! Client for adapters: one channel per address, one call at a time (`meshes` contract).
//!
//! This module knows nothing of plans and runs. Two adapters in the field crash on two concurrent
//! calls, go on writing after their caller has left, answer OK for work not done, and fail without
//! a message. So calls to one address wait in line, and the response is only half of the verdict.
//! The other half is a check of the clusters, in `actions::adapter`.

mod dial;
mod greeting;
pub(crate) mod oam;
mod response;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use prost::Message;
use switchyard_proto::{
    meshes::{ProcessOamRequest, ProvisionRequest, mesh_service_client::MeshServiceClient},
    v1::AdapterProtocol,
};
pub(crate) use switchyard_service::address_pattern as allow;
use switchyard_service::{attributes as common, telemetry};
use tokio::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;
use tonic::{
    Code, Request, Status,
    transport::{Channel, ClientTlsConfig},
};
use tracing::{Instrument, field::Empty};

use self::{allow::AddressPattern, dial::Line};
use crate::{clients::addresses::Reach, mask::Unmasked};

/// Time limit for connecting. An address whose packets are dropped never answers at all.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a call that timed out, since adapters go on writing after their caller has left. It
/// takes at most 1/`REST_SHARE` of the next call's time.
const REST_AFTER_TIMEOUT: Duration = Duration::from_secs(30);
const REST_SHARE: u32 = 3;
/// Number of adapters above which unused adapters are forgotten. Requests name adapters, so their
/// number would otherwise be unbounded.
const KNOWN: usize = 1024;
/// Largest request that adapters accept, in bytes: gRPC's default.
const MAX_REQUEST: usize = 4 * 1024 * 1024;
/// User name for the adapter's log.
const USERNAME: &str = "switchyard";
/// Metadata keys for the run and the step that a call belongs to.
const RUN_ID: &str = "switchyard-run-id";
const STEP_ID: &str = "switchyard-step-id";

/// Request to an adapter.
pub(crate) struct AdapterCall<'a> {
    pub(crate) protocol: AdapterProtocol,
    pub(crate) removes: bool,
    /// The component in the design's own shape, as JSON.
    pub(crate) declaration: &'a str,
    /// One per cluster. There is at least one, and none is empty.
    pub(crate) kubeconfigs: &'a [String],
    /// Run and step of the call, by which an adapter can recognize that a call is repeated.
    pub(crate) run_id: &'a str,
    pub(crate) step_id: &'a str,
    pub(crate) deadline: Instant,
    /// Returns the reason if the call must not be made any more. Checked right before the call.
    pub(crate) hindrance: &'a (dyn Fn() -> Option<String> + Sync),
}

/// Reason why a call did not return OK.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// Nothing was sent.
    #[error("no connection to the adapter at {address}: {why}")]
    Unreachable { address: String, why: String },
    #[error(
        "the request to the adapter at {address} has {size} bytes; adapters accept less than \
         {MAX_REQUEST}"
    )]
    TooLarge { address: String, size: usize },
    #[error("the component cannot be converted to the adapter's format")]
    Declaration(#[from] serde_json::Error),
    /// The run ended before the call was made.
    #[error("nothing was sent to the adapter at {address}: {why}")]
    Stopped { address: String, why: String },
    /// The server cannot have understood the request, so nothing was done.
    #[error("the server at {address} is not a gRPC service: {what}")]
    NotGrpc { address: String, what: String },
    /// The adapter implements none of the methods that were tried, so nothing was done.
    #[error(
        "the adapter at {address} does not support provisioning: it does not implement {methods}"
    )]
    NotOffered { address: String, methods: &'static str },
    /// The adapter is busy, and did nothing.
    #[error("the adapter at {address} is busy: {why}")]
    Busy { address: String, why: String },
    /// The adapter reported a failure. It may have done part of the work.
    #[error("the adapter at {address} failed ({code:?}): {why}")]
    Failed { address: String, code: Code, why: String },
    /// The connection ended before the adapter answered. The adapter may go on working.
    #[error("the adapter at {address} did not answer: {why}; it may have acted, and may still act")]
    Lost { address: String, why: String },
    /// The call timed out before the adapter answered. The adapter may go on working.
    #[error(
        "the adapter at {address} did not answer in time: {why}; it may have acted, and may still \
         act"
    )]
    Late { address: String, why: String },
}

impl Error {
    /// Reports whether the adapter may have acted, so that only a check of the clusters shows the
    /// result.
    pub(crate) fn may_have_acted(&self) -> bool {
        match self {
            Self::Failed { .. } | Self::Lost { .. } | Self::Late { .. } => true,
            Self::Unreachable { .. }
            | Self::TooLarge { .. }
            | Self::Declaration(_)
            | Self::NotGrpc { .. }
            | Self::NotOffered { .. }
            | Self::Stopped { .. }
            | Self::Busy { .. } => false,
        }
    }
}

/// The adapters of this process.
#[derive(Default)]
pub(crate) struct Adapters {
    /// `None` means plaintext.
    tls: Option<ClientTlsConfig>,
    /// Adapters that the installation names.
    allowed: Vec<AddressPattern>,
    /// Addresses that all other adapters may have.
    reach: Reach,
    known: Mutex<AdapterCache>,
}

#[derive(Default)]
struct AdapterCache {
    /// By address.
    adapters: BTreeMap<String, Arc<Adapter>>,
    /// By [`place`]: addresses that are spelled differently and mean one adapter share one turn.
    turns: BTreeMap<String, Arc<tokio::sync::Mutex<Unfinished>>>,
}

impl AdapterCache {
    /// Forgets the adapters that nobody uses and that need no pause.
    fn forget(&mut self) {
        self.adapters.retain(|_, adapter| Arc::strong_count(adapter) > 1 || adapter.needs_rest());
        self.turns.retain(|_, turn| Arc::strong_count(turn) > 1);
    }
}

/// Time at which the last call timed out, until another call follows it.
type Unfinished = Option<Instant>;

/// One adapter.
pub(crate) struct Adapter {
    address: String,
    host: String,
    port: u16,
    tls: Option<ClientTlsConfig>,
    reach: Reach,
    /// Held during a turn, so that there is only one call at a time.
    turn: Arc<tokio::sync::Mutex<Unfinished>>,
    /// Only locked by the holder of the turn.
    line: tokio::sync::Mutex<Line>,
    /// Whether the adapter answered UNIMPLEMENTED to Provision.
    only_process_oam: AtomicBool,
}

/// The right to call an adapter, for as long as it is held.
pub(crate) struct AdapterGuard<'a> {
    adapter: &'a Adapter,
    turn: tokio::sync::OwnedMutexGuard<Unfinished>,
    /// A warning that the previous call timed out, and that the adapter may still be working on it.
    pub(crate) note: Option<String>,
}

/// Returns `host:port`. An IPv6 address needs brackets before a port (RFC 3986).
pub(crate) fn address(host: &str, port: u32) -> String {
    let bare = host.contains(':') && !host.starts_with('[');
    if bare { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns the place that an address leads to. All names of this machine's loopback interface are
/// one place. Other names are not resolved.
fn place(host: &str, port: u16) -> String {
    let host = allow::normal(host);
    let is_loopback =
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback());
    let host = if is_loopback { "localhost" } else { &host };
    format!("{host}:{port}")
}

impl Adapters {
    /// Returns a set without known adapters. All adapters are called with these settings.
    pub(crate) fn new(
        tls: Option<ClientTlsConfig>,
        allowed: Vec<AddressPattern>,
        reach: Reach,
    ) -> Self {
        Self { tls, allowed, reach, known: Mutex::default() }
    }

    /// Returns the adapter at `host:port`.
    pub(crate) fn at(&self, host: &str, port: u16) -> Arc<Adapter> {
        let address = address(host, port.into());
        let mut cache = self.known.lock();
        if cache.adapters.len() >= KNOWN && !cache.adapters.contains_key(&address) {
            cache.forget();
        }

        let AdapterCache { adapters, turns } = &mut *cache;
        let adapter = adapters.entry(address.clone()).or_insert_with(|| {
            let named = self.allowed.iter().any(|pattern| pattern.matches(host, port));
            Arc::new(Adapter {
                address,
                host: host.to_owned(),
                port,
                tls: self.tls.clone(),
                reach: if named { Reach::All } else { self.reach },
                turn: turns.entry(place(host, port)).or_default().clone(),
                line: Default::default(),
                only_process_oam: AtomicBool::new(false),
            })
        });
        adapter.clone()
    }
}

impl Adapter {
    /// `host:port`.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Waits until the earlier calls have ended. The holder of the turn may make a call, and nobody
    /// else can meanwhile. `stop` ends the wait.
    pub(crate) async fn turn(
        &self,
        deadline: Instant,
        stop: &CancellationToken,
    ) -> Result<AdapterGuard<'_>, Error> {
        let waited = tokio::select! {
            biased;
            waited = tokio::time::timeout_at(deadline, self.turn.clone().lock_owned()) => waited,
            () = stop.cancelled() => {
                return Err(self.stopped("the run was stopped while it waited for other calls"));
            }
        };
        let mut turn = waited.map_err(|_| {
            let why = "other calls to it did not end in time; nothing was sent".to_owned();
            Error::Busy { address: self.address.clone(), why }
        })?;

        let note = self.rest(&mut turn, deadline, stop).await?;
        Ok(AdapterGuard { adapter: self, turn, note })
    }

    /// Gives an adapter time to finish a call that timed out. Returns a warning about
    /// that call.
    async fn rest(
        &self,
        unfinished: &mut Unfinished,
        deadline: Instant,
        stop: &CancellationToken,
    ) -> Result<Option<String>, Error> {
        let Some(since) = *unfinished else { return Ok(None) };

        let now = Instant::now();
        let until = (since + REST_AFTER_TIMEOUT)
            .min(now + deadline.saturating_duration_since(now) / REST_SHARE);
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(until) => {}
            () = stop.cancelled() => {
                return Err(self.stopped(
                    "the run was stopped while it waited for the previous \
                                         call",
                ));
            }
        }

        *unfinished = None;
        Ok(Some(format!(
            "the previous call to the adapter at {} timed out {:.0?} ago; the adapter may still \
             be working on it",
            self.address,
            since.elapsed()
        )))
    }

    /// Reports whether nobody holds the turn, and the last call timed out only recently.
    fn needs_rest(&self) -> bool {
        let unfinished = self.turn.try_lock();
        unfinished
            .is_ok_and(|since| since.is_some_and(|since| since.elapsed() < REST_AFTER_TIMEOUT))
    }

    fn stopped(&self, why: impl Into<String>) -> Error {
        Error::Stopped { address: self.address.clone(), why: why.into() }
    }

    /// Returns an error if the call must not be made any more.
    fn unhindered(&self, call: &AdapterCall<'_>) -> Result<(), Error> {
        (call.hindrance)().map_or(Ok(()), |why| Err(self.stopped(why)))
    }

    /// Connects if necessary, and makes the call. Connecting takes time, so `hindrance` is checked
    /// again after it.
    async fn attempt(&self, line: &mut Line, call: &AdapterCall<'_>) -> Result<Unmasked, Error> {
        self.unhindered(call)?;
        let channel = line.dial(self, call).await?;
        self.unhindered(call)?;
        self.ask(channel, call).await.map_err(|error| line.explain(self, error))
    }

    async fn ask(&self, channel: Channel, call: &AdapterCall<'_>) -> Result<Unmasked, Error> {
        let provision = match call.protocol {
            AdapterProtocol::ProcessOam => false,
            AdapterProtocol::Provision => true,
            AdapterProtocol::Auto | AdapterProtocol::Unspecified => {
                !self.only_process_oam.load(Ordering::Relaxed)
            }
        };

        if provision {
            let request = ProvisionRequest {
                username: USERNAME.into(),
                delete_op: call.removes,
                declarations: vec![call.declaration.to_owned()],
                kube_configs: call.kubeconfigs.to_vec(),
            };
            let mut client = MeshServiceClient::new(channel.clone());

            let sent = self
                .send("Provision", request, call, async |request| client.provision(request).await)
                .await;
            match sent {
                // Nothing was executed, so the other method may be tried.
                Err(Error::NotOffered { .. }) if call.protocol != AdapterProtocol::Provision => {
                    self.only_process_oam.store(true, Ordering::Relaxed);
                }
                Err(Error::NotOffered { address, .. }) => {
                    return Err(Error::NotOffered { address, methods: "Provision" });
                }
                sent => return Ok(sent?.message.into()),
            }
        }

        let request = ProcessOamRequest {
            username: USERNAME.into(),
            delete_op: call.removes,
            oam_comps: vec![oam::component(call.declaration)?],
            oam_config: oam::configuration(call.declaration)?,
            kube_configs: call.kubeconfigs.to_vec(),
        };
        let mut client = MeshServiceClient::new(channel);

        let sent = self
            .send("ProcessOAM", request, call, async |request| client.process_oam(request).await)
            .await;
        match sent {
            Err(Error::NotOffered { address, .. })
                if call.protocol != AdapterProtocol::ProcessOam =>
            {
                // Another adapter may listen there next time.
                self.only_process_oam.store(false, Ordering::Relaxed);
                Err(Error::NotOffered { address, methods: "Provision and ProcessOAM" })
            }
            sent => Ok(sent?.message.into()),
        }
    }

    /// Sends one request under a span of its own, unless it is larger than adapters accept.
    async fn send<Q: Message, A>(
        &self,
        method: &'static str,
        message: Q,
        call: &AdapterCall<'_>,
        send: impl AsyncFnOnce(Request<Q>) -> Result<tonic::Response<A>, Status>,
    ) -> Result<A, Error> {
        let size = message.encoded_len();
        if size >= MAX_REQUEST {
            return Err(Error::TooLarge { address: self.address.clone(), size });
        }

        let span = tracing::info_span!(
            "adapter",
            { common::OTEL_NAME } = format_args!("meshes.MeshService/{method}"),
            { common::OTEL_KIND } = "client",
            { common::OTEL_STATUS_CODE } = Empty,
            { common::OTEL_STATUS_DESCRIPTION } = Empty,
            { common::ERROR_TYPE } = Empty,
            { common::RPC_SYSTEM } = common::GRPC,
            { common::RPC_SERVICE } = "meshes.MeshService",
            { common::RPC_METHOD } = method,
            { common::RPC_GRPC_STATUS_CODE } = Empty,
            { common::SERVER_ADDRESS } = self.host,
            { common::SERVER_PORT } = i64::from(self.port),
        );

        let mut request = Request::new(message);
        telemetry::inject_metadata(&span, request.metadata_mut());
        for (key, value) in [(RUN_ID, call.run_id), (STEP_ID, call.step_id)] {
            // An id with a control character cannot be sent as metadata, and is left out.
            if let Ok(value) = value.parse() {
                request.metadata_mut().insert(key, value);
            }
        }

        let left = call.deadline.saturating_duration_since(Instant::now());
        request.set_timeout(left);
        // The timeout in the request only asks the adapter to stop. This timeout ends the call even
        // if the adapter hangs.
        let response = tokio::time::timeout(left, send(request)).instrument(span.clone()).await;
        let response = response.unwrap_or_else(|_| {
            Err(Status::deadline_exceeded("no answer within the time of the step"))
        });

        let late = call.deadline <= Instant::now();
        let code =
            response.as_ref().map_or_else(|status| response::code(status, late), |_| Code::Ok);
        span.record(common::RPC_GRPC_STATUS_CODE, code as i32);
        // Finding out that the adapter does not implement Provision is not an error.
        let is_expected = code == Code::Unimplemented
            && method == "Provision"
            && call.protocol != AdapterProtocol::Provision;
        let error = (code != Code::Ok && !is_expected).then(|| (code as i32).to_string());
        crate::telemetry::errors::call_ended(&span, error.as_deref());

        response
            .map(tonic::Response::into_inner)
            .map_err(|status| response::judge(self, &status, call, late))
    }
}

impl AdapterGuard<'_> {
    /// Makes one call and ends the turn. Returns the adapter's own message.
    pub(crate) async fn call(self, call: &AdapterCall<'_>) -> Result<Unmasked, Error> {
        let Self { adapter, mut turn, .. } = self;
        let began = Instant::now();
        let mut line = adapter.line.lock().await;

        let was_open = line.is_open();
        let mut result = adapter.attempt(&mut line, call).await;
        if was_open && matches!(result, Err(Error::Unreachable { .. })) {
            // The adapter has closed the connection since the last call, and may be back. Nothing
            // was sent, so try once more.
            line.close();
            result = adapter.attempt(&mut line, call).await;
        }

        let has_no_response = matches!(result, Err(Error::Lost { .. } | Error::Late { .. }));
        if has_no_response
            || matches!(result, Err(Error::Unreachable { .. } | Error::NotGrpc { .. }))
        {
            // A broken channel is not used for the next call.
            line.close();
        }

        // An adapter that has used up nearly all of the time may still be working, whether the
        // executor's timeout or its own fired first. An adapter that broke off earlier is not.
        if has_no_response && began.elapsed() >= (call.deadline - began) * 9 / 10 {
            *turn = Some(Instant::now());
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_one_adapter_and_ipv6_has_brackets() {
        let adapters = Adapters::default();
        assert!(Arc::ptr_eq(&adapters.at("mesh", 10000), &adapters.at("mesh", 10000)));
        assert_eq!(adapters.at("::1", 10000).address(), "[::1]:10000");
        assert_eq!(adapters.at("[::1]", 10000).address(), "[::1]:10000");
    }

    #[test]
    fn addresses_of_one_place_have_one_turn() {
        let adapters = Adapters::default();
        let share = |a: &str, b: &str| {
            Arc::ptr_eq(&adapters.at(a, 10000).turn, &adapters.at(b, 10000).turn)
        };
        for other in ["127.0.0.1", "[::1]", "::1", "LocalHost.", "127.0.0.2", "::ffff:127.0.0.1"] {
            assert!(share("localhost", other), "{other}");
        }
        assert!(share("Mesh.example.", "mesh.example"));
        assert!(!share("localhost", "mesh.example"));
        assert!(!Arc::ptr_eq(&adapters.at("localhost", 1).turn, &adapters.at("localhost", 2).turn));
    }

    #[test]
    fn adapters_that_nobody_uses_are_forgotten_when_there_are_many() {
        let adapters = Adapters::default();
        let used = adapters.at("used", 1);
        *adapters.at("resting", 1).turn.try_lock().unwrap() = Some(Instant::now());
        (0..4 * KNOWN).for_each(|ix| drop(adapters.at(&format!("mesh{ix}"), 1)));
        let known = adapters.known.lock();
        assert!(
            known.adapters.len() <= KNOWN + 2 && known.turns.len() <= KNOWN + 2,
            "{}",
            known.adapters.len()
        );
        assert!(Arc::ptr_eq(&known.adapters["used:1"], &used));
        assert!(known.turns["resting:1"].try_lock().unwrap().is_some());
    }

    fn call<'a>(hindrance: &'a (dyn Fn() -> Option<String> + Sync)) -> AdapterCall<'a> {
        AdapterCall {
            protocol: AdapterProtocol::Auto,
            removes: false,
            declaration: "{}",
            kubeconfigs: &[],
            run_id: "",
            step_id: "",
            deadline: Instant::now() + Duration::from_secs(10),
            hindrance,
        }
    }

    #[tokio::test]
    async fn run_that_is_stopped_during_the_dial_calls_nobody() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let adapter = Adapters::default().at("127.0.0.1", listener.local_addr().unwrap().port());
        let looks = std::sync::atomic::AtomicUsize::new(0);
        let after_the_dial =
            || (looks.fetch_add(1, Ordering::Relaxed) > 0).then(|| "stopped".to_owned());
        let call = call(&after_the_dial);
        let turn = adapter.turn(call.deadline, &CancellationToken::new()).await.unwrap();
        assert!(matches!(turn.call(&call).await, Err(Error::Stopped { .. })));
    }

    #[tokio::test]
    async fn adapter_of_a_request_is_at_no_private_address_unless_the_installation_names_it() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        let named = vec![format!("127.0.0.1:{port}").parse().unwrap()];
        let call = call(&|| None);
        let ask = async |adapter: Arc<Adapter>| {
            let turn = adapter.turn(call.deadline, &CancellationToken::new()).await.unwrap();
            turn.call(&call).await
        };
        let adapters = Adapters::new(None, Vec::new(), Reach::Public);
        for host in ["127.0.0.1", "localhost", "::1", "[::1]", "127.1"] {
            let Err(Error::Unreachable { why, .. }) = ask(adapters.at(host, port)).await else {
                panic!("{host}")
            };
            assert_eq!(why, "this address is not allowed (--deny-private-addresses)", "{host}");
        }
        assert!(listener.accept().is_err());

        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        tokio::select! {
            // On a busy machine, the call may have timed out by the time that this is polled.
            biased;
            accepted = listener.accept() => drop(accepted.unwrap()),
            _ = ask(Adapters::new(None, named, Reach::Public).at("127.0.0.1", port)) => {
                panic!("the call has ended without a connection")
            }
        }
    }
}
