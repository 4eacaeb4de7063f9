//! The events of a run, sorted by component.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use switchyard_proto::v1::{
    ExecuteResponse, Failure, LeftOver, ObjectRef, Outcome, PlanStep, Readiness, RunStarted, RunSummary, Standing,
    StepResult, TargetResult, execute_response::Event,
};

use crate::{
    events::{is_skipped, target_name},
    picture::Label,
};

/// The colour of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tone {
    Good,
    Bad,
    Warn,
    Info,
    Idle,
}

/// How something ended, as the page says it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct State {
    pub(super) tone: Tone,
    pub(super) text: &'static str,
}

impl State {
    pub(super) const DIFFERS: Self = Self::new("differs", Tone::Warn);
    pub(super) const NOT_READY: Self = Self::new("not ready", Tone::Warn);
    pub(super) const NO_RESULT: Self = Self::new("no result", Tone::Idle);

    pub(super) const fn new(text: &'static str, tone: Tone) -> Self {
        Self { tone, text }
    }

    pub(super) fn of(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Succeeded => Self::new("succeeded", Tone::Good),
            Outcome::Failed => Self::new("failed", Tone::Bad),
            Outcome::Indeterminate => Self::new("indeterminate", Tone::Warn),
            Outcome::RolledBack => Self::new("rolled back", Tone::Info),
            Outcome::Withheld => Self::new("withheld", Tone::Idle),
            Outcome::Cancelled => Self::new("cancelled", Tone::Idle),
            Outcome::Unspecified => Self::NO_RESULT,
        }
    }

    /// A comparison reports a difference as a failure, and a write succeeds whether or not its object becomes ready.
    pub(super) fn of_target(result: &TargetResult) -> Self {
        match (result.outcome(), result.readiness()) {
            _ if result.error.as_ref().is_some_and(|it| it.reason == "NOT_AS_ASKED") => Self::DIFFERS,
            _ if is_skipped(result) => Self::new("not run", Tone::Idle),
            (Outcome::Succeeded, Readiness::Progressing | Readiness::Stalled) => Self::NOT_READY,
            (Outcome::Succeeded, _) if result.standing() == Standing::AsAsked => Self::new("as planned", Tone::Good),
            (outcome, _) => Self::of(outcome),
        }
    }

    /// Returns the CSS class.
    pub(super) fn class(&self) -> &'static str {
        match self.tone {
            Tone::Good => "good",
            Tone::Bad => "bad",
            Tone::Warn => "warn",
            Tone::Info => "info",
            Tone::Idle => "idle",
        }
    }

    /// Returns a sign for where there is no room for the text, so that colour is not the only hint.
    pub(super) fn sign(&self) -> char {
        match self.tone {
            Tone::Good => '✓',
            Tone::Bad => '✕',
            Tone::Warn => '!',
            Tone::Info => '↶',
            Tone::Idle => '–',
        }
    }
}

/// A step on one target.
pub(super) struct Unit<'a> {
    pub(super) result: &'a TargetResult,
    /// Time from the first event to the result, if that is known.
    pub(super) ended: Option<Duration>,
}

pub(super) struct Component<'a> {
    pub(super) id: &'a str,
    pub(super) label: Label,
    pub(super) state: State,
    pub(super) is_critical: bool,
    /// The last result: that of a rollback replaces the first.
    pub(super) result: Option<&'a StepResult>,
    pub(super) because: &'a str,
    /// By the name of the target.
    pub(super) units: BTreeMap<&'a str, Unit<'a>>,
}

#[derive(Default)]
pub(super) struct Run<'a> {
    pub(super) started: RunStarted,
    /// Time of the first event, since 1970.
    pub(super) began: Option<Duration>,
    /// Time from the first event to the last.
    pub(super) length: Duration,
    /// The steps of the plan come first, in its order.
    pub(super) components: Vec<Component<'a>>,
    pub(super) left_overs: Vec<&'a LeftOver>,
    /// The last part of the summary.
    pub(super) summary: Option<&'a RunSummary>,
    /// Warnings about the run as a whole.
    pub(super) warnings: Vec<&'a String>,
    /// For each executor that took the run over, the time from the first event, if that is known.
    pub(super) resumptions: Vec<Option<Duration>>,
    positions: HashMap<&'a str, usize>,
}

impl<'a> Run<'a> {
    pub(super) fn read(steps: &'a [PlanStep], events: &'a [ExecuteResponse]) -> Self {
        let mut run = Self { began: events.iter().find_map(time), ..Self::default() };
        for step in steps {
            run.add(&step.id, Label::of_step(step));
        }
        for event in events {
            let at = time(event).zip(run.began).map(|(time, began)| time.saturating_sub(began));
            run.length = run.length.max(at.unwrap_or_default());
            if let Some(event) = &event.event {
                run.record(event, at);
            }
        }
        for (ix, component) in run.components.iter_mut().enumerate() {
            component.settle(ix < steps.len());
        }
        run
    }

