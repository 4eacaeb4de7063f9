//! Writes the pieces of a generated page.

use std::sync::LazyLock;

use regex::Regex;

pub(super) fn code(text: &str) -> String {
    format!("`{text}`")
}

/// Returns a comment or a help text on one line, with its flags as code. Outside of code, `<` would
/// begin a tag.
pub(super) fn text(prose: &str) -> String {
    static FLAG: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(^|[ (])(--[a-z][-a-z]*)").unwrap());
    let line = prose.split_whitespace().collect::<Vec<_>>().join(" ");
    let escape = |(position, part): (usize, &str)| {
        let is_code = position % 2 == 1;
        if is_code {
            part.to_owned()
        } else {
            FLAG.replace_all(&part.replace('<', "&lt;"), "$1`$2`").into_owned()
        }
    };
    line.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

/// Returns a table with an empty line after it; nothing if there are no rows.
pub(super) fn table<const N: usize>(
    head: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let line = |cells: [String; N]| {
        format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
    };
    let body: String = rows.into_iter().map(line).collect();
    if body.is_empty() {
        body
    } else {
        format!("{}{}|\n{body}\n", line(head.map(String::from)), "|---".repeat(N))
    }
}

/// Returns the anchor of a heading.
pub(super) fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace([',', '.'], "").replace(' ', "-")
}
