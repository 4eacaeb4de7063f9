//! What a cluster has of a release: Helm's record, which is one Secret or ConfigMap for each
//! revision, or objects of a deployment.

use kube::Client;
use std::{env, io::Read as _, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use flate2::read::GzDecoder;
use futures::future::{join_all, try_join_all};
use http::{Method, Request, header::ACCEPT};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};
use switchyard_proto::v1::File;

use super::{files::ChartMetadata, output};
use crate::{limits::MAX_BYTES, yaml};

const TIMEOUT: Duration = Duration::from_secs(30);
// The values of the `Accept` header.
const WHOLE: &str = "application/json";
const METADATA: &str =
    "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";
const METADATA_LIST: &str =
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Forbidden(String),
    #[error("{0}")]
    Failed(String),
}

pub(crate) struct ReleaseRecord {
    client: Client,
    collection: String,
    /// The oldest first.
    revisions: Vec<Revision>,
}

/// A Deployment, StatefulSet or DaemonSet of a chart.
pub(crate) struct ChartWorkload {
    kind: String,
    namespace: String,
    name: String,
}

/// One revision of a release, as Helm stores it and as it prints a dry run.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Stored {
    pub(crate) version: u32,
    pub(crate) info: Info,
    pub(crate) chart: StoredChart,
    config: Value,
    pub(crate) manifest: String,
    hooks: Option<Vec<Hook>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Info {
    pub(crate) notes: String,
    pub(crate) last_deployed: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct StoredChart {
    pub(crate) metadata: ChartMetadata,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Hook {
    path: String,
    manifest: String,
}

impl Stored {
    /// Returns its manifests and its hooks, as `helm template` prints them.
    pub(crate) fn manifests(&self) -> String {
        let hooks =
            output::hooks(self.hooks.iter().flatten().map(|hook| (&*hook.path, &*hook.manifest)));
        let manifest = self.manifest.trim();
        if manifest.is_empty() { hooks } else { format!("{manifest}\n{hooks}") }
    }

    /// Returns the values that its user has given, as JSON; empty if there are none.
    pub(crate) fn values(&self) -> String {
        if self.config.as_object().is_some_and(|values| !values.is_empty()) {
            self.config.to_string()
        } else {
            String::new()
        }
    }

    /// Reads the value of `release`: gzip in base64, to which a Secret adds its own base64.
    fn decode(object: &Value) -> Option<Self> {
        let mut bytes = STANDARD.decode(object["data"]["release"].as_str()?).ok()?;
        if object["kind"] == "Secret" {
            bytes = STANDARD.decode(bytes).ok()?;
        }
        serde_json::from_reader(std::io::BufReader::new(
            GzDecoder::new(&*bytes).take(MAX_BYTES as u64),
        ))
        .ok()
    }
}

struct Revision {
    number: u32,
    status: String,
    object: String,
}

impl Revision {
    /// Reads a revision from the metadata of its Secret or ConfigMap.
    fn from_metadata(metadata: &Value) -> Option<Self> {
        let labels = &metadata["labels"];
        let number = labels["version"].as_str()?.parse().ok()?;
        let status = labels["status"].as_str()?.to_owned();
        Some(Self { number, status, object: metadata["name"].as_str()?.to_owned() })
    }
}

impl ReleaseRecord {
    /// Returns `None` if there is no such release, or it was uninstalled. The planner must have
    /// accepted both names, since they go into a URL.
    pub(crate) async fn read(
        client: &Client,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Self>, Error> {
        let in_config_maps =
            env::var("HELM_DRIVER").is_ok_and(|driver| driver.starts_with("configmap"));
        let collection = format!(
            "/api/v1/namespaces/{namespace}/{}",
            if in_config_maps { "configmaps" } else { "secrets" }
        );
        let list = send(
            client,
            Method::GET,
            METADATA_LIST,
            format!("{collection}?labelSelector=owner%3Dhelm,name%3D{name}"),
        )
        .await?;

        let mut revisions: Vec<_> = items(&list)?
            .iter()
            .filter_map(|item| Revision::from_metadata(&item["metadata"]))
            .collect();
        revisions.sort_by_key(|revision| revision.number);
        let is_there = revisions.last().is_some_and(|revision| revision.status != "uninstalled");
        Ok(is_there.then_some(Self { client: client.clone(), collection, revisions }))
    }

    /// Returns the status of the release if helm is working on it, or was interrupted.
    pub(crate) fn unfinished(&self) -> Option<&str> {
        self.revisions
            .last()
            .map(|revision| revision.status.as_str())
            .filter(|status| status.starts_with("pending") || *status == "uninstalling")
    }

    /// Returns the revision from which `helm upgrade` would go on, followed by the revisions that
    /// have failed since.
    pub(crate) async fn current(&self) -> Result<Vec<Stored>, Error> {
        let deployed = self.revisions.iter().rposition(|revision| revision.status == "deployed");
        // If none has succeeded, each may have left objects, and the newest has the values.
        let mut wanted: Vec<_> = self.revisions[deployed.unwrap_or_default()..].iter().collect();
        if deployed.is_none() {
            wanted.reverse();
        }

        try_join_all(wanted.into_iter().map(|revision| self.read_revision(revision))).await
    }

    async fn read_revision(&self, revision: &Revision) -> Result<Stored, Error> {
        let path = format!("{}/{}", self.collection, revision.object);
        let object = send(&self.client, Method::GET, WHOLE, path).await?;
        Stored::decode(&object)
            .ok_or_else(|| Error::Failed(format!("{} is damaged", revision.object)))
    }

    /// Reports whether its last revision has succeeded.
    pub(crate) fn is_deployed(&self) -> bool {
        self.revisions.last().is_some_and(|revision| revision.status == "deployed")
    }

    pub(crate) fn last_number(&self) -> u32 {
        self.revisions.last().map_or(0, |revision| revision.number)
    }

    /// Deletes the revisions that were read. The newest goes last, so the release stays whole if
    /// this fails.
    pub(crate) async fn remove(&self) -> Result<(), Error> {
        for revision in &self.revisions {
            send(
                &self.client,
                Method::DELETE,
                METADATA,
                format!("{}/{}", self.collection, revision.object),
            )
            .await?;
        }
        Ok(())
    }
}

/// Reports whether a namespace has an object of a design, among the kinds that nearly every chart
/// has; `None` if that is not known.
pub(crate) async fn has_labelled(client: &Client, namespace: &str, design: &str) -> Option<bool> {
    let query = format!("labelSelector=design.meshery.io/id%3D{design}&resourceVersion=0");
    let requests = ["configmaps", "secrets", "serviceaccounts", "services"].map(|kind| {
        let path = format!("/api/v1/namespaces/{namespace}/{kind}?{query}");
        send(client, Method::GET, METADATA_LIST, path)
    });
    let lists = try_join_all(requests).await.ok()?;
    lists.iter().try_fold(false, |has, list| Some(has || !items(list).ok()?.is_empty()))
}

/// Reports whether a workload in the files exists and has no owner, as after
/// `helm template | kubectl apply`.
pub(crate) async fn has_unowned_workload(client: &Client, namespace: &str, files: &[File]) -> bool {
    let paths = workloads(files, namespace).into_iter().map(|workload| workload.path());
    join_all(paths.map(|path| send(client, Method::GET, METADATA, path)))
        .await
        .into_iter()
        .flatten()
        .any(|object| is_unowned(&object))
}

/// Returns the workloads in some files, except hooks.
pub(crate) fn workloads(files: &[File], default_namespace: &str) -> Vec<ChartWorkload> {
    files
        .iter()
        .filter(|file| memchr::memmem::find(&file.content, b"apps/v1").is_some())
        .flat_map(|file| yaml::documents(&file.content))
        .filter_map(|object| ChartWorkload::of(&object, default_namespace))
        .collect()
}

impl ChartWorkload {
    fn of(object: &Value, default_namespace: &str) -> Option<Self> {
        let metadata = &object["metadata"];
        let kind = object["kind"].as_str()?;
        if metadata["annotations"]["helm.sh/hook"].is_string()
            || !matches!(kind, "Deployment" | "StatefulSet" | "DaemonSet")
        {
            return None;
        }

        Some(Self {
            kind: kind.to_owned(),
            namespace: metadata["namespace"].as_str().unwrap_or(default_namespace).to_owned(),
            name: metadata["name"].as_str()?.to_owned(),
        })
    }

    fn path(&self) -> String {
        let namespace = utf8_percent_encode(&self.namespace, NON_ALPHANUMERIC);
        let name = utf8_percent_encode(&self.name, NON_ALPHANUMERIC);
        format!("/apis/apps/v1/namespaces/{namespace}/{}s/{name}", self.kind.to_lowercase())
    }

    /// Returns a manifest that names the workload, and declares nothing else.
    pub(crate) fn bare_manifest(&self) -> Value {
        let Self { kind, namespace, name } = self;
        let metadata = json!({"name": name, "namespace": namespace});
        json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata})
    }
}

fn is_unowned(object: &Value) -> bool {
    let metadata = &object["metadata"];
    let has_owner = metadata["labels"]["design.meshery.io/id"].is_string()
        || metadata["annotations"]["meta.helm.sh/release-name"].is_string();
    !has_owner && metadata["deletionTimestamp"].is_null()
}

fn items(list: &Value) -> Result<&[Value], Error> {
    match (&list["items"], list["kind"].as_str()) {
        (Value::Array(items), _) => Ok(items),
        (Value::Null, Some(kind)) if kind.ends_with("List") => Ok(&[]),
        _ => Err(Error::Failed("the response is not a list".into())),
    }
}

/// Sends a request. Deleting an object that is gone already is not an error.
async fn send(client: &Client, method: Method, accept: &str, path: String) -> Result<Value, Error> {
    let deletes = method == Method::DELETE;
    let request =
        Request::builder().method(method).uri(path).header(ACCEPT, accept).body(Vec::new());
    match tokio::time::timeout(
        TIMEOUT,
        client.request(request.map_err(|error| Error::Failed(error.to_string()))?),
    )
    .await
    {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(kube::Error::Api(status))) if deletes && status.reason == "NotFound" => {
            Ok(Value::Null)
        }
        Ok(Err(kube::Error::Api(status))) if status.reason == "Forbidden" => {
            Err(Error::Forbidden(status.message))
        }
        Ok(Err(kube::Error::Api(status))) => Err(Error::Failed(status.message)),
        Ok(Err(error)) => Err(Error::Failed(error.to_string())),
        Err(_) => Err(Error::Failed("the cluster has not answered in time".into())),
    }
}
