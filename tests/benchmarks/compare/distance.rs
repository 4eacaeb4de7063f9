//! Time to finish by distance of the API server. The baseline takes the bound of writes in flight
//! that a sweep finds best for the distance; Switchyard has to find it.

use std::{fmt::Write as _, net::SocketAddr, path::Path, time::Duration};

use anyhow::Context as _;

use super::{
    contestant::Contestant,
    entrant::{Entrant, Place},
    null::{self, NullServers},
    samples::Spread,
    table::Table,
};
use switchyard_tests::{
    programs::Program,
    sandbox::{Cluster, ControlPlane, Folder, Toolbox},
    work::{Shape, Work},
};

/// Times to the API server and back, in milliseconds.
const AWAY: [u64; 3] = [1, 20, 100];
/// Number of components. The time for a single one shows what a run costs once.
const COMPONENTS: usize = 5000;
/// Numbers of writes in flight that the baseline tries.
const BOUNDS: [usize; 9] = [64, 96, 128, 192, 256, 384, 512, 768, 1000];

/// Figures of one server at one distance. Times are in seconds.
#[derive(Debug)]
struct Row {
    server: &'static str,
    away: u64,
    /// Best bound of the baseline.
    bound: usize,
    /// Times of the baseline and of Switchyard in each round, for one component and for all.
    baseline: Vec<[f64; 2]>,
    switchyard: Vec<[f64; 2]>,
}

/// Measures everything and returns it as a table.
pub(super) async fn measure(rounds: usize, baseline: &Path) -> anyhow::Result<String> {
    let mut planner = Program::Planner.prepare().start().await?;
    let planner_pid = planner.process().id();
    let planner_url = planner.url();
    let tools = Toolbox::pinned(&[]).await?;
    let folder = Folder::new("distance")?;
    let null = NullServers::start()?;
    let control_plane = ControlPlane::builder().start().await?;
    let cluster = control_plane.first();
    let near = SocketAddr::from(([127, 0, 0, 1], cluster.port()));
    let mut rows = Vec::new();
    for away in AWAY {
        let distance = Duration::from_millis(away);
        for (server, cluster) in [("null-server", None), ("api-server", Some(cluster))] {
            let kubeconfig = match cluster {
                None => null.kubeconfig(server, null::relay(null.address(), distance)?),
                Some(cluster) => {
                    let relay = null::relay(near, distance)?.to_string();
                    cluster.kubeconfig_admin().to_string().replace(&near.to_string(), &relay)
                }
            };
            let mut place = Place {
                clusters: vec![(
                    server.to_owned(),
                    folder.write("kubeconfig", &kubeconfig)?,
                    kubeconfig,
                )],
                baseline,
                in_flight: BOUNDS[0],
                tools: &tools,
                jaeger: None,
                folder: &folder,
                planner: &planner_url,
                planner_pid,
            };
            let mut best = f64::INFINITY;
            let mut bound = BOUNDS[0];
            for in_flight in BOUNDS {
                place.in_flight = in_flight;
                let seconds = time(Contestant::Floor, COMPONENTS, cluster, &place, "sweep").await?;
                eprintln!(
                    "{server} {away} ms away: floor with {in_flight} in flight: {seconds:.2} s"
                );
                if seconds < best {
                    best = seconds;
                    bound = in_flight;
                }
            }
            place.in_flight = bound;
            let mut row = Row { server, away, bound, baseline: Vec::new(), switchyard: Vec::new() };
            for round in 0..rounds {
                let both = [
                    (Contestant::Floor, &mut row.baseline),
                    (Contestant::Switchyard, &mut row.switchyard),
                ];
                for (who, times) in super::scaling::turned(both, round) {
                    let one = time(who, 1, cluster, &place, "one").await?;
                    let all = time(who, COMPONENTS, cluster, &place, "all").await?;
                    eprintln!(
                        "{server} {away} ms away, round {}: {who}: {one:.2} and {all:.2} s",
                        round + 1
                    );
                    times.push([one, all]);
                }
            }
            rows.push(row);
        }
    }
    planner.stop().await;
    Ok(text(&rows, rounds))
}

/// Applies objects once, and returns the time. In a real cluster they are checked and removed.
async fn time(
    who: Contestant,
    objects: usize,
    cluster: Option<&Cluster>,
    place: &Place<'_>,
    what: &str,
) -> anyhow::Result<f64> {
    let id = uuid::Uuid::new_v4().simple();
    let work = Work { namespace: format!("{what}-{id}"), objects, shape: Shape::Flat };
    if let Some(cluster) = cluster {
        work.prepare(&cluster.client().await?).await?;
        cluster.collect_garbage().await?;
    }
    let mut entrant = Entrant::enter(who, place).await?;
    let spent =
        entrant.apply(&work, place, false).await.with_context(|| format!("{who} failed"))?;
    entrant.stop().await;
    if let Some(cluster) = cluster {
        let admin = cluster.client().await?;
        work.verify(&admin).await?;
        work.clear(&admin).await?;
    }
    Ok(spent.seconds)
}

fn text(rows: &[Row], rounds: usize) -> String {
    let mut table = Table::new(&[
        "server",
        "ms away",
        "best bound",
        "floor, one",
        "Switchyard, one",
        "floor, all",
        "Switchyard, all",
        "of floor",
        "without what one takes",
    ]);
    for Row { server, away, bound, baseline, switchyard } in rows {
        let time = |times: &[[f64; 2]], index: usize| {
            Spread::of(times.iter().map(|pair| pair[index]))
                .map_or("–".to_owned(), |spread| format!("{:.2}", spread.median))
        };
        let ratio = |figure: fn(&[f64; 2]) -> f64| {
            let ratios = baseline
                .iter()
                .zip(switchyard)
                .map(|(baseline, ours)| figure(baseline) / figure(ours));
            Spread::of(ratios).map_or("–".to_owned(), |spread| format!("{:.2}", spread.median))
        };
        table.row([
            (*server).to_owned(),
            away.to_string(),
            bound.to_string(),
            time(baseline, 0),
            time(switchyard, 0),
            time(baseline, 1),
            time(switchyard, 1),
            ratio(|[_, all]| *all),
            ratio(|[one, all]| all - one),
        ]);
    }
    let mut out = String::new();
    writeln!(
        out,
        "### {COMPONENTS} components by distance, {rounds} rounds, medians in seconds\n\n{}",
        table.markdown()
    )
    .expect("a string grows as needed");
    out
}
