//! Plans the input as a design, as a value that may be a reference, and as the key that a reference
//! points to.
#![no_main]

use serde_json::{Value, json};
use switchyard_planner::plan::{self, Plan, PlanOptions, Refusal};
use switchyard_planner::registry::{Layers, Registry};

fn plan(text: &str) -> Result<Plan, Refusal> {
    let options = PlanOptions {
        clusters: vec!["east".into()],
        default_namespace: "default".into(),
        ..PlanOptions::default()
    };
    plan::plan(text, &options, Layers { request: None, own: &Registry::builtin() })
}

fn design(key: &str, value: &str) -> String {
    let component = json!({
        "id": "a", "displayName": "a", "component": {"kind": "ConfigMap", "version": "v1"},
        "model": {"name": "kubernetes"}, "configuration": {"data": {"value": value}},
    });
    json!({
        "name": "shop", "schemaVersion": "designs.meshery.io/v1beta1", "components": [component],
        "metadata": {"vars": {key: "found"}},
    })
    .to_string()
}

libfuzzer_sys::fuzz_target!(|text: &str| {
    let _ = plan(text);
    let _ = plan(&design("a.b", text));
    // Brackets cannot quote these.
    if (1..100).contains(&text.len()) && !text.contains([']', ')']) && !text.contains("$(#") {
        let plan = plan(&design(text, &format!("$(#ref.metadata.vars.[{text}])")))
            .expect("the reference resolves");
        let object: Value = serde_json::from_str(&plan.steps[0].payload.0).expect("an object");
        assert_eq!(object["data"]["value"], "found");
    }
});
