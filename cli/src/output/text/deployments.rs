//! Deployments, their revisions and the status of their objects.

use std::collections::BTreeMap;

use anstyle::Style;
use itertools::Itertools as _;
use switchyard_proto::{
    PROJECT_LABEL,
    v1::{
        Deployment, ForeignChange, GetStatusResponse, Health, ListDeploymentsResponse, ObjectStatus,
    },
};

use super::{caution, summary::log, tables::table};
use crate::{
    output::style::{BAD, FAINT, GOOD, PLAIN, STRONG, WARY, escape, paint, paragraph},
    view::{
        deployment::{self, foreign_change, label_of, note_on_revision, object_state, own_labels},
        names::{object_label, recorded_name, time},
        states::Tone,
    },
};

/// Returns a row for each deployment, and for each cluster that cannot be read.
pub(crate) fn deployments(responses: &[ListDeploymentsResponse]) -> String {
    let head = ["cluster", "namespace", "name", "version", "revision", "state", "updated", "by"];
    let rows = without_warnings(responses).map(|response| deployment_row(response).map(or_dash));
    let mut lines = vec![table(head, rows)];
    for response in responses.iter().filter(|response| !response.error.is_empty()) {
        lines.push(unread(&response.cluster, &response.error));
    }
    lines.join("\n")
}

/// A response has a deployment, an error or a warning. The command prints the warnings on standard
/// error.
fn without_warnings(
    responses: &[ListDeploymentsResponse],
) -> impl Iterator<Item = &ListDeploymentsResponse> {
    responses.iter().filter(|response| response.warning.is_empty())
}

fn deployment_row(
    ListDeploymentsResponse { cluster, deployment, .. }: &ListDeploymentsResponse,
) -> [String; 8] {
    let Some(deployment) = deployment else {
        return [cluster, "", "", "", "", "cannot be read", "", ""].map(String::from);
    };
    let revision =
        if deployment.revision == 0 { String::new() } else { deployment.revision.to_string() };
    let Deployment { namespace, version, caller, .. } = deployment.clone();
    [
        cluster.clone(),
        namespace,
        recorded_name(deployment),
        version,
        revision,
        state(deployment),
        time(deployment.time),
        caller,
    ]
}

pub(crate) fn history(responses: &[ListDeploymentsResponse]) -> String {
    let mut blocks = Vec::new();
    for ListDeploymentsResponse { cluster, deployment, error, .. } in without_warnings(responses) {
        blocks.push(match deployment {
            Some(deployment) => {
                format!("{}\n{}", paint(STRONG, &title(deployment, cluster)), revisions(deployment))
            }
            None => unread(cluster, error),
        });
    }
    blocks.join("\n\n")
}

fn revisions(deployment: &Deployment) -> String {
    if deployment.revisions.is_empty() {
        return "no revisions are kept".to_owned();
    }
    let rows = deployment.revisions.iter().enumerate().map(|(ix, revision)| {
        [
            revision.number.to_string(),
            or_dash(revision.version.clone()),
            label_of(revision.state()).text.to_owned(),
            or_dash(time(revision.time)),
            or_dash(revision.caller.clone()),
            note_on_revision(deployment, ix),
        ]
    });
    table(["revision", "version", "state", "updated", "by", "note"], rows)
}

/// Returns the status of a deployment on each cluster. `asked` is the name that the user has given.
pub(crate) fn status(asked: &str, responses: &[GetStatusResponse]) -> String {
    responses.iter().map(|response| status_on_cluster(asked, response, |_| true)).join("\n\n")
}

/// Returns the status on one cluster, without the lines of the objects that need no attention.
pub(super) fn findings_of_status(asked: &str, response: &GetStatusResponse) -> String {
    status_on_cluster(asked, response, |object| {
        object.health() != Health::Healthy || !object.changed_by.is_empty()
    })
}

fn status_on_cluster(
    asked: &str,
    response: &GetStatusResponse,
    is_listed: fn(&ObjectStatus) -> bool,
) -> String {
    let cluster = &response.cluster;
    let mut lines = Vec::new();
    if let Some(deployment) = &response.deployment {
        lines.push(paint(STRONG, &title(deployment, cluster)));
        let facts = facts(deployment);
        if !facts.is_empty() {
            lines.push(paragraph("", &facts, ""));
        }
        if !deployment.images.is_empty() {
            lines.push(paragraph("images: ", &deployment.images.join(", "), ""));
        }
        for address in &response.addresses {
            let object = object_label(address.object.as_ref());
            lines.push(escape(&format!("address: {} ({object})", deployment::address(address))));
        }
        lines.extend(objects_and_health(response, is_listed));
    } else if response.error.is_empty() {
        lines.push(format!(
            "{} {}",
            paint(STRONG, &format!("{asked} on {cluster}:")),
            paint(BAD, "not deployed")
        ));
    } else {
        lines.push(unread(cluster, &response.error));
    }

    lines.extend(response.warnings.iter().map(|warning| caution(warning)));
    lines.join("\n")
}

