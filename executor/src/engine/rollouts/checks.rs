//! Sends the queries of a cluster's checks to its Prometheus, and counts their results.

use std::{sync::Arc, time::SystemTime};

use futures::future::join_all;
use http::Request;
use kube::client::Body;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use switchyard_proto::v1::{CheckResult, PlannedCheck};
use switchyard_service::checks::{Address, Query, Selectors};
use tokio::time::Instant;

use super::task::RolloutWork;
use crate::{
    clients::prometheus::{PrometheusError, PrometheusServer},
    engine::error::Error,
    kubernetes::client::{self, Connection},
    mask::Unmasked,
    rollout::checks::{
        self, CheckEvaluation, DueCheck, QUERY_LIMIT, QUEUE_LIMIT,
        response::{self, MAX_RESPONSE, QueryError, Response},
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
            Ok(Address::Url(url)) => match work.engine.prometheus.get(&url) {
                Ok(server) => Prometheus::Shared(server),
                Err(error) => Prometheus::Unusable(error.to_string()),
            },
            Err(error) => Prometheus::Unusable(error.to_string()),
        };
        Ok(Self { work, queries, prometheus })
    }

    /// Evaluates each check once, whatever the age of its samples is.
    pub(super) async fn try_all(&self, cluster: &Connection) -> Vec<CheckResult> {
        let positions = 0..self.queries.len();
        let all =
            Vec::from_iter(positions.map(|position| DueCheck { position, ..DueCheck::default() }));
        let evaluations = self.evaluate(cluster, &all).await;
        evaluations.into_iter().map(|evaluation| evaluation.result).collect()
    }

    pub(super) async fn evaluate(
        &self,
        cluster: &Connection,
        due: &[DueCheck],
    ) -> Vec<CheckEvaluation> {
        join_all(due.iter().map(|due| self.evaluate_one(cluster, *due))).await
    }

    async fn evaluate_one(&self, cluster: &Connection, due: DueCheck) -> CheckEvaluation {
        let (check, query) = &self.queries[due.position];
        let render = |text: &Unmasked| match &self.prometheus {
            Prometheus::Shared(server) => cluster.render(&server.secrets().render(text).into()),
            Prometheus::InCluster(_) | Prometheus::Unusable(_) => cluster.render(text),
        };

        // The age is asked first, since the samples of the check can then only be newer.
        let began = Instant::now();
        let mut age = Ok(None);
        if due.needs_sample_age
            && let Some(age_query) = Selectors::of(query).age_query(checks::after(check))
        {
            age = response::sample_age(self.send(cluster, &age_query).await, &render);
        }
        let (age, response) = match age {
            Ok(age) => (age, self.send(cluster, query).await),
            Err(outage) => (None, Err(outage)),
        };

        let result = response::judge(check, response, &render, SystemTime::now());
        self.work.history.metrics.check_evaluated(result.state());
        let sample_age = age.map(|age| age.saturating_add(began.elapsed()));
        CheckEvaluation { due, result, sample_age }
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
                    .map_err(|error| QueryError::Refused(error.to_string()))?;
                let target = client::RequestTarget {
                    method: "GET",
                    resource: "services/proxy",
                    ..Default::default()
                };
                let reply = cluster.send(request, &target, Instant::now() + QUERY_LIMIT).await;
                let reply = reply.map_err(|why| {
                    QueryError::Unavailable(format!("no response through the API server: {why}"))
                })?;
                Ok((reply.status, reply.body))
            }
            Prometheus::Shared(server) => {
                let response = server.get(&path, QUEUE_LIMIT, QUERY_LIMIT, MAX_RESPONSE).await;
                response.map_err(|error| match error {
                    PrometheusError::Unavailable(why) => QueryError::Unavailable(why),
                    PrometheusError::Unusable(why) => QueryError::Refused(why),
                    PrometheusError::TooLarge => QueryError::too_large(),
                })
            }
            Prometheus::Unusable(why) => Err(QueryError::Unavailable(why.clone())),
        }
    }
}
