//! A report: the claims that Switchyard makes about a run, in its JSON output or in its events.

use std::collections::{BTreeMap, BTreeSet};

use derive_more::Display;
use serde_json::Value;
use switchyard_tests::harness::objects::text;

use crate::snapshot::Key;

#[derive(Clone, Copy, Debug, Display, PartialEq, Eq)]
pub(crate) enum Ending {
    #[display("succeeded")]
    Succeeded,
    /// `diff` found a difference.
    #[display("found a difference")]
    Differs,
    /// The request was refused, and nothing was changed.
    #[display("was refused")]
    Refused,
    #[display("failed")]
    Failed,
    /// The user got no result, or the result says that it is not known.
    #[display("has no known result")]
    Unknown,
    /// The program panicked, or did not end.
    #[display("crashed or hung")]
    Crashed,
}

#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) ending: Ending,
    /// The state of each cluster, such as `DEPLOYMENT_STATE_UNTOUCHED`.
    pub(crate) states: BTreeMap<String, String>,
    /// The objects and hooks that are, or would be, written or deleted.
    pub(crate) changed: BTreeSet<Key>,
    /// The objects that stay although they were to be deleted.
    pub(crate) kept: BTreeSet<Key>,
    /// Whether a preview says that its run succeeds only if it is approved.
    pub(crate) needs_approval: bool,
    /// The reason codes of failures and refusals.
    pub(crate) reasons: BTreeSet<String>,
    /// The messages that explain why the run did not succeed.
    pub(crate) complaints: BTreeSet<String>,
    /// Everything that the user saw.
    pub(crate) output: String,
}

impl Ending {
    /// Returns the meaning of an exit code. A process that a signal ended has none.
    pub(crate) fn of_exit_code(code: Option<i32>) -> Self {
        match code {
            Some(0) => Self::Succeeded,
            Some(1) => Self::Differs,
            Some(2 | 3) => Self::Refused,
            Some(4 | 130) => Self::Failed,
            Some(5) | None => Self::Unknown,
            Some(_) => Self::Crashed,
        }
    }
}

impl Report {
    /// Reads the lines of JSON in an output.
    pub(crate) fn new(ending: Ending, output: String) -> Self {
        let mut report = Self {
            ending,
            states: BTreeMap::new(),
            changed: BTreeSet::new(),
            kept: BTreeSet::new(),
            needs_approval: false,
            reasons: BTreeSet::new(),
            complaints: BTreeSet::new(),
            output: String::new(),
        };

        for line in output.lines() {
            if let Ok(message) = serde_json::from_str(line) {
                report.read("", &message);
            } else if let Some(complaint) = line.strip_prefix("error") {
                report.complaints.insert(complaint.trim_start_matches(": ").to_owned());
            }
        }
        Self { output, ..report }
    }

    /// Reports whether another run holds the deployment's lock.
    pub(crate) fn is_locked_out(&self) -> bool {
        self.ending != Ending::Succeeded && self.reasons.contains("RUN_CONFLICT")
    }

    pub(crate) fn has_state(&self, cluster: &str, state: &str) -> bool {
        self.states.get(cluster).is_some_and(|found| found.ends_with(state))
    }

    /// Collects the claims in a message, which is the value of this field, and in its parts.
    fn read(&mut self, field: &str, message: &Value) {
        match message {
            Value::Array(items) => items.iter().for_each(|item| self.read(field, item)),
            Value::Object(fields) => {
                self.note(field, message);
                fields.iter().for_each(|(field, part)| self.read(field, part));
            }
            Value::String(complaint) if self.is_complaint(field) => {
                self.complaints.insert(complaint.clone());
            }
            _ => {}
        }
    }

    fn is_complaint(&self, field: &str) -> bool {
        match field {
            "error" | "description" => true,
            "searchGaps" => self.ending != Ending::Succeeded,
            _ => false,
        }
    }

    fn note(&mut self, field: &str, message: &Value) {
        let cluster = text(&message["cluster"]);
        if let Some(state) = message["state"].as_str()
            && field == "clusters"
        {
            self.states.insert(cluster.to_owned(), state.to_owned());
        }

        if matches!(field, "error" | "wouldFail" | "kept" | "problem" | "violations") {
            self.reasons.extend(message["reason"].as_str().map(str::to_owned));
            self.complaints.extend(message["message"].as_str().map(str::to_owned));
        }

        self.needs_approval |= message["adoptsIfApproved"] == true;

        let Some(object) = message.get("object") else { return };
        let key = Key {
            cluster: cluster.to_owned(),
            kind: text(&object["kind"]).to_owned(),
            namespace: text(&object["namespace"]).to_owned(),
            name: text(&object["name"]).to_owned(),
        };
        let change = text(&message["change"]);
        let is_change = matches!(change, "CHANGE_CREATED" | "CHANGE_CONFIGURED" | "CHANGE_REMOVED");
        let is_unknown = message["outcome"] == "OUTCOME_INDETERMINATE";

        if message["kept"].is_object() {
            self.kept.insert(key.clone());
        }
        if is_change || is_unknown || field == "deletedData" {
            self.changed.insert(key);
        }
    }
}