/// Returns what the cluster has recorded of a deployment, in one line.
fn facts(deployment: &Deployment) -> String {
    let mut facts = Vec::new();
    if !deployment.version.is_empty() {
        facts.push(format!("version {}", deployment.version));
    }
    if deployment.revision > 0 {
        facts.push(format!("revision {}", deployment.revision));
    }

    // A deployment that was found only by the labels of its objects has no last run.
    if !deployment.run_id.is_empty() {
        let mut last_run = state(deployment);
        for (word, value) in [("at", &time(deployment.time)), ("by", &deployment.caller)] {
            if !value.is_empty() {
                last_run += &format!(" {word} {value}");
            }
        }
        facts.push(last_run);
    }

    if let Some(project) = deployment.labels.get(PROJECT_LABEL) {
        facts.push(format!("project {project}"));
    }
    let labels = own_labels(deployment);
    if !labels.is_empty() {
        facts.push(format!("labels {}", labels.join(",")));
    }
    facts.join(", ")
}

fn objects_and_health(
    status: &GetStatusResponse,
    is_listed: fn(&ObjectStatus) -> bool,
) -> Vec<String> {
    // What needs attention comes last, where it stays on the screen.
    let objects = status.objects.iter().map(|object| (look(object), object));
    let objects =
        objects.sorted_by_key(|((rank, ..), object)| (*rank, !object.changed_by.is_empty()));

    let mut lines = Vec::new();
    let mut by_state = BTreeMap::<_, usize>::new();
    for ((rank, style, word), object) in objects {
        *by_state.entry((rank, word)).or_default() += 1;
        if !is_listed(object) {
            continue;
        }

        let label = escape(&object_label(object.object.as_ref()));
        let start = format!("  {} {label}", paint(style, &format!("{word:9}")));
        if object.cause.is_empty() {
            lines.push(start);
        } else {
            lines.push(paragraph(&format!("{start}: "), &object.cause, ""));
        }
        lines.extend(
            object.container_log.iter().flat_map(log).map(|line| format!("{:10}{line}", "")),
        );
        lines.extend(object.changed_by.iter().map(change));
    }

    let mut counts: Vec<_> =
        by_state.into_iter().map(|((_, word), count)| format!("{count} {word}")).collect();
    let changed = status.objects.iter().filter(|object| !object.changed_by.is_empty()).count();
    if changed > 0 {
        counts.push(format!("{changed} changed by others"));
    }
    if status.objects_left_out > 0 {
        counts.push(format!("{} more not shown", status.objects_left_out));
    }

    let style = match status.health() {
        Health::Healthy => GOOD,
        Health::Unhealthy => BAD,
        Health::Unknown | Health::Unspecified => WARY,
    };
    let health = paint(style, deployment::health(status.health()).text);
    lines.push(format!(
        "{health}: {}",
        if counts.is_empty() { "no objects".into() } else { counts.join(", ") }
    ));
    lines
}

/// Returns the place of an object in the list, its style, and the word for its state.
fn look(object: &ObjectStatus) -> (u8, Style, &'static str) {
    let (rank, state) = object_state(object);
    let style = match state.tone {
        Tone::Bad => BAD,
        Tone::Warn => WARY,
        Tone::Good => FAINT,
        Tone::Info | Tone::Idle => PLAIN,
    };
    (rank, style, state.text)
}

fn change(change: &ForeignChange) -> String {
    let (who, fields) = foreign_change(change);
    paragraph(&format!("{:12}{} ", "", paint(WARY, &who)), &fields, "")
}

pub(crate) fn title(deployment: &Deployment, cluster: &str) -> String {
    match deployment.namespace.as_str() {
        "" => format!("{} on {cluster}", recorded_name(deployment)),
        namespace => format!("{} in namespace {namespace} on {cluster}", recorded_name(deployment)),
    }
}

fn unread(cluster: &str, why: &str) -> String {
    paragraph(&format!("{} ", paint(BAD, &format!("cluster {cluster} cannot be read:"))), why, "")
}

pub(super) fn state(recorded: &Deployment) -> String {
    deployment::state(recorded).text.into()
}

fn or_dash(text: String) -> String {
    if text.is_empty() { "-".into() } else { text }
}
