//! Decides for one cluster which event a run is, whether its hooks run, and what is recorded for
//! the next run. Pure.

use std::collections::BTreeSet;

use sha2::{Digest as _, Sha256};
use switchyard_proto::{
    hooks::{Event, Phase},
    references::is_workload,
    v1::{self, DeploymentState},
};

pub(crate) use super::hook_record::{HookRecord, HookRecordEntry};
use super::{
    deletion::Live,
    ownership::{Instance, Owner, helm, owner, tracking::Tracking},
};
use crate::plan::{ClusterIx, Plan, kind::group};

/// What a run is to a cluster. The numbers are stored in checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum HookTrigger {
    Install = 0,
    /// An install after an earlier install that has left objects.
    RepeatedInstall = 1,
    Upgrade = 2,
    Rollback = 3,
    Delete = 4,
    Test = 5,
}

/// Why the hooks of the trigger run, or do not. The numbers are stored in checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum HookCause {
    Asked = 0,
    NotInstalled = 1,
    Unfinished = 2,
    HookChanged = 3,
    ObjectChanges = 4,
    NothingChanges = 5,
    NotDeployed = 6,
    TurnedOff = 7,
    HookMissing = 8,
    /// Objects change, but only back to what the last run has deployed.
    Repair = 9,
}

#[derive(Clone, Copy)]
pub(crate) struct HookDecision {
    pub(crate) trigger: HookTrigger,
    pub(crate) cause: HookCause,
}

/// What the decision depends on, apart from changes of objects.
#[derive(Clone, Copy)]
pub(crate) struct HookDecisionFacts<'a> {
    pub(crate) operation: v1::Operation,
    pub(crate) hooks: v1::Hooks,
    pub(crate) is_rollback: bool,
    /// The cluster's record of the hooks; `None` if there is none, or it may not be read.
    pub(crate) record: Option<&'a HookRecord>,
    /// Whether objects show that the deployment is there.
    pub(crate) is_there: bool,
    /// Whether a chart was rendered as an install; `None` if the caller has not decided.
    pub(crate) is_install: Option<bool>,
    /// Digest of the plan's upgrade hooks; `None` in a comparison that may not read the record.
    pub(crate) digest: Option<&'a str>,
}

/// Returns the decision. A decision with [`HookCause::NothingChanges`] holds only if no object
/// changes either.
pub(crate) fn decide(facts: HookDecisionFacts<'_>) -> HookDecision {
    let HookDecisionFacts { operation, hooks, is_rollback, record, is_there, is_install, digest } =
        facts;
    let is_installed = match (record.map(|record| record.installed), is_install) {
        // Another run may have installed the chart since it was rendered, and install hooks must
        // not run on a working application.
        (Some(true), _) => Some(true),
        (recorded, is_install) => is_install.map(|is_install| !is_install).or(recorded),
    };

    let trigger = match (operation, is_installed, is_there) {
        (v1::Operation::Undeploy, ..) => HookTrigger::Delete,
        (v1::Operation::Test, ..) => HookTrigger::Test,
        (_, Some(false), true) => HookTrigger::RepeatedInstall,
        (_, Some(false) | None, false) => HookTrigger::Install,
        _ if is_rollback => HookTrigger::Rollback,
        _ => HookTrigger::Upgrade,
    };

    let cause = match trigger {
        _ if hooks == v1::Hooks::Never => HookCause::TurnedOff,
        HookTrigger::Install | HookTrigger::RepeatedInstall => HookCause::NotInstalled,
        HookTrigger::Delete if record.is_none() && !is_there => HookCause::NotDeployed,
        HookTrigger::Delete | HookTrigger::Test => HookCause::Asked,
        _ if hooks == v1::Hooks::Always => HookCause::Asked,
        _ if record.is_some_and(|record| record.unfinished) => HookCause::Unfinished,
        _ if digest.is_some_and(|digest| record.is_none_or(|record| record.digest != digest)) => {
            HookCause::HookChanged
        }
        _ => HookCause::NothingChanges,
    };
    HookDecision { trigger, cause }
}

impl HookDecision {
    pub(crate) fn runs(self) -> bool {
        !matches!(
            self.cause,
            HookCause::NothingChanges
                | HookCause::Repair
                | HookCause::NotDeployed
                | HookCause::TurnedOff
        )
    }

