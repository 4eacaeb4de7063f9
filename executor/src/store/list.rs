//! Lists runs. One index has a row for each filter that a run matches, so a page costs the same in any history.

use std::{cmp::Reverse, collections::BTreeSet};

use switchyard_proto::v1;

use super::{
    Error, Store, Visible,
    database::{
        Session,
        Value::{Blob, Int},
    },
    digest, integer,
};

/// Maximum number of rows that one statement adds to the index.
const INSERTED: usize = 256;
/// Number of runs from which the frequency of a filter is estimated.
const SAMPLE: i64 = 256;

type Filter = [u8; 16];

impl Store {
    /// Returns at most `most` runs that match `filters` and whose numbers are below `before`, newest first. Without
    /// `visible`, those of all callers.
    pub(crate) async fn list(
        &self,
        filters: &v1::ListRunsRequest,
        visible: Option<&Visible>,
        before: u64,
        most: usize,
    ) -> Result<Vec<(u64, v1::RunInfo)>, Error> {
        let (mut wanted, before) = (wanted(filters), integer(before));
        // A caller who sees only its own runs has a filter in the index, like any other.
        let with_others = visible.filter(|visible| !visible.contexts.is_empty());
        let own = visible.map(|visible| caller(&visible.caller));
        wanted.extend(own.filter(|_| with_others.is_none()));
        let mut session = self.database.reader().await?;
        if wanted.len() > 1 {
            let Some(rarest) = rarest(&mut session, &wanted, before).await? else { return Ok(Vec::new()) };
            wanted.swap(0, rarest);
        }
        let mut values = vec![Int(before), Int(integer(most))];
        values.extend(wanted.iter().map(|filter| Blob(filter)));
        if let (Some(visible), Some(own)) = (with_others, &own) {
            values.push(Blob(own));
            values.extend(visible.contexts.iter().map(|context| Blob(context.as_bytes())));
        }
        let contexts = with_others.map_or(0, |visible| visible.contexts.len());
        let condition = format!("number IN ({})", page(wanted.len(), contexts, filters.going_on == Some(false)));
        let mut runs = self.infos(&mut session, &condition, &values).await?;
        runs.sort_unstable_by_key(|(number, _)| Reverse(*number));
        Ok(runs.into_iter().map(|(number, info)| (number.unsigned_abs(), info)).collect())
    }
}

/// Returns the query for the numbers of a page. It walks the runs of the first filter and looks the others up, as
/// scalar subqueries, which no planner turns into joins over the whole history.
fn page(filters: usize, contexts: usize, only_ended: bool) -> String {
    if filters == 0 {
        let ended = if only_ended { "AND (finished IS NULL) = false" } else { "" };
        let visible = is_visible("walked.number", 3, contexts);
        return format!(
            "SELECT number FROM runs AS walked WHERE number < $1 {ended}{visible} ORDER BY number DESC LIMIT $2"
        );
    }
    let mut sql = "SELECT run FROM run_filters AS walked WHERE digest = $3 AND run < $1".to_owned();
    if filters > 1 {
        let others: Vec<_> = (4..filters + 3).map(|parameter| format!("${parameter}")).collect();
        let (count, others) = (others.len(), others.join(", "));
        sql += &format!(
            " AND (SELECT count(*) FROM run_filters WHERE run = walked.run AND digest IN ({others})) = {count}"
        );
    }
    if only_ended {
        sql += " AND (SELECT finished FROM runs WHERE number = walked.run) IS NOT NULL";
    }
    sql += &is_visible("walked.run", filters + 3, contexts);
    sql + " ORDER BY run DESC LIMIT $2"
}

