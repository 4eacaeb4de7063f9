//! Reads the messages of helm, which has no codes for its errors. No other code looks at their
//! words. Pure.

/// Returns the error in a message, without the warnings before it and the advice after it.
pub(super) fn cause(said: &str) -> &str {
    // The warnings before an error quote whole maps of values.
    let start =
        said.match_indices("Error: ").find(|(at, _)| *at == 0 || said[..*at].ends_with('\n'));
    let error = start.map_or(said, |(at, prefix)| &said[at + prefix.len()..]);
    let error = error.split("\n\nUse --debug flag").next().unwrap_or_default();
    // Nothing is installed or upgraded, since these are dry runs.
    error.trim_start_matches("INSTALLATION FAILED: ").trim_start_matches("UPGRADE FAILED: ")
}

/// Reports whether helm has stopped within a template, and not at its syntax or at a schema.
pub(crate) fn is_failure_of_a_template(said: &str) -> bool {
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
