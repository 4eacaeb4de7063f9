//! Checks the executor's table of failure reasons against the comments in `codes.proto`.
//! `SWITCHYARD_UPDATE=1` writes the table.

use std::{env, fs, mem};

use switchyard_tests::harness::repository::{read, root};

/// Returns name and comment of each value of an enum, without UNSPECIFIED.
pub(crate) fn values(name: &str, prefix: &str) -> Vec<(String, String)> {
    let codes = read("proto/switchyard/v1/codes.proto");
    let (_, values) = codes.split_once(&format!("enum {name} {{")).unwrap();
    let (values, _) = values.split_once("\n}").unwrap();
    let mut found = Vec::new();
    let mut comment = Vec::new();
    for line in values.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("// ") {
            comment.push(text);
        } else if let Some((name, _)) =
            line.strip_prefix(prefix).and_then(|rest| rest.split_once(' '))
        {
            found.push((name.to_owned(), mem::take(&mut comment).join(" ")));
        }
    }
    found.split_off(1)
}

/// Splits `meaning Word: advice` at one of the words.
pub(crate) fn split<'a>(comment: &'a str, words: &[&'a str]) -> (&'a str, &'a str, &'a str) {
    let at = |word: &&'a str| {
        comment.split_once(&format!(" {word}: ")).map(|(meaning, how)| (meaning, *word, how))
    };
    words
        .iter()
        .find_map(at)
        .unwrap_or_else(|| panic!("the comment has none of {words:?}: {comment}"))
}

/// Checks, or writes, the lines of a file between `start` and `end`.
fn generate(path: &str, start: &str, end: &str, rows: &[String]) {
    let text = read(path);
    let (before, rest) = text.split_once(start).unwrap_or_else(|| panic!("{path} lacks {start:?}"));
    let (found, after) = rest.split_once(end).unwrap();
    let rows = rows.join("\n");
    if found != rows {
        assert!(
            env::var_os("SWITCHYARD_UPDATE").is_some(),
            "{path} is out of date: run with SWITCHYARD_UPDATE=1"
        );
        fs::write(root().join(path), [before, start, &rows, end, after].concat()).unwrap();
    }
}

#[test]
fn table_of_failures_follows_the_contract() {
    let mut code = Vec::new();
    for (name, comment) in values("FailureReason", "FAILURE_REASON_") {
        let (_, word, _) = split(&comment, &["Retryable", "Final"]);
        let variant: String =
            name.split('_').map(|part| part[..1].to_owned() + &part[1..].to_lowercase()).collect();
        code.push(format!("    {variant} \"{name}\" {};", word.to_uppercase()));
    }
    generate("executor/src/policy/responses/failure.rs", "\nreasons! {\n", "\n}", &code);
}
