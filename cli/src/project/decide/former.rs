//! Finds what the clusters had before an atomic command, also if it was killed and is repeated.
//! Pure.

use std::time::Duration;

use switchyard_proto::v1::{self, DeploymentState};

use crate::labels::ROLLBACK_TO;

/// Label of the runs of an atomic command: the digest of its input, a `-`, and an id. A command
/// that goes on with a killed one takes the same value.
pub(crate) const ATTEMPT_LABEL: &str = "switchyard.dev/atomic";
/// A version that has been in use for longer is no longer taken back by a later command.
const LONGEST_PAUSE: Duration = Duration::from_secs(24 * 60 * 60);

/// What a cluster had of a deployment before the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Former {
    Nothing,
    Revision(u32),
    /// No revision has what was deployed.
    Unknown,
}

/// Returns the label of a command with the same input that has not reached its end, unless somebody
/// has deployed since. `records` has an item for each deployment of the command on each of its
/// clusters.
pub(crate) fn unfinished_attempt<'r>(
    records: &[Option<&'r v1::Deployment>],
    input: &str,
    now: Duration,
) -> Option<&'r str> {
    let newest = records.iter().copied().flatten().max_by_key(|record| time_of(record))?;
    let attempt = newest.labels.get(ATTEMPT_LABEL).filter(|label| label.starts_with(input))?;
    if now.saturating_sub(time_of(newest)) > LONGEST_PAUSE {
        return None;
    }

    let is_finished = records.iter().all(|record| {
        record.is_some_and(|record| {
            is_left_by(record, attempt) && record.state() == DeploymentState::Deployed
        })
    });
    if is_finished { None } else { Some(attempt) }
}

/// Returns the time of a record's last run, counted from 1970.
fn time_of(record: &v1::Deployment) -> Duration {
    let prost_types::Timestamp { seconds, nanos } = record.time.unwrap_or_default();
    prost_types::Duration { seconds, nanos }.try_into().unwrap_or_default()
}

/// Reports whether a record is as a run of an attempt has left it, and has not gone back.
pub(crate) fn is_left_by(record: &v1::Deployment, attempt: &str) -> bool {
    record.labels.get(ATTEMPT_LABEL).is_some_and(|label| label == attempt)
        && !record.labels.contains_key(ROLLBACK_TO)
        && matches!(record.state(), DeploymentState::Deployed | DeploymentState::Unknown)
}

/// Returns what a cluster had before a command that has found this record there.
pub(crate) fn before_command(record: Option<&v1::Deployment>) -> Former {
    let Some(record) = record else { return Former::Nothing };
    let is_deployed = |revision: &v1::Revision| revision.state() == DeploymentState::Deployed;
    let has_worked = record.state() == DeploymentState::Deployed
        || (record.revisions.iter().any(is_deployed)
            && record.state() != DeploymentState::Undeployed);
    let current = record.revisions.iter().find(|revision| revision.number == record.revision);

    match current {
        _ if !has_worked => Former::Nothing,
        Some(revision) if is_deployed(revision) => Former::Revision(revision.number),
        _ => Former::Unknown,
    }
}

/// Returns what a cluster had before the last run of its record.
pub(crate) fn before_last_run(record: &v1::Deployment) -> Former {
    let of_run = record.revisions.iter().rfind(|revision| revision.run_id == record.run_id);
    if of_run.is_none() && record.state() == DeploymentState::Deployed {
        return before_command(Some(record));
    }

    let earlier = record.revisions.iter().rfind(|revision| {
        revision.state() == DeploymentState::Deployed
            && of_run.is_none_or(|of_run| revision.number < of_run.number)
    });
    earlier.map_or(Former::Nothing, |revision| Former::Revision(revision.number))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1_000);

    fn record(attempt: &str, state: DeploymentState, seconds: i64) -> v1::Deployment {
        v1::Deployment {
            labels: [(ATTEMPT_LABEL.to_owned(), attempt.to_owned())].into(),
            state: state.into(),
            time: Some(prost_types::Timestamp { seconds, nanos: 0 }),
            ..v1::Deployment::default()
        }
    }

    #[test]
    fn only_a_recent_attempt_with_the_same_input_that_nobody_has_followed_is_unfinished() {
        let done = record("in-1", DeploymentState::Deployed, 10);
        let killed = record("in-1", DeploymentState::Unknown, 11);
        let older = record("in-0", DeploymentState::Deployed, 5);
        let by_hand = record("", DeploymentState::Deployed, 12);

        for (second, input, now, wanted) in [
            (Some(&killed), "in", NOW, Some("in-1")),
            (Some(&older), "in", NOW, Some("in-1")),
            (None, "in", NOW, Some("in-1")),
            (Some(&done), "in", NOW, None),
            (Some(&by_hand), "in", NOW, None),
            (Some(&killed), "other", NOW, None),
            (Some(&killed), "in", NOW + LONGEST_PAUSE, None),
        ] {
            assert_eq!(unfinished_attempt(&[Some(&done), second], input, now), wanted);
        }
    }

    #[test]
    fn revision_before_a_run_is_the_last_one_that_has_worked() {
        let revision = |number, run: &str, state: DeploymentState| v1::Revision {
            number,
            run_id: run.into(),
            state: state.into(),
            ..v1::Revision::default()
        };
        let revisions = vec![
            revision(1, "a", DeploymentState::Deployed),
            revision(2, "b", DeploymentState::RolledBack),
            revision(3, "c", DeploymentState::Deployed),
        ];

        for (run, state, wanted) in [
            ("c", DeploymentState::Deployed, Former::Revision(1)),
            ("a", DeploymentState::Deployed, Former::Nothing),
            ("unchanged", DeploymentState::Deployed, Former::Revision(3)),
            ("killed", DeploymentState::Unknown, Former::Revision(3)),
        ] {
            let record = v1::Deployment {
                run_id: run.into(),
                revision: 3,
                revisions: revisions.clone(),
                ..record("", state, 0)
            };
            assert_eq!(before_last_run(&record), wanted, "{run}");
        }
    }
}
