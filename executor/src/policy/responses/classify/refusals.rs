//! Refusals recorded from real API servers (Kubernetes 1.27, 1.30 and 1.37), one per line of
//! `refusals.jsonl`.
//!
//! Numbers that differ from run to run (uids, addresses, revisions)
//! are normalized, and long texts are cut in the middle.

use serde::Deserialize;
use serde_json::Value;

use super::tests::judge;
use crate::policy::responses::{classify::Verdict, failure::Reason};

#[derive(Deserialize)]
struct Refusal {
    /// Description of the mistake.
    case: String,
    servers: Vec<String>,
    code: u16,
    expected: String,
    /// A `Status`, or the text that the server sent instead.
    status: Value,
}

fn refusals() -> Vec<Refusal> {
    let lines = include_str!("refusals.jsonl").lines();
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}

impl Refusal {
    fn verdict(&self) -> Verdict {
        let body = match &self.status {
            Value::String(text) => text.clone(),
            status => status.to_string(),
        };
        judge(self.code, &body)
    }
}

#[test]
fn every_refusal_has_its_reason() {
    let refusals = refusals();
    for version in ["1.27", "1.30", "1.37"] {
        let count = refusals
            .iter()
            .filter(|refusal| refusal.servers.iter().any(|server| server == version))
            .count();
        assert!(count >= 60, "{count} of {version}");
    }
    let wrong: Vec<_> = refusals
        .iter()
        .filter(|refusal| refusal.verdict().failure().reason.as_str() != refusal.expected)
        .map(|refusal| {
            format!("{} of {:?}: {:?}", refusal.case, refusal.servers, refusal.verdict())
        })
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn field_that_does_not_fit_the_schema_is_named_instead_of_the_status() {
    let of_fields: Vec<_> = refusals()
        .into_iter()
        .filter(|refusal| refusal.status.to_string().contains("typed patch object"))
        .collect();
    assert!(of_fields.len() > 15);
    for refusal in of_fields {
        let verdict = refusal.verdict();
        let failure = verdict.failure();
        assert!(
            failure.message.contains(&failure.causes[0].field) && !failure.message.contains("500"),
            "{failure:?}"
        );
    }
}

/// A mistake in the design is refused at once and is not retryable, whatever status code the server
/// chose.
#[test]
fn what_the_design_got_wrong_is_never_the_servers_fault() {
    let final_ones = [
        "INVALID",
        "IMMUTABLE",
        "FORBIDDEN",
        "POLICY_DENIED",
        "WEBHOOK_DENIED",
        "TOO_LARGE",
        "STALE",
    ];
    let of_the_design: Vec<_> = refusals()
        .into_iter()
        .filter(|refusal| final_ones.contains(&refusal.expected.as_str()))
        .collect();
    assert!(
        of_the_design.iter().filter(|refusal| refusal.code == 500).count() > 30,
        "servers answer 500 to them"
    );
    for refusal in &of_the_design {
        let verdict = refusal.verdict();
        let failure = verdict.failure();
        assert!(
            matches!(verdict, Verdict::Refused(_)) && !failure.retryable,
            "{}: {verdict:?}",
            refusal.case
        );
        assert!(
            !matches!(failure.reason, Reason::ServerError | Reason::Internal),
            "{}: {verdict:?}",
            refusal.case
        );
    }
}
