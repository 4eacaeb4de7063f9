//! The dry run: what the deploy would do on every cluster.

use anyhow::bail;

use super::{
    ground::Asked,
    plan::refused,
    run::elapsed,
    screen::{Paint, Screen},
    wait::wait,
    world::World,
};
use switchyard_tests::client::{Client, PlanParts};

/// Executes a dry-run plan and prints the results for each component.
pub(crate) async fn show(
    world: &World,
    client: &Client,
    plan: PlanParts,
    screen: &mut Screen,
) -> anyhow::Result<()> {
    screen.heading("The dry run: what would happen on every cluster")?;
    let before = world.ground.asked()?;
    let running = async { client.execute(plan.clone(), Vec::new()).await?.finish().await };
    let outcome =
        wait(screen, "asking every cluster", running).await?.map_err(|status| refused(&status))?;

    screen.block(&switchyard_cli::output::text::changes(&plan.steps, &outcome.events))?;
    let proof = before
        .zip(world.ground.asked()?)
        .map(|(before, after)| nothing_changed(before, after))
        .transpose()?;
    let took = elapsed(&outcome);
    match proof {
        Some(proof) => {
            screen.done(format!("done in {took}; nothing was changed"))?;
            screen.line(format!("    {}", screen.paint(Paint::Faint, proof)))?;
        }
        // The audit logs of the user's own clusters are not available.
        None => screen.done(format!("done in {took}; every write was sent with dryRun=All"))?,
    }
    Ok(())
}

/// Checks that nothing was changed, by the audit logs of the clusters and the adapter's count of
/// calls.
fn nothing_changed(before: Asked, after: Asked) -> anyhow::Result<String> {
    let writes = after.writes - before.writes;
    let calls = after.calls - before.calls;
    if writes > 0 || calls > 0 {
        bail!("the dry run sent {writes} writes to clusters and {calls} calls to the adapter");
    }
    let tried = after.dry_runs - before.dry_runs;
    Ok(format!(
        "the audit logs show {tried} dry-run writes and no others; the adapter was not called"
    ))
}
