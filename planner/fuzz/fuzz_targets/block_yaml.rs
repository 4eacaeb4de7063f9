//! Compares the fast YAML reader with the general one, positions included.
#![no_main]

use switchyard_planner::document::{Node, Value, fuzz, to_json};

fn positions(node: &Node<'_>) -> String {
    let inner: String = match &node.value {
        Value::List(list) => list.iter().map(positions).collect(),
        Value::Map(map) => map.iter().map(|entry| positions(&entry.node)).collect(),
        _ => String::new(),
    };
    format!("{:?}{inner}", node.at)
}

libfuzzer_sys::fuzz_target!(|text: &str| {
    let Some(fast) = fuzz::block(text) else { return };
    let (general, problems) = fuzz::yaml(text);
    assert!(problems.is_empty(), "only the general reader refuses the text: {problems:?}");
    let general = general.expect("a tree");
    assert_eq!(to_json(&fast), to_json(&general));
    assert_eq!(positions(&fast), positions(&general));
});
