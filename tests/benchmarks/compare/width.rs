//! Many clusters in one run. Their API servers answer at once and store nothing, so the figures are
//! those of the client.

use std::{fmt::Write as _, path::Path};

use anyhow::Context as _;

use super::{
    contestant::Contestant,
    entrant::{Entrant, Place, Spent},
    null::NullServers,
    samples::Spread,
    table::Table,
};
use switchyard_tests::{
    programs::Program,
    sandbox::{Folder, Toolbox},
    work::{Shape, Work},
};

/// Numbers of clusters.
const CLUSTERS: [usize; 4] = [1, 10, 100, 1000];
/// Number of components on each.
const EACH: usize = 100;
/// Number of writes that the baseline has in flight on each.
const IN_FLIGHT: usize = 64;

/// Measures everything and returns it as a table.
pub(super) async fn measure(rounds: usize, baseline: &Path) -> anyhow::Result<String> {
    let mut planner = Program::Planner.prepare().start().await?;
    let planner_pid = planner.process().id();
    let planner_url = planner.url();
    let tools = Toolbox::pinned(&[]).await?;
    let folder = Folder::new("width")?;
    let null = NullServers::start()?;
    let mut clusters = Vec::new();
    for number in 0..CLUSTERS.into_iter().max().unwrap_or_default() {
        let name = format!("c{number}");
        let kubeconfig = null.kubeconfig(&name, null.address());
        clusters.push((name.clone(), folder.write(&name, &kubeconfig)?, kubeconfig));
    }
    let mut table = Table::new(&[
        "clusters",
        "floor writes/s",
        "Switchyard writes/s",
        "of floor",
        "floor CPU µs/write",
        "Switchyard CPU µs/write",
        "MB per cluster",
    ]);
    for number in CLUSTERS {
        let place = Place {
            clusters: clusters[..number].to_vec(),
            baseline,
            in_flight: IN_FLIGHT,
            tools: &tools,
            jaeger: None,
            folder: &folder,
            planner: &planner_url,
            planner_pid,
        };
        let mut spent = [Vec::new(), Vec::new()];
        let work = Work { namespace: "width".to_owned(), objects: EACH, shape: Shape::Flat };
        for round in 0..rounds {
            for (index, who) in
                super::scaling::turned([(0, Contestant::Floor), (1, Contestant::Switchyard)], round)
            {
                let mut entrant = Entrant::enter(who, &place).await?;
                let cost = entrant
                    .apply(&work, &place, false)
                    .await
                    .with_context(|| format!("{who} failed"))?;
                entrant.stop().await;
                eprintln!("{number} clusters, round {}: {who}: {:.2} s", round + 1, cost.seconds);
                spent[index].push(cost);
            }
        }
        let [baseline, ours] = &spent;
        let writes = (number * EACH) as f64;
        let median = |spent: &[Spent], figure: &dyn Fn(&Spent) -> f64, digits: usize| {
            let spread = Spread::of(spent.iter().map(figure));
            spread.map_or("–".to_owned(), |spread| format!("{:.digits$}", spread.median))
        };
        let rate = |spent: &Spent| writes / spent.seconds;
        let cpu = |spent: &Spent| spent.cpu.as_secs_f64() * 1e6 / writes;
        let ratios =
            baseline.iter().zip(ours).map(|(baseline, ours)| baseline.seconds / ours.seconds);
        table.row([
            number.to_string(),
            median(baseline, &rate, 0),
            median(ours, &rate, 0),
            Spread::of(ratios).map_or("–".to_owned(), |spread| format!("{:.2}", spread.median)),
            median(baseline, &cpu, 0),
            median(ours, &cpu, 0),
            median(
                ours,
                &|cost| cost.peak.saturating_sub(cost.idle) as f64 / 1e6 / number as f64,
                2,
            ),
        ]);
    }
    planner.stop().await;
    let mut out = String::new();
    writeln!(
        out,
        "### {EACH} components on each cluster, {rounds} rounds, medians\n\n{}",
        table.markdown()
    )
    .expect("a string grows as needed");
    Ok(out)
}
