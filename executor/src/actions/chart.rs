//! Helm charts that components need, installed once per namespace and cluster.
//!
//! A chart never decides the outcome of a component: a failed installation is reported, and the
//! component is applied anyway. A release that Switchyard installed has a label that identifies the
//! chart. By that label it is found again without fetching the chart, and releases that somebody
//! else installed are never changed or removed.

mod fetch;
mod foreign;
mod identity;
mod install;
mod manifest;
mod release;
mod removal;
mod turn;
mod values;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use parking_lot::Mutex;
use switchyard_proto::v1::{self, Change};
use switchyard_service::{attributes as common, message::UserMessage};
use tokio::{
    sync::OnceCell,
    time::{Duration, Instant},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, Span, field::Empty};

use self::{fetch::Fetched, identity::ChartIdentity, values::ReleaseValues};
use super::{
    ClusterHandle, NeedDone, NeedFailed, Needs, PrerequisiteOutcome, ProgressReporter,
    context::Context,
    direct::DirectActions,
    shared_map::{self, SharedMap},
};
use crate::{
    clients::{
        addresses::Reach,
        helm::{Bounds, Helm, Places},
    },
    kubernetes::{
        locks::Locking,
        objects::{Cluster, contents::DefaultObjects},
    },
    mask::OfDesign,
    plan::{ClusterIx, Clusters, Plan, RunMode, StepIx, Target, UnitOutcome},
    policy::{
        deletion::DeletionState,
        responses::{Failure, Reason, classify},
        resume::ResumeState,
    },
    telemetry::{attributes, errors},
};

/// Time limit for the work on one chart on one cluster, unless the plan limits the time of a step.
/// It is helm's own default for hooks.
const BUDGET: Duration = Duration::from_secs(300);
/// Shortest wait that a message mentions.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// One chart in one namespace of one cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ChartKey {
    cluster: ClusterIx,
    /// May hold credentials.
    url: String,
    /// Empty if the URL names it.
    version: String,
    namespace: String,
}

type OnceMap<K, V> = SharedMap<K, OnceCell<V>>;

/// For each namespace that components want a chart in, one step for each distinct text of values.
type WantedReleases = BTreeMap<String, Vec<StepIx>>;

/// Installs and removes the charts of one run.
pub(crate) struct ChartInstaller {
    plan: Arc<Plan>,
    sites: Arc<Clusters<ClusterHandle>>,
    manner: &'static Manner,
    helm: Arc<Helm>,
    places: Places,
    /// The releases that components want, by cluster and chart.
    releases: BTreeMap<(ClusterIx, ChartIdentity), WantedReleases>,
    /// Steps that need a chart and have not been undeployed yet, by cluster and chart.
    left: Mutex<BTreeMap<(ClusterIx, ChartIdentity), BTreeSet<StepIx>>>,
    /// Charts that were fetched, by URL and version.
    fetched: OnceMap<(String, String), Result<Arc<Fetched>, Failure>>,
    /// Results that are the same for all units that need the chart.
    results: OnceMap<ChartKey, PrerequisiteOutcome>,
    secrets: Arc<OfDesign>,
    /// Objects that controllers create in every namespace.
    default_objects: Arc<DefaultObjects>,
    /// None if other executors are not excluded.
    locking: Option<Locking>,
    state: Arc<DeletionState>,
}

/// Work on one chart on one cluster.
#[derive(Clone, Copy)]
struct ChartTask<'a> {
    installer: &'a ChartInstaller,
    key: &'a ChartKey,
    cluster: &'a Cluster,
    kubeconfig: &'a str,
    bounds: Bounds<'a>,
    /// Values to put the chart with. None: helm keeps those that the release has.
    values: Option<&'a ReleaseValues<'a>>,
    /// Values that the release has, once they have been read.
    recorded: Option<&'a serde_json::Value>,
}

/// Whether the work on a chart may change anything on the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChartWorkMode {
    Look,
    /// Only one run at a time may do this: two would race for the chart's cluster-scoped objects.
    Change,
}

/// Flags for helm and wording of messages, for a run or for a dry run.
struct Manner {
    work: ChartWorkMode,
    /// Flags for every command that would change something.
    flags: &'static [&'static str],
    was: &'static str,
    was_not: &'static str,
    /// Reservation about a chart that was installed.
    caveat: &'static str,
    /// Note on a release that was removed.
    removed: &'static str,
}

