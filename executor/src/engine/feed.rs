//! The events of a run for one reader: from its journal while this executor has the run, and else from the store.

use std::{sync::Arc, time::Duration};

use switchyard_proto::{Kept, v1};
use tokio::time::{Instant, sleep};

use super::{history::Role, runs::Run, state::Engine, takeover::history_to_read};
use crate::{run::journal::Reader, store};

/// Pause between reads of a run that another executor has.
const POLL: Duration = Duration::from_millis(150);
/// Time for which a reader waits for a store that is away: enough for a restart or a failover.
const OUTAGE: Duration = Duration::from_secs(30);

/// Reads the events of a run from a position to its end.
pub(crate) struct Feed {
    engine: Arc<Engine>,
    pub(crate) run_id: String,
    here: Option<Reader>,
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
        Self { engine, run_id, here: run.map(|run| run.journal.read_all()), after: 0, has_read: false }
    }

    /// Reads a run after the event with the sequence number `after`.
    pub(crate) async fn after(engine: Arc<Engine>, run_id: String, after: u64) -> Result<Self, End> {
        let run = engine.runs.find(&run_id);
        let here = run.as_ref().and_then(|run| run.journal.read(after));
        if here.is_none() {
            let last = match (run.filter(|run| !run.journal.is_stored()), &engine.history) {
                (Some(run), _) => return Err(End::UnknownSequence { after, last: run.journal.last_sequence() }),
                (None, None) => return Err(End::UnknownRun),
                (None, Some(history)) => {
                    let found = history.counted(history.store.find(&run_id).await).map_err(End::Store)?;
                    found.ok_or(End::UnknownRun)?.last_sequence
                }
            };
            if after > last {
                return Err(End::UnknownSequence { after, last });
            }
        }
        Ok(Self { engine, run_id, here, after, has_read: false })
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
        let mut answered = Instant::now();
        loop {
            let history = history_to_read(&self.engine).await.ok_or(End::UnknownRun)?;
            match history.counted(history.store.events(&self.run_id, self.after).await) {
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
                    None => answered = Instant::now(),
                },
                Err(store::Error::Unavailable(_)) if answered.elapsed() < OUTAGE => {}
                Err(error) => return Err(End::Store(error)),
            }
            self.engine.shutdown.token().run_until_cancelled(sleep(POLL)).await.ok_or(End::Elsewhere)?;
        }
    }
}
