//! Tests of the driver with scripted results, in virtual time.

mod resumed;

use std::time::Duration;

use parking_lot::Mutex;
use switchyard_proto::v1::{
    DeploymentState, Outcome, Verdict as RunVerdict, execute_response::Event as Entry,
};
use switchyard_service::budget::Budget;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{
    actions::UnitSuccess,
    plan::{
        AddressOrigin, ClusterIx, DeployedVersion, DirectObject, ManifestHead, ManifestMetadata,
        RetryPolicy, Step, Variants, Work,
    },
    run::{journal::JournalReader, report::RunIds},
};

/// Returns duration and result of an attempt, from component name, cluster number and attempt
/// number.
type Script = Box<dyn Fn(&str, u16, u32) -> (Duration, Result<(), Verdict>) + Send + Sync>;

struct Scripted {
    plan: Arc<Plan>,
    script: Script,
    started: Mutex<Vec<(String, u16)>>,
}

impl Actions for Scripted {
    async fn attempt(self: Arc<Self>, order: AttemptRequest) -> AttemptResult {
        let name = self.plan.steps[order.step].component.name.clone();
        let Target::Cluster(ClusterIx(cluster)) = order.target else {
            panic!("there are no adapters here")
        };
        self.started.lock().push((name.clone(), cluster));
        assert_ne!(name, "panics", "as the test wants it");
        let (takes, result) = (self.script)(&name, cluster, order.attempt);
        sleep(takes).await;
        let done = UnitSuccess::new(v1::Change::Created, None);
        AttemptResult::new(result.map(|()| done), 1, Vec::new())
    }

    /// Fails after 100 s; panics if the chart's URL is `panics`.
    async fn prepare(
        self: Arc<Self>,
        step: StepIx,
        target: Target,
        stop: CancellationToken,
    ) -> Needs {
        let chart =
            self.plan.steps[step].chart.clone().expect("only steps with a chart are prepared");
        assert_ne!(chart.url, "panics", "as the test wants it");
        let needs = |outcome| {
            let need = |&cluster| {
                PrerequisiteOutcome::failed(
                    cluster,
                    outcome,
                    Failure::new(Reason::ChartFailed, "as the test wants it"),
                )
            };
            self.plan.clusters_of(step, &target).iter().map(need).collect()
        };
        tokio::select! {
            () = stop.cancelled() => {
                // A program that is asked to end takes a moment.
                sleep(SECOND).await;
                needs(UnitOutcome::Cancelled)
            }
            () = sleep(100 * SECOND) => needs(UnitOutcome::Failed),
        }
    }

    async fn roll_back(self: Arc<Self>, order: AttemptRequest) -> AttemptResult {
        let name = self.plan.steps[order.step].component.name.clone();
        let Target::Cluster(ClusterIx(cluster)) = order.target else {
            panic!("there are no adapters here")
        };
        let (takes, result) = (self.script)(&format!("undo {name}"), cluster, order.attempt);
        self.started.lock().push((format!("undo {name}"), cluster));
        sleep(takes).await;
        let done = UnitSuccess::new(v1::Change::Removed, None);
        AttemptResult::new(result.map(|()| done), 1, Vec::new())
    }

    async fn clear_up(self: Arc<Self>, _: ProgressReporter) -> Needs {
        Vec::new()
    }

    async fn left_overs(
        self: Arc<Self>,
        _: v1::Verdict,
        _: CancellationToken,
    ) -> crate::actions::LeftOverResults {
        crate::actions::LeftOverResults::default()
    }
}

