//! The summary of a run: warnings, what went wrong and what it withheld, and the verdict.

use std::collections::{BTreeMap, HashMap, HashSet};

use switchyard_proto::v1::{
    CancelledBy, Cause, Change, ExecuteResponse, Failure, KeptObject, Outcome, PlanStep, Readiness, Route, StepResult,
    TargetResult, Verdict, execute_response::Event, target_result::Target,
};

use super::{
    live::word,
    models::components,
    text::{ALARM, FAINT, GOOD, STRONG, WARY, elapsed, escape, paint, paragraph, some_of, words},
};
use crate::{
    changes::without_cluster,
    events::{Events, Labels, clusters_by_state, ending, hook_event, object_label, target_name},
};

/// Number of names in a line.
const NAMED: usize = 4;
/// Number of clusters that are named for one state.
const CLUSTERS: usize = 20;

/// Returns the summary of a run that deploys or undeploys.
pub fn summary(steps: &[PlanStep], events: &[ExecuteResponse]) -> String {
    let events = Events(events);
    let labels = Labels::new(steps).with(events);
    let mut lines = [components(steps, events, &labels), findings(events, &labels)].concat();
    lines.extend(events.started().map(|it| paint(FAINT, &format!("run {}", it.run_id))));
    lines.push(verdict(events));
    format!("\n{}", lines.join("\n"))
}

/// Returns what the summary says before the verdict.
pub(super) fn findings(events: Events<'_>, labels: &Labels) -> Vec<String> {
    let mut lines = [warnings, failures, not_ready, withheld].map(|part| part(events, labels)).concat();
    for (state, clusters) in events.summary().into_iter().flat_map(clusters_by_state) {
        lines.push(format!("{}: {}", paint(STRONG, state), escape(&some_of(&clusters, CLUSTERS))));
    }
    lines
}

/// Returns each distinct warning once, with what it is about.
pub(super) fn warnings(events: Events<'_>, labels: &Labels) -> Vec<String> {
    let mut about = BTreeMap::<String, Vec<&str>>::new();
    let restored = events.steps().into_iter().flat_map(|step| &step.rolled_back);
    for result in events.targets().chain(events.recorded_hooks()).chain(restored) {
        let altered = result.altered.iter().map(|it| format!("the cluster has set {} to {}", it.path, it.after));
        let altered = altered.filter(|_| events.started().is_some_and(|it| !it.dry_run));
        let warnings =
            result.warnings.iter().take(result.warnings.len() - usize::from(why_not_ready(result).is_some()));
        for text in warnings.map(|text| without_cluster(text, target_name(result))).chain(altered) {
            about.entry(text).or_default().push(labels.of(&result.step_id));
        }
    }
    let of_run = events.started().into_iter().flat_map(|it| &it.warnings);
    let of_run = of_run.chain(events.resumptions().flat_map(|it| &it.warnings));
    let of_run = of_run.chain(events.summary().into_iter().flat_map(|it| &it.warnings)).cloned();
    let of_objects = about.into_iter().map(|(text, mut labels)| {
        labels.sort_unstable();
        labels.dedup();
        format!("{}: {text}", some_of(&labels, 2))
    });
    of_run.chain(of_objects).map(|text| super::caution(&text)).collect()
}

/// Returns why an object is not ready, which is the last warning of its result.
fn why_not_ready(result: &TargetResult) -> Option<&String> {
    result.warnings.last().filter(|_| !matches!(result.readiness(), Readiness::Unspecified | Readiness::Ready))
}

