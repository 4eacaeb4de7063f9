//! Problems and warnings with their source lines, and errors.

use std::slice;

use annotate_snippets::{AnnotationKind, Level, Origin, Renderer, Snippet};
use itertools::Itertools as _;
use switchyard_proto::v1::{PlanHeader, PlanStep, Position, Problem, Warning};
use switchyard_service::status::ErrorReason;
use tonic::Status;
use tonic_types::StatusExt as _;

use super::excerpts::Excerpts;
use crate::{
    error::{Error, Violation, ViolationKind, violations},
    output::style::{
        ALARM, CLUSTERS, GOOD, escape, is_code_shown, paint, paragraph, pluralize, some_of,
    },
    view::{data::DataLoss, flags::flag_of_field, names::noun_for},
};

/// Codes whose hint adds nothing to a message that has advice of its own.
const WITH_GENERAL_HINT: [&str; 13] = [
    "API_VERSION_MISSING",
    "DEPENDENCY_CYCLE",
    "DESIGN_NAME_MISSING",
    "DUPLICATE_KEY",
    "DUPLICATE_OBJECT",
    "FLEET_INVALID",
    "INVALID_DEPENDENCY",
    "KIND_MISSING",
    "NAME_MISSING",
    "NOT_A_DESIGN",
    "PATCH_INVALID",
    "SELECTION_INVALID",
    "UNKNOWN_KEY",
];
/// How the messages begin whose subject is an object or a component.
const LACKING_SUBJECT: [&str; 4] = ["has ", "is ", "needs ", "depends on "];

pub(crate) fn problem(problem: &Problem, files: &Excerpts<'_>) -> String {
    let has_advice = problem.message.contains("; ");
    let is_repetition = has_advice && WITH_GENERAL_HINT.contains(&problem.code.as_str());
    let hint = if is_repetition { "" } else { &problem.hint };
    finding(
        Level::ERROR,
        [&problem.code, &problem.message, &problem.field, hint],
        &problem.at,
        &problem.files,
        files,
    )
}

pub(crate) fn warning(warning: &Warning, files: &Excerpts<'_>) -> String {
    finding(
        Level::WARNING,
        [&warning.code, &warning.message, &warning.field, ""],
        &warning.at,
        slice::from_ref(&warning.file),
        files,
    )
}

pub(crate) fn valid(header: &PlanHeader, steps: &[PlanStep]) -> String {
    let steps = pluralize(header.step_count as usize, noun_for(steps));
    let warnings = pluralize(header.warnings.len(), "warning");
    format!("{}: {steps}, {warnings}", paint(GOOD, "valid"))
}

pub(crate) fn valid_on_clusters(header: &PlanHeader, steps: &[PlanStep]) -> String {
    format!("{} on {}", valid(header, steps), escape(&some_of(&header.clusters, CLUSTERS)))
}

/// Returns a plain line that quotes a server or a path.
pub(crate) fn remark(text: &str) -> String {
    escape(text)
}

/// Returns the text of another program, indented.
pub(crate) fn quotation(text: &str) -> String {
    let lines =
        text.trim_end().lines().map(|line| format!("    {}", escape(&line.replace('\t', "    "))));
    lines.map(|line| line.trim_end().to_owned()).join("\n")
}

pub(crate) fn error(error: &Error) -> String {
    error_with_text(error, &error.to_string())
}

/// Returns the error of one deployment of a project.
pub(crate) fn error_of_part(error: &Error) -> String {
    error_with_text(error, &error.cause())
}

fn error_with_text(error: &Error, text: &str) -> String {
    let start = format!("{}: ", paint(ALARM, "error"));
    let text = match error {
        Error::Refused(status) if let Some(why) = only_unusable_cluster(status) => {
            paragraph(&start, &why, "; no cluster was changed")
        }
        Error::Refused(status) => paragraph(&start, &violated(status, flag_of_field), ""),
        Error::Program { what, said } if !said.is_empty() => {
            format!("{}\n{}", paragraph(&start, what, ":"), quotation(said))
        }
        _ => paragraph(&start, text, ""),
    };
    match error.hint() {
        Some(hint) => format!("{text}\n{}", paragraph("help: ", &hint, "")),
        None => text,
    }
}

