//! Turns credentials into a checked client configuration. All access to clusters goes through this
//! module.
//!
//! There are no fallbacks: anything broken or missing is an error and never selects another
//! cluster.

mod entries;
mod error;
mod expiry;
mod export;
mod impersonate;
mod own;
mod request;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, path::Path, sync::Arc, time::SystemTime};

use kube::config::{AuthInfo, Config, ExecAuthCluster, Kubeconfig};
use parking_lot::Mutex;
use secrecy::ExposeSecret;
use sha2::{Digest, Sha256};
use switchyard_service::{
    auth::Identity,
    cluster::{proxy::Proxy, token},
    digest,
};

pub(crate) use self::error::{Error, unusable};
use self::{
    entries::{Selected, load, minify, namespace, select},
    error::{not_in_cluster, unusable_kubeconfig},
    impersonate::Impersonation,
    own::ExecutorKubeconfig,
    request::parse,
};
use super::{
    connector::Connector,
    discovery::Asker,
    plugin::{self, Plugin},
};
use crate::{
    clients::addresses::Reach,
    mask::{OfCluster, Secrets},
};

/// Maximum size of a kubeconfig in a request, in bytes.
const MAX_KUBECONFIG: usize = 1024 * 1024;

/// Source of the access to a cluster of the plan.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
pub(crate) enum AccessSource {
    /// A kubeconfig from the request.
    #[debug("Kubeconfig([redacted])")]
    Kubeconfig(String),
    /// A context of the executor's own kubeconfig, named in the request.
    Context(String),
    /// The request gives no access. The cluster's name is a context of the executor's own
    /// kubeconfig, or `in-cluster`.
    Name,
}

impl AccessSource {
    /// Returns the API server that the request has chosen for the cluster with this name: the URL
    /// in its kubeconfig, or another context. Returns `None` if the name alone decides. The URL is
    /// empty if the kubeconfig cannot be read.
    pub(crate) fn chosen_server(&self, name: &str) -> Option<String> {
        let url_in = |text| {
            let kubeconfig = parse(text).ok()?;
            select(&kubeconfig, None).ok()?.cluster.cluster.as_ref()?.server.clone()
        };
        match self {
            Self::Kubeconfig(text) => Some(url_in(text).unwrap_or_default()),
            Self::Context(context) if context != name => Some(context.clone()),
            Self::Context(_) | Self::Name => None,
        }
    }

    /// Returns when the token in the request's kubeconfig expires, if the token says so.
    pub(crate) fn token_expiry(&self) -> Option<SystemTime> {
        let Self::Kubeconfig(text) = self else { return None };
        let kubeconfig = parse(text).ok()?;
        let user = select(&kubeconfig, None).ok()?.user.auth_info.as_ref()?;
        expiry::of_token(user.token.as_ref()?.expose_secret())
    }
}

/// Recipient of a kubeconfig.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KubeconfigRecipient {
    /// Runs elsewhere, so the kubeconfig must not refer to files.
    Adapter,
    /// Runs on this machine, for one short call.
    Helm,
}

/// The name of the cluster that the executor runs in.
const IN_CLUSTER: &str = "in-cluster";

/// The executor's own access to clusters, and its policy for kubeconfigs in requests.
#[derive(Default)]
pub(crate) struct Access {
    own: Option<ExecutorKubeconfig>,
    deny_request_kubeconfigs: bool,
    /// Addresses that kubeconfigs in requests may use.
    reach: Reach,
    user: plugin::PluginUser,
    /// Exec plugins by context.
    plugins: Mutex<BTreeMap<String, Arc<Plugin>>>,
    /// Replaces the network for all clusters.
    connector: Option<Connector>,
}

