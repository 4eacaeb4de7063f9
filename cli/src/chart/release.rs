//! What a cluster has of a release: Helm's record, which is one Secret or ConfigMap for each revision, or objects of a deployment.

use std::{env, time::Duration};

use futures::future::try_join_all;
use http::{Method, Request, header::ACCEPT};
use serde_json::Value;

use crate::connect::Executor;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Forbidden(String),
    #[error("{0}")]
    Failed(String),
}

pub(crate) struct Record {
    client: kube::Client,
    collection: String,
    /// The oldest first.
    revisions: Vec<Revision>,
}

struct Revision {
    number: u64,
    status: String,
    object: String,
}

impl Record {
    /// Returns `None` if there is no such release, or it was uninstalled. The planner must have accepted both names, since they go
    /// into a URL.
    pub(crate) async fn read(
        executor: &Executor,
        context: &str,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Self>, Error> {
        let client = executor.cluster(context).await.map_err(Error::Failed)?;
        let in_config_maps = env::var("HELM_DRIVER").is_ok_and(|driver| driver.starts_with("configmap"));
        let collection =
            format!("/api/v1/namespaces/{namespace}/{}", if in_config_maps { "configmaps" } else { "secrets" });
        let list = send(&client, Method::GET, format!("{collection}?labelSelector=owner%3Dhelm,name%3D{name}")).await?;
        let revision = |item: &Value| {
            let metadata = &item["metadata"];
            let labels = &item["metadata"]["labels"];
            let number = labels["version"].as_str()?.parse().ok()?;
            let status = labels["status"].as_str()?.to_owned();
            Some(Revision { number, status, object: metadata["name"].as_str()?.to_owned() })
        };
        let mut revisions: Vec<_> = items(&list)?.iter().filter_map(revision).collect();
        revisions.sort_by_key(|revision| revision.number);
        let is_there = revisions.last().is_some_and(|revision| revision.status != "uninstalled");
        Ok(is_there.then_some(Self { client, collection, revisions }))
    }

    /// Returns the status of the release if helm is working on it, or was interrupted.
    pub(crate) fn unfinished(&self) -> Option<&str> {
        self.revisions
            .last()
            .map(|revision| revision.status.as_str())
            .filter(|status| status.starts_with("pending") || *status == "uninstalling")
    }

    /// Returns the revision from which `helm upgrade` would go on.
    pub(crate) fn current(&self) -> u64 {
        let deployed = self.revisions.iter().rfind(|revision| revision.status == "deployed");
        deployed.or(self.revisions.last()).map_or(0, |revision| revision.number)
    }

    /// Deletes the revisions that were read. The newest goes last, so the release stays whole if this fails.
    pub(crate) async fn remove(&self) -> Result<(), Error> {
        for revision in &self.revisions {
            send(&self.client, Method::DELETE, format!("{}/{}", self.collection, revision.object)).await?;
        }
        Ok(())
    }
}

/// Reports whether a namespace has an object of a design, among the kinds that nearly every chart has; `None` if that is not known.
pub(crate) async fn has_labelled(client: kube::Client, namespace: &str, design: &str) -> Option<bool> {
    let query = format!("labelSelector=design.meshery.io/id%3D{design}&resourceVersion=0");
    let list = |kind| send(&client, Method::GET, format!("/api/v1/namespaces/{namespace}/{kind}?{query}"));
    let lists = try_join_all(["configmaps", "secrets", "serviceaccounts", "services"].map(list)).await.ok()?;
    lists.iter().try_fold(false, |has, list| Some(has || !items(list).ok()?.is_empty()))
}

fn items(list: &Value) -> Result<&[Value], Error> {
    match (&list["items"], list["kind"].as_str()) {
        (Value::Array(items), _) => Ok(items),
        (Value::Null, Some(kind)) if kind.ends_with("List") => Ok(&[]),
        _ => Err(Error::Failed("the response is not a list".into())),
    }
}

/// Deleting what is gone already is no error.
async fn send(client: &kube::Client, method: Method, path: String) -> Result<Value, Error> {
    let as_what = if method == Method::GET { "PartialObjectMetadataList" } else { "PartialObjectMetadata" };
    let accept = format!("application/json;as={as_what};g=meta.k8s.io;v=v1,application/json");
    let deletes = method == Method::DELETE;
    let request = Request::builder().method(method).uri(path).header(ACCEPT, accept).body(Vec::new());
    match tokio::time::timeout(TIMEOUT, client.request(request.map_err(|error| Error::Failed(error.to_string()))?))
        .await
    {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(kube::Error::Api(status))) if deletes && status.reason == "NotFound" => Ok(Value::Null),
        Ok(Err(kube::Error::Api(status))) if status.reason == "Forbidden" => Err(Error::Forbidden(status.message)),
        Ok(Err(kube::Error::Api(status))) => Err(Error::Failed(status.message)),
        Ok(Err(error)) => Err(Error::Failed(error.to_string())),
        Err(_) => Err(Error::Failed("the cluster has not answered in time".into())),
    }
}
