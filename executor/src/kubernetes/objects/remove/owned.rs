//! Checks what the garbage collector would delete with an object that is about to be removed.

use std::sync::Arc;

use tokio::time::Instant;

use crate::{
    kubernetes::objects::{
        Cluster,
        dependents::{DependentSearch, Dependents},
    },
    plan::relations::is_custom,
    policy::{
        deletion::{DeletionJudge, Live, owned},
        responses::classify::{self, Subject, Verdict},
    },
};

/// Returns the objects among which are those that `object` owns. `with_claims` adds the claims that
/// need not stay.
pub(crate) async fn candidates(
    cluster: &Cluster,
    subject: &Subject<'_>,
    object: Live<'_>,
    with_claims: bool,
    deadline: Instant,
) -> Result<Arc<Dependents>, Verdict> {
    // What a terminating object owns goes in any case.
    if object.is_terminating() {
        return Ok(Arc::default());
    }

    let search = DependentSearch::new(object.api_version, &object.metadata.namespace, with_claims);
    let found = cluster.dependents(search, deadline).await;
    found.map_err(|why| classify::owned_unknown(subject, &why))
}

/// Names an object that has to stay, and that one of these `owners` would take along.
pub(super) async fn kept_with_any(
    cluster: &Cluster,
    subject: &Subject<'_>,
    judge: DeletionJudge<'_>,
    owners: impl IntoIterator<Item = Live<'_>>,
    deadline: Instant,
) -> Result<Option<String>, Verdict> {
    for owner in owners {
        let found = candidates(cluster, subject, owner, false, deadline).await?;
        if let Some(kept) = judge.kept_with(owner, &found.objects) {
            return Ok(Some(format!(
                "{}, which owns {}, and that is marked to be kept",
                owner.label(),
                kept.live().label()
            )));
        }
    }
    Ok(None)
}

/// Returns what a user should know of the objects that go with `object`.
pub(super) fn warnings(object: Live<'_>, found: &Dependents) -> Vec<String> {
    let mut warnings = Vec::from_iter(owned::claims_going_with(object, &found.objects));

    let often_owns_claims = is_custom(object.api_version) || object.kind == "StatefulSet";
    if found.lacks_claims && often_owns_claims {
        warnings.push(
            "the credentials may not list PersistentVolumeClaims, so any that it owns are deleted \
             with it, even with a keep annotation"
                .into(),
        );
    }

    if !found.unlisted.is_empty() {
        warnings.push(format!(
            "objects of kind {} could not be listed, so any that it owns are deleted with it, even \
             with a keep annotation",
            found.unlisted.join(", ")
        ));
    }
    warnings
}
