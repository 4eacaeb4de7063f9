//! Dictionary of secret values, which finds them in a text.

use aho_corasick::{AhoCorasick, AhoCorasickKind};
use itertools::Itertools as _;

/// Minimum length, in bytes, of values that are masked anywhere. A shorter value is masked only as
/// a separate word, since it may be part of harmless words: `test` in `latest`.
pub(super) const ANYWHERE: usize = 8;
/// Values shorter than this, in bytes, are masked only in quotes: `no` and `1` are in every other
/// sentence.
const WORD: usize = 4;
/// Servers truncate long values. The beginning of a value is masked
/// too if it covers at least this many characters of the text.
const BEGINNING: usize = 12;

/// Longer values are kept as pieces of this many bytes, each of which begins in the middle of the
/// one before. Otherwise a text of one repeated character would be compared with a whole value at
/// each of its bytes.
pub(super) const PIECE: usize = 128;
const OVERLAP: usize = PIECE / 2;

/// Where a value of fewer than [`ANYWHERE`] bytes is masked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ShortValues {
    /// Wherever it is not part of a longer word. This suits a text that may quote the value.
    AsWords,
    /// Wherever it is a whole value or argument, so `redis` stays in `redis-cli`.
    AsArguments,
}

/// Sorted values without duplicates.
pub(super) struct Dictionary {
    /// The first piece of each value.
    values: Vec<Vec<u8>>,
    /// For each value, the longest other value that it begins with.
    within: Vec<Option<usize>>,
    /// All further pieces.
    rests: Vec<Vec<u8>>,
    /// Finds the first bytes of all pieces. A text is compared with the pieces only there.
    starts: AhoCorasick,
    short_values: ShortValues,
}

/// A secret value in a text, or the beginning of one.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SecretMatch {
    pub(super) length: usize,
    /// False if the text has only the beginning of the value.
    pub(super) is_whole: bool,
}

impl Dictionary {
    pub(super) fn new(mut values: Vec<Vec<u8>>, short_values: ShortValues) -> Self {
        let mut rests = Vec::new();
        for value in values.iter_mut().filter(|value| value.len() > PIECE) {
            let starts = (OVERLAP..=value.len() - OVERLAP).step_by(OVERLAP);
            rests.extend(starts.map(|start| value[start..value.len().min(start + PIECE)].to_vec()));
            *value = value[..PIECE].to_vec();
        }

        values.retain(|value| !value.is_empty());
        for pieces in [&mut values, &mut rests] {
            pieces.sort_unstable();
            pieces.dedup();
        }

        let mut within = Vec::with_capacity(values.len());
        let mut open: Vec<usize> = Vec::new();
        for (ix, value) in values.iter().enumerate() {
            while open.last().is_some_and(|&last| !value.starts_with(&values[last])) {
                open.pop();
            }
            within.push(open.last().copied());
            open.push(ix);
        }

        let pieces = values.iter().chain(&rests);
        let starts = pieces.map(|piece| &piece[..piece.len().min(ANYWHERE)]);
        let starts = searcher(starts.sorted_unstable().dedup());
        Self { values, within, rests, starts, short_values }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns the positions in a text at which a secret value may begin.
    pub(super) fn candidates<'a>(&'a self, text: &'a [u8]) -> impl Iterator<Item = usize> + 'a {
        self.starts.find_overlapping_iter(text).map(|found| found.start())
    }

    /// Returns the secret value that begins at `at`; its length is 0 if there is none. `span`
    /// converts a length in `text` to the length in the original text.
    pub(super) fn find(
        &self,
        text: &[u8],
        at: usize,
        span: impl Fn(usize) -> usize,
    ) -> SecretMatch {
        let [before, behind] = neighbours(&self.rests, &text[at..]).1;
        let rest = Some(before.max(behind)).filter(|piece| piece.length >= OVERLAP);
        self.beginning(text, at, span).max(rest.unwrap_or_default())
    }

    fn beginning(&self, text: &[u8], at: usize, span: impl Fn(usize) -> usize) -> SecretMatch {
        let (mut next, [before, behind]) = neighbours(&self.values, &text[at..]);
        let longest = before.max(behind);
        if longest.length >= ANYWHERE && span(longest.length) >= BEGINNING {
            return longest;
        }

        // Every value that the text begins with is also a prefix of the value that precedes the
        // text in sort order, so following `within` from there finds them all.
        while let Some(ix) = next {
            let length = self.values[ix].len();
            if length <= before.length && self.short_values.masks(text, at, length) {
                return SecretMatch { length, is_whole: true };
            }
            next = self.within[ix];
        }
        SecretMatch::default()
    }
}

/// Returns the position of the piece that precedes the text in sort order, and the prefixes that
/// the text shares with that piece and the next. No other piece shares a longer prefix with it.
fn neighbours(pieces: &[Vec<u8>], text: &[u8]) -> (Option<usize>, [SecretMatch; 2]) {
    let behind = pieces.partition_point(|piece| piece.as_slice() <= text);
    let before = behind.checked_sub(1);
    (before, [before, Some(behind)].map(|ix| common_prefix(ix.and_then(|ix| pieces.get(ix)), text)))
}

fn common_prefix(piece: Option<&Vec<u8>>, text: &[u8]) -> SecretMatch {
    let Some(piece) = piece else { return SecretMatch::default() };
    let length = piece.iter().zip(text).take_while(|(a, b)| a == b).count();
    SecretMatch { length, is_whole: length == piece.len() }
}

/// Returns a searcher for all patterns at once. Most are used for a few texts only, so it is the
/// kind that is quickest to build.
pub(super) fn searcher(patterns: impl IntoIterator<Item = impl AsRef<[u8]>>) -> AhoCorasick {
    AhoCorasick::builder()
        .kind(Some(AhoCorasickKind::NoncontiguousNFA))
        .dense_depth(1)
        .build(patterns)
        .expect("the patterns of a plan are far below the limit of 2 GiB")
}

impl ShortValues {
    /// Reports whether a value of `length` bytes at `at` is masked there.
    fn masks(self, text: &[u8], at: usize, length: usize) -> bool {
        let before = text[..at].iter().rev();
        let behind = text[at + length..].iter();
        match length {
            ANYWHERE.. => true,
            WORD.. => !self.continues(before) && !self.continues(behind),
            _ => {
                let [before, behind] = [text[..at].last(), text.get(at + length)];
                before == behind && matches!(before, Some(b'"' | b'\'' | b'`'))
            }
        }
    }

