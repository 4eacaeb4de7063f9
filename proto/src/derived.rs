//! Values of a plan that follow from others. The planner computes them, and the executor computes
//! them again: to recognise a derived id, and to check the id of a stored plan.

use uuid::Uuid;

use crate::v1::{Existing, OnFailure, Prune, RunOptions};

/// UUID namespace of derived ids, which keeps them from colliding with ids of other origin.
const IDS: Uuid = Uuid::from_u128(0x6f0b_6f3e_7c0d_5a55_9f5e_7a3b_1d0c_42e7);

/// Derives an id from a design's id or name and a position in it. The position of the design itself
/// is empty.
pub fn id(design: &str, position: &str) -> String {
    Uuid::new_v5(&IDS, format!("{design}\n{position}").as_bytes()).to_string()
}

/// Returns the id of an instance of a design, or the design's own if `instance` is empty. It is
/// readable and fits into a label; the digest at its end keeps apart what was cut.
pub fn instance_id(design: &str, instance: &str) -> String {
    if instance.is_empty() {
        return design.to_owned();
    }
    let digest = id(design, &format!("instance {instance}"));
    format!("{:.50}-{}", format!("{design:.36}.{instance}"), &digest[24..])
}

/// Returns the id of a manifest's step, such as `Deployment.apps/shop/web` or `Namespace/shop`.
/// Clusters store it, so it can never change. An id that would be too long or ambiguous ends with a
/// digest.
pub fn manifest_id(group: &str, kind: &str, namespace: &str, name: &str) -> String {
    const LONGEST: usize = 253;
    let dot = if group.is_empty() { "" } else { "." };
    let slash = if namespace.is_empty() { "" } else { "/" };
    let text = format!("{kind}{dot}{group}/{namespace}{slash}{name}");
    let is_ambiguous =
        kind.contains('.') || [group, kind, namespace, name].iter().any(|part| part.contains('/'));
    if text.len() <= LONGEST && !is_ambiguous {
        return text;
    }
    let digest = id(&text, &format!("{} {} {}", kind.len(), group.len(), namespace.len()));
    format!("{}-{digest}", &text[..text.floor_char_boundary(LONGEST - digest.len() - 1)])
}

/// Fills in the defaults of `existing`, `prune` and `on_failure`. Stored plans are checked with
/// this list, so it cannot change. A new option must have zero as its default.
pub fn fill_defaults(options: &mut RunOptions) {
    for (option, default) in [
        (&mut options.existing, Existing::Refuse as i32),
        (&mut options.prune, Prune::Report as i32),
        (&mut options.on_failure, OnFailure::Continue as i32),
    ] {
        if *option == 0 {
            *option = default;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clusters store these ids, so they can never change.
    #[test]
    fn ids_of_instances_are_stable_distinct_and_fit_into_a_label() {
        assert_eq!(instance_id("shop", ""), "shop");
        assert_eq!(instance_id("shop", "prod"), "shop.prod-cf0411c41463");
        let long = ["a", "b"].map(|end| instance_id(&"d".repeat(63), &("i".repeat(62) + end)));
        assert!(long[0] != long[1] && long[0].len() == 63, "{long:?}");
    }
}
