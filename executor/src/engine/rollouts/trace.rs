//! The trace of a rollout: the periods of its log as spans.
//!
//! The ids follow from the rollout's id. So executors need not agree on anything, and the one that
//! commits the end of a period exports its span. Each run has a trace of its own, since the steps
//! of a fleet would not fit into one.

use opentelemetry::{
    KeyValue,
    trace::{SpanId, TraceId},
};
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{self, CheckState, RolloutClusterState, RolloutState, StageState};
use switchyard_service::{
    attributes as common,
    checks::Query,
    rollout::stage_name,
    status::capped,
    telemetry::{
        self,
        past::{self, PastSpan, Position},
    },
};
use tracing::Span;

use super::setup::Setup;
use crate::{
    rollout::{
        Machine, Purpose,
        timeline::{Period, PeriodKey, PeriodSubject, RolloutSection},
    },
    telemetry::{attributes, errors, metrics::state_name},
};

/// The positions of the spans of one rollout.
pub(super) struct RolloutTrace<'a> {
    rollout_id: &'a str,
    trace: TraceId,
    /// The span of the call that has started the rollout.
    call: Option<SpanId>,
    is_sampled: bool,
}

/// What a span says.
#[derive(Default)]
struct SpanContent {
    name: String,
    attributes: Vec<KeyValue>,
    error: Option<String>,
}

impl<'a> RolloutTrace<'a> {
    /// `traceparent` is that of the call that has started the rollout, and empty if that was not
    /// traced.
    pub(super) fn new(rollout_id: &'a str, traceparent: &str) -> Self {
        let call = Position::parse(traceparent);
        let own = TraceId::from_bytes(digest(&[rollout_id]));
        Self {
            rollout_id,
            trace: call.map_or(own, |call| call.trace),
            call: call.map(|call| call.span),
            is_sampled: call.is_none_or(|call| call.is_sampled),
        }
    }

    pub(super) fn of(info: &'a v1::RolloutInfo, setup: &Setup) -> Self {
        let mut trace = Self::new(&info.rollout_id, &setup.traceparent);

        // Earlier releases have stored only the id of the call's trace, and a trace for each stage.
        if trace.call.is_none()
            && let Ok(id) = TraceId::from_hex(&info.trace_id)
        {
            let first_stage = setup.traceparents.first().and_then(|stage| Position::parse(stage));
            trace.trace = id;
            trace.is_sampled = first_stage.is_none_or(|stage| stage.is_sampled);
        }
        trace
    }

    pub(super) fn position(&self, key: PeriodKey) -> Position {
        let span = SpanId::from_bytes(digest(&[self.rollout_id, &key_text(key)]));
        Position { trace: self.trace, span, is_sampled: self.is_sampled }
    }

    /// Returns the root of the trace that has the run of a task.
    fn root_of_run(&self, task: PeriodKey) -> Position {
        let task = key_text(task);
        Position {
            trace: TraceId::from_bytes(digest(&[self.rollout_id, &task, "trace"])),
            span: SpanId::from_bytes(digest(&[self.rollout_id, &task, "root"])),
            is_sampled: true,
        }
    }

    /// Returns the span in which an executor works on a task. All attempts add to the same span.
    pub(super) fn task_span(
        &self,
        key: PeriodKey,
        purpose: Purpose,
        cluster: &v1::RolloutCluster,
    ) -> Span {
        let span = tracing::info_span!(
            parent: None,
            "task",
            { common::OTEL_NAME } = task_name(purpose, &cluster.name),
            { attributes::ROLLOUT_ID } = self.rollout_id,
            { attributes::STAGE } = cluster.stage,
            { attributes::CLUSTER } = cluster.name,
        );

        if has_run(purpose) {
            past::stand_in(&span, self.root_of_run(key));
        } else {
            let rollout = self.position(PeriodKey::Rollout);
            telemetry::set_parent_from_plan(&span, &rollout.traceparent());
            past::stand_in(&span, self.position(key));
        }
        span
    }

    /// Exports the periods that have ended with the row that has led to `machine`.
    pub(super) fn export(&self, periods: &[Period], machine: &Machine, setup: &Setup) {
        if !periods.is_empty() {
            past::export(periods.iter().flat_map(|period| self.spans(period, machine, setup)));
        }
    }

