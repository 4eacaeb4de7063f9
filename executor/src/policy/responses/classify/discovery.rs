//! Verdicts on kinds that cannot be found.

use switchyard_service::removed_apis;

use super::{OVERLOAD, Subject, UNKNOWN_KIND, Verdict};
use crate::{
    plan::RetryPolicy,
    policy::responses::failure::{Failure, Reason, capped},
};

/// Returns the verdict on a kind that discovery does not know.
///
/// `near` is a kind with a similar name in the same version. `elsewhere` is another version of the
/// group that serves the kind; if it is set, waiting for the requested version is useless.
pub(crate) fn kind_unknown(
    subject: &Subject<'_>,
    near: Option<&str>,
    elsewhere: Option<&str>,
) -> Verdict {
    let Subject { cluster, api_version, kind, .. } = subject;
    let removal = removed_apis::advice(api_version, kind);
    let hint = match (subject.kind_in_design, near) {
        _ if let Some(version) = elsewhere => format!("; it serves it as {version}"),
        _ if let Some(advice) = &removal => format!(": {advice}"),
        (true, _) => "; its definition is part of the input but is not served yet".to_string(),
        (false, Some(near)) => format!("; did you mean {near}?"),
        // The group of a CRD has a dot.
        (false, None) if !api_version.contains('.') => "; check its apiVersion".into(),
        (false, None) => {
            "; install what defines it, or add its definition to the input".to_string()
        }
    };
    let failure = Failure::new(
        Reason::KindUnknown,
        format!("cluster {cluster} does not serve kind {kind} of {api_version}{hint}"),
    );

    if elsewhere.is_some() || removal.is_some() {
        return Verdict::Refused(failure);
    }
    Verdict::again(failure, kind_retry_policy(subject))
}

/// Returns the verdict on an object whose apiVersion is invalid.
pub(crate) fn no_version(subject: &Subject<'_>) -> Verdict {
    let Subject { api_version, kind, .. } = subject;
    let text = format!(
        "{kind} cannot be sent: {api_version:?} is not a valid apiVersion, such as `v1` or \
         `apps/v1`"
    );
    Verdict::refused(Reason::ManifestInvalid, text)
}

/// Returns the verdict on a group that cannot be discovered.
pub(crate) fn discovery_failed(subject: &Subject<'_>, why: &str) -> Verdict {
    let Subject { cluster, api_version, .. } = subject;
    let failure = Failure::new(
        Reason::ApiUnavailable,
        format!("cannot discover the kinds of {api_version} on cluster {cluster}: {}", capped(why)),
    );
    Verdict::again(failure, OVERLOAD)
}

/// Returns how long to wait for a kind that is not served.
pub(super) fn kind_retry_policy(subject: &Subject<'_>) -> RetryPolicy {
    if subject.kind_in_design { OVERLOAD } else { UNKNOWN_KIND }
}
