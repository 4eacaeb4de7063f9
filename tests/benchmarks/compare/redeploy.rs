//! The second day of a design: deployed again unchanged, with a change, as a dry run, and removed.
//! All times are compared with those of the baseline, which PATCHes the same number of existing
//! objects.

use std::{fmt::Write as _, path::Path, time::Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use switchyard_proto::v1;

use super::{
    IN_FLIGHT,
    contestant::Contestant,
    entrant::{Entrant, Place},
    samples::Spread,
    table::Table,
};
use switchyard_tests::{
    client::{self, Client},
    programs::Program,
    sandbox::{Cluster, ControlPlane, Folder, Metrics, Toolbox},
    usage,
    work::{Shape, Work},
};

/// Requests that are counted, by the verb in the API server's metrics.
const VERBS: [&str; 4] = ["LIST", "GET", "APPLY", "DELETE"];

/// Number of times that what changes nothing is done in a round. It takes so little time that a
/// single one would show little.
const REPEATS: usize = 5;

/// Id of the design. The baseline's objects carry the usual one, and would be listed too.
const DESIGN: &str = "3c0a2d18-9a0f-4d0c-8f55-0c6f2d7d51aa";

/// What is done with the design, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Act {
    Create,
    Unchanged,
    OneChanged,
    NewVersion,
    DryRunUnchanged,
    DryRunAllChanged,
    AllChanged,
    /// After one object was changed by hand.
    Compare,
    Undeploy,
}

impl Act {
    const ALL: [Self; 9] = [
        Self::Create,
        Self::Unchanged,
        Self::OneChanged,
        Self::NewVersion,
        Self::DryRunUnchanged,
        Self::DryRunAllChanged,
        Self::AllChanged,
        Self::Compare,
        Self::Undeploy,
    ];

    fn label(self) -> &'static str {
        match self {
            Self::Create => "first deployment",
            Self::Unchanged => "again, unchanged",
            Self::OneChanged => "one changed",
            Self::NewVersion => "new version without a change",
            Self::DryRunUnchanged => "dry run, unchanged",
            Self::DryRunAllChanged => "dry run, all changed",
            Self::AllChanged => "all changed",
            Self::Compare => "Compare, one changed by kubectl",
            Self::Undeploy => "undeploy",
        }
    }

    /// Returns how often it is done in a round.
    fn repeats(self) -> usize {
        if matches!(self, Self::Unchanged | Self::DryRunUnchanged) { REPEATS } else { 1 }
    }

    /// Returns the request for the planner. Designs keep the changes of earlier acts.
    fn request(self, work: &Work, cluster: &str) -> anyhow::Result<v1::PlanRequest> {
        let mut design: Value = serde_json::from_str(&work.design())?;
        design["id"] = DESIGN.into();
        let components =
            design["components"].as_array_mut().context("the design has no components")?;
        let is_after = |act: Self| self as usize >= act as usize;
        let changed = match self {
            Self::DryRunAllChanged | Self::AllChanged | Self::Compare | Self::Undeploy => {
                components.len()
            }
            _ if is_after(Self::OneChanged) => 1,
            _ => 0,
        };
        for component in components.iter_mut().take(changed) {
            component["configuration"]["data"]["text"] = "y".repeat(1024).into();
        }
        if is_after(Self::NewVersion) {
            design["version"] = "0.0.2".into();
        }
        let mut request = client::deploy(design.to_string(), &[cluster]);
        request.dry_run = matches!(self, Self::DryRunUnchanged | Self::DryRunAllChanged);
        if self == Self::Undeploy {
            request.operation = v1::Operation::Undeploy.into();
        }
        Ok(request)
    }

    /// Returns the expected number of targets with each change.
    fn expected(self, objects: usize) -> (v1::Change, usize) {
        match self {
            Self::Create => (v1::Change::Created, objects),
            Self::Unchanged | Self::NewVersion | Self::DryRunUnchanged => {
                (v1::Change::Unchanged, objects)
            }
            Self::OneChanged => (v1::Change::Configured, 1),
            Self::DryRunAllChanged => (v1::Change::Configured, objects - 1),
            Self::AllChanged => (v1::Change::Configured, objects - 1),
            // All but one are as requested.
            Self::Compare => (v1::Change::Unchanged, objects - 1),
            Self::Undeploy => (v1::Change::Removed, objects),
        }
    }
}

