//! Judges a custom resource by the conventions that controllers follow: conditions, phases, flags
//! and counts of replicas.
//!
//! An object is ready if something in its status says so and nothing says otherwise.

use itertools::Itertools as _;
use serde_json::Value;

use super::{
    Hints, ReadinessState,
    hints::STATES,
    status::{self, describe, is_behind, list, text},
    words::{Meaning, Words},
};

/// Conditions that count even beside a true `Ready`. `Ready` sums up all other conditions, which
/// may be about optional features.
const ESSENTIAL: [&str; 8] = [
    "Ready",
    "Available",
    "Healthy",
    "Synced",
    "Reconciled",
    "Accepted",
    "Programmed",
    "ResolvedRefs",
];
/// Conditions that are about the object as a whole. Other conditions, such as `Synced`, are often
/// reported earlier.
const SUMMARIES: [&str; 7] =
    ["Ready", "Available", "Healthy", "Programmed", "Succeeded", "Complete", "Completed"];
/// Number of conditions and fields that a message names if a status is not understood.
const NAMED: usize = 6;

/// What the parts of a status say.
#[derive(Default)]
struct Findings {
    is_good: bool,
    /// Whether the good news is about the object as a whole.
    is_whole: bool,
    /// The number of replicas that the spec asks for.
    replicas: Option<u64>,
    /// The first reason to wait.
    waits: Option<String>,
    /// The first reason to give up.
    failed: Option<String>,
    /// A phase that is not understood.
    unclear: Option<String>,
}

pub(super) fn judge(object: &Value, generation: i64, hints: &Hints) -> ReadinessState {
    if status::is_silent(object) {
        return ReadinessState::Silent;
    }

    let mut findings =
        Findings { replicas: object["spec"]["replicas"].as_u64(), ..Findings::default() };
    let is_summed_up = findings.conditions(status::conditions(object), generation, "");
    if !is_summed_up {
        findings.parts(object, generation);
        findings.columns(object, hints);
    }

    // Conditions are more exact than a phase, so a phase that is not understood does not outweigh
    // them.
    let has_good_condition = findings.is_good;
    findings.fields(&object["status"], is_summed_up);
    if !is_summed_up {
        for pointer in &hints.fields {
            match object.pointer(pointer) {
                Some(value) => findings.value(
                    &pointer["/status/".len()..].replace('/', "."),
                    value,
                    is_summed_up,
                ),
                None if findings.is_good => {}
                None => findings.wait(format!("it has no {} yet", pointer[1..].replace('/', "."))),
            }
        }
    }
    findings.replicas(&object["spec"], &object["status"]);

    match findings {
        Findings { failed: Some(why), .. } => ReadinessState::Stalled(why),
        Findings { waits: Some(why), .. } => ReadinessState::Progressing(why),
        Findings { unclear: Some(why), .. } if !has_good_condition => ReadinessState::Unclear(why),
        Findings { is_good: true, is_whole: true, .. } => ReadinessState::Ready,
        Findings { is_good: true, .. } => ReadinessState::Partial,
        Findings { .. } => ReadinessState::Unclear(format!(
            "nothing in its status ({}) is known to mean ready",
            outline(object)
        )),
    }
}

impl Findings {
    fn wait(&mut self, why: String) {
        self.waits.get_or_insert(why);
    }

    /// Notes that the object as a whole works.
    fn works(&mut self) {
        self.is_good = true;
        self.is_whole = true;
    }

    fn note(&mut self, meaning: Meaning, why: String) {
        match meaning {
            Meaning::Good => self.is_good = true,
            Meaning::Stage => {}
            Meaning::Busy | Meaning::Bad => self.wait(why),
            Meaning::Final => drop(self.failed.get_or_insert(why)),
        }
    }

