//! The events of one run, in order. The run writes them without waiting for readers, of which there
//! can be any number.
//!
//! All events are kept during the run, so a reader that is slow or reconnects never delays it, and
//! costs memory in proportion to the plan. Events are stored encoded, as they are
//! sent, and counted in the memory budget of all requests. An event is never refused for lack of
//! memory; new plans find less room instead.
//!
//! The journal of a stored run shows readers only what the store has committed ([`commit`]).

mod commit;
pub(crate) mod fit;

use std::{sync::Arc, time::SystemTime};

use parking_lot::Mutex;
use prost::Message;
use prost_types::Timestamp;
use switchyard_proto::{
    Kept,
    named_options::HasMessages as _,
    v1::{ExecuteResponse, NamedOption, RunSummary, execute_response::Event},
};
use switchyard_service::budget::Share;
use tokio::sync::{Notify, watch};

pub(crate) use self::commit::{Lost, Uncommitted};
use self::{
    commit::Pending,
    fit::{MAX_EVENT, brief, fit},
};

/// Maximum number of events in a batch for a reader, and the size in bytes from which no further
/// event is added to it.
pub(crate) const BATCH: usize = 64;
const BATCH_BYTES: usize = 256 * 1024;

/// Memory of an event besides its encoding, in bytes.
const OVERHEAD: usize = 64;
/// Maximum size of an ordinary event, in bytes; anything beyond counts as detail.
const ORDINARY: usize = 1024;
/// Size of all details from which further events are stored without them, in bytes.
const MAX_DETAIL: usize = 32 * 1024 * 1024;

/// The events of one run.
pub(crate) struct Journal {
    events: Mutex<JournalEvents>,
    /// Notifies readers of new events and of the end.
    progress: watch::Sender<JournalProgress>,
    /// Notifies the task that commits of something new.
    offered: Notify,
    /// Notifies it that the run waits for the commit.
    awaited: Notify,
}

struct JournalEvents {
    kept: Vec<Kept<ExecuteResponse>>,
    /// Their share of the memory budget.
    share: Share,
    /// Bytes of detail in them.
    detail: usize,
    /// Number of summary messages among them.
    summaries: usize,
    /// The options that they name. The summary lists all of them, because it quotes their messages.
    named_options: Vec<NamedOption>,
    /// Whether the summary is complete.
    complete: bool,
    /// `None` unless the run is stored.
    pending: Option<Pending>,
}

#[derive(Clone, Copy, Default)]
struct JournalProgress {
    length: usize,
    closed: bool,
    /// Number of committed checkpoints.
    checkpoints: u64,
    /// Whether the journal was closed because this executor no longer has the run.
    lost: bool,
}

/// Reads a journal from a position to its end.
pub(crate) struct JournalReader {
    journal: Arc<Journal>,
    next: usize,
    /// Whether it has returned any events.
    has_read: bool,
    progress: watch::Receiver<JournalProgress>,
}

impl Journal {
    /// Creates a journal whose events take their memory from `share`.
    pub(crate) fn new(share: Share) -> Arc<Self> {
        let events = JournalEvents {
            kept: Vec::new(),
            share,
            detail: 0,
            summaries: 0,
            named_options: Vec::new(),
            complete: false,
            pending: None,
        };
        Arc::new(Self {
            events: Mutex::new(events),
            progress: watch::Sender::default(),
            offered: Default::default(),
            awaited: Default::default(),
        })
    }

    /// Adds an event, cut to a size that every client accepts. Readers see it after the next
    /// [`publish`](Self::publish). Sequence numbers start at 1 and have no gaps.
    pub(crate) fn append(&self, mut event: Event) {
        let time = Some(Timestamp::from(SystemTime::now()));
        let mut events = self.events.lock();
        events.complete |= matches!(&event, Event::Summary(summary) if summary.complete);

        event.visit_messages(&mut |_, options| {
            NamedOption::add_new(&mut events.named_options, options)
        });
        if let Event::Summary(summary) = &mut event {
            summary.named_options.clone_from(&events.named_options);
        }

        let sequence = events.kept.len() as u64 + 1;
        let event = if events.detail > MAX_DETAIL { brief(event) } else { event };
        let mut message = ExecuteResponse { sequence, time, event: Some(event) };
        let mut kept = Kept::from(&message);
        if kept.encoded_len() > MAX_EVENT {
            message.event = message.event.map(fit);
            kept = Kept::from(&message);
        }
        if matches!(message.event, Some(Event::Summary(_))) {
            events.summaries += 1;
        } else {
            events.detail += kept.encoded_len().saturating_sub(ORDINARY);
        }
        events.share.take_anyway(kept.encoded_len() + OVERHEAD);
        events.kept.push(kept);
    }

