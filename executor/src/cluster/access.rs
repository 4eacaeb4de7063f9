//! Turns credentials into a checked client configuration. All access to clusters goes through this module.
//!
//! A kubeconfig in a request is only data (cases 92, 141, 142). Any field, even of an unused entry, that would make the executor
//! run a program, read one of its own files, use a proxy or impersonate somebody is refused, and the error names it. There are no
//! fallbacks: anything broken or missing is an error and never selects another cluster (case 96).

mod export;
pub(crate) mod impersonate;
mod own;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::{Arc, Mutex},
};

use kube::config::{
    AuthInfo, Config, ExecAuthCluster, KubeConfigOptions, Kubeconfig, KubeconfigError, NamedAuthInfo, NamedCluster,
    NamedContext,
};
use secrecy::{ExposeSecret, SecretString};
use serde_json::Value;
use sha2::{Digest, Sha256};
use switchyard_service::auth::Identity;

use self::{impersonate::Impersonation, own::Own};
use super::{
    discovery::Asker,
    plugin::{self, Plugin},
    proxy::Proxy,
};
use crate::{addresses::Reach, mask::Secrets};

/// Maximum size of a kubeconfig, in bytes.
const MAX_KUBECONFIG: usize = 1024 * 1024;
/// Maximum number of YAML events that aliases may add to a kubeconfig. Normal files have no aliases; a YAML bomb of 880 bytes
/// would take 86 MB.
const MAX_REPLAYED: usize = 10_000;

/// Keys that a user entry in a request must not have, and their effects.
const USER_KEYS: [(&str, &str); 9] = [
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
const CLUSTER_KEYS: [(&str, &str); 3] = [
    ("certificate-authority", "reads a file of the executor"),
    ("proxy-url", "sends the traffic through a proxy"),
    ("insecure-skip-tls-verify", "accepts any server"),
];

/// Source of the access to a cluster of the plan.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// A kubeconfig from the request.
    Kubeconfig(String),
    /// A context of the executor's own kubeconfig, named in the request.
    Context(String),
    /// The request gives no access. The cluster's name is a context of the executor's own kubeconfig, or `in-cluster`.
    Name,
}

/// Recipient of a kubeconfig.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    /// Runs elsewhere, so the kubeconfig must not refer to files.
    Adapter,
    /// Runs on this machine, for one short call.
    Helm,
}

