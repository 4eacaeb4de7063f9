//! Determines the order of components: declared dependencies and undeclared order.

use std::collections::{HashMap, HashSet};

use switchyard_service::text::some_of;

use super::{
    Warning, WarningCode, Warnings,
    draft::{Draft, Drafts},
};
use crate::{
    budget::{Budget, Spent},
    design::Component,
    document::At,
    graph::{self, Candidate, Cycle, Graph, Names, Resolution, Slips},
    problem::{Problem, ProblemCode, Problems, quoted, shortened},
};

/// The edges between the components of a design.
pub(super) struct Edges {
    /// Declared dependencies. A step is withheld if one of them did not succeed.
    pub(super) declared: Graph,
    /// Undeclared order, without the edges that are declared as well.
    pub(super) implicit: Graph,
}

impl Edges {
    /// Returns the edges of both kinds as one graph.
    pub(super) fn all(&self) -> Graph {
        self.declared.with(self.implicit.edges())
    }

    pub(super) fn reversed(&self) -> Self {
        Self { declared: self.declared.reversed(), implicit: self.implicit.reversed() }
    }

    /// Keeps the components for which `kept` is true, numbered anew in the same order.
    pub(super) fn retain(&mut self, kept: &[bool]) {
        self.declared = self.declared.within(kept);
        self.implicit = self.implicit.within(kept);
    }

    /// Marks the components in `open`, and all that come before them directly or indirectly.
    pub(super) fn mark_before(&self, mut open: Vec<u32>, marked: &mut [bool]) {
        let mut seen = vec![false; marked.len()];
        while let Some(number) = open.pop() {
            if !std::mem::replace(&mut seen[number as usize], true) {
                marked[number as usize] = true;
                open.extend(self.declared.before(number));
                open.extend(self.implicit.before(number));
            }
        }
    }
}

/// Maximum number of cycles reported; more are only counted. A few hundred components that depend
/// on each other can have tens of thousands of cycles.
const MOST_CYCLES: usize = 1_000;

/// Determines the order, and reports problems in the declared dependencies.
pub(super) fn edges(
    drafts: &Drafts<'_, '_>,
    problems: &mut Problems,
    warnings: &mut Warnings,
    budget: &Budget,
) -> Result<Edges, Spent> {
    let names = names(drafts);
    let declared = declared(&drafts.semantic, &names, problems, budget)?;

    let (cycles, more) = declared.cycles(MOST_CYCLES);
    if let Some(last) = cycles.last().map(|cycle| cycle.from) {
        let mut declarations =
            Declarations { semantic: &drafts.semantic, names: &names, known: HashMap::new() };
        for cycle in cycles {
            budget.check()?;
            problems.add(|| on_cycle(&mut declarations, cycle));
        }
        if more > 0 {
            let message = format!("there are {more} more cycles; fix the listed ones first");
            let last = &drafts.semantic[last as usize].component;
            let field = last.layout().depends_on;
            problems.push(last.problem(ProblemCode::DependencyCycle, field, message));
        }
    }

    // A refused design needs no undeclared order.
    if !problems.is_empty() {
        return Ok(Edges { implicit: Graph::new(declared.len(), []), declared });
    }

    let candidates = candidates(&drafts.semantic, &declared);
    let kept = graph::accept(&declared, &candidates);
    for (candidate, _) in candidates.iter().zip(&kept).filter(|(_, kept)| !**kept) {
        warnings.add(|| not_kept(&drafts.semantic, *candidate));
    }

    let implicit =
        candidates.iter().zip(kept).filter(|(_, kept)| *kept).map(|(c, _)| (c.before, c.after));
    Ok(Edges { implicit: Graph::new(declared.len(), implicit), declared })
}

