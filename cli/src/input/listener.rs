//! What the caller learns while input is read, beside the result.

use switchyard_proto::v1::Warning;

use super::{error::ReadError, source_map::SourceMap};

/// Something that does not stop the reading.
pub(crate) enum Notice<'a> {
    /// A file cannot be decrypted for this reason, and has placeholders for its encrypted values.
    Placeholders(&'a ReadError),
    /// A line of a project is valid, but most likely not meant.
    Doubtful(Warning),
}

pub(crate) trait Listener {
    /// Returns the place for the files that are parsed, whose lines problems refer to.
    fn source_map(&self) -> &SourceMap;

    /// Notes values that were encrypted. This is called before any error or notice can have them.
    fn hide(&self, values: &[String]);

    /// Notes a text that was not encrypted.
    fn know_as_public(&self, text: &str);

    /// Returns a text without the hidden values.
    fn masked(&self, text: &str) -> String;

    fn notice(&self, notice: Notice<'_>);
}

/// For a caller that shows and stores nothing of what it reads.
#[derive(Default)]
pub(crate) struct NoListener(SourceMap);

impl Listener for NoListener {
    fn source_map(&self) -> &SourceMap {
        &self.0
    }

    fn hide(&self, _: &[String]) {}

    fn know_as_public(&self, _: &str) {}

    fn masked(&self, text: &str) -> String {
        text.to_owned()
    }

    fn notice(&self, _: Notice<'_>) {}
}
