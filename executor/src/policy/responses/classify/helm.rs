//! Failures of helm calls.

use crate::{
    clients::helm,
    mask::{Secrets, Unmasked},
    policy::responses::failure::{Failure, Reason},
};

/// Returns the failure of a helm call. `reason` applies if helm
/// itself reported the error; `what` says what was not done.
pub(crate) fn helm_failed(
    reason: Reason,
    what: &str,
    error: &helm::Error,
    secrets: &Secrets,
) -> Failure {
    let reason = match error {
        helm::Error::Missing(_) | helm::Error::TooOld(..) => Reason::HelmMissing,
        helm::Error::Stopped => Reason::Cancelled,
        _ => reason,
    };
    Failure::new(reason, format!("{what}: {}", helm::describe(error, secrets)))
}

/// Describes the object in the way, if helm reports that an object of the chart exists and does not
/// belong to the release.
pub(crate) fn object_in_the_way(error: &helm::Error) -> Option<Unmasked> {
    let helm::Error::Refused(message) = error else { return None };
    message.find(in_the_way)
}

fn in_the_way(message: &str) -> Option<String> {
    let (object, why) =
        message.split_once(" exists and cannot be imported into the current release: ")?;
    let object = object
        .rsplit_once(": ")
        .map_or(object, |(_, object)| object)
        .replace(" in namespace \"\"", "");

    let owner_name = find_annotation(why, "release-name");
    let owner_namespace = find_annotation(why, "release-namespace");
    let whose = match (owner_name, owner_namespace) {
        (Some(name), Some(namespace)) => {
            format!("belongs to release {name} in namespace {namespace}")
        }
        (Some(name), None) => format!("belongs to release {name} in the same namespace"),
        (None, Some(namespace)) => {
            format!("belongs to the release of the same name in namespace {namespace}")
        }
        (None, None) => "belongs to no release".into(),
    };
    Some(format!("{object} already exists and {whose}, so helm does not take it over"))
}

/// Returns the current value of the annotation `meta.helm.sh/KEY`, as helm's message quotes it.
fn find_annotation<'a>(message: &'a str, key: &str) -> Option<&'a str> {
    let (_, rest) = message.split_once(&format!("key \"meta.helm.sh/{key}\" must equal "))?;
    rest.split_once("current value is \"")?.1.split('"').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helm_that_cannot_work_is_no_fault_of_the_chart() {
        let reason =
            |error| helm_failed(Reason::ChartFailed, "a", &error, &Secrets::default()).reason;
        assert_eq!(reason(helm::Error::Missing("not in PATH".into())), Reason::HelmMissing);
        assert_eq!(reason(helm::Error::TooOld("helm".into(), "v3".into())), Reason::HelmMissing);
        assert_eq!(reason(helm::Error::Stopped), Reason::Cancelled);
        assert_eq!(reason(helm::Error::TooLong), Reason::ChartFailed);
    }

    #[test]
    fn object_in_the_way_is_reported_with_its_owner() {
        let described = |why: &str| {
            let message = format!(
                "unable to continue with install: CustomResourceDefinition \"w.g\" in namespace \
                 \"\" exists and cannot be imported into the current release: invalid ownership \
                 metadata; {why}"
            );
            in_the_way(&message).unwrap()
        };
        let nobodys = described(
            "label validation error: missing key \"app.kubernetes.io/managed-by\": must be set to \
             \"Helm\"",
        );
        let wanted = "CustomResourceDefinition \"w.g\" already exists and belongs to no release, \
                      so helm does not take it over";
        assert_eq!(nobodys, wanted);
        let anothers = described(
            "annotation validation error: key \"meta.helm.sh/release-name\" must equal \"a\": \
             current value is \"b\"; annotation validation error: key \
             \"meta.helm.sh/release-namespace\" must equal \"c\": current value is \"d\"",
        );
        assert!(anothers.contains("belongs to release b in namespace d"), "{anothers}");
        assert_eq!(in_the_way("no"), None);
    }
}
