//! Orders components by what their objects use: a ConfigMap comes before the workload that mounts
//! it.
//!
//! This order never causes a problem or a warning. An edge that contradicts the existing order is
//! dropped.

use std::collections::{BTreeMap, HashMap};

use switchyard_proto::references::{self, Kind, Subject, Tree};

use super::{draft::Draft, order::Edges};
use crate::{
    document::Node,
    graph::{self, Candidate},
};

/// Up to this number of components on one of two sides, each pair gets an edge.
const FEW: usize = 4;

/// Objects that apply to pods or claims without being named by them, and the objects that they
/// apply to.
#[derive(Default)]
struct WorkloadGroup {
    rules: Vec<u32>,
    workloads: Vec<u32>,
}

/// Adds the undeclared edges from each object to those that use it.
pub(super) fn add(semantic: &[Draft<'_, '_>], edges: &mut Edges) {
    let mut candidates = candidates(semantic);
    candidates.retain(|candidate| edges.declared.is_new_edge(candidate.before, candidate.after));
    if candidates.is_empty() {
        return;
    }

    let all = edges.all();
    let kept =
        candidates.iter().zip(graph::accept(&all, &candidates)).filter(|(_, is_kept)| *is_kept);
    edges.implicit =
        edges.implicit.with(kept.map(|(candidate, _)| (candidate.before, candidate.after)));
}

fn candidates(semantic: &[Draft<'_, '_>]) -> Vec<Candidate> {
    let mut named = HashMap::new();
    let mut used = Vec::new();
    // The groups by namespace and, for bindings, by the ServiceAccount that they give rights to.
    let mut groups = BTreeMap::<(&str, Option<&str>), WorkloadGroup>::new();
    // A claim that finds no volume gets an empty one from a provisioner, so volumes come first.
    let mut storage = WorkloadGroup::default();

    for (draft, number) in semantic.iter().zip(0..) {
        let group = draft.component.group();
        let kind = &*draft.component.kind;
        let object = &draft.component.configuration;
        let namespace = draft.namespace.as_deref().unwrap_or_default();

        if let Some(kind) = Kind::of(group, kind) {
            named.entry((kind, kind.namespace(namespace), &*draft.name)).or_insert(number);
        }
        if matches!(
            (group, kind),
            ("", "LimitRange" | "ResourceQuota") | ("networking.k8s.io", "NetworkPolicy")
        ) {
            groups.entry((namespace, None)).or_default().rules.push(number);
        }

        match (group, kind) {
            ("", "PersistentVolume") => storage.rules.push(number),
            ("", "PersistentVolumeClaim") | ("apps", "StatefulSet") => {
                storage.workloads.push(number)
            }
            _ => {}
        }

        if references::is_binding(group, kind)
            && let Some(subjects) = object.get("subjects")
        {
            for subject in references::subjects(subjects, namespace) {
                if let Subject::Account(namespace, name) = subject {
                    groups.entry((namespace, Some(name))).or_default().rules.push(number);
                }
            }
        }

        let uses = references::of(group, kind, |key| object.get(key));
        used.extend(uses.references.iter().map(|reference| {
            ((reference.kind, reference.kind.namespace(namespace), reference.name), number)
        }));
        if uses.has_pods {
            let accounts =
                uses.references.iter().filter(|reference| reference.kind == Kind::ServiceAccount);
            for account in accounts.map(|reference| Some(reference.name)).chain([None]) {
                groups.entry((namespace, account)).or_default().workloads.push(number);
            }
        }
    }

    let by_name = used
        .into_iter()
        .filter_map(|(key, after)| Some(Candidate { before: *named.get(&key)?, after }));
    by_name.chain(groups.values().chain([&storage]).flat_map(WorkloadGroup::edges)).collect()
}

impl WorkloadGroup {
    /// Returns edges that put all rules before all workloads. If there are many of both, the last
    /// rule follows the others and precedes the workloads, which keeps the number of edges linear.
    fn edges(&self) -> Vec<Candidate> {
        let is_large = self.rules.len().min(self.workloads.len()) > FEW;
        let (others, last) = self.rules.split_at(if is_large { self.rules.len() - 1 } else { 0 });
        [connect_all(others, last), connect_all(last, &self.workloads)].concat()
    }
}

/// Returns an edge from each of `earlier` to each of `later`.
fn connect_all(earlier: &[u32], later: &[u32]) -> Vec<Candidate> {
    earlier
        .iter()
        .flat_map(|&before| later.iter().map(move |&after| Candidate { before, after }))
        .collect()
}

impl Tree for Node<'_> {
    fn member(&self, key: &str) -> Option<&Self> {
        self.as_map()?.get(key)
    }

    fn children(&self) -> impl Iterator<Item = &Self> {
        let members = self.as_map().into_iter().flat_map(|map| &map.0).map(|entry| &entry.node);
        self.as_list().into_iter().flatten().chain(members)
    }

    fn is_list(&self) -> bool {
        self.as_list().is_some()
    }

    fn text(&self) -> Option<&str> {
        self.as_str()
    }

    fn is_true(&self) -> bool {
        Node::is_true(self)
    }
}
