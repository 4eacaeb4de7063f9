//! Deployments, their revisions and the status of their objects.

use std::collections::BTreeMap;

use anstyle::Style;
use switchyard_proto::v1::{
    Deployment, DeploymentState, ForeignChange, GetStatusResponse, Health, ListDeploymentsResponse, ObjectStatus,
    Readiness,
};

use super::{
    findings::caution,
    tables::table,
    text::{BAD, FAINT, GOOD, PLAIN, STRONG, WARY, escape, paint, paragraph},
};
use crate::model::{
    names::{object_label, recorded_name, time},
    wording::with_flags,
};

/// Returns a row for each deployment, and for each cluster that cannot be read.
pub(crate) fn deployments(responses: &[ListDeploymentsResponse]) -> String {
    let rows = responses.iter().filter(|response| response.warning.is_empty()).map(|response| {
        let Some(found) = &response.deployment else {
            return [&response.cluster, "", "", "", "", "cannot be read", "", ""].map(String::from);
        };
        let revision = if found.revision == 0 { String::new() } else { found.revision.to_string() };
        let Deployment { namespace, version, caller, .. } = found.clone();
        [
            response.cluster.clone(),
            namespace,
            recorded_name(found),
            version,
            revision,
            state(found),
            time(found.time),
            caller,
        ]
    });
    let head = ["cluster", "namespace", "name", "version", "revision", "state", "updated", "by"];
    let errors = responses
        .iter()
        .filter(|response| !response.error.is_empty())
        .map(|response| unread(&response.cluster, &response.error));
    [table(head, rows.map(|row| row.map(or_dash)))].into_iter().chain(errors).collect::<Vec<_>>().join("\n")
}

pub(crate) fn history(responses: &[ListDeploymentsResponse]) -> String {
    let block = |response: &ListDeploymentsResponse| {
        let Some(found) = &response.deployment else { return unread(&response.cluster, &response.error) };
        let rows = found.revisions.iter().enumerate().map(|(ix, revision)| {
            let same = found.revisions[..ix]
                .iter()
                .rfind(|earlier| earlier.digest == revision.digest)
                .map(|earlier| earlier.number);
            let notes = [
                (revision.number == found.revision).then(|| "current".to_owned()),
                match (revision.is_rollback, same) {
                    (true, Some(number)) => Some(format!("rollback to {number}")),
                    (true, None) => Some("rollback".to_owned()),
                    (false, same) => same.map(|number| format!("same as {number}")),
                },
                (revision.number == found.last_good_revision).then(|| "default of rollback".to_owned()),
            ];
            let notes = notes.into_iter().flatten().collect::<Vec<_>>().join(", ");
            let cells = [
                revision.version.clone(),
                words(revision.state()).into(),
                time(revision.time),
                revision.caller.clone(),
            ];
            [revision.number.to_string()].into_iter().chain(cells.map(or_dash)).chain([notes])
        });
        let body = if found.revisions.is_empty() {
            "no revisions are kept".to_owned()
        } else {
            table(["revision", "version", "state", "updated", "by", "note"], rows)
        };
        format!("{}\n{body}", paint(STRONG, &title(found, &response.cluster)))
    };
    responses.iter().filter(|response| response.warning.is_empty()).map(block).collect::<Vec<_>>().join("\n\n")
}

/// `asked` is the name that the user has given.
pub(crate) fn status(asked: &str, responses: &[GetStatusResponse]) -> String {
    let block = |response: &GetStatusResponse| {
        let mut lines = match &response.deployment {
            Some(found) => of_deployment(found, response),
            None if response.error.is_empty() => vec![format!(
                "{} {}",
                paint(STRONG, &format!("{asked} on {}:", response.cluster)),
                paint(BAD, "not deployed")
            )],
            None => vec![unread(&response.cluster, &response.error)],
        };
        lines.extend(response.warnings.iter().map(|warning| caution(warning)));
        lines.join("\n")
    };
    responses.iter().map(block).collect::<Vec<_>>().join("\n\n")
}

