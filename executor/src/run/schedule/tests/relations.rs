//! The order that follows from what objects use, and from the phases of deletions.

use proptest::{sample::Index, test_runner::RngSeed};

use super::*;

const PHASES: [DeletionPhase; 4] =
    [DeletionPhase::Custom, DeletionPhase::Main, DeletionPhase::Used, DeletionPhase::Containers];

fn user(targets: &[Target], uses: &[u32]) -> Node {
    Node { uses: uses.iter().copied().map(StepIx).collect(), ..node(targets, &[], &[]) }
}

#[test]
fn user_starts_once_its_object_is_written_everywhere_and_is_withheld_if_that_is_refused() {
    let now = Instant::now();
    let nodes = [node(&[EAST, WEST], &[], &[]), user(&[EAST, WEST], &[0])];
    let written = |target| ScheduleEvent::Written { step: StepIx(0), target };
    let begun = || {
        let mut schedule = schedule(&nodes, 8);
        assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)), [(0, 0), (0, 1)]);
        assert_eq!(started(&schedule.handle(written(EAST), now)), []);
        schedule
    };
    assert_eq!(started(&begun().handle(written(WEST), now)), [(1, 0), (1, 1)]);
    assert_eq!(
        started(&begun().handle(end(0, WEST, AttemptOutcome::NotReady), now)),
        [(1, 0), (1, 1)]
    );
    let withheld = StepOutcome::Withheld(Hold { by: StepIx(0), root: StepIx(0) });
    assert_eq!(
        settled(&begun().handle(end(0, WEST, AttemptOutcome::Failed), now)),
        [(1, withheld)]
    );
}

#[test]
fn cluster_is_reverted_while_another_one_does_not_respond() {
    let now = Instant::now();
    let nodes = [node(&[EAST, WEST], &[], &[]), user(&[EAST, WEST], &[0])];
    let mut schedule = Schedule::inverse(&nodes, &both((8, TIMEOUT)));
    assert_eq!(started(&schedule.handle(ScheduleEvent::Begin, now)), [(1, 0), (1, 1)]);
    assert_eq!(started(&schedule.handle(end(1, EAST, AttemptOutcome::Succeeded), now)), [(0, 0)]);
    let commands = schedule.handle(end(1, WEST, AttemptOutcome::Indeterminate), now);
    assert!(
        commands.contains(&Command::Keep { step: StepIx(0), target: WEST, by: StepIx(1) }),
        "{commands:?}"
    );
}

/// Clusters, edges with their kinds, and phase.
type Drawn = (BTreeSet<u16>, Vec<(Index, usize)>, Option<usize>);

/// Nodes with every kind of edge, of which some have a phase.
fn nodes() -> impl Strategy<Value = Vec<Node>> {
    let edges = prop::collection::vec((any::<Index>(), 0..4_usize), 0..3);
    let step =
        (prop::collection::btree_set(0..2_u16, 1..=2), edges, prop::option::of(0..PHASES.len()));
    prop::collection::vec(step, 1..16).prop_map(|steps| {
        let node = |(ix, (clusters, edges, phase)): (usize, Drawn)| {
            let targets =
                clusters.into_iter().map(|cluster| Target::Cluster(ClusterIx(cluster))).collect();
            let mut node =
                Node { targets, phase: phase.map(|position| PHASES[position]), ..Node::default() };
            let edges = if ix == 0 { Vec::new() } else { edges };
            let edges = edges.into_iter().map(|(earlier, kind)| (earlier.index(ix), kind));
            for (earlier, kind) in edges.collect::<BTreeMap<_, _>>() {
                [&mut node.depends_on, &mut node.uses, &mut node.runs_after, &mut node.after_write]
                    [kind]
                    .push(earlier.into());
            }
            node
        };
        steps.into_iter().enumerate().map(node).collect()
    })
}

