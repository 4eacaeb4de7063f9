//! Changes the records in an object's metadata: its owner, its users and its field managers.
//!
//! These are merge patches, which touch no field that they do not name. Each is conditional on the
//! resource version that it was computed from, because other designs change the same records under
//! other Leases.

use http::{Request, StatusCode};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    Cluster,
    apply::{self, Patch},
    object::{self, DESIGN_LABEL},
};
use crate::{
    kubernetes::client::{Reply, discovery::Resource, with_json},
    policy::{
        deletion::Exit,
        managed_fields,
        ownership::{
            self, COMPONENT_ID, Instance, OWNERSHIP_ANNOTATIONS, Owner, managers,
            tracking::{SharingDesign, Tracking, user_key},
        },
        proof::{APPLIED, DEPENDS_ON, TRACKING},
        responses::classify::{self, RequestEffect, Subject, Verdict},
    },
    wire::Metadata,
};

/// Number of times that the managed fields are computed again, if controllers write the object in
/// between.
const TRIES: u32 = 10;

/// An object whose records are changed.
pub(crate) struct MetadataPatcher<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) subject: &'a Subject<'a>,
    pub(crate) resource: &'a Resource,
    pub(crate) instance: &'a Instance,
    pub(crate) deadline: Instant,
}

impl MetadataPatcher<'_> {
    /// Reads the object; `None` if it does not exist.
    pub(crate) async fn read(&self) -> Result<Option<Value>, Verdict> {
        object::read_whole(self.cluster, self.subject, self.resource, self.deadline).await
    }

    /// Sets or removes the record that the instance uses the object. Fails if the object has
    /// changed since it was `read`.
    pub(crate) async fn set_user(
        &self,
        read: &Metadata,
        user: Option<&SharingDesign>,
    ) -> Result<(), Verdict> {
        let key = user_key(&self.instance.id);
        let changes = json!({
            "labels": {&key: user.map(|_| "true")},
            "annotations": {&key: user.map(SharingDesign::text)},
        });
        self.change(&self.instance.manager, read, changes).await.map(drop)
    }

    /// Makes the instance the owner of an object that no design owns. Controllers write the object
    /// at any time, so only its uid must still be that of `read`.
    pub(crate) async fn adopt(&self, read: &Metadata, tracking: &Tracking) -> Result<(), Verdict> {
        let Instance { id, manager, .. } = self.instance;
        for _ in 0..TRIES {
            let Some(object) = self.read().await? else { return Ok(()) };
            let now = Metadata::of(&object);
            if now.uid != read.uid || ownership::owner(&now, id) != Owner::Nobody {
                return Ok(());
            }

            let changes = json!({
                "labels": {DESIGN_LABEL: id},
                "annotations": {TRACKING: tracking},
                "resourceVersion": now.resource_version,
            });
            if let Some(object) = self.patch(manager, changes).await? {
                // If the migration fails, the next deployment of the object makes up for it.
                self.migrate(object, manager).await.ok();
                return Ok(());
            }
        }
        Err(classify::changed_meanwhile(self.subject))
    }

    /// Ends the instance's use of the object. `read` is the metadata that the decision was based
    /// on.
    pub(super) async fn leave(&self, read: &Metadata, exit: &Exit) -> Result<(), Verdict> {
        let (manager, changes) = match exit {
            Exit::User(user) => return self.set_user(read, user.as_ref()).await,
            Exit::RemoveFields => return self.remove_fields(read).await,
            Exit::Disown => return self.disown(read).await,
            Exit::Owner(tracking) => {
                (self.instance.manager.clone(), json!({"annotations": {TRACKING: tracking}}))
            }
            Exit::PassTo(SharingDesign { tracking, component, depends_on }) => {
                let key = user_key(&tracking.id);
                let depends_on = Some(depends_on).filter(|ids| !ids.is_empty());
                let annotations = json!({
                    &key: null,
                    APPLIED: null,
                    TRACKING: tracking,
                    COMPONENT_ID: component,
                    DEPENDS_ON: depends_on,
                });
                let labels = json!({&key: null, DESIGN_LABEL: tracking.id});
                (
                    ownership::manager(&tracking.id),
                    json!({"labels": labels, "annotations": annotations}),
                )
            }
        };

        let object = self.change(&manager, read, changes).await?;
        // If the migration fails, the owner's next deployment makes up for it.
        self.migrate(object, &manager).await.ok();
        Ok(())
    }

    async fn remove_fields(&self, read: &Metadata) -> Result<(), Verdict> {
        let Self { cluster, subject, resource, instance, deadline } = *self;
        let manager = &instance.manager;
        if let Some(object) =
            self.read().await?.filter(|object| managers::needs_migration(object, instance))
        {
            self.migrate(object, manager).await?;
        }

        // Applying an empty manifest removes the fields that no other manager owns. The uid keeps
        // the apply from creating the object.
        let metadata = json!({"name": subject.name, "uid": read.uid});
        let manifest =
            json!({"apiVersion": subject.api_version, "kind": subject.kind, "metadata": metadata})
                .to_string()
                .into();
        let subject = subject.clone();
        let patch = Patch {
            subject,
            resource,
            manifest,
            known_version: None,
            manager,
            force: false,
            attempt: 1,
            lost_since: None,
        };
        let body = apply::apply(cluster, &patch, deadline).await.result?.body;

        let rest = Metadata::of(&serde_json::from_slice(&body).unwrap_or_default());
        // The apply does not remove metadata that an adapter or a merge patch has written.
        if instance.owner_of_planned(&rest) == Owner::Ours {
            let annotations = null_ownership_annotations();
            self.change(
                manager,
                &rest,
                json!({"labels": {DESIGN_LABEL: null}, "annotations": annotations}),
            )
            .await?;
        } else if rest.annotations.contains_key(&user_key(&instance.id)) {
            self.set_user(&rest, None).await?;
        }
        Ok(())
    }

    /// Removes the design's ownership metadata and its field manager. As long as that manager owned
    /// a field, other tools would conflict with it, and could not remove the field.
    async fn disown(&self, read: &Metadata) -> Result<(), Verdict> {
        let annotations = null_ownership_annotations();
        for _ in 0..TRIES {
            let Some(object) = self.read().await? else { return Ok(()) };
            let now = Metadata::of(&object);

            // Controllers write the object at any time. Only a change of what was judged needs a
            // new decision.
            if (&now.uid, &now.labels, now.annotations.get(TRACKING))
                != (&read.uid, &read.labels, read.annotations.get(TRACKING))
            {
                break;
            }

            let others = managers::without(&object, &self.instance.manager).into_json();
            let changes = json!({
                "labels": {DESIGN_LABEL: null},
                "annotations": annotations,
                managed_fields::KEY: managed_fields::to_send(&others),
                "resourceVersion": now.resource_version,
            });
            if self.patch(&self.instance.manager, changes).await?.is_some() {
                return Ok(());
            }
        }
        Err(classify::changed_meanwhile(self.subject))
    }

    /// Moves the fields of former managers to `manager`, whose design owns the object. No value
    /// changes, so no pod restarts.
    pub(crate) async fn migrate(&self, mut object: Value, manager: &str) -> Result<(), Verdict> {
        for _ in 0..TRIES {
            let Some(entries) = managers::merged(&object, manager) else { return Ok(()) };
            let changes = json!({
                managed_fields::KEY: entries,
                "resourceVersion": object["metadata"]["resourceVersion"],
            });
            if self.patch(manager, changes).await?.is_some() {
                return Ok(());
            }

            match self.read().await? {
                Some(now) if design_label(&now) == design_label(&object) => object = now,
                _ => break,
            }
        }
        Err(classify::changed_meanwhile(self.subject))
    }

    async fn change(
        &self,
        manager: &str,
        read: &Metadata,
        mut changes: Value,
    ) -> Result<Value, Verdict> {
        changes["resourceVersion"] = read.resource_version.as_str().into();
        self.patch(manager, changes).await?.ok_or_else(|| classify::changed_meanwhile(self.subject))
    }

    /// Sends a JSON merge patch (RFC 7386).
    pub(super) async fn merge(&self, manager: &str, patch: &Value) -> Result<Reply, Verdict> {
        let Self { cluster, subject, resource, deadline, .. } = *self;
        let path = format!("{}?fieldManager={manager}", object::path(subject, resource));
        let request = with_json(Request::patch(path), "application/merge-patch+json", patch)?;

        let target = object::target("PATCH", subject, resource, 1);
        cluster
            .send(request, &target, deadline)
            .await
            .map_err(|why| classify::classify_no_response(subject, RequestEffect::Writes, &why))
    }

    /// Returns the patched object; `None` if it has changed or is gone.
    async fn patch(&self, manager: &str, metadata: Value) -> Result<Option<Value>, Verdict> {
        let Self { cluster, subject, .. } = *self;
        let reply = self.merge(manager, &json!({"metadata": metadata})).await?;
        match reply.status {
            StatusCode::OK => match serde_json::from_slice::<Value>(&reply.body) {
                Ok(object) if object["metadata"]["name"] == subject.name => Ok(Some(object)),
                _ => Err(classify::unexpected_response(subject, "it is not the object")),
            },
            StatusCode::CONFLICT => Ok(None),
            _ if object::is_not_found(&reply, subject) => Ok(None),
            _ => {
                // A webhook may quote the object's values.
                let live = self.read().await.ok().flatten().unwrap_or_default().to_string();
                Err(reply.classify(subject, &cluster.secrets_around(live.as_bytes())))
            }
        }
    }
}

/// Returns the annotations of a merge patch that removes the ownership annotations.
fn null_ownership_annotations() -> Value {
    OWNERSHIP_ANNOTATIONS.into_iter().map(|key| (key, Value::Null)).collect()
}

fn design_label(object: &Value) -> &Value {
    &object["metadata"]["labels"][DESIGN_LABEL]
}
