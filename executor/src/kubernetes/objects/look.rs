//! Reads an object that others write or remove.

use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::{
    Cluster,
    object::{self, ReadResult},
};
use crate::{
    kubernetes::client::discovery::{self, Absence, Resource},
    policy::responses::{
        Reason,
        classify::{self, Subject, Verdict},
    },
};

/// Location of an object, which need not exist.
pub(crate) struct ObjectLocation<'a> {
    /// The object. Its namespace is empty if the kind is cluster-scoped.
    pub(crate) subject: Subject<'a>,
    pub(crate) resource: Resource,
}

impl<'a> ObjectLocation<'a> {
    /// Returns the location of an object in this version of its group.
    pub(crate) fn new(subject: &Subject<'a>, api_version: &'a str, resource: Resource) -> Self {
        let namespace = if resource.namespaced { subject.namespace } else { "" };
        Self { subject: Subject { api_version, namespace, ..subject.clone() }, resource }
    }
}

/// Reason why an object could not be read.
pub(crate) enum Unseen {
    /// The cluster does not serve the kind.
    NotServed,
    /// Discovery or the read failed.
    Unreadable(Verdict),
}

impl Cluster {
    /// Finds the location of an object.
    pub(crate) async fn locate<'a>(
        &self,
        subject: &Subject<'a>,
        deadline: Instant,
    ) -> Result<ObjectLocation<'a>, Unseen> {
        let discovered =
            self.find(subject.api_version, subject.kind, Instant::now(), deadline).await;
        let resource = discovered.map_err(|error| match error {
            discovery::Error::Unknown { .. } => Unseen::NotServed,
            discovery::Error::NoVersion => Unseen::Unreadable(classify::no_version(subject)),
            discovery::Error::Failed(why) => {
                Unseen::Unreadable(classify::discovery_failed(subject, &why.to_string()))
            }
        })?;
        Ok(ObjectLocation::new(subject, subject.api_version, resource))
    }

    /// Reads an object as `T`, in the format that `accept` requests.
    pub(crate) async fn look<T: DeserializeOwned>(
        &self,
        subject: &Subject<'_>,
        accept: &'static str,
        deadline: Instant,
    ) -> Result<ReadResult<T>, Unseen> {
        let place = self.locate(subject, deadline).await?;
        match object::read(self, &place.subject, &place.resource, accept, deadline).await {
            // The cached discovery may be older than the deletion of the CRD. The failed read has
            // dropped the cache, so `locate` reads discovery again.
            Err(Verdict::Again { failure, .. }) if failure.reason == Reason::KindUnknown => {
                let ObjectLocation { subject, resource } = self.locate(subject, deadline).await?;
                object::read(self, &subject, &resource, accept, deadline)
                    .await
                    .map_err(Unseen::Unreadable)
            }
            read => read.map_err(Unseen::Unreadable),
        }
    }

    /// Reads an object in any version that is served, since all versions have the same objects.
    /// Returns `None` if the cluster proves that it serves no version, so that there is no object.
    pub(crate) async fn look_in_any_version<T: DeserializeOwned>(
        &self,
        subject: &Subject<'_>,
        accept: &'static str,
        deadline: Instant,
    ) -> Result<Option<ReadResult<T>>, Verdict> {
        match self.look(subject, accept, deadline).await {
            Ok(read) => return Ok(Some(read)),
            Err(Unseen::Unreadable(verdict)) => return Err(verdict),
            Err(Unseen::NotServed) => {}
        }

        match self.absence(subject.api_version, subject.kind, deadline).await {
            Ok(Absence::Proven) => Ok(None),
            Ok(Absence::Elsewhere(api_version, resource)) => {
                let ObjectLocation { subject, resource } =
                    ObjectLocation::new(subject, &api_version, resource);
                object::read(self, &subject, &resource, accept, deadline).await.map(Some)
            }
            Err(why) => Err(classify::discovery_failed(subject, &why.to_string())),
        }
    }
}
