//! Shrinks a history to the steps, objects and flags that its failure needs.

use std::{cmp::Reverse, collections::BTreeSet, slice, time::Duration};

use futures::future::join_all;
use tokio::time::Instant;

use crate::{
    finding::{Finding, Outcome},
    history::{History, Interface, Request, Step, flag::Flag, objects},
    known,
    play::play,
    world::World,
};

/// No new round starts after this time.
const LIMIT: Duration = Duration::from_secs(180);

/// A change that makes a history simpler. The removal of a step comes last, because it changes the
/// indices of later steps.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cut {
    SecondCluster,
    Traces,
    Comparison,
    /// The objects with this kind and name, in all checkouts.
    Object(String, String),
    /// The deployments with this name, in all checkouts that have another one.
    Deployment(String),
    InRequest(usize, RequestCut),
    Step(Reverse<usize>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RequestCut {
    Flag(Flag),
    Disturbance,
    Preview,
    Api,
}

/// Returns a finding with the same symptom, and with a history that is as short as time allows.
pub(crate) async fn shrink(world: &World, mut finding: Finding) -> Finding {
    let deadline = Instant::now() + LIMIT;

    while Instant::now() < deadline {
        let cuts = possible_cuts(&finding.history);
        let trials = cuts.iter().map(|cut| reproduce(world, &finding, slice::from_ref(cut)));
        let results = join_all(trials).await;

        let outcomes = cuts.into_iter().zip(results);
        let harmless = outcomes.filter(|(_, found)| found.is_some());
        let harmless: Vec<_> = harmless.map(|(cut, _)| cut).collect();
        if harmless.is_empty() {
            break;
        }

        if let Some(smaller) = combine(world, &finding, &harmless).await {
            finding = smaller;
        }
    }
    finding
}

/// Applies as many cuts together as the failure survives. Each of them is harmless by itself.
async fn combine(world: &World, finding: &Finding, cuts: &[Cut]) -> Option<Finding> {
    if let Some(smallest) = reproduce(world, finding, cuts).await {
        return Some(smallest);
    }

    let mut accepted = Vec::new();
    let mut smallest = None;
    for cut in cuts {
        accepted.push(cut.clone());
        if let Some(smaller) = reproduce(world, finding, &accepted).await {
            smallest = Some(smaller);
        } else {
            accepted.pop();
        }
    }
    smallest
}

/// Plays a finding's history with these cuts, and returns the new finding if it is the same fault.
async fn reproduce(world: &World, finding: &Finding, cuts: &[Cut]) -> Option<Finding> {
    let _turn = world.turn().await;
    let Outcome::Failed(found) = play(world, &with_cuts(&finding.history, cuts)).await else {
        return None;
    };

    let has_same_symptom = found.violation.symptom == finding.violation.symptom;
    let has_same_explanation =
        known::explanation(&found).is_some() == known::explanation(finding).is_some();
    (has_same_symptom && has_same_explanation).then_some(*found)
}

/// Returns each cut that changes a history, in the order in which cuts are applied.
fn possible_cuts(history: &History) -> Vec<Cut> {
    let mut cuts = BTreeSet::from([Cut::SecondCluster, Cut::Traces, Cut::Comparison]);

    for (index, step) in history.steps.clone().iter_mut().enumerate() {
        cuts.insert(Cut::Step(Reverse(index)));

        for request in step.requests_mut() {
            let flags = request.flags.iter().copied().map(RequestCut::Flag);
            let all = flags.chain([RequestCut::Disturbance, RequestCut::Preview, RequestCut::Api]);
            cuts.extend(all.map(|cut| Cut::InRequest(index, cut)));
        }
    }

    for deployment in history.jobs().flat_map(|job| &job.checkout.deployments) {
        cuts.insert(Cut::Deployment(deployment.name.clone()));
        cuts.extend(deployment.objects.iter().map(|object| {
            Cut::Object(objects::kind(object).to_owned(), objects::name(object).to_owned())
        }));
    }

    let changes_something = |cut: &Cut| with_cuts(history, slice::from_ref(cut)) != *history;
    cuts.into_iter().filter(changes_something).collect()
}

fn with_cuts(history: &History, cuts: &[Cut]) -> History {
    let mut history = history.clone();
    for cut in cuts {
        apply(&mut history, cut);
    }
    history
}

fn apply(history: &mut History, cut: &Cut) {
    let checkouts = history.steps.iter_mut().flat_map(Step::jobs_mut).map(|job| &mut job.checkout);

    match cut {
        Cut::SecondCluster => history.setup.has_two_clusters = false,
        Cut::Traces => history.setup.is_traced = false,
        Cut::Comparison => history.setup.compares_interfaces = false,
        Cut::Object(kind, name) => {
            for deployment in checkouts.flat_map(|checkout| &mut checkout.deployments) {
                // The first object stays, so that no file is empty.
                let others = deployment.objects.split_off(1);
                let others = others.into_iter();
                deployment.objects.extend(
                    others.filter(|one| objects::kind(one) != kind || objects::name(one) != name),
                );
            }
        }
        Cut::Deployment(name) => {
            for checkout in checkouts.filter(|checkout| checkout.deployments.len() > 1) {
                checkout.deployments.retain(|deployment| deployment.name != *name);
            }
        }
        Cut::InRequest(index, cut) => {
            for request in history.steps[*index].requests_mut() {
                simplify(request, *cut);
            }
        }
        Cut::Step(Reverse(index)) => {
            history.steps.remove(*index);
        }
    }
}

fn simplify(request: &mut Request, cut: RequestCut) {
    match cut {
        RequestCut::Flag(flag) => request.flags.retain(|other| *other != flag),
        RequestCut::Disturbance => request.disturbance = None,
        RequestCut::Preview => request.has_preview = false,
        RequestCut::Api => request.interface = Interface::Command,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::draw;

    #[test]
    fn all_cuts_together_leave_no_step() {
        for seed in 0..20 {
            let history = draw::history(seed);

            assert_eq!(with_cuts(&history, &possible_cuts(&history)).steps, [], "seed {seed}");
        }
    }

    #[test]
    fn no_cut_leaves_a_checkout_without_objects() {
        for seed in 0..20 {
            let history = draw::history(seed);
            let mut cuts = possible_cuts(&history);
            cuts.retain(|cut| !matches!(cut, Cut::Step(_)));

            for job in with_cuts(&history, &cuts).jobs() {
                assert_eq!(job.checkout.objects().count(), 1, "seed {seed}");
            }
        }
    }
}