/// Returns why a cluster cannot be used, if a refusal is about nothing else. Its own message would
/// only name the cluster.
fn only_unusable_cluster(status: &Status) -> Option<String> {
    let reason = status.get_details_error_info()?.reason;
    match &violations(status)[..] {
        [only] if reason == ErrorReason::ClusterUnusable.as_str() => Some(only.why.clone()),
        _ => None,
    }
}

/// Returns the message of a refusal, and below it each violation that the message does not have.
pub fn refusal(status: &Status) -> String {
    paragraph("", &violated(status, |_| None), "")
}

/// `flag_of` returns the name to show in place of a field of the request.
fn violated(status: &Status, flag_of: fn(&str) -> Option<String>) -> String {
    let mut text = status.message().to_owned();
    for Violation { subject, why, kind } in violations(status) {
        if status.message().contains(&why) {
            continue;
        }
        text += &match kind {
            ViolationKind::Field => format!("\n{}: {why}", flag_of(&subject).unwrap_or(subject)),
            ViolationKind::Cluster => format!("\n{why}"),
            ViolationKind::Other => format!("\n{subject}: {why}"),
        };
    }
    text
}

fn finding(
    level: Level<'_>,
    [code, message, field, hint]: [&str; 4],
    at: &[Position],
    names: &[String],
    files: &Excerpts<'_>,
) -> String {
    // The API has the object of such a message in a field of its own. Here the excerpt shows it.
    let subject =
        if LACKING_SUBJECT.iter().any(|verb| message.starts_with(verb)) { "this " } else { "" };
    let mut title = level.primary_title(escape(&format!("{subject}{message}")));
    if is_code_shown(code, message) {
        title = title.id(escape(code));
    }

    let mut group = annotate_snippets::Group::with_title(title);
    for (ix, (position, name)) in at.iter().zip(names).enumerate() {
        let path = escape(name);
        let number = position.line as usize;
        let before = (position.column as usize).saturating_sub(1);
        group = match files.line(name, number, field) {
            Some(line) if before <= line.chars().count() => {
                let start = line.char_indices().nth(before).map_or(line.len(), |(start, _)| start);
                let word = line[start..]
                    .find([' ', ':', ','])
                    .filter(|&end| end > 0)
                    .unwrap_or(line.len() - start);
                let kind = if ix == 0 { AnnotationKind::Primary } else { AnnotationKind::Context };
                let annotation =
                    kind.span(start..start + word).label((ix > 0).then_some("first here"));
                group.element(
                    Snippet::source(line).line_start(number).path(path).annotation(annotation),
                )
            }
            _ => {
                group.element(Origin::path(path).line(number).char_column(position.column as usize))
            }
        };
    }

    if at.is_empty() && !field.is_empty() {
        // Only a field of the request has a flag. Any other field is in a file.
        let is_of_the_request = field.starts_with("options.")
            || field.starts_with("images[")
            || code == "SELECTION_INVALID";
        let flag = if is_of_the_request { flag_of_field(field) } else { None };
        group = group.element(
            Level::NOTE.message(format!("at {}", escape(flag.as_deref().unwrap_or(field)))),
        );
    }
    if !hint.is_empty() {
        group = group.element(Level::HELP.message(escape(hint)));
    }

    Renderer::styled().render(&[group]) + "\n\n"
}

