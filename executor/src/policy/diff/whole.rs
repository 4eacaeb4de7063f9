//! Masks whole objects, values and notes for a reader, by the rules of a diff.

use serde_json::Value;
use switchyard_proto::v1::PlanSource;

use super::shown::{Masking, without_values};
use crate::mask::{OfDesign, Secrets, is_core_secret, is_private_in_secret};

/// Fields whose keys the user chooses.
const DATA: [&str; 3] = ["data", "stringData", "binaryData"];

/// Masks the secret values of one deployment in what belongs to it.
pub struct Masker {
    design: Secrets,
}

impl Masker {
    /// Takes all objects of the deployment, and their sources.
    pub fn new<'a>(
        objects: impl IntoIterator<Item = &'a Value>,
        sources: impl IntoIterator<Item = &'a PlanSource>,
    ) -> Self {
        let mut secrets = Vec::new();
        let mut names = Vec::new();
        for object in objects {
            if is_core_secret(object) {
                secrets.push(object.to_string().into());
            }
            names.extend(["name", "namespace"].map(|key| object["metadata"][key].as_str()));
        }
        Self { design: OfDesign::new(secrets, names.into_iter().flatten(), sources).secrets() }
    }

    /// Takes only values that were encrypted.
    pub fn of_encrypted<'a>(values: impl IntoIterator<Item = &'a String>) -> Self {
        Self { design: Secrets::of_encrypted(values) }
    }

    /// Returns an object, or the declaration of a component, without secret values.
    pub fn object(&self, object: &Value) -> Value {
        // Schemas have fields such as `password`, whose descriptions would count as secret values.
        let own = if object["kind"] == "CustomResourceDefinition" {
            Secrets::default()
        } else {
            Secrets::of_value(object).and(Secrets::of_declaration(&object.to_string()))
        };
        masked(&without_secret_data(object.clone()), &own.and(self.design.clone()))
    }

    /// Returns the values of a chart without secret ones. A short one is found only in the Secret
    /// that has it, so all `objects` count.
    pub fn values(&self, values: &Value, objects: &[Value]) -> Value {
        let secrets = self.around(values, objects);
        Masking { secrets: &secrets, key: "", is_data: false }.value(values)
    }

    /// Returns the notes of a chart without secret values.
    pub fn notes(&self, notes: &str, values: &Value, objects: &[Value]) -> String {
        self.around(values, objects).mask_by_line(notes)
    }

    /// Returns a text without the values that were encrypted.
    pub fn without_encrypted(&self, text: &str) -> String {
        self.design.mask_encrypted(text)
    }

    fn around(&self, values: &Value, objects: &[Value]) -> Secrets {
        let ordinary = objects.iter().filter(|object| object["kind"] != "CustomResourceDefinition");
        Secrets::of_objects(ordinary.chain([values])).and(self.design.clone())
    }
}

/// Masks everything in a Secret except its type and its standard metadata.
pub(super) fn without_secret_data(mut object: Value) -> Value {
    if !is_core_secret(&object) {
        return object;
    }

    for (key, value) in object.as_object_mut().into_iter().flatten() {
        if is_private_in_secret(key, None) {
            *value = without_values(value);
        }
        for (inner, value) in value.as_object_mut().into_iter().flatten() {
            if is_private_in_secret(key, Some(inner)) {
                *value = without_values(value);
            }
        }
    }
    object
}

/// Masks `secrets` in an object that [`without_secret_data`] has returned.
pub(super) fn masked(object: &Value, secrets: &Secrets) -> Value {
    let mut fields = serde_json::Map::new();
    for (key, value) in object.as_object().into_iter().flatten() {
        let is_data = DATA.contains(&key.as_str());
        let stays = matches!(key.as_str(), "apiVersion" | "kind")
            || (is_core_secret(object) && is_private_in_secret(key, None));
        let masking = Masking { secrets, key, is_data };
        fields.insert(key.clone(), if stays { value.clone() } else { masking.value(value) });
    }
    fields.into()
}
