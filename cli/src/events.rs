//! Views of the events of a run. Pure.

use std::collections::{BTreeMap, HashMap, HashSet};

use switchyard_proto::v1::{
    self, CancelledBy, DeploymentState, ExecuteResponse, LeftOver, ObjectRef, Outcome, PlanStep, RunStarted,
    RunSummary, StepResult, TargetResult, Verdict, execute_response::Event, target_result::Target,
};

use crate::error::Exit;

#[derive(Clone, Copy)]
pub(crate) struct Events<'a>(pub(crate) &'a [ExecuteResponse]);

/// What people call each step.
#[derive(Debug, Default)]
pub(crate) struct Labels {
    names: HashMap<String, String>,
    has_plan: bool,
}

impl<'a> Events<'a> {
    pub(crate) fn all(self) -> impl DoubleEndedIterator<Item = &'a Event> {
        self.0.iter().filter_map(|response| response.event.as_ref())
    }

    pub(crate) fn started(self) -> Option<&'a RunStarted> {
        self.all().find_map(|event| if let Event::RunStarted(it) = event { Some(it) } else { None })
    }

    /// Returns the takeovers and handovers after which the run went on.
    pub(crate) fn resumptions(self) -> impl Iterator<Item = &'a v1::RunResumed> {
        self.all().filter_map(|event| if let Event::RunResumed(it) = event { Some(it) } else { None })
    }

    pub(crate) fn targets(self) -> impl Iterator<Item = &'a TargetResult> {
        self.all().filter_map(|event| if let Event::TargetResult(it) = event { Some(it) } else { None })
    }

    /// Returns the results of the hooks that are no steps.
    pub(crate) fn recorded_hooks(self) -> impl Iterator<Item = &'a TargetResult> {
        let all = self.all().filter_map(|event| if let Event::RecordedHook(it) = event { Some(it) } else { None });
        all.filter(|it| it.outcome() != Outcome::Unspecified)
    }

    /// Returns the results of steps on their targets and of recorded hooks, but for hooks that did not run.
    pub(crate) fn results(self) -> impl Iterator<Item = &'a TargetResult> {
        self.targets().chain(self.recorded_hooks()).filter(|it| !is_skipped(it))
    }

    pub(crate) fn left_overs(self) -> impl Iterator<Item = &'a LeftOver> {
        self.all().filter_map(|event| if let Event::LeftOver(it) = event { Some(it) } else { None })
    }

    /// Returns the last result of each step, since a rollback gives a second one.
    pub(crate) fn steps(self) -> Vec<&'a StepResult> {
        let results =
            self.all().rev().filter_map(|event| if let Event::StepResult(it) = event { Some(it) } else { None });
        let mut seen = HashSet::new();
        let mut last: Vec<_> = results.filter(|result| seen.insert(&result.step_id)).collect();
        last.reverse();
        last
    }

    /// Reports whether the steps come from a design. Those of manifests have an id with their kind, such as `Service/shop/web`.
    pub(crate) fn is_of_design(self) -> bool {
        self.all().any(|event| match event {
            Event::StepResult(StepResult { step_id, component: Some(it), .. }) => {
                it.model != crate::args::DIRECT || !(step_id.contains(&it.kind) && step_id.contains('/'))
            }
            _ => false,
        })
    }

    /// Returns the last message of the summary, which has the verdict.
    pub(crate) fn summary(self) -> Option<&'a RunSummary> {
        self.all().next_back().and_then(|event| if let Event::Summary(it) = event { Some(it) } else { None })
    }

    /// Returns the exit code of a run that deploys or undeploys.
    pub(crate) fn exit(self, is_interrupted: bool) -> Exit {
        let Some(summary) = self.summary().filter(|summary| summary.complete) else { return Exit::Indeterminate };
        let outcomes = || self.results().map(TargetResult::outcome).chain(self.left_overs().map(LeftOver::outcome));
        match summary.verdict() {
            Verdict::Succeeded => Exit::Done,
            _ if is_interrupted && summary.cancelled_by() == CancelledBy::Caller => Exit::Interrupted,
            // It comes first, since only this code tells a script that the state of a cluster is not known.
            _ if outcomes().any(|outcome| outcome == Outcome::Indeterminate) => Exit::Indeterminate,
            _ => Exit::Failed,
        }
    }
}

impl Labels {
    pub(crate) fn new(steps: &[PlanStep]) -> Self {
        let label = |step: &PlanStep| {
            let component = step.component.clone().unwrap_or_default();
            match &step.object {
                Some(it) if it.name == component.name || component.name.is_empty() => {
                    label(&it.kind, &it.namespace, &it.name)
                }
                Some(it) => format!("{} ({})", label(&it.kind, &it.namespace, &it.name), component.name),
                None => label(&component.kind, "", &component.name),
            }
        };
        Self { names: steps.iter().map(|step| (step.id.clone(), label(step))).collect(), has_plan: !steps.is_empty() }
    }

    pub(crate) fn with(mut self, events: Events<'_>) -> Self {
        events.all().for_each(|event| self.learn(event));
        self
    }

