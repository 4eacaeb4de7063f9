//! Invariants of the schedule, in examples and in random runs.

mod relations;

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::plan::{ClusterIx, Node};

const TIMEOUT: Duration = Duration::from_secs(60);
const EAST: Target = Target::Cluster(ClusterIx(0));
const WEST: Target = Target::Cluster(ClusterIx(1));

fn node(targets: &[Target], depends_on: &[u32], runs_after: &[u32]) -> Node {
    Node {
        targets: targets.to_vec(),
        depends_on: depends_on.iter().copied().map(StepIx).collect(),
        runs_after: runs_after.iter().copied().map(StepIx).collect(),
        ..Node::default()
    }
}

fn prepared_node(targets: &[Target], depends_on: &[u32], runs_after: &[u32]) -> Node {
    Node { is_prepared: true, ..node(targets, depends_on, runs_after) }
}

/// Returns the same value for both clusters.
fn both<T: Clone>(value: T) -> Targets<T> {
    Targets { clusters: vec![value; 2].into(), adapters: Vec::new().into() }
}

fn schedule(nodes: &[Node], limit: usize) -> Schedule {
    Schedule::new(RunMode::Execute, nodes, &both((limit, TIMEOUT)))
}

fn dry_run(nodes: &[Node], limit: usize) -> Schedule {
    Schedule::new(RunMode::DryRun, nodes, &both((limit, TIMEOUT)))
}

/// Returns the number of a cluster.
fn number(target: Target) -> u16 {
    match target {
        Target::Cluster(cluster) => cluster.0,
        Target::Adapter(_) => panic!("there are no adapters here"),
    }
}

fn started(commands: &[Command]) -> Vec<(u32, u16)> {
    commands
        .iter()
        .filter_map(|command| match command {
            Command::Start { step, target, .. } => Some((step.0, number(*target))),
            _ => None,
        })
        .collect()
}

fn preparing(commands: &[Command]) -> Vec<(u32, u16)> {
    commands
        .iter()
        .filter_map(|command| match command {
            Command::Prepare { step, target } => Some((step.0, number(*target))),
            _ => None,
        })
        .collect()
}

fn prepared(step: u32, target: Target) -> ScheduleEvent {
    ScheduleEvent::Prepared { step: StepIx(step), target }
}

fn settled(commands: &[Command]) -> Vec<(u32, StepOutcome)> {
    commands
        .iter()
        .filter_map(|command| match command {
            Command::Settle { step, ending, .. } => Some((step.0, *ending)),
            _ => None,
        })
        .collect()
}

fn end(step: u32, target: Target, end: AttemptOutcome) -> ScheduleEvent {
    ScheduleEvent::Ended { step: StepIx(step), target, end }
}

fn again(after: Option<Duration>, lost: bool) -> AttemptOutcome {
    AttemptOutcome::Again {
        after,
        retry_policy: RetryPolicy { budget: Duration::from_secs(30), tries: 3 },
        lost,
    }
}

#[test]
fn empty_plan_finishes_at_once() {
    let mut schedule = schedule(&[], 1);
    assert_eq!(schedule.handle(ScheduleEvent::Begin, Instant::now()), [Command::Finish]);
}

#[test]
fn dependent_starts_when_its_dependency_succeeded_on_every_cluster() {
    let now = Instant::now();
    let mut schedule =
        schedule(&[node(&[EAST, WEST], &[], &[]), node(&[EAST, WEST], &[0], &[])], 8);
    assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)), [(0, 0), (0, 1)]);
    assert_eq!(started(&schedule.handle(end(0, EAST, AttemptOutcome::Succeeded), now)), []);
    assert_eq!(
        started(&schedule.handle(end(0, WEST, AttemptOutcome::Succeeded), now)),
        [(1, 0), (1, 1)]
    );
}

#[test]
fn target_is_busy_while_something_is_in_flight_and_full_at_its_limit() {
    let now = Instant::now();
    let alone = || node(&[EAST], &[], &[]);
    let mut schedule = schedule(&[alone(), alone(), alone()], 2);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let state = |schedule: &Schedule, target| {
        (schedule.limit(target), schedule.is_busy(target), schedule.is_full(target))
    };
    assert_eq!(
        (state(&schedule, EAST), state(&schedule, WEST)),
        ((2, true, true), (2, false, false))
    );
    assert_eq!(
        started(&schedule.handle(ScheduleEvent::Limit { target: EAST, limit: 4 }, now)),
        [(2, 0)]
    );
    assert_eq!(state(&schedule, EAST), (4, true, false));
    (0..3).for_each(|step| drop(schedule.handle(end(step, EAST, AttemptOutcome::Succeeded), now)));
    assert_eq!(state(&schedule, EAST), (4, false, false));
}

#[test]
fn later_steps_see_how_an_earlier_one_stands_on_their_own_cluster() {
    let now = Instant::now();
    let mut schedule =
        schedule(&[node(&[EAST, WEST], &[], &[]), node(&[EAST, WEST], &[], &[0])], 8);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let _ = schedule.handle(end(0, WEST, AttemptOutcome::Failed), now);
    let predecessor_state =
        |schedule: &Schedule, target| schedule.predecessor_state(StepIx(0), target);
    assert_eq!(
        (predecessor_state(&schedule, EAST), predecessor_state(&schedule, WEST)),
        (PredecessorState::Sound, PredecessorState::Failed)
    );
    let _ = schedule.handle(end(0, EAST, AttemptOutcome::Indeterminate), now);
    assert_eq!(
        (predecessor_state(&schedule, EAST), predecessor_state(&schedule, WEST)),
        (PredecessorState::Missing, PredecessorState::Failed)
    );
}

