//! Plans and lists of runs as tables.

use std::collections::HashMap;

use comfy_table::{Table, presets::NOTHING};
use switchyard_proto::v1::{PlanHeader, PlanStep, RunInfo, plan_step::Route};

use super::text::{FAINT, escape, paint, some_of};
use crate::model::{
    names::{Labels, deployment_name, time},
    states::{ending, operation},
};

/// Number of names in one cell.
const IN_CELL: usize = 4;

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
    table(["wave", "component", "targets", "depends on (runs after)"], rows.chain(drawings))
}

fn name_steps(ids: &[String], labels: &Labels) -> String {
    some_of(&ids.iter().map(|id| labels.of(id)).collect::<Vec<_>>(), IN_CELL)
}

pub(crate) fn runs(runs: &[RunInfo]) -> String {
    let has_callers = runs.iter().any(|run| !run.caller.is_empty());
    let rows = runs.iter().map(|run| {
        let cells = [
            run.run_id.clone(),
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

pub(super) fn table(
    head: impl IntoIterator<Item = &'static str>,
    rows: impl Iterator<Item = impl IntoIterator<Item = String>>,
) -> String {
    let mut table = Table::new();
    table
        .load_style(NOTHING)
        .set_header(head.into_iter().map(str::to_uppercase).collect::<Vec<_>>())
        .add_rows(rows.map(|row| row.into_iter().map(|cell| escape(&cell)).collect::<Vec<_>>()));
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }

    let text = table.trim_fmt();
    let (head, body) = text.split_once('\n').unwrap_or((&text, ""));
    format!("{}\n{body}", paint(FAINT, head))
}
