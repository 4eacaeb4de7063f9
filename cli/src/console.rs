//! The console: the pages of reports, live, and pages of what the clusters record.
//!
//! It is a client of the API with no rights of its own. The [`guard`] admits a request, a
//! [`viewer`] makes the calls for its page, and [`readings`] let all tabs of a user share them.

mod controls;
mod deployment;
mod guard;
mod lists;
mod moment;
mod overview;
mod problem;
mod readings;
mod response;
mod rollout;
mod run;
mod steering;
mod viewer;

use std::{
    collections::BTreeSet, convert::Infallible, io, net::SocketAddr, sync::Arc, time::Duration,
};

use http::{HeaderValue, Method, StatusCode};
use parking_lot::Mutex;
use switchyard_service::{
    http1::{self, Request, Response},
    peers::Peers,
};
use tokio::{net::TcpListener, time::timeout};
use tokio_util::task::TaskTracker;

pub(crate) use self::guard::Login;
use self::{
    guard::{Admission, Guard},
    problem::Problem,
    response::Frame,
    steering::Order,
    viewer::{Source, Viewer},
};
use crate::{
    args::ConsoleFlags,
    client::connect::Executor,
    output::html::{
        address::Address,
        page::{Live, Page},
    },
};

/// The address if none is given. Bookmarks need one that stays the same.
const LISTEN: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 7003);
/// Maximum number of open connections. A browser opens several ahead of its requests.
const CONNECTIONS: usize = 256;
/// Time after which the executor counts as lost. A page has to say so within five seconds.
const EXECUTOR_LIMIT: Duration = Duration::from_millis(2500);
/// Pause between two searches for readings that nobody looks at any more.
const SWEEP: Duration = Duration::from_secs(30);

pub(crate) struct Settings {
    pub(crate) flags: ConsoleFlags,
    pub(crate) login: Login,
    /// The clusters that are shown; empty for all that the executor has.
    pub(crate) contexts: Vec<String>,
    /// The namespace that is shown; empty for all.
    pub(crate) namespace: String,
}