/// Returns the last line of an output, with the line break before it. It is empty unless data is
/// deleted.
pub(crate) fn data_line(loss: &DataLoss) -> String {
    let Some(list) = loss.list() else { return String::new() };
    format!("\n{}: {}", paint(ALARM, loss.heading()), escape(&list))
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::File;

    use super::*;

    #[test]
    fn refusal_names_the_flag_with_the_mistake() {
        use switchyard_service::status::refusal;
        let invalid = || refusal(ErrorReason::RequestInvalid, "it is invalid");
        let unusable = refusal(ErrorReason::ClusterUnusable, "unusable clusters: name");

        for (refusal, wanted) in [
            (invalid().violation("options.step_timeout", "too short"), "--timeout: too short"),
            (invalid().violation("start.labels[team]", "too long"), "--labels: too long"),
            (invalid().violation("placements[0].clusters[0]", "unknown"), "--placement: unknown"),
            (invalid().violation("trailer", "missing"), "it is invalid\ntrailer: missing"),
            (
                invalid().violation("instance", "odd").violation("clusters[1]", "twice"),
                "it is invalid\n--instance: odd\n--context: twice",
            ),
            (
                unusable.precondition("CLUSTER", "name", "cluster name: gone"),
                "unusable clusters: name\ncluster name: gone",
            ),
        ] {
            assert_eq!(
                violated(
                    &crate::client::messages::status_with_flags(refusal.into_status()),
                    flag_of_field
                ),
                wanted
            );
        }
    }

    fn shown(text: &str, line: u32, column: u32, field: &str) -> String {
        let at = vec![Position { line, column }];
        let files = vec!["a.yaml".into()];
        let found = Problem {
            code: "X".into(),
            message: "m".into(),
            field: field.into(),
            at,
            files,
            ..Problem::default()
        };
        let rendered = problem(
            &found,
            &Excerpts::of(&[File {
                name: "a.yaml".into(),
                content: text.to_owned().into(),
                ..Default::default()
            }]),
        );
        anstream::adapter::strip_str(&rendered).to_string()
    }

    #[test]
    fn refused_caller_gets_a_hint_and_the_exit_code_of_a_refusal() {
        use switchyard_service::status::{ErrorReason, refusal};

        for (reason, hint) in [
            (ErrorReason::Unauthenticated, "--token-file"),
            (ErrorReason::PermissionDenied, "ClusterRole"),
            (ErrorReason::AuthUnavailable, "try again"),
        ] {
            let refusal = refusal(reason, "no").precondition("PERMISSION", "get", "ask");
            let refused = Error::Refused(refusal.into());
            assert!(
                error(&refused).split_once("\nhelp: ").is_some_and(|(_, help)| help.contains(hint))
            );
            assert_eq!(refused.exit(), crate::error::Exit::Refused);
        }
    }

    #[test]
    fn problem_points_into_its_line() {
        let shown = shown("metadata:\r\n  dependsOn: [é, dv]\r\n", 2, 18, "metadata.dependsOn[1]");
        assert!(
            shown.contains("a.yaml:2:18") && shown.contains("2 |   dependsOn: [é, dv]\n"),
            "{shown}"
        );
        assert!(shown.contains(&format!("| {}^", " ".repeat(17))), "{shown}");
    }

    #[test]
    fn values_that_may_be_secret_are_not_shown() {
        for (text, line, column) in [
            ("kind: Secret\nstringData:\n  pin: 'hunter2\n", 3, 8),
            ("kind: ConfigMap\napiVersion: v1\ndata:\n  pin: 'hunter2\n", 4, 8),
            ("kind: ConfigMap\n---\ndata:\n  pin: 'hunter2\nkind: Secret\n", 4, 8),
            ("kind: ConfigMap\ndata:\n  password: 'hunter2\n", 3, 13),
            ("stringData:\n  a: b\npin: hunter2: x\n", 3, 13),
            ("stringData:\n  file: |\n    a\n   me:hunter2\n", 4, 4),
            (r#"{"kind": "Secret", "stringData": {"pin": "hunter2"},}"#, 1, 52),
            ("env:\n- name: PIN\n  value: \"hunter2\n", 3, 10),
        ] {
            let shown = shown(text, line, column, "");
            assert!(
                !shown.contains("hunter2") && shown.contains(&format!("a.yaml:{line}:{column}")),
                "{shown}"
            );
        }
    }
}