/// Figures of one act in one round.
#[derive(Debug, Clone, Copy, Default)]
struct Done {
    seconds: f64,
    /// Time of the baseline in the same round.
    baseline: f64,
    /// Time of a deployment without a change in the same round.
    unchanged: f64,
    requests: [u64; VERBS.len()],
    /// Peak memory of the executor, in bytes.
    peak: u64,
}

/// Measures everything with this number of objects and returns it as a table.
pub(super) async fn measure(
    objects: usize,
    rounds: usize,
    baseline: &Path,
) -> anyhow::Result<String> {
    let mut planner = Program::Planner.prepare().start().await?;
    let planner_pid = planner.process().id();
    let planner_url = planner.url();
    let tools = Toolbox::pinned(&[]).await?;
    let folder = Folder::new("redeploy")?;
    let control_plane = ControlPlane::builder().start().await?;
    let cluster = control_plane.first();
    let admin = cluster.client().await?;
    let kubeconfig = cluster.kubeconfig_admin().to_string();
    let place = Place {
        clusters: vec![(
            cluster.name().to_owned(),
            folder.write("kubeconfig", &kubeconfig)?,
            kubeconfig.clone(),
        )],
        baseline,
        in_flight: IN_FLIGHT,
        tools: &tools,
        jaeger: None,
        folder: &folder,
        planner: &planner_url,
        planner_pid,
    };
    let mut done = Act::ALL.map(|_| Vec::new());
    for round in 0..rounds {
        let work = Work { namespace: format!("floor-{round}"), objects, shape: Shape::Flat };
        work.prepare(&admin).await?;
        let mut entrant = Entrant::enter(Contestant::Floor, &place).await?;
        entrant.apply(&work, &place, false).await?;
        let mut baseline = Vec::new();
        let work_of_baseline = work;

        let work = Work { namespace: format!("redeploy-{round}"), objects, shape: Shape::Flat };
        work.prepare(&admin).await?;
        let mut executor = Program::Executor.prepare().start().await?;
        let pid = executor.process().id();
        let client = Client::connect(&planner_url, &executor.url()).await?;
        let mut in_round = Vec::new();
        for act in Act::ALL {
            // Beside each other, since the machine's speed changes.
            cluster.collect_garbage().await?;
            baseline.push(entrant.apply(&work_of_baseline, &place, true).await?.seconds);
            for _ in 0..act.repeats() {
                cluster.collect_garbage().await?;
                let before = requests(&cluster.metrics().await?);
                usage::forget_peak(pid);
                let seconds =
                    act.perform(&client, &work, cluster, &kubeconfig).await.context(act.label())?;
                let after = requests(&cluster.metrics().await?);
                let requests = std::array::from_fn(|verb| after[verb] - before[verb]);
                eprintln!(
                    "{objects} objects, round {}: {}: {seconds:.3} s",
                    round + 1,
                    act.label()
                );
                in_round.push((
                    act,
                    Done { seconds, requests, peak: usage::peak(pid), ..Done::default() },
                ));
            }
        }
        let median = |times: Vec<f64>| Spread::of(times).map_or(0.0, |spread| spread.median);
        let unchanged = in_round
            .iter()
            .filter(|(act, _)| *act == Act::Unchanged)
            .map(|(_, measured)| measured.seconds);
        let unchanged = median(unchanged.collect());
        let baseline = median(baseline);
        for (act, measured) in in_round {
            done[act as usize].push(Done { baseline, unchanged, ..measured });
        }
        executor.stop().await;
        entrant.stop().await;
        work_of_baseline.clear(&admin).await?;
    }
    planner.stop().await;
    Ok(text(&done, objects, rounds))
}

