//! Reads from a CustomResourceDefinition what its objects report: the schema of the status, and the
//! printer columns, which are what the kind's authors look at to see whether an object works.

use serde_json::Value;

use super::{
    status::{list, text},
    words::{Meaning, Words},
};

/// What a CRD tells about the status of its objects.
#[derive(Default)]
pub(crate) struct Hints {
    /// The schema leaves no room for a status.
    pub(super) stores_no_status: bool,
    /// The schema of the status has conditions, a phase or the like.
    pub(super) has_fields: bool,
    /// Types of the conditions that columns show and that have to be true.
    pub(super) conditions: Vec<String>,
    /// JSON pointers to other fields that columns show as the object's state.
    pub(super) fields: Vec<String>,
}

/// Last words of the names of fields and columns that hold a state.
pub(super) const STATES: &str = "phase state status health";
/// Words in the names of fields and columns that hold a truth value.
const FLAGS: &str = "ready available healthy readytouse";

impl Hints {
    pub(crate) const NONE: &'static Self = &Self {
        stores_no_status: false,
        has_fields: false,
        conditions: Vec::new(),
        fields: Vec::new(),
    };

    pub(crate) fn of(crd: &Value, version: &str) -> Self {
        let Some(version) =
            list(&crd["spec"]["versions"]).iter().find(|listed| listed["name"] == version)
        else {
            return Self::default();
        };

        let root = &version["schema"]["openAPIV3Schema"];
        let status = &root["properties"]["status"];
        let names: Vec<_> = status["properties"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, _)| Words::of(name))
            .collect();
        let is_pruned = root.is_object() && crd["spec"]["preserveUnknownFields"] != true;
        let is_empty = if status.is_null() {
            !allows_unknown_fields(root)
        } else {
            status["type"] == "object" && names.is_empty() && !allows_unknown_fields(status)
        };

        let mut hints = Self {
            stores_no_status: is_pruned && is_empty,
            has_fields: names.iter().any(|name| {
                name.ends_with(STATES)
                    || name.has(FLAGS)
                    || name.has("conditions parents ancestors")
            }),
            ..Self::default()
        };

        // Columns with a priority are details, shown only on request.
        for column in list(&version["additionalPrinterColumns"])
            .iter()
            .filter(|column| column["priority"].as_i64() <= Some(0))
        {
            hints.add(&Words::of(text(&column["name"])), text(&column["jsonPath"]));
        }
        hints
    }

    fn add(&mut self, name: &Words, path: &str) {
        if let Some(filter) = path.strip_prefix(".status.conditions[?(@.type") {
            let Some(kind) = filter.split(['"', '\'']).nth(1) else { return };
            let words = Words::of(kind);
            let is_required = match words.as_condition() {
                Some(meaning) => meaning == Meaning::Good && !words.has("active"),
                None => name.has(FLAGS) && path.ends_with(".status"),
            };
            if is_required {
                self.conditions.push(kind.to_owned());
            }
        } else if path.starts_with(".status.")
            && !path.contains('[')
            && (name.ends_with(STATES) || name.has(FLAGS))
        {
            self.fields.push(path.replace('.', "/"));
        }
    }

    /// Reports whether a column shows if an object works.
    pub(super) fn shows_readiness(&self) -> bool {
        !self.conditions.is_empty() || !self.fields.is_empty()
    }
}

fn allows_unknown_fields(schema: &Value) -> bool {
    schema["x-kubernetes-preserve-unknown-fields"] == true
        || !schema["additionalProperties"].is_null()
}
