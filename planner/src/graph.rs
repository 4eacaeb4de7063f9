//! Resolves names to edges, finds cycles and sorts components. Pure and iterative.
//!
//! Components are numbered in document order. An edge means "before": a component comes after those
//! it depends on.

mod implicit;
mod names;

use itertools::Itertools as _;
use petgraph::{
    algo::{kosaraju_scc, toposort},
    graph::{DiGraph, NodeIndex},
};

pub(crate) use implicit::{Candidate, accept};
pub(crate) use names::{Names, Resolution, Slips};

/// For every component, the components before it, sorted and without duplicates.
pub(crate) struct Graph {
    /// The components before component `n` are `before[starts[n]..starts[n + 1]]`.
    starts: Vec<usize>,
    before: Vec<u32>,
}

/// A cycle of declared dependencies.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Cycle {
    /// The components on the cycle, each depending on the next and the last on the first. For a
    /// long cycle, only the first few and the last few.
    pub shown: Vec<u32>,
    /// Number of components that are missing from `shown`, after the first [`Cycle::HEAD`].
    pub left_out: usize,
    /// The component whose declaration closes the cycle.
    pub from: u32,
    /// The component that this declaration refers to.
    pub to: u32,
}

impl Cycle {
    /// Number of components of a long cycle that are shown before the gap.
    pub(crate) const HEAD: usize = 8;
    const TAIL: usize = 4;
}

impl Graph {
    /// Creates a graph of `size` components. In each edge, the first component comes before the
    /// second.
    pub(crate) fn new(size: usize, edges: impl IntoIterator<Item = (u32, u32)>) -> Self {
        let mut edges = Vec::from_iter(edges.into_iter().map(|(first, second)| (second, first)));
        edges.sort_unstable();
        edges.dedup();

        let starts = (0..=size as u32)
            .map(|component| edges.partition_point(|&(second, _)| second < component))
            .collect();
        let before = edges.into_iter().map(|(_, first)| first).collect();
        Self { starts, before }
    }

    /// Returns the number of components.
    pub(crate) fn len(&self) -> usize {
        self.starts.len() - 1
    }

    /// Returns the components before a component.
    pub(crate) fn before(&self, component: u32) -> &[u32] {
        let component = component as usize;
        &self.before[self.starts[component]..self.starts[component + 1]]
    }

    /// Returns all edges; in each, the first component comes before the second.
    pub(crate) fn edges(&self) -> impl Iterator<Item = (u32, u32)> {
        (0..self.len() as u32)
            .flat_map(|second| self.before(second).iter().map(move |&first| (first, second)))
    }

    /// Returns the graph of the components for which `kept` is true, numbered anew in the same
    /// order.
    #[must_use]
    pub(crate) fn within(&self, kept: &[bool]) -> Self {
        let mut numbers = vec![None; kept.len()];
        let kept = (0..kept.len()).filter(|&component| kept[component]).zip(0..);
        let size = kept.map(|(component, number)| numbers[component] = Some(number)).count();
        let edges =
            self.edges().filter_map(|(a, b)| Some((numbers[a as usize]?, numbers[b as usize]?)));
        Self::new(size, edges)
    }

    /// Returns the graph with further edges.
    #[must_use]
    pub(crate) fn with(&self, edges: impl IntoIterator<Item = (u32, u32)>) -> Self {
        Self::new(self.len(), self.edges().chain(edges))
    }

    /// Reports whether an edge between two components would add to this graph: they differ, and it
    /// has no such edge yet.
    pub(crate) fn is_new_edge(&self, first: u32, second: u32) -> bool {
        first != second && self.before(second).binary_search(&first).is_err()
    }

    /// Returns the graph with every edge reversed.
    #[must_use]
    pub(crate) fn reversed(&self) -> Self {
        Self::new(self.len(), self.edges().map(|(first, second)| (second, first)))
    }

    /// Finds cycles that cover every mistake: without the declarations that close them, the graph
    /// has no cycle. Returns the first `most` cycles and the number of further ones.
    ///
    /// Walks depth-first in document order. Each edge back to a component on the current path
    /// closes one cycle.
    pub(crate) fn cycles(&self, most: usize) -> (Vec<Cycle>, usize) {
        #[derive(Clone, Copy, PartialEq)]
        enum VisitState {
            Never,
            OnPath(usize),
            Done,
        }
        let mut seen = vec![VisitState::Never; self.len()];
        let mut cycles = Vec::new();
        let mut more = 0;
        // The current path: each component, with the number of its dependencies that were visited.
        let mut path: Vec<(u32, usize)> = Vec::new();
        for start in 0..self.len() as u32 {
            if seen[start as usize] != VisitState::Never {
                continue;
            }
            seen[start as usize] = VisitState::OnPath(0);
            path.push((start, 0));
            while let Some((component, visited)) = path.last_mut() {
                let from = *component;
                let Some(&to) = self.before(from).get(*visited) else {
                    seen[from as usize] = VisitState::Done;
                    path.pop();
                    continue;
                };
                *visited += 1;
                match seen[to as usize] {
                    VisitState::Never => {
                        seen[to as usize] = VisitState::OnPath(path.len());
                        path.push((to, 0));
                    }
                    VisitState::OnPath(_) if cycles.len() == most => more += 1,
                    VisitState::OnPath(depth) => cycles.push(cycle(&path[depth..], from, to)),
                    VisitState::Done => {}
                }
            }
        }
        (cycles, more)
    }

