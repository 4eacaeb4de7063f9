//! Rollouts at work. [`create`] stores one, unless its request is [`repeated`]. [`calls`] read and
//! steer it, [`diffs`] are what its dry runs have shown, and its [`log`] commits what
//! [`crate::rollout`] decides.
//!
//! No executor owns a rollout. Each claims tasks from a [`queue`]; a [`task`] is one [`run`] or one
//! [`soak`] on a cluster. A soak looks at its [`watched`] cluster, and evaluates the [`checks`] of
//! its stage. [`webhooks`] are told of what is in the log, and its [`trace`] follows from that too.
//! A cluster's record says what its version has been [`verified`] by.

mod access;
mod calls;
mod checks;
mod create;
mod diffs;
mod log;
mod queue;
mod repeated;
mod requested;
mod run;
mod setup;
mod soak;
mod task;
mod trace;
mod verified;
mod watched;
mod webhooks;

use switchyard_service::in_use::InUse;

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::AtomicUsize},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use self::{diffs::StageDiffs, log::Rollout};
use super::{
    history::{History, ProgramKind},
    state::Engine,
};
use crate::store::{rollouts::RolloutKey, tasks::OF_SERVERS};

/// The rollouts of a store, as one executor has them.
pub(crate) struct Rollouts {
    engine: Arc<Engine>,
    history: Arc<History>,
    /// The rollouts that this executor works on, or that somebody reads here.
    in_use: InUse<RolloutKey, Rollout>,
    /// The queues from which tasks are claimed. Servers share one. Each rollout of a command has
    /// its own, so that a command works only on the rollouts that its user has named.
    queues: Mutex<BTreeSet<i64>>,
    /// Notified when there may be a new task.
    wake: Arc<Notify>,
    /// Number of events that were too old to be sent to their webhook. A command has no log in
    /// which its user would see that.
    given_up: AtomicUsize,
    /// A command's warnings about the events that their receiver has refused for good.
    refusals: Mutex<Vec<String>>,
}

impl Rollouts {
    /// Begins to work on rollouts, until the executor drains. Returns `None` if it has no store.
    pub(crate) fn open(engine: &Arc<Engine>) -> Option<Arc<Self>> {
        let history = engine.history.clone()?;
        let queues = Mutex::new(match history.role {
            ProgramKind::Server => BTreeSet::from([OF_SERVERS]),
            ProgramKind::Command => BTreeSet::new(),
        });
        let rollouts = Arc::new(Self {
            engine: engine.clone(),
            history,
            in_use: InUse::default(),
            queues,
            wake: Arc::default(),
            given_up: AtomicUsize::new(0),
            refusals: Mutex::default(),
        });
        engine.tasks.spawn(queue::serve(rollouts.clone()));
        engine.tasks.spawn(webhooks::serve(rollouts.clone()));
        Some(rollouts)
    }

    fn get(&self, key: RolloutKey) -> Arc<Rollout> {
        self.in_use.get(key.clone(), || {
            let tail = self.engine.rollout_tails.get(key.number, Default::default);
            Rollout::new(key, self.history.clone(), self.wake.clone(), tail)
        })
    }

    /// Has this executor look for the tasks of a rollout now.
    fn take_up(&self, rollout: &Rollout) {
        if self.history.role == ProgramKind::Command {
            self.queues.lock().insert(rollout.key.number);
        }
        self.wake.notify_one();
    }
}
