//! A list of warnings, which is bounded because all warnings travel in one message, the header.

use super::{Warning, WarningCode};
use crate::{document::Text, files::Origins};

/// The warnings found so far. Beyond [`Self::MOST`] and [`Self::MOST_BYTES`] they are only counted.
#[derive(Default)]
pub(super) struct Warnings {
    kept: Vec<Warning>,
    bytes: usize,
    left_out: usize,
}

impl Warnings {
    const MOST: usize = 1_000;
    const MOST_BYTES: usize = 1 << 20;

    /// Adds a warning. The closure is called only if the warning is stored.
    pub(super) fn add(&mut self, warning: impl FnOnce() -> Warning) {
        if self.kept.len() == Self::MOST || self.bytes > Self::MOST_BYTES {
            self.left_out += 1;
            return;
        }

        let warning = warning();
        self.bytes += warning.component.len() + warning.field.len() + warning.message.len();
        self.kept.push(warning);
    }

    /// Counts further warnings that are not stored.
    pub(super) fn leave_out(&mut self, more: usize) {
        self.left_out += more;
    }

    /// Returns the warnings in document order, with line and column if the document is text. If
    /// some were only counted, their number follows as a last warning.
    pub(super) fn into_sorted(self, text: Option<Text<'_>>, origins: &Origins) -> Vec<Warning> {
        let Self { kept: mut warnings, left_out, .. } = self;
        warnings.sort_by_key(|warning| warning.at);

        if let Some(text) = text {
            let mut places = text.places();
            for warning in warnings.iter_mut().filter(|warning| warning.has_position()) {
                warning.place = origins.within_file(warning.at, Some(places.find(warning.at)));
            }
        }

        if left_out > 0 {
            let message = format!("{left_out} more warnings are not listed");
            warnings.push(Warning::of_design("", WarningCode::MoreWarnings, message));
        }
        warnings
    }
}