    /// Takes names from an event, for a run whose plan is not at hand.
    pub(crate) fn learn(&mut self, event: &Event) {
        match event {
            Event::StepStarted(v1::StepStarted { step_id, component: name })
            | Event::StepResult(StepResult { step_id, component: Some(v1::Component { name, .. }), .. })
                if !self.names.contains_key(step_id) =>
            {
                self.names.insert(step_id.clone(), name.clone());
            }
            Event::RecordedHook(TargetResult { step_id, object: Some(object), .. }) if !object.name.is_empty() => {
                self.names.entry(step_id.clone()).or_insert_with(|| object_label(Some(object)));
            }
            Event::TargetResult(TargetResult { step_id, object: Some(object), .. }) if !self.has_plan => {
                self.names.insert(step_id.clone(), object_label(Some(object)));
            }
            _ => {}
        }
    }

    pub(crate) fn of<'a>(&'a self, step_id: &'a str) -> &'a str {
        self.names.get(step_id).map_or(step_id, String::as_str)
    }
}

/// Returns the event at which a hook ran; `None` for other steps.
pub(crate) fn hook_event(result: &TargetResult) -> Option<&str> {
    result.hook.as_ref().map(|hook| hook.event.as_str()).filter(|event| !event.is_empty())
}

/// Reports whether the result is that of a hook whose event has not come.
pub(crate) fn is_skipped(result: &TargetResult) -> bool {
    result.hook.is_some() && hook_event(result).is_none() && result.outcome() == Outcome::Succeeded
}

/// Returns the words for a state; `None` for a dry run, and for a run of an executor that reports no state.
pub(crate) fn state_name(state: DeploymentState) -> Option<&'static str> {
    Some(match state {
        DeploymentState::Unspecified => return None,
        DeploymentState::Deployed => "deployed",
        DeploymentState::Undeployed => "undeployed",
        DeploymentState::Untouched => "untouched",
        DeploymentState::RolledBack => "rolled back",
        DeploymentState::PartlyChanged => "partly changed",
        DeploymentState::Unknown => "state unknown",
    })
}

/// Returns how a run has ended: whether it has succeeded and, if not, in what state it has left the design.
pub(crate) fn ending(verdict: Verdict, state: DeploymentState) -> String {
    match (verdict, state_name(state)) {
        (Verdict::Succeeded, _) => "succeeded".into(),
        (Verdict::Cancelled, Some(state)) => format!("cancelled, {state}"),
        (Verdict::Partial | Verdict::Failed, Some(state)) => format!("failed, {state}"),
        (Verdict::Cancelled, None) => "cancelled".into(),
        (Verdict::Partial, None) => "partial".into(),
        (Verdict::Failed, None) => "failed".into(),
        (Verdict::Unspecified, _) => "unknown verdict".into(),
    }
}

/// Returns the clusters of a run by their states, if it has several and has not succeeded.
pub(crate) fn clusters_by_state(summary: &RunSummary) -> BTreeMap<&'static str, Vec<&str>> {
    let mut by_state = BTreeMap::<_, Vec<_>>::new();
    if summary.clusters.len() > 1 && summary.verdict() != Verdict::Succeeded {
        for it in &summary.clusters {
            by_state.entry(state_name(it.state()).unwrap_or("state unknown")).or_default().push(it.cluster.as_str());
        }
    }
    by_state
}

/// Returns what people call a deployment.
pub(crate) fn with_instance(name: &str, instance: &str) -> String {
    if instance.is_empty() { name.to_owned() } else { format!("{name} ({instance})") }
}

pub(crate) fn object_label(object: Option<&ObjectRef>) -> String {
    object.map(|it| label(&it.kind, &it.namespace, &it.name)).unwrap_or_default()
}

fn label(kind: &str, namespace: &str, name: &str) -> String {
    format!("{kind} {namespace}{}{name}", if namespace.is_empty() { "" } else { "/" }).trim().to_owned()
}

/// Returns the name of the cluster, or the address of the adapter.
pub(crate) fn target_name(result: &TargetResult) -> &str {
    match &result.target {
        Some(Target::Cluster(name) | Target::AdapterAddress(name)) => name,
        None => "",
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn response(event: Event) -> ExecuteResponse {
        ExecuteResponse { event: Some(event), ..ExecuteResponse::default() }
    }

    #[test]
    fn exit_code_tells_failed_from_unknown_and_interrupted() {
        for (outcome, verdict, by, is_interrupted, expected) in [
            (Outcome::Succeeded, Verdict::Succeeded, CancelledBy::Caller, true, Exit::Done),
            (Outcome::Failed, Verdict::Partial, CancelledBy::Unspecified, false, Exit::Failed),
            (Outcome::Indeterminate, Verdict::Failed, CancelledBy::Unspecified, false, Exit::Indeterminate),
            (Outcome::Succeeded, Verdict::Cancelled, CancelledBy::Caller, true, Exit::Interrupted),
            (Outcome::Succeeded, Verdict::Cancelled, CancelledBy::Caller, false, Exit::Failed),
        ] {
            let summary = RunSummary {
                verdict: verdict.into(),
                cancelled_by: by.into(),
                complete: true,
                ..RunSummary::default()
            };
            let target = TargetResult { outcome: outcome.into(), ..TargetResult::default() };
            let events = [Event::TargetResult(target), Event::Summary(summary)].map(response);
            assert_eq!(Events(&events).exit(is_interrupted), expected, "{outcome:?} {verdict:?}");
            assert_eq!(Events(&events[..1]).exit(is_interrupted), Exit::Indeterminate);
        }
    }
}
