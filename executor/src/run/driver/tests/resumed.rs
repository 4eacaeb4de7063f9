//! Cuts the record of a run at every point, and checks what a successor makes of it.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::BoxFuture;
use proptest::{prelude::*, test_runner::RngSeed};
use switchyard_proto::Kept as Encoded;

use super::*;
use crate::policy::resume::{Error, Recorder, ResumeState, checkpoint::Sink};

/// An object, by component and cluster.
type Object = (String, u16);

/// Something that an owner did.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "most acts are events")]
enum Act {
    Event(Entry),
    /// A checkpoint, and whether the owner waited for its commit.
    Checkpoint(Bytes, bool),
    Write(Object),
    Revert(Object),
    Install(Object),
}

/// Logs what an owner does beside its events, each with the number of events before it.
struct Log {
    journal: Arc<Journal>,
    acts: Mutex<Vec<(u64, Act)>>,
}

impl Log {
    fn push(&self, act: Act) {
        self.acts.lock().push((self.journal.last_sequence(), act));
    }
}

impl Sink for Log {
    fn note(&self, checkpoint: Bytes) {
        self.push(Act::Checkpoint(checkpoint, false));
    }

    fn commit(&self, checkpoint: Bytes) -> BoxFuture<'_, bool> {
        self.push(Act::Checkpoint(checkpoint, true));
        std::future::ready(true).boxed()
    }
}

/// Scripted results, with the checkpoints of the direct path and a log of the effects.
struct Logged {
    scripted: Arc<Scripted>,
    log: Arc<Log>,
}

impl Logged {
    fn object(&self, step: StepIx, target: Target) -> Object {
        let Target::Cluster(ClusterIx(cluster)) = target else {
            panic!("there are no adapters here")
        };
        (self.scripted.plan.steps[step].component.name.clone(), cluster)
    }
}

impl Actions for Logged {
    async fn prepare(
        self: Arc<Self>,
        step: StepIx,
        target: Target,
        stop: CancellationToken,
    ) -> Needs {
        self.log.push(Act::Install(self.object(step, target)));
        self.scripted.clone().prepare(step, target, stop).await
    }

    async fn attempt(self: Arc<Self>, order: AttemptRequest) -> AttemptResult {
        if self.scripted.plan.rolls_back() {
            let unit = checkpoint::CheckpointUnit::new(order.step, order.target);
            let former = || {
                Checkpoint::Former(checkpoint::SnapshotCheckpoint { unit, ..Default::default() })
            };
            Recorder(Some(self.log.clone())).commit(former).await.unwrap();
        }
        self.log.push(Act::Write(self.object(order.step, order.target)));
        self.scripted.clone().attempt(order).await
    }

    async fn roll_back(self: Arc<Self>, order: AttemptRequest) -> AttemptResult {
        self.log.push(Act::Revert(self.object(order.step, order.target)));
        self.scripted.clone().roll_back(order).await
    }

    async fn clear_up(self: Arc<Self>, _: ProgressReporter) -> Needs {
        Vec::new()
    }

    async fn left_overs(self: Arc<Self>, _: v1::Verdict, _: CancellationToken) -> LeftOverResults {
        LeftOverResults::default()
    }
}

#[derive(Clone, Debug)]
struct Case {
    /// For each step: the bits of the earlier steps that it depends on, and its seconds on each
    /// cluster.
    steps: Vec<(u8, [u32; 2])>,
    /// Steps and clusters that are refused.
    failing: Vec<(usize, u16)>,
    with_chart: usize,
    on_failure: v1::OnFailure,
    require_ready: bool,
    cancel_after: Option<u32>,
    bound: usize,
}

impl Case {
    fn plan(&self) -> Arc<Plan> {
        let line = |(ix, (bits, _)): (usize, &(u8, _))| {
            let earlier: Vec<_> =
                (0..ix).filter(|step| bits >> step & 1 == 1).map(|step| step.to_string()).collect();
            format!("{ix} -> {}", earlier.join(","))
        };
        let mut plan = plan(&self.steps.iter().enumerate().map(line).collect::<Vec<_>>().join(";"));
        if self.with_chart < self.steps.len() {
            plan = with_chart(plan, &self.with_chart.to_string(), "https://x");
        }
        with_options(plan, |options| {
            (options.on_failure, options.require_ready) =
                (self.on_failure.into(), self.require_ready)
        })
    }

    fn script(&self) -> Script {
        let case = self.clone();
        Box::new(move |name, cluster, _| match name.parse::<usize>() {
            Ok(ix) if case.failing.contains(&(ix, cluster)) => (SECOND, Err(refused())),
            Ok(ix) => (case.steps[ix].1[usize::from(cluster)] * SECOND, Ok(())),
            Err(_) => (SECOND, Ok(())),
        })
    }
}

