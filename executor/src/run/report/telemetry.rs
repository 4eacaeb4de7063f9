//! Log lines and spans for the results of targets and steps. All texts come from results, in which
//! secrets are masked already.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use itertools::Itertools as _;
use switchyard_proto::v1::{self, Outcome, target_result::Target};
use switchyard_service::{
    attributes as common,
    status::capped,
    telemetry::{self, Place},
};
use tracing::{Span, field::Empty};

use super::{is_not_ready, outcome_name};
use crate::{
    actions::{LeftOver, LeftOverResult},
    plan::{self, Plan, Step, StepIx},
    policy::responses::{Failure, Reason},
    telemetry::{
        attributes,
        errors::{self, LONGEST},
        metrics,
    },
};

/// Something that has failed, as spans and log lines show it.
#[derive(Clone)]
pub(super) struct Problem {
    /// The name of a failure reason.
    reason: String,
    message: String,
    target: Option<Target>,
}

impl Problem {
    /// Returns what has failed in a result. An object that is not ready counts if it
    /// `must_be_ready`. A difference that a comparison finds is no failure, and neither is what a
    /// dry run cannot determine.
    pub(super) fn of(plan: &Plan, result: &v1::TargetResult, must_be_ready: bool) -> Option<Self> {
        let of = |error: &v1::Failure| (error.reason.clone(), error.message.clone());
        let (reason, message) = match result.outcome() {
            Outcome::Failed if plan.compares => of(result.would_fail.as_ref()?),
            Outcome::Indeterminate if plan.dry_run && !plan.compares => return None,
            Outcome::Failed | Outcome::Indeterminate => of(result.error.as_ref()?),
            Outcome::Succeeded if must_be_ready && is_not_ready(result.readiness()) => (
                Reason::NotReady.as_str().into(),
                result.warnings.last().cloned().unwrap_or_default(),
            ),
            _ => return None,
        };
        Some(Self { reason, message, target: result.target.clone() })
    }

    pub(super) fn on_cluster(cluster: &str, failure: &Failure) -> Self {
        let reason = failure.reason.as_str().into();
        let message = failure.message.text.clone();
        Self { reason, message, target: Some(Target::Cluster(cluster.into())) }
    }

    /// Returns the cluster or the adapter.
    fn place(&self) -> (Option<&str>, Option<&str>) {
        match &self.target {
            Some(Target::Cluster(cluster)) => (Some(cluster), None),
            Some(Target::AdapterAddress(address)) => (None, Some(address)),
            None => (None, None),
        }
    }

    fn place_name(&self) -> &str {
        let (cluster, adapter) = self.place();
        cluster.or(adapter).unwrap_or_default()
    }

    /// Marks a span as an error, with what has failed and where.
    pub(super) fn mark(&self, span: &Span, description: &str) {
        errors::mark(span, if description.is_empty() { &self.message } else { description });
        span.record(common::ERROR_TYPE, &self.reason);
        let (cluster, adapter) = self.place();
        span.record(attributes::CLUSTER, cluster);
        if let Some((host, port)) = adapter.and_then(|address| address.rsplit_once(':')) {
            span.record(common::SERVER_ADDRESS, host);
            span.record(common::SERVER_PORT, port.parse::<i64>().ok());
        }
    }

    /// Marks the span of the call that was refused, which has its own attributes.
    pub(super) fn mark_call(&self, span: Option<&Span>) {
        if let Some(span) = span {
            errors::mark(span, &self.message);
        }
    }

    /// Logs a warning. `what` describes the event.
    pub(super) fn log(
        &self,
        run_id: &str,
        step: &Step,
        result: &v1::TargetResult,
        what: &'static str,
    ) {
        let (cluster, adapter) = self.place();
        tracing::warn!(
            { attributes::RUN_ID } = run_id,
            { attributes::STEP_ID } = step.id,
            { attributes::COMPONENT } = step.component.name,
            { attributes::CLUSTER } = cluster,
            adapter,
            { attributes::OUTCOME } = outcome_name(result.outcome()),
            reason = self.reason,
            why = capped(&self.message, LONGEST),
            attempts = result.attempts,
            "{what}"
        );
    }
}

