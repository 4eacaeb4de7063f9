//! Starts the run of a task, or finds the one that it has, and follows it to its end in whichever
//! executor.

use std::{collections::HashMap, convert::Infallible, time::Duration};

use bytes::Bytes;
use switchyard_proto::v1::execute_response::Event;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{soak, task::RolloutWork, verified};
use crate::{
    engine::{
        error::Error, feed::Feed, permissions::request_key, permits::CancelPermit,
        preflight::Preflight, runs::RunFollower, start::CallerState,
    },
    plan::{self, ExpectedTokens, Plan},
    policy::resume::inherited,
    rollout::{
        Purpose, TaskReport,
        awaited::WaitReasons,
        notes::Notes,
        outcome::{ClusterChangeState, STOPPED, TaskOutcome},
    },
};

/// Time after which a run is listed although it has not ended. That costs a commit.
const LISTED_AFTER: Duration = Duration::from_secs(2);
/// Longest time for which a cluster shows an outdated reason to wait.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Pause between two looks at whether the run has to be cancelled.
const LOOK: Duration = Duration::from_millis(200);

/// Returns the task's last report.
pub(super) async fn carry_out(work: &RolloutWork<'_>) -> Result<TaskReport, Error> {
    let RolloutWork { engine, history, .. } = work;
    let key = request_key(&work.head.info.caller, &work.request_id());
    // An earlier attempt of this executor may still be starting the run.
    drop(engine.runs.lock_request(&key).await);
    let follower = match history.counted(history.store.requested(&key).await)? {
        Some(run) => RunFollower::elsewhere(run.run_id),
        None if work.may_start => Box::pin(start(work)).await?,
        None => {
            return Ok(work.report_of("", TaskOutcome::Interrupted(ClusterChangeState::Untouched)));
        }
    };
    let run_id = follower.run_id();
    let awaited = watch::Sender::new(WaitReasons::default());
    let events = tokio::select! {
        events = engine
            .follow(&follower)
            .read_all(|event| {
                awaited.send_modify(|awaited| awaited.take(event));
                Ok(())
            }) => {
            events?
        }
        never = attend(work, CancelPermit::of(&follower), awaited.subscribe()) => match never {},
    };
    let mut outcome = TaskOutcome::of(work.purpose, &events);
    let mut checks = Vec::new();
    if let TaskOutcome::Checked(preview) = &mut outcome {
        if !preview.is_refused() && !work.settings.checks.is_empty() {
            checks = Box::pin(soak::try_checks(work)).await?;
            preview.take_checks(&checks);
        }
        let record =
            inherited::record_in(&history.counted(history.store.checkpoints(run_id).await)?);
        preview.is_unchanged &= record.as_ref().is_some_and(verified::is_good);
        preview.lacks_verification =
            !record.as_ref().is_some_and(|record| verified::has_passed(record, &work.settings));
        preview.recorded_run = record.map(|record| record.run).unwrap_or_default();
    }
    if work.purpose == Purpose::Test
        && matches!(outcome, TaskOutcome::Done)
        && let Err(warning) = Box::pin(soak::record_passed(work)).await
    {
        work.report(run_id, TaskOutcome::Warned(warning.to_string())).await?;
    }
    let mut report = TaskReport { checks, ..work.report_of(run_id, outcome) };
    if let Some(Event::Summary(summary)) = events.last() {
        report.named_options.clone_from(&summary.named_options);
    }
    if work.purpose != Purpose::DryRun {
        let is_pruned_later = work.purpose != Purpose::Prune && work.cluster.removals > 0;
        report.notes = Some(Notes::of(&events, is_pruned_later));
    }
    Ok(report)
}