/// An attempt gets half of the remaining time, so that another one can follow, or all of it if half
/// is too short for an attempt.
#[test]
fn attempt_leaves_time_for_another_one_unless_there_is_too_little() {
    let now = Instant::now();
    let deadlines = |commands: &[Command]| {
        commands.iter().find_map(|command| match command {
            Command::Start { response_deadline, deadline, .. } => {
                Some((*response_deadline - now, *deadline - now))
            }
            _ => None,
        })
    };
    let mut schedule = schedule(&[node(&[EAST], &[], &[])], 1);
    assert_eq!(
        deadlines(&schedule.handle(ScheduleEvent::Begin, now)),
        Some((TIMEOUT / 2, TIMEOUT))
    );
    let _ = schedule.handle(end(0, EAST, again(Some(Duration::ZERO), false)), now);
    let late = now + TIMEOUT * 13 / 16;
    let woken = schedule.handle(ScheduleEvent::Woken { step: StepIx(0), target: EAST }, late);
    assert_eq!(deadlines(&woken), Some((TIMEOUT, TIMEOUT)));
}

#[test]
fn undeclared_order_holds_cluster_by_cluster() {
    let now = Instant::now();
    let mut schedule =
        schedule(&[node(&[EAST, WEST], &[], &[]), node(&[EAST, WEST], &[], &[0])], 8);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    assert_eq!(started(&schedule.handle(end(0, EAST, AttemptOutcome::Succeeded), now)), [(1, 0)]);
}

#[test]
fn undeclared_order_never_withholds() {
    let now = Instant::now();
    let mut schedule = schedule(&[node(&[EAST], &[], &[]), node(&[EAST], &[], &[0])], 8);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    assert_eq!(started(&schedule.handle(end(0, EAST, AttemptOutcome::Failed), now)), [(1, 0)]);
}

/// A unit that is retried does not run out of time behind more urgent ones.
#[test]
fn who_was_throttled_is_tried_before_what_is_new() {
    // a; b; c; d; e -> b; f -> e. With room for one, a waits beside e, which has a longer chain
    // behind it.
    let now = Instant::now();
    let alone = || node(&[EAST], &[], &[]);
    let nodes =
        [alone(), alone(), alone(), alone(), node(&[EAST], &[1], &[]), node(&[EAST], &[4], &[])];
    let mut schedule = schedule(&nodes, 8);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let _ = schedule.handle(end(0, EAST, again(Some(Duration::ZERO), false)), now);
    let _ = schedule.handle(ScheduleEvent::Limit { target: EAST, limit: 1 }, now);
    let _ = schedule.handle(ScheduleEvent::Woken { step: StepIx(0), target: EAST }, now);
    assert_eq!(started(&schedule.handle(end(1, EAST, AttemptOutcome::Succeeded), now)), []);
    assert_eq!(started(&schedule.handle(end(2, EAST, AttemptOutcome::Succeeded), now)), []);
    assert!(schedule.is_busy(EAST));
    assert_eq!(started(&schedule.handle(end(3, EAST, AttemptOutcome::Succeeded), now)), [(0, 0)]);
}

#[test]
fn diamond_with_one_failure_withholds_at_once_and_names_the_root() {
    // a; b -> a; c -> a; d -> b, c; e -> d. c fails while b is still running.
    let now = Instant::now();
    let nodes = [
        node(&[EAST], &[], &[]),
        node(&[EAST], &[0], &[]),
        node(&[EAST], &[0], &[]),
        node(&[EAST], &[1, 2], &[]),
        node(&[EAST], &[3], &[]),
    ];
    let mut schedule = schedule(&nodes, 8);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    assert_eq!(
        started(&schedule.handle(end(0, EAST, AttemptOutcome::Succeeded), now)),
        [(1, 0), (2, 0)]
    );
    assert_eq!(
        settled(&schedule.handle(end(2, EAST, AttemptOutcome::Failed), now)),
        [
            (2, StepOutcome::Failed),
            (3, StepOutcome::Withheld(Hold { by: StepIx(2), root: StepIx(2) })),
            (4, StepOutcome::Withheld(Hold { by: StepIx(3), root: StepIx(2) })),
        ]
    );
    let last = schedule.handle(end(1, EAST, AttemptOutcome::Succeeded), now);
    assert_eq!(settled(&last), [(1, StepOutcome::Succeeded)]);
    assert_eq!(last.last(), Some(&Command::Finish));
}

#[test]
fn failure_on_one_cluster_withholds_on_every_cluster_and_the_step_goes_on_elsewhere() {
    let now = Instant::now();
    let mut schedule =
        schedule(&[node(&[EAST, WEST], &[], &[]), node(&[EAST, WEST], &[0], &[])], 8);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let withheld = StepOutcome::Withheld(Hold { by: StepIx(0), root: StepIx(0) });
    assert_eq!(
        settled(&schedule.handle(end(0, EAST, AttemptOutcome::Failed), now)),
        [(1, withheld)]
    );
    assert_eq!(
        settled(&schedule.handle(end(0, WEST, AttemptOutcome::Succeeded), now)),
        [(0, StepOutcome::Failed)]
    );
}

