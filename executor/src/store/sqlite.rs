//! A connection to a SQLite file, on a thread of its own.
//!
//! A statement can wait many seconds for another process's lock. On one of tokio's blocking
//! threads, that would hold up the end of the program.

use std::{io, path::Path, sync::mpsc, thread, time::Duration};

use rusqlite::{
    Batch, OpenFlags, Statement, fallible_iterator::FallibleIterator as _, types::Value,
};
use tokio::sync::oneshot;

/// How long a statement waits for another process's lock on the file.
pub(super) const BUSY_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of prepared statements that a connection keeps.
const CACHED_STATEMENTS: usize = 100;
const SETTINGS: &str = "PRAGMA foreign_keys = ON; PRAGMA synchronous = FULL; PRAGMA secure_delete \
                        = ON; PRAGMA journal_size_limit = 8388608";

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// `code` is SQLite's primary result code.
    #[error("{message}")]
    Database { code: i32, message: String },
    /// A value is not of its column's type.
    #[error(transparent)]
    Value(rusqlite::Error),
    #[error("its thread cannot be started: {0}")]
    Start(io::Error),
    #[error("its thread has ended")]
    Ended,
}

type Job = Box<dyn FnOnce(&rusqlite::Connection) + Send>;

/// If this is dropped, the thread ends its statement and closes the connection, which rolls a
/// transaction back.
pub(super) struct SqliteConnection {
    /// Holds one job at most, since a connection is dropped when its user stops waiting for a
    /// statement.
    jobs: mpsc::Sender<Job>,
    /// Its sender is dropped when the file is closed.
    closed: oneshot::Receiver<()>,
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        let (error, message) = match error {
            rusqlite::Error::SqliteFailure(error, message) => {
                (error, message.unwrap_or_else(|| error.to_string()))
            }
            // The statement is left out, since the message is for users.
            rusqlite::Error::SqlInputError { error, msg, .. } => (error, msg),
            other => return Self::Value(other),
        };
        Self::Database { code: error.extended_code.get() & 0xff, message }
    }
}

impl SqliteConnection {
    /// Opens a file, which must exist.
    pub(super) async fn open(path: &Path) -> Result<Self, Error> {
        let (jobs, received) = mpsc::channel::<Job>();
        let (report_opened, opened) = oneshot::channel();
        let (report_closed, closed) = oneshot::channel();
        let path = path.to_owned();
        let serve = move || {
            match open_file(&path) {
                Ok(file) => {
                    report_opened.send(Ok(())).ok();
                    for job in received {
                        job(&file);
                    }
                }
                Err(error) => drop(report_opened.send(Err(error))),
            }
            drop(report_closed);
        };
        thread::Builder::new().name("sqlite".into()).spawn(serve).map_err(Error::Start)?;
        opened.await.map_err(|_| Error::Ended)??;
        Ok(Self { jobs, closed })
    }

    pub(super) async fn close(self) {
        let Self { jobs, closed } = self;
        drop(jobs);
        closed.await.ok();
    }

    /// Runs a statement, and returns the number of rows that it changed.
    pub(super) async fn execute(&mut self, sql: String, values: Vec<Value>) -> Result<u64, Error> {
        self.on_thread(move |file| {
            let mut statement = file.prepare_cached(&sql)?;
            bind(&mut statement, &values)?;
            run_to_its_end(&mut statement)?;
            Ok(file.changes())
        })
        .await
    }

    /// Runs a statement, and returns its rows as `read` converts them.
    pub(super) async fn rows<T: Send + 'static>(
        &mut self,
        sql: String,
        values: Vec<Value>,
        read: fn(&rusqlite::Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>, Error> {
        self.on_thread(move |file| {
            let mut statement = file.prepare_cached(&sql)?;
            bind(&mut statement, &values)?;
            statement.raw_query().map(read).collect()
        })
        .await
    }

    /// Runs statements without parameters.
    pub(super) async fn script(&mut self, sql: String) -> Result<(), Error> {
        self.on_thread(move |file| {
            // `execute_batch` stops a statement at its first row, and would miss an error that
            // comes after it.
            let mut statements = Batch::new(file, &sql);
            while let Some(mut statement) = statements.next()? {
                run_to_its_end(&mut statement)?;
            }
            Ok(())
        })
        .await
    }

    async fn on_thread<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&rusqlite::Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let (respond, response) = oneshot::channel();
        let job: Job = Box::new(move |file| drop(respond.send(work(file))));
        self.jobs.send(job).map_err(|_| Error::Ended)?;
        Ok(response.await.map_err(|_| Error::Ended)??)
    }
}

fn open_file(path: &Path) -> rusqlite::Result<rusqlite::Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let file = rusqlite::Connection::open_with_flags(path, flags)?;
    file.busy_timeout(BUSY_TIMEOUT)?;
    file.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
    file.execute_batch(SETTINGS)?;
    Ok(file)
}

fn run_to_its_end(statement: &mut Statement<'_>) -> rusqlite::Result<()> {
    let mut rows = statement.raw_query();
    while rows.next()?.is_some() {}
    Ok(())
}

/// Binds `$1` to the first value, and so on, as PostgreSQL does. SQLite takes these for names, and
/// numbers them in the order in which they appear.
fn bind(statement: &mut Statement<'_>, values: &[Value]) -> rusqlite::Result<()> {
    for position in 1..=statement.parameter_count() {
        let name = statement.parameter_name(position).unwrap_or_default();
        let number = name.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok());
        let Some(value) = number.and_then(|number| values.get(number.checked_sub(1)?)) else {
            return Err(rusqlite::Error::InvalidParameterName(name.to_owned()));
        };
        statement.raw_bind_parameter(position, value)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn open(file: &tempfile::NamedTempFile) -> SqliteConnection {
        SqliteConnection::open(file.path()).await.unwrap()
    }

    #[tokio::test]
    async fn parameters_are_bound_by_their_numbers_and_not_by_their_order() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let values = ["a", "b", "c"].map(|text| Value::Text(text.into())).into();
        let mut connection = open(&file).await;
        let rows = connection
            .rows("SELECT $3 || $1 || $3".into(), values, |row| row.get::<_, String>(0))
            .await;
        assert_eq!(rows.unwrap(), ["cac"]);
    }

    #[tokio::test]
    async fn dropped_connection_rolls_back_and_frees_the_lock() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut first = open(&file).await;
        first
            .script("CREATE TABLE t (n); BEGIN IMMEDIATE; INSERT INTO t VALUES (1)".into())
            .await
            .unwrap();
        drop(first);

        let mut second = open(&file).await;
        assert_eq!(second.execute("INSERT INTO t VALUES (2)".into(), Vec::new()).await.unwrap(), 1);
        let rows =
            second.rows("SELECT n FROM t".into(), Vec::new(), |row| row.get::<_, i64>(0)).await;
        assert_eq!(rows.unwrap(), [2]);
    }
}
