//! The TypeScript example in Chromium: Deploy by gRPC-Web.

use std::{convert::Infallible, fs, path::Path, process::Command};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use serde_json::json;
use switchyard_tests::{
    browser::flags,
    clients::{Client, Language},
    harness::{clusters::SHOP, design::Design, services::Services, wait::within},
    prerequisites::{Prerequisite, chromium},
    sandbox::{Folder, Process, certs::Authority},
};
use tokio::{net::TcpListener, sync::mpsc};
use tokio_util::task::AbortOnDropHandle;

/// Submits the form once for each of `designs`, and posts the text of each output to the page's
/// server.
const USER: &str = r#"
const fields = document.querySelector("form").elements;
const output = document.querySelector("output");
for (const design of designs) {
  fields.executor.value = executor;
  fields.design.value = design;
  const ended = new Promise((done) => output.addEventListener("ended", done, { once: true }));
  document.querySelector("button").click();
  await ended;
  await fetch("/output", { method: "POST", body: output.textContent });
}"#;

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn page_shows_a_refusal_and_deploys() {
    let Some(chromium) = chromium() else { return Prerequisite::Chromium.skip() };
    let client = match Language::TypeScript.client().await.unwrap() {
        Client::Ready(client) => client,
        Client::Missing(toolchain) => return toolchain.skip(),
    };
    let built = Path::new(client.get_args().next().unwrap()).parent().unwrap();

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    let folder = Folder::new("browser").unwrap();
    let identity = Authority::new("executor").unwrap().server(&["127.0.0.1"]).unwrap();
    let services = Services::scripted_with(|executor| {
        executor
            .arg(format!("--grpc-web-origins={origin}"))
            .env("SWITCHYARD_TLS_CERT", folder.write("tls.crt", &identity.certificate).unwrap())
            .env("SWITCHYARD_TLS_KEY", folder.write("tls.key", &identity.key).unwrap())
    })
    .await;

    let designs = [&["<b>nobody</b>"][..], &[]]
        .map(|depends_on| Design::new().config_map("settings", SHOP, depends_on).text());
    let page = format!(
        "{}<script type=module>const designs = {}, executor = 'https://{}'; {USER}</script>",
        fs::read_to_string(built.join("../index.html")).unwrap(),
        json!(designs),
        services.executor.address(),
    );
    let script = fs::read(built.join("page.js")).unwrap();
    let (posted, mut outputs) = mpsc::unbounded_channel();
    let _serving =
        AbortOnDropHandle::new(tokio::spawn(serve(listener, page.into(), script.into(), posted)));

    let mut browser = Command::new(chromium);
    browser.args(flags(folder.path()).unwrap()).arg("--ignore-certificate-errors").arg(origin);
    let _browser = Process::start("chromium", &browser, &folder.path().join("log")).unwrap();

    let refused = within(outputs.recv()).await.unwrap();
    assert!(refused.contains("UNKNOWN_DEPENDENCY") && refused.contains("<b>nobody"), "{refused}");
    assert!(!refused.contains("retrying"), "{refused}");

    let deployed = within(outputs.recv()).await.unwrap();
    assert!(deployed.contains("settings on west OUTCOME_SUCCEEDED CHANGE_CREATED"), "{deployed}");
    assert!(deployed.ends_with("VERDICT_SUCCEEDED\n"), "{deployed}");
}

/// Serves the page and its script, and passes on what the page posts.
async fn serve(
    listener: TcpListener,
    page: Bytes,
    script: Bytes,
    posted: mpsc::UnboundedSender<String>,
) {
    let answer = move |request: http::Request<Incoming>| {
        let is_script = request.uri().path() == "/out/page.js";
        let content = if is_script { script.clone() } else { page.clone() };
        let posted = posted.clone();
        async move {
            let body = request.into_body().collect().await.unwrap().to_bytes();
            if !body.is_empty() {
                posted.send(String::from_utf8_lossy(&body).into_owned()).ok();
            }
            Ok::<_, Infallible>(http::Response::new(Full::new(content)))
        }
    };

    loop {
        let connection = TokioIo::new(listener.accept().await.unwrap().0);
        let server = hyper::server::conn::http1::Builder::new();
        tokio::spawn(server.serve_connection(connection, service_fn(answer.clone())));
    }
}