proptest! {
    #![
        proptest_config(
            ProptestConfig {
                cases: 2_000,
                rng_seed: RngSeed::Fixed(1),
                ..ProptestConfig::default()
            }
        )
    ]

    /// Edges and phases never wait for each other. A step starts only after the writes that it
    /// needs, and after the earlier phases unless an edge leads to it or from it.
    #[test]
    fn every_run_ends_and_keeps_uses_and_phases(
        nodes in nodes(),
        is_inverse in any::<bool>(),
        fate in prop::collection::vec(any::<u8>(), 1..32),
    ) {
        let now = Instant::now();
        let lanes = both((2, TIMEOUT));
        let mut schedule = if is_inverse {
            Schedule::inverse(&nodes, &lanes)
        } else {
            Schedule::new(RunMode::Execute, &nodes, &lanes)
        };
        let edges = |node: &Node| {
            [&node.depends_on[..], &node.uses, &node.runs_after, &node.after_write].concat()
        };
        let is_free = |step: usize| {
            edges(&nodes[step]).is_empty()
                && !nodes.iter().any(|node| edges(node).contains(&step.into()))
        };
        let mut running = Vec::new();
        let mut written = BTreeSet::new();
        let mut ended = BTreeSet::new();
        let mut event = ScheduleEvent::Begin;
        'run: for choice in fate.iter().map(|byte| usize::from(*byte)).cycle() {
            for command in schedule.handle(event, now) {
                match command {
                    Command::Start { step, target, .. } => {
                        let node = &nodes[usize::from(step)];
                        for &used in node.uses.iter().filter(|_| !is_inverse) {
                            prop_assert!(
                                nodes[usize::from(used)]
                                    .targets
                                    .iter()
                                    .all(|at| written.contains(&(used, *at)))
                            );
                        }
                        let here =
                            |step: StepIx| nodes[usize::from(step)].targets.contains(&target);
                        for &earlier in
                            node.after_write.iter().filter(|earlier| !is_inverse && here(**earlier))
                        {
                            prop_assert!(
                                written.contains(&(earlier, target))
                                    || ended.contains(&(earlier, target))
                            );
                        }
                        for (ix, other) in
                            nodes.iter().enumerate().filter(|(ix, _)| here((*ix).into()))
                        {
                            if is_free(step.into())
                                && other.phase.is_some()
                                && other.phase < node.phase
                            {
                                prop_assert!(
                                    ended.contains(&(ix.into(), target)),
                                    "{:?} began before {}",
                                    step,
                                    ix,
                                );
                            }
                        }
                        running.push((step, target));
                    }
                    Command::Conclude { step, target, .. } => drop(ended.insert((step, target))),
                    Command::Settle { step, .. } => ended.extend([(step, EAST), (step, WEST)]),
                    Command::Finish => break 'run,
                    _ => {}
                }
            }
            prop_assert!(!running.is_empty(), "nothing runs, and the run has not ended");
            let at = choice % running.len();
            let (step, target) = running[at];
            if choice % 3 == 0 && written.insert((step, target)) {
                event = ScheduleEvent::Written { step, target };
                continue;
            }
            running.remove(at);
            let end = match choice % 7 {
                0 if !written.contains(&(step, target)) => AttemptOutcome::Failed,
                1 => AttemptOutcome::NotReady,
                _ => AttemptOutcome::Succeeded,
            };
            if !matches!(end, AttemptOutcome::Failed) {
                written.insert((step, target));
            }
            event = ScheduleEvent::Ended { step, target, end };
        }
    }
}

proptest! {
    #![
        proptest_config(
            ProptestConfig {
                cases: 2_000,
                rng_seed: RngSeed::Fixed(2),
                ..ProptestConfig::default()
            }
        )
    ]

    /// While the first step is refused, the steps that it lets pass end, unless a declared
    /// dependency holds them back. No other step overtakes it, and the run ends afterwards.
    #[test]
    fn refused_step_is_passed_only_by_those_that_it_names(
        mut nodes in nodes(),
        drawn in prop::collection::vec(any::<Index>(), 1..4),
    ) {
        for node in &mut nodes {
            node.targets = vec![EAST];
            node.phase = None;
        }
        let passing: Vec<StepIx> = drawn.iter().map(|step| step.index(nodes.len()).into()).collect();
        let mut is_behind = vec![true];
        let mut is_declared_behind = vec![false];
        for node in &nodes[1..] {
            let behind = |steps: &[StepIx], flags: &[bool]| steps.iter().any(|step| flags[usize::from(*step)]);
            let all = [&node.depends_on[..], &node.uses, &node.runs_after, &node.after_write].concat();
            is_declared_behind.push(behind(&node.depends_on, &is_behind) || behind(&all, &is_declared_behind));
            is_behind.push(behind(&all, &is_behind));
        }

        let now = Instant::now();
        let mut schedule = schedule(&nodes, 16);
        let mut commands = schedule.handle(ScheduleEvent::Begin, now);
        let lets_pass = ScheduleEvent::LetsPass { step: StepIx(0), target: EAST, passing: passing.clone() };
        commands.extend(schedule.handle(lets_pass, now));
        let ended = succeed_with_all_but_the_first(&mut schedule, commands);

        for step in 1..nodes.len() {
            let passes = passing.contains(&step.into());
            if !is_behind[step] || (passes && !is_declared_behind[step]) {
                prop_assert!(ended.contains(&(step as u32)), "step {step} is held back");
            } else if !passes {
                prop_assert!(!ended.contains(&(step as u32)), "step {step} has overtaken");
            }
        }

        let commands = schedule.handle(end(0, EAST, AttemptOutcome::Succeeded), now);
        let rest = succeed_with_all_but_the_first(&mut schedule, commands);
        prop_assert_eq!(1 + ended.len() + rest.len(), nodes.len());
    }
}

/// Lets every attempt succeed but that of the first step, and returns their steps.
fn succeed_with_all_but_the_first(schedule: &mut Schedule, commands: Vec<Command>) -> Vec<u32> {
    let mut running = started(&commands);
    let mut ended = Vec::new();
    while let Some((step, _)) = running.pop() {
        if step != 0 {
            let event = end(step, EAST, AttemptOutcome::Succeeded);
            running.extend(started(&schedule.handle(event, Instant::now())));
            ended.push(step);
        }
    }
    ended
}
