//! A second implementation of the rules for order and failure: the expected result of each
//! component for given faults on each cluster. It shares no code with the product.

use std::collections::BTreeSet;

/// Result of a component on one cluster, if it is attempted there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// Succeeds, at once or after further attempts.
    Done,
    /// Is refused.
    Refused,
    /// Is indeterminate.
    Unknown,
}

/// Expected result of a component.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Succeeded,
    Failed,
    Indeterminate,
    /// Not attempted. `by` has all components that may be named as the cause, each with all of its
    /// possible roots.
    Withheld {
        by: BTreeSet<usize>,
        roots: BTreeSet<usize>,
    },
}

/// Returns the expected result of each component. `needs` has, for each, those that must succeed
/// before it, without cycles.
pub(super) fn endings(needs: &[Vec<usize>], fates: &[Vec<Fate>]) -> Vec<Ending> {
    let mut known = vec![None; needs.len()];
    // Not in the order of components: each is derived from those it needs, until all are known.
    while known.iter().any(Option::is_none) {
        for component in 0..needs.len() {
            let need_endings: Option<Vec<_>> =
                needs[component].iter().map(|&need| known[need].clone()).collect();
            if let (None, Some(need_endings)) = (&known[component], need_endings) {
                known[component] =
                    Some(ending(&needs[component], &need_endings, &fates[component]));
            }
        }
    }
    known.into_iter().flatten().collect()
}

fn ending(needs: &[usize], need_endings: &[Ending], fates: &[Fate]) -> Ending {
    let short = needs.iter().zip(need_endings).filter(|(_, ending)| **ending != Ending::Succeeded);
    let by: BTreeSet<usize> = short.clone().map(|(&need, _)| need).collect();
    if !by.is_empty() {
        let roots = short.flat_map(|(&need, ending)| match ending {
            Ending::Withheld { roots, .. } => roots.clone(),
            _ => BTreeSet::from([need]),
        });
        return Ending::Withheld { roots: roots.collect(), by };
    }
    match fates {
        fates if fates.contains(&Fate::Refused) => Ending::Failed,
        fates if fates.contains(&Fate::Unknown) => Ending::Indeterminate,
        _ => Ending::Succeeded,
    }
}

/// Returns the components that need each component: the inverse graph, for an undeploy.
pub(super) fn turned_round(needs: &[Vec<usize>]) -> Vec<Vec<usize>> {
    let needed_by =
        |component| (0..needs.len()).filter(|&other| needs[other].contains(&component)).collect();
    (0..needs.len()).map(needed_by).collect()
}

#[test]
fn model_says_what_the_rules_say() {
    use Fate::{Done, Refused, Unknown};
    // A diamond with a tail, and a single component: 0 <- 1, 2 <- 3 <- 4; 5 alone.
    let needs = vec![vec![], vec![0], vec![0], vec![1, 2], vec![3], vec![]];
    let mut fates = vec![vec![Done, Done]; 6];
    fates[1] = vec![Done, Refused];
    fates[2] = vec![Unknown, Done];
    let withheld = |by: &[usize], roots: &[usize]| Ending::Withheld {
        by: by.iter().copied().collect(),
        roots: roots.iter().copied().collect(),
    };
    let wanted = [
        Ending::Succeeded,
        Ending::Failed,
        Ending::Indeterminate,
        withheld(&[1, 2], &[1, 2]),
        withheld(&[3], &[1, 2]),
        Ending::Succeeded,
    ];
    assert_eq!(endings(&needs, &fates), wanted);
    // In an undeploy, a component that stays also keeps those it needs, and no others.
    fates[2] = vec![Done, Done];
    let wanted = [
        withheld(&[1], &[1]),
        Ending::Failed,
        Ending::Succeeded,
        Ending::Succeeded,
        Ending::Succeeded,
        Ending::Succeeded,
    ];
    assert_eq!(endings(&turned_round(&needs), &fates), wanted);
}