pub(crate) struct Console {
    flags: ConsoleFlags,
    peers: Peers,
    guard: Guard,
    source: Arc<Source>,
    /// Tells the person who has started the console the URL with the next code.
    announce: Box<dyn Fn(&str) + Send + Sync>,
    /// The orders in progress. A browser that disconnects does not cut one short.
    orders: TaskTracker,
    /// The rollouts that an order has made go on.
    continued: Mutex<BTreeSet<String>>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ListenError {
    #[error(
        "{flag} {wanted}: the console has no login of its own, and so listens only on loopback; \
         for a team, put an authenticating proxy before it and give --proxy-url"
    )]
    BeyondLoopback { flag: &'static str, wanted: SocketAddr },
    #[error("cannot listen on {wanted}: {error}; choose another address with {flag}")]
    Bind { flag: &'static str, wanted: SocketAddr, error: io::Error },
}

/// Opens the port of a console. Without an address, that is the usual port, or any if another
/// program has it. `flag` names the address in errors.
pub(crate) async fn listen(
    address: Option<SocketAddr>,
    flag: &'static str,
    flags: &ConsoleFlags,
) -> Result<TcpListener, ListenError> {
    let wanted = address.unwrap_or(LISTEN);
    if !wanted.ip().is_loopback() && flags.proxy_url.is_none() {
        return Err(ListenError::BeyondLoopback { flag, wanted });
    }

    // A proxy would not find the console on another port.
    let may_move = address.is_none() && flags.proxy_url.is_none();
    let bound = match TcpListener::bind(wanted).await {
        Err(error) if may_move && error.kind() == io::ErrorKind::AddrInUse => {
            TcpListener::bind((wanted.ip(), 0)).await
        }
        bound => bound,
    };
    bound.map_err(|error| ListenError::Bind { flag, wanted, error })
}

impl Console {
    /// `address` is that of the listener which [`serve`](Self::serve) will get.
    pub(crate) fn new(
        executor: &Executor,
        settings: Settings,
        address: SocketAddr,
        announce: impl Fn(&str) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let Settings { flags, login, contexts, namespace } = settings;
        let peers = match login {
            // Browsers send the cookie to every port of loopback, so another user could get it. A
            // system that cannot tell who connects relies on the code alone.
            Login::Code => Peers::own_user().unwrap_or(Peers::All),
            Login::Token => Peers::All,
        };
        Arc::new(Self {
            peers,
            guard: Guard::new(address, flags.proxy_url.clone(), login),
            flags,
            source: Arc::new(Source::new(executor, contexts, namespace)),
            announce: Box::new(announce),
            orders: TaskTracker::new(),
            continued: Mutex::default(),
        })
    }

    /// Returns the URL to open, with the one-time code if there is one.
    pub(crate) fn url(&self) -> String {
        self.guard.url()
    }

    /// Serves for as long as it is polled.
    pub(crate) async fn serve(self: Arc<Self>, listener: TcpListener) -> Infallible {
        let peers = self.peers;
        let source = self.source.clone();
        let sweeping = async {
            loop {
                tokio::time::sleep(SWEEP).await;
                source.sweep();
            }
        };
        let respond = move |request, _| {
            let console = self.clone();
            async move { response::guarded(console.respond(request).await) }
        };

        tokio::select! {
            never = http1::serve_up_to(listener, peers, CONNECTIONS, respond) => never,
            never = sweeping => never,
        }
    }

    /// Waits for the orders in progress, and returns the ids of the rollouts that an order has made
    /// go on.
    pub(crate) async fn continued_rollouts(&self) -> BTreeSet<String> {
        self.orders.close();
        self.orders.wait().await;
        self.continued.lock().clone()
    }

    async fn respond(self: Arc<Self>, request: Request) -> Response {
        let uri = request.uri();
        let address = Address::parse(uri.path(), uri.query().unwrap_or_default());
        let code = address.get("code");
        let token = match self.guard.admit(request.method(), request.headers(), code) {
            Err(denial) => return http1::plain(denial.status(), denial.text()),
            Ok(Admission::WithCode { cookie }) => {
                (self.announce)(&self.url());
                return response::redirect(&address.with("code", ""), Some(cookie));
            }
            Ok(Admission::Owner) if !code.is_empty() => {
                return response::redirect(&address.with("code", ""), None);
            }
            Ok(Admission::Owner) => None,
            Ok(Admission::Bearer(token)) => Some(token),
        };

        let path: Vec<_> = address.path.iter().map(String::as_str).collect();
        match (request.method(), &path[..]) {
            (&Method::GET, ["assets", name]) => response::asset(name),
            (&Method::GET, _) => self.show(&address, token, request.headers()).await,
            (&Method::POST, ["rollouts", id]) => self.steer((*id).into(), token, request).await,
            _ => http1::plain(StatusCode::METHOD_NOT_ALLOWED, "This page can only be read."),
        }
    }

    async fn show(
        &self,
        address: &Address,
        token: Option<HeaderValue>,
        headers: &http::HeaderMap,
    ) -> Response {
        let live = Live { address, jaeger: self.flags.jaeger.as_deref() };
        let section = address.path.first().map_or("", String::as_str);
        let frame = |age| Frame { section, age, is_read_only: !self.flags.allow_actions };

        let viewer = timeout(EXECUTOR_LIMIT, self.source.viewer(token)).await;
        match viewer.unwrap_or(Err(Problem::Pending)) {
            Ok(viewer) => {
                let page = self.page(&viewer, live).await;
                frame(viewer.age()).around(page, headers)
            }
            Err(problem) => frame(Duration::ZERO).around(Err(problem), headers),
        }
    }

    async fn page(&self, viewer: &Viewer, live: Live<'_>) -> Result<Page, Problem> {
        let path: Vec<_> = live.address.path.iter().map(String::as_str).collect();
        match path[..] {
            [] => overview::page(viewer, live).await,
            ["deployment"] => deployment::page(viewer, live).await,
            ["runs"] => lists::runs(viewer, live).await,
            ["runs", id] => run::page(viewer, id, live).await,
            ["rollouts"] => lists::rollouts(viewer, live).await,
            ["rollouts", id] => rollout::page(viewer, id, live, self.flags.allow_actions).await,
            _ => Err(Problem::NotFound("the console has no such page".into())),
        }
    }

    async fn steer(
        self: Arc<Self>,
        id: String,
        token: Option<HeaderValue>,
        request: Request,
    ) -> Response {
        if !self.flags.allow_actions {
            let text = "This console only reads. Start it with --allow-actions to steer rollouts.";
            return http1::plain(StatusCode::FORBIDDEN, text);
        }
        let Some(order) = Order::read(request).await else {
            let text = "The form cannot be read. Load the page again, and repeat the action.";
            return http1::plain(StatusCode::BAD_REQUEST, text);
        };

        let console = self.clone();
        let ordering = self.orders.spawn(async move {
            let viewer = console.source.viewer(token).await?;
            let outcome = order.give(&viewer, &id).await?;
            if order.continues_the_rollout() {
                console.continued.lock().insert(id);
            }
            Ok(outcome)
        });

        match ordering.await.unwrap_or_else(|error| Err(Problem::Internal(error.to_string()))) {
            Ok(outcome) => http1::plain(StatusCode::OK, outcome),
            Err(problem) if problem.status().is_server_error() => {
                let text = problem.text() + " The page shows whether the action has taken effect.";
                http1::plain(problem.status(), &text)
            }
            Err(problem) => http1::plain(problem.status(), &problem.text()),
        }
    }
}
