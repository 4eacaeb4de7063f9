//! The Secrets that hold a design's revisions. They are named after the digest of their content, so they never change.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures::future::try_join_all;
use http::{Request, StatusCode, header};
use kube::client::Body;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    Cluster,
    lease::{self, MANAGED_BY},
    listing::{self, Ask, Kind, METADATA_LIST, Piece, Unlisted},
    object::{self, Found, METADATA_ONLY},
};
use crate::{
    kubernetes::client::discovery::Resource,
    policy::{
        deletion::hook::REVISION_OF,
        deployment::{Deployment, revisions::Revision},
        responses::{
            classify::{self, Effect, Subject, Verdict},
            failure::{Failure, Reason},
        },
    },
    wire::{Bare, List, Metadata},
};

/// Annotation with the namespace of the deployment's objects, which tells the copies of a design apart.
const HOME: &str = "switchyard.dev/deployed-to";
/// Bytes of the steps in one Secret, which holds 1 MiB.
const PART: usize = 900 * 1024;
/// Maximum number of Secrets of one revision.
pub(crate) const MOST_PARTS: u32 = 16;

/// A revision as it is stored. Both parts may hold secret values.
pub(crate) struct Content {
    pub(crate) header: Bytes,
    /// Compressed.
    pub(crate) steps: Bytes,
}

/// The revisions of a design on a cluster.
#[derive(Clone, Copy)]
pub(crate) struct Revisions<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) design: &'a str,
    pub(crate) deadline: Instant,
}

impl Content {
    pub(crate) fn parts(&self) -> u32 {
        u32::try_from(self.steps.len().div_ceil(PART)).unwrap_or(u32::MAX)
    }
}

fn secrets() -> Resource {
    Resource { plural: "secrets".into(), namespaced: true, has_status: false }
}

