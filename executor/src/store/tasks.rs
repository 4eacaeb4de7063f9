//! The queue of what rollouts have to do on their clusters. An executor claims a task as it claims
//! a run.

use std::time::Duration;

use itertools::Itertools as _;

use super::{
    Result, Store,
    claims::held,
    database::{
        DatabaseSession,
        Value::{Int, Text},
    },
    integer, millis,
    pool::ConnectionPurpose,
};

/// The queue of all rollouts that servers perform.
pub(crate) const OF_SERVERS: i64 = 0;
const KEY: &str = "rollout, position, task";

/// How an executor performs a task. Each kind has a limit of its own, so that long soaks cannot
/// keep runs waiting.
///
/// The numbers are stored, in the column `kind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TaskKind {
    Run = 0,
    Soak = 1,
    Recheck = 2,
}

impl TaskKind {
    const ALL: [Self; 3] = [Self::Run, Self::Soak, Self::Recheck];

    fn stored(self) -> i64 {
        self as i64
    }

    fn of_stored(number: i64) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.stored() == number)
    }
}

/// The work that one cluster of a rollout has now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StoredTask {
    pub(crate) rollout: i64,
    pub(crate) cluster: u32,
    /// Counts the tasks of the cluster.
    pub(crate) number: u32,
    pub(crate) kind: TaskKind,
}

/// A task that begins.
#[derive(Clone, Copy)]
pub(crate) struct NewTask {
    pub(crate) cluster: u32,
    pub(crate) number: u32,
    pub(crate) kind: TaskKind,
    /// Whether the task comes before those that have waited longer.
    pub(crate) is_urgent: bool,
}

/// Which tasks have to wait.
#[derive(Clone, Copy)]
pub(crate) enum Deferred {
    Task,
    /// Also the unclaimed tasks of the same rollout and kind, which would meet the same obstacle.
    Rollout,
}

/// The columns of [`KEY`], and the kind.
type TaskRow = (i64, i64, i64, i64);

impl StoredTask {
    fn of_row((rollout, cluster, number, kind): TaskRow) -> Option<Self> {
        Some(Self {
            rollout,
            cluster: cluster as u32,
            number: number as u32,
            kind: TaskKind::of_stored(kind)?,
        })
    }

    /// Adds a new run to the rollout. Fails as fenced unless `owner` still has the task: another
    /// executor may have found that it has no run, and reported the cluster as untouched.
    pub(super) async fn add_run(
        self,
        session: &mut DatabaseSession<'_>,
        run: i64,
        owner: &str,
    ) -> Result<()> {
        let sql = "INSERT INTO rollout_runs (run, rollout) SELECT $1, rollout FROM rollout_tasks \
                   WHERE rollout = $2 AND position = $3 AND task = $4 AND owner = $5 {key_share}";
        let values = [
            Int(run),
            Int(self.rollout),
            Int(self.cluster.into()),
            Int(self.number.into()),
            Text(owner),
        ];
        held(session.execute(sql, &values).await?)
    }
}

/// Returns the statements that end the tasks of some clusters and begin others. They have only
/// numbers in them.
pub(super) fn replace(rollout: i64, queue: i64, ended: &[u32], begun: &[NewTask]) -> String {
    let mut statements = Vec::new();
    if !ended.is_empty() {
        let clusters = ended.iter().join(", ");
        statements.push(format!(
            "DELETE FROM rollout_tasks WHERE rollout = {rollout} AND position IN ({clusters})"
        ));
    }
    for is_urgent in [true, false] {
        let tasks = begun.iter().filter(|task| task.is_urgent == is_urgent);
        let rows = tasks
            .map(|task| format!("({}, {}, {})", task.cluster, task.number, task.kind.stored()))
            .join(", ");
        // Tasks are claimed in the order of `turn`, the time since which they wait.
        let turn = if is_urgent { "0" } else { "{now}" };
        if !rows.is_empty() {
            statements.push(format!(
                "INSERT INTO rollout_tasks ({KEY}, queue, kind, turn) SELECT {rollout}, \
                 column1, column2, {queue}, column3, {turn} FROM (VALUES {rows}) AS begun"
            ));
        }
    }
    statements.join("; ")
}

/// Returns the end of a query for the tasks of a kind that can be claimed. `$2` is their queue.
fn claimable(kind: TaskKind) -> String {
    format!(
        "FROM rollout_tasks WHERE queue = $2 AND kind = {} AND expires <= {{now}}",
        kind.stored()
    )
}