    fn spans(&self, period: &Period, machine: &Machine, setup: &Setup) -> Vec<PastSpan> {
        let SpanContent { name, mut attributes, error } = content(&period.subject, machine, setup);
        attributes.retain(|attribute| !attribute.value.as_str().is_empty());
        attributes.push(text(attributes::ROLLOUT_ID, self.rollout_id));

        let mut span = PastSpan {
            position: self.position(period.key),
            parent: period.parent.map(|parent| self.position(parent).span).or(self.call),
            name,
            start: period.start,
            end: period.end,
            attributes,
            error: error.map(|error| capped(&error, errors::LONGEST)),
            link: None,
        };
        if !matches!(period.subject, PeriodSubject::Task { purpose, .. } if has_run(purpose)) {
            return vec![span];
        }

        let root = PastSpan {
            position: self.root_of_run(period.key),
            parent: None,
            name: span.name.clone(),
            attributes: span.attributes.clone(),
            error: span.error.clone(),
            link: Some(span.position),
            ..span
        };
        span.link = Some(root.position);
        vec![span, root]
    }
}

fn digest<const N: usize>(parts: &[&str]) -> [u8; N] {
    let digest = Sha256::digest(parts.join("\n"));
    std::array::from_fn(|position| digest[position])
}

/// Executors of different releases work on one rollout, so this text must not change.
fn key_text(key: PeriodKey) -> String {
    match key {
        PeriodKey::Rollout => "rollout".into(),
        PeriodKey::Task { cluster, number } => format!("task {cluster} {number}"),
        PeriodKey::Other(number) => number.to_string(),
    }
}

fn has_run(purpose: Purpose) -> bool {
    !matches!(purpose, Purpose::Soak | Purpose::Recheck)
}

fn task_name(purpose: Purpose, cluster: &str) -> String {
    let verb = match purpose {
        Purpose::DryRun => "dry run on",
        Purpose::Deploy => "deploy to",
        Purpose::Soak => "soak",
        Purpose::Test => "test",
        Purpose::Recheck => "check again",
        Purpose::Prune => "prune",
        Purpose::RollBack => "roll back",
    };
    format!("{verb} {cluster}")
}

fn text(key: &'static str, value: &str) -> KeyValue {
    KeyValue::new(key, capped(value, errors::LONGEST))
}

/// Returns a state of the contract as words, such as `rolled back`.
fn words(state: &str) -> String {
    state_name(state).replace('_', " ")
}

fn content(subject: &PeriodSubject, machine: &Machine, setup: &Setup) -> SpanContent {
    match subject {
        PeriodSubject::Rollout => of_rollout(machine),
        PeriodSubject::Section(section) => of_section(*section, machine),
        PeriodSubject::Approval(stage) => {
            let stage = &machine.stages[*stage];
            SpanContent {
                name: "wait for approval".into(),
                attributes: vec![
                    text(attributes::STAGE, stage_name(stage)),
                    text(attributes::APPROVED_BY, &stage.approved_by),
                ],
                error: None,
            }
        }
        PeriodSubject::Pause { because } => SpanContent {
            name: "paused".into(),
            attributes: vec![text(attributes::BECAUSE, because)],
            error: None,
        },
        PeriodSubject::Task { cluster, purpose, run_id, failure } => {
            let cluster = &machine.clusters[*cluster].shown;
            SpanContent {
                name: task_name(*purpose, &cluster.name),
                attributes: vec![
                    text(attributes::STAGE, &cluster.stage),
                    text(attributes::CLUSTER, &cluster.name),
                    text(attributes::RUN_ID, run_id),
                ],
                error: failure.clone(),
            }
        }
        PeriodSubject::Check { cluster, purpose, result } => {
            of_check(*cluster, *purpose, result, machine, setup)
        }
    }
}

