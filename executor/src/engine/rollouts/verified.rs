//! What the record of a cluster says about the soak, the checks and the tests that its version has
//! passed.

use prost::Message as _;
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{DeploymentState, PlannedStage};

use crate::{engine::child::FOLLOWED_BY, policy::deployment::Deployment};

/// Label of a rollout's run, with the [`digest`] of what the version has passed on its cluster. If
/// the run has [`FOLLOWED_BY`] too, the version has yet to pass that.
pub(super) const VERIFICATION: &str = "switchyard.dev/verification";

/// Returns a digest of what a cluster of this stage has to pass after its deployment; `None` if
/// there is nothing.
pub(super) fn digest(stage: &PlannedStage) -> Option<String> {
    let demands = PlannedStage {
        soak: stage.soak.filter(|soak| *soak != prost_types::Duration::default()),
        run_tests: stage.run_tests,
        checks: stage.checks.clone(),
        ..PlannedStage::default()
    };
    if demands == PlannedStage::default() {
        return None;
    }
    Some(hex::encode(&Sha256::digest(demands.encode_to_vec())[..8]))
}

/// Reports whether what a cluster has was deployed successfully, and has passed any soak and tests
/// that were to follow. Nothing follows a plain run.
pub(super) fn is_good(record: &Deployment) -> bool {
    match record.applied() {
        Some(revision) => revision.is_good(),
        None => {
            record.state == DeploymentState::Deployed && !record.labels.contains_key(FOLLOWED_BY)
        }
    }
}

/// Reports whether the record proves that its version has passed what this stage asks for.
pub(super) fn has_passed(record: &Deployment, stage: &PlannedStage) -> bool {
    let Some(demands) = digest(stage) else { return is_good(record) };

    // A revision that this very run has added is good only once the soak has passed. One that the
    // run has repeated may have been good before.
    let is_proven = !record.labels.contains_key(FOLLOWED_BY)
        || record.applied().is_some_and(|revision| revision.run == record.run);
    is_good(record) && is_proven && record.labels.get(VERIFICATION) == Some(&demands)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::deployment::revisions::Revision;

    fn stage(seconds: i64) -> PlannedStage {
        let soak = Some(prost_types::Duration { seconds, nanos: 0 });
        PlannedStage { soak, ..PlannedStage::default() }
    }

    /// Returns the record after the run `last`, with a revision that the run `added_by` has added.
    fn record(added_by: &str, is_unverified: bool, labels: &[&str]) -> Deployment {
        let state = DeploymentState::Deployed;
        let run = added_by.into();
        let revision = Revision { number: 1, state, run, is_unverified, ..Revision::default() };
        let labels = labels.iter().map(|key| ((*key).into(), digest(&stage(600)).unwrap()));
        Deployment {
            run: "last".into(),
            state,
            revision: 1,
            revisions: vec![revision],
            labels: labels.collect(),
            ..Deployment::default()
        }
    }

    #[test]
    fn soak_is_passed_only_by_soaking() {
        let before_soak = [VERIFICATION, FOLLOWED_BY];
        let passed = record("last", false, &before_soak);
        for (what, record, wanted) in [
            ("a plain run", &record("last", false, &[]), false),
            ("in the soak", &record("last", true, &before_soak), false),
            ("in the soak after a plain run", &record("plain", false, &before_soak), false),
            ("passed", &passed, true),
            ("passed and pruned", &record("earlier", false, &[VERIFICATION]), true),
        ] {
            assert_eq!(has_passed(record, &stage(600)), wanted, "{what}");
        }

        assert!(has_passed(&record("last", false, &[]), &stage(0)));
        assert!(has_passed(&passed, &PlannedStage { name: "renamed".into(), ..stage(600) }));
        for stricter in [
            stage(601),
            PlannedStage { run_tests: true, ..stage(600) },
            PlannedStage { checks: vec![Default::default()], ..stage(600) },
        ] {
            assert!(!has_passed(&passed, &stricter), "{stricter:?}");
        }
    }
}