async fn start(work: &RolloutWork<'_>) -> Result<RunFollower, Error> {
    let engine = work.engine;
    let caller = work.caller().await?;
    // If there is no room for another run, the task waits. Trying to start would count a refusal,
    // and lock the cluster for nothing.
    drop(engine.callers.slot(caller.as_deref())?);
    if engine.runs.room() == 0 {
        return Err(Error::TooManyRuns(engine.runs.most));
    }
    let mut accepted = work.plan(work.purpose).await?;
    if work.purpose == Purpose::Deploy && work.is_reviewed {
        accepted.expected =
            expected(&accepted.plan, ended(work, &work.cluster.last_dry_run).await?);
    }
    accepted.earlier_clusters = vec![work.target.info()];
    let mut preflight = Preflight::new(engine.clone(), uuid::Uuid::new_v4().to_string(), caller);
    preflight.child = Some(work.child(inheritance(work).await?));
    engine.start(accepted, preflight, || CallerState::Waiting).await
}

/// Returns the states in which a dry run has found the plan's objects.
fn expected(plan: &Plan, dry_run: Vec<Event>) -> ExpectedTokens {
    let direct = plan
        .steps
        .iter_enumerated()
        .filter(|(_, step)| matches!(step.first(), plan::Work::Direct(_)));
    let positions: HashMap<_, _> = direct.map(|(ix, step)| (&step.id, ix)).collect();
    let only_cluster = 0.into();
    let mut expected = ExpectedTokens::default();
    for event in dry_run {
        if let Event::TargetResult(result) = event
            && !result.observed.is_empty()
            && let Some(step) = positions.get(&result.step_id)
        {
            expected.insert((*step, only_cluster), result.observed);
        }
    }
    expected
}

/// Returns the checkpoints with which a prune or a rollback goes on from the run that has deployed.
async fn inheritance(work: &RolloutWork<'_>) -> Result<Vec<Bytes>, Error> {
    let RolloutWork { history, cluster, head, .. } = work;
    let reverts = match work.purpose {
        Purpose::Prune => None,
        Purpose::RollBack if cluster.shown.failed => Some(cluster.shown.cause.clone()),
        Purpose::RollBack if head.because.is_empty() => Some("the rollout deploys it again".into()),
        Purpose::RollBack => Some(head.because.clone()),
        Purpose::DryRun | Purpose::Deploy | Purpose::Soak | Purpose::Test | Purpose::Recheck => {
            return Ok(Vec::new());
        }
    };
    let before = inherited::record_in(
        &history.counted(history.store.checkpoints(&cluster.first_dry_run).await)?,
    );
    let checkpoints = history.counted(history.store.checkpoints(&cluster.deployed_by).await)?;
    let rest = inherited::after(ended(work, &cluster.deployed_by).await?, checkpoints, reverts);
    Ok([vec![inherited::of_record(before.as_ref())], rest].concat())
}

async fn ended(work: &RolloutWork<'_>, run_id: &str) -> Result<Vec<Event>, Error> {
    Feed::of(work.engine.clone(), run_id.into(), None).read_all(|_| Ok(())).await
}

/// Lists a run that takes a while, reports what it waits for, and cancels it if the rollout no
/// longer wants it. What fails is tried again at the next look.
async fn attend(
    work: &RolloutWork<'_>,
    permit: CancelPermit,
    awaited: watch::Receiver<WaitReasons>,
) -> Infallible {
    let began = Instant::now();
    // Dry runs are listed only at their end, since a large fleet would have a commit for each.
    let is_listed_early = work.purpose != Purpose::DryRun;
    let run_id = if is_listed_early { permit.run_id() } else { "" };
    let mut reported = if is_listed_early { None } else { Some(String::new()) };
    let mut next_report = began + LISTED_AFTER;
    let mut is_cancelled = false;
    loop {
        sleep(LOOK).await;
        if !is_cancelled
            && work.rollout.recent().await.is_ok_and(|log| log.machine.cancels(work.purpose))
        {
            is_cancelled = work.engine.cancel(&permit, STOPPED).await.is_ok();
        }
        let waits_for = awaited.borrow().line();
        let is_due = reported.as_ref() != Some(&waits_for) && Instant::now() >= next_report;
        if is_due
            && work
                .report(run_id, TaskOutcome::Running { waits_for: waits_for.clone() })
                .await
                .is_ok()
        {
            reported = Some(waits_for);
            // The pause grows, so that a count of replicas that changes for an hour does not fill
            // the rollout's log.
            next_report = Instant::now() + (began.elapsed() / 4).min(LONGEST_PAUSE);
        }
    }
}
