//! Plain HTTP on loopback, for requests to etcd, Jaeger, the planner and the console.

use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};

/// Limit for a response.
const LIMIT: Duration = Duration::from_secs(120);

/// Sends a GET request and returns the body. A status other than 2xx is an error.
pub(crate) async fn get(url: &str) -> anyhow::Result<Bytes> {
    let (status, body) = send(http::Request::get(url).body(Full::default())?).await?;
    if !status.is_success() {
        bail!("{status}: {}", String::from_utf8_lossy(&body));
    }
    Ok(body)
}

/// Returns status and body of the response.
pub(crate) async fn send(
    request: http::Request<Full<Bytes>>,
) -> anyhow::Result<(http::StatusCode, Bytes)> {
    let response = exchange(request).await?;
    Ok((response.status(), response.into_body()))
}

/// Returns the whole response.
pub(crate) async fn exchange(
    request: http::Request<Full<Bytes>>,
) -> anyhow::Result<http::Response<Bytes>> {
    // A new client for each request, since a shared one would be tied to the runtime of the first
    // test.
    let client = Client::builder(TokioExecutor::new()).build_http();
    let url = request.uri().clone();
    let exchange = async {
        let (parts, body) = client.request(request).await?.into_parts();
        Ok(http::Response::from_parts(parts, body.collect().await?.to_bytes()))
    };
    tokio::time::timeout(LIMIT, exchange)
        .await
        .with_context(|| format!("{url} did not answer within {LIMIT:?}"))?
}
