//! The result of a wait or of a look at an object, and the sentence that explains it.

use switchyard_proto::v1::Readiness;

use crate::{
    kubernetes::objects::diagnosis::{Blamed, Diagnosis},
    mask::Unmasked,
    policy::readiness::ReadinessState,
};

const RULE_HINT: &str = "a health rule (--health-rules) can say when this kind is ready";

/// The readiness of an object.
pub(crate) struct ReadinessReport {
    pub(crate) readiness: Readiness,
    /// Explanation for the user.
    pub(crate) note: Option<Unmasked>,
    /// The end of the note, without the words on the object's state.
    pub(crate) cause: Option<Unmasked>,
    /// The container whose log is most likely to explain why a workload is not ready.
    pub(crate) blamed: Option<Box<Blamed>>,
    /// Whether the pods show that the workload may only need more time.
    pub(crate) is_on_its_way: bool,
}

/// What an object is expected to reach.
#[derive(Clone, Copy)]
pub(super) enum Goal {
    Ready,
    Completed,
}

impl ReadinessReport {
    pub(crate) const READY: Self = Self {
        readiness: Readiness::Ready,
        note: None,
        cause: None,
        blamed: None,
        is_on_its_way: false,
    };

    /// Returns the report on an object in `state`. `when` says when the object was in that state,
    /// such as "after 5s".
    pub(super) fn of(goal: Goal, state: &ReadinessState, when: &str, diagnosis: Diagnosis) -> Self {
        let (not_yet, never) = match goal {
            Goal::Ready => ("not ready", "it will not become ready"),
            Goal::Completed => ("has not completed", "has failed"),
        };

        let unknown = |cause| (Readiness::Unknown, not_known(when), cause);
        let (readiness, words, cause) = match state {
            ReadinessState::Ready => return Self::READY,
            ReadinessState::Partial => (
                Readiness::Progressing,
                format!("not ready {when}"),
                "its status is good so far, but may be incomplete".to_owned(),
            ),
            ReadinessState::Progressing(why) => {
                (Readiness::Progressing, format!("{not_yet} {when}"), explain(why, &diagnosis))
            }
            ReadinessState::Stalled(why) => {
                (Readiness::Stalled, never.to_owned(), explain(why, &diagnosis))
            }
            ReadinessState::Silent => unknown(if diagnosis.findings.is_empty() {
                format!(
                    "no status was reported; check that its controller runs. If it has none, \
                     {RULE_HINT}"
                )
            } else {
                explain("no status was reported", &diagnosis)
            }),
            ReadinessState::Unclear(why) => unknown(format!("{why}; {RULE_HINT}")),
            ReadinessState::Outdated => unknown(
                "its status may be about an earlier generation, since it has not changed after \
                 the write"
                    .to_owned(),
            ),
        };

        Self {
            blamed: diagnosis.blamed,
            is_on_its_way: diagnosis.is_on_its_way,
            ..Self::with_cause(readiness, &words, cause)
        }
    }

    fn with_cause(readiness: Readiness, words: &str, cause: String) -> Self {
        let note = format!("{words}: {cause}");
        Self { readiness, note: Some(note.into()), cause: Some(cause.into()), ..Self::READY }
    }

    /// Returns the report on an object whose state could not be read `when`, such as "after 5s".
    pub(crate) fn unread(when: &str, cause: String) -> Self {
        Self::with_cause(Readiness::Unknown, &not_known(when), cause)
    }

    pub(super) fn bound_later() -> Self {
        let note =
            "it is bound when the first pod that uses it is scheduled (WaitForFirstConsumer)";
        Self { note: Some(note.into()), ..Self::READY }
    }

    /// Adds a further cause, which is masked already.
    pub(crate) fn and(self, cause: &str) -> Self {
        let add = |text: Unmasked| text.followed_by(&format!("; {cause}"));
        Self { note: self.note.map(add), cause: self.cause.map(add), ..self }
    }

    pub(crate) fn unknown(note: String) -> Self {
        Self { readiness: Readiness::Unknown, note: Some(note.into()), ..Self::READY }
    }

    /// Returns the report on a wait that goes on, whose note completes the words "waiting for".
    pub(crate) fn as_awaited(&self) -> Self {
        let awaited = |cause: &str| Some(format!("the object to be ready: {cause}"));
        let note = self.cause.as_ref().and_then(|cause| cause.find(awaited));
        Self { readiness: self.readiness, note, ..Self::READY }
    }
}

/// Joins the reason in an object's status with the cause that its pods or other objects show.
fn explain(why: &str, diagnosis: &Diagnosis) -> String {
    let explained = match diagnosis.cause.as_deref() {
        // For a Pod, the cause repeats the status and adds details.
        Some(cause) if cause.starts_with(why) => cause.to_owned(),
        Some(cause) => format!("{why}; {cause}"),
        None => why.to_owned(),
    };

    let news = diagnosis.findings.iter().filter(|finding| !why.contains(finding.as_str()));
    news.fold(explained, |text, finding| format!("{text}; {finding}"))
}

fn not_known(when: &str) -> String {
    format!("not known to be ready {when}")
}
