//! What a caller may do: asks the auth cluster for the [`permissions`] that a call needs, and
//! counts each caller's runs.
//!
//! Without authentication there is no caller, and everything is allowed.

mod stored;

use std::collections::BTreeSet;

use switchyard_service::auth::{Auth, Identity, Permission, Verb};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(super) use self::stored::{Damaged, StoredCaller};
use super::{
    error::Error,
    intake::Accepted,
    permissions::{self, Rights},
};
use switchyard_service::in_use::InUse;

/// How an executor treats its callers.
#[derive(Default)]
pub(crate) struct Callers {
    /// `None` if they are not authenticated.
    pub(crate) auth: Option<Auth>,
    /// Whether runs act as their callers on the executor's own contexts.
    pub(crate) impersonates: bool,
    /// Maximum number of runs of one caller.
    most: Option<usize>,
    slots: InUse<String, Semaphore>,
}

/// Returns the name of a caller; empty if there is none.
pub(crate) fn name(caller: Option<&Identity>) -> &str {
    caller.map_or("", |caller| &caller.name)
}

impl Callers {
    pub(crate) fn new(auth: Option<Auth>, impersonates: bool, most: Option<usize>) -> Self {
        Self { auth, impersonates, most, slots: InUse::default() }
    }

    /// Returns the caller whose permissions have to be checked, and where; `None` if callers are
    /// not authenticated. With authentication, a call without a caller fails instead of getting
    /// every permission.
    pub(super) fn to_check<'a>(
        &'a self,
        caller: Option<&'a Identity>,
    ) -> Result<Option<(&'a Auth, &'a Identity)>, Error> {
        let Some(auth) = &self.auth else { return Ok(None) };
        Ok(Some((auth, caller.ok_or(Error::NoCaller)?)))
    }

    /// Checks that the caller may run a plan.
    pub(super) async fn permit_plan(
        &self,
        caller: Option<&Identity>,
        accepted: &Accepted,
    ) -> Result<(), Error> {
        let Accepted { plan, access, .. } = accepted;
        let needed =
            permissions::of_plan(plan.operation, plan.dry_run, plan.clusters.iter().zip(access));
        self.require(caller, &needed).await
    }

    /// Checks that this executor may continue a run, and that its caller may still run it.
    pub(super) async fn permit_takeover(
        &self,
        caller: Option<&StoredCaller>,
        run: &Accepted,
    ) -> Result<(), Error> {
        self.may_continue(caller)?;
        match caller {
            Some(caller) => self.permit_plan(Some(&caller.identity), run).await,
            // The run began in an executor that authenticated nobody.
            None => Ok(()),
        }
    }

    /// Checks that this executor gives the runs of a stored caller the rights that they began with.
    pub(super) fn may_continue(&self, caller: Option<&StoredCaller>) -> Result<(), Error> {
        let rights = |has_caller, impersonates| match (has_caller, impersonates) {
            (false, _) => Rights::Unchecked,
            (true, false) => Rights::Checked,
            (true, true) => Rights::Impersonated,
        };
        let then = rights(caller.is_some(), caller.is_some_and(|caller| caller.impersonated));
        let now = rights(self.auth.is_some(), self.impersonates);
        match permissions::cannot_continue(then, now) {
            Some(why) => Err(Error::OtherRights(why)),
            None => Ok(()),
        }
    }

    /// Checks that the caller has all these permissions.
    pub(super) async fn require(
        &self,
        caller: Option<&Identity>,
        needed: &[Permission],
    ) -> Result<(), Error> {
        let Some((auth, caller)) = self.to_check(caller)? else { return Ok(()) };
        Ok(auth.require(caller, needed).await?)
    }

    /// Returns those of the sorted `contexts` on which the caller has some permission.
    pub(crate) async fn usable(
        &self,
        caller: Option<&Identity>,
        contexts: &[String],
    ) -> Result<Vec<String>, Error> {
        let Some((auth, caller)) = self.to_check(caller)? else { return Ok(contexts.to_vec()) };
        let all = contexts.iter().cloned().collect();
        let verbs = [Verb::Deploy, Verb::Get, Verb::Compare, Verb::Undeploy, Verb::Cancel];
        let denied = denied_contexts(&auth.for_lists(), caller, &verbs, all).await?;
        Ok(contexts.iter().filter(|context| !denied.contains(*context)).cloned().collect())
    }

    /// Takes one of the caller's slots for a run, if they are limited.
    pub(super) fn slot(
        &self,
        caller: Option<&Identity>,
    ) -> Result<Option<OwnedSemaphorePermit>, Error> {
        let Some((most, caller)) = self.most.zip(caller) else { return Ok(None) };
        let slots = self.slots.get(caller.name.clone(), || Semaphore::new(most));
        slots.try_acquire_owned().map(Some).map_err(|_| Error::TooManyOfCaller(most))
    }
}

/// Returns those of `contexts` on which the caller has none of the `verbs`.
pub(super) async fn denied_contexts(
    auth: &Auth,
    caller: &Identity,
    verbs: &[Verb],
    mut contexts: BTreeSet<String>,
) -> Result<BTreeSet<String>, Error> {
    for &verb in verbs {
        let wanted: Vec<_> =
            contexts.iter().map(|context| permissions::on(verb, context)).collect();
        let missing = BTreeSet::from_iter(auth.missing(caller, &wanted).await?);
        contexts.retain(|context| missing.contains(&permissions::on(verb, context)));
    }
    Ok(contexts)
}

#[cfg(test)]
mod tests {
    use switchyard_service::auth::AuthArgs;

    use super::*;

    /// The test sends no request, so nothing has to listen there.
    const KUBECONFIG: &str = "
clusters: [{name: auth, cluster: {server: 'https://127.0.0.1:1', insecure-skip-tls-verify: true}}]
users: [{name: auth, user: {}}]
contexts: [{name: auth, context: {cluster: auth, user: auth}}]
";

    #[tokio::test]
    async fn call_without_a_caller_is_allowed_only_without_authentication() {
        let kubeconfig = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&kubeconfig, KUBECONFIG).unwrap();
        let mut args = AuthArgs::default();
        args.auth_cluster = Some("auth".into());
        let auth = Auth::new(&args, Some(kubeconfig.path())).await.unwrap();
        let needed = [permissions::on(Verb::Get, "east")];

        assert!(matches!(
            Callers::new(auth, false, None).require(None, &needed).await,
            Err(Error::NoCaller)
        ));
        assert!(Callers::default().require(None, &needed).await.is_ok());
    }
}
