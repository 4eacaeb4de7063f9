//! Authentication and permissions, against a mock of the review APIs.

use std::{
    convert::Infallible,
    fs, io,
    net::SocketAddr,
    sync::{Arc, Mutex, Once},
    task::{Context, Poll},
    time::{Duration, SystemTime},
};

use crate::support;
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use bytes::Bytes;
use clap::Parser as _;
use futures::future::{Ready, join_all, ready};
use http::{Method, Request, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair,
    SanType,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use switchyard_service::{
    Shutdown, attributes,
    auth::{Auth, AuthArgs, Error, Identity, Permission, Verb},
    config::ServeArgs,
    serve::Server,
    status::reason_and_message,
};
use tempfile::TempDir;
use tokio::{net::TcpListener, sync::watch};
use tokio_rustls::TlsAcceptor;
use tonic::{
    Code, Status,
    body::Body,
    server::NamedService,
    transport::{self, Certificate, Channel, ClientTlsConfig},
};
use tonic_types::StatusExt as _;
use tower::{Service, ServiceExt as _};

const WHO: &str = "/test.Echo/Who";
const PAGE: &str = "https://deploy.example.com";
/// Part of every token, the server's own included.
const SECRET: &str = "canary";

/// The log of all tests, at level TRACE.
static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Log;

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn log() -> String {
    String::from_utf8(LOG.lock().unwrap().clone()).unwrap()
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Mode {
    #[default]
    Working,
    Revoked,
    /// Answers with this status code and the text of the request.
    Echoing(u16),
    Disconnecting,
    /// Answers the next request with 429.
    ThrottlingOnce,
    /// An authorizer is down.
    Failing,
    /// Accepts only the renewed token of the server.
    Renewed,
}

/// Mock of the review APIs. It accepts tokens `canary-NAME`, and allows everything on the cluster
/// `east`.
#[derive(Default)]
struct Reviews {
    mode: Mutex<Mode>,
    /// The `spec` of each request.
    asked: watch::Sender<Vec<Value>>,
    /// While set, tokens with `slow` in them get no response.
    holding: watch::Sender<bool>,
}

impl Reviews {
    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> io::Result<Response<Full<Bytes>>> {
        let refusal = |code: u16| Response::builder().status(code).header(header::RETRY_AFTER, 0);
        let mode = *self.mode.lock().unwrap();
        match mode {
            Mode::Renewed
                if request.headers()[header::AUTHORIZATION] == "Bearer renewed-canary" => {}
            Mode::Renewed => return Ok(refusal(401).body(Full::default()).unwrap()),
            Mode::ThrottlingOnce => {
                self.set(Mode::Working);
                return Ok(refusal(429).body(Full::default()).unwrap());
            }
            _ => assert_eq!(request.headers()[header::AUTHORIZATION], "Bearer own-canary"),
        }
        let body = request.into_body().collect().await.map_err(io::Error::other)?.to_bytes();
        let mut review: Value = serde_json::from_slice(&body).unwrap();
        let spec = review["spec"].clone();
        self.asked.send_modify(|asked| asked.push(spec.clone()));
        let token = spec["token"].as_str().unwrap_or_default();
        if token.contains("slow") {
            self.holding.subscribe().wait_for(|holding| !holding).await.unwrap();
        }
        let mode = *self.mode.lock().unwrap();
        let name = token.strip_prefix("canary-").and_then(|rest| rest.split('.').next());
        review["status"] = match (mode, name) {
            (Mode::Disconnecting, _) => return Err(io::Error::other("disconnecting")),
            (Mode::Echoing(code), _) => return Ok(refusal(code).body(Full::new(body)).unwrap()),
            (Mode::Failing, _) if token.is_empty() => {
                json!({"allowed": false, "evaluationError": "webhook is down"})
            }
            _ if token.is_empty() => {
                json!({
                    "allowed": mode == Mode::Working
                        && spec["resourceAttributes"]["name"] == "east",
                })
            }
            (Mode::Working | Mode::Renewed, Some(name)) => json!({
                "authenticated": true,
                "user": {
                    "username": name,
                    "uid": "7",
                    "groups": ["team"],
                    "extra": {"scope": ["all"]},
                },
                "audiences": match name {
                    "elsewhere" => json!(["other"]),
                    "nowhere" => json!(null),
                    _ => json!(["yard"]),
                },
            }),
            _ => json!({"user": {}, "error": format!("invalid token {token}")}),
        };
        Ok(Response::new(Full::from(review.to_string())))
    }

    fn set(&self, mode: Mode) {
        *self.mode.lock().unwrap() = mode;
    }

    fn count(&self) -> usize {
        self.asked.borrow().len()
    }

    async fn until_count(&self, count: usize) {
        let mut asked = self.asked.subscribe();
        tokio::time::timeout(support::LIMIT, asked.wait_for(|asked| asked.len() >= count))
            .await
            .unwrap()
            .unwrap();
    }
}

/// Service that answers every call with its caller, as JSON in the message of the status.
#[derive(Clone)]
struct Echo;

impl NamedService for Echo {
    const NAME: &'static str = "test.Echo";
}

impl Service<Request<Body>> for Echo {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        assert!(!request.headers().contains_key(header::AUTHORIZATION));
        let caller = request.extensions().get::<Arc<Identity>>().unwrap();
        tracing::info!("echo for {}", caller.name);
        ready(Ok(Status::ok(serde_json::to_string(&**caller).unwrap()).into_http()))
    }
}

#[derive(Debug, clap::Parser)]
struct Flags {
    #[command(flatten)]
    serve: ServeArgs,
    #[command(flatten)]
    auth: AuthArgs,
}

fn flags(flags: &[&str]) -> Result<Flags, clap::Error> {
    Flags::try_parse_from(["test", "--listen", "127.0.0.1:0"].iter().chain(flags))
}

struct Setup {
    reviews: Arc<Reviews>,
    auth: Auth,
    address: SocketAddr,
    channel: Channel,
    folder: TempDir,
}

/// Returns a certificate for 127.0.0.1 as PEM, and the server side of TLS with it.
fn tls_of_loopback() -> (String, TlsAcceptor) {
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certified.cert.der().clone()], key.into())
        .unwrap();
    (certified.cert.pem(), TlsAcceptor::from(Arc::new(config)))
}

