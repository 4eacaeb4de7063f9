//! Watches a cluster until it has been healthy for the soak of its stage, or has failed.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument as _;

use super::task::Work;
use crate::{
    actions::status::Status,
    engine::{error::Error, intake::Accepted, preflight},
    kubernetes::objects::{Cluster, lease::list::Recorded},
    mask::OfDesign,
    policy::deployment::{
        Deployment,
        objects::{self, Objects},
    },
    rollout::{
        outcome::{Left, Outcome},
        soak::{CHECK_LIMIT, Seen, Soak},
    },
};

/// Number of times that the progress of a soak is committed. An executor that is lost loses at most one of these parts.
const PARTS: u32 = 10;

pub(super) async fn watch(work: &Work<'_>) -> Result<Outcome, Error> {
    let (engine, caller) = (work.engine, work.caller().await?);
    // The plan is not kept, since a thousand clusters may soak at once.
    let (recorded, source, secrets, patience) = {
        let Accepted { plan, mut access, .. } = work.plan().await?;
        let deployment =
            Deployment { objects: Objects::pack(&objects::of_plan(&plan, 0.into())), ..Deployment::of(&plan) };
        let recorded = Recorded { deployment, kinds: plan.kinds_on(0.into()).collect(), in_progress: false };
        (recorded, access.raw.remove(0), Arc::new(OfDesign::new(plan.secrets())), plan.time_on_cluster())
    };
    work.target.locate(engine, &source).await?;
    let [length, soaked] = [work.settings.soak, work.cluster.shown.soaked]
        .map(|it| Duration::try_from(it.unwrap_or_default()).unwrap_or_default());
    let mut soak = Soak::new(length, patience, soaked, work.cluster.counters.clone());
    // A soak that goes on after a pause or in another executor keeps its warning.
    if soak.counters.is_some() {
        soak.warning.clone_from(&work.cluster.shown.warning);
    }
    let (mut reported, mut connected) = (soak.counters.as_ref().map(|_| soaked), None);
    loop {
        let checking = async {
            let cluster = match connected.take() {
                Some(cluster) => cluster,
                None => match preflight::check(
                    engine,
                    (&work.target.name, &source),
                    &work.rollout.key.id,
                    caller.as_deref(),
                    false,
                )
                .await
                {
                    Ok(connection) => Cluster::new(connection.redacting(secrets.clone()), engine.rules.clone()),
                    Err(error) => return Ok(Err(error.to_string())),
                },
            };
            let seen = timeout(CHECK_LIMIT * 2, check(work, &cluster, &recorded)).await;
            let seen = seen.unwrap_or_else(|_| Ok(Err("its API server does not respond".into())))?;
            connected = seen.is_ok().then_some(cluster);
            Ok::<_, Error>(seen)
        };
        let seen = Box::pin(checking).instrument(unsampled()).await?;
        if let Err(why) = soak.take(seen.as_ref(), Instant::now().into_std()) {
            return Ok(Outcome::Failed(format!("in the soak, {}", secrets.secrets().mask(&why)), Left::Changed));
        }
        if let Some(counters) = soak.counters.clone().filter(|_| seen.is_ok()) {
            let warning = secrets.secrets().mask(&soak.warning).to_string();
            let outcome = Outcome::Watched { soaked: soak.soaked.min(length), counters, warning };
            if soak.soaked >= length {
                return Ok(outcome);
            }
            if reported.is_none_or(|it| soak.soaked >= it + length / PARTS) && work.report("", outcome).await.is_ok() {
                reported = Some(soak.soaked);
            }
        }
        sleep(soak.interval).await;
    }
}

/// The inner error says why the cluster cannot be read now.
async fn check(work: &Work<'_>, cluster: &Cluster, recorded: &Recorded) -> Result<Result<Seen, String>, Error> {
    let (budget, fallback) = (&work.engine.budget, &recorded.deployment.namespaces);
    let seen = Status { cluster, budget, fallback, deadline: Instant::now() + CHECK_LIMIT }.for_soak(recorded).await;
    // After the objects, so that what they have shown is known to be of this version.
    if let Some(locking) = &work.engine.locking {
        match locking.recorded(&recorded.deployment, cluster).await {
            Ok(record) => work.child(Vec::new()).check(record.as_ref())?,
            Err(why) => return Ok(Err(why)),
        }
    }
    Ok(seen)
}

/// Returns a span whose children are not recorded. The requests of a long soak would fill the trace of its stage.
fn unsampled() -> tracing::Span {
    let span = tracing::info_span!("check");
    if let Some(parent) = switchyard_service::telemetry::traceparent_of(&tracing::Span::current()) {
        switchyard_service::telemetry::set_parent_from_plan(&span, &format!("{}00", &parent[..parent.len() - 2]));
    }
    span
}