    /// Reads a list of conditions, and reports whether it has a true `Ready`. `place` is put before
    /// a reason.
    fn conditions(&mut self, all: &[Value], generation: i64, place: &str) -> bool {
        let summary = find_last(all, "Ready");
        let ready = summary.filter(|condition| {
            truth(&condition["status"]) == Some(true) && !is_behind(condition, generation)
        });
        let current = all.iter().filter(|condition| {
            find_last(all, text(&condition["type"]))
                .is_some_and(|last| std::ptr::eq(*condition, last))
        });

        // `Ready` is read first, because it has the best explanation and the first reason to wait
        // is kept.
        for condition in summary.into_iter().chain(current) {
            let kind = text(&condition["type"]);
            let Some(meaning) = Words::of(kind.rsplit('/').next().unwrap_or(kind)).as_condition()
            else {
                continue;
            };

            let holds = truth(&condition["status"]);
            let is_old = is_behind(condition, generation);
            let why = format!("{place}{}", explain(condition));
            let is_summary = place.is_empty()
                && SUMMARIES.iter().any(|summary_type| summary_type.eq_ignore_ascii_case(kind));
            self.is_whole |= is_summary && holds == Some(true) && !is_old;

            match meaning {
                Meaning::Good | Meaning::Stage if ready.is_some() && !ESSENTIAL.contains(&kind) => {
                    self.is_good = true
                }
                Meaning::Good if is_old => {
                    self.wait(format!("{place}its condition {kind} is about an earlier generation"))
                }
                _ if is_old => {}
                Meaning::Good | Meaning::Stage if holds == Some(true) => self.note(meaning, why),
                // Tekton and Knative keep `Succeeded` Unknown while the work goes on, so False is
                // the end.
                Meaning::Good if kind == "Succeeded" && is_summary && holds == Some(false) => {
                    self.note(Meaning::Final, why)
                }
                // An autoscaler without load is not active.
                Meaning::Good if kind == "Active" => {}
                Meaning::Good | Meaning::Stage => self.wait(why),
                Meaning::Busy if kind == "Progressing" => self.progressing(condition, holds, why),
                Meaning::Busy if ready.is_some_and(|ready| is_earlier(condition, ready)) => {}
                Meaning::Busy | Meaning::Bad | Meaning::Final if holds == Some(true) => {
                    self.note(meaning, why)
                }
                Meaning::Busy | Meaning::Bad | Meaning::Final => {}
            }
        }
        ready.is_some()
    }

    /// Reads the condition `Progressing`. Some controllers set it to false when they are done.
    /// Others follow Deployments, where it stays true and false means failure. The reason tells
    /// them apart.
    fn progressing(&mut self, condition: &Value, holds: Option<bool>, why: String) {
        let reason = Words::of(text(&condition["reason"]));
        match (holds, reason.as_phase()) {
            (Some(true), _) if reason.as_condition() == Some(Meaning::Good) => {}
            (Some(false), _) if reason.has("deadline aborted") => self.note(Meaning::Final, why),
            (Some(true), _) => self.wait(why),
            (_, Some(Meaning::Bad | Meaning::Final)) if !reason.is_negated() => self.wait(why),
            _ => {}
        }
    }

    /// Reads the conditions of each parent, listener or other part.
    fn parts(&mut self, object: &Value, generation: i64) {
        let named = list(&object["spec"]["parentRefs"]);
        let mut reported = Vec::new();
        for (field, part) in status::parts(object) {
            let conditions = list(&part["conditions"]);
            let parent = &part["parentRef"];
            // Controllers leave behind what they wrote about a parent that the route no longer
            // names.
            let is_left_behind = parent.is_object()
                && conditions.iter().all(|condition| is_behind(condition, generation))
                && !named.iter().any(|named_parent| {
                    is_about(parent, named_parent, object)
                        && named_parent["sectionName"] == parent["sectionName"]
                });
            if !is_left_behind {
                let name = [part, parent, &part["ancestorRef"]]
                    .into_iter()
                    .find_map(|holder| holder["name"].as_str());
                let place =
                    name.map_or_else(|| format!("{field}: "), |name| format!("{field}[{name}]: "));
                self.conditions(conditions, generation, &place);
                reported.extend((!conditions.is_empty()).then_some(parent));
            }
        }

        if object["status"]["parents"].is_array() {
            // No controller writes an entry for a parent that does not exist.
            for parent in named {
                if reported.iter().any(|reported_parent| is_about(reported_parent, parent, object))
                {
                    self.is_whole = true;
                } else {
                    self.wait(format!(
                        "its parent {} has not reported on it",
                        text(&parent["name"])
                    ));
                }
            }
        }
    }

