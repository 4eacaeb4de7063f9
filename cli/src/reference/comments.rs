//! Puts flags in place of options in the comments of the protos, for the manual's pages on the
//! command.

use crate::view::flags;

/// Advice that only a comment gives.
const EXISTING: &str = "set `existing` to `EXISTING_TAKE_OVER` or `EXISTING_SHARE`";

pub(super) fn with_flags(comment: &str) -> String {
    let text = replaced(comment, EXISTING, "add --take-ownership or --existing share");
    flags::of_options().fold(text, |text, (option, flag)| replaced(&text, option, flag))
}

/// Replaces an option by its flag where the option is a word of the sentence. Within a name, a path
/// or quotes, the same letters stay.
fn replaced(text: &str, option: &str, flag: &str) -> String {
    let text = text.replace(&format!("`{option}`"), option);
    let mut rewritten = String::new();
    let mut copied = 0;
    for (start, _) in text.match_indices(option) {
        let end = start + option.len();
        let begins_word = text[..start].chars().next_back().is_none_or(|c| c == ' ');
        let rest = &text[end..];
        let ends_word =
            matches!(rest, "" | ".") || rest.starts_with([' ', ',', ';']) || rest.starts_with(". ");
        if !begins_word || !ends_word {
            continue;
        }

        let before = &text[copied..start];
        // An option is set, and a flag is added.
        match before.strip_suffix("set ") {
            Some(before) if flag.starts_with("--") => rewritten += &format!("{before}add "),
            _ => rewritten += before,
        }
        rewritten += flag;
        copied = end;
    }
    rewritten + &text[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_flags_and_names_stay() {
        for (message, wanted) in [
            ("create it, or set create_namespaces", "create it, or add --create-namespace"),
            (
                "set force_conflicts, or name it in take_over_managers; or",
                "add --force-conflicts, or name it in --take-over-managers; or",
            ),
            (
                "delete it, or set `existing` to `EXISTING_TAKE_OVER` or `EXISTING_SHARE`",
                "delete it, or add --take-ownership or --existing share",
            ),
            (
                "3 would be removed, and `prune_at_most` is 2",
                "3 would be removed, and --prune-at-most is 2",
            ),
            (
                "`data.on_failure` and \"step_timeout\" in my_on_failure",
                "`data.on_failure` and \"step_timeout\" in my_on_failure",
            ),
        ] {
            assert_eq!(with_flags(message), wanted);
        }
    }
}