async fn start(more: &[&str]) -> Setup {
    static LOGGING: Once = Once::new();
    LOGGING.call_once(|| {
        tracing_subscriber::fmt().json().with_env_filter("trace").with_writer(|| Log).init()
    });

    let reviews = Arc::new(Reviews::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (authority, tls) = tls_of_loopback();
    let kubeconfig = json!({
        "contexts": [{"name": "home", "context": {"cluster": "home", "user": "home"}}],
        "clusters": [{
            "name": "home",
            "cluster": {
                "server": format!("https://{}", listener.local_addr().unwrap()),
                "certificate-authority-data": STANDARD.encode(authority),
            },
        }],
        "users": [{"name": "home", "user": {"token": "own-canary"}}],
    });
    let mock = Arc::clone(&reviews);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mock = Arc::clone(&mock);
            let service = service_fn(move |request| Arc::clone(&mock).respond(request));
            let handshake = tls.accept(stream);
            tokio::spawn(async move {
                let stream = TokioIo::new(handshake.await.ok()?);
                http1::Builder::new().serve_connection(stream, service).await.ok()
            });
        }
    });
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("kubeconfig");
    fs::write(&path, kubeconfig.to_string()).unwrap();

    let flags = flags(&[&["--auth-cluster", "home"], more].concat()).unwrap();
    let auth = Auth::new(&flags.auth, Some(&path)).await.unwrap().unwrap();
    let listener = TcpListener::bind(flags.serve.listen).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(
        Server::new(&flags.serve, Shutdown::new())
            .add(Echo)
            .auth(Some(auth.clone()), &[WHO])
            .serve(listener),
    );
    let channel = Channel::from_shared(format!("http://{address}")).unwrap().connect_lazy();
    Setup { reviews, auth, address, channel, folder }
}

