//! Answers a `lookup` call of a chart.

use serde_json::{Value, json};
use switchyard_proto::v1::ChartLookup;
use switchyard_service::budget::{Exceeded, Share};
use tokio::time::Instant;

use super::{
    Cluster,
    listing::{self, Kind},
    object,
};
use crate::{
    kubernetes::client::{discovery, read_error::ReadError},
    policy::responses::classify::Subject,
};

/// Returns the object or the list as JSON, or nothing if the object or its kind does not exist. The
/// result is counted in `memory`.
pub(crate) async fn read(
    cluster: &Cluster,
    ChartLookup { api_version, kind, namespace, name }: &ChartLookup,
    memory: &parking_lot::Mutex<Share>,
    deadline: Instant,
) -> Result<Vec<u8>, ReadError> {
    // These go into the path of a request.
    let is_segment = |text: &str| !matches!(text, "." | "..");
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '.');
    let is_version = api_version
        .splitn(2, '/')
        .all(|part| !part.is_empty() && part.chars().all(is_plain) && is_segment(part));
    if !is_version || !is_segment(namespace) || !is_segment(name) {
        return Ok(Vec::new());
    }

    let resource = match cluster.find(api_version, kind, Instant::now(), deadline).await {
        Ok(resource) => resource,
        Err(discovery::Error::Unknown { .. } | discovery::Error::NoVersion) => {
            return Ok(Vec::new());
        }
        Err(discovery::Error::Failed(why)) => return Err(why),
    };
    let namespace = if resource.namespaced { namespace } else { "" };
    let too_large = |why: Exceeded| ReadError::Unusable(format!("the result is too large: {why}"));

    if !name.is_empty() {
        // As for helm, an object of a namespaced kind is found only with its namespace.
        if resource.namespaced && namespace.is_empty() {
            return Ok(Vec::new());
        }
        let subject = Subject::new(&cluster.name, api_version, kind, namespace, name);
        let found: Option<Value> =
            object::read_whole(cluster, &subject, &resource, deadline).await?;

        let json = found.map(|object| object.to_string().into_bytes()).unwrap_or_default();
        memory.lock().take(json.len()).map_err(too_large)?;
        return Ok(json);
    }

    let served = Kind { api_version: api_version.clone(), kind: kind.clone(), resource };
    let mut exceeded = None;
    let add = |items: &mut Vec<String>, item: &Value| {
        let item = item.to_string();
        // It is copied once into the list.
        match memory.lock().take(2 * item.len()) {
            Ok(()) => items.push(item),
            Err(why) => exceeded = Some(why),
        }
    };
    let items = listing::each(cluster, &served, namespace, deadline, add).await?;
    exceeded.map_or(Ok(()), |why| Err(too_large(why)))?;

    let head = json!({"apiVersion": api_version, "kind": format!("{kind}List"), "metadata": {}});
    let head = head.to_string();
    Ok(format!(r#"{},"items":[{}]}}"#, &head[..head.len() - 1], items.join(",")).into_bytes())
}