    /// Returns, for every component, the length of the longest chain before it. The graph must have
    /// no cycle.
    pub(crate) fn waves(&self) -> Vec<u32> {
        let sorted = toposort(&self.to_petgraph(), None).expect("cycles were refused earlier");

        let mut waves = vec![0; self.len()];
        for component in sorted.into_iter().map(NodeIndex::index) {
            let earlier = self.before(component as u32).iter();
            waves[component] = earlier.map(|&first| waves[first as usize] + 1).max().unwrap_or(0);
        }
        waves
    }

    /// Returns a number for every component. Components have the same number if they are on a
    /// common cycle.
    fn knots(&self) -> Vec<u32> {
        let mut knots = vec![0; self.len()];
        // Unlike Tarjan's algorithm, petgraph implements this one without recursion.
        for (members, knot) in kosaraju_scc(&self.to_petgraph()).into_iter().zip(0..) {
            for member in members {
                knots[member.index()] = knot;
            }
        }
        knots
    }

    fn to_petgraph(&self) -> DiGraph<(), ()> {
        let mut graph = DiGraph::with_capacity(self.len(), self.before.len());
        for _ in 0..self.len() {
            graph.add_node(());
        }
        graph.extend_with_edges(self.edges());
        graph
    }
}

/// Returns all components in an order that respects every edge: by wave, then as in the document.
pub(crate) fn order(waves: &[u32]) -> Vec<u32> {
    (0..waves.len() as u32).sorted_by_key(|&component| waves[component as usize]).collect()
}

fn cycle(path: &[(u32, usize)], from: u32, to: u32) -> Cycle {
    let components =
        |part: &[(u32, usize)]| part.iter().map(|&(component, _)| component).collect::<Vec<_>>();
    let left_out = path.len().saturating_sub(Cycle::HEAD + Cycle::TAIL);
    let shown = if left_out == 0 {
        components(path)
    } else {
        [components(&path[..Cycle::HEAD]), components(&path[path.len() - Cycle::TAIL..])].concat()
    };
    Cycle { shown, left_out, from, to }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mistake_has_its_cycle() {
        // 0 -> 1 -> 2 -> 0, 2 -> 1, 3 -> 3; "a -> b" reads "a depends on b".
        let graph = Graph::new(4, [(1, 0), (2, 1), (0, 2), (1, 2), (3, 3)]);
        let (cycles, more) = graph.cycles(9);
        let cycles: Vec<_> = cycles.into_iter().map(|c| (c.shown, c.from, c.to)).collect();
        assert_eq!(
            (cycles, more),
            (vec![(vec![0, 1, 2], 2, 0), (vec![1, 2], 2, 1), (vec![3], 3, 3)], 0)
        );
        assert_eq!(graph.cycles(1).1, 2);
    }

    #[test]
    fn a_long_cycle_is_shown_in_part() {
        let graph = Graph::new(100, (0..100).map(|i| ((i + 1) % 100, i)));
        let (cycles, _) = graph.cycles(9);
        assert_eq!(cycles.len(), 1);
        assert_eq!(cycles[0].shown, [0, 1, 2, 3, 4, 5, 6, 7, 96, 97, 98, 99]);
        assert_eq!(cycles[0].left_out, 88);
    }

    #[test]
    fn waves_are_longest_paths() {
        let graph = Graph::new(4, [(0, 1), (1, 2), (0, 2), (0, 3)]);
        assert_eq!(graph.waves(), [0, 1, 2, 1]);
        assert_eq!(order(&graph.waves()), [0, 1, 3, 2]);
    }

    #[test]
    fn a_chain_of_100_000_fits_a_small_stack() {
        let walk = || {
            let size = 100_000;
            let graph = Graph::new(size, (1..size as u32).map(|i| (i - 1, i)));
            assert!(graph.cycles(9).0.is_empty());
            assert_eq!(graph.waves().last(), Some(&99_999));
            let candidates: Vec<_> =
                (0..1000).map(|i| Candidate { before: i, after: i + 50_000 }).collect();
            assert!(accept(&graph, &candidates).into_iter().all(|accepted| accepted));
        };
        let thread =
            std::thread::Builder::new().stack_size(256 << 10).spawn(walk).expect("a thread");
        thread.join().expect("no overflow");
    }
}
