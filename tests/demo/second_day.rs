//! The same design again: a change that somebody made by hand, and a new version without one of the
//! components.

use std::collections::BTreeMap;

use anyhow::Context as _;
use serde_json::{Value, json};
use switchyard_proto::v1::{
    Evidence, LeftOver, PlanRequest, Prune, Route, Standing, execute_response::Event,
    target_result::Target,
};

use super::{
    design::Design,
    plan::refused,
    run::elapsed,
    screen::{Paint, Screen},
    wait::wait,
    world::World,
};
use switchyard_tests::{
    client::{Client, Outcome, TraceParent},
    sandbox::Cluster,
};

/// The Deployment that is scaled by hand, and its new number of replicas.
const SCALED: (&str, u32) = ("web", 5);
/// The component that the next version of the design does not have.
const DROPPED: &str = "summer-sale";

/// Shows what deploying again does. On the user's own clusters nothing is changed by hand, and
/// nothing is dropped.
pub(crate) async fn show(
    world: &World,
    design: &Design,
    client: &Client,
    request: PlanRequest,
    screen: &mut Screen,
) -> anyhow::Result<()> {
    screen.heading("The second day: the same design again")?;
    // In separate traces, so that the one shown later holds a single run.
    let client = &client.clone().traced(TraceParent::random());
    let Some(cluster) = world.ground.last_cluster() else {
        let outcome = run(client, request, "deploying it again", screen).await?;
        return Ok(screen.done(format!("deployed again: {}", counted(&outcome)))?);
    };

    scale(cluster).await?;
    let (name, replicas) = SCALED;
    screen.line(format!(
        "  somebody scales {name} to {replicas} on {}, with kubectl",
        cluster.name()
    ))?;
    let plan = client.plan(request.clone()).await.map_err(|status| refused(&status))?;
    let comparing = wait(screen, "comparing", client.compare(plan, Vec::new())).await?;
    let compared = comparing.map_err(|status| refused(&status))?;
    for target in compared.targets().filter(|target| target.standing() == Standing::Differs) {
        let message = target.error.as_ref().map_or("", |error| error.message.as_str());
        screen.line(format!("  {} {message}", screen.paint(Paint::Wary, "≠")))?;
    }
    screen.done(format!("compared in {}; nothing was changed", elapsed(&compared)))?;

    // kubectl owns the field now.
    let mut forced = request;
    forced.options.get_or_insert_default().force_conflicts = true;
    let outcome = run(client, forced.clone(), "deploying it again", screen).await?;
    screen.done(format!("deployed again: {}", counted(&outcome)))?;

    let mut next = PlanRequest { design: Some(design.without(DROPPED)?), ..forced };
    next.options.get_or_insert_default().set_prune(Prune::Delete);
    let outcome = run(client, next, "deploying the next version", screen).await?;
    let gone =
        left_overs(&outcome).filter(|left| left.error.is_none()).map(|left| left.cluster.as_str());
    let gone = gone.collect::<Vec<_>>().join(" and ");
    screen.done(format!(
        "deployed a version without {DROPPED}: {}; removed from {gone}",
        counted(&outcome)
    ))?;
    Ok(())
}

async fn run(
    client: &Client,
    request: PlanRequest,
    text: &str,
    screen: &mut Screen,
) -> anyhow::Result<Outcome> {
    let running = wait(screen, text, client.run(request, Vec::new())).await?;
    running.map_err(|status| refused(&status))
}

fn left_overs(outcome: &Outcome) -> impl Iterator<Item = &LeftOver> {
    outcome.events.iter().filter_map(|event| match &event.event {
        Some(Event::LeftOver(left_over)) => Some(left_over),
        _ => None,
    })
}

/// Changes the number of replicas the way `kubectl scale` does.
async fn scale(cluster: &Cluster) -> anyhow::Result<()> {
    let (name, replicas) = SCALED;
    let path =
        format!("/apis/apps/v1/namespaces/shop/deployments/{name}/scale?fieldManager=kubectl");
    let body = json!({"spec": {"replicas": replicas}}).to_string().into_bytes();
    let request = http::Request::patch(path)
        .header("content-type", "application/merge-patch+json")
        .body(body)?;
    cluster
        .client()
        .await?
        .request::<Value>(request)
        .await
        .context("failed to scale a Deployment")?;
    Ok(())
}

/// Returns the number of targets by result, and how long the run took.
fn counted(outcome: &Outcome) -> String {
    let mut counts: BTreeMap<String, u32> = BTreeMap::new();
    for result in &outcome.results {
        let is_check = |target| {
            result.route() == Route::Adapter && matches!(target, &Some(Target::Cluster(_)))
        };
        for target in result.targets.iter().filter(|target| !is_check(&target.target)) {
            let proven = if target.evidence() == Evidence::Listed { "proven " } else { "" };
            let change = target.change().as_str_name().trim_start_matches("CHANGE_").to_lowercase();
            let word = if target.error.is_some() { "not done" } else { &change };
            *counts.entry(format!("{proven}{word}")).or_default() += 1;
        }
    }
    let counts: Vec<String> =
        counts.iter().map(|(word, count)| format!("{count} {word}")).collect();
    format!("{}, in {}", counts.join(", "), elapsed(outcome))
}
