//! The span of a run, and its log lines: one when it starts and one when it has ended.

use std::{collections::HashMap, sync::Arc, time::Instant};

use itertools::Itertools as _;
use switchyard_proto::v1::{CancelledBy, DeploymentState, RunInfo, Verdict};
use switchyard_service::attributes as common;
use tracing::{Span, field::Empty};

use super::{intake::Accepted, runs::Run};
use crate::{
    plan::Plan,
    run::{
        journal::{Lost, fit::listed},
        report::Finished,
        verdict::Counts,
    },
    telemetry::{attributes, metrics},
};

/// Maximum number of clusters that a line names.
const NAMED: usize = 20;

/// Returns the span of a run that begins or continues now.
pub(super) fn span(run_id: &str, caller: &str, Accepted { plan, start, .. }: &Accepted) -> Span {
    let span = tracing::info_span!(
        "run",
        { common::OTEL_NAME } = "run",
        { common::OTEL_STATUS_CODE } = Empty,
        { common::OTEL_STATUS_DESCRIPTION } = Empty,
        { common::ERROR_TYPE } = Empty,
        { attributes::RUN_ID } = run_id,
        { common::CALLER } = attributes::non_empty(caller),
        { attributes::PLAN_ID } = plan.id,
        { attributes::DESIGN_ID } = plan.design.id,
        { attributes::DESIGN_NAME } = plan.design.name,
        { attributes::LABELS } = Empty,
        { attributes::OUTCOME } = Empty,
        { attributes::STATE } = Empty,
        { attributes::BECAUSE } = Empty,
    );
    if !start.labels.is_empty() {
        span.record(attributes::LABELS, as_text(&start.labels));
    }
    span
}

fn as_text(labels: &HashMap<String, String>) -> String {
    labels.iter().map(|(key, value)| format!("{key}={value}")).sorted().join(",")
}

/// A run whose start was logged.
pub(super) struct Logged {
    run_id: String,
    caller: String,
    plan: Arc<Plan>,
    began: Instant,
}

impl Logged {
    /// `epoch` is the number of the run's owner; 0 if it is not stored.
    pub(super) fn begin(run: &Run, plan: &Arc<Plan>, epoch: u32, span: &Span) -> Self {
        let run_id = run.id.clone();
        let caller = run.origin.caller.clone();
        let labels = as_text(&run.at_start.labels);
        span.in_scope(|| {
            tracing::info!(
                { attributes::RUN_ID } = run_id,
                { common::CALLER } = attributes::non_empty(&caller),
                { attributes::LABELS } = attributes::non_empty(&labels),
                { attributes::REQUEST_ID } = attributes::non_empty(&run.request_id),
                { attributes::PLAN_ID } = plan.id,
                { attributes::DESIGN_ID } = plan.design.id,
                { attributes::DESIGN_NAME } = plan.design.name,
                operation = plan.operation.as_str_name(),
                dry_run = plan.dry_run,
                steps = plan.steps.len(),
                clusters = listed(&plan.clusters.raw, NAMED).join(","),
                epoch = (epoch > 0).then_some(epoch),
                "{}",
                if epoch > 1 { "run resumed" } else { "run started" }
            );
        });
        Self { run_id, caller, plan: plan.clone(), began: Instant::now() }
    }

    /// Logs that this executor no longer has the run, which has not ended.
    pub(super) fn left(self, why: &Lost) {
        let caller = attributes::non_empty(&self.caller);
        tracing::warn!(
            { attributes::RUN_ID } = self.run_id,
            { common::CALLER } = caller,
            %why,
            "run left to another executor",
        );
    }

    /// Logs the end of the run. `finished` is `None` if the run ended with an internal error.
    pub(super) fn end(self, span: &Span, finished: Option<&Finished>) {
        let Self { run_id, caller, plan, began } = self;
        let caller = attributes::non_empty(&caller);
        metrics::run_ended(
            finished.map(|finished| finished.verdict),
            plan.operation,
            plan.dry_run,
            began.elapsed(),
        );
        let Some(Finished { verdict, state, counts, cancelled_by, elapsed }) = finished else {
            span.record(common::OTEL_STATUS_CODE, "error");
            span.record(common::ERROR_TYPE, "INTERNAL");
            tracing::error!(
                { attributes::RUN_ID } = run_id,
                { common::CALLER } = caller,
                "run ended with an internal error"
            );
            return;
        };
        span.record(attributes::OUTCOME, verdict.as_str_name());
        span.record(
            attributes::STATE,
            (*state != DeploymentState::Unspecified).then(|| state.as_str_name()),
        );
        let Counts { succeeded, failed, withheld, indeterminate, cancelled, rolled_back } = *counts;
        // A macro, because the level must be a constant.
        macro_rules! log {
            ($level:ident) => {
                tracing::$level!(
                    { attributes::RUN_ID } = run_id,
                    { common::CALLER } = caller,
                    { attributes::PLAN_ID } = plan.id,
                    { attributes::DESIGN_ID } = plan.design.id,
                    { attributes::DESIGN_NAME } = plan.design.name,
                    operation = plan.operation.as_str_name(),
                    dry_run = plan.dry_run,
                    clusters = listed(&plan.clusters.raw, NAMED).join(","),
                    verdict = verdict.as_str_name(),
                    state = (*state != DeploymentState::Unspecified).then(|| state.as_str_name()),
                    cancelled_by = (*cancelled_by != CancelledBy::Unspecified)
                        .then(|| cancelled_by.as_str_name()),
                    succeeded,
                    failed,
                    withheld,
                    indeterminate,
                    cancelled,
                    rolled_back,
                    seconds = elapsed.as_secs_f64(),
                    "run ended"
                )
            };
        }
        if is_as_wanted(*verdict, *cancelled_by, counts) { log!(info) } else { log!(warn) }
    }
}

/// Logs and counts a run that was ended because its executor is gone.
pub(super) fn concluded(run: &RunInfo, finished: &Finished, why: &str) {
    metrics::run_ended(Some(finished.verdict), run.operation(), run.dry_run, finished.elapsed);
    tracing::warn!(
        { attributes::RUN_ID } = run.run_id,
        { common::CALLER } = attributes::non_empty(&run.caller),
        { attributes::PLAN_ID } = run.plan_id,
        verdict = finished.verdict.as_str_name(),
        why,
        "run ended"
    );
}

/// Reports whether the run needs no attention: everything succeeded, or its caller cancelled it.
fn is_as_wanted(verdict: Verdict, cancelled_by: CancelledBy, counts: &Counts) -> bool {
    let nothing_failed = counts.failed + counts.indeterminate == 0;
    match verdict {
        Verdict::Succeeded => true,
        Verdict::Cancelled => {
            let needs_attention =
                [CancelledBy::LockLost, CancelledBy::Shutdown, CancelledBy::Failure];
            nothing_failed && !needs_attention.contains(&cancelled_by)
        }
        Verdict::Partial | Verdict::Failed | Verdict::Unspecified => false,
    }
}
