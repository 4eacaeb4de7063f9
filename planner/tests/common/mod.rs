//! Helpers for the planner's tests: builders for designs, and plans in short form.
#![allow(dead_code, reason = "each test binary uses a part of this module")]

pub(crate) mod designs;
pub(crate) mod server;

use serde_json::{Value, json};
use switchyard_planner::plan::{self, Plan, PlanOptions, Refusal};
use switchyard_planner::problem::Problem;
use switchyard_planner::registry::{Address, Form, Layers, Registrant, Registry, form::Model};

/// Returns a component of model `kubernetes`: the ConfigMap `name` with id `id-name`.
pub(crate) fn component(name: &str) -> Value {
    json!({
        "id": format!("id-{name}"), "displayName": name,
        "component": {"kind": "ConfigMap", "version": "v1"},
        "model": {"name": "kubernetes", "model": {"version": "v1.32.0"}},
        "metadata": {"isAnnotation": false},
        "configuration": {},
    })
}

/// Returns a component that depends on others.
pub(crate) fn dependent(name: &str, on: &[&str]) -> Value {
    let mut component = component(name);
    component["metadata"]["dependsOn"] = json!(on);
    component
}

/// Returns a drawing.
pub(crate) fn drawing(name: &str) -> Value {
    let mut component = component(name);
    component["metadata"]["isAnnotation"] = json!(true);
    component
}

/// Changes the kind of a component.
pub(crate) fn kind(mut component: Value, api_version: &str, kind: &str) -> Value {
    component["component"] = json!({"kind": kind, "version": api_version});
    component
}

/// Sets the configuration of a component.
pub(crate) fn configured(mut component: Value, configuration: Value) -> Value {
    component["configuration"] = configuration;
    component
}

/// Sets the model of a component.
pub(crate) fn of_model(mut component: Value, model: &str) -> Value {
    component["model"]["name"] = json!(model);
    component
}

/// Returns a design as JSON text.
pub(crate) fn design(components: impl Into<Vec<Value>>) -> String {
    json!({
        "id": "7d0f2f4e-3f0e-4f3b-9a52-0b4a51f6d001", "name": "Shop", "version": "0.0.3",
        "schemaVersion": "designs.meshery.io/v1beta3", "components": components.into(),
    })
    .to_string()
}

pub(crate) fn options() -> PlanOptions {
    PlanOptions {
        clusters: vec!["east".into()],
        default_namespace: "default".into(),
        ..PlanOptions::default()
    }
}

/// Returns a registry of models with the addresses of their adapters. Models without an address are
/// direct.
pub(crate) fn registry(models: &[(&str, Option<(&str, u16)>)]) -> Registry {
    let address = |place: &Option<(&str, u16)>| match place {
        None => Address::None,
        Some((host, port)) => Address::At { host: (*host).into(), port: *port },
    };
    let form = Form {
        registrants: models
            .iter()
            .map(|(name, place)| Registrant {
                address: address(place),
                ..Registrant::named(format!("of-{name}"))
            })
            .collect(),
        models: models
            .iter()
            .map(|(name, _)| Model {
                name: (*name).into(),
                registrant: format!("of-{name}"),
                ..Model::default()
            })
            .collect(),
        default_registrant: String::new(),
    };
    Registry::from_form(form, None).unwrap()
}

pub(crate) fn try_plan(text: &str) -> Result<Plan, Refusal> {
    plan::plan(text, &options(), Layers { request: None, own: &Registry::builtin() })
}

pub(crate) fn plan(text: &str) -> Plan {
    try_plan(text).unwrap_or_else(|refusal| panic!("{refusal:#?}"))
}

pub(crate) fn problems(text: &str) -> Vec<Problem> {
    match try_plan(text) {
        Err(Refusal::Design { problems, .. }) => problems,
        other => panic!("a refusal of the design, not {other:?}"),
    }
}

/// Returns the problems that the design is refused for, as `KIND field`.
pub(crate) fn refused_for(text: &str) -> Vec<String> {
    problems(text)
        .iter()
        .map(|problem| format!("{} {}", problem.code.as_str(), problem.field))
        .collect()
}

/// Returns the steps by name, as `name < depends_on ~ runs_after`.
pub(crate) fn edges(plan: &Plan) -> Vec<String> {
    let name = |id: &String| plan.steps.iter().find(|step| step.id == *id).unwrap().name.clone();
    let names = |ids: &[String]| ids.iter().map(name).collect::<Vec<_>>().join(",");
    let line = |step: &plan::Step| {
        let mut line = step.name.clone();
        if !step.depends_on.is_empty() {
            line += &format!(" < {}", names(&step.depends_on));
        }
        if !step.runs_after.is_empty() {
            line += &format!(" ~ {}", names(&step.runs_after));
        }
        line
    };
    plan.steps.iter().map(line).collect()
}

/// Returns the object of the only step.
pub(crate) fn manifest(plan: &Plan) -> Value {
    assert_eq!(plan.steps.len(), 1);
    serde_json::from_str(&plan.steps[0].payload.0).unwrap()
}

/// Returns the warnings as `CODE field`.
pub(crate) fn warned(plan: &Plan) -> Vec<String> {
    plan.warnings
        .iter()
        .map(|warning| format!("{} {}", warning.code.as_str(), warning.field))
        .collect()
}

/// Returns the processor time of a process. Unlike elapsed time, it does not grow when the machine
/// is busy.
pub(crate) fn processor_time(pid: u32) -> std::time::Duration {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    // User and system time, in hundredths of a second (proc(5)).
    let ticks = stat.rsplit_once(')').unwrap().1.split_whitespace().skip(11).take(2);
    std::time::Duration::from_millis(
        10 * ticks.map(|ticks| ticks.parse::<u64>().unwrap()).sum::<u64>(),
    )
}
