//! The outcome of a run, collected from its events.

use std::collections::BTreeMap;

use switchyard_proto::v1::{
    self, ExecuteResponse, RunStarted, RunSummary, StepResult, TargetResult,
    execute_response::Event,
};
use tonic::Status;

/// All events of a run.
#[derive(Debug, Clone, Default)]
pub struct Outcome {
    /// The events in the order of arrival.
    pub events: Vec<ExecuteResponse>,
    /// The steps' results in the order in which the steps ended. The second result of a step that
    /// was rolled back replaces the first.
    pub results: Vec<StepResult>,
    /// The summary, merged if it came in several messages.
    pub summary: RunSummary,
}

impl Outcome {
    /// Adds the next event.
    pub fn take(&mut self, event: ExecuteResponse) {
        match &event.event {
            Some(Event::StepResult(result)) => {
                let is_second = !result.rolled_back.is_empty();
                match self
                    .results
                    .iter_mut()
                    .find(|known| is_second && known.step_id == result.step_id)
                {
                    Some(known) => *known = result.clone(),
                    None => self.results.push(result.clone()),
                }
            }
            Some(Event::Summary(summary)) => {
                let mut rows = std::mem::take(&mut self.summary.rows);
                self.summary = summary.clone();
                rows.append(&mut self.summary.rows);
                self.summary.rows = rows;
            }
            _ => {}
        }
        self.events.push(event);
    }

    /// Checks that the summary is complete.
    pub(crate) fn complete(self) -> Result<Self, Status> {
        if self.summary.complete {
            Ok(self)
        } else {
            Err(Status::data_loss("the stream ended without a complete summary"))
        }
    }

    /// Returns the event `RunStarted`, or `None` if the run did not start.
    pub fn started(&self) -> Option<&RunStarted> {
        self.events.iter().find_map(|event| match &event.event {
            Some(Event::RunStarted(started)) => Some(started),
            _ => None,
        })
    }

    /// Returns the results of single targets, in the order of arrival.
    pub fn targets(&self) -> impl Iterator<Item = &TargetResult> {
        self.events.iter().filter_map(|event| match &event.event {
            Some(Event::TargetResult(result)) => Some(result),
            _ => None,
        })
    }

    /// Returns the result of the component with this name; the first, if several share it.
    pub fn result(&self, component: &str) -> Option<&StepResult> {
        self.results.iter().find(|result| name_of(result) == component)
    }

    /// Returns the result of a component on one cluster, from its own event.
    pub fn target(&self, component: &str, cluster: &str) -> Option<&TargetResult> {
        let step_id = &self.result(component)?.step_id;
        let name = v1::target_result::Target::Cluster(cluster.to_owned());
        self.targets()
            .find(|target| target.step_id == *step_id && target.target.as_ref() == Some(&name))
    }

    /// Returns the outcome of each component, by name. If several share a name, the last to end
    /// counts.
    pub fn outcomes(&self) -> BTreeMap<&str, v1::Outcome> {
        self.results.iter().map(|result| (name_of(result), result.outcome())).collect()
    }

    /// Returns the verdict.
    pub fn verdict(&self) -> v1::Verdict {
        self.summary.verdict()
    }
}

fn name_of(result: &StepResult) -> &str {
    result.component.as_ref().map_or("", |component| component.name.as_str())
}