/// The address of one cluster, and the credentials for it.
#[derive(Clone)]
pub(crate) struct ClusterConfig {
    pub(crate) config: Config,
    /// Exec plugin that issues the credentials, if they are not in the configuration.
    pub(crate) plugin: Option<Arc<Plugin>>,
    /// Addresses that may be connected to.
    pub(crate) reach: Reach,
    /// Credentials, to redact them.
    credentials: Secrets,
    /// Context of the executor's own kubeconfig; `None` for a kubeconfig in a request, where names
    /// are arbitrary.
    pub(crate) known_as: Option<String>,
    /// Who all requests but those for Leases act as; `None` if the credentials act for themselves.
    pub(super) caller: Option<Impersonation>,
    /// Proxy to connect through. A kubeconfig in a request never has one.
    pub(super) proxy: Option<Proxy>,
    /// Replaces the network, with its proxy and TLS.
    pub(super) connector: Option<Connector>,
    /// The context with its cluster and its user, without an exec plugin.
    entries: Box<Kubeconfig>,
}

impl ClusterConfig {
    fn new(config: Config, plugin: Option<Arc<Plugin>>, entries: Kubeconfig) -> Self {
        let AuthInfo { password, token, client_key_data, .. } = &config.auth_info;
        let credentials = [password, token, client_key_data].into_iter().flatten();
        let credentials = Secrets::of_values(credentials.map(|secret| secret.expose_secret()));
        let entries = Box::new(entries);
        Self {
            config,
            plugin,
            reach: Reach::All,
            credentials,
            known_as: None,
            caller: None,
            proxy: None,
            connector: None,
            entries,
        }
    }

    /// Returns a digest that differs if the server, the credentials or the impersonated caller do.
    pub(super) fn digest(&self) -> digest::Digest {
        let Self { known_as, entries, config, caller, .. } = self;
        digest::of([serde_json::json!([known_as, entries, config.auth_info, caller]).to_string()])
    }

    /// Returns the secrets to redact before a design is known.
    pub(super) fn secrets(&self) -> OfCluster {
        OfCluster { credentials: self.credentials.clone(), design: Arc::default() }
    }

    /// Makes the executor's own credentials act as `caller`, and refuses them to a run without a
    /// caller. A kubeconfig in a request already holds the caller's own credentials.
    pub(crate) fn act_as(&mut self, caller: Option<&Identity>) -> Result<(), Error> {
        if self.known_as.is_some() {
            self.caller = Some(Impersonation::of(caller.ok_or(impersonate::Error::NoCaller)?)?);
        }
        Ok(())
    }
}

impl Access {
    /// Reads the executor's own kubeconfig, if it has one.
    pub(crate) fn new(
        path: Option<&Path>,
        deny_request_kubeconfigs: bool,
        reach: Reach,
    ) -> Result<Self, Error> {
        let own = path.map(ExecutorKubeconfig::read).transpose()?.inspect(ExecutorKubeconfig::warn);
        Ok(Self { own, deny_request_kubeconfigs, reach, ..Self::default() })
    }

    /// Reads the kubeconfig of the user who runs this process. As for kubectl, it is empty if none
    /// of its files exists.
    pub(crate) fn of_user(path: Option<&Path>, user: plugin::PluginUser) -> Result<Self, Error> {
        let path = path
            .filter(|path| path.exists() || std::env::split_paths(path).any(|file| file.exists()));
        Ok(Self {
            user,
            own: path.map(ExecutorKubeconfig::read).transpose()?,
            reach: Reach::All,
            ..Self::default()
        })
    }

    /// Reaches all clusters through `connector`, if there is one, instead of the network.
    pub(crate) fn with_connector(self, connector: Option<Connector>) -> Self {
        Self { connector, ..self }
    }

    /// Reports whether the kubeconfig is that of the person or job that runs this process.
    pub(crate) fn is_of_a_user(&self) -> bool {
        self.user != plugin::PluginUser::Remote
    }

    /// Returns the `current-context` of the executor's own kubeconfig.
    pub(crate) fn current_context(&self) -> Option<String> {
        self.own_kubeconfig()?.current_context.clone()
    }

    /// Returns the namespace that a context of the executor's own kubeconfig sets.
    pub(crate) fn namespace_of(&self, context: &str) -> Option<String> {
        let kubeconfig = self.own_kubeconfig()?;
        namespace(kubeconfig.contexts.iter().find(|named| named.name == context)?)
            .map(str::to_owned)
    }