/// Parses a plan such as `db; cache; api -> db, cache`. Each step is on both clusters, and comes
/// after its dependencies.
fn plan(text: &str) -> Arc<Plan> {
    let mut steps: Vec<Step> = Vec::new();
    for line in text.split(';').map(str::trim).filter(|line| !line.is_empty()) {
        let (name, dependencies) = line.split_once("->").unwrap_or((line, ""));
        let position = |name: &str| {
            steps.iter().position(|step| step.component.name == name).expect("comes earlier")
        };
        let depends_on = dependencies.split(',').map(str::trim).filter(|name| !name.is_empty());
        let depends_on = depends_on.map(|name| StepIx(position(name) as u32)).collect();
        let head = ManifestHead {
            api_version: "v1".into(),
            kind: "ConfigMap".into(),
            metadata: ManifestMetadata { name: name.trim().into(), namespace: None },
        };
        steps.push(Step {
            id: format!("id-{}", name.trim()),
            component: v1::Component { name: name.trim().into(), ..Default::default() },
            depends_on,
            left_out: Vec::new(),
            runs_after: Vec::new(),
            chart: None,
            variants: Variants::new(vec![Work::Direct(DirectObject::new(
                vec![ClusterIx(0), ClusterIx(1)],
                bytes::Bytes::new(),
                head,
            ))]),
        });
    }
    Arc::new(Plan {
        id: "plan".into(),
        operation: v1::Operation::Deploy,
        dry_run: false,
        compares: false,
        partial: false,
        design: v1::DesignRef::default(),
        clusters: vec!["east".into(), "west".into()].into(),
        clusters_differ: false,
        versions: vec![DeployedVersion::default(); 2].into(),
        adapters: Vec::new().into(),
        address_origin: AddressOrigin::ThisRequest,
        instance: String::new(),
        recorded_namespace: None,
        has_outer_id: false,
        sources: Default::default(),
        names_charts: false,
        options: v1::RunOptions {
            step_timeout: Duration::from_secs(60).try_into().ok(),
            default_namespace: "default".into(),
            existing: v1::Existing::Refuse.into(),
            prune: v1::Prune::Never.into(),
            on_failure: v1::OnFailure::Continue.into(),
            ..Default::default()
        },
        data_permission: Default::default(),
        adopts_from_helm: false,
        steps: steps.into(),
        prerequisites: Default::default(),
        traceparent: String::new(),
    })
}

/// Returns the plan with a chart for the step `name`.
fn with_chart(plan: Arc<Plan>, name: &str, url: &str) -> Arc<Plan> {
    let mut plan = Arc::into_inner(plan).expect("nobody else has it");
    let step =
        plan.steps.iter_mut().find(|step| step.component.name == name).expect("the step is there");
    step.chart = Some(v1::Chart { url: url.into(), ..Default::default() });
    Arc::new(plan)
}

/// Returns the plan with other options.
fn with_options(plan: Arc<Plan>, change: impl FnOnce(&mut v1::RunOptions)) -> Arc<Plan> {
    let mut plan = Arc::into_inner(plan).expect("nobody else has it");
    change(&mut plan.options);
    Arc::new(plan)
}

/// The events of a run.
struct Seen {
    progress: Vec<(prost_types::Timestamp, v1::StepProgress)>,
    results: HashMap<String, v1::StepResult>,
    order: Vec<String>,
    summary: v1::RunSummary,
}

async fn read(mut reader: JournalReader) -> Seen {
    let mut results = HashMap::new();
    let mut order = Vec::new();
    let mut summary = None;
    let mut progress = Vec::new();
    while let Some(events) = reader.next().await {
        for event in events {
            assert!(summary.is_none(), "nothing follows the summary");
            let message = event.message().unwrap();
            match message.event.unwrap() {
                Entry::StepProgress(step_progress) => {
                    progress.push((message.time.unwrap(), step_progress))
                }
                Entry::StepResult(result) => {
                    let name = result.component.as_ref().unwrap().name.clone();
                    order.push(name.clone());
                    let is_second = !result.rolled_back.is_empty();
                    assert_eq!(
                        results.insert(name, result).is_some(),
                        is_second,
                        "one result a step, and one more"
                    );
                }
                Entry::Summary(run_summary) => summary = Some(run_summary),
                _ => {}
            }
        }
    }
    Seen {
        progress,
        results,
        order,
        summary: summary.expect("a run that started ends with a summary"),
    }
}

async fn carry_out(
    plan: Arc<Plan>,
    script: impl Fn(&str, u16, u32) -> (Duration, Result<(), Verdict>) + Send + Sync + 'static,
    cancel_after: Option<Duration>,
) -> (Seen, Vec<(String, u16)>) {
    carry_out_within(32, plan, script, cancel_after).await
}

/// The same with at most `bound` writes in flight on each cluster.
async fn carry_out_within(
    bound: usize,
    plan: Arc<Plan>,
    script: impl Fn(&str, u16, u32) -> (Duration, Result<(), Verdict>) + Send + Sync + 'static,
    cancel_after: Option<Duration>,
) -> (Seen, Vec<(String, u16)>) {
    let actions = Arc::new(Scripted {
        plan: plan.clone(),
        script: Box::new(script),
        started: Mutex::default(),
    });
    let journal = Journal::new(Budget::new(0).share(0));
    let ids = RunIds { run_id: "run".into(), trace_id: String::new() };
    let (control, controls) = mpsc::channel(1024);
    if let Some(after) = cancel_after {
        let control = control.clone();
        tokio::spawn(async move {
            sleep(after).await;
            control
                .send(Control::Cancel { by: v1::CancelledBy::Caller, reason: "enough".into() })
                .await
                .ok();
        });
    }
    let limits = plan.clusters.iter().map(|_| Limit::Fixed(bound)).collect();
    run(
        RunReport::new(plan, ids, journal.clone(), Arc::default()),
        actions.clone(),
        limits,
        controls,
        async |_| Vec::new(),
    )
    .await;
    journal.close();
    let started = actions.started.lock().clone();
    (read(journal.read_all()).await, started)
}

