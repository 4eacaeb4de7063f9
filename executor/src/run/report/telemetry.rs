//! Log lines and spans for the results of targets and steps. All texts come from results, in which secrets are masked already.

use std::collections::HashMap;

use switchyard_proto::v1::{self, target_result::Target};
use switchyard_service::{
    attributes as common,
    status::capped,
    telemetry::{self, Place},
};
use tracing::{Span, field::Empty};

use super::outcome_name;
use crate::{
    plan::{Step, target::StepIx},
    telemetry::{attributes, metrics},
};

/// Longest text of a log line or a span, in bytes.
const LONGEST: usize = 1024;

/// Creates the span of a step.
pub(super) fn span_of(step: &Step) -> Span {
    tracing::debug_span!(
        "step",
        { common::OTEL_NAME } = format_args!("step {}", step.component.name),
        { common::OTEL_STATUS_CODE } = Empty,
        { common::OTEL_STATUS_DESCRIPTION } = Empty,
        { common::ERROR_TYPE } = Empty,
        { attributes::STEP_ID } = step.id,
        { attributes::COMPONENT } = step.component.name,
        { attributes::OBJECT_KIND } = step.component.kind,
        { attributes::CLUSTER } = Empty,
        { common::SERVER_ADDRESS } = Empty,
        { common::SERVER_PORT } = Empty,
        { attributes::OUTCOME } = Empty,
    )
}

/// Creates the span for reverting a step.
pub(super) fn span_of_rollback(step: &Step) -> Span {
    tracing::debug_span!(
        "rollback",
        { common::OTEL_NAME } = format_args!("roll back {}", step.component.name),
        { attributes::STEP_ID } = step.id,
        { attributes::COMPONENT } = step.component.name,
        { attributes::OBJECT_KIND } = step.component.kind,
    )
}

/// Logs a warning for a target that failed or is indeterminate (case 324). `what` describes the event.
pub(super) fn log_target(run_id: &str, step: &Step, target: &v1::TargetResult, what: &'static str) {
    if !matches!(target.outcome(), v1::Outcome::Failed | v1::Outcome::Indeterminate) {
        return;
    }
    let (cluster, adapter) = place(target);
    let error = target.error.as_ref();
    tracing::warn!(
        { attributes::RUN_ID } = run_id,
        { attributes::STEP_ID } = step.id,
        { attributes::COMPONENT } = step.component.name,
        { attributes::CLUSTER } = cluster,
        adapter,
        { attributes::OUTCOME } = outcome_name(target.outcome()),
        reason = error.map(|error| error.reason.as_str()),
        why = error.map(|error| capped(&error.message, LONGEST)),
        attempts = target.attempts,
        "{what}"
    );
}

/// Counts a step that has this outcome now.
pub(super) fn count(step: &Step, outcome: v1::Outcome) {
    metrics::step_ended(outcome_name(outcome), if step.route() == v1::Route::Adapter { "adapter" } else { "direct" });
}

/// Returns the cluster or the adapter of a result.
fn place(target: &v1::TargetResult) -> (Option<&str>, Option<&str>) {
    match &target.target {
        Some(Target::Cluster(cluster)) => (Some(cluster), None),
        Some(Target::AdapterAddress(address)) => (None, Some(address)),
        None => (None, None),
    }
}

/// Records in a step's span how the step ended, and where and why it did not succeed.
pub(super) fn ended(span: &Span, outcome: v1::Outcome, because: &str, targets: &[v1::TargetResult]) {
    if span.is_disabled() {
        return;
    }
    span.record(attributes::OUTCOME, outcome_name(outcome));
    if outcome == v1::Outcome::Succeeded {
        return;
    }
    span.record(common::OTEL_STATUS_CODE, "error");
    span.record(common::OTEL_STATUS_DESCRIPTION, capped(because, LONGEST));
    let failed = |target: &&v1::TargetResult| target.outcome() != v1::Outcome::Succeeded && target.error.is_some();
    let Some(target) = targets.iter().find(failed) else { return };
    let (cluster, adapter) = place(target);
    span.record(common::ERROR_TYPE, target.error.as_ref().map(|error| error.reason.as_str()));
    span.record(attributes::CLUSTER, cluster);
    if let Some((host, port)) = adapter.and_then(|address| address.rsplit_once(':')) {
        span.record(common::SERVER_ADDRESS, host);
        span.record(common::SERVER_PORT, port.parse::<i64>().ok());
    }
}

/// Spans of the steps because of which others are withheld.
#[derive(Default)]
pub(super) struct Roots(HashMap<StepIx, Place>);

impl Roots {
    /// Remembers the span of a step that did not succeed.
    pub(super) fn keep(&mut self, step: StepIx, span: &Span) {
        if let Some(place) = telemetry::place_of(span) {
            self.0.insert(step, place);
        }
    }

    /// Records an empty span for a step that was not attempted, with a link to the step because of which it was withheld (case 325).
    /// These are no events of the run's span, since a span can have only 128.
    pub(super) fn not_attempted(&self, step: &Step, outcome: v1::Outcome, because: &str, root: Option<StepIx>) {
        let span = span_of(step);
        if span.is_disabled() {
            return;
        }
        if let Some(place) = root.and_then(|root| self.0.get(&root)) {
            place.link(&span);
        }
        ended(&span, outcome, because, &[]);
        span.in_scope(|| ());
    }
}