fn cases() -> impl Strategy<Value = Case> {
    let step =
        ((any::<u8>(), any::<u8>()).prop_map(|(one, other)| one & other), [1..4_u32, 1..4_u32]);
    let on_failure = prop::sample::select(vec![
        v1::OnFailure::Continue,
        v1::OnFailure::Stop,
        v1::OnFailure::RollBack,
    ]);
    let failing = prop::collection::vec((0..6_usize, 0..2_u16), 0..3);
    let cancel = prop::option::weighted(0.25, 0..6_u32);
    (
        prop::collection::vec(step, 1..6),
        failing,
        0..15_usize,
        on_failure,
        any::<bool>(),
        cancel,
        1..4_usize,
    )
        .prop_map(
            |(steps, failing, with_chart, on_failure, require_ready, cancel_after, bound)| Case {
                steps,
                failing,
                with_chart,
                on_failure,
                require_ready,
                cancel_after,
                bound,
            },
        )
}

/// Returns what is left if the record ends after `cut` acts: those, and the effects up to the next
/// wait for a commit.
fn crashed(acts: &[Act], cut: usize) -> Vec<Act> {
    let unrecorded = acts[cut..].iter().take_while(|act| !matches!(act, Act::Checkpoint(_, true)));
    let effects = unrecorded.filter(|act| !matches!(act, Act::Event(_) | Act::Checkpoint(..)));
    acts[..cut].iter().chain(effects).cloned().collect()
}

fn events(acts: &[Act]) -> impl Iterator<Item = &Entry> {
    acts.iter().filter_map(|act| if let Act::Event(event) = act { Some(event) } else { None })
}

fn earlier(plan: &Plan, acts: &[Act]) -> ResumeState {
    let encoded = |(event, sequence): (&Entry, u64)| {
        Encoded::from(&v1::ExecuteResponse { sequence, time: None, event: Some(event.clone()) })
    };
    let checkpoints = acts.iter().filter_map(|act| {
        if let Act::Checkpoint(checkpoint, _) = act { Some(checkpoint.clone()) } else { None }
    });
    resume::load(
        plan,
        &events(acts).zip(1..).map(encoded).collect::<Vec<_>>(),
        &checkpoints.collect::<Vec<_>>(),
    )
    .unwrap()
}

#[derive(Clone, Copy, PartialEq)]
enum Owner {
    First,
    Continues,
    Concludes,
}

/// Lets an owner take the run to its end, and returns `earlier_acts` with all that it did.
async fn own(case: &Case, owner: Owner, earlier_acts: &[Act]) -> Vec<Act> {
    let plan = case.plan();
    let journal = Journal::new(Budget::new(0).share(0));
    events(earlier_acts).for_each(|event| journal.append(event.clone()));
    let known = journal.last_sequence();
    let earlier =
        if owner == Owner::First { ResumeState::default() } else { earlier(&plan, earlier_acts) };
    let log = Arc::new(Log { journal: journal.clone(), acts: Mutex::default() });
    let ids = RunIds { run_id: "run".into(), trace_id: String::new() };
    if owner == Owner::Concludes {
        resume::conclude(
            Some((plan, Arc::new(earlier))),
            ids,
            journal.clone(),
            "its executor is gone",
            false,
        );
    } else {
        let (control, controls) = mpsc::channel(1);
        match (owner, case.cancel_after) {
            (Owner::Continues, _) => journal.append(Entry::RunResumed(v1::RunResumed::default())),
            (_, Some(after)) => drop(tokio::spawn(async move {
                sleep(after * SECOND + SECOND / 2).await;
                control
                    .send(Control::Cancel { by: v1::CancelledBy::Caller, reason: "enough".into() })
                    .await
                    .ok();
            })),
            (_, None) => {}
        }
        let scripted = Arc::new(Scripted {
            plan: plan.clone(),
            script: case.script(),
            started: Mutex::default(),
        });
        let mut account = RunReport::new(plan.clone(), ids, journal.clone(), Arc::new(earlier));
        account.recorder = Recorder(Some(log.clone()));
        let limits = plan.clusters.iter().map(|_| Limit::Fixed(case.bound)).collect();
        let actions = Arc::new(Logged { scripted, log: log.clone() });
        run(account, actions, limits, controls, async |_| Vec::new()).await;
    }
    journal.close();
    let mut acts = Vec::new();
    let mut reader = journal.read_all();
    while let Some(events) = reader.next().await {
        let new = events
            .iter()
            .map(|event| event.message().unwrap())
            .filter(|response| response.sequence > known);
        acts.extend(new.map(|response| (response.sequence, Act::Event(response.event.unwrap()))));
    }
    acts.append(&mut log.acts.lock());
    acts.sort_by_key(|(sequence, _)| *sequence);
    earlier_acts.iter().cloned().chain(acts.into_iter().map(|(_, act)| act)).collect()
}

