//! Searches for the dependents of an object that is about to be deleted, and for their users.

use std::sync::Arc;

use futures::future::join;
use tokio::time::Instant;

use super::Removal;
use crate::{
    kubernetes::objects::{Cluster, dependents::DependentSearch, users::UserSearch},
    policy::{
        deletion::{Live, owned::Dependents, users::Usage},
        responses::classify::{self, Verdict},
    },
};

/// Returns the objects among which are the dependents of `object`, and the users of both.
pub(super) async fn dependents_and_users(
    cluster: &Cluster,
    what: &Removal<'_>,
    object: Live<'_>,
    deadline: Instant,
) -> Result<(Arc<Dependents>, Usage), Verdict> {
    // What a terminating object owns goes in any case.
    if object.is_terminating() {
        return Ok(Default::default());
    }

    let search = DependentSearch::new(object.api_version, &object.metadata.namespace);
    let users =
        UserSearch::new(cluster, what.judge, deadline).before_deleting(&object.metadata.uid);
    let own_names = what.purpose.names_to_search(object, &[]);
    let (dependents, usage) =
        Box::pin(join(cluster.dependents(search, deadline), users.find(&own_names))).await;

    let dependents =
        dependents.map_err(|why| classify::owned_unknown(&what.subject, &why.to_string()))?;

    let names = what.purpose.names_to_search(object, &dependents.objects);
    let usage = if names == own_names { usage } else { Box::pin(users.find(&names)).await };
    Ok((dependents, usage))
}
