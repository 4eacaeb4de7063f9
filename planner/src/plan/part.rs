//! Selects a part of a design, and the clusters of each component.

use std::{collections::HashMap, sync::Arc};

use itertools::Itertools as _;

use super::{
    Operation, WarningCode, Warnings,
    draft::{Draft, Drafts},
    order::{Edges, names},
};
use crate::{
    budget::{Budget, Spent},
    document::At,
    graph::{Names, Resolution, Slips},
    problem::{Problem, ProblemCode, Problems, quoted, shortened},
};

/// The part of a design to plan. Components are given by id or name; an id takes precedence.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// The components to plan. Empty: all of them.
    pub only: Vec<String>,
    /// Components to leave out, also of those in `only`.
    pub except: Vec<String>,
    /// Whether to add what the components in `only` depend on, directly or indirectly.
    pub with_dependencies: bool,
    /// Whether to add what depends on the components in `only`, directly or indirectly.
    pub with_dependents: bool,
    /// Components that run on some of the clusters only.
    pub placements: Vec<Placement>,
}

/// Components that run on some of the clusters.
#[derive(Debug, Clone)]
pub struct Placement {
    /// The components.
    pub components: Vec<String>,
    /// The names of the clusters.
    pub clusters: Arc<[String]>,
}

/// A selection whose components are resolved to their numbers.
pub(super) struct ResolvedSelection {
    /// Whether each component is in the plan.
    kept: Vec<bool>,
    /// The clusters of the components that have a placement.
    placed: HashMap<u32, Arc<[String]>>,
}

/// Memory of an entry in the table of ids.
const ENTRY: usize = 100;

impl Selection {
    /// Reports whether every component runs on every cluster.
    fn is_everything(&self) -> bool {
        self.only.is_empty() && self.except.is_empty() && self.placements.is_empty()
    }

    /// Finds the selected components. Returns `None` if that is all of them, on all clusters.
    /// Entries that are not exactly one component are reported.
    pub(super) fn resolve(
        &self,
        drafts: &Drafts<'_, '_>,
        edges: &Edges,
        problems: &mut Problems,
        budget: &Budget,
    ) -> Result<Option<ResolvedSelection>, Spent> {
        if self.is_everything() {
            return Ok(None);
        }

        budget.spend(2 * ENTRY * drafts.semantic.len())?;
        let names = names(drafts);
        let mut table = Table::new(drafts, &names);
        let only = table.numbers(&self.only, "only", problems);
        let except = table.numbers(&self.except, "except", problems);

        let mut placed = HashMap::new();
        for (index, Placement { components, clusters }) in self.placements.iter().enumerate() {
            let field = format!("placements[{index}].components");
            for (entry, number) in table.numbers(components, &field, problems) {
                if placed.insert(number, clusters.clone()).is_some() {
                    let message = format!(
                        "{} has a placement already; name each object once, with all of its \
                         clusters",
                        quoted(&drafts.semantic[number as usize].component.name)
                    );
                    problems.push(Problem::new(
                        ProblemCode::SelectionInvalid,
                        format!("{field}[{entry}]"),
                        At::START,
                        message,
                    ));
                }
            }
        }

        let mut kept = vec![self.only.is_empty(); drafts.semantic.len()];
        let only: Vec<_> = only.into_iter().map(|(_, number)| number).collect();
        for &number in &only {
            kept[number as usize] = true;
        }
        if self.with_dependencies {
            edges.mark_before(only.clone(), &mut kept);
        }
        if self.with_dependents {
            edges.reversed().mark_before(only, &mut kept);
        }
        for (_, number) in except {
            kept[number as usize] = false;
        }

        Ok(Some(ResolvedSelection { kept, placed }))
    }
}

/// Resolves ids and names to components.
struct Table<'a> {
    /// Numbers by id. Drawings and dropped components have none.
    ids: HashMap<&'a str, Option<u32>>,
    names: &'a Names<'a>,
    semantic: &'a [Draft<'a, 'a>],
    slips: Option<Slips<'a>>,
}

impl<'a> Table<'a> {
    fn new(drafts: &'a Drafts<'_, '_>, names: &'a Names<'_>) -> Self {
        let semantic = drafts
            .semantic
            .iter()
            .zip(0..)
            .map(|(draft, number)| (&*draft.component.id, Some(number)));
        let drawings = drafts.set_aside.iter().map(|drawing| (drawing.component_id.as_str(), None));
        let dropped = drafts.dropped.iter().map(|dropped| (dropped.id.as_str(), None));
        let mut ids: HashMap<_, _> = drawings.chain(dropped).chain(semantic).collect();

        // An identical copy became one step with the component that it copies.
        for (copy, first) in &drafts.copies {
            if let Some(&number) = ids.get(first.as_str()) {
                ids.entry(copy).or_insert(number);
            }
        }

        Self { ids, names, semantic: &drafts.semantic, slips: None }
    }

    /// Returns the components that a list names, each with its index in the list. Drawings are
    /// skipped.
    fn numbers(
        &mut self,
        entries: &[String],
        field: &str,
        problems: &mut Problems,
    ) -> Vec<(usize, u32)> {
        let mut numbers = Vec::with_capacity(entries.len());
        for (index, entry) in entries.iter().enumerate() {
            let message = match self.find(entry).as_deref() {
                None => continue,
                Some(&[number]) => {
                    numbers.push((index, number));
                    continue;
                }
                Some([]) => self.unknown(entry),
                Some(several) => format!(
                    "{} objects are named {}: {}; use the id of the one you mean",
                    several.len(),
                    quoted(entry),
                    self.some_ids(several)
                ),
            };

            let field = format!("{field}[{index}]");
            problems.push(Problem::new(ProblemCode::SelectionInvalid, field, At::START, message));
        }
        numbers
    }

