//! Helm charts and kustomize folders as the input of the command.

use serde_json::{Value, json};

use crate::deletion::{Api, path};

/// Ends a Job on a cluster without controllers.
pub(crate) async fn end_job(api: &Api, job: &Value, has_succeeded: bool) {
    let now = "2026-01-01T00:00:00Z";
    let types = if has_succeeded { ["SuccessCriteriaMet", "Complete"] } else { ["FailureTarget", "Failed"] };
    let conditions = types.map(|it| json!({"type": it, "status": "True", "reason": "Ended"}));
    let status = json!({"startTime": now, "completionTime": has_succeeded.then_some(now), "conditions": conditions});
    api.send("PATCH", &(path(job) + "/status"), &json!({"status": status})).await.ok();
}
