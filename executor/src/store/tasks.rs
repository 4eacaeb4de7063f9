//! The queue of what rollouts have to do on their clusters. An executor claims a task as it claims a run.

use std::time::Duration;

use super::{
    Error, Store,
    database::{
        Session,
        Value::{Int, Text},
    },
    integer, millis,
    pool::Work,
};

/// The queue of all rollouts that servers perform.
pub(crate) const OF_SERVERS: i64 = 0;
const KEY: &str = "rollout, position, task";

/// The work that one cluster of a rollout has now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Task {
    pub(crate) rollout: i64,
    pub(crate) cluster: u32,
    /// Counts the tasks of the cluster.
    pub(crate) number: u32,
    pub(crate) is_soak: bool,
}

/// A task that begins.
#[derive(Clone, Copy)]
pub(crate) struct NewTask {
    pub(crate) cluster: u32,
    pub(crate) number: u32,
    pub(crate) is_soak: bool,
    /// Whether it comes before those that have waited longer.
    pub(crate) is_urgent: bool,
}

impl Task {
    /// Adds a new run to the rollout. Fails as fenced unless `owner` still has the task: another executor may have found that it has
    /// no run, and reported the cluster as untouched.
    pub(super) async fn add_run(self, session: &mut Session<'_>, run: i64, owner: &str) -> Result<(), Error> {
        let sql = "INSERT INTO rollout_runs (run, rollout) SELECT $1, rollout FROM rollout_tasks \
                   WHERE rollout = $2 AND position = $3 AND task = $4 AND owner = $5 {key_share}";
        let values = [Int(run), Int(self.rollout), Int(self.cluster.into()), Int(self.number.into()), Text(owner)];
        if session.execute(sql, &values).await? == 0 { Err(Error::Fenced) } else { Ok(()) }
    }
}

/// Returns the statements that end the tasks of some clusters and begin others. They have only numbers in them.
pub(super) fn replace(rollout: i64, queue: i64, ended: &[u32], begun: &[NewTask]) -> String {
    let mut statements = Vec::new();
    if !ended.is_empty() {
        let clusters = ended.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
        statements.push(format!("DELETE FROM rollout_tasks WHERE rollout = {rollout} AND position IN ({clusters})"));
    }
    if !begun.is_empty() {
        let row = |it: &NewTask| {
            format!("({}, {}, {}, {})", it.cluster, it.number, u8::from(it.is_soak), u8::from(!it.is_urgent))
        };
        statements.push(format!(
            "INSERT INTO rollout_tasks ({KEY}, queue, is_soak, turn) \
             SELECT {rollout}, column1, column2, {queue}, column3, column4 * {{now}} FROM (VALUES {}) AS begun",
            begun.iter().map(row).collect::<Vec<_>>().join(", ")
        ));
    }
    statements.join("; ")
}

impl Store {
    /// Returns the tasks of `owner`, after claiming further ones until it has `most`: of those with a run, and of soaks. Only reads if
    /// there is none to claim.
    pub(crate) async fn claim_tasks(
        &self,
        owner: &str,
        queue: i64,
        most: [usize; 2],
        term: Duration,
    ) -> Result<Vec<Task>, Error> {
        let due = |is_soak: usize| {
            format!("FROM rollout_tasks WHERE queue = $2 AND is_soak = {is_soak} AND expires <= {{now}}")
        };
        let task = |(rollout, cluster, number, is_soak): (i64, i64, i64, i64)| Task {
            rollout,
            cluster: cluster as u32,
            number: number as u32,
            is_soak: is_soak != 0,
        };
        // A row without a rollout says that a task of its sort is due.
        let any = [0, 1]
            .map(|is_soak| format!(" UNION ALL SELECT 0, 0, 0, {is_soak} WHERE EXISTS (SELECT 1 {})", due(is_soak)));
        let sql = format!("SELECT {KEY}, is_soak FROM rollout_tasks WHERE owner = $1 AND queue = $2{}", any.concat());
        let rows = self.database.session(Work::Poll).await?.rows(&sql, &[Text(owner), Int(queue)]).await?;
        let (mut own, sorts): (Vec<_>, Vec<_>) = rows.into_iter().map(task).partition(|it| it.rollout != 0);
        for Task { is_soak, .. } in sorts {
            let room = most[usize::from(is_soak)].saturating_sub(own.iter().filter(|it| it.is_soak == is_soak).count());
            if room > 0 {
                let sql = format!(
                    "WITH due AS MATERIALIZED (SELECT {KEY} {} ORDER BY turn, position LIMIT $3 {{skip_locked}}) \
                     UPDATE rollout_tasks SET owner = $1, turn = 0, expires = {{now}} + $4 WHERE ({KEY}) IN (SELECT * FROM due) \
                     RETURNING {KEY}, is_soak",
                    due(is_soak.into())
                );
                let values = [Text(owner), Int(queue), Int(integer(room)), Int(millis(term))];
                own.extend(self.database.writer().await?.rows(&sql, &values).await?.into_iter().map(task));
            }
        }
        Ok(own)
    }

    /// Lets the claims of `owner` expire `term` from now.
    pub(crate) async fn renew_tasks(&self, owner: &str, term: Duration) -> Result<(), Error> {
        let sql = format!(
            "UPDATE rollout_tasks SET expires = {{now}} + $2 WHERE ({KEY}) IN \
             (SELECT {KEY} FROM rollout_tasks WHERE owner = $1 {{skip_updated}})"
        );
        self.database.session(Work::Renew).await?.execute(&sql, &[Text(owner), Int(millis(term))]).await.map(drop)
    }

    /// Reports whether a rollout has tasks, and no executor has one of them.
    pub(crate) async fn is_unattended(&self, rollout: i64) -> Result<bool, Error> {
        let sql = "SELECT max(expires) - {now} FROM rollout_tasks WHERE rollout = $1";
        let left = self.database.reader().await?.row::<(Option<i64>,)>(sql, &[Int(rollout)]).await?;
        Ok(left.and_then(|(left,)| left).is_some_and(|left| left <= 0))
    }
}
