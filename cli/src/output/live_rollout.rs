//! The events of a rollout as they arrive.

use std::{
    collections::HashMap,
    time::{Duration, Instant, SystemTime},
};

use indicatif::{ProgressBar, ProgressStyle};
use itertools::Itertools as _;
use switchyard_proto::v1::{
    self, CheckState, RolloutCluster, RolloutClusterState, RolloutState, StageState,
    watch_rollout_response::Event,
};

use super::{
    Format, Screen, json,
    style::{FAINT, escape, paint, paragraph},
    text::rollout::{by_state, painted, stages, status, waits},
};
use crate::view::{
    checks,
    names::time,
    rollout::{Badge, View, cluster_badge, rollout_badge, stage_name},
    states::Tone,
};

/// Number of different reasons to wait that are shown below the table or a reminder.
const REASONS: usize = 3;
/// If a cluster does not list its run after this time, the run is taken not to have begun. An
/// executor lists a run after two seconds.
const LISTED_AFTER: Duration = Duration::from_secs(10);
const NOT_BEGUN: &str =
    "the run has not begun; it waits for its turn, or for a connection to the cluster";

pub(crate) const UNATTENDED: &str =
    "nothing works on the rollout at the moment; if its command was killed, resume it";

/// Whether an executor works on a rollout that has work.
#[derive(Clone, Copy)]
pub(crate) enum Attendance {
    Attended,
    Unattended,
    NotKnown,
}

/// Shows the events of a rollout as they happen: a table on a terminal, and otherwise a line for
/// each.
pub struct LiveRollout<'a> {
    screen: &'a Screen,
    format: Format,
    view: View,
    bar: Option<ProgressBar>,
    began: Instant,
    /// When each cluster entered its state, for the clusters that did so after the view began.
    entered: HashMap<String, Instant>,
}

/// An event that deserves a line.
struct News {
    subject: String,
    badge: Badge,
    detail: String,
}

impl<'a> LiveRollout<'a> {
    /// Begins the view of a rollout whose events come from the first one on.
    pub fn new(screen: &'a Screen) -> Self {
        Self::after(&View::default(), screen, Format::Text)
    }

    pub(crate) fn after(view: &View, screen: &'a Screen, format: Format) -> Self {
        let bar = screen.begin_progress(0).inspect(|bar| {
            bar.set_style(
                ProgressStyle::with_template("{msg}\n{spinner} {elapsed}")
                    .expect("the template is valid"),
            );
        });

        let view = view.clone();
        let live =
            Self { screen, format, view, bar, began: Instant::now(), entered: HashMap::new() };
        live.redraw();
        live
    }

    /// Shows the next event.
    pub fn show(&mut self, event: &v1::WatchRolloutResponse) {
        if self.format == Format::Json {
            self.screen.result(&json::object(event));
        } else if let Some(line) = self.line(event) {
            self.screen.note(&line);
        }

        if let Some(Event::Cluster(cluster)) = &event.event
            && self.view.cluster(&cluster.name).is_none_or(|before| before.state != cluster.state)
        {
            self.entered.insert(cluster.name.clone(), Instant::now());
        }
        self.view.take(event.clone());
        self.redraw();
    }

    /// Updates the table on a terminal.
    pub(crate) fn redraw(&self) {
        if self.view.info.started.is_some()
            && let Some(bar) = &self.bar
        {
            bar.set_message(
                [vec![stages(&self.view)], self.waits(Instant::now())].concat().join("\n"),
            );
        }
    }

    /// Returns the lines for a log that has been silent.
    pub(crate) fn reminder(&self, attendance: Attendance) -> String {
        let info = &self.view.info;
        let now = time_of_day(Some(SystemTime::now().into()));
        let subject = escape(&format!("rollout {:.8}", info.rollout_id));
        let mut start = format!("{now} {subject} {}", painted(&rollout_badge(info)));
        if matches!(
            info.state(),
            RolloutState::Running | RolloutState::AwaitingApproval | RolloutState::Paused
        ) {
            start += &escape(&format!(" in stage {}", info.stage));
        }

        let counts = by_state(&self.view.clusters).into_iter();
        let counts =
            counts.map(|(badge, clusters)| format!("{} {}", clusters.len(), badge.text)).join("; ");
        let mut lines = vec![paragraph(&format!("{start}: "), &counts, "")];

        match attendance {
            Attendance::Attended => lines.extend(self.waits(Instant::now())),
            Attendance::Unattended => lines.push(UNATTENDED.into()),
            Attendance::NotKnown => {
                lines.push("the server does not respond, so this may be outdated".into())
            }
        }
        lines.join("\n  ")
    }