/// Returns the state of the run, and then that of each cluster.
fn states(seen: &Seen) -> Vec<DeploymentState> {
    std::iter::once(seen.summary.state())
        .chain(seen.summary.clusters.iter().map(v1::ClusterState::state))
        .collect()
}

const SECOND: Duration = Duration::from_secs(1);

fn refused() -> Verdict {
    Verdict::Refused(Failure::new(Reason::Invalid, "no good"))
}

fn throttled() -> Verdict {
    let retry_policy = RetryPolicy { budget: Duration::from_secs(30), tries: 100 };
    let failure = Failure::new(Reason::Throttled, "busy");
    Verdict::Again { failure, after: Some(SECOND), retry_policy, lost: false }
}

#[tokio::test(start_paused = true)]
async fn failure_withholds_its_dependents_on_every_cluster_and_nobody_else() {
    let plan = plan("db; cache; api -> db; web -> api; jobs -> cache");
    let script = |name: &str, cluster: u16, _| {
        (SECOND, if name == "db" && cluster == 1 { Err(refused()) } else { Ok(()) })
    };
    let (seen, started) = carry_out(plan, script, None).await;
    let outcome = |name: &str| seen.results[name].outcome();
    assert_eq!(outcome("db"), Outcome::Failed);
    assert_eq!(outcome("api"), Outcome::Withheld);
    assert_eq!(outcome("web"), Outcome::Withheld);
    assert_eq!(outcome("cache"), Outcome::Succeeded);
    assert_eq!(outcome("jobs"), Outcome::Succeeded);
    assert!(started.iter().all(|(name, _)| name != "api" && name != "web"));
    let withheld = seen.results["web"].withheld.as_ref().unwrap();
    assert_eq!((withheld.component.as_str(), withheld.root_component.as_str()), ("api", "db"));
    assert_eq!(withheld.root_error.as_ref().unwrap().message, "no good");
    let targets: Vec<_> =
        seen.results["db"].targets.iter().map(v1::TargetResult::outcome).collect();
    assert_eq!(targets, [Outcome::Succeeded, Outcome::Failed]);
    assert_eq!(seen.summary.verdict(), RunVerdict::Partial);
    assert_eq!(seen.summary.rows.len(), 5);
    assert_eq!(seen.summary.counts["withheld"], 2);
    // A row names where its component was fulfilled, and nothing else.
    let fulfilled: Vec<_> =
        seen.summary.rows.iter().map(|row| row.fulfilled_by.join(",")).collect();
    assert_eq!(fulfilled, ["east", "east,west", "", "", "east,west"]);
    assert!(seen.summary.complete);
}

