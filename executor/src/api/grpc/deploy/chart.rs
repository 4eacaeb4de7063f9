//! Plans a chart for Deploy. The executor reads the facts about each cluster, and the objects that
//! the chart looks up, and sends them to the planner.

use std::collections::HashMap;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use http::HeaderValue;
use parking_lot::Mutex;
use prost::Message;
use switchyard_proto::{
    MAX_LOOKUP_ROUNDS, TOO_MANY_LOOKUP_ROUNDS,
    v1::{self, ChartFacts, ChartLookup, execute_request::Part},
};
use switchyard_service::{
    auth::Identity,
    budget::Share,
    status::{ErrorReason, refusal},
};
use tonic::Status;

use crate::{
    api::grpc::{
        access::MOST_CLUSTERS,
        chart_facts,
        incoming::Requests,
        planner::{PlannerClient, PlannerMessage},
        refuse,
    },
    engine::{Engine, chart_facts::ChartDeployment, intake},
    kubernetes::client::access::AccessSource,
};

/// Number of clusters that are read at once.
const AT_ONCE: usize = 32;

/// The deployment and the clusters of a request with a chart.
pub(super) struct ChartTargets {
    deployment: ChartDeployment,
    clusters: Vec<(String, AccessSource)>,
}

/// The fields of a `PlanRequest` that show a chart. The archive and the values stay encoded.
#[derive(Message)]
struct WithChart {
    #[prost(message, optional, tag = "1")]
    design: Option<DesignFields>,
}

#[derive(Message)]
struct DesignFields {
    #[prost(message, optional, tag = "5")]
    chart: Option<ChartFields>,
}

#[derive(Message)]
struct ChartFields {
    #[prost(bool, tag = "8")]
    from_helm: bool,
}

/// The fields of a `PlanRequest` that say where a chart goes.
#[derive(Message)]
struct TargetFields {
    #[prost(int32, tag = "2")]
    operation: i32,
    #[prost(string, repeated, tag = "4")]
    clusters: Vec<String>,
    #[prost(message, optional, tag = "7")]
    options: Option<OptionFields>,
    #[prost(string, tag = "15")]
    instance: String,
    #[prost(string, tag = "16")]
    name: String,
    #[prost(bytes = "bytes", optional, tag = "26")]
    chart_facts: Option<Bytes>,
}

#[derive(Message)]
struct OptionFields {
    #[prost(string, tag = "4")]
    default_namespace: String,
}

/// The calls of the planner for one request.
pub(super) struct ChartPlanning<'a> {
    pub(super) engine: &'a Engine,
    pub(super) planner: &'a PlannerClient,
    pub(super) caller: Option<&'a Identity>,
    pub(super) authorization: Option<HeaderValue>,
    pub(super) memory: Mutex<Share>,
}

impl ChartTargets {
    /// Returns `None` if the request has no chart, or a mistake that the planner reports better.
    /// The planner refuses such a request, so its chart is never deployed without facts.
    pub(super) fn of(
        plan: &Bytes,
        access: &[(String, AccessSource)],
    ) -> Result<Option<Self>, Status> {
        let design = WithChart::decode(plan.clone()).ok().and_then(|request| request.design);
        let Some(ChartFields { from_helm }) = design.and_then(|design| design.chart) else {
            return Ok(None);
        };
        let Ok(fields) = TargetFields::decode(plan.clone()) else { return Ok(None) };
        if fields.chart_facts.is_some() {
            return Err(refuse::request(
                "plan.chart_facts",
                "Deploy reads the facts itself; leave them out",
            ));
        }

        let mut request = v1::GetChartFactsRequest {
            name: fields.name,
            instance: fields.instance,
            namespace: fields.options.map(|options| options.default_namespace).unwrap_or_default(),
            operation: fields.operation,
            from_helm,
            ..v1::GetChartFactsRequest::default()
        };
        let access: HashMap<_, _> = access.iter().map(|(name, source)| (name, source)).collect();
        let mut deployment = None;
        let mut clusters = Vec::new();
        for name in fields.clusters.into_iter().take(MOST_CLUSTERS + 1) {
            request.cluster.clone_from(&name);
            let Ok(checked) = chart_facts::deployment_of(&request) else { return Ok(None) };
            deployment = Some(checked);
            let source = access.get(&name).map_or(AccessSource::Name, |&source| source.clone());
            clusters.push((name, source));
        }

        if clusters.len() > MOST_CLUSTERS {
            return Ok(None);
        }
        Ok(deployment.map(|deployment| Self { deployment, clusters }))
    }
}

