//! Cuts a status to a size that every client accepts.
//!
//! A status is sent in HTTP/2 headers, with its details in base64. Clients limit the size of
//! headers, and discard the whole response if it is exceeded. The limit of hyper, and therefore
//! tonic, is 16 KiB. gRPC's C core (C++, Python, Ruby) refuses an increasing share of responses
//! from 8 KiB on, and all from 16 KiB. grpc-go accepts 16 MiB. So the limit here is 8 KiB.

use std::collections::BTreeMap;

use tonic_types::{FieldViolation, PreconditionViolation, QuotaViolation};

/// Maximum size of a status in headers, in bytes, counted as in HTTP/2: names, values, and 32 for
/// each pair.
pub(crate) const HEADER_LIST_BYTES: usize = 8 * 1024;

/// Maximum size of the message of a status, in bytes: less than 1 KiB.
pub(crate) const TEXT_BYTES: usize = 1023;

/// Room for all other headers, including some that a proxy may add.
const OTHER_HEADERS: usize = 512;
/// Room for type names, tags and lengths of up to five details, the reason, the domain and a delay.
const ENVELOPE: usize = 512;
/// Room for the violation that gives the number of omitted violations, and for the same number in
/// the metadata.
const LAST_VIOLATION: usize = 256;
/// Room for tags and lengths of one violation.
const OVERHEAD: usize = 20;
/// Maximum size of one description. Together with the other limits, it ensures that at least one
/// violation fits beside the longest message and metadata.
const DESCRIPTION_BYTES: usize = 767;
/// Maximum size of any other value, such as a field's path, a subject or a name.
const VALUE_BYTES: usize = 255;
/// Maximum size of the reason of a violation, as in AIP-193.
const REASON_BYTES: usize = 63;
/// Maximum size of all metadata together.
const METADATA_BYTES: usize = 512;

/// Cuts `text` at a character boundary to at most `bytes` bytes, including an ellipsis if anything
/// was cut.
pub fn capped(text: &str, bytes: usize) -> String {
    const ELLIPSIS: &str = "…";
    if text.len() <= bytes {
        return text.to_owned();
    }

    let end = text.floor_char_boundary(bytes.saturating_sub(ELLIPSIS.len()));
    let mut cut = text[..end].to_owned();
    if bytes >= ELLIPSIS.len() {
        cut.push_str(ELLIPSIS);
    }
    cut
}

/// A violation of any kind, of which a status can list several.
pub(super) trait Violation {
    /// Cuts the texts to their maximum sizes.
    fn capped(self) -> Self;
    /// Returns the total size of the texts in bytes.
    fn bytes(&self) -> usize;
    /// Creates the violation that gives the number of omitted ones.
    fn left_out(description: String) -> Self;
}

/// Free space for details.
pub(super) struct Room {
    free: usize,
    taken: usize,
}

impl Room {
    /// Computes the space left beside `text`, which is sent twice: percent-encoded in a header, and
    /// in the details.
    pub(super) fn beside_text(text: &str) -> Self {
        let encoded: usize =
            text.bytes().map(|byte| if byte.is_ascii_alphanumeric() { 1 } else { 3 }).sum();
        let base64 = HEADER_LIST_BYTES - OTHER_HEADERS - encoded;
        let free = (base64 / 4 * 3).saturating_sub(text.len() + ENVELOPE + LAST_VIOLATION);
        Self { free, taken: 0 }
    }

    /// Returns the number of violations that were taken.
    pub(super) fn taken(&self) -> usize {
        self.taken
    }

    /// Takes the metadata, except entries that do not fit.
    pub(super) fn take_metadata(
        &mut self,
        metadata: BTreeMap<String, String>,
    ) -> BTreeMap<String, String> {
        let mut room = METADATA_BYTES.min(self.free);
        let before = room;
        let kept = metadata
            .into_iter()
            .map(|(key, value)| (capped(&key, VALUE_BYTES), capped(&value, VALUE_BYTES)))
            .filter(|(key, value)| take(&mut room, key.len() + value.len() + OVERHEAD))
            .collect();
        self.free -= before - room;
        kept
    }

    /// Takes as many violations as fit, in order. If some are omitted, adds one with their number.
    pub(super) fn take<V: Violation>(&mut self, violations: Vec<V>) -> Vec<V> {
        let asked = violations.len();
        let mut kept: Vec<V> = violations
            .into_iter()
            .map(V::capped)
            .take_while(|violation| take(&mut self.free, violation.bytes() + OVERHEAD))
            .collect();
        self.taken += kept.len();

        let left_out = asked - kept.len();
        if left_out > 0 {
            // `LAST_VIOLATION` reserves the space for this violation. No space is left for further
            // lists, so a status with several lists has at most one such violation for each.
            self.free = 0;
            kept.push(V::left_out(format!(
                "{left_out} more are omitted, because the response would be too large"
            )));
        }
        kept
    }
}

/// Takes `bytes` out of `room`. Returns `false` if they do not fit.
fn take(room: &mut usize, bytes: usize) -> bool {
    match room.checked_sub(bytes) {
        Some(rest) => {
            *room = rest;
            true
        }
        None => false,
    }
}

impl Violation for FieldViolation {
    fn capped(mut self) -> Self {
        self.field = capped(&self.field, VALUE_BYTES);
        self.reason = capped(&self.reason, REASON_BYTES);
        self.description = capped(&self.description, DESCRIPTION_BYTES);
        self
    }

    fn bytes(&self) -> usize {
        self.field.len() + self.reason.len() + self.description.len()
    }

    fn left_out(description: String) -> Self {
        Self::new("", description)
    }
}

impl Violation for PreconditionViolation {
    fn capped(mut self) -> Self {
        self.r#type = capped(&self.r#type, REASON_BYTES);
        self.subject = capped(&self.subject, VALUE_BYTES);
        self.description = capped(&self.description, DESCRIPTION_BYTES);
        self
    }

    fn bytes(&self) -> usize {
        self.r#type.len() + self.subject.len() + self.description.len()
    }

    fn left_out(description: String) -> Self {
        Self::new("LEFT_OUT", "", description)
    }
}

impl Violation for QuotaViolation {
    fn capped(mut self) -> Self {
        self.subject = capped(&self.subject, VALUE_BYTES);
        self.description = capped(&self.description, DESCRIPTION_BYTES);
        self
    }

    fn bytes(&self) -> usize {
        self.subject.len() + self.description.len()
    }

    fn left_out(description: String) -> Self {
        Self::new("", description)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_text_is_never_longer_than_asked_for() {
        for text in ["", "abc", "äöü", "日本語テキスト", "a😀b😀c"] {
            for bytes in 0..30 {
                let cut = capped(text, bytes);
                assert!(cut.len() <= bytes, "{cut:?} for {bytes}");
                assert_eq!(cut == text, text.len() <= bytes);
            }
        }
    }
}
