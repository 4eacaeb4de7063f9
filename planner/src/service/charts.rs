//! Plans a request with a chart: renders the chart for each cluster, and then plans these files.

mod helm;
mod request;

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use switchyard_proto::{
    mask::ALLOW_MASK,
    v1::{self, ChartFacts, EncodedPart, PlanRequest, PlanResponse, plan_response::Part},
};
use switchyard_service::{
    auth::Identity,
    budget::{Exceeded, Share},
    helm::Helm,
    in_use::InUse,
    message,
    message::UserMessage,
    status::{self, ErrorReason, Refusal, refusal},
};
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use tracing::Span;

use self::{helm::ConfinedHelm, request::ChartRequest};
use super::{
    PlanStream, Planner,
    plans::{Refused, unfit},
    refuse,
};
use crate::{
    budget::Budget,
    chart::{self, Chart, Services, schema, snapshot::Snapshot},
    convert::{self, Unfit},
    document::At,
    problem::{Problem, ProblemCode},
};

/// Number of requests whose charts are rendered at once. A running helm takes about 100 MiB.
const SLOTS: usize = 8;
/// The same for the requests of one authenticated caller.
const SLOTS_OF_CALLER: usize = SLOTS / 2;
/// Number of clusters of one request that are rendered at once.
const CLUSTERS_AT_ONCE: usize = 2;
/// The time limit of a request, as a multiple of the limit for one call of helm. With the defaults,
/// it ends before the executor's `--planner-timeout`, whose error would invite a retry.
const CALLS_OF_REQUEST: u32 = 3;

/// What the planner renders charts with.
pub(crate) struct Charts {
    helm: Helm,
    /// Time limit for one call of helm, and for the wait for a slot.
    time_limit: Duration,
    slots: Arc<Semaphore>,
    of_callers: InUse<String, Semaphore>,
}

/// A request whose chart has become files.
struct RenderedRequest {
    request: PlanRequest,
    /// Empty if the chart was rendered without facts.
    sources: Vec<v1::PlanSource>,
}

/// Renders the chart of one request.
struct RequestRenderer<'a> {
    planner: &'a Planner,
    charts: &'a Charts,
    wanted: &'a ChartRequest,
    memory: &'a mut Share,
    open_lookups: Vec<v1::ClusterLookups>,
}

impl Charts {
    pub(crate) fn new(helm: Helm, time_limit: Duration) -> Self {
        // Longer than any process lives, and short enough to add to any time.
        let time_limit = time_limit.min(Duration::from_secs(u32::MAX.into()));
        Self {
            helm,
            time_limit,
            slots: Arc::new(Semaphore::new(SLOTS)),
            of_callers: InUse::default(),
        }
    }

    pub(super) fn has_helm(&self) -> bool {
        self.helm.is_there()
    }

    /// Waits for a slot. The caller's own limit comes first, so that its waiting requests hold no
    /// slot that others need.
    async fn slot(&self, caller: Option<&Identity>) -> Result<Vec<OwnedSemaphorePermit>, Refusal> {
        let new = || Semaphore::new(SLOTS_OF_CALLER);
        let of_caller = caller.map(|caller| self.of_callers.get(caller.name.clone(), new));

        let limits = stream::iter(of_caller.into_iter().chain([self.slots.clone()]));
        let waiting = limits.then(Semaphore::acquire_owned).try_collect();
        timeout(self.time_limit, waiting).await.ok().and_then(Result::ok).ok_or_else(|| {
            status::too_busy("charts", "the planner is busy with other charts; retry in a moment")
        })
    }
}

pub(super) fn has_chart(request: &PlanRequest) -> bool {
    let source = request.design.as_ref().and_then(|design| design.source.as_ref());
    matches!(source, Some(v1::design::Source::Chart(_)))
}

