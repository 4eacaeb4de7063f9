//! The response to a PATCH, borrowed where it is only compared. One is read for each write, so
//! copies would show.

use std::borrow::Cow;

use serde::{Deserialize, de::IgnoredAny};

use super::ManagedFields;

/// An object of which the kind and the metadata are read.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct BorrowedObject<'a> {
    #[serde(borrow)]
    pub(crate) kind: Cow<'a, str>,
    #[serde(borrow)]
    pub(crate) metadata: BorrowedMetadata<'a>,
}

/// Like [`Metadata`](super::Metadata), with the fields that show what a write has
/// changed.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct BorrowedMetadata<'a> {
    #[serde(borrow)]
    pub(crate) name: Cow<'a, str>,
    pub(crate) namespace: String,
    pub(crate) uid: String,
    pub(crate) resource_version: String,
    #[serde(borrow)]
    pub(crate) creation_timestamp: Cow<'a, str>,
    pub(crate) deletion_timestamp: Option<IgnoredAny>,
    #[serde(borrow)]
    pub(crate) managed_fields: Vec<ManagedFields<Text<'a>>>,
}

/// A string that is borrowed unless it has escapes. As a type parameter, a bare `Cow` would always
/// be copied.
#[derive(Default, Deserialize, derive_more::Deref)]
#[deref(forward)]
pub(crate) struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managed_fields_are_borrowed_unless_they_have_escapes() {
        let body =
            br#"{"metadata": {"managedFields": [{"manager": "a\u0026b", "operation": "Apply", "fieldsV1": {}}]}}"#;
        let object: BorrowedObject<'_> = serde_json::from_slice(body).unwrap();
        let entry = &object.metadata.managed_fields[0];
        assert!(matches!(entry.operation.0, Cow::Borrowed("Apply")));
        assert!(entry.is_applied_by("a&b"));
    }
}
