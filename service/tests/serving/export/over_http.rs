//! The export with `http/protobuf`.

use std::{convert::Infallible, fs, process::Stdio, sync::Arc};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Empty};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message as _;
use rustls::{RootCertStore, ServerConfig, pki_types::PrivateKeyDer, server::WebPkiClientVerifier};
use switchyard_service::program;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    net::{TcpListener, TcpSocket},
    sync::mpsc,
    time::timeout,
};
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;

use crate::support::{self, LIMIT, in_a_process};

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
const EXPORTED: &str = "HttpClient.ExportSucceeded";

/// Starts a collector that answers with `statuses` in turn and then with 200. Returns its URL and
/// the requests.
async fn collector(
    statuses: &[u16],
    tls: Option<ServerConfig>,
) -> (String, mpsc::UnboundedReceiver<Request<Bytes>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!(
        "{}://{}",
        if tls.is_some() { "https" } else { "http" },
        listener.local_addr().unwrap()
    );
    let (received, requests) = mpsc::unbounded_channel();
    let statuses = Arc::new(std::sync::Mutex::new(Vec::from(statuses).into_iter()));
    let service = service_fn(move |request: Request<Incoming>| {
        let received = received.clone();
        let status = statuses.lock().unwrap().next().unwrap_or(200);
        async move {
            let (head, body) = request.into_parts();
            received
                .send(Request::from_parts(head, body.collect().await.unwrap().to_bytes()))
                .unwrap();
            Ok::<_, Infallible>(
                Response::builder().status(status).body(Empty::<Bytes>::new()).unwrap(),
            )
        }
    });
    let tls = tls.map(|config| TlsAcceptor::from(Arc::new(config)));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let stream = match &tls {
                Some(tls) => match tls.accept(stream).await {
                    Ok(stream) => Either::Left(stream),
                    Err(_) => continue,
                },
                None => Either::Right(stream),
            };
            tokio::spawn(
                http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()),
            );
        }
    });
    (url, requests)
}

