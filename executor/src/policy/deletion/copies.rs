//! Tells a second copy of a design from the same deployment, made with another default namespace.
//!
//! The default namespace is all that tells two copies without instance names apart. But it comes
//! from each person's kubeconfig, and means nothing to a design whose objects all name their
//! namespace.

use std::collections::{BTreeSet, HashSet};

/// A namespaced object of the design, as it was before the run.
pub(crate) struct ExistingObject<'a> {
    pub(crate) namespace: &'a str,
    /// The default namespaces of the runs that have applied the object.
    pub(crate) defaults: BTreeSet<String>,
    pub(crate) is_planned: bool,
    /// Whether the plan has the object's component in another namespace.
    pub(crate) is_elsewhere: bool,
}

/// Returns the other default namespaces that stand for this same deployment. `run_default` is the
/// run's default namespace, and `planned` are the namespaces of the plan's objects. Without
/// evidence, another default namespace counts as a second copy.
pub(super) fn same_deployments(
    run_default: &str,
    planned: &HashSet<&str>,
    existing: &[ExistingObject<'_>],
) -> BTreeSet<String> {
    // Objects outside the run's default namespace may be what two copies share, so they prove
    // something only if there are no others.
    let witnesses = existing.iter().filter(|object| {
        object.is_planned && (object.namespace == run_default || !planned.contains(run_default))
    });
    let candidates: BTreeSet<_> = witnesses
        .flat_map(|witness| &witness.defaults)
        .filter(|other| *other != run_default)
        .collect();

    candidates
        .into_iter()
        .filter(|other| {
            !existing.iter().any(|object| shows_a_copy(object, other, run_default, planned))
        })
        .cloned()
        .collect()
}

/// Reports whether an object shows that the default namespace `other` stands for a second copy.
fn shows_a_copy(
    object: &ExistingObject<'_>,
    other: &str,
    run_default: &str,
    planned: &HashSet<&str>,
) -> bool {
    if object.defaults.contains(other) {
        object.is_elsewhere || (object.namespace == other && !planned.contains(object.namespace))
    } else {
        object.namespace == run_default
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each object is its namespace, its default namespaces, and `planned`, `dropped` or
    /// `elsewhere`. The run's default is `prod`.
    fn same(planned: &[&str], found: &[(&str, &str, &str)]) -> Vec<String> {
        let found = found.iter().map(|&(namespace, defaults, role)| ExistingObject {
            namespace,
            defaults: defaults.split(',').map(String::from).collect(),
            is_planned: role == "planned",
            is_elsewhere: role == "elsewhere",
        });
        same_deployments("prod", &planned.iter().copied().collect(), &found.collect::<Vec<_>>())
            .into_iter()
            .collect()
    }

    #[test]
    fn default_namespace_means_nothing_if_all_objects_name_theirs() {
        assert_eq!(
            same(&["shop"], &[("shop", "shop", "planned"), ("shop", "shop", "dropped")]),
            ["shop"]
        );
        assert_eq!(
            same(&["prod"], &[("prod", "ada,prod", "planned"), ("prod", "ada", "dropped")]),
            ["ada"]
        );
    }

    #[test]
    fn any_sign_of_a_second_copy_keeps_the_two_apart() {
        let shared = ("monitoring", "prod,test", "planned");
        for (planned, found) in [
            (
                &["prod", "monitoring"][..],
                &[shared, ("prod", "prod", "planned"), ("test", "test", "elsewhere")][..],
            ),
            // The run's own copy is gone already, or has never been there.
            (&["prod", "monitoring"], &[shared]),
            // The plan has dropped all that goes into the default namespace.
            (&["monitoring"], &[shared, ("test", "test", "dropped")]),
            (
                &["monitoring", "test"],
                &[shared, ("prod", "prod", "dropped"), ("test", "test", "dropped")],
            ),
            (&["monitoring", "test"], &[shared, ("test", "test", "elsewhere")]),
            (&[], &[("shop", "shop", "dropped")]),
        ] {
            assert_eq!(same(planned, found), [""; 0], "{found:?}");
        }
    }
}
