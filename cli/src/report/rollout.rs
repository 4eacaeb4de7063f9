//! The report of a rollout: a grid of its stages and clusters that leads to the reports of their runs.

use std::collections::HashMap;

use askama::Template;
use switchyard_proto::v1::{RolloutCluster, RolloutClusterState as State};

use crate::{
    picture::visible,
    render::{rollout::on_failure, time},
    rollout::view::{self, Label, View},
    wording::with_flags,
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

struct Badge {
    class: &'static str,
    text: String,
}

struct Stage {
    name: String,
    state: Badge,
    facts: Vec<(&'static str, String)>,
    count: usize,
    clusters: Vec<Cluster>,
    /// Large groups of clusters in one state, which would push the next stage far down the page.
    folded: Vec<Vec<Cluster>>,
}

struct Cluster {
    name: String,
    state: Badge,
    note: String,
    /// What each run was for, its id, and the link to its report if it has one.
    runs: Vec<(&'static str, String, Option<String>)>,
}

/// `links` has the relative URL of each run's report, by the run's id.
pub(crate) fn html(view: &View, links: &HashMap<String, String>) -> Result<String, askama::Error> {
    let info = &view.info;
    let known = |facts: Vec<(&'static str, String)>| facts.into_iter().filter(|it| !it.1.is_empty()).collect();
    let stages = view.stages.iter().map(|stage| {
        let members = view.members(stage);
        let facts = vec![
            ("Settings", view::rules(&stage.settings.clone().unwrap_or_default(), members.len())),
            ("Approved", format!("{} {}", time(stage.approved), stage.approved_by).trim().into()),
            ("Trace", stage.trace_id.clone()),
        ];
        let (count, groups) =
            (members.len(), view::grouped(members, |it| Some((view::cluster_label(it), it.cause.is_empty()))));
        let groups = groups.into_iter().map(|(_, all)| Vec::from_iter(all.into_iter().map(|it| cluster(it, links))));
        let (folded, shown): (Vec<_>, Vec<_>) = groups.partition(|it| it.len() > SHOWN);
        let (name, clusters) = (view::name(stage).into(), shown.into_iter().flatten().collect());
        Stage { name, state: badge(view.stage_label(stage)), facts: known(facts), count, clusters, folded }
    });
    let open = (!view.has_ended())
        .then(|| format!("the rollout has not ended. {}", on_failure(info.on_failure()).trim_end_matches('.')));
    let notices = [Some(info.message.clone()), open, view.without_stage()].into_iter().flatten();
    let counts = view::grouped(&view.clusters, |it| Some(view::cluster_label(it)));
    let page = Page {
        nonce: uuid::Uuid::new_v4().simple().to_string(),
        title: format!("Rollout of {}", view::subject(info)),
        state: badge(view::rollout_label(info)),
        facts: known(vec![
            ("Started", time(info.started)),
            ("Ended", time(info.finished)),
            ("Caller", info.caller.clone()),
            ("Rollout", info.rollout_id.clone()),
            ("Trace", info.trace_id.clone()),
        ]),
        notices: notices
            .filter_map(|it| it.split_at_checked(1).map(|(first, rest)| format!("{}{rest}.", first.to_uppercase())))
            .collect(),
        counts: counts.into_iter().map(|(label, all)| (badge(label), all.len())).collect(),
        stages: stages.collect(),
    };
    Ok(visible(&page.render()?, &['\n', '\t']))
}

fn cluster(cluster: &RolloutCluster, links: &HashMap<String, String>) -> Cluster {
    let purpose = |state| match state {
        State::Checking => "dry run",
        State::Testing => "test",
        State::Pruning => "prune",
        State::RollingBack => "rollback",
        _ => "deploy",
    };
    Cluster {
        name: cluster.name.clone(),
        state: badge(view::cluster_label(cluster)),
        note: format!("{}\n{}", with_flags(&cluster.cause), cluster.warning).trim().into(),
        runs: cluster
            .runs
            .iter()
            .map(|it| (purpose(it.purpose()), it.run_id.clone(), links.get(&it.run_id).cloned()))
            .collect(),
    }
}

fn badge((tone, text): Label) -> Badge {
    Badge { class: ["bad", "warn", "info", "good", "idle"][tone as usize], text }
}
