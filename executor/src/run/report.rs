//! Converts what happened in a run into messages of the contract, spans and log lines. No other
//! module does.

mod account;
mod causes;
mod hooks;
mod left_overs;
mod rollback;
mod states;
mod summary;
mod telemetry;
mod unit;

use std::time::Duration;

use prost::Message;
use switchyard_proto::v1::{self, Outcome, Standing};

pub(crate) use self::{
    account::{AppliedUnits, Finished, RunIds, RunReport, Waiting, without_rows},
    unit::{UnitEnd, object_status},
};
use crate::{
    actions::{NeedDone, NeedFailed, PrerequisiteOutcome},
    kubernetes::objects::Change,
    plan::{Plan, StepIx, Target, UnitOutcome},
    policy::{
        deletion::{KeepDecision, KeepDetail},
        responses::{Failure, FailureCause},
    },
    run::{
        journal::fit::{MAX_LISTED, fitting, listed},
        schedule::StepOutcome,
    },
};

/// Maximum size of a plan's header that is kept, in bytes.
const MAX_HEADER: usize = 512 * 1024;

fn duration(duration: Duration) -> Option<prost_types::Duration> {
    prost_types::Duration::try_from(duration).ok()
}

fn failure(failure: &Failure) -> v1::Failure {
    v1::Failure {
        reason: failure.reason.as_str().into(),
        message: failure.message.text.clone(),
        named_options: failure.message.options.clone(),
        retryable: failure.retryable,
        causes: failure.causes.iter().map(cause).collect(),
    }
}

fn cause(FailureCause { field, reason, message }: &FailureCause) -> v1::Cause {
    v1::Cause { field: field.clone(), reason: reason.clone(), message: message.clone() }
}

fn kept_object(kept: &KeepDecision) -> v1::KeptObject {
    let contents = match &kept.detail {
        KeepDetail::ForeignContents(contents) | KeepDetail::ForeignConfiguration(contents) => {
            contents
        }
        KeepDetail::None | KeepDetail::Shared(_) => "",
    };
    v1::KeptObject {
        reason: keep_reason_name(kept.reason).into(),
        message: kept.message.text.clone(),
        named_options: kept.message.options.clone(),
        contents: contents.into(),
        holds_only_configuration: kept.holds_only_configuration(),
    }
}

fn keep_reason_name(reason: v1::KeepReason) -> &'static str {
    reason.as_str_name().trim_start_matches("KEEP_REASON_")
}

/// Returns the header of a plan to keep: a copy, or a shortened one if it is larger than
/// [`MAX_HEADER`].
pub(crate) fn header(header: &v1::PlanHeader) -> v1::PlanHeader {
    if header.encoded_len() <= MAX_HEADER {
        return header.clone();
    }
    let clusters = &header.clusters;
    let set_aside = &header.set_aside;
    let warnings = &header.warnings;
    v1::PlanHeader {
        plan_id: header.plan_id.clone(),
        operation: header.operation,
        dry_run: header.dry_run,
        design: header.design.clone(),
        clusters: listed(clusters, MAX_LISTED),
        include_dependencies: header.include_dependencies,
        options: header.options.clone(),
        step_count: header.step_count,
        set_aside: first_within(set_aside, MAX_HEADER / 4),
        warnings: first_within(warnings, MAX_HEADER / 4),
        traceparent: header.traceparent.clone(),
        partial: header.partial,
        instance: header.instance.clone(),
        clusters_differ: header.clusters_differ,
        versions: first_within(&header.versions, MAX_HEADER / 8),
        has_stages: header.has_stages,
        lacks_chart_facts: header.lacks_chart_facts,
    }
}

/// Returns copies of as many of the first messages as fit into `bytes`.
fn first_within<M: Message + Clone>(messages: &[M], bytes: usize) -> Vec<M> {
    messages[..fitting(messages, bytes)].to_vec()
}

/// Returns a chart without its values, and without the credentials and signatures that its URL may
/// contain.
fn chart(chart: &v1::Chart) -> v1::Chart {
    let v1::Chart { url, version, namespace, values: _ } = chart;
    let url = switchyard_proto::presentable(url);
    v1::Chart { url, version: version.clone(), namespace: namespace.clone(), values: String::new() }
}

