//! Files of the repository.

use std::{fs, path::Path};

/// Returns the top folder of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is a folder of the repository")
}

/// Reads a file by its path from the top folder.
pub fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns a page's code blocks in one language. There must be at least one.
pub fn examples(page: &str, language: &str) -> Vec<String> {
    let text = read(page);
    let blocks = text.split("```").skip(1).step_by(2);
    let found: Vec<_> =
        blocks.filter_map(|block| block.strip_prefix(language)).map(str::to_owned).collect();
    assert!(!found.is_empty(), "{page} has no example in {language}");
    found
}
