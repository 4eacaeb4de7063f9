//! The report of a rollout: its diffs, and for each stage the plots of its checks and a grid of its
//! clusters with their times.

mod diff;
mod times;

use std::collections::HashMap;

use askama::Template;
use switchyard_proto::v1::{RolloutCluster, RolloutStage};

pub(crate) use self::diff::DryRunDiff;
use super::plot::{self, Plot};
use crate::{
    model::{
        checks::{self, Summary},
        names::{some_of, time},
        phases::ClusterHistories,
        rollout::{
            Badge, View, cluster_badge, grouped, on_failure, rollout_badge, rules, stage_name,
            subject, warnings,
        },
    },
    picture::visible,
};

/// Number of clusters in one state that a stage shows without a click.
const SHOWN: usize = 12;
/// Number of clusters that the heading of a diff names.
const NAMED: usize = 8;
/// Number of different diffs on the page. Each cluster of a fleet can have its own.
const DIFFS: usize = 50;

/// What is known of a rollout and its runs.
#[derive(Default)]
pub(crate) struct RolloutReport {
    pub(crate) view: View,
    pub(crate) histories: ClusterHistories,
    /// The relative URL of each run's report, by the run's id.
    pub(crate) links: HashMap<String, String>,
    /// The findings of each dry run of [`dry_runs_shown`](Self::dry_runs_shown), by the run's id. A
    /// dry run that has expired is missing.
    pub(crate) diffs: HashMap<String, DryRunDiff>,
}

#[derive(Template)]
#[template(path = "rollout.html")]
struct RolloutPage<'a> {
    nonce: String,
    title: String,
    state: Badge,
    facts: Vec<(&'static str, String)>,
    notices: Vec<String>,
    counts: Vec<(Badge, usize)>,
    stages: Vec<StageSection>,
    has_checks: bool,
    /// The names of the clusters that have a diff in common, and that diff.
    diffs: Vec<(Vec<&'a str>, Option<&'a DryRunDiff>)>,
    diffs_left_out: usize,
}

struct StageSection {
    name: String,
    state: Badge,
    facts: Vec<(&'static str, String)>,
    checks: Vec<(Summary, Option<Plot>)>,
    count: usize,
    clusters: Vec<ClusterTile>,
    /// Large groups of clusters in one state, which would push the next stage far down the page.
    folded: Vec<Vec<ClusterTile>>,
}

struct ClusterTile {
    name: String,
    state: Badge,
    note: String,
    /// The latest result of each check.
    checks: Vec<String>,
    times: Vec<times::PhaseRow>,
}

impl RolloutReport {
    /// Returns the ids of the dry runs whose diffs the page shows.
    pub(crate) fn dry_runs_shown(&self) -> Vec<String> {
        self.view
            .by_diff(|_| true)
            .into_iter()
            .take(DIFFS)
            .map(|(run_id, _)| run_id.to_owned())
            .collect()
    }

    pub(crate) fn html(&self) -> Result<String, askama::Error> {
        let view = &self.view;
        let info = &view.info;
        let mut notices = vec![info.message.clone()];
        if !view.has_ended() {
            notices.push(format!(
                "the rollout has not ended. {}",
                on_failure(info.on_failure()).trim_end_matches('.')
            ));
        }
        notices.extend(view.without_stage());

        let by_state = grouped(&view.clusters, |cluster| Some(cluster_badge(cluster)));
        let by_diff = view.by_diff(|_| true);
        let diffs = by_diff.iter().take(DIFFS).map(|(run_id, clusters)| {
            (
                clusters.iter().map(|cluster| cluster.name.as_str()).collect(),
                self.diffs.get(*run_id),
            )
        });

        let page = RolloutPage {
            nonce: uuid::Uuid::new_v4().simple().to_string(),
            title: format!("Rollout of {}", subject(info)),
            state: rollout_badge(info),
            facts: known([
                ("Started", time(info.started)),
                ("Ended", time(info.finished)),
                ("Caller", info.caller.clone()),
                ("Rollout", info.rollout_id.clone()),
                ("Trace", info.trace_id.clone()),
            ]),
            notices: notices.iter().filter_map(|notice| as_sentence(notice)).collect(),
            counts: by_state.into_iter().map(|(badge, clusters)| (badge, clusters.len())).collect(),
            stages: view.stages.iter().map(|stage| self.stage(stage)).collect(),
            has_checks: view.stages.iter().any(|stage| !view.checks(stage).is_empty()),
            diffs: diffs.collect(),
            diffs_left_out: by_diff.len().saturating_sub(DIFFS),
        };
        Ok(visible(&page.render()?, &['\n', '\t']))
    }

