//! Annotations and labels that ask to keep an object, each with the meaning that its own tool
//! documents.

/// Keys and values that keep an object whatever would delete it.
const ALWAYS: [(&str, &str); 4] = [
    ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
    ("cli-utils.sigs.k8s.io/on-remove", "keep"),
    ("client.lifecycle.config.k8s.io/deletion", "detach"),
    ("kapp.k14s.io/delete-strategy", "orphan"),
];
const OURS: &str = "switchyard.dev/keep";
/// `helm uninstall` leaves an object that has this annotation, whatever its value.
const HELM_POLICY: &str = "helm.sh/resource-policy";
const ARGO_CD: &str = "argocd.argoproj.io/sync-options";

/// The reasons to delete an object. An undeploy can have both, if the design no longer contains the
/// object.
#[derive(Clone, Copy)]
pub(crate) struct DeletionTrigger {
    /// The wanted version of the design does not have the object, as in a prune or a rollback.
    pub(crate) is_dropped: bool,
    /// The design is undeployed.
    pub(crate) undeploys: bool,
}

/// Returns the first of these annotations and labels that asks to keep the object, as `key: value`.
pub(crate) fn requested<'a>(
    mut entries: impl Iterator<Item = (&'a str, &'a str)>,
    trigger: DeletionTrigger,
) -> Option<String> {
    entries.find_map(|(key, value)| {
        let matched = match key {
            // Whoever writes `yes` or `ture` does not want the object deleted.
            OURS => return (!is_value(value, "false")).then(|| OURS.to_owned()),
            HELM_POLICY if is_value(value, "keep") => "keep",
            HELM_POLICY => return Some(HELM_POLICY.to_owned()),
            ARGO_CD => {
                // Nobody can confirm here, so an object that needs a confirmation stays.
                let of_prune: &[&str] =
                    if trigger.is_dropped { &["Prune=false", "Prune=confirm"] } else { &[] };
                let of_undeploy: &[&str] =
                    if trigger.undeploys { &["Delete=false", "Delete=confirm"] } else { &[] };
                of_prune
                    .iter()
                    .chain(of_undeploy)
                    .find(|wanted| value.split(',').any(|option| is_value(option, wanted)))?
            }
            _ => {
                ALWAYS
                    .iter()
                    .find(|(keep_key, wanted)| *keep_key == key && is_value(value, wanted))?
                    .1
            }
        };
        Some(format!("{key}: {matched}"))
    })
}

/// Compares a value without regard to case and surrounding whitespace.
fn is_value(value: &str, wanted: &str) -> bool {
    value.trim().eq_ignore_ascii_case(wanted)
}
