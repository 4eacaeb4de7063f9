//! Proofs that a caller may do something with a run or a cluster.
//!
//! The engine reads, cancels and repeats a run only for a permit, and nothing outside this module
//! can make a permit. So a new entry point cannot forget the check.

use std::collections::BTreeSet;

use switchyard_service::auth::{self, Identity, Permission, Verb};

use super::{
    callers::denied_contexts,
    error::Error,
    permissions::{self, Origin},
    runs::RunFollower,
    state::Engine,
};
use crate::kubernetes::client::access::AccessSource;

/// Allows reading a run.
pub(crate) struct ReadPermit {
    run_id: String,
    /// The permissions behind the permit. A stream has to end when the caller loses any of them.
    pub(crate) permissions: Vec<Permission>,
}

/// Allows cancelling a run.
pub(crate) struct CancelPermit(String);

/// Allows loading the plan of a run, secrets included, to run it again.
pub(crate) struct RepeatPermit(String);

/// Allows reading the deployments on a cluster.
pub(crate) struct ClusterPermit {
    name: String,
    source: AccessSource,
}

impl ReadPermit {
    pub(super) fn run_id(&self) -> &str {
        &self.run_id
    }
}

impl CancelPermit {
    /// Whoever has started or joined a run may cancel it.
    pub(crate) fn of(follower: &RunFollower) -> Self {
        Self(follower.run_id().to_owned())
    }

    pub(crate) fn run_id(&self) -> &str {
        &self.0
    }
}

impl RepeatPermit {
    pub(super) fn run_id(&self) -> &str {
        &self.0
    }
}

impl ClusterPermit {
    /// Returns the cluster's name in the request, and how it is reached.
    pub(super) fn cluster(&self) -> (&str, &AccessSource) {
        (&self.name, &self.source)
    }
}

/// The methods for a run return `None` both if there is no such run and if the caller may not know
/// of it.
impl Engine {
    pub(crate) async fn may_read(
        &self,
        caller: Option<&Identity>,
        run_id: &str,
    ) -> Result<Option<ReadPermit>, Error> {
        let Some((auth, caller)) = self.callers.to_check(caller)? else {
            return Ok(Some(ReadPermit { run_id: run_id.to_owned(), permissions: Vec::new() }));
        };
        let Some(origin) = self.origin(run_id).await? else { return Ok(None) };

        let needed = origin.needs(&caller.name, Verb::Get);
        match auth.require(caller, &needed).await {
            Ok(()) => Ok(Some(ReadPermit { run_id: run_id.to_owned(), permissions: needed })),
            Err(auth::Error::Denied { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) async fn may_cancel(
        &self,
        caller: Option<&Identity>,
        run_id: &str,
    ) -> Result<Option<CancelPermit>, Error> {
        let permit = Some(CancelPermit(run_id.to_owned()));
        let Some((auth, caller)) = self.callers.to_check(caller)? else { return Ok(permit) };
        let Some(origin) = self.origin(run_id).await? else { return Ok(None) };

        match auth.require(caller, &origin.needs(&caller.name, Verb::Cancel)).await {
            Ok(()) => Ok(permit),
            Err(denied @ auth::Error::Denied { .. }) => {
                // A denial would tell a caller who may not read the run that it exists.
                let may_read =
                    auth.missing(caller, &origin.needs(&caller.name, Verb::Get)).await?.is_empty();
                if may_read { Err(denied.into()) } else { Ok(None) }
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) async fn may_repeat(
        &self,
        caller: Option<&Identity>,
        run_id: &str,
    ) -> Result<Option<RepeatPermit>, Error> {
        let permit = Some(RepeatPermit(run_id.to_owned()));
        let Some((auth, caller)) = self.callers.to_check(caller)? else { return Ok(permit) };
        let Some(origin) = self.origin(run_id).await? else { return Ok(None) };

        match auth.require(caller, &origin.needs(&caller.name, Verb::Get)).await {
            Err(auth::Error::Denied { .. }) => return Ok(None),
            checked => checked?,
        }
        auth.require(caller, &origin.needs(&caller.name, Verb::Rollback)).await?;
        Ok(permit)
    }

    /// A follow-up returns nothing of the plan, and writes only to the API servers that the run has
    /// written to. So it needs no `rollback`, but the permissions of the plan, which its start
    /// checks.
    pub(super) async fn may_follow_up(
        &self,
        caller: Option<&Identity>,
        run_id: &str,
    ) -> Result<Option<RepeatPermit>, Error> {
        Ok(self.may_read(caller, run_id).await?.map(|permit| RepeatPermit(permit.run_id)))
    }

    /// Returns a permit for each named cluster, or fails if the caller may not read one of them.
    /// Without names, returns a permit for each context that the caller may read.
    pub(crate) async fn may_read_clusters(
        &self,
        caller: Option<&Identity>,
        named: Vec<(String, AccessSource)>,
    ) -> Result<Vec<ClusterPermit>, Error> {
        let is_named = !named.is_empty();
        let mut clusters = named;
        if !is_named {
            let contexts = self.access.clusters_to_list();
            clusters.extend(contexts.into_iter().map(|name| (name, AccessSource::Name)));
        }
        let mut distinct = BTreeSet::new();
        clusters.retain(|(name, _)| distinct.insert(name.clone()));

        if let Some((auth, caller)) = self.callers.to_check(caller)? {
            let auth = if is_named { auth.clone() } else { auth.for_lists() };
            let contexts = clusters.iter().map(|(name, source)| permissions::context(name, source));
            let has_kubeconfig = contexts.clone().any(|context| context.is_none());
            let used = contexts.flatten().map(str::to_owned).collect();
            let denied = denied_contexts(&auth, caller, &[Verb::Get, Verb::Compare], used).await?;

            if is_named {
                let mut needed: Vec<_> =
                    denied.iter().map(|name| permissions::on(Verb::Get, name)).collect();
                needed.extend(has_kubeconfig.then(Permission::use_kubeconfigs));
                auth.require(caller, &needed).await?;
            }
            clusters.retain(|(name, source)| {
                permissions::context(name, source).is_none_or(|context| !denied.contains(context))
            });
        }

        Ok(clusters.into_iter().map(|(name, source)| ClusterPermit { name, source }).collect())
    }

    async fn origin(&self, run_id: &str) -> Result<Option<Origin>, Error> {
        if let Some(run) = self.runs.find(run_id) {
            return Ok(Some(run.origin.clone()));
        }

        let Some(history) = &self.history else { return Ok(None) };
        let Some(info) = history.counted(history.store.find(run_id).await)? else {
            return Ok(None);
        };
        let contexts = history.counted(history.store.contexts_of(run_id).await)?;
        Ok(Some(Origin { caller: info.caller, contexts }))
    }
}
