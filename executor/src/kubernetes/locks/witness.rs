//! What the Leases of a cluster say of other runs: whether a run that has lost its owner is still
//! open, and whether another run works on a different copy of the design. Pure.

use switchyard_proto::v1::DeploymentState;

use crate::{
    kubernetes::objects::lease::HeldLease,
    policy::deployment::{self, Deployment},
};

/// Why a run must not be continued on a cluster.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Closed {
    /// The run has ended, with this verdict and at this time.
    Ended { verdict: String, at: String },
    /// Another run, with this id, has worked on the cluster since.
    Overtaken(String),
    /// An undeploy has deleted the Lease, or somebody else has.
    Deleted,
}

/// Returns why `run` is not open any more. `shared` is the Lease in the lock namespace and `beside`
/// the Lease beside the objects; each is `None` unless the new owner has acquired it. If the run
/// `creates_namespaces`, its earlier owners may have had no Lease beside the objects.
pub(super) fn closed(
    run: &Deployment,
    shared: Option<&HeldLease>,
    beside: Option<&HeldLease>,
    creates_namespaces: bool,
) -> Option<Closed> {
    let last = shared.and_then(|lease| lease.before.as_deref());
    let last_beside = beside.and_then(|lease| lease.before.as_deref());

    if let Some(ended) = [last, last_beside]
        .into_iter()
        .flatten()
        .find(|last_run| last_run.run == run.run && last_run.has_ended())
    {
        return Some(Closed::Ended { verdict: ended.verdict.clone(), at: ended.end.clone() });
    }
    if let Some(other) = last_beside.filter(|last_run| last_run.run != run.run) {
        return Some(Closed::Overtaken(other.run.clone()));
    }

    let Some(shared) = shared else {
        return (beside.is_some() && last_beside.is_none() && !creates_namespaces)
            .then_some(Closed::Deleted);
    };

    let open_beside = if last_beside.is_some() { beside } else { None };
    let is_open = last.is_some_and(|last_run| last_run.run == run.run)
        || has_only_other_copies(run, shared, open_beside);
    (!is_open).then(|| last.map_or(Closed::Deleted, |other| Closed::Overtaken(other.run.clone())))
}

/// Reports whether all runs that have held the shared Lease since `run` began worked on other
/// copies of the design. `beside` is the Lease beside the objects, if it shows the run as open.
fn has_only_other_copies(run: &Deployment, shared: &HeldLease, beside: Option<&HeldLease>) -> bool {
    // An earlier release does not say on which copy it has worked.
    if shared.before.as_ref().is_some_and(|last| !last.is_recorded && last.deployment.is_none()) {
        return false;
    }

    match (find_deployment(shared, run), beside) {
        (Some(recorded), _) if recorded.run == run.run => {
            recorded.state == DeploymentState::Unknown
        }
        (in_shared, Some(beside)) => {
            in_shared.map(|deployment| deployment.serial)
                <= find_deployment(beside, run).map(|deployment| deployment.serial)
        }
        (_, None) => false,
    }
}

/// Returns what a Lease records of the deployment that `run` works on.
fn find_deployment(lease: &HeldLease, run: &Deployment) -> Option<Deployment> {
    let mut all = lease.deployments_before(&run.design, &run.run);
    deployment::position(&all, run).map(|position| all.swap_remove(position))
}

/// Reports whether the last run of a Lease is in progress, and is known to have nothing to do with
/// the namespace of `run`.
pub(super) fn is_elsewhere(lease: &HeldLease, run: &Deployment) -> bool {
    let Some(other) = lease.before.as_ref().and_then(|last| last.deployment.as_ref()) else {
        return false;
    };

    let recorded = deployment::position(&lease.deployments, other)
        .map(|position| &lease.deployments[position]);
    [other].into_iter().chain(recorded).all(|deployment| {
        !deployment.namespaces.contains(&run.namespace)
            && !deployment.has_default(run.default_namespace())
    })
}

#[cfg(test)]
mod tests {
    use proptest::{
        prelude::*,
        test_runner::{Config, RngSeed},
    };
    use switchyard_proto::v1::{Operation, Verdict};

    use super::*;
    use crate::kubernetes::objects::lease::LastRun;

    fn run(id: &str, namespace: &str, caller: &str) -> Deployment {
        Deployment {
            design: "shop".into(),
            run: id.into(),
            caller: caller.into(),
            namespace: namespace.into(),
            default_namespaces: vec![namespace.into()],
            namespaces: [namespace.into()].into(),
            state: DeploymentState::Unknown,
            ..Deployment::default()
        }
    }

    /// Lets a run take a Lease, and be lost.
    fn take(lease: &mut HeldLease, run: &Deployment) {
        lease.deployments = lease.deployments_before(&run.design, &run.run);
        let last = LastRun::begin(&run.run, "plan", "1", Operation::Deploy, String::new());
        lease.before = Some(Box::new(LastRun { deployment: Some(run.clone()), ..last }));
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

        /// Each later run is its namespace, and whether it takes the shared Lease and the one
        /// beside its objects.
        #[test]
        fn a_run_is_open_until_another_has_worked_on_its_copy(
            later in prop::collection::vec(
                ("[abc]", prop::sample::select(vec![(true, true), (true, false), (false, true)])),
                0..4,
            ),
            caller in "(team)?",
        ) {
            let own = run("own", "a", &caller);
            let mut shared = HeldLease::default();
            take(&mut shared, &own);
            let mut beside = shared.clone();
            for (number, (namespace, (takes_shared, takes_beside))) in later.iter().enumerate() {
                let other = run(&number.to_string(), namespace, "other");
                takes_shared.then(|| take(&mut shared, &other));
                (*takes_beside && namespace == "a").then(|| take(&mut beside, &other));
            }
            let is_overtaken = later.iter().any(|(namespace, _)| namespace == "a");
            prop_assert_eq!(
                closed(&own, Some(&shared), Some(&beside), false).is_some(),
                is_overtaken,
            );
        }
    }

    #[test]
    fn an_end_in_either_lease_and_a_deleted_lease_close_a_run() {
        let own = run("own", "a", "team");
        let mut open = HeldLease::default();
        let new = HeldLease::default();
        take(&mut open, &own);
        let mut ended = open.clone();
        ended.before =
            open.before.as_ref().map(|last_run| Box::new(last_run.ended(Verdict::Cancelled)));
        for (shared, beside) in [(&open, &ended), (&ended, &open)] {
            assert!(matches!(
                closed(&own, Some(shared), Some(beside), false),
                Some(Closed::Ended { .. })
            ));
        }
        assert_eq!(closed(&own, Some(&new), Some(&new), true), Some(Closed::Deleted));
        assert_eq!(
            [false, true].map(|creates| closed(&own, None, Some(&new), creates)),
            [Some(Closed::Deleted), None]
        );
    }
}
