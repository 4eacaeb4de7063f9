//! Plans for a part of a design.

use std::sync::Arc;

use crate::common::{
    component, configured, dependent, design, drawing, edges, kind, of_model, options, warned,
};
use serde_json::json;
use switchyard_planner::plan::{self, Operation, Placement, Plan, PlanOptions, Refusal, Selection};
use switchyard_planner::registry::{
    Address, Form, Layers, Port, Registrant, Registry, form::Model,
};

/// A namespace with `db`, `api`, which depends on it, and `web`, which depends on `api`; beside
/// them `cache` and a drawing.
fn shop() -> String {
    let within = |component| configured(component, json!({"metadata": {"namespace": "shop"}}));
    design([
        kind(component("shop"), "v1", "Namespace"),
        within(component("db")),
        within(dependent("api", &["db"])),
        within(dependent("web", &["api"])),
        component("cache"),
        drawing("note"),
    ])
}

fn texts(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn only(names: &[&str]) -> Selection {
    Selection { only: texts(names), ..Selection::default() }
}

fn plan_of(text: &str, operation: Operation, selection: Selection) -> Result<Plan, Refusal> {
    let clusters = texts(&["east", "west"]);
    let options = PlanOptions { operation, selection, clusters, ..options() };
    plan::plan(text, &options, Layers { request: None, own: &Registry::builtin() })
}

fn deploys(selection: Selection) -> Plan {
    plan_of(&shop(), Operation::Deploy, selection).unwrap()
}

#[test]
fn a_part_is_chosen_by_id_or_name_with_what_it_needs_or_what_needs_it() {
    let all = deploys(Selection::default());
    assert!(
        !all.partial
            && all.steps.iter().all(|step| step.clusters.is_none() && step.left_out.is_empty())
    );
    let cases = [
        (only(&["api"]), vec!["api"]),
        (only(&["id-api", "cache", "note"]), vec!["api", "cache"]),
        (
            Selection { with_dependencies: true, ..only(&["api"]) },
            vec!["shop", "db ~ shop", "api < db ~ shop"],
        ),
        (Selection { with_dependents: true, ..only(&["api"]) }, vec!["api", "web < api"]),
        (
            Selection { except: texts(&["db"]), ..Selection::default() },
            vec!["shop", "cache", "api ~ shop", "web < api ~ shop"],
        ),
        (
            Selection { except: texts(&["shop", "db"]), with_dependencies: true, ..only(&["web"]) },
            vec!["api", "web < api"],
        ),
        (only(&["note"]), vec![]),
    ];
    for (selection, wanted) in cases {
        let plan = deploys(selection.clone());
        assert_eq!(edges(&plan), wanted, "{selection:?}");
        assert!(plan.partial, "{selection:?}");
    }
    // Naming everything is the same as naming nothing.
    assert_eq!(deploys(only(&["shop", "db", "api", "web", "cache"])), all);
}

#[test]
fn what_is_left_out_is_remembered_and_warned_of() {
    let plan = deploys(only(&["api", "cache"]));
    assert_eq!(warned(&plan), ["DEPENDENCY_LEFT_OUT components[2].displayName"]);
    let api = plan.steps.iter().find(|step| step.name == "api").unwrap();
    assert_eq!(api.left_out, ["id-db"]);
    let undeploy = plan_of(&shop(), Operation::Undeploy, only(&["db"])).unwrap();
    assert_eq!(warned(&undeploy), ["DEPENDENCY_LEFT_OUT components[1].displayName"]);
    assert!(
        undeploy.warnings[0].message.contains("\"api\""),
        "{}",
        undeploy.warnings[0].message.text
    );
}

#[test]
fn every_wrong_entry_is_reported_at_once_and_with_the_problems_of_the_design() {
    let text = design([component("db"), configured(component("twin"), json!({})), {
        let mut twin = kind(component("twin"), "v1", "Secret");
        twin["id"] = json!("other");
        twin
    }]);
    let clusters: Arc<[String]> = texts(&["east"]).into();
    let placed =
        |components| Placement { components: texts(components), clusters: clusters.clone() };
    let selection = Selection {
        except: texts(&["twin"]),
        placements: vec![placed(&["db", "nobody"]), placed(&["id-db"])],
        ..only(&["dbb", "db"])
    };
    let refused = plan_of(&text, Operation::Deploy, selection.clone()).unwrap_err();
    let Refusal::Design { problems, .. } = refused else { panic!("{refused}") };
    let found: Vec<_> = problems
        .iter()
        .map(|problem| format!("{} {}", problem.code.as_str(), problem.field))
        .collect();
    let wanted =
        ["only[0]", "except[0]", "placements[0].components[1]", "placements[1].components[0]"];
    assert_eq!(found, wanted.map(|field| format!("SELECTION_INVALID {field}")));
    assert!(problems[0].message.ends_with("did you mean \"db\"?"), "{}", problems[0].message.text);
    assert!(problems[1].message.contains("id-twin, other"), "{}", problems[1].message.text);
    let broken = design([dependent("db", &["missing"])]);
    let refused = plan_of(&broken, Operation::Deploy, only(&["dbb"])).unwrap_err();
    let Refusal::Design { problems, .. } = refused else { panic!("{refused}") };
    assert_eq!(problems.len(), 2, "{problems:?}");
}

#[test]
fn a_component_runs_on_the_clusters_of_its_placement() {
    let clusters: Arc<[String]> = texts(&["west"]).into();
    let placements =
        vec![Placement { components: texts(&["db", "web"]), clusters: clusters.clone() }];
    let plan = deploys(Selection { placements, ..Selection::default() });
    assert!(!plan.partial, "every component is in the plan");
    for step in &plan.steps {
        let wanted = ["db", "web"].contains(&step.name.as_str()).then(|| clusters.clone());
        assert_eq!(step.clusters, wanted, "{}", step.name);
    }
}

#[test]
fn the_address_of_an_adapter_that_is_not_needed_does_not_matter() {
    let text = design([component("db"), of_model(component("mesh"), "istio")]);
    let mesh = Registrant {
        address: Address::new("http://mesh", &Port::Number("1".into())),
        ..Registrant::named("mesh")
    };
    let form = Form {
        registrants: vec![Registrant::named("direct"), mesh],
        models: vec![Model { name: "istio".into(), registrant: "mesh".into(), ..Model::default() }],
        default_registrant: "direct".into(),
    };
    let own = Registry::from_form(form, None).unwrap();
    let selected = |selection| {
        plan::plan(
            &text,
            &PlanOptions { selection, ..options() },
            Layers { request: None, own: &own },
        )
        .map(|plan| edges(&plan))
    };
    assert!(matches!(selected(Selection::default()), Err(Refusal::Addresses(_))));
    assert_eq!(selected(only(&["db"])).unwrap(), ["db"]);
}

#[test]
fn an_identical_copy_is_found_by_its_id() {
    let mut copy = component("db");
    copy["id"] = json!("copy");
    let plan = plan_of(
        &design([component("db"), copy, component("cache")]),
        Operation::Deploy,
        only(&["copy"]),
    )
    .unwrap();
    assert_eq!(edges(&plan), ["db"]);
}
