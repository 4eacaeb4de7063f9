//! Sends the queries of a cluster's checks to its Prometheus, and counts their results.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::future::join_all;
use http::Request;
use kube::client::Body;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use switchyard_proto::v1::{CheckResult, PlannedCheck};
use switchyard_service::checks::{Address, Query};
use tokio::time::Instant;

use super::task::RolloutWork;
use crate::{
    clients::prometheus::PrometheusServer,
    engine::error::Error,
    kubernetes::client::{self, Connection},
    mask::Unmasked,
    rollout::checks::{
        self, QUERY_LIMIT, QUEUE_LIMIT,
        response::{self, Response},
    },
};

/// The checks of one cluster, ready to be sent.
pub(super) struct Queries<'a> {
    work: &'a RolloutWork<'a>,
    /// Each check with its query for this cluster.
    queries: Vec<(&'a PlannedCheck, String)>,
    prometheus: Prometheus,
}

enum Prometheus {
    /// The path of its proxy on the API server.
    InCluster(String),
    Shared(Arc<PrometheusServer>),
    /// Why there is none that this executor can use.
    Unusable(String),
}

impl<'a> Queries<'a> {
    pub(super) async fn new(work: &'a RolloutWork<'a>) -> Result<Self, Error> {
        let setup = work.rollout.setup().await?;
        let mut queries = Vec::new();
        for check in &work.settings.checks {
            let query = Query::parse(setup.query_of(&work.settings.name, check))
                .map_err(|why| Error::Rollout(why.into()))?;
            let sent = query.for_cluster(&work.target.name, &work.target.labels);
            queries.push((
                check,
                sent.map_err(|key| Error::Rollout(format!("the cluster has no label {key}")))?,
            ));
        }
        let prometheus = match Address::of(&setup.prometheus) {
            Ok(Address::Proxy(path)) => Prometheus::InCluster(path),
            Ok(Address::Url(url)) => work
                .engine
                .prometheus
                .get(&url)
                .map_or_else(Prometheus::Unusable, Prometheus::Shared),
            Err(why) => Prometheus::Unusable(why.into()),
        };
        Ok(Self { work, queries, prometheus })
    }

    /// Evaluates the checks that have begun once a soak has lasted for `elapsed`.
    pub(super) async fn evaluate(
        &self,
        cluster: &Connection,
        elapsed: Duration,
    ) -> Vec<CheckResult> {
        let begun = self.queries.iter().filter(|(check, _)| checks::after(check) <= elapsed);
        join_all(begun.map(|(check, query)| self.evaluate_one(cluster, check, query))).await
    }

    async fn evaluate_one(
        &self,
        cluster: &Connection,
        check: &PlannedCheck,
        query: &str,
    ) -> CheckResult {
        let response = self.send(cluster, query).await;
        let render = |text: &Unmasked| match &self.prometheus {
            Prometheus::Shared(server) => cluster.render(&server.secrets().render(text).into()),
            Prometheus::InCluster(_) | Prometheus::Unusable(_) => cluster.render(text),
        };
        let result = response::judge(check, response, &render, SystemTime::now());
        self.work.history.metrics.check_evaluated(result.state());
        result
    }

    /// GET needs only the verb `get` on the proxy. Without `partial_response`, Thanos leaves out
    /// the stores that are down.
    async fn send(&self, cluster: &Connection, query: &str) -> Response {
        let query = utf8_percent_encode(query, NON_ALPHANUMERIC);
        let path = format!(
            "/api/v1/query?query={query}&timeout={}&partial_response=false",
            QUERY_LIMIT.as_secs()
        );
        match &self.prometheus {
            Prometheus::InCluster(proxy) => {
                let request = Request::get(format!("{proxy}{path}"))
                    .body(Body::empty())
                    .map_err(|error| error.to_string())?;
                let target = client::RequestTarget {
                    method: "GET",
                    resource: "services/proxy",
                    ..Default::default()
                };
                let reply = cluster.send(request, &target, Instant::now() + QUERY_LIMIT).await;
                let reply =
                    reply.map_err(|why| format!("no response through the API server: {why}"))?;
                Ok((reply.status, reply.body))
            }
            Prometheus::Shared(server) => server.get(&path, QUEUE_LIMIT, QUERY_LIMIT).await,
            Prometheus::Unusable(why) => Err(why.clone()),
        }
    }
}