    /// Makes new events visible to readers and wakes them. Separate from [`append`](Self::append),
    /// so that events of one moment are read as one batch: waking, sending and receiving for each
    /// event costs more than the event itself.
    pub(crate) fn publish(&self) {
        let mut events = self.events.lock();
        let length = events.kept.len();
        if let Some(pending) = &mut events.pending {
            pending.published = length;
            return self.offered.notify_one();
        }
        // Sent while the lock is held, so that readers never see the length shrink.
        self.progress
            .send_if_modified(|progress| std::mem::replace(&mut progress.length, length) != length);
    }

    /// Reports whether there are events that readers do not see yet.
    pub(crate) fn has_unpublished(&self) -> bool {
        let events = self.events.lock();
        let published = events
            .pending
            .as_ref()
            .map_or_else(|| self.progress.borrow().length, |pending| pending.published);
        published < events.kept.len()
    }

    /// Publishes all events and marks the journal as complete.
    pub(crate) fn close(&self) {
        if let Some(pending) = &mut self.events.lock().pending {
            pending.ends = true;
            return self.hurry();
        }
        self.publish();
        self.progress.send_modify(|progress| progress.closed = true);
    }

    /// Returns the sequence number of the newest event, of a stored run the newest committed one,
    /// or 0 if there is none.
    pub(crate) fn last_sequence(&self) -> u64 {
        let events = self.events.lock();
        (if events.pending.is_some() { self.progress.borrow().length } else { events.kept.len() })
            as u64
    }

    /// Returns the number of events, committed or not.
    pub(crate) fn appended(&self) -> u64 {
        self.events.lock().kept.len() as u64
    }

    /// Returns the memory that the events take, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.events.lock().share.held()
    }

    /// Returns the summary of a run that has ended. If it takes several messages, only the rows of
    /// the first are included, and `complete` is false.
    pub(crate) fn summary(&self) -> Option<RunSummary> {
        let events = self.events.lock();
        if !events.complete {
            return None;
        }
        let summary = |kept: &Kept<ExecuteResponse>| match kept.message().ok()?.event? {
            Event::Summary(summary) => Some(summary),
            _ => None,
        };
        // The messages of the summary are the last ones.
        let first = events.kept.len().checked_sub(events.summaries)?;
        let last = events.kept.last()?;
        let mut whole = summary(last)?;
        if events.summaries > 1 {
            whole.rows = summary(&events.kept[first])?.rows;
            whole.complete = false;
        }
        Some(whole)
    }

    /// Reports whether the run has written its complete summary.
    fn is_complete(&self) -> bool {
        self.events.lock().complete
    }

    /// Returns a reader for the events after sequence number `after`, or `None` if the journal has
    /// fewer events. At the end of a closed journal, the reader returns the last event once more,
    /// so that a client that watches from there still gets the summary.
    pub(crate) fn read(self: &Arc<Self>, after: u64) -> Option<JournalReader> {
        let next = usize::try_from(after).ok()?;
        (after <= self.last_sequence()).then(|| JournalReader { next, ..self.read_all() })
    }

    /// Returns a reader for all events.
    pub(crate) fn read_all(self: &Arc<Self>) -> JournalReader {
        JournalReader {
            journal: self.clone(),
            next: 0,
            has_read: false,
            progress: self.progress.subscribe(),
        }
    }
}

