//! The list of a deployment's revisions: when a plan becomes one, which ones expire, and which one
//! a rollback goes to.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::DeploymentState as State;

use super::{Deployment, state_by_name};

/// A plan that a cluster keeps in Secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Revision {
    pub(crate) number: u32,
    /// Digest of what it deploys. The Secrets are named after it, so equal revisions share them.
    pub(crate) digest: String,
    /// A short digest that leaves out the order of the steps, which depends on the other clusters
    /// of a run. Empty in a revision of an earlier release.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) unordered_digest: String,
    /// Namespace and number of the Secrets.
    pub(crate) namespace: String,
    pub(crate) parts: u32,
    pub(crate) version: String,
    #[serde(with = "state_by_name")]
    pub(crate) state: State,
    pub(crate) time: String,
    pub(crate) caller: String,
    pub(crate) run: String,
    pub(crate) is_rollback: bool,
    /// Whether a rollout has deployed it, and its soak or its tests have not passed on this
    /// cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unverified: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<StoredRevisionSource>,
}

/// What the plan of a revision was made from. It has Secrets of its own, since other values may
/// give the same objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoredRevisionSource {
    pub(crate) digest: String,
    pub(crate) namespace: String,
    pub(crate) parts: u32,
    /// Name and version of the chart; empty if there is none.
    pub(crate) chart: String,
    pub(crate) has_secret_values: bool,
}

/// The Secrets that hold the steps of a revision, or its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RevisionLocation<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) digest: &'a str,
    pub(crate) parts: u32,
}

impl StoredRevisionSource {
    /// Takes the encoded source. The digest is short, since a Lease has one for each revision.
    pub(crate) fn digest_of(encoded: &[u8]) -> String {
        hex::encode(&Sha256::digest(encoded)[..16])
    }

    pub(crate) fn place(&self) -> RevisionLocation<'_> {
        RevisionLocation { namespace: &self.namespace, digest: &self.digest, parts: self.parts }
    }
}

impl RevisionLocation<'_> {
    /// The number of Secrets does not count, since another release may compress differently.
    pub(crate) fn is_same(self, other: RevisionLocation<'_>) -> bool {
        (self.digest, self.namespace) == (other.digest, other.namespace)
    }
}

impl Revision {
    pub(crate) fn is_good(&self) -> bool {
        self.state == State::Deployed && !self.is_unverified
    }

    /// Returns the place of its steps.
    pub(crate) fn place(&self) -> RevisionLocation<'_> {
        RevisionLocation { namespace: &self.namespace, digest: &self.digest, parts: self.parts }
    }

    pub(crate) fn places(&self) -> impl Iterator<Item = RevisionLocation<'_>> {
        [self.place()].into_iter().chain(self.source.as_ref().map(StoredRevisionSource::place))
    }
}

impl Deployment {
    /// Returns the revision that a plan with this digest repeats: the one that was last applied, or
    /// the newest.
    pub(crate) fn repeated(&self, digest: &str) -> Option<&Revision> {
        self.applied()
            .into_iter()
            .chain(self.revisions.last())
            .find(|revision| revision.digest == digest)
    }

    /// Returns a revision that deploys the same as a plan with these digests, in another order.
    pub(crate) fn reordered(&self, digest: &str, unordered_digest: &str) -> Option<&Revision> {
        self.revisions
            .iter()
            .rfind(|known| known.unordered_digest == unordered_digest)
            .filter(|known| known.digest != digest)
    }

    pub(crate) fn applied(&self) -> Option<&Revision> {
        self.revisions.iter().find(|revision| revision.number == self.revision)
    }