#[tokio::test(start_paused = true)]
async fn panic_in_an_attempt_is_that_steps_failure() {
    let (seen, _) =
        carry_out(plan("panics; other; after -> panics"), |_, _, _| (SECOND, Ok(())), None).await;
    assert_eq!(seen.results["panics"].outcome(), Outcome::Failed);
    assert_eq!(seen.results["panics"].targets[0].error.as_ref().unwrap().reason, "INTERNAL");
    assert_eq!(seen.results["after"].outcome(), Outcome::Withheld);
    assert_eq!(seen.results["other"].outcome(), Outcome::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn throttled_step_comes_through_and_counts_its_attempts() {
    let script =
        |_: &str, _, attempt| (SECOND, if attempt < 3 { Err(throttled()) } else { Ok(()) });
    let (seen, _) = carry_out(plan("a"), script, None).await;
    assert_eq!(seen.results["a"].outcome(), Outcome::Succeeded);
    assert_eq!(seen.results["a"].targets[0].attempts, 3);
    assert_eq!(seen.results["a"].targets[0].elapsed.unwrap().seconds, 5);
}

#[tokio::test(start_paused = true)]
async fn throttling_that_does_not_end_fails_within_its_budget() {
    let (seen, _) = carry_out(plan("a"), |_: &str, _, _| (SECOND, Err(throttled())), None).await;
    let target = &seen.results["a"].targets[0];
    assert_eq!(target.outcome(), Outcome::Failed);
    assert!(target.elapsed.unwrap().seconds <= 31);
    assert!(target.error.as_ref().unwrap().message.contains("given up after"));
}

#[tokio::test(start_paused = true)]
async fn cancel_records_what_is_in_flight_and_accounts_for_the_rest() {
    let script = |_: &str, _, _| (10 * SECOND, Ok(()));
    let (seen, started) = carry_out(plan("a; b -> a; c -> b"), script, Some(SECOND)).await;
    assert_eq!(seen.results["a"].outcome(), Outcome::Succeeded);
    assert_eq!(seen.results["b"].outcome(), Outcome::Cancelled);
    assert_eq!(seen.results["c"].outcome(), Outcome::Cancelled);
    assert_eq!(started.len(), 2);
    assert_eq!(seen.summary.verdict(), RunVerdict::Cancelled);
    assert!(seen.summary.rows[1].because.contains("enough"));
}

#[tokio::test(start_paused = true)]
async fn what_a_component_needs_delays_it_alone_and_withholds_nothing() {
    let plan = with_chart(plan("a; b -> a; c"), "a", "https://x");
    let (seen, started) = carry_out(plan, |_: &str, _, _| (SECOND, Ok(())), None).await;
    assert!(seen.results.values().all(|result| result.outcome() == Outcome::Succeeded));
    assert_eq!(seen.order, ["c", "a", "b"]);
    let needs: Vec<_> =
        seen.results["a"].prerequisites.iter().map(v1::PrerequisiteResult::outcome).collect();
    assert_eq!(needs, [Outcome::Failed, Outcome::Failed]);
    assert!(seen.results["b"].prerequisites.is_empty());
    // A failed chart of a component that succeeded is in the summary, and does not change the
    // verdict.
    assert_eq!(seen.summary.rows[0].prerequisites, seen.results["a"].prerequisites);
    assert!(seen.summary.rows[1].prerequisites.is_empty());
    assert_eq!(seen.summary.verdict(), RunVerdict::Succeeded);
    assert_eq!(seen.results["a"].elapsed.unwrap().seconds, 101);
    // The time for the chart does not count as time on the cluster.
    assert_eq!(seen.results["a"].targets[0].elapsed.unwrap().seconds, 1);
    assert_eq!(started.len(), 6);
}

#[tokio::test(start_paused = true)]
async fn cancel_cuts_short_what_is_done_before_a_component_and_waits_for_its_end() {
    let plan = with_chart(plan("a; b -> a"), "a", "https://x");
    let (seen, started) = carry_out(plan, |_: &str, _, _| (SECOND, Ok(())), Some(SECOND)).await;
    assert_eq!(started, []);
    assert_eq!(seen.results["a"].outcome(), Outcome::Cancelled);
    let needs: Vec<_> =
        seen.results["a"].prerequisites.iter().map(v1::PrerequisiteResult::outcome).collect();
    assert_eq!(needs, [Outcome::Cancelled, Outcome::Cancelled]);
    assert_eq!(seen.results["b"].outcome(), Outcome::Cancelled);
    assert_eq!(seen.summary.elapsed.unwrap().seconds, 2);
}

#[tokio::test(start_paused = true)]
async fn panic_over_what_a_component_needs_is_reported_and_the_component_is_applied() {
    let plan = with_chart(plan("a; b -> a"), "a", "panics");
    let (seen, _) = carry_out(plan, |_: &str, _, _| (SECOND, Ok(())), None).await;
    assert!(seen.results.values().all(|result| result.outcome() == Outcome::Succeeded));
    assert_eq!(seen.results["a"].prerequisites[0].error.as_ref().unwrap().reason, "INTERNAL");
}

#[tokio::test(start_paused = true)]
async fn slow_cluster_does_not_hold_up_the_other() {
    let plan = plan("a; b; c");
    let script = |_: &str, cluster, _| (if cluster == 0 { SECOND } else { 100 * SECOND }, Ok(()));
    let (seen, _) = carry_out(plan, script, None).await;
    for name in ["a", "b", "c"] {
        assert_eq!(seen.results[name].targets[0].elapsed.unwrap().seconds, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn critical_path_is_the_chain_that_ended_last() {
    let plan = plan("a; b; c -> a, b; d -> b");
    let script = |name: &str, _, _| (if name == "a" { 5 * SECOND } else { SECOND }, Ok(()));
    let (seen, _) = carry_out(plan, script, None).await;
    assert_eq!(seen.summary.critical_path, ["id-a", "id-c"]);
    assert_eq!(seen.order, ["b", "d", "a", "c"]);
}

#[tokio::test(start_paused = true)]
async fn empty_plan_ends_with_an_empty_summary() {
    let (seen, _) = carry_out(plan(""), |_: &str, _, _| (SECOND, Ok(())), None).await;
    assert_eq!(seen.summary.verdict(), RunVerdict::Succeeded);
    assert!(seen.summary.rows.is_empty() && seen.summary.complete);
}

#[tokio::test]
async fn others_have_their_turn_before_what_happened_is_reported() {
    let journal = Journal::new(Budget::new(0).share(0));
    let mut reader = journal.read_all();
    let mut publishing = pin!(publish(&journal));
    assert!(futures::poll!(&mut publishing).is_pending());
    for _ in 0..3 {
        journal.append(Entry::StepStarted(v1::StepStarted::default()));
        assert!(futures::poll!(&mut publishing).is_pending());
        assert!(reader.next().now_or_never().is_none(), "the run's requests go out first");
        assert!(futures::poll!(&mut publishing).is_pending());
        assert_eq!(reader.next().now_or_never().flatten().map(|events| events.len()), Some(1));
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_waited_for_is_reported_now_and_then() {
    let script = |name: &str, cluster, attempt| match (name, cluster, attempt) {
        ("slow", 0, _) => (17 * SECOND, Ok(())),
        // Pauses of a second each, which together are long enough to be reported.
        ("busy", 0, 1..=8) => (Duration::ZERO, Err(throttled())),
        _ => (SECOND, Ok(())),
    };
    let (seen, _) = carry_out(plan("slow; busy; quick"), script, None).await;
    let of = |step: &str| {
        let of_step = seen
            .progress
            .iter()
            .filter(move |(_, progress)| progress.step_id == format!("id-{step}"));
        of_step
            .map(|(_, progress)| {
                (progress.waiting_for.clone(), progress.attempts, progress.readiness())
            })
            .collect::<Vec<_>>()
    };
    let awaiting_response =
        ("an answer from cluster east".to_owned(), 1, v1::Readiness::Unspecified);
    assert_eq!(of("slow"), vec![awaiting_response; 3]);
    assert!(
        of("busy").iter().any(|(text, attempts, _)| text.contains("busy") && *attempts > 1),
        "{:?}",
        of("busy")
    );
    assert_eq!(of("quick"), []);
    assert!(
        seen.progress.iter().all(|(_, progress)| progress.target
            == Some(v1::step_progress::Target::Cluster("east".into())))
    );
}

#[tokio::test(start_paused = true)]
async fn many_waits_are_reported_a_few_at_a_time() {
    let steps: Vec<_> = (0..100).map(|number| format!("step-{number}")).collect();
    let script = |_: &str, _, _| (60 * SECOND, Ok(()));
    let (seen, _) = carry_out_within(1_000, plan(&steps.join(";")), script, None).await;
    // At most 20 a second while there are waits to report, and each of the 200 is reported in turn.
    let checks = 56;
    let at_once = 20;
    assert!((1_000..=checks * at_once).contains(&seen.progress.len()), "{}", seen.progress.len());
    let mut targets: HashMap<_, usize> = HashMap::new();
    for (_, progress) in &seen.progress {
        *targets.entry(format!("{}{:?}", progress.step_id, progress.target)).or_default() += 1;
    }
    assert_eq!(targets.len(), 200);
    assert!(targets.values().all(|times| (5..=6).contains(times)), "{targets:?}");
}

#[tokio::test(start_paused = true)]
async fn what_a_component_needs_is_reported_while_it_is_seen_to() {
    let plan = with_chart(plan("a"), "a", "https://user:canary@charts/x.tgz");
    let (seen, _) = carry_out(plan, |_: &str, _, _| (SECOND, Ok(())), None).await;
    let (_, first) = &seen.progress[0];
    assert_eq!((first.waiting_for.as_str(), first.attempts), ("its chart https://charts/x.tgz", 0));
    assert_eq!(seen.progress.len(), 2 * (100 / 5 - 1), "{:?}", seen.progress.len());
}

/// What was changed goes back, dependents first, on every cluster. A component stays on the
/// cluster where its dependent cannot be reverted.
#[tokio::test(start_paused = true)]
async fn failed_run_is_rolled_back_dependents_first() {
    let plan =
        with_options(plan("a; b -> a; c -> b; d -> a; bad -> c, d; never -> bad"), |options| {
            options.set_on_failure(v1::OnFailure::RollBack);
        });
    let script = |name: &str, cluster: u16, attempt| match (name, cluster, attempt) {
        ("bad", 1, _) | ("undo d", 0, _) => (SECOND, Err(refused())),
        ("undo c", _, 1) => (SECOND, Err(throttled())),
        _ => (SECOND, Ok(())),
    };
    let (seen, started) = carry_out(plan, script, None).await;
    let undone =
        started.iter().filter_map(|(name, cluster)| Some((name.strip_prefix("undo ")?, *cluster)));
    let undone: Vec<_> = undone.collect();
    let at =
        |wanted: &str| undone.iter().position(|(name, _)| *name == wanted).unwrap_or(usize::MAX);
    assert!(at("bad") < at("c") && at("c") < at("b") && at("bad") < at("d"), "{undone:?}");
    assert!(
        undone.contains(&("a", 1)) && !undone.contains(&("a", 0)),
        "d depends on it, and stays on east"
    );
    assert_eq!(
        states(&seen),
        [
            DeploymentState::PartlyChanged,
            DeploymentState::PartlyChanged,
            DeploymentState::RolledBack
        ]
    );
    let outcomes = ["a", "b", "c", "d", "bad", "never"].map(|name| seen.results[name].outcome());
    let succeeded = Outcome::Succeeded;
    let back = Outcome::RolledBack;
    assert_eq!(outcomes, [succeeded, back, back, succeeded, Outcome::Failed, Outcome::Withheld]);
    let because: Vec<_> = seen.summary.rows.iter().map(|row| row.because.as_str()).collect();
    assert_eq!(
        because[0],
        "not rolled back, because d, which depends on it, was not rolled back either"
    );
    assert_eq!(because[1], "rolled back, because bad did not succeed");
    assert_eq!(because[3], "could not be rolled back: no good");
    assert_eq!(seen.summary.rows[3].fulfilled_by, ["east"]);
    assert_eq!(seen.summary.verdict(), RunVerdict::Partial);
    assert_eq!(seen.summary.cancelled_by(), v1::CancelledBy::Failure);
}

/// A cancel alone is no failure, and one that comes during the rollback does not interrupt it.
#[tokio::test(start_paused = true)]
async fn cancel_neither_causes_nor_interrupts_a_rollback() {
    let rolls_back = |text: &str| {
        with_options(plan(text), |options| options.set_on_failure(v1::OnFailure::RollBack))
    };
    let busy = |_: &str, _, _| (SECOND, Err(throttled()));
    let (seen, started) = carry_out(rolls_back("a; b -> a"), busy, Some(SECOND / 2)).await;
    assert_eq!(seen.summary.cancelled_by(), v1::CancelledBy::Caller);
    assert!(started.iter().all(|(name, _)| !name.starts_with("undo")), "{started:?}");

    let script = |name: &str, _, _| (SECOND, if name == "bad" { Err(refused()) } else { Ok(()) });
    let (seen, _) = carry_out(rolls_back("a; b -> a; bad -> b"), script, Some(4 * SECOND)).await;
    assert_eq!(
        (seen.results["a"].outcome(), seen.results["b"].outcome()),
        (Outcome::RolledBack, Outcome::RolledBack)
    );
}

#[tokio::test(start_paused = true)]
async fn cancel_rolls_back_if_the_plan_asks_for_it() {
    let options = |options: &mut v1::RunOptions| {
        (options.on_failure, options.roll_back_on_cancel) = (v1::OnFailure::RollBack.into(), true)
    };
    let script = |_: &str, _, _| (SECOND, Ok(()));
    let (seen, _) =
        carry_out(with_options(plan("a; b -> a; c -> b"), options), script, Some(SECOND * 3 / 2))
            .await;
    let outcomes = ["a", "b", "c"].map(|name| seen.results[name].outcome());
    assert_eq!(outcomes, [Outcome::RolledBack, Outcome::RolledBack, Outcome::Cancelled]);
    assert_eq!(
        (seen.summary.cancelled_by(), states(&seen)),
        (v1::CancelledBy::Caller, vec![DeploymentState::RolledBack; 3])
    );

    // Nothing is left to cancel.
    let (seen, _) = carry_out(with_options(plan("a"), options), script, Some(2 * SECOND)).await;
    assert_eq!(states(&seen), [DeploymentState::Deployed; 3]);
}
