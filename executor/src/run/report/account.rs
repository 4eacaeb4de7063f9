//! The account of one run: records what happens, and writes it to the journal as messages of the contract.

mod resumed;
mod rolled_back;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use prost::Message;
use switchyard_proto::v1::{self, execute_response::Event, step_progress, target_result};
use tokio::time::Instant;
use tracing::Span;

pub(crate) use self::resumed::{conclude, recorder};
use self::rolled_back::RolledBack;
use super::{
    briefly, duration, failure, field_diff, kept_object, missing, named, object, outcome_name, prerequisite,
    same_object, standing_name,
    summary::{self, About, Counts, Ended, LeftOvers},
    telemetry::{self, Roots},
};
use crate::{
    actions::{Checked, Done, Fate, LeftOver, Need, Needs, Observed, Ready, Search},
    kubernetes::objects::lease::Inventory,
    plan::{
        Plan,
        outcome::UnitOutcome,
        target::{ClusterIx, StepIx, Steps, Target},
    },
    policy::{
        deletion::Kept,
        responses::failure::{Failure, Reason},
        resume::{Checkpoint, Earlier, Recorder, checkpoint},
    },
    run::{
        journal::{
            Journal,
            fit::{MAX_EVENT, repeated},
        },
        schedule::{Ending, Hold},
    },
    telemetry::{attributes, metrics},
};

/// Maximum size of all `StepProgress` events of a run, in bytes.
const MAX_PROGRESS_BYTES: usize = 4 * 1024 * 1024;

/// Ids of a run.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) run_id: String,
    pub(crate) trace_id: String,
}

/// Result of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Finished {
    pub(crate) verdict: v1::Verdict,
    /// Number of steps by outcome.
    pub(crate) counts: Counts,
    pub(crate) cancelled_by: v1::CancelledBy,
    pub(crate) elapsed: Duration,
}

/// Result of a run, as known before its summary.
#[derive(Clone, Debug)]
pub(crate) struct RunEnding {
    pub(crate) verdict: v1::Verdict,
    /// Whether nothing of the design can be left besides the plan's own objects.
    pub(crate) none_left: bool,
    /// What the Leases should record, by the names of their clusters.
    pub(crate) inventories: BTreeMap<String, Inventory>,
}

/// Result of a unit that was attempted.
pub(crate) struct UnitEnd {
    /// Number of write requests sent.
    pub(crate) sent: u32,
    pub(crate) elapsed: Duration,
    pub(crate) warnings: Vec<String>,
    /// Objects found on each cluster after the last attempt.
    pub(crate) checked: Vec<Checked>,
    /// Result of the last attempt.
    pub(crate) last: Option<Result<Done, Failure>>,
    /// Observed state, in a dry run or a comparison.
    pub(crate) observed: Option<Box<Observed>>,
    pub(crate) kept: Option<Box<Kept>>,
}

/// A wait of a unit.
pub(crate) struct Waiting {
    pub(crate) text: String,
    pub(crate) readiness: v1::Readiness,
    pub(crate) attempts: u32,
}

/// Origin and reason of a run's cancellation.
#[derive(Debug)]
struct Stopped {
    by: v1::CancelledBy,
    reason: String,
    /// Whether a retry makes sense. It does not if the caller cancelled the run (case 368).
    is_retryable: bool,
}

impl Stopped {
    /// Returns the failure for steps that were not attempted.
    fn failure(&self) -> Failure {
        let text = format!("not attempted: {}", self.reason);
        Failure { retryable: self.is_retryable, ..Failure::new(Reason::Cancelled, text) }
    }

    /// Sets `retryable` of a failure that the cancellation caused.
    fn mark(&self, failure: &mut Failure) {
        if failure.reason == Reason::Cancelled {
            failure.retryable = self.is_retryable;
        }
    }
}

/// A step that has begun and not ended yet.
struct Open {
    began: Instant,
    span: Span,
    /// Results by cluster. The result of an adapter has no cluster, and so comes before those of the clusters it acted on.
    targets: Vec<(Option<ClusterIx>, v1::TargetResult)>,
    needs: Needs,
    /// Size of the diffs of its targets so far, in bytes.
    diff_bytes: usize,
}

