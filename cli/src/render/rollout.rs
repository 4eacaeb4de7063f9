//! Rollouts as text: their stages and clusters, live and at rest. The size of a view depends on the stages, not on the clusters.

use anstyle::{AnsiColor, Style};
use indicatif::{ProgressBar, ProgressStyle};
use switchyard_proto::v1::{
    self, OnStageFailure, RolloutCluster, RolloutClusterState as State, RolloutState, StageState,
    watch_rollout_response::Event,
};

use super::{
    Screen, caution,
    changes::changes_on,
    json, markdown,
    tables::{table, time},
    text::{BAD, FAINT, GOOD, STRONG, WARY, escape, paint, paragraph, some_of},
};
use crate::{
    args::Format,
    changes::without_cluster,
    rollout::view::{self, Label, Tone, View, cluster_label, grouped, rollout_label},
    wording::with_flags,
};

/// Number of clusters that a line names, and of different causes that are shown.
const NAMED: usize = 4;
const CAUSES: usize = 10;

/// Shows the events of a rollout as they happen: a table on a terminal, and otherwise a line for each.
#[derive(Debug)]
#[non_exhaustive]
pub struct LiveRollout<'a> {
    screen: &'a Screen,
    format: Format,
    view: View,
    bar: Option<ProgressBar>,
}

impl<'a> LiveRollout<'a> {
    /// Begins the view of a rollout whose events come from the first one on.
    pub fn new(screen: &'a Screen) -> Self {
        Self::after(&View::default(), screen, Format::Text)
    }

    pub(crate) fn after(view: &View, screen: &'a Screen, format: Format) -> Self {
        let bar = screen.begin_progress(0).inspect(|bar| {
            bar.set_style(ProgressStyle::with_template("{msg}\n{spinner} {elapsed}").expect("the template is valid"));
            bar.set_message(stages(view));
        });
        Self { screen, format, view: view.message().into(), bar }
    }

    /// Shows the next event.
    pub fn show(&mut self, event: &v1::WatchRolloutResponse) {
        match (self.format, self.line(event)) {
            (Format::Json, _) => self.screen.result(&json::object(event)),
            (_, Some(line)) => self.screen.note(&line),
            _ => {}
        }
        self.view.take(event.clone());
        if let Some(bar) = self.bar.as_ref().filter(|_| self.view.info.started.is_some()) {
            bar.set_message(stages(&self.view));
        }
    }

    /// Ends the view, and returns the state of the rollout as text.
    pub fn finish(self) -> String {
        status(&self.view)
    }

    fn line(&self, event: &v1::WatchRolloutResponse) -> Option<String> {
        let at = paint(FAINT, time(event.time).get(11..19).unwrap_or_default());
        let (what, label, detail) = match event.event.as_ref()? {
            Event::Cluster(it) => {
                let (label, before) = (cluster_label(it), self.view.cluster(&it.name));
                let has_news = before.is_none_or(|before| before.cause != it.cause) && !it.cause.is_empty();
                let is_quiet = self.bar.is_some() || label.0 == Tone::Idle || it.state() == State::Checking;
                let is_shown = has_news || (!is_quiet && before.map(cluster_label).as_ref() != Some(&label));
                is_shown.then(|| {
                    (format!("  {}", it.name), label, if has_news { with_flags(&it.cause) } else { String::new() })
                })?
            }
            Event::Stage(it) => {
                let before = self.view.stages.iter().find(|before| view::name(before) == view::name(it))?;
                let label = (it.state() == StageState::Running && before.state != it.state)
                    .then(|| (Tone::Info, "begins".into()))?;
                (format!("stage {}", view::name(it)), label, String::new())
            }
            Event::Rollout(it) => {
                let is_new = it.state != self.view.info.state && it.state() != RolloutState::Running && it.busy;
                is_new.then(|| (format!("rollout {}", it.rollout_id), rollout_label(it), it.message.clone()))?
            }
        };
        let start = format!("{at} {} {}", escape(&what), painted(&label));
        Some(if detail.is_empty() { start } else { paragraph(&format!("{start}: "), &detail, "") })
    }
}

impl Drop for LiveRollout<'_> {
    fn drop(&mut self) {
        self.screen.end_progress();
    }
}

fn painted((tone, text): &Label) -> String {
    const BUSY: Style = AnsiColor::Cyan.on_default();
    paint([BAD, WARY, BUSY, GOOD, FAINT][*tone as usize], text)
}

fn names(clusters: &[&RolloutCluster]) -> Vec<String> {
    clusters.iter().map(|it| it.name.clone()).collect()
}

/// Returns a line for each stage, and below it one for each state that its clusters are in.
fn stages(view: &View) -> String {
    let mut lines = Vec::new();
    for stage in &view.stages {
        let (members, settings) = (view.members(stage), stage.settings.clone().unwrap_or_default());
        let by = Some(&stage.approved_by)
            .filter(|it| !it.is_empty())
            .map(|by| format!("; approved by {by}"))
            .unwrap_or_default();
        let rules = Some(view::rules(&settings, members.len())).filter(|it| !it.is_empty());
        let rules = rules.map(|it| paint(FAINT, &format!("  ({it}{by})"))).unwrap_or_default();
        lines.push(format!("{}  {}{rules}", paint(STRONG, &settings.name), painted(&view.stage_label(stage))));
        for ((tone, text), clusters) in grouped(members, |it| Some(cluster_label(it))) {
            let soaked =
                clusters.iter().filter(|it| it.state() == State::Soaking).map(|it| it.soaked.unwrap_or_default());
            let soaked = soaked.min_by_key(|it| it.seconds).map(|it| format!(", {} done", view::seconds(Some(it))));
            let label = format!("{:5} {:23}", clusters.len(), text + &soaked.unwrap_or_default());
            lines.push(format!("{} {}", painted(&(tone, label)), escape(&some_of(&names(&clusters), NAMED))));
        }
    }
    lines.join("\n")
}