fn environment(variables: &[(&'static str, &str)]) -> Vec<(&'static str, String)> {
    let usual = [
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000"),
        ("OTEL_BSP_SCHEDULE_DELAY", "50"),
    ];
    usual.iter().chain(variables).map(|(name, value)| (*name, (*value).to_owned())).collect()
}

/// Runs a program that has one span until its log has `wanted`. Returns the log.
async fn log_until(wanted: &str, variables: &[(&'static str, &str)]) -> String {
    let command =
        support::command("export::child_that_waits_for_its_input", environment(variables));
    let mut child = tokio::process::Command::from(command)
        .stdin(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut stderr = BufReader::new(child.stderr.take().unwrap());
    let mut log = String::new();
    while !log.contains(wanted) {
        let read = timeout(LIMIT, stderr.read_line(&mut log)).await;
        assert!(matches!(read, Ok(Ok(1..))), "no `{wanted}` in\n{log}");
    }
    drop(child.stdin.take());
    while timeout(LIMIT, stderr.read_line(&mut log)).await.unwrap().unwrap() > 0 {}
    assert!(child.wait().await.unwrap().success() && !log.contains("panicked"), "{log}");
    log
}

fn span_names(request: &Request<Bytes>) -> Vec<String> {
    let resources =
        ExportTraceServiceRequest::decode(request.body().clone()).unwrap().resource_spans;
    resources
        .into_iter()
        .flat_map(|resource| resource.scope_spans)
        .flat_map(|scope| scope.spans)
        .map(|span| span.name)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_leave_before_the_end_on_any_runtime() {
    for child in ["export::child_on_one_thread", "export::child_on_one_worker"] {
        let (url, mut requests) = collector(&[], None).await;
        let output = in_a_process(child, environment(&[(ENDPOINT, &url)])).await;
        assert!(output.status.success(), "{output:?}");
        let request = requests.try_recv().unwrap();
        assert_eq!((request.method().as_str(), request.uri().path()), ("POST", "/v1/traces"));
        assert_eq!(request.headers()["content-type"], "application/x-protobuf");
        assert_eq!(span_names(&request), ["work"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_for_traces_override_the_general_ones() {
    let (url, mut requests) = collector(&[], None).await;
    let variables = [
        (ENDPOINT, &*format!("{url}/general")),
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &*format!("{url}/mine")),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "http/protobuf"),
        ("OTEL_EXPORTER_OTLP_HEADERS", "authorization=general"),
        ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "authorization=Bearer%20hunter2, tenant=a"),
        ("OTEL_EXPORTER_OTLP_TRACES_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "0"),
    ];
    let log = log_until(EXPORTED, &variables).await;
    assert!(!log.contains("hunter2"), "{log}");
    let request = requests.try_recv().unwrap();
    assert_eq!(request.uri(), "/mine");
    for (name, value) in
        [("authorization", "Bearer hunter2"), ("tenant", "a"), ("content-encoding", "gzip")]
    {
        assert_eq!(request.headers()[name], value);
    }
    assert!(request.body().starts_with(b"\x1f\x8b"), "gzip");
    assert!(requests.try_recv().is_err(), "the export creates no spans");
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_collector_is_asked_again_and_a_failing_one_is_reported() {
    let (url, mut requests) = collector(&[503, 429], None).await;
    log_until(EXPORTED, &[(ENDPOINT, &url)]).await;
    (0..3).for_each(|_| assert_eq!(span_names(&requests.try_recv().unwrap()), ["work"]));

    let (url, _requests) = collector(&[500; 10], None).await;
    log_until("failed with status code: 500", &[(ENDPOINT, &url)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn collector_that_is_down_or_silent_is_reported_and_holds_up_nobody() {
    // A port that is bound and does not listen cannot be taken by another test.
    let down = TcpSocket::new_v4().unwrap();
    down.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let log =
        log_until("no response", &[(ENDPOINT, &format!("http://{}", down.local_addr().unwrap()))])
            .await;
    assert!(log.lines().any(|line| line.contains("WARN") && line.contains("refused")), "{log}");

    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    log_until("operation timed out", &[(ENDPOINT, &url), ("OTEL_EXPORTER_OTLP_TIMEOUT", "100")])
        .await;
    let output = timeout(
        LIMIT,
        in_a_process("export::child_on_one_thread", environment(&[(ENDPOINT, &url)])),
    )
    .await
    .unwrap();
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stderr).contains("last spans"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn password_in_the_endpoint_is_refused_and_not_logged() {
    let (url, mut requests) = collector(&[], None).await;
    let log =
        log_until("has a user or a password", &[(ENDPOINT, &url.replace("//", "//me:hunter2@"))])
            .await;
    assert!(!log.contains("hunter2") && requests.try_recv().is_err(), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn https_verifies_the_collector_and_presents_a_client_certificate() {
    program::install_crypto();
    let issue = |name: &str| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let server = issue("127.0.0.1");
    let client = issue("client");
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: String| {
        fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).display().to_string()
    };
    let authority = file("ca", server.cert.pem());
    let certificate = file("cert", client.cert.pem());
    let key = file("key", client.signing_key.serialize_pem());
    let mut clients = RootCertStore::empty();
    clients.add(client.cert.der().clone()).unwrap();
    let tls = ServerConfig::builder()
        .with_client_cert_verifier(
            WebPkiClientVerifier::builder(Arc::new(clients)).build().unwrap(),
        )
        .with_single_cert(
            vec![server.cert.der().clone()],
            PrivateKeyDer::Pkcs8(server.signing_key.serialize_der().into()),
        );
    let (url, mut requests) = collector(&[], Some(tls.unwrap())).await;

    for (variable, value, wanted) in [
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", &*authority, EXPORTED),
        ("SSL_CERT_FILE", &authority, EXPORTED),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", &certificate, "invalid peer certificate"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", &key, "contains no certificate"),
    ] {
        let variables = [
            (ENDPOINT, &*url),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &certificate),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", &key),
            (variable, value),
        ];
        log_until(wanted, &variables).await;
        let received = requests.try_recv().ok().map(|request| span_names(&request));
        assert_eq!(
            received,
            (wanted == EXPORTED).then(|| vec!["work".to_owned()]),
            "{variable}: {wanted}"
        );
    }
    let half =
        [(ENDPOINT, &*url), ("SSL_CERT_FILE", &authority), ("OTEL_EXPORTER_OTLP_CLIENT_KEY", &key)];
    log_until("set both the client certificate and its key", &half).await;
}
