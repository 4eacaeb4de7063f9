//! Compares the JSON reader with serde_json.
#![no_main]

use serde_json::Value;
use switchyard_planner::document::{fuzz, to_json};
use switchyard_planner::problem::ProblemCode;

libfuzzer_sys::fuzz_target!(|text: &str| {
    let theirs = serde_json::from_str::<Value>(text.strip_prefix('\u{feff}').unwrap_or(text));
    let (ours, problems) = fuzz::json(text);
    match (ours, theirs) {
        (Some(ours), Ok(theirs)) if problems.is_empty() => {
            assert_eq!(
                serde_json::from_str::<Value>(&to_json(&ours)).expect("JSON is written"),
                theirs
            );
        }
        // Duplicate keys, of which serde_json keeps the last.
        (Some(_), Ok(_)) => {}
        // Our reader keeps numbers as text, so they have no range.
        (Some(_), Err(error)) => {
            assert!(error.to_string().starts_with("number out of range"), "{error}")
        }
        (None, Ok(_)) => {
            assert_eq!(problems.last().map(|problem| problem.code), Some(ProblemCode::LimitExceeded))
        }
        (None, Err(_)) => assert!(!problems.is_empty()),
    }
});
