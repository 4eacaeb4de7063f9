//! Waits for the last look at the objects that were ready, and reports what it finds.

use std::pin::pin;

use switchyard_proto::v1;
use tokio::time::Instant;

use super::{Driver, Stage, progress::REPORT_EVERY};
use crate::{
    actions::{Actions, LostReadiness},
    plan::Target,
    run::report::Waiting,
};

impl<F: Actions> Driver<F> {
    /// Takes the last look if the run waits for readiness, and would otherwise report a success or
    /// a rollback.
    pub(super) async fn last_look(&mut self) {
        let waits = self.plan.deploys() && self.plan.options.wait_until_ready;
        let claims_readiness = match self.stage {
            Stage::Forward => self.account.verdict() == v1::Verdict::Succeeded,
            _ => !self.changed.is_empty(),
        };
        if !waits || !claims_readiness {
            return;
        }

        let mut look =
            pin!(self.actions.clone().last_look(self.stop.clone(), self.updates.clone()));
        let abandoned = self.abandoned.clone();
        loop {
            tokio::select! {
                biased;
                Some(control) = self.controls.recv() => drop(self.control(control)),
                Some(update) = self.updated.recv() => {
                    self.update(update);
                    self.account.journal.publish();
                }
                () = abandoned.cancelled() => break,
                () = &mut look => break,
            }
        }

        while let Ok(update) = self.updated.try_recv() {
            self.update(update);
        }
    }

    /// Reports that the last look waits for an object, at most once per [`REPORT_EVERY`].
    pub(super) fn recovering(&mut self, LostReadiness { step, cluster, ready }: LostReadiness) {
        if self
            .recovering
            .get(&(step, cluster))
            .is_some_and(|reported| reported.elapsed() < REPORT_EVERY)
        {
            return;
        }

        self.recovering.insert((step, cluster), Instant::now());
        let waiting = Waiting {
            text: ready.note.unwrap_or_default(),
            readiness: ready.readiness,
            attempts: 0,
        };
        self.account.waits(step, Target::Cluster(cluster), &waiting);
    }
}
