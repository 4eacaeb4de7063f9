//! `switchyard registry list` and `switchyard registry import`.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use switchyard_planner::import::Import;
use switchyard_proto::v1::ListModelsRequest;
use switchyard_service::status::chain;
use tokio::time::timeout;

use crate::{
    args::{self, connect},
    client::connect::Executor,
    error::{Error, Exit, Result},
    output::{Screen, json, text},
};

/// Time limit for each request to a cluster.
const LIMIT: Duration = Duration::from_secs(20);
/// Maximum number of such requests in flight.
const AT_ONCE: usize = 16;

pub(super) async fn list(flags: &args::Models, screen: &Screen) -> Result<Exit> {
    let request = ListModelsRequest { model: flags.model.clone().unwrap_or_default() };
    let response =
        connect::registry(flags).await?.list_models(request).await.map_err(Error::Refused)?;
    let entries: Vec<_> = response.into_inner().try_collect().await.map_err(Error::Refused)?;
    match &flags.model {
        Some(model) if entries.is_empty() => {
            return Err(Error::NotFound(format!(
                "the registry has no model {model}, and no default registrant"
            )));
        }
        _ if flags.output.is_json() => {
            for entry in &entries {
                screen.result(&json::object(entry));
            }
        }
        model => screen.result(&text::models(&entries, model.is_some())),
    }
    Ok(Exit::Done)
}

pub(super) async fn import(flags: &args::Import, screen: &Screen) -> Result<Exit> {
    let is_read = |path: &std::path::Path| {
        path.extension().is_some_and(|extension| {
            ["json", "yaml", "yml"].iter().any(|known| extension == *known)
        })
    };
    if let Some(path) = flags.output.as_deref().filter(|path| !is_read(path)) {
        return Err(Error::Usage(format!(
            "--output {} must be a file that ends with .json, or a registry folder would skip it",
            path.display()
        )));
    }
    let mut import = Import::default();
    for path in &flags.models {
        let (entries, others) =
            import.add_models(path).map_err(|error| Error::Usage(chain(&error)))?;
        if entries == 0 {
            return Err(Error::Usage(format!(
                "{} has none of Meshery's models with a registrant; name a model that Meshery has \
                 exported, or a folder of them",
                path.display()
            )));
        }
        let others =
            if others > 0 { format!("; files without a model: {others}") } else { String::new() };
        screen.say(&format!("versions of models in {}: {entries}{others}", path.display()));
    }
    if flags.models.is_empty() || !flags.contexts.is_empty() {
        let executor = Executor::connecting(flags.kubeconfig.as_deref()).await?;
        for context in executor.contexts(&flags.contexts)? {
            let kinds = served(&executor, &context, screen).await.map_err(|why| {
                Error::Cluster(format!("cluster {context} cannot be read: {why}"))
            })?;
            screen.say(&format!("kinds that cluster {context} serves: {}", kinds.len()));
            import.add_cluster(&context, kinds);
        }
        executor.finish(Ok(())).await?;
    }
    match &flags.output {
        Some(path) => import.write(path).map_err(|error| {
            Error::Usage(format!(
                "cannot write {}: {error}; name another file with --output",
                path.display()
            ))
        })?,
        None => {
            for line in import.text().lines() {
                screen.result(&json::safe(line));
            }
        }
    }
    Ok(Exit::Done)
}

#[derive(Debug, thiserror::Error)]
enum DiscoveryError {
    #[error(transparent)]
    Cluster(#[from] crate::client::connect::NoClient),
    #[error("no response within {LIMIT:?}")]
    Timeout,
    #[error("the API server responds with HTTP {0}")]
    Status(u16),
    #[error("{}", chain(.0))]
    Request(Box<kube::Error>),
}

/// Returns the apiVersion and name of each kind that can be applied. An aggregated API that is down
/// is left out, with a warning.
async fn served(
    executor: &Executor,
    context: &str,
    screen: &Screen,
) -> Result<Vec<(String, String)>, DiscoveryError> {
    let client = executor.cluster(context).await?;
    let mut lists = vec![response(client.list_core_api_resources("v1")).await?];
    let versions = response(client.list_api_groups())
        .await?
        .groups
        .into_iter()
        .flat_map(|group| group.versions)
        .map(|version| version.group_version);
    let requests = stream::iter(versions)
        .map(async |version| (response(client.list_api_group_resources(&version)).await, version));
    for (list, version) in requests.buffered(AT_ONCE).collect::<Vec<_>>().await {
        match list {
            Ok(list) => lists.push(list),
            Err(why) => screen
                .warn(&format!("the kinds of {version} on cluster {context} are left out: {why}")),
        }
    }
    let kinds = lists.iter().flat_map(|list| {
        let applied = list.resources.iter().filter(|resource| {
            !resource.name.contains('/') && resource.verbs.iter().any(|verb| verb == "patch")
        });
        applied.map(|resource| (list.group_version.clone(), resource.kind.clone()))
    });
    Ok(kinds.collect())
}

async fn response<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, DiscoveryError> {
    match timeout(LIMIT, request).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(kube::Error::Api(status))) => Err(DiscoveryError::Status(status.code)),
        Ok(Err(error)) => Err(DiscoveryError::Request(Box::new(error))),
        Err(_) => Err(DiscoveryError::Timeout),
    }
}
