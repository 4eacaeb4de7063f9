//! Small designs for tests, in the YAML that users write.

use std::fmt::Write as _;

use serde_json::{Value, json};
use uuid::Uuid;

/// A builder for designs.
pub struct Design {
    id: Uuid,
    components: String,
}

impl Default for Design {
    fn default() -> Self {
        Self::new()
    }
}

impl Design {
    /// Starts a design with a random id, and without components.
    pub fn new() -> Self {
        Self { id: Uuid::new_v4(), components: String::new() }
    }

    /// Starts another version of the same design, without components.
    pub fn next_version(&self) -> Self {
        Self { id: self.id, components: String::new() }
    }

    /// Returns the design's id.
    pub fn id(&self) -> String {
        self.id.to_string()
    }

    /// Adds a component of the model `kubernetes`. `configuration` is YAML in flow style.
    pub fn component(
        self,
        name: &str,
        kind: (&str, &str),
        depends_on: &[&str],
        configuration: &str,
    ) -> Self {
        self.of_model("kubernetes", name, kind, depends_on, configuration)
    }

    /// Adds a component of the model `mesh`, which the tests route to an adapter.
    pub fn mesh(
        self,
        name: &str,
        kind: (&str, &str),
        depends_on: &[&str],
        configuration: &str,
    ) -> Self {
        self.of_model("mesh", name, kind, depends_on, configuration)
    }

    /// Adds a component of any model.
    pub fn of_model(
        self,
        model: &str,
        name: &str,
        kind: (&str, &str),
        depends_on: &[&str],
        configuration: &str,
    ) -> Self {
        self.with_id(&Uuid::new_v4().to_string(), (model, name), kind, depends_on, configuration)
    }

    /// Adds a component with an id that other versions of the design can use too.
    pub fn with_id(
        mut self,
        id: &str,
        (model, name): (&str, &str),
        (version, kind): (&str, &str),
        depends_on: &[&str],
        configuration: &str,
    ) -> Self {
        writeln!(
            self.components,
            "  - id: {id}\n    displayName: {name}\n    \
             component: {{version: {version}, kind: {kind}}}\n    \
             modelReference: {{name: {model}}}\n    metadata: {{dependsOn: [{}]}}\n    \
             configuration: {configuration}",
            depends_on.join(", ")
        )
        .expect("a string grows as needed");
        self
    }

    /// Adds a ConfigMap with one entry.
    pub fn config_map(self, name: &str, namespace: &str, depends_on: &[&str]) -> Self {
        self.component(name, ("v1", "ConfigMap"), depends_on, &config_map(namespace))
    }

    /// Adds a drawing that is set aside.
    pub fn drawing(mut self, name: &str) -> Self {
        writeln!(
            self.components,
            "  - id: {}\n    displayName: {name}\n    component: {{version: \
             core.meshery.io/v1alpha1, kind: TextBox}}\n    modelReference: {{name: \
             meshery-core}}\n    metadata: {{isAnnotation: true, dependsOn: []}}",
            Uuid::new_v4()
        )
        .expect("a string grows as needed");
        self
    }

    /// Returns the design as YAML.
    pub fn text(&self) -> String {
        format!(
            "id: {}\nname: Test\nschemaVersion: designs.meshery.io/v1beta3\nversion: 0.0.7\n\
             components:\n{}relationships: []\n",
            self.id, self.components
        )
    }
}

/// Returns a design. Beside its own fields, an object may have the `id` and `dependsOn` of its
/// component.
pub fn design(id: &str, objects: &[&Value]) -> Value {
    let components = objects.iter().map(|object| {
        let mut rest = object.as_object().unwrap().clone();
        let name = &object["metadata"]["name"];
        json!({
            "id": rest.remove("id").unwrap_or(name.clone()),
            "displayName": name,
            "model": {"name": "kubernetes"},
            "component": {"kind": rest.remove("kind"), "version": rest.remove("apiVersion")},
            "metadata": {"dependsOn": rest.remove("dependsOn").unwrap_or(json!([]))},
            "configuration": rest,
        })
    });
    json!({
        "id": id,
        "schemaVersion": "designs.meshery.io/v1beta3",
        "components": components.collect::<Value>(),
    })
}

/// Returns the configuration of a ConfigMap component with one entry.
pub fn config_map(namespace: &str) -> String {
    format!("{{metadata: {{namespace: {namespace}}}, data: {{colour: blue}}}}")
}
