//! When the runs and the soaks of a rollout's clusters began, and how long they took.

use std::{collections::HashMap, time::Duration};

use switchyard_proto::v1::{RolloutClusterState, RolloutInfo};
use switchyard_service::rollout::purpose_name;

use crate::{
    output::html::{page::Fact, timeline::time},
    view::{
        names::{self, date_and_time},
        phases::{ClusterHistory, ClusterPhase},
    },
};

/// A run or a soak of a cluster.
pub(super) struct PhaseRow {
    pub(super) purpose: &'static str,
    /// The URL of the run's report, if it has one.
    pub(super) link: Option<String>,
    pub(super) run_id: String,
    /// The time of day, with the date unless the rollout has started on that day.
    pub(super) began: String,
    pub(super) took: String,
    /// Empty unless the clock of a soak has stood still.
    pub(super) stood_still: String,
}

pub(super) fn rows(
    history: &ClusterHistory,
    rollout: &RolloutInfo,
    links: &HashMap<String, String>,
) -> Vec<PhaseRow> {
    let started = names::time(rollout.started);
    let first_day = started.split_inclusive('T').next().unwrap_or_default();
    let rows = history.phases.iter().map(|phase| describe_phase(phase, first_day, links));
    rows.collect()
}

/// Returns the row of a phase. `first_day` is the date, with its `T`, that the row leaves out.
fn describe_phase(
    phase: &ClusterPhase,
    first_day: &str,
    links: &HashMap<String, String>,
) -> PhaseRow {
    PhaseRow {
        purpose: purpose_name(phase.purpose),
        link: links.get(&phase.run_id).cloned(),
        run_id: phase.run_id.clone(),
        began: date_and_time(phase.began)
            .trim_start_matches(first_day)
            .trim_end_matches('Z')
            .replace('T', " "),
        took: phase.took.map_or("in progress".into(), time),
        stood_still: if phase.stood_still.is_zero() {
            String::new()
        } else {
            time(phase.stood_still)
        },
    }
}

/// Returns how long the deployments and the soaks of these clusters took, if there were several,
/// and where they took longest.
pub(super) fn spans(clusters: &[(&str, &ClusterHistory)]) -> Vec<Fact> {
    [("Deployments", RolloutClusterState::Deploying), ("Soaks", RolloutClusterState::Soaking)]
        .into_iter()
        .filter_map(|(name, purpose)| Some((name, describe_span(clusters, purpose)?)))
        .collect()
}

/// Returns the shortest and the longest time of the phases with this purpose; `None` unless at
/// least two such phases have ended.
fn describe_span(
    clusters: &[(&str, &ClusterHistory)],
    purpose: RolloutClusterState,
) -> Option<String> {
    let mut times = Vec::<(Duration, &str)>::new();
    for (cluster, history) in clusters {
        let phases = history.phases.iter().filter(|phase| phase.purpose == purpose);
        times.extend(phases.filter_map(|phase| Some((phase.took?, *cluster))));
    }
    times.sort_unstable();

    let [(shortest, _), .., (longest, slowest)] = times[..] else { return None };
    if time(shortest) == time(longest) {
        return Some(format!("{} each", time(longest)));
    }
    Some(format!("{} to {}, longest on {slowest}", time(shortest), time(longest)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::phases::tests::Story;

    #[test]
    fn later_day_has_its_date_and_the_slowest_cluster_is_named() {
        let mut quick = Story::default();
        quick
            .enters(60, RolloutClusterState::Deploying)
            .lists("first")
            .enters(62, RolloutClusterState::Soaking);
        let mut slow = Story::default();
        slow.enters(86_460, RolloutClusterState::Deploying)
            .lists("second")
            .enters(90_120, RolloutClusterState::Passed);
        let rollout = RolloutInfo { started: Some(Default::default()), ..Default::default() };

        let shown = |story: &Story| {
            let rows = rows(&story.history, &rollout, &HashMap::new());
            Vec::from_iter(
                rows.iter().map(|row| format!("{} {} {}", row.purpose, row.began, row.took)),
            )
        };
        assert_eq!(shown(&quick), ["deploy 00:01:00 2 s", "soak 00:01:02 in progress"]);
        assert_eq!(shown(&slow), ["deploy 1970-01-02 00:01:00 1 h 1 min"]);
        let spans = spans(&[("slow", &slow.history), ("quick", &quick.history)]);
        assert_eq!(spans, [("Deployments", "2 s to 1 h 1 min, longest on slow".into())]);
    }
}
