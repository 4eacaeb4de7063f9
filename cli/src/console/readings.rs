//! Responses of the API that requests share.
//!
//! Only a request starts a read, so a console that nobody looks at asks for nothing. A read goes on
//! without its request, and a slow one delays no page for long.

use std::{
    any::{Any, TypeId},
    collections::HashMap,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout, timeout_at},
};
use tonic::Status;

use super::problem::Problem;

/// Time limit for a read. The executor's own limits are shorter, and name their causes.
const LIMIT: Duration = Duration::from_secs(90);
/// Time for which a value is still shown while its next read is overdue.
const GRACE: Duration = Duration::from_secs(5);
/// Time after which a reading that nobody has asked for is dropped.
const UNUSED: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub(super) struct Pace {
    /// The shortest pause between two reads.
    pub(super) pause: Duration,
    /// How long after the start of a read its requests wait for it.
    pub(super) patience: Duration,
}

/// A value and its age. The error is [`Problem::Pending`] if a read is in progress, and no recent
/// one has ended.
type Answer<T> = Result<(Arc<T>, Duration), Problem>;

/// The readings, by the type of their value and a key.
#[derive(Default)]
pub(super) struct Readings(Mutex<HashMap<(TypeId, Vec<String>), Slot>>);

struct Slot {
    state: watch::Sender<State>,
    last_use: Instant,
}

#[derive(Default)]
struct State {
    last: Option<Reading>,
    /// The start of the read in progress.
    reading_since: Option<Instant>,
}

struct Reading {
    result: Result<Arc<dyn Any + Send + Sync>, Status>,
    ended: Instant,
    took: Duration,
}

impl Readings {
    /// Returns the value for a key, and first starts `read` if that is due. `read` gets the value
    /// before, so that it can add to that.
    pub(super) async fn get<T, F>(
        &self,
        key: Vec<String>,
        pace: Pace,
        read: impl FnOnce(Option<Arc<T>>) -> F,
    ) -> Answer<T>
    where
        T: Send + Sync + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let state = self.state_of((TypeId::of::<T>(), key));
        if state.send_if_modified(|state| state.begin_if_due(pace)) {
            let before = state.borrow().last.as_ref().and_then(|last| last.value().ok());
            tokio::spawn(carry_out(read(before), state.clone()));
        }

        let deadline = state.borrow().deadline(pace);
        if let Some(deadline) = deadline {
            let mut updates = state.subscribe();
            let ended = updates.wait_for(|state| state.reading_since.is_none());
            timeout_at(deadline, ended).await.ok();
        }
        state.borrow().answer(pace)
    }

    fn state_of(&self, key: (TypeId, Vec<String>)) -> watch::Sender<State> {
        let last_use = Instant::now();
        let mut slots = self.0.lock();
        let new = || Slot { state: watch::Sender::default(), last_use };

        let slot = slots.entry(key).or_insert_with(new);
        slot.last_use = last_use;
        slot.state.clone()
    }

    /// Has the next request for a key read it afresh.
    pub(super) fn forget<T: 'static>(&self, key: Vec<String>) {
        self.0.lock().remove(&(TypeId::of::<T>(), key));
    }

    pub(super) fn sweep(&self) {
        self.0.lock().retain(|_, slot| slot.last_use.elapsed() < UNUSED);
    }
}

async fn carry_out<T: Send + Sync + 'static>(
    read: impl Future<Output = Result<T, Status>> + Send + 'static,
    state: watch::Sender<State>,
) {
    let began = Instant::now();
    // In a task of its own, so that a panic does not leave the read in progress for ever.
    let result = match tokio::spawn(timeout(LIMIT, read)).await {
        Ok(Ok(result)) => result.map(|value| Arc::new(value) as Arc<dyn Any + Send + Sync>),
        Ok(Err(_)) => Err(Status::deadline_exceeded("the executor has not answered in time")),
        Err(error) => Err(Status::internal(error.to_string())),
    };

    let last = Reading { result, ended: Instant::now(), took: began.elapsed() };
    state.send_replace(State { last: Some(last), reading_since: None });
}

impl State {
    fn begin_if_due(&mut self, pace: Pace) -> bool {
        let is_due = self.reading_since.is_none()
            && self.last.as_ref().is_none_or(|last| last.ended.elapsed() >= last.pause(pace));
        if is_due {
            self.reading_since = Some(Instant::now());
        }
        is_due
    }

