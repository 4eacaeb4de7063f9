//! The Secrets that hold a design's revisions. They are named after the digest of their content, so
//! they never change.

use std::{collections::BTreeSet, io::Read as _};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use http::{Request, StatusCode, header};
use prost::Message as _;
use serde_json::{Value, json};
use switchyard_proto::v1;
use tokio::time::Instant;

use super::{
    Cluster,
    lease::{self, MANAGED_BY},
    listing::{self, Kind, ListError},
    object::{self, METADATA_ONLY},
};
use crate::{
    kubernetes::client::{discovery::Resource, with_json},
    policy::{
        deletion::hook::REVISION_OF,
        deployment::{
            Deployment,
            revisions::{Revision, RevisionLocation, StoredRevisionSource},
        },
        responses::{
            Failure, Reason,
            classify::{self, RequestEffect, Subject, Verdict},
        },
    },
    wire::Metadata,
};

/// Annotation with the namespace of the deployment's objects, which tells the copies of a design
/// apart.
const HOME: &str = "switchyard.dev/deployed-to";
/// Bytes of the steps in one Secret, which holds 1 MiB.
const PART: usize = 900 * 1024;
/// Maximum number of Secrets of one revision.
pub(crate) const MOST_PARTS: u32 = 16;

/// Bytes that a source may have once it is decompressed. A few bytes can stand for gigabytes.
const LARGEST_SOURCE: u64 = 64 << 20;

/// A revision or its source as it is stored. Both parts may hold secret values.
#[derive(Default)]
pub(crate) struct RevisionContent {
    /// Empty in a source.
    pub(crate) header: Bytes,
    /// Compressed.
    pub(crate) steps: Bytes,
}

/// The revisions of a design on a cluster.
#[derive(Clone, Copy)]
pub(crate) struct RevisionStore<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) design: &'a str,
    pub(crate) deadline: Instant,
}

impl RevisionContent {
    pub(crate) fn parts(&self) -> u32 {
        u32::try_from(self.steps.len().div_ceil(PART)).unwrap_or(u32::MAX)
    }
}

fn secrets() -> Resource {
    Resource::namespaced("secrets")
}

