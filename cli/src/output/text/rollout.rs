//! Rollouts as text: their stages and clusters. The size of a view depends on the stages, not on
//! the clusters.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
};

use anstyle::{AnsiColor, Style};
use switchyard_proto::v1::{self, RolloutCluster, RolloutClusterState, RolloutState};
use switchyard_service::rollout::{Pause, command};

use super::{caution, tables::table};
use crate::{
    output::style::{BAD, FAINT, GOOD, STRONG, WARY, escape, paint, paragraph, some_of},
    view::{
        changes::without_cluster,
        checks::Summary,
        names::time,
        reversal::Reversal,
        rollout::{
            Badge, View, cluster_badge, grouped, on_failure, rollout_badge, rules, seconds,
            stage_name, subject, warnings,
        },
        states::Tone,
    },
};

/// Number of clusters that a line names, and of different causes and warnings that are shown.
const NAMED: usize = 4;
const CAUSES: usize = 10;
const WARNINGS: usize = 20;

pub(crate) fn painted(badge: &Badge) -> String {
    const BUSY: Style = AnsiColor::Cyan.on_default();
    let style = match badge.tone {
        Tone::Bad => BAD,
        Tone::Warn => WARY,
        Tone::Info => BUSY,
        Tone::Good => GOOD,
        Tone::Idle => FAINT,
    };
    paint(style, &badge.text)
}

/// Names the first clusters, and counts the others.
fn named(clusters: &[&RolloutCluster]) -> String {
    let names = clusters.iter().map(|cluster| &cluster.name);
    some_of(names, NAMED)
}

/// Groups clusters by their state. The badge of soaking clusters also says how long the slowest
/// cluster has soaked.
pub(crate) fn by_state<'a>(
    clusters: impl IntoIterator<Item = &'a RolloutCluster>,
) -> Vec<(Badge, Vec<&'a RolloutCluster>)> {
    let mut groups = grouped(clusters, cluster_badge);
    for (badge, clusters) in &mut groups {
        let soaking =
            clusters.iter().filter(|cluster| cluster.state() == RolloutClusterState::Soaking);
        let soaked = soaking.map(|cluster| cluster.soaked.unwrap_or_default());
        // The time is stored in steps of a tenth of the soak, so it is only a lower limit.
        if let Some(least) = soaked.min_by_key(|soaked| soaked.seconds)
            && least.seconds > 0
        {
            badge.text += &format!(", over {} done", seconds(Some(least)));
        }
    }
    groups
}

/// Returns a line for each of the `most` commonest reasons to wait, and one line for all other
/// clusters that wait. `reason_of` returns an empty text for a cluster that does not wait.
pub(crate) fn waits<'a>(
    view: &'a View,
    most: usize,
    reason_of: impl Fn(&'a RolloutCluster) -> &'a str,
) -> Vec<String> {
    let waiting = view.clusters.iter().filter(|cluster| !reason_of(cluster).is_empty());
    let mut groups = grouped(waiting, |cluster| without_cluster(reason_of(cluster), &cluster.name));
    groups.sort_by_key(|(_, clusters)| Reverse(clusters.len()));

    let mut lines = Vec::new();
    for (reason, clusters) in groups.iter().take(most) {
        lines.push(paragraph(&format!("waiting on {}: ", name_waiting(clusters)), reason, ""));
    }

    let others: Vec<_> = groups.into_iter().skip(most).flat_map(|(_, clusters)| clusters).collect();
    if !others.is_empty() {
        lines.push(format!("waiting for other reasons on {}", name_waiting(&others)));
    }
    lines
}

fn name_waiting(clusters: &[&RolloutCluster]) -> String {
    paint(WARY, &named(clusters))
}

