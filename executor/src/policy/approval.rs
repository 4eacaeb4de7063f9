//! The digest of a preview, and the check of a run against it. Pure.
//!
//! A preview and the run that follows it each collect an [`ApprovalBasis`]. The digest has three
//! parts:
//!
//! - A hash of the whole basis, which alone decides whether the run may go on.
//! - Short checksums of its pieces, from which a refusal can tell what has changed although nothing
//!   of the preview was stored. No manifest is in them.
//! - The positions of the objects that the preview could have deleted and has not, such as a
//!   ConfigMap that a pod still mounts. The run keeps these, whatever it finds by then.

pub(crate) mod content;
#[cfg(test)]
mod tests;

use ring::digest::{Context, SHA256};
use std::ops::Range;

/// Start of the hash's input, so that the format can change.
const FORMAT: &str = "switchyard approval 1";
/// Number of bytes of the hash in a digest, and of all checksums together.
const HASH_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 16;
/// Where each checksum is among them. Each further byte is that of a group of objects.
const OF_OUTLINE: Range<usize> = 0..2;
const OF_DELETABLE: Range<usize> = 2..4;
const OF_LAST_RUNS: Range<usize> = 4..5;
const GROUPS: usize = CHECKSUM_BYTES - OF_LAST_RUNS.end;
/// Maximum number of lengths after the checksums. It is odd, so that the last length is one of
/// objects that are deleted.
const MOST_LENGTHS: usize = 201;
/// Longest digest, in bytes.
const MOST_BYTES: usize = 2048;

pub(crate) type Sha256Hash = [u8; 32];

/// All that decides what a run writes and deletes.
#[derive(Clone, Default)]
pub(crate) struct ApprovalBasis {
    /// Hash of the plan's clusters, step ids and options.
    pub(crate) outline: Sha256Hash,
    /// Hash of the plan's manifests.
    pub(crate) content: Sha256Hash,
    /// The last run on each cluster where it decides whether hooks run.
    pub(crate) last_runs: Vec<String>,
    /// The token for the state of each unit's object, in the order of [`content::units`].
    pub(crate) tokens: Vec<String>,
    /// In ascending order.
    pub(crate) deletable: Vec<DeletableObject>,
}

/// An object that the run may delete: a left-over, or an object of an undeploy.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DeletableObject {
    pub(crate) cluster: String,
    /// Its kind, namespace and name, as messages have them.
    pub(crate) name: String,
    pub(crate) uid: String,
    /// Whether it has a keep annotation, or is paused.
    pub(crate) is_asked_to_keep: bool,
}

/// A digest as a caller has sent it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ApprovalDigest {
    text: String,
    checksums: [u8; CHECKSUM_BYTES],
    /// How many objects in a row are deleted, how many after them are kept, and so on in turn. The
    /// remaining ones are of the next sort.
    lengths: Vec<usize>,
}

/// How a basis differs from that of a preview.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BasisDifference {
    /// The plan has other clusters, steps or options, so nothing else can be compared.
    Outline,
    /// The objects at these positions of `tokens` include all whose tokens differ.
    Objects(Vec<usize>),
    Deletable,
    LastRuns,
    /// No checksum differs, which leaves the content of a manifest or the cluster itself.
    Content,
}

/// A hash of texts, each preceded by its length, so that no two lists have the same input.
struct ListHasher(Context);

impl ListHasher {
    fn new() -> Self {
        let mut hasher = Self(Context::new(&SHA256));
        hasher.add(FORMAT);
        hasher
    }

    fn add(&mut self, item: impl AsRef<[u8]>) {
        let item = item.as_ref();
        self.0.update(&(item.len() as u64).to_be_bytes());
        self.0.update(item);
    }

    fn finish(self) -> Sha256Hash {
        self.0.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}

fn hash_of(items: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Sha256Hash {
    let mut hasher = ListHasher::new();
    items.into_iter().for_each(|item| hasher.add(item));
    hasher.finish()
}

fn hash_of_deletable(objects: &[DeletableObject]) -> Sha256Hash {
    hash_of(objects.iter().flat_map(|object| {
        let mark = if object.is_asked_to_keep { "keep" } else { "" };
        [object.cluster.as_str(), &object.uid, mark]
    }))
}

/// Returns what a token says of the left-overs on its cluster, after the state of its object.
pub(crate) fn token_of_left_overs(left_overs: &[DeletableObject]) -> String {
    hex::encode(&hash_of_deletable(left_overs)[..HASH_BYTES])
}

impl ApprovalDigest {
    /// Returns `None` for a text that no preview can have returned.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.len() > MOST_BYTES {
            return None;
        }
        let (digits, lengths) = match text.split_once('-') {
            Some((digits, lengths)) => {
                (digits, lengths.split('.').map(|length| length.parse().ok()).collect())
            }
            None => (text, Some(Vec::new())),
        };

        let bytes = hex::decode(digits).ok()?;
        let checksums = bytes.get(HASH_BYTES..)?.try_into().ok()?;
        Some(Self { text: text.to_ascii_lowercase(), checksums, lengths: lengths? })
    }
}

