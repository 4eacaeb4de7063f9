//! Calls about what clusters record of their deployments. Nothing is written.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{
    FutureExt as _,
    future::{BoxFuture, OptionFuture},
};
use switchyard_proto::v1;
use switchyard_service::auth::Identity;
use tokio::time::Instant;

use super::{
    error::Error,
    permissions,
    permits::ClusterPermit,
    preflight::{self, CHECK_TIMEOUT, check_deadline},
    state::Engine,
};
use crate::{
    actions::status::StatusReader,
    clients::user_agent,
    kubernetes::{
        client::{
            Connection,
            access::AccessSource,
            read_error::ReadError,
            {self},
        },
        objects::{
            Cluster,
            lease::list::{self, RecordedDeployment, RecordedDeployments},
            listing::ListError,
            revisions::{RevisionContent, RevisionStore},
        },
    },
    policy::{
        deployment::{self, Deployment, revisions::Revision},
        responses::{Failure, capped},
    },
    run::{journal::fit::keep_within, report},
};

/// Time limit for reading the objects of a deployment, or a revision.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of the objects in one message, in bytes.
const MOST_OBJECTS: usize = 3 * 1024 * 1024;

/// Reason why a request names no revision that can be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MissingRevision {
    #[error(
        "cluster {cluster} has no revision {number} of deployment {design_id} in namespace \
         {namespace}"
    )]
    NotRecorded { cluster: String, design_id: String, namespace: String, number: u32 },
    #[error(
        "the Secrets of revision {number} in namespace {namespace} on cluster {cluster} are gone \
         or damaged; deploy that version from its files"
    )]
    Damaged { cluster: String, namespace: String, number: u32 },
}

/// A revision as a cluster keeps it.
pub(crate) struct Loaded {
    /// What the cluster's record says of `content`.
    pub(crate) digest: String,
    /// `None` if the steps were not asked for.
    pub(crate) content: Option<RevisionContent>,
    pub(crate) source: Option<v1::PlanSource>,
    pub(crate) was_deployed_in_full: bool,
    /// The numbers of the next and of the latest revision, if this one is not the latest.
    pub(crate) successors: BTreeSet<u32>,
}

/// What is read of a revision.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    All,
    Source,
}

impl Engine {
    pub(crate) async fn deployments(
        &self,
        caller: Option<&Identity>,
        permit: &ClusterPermit,
        filter: &v1::DeploymentFilter,
    ) -> Vec<v1::ListDeploymentsResponse> {
        let (cluster, source) = permit.cluster();
        let response =
            v1::ListDeploymentsResponse { cluster: cluster.into(), ..Default::default() };
        match self.records(caller, (cluster, source), None, &filter.namespace).await {
            Err(error) => vec![v1::ListDeploymentsResponse {
                error: error.to_string(),
                forbidden: matches!(error, ListError::Forbidden(_)),
                ..response
            }],
            Ok((_, records)) => {
                let warning = limited(&records, filter)
                    .map(|warning| v1::ListDeploymentsResponse { warning, ..response.clone() });
                let wanted =
                    records.all.iter().filter(|recorded| recorded.deployment.matches(filter));
                let found = wanted.map(|recorded| v1::ListDeploymentsResponse {
                    deployment: Some(message(recorded)),
                    ..response.clone()
                });
                found.chain(warning).collect()
            }
        }
    }

    pub(crate) async fn status(
        &self,
        caller: Option<&Identity>,
        permit: &ClusterPermit,
        filter: &v1::DeploymentFilter,
    ) -> Vec<v1::GetStatusResponse> {
        let (name, source) = permit.cluster();
        let response = v1::GetStatusResponse { cluster: name.into(), ..Default::default() };
        let (cluster, mut records) = match self.records_for(caller, (name, source), filter).await {
            Ok(found) => found,
            Err(why) => return vec![v1::GetStatusResponse { error: why.to_string(), ..response }],
        };
        let fallback = BTreeSet::from([self.namespace_to_search(&cluster, &filter.namespace)]);
        let status = StatusReader {
            cluster: &cluster,
            budget: &self.budget,
            fallback: &fallback,
            deadline: Instant::now() + TIMEOUT,
        };
        let has_record = records.all.iter().any(|recorded| {
            recorded.deployment.name == filter.name
                || deployment::ids_of(filter).contains(&recorded.deployment.design)
        });
        records.all.retain(|recorded| recorded.deployment.matches(filter));
        if !has_record && filter.labels.is_empty() {
            records.all.extend(status.unrecorded(&deployment::ids_of(filter)).await);
        }
        let mut responses = Vec::new();
        for recorded in &records.all {
            let found = status.of(recorded).await;
            let mut objects: Vec<_> =
                found.objects.into_iter().map(report::object_status).collect();
            let total = objects.len();
            objects.sort_by_key(|object| object.health() == v1::Health::Healthy);
            keep_within(&mut objects, MOST_OBJECTS);
            responses.push(v1::GetStatusResponse {
                deployment: Some(message(recorded)),
                warnings: found.warnings,
                health: found.health.into(),
                objects_left_out: u32::try_from(total - objects.len()).unwrap_or(u32::MAX),
                objects,
                addresses: found.addresses,
                ..response.clone()
            });
        }
        if responses.is_empty() {
            responses.push(v1::GetStatusResponse {
                warnings: Vec::from_iter(limited(&records, filter)),
                ..response
            });
        }
        responses
    }

