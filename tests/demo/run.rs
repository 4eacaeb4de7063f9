//! A run and its summary, as the `switchyard` command shows them.

use anyhow::bail;
use switchyard_cli::output::{self, Live, text};
use switchyard_proto::v1::{ExecuteResponse, Verdict};

use super::{plan::refused, screen::Screen, wait::rounded};
use switchyard_tests::client::{Client, Outcome, PlanParts};

/// Executes the plan and prints each result as it arrives.
pub(crate) async fn show(
    heading: &str,
    client: &Client,
    plan: PlanParts,
    screen: &mut Screen,
) -> anyhow::Result<Outcome> {
    screen.heading(heading)?;
    let output = output::Screen::new();
    let mut live = Live::new(&plan.steps, &output);
    let mut execution =
        client.execute(plan, Vec::new()).await.map_err(|status| refused(&status))?;
    while let Some(event) = execution.next().await.map_err(|status| refused(&status))? {
        live.show(event);
    }
    let mut outcome = Outcome::default();
    live.finish().into_iter().for_each(|event| outcome.take(event));
    if !outcome.summary.complete {
        bail!("the executor's stream ended without a summary");
    }
    Ok(outcome)
}

pub(crate) fn summary(
    heading: &str,
    plan: &PlanParts,
    events: &[ExecuteResponse],
    screen: &mut Screen,
) -> anyhow::Result<()> {
    screen.heading(heading)?;
    Ok(screen.block(text::summary(&plan.steps, events).trim_start())?)
}

/// Returns how long a run took.
pub(crate) fn elapsed(outcome: &Outcome) -> String {
    rounded(outcome.summary.elapsed.and_then(|elapsed| elapsed.try_into().ok()).unwrap_or_default())
}

/// Returns a verdict as one lowercase word.
pub(crate) fn verdict_word(verdict: Verdict) -> String {
    verdict.as_str_name().trim_start_matches("VERDICT_").to_lowercase()
}
