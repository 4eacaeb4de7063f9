//! The lists of runs and of rollouts.

use std::sync::Arc;

use askama::Template;
use switchyard_proto::v1::{
    ListRolloutsRequest, ListRolloutsResponse, ListRunsRequest, RolloutInfo, RunInfo, Verdict,
};

use super::{
    moment::Moment,
    problem::Problem,
    viewer::{OF_STORE, Viewer},
};
use crate::{
    client::connect::Executor,
    output::html::{
        address::Address,
        page::{Live, Page},
    },
    view::{
        names::{deployment_name, since_1970, some_of},
        rollout::{Badge, rollout_badge, subject},
        states::{StateLabel, Tone, ending, operation},
    },
};

/// Number of rows on a page.
const ROWS: u32 = 50;
/// Number of clusters that a row names.
const NAMED: usize = 4;

#[derive(Template)]
#[template(path = "console/list.html")]
struct ListPage<'a> {
    title: &'static str,
    address: &'a Address,
    /// The heading of [`ListRow::details`].
    details: &'static str,
    /// The parameter of the page's checkbox, and its label.
    choice: (&'static str, &'static str),
    rows: Vec<ListRow>,
    /// The token of the next page; empty on the last one.
    older: &'a str,
    if_empty: &'static str,
}

/// A run or a rollout.
pub(super) struct ListRow {
    pub(super) link: Address,
    pub(super) name: String,
    pub(super) state: Badge,
    pub(super) details: String,
    pub(super) started: Moment,
    pub(super) caller: String,
}

pub(super) async fn runs(viewer: &Viewer, live: Live<'_>) -> Result<Page, Problem> {
    let address = live.address;
    let request = ListRunsRequest {
        page_size: ROWS,
        page_token: address.get("page").into(),
        name: address.get("name").into(),
        cluster: address.get("cluster").into(),
        dry_run: if address.get("dry-runs").is_empty() { Some(false) } else { None },
        ..Default::default()
    };
    let key = format!("{request:?}");
    let read = |executor: Arc<Executor>, _| async move {
        Ok(executor.client.clone().list_runs(request).await?.into_inner())
    };
    let listed = viewer.read(&[&key], OF_STORE, read).await?;

    let page = ListPage {
        title: "Runs",
        address,
        details: "What and where",
        choice: ("dry-runs", "With dry runs and comparisons"),
        rows: listed.runs.iter().map(ListRow::of_run).collect(),
        older: &listed.next_page_token,
        if_empty: if viewer.has_feature("store") {
            "The store has no such runs. A run is only in the store of the command or executor \
             that has carried it out."
        } else {
            "There are no such runs. Without --store, earlier runs are not known."
        },
    };
    Ok(Page::new(page.title, &page)?)
}

pub(super) async fn rollouts(viewer: &Viewer, live: Live<'_>) -> Result<Page, Problem> {
    let listed = listed_rollouts(viewer, live.address).await?;

    let page = ListPage {
        title: "Rollouts",
        address: live.address,
        details: "Stage",
        choice: ("open", "Only open ones"),
        rows: listed.rollouts.iter().map(ListRow::of_rollout).collect(),
        older: &listed.next_page_token,
        if_empty: "The store has no such rollouts. A deploy with a fleet that has stages starts \
                   one.",
    };
    Ok(Page::new(page.title, &page)?)
}

/// Returns the rollouts that the list at this address shows.
pub(super) async fn listed_rollouts(
    viewer: &Viewer,
    address: &Address,
) -> Result<Arc<ListRolloutsResponse>, Problem> {
    if !viewer.has_feature("store") {
        return Err(Problem::NoStore);
    }

    let request = ListRolloutsRequest {
        page_size: ROWS,
        page_token: address.get("page").into(),
        name: address.get("name").into(),
        cluster: address.get("cluster").into(),
        open: !address.get("open").is_empty(),
        ..Default::default()
    };
    let key = format!("{request:?}");
    let read = |executor: Arc<Executor>, _| async move {
        Ok(executor.rollouts.clone().list_rollouts(request).await?.into_inner())
    };
    viewer.read(&[&key], OF_STORE, read).await
}

impl ListRow {
    fn of_run(run: &RunInfo) -> Self {
        let state = match run.verdict() {
            _ if run.finished.is_none() => {
                Badge::new(StateLabel::RUNNING.tone, StateLabel::RUNNING.text)
            }
            Verdict::Succeeded => Badge::new(Tone::Good, ending(run)),
            // A comparison fails if it finds a difference.
            Verdict::Partial | Verdict::Failed if !run.comparison => {
                Badge::new(Tone::Bad, ending(run))
            }
            _ => Badge::new(Tone::Warn, ending(run)),
        };

        Self {
            link: Address::of_run(&run.run_id),
            name: deployment_name(run.design.as_ref(), &run.instance),
            state,
            details: format!("{} on {}", operation(run), some_of(&run.clusters, NAMED)),
            started: Moment::of(since_1970(run.started)),
            caller: run.caller.clone(),
        }
    }

    pub(super) fn of_rollout(info: &RolloutInfo) -> Self {
        let details = match (info.stage.as_str(), info.message.as_str()) {
            (text, "") | ("", text) => text.to_owned(),
            (stage, message) => format!("{stage}: {message}"),
        };

        Self {
            link: Address::of_rollout(&info.rollout_id),
            name: subject(info),
            state: rollout_badge(info),
            details,
            started: Moment::of(since_1970(info.started)),
            caller: info.caller.clone(),
        }
    }
}
