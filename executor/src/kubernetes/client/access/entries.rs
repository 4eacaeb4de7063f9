//! Selects the entries of one context of a kubeconfig, and turns them into a client configuration.

use kube::config::{Config, Kubeconfig, NamedAuthInfo, NamedCluster, NamedContext};
use switchyard_service::cluster::kubeconfig::{self, LoadError};

use super::{Error, error::unusable_kubeconfig};

/// The entries of a kubeconfig that one context selects.
pub(super) struct Selected<'a> {
    context: &'a NamedContext,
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

/// Returns a kubeconfig with only the entries of one context.
pub(super) fn minify(all: &Kubeconfig, context: Option<&str>) -> Result<Kubeconfig, Error> {
    let Selected { context, cluster, user } = select(all, context)?;
    refuse_twins("context", &all.contexts, context, |entry| &entry.name)?;
    refuse_twins("cluster", &all.clusters, cluster, |entry| &entry.name)?;
    refuse_twins("user", &all.auth_infos, user, |entry| &entry.name)?;

    Ok(Kubeconfig {
        api_version: Some("v1".into()),
        kind: Some("Config".into()),
        current_context: Some(context.name.clone()),
        contexts: vec![context.clone()],
        clusters: vec![cluster.clone()],
        auth_infos: vec![user.clone()],
        ..Kubeconfig::default()
    })
}

/// Fails if a different entry has the name of the selected one, since either could be meant.
fn refuse_twins<T: serde::Serialize>(
    what: &'static str,
    entries: &[T],
    selected: &T,
    name: impl Fn(&T) -> &String,
) -> Result<(), Error> {
    let content = |entry: &T| serde_json::to_value(entry).ok();
    let mut twins = entries.iter().filter(|entry| name(entry) == name(selected)).skip(1);

    if twins.any(|twin| content(twin) != content(selected)) {
        return Err(Error::Ambiguous { what, name: name(selected).clone() });
    }
    Ok(())
}

pub(super) async fn load(kubeconfig: Kubeconfig, context: Option<&str>) -> Result<Config, Error> {
    let context = select(&kubeconfig, context)?.context.name.clone();
    kubeconfig::load(kubeconfig, context).await.map_err(|error| match error {
        LoadError::Kube(error) => unusable_kubeconfig(&error),
        other => Error::Unusable(other.to_string()),
    })
}
