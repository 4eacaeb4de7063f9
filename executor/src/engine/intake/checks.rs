//! Accepts the checks of a strategy only if each can be evaluated on every cluster of its stage.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use prost::Message as _;
use switchyard_proto::v1::{self, OnStageFailure};
use switchyard_service::checks::{Address, MAX_CHECKS, MAX_QUERY, Query, check_bounds};

use super::{Error, invalid, known, start};

/// Maximum size of the checks of all stages, in bytes. They have to fit into one response of
/// GetRollout, beside its clusters.
const MAX_BYTES: usize = 512 << 10;

/// The labels of clusters, by the names of these.
pub(crate) type Labels<'a> = HashMap<&'a str, BTreeMap<String, String>>;

pub(crate) fn labels(strategy: &v1::Strategy) -> Labels<'_> {
    let sorted = |cluster: &v1::FleetCluster| cluster.labels.clone().into_iter().collect();
    strategy.labeled.iter().map(|cluster| (cluster.name.as_str(), sorted(cluster))).collect()
}

pub(super) fn check(strategy: &v1::Strategy) -> Result<(), Error> {
    let on_failure = known::<OnStageFailure>(
        strategy.on_failure_with_checks,
        "strategy.on_failure_with_checks",
    )?;
    let is_with_checks = strategy.on_failure() == OnStageFailure::WithChecks;
    if !strategy.has_checks() {
        if is_with_checks {
            let why = "it is WITH_CHECKS, but no stage has a check; a client with older protos \
                       may have dropped them, so update it";
            return invalid("strategy.on_failure", why);
        }
        return Ok(());
    }
    if !is_with_checks || on_failure == OnStageFailure::WithChecks {
        let why = "must be WITH_CHECKS, so that no executor ignores the checks; put the choice \
                   into `on_failure_with_checks`";
        return invalid("strategy.on_failure", why);
    }
    if let Err(why) = Address::of(&strategy.prometheus.clone().unwrap_or_default()) {
        return invalid("strategy.prometheus", why.to_string());
    }
    let all = strategy.stages.iter().flat_map(|stage| &stage.checks);
    if all.map(v1::PlannedCheck::encoded_len).sum::<usize>() > MAX_BYTES {
        return invalid(
            "strategy.stages",
            "the checks of all stages may have 512 KiB together; shorten their queries",
        );
    }
    let labels = labels(strategy);
    for (ix, stage) in strategy.stages.iter().enumerate() {
        if stage.checks.len() > MAX_CHECKS {
            return invalid(
                format!("strategy.stages[{ix}].checks"),
                format!("a stage may have {MAX_CHECKS} checks"),
            );
        }
        for (position, check) in stage.checks.iter().enumerate() {
            let field = format!("strategy.stages[{ix}].checks[{position}]");
            known::<v1::OnNoData>(check.on_no_data, &format!("{field}.on_no_data"))?;
            check_settings(stage, position, &field)?;
            check_query(stage, check, &labels, &field)?;
        }
    }
    Ok(())
}

fn check_settings(stage: &v1::PlannedStage, position: usize, field: &str) -> Result<(), Error> {
    let v1::PlannedCheck { name, min, max, after, .. } = &stage.checks[position];
    if !start::is_name(name) || stage.checks[..position].iter().any(|earlier| earlier.name == *name)
    {
        let why = "`name` must be unique in its stage, and have 1 to 63 letters, digits and `-_./`";
        return invalid(field, why);
    }
    check_bounds(*min, *max).map_err(|why| Error::invalid(field, why))?;
    let soak = Duration::try_from(stage.soak.unwrap_or_default()).unwrap_or_default();
    if soak.is_zero()
        || !Duration::try_from(after.unwrap_or_default()).is_ok_and(|after| after <= soak)
    {
        return invalid(field, "its stage needs a soak, and `after` must lie within that");
    }
    Ok(())
}

fn check_query(
    stage: &v1::PlannedStage,
    check: &v1::PlannedCheck,
    labels: &Labels<'_>,
    field: &str,
) -> Result<(), Error> {
    if !(1..=MAX_QUERY).contains(&check.query.len()) {
        return invalid(field, format!("`query` must have 1 to {MAX_QUERY} bytes"));
    }
    let query = Query::parse(&check.query).map_err(|why| Error::invalid(field, why))?;
    for key in query.labels() {
        let has_label =
            |cluster: &str| labels.get(cluster).is_some_and(|labels| labels.contains_key(key));
        if let Some(cluster) = stage.clusters.iter().find(|cluster| !has_label(cluster)) {
            let why = format!(
                "its query names the label `{key}`, which `labeled` does not give cluster \
                 `{cluster}`"
            );
            return invalid(field, why);
        }
    }
    Ok(())
}
