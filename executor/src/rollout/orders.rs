//! What people ask of a rollout.

use std::time::SystemTime;

use switchyard_proto::v1::{FailedClusters, RolloutClusterState as State, StageState};

use super::state::{Cluster, Entry, Machine, Phase};

#[derive(Clone, Debug)]
pub(crate) enum Order {
    Approve { digest: String },
    Pause { reason: String },
    Resume(FailedClusters),
    Abort { reason: String, keeps: bool },
}

impl Machine {
    /// Carries an order out, or says why it cannot and changes nothing. `by` is empty without authentication.
    pub(crate) fn order(&mut self, order: &Order, by: &str, now: SystemTime) -> Result<Vec<Entry>, String> {
        let before = (self.head.clone(), self.stages.clone());
        let said = |verb: &str, reason: &str| {
            let after = |mark: &str, text: &str| if text.is_empty() { String::new() } else { format!("{mark}{text}") };
            format!("the rollout was {verb}{}{}", after(" by ", by), after(": ", reason))
        };
        match order {
            _ if self.has_ended() => return Err("the rollout has ended; start a new one".into()),
            Order::Approve { digest } => self.approve(digest, by, now)?,
            Order::Pause { .. } if self.head.is_paused => {}
            Order::Pause { reason } => self.pause(said("paused", reason)),
            Order::Resume(failed) => self.resume(*failed)?,
            Order::Abort { reason, keeps } => self.abort(said("aborted", reason), *keeps),
        }
        Ok(self.advance(before, now))
    }

    fn approve(&mut self, digest: &str, by: &str, now: SystemTime) -> Result<(), String> {
        let (current, settings) = (self.current(), self.settings(self.current()));
        let (stage, name) = (&mut self.stages[current], &settings.name);
        if stage.state() != StageState::AwaitingApproval {
            return Err("no stage of the rollout waits for an approval at the moment".into());
        }
        if settings.separate_approver && by == self.head.info.caller {
            return Err(format!("stage {name} must be approved by somebody other than {by}, who started the rollout"));
        }
        if stage.digest != digest {
            return Err(format!("the diff of stage {name} has another digest; look at it again, and approve that"));
        }
        (stage.approved, stage.approved_by) = (Some(now.into()), by.to_owned());
        stage.set_state(StageState::Checking);
        self.move_all(State::Waiting, State::Checking);
        if !self.head.is_paused {
            self.head.info.message.clear();
        }
        Ok(())
    }

    fn resume(&mut self, failed: FailedClusters) -> Result<(), String> {
        match (self.head.phase(), failed) {
            // A command that takes up a rollout without an executor resumes it too.
            (_, FailedClusters::Unspecified) if !self.head.is_paused => return Ok(()),
            _ if !self.head.is_paused => {
                return Err("the rollout is not paused; pause it to retry or skip clusters".into());
            }
            (Phase::Stages, _) => self.resume_stage(failed)?,
            (Phase::GoingBack, FailedClusters::Skip) => {
                self.stuck().into_iter().for_each(|ix| self.cluster(ix).shown.skipped = true)
            }
            (Phase::GoingBack, _) => self.stuck().into_iter().for_each(|ix| self.cluster(ix).is_due = true),
            (_, FailedClusters::Unspecified) => {}
            _ => {
                return Err(
                    "no stage is in progress, so no cluster can be retried or skipped; resume without that".into()
                );
            }
        }
        (self.head.is_paused, self.head.info.message) = (false, self.head.because.clone());
        Ok(())
    }

    fn resume_stage(&mut self, failed: FailedClusters) -> Result<(), String> {
        let stage = self.current();
        if failed == FailedClusters::Skip {
            self.find(stage..stage + 1, |it| it.shown.failed)
                .into_iter()
                .for_each(|ix| self.cluster(ix).shown.skipped = true);
            return Ok(());
        }
        let retries = failed == FailedClusters::Retry;
        let is_retried =
            |it: &Cluster| retries && it.counts_as_failed() && it.tasks > 0 && it.state() != State::Superseded;
        if let Some(why) = self.excess(stage, |it| it.counts_as_failed() && !is_retried(it)) {
            let advice = if retries {
                "a cluster with no plan, or with a run from outside, cannot be retried, so"
            } else {
                "retry or"
            };
            return Err(format!("{why}; {advice} skip the failed clusters, or abort the rollout"));
        }
        for ix in self.find(stage..self.stages.len(), is_retried) {
            let cluster = self.cluster(ix);
            (cluster.shown.failed, cluster.shown.cause, cluster.digest, cluster.losses) = Default::default();
            match cluster.state() {
                State::RollingBack => {}
                State::NotRolledBack => cluster.enter(State::RollingBack),
                _ => cluster.enter(State::Checking),
            }
            if cluster.stage as usize == stage && self.stages[stage].state() != StageState::Pending {
                self.stages[stage].set_state(StageState::Checking);
            }
        }
        Ok(())
    }

    fn abort(&mut self, mut because: String, keeps: bool) {
        // Going back would need what has been deleted.
        let has_pruned = self.stages.iter().all(|it| it.state() == StageState::Passed);
        if has_pruned {
            because += "; pruning had begun, so nothing is rolled back, and left-overs may remain";
        }
        let stage = &mut self.stages[self.head.current as usize];
        if !matches!(stage.state(), StageState::Pending | StageState::Passed | StageState::Failed) {
            stage.set_state(StageState::Stopped);
        }
        self.head.is_aborted = true;
        self.go_back(if keeps || has_pruned { self.stages.len() } else { 0 }, because);
    }
}