    /// Reports whether the bytes on one side of a value, nearest first, make it part of a word.
    fn continues<'a>(self, mut side: impl Iterator<Item = &'a u8>) -> bool {
        match side.next() {
            Some(b'-' | b'_' | b'.' | b'/') if self == Self::AsArguments => {
                side.next().is_some_and(u8::is_ascii_alphanumeric)
            }
            nearest => nearest.is_some_and(u8::is_ascii_alphanumeric),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn length(values: &[&str], text: &str, at: usize) -> usize {
        let values = values.iter().map(|value| value.as_bytes().to_vec()).collect();
        Dictionary::new(values, ShortValues::AsWords)
            .find(text.as_bytes(), at, |length| length)
            .length
    }

    #[test]
    fn longest_value_that_the_text_begins_with_is_found_whatever_else_is_there() {
        let values = ["abcdefgh", "abcdefghij", "abcdefghzz", "abcd", "b"];
        assert_eq!(length(&values, "abcdefghijk", 0), 10);
        assert_eq!(length(&values, "abcdefghy", 0), 8);
        assert_eq!(length(&values, "abcd-", 0), 4);
        assert_eq!(length(&values, "abce", 0), 0);
    }

    #[test]
    fn short_values_are_masked_as_words_and_shorter_ones_in_quotes() {
        assert_eq!(length(&["test"], "latest", 2), 0);
        assert_eq!(length(&["test"], "a test.", 2), 4);
        assert_eq!(length(&["test"], "“test”", 3), 4);
        assert_eq!(length(&["no"], "\"no\"", 1), 2);
        assert_eq!(length(&["no"], " no ", 1), 0);
    }

    #[test]
    fn no_comparison_is_longer_than_a_piece() {
        let value = "a".repeat(100 * PIECE);
        assert_eq!(length(&[&value], &value, 0), PIECE);
    }

    #[test]
    fn beginning_of_a_value_is_masked_from_twelve_characters_on() {
        assert_eq!(length(&["0123456789abcdef"], "0123456789ab...", 0), 12);
        assert_eq!(length(&["0123456789abcdef"], "0123456789a...", 0), 0);
    }
}
