//! The steps of plans. They are stored in chunks, and once for all runs that have the same.

use bytes::Bytes;

use super::{
    EncodedPlan, Error, Result, Store,
    database::{
        DatabaseSession,
        Value::{Blob, Int, Text},
    },
    integer,
    keys::ValueLocation,
    parts::{HEAD, RunRowRef},
};

const STEPS: &str = "steps";
/// Size of a chunk, in bytes.
const CHUNK: usize = 1024 * 1024;

impl Store {
    /// Returns the plan of a run.
    pub(crate) async fn plan(&self, run_id: &str) -> Result<Option<EncodedPlan>> {
        let mut session = self.database.snapshot().await?;
        let sql = "SELECT runs.number, plan, digest, size FROM runs LEFT JOIN plans ON \
                   plans.number = plan WHERE id = $1";
        let Some((number, plan, digest, size)) =
            session.row::<(i64, i64, Vec<u8>, i64)>(sql, &[Text(run_id)]).await?
        else {
            return session.commit().await.map(|()| None);
        };
        let run = RunRowRef { number, id: run_id };
        let digest = hex::encode(digest);
        let head = self.part(&mut session, run, HEAD).await?.ok_or_else(|| self.lost(run, HEAD))?;
        let mut steps = Vec::new();
        let mut position = 0;
        while integer(steps.len()) < size {
            let sql = "SELECT encrypted FROM plan_chunks WHERE plan = $1 AND position = $2";
            let chunk = session.scalar::<Vec<u8>>(sql, &[Int(plan), Int(position)]).await?;
            let chunk = chunk.ok_or_else(|| self.lost(run, STEPS))?;
            steps.extend_from_slice(&self.decrypt(
                run,
                ValueLocation { of: &digest, kind: STEPS, position },
                chunk,
            )?);
            position += 1;
        }
        session.commit().await?;
        Ok(Some(EncodedPlan { head, steps: steps.into() }))
    }

    /// Returns what identifies `steps` in the store. It changes with the key, so that no new run
    /// needs an old key.
    pub(super) async fn digest_of(&self, steps: &Bytes) -> Result<Vec<u8>> {
        let keys = self.keys.clone();
        let steps = steps.clone();
        let digest = tokio::task::spawn_blocking(move || keys.digest(&steps)).await;
        digest.map_err(|_| {
            Error::Unavailable("the plan was not stored, because the executor is stopping".into())
        })
    }

    /// Stores `steps` unless they are there, and returns their number. They cannot expire during
    /// the transaction.
    pub(super) async fn put_steps(
        &self,
        session: &mut DatabaseSession<'_>,
        digest: &[u8],
        steps: &[u8],
    ) -> Result<i64> {
        // The update below would make the runs of a rollout, which have one plan, wait for each
        // other's commits.
        let sql = "SELECT number FROM plans WHERE digest = $1 AND used > {now} - 10000 {key_share}";
        if let Some(plan) = session.scalar(sql, &[Blob(digest)]).await? {
            return Ok(plan);
        }
        let sql = "INSERT INTO plans (digest, size, used) VALUES ($1, $2, {now}) ON CONFLICT \
                   (digest) DO UPDATE SET used = excluded.used RETURNING number";
        let row = session.scalar::<i64>(sql, &[Blob(digest), Int(integer(steps.len()))]).await?;
        let plan = row.ok_or_else(|| self.database.damaged("a plan has no number"))?;
        let sql = "SELECT position FROM plan_chunks WHERE plan = $1 LIMIT 1";
        if session.scalar::<i64>(sql, &[Int(plan)]).await?.is_none() {
            let digest = hex::encode(digest);
            for (chunk, position) in steps.chunks(CHUNK).zip(0..) {
                let encrypted =
                    self.keys.encrypt(ValueLocation { of: &digest, kind: STEPS, position }, chunk);
                let sql = "INSERT INTO plan_chunks (plan, position, encrypted) VALUES ($1, $2, $3)";
                session.execute(sql, &[Int(plan), Int(position), Blob(&encrypted)]).await?;
            }
        }
        Ok(plan)
    }
}