/// Returns a line for each object and cluster that is not ready, and the log of a container that has crashed.
fn not_ready(events: Events<'_>, labels: &Labels) -> Vec<String> {
    let restored =
        events.steps().into_iter().flat_map(|step| &step.rolled_back).map(|it| (it, "not ready after the rollback"));
    let mut by_step = BTreeMap::<_, Vec<_>>::new();
    for (result, word) in events.targets().map(|it| (it, "not ready")).chain(restored) {
        by_step
            .entry((word, labels.of(&result.step_id)))
            .or_default()
            .extend(why_not_ready(result).map(|why| (result, why)));
    }
    let mut lines = Vec::new();
    for ((word, label), mut late) in by_step {
        late.sort_by_key(|(result, _)| target_name(result));
        let start = format!("{}: {}", paint(WARY, word), paint(STRONG, label));
        let mut logs = HashSet::new();
        for (result, why) in late.iter().take(NAMED) {
            let why = why.strip_prefix("not ready").map_or(format!(": {why}"), String::from);
            lines.push(paragraph(&start, &format!(" on {}{why}", target_name(result)), ""));
            lines.extend(result.container_log.iter().filter(|it| logs.insert(&it.message)).flat_map(log));
        }
        let others: Vec<_> = late.iter().skip(NAMED).map(|(result, _)| target_name(result)).collect();
        lines.extend(
            (!others.is_empty()).then(|| paragraph(&start, &format!(" also on {}", some_of(&others, CLUSTERS)), "")),
        );
    }
    lines
}

fn log(log: &Cause) -> impl Iterator<Item = String> {
    let lines = log.message.lines().map(|line| format!("  | {}", escape(&line.replace('\t', "    "))));
    [paint(FAINT, &format!("  end of the log of {}:", log.field))].into_iter().chain(lines)
}

fn failures(events: Events<'_>, labels: &Labels) -> Vec<String> {
    let results = events.steps();
    let mut lines = Vec::new();
    let mut add = |outcome, label: &str, error: Option<&Failure>, kept: Option<&KeptObject>| {
        let logs = error.into_iter().flat_map(|it| &it.causes).filter(|it| it.reason == "ContainerLog");
        let error = error.map(|it| (&it.reason, &it.message));
        if let Some((reason, message)) = error.or(kept.map(|it| (&it.reason, &it.message))) {
            let (style, word) = word(outcome, Change::Unspecified, kept);
            // Most messages start with the name of their object.
            let (label, rest) = match message.strip_prefix(label) {
                Some(rest) => (paint(STRONG, label), rest),
                None => (paint(STRONG, label) + ": ", message.as_str()),
            };
            lines.push(paragraph(
                &format!("{}: {label}", paint(style, &word)),
                rest,
                &format!(" [{}]", escape(reason)),
            ));
        }
        lines.extend(logs.flat_map(log));
    };
    // The verdict counts the cancelled steps, which all have the same message.
    for result in events.results().filter(|it| it.outcome() != Outcome::Cancelled) {
        add(result.outcome(), labels.of(&result.step_id), result.error.as_ref(), result.kept.as_ref());
    }
    for result in &results {
        let label = labels.of(&result.step_id);
        if matches!(result.outcome(), Outcome::Failed | Outcome::Indeterminate) {
            add(result.outcome(), label, result.error.as_ref(), None);
        }
        for it in &result.rolled_back {
            add(it.outcome(), &format!("rollback of {label}"), it.error.as_ref(), it.kept.as_ref());
        }
        result
            .prerequisites
            .iter()
            .for_each(|it| add(it.outcome(), &format!("chart of {label}"), it.error.as_ref(), None));
    }
    for left in events.left_overs() {
        add(left.outcome(), &object_label(left.object.as_ref()), left.error.as_ref(), left.kept.as_ref());
    }
    // A step that succeeded has a reason if it is not ready, which has lines of its own, or was not rolled back with the others.
    let rows = events.all().flat_map(|event| if let Event::Summary(it) = event { &it.rows[..] } else { &[] });
    let has_failed = |it: &TargetResult| it.error.is_some() && it.outcome() != Outcome::Succeeded;
    let told: HashSet<_> =
        results.iter().filter(|it| it.rolled_back.iter().any(has_failed)).map(|it| &it.step_id).collect();
    for row in rows.filter(|it| it.outcome() == Outcome::Succeeded && !told.contains(&it.step_id)) {
        if row.because.contains("rolled back") {
            lines.push(paragraph(&format!("{}: ", paint(STRONG, labels.of(&row.step_id))), &row.because, ""));
        }
    }
    lines
}