/// Counts a step that has this outcome now.
pub(super) fn count(step: &Step, outcome: Outcome) {
    metrics::step_ended(
        outcome_name(outcome),
        if step.route() == v1::Route::Adapter { "adapter" } else { "direct" },
    );
}

/// Creates a span about an object, with the fields that [`Problem::mark`] sets.
macro_rules! span {
    ($name:literal, $shown:expr, $component:expr, $kind:expr) => {
        tracing::debug_span!(
            $name,
            { common::OTEL_NAME } = $shown,
            { common::OTEL_STATUS_CODE } = Empty,
            { common::OTEL_STATUS_DESCRIPTION } = Empty,
            { common::ERROR_TYPE } = Empty,
            { attributes::STEP_ID } = Empty,
            { attributes::COMPONENT } = $component,
            { attributes::OBJECT_KIND } = $kind,
            { attributes::CLUSTER } = Empty,
            { common::SERVER_ADDRESS } = Empty,
            { common::SERVER_PORT } = Empty,
            { attributes::OUTCOME } = Empty,
            { attributes::BECAUSE } = Empty,
        )
    };
}

/// The spans of a run.
pub(super) struct Spans {
    plan: Arc<Plan>,
    /// How many steps have each name, and each name and kind. Counted only in a run that is traced.
    names: OnceLock<HashMap<(String, Option<String>), usize>>,
    /// Spans of the steps because of which others are withheld.
    roots: HashMap<StepIx, Place>,
    /// What has failed first, and the sentence that says so.
    first: Option<(Problem, String)>,
}

impl Spans {
    pub(super) fn new(plan: Arc<Plan>) -> Self {
        Self { plan, names: OnceLock::new(), roots: HashMap::new(), first: None }
    }

    /// Returns the name of a step's component, with as much of kind and namespace as tells it from
    /// the others.
    fn name(&self, step: &Step) -> String {
        let keys = |v1::Component { name, kind, .. }: &v1::Component| {
            [(name.clone(), None), (name.clone(), Some(kind.clone()))]
        };
        let names = self
            .names
            .get_or_init(|| self.plan.steps.iter().flat_map(|step| keys(&step.component)).counts());
        let v1::Component { name, kind, .. } = &step.component;
        match (keys(&step.component).map(|key| names[&key]), step.first().object_or_hook()) {
            ([1, _], _) => name.clone(),
            ([_, same], Some(object)) if same > 1 => {
                format!("{}/{name} ({kind})", self.plan.namespace_of(object))
            }
            _ => format!("{name} ({kind})"),
        }
    }

    /// Creates the span of a step.
    pub(super) fn of_step(&self, step: &Step) -> Span {
        let span = span!(
            "step",
            format!("step {}", self.name(step)),
            step.component.name,
            step.component.kind
        );
        span.record(attributes::STEP_ID, &step.id);
        span
    }

    /// Creates the span for work on one target during a rollback. `verb` says which.
    pub(super) fn of_rollback(
        &self,
        verb: &str,
        step: &Step,
        target: plan::Target,
        because: &str,
    ) -> Span {
        let (Target::Cluster(on) | Target::AdapterAddress(on)) = super::named(&self.plan, target);
        let span = span!(
            "rollback",
            format!("{verb} {} on {on}", self.name(step)),
            step.component.name,
            step.component.kind
        );
        span.record(attributes::STEP_ID, &step.id).record(attributes::BECAUSE, because);
        span.record(attributes::CLUSTER, target.cluster().map(|_| on));
        span
    }