fn object_of(result: &v1::TargetResult) -> Object {
    let is_west = result.target == Some(v1::target_result::Target::Cluster("west".into()));
    (result.step_id.trim_start_matches("id-").into(), is_west.into())
}

/// Returns the objects that are written and not reverted in the end.
fn written(acts: &[Act]) -> BTreeSet<Object> {
    let mut objects = BTreeSet::new();
    for act in acts {
        match act {
            Act::Write(object) => _ = objects.insert(object.clone()),
            Act::Revert(object) => _ = objects.remove(object),
            _ => {}
        }
    }
    objects
}

/// Checks the laws that hold for every run, and returns its summary.
fn checked(acts: &[Act]) -> v1::RunSummary {
    let mut seen = HashSet::new();
    let mut ended = HashMap::new();
    let mut outcomes = HashMap::new();
    let mut summary = None;
    let mut is_reverting = false;
    for act in acts {
        assert!(summary.is_none(), "nothing follows the summary");
        match act {
            Act::Event(Entry::StepStarted(started)) => {
                assert!(seen.insert((started.step_id.clone(), 0)), "{started:?}")
            }
            Act::Event(Entry::TargetResult(result)) => {
                assert!(
                    seen.contains(&(result.step_id.clone(), 0))
                        && !seen.contains(&(result.step_id.clone(), 1)),
                    "{result:?}"
                );
                assert!(ended.insert(object_of(result), result.clone()).is_none(), "{result:?}");
            }
            Act::Event(Entry::StepResult(result)) => {
                assert!(
                    seen.insert((
                        result.step_id.clone(),
                        if result.rolled_back.is_empty() { 1 } else { 2 }
                    )),
                    "{result:?}"
                );
                assert!(
                    result.targets.iter().all(|target| ended[&object_of(target)] == *target),
                    "{result:?}"
                );
                outcomes.insert(result.step_id.clone(), result.outcome());
            }
            Act::Event(Entry::Summary(run_summary)) => summary = Some(run_summary.clone()),
            Act::Write(object) => {
                assert!(!ended.contains_key(object) && !is_reverting, "{object:?} is written late")
            }
            Act::Revert(_) => is_reverting = true,
            Act::Event(_) | Act::Checkpoint(..) | Act::Install(_) => {}
        }
    }
    for act in acts {
        if let Act::Write(object) = act {
            let outcome = ended.get(object).map(v1::TargetResult::outcome);
            assert!(
                outcome.is_some_and(|outcome| outcome != Outcome::Cancelled),
                "{object:?} was written, and is {outcome:?}"
            );
        }
    }
    let summary = summary.expect("a run ends with a summary");
    let rows: HashMap<_, _> =
        summary.rows.iter().map(|row| (row.step_id.clone(), row.outcome())).collect();
    assert_eq!(rows, outcomes);
    let left = written(acts);
    for row in summary.rows.iter().filter(|row| row.outcome() == Outcome::RolledBack) {
        assert!(left.iter().all(|(name, _)| *name != row.component), "{row:?}");
    }
    summary
}

/// Checks a run that was continued after `earlier_acts` against the `undisturbed` one.
fn check_continued(case: &Case, undisturbed: &[Act], earlier_acts: &[Act], acts: &[Act]) {
    let plan = case.plan();
    let wanted = checked(undisturbed);
    let summary = checked(acts);
    let earlier = earlier(&plan, earlier_acts);
    for act in &acts[earlier_acts.len()..] {
        match act {
            Act::Write(object) => {
                assert!(earlier.stopped.is_none(), "{object:?} is written after a cancel")
            }
            Act::Install((name, cluster)) => {
                let at = (StepIx(name.parse().unwrap()), Target::Cluster(ClusterIx(*cluster)));
                assert!(
                    !earlier.charts.contains_key(&at),
                    "the chart of {name} is installed again"
                );
            }
            _ => {}
        }
    }
    if plan.rolls_back() && summary.counts.contains_key("failed") {
        assert_eq!(written(acts), BTreeSet::new());
        assert!(!summary.counts.contains_key("succeeded"), "{summary:?}");
    }
    if earlier.stopped.is_some() {
        assert_eq!(summary.cancelled_by(), wanted.cancelled_by());
    }
    // Otherwise the timing decides what begins before a stop.
    let is_determined = case.cancel_after.is_none()
        && (!plan.stops_on_failure() || wanted.verdict() == RunVerdict::Succeeded);
    if is_determined
        || (earlier.rolling_back.is_some()
            && !events(earlier_acts).any(|event| matches!(event, Entry::RunResumed(_))))
    {
        let rows = |summary: &v1::RunSummary| {
            let row = |row: &v1::SummaryRow| {
                (row.outcome(), row.fulfilled_by.clone(), row.prerequisites.clone())
            };
            (
                summary.verdict(),
                summary.cancelled_by(),
                summary.rows.iter().map(row).collect::<Vec<_>>(),
            )
        };
        assert_eq!((rows(&summary), written(acts)), (rows(&wanted), written(undisturbed)));
    }
}

