//! A rollout as its events have shown it, and the words for its states. Pure.

use std::{collections::HashMap, time::Duration};

use switchyard_proto::v1::{
    self, PlannedStage, RolloutCluster, RolloutClusterState as State, RolloutStage, RolloutState, StageState,
    watch_rollout_response::Event,
};

use crate::{error::Exit, events::with_instance};

const INCOMPLETE: &str = "not fully rolled back";

#[derive(Debug, Default)]
pub(crate) struct View {
    pub(crate) info: v1::RolloutInfo,
    pub(crate) stages: Vec<RolloutStage>,
    pub(crate) clusters: Vec<RolloutCluster>,
    pub(crate) sequence: u64,
    pub(crate) is_unattended: bool,
    positions: HashMap<String, usize>,
}

/// How a state looks. What needs attention comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Bad,
    Warn,
    Info,
    Good,
    Idle,
}

pub(crate) type Label = (Tone, String);

impl From<v1::GetRolloutResponse> for View {
    fn from(
        v1::GetRolloutResponse { rollout, stages, clusters, last_sequence, unattended, .. }: v1::GetRolloutResponse,
    ) -> Self {
        let positions = clusters.iter().map(|it| it.name.clone()).zip(0..).collect();
        Self {
            info: rollout.unwrap_or_default(),
            stages,
            clusters,
            sequence: last_sequence,
            is_unattended: unattended,
            positions,
        }
    }
}

impl View {
    pub(crate) fn before_events(id: &str) -> Self {
        Self { info: v1::RolloutInfo { rollout_id: id.into(), ..Default::default() }, ..Self::default() }
    }

    pub(crate) fn take(&mut self, event: v1::WatchRolloutResponse) {
        (self.sequence, self.is_unattended) = (event.sequence, false);
        match event.event {
            Some(Event::Rollout(info)) => self.info = info,
            Some(Event::Stage(stage)) => match self.stages.iter_mut().find(|it| name(it) == name(&stage)) {
                Some(known) => *known = stage,
                None => self.stages.push(stage),
            },
            Some(Event::Cluster(cluster)) => {
                let position = *self.positions.entry(cluster.name.clone()).or_insert(self.clusters.len());
                self.clusters.resize_with(self.positions.len(), Default::default);
                self.clusters[position] = cluster;
            }
            None => {}
        }
    }

    pub(crate) fn message(&self) -> v1::GetRolloutResponse {
        let (rollout, stages, clusters) = (Some(self.info.clone()), self.stages.clone(), self.clusters.clone());
        v1::GetRolloutResponse {
            rollout,
            stages,
            clusters,
            clusters_left_out: 0,
            last_sequence: self.sequence,
            unattended: self.is_unattended,
        }
    }

    pub(crate) fn cluster(&self, name: &str) -> Option<&RolloutCluster> {
        self.positions.get(name).map(|ix| &self.clusters[*ix])
    }

    pub(crate) fn members(&self, stage: &RolloutStage) -> Vec<&RolloutCluster> {
        self.clusters.iter().filter(|it| it.stage == name(stage)).collect()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.info.finished.is_some()
    }

    /// Reports whether it has ended, or nothing will happen until a person acts.
    pub(crate) fn is_at_rest(&self) -> bool {
        !self.info.busy
    }

    /// Returns the stage that waits for its approval.
    pub(crate) fn awaited(&self) -> Option<&RolloutStage> {
        self.stages.iter().find(|it| it.state() == StageState::AwaitingApproval)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.stages.iter().any(|it| it.state() == StageState::Failed)
    }

    /// Returns the exit code for a rollout at rest.
    pub(crate) fn exit(&self) -> Exit {
        match self.info.state() {
            RolloutState::Succeeded => Exit::Done,
            RolloutState::Partial => Exit::WithinBudget,
            RolloutState::Refused if !self.info.dry_run => Exit::Refused,
            RolloutState::Paused | RolloutState::AwaitingApproval if !self.has_failed() => Exit::Waiting,
            _ => Exit::Failed,
        }
    }

    pub(crate) fn stage_label(&self, stage: &RolloutStage) -> Label {
        // Those that have failed within the budget go back while their stage stays.
        let has = |state| self.members(stage).iter().any(|it| it.state() == state);
        let is_undone = !has(State::Passed) && !has(State::Pruning);
        let tone = match stage.state() {
            StageState::Passed if has(State::RollingBack) => return (Tone::Warn, "rolling back".into()),
            StageState::Passed if is_undone && has(State::NotRolledBack) => return (Tone::Bad, INCOMPLETE.into()),
            StageState::Passed if is_undone && has(State::RolledBack) => return (Tone::Warn, "rolled back".into()),
            StageState::Pending if self.has_ended() => return (Tone::Idle, "not started".into()),
            StageState::Running if self.info.state() == RolloutState::Paused => return (Tone::Warn, "paused".into()),
            StageState::Passed => Tone::Good,
            StageState::Failed => Tone::Bad,
            StageState::AwaitingApproval | StageState::Stopped => Tone::Warn,
            StageState::Checking | StageState::Running => Tone::Info,
            StageState::Pending | StageState::Unspecified => Tone::Idle,
        };
        (tone, words(stage.state().as_str_name()))
    }

