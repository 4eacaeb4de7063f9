//! Plans and lists of runs as tables.

use std::collections::HashMap;

use comfy_table::{Table, presets::NOTHING};
use switchyard_proto::v1::{PlanHeader, PlanStep, RunInfo, plan_step::Route};
use textwrap::core::display_width;

use crate::{
    output::style::{FAINT, RESULT_COLUMNS, escape, paint, some_of, wrap_line},
    view::{
        names::{Labels, deployment_name, noun_for, time},
        states::{ending, operation},
    },
};

/// Number of names in one cell.
const IN_CELL: usize = 4;
/// Number of spaces between two columns.
const GAP: u16 = 2;
/// In a terminal that is narrower than this, runs have only the first characters of their ids,
/// which all commands accept.
const WIDTH_FOR_IDS: usize = 120;
const SHORT_ID: usize = 8;

/// Returns the steps of a plan in their order.
pub fn plan(header: &PlanHeader, steps: &[PlanStep]) -> String {
    plan_with_variants(header, steps, &HashMap::new())
}

/// Returns the table of [`plan`], with the number of variants of each step that is in `variants`.
pub(crate) fn plan_with_variants(
    header: &PlanHeader,
    steps: &[PlanStep],
    variants: &HashMap<String, usize>,
) -> String {
    let labels = Labels::new(steps);
    let rows = steps.iter().map(|step| {
        let mut targets = match &step.route {
            Some(Route::Direct(direct)) => some_of(&direct.clusters, IN_CELL),
            Some(Route::Adapter(adapter)) => format!("adapter {}:{}", adapter.host, adapter.port),
            None => String::new(),
        };
        if let Some(count) = variants.get(&step.id) {
            targets += &format!(" ({count} variants)");
        }

        let order =
            match (name_steps(&step.depends_on, &labels), name_steps(&step.runs_after, &labels)) {
                (declared, undeclared) if undeclared.is_empty() => declared,
                (declared, undeclared) => format!("{declared} ({undeclared})").trim().to_owned(),
            };
        let events = if step.hook_events.is_empty() {
            String::new()
        } else {
            format!(" [{}]", step.hook_events.join(","))
        };
        [step.wave.to_string(), format!("{}{events}", labels.of(&step.id)), targets, order]
    });

    let drawings = header.set_aside.iter();
    let drawings = drawings.map(|drawing| {
        [
            "-".into(),
            format!("{} {}", drawing.kind, drawing.name),
            "set aside".into(),
            String::new(),
        ]
    });
    table(["wave", noun_for(steps), "targets", "depends on (runs after)"], rows.chain(drawings))
}

fn name_steps(ids: &[String], labels: &Labels) -> String {
    some_of(&ids.iter().map(|id| labels.of(id)).collect::<Vec<_>>(), IN_CELL)
}

pub(crate) fn runs(runs: &[RunInfo]) -> String {
    let has_callers = runs.iter().any(|run| !run.caller.is_empty());
    let is_narrow = RESULT_COLUMNS.is_some_and(|columns| columns < WIDTH_FOR_IDS);
    let id_length = if is_narrow { SHORT_ID } else { usize::MAX };
    let rows = runs.iter().map(|run| {
        let cells = [
            run.run_id.chars().take(id_length).collect(),
            time(run.started),
            operation(run),
            deployment_name(run.design.as_ref(), &run.instance),
            some_of(&run.clusters, IN_CELL),
            if run.finished.is_some() { ending(run) } else { "in progress".into() },
        ];
        cells.into_iter().chain(has_callers.then(|| run.caller.clone()))
    });
    let head = ["run", "started", "operation", "name", "clusters", "result"];
    table(head.into_iter().chain(has_callers.then_some("caller")), rows)
}

/// Returns a table that fits the terminal.
pub(super) fn table<'a>(
    head: impl IntoIterator<Item = &'a str>,
    rows: impl Iterator<Item = impl IntoIterator<Item = String>>,
) -> String {
    let head: Vec<_> = head.into_iter().collect();
    let rows = rows.map(|row| row.into_iter().map(|cell| escape(&cell)).collect());
    table_within(&head, &rows.collect::<Vec<_>>(), *RESULT_COLUMNS)
}

/// The columns that do not fit into `width` go below their row, each with its heading. A terminal
/// would otherwise break the rows anywhere.
fn table_within(head: &[&str], rows: &[Vec<String>], width: Option<usize>) -> String {
    let fitting = width.map_or(head.len(), |width| fitting_columns(head, rows, width));

    let mut table = Table::new();
    table
        .load_style(NOTHING)
        .set_header(head[..fitting].iter().map(|heading| heading.to_uppercase()))
        .add_rows(rows.iter().map(|row| row.iter().take(fitting)));
    for column in table.column_iter_mut() {
        column.set_padding((0, GAP));
    }

    let text = table.trim_fmt();
    let mut lines = text.lines();
    let mut shown = vec![paint(FAINT, lines.next().unwrap_or_default())];
    for (line, row) in lines.zip(rows) {
        shown.push(line.to_owned());

        let rest = head.iter().zip(row).skip(fitting);
        let rest = rest.filter(|(_, cell)| !matches!(cell.as_str(), "" | "-"));
        let rest = rest.map(|(heading, cell)| format!("{heading}: {cell}"));
        shown.extend(indented_lines(rest, width.unwrap_or(usize::MAX)));
    }
    shown.join("\n")
}

/// Puts as many texts on each line as fit into `width`. Only a text that is too long alone is
/// wrapped.
fn indented_lines(texts: impl Iterator<Item = String>, width: usize) -> Vec<String> {
    let mut lines = Vec::<String>::new();
    for text in texts {
        let text = format!("  {text}");
        match lines.last_mut() {
            Some(line) if display_width(line) + display_width(&text) <= width => *line += &text,
            _ => lines.push(text),
        }
    }
    lines.iter().map(|line| wrap_line(line, "", "    ", Some(width))).collect()
}

/// Returns how many of the first columns fit into `width`; at least one.
fn fitting_columns(head: &[&str], rows: &[Vec<String>], width: usize) -> usize {
    let mut used = 0;
    for (ix, heading) in head.iter().enumerate() {
        let cells = rows.iter().filter_map(|row| row.get(ix)).map(|cell| display_width(cell));
        used += cells.fold(heading.len(), usize::max);
        if used > width {
            return ix.max(1);
        }
        used += usize::from(GAP);
    }
    head.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_that_do_not_fit_go_below_their_row() {
        let rows = [["east", "web", "deployed", "ci"], ["west", "db", "-", ""]];
        let rows = rows.map(|row| row.map(String::from).to_vec());
        let shown = |width| {
            let text = table_within(&["cluster", "name", "state", "by"], &rows, Some(width));
            anstream::adapter::strip_str(&text).to_string()
        };

        assert_eq!(
            shown(27),
            "CLUSTER  NAME  STATE     BY\neast     web   deployed  ci\nwest     db    -"
        );
        assert_eq!(
            shown(26),
            "CLUSTER  NAME  STATE\neast     web   deployed\n  by: ci\nwest     db    -"
        );
        assert_eq!(
            shown(20),
            "CLUSTER  NAME\neast     web\n  state: deployed\n  by: ci\nwest     db"
        );
    }
}
