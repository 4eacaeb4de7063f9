//! The connections to a database: how many there are, and when they are replaced.
//!
//! General pools report a refused connection as a timeout, leave an abandoned statement running on
//! the server, and find dead connections one at a time, which takes longer than a claim lasts.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{AcquireError, OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    connection::{DatabaseConnection, DriverError},
    location::Location,
};

/// Time in which an idle connection has to show that it works.
const PING: Duration = Duration::from_secs(2);
/// Time after which an idle connection to PostgreSQL is not used again, well before the server ends
/// it.
const IDLE: Duration = Duration::from_secs(40);

/// Kinds of work. Each has connections of its own, so that none waits for another.
#[derive(Clone, Copy)]
pub(super) enum ConnectionPurpose {
    Read,
    Write,
    Renew,
    Poll,
}

pub(super) struct Pool {
    /// By [`ConnectionPurpose`], each with its size.
    places: [(Arc<Semaphore>, u32); 4],
    /// The right to write to a SQLite file, whose own lock is not fair. At most one other write is
    /// ahead of a renewal here.
    file: Option<Arc<Semaphore>>,
    state: Mutex<PoolState>,
}

#[derive(Default)]
struct PoolState {
    idle: Vec<(DatabaseConnection, Instant)>,
    /// Cancelled when the connections so far are known to be dead.
    dead: CancellationToken,
}

/// The right to use a connection.
pub(super) struct PoolPermit {
    _permits: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
}

/// A connection in use.
pub(super) struct BorrowedConnection {
    pub(super) connection: DatabaseConnection,
    pub(super) dead: CancellationToken,
    place: PoolPermit,
}

impl Pool {
    pub(super) fn new(location: &Location) -> Self {
        let is_sqlite = location.is_sqlite();
        let sizes: [u32; 4] = if is_sqlite { [4, 1, 1, 1] } else { [3, 4, 2, 1] };
        let places = sizes.map(|size| (Arc::new(Semaphore::new(size as usize)), size));
        Self {
            places,
            file: is_sqlite.then(|| Arc::new(Semaphore::new(1))),
            state: Mutex::default(),
        }
    }

    /// Waits for a place. Fails once the pool is closed.
    pub(super) async fn place(&self, work: ConnectionPurpose) -> Result<PoolPermit, AcquireError> {
        let permit = self.places[work as usize].0.clone().acquire_owned().await?;
        let file = match (&self.file, work) {
            (Some(file), ConnectionPurpose::Write | ConnectionPurpose::Renew) => {
                Some(file.clone().acquire_owned().await?)
            }
            _ => None,
        };
        Ok(PoolPermit { _permits: (permit, file) })
    }

    /// Returns a connection that has just worked.
    pub(super) async fn take(
        &self,
        place: PoolPermit,
        location: &Location,
        limit: Duration,
    ) -> Result<BorrowedConnection, DriverError> {
        let (idle, dead) = {
            let mut state = self.state.lock();
            state.idle.retain(|(_, since)| self.file.is_some() || since.elapsed() < IDLE);
            (state.idle.pop(), state.dead.clone())
        };
        let mut was_silent = false;
        if let Some((connection, _)) = idle {
            let DatabaseConnection::Postgres(postgres) = &connection else {
                return Ok(BorrowedConnection { connection, dead, place });
            };
            match timeout(PING, dead.run_until_cancelled(postgres.client.check_connection())).await
            {
                Ok(Some(Ok(()))) => return Ok(BorrowedConnection { connection, dead, place }),
                response => was_silent = response.is_err(),
            }
            self.drop_idle();
        }
        let began = Instant::now();
        let connection = DatabaseConnection::open(location, limit).await?;
        let mut state = self.state.lock();
        // The server is not merely slow, so the statements on the other connections would wait in
        // vain too.
        if was_silent && began.elapsed() < PING / 4 && !dead.is_cancelled() {
            tracing::warn!(store = %location, "the connections to the store have fallen silent; \
                                               replacing all of them");
            std::mem::take(&mut *state).dead.cancel();
        }
        Ok(BorrowedConnection { connection, dead: state.dead.clone(), place })
    }

    pub(super) fn put_back(
        &self,
        BorrowedConnection { connection, dead, place }: BorrowedConnection,
    ) {
        self.state.lock().idle.extend((!dead.is_cancelled()).then(|| (connection, Instant::now())));
        drop(place);
    }

    pub(super) fn drop_idle(&self) {
        self.state.lock().idle.clear();
    }

    /// Waits for the connections in use, and closes all. The last one to a SQLite file empties its
    /// log.
    pub(super) async fn close(&self) {
        for (places, size) in &self.places {
            let _all = places.acquire_many(*size).await;
            places.close();
        }
        let idle = std::mem::take(&mut self.state.lock().idle);
        for (connection, _) in idle {
            connection.close().await;
        }
    }
}

impl BorrowedConnection {
    /// Closes the connection, which rolls its transaction back. Its place is free only then, or
    /// connections would pile up on a server whose statements hang.
    pub(super) fn discard(self, is_in_statement: bool) {
        let Self { connection: DatabaseConnection::Postgres(connection), dead, place } = self
        else {
            return;
        };
        let Ok(runtime) = Handle::try_current() else { return };
        // It has a time limit, and `Pool::close` waits for its place.
        runtime.spawn(async move {
            if is_in_statement {
                connection.cancel().await;
            }
            dead.run_until_cancelled(connection.close()).await;
            drop(place);
        });
    }
}