const CARRY_OUT: Manner = Manner {
    work: ChartWorkMode::Change,
    flags: &[],
    was: "was",
    was_not: "was not",
    caveat: "",
    removed: "",
};
const DRY_RUN: Manner = Manner {
    work: ChartWorkMode::Look,
    flags: &["--dry-run=server", "--hide-secret"],
    was: "would be",
    was_not: "would not be",
    caveat: "; it was rendered, and its objects and hooks were not tried",
    removed: "it would be removed",
};

/// Result of the work on a chart. In a dry run, the expected one.
struct ChartResult {
    change: Change,
    release: String,
    note: UserMessage,
}

/// Failure of the work on a chart.
struct Failed {
    outcome: UnitOutcome,
    failure: Failure,
    release: String,
}

impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self { outcome: UnitOutcome::Failed, failure, release: String::new() }
    }
}

impl ChartKey {
    /// Returns the chart's URL for messages, without credentials.
    fn shown(&self) -> String {
        switchyard_proto::presentable(&self.url)
    }

    fn identity(&self) -> ChartIdentity {
        ChartIdentity::of(&self.url)
    }

    /// Refuses values that helm would not read as the URL of a chart and a namespace.
    fn check(&self) -> Result<(), Failure> {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        let url = self.shown().parse::<http::Uri>().unwrap_or_default();
        let what = if !self.url.starts_with("https://") && !self.url.starts_with("oci://") {
            "its URL must start with https:// or oci://".to_owned()
        } else if let Err(denied) = Reach::NoLinkLocal.check(url.host().unwrap_or_default()) {
            denied.to_string()
        } else if !identity::names_a_file(&self.url) {
            "its URL names no file".to_owned()
        } else if self.namespace.len() > 63
            || !self.namespace.chars().all(is_plain)
            || self.namespace.starts_with('-')
        {
            format!("`{}` is not the name of a namespace", self.namespace)
        } else {
            return Ok(());
        };
        Err(Failure::new(
            Reason::ChartRefused,
            format!("chart {} is refused: {what}", self.shown()),
        ))
    }
}

impl ChartTask<'_> {
    /// Returns the releases of this chart that components want on this cluster.
    fn wanted_releases(&self) -> Option<&WantedReleases> {
        self.installer.releases.get(&(self.key.cluster, self.key.identity()))
    }
}

impl ChartInstaller {
    /// Returns the charts of a run, with the results that its earlier owners have recorded. Does no
    /// work yet.
    pub(crate) fn new(
        direct: &DirectActions,
        (helm, caller): (Arc<Helm>, &str),
        locking: Option<Locking>,
    ) -> Self {
        let Context { plan, sites, secrets, default_objects, state, earlier, .. } = &direct.cx;
        let mut left = BTreeMap::<_, BTreeSet<_>>::new();
        let mut releases = BTreeMap::<_, WantedReleases>::new();
        let values_of = |step: StepIx| plan.steps[step].chart.as_ref().map(|chart| &chart.values);
        for (ix, step) in plan.steps.iter_enumerated() {
            for target in plan.targets(step) {
                for key in keys(plan, ix, target) {
                    let chart = (key.cluster, key.identity());
                    let of_chart = releases.entry(chart.clone()).or_default();
                    let known = of_chart.entry(key.namespace).or_default();
                    if known.iter().all(|&other| values_of(other) != values_of(ix)) {
                        known.push(ix);
                    }
                    left.entry(chart).or_default().insert(ix);
                }
            }
        }
        let charts = Self {
            places: helm.places(caller, sites.len()),
            manner: match plan.mode() {
                RunMode::Execute => &CARRY_OUT,
                RunMode::DryRun => &DRY_RUN,
            },
            releases,
            left: Mutex::new(left),
            fetched: Mutex::default(),
            results: Mutex::default(),
            plan: plan.clone(),
            sites: sites.clone(),
            secrets: secrets.clone(),
            default_objects: default_objects.clone(),
            state: state.clone(),
            helm,
            locking,
        };
        charts.resume(earlier);
        charts
    }