/// Steps after a failing one are tried too, and are settled once everything is known that would
/// have held them back.
#[test]
fn dry_run_tries_everything_and_says_what_would_be_withheld() {
    // a on both clusters; b -> a on one of them; c -> b.
    let now = Instant::now();
    let nodes = [node(&[EAST, WEST], &[], &[]), node(&[EAST], &[0], &[]), node(&[EAST], &[1], &[])];
    let mut schedule = dry_run(&nodes, 8);
    assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)), [(0, 0), (0, 1)]);
    assert_eq!(started(&schedule.handle(end(0, EAST, AttemptOutcome::Succeeded), now)), [(1, 0)]);
    let commands = schedule.handle(end(1, EAST, AttemptOutcome::Succeeded), now);
    assert_eq!((started(&commands), settled(&commands)), (vec![(2, 0)], vec![]));
    assert_eq!(settled(&schedule.handle(end(2, EAST, AttemptOutcome::Succeeded), now)), []);
    let held = |commands: &[Command]| -> Vec<_> {
        let settled = commands.iter().filter_map(|command| match command {
            Command::Settle { step, would_be_withheld, .. } => Some((step.0, *would_be_withheld)),
            _ => None,
        });
        settled.collect()
    };
    let last = schedule.handle(end(0, WEST, AttemptOutcome::Failed), now);
    let hold = |by, root| Some(Hold { by: StepIx(by), root: StepIx(root) });
    assert_eq!(held(&last), [(0, None), (1, hold(0, 0)), (2, hold(1, 0))]);
    assert_eq!(last.last(), Some(&Command::Finish));
}

#[test]
fn what_is_not_ready_holds_back_its_dependents_and_counts_as_applied() {
    let now = Instant::now();
    let nodes = [node(&[EAST, WEST], &[], &[]), node(&[EAST], &[0], &[]), node(&[EAST], &[], &[0])];
    let mut schedule = schedule(&nodes, 8);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let commands = schedule.handle(end(0, EAST, AttemptOutcome::NotReady), now);
    let hold = Hold { by: StepIx(0), root: StepIx(0) };
    assert_eq!(
        (settled(&commands), started(&commands)),
        (vec![(1, StepOutcome::Withheld(hold))], vec![(2, 0)])
    );
    assert_eq!(schedule.predecessor_state(StepIx(0), EAST), PredecessorState::Sound);
    assert_eq!(
        settled(&schedule.handle(end(0, WEST, AttemptOutcome::Succeeded), now)),
        [(0, StepOutcome::NotReady)]
    );
    assert_eq!(schedule.failed(), Some(StepIx(0)));
}

#[test]
fn run_that_stops_on_failure_starts_nothing_more_and_records_what_is_in_flight() {
    // a on both clusters; b -> a; c on both clusters; d, prepared, after a.
    let now = Instant::now();
    let nodes = [
        node(&[EAST, WEST], &[], &[]),
        node(&[EAST], &[0], &[]),
        node(&[EAST, WEST], &[], &[]),
        prepared_node(&[EAST], &[], &[0]),
    ];
    let mut schedule = schedule(&nodes, 1).stopping_on_failure(true);
    assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)), [(0, 0), (0, 1)]);
    assert_eq!(started(&schedule.handle(end(0, WEST, AttemptOutcome::Succeeded), now)), [(2, 1)]);
    let commands = schedule.handle(end(0, EAST, AttemptOutcome::Failed), now);
    assert!(commands.contains(&Command::Stop { failed: StepIx(0) }));
    assert_eq!((started(&commands), preparing(&commands)), (vec![], vec![]));
    let withheld = StepOutcome::Withheld(Hold { by: StepIx(0), root: StepIx(0) });
    assert_eq!(
        settled(&commands),
        [(0, StepOutcome::Failed), (1, withheld), (3, StepOutcome::Cancelled)]
    );
    let last = schedule.handle(end(2, WEST, AttemptOutcome::Succeeded), now);
    assert_eq!(settled(&last), [(2, StepOutcome::Cancelled)]);
    assert_eq!(last.last(), Some(&Command::Finish));
}

/// What depends on a step is reverted first, and keeps it in place if it cannot be reverted.
#[test]
fn inverse_schedule_begins_with_the_dependents() {
    // a; b -> a; c -> b; d, after a.
    let now = Instant::now();
    let nodes = [
        node(&[EAST], &[], &[]),
        node(&[EAST], &[0], &[]),
        node(&[EAST], &[1], &[]),
        node(&[EAST], &[], &[0]),
    ];
    let inverse = || Schedule::inverse(&nodes, &both((8, TIMEOUT)));
    let mut schedule = inverse();
    assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)), [(2, 0), (3, 0)]);
    assert_eq!(started(&schedule.handle(end(2, EAST, AttemptOutcome::Succeeded), now)), [(1, 0)]);
    assert_eq!(started(&schedule.handle(end(1, EAST, AttemptOutcome::Succeeded), now)), []);
    assert_eq!(started(&schedule.handle(end(3, EAST, AttemptOutcome::Failed), now)), [(0, 0)]);

    let mut schedule = inverse();
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let commands = schedule.handle(end(2, EAST, AttemptOutcome::Failed), now);
    assert!(
        commands.contains(&Command::Keep { step: StepIx(1), target: EAST, by: StepIx(2) }),
        "{commands:?}"
    );
    let commands = schedule.handle(end(3, EAST, AttemptOutcome::Succeeded), now);
    assert!(
        commands.contains(&Command::Keep { step: StepIx(0), target: EAST, by: StepIx(1) }),
        "{commands:?}"
    );
    assert_eq!((started(&commands), commands.last()), (vec![], Some(&Command::Finish)));
}

