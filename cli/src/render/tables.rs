//! Plans and lists of runs as tables.

use std::time::SystemTime;

use comfy_table::{Table, presets::NOTHING};
use switchyard_proto::v1::{PlanHeader, PlanStep, RunInfo, plan_step::Route};

use super::text::{FAINT, escape, paint, some_of, words};
use crate::{
    events::{Labels, ending, with_instance},
    history::{REVISION, ROLLBACK_TO},
};

/// Number of names in one cell.
const IN_CELL: usize = 4;

/// Returns the steps of a plan in their order.
pub fn plan(header: &PlanHeader, steps: &[PlanStep]) -> String {
    let labels = Labels::new(steps);
    let named = |ids: &[String]| some_of(&ids.iter().map(|id| labels.of(id)).collect::<Vec<_>>(), IN_CELL);
    let rows = steps.iter().map(|step| {
        let targets = match &step.route {
            Some(Route::Direct(direct)) => some_of(&direct.clusters, IN_CELL),
            Some(Route::Adapter(adapter)) => format!("adapter {}:{}", adapter.host, adapter.port),
            None => String::new(),
        };
        let order = match (named(&step.depends_on), named(&step.runs_after)) {
            (declared, undeclared) if undeclared.is_empty() => declared,
            (declared, undeclared) => format!("{declared} ({undeclared})").trim().to_owned(),
        };
        let events =
            if step.hook_events.is_empty() { String::new() } else { format!(" [{}]", step.hook_events.join(",")) };
        [step.wave.to_string(), format!("{}{events}", labels.of(&step.id)), targets, order]
    });
    let drawings = header.set_aside.iter();
    let drawings =
        drawings.map(|it| ["-".into(), format!("{} {}", it.kind, it.name), "set aside".into(), String::new()]);
    table(["wave", "component", "targets", "depends on (runs after)"], rows.chain(drawings))
}

pub(crate) fn runs(runs: &[RunInfo]) -> String {
    let has_callers = runs.iter().any(|run| !run.caller.is_empty());
    let rows = runs.iter().map(|run| {
        let design = run.design.clone().unwrap_or_default();
        let rollback = run.labels.get(ROLLBACK_TO).map(|to| match to.starts_with(REVISION) {
            true => format!("rollback to {to}"),
            false => format!("rollback to {to:.8}"),
        });
        let of_rollout = || run.labels.get("switchyard.dev/rollout").map(|id| format!("rollout {id:.8}"));
        let operation = rollback.or_else(of_rollout).unwrap_or_else(|| words(run.operation().as_str_name()));
        let operation = match (run.comparison, run.dry_run) {
            (true, _) => "diff".to_owned(),
            (false, true) => operation + " (dry run)",
            (false, false) => operation,
        };
        let cells = [
            run.run_id.clone(),
            time(run.started),
            operation,
            with_instance(if design.name.is_empty() { &design.id } else { &design.name }, &run.instance),
            some_of(&run.clusters, IN_CELL),
            if run.finished.is_some() { ending(run.verdict(), run.state()) } else { "in progress".into() },
        ];
        cells.into_iter().chain(has_callers.then(|| run.caller.clone()))
    });
    let head = ["run", "started", "operation", "name", "clusters", "result"];
    table(head.into_iter().chain(has_callers.then_some("caller")), rows)
}

pub(crate) fn time(time: Option<prost_types::Timestamp>) -> String {
    // The format has no room for other years.
    let time =
        time.filter(|it| (0..253_402_300_800).contains(&it.seconds)).and_then(|it| SystemTime::try_from(it).ok());
    time.map(|it| humantime::format_rfc3339_seconds(it).to_string()).unwrap_or_default()
}

pub(super) fn table(
    head: impl IntoIterator<Item = &'static str>,
    rows: impl Iterator<Item = impl IntoIterator<Item = String>>,
) -> String {
    let mut table = Table::new();
    table
        .load_style(NOTHING)
        .set_header(head.into_iter().map(str::to_uppercase).collect::<Vec<_>>())
        .add_rows(rows.map(|row| row.into_iter().map(|it| escape(&it)).collect::<Vec<_>>()));
    table.column_iter_mut().for_each(|column| _ = column.set_padding((0, 2)));
    let text = table.trim_fmt();
    let (head, body) = text.split_once('\n').unwrap_or((&text, ""));
    format!("{}\n{body}", paint(FAINT, head))
}
