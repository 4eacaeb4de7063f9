//! Paths in a document, such as `components[3].configuration.metadata.labels["a.b"]`.

use std::fmt::Write;

/// A path in a document.
#[derive(Debug, Clone, PartialEq, Eq, Default, derive_more::Into, derive_more::Display)]
pub struct Path(String);

/// The path of the current value of a walk, which is built only if there is something to report.
pub(crate) type LazyPath<'a> = &'a dyn Fn() -> Path;

impl Path {
    /// Returns the path of the document itself.
    pub fn root() -> Self {
        Self::default()
    }

    /// Returns the path of `key` in the map at this path.
    #[must_use]
    pub fn key(mut self, key: &str) -> Self {
        let plain = !key.is_empty()
            && key.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-'));
        if !plain {
            let mut quoted = String::new();
            super::write::write_string(&mut quoted, key);
            let _ = write!(self.0, "[{quoted}]");
            return self;
        }
        if !self.0.is_empty() {
            self.0.push('.');
        }
        self.0.push_str(key);
        self
    }

    /// Returns the path of nested `keys`.
    #[must_use]
    pub fn keys(self, keys: &[&str]) -> Self {
        keys.iter().fold(self, |path, key| path.key(key))
    }

    /// Appends a relative path.
    #[must_use]
    pub fn join(mut self, below: &str) -> Self {
        if !self.0.is_empty() && !below.starts_with('[') {
            self.0.push('.');
        }
        self.0.push_str(below);
        self
    }

    /// Returns the path of an item in the list at this path.
    #[must_use]
    pub fn index(mut self, index: usize) -> Self {
        let _ = write!(self.0, "[{index}]");
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_are_no_words_are_quoted() {
        let path = Path::root().key("services").key("a.b").key("dependsOn").index(0);
        assert_eq!(path.to_string(), "services[\"a.b\"].dependsOn[0]");
    }
}
