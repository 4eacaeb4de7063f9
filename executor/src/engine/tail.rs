//! A stored run for all who read it in this executor: they wait for one poll, and what one of them has read serves the others.

use std::collections::VecDeque;

use prost::Message as _;
use switchyard_proto::{Kept, v1};
use tokio::sync::{Mutex, watch};

use super::history::History;
use crate::store::{self, Events};

/// Size of the events that are kept beside those of the last read, in bytes. A reader further behind asks the store.
const KEPT_BYTES: usize = 1 << 20;

pub(super) struct Tail {
    pub(super) run_id: String,
    head: watch::Sender<Head>,
    /// Locked during a request, so that the other readers find its result.
    read: Mutex<Read>,
}

/// How far the run is known to have got.
#[derive(Clone, Default, PartialEq)]
struct Head {
    /// `None` until the store has shown the run.
    last: Option<u64>,
    is_over: bool,
    /// Set while the store has been away for too long.
    outage: Option<store::Error>,
}

#[derive(Default)]
struct Read {
    /// The latest last.
    batches: VecDeque<Batch>,
    /// The number of all events and the verdict, once a reader has reached the end.
    end: Option<(u64, v1::Verdict)>,
}

struct Batch {
    after: u64,
    events: Vec<Kept<v1::ExecuteResponse>>,
    bytes: usize,
}

impl Tail {
    pub(super) fn new(run_id: String) -> Self {
        Self { run_id, head: watch::Sender::default(), read: Mutex::default() }
    }

    /// Takes the result of a poll: the run's last sequence number, or `None` if it is not in progress.
    pub(super) fn polled(&self, polled: Result<Option<u64>, store::Error>) {
        self.head.send_if_modified(|head| {
            let new = match polled {
                Ok(last) => Head { last: last.or(head.last), is_over: last.is_none(), outage: None },
                Err(error) => Head { outage: Some(error), ..head.clone() },
            };
            std::mem::replace(head, new) != *head
        });
    }

    /// Returns the run's last sequence number, or a known one that is `enough`; `None` if there is no such run.
    pub(super) async fn last(&self, history: &History, enough: u64) -> Result<Option<u64>, store::Error> {
        let finding = async {
            let _alone = self.read.lock().await;
            let known = self.head.borrow().last;
            if known >= Some(enough) {
                return Ok(known);
            }
            let Some(run) = history.counted(history.store.find(&self.run_id).await)? else { return Ok(None) };
            self.head.send_modify(|head| (head.last, head.is_over) = (Some(run.last_sequence), run.finished.is_some()));
            Ok(Some(run.last_sequence))
        };
        self.unless_away(finding).await
    }

    /// Waits until there may be events after this sequence number, or an end.
    pub(super) async fn news(&self, after: u64) {
        let is_new = |head: &Head| head.last.is_none_or(|last| last > after) || head.is_over || head.outage.is_some();
        self.head.subscribe().wait_for(is_new).await.ok();
    }

    /// Returns the next events after this sequence number; `None` if there is no such run.
    pub(super) async fn events(&self, history: &History, after: u64) -> Result<Option<Events>, store::Error> {
        let reading = async {
            let mut read = self.read.lock().await;
            if let Some(known) = read.after(after) {
                return Ok(Some(known));
            }
            let found = history.counted(history.store.events(&self.run_id, after).await)?;
            Ok(found.inspect(|found| read.add(after, found)))
        };
        self.unless_away(reading).await
    }

    /// Otherwise each reader in turn would wait for its own request to time out.
    async fn unless_away<T>(&self, request: impl Future<Output = Result<T, store::Error>>) -> Result<T, store::Error> {
        let outage = async { self.head.subscribe().wait_for(|head| head.outage.is_some()).await.ok()?.outage.clone() };
        tokio::select! {
            biased;
            Some(error) = outage => Err(error),
            result = Box::pin(request) => result,
        }
    }

    pub(super) fn is_away(&self) -> bool {
        self.head.borrow().outage.is_some()
    }
}

impl Read {
    fn after(&self, after: u64) -> Option<Events> {
        if let Some((_, verdict)) = self.end.filter(|(last, _)| *last == after) {
            return Some(Events { events: Vec::new(), verdict: Some(verdict) });
        }
        self.batches.iter().rev().find_map(|batch| {
            let events = batch.events.get(usize::try_from(after.checked_sub(batch.after)?).ok()?..)?;
            (!events.is_empty()).then(|| Events { events: events.to_vec(), verdict: None })
        })
    }

    fn add(&mut self, after: u64, Events { events, verdict }: &Events) {
        if events.is_empty() {
            self.end = verdict.map(|verdict| (after, verdict));
            return;
        }
        let mut kept: usize = self.batches.iter().map(|batch| batch.bytes).sum();
        while kept > KEPT_BYTES {
            kept -= self.batches.pop_front().map_or(kept, |batch| batch.bytes);
        }
        let bytes = events.iter().map(|event| event.encoded_len() + size_of_val(event)).sum();
        self.batches.push_back(Batch { after, events: events.clone(), bytes });
    }
}
