//! The mask that stands for a secret value in output, and that must not come back as input.

/// The text that output has in place of a secret value.
pub const MASK: &str = "[redacted]";
/// Annotation of an object that is meant to have the mask, as the settings of a log filter may.
pub const ALLOW_MASK: &str = "switchyard.dev/allow-mask";

/// Reports whether the mask is a whole line of a text, or the value of a setting in it, as in
/// `password=[redacted]` and in a URL. Within a sentence or a script it is just a word.
pub fn stands_for_a_value(text: &str) -> bool {
    text.contains(MASK) && text.lines().any(stands_for_a_value_in_line)
}

fn stands_for_a_value_in_line(line: &str) -> bool {
    line.trim() == MASK
        || line.match_indices(MASK).any(|(start, _)| line[..start].trim_end().ends_with([':', '=']))
}