/// Returns a line for each stage, and below it one for each state that its clusters are in.
pub(crate) fn stages(view: &View) -> String {
    let mut lines = Vec::new();
    let mut shown_queries = HashSet::new();
    for stage in &view.stages {
        let members = view.members(stage);
        let mut heading =
            format!("{}  {}", paint(STRONG, stage_name(stage)), painted(&view.stage_badge(stage)));
        let mut settings = rules(&stage.settings.clone().unwrap_or_default(), members.len());
        if !settings.is_empty() {
            if !stage.approved_by.is_empty() {
                settings += &format!("; approved by {}", stage.approved_by);
            }
            heading += &paint(FAINT, &format!("  ({settings})"));
        }
        lines.push(heading);

        for (Badge { tone, text }, clusters) in by_state(members) {
            let count = Badge::new(tone, format!("{:5} {text:23}", clusters.len()));
            lines.push(format!("{} {}", painted(&count), escape(&named(&clusters))));
        }

        for Summary { name, query, bounds, values, tone } in view.checks(stage) {
            lines.push(format!(
                "      {} {}",
                escape(&format!("check {name} ({bounds}):")),
                painted(&Badge::new(tone, values))
            ));
            // Stages often have the same checks.
            if shown_queries.insert((name, query.clone())) {
                lines.extend(query.lines().map(|line| paint(FAINT, &format!("        {line}"))));
            }
        }
    }
    lines.join("\n")
}

/// Returns the stages, and what has gone wrong on their clusters.
pub(crate) fn overview(view: &View) -> String {
    let mut lines = Vec::new();
    if let Some(warning) = view.without_stage() {
        lines.push(caution(&warning));
    }

    let mut warned = BTreeMap::<_, Vec<_>>::new();
    for cluster in &view.clusters {
        for warning in warnings(cluster) {
            warned.entry(warning).or_default().push(&cluster.name);
        }
    }
    for (warning, clusters) in warned.iter().take(WARNINGS) {
        lines.push(caution(&format!("on {}, {warning}", some_of(clusters, NAMED))));
    }
    if warned.len() > WARNINGS {
        lines.push(format!(
            "`switchyard rollout report` has {} further warnings",
            warned.len() - WARNINGS
        ));
    }

    lines.extend(waits(view, CAUSES, |cluster| &cluster.waits_for));

    let mut causes =
        grouped(&view.clusters, |cluster| without_cluster(&cluster.cause, &cluster.name));
    causes.retain(|(cause, _)| !cause.is_empty());
    for (cause, clusters) in causes.iter().take(CAUSES) {
        let start = format!("{}: ", paint(BAD, &named(clusters)));
        let last_run = clusters[0]
            .runs
            .last()
            .map(|run| paint(FAINT, &format!(" (last run {:.8})", run.run_id)));
        lines.push(paragraph(&start, cause, &last_run.unwrap_or_default()));
    }
    if causes.len() > CAUSES {
        lines.push(format!(
            "`switchyard rollout report` has {} further causes",
            causes.len() - CAUSES
        ));
    }

    [stages(view), lines.join("\n")].join("\n\n").trim_end().to_owned()
}

pub(crate) fn status(view: &View) -> String {
    let info = &view.info;
    let title = paint(STRONG, &format!("rollout {} of {}", info.rollout_id, subject(info)));
    let mut lines = vec![overview(view)];
    if !view.failed_deliveries.is_empty() {
        lines.push(String::new());
        lines.extend(failed_deliveries(view));
    }
    lines.extend([String::new(), format!("{title}: {}", painted(&rollout_badge(info)))]);
    if !info.message.is_empty() {
        lines.push(paragraph("  ", &info.message, ""));
    }
    lines.extend(next_steps(view));
    lines.join("\n")
}

/// Returns a warning for each event that a webhook has not accepted.
fn failed_deliveries(view: &View) -> Vec<String> {
    let all = &view.failed_deliveries;
    let mut lines = Vec::new();
    for delivery in all.iter().take(WARNINGS) {
        let v1::FailedDelivery { webhook, event_type, attempts, cause, .. } = delivery;
        let tried = match attempts {
            0 => "no attempt".to_owned(),
            1 => format!("1 attempt, at {}", time(delivery.time)),
            _ => format!("{attempts} attempts, the last at {}", time(delivery.time)),
        };
        let fate = if delivery.given_up { "was given up" } else { "is still to be sent" };
        let why = if cause.is_empty() { String::new() } else { format!(": {cause}") };
        lines.push(caution(&format!(
            "the event {event_type} for webhook {webhook} {fate} ({tried}){why}"
        )));
    }
    if all.len() > WARNINGS {
        lines.push(format!("`-o json` has {} further events that fail", all.len() - WARNINGS));
    }
    lines
}