/// Returns the names by which components can be referred to.
pub(super) fn names<'d>(drafts: &'d Drafts<'_, '_>) -> Names<'d> {
    let mut names = Names::with_capacity(drafts.semantic.len() + drafts.drawings.len());
    for (draft, number) in drafts.semantic.iter().zip(0..) {
        let name = if draft.displayed { &*draft.component.name } else { "" };
        // Manifests refer to each other by id.
        let id = Some(&*draft.component.id).filter(|_| draft.component.is_manifest());
        names.add(name, id.or(draft.component.position.key()), Some(number));
    }

    if !drafts.keys_of_copies.is_empty() {
        let numbers: HashMap<&str, u32> =
            drafts.semantic.iter().map(|draft| &*draft.component.id).zip(0..).collect();
        for (key, id) in &drafts.keys_of_copies {
            names.add("", Some(key), numbers.get(id.as_str()).copied());
        }
    }

    for (drawing, set_aside) in drafts.drawings.iter().zip(&drafts.set_aside) {
        names.add(&set_aside.name, drawing.position.as_deref(), None);
    }
    for dropped in &drafts.dropped {
        names.add(&dropped.name, dropped.key.as_deref(), None);
    }

    names
}

fn declared(
    semantic: &[Draft<'_, '_>],
    names: &Names<'_>,
    problems: &mut Problems,
    budget: &Budget,
) -> Result<Graph, Spent> {
    let mut near = None;
    let mut edges = Vec::new();
    let mut seen = HashSet::new();
    for (draft, number) in semantic.iter().zip(0..) {
        let component = &draft.component;
        budget.check()?;
        seen.clear();
        for dependency in &component.depends_on {
            // A duplicate entry counts once, even if it is wrong.
            if component.depends_on.len() > 1 && !seen.insert(dependency.name.as_ref()) {
                continue;
            }

            let resolution = names.resolve(&dependency.name);
            match resolution {
                Resolution::Edge(before) => {
                    edges.push((before, number));
                    continue;
                }
                Resolution::Satisfied => continue,
                Resolution::Unknown | Resolution::Ambiguous(_) => {}
            }

            problems.add(|| {
                let (kind, message) = match resolution {
                    Resolution::Ambiguous(several) => (
                        ProblemCode::AmbiguousDependency,
                        ambiguous(&dependency.name, several, semantic),
                    ),
                    _ => {
                        let near = near.get_or_insert_with(|| names.near_misses());
                        (ProblemCode::UnknownDependency, unknown(&dependency.name, near))
                    }
                };
                let field = component.path(component.layout().depends_on).index(dependency.index);
                component.problem_at(kind, field, dependency.at, message)
            });
        }
    }

    Ok(Graph::new(semantic.len(), edges))
}

fn unknown(name: &str, near: &mut Slips<'_>) -> String {
    let name_quoted = quoted(name);
    match near.find(name) {
        Some(meant) => {
            format!(
                "depends on {name_quoted}, which is not a component of this design; did you mean \
                 {}?",
                quoted(meant)
            )
        }
        None => format!(
            "depends on {name_quoted}, which is not a component of this design; correct the name \
             or remove the entry"
        ),
    }
}

fn ambiguous(name: &str, several: &[u32], semantic: &[Draft<'_, '_>]) -> String {
    const MOST: usize = 5;
    let ids = several.iter().map(|&number| &*semantic[number as usize].component.id);
    format!(
        "depends on {}, but {} components have that name: {}; give the one you mean a name \
         of its own",
        quoted(name),
        several.len(),
        some_of(ids, MOST)
    )
}

/// Returns the problem for a cycle. The message starts at the component whose name sorts first, so
/// that a cycle reads the same wherever it starts in the document. A cycle that is too long to be
/// shown whole starts where it was found.
fn on_cycle(declarations: &mut Declarations<'_, '_, '_>, cycle: Cycle) -> Problem {
    let Cycle { mut shown, left_out, mut from, mut to } = cycle;
    let semantic = declarations.semantic;
    if left_out == 0 {
        let first = (0..shown.len())
            .min_by_key(|&index| name_of(semantic, shown[index]))
            .unwrap_or_default();
        shown.rotate_left(first);
        from = shown[0];
        to = *shown.get(1).unwrap_or(&from);
    }

    let mut path: Vec<String> =
        shown.iter().map(|&number| shortened(name_of(semantic, number))).collect();
    if left_out > 0 {
        path.insert(Cycle::HEAD, format!("… ({left_out} more)"));
    }
    path.push(shortened(name_of(semantic, shown[0])));
    let message = if shown.len() == 1 {
        format!("depends on itself: {}; remove the entry", path.join(" → "))
    } else {
        format!("its dependencies form a cycle: {}; remove one of them", path.join(" → "))
    };

    let (field, at) = declarations.find(from, to);
    semantic[from as usize].component.problem_at(ProblemCode::DependencyCycle, field, at, message)
}

