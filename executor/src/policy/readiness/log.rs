//! Makes the log of a container fit to be shown.

use switchyard_service::status::capped;

use crate::mask::Secrets;

/// Longest line that is shown, in bytes.
const LONGEST_LINE: usize = 500;
/// The part of a line that is masked. The rest is never shown, and masking it would only take time.
const MASKED_PART: usize = 8 * 1024;

/// Returns the lines of a log, masked and cut to a readable length.
pub(crate) fn lines(log: &str, secrets: &Secrets) -> Vec<String> {
    let parts: Vec<_> = log.lines().map(|line| &line[..line.floor_char_boundary(MASKED_PART)]).collect();
    // All lines at once, since a secret value may have several.
    secrets.mask_by_line(&parts.join("\n")).lines().map(|line| capped(line, LONGEST_LINE)).collect()
}

/// Returns as many of the last lines as fit into `bytes`.
pub(crate) fn end(lines: &[String], bytes: usize) -> String {
    let mut size = 0;
    let fits = |line: &&String| {
        size += line.len() + 1;
        size <= bytes
    };
    let kept = lines.iter().rev().take_while(fits).count();
    lines[lines.len() - kept..].join("\n").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_line_is_cut_after_masking_and_hides_no_other() {
        let log = format!("first\n{}hunter2-hunter2{}\nno database\n", "x".repeat(490), "y".repeat(100_000));
        let lines = lines(&log, &Secrets::of_values(["hunter2-hunter2"]));
        assert!(lines[1].len() <= LONGEST_LINE + 3 && !lines[1].contains("hunt"), "{}", lines[1]);
        assert!(end(&lines, 1000).starts_with("first\nxxx"));
        assert_eq!(end(&lines, 100), "no database");
    }
}
