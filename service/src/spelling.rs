//! Finds the name that a misspelled name most likely means.

/// Longer names are not typed by hand, and comparing two costs the product of their lengths.
pub const LONGEST_NAME: usize = 100;

/// Returns the candidate that is most similar to `wrong`, ignoring case. Returns `None` if each
/// candidate needs more than one edit for every four letters, or more than three edits.
pub fn nearest<'c>(wrong: &str, candidates: impl IntoIterator<Item = &'c str>) -> Option<&'c str> {
    if wrong.len() > LONGEST_NAME {
        return None;
    }

    let wrong = wrong.to_lowercase();
    let most_edits = (wrong.chars().count() / 4).clamp(1, 3);
    let matches =
        candidates.into_iter().filter(|name| name.len() <= LONGEST_NAME).filter_map(|name| {
            let edits = edits_within(&wrong, &name.to_lowercase(), most_edits)?;
            // Any two names of one letter are one edit apart.
            (edits < name.chars().count()).then_some((edits, name))
        });
    matches.min().map(|(_, name)| name)
}

/// Returns the number of edits that turn one text into the other, if it is at most `most_edits`. An
/// edit adds, removes or replaces a letter, or swaps two adjacent letters.
pub fn edits_within(one: &str, other: &str, most_edits: usize) -> Option<usize> {
    if one.chars().count().abs_diff(other.chars().count()) > most_edits {
        return None;
    }
    Some(strsim::osa_distance(one, other)).filter(|edits| *edits <= most_edits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_similar_name_is_suggested() {
        let names = ["Deployment", "web", "webs", "x", "staging"];
        for (wrong, expected) in [
            ("deployment", Some("Deployment")),
            ("Deplyomnet", Some("Deployment")),
            ("wbe", Some("web")),
            ("webss", Some("webs")),
            ("stage", None),
            ("y", None),
            ("", None),
        ] {
            assert_eq!(nearest(wrong, names), expected, "{wrong}");
        }
    }

    #[test]
    fn one_edit_is_allowed_for_every_four_letters() {
        assert_eq!(nearest("abcdefg", ["abcdexy"]), None);
        assert_eq!(nearest("abcdefgh", ["abcdefxy"]), Some("abcdefxy"));
        assert_eq!(nearest("abcdefgh", ["abcdefxy", "abcdefgz"]), Some("abcdefgz"));
        assert_eq!(nearest("abc", ["ab"]), Some("ab"));
        assert_eq!(nearest("abcdefgh", ["abcdefgh😀😀"]), Some("abcdefgh😀😀"));
    }

    #[test]
    fn order_of_the_candidates_does_not_matter() {
        assert_eq!(nearest("abcd", ["abcx", "abcy"]), Some("abcx"));
        assert_eq!(nearest("abcd", ["abcy", "abcx"]), Some("abcx"));
    }

    #[test]
    fn long_names_are_not_compared() {
        let is_found = |wrong, right| nearest(&"n".repeat(wrong), [&*"n".repeat(right)]).is_some();
        assert!(is_found(100, 99) && is_found(99, 100));
        assert!(!is_found(101, 100) && !is_found(100, 101));
    }
}
