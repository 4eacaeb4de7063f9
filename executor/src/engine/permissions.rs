//! Which permissions a plan or a call on a run needs, and which executor may continue a caller's
//! run.
//!
//! Pure: [`callers`](super::callers) asks the auth cluster.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use switchyard_proto::v1::Operation;
use switchyard_service::auth::{Permission, Verb};

use crate::kubernetes::client::access::AccessSource;

/// The context name for a cluster that is reached by a kubeconfig of the request. The names in such
/// a kubeconfig mean nothing to the executor.
pub(super) const UNNAMED: &str = "";

/// Who started a run, and where.
#[derive(Clone, Default)]
pub(crate) struct Origin {
    /// Empty if the run's executor did not authenticate callers.
    pub(crate) caller: String,
    /// Empty if there is no caller.
    pub(crate) contexts: BTreeSet<String>,
}

impl Origin {
    /// `clusters` are the names in the plan, each with its access.
    pub(super) fn new<'a>(
        caller: &str,
        clusters: impl Iterator<Item = (&'a String, &'a AccessSource)>,
    ) -> Self {
        let contexts =
            clusters.map(|(name, source)| context(name, source).unwrap_or(UNNAMED).to_owned());
        Self { caller: caller.to_owned(), contexts: contexts.collect() }
    }

    pub(super) fn is_of(&self, caller: &str) -> bool {
        !self.caller.is_empty() && self.caller == caller
    }

    /// Returns the permissions that `caller` needs to get, cancel or go back to the run.
    pub(super) fn needs(&self, caller: &str, verb: Verb) -> Vec<Permission> {
        if self.is_of(caller) {
            Vec::new()
        } else if self.contexts.is_empty() {
            vec![on(verb, UNNAMED)]
        } else {
            self.contexts.iter().map(|context| on(verb, context)).collect()
        }
    }
}

/// Returns the executor's context that a cluster of a plan is reached by.
pub(super) fn context<'a>(name: &'a str, source: &'a AccessSource) -> Option<&'a str> {
    match source {
        AccessSource::Kubeconfig(_) => None,
        AccessSource::Context(context) => Some(context),
        AccessSource::Name => Some(name),
    }
}

pub(super) fn on(verb: Verb, context: &str) -> Permission {
    Permission::on_cluster(verb, Some(context).filter(|context| *context != UNNAMED))
}

/// Returns the permissions that a plan needs, each once. They do not depend on which contexts
/// exist, so a refusal does not reveal the executor's contexts.
pub(super) fn of_plan<'a>(
    operation: Operation,
    dry_run: bool,
    clusters: impl Iterator<Item = (&'a String, &'a AccessSource)>,
) -> Vec<Permission> {
    let verb = match operation {
        _ if dry_run => Verb::Compare,
        Operation::Undeploy => Verb::Undeploy,
        Operation::Deploy | Operation::Test | Operation::Unspecified => Verb::Deploy,
    };

    let needed = clusters.map(|(name, source)| {
        context(name, source).map_or_else(Permission::use_kubeconfigs, |name| on(verb, name))
    });
    needed.sorted().dedup().collect()
}

/// Returns the key under which a caller's request id is looked up; empty without an id. An id has
/// no space, so no two callers have a key in common.
pub(super) fn request_key(caller: &str, request_id: &str) -> String {
    if caller.is_empty() || request_id.is_empty() {
        request_id.to_owned()
    } else {
        format!("{request_id} {caller}")
    }
}

/// Whose rights a run has.
#[derive(Clone, Copy)]
pub(super) enum Rights {
    /// The executor's rights, for anybody.
    Unchecked,
    /// The executor's rights, for a caller with permissions.
    Checked,
    /// The caller's rights.
    Impersonated,
}

/// Returns why an executor that gives its runs the rights `now` must not continue a run that began
/// with `then`.
pub(super) fn cannot_continue(then: Rights, now: Rights) -> Option<&'static str> {
    use Rights::{Checked, Impersonated, Unchecked};
    match (then, now) {
        (Unchecked, Unchecked | Checked) | (Checked, Checked) | (Impersonated, Impersonated) => {
            None
        }
        (Checked | Impersonated, Unchecked) => {
            Some("it has a caller, and this executor has no --auth-cluster")
        }
        (Impersonated, Checked) => {
            Some("it began with impersonation, and this executor has --impersonate=false")
        }
        (Unchecked | Checked, Impersonated) => {
            Some("it began without impersonation, so it needs an executor with --impersonate=false")
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{
        prelude::*,
        test_runner::{Config, RngSeed},
    };

    use super::*;

    fn clusters() -> Vec<(String, AccessSource)> {
        vec![
            ("east".into(), AccessSource::Context("west".into())),
            ("north".into(), AccessSource::Name),
            ("other".into(), AccessSource::Context("north".into())),
            ("south".into(), AccessSource::Kubeconfig("text".into())),
        ]
    }

    fn set(permissions: Vec<Permission>) -> BTreeSet<Permission> {
        permissions.into_iter().collect()
    }

    #[test]
    fn a_plan_needs_its_verb_on_the_contexts_that_it_uses() {
        let clusters = clusters();
        for (operation, dry_run, verb) in [
            (Operation::Deploy, false, Verb::Deploy),
            (Operation::Undeploy, false, Verb::Undeploy),
            (Operation::Deploy, true, Verb::Compare),
            (Operation::Undeploy, true, Verb::Compare),
        ] {
            let needed =
                of_plan(operation, dry_run, clusters.iter().map(|(name, source)| (name, source)));
            assert_eq!(needed.len(), 3);
            assert_eq!(
                set(needed),
                [on(verb, "west"), on(verb, "north"), Permission::use_kubeconfigs()].into()
            );
        }
    }

    #[test]
    fn only_the_own_run_needs_nothing() {
        let clusters = clusters();
        let origin = Origin::new("ann", clusters.iter().map(|(name, source)| (name, source)));
        let any = Permission::on_cluster(Verb::Get, None);
        assert_eq!(origin.needs("ann", Verb::Get), []);
        let wanted = [any.clone(), on(Verb::Get, "north"), on(Verb::Get, "west")];
        assert_eq!(set(origin.needs("bob", Verb::Get)), wanted.into());
        for caller in ["ann", ""] {
            assert_eq!(Origin::default().needs(caller, Verb::Get), std::slice::from_ref(&any));
        }
    }

    #[test]
    fn a_run_is_continued_only_with_the_rights_that_it_had() {
        let all = [Rights::Unchecked, Rights::Checked, Rights::Impersonated];
        let continued = all.map(|then| all.map(|now| cannot_continue(then, now).is_none()));
        assert_eq!(continued, [[true, true, false], [false, true, false], [false, false, true]]);
    }

    proptest! {
        #![
            proptest_config(
                Config {
                    rng_seed: RngSeed::Fixed(1),
                    failure_persistence: None,
                    ..Config::default()
                }
            )
        ]

        #[test]
        fn request_ids_are_per_caller(
            one in ("[a: ]{0,2}", "[a:]{1,2}"),
            other in ("[a: ]{0,2}", "[a:]{1,2}"),
        ) {
            prop_assert_eq!(
                request_key(&one.0, &one.1) == request_key(&other.0, &other.1),
                one == other,
            );
            prop_assert_eq!(request_key("", &one.1), one.1.as_str());
            prop_assert_eq!(request_key(&one.0, ""), "");
        }
    }
}
