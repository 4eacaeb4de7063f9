//! Starts the run of a task, or finds the one that it has, and follows it to its end in whichever executor.

use std::{collections::HashMap, convert::Infallible, time::Duration};

use bytes::Bytes;
use switchyard_proto::v1::{RolloutClusterState as State, execute_response::Event};
use tokio::time::sleep;
use tracing::Instrument as _;

use super::task::{Work, link};
use crate::{
    engine::{
        error::Error,
        feed::{End, Feed},
        permissions::request_key,
        preflight::Preflight,
        runs::Follower,
    },
    plan::{self, Expected, Plan},
    policy::resume::inherited,
    rollout::outcome::{Left, Outcome, STOPPED},
    store,
};

/// Time after which a run is listed although it has not ended. That costs a commit.
const LISTED_AFTER: Duration = Duration::from_secs(2);
/// Pause between two looks at whether the run has to be cancelled.
const LOOK: Duration = Duration::from_millis(200);

/// Returns the id of the run, which is empty if none was started, and its outcome.
pub(super) async fn carry_out(work: &Work<'_>) -> Result<(String, Outcome), Error> {
    let Work { engine, history, .. } = work;
    let key = request_key(&work.head.info.caller, &work.request_id());
    // An earlier attempt of this executor may still be starting it.
    drop(engine.runs.lock_request(&key).await);
    let trace = work.root_span();
    link(&work.span, &trace);
    let follower = match history.counted(history.store.requested(&key).await)? {
        Some(run) => Follower::elsewhere(run.run_id),
        None if work.may_start => Box::pin(start(work)).instrument(trace.clone()).await?,
        None => return Ok((String::new(), Outcome::Interrupted(Left::Untouched))),
    };
    let run_id = &follower.run_id;
    let events = tokio::select! {
        events = read(Feed::of((*engine).clone(), run_id.clone(), follower.run.as_deref())) => events?,
        never = attend(work, run_id) => match never {},
    };
    let mut outcome = Outcome::of(work.cluster.state(), &events);
    if let Outcome::Checked(preview) = &mut outcome {
        let record = inherited::record_in(&history.counted(history.store.checkpoints(run_id).await)?);
        preview.found_run = record.map(|it| it.run).unwrap_or_default();
    }
    Ok((run_id.clone(), outcome))
}

async fn start(work: &Work<'_>) -> Result<Follower, Error> {
    let (engine, caller) = (work.engine, work.caller().await?);
    // Waiting for a place is no refusal, and should neither be counted as one nor lock the cluster.
    drop(engine.callers.slot(caller.as_deref())?);
    if engine.runs.room() == 0 {
        return Err(Error::TooManyRuns(engine.runs.most));
    }
    let mut accepted = work.plan().await?;
    if work.cluster.state() == State::Deploying && work.is_reviewed {
        accepted.expected = expected(&accepted.plan, ended(work, &work.cluster.last_check).await?);
    }
    let mut preflight = Preflight::new(engine.clone(), uuid::Uuid::new_v4().to_string(), caller);
    preflight.hold_to(vec![work.target.info()]);
    preflight.child = Some(work.child(inheritance(work).await?));
    engine.start(accepted, preflight, || false).await
}

/// Returns the states in which a dry run has found the plan's objects.
fn expected(plan: &Plan, dry_run: Vec<Event>) -> Expected {
    let direct = plan.steps.iter_enumerated().filter(|(_, it)| matches!(it.work, plan::Work::Direct(_)));
    let steps: HashMap<_, _> = direct.map(|(ix, it)| (&it.id, ix)).collect();
    let each = dry_run.into_iter().filter_map(|event| match event {
        Event::TargetResult(it) if !it.observed.is_empty() => Some(((*steps.get(&it.step_id)?, 0.into()), it.observed)),
        _ => None,
    });
    each.collect()
}

/// Returns the checkpoints of a run that goes on from the one that has deployed.
async fn inheritance(work: &Work<'_>) -> Result<Vec<Bytes>, Error> {
    let Work { history, cluster, head, .. } = work;
    let reverts = match cluster.state() {
        State::Pruning => None,
        State::RollingBack if cluster.shown.failed => Some(cluster.shown.cause.clone()),
        State::RollingBack if head.because.is_empty() => Some("the rollout deploys it again".into()),
        State::RollingBack => Some(head.because.clone()),
        _ => return Ok(Vec::new()),
    };
    let before = inherited::record_in(&history.counted(history.store.checkpoints(&cluster.first_check).await)?);
    let checkpoints = history.counted(history.store.checkpoints(&cluster.deployed_by).await)?;
    let rest = inherited::after(ended(work, &cluster.deployed_by).await?, checkpoints, reverts);
    Ok([vec![inherited::of_record(before.as_ref())], rest].concat())
}

async fn ended(work: &Work<'_>, run_id: &str) -> Result<Vec<Event>, Error> {
    read(Feed::of(work.engine.clone(), run_id.into(), None)).await
}

/// Returns all events of a run, once it has ended.
async fn read(mut feed: Feed) -> Result<Vec<Event>, Error> {
    let mut all = Vec::new();
    loop {
        match feed.next().await {
            Ok(events) => all.extend(events.iter().filter_map(|it| it.message().ok()?.event)),
            Err(End::Complete | End::Broken) => return Ok(all),
            Err(End::Elsewhere) => return Err(Error::ShuttingDown),
            Err(End::Store(error)) => return Err(error.into()),
            Err(End::UnknownRun | End::UnknownSequence { .. }) => {
                return Err(store::Error::Unreadable(format!("run {} is no longer in the store", feed.run_id)).into());
            }
        }
    }
}

/// Lists a run that takes a while, and cancels it if the rollout no longer wants it. What fails is tried again at the next look.
async fn attend(work: &Work<'_>, run_id: &str) -> Infallible {
    let (began, task) = (tokio::time::Instant::now(), work.cluster.state());
    let (mut is_listed, mut is_cancelled) = (task == State::Checking, false);
    loop {
        sleep(LOOK).await;
        if !is_cancelled && work.rollout.recent().await.is_ok_and(|log| log.machine.cancels(task)) {
            is_cancelled = work.engine.cancel(run_id, STOPPED).await.is_ok();
        }
        if !is_listed && began.elapsed() > LISTED_AFTER {
            is_listed = work.report(run_id, Outcome::Started).await.is_ok();
        }
    }
}