/// Returns the result for a chart that a step needs.
fn prerequisite(plan: &Plan, step: StepIx, need: &PrerequisiteOutcome) -> v1::PrerequisiteResult {
    let PrerequisiteOutcome { cluster, namespace, release, result } = need;
    let mut message = v1::PrerequisiteResult {
        cluster: plan.clusters[*cluster].clone(),
        chart: plan.steps[step].chart.as_ref().map(|planned_chart| v1::Chart {
            namespace: namespace.clone(),
            ..chart(planned_chart)
        }),
        release: release.clone(),
        ..Default::default()
    };
    match result {
        Ok(NeedDone { change, note }) => {
            message.outcome = Outcome::Succeeded.into();
            message.change = (*change).into();
            message.note = note.text.clone();
            message.named_options = note.options.clone();
        }
        Err(NeedFailed { outcome, failure: why }) => {
            message.outcome = Outcome::from(*outcome).into();
            message.error = Some(failure(why));
        }
    }
    message
}

/// Returns an addition to the reason of a component that did not succeed, if its chart was not
/// installed either.
fn missing(need: &v1::PrerequisiteResult) -> Option<String> {
    let error = need.error.as_ref()?;
    Some(format!("; its chart was not installed on cluster {}: {}", need.cluster, error.message))
}

/// Returns the name of a target.
fn named(plan: &Plan, target: Target) -> v1::target_result::Target {
    match target {
        Target::Cluster(cluster) => {
            v1::target_result::Target::Cluster(plan.clusters[cluster].clone())
        }
        Target::Adapter(adapter) => {
            v1::target_result::Target::AdapterAddress(plan.adapters[adapter].clone())
        }
    }
}

/// Returns the result of a step on a target, without details.
fn target_result(plan: &Plan, step: StepIx, target: Target, outcome: Outcome) -> v1::TargetResult {
    let step_id = plan.steps[step].id.clone();
    let target = Some(named(plan, target));
    v1::TargetResult { step_id, target, outcome: outcome.into(), ..Default::default() }
}

/// Reports whether readiness was requested and not reached.
fn is_not_ready(readiness: v1::Readiness) -> bool {
    !matches!(readiness, v1::Readiness::Unspecified | v1::Readiness::Ready)
}

impl From<Change> for v1::Change {
    fn from(change: Change) -> Self {
        match change {
            Change::Created => Self::Created,
            Change::Configured => Self::Configured,
            Change::Unchanged => Self::Unchanged,
            Change::Removed => Self::Removed,
            Change::Absent => Self::Absent,
        }
    }
}

impl From<UnitOutcome> for Outcome {
    fn from(outcome: UnitOutcome) -> Self {
        match outcome {
            // The outcome of the write. `unit::fail_unready` adds the readiness.
            UnitOutcome::Succeeded | UnitOutcome::NotReady => Self::Succeeded,
            UnitOutcome::Failed => Self::Failed,
            UnitOutcome::Indeterminate => Self::Indeterminate,
            UnitOutcome::Cancelled => Self::Cancelled,
        }
    }
}

impl From<StepOutcome> for Outcome {
    fn from(ending: StepOutcome) -> Self {
        match ending {
            // The outcome of the writes. The report fails a step that is not ready.
            StepOutcome::Succeeded | StepOutcome::NotReady => Self::Succeeded,
            StepOutcome::Failed => Self::Failed,
            StepOutcome::Indeterminate => Self::Indeterminate,
            StepOutcome::Withheld(_) => Self::Withheld,
            StepOutcome::Cancelled => Self::Cancelled,
        }
    }
}

/// Returns the name of an outcome in `RunSummary.counts`.
fn outcome_name(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Unspecified => "unspecified",
        Outcome::Succeeded => "succeeded",
        Outcome::Failed => "failed",
        Outcome::Withheld => "withheld",
        Outcome::Indeterminate => "indeterminate",
        Outcome::Cancelled => "cancelled",
        Outcome::RolledBack => "rolled_back",
    }
}

/// Returns the name of a standing in `RunSummary.standings`.
fn standing_name(standing: Standing) -> &'static str {
    match standing {
        Standing::Unspecified => "unspecified",
        Standing::AsAsked => "as_asked",
        Standing::Differs => "differs",
        Standing::Absent => "absent",
        Standing::OfAnotherDesign => "of_another_design",
        Standing::BeingDeleted => "being_deleted",
        Standing::Unknown => "unknown",
    }
}
