//! The `Status` in which an API server reports the result of a request
//! (<https://kubernetes.io/docs/reference/generated/kubernetes-api/v1.33/#status-v1-meta>).

use serde::Deserialize;

use crate::mask::Unmasked;

/// The result of a request, as an API server reports it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ApiStatus {
    kind: String,
    pub(crate) message: Unmasked,
    pub(crate) reason: Unmasked,
    pub(crate) details: Option<Details>,
}

/// The object that a `Status` is about, and what is wrong with it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Details {
    pub(crate) name: String,
    /// A resource or a kind, depending on the server.
    pub(crate) kind: String,
    pub(crate) causes: Vec<StatusCause>,
    pub(crate) retry_after_seconds: u64,
}

/// One cause in a `Status`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct StatusCause {
    pub(crate) field: Unmasked,
    pub(crate) reason: Unmasked,
    pub(crate) message: Unmasked,
}

/// The `Status` that answers a DELETE. It proves that an object is gone, so no field may be
/// missing.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Confirmation {
    pub(crate) api_version: String,
    pub(crate) kind: String,
    /// `Success` or `Failure`.
    pub(crate) status: String,
    pub(crate) details: Confirmed,
}

/// The object that was deleted.
#[derive(Deserialize)]
pub(crate) struct Confirmed {
    pub(crate) uid: String,
}

impl ApiStatus {
    /// Parses a response. A body that is not a `Status` becomes the message.
    pub(crate) fn read(body: &[u8]) -> Self {
        serde_json::from_slice(body).unwrap_or_else(|_| Self {
            message: String::from_utf8_lossy(body).into_owned().into(),
            ..Self::default()
        })
    }

    fn parse(body: &[u8]) -> Option<Self> {
        serde_json::from_slice(body).ok().filter(|status: &Self| status.kind == "Status")
    }

    /// Returns the object that the API server names in a response.
    /// `None` if something else answered, or if no object is named.
    pub(crate) fn subject_of(body: &[u8]) -> Option<Details> {
        let status = Self::parse(body)?;
        status.details.filter(|details| !details.name.is_empty())
    }

    /// Returns the object that the API server reports as not found. `None` for any other response.
    pub(crate) fn not_found(body: &[u8]) -> Option<Details> {
        let status = Self::parse(body)?;
        status.details.filter(|_| status.reason.is("NotFound"))
    }
}
