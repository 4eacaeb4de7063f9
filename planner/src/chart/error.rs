//! Why a chart cannot be rendered, apart from the failures of helm.

use std::io;

use switchyard_proto::mask::{ALLOW_MASK, MASK};
use switchyard_service::{
    message,
    message::{
        UserMessage,
        options::{DEFAULT_NAMESPACE, RESET_VALUES, VALUES, WITHOUT_REVISIONS},
    },
};

use super::earlier_values::UnknownValues;

/// Number of characters that the name of a Helm release may have.
pub(super) const LONGEST_RELEASE: usize = 53;

/// Why a chart cannot be rendered.
#[derive(Debug)]
pub enum Error {
    /// The request or the chart is wrong.
    Input(InputError),
    /// The state of a cluster does not allow the request.
    Cluster {
        /// The cluster's name.
        cluster: String,
        /// The cause, and what to do.
        why: UserMessage,
    },
    /// The server on loopback cannot be started.
    System(io::Error),
}

/// A mistake in the request or the chart.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// The name is too long for Helm.
    #[error(
        "the name {0} has {count} characters, and Helm allows a release {LONGEST_RELEASE}; choose \
         a shorter one",
        count = .0.len(),
    )]
    LongName(String),
    /// helm's output is not a release.
    #[error("helm has printed no release for the chart {0}")]
    NoRelease(String),
    /// helm's output is not text.
    #[error("the chart {0} renders text that is not UTF-8")]
    NotText(String),
    /// The values are masked output.
    #[error(
        "the chart would be deployed with the mask {MASK} in place of a value; use the output of \
         `get values` with --show-secrets. If that text is intended, annotate one of its objects \
         with `{ALLOW_MASK}: \"true\"`"
    )]
    MaskedValues,
}

impl From<InputError> for Error {
    fn from(error: InputError) -> Self {
        Self::Input(error)
    }
}

impl Error {
    pub(super) fn unknown_values(cluster: &str, name: &str, why: UnknownValues) -> Self {
        let why = match why {
            UnknownValues::Unreadable(why) => message!(
                "the last values cannot be read: {why}. Give all values with {}, or add {} for the \
                 chart's defaults",
                VALUES,
                RESET_VALUES
            ),
            UnknownValues::NotStored => message!(
                "no revision has the last values, since an earlier release of Switchyard or {} was \
                 used. Give all values with {}",
                WITHOUT_REVISIONS,
                VALUES
            ),
            UnknownValues::NotInProject => {
                "the Helm release has values, and the project gives none. Add the output of `helm \
                 get values` to the deployment's `values`, or write `values: []` for the chart's \
                 defaults"
                    .into()
            }
        };
        let why = message!("{name} on cluster {cluster}: {}", why);
        Self::Cluster { cluster: cluster.into(), why }
    }

    pub(super) fn no_release(cluster: &str, namespace: &str, name: &str) -> Self {
        let why = message!(
            "there is no Helm release {namespace}/{name} on cluster {cluster}; check the name and {} \
             with `helm list --all-namespaces`",
            DEFAULT_NAMESPACE
        );
        Self::Cluster { cluster: cluster.into(), why }
    }
}