    /// Takes over the results that earlier owners of the run have recorded, so that their work is
    /// not repeated.
    fn resume(&self, earlier: &ResumeState) {
        for (&(step, target), results) in &earlier.charts {
            let needs = results
                .iter()
                .filter_map(|result| PrerequisiteOutcome::recorded(&self.plan, result));
            for (key, need) in keys(&self.plan, step, target).iter().zip(needs) {
                if self.plan.undeploys() {
                    self.without(key, step);
                }
                shared_map::entry(&self.results, key.clone()).set(need).ok();
            }
        }
    }

    /// Installs what a unit needs, on each cluster that it acts on.
    pub(crate) async fn prepare(
        &self,
        step: StepIx,
        target: Target,
        stop: &CancellationToken,
    ) -> Needs {
        let keys = keys(&self.plan, step, target);
        join_all(keys.iter().map(|key| async {
            let cell = shared_map::entry(&self.results, key.clone());
            let work = self.manner.work;
            cell.get_or_init(|| self.work_on(key, stop, work, async |task| task.install().await))
                .await
                .clone()
        }))
        .await
    }

    /// Removes what a removed unit needed, if nothing else needs it.
    pub(crate) async fn clear_up(&self, progress: &ProgressReporter) -> Needs {
        if !self.plan.undeploys() {
            return Vec::new();
        }
        // The removal of the component itself is already proven. What follows ignores a
        // cancellation, because nobody would notice a release that is half removed.
        let stop = CancellationToken::new();
        let keys = keys(&self.plan, progress.step, progress.target);
        if !keys.is_empty() {
            progress.written();
        }
        join_all(keys.iter().map(|key| async {
            let others = self.without(key, progress.step);
            let removes = self.plan.options.remove_dependencies && others.is_empty();
            let work = if removes { self.manner.work } else { ChartWorkMode::Look };
            let leave_or_remove =
                || self.work_on(key, &stop, work, async |task| task.leave_or_remove(&others).await);
            if self.plan.options.remove_dependencies {
                leave_or_remove().await
            } else {
                shared_map::entry(&self.results, key.clone())
                    .get_or_init(leave_or_remove)
                    .await
                    .clone()
            }
        }))
        .await
    }

    /// Records that a step no longer needs the chart, unless its object is kept. Returns the
    /// components that still do, in any namespace.
    fn without(&self, key: &ChartKey, step: StepIx) -> Vec<&str> {
        let mut left = self.left.lock();
        let left = left.entry((key.cluster, key.identity())).or_default();
        if !self.state.stays(step, key.cluster) {
            left.remove(&step);
        }
        left.iter().map(|step| self.plan.steps[*step].component.name.as_str()).collect()
    }