impl Open {
    /// Keeps a result for that of the step.
    fn keep(&mut self, at: Option<ClusterIx>, result: &v1::TargetResult) {
        let mut copy = v1::TargetResult { altered: Vec::new(), ..result.clone() };
        self.diff_bytes += copy.diff.iter().map(Message::encoded_len).sum::<usize>();
        // What cannot fit into the step's result need not be held until then.
        if self.diff_bytes > MAX_EVENT {
            copy.diff_left_out += std::mem::take(&mut copy.diff).len() as u32;
        }
        self.targets.push((at, copy));
    }
}

/// The state of a run, as reported so far.
pub(crate) struct Account {
    plan: Arc<Plan>,
    identity: Identity,
    journal: Arc<Journal>,
    pub(crate) earlier: Arc<Earlier>,
    pub(crate) recorder: Recorder,
    began: Instant,
    /// How long the run had lasted when this owner began.
    before: Duration,
    /// Why the run is ended instead of continued.
    lost: Option<String>,
    /// Whether the verdict is FAILED whatever was done.
    gives_up: bool,
    /// Whether a unit that was cancelled is indeterminate, because an earlier owner may have written it.
    has_doubted: bool,
    /// Left-overs that have been reported, by cluster and uid; only in a run with earlier owners.
    reported: HashSet<(String, String)>,
    open: HashMap<StepIx, Open>,
    ended: Steps<Option<Ended>>,
    /// Failures of steps, for the results of those that are withheld because of them.
    failures: HashMap<StepIx, Failure>,
    /// Spans of the same steps.
    roots: Roots,
    /// The step that wrote each object first, by target and uid of the object.
    met: HashMap<(Target, String), StepIx>,
    /// `None` unless the run was cancelled.
    stopped: Option<Stopped>,
    /// Size of all `StepProgress` events so far, in bytes.
    progress_bytes: usize,
    left_overs: LeftOvers,
    /// Whether left-overs were searched for.
    is_searched: bool,
    inventories: BTreeMap<String, Inventory>,
    /// Comparison: number of targets by standing.
    standings: BTreeMap<&'static str, u32>,
    rolled_back: RolledBack,
}

impl Account {
    /// Creates the account of a run that begins or continues now.
    pub(crate) fn new(
        plan: Arc<Plan>,
        identity: Identity,
        journal: Arc<Journal>,
        earlier: Arc<Earlier>,
        recorder: Recorder,
    ) -> Self {
        Self {
            before: resumed::age(&earlier),
            earlier,
            recorder,
            lost: None,
            gives_up: false,
            has_doubted: false,
            reported: HashSet::new(),
            ended: plan.steps.iter().map(|_| None).collect(),
            plan,
            identity,
            journal,
            began: Instant::now(),
            open: HashMap::new(),
            failures: HashMap::new(),
            roots: Roots::default(),
            met: HashMap::new(),
            stopped: None,
            left_overs: LeftOvers::default(),
            is_searched: false,
            inventories: BTreeMap::new(),
            standings: BTreeMap::new(),
            progress_bytes: 0,
            rolled_back: RolledBack::default(),
        }
    }

    /// Records that work on a step begins, if it has not begun yet. Returns the step's span.
    pub(crate) fn began(&mut self, step: StepIx) -> Span {
        let Self { open, plan, journal, .. } = self;
        let open = open.entry(step).or_insert_with(|| {
            let step = &plan.steps[step];
            journal.append(Event::StepStarted(v1::StepStarted {
                step_id: step.id.clone(),
                component: step.component.name.clone(),
            }));
            Open {
                began: Instant::now(),
                span: telemetry::span_of(step),
                targets: Vec::new(),
                needs: Vec::new(),
                diff_bytes: 0,
            }
        });
        open.span.clone()
    }