    /// Returns the namespace of a context if its user would expect objects there instead of in
    /// `default`. A program that embeds the executor chooses the namespace itself.
    pub(crate) fn ignored_namespace<'a>(
        &self,
        cluster_config: &'a ClusterConfig,
    ) -> Option<&'a str> {
        namespace(cluster_config.entries.contexts.first()?)
            .filter(|name| *name != "default" && !self.is_of_a_user())
    }

    fn own_kubeconfig(&self) -> Option<Arc<Kubeconfig>> {
        self.own.as_ref().map(ExecutorKubeconfig::last)
    }

    fn refresh(&self) {
        if let Some(kubeconfig) = &self.own {
            kubeconfig.refresh(self.is_of_a_user());
        }
    }

    /// Returns the access to the cluster that has this name in the plan.
    pub(crate) async fn cluster_config(
        &self,
        name: &str,
        source: &AccessSource,
    ) -> Result<ClusterConfig, Error> {
        let known_as = match source {
            AccessSource::Kubeconfig(_) => None,
            AccessSource::Context(context) => Some(context.clone()),
            AccessSource::Name => Some(name.to_owned()),
        };
        if known_as.is_some() {
            self.refresh();
        }

        let connector = self.connector.clone();
        Ok(ClusterConfig { known_as, connector, ..self.way_of(name, source).await? })
    }

    /// Returns the URL of a cluster's API server. It neither logs in nor sends a request.
    pub(crate) async fn url(&self, name: &str, source: &AccessSource) -> Result<http::Uri, Error> {
        let context = if let AccessSource::Context(context) = source { context } else { name };
        let kubeconfig = match &self.own {
            Some(kubeconfig)
                if !matches!(source, AccessSource::Kubeconfig(_)) && self.has_context(context) =>
            {
                kubeconfig
            }
            _ => return Ok(self.cluster_config(name, source).await?.config.cluster_url),
        };

        self.refresh();
        let mut entries = minify(&kubeconfig.last(), Some(context))?;
        entries.auth_infos.iter_mut().for_each(|user| user.auth_info = Some(AuthInfo::default()));
        Ok(load(entries, Some(context)).await?.cluster_url)
    }

    async fn way_of(&self, name: &str, source: &AccessSource) -> Result<ClusterConfig, Error> {
        match source {
            AccessSource::Kubeconfig(_) if self.deny_request_kubeconfigs => Err(Error::Denied),
            AccessSource::Kubeconfig(text) => {
                let entries = minify(&parse(text)?, None)?;
                Ok(ClusterConfig {
                    reach: self.reach,
                    ..ClusterConfig::new(load(entries.clone(), None).await?, None, entries)
                })
            }
            AccessSource::Context(context) => {
                self.own(context, || format!("context `{context}` was requested")).await
            }
            AccessSource::Name if name == IN_CLUSTER && !self.has_context(name) => {
                Ok(ClusterConfig::new(
                    Config::incluster().map_err(|error| not_in_cluster(&error))?,
                    None,
                    in_cluster()?,
                ))
            }
            AccessSource::Name => {
                self.own(name, || format!("no access to `{name}` was sent")).await
            }
        }
    }

    /// Returns a digest that identifies the access to a cluster, and who uses it.
    pub(crate) fn asker(
        name: &str,
        source: &AccessSource,
        cluster_config: &ClusterConfig,
        caller: Option<&Identity>,
    ) -> Asker {
        let (how, what) = match source {
            AccessSource::Kubeconfig(text) => ("kubeconfig", text.as_str()),
            AccessSource::Context(context) => ("context", context.as_str()),
            AccessSource::Name => ("name", name),
        };
        let who = serde_json::json!([caller.map(|caller| &caller.name), cluster_config.caller])
            .to_string();

        // A context may lead elsewhere once its file has changed.
        let parts =
            [how, what, &who, &cluster_config.config.cluster_url.to_string()].map(Sha256::digest);
        parts.iter().fold(Sha256::new(), |digest, part| digest.chain_update(part)).finalize().into()
    }

    /// Returns the problems of the executor's own contexts that can be found without a request: one
    /// message each.
    pub(crate) fn problems(&self) -> Vec<String> {
        let Some(kubeconfig) = &self.own_kubeconfig() else {
            return Vec::new();
        };
        let problems = kubeconfig.contexts.iter().filter_map(|context| {
            let problem = find_problem(kubeconfig, &context.name)?;
            Some(format!("context `{}`: {problem}", context.name))
        });
        problems.collect()
    }

    /// Reports whether a context of the executor's own kubeconfig gets its credentials from an exec
    /// plugin.
    pub(crate) fn has_plugin(&self, context: &str) -> bool {
        let kubeconfig = self.own_kubeconfig();
        let user = kubeconfig
            .as_ref()
            .and_then(|kubeconfig| select(kubeconfig, Some(context)).ok()?.user.auth_info.as_ref());
        user.is_some_and(|user| user.exec.is_some())
    }

    fn has_context(&self, name: &str) -> bool {
        self.own_kubeconfig().is_some_and(|kubeconfig| {
            kubeconfig.contexts.iter().any(|context| context.name == name)
        })
    }

    /// Returns the sorted names of the contexts in the executor's own kubeconfig, or `in-cluster`
    /// if it has none and runs in a pod.
    pub(crate) fn contexts(&self) -> Vec<String> {
        let names = self.own_contexts();
        if names.is_empty() && in_cluster().is_ok() { vec![IN_CLUSTER.into()] } else { names }
    }

    /// Returns the clusters on which deployments may be found: [`Self::contexts`] and, for a
    /// server, the cluster that it runs in, which its pod has the right to read. The pod of a CI
    /// job, which has a kubeconfig for other clusters, rarely has that right.
    pub(crate) fn clusters_to_list(&self) -> Vec<String> {
        let mut names = self.contexts();
        if !self.is_of_a_user()
            && !names.iter().any(|name| name == IN_CLUSTER)
            && in_cluster().is_ok()
        {
            names.push(IN_CLUSTER.into());
        }
        names
    }

    fn own_contexts(&self) -> Vec<String> {
        self.refresh();
        let mut names = self.own_kubeconfig().as_deref().map(context_names).unwrap_or_default();
        names.sort_unstable();
        names
    }

    /// Reports whether kubeconfigs in requests are accepted.
    pub(crate) fn takes_kubeconfigs(&self) -> bool {
        !self.deny_request_kubeconfigs
    }

    async fn own(
        &self,
        context: &str,
        asked: impl FnOnce() -> String,
    ) -> Result<ClusterConfig, Error> {
        match &self.own_kubeconfig() {
            Some(kubeconfig) if self.has_context(context) => {
                let entries = minify(kubeconfig, Some(context))?;
                let cluster_config = self.with_plugin(entries, context).await?;
                let proxy_url = cluster_config
                    .entries
                    .clusters
                    .iter()
                    .find_map(|entry| entry.cluster.as_ref()?.proxy_url.as_deref());
                let proxy = Proxy::of(&cluster_config.config.cluster_url, proxy_url)
                    .map_err(|error| Error::Unusable(error.to_string()))?;
                Ok(ClusterConfig { proxy, ..cluster_config })
            }
            kubeconfig if self.is_of_a_user() => {
                let names = kubeconfig.as_deref().map(context_names).unwrap_or_default();
                let known = if names.is_empty() {
                    "it is empty or has no contexts".into()
                } else {
                    format!("it has {}", names.join(", "))
                };
                Err(Error::NotInKubeconfig { context: context.into(), known })
            }
            kubeconfig => {
                let known = match kubeconfig.as_deref().map(context_names) {
                    Some(names) if names.is_empty() => {
                        "a kubeconfig that is empty or has no contexts".into()
                    }
                    Some(names) => format!("the contexts {}", names.join(", ")),
                    None => "no kubeconfig of its own".into(),
                };
                Err(Error::UnknownContext { asked: asked(), known })
            }
        }
    }

    /// Returns the access of a context of the executor's own kubeconfig, with credentials from its
    /// exec plugin if it has one.
    async fn with_plugin(
        &self,
        mut kubeconfig: Kubeconfig,
        context: &str,
    ) -> Result<ClusterConfig, Error> {
        let of_user =
            select(&kubeconfig, Some(context))?.user.auth_info.clone().unwrap_or_default();

        // Neither kube nor a recipient of the kubeconfig may run the plugin.
        for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
            user.exec = None;
        }
        let entries = kubeconfig.clone();

        // For auth providers other than `oidc`, kube would run a program on a thread of the
        // runtime.
        if let Some(provider) =
            of_user.auth_provider.as_ref().filter(|provider| provider.name != "oidc")
        {
            let name = &provider.name;
            let text = format!(
                "auth-provider `{name}` was removed in Kubernetes 1.26; use its exec plugin"
            );
            return Err(Error::Unusable(text));
        }

        let has_credentials =
            of_user.token.is_some() || of_user.token_file.is_some() || of_user.username.is_some();
        let without_plugin = load(kubeconfig.clone(), Some(context)).await?;
        // No credentials are sent without TLS, so the plugin has nothing to do then.
        let needs_plugin = !has_credentials && token::is_encrypted(&without_plugin);
        let (true, Some(exec)) = (needs_plugin, of_user.exec) else {
            return Ok(ClusterConfig::new(without_plugin, None, entries));
        };

        let info = select(&kubeconfig, Some(context))?
            .cluster
            .cluster
            .as_ref()
            .map(ExecAuthCluster::try_from)
            .transpose();
        let info = info.map_err(|error| unusable_kubeconfig(&error))?;
        let plugin = self.plugin(context, Plugin::new(exec, info, self.user));
        let credential = plugin.credential().await?;

        for entry in &mut kubeconfig.auth_infos {
            credential.fill(entry.auth_info.get_or_insert_default());
        }
        let mut config = load(kubeconfig, Some(context)).await?;
        // The plugin adds the current token to each request.
        config.auth_info.token = None;
        Ok(ClusterConfig::new(config, Some(plugin), entries))
    }

    /// Returns the plugin that the context already has, with its credential, unless the kubeconfig
    /// now describes another plugin.
    fn plugin(&self, context: &str, new: Plugin) -> Arc<Plugin> {
        let mut plugins = self.plugins.lock();
        if plugins.get(context).is_some_and(|cached| !cached.is_like(&new)) {
            plugins.remove(context);
        }
        plugins.entry(context.to_owned()).or_insert_with(|| Arc::new(new)).clone()
    }
}

