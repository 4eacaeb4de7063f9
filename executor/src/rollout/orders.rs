//! What people ask of a rollout.

use std::time::SystemTime;

use switchyard_proto::v1::{FailedClusters, RolloutClusterState, StageState};

use super::state::{
    Machine, RolloutClusterEntry, RolloutConsent, RolloutLogEntry, RolloutPhase, only,
};

#[derive(Debug)]
pub(crate) enum RolloutCommand {
    Approve {
        digest: String,
    },
    Pause {
        reason: String,
    },
    /// A pause because the caller has to exit. It says nothing against going on.
    Interrupt {
        reason: String,
    },
    Resume(FailedClusters),
    /// What a repeated command asks. It must not undo the pause of a person, or go on after a
    /// failure.
    ResumeIfInterrupted,
    Abort {
        reason: String,
        keeps: bool,
    },
}

/// Reason why a rollout refuses a command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OrderError {
    #[error("the rollout has ended; start a new one")]
    Ended,
    #[error(
        "no stage of the rollout waits for an approval at the moment; its status shows how to go on"
    )]
    NoApprovalAwaited,
    #[error("stage {stage} must be approved by somebody other than {by}, who started the rollout")]
    OwnApproval { stage: String, by: String },
    #[error("the diff of stage {stage} has another digest; look at it again, and approve that")]
    OtherDigest { stage: String },
    #[error("the rollout has reached another stage; look at it again")]
    OtherStage,
    #[error("the rollout is not paused; pause it to retry or skip clusters")]
    NotPaused,
    #[error(
        "no stage is in progress, so no cluster can be retried or skipped; resume without that"
    )]
    NoStageInProgress,
    #[error("{why}; retry or skip the failed clusters, or abort the rollout")]
    FailedClustersRemain { why: String },
    #[error(
        "{why}; a cluster with no plan, or with a run from outside, cannot be retried, so skip the \
         failed clusters, or abort the rollout"
    )]
    CannotRetry { why: String },
}

impl Machine {
    /// Carries an order out, or says why it cannot and changes nothing. `by` is empty without
    /// authentication.
    pub(crate) fn order(
        &mut self,
        order: &RolloutCommand,
        by: &str,
        now: SystemTime,
    ) -> Result<Vec<RolloutLogEntry>, OrderError> {
        let is_interrupted = self.head.info.interrupted;
        if matches!(order, RolloutCommand::ResumeIfInterrupted) && !is_interrupted {
            return Ok(Vec::new());
        }
        if self.has_ended() {
            return Err(OrderError::Ended);
        }
        let before = self.snapshot();
        let consent = self.consent_in(order, by);
        match order {
            RolloutCommand::Approve { digest } => self.approve(digest, by, now)?,
            RolloutCommand::Pause { .. } if self.head.is_paused && !is_interrupted => {}
            RolloutCommand::Pause { reason } => self.pause(described("paused", by, reason)),
            RolloutCommand::Interrupt { .. } if self.head.is_paused => {}
            RolloutCommand::Interrupt { reason } => {
                self.pause(described("paused", by, reason));
                self.head.info.interrupted = true;
            }
            RolloutCommand::Resume(failed) => self.resume(*failed)?,
            RolloutCommand::ResumeIfInterrupted => self.resume(FailedClusters::Unspecified)?,
            RolloutCommand::Abort { reason, keeps } => {
                self.abort(described("aborted", by, reason), *keeps)
            }
        }

        let mut entries = self.advance(&before, now);
        if let Some(last) = entries.last_mut() {
            last.consent = consent;
        }
        Ok(entries)
    }

    fn consent_in(&self, order: &RolloutCommand, by: &str) -> Option<RolloutConsent> {
        let by = by.to_owned();
        match order {
            RolloutCommand::Approve { .. } => Some(RolloutConsent { is_approval: true, by }),
            RolloutCommand::Resume(_) | RolloutCommand::ResumeIfInterrupted => {
                self.head.is_paused.then_some(RolloutConsent { is_approval: false, by })
            }
            RolloutCommand::Pause { .. }
            | RolloutCommand::Interrupt { .. }
            | RolloutCommand::Abort { .. } => None,
        }
    }

    /// Reports whether the current stage may not be approved by this caller, who is the author.
    pub(crate) fn needs_another_approver_than(&self, caller: &str) -> bool {
        self.settings(self.current()).separate_approver && caller == self.head.info.caller
    }

    fn approve(&mut self, digest: &str, by: &str, now: SystemTime) -> Result<(), OrderError> {
        let needs_another_approver = self.needs_another_approver_than(by);
        let current = self.current();
        let settings = self.settings(current);
        let name = &settings.name;
        let stage = &mut self.stages[current];
        if stage.state() != StageState::AwaitingApproval {
            return Err(OrderError::NoApprovalAwaited);
        }
        if needs_another_approver {
            return Err(OrderError::OwnApproval { stage: name.clone(), by: by.to_owned() });
        }
        if stage.digest != digest {
            return Err(OrderError::OtherDigest { stage: name.clone() });
        }
        stage.approved = Some(now.into());
        stage.approved_by = by.to_owned();
        // The approval may have taken days, so new dry runs have to show that the diffs still hold.
        stage.set_state(StageState::Checking);
        self.move_all(RolloutClusterState::Waiting, RolloutClusterState::Checking);
        if !self.head.is_paused {
            self.head.info.message.clear();
        }
        Ok(())
    }