/// Returns the stages, and what has gone wrong on their clusters.
pub(crate) fn overview(view: &View) -> String {
    let mut lines = Vec::from_iter(view.without_stage().map(|it| caution(&it)));
    for (warning, clusters) in grouped(&view.clusters, |it| Some(&it.warning).filter(|it| !it.is_empty())) {
        lines.push(caution(&format!("on {}, {warning}", some_of(&names(&clusters), NAMED))));
    }
    let causes = grouped(&view.clusters, |it| Some(without_cluster(&it.cause, &it.name)).filter(|it| !it.is_empty()));
    for (cause, clusters) in causes.iter().take(CAUSES) {
        let run = clusters[0]
            .runs
            .last()
            .map(|it| paint(FAINT, &format!(" (last run {:.8})", it.run_id)))
            .unwrap_or_default();
        lines.push(paragraph(
            &format!("{}: ", paint(BAD, &some_of(&names(clusters), NAMED))),
            &with_flags(cause),
            &run,
        ));
    }
    lines.extend(
        (causes.len() > CAUSES)
            .then(|| format!("`switchyard rollout report` has {} further causes", causes.len() - CAUSES)),
    );
    [stages(view), lines.join("\n")].join("\n\n").trim_end().to_owned()
}

fn status(view: &View) -> String {
    let info = &view.info;
    let start = format!(
        "{}: {}",
        paint(STRONG, &format!("rollout {} of {}", info.rollout_id, view::subject(info))),
        painted(&rollout_label(info))
    );
    let mut lines = vec![overview(view), String::new(), start];
    lines.extend((!info.message.is_empty()).then(|| paragraph("  ", &info.message, "")));
    let command =
        |verb: &str, flags: &str| escape(&format!("    switchyard rollout {verb} {:.8}{flags}", info.rollout_id));
    match (info.state(), view.awaited()) {
        _ if view.is_unattended => {
            lines.extend([
                "  no executor works on it at the moment. If its command was killed, go on with:".into(),
                command("resume", ""),
            ]);
        }
        (RolloutState::Paused, _) => {
            let ways = if view.has_failed() { &[" --retry", " --skip"][..] } else { &[""] };
            lines.push("  go on with one of:".into());
            lines.extend(ways.iter().map(|flags| command("resume", flags)).chain([command("abort", "")]));
        }
        (_, Some(stage)) => lines.extend([
            escape(&format!("  approve the diffs of stage {} with:", view::name(stage))),
            command("approve", &format!(" --digest {}", stage.digest)),
        ]),
        _ if view.has_ended() && view.clusters.iter().any(|it| it.state() == State::NotRolledBack) => lines.push(
            "  where changes remain, `switchyard rollback` deploys the former revision, and `switchyard undeploy` removes a first one".into(),
        ),
        _ => {}
    }
    lines.join("\n")
}

/// Returns the diff of a dry run, which these clusters have in common.
pub(crate) fn diff(clusters: &[&RolloutCluster], dry_run: &[v1::ExecuteResponse]) -> String {
    changes_on(&names(clusters), dry_run)
}

pub(crate) fn conclusion(view: &View, diffs: &str, format: Format) -> String {
    match format {
        Format::Json => json::line("status", &view.message()),
        Format::Markdown => markdown::of_rollout(&view::subject(&view.info), &status(view), diffs),
        Format::Text => format!("{diffs}{}", status(view)),
    }
}

pub(crate) fn question(text: &str) -> String {
    paint(STRONG, text)
}

pub(crate) fn on_failure(choice: OnStageFailure) -> &'static str {
    match choice {
        OnStageFailure::RollBackAll => "If a stage fails, all stages are rolled back.",
        OnStageFailure::RollBackStage => "If a stage fails, it is rolled back.",
        OnStageFailure::Pause | OnStageFailure::Unspecified => "If a stage fails, the rollout pauses.",
    }
}

pub(crate) fn strategy(strategy: &v1::Strategy) -> String {
    let rows = strategy
        .stages
        .iter()
        .map(|it| [it.name.clone(), some_of(&it.clusters, NAMED), view::rules(it, it.clusters.len())]);
    let rest = Some(&strategy.without_stage)
        .filter(|it| !it.is_empty())
        .map(|it| ["-".into(), some_of(it, NAMED), "not deployed".into()]);
    format!("{}\n{}\n\n", table(["stage", "clusters", "settings"], rows.chain(rest)), on_failure(strategy.on_failure()))
}

pub(crate) fn list(all: &[v1::RolloutInfo]) -> String {
    let has_callers = all.iter().any(|it| !it.caller.is_empty());
    let rows = all.iter().map(|it| {
        let cells = [it.rollout_id.clone(), time(it.started), view::subject(it), it.stage.clone(), rollout_label(it).1];
        cells.into_iter().chain(has_callers.then(|| it.caller.clone()))
    });
    table(["rollout", "started", "name", "stage", "state"].into_iter().chain(has_callers.then_some("caller")), rows)
}
