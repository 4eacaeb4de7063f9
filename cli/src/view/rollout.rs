//! A rollout as its events have shown it, and the words for its states.

use std::{collections::HashMap, time::Duration};

use itertools::Itertools as _;
use switchyard_proto::v1::{
    self, OnStageFailure, PlannedStage, RolloutCluster, RolloutClusterState, RolloutStage,
    RolloutState, StageState, watch_rollout_response::Event,
};
use switchyard_service::rollout::{has_failed, has_stuck_cluster, is_unknown};
pub(crate) use switchyard_service::{rollout::stage_name, text::subject};

use super::{
    changes::without_cluster, checks, counts::values_by_key, names::and_more, states::Tone,
};
use crate::error::Exit;

const INCOMPLETE: &str = "not fully rolled back";

#[derive(Clone, Default)]
pub(crate) struct View {
    pub(crate) info: v1::RolloutInfo,
    pub(crate) stages: Vec<RolloutStage>,
    pub(crate) clusters: Vec<RolloutCluster>,
    pub(crate) sequence: u64,
    pub(crate) is_unattended: bool,
    /// As they were when the state was read. No event tells of them.
    pub(crate) failed_deliveries: Vec<v1::FailedDelivery>,
    positions: HashMap<String, usize>,
}

/// The state of a rollout, a stage or a cluster in words. What needs attention is sorted first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Badge {
    pub(crate) tone: Tone,
    pub(crate) text: String,
}

impl Badge {
    pub(crate) fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self { tone, text: text.into() }
    }
}

impl From<v1::GetRolloutResponse> for View {
    fn from(response: v1::GetRolloutResponse) -> Self {
        let v1::GetRolloutResponse {
            rollout,
            stages,
            clusters,
            last_sequence,
            unattended,
            failed_deliveries,
            ..
        } = response;
        let positions = clusters.iter().map(|cluster| cluster.name.clone()).zip(0..).collect();
        Self {
            info: rollout.unwrap_or_default(),
            stages,
            clusters,
            sequence: last_sequence,
            is_unattended: unattended,
            failed_deliveries,
            positions,
        }
    }
}

impl View {
    pub(crate) fn before_events(id: &str) -> Self {
        Self {
            info: v1::RolloutInfo { rollout_id: id.into(), ..Default::default() },
            ..Self::default()
        }
    }

    pub(crate) fn take(&mut self, event: v1::WatchRolloutResponse) {
        self.sequence = event.sequence;
        self.is_unattended = false;
        self.failed_deliveries.clear();
        match event.event {
            Some(Event::Rollout(info)) => self.info = info,
            Some(Event::Stage(stage)) => {
                match self
                    .stages
                    .iter_mut()
                    .find(|existing| stage_name(existing) == stage_name(&stage))
                {
                    Some(existing) => *existing = stage,
                    None => self.stages.push(stage),
                }
            }
            Some(Event::Cluster(cluster)) => {
                let position =
                    *self.positions.entry(cluster.name.clone()).or_insert(self.clusters.len());
                self.clusters.resize_with(self.positions.len(), Default::default);
                self.clusters[position] = cluster;
            }
            None => {}
        }
    }

    pub(crate) fn message(&self) -> v1::GetRolloutResponse {
        let rollout = Some(self.info.clone());
        let stages = self.stages.clone();
        let clusters = self.clusters.clone();
        v1::GetRolloutResponse {
            rollout,
            stages,
            clusters,
            clusters_left_out: 0,
            last_sequence: self.sequence,
            unattended: self.is_unattended,
            failed_deliveries: self.failed_deliveries.clone(),
        }
    }

    pub(crate) fn cluster(&self, name: &str) -> Option<&RolloutCluster> {
        self.positions.get(name).map(|ix| &self.clusters[*ix])
    }

    pub(crate) fn members(&self, stage: &RolloutStage) -> Vec<&RolloutCluster> {
        self.clusters.iter().filter(|cluster| cluster.stage == stage_name(stage)).collect()
    }

    /// Groups the `wanted` clusters by the diff of their last dry run, in their order. Each group
    /// has the id of one such dry run.
    pub(crate) fn by_diff(
        &self,
        wanted: impl Fn(&RolloutCluster) -> bool,
    ) -> Vec<(&str, Vec<&RolloutCluster>)> {
        let with_diff =
            self.clusters.iter().filter(|cluster| !cluster.diff_id.is_empty() && wanted(cluster));
        let mut groups = grouped(with_diff, |cluster| &cluster.diff_id);
        groups.sort_by_key(|(_, clusters)| self.positions[&clusters[0].name]);

        let with_dry_run = groups.into_iter().filter_map(|(_, clusters)| {
            let dry_run = clusters[0]
                .runs
                .iter()
                .rfind(|run| run.purpose() == RolloutClusterState::Checking)?;
            Some((dry_run.run_id.as_str(), clusters))
        });
        with_dry_run.collect()
    }

