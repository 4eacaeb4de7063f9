//! Checks how a call that only reads is to reach its clusters.

use std::collections::{HashMap, HashSet};

use prost::Message as _;
use switchyard_proto::v1;
use tonic::Status;

use super::refuse;
use crate::kubernetes::client::access::AccessSource;

/// Maximum number of clusters of a request.
pub(super) const MOST_CLUSTERS: usize = 10_000;
/// Maximum size of the access to a cluster, in bytes.
const MOST_ACCESS_BYTES: usize = 1024 * 1024;

/// Returns the clusters that a request names, each with the way to reach it. Without `names`, they
/// are those of `access`.
pub(super) fn with_access(
    names: &[String],
    access: Vec<v1::ClusterAccess>,
) -> Result<Vec<(String, AccessSource)>, Status> {
    if access.len() > MOST_CLUSTERS {
        return Err(refuse::request("access", "must have at most 10,000 entries"));
    }
    let of_access: Vec<_> = access.iter().map(|access| access.name.clone()).collect();
    let names = if names.is_empty() { &of_access } else { names };
    let known: HashSet<_> = names.iter().collect();

    let mut sources = HashMap::new();
    for (position, access) in access.into_iter().enumerate() {
        let field = format!("access[{position}]");
        if !(1..=253).contains(&access.name.len()) || !known.contains(&access.name) {
            return Err(refuse::request(&field, "must name one of the request's clusters"));
        }
        if access.encoded_len() > MOST_ACCESS_BYTES {
            return Err(refuse::request(&field, "must have at most 1 MiB"));
        }
        let Some(source) = access.source.map(AccessSource::from) else {
            return Err(refuse::request(&field, "needs a kubeconfig or a context"));
        };
        if sources.insert(access.name, source).is_some() {
            return Err(refuse::request(&field, "an earlier entry is for the same cluster"));
        }
    }

    let source_of = |name: &String| sources.get(name).cloned().unwrap_or(AccessSource::Name);
    Ok(names.iter().map(|name| (name.clone(), source_of(name))).collect())
}
