//! Metrics of runs, for Prometheus (`switchyard_service::metrics`). Labels take values from closed
//! sets only, so that the number of series is bounded.

use std::{sync::LazyLock, time::Duration};

use opentelemetry::{
    KeyValue,
    metrics::{Counter, Gauge, Histogram, UpDownCounter},
};
use switchyard_proto::v1;
use switchyard_service::{attributes as common, instruments};

use crate::telemetry::attributes;

struct Instruments {
    active: UpDownCounter<i64>,
    runs: Histogram<f64>,
    refused: Counter<u64>,
    steps: Counter<u64>,
    repeated: Counter<u64>,
    requests: Histogram<f64>,
    in_flight: UpDownCounter<i64>,
}

static INSTRUMENTS: LazyLock<Instruments> = LazyLock::new(|| Instruments {
    active: instruments::RUNS_ACTIVE.up_down_counter(),
    runs: instruments::RUNS.histogram(),
    refused: instruments::RUNS_REFUSED.counter(),
    steps: instruments::STEPS.counter(),
    repeated: instruments::ATTEMPTS_REPEATED.counter(),
    requests: instruments::REQUESTS.histogram(),
    in_flight: instruments::REQUESTS_IN_FLIGHT.up_down_counter(),
});

/// Instruments of an executor with a store.
pub(crate) struct OfStore {
    up: Gauge<u64>,
    errors: Counter<u64>,
    commits: Histogram<f64>,
    taken_over: Counter<u64>,
    rollouts: Counter<u64>,
    clusters: Counter<u64>,
    checks: Counter<u64>,
    events: Counter<u64>,
    tasks: Gauge<u64>,
}

/// What has become of an event for a webhook.
#[derive(Clone, Copy)]
pub(crate) enum WebhookOutcome {
    Accepted,
    /// It is sent again.
    Failed,
    GivenUp,
}

impl WebhookOutcome {
    fn label(self) -> [KeyValue; 1] {
        let result = match self {
            Self::Accepted => "accepted",
            Self::Failed => "failed",
            Self::GivenUp => "given_up",
        };
        [KeyValue::new("result", result)]
    }
}

impl OfStore {
    pub(crate) fn new() -> Self {
        let own = Self {
            up: instruments::STORE_UP.gauge(),
            errors: instruments::STORE_ERRORS.counter(),
            commits: instruments::COMMITS.histogram(),
            taken_over: instruments::RUNS_TAKEN_OVER.counter(),
            rollouts: instruments::ROLLOUTS.counter(),
            clusters: instruments::ROLLOUT_CLUSTERS.counter(),
            checks: instruments::ROLLOUT_CHECKS.counter(),
            events: instruments::WEBHOOK_EVENTS.counter(),
            tasks: instruments::ROLLOUT_TASKS.gauge(),
        };
        // An alert on an increase would miss the first value of a series.
        own.errors.add(0, &[]);
        for result in ["continued", "ended"] {
            own.taken_over.add(0, &[KeyValue::new("result", result)]);
        }
        for state in (1..).map_while(|number| v1::RolloutState::try_from(number).ok()) {
            own.rollouts.add(0, &state_label(state.as_str_name()));
        }
        for state in (1..).map_while(|number| v1::CheckState::try_from(number).ok()) {
            own.checks.add(0, &state_label(state.as_str_name()));
        }
        for sent in [WebhookOutcome::Accepted, WebhookOutcome::Failed, WebhookOutcome::GivenUp] {
            own.events.add(0, &sent.label());
        }
        own.up.record(1, &[]);
        own
    }

    pub(crate) fn requested(&self, is_up: bool, has_failed: bool) {
        self.up.record(is_up.into(), &[]);
        self.errors.add(has_failed.into(), &[]);
    }

    pub(crate) fn rollout_entered(&self, state: v1::RolloutState) {
        self.rollouts.add(1, &state_label(state.as_str_name()));
    }

    pub(crate) fn cluster_entered(&self, state: v1::RolloutClusterState) {
        self.clusters.add(1, &state_label(state.as_str_name()));
    }

