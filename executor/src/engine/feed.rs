//! The events of a run for one reader: from its journal while this executor has the run, and else from the store.

use std::sync::Arc;

use switchyard_proto::{Kept, v1};
use tokio::time::{Instant, sleep};

use super::{
    history::Role,
    runs::Run,
    state::Engine,
    tail::Tail,
    upkeep::{OUTAGE, POLL},
};
use crate::{run::journal::Reader, store};

/// Reads the events of a run from a position to its end.
pub(crate) struct Feed {
    engine: Arc<Engine>,
    pub(crate) run_id: String,
    here: Option<Reader>,
    /// Set once the run is read from the store.
    tail: Option<Arc<Tail>>,
    after: u64,
    has_read: bool,
}

/// Why a feed has no further events.
#[derive(Debug)]
pub(crate) enum End {
    /// The summary was read.
    Complete,
    /// The run ended without a summary.
    Broken,
    /// This executor shuts down, and the run goes on in another.
    Elsewhere,
    UnknownRun,
    /// The run has only this many events.
    UnknownSequence {
        after: u64,
        last: u64,
    },
    Store(store::Error),
}

impl Feed {
    /// Reads a run from its first event. `run` is the run if it is in this executor.
    pub(crate) fn of(engine: Arc<Engine>, run_id: String, run: Option<&Run>) -> Self {
        Self { engine, run_id, here: run.map(|run| run.journal.read_all()), tail: None, after: 0, has_read: false }
    }

    /// Reads a run after the event with the sequence number `after`.
    pub(crate) async fn after(engine: Arc<Engine>, run_id: String, after: u64) -> Result<Self, End> {
        let run = engine.runs.find(&run_id);
        let here = run.as_ref().and_then(|run| run.journal.read(after));
        let mut tail = None;
        if here.is_none() {
            let last = match (run.filter(|run| !run.journal.is_stored()), &engine.history) {
                (Some(run), _) => return Err(End::UnknownSequence { after, last: run.journal.last_sequence() }),
                (None, None) => return Err(End::UnknownRun),
                (None, Some(history)) => {
                    let tail = tail.insert(tail_of(&engine, &run_id));
                    tail.last(history, after).await.map_err(End::Store)?.ok_or(End::UnknownRun)?
                }
            };
            if after > last {
                return Err(End::UnknownSequence { after, last });
            }
        }
        Ok(Self { engine, run_id, here, tail, after, has_read: false })
    }

    /// Returns the next events, at least one. A feed that starts at the end of a run returns its last event again.
    pub(crate) async fn next(&mut self) -> Result<Vec<Kept<v1::ExecuteResponse>>, End> {
        if let Some(reader) = &mut self.here {
            if let Some(events) = reader.next().await {
                (self.after, self.has_read) = (reader.position(), true);
                return Ok(events);
            }
            let Some(why) = reader.lost() else {
                return Err(if reader.is_complete() { End::Complete } else { End::Broken });
            };
            // Nobody continues the run of a command.
            if self.engine.history.as_ref().is_some_and(|history| history.role == Role::Command) {
                let text = format!("run {} was stopped, because it cannot be stored: {why}", self.run_id);
                return Err(End::Store(store::Error::Unavailable(text)));
            }
            self.here = None;
        }
        let history = self.engine.history.as_ref().ok_or(End::UnknownRun)?;
        let tail = self.tail.get_or_insert_with(|| tail_of(&self.engine, &self.run_id));
        let (draining, mut failing) = (self.engine.shutdown.token(), None);
        loop {
            draining.run_until_cancelled(tail.news(self.after)).await;
            match tail.events(history, self.after).await {
                Ok(None) => return Err(End::UnknownRun),
                Ok(Some(found)) if !found.events.is_empty() => {
                    (self.after, self.has_read) = (self.after + found.events.len() as u64, true);
                    return Ok(found.events);
                }
                Ok(Some(found)) => match found.verdict {
                    Some(_) if !self.has_read && self.after > 0 => {
                        (self.after, self.has_read) = (self.after - 1, true);
                        continue;
                    }
                    Some(v1::Verdict::Unspecified) => return Err(End::Broken),
                    Some(_) => return Err(End::Complete),
                    None => failing = None,
                },
                Err(store::Error::Unavailable(_))
                    if !tail.is_away() && failing.get_or_insert_with(Instant::now).elapsed() < OUTAGE => {}
                Err(error) => return Err(End::Store(error)),
            }
            draining.run_until_cancelled(sleep(POLL)).await.ok_or(End::Elsewhere)?;
        }
    }
}

fn tail_of(engine: &Engine, run_id: &str) -> Arc<Tail> {
    engine.tails.get(run_id.to_owned(), || Tail::new(run_id.to_owned()))
}
