//! Every name that the manual of the last release showed still exists, unless the changelog lists
//! it as a breaking change.
//!
//! A name is written with its parents, as in `switchyard deploy > --hooks > always`.

mod current;

use std::{collections::BTreeSet, fs, path::Path};

use switchyard_tests::harness::repository::read;

const SEPARATOR: &str = " > ";
/// Marks a flag's default value. The changelog names the flag when its default changes.
const DEFAULT_PREFIX: &str = "default: ";

#[test]
fn names_of_the_last_release_exist_or_are_in_the_changelog() {
    let current = current::names();
    // A release copies this file to `tests/releases/interface`.
    let listing: String = current.iter().map(|name| format!("{name}\n")).collect();
    fs::write(Path::new(env!("CARGO_TARGET_TMPDIR")).join("names.txt"), listing).unwrap();

    let released = read("tests/releases/interface/names.txt");
    let unannounced = unannounced_removals(&released, &current, &read("CHANGELOG.md"));

    assert!(
        unannounced.is_empty(),
        "The last release had these names. Restore them, or name each in backticks under \
         \"Unreleased\", \"Breaking changes\" in CHANGELOG.md, with its upgrade step:\n{}",
        unannounced.join("\n")
    );
}

/// Returns the released names that are missing from both `current` and the changelog. A removed
/// parent stands for its children, so the flags of a removed subcommand need no entries.
fn unannounced_removals<'a>(
    released: &'a str,
    current: &BTreeSet<String>,
    changelog: &str,
) -> Vec<&'a str> {
    let breaking_changes = section(section(changelog, "## Unreleased"), "### Breaking changes");
    let removed: BTreeSet<&str> =
        released.lines().filter(|name| !current.contains(*name)).collect();

    let mut unannounced = Vec::new();
    for name in &removed {
        let parent = name.rsplit_once(SEPARATOR).map(|(parent, _)| parent);
        let went_with_parent = parent.is_some_and(|parent| removed.contains(parent));
        if !went_with_parent && !mentions(breaking_changes, short_name(name)) {
            unannounced.push(*name);
        }
    }
    unannounced
}

/// Returns the part of a name that the changelog must mention.
fn short_name(name: &str) -> &str {
    name.rsplit(SEPARATOR).find(|part| !part.starts_with(DEFAULT_PREFIX)).unwrap()
}

/// Reports whether a Markdown text contains the name as a whole word between backticks.
fn mentions(markdown: &str, name: &str) -> bool {
    let pattern = format!(r"(^|[^\w-]){}($|[^\w-])", regex::escape(name));
    let whole_name = regex::Regex::new(&pattern).unwrap();
    markdown.split('`').skip(1).step_by(2).any(|code| whole_name.is_match(code))
}

/// Returns the text from a heading to the next heading of the same level. It is empty if the
/// heading is missing.
fn section<'a>(markdown: &'a str, heading: &str) -> &'a str {
    let (level, _) = heading.split_once(' ').unwrap();
    let Some((_, rest)) = markdown.split_once(&format!("\n{heading}\n")) else { return "" };
    rest.split(&format!("\n{level} ")).next().unwrap()
}

#[test]
fn removal_needs_its_name_among_the_unreleased_breaking_changes() {
    let released = "deploy\ndeploy > --prune\ndeploy > --wait\ndeploy > --wait > default: false\n\
                    watch\nwatch > --logs\n";
    let current = ["deploy", "deploy > --wait", "deploy > --wait > default: true", "added"];
    let current = BTreeSet::from(current.map(String::from));
    let all = ["deploy > --prune", "deploy > --wait > default: false", "watch"];
    let entry = "- `--prune`, `deploy --wait=false` and `watch` changed.";
    let breaking = "## Unreleased\n\n### Breaking changes\n";

    let cases = [
        (format!("{breaking}{entry}"), &[][..]),
        (format!("{breaking}- `--wait` changed."), &["deploy > --prune", "watch"]),
        (format!("{breaking}- Use `--prune-at-most`, and watch --wait."), &all),
        (format!("{breaking}\n### Changed\n{entry}"), &all),
        (format!("## Unreleased\n\n## 0.1.0\n\n### Breaking changes\n{entry}"), &all),
    ];
    for (changes, expected) in cases {
        let changelog = format!("# Changelog\n\n{changes}");
        assert_eq!(unannounced_removals(released, &current, &changelog), expected, "{changes}");
    }
}