    /// Notes that a step has failed on a target. The step's span names only one target, so each of
    /// several gets a span below it.
    pub(super) fn failed(&mut self, ix: StepIx, span: &Span, problem: &Problem) {
        if span.is_disabled() {
            return;
        }
        let plan = self.plan.clone();
        let step = &plan.steps[ix];
        let name = self.name(step);
        // Dependents are withheld before the step has ended on its other targets.
        self.roots.extend(telemetry::place_of(span).map(|place| (ix, place)));
        self.note(&name, problem);
        if step.clusters().len() > 1 {
            let shown = format!("{name} on {}: {}", problem.place_name(), problem.reason);
            let below =
                span.in_scope(|| span!("failure", shown, step.component.name, step.component.kind));
            problem.mark(below.record(attributes::STEP_ID, &step.id), "");
        }
    }

    /// Keeps the first failure of the run.
    pub(super) fn note(&mut self, name: &str, problem: &Problem) {
        self.first.get_or_insert_with(|| {
            (problem.clone(), format!("{name} on {}: {}", problem.place_name(), problem.message))
        });
    }

    /// Records in a step's span how the step ended.
    pub(super) fn ended(
        &mut self,
        ix: StepIx,
        span: &Span,
        outcome: Outcome,
        because: &str,
        problem: Option<&Problem>,
    ) {
        if span.is_disabled() {
            return;
        }
        span.record(attributes::OUTCOME, outcome_name(outcome));
        match problem {
            Some(problem) => problem.mark(span, because),
            None => {
                _ = span
                    .record(attributes::BECAUSE, attributes::non_empty(&capped(because, LONGEST)))
            }
        }
        if outcome != Outcome::Succeeded {
            self.roots.extend(telemetry::place_of(span).map(|place| (ix, place)));
        }
    }

    /// Records an empty span for a step that was not attempted, with a link to the step because of
    /// which it was withheld. These are no events of the run's span, since a span can
    /// have only 128.
    pub(super) fn not_attempted(
        &mut self,
        ix: StepIx,
        outcome: Outcome,
        because: &str,
        root: Option<StepIx>,
    ) {
        let span = self.of_step(&self.plan.steps[ix]);
        if let Some(place) = root.and_then(|root| self.roots.get(&root)) {
            place.link(&span);
        }
        self.ended(ix, &span, outcome, because, None);
        span.in_scope(|| ());
    }

    /// Records a left-over that should have been deleted and was not. Only an attempt that has
    /// failed gets a span.
    pub(super) fn left_over(&mut self, LeftOver { cluster, object, fate, .. }: &LeftOver) {
        let LeftOverResult::Failed(outcome, failure) = fate else { return };
        let problem = Problem::on_cluster(&self.plan.clusters[*cluster], failure);
        let name = format!("prune {} ({})", object.name, object.kind);
        if *outcome != Outcome::Cancelled {
            problem.mark(
                &span!(
                    "prune",
                    format!("{name} on {}", problem.place_name()),
                    object.name,
                    object.kind
                ),
                "",
            );
        }
        self.note(&name, &problem);
    }

    /// Records in the run's span, which is the current one, why the run has not succeeded. A cancel
    /// by its caller is no error.
    pub(super) fn run_ended(&self, verdict: v1::Verdict, stop: Option<(v1::CancelledBy, &str)>) {
        let span = Span::current();
        span.record(attributes::BECAUSE, stop.map(|(_, reason)| reason));
        let first = self
            .first
            .as_ref()
            .filter(|(problem, _)| stop.is_none() || problem.reason != Reason::Cancelled.as_str());
        let (reason, text) = match (first, stop) {
            _ if verdict == v1::Verdict::Succeeded => return,
            (Some((problem, text)), _) => (problem.reason.as_str(), text.as_str()),
            (None, None | Some((v1::CancelledBy::Caller, _))) => return,
            (None, Some((by, reason))) => (by.as_str_name(), reason),
        };
        errors::mark(span.record(common::ERROR_TYPE, reason), text);
    }
}