    /// Returns until when a request waits. It does not for a read that was too slow last time.
    fn deadline(&self, pace: Pace) -> Option<Instant> {
        let is_known_as_slow =
            self.last.as_ref().is_some_and(|last| last.took > pace.patience && last.holds(pace));
        if is_known_as_slow { None } else { Some(self.reading_since? + pace.patience) }
    }

    fn answer<T: Send + Sync + 'static>(&self, pace: Pace) -> Answer<T> {
        match &self.last {
            Some(last) if last.holds(pace) => Ok((last.value()?, last.ended.elapsed())),
            _ => Err(Problem::Pending),
        }
    }
}

impl Reading {
    fn value<T: Send + Sync + 'static>(&self) -> Result<Arc<T>, Status> {
        Ok(self.result.clone()?.downcast().expect("the type is part of the key"))
    }

    /// The pause grows with the time that a read takes, so that a large one is no constant load.
    fn pause(&self, pace: Pace) -> Duration {
        if self.result.is_ok() { pace.pause.max(self.took * 3) } else { pace.pause.min(GRACE) }
    }

    /// Reports whether the reading is recent enough to be shown.
    fn holds(&self, pace: Pace) -> bool {
        self.ended.elapsed() < self.pause(pace) + self.took + GRACE
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const PACE: Pace = Pace { pause: Duration::from_secs(5), patience: SECOND };

    /// A source whose value is the number of its reads.
    #[derive(Default)]
    struct Counter {
        readings: Readings,
        reads: AtomicU32,
    }

    impl Counter {
        async fn get(&self, user: &str, takes: Duration) -> Answer<u32> {
            let read = |_| {
                let number = self.reads.fetch_add(1, Ordering::Relaxed) + 1;
                async move {
                    sleep(takes).await;
                    Ok(number)
                }
            };
            self.readings.get(vec![user.into()], PACE, read).await
        }
    }

    fn value(answer: Answer<u32>) -> Option<u32> {
        answer.ok().map(|(value, _)| *value)
    }

    #[tokio::test(start_paused = true)]
    async fn ten_tabs_read_as_often_as_one_and_nothing_is_read_without_a_request() {
        let mut reads = Vec::new();
        for tabs in [1, 10] {
            let counter = Counter::default();
            for _ in 0..30 {
                let answers = join_all((0..tabs).map(|_| counter.get("", SECOND / 10))).await;
                assert!(answers.into_iter().all(|answer| value(answer).is_some()));
                sleep(SECOND).await;
            }
            sleep(600 * SECOND).await;
            reads.push(counter.reads.into_inner());
        }
        assert_eq!(reads, [6, 6]);
    }

    #[tokio::test(start_paused = true)]
    async fn value_of_a_source_that_hangs_is_shown_for_a_while_and_then_not_at_all() {
        let counter = Counter::default();
        let hangs = 80 * SECOND;
        assert_eq!(value(counter.get("", Duration::ZERO).await), Some(1));
        sleep(PACE.pause).await;

        let (_, age) = counter.get("", hangs).await.unwrap();
        assert_eq!(age, PACE.pause + PACE.patience);

        sleep(GRACE).await;
        let began = Instant::now();
        assert!(matches!(counter.get("", hangs).await, Err(Problem::Pending)));
        assert_eq!((began.elapsed(), counter.reads.into_inner()), (Duration::ZERO, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn users_share_nothing_and_a_refusal_replaces_the_value() {
        let counter = Counter::default();
        assert_eq!(value(counter.get("one", Duration::ZERO).await), Some(1));
        assert_eq!(value(counter.get("other", Duration::ZERO).await), Some(2));
        sleep(PACE.pause).await;

        let refuse = async |_| Err::<u32, _>(Status::permission_denied("revoked"));
        let answer = counter.readings.get(vec!["one".into()], PACE, refuse).await;

        assert!(matches!(answer, Err(Problem::Refused(_))));
        assert_eq!(value(counter.get("one", Duration::ZERO).await), None);
    }

    #[tokio::test(start_paused = true)]
    async fn only_what_nobody_asks_for_is_dropped() {
        let counter = Counter::default();
        counter.get("gone", Duration::ZERO).await.unwrap();
        sleep(UNUSED).await;
        counter.get("here", Duration::ZERO).await.unwrap();

        counter.readings.sweep();

        let slots = counter.readings.0.lock();
        assert_eq!(Vec::from_iter(slots.keys().map(|(_, key)| &key[0])), ["here"]);
    }
}
