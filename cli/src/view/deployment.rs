//! The words for the state of a recorded deployment, of its revisions and of its objects.

use itertools::Itertools as _;
use switchyard_proto::{
    PROJECT_LABEL,
    v1::{Address, Deployment, DeploymentState, ForeignChange, Health, ObjectStatus, Readiness},
};

use super::{
    names::{and_more, time},
    states::{StateLabel, Tone},
};

/// Returns how the last run has left a deployment.
pub(crate) fn state(deployment: &Deployment) -> StateLabel {
    match deployment.state() {
        _ if deployment.in_progress => StateLabel::RUNNING,
        DeploymentState::Deployed if deployment.partial => {
            StateLabel::new("deployed in part", Tone::Warn)
        }
        DeploymentState::Undeployed if deployment.only_data_left => {
            StateLabel::new("undeployed, only data left", Tone::Idle)
        }
        DeploymentState::Undeployed => StateLabel::new("undeployed, objects kept", Tone::Idle),
        state => label_of(state),
    }
}

pub(crate) fn label_of(state: DeploymentState) -> StateLabel {
    let (text, tone) = match state {
        DeploymentState::Deployed => ("deployed", Tone::Good),
        DeploymentState::Undeployed => ("undeployed", Tone::Idle),
        DeploymentState::Untouched => ("failed, nothing changed", Tone::Bad),
        DeploymentState::RolledBack => ("failed, rolled back", Tone::Bad),
        DeploymentState::PartlyChanged => ("failed, partly changed", Tone::Bad),
        DeploymentState::Unknown | DeploymentState::Unspecified => ("unknown", Tone::Warn),
    };
    StateLabel::new(text, tone)
}

pub(crate) fn health(health: Health) -> StateLabel {
    match health {
        Health::Healthy => StateLabel::new("healthy", Tone::Good),
        Health::Unhealthy => StateLabel::new("unhealthy", Tone::Bad),
        Health::Unknown | Health::Unspecified => StateLabel::new("health unknown", Tone::Warn),
    }
}

/// Returns how much attention an object needs, from 0 for none, and its state.
pub(crate) fn object_state(object: &ObjectStatus) -> (u8, StateLabel) {
    let (rank, text, tone) = match (object.health(), object.readiness()) {
        _ if object.left_over => (1, "left over", Tone::Warn),
        _ if object.missing => (5, "missing", Tone::Bad),
        (Health::Healthy, Readiness::Unspecified) if !object.cause.is_empty() => {
            (0, "deployed", Tone::Good)
        }
        (Health::Healthy, _) => (0, "ready", Tone::Good),
        (Health::Unhealthy, Readiness::Stalled) => (4, "stalled", Tone::Bad),
        (Health::Unhealthy, _) => (3, "not ready", Tone::Bad),
        (Health::Unknown | Health::Unspecified, _) => (2, "unknown", Tone::Idle),
    };
    (rank, StateLabel::new(text, tone))
}

/// Returns the URL of an address, or its host and port if it has no URL.
pub(crate) fn address(Address { host, port, url, .. }: &Address) -> String {
    match url.as_str() {
        "" if host.contains(':') => format!("[{host}]:{port}"),
        "" => format!("{host}:{port}"),
        url => url.to_owned(),
    }
}

/// Returns what is special about the revision at this position; may be empty.
pub(crate) fn note_on_revision(deployment: &Deployment, ix: usize) -> String {
    let revision = &deployment.revisions[ix];
    let mut notes = Vec::new();
    if revision.number == deployment.revision {
        notes.push("current".to_owned());
    }
    match deployment.revisions[..ix].iter().rfind(|earlier| earlier.digest == revision.digest) {
        Some(same) if revision.is_rollback => notes.push(format!("rollback to {}", same.number)),
        Some(same) => notes.push(format!("same as {}", same.number)),
        None if revision.is_rollback => notes.push("rollback".to_owned()),
        None => {}
    }

    if revision.unverified {
        notes.push("has not passed its soak or tests".to_owned());
    }
    if revision.number == deployment.last_good_revision {
        notes.push("default of rollback".to_owned());
    }
    notes.join(", ")
}

/// Returns the labels that a user has given the last run, sorted, each as `key=value`.
pub(crate) fn own_labels(deployment: &Deployment) -> Vec<String> {
    let own = deployment.labels.iter().filter(|(key, _)| !key.starts_with(PROJECT_LABEL));
    own.sorted().map(|(key, value)| format!("{key}={value}")).collect()
}

/// Returns who has changed fields of an object and when, and the fields.
pub(crate) fn foreign_change(change: &ForeignChange) -> (String, String) {
    let ForeignChange { owner, fields, fields_left_out } = change;
    let owner = owner.clone().unwrap_or_default();
    let at = owner.time.map(|written| format!(" at {}", time(Some(written)))).unwrap_or_default();
    let fields = and_more(fields.join(", "), *fields_left_out as usize);

    (format!("changed by {}{at}:", owner.manager), fields)
}
