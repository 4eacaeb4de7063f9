//! Proof that applying a manifest would change nothing, from the listed object alone. Pure.
//!
//! A manifest with such a proof is not written. The proof rests on data that the API server
//! maintains. The annotation `APPLIED` identifies the manifest that our last apply sent, and the
//! schema at that time. Our managed-fields entry was then the set of that manifest's fields. The
//! walk checks that the entry still is that set, and that the object holds all of its values, with
//! every list in the manifest's order. Merging then yields the existing object: nothing is removed,
//! nothing conflicts, and an API server writes nothing. This assumes that mutating admission gives
//! the same result twice.
//!
//! A value may be stored in another form than it is sent (`stored`). That form counts as the value
//! unless another manager owns the field too, because an API server looks for conflicts before it
//! converts.
//!
//! No schema is needed, because `fieldsV1` shows the granularity at which each list and map is
//! owned (<https://kubernetes.io/docs/reference/using-api/server-side-apply/>). The walk does not
//! recurse, however deep an object is. If something cannot be determined, it is not proven, which
//! costs one request and does no harm.

pub(crate) mod revert;
pub(crate) mod schemas;
mod stamp;
mod stored;
mod walk;

use serde_json::Value;

pub use self::stamp::{Stamp, Stamped};
use super::managed_fields::{Fields, entries};

/// Label with the id of the design that an object belongs to.
pub(crate) const DESIGN_LABEL: &str = "design.meshery.io/id";
/// Annotation that identifies what our last apply sent.
pub(crate) const APPLIED: &str = "switchyard.dev/applied";
/// Annotation with the ids of the components that the object's component depends on, separated by
/// commas.
pub(crate) const DEPENDS_ON: &str = "switchyard.dev/depends-on";
/// Annotation that names the object which was applied, and the instance which applied it.
pub(crate) const TRACKING: &str = "switchyard.dev/tracking-id";
/// Annotation with the version of the design that last changed
/// the object. A new version alone is no reason to write.
pub const DESIGN_VERSION: &str = "design.meshery.io/version";

/// Expected state of an object.
pub struct Wanted<'a> {
    /// Field manager that applies the object.
    pub manager: &'a str,
    /// apiVersion of the manifest.
    pub api_version: &'a str,
    /// Manifest as it would be sent.
    pub stamped: &'a Stamped,
}

/// Reason why an object is not proven to match its manifest. The only consequence is that the
/// manifest is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, thiserror::Error)]
pub enum Unproven {
    /// The object is being deleted.
    #[error("it is being deleted")]
    BeingDeleted,
    /// There is not exactly one managed-fields entry of the applier.
    #[error("not exactly one of its managed-fields entries is ours")]
    NoEntry,
    /// Our entry is for another version of the kind.
    #[error("it was applied with another apiVersion")]
    OtherVersion,
    /// The annotation does not match this manifest with this schema.
    #[error("it was applied from another manifest, or under another schema")]
    OtherManifest,
    /// Our entry differs from the manifest's set of fields.
    #[error("its field ownership differs from the manifest")]
    Ownership,
    /// The object holds another value than applying the manifest is known to store.
    #[error("a value differs")]
    Value,
    /// A list item is missing, occurs more than once, or is not in the manifest's order.
    #[error("a list differs")]
    Order,
    /// The manifest has a null or a float, whose merging depends on the schema.
    #[error("it has values that cannot be compared")]
    Incomparable,
    /// One of the parts has an unknown format.
    #[error("its format is unknown")]
    Form,
}

/// Proves that applying the manifest would not change `object`, which comes from a LIST or GET.
///
/// The caller must make sure that no other item has the same name, that nothing which the object
/// depends on has changed since the LIST, and that a CRD is served.
///
/// # Errors
///
/// Returns the first reason found why this is not proven.
pub fn prove(wanted: &Wanted<'_>, object: &Value) -> Result<(), Unproven> {
    let metadata = object.get("metadata").and_then(Value::as_object).ok_or(Unproven::Form)?;
    if metadata.get("deletionTimestamp").is_some_and(|timestamp| !timestamp.is_null()) {
        return Err(Unproven::BeingDeleted);
    }
    // This check comes first because it is the cheapest and most changed objects fail it.
    let applied = metadata.get("annotations").and_then(|annotations| annotations.get(APPLIED));
    if applied.and_then(Value::as_str) != Some(&wanted.stamped.digest) {
        return Err(Unproven::OtherManifest);
    }
    prove_fields(wanted, object)
}

/// Proves it without the digest. That is enough for a Namespace, whose schema is the same
/// everywhere.
pub(crate) fn prove_fields(wanted: &Wanted<'_>, object: &Value) -> Result<(), Unproven> {
    object["metadata"].as_object().ok_or(Unproven::Form)?;
    let fields = applied(object, wanted)?;
    let mut others = Vec::new();
    let mut rules = stored::NormalizationRules::of(wanted.api_version);
    for entry in entries(object).filter(|entry| !entry.is_of_status()) {
        others.extend(entry.fields().filter(|theirs| !std::ptr::eq(*theirs, fields)));
        // In another version, the same field may have another path.
        rules = rules.filter(|_| entry.api_version() == Some(wanted.api_version));
    }
    let manifest: Value =
        serde_json::from_slice(&wanted.stamped.manifest).map_err(|_| Unproven::Form)?;
    walk::walk(&manifest, fields, others, object, rules)
}

/// Returns the fields of the applier's entry, if there is exactly one.
fn applied<'a>(object: &'a Value, wanted: &Wanted<'_>) -> Result<&'a Fields, Unproven> {
    let mut ours = entries(object).filter(|entry| entry.is_applied_by(wanted.manager));
    let (Some(entry), None) = (ours.next(), ours.next()) else { return Err(Unproven::NoEntry) };
    if entry.api_version().unwrap_or_default() != wanted.api_version {
        return Err(Unproven::OtherVersion);
    }
    entry.fields().filter(|_| entry.has_known_format()).ok_or(Unproven::NoEntry)
}

#[cfg(test)]
mod tests;
