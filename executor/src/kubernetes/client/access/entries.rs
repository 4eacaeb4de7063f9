//! Selects the entries of one context of a kubeconfig, and turns them into a client configuration.

use std::collections::BTreeSet;

use kube::config::{Config, Kubeconfig, NamedAuthInfo, NamedCluster, NamedContext};
use switchyard_service::cluster::kubeconfig::{self, LoadError};

use super::{Error, error::unusable_kubeconfig};

/// The entries of a kubeconfig that one context selects.
pub(super) struct Selected<'a> {
    pub(super) context: &'a NamedContext,
    pub(super) cluster: &'a NamedCluster,
    pub(super) user: &'a NamedAuthInfo,
}

pub(super) fn select<'a>(
    kubeconfig: &'a Kubeconfig,
    context: Option<&'a str>,
) -> Result<Selected<'a>, Error> {
    let name = context.or(kubeconfig.current_context.as_deref()).filter(|name| !name.is_empty());
    let name = name.ok_or(Error::NoContext)?;

    let context = kubeconfig.contexts.iter().find(|named| named.name == name);
    let context = context.ok_or_else(|| report_missing("context", name))?;
    let entry = context.context.as_ref().ok_or_else(|| report_missing("context", name))?;
    if entry.cluster.is_empty() {
        return Err(Error::NoCluster(name.to_owned()));
    }

    let cluster = kubeconfig.clusters.iter().find(|named| named.name == entry.cluster);
    let cluster = cluster.ok_or_else(|| report_missing("cluster", &entry.cluster))?;

    let user = entry
        .user
        .as_deref()
        .filter(|user| !user.is_empty())
        .ok_or_else(|| Error::NoUser(name.to_owned()))?;
    let user = kubeconfig
        .auth_infos
        .iter()
        .find(|named| named.name == user)
        .ok_or_else(|| report_missing("user", user))?;

    Ok(Selected { context, cluster, user })
}

fn report_missing(what: &'static str, name: &str) -> Error {
    Error::Missing { what, name: name.to_owned() }
}

pub(super) fn namespace(named: &NamedContext) -> Option<&str> {
    named.context.as_ref()?.namespace.as_deref().filter(|namespace| !namespace.is_empty())
}

/// Returns a kubeconfig with only the entries of one context, and warnings about them.
pub(super) fn minify(
    all: &Kubeconfig,
    context: Option<&str>,
) -> Result<(Kubeconfig, Vec<String>), Error> {
    let Selected { context, cluster, user } = select(all, context)?;
    let minified = Kubeconfig {
        api_version: Some("v1".into()),
        kind: Some("Config".into()),
        current_context: Some(context.name.clone()),
        contexts: vec![context.clone()],
        clusters: vec![cluster.clone()],
        auth_infos: vec![user.clone()],
        ..Kubeconfig::default()
    };

    let used = [("context", &*context.name), ("cluster", &*cluster.name), ("user", &*user.name)];
    Ok((minified, duplicates(all, |what, name| used.contains(&(what, name)))))
}

/// Returns a warning for each name that several entries have, if `matters` accepts it. kubectl
/// refuses such a file.
pub(super) fn duplicates(all: &Kubeconfig, matters: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let contexts = all.contexts.iter().map(|context| ("context", &context.name));
    let clusters = all.clusters.iter().map(|cluster| ("cluster", &cluster.name));
    let users = all.auth_infos.iter().map(|user| ("user", &user.name));

    let mut seen = BTreeSet::new();
    let twice: BTreeSet<_> = contexts
        .chain(clusters)
        .chain(users)
        .filter(|entry| matters(entry.0, entry.1) && !seen.insert(*entry))
        .collect();

    twice.into_iter().map(|(what, name)| describe_duplicate(what, name)).collect()
}

fn describe_duplicate(what: &str, name: &str) -> String {
    let name = switchyard_service::status::capped(name, 256);
    format!(
        "the kubeconfig has more than one {what} `{name}`, and the first is used; remove or \
         rename the others"
    )
}

pub(super) async fn load(kubeconfig: Kubeconfig, context: Option<&str>) -> Result<Config, Error> {
    let context = select(&kubeconfig, context)?.context.name.clone();
    kubeconfig::load(kubeconfig, context).await.map_err(|error| match error {
        LoadError::Kube(error) => unusable_kubeconfig(&error),
        other => Error::Unusable(other.to_string()),
    })
}
