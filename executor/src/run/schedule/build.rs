//! Builds the units of a schedule, and the edges between them, from the nodes of a plan.

use std::{collections::BinaryHeap, time::Duration};

use super::{Edge, Lane, Schedule, ScheduledStep, ScheduledUnit, UnitState, find, phases::Phases};
use crate::plan::{Node, RunMode, StepIx, Steps, Target, Targets, UnitOutcome};

impl Schedule {
    /// Creates a schedule of `nodes`, which come in an order that respects their edges. `lanes`
    /// holds for each target the bound of writes in flight, and the time a unit may take from its
    /// first start to its end.
    pub(crate) fn new(mode: RunMode, nodes: &[Node], lanes: &Targets<(usize, Duration)>) -> Self {
        let mut schedule = Self::without_edges(mode, nodes, lanes);
        for (later, node) in numbered(nodes) {
            let step = &mut schedule.steps[later];
            if mode == RunMode::Execute {
                step.waits = needed(node).count() as u32;
                node.depends_on
                    .iter()
                    .for_each(|&earlier| schedule.steps[earlier].dependents.push(later));
                node.uses.iter().for_each(|&earlier| schedule.steps[earlier].users.push(later));
            } else {
                step.depends_on = needed(node).collect();
                step.unsettled = needed(node).count() as u32;
                for earlier in needed(node) {
                    schedule.steps[earlier].dependents.push(later);
                    schedule.follow(earlier, later, Edge::End, |_, _| true);
                }
            }

            for (steps, edge) in [(&node.runs_after, Edge::End), (&node.after_write, Edge::Write)] {
                for &earlier in steps {
                    schedule.follow(earlier, later, edge, |one, other| {
                        !node.is_ordered_by_cluster || involves_adapter(one, other)
                    });
                }
            }
        }

        schedule.ranked(
            numbered(nodes)
                .rev()
                .flat_map(|(later, node)| before(node).map(move |earlier| (earlier, later))),
        )
    }

    /// Creates a schedule that goes through the same nodes in the inverse order: what depends on a
    /// step, or uses it, comes before it. No cluster waits for another, and nothing is prepared.
    pub(crate) fn inverse(nodes: &[Node], lanes: &Targets<(usize, Duration)>) -> Self {
        let mut schedule = Self::without_edges(RunMode::Execute, nodes, lanes);
        schedule.steps.iter_mut().for_each(|step| step.is_prepared = false);

        let mut edges = Vec::new();
        for (earlier, node) in numbered(nodes) {
            let needed = node.depends_on.len() + node.uses.len();
            for (position, later) in before(node).enumerate() {
                let edge = if position < needed { Edge::Success } else { Edge::End };
                schedule.follow(earlier, later, edge, involves_adapter);
                edges.push((earlier, later));
            }
        }

        edges.sort_by_key(|(_, later)| *later);
        schedule.ranked(edges.into_iter())
    }

    fn without_edges(mode: RunMode, nodes: &[Node], lanes: &Targets<(usize, Duration)>) -> Self {
        let mut units = Vec::with_capacity(nodes.iter().map(|node| node.targets.len()).sum());
        let mut steps: Steps<ScheduledStep> = Steps::with_capacity(nodes.len());
        for (step, node) in numbered(nodes) {
            let first = units.len() as u32;
            // Sorted, so that a binary search finds a unit by its target.
            let mut targets = node.targets.clone();
            targets.sort_unstable();
            units.extend(targets.into_iter().map(|target| ScheduledUnit {
                step,
                target,
                state: UnitState::Blocked,
                waits: 0,
                waits_for_writes: 0,
                is_past_write: false,
                kept_by: None,
                attempts: 0,
                first_started: None,
                last_started: None,
                streak: None,
                lost: false,
                is_inherited: false,
                followers: Vec::new(),
            }));

            let count = units.len() as u32 - first;
            steps.push(ScheduledStep {
                units: first..first + count,
                open: count,
                unwritten: count,
                waits: 0,
                depends_on: Box::default(),
                unsettled: 0,
                would_be_withheld: None,
                phase: node.phase,
                is_prepared: node.is_prepared,
                worst: UnitOutcome::Succeeded,
                ending: None,
                dependents: Vec::new(),
                users: Vec::new(),
                height: 0,
            });
        }

        let lanes = lanes.map(|&(limit, timeout)| Lane {
            limit: limit.max(1),
            timeout,
            in_flight: 0,
            is_open: false,
            ready: BinaryHeap::new(),
            phases: Phases::default(),
        });

        Self {
            mode,
            open: Vec::new(),
            unsettled: steps.len(),
            steps,
            units,
            lanes,
            stops_on_failure: false,
            failed: None,
            is_replaying: false,
            spent: Default::default(),
            cancelled: false,
            finished: false,
        }
    }