impl Store {
    /// Returns the tasks of `owner`, after claiming further ones up to the `limit` of each kind.
    /// Only reads if there is none to claim.
    pub(crate) async fn claim_tasks(
        &self,
        owner: &str,
        queue: i64,
        limit: impl Fn(TaskKind) -> usize,
        term: Duration,
    ) -> Result<Vec<StoredTask>> {
        let (mut own, claimable_kinds) = self.look_at_queue(owner, queue).await?;
        for kind in claimable_kinds {
            let held = own.iter().filter(|task| task.kind == kind).count();
            let room = limit(kind).saturating_sub(held);
            if room == 0 {
                continue;
            }
            let sql = format!(
                "WITH due AS MATERIALIZED (SELECT {KEY} {} ORDER BY turn, position LIMIT $3 \
                 {{skip_locked}}) UPDATE rollout_tasks SET owner = $1, turn = 0, expires = \
                 {{now}} + $4 WHERE ({KEY}) IN (SELECT * FROM due) RETURNING {KEY}, kind",
                claimable(kind)
            );
            let values = [Text(owner), Int(queue), Int(integer(room)), Int(millis(term))];
            let claimed = self.database.writer().await?.rows::<TaskRow>(&sql, &values).await?;
            own.extend(claimed.into_iter().filter_map(StoredTask::of_row));
        }
        Ok(own)
    }

    /// Returns the tasks of `owner`, and the kinds of which a task can be claimed.
    async fn look_at_queue(
        &self,
        owner: &str,
        queue: i64,
    ) -> Result<(Vec<StoredTask>, Vec<TaskKind>)> {
        // Every executor asks this several times a second, so one statement answers both questions.
        // It adds a row for each kind that can be claimed, with a number that no rollout has.
        const NO_ROLLOUT: i64 = 0;
        let mut sql =
            format!("SELECT {KEY}, kind FROM rollout_tasks WHERE owner = $1 AND queue = $2");
        for kind in TaskKind::ALL {
            let row = format!("{NO_ROLLOUT}, 0, 0, {}", kind.stored());
            sql += &format!(" UNION ALL SELECT {row} WHERE EXISTS (SELECT 1 {})", claimable(kind));
        }
        let values = [Text(owner), Int(queue)];
        let rows = self
            .database
            .session(ConnectionPurpose::Poll)
            .await?
            .rows::<TaskRow>(&sql, &values)
            .await?;
        let tasks = rows.into_iter().filter_map(StoredTask::of_row);
        let (own, added): (Vec<_>, Vec<_>) = tasks.partition(|task| task.rollout != NO_ROLLOUT);
        Ok((own, added.into_iter().map(|row| row.kind).collect()))
    }

    /// Lets the claims of `owner` expire `term` from now.
    pub(crate) async fn renew_tasks(&self, owner: &str, term: Duration) -> Result<()> {
        let sql = format!(
            "UPDATE rollout_tasks SET expires = {{now}} + $2 WHERE ({KEY}) IN (SELECT {KEY} FROM \
             rollout_tasks WHERE owner = $1 {{skip_updated}})"
        );
        self.database
            .session(ConnectionPurpose::Renew)
            .await?
            .execute(&sql, &[Text(owner), Int(millis(term))])
            .await
            .map(drop)
    }

    /// Gives a task that has to wait back to the queue, behind all others and for at least `pause`.
    pub(crate) async fn defer_task(
        &self,
        owner: &str,
        task: StoredTask,
        whom: Deferred,
        pause: Duration,
    ) -> Result<()> {
        let others = match whom {
            Deferred::Task => String::new(),
            Deferred::Rollout => {
                format!("OR (kind = {} AND expires <= {{now}})", task.kind.stored())
            }
        };
        let sql = format!(
            "UPDATE rollout_tasks SET owner = NULL, turn = {{now}}, expires = {{now}} + $5 WHERE \
             ({KEY}) IN (SELECT {KEY} FROM rollout_tasks WHERE rollout = $2 AND ((owner = $1 AND \
             position = $3 AND task = $4) {others}) {{skip_updated}})"
        );
        let values = [
            Text(owner),
            Int(task.rollout),
            Int(task.cluster.into()),
            Int(task.number.into()),
            Int(millis(pause)),
        ];
        self.database.change(&sql, &values).await.map(drop)
    }

    /// Reports whether a rollout has tasks, and no executor has had one of them for this time.
    pub(crate) async fn is_unattended(&self, rollout: i64, time: Duration) -> Result<bool> {
        let sql = "SELECT max(expires) - {now} FROM rollout_tasks WHERE rollout = $1";
        let left =
            self.database.reader().await?.scalar::<Option<i64>>(sql, &[Int(rollout)]).await?;
        Ok(left.flatten().is_some_and(|left| left <= -millis(time)))
    }
}