    /// Reads a revision from a cluster. It holds secrets, which a dry run would send to the other
    /// clusters of the request, so the permission to compare is not enough. The inner error says
    /// why the request names no revision that can be read.
    pub(crate) async fn revision(
        &self,
        caller: Option<&Identity>,
        (name, source): (&String, &AccessSource),
        v1::StoredRevision { design_id, namespace, number, .. }: &v1::StoredRevision,
        extent: Extent,
    ) -> Result<Result<Loaded, MissingRevision>, Error> {
        let needed =
            permissions::of_plan(v1::Operation::Deploy, false, [(name, source)].into_iter());
        self.callers.require(caller, &needed).await?;
        let listed = self.records(caller, (name, source), Some(design_id), namespace).await;
        let (cluster, records) = listed.map_err(|why| Error::unusable(name, why))?;
        let mut all = records.all.iter().map(|recorded| &recorded.deployment);
        let deployment = all.find(|deployment| {
            deployment.design == *design_id && deployment.namespace == *namespace
        });
        let Some(revision) = deployment.and_then(|deployment| {
            deployment.revisions.iter().find(|revision| revision.number == *number)
        }) else {
            return Ok(Err(MissingRevision::NotRecorded {
                cluster: name.clone(),
                design_id: design_id.clone(),
                namespace: namespace.clone(),
                number: *number,
            }));
        };
        let revisions = RevisionStore {
            cluster: &cluster,
            design: design_id,
            deadline: Instant::now() + TIMEOUT,
        };
        let steps =
            OptionFuture::from((extent == Extent::All).then(|| revisions.read(revision.place())));
        let source = OptionFuture::from(
            revision.source.as_ref().map(|source| revisions.read_source(source)),
        );
        let (content, source) = tokio::join!(steps, source);
        let unread = |failure: Failure| {
            let why = format!("revision {number} cannot be read: {}", failure.message.text);
            Error::unusable(name, why)
        };
        let content = content.transpose().map_err(unread)?;
        let source = source.transpose().map_err(unread)?;
        if matches!(content, Some(None)) || matches!(source, Some(None)) {
            return Ok(Err(MissingRevision::Damaged {
                cluster: name.clone(),
                namespace: revision.namespace.clone(),
                number: *number,
            }));
        }

        let numbers = deployment.iter().flat_map(|deployment| &deployment.revisions);
        let later = numbers.map(|other| other.number).filter(|other| other > number);
        Ok(Ok(Loaded {
            successors: later.clone().min().into_iter().chain(later.max()).collect(),
            digest: revision.digest.clone(),
            content: content.flatten(),
            source: source.flatten(),
            was_deployed_in_full: revision.state == v1::DeploymentState::Deployed,
        }))
    }

    /// Lists the deployments on a cluster, or only those of one `design`. Credentials that may not
    /// list all Leases search the lock namespace and `namespace`.
    pub(super) async fn list_records(
        &self,
        cluster: &Cluster,
        design: Option<&str>,
        namespace: &str,
    ) -> Result<RecordedDeployments, ListError> {
        let own = self.namespace_to_search(cluster, namespace);
        let of_locks = self.locking.iter().map(|locking| locking.namespace.as_str());
        let mut namespaces: Vec<_> = of_locks.chain([own.as_str()]).collect();
        namespaces.dedup();

        match list::all(cluster, design, &namespaces, check_deadline()).await {
            Err(ListError::Forbidden(_)) => {
                let mut why = format!(
                    "the credentials may not list leases.coordination.k8s.io in namespace {}; \
                     grant that",
                    namespaces.join(" or ")
                );
                if namespace.is_empty() {
                    why += ", or name the deployment's namespace (--namespace)";
                }
                Err(ListError::Forbidden(ReadError::Unusable(why)))
            }
            listed => listed,
        }
    }

    /// Returns records among which are those that a filter asks for. An id needs only its own
    /// Leases. Reading all for each deployment of a project would take quadratic time.
    pub(super) async fn records_for(
        &self,
        caller: Option<&Identity>,
        cluster: (&str, &AccessSource),
        filter: &v1::DeploymentFilter,
    ) -> Result<(Arc<Cluster>, RecordedDeployments), ListError> {
        let v1::DeploymentFilter { name, instance, namespace, .. } = filter;
        let may_be_an_id = instance.as_deref() == Some("") && uuid::Uuid::parse_str(name).is_ok();
        if may_be_an_id {
            let (connected, records) = self.records(caller, cluster, Some(name), namespace).await?;
            if records.all.iter().any(|recorded| recorded.deployment.matches(filter)) {
                return Ok((connected, records));
            }
        }

        self.records(caller, cluster, None, namespace).await
    }

