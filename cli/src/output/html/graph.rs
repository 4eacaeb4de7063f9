//! Layout of the dependency graph: a column for each wave, and one box for many components that are
//! ordered alike.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;

use crate::{
    output::picture::{self, Edge},
    view::{run::Run, states::StateLabel},
};

/// In a wave with more components than this, components with the same edges and state share a box.
const MAX_SINGLE: usize = 12;
/// Maximum number of boxes. Finding implied edges takes memory for each pair of them.
const MAX_NODES: usize = 10_000;
/// Maximum length of a name in a box, in characters. It is that of a DNS label.
const LONGEST_NAME: usize = 63;
/// Sizes in pixels. The boxes of a column are as wide as its longest name needs.
const MIN_WIDTH: usize = 180;
const PADDING: usize = 36;
const WIDTH_OF_TEN_IN_NAME: usize = 74;
const WIDTH_OF_TEN_IN_KIND: usize = 60;
pub(super) const HEIGHT: usize = 42;
const COLUMN_GAP: usize = 48;
const ROW_GAP: usize = 12;

pub(super) struct Graph {
    pub(super) width: usize,
    pub(super) height: usize,
    pub(super) nodes: Vec<Node>,
    pub(super) arrows: Vec<Arrow>,
}

pub(super) struct Node {
    pub(super) x: usize,
    pub(super) y: usize,
    pub(super) width: usize,
    /// Positions of the components.
    pub(super) members: Vec<usize>,
    pub(super) state: StateLabel,
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) tooltip: String,
}

pub(super) struct Arrow {
    /// The edge, whose ends are positions in [`Graph::nodes`].
    pub(super) edge: Edge,
    pub(super) is_critical: bool,
    pub(super) path: String,
}

/// Returns the graph, or the reason why it cannot be drawn.
pub(super) fn of(run: &Run, most_boxes: usize) -> Result<Graph, &'static str> {
    with_boxes_for(run, MAX_SINGLE, most_boxes)
}

/// Returns the graph like [`of`]. In a wave with up to `max_single` components, each component has
/// a box of its own.
pub(super) fn with_boxes_for(
    run: &Run,
    max_single: usize,
    most_boxes: usize,
) -> Result<Graph, &'static str> {
    let steps = run.plan;
    if steps.is_empty() {
        let is_empty = run.components.is_empty() && run.summary.is_some();
        return Err(if is_empty {
            "The plan is empty."
        } else {
            "The graph is not known: this page was made from the events of the run, without its \
             plan."
        });
    }

    let edges = picture::edges(steps);
    let mut waves = vec![0; steps.len()];
    for edge in &edges {
        waves[edge.to] = waves[edge.to].max(waves[edge.from] + 1);
    }

    let groups = groups(run, &edges, &waves, max_single);
    if groups.len() > MAX_NODES.min(most_boxes) {
        return Err("The graph is too large to draw. `switchyard plan -o dot` prints it.");
    }

    let edges = between(&groups, &edges);
    let columns: Vec<_> = groups.iter().map(|members| waves[members[0]]).collect();
    let rows = rows(&columns, &edges);
    let with_namespaces = run.has_several_namespaces();
    let boxes = groups.iter().zip(rows);
    let mut nodes: Vec<_> =
        boxes.map(|(members, row)| node(run, members, row, with_namespaces)).collect();
    place_columns(&mut nodes, &columns);

    let path = run.summary.iter().flat_map(|summary| &summary.critical_path);
    let critical: BTreeSet<(&str, &str)> = path.map(String::as_str).tuple_windows().collect();
    let arrows = edges.into_iter().map(|edge| {
        let from = run.components[groups[edge.from][0]].id;
        let to = run.components[groups[edge.to][0]].id;
        Arrow {
            edge,
            is_critical: critical.contains(&(from, to)),
            path: curve(&nodes[edge.from], &nodes[edge.to]),
        }
    });

    Ok(Graph {
        width: nodes.iter().map(|node| node.x + node.width + 1).max().unwrap_or_default(),
        height: nodes.iter().map(|node| node.y + HEIGHT + ROW_GAP).max().unwrap_or_default(),
        arrows: arrows.collect(),
        nodes,
    })
}

