//! Kubeconfigs in requests, which are only data. Any field, even of an unused entry, that would
//! make the executor run a program, read one of its own files, use a proxy or impersonate somebody
//! is refused, and the error names it.

use kube::config::Kubeconfig;
use serde_json::Value;
use serde_saphyr::options::DuplicateKeyPolicy;
use switchyard_service::{cluster::kubeconfig, file};

use super::{Error, MAX_KUBECONFIG};

/// Maximum number of YAML events that aliases may add to a kubeconfig. Normal files have no
/// aliases; a YAML bomb of 880 bytes would take 86 MB.
const MAX_REPLAYED: usize = 10_000;

/// Keys that a user entry in a request must not have, and their effects.
pub(super) const USER_KEYS: [(&str, &str); 9] = [
    ("exec", "runs a program"),
    ("auth-provider", "runs a login flow"),
    ("tokenFile", "reads a file of the executor"),
    ("client-certificate", "reads a file of the executor"),
    ("client-key", "reads a file of the executor"),
    ("as", "impersonates another user"),
    ("as-uid", "impersonates another user"),
    ("as-groups", "impersonates another group"),
    ("as-user-extra", "impersonates another user"),
];

/// Keys that a cluster entry in a request must not have, and their effects.
pub(super) const CLUSTER_KEYS: [(&str, &str); 3] = [
    ("certificate-authority", "reads a file of the executor"),
    ("proxy-url", "sends the traffic through a proxy"),
    ("insecure-skip-tls-verify", "accepts any server"),
];

/// Parses a kubeconfig from a request, and refuses it if it holds more than data.
pub(super) fn parse(text: &str) -> Result<Kubeconfig, Error> {
    if text.trim().is_empty() {
        return Err(Error::Empty);
    }
    if text.len() > MAX_KUBECONFIG {
        return Err(Error::TooLarge(text.len()));
    }

    // Snippets would quote lines of the file, which may hold keys and tokens.
    let options = serde_saphyr::options! {
        with_snippet: false,
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: MAX_REPLAYED },
    };
    let mut documents: Vec<Value> = file::documents(text, options)
        .map_err(|error| Error::Unreadable(file::unparsed(&error)))?;
    let value = documents.pop().ok_or(Error::Empty)?;
    if !documents.is_empty() {
        return Err(Error::Unreadable("it has several YAML documents".into()));
    }

    for (list, what, keys) in
        [("users", "user", USER_KEYS.as_slice()), ("clusters", "cluster", CLUSTER_KEYS.as_slice())]
    {
        for named in value[list].as_array().into_iter().flatten() {
            for &(key, does) in keys {
                let set = &named[what][key];
                let harmless = set.is_null() || *set == Value::Bool(false) || *set == "";
                if !harmless {
                    let name = named["name"].as_str().unwrap_or_default().to_owned();
                    return Err(Error::NotData { what, name, key, does });
                }
            }
        }
    }

    kubeconfig::of_value(value)
        .ok_or_else(|| Error::Unreadable("a field has the wrong type".into()))
}
