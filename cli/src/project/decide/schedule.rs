//! Decides when each deployment of a project starts. Pure: events go in, and commands come out.

use std::collections::{BTreeMap, BTreeSet};

use super::order::reversed;

pub(crate) struct Schedule {
    /// For each deployment, those that wait for it.
    waiting: Vec<Vec<usize>>,
    /// The number of unfinished dependencies of each deployment that was neither started nor
    /// skipped, by its position.
    pending: BTreeMap<usize, usize>,
    ready: BTreeSet<usize>,
    /// Number of deployments that may still start beside those in progress.
    room: usize,
    on_failure: ProjectFailurePolicy,
}

/// What the other deployments do once one has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProjectFailurePolicy {
    /// Those that do not wait for it go on.
    Continue,
    Stop,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Began,
    Succeeded(usize),
    /// The deployment has failed, or has stopped short of its end.
    Failed(usize),
    Interrupted,
}

#[derive(Clone, Copy)]
pub(crate) enum ScheduleCommand {
    Start(usize),
    /// The deployment ends without having started.
    Skip(usize, Skipped),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Skipped {
    /// The deployment waits for `because`, directly or through others, and `because` has not
    /// succeeded.
    Withheld { because: usize },
    /// Nothing starts any more.
    Stopped,
}

impl Schedule {
    /// `after` has for each deployment those that it waits for. At most `at_once` are in progress.
    pub(crate) fn new(
        after: &[Vec<usize>],
        at_once: usize,
        on_failure: ProjectFailurePolicy,
    ) -> Self {
        Self {
            waiting: reversed(after),
            pending: after.iter().map(Vec::len).enumerate().collect(),
            ready: (0..after.len()).filter(|&position| after[position].is_empty()).collect(),
            room: at_once.max(1),
            on_failure,
        }
    }

    #[must_use]
    pub(crate) fn handle(&mut self, event: Event) -> Vec<ScheduleCommand> {
        let mut commands = Vec::new();
        match event {
            Event::Began => {}
            Event::Succeeded(ended) => {
                self.room += 1;
                self.release(ended);
            }
            Event::Failed(ended) => {
                self.room += 1;
                self.withhold(ended, &mut commands);
                if self.on_failure == ProjectFailurePolicy::Stop {
                    self.stop(&mut commands);
                }
            }
            Event::Interrupted => self.stop(&mut commands),
        }

        while self.room > 0
            && let Some(next) = self.ready.pop_first()
        {
            self.room -= 1;
            self.pending.remove(&next);
            commands.push(ScheduleCommand::Start(next));
        }
        commands
    }

    fn release(&mut self, ended: usize) {
        for &later in &self.waiting[ended] {
            if let Some(waits_for) = self.pending.get_mut(&later) {
                *waits_for -= 1;
                if *waits_for == 0 {
                    self.ready.insert(later);
                }
            }
        }
    }

    fn withhold(&mut self, because: usize, commands: &mut Vec<ScheduleCommand>) {
        let mut open = self.waiting[because].clone();
        while let Some(later) = open.pop() {
            if self.pending.remove(&later).is_some() {
                commands.push(ScheduleCommand::Skip(later, Skipped::Withheld { because }));
                open.extend(&self.waiting[later]);
            }
        }
    }

    fn stop(&mut self, commands: &mut Vec<ScheduleCommand>) {
        self.ready.clear();
        for position in std::mem::take(&mut self.pending).into_keys() {
            commands.push(ScheduleCommand::Skip(position, Skipped::Stopped));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;
    use crate::project::decide::order::all_needs;

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Seen {
        Nothing,
        Running,
        Succeeded,
        Failed,
        Skipped(Skipped),
    }

    /// Each deployment has its needs among the earlier ones, whether it fails, and which of those
    /// in progress ends next.
    fn projects() -> impl Strategy<Value = Vec<(Vec<Index>, bool, Index)>> {
        prop::collection::vec(
            (
                prop::collection::vec(any::<Index>(), 0..3),
                prop::bool::weighted(0.2),
                any::<Index>(),
            ),
            1..16,
        )
    }

    proptest! {
        #[test]
        fn needs_come_first_only_dependents_are_withheld_and_each_ends_once(
            project in projects(),
            at_once in 1..6usize,
            on_failure in prop::sample::select(
                vec![ProjectFailurePolicy::Continue, ProjectFailurePolicy::Stop]
            ),
            interrupt_at in prop::option::of(0..16usize),
            is_undeploy in any::<bool>(),
        ) {
            let earlier = |position: usize, picks: &[Index]| {
                if position == 0 {
                    return Vec::new();
                }
                Vec::from_iter(BTreeSet::from_iter(picks.iter().map(|pick| pick.index(position))))
            };
            let needs: Vec<_> = project
                .iter()
                .enumerate()
                .map(|(position, (picks, ..))| earlier(position, picks))
                .collect();
            let after = if is_undeploy { reversed(&needs) } else { needs };
            let mut schedule = Schedule::new(&after, at_once, on_failure);
            let mut seen = vec![Seen::Nothing; after.len()];
            let mut is_stopped = false;
            let mut event = if interrupt_at == Some(0) { Event::Interrupted } else { Event::Began };
            for step in 1.. {
                is_stopped |= event == Event::Interrupted
                    || (matches!(event, Event::Failed(_))
                        && on_failure == ProjectFailurePolicy::Stop);
                for command in schedule.handle(event) {
                    let (ScheduleCommand::Start(position) | ScheduleCommand::Skip(position, _)) =
                        command;
                    prop_assert_eq!(seen[position], Seen::Nothing);
                    seen[position] = match command {
                        ScheduleCommand::Start(_) => {
                            prop_assert!(
                                !is_stopped
                                    && after[position]
                                        .iter()
                                        .all(|&need| seen[need] == Seen::Succeeded)
                            );
                            Seen::Running
                        }
                        ScheduleCommand::Skip(_, why @ Skipped::Withheld { because }) => {
                            prop_assert!(
                                seen[because] == Seen::Failed
                                    && all_needs(&after, &[position]).contains(&because)
                            );
                            Seen::Skipped(why)
                        }
                        ScheduleCommand::Skip(_, Skipped::Stopped) => {
                            prop_assert!(is_stopped);
                            Seen::Skipped(Skipped::Stopped)
                        }
                    };
                }
                let running: Vec<_> =
                    (0..seen.len()).filter(|&position| seen[position] == Seen::Running).collect();
                let could_start = |position: usize| {
                    seen[position] == Seen::Nothing
                        && after[position].iter().all(|&need| seen[need] == Seen::Succeeded)
                };
                prop_assert!(running.len() <= at_once);
                prop_assert!(running.len() == at_once || !(0..seen.len()).any(could_start));
                if running.is_empty() {
                    break;
                }
                if interrupt_at == Some(step) {
                    event = Event::Interrupted;
                    continue;
                }
                let ending = running[project[step % project.len()].2.index(running.len())];
                let fails = project[ending].1;
                seen[ending] = if fails { Seen::Failed } else { Seen::Succeeded };
                event = if fails { Event::Failed(ending) } else { Event::Succeeded(ending) };
            }
            prop_assert!(!seen.contains(&Seen::Nothing));
        }
    }
}
