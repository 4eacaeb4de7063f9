//! Searches for everything that would disappear with an object, and passes it to the check.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Removal, container, related::dependents_and_users};
use crate::{
    kubernetes::objects::Cluster,
    policy::{
        deletion::{Contents, KeepDecision, Permit, check::Impact, owned::Dependents},
        responses::classify::Verdict,
    },
    wire::Metadata,
};

/// An object that has passed the check.
pub(super) struct Checked {
    pub(super) permit: Permit,
    pub(super) dependents: Arc<Dependents>,
    /// Names of the left-overs that are deleted with a Namespace or CRD.
    pub(super) left_overs: Option<String>,
}

/// Checks the deletion of an object. The inner error is why the object stays.
///
/// # Errors
///
/// Fails if a search does.
pub(super) async fn check(
    cluster: &Cluster,
    what: &Removal<'_>,
    metadata: &Metadata,
    deadline: Instant,
) -> Result<Result<Checked, KeepDecision>, Verdict> {
    let object = what.live(metadata);
    let (contents, left_overs) = if object.has_contents() && !object.is_terminating() {
        Box::pin(container::judge_contents(cluster, what, deadline)).await?
    } else {
        (Contents::default(), None)
    };
    if let Some(kept) = contents.objection() {
        return Ok(Err(kept));
    }

    let (dependents, usage) = dependents_and_users(cluster, what, object, deadline).await?;
    let impact = Impact { dependents: &dependents, usage: &usage, contents: &contents };
    let permit = what.judge.check(object, what.purpose, &impact);
    Ok(permit.map(|permit| Checked { permit, dependents, left_overs }))
}