    /// Returns the record without the revisions and sources whose Secrets are gone, as after the
    /// deletion of their namespace.
    pub(crate) fn without_lost(&self, is_lost: impl Fn(RevisionLocation<'_>) -> bool) -> Self {
        let mut next = self.clone();
        next.revisions.retain(|revision| !is_lost(revision.place()));
        for revision in &mut next.revisions {
            revision.source.take_if(|source| is_lost(source.place()));
        }
        if next.applied().is_none() {
            next.revision = 0;
            next.attempted = 0;
        }
        next.rollback_target
            .take_if(|target| next.revisions.iter().all(|revision| revision.number != *target));
        next
    }

    /// Notes that what this run has deployed has passed its soak and its tests. Reports whether
    /// that has changed the record.
    pub(crate) fn verify(&mut self, run: &str) -> bool {
        let applied = self.revisions.iter_mut().find(|revision| revision.number == self.revision);
        let Some(applied) = applied else { return false };
        // After a later run, such as a rollback, the applied revision is not the one that has
        // passed.
        if self.run != run || !applied.is_unverified {
            return false;
        }
        applied.is_unverified = false;
        self.serial += 1;
        true
    }

    /// Returns the revision to go back to. After a run that was rolled back, that is the one in
    /// place: going further back would surprise whoever has not noticed that rollback. After a
    /// rollback that has failed, it is the same one again: the newest good revision is then the one
    /// that the user wants to leave.
    pub(crate) fn last_good(&self) -> Option<&Revision> {
        if let Some(target) =
            self.revisions.iter().find(|revision| Some(revision.number) == self.rollback_target)
        {
            return Some(target);
        }
        let unwanted = self.applied().filter(|applied| applied.number == self.attempted);
        self.revisions.iter().rfind(|revision| {
            revision.is_good() && unwanted.is_none_or(|unwanted| unwanted.digest != revision.digest)
        })
    }
}

/// Notes a run of a revision, and returns its number. A new one gets at least the number that it
/// comes with.
pub(super) fn add(deployment: &mut Deployment, mut revision: Revision) -> u32 {
    revision.is_unverified &= revision.state == State::Deployed;
    let repeated = deployment.repeated(&revision.digest).map(|earlier| earlier.number);
    let all = &mut deployment.revisions;
    if let Some(known) = all.iter_mut().find(|recorded| Some(recorded.number) == repeated) {
        // A revision keeps the best result of its runs.
        if known.state != State::Deployed {
            known.state = revision.state;
            known.is_unverified = revision.is_unverified;
        } else if revision.is_good() {
            known.is_unverified = false;
        }
        if revision.source.is_some() {
            known.source = revision.source;
        }
        return known.number;
    }
    let number = all.last().map_or(0, |last| last.number).saturating_add(1).max(revision.number);
    all.push(Revision { number, ..revision });
    number
}

/// Returns the number of the newest good revision that deploys the same as this one, or else its
/// own.
pub(super) fn original_of(Deployment { revisions, .. }: &Deployment, number: u32) -> Option<u32> {
    let copy = revisions.iter().find(|revision| revision.number == number)?;
    Some(
        revisions
            .iter()
            .rfind(|revision| revision.is_good() && revision.digest == copy.digest)
            .unwrap_or(copy)
            .number,
    )
}

/// Drops revisions until `most` are left: first those that a later one repeats, then the oldest.
/// The newest, the one that is applied, the newest good one and the target of a failed rollback
/// stay, so that failures never use up the way back.
pub(super) fn limit(
    Deployment { revisions: all, revision: applied, rollback_target, .. }: &mut Deployment,
    most: usize,
) {
    while all.len() > most {
        let needed = [all.last(), all.iter().rfind(|revision| revision.is_good())]
            .map(|revision| revision.map_or(0, |revision| revision.number));
        let is_needed = |number| {
            number == *applied || needed.contains(&number) || Some(number) == *rollback_target
        };
        let mut spare = all.iter().filter(|revision| !is_needed(revision.number));
        let is_repeated = |revision: &&Revision| {
            let replaces = |later: &Revision| {
                later.digest == revision.digest && (later.is_good() || !revision.is_good())
            };
            all.iter().any(|later| later.number > revision.number && replaces(later))
        };
        let Some(number) = spare
            .clone()
            .find(is_repeated)
            .or_else(|| spare.next())
            .map(|revision| revision.number)
        else {
            return;
        };
        all.retain(|revision| revision.number != number);
    }
}