/// Returns the components of each box, ordered by wave. The components of a box have the same
/// edges, so an arrow of the box holds for each component.
fn groups(run: &Run, edges: &[Edge], waves: &[usize], max_single: usize) -> Vec<Vec<usize>> {
    let mut neighbours = vec![Vec::new(); waves.len()];
    for edge in edges {
        neighbours[edge.from].push((edge.to, edge.is_declared));
        neighbours[edge.to].push((edge.from, edge.is_declared));
    }

    let sizes = waves.iter().copied().counts();

    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    for (ix, (component, &wave)) in run.components.iter().zip(waves).enumerate() {
        let alone = (sizes[&wave] <= max_single || component.is_critical).then_some(ix);
        groups.entry((alone, component.state, &neighbours[ix])).or_default().push(ix);
    }

    groups.into_values().sorted_by_key(|members| (waves[members[0]], members[0])).collect()
}

/// Returns the edges between boxes. An undeclared edge is left out if other edges imply it, since
/// nearly all arrows would start at a Namespace otherwise.
fn between(groups: &[Vec<usize>], edges: &[Edge]) -> Vec<Edge> {
    let group: BTreeMap<_, _> =
        groups.iter().enumerate().map(|(ix, members)| (members[0], ix)).collect();
    let mut before = vec![Vec::new(); groups.len()];
    for edge in edges {
        if let (Some(&from), Some(&to)) = (group.get(&edge.from), group.get(&edge.to)) {
            before[to].push(Edge { from, to, ..*edge });
        }
    }

    // The ancestors of each box are a set of bits, with one bit for each box.
    let mut ancestors: Vec<Vec<u64>> = Vec::new();
    let mut kept = Vec::new();
    for edges in before {
        let mut bits = vec![0u64; groups.len().div_ceil(64)];
        for edge in &edges {
            for (word, inherited) in bits.iter_mut().zip(&ancestors[edge.from]) {
                *word |= inherited;
            }
        }

        for edge in edges {
            let word = &mut bits[edge.from / 64];
            let bit = 1 << (edge.from % 64);
            if edge.is_declared || *word & bit == 0 {
                kept.push(edge);
            }
            *word |= bit;
        }
        ancestors.push(bits);
    }
    kept
}

/// Returns the row of each box. A box is as near to the mean row of its predecessors as the other
/// boxes of its column allow.
fn rows(columns: &[usize], edges: &[Edge]) -> Vec<usize> {
    let mut before = vec![Vec::new(); columns.len()];
    for edge in edges {
        before[edge.to].push(edge.from);
    }

    let boxes: Vec<_> = (0..columns.len()).collect();
    let by_column = boxes.chunk_by(|a, b| columns[*a] == columns[*b]);
    let height = by_column.clone().map(<[_]>::len).max().unwrap_or_default();

    let mut rows = vec![0; columns.len()];
    for column in by_column {
        let wanted = column.iter().map(|&ix| (average_row(&before[ix], &rows), ix)).sorted();

        let mut free = 0;
        for (placed, (row, ix)) in wanted.enumerate() {
            rows[ix] = row.clamp(free, height - (column.len() - placed));
            free = rows[ix] + 1;
        }
    }
    rows
}

/// Returns the mean row of these boxes, or 0 if there are none.
fn average_row(boxes: &[usize], rows: &[usize]) -> usize {
    boxes.iter().map(|&ix| rows[ix]).sum::<usize>() / boxes.len().max(1)
}

/// Returns the SVG path between two boxes. The path crosses other columns in the gap between two
/// rows, so that it never seems to end at a box on its way.
fn curve(from: &Node, to: &Node) -> String {
    let x1 = from.x + from.width;
    let y1 = from.y + HEIGHT / 2;
    let x2 = to.x;
    let y2 = to.y + HEIGHT / 2;

    if x2 - x1 == COLUMN_GAP {
        return format!("M{x1} {y1}{}H{x2}", bend(x1, y1, y2));
    }

    let gap = if y1 < y2 { to.y - ROW_GAP / 2 } else { to.y + HEIGHT + ROW_GAP / 2 };
    format!(
        "M{x1} {y1}{}H{}{}H{x2}",
        bend(x1, y1, gap),
        x2 - COLUMN_GAP,
        bend(x2 - COLUMN_GAP, gap, y2)
    )
}

/// Returns the SVG curve from the height `from` to the height `to`, in the gap between columns that
/// begins at `x`.
fn bend(x: usize, from: usize, to: usize) -> String {
    let middle = x + COLUMN_GAP / 2 - 4;
    format!("C{middle} {from} {middle} {to} {} {to}", x + COLUMN_GAP - 8)
}

