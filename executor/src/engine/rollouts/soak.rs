//! Watches a cluster until it has been healthy for the soak of its stage, or checks it once more. Records on the cluster that it has passed.

use std::{sync::Arc, time::Duration};

use switchyard_service::auth::Identity;
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument as _;

use super::task::Work;
use crate::{
    actions::{soak::Watch, status::Status},
    engine::{error::Error, intake::Accepted, preflight},
    kubernetes::{
        client::{self, access::Source},
        objects::{Cluster, lease::list::Recorded},
    },
    mask::OfDesign,
    plan::{Plan, Step},
    policy::{
        deployment::{
            Deployment,
            acknowledged::Call,
            objects::{self, Object, Objects},
        },
        resume::inherited,
    },
    rollout::{
        Purpose,
        outcome::{Left, Outcome, add_warning},
        soak::{CHECK_LIMIT, Ending, Patience, Seen, Soak},
        version::Version,
    },
};

/// Number of times that the progress of a soak is committed. An executor that is lost loses at most one of these parts.
const PARTS: u32 = 10;

/// What a soak needs of the cluster's plan. The plan itself is not kept, since a thousand clusters may soak at once.
struct Watched<'a> {
    work: &'a Work<'a>,
    caller: Option<Arc<Identity>>,
    deployment: Deployment,
    watch: Watch,
    /// Whether the plan has objects that stay, so that a check which finds none has not seen the deployment.
    has_objects: bool,
    source: Source,
    secrets: Arc<OfDesign>,
    patience: Patience,
    /// Kept from one check to the next, unless the check has failed.
    cluster: Option<Cluster>,
}

/// What a check has seen, or why the cluster cannot be read now.
type Check = Result<Seen, String>;

pub(super) async fn watch(work: &Work<'_>) -> Result<Outcome, Error> {
    let watched = Watched::new(work).await?;
    if work.purpose == Purpose::Recheck { recheck(watched).await } else { soak(watched).await }
}

/// Waits for one healthy check. Restarts since the soak do not count: a single one in days of waiting is no reason to go back.
async fn recheck(mut watched: Watched<'_>) -> Result<Outcome, Error> {
    let mut soak = Soak::new(Duration::ZERO, watched.patience, Duration::ZERO, None);
    let mut is_doubt_reported = false;
    loop {
        if let Some(outcome) = watched.check_for(&mut soak, "before the next stage").await? {
            return Ok(outcome);
        }
        let Some(why) = soak.doubt() else { return Ok(Outcome::Done) };
        if !is_doubt_reported {
            is_doubt_reported = watched.report_doubt(why).await;
        }
        sleep(soak.interval).await;
    }
}

async fn soak(mut watched: Watched<'_>) -> Result<Outcome, Error> {
    let work = watched.work;
    let duration = |duration: Option<prost_types::Duration>| Duration::try_from(duration.unwrap_or_default());
    let length = duration(work.settings.soak).unwrap_or_default();
    let soaked = duration(work.cluster.shown.soaked).unwrap_or_default();
    let mut soak = Soak::new(length, watched.patience, soaked, work.cluster.counters.clone());
    let mut reported = None;
    let mut is_doubt_reported = !work.cluster.shown.waits_for.is_empty();
    // A soak that goes on after a pause or in another executor keeps its warning.
    if soak.counters.is_some() {
        soak.warning.clone_from(&work.cluster.shown.warning);
        reported = Some(soaked);
    }
    loop {
        if let Some(outcome) = watched.check_for(&mut soak, "in the soak").await? {
            return Ok(outcome);
        }
        let is_healthy = soak.doubt().is_none();
        if is_healthy && soak.soaked >= length {
            if !work.settings.run_tests
                && let Err(why) = watched.record_passed().await
            {
                add_warning(&mut soak.warning, &not_recorded(&why));
            }
            soak.soaked = length;
            return Ok(watched.progress(&soak));
        }
        let has_progress = reported.is_none_or(|reported| soak.soaked >= reported + length / PARTS);
        let is_report_due = soak.counters.is_some() && (has_progress || (is_healthy && is_doubt_reported));
        if is_report_due && work.report("", watched.progress(&soak)).await.is_ok() {
            reported = Some(soak.soaked);
            is_doubt_reported = false;
        }
        if !is_doubt_reported && let Some(why) = soak.doubt() {
            is_doubt_reported = watched.report_doubt(why).await;
        }
        sleep(soak.interval).await;
    }
}

/// Records on the cluster that its revision has passed its tests. The error is a warning, since the cluster has passed all the same.
pub(super) async fn record_passed(work: &Work<'_>) -> Result<(), String> {
    let watched = Watched::new(work).await.map_err(|error| not_recorded(&error.to_string()))?;
    watched.record_passed().await.map_err(|why| not_recorded(&watched.mask(&why)))
}

fn not_recorded(why: &str) -> String {
    format!(
        "the cluster has not recorded that this version has passed, so a later rollback does not return to it unless you name its \
         revision or deploy it again: {why}"
    )
}

