//! Names of the span attributes that only the executor uses. The `k8s.*` names follow the
//! OpenTelemetry semantic conventions where these define one.

pub(crate) const CLUSTER: &str = "k8s.cluster.name";
pub(crate) const NAMESPACE: &str = "k8s.namespace.name";
pub(crate) const OBJECT_NAME: &str = "k8s.object.name";
pub(crate) const OBJECT_KIND: &str = "k8s.object.kind";
pub(crate) const API_VERSION: &str = "k8s.object.api_version";
pub(crate) const URL: &str = "url.full";
pub(crate) const METHOD: &str = "http.request.method";
pub(crate) const STATUS_CODE: &str = "http.response.status_code";
pub(crate) const RESEND_COUNT: &str = "http.request.resend_count";
pub(crate) const AUDIT_ID: &str = "k8s.audit.id";
/// UIDs of the flow schema and the priority level that an API server put a request into (API
/// priority and fairness).
pub(crate) const FLOW_SCHEMA: &str = "k8s.apf.flow_schema.uid";
pub(crate) const PRIORITY_LEVEL: &str = "k8s.apf.priority_level.uid";
pub(crate) const RUN_ID: &str = "switchyard.run.id";
/// Labels that the caller gave the run, as comma-separated `key=value` pairs.
pub(crate) const LABELS: &str = "switchyard.run.labels";
pub(crate) const REQUEST_ID: &str = "switchyard.request.id";
pub(crate) const ROLLOUT_ID: &str = "switchyard.rollout.id";
pub(crate) const ROLLOUT_STATE: &str = "switchyard.rollout.state";
pub(crate) const APPROVED_BY: &str = "switchyard.rollout.approved_by";
pub(crate) const STAGE: &str = "switchyard.rollout.stage";
pub(crate) const EVENT_TYPE: &str = "switchyard.webhook.event";
pub(crate) const CHECK_NAME: &str = "switchyard.check.name";
pub(crate) const CHECK_QUERY: &str = "switchyard.check.query";
pub(crate) const CHECK_STATE: &str = "switchyard.check.state";
pub(crate) const CHECK_VALUE: &str = "switchyard.check.value";
pub(crate) const PLAN_ID: &str = "switchyard.plan.id";
pub(crate) const DESIGN_ID: &str = "switchyard.design.id";
pub(crate) const DESIGN_NAME: &str = "switchyard.design.name";
pub(crate) const STEP_ID: &str = "switchyard.step.id";
pub(crate) const COMPONENT: &str = "switchyard.component.name";
pub(crate) const CHART: &str = "switchyard.chart";
pub(crate) const RELEASE: &str = "switchyard.helm.release";
/// Action taken for a chart, or the reason why there was none.
pub(crate) const CHART_NOTE: &str = "switchyard.chart.note";
pub(crate) const OUTCOME: &str = "switchyard.outcome";
/// Why a step did not reach its goal or is rolled back, or why a run was stopped.
pub(crate) const BECAUSE: &str = "switchyard.because";
/// State in which a run has left its design.
pub(crate) const STATE: &str = "switchyard.state";

/// Returns the HTTP method for a Kubernetes verb.
pub(crate) fn method(verb: &'static str) -> &'static str {
    match verb {
        "LIST" | "WATCH" => "GET",
        method => method,
    }
}

/// Returns `text` unless it is empty, so that empty attributes are left out.
pub(crate) fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}