    fn stage(&self, stage: &RolloutStage) -> StageSection {
        let members = self.view.members(stage);
        let count = members.len();
        let settings = stage.settings.clone().unwrap_or_default();
        let histories: Vec<_> = members
            .iter()
            .filter_map(|member| Some((member.name.as_str(), self.histories.of(member)?)))
            .collect();

        let mut facts = known([
            ("Settings", rules(&settings, count)),
            ("Approved", format!("{} {}", time(stage.approved), stage.approved_by).trim().into()),
            ("Trace", stage.trace_id.clone()),
        ]);
        facts.extend(times::spans(&histories));

        let checks = settings
            .checks
            .iter()
            .map(|check| (Summary::new(check, &members), plot::of(check, &histories)));
        let checks = checks.collect();

        let mut clusters = Vec::new();
        let mut folded = Vec::new();
        for (_, group) in
            grouped(members, |member| Some((cluster_badge(member), member.cause.is_empty())))
        {
            let group: Vec<_> = group.into_iter().map(|member| self.cluster(member)).collect();
            if group.len() > SHOWN {
                folded.push(group);
            } else {
                clusters.extend(group);
            }
        }

        let state = self.view.stage_badge(stage);
        StageSection {
            name: stage_name(stage).into(),
            state,
            facts,
            checks,
            count,
            clusters,
            folded,
        }
    }

    fn cluster(&self, cluster: &RolloutCluster) -> ClusterTile {
        let mut notes = vec![cluster.cause.clone(), cluster.waits_for.clone()];
        notes.extend(warnings(cluster));
        notes.retain(|note| !note.is_empty());

        let rows = self
            .histories
            .of(cluster)
            .map(|history| times::rows(history, &self.view.info, &self.links));
        ClusterTile {
            name: cluster.name.clone(),
            state: cluster_badge(cluster),
            note: notes.join("\n"),
            checks: checks::results(cluster),
            times: rows.unwrap_or_default(),
        }
    }
}

/// Returns the facts that have a value.
fn known<const N: usize>(facts: [(&'static str, String); N]) -> Vec<(&'static str, String)> {
    facts.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

fn as_sentence(text: &str) -> Option<String> {
    let (first, rest) = text.split_at_checked(1)?;
    Some(format!("{}{rest}.", first.to_uppercase()))
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::{self, RolloutClusterState, watch_rollout_response::Event};

    use super::*;

    #[test]
    fn names_stay_text_and_diffs_that_are_not_shown_are_accounted_for() {
        let check =
            v1::PlannedCheck { name: "\"<img>".into(), max: Some(1.0), ..Default::default() };
        let settings = v1::PlannedStage { checks: vec![check.clone()], ..Default::default() };
        let stage = Event::Stage(RolloutStage { settings: Some(settings), ..Default::default() });
        let cluster = |number: usize| {
            Event::Cluster(RolloutCluster {
                name: format!("<img>{number}"),
                diff_id: number.to_string(),
                runs: vec![v1::RolloutRun {
                    run_id: format!("\"<img>{number}"),
                    purpose: RolloutClusterState::Checking.into(),
                }],
                checks_before: vec![v1::CheckResult {
                    name: check.name.clone(),
                    ..Default::default()
                }],
                ..Default::default()
            })
        };
        let mut report = RolloutReport::default();
        for event in [stage].into_iter().chain((0..DIFFS + 7).map(cluster)) {
            let event = v1::WatchRolloutResponse { event: Some(event), ..Default::default() };
            report.histories.take(&event);
            report.view.take(event);
        }

        let page = report.html().unwrap();

        assert!(
            page.contains("<title>&#60;img&#62;0: no value</title>") && !page.contains("<img"),
            "{page}"
        );
        assert_eq!(page.matches("The store no longer has this dry run").count(), DIFFS);
        assert!(page.contains("7 further diffs"), "{page}");
    }
}