impl RevisionStore<'_> {
    fn names(&self, RevisionLocation { digest, parts, .. }: RevisionLocation<'_>) -> Vec<String> {
        let start = lease::name_of(self.design);
        (1..=parts.min(MOST_PARTS)).map(|part| format!("{start}-{digest:.16}-{part}")).collect()
    }

    fn subject<'a>(&'a self, namespace: &'a str, name: &'a str) -> Subject<'a> {
        Subject::new(&self.cluster.name, "v1", "Secret", namespace, name)
    }

    /// Creates the Secrets of a revision, unless they exist. `home` is the namespace of the
    /// deployment's objects.
    pub(crate) async fn write(
        &self,
        place: RevisionLocation<'_>,
        content: &RevisionContent,
        home: &str,
    ) -> Result<(), Failure> {
        let namespace = place.namespace;
        for (ix, (name, steps)) in
            self.names(place).iter().zip(content.steps.chunks(PART)).enumerate()
        {
            let mut secret = json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "type": "switchyard.dev/revision",
                "metadata": {
                    "name": name,
                    "labels": {REVISION_OF: self.design, MANAGED_BY.0: MANAGED_BY.1},
                    "annotations": {HOME: home},
                },
                "immutable": true,
                "data": {"steps": STANDARD.encode(steps)},
            });
            if ix == 0 {
                secret["data"]["header"] = STANDARD.encode(&content.header).into();
            }

            let request = Request::post(object::collection("v1", &secrets(), namespace));
            self.send(
                request,
                "POST",
                StatusCode::CONFLICT,
                &self.subject(namespace, name),
                &secret,
            )
            .await?;
        }
        Ok(())
    }

    /// Reads a revision; `None` if one of its Secrets is gone or damaged.
    pub(crate) async fn read(
        &self,
        place: RevisionLocation<'_>,
    ) -> Result<Option<RevisionContent>, Failure> {
        let mut header = None;
        let mut steps = Vec::new();
        for name in self.names(place) {
            let read = object::read_built_in::<Value>(
                self.cluster,
                object::SECRET,
                place.namespace,
                &name,
                self.deadline,
            )
            .await;
            let Some(secret) = read.map_err(failure)? else { return Ok(None) };

            let Some(part) = decode_data(&secret, "steps") else { return Ok(None) };
            steps.extend(part);
            header = header.or_else(|| decode_data(&secret, "header"));
        }
        Ok(Some(RevisionContent { header: header.unwrap_or_default().into(), steps: steps.into() }))
    }

    /// Reads the source of a revision; `None` if one of its Secrets is gone, or the content does
    /// not have the recorded digest.
    pub(crate) async fn read_source(
        &self,
        source: &StoredRevisionSource,
    ) -> Result<Option<v1::PlanSource>, Failure> {
        Ok(self.read(source.place()).await?.and_then(|content| decode_source(&content, source)))
    }

    /// Returns the record without the revisions and sources that the cluster has lost; `None` if
    /// nothing is known to be lost. The older revisions are checked only if a part of the applied
    /// or the newest revision is lost.
    pub(crate) async fn without_lost(&self, record: &Deployment) -> Option<Deployment> {
        let in_use = record.applied().into_iter().chain(record.revisions.last());
        if self.lost(in_use).await.is_empty() {
            return None;
        }
        let lost = self.lost(record.revisions.iter()).await;
        Some(record.without_lost(|place| lost.iter().any(|lost_place| lost_place.is_same(place))))
    }

    async fn lost<'r>(
        &self,
        revisions: impl Iterator<Item = &'r Revision>,
    ) -> Vec<RevisionLocation<'r>> {
        let mut reads = Vec::new();
        for place in BTreeSet::from_iter(revisions.flat_map(Revision::places)) {
            reads.push(async move {
                let name = self.names(place).pop()?;
                let subject = self.subject(place.namespace, &name);
                let read =
                    object::read_metadata_only(self.cluster, &subject, &secrets(), self.deadline)
                        .await;
                matches!(read, Ok(None)).then_some(place)
            });
        }
        join_all(reads).await.into_iter().flatten().collect()
    }

    pub(crate) async fn delete(&self, place: RevisionLocation<'_>) -> Result<(), Failure> {
        self.delete_named(place.namespace, self.names(place)).await
    }

    /// Deletes all revisions of the design in a namespace, including revisions that no record names
    /// because a run or a Lease was lost.
    pub(crate) async fn delete_all(&self, namespace: &str) -> Result<(), Failure> {
        let secrets = self.list(namespace).await.map_err(unlisted)?;
        self.delete_named(namespace, secrets.into_iter().map(|secret| secret.name).collect()).await
    }

    /// Deletes the revisions of one deployment that are not among the `named` ones. This is for a
    /// deployment whose last run has not recorded its end.
    pub(crate) async fn delete_unrecorded(
        &self,
        namespace: &str,
        of: &Deployment,
        named: &[RevisionLocation<'_>],
    ) -> Result<(), Failure> {
        let mut secrets = match self.list(namespace).await {
            // The same credentials cannot have stored a revision there either.
            Err(ListError::Forbidden(_)) => return Ok(()),
            listed => listed.map_err(unlisted)?,
        };

        let named: Vec<_> = named.iter().flat_map(|place| self.names(*place)).collect();
        secrets.retain(|secret| belongs_to(secret, of) && !named.contains(&secret.name));
        self.delete_named(namespace, secrets.into_iter().map(|secret| secret.name).collect()).await
    }

    async fn list(&self, namespace: &str) -> Result<Vec<Metadata>, ListError> {
        let kind = Kind::built_in("v1", "Secret", "secrets");
        let mut revision_secrets = listing::labelled(
            self.cluster,
            &kind,
            namespace,
            (REVISION_OF, self.design),
            self.deadline,
        )
        .await?;
        revision_secrets.retain(|secret| secret.name.starts_with(&lease::name_of(self.design)));
        Ok(revision_secrets)
    }

    async fn delete_named(&self, namespace: &str, names: Vec<String>) -> Result<(), Failure> {
        try_join_all(names.into_iter().map(|name| self.delete_secret(namespace, name)))
            .await
            .map(drop)
    }

    async fn delete_secret(&self, namespace: &str, name: String) -> Result<(), Failure> {
        let subject = self.subject(namespace, &name);
        let request = Request::delete(object::path(&subject, &secrets()));
        self.send(request, "DELETE", StatusCode::NOT_FOUND, &subject, &json!({})).await
    }

    /// Sends a write. The status `as_good` means that there was nothing to do.
    async fn send(
        &self,
        request: http::request::Builder,
        method: &'static str,
        as_good: StatusCode,
        subject: &Subject<'_>,
        body: &Value,
    ) -> Result<(), Failure> {
        let request = request.header(header::ACCEPT, METADATA_ONLY);
        let request = with_json(request, "application/json", body);
        let request = request.map_err(|error| failure(error.into()))?;

        let resource = secrets();
        let reply = self
            .cluster
            .send(request, &object::target(method, subject, &resource, 1), self.deadline)
            .await;
        let effect =
            if method == "DELETE" { RequestEffect::Deletes } else { RequestEffect::Writes };
        let reply =
            reply.map_err(|why| failure(classify::classify_no_response(subject, effect, &why)))?;

        if reply.status.is_success() || reply.status == as_good {
            return Ok(());
        }
        // A webhook may quote the Secret.
        let secrets = self.cluster.secrets_around(body.to_string().as_bytes());
        Err(failure(reply.classify(subject, &secrets)))
    }
}

