//! Converts the fleet of a request, and narrows a request to some of its clusters.

use std::collections::HashSet;

use serde_json::{Value, json};
use switchyard_proto::v1::{self, PlanRequest, fleet_input::Source};

use super::problems::problems;
use crate::{
    budget::Budget,
    files::Origins,
    fleet::{Fleet, Invalid},
    plan::Refusal,
    problem::shortened,
};

pub(crate) fn fleet(source: Option<Source>, budget: &Budget) -> Result<Fleet, Invalid> {
    let v1::Fleet { clusters, overrides, stages, on_failure, prometheus } = match source {
        Some(Source::File(file)) if file.name.len() > 1_024 => {
            return Fleet::read(&shortened(&file.name), &file.content, budget);
        }
        Some(Source::File(file)) => return Fleet::read(&file.name, &file.content, budget),
        Some(Source::Structured(fleet)) => fleet,
        None => v1::Fleet::default(),
    };
    let clusters: Value = clusters
        .into_iter()
        .map(|v1::FleetCluster { name, labels }| json!({"name": name, "labels": labels}))
        .collect();
    let overrides =
        overrides.into_iter().map(|v1::Override { select, patches, values, images }| {
            let patches: Value = patches.into_iter().map(patch_as_json).collect();
            let images: Value = images.into_iter().map(image_as_json).collect();
            json!({"select": select, "patches": patches, "images": images, "values": values})
        });
    let stages =
        (!stages.is_empty()).then(|| stages.into_iter().map(stage_as_json).collect::<Value>());
    let fields = [
        ("clusters", clusters),
        ("overrides", overrides.collect()),
        ("stages", stages.into()),
        ("onFailure", set(on_failure).into()),
        ("prometheus", prometheus.map(prometheus_as_json).into()),
    ];
    Fleet::read("", without_nulls(Value::from_iter(fields)).to_string().as_bytes(), budget)
}

fn patch_as_json(v1::Patch { target, merge, label_selector }: v1::Patch) -> Value {
    without_nulls(
        json!({"target": set(target), "labelSelector": set(label_selector), "merge": merge}),
    )
}

fn image_as_json(v1::Image { name, new_name, new_tag, digest }: v1::Image) -> Value {
    without_nulls(json!({
        "name": set(name),
        "newName": set(new_name),
        "newTag": set(new_tag),
        "digest": set(digest),
    }))
}

fn stage_as_json(stage: v1::Stage) -> Value {
    let v1::Stage {
        name,
        select,
        at_once,
        max_failures,
        soak,
        run_tests,
        approval,
        separate_approver,
        checks,
    } = stage;
    without_nulls(json!({
        "name": name,
        "select": set(select),
        "atOnce": set(at_once),
        "maxFailures": set(max_failures),
        "soak": set(soak),
        "runTests": run_tests,
        "approval": approval,
        "separateApprover": separate_approver,
        "checks": Value::from_iter(checks.into_iter().map(check_as_json)),
    }))
}

fn check_as_json(
    v1::Check { name, query, min, max, on_no_data, max_failures, after }: v1::Check,
) -> Value {
    // JSON has no NaN or infinity. As text they are refused, instead of leaving the check without
    // that bound.
    let [min, max] = [min, max].map(|bound| bound.map(|number| number.to_string()));
    without_nulls(json!({
        "name": set(name),
        "query": set(query),
        "min": min,
        "max": max,
        "onNoData": set(on_no_data),
        "maxFailures": max_failures,
        "after": set(after),
    }))
}

fn prometheus_as_json(v1::Prometheus { service, url }: v1::Prometheus) -> Value {
    json!({"service": set(service), "url": set(url)})
}

fn set(text: String) -> Option<String> {
    if text.is_empty() { None } else { Some(text) }
}

fn without_nulls(mut map: Value) -> Value {
    map.as_object_mut().into_iter().for_each(|map| map.retain(|_, value| !value.is_null()));
    map
}

impl Invalid {
    pub(crate) fn into_refusal(self) -> (Refusal, Origins) {
        (
            Refusal::Design { problems: self.problems, left_out: 0, addresses: Vec::new() },
            self.origins,
        )
    }

    /// Returns the problems as a response has them.
    pub fn into_problems(self) -> Vec<v1::Problem> {
        let (refusal, origins) = self.into_refusal();
        problems(refusal, origins).collect()
    }
}

/// Returns the request for some of its clusters. Components that are placed on none of them are
/// left out.
pub fn on_clusters(all: &PlanRequest, clusters: Vec<String>) -> PlanRequest {
    let mut request = PlanRequest { clusters, ..all.clone() };
    // A cluster that the request does not have at all is a mistake, which planning reports.
    let others = &HashSet::<_>::from_iter(&all.clusters) - &HashSet::from_iter(&request.clusters);
    let elsewhere = request.placements.extract_if(.., |placement| {
        placement.clusters.extract_if(.., |cluster| others.contains(cluster)).count() > 0
            && placement.clusters.is_empty()
    });
    request.except.extend(elsewhere.flat_map(|placement| placement.components));
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_of_a_structured_fleet_keeps_its_settings_and_no_bound_is_dropped() {
        let strategy = |min: f64| {
            let check = v1::Check {
                name: "errors".into(),
                query: "rate(errors[2m])".into(),
                min: Some(min),
                max: Some(1e-7),
                on_no_data: "fail".into(),
                max_failures: Some(0),
                after: String::new(),
            };
            let structured = v1::Fleet {
                clusters: vec![v1::FleetCluster { name: "a".into(), ..Default::default() }],
                stages: vec![v1::Stage {
                    name: "all".into(),
                    checks: vec![check],
                    ..Default::default()
                }],
                prometheus: Some(v1::Prometheus {
                    service: "m/p:9090".into(),
                    ..Default::default()
                }),
                ..Default::default()
            };
            fleet(Some(Source::Structured(structured)), &Budget::of_document(0))
                .ok()?
                .strategy(&["a".into()])
        };
        let stage = strategy(0.0).unwrap().stages.remove(0);
        let check = &stage.checks[0];
        assert_eq!((check.min, check.max, check.max_failures), (Some(0.0), Some(1e-7), 0));
        assert_eq!(
            (check.on_no_data(), check.after.unwrap().seconds, stage.soak),
            (v1::OnNoData::Fail, 120, check.after)
        );
        assert_eq!(strategy(f64::NAN), None);
    }
}
