//! Follows the owner references of objects, such as from a pod to its ReplicaSet and on to its
//! Deployment.

use std::{
    collections::{HashMap, HashSet},
    ops::ControlFlow,
};

use tokio::time::Instant;

use super::{Cluster, object};
use crate::{
    kubernetes::client::{
        discovery::{self, Resource},
        read_error::ReadError,
    },
    policy::{deletion::Live, responses::classify::Subject},
    wire::{Metadata, OwnerReference},
};

/// Maximum number of owners that are followed from one object.
const MOST: usize = 32;

/// Judges an owner. Breaks with `None` if neither this owner nor its own owners can be the result
/// of the search.
pub(crate) type OwnerVisitor<'a, T> = &'a (dyn Fn(Live<'_>) -> ControlFlow<Option<T>> + Sync);

/// Reads owners on one cluster, each once.
pub(crate) struct OwnerReader<'a> {
    cluster: &'a Cluster,
    deadline: Instant,
    /// The owners that were read, by uid; `None` for an owner that is gone.
    read: HashMap<String, Result<Option<Metadata>, ReadError>>,
}

impl<'a> OwnerReader<'a> {
    pub(crate) fn new(cluster: &'a Cluster, deadline: Instant) -> Self {
        Self { cluster, deadline, read: HashMap::new() }
    }

    /// Returns the first finding of `judge` among the owners of an object. `judge` first sees only
    /// what the owner reference shows. If it does not break, the owner is read and judged again.
    ///
    /// # Errors
    ///
    /// Fails if an owner cannot be read.
    pub(crate) async fn find<T>(
        &mut self,
        object: &Metadata,
        judge: OwnerVisitor<'_, T>,
    ) -> Result<Option<T>, ReadError> {
        let mut pending = object.owner_references.clone();
        let mut seen = HashSet::new();
        while let Some(owner) = pending.pop() {
            if !seen.insert(owner.uid.clone()) || seen.len() > MOST {
                continue;
            }

            let OwnerReference { api_version, kind, name, uid } = &owner;
            let name = name.clone();
            let uid = uid.clone();
            let namespace = object.namespace.clone();
            let metadata = &Metadata { name, uid, namespace, ..Metadata::default() };
            let mut judged = judge(Live { api_version, kind, plural: "", metadata });

            if judged.is_continue() {
                let Some(metadata) = self.read(&owner, &object.namespace).await? else { continue };
                judged = judge(Live { api_version, kind, plural: "", metadata: &metadata });
                if judged.is_continue() {
                    pending.extend(metadata.owner_references);
                }
            }

            if let ControlFlow::Break(Some(finding)) = judged {
                return Ok(Some(finding));
            }
        }
        Ok(None)
    }

    async fn read(
        &mut self,
        owner: &OwnerReference,
        namespace: &str,
    ) -> Result<Option<Metadata>, ReadError> {
        if !self.read.contains_key(&owner.uid) {
            self.read.insert(
                owner.uid.clone(),
                read(self.cluster, owner, namespace, self.deadline).await,
            );
        }
        self.read[&owner.uid].clone()
    }
}

/// Reads the owner of an object in `namespace`; `None` if it is gone.
pub(super) async fn read(
    cluster: &Cluster,
    OwnerReference { api_version, kind, name, uid }: &OwnerReference,
    namespace: &str,
    deadline: Instant,
) -> Result<Option<Metadata>, ReadError> {
    let resource = resource_of(cluster, api_version, kind, deadline).await?;
    let subject = Subject::new(
        &cluster.name,
        api_version,
        kind,
        if resource.namespaced { namespace } else { "" },
        name,
    );
    match object::read_metadata_only(cluster, &subject, &resource, deadline).await {
        Ok(Some(metadata)) if metadata.uid == *uid => Ok(Some(metadata)),
        Ok(_) => Ok(None),
        Err(verdict) => Err(verdict.into()),
    }
}

/// Returns the resource of a kind.
pub(crate) async fn resource_of(
    cluster: &Cluster,
    api_version: &str,
    kind: &str,
    deadline: Instant,
) -> Result<Resource, ReadError> {
    cluster.find(api_version, kind, Instant::now(), deadline).await.map_err(|error| match error {
        discovery::Error::Failed(why) => why,
        discovery::Error::NoVersion | discovery::Error::Unknown { .. } => {
            ReadError::KindNotServed { api_version: api_version.to_owned(), kind: kind.to_owned() }
        }
    })
}
