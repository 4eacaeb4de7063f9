//! Keeps the deletions on one target in the order of their phases.

use std::collections::BTreeMap;

use crate::plan::removal::DeletionPhase;

/// The phases of a lane that are not over. The first of them has begun.
#[derive(Default)]
pub(super) struct Phases(BTreeMap<DeletionPhase, PhaseUnits>);

#[derive(Default)]
struct PhaseUnits {
    units: Vec<u32>,
    /// Number of units that have not ended.
    open: usize,
}

impl Phases {
    pub(super) fn add(&mut self, phase: DeletionPhase, unit: u32) {
        let members = self.0.entry(phase).or_default();
        members.units.push(unit);
        members.open += 1;
    }

    /// Returns the units that wait for an earlier phase.
    pub(super) fn waiting(&self) -> impl Iterator<Item = u32> {
        self.0.values().skip(1).flat_map(|members| members.units.iter().copied())
    }

    /// Records that a unit has ended, and returns the units whose phase begins now. A unit that is
    /// withheld or cancelled may end before its phase has begun.
    pub(super) fn ended(&mut self, phase: DeletionPhase) -> Vec<u32> {
        let Some(members) = self.0.get_mut(&phase) else { return Vec::new() };
        members.open -= 1;
        if members.open > 0 {
            return Vec::new();
        }

        self.0.remove(&phase);
        let next = self.0.first_entry().filter(|next| *next.key() > phase);
        next.map(|mut next| std::mem::take(&mut next.get_mut().units)).unwrap_or_default()
    }
}