fn context_names(kubeconfig: &Kubeconfig) -> Vec<String> {
    kubeconfig.contexts.iter().map(|context| context.name.clone()).collect()
}

/// Returns the first problem of a context: a missing entry, or a file that cannot be read.
fn find_problem(kubeconfig: &Kubeconfig, context: &str) -> Option<String> {
    let Selected { cluster, user, .. } = match select(kubeconfig, Some(context)) {
        Ok(selected) => selected,
        Err(error) => return Some(error.to_string()),
    };

    let of_cluster = cluster.cluster.as_ref()?;
    let of_user = user.auth_info.as_ref()?;
    let files = [
        ("certificate-authority", &of_cluster.certificate_authority),
        ("client-certificate", &of_user.client_certificate),
        ("client-key", &of_user.client_key),
        ("tokenFile", &of_user.token_file),
    ];
    files.into_iter().find_map(|(field, file)| {
        let error = std::fs::File::open(file.as_ref()?).err()?;
        Some(format!("the file of `{field}` cannot be read ({})", error.kind()))
    })
}

/// Returns a kubeconfig of the cluster that the executor runs in. It refers to the token file,
/// since the token is short-lived.
fn in_cluster() -> Result<Kubeconfig, Error> {
    /// Directory in a pod with the token and the CA certificate of its service account.
    const FOLDER: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

    let config = Config::incluster().map_err(|error| not_in_cluster(&error))?;
    let entry = serde_json::json!({
        "current-context": "in-cluster",
        "contexts": [{
            "name": "in-cluster",
            "context": {"cluster": "in-cluster", "user": "in-cluster"},
        }],
        "clusters": [{
            "name": "in-cluster",
            "cluster": {
                "server": config.cluster_url.to_string(),
                "certificate-authority": format!("{FOLDER}/ca.crt"),
            },
        }],
        "users": [{"name": "in-cluster", "user": {"tokenFile": format!("{FOLDER}/token")}}],
    });
    serde_json::from_value(entry).map_err(|_| Error::Unusable("it cannot be serialized".into()))
}