    pub(crate) fn installs(self) -> bool {
        matches!(self.trigger, HookTrigger::Install | HookTrigger::RepeatedInstall)
    }

    /// Returns which of a hook's events this run triggers, if any.
    pub(crate) fn event(self, of_hook: &[Event]) -> Option<Event> {
        let events: &[Event] = match self.trigger {
            HookTrigger::Install | HookTrigger::RepeatedInstall => {
                &[Event::PreInstall, Event::Sync, Event::PostInstall]
            }
            HookTrigger::Upgrade => &[Event::PreUpgrade, Event::Sync, Event::PostUpgrade],
            HookTrigger::Rollback => &[Event::PreRollback, Event::PostRollback],
            HookTrigger::Delete => &[Event::PreDelete, Event::PostDelete],
            HookTrigger::Test => &[Event::Test],
        };
        of_hook.iter().copied().find(|event| events.contains(event))
    }

    /// Returns why a hook with these events runs, or does not.
    pub(crate) fn because(self, of_hook: &[Event]) -> &'static str {
        match (self.event(of_hook), self.trigger, self.cause) {
            (None, HookTrigger::Install | HookTrigger::RepeatedInstall, _) => {
                "it is not for an install"
            }
            (None, HookTrigger::Rollback, _) => "it is not for a rollback",
            (None, ..) => "it is not for an upgrade",
            (_, HookTrigger::Delete, HookCause::Asked) => "the deployment is removed",
            (_, _, HookCause::Asked) => "the run asks for it",
            (_, _, HookCause::NotInstalled) => "the deployment has never succeeded there",
            (_, _, HookCause::Unfinished) => "the last run did not succeed",
            (_, _, HookCause::HookChanged) => "a hook is new or has changed",
            (_, _, HookCause::HookMissing) => "the object of a hook is missing",
            (_, _, HookCause::ObjectChanges) => "an object changes",
            (_, _, HookCause::NothingChanges) => "nothing changes",
            (_, _, HookCause::Repair) => "objects only go back to what was last deployed",
            (_, _, HookCause::NotDeployed) => "nothing is deployed there",
            (_, _, HookCause::TurnedOff) => "hooks are turned off",
        }
    }
}

impl HookRecord {
    /// Returns the record of a plan that has succeeded on a cluster.
    pub(crate) fn of(plan: &Plan, at: ClusterIx) -> Self {
        let mut digest = Sha256::new();
        let mut hooks = Vec::new();
        let upgrade = HookDecision { trigger: HookTrigger::Upgrade, cause: HookCause::Asked };
        let rollback = HookDecision { trigger: HookTrigger::Rollback, ..upgrade };
        let mut runs_on_change = false;

        for (step, hook) in plan.hooks_on(at) {
            runs_on_change |=
                upgrade.event(&hook.events).or(rollback.event(&hook.events)).is_some();
            if upgrade.event(&hook.events).is_some() {
                digest.update(&hook.object.manifest);
            }

            // A hook may have several steps. Only the step with the hook's first event is recorded.
            if hook.events[0] == hook.spec.events[0]
                && hook.spec.events.iter().any(is_for_later_run)
            {
                let manifest = String::from_utf8_lossy(&hook.object.manifest).into_owned();
                hooks.push(HookRecordEntry { id: plan.steps[step].id.clone(), manifest });
            }
        }

        let objects = if runs_on_change { digest_of_objects(plan, at) } else { String::new() };
        Self {
            installed: true,
            unfinished: false,
            digest: hex::encode(digest.finalize()),
            objects,
            hooks,
        }
    }

    /// Reports whether a run with the record `planned` has the very objects that were deployed with
    /// this record.
    pub(crate) fn is_repeated_by(&self, planned: &Self) -> bool {
        !self.objects.is_empty() && self.objects == planned.objects
    }

    /// Returns the record of a run that has not succeeded so far. `planned` is what its success
    /// would record. The record keeps the hooks of the last version that has worked, if there is
    /// one.
    pub(crate) fn unfinished(
        before: Option<&Self>,
        planned: &Self,
        decision: HookDecision,
    ) -> Self {
        let installed = !decision.installs();
        let base = if installed { before.unwrap_or(planned) } else { planned };
        Self { installed, unfinished: true, ..base.clone() }
    }