/// Gives the boxes of each column their place and their width. `columns` is sorted.
fn place_columns(nodes: &mut [Node], columns: &[usize]) {
    let mut x = 1;
    let mut first = 0;
    for column in columns.chunk_by(|one, next| one == next) {
        let nodes = &mut nodes[first..first + column.len()];
        let longest = nodes.iter().map(|node| node.name.chars().count()).max().unwrap_or_default();
        let width = MIN_WIDTH.max(PADDING + longest * WIDTH_OF_TEN_IN_NAME / 10);

        for node in nodes {
            node.x = x;
            node.width = width;
            node.kind = cut(&node.kind, (width - PADDING) * 10 / WIDTH_OF_TEN_IN_KIND);
        }
        x += width + COLUMN_GAP;
        first += column.len();
    }
}

/// Returns a box that is yet to be placed in its column.
fn node(run: &Run, members: &[usize], row: usize, with_namespace: bool) -> Node {
    let first = &run.components[members[0]];
    let (name, kind) = match (members, &first.label) {
        ([_], label) if label.namespace.is_empty() || !with_namespace => {
            (label.name.clone(), label.kind.clone())
        }
        ([_], label) => (label.name.clone(), format!("{} · {}", label.kind, label.namespace)),
        _ => {
            let kinds = members.iter().map(|&ix| &run.components[ix].label.kind);
            (format!("{} {}s", members.len(), run.noun()), kinds.sorted().dedup().join(", "))
        }
    };

    Node {
        x: 0,
        y: row * (HEIGHT + ROW_GAP) + ROW_GAP,
        width: 0,
        members: members.to_vec(),
        state: first.state,
        tooltip: format!("{name}\n{kind}\n{}", first.state.text),
        name: shortened(&name, LONGEST_NAME),
        kind,
    }
}

/// Shortens a text by leaving out its end.
fn cut(text: &str, length: usize) -> String {
    if text.chars().count() <= length {
        return text.into();
    }
    text.chars().take(length - 1).chain(['…']).collect()
}

/// Shortens a text by leaving out its middle, since names of one application often differ only at
/// their end.
fn shortened(text: &str, length: usize) -> String {
    let chars: Vec<_> = text.chars().collect();
    if chars.len() <= length {
        return text.into();
    }
    chars[..length / 2]
        .iter()
        .chain(&['…'])
        .chain(&chars[chars.len() - (length - 1) / 2..])
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use switchyard_proto::v1::PlanStep;

    use super::*;

    proptest! {
        #[test]
        fn boxes_do_not_overlap_and_arrows_show_exactly_the_order_of_the_plan(
            count in 1..40usize,
            pairs in prop::collection::vec((0..40usize, 0..40usize, any::<bool>()), 0..60),
        ) {
            let mut steps: Vec<_> = (0..count)
                .map(|ix| PlanStep { id: ix.to_string(), ..Default::default() })
                .collect();
            for (from, to, is_declared) in
                pairs.into_iter().filter(|(from, to, _)| from < to && *to < count)
            {
                let step = &mut steps[to];
                let order = if is_declared { &mut step.depends_on } else { &mut step.runs_after };
                order.push(from.to_string());
            }
            let graph = of(&Run::read(&steps, &[]), usize::MAX).unwrap();
            let corners: BTreeSet<_> = graph.nodes.iter().map(|node| (node.x, node.y)).collect();
            prop_assert_eq!(corners.len(), graph.nodes.len());
            let members = |ix: usize| graph.nodes[ix].members.iter().copied();
            prop_assert_eq!((0..graph.nodes.len()).flat_map(members).count(), count);

            let mut drawn = BTreeSet::new();
            for Arrow { edge, .. } in &graph.arrows {
                for from in members(edge.from) {
                    drawn.extend(members(edge.to).map(|to| (to, from, edge.is_declared)));
                }
            }
            let planned: BTreeSet<_> = picture::edges(&steps)
                .iter()
                .map(|edge| (edge.to, edge.from, edge.is_declared))
                .collect();
            prop_assert!(drawn.is_subset(&planned));
            let mut ancestors = vec![BTreeSet::new(); count];
            for &(to, from, _) in &drawn {
                let inherited = ancestors[from].clone();
                ancestors[to].extend(inherited.into_iter().chain([from]));
            }
            for &(to, from, is_declared) in planned.difference(&drawn) {
                prop_assert!(!is_declared && ancestors[to].contains(&from));
            }
        }
    }
}
