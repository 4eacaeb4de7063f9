//! Draws what other people, controllers and networks do between runs and during them.

use serde_json::{Value, json};
use switchyard_tests::harness::{
    objects::{CRD, text},
    random::Rng,
};

use super::{
    Disturbance, Edit, Event, HOME, Moment, Traffic,
    objects::{self, KEEP_ANNOTATIONS, THEIR_KEY},
};

/// Returns an object that an administrator creates before a deployment wants its name.
pub(super) fn namesake(rng: &mut Rng, namespace: &str) -> Edit {
    let candidates = [
        objects::secret("login", &objects::password(9000, false)),
        objects::secret("token", &objects::password(9001, false)),
        objects::config_map("settings"),
        objects::volume_claim("data"),
    ];
    Edit::Create(objects::placed(rng.one_of(&candidates), namespace))
}

/// Returns a change that a person makes to a deployed object, or next to it.
pub(super) fn by_a_person(rng: &mut Rng, deployed: &Value) -> Edit {
    let namespace = text(&deployed["metadata"]["namespace"]);
    let mut patch = objects::identity(deployed);

    match (objects::kind(deployed), rng.below(6)) {
        (CRD, _) => return Edit::Create(objects::placed(&objects::gadget("orders"), HOME)),
        ("Namespace", _) => {
            let notes = objects::config_map("notes");
            return Edit::Create(objects::placed(&notes, objects::name(deployed)));
        }
        ("ConfigMap" | "Service" | "Deployment", 0) => return Edit::Delete(patch),
        (_, 1 | 2) if objects::is_mountable(deployed) => {
            let mut user = objects::placed(&objects::deployment("reports"), namespace);
            user["spec"]["replicas"] = json!(rng.below(2));
            objects::mount(&mut user, deployed);
            return Edit::Create(user);
        }
        ("ConfigMap", 3) => patch["data"]["version"] = json!("hotfix"),
        ("StatefulSet", 0..=3) => {
            let claim = objects::volume_claim(&format!("disk-db-{}", rng.below(2)));
            patch = objects::identity(&objects::placed(&claim, namespace));
            mark_as_kept(rng, &mut patch);
        }
        _ => mark_as_kept(rng, &mut patch),
    }
    Edit::Patch { manager: "kubectl-patch".to_owned(), patch }
}

/// Returns a change with which a controller scales an object, reformats a value or adds a key.
pub(super) fn by_a_controller(rng: &mut Rng, deployed: &Value) -> Edit {
    let mut patch = objects::identity(deployed);

    match objects::kind(deployed) {
        "Deployment" if rng.percent(70) => patch["spec"]["replicas"] = json!(rng.one_of(&[0, 2])),
        "StatefulSet" if rng.percent(70) => patch["spec"]["replicas"] = json!(2),
        "Widget" if rng.percent(70) => patch["spec"]["memory"] = json!("1Gi"),
        "Service" if rng.percent(70) => patch["spec"]["selector"][THEIR_KEY] = json!("blue"),
        "ConfigMap" => patch["data"][THEIR_KEY] = json!("injected"),
        _ => patch["metadata"]["annotations"][THEIR_KEY] = json!("seen"),
    }
    Edit::Patch { manager: "controller".to_owned(), patch }
}

/// Returns the changes with which a controller creates a chain of one or two objects that a
/// deployed object owns. The last one holds data, is marked to be kept, or is neither.
pub(super) fn dependents(rng: &mut Rng, deployed: &Value, may_hold_data: bool) -> Vec<Edit> {
    let mut last = objects::config_map("leaf");
    match rng.below(3) {
        0 if may_hold_data => last = objects::volume_claim("backup"),
        1 => mark_as_kept(rng, &mut last),
        _ => {}
    }
    let middle = rng.percent(50).then(|| objects::config_map("branch"));

    let namespace = text(&deployed["metadata"]["namespace"]);
    let mut owner = objects::identity(deployed);
    let mut edits = Vec::new();
    for dependent in middle.into_iter().chain([last]) {
        let dependent = objects::placed(&dependent, namespace);
        edits.push(Edit::CreateDependent { owner, dependent: dependent.clone() });
        owner = objects::identity(&dependent);
    }
    edits
}

/// Returns something that happens in the middle of a run.
pub(super) fn disturbance(rng: &mut Rng) -> Disturbance {
    // Each event comes with the traffic that it hits, and a typical amount of that traffic.
    let choices = [
        (Event::KillBefore, Traffic::Writes, 8),
        (Event::KillAfter, Traffic::Writes, 8),
        (Event::KillAfter, Traffic::ObjectWrites, 4),
        (Event::Cancel, Traffic::All, 2),
        (Event::Cancel, Traffic::ObjectWrites, 3),
        (Event::LoseResponse, Traffic::Writes, 8),
        (Event::ExpireToken, Traffic::All, 30),
        (Event::ExpireToken, Traffic::Writes, 6),
        (Event::FailRequest, Traffic::Lists, 12),
        (Event::FailRequest, Traffic::Writes, 6),
        (Event::Throttle, Traffic::All, 25),
        (Event::Annotate, Traffic::ObjectWrites, 3),
        (Event::Keep, Traffic::ObjectWrites, 3),
        (Event::Recreate, Traffic::ObjectWrites, 3),
    ];

    let (event, among, amount) = rng.one_of(&choices).clone();
    Disturbance { moment: Moment { among, skip: rng.below(amount) }, event }
}

fn mark_as_kept(rng: &mut Rng, patch: &mut Value) {
    let (key, value) = rng.one_of(&KEEP_ANNOTATIONS);
    patch["metadata"]["annotations"][*key] = json!(value);
}
