//! A diff or the summary of a run as Markdown, for a pull request.
//!
//! Whatever comes from files, clusters or servers is within a code block, where it cannot link,
//! mention or format.

use std::cmp::Reverse;

use switchyard_proto::v1::{Operation, RolloutClusterState};

use super::{
    style::{CLUSTERS, escape, plain, some_of},
    text::{
        changes::{counts, look, written_by},
        models::components,
        project, summary,
    },
};
use crate::view::{
    changes::{Action, ChangeEntry, ContentLines, MergedChanges, Shown},
    contents::{self, ContentRoom},
    data::DataLoss,
    lines::{self, Sign},
    names::design_name,
    project::{DeploymentRow, Outcome},
    rollout::{View, subject},
    run::Run,
    states::Tone,
};

/// Maximum size of the text, in bytes. A comment on GitHub has at most 65,536 characters.
const MOST: usize = 60_000;
/// Room for what surrounds the lines of one deployment of a project.
const FRAME_OF_SECTION: usize = 250;
/// Up to this number of deployments, all are shown without a click.
const FEW_SECTIONS: usize = 3;

/// Returns the paragraph that tells how a run is held to a preview.
pub(super) fn digest_paragraph(digest: &str) -> String {
    format!("\nTo do exactly this or nothing, add {}.\n", code(&format!("--digest {digest}")))
}

/// Returns what a run has changed, or what a dry run or a comparison has found.
pub(crate) fn markdown(run: &Run<'_>) -> String {
    let started = &run.started;
    let changes = MergedChanges::of(run);

    let verb = match started.operation() {
        _ if started.comparison => "Diff of",
        _ if started.dry_run => "Dry run of",
        _ if run.rolls_back() => "Rollback of",
        _ if run.purpose == RolloutClusterState::Pruning => "Prune of",
        Operation::Undeploy => "Undeploy of",
        Operation::Test => "Test of",
        Operation::Deploy | Operation::Unspecified => "Deploy of",
    };
    let clusters = started.clusters.iter().map(|cluster| &cluster.name);
    let name = code(design_name(started.design.as_ref()));
    let mut page = format!("### {verb} {name} on {}\n", code(&some_of(clusters, CLUSTERS)));

    let (result, findings) = if run.changes_nothing() {
        (counts(&changes), summary::warnings(run))
    } else {
        (summary::verdict(run), [summary::findings(run), components(run)].concat())
    };
    add_block(
        &mut page,
        "text",
        &[result].into_iter().chain(findings).map(|line| plain(&line)).collect::<Vec<_>>(),
        MOST / 4,
    );

    if let Some(digest) = run.digest() {
        page += &digest_paragraph(digest);
    }

    let objects = listed_objects(run, &changes);
    add_block(
        &mut page,
        "diff",
        &objects.iter().flat_map(|shown| overview(&shown.common)).collect::<Vec<_>>(),
        MOST / 2,
    );

    let with_fields = entries_with_fields(&objects);
    for (ix, entry) in with_fields.iter().enumerate() {
        if page.len() > MOST - 2_000 {
            page += &format!(
                "\n**The diffs of {} more objects are not shown.** The text output has them.\n",
                with_fields.len() - ix
            );
            break;
        }
        page += &format!(
            "\n#### {} on {}\n",
            code(&entry.label),
            code(&some_of(&entry.clusters, CLUSTERS))
        );
        add_block(&mut page, "diff", &fields(entry), MOST / 4);
    }

    add_block(&mut page, "diff", &new_objects(&objects, ContentRoom::TEXT), MOST / 2);
    page + &data_paragraph(&DataLoss::of(run))
}

/// Returns the objects that a page lists. Deletions and failures come first, so that they are never
/// what is left out.
fn listed_objects(run: &Run<'_>, changes: &MergedChanges) -> Vec<Shown> {
    let mut objects = changes.shown();
    if !run.changes_nothing() {
        objects.retain(|shown| !matches!(shown.common.action, Action::Fail | Action::Unknown));
    }
    objects.sort_by_key(|shown| Reverse(shown.common.action));
    objects
}

fn entries_with_fields(objects: &[Shown]) -> Vec<&ChangeEntry> {
    let entries = objects.iter().flat_map(|shown| [&shown.common].into_iter().chain(&shown.parts));
    entries.filter(|entry| !entry.fields.is_empty()).collect()
}

/// Returns the last paragraph of a page. It is empty unless data is deleted.
fn data_paragraph(loss: &DataLoss) -> String {
    let Some(list) = loss.list() else { return String::new() };
    format!("\n**{}:** {}\n", loss.heading(), code(&list))
}

