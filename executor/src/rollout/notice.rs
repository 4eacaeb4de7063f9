//! The moments in the log of a rollout of which webhooks are told. Every executor finds the same
//! ones, with the same ids.

mod body;

use std::time::SystemTime;

use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{self, RolloutState, StageState};
use switchyard_service::rollout::{Pause, command, stage_name};

use super::state::{Machine, RolloutConsent, RolloutLogEntry, RolloutPart};

/// The states that are told, each with the type of its event.
const TYPES: [(RolloutState, &str); 9] = [
    (RolloutState::AwaitingApproval, "rollout.awaiting_approval"),
    (RolloutState::Paused, "rollout.paused"),
    (RolloutState::RollingBack, "rollout.rolling_back"),
    (RolloutState::Succeeded, "rollout.succeeded"),
    (RolloutState::Partial, "rollout.partial"),
    (RolloutState::Refused, "rollout.refused"),
    (RolloutState::RolledBack, "rollout.rolled_back"),
    (RolloutState::Failed, "rollout.failed"),
    (RolloutState::Aborted, "rollout.aborted"),
];
const APPROVED: &str = "rollout.approved";
const RESUMED: &str = "rollout.resumed";
/// Number of clusters whose causes a notice has.
const CAUSES: usize = 10;

/// One event for webhooks.
#[derive(Clone)]
pub(crate) struct Notice {
    pub(crate) id: String,
    pub(crate) event_type: &'static str,
    pub(crate) time: SystemTime,
    /// Number of its row in the log, from 1.
    pub(crate) row: i64,
    /// Position of the current stage.
    pub(crate) stage: usize,
    pub(crate) info: v1::RolloutInfo,
    /// Sequence number of the last event of that row, as WatchRollout has it.
    sequence: u64,
    /// What an approval has to name, or has named; empty for other events.
    pub(super) digest: String,
    /// The approval or the resume that it tells of; `None` if it tells of a state.
    pub(super) consent: Option<RolloutConsent>,
    commands: Vec<String>,
    /// The first clusters that have a cause, and the number of further ones.
    troubled: Vec<v1::RolloutCluster>,
    troubled_left_out: usize,
}

/// What a notice says of the rollout.
#[derive(Clone, PartialEq)]
struct Situation {
    state: RolloutState,
    digest: String,
    message: String,
}

/// Reads a log from its beginning.
#[derive(Clone, Default)]
pub(crate) struct NoticeReader {
    machine: Machine,
    rows: i64,
    sequence: u64,
    /// What the last notice has said, unless the rollout has gone on since.
    told: Option<Situation>,
}

/// Returns the types that events can have.
pub(crate) fn event_types() -> Vec<&'static str> {
    TYPES.iter().map(|(_, event_type)| *event_type).chain([APPROVED, RESUMED]).collect()
}

/// Reports whether a row with this entry can have a notice. Most rows are about one cluster, and
/// need no reading of the whole log.
pub(crate) fn may_have_notice(entry: &RolloutLogEntry) -> bool {
    if entry.consent.is_some() {
        return true;
    }

    match &entry.part {
        Some(RolloutPart::Head(head)) => type_of(head.info.state()).is_some(),
        Some(RolloutPart::Stage(stage) | RolloutPart::StageWithChecks(stage)) => {
            stage.state() == StageState::AwaitingApproval
        }
        Some(RolloutPart::Cluster(_)) | None => false,
    }
}

fn type_of(state: RolloutState) -> Option<&'static str> {
    TYPES.iter().find(|(told, _)| *told == state).map(|(_, event_type)| *event_type)
}

