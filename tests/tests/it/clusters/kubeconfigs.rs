//! Kubeconfigs that people have. kubectl is the judge of how they reach a server and which
//! credentials they present.

use std::{
    collections::BTreeSet,
    convert::Infallible,
    io,
    net::Ipv4Addr,
    path::Path,
    sync::{Arc, Mutex},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime, pem::PemObject},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use serde_json::{Value, json};
use switchyard_proto::v1::ExecutorServiceGetCapabilitiesRequest;
use switchyard_tests::{
    client::{self, Client},
    plan::Draft,
    programs::{self, Program, Running},
    sandbox::{
        Folder, Sandbox, Tool, Toolbox,
        certs::{Authority, Identity},
    },
    tenants,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;

/// What the stand-ins have seen of a client.
type Seen = Arc<Mutex<BTreeSet<String>>>;

/// Name, the server's certificate, the trusted one, host, whether there is a `proxy-url`, user, and
/// what the stand-ins see.
type Row<'a> = (&'a str, &'a Identity, &'a str, &'a str, bool, &'a Value, &'a [&'a str]);

/// Accepts any client certificate, or none.
#[derive(Debug)]
struct AnyClient;

type Valid = Result<HandshakeSignatureValid, Error>;

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Valid {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Valid {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

fn acceptor(identity: &Identity, protocols: &[&str]) -> TlsAcceptor {
    let chain = vec![CertificateDer::from_pem_slice(identity.certificate.as_bytes()).unwrap()];
    let mut tls =
        ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(Arc::new(AnyClient))
            .with_single_cert(
                chain,
                PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).unwrap(),
            )
            .unwrap();
    tls.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    TlsAcceptor::from(Arc::new(tls))
}

/// Starts a server that notes the credentials of each request and refuses it. Returns its port.
async fn server(identity: &Identity, seen: Seen) -> u16 {
    let acceptor = acceptor(identity, &["h2", "http/1.1"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let accepting = acceptor.accept(stream);
            let seen = seen.clone();
            tokio::spawn(async move {
                let Ok(stream) = accepting.await else { return };
                let certificate = stream.get_ref().1.peer_certificates().map(|_| "certificate");
                let handler = hyper::service::service_fn(
                    move |request: http::Request<hyper::body::Incoming>| {
                        let token = request
                            .headers()
                            .get("authorization")
                            .map(|value| value.to_str().unwrap());
                        seen.lock()
                            .unwrap()
                            .insert(token.or(certificate).unwrap_or("anonymous").to_owned());
                        let refusal =
                            http::Response::builder().status(401).body(String::new()).unwrap();
                        std::future::ready(Ok::<_, Infallible>(refusal))
                    },
                );
                auto::Builder::new(TokioExecutor::new())
                    .serve_connection(TokioIo::new(stream), handler)
                    .await
                    .ok();
            });
        }
    });
    port
}

/// Protocol of a proxy.
#[derive(Clone, Copy)]
enum Scheme<'a> {
    Http,
    /// With this certificate.
    Https(&'a Identity),
    Socks5,
}

/// Starts a proxy that leads to the port `to` of loopback, whatever is asked for. Returns its URL,
/// with a password.
async fn proxy(scheme: Scheme<'_>, to: u16, seen: Seen) -> String {
    let (name, tls) = match scheme {
        Scheme::Http => ("http", None),
        Scheme::Https(identity) => ("https", Some(acceptor(identity, &["http/1.1"]))),
        Scheme::Socks5 => ("socks5", None),
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("{name}://me:p%40ss@{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let seen = seen.clone();
            let tls = tls.clone();
            tokio::spawn(async move {
                match tls {
                    Some(tls) => tunnel(tls.accept(stream).await?, to, seen).await,
                    None if name == "socks5" => socks(stream, to, seen).await,
                    None => tunnel(stream, to, seen).await,
                }
            });
        }
    });
    url
}

async fn tunnel(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    to: u16,
    seen: Seen,
) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while stream.read_line(&mut head).await? > 2 {}
    if head.starts_with("CONNECT ") && head.contains(&BASE64_STANDARD.encode("me:p@ss")) {
        seen.lock().unwrap().insert("proxy".into());
    }
    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    stream.flush().await?;
    tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(("127.0.0.1", to)).await?)
        .await
        .map(drop)
}

