//! Adjusts verdicts to what the design itself provides.

use switchyard_service::{message, message::UserMessage};

use super::{Subject, Verdict};
use crate::{
    plan::PredecessorState,
    policy::responses::failure::{Failure, Reason},
};

/// A component of the design that another component needs, because it defines the kind, creates the
/// namespace, or is referred to by name.
#[derive(Clone, Copy)]
pub(crate) struct Provider<'a> {
    pub(crate) component: &'a str,
    pub(crate) state: PredecessorState,
}

/// An object that a component refers to by name, and the component that creates it.
pub(crate) struct Referred<'a> {
    pub(crate) kind: String,
    pub(crate) name: String,
    pub(crate) by: Provider<'a>,
}

impl Referred<'_> {
    /// Reports whether the API server's message says that this object is missing.
    fn is_missed(&self, message: &str) -> bool {
        let Self { kind, name, .. } = self;
        match kind.as_str() {
            "ServiceAccount" => message.contains(&format!("serviceaccount \"{name}\"")),
            "RuntimeClass" => message.contains(&format!("RuntimeClass \"{name}\"")),
            "PriorityClass" => message.contains(&format!("PriorityClass with name {name} ")),
            "Role" | "ClusterRole" => message.contains(name.as_str()),
            // An API server accepts an object even if objects of other kinds that it refers to are
            // missing.
            _ => false,
        }
    }
}

/// What the design itself provides for a component.
#[derive(Clone, Copy, Default)]
pub(crate) struct Provided<'a> {
    pub(crate) kind: Option<Provider<'a>>,
    pub(crate) namespace: Option<Provider<'a>>,
    /// Objects that the component refers to by name.
    pub(crate) referred: &'a [Referred<'a>],
    /// Whether a chart is installed before the component. The chart may provide the kind or the
    /// namespace.
    pub(crate) chart: bool,
    /// Whether an adapter carries out the component. The adapter may provide the kind or the
    /// namespace, or they may be known only to the adapter.
    pub(crate) adapter: bool,
    /// Whether the component comes after something that may be the operator of its kind.
    pub(crate) operator: bool,
    /// Whether the run, or a deployment before it, creates the namespace if it is missing.
    pub(crate) creates_namespaces: bool,
}

/// Adjusts a verdict to what the design provides, so that no request is retried for a component
/// that will not succeed.
pub(crate) fn in_light_of(
    provided: Provided<'_>,
    verdict: Verdict,
    subject: &Subject<'_>,
) -> Verdict {
    let Some(Missed { by: Some(Provider { component, state }), what }) =
        missed(&provided, &verdict, subject)
    else {
        return verdict;
    };

    let how = match state {
        PredecessorState::Sound => return verdict,
        PredecessorState::Failed => "failed",
        PredecessorState::Missing => "did not succeed",
    };
    let message = format!("{what} object {component}, which {how} on cluster {}", subject.cluster);
    refused(verdict.failure().clone(), message)
}

/// Adjusts the verdict of a dry run. If an object fails only because the dry run has not created
/// what the object needs, the result is unknown.
pub(crate) fn in_light_of_dry_run(
    provided: Provided<'_>,
    verdict: Verdict,
    subject: &Subject<'_>,
) -> Verdict {
    let failure = verdict.failure().clone();
    let Some(Missed { by, what }) = missed(&provided, &verdict, subject) else {
        // A webhook with side effects reports that it does not support dry runs.
        let undecided = failure.message.contains("does not support dry run");
        return if undecided { undetermined(&failure, &failure.message) } else { verdict };
    };

    match by {
        Some(Provider { component, state: PredecessorState::Failed }) => {
            let message = format!(
                "{what} object {component}, which would fail itself on cluster {}",
                subject.cluster
            );
            refused(failure, message)
        }
        Some(Provider { component, .. }) => {
            undetermined(&failure, format!("{what} object {component}"))
        }
        None if failure.reason == Reason::NamespaceNotFound && provided.creates_namespaces => {
            undetermined(
                &failure,
                format!("namespace {} would be created first", subject.namespace),
            )
        }
        None if provided.chart => undetermined(
            &failure,
            message!("{}; the chart that it needs would be installed first", &failure.message),
        ),
        None if provided.operator => undetermined(
            &failure,
            message!("{}; an operator that it depends on may define the kind", &failure.message),
        ),
        None if provided.adapter && failure.reason != Reason::NotFound => undetermined(
            &failure,
            message!("{}; its adapter may take care of that", &failure.message),
        ),
        None => Verdict::Refused(failure),
    }
}

/// Something that an object lacks on a cluster.
struct Missed<'a> {
    /// The component that provides what is lacking, if any.
    by: Option<Provider<'a>>,
    /// The beginning of a sentence that ends with the component's name; empty without a component.
    what: String,
}

