//! The checks of a rollout in words: their bounds, and what they have shown on the clusters of a
//! stage.

use switchyard_proto::v1::{CheckResult, CheckState, OnNoData, PlannedCheck, RolloutCluster};
use switchyard_service::checks::rounded;

use super::{counts::counted, states::Tone};

/// One check of a stage.
pub(crate) struct Summary {
    pub(crate) name: String,
    pub(crate) query: String,
    pub(crate) bounds: String,
    /// The check's values with the new version, and its values before the change.
    pub(crate) values: String,
    /// The tone of the check's worst result with the new version.
    pub(crate) tone: Tone,
}

impl Summary {
    pub(crate) fn new(check: &PlannedCheck, members: &[&RolloutCluster]) -> Self {
        let latest = filter_by_check(members.iter().flat_map(|cluster| &cluster.checks), check);
        let before =
            filter_by_check(members.iter().flat_map(|cluster| &cluster.checks_before), check);

        let mut values =
            if latest.is_empty() { "not evaluated".to_owned() } else { values(&latest) };
        if !before.is_empty() {
            values += &format!("; before the change: {}", self::values(&before));
        }

        Self {
            name: check.name.clone(),
            query: check.query.clone(),
            bounds: bounds(check),
            values,
            tone: latest.iter().map(|result| tone(result.state())).min().unwrap_or(Tone::Idle),
        }
    }
}

fn filter_by_check<'a>(
    results: impl Iterator<Item = &'a CheckResult>,
    check: &PlannedCheck,
) -> Vec<&'a CheckResult> {
    results.filter(|result| result.name == check.name).collect()
}

fn bounds(check: &PlannedCheck) -> String {
    let bounds = match (check.min, check.max) {
        (Some(min), Some(max)) => format!("from {min} to {max}"),
        (Some(min), None) => format!("at least {min}"),
        (None, _) => format!("at most {}", check.max()),
    };
    if check.on_no_data() == OnNoData::Pass { format!("{bounds}, or no data") } else { bounds }
}

/// Returns the span of the values, and counts the clusters that have none or fail, such as
/// `0.1 to 0.7, failed on 2 of 30`.
fn values(results: &[&CheckResult]) -> String {
    let numbers = results.iter().filter_map(|result| result.value).map(rounded);
    let mut parts = Vec::new();
    if let Some((least, most)) = numbers.clone().reduce(f64::min).zip(numbers.reduce(f64::max)) {
        parts.push(if least == most {
            number(least)
        } else {
            format!("{} to {}", number(least), number(most))
        });
    }

    let counts = counted(results.iter().filter_map(|result| remark(result)));
    for (remark, count) in counts {
        let all = results.len();
        parts.push(if all == 1 {
            remark.to_owned()
        } else {
            format!("{remark} on {count} of {all}")
        });
    }

    parts.join(", ")
}

/// Returns a value with four digits, and with an exponent if it would be long otherwise.
pub(crate) fn number(value: f64) -> String {
    let plain = rounded(value).to_string();
    if plain.len() > 9 { format!("{:e}", rounded(value)) } else { plain }
}

fn remark(result: &CheckResult) -> Option<&'static str> {
    match result.state() {
        CheckState::Passed if result.failures > 0 => Some("failed earlier"),
        CheckState::Passed if result.value.is_some() => None,
        CheckState::Passed | CheckState::NoData => Some("no data"),
        CheckState::Failed => Some("failed"),
        CheckState::Refused => Some("refused"),
        CheckState::Unavailable | CheckState::Unspecified => Some("unavailable"),
    }
}

pub(crate) fn tone(state: CheckState) -> Tone {
    match state {
        CheckState::Passed => Tone::Good,
        CheckState::Failed | CheckState::Refused => Tone::Bad,
        CheckState::NoData | CheckState::Unavailable | CheckState::Unspecified => Tone::Warn,
    }
}

/// Returns the latest results of a cluster, such as `check errors: 0.002`.
pub(crate) fn results(cluster: &RolloutCluster) -> Vec<String> {
    cluster
        .checks
        .iter()
        .map(|result| format!("check {}: {}", result.name, values(&[result])))
        .collect()
}

/// Returns warnings about the checks of a cluster's dry run. A check that has a result with the new
/// version gets no warning, since its earlier result is outdated.
pub(crate) fn warnings(cluster: &RolloutCluster) -> Vec<String> {
    cluster
        .checks_before
        .iter()
        .filter(|before| !cluster.checks.iter().any(|result| result.name == before.name))
        .filter_map(warn_about)
        .collect()
}

fn warn_about(before: &CheckResult) -> Option<String> {
    match before.state() {
        // A refusal is shown as the cause of the cluster's failure.
        CheckState::Passed | CheckState::Refused => None,
        // The value is left out, so that the warning is the same for all clusters.
        CheckState::Failed => Some(format!("check {} fails before the change", before.name)),
        CheckState::NoData | CheckState::Unavailable | CheckState::Unspecified => {
            Some(format!("before the change, {}", before.message))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_has_the_span_of_values_and_counts_the_clusters_in_trouble() {
        let cluster = |state: CheckState, value| {
            let result = CheckResult {
                name: "errors".into(),
                state: state.into(),
                value,
                ..Default::default()
            };
            RolloutCluster { checks: vec![result], ..Default::default() }
        };
        let check = PlannedCheck { name: "errors".into(), max: Some(0.5), ..Default::default() };
        let clusters = [
            cluster(CheckState::Passed, Some(1.0 / 3.0)),
            cluster(CheckState::Failed, Some(0.7)),
            cluster(CheckState::NoData, None),
            RolloutCluster::default(),
        ];
        let summary = Summary::new(&check, &Vec::from_iter(&clusters));
        assert_eq!(summary.values, "0.3333 to 0.7, failed on 1 of 3, no data on 1 of 3");
        assert_eq!((summary.bounds.as_str(), summary.tone), ("at most 0.5", Tone::Bad));
    }
}
