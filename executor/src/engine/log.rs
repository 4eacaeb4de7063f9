//! The log lines of a run: one when it starts and one when it has ended, or one when it is refused.

use std::{sync::Arc, time::Instant};

use switchyard_proto::v1::{CancelledBy, RunInfo, Verdict};
use switchyard_service::attributes as common;
use tonic::Code;
use tracing::Span;

use crate::{
    plan::Plan,
    run::{
        journal::{Lost, fit::listed},
        report::{Counts, Finished},
    },
    telemetry::{attributes, metrics},
};

/// Maximum number of clusters that a line names.
const NAMED: usize = 20;

/// Names that the caller gave the run, for the log.
pub(crate) struct Names {
    /// The caller's own name; empty without authentication.
    pub(crate) caller: String,
    pub(crate) labels: String,
    pub(crate) request_id: String,
    /// Number of the run's owner; 0 if it is not stored.
    pub(crate) epoch: u32,
}

/// A run whose start was logged.
pub(crate) struct Logged {
    run_id: String,
    caller: String,
    plan: Arc<Plan>,
    began: Instant,
}

impl Logged {
    pub(crate) fn begin(run_id: &str, plan: &Arc<Plan>, names: &Names, span: &Span) -> Self {
        span.in_scope(|| {
            tracing::info!(
                { attributes::RUN_ID } = run_id,
                { common::CALLER } = attributes::non_empty(&names.caller),
                { attributes::LABELS } = attributes::non_empty(&names.labels),
                { attributes::REQUEST_ID } = attributes::non_empty(&names.request_id),
                { attributes::PLAN_ID } = plan.id,
                { attributes::DESIGN_ID } = plan.design.id,
                { attributes::DESIGN_NAME } = plan.design.name,
                operation = plan.operation.as_str_name(),
                dry_run = plan.dry_run,
                steps = plan.steps.len(),
                clusters = listed(&plan.clusters.raw, NAMED).join(","),
                epoch = (names.epoch > 0).then_some(names.epoch),
                "{}",
                if names.epoch > 1 { "run resumed" } else { "run started" }
            );
        });
        Self { run_id: run_id.to_owned(), caller: names.caller.clone(), plan: plan.clone(), began: Instant::now() }
    }

    /// Logs that this executor no longer has the run, which has not ended.
    pub(crate) fn left(self, why: &Lost) {
        let caller = attributes::non_empty(&self.caller);
        tracing::warn!({ attributes::RUN_ID } = self.run_id, { common::CALLER } = caller, %why, "run left to another executor");
    }

    /// Logs the end of the run. `finished` is `None` if the run ended with an internal error.
    pub(crate) fn end(self, span: &Span, finished: Option<&Finished>) {
        let Self { run_id, caller, plan, began } = self;
        let caller = attributes::non_empty(&caller);
        metrics::run_ended(finished.map(|finished| finished.verdict), plan.operation, plan.dry_run, began.elapsed());
        let Some(Finished { verdict, counts, cancelled_by, elapsed }) = finished else {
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
                    cancelled_by = (*cancelled_by != CancelledBy::Unspecified).then(|| cancelled_by.as_str_name()),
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
pub(crate) fn concluded(run: &RunInfo, finished: &Finished, why: &str) {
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

/// Logs and counts a refused plan, and records it in `span`. Logs a warning if the executor's operator can fix the cause.
pub(crate) fn refused(code: Code, reason: &str, why: &str, caller: &str, span: &Span) {
    let caller = attributes::non_empty(caller);
    span.record(common::OTEL_STATUS_CODE, "error");
    span.record(common::OTEL_STATUS_DESCRIPTION, why);
    span.record(common::ERROR_TYPE, reason);
    metrics::run_refused(reason.to_owned());
    if matches!(code, Code::FailedPrecondition | Code::ResourceExhausted | Code::Internal | Code::DataLoss) {
        tracing::warn!({ common::CALLER } = caller, ?code, reason, why, "run refused");
    } else {
        tracing::info!({ common::CALLER } = caller, ?code, reason, why, "run refused");
    }
}

/// Reports whether the run needs no attention: everything succeeded, or its caller cancelled it.
fn is_as_wanted(verdict: Verdict, cancelled_by: CancelledBy, counts: &Counts) -> bool {
    let nothing_failed = counts.failed + counts.indeterminate == 0;
    match verdict {
        Verdict::Succeeded => true,
        Verdict::Cancelled => {
            let needs_attention = [CancelledBy::LockLost, CancelledBy::Shutdown, CancelledBy::Failure];
            nothing_failed && !needs_attention.contains(&cancelled_by)
        }
        Verdict::Partial | Verdict::Failed | Verdict::Unspecified => false,
    }
}
