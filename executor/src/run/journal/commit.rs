//! The journal of a stored run. Its events reach readers after their commit, so that a sequence
//! number that anybody has seen never gets another meaning. Checkpoints go with them: what a
//! successor needs to know and the events do not tell.

use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use prost::Message;
use switchyard_proto::{
    Kept,
    named_options::HasMessages as _,
    v1::{ExecuteResponse, NamedOption},
};
use switchyard_service::budget::Share;

use super::{Journal, OVERHEAD};
use crate::policy::resume::{Recorder, checkpoint::Sink};

/// Why this executor no longer has a run. Nothing more of it is stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Lost(pub(crate) String);

/// What waits for its commit, besides the newest events.
#[derive(Default)]
pub(super) struct Pending {
    /// Number of events that the run has published.
    pub(super) published: usize,
    /// Whether the run has closed the journal.
    pub(super) ends: bool,
    checkpoints: Vec<Bytes>,
    /// Number of all checkpoints of the run.
    noted: u64,
    lost: Option<Lost>,
}

/// What is to be committed in one transaction.
pub(crate) struct Uncommitted {
    pub(crate) first_sequence: u64,
    pub(crate) events: Vec<Kept<ExecuteResponse>>,
    pub(crate) first_checkpoint: u64,
    pub(crate) checkpoints: Vec<Bytes>,
    /// Whether this is the last of the run.
    pub(crate) ends: bool,
}

impl Journal {
    /// Creates the journal of a stored run, of which `events` and this many checkpoints are
    /// committed already.
    pub(crate) fn stored(
        share: Share,
        events: Vec<Kept<ExecuteResponse>>,
        checkpoints: u64,
    ) -> Arc<Self> {
        let journal = Self::new(share);
        let length = events.len();
        journal.progress.send_modify(|progress| {
            (progress.length, progress.checkpoints) = (length, checkpoints)
        });
        let mut own = journal.events.lock();
        own.share.take_anyway(events.iter().map(|event| event.encoded_len() + OVERHEAD).sum());
        for mut event in events.iter().filter_map(|event| event.message().ok()) {
            event.visit_messages(&mut |_, options| {
                NamedOption::add_new(&mut own.named_options, options)
            });
        }
        own.kept = events;
        own.pending = Some(Pending { published: length, noted: checkpoints, ..Pending::default() });
        drop(own);
        journal
    }

    pub(crate) fn is_stored(&self) -> bool {
        self.events.lock().pending.is_some()
    }

    /// Returns the recorder for the run's checkpoints.
    pub(crate) fn recorder(self: &Arc<Self>) -> Recorder {
        Recorder(self.is_stored().then(|| self.clone() as Arc<dyn Sink>))
    }

    /// Adds a checkpoint, and waits until it is committed with everything before it.
    async fn checkpoint(&self, checkpoint: Bytes) -> Result<(), Lost> {
        let Some(count) = self.add(checkpoint) else { return Ok(()) };
        self.hurry();
        self.progress
            .subscribe()
            .wait_for(|progress| progress.checkpoints >= count || progress.closed)
            .await
            .ok();
        self.lost().map_or(Ok(()), Err)
    }

    /// Adds a checkpoint, which is committed no later than any event after it. Returns the number
    /// of checkpoints; `None` if the run is not stored.
    fn add(&self, checkpoint: Bytes) -> Option<u64> {
        let mut events = self.events.lock();
        let pending = events.pending.as_mut()?;
        pending.checkpoints.push(checkpoint);
        pending.noted += 1;
        self.offered.notify_one();
        Some(pending.noted)
    }

    /// Waits until the events and checkpoints so far are committed, or never will be.
    pub(crate) async fn flush(&self) {
        let length = self.events.lock().kept.len();
        let noted = self.events.lock().pending.as_ref().map_or(0, |pending| pending.noted);
        self.hurry();
        self.progress
            .subscribe()
            .wait_for(|progress| {
                (progress.length >= length && progress.checkpoints >= noted) || progress.closed
            })
            .await
            .ok();
    }

    /// Waits until the end of the journal is committed, or never will be.
    pub(crate) async fn closed(&self) {
        self.progress.subscribe().wait_for(|progress| progress.closed).await.ok();
    }

    pub(super) fn hurry(&self) {
        self.offered.notify_one();
        self.awaited.notify_one();
    }

    /// Returns when the run waits for a commit.
    pub(crate) async fn awaited(&self) {
        self.awaited.notified().await;
    }

