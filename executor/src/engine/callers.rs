//! What a caller may do: asks the auth cluster for the [`permissions`] that a call needs, and counts each caller's runs.
//!
//! Without authentication there is no caller, and everything is allowed.

mod stored;

use std::collections::BTreeSet;

use switchyard_service::auth::{self, Auth, Identity, Permission, Verb};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(super) use self::stored::StoredCaller;
use super::{
    Engine, Error,
    intake::Accepted,
    permissions::{self, Origin, Rights, UNNAMED},
};
use crate::{in_use::InUse, store::Visible};

/// How an executor treats its callers.
pub(crate) struct Callers {
    pub(crate) auth: Auth,
    /// Maximum number of runs of one caller.
    most: Option<usize>,
    slots: InUse<String, Semaphore>,
}

/// What a caller wants of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Read,
    Cancel,
    /// To run its plan again.
    Repeat,
}

/// Returns the name of a caller; empty if there is none.
pub(crate) fn name(caller: Option<&Identity>) -> &str {
    caller.map_or("", |caller| &caller.name)
}

impl Callers {
    pub(crate) fn new(auth: Auth, most: Option<usize>) -> Self {
        Self { auth, most, slots: InUse::default() }
    }
}

impl Engine {
    fn auth<'a>(&'a self, caller: Option<&'a Identity>) -> Option<(&'a Auth, &'a Identity)> {
        Some((&self.callers.as_ref()?.auth, caller?))
    }

    /// Checks that the caller may run a plan.
    pub(super) async fn permit_plan(&self, caller: Option<&Identity>, accepted: &Accepted) -> Result<(), Error> {
        let Some((auth, caller)) = self.auth(caller) else { return Ok(()) };
        let Accepted { plan, access, .. } = accepted;
        let needed = permissions::of_plan(plan.operation, plan.dry_run, plan.clusters.iter().zip(access));
        Ok(auth.require(caller, &needed).await?)
    }

    /// Checks that this executor may continue a run, and that its caller may still run it.
    pub(super) async fn permit_takeover(&self, caller: Option<&StoredCaller>, run: &Accepted) -> Result<(), Error> {
        let rights = |has_caller, impersonates| match (has_caller, impersonates) {
            (false, _) => Rights::Unchecked,
            (true, false) => Rights::Checked,
            (true, true) => Rights::Impersonated,
        };
        let then = rights(caller.is_some(), caller.is_some_and(|caller| caller.impersonated));
        if let Some(why) = permissions::cannot_continue(then, rights(self.callers.is_some(), self.impersonates)) {
            return Err(Error::OtherRights(why));
        }
        self.permit_plan(caller.map(|caller| &caller.identity), run).await
    }

    /// Checks that the caller may act on a run, and returns the permissions that allow it. Returns `None` if there is no such run
    /// or the caller may not know of it.
    pub(crate) async fn permit(
        &self,
        caller: Option<&Identity>,
        action: Action,
        run_id: &str,
    ) -> Result<Option<Vec<Permission>>, Error> {
        let Some((auth, caller)) = self.auth(caller) else { return Ok(Some(Vec::new())) };
        let Some(origin) = self.origin(run_id).await? else { return Ok(None) };
        let needed = origin.needs(&caller.name, if action == Action::Cancel { Verb::Cancel } else { Verb::Get });
        match auth.require(caller, &needed).await {
            Ok(()) if action == Action::Repeat && !origin.is_of(&caller.name) => Err(Error::NotOwn(run_id.to_owned())),
            Ok(()) => Ok(Some(needed)),
            Err(denied @ auth::Error::Denied { .. }) => {
                let to_see = origin.needs(&caller.name, Verb::Get);
                let sees = action == Action::Cancel && auth.missing(caller, &to_see).await?.is_empty();
                if sees { Err(denied.into()) } else { Ok(None) }
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns which runs the caller may see; `None` for all.
    pub(super) async fn visible(&self, caller: Option<&Identity>) -> Result<Option<Visible>, Error> {
        let Some((auth, caller)) = self.auth(caller) else { return Ok(None) };
        if auth.missing(caller, &[permissions::on(Verb::Get, UNNAMED)]).await?.is_empty() {
            return Ok(None);
        }
        let mut used = match &self.history {
            Some(history) => history.counted(history.store.contexts().await)?,
            None => self.runs.list().iter().flat_map(|run| run.origin.contexts.clone()).collect(),
        };
        used.remove(UNNAMED);
        let contexts = allowed(auth, caller, Verb::Get, &used).await?;
        Ok(Some(Visible { caller: caller.name.clone(), contexts }))
    }

    /// Returns those of the sorted `contexts` on which the caller has some permission.
    pub(crate) async fn usable(&self, caller: Option<&Identity>, contexts: &[String]) -> Result<Vec<String>, Error> {
        let Some((auth, caller)) = self.auth(caller) else { return Ok(contexts.to_vec()) };
        let mut without: BTreeSet<_> = contexts.iter().cloned().collect();
        for verb in [Verb::Deploy, Verb::Get, Verb::Compare, Verb::Undeploy, Verb::Cancel] {
            let with = allowed(auth, caller, verb, &without).await?;
            without.retain(|context| !with.contains(context));
        }
        Ok(contexts.iter().filter(|context| !without.contains(*context)).cloned().collect())
    }

    /// Takes one of the caller's slots for a run, if they are limited.
    pub(super) fn slot(&self, caller: Option<&Identity>) -> Result<Option<OwnedSemaphorePermit>, Error> {
        let (Some(Callers { most: Some(most), slots, .. }), Some(caller)) = (&self.callers, caller) else {
            return Ok(None);
        };
        let slots = slots.get(caller.name.clone(), || Semaphore::new(*most));
        slots.try_acquire_owned().map(Some).map_err(|_| Error::TooManyOfCaller(*most))
    }

    async fn origin(&self, run_id: &str) -> Result<Option<Origin>, Error> {
        if let Some(run) = self.runs.find(run_id) {
            return Ok(Some(run.origin.clone()));
        }
        let Some(history) = &self.history else { return Ok(None) };
        let Some(info) = history.counted(history.store.find(run_id).await)? else { return Ok(None) };
        Ok(Some(Origin { caller: info.caller, contexts: history.counted(history.store.contexts_of(run_id).await)? }))
    }
}

/// Returns those of `contexts` on which the caller has `verb`.
async fn allowed(
    auth: &Auth,
    caller: &Identity,
    verb: Verb,
    contexts: &BTreeSet<String>,
) -> Result<BTreeSet<String>, Error> {
    let wanted: Vec<_> = contexts.iter().map(|context| permissions::on(verb, context)).collect();
    let missing = BTreeSet::from_iter(auth.missing(caller, &wanted).await?);
    Ok(contexts.iter().zip(&wanted).filter(|(_, it)| !missing.contains(*it)).map(|(name, _)| name.clone()).collect())
}
