//! The metrics of simulated pods, for a real Prometheus to scrape. No container runs, so the image
//! of a Deployment decides what its customers get.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use switchyard_tests::sandbox::ControlPlane;
use tokio::{net::TcpListener, sync::Mutex};

/// The image that answers a third of its requests with 500. Any other has no errors.
pub(crate) const FAULTY: &str = "shop:answers-500";
/// Number of requests between two scrapes.
const REQUESTS: u64 = 30;

/// The Deployment `web` of one cluster.
struct Shop {
    cluster: String,
    deployments: Api<Deployment>,
    requests: u64,
    errors: u64,
}

/// Serves the metrics on a free port of loopback until the process ends, and returns the address.
pub(crate) async fn serve(plane: &ControlPlane) -> anyhow::Result<SocketAddr> {
    let mut shops = Vec::new();
    for cluster in plane.clusters() {
        let deployments = Api::namespaced(cluster.client().await?, "default");
        shops.push(Shop { cluster: cluster.name().into(), deployments, requests: 0, errors: 0 });
    }
    let shops = Arc::new(Mutex::new(shops));
    let respond = service_fn(move |_| scrape(shops.clone()));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .context("failed to listen on loopback")?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(
                http1::Builder::new().serve_connection(TokioIo::new(stream), respond.clone()),
            );
        }
    });
    Ok(address)
}

async fn scrape(shops: Arc<Mutex<Vec<Shop>>>) -> anyhow::Result<http::Response<Full<Bytes>>> {
    let mut text = String::new();
    for shop in shops.lock().await.iter_mut() {
        let Some(web) = shop.deployments.get_opt("web").await? else { continue };
        shop.requests += REQUESTS;
        if image_of(&web) == Some(FAULTY) {
            shop.errors += REQUESTS / 3;
        }
        for (metric, count) in
            [("shop_requests_total", shop.requests), ("shop_errors_total", shop.errors)]
        {
            text += &format!("{metric}{{cluster=\"{}\"}} {count}\n", shop.cluster);
        }
    }
    Ok(http::Response::builder()
        .header("content-type", "text/plain; version=0.0.4")
        .body(text.into())?)
}

pub(crate) fn image_of(deployment: &Deployment) -> Option<&str> {
    deployment.spec.template.spec.as_ref()?.containers.first()?.image.as_deref()
}
