//! Watches a cluster until it has been healthy for the soak of its stage, or has failed. Records on the cluster that it has passed.

use std::{sync::Arc, time::Duration};

use switchyard_service::auth::Identity;
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument as _;

use super::task::Work;
use crate::{
    actions::status::Status,
    engine::{error::Error, intake::Accepted, preflight},
    kubernetes::{
        client::{self, access::Source},
        objects::{Cluster, lease::list::Recorded},
    },
    mask::OfDesign,
    policy::deployment::{
        Deployment,
        acknowledged::Call,
        objects::{self, Objects},
    },
    rollout::{
        Purpose,
        outcome::{Left, Outcome, add_warning},
        soak::{CHECK_LIMIT, Seen, Soak},
    },
};

/// Number of times that the progress of a soak is committed. An executor that is lost loses at most one of these parts.
const PARTS: u32 = 10;

/// What a soak needs of the cluster's plan. The plan itself is not kept, since a thousand clusters may soak at once.
struct Watched<'a> {
    work: &'a Work<'a>,
    caller: Option<Arc<Identity>>,
    recorded: Recorded,
    source: Source,
    secrets: Arc<OfDesign>,
    /// Time for which the cluster's health may be in doubt.
    timeout: Duration,
    /// Kept from one check to the next, unless the check has failed.
    cluster: Option<Cluster>,
}

/// What a check has seen, or why the cluster cannot be read now.
type Check = Result<Seen, String>;

pub(super) async fn watch(work: &Work<'_>) -> Result<Outcome, Error> {
    let mut watched = Watched::new(work).await?;
    let duration = |duration: Option<prost_types::Duration>| Duration::try_from(duration.unwrap_or_default());
    let length = duration(work.settings.soak).unwrap_or_default();
    let soaked = duration(work.cluster.shown.soaked).unwrap_or_default();
    let mut soak = Soak::new(length, watched.timeout, soaked, work.cluster.counters.clone());
    let mut reported = None;
    // A soak that goes on after a pause or in another executor keeps its warning.
    if soak.counters.is_some() {
        soak.warning.clone_from(&work.cluster.shown.warning);
        reported = Some(soaked);
    }
    loop {
        let check = Box::pin(watched.check()).instrument(unsampled()).await?;
        let mask = |text: &str| watched.secrets.secrets().mask(text);
        if let Err(why) = soak.take(check.as_ref(), Instant::now().into_std()) {
            return Ok(Outcome::Failed(format!("in the soak, {}", mask(&why)), Left::Changed));
        }
        if check.is_ok()
            && let Some(counters) = soak.counters.clone()
        {
            let has_passed = soak.soaked >= length;
            if has_passed
                && !work.settings.run_tests
                && let Err(why) = watched.record_passed().await
            {
                add_warning(&mut soak.warning, &not_recorded(&why));
            }
            let outcome = Outcome::Watched { soaked: soak.soaked.min(length), counters, warning: mask(&soak.warning) };
            if has_passed {
                return Ok(outcome);
            }
            let is_report_due = reported.is_none_or(|reported| soak.soaked >= reported + length / PARTS);
            if is_report_due && work.report("", outcome).await.is_ok() {
                reported = Some(soak.soaked);
            }
        }
        sleep(soak.interval).await;
    }
}

/// Records on the cluster that its revision has passed its tests. The error is a warning, since the cluster has passed all the same.
pub(super) async fn record_passed(work: &Work<'_>) -> Result<(), String> {
    let watched = Watched::new(work).await.map_err(|error| not_recorded(&error.to_string()))?;
    watched.record_passed().await.map_err(|why| not_recorded(&watched.secrets.secrets().mask(&why)))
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
        let watched = Self::of_plan(work, caller, work.plan(Purpose::Soak).await?);
        work.target.locate(work.engine, &watched.source).await?;
        Ok(watched)
    }

    fn of_plan(work: &'a Work<'a>, caller: Option<Arc<Identity>>, Accepted { plan, mut access, .. }: Accepted) -> Self {
        let only_cluster = 0.into();
        let objects = Objects::pack(&objects::of_plan(&plan, only_cluster));
        let mut deployment = Deployment { objects, ..Deployment::of(&plan) };
        // The run has succeeded, so its adapters have acknowledged whatever the cluster cannot show.
        deployment.acknowledged.note(plan.steps.iter().filter_map(|step| Call::of(step, true)));
        Self {
            work,
            caller,
            recorded: Recorded { deployment, kinds: plan.kinds_on(only_cluster).collect(), in_progress: false },
            source: access.raw.remove(0),
            secrets: Arc::new(OfDesign::new(plan.secrets())),
            timeout: plan.time_on_cluster(),
            cluster: None,
        }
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
        locking.verify(&self.recorded.deployment, &self.work.cluster.deployed_by, cluster).await
    }

    async fn connect(&self) -> Result<Cluster, client::Error> {
        let Work { engine, target, rollout, .. } = self.work;
        let connection =
            preflight::check(engine, (&target.name, &self.source), &rollout.key.id, self.caller.as_deref(), false)
                .await?;
        Ok(Cluster::new(connection.redacting(self.secrets.clone()), engine.rules.clone()))
    }

    async fn read(&self, cluster: &Cluster) -> Result<Check, Error> {
        let engine = self.work.engine;
        let deployment = &self.recorded.deployment;
        let deadline = Instant::now() + CHECK_LIMIT;
        let status = Status { cluster, budget: &engine.budget, fallback: &deployment.namespaces, deadline };
        let seen = status.for_soak(&self.recorded).await;
        // The record is read after the objects. If it still names a run of the rollout, the objects were of this version.
        if let Some(locking) = &engine.locking {
            match locking.recorded(deployment, cluster).await {
                Ok(record) => self.work.child(Vec::new()).check(record.as_ref())?,
                Err(why) => return Ok(Err(why)),
            }
        }
        Ok(seen)
    }
}

/// Returns a span whose children are not recorded. The requests of a long soak would fill the trace of its stage.
fn unsampled() -> tracing::Span {
    let span = tracing::info_span!("check");
    if let Some(parent) = switchyard_service::telemetry::traceparent_of(&tracing::Span::current()) {
        switchyard_service::telemetry::set_parent_from_plan(&span, &format!("{}00", &parent[..parent.len() - 2]));
    }
    span
}
