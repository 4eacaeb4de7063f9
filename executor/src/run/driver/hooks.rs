//! Waits for the work on hooks that is not a step of the schedule: running the hooks that an
//! earlier run has recorded, and writing the record for later runs.

use std::pin::pin;

use tokio::sync::mpsc;

use super::{Control, Driver};
use crate::actions::{Actions, Moment};

impl<F: Actions> Driver<F> {
    /// Runs the recorded hooks whose event has come, and reports each as it starts and ends.
    pub(super) async fn hooks(&mut self, moment: Moment) {
        let (sender, mut reports) = mpsc::unbounded_channel();
        let mut work = pin!(self.actions.clone().recorded_hooks(moment, self.stop.clone(), sender));
        let abandoned = self.abandoned.clone();

        loop {
            tokio::select! {
                biased;
                Some(control) = self.controls.recv() => drop(self.control(control)),
                Some(report) = reports.recv() => {
                    self.account.recorded_hook(report);
                    self.account.journal.publish();
                }
                () = abandoned.cancelled() => break,
                () = &mut work => break,
            }
        }

        while let Ok(report) = reports.try_recv() {
            self.account.recorded_hook(report);
        }
        self.account.hooks.abandon_running(&self.plan, &self.account.journal);
    }

    /// Has the clusters record what later runs need to know of the hooks.
    pub(super) async fn end_hooks(&mut self) {
        let states = self.account.cluster_states();
        let none_left = self.account.left_overs.none_left();
        let mut work = pin!(self.actions.clone().end_hooks(states, none_left));

        while !self.abandoned.is_cancelled() {
            tokio::select! {
                biased;
                warnings = &mut work => return self.account.hooks.warnings.extend(warnings),
                // There is nothing left for a cancel to stop.
                Some(control) = self.controls.recv() => {
                    if matches!(control, Control::Abandon) {
                        return;
                    }
                }
            }
        }
    }
}
