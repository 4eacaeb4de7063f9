//! Every metric of the planner and the executor. Their instruments and the manual's table are both
//! made from this list.

use opentelemetry::{
    global,
    metrics::{Counter, Gauge, Histogram, UpDownCounter},
};

use crate::attributes::METER;

/// Bucket boundaries for durations in seconds: those of the OpenTelemetry conventions for RPC and
/// HTTP, extended to the duration of long runs.
const SECONDS: [f64; 20] = [
    0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0, 30.0, 60.0,
    120.0, 300.0, 600.0, 1800.0,
];

/// The type of a metric for Prometheus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A number that only grows.
    Counter,
    /// A number that goes up and down.
    Gauge,
    /// Durations, in the buckets of `SECONDS`.
    Histogram,
}

/// The description of a metric.
#[derive(Clone, Copy)]
pub struct Metric {
    /// Its name for OpenTelemetry.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// `s`, `By`, or empty.
    pub unit: &'static str,
    /// The names of its labels for Prometheus, separated by spaces.
    pub labels: &'static str,
    /// What it measures.
    pub description: &'static str,
}

macro_rules! metrics {
    ($list:ident: $(
        $constant:ident = $kind:ident $name:literal $unit:literal [$labels:literal]
        $description:literal;
    )*) => {
        $(
            #[doc = $description]
            pub const $constant: Metric =
                Metric {
                    name: $name,
                    kind: Kind::$kind,
                    unit: $unit,
                    labels: $labels,
                    description: $description,
                };
        )*
        /// The metrics above, in their order.
        pub const $list: &[Metric] = &[$($constant),*];
    };
}

metrics! { OF_BOTH:
    CALLS = Histogram "rpc.server.call.duration" "s" ["rpc_system rpc_service rpc_method \
                                                       rpc_grpc_status_code"]
        "Duration of calls, including their response streams";
    CONNECTIONS_REFUSED = Counter "switchyard.connections.refused" "" ["reason"]
        "Connections refused or failed before the first call, by reason: places, handshake, \
         timeout or protocol";
    REVIEWS = Counter "switchyard.auth.reviews" "" ["result"]
        "Reviews of tokens and permissions by the auth cluster, by result: answered or failed";
    SPANS_LOST = Counter "switchyard.telemetry.spans.lost" "" ["reason"]
        "Spans that were not exported, by reason: queue_full or export_failed";
    CERTIFICATE_EXPIRY = Gauge "switchyard.tls.certificate.expiry" "s" [""]
        "Expiry time of the certificate in --tls-cert, in seconds since 1970";
    CPU_TIME = Counter "process.cpu.time" "s" [""] "Processor time used by the process";
    MEMORY = Gauge "process.memory.usage" "By" [""] "Resident memory of the process";
    OPEN_FILES = Gauge "process.unix.file_descriptor.count" "" [""]
        "Number of open file descriptors of the process";
    UPTIME = Gauge "process.uptime" "s" [""] "Time since the process was started";
}

metrics! { OF_THE_EXECUTOR:
    RUNS_ACTIVE = Gauge "switchyard.runs.active" "" [""] "Runs in progress";
    RUNS = Histogram "switchyard.run.duration" "s" [
        "verdict operation dry_run"
    ] "Duration of runs, by verdict";
    RUNS_REFUSED = Counter "switchyard.runs.refused" "" ["reason"]
        "Plans that were refused, by reason";
    STEPS = Counter "switchyard.steps" "" ["outcome path"]
        "Components with a result, by outcome; one that is rolled back counts again";
    ATTEMPTS_REPEATED = Counter "switchyard.attempts.repeated" "" ["reason"]
        "Attempts that are retried, by reason of the failure";
    REQUESTS = Histogram "http.client.request.duration" "s"
        ["k8s_cluster_name http_request_method http_response_status_code error_type"]
        "Duration of requests to API servers, by their status code or else the type of their error";
    REQUESTS_IN_FLIGHT = Gauge "http.client.active_requests" "" [
        "k8s_cluster_name http_request_method"
    ]
        "Requests to API servers in flight";
}

metrics! { OF_THE_STORE:
    STORE_UP = Gauge "switchyard.store.up" "" [""] "1 while the store responds and accepts writes, \
                                                    otherwise 0";
    STORE_ERRORS = Counter "switchyard.store.errors" "" [""] "Requests to the store that failed";
    COMMITS = Histogram "switchyard.store.commit.duration" "s" [""] "Duration of commits of events";
    RUNS_TAKEN_OVER = Counter "switchyard.runs.taken_over" "" ["result"]
        "Runs that were taken over from another executor, by result: continued or ended";
    ROLLOUTS = Counter "switchyard.rollouts" "" ["state"] "Rollouts that have entered a state";
    ROLLOUT_CLUSTERS = Counter "switchyard.rollout.clusters" "" ["state"]
        "Clusters of rollouts that have entered a state";
    ROLLOUT_CHECKS = Counter "switchyard.rollout.checks" "" ["state"]
        "Evaluations of checks, by the state of their result: passed, failed, no_data, unavailable \
         or refused";
    ROLLOUT_TASKS = Gauge "switchyard.rollout.tasks" "" [""]
        "Clusters of rollouts that the executor works on";
    WEBHOOK_EVENTS = Counter "switchyard.webhook.events" "" ["result"]
        "Attempts to send an event to a webhook, by result: accepted, failed or given_up";
}

impl Metric {
    /// Returns the name under which Prometheus gets it.
    pub fn exported_name(&self) -> String {
        let unit = match self.unit {
            "s" => "_seconds",
            "By" => "_bytes",
            _ => "",
        };
        let total = if self.kind == Kind::Counter { "_total" } else { "" };
        format!("{}{unit}{total}", self.name.replace('.', "_"))
    }

    /// Creates the instrument of a counter.
    pub fn counter(&self) -> Counter<u64> {
        global::meter(METER).u64_counter(self.name).with_description(self.description).build()
    }

    /// Creates the instrument of a gauge that is set.
    pub fn gauge(&self) -> Gauge<u64> {
        global::meter(METER).u64_gauge(self.name).with_description(self.description).build()
    }

    /// Creates the instrument of a gauge that is added to.
    pub fn up_down_counter(&self) -> UpDownCounter<i64> {
        global::meter(METER)
            .i64_up_down_counter(self.name)
            .with_description(self.description)
            .build()
    }

    /// Creates the instrument of a histogram.
    pub fn histogram(&self) -> Histogram<f64> {
        let meter = global::meter(METER);
        let histogram =
            meter.f64_histogram(self.name).with_description(self.description).with_unit(self.unit);
        histogram.with_boundaries(SECONDS.to_vec()).build()
    }

    /// Registers a counter or a gauge whose value is read whenever the metrics are.
    pub(crate) fn observe(&self, read: fn() -> Option<f64>) {
        let meter = global::meter(METER);
        let report = move |observer: &dyn opentelemetry::metrics::AsyncInstrument<f64>| {
            if let Some(value) = read() {
                observer.observe(value, &[]);
            }
        };
        if self.kind == Kind::Counter {
            let counter =
                meter.f64_observable_counter(self.name).with_description(self.description);
            counter.with_unit(self.unit).with_callback(report).build();
        } else {
            let gauge = meter.f64_observable_gauge(self.name).with_description(self.description);
            gauge.with_unit(self.unit).with_callback(report).build();
        }
    }
}
