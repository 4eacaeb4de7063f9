//! Gives each hook its steps, and chains these steps before and after the other objects.
//!
//! A deployment has the hooks of all events: which of them run is decided for each cluster, and the
//! executor records the others for later runs.

use switchyard_proto::hooks::{self, Event, Hook, Phase};

use super::{Operation, PlanOptions, draft::Draft, order::Edges};
use crate::{
    budget::{Budget, Spent},
    design::{Component, manifests},
    document::{Node, Text, Value},
    graph::Graph,
};

/// Memory of a further step of a hook, without its object.
const STEP: usize = 2_500;

/// The steps of hooks, which are kept here while the other objects are ordered.
#[derive(Default)]
pub(super) struct HookSteps<'t, 'r> {
    /// The steps that come before the other objects, in the direction of a deployment.
    front: Vec<HookStep<'t, 'r>>,
    /// The steps that come after the other objects, in the same direction.
    back: Vec<HookStep<'t, 'r>>,
    /// The steps that a deployment does not run, and has only so that they are recorded.
    unordered: Vec<HookStep<'t, 'r>>,
    undeploys: bool,
}

struct HookStep<'t, 'r> {
    draft: Draft<'t, 'r>,
    hook: Hook,
    /// The other objects that it depends on, and its Namespace and CRD.
    needs: Vec<u32>,
}

/// Takes the hooks out of the components and their edges. Hooks that run among the other objects
/// stay. In a test, the other objects are removed too.
pub(super) fn take<'t, 'r>(
    semantic: &mut Vec<Draft<'t, 'r>>,
    edges: &mut Edges,
    options: &PlanOptions,
    budget: &Budget,
) -> Result<HookSteps<'t, 'r>, Spent> {
    let mut taken =
        HookSteps { undeploys: options.operation == Operation::Undeploy, ..HookSteps::default() };
    if !options.tests && !semantic.iter().any(Draft::is_hook) {
        return Ok(taken);
    }

    let drafts = std::mem::take(semantic);
    let mut stays = Vec::new();
    let mut numbers = Vec::new();
    for (mut draft, number) in drafts.into_iter().zip(0..) {
        numbers.push(semantic.len() as u32);
        let Some(hook) = manifests::role(&draft.component).hook() else {
            stays.push(!options.tests);
            if !options.tests {
                semantic.push(draft);
            }
            continue;
        };

        let needs = [edges.declared.before(number), edges.implicit.before(number)].concat();
        let id = hooks::split_id(&draft.component.id)
            .map(|(_, rest)| rest.to_owned())
            .unwrap_or_default();
        let groups = groups(&hook.events, options);
        let bytes = STEP
            + draft.component.configuration.iter().map(|entry| size(&entry.node)).sum::<usize>();
        budget.spend(groups.len() * bytes)?;

        stays.push(groups.iter().any(|events| events[0] == Event::Sync));
        for events in groups {
            draft.component.id.set(hooks::step_id(events, &id).into());
            let step = HookStep { draft: draft.clone(), hook: hook.clone(), needs: needs.clone() };
            match events[0].phase() {
                Phase::Sync => semantic.push(step.draft),
                Phase::Pre => taken.front.push(step),
                Phase::Post => taken.back.push(step),
                Phase::PostDelete if taken.undeploys => taken.front.push(step),
                Phase::PreDelete if taken.undeploys => taken.back.push(step),
                _ if options.tests => taken.front.push(step),
                _ => taken.unordered.push(step),
            }
        }
    }

    edges.retain(&stays);

    for chain in [&mut taken.front, &mut taken.back] {
        chain.sort_by(|one, other| one.rank().cmp(&other.rank()));
        if taken.undeploys {
            chain.reverse();
        }
        for step in chain {
            step.needs = step
                .needs
                .iter()
                .filter(|&&need| stays[need as usize])
                .map(|&need| numbers[need as usize])
                .collect();
        }
    }

    Ok(taken)
}

