//! Orders the drafts and turns them into steps.

use std::borrow::Cow;

use super::{
    ObjectIdentity, Operation, Payload, PlanOptions, Step,
    draft::{Draft, Drafts},
    order::Edges,
};
use crate::{
    budget::{Budget, Spent},
    design::Component,
    graph,
    manifest::{self, Identity, Marks},
    route::Route,
};

/// Memory of a text in a list, apart from its bytes.
const TEXT: usize = size_of::<String>() + 16;

/// Builds the steps. For an undeploy every edge is reversed, because dependents are removed first.
pub(super) fn build<'t>(
    drafts: Drafts<'t, '_>,
    edges: Edges,
    marks: &'t Marks,
    options: &PlanOptions,
    budget: &Budget,
) -> Result<Vec<Step>, Spent> {
    // Each step gets its own copy of the list of clusters once it is a message.
    let clusters: usize = options.clusters.iter().map(|cluster| TEXT + cluster.len()).sum();
    budget.spend(clusters.saturating_mul(drafts.semantic.len()))?;

    let edges = match options.operation {
        Operation::Deploy => edges,
        Operation::Undeploy => edges.reversed(),
    };
    let waves = edges.all().waves();

    let ids: Vec<_> = drafts.semantic.iter().map(|draft| draft.component.id.text()).collect();
    let mut drafts: Vec<Option<Draft<'_, '_>>> = drafts.semantic.into_iter().map(Some).collect();
    let order = graph::order(&waves);
    let steps = order.into_iter().map(|number| {
        let index = number as usize;
        let draft = drafts[index].take().expect("an order holds every number once");
        let before = edges.declared.before(number);
        let earlier = edges.implicit.before(number);
        budget.spend(
            before.iter().chain(earlier).map(|&number| TEXT + ids[number as usize].len()).sum(),
        )?;

        let depends_on = look_up_ids(&ids, before);
        let runs_after = look_up_ids(&ids, earlier);
        step(draft, depends_on, runs_after, waves[index], marks, options.charts, budget)
    });
    steps.collect()
}

fn look_up_ids(ids: &[Cow<'_, str>], numbers: &[u32]) -> Vec<String> {
    numbers.iter().map(|&number| ids[number as usize].to_string()).collect()
}

fn step<'t>(
    draft: Draft<'t, '_>,
    depends_on: Vec<String>,
    runs_after: Vec<String>,
    wave: u32,
    marks: &'t Marks,
    charts: bool,
    budget: &Budget,
) -> Result<Step, Spent> {
    let object = draft.identity().map(|Identity { kind, namespace, name, .. }| ObjectIdentity {
        api_version: draft.component.api_version.to_string(),
        kind: kind.into(),
        namespace: namespace.into(),
        name: name.into(),
    });
    let Draft {
        component,
        name: object_name,
        namespace,
        route,
        registrant,
        chart,
        clusters,
        left_out,
        ..
    } = draft;
    let registrant = registrant.expect("a component without a registrant is refused before");

    let Component { id, name, kind, api_version, model, model_version, .. } = &component;
    let [id, name, kind, api_version, model] =
        [id, name, kind, api_version, model].map(|field| String::from(&**field));
    let model_version = model_version.to_string();

    let payload = match route {
        Route::Direct => manifest::object(component, object_name, namespace, marks, budget)?,
        Route::Adapter { .. } | Route::Unusable { .. } => {
            manifest::declaration(component, object_name, namespace, marks, budget)?
        }
    };

    Ok(Step {
        id,
        name,
        kind,
        api_version,
        model,
        model_version,
        registrant: registrant.name.clone(),
        registrant_kind: registrant.kind.clone(),
        depends_on,
        left_out,
        runs_after,
        wave,
        clusters,
        route,
        payload: Payload(payload),
        chart: chart.filter(|chart| charts && !chart.url.is_empty()).cloned(),
        object,
    })
}