impl ChartPlanning<'_> {
    /// Returns the planner's response once the facts answer all lookups of the chart.
    pub(super) async fn plan(
        &self,
        request: &Bytes,
        targets: &ChartTargets,
    ) -> Result<Requests<PlannerMessage>, Status> {
        let all = (0..targets.clusters.len()).map(|position| (position, Vec::new()));
        let mut facts = self.read(targets, all.collect()).await?;

        for _ in 0..MAX_LOOKUP_ROUNDS {
            // Protobuf merges a message that follows another into it.
            let addition = v1::PlanRequest {
                chart_facts: facts,
                assume_lookups_empty: true,
                ..Default::default()
            };
            let with_facts = [&request[..], &addition.encode_to_vec()].concat().into();
            facts = addition.chart_facts;

            let mut messages = self.planner.plan(with_facts, self.authorization.clone()).await?;
            let open = match messages.try_next().await? {
                Some(PlannerMessage::OpenLookups(open)) => open,
                first => return Ok(stream::iter(first.map(Ok)).chain(messages).boxed()),
            };

            let positions: HashMap<_, _> =
                targets.clusters.iter().zip(0..).map(|((name, _), at)| (name, at)).collect();
            let asked = open.clusters.into_iter();
            let asked: Vec<(usize, _)> = asked
                .filter_map(|asked| Some((*positions.get(&asked.cluster)?, asked.lookups)))
                .collect();
            let order: Vec<_> = asked.iter().map(|(position, _)| *position).collect();

            let found = self.read(targets, asked).await?;
            if found.iter().flat_map(|found| &found.lookups).all(v1::LookupResult::is_empty) {
                return Ok(messages);
            }
            for (position, found) in order.into_iter().zip(found) {
                facts[position].lookups.extend(found.lookups);
            }
        }

        let refused = refusal(ErrorReason::RequestTooCostly, TOO_MANY_LOOKUP_ROUNDS);
        Err(refused.quota("lookups", format!("{MAX_LOOKUP_ROUNDS} rounds")).into_status())
    }

    /// Takes the position of each cluster to read, with its lookups.
    async fn read(
        &self,
        targets: &ChartTargets,
        wanted: Vec<(usize, Vec<ChartLookup>)>,
    ) -> Result<Vec<ChartFacts>, Status> {
        let mut reads = Vec::new();
        for (position, lookups) in &wanted {
            let (name, source) = &targets.clusters[*position];
            let wanted = (&targets.deployment, &lookups[..]);
            reads.push(
                self.engine.chart_facts(self.caller, (name, source), wanted, &self.memory).boxed(),
            );
        }
        Ok(stream::iter(reads).buffered(AT_ONCE).try_collect().await?)
    }
}

/// Returns the plan of the dry run that `digest` comes from, if that run rendered the same chart
/// with the same values. Otherwise returns the `planned` parts, which the digest then judges.
pub(super) async fn as_previewed(
    engine: &std::sync::Arc<Engine>,
    caller: Option<&Identity>,
    digest: &str,
    (mut planned, mut memory): (Requests<Part>, Share),
) -> Result<Requests<Part>, Status> {
    let mut parts = Vec::new();
    while let Some(part) = planned.try_next().await? {
        memory.take(part.encoded_len()).map_err(intake::Error::from)?;
        parts.push(part);
    }

    let header = first::<v1::PlanHeader>(&parts, v1::PlanPartKind::Header);
    let source = first::<v1::PlanSource>(&parts, v1::PlanPartKind::Source);
    if let Some((header, source)) = header.zip(source)
        && let Some(previewed) =
            engine.previewed_plan(caller, digest, (&header, &source.request_digest)).await?
    {
        parts = previewed;
    }
    Ok(stream::iter(parts).map(Ok).boxed())
}

fn first<M: Message + Default>(parts: &[Part], kind: v1::PlanPartKind) -> Option<M> {
    parts.iter().find_map(|part| match part {
        Part::Encoded(part) if part.kind() == kind => M::decode(&*part.bytes).ok(),
        _ => None,
    })
}