    /// Returns the record after a deployment that has left a cluster in this state; `None` if the
    /// cluster is to have no record.
    pub(crate) fn after(
        before: Option<&Self>,
        planned: &Self,
        decision: HookDecision,
        state: DeploymentState,
    ) -> Option<Self> {
        match state {
            DeploymentState::Deployed => Some(planned.clone()),
            DeploymentState::Untouched | DeploymentState::RolledBack
                if decision.trigger == HookTrigger::Install =>
            {
                None
            }
            _ => Some(Self::unfinished(before, planned, decision)),
        }
    }
}

/// Reports whether an event belongs to a later run than the deployment, such as a rollback or an
/// undeploy.
fn is_for_later_run(event: &Event) -> bool {
    event.phase() > Phase::Post || matches!(event, Event::PreRollback | Event::PostRollback)
}

/// Returns the digest of the plan's objects on a cluster. The order of the steps does not count,
/// since it depends on the other clusters of a run.
fn digest_of_objects(plan: &Plan, at: ClusterIx) -> String {
    let digests: BTreeSet<_> =
        plan.objects_on(at).map(|object| hash_manifest(&object.manifest)).collect();
    hex::encode(digests.iter().fold(Sha256::new(), Sha256::chain_update).finalize())
}

fn hash_manifest(manifest: &[u8]) -> Vec<u8> {
    // Without SHA instructions, ring is faster than sha2.
    ring::digest::digest(&ring::digest::SHA256, manifest).as_ref().to_vec()
}

/// Reports whether an object of the plan shows that the deployment is there, whichever tool has
/// made it. What outlives an undeploy shows nothing: Namespaces, CRDs, kept objects and hooks.
pub(crate) fn shows_deployment(object: Live<'_>, instance: &Instance) -> bool {
    let metadata = object.metadata;
    let is_ordinary = !object.has_contents() && !object.is_kept() && !object.is_terminating();
    match owner(metadata, &instance.id) {
        // Earlier releases deployed hooks as ordinary objects, and only those releases gave hooks a
        // tracking annotation.
        Owner::Ours => match Tracking::on(metadata) {
            Some(tracking) => {
                let is_own = !metadata.namespace.is_empty()
                    || tracking.default_namespaces.contains(&instance.default_namespace);
                is_own && is_ordinary
            }
            None => is_ordinary && !metadata.annotations.contains_key(super::deletion::hook::RUN),
        },
        Owner::Nobody => {
            let is_of_helm = helm::Release::of(metadata).is_some();
            is_ordinary
                && !object.is_hook()
                && (is_of_helm || is_workload(group(object.api_version), object.kind))
        }
        Owner::Design(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::select, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![
            proptest_config(
                ProptestConfig {
                    cases: 2048,
                    rng_seed: RngSeed::Fixed(1),
                    failure_persistence: None,
                    ..ProptestConfig::default()
                }
            )
        ]

        /// Each run has the version of its hooks, and the state in which it ends; `None` if it is
        /// killed.
        #[test]
        fn install_is_repeated_until_it_succeeds_and_no_failure_is_forgotten(
            is_adopted in any::<bool>(),
            runs in prop::collection::vec((0..2_u8, prop::option::of(select(vec![
                DeploymentState::Deployed,
                DeploymentState::PartlyChanged,
                DeploymentState::RolledBack,
                DeploymentState::Untouched,
            ]))), 1..8),
        ) {
            let mut record = None::<HookRecord>;
            let mut is_there = is_adopted;
            let mut is_installed = is_adopted;
            let mut last_success = None;
            for (version, end) in runs {
                let planned = HookRecord {
                    installed: true,
                    digest: version.to_string(),
                    ..HookRecord::default()
                };
                let decision = decide(HookDecisionFacts {
                    operation: v1::Operation::Deploy,
                    hooks: v1::Hooks::Unspecified,
                    is_rollback: false,
                    record: record.as_ref(),
                    is_there,
                    is_install: None,
                    digest: Some(&planned.digest),
                });
                prop_assert_eq!(decision.installs(), !is_installed);
                prop_assert_eq!(decision.runs(), last_success != Some(version));
                record = match end {
                    Some(state) => HookRecord::after(record.as_ref(), &planned, decision, state),
                    None => Some(HookRecord::unfinished(record.as_ref(), &planned, decision)),
                };
                is_there |=
                    !matches!(end, Some(DeploymentState::RolledBack | DeploymentState::Untouched),);
                last_success = (end == Some(DeploymentState::Deployed)).then_some(version);
                is_installed |= last_success.is_some();
            }
        }
    }
}