/// Reason why there is no configuration. The text never quotes secret values of a kubeconfig.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the kubeconfig is empty")]
    Empty,
    #[error("the kubeconfig has {0} bytes; at most {MAX_KUBECONFIG} are allowed")]
    TooLarge(usize),
    #[error("the kubeconfig cannot be read: {0}")]
    Unreadable(String),
    #[error(
        "{what} `{name}` of the kubeconfig sets `{key}`, which {does}; a kubeconfig in a request must hold plain data only"
    )]
    NotData { what: &'static str, name: String, key: &'static str, does: &'static str },
    #[error("the kubeconfig names no current-context")]
    NoContext,
    #[error("context `{0}` of the kubeconfig names no user")]
    NoUser(String),
    #[error("the kubeconfig has no {what} `{name}`")]
    Missing { what: &'static str, name: String },
    #[error("the kubeconfig cannot be used: {0}")]
    Unusable(String),
    #[error("kubeconfigs in requests are refused by this executor; name one of its own contexts instead")]
    Denied,
    #[error("{asked}, and the executor has {known}; send a kubeconfig or name a context that exists")]
    UnknownContext { asked: String, known: String },
    #[error("the executor does not run in a cluster: {0}")]
    NotInCluster(&'static str),
    #[error("cannot get its credentials: {0}")]
    Plugin(#[from] plugin::Error),
    #[error(transparent)]
    Impersonation(#[from] impersonate::Error),
}

/// Returns why a kubeconfig cannot be used. kube's own texts quote paths, URLs and file contents.
fn unusable_kubeconfig(error: &KubeconfigError) -> Error {
    let text = match error {
        KubeconfigError::MissingClusterUrl => "its cluster has no server",
        KubeconfigError::ParseClusterUrl(_) => "its cluster's server is not a URL",
        KubeconfigError::ParseProxyUrl(_) => "its proxy-url is not a URL",
        KubeconfigError::LoadCertificateAuthority(_) => {
            "the file of `certificate-authority` cannot be read, or `certificate-authority-data` is not base64"
        }
        KubeconfigError::LoadClientCertificate(_) => {
            "the file of `client-certificate` cannot be read, or `client-certificate-data` is not base64"
        }
        KubeconfigError::LoadClientKey(_) => {
            "the file of `client-key` cannot be read, or `client-key-data` is not base64"
        }
        KubeconfigError::ParseCertificates(_) => "its certificate authority is not a certificate in PEM form",
        _ => "it cannot be read",
    };
    Error::Unusable(text.into())
}

/// Returns why there is no in-cluster configuration.
fn not_in_cluster(error: &kube::config::InClusterError) -> Error {
    use kube::config::InClusterError as In;
    Error::NotInCluster(match error {
        In::ReadEnvironmentVariable(_) => "KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set",
        In::ReadDefaultNamespace(_) | In::ReadCertificateBundle(_) => "the files of its service account cannot be read",
        _ => "the configuration of its pod cannot be used",
    })
}

/// Returns why no client can be created with the credentials. kube's own texts quote files, headers, and the input and output of
/// programs (case 231).
pub(crate) fn unusable(error: &kube::Error) -> &'static str {
    use kube::client::AuthError;
    match error {
        kube::Error::Auth(AuthError::ReadTokenFile(..)) => "the token file cannot be read",
        kube::Error::Auth(AuthError::InvalidBearerToken(_) | AuthError::InvalidBasicAuth(_)) => {
            "a token, user name or password has characters that are not allowed in an HTTP header"
        }
        kube::Error::Auth(_) => "their type is not supported",
        kube::Error::RustlsTls(_) => "a certificate or key is not in PEM form, or the two do not match",
        _ => "no client can be created with them",
    }
}

/// The executor's own access to clusters, and its policy for kubeconfigs in requests.
#[derive(Default)]
pub(crate) struct Access {
    own: Option<Own>,
    deny_request_kubeconfigs: bool,
    /// Addresses that kubeconfigs in requests may use.
    reach: Reach,
    user: plugin::User,
    /// Exec plugins by context.
    plugins: Mutex<BTreeMap<String, Arc<Plugin>>>,
}

/// Access to one cluster.
pub(crate) struct Way {
    pub(crate) config: Config,
    /// Exec plugin that issues the credentials, if they are not in the configuration.
    pub(crate) plugin: Option<Arc<Plugin>>,
    /// Addresses that may be connected to.
    pub(crate) reach: Reach,
    /// Credentials, to redact them.
    pub(crate) credentials: Secrets,
    /// Context of the executor's own kubeconfig; `None` for a kubeconfig in a request, where names are arbitrary.
    pub(crate) known_as: Option<String>,
    /// Who all requests but those for Leases act as; `None` if the credentials act for themselves.
    pub(super) caller: Option<Impersonation>,
    /// Proxy to connect through. A kubeconfig in a request never has one.
    pub(super) proxy: Option<Proxy>,
    /// The context with its cluster and its user, without an exec plugin.
    entries: Box<Kubeconfig>,
    /// What is ambiguous about these entries in their kubeconfig.
    pub(crate) warnings: Vec<String>,
}

impl Way {
    fn new(config: Config, plugin: Option<Arc<Plugin>>, entries: Kubeconfig) -> Self {
        let AuthInfo { password, token, client_key_data, .. } = &config.auth_info;
        let credentials = [password, token, client_key_data].into_iter().flatten();
        let credentials = Secrets::of_values(credentials.map(|secret| secret.expose_secret()));
        let (entries, warnings) = (Box::new(entries), Vec::new());
        let (known_as, caller, proxy) = (None, None, None);
        Self { config, plugin, reach: Reach::All, credentials, known_as, caller, proxy, entries, warnings }
    }

    /// Makes the executor's own credentials act as `caller`, and refuses them to a run without one. A kubeconfig in a request is
    /// the caller's own already.
    pub(crate) fn act_as(&mut self, caller: Option<&Identity>) -> Result<(), Error> {
        if self.known_as.is_some() {
            self.caller = Some(Impersonation::of(caller.ok_or(impersonate::Error::NoCaller)?)?);
        }
        Ok(())
    }
}

impl Access {
    /// Reads the executor's own kubeconfig, if it has one.
    pub(crate) fn new(own: Option<&Path>, deny_request_kubeconfigs: bool, reach: Reach) -> Result<Self, Error> {
        let own = own.map(Own::read).transpose()?.inspect(Own::warn);
        Ok(Self { own, deny_request_kubeconfigs, reach, ..Self::default() })
    }

    /// Reads the kubeconfig of the user who runs this process. As for kubectl, it is empty if none of its files exists.
    pub(crate) fn of_user(own: Option<&Path>, user: plugin::User) -> Result<Self, Error> {
        let own = own.filter(|own| own.exists() || std::env::split_paths(own).any(|path| path.exists()));
        Ok(Self { user, own: own.map(Own::read).transpose()?, reach: Reach::All, ..Self::default() })
    }

    /// Returns the `current-context` of the executor's own kubeconfig.
    pub(crate) fn current_context(&self) -> Option<String> {
        self.own.as_ref()?.last().current_context.clone()
    }

    /// Returns the namespace that a context of the executor's own kubeconfig sets.
    pub(crate) fn namespace_of(&self, context: &str) -> Option<String> {
        let own = self.own.as_ref()?.last();
        namespace(own.contexts.iter().find(|named| named.name == context)?).map(str::to_owned)
    }

    /// Returns the namespace of a context if its user would expect objects there instead of in `default`. A program that embeds
    /// the executor chooses the namespace itself.
    pub(crate) fn ignored_namespace<'a>(&self, way: &'a Way) -> Option<&'a str> {
        namespace(way.entries.contexts.first()?).filter(|name| *name != "default" && self.user == plugin::User::Remote)
    }

    fn refresh(&self) {
        if let Some(own) = &self.own {
            own.refresh(self.user != plugin::User::Remote);
        }
    }

    /// Returns the access to the cluster that has this name in the plan.
    pub(crate) async fn way(&self, name: &str, source: &Source) -> Result<Way, Error> {
        let known_as = match source {
            Source::Kubeconfig(_) => None,
            Source::Context(context) => Some(context.clone()),
            Source::Name => Some(name.to_owned()),
        };
        if known_as.is_some() {
            self.refresh();
        }
        Ok(Way { known_as, ..self.way_of(name, source).await? })
    }

    async fn way_of(&self, name: &str, source: &Source) -> Result<Way, Error> {
        match source {
            Source::Kubeconfig(_) if self.deny_request_kubeconfigs => Err(Error::Denied),
            Source::Kubeconfig(text) => {
                let (entries, warnings) = minify(&parse(text)?, None)?;
                Ok(Way { reach: self.reach, warnings, ..Way::new(load(entries.clone(), None).await?, None, entries) })
            }
            Source::Context(context) => self.own(context, || format!("context `{context}` was requested")).await,
            Source::Name if name == "in-cluster" && !self.has_context(name) => {
                Ok(Way::new(Config::incluster().map_err(|error| not_in_cluster(&error))?, None, in_cluster()?))
            }
            Source::Name => self.own(name, || format!("no access to `{name}` was sent")).await,
        }
    }

    /// Returns a digest that identifies the access to a cluster, and who uses it.
    pub(crate) fn asker(name: &str, source: &Source, way: &Way, caller: Option<&Identity>) -> Asker {
        let (how, what) = match source {
            Source::Kubeconfig(text) => ("kubeconfig", text.as_str()),
            Source::Context(context) => ("context", context.as_str()),
            Source::Name => ("name", name),
        };
        let who = serde_json::json!([caller.map(|caller| &caller.name), way.caller]).to_string();
        // A context may lead elsewhere once its file has changed.
        let parts = [how, what, &who, &way.config.cluster_url.to_string()].map(Sha256::digest);
        parts.iter().fold(Sha256::new(), |digest, part| digest.chain_update(part)).finalize().into()
    }

    /// Returns the problems of the executor's own contexts that can be found without a request: one message each.
    pub(crate) fn problems(&self) -> Vec<String> {
        let Some(own) = &self.own.as_ref().map(Own::last) else { return Vec::new() };
        let each = own.contexts.iter().filter_map(|context| {
            let of_context = |what: &dyn std::fmt::Display| format!("context `{}`: {what}", context.name);
            let Selected { cluster, user, .. } = match select(own, Some(&context.name)) {
                Ok(selected) => selected,
                Err(error) => return Some(of_context(&error)),
            };
            let (of_cluster, of_user) = (cluster.cluster.as_ref()?, user.auth_info.as_ref()?);
            let files = [
                ("certificate-authority", &of_cluster.certificate_authority),
                ("client-certificate", &of_user.client_certificate),
                ("client-key", &of_user.client_key),
                ("tokenFile", &of_user.token_file),
            ];
            files.into_iter().find_map(|(field, file)| {
                let error = std::fs::File::open(file.as_ref()?).err()?;
                Some(of_context(&format_args!("the file of `{field}` cannot be read ({})", error.kind())))
            })
        });
        each.collect()
    }

    /// Reports whether a context of the executor's own kubeconfig gets its credentials from an exec plugin.
    pub(crate) fn has_plugin(&self, context: &str) -> bool {
        let own = self.own.as_ref().map(Own::last);
        let user = own.as_ref().and_then(|own| select(own, Some(context)).ok()?.user.auth_info.as_ref());
        user.is_some_and(|user| user.exec.is_some())
    }

    fn has_context(&self, name: &str) -> bool {
        self.own.as_ref().is_some_and(|own| own.last().contexts.iter().any(|context| context.name == name))
    }

    /// Returns the sorted names of the contexts in the executor's own kubeconfig.
    pub(crate) fn contexts(&self) -> Vec<String> {
        self.refresh();
        let own = self.own.as_ref().map(Own::last);
        let contexts = own.iter().flat_map(|own| &own.contexts);
        let mut names: Vec<_> = contexts.map(|context| context.name.clone()).collect();
        names.sort_unstable();
        names
    }

    /// Reports whether kubeconfigs in requests are accepted.
    pub(crate) fn takes_kubeconfigs(&self) -> bool {
        !self.deny_request_kubeconfigs
    }

    async fn own(&self, context: &str, asked: impl FnOnce() -> String) -> Result<Way, Error> {
        match &self.own.as_ref().map(Own::last) {
            Some(own) if self.has_context(context) => {
                let (entries, warnings) = minify(own, Some(context))?;
                let way = self.with_plugin(entries, context).await?;
                let proxy_url = way.entries.clusters.iter().find_map(|it| it.cluster.as_ref()?.proxy_url.as_deref());
                let proxy = Proxy::of(&way.config.cluster_url, proxy_url).map_err(Error::Unusable)?;
                Ok(Way { proxy, warnings, ..way })
            }
            Some(own) if own.contexts.is_empty() => Err(Error::UnknownContext {
                asked: asked(),
                known: "a kubeconfig that is empty or has no contexts".into(),
            }),
            Some(own) => {
                let names: Vec<_> = own.contexts.iter().map(|context| context.name.as_str()).collect();
                Err(Error::UnknownContext { asked: asked(), known: format!("the contexts {}", names.join(", ")) })
            }
            None => Err(Error::UnknownContext { asked: asked(), known: "no kubeconfig of its own".into() }),
        }
    }
}

impl Access {
    /// Returns the access of a context of the executor's own kubeconfig, with credentials from its exec plugin if it has one.
    async fn with_plugin(&self, mut own: Kubeconfig, context: &str) -> Result<Way, Error> {
        let of_user = select(&own, Some(context))?.user.auth_info.clone().unwrap_or_default();
        // Neither kube nor a recipient of the kubeconfig may run the plugin.
        for user in own.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
            user.exec = None;
        }
        let entries = own.clone();
        // For these, kube would run a program on a thread of the runtime.
        if let Some(provider) = of_user.auth_provider.as_ref().filter(|provider| provider.name != "oidc") {
            let name = &provider.name;
            let text = format!("auth-provider `{name}` was removed in Kubernetes 1.26; use its exec plugin");
            return Err(Error::Unusable(text));
        }
        let has_own = of_user.token.is_some() || of_user.token_file.is_some() || of_user.username.is_some();
        let Some(exec) = of_user.exec.filter(|_| !has_own) else {
            return Ok(Way::new(load(own, Some(context)).await?, None, entries));
        };
        let info = select(&own, Some(context))?.cluster.cluster.as_ref().map(ExecAuthCluster::try_from).transpose();
        let info = info.map_err(|error| unusable_kubeconfig(&error))?;
        let plugin = self.plugin(context, Plugin::new(exec, info, self.user));
        let answer = plugin.answer().await?;
        for entry in &mut own.auth_infos {
            answer.fill(entry.auth_info.get_or_insert_default());
        }
        let mut config = load(own, Some(context)).await?;
        // The plugin adds the current token to each request.
        config.auth_info.token = None;
        Ok(Way::new(config, Some(plugin), entries))
    }

    /// Returns the plugin that the context already has, with its credential, unless the kubeconfig now describes another.
    fn plugin(&self, context: &str, new: Plugin) -> Arc<Plugin> {
        let mut plugins = self.plugins.lock().expect("nothing panics while it holds the lock");
        if plugins.get(context).is_some_and(|known| !known.is_like(&new)) {
            plugins.remove(context);
        }
        plugins.entry(context.to_owned()).or_insert_with(|| Arc::new(new)).clone()
    }
}

