//! What the earlier owners of a run have recorded, and what they may have done beyond that. Pure.
//!
//! The record is a prefix of the run's events and [checkpoints](checkpoint), and may end anywhere. Direct writes do not wait for
//! it, so an owner may have got any distance further. Only what cannot be repeated or reverted otherwise waits for a checkpoint.

pub(crate) mod checkpoint;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use prost::Message;
use switchyard_proto::{
    Kept,
    v1::{self, execute_response::Event, target_result},
};

pub(crate) use self::checkpoint::{Checkpoint, Recorder};
use crate::plan::{
    Mode, Plan, Work,
    outcome::UnitOutcome,
    target::{ClusterIx, StepIx, Target},
};

/// A step on a target.
pub(crate) type At = (StepIx, Target);

/// The record of a run's earlier owners. The default is a new run.
#[derive(Clone, Default)]
pub(crate) struct Earlier {
    /// False for a new run.
    pub(crate) is_resumed: bool,
    /// Times of the first and of the last event.
    pub(crate) times: Option<(SystemTime, SystemTime)>,
    pub(crate) is_first_run: bool,
    /// Steps that have begun, with the time since the start of the run.
    pub(crate) begun: HashMap<StepIx, Duration>,
    /// Units with a result, in the order in which they ended.
    pub(crate) units: Vec<Ended>,
    /// The cancel, and the number of units that had ended before it.
    pub(crate) stopped: Option<(checkpoint::Stopped, usize)>,
    /// The first result of each step, with the time since the start of the run.
    pub(crate) steps: HashMap<StepIx, (v1::StepResult, Duration)>,
    pub(crate) charts: BTreeMap<At, Vec<v1::PrerequisiteResult>>,
    /// Calls that an adapter may have acted on.
    pub(crate) calls: HashMap<StepIx, Vec<checkpoint::BeforeCall>>,
    pub(crate) formers: HashMap<At, checkpoint::Former>,
    /// Units that a rollback has to revert.
    pub(crate) changed: HashSet<At>,
    /// The step that has caused the rollback, once that has begun.
    pub(crate) rolling_back: Option<StepIx>,
    /// Results of the steps whose rollback has ended.
    pub(crate) reverted: HashMap<StepIx, BTreeMap<Target, v1::TargetResult>>,
    pub(crate) facts: Vec<(ClusterIx, checkpoint::Fact)>,
    pub(crate) listed: HashMap<ClusterIx, checkpoint::Listed>,
    pub(crate) left_overs: Vec<v1::LeftOver>,
    /// Left-overs that were about to be deleted.
    pub(crate) pruning: Vec<v1::LeftOver>,
    pub(crate) searched: Option<checkpoint::Searched>,
    /// Uids of the objects that the caller has observed; `None` for one that did not exist.
    pub(crate) expected: BTreeMap<(StepIx, ClusterIx), Option<String>>,
    /// Units without a result that may have been written.
    pub(crate) in_doubt: HashSet<At>,
    /// Those of them that were in flight. They end even if a failure stops the run, as they would have.
    pub(crate) in_flight: Vec<At>,
}

/// A unit with a result.
#[derive(Clone)]
pub(crate) struct Ended {
    pub(crate) at: At,
    pub(crate) outcome: UnitOutcome,
    /// Its own result. That of an adapter is followed by those of its clusters.
    pub(crate) results: Vec<(Option<ClusterIx>, v1::TargetResult)>,
    /// How many of the results are among the events.
    pub(crate) sent: usize,
    /// Sequence number of the first; the largest number if there is none.
    sequence: u64,
}

impl Ended {
    pub(crate) fn own(&self) -> &v1::TargetResult {
        &self.results[0].1
    }

    /// Reports whether the owner that recorded the result had attempted the unit.
    fn was_attempted(&self) -> bool {
        self.own().elapsed.is_some()
    }

    fn holds_back(&self) -> bool {
        !matches!(self.outcome, UnitOutcome::Succeeded | UnitOutcome::Cancelled)
    }
}

/// Resolves the names and positions in a record.
struct Names<'a> {
    plan: &'a Plan,
    steps: HashMap<&'a str, StepIx>,
    clusters: HashMap<&'a str, ClusterIx>,
}