    fn waits(&self, now: Instant) -> Vec<String> {
        waits(&self.view, REASONS, |cluster| {
            // A dry run is not listed before its end, and a soak has no run.
            let needs_run = matches!(
                cluster.state(),
                RolloutClusterState::Deploying
                    | RolloutClusterState::Testing
                    | RolloutClusterState::Pruning
                    | RolloutClusterState::RollingBack
            );
            // A cluster lists no run at all, not even its dry run, if the caller may see only its
            // state.
            let lacks_run = cluster.runs.last().is_some_and(|run| run.purpose != cluster.state);

            if cluster.waits_for.is_empty() && needs_run && lacks_run && self.is_late(cluster, now)
            {
                NOT_BEGUN
            } else {
                &cluster.waits_for
            }
        })
    }

    /// Reports whether a cluster has been in its state for so long that it should list its run.
    fn is_late(&self, cluster: &RolloutCluster, now: Instant) -> bool {
        now >= *self.entered.get(&cluster.name).unwrap_or(&self.began) + LISTED_AFTER
    }

    /// Ends the view, and returns the state of the rollout as text.
    pub fn finish(self) -> String {
        status(&self.view)
    }

    fn line(&self, event: &v1::WatchRolloutResponse) -> Option<String> {
        let News { subject, badge, detail } = match event.event.as_ref()? {
            Event::Cluster(cluster) => self.news_of_cluster(cluster)?,
            Event::Stage(stage) => self.news_of_stage(stage)?,
            Event::Rollout(info) => self.news_of_rollout(info)?,
        };
        let start = format!("{} {} {}", time_of_day(event.time), escape(&subject), painted(&badge));
        Some(if detail.is_empty() { start } else { paragraph(&format!("{start}: "), &detail, "") })
    }

    /// Returns the news in a cluster's event. A new cause always gets a line. A new state or reason
    /// to wait gets a line only if no table is shown.
    fn news_of_cluster(&self, cluster: &RolloutCluster) -> Option<News> {
        let before = self.view.cluster(&cluster.name);
        let badge = cluster_badge(cluster);
        let subject = format!("  {}", cluster.name);
        if !cluster.cause.is_empty() && before.is_none_or(|before| before.cause != cluster.cause) {
            return Some(News { subject, badge, detail: cluster.cause.clone() });
        }

        if self.bar.is_some() {
            return None;
        }
        if !cluster.waits_for.is_empty()
            && before.is_none_or(|before| before.waits_for != cluster.waits_for)
        {
            return Some(News {
                subject,
                badge: Badge::new(Tone::Warn, "waits"),
                detail: cluster.waits_for.clone(),
            });
        }

        let is_quiet = badge.tone == Tone::Idle || cluster.state() == RolloutClusterState::Checking;
        let is_known = before.is_some_and(|before| cluster_badge(before) == badge);
        if let Some(detail) = before.and_then(|before| news_of_checks(before, cluster)) {
            return Some(News { subject, badge, detail });
        }
        if is_quiet || is_known {
            None
        } else {
            Some(News { subject, badge, detail: String::new() })
        }
    }

    fn news_of_stage(&self, stage: &v1::RolloutStage) -> Option<News> {
        let before =
            self.view.stages.iter().find(|before| stage_name(before) == stage_name(stage))?;
        if stage.state() != StageState::Running || before.state == stage.state {
            return None;
        }

        let subject = format!("stage {}", stage_name(stage));
        Some(News { subject, badge: Badge::new(Tone::Info, "begins"), detail: String::new() })
    }

    /// A rollout at rest gets no line, since its conclusion follows.
    fn news_of_rollout(&self, info: &v1::RolloutInfo) -> Option<News> {
        if info.state == self.view.info.state || info.state() == RolloutState::Running || !info.busy
        {
            return None;
        }
        let subject = format!("rollout {}", info.rollout_id);
        Some(News { subject, badge: rollout_badge(info), detail: info.message.clone() })
    }
}

