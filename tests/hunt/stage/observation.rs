//! Collects evidence: snapshots, the audit log, and the requests that passed the proxy.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::bail;
use derive_more::Deref;
use futures::future::join_all;
use serde_json::{Value, json};
use switchyard_tests::{
    fault::Seen,
    harness::{api::ClusterApi, objects::path},
    sandbox::audit,
};

use super::Stage;
use crate::{
    history::{DECLARED, HOME, History, NEXT_DOOR, TAG, objects},
    snapshot::{Key, Snapshot},
};

/// Longer than controllers need, even to delete a namespace on a busy machine.
const SETTLING_LIMIT: Duration = Duration::from_secs(180);

const FIRST_PAUSE: Duration = Duration::from_millis(150);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The user agent of the adapter.
const ADAPTER_AGENT: &str = "reference-adapter";

/// The objects that were written or deleted, according to the audit log.
#[derive(Default, Deref)]
pub(crate) struct Writes {
    #[deref]
    pub(crate) all: BTreeSet<Key>,
    pub(crate) by_adapter: BTreeSet<Key>,
}

/// Returns the paths of the lists that can contain objects of a history.
pub(super) fn collections(history: &History, tag: &str) -> Vec<String> {
    let text = history.text();
    let mentions = |kind: &str| text.contains(&format!(r#""kind":"{kind}""#));
    let has_widgets = mentions("Widget");
    let has_crd = mentions("CustomResourceDefinition");
    let has_mistakes = text.contains(r#""mistake":""#);

    let samples = [
        (objects::config_map(""), true),
        (objects::secret("", ""), true),
        (objects::volume_claim(""), mentions("PersistentVolumeClaim") || has_widgets),
        (objects::service(""), mentions("Service")),
        (objects::deployment(""), mentions("Deployment")),
        (objects::stateful_set("", "", ""), mentions("StatefulSet")),
        (objects::hook("", ""), mentions("Job") || has_mistakes),
        (objects::widget("", "", false), has_widgets),
        (objects::gadget(""), has_crd),
    ];

    let mut collections = Vec::new();
    for namespace in [HOME, NEXT_DOOR, DECLARED] {
        if text.contains(&namespace.replace(TAG, tag)) {
            let wanted = samples.iter().filter(|(_, is_wanted)| *is_wanted);
            collections.extend(wanted.map(|(sample, _)| path(&objects::placed(sample, namespace))));
        }
    }

    for (single, is_wanted) in
        [(objects::namespace(DECLARED), mentions("Namespace")), (objects::gadget_crd(&[]), has_crd)]
    {
        if is_wanted {
            let name = objects::name(&single);
            let selector = format!("?fieldSelector=metadata.name={name}");
            collections.push(path(&single).replace(&format!("/{name}"), &selector));
        }
    }
    collections.iter().map(|path| path.trim_end_matches('/').replace(TAG, tag)).collect()
}

impl Stage<'_> {
    /// Waits until the controllers have no work left, and returns the objects.
    pub(crate) async fn settled_snapshot(&self) -> anyhow::Result<Snapshot> {
        let deadline = Instant::now() + SETTLING_LIMIT;
        let mut pause = FIRST_PAUSE;
        loop {
            let snapshot = self.snapshot().await;
            let Some(busy) = snapshot.unsettled() else { return Ok(snapshot) };
            if Instant::now() > deadline {
                bail!("the controllers did not finish with {busy}: {}", snapshot[busy]);
            }

            tokio::time::sleep(pause).await;
            pause = LONGEST_PAUSE.min(pause * 2);
        }
    }

    async fn snapshot(&self) -> Snapshot {
        let mut lists = Vec::new();
        for (api, cluster) in self.apis().iter().zip(self.clusters()) {
            lists.extend(self.collections.iter().map(|path| list(api, cluster, path)));
        }
        Snapshot(join_all(lists).await.into_iter().flatten().collect())
    }

    /// Returns the objects that the play's accounts wrote or deleted since the last call.
    pub(crate) fn take_writes(&self) -> anyhow::Result<Writes> {
        let mut writes = Writes::default();
        for cluster in &self.world.clusters()[..self.proxies.len()] {
            for event in cluster.take_audit(|event| event.user.username.contains(&self.tag))? {
                let Some(key) = written_key(cluster.name(), &event) else { continue };
                if event.user_agent == ADAPTER_AGENT {
                    writes.by_adapter.insert(key.clone());
                }
                writes.all.insert(key);
            }
        }
        Ok(writes)
    }

    /// Returns the requests that the last run sent to the first cluster.
    pub(crate) fn requests(&self) -> Vec<Seen> {
        self.proxies[0].seen()
    }

    /// Returns the spans that arrived so far.
    pub(crate) fn traces(&self) -> anyhow::Result<String> {
        self.collector.as_ref().map_or(Ok(String::new()), |collector| collector.all_text())
    }
}

async fn list(api: &ClusterApi, cluster: &str, path: &str) -> Vec<(Key, Value)> {
    // The list is not served while its CRD is missing.
    let Some(mut list) = api.read(path).await else { return Vec::new() };
    let folder = path.split('?').next().unwrap_or_default();
    let resource = folder.rsplit('/').next().unwrap_or_default();

    let mut found = Vec::new();
    for mut object in serde_json::from_value::<Vec<Value>>(list["items"].take()).unwrap_or_default()
    {
        let place = Key::of(cluster, &object);
        if let Some(key) = Key::of_resource(cluster, resource, &place.namespace, &place.name) {
            object["kind"] = json!(key.kind);
            object["metadata"]["managedFields"].take();
            found.push((key, object));
        }
    }
    found
}

/// Returns the object of a write, unless the write was a dry run or was refused.
fn written_key(cluster: &str, event: &audit::Event) -> Option<Key> {
    // A write whose caller went away has the code 499, and may have been carried out.
    let was_refused = (400..499).contains(&event.code());
    let is_dry_run = event.uri.contains("dryRun=");
    if was_refused || is_dry_run {
        return None;
    }

    let object = event.object.as_ref()?;
    Key::of_resource(cluster, &object.resource, &object.namespace, &object.name)
}