    /// Makes each unit of `later` wait for the unit of `earlier` on the same target. If `earlier`
    /// has no unit there, it waits for each unit of `earlier` for which `crosses` accepts the pair
    /// of targets.
    fn follow(
        &mut self,
        earlier: StepIx,
        later: StepIx,
        edge: Edge,
        crosses: impl Fn(Target, Target) -> bool,
    ) {
        let earlier = self.steps[earlier].units.clone();
        let units = &mut self.units;
        for follower in self.steps[later].units.clone() {
            let target = units[follower as usize].target;
            let same = find(units, &earlier, target);
            for unit in same.map_or(earlier.clone(), |unit| unit..unit + 1) {
                if same.is_some() || crosses(units[unit as usize].target, target) {
                    units[unit as usize].followers.push((follower, edge));
                    units[follower as usize].waits += 1;
                    units[follower as usize].waits_for_writes += u32::from(edge == Edge::Write);
                }
            }
        }
    }

    /// Sets heights and phases. `edges` lead from the earlier to the later step, and the edges from
    /// a step must come before the edges to it.
    ///
    /// A step moves up to the earliest phase of the steps that wait for it. Otherwise a phase and
    /// an edge could wait for each other forever.
    fn ranked(mut self, edges: impl Iterator<Item = (StepIx, StepIx)>) -> Self {
        let mut latest: Steps<_> = self.steps.iter().map(|step| step.phase).collect();
        for (earlier, later) in edges {
            self.steps[earlier].height =
                self.steps[earlier].height.max(self.steps[later].height + 1);
            latest[earlier] = latest[earlier].into_iter().chain(latest[later]).min();
        }

        for (step, latest) in self.steps.iter_mut().zip(latest) {
            step.phase = step.phase.and(latest);
            let Some(phase) = step.phase else { continue };
            step.units.clone().for_each(|unit| {
                self.lanes[self.units[unit as usize].target].phases.add(phase, unit)
            });
        }

        for lane in self.lanes.clusters.iter().chain(&self.lanes.adapters) {
            lane.phases.waiting().for_each(|unit| self.units[unit as usize].waits += 1);
        }
        self
    }
}

fn involves_adapter(one: Target, other: Target) -> bool {
    one.cluster().and(other.cluster()).is_none()
}

fn numbered(nodes: &[Node]) -> impl DoubleEndedIterator<Item = (StepIx, &Node)> {
    nodes.iter().enumerate().map(|(ix, node)| (ix.into(), node))
}

/// Returns the steps that a node depends on or uses.
fn needed(node: &Node) -> impl Iterator<Item = StepIx> {
    node.depends_on.iter().chain(&node.uses).copied()
}

/// Returns all steps that a node waits for, beginning with the steps that it depends on or uses.
fn before(node: &Node) -> impl Iterator<Item = StepIx> {
    [&node.depends_on, &node.uses, &node.runs_after, &node.after_write]
        .into_iter()
        .flatten()
        .copied()
}