    pub(crate) fn check_evaluated(&self, state: v1::CheckState) {
        self.checks.add(1, &state_label(state.as_str_name()));
    }

    pub(crate) fn event_sent(&self, sent: WebhookOutcome) {
        self.events.add(1, &sent.label());
    }

    pub(crate) fn has_tasks(&self, number: usize) {
        self.tasks.record(number as u64, &[]);
    }

    pub(crate) fn committed(&self, took: Duration) {
        self.commits.record(took.as_secs_f64(), &[]);
    }

    pub(crate) fn taken_over(&self, continued: bool) {
        self.taken_over
            .add(1, &[KeyValue::new("result", if continued { "continued" } else { "ended" })]);
    }
}

fn state_label(name: &str) -> [KeyValue; 1] {
    [KeyValue::new("state", state_name(name))]
}

/// Turns `CHECK_STATE_NO_DATA` into `no_data`.
pub(crate) fn state_name(name: &str) -> String {
    name.split_once("STATE_").unwrap_or_default().1.to_lowercase()
}

/// Counts a run as active until it is dropped.
pub(crate) struct ActiveRun(());

impl ActiveRun {
    pub(crate) fn begin() -> Self {
        INSTRUMENTS.active.add(1, &[]);
        Self(())
    }
}

impl Drop for ActiveRun {
    fn drop(&mut self) {
        INSTRUMENTS.active.add(-1, &[]);
    }
}

/// Records a run that has ended. `verdict` is `None` if it ended without one.
pub(crate) fn run_ended(
    verdict: Option<v1::Verdict>,
    operation: v1::Operation,
    dry_run: bool,
    took: Duration,
) {
    let verdict = verdict.unwrap_or_default();
    let labels = [
        KeyValue::new(
            "verdict",
            verdict.as_str_name().trim_start_matches("VERDICT_").to_lowercase(),
        ),
        KeyValue::new(
            "operation",
            operation.as_str_name().trim_start_matches("OPERATION_").to_lowercase(),
        ),
        KeyValue::new("dry_run", dry_run),
    ];
    INSTRUMENTS.runs.record(took.as_secs_f64(), &labels);
}

/// Counts a plan that was refused.
pub(crate) fn run_refused(reason: String) {
    INSTRUMENTS.refused.add(1, &[KeyValue::new("reason", reason)]);
}

/// Counts a component that has its result.
pub(crate) fn step_ended(outcome: &'static str, path: &'static str) {
    INSTRUMENTS.steps.add(1, &[KeyValue::new("outcome", outcome), KeyValue::new("path", path)]);
}

/// Counts an attempt that is retried. The reason `THROTTLED` means that an API server asked to slow
/// down.
pub(crate) fn attempt_repeated(reason: &'static str) {
    INSTRUMENTS.repeated.add(1, &[KeyValue::new("reason", reason)]);
}

/// A request to an API server, from sending it until its response arrives or nobody waits for it
/// any more.
pub(crate) struct RequestTimer {
    /// Method and cluster, see [`crate::kubernetes::client::access::ClusterConfig::known_as`].
    labels: [KeyValue; 2],
    began: tokio::time::Instant,
}

impl RequestTimer {
    pub(crate) fn begin(method: &'static str, cluster: &KeyValue) -> Self {
        let labels =
            [KeyValue::new(attributes::METHOD, attributes::method(method)), cluster.clone()];
        INSTRUMENTS.in_flight.add(1, &labels);
        Self { labels, began: tokio::time::Instant::now() }
    }

    /// Records the request's duration by its result: a status code, or the type of the error.
    pub(crate) fn ended(self, result: Result<u16, &'static str>) {
        let result = match result {
            Ok(code) => KeyValue::new(attributes::STATUS_CODE, i64::from(code)),
            Err(kind) => KeyValue::new(common::ERROR_TYPE, kind),
        };
        let [method, cluster] = &self.labels;
        let labels = [method.clone(), cluster.clone(), result];
        INSTRUMENTS.requests.record(self.began.elapsed().as_secs_f64(), &labels);
    }
}

impl Drop for RequestTimer {
    fn drop(&mut self) {
        INSTRUMENTS.in_flight.add(-1, &self.labels);
    }
}
