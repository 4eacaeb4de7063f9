//! Who the executor acts as on behalf of a caller
//! (<https://kubernetes.io/docs/reference/access-authn-authz/authentication/#user-impersonation>).
//! Pure.
//!
//! Another cluster, or a certificate, has vouched for the caller. So names that have rights in
//! every cluster, without anybody having granted them there, are not passed on.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use kube::config::AuthInfo;
use switchyard_service::{auth::Identity, status::capped};

/// Prefix of the users and groups that Kubernetes reserves for itself.
const RESERVED: &str = "system:";
const SERVICE_ACCOUNT: &str = "system:serviceaccount:";
/// Namespace whose ServiceAccounts have the roles of the built-in controllers.
const KUBE_SYSTEM: &str = "kube-system";
/// Longest name that is quoted, in bytes.
const MAX_QUOTED: usize = 256;

/// The user that requests are sent as. It has no UID, which RBAC ignores and which would need a
/// further right.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub(crate) struct Impersonation {
    user: String,
    groups: BTreeSet<String>,
    /// The extra fields that narrow a token's rights, such as `scopes.authorization.openshift.io`.
    /// Each key needs a further right, and others may hold credentials, so the rest is left out.
    scopes: BTreeMap<String, Vec<String>>,
}

/// Reason why the executor does not act as a caller.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error(
        "the caller's {what} {name:?} cannot be sent in an HTTP header: it is empty, has a \
         control character, or begins or ends with white space; call with another identity"
    )]
    Unsendable { what: &'static str, name: String },
    #[error(
        "the executor does not act as {0:?}, a name that Kubernetes reserves for its own \
         components; call as a user, or as a ServiceAccount outside {KUBE_SYSTEM}"
    )]
    Reserved(String),
    #[error("the executor acts only as callers, and this run has none; start the run again")]
    NoCaller,
}

impl Impersonation {
    pub(super) fn of(caller: &Identity) -> Result<Self, Error> {
        let user = sendable("name", &caller.name)?;
        if user.starts_with(RESERVED)
            && service_account(&user).is_none_or(|(namespace, _)| namespace == KUBE_SYSTEM)
        {
            return Err(Error::Reserved(capped(&user, MAX_QUOTED)));
        }

        let groups = caller.groups.iter().filter(|group| is_passed_on(group));
        let groups = groups.map(|group| sendable("group", group)).try_collect()?;

        let mut scopes = BTreeMap::new();
        for (key, values) in
            caller.extra.iter().filter(|(key, _)| key.to_ascii_lowercase().contains("scope"))
        {
            let values = values.iter().map(|value| sendable("scope", value)).try_collect()?;
            scopes.insert(sendable("extra field", key)?, values);
        }

        Ok(Self { user, groups, scopes })
    }

    /// Makes `credentials` act as this user. Any earlier impersonation is replaced completely, so
    /// that rights never add up.
    pub(crate) fn apply(&self, credentials: &mut AuthInfo) {
        credentials.impersonate = Some(self.user.clone());
        credentials.impersonate_uid = None;
        credentials.impersonate_groups = Some(self.groups.iter().cloned().collect());
        credentials.impersonate_user_extra = Some(self.scopes.clone().into_iter().collect());
    }

    /// Returns the resources on which the executor needs the verb `impersonate`.
    pub(crate) fn resources(&self) -> String {
        let mut all = vec![match service_account(&self.user) {
            Some((namespace, name)) => {
                format!("serviceaccounts {} in namespace {}", quote(name), quote(namespace))
            }
            None => format!("users {}", quote(&self.user)),
        }];

        if !self.groups.is_empty() {
            let groups = self.groups.iter().map(|group| quote(group)).join(", ");
            all.push(format!("groups {}", capped(&groups, 4 * MAX_QUOTED)));
        }
        all.extend(self.scopes.keys().map(|key| {
            format!("{} of authentication.k8s.io", quote(&format!("userextras/{key}")))
        }));

        all.join(" and on ")
    }
}

