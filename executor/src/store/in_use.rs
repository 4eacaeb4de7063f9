//! Finds out whether another program uses a store that is about to be migrated. Such a program is
//! of an earlier release, and would go on to write the old schema.

use std::time::Duration;

use super::{
    Result,
    database::{Database, DatabaseSession},
    location::Location,
};

/// The end of the latest claim on an unfinished run. A claim lasts 15 s, so one that ends much
/// later was written by a wrong clock.
const LATEST_CLAIM: &str = "SELECT max(expires) FROM runs WHERE finished IS NULL AND expires \
                            BETWEEN {now} AND {now} + 20000";

/// Reports whether another program performs a run in an SQLite store. SQLite does not list its
/// connections, so this waits until a claim is renewed, or until the claims of a killed program
/// have expired.
pub(super) async fn has_live_run(database: &Database) -> Result<bool> {
    if !database.location.is_sqlite() {
        return Ok(false);
    }

    let Some(first) = latest_claim(database).await? else { return Ok(false) };
    while let Some(latest) = latest_claim(database).await? {
        if latest > first {
            return Ok(true);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(false)
}

async fn latest_claim(database: &Database) -> Result<Option<i64>> {
    let expires = database.reader().await?.scalar::<Option<i64>>(LATEST_CLAIM, &[]).await?;
    Ok(expires.flatten())
}

/// Reports whether another program reads a PostgreSQL store. Even an idle executor reads the table
/// `runs` several times a second, so it soon waits for a lock on that table. The lock lasts until
/// the transaction of `session` ends.
pub(super) async fn has_reader(
    location: &Location,
    session: &mut DatabaseSession<'_>,
) -> Result<bool> {
    if !matches!(location, Location::Postgres(_)) {
        return Ok(false);
    }

    session.script("LOCK TABLE runs; SELECT pg_sleep(1.5)").await?;
    let sql = "SELECT count(*) FROM pg_catalog.pg_locks JOIN pg_catalog.pg_database ON database = \
               pg_database.oid WHERE datname = current_database() AND relation = \
               'runs'::regclass AND NOT granted";
    let waiting = session.scalar::<i64>(sql, &[]).await?.unwrap_or_default();
    Ok(waiting > 0)
}
