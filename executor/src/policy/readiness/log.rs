//! Makes the log of a container fit to be shown.

use std::time::SystemTime;

use itertools::Itertools as _;
use k8s_openapi::jiff::Timestamp;
use switchyard_service::status::capped;

use crate::mask::Secrets;

/// Longest line that is shown, in bytes.
const LONGEST_LINE: usize = 500;
/// The part of a line that is masked. The rest is never shown, and masking it would only take time.
const MASKED_PART: usize = 8 * 1024;
/// How a kubelet begins its errors about a container or a log file that is gone.
const KUBELET_ERRORS: [&str; 4] = [
    "unable to retrieve container logs for ",
    "failed to try resolving symlinks in path ",
    "failed to open log file ",
    "failed to read log file ",
];

/// The last lines of a log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LogTail {
    pub(crate) text: String,
    /// When the first of these lines was written.
    pub(crate) began: Option<SystemTime>,
}

impl LogTail {
    /// Reads the response to a request with `timestamps=true`; `None` if it has only blank lines.
    pub(crate) fn of(response: &str) -> Option<Self> {
        let lines = response.split_inclusive('\n');
        let text: String = lines.map(|line| stamped(line).map_or(line, |(_, text)| text)).collect();
        let began = stamped(response).map(|(time, _)| time);
        (!text.trim().is_empty()).then_some(Self { text, began })
    }
}

/// Reports whether the response to a request with `timestamps=true` is an error. A kubelet sends
/// the status 200 before it opens the log. What a container has written begins with a timestamp, so
/// it is never taken for an error.
pub(crate) fn is_error(response: &str) -> bool {
    KUBELET_ERRORS.iter().any(|error| response.starts_with(error))
}

/// Splits a line into its timestamp and its text.
pub(super) fn stamped(line: &str) -> Option<(SystemTime, &str)> {
    let (stamp, text) = line.split_once(' ')?;
    // A kubelet writes the time in its own zone.
    Some((stamp.parse::<Timestamp>().ok()?.into(), text))
}

/// Returns the lines of a log, masked and cut to a readable length.
pub(crate) fn lines(log: &str, secrets: &Secrets) -> Vec<String> {
    let mut parts = log.lines().map(|line| &line[..line.floor_char_boundary(MASKED_PART)]);
    // All lines are masked at once, since a secret value may span several lines.
    secrets.mask_by_line(&parts.join("\n")).lines().map(|line| capped(line, LONGEST_LINE)).collect()
}

/// Returns as many of the last lines as fit into `bytes`.
pub(crate) fn end(lines: &[String], bytes: usize) -> String {
    let mut size = 0;
    let fitting = lines.iter().rev().take_while(|line| {
        size += line.len() + 1;
        size <= bytes
    });
    let kept = fitting.count();
    lines[lines.len() - kept..].join("\n").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_of_the_kubelet_is_no_log_unless_a_container_has_written_it() {
        let error = r#"failed to try resolving symlinks in path "/var/log/pods/a_web/app/1.log": no such file or directory"#;
        assert!(is_error(error));
        assert!(!is_error(&format!("2026-01-01T00:00:00Z {error}")));
    }

    #[test]
    fn tail_has_the_time_of_its_first_line_and_no_timestamps() {
        let tail =
            LogTail::of("1970-01-01T01:00:00+01:00 first\n1970-01-01T01:00:07+01:00  no end")
                .unwrap();
        assert_eq!(
            tail,
            LogTail { text: "first\n no end".into(), began: Some(SystemTime::UNIX_EPOCH) }
        );
        assert_eq!(LogTail::of("1970-01-01T00:00:00Z \n"), None);
    }

    #[test]
    fn long_line_is_cut_after_masking_and_hides_no_other() {
        let log = format!(
            "first\n{}hunter2-hunter2{}\nno database\n",
            "x".repeat(490),
            "y".repeat(100_000)
        );
        let lines = lines(&log, &Secrets::of_values(["hunter2-hunter2"]));
        assert!(lines[1].len() <= LONGEST_LINE + 3 && !lines[1].contains("hunt"), "{}", lines[1]);
        assert!(end(&lines, 1000).starts_with("first\nxxx"));
        assert_eq!(end(&lines, 100), "no database");
    }
}
