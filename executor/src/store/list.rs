//! Lists runs. The runs that meet the rarest condition are walked in an index, newest first, and
//! the other conditions are looked up for each, so a page costs the same in any history.
//!
//! The lookups are scalar subqueries, which no planner turns into joins over the whole history.
//!
//! Only `dry_run` has no index. The runs that meet all other conditions are read until the page is
//! full.

use std::cmp::Reverse;

use switchyard_proto::v1;

use super::{
    Result, Store, Visible,
    database::{
        DatabaseSession, SqlParameters,
        Value::{Blob, Int, Text},
    },
    index::{self, Filter},
    integer,
};

/// Number of runs from which the frequency of a condition is estimated.
const SAMPLE: usize = 256;
/// Maximum number of filters whose runs one statement walks.
const WALKS: usize = 32;

enum ListCondition<'a> {
    /// The run matches one of these.
    Filters(Vec<Filter>),
    /// With the filters of the caller and of each set of contexts that it may see.
    Visible(&'a Visible, Vec<Filter>),
    /// The run's id lies between these.
    Id(&'a str, String),
    Ended,
}

/// The runs that are walked.
#[derive(Clone, Copy)]
enum RunListSource<'a> {
    All,
    Filters(&'a [Filter]),
    Numbers(&'a [i64]),
}

impl Store {
    /// Returns at most `most` runs that match `request` and whose numbers are below `before`,
    /// newest first. Without `visible`, those of all callers.
    pub(crate) async fn list(
        &self,
        request: &v1::ListRunsRequest,
        visible: Option<&Visible>,
        before: u64,
        most: usize,
    ) -> Result<Vec<(u64, v1::RunInfo)>> {
        if !request.name.is_empty() || visible.is_some_and(|visible| !visible.contexts.is_empty()) {
            self.complete_index().await?;
        }
        let mut conditions = conditions(request);
        let mut before = integer(before);
        let session = &mut self.database.reader().await?;
        if let Some(visible) = visible {
            conditions.push(ListCondition::Visible(visible, filters_of(session, visible).await?));
        }
        if !request.before_run_id.is_empty() {
            let number = session
                .scalar::<i64>(
                    "SELECT number FROM runs WHERE id = $1",
                    &[Text(&request.before_run_id)],
                )
                .await?;
            before = before.min(number.unwrap_or(0));
        }
        let few = with_rare_prefix(session, &conditions).await?;
        let rarest = match few {
            Some(_) => None,
            None => rarest(session, &conditions, before).await?,
        };
        let rarest = rarest.map(|position| conditions.remove(position));
        let source = match (&few, rarest.as_ref().and_then(ListCondition::filters)) {
            (Some(few), _) => RunListSource::Numbers(few),
            (None, Some(filters)) => RunListSource::Filters(filters),
            (None, None) => RunListSource::All,
        };

        let at_once = if request.dry_run.is_some() { most.max(SAMPLE) } else { most };
        let mut runs = Vec::new();
        loop {
            let numbers = walk(session, source, &conditions, before, at_once).await?;
            let (list, values) = SqlParameters::numbers(&numbers);
            runs.extend(self.infos(session, &format!("number IN {list}"), &values).await?);
            runs.retain(|(_, run)| request.dry_run.is_none_or(|dry_run| dry_run == run.dry_run));
            match numbers.last() {
                Some(oldest) if numbers.len() == at_once && runs.len() < most => before = *oldest,
                _ => break,
            }
        }

        runs.sort_unstable_by_key(|(number, _)| Reverse(*number));
        runs.truncate(most);
        Ok(runs.into_iter().map(|(number, info)| (number.unsigned_abs(), info)).collect())
    }
}

fn conditions(request: &v1::ListRunsRequest) -> Vec<ListCondition<'_>> {
    let v1::ListRunsRequest {
        design_id,
        cluster,
        labels,
        verdict,
        going_on,
        name,
        run_id_prefix: prefix,
        ..
    } = request;
    let mut filters: Vec<_> = labels.iter().map(|(key, value)| index::label(key, value)).collect();
    filters.extend((!design_id.is_empty()).then(|| index::design(design_id)));
    filters.extend((!cluster.is_empty()).then(|| index::cluster(cluster)));
    filters.extend((*verdict != 0).then(|| index::verdict(*verdict)));
    filters.extend((*going_on == Some(true)).then(index::going_on));
    let mut all: Vec<_> =
        filters.into_iter().map(|filter| ListCondition::Filters(vec![filter])).collect();
    all.extend(
        (!name.is_empty())
            .then(|| ListCondition::Filters(vec![index::name(name), index::design(name)])),
    );
    // Ids are in ASCII, and below its last character.
    all.extend((!prefix.is_empty()).then(|| ListCondition::Id(prefix, format!("{prefix}\x7f"))));
    all.extend((*going_on == Some(false)).then_some(ListCondition::Ended));
    all
}

impl ListCondition<'_> {
    fn filters(&self) -> Option<&[Filter]> {
        match self {
            Self::Filters(filters) | Self::Visible(_, filters) => Some(filters),
            Self::Id(..) | Self::Ended => None,
        }
    }

    /// Returns the condition in SQL, for the run whose number is `run`.
    fn sql<'a>(&'a self, run: &str, values: &mut SqlParameters<'a>) -> String {
        let mut has = |filters: &'a [Filter]| {
            let list = values.list(filters.iter().map(|filter| Blob(filter)));
            format!("(SELECT count(*) FROM run_filters WHERE run = {run} AND digest IN {list}) > 0")
        };
        match self {
            Self::Filters(filters) => has(filters),
            Self::Visible(visible, filters) => {
                format!("({} OR {})", has(&filters[..1]), uses_only(run, visible, values))
            }
            Self::Id(from, to) => {
                let from = values.add(Text(from));
                let to = values.add(Text(to));
                format!(
                    "(SELECT id {{by_bytes}} BETWEEN {from} AND {to} FROM runs WHERE number = \
                     {run})"
                )
            }
            Self::Ended => format!("(SELECT finished FROM runs WHERE number = {run}) IS NOT NULL"),
        }
    }
}

