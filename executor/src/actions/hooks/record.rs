//! Reads and writes the record of a deployment's hooks: a Secret beside its objects, since hooks
//! may hold secret values.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::time::{Duration, Instant, sleep};

use super::HookRunner;
use crate::{
    actions::hook_state::StoredHookRecord,
    kubernetes::{
        client::discovery::Resource,
        locks::DesignHistory,
        objects::{
            apply::{self, Patch},
            look::ObjectLocation,
            object::{self, read_metadata_only},
        },
    },
    policy::{
        deletion::{Purpose, hook::RECORD_OF},
        hooks::HookRecord,
        responses::{
            Reason,
            classify::{Subject, Verdict},
        },
        resume::{Checkpoint, checkpoint::ClusterRecord},
    },
};

/// Time for a write. It also comes at the end of a run whose cluster does not answer any more.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Number of attempts at a write, and the pause between them.
const TRIES: u32 = 3;
const PAUSE: Duration = Duration::from_millis(300);

impl<'a> HookRunner<'a> {
    /// Returns the namespace of the record. Only a full deployment knows where its objects are, so
    /// others follow the Lease.
    pub(super) fn home(self) -> &'a str {
        let planned = || {
            self.state
                .home
                .get_or_init(|| self.plan.home_of_hooks(self.at).map(String::from))
                .as_deref()
        };
        let home = match self.direct.inventory.design_history(self.at) {
            Some(DesignHistory::Kinds(inventory)) if !self.plan.records_hooks(self.at) => {
                inventory.hooks.as_deref().or_else(planned)
            }
            _ => planned(),
        };
        home.filter(|home| !home.is_empty()).unwrap_or(&self.plan.options.default_namespace)
    }

    fn record_name(self) -> String {
        format!("switchyard-hooks-{}", hex::encode(&Sha256::digest(&self.plan.design.id)[..8]))
    }

    fn place<'n>(self, name: &'n str) -> ObjectLocation<'n>
    where
        'a: 'n,
    {
        let resource = Resource::namespaced("secrets");
        ObjectLocation {
            subject: Subject::new(self.cluster_name(), "v1", "Secret", self.home(), name),
            resource,
        }
    }

    /// Returns the record as it was before the run.
    pub(super) async fn stored(self) -> Result<&'a StoredHookRecord, Verdict> {
        let read = async || {
            let stored = self.read().await?;
            let cx = &self.direct.cx;
            let json = || json!(stored.record()).to_string();
            if cx.earlier.is_of_rollout && self.plan.rolls_back() {
                let committed = cx.recorder.commit(|| Checkpoint::FormerHooks(json())).await;
                committed.map_err(Verdict::Refused)?;
            } else if self.plan.options.revertible {
                let record = ClusterRecord { cluster: self.at.0.into(), json: json() };
                let committed = cx.recorder.commit(|| Checkpoint::HooksBefore(record)).await;
                committed.map_err(Verdict::Refused)?;
            }
            Ok(stored)
        };
        self.state.stored.get_or_try_init(|| Box::pin(read())).await
    }

    async fn read(self) -> Result<StoredHookRecord, Verdict> {
        let cluster = self.cluster();
        let name = self.record_name();
        let ObjectLocation { subject, resource } = self.place(&name);
        let secret: Value =
            match object::read_whole(cluster, &subject, &resource, self.deadline()).await {
                Ok(Some(secret)) => secret,
                Ok(None) => return Ok(StoredHookRecord::Absent),
                Err(Verdict::Refused(failure)) if failure.reason == Reason::Forbidden => {
                    return Ok(StoredHookRecord::Forbidden);
                }
                Err(verdict) => return Err(verdict),
            };
        let bytes = secret["data"]["record"].as_str().and_then(|text| STANDARD.decode(text).ok());
        bytes
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .map(StoredHookRecord::There)
            .ok_or_else(|| {
                let namespace = subject.namespace;
                let cluster = subject.cluster;
                let text = format!(
                    "the record of the hooks on cluster {cluster} is damaged; delete it (kubectl \
                     delete secret -n {namespace} {name}), and deploy again"
                );
                Verdict::refused(Reason::UnexpectedAnswer, text)
            })
    }

    pub(super) async fn write(self, record: &HookRecord) -> Result<(), Verdict> {
        let cx = &self.direct.cx;
        let name = self.record_name();
        let ObjectLocation { subject, resource } = self.place(&name);
        let manifest = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "type": "switchyard.dev/hooks",
            "metadata": {
                "name": name,
                "labels": {
                    RECORD_OF: self.plan.design.id,
                    "app.kubernetes.io/managed-by": "switchyard",
                },
            },
            "data": {"record": STANDARD.encode(json!(record).to_string())},
        });
        let mut patch = Patch {
            subject,
            resource: &resource,
            manifest: manifest.to_string().into(),
            known_version: None,
            manager: &cx.manager,
            force: true,
            attempt: 1,
            lost_since: None,
        };
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match apply::apply(self.cluster(), &patch, deadline).await.result {
                Err(Verdict::Again { .. }) if patch.attempt < TRIES => sleep(PAUSE).await,
                result => return result.map(drop),
            }
            patch.attempt += 1;
        }
    }

    pub(super) async fn remove(self) -> Result<(), Verdict> {
        // A rollout or a follow-up may have to restore it.
        if self.direct.cx.earlier.is_of_rollout || self.plan.options.revertible {
            self.stored().await?;
        }
        let cluster = self.cluster();
        let name = self.record_name();
        let place = self.place(&name);
        let deadline = Instant::now() + TIMEOUT;
        let was_found = self.state.stored.get().is_some_and(|stored| stored.record().is_some());
        match read_metadata_only(cluster, &place.subject, &place.resource, deadline).await {
            Ok(Some(metadata)) => {
                self.delete(&place, &metadata.uid, Purpose::ReplaceHook, b"{}", deadline).await
            }
            Ok(None) => Ok(()),
            // Credentials without rights to Secrets have written no record either.
            Err(Verdict::Refused(failure)) if failure.reason == Reason::Forbidden && !was_found => {
                Ok(())
            }
            Err(verdict) => Err(verdict),
        }
    }
}
