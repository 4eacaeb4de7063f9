//! Orders manifests in three phases: what others need, everything else, and what intercepts
//! requests.
//!
//! Manifests declare hardly any order. An operator needs its CRDs when it starts. A webhook, a
//! policy or an aggregated API that is registered before its backend exists makes the API server
//! refuse the rest, the backend included.
//!
//! Objects with Argo CD's `sync-wave` are ordered by their waves first, and each wave has the three
//! phases.

use itertools::Itertools as _;
use switchyard_proto::hooks;

use super::{draft::Draft, order::Edges};
use crate::{
    design::manifests::annotation,
    graph::{self, Graph},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ApplyPhase {
    First,
    Main,
    Last,
}

/// Up to this number of components in one of two phases, each pair gets an edge.
const FEW: usize = 4;

/// The wave of a component, and its phase there.
type WavePhase = (i64, ApplyPhase);

/// Adds the undeclared edges between waves and between phases. The components for which `early` is
/// true come before all waves.
pub(super) fn add(semantic: &[Draft<'_, '_>], early: &[bool], edges: &mut Edges) {
    let has_waves = semantic.iter().any(|draft| wave_of(draft).is_some_and(|wave| wave != 0));
    let places =
        semantic.iter().zip(early).map(|(draft, &is_early)| place_of(draft, is_early, has_waves));
    edges.implicit = with_phases(places.collect(), edges);
}

fn place_of(draft: &Draft<'_, '_>, is_early: bool, has_waves: bool) -> WavePhase {
    match (wave_of(draft), phase_of(draft)) {
        (_, phase) if is_early => (i64::MIN, phase),
        // A Namespace or CRD without a wave must not come after the objects of negative waves.
        (None, ApplyPhase::First) if has_waves => (i64::MIN + 1, ApplyPhase::First),
        (wave, phase) => (wave.unwrap_or_default(), phase),
    }
}

fn wave_of(draft: &Draft<'_, '_>) -> Option<i64> {
    hooks::wave(|key| annotation(&draft.component, key)).map(i64::from)
}

fn phase_of(Draft { component, .. }: &Draft<'_, '_>) -> ApplyPhase {
    match (component.group(), &*component.kind) {
        ("", "Namespace") | ("apiextensions.k8s.io", "CustomResourceDefinition") => {
            ApplyPhase::First
        }
        ("apiregistration.k8s.io", "APIService") => ApplyPhase::Last,
        ("admissionregistration.k8s.io", kind)
            if kind.ends_with("Configuration") || kind.ends_with("Binding") =>
        {
            ApplyPhase::Last
        }
        _ => ApplyPhase::Main,
    }
}

/// Returns the undeclared edges together with the edges between the phases. The existing order
/// takes precedence: a component moves to the latest wave and phase of the components before it.
///
/// Between large phases, one component is the link: it follows all others of the earlier phase and
/// precedes all others of the later phase. That keeps the number of edges linear. The link is never
/// in the main phase, where other components may need it to get ready. Between waves, the link is
/// the first component of the later wave.
fn with_phases(mut places: Vec<WavePhase>, edges: &Edges) -> Graph {
    let all = edges.all();
    let mut order = graph::order(&all.waves());
    for &number in &order {
        let latest = all.before(number).iter().map(|&before| places[before as usize]).max();
        places[number as usize] =
            places[number as usize].max(latest.unwrap_or((i64::MIN, ApplyPhase::First)));
    }

    order.sort_by_key(|&number| places[number as usize]);

    let mut added = Vec::new();
    // The members of a wave or phase are in an order that respects all edges, so either end of it
    // can be the link.
    let waves: Vec<_> =
        order.chunk_by(|&one, &other| places[one as usize].0 == places[other as usize].0).collect();
    for (earlier, later) in waves.iter().tuple_windows() {
        connect(&mut added, earlier, later, later[0]);
    }
    for wave in waves {
        let phases = wave.chunk_by(|&one, &other| places[one as usize] == places[other as usize]);
        for (earlier, later) in phases.tuple_windows() {
            let link = if places[earlier[0] as usize].1 == ApplyPhase::First {
                earlier[earlier.len() - 1]
            } else {
                later[0]
            };
            connect(&mut added, earlier, later, link);
        }
    }

    added.retain(|&(before, after)| edges.declared.is_new_edge(before, after));
    edges.implicit.with(added)
}

/// Adds edges that put all of `earlier` before all of `later`: one for each pair if a side is
/// small, and otherwise by way of `link`.
fn connect(edges: &mut Vec<(u32, u32)>, earlier: &[u32], later: &[u32], link: u32) {
    if earlier.len().min(later.len()) <= FEW {
        edges.extend(
            earlier.iter().flat_map(|&before| later.iter().map(move |&after| (before, after))),
        );
    } else {
        edges.extend(
            earlier
                .iter()
                .map(|&before| (before, link))
                .chain(later.iter().map(|&after| (link, after))),
        );
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![
            proptest_config(
                ProptestConfig { failure_persistence: None, ..ProptestConfig::default() }
            )
        ]

        #[test]
        fn phases_follow_each_other_with_few_edges_and_no_cycle(
            phases in (1..4_i64).prop_flat_map(|waves| {
                prop::collection::vec(
                    (
                        0..waves,
                        prop::sample::select(
                            vec![ApplyPhase::First, ApplyPhase::Main, ApplyPhase::Last]
                        ),
                    ),
                    1..60,
                )
            }),
            pairs in prop::collection::vec((0..60_u32, 0..60_u32), 0..12),
        ) {
            let size = phases.len();
            let pairs = pairs
                .into_iter()
                .filter(|&(before, after)| after < before && (before as usize) < size);
            let edges = Edges { declared: Graph::new(size, pairs), implicit: Graph::new(size, []) };
            let implicit = with_phases(phases.clone(), &edges);
            // With several waves, a component also has edges to the waves before and after its own.
            let neighbours =
                if phases.iter().all(|(wave, _)| *wave == phases[0].0) { 2 } else { 4 };
            prop_assert!(implicit.edges().count() <= neighbours * FEW * size);
            let all = Graph::new(size, edges.declared.edges().chain(implicit.edges()));
            prop_assert_eq!(all.cycles(1).0, []);
            let waves = all.waves();
            let is_free = |number: &usize| edges.declared.before(*number as u32).is_empty();
            for one in (0..size).filter(is_free) {
                for other in (0..size).filter(|&other| phases[one] < phases[other]) {
                    prop_assert!(waves[one] < waves[other]);
                }
            }
        }
    }
}
