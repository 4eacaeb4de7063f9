//! The example design.

use std::io;

use anyhow::{Context as _, bail};
use serde::Deserialize;
use switchyard_proto::v1::{self, Operation, PlanRequest, RunOptions};

use super::{
    screen::{Paint, Screen},
    table::{Table, plain},
};
use switchyard_tests::client;

/// Path of the design in the repository.
pub(crate) const PATH: &str = "tests/examples/shop.yaml";
/// Text of the design.
pub(crate) const TEXT: &str = include_str!("../examples/shop.yaml");

/// The parts of a design that the demo itself reads. The planner gets the text.
#[derive(Debug, Deserialize)]
pub(crate) struct Design {
    name: String,
    components: Vec<Component>,
}

/// A component of the design.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Component {
    /// Name.
    pub(crate) display_name: String,
    component: Definition,
    model: Model,
    #[serde(default)]
    metadata: Metadata,
}

#[derive(Debug, Clone, Deserialize)]
struct Definition {
    kind: String,
}

#[derive(Debug, Clone, Deserialize)]
struct Model {
    name: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Metadata {
    is_annotation: bool,
    depends_on: Vec<String>,
}

impl Component {
    /// Returns the kind.
    pub(crate) fn kind(&self) -> &str {
        &self.component.kind
    }
}

impl Design {
    /// Reads the example.
    pub(crate) fn example() -> anyhow::Result<Self> {
        serde_saphyr::from_str(TEXT).with_context(|| format!("{PATH} is not a valid design"))
    }

    /// Returns the component with this name. Drawings are left out, since they cannot fail.
    pub(crate) fn component(&self, name: &str) -> anyhow::Result<&Component> {
        let choices =
            || self.components.iter().filter(|component| !component.metadata.is_annotation);
        if let Some(component) = choices().find(|component| component.display_name == name) {
            return Ok(component);
        }
        let names: Vec<&str> = choices().map(|component| component.display_name.as_str()).collect();
        bail!(
            "the design has no component `{name}` that can fail; choose one of {}",
            names.join(", ")
        )
    }

    /// Returns the request to deploy the design. With `until_ready`, the run waits until its
    /// objects are ready.
    pub(crate) fn deploy(&self, clusters: &[&str], until_ready: bool) -> PlanRequest {
        let options = RunOptions { wait_until_ready: until_ready, ..RunOptions::default() };
        PlanRequest { options: Some(options), ..client::deploy(TEXT, clusters) }
    }

    /// Returns the request to undeploy the design.
    pub(crate) fn undeploy(&self, clusters: &[&str]) -> PlanRequest {
        PlanRequest { operation: Operation::Undeploy.into(), ..client::deploy(TEXT, clusters) }
    }

    /// Returns the design without one of its components.
    pub(crate) fn without(&self, name: &str) -> anyhow::Result<v1::Design> {
        let mut design: serde_json::Value = serde_saphyr::from_str(TEXT)
            .with_context(|| format!("{PATH} is not a valid design"))?;
        if let Some(components) = design["components"].as_array_mut() {
            components.retain(|component| component["displayName"] != name);
        }
        Ok(v1::Design { source: Some(v1::design::Source::Document(design.to_string())) })
    }

    /// Prints the components of the design.
    pub(crate) fn show(&self, screen: &mut Screen) -> io::Result<()> {
        screen.heading(&format!("The design: {}, {PATH}", self.name))?;
        let mut table = Table::new(&["component", "kind", "model", "dependsOn"]);
        for Component { display_name, component, model, metadata } in &self.components {
            let note = if metadata.is_annotation {
                (Paint::Faint, "(a drawing)".to_owned())
            } else {
                plain(metadata.depends_on.join(", "))
            };
            let name = (Paint::Strong, display_name.clone());
            table.row(vec![name, plain(&component.kind), plain(&model.name), note]);
        }
        let table = table.draw(screen);
        screen.block(&table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_file_holds_the_design_as_it_is() {
        let file: serde_json::Value =
            serde_json::from_str(include_str!("../examples/shop-request.json")).unwrap();
        let expected =
            serde_json::json!({"design": {"document": TEXT}, "clusters": ["east", "west"]});
        let how = "regenerate it: jq -Rs '{design: {document: .}, clusters: [\"east\", \
                   \"west\"]}' tests/examples/shop.yaml > tests/examples/shop-request.json";
        assert!(file == expected, "{how}");
    }

    #[test]
    fn unknown_component_is_refused_with_the_choices() {
        let design = Design::example().unwrap();
        let error = design.component("dv").unwrap_err().to_string();
        assert!(error.contains("`dv`") && error.contains("db, db-service"), "{error}");
        assert!(!error.contains("Ask Kim"), "{error}");
    }
}
