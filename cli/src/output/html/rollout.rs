//! The report of a rollout: its diffs, and for each stage the plots of its checks and a grid of its
//! clusters with their times.

mod times;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use askama::Template;
use switchyard_proto::v1::{RolloutCluster, RolloutClusterState, RolloutStage};

use super::{
    address::Address,
    diff::DryRunDiff,
    page::{Fact, Link, Live, Page, Paged, Words, known},
    plot::{self, Plot},
};
use crate::view::{
    checks::{self, Summary},
    names::time,
    phases::ClusterHistories,
    rollout::{
        Badge, View, cluster_badge, grouped, on_failure, rollout_badge, rules, seconds, stage_name,
        subject, warnings,
    },
};

/// Number of clusters in one state that a stage shows without a click.
const SHOWN: usize = 12;
/// Number of different diffs on the page. Each cluster of a fleet can have its own.
const DIFFS: usize = 50;
/// How much of a long list the console shows at a time.
const LIVE_DIFFS: usize = 10;
const LIVE_OBJECTS: usize = 50;
const LIVE_CLUSTERS: usize = 200;

const EXPIRED: &str = "The store no longer has this dry run.";

/// What is known of a rollout and its runs.
#[derive(Default)]
pub(crate) struct RolloutReport {
    pub(crate) view: View,
    pub(crate) histories: ClusterHistories,
    /// The relative URL of each run's report, by the run's id.
    pub(crate) links: HashMap<String, String>,
    /// The findings of each dry run of [`dry_runs_shown`](Self::dry_runs_shown), by the run's id. A
    /// dry run that has expired is missing.
    pub(crate) diffs: HashMap<String, Arc<DryRunDiff>>,
    /// Why a dry run is missing in `diffs`, if it has not simply expired.
    pub(crate) unread_diffs: HashMap<String, String>,
    /// What the console adds below the heading, as HTML.
    pub(crate) controls: String,
    /// The ids of the diffs that `controls` shows, and that are not to be shown twice.
    pub(crate) diffs_in_controls: HashSet<String>,
}

/// A diff, and the clusters that have it.
pub(crate) struct SharedDiff<'a> {
    pub(crate) clusters: Vec<&'a str>,
    /// The page of the dry run, for a diff that may be too long for this page.
    pub(crate) link: Option<Address>,
    /// The error says why the dry run cannot be read.
    pub(crate) found: Result<&'a DryRunDiff, &'a str>,
}

#[derive(Template)]
#[template(path = "rollout.html")]
struct RolloutPage<'a> {
    live: Option<Live<'a>>,
    controls: &'a str,
    links: Vec<Link>,
    /// What happens if a stage fails; empty once the rollout has ended.
    on_failure: &'static str,
    title: String,
    state: Badge,
    facts: Vec<Fact>,
    notices: Vec<String>,
    counts: Vec<(Badge, usize)>,
    stages: Vec<StageSection>,
    has_checks: bool,
    diffs: Paged<SharedDiff<'a>>,
    /// Number of objects that are shown of each diff.
    most_objects: usize,
}

struct StageSection {
    name: String,
    state: Badge,
    facts: Vec<Fact>,
    checks: Vec<(Summary, Option<Plot>)>,
    count: usize,
    /// Which of the clusters are in `clusters` and `folded`.
    paging: Paged<()>,
    clusters: Vec<ClusterTile>,
    /// Large groups of clusters in one state, which would push the next stage far down the page.
    folded: Vec<Vec<ClusterTile>>,
}

struct ClusterTile {
    name: String,
    state: Badge,
    note: String,
    /// How far the soak has got, and the latest result of each check.
    checks: Vec<String>,
    times: Vec<times::PhaseRow>,
}

impl RolloutReport {
    /// Returns the ids of the dry runs whose diffs the page shows.
    pub(crate) fn dry_runs_shown(&self, live: Option<Live>) -> Vec<String> {
        self.by_diff(live).items.into_iter().map(|(run_id, _)| run_id.to_owned()).collect()
    }

    /// Returns the diffs that the page shows, each as a dry run and the clusters that have it.
    fn by_diff(&self, live: Option<Live>) -> Paged<(&str, Vec<&RolloutCluster>)> {
        let words = words_of(live);
        let groups = self.view.by_diff(|cluster| {
            !self.diffs_in_controls.contains(&cluster.diff_id) && matches(cluster, &words)
        });

        let mut paged = Paged::of(groups, live, "changes", LIVE_DIFFS);
        paged.items.truncate(DIFFS);
        paged
    }

    pub(crate) fn html(&self) -> Result<String, askama::Error> {
        self.page(None)?.file()
    }

