//! Finds the names that a shell offers. Whatever fails or takes too long gives none, since a shell
//! cannot show an error there, and is blocked until the answer.

use std::{collections::BTreeSet, env, path::Path, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use humantime::parse_duration;
use serde_json::Value;
use switchyard_proto::v1::{Deployment, DeploymentFilter};

use super::typed::Typed;
use crate::{
    args::{Credentials, PROJECT_FILE},
    client::{connect::Executor, records, token::TokenFile},
    input::files,
    yaml,
};

/// Time that one press of the key waits at most, unless [`TIMEOUT_VARIABLE`] has another.
const TIMEOUT: Duration = Duration::from_secs(2);
const TIMEOUT_VARIABLE: &str = "SWITCHYARD_COMPLETION_TIMEOUT";
/// Time for the requests and login plugins that are still running to be ended.
const CLEANUP: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
pub(super) enum NameKind {
    Context,
    Namespace,
    Environment,
    Deployment,
}

type Names = BTreeSet<String>;

/// Returns the names that were found in time.
pub(super) fn find(kind: NameKind, typed: &Typed) -> Names {
    let mut names = Names::new();
    let Ok(runtime) = tokio::runtime::Runtime::new() else { return names };

    let timeout = env::var(TIMEOUT_VARIABLE).ok().and_then(|text| parse_duration(&text).ok());
    let adding = add(kind, typed, &mut names);
    runtime.block_on(async { tokio::time::timeout(timeout.unwrap_or(TIMEOUT), adding).await.ok() });
    runtime.shutdown_timeout(CLEANUP);
    names
}

async fn add(kind: NameKind, typed: &Typed, names: &mut Names) -> Option<()> {
    match kind {
        NameKind::Context => names.extend(executor(typed).await?.all_contexts().await.ok()?),
        NameKind::Namespace => {
            let executor = executor(typed).await?;
            let clusters = clusters(&executor, typed).await?;
            match namespaces(&executor, clusters.first()).await {
                Some(all) => names.extend(all),
                // Many users may not list namespaces, and none may through a server.
                None => {
                    let filter = DeploymentFilter { clusters, ..DeploymentFilter::default() };
                    add_recorded(&executor, filter, |deployment| deployment.namespace, names).await;
                }
            }
        }
        NameKind::Environment => {
            names.extend(project(typed).await?["environments"].as_object()?.keys().cloned());
        }
        NameKind::Deployment if typed.has_environment || typed.project.is_some() => {
            let project = project(typed).await?;
            let deployments = project["deployments"].as_array()?.iter();
            names.extend(deployments.filter_map(|entry| entry["name"].as_str().map(String::from)));
        }
        NameKind::Deployment => {
            let executor = executor(typed).await?;
            let filter = DeploymentFilter {
                clusters: clusters(&executor, typed).await?,
                namespace: typed.namespace.clone().unwrap_or_default(),
                ..DeploymentFilter::default()
            };
            add_recorded(&executor, filter, |deployment| deployment.name, names).await;
        }
    }
    Some(())
}

async fn executor(typed: &Typed) -> Option<Executor> {
    let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
    let server = typed.server.clone().or_else(|| variable("SWITCHYARD_EXECUTOR"));
    let Some(server) = server else {
        return Executor::without_terminal(typed.kubeconfig.clone()).await.ok();
    };

    let token_file = typed.token_file.clone().or(variable("SWITCHYARD_TOKEN_FILE").map(Into::into));
    let credentials = Credentials {
        token_file: token_file.map(TokenFile::new),
        ca: typed.tls_ca.clone(),
        cert: typed.tls_cert.clone(),
        key: typed.tls_key.clone(),
    };
    Executor::server(credentials.at(&server)).await.ok()
}

/// Returns the clusters that `list` would read.
async fn clusters(executor: &Executor, typed: &Typed) -> Option<Vec<String>> {
    if executor.is_server() && typed.contexts.is_empty() {
        executor.all_contexts().await.ok()
    } else {
        executor.contexts(&typed.contexts).ok()
    }
}

async fn namespaces(executor: &Executor, context: Option<&String>) -> Option<Vec<String>> {
    let client = executor.cluster(context?).await.ok()?;
    let request = http::Request::get("/api/v1/namespaces").body(Vec::new()).ok()?;
    let list: Value = client.request(request).await.ok()?;

    let items = list["items"].as_array()?.iter();
    Some(items.filter_map(|item| item["metadata"]["name"].as_str().map(String::from)).collect())
}

/// Adds a name for each deployment. Each cluster is asked by itself, since one call would hold back
/// the responses of the others behind that of a cluster that is down.
async fn add_recorded(
    executor: &Executor,
    filter: DeploymentFilter,
    name_of: fn(Deployment) -> String,
    names: &mut Names,
) {
    let of_cluster = |cluster: &String| {
        let filter = DeploymentFilter { clusters: vec![cluster.clone()], ..filter.clone() };
        records::responses(executor, filter)
    };

    let mut lists: FuturesUnordered<_> = filter.clusters.iter().map(of_cluster).collect();
    while let Some(listed) = lists.next().await {
        let deployments = listed.into_iter().flatten().filter_map(|response| response.deployment);
        names.extend(deployments.map(name_of).filter(|name| !name.is_empty()));
    }
}

/// Returns the project's file as it is written. Nothing that it names is read or decrypted.
async fn project(typed: &Typed) -> Option<Value> {
    let path = typed.project.as_deref().unwrap_or(Path::new(PROJECT_FILE));
    if !path.is_file() {
        return None;
    }
    yaml::documents(&files::one_file(path).await.ok()?.content).pop()
}
