//! `cargo compare soak`: three executors on PostgreSQL work without a break, and two of them are
//! killed again and again.
//!
//! It fails if a run is lost, has a gap in its events, lacks its one summary or leaves the cluster
//! in a wrong state, or if the memory of the executor that is never killed grows.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, api::ListParams};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{
    ClusterAccess, ListRunsRequest, OnDisconnect, OnFailure, Operation, PlanRequest, RunInfo,
    RunOptions, Start, StoredPlan, Verdict, execute_request::Part, execute_response::Event,
};
use switchyard_tests::{
    client::{self, Client},
    fleet::{self, Fleet, KeyFile, Watcher},
    programs::Program,
    sandbox::{ControlPlane, Postgres},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tonic::Code;
use uuid::Uuid;

const CLUSTER: &str = "main";
const DESIGNS: usize = 4;
/// ConfigMaps of a design, in two chains.
const COMPONENTS: usize = 20;
/// Pause between two runs of a design.
const PAUSE: Duration = Duration::from_secs(1);
/// Seconds for which claims and Leases are relied on: less than the default, so that more runs fit
/// in. Only debug builds obey.
const TERM: u64 = 6;
/// Limit for the start of a run, which may have to wait for the Lease of a killed executor.
const START: Duration = Duration::from_secs(300);
/// Number of the executor that is never killed.
const SURVIVOR: usize = 0;

/// The flags of `cargo compare soak`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Args {
    /// Minutes during which runs are started.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=1440))]
    minutes: u64,
    /// Seed for the moments of the kills.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// What the callers share.
struct Callers {
    planner: String,
    balancer: String,
    access: ClusterAccess,
    objects: Api<ConfigMap>,
    /// Id of the run that started last.
    started: watch::Sender<String>,
    end: Instant,
}

/// For each run, the sequence number of the summary that its caller has seen.
type Seen = BTreeMap<String, u64>;

/// Runs the soak test and returns its report.
pub(crate) async fn run(args: &Args) -> anyhow::Result<String> {
    let postgres = Postgres::start().await?.context("the soak test needs PostgreSQL")?;
    let control_plane = ControlPlane::builder().cluster(CLUSTER).start().await?;
    let planner = Program::Planner.prepare().start().await?;
    let key = KeyFile::random()?;
    let mut fleet =
        Fleet::start(3, fleet::with_term(fleet::executor(&postgres.database().await?, &key), TERM))
            .await?;
    let survivor = fleet.member(SURVIVOR).process().id();
    let callers = Callers {
        planner: planner.url(),
        balancer: fleet.url(),
        access: client::kubeconfig(CLUSTER, control_plane.first().kubeconfig_admin().to_string()),
        objects: Api::namespaced(control_plane.first().client().await?, "default"),
        started: watch::Sender::default(),
        end: Instant::now() + Duration::from_secs(args.minutes * 60),
    };

    let (seen, kills, memory) = tokio::try_join!(
        try_join_all((0..DESIGNS).map(|_| callers.repeat())),
        kill(&mut fleet, &callers, args.seed),
        sample(survivor, callers.end),
    )?;

    let seen: Seen = seen.into_iter().flatten().collect();
    let stored = callers.list().await?;
    for run in &stored {
        let is_as_seen =
            run.finished.is_some() && seen.get(&run.run_id) == Some(&run.last_sequence);
        ensure!(
            is_as_seen,
            "its caller saw the summary as event {:?} of {run:?}",
            seen.get(&run.run_id)
        );
    }
    ensure!(
        stored.len() == seen.len(),
        "{} runs were started, and {} are stored",
        seen.len(),
        stored.len()
    );
    let taken_over = stored.iter().filter(|run| run.epoch > 1).count();
    let quarters = quarters(&memory);
    let report = format!(
        "{} runs in {} min, each with one summary and no gap; {kills} kills, {taken_over} runs \
         taken over\nmemory of the executor that was never killed, median of each quarter: {:.1?} \
         MiB\n",
        seen.len(),
        args.minutes,
        quarters
    );
    ensure!(taken_over > 0, "{report}no kill has hit a run: soak for longer");
    ensure!(is_flat(quarters), "{report}the memory grows");
    Ok(report)
}

impl Callers {
    /// Takes one design through its life, again and again until the end.
    async fn repeat(&self) -> anyhow::Result<Seen> {
        let design = Uuid::new_v4();
        let mut seen = Seen::new();
        let mut round = 0;
        while Instant::now() < self.end {
            let first = 2 * round;
            let second = 2 * round + 1;
            let mut run = async |parts, succeeds, version| {
                let (id, last) = self.execute(parts, succeeds).await?;
                self.check(design, version).await.with_context(|| format!("after run {id}"))?;
                seen.insert(id.clone(), last);
                sleep(PAUSE).await;
                anyhow::Ok(id)
            };
            let run_id =
                run(self.plan(request(design, first, false)).await?, true, Some(first)).await?;
            run(self.plan(request(design, second, false)).await?, true, Some(second)).await?;
            run(self.plan(request(design, first, true)).await?, false, Some(second)).await?;
            run(
                vec![Part::Stored(StoredPlan { run_id, ..StoredPlan::default() })],
                true,
                Some(first),
            )
            .await?;
            let undeploy = PlanRequest {
                operation: Operation::Undeploy.into(),
                ..request(design, first, false)
            };
            run(self.plan(undeploy).await?, true, None).await?;
            round += 1;
        }
        Ok(seen)
    }

    async fn connect(&self) -> anyhow::Result<Client> {
        Client::connect(&self.planner, &self.balancer).await
    }

    async fn plan(&self, request: PlanRequest) -> anyhow::Result<Vec<Part>> {
        Ok(Client::connect(&self.planner, &self.planner)
            .await?
            .plan(request)
            .await?
            .into_parts()
            .collect())
    }

    /// Starts a run and follows it to its summary. Returns its id and the summary's sequence
    /// number.
    async fn execute(&self, plan: Vec<Part>, succeeds: bool) -> anyhow::Result<(String, u64)> {
        let start = Start { request_id: Uuid::new_v4().to_string(), ..Start::default() };
        let parts = [vec![Part::Start(start), Part::Cluster(self.access.clone())], plan].concat();
        let id = timeout(START, self.start(parts)).await.context("a run did not start")??;
        self.started.send_replace(id.clone());
        let outcome = Watcher::new(&self.balancer, &id)?.finish().await?;
        let is_as_planned = (outcome.verdict() == Verdict::Succeeded) == succeeds;
        ensure!(is_as_planned, "run {id} has the wrong verdict: {:?}", outcome.summary);
        Ok((id, outcome.events.len() as u64))
    }

    /// Repeats Execute, each time on a new connection, until the run has started.
    async fn start(&self, parts: Vec<Part>) -> anyhow::Result<String> {
        loop {
            if let Ok(client) = self.connect().await {
                match async { client.open(parts.clone()).await?.next().await }.await {
                    Ok(first) => match first.and_then(|first| first.event) {
                        Some(Event::RunStarted(started)) => return Ok(started.run_id),
                        other => bail!("a run began with {other:?}"),
                    },
                    // Only errors of the transport have a source.
                    Err(status) if std::error::Error::source(&status).is_some() => {}
                    Err(status) if matches!(status.code(), Code::Unavailable | Code::Aborted) => {}
                    Err(status) => bail!("a run was refused: {status}"),
                }
            }
            sleep(PAUSE).await;
        }
    }

    /// Checks that the cluster has all objects of the design in this version, or none.
    async fn check(&self, design: Uuid, version: Option<u64>) -> anyhow::Result<()> {
        let objects = self
            .objects
            .list(&ListParams::default().labels(&format!("design.meshery.io/id={design}")))
            .await?;
        let found: Vec<_> =
            objects.into_iter().map(|object| object.data?.remove("version")).collect();
        let wanted =
            version.map_or_else(Vec::new, |version| vec![Some(version.to_string()); COMPONENTS]);
        ensure!(found == wanted, "the cluster has the versions {found:?} instead of {version:?}");
        Ok(())
    }

    async fn list(&self) -> anyhow::Result<Vec<RunInfo>> {
        let mut executor = self.connect().await?.executor();
        let mut runs = Vec::new();
        let mut page_token = String::new();
        loop {
            let page = executor
                .list_runs(ListRunsRequest { page_token, ..ListRunsRequest::default() })
                .await?
                .into_inner();
            runs.extend(page.runs);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                let ids: BTreeSet<_> = runs.iter().map(|run| &run.run_id).collect();
                ensure!(ids.len() == runs.len(), "a run is listed twice");
                return Ok(runs);
            }
        }
    }
}

