//! The gRPC service for what clusters record of their deployments.

use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream};
use switchyard_proto::v1::{
    self,
    deployment_service_server::{DeploymentService, DeploymentServiceServer},
};
use switchyard_service::{auth::Identity, status::internal};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status, codec::CompressionEncoding};
use tracing::{Instrument as _, Span};

use super::{
    access::{MOST_CLUSTERS, with_access},
    chart_facts, refuse, revision,
    service::{ResponseStream, caller},
};
use crate::engine::{Engine, permits::ClusterPermit};

/// Number of clusters that one call reads at the same time, and that all calls together do.
const AT_ONCE: usize = 64;
const ALL_AT_ONCE: usize = 256;

/// Serves `switchyard.v1.DeploymentService`.
#[derive(Clone)]
pub(crate) struct Deployments {
    engine: Arc<Engine>,
    places: Arc<Semaphore>,
    /// Bytes that the plan of a revision may hold.
    max_plan_bytes: usize,
}

/// Returns the messages about one cluster.
type ClusterReadFn<T> = for<'a> fn(
    &'a Engine,
    Option<&'a Identity>,
    &'a ClusterPermit,
    &'a v1::DeploymentFilter,
) -> BoxFuture<'a, Vec<T>>;

impl Deployments {
    pub(crate) fn server(
        engine: Arc<Engine>,
        max_message_bytes: usize,
        max_plan_bytes: usize,
    ) -> DeploymentServiceServer<Self> {
        DeploymentServiceServer::new(Self {
            engine,
            places: Arc::new(Semaphore::new(ALL_AT_ONCE)),
            max_plan_bytes,
        })
        .accept_compressed(CompressionEncoding::Gzip)
        .max_decoding_message_size(max_message_bytes)
    }

    async fn respond<T: Send + 'static>(
        &self,
        caller: Option<Arc<Identity>>,
        filter: v1::DeploymentFilter,
        access: Vec<v1::ClusterAccess>,
        read: ClusterReadFn<T>,
    ) -> Result<Response<ResponseStream<T>>, Status> {
        check(&filter)?;
        let named = with_access(&filter.clusters, access)?;
        let clusters = self.engine.may_read_clusters(caller.as_deref(), named).await?;
        let call = Arc::new((self.clone(), caller, filter));
        let span = Span::current();
        let of_cluster = move |cluster: ClusterPermit| {
            let call = call.clone();
            let reading = async move {
                let (Self { engine, places, .. }, caller, filter) = &*call;
                let _place = places.acquire().await;
                read(engine, caller.as_deref(), &cluster, filter).await
            };
            // In a task, so that a caller who stops reading holds no place.
            let reading = reading.instrument(span.clone());
            tokio_util::task::AbortOnDropHandle::new(tokio::spawn(reading))
        };
        let messages = stream::iter(clusters).map(of_cluster).buffered(AT_ONCE).flat_map(|read| {
            stream::iter(match read {
                Ok(messages) => messages.into_iter().map(Ok).collect(),
                Err(_) => vec![Err(internal().into_status())],
            })
        });
        Ok(Response::new(Box::pin(messages)))
    }
}

fn check(
    v1::DeploymentFilter { clusters, name, instance, namespace, .. }: &v1::DeploymentFilter,
) -> Result<(), Status> {
    if clusters.len() > MOST_CLUSTERS
        || clusters.iter().any(|name| !(1..=253).contains(&name.len()))
    {
        return Err(refuse::request(
            "filter.clusters",
            "must be at most 10,000 names of 1 to 253 bytes",
        ));
    }
    let instance = instance.as_deref().unwrap_or_default();
    for (field, text, most) in
        [("name", &**name, 1024), ("instance", instance, 1024), ("namespace", namespace, 63)]
    {
        if text.len() > most {
            return Err(refuse::request(
                &format!("filter.{field}"),
                &format!("must have at most {most} bytes"),
            ));
        }
    }
    Ok(())
}

#[tonic::async_trait]
impl DeploymentService for Deployments {
    type ListDeploymentsStream = ResponseStream<v1::ListDeploymentsResponse>;
    type GetStatusStream = ResponseStream<v1::GetStatusResponse>;
    type GetRevisionStream = ResponseStream<v1::GetRevisionResponse>;

    async fn get_revision(
        &self,
        request: Request<v1::GetRevisionRequest>,
    ) -> Result<Response<Self::GetRevisionStream>, Status> {
        let caller = caller(&self.engine, &request)?;
        let _place = self.places.acquire().await;
        let share = self.engine.budget.share(self.max_plan_bytes);
        let responses =
            revision::get(&self.engine, caller.as_deref(), request.into_inner(), share).await?;
        Ok(Response::new(responses))
    }

    async fn get_cluster(
        &self,
        request: Request<v1::GetClusterRequest>,
    ) -> Result<Response<v1::GetClusterResponse>, Status> {
        let caller = caller(&self.engine, &request)?;
        let v1::GetClusterRequest { cluster, access } = request.into_inner();
        if !(1..=253).contains(&cluster.len()) {
            return Err(refuse::request("cluster", "must be a name of 1 to 253 bytes"));
        }
        let named = with_access(&[cluster], Vec::from_iter(access))?;
        let permits = self.engine.may_read_clusters(caller.as_deref(), named).await?;
        let permit = permits.first().ok_or_else(internal)?;

        let _place = self.places.acquire().await;
        Ok(Response::new(self.engine.describe_cluster(caller.as_deref(), permit).await?))
    }

    async fn get_chart_facts(
        &self,
        request: Request<v1::GetChartFactsRequest>,
    ) -> Result<Response<v1::GetChartFactsResponse>, Status> {
        let caller = caller(&self.engine, &request)?;
        let request = request.into_inner();
        let wanted = chart_facts::deployment_of(&request)?;
        let (name, source) =
            with_access(&[request.cluster], Vec::from_iter(request.access))?.remove(0);

        let _place = self.places.acquire().await;
        let memory = self.engine.budget.share(self.max_plan_bytes).into();
        let wanted = (&wanted, &request.lookups[..]);
        let facts =
            self.engine.chart_facts(caller.as_deref(), (&name, &source), wanted, &memory).await?;
        Ok(Response::new(v1::GetChartFactsResponse { facts: Some(facts) }))
    }

    async fn list_deployments(
        &self,
        request: Request<v1::ListDeploymentsRequest>,
    ) -> Result<Response<Self::ListDeploymentsStream>, Status> {
        let caller = caller(&self.engine, &request)?;
        let v1::ListDeploymentsRequest { filter, access } = request.into_inner();
        self.respond(
            caller,
            filter.unwrap_or_default(),
            access,
            |engine, caller, cluster, filter| engine.deployments(caller, cluster, filter).boxed(),
        )
        .await
    }

    async fn get_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<Self::GetStatusStream>, Status> {
        let caller = caller(&self.engine, &request)?;
        let v1::GetStatusRequest { filter, access } = request.into_inner();
        let filter = filter.unwrap_or_default();
        if filter.name.is_empty() {
            return Err(refuse::request("filter.name", "name the deployment, or give its id"));
        }
        self.respond(caller, filter, access, |engine, caller, cluster, filter| {
            engine.status(caller, cluster, filter).boxed()
        })
        .await
    }
}