/// Returns a request whose body never ends, so that only a server that does not wait for it can
/// answer.
fn request(path: &str, authorization: &[&str]) -> Request<Body> {
    let mut request = Request::post(format!("http://localhost{path}"))
        .header(header::CONTENT_TYPE, "application/grpc");
    for value in authorization {
        request = request.header(header::AUTHORIZATION, value.as_bytes());
    }
    request
        .body(Body::new(
            StreamBody::new(futures::stream::pending::<Result<Frame<Bytes>, Status>>()),
        ))
        .unwrap()
}

/// Returns the caller as the service saw it, or the reason of the refusal.
async fn call(channel: &Channel, path: &str, authorization: &[&str]) -> Result<Identity, String> {
    let response =
        channel.clone().oneshot(request(path, authorization)).await.map_err(|_| "no connection")?;
    let status = Status::from_header_map(response.headers()).unwrap();
    assert!(!format!("{status:?}").contains(SECRET), "{status:?}");
    match status.code() {
        Code::Ok => Ok(serde_json::from_str(status.message()).unwrap()),
        _ => Err(reason_and_message(&status).0),
    }
}

impl Setup {
    /// Returns the name of the token's user, or the reason of the refusal.
    async fn who(&self, token: &str) -> String {
        call(&self.channel, WHO, &[&format!("Bearer {token}")])
            .await
            .map_or_else(|reason| reason, |caller| caller.name)
    }
}

fn jwt(name: &str, expiry: SystemTime) -> String {
    let claims =
        json!({"exp": expiry.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs_f64()});
    format!("canary-{name}.{}.signature", URL_SAFE_NO_PAD.encode(claims.to_string()))
}

fn deploy(context: &str) -> Permission {
    Permission::on_cluster(Verb::Deploy, Some(context))
}

#[tokio::test]
async fn a_token_is_reviewed_once_for_concurrent_and_repeated_calls() {
    let setup = start(&["--auth-cache", "1h", "--auth-audience", "else,yard"]).await;
    assert_eq!(join_all((0..10).map(|_| setup.who("canary-ann"))).await, ["ann"; 10]);
    let caller = call(&setup.channel, WHO, &["bearer canary-ann"]).await.unwrap();
    assert_eq!(
        json!(caller),
        json!({"name": "ann", "uid": "7", "groups": ["team"], "extra": {"scope": ["all"]}})
    );
    assert_eq!(
        *setup.reviews.asked.borrow(),
        [json!({"token": "canary-ann", "audiences": ["else", "yard"]})]
    );
    assert_eq!(setup.who("canary-bob").await, "bob");
}

#[tokio::test]
async fn bad_tokens_are_refused_without_waiting_for_the_body() {
    let setup = start(&["--auth-audience", "yard"]).await;
    let expired = format!("Bearer {}", jwt("ann", SystemTime::now() - Duration::from_secs(1)));
    let [large, huge] = [16, 100].map(|kib| format!("Bearer canary-{}", "x".repeat(kib << 10)));
    let without_review: [&[&str]; 11] = [
        &[],
        &[""],
        &["Bearer"],
        &["canary-ann"],
        &["Basic canary-ann"],
        &["Bearer canary-ann canary-bob"],
        &["Bearer canary-änn"],
        &["Bearer canary-ann", "Bearer canary-ann"],
        &[&expired],
        &[&large],
        &[&huge],
    ];
    for (number, headers) in without_review.into_iter().enumerate() {
        assert_eq!(
            call(&setup.channel, WHO, headers).await.unwrap_err(),
            "UNAUTHENTICATED",
            "case {number}"
        );
    }
    assert_eq!(setup.reviews.count(), 0);
    for token in
        ["wrong-canary", "canary-elsewhere", "canary-nowhere", "canary-system:anonymous", "canary-"]
    {
        assert_eq!(setup.who(token).await, "UNAUTHENTICATED", "{token}");
    }
    assert_eq!(setup.who(&format!("canary-ann.{}", "x".repeat(16_000))).await, "ann");
    assert!(!log().contains(SECRET));
}