    fn resume(&mut self, failed: FailedClusters) -> Result<(), OrderError> {
        if !self.head.is_paused {
            // A command also resumes a rollout that is not paused, to go on after the command that
            // ran it was killed.
            if failed == FailedClusters::Unspecified {
                return Ok(());
            }
            return Err(OrderError::NotPaused);
        }
        match self.head.phase() {
            RolloutPhase::Stages => self.resume_stage(failed)?,
            RolloutPhase::GoingBack => self.resume_rollback(failed),
            RolloutPhase::Checking | RolloutPhase::Pruning | RolloutPhase::Ended => {
                if failed != FailedClusters::Unspecified {
                    return Err(OrderError::NoStageInProgress);
                }
            }
        }
        self.head.is_paused = false;
        self.head.info.message = self.head.because.clone();
        Ok(())
    }

    fn resume_rollback(&mut self, failed: FailedClusters) {
        for ix in self.stuck() {
            let cluster = self.cluster_mut(ix);
            match failed {
                FailedClusters::Skip => cluster.shown.skipped = true,
                FailedClusters::Retry | FailedClusters::Unspecified => cluster.is_due = true,
            }
        }
    }

    fn resume_stage(&mut self, failed: FailedClusters) -> Result<(), OrderError> {
        let stage = self.current();
        if failed == FailedClusters::Skip {
            for ix in self.find(only(stage), |cluster| cluster.shown.failed) {
                self.cluster_mut(ix).shown.skipped = true;
            }
            return Ok(());
        }
        let retries_all = failed == FailedClusters::Retry;
        // After an outage or a new login, going on can only mean to try the unknown clusters again.
        let retries_unknown = self.stop_of(stage, RolloutClusterEntry::counts_as_failed).is_some();
        let is_retried = |cluster: &RolloutClusterEntry| {
            let is_meant = retries_all || (retries_unknown && cluster.shown.unknown);
            let has_plan = cluster.tasks > 0;
            is_meant
                && cluster.counts_as_failed()
                && has_plan
                && cluster.state() != RolloutClusterState::Superseded
        };
        if let Some(stop) =
            self.stop_of(stage, |cluster| cluster.counts_as_failed() && !is_retried(cluster))
        {
            return Err(if retries_all {
                OrderError::CannotRetry { why: stop.why }
            } else {
                OrderError::FailedClustersRemain { why: stop.why }
            });
        }
        for ix in self.find(stage..self.stages.len(), is_retried) {
            self.retry(ix);
        }
        Ok(())
    }

    fn retry(&mut self, ix: usize) {
        let current = self.current();
        let cluster = self.cluster_mut(ix);
        cluster.forget_failure();
        cluster.losses = 0;
        // An unknown cluster that has the version goes on with its soak.
        if cluster.state() != RolloutClusterState::Deployed {
            cluster.digest.clear();
            // The changes of the failed attempt have to be gone before the next one begins with its
            // dry run.
            if cluster.state() == RolloutClusterState::NotRolledBack {
                cluster.enter(RolloutClusterState::RollingBack);
            } else if cluster.state() != RolloutClusterState::RollingBack {
                cluster.enter(RolloutClusterState::Checking);
            }
        }
        let stage = cluster.stage as usize;
        // A later stage has had its turn if a recheck has taken the rollout back to this one.
        if stage > current {
            self.stages[stage].set_state(StageState::Pending);
        } else if self.stages[stage].state() != StageState::Pending {
            self.stages[stage].set_state(StageState::Checking);
        }
    }

    fn abort(&mut self, mut because: String, keeps: bool) {
        // A rollback would need the objects that the prune has deleted.
        let has_pruned = self.stages.iter().all(|stage| stage.state() == StageState::Passed);
        if has_pruned {
            because += "; pruning had begun, so nothing is rolled back, and left-overs may remain";
        }
        let stage = &mut self.stages[self.head.current as usize];
        match stage.state() {
            StageState::Pending | StageState::Passed | StageState::Failed | StageState::Stopped => {
            }
            StageState::Checking
            | StageState::AwaitingApproval
            | StageState::Running
            | StageState::Unspecified => {
                stage.set_state(StageState::Stopped);
            }
        }
        self.head.is_aborted = true;
        let first_to_roll_back = if keeps || has_pruned { self.stages.len() } else { 0 };
        self.go_back(first_to_roll_back, because);
    }
}

/// Returns a message such as `the rollout was paused by ann: the database is slow`.
fn described(verb: &str, by: &str, reason: &str) -> String {
    let mut message = format!("the rollout was {verb}");
    if !by.is_empty() {
        message += &format!(" by {by}");
    }
    if !reason.is_empty() {
        message += &format!(": {reason}");
    }
    message
}
