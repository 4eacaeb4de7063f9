//! Converts the fleet of a request, and narrows a request to some of its clusters.

use std::collections::HashSet;

use serde_json::{Value, json};
use switchyard_proto::v1::{self, PlanRequest, fleet_input::Source};

use super::problems::problems_in;
use crate::budget::Budget;
use crate::files::Origins;
use crate::fleet::{Fleet, Invalid};
use crate::plan::Refusal;
use crate::problem::shortened;

pub(crate) fn fleet(source: Option<Source>, budget: &Budget) -> Result<Fleet, Invalid> {
    let v1::Fleet { clusters, overrides, stages, on_failure } = match source {
        Some(Source::File(file)) if file.name.len() > 1_024 => {
            return Fleet::read(&shortened(&file.name), &file.content, budget);
        }
        Some(Source::File(file)) => return Fleet::read(&file.name, &file.content, budget),
        Some(Source::Structured(fleet)) => fleet,
        None => v1::Fleet::default(),
    };
    let clusters: Value =
        clusters.into_iter().map(|v1::FleetCluster { name, labels }| json!({"name": name, "labels": labels})).collect();
    let overrides = overrides.into_iter().map(|v1::Override { select, patches, values }| {
        let patches: Value =
            patches.into_iter().map(|v1::Patch { target, merge }| json!({"target": target, "merge": merge})).collect();
        json!({"select": select, "patches": patches, "values": values})
    });
    let set = |text: String| Some(text).filter(|it| !it.is_empty());
    let stage = |it: v1::Stage| {
        without_nulls(json!({
            "name": it.name, "select": set(it.select), "atOnce": set(it.at_once), "maxFailures": set(it.max_failures),
            "soak": set(it.soak), "runTests": it.run_tests, "approval": it.approval, "separateApprover": it.separate_approver,
        }))
    };
    let stages = (!stages.is_empty()).then(|| stages.into_iter().map(stage).collect::<Value>());
    let fields = [
        ("clusters", clusters),
        ("overrides", overrides.collect()),
        ("stages", stages.into()),
        ("onFailure", set(on_failure).into()),
    ];
    Fleet::read("", without_nulls(Value::from_iter(fields)).to_string().as_bytes(), budget)
}

fn without_nulls(mut map: Value) -> Value {
    map.as_object_mut().into_iter().for_each(|it| it.retain(|_, value| !value.is_null()));
    map
}

impl Invalid {
    pub(crate) fn into_refusal(self) -> (Refusal, Origins) {
        (Refusal::Design { problems: self.problems, left_out: 0, addresses: Vec::new() }, self.origins)
    }

    /// Returns the problems as a response has them.
    pub fn into_problems(self) -> Vec<v1::Problem> {
        let (refusal, origins) = self.into_refusal();
        problems_in(refusal, origins).collect()
    }
}

/// Returns the request for some of its clusters. Components that are placed on none of them are left out.
#[doc(hidden)]
pub fn on_clusters(all: &PlanRequest, clusters: Vec<String>) -> PlanRequest {
    let mut request = PlanRequest { clusters, ..all.clone() };
    // A cluster that the request does not have at all is a mistake, which planning reports.
    let others = &HashSet::<_>::from_iter(&all.clusters) - &HashSet::from_iter(&request.clusters);
    let elsewhere = request.placements.extract_if(.., |it| {
        it.clusters.extract_if(.., |it| others.contains(it)).count() > 0 && it.clusters.is_empty()
    });
    request.except.extend(elsewhere.flat_map(|it| it.components));
    request
}