impl Act {
    /// Plans and executes, and returns the time. The result must be as expected.
    async fn perform(
        self,
        client: &Client,
        work: &Work,
        cluster: &Cluster,
        kubeconfig: &str,
    ) -> anyhow::Result<f64> {
        let request = self.request(work, cluster.name())?;
        let access = vec![client::kubeconfig(cluster.name(), kubeconfig)];
        if self == Self::Compare {
            edit(work, cluster).await.context("an object cannot be changed")?;
        }
        let began = Instant::now();
        let (outcome, verdict) = match self {
            Self::Compare => {
                let plan = client.plan(request).await?;
                (client.compare(plan, access).await?, v1::Verdict::Partial)
            }
            _ => (client.pipe(request, access).await?.finish().await?, v1::Verdict::Succeeded),
        };
        let seconds = began.elapsed().as_secs_f64();
        ensure!(
            outcome.verdict() == verdict,
            "the run ended otherwise: {:?}",
            outcome.summary.counts
        );
        let (change, expected) = self.expected(work.objects);
        let number = outcome.targets().filter(|target| target.change() == change).count();
        ensure!(number == expected, "{change:?}: {number} objects instead of {expected}");
        Ok(seconds)
    }
}

/// Changes the first object, as `kubectl edit` does.
async fn edit(work: &Work, cluster: &Cluster) -> anyhow::Result<()> {
    let design: Value = serde_json::from_str(&work.design())?;
    let name = design["components"][0]["displayName"]
        .as_str()
        .context("the first component has no name")?;
    let path = format!(
        "/api/v1/namespaces/{}/configmaps/{name}?fieldManager=kubectl-edit",
        work.namespace
    );
    let body = serde_json::json!({"data": {"text": "by hand"}}).to_string().into_bytes();
    let request = http::Request::patch(path)
        .header("content-type", "application/merge-patch+json")
        .body(body)?;
    cluster.client().await?.request::<Value>(request).await?;
    Ok(())
}

fn requests(metrics: &Metrics) -> [u64; VERBS.len()] {
    VERBS.map(|verb| metrics.requests(verb, "configmaps"))
}

fn text(done: &[Vec<Done>], objects: usize, rounds: usize) -> String {
    let mut table = Table::new(&[
        "Switchyard",
        "ms min·med·max",
        "objects over the floor's",
        "time over unchanged",
        "LIST",
        "GET",
        "PATCH",
        "DELETE",
        "peak MB",
    ]);
    for (act, done) in Act::ALL.into_iter().zip(done) {
        let spread = |figure: fn(&Done) -> f64| Spread::of(done.iter().map(figure));
        let median = |figure| spread(figure).map_or(0.0, |spread| spread.median);
        let times = spread(|measured| measured.seconds * 1e3);
        let mut row = vec![
            act.label().to_owned(),
            times.map_or("–".to_owned(), |spread| {
                format!("{:.0} · {:.0} · {:.0}", spread.least, spread.median, spread.most)
            }),
            format!("{:.2}", median(|measured| measured.baseline / measured.seconds)),
            format!("{:.2}", median(|measured| measured.seconds / measured.unchanged)),
        ];
        // Equal in all rounds, unless a list was repeated.
        row.extend((0..VERBS.len()).map(|verb| {
            done.iter()
                .map(|measured| measured.requests[verb])
                .max()
                .unwrap_or_default()
                .to_string()
        }));
        row.push(format!("{:.0}", median(|measured| measured.peak as f64 / 1e6)));
        table.row(row);
    }
    let mut out = String::new();
    writeln!(
        out,
        "### {objects} objects on the second day, {rounds} rounds\n\n{}",
        table.markdown()
    )
    .expect("a string grows as needed");
    out
}
