//! Recognizes earlier versions of the ConfigMaps and Secrets that kustomize generates. Their names
//! end with a hash of their content, so a plan that has only such objects has no name in common
//! with its last version.

use std::collections::HashSet;

use super::Labelled;
use crate::{
    plan::{ClusterIx, Plan},
    policy::ownership::tracking::Tracking,
};

/// The characters of kustomize's hashes: hexadecimal digits, with some replaced so that they form
/// no words.
const HASH: &str = "2456789bcdfghkmt";
const HASH_LENGTH: usize = 10;

/// Returns the origins of those `others` that the plan has with another hash.
pub(super) fn origins(plan: &Plan, at: ClusterIx, others: &[Labelled]) -> Vec<String> {
    if others.is_empty() {
        return Vec::new();
    }
    let planned: HashSet<_> = plan
        .objects_on(at)
        .filter_map(|object| {
            stem(&object.head.kind, plan.namespace_of(object), &object.head.metadata.name)
        })
        .collect();
    let is_planned = |other: &&Labelled| {
        stem(&other.kind.kind, &other.metadata.namespace, &other.metadata.name)
            .is_some_and(|stem| planned.contains(&stem))
    };
    others
        .iter()
        .filter(is_planned)
        .filter_map(|other| Some(Tracking::on(&other.metadata)?.origin))
        .collect()
}

/// Returns what identifies a generated object in all its versions; `None` for any other object.
fn stem<'a>(kind: &'a str, namespace: &'a str, name: &'a str) -> Option<[&'a str; 3]> {
    let (stem, hash) = name.rsplit_once('-')?;
    let is_hash = hash.len() == HASH_LENGTH && hash.chars().all(|digit| HASH.contains(digit));
    (is_hash && matches!(kind, "ConfigMap" | "Secret")).then_some([kind, namespace, stem])
}