#[tokio::test]
async fn a_cached_identity_ends_with_its_token() {
    let setup = start(&["--auth-cache", "1h"]).await;
    // On a busy machine the token can expire before its first use.
    let mut lifetime = Duration::from_millis(500);
    let (token, expiry) = loop {
        let expiry = SystemTime::now() + lifetime;
        let token = jwt("ann", expiry);
        if setup.who(&token).await == "ann" {
            break (token, expiry);
        }
        lifetime *= 2;
        assert!(lifetime < support::LIMIT);
    };
    tokio::time::sleep(
        expiry.duration_since(SystemTime::now()).unwrap_or_default() + Duration::from_millis(10),
    )
    .await;
    assert_eq!(setup.who(&token).await, "UNAUTHENTICATED");
}

#[tokio::test]
async fn after_the_cache_time_only_a_new_response_gives_access() {
    let setup = start(&["--auth-cache", "20ms"]).await;
    let ann = Identity::new("ann".to_owned(), Vec::new());
    let wanted = [deploy("east")];
    let failures = [201, 401, 403, 429, 500].map(Mode::Echoing);
    for mode in failures.into_iter().chain([Mode::Disconnecting, Mode::Revoked]) {
        setup.reviews.set(Mode::Working);
        assert_eq!(setup.who("canary-ann").await, "ann", "before {mode:?}");
        setup.auth.require(&ann, &wanted).await.unwrap();
        setup.reviews.set(mode);
        tokio::time::sleep(Duration::from_millis(20)).await;
        let by_token = setup.who("canary-ann").await;
        let by_permission = setup.auth.require(&ann, &wanted).await;
        let status = Status::from(by_permission.unwrap_err());
        if mode == Mode::Revoked {
            assert_eq!(
                (by_token.as_str(), status.code()),
                ("UNAUTHENTICATED", Code::PermissionDenied)
            );
        } else {
            assert_eq!(
                (by_token.as_str(), status.code()),
                ("AUTH_UNAVAILABLE", Code::Unavailable),
                "{mode:?}"
            );
            assert!(status.get_details_retry_info().is_some());
        }
    }
    assert!(!log().contains(SECRET) && !format!("{:?}", setup.auth).contains(SECRET));
}

#[tokio::test]
async fn a_throttled_review_is_repeated_and_a_failed_authorizer_is_no_denial() {
    let setup = start(&[]).await;
    let ann = Identity::new("ann".to_owned(), Vec::new());
    let wanted = [deploy("east")];
    setup.reviews.set(Mode::ThrottlingOnce);
    assert_eq!(setup.who("canary-ann").await, "ann");
    setup.reviews.set(Mode::Failing);
    assert!(matches!(setup.auth.require(&ann, &wanted).await, Err(Error::Unavailable(_))));
    setup.reviews.set(Mode::ThrottlingOnce);
    setup.auth.require(&ann, &wanted).await.unwrap();
}

#[tokio::test]
async fn renewed_credentials_of_the_server_need_no_restart() {
    let setup = start(&[]).await;
    assert_eq!(setup.who("canary-ann").await, "ann");
    let path = setup.folder.path().join("kubeconfig");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace("own-canary", "renewed-canary"))
        .unwrap();
    setup.reviews.set(Mode::Renewed);
    assert_eq!(setup.who("canary-bob").await, "bob");
}

