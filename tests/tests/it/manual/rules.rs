//! The page on the rules of Meshery's engine names tests that exist, and that always run.

use regex::Regex;
use switchyard_tests::harness::repository::read;

#[test]
fn each_rule_names_a_test_that_always_runs() {
    let page = read("docs/internals/rules.md");
    let reference = Regex::new(r"`([\w/]+\.rs)`: `(\w+)`").unwrap();
    let rules: Vec<_> = page.lines().filter(|line| line.starts_with("| ")).skip(1).collect();
    assert!(!rules.is_empty(), "the page has no table");

    for rule in rules {
        assert!(reference.is_match(rule), "this rule names no test: {rule}");
        for (_, [file, name]) in reference.captures_iter(rule).map(|groups| groups.extract()) {
            let attributes = attributes_of(file, name);
            assert!(attributes.contains("test"), "{file}: {name} is not a test");
            assert!(!attributes.contains("ignore"), "{file}: {name} does not always run");
        }
    }
}

/// Returns the lines between a function and the blank line or opening brace above it, without
/// comments.
fn attributes_of(file: &str, name: &str) -> String {
    let source = read(file);
    let Some((above, _)) = source.split_once(&format!("fn {name}(")) else {
        panic!("{file} has no function {name}; correct docs/internals/rules.md");
    };

    let lines = above.rsplit('\n').skip(1).map(str::trim);
    lines
        .take_while(|line| !line.is_empty() && !line.ends_with('{'))
        .filter(|line| !line.starts_with("//"))
        .collect()
}
