//! The edges of several plans together, and an order of the steps that respects them.

use std::collections::HashMap;

use super::Conflict;

/// Maximum number of edges that the searches for cycles visit. Plans of one application have a
/// handful of contrary edges; hostile ones could take hours.
const MOST_VISITED: usize = 5_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Edge {
    DependsOn,
    /// An inferred edge, which is dropped if it closes a cycle.
    RunsAfter,
}

#[derive(Default)]
pub(super) struct Order {
    /// For each step, the steps before it, in the order in which the plans name them. If all plans
    /// have the same edges, the merged steps are therefore the same byte for byte.
    before: Vec<Vec<usize>>,
    /// The edges, by the later and the earlier step. An entry of `before` that is missing here has
    /// been dropped.
    edges: HashMap<(usize, usize), Edge>,
}

pub(super) struct Sorted {
    /// Each step with its wave: by wave, and then in the order in which they were added.
    pub(super) waves: Vec<(usize, u32)>,
    /// The later and the earlier step of each edge that was dropped.
    pub(super) dropped: Vec<(usize, usize)>,
}

/// The state of a topological sort.
struct Sorting {
    after: Vec<Vec<usize>>,
    /// For each step, the number of steps before it that are not placed yet.
    waiting: Vec<usize>,
    waves: Vec<u32>,
    ready: Vec<usize>,
    visited: usize,
}

impl Order {
    /// Returns the position of the new step.
    pub(super) fn add_step(&mut self) -> usize {
        self.before.push(Vec::new());
        self.before.len() - 1
    }

    /// Adds an edge, and reports whether it is new. If the steps get both kinds of edge,
    /// `DependsOn` counts.
    pub(super) fn add_edge(&mut self, later: usize, earlier: usize, edge: Edge) -> bool {
        let existing = self.edges.get(&(later, earlier)).copied();
        if existing.is_none() {
            self.before[later].push(earlier);
        }
        if existing != Some(Edge::DependsOn) {
            self.edges.insert((later, earlier), edge);
        }
        existing.is_none()
    }

    pub(super) fn keep_edges_from(&mut self, is_kept: impl Fn(usize) -> bool) {
        self.edges.retain(|&(_, earlier), _| is_kept(earlier));
    }

    pub(super) fn before(&self, later: usize, edge: Edge) -> impl Iterator<Item = usize> {
        self.before[later]
            .iter()
            .copied()
            .filter(move |&earlier| self.edges.get(&(later, earlier)) == Some(&edge))
    }

    /// Sorts the steps, and drops one inferred edge of each cycle. `ids` names them in a conflict.
    pub(super) fn sort(&mut self, ids: &[String]) -> Result<Sorted, Conflict> {
        let mut sorting = self.sorting();
        let mut dropped = Vec::new();
        for step in 0..self.before.len() {
            self.place_ready(&mut sorting);
            while sorting.waiting[step] > 0 {
                let cycle = self.cycle_before(step, &mut sorting)?;

                let on_cycle = cycle.iter().copied().zip(cycle.iter().copied().cycle().skip(1));
                // Steps are numbered in the order of the first plan that has them, so the least
                // edge is the one that contradicts that order most.
                let inferred = on_cycle.filter(|edge| self.edges[edge] == Edge::RunsAfter).min();
                let Some((later, earlier)) = inferred else {
                    return Err(Conflict::Cycle(
                        cycle.into_iter().map(|step| ids[step].clone()).collect(),
                    ));
                };

                self.edges.remove(&(later, earlier));
                dropped.push((later, earlier));
                sorting.release(later);
                self.place_ready(&mut sorting);
            }
        }

        let mut waves: Vec<_> = sorting.waves.into_iter().enumerate().collect();
        waves.sort_by_key(|&(_, wave)| wave);
        Ok(Sorted { waves, dropped })
    }

    fn sorting(&self) -> Sorting {
        let size = self.before.len();
        let mut after = vec![Vec::new(); size];
        let mut waiting = vec![0; size];
        for &(later, earlier) in self.edges.keys() {
            after[earlier].push(later);
            waiting[later] += 1;
        }

        let ready = (0..size).filter(|&step| waiting[step] == 0).collect();
        Sorting { after, waiting, waves: vec![0; size], ready, visited: 0 }
    }

    fn place_ready(&self, sorting: &mut Sorting) {
        while let Some(earlier) = sorting.ready.pop() {
            for later in std::mem::take(&mut sorting.after[earlier]) {
                if self.edges.contains_key(&(later, earlier)) {
                    sorting.waves[later] = sorting.waves[later].max(sorting.waves[earlier] + 1);
                    sorting.release(later);
                }
            }
        }
    }

    /// Returns a cycle that keeps a step from being placed. Each waiting step waits for another
    /// waiting step, so following these edges backwards must lead to a cycle.
    fn cycle_before(&self, mut step: usize, sorting: &mut Sorting) -> Result<Vec<usize>, Conflict> {
        let mut path = Vec::new();
        let mut depths = HashMap::new();
        loop {
            if let Some(depth) = depths.insert(step, path.len()) {
                return Ok(path.split_off(depth));
            }
            path.push(step);

            sorting.visited += self.before[step].len();
            let awaited = self.before[step].iter().find(|&&earlier| {
                sorting.waiting[earlier] > 0 && self.edges.contains_key(&(step, earlier))
            });
            match awaited {
                Some(&earlier) if sorting.visited <= MOST_VISITED => step = earlier,
                _ => return Err(Conflict::Tangled),
            }
        }
    }
}

impl Sorting {
    /// Notes that a step waits for one step less.
    fn release(&mut self, step: usize) {
        self.waiting[step] -= 1;
        if self.waiting[step] == 0 {
            self.ready.push(step);
        }
    }
}