#[tokio::test]
async fn an_auth_cluster_that_never_responds_is_unavailable() {
    let setup = start(&[]).await;
    setup.reviews.holding.send_replace(true);
    // A review may take 10 s. The clock skips them once the request has arrived.
    let skip_the_wait = async {
        setup.reviews.until_count(1).await;
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(10)).await;
        tokio::time::resume();
    };

    let (caller, ()) = tokio::join!(setup.who("canary-slow"), skip_the_wait);

    assert_eq!(caller, "AUTH_UNAVAILABLE");
}

#[tokio::test]
async fn a_flood_of_bad_tokens_is_throttled_and_delays_no_known_caller() {
    let setup = start(&["--auth-cache", "0s"]).await;
    assert_eq!(setup.who("canary-ann").await, "ann");
    setup.reviews.holding.send_replace(true);
    let tokens: Vec<_> = (0..30).map(|number| format!("slow-canary-{number}")).collect();
    let known = async {
        setup.reviews.until_count(1 + 8).await;
        assert_eq!(setup.who("canary-ann").await, "ann");
        assert_eq!(setup.reviews.count(), 1 + 8 + 1);
        setup.reviews.holding.send_replace(false);
    };
    let (flood, ()) = tokio::join!(join_all(tokens.iter().map(|token| setup.who(token))), known);
    assert_eq!(flood, ["UNAUTHENTICATED"; 30]);
}

