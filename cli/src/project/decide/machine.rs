//! Decides all that a project's command writes, deletes and takes back. Pure: events go in, and
//! orders come out.
//!
//! A command deploys, looks once more at what it has waited for, and then either goes back or
//! deletes. It deletes last, since a deployment that fails may still use what the others have
//! dropped, or may have been about to take it over.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{
    declarations::Declarations,
    member::{Member, Role},
    order::reversed,
    removal::{self, Decision, Findings, Found, KeepCause, Removal},
    schedule::{self, ProjectFailurePolicy, Schedule, ScheduleCommand, Skipped},
};

/// What the flags ask for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub(crate) at_once: usize,
    pub(crate) on_failure: ProjectFailurePolicy,
    pub(crate) is_atomic: bool,
    pub(crate) prunes: bool,
    pub(crate) prune_at_most: Option<u32>,
    /// Whether each deployment is one run, which also does all of its waiting.
    pub(crate) are_runs_complete: bool,
}

#[derive(Debug)]
pub(crate) enum Order {
    /// With `prunes`, the run itself deletes its left-overs.
    Deploy {
        position: usize,
        prunes: bool,
    },
    AwaitReady(usize),
    GoBack(usize),
    /// Find the objects that its prune or its undeploy would delete.
    Search(usize),
    ReadDeclarations,
    Remove(usize, Removal),
    /// It is not deployed. No event answers this.
    Skip(usize, Skipped),
    /// None of its objects is deleted. No event answers this.
    Keep(usize, KeepCause),
}

pub(crate) enum MachineEvent {
    Began,
    Interrupted,
    Deployed(usize, Deployed),
    Awaited {
        position: usize,
        is_ready: bool,
    },
    WentBack(usize),
    /// `None` if the search has failed.
    Searched(usize, Option<Vec<Found>>),
    Declared(Declarations),
    Removed {
        position: usize,
        has_succeeded: bool,
    },
}

#[derive(Clone)]
pub(crate) struct Deployed {
    pub(crate) progress: Progress,
    pub(crate) has_written: bool,
    /// Whether it has written or waited, so that others may have ceased to be ready meanwhile.
    pub(crate) has_taken_time: bool,
    /// The clusters that its rollout has passed without.
    pub(crate) missed: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Ready,
    /// It has succeeded without waiting until its objects are ready.
    Applied,
    /// It was applied, and then was not ready in time.
    NotReady,
    /// Its rollout waits for a person.
    Waiting,
    Failed,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Deploy,
    LastLook,
    GoBack,
    Search,
    ReadDeclarations,
    Remove,
    Done,
}

pub(crate) struct Machine {
    members: Vec<Member>,
    rules: Rules,
    phase: Phase,
    schedule: Schedule,
    /// Number of orders that no event has answered yet.
    unanswered: usize,
    orders: Vec<Order>,
    is_interrupted: bool,
    has_begun_to_deploy: bool,
    prunes_in_its_run: bool,
    deployed: Vec<Option<Deployed>>,
    /// The members that were ready when time last passed.
    ready_now: BTreeSet<usize>,
    awaited: BTreeSet<usize>,
    /// The members whose turn has come, and that wait until a need is ready.
    parked: BTreeSet<usize>,
    found: Vec<Option<Vec<Found>>>,
    declarations: Declarations,
    decisions: BTreeMap<usize, Decision>,
}

impl Progress {
    fn has_succeeded(self) -> bool {
        matches!(self, Self::Ready | Self::Applied)
    }
}

