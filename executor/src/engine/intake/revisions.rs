//! Makes one plan of the revisions to which different clusters go back.

use itertools::Itertools as _;
use switchyard_proto::{
    merge::{Conflict, Merge},
    options, v1,
};

use super::{Accepted, Error, Intake, bounds, invalid};
use crate::kubernetes::objects::revisions::RevisionContent;

const FIELD: &str = "stored.revisions";

/// The revisions that have been read so far.
pub(crate) struct RevisionIntake {
    merge: Merge,
    /// The options on which they agree.
    options: Option<v1::RunOptions>,
}

impl RevisionIntake {
    /// Checks the clusters of the request, before any of them is contacted.
    pub(crate) fn new(stored: &v1::StoredPlan) -> Result<Self, Error> {
        let clusters: Vec<_> =
            stored.revisions.iter().flat_map(|revision| revision.clusters.clone()).collect();
        if !clusters.iter().all_unique() {
            return invalid(FIELD, "a cluster is named twice; each can go back to one revision");
        }
        let header = v1::PlanHeader { clusters, ..Default::default() };
        bounds::check_header(&header)?;
        Ok(Self { merge: Merge::new(header.clusters), options: None })
    }
}

impl Intake {
    /// Adds a revision. `digest` is what its cluster's record says of `content`.
    pub(crate) fn add_revision(
        &mut self,
        revisions: &mut RevisionIntake,
        revision: &v1::StoredRevision,
        digest: &str,
        content: &RevisionContent,
    ) -> Result<(), Error> {
        let held = self.share.held();
        let (header, steps) = self.open(revision, digest, content)?;
        let own = header.options.clone().unwrap_or_default();
        revisions.options = Some(match revisions.options.take() {
            Some(others) => options::merged(others, own),
            None => own,
        });
        let added = revisions.merge.add(header, steps).map_err(refusal)?;
        // Only what the earlier revisions do not have stays in memory.
        self.share.give_back(self.share.held() - held);
        Ok(self.share.take(added)?)
    }

    pub(crate) fn take_revisions(
        &mut self,
        stored: &v1::StoredPlan,
        revisions: RevisionIntake,
    ) -> Result<Accepted, Error> {
        let (mut header, steps) = revisions.merge.finish().map_err(refusal)?;
        let app_version = header.options.take().unwrap_or_default().app_version;
        header.options = revisions.options.map(|options| v1::RunOptions { app_version, ..options });
        self.take_decoded(stored, header, steps)
    }
}

fn refusal(conflict: Conflict) -> Error {
    Error::invalid(FIELD, conflict.to_string())
}