/// Returns what is missing according to a verdict, if it is something that a design can provide.
fn missed<'a>(
    provided: &Provided<'a>,
    verdict: &Verdict,
    subject: &Subject<'_>,
) -> Option<Missed<'a>> {
    let failure = verdict.failure();
    let Subject { kind, namespace, .. } = subject;
    Some(match failure.reason {
        Reason::KindUnknown => {
            Missed { by: provided.kind, what: format!("kind {kind} is defined by") }
        }
        Reason::NamespaceNotFound => {
            Missed { by: provided.namespace, what: format!("namespace {namespace} is created by") }
        }
        // The API server's message names the missing object.
        Reason::NotFound => {
            match provided.referred.iter().find(|referred| referred.is_missed(&failure.message)) {
                Some(Referred { kind, name, by }) => {
                    Missed { by: Some(*by), what: format!("{kind} {name} is created by") }
                }
                None => Missed { by: None, what: String::new() },
            }
        }
        _ => return None,
    })
}

/// Returns the verdict of a dry run on a write that a webhook has refused, if the real run would
/// change or wait for that webhook first.
pub(crate) fn webhook_undetermined(failure: &Failure) -> Verdict {
    undetermined(failure, message!("the webhook may be repaired first; {}", &failure.message))
}

fn refused(failure: Failure, message: String) -> Verdict {
    Verdict::Refused(Failure { message: message.into(), ..failure })
}

fn undetermined(failure: &Failure, because: impl Into<UserMessage>) -> Verdict {
    Verdict::Unknown(Failure {
        message: message!("cannot be determined in a dry run: {}", because),
        ..failure.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::responses::classify::{
        kind_unknown,
        tests::{assert_again, assert_refused, subject},
    };

    #[test]
    fn nothing_is_waited_for_that_will_not_come() {
        let unknown = || kind_unknown(&Subject { kind_in_design: true, ..subject() }, None, None);
        let judged = |state, is_dry_run| {
            let kind = Some(Provider { component: "definition", state });
            let provided = Provided { kind, ..Provided::default() };
            let light = if is_dry_run { in_light_of_dry_run } else { in_light_of };
            light(provided, unknown(), &subject())
        };
        let adapter = Provided { adapter: true, ..Provided::default() };
        assert!(matches!(in_light_of_dry_run(adapter, unknown(), &subject()), Verdict::Unknown(_)));
        assert_refused(
            &in_light_of_dry_run(Provided::default(), unknown(), &subject()),
            Reason::KindUnknown,
        );
        assert_again(&judged(PredecessorState::Sound, false), Reason::KindUnknown, false);
        for state in [PredecessorState::Failed, PredecessorState::Missing] {
            let verdict = judged(state, false);
            assert_refused(&verdict, Reason::KindUnknown);
            assert!(matches!(
                verdict,
                Verdict::Refused(failure) if failure.message.contains("object definition"),
            ));
        }
        assert!(matches!(judged(PredecessorState::Sound, true), Verdict::Unknown(_)));
        assert!(matches!(judged(PredecessorState::Missing, true), Verdict::Unknown(_)));
        assert_refused(&judged(PredecessorState::Failed, true), Reason::KindUnknown);
    }

    #[test]
    fn missing_object_is_found_by_what_the_api_server_calls_it() {
        let by = Provider { component: "other", state: PredecessorState::Failed };
        let judged = |kind: &str, said: &str| {
            let referred = [Referred { kind: kind.into(), name: "robot".into(), by }];
            let missing = Verdict::refused(Reason::NotFound, said);
            in_light_of(
                Provided { referred: &referred, ..Provided::default() },
                missing,
                &subject(),
            )
            .failure()
            .clone()
        };
        for (kind, said) in [
            ("ServiceAccount", "serviceaccount \"robot\" not found"),
            ("RuntimeClass", "RuntimeClass \"robot\" not found"),
            ("PriorityClass", "no PriorityClass with name robot was found"),
            ("Role", "roles robot not found"),
        ] {
            let wanted =
                format!("{kind} robot is created by object other, which failed on cluster east");
            assert_eq!(judged(kind, said).message.text, wanted);
            assert_eq!(judged(kind, "nobody not found").message.text, "nobody not found");
        }
        for kind in ["ServiceAccount", "RuntimeClass", "PriorityClass"] {
            assert_eq!(judged(kind, "roles robot not found").message.text, "roles robot not found");
        }
    }

    #[test]
    fn dry_run_does_not_fail_for_what_the_run_itself_would_provide() {
        let judged = |provided, reason| {
            in_light_of_dry_run(provided, Verdict::refused(reason, "missing"), &subject())
        };
        let creates = Provided { creates_namespaces: true, ..Provided::default() };
        let chart = Provided { chart: true, ..Provided::default() };
        let adapter = Provided { adapter: true, ..Provided::default() };
        for (provided, reason, because) in [
            (creates, Reason::NamespaceNotFound, "namespace shop would be created first"),
            (
                chart,
                Reason::KindUnknown,
                "missing; the chart that it needs would be installed first",
            ),
            (adapter, Reason::NamespaceNotFound, "missing; its adapter may take care of that"),
        ] {
            let Verdict::Unknown(failure) = judged(provided, reason) else { panic!("{because}") };
            assert_eq!(failure.message, message!("cannot be determined in a dry run: {}", because));
        }
        for (provided, reason) in [
            (creates, Reason::KindUnknown),
            (adapter, Reason::NotFound),
            (Provided::default(), Reason::NamespaceNotFound),
            (chart, Reason::Invalid),
        ] {
            assert_refused(&judged(provided, reason), reason);
        }
    }
}
