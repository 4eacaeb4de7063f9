//! Undeclared order: a component comes after the one that defines its kind or its namespace.
//!
//! Such an edge is dropped if it contradicts the declared order, alone or together with other
//! undeclared edges. One linear pass (Tarjan) finds the edges that lie on no cycle of the combined
//! graph. The others are tried one by one, each only within its knot, that is, its strongly
//! connected component.

use super::Graph;

/// An undeclared edge.
#[derive(Clone, Copy)]
pub(crate) struct Candidate {
    /// The component that defines something.
    pub before: u32,
    /// The component that needs it.
    pub after: u32,
}

/// Maximum number of edges visited while trying candidates one by one. Knots in real designs have a
/// handful of components; a hostile one of 100,000 would take hours. Candidates beyond the limit
/// are dropped, because this order is never required.
const MOST_VISITED: usize = 5_000_000;

/// Decides for each candidate whether it is kept. `declared` must have no cycle, and has none with
/// the kept candidates either.
pub(crate) fn accept(declared: &Graph, candidates: &[Candidate]) -> Vec<bool> {
    if candidates.is_empty() {
        return Vec::new();
    }
    let knots = declared.with(candidates.iter().map(|c| (c.before, c.after))).knots();
    let mut kept = vec![false; candidates.len()];
    let mut trial = Trial {
        declared,
        knots: &knots,
        added: vec![Vec::new(); if has_knot(&knots, candidates) { declared.len() } else { 0 }],
        seen: vec![0; declared.len()],
        round: 0,
        visited: 0,
    };
    for (index, &candidate) in candidates.iter().enumerate() {
        kept[index] = knots[candidate.before as usize] != knots[candidate.after as usize]
            || trial.keeps(candidate);
    }
    kept
}

fn has_knot(knots: &[u32], candidates: &[Candidate]) -> bool {
    candidates.iter().any(|c| knots[c.before as usize] == knots[c.after as usize])
}

struct Trial<'g> {
    declared: &'g Graph,
    knots: &'g [u32],
    added: Vec<Vec<u32>>,
    seen: Vec<u32>,
    round: u32,
    visited: usize,
}

impl Trial<'_> {
    /// Keeps the candidate if it closes no cycle, and reports whether it did.
    fn keeps(&mut self, Candidate { before, after }: Candidate) -> bool {
        if before == after || self.visited > MOST_VISITED || self.comes_before(after, before) {
            return false;
        }
        self.added[after as usize].push(before);
        true
    }

    /// Reports whether `first` already has to come before `second`.
    fn comes_before(&mut self, first: u32, second: u32) -> bool {
        self.round += 1;
        let knot = self.knots[second as usize];
        let mut todo = vec![second];
        while let Some(component) = todo.pop() {
            if component == first {
                return true;
            }
            for &earlier in
                self.declared.before(component).iter().chain(&self.added[component as usize])
            {
                self.visited += 1;
                // A cycle never leaves its knot.
                if self.knots[earlier as usize] == knot && self.seen[earlier as usize] != self.round
                {
                    self.seen[earlier as usize] = self.round;
                    todo.push(earlier);
                }
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(size: usize, declared: &[(u32, u32)], candidates: &[(u32, u32)]) -> Vec<bool> {
        let candidates: Vec<_> =
            candidates.iter().map(|&(before, after)| Candidate { before, after }).collect();
        accept(&Graph::new(size, declared.iter().copied()), &candidates)
    }

    #[test]
    fn what_contradicts_a_declared_order_is_dropped() {
        // Declared: 1, then 2, then 0. Not declared: 0 before 1, and 0 before 3.
        assert_eq!(kept(4, &[(1, 2), (2, 0)], &[(0, 1), (0, 3)]), [false, true]);
    }

    #[test]
    fn of_two_that_contradict_only_together_the_first_stays() {
        // Two namespaces 0 and 1 with 2 in 0 and 3 in 1; declared: 3 before 0 and 2 before 1.
        assert_eq!(kept(4, &[(3, 0), (2, 1)], &[(0, 2), (1, 3)]), [true, false]);
    }

    #[test]
    fn a_hostile_knot_costs_bounded_time() {
        let size = 40_000;
        let declared: Vec<_> = (1..size).map(|i| (i - 1, i)).collect();
        let candidates: Vec<_> = (1..size).map(|i| (i, 0)).collect();
        // Unlike elapsed time, the thread's processor time does not grow when the machine is busy.
        let processor_time = || {
            let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
            std::time::Duration::from_nanos(
                stat.split_whitespace().next().unwrap().parse().unwrap(),
            )
        };
        let start = processor_time();
        assert!(kept(size as usize, &declared, &candidates).into_iter().all(|kept| !kept));
        assert!(processor_time() - start < std::time::Duration::from_secs(20));
    }
}
