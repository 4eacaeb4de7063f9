//! Deletes what is older than the retention.

use std::time::Duration;

use super::{Error, Store, database::Value::Int, millis};

/// Time limit for one deletion. SQLite overwrites what it deletes, and a plan can have 256 MiB.
const LIMIT: Duration = Duration::from_secs(120);
/// Pause between deletions, in which other processes get the lock of a SQLite file.
const PAUSE: Duration = Duration::from_millis(20);

impl Store {
    /// Deletes the runs that ended at least `retention` ago, plans without a run and expired reservations. Returns the
    /// number of runs. Only reads if there is nothing to delete.
    pub(crate) async fn expire(&self, retention: Duration) -> Result<u64, Error> {
        let age = millis(retention);
        let runs = self.delete("runs", "number", "finished <= {now} - $1", age, 32).await?;
        // A new run sets `used`, so a plan is not deleted under a run that is not committed yet.
        let unused = "used <= {now} - $1 AND NOT EXISTS (SELECT 1 FROM runs WHERE plan = plans.number)";
        self.delete("plans", "number", unused, age, 4).await?;
        self.delete("reservations", "request", "expires <= {now} - $1", 0, 1024).await?;
        Ok(runs)
    }

    /// Deletes the rows that `condition` selects for `age`, at most `most` in a transaction.
    async fn delete(&self, table: &str, key: &str, condition: &str, age: i64, most: u64) -> Result<u64, Error> {
        let any = format!("SELECT CAST(1 AS BIGINT) FROM {table} WHERE {condition} LIMIT 1");
        if self.database.reader().await?.row::<(i64,)>(&any, &[Int(age)]).await?.is_none() {
            return Ok(0);
        }
        let some = format!("SELECT {key} FROM {table} WHERE {condition} LIMIT {most} {{skip_locked}}");
        let sql = format!("DELETE FROM {table} WHERE {key} IN ({some})");
        let mut all = 0;
        loop {
            let mut session = self.database.writer().await?;
            session.limit = LIMIT;
            let deleted = session.execute(&sql, &[Int(age)]).await?;
            drop(session);
            all += deleted;
            if deleted < most {
                return Ok(all);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