#[test]
fn longest_chain_goes_first() {
    let now = Instant::now();
    let nodes = [node(&[EAST], &[], &[]), node(&[EAST], &[], &[]), node(&[EAST], &[1], &[])];
    let mut schedule = schedule(&nodes, 1);
    assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)), [(1, 0)]);
}

#[test]
fn what_only_waits_gives_its_place_to_the_next() {
    let now = Instant::now();
    let mut schedule = schedule(&[node(&[EAST], &[], &[]), node(&[EAST], &[], &[])], 1);
    assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)), [(0, 0)]);
    let written = ScheduleEvent::Written { step: StepIx(0), target: EAST };
    assert_eq!(started(&schedule.handle(written, now)), [(1, 0)]);
}

#[test]
fn retry_ends_with_the_tries_or_the_budget() {
    let now = Instant::now();
    let mut schedule = schedule(&[node(&[EAST], &[], &[])], 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    for _ in 0..2 {
        let commands = schedule.handle(end(0, EAST, again(None, false)), now);
        assert!(matches!(commands[..], [Command::Pause { .. }]));
        let _ = schedule.handle(ScheduleEvent::Woken { step: StepIx(0), target: EAST }, now);
    }
    assert_eq!(
        settled(&schedule.handle(end(0, EAST, again(None, false)), now)),
        [(0, StepOutcome::Failed)]
    );

    let mut schedule = super::tests::schedule(&[node(&[EAST], &[], &[])], 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let hour = Some(Duration::from_secs(3600));
    assert_eq!(
        settled(&schedule.handle(end(0, EAST, again(hour, false)), now)),
        [(0, StepOutcome::Failed)]
    );
}

#[test]
fn last_try_comes_when_the_retry_budget_ends() {
    let now = Instant::now();
    let mut schedule = schedule(&[node(&[EAST], &[], &[])], 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let retry_policy = RetryPolicy { budget: Duration::from_secs(4), tries: 100 };
    let unknown = || AttemptOutcome::Again { after: None, retry_policy, lost: false };
    let mut at = now;
    loop {
        let commands = schedule.handle(end(0, EAST, unknown()), at);
        let [Command::Pause { until, .. }] = commands[..] else { break };
        at = until;
        let _ = schedule.handle(ScheduleEvent::Woken { step: StepIx(0), target: EAST }, at);
    }
    assert_eq!(at - now, retry_policy.budget);
}

#[test]
fn unit_whose_time_went_by_while_it_waited_for_its_place_is_not_started_again() {
    let now = Instant::now();
    let nodes = [node(&[EAST], &[], &[]), node(&[EAST], &[], &[]), node(&[EAST], &[], &[0])];
    let mut schedule = schedule(&nodes, 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let soon = now + Duration::from_secs(1);
    let commands = schedule.handle(end(0, EAST, again(Some(Duration::from_secs(1)), false)), soon);
    assert_eq!(started(&commands), [(1, 0)]);
    // The other unit uses up the time of the first.
    let _ = schedule.handle(
        ScheduleEvent::Woken { step: StepIx(0), target: EAST },
        now + Duration::from_secs(2),
    );
    let commands = schedule.handle(end(1, EAST, AttemptOutcome::Succeeded), now + TIMEOUT);
    assert_eq!(settled(&commands), [(1, StepOutcome::Succeeded), (0, StepOutcome::Failed)]);
    assert_eq!(started(&commands), [(2, 0)]);
}

/// The last attempt starts when exactly the least time for one is left. No later one is awaited.
#[test]
fn last_attempt_has_the_least_time_that_one_needs() {
    let now = Instant::now();
    let least = TIMEOUT / 8;
    let retry_policy = RetryPolicy { budget: 2 * TIMEOUT, tries: 100 };
    let retry = |after| AttemptOutcome::Again { after, retry_policy, lost: false };
    let in_time = Some(TIMEOUT - least);
    for (after, may) in
        [(in_time, true), (in_time.map(|after| after + Duration::from_millis(1)), false)]
    {
        let mut schedule = schedule(&[node(&[EAST], &[], &[])], 1);
        let _ = schedule.handle(ScheduleEvent::Begin, now);
        let commands = schedule.handle(end(0, EAST, retry(after)), now);
        assert_eq!(matches!(commands[..], [Command::Pause { .. }]), may, "{commands:?}");
        if may {
            let last = now + TIMEOUT - least;
            assert_eq!(
                started(
                    &schedule.handle(ScheduleEvent::Woken { step: StepIx(0), target: EAST }, last)
                ),
                [(0, 0)]
            );
            assert_eq!(
                settled(&schedule.handle(end(0, EAST, retry(None)), last)),
                [(0, StepOutcome::Failed)]
            );
        }
    }
    // With twice that time left, another attempt may follow.
    let mut schedule = schedule(&[node(&[EAST], &[], &[])], 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let _ = schedule.handle(end(0, EAST, retry(Some(Duration::ZERO))), now);
    let late = now + TIMEOUT - 2 * least;
    let woken = schedule.handle(ScheduleEvent::Woken { step: StepIx(0), target: EAST }, late);
    assert!(
        matches!(
            woken[..],
            [Command::Start { response_deadline, .. }] if response_deadline == late + least,
        ),
        "{woken:?}"
    );
}

#[test]
fn unit_that_was_tried_and_waits_for_its_place_has_failed_when_the_run_is_cancelled() {
    let now = Instant::now();
    let mut schedule = schedule(&[node(&[EAST], &[], &[]), node(&[EAST], &[], &[])], 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    assert_eq!(
        started(&schedule.handle(end(0, EAST, again(Some(Duration::ZERO), false)), now)),
        [(1, 0)]
    );
    let _ = schedule.handle(ScheduleEvent::Woken { step: StepIx(0), target: EAST }, now);
    assert_eq!(settled(&schedule.handle(ScheduleEvent::Cancel, now)), [(0, StepOutcome::Failed)]);
}

#[test]
fn pauses_double_and_differ_between_steps() {
    for (attempts, base) in [(1, 100), (2, 200), (3, 400), (6, 3_200), (7, 5_000), (100, 5_000)] {
        let base = Duration::from_millis(base);
        let pauses: BTreeSet<_> = (0..100).map(|step| backoff(StepIx(step), attempts)).collect();
        assert!(
            pauses.iter().all(|pause| (base..base * 5 / 4).contains(pause)),
            "{attempts}: {pauses:?}"
        );
        assert!(
            pauses.len() > 50 && pauses.last() > Some(&(base * 6 / 5)),
            "{attempts}: {pauses:?}"
        );
    }
}

#[test]
fn trouble_of_one_kind_does_not_use_up_the_tries_of_another() {
    let now = Instant::now();
    let mut schedule = schedule(&[node(&[EAST], &[], &[])], 1);
    let retry_policy = RetryPolicy { budget: Duration::from_secs(30), tries: 100 };
    let throttled = || AttemptOutcome::Again { after: None, retry_policy, lost: false };
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    for attempt in [throttled(), throttled(), throttled(), again(None, true), again(None, true)] {
        let commands = schedule.handle(end(0, EAST, attempt), now);
        assert!(matches!(commands[..], [Command::Pause { .. }]), "{commands:?}");
        let _ = schedule.handle(ScheduleEvent::Woken { step: StepIx(0), target: EAST }, now);
    }
    assert_eq!(
        settled(&schedule.handle(end(0, EAST, again(None, true)), now)),
        [(0, StepOutcome::Indeterminate)]
    );

    let mut schedule = super::tests::schedule(&[node(&[EAST], &[], &[])], 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let late = now + TIMEOUT - Duration::from_millis(50);
    // The step's timeout applies whatever the retry policy.
    assert_eq!(
        settled(&schedule.handle(end(0, EAST, throttled()), late)),
        [(0, StepOutcome::Failed)]
    );
}

#[test]
fn lost_response_makes_a_unit_that_is_given_up_indeterminate() {
    let now = Instant::now();
    let mut schedule = schedule(&[node(&[EAST], &[], &[])], 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let _ = schedule.handle(end(0, EAST, again(None, true)), now);
    let commands = schedule.handle(ScheduleEvent::Cancel, now);
    assert_eq!(settled(&commands), [(0, StepOutcome::Indeterminate)]);
}

#[test]
fn cancel_lets_writes_end_and_starts_nothing() {
    let now = Instant::now();
    let mut schedule = schedule(
        &[node(&[EAST, WEST], &[], &[]), node(&[EAST], &[], &[]), node(&[EAST], &[0], &[])],
        1,
    );
    assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)), [(0, 0), (0, 1)]);
    assert_eq!(
        settled(&schedule.handle(ScheduleEvent::Cancel, now)),
        [(1, StepOutcome::Cancelled), (2, StepOutcome::Cancelled)]
    );
    let _ = schedule.handle(end(0, EAST, AttemptOutcome::Succeeded), now);
    let last = schedule.handle(end(0, WEST, AttemptOutcome::Succeeded), now);
    assert_eq!(settled(&last), [(0, StepOutcome::Succeeded)]);
    assert_eq!(last.last(), Some(&Command::Finish));
}

#[test]
fn unit_is_prepared_when_nothing_holds_it_back_and_starts_after_that() {
    let now = Instant::now();
    let mut schedule =
        schedule(&[node(&[EAST], &[], &[]), prepared_node(&[EAST, WEST], &[0], &[])], 8);
    assert_eq!(preparing(&schedule.handle(ScheduleEvent::Begin, now)), []);
    let commands = schedule.handle(end(0, EAST, AttemptOutcome::Succeeded), now);
    assert_eq!((preparing(&commands), started(&commands)), (vec![(1, 0), (1, 1)], vec![]));
    assert_eq!(started(&schedule.handle(prepared(1, WEST), now)), [(1, 1)]);
    assert_eq!(started(&schedule.handle(prepared(1, EAST), now)), [(1, 0)]);
}

#[test]
fn preparing_takes_no_place_and_none_of_the_steps_time() {
    let now = Instant::now();
    let mut schedule = schedule(&[prepared_node(&[EAST], &[], &[]), node(&[EAST], &[], &[])], 1);
    let commands = schedule.handle(ScheduleEvent::Begin, now);
    assert_eq!((preparing(&commands), started(&commands)), (vec![(0, 0)], vec![(1, 0)]));
    let _ = schedule.handle(end(1, EAST, AttemptOutcome::Succeeded), now);
    let late = now + 10 * TIMEOUT;
    let commands = schedule.handle(prepared(0, EAST), late);
    assert!(
        matches!(
            commands[..],
            [Command::Start { deadline, attempt: 1, .. }] if deadline == late + TIMEOUT,
        ),
        "{commands:?}"
    );
}

#[test]
fn nothing_is_prepared_for_a_step_that_is_withheld() {
    let now = Instant::now();
    let mut schedule = schedule(&[node(&[EAST], &[], &[]), prepared_node(&[EAST], &[0], &[])], 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let commands = schedule.handle(end(0, EAST, AttemptOutcome::Failed), now);
    assert_eq!(preparing(&commands), []);
    assert_eq!(commands.last(), Some(&Command::Finish));
}

#[test]
fn cancelled_run_waits_until_preparations_are_over() {
    let now = Instant::now();
    let nodes = [prepared_node(&[EAST, WEST], &[], &[]), prepared_node(&[EAST], &[0], &[])];
    let mut schedule = schedule(&nodes, 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    assert_eq!(
        settled(&schedule.handle(ScheduleEvent::Cancel, now)),
        [(1, StepOutcome::Cancelled)]
    );
    assert_eq!(schedule.handle(prepared(0, EAST), now).len(), 1);
    let last = schedule.handle(prepared(0, WEST), now);
    assert_eq!(settled(&last), [(0, StepOutcome::Cancelled)]);
    assert_eq!((started(&last), last.last()), (vec![], Some(&Command::Finish)));
}

#[test]
fn a_lowered_limit_holds_for_what_starts_next() {
    let now = Instant::now();
    let nodes: Vec<_> = (0..4).map(|_| node(&[EAST], &[], &[])).collect();
    let mut schedule = schedule(&nodes, 2);
    assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)).len(), 2);
    let _ = schedule.handle(ScheduleEvent::Limit { target: EAST, limit: 1 }, now);
    assert_eq!(started(&schedule.handle(end(0, EAST, AttemptOutcome::Succeeded), now)), []);
    assert_eq!(started(&schedule.handle(end(1, EAST, AttemptOutcome::Succeeded), now)).len(), 1);
}

#[test]
fn long_chain_and_wide_fan_are_linear() {
    let now = Instant::now();
    let count = 100_000;
    let chain: Vec<_> = (0..count)
        .map(|ix| node(&[EAST], if ix == 0 { &[] } else { std::slice::from_ref(&ix) }, &[]))
        .map(|mut node| {
            node.depends_on.iter_mut().for_each(|ix| ix.0 -= 1);
            node
        })
        .collect();
    let mut schedule = schedule(&chain, 1);
    let _ = schedule.handle(ScheduleEvent::Begin, now);
    let commands = schedule.handle(end(0, EAST, AttemptOutcome::Failed), now);
    assert_eq!(settled(&commands).len(), count as usize);
    assert_eq!(commands.last(), Some(&Command::Finish));
}

#[derive(Clone, Debug)]
struct World {
    mode: RunMode,
    nodes: Vec<Node>,
    limit: usize,
    /// Numbers that decide, one after the other, what happens next.
    fate: Vec<u8>,
    cancel_at: Option<usize>,
    /// Whether the run stops at the first failure.
    stops: bool,
    /// Whether the schedule goes through the inverse of some nodes. `nodes` are the inverse ones.
    of_inverse: Option<Vec<Node>>,
}

/// Returns the nodes with all edges turned round.
fn inverted(nodes: &[Node]) -> Vec<Node> {
    let pointing_at = |ix: usize, edges: fn(&Node) -> &Vec<StepIx>| -> Vec<StepIx> {
        let others = nodes.iter().enumerate().filter(|(_, node)| edges(node).contains(&ix.into()));
        others.map(|(other, _)| other.into()).collect()
    };
    let inverted = nodes.iter().enumerate().map(|(ix, node)| Node {
        targets: node.targets.clone(),
        depends_on: pointing_at(ix, |node| &node.depends_on),
        runs_after: pointing_at(ix, |node| &node.runs_after),
        ..Node::default()
    });
    inverted.collect()
}

impl World {
    fn schedule(&self) -> Schedule {
        let lanes = Targets {
            clusters: vec![(self.limit, TIMEOUT); 4].into(),
            adapters: Vec::new().into(),
        };
        let schedule = match &self.of_inverse {
            Some(nodes) => Schedule::inverse(nodes, &lanes),
            None => Schedule::new(self.mode, &self.nodes, &lanes),
        };
        schedule.stopping_on_failure(self.stops)
    }

    /// Steps that must succeed before this one.
    fn dependencies(&self, step: StepIx) -> &[StepIx] {
        match self.mode {
            RunMode::Execute if self.of_inverse.is_none() => {
                &self.nodes[step.0 as usize].depends_on
            }
            _ => &[],
        }
    }

    /// In the inverse order: the steps that must succeed on the same target before this one.
    fn needing(&self, step: StepIx, target: Target) -> impl Iterator<Item = &StepIx> {
        let steps =
            self.of_inverse.iter().flat_map(move |_| &self.nodes[step.0 as usize].depends_on);
        steps.filter(move |dependency| self.nodes[dependency.0 as usize].targets.contains(&target))
    }

    /// Steps that would have to succeed first if this were not a dry run.
    fn dry_run_dependencies(&self, step: StepIx) -> &[StepIx] {
        match self.mode {
            RunMode::Execute => &[],
            RunMode::DryRun => &self.nodes[step.0 as usize].depends_on,
        }
    }

    /// Steps that must end before this one.
    fn earlier(&self, step: StepIx) -> impl Iterator<Item = &StepIx> {
        self.dry_run_dependencies(step).iter().chain(&self.nodes[step.0 as usize].runs_after)
    }
}

fn has_failed(concluded: &BTreeMap<(StepIx, Target), UnitOutcome>, step: StepIx) -> bool {
    concluded.iter().any(|((at, _), outcome)| *at == step && *outcome == UnitOutcome::Failed)
}

fn world() -> impl Strategy<Value = World> {
    let nodes = (1usize..24, 1u16..4).prop_flat_map(|(count, clusters)| {
        let step = (
            prop::collection::btree_set(0..clusters, 1..=clusters as usize),
            prop::collection::vec(any::<prop::sample::Index>(), 0..3),
            prop::collection::vec(any::<prop::sample::Index>(), 0..3),
            any::<bool>(),
        );
        prop::collection::vec(step, count).prop_map(|steps| {
            let pick = |set: Vec<prop::sample::Index>, ix: usize| -> Vec<StepIx> {
                if ix == 0 {
                    return Vec::new();
                }
                let picked: BTreeSet<_> =
                    set.into_iter().map(|index| StepIx(index.index(ix) as u32)).collect();
                picked.into_iter().collect()
            };
            steps
                .into_iter()
                .enumerate()
                .map(|(ix, (clusters, depends_on, runs_after, is_prepared))| Node {
                    targets: clusters
                        .into_iter()
                        .map(|cluster| Target::Cluster(ClusterIx(cluster)))
                        .collect(),
                    depends_on: pick(depends_on, ix),
                    runs_after: pick(runs_after, ix),
                    is_prepared,
                    ..Node::default()
                })
                .collect::<Vec<_>>()
        })
    });
    let mode = prop_oneof![Just(Some(RunMode::Execute)), Just(Some(RunMode::DryRun)), Just(None)];
    let fate = prop::collection::vec(any::<u8>(), 1..64);
    (mode, nodes, 1usize..4, fate, prop::option::of(0usize..40), any::<bool>()).prop_map(
        |(mode, nodes, limit, fate, cancel_at, stops)| {
            let (nodes, of_inverse) =
                if mode.is_some() { (nodes, None) } else { (inverted(&nodes), Some(nodes)) };
            World {
                mode: mode.unwrap_or(RunMode::Execute),
                nodes,
                limit,
                fate,
                cancel_at,
                stops,
                of_inverse,
            }
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    /// Dependencies succeed first, then preparations end; the limit holds; each step has one
    /// ending; the run always finishes, once and last; it can be cancelled in any state. A
    /// dry run withholds nothing and reports for each step what would have held it back. A
    /// run that stops on failure does so at the first step that holds others back. The inverse
    /// order obeys the same laws, on each cluster by itself.
    #[test]
    fn laws_hold_in_every_run(world in world()) {
        let mut schedule = world.schedule();
        let mut now = Instant::now();
        let mut fate = world.fate.iter().copied().cycle();
        let mut running: Vec<(StepIx, Target)> = Vec::new();
        let mut in_flight: BTreeMap<(StepIx, Target), bool> = BTreeMap::new();
        let mut pausing: Vec<(StepIx, Target, Instant)> = Vec::new();
        let mut preparing: Vec<(StepIx, Target)> = Vec::new();
        let mut prepared: BTreeSet<(StepIx, Target)> = BTreeSet::new();
        let mut concluded: BTreeMap<(StepIx, Target), UnitOutcome> = BTreeMap::new();
        let mut attempted: BTreeSet<StepIx> = BTreeSet::new();
        let mut endings: BTreeMap<StepIx, StepOutcome> = BTreeMap::new();
        let mut held: BTreeMap<StepIx, StepIx> = BTreeMap::new();
        let mut first_failed = None;
        let mut must_stop = false;
        let mut has_stopped = false;
        let mut cancelled = false;
        let mut finished = false;
        let mut event = ScheduleEvent::Begin;
        for turn in 0.. {
            prop_assert!(turn < 10_000, "a run must end");
            for command in schedule.handle(event.clone(), now) {
                prop_assert!(!finished, "nothing follows Finish");
                match command {
                    Command::Prepare { step, target } => {
                        prop_assert!(!cancelled && world.nodes[step.0 as usize].is_prepared);
                        for dependency in world.dependencies(step) {
                            prop_assert_eq!(endings.get(dependency), Some(&StepOutcome::Succeeded));
                        }
                        prop_assert!(prepared.insert((step, target)), "a unit is prepared once");
                        preparing.push((step, target));
                    }
                    Command::Start { step, target, response_deadline, deadline, .. } => {
                        prop_assert!(!cancelled);
                        prop_assert!(now <= response_deadline && response_deadline <= deadline);
                        let node = &world.nodes[step.0 as usize];
                        prop_assert!(!preparing.contains(&(step, target)));
                        prop_assert_eq!(node.is_prepared, prepared.contains(&(step, target)));
                        for dependency in world.dependencies(step) {
                            prop_assert_eq!(endings.get(dependency), Some(&StepOutcome::Succeeded));
                        }
                        for needing in world.needing(step, target) {
                            prop_assert_eq!(
                                concluded.get(&(*needing, target)),
                                Some(&UnitOutcome::Succeeded),
                            );
                        }
                        for earlier in world.earlier(step) {
                            let targets = &world.nodes[earlier.0 as usize].targets;
                            let is_over = |at: &Target| concluded.contains_key(&(*earlier, *at));
                            let there = targets.contains(&target);
                            let over = endings.contains_key(earlier)
                                || if there {
                                    is_over(&target)
                                } else {
                                    world.of_inverse.is_some() || targets.iter().all(is_over)
                                };
                            prop_assert!(
                                over,
                                "{:?} on {:?} started before {:?} ended",
                                step,
                                target,
                                earlier,
                            );
                        }
                        prop_assert!(!endings.contains_key(&step));
                        attempted.insert(step);
                        running.push((step, target));
                        in_flight.insert((step, target), true);
                        let busy = in_flight
                            .iter()
                            .filter(|((_, at), holds)| *at == target && **holds)
                            .count();
                        prop_assert!(busy <= world.limit);
                    }
                    Command::Pause { step, target, until } => {
                        prop_assert!(!cancelled && until >= now);
                        pausing.push((step, target, until));
                    }
                    Command::Keep { step, target, by } => {
                        prop_assert!(
                            world.needing(step, target).any(|needing_step| *needing_step == by)
                        );
                        prop_assert!(concluded[&(by, target)] != UnitOutcome::Succeeded);
                    }
                    Command::Conclude { step, target, outcome } => {
                        prop_assert!(concluded.insert((step, target), outcome).is_none());
                        pausing.retain(|(paused, at, _)| (*paused, *at) != (step, target));
                        let is_cancelled = cancelled || matches!(event, ScheduleEvent::Cancel);
                        let is_refused = matches!(
                            event,
                            ScheduleEvent::Ended { end: AttemptOutcome::Failed, .. },
                        );
                        if outcome.holds_back()
                            && (!is_cancelled || is_refused)
                            && first_failed.is_none()
                        {
                            first_failed = Some(step);
                            must_stop =
                                world.stops && world.mode == RunMode::Execute && !is_cancelled;
                        }
                    }
                    Command::Stop { failed } => {
                        prop_assert_eq!(
                            (Some(failed), must_stop, has_stopped),
                            (first_failed, true, false),
                        );
                        has_stopped = true;
                        cancelled = true;
                    }
                    Command::Settle { step, ending, would_be_withheld } => {
                        prop_assert!(
                            !preparing.iter().any(|(unit, _)| *unit == step),
                            "it is still being prepared",
                        );
                        prop_assert!(endings.insert(step, ending).is_none());
                        held.extend(would_be_withheld.map(|hold| (step, hold.root)));
                        if !cancelled && !matches!(event, ScheduleEvent::Cancel) {
                            let failed = |step| has_failed(&concluded, step);
                            let held_by = |by: &StepIx| {
                                held.get(by).copied().or_else(|| failed(*by).then_some(*by))
                            };
                            let mut behind = world.dry_run_dependencies(step).iter();
                            let expected =
                                behind.find_map(|&by| held_by(&by).map(|root| Hold { by, root }));
                            prop_assert_eq!(would_be_withheld, expected);
                            prop_assert!(
                                world
                                    .dry_run_dependencies(step)
                                    .iter()
                                    .all(|by| endings.contains_key(by))
                            );
                        }
                        match ending {
                            StepOutcome::Withheld(Hold { by, root }) => {
                                prop_assert_eq!(world.mode, RunMode::Execute);
                                prop_assert!(!attempted.contains(&step));
                                prop_assert!(world.nodes[step.0 as usize].depends_on.contains(&by));
                                let failed = concluded
                                    .iter()
                                    .any(|((at, _), outcome)| *at == root && outcome.holds_back());
                                prop_assert!(
                                    failed,
                                    "the root of a withheld chain has failed by \
                                                      itself"
                                );
                            }
                            StepOutcome::Succeeded => {
                                for &target in &world.nodes[step.0 as usize].targets {
                                    prop_assert_eq!(
                                        concluded.get(&(step, target)),
                                        Some(&UnitOutcome::Succeeded),
                                    );
                                }
                            }
                            StepOutcome::Cancelled => {
                                prop_assert!(cancelled || matches!(event, ScheduleEvent::Cancel))
                            }
                            StepOutcome::NotReady
                            | StepOutcome::Failed
                            | StepOutcome::Indeterminate => {}
                        }
                    }
                    Command::Finish => finished = true,
                }
            }
            cancelled |= matches!(event, ScheduleEvent::Cancel);
            if finished {
                break;
            }
            if world.cancel_at == Some(turn) {
                event = ScheduleEvent::Cancel;
                continue;
            }
            let choice = fate.next().expect("a cycle does not end");
            if !preparing.is_empty()
                && (choice % 3 == 0 || (running.is_empty() && pausing.is_empty()))
            {
                let (step, target) = preparing.remove(choice as usize % preparing.len());
                event = ScheduleEvent::Prepared { step, target };
                continue;
            }
            if running.is_empty() || (choice % 5 == 0 && !pausing.is_empty()) {
                prop_assert!(
                    !pausing.is_empty(),
                    "nothing runs, nothing waits, and the run has \
                                                   not ended"
                );
                let (step, target, until) = pausing.remove(choice as usize % pausing.len());
                now = now.max(until);
                event = ScheduleEvent::Woken { step, target };
                continue;
            }
            let at = choice as usize % running.len();
            let (step, target) = running[at];
            if choice % 7 == 1 && in_flight[&(step, target)] {
                in_flight.insert((step, target), false);
                event = ScheduleEvent::Written { step, target };
                continue;
            }
            running.remove(at);
            in_flight.remove(&(step, target));
            let end = match choice % 11 {
                0 | 1 => AttemptOutcome::Failed,
                2 => AttemptOutcome::Indeterminate,
                3 | 4 => again(None, choice % 2 == 0),
                5 => AttemptOutcome::NotReady,
                _ => AttemptOutcome::Succeeded,
            };
            event = ScheduleEvent::Ended { step, target, end };
        }
        prop_assert_eq!(endings.len(), world.nodes.len());
        prop_assert_eq!((schedule.failed(), has_stopped), (first_failed, must_stop));
        if !cancelled && first_failed.is_none() {
            prop_assert!(endings.values().all(|ending| *ending == StepOutcome::Succeeded));
        }
    }
}
