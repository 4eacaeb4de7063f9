//! The command refuses a server of another release.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use switchyard_proto::v1;
use switchyard_tests::harness::{manifests::config_map, user::User};
use tokio_util::task::AbortOnDropHandle;
use tonic::{
    Request, Response,
    body::Body,
    server::Grpc,
    transport::{Server, server::TcpIncoming},
};
use tonic_prost::ProstCodec;
use tower::service_fn;

/// Answers any call with the capabilities of version 0.1.0. Both services send their version in the
/// same field.
async fn answer(request: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
    let capabilities = service_fn(async |_: Request<()>| {
        Ok(Response::new(v1::PlannerServiceGetCapabilitiesResponse {
            version: "0.1.0".into(),
            ..Default::default()
        }))
    });
    Ok(Grpc::new(ProstCodec::default()).unary(capabilities, request).await)
}

#[tokio::test]
async fn server_of_another_release_is_only_asked_for_its_version() {
    let paths = Arc::new(Mutex::new(Vec::new()));
    let called = paths.clone();
    let service = service_fn(move |request: http::Request<Body>| {
        called.lock().unwrap().push(request.uri().path().to_owned());
        answer(request)
    });
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = incoming.local_addr().unwrap();
    let serving = Server::builder().serve_with_incoming(service, incoming);
    let _serving = AbortOnDropHandle::new(tokio::spawn(serving));

    let user = User::new("");
    user.write("app.yaml", &config_map("one", "a"));
    user.write(
        "switchyard.yaml",
        "name: team\nenvironments: {prod: {clusters: [{name: east}]}}\n\
         deployments: [{name: a, namespace: shop, manifests: [app.yaml]}]\n",
    );

    for (command, flag) in [
        ("validate -f app.yaml --name app", "--planner"),
        ("undeploy -y app --keep-objects --context east", "--planner"),
        ("deploy -y -e prod", "--planner"),
        ("registry list", "--planner"),
        ("deploy -y -f app.yaml --name app --context east", "--executor"),
        ("deploy -y -e prod", "--executor"),
        ("rollback -y app --context east", "--executor"),
        ("list --context east", "--executor"),
        ("runs", "--executor"),
        ("console", "--executor"),
    ] {
        let output = user.run(&format!("switchyard {command} {flag} {address}")).await;
        let cause = format!("the server of {flag} has version 0.1.0");
        output.ends(3, &[]).notes(&[&cause, "install the same release"]);
    }

    let paths = paths.lock().unwrap();
    assert!(paths.iter().all(|path| path.ends_with("/GetCapabilities")), "{paths:?}");
}
