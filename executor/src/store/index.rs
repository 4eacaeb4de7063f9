//! The index for lists: a row for each filter that a run matches. The digests are a stored format.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use itertools::Itertools as _;
use prost::Message as _;
use switchyard_proto::v1;

use super::{
    Result, Store,
    database::{
        DatabaseSession, SqlParameters,
        Value::{Blob, Int},
    },
    digest,
};

/// Maximum number of rows that one statement adds, and of runs that one transaction indexes.
const AT_ONCE: usize = 512;
/// Time limit for that transaction's statements. They may wait for a deletion of old runs.
const LIMIT: Duration = Duration::from_secs(120);

/// The filters for sets of contexts lie between these, so that the sets in use can be found.
pub(super) const OF_CONTEXTS: [&[u8]; 2] = [b"contexts:", b"contexts;"];

pub(super) type Filter = Vec<u8>;

impl Store {
    /// Adds the filters that runs of earlier schemas lack. Only reads if there is no such run.
    pub(crate) async fn complete_index(&self) -> Result<()> {
        let some =
            format!("SELECT run FROM unindexed_runs WHERE run > $1 ORDER BY run LIMIT {AT_ONCE}");
        if self.database.reader().await?.column::<i64>(&some, &[Int(0)]).await?.is_empty() {
            return Ok(());
        }
        let _alone = self.indexing.lock().await;
        let mut after = 0;
        loop {
            let mut session = self.database.maintenance(LIMIT).await?;
            let runs = session.column::<i64>(&some, &[Int(after)]).await?;
            let Some(last) = runs.last() else { return session.commit().await };
            after = *last;
            complete(&mut session, &runs).await?;
            session.commit().await?;
        }
    }
}

async fn complete(session: &mut DatabaseSession<'_>, runs: &[i64]) -> Result<()> {
    let (list, values) = SqlParameters::numbers(runs);
    let mut rows = Vec::new();
    let sql = format!("SELECT run, info FROM run_infos WHERE run IN {list}");
    for (run, info) in session.rows::<(i64, Vec<u8>)>(&sql, &values).await? {
        rows.extend(
            v1::RunInfo::decode(&info[..])
                .ok()
                .and_then(|info| info.design)
                .map(|design| (run, name(&design.name))),
        );
    }
    let sql = format!("SELECT run, context FROM run_contexts WHERE run IN {list}");
    let mut used = BTreeMap::<i64, BTreeSet<String>>::new();
    for (run, context) in session.rows::<(i64, Vec<u8>)>(&sql, &values).await? {
        used.entry(run).or_default().insert(String::from_utf8_lossy(&context).into_owned());
    }
    rows.extend(used.iter().map(|(run, all)| (*run, contexts(all))));
    insert(session, "run_filters (run, digest)", &rows).await?;
    session
        .execute(&format!("DELETE FROM unindexed_runs WHERE run IN {list}"), &values)
        .await
        .map(drop)
}

/// Adds a new run.
pub(super) async fn start(
    session: &mut DatabaseSession<'_>,
    run: i64,
    info: &v1::RunInfo,
    used: &BTreeSet<String>,
) -> Result<()> {
    let mut filters = vec![going_on()];
    filters.extend(info.design.iter().flat_map(|its| [design(&its.id), name(&its.name)]));
    filters.extend(info.clusters.iter().map(|name| cluster(name)));
    filters.extend(info.labels.iter().map(|(key, value)| label(key, value)));
    filters.extend((!info.caller.is_empty()).then(|| caller(&info.caller)));
    filters.extend((!used.is_empty()).then(|| contexts(used)));
    let rows: Vec<_> = filters.into_iter().map(|filter| (run, filter)).collect();
    insert(session, "run_filters (run, digest)", &rows).await
}

/// Records that a run has ended.
pub(super) async fn end(
    session: &mut DatabaseSession<'_>,
    run: i64,
    its: v1::Verdict,
) -> Result<()> {
    let sql = "UPDATE run_filters SET digest = $3 WHERE run = $1 AND digest = $2";
    session.execute(sql, &[Int(run), Blob(&going_on()), Blob(&verdict(its.into()))]).await.map(drop)
}

/// Adds rows of a run's number and a blob, unless they exist. `into` names the table and these two
/// columns.
pub(super) async fn insert(
    session: &mut DatabaseSession<'_>,
    into: &str,
    rows: &[(i64, Vec<u8>)],
) -> Result<()> {
    for rows in rows.chunks(AT_ONCE) {
        let mut values = SqlParameters::default();
        let rows = rows.iter().map(|(run, blob)| values.list([Int(*run), Blob(blob)])).join(", ");
        session
            .execute(&format!("INSERT INTO {into} VALUES {rows} ON CONFLICT DO NOTHING"), &values.0)
            .await?;
    }
    Ok(())
}

pub(super) fn design(id: &str) -> Filter {
    digest(&["design", id]).into()
}

pub(super) fn name(name: &str) -> Filter {
    digest(&["name", name]).into()
}

pub(super) fn caller(name: &str) -> Filter {
    digest(&["caller", name]).into()
}

pub(super) fn cluster(name: &str) -> Filter {
    digest(&["cluster", name]).into()
}

pub(super) fn label(key: &str, value: &str) -> Filter {
    digest(&["label", key, value]).into()
}

pub(super) fn verdict(number: i32) -> Filter {
    digest(&["verdict", &number.to_string()]).into()
}

pub(super) fn going_on() -> Filter {
    digest(&["going on"]).into()
}

fn contexts(all: &BTreeSet<String>) -> Filter {
    [OF_CONTEXTS[0], &digest(&all.iter().map(String::as_str).collect_vec())].concat()
}