impl Revisions<'_> {
    fn names(&self, digest: &str, parts: u32) -> Vec<String> {
        let start = lease::name_of(self.design);
        (1..=parts.min(MOST_PARTS)).map(|part| format!("{start}-{digest:.16}-{part}")).collect()
    }

    fn subject<'a>(&'a self, namespace: &'a str, name: &'a str) -> Subject<'a> {
        Subject::new(&self.cluster.name, "v1", "Secret", namespace, name)
    }

    /// Creates the Secrets that do not exist. `home` is the namespace of the deployment's objects.
    pub(crate) async fn write(
        &self,
        Revision { namespace, digest, .. }: &Revision,
        content: &Content,
        home: &str,
    ) -> Result<(), Failure> {
        for (ix, (name, steps)) in
            self.names(digest, content.parts()).iter().zip(content.steps.chunks(PART)).enumerate()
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
            self.send(request, ("POST", StatusCode::CONFLICT), &self.subject(namespace, name), &secret).await?;
        }
        Ok(())
    }

    /// Returns `None` if one of its Secrets is gone or damaged.
    pub(crate) async fn read(&self, revision: &Revision) -> Result<Option<Content>, Failure> {
        let mut header = None;
        let mut steps = Vec::new();
        for name in self.names(&revision.digest, revision.parts) {
            let subject = self.subject(&revision.namespace, &name);
            let read =
                object::read::<Value>(self.cluster, &subject, &secrets(), "application/json", self.deadline).await;
            let Found::There(secret) = read.map_err(failure)? else { return Ok(None) };
            let data = |key: &str| STANDARD.decode(secret["data"][key].as_str()?).ok();
            let Some(part) = data("steps") else { return Ok(None) };
            steps.extend(part);
            header = header.or_else(|| data("header"));
        }
        Ok(header.map(|header| Content { header: header.into(), steps: steps.into() }))
    }

    pub(crate) async fn delete(&self, revision: &Revision) -> Result<(), Failure> {
        self.delete_named(&revision.namespace, self.names(&revision.digest, revision.parts)).await
    }

    /// Deletes all revisions of the design in a namespace, also those that no record names since a run or a Lease was lost.
    pub(crate) async fn delete_all(&self, namespace: &str) -> Result<(), Failure> {
        let secrets = self.list(namespace).await.map_err(unlisted)?;
        self.delete_named(namespace, secrets.into_iter().map(|secret| secret.name).collect()).await
    }

    /// Deletes the revisions of one deployment that are not among the `named` ones. Its last run has not recorded its end.
    pub(crate) async fn delete_unrecorded(
        &self,
        namespace: &str,
        of: &Deployment,
        named: &[&Revision],
    ) -> Result<(), Failure> {
        let mut secrets = match self.list(namespace).await {
            // The same credentials cannot have stored one there either.
            Err(Unlisted::Forbidden(_)) => return Ok(()),
            listed => listed.map_err(unlisted)?,
        };
        let named: Vec<_> = named.iter().flat_map(|revision| self.names(&revision.digest, revision.parts)).collect();
        let is_its_own = |secret: &Metadata| match secret.annotations.get(HOME) {
            Some(home) => *home == of.namespace,
            // An earlier release has stored it, and one from before that run may be that of another copy.
            None => secret.creation_timestamp >= of.time,
        };
        secrets.retain(|secret| is_its_own(secret) && !named.contains(&secret.name));
        self.delete_named(namespace, secrets.into_iter().map(|secret| secret.name).collect()).await
    }

    async fn list(&self, namespace: &str) -> Result<Vec<Metadata>, Unlisted> {
        let kind = Kind { api_version: "v1".into(), kind: "Secret".into(), resource: secrets() };
        let ask = Ask { accept: METADATA_LIST, label: Some((REVISION_OF, self.design)), whole: true };
        let mut found = Vec::new();
        let take = |piece: Piece<'_>| {
            let Piece::Page(reply) = piece else { return Ok(None) };
            let page: List<Bare> = listing::page(&kind, reply)?;
            let next = page.next();
            found.extend(page.items.into_iter().map(|item| item.metadata));
            Ok(next)
        };
        listing::pages(self.cluster, &kind, namespace, ask, self.deadline, take).await?;
        found.retain(|secret| secret.name.starts_with(&lease::name_of(self.design)));
        Ok(found)
    }

    async fn delete_named(&self, namespace: &str, names: Vec<String>) -> Result<(), Failure> {
        let delete = async |name: String| {
            let subject = self.subject(namespace, &name);
            let request = Request::delete(object::path(&subject, &secrets()));
            self.send(request, ("DELETE", StatusCode::NOT_FOUND), &subject, &json!({})).await
        };
        try_join_all(names.into_iter().map(delete)).await.map(drop)
    }

    /// Sends a write. The status `as_good` means that there was nothing to do.
    async fn send(
        &self,
        request: http::request::Builder,
        (method, as_good): (&'static str, StatusCode),
        subject: &Subject<'_>,
        body: &Value,
    ) -> Result<(), Failure> {
        let request = request.header(header::CONTENT_TYPE, "application/json").header(header::ACCEPT, METADATA_ONLY);
        let request = request.body(Body::from(body.to_string().into_bytes()));
        let request = request.map_err(|error| failure(classify::no_path(&error)))?;
        let resource = secrets();
        let reply = self.cluster.send(request, &object::target(method, subject, &resource, 1), self.deadline).await;
        let effect = if method == "DELETE" { Effect::Deletes } else { Effect::Writes };
        let reply = reply.map_err(|why| failure(classify::unanswered(subject, effect, &why)))?;
        if reply.status.is_success() || reply.status == as_good {
            return Ok(());
        }
        // A webhook may quote the Secret.
        let secrets = self.cluster.secrets_around(body.to_string().as_bytes());
        Err(failure(classify::answered(subject, &reply.answer(), &secrets)))
    }
}

fn unlisted(why: Unlisted) -> Failure {
    Failure::new(Reason::UnexpectedAnswer, String::from(why))
}

fn failure(verdict: Verdict) -> Failure {
    verdict.failure().clone()
}