impl<'a> Names<'a> {
    fn new(plan: &'a Plan) -> Self {
        let steps = plan.steps.iter_enumerated().map(|(ix, step)| (step.id.as_str(), ix)).collect();
        Self { plan, steps, clusters: plan.clusters.iter_enumerated().map(|(ix, name)| (name.as_str(), ix)).collect() }
    }

    fn step(&self, id: &str) -> Result<StepIx, String> {
        self.steps.get(id).copied().ok_or_else(|| unknown("step"))
    }

    fn step_at(&self, position: u32) -> Result<StepIx, String> {
        Some(StepIx(position)).filter(|it| self.plan.steps.get(*it).is_some()).ok_or_else(|| unknown("step"))
    }

    fn cluster_at(&self, position: u32) -> Result<ClusterIx, String> {
        let cluster = u16::try_from(position).ok().map(ClusterIx);
        cluster.filter(|it| self.plan.clusters.get(*it).is_some()).ok_or_else(|| unknown("cluster"))
    }

    /// Returns the cluster of a result; `None` for that of an adapter.
    fn cluster_of(&self, result: &v1::TargetResult) -> Result<Option<ClusterIx>, String> {
        match &result.target {
            Some(target_result::Target::Cluster(name)) => {
                self.clusters.get(name.as_str()).map(|it| Some(*it)).ok_or_else(|| unknown("cluster"))
            }
            _ => Ok(None),
        }
    }

    fn target(&self, step: StepIx, cluster: Option<ClusterIx>) -> Result<Target, String> {
        match (&self.plan.steps[step].work, cluster) {
            (Work::Adapter(adapter), _) if self.plan.mode() == Mode::CarryOut => Ok(Target::Adapter(adapter.address)),
            (_, Some(cluster)) if self.plan.steps[step].clusters().contains(&cluster) => Ok(Target::Cluster(cluster)),
            _ => Err(unknown("target")),
        }
    }

    fn unit(&self, unit: &checkpoint::Unit) -> Result<At, String> {
        let step = self.step_at(unit.step)?;
        Ok((step, self.target(step, unit.cluster.map(|it| self.cluster_at(it)).transpose()?)?))
    }
}

fn unknown(what: &str) -> String {
    format!("its record names a {what} that its plan does not have")
}

impl Earlier {
    /// Reads the committed events and checkpoints of a run.
    ///
    /// # Errors
    ///
    /// Returns the reason if they cannot be read, or do not belong to the plan.
    pub(crate) fn new(
        plan: &Plan,
        events: &[Kept<v1::ExecuteResponse>],
        checkpoints: &[Bytes],
    ) -> Result<Self, String> {
        let (names, mut earlier) = (Names::new(plan), Self { is_resumed: true, ..Self::default() });
        let mut called = BTreeMap::new();
        for bytes in checkpoints {
            let checkpoint = checkpoint::Envelope::decode(bytes.clone()).ok().and_then(|it| it.checkpoint);
            let checkpoint =
                checkpoint.ok_or("one of its checkpoints is damaged, or was written by a newer executor")?;
            earlier.read_checkpoint(&names, checkpoint, &mut called)?;
        }
        // The sequence number at which the first owner's events end.
        let mut handed_over = u64::MAX;
        let mut positions = HashMap::<At, usize>::new();
        for event in events {
            let v1::ExecuteResponse { sequence, time, event } =
                event.message().map_err(|_| "one of its events is damaged")?;
            let since = earlier.passed(time);
            match event {
                Some(Event::RunResumed(_)) => handed_over = handed_over.min(sequence),
                Some(Event::StepStarted(it)) => _ = earlier.begun.insert(names.step(&it.step_id)?, since),
                Some(Event::TargetResult(result)) => {
                    let (step, cluster) = (names.step(&result.step_id)?, names.cluster_of(&result)?);
                    let at = (step, names.target(step, cluster)?);
                    let position = *positions.entry(at).or_insert_with(|| {
                        let results = called.remove(&at).unwrap_or_else(|| vec![(cluster, result)]);
                        earlier.units.push(Ended { at, outcome: UnitOutcome::Succeeded, results, sent: 0, sequence });
                        earlier.units.len() - 1
                    });
                    earlier.units[position].sent += 1;
                }
                Some(Event::StepResult(result)) => earlier.read_result(&names, result, since)?,
                Some(Event::LeftOver(left_over)) => earlier.left_overs.push(left_over),
                _ => {}
            }
        }
        let unsent =
            |(at, results)| Ended { at, outcome: UnitOutcome::Succeeded, results, sent: 0, sequence: u64::MAX };
        earlier.units.extend(called.into_iter().map(unsent));
        earlier.find_outcomes(plan);
        earlier.find_doubts(plan, handed_over);
        Ok(earlier)
    }