fn withheld(events: Events<'_>, labels: &Labels) -> Vec<String> {
    let results = events.steps();
    let mut withheld = HashMap::<&str, Vec<&str>>::new();
    for result in &results {
        if let Some(by) = &result.withheld {
            withheld.entry(&by.root_step_id).or_default().push(labels.of(&result.step_id));
        }
    }
    let line = |result: &&StepResult| {
        let held = withheld.get(result.step_id.as_str())?;
        let text = format!(" because of {}: {}", labels.of(&result.step_id), some_of(held, NAMED));
        Some(paragraph(&paint(WARY, "withheld"), &text, ""))
    };
    results.iter().filter_map(line).collect()
}

pub(super) fn verdict(events: Events<'_>) -> String {
    let Some(summary) = events.summary() else { return paint(ALARM, "the run has no summary") };
    let results = events.steps();
    let by_id: HashMap<_, _> = results.iter().map(|it| (&it.step_id, *it)).collect();
    let mut counts = BTreeMap::<String, usize>::new();
    let mut count = |outcome, change, kept| *counts.entry(word(outcome, change, kept).1).or_default() += 1;
    let is_hook_that_ran = |it: &&TargetResult| hook_event(it).is_some() && it.outcome() == Outcome::Succeeded;
    for target in events.results().filter(|it| !is_hook_that_ran(it)) {
        let step = by_id.get(&target.step_id);
        let is_back = |it: &TargetResult| it.target == target.target && it.error.is_none() && it.kept.is_none();
        match step {
            // The check of an adapter's work is no object of its own.
            Some(step) if step.route() == Route::Adapter && matches!(target.target, Some(Target::Cluster(_))) => {
                if target.outcome() != Outcome::Succeeded {
                    count(target.outcome(), target.change(), None);
                }
            }
            Some(step) if step.rolled_back.iter().any(is_back) => count(Outcome::RolledBack, Change::Unspecified, None),
            _ => count(target.outcome(), target.change(), target.kept.as_ref()),
        }
    }
    results.iter().filter(|it| it.targets.is_empty()).for_each(|it| count(it.outcome(), Change::Unspecified, None));
    events.left_overs().for_each(|it| count(it.outcome(), it.change(), it.kept.as_ref()));
    let mut parts: Vec<_> = counts.iter().map(|(word, count)| format!("{count} {word}")).collect();
    match events.results().filter(is_hook_that_ran).count() {
        0 => {}
        1 => parts.push("1 hook ran".into()),
        hooks => parts.push(format!("{hooks} hooks ran")),
    }
    let not_ready = events.targets().filter_map(why_not_ready).count();
    parts.extend((not_ready > 0).then(|| format!("{not_ready} not ready")));
    parts.extend(parts.is_empty().then(|| "nothing to do".to_owned()));
    let stopped = match summary.cancelled_by() {
        CancelledBy::Unspecified => String::new(),
        CancelledBy::ExecutorLost => "; stopped by: the loss of its executor".into(),
        CancelledBy::Caller if !summary.cancel_reason.is_empty() => {
            format!("; stopped by: caller ({})", summary.cancel_reason)
        }
        by => format!("; stopped by: {}", words(&by.as_str_name().replace("_BY", ""))),
    };
    let style = if summary.verdict() == Verdict::Succeeded { GOOD.bold() } else { ALARM };
    let verdict = paint(style, &ending(summary.verdict(), summary.state()));
    paragraph(&verdict, &format!(" in {}: {}{stopped}", elapsed(summary.elapsed), parts.join(", ")), "")
}