/// Serves a call of Plan whose request [`has_chart`].
pub(super) async fn plan(
    planner: Arc<Planner>,
    request: Request<PlanRequest>,
    budget: Arc<Budget>,
) -> Result<Response<PlanStream>, Status> {
    let charts =
        planner.charts.clone().ok_or_else(|| unavailable("it was started with --no-charts"))?;
    let (metadata, extensions, request) = request.into_parts();
    let PlanRequest { problems_as_parts, assume_lookups_empty, .. } = request;
    let wanted = ChartRequest::of(request, planner.bounds.limits, &budget)
        .map_err(|why| unfit(why).status)?;

    let slot = charts.slot(extensions.get::<Arc<Identity>>().map(Arc::as_ref)).await?;
    let (rendered, open_lookups, memory) = render(planner.clone(), charts, wanted, slot).await?;
    drop(budget);

    let plan = match rendered {
        _ if !open_lookups.is_empty() && !assume_lookups_empty => Err(lookups_missing().into()),
        Ok(RenderedRequest { request, sources }) => {
            let request = Request::from_parts(metadata, extensions, request);
            let plan = planner.plan_files(request, sources.is_empty()).await;
            plan.map(|plan| with_sources(plan, sources, memory))
        }
        Err(refused) => refused.into_stream(problems_as_parts),
    };
    if open_lookups.is_empty() {
        return plan.map(Response::new);
    }

    let open_lookups = Some(v1::OpenLookups { clusters: open_lookups });
    let first = stream::iter([Ok(PlanResponse { open_lookups, ..PlanResponse::default() })]);
    let rest = plan.unwrap_or_else(|status| stream::iter([Err(status)]).boxed());
    Ok(Response::new(first.chain(rest).boxed()))
}

/// Renders on a thread of its own, because examining a chart and its output blocks. Rendering stops
/// when the returned future is dropped.
async fn render(
    planner: Arc<Planner>,
    charts: Arc<Charts>,
    wanted: ChartRequest,
    slot: Vec<OwnedSemaphorePermit>,
) -> Result<(Result<RenderedRequest, Refused>, Vec<v1::ClusterLookups>, Share), Refusal> {
    let time_limit = charts.time_limit * CALLS_OF_REQUEST;
    let stop = CancellationToken::new();
    let _stop_on_drop = stop.clone().drop_guard();
    let span = Span::current();

    let rendering = tokio::task::spawn_blocking(move || {
        let _slot = slot;
        let _within = span.enter();
        let mut memory = planner.all_requests.share(planner.all_requests.total() / 2);
        let mut renderer = RequestRenderer {
            planner: &planner,
            charts: &charts,
            wanted: &wanted,
            memory: &mut memory,
            open_lookups: Vec::new(),
        };

        let rendered = Handle::current().block_on(stop.run_until_cancelled(renderer.render()))?;
        let open_lookups = renderer.open_lookups;
        Some((rendered, open_lookups, memory))
    });

    match timeout(time_limit, rendering).await {
        Ok(Ok(Some(rendered))) => Ok(rendered),
        Ok(_) => Err(status::internal()),
        Err(_) => Err(too_slow(time_limit)),
    }
}