/// Returns the lines that say what a person can do now.
fn next_steps(view: &View) -> Vec<String> {
    let id = &view.info.rollout_id;
    if view.is_unattended {
        advice(
            "nothing works on it at the moment. If its command was killed, go on with:",
            &[command("resume", id)],
        )
    } else if view.info.state() == RolloutState::Paused {
        let pause = Pause::of(&view.stages, &view.clusters);
        let text = match pause {
            Pause::Unknown => {
                "nothing shows that the version does harm. Try the unknown clusters again, go on \
                 without them, or go back:"
            }
            Pause::Failure | Pause::Other => "go on with one of:",
        };
        advice(text, &pause.commands(id))
    } else if let Some(stage) = view.awaited() {
        let approve = format!("{} --digest {}", command("approve", id), stage.digest);
        advice(&format!("approve the diffs of stage {} with:", stage_name(stage)), &[approve])
    } else if view.has_ended() && view.has_stuck_cluster() {
        let text = "where changes remain, `switchyard rollback` deploys the former revision, and \
                    `switchyard undeploy` removes a first one";
        advice(text, &[])
    } else {
        Vec::new()
    }
}

fn advice(text: &str, commands: &[String]) -> Vec<String> {
    let mut lines = vec![escape(&format!("  {text}"))];
    lines.extend(commands.iter().map(|command| escape(&format!("    {command}"))));
    lines
}

/// Returns what an abort does, for each group of clusters.
pub(crate) fn reversals(groups: &[(Reversal, Vec<String>)]) -> String {
    let mut lines = Vec::new();
    for (Reversal { reverted, deleted, kept }, clusters) in groups {
        lines.push(paint(STRONG, &format!("On {}:", some_of(clusters, NAMED))));
        lines.extend(reverted.iter().map(|object| paint(WARY, &format!("~ revert {object}"))));
        lines.extend(deleted.iter().map(|object| paint(BAD, &format!("- DELETE {object}"))));
        lines.extend(kept.iter().map(|object| escape(&format!("  keep {object} if it is bound"))));
    }

    if groups.is_empty() {
        lines.push("no cluster is rolled back".into());
    } else if groups.iter().any(|(reversal, _)| !reversal.deleted.is_empty()) {
        lines.push(
            "An object is not deleted if it is marked to be kept, or something that stays needs \
             it."
            .into(),
        );
    }

    lines.join("\n")
}

/// Says that `deploy` starts no new rollout.
pub(crate) fn joining(info: &v1::RolloutInfo) -> String {
    format!(
        "rollout {} of {} has the same input and is still open, so this command joins it. It was \
         started at {}, and is {}",
        info.rollout_id,
        subject(info),
        time(info.started),
        rollout_badge(info).text
    )
}

pub(crate) fn question(text: &str) -> String {
    paint(STRONG, text)
}

pub(crate) fn strategy(strategy: &v1::Strategy) -> String {
    let rows = strategy.stages.iter().map(|stage| {
        [stage.name.clone(), some_of(&stage.clusters, NAMED), rules(stage, stage.clusters.len())]
    });
    let rest = Some(&strategy.without_stage)
        .filter(|clusters| !clusters.is_empty())
        .map(|clusters| ["-".into(), some_of(clusters, NAMED), "not deployed".into()]);
    format!(
        "{}\n{}\n\n",
        table(["stage", "clusters", "settings"], rows.chain(rest)),
        on_failure(strategy.on_stage_failure())
    )
}

pub(crate) fn list(all: &[v1::RolloutInfo]) -> String {
    let has_callers = all.iter().any(|info| !info.caller.is_empty());
    let rows = all.iter().map(|info| {
        let cells = [
            info.rollout_id.clone(),
            time(info.started),
            subject(info),
            info.stage.clone(),
            rollout_badge(info).text,
        ];
        cells.into_iter().chain(has_callers.then(|| info.caller.clone()))
    });
    table(
        ["rollout", "started", "name", "stage", "state"]
            .into_iter()
            .chain(has_callers.then_some("caller")),
        rows,
    )
}
