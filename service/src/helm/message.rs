//! Reads the messages of helm, which has no codes for its errors. Pure.

/// Returns the error in a message, without the warnings before it and the advice after it.
pub fn cause(said: &str) -> &str {
    // The warnings before an error quote whole maps of values.
    let start =
        said.match_indices("Error: ").find(|(at, _)| *at == 0 || said[..*at].ends_with('\n'));
    let error = start.map_or(said, |(at, prefix)| &said[at + prefix.len()..]);
    let error = error.split("\n\nUse --debug flag").next().unwrap_or_default();
    // These words are wrong for a dry run, and the caller says what has failed.
    error.trim_start_matches("INSTALLATION FAILED: ").trim_start_matches("UPGRADE FAILED: ").trim()
}

/// Reports whether Go's runtime has ended helm for lack of memory.
pub(super) fn is_out_of_memory(said: &str) -> bool {
    let is_about_memory = said.contains("out of memory") || said.contains("cannot allocate memory");
    (said.starts_with("fatal error: ") && is_about_memory)
        || said.starts_with("runtime: out of memory")
}

/// Reports whether helm has stopped within a template, and not at its syntax or at a schema.
pub fn is_failure_of_a_template(said: &str) -> bool {
    let signs = ["execution error", "nil pointer", "executing \""];
    signs.iter().any(|sign| said.contains(sign))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_before_the_error_are_left_out() {
        let said = "coalesce.go:301: warning: Ignoring non-table value (map[password:hunter2])\n\
                    Error: INSTALLATION FAILED: execution error at (a.yaml:1:2): no host\n\n\
                    Use --debug flag to render out invalid YAML";
        assert_eq!(cause(said), "execution error at (a.yaml:1:2): no host");
    }
}