impl RequestRenderer<'_> {
    async fn render(&mut self) -> Result<RenderedRequest, Refused> {
        let Self { charts, wanted, .. } = *self;
        let snapshot = Snapshot::of_archive(&wanted.input.archive[..]).map_err(|why| {
            invalid("design.chart.archive", format!("the chart is refused: {why}"))
        })?;
        // The files, their copy for helm, and what is read of them.
        self.reserve(3 * snapshot.bytes())?;
        check(&snapshot, &wanted.input)?;

        let helm = ConfinedHelm::new(&charts.helm, charts.time_limit, &snapshot, wanted)?;
        let chart = Chart::of_snapshot(&snapshot, helm, wanted.render_options());
        let (groups, mut sources) = if wanted.facts.is_empty() {
            (self.render_offline(&chart).await?, Vec::new())
        } else {
            self.render_for_clusters(&chart).await?
        };

        let request_digest = wanted.digest(snapshot.digest());
        for source in &mut sources {
            source.request_digest = request_digest.to_vec();
        }

        let design = Some(convert::design_of_groups(groups));
        let mut request = PlanRequest { design, ..wanted.request.clone() };
        if chart::deploys(&request) {
            let options = request.options.get_or_insert_default();
            if options.app_version.is_empty() {
                chart.version().clone_into(&mut options.app_version);
            }
            // Helm does not upgrade the `crds` folder, so the cluster may have newer CRDs than the
            // chart.
            options.keep_crds_in_use |= wanted.input.from_helm;
        }
        Ok(RenderedRequest { request, sources: chart::sources(sources) })
    }

    /// Renders once for all clusters with the same values.
    async fn render_offline(
        &mut self,
        chart: &Chart<ConfinedHelm<'_>>,
    ) -> Result<Vec<v1::FileGroup>, Refused> {
        let mut groups = Vec::new();
        for clusters in self.wanted.clusters_by_values() {
            let files =
                chart.render_offline(&self.wanted.release_on(&clusters[0]), None, &[]).await?;
            let group = v1::FileGroup { clusters, files };
            self.reserve(group.encoded_len())?;
            groups.push(group);
        }
        Ok(groups)
    }

    /// Goes on after a failure with open lookups, so that one round finds those of all clusters.
    async fn render_for_clusters(
        &mut self,
        chart: &Chart<ConfinedHelm<'_>>,
    ) -> Result<(Vec<v1::FileGroup>, Vec<v1::PlanSource>), Refused> {
        let Self { planner, wanted, .. } = *self;
        if !chart.ignores_capabilities().await
            && let Some(facts) = wanted.facts.iter().find(|facts| facts.kube_version.is_none())
        {
            return Err(capabilities_missing(facts).into());
        }

        let attempts = stream::iter(&wanted.facts).map(async |facts| {
            (facts, chart.render_for(&wanted.on_cluster(&facts.cluster), facts, planner).await)
        });
        let mut attempts = attempts.buffered(CLUSTERS_AT_ONCE);

        let mut groups = Vec::new();
        let mut sources = Vec::new();
        let mut failure = None;
        while let Some((facts, chart::Attempt { result, open_lookups, .. })) = attempts.next().await
        {
            let cluster = facts.cluster.clone();
            let is_final = open_lookups.is_empty();
            if !is_final {
                let lookups =
                    v1::ClusterLookups { cluster: cluster.clone(), lookups: open_lookups };
                self.reserve(lookups.encoded_len())?;
                self.open_lookups.push(lookups);
            }

            match result.and_then(|rendering| without_masks(rendering, &wanted.request)) {
                Ok(chart::ClusterRendering { files, source }) => {
                    let group = v1::FileGroup { clusters: vec![cluster], files };
                    self.reserve(group.encoded_len() + source.encoded_len())?;
                    groups.push(group);
                    sources.push(source);
                }
                Err(refused) if is_final => {
                    self.open_lookups.clear();
                    return Err(refused);
                }
                Err(refused) => _ = failure.get_or_insert(refused),
            }
        }
        failure.map_or(Ok((groups, sources)), Err)
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), Refused> {
        self.memory.take(bytes).map_err(|why| match why {
            Exceeded::All { .. } => refuse::too_busy().into(),
            of_request => {
                let text =
                    format!("{of_request}; select fewer clusters, or raise --max-held-bytes");
                refusal(ErrorReason::RequestTooCostly, text).into()
            }
        })
    }
}

impl Planner {
    /// Plans files that a chart has rendered. Their budget follows from their own size.
    async fn plan_files(
        &self,
        request: Request<PlanRequest>,
        lacks_chart_facts: bool,
    ) -> Result<PlanStream, Status> {
        let bytes = request.get_ref().encoded_len();
        let budget = Arc::new(Budget::of_request(bytes, &self.all_requests));
        let plan = self.plan(request, bytes, (budget.clone(), budget), lacks_chart_facts).await?;
        Ok(plan.into_inner())
    }
}

impl Services<ConfinedHelm<'_>> for Planner {
    type Error = Refused;

    async fn plan(&self, request: PlanRequest) -> Result<Vec<EncodedPart>, Refused> {
        let request = PlanRequest { problems_as_parts: false, ..request };
        let responses =
            async { self.plan_files(Request::new(request), false).await?.try_collect().await };
        let responses: Vec<_> = responses.await.map_err(|status| Refused { status, why: None })?;

        let parts =
            responses.into_iter().filter_map(|response: PlanResponse| match response.part {
                Some(Part::Encoded(part)) => Some(part),
                _ => None,
            });
        Ok(parts.collect())
    }

    /// The planner reaches no cluster.
    async fn is_deployed(&self, _: PlanRequest) -> Result<bool, Refused> {
        Ok(false)
    }
}