fn of_rollout(machine: &Machine) -> SpanContent {
    let info = &machine.head.info;
    let design = info.design.clone().unwrap_or_default();
    let has_failed = match info.state() {
        RolloutState::Succeeded => false,
        // An abort is no failure, but often follows one.
        RolloutState::Aborted => {
            machine.stages.iter().any(|stage| stage.state() == StageState::Failed)
        }
        _ => true,
    };

    let kind = if info.dry_run { "dry run of rollout" } else { "rollout" };
    SpanContent {
        name: format!("{kind} {}: {}", design.name, words(info.state().as_str_name())),
        attributes: vec![
            text(attributes::DESIGN_ID, &design.id),
            text(attributes::DESIGN_NAME, &design.name),
            text(attributes::ROLLOUT_STATE, &state_name(info.state().as_str_name())),
            text(attributes::BECAUSE, &info.message),
            text(common::CALLER, &info.caller),
        ],
        error: has_failed.then(|| first_cause(machine, None)),
    }
}

fn of_section(section: RolloutSection, machine: &Machine) -> SpanContent {
    let info = &machine.head.info;
    let (name, has_failed) = match section {
        RolloutSection::Stage(stage) => return of_stage(stage, machine),
        RolloutSection::DryRuns => ("dry runs", info.state() == RolloutState::Refused),
        RolloutSection::Prune => ("prune", false),
        RolloutSection::Stop => ("stop", false),
        RolloutSection::Rollback => {
            let mut states = machine.clusters.iter().map(|cluster| cluster.state());
            ("rollback", states.any(|state| state == RolloutClusterState::NotRolledBack))
        }
    };

    let error = has_failed.then(|| info.message.clone());
    SpanContent { name: name.into(), error, ..SpanContent::default() }
}

fn of_stage(position: usize, machine: &Machine) -> SpanContent {
    let stage = &machine.stages[position];
    let name = stage_name(stage);

    // The turn of a stage also ends if an earlier stage fails when it is checked again.
    let state = match stage.state() {
        StageState::Pending => StageState::Stopped,
        state => state,
    };
    SpanContent {
        name: format!("stage {name}: {}", words(state.as_str_name())),
        attributes: vec![text(attributes::STAGE, name)],
        error: (state == StageState::Failed).then(|| first_cause(machine, Some(position))),
    }
}

/// Returns what went wrong on the first cluster of a stage, or of the rollout. The clusters that
/// have stopped it come before those that were tolerated.
fn first_cause(machine: &Machine, stage: Option<usize>) -> String {
    let troubled = machine.clusters.iter().filter(|cluster| {
        !cluster.shown.cause.is_empty() && stage.is_none_or(|stage| cluster.stage as usize == stage)
    });
    let first = troubled.min_by_key(|cluster| {
        cluster.shown.skipped
            || machine.stages[cluster.stage as usize].state() != StageState::Failed
    });
    first.map_or_else(
        || machine.head.info.message.clone(),
        |cluster| format!("cluster {}: {}", cluster.shown.name, cluster.shown.cause),
    )
}

fn of_check(
    cluster: usize,
    purpose: Purpose,
    result: &v1::CheckResult,
    machine: &Machine,
    setup: &Setup,
) -> SpanContent {
    let target = &setup.targets[cluster];
    let checks = machine.settings(machine.clusters[cluster].stage as usize).checks;
    let check = checks.into_iter().find(|check| check.name == result.name).unwrap_or_default();
    let query = Query::parse(&check.query)
        .ok()
        .and_then(|query| query.for_cluster(&target.name, &target.labels).ok());

    let state = result.state();
    let (verdict, is_error) = match state {
        CheckState::Failed if purpose == Purpose::DryRun => {
            ("failed before the change".into(), false)
        }
        CheckState::Failed if result.failures <= check.max_failures => {
            ("failure tolerated".into(), false)
        }
        CheckState::Failed | CheckState::Refused => (words(state.as_str_name()), true),
        _ => (words(state.as_str_name()), false),
    };

    let mut attributes = vec![
        text(attributes::CLUSTER, &target.name),
        text(attributes::CHECK_NAME, &result.name),
        KeyValue::new(attributes::CHECK_QUERY, query.unwrap_or_default()),
        text(attributes::CHECK_STATE, &state_name(state.as_str_name())),
        text(attributes::BECAUSE, if is_error { "" } else { &result.message }),
    ];
    attributes.extend(result.value.map(|value| KeyValue::new(attributes::CHECK_VALUE, value)));
    SpanContent {
        name: format!("check {} on {}: {verdict}", result.name, target.name),
        attributes,
        error: is_error.then(|| result.message.clone()),
    }
}
