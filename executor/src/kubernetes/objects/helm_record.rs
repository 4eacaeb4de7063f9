//! Helm's record of a release, which is one Secret or ConfigMap for each revision.

use futures::future::try_join_all;
use http::{Request, StatusCode, header};
use kube::client::Body;
use serde_json::Value;
use switchyard_proto::v1::{ReleaseHistory, ReleaseRevision};
use switchyard_service::helm::release;
use tokio::time::Instant;

use super::{
    Cluster,
    listing::{self, Kind, ListError},
    object::{self, METADATA_ONLY},
};
use crate::{
    kubernetes::client::read_error::ReadError, policy::responses::classify::Subject, wire::Metadata,
};

/// The record of a release that was not uninstalled.
pub(crate) struct HelmRecord<'a> {
    cluster: &'a Cluster,
    kind: Kind,
    namespace: &'a str,
    deadline: Instant,
    /// The oldest first. There is at least one.
    revisions: Vec<Revision>,
}

struct Revision {
    number: u32,
    status: String,
    /// The name of its Secret or ConfigMap.
    object: String,
}

impl<'a> HelmRecord<'a> {
    /// Finds the release with this name.
    ///
    /// # Errors
    ///
    /// [`ListError::Forbidden`] if no release was found, and the credentials may not list Secrets.
    pub(crate) async fn find(
        cluster: &'a Cluster,
        (namespace, name): (&'a str, &str),
        deadline: Instant,
    ) -> Result<Option<Self>, ListError> {
        let find_in = async |kind: Kind| {
            let listed =
                listing::labelled(cluster, &kind, namespace, ("owner", "helm"), deadline).await?;
            let mut revisions: Vec<_> =
                listed.iter().filter_map(|object| Revision::of(object, name)).collect();
            revisions.sort_by_key(|revision| revision.number);

            let exists = revisions.last().is_some_and(|last| last.status != "uninstalled");
            Ok(exists.then_some(Self { cluster, kind, namespace, deadline, revisions }))
        };

        match tokio::join!(
            find_in(Kind::built_in("v1", "Secret", "secrets")),
            find_in(Kind::built_in("v1", "ConfigMap", "configmaps"))
        ) {
            (Ok(Some(record)), _) | (_, Ok(Some(record))) => Ok(Some(record)),
            (_, Err(failed @ ListError::Failed(_))) | (Err(failed), _) => Err(failed),
            (Ok(None), _) => Ok(None),
        }
    }

    /// Returns the status of the release if helm is working on it, or was interrupted.
    pub(crate) fn unfinished(&self) -> Option<&str> {
        let status = self.revisions.last()?.status.as_str();
        (status.starts_with("pending") || status == "uninstalling").then_some(status)
    }

    pub(crate) fn last_number(&self) -> u32 {
        self.revisions.last().map_or(0, |revision| revision.number)
    }

    /// Reads the revision that `helm upgrade` would start from, and the later failed revisions.
    pub(crate) async fn read(&self) -> Result<ReleaseHistory, ReadError> {
        let deployed = self.revisions.iter().rposition(|revision| revision.status == "deployed");
        // If none has succeeded, each may have left objects, and the newest has the values.
        let mut reads = Vec::new();
        for revision in &self.revisions[deployed.unwrap_or_default()..] {
            reads.push(self.read_revision(revision));
        }
        if deployed.is_none() {
            reads.reverse();
        }

        Ok(ReleaseHistory {
            revisions: try_join_all(reads).await?,
            last_number: self.last_number(),
            is_deployed: deployed == Some(self.revisions.len() - 1),
        })
    }

    async fn read_revision(&self, revision: &Revision) -> Result<ReleaseRevision, ReadError> {
        let subject = self.subject(revision);
        let found: Option<Value> =
            object::read_whole(self.cluster, &subject, &self.kind.resource, self.deadline).await?;

        let decoding = tokio::task::spawn_blocking(move || release::from_record(&found?));
        let damaged = || ReadError::Unusable(format!("{} is gone or damaged", revision.object));
        decoding.await.ok().flatten().ok_or_else(damaged)
    }

    /// Deletes the revisions that were found. The newest goes last, so the release stays whole if
    /// this fails.
    pub(crate) async fn remove(&self) -> Result<(), ReadError> {
        let Self { cluster, kind, deadline, .. } = self;
        for revision in &self.revisions {
            let subject = self.subject(revision);
            let request = Request::delete(object::path(&subject, &kind.resource));
            let request = request.header(header::ACCEPT, METADATA_ONLY).body(Body::empty())?;
            let target = object::target("DELETE", &subject, &kind.resource, 1);

            let reply = cluster.send(request, &target, *deadline).await?;
            if reply.status != StatusCode::OK && !object::is_not_found(&reply, &subject) {
                return Err(reply.classify(&subject, &cluster.secrets_around(b"{}")).into());
            }
        }
        Ok(())
    }

    fn subject<'s>(&'s self, revision: &'s Revision) -> Subject<'s> {
        Subject::new(&self.cluster.name, "v1", &self.kind.kind, self.namespace, &revision.object)
    }
}

impl Revision {
    /// Reads a revision of the release `name` from the metadata of a Secret or ConfigMap.
    fn of(object: &Metadata, name: &str) -> Option<Self> {
        let labels = &object.labels;
        labels.get("name").filter(|release| *release == name)?;

        let number = labels.get("version")?.parse().ok()?;
        Some(Self { number, status: labels.get("status")?.clone(), object: object.name.clone() })
    }
}
