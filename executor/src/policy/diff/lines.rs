//! The change of a text as a unified diff of its lines, with secret values masked. Pure.

use std::fmt::Write as _;

use similar::{
    Algorithm, DiffOp, DiffTag, capture_diff_slices, group_diff_ops, udiff::UnifiedHunkHeader,
};

use crate::mask::MASK;

/// Number of unchanged lines around a change.
const CONTEXT: usize = 3;
/// Maximum length of a line, in characters.
const MAX_LINE: usize = 2_000;
/// Number of characters that stay on each side of a change within a long line.
const AROUND: usize = 100;
/// How many lines away the new version of a changed line is looked for.
const REACH: usize = 50;

/// Two versions of a text.
pub(super) struct Lines {
    /// Masked, each with its line break.
    old: Vec<String>,
    new: Vec<String>,
    /// Made from the lines before they were masked, so that the change of a secret value counts.
    ops: Vec<DiffOp>,
}

impl Lines {
    /// `mask` keeps the line breaks of a text.
    pub(super) fn new(old: &str, new: &str, mask: impl Fn(&str) -> String) -> Self {
        let [from, to] = [old, new].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
        let ops = capture_diff_slices(Algorithm::Myers, &from, &to);
        let [mut old, new] = [old, new]
            .map(|text| mask(text).split_inclusive('\n').map(String::from).collect::<Vec<_>>());
        for (tag, from, to) in ops.iter().map(DiffOp::as_tag_tuple) {
            let old = &mut old[from];
            let new = &new[to];
            if matches!(tag, DiffTag::Equal | DiffTag::Replace)
                && new.iter().any(|line| line.contains(MASK))
            {
                for (ix, line) in old.iter_mut().enumerate() {
                    let next =
                        if tag == DiffTag::Equal { &new[ix] } else { counterpart(line, ix, new) };
                    *line = without_replaced(line, next);
                }
            }
        }
        Self { old, new, ops }
    }

    /// Returns both versions, masked.
    pub(super) fn texts(&self) -> [String; 2] {
        [self.old.concat(), self.new.concat()]
    }

    /// Returns the hunks in at most `room` bytes, and the number of changed lines that did not fit.
    pub(super) fn unified(&self, room: usize) -> (String, u32) {
        let mut text = String::new();
        let mut left_out = 0;
        let mut is_full = false;
        let ends_differ = matches!(
            (self.old.last(), self.new.last()),
            (Some(a), Some(b)) if a.ends_with('\n') != b.ends_with('\n'),
        );
        for hunk in group_diff_ops(self.ops.clone(), CONTEXT) {
            let mut head = format!("{}\n", UnifiedHunkHeader::new(&hunk));
            for (tag, from, to) in hunk.iter().map(DiffOp::as_tag_tuple) {
                let old = &self.old[from];
                let new = &self.new[to];
                let sides: &[(char, &[String], &[String])] = match tag {
                    DiffTag::Equal => &[(' ', new, &[])],
                    _ => &[('-', old, new), ('+', new, old)],
                };
                for &(sign, lines, others) in sides {
                    for (ix, line) in lines.iter().enumerate() {
                        let mut shown = std::mem::take(&mut head);
                        _ = writeln!(shown, "{sign}{}", shortened(line, ix, others, sign == ' '));
                        if ends_differ && !line.ends_with('\n') {
                            shown.push_str("\\ No newline at end of file\n");
                        }
                        is_full |= text.len() + shown.len() > room;
                        if is_full {
                            left_out += u32::from(sign != ' ');
                        } else {
                            text.push_str(&shown);
                        }
                    }
                }
            }
        }
        (text, left_out)
    }
}

/// Returns the line of the other version that begins most like this one, which is at `ix`; of
/// several, the nearest.
fn counterpart<'a>(line: &str, ix: usize, others: &'a [String]) -> &'a str {
    let middle = ix.min(others.len().saturating_sub(1));
    let near = others.iter().enumerate().skip(middle.saturating_sub(REACH)).take(2 * REACH + 1);
    let best = near.max_by_key(|(at, other)| {
        (common(words(line), words(other)), std::cmp::Reverse(at.abs_diff(ix)))
    });
    best.map_or("", |(_, other)| other)
}

/// Masks the part of the old line in whose place the new one has a secret value. That is most
/// likely the value before a rotation, even if no Secret is known to have it.
fn without_replaced(old: &str, new: &str) -> String {
    let (line, end) = old.strip_suffix('\n').map_or((old, ""), |line| (line, "\n"));
    let old_words: Vec<_> = words(line).collect();
    let new_words: Vec<_> = words(new.trim_end_matches('\n')).collect();
    let start = common(old_words.iter(), new_words.iter());
    let same_end = common(old_words[start..].iter().rev(), new_words[start..].iter().rev());
    let [was, is] =
        [&old_words, &new_words].map(|words| words[start..words.len() - same_end].concat());
    if was.is_empty() || was.matches(MASK).count() >= is.matches(MASK).count() {
        return old.to_owned();
    }
    [&old_words[..start], &[MASK], &old_words[old_words.len() - same_end..], &[end]]
        .concat()
        .concat()
}

/// Splits a line into words, and the single characters between them.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let is_between = |c: char| c.is_ascii_whitespace() || "=:,;@&\"'".contains(c);
    let pieces = line.split_inclusive(is_between).flat_map(move |piece| {
        let (word, between) = piece.split_at(piece.trim_end_matches(is_between).len());
        [word, between]
    });
    pieces.filter(|piece| !piece.is_empty())
}

fn common<T: PartialEq>(one: impl Iterator<Item = T>, other: impl Iterator<Item = T>) -> usize {
    one.zip(other).take_while(|(a, b)| a == b).count()
}

/// Returns a line without its line break. Of a long one, the part that differs from its other
/// version stays.
fn shortened(line: &str, ix: usize, others: &[String], is_context: bool) -> String {
    let line = line.strip_suffix('\n').unwrap_or(line);
    if line.len() <= 4 * AROUND {
        return line.to_owned();
    }
    let chars: Vec<_> = line.chars().collect();
    let other: Vec<_> = counterpart(line, ix, others).trim_end_matches('\n').chars().collect();
    let same_start = common(chars.iter(), other.iter());
    let same_end = common(chars[same_start..].iter().rev(), other[same_start..].iter().rev());
    let start = same_start.saturating_sub(AROUND);
    let end = (chars.len() - same_end.saturating_sub(AROUND))
        .min(start + if is_context { 4 * AROUND } else { MAX_LINE });
    let gap = |count: usize, what: &str| {
        if count == 0 { String::new() } else { format!("[… {count} {what} …]") }
    };
    let rest = if chars.len() - end <= same_end || is_context {
        "unchanged characters"
    } else {
        "characters not shown"
    };
    format!(
        "{}{}{}",
        gap(start, "unchanged characters"),
        String::from_iter(&chars[start..end]),
        gap(chars.len() - end, rest)
    )
}