async fn check_every_cut(case: &Case, second: prop::sample::Index) {
    let undisturbed = own(case, Owner::First, &[]).await;
    // The summary is committed together with the end of the run.
    for cut in 0..undisturbed.len() {
        let earlier_acts = crashed(&undisturbed, cut);
        let continued = own(case, Owner::Continues, &earlier_acts).await;
        check_continued(case, &undisturbed, &earlier_acts, &continued);

        let again = crashed(
            &continued,
            earlier_acts.len() + 1 + second.index(continued.len() - earlier_acts.len() - 1),
        );
        check_continued(case, &undisturbed, &again, &own(case, Owner::Continues, &again).await);

        for earlier_acts in [&earlier_acts, &again] {
            let concluded = own(case, Owner::Concludes, earlier_acts).await;
            let summary = checked(&concluded);
            assert_eq!(summary.warnings[0], "its executor is gone");
            let is_lost = summary.cancelled_by() == v1::CancelledBy::ExecutorLost;
            assert!(is_lost || !summary.counts.contains_key("indeterminate"), "{summary:?}");
            let name = case.with_chart.to_string();
            let is_reported = |event: &Entry| {
                matches!(
                    event,
                    Entry::StepResult(result) if result.component.as_ref().is_some_and(
                        |component| component.name == name
                    ),
                )
            };
            let has_installed = earlier_acts.iter().any(|act| matches!(act, Act::Install(_)));
            if has_installed
                && earlier(&case.plan(), earlier_acts).charts.is_empty()
                && !events(earlier_acts).any(is_reported)
            {
                assert!(
                    summary.warnings[1].contains(&format!("the charts of {name};")),
                    "{summary:?}"
                );
            }
            if earlier(&case.plan(), earlier_acts).must_roll_back(&case.plan())
                && !written(earlier_acts).is_empty()
            {
                assert!(
                    is_lost
                        && summary
                            .warnings
                            .iter()
                            .any(|warning| warning.contains("rollback was not finished"))
                );
            }
        }
    }
    let all_recorded = own(case, Owner::Concludes, &undisturbed[..undisturbed.len() - 1]).await;
    let summary = checked(&all_recorded);
    let wanted = checked(&undisturbed);
    assert_eq!(
        (summary.verdict(), summary.cancelled_by()),
        (wanted.verdict(), wanted.cancelled_by())
    );
    assert_eq!(summary.rows, wanted.rows);
}

proptest! {
    #![
        proptest_config(
            ProptestConfig {
                cases: crate::exhaustive::cases(12, 48),
                rng_seed: RngSeed::Fixed(26),
                failure_persistence: None,
                max_shrink_iters: 100,
                ..ProptestConfig::default()
            }
        )
    ]

    #[test]
    fn run_ends_truthfully_wherever_its_record_is_cut(
        case in cases(),
        second in any::<prop::sample::Index>(),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        runtime.block_on(check_every_cut(&case, second));
    }
}

#[test]
fn record_that_cannot_be_understood_is_refused() {
    let read = |checkpoint: &'static [u8]| {
        resume::load(&plan("a"), &[], &[Bytes::from_static(checkpoint)]).map(drop)
    };
    // The beginning of a rollback because of the first step, as it is stored; then of the eighth,
    // which the plan does not have.
    assert_eq!(read(b"\x48\x00"), Ok(()));
    assert_eq!(read(b"\x48\x07"), Err(Error::NotInPlan("step")));
    assert!(read(b"\xf8\x07\x01").unwrap_err().to_string().contains("newer executor"));
    assert!(read(b"\xff").unwrap_err().to_string().contains("damaged"));
}