impl JournalReader {
    /// Returns the next events, at least one, or `None` at the end of the journal. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<Vec<Kept<ExecuteResponse>>> {
        let next = self.next;
        let progress = *self
            .progress
            .wait_for(|progress| progress.length > next || progress.closed)
            .await
            .ok()?;
        let next = match progress.length {
            length if length > next => next,
            _ if self.has_read || progress.lost => return None,
            // A reader that starts at the end gets the last event, to learn how the run ended.
            length => length.checked_sub(1)?,
        };
        self.has_read = true;
        let mut bytes = 0;
        let fits = |event: &&Kept<ExecuteResponse>| {
            let before = bytes;
            bytes += event.encoded_len();
            before < BATCH_BYTES
        };
        let batch: Vec<_> = {
            let events = self.journal.events.lock();
            events.kept[next..progress.length.min(next + BATCH)]
                .iter()
                .take_while(fits)
                .cloned()
                .collect()
        };
        self.next = next + batch.len();
        Some(batch)
    }

    /// Reports whether the journal holds a complete summary.
    pub(crate) fn is_complete(&self) -> bool {
        self.journal.is_complete()
    }

    /// Returns why the journal has ended before the run, if it has.
    pub(crate) fn lost(&self) -> Option<Lost> {
        self.journal.lost()
    }

    /// Returns the sequence number of the last event that was read or skipped.
    pub(crate) fn position(&self) -> u64 {
        self.next as u64
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use switchyard_proto::v1::{Failure, StepStarted, TargetResult};
    use switchyard_service::budget::Budget;

    use super::*;

    fn event(step: &str) -> Event {
        Event::StepStarted(StepStarted { step_id: step.into(), component: String::new() })
    }

    fn journal() -> Arc<Journal> {
        Journal::new(Budget::new(0).share(0))
    }

    async fn read_all(mut reader: JournalReader) -> Vec<u64> {
        let mut sequences = Vec::new();
        while let Some(batch) = reader.next().await {
            sequences.extend(batch.iter().map(|event| event.message().unwrap().sequence));
        }
        sequences
    }

    #[test]
    fn summary_lists_the_options_of_earlier_events_also_after_a_takeover() {
        let options =
            ["only", "fleet"].map(|name| NamedOption { name: name.into(), value: String::new() });
        let [before, after] = options.clone().map(|option| {
            let error = Some(Failure { named_options: vec![option], ..Failure::default() });
            Event::TargetResult(TargetResult { error, ..TargetResult::default() })
        });
        let recorded =
            Kept::from(&ExecuteResponse { sequence: 1, time: None, event: Some(before) });
        let journal = Journal::stored(Budget::new(0).share(0), vec![recorded], 0);

        journal.append(after);
        journal.append(Event::Summary(RunSummary { complete: true, ..RunSummary::default() }));

        assert_eq!(journal.summary().unwrap().named_options, options);
    }

    #[tokio::test]
    async fn every_reader_gets_everything_in_order_without_gaps() {
        let journal = journal();
        journal.append(event("a"));
        journal.publish();
        assert!(journal.read(2).is_none(), "nothing was written there");
        let early = tokio::spawn(read_all(journal.read_all()));
        let at_the_end = tokio::spawn(read_all(journal.read(1).unwrap()));
        tokio::task::yield_now().await;
        for _ in 0..200 {
            journal.append(event("b"));
        }
        journal.close();
        assert_eq!(early.await.unwrap(), (1..=201).collect::<Vec<_>>());
        assert_eq!(at_the_end.await.unwrap(), (2..=201).collect::<Vec<_>>());
        assert_eq!(read_all(journal.read(199).unwrap()).await, [200, 201]);
        // A reader that begins at the end gets the last event once more.
        assert_eq!(read_all(journal.read(201).unwrap()).await, [201]);
        assert!(journal.read(202).is_none());
    }

    #[tokio::test]
    async fn what_happens_in_one_moment_is_read_in_one_piece() {
        let journal = journal();
        let mut reader = journal.read_all();
        journal.append(event("a"));
        assert!(reader.next().now_or_never().is_none(), "nothing was published yet");
        journal.append(event("b"));
        journal.publish();
        assert_eq!(reader.next().await.map(|events| events.len()), Some(2));
        journal.publish();
        assert!(reader.next().now_or_never().is_none(), "nothing came");
    }

    #[tokio::test]
    async fn a_reader_is_given_large_events_a_few_at_a_time() {
        let journal = journal();
        for _ in 0..10 {
            journal.append(event(&"x".repeat(BATCH_BYTES / 2)));
        }
        journal.close();
        let mut reader = journal.read_all();
        assert_eq!(reader.next().await.map(|events| events.len()), Some(2));
        assert_eq!(read_all(journal.read_all()).await.len(), 10);
    }

    #[test]
    fn events_are_counted_in_the_budget_and_given_back_with_the_journal() {
        let budget = Budget::new(1000);
        let journal = Journal::new(budget.share(0));
        journal.append(event(&"x".repeat(5000)));
        assert!((5000..5200).contains(&budget.held()), "{}", budget.held());
        assert_eq!(journal.bytes(), budget.held());
        drop(journal);
        assert_eq!(budget.held(), 0);
    }
}
