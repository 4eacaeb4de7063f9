//! Decides whether an object is ready. Pure functions.
//!
//! An object is ready only on evidence. It is judged by a [rule](rules) for its kind, else by what
//! is known of the [kinds of Kubernetes](builtin), else by the [conventions] that controllers
//! follow. [`fresh`] discards a status from before the write, [`pods`] and [`cause`] explain why a
//! workload is late, and [`restarts`] finds a crash loop in a workload that looks ready.

mod builtin;
pub(crate) mod cause;
pub(crate) mod containers;
mod conventions;
pub(crate) mod custom_cause;
mod fresh;
mod hints;
pub(crate) mod log;
pub(crate) mod output;
pub(crate) mod pod_health;
pub(crate) mod pods;
pub(crate) mod restarts;
mod rules;
mod status;
mod stopped;
#[cfg(test)]
mod tests;
mod words;

use serde_json::Value;
use switchyard_proto::{ASSUME_READY, references};

use self::rules::Rule;
pub(crate) use self::{
    builtin::{Idle, expires, idleness, pod_counts},
    fresh::{AwaitedWrite, SinceWrite, time_to_recover},
    hints::Hints,
    rules::HealthRules,
    status::has_ended,
    stopped::Stop,
};
use crate::plan::kind::group;
pub(crate) use crate::plan::relations::is_custom;

/// State of readiness of an object.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReadinessState {
    Ready,
    /// All that the status says is good, but nothing in it is about the object as a whole. The
    /// controller may have more to say.
    Partial,
    /// The object is not ready yet, for this reason.
    Progressing(String),
    /// The controller has given up, for this reason.
    Stalled(String),
    /// No status has been reported yet.
    Silent,
    /// The status does not tell, for this reason.
    Unclear(String),
    /// The status is healthy, but may be about an earlier generation.
    Outdated,
}

impl ReadinessState {
    fn is_good(&self) -> bool {
        matches!(self, Self::Ready | Self::Partial)
    }
}

/// Reports whether the user has declared an object ready, whatever its status says.
fn is_assumed_ready(object: &Value) -> bool {
    let annotation = object["metadata"]["annotations"][ASSUME_READY].as_str();
    annotation.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The same for a manifest. Few have the annotation, and the others are not parsed.
pub(crate) fn is_assumed_ready_in(manifest: &[u8]) -> bool {
    memchr::memmem::find(manifest, ASSUME_READY.as_bytes()).is_some()
        && serde_json::from_slice(manifest).is_ok_and(|object| is_assumed_ready(&object))
}

/// Judges the objects of one kind.
pub(crate) struct ReadinessJudge<'a> {
    rule: Option<&'a Rule>,
    is_custom: bool,
    /// Whether the kind has a status subresource.
    has_status: bool,
    hints: &'a Hints,
    /// Whether only a Job or Pod that has completed counts.
    must_complete: bool,
    /// `None` if the manifest is not known, so that every stop counts as intended.
    is_intended: Option<StopCheck<'a>>,
}

/// Reports whether a deployment means its object to be stopped in this way.
pub(crate) type StopCheck<'a> = &'a (dyn Fn(Stop) -> bool + Send + Sync);

impl<'a> ReadinessJudge<'a> {
    pub(crate) fn new(
        rules: &'a HealthRules,
        api_version: &str,
        kind: &str,
        has_status: bool,
    ) -> Self {
        let rule = rules.find(api_version, kind);
        let is_custom = is_custom(api_version);
        Self {
            rule,
            is_custom,
            has_status,
            hints: Hints::NONE,
            must_complete: false,
            is_intended: None,
        }
    }

    /// Returns the judge for a hook. A Job or Pod is not done while it runs or is suspended.
    pub(crate) fn of_hooks(rules: &'a HealthRules, api_version: &str, kind: &str) -> Self {
        let is_custom = is_custom(api_version);
        let rule = if is_custom { rules.find(api_version, kind) } else { None };
        Self {
            rule,
            is_custom,
            has_status: !is_custom,
            hints: Hints::NONE,
            must_complete: matches!(kind, "Job" | "Pod"),
            is_intended: None,
        }
    }

    /// Reports whether an object can cease to be ready; a Job that has completed cannot. The kind
    /// must be the kind of this judge.
    pub(crate) fn may_lose_readiness(&self, api_version: &str, kind: &str) -> bool {
        let group = group(api_version);
        let keeps_pods_running = references::is_workload(group, kind) && group != "batch";
        let has_backend = (group, kind) == ("apiregistration.k8s.io", "APIService");
        !self.is_configuration()
            && (self.is_custom || self.rule.is_some() || keeps_pods_running || has_backend)
    }

    /// Reports whether the kind's CRD could change a result.
    pub(crate) fn wants_hints(&self) -> bool {
        self.is_custom && !self.rule.is_some_and(Rule::is_complete)
    }

    pub(crate) fn with(self, hints: &'a Hints) -> Self {
        Self { hints, ..self }
    }

    pub(crate) fn with_stops(self, is_intended: Option<StopCheck<'a>>) -> Self {
        Self { is_intended, ..self }
    }

    /// Reports whether objects of the kind are ready once they are stored, whatever they hold.
    pub(crate) fn is_configuration(&self) -> bool {
        match self.rule {
            Some(rule) => rule.always_holds(),
            None if self.is_custom => self.hints.stores_no_status,
            None => !self.has_status,
        }
    }

    /// Reports whether objects of the kind are known to get a status that shows their readiness, so
    /// that the status is worth waiting for.
    pub(crate) fn expects_status(&self) -> bool {
        !self.is_custom
            || self.rule.is_some()
            || self.hints.shows_readiness()
            || (self.has_status && self.hints.has_fields)
    }

    /// Judges an object as it is.
    pub(crate) fn state(&self, object: &Value) -> ReadinessState {
        // Without a status subresource, writing the status raises the generation, so no status can
        // name the current one.
        self.state_at(object, if self.has_status { status::generation(object) } else { 0 })
    }

    /// Judges an object by the parts of its status that are not about a generation before
    /// `generation`.
    fn state_at(&self, object: &Value, generation: i64) -> ReadinessState {
        if self.is_configuration() || (is_assumed_ready(object) && !self.must_complete) {
            return ReadinessState::Ready;
        }
        if status::is_deleted(object) && !has_ended(object) {
            return ReadinessState::Progressing("it is being deleted".into());
        }
        if status::is_behind(&object["status"], generation) {
            return status::unobserved(generation);
        }

        // A health rule is the user's own word on when the object is ready.
        if let (None, Some(is_intended)) = (self.rule, self.is_intended)
            && let Some(stop) = Stop::of(object)
            && !is_intended(stop)
        {
            return ReadinessState::Progressing(stop.describe().into());
        }

        let general = if self.is_custom {
            conventions::judge(object, generation, self.hints)
        } else {
            builtin::judge(object, generation)
        };
        match (self.rule, general) {
            (Some(rule), general) => rule.judge(object, general),
            (None, ReadinessState::Ready) if self.must_complete && !has_ended(object) => {
                match &object["status"]["phase"] {
                    phase if phase == "Succeeded" => ReadinessState::Ready,
                    phase => ReadinessState::Progressing(
                        if phase.is_null() { "it is suspended" } else { "it is running" }.into(),
                    ),
                }
            }
            // Nothing indicates that the kind has a controller that reports.
            (None, ReadinessState::Silent | ReadinessState::Unclear(_))
                if !self.has_status && !self.expects_status() =>
            {
                ReadinessState::Ready
            }
            (None, general) => general,
        }
    }
}
