//! The outcome of a play.

use std::fmt;

use crate::{
    history::{History, Request},
    judge::Violation,
    play::Recording,
    report::Report,
};

pub(crate) enum Outcome {
    Passed(Recording),
    Failed(Box<Finding>),
    /// The hunt itself failed, as when a controller did not finish.
    NotJudged(anyhow::Error),
}

/// A history that broke a law.
pub(crate) struct Finding {
    pub(crate) violation: Violation,
    /// The history up to the step that broke the law.
    pub(crate) history: History,
    /// The request of that step, with the flags that its user added on advice.
    pub(crate) request: Option<Request>,
    /// The last report that Switchyard gave.
    pub(crate) report: Option<Report>,
    pub(crate) transcript: String,
}

impl Finding {
    /// Returns a description that is the same for most findings with one cause.
    pub(crate) fn signature(&self) -> String {
        let symptom = self.violation.symptom;
        let mut circumstances = Vec::new();

        circumstances.extend(self.violation.object.as_ref().map(|key| key.kind.clone()));
        if let Some(request) = &self.request {
            circumstances.push(request.operation.to_string());
            circumstances.extend(request.job.environment().map(|_| "project".to_owned()));
            circumstances.extend(request.interface.is_api().then(|| "API".to_owned()));
        }
        format!("{}: {symptom} ({})", symptom.law(), circumstances.join(", "))
    }
}

impl fmt::Display for Finding {
    /// Writes a shell script that ends with the violation as a comment.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Violation { symptom, object, detail } = &self.violation;
        writeln!(formatter, "{}", self.transcript)?;
        writeln!(formatter, "# This breaks the law \"{}\": {symptom}.", symptom.law())?;

        for line in object.iter().map(ToString::to_string).chain(detail.lines().map(String::from)) {
            writeln!(formatter, "#   {line}")?;
        }
        Ok(())
    }
}
