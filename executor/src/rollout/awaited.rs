//! What a run in progress waits for, in one line for its cluster.

use std::collections::{BTreeMap, HashMap};

use switchyard_proto::v1::{self, execute_response::Event};

#[derive(Default)]
pub(crate) struct WaitReasons {
    /// The name of each step that has started, by its id.
    names: HashMap<String, String>,
    /// What each slow step waits for, by its id.
    reasons: BTreeMap<String, String>,
}

impl WaitReasons {
    /// Takes the next event of the run.
    pub(crate) fn take(&mut self, event: &Event) {
        match event {
            Event::StepStarted(started) => {
                self.names.insert(started.step_id.clone(), started.component.clone());
            }
            Event::StepProgress(progress) => {
                self.reasons.insert(progress.step_id.clone(), progress.waiting_for.clone());
            }
            // The event without an outcome says that the hook has begun.
            Event::RecordedHook(hook) if hook.outcome() == v1::Outcome::Unspecified => {
                self.names.extend(
                    hook.object.as_ref().map(|object| (hook.step_id.clone(), object.name.clone())),
                );
                self.reasons.insert(hook.step_id.clone(), "the hook to complete".into());
            }
            Event::TargetResult(v1::TargetResult { step_id, .. })
            | Event::RecordedHook(v1::TargetResult { step_id, .. })
            | Event::NoLongerReady(v1::TargetResult { step_id, .. })
            | Event::StepResult(v1::StepResult { step_id, .. }) => {
                self.reasons.remove(step_id);
            }
            Event::RunResumed(_) | Event::Summary(_) => self.reasons.clear(),
            Event::RunStarted(_) | Event::ContainerOutput(_) | Event::LeftOver(_) => {}
        }
    }

    /// Returns what one step waits for, and counts the others; empty if no step is slow.
    pub(crate) fn line(&self) -> String {
        let Some((step_id, reason)) = self.reasons.first_key_value() else { return String::new() };
        let name = self.names.get(step_id).filter(|name| !name.is_empty()).unwrap_or(step_id);
        match self.reasons.len() - 1 {
            0 => format!("{name} is waiting for {reason}"),
            others => format!("{name} is waiting for {reason} (and {others} more)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_names_only_steps_that_still_wait() {
        let slow = |id: &str| v1::StepProgress {
            step_id: id.into(),
            waiting_for: "a pod".into(),
            ..Default::default()
        };
        let result = |id: &str| v1::TargetResult { step_id: id.into(), ..Default::default() };
        let object = v1::ObjectRef { name: "smoke".into(), ..Default::default() };
        let mut awaited = WaitReasons::default();
        for (event, wanted) in [
            (
                Event::StepStarted(v1::StepStarted { step_id: "1".into(), component: "db".into() }),
                "",
            ),
            (Event::StepProgress(slow("1")), "db is waiting for a pod"),
            (Event::StepProgress(slow("2")), "db is waiting for a pod (and 1 more)"),
            (Event::TargetResult(result("1")), "2 is waiting for a pod"),
            (Event::RunResumed(v1::RunResumed::default()), ""),
            (
                Event::RecordedHook(v1::TargetResult { object: Some(object), ..result("3") }),
                "smoke is waiting for the hook to complete",
            ),
            (
                Event::RecordedHook(v1::TargetResult {
                    outcome: v1::Outcome::Succeeded.into(),
                    ..result("3")
                }),
                "",
            ),
        ] {
            awaited.take(&event);
            assert_eq!(awaited.line(), wanted, "after {event:?}");
        }
    }
}