/// Returns what a command has done to the deployments of a project, or would do.
pub(super) fn of_project(outcome: &Outcome) -> String {
    let verb = outcome.verb.heading();
    let mut page =
        format!("### {verb} {} in {}\n", code(&outcome.project), code(&outcome.environment));
    add_block(
        &mut page,
        "text",
        &strip_lines(&format!("{}\n\n{}", project::verdict(outcome), project::table(outcome))),
        MOST / 4,
    );

    let for_contents = project::room_of_each(outcome, ContentRoom::TEXT);
    let mut sections: Vec<_> =
        outcome.rows.iter().map(|row| (row, section(row, for_contents))).collect();
    sections.retain(|(_, lines)| !lines.is_empty());

    // Find the most room that one section may take. Short sections leave their room to long
    // sections. A section that is cut keeps its deletions and failures, since it begins with them.
    let mut lengths: Vec<usize> =
        sections.iter().map(|(_, lines)| lines.iter().map(|line| line.len() + 1).sum()).collect();
    lengths.sort_unstable();
    let mut room = MOST.saturating_sub(page.len() + sections.len() * FRAME_OF_SECTION);
    let mut share = room;
    for (done, length) in lengths.iter().enumerate() {
        share = room / (lengths.len() - done);
        if *length > share {
            break;
        }
        room -= length;
    }

    for (done, (row, lines)) in sections.iter().enumerate() {
        if page.len() + FRAME_OF_SECTION > MOST {
            page += &format!(
                "\n**{} more deployments are not shown.** The text output has them.\n",
                sections.len() - done
            );
            break;
        }

        let needs_attention = row.ending.state().tone == Tone::Bad
            || lines.iter().any(|line| line.starts_with("- DELETE"));
        let open = if needs_attention || sections.len() <= FEW_SECTIONS { " open" } else { "" };
        // The name is sanitised, since it comes from a cluster if the deployment has left the file.
        let name = row.name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c), "?");
        page += &format!(
            "\n<details{open}><summary><code>{name}</code>: {}</summary>\n",
            row.ending.state().text
        );
        add_block(&mut page, "diff", lines, share);
        page += "\n</details>\n";
    }
    page + &data_paragraph(&outcome.data_loss())
}

/// Returns the findings and the diffs of one deployment of a project.
fn section(row: &DeploymentRow, room: ContentRoom) -> Vec<String> {
    let run = row.shown_run().unwrap_or_default();
    let objects = listed_objects(&run, &MergedChanges::of(&run));

    let findings = project::findings(row);
    let findings =
        findings.iter().flat_map(|text| text.lines()).map(|line| format!("# {}", plain(line)));
    let overview = objects.iter().flat_map(|shown| overview(&shown.common));
    let mut lines: Vec<_> = if row.runs.is_empty() {
        overview.chain(findings).collect()
    } else {
        findings.chain(overview).collect()
    };

    for entry in entries_with_fields(&objects) {
        lines.push(escape(&format!(
            "@@ {} on {} @@",
            entry.label,
            some_of(&entry.clusters, CLUSTERS)
        )));
        lines.extend(fields(entry));
    }

    lines.extend(new_objects(&objects, room));
    lines
}

/// Returns the contents of the objects that would be created, each below a line with its name.
fn new_objects(objects: &[Shown], mut room: ContentRoom) -> Vec<String> {
    let mut shown = Vec::new();
    let mut without_content = 0;
    for Shown { common, .. } in objects {
        let contents = common.contents(&mut room);
        without_content += usize::from(contents.is_any_left_out);

        for ContentLines { clusters, lines } in contents.shown {
            let clusters = some_of(clusters, CLUSTERS);
            shown.push(escape(&format!("@@ {} on {clusters} @@", common.label)));
            shown.extend(lines.into_iter().map(line));
        }
    }

    shown.extend(contents::not_shown(without_content).map(|note| format!("# {note}")));
    shown
}

fn line((sign, text): (Sign, String)) -> String {
    let start = match sign {
        Sign::Removed => '-',
        Sign::Added => '+',
        Sign::Same => ' ',
        Sign::Note => '#',
    };
    escape(&format!("{start} {}", text.replace('\t', "    ")))
}

/// Returns a page with the status and the diffs of a rollout.
pub(super) fn of_rollout(view: &View, status: &str, diffs: &str) -> String {
    of_texts(&format!("Rollout of {}", code(&subject(&view.info))), status, diffs)
}

/// Returns a page with a status and diffs that are text already. `title` is Markdown.
pub(super) fn of_texts(title: &str, status: &str, diffs: &str) -> String {
    let mut page = format!("### {title}\n");
    for (language, text, most) in [("text", status, MOST / 4), ("diff", diffs, MOST)] {
        add_block(&mut page, language, &strip_lines(text.trim_end()), most);
    }
    page
}