fn decode_data(secret: &Value, key: &str) -> Option<Vec<u8>> {
    STANDARD.decode(secret["data"][key].as_str()?).ok()
}

/// Decompresses and decodes a source; `None` if it is damaged or does not have the recorded digest.
fn decode_source(
    content: &RevisionContent,
    source: &StoredRevisionSource,
) -> Option<v1::PlanSource> {
    let mut encoded = Vec::new();
    zstd::Decoder::new(&*content.steps)
        .ok()?
        .take(LARGEST_SOURCE)
        .read_to_end(&mut encoded)
        .ok()?;

    if StoredRevisionSource::digest_of(&encoded) == source.digest {
        v1::PlanSource::decode(&*encoded).ok()
    } else {
        None
    }
}

/// Reports whether a Secret holds a revision of this deployment, and not of another copy of the
/// design.
fn belongs_to(secret: &Metadata, deployment: &Deployment) -> bool {
    match secret.annotations.get(HOME) {
        Some(home) => *home == deployment.namespace,
        // An earlier release has stored the Secret. If it is older than the deployment's last run,
        // it may belong to another copy.
        None => secret.creation_timestamp >= deployment.time,
    }
}

/// Returns the values that were encrypted for any revision of a deployment, as far as they can be
/// read.
pub(crate) async fn secret_values(
    cluster: &Cluster,
    deployment: &Deployment,
    deadline: Instant,
) -> Vec<String> {
    let revisions = RevisionStore { cluster, design: &deployment.design, deadline };
    let mut reads = Vec::new();
    for source in deployment.revisions.iter().filter_map(|revision| revision.source.as_ref()) {
        if source.has_secret_values {
            reads.push(revisions.read_source(source));
        }
    }

    join_all(reads)
        .await
        .into_iter()
        .flatten()
        .flatten()
        .flat_map(|source| source.secret_values)
        .collect()
}

fn unlisted(why: ListError) -> Failure {
    Failure::new(Reason::UnexpectedAnswer, why.to_string())
}

fn failure(verdict: Verdict) -> Failure {
    verdict.failure().clone()
}