    /// Records results for the charts that a step needs.
    pub(crate) fn needed(&mut self, step: StepIx, target: Target, needs: Needs) {
        if !needs.is_empty() {
            self.recorder.note(|| {
                let results = needs.iter().map(|need| prerequisite(&self.plan, step, need)).collect();
                Checkpoint::Charts(checkpoint::Charts { unit: checkpoint::Unit::new(step, target), results })
            });
        }
        self.opened(step).needs.extend(needs);
    }

    /// Reports that a unit waits for something, unless [`MAX_PROGRESS_BYTES`] is exceeded.
    pub(crate) fn waits(&mut self, step: StepIx, target: Target, waiting: &Waiting) {
        if self.progress_bytes > MAX_PROGRESS_BYTES {
            return;
        }
        let target = match named(&self.plan, target) {
            target_result::Target::Cluster(name) => step_progress::Target::Cluster(name),
            target_result::Target::AdapterAddress(address) => step_progress::Target::AdapterAddress(address),
        };
        let progress = v1::StepProgress {
            step_id: self.plan.steps[step].id.clone(),
            target: Some(target),
            waiting_for: repeated(&waiting.text),
            readiness: waiting.readiness.into(),
            attempts: waiting.attempts,
        };
        self.progress_bytes += progress.encoded_len();
        self.journal.append(Event::StepProgress(progress));
    }

    /// Records that the run was cancelled. Only the first cancellation counts.
    pub(crate) fn stopped(&mut self, by: v1::CancelledBy, reason: String) {
        self.recorder.note(|| {
            let (after, by_first_owner) = (self.journal.appended(), !self.earlier.is_resumed);
            Checkpoint::Stopped(checkpoint::Stopped { by: by.into(), reason: reason.clone(), after, by_first_owner })
        });
        self.stop(by, reason);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.is_some()
    }

    fn stop(&mut self, by: v1::CancelledBy, reason: String) {
        tracing::info!(
            { attributes::RUN_ID } = self.identity.run_id,
            by = by.as_str_name(),
            reason,
            "stopping the run"
        );
        self.stopped.get_or_insert(Stopped { by, reason, is_retryable: by != v1::CancelledBy::Caller });
    }

    /// Records that the run stops because a step did not succeed (L9).
    pub(crate) fn stopped_by(&mut self, failed: StepIx) {
        let why = self.failures.get(&failed);
        let is_retryable = why.is_some_and(|why| why.retryable);
        let reason = format!("component {} {}", repeated(&self.plan.steps[failed].component.name), did_not(why));
        self.stop(v1::CancelledBy::Failure, reason);
        if let Some(stopped) = &mut self.stopped {
            stopped.is_retryable = is_retryable;
        }
    }

    /// Logs that the run no longer waits for work in flight.
    pub(crate) fn abandoned(&self) {
        tracing::warn!({ attributes::RUN_ID } = self.identity.run_id, "no longer waiting for work in flight");
    }

