//! Registers components with a planner, as Meshery's adapters do.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context as _, ensure};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures::TryStreamExt as _;
use serde_json::{Value, json};
use switchyard_proto::v1::{
    ListModelsRequest, ListModelsResponse, registry_service_client::RegistryServiceClient,
};

use crate::programs::Running;

/// The route of shipped adapters.
pub const ROUTE: &str = "/api/meshmodel/components/register";
/// Time limit for a planner to read its registry again.
const RELOAD: Duration = Duration::from_secs(120);

/// Returns what `MESHERY_SERVER` is for a planner that serves.
pub fn server(planner: &Running) -> anyhow::Result<String> {
    let log = planner.log();
    let line = log
        .lines()
        .find(|line| line.contains("adapters can register"))
        .context("registration is off")?;
    Ok(format!(
        "http://{}",
        serde_json::from_str::<Value>(line)?["address"].as_str().unwrap_or_default()
    ))
}

/// Returns the body that a shipped adapter at `address` sends for a component.
pub fn body(address: SocketAddr, entity: &Value) -> Value {
    let host = json!({
        "Hostname": address.ip(),
        "Port": address.port(),
        "Metadata": uuid::Uuid::new_v4().to_string(),
    });
    json!({
        "host": host,
        "entityType": "component",
        "entity": BASE64_STANDARD.encode(entity.to_string()),
    })
}

/// Sends a request, and returns status and text of the response.
pub async fn send(request: http::request::Builder, body: String) -> anyhow::Result<(u16, String)> {
    let (status, text) = crate::sandbox::http::send(request.body(body.into())?).await?;
    Ok((status.as_u16(), String::from_utf8_lossy(&text).into()))
}

/// Registers a component for the adapter at `address`.
pub async fn register(server: &str, address: SocketAddr, entity: &Value) -> anyhow::Result<()> {
    let (status, text) =
        send(http::Request::post(format!("{server}{ROUTE}")), body(address, entity).to_string())
            .await?;
    ensure!(status == 200, "the planner answers a registration with {status}: {text}");
    Ok(())
}

/// Waits until the entries of a model are as `wanted`, and returns them.
pub async fn listed(
    planner: &Running,
    model: &str,
    wanted: impl Fn(&[ListModelsResponse]) -> bool,
) -> anyhow::Result<Vec<ListModelsResponse>> {
    let mut client = RegistryServiceClient::connect(planner.url()).await?;
    let start = std::time::Instant::now();
    loop {
        let entries: Vec<_> = client
            .list_models(ListModelsRequest { model: model.into() })
            .await?
            .into_inner()
            .try_collect()
            .await?;
        if wanted(&entries) {
            return Ok(entries);
        }
        ensure!(start.elapsed() < RELOAD, "the planner still lists {entries:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