fn of_deployment(found: &Deployment, status: &GetStatusResponse) -> Vec<String> {
    let labels =
        found.labels.iter().collect::<BTreeMap<_, _>>().into_iter().map(|(key, value)| format!("{key}={value}"));
    let some = |label: &str, text: String| (!text.is_empty()).then(|| format!("{label}{text}"));
    let run = [some("", state(found)), some("at ", time(found.time)), some("by ", found.caller.clone())];
    let facts = [
        some("version ", found.version.clone()),
        (found.revision > 0).then(|| format!("revision {}", found.revision)),
        // Without a run, there is no record.
        (!found.run_id.is_empty()).then(|| run.into_iter().flatten().collect::<Vec<_>>().join(" ")),
        some("labels ", labels.collect::<Vec<_>>().join(",")),
    ];
    let mut lines = vec![paint(STRONG, &title(found, &status.cluster))];
    lines.extend(
        some("", facts.into_iter().flatten().collect::<Vec<_>>().join(", ")).map(|facts| paragraph("", &facts, "")),
    );

    // What needs attention comes last, where it stays on the screen.
    let mut objects: Vec<_> = status.objects.iter().map(|object| (look(object), object)).collect();
    objects.sort_by_key(|((rank, ..), object)| (*rank, !object.changed_by.is_empty()));
    let mut counts = BTreeMap::<_, usize>::new();
    for ((rank, style, word), object) in objects {
        *counts.entry((rank, word)).or_default() += 1;
        let start =
            format!("  {} {}", paint(style, &format!("{word:9}")), escape(&object_label(object.object.as_ref())));
        let cause = ["not ready now: ", "not known to be ready now: "]
            .iter()
            .find_map(|start| object.cause.strip_prefix(start));
        lines.push(if object.cause.is_empty() {
            start
        } else {
            paragraph(&format!("{start}: "), cause.unwrap_or(&object.cause), "")
        });
        lines.extend(object.changed_by.iter().map(change));
    }
    let mut counts: Vec<_> = counts.into_iter().map(|((_, word), count)| format!("{count} {word}")).collect();
    let changed = status.objects.iter().filter(|object| !object.changed_by.is_empty()).count();
    if changed > 0 {
        counts.push(format!("{changed} changed by others"));
    }
    if status.objects_left_out > 0 {
        counts.push(format!("{} more not shown", status.objects_left_out));
    }
    let health = match status.health() {
        Health::Healthy => paint(GOOD, "healthy"),
        Health::Unhealthy => paint(BAD, "unhealthy"),
        Health::Unknown | Health::Unspecified => paint(WARY, "health unknown"),
    };
    lines.push(format!("{health}: {}", if counts.is_empty() { "no objects".into() } else { counts.join(", ") }));
    lines
}

/// Returns the place of an object in the list, its style, and the word for its state.
fn look(object: &ObjectStatus) -> (u8, Style, &'static str) {
    match (object.health(), object.readiness()) {
        _ if object.left_over => (1, WARY, "left over"),
        _ if object.missing => (5, BAD, "missing"),
        (Health::Healthy, _) => (0, FAINT, "ready"),
        (Health::Unhealthy, Readiness::Stalled) => (4, BAD, "stalled"),
        (Health::Unhealthy, _) => (3, BAD, "not ready"),
        (Health::Unknown | Health::Unspecified, _) => (2, PLAIN, "unknown"),
    }
}

fn change(ForeignChange { owner, fields, fields_left_out }: &ForeignChange) -> String {
    let owner = owner.clone().unwrap_or_default();
    let at = owner.time.map(|written| format!(" at {}", time(Some(written)))).unwrap_or_default();
    let more = if *fields_left_out == 0 { String::new() } else { format!(" and {fields_left_out} more") };
    paragraph(
        &format!("{:12}{} ", "", paint(WARY, &format!("changed by {}{at}:", owner.manager))),
        &fields.join(", "),
        &more,
    )
}

fn title(deployment: &Deployment, cluster: &str) -> String {
    match deployment.namespace.as_str() {
        "" => format!("{} on {cluster}", recorded_name(deployment)),
        namespace => format!("{} in namespace {namespace} on {cluster}", recorded_name(deployment)),
    }
}

fn unread(cluster: &str, why: &str) -> String {
    paragraph(&format!("{} ", paint(BAD, &format!("cluster {cluster} cannot be read:"))), &with_flags(why), "")
}

fn state(deployment: &Deployment) -> String {
    match deployment.state() {
        _ if deployment.in_progress => "in progress".into(),
        DeploymentState::Deployed if deployment.partial => "deployed in part".into(),
        DeploymentState::Undeployed => "undeployed, objects kept".into(),
        state => words(state).into(),
    }
}

fn words(state: DeploymentState) -> &'static str {
    match state {
        DeploymentState::Deployed => "deployed",
        DeploymentState::Undeployed => "undeployed",
        DeploymentState::Untouched => "failed, nothing changed",
        DeploymentState::RolledBack => "failed, rolled back",
        DeploymentState::PartlyChanged => "failed, partly changed",
        DeploymentState::Unknown | DeploymentState::Unspecified => "unknown",
    }
}

fn or_dash(text: String) -> String {
    if text.is_empty() { "-".into() } else { text }
}
