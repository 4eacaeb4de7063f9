//! The summary, the plan and the status of a project as JSON.

use serde_json::json;

use super::value;
use crate::view::{
    project::{DeploymentRow, Outcome, Planned},
    project_status::Status,
    states::StateLabel,
};

/// Returns the last line of JSON.
pub(crate) fn outcome(outcome: &Outcome) -> String {
    let deployments: Vec<_> = outcome.rows.iter().map(|row| encode_row(outcome, row)).collect();
    let project = json!({
        "name": outcome.project,
        "environment": outcome.environment,
        "exitCode": outcome.exit() as u8,
        "deletesData": !outcome.data_loss().is_empty(),
        "deployments": deployments,
    });
    value(&json!({"project": project}))
}

fn encode_row(outcome: &Outcome, row: &DeploymentRow) -> serde_json::Value {
    let needs: Vec<_> = row.needs.iter().map(|&need| &outcome.rows[need].name).collect();
    let run_ids: Vec<_> = row.runs.iter().map(|recorded| recorded.run().started.run_id).collect();
    json!({
        "name": row.name,
        "namespace": row.namespace,
        "clusters": row.clusters,
        "needs": needs,
        "inFile": !row.has_left_the_file,
        "result": as_constant(row.ending.state()),
        "notes": row.notes,
        "error": row.error_text(),
        "runIds": run_ids,
        "rolloutId": row.rollout.as_ref().map(|rollout| &rollout.view.info.rollout_id),
    })
}

/// Returns the line of JSON that comes before the plan of a deployment.
pub(crate) fn planned(Planned { name, namespace, clusters, needs, .. }: &Planned<'_>) -> String {
    value(
        &json!({"deployment": name, "namespace": namespace, "clusters": clusters, "needs": needs}),
    )
}

/// Returns one line of JSON, with a `GetStatusResponse` for each cluster.
pub(crate) fn status(status: &Status) -> String {
    let clusters: Vec<serde_json::Value> = status
        .responses
        .iter()
        .filter_map(|response| serde_json::from_str(&super::object(response)).ok())
        .collect();
    let health = as_constant(status.state());
    value(&json!({
        "deployment": status.name,
        "namespace": status.namespace,
        "health": health,
        "clusters": clusters,
    }))
}

fn as_constant(state: StateLabel) -> String {
    state.text.to_uppercase().replace(' ', "_")
}
