//! The order that `needs` gives the deployments of a project, and the part of them that a command
//! is about. Pure.
//!
//! A deployment is its position in a list, and `needs` has the positions that each one needs.

use std::collections::BTreeSet;

/// The deployments of a project that a command is about.
#[derive(Default)]
pub(crate) struct Selection {
    pub(crate) only: Vec<String>,
    pub(crate) except: Vec<String>,
    pub(crate) with_dependencies: bool,
    pub(crate) with_dependents: bool,
}

impl Selection {
    pub(crate) fn is_whole(&self) -> bool {
        self.only.is_empty() && self.except.is_empty()
    }
}

/// Returns the positions with the needs first, and otherwise in their order. The error is a cycle,
/// in which each needs the next.
pub(crate) fn sorted(needs: &[Vec<usize>]) -> Result<Vec<usize>, Vec<usize>> {
    let dependents = reversed(needs);
    let mut missing: Vec<_> = needs.iter().map(Vec::len).collect();
    let mut ready: BTreeSet<_> =
        (0..needs.len()).filter(|&position| missing[position] == 0).collect();

    let mut order = Vec::new();
    while let Some(next) = ready.pop_first() {
        order.push(next);
        for &dependent in &dependents[next] {
            missing[dependent] -= 1;
            if missing[dependent] == 0 {
                ready.insert(dependent);
            }
        }
    }

    // Each remaining deployment needs another remaining one, so following the needs leads to a
    // cycle.
    let mut path = Vec::new();
    let mut next = (0..needs.len()).find(|&position| missing[position] > 0);
    while let Some(current) = next {
        if let Some(start) = path.iter().position(|&earlier| earlier == current) {
            return Err(path.split_off(start));
        }
        path.push(current);
        next = needs[current].iter().copied().find(|&need| missing[need] > 0);
    }
    Ok(order)
}

/// Returns for each deployment those that need it.
pub(crate) fn reversed(needs: &[Vec<usize>]) -> Vec<Vec<usize>> {
    let mut dependents = vec![Vec::new(); needs.len()];
    for (dependent, its_needs) in needs.iter().enumerate() {
        for &need in its_needs {
            dependents[need].push(dependent);
        }
    }
    dependents
}

/// Returns all deployments that some need, directly or through others.
pub(crate) fn all_needs(needs: &[Vec<usize>], of: &[usize]) -> BTreeSet<usize> {
    let mut reached = BTreeSet::new();
    let mut open = of.to_vec();
    while let Some(next) = open.pop() {
        open.extend(needs[next].iter().filter(|&&need| reached.insert(need)));
    }
    reached
}

/// Returns the deployments that the flags choose. The error is a name that no deployment has.
pub(crate) fn chosen<'s>(
    names: &[&str],
    needs: &[Vec<usize>],
    selection: &'s Selection,
) -> Result<BTreeSet<usize>, &'s str> {
    let only = positions_of(&selection.only, names)?;
    let mut chosen: BTreeSet<_> =
        if only.is_empty() { (0..names.len()).collect() } else { only.iter().copied().collect() };

    if selection.with_dependencies {
        chosen.extend(all_needs(needs, &only));
    }
    if selection.with_dependents {
        chosen.extend(all_needs(&reversed(needs), &only));
    }
    for position in positions_of(&selection.except, names)? {
        chosen.remove(&position);
    }
    Ok(chosen)
}

/// Returns the positions of the `wanted` names. The error is the first name that is missing.
fn positions_of<'s>(wanted: &'s [String], names: &[&str]) -> Result<Vec<usize>, &'s str> {
    wanted
        .iter()
        .map(|name| names.iter().position(|candidate| candidate == name).ok_or(name.as_str()))
        .collect()
}

/// Returns the needs among some deployments, by their positions in `part`. A need that is not in
/// `part` is replaced by its own needs.
pub(crate) fn within(needs: &[Vec<usize>], part: &[usize]) -> Vec<Vec<usize>> {
    part.iter().map(|&deployment| needs_within(deployment, needs, part)).collect()
}

fn needs_within(deployment: usize, needs: &[Vec<usize>], part: &[usize]) -> Vec<usize> {
    let mut positions = BTreeSet::new();
    let mut seen = BTreeSet::new();
    let mut open = needs[deployment].clone();
    while let Some(need) = open.pop() {
        match part.binary_search(&need) {
            Ok(position) => _ = positions.insert(position),
            Err(_) if seen.insert(need) => open.extend(&needs[need]),
            Err(_) => {}
        }
    }
    Vec::from_iter(positions)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn graphs() -> impl Strategy<Value = Vec<Vec<usize>>> {
        (1..10usize).prop_flat_map(|count| {
            prop::collection::vec(
                prop::collection::btree_set(0..count, 0..2).prop_map(Vec::from_iter),
                count,
            )
        })
    }

    proptest! {
        #[test]
        fn there_is_an_order_with_the_needs_first_or_a_cycle(needs in graphs()) {
            match sorted(&needs) {
                Ok(order) => {
                    prop_assert_eq!(BTreeSet::from_iter(&order).len(), needs.len());
                    for (place, &deployment) in order.iter().enumerate() {
                        prop_assert!(
                            needs[deployment].iter().all(|need| order[..place].contains(need))
                        );
                    }
                }
                Err(cycle) => {
                    for (place, &deployment) in cycle.iter().enumerate() {
                        prop_assert!(needs[deployment].contains(&cycle[(place + 1) % cycle.len()]));
                    }
                }
            }
        }

        #[test]
        fn part_keeps_exactly_the_order_of_the_whole(needs in graphs(), mask in any::<u16>()) {
            let part: Vec<_> =
                (0..needs.len()).filter(|position| mask >> position & 1 == 1).collect();
            let among = within(&needs, &part);
            for (position, &deployment) in part.iter().enumerate() {
                let found: Vec<_> =
                    all_needs(&among, &[position]).into_iter().map(|need| part[need]).collect();
                let wanted: Vec<_> = all_needs(&needs, &[deployment])
                    .into_iter()
                    .filter(|need| part.contains(need))
                    .collect();
                prop_assert_eq!(found, wanted);
            }
        }
    }

    #[test]
    fn flags_choose_deployments_with_their_needs_or_dependents() {
        let names = ["db", "api", "web", "other"];
        let needs = [vec![], vec![0], vec![1], vec![]];
        let of = |selection: Selection| {
            chosen(&names, &needs, &selection).map(Vec::from_iter).map_err(str::to_owned)
        };
        let api = || Selection { only: vec!["api".into()], ..Selection::default() };
        assert_eq!(of(api()), Ok(vec![1]));
        assert_eq!(of(Selection { with_dependencies: true, ..api() }), Ok(vec![0, 1]));
        assert_eq!(
            of(Selection { with_dependents: true, except: vec!["api".into()], ..api() }),
            Ok(vec![2])
        );
        assert_eq!(
            of(Selection { except: vec!["wbe".into()], ..Selection::default() }),
            Err("wbe".into())
        );
    }
}