/// Returns the condition that a run has contexts, and only those that the caller may see.
fn uses_only<'a>(run: &str, visible: &'a Visible, values: &mut SqlParameters<'a>) -> String {
    let list = values.list(visible.contexts.iter().map(|context| Blob(context.as_bytes())));
    format!(
        "(SELECT min(CASE WHEN context IN {list} THEN 1 ELSE 0 END) FROM run_contexts WHERE run = \
         {run}) = 1"
    )
}

/// Returns the filter of the caller, and those of the sets of contexts that it may see. It steps
/// through the index from one set to the next, and looks at one run of each.
async fn filters_of(session: &mut DatabaseSession<'_>, visible: &Visible) -> Result<Vec<Filter>> {
    let mut filters = vec![index::caller(&visible.caller)];
    if visible.contexts.is_empty() {
        return Ok(filters);
    }
    let mut values = SqlParameters(index::OF_CONTEXTS.map(Blob).into());
    let one_run =
        "(SELECT run FROM run_filters WHERE digest >= used.found ORDER BY digest, run LIMIT 1)";
    let sql = format!(
        "WITH RECURSIVE used (found) AS (SELECT $1 UNION ALL SELECT (SELECT digest FROM \
         run_filters WHERE digest > used.found ORDER BY digest LIMIT 1) FROM used WHERE found < \
         $2) SELECT found FROM used WHERE found > $1 AND found < $2 AND {}",
        uses_only(one_run, visible, &mut values)
    );
    filters.extend(session.column::<Filter>(&sql, &values.0).await?);
    Ok(filters)
}

/// Returns the runs whose id has the wanted prefix, if they are few.
async fn with_rare_prefix(
    session: &mut DatabaseSession<'_>,
    conditions: &[ListCondition<'_>],
) -> Result<Option<Vec<i64>>> {
    let Some(ListCondition::Id(from, to)) =
        conditions.iter().find(|condition| matches!(condition, ListCondition::Id(..)))
    else {
        return Ok(None);
    };
    let sql = "SELECT number FROM runs WHERE id {by_bytes} BETWEEN $1 AND $2 ORDER BY id \
               {by_bytes} LIMIT $3";
    Ok(Some(session.column::<i64>(sql, &[Text(from), Text(to), Int(integer(SAMPLE))]).await?)
        .filter(|all| all.len() < SAMPLE))
}

/// Returns the position of the condition with filters that the fewest recent runs meet.
async fn rarest(
    session: &mut DatabaseSession<'_>,
    conditions: &[ListCondition<'_>],
    before: i64,
) -> Result<Option<usize>> {
    let all: Vec<_> = conditions
        .iter()
        .enumerate()
        .filter_map(|(position, condition)| Some((position, condition.filters()?)))
        .collect();
    let mut samples = Vec::new();
    for &(position, filters) in &all {
        let sample = if all.len() > 1 {
            walk(session, RunListSource::Filters(filters), &[], before, SAMPLE).await?
        } else {
            Vec::new()
        };
        let Some(oldest) = sample.last() else { return Ok(Some(position)) };
        samples.push((sample.len(), *oldest, position));
    }
    Ok(samples.into_iter().min().map(|(.., position)| position))
}

/// Returns the `most` highest numbers below `before` of the runs of `source` that meet all
/// conditions, the highest first.
async fn walk(
    session: &mut DatabaseSession<'_>,
    source: RunListSource<'_>,
    conditions: &[ListCondition<'_>],
    before: i64,
    most: usize,
) -> Result<Vec<i64>> {
    let mut values = SqlParameters(vec![Int(before), Int(integer(most))]);
    let run =
        if matches!(source, RunListSource::Filters(_)) { "walked.run" } else { "walked.number" };
    let mut met: String = conditions
        .iter()
        .flat_map(|condition| [" AND ".to_owned(), condition.sql(run, &mut values)])
        .collect();
    if let RunListSource::Numbers(numbers) = source {
        met += &format!(" AND number IN {}", values.list(numbers.iter().copied().map(Int)));
    }
    let RunListSource::Filters(filters) = source else {
        let sql = format!(
            "SELECT number FROM runs AS walked WHERE number < $1{met} ORDER BY number DESC LIMIT \
             $2"
        );
        return session.column(&sql, &values.0).await;
    };
    let mut found = Vec::new();
    for filters in filters.chunks(WALKS) {
        let mut values = SqlParameters(values.0.clone());
        let mut walks = Vec::new();
        for filter in filters {
            // With an equality, PostgreSQL may take the index by run instead, and read the whole
            // history for a filter of old runs.
            let filter = values.add(Blob(filter));
            walks.push(format!(
                "SELECT run FROM (SELECT run FROM run_filters AS walked WHERE digest >= {filter} \
                 AND (digest, run) < ({filter}, $1){met} ORDER BY digest DESC, run DESC LIMIT $2) \
                 AS newest"
            ));
        }
        found.extend(
            session
                .column::<i64>(
                    &format!("{} ORDER BY run DESC LIMIT $2", walks.join(" UNION ")),
                    &values.0,
                )
                .await?,
        );
        found.sort_unstable_by_key(|number| Reverse(*number));
        found.dedup();
        found.truncate(most);
    }
    Ok(found)
}