fn quote(name: &str) -> String {
    format!("{:?}", capped(name, MAX_QUOTED))
}

/// Returns namespace and name if the user is a ServiceAccount.
fn service_account(user: &str) -> Option<(&str, &str)> {
    user.strip_prefix(SERVICE_ACCOUNT)?.split_once(':')
}

/// Reports whether a group is sent. The API server adds `system:authenticated` by itself.
fn is_passed_on(group: &str) -> bool {
    match group.strip_prefix(RESERVED) {
        Some("serviceaccounts" | "authenticated:oauth") => true,
        Some(rest) => {
            rest.strip_prefix("serviceaccounts:").is_some_and(|namespace| namespace != KUBE_SYSTEM)
        }
        // kubeadm binds its group to `cluster-admin`. A token file gives a user without groups a
        // group with an empty name.
        None => !matches!(group, "kubeadm:cluster-admins" | ""),
    }
}

/// Returns a name if it arrives unchanged through a header and a kubeconfig. HTTP strips white
/// space around a value, YAML has line breaks of its own, and with an empty user the request would
/// be the executor's.
fn sendable(what: &'static str, name: &str) -> Result<String, Error> {
    if name.is_empty() || name.trim() != name || name.contains(is_special) {
        return Err(Error::Unsendable { what, name: capped(name, MAX_QUOTED) });
    }
    Ok(name.to_owned())
}

fn is_special(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(name: &str, groups: &[&str]) -> Result<Impersonation, Error> {
        Impersonation::of(&Identity::new(
            name.into(),
            groups.iter().map(|group| (*group).to_owned()).collect(),
        ))
    }

    #[test]
    fn privileged_names_are_not_passed_on() {
        let kept = ["CN=dev,O=Zürich", "system:serviceaccounts", "system:serviceaccounts:shop"];
        let dropped = [
            "",
            "system:masters",
            "system:nodes",
            "kubeadm:cluster-admins",
            "system:serviceaccounts:kube-system",
        ];
        let sent =
            of("system:serviceaccount:shop:ci", &[&kept[..], &dropped[..]].concat()).unwrap();
        assert_eq!(sent.groups, BTreeSet::from(kept.map(String::from)));
        for name in [
            "system:kube-controller-manager",
            "system:node:a",
            "system:serviceaccount:kube-system:a",
        ] {
            assert_eq!(of(name, &[]), Err(Error::Reserved(name.into())));
        }
    }

    #[test]
    fn name_that_would_arrive_as_another_is_refused() {
        assert!(matches!(of("", &[]), Err(Error::Unsendable { .. })));
        for name in [
            " system:masters",
            "a ",
            "a\r\nImpersonate-Group: system:masters",
            "a\u{85}b",
            "a\u{2028}b",
        ] {
            for refused in [of(name, &[]), of("a", &[name])] {
                assert!(matches!(refused, Err(Error::Unsendable { .. })), "{name:?}");
                assert!(!refused.unwrap_err().to_string().contains(char::is_control));
            }
        }
    }

    #[test]
    fn caller_replaces_whom_a_context_acts_as_and_keeps_its_scopes() {
        let mut caller = Identity::new("a".into(), Vec::new());
        caller.extra.insert("scopes.authorization.openshift.io".into(), vec!["user:info".into()]);
        caller.extra.insert("authentication.kubernetes.io/pod-name".into(), vec!["p".into()]);
        let context = r#"{"as": "b", "as-uid": "1", "as-groups": ["system:masters"],
            "as-user-extra": {"k": ["v"]}}"#;
        let mut credentials: AuthInfo = serde_json::from_str(context).unwrap();
        Impersonation::of(&caller).unwrap().apply(&mut credentials);
        let scopes = serde_json::json!({"scopes.authorization.openshift.io": ["user:info"]});
        let wanted = serde_json::json!({"as": "a", "as-groups": [], "as-user-extra": scopes});
        assert_eq!(serde_json::to_value(credentials).unwrap(), wanted);
    }
}
