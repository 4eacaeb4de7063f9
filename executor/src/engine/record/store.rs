//! Makes revisions of a plan, and writes their Secrets.

use std::{collections::HashMap, sync::Arc};

use switchyard_proto::v1::{self, DeploymentState};
use tokio::{
    sync::{Mutex, OnceCell},
    task::spawn_blocking,
    time::Instant,
};

use crate::{
    engine::intake::{narrow::Whole, revision, source, stored::Parts},
    kubernetes::{
        locks::record::ClusterDeploymentRecord,
        objects::{
            lease,
            revisions::{MOST_PARTS, RevisionContent, RevisionStore},
        },
    },
    plan::{ClusterIx, Clusters, Plan},
    policy::{
        deployment::{
            Deployment,
            revisions::{Revision, RevisionLocation, StoredRevisionSource},
        },
        responses::{Failure, Reason},
    },
};

/// The caller that is recorded for the revision that is made from a Helm release.
pub(super) const HELM_CALLER: &str = "helm";

/// A plan that is to become a revision.
pub(super) struct Drafts {
    parts: Parts,
    /// Shared by the clusters that get the same steps.
    by_cluster: Clusters<Arc<Draft>>,
}

#[derive(Default)]
struct Draft {
    digest: OnceCell<Option<String>>,
    unordered_digest: OnceCell<Option<String>>,
    content: OnceCell<Option<RevisionContent>>,
}

/// The plan while its revisions are made. It is decoded on first use, and has to be dropped soon:
/// it takes as much memory again.
pub(super) type Decoded = Arc<Mutex<Option<Whole>>>;

/// The plan as a revision of one cluster.
pub(super) enum Prepared<'a> {
    Known(&'a Revision),
    New { digest: &'a String, unordered_digest: &'a String, content: &'a RevisionContent },
}

/// One attempt to store the revision of a cluster.
#[derive(Clone, Copy)]
pub(super) struct RevisionWriteAttempt<'a> {
    pub(super) plan: &'a Plan,
    pub(super) decoded: &'a Decoded,
    pub(super) at: ClusterIx,
    pub(super) record: &'a ClusterDeploymentRecord,
    pub(super) deadline: Instant,
    /// Whether the steps have ended, so that a missing namespace will not appear any more.
    pub(super) is_last: bool,
}

/// The revisions whose Secrets a cluster has for a run.
#[derive(Clone)]
pub(in crate::engine) struct WrittenRevisions {
    pub(super) own: Revision,
    /// The Helm release that the run takes over.
    pub(super) replaced: Option<Revision>,
}

/// Writes Secrets on one cluster.
struct RevisionWriter<'a> {
    attempt: RevisionWriteAttempt<'a>,
    deployment: &'a Deployment,
    former: Option<&'a Deployment>,
}

impl Drafts {
    pub(super) fn new(plan: &Plan, parts: Parts) -> Self {
        let mut by_content = HashMap::<_, Arc<Draft>>::new();
        let drafts = plan
            .clusters
            .keys()
            .map(|at| by_content.entry(plan.content_on(at)).or_default().clone());
        Self { by_cluster: drafts.collect(), parts }
    }

    /// Writes what the cluster does not have yet. `deployment` is what the run says of itself.
    pub(super) async fn store(
        &self,
        attempt: RevisionWriteAttempt<'_>,
        deployment: &Deployment,
    ) -> Result<WrittenRevisions, Failure> {
        let RevisionWriteAttempt { plan, decoded, at, record, deadline, .. } = attempt;
        let writer =
            RevisionWriter { attempt, deployment, former: record.checked_former(deadline).await };
        let given = plan.sources.on(at);
        let secret_values = given.map_or(&[][..], |source| &source.secret_values);
        let chart = plan.sources.chart_on(at);
        // One after the other, so that no source stays behind without its revision.
        let revision = match self.prepare(plan, decoded, at, writer.former).await? {
            Prepared::Known(revision) => revision.clone(),
            Prepared::New { digest, unordered_digest, content } => {
                writer.steps(digest, unordered_digest, content).await?
            }
        };
        let source = writer.source(chart, secret_values).await?.or(revision.source.clone());
        let own = Revision { number: chart.map_or(0, |chart| chart.revision), source, ..revision };
        let replaced = match given.and_then(|source| source.replaces.as_ref()) {
            Some(release) if !release.plan.is_empty() => {
                Some(writer.release(release, secret_values).await?)
            }
            _ => None,
        };
        Ok(WrittenRevisions { own, replaced })
    }

    /// Does the part of [`store`](Self::store) that takes processor time.
    pub(super) async fn prepare<'a>(
        &'a self,
        plan: &Plan,
        decoded: &Decoded,
        at: ClusterIx,
        former: Option<&'a Deployment>,
    ) -> Result<Prepared<'a>, Failure> {
        if let Some(applied) =
            former.filter(|former| former.plan == plan.id).and_then(Deployment::applied)
        {
            return Ok(Prepared::Known(applied));
        }
        let draft = &self.by_cluster[at];
        let cluster = &plan.clusters[at];
        let digest =
            draft.digest.get_or_init(|| self.make(decoded, cluster, revision::digest)).await;
        let digest = digest.as_ref().ok_or_else(unreadable)?;
        if let Some(repeated) = former.and_then(|former| former.repeated(digest)) {
            return Ok(Prepared::Known(repeated));
        }
        let unordered = draft
            .unordered_digest
            .get_or_init(|| self.make(decoded, cluster, revision::unordered_digest));
        let unordered_digest = unordered.await.as_ref().ok_or_else(unreadable)?;
        if let Some(reordered) =
            former.and_then(|former| former.reordered(digest, unordered_digest))
        {
            return Ok(Prepared::Known(reordered));
        }
        let content =
            draft.content.get_or_init(|| self.make(decoded, cluster, revision::content)).await;
        Ok(Prepared::New {
            digest,
            unordered_digest,
            content: content.as_ref().ok_or_else(unreadable)?,
        })
    }

    /// Makes something of the plan for a cluster, on another thread. One at a time, since many
    /// clusters would need as many threads.
    async fn make<T: Send + 'static>(
        &self,
        decoded: &Decoded,
        cluster: &str,
        of: fn(&Whole, &str) -> Option<T>,
    ) -> Option<T> {
        let parts = self.parts.clone();
        let cluster = cluster.to_owned();
        let mut whole = decoded.clone().lock_owned().await;
        let making = spawn_blocking(move || {
            if whole.is_none() {
                *whole = Whole::read(&parts);
            }
            of(whole.as_ref()?, &cluster)
        });
        making.await.ok()?
    }
}