impl NoticeReader {
    /// Takes the next row of the log, and returns its notice. If an approval or a resume leads
    /// straight to a state that is told, only that is.
    pub(crate) fn take(&mut self, entries: &[RolloutLogEntry]) -> Option<Notice> {
        self.rows += 1;
        self.sequence += entries.len() as u64;
        for entry in entries {
            self.machine.apply(entry);
        }
        let last = entries.last()?;
        let time = last.time.try_into().ok()?;

        // Nobody is told that a wait has ended unless they were told of the wait.
        let has_told_of_wait = self.told.is_some();
        match self.situation() {
            Some(situation) if self.is_news(&situation) => {
                let notice = self.notice(type_of(situation.state)?, &situation.digest, time);
                self.told = Some(situation);
                return Some(notice);
            }
            Some(_) => {}
            None => self.told = None,
        }

        let consent = last.consent.clone()?;
        let notice = if consent.is_approval {
            self.notice(APPROVED, &self.machine.current_stage().digest, time)
        } else if has_told_of_wait {
            self.notice(RESUMED, "", time)
        } else {
            return None;
        };
        let commands = vec![command("watch", &notice.info.rollout_id)];
        Some(Notice { consent: Some(consent), commands, ..notice })
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.machine.has_ended()
    }

    /// Returns `None` while there is nothing to tell.
    fn situation(&self) -> Option<Situation> {
        let Machine { head, stages, .. } = &self.machine;
        let state = head.info.state();
        // The command starts a rollout paused in order to ask its user, and aborts it if the answer
        // is no.
        let is_unconfirmed = head.starts_paused
            && stages[0].state() == StageState::Pending
            && matches!(
                state,
                RolloutState::Paused | RolloutState::RollingBack | RolloutState::Aborted
            );
        // An abort that keeps the version has this state too, until its runs have ended.
        let reverts_nothing =
            state == RolloutState::RollingBack && head.back_to as usize == stages.len();
        if type_of(state).is_none() || head.info.dry_run || is_unconfirmed || reverts_nothing {
            return None;
        }
        let awaits_approval = state == RolloutState::AwaitingApproval;
        let digest = if awaits_approval {
            self.machine.current_stage().digest.clone()
        } else {
            String::new()
        };
        Some(Situation { state, digest, message: head.info.message.clone() })
    }

    fn is_news(&self, situation: &Situation) -> bool {
        let Some(told) = &self.told else { return true };
        // While the runs of a paused rollout end, each may change its message. A thousand clusters
        // must not cause a thousand events.
        let is_at_rest = !self.machine.head.info.busy;
        told.state != situation.state
            || told.digest != situation.digest
            || (is_at_rest && told != situation)
    }

    fn notice(&self, event_type: &'static str, digest: &str, time: SystemTime) -> Notice {
        let Machine { head, stages, clusters, .. } = &self.machine;
        let mut clusters: Vec<_> = clusters.iter().map(|cluster| cluster.shown.clone()).collect();
        let rollout_id = &head.info.rollout_id;
        let commands = match head.info.state() {
            // Without a digest, the command shows the diffs before it asks.
            RolloutState::AwaitingApproval => vec![command("approve", rollout_id)],
            RolloutState::Paused => Pause::of(stages, &clusters).commands(rollout_id),
            RolloutState::RollingBack => vec![command("watch", rollout_id)],
            RolloutState::Succeeded => Vec::new(),
            _ => vec![command("status", rollout_id)],
        };
        // The clusters that have stopped the rollout come before those that an earlier stage has
        // tolerated.
        let failed_stages = stages.iter().filter(|stage| stage.state() == StageState::Failed);
        let failed_stages: Vec<_> = failed_stages.map(stage_name).collect();
        clusters.retain(|cluster| !cluster.cause.is_empty());
        clusters.sort_by_key(|cluster| {
            cluster.skipped || !failed_stages.contains(&cluster.stage.as_str())
        });
        let troubled_left_out = clusters.len().saturating_sub(CAUSES);
        clusters.truncate(CAUSES);
        // A store that was restored from a backup uses the number of a row again, and a receiver
        // would take that for a repetition.
        let place = format!("{rollout_id} {} {}", self.rows, prost_types::Timestamp::from(time));
        Notice {
            id: hex::encode(&Sha256::digest(place)[..16]),
            event_type,
            time,
            row: self.rows,
            stage: self.machine.current(),
            info: head.info.clone(),
            sequence: self.sequence,
            digest: digest.to_owned(),
            consent: None,
            commands,
            troubled: clusters,
            troubled_left_out,
        }
    }
}
