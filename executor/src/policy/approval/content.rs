//! What the digest of a preview covers of a plan.
//!
//! A preview and its run have different plans, since one is a dry run and the other may wait or
//! roll back. So the plan's id is of no use. It would also let a reader test guesses of the secret
//! values in the plan.

use itertools::Itertools as _;
use prost::Message as _;
use switchyard_proto::options::covered_by_digest;

use super::{ListHasher, Sha256Hash, hash_of};
use crate::plan::{ClusterIx, Plan, Step, StepIx, Work};

/// Returns each step on each of its clusters, in an order that does not depend on the order in
/// which a request has named the clusters.
pub(crate) fn units(plan: &Plan) -> Vec<(StepIx, ClusterIx)> {
    let mut units = Vec::new();
    for (ix, step) in plan.steps.iter_enumerated() {
        units.extend(step.clusters().iter().map(|&at| (ix, at)));
    }
    units.sort_unstable_by_key(|&(step, at)| (&plan.steps[step].id, &plan.clusters[at]));
    units
}

/// Returns the hash of the plan's units, and of the options that change what is written or deleted.
pub(crate) fn outline(plan: &Plan, units: &[(StepIx, ClusterIx)]) -> Sha256Hash {
    let mut options = covered_by_digest(plan.options.clone());
    options.take_over_managers.sort_unstable();
    options.delete_data_of = plan.data_permission.named.iter().cloned().collect();

    let mut hasher = ListHasher::new();
    hasher.add(plan.design_key());
    hasher.add(plan.operation.as_str_name());
    hasher.add([u8::from(plan.partial)]);
    hasher.add(options.encode_to_vec());

    hasher.add(hash_of(plan.clusters.iter().sorted_unstable()));
    for &(step, at) in units {
        hasher.add(&plan.steps[step].id);
        hasher.add(&plan.clusters[at]);
    }
    hasher.finish()
}

/// Returns the hash of the manifests of all units. `authorities` identifies the clusters by what a
/// reader of the digest does not have, so that the secret values of a first deployment cannot be
/// guessed. Later ones also have the uids in their tokens.
pub(crate) fn manifests(
    plan: &Plan,
    units: &[(StepIx, ClusterIx)],
    authorities: impl Fn(ClusterIx) -> Vec<u8>,
) -> Sha256Hash {
    let mut hasher = ListHasher::new();
    let clusters = plan.clusters.keys().sorted_unstable_by_key(|&at| &plan.clusters[at]);
    clusters.for_each(|at| hasher.add(authorities(at)));

    // A manifest is hashed once, however many clusters get it.
    for of_step in units.chunk_by(|one, other| one.0 == other.0) {
        let step = &plan.steps[of_step[0].0];
        let variants: Vec<_> = step.works().iter().map(|work| of_work(step, work)).collect();
        for variant in of_step.iter().filter_map(|&(_, at)| step.variant_on(at)) {
            hasher.add(variants[usize::from(variant)]);
        }
    }
    hasher.finish()
}

fn of_work(step: &Step, work: &Work) -> Sha256Hash {
    let mut hasher = ListHasher::new();
    match work {
        Work::Direct(object) => hasher.add(&object.manifest),
        Work::Hook(hook) => hasher.add(&hook.object.manifest),
        Work::Adapter(adapter) => {
            hasher.add(hash_of([&adapter.declaration, &adapter.host, &adapter.port.to_string()]));
        }
    }
    if let Some(chart) = &step.chart {
        hasher.add(hash_of([&chart.url, &chart.version, &chart.namespace, &chart.values]));
    }
    hasher.finish()
}
