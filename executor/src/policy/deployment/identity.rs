//! Tells the deployments of one design apart. Pure.
//!
//! The identity of a deployment is its design and the namespace of its objects, as `list` prints
//! them. A request can also reach it by a default namespace with which it was deployed.

use switchyard_proto::v1::DeploymentState;

use super::Deployment;

/// A namespace that stands for several deployments. Each of these namespaces names one of them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ambiguous(pub(crate) Vec<String>);

/// Returns the position of the deployment that a run works on. The default namespace tells copies
/// apart, but it comes from each person's kubeconfig, and means nothing to a design whose objects
/// name their namespace or have none.
pub(crate) fn position(all: &[Deployment], run: &Deployment) -> Option<usize> {
    let has_default = |recorded: &Deployment| recorded.has_default(run.default_namespace());
    let has_namespace = |recorded: &Deployment| recorded.namespace == run.namespace;
    let has_objects =
        |recorded: &Deployment| recorded.objects.is_some() && recorded.objects == run.objects;

    all.iter()
        .position(|recorded| has_default(recorded) && has_namespace(recorded))
        .or_else(|| all.iter().position(has_default))
        .or_else(|| all.iter().position(has_namespace))
        .or_else(|| all.iter().position(has_objects))
        .or_else(|| all.iter().position(|recorded| recorded.namespace.is_empty()))
}

/// Returns the deployment that a request without objects means by a namespace.
pub(crate) fn named<'a>(
    all: &'a [Deployment],
    namespace: &str,
) -> Result<Option<&'a Deployment>, Ambiguous> {
    let mut meant = candidates(all, namespace);
    if meant.len() < 2 {
        return Ok(meant.pop());
    }

    let unique_name = |recorded: &'a Deployment| {
        let mut names = [&recorded.namespace].into_iter().chain(&recorded.default_namespaces);
        names.find(|name| candidates(all, name) == [recorded]).cloned()
    };
    Err(Ambiguous(meant.into_iter().filter_map(unique_name).collect()))
}

/// Returns the deployments that are in a namespace or were deployed with it. If both are true of
/// a deployment, only that deployment is returned.
fn candidates<'a>(all: &'a [Deployment], namespace: &str) -> Vec<&'a Deployment> {
    let is_there = |recorded: &Deployment| recorded.namespace == namespace;
    match all.iter().find(|recorded| is_there(recorded) && recorded.has_default(namespace)) {
        Some(exact) => vec![exact],
        None => {
            all.iter().filter(|other| is_there(other) || other.is_reached_by(namespace)).collect()
        }
    }
}

/// Adds the deployments of another Lease of the design.
pub(crate) fn merge(all: &mut Vec<Deployment>, more: Vec<Deployment>) {
    for other in more {
        match position_of_record(all, &other) {
            Some(ix) if all[ix].namespace.is_empty() || all[ix].serial < other.serial => {
                all[ix] = other
            }
            // Another team's run has noted this deployment's run while it was still open. The open
            // run has then recorded its end only in the Lease beside its objects.
            Some(ix) if all[ix].run == other.run && all[ix].state == DeploymentState::Unknown => {
                all[ix] = other
            }
            Some(_) => {}
            None if other.namespace.is_empty() && !all.is_empty() => {}
            None => all.push(other),
        }
    }
}

/// Returns the position of the deployment that a record of another Lease describes. The default
/// namespace proves nothing here, since any team can send the same one.
fn position_of_record(all: &[Deployment], other: &Deployment) -> Option<usize> {
    // A run that was killed while it moved the objects has left records in both namespaces.
    let has_same_run = |recorded: &Deployment| !other.run.is_empty() && recorded.run == other.run;

    all.iter()
        .position(|recorded| recorded.namespace == other.namespace)
        .or_else(|| all.iter().position(has_same_run))
        .or_else(|| all.iter().position(|recorded| recorded.namespace.is_empty()))
}
