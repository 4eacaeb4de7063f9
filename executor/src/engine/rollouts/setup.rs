//! What is fixed when a rollout starts. The messages are a stored format, so fields may only be added.

use prost::Message;
use switchyard_proto::v1::{self, cluster_access};
use switchyard_service::{
    auth::{Permission, Verb},
    status::capped,
};

use crate::{
    engine::{
        error::Error,
        permissions::{self, Origin, UNNAMED},
        preflight::{MAX_INFO, for_caller},
        state::Engine,
    },
    kubernetes::client::{access::Source, without_credentials},
};

/// Names of the stored parts that are erased at the end.
pub(super) const CALLER: &str = "caller";

pub(super) fn plan_part(variant: u32) -> String {
    format!("plan {variant}")
}

pub(super) fn access_part(cluster: usize) -> String {
    format!("access {cluster}")
}

#[derive(Message)]
pub(super) struct Setup {
    /// In the order of the rollout's clusters.
    #[prost(message, repeated, tag = "1")]
    pub(super) targets: Vec<Target>,
    /// The trace of each stage.
    #[prost(string, repeated, tag = "2")]
    pub(super) traceparents: Vec<String>,
    /// Whether a command has started it, whose contexts no server has.
    #[prost(bool, tag = "3")]
    pub(super) is_of_command: bool,
    /// Digest of its request, which a repeated one must have too.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) digest: Vec<u8>,
    #[prost(string, tag = "5")]
    pub(super) author: String,
    /// The [`flags`] of the executor that has started it.
    #[prost(string, repeated, tag = "6")]
    pub(super) flags: Vec<String>,
}

#[derive(Clone, Message)]
pub(super) struct Target {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    /// Empty if it came with a kubeconfig.
    #[prost(string, tag = "2")]
    pub(super) context: String,
    /// URL of its API server; empty if it has no plan.
    #[prost(string, tag = "3")]
    pub(super) server: String,
    #[prost(uint32, tag = "4")]
    pub(super) variant: u32,
    /// Whether its `ClusterAccess` is stored.
    #[prost(bool, tag = "5")]
    pub(super) has_access: bool,
}

impl Setup {
    pub(super) fn origin(&self) -> Origin {
        let contexts = self.targets.iter().filter(|_| !self.author.is_empty()).map(|it| it.context.clone());
        Origin { caller: self.author.clone(), contexts: contexts.collect() }
    }
}

impl Target {
    /// Returns what the author of a rollout needs for all its runs on this cluster.
    pub(super) fn needs(&self, dry_run: bool) -> Permission {
        let verb = if dry_run { Verb::Compare } else { Verb::Deploy };
        if self.context == UNNAMED { Permission::use_kubeconfigs() } else { permissions::on(verb, &self.context) }
    }

    /// Returns what keeps a run from going to another API server.
    pub(super) fn info(&self) -> v1::ClusterInfo {
        v1::ClusterInfo { name: self.name.clone(), server: capped(&self.server, MAX_INFO), ..Default::default() }
    }

    /// Returns the URL that this executor has for the cluster, without contacting it.
    pub(super) async fn locate(&self, engine: &Engine, source: &Source) -> Result<String, Error> {
        let url = engine.access.url(&self.name, source).await;
        let unusable = |why: String| Error::Unusable(vec![(self.name.clone(), why)]);
        match without_credentials(&url.map_err(|error| unusable(for_caller(engine, error).to_string()))?) {
            server if self.server.is_empty() || self.server == server => Ok(server),
            server => {
                Err(unusable(format!("its API server is {server}, but the rollout was started for {}", self.server)))
            }
        }
    }
}

/// Returns the flags that a later command has to repeat. Without them, it would read other Leases, take objects for ready that are
/// not, or be refused the adapters.
pub(super) fn flags(engine: &Engine) -> Vec<String> {
    let lock =
        engine.locking.as_ref().map_or("--run-lock process".into(), |it| format!("--lock-namespace {}", it.namespace));
    let others =
        [("--health-rules", !engine.rules.are_default()), ("--adapter-allow", !engine.adapter_allow.is_empty())];
    others.into_iter().filter(|it| it.1).map(|it| it.0.to_owned()).chain([lock]).collect()
}

pub(super) fn source(access: Option<&v1::ClusterAccess>) -> Source {
    match access.and_then(|it| it.source.clone()) {
        Some(cluster_access::Source::Kubeconfig(text)) => Source::Kubeconfig(text),
        Some(cluster_access::Source::Context(context)) => Source::Context(context),
        None => Source::Name,
    }
}