    /// Records the result of a unit. `unit` is `None` if it was never attempted.
    pub(crate) fn unit_ended(&mut self, step: StepIx, target: Target, outcome: UnitOutcome, unit: Option<UnitEnd>) {
        let mut result = v1::TargetResult {
            step_id: self.plan.steps[step].id.clone(),
            target: Some(named(&self.plan, target)),
            outcome: v1::Outcome::from(outcome).into(),
            ..Default::default()
        };
        let mut checked = Vec::new();
        match unit {
            None if let Some(why) = self.doubt_about(step, target) => {
                result.outcome = v1::Outcome::Indeterminate.into();
                result.error = Some(failure(&why));
                self.has_doubted = true;
                self.failed(step, why);
            }
            None => result.error = self.stopped.as_ref().map(|stopped| failure(&stopped.failure())),
            Some(UnitEnd { sent, elapsed, warnings, checked: seen, last, observed, kept }) => {
                result.kept = kept.map(|kept| self.kept(&kept));
                checked.extend(seen.into_iter().map(|seen| (seen.cluster, self.checked(&result.step_id, seen))));
                result.attempts = sent;
                result.elapsed = duration(elapsed);
                result.warnings = warnings;
                match last {
                    Some(Ok(done)) => {
                        if outcome == UnitOutcome::NotReady {
                            let why = self.not_ready(target, done.readiness.as_ref(), &checked);
                            self.failures.entry(step).or_insert(why);
                        }
                        self.succeeded(step, target, &mut result, done);
                    }
                    Some(Err(mut why)) => {
                        if let Some(stopped) = &self.stopped {
                            stopped.mark(&mut why);
                        }
                        if sent > 1 {
                            why.message.push_str(&format!("; given up after {sent} attempts in {elapsed:.1?}"));
                        }
                        result.error = Some(failure(&why));
                        // Without the causes: results of withheld steps repeat only the message.
                        self.failed(step, Failure { causes: Vec::new(), ..why });
                    }
                    None => {}
                }
                if let Some(observed) = observed {
                    self.observed(&mut result, *observed);
                }
            }
        }
        let Self { open, plan, journal, identity, recorder, .. } = self;
        let open = open.get_mut(&step).expect("a step is open until it is settled");
        if !plan.compares {
            open.span.in_scope(|| {
                telemetry::log_target(&identity.run_id, &plan.steps[step], &result, "component did not succeed");
            });
        }
        let own = own_cluster(target);
        if own.is_none() {
            recorder.note(|| {
                let results = std::iter::once(&result).chain(checked.iter().map(|(_, it)| it)).cloned().collect();
                Checkpoint::Called(checkpoint::Called { step: step.0, results })
            });
        }
        let checked = checked.into_iter().map(|(cluster, result)| (Some(cluster), result));
        for (at, result) in std::iter::once((own, result)).chain(checked) {
            open.keep(at, &result);
            journal.append(Event::TargetResult(result));
        }
    }

    /// Keeps the first failure of a step.
    fn failed(&mut self, step: StepIx, why: Failure) {
        let known = self.failures.entry(step).or_insert_with(|| why.clone());
        // The outcome of the step is that of its write.
        if known.reason == Reason::NotReady {
            *known = why;
        }
    }

    /// Counts an object that is not deleted, and returns the reason.
    fn kept(&mut self, kept: &Kept) -> v1::KeptObject {
        self.left_overs.kept += 1;
        self.left_overs.left += usize::from(!kept.is_of_others());
        kept_object(kept)
    }

    /// Copies the observed state into the unit's result.
    fn observed(&mut self, result: &mut v1::TargetResult, observed: Observed) {
        let Observed { token, standing, object: found, diff, diff_left_out } = observed;
        result.observed = token;
        result.standing = standing.into();
        if standing != v1::Standing::Unspecified {
            *self.standings.entry(standing_name(standing)).or_default() += 1;
        }
        if !diff.is_empty() {
            result.diff = diff.into_iter().map(field_diff).collect();
            result.diff_left_out = diff_left_out;
        }
        if let Some(found) = found {
            result.object = Some(object(found));
        }
    }

    /// Returns the reason why a component that was applied holds back its dependents (L10).
    fn not_ready(&self, target: Target, own: Option<&Ready>, checked: &[(ClusterIx, v1::TargetResult)]) -> Failure {
        let notes = checked.iter().filter(|(_, result)| summary::is_not_ready(result.readiness()));
        let mut notes = notes.map(|(at, result)| (Target::Cluster(*at), result.warnings.last().map(String::as_str)));
        let own = own.filter(|ready| ready.readiness != v1::Readiness::Ready);
        let own = own.map(|ready| (target, ready.note.as_deref()));
        let (at, note) = own.or_else(|| notes.next()).unwrap_or((target, None));
        let text = format!("on {}: {}", self.plan.describe(at), note.unwrap_or("not ready"));
        Failure::new(Reason::NotReady, text)
    }