impl Drop for LiveRollout<'_> {
    fn drop(&mut self) {
        self.screen.end_progress();
    }
}

fn time_of_day(moment: Option<prost_types::Timestamp>) -> String {
    paint(FAINT, time(moment).get(11..19).unwrap_or_default())
}

/// Returns the warnings of a dry run, or the checks' values once a further check passes. A check
/// that does not pass is shown as a reason to wait instead.
fn news_of_checks(before: &RolloutCluster, cluster: &RolloutCluster) -> Option<String> {
    let mut news = Vec::new();
    if before.checks_before != cluster.checks_before {
        news.extend(checks::warnings(cluster).iter().map(|warning| format!("warning: {warning}")));
    }
    if count_passed_checks(cluster) > count_passed_checks(before) {
        news.extend(checks::results(cluster));
    }
    if news.is_empty() { None } else { Some(news.join("; ")) }
}

fn count_passed_checks(cluster: &RolloutCluster) -> usize {
    cluster.checks.iter().filter(|result| result.state() == CheckState::Passed).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(text: &str) -> String {
        anstream::adapter::strip_str(text).to_string()
    }

    /// Returns the view of a rollout whose 300 clusters deploy. The first five wait for a pod, the
    /// runs of the last 268 have not begun, and the caller sees only the state of one.
    fn deploying(screen: &Screen) -> LiveRollout<'_> {
        let run = |purpose: RolloutClusterState| v1::RolloutRun {
            purpose: purpose.into(),
            ..Default::default()
        };
        let cluster = |number: usize| RolloutCluster {
            name: format!("c{number}"),
            state: RolloutClusterState::Deploying.into(),
            runs: match number {
                ..31 => {
                    vec![run(RolloutClusterState::Checking), run(RolloutClusterState::Deploying)]
                }
                31 => Vec::new(),
                32.. => vec![run(RolloutClusterState::Checking)],
            },
            waits_for: if number < 5 {
                format!("web is waiting for pod {number}")
            } else {
                String::new()
            },
            ..Default::default()
        };
        let info = v1::RolloutInfo {
            rollout_id: "0123456789".into(),
            state: RolloutState::Running.into(),
            stage: "prod".into(),
            ..Default::default()
        };
        let clusters = (0..300).map(cluster).collect();
        let state = v1::GetRolloutResponse { rollout: Some(info), clusters, ..Default::default() };
        LiveRollout::after(&state.into(), screen, Format::Text)
    }

    #[test]
    fn reasons_to_wait_are_few_and_the_most_common_comes_first() {
        let screen = Screen::new();
        let live = deploying(&screen);
        let lines = plain(&live.waits(Instant::now() + LISTED_AFTER).join("\n"));
        let lines = lines.split_whitespace().collect::<Vec<_>>().join(" ");
        let wanted = format!(
            "waiting on c32, c33, c34, c35 and 264 more: {NOT_BEGUN} waiting on c0: web is \
             waiting for pod 0 waiting on c1: web is waiting for pod 1 waiting for other reasons \
             on c2, c3, c4"
        );
        assert_eq!(lines, wanted);
        assert!(!live.waits(live.began).concat().contains("has not begun"));
    }

    #[test]
    fn time_of_a_soak_is_a_lower_limit_and_none_before_its_first_step() {
        for (seconds, wanted) in [([0, 120], "soaking"), ([240, 120], "soaking, over 2m done")] {
            let clusters = seconds.map(|seconds| RolloutCluster {
                state: RolloutClusterState::Soaking.into(),
                soaked: Some(prost_types::Duration { seconds, nanos: 0 }),
                ..Default::default()
            });
            assert_eq!(by_state(&clusters)[0].0.text, wanted);
        }
    }

    #[test]
    fn reminder_counts_the_clusters_and_says_if_nobody_works_on_them() {
        let screen = Screen::new();
        let live = deploying(&screen);
        for (attendance, wanted) in [
            (Attendance::Attended, "rollout 01234567 running in stage prod: 300 deploying"),
            (Attendance::Unattended, "nothing works on the rollout"),
            (Attendance::NotKnown, "the server does not respond"),
        ] {
            let reminder = plain(&live.reminder(attendance));
            assert!(reminder.contains(wanted), "{reminder}");
        }
    }
}
