//! The report of a rollout: a grid of its stages and clusters that leads to the reports of their runs.

use std::collections::HashMap;

use askama::Template;
use switchyard_proto::v1::{RolloutCluster, RolloutStage};

use crate::{
    model::{
        checks::{self, Summary},
        names::time,
        rollout::{
            Badge, View, cluster_badge, grouped, on_failure, purpose, rollout_badge, rules, stage_name, subject,
            warnings,
        },
        wording::with_flags,
    },
    picture::visible,
};

/// Number of clusters in one state that a stage shows without a click.
const SHOWN: usize = 12;

#[derive(Template)]
#[template(path = "rollout.html")]
struct Page {
    nonce: String,
    title: String,
    state: Badge,
    facts: Vec<(&'static str, String)>,
    notices: Vec<String>,
    counts: Vec<(Badge, usize)>,
    stages: Vec<Stage>,
}

struct Stage {
    name: String,
    state: Badge,
    facts: Vec<(&'static str, String)>,
    checks: Vec<Summary>,
    count: usize,
    clusters: Vec<Cluster>,
    /// Large groups of clusters in one state, which would push the next stage far down the page.
    folded: Vec<Vec<Cluster>>,
}

struct Cluster {
    name: String,
    state: Badge,
    note: String,
    /// The latest result of each check.
    checks: Vec<String>,
    /// What each run was for, its id, and the link to its report if it has one.
    runs: Vec<(&'static str, String, Option<String>)>,
}

/// `links` has the relative URL of each run's report, by the run's id.
pub(crate) fn html(view: &View, links: &HashMap<String, String>) -> Result<String, askama::Error> {
    let info = &view.info;
    let mut notices = vec![info.message.clone()];
    if !view.has_ended() {
        notices.push(format!("the rollout has not ended. {}", on_failure(info.on_failure()).trim_end_matches('.')));
    }
    notices.extend(view.without_stage());
    let by_state = grouped(&view.clusters, |cluster| Some(cluster_badge(cluster)));
    let page = Page {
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
        stages: view.stages.iter().map(|shown| stage(view, shown, links)).collect(),
    };
    Ok(visible(&page.render()?, &['\n', '\t']))
}

fn stage(view: &View, stage: &RolloutStage, links: &HashMap<String, String>) -> Stage {
    let members = view.members(stage);
    let count = members.len();
    let facts = known([
        ("Settings", rules(&stage.settings.clone().unwrap_or_default(), count)),
        ("Approved", format!("{} {}", time(stage.approved), stage.approved_by).trim().into()),
        ("Trace", stage.trace_id.clone()),
    ]);
    let mut clusters = Vec::new();
    let mut folded = Vec::new();
    for (_, group) in grouped(members, |member| Some((cluster_badge(member), member.cause.is_empty()))) {
        let group: Vec<_> = group.into_iter().map(|member| cluster(member, links)).collect();
        if group.len() > SHOWN {
            folded.push(group);
        } else {
            clusters.extend(group);
        }
    }
    Stage {
        name: stage_name(stage).into(),
        state: view.stage_badge(stage),
        facts,
        checks: view.checks(stage),
        count,
        clusters,
        folded,
    }
}

fn cluster(cluster: &RolloutCluster, links: &HashMap<String, String>) -> Cluster {
    let runs = cluster.runs.iter().map(|run| (purpose(run), run.run_id.clone(), links.get(&run.run_id).cloned()));
    Cluster {
        name: cluster.name.clone(),
        state: cluster_badge(cluster),
        note: format!("{}\n{}", with_flags(&cluster.cause), warnings(cluster).join("\n")).trim().into(),
        checks: checks::results(cluster),
        runs: runs.collect(),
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