/// Refuses what helm would not refuse, or not in clear words.
fn check(chart: &Snapshot, input: &v1::ChartInput) -> Result<(), Refused> {
    if chart.files().all(|(path, _)| path != "Chart.yaml") {
        let why = "the archive has no Chart.yaml in the folder at its top; send the .tgz file that \
                   `helm package` writes";
        return Err(invalid("design.chart.archive", why));
    }
    if input.skip_schema_validation {
        return Ok(());
    }

    schema::check(chart).map_err(|why| {
        let why = format!("{why}; correct the schema, or set `skip_schema_validation`");
        invalid("design.chart.archive", why)
    })
}

fn without_masks(
    rendering: chart::ClusterRendering,
    request: &PlanRequest,
) -> Result<chart::ClusterRendering, Refused> {
    let allows_mask =
        |file: &v1::File| memchr::memmem::find(&file.content, ALLOW_MASK.as_bytes()).is_some();
    if chart::deploys(request)
        && !rendering.files.iter().chain(&request.patches).any(allows_mask)
        && let Some(chart) = &rendering.source.chart
    {
        chart::refuse_masked_values(&chart.values).map_err(chart::Error::from)?;
    }
    Ok(rendering)
}

/// Puts the sources after the header of a plan.
fn with_sources(plan: PlanStream, mut sources: Vec<v1::PlanSource>, memory: Share) -> PlanStream {
    let responses = plan.flat_map(move |response| {
        // The memory is released when the last part has been sent.
        let _held = &memory;
        let is_header = match response.as_ref().map(|response| &response.part) {
            Ok(Some(Part::Header(_))) => true,
            Ok(Some(Part::Encoded(part))) => part.kind() == v1::PlanPartKind::Header,
            _ => false,
        };

        let following = if is_header { std::mem::take(&mut sources) } else { Vec::new() };
        let following = following.into_iter().map(|source| {
            let part = EncodedPart {
                kind: v1::PlanPartKind::Source.into(),
                bytes: source.encode_to_vec(),
            };
            Ok(PlanResponse { part: Some(Part::Encoded(part)), ..PlanResponse::default() })
        });
        stream::iter([response].into_iter().chain(following))
    });
    responses.boxed()
}

impl From<chart::Error> for Refused {
    fn from(error: chart::Error) -> Self {
        match error {
            chart::Error::Input(why @ chart::InputError::MaskedValues) => {
                let problem = Problem::new(
                    ProblemCode::ValueMasked,
                    "design.chart.values",
                    At::START,
                    why.to_string(),
                );
                unfit(Unfit::Design(problem.into()))
            }
            chart::Error::Input(why) => invalid("design.chart", why.to_string()),
            chart::Error::Cluster { cluster, why } => {
                let text = message!("{}; no cluster was changed", &why);
                refusal(ErrorReason::ClusterUnusable, text)
                    .precondition("CLUSTER", cluster, why)
                    .into()
            }
            chart::Error::System(error) => {
                tracing::error!(%error, "cannot render a chart");
                status::internal().into()
            }
        }
    }
}

fn invalid(field: &str, why: impl Into<UserMessage>) -> Refused {
    unfit(Unfit::Design(Problem::new(ProblemCode::ChartInvalid, field, At::START, why).into()))
}

fn unavailable(why: &str) -> Refusal {
    let text = format!(
        "the planner renders no charts: {why}. Ask its operator, or render the chart yourself and \
         send its manifests"
    );
    refusal(ErrorReason::ChartsUnavailable, text)
}

fn too_slow(limit: Duration) -> Refusal {
    let limit = humantime::format_duration(limit);
    let text = format!(
        "rendering the chart took longer than {limit} and was stopped; check its loops, select \
         fewer clusters, or raise --max-rendering-time"
    );
    refusal(ErrorReason::RequestTooCostly, text).quota("max-rendering-time", limit.to_string())
}

fn lookups_missing() -> Refusal {
    let text = "the chart needs objects that `chart_facts` does not include; send the calls in \
                `open_lookups` to GetChartFacts, add its results to the facts, and plan again";
    refusal(ErrorReason::ChartFactsMissing, text)
}

fn capabilities_missing(facts: &ChartFacts) -> Refusal {
    let text = format!(
        "the chart may use `.Capabilities`, and the facts of cluster {} have no `kube_version`; \
         call GetChartFacts without `without_capabilities`",
        facts.cluster
    );
    refusal(ErrorReason::ChartFactsMissing, text)
}