    /// Does `work` on one chart on one cluster, and reports the result.
    async fn work_on(
        &self,
        key: &ChartKey,
        stop: &CancellationToken,
        kind: ChartWorkMode,
        work: impl AsyncFnOnce(&ChartTask<'_>) -> Result<ChartResult, Failed>,
    ) -> PrerequisiteOutcome {
        let cluster = &self.sites[key.cluster].cluster;
        let span = span(key, cluster);
        let (result, call) =
            errors::with_last_call(self.in_turn(key, stop, kind, work).instrument(span.clone()))
                .await;
        let (release, result) = match result {
            Ok(ChartResult { change, release, note }) => {
                span.record(attributes::RELEASE, &release)
                    .record(attributes::CHART_NOTE, &note.text);
                (release, Ok(NeedDone { change, note }))
            }
            Err(Failed { outcome, failure, release }) => {
                tracing::warn!(
                    { attributes::CLUSTER } = cluster.name,
                    chart = key.shown(),
                    reason = failure.reason.as_str(),
                    message = failure.message.text,
                    "the work on a component's chart failed"
                );
                span.record(attributes::RELEASE, &release)
                    .record(attributes::CHART_NOTE, &failure.message.text);
                span.record(common::ERROR_TYPE, failure.reason.as_str());
                call.iter().chain([&span]).for_each(|span| errors::mark(span, &failure.message));
                (release, Err(NeedFailed { outcome, failure }))
            }
        };
        PrerequisiteOutcome {
            cluster: key.cluster,
            namespace: key.namespace.clone(),
            release,
            result,
        }
    }

    /// Waits in line and then does the work. The time limit only begins then, so that charts which
    /// never finish do not use up the time of the charts behind them.
    async fn in_turn(
        &self,
        key: &ChartKey,
        stop: &CancellationToken,
        kind: ChartWorkMode,
        work: impl AsyncFnOnce(&ChartTask<'_>) -> Result<ChartResult, Failed>,
    ) -> Result<ChartResult, Failed> {
        key.check()?;
        let ClusterHandle { cluster, .. } = &self.sites[key.cluster];
        let asked = Instant::now();
        let budget = self.plan.step_timeout().unwrap_or(BUDGET);
        let turn = async {
            let alone = match kind {
                ChartWorkMode::Look => None,
                ChartWorkMode::Change => Some(self.alone(key, cluster, asked + budget).await?),
            };
            let place = self.places.take(key.cluster).await;
            // After the wait, during which a credential may expire.
            let kubeconfig = cluster
                .cluster_config()
                .kubeconfig(crate::kubernetes::client::access::KubeconfigRecipient::Helm)
                .await
                .map_err(|why| {
                    Failure::new(
                        Reason::ChartFailed,
                        format!("helm cannot access cluster {}: {why}", cluster.name),
                    )
                })?;
            Ok(((alone, place), kubeconfig))
        };
        let stopped = || {
            let text =
                format!("the run was stopped before the work on chart {} began", key.shown());
            Err(Failure::new(Reason::Cancelled, text))
        };
        let (_turn, kubeconfig) = stop.run_until_cancelled(turn).await.unwrap_or_else(stopped)?;
        if !cluster.may_be_written() {
            return Err(Failure::new(Reason::Cancelled, classify::lock_lost(&cluster.name)).into());
        }
        let waited = asked.elapsed();
        let bounds = Bounds { deadline: Instant::now() + budget, stop };
        let task = ChartTask {
            installer: self,
            key,
            cluster,
            kubeconfig: &kubeconfig,
            bounds,
            values: None,
            recorded: None,
        };
        work(&task).await.map_err(|mut failed| {
            if waited >= LONG_WAIT {
                failed.failure.message.push(format!("; it had waited in line for {waited:.1?}"));
            }
            failed
        })
    }

    /// Fetches and checks the chart, once per run.
    async fn fetch(&self, key: &ChartKey, bounds: Bounds<'_>) -> Result<Arc<Fetched>, Failed> {
        let cell = shared_map::entry(&self.fetched, (key.url.clone(), key.version.clone()));
        let fetched = cell
            .get_or_init(|| async { fetch::fetch(&self.helm, key, bounds).await.map(Arc::new) });
        Ok(fetched.await.clone()?)
    }
}

/// Returns the span for the work on a chart on a cluster, below that of the step that asked first.
fn span(key: &ChartKey, cluster: &Cluster) -> Span {
    tracing::info_span!(
        "chart",
        { common::OTEL_NAME } = format_args!("chart {} on {}", key.identity().name, cluster.name),
        { common::OTEL_STATUS_CODE } = Empty,
        { common::OTEL_STATUS_DESCRIPTION } = Empty,
        { common::ERROR_TYPE } = Empty,
        { attributes::CHART } = key.shown(),
        { attributes::NAMESPACE } = attributes::non_empty(&key.namespace),
        { attributes::CLUSTER } = cluster.name,
        { attributes::RELEASE } = Empty,
        { attributes::CHART_NOTE } = Empty,
    )
}

/// Returns the charts that a unit needs, one for each cluster that it acts on.
fn keys(plan: &Plan, ix: StepIx, target: Target) -> Vec<ChartKey> {
    let step = &plan.steps[ix];
    let Some(v1::Chart { url, version, namespace, .. }) = &step.chart else { return Vec::new() };
    let key = |&cluster| {
        let of_component = step.object_on(cluster).map(|object| plan.namespace_of(object));
        let namespace = if namespace.is_empty() {
            of_component.unwrap_or(&plan.options.default_namespace)
        } else {
            namespace
        };
        ChartKey {
            cluster,
            url: url.clone(),
            version: version.clone(),
            namespace: namespace.to_owned(),
        }
    };
    plan.clusters_of(ix, &target).iter().map(key).collect()
}
