//! Reads the versions of a group from plain discovery, which every API server supports.

use http::StatusCode;
use tokio::time::{Duration, Instant, sleep};

use super::get;
use crate::{
    kubernetes::client::{Connection, read_error::ReadError},
    plan::kind::group,
    wire::discovery::{CoreVersions, GroupList, NamedGroup},
};

/// Returns the apiVersions of a group. Empty if the API server's list of groups lacks it.
///
/// # Errors
///
/// Fails if the response is anything but 200 with the list.
pub(super) async fn versions(
    cluster: &Connection,
    group: &str,
    deadline: Instant,
) -> Result<Vec<String>, ReadError> {
    let path = if group.is_empty() { "/api" } else { "/apis" };
    let reply = get(cluster, path, Some("application/json"), "", deadline).await?;
    if reply.status != StatusCode::OK {
        return Err(ReadError::ApiGroups(reply.status));
    }
    read(group, &reply.body)
        .ok_or(ReadError::UnexpectedDocument { expected: "a list of API groups" })
}

/// Reports whether a version that has answered 404 leaves the API server's list. After the last CRD
/// of a version is deleted, the list has the version for another moment.
pub(super) async fn is_withdrawn(
    cluster: &Connection,
    api_version: &str,
    deadline: Instant,
) -> Result<bool, ReadError> {
    for pause in [0, 200, 800].map(Duration::from_millis) {
        // A request that runs into the deadline would hide the 404 behind a timeout.
        if Instant::now() + 2 * pause >= deadline {
            break;
        }
        sleep(pause).await;

        let listed = versions(cluster, group(api_version), deadline).await?;
        if !listed.iter().any(|version| version == api_version) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the apiVersions of one group with a request for this group alone. `None` does not prove
/// that there is no such group.
pub(super) async fn versions_of(
    cluster: &Connection,
    group: &str,
    deadline: Instant,
) -> Option<Vec<String>> {
    // The core group has one version.
    if group.is_empty() {
        return None;
    }

    let reply = get(cluster, &format!("/apis/{group}"), Some("application/json"), "", deadline)
        .await
        .ok()?;
    if reply.status != StatusCode::OK {
        return None;
    }

    let group: NamedGroup = serde_json::from_slice(&reply.body).ok()?;
    Some(group.versions.into_iter().map(|version| version.group_version).collect())
}

fn read(group: &str, body: &[u8]) -> Option<Vec<String>> {
    if group.is_empty() {
        let core: CoreVersions = serde_json::from_slice(body)
            .ok()
            .filter(|core: &CoreVersions| core.kind == "APIVersions")?;
        return Some(core.versions);
    }

    let all: GroupList =
        serde_json::from_slice(body).ok().filter(|all: &GroupList| all.kind == "APIGroupList")?;
    let group = all.groups.into_iter().find(|listed| listed.name == group);
    let versions = group.into_iter().flat_map(|group| group.versions);
    Some(versions.map(|version| version.group_version).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_list_that_lacks_a_group_says_that_there_is_none() {
        let list = br#"{"kind":"APIGroupList","groups":[
            {"name":"a.example","versions":[{"groupVersion":"a.example/v2"}]}]}"#;
        assert_eq!(read("a.example", list), Some(vec!["a.example/v2".to_owned()]));
        assert_eq!(read("b.example", list), Some(Vec::new()));
        assert_eq!(
            read("", br#"{"kind":"APIVersions","versions":["v1"]}"#),
            Some(vec!["v1".to_owned()])
        );
        for body in [
            "{}",
            "<html></html>",
            r#"{"kind":"APIGroupList"}"#,
            r#"{"kind":"Status","groups":[]}"#,
        ] {
            assert_eq!(read("a.example", body.as_bytes()), None, "{body}");
        }
    }
}