    /// Waits until there is something to commit, and takes it. Call [`committed`](Self::committed)
    /// before the next call.
    pub(crate) async fn uncommitted(&self) -> Uncommitted {
        loop {
            // Whoever waits by now is served by this commit, and must not cut the pause after it
            // short.
            self.awaited.notified().now_or_never();
            if let Some(uncommitted) = self.take() {
                return uncommitted;
            }
            self.offered.notified().await;
        }
    }

    fn take(&self) -> Option<Uncommitted> {
        let events = &mut *self.events.lock();
        let pending = events.pending.as_mut().filter(|pending| pending.lost.is_none())?;
        let progress = *self.progress.borrow();
        // The summary goes with the end, or a successor would add a second one.
        let length = events.kept.len() - if pending.ends { 0 } else { events.summaries };
        (length > progress.length || !pending.checkpoints.is_empty() || pending.ends).then(|| {
            Uncommitted {
                first_sequence: progress.length as u64 + 1,
                events: events.kept[progress.length..length].to_vec(),
                first_checkpoint: progress.checkpoints,
                checkpoints: std::mem::take(&mut pending.checkpoints),
                ends: pending.ends,
            }
        })
    }

    /// Shows readers the next events, which the store has committed with this many checkpoints.
    pub(crate) fn committed(&self, events: usize, checkpoints: usize, ends: bool) {
        self.progress.send_modify(|progress| {
            if !progress.lost {
                progress.length += events;
                progress.checkpoints += checkpoints as u64;
                progress.closed = ends;
            }
        });
    }

    /// Closes the journal before the end of the run. Has no effect once it is closed.
    pub(crate) fn lose(&self, why: Lost) {
        let mut events = self.events.lock();
        let Some(pending) = &mut events.pending else { return };
        self.progress.send_modify(|progress| {
            if !progress.closed {
                progress.closed = true;
                progress.lost = true;
                pending.lost = Some(why);
            }
        });
    }

    pub(crate) fn lost(&self) -> Option<Lost> {
        self.events.lock().pending.as_ref()?.lost.clone()
    }
}

impl Sink for Journal {
    fn note(&self, checkpoint: Bytes) {
        self.add(checkpoint);
    }

    fn commit(&self, checkpoint: Bytes) -> BoxFuture<'_, bool> {
        self.checkpoint(checkpoint).map(|result| result.is_ok()).boxed()
    }
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::{RunSummary, StepStarted, execute_response::Event};
    use switchyard_service::budget::Budget;

    use super::*;

    fn journal() -> Arc<Journal> {
        let journal = Journal::stored(Budget::new(0).share(0), Vec::new(), 0);
        journal.append(Event::StepStarted(StepStarted::default()));
        journal.publish();
        journal
    }

    fn commit(journal: &Journal) -> (u64, usize, usize, bool) {
        let Uncommitted { first_sequence, events, checkpoints, ends, .. } = journal.take().unwrap();
        journal.committed(events.len(), checkpoints.len(), ends);
        (first_sequence, events.len(), checkpoints.len(), ends)
    }

    #[test]
    fn readers_and_checkpoints_wait_for_the_commit() {
        let journal = journal();
        let mut reader = journal.read_all();
        let mut checkpoint = Box::pin(journal.checkpoint(Bytes::new()));
        assert_eq!((&mut checkpoint).now_or_never(), None);
        assert!(reader.next().now_or_never().is_none() && journal.read(1).is_none());
        assert_eq!(commit(&journal), (1, 1, 1, false));
        assert_eq!(checkpoint.now_or_never(), Some(Ok(())));
        assert_eq!(reader.next().now_or_never().unwrap().unwrap().len(), 1);
    }

    #[test]
    fn summary_is_committed_with_the_end() {
        let journal = journal();
        journal.append(Event::Summary(RunSummary::default()));
        assert_eq!(commit(&journal), (1, 1, 0, false));
        journal.append(Event::Summary(RunSummary { complete: true, ..RunSummary::default() }));
        assert!(journal.take().is_none());
        journal.close();
        assert_eq!(commit(&journal), (2, 2, 0, true));
        journal.lose(Lost("late".into()));
        assert_eq!(journal.lost(), None);
    }

    #[test]
    fn lost_journal_shows_and_stores_nothing_more() {
        let journal = journal();
        let why = Lost("taken over".into());
        journal.lose(why.clone());
        assert!(journal.take().is_none());
        assert_eq!(journal.checkpoint(Bytes::new()).now_or_never(), Some(Err(why)));
        assert_eq!(journal.read_all().next().now_or_never(), Some(None));
    }
}
