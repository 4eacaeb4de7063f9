//! The objects that a list or a watch of a scripted cluster is about.

use serde_json::Value;

use super::{objects::ObjectKey, request::ObjectRequest, status::Refusal};

pub(super) struct Selector {
    collection: ObjectKey,
    requirements: Vec<Requirement>,
}

struct Requirement {
    /// The label or field, as a JSON pointer.
    pointer: String,
    /// The value that it must have; `None` if any will do.
    value: Option<String>,
    is_negated: bool,
}

impl Selector {
    pub(super) fn of(request: &ObjectRequest) -> Result<Self, Refusal> {
        let labels = request.parameter("labelSelector");
        if labels.contains('(') {
            return Err(Refusal::Unsupported("selectors with sets are not read"));
        }

        let of_labels = terms(labels).map(|term| {
            Requirement::parse(term, |key| format!("/metadata/labels/{}", key.replace('/', "~1")))
        });
        let of_fields = terms(request.parameter("fieldSelector"))
            .map(|term| Requirement::parse(term, |field| format!("/{}", field.replace('.', "/"))));
        Ok(Self { collection: request.key(), requirements: of_labels.chain(of_fields).collect() })
    }

    pub(super) fn selects(&self, key: &ObjectKey, object: &Value) -> bool {
        let ObjectKey { resource, namespace, .. } = &self.collection;
        key.resource == *resource
            && (namespace.is_empty() || key.namespace == *namespace)
            && self.requirements.iter().all(|requirement| requirement.is_met_by(object))
    }
}

impl Requirement {
    /// Reads `key`, `!key`, `key=value` or `key!=value`.
    fn parse(term: &str, pointer_to: impl Fn(&str) -> String) -> Self {
        let (key, value) = match term.split_once('=') {
            Some((key, value)) => (key, Some(value.trim_start_matches('=').to_owned())),
            None => (term, None),
        };
        Self { pointer: pointer_to(key.trim_matches('!')), value, is_negated: key.contains('!') }
    }

    fn is_met_by(&self, object: &Value) -> bool {
        let actual = object.pointer(&self.pointer).and_then(Value::as_str);
        let matches = match &self.value {
            Some(value) => actual == Some(value),
            None => actual.is_some(),
        };
        matches != self.is_negated
    }
}

fn terms(selector: &str) -> impl Iterator<Item = &str> {
    selector.split(',').filter(|term| !term.is_empty())
}