/// Serves one SOCKS5 connection (RFC 1928) with a password (RFC 1929).
async fn socks(mut stream: TcpStream, to: u16, seen: Seen) -> io::Result<()> {
    /// Reads a length and that many bytes.
    async fn field(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; stream.read_u8().await?.into()];
        stream.read_exact(&mut bytes).await?;
        Ok(bytes)
    }
    let _version = stream.read_u8().await?;
    let _methods = field(&mut stream).await?;
    stream.write_all(&[5, 2]).await?;
    let _version = stream.read_u8().await?;
    let user = field(&mut stream).await?;
    let password = field(&mut stream).await?;
    stream.write_all(&[1, 0]).await?;
    let host = match stream.read_u32().await?.to_be_bytes() {
        [5, 1, 0, 1] => Ipv4Addr::from(stream.read_u32().await?).to_string(),
        [5, 1, 0, 3] => String::from_utf8(field(&mut stream).await?).unwrap(),
        other => panic!("unexpected request {other:?}"),
    };
    if stream.read_u16().await? == to && user == b"me" && password == b"p@ss" {
        seen.lock().unwrap().insert(format!("socks to {host}"));
    }
    stream.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
    tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(("127.0.0.1", to)).await?)
        .await
        .map(drop)
}

/// Returns a server certificate that is its own authority, as `openssl req -x509` makes it.
fn self_signed(name: &str, until: i32) -> Identity {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(until, 1, 1);
    let key = KeyPair::generate().unwrap();
    Identity { certificate: params.self_signed(&key).unwrap().pem(), key: key.serialize_pem() }
}

/// Returns a user with an X.509 v1 certificate: one without the version field. No client checks its
/// own certificate's signature.
fn user_of_version_1() -> Value {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.serial_number = Some(1_u64.into());
    let mut der = params.self_signed(&key).unwrap().der().to_vec();
    assert_eq!((der[1], der[5], &der[7..12]), (0x82, 0x81, &[0xa0, 3, 2, 1, 2][..]));
    der.drain(7..12);
    der[6] -= 5;
    let length = u16::try_from(der.len() - 4).unwrap();
    der[2..4].copy_from_slice(&length.to_be_bytes());
    let pem = format!(
        "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
        BASE64_STANDARD.encode(der)
    );
    let certificate = BASE64_STANDARD.encode(pem);
    let key = BASE64_STANDARD.encode(key.serialize_pem());
    json!({"client-certificate-data": certificate, "client-key-data": key})
}

fn kubeconfig(cluster: &Value, user: &Value) -> String {
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
        "clusters": [{"name": "k", "cluster": cluster}], "users": [{"name": "u", "user": user}],
    });
    kubeconfig.to_string()
}

fn exec(command: &str) -> Value {
    let version = "client.authentication.k8s.io/v1";
    let credential =
        json!({"apiVersion": version, "kind": "ExecCredential", "status": {"token": "issued"}});
    json!({"exec": {"apiVersion": version, "command": command, "args": [credential.to_string()],
        "interactiveMode": "Never", "installHint": "see the wiki"}})
}

fn draft(clusters: &[&str]) -> Draft {
    let object =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "of-kubeconfigs"}});
    Draft::on(clusters).dry_run().apply("map", &[], &object)
}

async fn executor(kubeconfig: &Path, variables: &[(&str, &str)]) -> (Running, Client) {
    let program = Program::Executor.prepare().arg("--kubeconfig").arg(kubeconfig);
    let running = variables
        .iter()
        .fold(program, |preparation, (key, value)| preparation.env(key, value))
        .start()
        .await
        .unwrap();
    let client = Client::connect(&running.url(), &running.url()).await.unwrap();
    (running, client)
}

/// Who connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    Kubectl,
    Run,
    /// The planner, to its auth cluster.
    Review,
}