/// Returns the condition that `run` has the filter in parameter `own`, or only the `contexts` in the parameters after it. There is
/// no condition without contexts.
fn is_visible(run: &str, own: usize, contexts: usize) -> String {
    if contexts == 0 {
        return String::new();
    }
    let names: Vec<_> = (own + 1..=own + contexts).map(|parameter| format!("${parameter}")).collect();
    format!(
        " AND ((SELECT count(*) FROM run_filters WHERE run = {run} AND digest = ${own}) = 1 \
         OR (SELECT min(CASE WHEN context IN ({}) THEN 1 ELSE 0 END) FROM run_contexts WHERE run = {run}) = 1)",
        names.join(", ")
    )
}

/// Returns the index of the filter that the fewest recent runs match, or `None` if there is one that none matches.
async fn rarest(session: &mut Session<'_>, filters: &[Filter], before: i64) -> Result<Option<usize>, Error> {
    let sql = "SELECT count(*), min(run) FROM \
               (SELECT run FROM run_filters WHERE digest = $1 AND run < $2 ORDER BY run DESC LIMIT $3) AS sample";
    let mut samples = Vec::new();
    for (index, filter) in filters.iter().enumerate() {
        let sample = session.row::<(i64, Option<i64>)>(sql, &[Blob(filter), Int(before), Int(SAMPLE)]).await?;
        let Some((count, Some(oldest))) = sample else { return Ok(None) };
        samples.push((count, oldest, index));
    }
    Ok(samples.into_iter().min().map(|(_, _, index)| index))
}

/// Adds a new run to the index.
pub(super) async fn index_start(session: &mut Session<'_>, run: i64, info: &v1::RunInfo) -> Result<(), Error> {
    let mut filters = BTreeSet::from([going_on()]);
    filters.extend(info.design.iter().map(|its| design(&its.id)));
    filters.extend(info.clusters.iter().map(|name| cluster(name)));
    filters.extend(info.labels.iter().map(|(key, value)| label(key, value)));
    filters.extend((!info.caller.is_empty()).then(|| caller(&info.caller)));
    let filters: Vec<_> = filters.iter().map(Filter::as_slice).collect();
    insert(session, "run_filters (run, digest)", run, &filters).await
}

/// Adds a row with the run's number and each of `blobs`. `into` names the table and these two columns.
pub(super) async fn insert(session: &mut Session<'_>, into: &str, run: i64, blobs: &[&[u8]]) -> Result<(), Error> {
    for blobs in blobs.chunks(INSERTED) {
        let rows: Vec<_> = (2..blobs.len() + 2).map(|parameter| format!("($1, ${parameter})")).collect();
        let mut values = vec![Int(run)];
        values.extend(blobs.iter().copied().map(Blob));
        session.execute(&format!("INSERT INTO {into} VALUES {}", rows.join(", ")), &values).await?;
    }
    Ok(())
}

/// Records in the index that a run has ended.
pub(super) async fn index_end(session: &mut Session<'_>, run: i64, its: v1::Verdict) -> Result<(), Error> {
    let sql = "UPDATE run_filters SET digest = $3 WHERE run = $1 AND digest = $2";
    session.execute(sql, &[Int(run), Blob(&going_on()), Blob(&verdict(its.into()))]).await.map(drop)
}

fn wanted(request: &v1::ListRunsRequest) -> Vec<Filter> {
    let mut filters: Vec<_> = request.labels.iter().map(|(key, value)| label(key, value)).collect();
    filters.extend((!request.design_id.is_empty()).then(|| design(&request.design_id)));
    filters.extend((!request.cluster.is_empty()).then(|| cluster(&request.cluster)));
    filters.extend((request.verdict != 0).then(|| verdict(request.verdict)));
    filters.extend((request.going_on == Some(true)).then(going_on));
    filters
}

fn design(id: &str) -> Filter {
    digest(&["design", id])
}

fn caller(name: &str) -> Filter {
    digest(&["caller", name])
}

fn cluster(name: &str) -> Filter {
    digest(&["cluster", name])
}

fn label(key: &str, value: &str) -> Filter {
    digest(&["label", key, value])
}

fn verdict(number: i32) -> Filter {
    digest(&["verdict", &number.to_string()])
}

fn going_on() -> Filter {
    digest(&["going on"])
}