impl ApprovalBasis {
    /// Returns the digest of a preview. `is_deleted` reports whether it has shown the deletion of
    /// the object at a position of `deletable`.
    pub(crate) fn digest(&self, is_deleted: impl Fn(usize) -> bool) -> String {
        let mut lengths = Vec::new();
        let mut length = 0;
        for (position, object) in self.deletable.iter().enumerate() {
            // An object that is asked to be kept goes with its neighbours, since no run deletes it.
            let is_among_deleted = lengths.len() % 2 == 0;
            let begins_a_row = !object.is_asked_to_keep && is_deleted(position) != is_among_deleted;
            if begins_a_row && lengths.len() < MOST_LENGTHS {
                lengths.push(std::mem::take(&mut length));
            }
            length += 1;
        }
        self.digest_with(&lengths)
    }

    /// Returns the positions in `deletable` of the objects that the run may delete, or how the
    /// basis differs from that of the preview.
    pub(crate) fn check(
        &self,
        digest: &ApprovalDigest,
    ) -> Result<Vec<usize>, Vec<BasisDifference>> {
        if self.digest_with(&digest.lengths) != digest.text {
            return Err(self.differences(&digest.checksums));
        }

        let count = self.deletable.len();
        let rows = digest.lengths.iter().chain([&count]).zip([true, false].into_iter().cycle());
        let is_deleted =
            rows.flat_map(|(&length, is_deleted)| std::iter::repeat_n(is_deleted, length));
        let objects = self.deletable.iter().zip(is_deleted).enumerate();
        Ok(objects
            .filter(|(_, (object, is_deleted))| *is_deleted && !object.is_asked_to_keep)
            .map(|(position, _)| position)
            .collect())
    }

    fn digest_with(&self, lengths: &[usize]) -> String {
        let lengths: Vec<_> = lengths.iter().map(usize::to_string).collect();
        let hash = hash_of([
            self.outline,
            self.content,
            hash_of(&self.last_runs),
            hash_of(&self.tokens),
            hash_of_deletable(&self.deletable),
            hash_of(&lengths),
        ]);

        let digits = hex::encode([&hash[..HASH_BYTES], &self.checksums()].concat());
        if lengths.is_empty() { digits } else { format!("{digits}-{}", lengths.join(".")) }
    }

    fn checksums(&self) -> [u8; CHECKSUM_BYTES] {
        let mut checksums = [0; CHECKSUM_BYTES];
        for (place, hash) in [
            (OF_OUTLINE, self.outline),
            (OF_DELETABLE, hash_of_deletable(&self.deletable)),
            (OF_LAST_RUNS, hash_of(&self.last_runs)),
        ] {
            checksums[place.clone()].copy_from_slice(&hash[..place.len()]);
        }
        for group in 0..GROUPS {
            let tokens = self.tokens.iter().skip(group).step_by(GROUPS);
            // With the outline, the checksums of empty groups do not all look alike.
            checksums[OF_LAST_RUNS.end + group] =
                hash_of(tokens)[0] ^ self.outline[group + OF_OUTLINE.end];
        }
        checksums
    }

    fn differences(&self, of_preview: &[u8; CHECKSUM_BYTES]) -> Vec<BasisDifference> {
        let own = self.checksums();
        if own[OF_OUTLINE] != of_preview[OF_OUTLINE] {
            return vec![BasisDifference::Outline];
        }

        let mut differences = Vec::new();
        let positions: Vec<_> = (0..self.tokens.len())
            .filter(|position| {
                let place = OF_LAST_RUNS.end + position % GROUPS;
                own[place] != of_preview[place]
            })
            .collect();
        if !positions.is_empty() {
            differences.push(BasisDifference::Objects(positions));
        }
        if own[OF_DELETABLE] != of_preview[OF_DELETABLE] {
            differences.push(BasisDifference::Deletable);
        }
        if own[OF_LAST_RUNS] != of_preview[OF_LAST_RUNS] {
            differences.push(BasisDifference::LastRuns);
        }

        if differences.is_empty() {
            differences.push(BasisDifference::Content);
        }
        differences
    }
}