/// Returns a request to deploy a version of a design. If it is `broken`, its last component fails
/// and all is rolled back.
fn request(design: Uuid, version: u64, broken: bool) -> PlanRequest {
    let name = |number: usize| format!("soak-{design}-{number}");
    let components = (0..COMPONENTS).map(|number| {
        let key = if broken && number + 1 == COMPONENTS { "not a key!" } else { "version" };
        json!({
            "id": Uuid::from_u128(number as u128 + 1).to_string(),
            "displayName": name(number),
            "component": {"version": "v1", "kind": "ConfigMap"},
            "modelReference": {"name": "kubernetes"},
            "metadata": {"dependsOn": Vec::from_iter(number.checked_sub(2).map(name))},
            "configuration": {
                "metadata": {"namespace": "default"},
                "data": {key: version.to_string()},
            },
        })
    });
    let document = json!({
        "id": design.to_string(),
        "name": "Soak",
        "schemaVersion": "designs.meshery.io/v1beta3",
        "components": Vec::from_iter(components),
    });
    let on_failure = if broken { OnFailure::RollBack } else { OnFailure::Continue };
    let options = RunOptions {
        on_disconnect: OnDisconnect::Continue.into(),
        on_failure: on_failure.into(),
        ..RunOptions::default()
    };
    PlanRequest { options: Some(options), ..client::deploy(document.to_string(), &[CLUSTER]) }
}