    /// Reports whether a rollback has begun or is due.
    pub(crate) fn must_roll_back(&self, plan: &Plan) -> bool {
        self.rolling_back.is_some() || (plan.rolls_back() && self.failed().is_some())
    }

    /// Returns the step whose failure causes a rollback. After a cancel only a refusal counts, as in the schedule.
    pub(crate) fn failed(&self) -> Option<StepIx> {
        let before_cancel = self.stopped.as_ref().map_or(usize::MAX, |(_, position)| *position);
        let counts = |(position, unit): &(usize, &Ended)| {
            unit.outcome == UnitOutcome::Failed || (unit.holds_back() && *position < before_cancel)
        };
        let (_, first) = self.units.iter().enumerate().find(counts)?;
        let was_cut_short = first.own().error.as_ref().is_some_and(|error| error.reason == "CANCELLED");
        (!was_cut_short).then_some(first.at.0)
    }

    /// Returns the steps whose charts helm may have been working on, since no result of that is recorded.
    pub(crate) fn with_charts_in_doubt<'a>(&'a self, plan: &'a Plan) -> impl Iterator<Item = StepIx> {
        let steps = plan.steps.iter_enumerated().filter(move |(ix, step)| {
            let lacks_result = || plan.targets(step).iter().any(|target| !self.charts.contains_key(&(*ix, *target)));
            !plan.dry_run && plan.is_prepared(step) && !self.steps.contains_key(ix) && lacks_result()
        });
        steps.map(|(ix, _)| ix)
    }

    /// Returns the time since the first event.
    pub(crate) fn age(&self, now: SystemTime) -> Duration {
        self.times.and_then(|(first, _)| now.duration_since(first).ok()).unwrap_or_default()
    }

    /// Notes the time of an event, and returns the time since the first.
    fn passed(&mut self, time: Option<prost_types::Timestamp>) -> Duration {
        let Some(time) = time.and_then(|time| SystemTime::try_from(time).ok()) else { return Duration::ZERO };
        self.times.get_or_insert((time, time)).1 = time;
        self.age(time)
    }

    fn read_checkpoint(
        &mut self,
        names: &Names<'_>,
        checkpoint: Checkpoint,
        called: &mut BTreeMap<At, Vec<(Option<ClusterIx>, v1::TargetResult)>>,
    ) -> Result<(), String> {
        match checkpoint {
            Checkpoint::FirstRun(()) => self.is_first_run = true,
            Checkpoint::Stopped(stopped) => _ = self.stopped.get_or_insert((stopped, 0)),
            Checkpoint::Charts(charts) => _ = self.charts.insert(names.unit(&charts.unit)?, charts.results),
            Checkpoint::Call(call) => _ = self.calls.insert(names.step_at(call.step)?, call.clusters),
            Checkpoint::NotCalled(step) => _ = self.calls.remove(&StepIx(step)),
            Checkpoint::Called(checkpoint::Called { step, results }) => {
                let results = results.into_iter().map(|result| Ok((names.cluster_of(&result)?, result)));
                let results = results.collect::<Result<Vec<_>, String>>()?;
                if !results.is_empty() {
                    called.insert(names.unit(&checkpoint::Unit { step, cluster: None })?, results);
                }
            }
            Checkpoint::Former(former) => _ = self.formers.entry(names.unit(&former.unit)?).or_insert(former),
            Checkpoint::Changed(unit) => _ = self.changed.insert(names.unit(&unit)?),
            Checkpoint::RollingBack(step) => self.rolling_back = Some(names.step_at(step)?),
            Checkpoint::Fact(fact) => self.facts.push((names.cluster_at(fact.cluster)?, fact)),
            Checkpoint::Listed(listed) => _ = self.listed.entry(names.cluster_at(listed.cluster)?).or_insert(listed),
            Checkpoint::Pruning(pruning) => self.pruning.extend(pruning.objects),
            Checkpoint::Searched(searched) => self.searched = Some(searched),
            Checkpoint::Expected(checkpoint::Expected { step, cluster, uid }) => {
                self.expected.insert((names.step_at(step)?, names.cluster_at(cluster)?), uid);
            }
        }
        Ok(())
    }

    fn read_result(&mut self, names: &Names<'_>, result: v1::StepResult, since: Duration) -> Result<(), String> {
        let step = names.step(&result.step_id)?;
        if result.rolled_back.is_empty() {
            self.steps.insert(step, (result, since));
            return Ok(());
        }
        for result in result.rolled_back {
            self.reverted.entry(step).or_default().insert(names.target(step, names.cluster_of(&result)?)?, result);
        }
        Ok(())
    }

    /// Derives from each unit's results the outcome that the schedule had for it.
    fn find_outcomes(&mut self, plan: &Plan) {
        if let Some((stopped, position)) = &mut self.stopped {
            *position = self.units.iter().take_while(|unit| unit.sequence <= stopped.after).count();
        }
        let mut is_stopped = false;
        for (position, unit) in self.units.iter_mut().enumerate() {
            is_stopped |= self.stopped.as_ref().is_some_and(|(_, before)| position >= *before);
            let is_late = |(_, it): &(_, v1::TargetResult)| {
                !matches!(it.readiness(), v1::Readiness::Unspecified | v1::Readiness::Ready)
            };
            unit.outcome = match unit.own().outcome() {
                _ if !unit.was_attempted() => UnitOutcome::Cancelled,
                // A wait that a stop has ended proves nothing.
                v1::Outcome::Succeeded
                    if plan.options.require_ready && !is_stopped && unit.results.iter().any(is_late) =>
                {
                    UnitOutcome::NotReady
                }
                v1::Outcome::Succeeded => UnitOutcome::Succeeded,
                v1::Outcome::Failed => UnitOutcome::Failed,
                v1::Outcome::Cancelled => UnitOutcome::Cancelled,
                _ => UnitOutcome::Indeterminate,
            };
            is_stopped |= plan.stops_on_failure() && unit.holds_back();
        }
    }

    /// Finds the units that may have been written without a result. Only what the first owner has recorded rules that out: it
    /// may have got further than a successor that then failed or was stopped.
    fn find_doubts(&mut self, plan: &Plan, handed_over: u64) {
        if plan.mode() == Mode::Rehearse {
            return;
        }
        let of_first = self.units.iter().filter(|unit| unit.sequence < handed_over);
        let mut holding: HashSet<_> = of_first.filter(|unit| unit.holds_back()).map(|unit| unit.at.0).collect();
        let has_failed = plan.stops_on_failure() && !holding.is_empty();
        // The steps that had begun before a stop are recorded before it.
        let is_stopped = has_failed || self.stopped.as_ref().is_some_and(|(it, _)| it.by_first_owner);
        let ended: HashMap<_, _> = self.units.iter().map(|unit| (unit.at, unit.was_attempted())).collect();
        for (ix, step) in plan.steps.iter_enumerated() {
            if step.depends_on.iter().any(|it| holding.contains(it)) {
                holding.insert(ix);
                continue;
            }
            let has_begun = self.begun.contains_key(&ix);
            for at in plan.targets(step).into_iter().map(|target| (ix, target)) {
                let is_announced = self.formers.contains_key(&at) || self.calls.contains_key(&ix);
                if plan.rolls_back() && is_announced && ended.get(&at) != Some(&true) {
                    self.changed.insert(at);
                }
                let needs_checkpoint = plan.rolls_back() || matches!(at.1, Target::Adapter(_));
                let may_be_written = if needs_checkpoint { is_announced } else { has_begun || !is_stopped };
                if !may_be_written || ended.contains_key(&at) || self.steps.contains_key(&ix) {
                    continue;
                }
                self.in_doubt.insert(at);
                let is_prepared = !plan.is_prepared(step) || self.charts.contains_key(&at);
                if has_begun && (is_announced || (has_failed && is_prepared)) {
                    self.in_flight.push(at);
                }
            }
        }
    }
}
