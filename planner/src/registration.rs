//! The HTTP port on which Meshery's adapters register their components. It only writes files, which
//! the registry reads like any other.
//!
//! An adapter repeats a refused request for ten minutes, and then gives up all that would have
//! followed. So what is well-formed and only has no effect is answered with 202.

mod folder;
mod request;

use std::{
    collections::HashSet,
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use http::{HeaderValue, Method, StatusCode, header};
use http_body_util::BodyExt as _;
use switchyard_service::{
    address_pattern::AddressPattern,
    http1::{self, Request, Response, plain},
    peers::Peers,
    program,
};
use tokio::{net::TcpListener, sync::Mutex};

use crate::{problem::quoted, registry::watch::Shared};

/// The route of shipped adapters, that of newer ones, and its deprecated alias.
const ROUTES: [&str; 3] = [
    "/api/meshmodel/components/register",
    "/api/registry/components",
    "/api/meshmodels/components",
];
/// Maximum size of a body. The largest CRDs have about 1.5 MiB, and base64 adds a third.
const MAX_BODY: usize = 4 << 20;
const BODY_LIMIT: Duration = Duration::from_secs(10);
/// Maximum number of requests in one [`PERIOD`]. Istio's adapter sends 2,700 at its start, and
/// sometimes does so twice.
const MAX_REQUESTS: u32 = 10_000;
const PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of log lines in one period.
const MAX_LINES: usize = 50;

/// The flags for registration.
#[derive(Default, clap::Args)]
#[command(next_help_heading = "Registration of adapters")]
pub struct RegisterArgs {
    /// Address on which Meshery's adapters register, in plain HTTP, such as 127.0.0.1:9081. Other
    /// users and other machines can register only with --insecure-listen. Default: none.
    #[arg(
        long,
        env = "SWITCHYARD_REGISTER_LISTEN",
        value_name = "ADDRESS",
        requires = "register_allow"
    )]
    register_listen: Option<SocketAddr>,

    /// Addresses that adapters may register, such as *.meshery.svc:*, separated by commas. Default:
    /// none.
    #[arg(
        long,
        env = "SWITCHYARD_REGISTER_ALLOW",
        value_name = "HOST:PORT",
        value_delimiter = ','
    )]
    register_allow: Vec<AddressPattern>,

    /// Folder in which registrations are kept, and which is read as a part of the registry.
    /// Replicas must share it. Default: `registrations` in the folder of --registry.
    #[arg(long, env = "SWITCHYARD_REGISTER_FOLDER", value_name = "PATH")]
    pub(crate) register_folder: Option<PathBuf>,
}

/// The open port.
pub(crate) struct Endpoint {
    listener: TcpListener,
    peers: Peers,
    allowed: Vec<AddressPattern>,
    pub(crate) folder: PathBuf,
}

/// The status and the text of a response other than a plain success.
struct Declined(StatusCode, String);

struct Registrar {
    allowed: Vec<AddressPattern>,
    folder: PathBuf,
    registry: Shared,
    period: Period,
}

/// The requests and log lines since `began`.
struct Period {
    began: Instant,
    requests: u32,
    logged: HashSet<String>,
}

impl Endpoint {
    /// Returns `None` if registration is off.
    pub(crate) async fn open(
        args: &RegisterArgs,
        registry: Option<&Path>,
        insecure_listen: bool,
    ) -> Result<Option<Self>, program::Error> {
        let Some(address) = args.register_listen else { return Ok(None) };
        let usage = |why: &str| program::Error::usage(format!("--register-listen {address} {why}"));
        if !insecure_listen && !address.ip().to_canonical().is_loopback() {
            return Err(usage(
                "is not loopback: give --insecure-listen, as adapters register in plaintext and \
                 without authentication",
            ));
        }
        let peers = if insecure_listen { Ok(Peers::All) } else { Peers::own_user() };
        let peers = peers.map_err(|why| {
            usage(&format!(
                "cannot tell which user connects ({why}): give --insecure-listen to let every user \
                 of the machine register adapters"
            ))
        })?;

        let folder = args
            .register_folder
            .clone()
            .or_else(|| Some(registry.filter(|path| path.is_dir())?.join("registrations")));
        let folder = folder.ok_or_else(|| {
            usage("needs a folder to write to: give --register-folder, or a folder as --registry")
        })?;
        folder::lock(&folder).map_err(|error| {
            usage(&format!(
                "cannot write to {}: {error}; name another folder with --register-folder",
                folder.display()
            ))
        })?;
        let unusable = |error| {
            program::Error::failed(format!(
                "could not listen on {address} (--register-listen): {error}"
            ))
        };
        let listener = TcpListener::bind(address).await.map_err(unusable)?;
        let address = listener.local_addr().map_err(unusable)?;
        tracing::info!(%address, folder = %folder.display(), "adapters can register");
        Ok(Some(Self { listener, peers, allowed: args.register_allow.clone(), folder }))
    }

    /// Serves for as long as it is polled.
    pub(crate) async fn serve(self, registry: Shared) -> Infallible {
        let Self { listener, peers, allowed, folder } = self;
        let registrar = Arc::new(Mutex::new(Registrar {
            allowed,
            folder,
            registry,
            period: Period::from(Instant::now()),
        }));
        let respond =
            move |request, peer: SocketAddr| respond(registrar.clone(), request, peer.ip());
        http1::serve(listener, peers, respond).await
    }
}

