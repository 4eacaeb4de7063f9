//! Hashes of the schema of each group version, from the API server's index of OpenAPI documents. A
//! hash changes whenever a CRD of its group version does.

use std::collections::BTreeMap;

use tokio::{
    sync::OnceCell,
    time::{Duration, Instant},
};

use super::{Connection, Deadline};
use crate::wire::discovery::{Document, OpenApi};

/// Timeout for reading the index. Without the index, objects are written as if nothing were known
/// about them.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Hashes by group version. Empty if the API server returned none.
#[derive(Default)]
pub(super) struct SchemaHashes(OnceCell<BTreeMap<String, String>>);

impl Connection {
    /// Returns the hash of the schema of a group version. The index is read once per run.
    pub(crate) async fn schema(&self, api_version: &str, deadline: Instant) -> Option<&str> {
        let deadline = deadline.min(Instant::now() + READ_TIMEOUT);
        let hashes = self.schemas.0.get_or_init(async || {
            let reply = self.get("/openapi/v3", Deadline::fixed(deadline)).await;
            reply.ok().and_then(|reply| read(&reply.body)).unwrap_or_default()
        });
        tokio::time::timeout_at(deadline, hashes).await.ok()?.get(api_version).map(String::as_str)
    }
}

fn read(body: &[u8]) -> Option<BTreeMap<String, String>> {
    let OpenApi { paths } = serde_json::from_slice(body).ok()?;
    let hashes = paths.into_iter().filter_map(|(path, Document { url })| {
        let api_version = path.strip_prefix("apis/").or_else(|| path.strip_prefix("api/"))?;
        let (_, hash) = url.split_once("?hash=")?;
        Some((api_version.to_owned(), hash.to_owned()))
    });
    Some(hashes.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_read_by_group_version() {
        let index = br#"{"paths": {
            "api/v1": {"serverRelativeURL": "/openapi/v3/api/v1?hash=AB"},
            "apis/apps/v1": {"serverRelativeURL": "/x?hash=CD"},
            "apis/apps": {"serverRelativeURL": "/x"},
            "version": {"serverRelativeURL": "/openapi/v3/version?hash=EF"}}}"#;
        let wanted = [("v1", "AB"), ("apps/v1", "CD")]
            .map(|(version, hash)| (version.to_owned(), hash.to_owned()));
        assert_eq!(read(index), Some(wanted.into()));
        assert_eq!(read(b"<html>"), None);
    }
}
