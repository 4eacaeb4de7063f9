//! Tells whether two requests have the same input, without keeping that input.

use ring::digest::{Context, SHA256, digest};

/// A SHA-256 hash.
pub type Digest = [u8; 32];

/// Returns the digest of a list. Two lists with the same bytes, but other borders between their
/// parts, have different digests.
pub fn of(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Digest {
    let mut all = Context::new(&SHA256);
    for part in parts {
        all.update(digest(&SHA256, part.as_ref()).as_ref());
    }
    all.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Returns the beginning of a digest in hex, for a label.
pub fn short(digest: Digest) -> String {
    digest[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}
