//! A stored run for all who read it in this executor: what one of them has read serves the others.

use std::collections::VecDeque;

use prost::Message as _;
use switchyard_proto::{Kept, v1};
use tokio::sync::Mutex;

use super::{
    history::History,
    tail::{LogLength, LogReadResult},
};
use crate::store::{self, EventPage};

/// Size of the events that are kept beside those of the last read, in bytes. A reader further
/// behind asks the store.
const KEPT_BYTES: usize = 1 << 20;

pub(super) struct StoredRun {
    run_id: String,
    pub(super) tail: LogLength,
    /// Locked during a request, so that the other readers find its result.
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// The latest last.
    batches: VecDeque<EventBatch>,
    /// The number of all events and the verdict, once a reader has reached the end.
    end: Option<(u64, v1::Verdict)>,
}

struct EventBatch {
    after: u64,
    events: Vec<Kept<v1::ExecuteResponse>>,
    bytes: usize,
}

impl StoredRun {
    pub(super) fn new(run_id: String) -> Self {
        Self { run_id, tail: LogLength::default(), cache: Mutex::default() }
    }

    /// Returns the run's last sequence number, or a known one that is `enough`; `None` if there is
    /// no such run.
    pub(super) async fn last_sequence(
        &self,
        history: &History,
        enough: u64,
    ) -> Result<Option<u64>, store::Error> {
        let finding = async {
            let _alone = self.cache.lock().await;
            let known = self.tail.length();
            if known >= Some(enough) {
                return Ok(known);
            }
            let Some(run) = history.counted(history.store.find(&self.run_id).await)? else {
                return Ok(None);
            };
            self.tail.set_length(run.last_sequence);
            if run.finished.is_some() {
                self.tail.set_ended();
            }
            Ok(Some(run.last_sequence))
        };
        self.tail.unless_failed(finding).await
    }

    /// Waits for events after this sequence number, or for the end of the run. Returns `None` if
    /// there is no such run.
    pub(super) async fn next(
        &self,
        history: &History,
        after: u64,
    ) -> Result<Option<EventPage>, store::Error> {
        let attempt = || async move {
            if self.tail.has_news(after) {
                self.read(history, after).await
            } else {
                Ok(LogReadResult::UpToDate)
            }
        };
        self.tail.follow(attempt).await
    }

    /// Like [`next`](Self::next), without waiting.
    pub(super) async fn read(
        &self,
        history: &History,
        after: u64,
    ) -> Result<LogReadResult<Option<EventPage>>, store::Error> {
        let reading = async {
            let mut cache = self.cache.lock().await;
            if let Some(known) = cache.after(after) {
                return Ok(LogReadResult::Found(Some(known)));
            }
            let Some(found) = history.counted(history.store.events(&self.run_id, after).await)?
            else {
                return Ok(LogReadResult::Found(None));
            };
            cache.add(after, &found);
            let is_nothing = found.events.is_empty() && found.verdict.is_none();
            Ok(if is_nothing { LogReadResult::TooEarly } else { LogReadResult::Found(Some(found)) })
        };
        self.tail.unless_failed(reading).await
    }
}

impl Cache {
    fn after(&self, after: u64) -> Option<EventPage> {
        if let Some((last, verdict)) = self.end
            && last == after
        {
            return Some(EventPage { events: Vec::new(), verdict: Some(verdict) });
        }
        self.batches.iter().rev().find_map(|batch| {
            let first = usize::try_from(after.checked_sub(batch.after)?).ok()?;
            let events = batch.events.get(first..)?;
            (!events.is_empty()).then(|| EventPage { events: events.to_vec(), verdict: None })
        })
    }

    fn add(&mut self, after: u64, EventPage { events, verdict }: &EventPage) {
        if events.is_empty() {
            self.end = verdict.map(|verdict| (after, verdict));
            return;
        }
        let mut kept: usize = self.batches.iter().map(|batch| batch.bytes).sum();
        while kept > KEPT_BYTES
            && let Some(oldest) = self.batches.pop_front()
        {
            kept -= oldest.bytes;
        }
        let bytes = events.iter().map(|event| event.encoded_len() + size_of_val(event)).sum();
        self.batches.push_back(EventBatch { after, events: events.clone(), bytes });
    }
}
