//! No leak: no planted secret appears in any output, log, trace or page.

use std::collections::BTreeSet;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::Value;
use switchyard_tests::harness::objects::text;

use super::{
    Symptom, Violation,
    ledger::{Id, Ledger, declarations},
};
use crate::{
    history::{
        History, Job, Look, View,
        checkout::{Format, Mistake, password_of, passwords_in},
        objects,
    },
    snapshot::Snapshot,
};

/// The secrets of a history.
pub(crate) struct Secrets {
    /// The passwords that occur only in Secrets.
    confined: BTreeSet<String>,
    tokens: Vec<String>,
}

impl Secrets {
    pub(crate) fn new(history: &History, tokens: Vec<String>) -> Self {
        let mut confined = BTreeSet::from_iter(passwords_in(&history.text()));
        confined.extend(passwords_in(&Mistake::MisspelledField.object().to_string()));

        for job in history.jobs() {
            let workloads = job.checkout.objects().filter(|object| objects::is_workload(object));
            for repeated in workloads.flat_map(|workload| passwords_in(&workload.to_string())) {
                confined.remove(&repeated);
            }
        }
        Self { confined, tokens }
    }

    /// Checks a text for the secrets that must never appear.
    pub(crate) fn check(&self, place: &str, output: &str) -> Result<(), Violation> {
        if self.tokens.iter().any(|token| output.contains(token)) {
            return Err(Symptom::SecretShown.with(format!("{place} contains a token")));
        }
        search(place, output, self.confined.iter().cloned())
    }

    /// Checks the output of a command that reads the job's files. A password that a workload
    /// repeats is known to be secret only while a Secret of the job's deployments has it, in these
    /// files or on a cluster.
    pub(crate) fn check_with_files(
        &self,
        job: &Job,
        output: &str,
        snapshot: &Snapshot,
        ledger: &Ledger,
    ) -> Result<(), Violation> {
        self.check("the output", output)?;

        let has_own_password = job.checkout.format != Format::Chart { has_values: false };
        for (id, declared) in declarations(job) {
            let owned = snapshot.values().filter(|object| ledger.owner(object) == Some(&id));
            search("the output", output, owned.filter_map(live_password))?;

            if has_own_password {
                search("the output", output, password_of(&declared).into_iter())?;
            }
        }
        Ok(())
    }

    pub(crate) fn check_look(
        &self,
        look: &Look,
        output: &str,
        snapshot: &Snapshot,
        ledger: &Ledger,
    ) -> Result<(), Violation> {
        let current = ledger.current(&Id::of(&look.job)).unwrap_or_default();
        match look.view {
            View::Diff | View::MarkdownDiff | View::Render => {
                self.check_with_files(&look.job, output, snapshot, ledger)
            }
            View::Manifests | View::Values => {
                self.check("the output", output)?;
                search("the output", output, password_of(current).into_iter())
            }
            View::ManifestsWithSecrets => {
                let declared = declarations(&look.job).into_iter().flat_map(|(_, all)| all);
                let unreadable = declared.filter_map(|object| foreign_password(&look.job, &object));
                let unreadable = unreadable.filter(|password| self.confined.contains(password));
                search("the revision, read by a user of another namespace,", output, unreadable)
            }
            View::Status | View::Drift | View::Report | View::Console => {
                self.check("the output", output)
            }
        }
    }
}

fn live_password(secret: &Value) -> Option<String> {
    let decoded = BASE64_STANDARD.decode(secret["data"]["password"].as_str()?).ok()?;
    passwords_in(&String::from_utf8_lossy(&decoded)).pop()
}

/// Returns the password of a Secret that is not in the job's namespace.
fn foreign_password(job: &Job, object: &Value) -> Option<String> {
    if text(&object["metadata"]["namespace"]) == job.namespace() {
        return None;
    }
    password_of(std::slice::from_ref(object))
}

fn search(
    place: &str,
    output: &str,
    passwords: impl Iterator<Item = String>,
) -> Result<(), Violation> {
    for password in passwords {
        let file = objects::secret_file("", &password);
        let file = text(&file["stringData"]["app.conf"]);
        let forms =
            [password.clone(), BASE64_STANDARD.encode(&password), BASE64_STANDARD.encode(file)];

        if let Some(position) = forms.iter().find_map(|form| output.find(form)) {
            let start = output.floor_char_boundary(position.saturating_sub(100));
            let end = output.ceil_char_boundary(position + 40);
            let excerpt = &output[start..end];
            return Err(Symptom::SecretShown.with(format!("{place} contains {excerpt:?}")));
        }
    }
    Ok(())
}