impl Machine {
    pub(crate) fn new(members: Vec<Member>, rules: Rules) -> Self {
        Self {
            rules,
            phase: Phase::Deploy,
            schedule: Schedule::new(&[], 1, rules.on_failure),
            unanswered: 0,
            orders: Vec::new(),
            is_interrupted: false,
            has_begun_to_deploy: false,
            prunes_in_its_run: false,
            deployed: vec![None; members.len()],
            ready_now: BTreeSet::new(),
            awaited: BTreeSet::new(),
            parked: BTreeSet::new(),
            found: vec![Some(Vec::new()); members.len()],
            declarations: Declarations::default(),
            decisions: BTreeMap::new(),
            members,
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// The first event is [`MachineEvent::Began`].
    #[must_use]
    pub(crate) fn handle(&mut self, event: MachineEvent) -> Vec<Order> {
        if !matches!(event, MachineEvent::Began | MachineEvent::Interrupted) {
            self.unanswered -= 1;
        }

        match event {
            MachineEvent::Began if self.may_prune_in_its_run() => self.begin(Phase::Search),
            MachineEvent::Began => self.begin(Phase::Deploy),
            MachineEvent::Interrupted => self.interrupt(),
            MachineEvent::Deployed(position, deployed) => self.end_deploy(position, deployed),
            MachineEvent::Awaited { position, is_ready } => self.end_wait(position, is_ready),
            // A need goes back even if this has failed, since the need's new version may be the
            // very reason why its dependent is not ready.
            MachineEvent::WentBack(position) => self.end(position, true),
            MachineEvent::Searched(position, found) => {
                self.found[position] = found;
                self.end(position, true);
            }
            MachineEvent::Declared(declarations) => self.declarations = declarations,
            MachineEvent::Removed { position, has_succeeded } => self.end(position, has_succeeded),
        }

        while self.unanswered == 0 && self.phase != Phase::Done {
            let next = self.next_phase();
            self.begin(next);
        }
        std::mem::take(&mut self.orders)
    }

    /// Only a run that prunes can give a renamed Service the node port of its left-over. That is
    /// safe if there is no other deployment that could fail afterwards.
    fn may_prune_in_its_run(&self) -> bool {
        let is_alone = matches!(self.members[..], [Member { role: Role::Deploy, .. }]);
        is_alone && self.rules.prunes && !self.rules.is_atomic && self.rules.are_runs_complete
    }

    fn next_phase(&mut self) -> Phase {
        let is_before_the_run = !self.has_begun_to_deploy;
        match self.phase {
            Phase::Search if self.has_found_any() && !self.is_interrupted => {
                Phase::ReadDeclarations
            }
            Phase::Search | Phase::ReadDeclarations if is_before_the_run => {
                self.prunes_in_its_run = !self.is_interrupted
                    && matches!(
                        self.decide().get(&0),
                        Some(Decision::Remove(removal)) if removal.spare.is_empty()
                    );
                Phase::Deploy
            }
            Phase::Search | Phase::ReadDeclarations => Phase::Remove,
            Phase::Deploy if self.have_all_succeeded() && !self.is_interrupted => Phase::LastLook,
            Phase::Deploy | Phase::LastLook => self.phase_after_deploying(),
            Phase::GoBack | Phase::Remove | Phase::Done => Phase::Done,
        }
    }

    fn phase_after_deploying(&mut self) -> Phase {
        if self.prunes_in_its_run {
            return Phase::Done;
        }
        if self.have_all_succeeded() && !self.is_interrupted {
            return Phase::Search;
        }

        for position in 0..self.members.len() {
            if self.may_delete(position) {
                self.orders.push(Order::Keep(position, KeepCause::NotAllSucceeded));
            }
        }

        let has_failure = self
            .deployed
            .iter()
            .flatten()
            .any(|deployed| matches!(deployed.progress, Progress::Failed | Progress::NotReady));
        if self.rules.is_atomic && (has_failure || self.is_interrupted) {
            Phase::GoBack
        } else {
            Phase::Done
        }
    }

    fn begin(&mut self, phase: Phase) {
        self.phase = phase;
        self.has_begun_to_deploy |= phase == Phase::Deploy;

        let needs: Vec<_> = self.members.iter().map(|member| member.needs.clone()).collect();
        let (after, on_failure) = match phase {
            Phase::Done => return,
            Phase::ReadDeclarations => return self.order(Order::ReadDeclarations),
            Phase::Deploy => (needs, self.rules.on_failure),
            Phase::GoBack => (reversed(&needs), ProjectFailurePolicy::Continue),
            Phase::LastLook | Phase::Search => {
                (vec![Vec::new(); needs.len()], ProjectFailurePolicy::Continue)
            }
            Phase::Remove => {
                self.decisions = self.decide();
                (removal::order(&needs, &self.found), self.rules.on_failure)
            }
        };

        self.schedule = Schedule::new(&after, self.rules.at_once, on_failure);
        if self.is_interrupted && phase != Phase::GoBack {
            self.advance(schedule::Event::Interrupted);
        } else {
            self.advance(schedule::Event::Began);
        }
    }

    fn interrupt(&mut self) {
        self.is_interrupted = true;
        // Going back that is cut short would leave neither version.
        if self.phase != Phase::GoBack {
            self.advance(schedule::Event::Interrupted);
        }
    }

    fn end(&mut self, position: usize, has_succeeded: bool) {
        self.advance(if has_succeeded {
            schedule::Event::Succeeded(position)
        } else {
            schedule::Event::Failed(position)
        });
    }

    /// Passes an event to the schedule, and orders what that starts and skips.
    fn advance(&mut self, event: schedule::Event) {
        let mut commands = VecDeque::from(self.schedule.handle(event));
        while let Some(command) = commands.pop_front() {
            match command {
                ScheduleCommand::Start(position) => {
                    if let Some(ended) = self.start(position) {
                        commands.extend(self.schedule.handle(ended));
                    }
                }
                ScheduleCommand::Skip(position, why) => self.skip(position, why),
            }
        }
    }

    /// Returns the event for the schedule if the member's turn ends at once.
    fn start(&mut self, position: usize) -> Option<schedule::Event> {
        match self.phase {
            Phase::Deploy if self.members[position].role == Role::Deploy => {
                return self.deploy_once_needs_are_ready(position);
            }
            Phase::LastLook if self.needs_last_look(position) => {
                self.order(Order::AwaitReady(position));
            }
            Phase::GoBack if self.has_new_version(position) => self.order(Order::GoBack(position)),
            Phase::Search if self.may_delete(position) => self.order(Order::Search(position)),
            Phase::Remove => match self.decisions.remove(&position) {
                Some(Decision::Remove(removal)) => self.order(Order::Remove(position, removal)),
                Some(Decision::Keep(cause)) => {
                    self.orders.push(Order::Keep(position, cause));
                    return Some(schedule::Event::Failed(position));
                }
                None => return Some(schedule::Event::Succeeded(position)),
            },
            _ => return Some(schedule::Event::Succeeded(position)),
        }
        None
    }

    fn skip(&mut self, position: usize, why: Skipped) {
        if self.phase == Phase::Deploy && self.members[position].role == Role::Deploy {
            self.orders.push(Order::Skip(position, why));
        } else if self.phase == Phase::Remove
            && let Some(decision) = self.decisions.remove(&position)
        {
            let cause = match decision {
                Decision::Keep(cause) => cause,
                Decision::Remove(_) => KeepCause::Skipped(why),
            };
            self.orders.push(Order::Keep(position, cause));
        }
    }

    fn order(&mut self, order: Order) {
        self.unanswered += 1;
        self.orders.push(order);
    }

    /// Returns the event for the schedule if the member cannot be deployed.
    fn deploy_once_needs_are_ready(&mut self, position: usize) -> Option<schedule::Event> {
        let needs = self.members[position].ready_needs.clone();
        let failed = needs.iter().find(|&&need| self.progress(need) == Some(Progress::NotReady));
        let stops = self.rules.on_failure == ProjectFailurePolicy::Stop && self.has_any_failed();
        if failed.is_some() || stops || self.is_interrupted {
            let why = failed.map_or(Skipped::Stopped, |&because| Skipped::Withheld { because });
            self.orders.push(Order::Skip(position, why));
            return Some(schedule::Event::Failed(position));
        }

        let mut is_parked = false;
        for need in needs {
            if self.progress(need) == Some(Progress::Applied) {
                is_parked = true;
                if self.awaited.insert(need) {
                    self.order(Order::AwaitReady(need));
                }
            }
        }

        if is_parked {
            self.parked.insert(position);
        } else {
            self.order(Order::Deploy { position, prunes: self.prunes_in_its_run });
        }
        None
    }

    fn end_deploy(&mut self, position: usize, deployed: Deployed) {
        if deployed.has_taken_time {
            self.ready_now.clear();
        }
        if deployed.progress == Progress::Ready {
            self.ready_now.insert(position);
        }

        let has_succeeded = deployed.progress.has_succeeded();
        self.deployed[position] = Some(deployed);
        self.end(position, has_succeeded);
    }

    fn end_wait(&mut self, position: usize, is_ready: bool) {
        if let Some(deployed) = &mut self.deployed[position] {
            deployed.progress = if is_ready { Progress::Ready } else { Progress::NotReady };
        }
        if self.phase == Phase::LastLook {
            return self.end(position, true);
        }

        self.ready_now = BTreeSet::from([position]);
        for parked in std::mem::take(&mut self.parked) {
            if let Some(ended) = self.deploy_once_needs_are_ready(parked) {
                self.advance(ended);
            }
        }
    }

    fn progress(&self, position: usize) -> Option<Progress> {
        self.deployed[position].as_ref().map(|deployed| deployed.progress)
    }

    fn has_any_failed(&self) -> bool {
        self.deployed.iter().flatten().any(|deployed| !deployed.progress.has_succeeded())
    }

    fn have_all_succeeded(&self) -> bool {
        self.members.iter().enumerate().all(|(position, member)| {
            member.role == Role::Undeploy
                || self.progress(position).is_some_and(Progress::has_succeeded)
        })
    }

    fn needs_last_look(&self, position: usize) -> bool {
        self.members[position].must_be_ready && !self.ready_now.contains(&position)
    }

    /// A run that has failed has rolled itself back, but only to what a killed command had left.
    fn has_new_version(&self, position: usize) -> bool {
        let is_in_place = self.deployed[position].as_ref().is_some_and(|deployed| {
            deployed.has_written
                && !matches!(deployed.progress, Progress::Failed | Progress::Waiting)
        });
        is_in_place || self.members[position].is_resumed
    }

    fn may_delete(&self, position: usize) -> bool {
        self.rules.prunes || self.members[position].role == Role::Undeploy
    }

    fn has_found_any(&self) -> bool {
        self.found.iter().flatten().any(|objects| !objects.is_empty())
    }

    fn decide(&self) -> BTreeMap<usize, Decision> {
        let missed = self.deployed.iter().flatten().flat_map(|deployed| &deployed.missed);
        removal::decide(&Findings {
            members: &self.members,
            found: &self.found,
            unsettled: missed.map(String::as_str).collect(),
            declarations: &self.declarations,
            prune_at_most: self.rules.prune_at_most,
        })
    }
}