impl RevisionWriter<'_> {
    async fn steps(
        &self,
        digest: &str,
        unordered_digest: &str,
        content: &RevisionContent,
    ) -> Result<Revision, Failure> {
        Ok(Revision {
            namespace: self.write(digest, content).await?,
            digest: digest.to_owned(),
            unordered_digest: unordered_digest.to_owned(),
            parts: content.parts(),
            ..Revision::default()
        })
    }

    async fn source(
        &self,
        chart: Option<&v1::RenderedChart>,
        secret_values: &[String],
    ) -> Result<Option<StoredRevisionSource>, Failure> {
        let Some((source, content)) = source::to_store(chart, secret_values) else {
            return Ok(None);
        };
        // Only the Secrets of the applied revision were looked for.
        let applied =
            self.former.and_then(Deployment::applied).and_then(|applied| applied.source.as_ref());
        if let Some(known) = applied.filter(|known| known.digest == source.digest) {
            return Ok(Some(known.clone()));
        }
        Ok(Some(StoredRevisionSource {
            namespace: self.write(&source.digest, &content).await?,
            ..source
        }))
    }

    async fn release(
        &self,
        release: &v1::HelmRelease,
        secret_values: &[String],
    ) -> Result<Revision, Failure> {
        let parts = Parts::of_encoded(&release.plan);
        let cluster = self.attempt.plan.clusters[self.attempt.at].clone();
        let making = spawn_blocking(move || {
            let whole = &Whole::read(&parts)?;
            let digests = revision::digest(whole, &cluster)
                .zip(revision::unordered_digest(whole, &cluster))?;
            Some((digests, revision::content(whole, &cluster)?))
        });
        let ((digest, unordered_digest), content) =
            making.await.ok().flatten().ok_or_else(unreadable)?;
        let mut known = self.former.into_iter().flat_map(|former| &former.revisions);
        if let Some(known) = known.find(|known| known.digest == digest) {
            return Ok(known.clone());
        }
        let revision = self.steps(&digest, &unordered_digest, &content).await?;
        let chart = release.chart.clone().unwrap_or_default();
        let time = release.time.map(|time| prost_types::Timestamp { nanos: 0, ..time }.to_string());
        Ok(Revision {
            source: self.source(Some(&chart), secret_values).await?,
            number: chart.revision,
            version: chart.version,
            state: DeploymentState::Deployed,
            time: time.unwrap_or_else(lease::record::now),
            caller: HELM_CALLER.into(),
            ..revision
        })
    }

    /// Writes the Secrets to the first namespace that takes them, and returns that.
    async fn write(&self, digest: &str, content: &RevisionContent) -> Result<String, Failure> {
        let RevisionWriteAttempt { record, deadline, is_last, .. } = self.attempt;
        if content.parts() > MOST_PARTS {
            let text = format!("the compressed plan does not fit into {MOST_PARTS} Secrets");
            return Err(Failure::new(Reason::TooLarge, text));
        }
        let revisions =
            RevisionStore { cluster: &record.cluster, design: &self.deployment.design, deadline };
        let mut refusal = Failure::new(
            Reason::Forbidden,
            "its Secrets are in several namespaces, and the run has no Lease in the lock namespace",
        );
        for namespace in self.namespaces() {
            let place = RevisionLocation { namespace, digest, parts: content.parts() };
            match revisions.write(place, content, &self.deployment.namespace).await {
                Ok(()) => return Ok(namespace.clone()),
                Err(failure) => refusal = failure,
            }
            let tries_next = refusal.reason == Reason::Forbidden
                || (refusal.reason == Reason::NamespaceNotFound && is_last);
            if !tries_next {
                break;
            }
        }
        Err(refusal)
    }

    /// Returns the namespaces of the run's Leases. A deployment within one namespace prefers that
    /// one, so that its secret values go with the namespace. The charts of a registry may have
    /// credentials, which are not for the users of that namespace. A Secret of another namespace is
    /// never stored there.
    fn namespaces(&self) -> Vec<&String> {
        let RevisionWriteAttempt { plan, at, record, .. } = self.attempt;
        if plan.secret_elsewhere(at).is_some() {
            return Vec::from_iter(record.lock_namespace());
        }

        let mut namespaces: Vec<_> = record.namespaces.iter().collect();
        if self.deployment.namespaces.len() == 1 && !plan.names_charts {
            namespaces.sort_by_key(|namespace| **namespace != self.deployment.namespace);
        }
        namespaces
    }
}

fn unreadable() -> Failure {
    Failure::new(Reason::TooLarge, "the plan cannot be read")
}