/// Returns the events of each step that a hook has in the plan.
fn groups<'e>(events: &'e [Event], options: &PlanOptions) -> Vec<&'e [Event]> {
    let deploys = options.deploys();
    let groups: Vec<_> = events
        .chunk_by(|one, other| one.phase() == other.phase())
        .filter(|events| match events[0].phase() {
            Phase::PreDelete | Phase::PostDelete => options.operation == Operation::Undeploy,
            Phase::Test => options.tests,
            _ => deploys,
        })
        .collect();
    if groups.is_empty() && deploys { vec![events] } else { groups }
}

/// Returns the memory of a copy of a node.
fn size(node: &Node<'_>) -> usize {
    2 * size_of::<Node<'_>>()
        + match &node.value {
            Value::String(text) => text.len(),
            Value::List(items) => items.iter().map(size).sum(),
            Value::Map(map) => map.iter().map(|entry| entry.key.len() + size(&entry.node)).sum(),
            _ => 0,
        }
}

impl HookStep<'_, '_> {
    fn rank(&self) -> impl Ord {
        self.hook.rank(&self.draft.component.kind, &self.draft.name)
    }
}

impl<'t, 'r> HookSteps<'t, 'r> {
    /// Returns for each of the other objects whether it must exist before the first hook runs. That
    /// is so if a hook needs the object, or if it is a CRD from the `crds` folder of a chart.
    pub(super) fn early(
        &self,
        semantic: &[Draft<'_, '_>],
        edges: &Edges,
        text: Option<Text<'_>>,
    ) -> Vec<bool> {
        let mut early = vec![false; semantic.len()];
        if self.front.is_empty() {
            return early;
        }

        // `helm template` names the source of what follows in such a comment.
        let text = text.map_or("", Text::as_str);
        let sources: Vec<_> = memchr::memmem::find_iter(text.as_bytes(), "# Source: ").collect();
        let crds = semantic
            .iter()
            .zip(0..)
            .filter(|(draft, _)| is_from_crds_folder(&draft.component, text, &sources))
            .map(|(_, number)| number);

        let needed = self.front.iter().flat_map(|step| &step.needs).copied().chain(crds);
        edges.mark_before(needed.collect(), &mut early);
        early
    }

    /// Adds the steps of the hooks. Each step depends on the previous one, so a hook that fails
    /// withholds everything after it.
    pub(super) fn put_back(
        self,
        semantic: &mut Vec<Draft<'t, 'r>>,
        early: &[bool],
        edges: &mut Edges,
    ) {
        let Self { front, back, unordered, .. } = self;
        if front.is_empty() && back.is_empty() && unordered.is_empty() {
            return;
        }

        let others = 0..semantic.len() as u32;
        let fronts = others.end..others.end + front.len() as u32;
        let backs = fronts.end..fronts.end + back.len() as u32;
        let mut declared: Vec<_> =
            (fronts.start + 1..backs.end).map(|number| (number - 1, number)).collect();
        let mut implicit = Vec::new();

        for other in others {
            match (fronts.is_empty(), early[other as usize]) {
                (true, _) => {}
                // The hooks only run after an early object, and do not depend on it: credentials
                // that may not write a Namespace may still work in it.
                (false, true) => implicit.push((other, fronts.start)),
                (false, false) => declared.push((fronts.end - 1, other)),
            }
            declared.extend((!backs.is_empty()).then_some((other, backs.start)));
        }

        semantic.extend(front.into_iter().chain(back).chain(unordered).map(|step| step.draft));
        edges.declared = Graph::new(semantic.len(), edges.declared.edges().chain(declared));
        edges.implicit = Graph::new(semantic.len(), edges.implicit.edges().chain(implicit));
    }
}

/// Reports whether a component is a CRD from the `crds` folder of a chart. `sources` has the
/// offsets of the `# Source:` comments in `text`.
fn is_from_crds_folder(component: &Component<'_>, text: &str, sources: &[usize]) -> bool {
    let Component { at, kind, .. } = component;
    let source = sources[..sources.partition_point(|&source| source < at.offset())].last();
    let line = source.and_then(|&source| text[source..].lines().next()).unwrap_or_default();
    &**kind == "CustomResourceDefinition"
        && line.contains("/crds/")
        && !line.contains("/templates/")
}
