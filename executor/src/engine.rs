//! The life of a run, without a call. A plan is accepted ([`intake`]), and its [`request`] joins a
//! run or [`start`]s one: the clusters are checked ([`preflight`]) and locked ([`locks`]), and the
//! run becomes a [`task`] of its own. [`runs`] holds it for those who watch it ([`feed`]), look it
//! up or cancel it ([`queries`]), if they have one of the [`permits`].
//!
//! A caller can find and cancel a run by its [`request_id`]. Clusters keep a [`record`] of each
//! run, which [`deployments`] reads, and which decides the [`order`] of requests.
//!
//! With a store ([`history`]), executors hold [`claims`] on their runs, and a run can change hands
//! ([`takeover`]). One [`poll`] serves all who wait at the [`tail`] of a [`stored_run`] or a
//! rollout. [`rollouts`] start runs of their own ([`child`]), and keep others from their
//! deployments ([`reservations`]).

mod by_name;
pub(crate) mod callers;
pub(crate) mod chart_facts;
mod child;
mod claims;
mod cluster;
pub(crate) mod deployments;
mod error;
pub(crate) mod feed;
mod fleet;
mod follow_up;
mod helm_release;
pub(crate) mod history;
pub(crate) mod intake;
mod locks;
mod log;
mod named_revision;
mod order;
mod owners;
mod permissions;
pub(crate) mod permits;
mod poll;
pub(crate) mod preflight;
mod preview;
mod queries;
mod record;
mod request;
pub(crate) mod request_id;
mod reservations;
mod revision_place;
pub(crate) mod rollouts;
pub(crate) mod runs;
mod start;
mod state;
mod stored_run;
mod tail;
mod takeover;
mod task;
mod upkeep;

use std::sync::Arc;

pub(crate) use self::{
    error::{Error, record_refusal},
    start::CallerState,
    state::{Config, Engine},
};

/// Returns a new engine. If it has a store, it works for that in the background until it drains.
pub(crate) fn open(config: Config) -> Arc<Engine> {
    let engine = Arc::new(Engine::new(config));
    if let Some(history) = engine.history.clone() {
        engine.tasks.spawn(upkeep::serve(engine.clone(), history));
    }
    engine
}