    /// Connects to a cluster and lists its deployments, or only those of one `design`.
    async fn records(
        &self,
        caller: Option<&Identity>,
        (name, source): (&str, &AccessSource),
        design: Option<&str>,
        namespace: &str,
    ) -> Result<(Arc<Cluster>, RecordedDeployments), ListError> {
        let list = |cluster: Arc<Cluster>| {
            let listing = async move {
                let records = self.list_records(&cluster, design, namespace).await?;
                Ok((cluster, records))
            };
            listing.boxed()
        };
        self.read_cluster(caller, (name, source), list).await
    }

    /// Connects to a cluster and calls `read`, which is repeated if the connection can be repaired.
    pub(super) async fn read_cluster<'a, T>(
        &self,
        caller: Option<&Identity>,
        (name, source): (&str, &AccessSource),
        read: impl Fn(Arc<Cluster>) -> BoxFuture<'a, Result<T, ListError>>,
    ) -> Result<T, ListError> {
        let failed = |error: client::Error| {
            ListError::Failed(ReadError::Unusable(capped(&error.to_string())))
        };
        let agent = user_agent::program().parse().ok();
        let (cluster_config, known) =
            preflight::cluster_config(self, (name, source), caller, agent).await.map_err(failed)?;
        let connection = match self.kept_connections.of(name, source) {
            Some(kept) => kept.share(cluster_config, known, check_deadline()).await,
            None => self.recent_connections.for_reads(name, cluster_config, known),
        };
        let mut connection = connection.map_err(failed)?;
        let list = |connection: &Connection| {
            read(Arc::new(Cluster::new(connection.for_reads(), self.rules.clone())))
        };
        let began = Instant::now();
        match list(&connection).await {
            // Checking the connection costs requests, so it is only done after a failure. The check
            // either explains the failure or repairs the connection, for example by falling back to
            // HTTP/1.1.
            Err(ListError::Failed(_)) if began.elapsed() < CHECK_TIMEOUT => {
                connection.check(check_deadline()).await.map_err(failed)?;
                list(&connection).await
            }
            listed => listed,
        }
    }

    /// Returns the namespace that is searched if the credentials may not search all.
    fn namespace_to_search(&self, cluster: &Cluster, named: &str) -> String {
        if !named.is_empty() {
            return named.to_owned();
        }
        let cluster_config = cluster.cluster_config();
        let of_context = cluster_config
            .known_as
            .as_deref()
            .and_then(|context| self.access.namespace_of(context));
        of_context.unwrap_or_else(|| cluster_config.config.default_namespace.clone())
    }
}

/// Says that deployments may be missing from a list, unless the request has asked only for the
/// namespace that was searched.
fn limited(records: &RecordedDeployments, filter: &v1::DeploymentFilter) -> Option<String> {
    let searched =
        records.only_in.as_ref().filter(|searched| !searched.contains(&filter.namespace))?;
    Some(format!(
        "only namespace {} was searched, because the credentials may not list Leases in all",
        searched.join(" and ")
    ))
}

pub(super) fn message(
    RecordedDeployment { deployment, in_progress, .. }: &RecordedDeployment,
) -> v1::Deployment {
    let timestamp =
        |time: &str| humantime::parse_rfc3339(time).ok().map(prost_types::Timestamp::from);
    let revision = |revision: Revision| v1::Revision {
        number: revision.number,
        digest: revision.digest,
        version: revision.version,
        state: revision.state.into(),
        time: timestamp(&revision.time),
        caller: revision.caller,
        run_id: revision.run,
        is_rollback: revision.is_rollback,
        unverified: revision.is_unverified,
        chart: revision.source.as_ref().map(|source| source.chart.clone()).unwrap_or_default(),
        source_digest: revision.source.map(|source| source.digest).unwrap_or_default(),
        namespace: revision.namespace,
    };
    let default_namespace = deployment.default_namespace().to_owned();
    let last_good = deployment.last_good();
    let deployment: Deployment = deployment.clone();
    v1::Deployment {
        design_id: deployment.design,
        name: deployment.name,
        instance: deployment.instance,
        namespace: deployment.namespace,
        default_namespace,
        version: deployment.version,
        labels: deployment.labels.into_iter().collect(),
        caller: deployment.caller,
        time: timestamp(&deployment.time),
        run_id: deployment.run,
        state: deployment.state.into(),
        in_progress: *in_progress,
        partial: deployment.partial,
        only_data_left: deployment.is_only_data_left
            && deployment.state == v1::DeploymentState::Undeployed,
        revision: deployment.revision,
        revisions: deployment.revisions.into_iter().map(revision).collect(),
        installing: deployment.is_installing,
        images: deployment.images.map(|images| images.names()).unwrap_or_default(),
        last_good_revision: last_good.map_or(0, |revision| revision.number),
    }
}
