//! Decides whether a status is about the object as it was written, or about an earlier generation.
//!
//! Most controllers report the generation that they have observed. If a controller does not, the
//! status counts once it has changed.

use std::time::Duration;

use serde_json::Value;

use super::{
    ReadinessJudge, ReadinessState,
    status::{self, conditions, describe, generation, list, observed, text},
};
use crate::policy::managed_fields::{ManagedFieldsEntry, entries};

/// Least time that a controller gets to notice that the cause of a failure is gone. Controllers
/// retry at growing intervals.
const RECOVERY: Duration = Duration::from_secs(60);

/// What is known of the write whose result is awaited.
#[derive(Default)]
pub(crate) struct AwaitedWrite {
    /// The object as returned by the write, if there was a response. It has the status from before.
    pub(crate) object: Option<Value>,
    /// The object as a list showed it before the run wrote anything.
    pub(crate) listed: Option<Value>,
    /// Whether the object was as requested already.
    pub(crate) is_unchanged: bool,
}

/// Judges the states that an object goes through after a write.
pub(crate) struct SinceWrite<'a> {
    judge: &'a ReadinessJudge<'a>,
    written: &'a AwaitedWrite,
    /// The failure that the object reported before the write, for as long as it goes on reporting
    /// it.
    old_failure: Option<String>,
    /// Whether no state has been judged yet.
    is_first: bool,
}

impl<'a> SinceWrite<'a> {
    pub(crate) fn new(judge: &'a ReadinessJudge<'a>, written: &'a AwaitedWrite) -> Self {
        let before = written.object.as_ref().filter(|object| {
            let is_observed = observed(&object["status"]) >= Some(generation(object));
            written.made_generation(object) && !is_observed && time_to_recover(object).is_some()
        });
        let old_failure = before.and_then(|object| match judge.state_at(object, 0) {
            ReadinessState::Stalled(why) => Some(why),
            _ => None,
        });
        Self { judge, written, old_failure, is_first: true }
    }

    /// Judges the next state of the object.
    pub(crate) fn state(&mut self, object: &Value) -> ReadinessState {
        let is_first = std::mem::take(&mut self.is_first);
        self.old_failure = self.old_failure.take().filter(|why| self.repeats(object, why));

        // The other kinds of Kubernetes always name the generation, or have a status that does not
        // depend on it.
        let may_lag =
            (self.judge.is_custom || object["kind"] == "Pod") && !self.judge.is_configuration();
        match self.judge.state(object) {
            // A controller may name the new generation and keep the old condition. The controller
            // of Deployments does so until a pod changes.
            ReadinessState::Stalled(why) if self.old_failure.is_some() => {
                ReadinessState::Progressing(format!(
                    "it still reports the failure from before the write: {why}"
                ))
            }
            state
                if state.is_good()
                    && may_lag
                    && !self.written.is_reflected_in(object)
                    && self.has_reported(object) =>
            {
                ReadinessState::Outdated
            }
            // The run has given the controller nothing new to report on.
            ReadinessState::Partial if is_first && self.written.keeps_spec() => {
                ReadinessState::Ready
            }
            state => state,
        }
    }

    /// Reports whether the object still has the failure `why` from before the write, and has not
    /// renewed its condition.
    fn repeats(&self, object: &Value, why: &str) -> bool {
        let before = self.written.object.as_ref().map_or(&[][..], conditions);
        matches!(self.judge.state_at(object, 0), ReadinessState::Stalled(now) if now == why)
            && !conditions(object)
                .iter()
                .any(|condition| why.contains(&describe(condition)) && !before.contains(condition))
    }

    /// Reports whether the object is ready because of its status, and not for lack of a status.
    fn has_reported(&self, object: &Value) -> bool {
        let judge = ReadinessJudge { has_status: true, ..*self.judge };
        let mut silent = object.clone();
        silent["status"].take();
        judge.state_at(object, 0).is_good() && !judge.state_at(&silent, 0).is_good()
    }
}

impl AwaitedWrite {
    /// Reports whether the object existed, and has the spec that it had before the run.
    pub(crate) fn keeps_spec(&self) -> bool {
        self.is_unchanged || self.generations_since_list() == Some(0)
    }

    /// Reports whether the write may have turned an earlier generation into that of `object`.
    fn made_generation(&self, object: &Value) -> bool {
        let of_write = self.object.as_ref().unwrap_or(object);
        !self.keeps_spec() && generation(of_write) > 1
    }

    fn generations_since_list(&self) -> Option<i64> {
        let (written, listed) = self.object.as_ref().zip(self.listed.as_ref())?;
        (written["metadata"]["uid"] == listed["metadata"]["uid"])
            .then(|| generation(written) - generation(listed))
    }

    /// Reports whether the status of `object` is about what was written.
    fn is_reflected_in(&self, object: &Value) -> bool {
        let status = &object["status"];
        let nested = status::parts(object).flat_map(|(_, part)| list(&part["conditions"]));
        // Conditions, and other lists such as the reports of each of the controller's pods.
        let items = status.as_object().into_iter().flatten().flat_map(|(_, field)| list(field));
        let mut parts = std::iter::once(status).chain(items).chain(nested);

        if !self.made_generation(object)
            || parts.any(|part| observed(part) >= Some(generation(object)))
        {
            return true;
        }

        let (reported, changed) = times(object);
        match (&self.object, &self.listed) {
            (None, _) => reported >= changed,
            (Some(written), _) if written["status"] != *status => true,
            // A step may write twice, and a fast controller may report between the two writes.
            // Times have whole seconds, so the listed object breaks a tie.
            (Some(_), Some(listed)) => {
                self.generations_since_list() == Some(1)
                    && listed["status"] != *status
                    && reported >= changed
            }
            (Some(_), None) => reported > changed,
        }
    }
}

/// Returns the time that a stalled object gets to recover after a change to something that it may
/// need; `None` if nothing revives it.
pub(crate) fn time_to_recover(object: &Value) -> Option<Duration> {
    match (text(&object["apiVersion"]), text(&object["kind"])) {
        ("batch/v1", "Job") | ("v1", "Pod") => None,
        _ => Some(
            Duration::from_secs(object["spec"]["progressDeadlineSeconds"].as_u64().unwrap_or(0))
                .max(RECOVERY),
        ),
    }
}

/// Returns when the status and the spec were last written. Times are RFC 3339 in UTC, so they sort
/// as text.
fn times(object: &Value) -> (&str, &str) {
    let reported = find_last_write(object, |entry| entry.is_of_status() || entry.has(&["status"]));
    // Controllers update objects to add finalizers and annotations, so the time of an apply is
    // preferred.
    let changed = find_last_write(object, |entry| entry.is_apply() && entry.is_of_object())
        .or_else(|| find_last_write(object, |entry| entry.is_of_object()));
    (reported.unwrap_or_default(), changed.unwrap_or_default())
}

/// Returns the latest time among the `wanted` entries of the managed fields.
fn find_last_write(object: &Value, wanted: fn(&ManagedFieldsEntry<'_>) -> bool) -> Option<&str> {
    entries(object).filter(wanted).map(|entry| entry.time).filter(|time| !time.is_empty()).max()
}
