//! Tells whether two commands have the same input, without keeping that input.

use sha2::{Digest as _, Sha256};

pub(crate) type Digest = [u8; 32];

/// Returns the digest of a list. Two lists with the same bytes, but other borders between their
/// parts, have different digests.
pub(crate) fn of(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Digest {
    let mut all = Sha256::new();
    for part in parts {
        all.update(Sha256::digest(part));
    }
    all.finalize().into()
}

/// Returns the beginning of a digest in hex, for a label.
pub(crate) fn short(digest: Digest) -> String {
    digest[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}
