//! The plan, as the `switchyard` command shows it.

use std::io;

use switchyard_cli::output::text;
use tonic::Status;

use super::screen::{Paint, Screen};
use switchyard_tests::client::PlanParts;

/// Prints the plan.
pub(crate) fn show(plan: &PlanParts, screen: &mut Screen) -> io::Result<()> {
    let PlanParts { header, steps, .. } = plan;
    screen.heading("The plan")?;
    screen.block(&text::plan(header, steps))?;
    for warning in &header.warnings {
        screen.line(format!(
            "  {} {}: {}",
            screen.paint(Paint::Wary, "warning"),
            warning.field,
            warning.message
        ))?;
    }
    let note = "A step starts as soon as everything it depends on is on every cluster.\nIn \
                brackets: undeclared order. An object comes after its namespace, its CRD and what \
                it uses.";
    note.lines().try_for_each(|line| screen.line(format!("  {}", screen.paint(Paint::Faint, line))))
}

/// Turns a refusal into an error with all of its details.
pub(crate) fn refused(status: &Status) -> anyhow::Error {
    anyhow::anyhow!(text::refusal(status))
}