/// Adds as many of the lines as fit into `most` bytes and the page, in a code block.
fn add_block(page: &mut String, language: &str, lines: &[String], most: usize) {
    let mut room = most.min(MOST.saturating_sub(page.len()));
    let mut fitting = 0;
    for line in lines {
        let Some(left) = room.checked_sub(line.len() + 1) else { break };
        room = left;
        fitting += 1;
    }

    let text = lines[..fitting].join("\n");
    if fitting > 0 {
        let fence = "`".repeat(longest_run(&text).max(2) + 1);
        *page += &format!("\n{fence}{language}\n{text}\n{fence}\n");
    }
    if fitting < lines.len() {
        *page += &format!(
            "\n**{} more lines are not shown.** The text output has them.\n",
            lines.len() - fitting
        );
    }
}

fn overview(entry: &ChangeEntry) -> impl Iterator<Item = String> {
    // The first character gives the line its colour.
    let start = match entry.action {
        Action::Change => "! change",
        Action::Recreate => "- RECREATE",
        Action::Fail => "- would fail",
        action => look(action).1,
    };
    let line =
        escape(&format!("{start} {}  ({})", entry.label, some_of(&entry.clusters, CLUSTERS)));
    [line].into_iter().chain(entry.note.lines().map(|line| format!("    {}", escape(line))))
}

fn fields(entry: &ChangeEntry) -> Vec<String> {
    let mut shown = Vec::new();
    for field in &entry.fields {
        let by = written_by(field).map(|by| format!(", {by}")).unwrap_or_default();
        shown.push(escape(&format!("# {}{by}", lines::title(field))));
        shown.extend(lines::of(field).into_iter().map(line));
    }
    if entry.fields_left_out > 0 {
        shown.push(format!("# {} more changed fields are not shown", entry.fields_left_out));
    }
    shown
}

/// Returns a text as inline code.
fn code(text: &str) -> String {
    let fence = "`".repeat(longest_run(text) + 1);
    let text = escape(text);
    if text.is_empty() || fence.len() > 1 {
        format!("{fence} {text} {fence}")
    } else {
        format!("`{text}`")
    }
}

fn longest_run(text: &str) -> usize {
    text.split(|c| c != '`').map(str::len).max().unwrap_or_default()
}

/// Splits a text into lines without styles.
fn strip_lines(styled: &str) -> Vec<String> {
    styled.lines().map(plain).collect()
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::{self, execute_response::Event};

    use super::*;
    use crate::view::run::tests::response;

    fn page(objects: usize, value: &str) -> String {
        markdown(&Run::read(&[], &events(objects, value)))
    }

    fn events(objects: usize, value: &str) -> Vec<v1::ExecuteResponse> {
        let started = v1::RunStarted { dry_run: true, ..Default::default() };
        let result = |ix: usize| v1::TargetResult {
            step_id: format!("`s{ix}"),
            outcome: v1::Outcome::Succeeded.into(),
            change: if ix + 1 == objects { v1::Change::Removed } else { v1::Change::Configured }
                .into(),
            diff: vec![v1::FieldDiff {
                path: "p".into(),
                unified_diff: format!("+{value}\n"),
                ..Default::default()
            }],
            ..Default::default()
        };
        let events = [Event::RunStarted(started)]
            .into_iter()
            .chain((0..objects).map(result).map(Event::TargetResult));
        events.map(response).collect()
    }

    #[test]
    fn page_of_a_large_project_fits_a_comment_and_keeps_the_deletion_of_each_deployment() {
        use crate::view::project::{Ending, ProjectVerb, RecordedRun};

        let row = |number: usize| {
            let mut row = DeploymentRow::new(&format!("app-{number}"), "shop", &["east".into()]);
            row.set_preview(
                RecordedRun { steps: Vec::new(), events: events(50, &"x".repeat(500)) },
                Ending::Differs,
            );
            row
        };
        let outcome = Outcome {
            project: "platform".into(),
            environment: "prod".into(),
            verb: ProjectVerb::Diff,
            rows: (0..60).map(row).collect(),
            elapsed: std::time::Duration::ZERO,
            exit_of_project: crate::error::Exit::Done,
        };

        let page = of_project(&outcome);

        assert!(page.len() < 65_536 && page.contains("more lines are not shown"), "{}", page.len());
        assert_eq!(
            (page.matches("- DELETE `s49").count(), page.matches("</details>").count()),
            (60, 60)
        );
    }

    #[test]
    fn text_of_users_cannot_end_its_code_block() {
        let page = page(1, "````\r@everybody");
        assert!(
            page.contains("#### `` `s0 ``")
                && page.ends_with("`````diff\n# p\n+ ````\\r@everybody\n`````\n"),
            "{page}"
        );
    }

    #[test]
    fn long_page_fits_a_comment_keeps_its_deletions_and_says_what_is_missing() {
        let page = page(5_000, &"x".repeat(500));
        assert!(page.len() < 65_536 && page.contains("- DELETE `s4999"), "{}", page.len());
        assert!(
            page.contains("more lines are not shown")
                && page.contains("more objects are not shown")
        );
    }
}
