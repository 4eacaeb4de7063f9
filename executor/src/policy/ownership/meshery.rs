//! Objects that Meshery has deployed. Meshery gives them the ownership label too, but creates and
//! replaces them, so that its own field manager has all their fields. Pure.

use serde_json::Value;

use crate::policy::{managed_fields::entries, proof::DESIGN_LABEL};

/// The field manager of Meshery's server, which is the name of its program.
pub(crate) const MANAGER: &str = "meshery";

/// Reports whether Meshery has deployed the object for this design. The label alone does not show
/// that, since a run also gives it to an object that it adopts.
pub(crate) fn has_deployed(object: &Value, design_id: &str) -> bool {
    object["metadata"]["labels"][DESIGN_LABEL] == design_id
        && entries(object).any(|entry| {
            entry.manager == MANAGER && entry.has(&["metadata", "labels", DESIGN_LABEL])
        })
}
