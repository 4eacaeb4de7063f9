//! A run of fixed size whose instructions are counted
//! (`tests/tests/it/benchmarks/instructions.rs`).

use super::*;
use crate::plan::{ClusterIx, Node};

/// Layers of ten steps. Each step depends on three steps of the previous layer and has two
/// clusters.
const STEPS: u32 = 2_000;
const CLUSTERS: [Target; 2] = [Target::Cluster(ClusterIx(0)), Target::Cluster(ClusterIx(1))];

fn both<T: Clone>(value: T) -> Targets<T> {
    Targets { clusters: vec![value; 2].into(), adapters: Vec::new().into() }
}

fn layered() -> Vec<Node> {
    (0..STEPS)
        .map(|number| Node {
            targets: CLUSTERS.to_vec(),
            depends_on: dependencies(number),
            ..Node::default()
        })
        .collect()
}

fn dependencies(number: u32) -> Vec<StepIx> {
    match number {
        0..10 => Vec::new(),
        _ => (0..3).map(|k| StepIx(number / 10 * 10 - 10 + (number + k * 3) % 10)).collect(),
    }
}

/// Completes the run and returns the number of steps that succeeded.
/// The instruction count is taken by the name of this function.
#[inline(never)]
fn counted_schedule(nodes: &[Node]) -> usize {
    let now = Instant::now();
    let mut schedule = Schedule::new(RunMode::Execute, nodes, &both((32, Duration::from_secs(60))));
    let mut started = std::collections::VecDeque::new();
    let mut succeeded = 0;
    let mut next = Some(ScheduleEvent::Begin);

    while let Some(event) = next.take() {
        for command in schedule.handle(event, now) {
            match command {
                Command::Start { step, target, .. } => started.push_back((step, target)),
                Command::Settle { ending: StepOutcome::Succeeded, .. } => succeeded += 1,
                _ => {}
            }
        }
        next = started.pop_front().map(|(step, target)| ScheduleEvent::Ended {
            step,
            target,
            end: AttemptOutcome::Succeeded,
        });
    }
    succeeded
}

#[test]
fn large_plan_runs_to_its_end() {
    assert_eq!(counted_schedule(&layered()), STEPS as usize);
}