impl<'a> Watched<'a> {
    async fn new(work: &'a Work<'a>) -> Result<Self, Error> {
        let caller = work.caller().await?;
        let Accepted { plan, mut access, .. } = work.plan(Purpose::Soak).await?;
        let source = access.raw.remove(0);
        work.target.locate(work.engine, &source).await?;
        let checkpoints = work.history.counted(work.history.store.checkpoints(&work.cluster.deployed_by).await)?;
        let formers = inherited::formers_in(&checkpoints);
        // The status of an object may quote a password that this version has replaced.
        let secrets = Arc::new(OfDesign::new(plan.secrets()));
        for (step, former) in &formers {
            if plan.steps.get(*step).is_some_and(Step::is_secret) {
                secrets.add_former(&work.target.name, &serde_json::from_slice(former).unwrap_or_default());
            }
        }
        let recorded = recorded(&plan);
        Ok(Self {
            work,
            caller,
            deployment: recorded.deployment.clone(),
            watch: Watch::new(recorded, Version::new(&plan, &formers)),
            has_objects: plan.steps.iter().filter_map(Step::object).any(|object| object.head.kind != "Job"),
            source,
            secrets,
            patience: Patience { timeout: plan.time_on_cluster(), extension: plan.extension() },
            cluster: None,
        })
    }

    fn mask(&self, text: &str) -> String {
        self.secrets.secrets().mask(text)
    }

    fn progress(&self, soak: &Soak) -> Outcome {
        let counters = soak.counters.clone().unwrap_or_default();
        Outcome::Watched { soaked: soak.soaked, counters, warning: self.mask(&soak.warning) }
    }

    /// Reports whether the store has taken it.
    async fn report_doubt(&self, why: &str) -> bool {
        self.work.report("", Outcome::Waits(self.mask(why))).await.is_ok()
    }

    /// Has the soak judge one check. Returns the outcome if the cluster does not pass, whose cause begins with `when`.
    async fn check_for(&mut self, soak: &mut Soak, when: &str) -> Result<Option<Outcome>, Error> {
        let check = Box::pin(self.check()).instrument(unsampled()).await?;
        let cause = |why: String| format!("{when}, {}", self.mask(&why));
        Ok(match soak.take(check.as_ref(), Instant::now().into_std()) {
            Ok(()) => None,
            Err(Ending::Harm(why)) => Some(Outcome::Failed(cause(why), Left::Changed)),
            Err(Ending::Unknown(why)) => Some(Outcome::Unknown(cause(why), Left::Changed)),
        })
    }

    async fn check(&mut self) -> Result<Check, Error> {
        let cluster = match self.cluster.take() {
            Some(cluster) => cluster,
            None => match self.connect().await {
                Ok(cluster) => cluster,
                Err(error) => return Ok(Err(error.to_string())),
            },
        };
        let Ok(check) = timeout(CHECK_LIMIT * 2, self.read(&cluster)).await else {
            return Ok(Err("its API server does not respond".into()));
        };
        let check = check?;
        if check.is_ok() {
            self.cluster = Some(cluster);
        }
        Ok(check)
    }

    async fn record_passed(&self) -> Result<(), String> {
        let Some(locking) = &self.work.engine.locking else { return Ok(()) };
        let cluster = match &self.cluster {
            Some(cluster) => cluster,
            None => &self.connect().await.map_err(|error| error.to_string())?,
        };
        locking.verify(&self.deployment, &self.work.cluster.deployed_by, cluster).await
    }

    async fn connect(&self) -> Result<Cluster, client::Error> {
        let Work { engine, target, rollout, .. } = self.work;
        let connection =
            preflight::check(engine, (&target.name, &self.source), &rollout.key.id, self.caller.as_deref(), false)
                .await?;
        Ok(Cluster::new(connection.redacting(self.secrets.clone()), engine.rules.clone()))
    }

    async fn read(&mut self, cluster: &Cluster) -> Result<Check, Error> {
        let engine = self.work.engine;
        let deployment = &self.deployment;
        let deadline = Instant::now() + CHECK_LIMIT;
        let status = Status { cluster, budget: &engine.budget, fallback: &deployment.namespaces, deadline };
        let seen = self.watch.check(&status).await;
        // The record is read after the objects. If it still names a run of the rollout, the objects were of this version.
        if let Some(locking) = &engine.locking {
            let lookup = match locking.recorded(deployment, cluster).await {
                Ok(lookup) => lookup,
                Err(why) => return Ok(Err(why)),
            };
            match self.work.child(Vec::new()).check_lookup(&cluster.name, lookup) {
                Ok(_) => {}
                Err(Error::Unusable(clusters)) => return Ok(Err(clusters.into_iter().map(|(_, why)| why).collect())),
                Err(superseded) => return Err(superseded),
            }
        }
        if self.has_objects && seen.as_ref().is_ok_and(|seen| seen.objects.is_empty()) {
            return Ok(Err("none of its objects can be read".into()));
        }
        Ok(seen)
    }
}

/// Returns what a cluster records of a plan that has been deployed.
fn recorded(plan: &Plan) -> Recorded {
    let only_cluster = 0.into();
    // A Job has completed before the soak, so it is no harm if somebody cleans it up.
    let may_be_gone = |object: Object| Object { expires: object.expires || object.kind == "Job", ..object };
    let objects: Vec<_> = objects::of_plan(plan, only_cluster).into_iter().map(may_be_gone).collect();
    let mut deployment = Deployment { objects: Objects::pack(&objects), ..Deployment::of(plan) };
    // The run has succeeded, so its adapters have acknowledged whatever the cluster cannot show.
    deployment.acknowledged.note(plan.steps.iter().filter_map(|step| Call::of(step, true)));
    Recorded { deployment, kinds: plan.kinds_on(only_cluster).collect(), in_progress: false }
}

/// Returns a span whose children are not recorded. The requests of a long soak would fill the trace of its stage.
fn unsampled() -> tracing::Span {
    let span = tracing::info_span!("check");
    if let Some(parent) = switchyard_service::telemetry::traceparent_of(&tracing::Span::current()) {
        switchyard_service::telemetry::set_parent_from_plan(&span, &format!("{}00", &parent[..parent.len() - 2]));
    }
    span
}