    /// Requires the conditions that the kind's columns show.
    fn columns(&mut self, object: &Value, hints: &Hints) {
        for kind in &hints.conditions {
            match status::condition(object, kind) {
                Some(condition) if truth(&condition["status"]) == Some(true) => self.works(),
                Some(condition) => self.wait(explain(condition)),
                None => self.wait(format!("it has no condition {kind} yet")),
            }
        }
    }

    /// Reads phases, flags and errors.
    fn fields(&mut self, status: &Value, is_summed_up: bool) {
        for (name, value) in status.as_object().into_iter().flatten() {
            let words = Words::of(name);
            match (name.as_str(), value) {
                _ if words.has("last previous desired target") => {}
                (
                    "ready" | "isReady" | "readyToUse" | "available" | "healthy",
                    Value::Bool(_) | Value::String(_),
                )
                | ("phase" | "state" | "status" | "health", Value::String(_)) => {
                    self.value(name, value, is_summed_up)
                }
                ("applied", Value::Bool(false)) => self.wait("it is not applied".into()),
                ("paused" | "suspended", Value::Bool(true)) => self.wait(format!("it is {name}")),
                ("error" | "errorMessage" | "failureReason" | "failureMessage", _)
                    if !is_summed_up =>
                {
                    let message = value.as_str().or(value["message"].as_str()).unwrap_or_default();
                    if !message.is_empty() {
                        self.wait(format!("it reports an error: {message}"));
                    }
                }
                // Fields such as `clusterStatus` and `health.status`. They may be about a part, so
                // none of them is final.
                _ if !is_summed_up && (words.ends_with(STATES) || name == "sync") => {
                    let phase = [value, &value["status"], &value["state"], &value["phase"]]
                        .into_iter()
                        .find_map(Value::as_str);
                    let phase = phase.unwrap_or_default();
                    match Words::of(phase).as_phase() {
                        Some(Meaning::Good) => self.is_good = true,
                        Some(_) => self.wait(format!("its {name} is {phase}")),
                        None => {}
                    }
                }
                _ => {}
            }
        }

        let message = text(&status["message"]);
        let reasons = [&mut self.failed, &mut self.waits].into_iter().flatten();
        for why in reasons.filter(|why| !why.contains(message)) {
            *why = format!("{why}: {message}");
        }
    }

    /// Reads a field that holds the state of the whole object: a truth value, a phase, or a count
    /// such as `2/3`.
    fn value(&mut self, name: &str, value: &Value, is_summed_up: bool) {
        let phase = text(value);
        let why = format!(
            "its {name} is {}",
            value.as_str().map_or_else(|| value.to_string(), str::to_owned)
        );

        let count =
            phase.split_once('/').and_then(|(have, all)| parse_count(have).zip(parse_count(all)));
        // The second number may count the pods that exist so far, so the spec counts too, and `0/0`
        // alone is no evidence.
        let wanted = if is_summed_up { None } else { self.replicas };
        if count == Some((0, 0)) && wanted.is_none() {
            return;
        }

        let is_complete = count.map(|(have, all)| have >= all.max(wanted.unwrap_or_default()));
        let words = Words::of(phase);
        match (truth(value).or(is_complete), words.as_phase()) {
            (Some(true), _) | (None, Some(Meaning::Good)) => self.works(),
            (Some(false), _) => self.wait(why),
            (None, Some(meaning)) => self.note(meaning, why),
            (None, None) if is_summed_up || phase.is_empty() => {}
            (None, None) if words.names_activity() => self.wait(why),
            (None, None) => {
                self.unclear.get_or_insert(format!("{why}, which is not known to mean ready"));
            }
        }
    }