/// Tries to reach the server of a kubeconfig. Returns the client's log.
async fn reach(by: By, tools: &Toolbox, kubeconfig: &Path, variables: &[(&str, &str)]) -> String {
    if by == By::Review {
        let planner = tenants::authenticating(Program::Planner.prepare(), kubeconfig, "c");
        let running = match variables
            .iter()
            .fold(planner, |preparation, (key, value)| preparation.env(key, value))
            .start_serving()
            .await
        {
            Ok(running) => running,
            Err(error) => return format!("{error:#}"),
        };
        let caller = Client::connect(&running.url(), &running.url())
            .await
            .unwrap()
            .with_token("of-the-caller");
        let status = caller.plan(client::deploy("", &["c"])).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::Unavailable, "{status:?}");
        return running.stop().await.1 + status.message();
    }
    if by == By::Kubectl {
        let mut kubectl = tokio::process::Command::new(tools.path(Tool::Kubectl).unwrap());
        kubectl.env_clear().envs(variables.iter().copied());
        kubectl.env("HOME", kubeconfig.parent().unwrap()).env("KUBECONFIG", kubeconfig);
        let output = kubectl.args(["get", "--raw", "/version"]).output().await.unwrap();
        return String::from_utf8_lossy(&output.stderr).into_owned();
    }
    let (running, client) = executor(kubeconfig, variables).await;
    let status =
        client.execute(draft(&["c"]).seal(), vec![]).await.unwrap().finish().await.unwrap_err();
    assert!(
        !["no-such-login", "p%40ss"].iter().any(|text| format!("{status:?}").contains(text)),
        "{status:?}"
    );
    running.stop().await.1
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn server_sees_of_the_executor_what_it_sees_of_kubectl() {
    let tools = Toolbox::get(&[Tool::Kubectl]).await.unwrap();
    let folder = Folder::new("kubeconfigs").unwrap();
    let authority = Authority::new("authority").unwrap();
    let issued = authority.server(&["127.0.0.1", "cluster.invalid"]).unwrap();
    let pinned = self_signed("127.0.0.1", 2999);
    let other = self_signed("127.0.0.1", 2999);
    let expired = self_signed("127.0.0.1", 2001);
    let misnamed = self_signed("other.invalid", 2999);
    let token = json!({"token": "t"});
    let ca = authority.certificate();
    let local = "127.0.0.1";
    let file = json!({"tokenFile": folder.write("token", "filed\n").unwrap()});
    let mut wrong_key = user_of_version_1();
    wrong_key["client-key-data"] = user_of_version_1()["client-key-data"].take();
    let rows: [Row<'_>; 13] = [
        ("HTTPS_PROXY is not for loopback", &issued, ca, local, false, &token, &["Bearer t"]),
        ("HTTPS_PROXY", &issued, ca, "cluster.invalid", false, &token, &["Bearer t", "proxy"]),
        ("proxy-url", &issued, ca, local, true, &token, &["Bearer t", "proxy"]),
        ("token file", &issued, ca, local, false, &file, &["Bearer filed"]),
        ("plugin", &issued, ca, local, false, &exec("/bin/echo"), &["Bearer issued"]),
        ("missing plugin", &issued, ca, local, false, &exec("no-such-login"), &[]),
        ("X.509 v1", &issued, ca, local, false, &user_of_version_1(), &["certificate"]),
        ("X.509 v1 with another key", &issued, ca, local, false, &wrong_key, &[]),
        ("pinned", &pinned, &pinned.certificate, local, false, &token, &["Bearer t"]),
        (
            "pinned without its issuer",
            &issued,
            &issued.certificate,
            local,
            false,
            &token,
            &["Bearer t"],
        ),
        ("another is pinned", &pinned, &other.certificate, local, false, &token, &[]),
        ("pinned and expired", &expired, &expired.certificate, local, false, &token, &[]),
        ("pinned with another name", &misnamed, &misnamed.certificate, local, false, &token, &[]),
    ];
    for (name, identity, trusted, host, has_proxy_url, user, expected) in rows {
        for by in [By::Kubectl, By::Run, By::Review] {
            let seen = Seen::default();
            let port = server(identity, seen.clone()).await;
            let proxy = proxy(Scheme::Http, port, seen.clone()).await;
            let mut cluster = json!({"server": format!("https://{host}:{port}")});
            cluster["certificate-authority-data"] = BASE64_STANDARD.encode(trusted).into();
            if has_proxy_url {
                cluster["proxy-url"] = proxy.clone().into();
            }
            let path = folder.write("config", &kubeconfig(&cluster, user)).unwrap();
            let variables = [("HTTPS_PROXY", &*proxy), ("NO_PROXY", "other.invalid")];
            let said = reach(by, &tools, &path, &variables).await;
            let seen: Vec<_> = seen.lock().unwrap().iter().cloned().collect();
            assert_eq!(seen, expected, "{name}, {by:?}: {said}");
            assert!(!said.contains("p%40ss"), "{name}: {said}");
            assert_eq!(
                said.contains("no-such-login") && said.contains("see the wiki"),
                name == "missing plugin",
                "{said}"
            );
        }
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn https_and_socks_proxies_see_of_the_executor_what_they_see_of_kubectl() {
    let tools = Toolbox::get(&[Tool::Kubectl]).await.unwrap();
    let folder = Folder::new("kubeconfigs").unwrap();
    let authority = Authority::new("authority").unwrap();
    let local = "127.0.0.1";
    let remote = "cluster.invalid";
    let issued = authority.server(&[local, remote]).unwrap();
    let of_local = authority.server(&[local]).unwrap();
    let of_remote = authority.server(&[remote]).unwrap();
    let foreign = Authority::new("other").unwrap().server(&[local]).unwrap();
    let through: &[&str] = &["Bearer t", "proxy"];
    // Name, proxy, host, `tls-server-name`, and what the stand-ins see. Loopback gets `proxy-url`,
    // the other host HTTPS_PROXY.
    for (name, scheme, host, server_name, expected) in [
        ("https in proxy-url", Scheme::Https(&of_local), local, None, through),
        ("https in HTTPS_PROXY", Scheme::Https(&of_local), remote, None, through),
        ("https of another authority", Scheme::Https(&foreign), local, None, &[]),
        ("https with another name", Scheme::Https(&of_remote), local, None, &[]),
        ("https with tls-server-name", Scheme::Https(&of_remote), local, Some(remote), through),
        ("socks5 in proxy-url", Scheme::Socks5, local, None, &["Bearer t", "socks to 127.0.0.1"]),
        (
            "socks5 resolves the name",
            Scheme::Socks5,
            remote,
            None,
            &["Bearer t", "socks to cluster.invalid"],
        ),
    ] {
        for by in [By::Kubectl, By::Run, By::Review] {
            let seen = Seen::default();
            let port = server(&issued, seen.clone()).await;
            let proxy = proxy(scheme, port, seen.clone()).await;
            let mut cluster = json!({"server": format!("https://{host}:{port}")});
            cluster["certificate-authority-data"] =
                BASE64_STANDARD.encode(authority.certificate()).into();
            if let Some(server_name) = server_name {
                cluster["tls-server-name"] = server_name.into();
            }
            if host == local {
                cluster["proxy-url"] = proxy.clone().into();
            }
            let path =
                folder.write("config", &kubeconfig(&cluster, &json!({"token": "t"}))).unwrap();
            let variables = [("HTTPS_PROXY", &*proxy), ("NO_PROXY", "other.invalid")];
            let said = reach(by, &tools, &path, &variables).await;
            let seen: Vec<_> = seen.lock().unwrap().iter().cloned().collect();
            assert_eq!(seen, expected, "{name}, {by:?}: {said}");
            assert!(!said.contains("p%40ss"), "{name}: {said}");
        }
    }
}

#[tokio::test]
async fn download_uses_the_same_proxies_as_a_cluster_and_presents_its_certificate() {
    let folder = Folder::new("kubeconfigs").unwrap();
    let authority = Authority::new("authority").unwrap();
    let issued = authority.server(&["127.0.0.1", "files.invalid"]).unwrap();
    let user = authority.client("me", &[]).unwrap();
    let files = [
        ("--ca-file", folder.write("ca.pem", authority.certificate()).unwrap()),
        ("--cert-file", folder.write("me.pem", &format!("\u{feff}{}", user.certificate)).unwrap()),
        ("--key-file", folder.write("me.key", &user.key).unwrap()),
    ];

    for (scheme, host, expected) in [
        (Scheme::Http, "files.invalid", &["certificate", "proxy"][..]),
        (Scheme::Https(&issued), "files.invalid", &["certificate", "proxy"]),
        (Scheme::Socks5, "files.invalid", &["certificate", "socks to files.invalid"]),
        (Scheme::Http, "127.0.0.1", &["certificate"]),
    ] {
        let seen = Seen::default();
        let port = server(&issued, seen.clone()).await;
        let mut command = tokio::process::Command::new(programs::command().await.unwrap());
        command.env_clear().env("HTTPS_PROXY", proxy(scheme, port, seen.clone()).await);
        command.args(["render", "files", "-f", &format!("https://{host}:{port}/a.yaml")]);
        for (flag, path) in &files {
            command.arg(flag).arg(path);
        }

        let said = String::from_utf8(command.output().await.unwrap().stderr).unwrap();

        assert!(said.contains("401") && !said.contains("p%40ss"), "{said}");
        assert_eq!(Vec::from_iter(seen.lock().unwrap().iter()), expected, "{said}");
    }
}

#[tokio::test]
async fn replaced_token_is_used_and_an_ignored_namespace_and_a_second_user_are_reported() {
    let east = Sandbox::shared().await.unwrap().east();
    let folder = Folder::new("kubeconfigs").unwrap();
    let path = folder.write("config", &east.kubeconfig_wrong_token().to_string()).unwrap();
    let (_running, client) = executor(&path, &[]).await;
    let run =
        async |draft: Draft| client.execute(draft.seal(), vec![]).await.unwrap().finish().await;
    run(draft(&["east"])).await.unwrap_err();

    let contexts = async || {
        let request = ExecutorServiceGetCapabilitiesRequest::default();
        client.executor().get_capabilities(request).await.unwrap().into_inner().contexts
    };
    folder.write("config", &kubeconfig(&json!({}), &json!({}))).unwrap();
    assert_eq!(contexts().await, ["c"]);

    let text = east
        .kubeconfig_admin()
        .to_string()
        .replace("  context:\n", "  context:\n    namespace: mine\n");
    folder.write("config", &format!("{text}- name: east\n  user: {{}}\n")).unwrap();
    let refusal = format!("{:?}", run(draft(&["east"])).await.unwrap_err());
    assert!(refusal.contains("more than one user `east`"), "{refusal}");

    folder.write("config", &text).unwrap();
    for (namespace, warns) in [("", true), ("default", true), ("kube-public", false)] {
        let outcome =
            run(draft(&["east"]).options(|options| options.default_namespace = namespace.into()))
                .await
                .unwrap();
        let warnings = outcome.started().unwrap().warnings.concat();
        assert_eq!(warnings.contains("namespace `mine`"), warns, "{warnings}");
    }
}

/// A proxy stands in for a gateway: both clusters have the URL of east, and each context has its
/// own certificate.
#[tokio::test]
async fn one_url_is_two_clusters_only_if_the_certificates_lead_to_two() {
    let sandbox = Sandbox::shared().await.unwrap();
    let east = sandbox.east();
    let west = sandbox.west();
    let folder = Folder::new("kubeconfigs").unwrap();
    let via = format!(
        "{}\n    proxy-url: {}",
        east.url(),
        proxy(Scheme::Http, west.port(), Seen::default()).await
    );
    let both = sandbox
        .control_plane()
        .kubeconfig()
        .to_string()
        .replace(&format!("{}\n", west.url()), &format!("{via}\n"));
    let (_running, client) = executor(&folder.write("config", &both).unwrap(), &[]).await;
    let run = async |access| {
        client.execute(draft(&["east", "west"]).seal(), access).await.unwrap().finish().await
    };

    let outcome = run(vec![]).await.unwrap();
    let clusters = &outcome.started().unwrap().clusters;
    assert_eq!(clusters[0].server, clusters[1].server);

    // The first run waits for a Deployment that no controller serves.
    let design = east.namespace_for("gateway").await.unwrap();
    let pods = json!({
        "metadata": {"labels": {"a": "b"}},
        "spec": {"containers": [{"name": "a", "image": "a"}]},
    });
    let web = json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "namespace": design},
        "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": pods},
    });
    let waiting = Draft::on(&["east"])
        .design(&design)
        .apply("web", &[], &web)
        .options(|options| options.require_ready = true);
    let mut waiting = client.execute(waiting.step_timeout(600_000).seal(), vec![]).await.unwrap();
    waiting.next().await.unwrap();
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": design}});
    for (cluster, refusal) in [("west", None), ("east", Some(tonic::Code::Aborted))] {
        let plan = Draft::on(&[cluster]).design(&design).apply("map", &[], &map).seal();
        let ended = client.execute(plan, vec![]).await.unwrap().finish().await;
        assert_eq!(ended.err().map(|status| status.code()), refusal, "{cluster}");
    }

    let other_user = east.kubeconfig_for("other", &["system:masters"]).unwrap().to_string();
    let status = run(vec![client::kubeconfig("west", other_user)]).await.unwrap_err();
    assert!(format!("{status:?}").contains("same API server as cluster east"), "{status:?}");
}