fn name_of<'d>(semantic: &'d [Draft<'_, '_>], number: u32) -> &'d str {
    &semantic[number as usize].component.name
}

/// Finds the entries that declare dependencies. Each list is read once, however many cycles it is
/// part of.
struct Declarations<'d, 't, 'r> {
    semantic: &'d [Draft<'t, 'r>],
    names: &'d Names<'d>,
    known: HashMap<u32, HashMap<u32, (usize, At)>>,
}

impl Declarations<'_, '_, '_> {
    /// Returns the path and position of the entry that declares a dependency.
    fn find(&mut self, from: u32, on: u32) -> (String, At) {
        let component = &self.semantic[from as usize].component;
        let path = component.path(component.layout().depends_on);
        let positions = self.known.entry(from).or_insert_with(|| {
            // In reverse, so that the first of several entries is kept.
            let entries = component.depends_on.iter().rev().filter_map(|entry| {
                match self.names.resolve(&entry.name) {
                    Resolution::Edge(on) => Some((on, (entry.index, entry.at))),
                    _ => None,
                }
            });
            entries.collect()
        });

        match positions.get(&on) {
            Some(&(index, at)) => (path.index(index).into(), at),
            None => (path.into(), component.at),
        }
    }
}

/// Returns the undeclared edges from each component that defines a kind or a namespace to the
/// components that use that kind or namespace.
fn candidates(semantic: &[Draft<'_, '_>], declared: &Graph) -> Vec<Candidate> {
    // If several components define the same thing, such as two CRDs of one group and kind, the
    // first counts.
    let mut kinds: HashMap<(&str, &str), u32> = HashMap::new();
    let mut namespaces: HashMap<&str, u32> = HashMap::new();
    let mut apis: HashMap<String, u32> = HashMap::new();
    for (draft, number) in semantic.iter().zip(0..) {
        let Component { kind, configuration, .. } = &draft.component;
        match (draft.component.group(), &**kind) {
            _ if draft.is_hook() => {}
            ("apiextensions.k8s.io", "CustomResourceDefinition") => {
                if let Some(group) = configuration.str_at(&["spec", "group"])
                    && let Some(kind) = configuration.str_at(&["spec", "names", "kind"])
                {
                    kinds.entry((group, kind)).or_insert(number);
                }
            }
            // Among manifests an APIService is in the last phase, so the objects that it serves
            // must come later still.
            ("apiregistration.k8s.io", "APIService") if draft.component.is_manifest() => {
                if let Some(group) = configuration.str_at(&["spec", "group"])
                    && let Some(version) = configuration.str_at(&["spec", "version"])
                    && configuration.str_at(&["spec", "service", "name"]).is_some()
                {
                    apis.entry(format!("{group}/{version}")).or_insert(number);
                }
            }
            ("", "Namespace") => {
                namespaces.entry(draft.name.as_ref()).or_insert(number);
            }
            _ => {}
        }
    }
    if kinds.is_empty() && namespaces.is_empty() && apis.is_empty() {
        return Vec::new();
    }

    let mut candidates = Vec::new();
    for (draft, after) in semantic.iter().zip(0..) {
        let Component { kind, api_version, .. } = &draft.component;
        let of_kind =
            kinds.get(&(draft.component.group(), &**kind)).or_else(|| apis.get(&**api_version));
        let of_namespace =
            draft.namespace.as_deref().and_then(|namespace| namespaces.get(namespace));
        for &before in of_kind.into_iter().chain(of_namespace) {
            if declared.is_new_edge(before, after) {
                candidates.push(Candidate { before, after });
            }
        }
    }

    candidates
}

fn not_kept(semantic: &[Draft<'_, '_>], Candidate { before, after }: Candidate) -> Warning {
    let definer = &semantic[before as usize].component;
    let user = &semantic[after as usize].component;
    let message = format!(
        "this object needs {} {}, which is declared to come after it; the declared order is kept, \
         so this object will most likely fail",
        shortened(&definer.kind),
        quoted(&definer.name)
    );
    user.warning_at(user.position.path(), WarningCode::OrderNotKept, message)
}