    fn replicas(&mut self, spec: &Value, status: &Value) {
        let wanted = find_count(spec, &["replicas", "instances"]).or_else(|| {
            find_count(status, &["desiredReplicas", "desiredNumberScheduled", "replicas"])
        });
        let Some(wanted) = wanted else { return };

        let updated = find_count(status, &["updatedReplicas", "updatedNumberScheduled"]);
        let ready = find_count(status, &["readyReplicas", "readyInstances", "numberReady"]);
        let available = find_count(status, &["availableReplicas", "numberAvailable"]);
        for (count, what) in [(updated, "updated"), (ready, "ready"), (available, "available")] {
            if let Some(count) = count.filter(|count| *count < wanted) {
                self.wait(format!("{count} of {wanted} replicas are {what}"));
            }
        }

        if let Some((all, updated)) =
            status["replicas"].as_i64().zip(updated).filter(|(all, updated)| all > updated)
        {
            self.wait(format!(
                "{} old replicas have not terminated yet",
                all.saturating_sub(updated)
            ));
        }

        // Counts of zero are no evidence, unless the spec asks for none.
        if ready.or(available).is_some() && (wanted > 0 || spec["replicas"] == 0) {
            self.works();
        }
    }
}

/// Returns the last condition of a type, whatever the case of its letters.
fn find_last<'a>(conditions: &'a [Value], kind: &str) -> Option<&'a Value> {
    conditions.iter().rfind(|condition| text(&condition["type"]).eq_ignore_ascii_case(kind))
}

fn parse_count(text: &str) -> Option<u64> {
    text.trim().parse().ok()
}

/// Returns the first of these fields of a spec or status that holds an integer.
fn find_count(part: &Value, names: &[&str]) -> Option<i64> {
    names.iter().find_map(|name| part[*name].as_i64())
}

/// Reports whether a reference in the status of a route is to a parent that its spec names.
/// Controllers may add or omit defaults.
fn is_about(reported: &Value, named: &Value, route: &Value) -> bool {
    has_same_field(reported, named, "name", "")
        && route["metadata"]["namespace"]
            .as_str()
            .is_none_or(|namespace| has_same_field(reported, named, "namespace", namespace))
        && ["kind", "sectionName", "port"].into_iter().all(|field| {
            reported[field].is_null() || named[field].is_null() || reported[field] == named[field]
        })
}

/// Compares a field of two references, with `default` in place of a missing value.
fn has_same_field(reported: &Value, named: &Value, field: &str, default: &str) -> bool {
    reported[field].as_str().unwrap_or(default) == named[field].as_str().unwrap_or(default)
}

fn truth(value: &Value) -> Option<bool> {
    value.as_bool().or_else(|| value.as_str()?.to_ascii_lowercase().parse().ok())
}

/// Reports whether a condition changed before another. Times are RFC 3339 in UTC, so they sort as
/// text.
fn is_earlier(condition: &Value, other: &Value) -> bool {
    let times = condition["lastTransitionTime"].as_str().zip(other["lastTransitionTime"].as_str());
    times.is_some_and(|(time, other)| time < other)
}

/// Returns type, status, reason and message of a condition.
fn explain(condition: &Value) -> String {
    let kind = text(&condition["type"]);
    let why = describe(condition);
    if text(&condition["reason"]).is_empty() && text(&condition["message"]).is_empty() {
        why
    } else {
        format!("its condition {kind} is {} ({why})", text(&condition["status"]))
    }
}

/// Names the conditions and fields of a status.
fn outline(object: &Value) -> String {
    let conditions = status::conditions(object)
        .iter()
        .map(|condition| format!("{}={}", text(&condition["type"]), text(&condition["status"])));
    let fields = object["status"].as_object().into_iter().flatten().map(|(name, _)| name.clone());
    conditions.chain(fields).take(NAMED).join(", ")
}