/// Returns a kubeconfig of the cluster that the executor runs in. It refers to the token file, since the token is short-lived.
fn in_cluster() -> Result<Kubeconfig, Error> {
    /// Directory in a pod with the token and the CA certificate of its service account.
    const FOLDER: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
    let config = Config::incluster().map_err(|error| not_in_cluster(&error))?;
    let entry = serde_json::json!({
        "current-context": "in-cluster",
        "contexts": [{"name": "in-cluster", "context": {"cluster": "in-cluster", "user": "in-cluster"}}],
        "clusters": [{"name": "in-cluster", "cluster": {
            "server": config.cluster_url.to_string(),
            "certificate-authority": format!("{FOLDER}/ca.crt"),
        }}],
        "users": [{"name": "in-cluster", "user": {"tokenFile": format!("{FOLDER}/token")}}],
    });
    serde_json::from_value(entry).map_err(|_| Error::Unusable("it cannot be serialized".into()))
}

/// Reads the executor's own kubeconfig: a file, or a list of files as in `KUBECONFIG`. A list is merged as kubectl does: the first
/// file that sets a value wins, and missing files are skipped if at least one exists.
fn read_own(path: &Path) -> Result<Kubeconfig, Error> {
    let list: Vec<_> = std::env::split_paths(path).filter(|path| !path.as_os_str().is_empty()).collect();
    let there: Vec<_> = list.iter().filter(|path| path.exists()).collect();
    if path.exists() || there.is_empty() {
        return read_file(path);
    }
    there.into_iter().try_fold(Kubeconfig::default(), |merged, path| {
        let of_file = |error: &dyn std::fmt::Display| Error::Unreadable(format!("{}: {error}", path.display()));
        let next = read_file(path).map_err(|error| of_file(&error))?;
        merged.merge(next).map_err(|error| of_file(&error))
    })
}

