//! The proxy's interface for tests.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::bail;
use bytes::Bytes;
use tokio::{net::TcpListener, sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use super::{
    body,
    log::Seen,
    memory::Network,
    rule::{Canned, Rule},
    server,
    upstream::{ApiServer, Identity, Upstream},
};
use crate::{
    sandbox::{Cluster, Credential, Kubeconfig, certs::Authority},
    scripted::ScriptedCluster,
};

/// Token of callers whose requests are forwarded with an administrator's credentials.
const TOKEN: &str = "shown-to-the-proxy";

const PROTOCOLS: &[&str] = &["h2", "http/1.1"];

/// Treatment of new connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AcceptMode {
    /// They are served.
    Open,
    /// They are accepted and closed at once, so that attempts can be counted.
    Slammed,
    /// They are accepted and never answered.
    Mute,
    /// They are refused, since the proxy does not listen.
    Closed,
}

/// State that connections and the test share.
pub(super) struct Shared {
    pub(super) upstream: Upstream,
    pub(super) state: Mutex<State>,
    /// Notified whenever `state` changes.
    pub(super) changed: watch::Sender<()>,
    pub(super) accept_mode: watch::Sender<AcceptMode>,
    /// Cancelled when the proxy is dropped.
    pub(super) dropped: CancellationToken,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) rules: Vec<Rule>,
    pub(super) seen: Vec<Seen>,
    /// Requests about locks, if they are recorded apart from `seen`.
    pub(super) about_locks: Option<Vec<Seen>>,
    pub(super) dials: usize,
    pub(super) abandoned: usize,
    pub(super) in_flight: usize,
    pub(super) peak: usize,
    /// Cut all at once by [`Proxy::cut`].
    pub(super) connections: CancellationToken,
}

impl Shared {
    fn new(upstream: Upstream) -> Arc<Self> {
        Arc::new(Self {
            upstream,
            state: Mutex::default(),
            changed: watch::Sender::new(()),
            accept_mode: watch::Sender::new(AcceptMode::Open),
            dropped: CancellationToken::new(),
        })
    }

    /// Counts a connection, and returns the token that cuts it.
    pub(super) fn dialled(&self) -> CancellationToken {
        self.change(|state| {
            state.dials += 1;
            state.connections.child_token()
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state());
        self.changed.send_replace(());
        result
    }
}

/// A proxy in front of one cluster, until this value is dropped. It runs in the runtime of the test
/// that starts it.
pub struct Proxy {
    shared: Arc<Shared>,
    authority: Authority,
    /// Its host and port.
    address: String,
    cluster: String,
}

impl Proxy {
    /// Starts a proxy that forwards requests with an administrator's credentials.
    pub async fn before(cluster: &Cluster) -> anyhow::Result<Self> {
        Self::before_real(cluster, Identity::Administrator).await
    }

    /// Starts a proxy that forwards the caller's own token.
    pub async fn with_callers_token(cluster: &Cluster) -> anyhow::Result<Self> {
        Self::before_real(cluster, Identity::Caller).await
    }

    /// Starts a proxy on loopback that supports only HTTP/1.1.
    pub async fn http1(cluster: &ScriptedCluster) -> anyhow::Result<Self> {
        Self::listen(cluster.name(), Upstream::Scripted(cluster.clone()), &["http/1.1"]).await
    }

    /// Starts a proxy on loopback for a scripted cluster, so that other processes can reach it.
    pub async fn before_scripted(cluster: &ScriptedCluster) -> anyhow::Result<Self> {
        Self::listen(cluster.name(), Upstream::Scripted(cluster.clone()), PROTOCOLS).await
    }

    /// Starts a proxy for a scripted cluster that only executors on `network` can reach.
    pub fn in_memory(network: &Network, cluster: &ScriptedCluster) -> anyhow::Result<Self> {
        let shared = Shared::new(Upstream::Scripted(cluster.clone()));
        let address = network.add(cluster.name(), &shared);
        let authority = Authority::new("proxy-ca")?;
        Ok(Self { shared, authority, address, cluster: cluster.name().to_owned() })
    }

    async fn before_real(cluster: &Cluster, identity: Identity) -> anyhow::Result<Self> {
        let server = ApiServer::new(cluster, identity).await?;
        Self::listen(cluster.name(), Upstream::Real(Box::new(server)), PROTOCOLS).await
    }

    async fn listen(cluster: &str, upstream: Upstream, protocols: &[&str]) -> anyhow::Result<Self> {
        let authority = Authority::new("proxy-ca")?;
        let acceptor =
            server::acceptor(&authority.server(&["127.0.0.1", "localhost"])?, protocols)?;
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let address = listener.local_addr()?;

        let shared = Shared::new(upstream);
        let accepting = server::accept(shared.clone(), listener, address, acceptor);
        tokio::spawn(shared.dropped.clone().run_until_cancelled_owned(accepting));
        Ok(Self { shared, authority, address: address.to_string(), cluster: cluster.to_owned() })
    }

    /// Returns the scripted cluster behind it.
    ///
    /// # Panics
    ///
    /// If the cluster is a real one.
    #[track_caller]
    pub fn scripted(&self) -> &ScriptedCluster {
        match &self.shared.upstream {
            Upstream::Scripted(cluster) => cluster,
            Upstream::Real(_) => panic!("{} is a real cluster", self.cluster),
        }
    }

    /// Sends a request of the test itself to the cluster. No rule applies, and it is not recorded.
    pub async fn bypass(&self, request: http::Request<Bytes>) -> Canned {
        let (head, body) = request.into_parts();
        self.shared.upstream.send(&Seen::new(head, body)).await
    }

