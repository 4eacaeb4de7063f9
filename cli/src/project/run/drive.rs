//! Carries out what the project's machine orders.

use futures::{StreamExt as _, future::LocalBoxFuture, stream::FuturesUnordered};

use super::work::ProjectContext;
use crate::{
    project::decide::{
        machine::{Machine, MachineEvent, Order, Phase},
        schedule::Skipped,
    },
    view::project::Ending,
};

impl ProjectContext<'_> {
    /// Work in progress has to watch for an interrupt itself, and is always waited for.
    pub(super) async fn drive(&self) {
        let stop = self.online.stop;
        let mut machine = Machine::new(self.members.clone(), self.rules);
        let mut running = FuturesUnordered::new();
        let mut event = MachineEvent::Began;
        let mut is_interrupted = false;
        let mut shown = Phase::Done;

        loop {
            let orders = machine.handle(event);
            if machine.phase() != shown {
                shown = machine.phase();
                self.show_progress(shown);
            }
            running.extend(orders.into_iter().filter_map(|order| self.begin(order)));

            event = tokio::select! {
                biased;
                // This comes first, so that nothing starts after an interrupt.
                () = stop.cancelled(), if !is_interrupted && !running.is_empty() => {
                    is_interrupted = true;
                    MachineEvent::Interrupted
                }
                ended = running.next() => match ended {
                    Some(ended) => ended,
                    None => return,
                },
            };
        }
    }

    /// Returns the work of an order, unless it only changes what is reported.
    fn begin(&self, order: Order) -> Option<LocalBoxFuture<'_, MachineEvent>> {
        Some(match order {
            Order::Skip(position, why) => {
                self.record_skipped(position, why);
                return None;
            }
            Order::Keep(position, cause) => {
                self.record_kept(position, &cause);
                return None;
            }
            Order::Deploy { position, prunes } => Box::pin(async move {
                MachineEvent::Deployed(position, self.deploy(position, prunes).await)
            }),
            Order::AwaitReady(position) => Box::pin(async move {
                MachineEvent::Awaited { position, is_ready: self.await_ready(position).await }
            }),
            Order::GoBack(position) => Box::pin(async move {
                self.go_back(position).await;
                MachineEvent::WentBack(position)
            }),
            Order::Search(position) => {
                Box::pin(
                    async move { MachineEvent::Searched(position, self.search(position).await) },
                )
            }
            Order::ReadDeclarations => {
                Box::pin(async move { MachineEvent::Declared(self.declarations().await) })
            }
            Order::Remove(position, removal) => Box::pin(async move {
                let has_succeeded = self.remove(position, removal).await;
                MachineEvent::Removed { position, has_succeeded }
            }),
        })
    }

    fn show_progress(&self, phase: Phase) {
        let screen = self.preparer.screen;
        screen.end_progress();

        let positions = 0..self.tasks.len();
        let undeploys = positions.clone().filter(|&position| self.undeploys(position)).count();
        let count = match phase {
            Phase::Deploy | Phase::LastLook | Phase::GoBack => positions.len() - undeploys,
            Phase::Remove => undeploys,
            Phase::Search | Phase::ReadDeclarations | Phase::Done => 0,
        };
        if count > 0 {
            screen.begin_progress(count as u64);
        }
    }

    pub(super) fn record_skipped(&self, position: usize, why: Skipped) {
        match why {
            Skipped::Withheld { because } => {
                let why = format!("because of {}", self.tasks[because].name);
                self.skip(position, Ending::Withheld, why);
            }
            Skipped::Stopped => self.skip(position, Ending::NotStarted, String::new()),
        }
    }
}