/// Reads one file. kube resolves relative paths in it. Its parse errors are replaced, because they quote lines that may hold a
/// token.
fn read_file(path: &Path) -> Result<Kubeconfig, Error> {
    let mut kubeconfig = Kubeconfig::read_from(path).map_err(|error| {
        Error::Unreadable(match error {
            KubeconfigError::ReadConfig(error, _) => error.to_string(), // Only the operator sees this.
            KubeconfigError::Parse(error) => unparsed(&error),
            _ => "it is not a kubeconfig".into(),
        })
    })?;
    // kubectl writes an empty name for none, which must not hide that of a later file.
    kubeconfig.current_context.take_if(|name| name.is_empty());
    Ok(kubeconfig)
}

/// Returns the position of a parse error, without quoting the file.
fn unparsed(error: &serde_saphyr::Error) -> String {
    match error.location() {
        Some(at) => format!("it does not parse at line {}, column {}", at.line(), at.column()),
        None => "it does not parse".into(),
    }
}

/// Parses a kubeconfig from a request, and refuses it if it holds more than data.
fn parse(text: &str) -> Result<Kubeconfig, Error> {
    if text.trim().is_empty() {
        return Err(Error::Empty);
    }
    if text.len() > MAX_KUBECONFIG {
        return Err(Error::TooLarge(text.len()));
    }
    // Snippets would quote lines of the file, which may hold keys and tokens.
    let options = serde_saphyr::options! {
        with_snippet: false,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: MAX_REPLAYED },
    };
    let value: Value =
        serde_saphyr::from_str_with_options(text, options).map_err(|error| Error::Unreadable(unparsed(&error)))?;
    for (list, entry, what, keys) in
        [("users", "user", "user", USER_KEYS.as_slice()), ("clusters", "cluster", "cluster", CLUSTER_KEYS.as_slice())]
    {
        for named in value[list].as_array().into_iter().flatten() {
            for &(key, does) in keys {
                let set = &named[entry][key];
                let harmless = set.is_null() || *set == Value::Bool(false) || *set == "";
                if !harmless {
                    let name = named["name"].as_str().unwrap_or_default().to_owned();
                    return Err(Error::NotData { what, name, key, does });
                }
            }
        }
    }
    // serde's error may quote the value.
    serde_json::from_value(value).map_err(|_| Error::Unreadable("a field has the wrong type".into()))
}