#[tokio::test]
async fn only_health_is_open_and_a_method_without_a_rule_is_denied() {
    let setup = start(&[]).await;
    assert!(support::health_of(setup.channel.clone(), "test.Echo").await.is_ok());
    let reflection = ["v1", "v1alpha"]
        .map(|version| format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo"));
    for path in [&reflection[0], &reflection[1], "/test.Echo/New", "/test.Other/Who", "/"] {
        assert_eq!(call(&setup.channel, path, &[]).await.unwrap_err(), "UNAUTHENTICATED", "{path}");
    }
    for (path, reason) in
        [("/test.Echo/New", "PERMISSION_DENIED"), ("/test.Other/Who", "METHOD_UNKNOWN")]
    {
        assert_eq!(call(&setup.channel, path, &["Bearer canary-ann"]).await.unwrap_err(), reason);
    }
}

#[tokio::test]
async fn other_headers_keep_their_limit() {
    let setup = start(&[]).await;
    let mut request = request("/grpc.health.v1.Health/Check", &[]);
    request.headers_mut().insert("padding", "x".repeat(20_000).parse().unwrap());
    let response = setup.channel.clone().oneshot(request).await.unwrap();
    assert_eq!(response.status(), StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE);
}

#[tokio::test]
async fn web_pages_can_send_a_token_and_read_a_refusal() {
    let setup = start(&["--grpc-web-origins", PAGE]).await;
    let send = async |method, authorization: &[&str]| {
        let mut request = request(WHO, authorization);
        *request.method_mut() = method;
        request.headers_mut().insert(header::ORIGIN, PAGE.parse().unwrap());
        request
            .headers_mut()
            .insert(header::CONTENT_TYPE, "application/grpc-web+proto".parse().unwrap());
        let headers = setup.channel.clone().oneshot(request).await.unwrap().headers().clone();
        assert_eq!(headers[header::ACCESS_CONTROL_ALLOW_ORIGIN], PAGE);
        headers
    };
    let preflight = send(Method::OPTIONS, &[]).await;
    assert!(
        preflight[header::ACCESS_CONTROL_ALLOW_HEADERS].to_str().unwrap().contains("authorization")
    );
    assert_eq!(send(Method::POST, &[]).await["grpc-status"], "16");
    assert_eq!(send(Method::POST, &["Bearer canary-ann"]).await["grpc-status"], "0");
}

#[tokio::test]
async fn permissions_are_cached_per_identity_and_all_missing_ones_are_listed() {
    let setup = start(&["--auth-cache", "1h"]).await;
    let ann = call(&setup.channel, WHO, &["Bearer canary-ann"]).await.unwrap();
    for _ in 0..3 {
        setup.auth.require(&ann, &[deploy("east"), deploy("east")]).await.unwrap();
    }
    let attributes = json!({
        "group": "switchyard.dev",
        "resource": "clusters",
        "name": "east",
        "verb": "deploy",
    });
    let review = json!({
        "user": "ann",
        "uid": "7",
        "groups": ["team"],
        "extra": {"scope": ["all"]},
        "resourceAttributes": attributes,
    });
    assert_eq!(setup.reviews.asked.borrow()[1..], [review]);
    setup
        .auth
        .require(&Identity::new("ann".to_owned(), Vec::new()), &[deploy("east")])
        .await
        .unwrap();
    assert_eq!(setup.reviews.count(), 3, "the same name with other groups is another caller");

    let all = Permission::on_cluster(Verb::Get, None);
    let wanted = [
        deploy("west"),
        deploy("east"),
        all,
        deploy("west"),
        deploy("north"),
        Permission::use_kubeconfigs(),
    ];
    let error = setup.auth.require(&ann, &wanted).await.unwrap_err();
    assert!(matches!(&error, Error::Denied { caller, .. } if caller == "ann"));
    let violations = Status::from(error).get_details_precondition_failure().unwrap().violations;
    assert!(violations.iter().all(|violation| violation.r#type == "PERMISSION"));
    let subjects: Vec<_> = violations.iter().map(|violation| violation.subject.as_str()).collect();
    assert_eq!(
        subjects,
        ["deploy clusters/west", "get clusters", "deploy clusters/north", "use kubeconfigs"]
    );
}

#[tokio::test]
async fn the_span_names_the_caller_and_a_denial_is_one_log_line() {
    let setup = start(&[]).await;
    let caller = call(&setup.channel, WHO, &["Bearer canary-logged"]).await.unwrap();
    call(&setup.channel, "/test.Echo/New", &["Bearer canary-logged"]).await.unwrap_err();
    setup.auth.missing(&caller, &[deploy("west")]).await.unwrap();
    setup.auth.require(&caller, &[deploy("west"), deploy("north")]).await.unwrap_err();

    let log = log();
    let lines = log.lines().filter(|line| line.contains("logged"));
    let lines: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
    let echo = lines.iter().find(|line| line["fields"]["message"] == "echo for logged").unwrap();
    assert_eq!(echo["span"][attributes::CALLER], "logged");
    let denials = lines
        .iter()
        .map(|line| &line["fields"])
        .filter(|fields| fields[attributes::CALLER] == "logged");
    assert_eq!(
        denials.map(|fields| &fields["reason"]).collect::<Vec<_>>(),
        ["PERMISSION_DENIED"; 2]
    );
    assert!(!log.contains(SECRET));
}

#[tokio::test]
async fn a_verified_certificate_names_the_caller_unless_there_is_a_token() {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let issue = |name: Option<&str>, uris: &[&str]| {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "shop");
        if let Some(name) = name {
            params.distinguished_name.push(DnType::CommonName, name);
        }
        params
            .subject_alt_names
            .extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())));
        let key = KeyPair::generate().unwrap();
        (params.signed_by(&key, &authority).unwrap().pem(), key.serialize_pem())
    };
    let folder = tempfile::tempdir().unwrap();
    let (certificate, key) = issue(Some("server"), &[]);
    let [certificate, key, ca] = [("cert", certificate), ("key", key), ("ca", authority.pem())]
        .map(|(name, pem)| {
            let path = folder.path().join(name);
            fs::write(&path, pem).unwrap();
            path.display().to_string()
        });
    let connect = |setup: &Setup, client: Option<(String, String)>| {
        let mut tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(authority.pem()))
            .domain_name("localhost");
        if let Some((certificate, key)) = client {
            tls = tls.identity(transport::Identity::from_pem(certificate, key));
        }
        Channel::from_shared(format!("https://{}", setup.address))
            .unwrap()
            .tls_config(tls)
            .unwrap()
            .connect_lazy()
    };
    let identity = |name: &str, groups: &[&str]| {
        Ok(Identity::new(name.to_owned(), groups.iter().map(|group| (*group).to_owned()).collect()))
    };

    let mutual =
        start(&["--tls-cert", &certificate, "--tls-key", &key, "--tls-client-ca", &ca]).await;
    let id = "spiffe://example.com/ci";
    let other = "spiffe://example.com/other";
    for (client, expected) in [
        (
            issue(Some("carl"), &["https://example.com"]),
            identity("carl", &["shop", "system:authenticated"]),
        ),
        (issue(Some("carl"), &[id]), identity(id, &["system:authenticated"])),
        (issue(Some("carl"), &[id, other]), Err("UNAUTHENTICATED".to_owned())),
        (issue(Some("system:anonymous"), &[]), Err("UNAUTHENTICATED".to_owned())),
        (issue(None, &[]), Err("UNAUTHENTICATED".to_owned())),
    ] {
        assert_eq!(call(&connect(&mutual, Some(client)), WHO, &[]).await, expected);
    }
    assert_eq!(mutual.reviews.count(), 0);
    let carl = connect(&mutual, Some(issue(Some("carl"), &[])));
    assert_eq!(call(&carl, WHO, &["Bearer canary-ann"]).await.unwrap().name, "ann");
    for bad in ["Bearer wrong-canary", "Basic canary-ann", ""] {
        assert_eq!(call(&carl, WHO, &[bad]).await.unwrap_err(), "UNAUTHENTICATED");
    }
    let without = call(&connect(&mutual, None), WHO, &["Bearer canary-ann"]).await;
    assert_eq!(without.unwrap_err(), "no connection", "--tls-client-ca requires a certificate");

    let one_way = start(&["--tls-cert", &certificate, "--tls-key", &key]).await;
    let unverified = connect(&one_way, Some(issue(Some("carl"), &[])));
    assert_eq!(call(&unverified, WHO, &[]).await.unwrap_err(), "UNAUTHENTICATED");
    assert_eq!(
        call(&connect(&one_way, None), WHO, &["Bearer canary-ann"]).await.unwrap().name,
        "ann"
    );
}

