//! Lets later steps pass a unit that cannot succeed without them.

use std::collections::HashSet;

use super::{Command, Edge, Schedule, UnitState, find};
use crate::plan::StepIx;

impl Schedule {
    /// Ends the waits of the `passing` steps for `unit`, and for all that waits for `unit`.
    /// Declared dependencies stay, and so does the order of all other steps.
    pub(super) fn let_pass(&mut self, unit: u32, passing: &[StepIx], commands: &mut Vec<Command>) {
        let target = self.units[unit as usize].target;
        let mut held_up = vec![unit];
        let mut visited = HashSet::new();
        let mut freed_units = Vec::new();
        let mut freed_steps = Vec::new();

        while let Some(earlier) = held_up.pop() {
            if !visited.insert(earlier) {
                continue;
            }

            let (passed, staying) = std::mem::take(&mut self.units[earlier as usize].followers)
                .into_iter()
                .partition::<Vec<_>, _>(|(follower, _)| {
                    let follower = &self.units[*follower as usize];
                    follower.target == target && passing.contains(&follower.step)
                });
            self.units[earlier as usize].followers = staying;
            for &(follower, edge) in &passed {
                self.inherit_followers(earlier, follower, edge, passing);
            }
            freed_units.extend(passed);

            let step = &mut self.steps[self.units[earlier as usize].step];
            let users: Vec<_> = step.users.extract_if(.., |user| passing.contains(user)).collect();
            for &user in &users {
                if let Some(passed) = find(&self.units, &self.steps[user].units, target) {
                    self.inherit_followers(earlier, passed, Edge::Write, passing);
                }
            }
            freed_steps.extend(users);

            held_up.extend(self.waiting_for(earlier));
        }

        for (follower, edge) in freed_units {
            self.units[follower as usize].waits_for_writes -= u32::from(edge == Edge::Write);
            self.unblock_unit(follower, commands);
        }
        for step in freed_steps {
            self.unblock(step, commands);
        }
    }

    /// Makes the units that waited for `earlier` only by way of `passed` wait for it directly.
    /// Otherwise a post hook could start before the objects that it comes after.
    fn inherit_followers(&mut self, earlier: u32, passed: u32, edge: Edge, passing: &[StepIx]) {
        let mut links = vec![passed];
        let mut visited = HashSet::new();

        while let Some(link) = links.pop() {
            for later in self.waiting_for(link) {
                if !visited.insert(later) {
                    continue;
                }

                let state = &mut self.units[later as usize];
                if passing.contains(&state.step) {
                    links.push(later);
                } else if state.state == UnitState::Blocked {
                    state.waits += 1;
                    state.waits_for_writes += u32::from(edge == Edge::Write);
                    self.units[earlier as usize].followers.push((later, edge));
                }
            }
        }
    }

    /// Returns the units that wait for a unit, and those on its target that wait for its step.
    fn waiting_for(&self, unit: u32) -> Vec<u32> {
        let state = &self.units[unit as usize];
        let step = &self.steps[state.step];
        let of_steps = step.users.iter().chain(&step.dependents);
        of_steps
            .filter_map(|later| find(&self.units, &self.steps[*later].units, state.target))
            .chain(state.followers.iter().map(|(later, _)| *later))
            .collect()
    }
}