/// Every 5 to 20 s, kills the owner of a run shortly after its start, and replaces it. Returns the
/// number of kills.
async fn kill(fleet: &mut Fleet, callers: &Callers, seed: u64) -> anyhow::Result<u32> {
    let mut kills = 0;
    loop {
        let random = Sha256::digest(format!("{seed} {kills}"));
        let share = |byte: usize, most: Duration| most * u32::from(random[byte]) / 255;
        let victim = async {
            sleep(Duration::from_secs(5) + share(0, Duration::from_secs(15))).await;
            let mut started = callers.started.subscribe();
            loop {
                started.changed().await?;
                let id = started.borrow_and_update().clone();
                // A repeated call can return a run whose owner has been replaced, along with its
                // log.
                match timeout(PAUSE, fleet.owner(&id)).await {
                    Ok(Ok(owner)) if owner != SURVIVOR => return anyhow::Ok(owner),
                    _ => {}
                }
            }
        };
        let Ok(victim) = tokio::time::timeout_at(callers.end, victim).await else {
            return Ok(kills);
        };
        sleep(share(1, Duration::from_millis(100))).await;
        // An executor that has ended by itself must not be replaced unnoticed.
        for number in 0..3 {
            fleet.member(number).process().check_running()?;
        }
        fleet.restart(victim?).await?;
        kills += 1;
    }
}

/// Reads the memory of a process, in MiB, every second until the end. Pages of the program's file
/// are left out.
async fn sample(pid: u32, end: Instant) -> anyhow::Result<Vec<f64>> {
    let mut samples = Vec::new();
    while Instant::now() < end {
        sleep(Duration::from_secs(1)).await;
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        let kib: f64 = line
            .context("the executor that is never killed has ended")?
            .trim_end_matches("kB")
            .trim()
            .parse()?;
        samples.push(kib / 1024.0);
        if samples.len() % 60 == 0 {
            eprintln!("after {} min: {:.1} MiB", samples.len() / 60, kib / 1024.0);
        }
    }
    Ok(samples)
}

/// Returns the median of each quarter of the samples.
fn quarters(samples: &[f64]) -> [f64; 4] {
    std::array::from_fn(|quarter| {
        let mut part =
            samples[samples.len() * quarter / 4..samples.len() * (quarter + 1) / 4].to_vec();
        part.sort_by(f64::total_cmp);
        part.get(part.len() / 2).copied().unwrap_or(f64::NAN)
    })
}

/// The first quarter fills caches and pools. From the second to the last, the allocator may vary by
/// a tenth and 4 MiB.
fn is_flat([_, second, _, last]: [f64; 4]) -> bool {
    last <= second * 1.1 + 4.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_growth_is_told_from_warming_up_and_from_peaks() {
        let flat = |mib: fn(f64) -> f64| {
            is_flat(quarters(&Vec::from_iter((0..1200).map(|second| mib(second.into())))))
        };
        assert!(flat(|second| (10.0 + second / 5.0).min(50.0)));
        assert!(flat(|second| if second > 1100.0 { 200.0 } else { 50.0 }));
        assert!(!flat(|second| 50.0 + second / 50.0));
        assert!(!is_flat(quarters(&[])));
    }
}