    fn record(&mut self, event: &'a Event, at: Option<Duration>) {
        match event {
            Event::RunStarted(started) => {
                self.started = started.clone();
                self.warnings.extend(&started.warnings);
            }
            Event::StepStarted(started) => _ = self.component(&started.step_id, &started.component),
            Event::RunResumed(resumed) => {
                self.resumptions.push(at);
                self.warnings.extend(&resumed.warnings);
            }
            Event::StepProgress(_) => {}
            Event::TargetResult(result) | Event::RecordedHook(result) => {
                self.component(&result.step_id, "").units.insert(target_name(result), Unit { result, ended: at });
            }
            Event::StepResult(result) => {
                let component = self.component(&result.step_id, "");
                component.result = Some(result);
                component.state = State::of(result.outcome());
                // The events of the targets are complete, and these copies may not be.
                for result in &result.targets {
                    component.units.entry(target_name(result)).or_insert(Unit { result, ended: None });
                }
            }
            Event::LeftOver(left_over) => self.left_overs.push(left_over),
            Event::Summary(summary) => {
                for row in &summary.rows {
                    let component = self.component(&row.step_id, &row.component);
                    (component.state, component.because) = (State::of(row.outcome()), &row.because);
                }
                for id in &summary.critical_path {
                    self.component(id, "").is_critical = true;
                }
                self.warnings.extend(&summary.warnings);
                self.summary = self.summary.or(summary.complete.then_some(summary));
            }
        }
    }

    fn add(&mut self, id: &'a str, label: Label) -> usize {
        let (ix, state, units) = (self.components.len(), State::NO_RESULT, BTreeMap::new());
        self.components.push(Component { id, label, state, is_critical: false, result: None, because: "", units });
        self.positions.insert(id, ix);
        ix
    }

    fn component(&mut self, id: &'a str, name: &str) -> &mut Component<'a> {
        let name = if name.is_empty() { id } else { name };
        let ix = self.position(id).unwrap_or_else(|| self.add(id, Label::new("", "", name)));
        &mut self.components[ix]
    }

    pub(super) fn position(&self, id: &str) -> Option<usize> {
        self.positions.get(id).copied()
    }

    /// Takes a reference because templates pass their arguments that way.
    pub(super) fn label(&self, component: &usize) -> &Label {
        &self.components[*component].label
    }

    pub(super) fn changes_nothing(&self) -> bool {
        self.started.dry_run || self.started.comparison
    }

    /// Merges what is equal on several targets, and names the targets of each.
    pub(super) fn merged<'t, T: Ord>(&self, items: impl IntoIterator<Item = (T, &'t str)>) -> Vec<(T, String)> {
        let mut targets = BTreeMap::<T, Vec<&str>>::new();
        for (item, target) in items {
            targets.entry(item).or_default().push(target);
        }
        let clusters = &self.started.clusters;
        let named = |mut names: Vec<&str>| {
            names.sort_unstable();
            names.dedup();
            let is_all = names.len() == clusters.len()
                && clusters.iter().all(|it| names.binary_search(&it.name.as_str()).is_ok());
            if is_all && names.len() > 3 { format!("all {} clusters", names.len()) } else { names.join(", ") }
        };
        targets.into_iter().map(|(item, names)| (item, named(names))).collect()
    }
}

impl Component<'_> {
    /// Refines label and state by the results on the targets.
    fn settle(&mut self, is_planned: bool) {
        // Only the cluster knows whether a custom kind has a namespace.
        if let Some(object) = self.units.values().find_map(|unit| unit.result.object.as_ref()) {
            self.label = label(object);
        } else if let Some(result) = self.result.filter(|_| !is_planned) {
            self.label = Label::of_component(self.id, result.component.as_ref());
        }
        let states = || self.units.values().map(|unit| State::of_target(unit.result));
        // A recorded hook has no result as a step.
        let hooks = self.units.values().filter(|unit| unit.result.hook.is_some());
        let of_hook = hooks.map(|unit| State::of_target(unit.result)).min_by_key(|it| (it.tone == Tone::Good, it.tone));
        if let Some(state) = of_hook.filter(|_| [State::NO_RESULT, State::of(Outcome::Succeeded)].contains(&self.state))
        {
            let has_run = states().any(|it| it.tone == Tone::Good) && state.tone == Tone::Idle;
            self.state = if has_run { State::of(Outcome::Succeeded) } else { state };
        } else if self.state == State::of(Outcome::Succeeded) {
            self.state =
                states().filter(|it| it.tone == Tone::Good || *it == State::NOT_READY).max().unwrap_or(self.state);
        } else if states().any(|it| it == State::DIFFERS) && states().all(|it| it.tone != Tone::Bad) {
            self.state = State::DIFFERS;
        }
    }
}

fn time(event: &ExecuteResponse) -> Option<Duration> {
    let time = event.time?;
    Duration::try_from(prost_types::Duration { seconds: time.seconds, nanos: time.nanos }).ok()
}

pub(super) fn label(object: &ObjectRef) -> Label {
    Label::new(&object.kind, &object.namespace, &object.name)
}

pub(super) fn explained(error: Option<&Failure>) -> String {
    error.map(|it| format!("{}: {}", it.reason, it.message)).unwrap_or_default()
}