    /// Returns a client whose requests [bypass](Self::bypass) the proxy.
    pub(crate) fn bypass_client(&self) -> kube::Client {
        let shared = self.shared.clone();
        let service = tower::service_fn(move |request: http::Request<kube::client::Body>| {
            let shared = shared.clone();
            async move {
                let (head, body) = request.into_parts();
                let seen = Seen::new(head, body.collect_bytes().await?);
                Ok::<_, kube::Error>(shared.upstream.send(&seen).await.into_response(body::whole))
            }
        });
        kube::Client::new(service, "default")
    }

    /// Records the requests [about locks](Seen::is_about_a_lock) apart, so that all others that are
    /// seen and counted belong to the plan. Rules and cuts still hit them.
    #[must_use]
    pub fn with_locks_apart(self) -> Self {
        self.shared.change(|state| state.about_locks = Some(Vec::new()));
        self
    }

    /// Returns the requests that were [recorded apart](Self::with_locks_apart).
    pub fn about_locks(&self) -> Vec<Seen> {
        self.shared.state().about_locks.clone().unwrap_or_default()
    }

    /// Returns its URL.
    pub fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Returns the certificate of the authority that issued its own, as PEM.
    pub fn authority(&self) -> &str {
        self.authority.certificate()
    }

    /// Returns a kubeconfig for access through the proxy. The context has the cluster's name.
    pub fn kubeconfig(&self) -> Kubeconfig {
        self.kubeconfig_with_token(TOKEN)
    }

    /// Returns the same kubeconfig with another token.
    pub fn kubeconfig_with_token(&self, token: &str) -> Kubeconfig {
        let credential = Credential::Token(token.to_owned());
        Kubeconfig::new().context(&self.cluster, &self.url(), self.authority(), credential)
    }

    /// Adds a rule after the existing ones.
    pub fn add(&self, rule: Rule) {
        self.shared.change(|state| state.rules.push(rule));
    }

    /// Removes all rules, so that all requests are forwarded.
    pub fn clear(&self) {
        self.shared.change(|state| state.rules.clear());
    }

    /// Returns all requests so far, in the order of arrival.
    pub fn seen(&self) -> Vec<Seen> {
        self.shared.state().seen.clone()
    }

    /// Returns the number of requests that match `wanted`.
    pub fn count(&self, wanted: impl Fn(&Seen) -> bool) -> usize {
        self.shared.state().seen.iter().filter(|seen| wanted(seen)).count()
    }

    /// Returns the number of server-side applies to paths that end with `end`.
    pub fn applies(&self, end: &str) -> usize {
        self.count(|seen| seen.is_apply_of(end))
    }

    /// Returns the number of connections that were accepted, served or not.
    pub fn dials(&self) -> usize {
        self.shared.state().dials
    }

    /// Returns the number of connections that callers have closed after they were met with
    /// [silence](Self::mute).
    pub fn abandoned(&self) -> usize {
        self.shared.state().abandoned
    }

    /// Resets the recorded requests, connections and peak, but not the rules.
    pub fn forget(&self) {
        self.shared.change(|state| {
            state.seen.clear();
            state.about_locks.iter_mut().for_each(Vec::clear);
            state.dials = 0;
            state.abandoned = 0;
            state.peak = state.in_flight;
        });
    }

    /// Returns the number of requests in flight.
    pub fn in_flight(&self) -> usize {
        self.shared.state().in_flight
    }

    /// Returns the highest number of requests in flight at once.
    pub fn peak_in_flight(&self) -> usize {
        self.shared.state().peak
    }

    /// Waits until `number` requests that match `wanted` have arrived.
    pub async fn wait_for(
        &self,
        number: usize,
        wanted: impl Fn(&Seen) -> bool,
    ) -> anyhow::Result<()> {
        /// Generous, for a busy machine.
        const LIMIT: Duration = Duration::from_secs(120);
        let mut changed = self.shared.changed.subscribe();
        let deadline = Instant::now() + LIMIT;
        while self.count(&wanted) < number {
            let waited = tokio::time::timeout_at(deadline, changed.changed()).await;
            if !matches!(waited, Ok(Ok(()))) {
                let paths: Vec<_> = self
                    .seen()
                    .iter()
                    .map(|seen| format!("{} {}", seen.method, seen.path))
                    .collect();
                bail!(
                    "fewer than {number} such requests reached the proxy within {LIMIT:?}; it \
                     received {paths:?}"
                );
            }
        }
        Ok(())
    }

    /// Closes all open connections.
    pub fn cut(&self) {
        self.shared.change(|state| std::mem::take(&mut state.connections)).cancel();
    }

    /// Serves new connections again.
    pub fn open(&self) {
        self.shared.accept_mode.send_replace(AcceptMode::Open);
    }

    /// Closes new connections as soon as they are accepted, so that they are still counted.
    pub fn slam(&self) {
        self.shared.accept_mode.send_replace(AcceptMode::Slammed);
    }

    /// Accepts new connections and never answers on them.
    pub fn mute(&self) {
        self.shared.accept_mode.send_replace(AcceptMode::Mute);
    }

    /// Stops listening, so that the kernel refuses new connections.
    pub fn close(&self) {
        self.shared.accept_mode.send_replace(AcceptMode::Closed);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.dropped.cancel();

        if let Upstream::Scripted(cluster) = &self.shared.upstream
            && !std::thread::panicking()
        {
            cluster.assert_supported();
        }
    }
}
