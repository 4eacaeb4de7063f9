//! Stand-ins for the controllers of a cluster.

use serde_json::{Value, json};

use super::{
    api::ClusterApi,
    objects::{image, path, text},
};

/// Gives a Deployment or a Job the status that it ends with on a cluster with controllers. Pods
/// with the image `never` do not start.
pub fn reconcile(object: &mut Value) {
    let spec = &object["spec"];
    let starts = image(object) != "never" && spec["paused"] != true;

    object["status"] = match text(&object["kind"]) {
        "Deployment" => {
            let replicas = spec["replicas"].as_u64().unwrap_or(1);
            json!({
                "observedGeneration": object["metadata"]["generation"],
                "replicas": replicas,
                "updatedReplicas": replicas,
                "availableReplicas": if starts { replicas } else { 0 },
            })
        }
        "Job" if spec["suspend"] == true => job_status("Suspended", "JobSuspended"),
        "Job" if starts => job_status("Complete", "CompletionsReached"),
        "Job" if spec["activeDeadlineSeconds"].is_u64() => job_status("Failed", "DeadlineExceeded"),
        _ => return,
    };
}

fn job_status(condition: &str, reason: &str) -> Value {
    json!({"conditions": [{"type": condition, "status": "True", "reason": reason}]})
}

/// Ends a Job on a cluster without controllers.
pub async fn end_job(api: &ClusterApi, job: &Value, has_succeeded: bool) {
    let now = "2026-01-01T00:00:00Z";
    let types = if has_succeeded {
        ["SuccessCriteriaMet", "Complete"]
    } else {
        ["FailureTarget", "Failed"]
    };
    let conditions = types
        .map(|condition_type| json!({"type": condition_type, "status": "True", "reason": "Ended"}));
    let status = json!({
        "startTime": now,
        "completionTime": has_succeeded.then_some(now),
        "conditions": conditions,
    });
    api.send("PATCH", &(path(job) + "/status"), &json!({"status": status})).await.ok();
}