    /// Copies the details of a successful attempt into the unit's result.
    fn succeeded(&mut self, step: StepIx, target: Target, result: &mut v1::TargetResult, done: Done) {
        if let Some(object) = done.object.as_ref().filter(|object| !object.uid.is_empty()) {
            let first = *self.met.entry((target, object.uid.clone())).or_insert(step);
            if first != step {
                result.warnings.push(same_object(&self.plan.steps[first].component.name));
            }
        }
        result.change = done.change.into();
        result.object = done.object.map(object);
        result.diff_left_out = done.diff_left_out;
        result.diff = done.diff.into_iter().map(field_diff).collect();
        result.altered = done.altered.into_iter().map(field_diff).collect();
        result.evidence = done.evidence.into();
        result.recreated = done.recreated;
        result.shared_with = done.shared_with.map(String::from).unwrap_or_default();
        set_readiness(result, done.readiness);
    }

    /// Returns the result for a cluster that was checked after an adapter had done the work (D26).
    fn checked(&mut self, step_id: &str, seen: Checked) -> v1::TargetResult {
        let mut result = v1::TargetResult {
            step_id: step_id.to_owned(),
            target: Some(named(&self.plan, Target::Cluster(seen.cluster))),
            outcome: v1::Outcome::from(seen.outcome).into(),
            change: seen.change.unwrap_or_default().into(),
            error: seen.failure.as_ref().map(failure),
            object: seen.object.map(object),
            kept: seen.kept.map(|kept| self.kept(&kept)),
            evidence: if seen.failure.is_none() { v1::Evidence::Read } else { v1::Evidence::Unspecified }.into(),
            ..Default::default()
        };
        set_readiness(&mut result, seen.readiness);
        result
    }

    /// Records the result of a step. `would_be_withheld` is set in a dry run if a real run would have withheld the step.
    pub(crate) fn step_ended(&mut self, ix: StepIx, mut ending: Ending, would_be_withheld: Option<Hold>) {
        if ending == Ending::Cancelled {
            self.end_units_in_doubt(ix);
            let mut targets = self.open.get(&ix).into_iter().flat_map(|open| &open.targets);
            if targets.any(|(_, it)| it.outcome() == v1::Outcome::Indeterminate) {
                ending = Ending::Indeterminate;
            }
        }
        let (plan, earlier) = (self.plan.clone(), self.earlier.clone());
        let recorded = earlier.steps.get(&ix);
        let step = &plan.steps[ix];
        let outcome = v1::Outcome::from(ending);
        let mut result = v1::StepResult {
            step_id: step.id.clone(),
            component: Some(step.component.clone()),
            route: step.route().into(),
            outcome: outcome.into(),
            would_be_withheld: would_be_withheld.map(|hold| self.withheld(hold).0),
            ..Default::default()
        };
        let mut because = match ending {
            Ending::Succeeded | Ending::NotReady => String::new(),
            Ending::Failed | Ending::Indeterminate => {
                self.failures.get(&ix).map(|failure| failure.message.clone()).unwrap_or_default()
            }
            Ending::Cancelled => self.stopped.as_ref().map(|stopped| stopped.failure().message).unwrap_or_default(),
            Ending::Withheld(hold) => {
                let (withheld, because) = self.withheld(hold);
                result.withheld = Some(withheld);
                match self.is_in_doubt(ix) {
                    true => {
                        format!("{because}; the run's earlier executor may have carried it out before that failure")
                    }
                    false => because,
                }
            }
        };
        match self.open.remove(&ix) {
            Some(mut open) => {
                result.elapsed = duration(open.began.elapsed());
                // In the order of the plan, not of arrival.
                open.targets.sort_by_key(|(at, _)| *at);
                result.targets = open.targets.into_iter().map(|(_, target)| target).collect();
                open.needs.sort_by_key(|need| need.cluster);
                result.prerequisites = open.needs.into_iter().map(|need| self.prerequisite(ix, need)).collect();
                if outcome != v1::Outcome::Succeeded {
                    because.extend(result.prerequisites.iter().filter_map(missing));
                }
                telemetry::ended(&open.span, outcome, &because, &result.targets);
                if ending != Ending::Succeeded {
                    self.roots.keep(ix, &open.span);
                }
            }
            None => {
                result.elapsed = duration(Duration::ZERO);
                if ending == Ending::Cancelled {
                    result.error = self.stopped.as_ref().map(|stopped| failure(&stopped.failure()));
                }
                let root = match ending {
                    Ending::Withheld(Hold { root, .. }) => Some(root),
                    _ => None,
                };
                if recorded.is_none() {
                    self.roots.not_attempted(step, outcome, &because, root);
                }
            }
        }
        let path = if step.route() == v1::Route::Adapter { "adapter" } else { "direct" };
        if recorded.is_none() {
            metrics::step_ended(outcome_name(outcome), path);
        }
        self.ended[ix] = Some(Ended {
            outcome: recorded.map_or(outcome, |(it, _)| it.outcome()),
            because,
            fulfilled_by: summary::fulfilled_by(&plan, step, &result),
            prerequisites: result.prerequisites.clone(),
            targets_failed: summary::targets_failed(&result),
            readiness: summary::readiness(&result),
            warnings: result.targets.iter().map(|target| target.warnings.len()).sum(),
            at: recorded.map_or_else(|| self.elapsed(), |(_, at)| *at),
        });
        if self.plan.rolls_back() {
            self.rolled_back.keep(ix, recorded.map_or(&result, |(it, _)| it));
        }
        if recorded.is_none() {
            self.journal.append(Event::StepResult(result));
        }
    }