    /// Returns the checks of a stage, with what they have shown.
    pub(crate) fn checks(&self, stage: &RolloutStage) -> Vec<checks::Summary> {
        let planned = stage.settings.iter().flat_map(|settings| &settings.checks);
        let members = self.members(stage);
        planned.map(|check| checks::Summary::new(check, &members)).collect()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.info.finished.is_some()
    }

    /// Reports whether the rollout has ended, or nothing will happen until a person acts.
    pub(crate) fn is_at_rest(&self) -> bool {
        !self.info.busy
    }

    /// Returns the stage that waits for its approval.
    pub(crate) fn awaited(&self) -> Option<&RolloutStage> {
        self.stages.iter().find(|stage| stage.state() == StageState::AwaitingApproval)
    }

    pub(crate) fn has_failed(&self) -> bool {
        has_failed(&self.stages, &self.clusters)
    }

    pub(crate) fn has_stuck_cluster(&self) -> bool {
        has_stuck_cluster(&self.clusters)
    }

    /// Returns the exit code for a rollout at rest.
    pub(crate) fn exit(&self) -> Exit {
        match self.info.state() {
            RolloutState::Succeeded => Exit::Done,
            RolloutState::Partial => Exit::WithinBudget,
            RolloutState::Refused if !self.info.dry_run => Exit::Refused,
            RolloutState::Paused | RolloutState::AwaitingApproval if !self.has_failed() => {
                Exit::Waiting
            }
            RolloutState::Refused
            | RolloutState::Paused
            | RolloutState::AwaitingApproval
            | RolloutState::RolledBack
            | RolloutState::Failed
            | RolloutState::Aborted
            | RolloutState::Checking
            | RolloutState::Running
            | RolloutState::Pruning
            | RolloutState::RollingBack
            | RolloutState::Unspecified => Exit::Failed,
        }
    }

    pub(crate) fn stage_badge(&self, stage: &RolloutStage) -> Badge {
        let name = words(stage.state().as_str_name());
        match stage.state() {
            StageState::Passed => {
                self.badge_after_rollback(stage).unwrap_or(Badge::new(Tone::Good, name))
            }
            StageState::Pending if self.has_ended() => {
                self.badge_after_rollback(stage).unwrap_or(Badge::new(Tone::Idle, "not started"))
            }
            StageState::Failed if is_unknown(stage, &self.clusters) => {
                Badge::new(Tone::Warn, "unknown")
            }
            StageState::Running if self.info.state() == RolloutState::Paused => {
                Badge::new(Tone::Warn, "paused")
            }
            StageState::Failed => Badge::new(Tone::Bad, name),
            StageState::AwaitingApproval | StageState::Stopped => Badge::new(Tone::Warn, name),
            StageState::Checking | StageState::Running => Badge::new(Tone::Info, name),
            StageState::Pending | StageState::Unspecified => Badge::new(Tone::Idle, name),
        }
    }

    /// Returns the badge of a stage whose clusters are being or were rolled back. The stage keeps
    /// the state `passed` then, so only the states of its clusters show the rollback.
    fn badge_after_rollback(&self, stage: &RolloutStage) -> Option<Badge> {
        let states: Vec<_> = self.members(stage).into_iter().map(RolloutCluster::state).collect();
        // Clusters that have failed within the stage's budget are rolled back while the others keep
        // the new version.
        let keeps_version = states.contains(&RolloutClusterState::Passed)
            || states.contains(&RolloutClusterState::Pruning);

        if states.contains(&RolloutClusterState::RollingBack) {
            Some(Badge::new(Tone::Warn, "rolling back"))
        } else if keeps_version {
            None
        } else if states.contains(&RolloutClusterState::NotRolledBack) {
            Some(Badge::new(Tone::Bad, INCOMPLETE))
        } else if states.contains(&RolloutClusterState::RolledBack) {
            Some(Badge::new(Tone::Warn, "rolled back"))
        } else {
            None
        }
    }

    /// Says which clusters of the fleet get nothing.
    pub(crate) fn without_stage(&self) -> Option<String> {
        let v1::RolloutInfo { without_stage: names, without_stage_left_out: left_out, .. } =
            &self.info;
        if names.is_empty() { None } else { Some(in_no_stage(names, *left_out)) }
    }
}

/// Says that these clusters, and `left_out` more, get nothing.
pub(crate) fn in_no_stage(names: &[String], left_out: u32) -> String {
    let names = and_more(names.join(", "), left_out as usize);
    format!("no stage selects {names}, so nothing is deployed there")
}

/// Turns `ROLLOUT_STATE_ROLLED_BACK` into `rolled back`.
fn words(value: &str) -> String {
    let (_, state) = value.split_once("STATE_").unwrap_or_default();
    state.to_lowercase().replace('_', " ")
}

