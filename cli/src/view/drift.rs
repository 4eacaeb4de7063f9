//! What a comparison of deployments with their current revisions has found.

use switchyard_proto::v1::{Deployment, ExecuteResponse};

use super::{changes::MergedChanges, run::Run};
use crate::error::Exit;

/// What is known of one deployment on some of its clusters.
pub(crate) struct DriftFinding<'a> {
    /// The deployment as one of the clusters records it; `None` if the finding is about the
    /// clusters themselves.
    pub(crate) deployment: Option<&'a Deployment>,
    pub(crate) clusters: Vec<String>,
    pub(crate) found: DriftResult,
}

pub(crate) enum DriftResult {
    /// Holds the events of the comparison.
    Compared(Vec<ExecuteResponse>),
    /// Holds the reason why there was no comparison.
    NotCompared(String),
    /// The clusters were named, and do not have the deployment.
    NotDeployed,
    /// Objects are missing, and so is the revision to compare the rest with. Holds what to say.
    Lost(String),
}

/// The verdicts from best to worst. The worst verdict decides the exit code.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DriftVerdict {
    Unchanged,
    Drifted,
    /// Deploying the revision again would fail.
    WouldFail,
    Unknown,
}

impl DriftResult {
    pub(crate) fn verdict(&self) -> DriftVerdict {
        let events = match self {
            Self::Compared(events) => events,
            Self::NotCompared(_) => return DriftVerdict::Unknown,
            Self::NotDeployed | Self::Lost(_) => return DriftVerdict::Drifted,
        };

        match MergedChanges::of(&Run::read(&[], events)).exit() {
            Exit::Done => DriftVerdict::Unchanged,
            Exit::Differs => DriftVerdict::Drifted,
            Exit::Failed => DriftVerdict::WouldFail,
            _ => DriftVerdict::Unknown,
        }
    }
}

impl DriftVerdict {
    pub(crate) fn exit(self) -> Exit {
        match self {
            Self::Unchanged => Exit::Done,
            Self::Drifted => Exit::Differs,
            Self::WouldFail => Exit::Failed,
            Self::Unknown => Exit::Indeterminate,
        }
    }
}