    fn elapsed(&self) -> Duration {
        self.before + self.began.elapsed()
    }

    fn prerequisite(&self, step: StepIx, mut need: Need) -> v1::PrerequisiteResult {
        if let (Err(failed), Some(stopped)) = (&mut need.result, &self.stopped) {
            stopped.mark(&mut failed.failure);
        }
        prerequisite(&self.plan, step, &need)
    }

    fn withheld(&self, Hold { by, root }: Hold) -> (v1::Withheld, String) {
        let name = |ix: StepIx| {
            let step = &self.plan.steps[ix];
            (step.id.clone(), repeated(&step.component.name))
        };
        let ((step_id, component), (root_step_id, root_component)) = (name(by), name(root));
        let why = self.failures.get(&root);
        let text = why.map(|why| repeated(&why.message)).unwrap_or_default();
        let did_not = did_not(why);
        let because = if by == root {
            format!("withheld: it depends on {component}, which {did_not}: {text}")
        } else {
            format!(
                "withheld: it depends on {component}, which was withheld because {root_component} {did_not}: {text}"
            )
        };
        let root_error = why.map(briefly);
        (v1::Withheld { step_id, component, root_step_id, root_component, root_error }, because)
    }

    /// Returns the verdict on the steps that have ended so far.
    pub(crate) fn verdict(&self) -> v1::Verdict {
        if self.gives_up {
            return v1::Verdict::Failed;
        }
        let was_stopped = self.cancelled_by() == v1::CancelledBy::Failure;
        let outcomes = self.ended.iter().flatten().map(|ended| ended.outcome);
        let outcomes = outcomes.chain(self.has_doubted.then_some(v1::Outcome::Cancelled));
        let lacks_readiness = self.plan.options.require_ready
            && self.ended.iter().flatten().any(|it| summary::is_not_ready(it.readiness));
        let is_cut_short = self.plan.prunes() && self.stopped.is_some() && !self.is_searched;
        summary::verdict(outcomes, was_stopped || is_cut_short || lacks_readiness || self.left_overs.failed > 0)
    }

    fn cancelled_by(&self) -> v1::CancelledBy {
        self.stopped.as_ref().map_or(v1::CancelledBy::Unspecified, |stopped| stopped.by)
    }