async fn respond(registrar: Arc<Mutex<Registrar>>, request: Request, peer: IpAddr) -> Response {
    let late = |_| {
        Err(Declined(
            StatusCode::REQUEST_TIMEOUT,
            format!("the body did not arrive within {BODY_LIMIT:?}"),
        ))
    };
    let body = tokio::time::timeout(BODY_LIMIT, body(request)).await.unwrap_or_else(late);
    // One at a time, so that registrations never take more than one processor from planning.
    let mut registrar = registrar.lock_owned().await;
    let response = tokio::task::spawn_blocking(move || registrar.respond(body, peer)).await;
    response.unwrap_or_else(|_| {
        plain(StatusCode::INTERNAL_SERVER_ERROR, "the planner has failed; its log has the cause")
    })
}

async fn body(request: Request) -> Result<Vec<u8>, Declined> {
    let (head, mut body) = request.into_parts();
    let mut bytes = Vec::new();
    // It is read to its end in any case, or the client would see a reset in place of the refusal.
    while let Some(frame) = body.frame().await {
        let frame = frame
            .map_err(|_| Declined(StatusCode::BAD_REQUEST, "the body is incomplete".into()))?;
        if let Some(data) = frame.data_ref().filter(|_| bytes.len() <= MAX_BODY) {
            bytes.extend_from_slice(data);
        }
    }
    // A MESHERY_SERVER that ends with a slash doubles the first one.
    if !ROUTES.iter().any(|route| route[1..] == *head.uri.path().trim_matches('/')) {
        Err(Declined(
            StatusCode::NOT_FOUND,
            format!("this port only takes registrations, at {} and {}", ROUTES[0], ROUTES[1]),
        ))
    } else if head.method != Method::POST {
        Err(Declined(
            StatusCode::METHOD_NOT_ALLOWED,
            "only POST is supported; `switchyard registry list` shows what is registered".into(),
        ))
    } else if head.headers.contains_key(header::ORIGIN) {
        Err(Declined(StatusCode::FORBIDDEN, "web pages may not register adapters".into()))
    } else if bytes.len() > MAX_BODY {
        Err(Declined(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the body exceeds {} MiB; leave the component's schema out", MAX_BODY >> 20),
        ))
    } else {
        Ok(bytes)
    }
}

impl Registrar {
    fn respond(&mut self, body: Result<Vec<u8>, Declined>, peer: IpAddr) -> Response {
        let wait = self.period.count(Instant::now());
        let too_many = |_| {
            Err(Declined(
                StatusCode::TOO_MANY_REQUESTS,
                format!("there are more than {MAX_REQUESTS} requests a minute; try again later"),
            ))
        };
        let Err(Declined(status, why)) =
            wait.map_or(body, too_many).and_then(|body| self.register(&body, peer))
        else {
            return plain(StatusCode::OK, "registered");
        };
        // Adapters log no response.
        if self.period.is_news(why.clone()) {
            tracing::warn!(%peer, status = status.as_u16(), why, "a registration has no effect");
        }
        let mut response = plain(status, &why);
        response
            .headers_mut()
            .extend(wait.map(|wait| (header::RETRY_AFTER, HeaderValue::from(wait.as_secs() + 1))));
        response
    }

    fn register(&mut self, body: &[u8], peer: IpAddr) -> Result<(), Declined> {
        let sent = request::read(body, peer, &self.allowed)?;
        folder::store(&self.folder, &sent)?;
        let model = &sent.model;
        let address = &sent.registrant.address;
        if self.registry.now().overrides(model) {
            let why = format!(
                "the planner's own configuration decides who deploys model {}, so {address} does \
                 not get it",
                quoted(model)
            );
            return Err(Declined(StatusCode::ACCEPTED, why));
        }
        if self.period.is_news(format!("{model} {address}")) {
            tracing::info!(%peer, model, %address, "an adapter has registered");
        }
        Ok(())
    }
}

impl From<Instant> for Period {
    fn from(began: Instant) -> Self {
        Self { began, requests: 0, logged: HashSet::new() }
    }
}

impl Period {
    /// Counts a request. If it is one too many, returns how long it has to wait.
    fn count(&mut self, now: Instant) -> Option<Duration> {
        if now - self.began >= PERIOD {
            *self = now.into();
        }
        self.requests += 1;
        (self.requests > MAX_REQUESTS).then(|| self.began + PERIOD - now)
    }

    fn is_news(&mut self, line: String) -> bool {
        self.logged.len() < MAX_LINES && self.logged.insert(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Registry;

    #[test]
    fn requests_beyond_the_rate_are_told_when_to_come_back() {
        let start = Instant::now();
        let registry = Shared::new(Registry::builtin());
        let mut registrar = Registrar {
            allowed: Vec::new(),
            folder: PathBuf::new(),
            registry,
            period: start.into(),
        };
        assert!((0..MAX_REQUESTS).all(|_| registrar.period.count(start).is_none()));
        let response = registrar.respond(Ok(Vec::new()), [127, 0, 0, 1].into());
        assert_eq!(
            (response.status().as_u16(), response.headers().contains_key(header::RETRY_AFTER)),
            (429, true)
        );
        assert_eq!(
            [PERIOD / 4, PERIOD].map(|after| registrar.period.count(start + after)),
            [Some(PERIOD * 3 / 4), None]
        );
    }
}
