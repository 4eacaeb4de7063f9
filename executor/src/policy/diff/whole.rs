//! Masks whole objects, values and notes for a reader, by the rules of a diff.

use std::{fmt, sync::Arc};

use serde_json::Value;

use super::shown::Masking;
use crate::{
    mask::{MASK, OfDesign, Secrets},
    plan::kind,
};

/// Fields whose keys the user chooses.
const DATA: [&str; 3] = ["data", "stringData", "binaryData"];

/// Masks the secret values of one deployment in what belongs to it.
pub struct Masker {
    design: Arc<Secrets>,
}

impl Masker {
    /// Takes all objects of the deployment, and the values that were encrypted.
    pub fn new<'a>(objects: impl IntoIterator<Item = &'a Value>, encrypted: &[String]) -> Self {
        let secrets = objects.into_iter().filter(|object| is_secret(object));
        let design = OfDesign::new(secrets.map(|secret| secret.to_string().into()).collect());
        Self { design: design.with_encrypted(encrypted.iter().map(String::as_str)).secrets() }
    }

    /// Returns an object, or the declaration of a component, without secret values.
    pub fn object(&self, object: &Value) -> Value {
        // Schemas have fields such as `password`, whose descriptions would count as secret values.
        let own = if object["kind"] == "CustomResourceDefinition" {
            Secrets::default()
        } else {
            Secrets::of_value(object).and(Secrets::of_declaration(&object.to_string()))
        };
        masked(&without_secret_data(object.clone()), &own.beside(self.design.clone()))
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
        Secrets::of_objects(ordinary.chain([values])).beside(self.design.clone())
    }
}

/// Replaces each value of a Secret by the mask.
pub(super) fn without_secret_data(mut object: Value) -> Value {
    if is_secret(&object) {
        for key in DATA {
            let data = object.get_mut(key).and_then(Value::as_object_mut);
            data.into_iter().flatten().for_each(|(_, value)| *value = MASK.into());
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
            || (is_data && value.is_object() && is_secret(object));
        let masking = Masking { secrets, key, is_data };
        fields.insert(key.clone(), if stays { value.clone() } else { masking.value(value) });
    }
    fields.into()
}

fn is_secret(object: &Value) -> bool {
    kind::is_secret(
        object["apiVersion"].as_str().unwrap_or_default(),
        object["kind"].as_str().unwrap_or_default(),
    )
}

impl fmt::Debug for Masker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Masker").finish_non_exhaustive()
    }
}
