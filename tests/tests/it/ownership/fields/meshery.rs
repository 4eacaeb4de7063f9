//! Objects that Meshery has deployed: it creates them, so its field manager has every field.

use switchyard_proto::v1::OnFailure;

use super::*;

fn labelled(object: &Value, design: &str) -> Value {
    let mut object = with(object, "metadata labels design.meshery.io/id", design);
    object["metadata"]["annotations"] = json!({"design.meshery.io/version": "0.0.1"});
    object
}

fn map(team: &Team, data: Value) -> Value {
    with(&team.object("ConfigMap", "map"), "data", data)
}

/// Returns who manages which values. Who has created a map is left out.
fn field_owners(object: &Value) -> Vec<String> {
    let entries = object["metadata"]["managedFields"].as_array().unwrap().iter();
    let owners =
        entries.map(|entry| json!([entry["manager"], entry["operation"], entry["fieldsV1"]]));
    owners.map(|owner| owner.to_string().replace(r#"".":{},"#, "")).collect()
}

#[tokio::test]
async fn fields_of_meshery_are_taken_over_unasked_and_a_rollback_gives_them_back() {
    let team = Team::new("of-meshery").await;
    let first = labelled(&map(&team, json!({"v": "1", "dropped": "1"})), &team.id);
    let second = map(&team, json!({"v": "2"}));
    team.api.create_as("meshery", &first).await;
    let before = team.live(&first).await;

    let invalid = with(&team.object("ConfigMap", "invalid"), "data", json!({"no key!": "1"}));
    let invalid = with(&invalid, "dependsOn", json!(["map"]));
    let failing = team.request(&[&second, &invalid]);
    let failing = failing.options(|options| options.set_on_failure(OnFailure::RollBack));
    let outcome = Services::with_controllers().await.run(failing.0).await;

    let written = outcome.target("map", "main").unwrap();
    assert_eq!(written.change(), Change::Configured, "{written:#?}");
    let back = team.live(&first).await;
    assert_eq!(back["data"], before["data"]);
    for key in ["labels", "annotations"] {
        assert_eq!(back["metadata"][key], before["metadata"][key], "{key}");
    }
    assert_eq!(field_owners(&back), field_owners(&before));

    let request = team.request(&[&second]);
    let client = Services::with_controllers().await.client().await;
    let plan = client.plan(request.0.clone()).await.unwrap();
    let compared = client.compare(plan, Services::with_controllers().await.access()).await.unwrap();
    assert_eq!(compared.target("map", "main").unwrap().would_fail, None);

    assert_warn(&agreed(&request, &second, Change::Configured).await, &["removed: data.dropped"]);
    assert_eq!(team.live(&second).await["data"], second["data"]);
    assert_proven(&request, &second).await;

    // Meshery deploys another version in between.
    team.api.patch_as("meshery", &second, json!({"data": {"v": "3"}})).await;
    agreed(&request, &second, Change::Configured).await;
}

#[tokio::test]
async fn fields_of_meshery_stay_in_objects_without_the_id_of_the_design() {
    let team = Team::new("not-of-design").await;
    let theirs = map(&team, json!({"v": "1", "more": "1"}));
    let changed = team.request(&[&map(&team, json!({"v": "2"}))]).options(adopt);
    team.api.create_as("meshery", &theirs).await;

    assert_refused(&changed, "CONFLICT", "meshery").await;

    let adopting = team.request(&[&map(&team, json!({"v": "1"}))]).options(adopt);
    adopting.run(Verdict::Succeeded).await;
    adopting.run(Verdict::Succeeded).await;
    assert_eq!(team.live(&theirs).await["data"], theirs["data"]);
}

#[tokio::test]
async fn other_managers_and_a_pause_still_hold_in_an_object_of_meshery() {
    let team = Team::new("meshery-and-others").await;
    let first = labelled(&map(&team, json!({"v": "1", "w": "1"})), &team.id);
    let changed = team.request(&[&map(&team, json!({"v": "2", "w": "2"}))]);
    team.api.create_as("meshery", &first).await;

    team.api.patch_as("kubectl-edit", &first, json!({"data": {"w": "by hand"}})).await;
    assert_refused(&changed, "CONFLICT", "kubectl-edit").await;

    team.api.patch_as("meshery", &first, annotated(&first, "apply", "paused")).await;
    changed.run(Verdict::Succeeded).await;
    assert_eq!(team.live(&first).await["data"], first["data"]);
}
