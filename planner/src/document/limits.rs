//! Limits for the size, depth and density of a document.

/// Limits for documents. A document that exceeds one of them is refused with a message that names
/// the limit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Size of the text in bytes.
    pub bytes: usize,
    /// Levels of nested maps and lists.
    pub depth: usize,
    /// Size of a key in bytes.
    pub(crate) key_bytes: usize,
    /// Number of keys in a map.
    pub keys: usize,
    /// Number of values that YAML aliases may add.
    pub(crate) aliased_values: usize,
    /// Bytes of text that YAML aliases and references may add.
    pub(crate) expanded_bytes: usize,
}

impl Limits {
    /// Returns limits for documents of up to `bytes` bytes.
    pub const fn for_bytes(bytes: usize) -> Self {
        Self {
            bytes,
            // The deepest of the 1,093 known designs has 29 levels (a CRD's schema), and prost
            // reads at most 33 levels of a Struct. 100 leaves room, and every recursive walk over a
            // tree still fits a small stack.
            depth: 100,
            // The longest key in those designs has 146 bytes; the longest that Kubernetes accepts
            // (an annotation) has 317. API servers read the body of an apply as YAML, where a key
            // with its quotes has at most 1,024 characters.
            key_bytes: 1_022,
            keys: 200_000,
            aliased_values: 200_000,
            expanded_bytes: 16 << 20,
        }
    }

    /// Returns the number of values that a text of `bytes` bytes may contain. Designs have about 20
    /// bytes per value. A text like `[0,0,0…` has two, and would take a hundred times its size in
    /// memory.
    pub fn values(&self, bytes: usize) -> usize {
        (bytes / 6).max(100_000)
    }
}

/// Limits for documents of up to 16 MiB, the default message size.
impl Default for Limits {
    fn default() -> Self {
        Self::for_bytes(16 << 20)
    }
}