    /// `live` is `None` for a file.
    pub(crate) fn page(&self, live: Option<Live>) -> Result<Page, askama::Error> {
        let view = &self.view;
        let info = &view.info;
        let mut notices = vec![info.message.clone()];
        let on_failure = if view.has_ended() { "" } else { on_failure(info.on_failure()) };
        if !view.has_ended() && live.is_none() {
            notices
                .push(format!("the rollout has not ended. {}", on_failure.trim_end_matches('.')));
        }
        notices.extend(view.without_stage());

        let by_state = grouped(&view.clusters, cluster_badge);
        let diffs = self.by_diff(live).map(|(run_id, clusters)| SharedDiff {
            clusters: clusters.iter().map(|cluster| cluster.name.as_str()).collect(),
            link: live.map(|_| Address::of_run(run_id)),
            found: self
                .diffs
                .get(run_id)
                .map(Arc::as_ref)
                .ok_or_else(|| self.unread_diffs.get(run_id).map_or(EXPIRED, String::as_str)),
        });

        let mut links = Vec::new();
        if let Some(live) = live {
            let design = info.design.as_ref().map_or("", |design| &design.id);
            links.push(Link::new("Deployment", &Address::of_deployment(design, "")));
            links.extend(live.link_to_trace(&info.trace_id));
        }

        let page = RolloutPage {
            live,
            controls: &self.controls,
            links,
            on_failure,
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
            stages: view.stages.iter().map(|stage| self.stage(stage, live)).collect(),
            has_checks: view.stages.iter().any(|stage| !view.checks(stage).is_empty()),
            diffs,
            most_objects: if live.is_some() { LIVE_OBJECTS } else { usize::MAX },
        };
        Page::new(&format!("{}: {}", page.title, page.state.text), &page)
    }

    fn stage(&self, stage: &RolloutStage, live: Option<Live>) -> StageSection {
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
        ]);
        if ![&self.view.info.trace_id, ""].contains(&stage.trace_id.as_str()) {
            facts.push(("Trace", stage.trace_id.clone()));
        }
        facts.extend(times::spans(&histories));

        let checks = settings
            .checks
            .iter()
            .map(|check| (Summary::new(check, &members), plot::of(check, &histories)));
        let checks = checks.collect();

        // What needs attention comes first, and so is on the first page.
        let words = words_of(live);
        let mut wanted: Vec<_> =
            members.into_iter().filter(|member| matches(member, &words)).collect();
        let group_of = |member: &RolloutCluster| (cluster_badge(member), member.cause.is_empty());
        wanted.sort_by_cached_key(|member| group_of(member));
        let shown = Paged::of(wanted, live, &format!("stage-{}", settings.name), LIVE_CLUSTERS);

        let mut clusters = Vec::new();
        let mut folded = Vec::new();
        for group in shown.items.chunk_by(|one, next| group_of(one) == group_of(next)) {
            let group: Vec<_> =
                group.iter().map(|member| self.cluster(member, settings.soak)).collect();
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
            paging: shown.map(drop),
            clusters,
            folded,
        }
    }

    fn cluster(
        &self,
        cluster: &RolloutCluster,
        soak: Option<prost_types::Duration>,
    ) -> ClusterTile {
        let mut notes = vec![cluster.cause.clone(), cluster.waits_for.clone()];
        notes.extend(warnings(cluster));
        notes.retain(|note| !note.is_empty());

        let rows = self
            .histories
            .of(cluster)
            .map(|history| times::rows(history, &self.view.info, &self.links));

        let mut checks = checks::results(cluster);
        if cluster.state() == RolloutClusterState::Soaking {
            checks.insert(0, format!("soaked {} of {}", seconds(cluster.soaked), seconds(soak)));
        }

        ClusterTile {
            name: cluster.name.clone(),
            state: cluster_badge(cluster),
            note: notes.join("\n"),
            checks,
            times: rows.unwrap_or_default(),
        }
    }
}

fn words_of(live: Option<Live>) -> Words {
    live.map_or_else(|| Words::of(""), |live| live.words())
}

fn matches(cluster: &RolloutCluster, words: &Words) -> bool {
    words.are_in([&cluster.name, &cluster.stage, &cluster_badge(cluster).text, &cluster.cause])
}

/// Starts a text with a capital letter, and ends it with a full stop.
pub(crate) fn as_sentence(text: &str) -> Option<String> {
    let mut rest = text.chars();
    let first = rest.next()?;
    Some(format!("{}{}.", first.to_uppercase(), rest.as_str()))
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::{self, watch_rollout_response::Event};

    use super::*;

    #[test]
    fn notice_may_start_with_any_letter() {
        assert_eq!(as_sentence("état is paused").unwrap(), "État is paused.");
        assert_eq!(as_sentence(""), None);
    }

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