pub(crate) fn rollout_badge(info: &v1::RolloutInfo) -> Badge {
    let name = words(info.state().as_str_name());
    let mut badge = match info.state() {
        RolloutState::Unspecified => Badge::new(Tone::Warn, "unreadable"),
        RolloutState::Succeeded => Badge::new(Tone::Good, name),
        RolloutState::Partial => Badge::new(Tone::Warn, "passed, with failures"),
        RolloutState::RolledBack => Badge::new(Tone::Bad, "failed, rolled back"),
        RolloutState::Failed | RolloutState::Refused => Badge::new(Tone::Bad, name),
        RolloutState::Checking | RolloutState::Running | RolloutState::Pruning => {
            Badge::new(Tone::Info, name)
        }
        RolloutState::AwaitingApproval
        | RolloutState::Paused
        | RolloutState::RollingBack
        | RolloutState::Aborted => Badge::new(Tone::Warn, name),
    };

    if info.dry_run {
        badge.text += " (dry run)";
    }
    badge
}

/// Returns the warnings of a cluster, in words that are the same for all clusters that have them.
pub(crate) fn warnings(cluster: &RolloutCluster) -> Vec<String> {
    // An object that was kept is part of the version again once the cluster has been retried.
    let is_back = matches!(
        cluster.state(),
        RolloutClusterState::RolledBack
            | RolloutClusterState::Untouched
            | RolloutClusterState::NotRolledBack
    );
    let kept = if is_back { &cluster.kept[..] } else { &[] };

    let of_checks = checks::warnings(cluster);
    let all = [&cluster.warning].into_iter().chain(&cluster.notes).chain(kept).chain(&of_checks);
    all.filter(|text| !text.is_empty()).map(|text| without_cluster(text, &cluster.name)).collect()
}

pub(crate) fn cluster_badge(cluster: &RolloutCluster) -> Badge {
    let state = cluster.state();
    let name = if state == RolloutClusterState::NotRolledBack {
        INCOMPLETE.into()
    } else {
        words(state.as_str_name())
    };
    let tone = match state {
        RolloutClusterState::NotRolledBack | RolloutClusterState::Superseded => Tone::Bad,
        RolloutClusterState::Passed => Tone::Good,
        RolloutClusterState::RollingBack
        | RolloutClusterState::RolledBack
        | RolloutClusterState::Deployed => Tone::Warn,
        RolloutClusterState::Waiting
        | RolloutClusterState::Untouched
        | RolloutClusterState::Unspecified => Tone::Idle,
        RolloutClusterState::Checking
        | RolloutClusterState::Deploying
        | RolloutClusterState::Soaking
        | RolloutClusterState::Testing
        | RolloutClusterState::Pruning => Tone::Info,
    };

    if cluster.skipped {
        Badge::new(Tone::Warn, format!("skipped and {name}"))
    } else if cluster.unknown && tone != Tone::Bad {
        Badge::new(Tone::Warn, format!("unknown, {name}"))
    } else if cluster.failed && tone != Tone::Bad {
        Badge::new(Tone::Bad, format!("failed and {name}"))
    } else {
        Badge::new(tone, name)
    }
}

pub(crate) fn on_failure(choice: OnStageFailure) -> &'static str {
    match choice {
        OnStageFailure::RollBackAll => "If a stage fails, all stages are rolled back.",
        OnStageFailure::RollBackStage => "If a stage fails, it is rolled back.",
        OnStageFailure::Pause | OnStageFailure::Unspecified | OnStageFailure::WithChecks => {
            "If a stage fails, the rollout pauses."
        }
    }
}

/// Groups clusters by a key, in the order of the keys.
pub(crate) fn grouped<'a, K: Ord>(
    clusters: impl IntoIterator<Item = &'a RolloutCluster>,
    key_of: impl Fn(&'a RolloutCluster) -> K,
) -> Vec<(K, Vec<&'a RolloutCluster>)> {
    let with_keys = clusters.into_iter().map(|cluster| (key_of(cluster), cluster));
    values_by_key(with_keys).into_iter().collect()
}

pub(crate) fn seconds(duration: Option<prost_types::Duration>) -> String {
    let seconds = duration.map_or(0, |duration| duration.seconds.unsigned_abs());
    humantime::format_duration(Duration::from_secs(seconds)).to_string()
}

/// Returns the settings of a stage with this many clusters, as far as they have an effect.
pub(crate) fn rules(stage: &PlannedStage, clusters: usize) -> String {
    let mut rules = Vec::new();
    if stage.approval {
        rules.push(
            if stage.separate_approver { "approval by another person" } else { "approval" }
                .to_owned(),
        );
    }
    if (1..clusters).contains(&(stage.at_once as usize)) {
        rules.push(format!("{} at once", stage.at_once));
    }
    if stage.soak.is_some_and(|soak| soak.seconds > 0) {
        rules.push(format!("soak {}", seconds(stage.soak)));
    }
    if !stage.checks.is_empty() {
        let names = stage.checks.iter().map(|check| &check.name).join(" and ");
        rules.push(format!("checks {names}"));
    }
    if stage.run_tests {
        rules.push("tests".to_owned());
    }
    if stage.max_failures > 0 {
        rules.push(format!("{} may fail", stage.max_failures));
    }

    rules.join(", ")
}