/// The entries of a kubeconfig that one context selects.
struct Selected<'a> {
    context: &'a NamedContext,
    cluster: &'a NamedCluster,
    user: &'a NamedAuthInfo,
}

fn select<'a>(kubeconfig: &'a Kubeconfig, context: Option<&'a str>) -> Result<Selected<'a>, Error> {
    let name = context.or(kubeconfig.current_context.as_deref()).filter(|name| !name.is_empty());
    let name = name.ok_or(Error::NoContext)?;
    let missing = |what, name: &str| Error::Missing { what, name: name.to_owned() };
    let context = kubeconfig.contexts.iter().find(|named| named.name == name);
    let context = context.ok_or_else(|| missing("context", name))?;
    let entry = context.context.as_ref().ok_or_else(|| missing("context", name))?;
    let cluster = kubeconfig.clusters.iter().find(|named| named.name == entry.cluster);
    let cluster = cluster.ok_or_else(|| missing("cluster", &entry.cluster))?;
    let user = entry.user.as_deref().filter(|user| !user.is_empty()).ok_or_else(|| Error::NoUser(name.to_owned()))?;
    let user = kubeconfig.auth_infos.iter().find(|named| named.name == user).ok_or_else(|| missing("user", user))?;
    Ok(Selected { context, cluster, user })
}