    /// Says which clusters of the fleet get nothing.
    pub(crate) fn without_stage(&self) -> Option<String> {
        let v1::RolloutInfo { without_stage: names, without_stage_left_out: more, .. } = &self.info;
        let more = if *more > 0 { format!(" and {more} more") } else { String::new() };
        (!names.is_empty())
            .then(|| format!("no stage selects {}{more}, so nothing is deployed there", names.join(", ")))
    }
}

pub(crate) fn name(stage: &RolloutStage) -> &str {
    stage.settings.as_ref().map_or("", |it| &it.name)
}

/// Returns the name and the version of what a rollout deploys.
pub(crate) fn subject(info: &v1::RolloutInfo) -> String {
    let design = info.design.clone().unwrap_or_default();
    let name = with_instance(if design.name.is_empty() { &design.id } else { &design.name }, &info.instance);
    format!("{name} {}", design.version).trim_end().to_owned()
}

/// Turns `ROLLOUT_STATE_ROLLED_BACK` into `rolled back`.
pub(crate) fn words(value: &str) -> String {
    value.split_once("STATE_").unwrap_or_default().1.to_lowercase().replace('_', " ")
}

pub(crate) fn rollout_label(info: &v1::RolloutInfo) -> Label {
    let (tone, text) = match info.state() {
        RolloutState::Unspecified => (Tone::Warn, Some("unreadable")),
        RolloutState::Succeeded => (Tone::Good, None),
        RolloutState::Partial => (Tone::Warn, Some("passed, with failures")),
        RolloutState::RolledBack => (Tone::Bad, Some("failed, rolled back")),
        RolloutState::Failed | RolloutState::Refused => (Tone::Bad, None),
        RolloutState::Checking | RolloutState::Running | RolloutState::Pruning => (Tone::Info, None),
        RolloutState::AwaitingApproval | RolloutState::Paused | RolloutState::RollingBack | RolloutState::Aborted => {
            (Tone::Warn, None)
        }
    };
    (
        tone,
        text.map_or_else(|| words(info.state().as_str_name()), String::from)
            + if info.dry_run { " (dry run)" } else { "" },
    )
}

pub(crate) fn cluster_label(cluster: &RolloutCluster) -> Label {
    let text =
        if cluster.state() == State::NotRolledBack { INCOMPLETE.into() } else { words(cluster.state().as_str_name()) };
    match cluster.state() {
        _ if cluster.skipped => (Tone::Warn, format!("skipped and {text}")),
        State::NotRolledBack | State::Superseded => (Tone::Bad, text),
        _ if cluster.failed => (Tone::Bad, format!("failed and {text}")),
        State::Passed => (Tone::Good, text),
        State::RollingBack | State::RolledBack | State::Deployed => (Tone::Warn, text),
        State::Waiting | State::Untouched | State::Unspecified => (Tone::Idle, text),
        State::Checking | State::Deploying | State::Soaking | State::Testing | State::Pruning => (Tone::Info, text),
    }
}

/// Groups clusters by a key, in the order of the keys.
pub(crate) fn grouped<'a, K: Ord>(
    clusters: impl IntoIterator<Item = &'a RolloutCluster>,
    key: impl Fn(&'a RolloutCluster) -> Option<K>,
) -> Vec<(K, Vec<&'a RolloutCluster>)> {
    let mut groups = std::collections::BTreeMap::<K, Vec<_>>::new();
    clusters
        .into_iter()
        .filter_map(|it| Some((key(it)?, it)))
        .for_each(|(key, it)| groups.entry(key).or_default().push(it));
    groups.into_iter().collect()
}

pub(crate) fn seconds(duration: Option<prost_types::Duration>) -> String {
    humantime::format_duration(Duration::from_secs(duration.map_or(0, |it| it.seconds.unsigned_abs()))).to_string()
}

/// Returns the settings of a stage with this many clusters, as far as they have an effect.
pub(crate) fn rules(stage: &PlannedStage, clusters: usize) -> String {
    let all = [
        (stage.approval, if stage.separate_approver { "approval by another person" } else { "approval" }.to_owned()),
        ((1..clusters).contains(&(stage.at_once as usize)), format!("{} at once", stage.at_once)),
        (stage.soak.is_some_and(|it| it.seconds > 0), format!("soak {}", seconds(stage.soak))),
        (stage.run_tests, "tests".into()),
        (stage.max_failures > 0, format!("{} may fail", stage.max_failures)),
    ];
    all.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect::<Vec<_>>().join(", ")
}