    /// Returns the components that an entry can mean, or `None` if it means a drawing.
    fn find(&mut self, entry: &str) -> Option<Vec<u32>> {
        if let Some(number) = self.ids.get(entry) {
            return number.map(|number| vec![number]);
        }

        match self.names.resolve(entry) {
            Resolution::Edge(number) => Some(vec![number]),
            Resolution::Satisfied => None,
            Resolution::Ambiguous(several) => Some(several.to_vec()),
            Resolution::Unknown => Some(self.with_kind(entry)),
        }
    }

    fn with_name(&self, name: &str) -> Vec<u32> {
        match self.names.resolve(name) {
            Resolution::Edge(number) => vec![number],
            Resolution::Ambiguous(several) => several.to_vec(),
            Resolution::Satisfied | Resolution::Unknown => Vec::new(),
        }
    }

    /// Returns the components that `KIND/NAME` or `KIND/NAMESPACE/NAME` means. As with kubectl, the
    /// kind may be in any case, and may be followed by its group.
    fn with_kind(&self, entry: &str) -> Vec<u32> {
        let Some((kind, path)) = entry.split_once('/') else { return Vec::new() };
        let (kind, group) = kind.split_once('.').unwrap_or((kind, ""));
        let (namespace, name) = path.split_once('/').unwrap_or(("", path));

        let mut found = self.with_name(name);
        found.retain(|&number| {
            let component = &self.semantic[number as usize].component;
            component.kind.eq_ignore_ascii_case(kind)
                && (group.is_empty() || component.group() == group)
                && (namespace.is_empty() || component.id.ends_with(&format!("/{path}")))
        });
        found
    }

    /// Returns the message for an entry that means no component.
    fn unknown(&mut self, entry: &str) -> String {
        let name = entry.rsplit('/').next().unwrap_or(entry);
        let namesakes = self.with_name(name);
        let advice = if namesakes.is_empty() {
            let slips = self.slips.get_or_insert_with(|| {
                Slips::new(self.semantic.iter().map(|draft| &*draft.component.name).collect())
            });
            slips.find(name).map(|meant| format!("; did you mean {}?", quoted(meant)))
        } else {
            Some(format!("; those named {} are {}", quoted(name), self.some_ids(&namesakes)))
        };

        format!(
            "{} is not the id or name of an object of this deployment{}",
            quoted(entry),
            advice.unwrap_or_default()
        )
    }

    fn some_ids(&self, numbers: &[u32]) -> String {
        const MOST: usize = 5;
        let id = |&number: &u32| shortened(&self.semantic[number as usize].component.id);
        let ids = numbers.iter().take(MOST).map(id).join(", ");
        let more = if numbers.len() > MOST { ", …" } else { "" };
        format!("{ids}{more}")
    }
}

impl ResolvedSelection {
    /// Removes the components that are not in the plan from drafts and edges. Warns of dependencies
    /// between the two parts. Returns whether any component was removed.
    pub(super) fn take(
        self,
        drafts: &mut Drafts<'_, '_>,
        edges: &mut Edges,
        operation: Operation,
        warnings: &mut Warnings,
    ) -> bool {
        let Self { kept, mut placed } = self;
        for (draft, number) in drafts.semantic.iter_mut().zip(0..) {
            draft.clusters = placed.remove(&number);
        }
        if kept.iter().all(|kept| *kept) {
            return false;
        }

        warn(&drafts.semantic, edges, &kept, operation, warnings);
        for number in (0..kept.len() as u32).filter(|&number| kept[number as usize]) {
            let left_out =
                edges.declared.before(number).iter().filter(|&&before| !kept[before as usize]);
            let ids: Vec<_> = left_out
                .map(|&before| drafts.semantic[before as usize].component.id.to_string())
                .collect();
            drafts.semantic[number as usize].left_out = ids;
        }

        edges.retain(&kept);
        let mut kept = kept.into_iter();
        drafts.semantic.retain(|_| kept.next().unwrap_or_default());
        true
    }
}

/// Warns of each component in the plan that needs a component which is left out. In an undeploy,
/// warns of each component in the plan that a left-out component needs.
fn warn(
    semantic: &[Draft<'_, '_>],
    edges: &Edges,
    kept: &[bool],
    operation: Operation,
    warnings: &mut Warnings,
) {
    let deploys = operation == Operation::Deploy;
    let mut warned = vec![false; kept.len()];
    for (needed, user) in edges.declared.edges().chain(edges.implicit.edges()) {
        let (stays, other) = if deploys { (user, needed) } else { (needed, user) };
        if !kept[stays as usize]
            || kept[other as usize]
            || std::mem::replace(&mut warned[stays as usize], true)
        {
            continue;
        }

        warnings.add(|| {
            let other = quoted(&semantic[other as usize].component.name);
            let message = if deploys {
                format!("needs {other}, which is left out of the plan and must be there already")
            } else {
                format!("is removed although {other}, which is left out of the plan, needs it")
            };
            let component = &semantic[stays as usize].component;
            component.warning(component.name.location, WarningCode::DependencyLeftOut, message)
        });
    }
}