fn namespace(named: &NamedContext) -> Option<&str> {
    named.context.as_ref()?.namespace.as_deref().filter(|namespace| !namespace.is_empty())
}

/// Returns a kubeconfig with only the entries of one context, and warnings about them.
fn minify(all: &Kubeconfig, context: Option<&str>) -> Result<(Kubeconfig, Vec<String>), Error> {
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

/// Returns a warning for each name that matters and that several entries have. kubectl refuses such a file.
fn duplicates(all: &Kubeconfig, matters: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let contexts = all.contexts.iter().map(|it| ("context", &it.name));
    let clusters = all.clusters.iter().map(|it| ("cluster", &it.name));
    let users = all.auth_infos.iter().map(|it| ("user", &it.name));
    let mut seen = BTreeSet::new();
    let twice: BTreeSet<_> =
        contexts.chain(clusters).chain(users).filter(|it| matters(it.0, it.1) && !seen.insert(*it)).collect();
    let warning = |(what, name): (&str, &String)| {
        let name = switchyard_service::status::capped(name, 256);
        format!("the kubeconfig has more than one {what} `{name}`, and the first is used; remove or rename the others")
    };
    twice.into_iter().map(warning).collect()
}

async fn load(mut kubeconfig: Kubeconfig, context: Option<&str>) -> Result<Config, Error> {
    let context = select(&kubeconfig, context)?.context.name.clone();
    unwrap_data(&mut kubeconfig);
    let options = KubeConfigOptions { context: Some(context), ..KubeConfigOptions::default() };
    let mut config =
        Config::from_custom_kubeconfig(kubeconfig, &options).await.map_err(|error| unusable_kubeconfig(&error))?;
    // The engine has its own retries and deadlines. Those of kube could delay a request for minutes.
    config.default_retry = false;
    // kube reads a proxy from the environment, also for a kubeconfig in a request. `Way::proxy` decides instead.
    config.proxy_url = None;
    Ok(config)
}

/// Removes line breaks from wrapped base64. kubectl accepts them, but kube's decoder does not (case 94).
fn unwrap_data(kubeconfig: &mut Kubeconfig) {
    let plain = |data: &str| data.split_ascii_whitespace().collect::<String>();
    for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
        cluster.certificate_authority_data = cluster.certificate_authority_data.as_deref().map(plain);
    }
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
        user.client_certificate_data = user.client_certificate_data.as_deref().map(plain);
        let key = user.client_key_data.as_ref().map(|key| SecretString::from(plain(key.expose_secret())));
        user.client_key_data = key;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kubeconfig(user: &str, cluster: &str) -> String {
        format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: c\ncontexts: [{{name: c, context: {{cluster: k, user: u}}}}]\n\
             clusters: [{{name: k, cluster: {{server: 'https://127.0.0.1:1'{cluster}}}}}]\n\
             users: [{{name: u, user: {{token: canary-7f1{user}}}}}, {{name: other, user: {{}}}}]\n"
        )
    }

    async fn refusal(text: &str) -> String {
        let access = Access::default();
        let source = Source::Kubeconfig(text.to_owned());
        let text = access.way("east", &source).await.map(|_| ()).unwrap_err().to_string();
        assert!(!text.contains("canary-7f1"), "{text}");
        text
    }

    #[tokio::test]
    async fn plain_data_is_accepted() {
        let source = Source::Kubeconfig(kubeconfig("", ""));
        let config = Access::default().way("east", &source).await.unwrap().config;
        assert_eq!(config.cluster_url.to_string(), "https://127.0.0.1:1/");
        assert!(!config.default_retry);
    }

    #[tokio::test]
    async fn whatever_is_more_than_data_is_refused_by_name() {
        for (key, _) in USER_KEYS {
            let text = refusal(&kubeconfig(&format!(", {key}: x"), "")).await;
            assert!(text.contains(&format!("`{key}`")) && text.contains("user `u`"), "{text}");
        }
        for (key, _) in CLUSTER_KEYS {
            let text = refusal(&kubeconfig("", &format!(", {key}: true"))).await;
            assert!(text.contains(&format!("`{key}`")) && text.contains("cluster `k`"), "{text}");
        }
        let unselected = kubeconfig("", "").replace("name: other, user: {}", "name: other, user: {exec: {command: x}}");
        assert!(refusal(&unselected).await.contains("user `other`"));
    }

    #[tokio::test]
    async fn broken_kubeconfig_never_falls_back() {
        assert_eq!(refusal("  \n").await, Error::Empty.to_string());
        assert!(refusal("a: [canary-7f1").await.contains("does not parse"));
        assert!(refusal("users: 3").await.contains("wrong type"));
        let good = kubeconfig("", "");
        assert_eq!(refusal(&good.replace("current-context: c", "")).await, Error::NoContext.to_string());
        assert!(refusal(&good.replace("current-context: c", "current-context: d")).await.contains("no context `d`"));
        assert!(refusal(&good.replace("cluster: k,", "cluster: z,")).await.contains("no cluster `z`"));
        assert!(refusal(&good.replace("user: u}", "user: z}")).await.contains("no user `z`"));
    }

    #[tokio::test]
    async fn name_without_access_is_refused_and_says_what_there_is() {
        let error = Access::default().way("east", &Source::Name).await.map(|_| ()).unwrap_err().to_string();
        assert!(error.contains("no access to `east` was sent"), "{error}");
    }

    #[test]
    fn own_kubeconfig_that_does_not_parse_is_not_quoted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "users: [{token: canary-7f1\n").unwrap();
        let error = Access::new(Some(file.path()), false, Reach::All).map(|_| ()).unwrap_err().to_string();
        assert!(error.contains("does not parse at line") && !error.contains("canary-7f1"), "{error}");
        let missing =
            Access::new(Some(Path::new("/does/not/exist")), false, Reach::All).map(|_| ()).unwrap_err().to_string();
        assert!(missing.contains("No such file"), "{missing}");
    }

    #[test]
    fn own_kubeconfig_may_be_a_list_and_its_first_file_wins() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let other = kubeconfig("", "").replace("name: c,", "name: d,").replace("127.0.0.1:1", "127.0.0.1:2");
        let (one, two) = (write("one", kubeconfig("", "")), write("two", other));
        let list = std::env::join_paths([&folder.path().join("missing"), &one, &two]).unwrap();
        let own = read_own(Path::new(&list)).unwrap();
        assert_eq!(own.contexts.iter().map(|context| context.name.as_str()).collect::<Vec<_>>(), ["c", "d"]);
        assert_eq!(own.clusters[0].cluster.as_ref().unwrap().server.as_deref(), Some("https://127.0.0.1:1"));
        let missing = std::env::join_paths(["/does/not", "/exist"]).unwrap();
        assert!(read_own(Path::new(&missing)).unwrap_err().to_string().contains("No such file"));
    }

    #[test]
    fn contexts_that_cannot_work_are_reported_at_start_with_their_field() {
        let text = kubeconfig(", client-key: /does/not/exist", "")
            .replace("contexts: [", "contexts: [{name: anonymous, context: {cluster: k}}, ");
        let (access, _file) = own(&text);
        let troubles = access.problems();
        assert_eq!(troubles[0], "context `anonymous`: context `anonymous` of the kubeconfig names no user");
        assert_eq!(troubles[1], "context `c`: the file of `client-key` cannot be read (entity not found)");
    }

    fn own(text: &str) -> (Access, tempfile::NamedTempFile) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        (Access::new(Some(file.path()), false, Reach::All).unwrap(), file)
    }

    async fn handed(access: &Access, source: Source, reader: Reader) -> String {
        access.way("c", &source).await.unwrap().kubeconfig(reader).await.unwrap()
    }

    #[tokio::test]
    async fn adapter_gets_the_selected_cluster_and_nothing_else() {
        let text = kubeconfig("", "").replace("name: other, user: {}", "name: other, user: {token: canary-other}");
        let handed = handed(&Access::default(), Source::Kubeconfig(text), Reader::Adapter).await;
        assert!(handed.contains("https://127.0.0.1:1") && handed.contains("canary-7f1"));
        assert!(!handed.contains("canary-other"));
        assert!(parse(&handed).is_ok());
    }

    #[tokio::test]
    async fn helm_and_adapters_get_the_issued_credential_and_no_program() {
        let exec = r#"exec: {command: echo, args: ['{apiVersion: v, kind: ExecCredential, status: {token: issued}}']}"#;
        let (access, _file) = own(&kubeconfig("", "").replace("token: canary-7f1", exec));
        for reader in [Reader::Helm, Reader::Adapter] {
            let handed = handed(&access, Source::Name, reader).await;
            assert!(handed.contains(r#""token":"issued""#) && parse(&handed).is_ok(), "{handed}");
        }
    }

    #[tokio::test]
    async fn helm_gets_a_token_file_and_an_adapter_its_content() {
        let (_, token) = own("{}");
        std::fs::write(token.path(), "of-the-file\n").unwrap();
        let path = token.path().to_str().unwrap();
        let (access, _file) = own(&kubeconfig("", "").replace("token: canary-7f1", &format!("tokenFile: '{path}'")));
        assert!(handed(&access, Source::Name, Reader::Helm).await.contains(path));
        let handed = handed(&access, Source::Name, Reader::Adapter).await;
        assert!(handed.contains(r#""token":"of-the-file""#) && parse(&handed).is_ok(), "{handed}");
    }

    #[tokio::test]
    async fn changed_file_is_read_again_unless_it_is_broken_or_moves_the_cluster_of_a_command() {
        let (service, file) = own(&kubeconfig("", ""));
        let command = Access::of_user(Some(file.path()), plugin::User::Local).unwrap();
        let second = kubeconfig("", "").replace("canary-7f1", "second");
        let moved = second.replace("second", "third").replace("127.0.0.1:1", "127.0.0.1:2");
        for (text, of_service) in [(&*second, "second"), ("", "second"), ("a: [", "second"), (&*moved, "third")] {
            std::fs::write(file.path(), text).unwrap();
            assert!(handed(&service, Source::Name, Reader::Helm).await.contains(of_service), "{text}");
            assert!(handed(&command, Source::Name, Reader::Helm).await.contains("second"), "{text}");
        }
    }

    #[tokio::test]
    async fn own_credentials_act_as_the_caller_and_never_reach_an_adapter() {
        let (access, _file) = own(&kubeconfig("", ""));
        let caller = Identity::new("a\", \"as\": \"b".into(), Vec::new());
        let mut way = access.way("c", &Source::Name).await.unwrap();
        assert!(matches!(way.act_as(None), Err(Error::Impersonation(impersonate::Error::NoCaller))));
        way.act_as(Some(&caller)).unwrap();
        let of_helm: Value = serde_json::from_str(&way.kubeconfig(Reader::Helm).await.unwrap()).unwrap();
        assert_eq!(of_helm["users"][0]["user"]["as"], caller.name.as_str());
        assert_eq!(way.kubeconfig(Reader::Adapter).await.unwrap(), "");

        let mut way = access.way("c", &Source::Kubeconfig(kubeconfig("", ""))).await.unwrap();
        way.act_as(Some(&caller)).unwrap();
        assert_eq!(way.caller, None);
    }

    #[tokio::test]
    async fn callers_and_credentials_have_their_own_discovery() {
        let (access, _file) = own(&kubeconfig("", ""));
        let [a, b] = ["a", "b"].map(|name| Identity::new(name.into(), Vec::new()));
        let of_request = |token| Source::Kubeconfig(kubeconfig("", "").replace("canary-7f1", token));
        let mut askers = BTreeSet::new();
        for source in [Source::Name, of_request("one"), of_request("two")] {
            let way = access.way("c", &source).await.unwrap();
            askers.extend([None, Some(&a), Some(&a), Some(&b)].map(|it| Access::asker("c", &source, &way, it)));
        }
        assert_eq!(askers.len(), 9);
    }

    #[tokio::test]
    async fn empty_file_is_called_empty() {
        let error = own("").0.way("c", &Source::Name).await.map(|_| ()).unwrap_err().to_string();
        assert!(error.contains("a kubeconfig that is empty or has no contexts"), "{error}");
    }

    #[tokio::test]
    async fn request_kubeconfigs_can_be_denied() {
        let access = Access { deny_request_kubeconfigs: true, ..Access::default() };
        let source = Source::Kubeconfig(kubeconfig("", ""));
        assert!(matches!(access.way("east", &source).await, Err(Error::Denied)));
    }
}