    /// Reports the objects of the design that are no longer in the plan.
    pub(crate) fn left_over(&mut self, search: Search) {
        (self.is_searched, self.inventories) = (search.is_done, search.inventories);
        self.left_overs.warnings = search.warnings;
        for LeftOver { cluster, object: left, component, fate, kept } in search.found {
            if self.earlier.is_resumed && !self.reported.insert((self.plan.clusters[cluster].clone(), left.uid.clone()))
            {
                continue;
            }
            let mut message = v1::LeftOver {
                object: Some(object(left)),
                component_id: component,
                kept: kept.as_ref().map(|kept| self.kept(kept)),
                cluster: self.plan.clusters[cluster].clone(),
                ..Default::default()
            };
            self.left_overs.total += 1;
            match fate {
                Fate::Left => self.left_overs.left += usize::from(kept.is_none()),
                Fate::Gone(change) => {
                    message.outcome = v1::Outcome::Succeeded.into();
                    message.change = change.into();
                }
                Fate::Failed(outcome, why) => {
                    self.left_overs.left += usize::from(kept.is_none());
                    self.left_overs.failed += 1;
                    message.outcome = outcome.into();
                    message.error = Some(failure(&why));
                }
            }
            self.journal.append(Event::LeftOver(message));
        }
    }

    /// Records that all left-overs have been reported.
    pub(crate) fn search_ended(&mut self) {
        self.report_pruned(self.is_searched && self.left_overs.warnings.is_empty());
        let searched =
            || checkpoint::Searched { is_done: self.is_searched, warnings: self.left_overs.warnings.clone() };
        self.recorder.note(|| Checkpoint::Searched(searched()));
    }

    /// Returns the result of the run, as known before its summary.
    pub(crate) fn ending(&self) -> RunEnding {
        let none_left = self.is_searched && self.left_overs.warnings.is_empty() && self.left_overs.left == 0;
        RunEnding { verdict: self.verdict(), none_left, inventories: self.inventories.clone() }
    }

    /// Writes the summary, which is the last event. Every step must have ended. `is_first_run` means that the design had no
    /// Lease on any cluster.
    pub(crate) fn run_ended(mut self, is_first_run: bool) -> Finished {
        self.report_pruned(false);
        let is_first_run = is_first_run || self.earlier.is_first_run;
        // A prune or an undeploy does not rely on the absence of a Lease, which may have been lost.
        let may_have_left_overs = !is_first_run || self.plan.prunes() || self.plan.undeploys();
        if may_have_left_overs && !self.is_searched && self.plan.options.prune != v1::Prune::Never {
            let text = "the run failed or was stopped before the search for left-overs, so some may remain";
            self.left_overs.warnings.push(text.into());
        }
        let (verdict, cancelled_by, elapsed) = (self.verdict(), self.cancelled_by(), self.elapsed());
        let ended: Steps<_> = self.ended.into_iter().map(|ended| ended.expect("every step has ended")).collect();
        let Identity { run_id, trace_id } = &self.identity;
        let (left_overs, standings) = (&self.left_overs, &self.standings);
        let about = About { run_id, trace_id, elapsed, cancelled_by, left_overs, standings, verdict };
        let messages = summary::summary(&self.plan, &ended, &about);
        for message in messages {
            self.journal.append(Event::Summary(message));
        }
        let counts = Counts::of(ended.iter().map(|ended| ended.outcome));
        Finished { verdict, counts, cancelled_by, elapsed: about.elapsed }
    }

    fn opened(&mut self, step: StepIx) -> &mut Open {
        self.open.get_mut(&step).expect("a step is open while it is worked on")
    }
}

/// Returns the cluster of a unit's own result; `None` for an adapter.
fn own_cluster(target: Target) -> Option<ClusterIx> {
    match target {
        Target::Cluster(cluster) => Some(cluster),
        Target::Adapter(_) => None,
    }
}

/// Returns what happened to a step that held others back, for a sentence about it.
fn did_not(why: Option<&Failure>) -> &'static str {
    if why.is_some_and(|why| why.reason == Reason::NotReady) { "is not ready" } else { "did not succeed" }
}

fn set_readiness(target: &mut v1::TargetResult, ready: Option<Ready>) {
    if let Some(Ready { readiness, note }) = ready {
        target.readiness = readiness.into();
        target.warnings.extend(note);
    }
}
