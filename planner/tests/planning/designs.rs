//! Compares the planner's responses to the designs in `tests/designs` with a table. Together, these
//! designs have every peculiarity of published designs; the first line of each describes its own.
//! The table was filled in by hand, from the rules.

use std::fs;
use std::path::{Path, PathBuf};

use switchyard_planner::plan::Operation;
use switchyard_planner::registry::{
    Address, Form, Layers, Protocol, Registrant, Registry, form::Model,
};
use switchyard_planner::route::Route;

use crate::common::designs::{self, everything_direct, files, planned, planned_with};

const TABLE: &str = include_str!("../designs.tsv");

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/designs")
}

#[test]
fn every_oddity_gives_what_the_table_says() {
    designs::assert_responses(&folder(), TABLE);
}

#[test]
fn nothing_that_a_registrant_carries_comes_out() {
    for file in files(&folder()) {
        let planned =
            planned(&fs::read_to_string(&file).unwrap(), &everything_direct(), Operation::Deploy);
        let payloads =
            planned.iter().flat_map(|plan| &plan.steps).map(|step| step.payload.0.as_str());
        let response = format!("{planned:?} {}", payloads.collect::<String>());
        assert!(
            !response.contains("192.0.2.10") && !response.contains("client-key-data"),
            "{}",
            file.display()
        );
    }
}

/// Plans each design, unchanged, with two registries. In one of them the registrant of `kubernetes`
/// has an address, in the other one it does not.
#[test]
fn the_registry_decides_and_the_design_stays() {
    let at = Address::At { host: "mesh.example".into(), port: 10_000 };
    let through = Form {
        registrants: vec![Registrant { address: at, ..Registrant::named("mesh") }],
        models: vec![Model {
            name: "kubernetes".into(),
            version: String::new(),
            registrant: "mesh".into(),
            chart: None,
            is_annotation: false,
        }],
        ..Form::default()
    };
    let through = Registry::from_form(through, None).unwrap();
    let everything_else = everything_direct();
    let mut moved = 0;
    for file in files(&folder()) {
        let text = fs::read_to_string(&file).unwrap();
        let Ok(direct) = planned(&text, &everything_else, Operation::Deploy) else { continue };
        let layers = Layers { request: Some(&through), own: &everything_else };
        let Ok(adapted) = planned_with(&text, layers, Operation::Deploy) else { continue };
        for (before, after) in direct.steps.iter().zip(&adapted.steps) {
            assert_eq!(
                (&before.id, &before.depends_on, before.wave),
                (&after.id, &after.depends_on, after.wave)
            );
            assert_eq!(before.route, Route::Direct);
            let to = Route::Adapter {
                host: "mesh.example".into(),
                port: 10_000,
                protocol: Protocol::Auto,
            };
            assert_eq!(after.route, if after.model == "kubernetes" { to } else { Route::Direct });
            moved += usize::from(after.route != Route::Direct);
        }
    }
    assert!(moved > 20, "{moved}");
}