#[tokio::test]
async fn flags_that_cannot_be_honoured_are_refused() {
    for line in [["--auth-cluster", ""], ["--auth-audience", "yard"], ["--auth-cache", "1s"]] {
        assert!(flags(&line).is_err(), "{line:?}");
    }
    let off = flags(&[]).unwrap().auth;
    assert_eq!(format!("{off:?}"), format!("{:?}", AuthArgs::default()));
    assert!(Auth::new(&off, None).await.unwrap().is_none());

    let setup = start(&[]).await;
    let [good, broken, absent] =
        ["kubeconfig", "broken", "absent"].map(|name| setup.folder.path().join(name));
    fs::write(&broken, "users: [{token: canary").unwrap();
    let args = flags(&["--auth-cluster", "away"]).unwrap().auth;
    for (path, expected) in [
        (None, "give --kubeconfig"),
        (Some(good.as_path()), "has no such context"),
        (Some(broken.as_path()), "does not parse at line 1"),
        (Some(absent.as_path()), "could not read"),
    ] {
        let error = Auth::new(&args, path).await.unwrap_err().to_string();
        assert!(error.starts_with("--auth-cluster away: ") && error.contains(expected), "{error}");
        assert!(!error.contains(SECRET), "{error}");
    }
    let list = std::env::join_paths([absent, good]).unwrap();
    let args = flags(&["--auth-cluster", "home"]).unwrap().auth;
    assert!(Auth::new(&args, Some(list.as_ref())).await.unwrap().is_some());
}
