//! Counts the outcomes of plays, keeps their failures in files, and prints the summary.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use anyhow::Context as _;

use crate::{
    finding::{Finding, Outcome},
    judge::Law,
    known,
};

pub(crate) struct Tally {
    /// The folder for the files of failures.
    folder: PathBuf,
    histories: usize,
    disturbances: usize,
    not_judged: usize,
    failures: BTreeMap<Law, usize>,
    known_failures: BTreeMap<Law, usize>,
    known_faults: BTreeMap<&'static str, usize>,
    /// The first new failure of each signature, with the name of its history.
    examples: BTreeMap<String, (String, Finding)>,
}

impl Tally {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self {
            folder,
            histories: 0,
            disturbances: 0,
            not_judged: 0,
            failures: BTreeMap::new(),
            known_failures: BTreeMap::new(),
            known_faults: known::FAULTS.iter().map(|fault| (fault.description, 0)).collect(),
            examples: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, name: String, outcome: Outcome) -> anyhow::Result<()> {
        self.histories += 1;
        match outcome {
            Outcome::Passed(recording) => self.disturbances += recording.disturbances,
            Outcome::Failed(finding) => self.add_finding(name, *finding)?,
            Outcome::NotJudged(error) => {
                self.not_judged += 1;
                let path = write(&self.folder, &format!("{name}.txt"), &format!("{error:?}"))?;
                println!("{name} could not be judged: see {}", path.display());
            }
        }
        Ok(())
    }

    fn add_finding(&mut self, name: String, finding: Finding) -> anyhow::Result<()> {
        let law = finding.violation.symptom.law();
        if let Some(fault) = known::explanation(&finding) {
            *self.known_failures.entry(law).or_default() += 1;
            *self.known_faults.entry(fault.description).or_default() += 1;
            save(&self.folder.join("known"), &name, &finding)?;
            return Ok(());
        }

        *self.failures.entry(law).or_default() += 1;
        self.save(&name, &finding)?;
        println!("{name} failed: {}", finding.signature());

        self.examples.entry(finding.signature()).or_insert((name, finding));
        Ok(())
    }

    /// Writes the files of a failure, and returns the path of its history.
    pub(crate) fn save(&self, name: &str, finding: &Finding) -> anyhow::Result<PathBuf> {
        save(&self.folder, name, finding)
    }

    /// Returns one new failure for each signature, with the name of its history.
    pub(crate) fn take_examples(&mut self) -> Vec<(String, Finding)> {
        std::mem::take(&mut self.examples).into_values().collect()
    }

    pub(crate) fn is_clean(&self) -> bool {
        self.failures.is_empty() && self.not_judged == 0
    }

    pub(crate) fn progress(&self) -> String {
        let failures: usize = self.failures.values().sum();
        let known: usize = self.known_failures.values().sum();
        format!("histories: {}, new failures: {failures}, known failures: {known}", self.histories)
    }

    pub(crate) fn print_summary(&self) {
        println!("\nHistories played: {}", self.histories);
        println!("Disturbances in passing histories: {}", self.disturbances);
        if self.not_judged > 0 {
            println!("Histories that could not be judged: {}", self.not_judged);
        }

        println!("\n{:<15}{:>14}{:>16}", "LAW", "NEW FAILURES", "KNOWN FAILURES");
        for law in Law::ALL {
            let new = self.failures.get(&law).unwrap_or(&0);
            let known = self.known_failures.get(&law).unwrap_or(&0);
            println!("{:<15}{new:>14}{known:>16}", law.to_string());
        }

        if !self.known_faults.is_empty() {
            println!("\nFAILURES  KNOWN FAULT");
        }
        for (description, count) in &self.known_faults {
            println!("{count:>8}  {description}");
        }
    }
}

fn save(folder: &Path, name: &str, finding: &Finding) -> anyhow::Result<PathBuf> {
    write(folder, &format!("{name}.sh"), &finding.to_string())?;
    if let Some(report) = &finding.report {
        write(folder, &format!("{name}.out"), &report.output)?;
    }
    write(folder, &format!("{name}.json"), &finding.history.text())
}

fn write(folder: &Path, name: &str, text: &str) -> anyhow::Result<PathBuf> {
    let path = folder.join(name);
    fs::create_dir_all(folder)
        .and_then(|()| fs::write(&path, text))
        .with_context(|| format!("failed to write {}", path.display()))?;
    Ok(path)
}
