//! Connects to the clusters of a plan, and checks that they can be used before anything is written.
//!
//! The checks begin as soon as the clusters are known, while the rest of the plan is still
//! arriving. They only read. With authentication they wait for the whole plan, because its last
//! part can still change which permissions it needs.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::future::join_all;
use http::{HeaderValue, header::USER_AGENT};
use parking_lot::Mutex;
use switchyard_proto::v1::{ClusterInfo, Operation};
use switchyard_service::{
    auth::Identity,
    message,
    message::{UserMessage, options::DEFAULT_NAMESPACE},
    status::capped,
};
use tokio::{sync::oneshot, time::Instant};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::{
    child::Child,
    error::Error,
    history::{History, ProgramKind},
    intake::{Accepted, Outlook, revision},
    revision_place,
    state::Engine,
};
use crate::{
    actions::{AdapterAccess, ClusterHandle, handover::HandoverPolicy},
    clients::user_agent,
    kubernetes::{
        client::{
            self, Connection,
            access::{Access, AccessSource, ClusterConfig, KubeconfigRecipient},
            discovery::Discovery,
        },
        objects::{
            Cluster,
            ahead::{self, CrdList},
        },
    },
    mask::OfDesign,
    plan::{ClusterIx, Clusters, Plan, RunMode, Work},
};

/// Time limit for checking a cluster: 10 s to connect, and the requests.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of clusters that are checked at the same time.
const AT_ONCE: usize = 256;
/// Maximum number of clusters that are checked before the plan is complete, so that a plan which
/// never arrives holds few connections.
const EARLY: usize = 16;
/// Longest URL and version of a cluster in `RunStarted`, in bytes.
pub(super) const MAX_INFO: usize = 255;

/// Returns the deadline of a check that begins now.
pub(super) fn check_deadline() -> Instant {
    Instant::now() + CHECK_TIMEOUT
}

/// The checks of the clusters of one run.
pub(crate) struct Preflight {
    pub(super) engine: Arc<Engine>,
    /// Id of the run, which the API servers see in the `User-Agent` of its requests.
    pub(super) run_id: String,
    /// `None` without authentication.
    pub(super) caller: Option<Arc<Identity>>,
    /// Checks that have begun, by the cluster's name in the plan.
    begun: HashMap<String, Begun>,
    has_begun: bool,
    /// Whether clusters that cannot be used are given up, as long as one is left. A run that is
    /// taken over then rolls back the others.
    pub(super) may_give_up: bool,
    /// Set if a rollout starts the run.
    pub(super) child: Option<Child>,
}

/// What the checks have found.
pub(super) struct PreflightResult {
    pub(super) sites: Arc<Clusters<ClusterHandle>>,
    /// The design's secrets, which must not appear in the run's results.
    pub(super) secrets: Arc<OfDesign>,
}

/// Checks that began before there was a plan. The next run takes them over.
#[derive(Default)]
pub(crate) struct EarlyPreflight(Mutex<Option<Preflight>>);

impl EarlyPreflight {
    /// Begins the checks of the executor's own contexts for the next run. No exec plugin is
    /// started, since it may ask a person to log in for a plan that never comes.
    pub(crate) fn begin(&self, engine: &Arc<Engine>, contexts: &[String]) {
        let mut preflight = self.take(engine, None);
        for context in
            contexts.iter().filter(|context| !engine.access.has_plugin(context)).take(EARLY)
        {
            preflight.begin_one(context, AccessSource::Name);
        }
        *self.0.lock() = Some(preflight);
    }

    /// Begins to list the CRDs of a design on those of these contexts whose checks have begun.
    pub(crate) fn list_crds(&self, design_id: &str, contexts: &[String]) {
        if let Some(preflight) = self.0.lock().as_mut() {
            for context in contexts {
                preflight.list_crds(design_id, context);
            }
        }
    }

    /// Returns the checks of a new run, with those that have begun.
    pub(crate) fn take(&self, engine: &Arc<Engine>, caller: Option<Arc<Identity>>) -> Preflight {
        match self.0.lock().take() {
            Some(begun) => Preflight { caller, ..begun },
            None => Preflight::new(engine.clone(), uuid::Uuid::new_v4().to_string(), caller),
        }
    }

    /// Stops the checks that no run has taken over.
    pub(crate) fn stop(&self) {
        self.0.lock().take();
    }
}

struct Begun {
    at: Instant,
    source: AccessSource,
    check: AbortOnDropHandle<Result<Connection, client::Error>>,
    /// The connection once it is checked, until `list` takes it.
    for_reads: Option<oneshot::Receiver<Connection>>,
    list: Option<AbortOnDropHandle<Option<CrdList>>>,
}

impl Preflight {
    pub(super) fn new(engine: Arc<Engine>, run_id: String, caller: Option<Arc<Identity>>) -> Self {
        Self {
            engine,
            run_id,
            caller,
            begun: HashMap::new(),
            has_begun: false,
            may_give_up: false,
            child: None,
        }
    }

    /// Returns the store that the run goes into.
    pub(super) fn history_for(&self, plan: &Plan) -> Option<Arc<History>> {
        self.engine.history.clone().filter(|history| {
            history.role == ProgramKind::Server || !plan.dry_run || self.child.is_some()
        })
    }

    /// Begins what can be done for a plan that is not complete yet. Call it after each step.
    pub(crate) fn begin(&mut self, plan: &Outlook<'_>) {
        if self.caller.is_some() {
            return;
        }
        if !self.has_begun {
            self.has_begun = true;
            self.connect(plan);
        }
        if let Work::Direct(direct) = plan.last
            && direct.head.is_crd()
            && plan.header.operation() == Operation::Deploy
            && let Some(design) = &plan.header.design
        {
            for cluster in &direct.clusters {
                self.list_crds(&design.id, &plan.header.clusters[usize::from(*cluster)]);
            }
        }
    }

    /// Begins to list the design's CRDs on a cluster, once, and only if the design was there
    /// before.
    fn list_crds(&mut self, design_id: &str, cluster: &str) {
        let Some(begun) = self.begun.get_mut(cluster) else { return };
        let Some(connection) = begun.for_reads.take() else { return };
        let engine = self.engine.clone();
        let run_id = self.run_id.clone();
        let id = design_id.to_owned();
        let list = async move {
            let cluster = Cluster::new(connection.await.ok()?, engine.rules.clone());
            let after = engine.locking.as_ref()?.last_run(&id, &run_id, &cluster).await?;
            ahead::list(&cluster, &id, after, &engine.budget, check_deadline()).await
        };
        begun.list = Some(AbortOnDropHandle::new(tokio::spawn(list.in_current_span())));
    }

    fn connect(&mut self, plan: &Outlook<'_>) {
        let Outlook { start, header, .. } = plan;
        // A request with a known id joins its run, which has checked the clusters already.
        let is_known =
            !start.request_id.is_empty() && self.engine.runs.requested(&start.request_id).is_some();
        if is_known || header.clusters.len() > EARLY {
            return;
        }
        for name in &header.clusters {
            self.begin_one(name, plan.access_to(name));
        }
    }

    fn begin_one(&mut self, name: &str, source: AccessSource) {
        if self.begun.get(name).is_some_and(|begun| begun.source == source) {
            return;
        }
        let engine = self.engine.clone();
        let run_id = self.run_id.clone();
        let (checked, for_reads) = oneshot::channel();
        let check = {
            let name = name.to_owned();
            let source = source.clone();
            let caller = self.caller.clone();
            async move {
                let connection =
                    check(&engine, (&name, &source), &run_id, caller.as_deref(), false).await?;
                checked.send(connection.for_reads()).ok();
                Ok(connection)
            }
        };
        let check = AbortOnDropHandle::new(tokio::spawn(check.in_current_span()));
        self.begun.insert(
            name.to_owned(),
            Begun { at: Instant::now(), source, check, for_reads: Some(for_reads), list: None },
        );
    }

    /// Completes the checks, now that the plan is complete.
    pub(super) async fn finish(
        &mut self,
        Accepted { plan, access, earlier_clusters, .. }: &Accepted,
    ) -> Result<PreflightResult, Error> {
        let engine = &self.engine;
        let begun = std::mem::take(&mut self.begun);
        let not_allowed = engine.handover_policy(access).refusals(plan);
        if !plan.compares && !not_allowed.is_empty() {
            return Err(Error::AdaptersNotAllowed(not_allowed));
        }
        let secrets = Arc::new(plan.secrets());
        let sites = tokio::select! {
            sites = async {
                let clusters =
                    self.clusters(begun, plan, access, earlier_clusters, &secrets).await?;
                self.check_place_of_revision(plan, &clusters).await?;
                sites(plan, clusters).await
            } => {
                sites?
            }
            // A login may take minutes, and no run would follow it.
            () = engine.shutdown.draining() => return Err(Error::ShuttingDown),
        };
        Ok(PreflightResult { sites: Arc::new(sites), secrets })
    }

    /// Returns what the actions of a run need in order to call adapters.
    pub(super) fn adapter_access(&self, accepted: &Accepted) -> AdapterAccess {
        AdapterAccess {
            client: self.engine.adapters.clone(),
            policy: self.engine.handover_policy(&accepted.access),
            decode_revision: revision::plan_of,
        }
    }

    async fn check_place_of_revision(
        &self,
        plan: &Plan,
        clusters: &Clusters<Arc<Cluster>>,
    ) -> Result<(), Error> {
        // A rollout is checked in its dry runs, and must be able to finish after those.
        let is_under_way = self.may_give_up || (self.child.is_some() && !plan.dry_run);
        match &self.engine.locking {
            Some(locking) if plan.is_revision() && !plan.compares && !is_under_way => {
                revision_place::check(plan, clusters, &locking.namespace, check_deadline()).await
            }
            _ => Ok(()),
        }
    }

    /// Returns the clusters of a plan, or one error that names all that cannot be used. `secrets`
    /// are those to redact in their responses.
    async fn clusters(
        &self,
        mut begun: HashMap<String, Begun>,
        plan: &Plan,
        sources: &Clusters<AccessSource>,
        earlier: &[ClusterInfo],
        secrets: &Arc<OfDesign>,
    ) -> Result<Clusters<Arc<Cluster>>, Error> {
        let Self { engine, run_id, caller, .. } = self;
        let earlier: HashMap<_, _> =
            earlier.iter().map(|cluster| (&cluster.name, &cluster.server)).collect();
        let mut clusters: Clusters<Arc<Cluster>> = Clusters::new();
        let mut by_server: HashMap<String, Vec<Arc<Cluster>>> = HashMap::new();
        let mut unusable = Vec::new();
        let sources: Vec<_> = plan.clusters.iter().zip(sources).collect();
        for some in sources.chunks(AT_ONCE) {
            let begun: Vec<_> = some.iter().map(|(name, _)| begun.remove(*name)).collect();
            let checks = some.iter().zip(begun).map(async |((name, source), begun)| {
                // A plan that somebody types may take minutes, or bring other access than at first.
                let begun = begun
                    .filter(|begun| begun.source == **source && begun.at.elapsed() < CHECK_TIMEOUT);
                if let Some(Begun { check, list, .. }) = begun
                    && let Ok(checked) = check.await
                {
                    return (checked, list);
                }
                (
                    check(engine, (name, source), run_id, caller.as_deref(), self.may_give_up)
                        .await,
                    None,
                )
            });
            for ((name, _), (checked, list)) in some.iter().zip(join_all(checks).await) {
                let connection = match checked {
                    Ok(connection) => connection,
                    Err(error) => {
                        // The check may have begun before the secrets were known, so it could not
                        // mask them.
                        let why = secrets.secrets().mask(&error.to_string());
                        unusable.push(((*name).clone(), why.into()));
                        continue;
                    }
                };
                let at_url = by_server.entry(connection.server.clone()).or_default();
                if let Some(known) = same_among(&connection, at_url).await {
                    unusable.push((
                        (*name).clone(),
                        format!("it is the same API server as cluster {}", known.name).into(),
                    ));
                    continue;
                }
                let cluster = Arc::new(Cluster::new(
                    connection.redacting(secrets.clone()),
                    engine.rules.clone(),
                ));
                if let Some(list) = list {
                    cluster.ahead.set(list);
                }
                at_url.push(cluster.clone());
                clusters.push(cluster);
            }
        }
        for ClusterInfo { name, server, .. } in clusters.iter().map(|cluster| info(cluster)) {
            if let Some(then) =
                earlier.get(&name).filter(|then| !then.is_empty() && ***then != server)
            {
                unusable.push((
                    name,
                    message!("its API server is {server}, but the stored run used {then}"),
                ));
            }
        }
        if clusters.iter().all(|cluster| cluster.given_up().is_some()) {
            unusable.extend(
                clusters
                    .iter()
                    .filter_map(|cluster| Some((cluster.name.clone(), cluster.given_up()?.into()))),
            );
        }
        Error::refuse_unusable(unusable)?;
        Ok(clusters)
    }
}

impl Engine {
    pub(super) fn handover_policy(&self, sources: &Clusters<AccessSource>) -> HandoverPolicy {
        HandoverPolicy::new(sources, &self.adapter_allow, self.callers.impersonates)
    }
}

/// Returns the cluster that has the same API server as a connection. The URL does not tell, since a
/// gateway serves several clusters.
async fn same_among<'a>(
    connection: &Connection,
    at_url: &'a [Arc<Cluster>],
) -> Option<&'a Cluster> {
    let deadline = check_deadline();
    let are_same =
        join_all(at_url.iter().map(|known| connection.is_same_as(known, deadline))).await;
    are_same.iter().position(|is_same| *is_same).map(|ix| &*at_url[ix])
}

/// Adds to each cluster the kubeconfig that adapters receive; an empty one if no adapter is called.
async fn sites(
    plan: &Plan,
    clusters: Clusters<Arc<Cluster>>,
) -> Result<Clusters<ClusterHandle>, Error> {
    let calls_adapters = !plan.adapters.is_empty() && plan.mode() == RunMode::Execute;
    let mut sites = Clusters::with_capacity(clusters.len());
    let mut unusable = Vec::new();
    for (name, cluster) in plan.clusters.iter().zip(clusters) {
        let kubeconfig = if calls_adapters {
            cluster.cluster_config().kubeconfig(KubeconfigRecipient::Adapter).await
        } else {
            Ok(String::new())
        };
        match kubeconfig {
            Ok(for_adapters) => sites.push(ClusterHandle { cluster, for_adapters }),
            Err(error) => unusable.push((name.clone(), error.to_string().into())),
        }
    }
    Error::refuse_unusable(unusable)?;
    Ok(sites)
}

/// Returns a warning if objects do not go to the namespace of the cluster's context.
pub(super) fn warning_of_namespace(
    access: &Access,
    plan: &Plan,
    at: ClusterIx,
    cluster: &Cluster,
) -> Option<UserMessage> {
    let uses_default = || {
        let mut objects = plan.objects_of(at);
        plan.options.default_namespace == "default"
            && objects.any(|object| object.head.metadata.namespace.is_none())
    };
    let namespace = access.ignored_namespace(cluster.cluster_config())?;
    if !uses_default() {
        return None;
    }

    Some(message!(
        "cluster {}: its context has the namespace `{}`, but objects without a namespace go to \
         `default`; add {} to change that",
        &cluster.name,
        capped(namespace, 256),
        DEFAULT_NAMESPACE
    ))
}

/// Fails if any cluster has an obstacle. `obstacles` has one entry for each of the `sites`.
pub(super) fn refuse_obstacles(
    sites: &Clusters<ClusterHandle>,
    obstacles: Vec<Option<String>>,
) -> Result<(), Error> {
    let unusable = sites
        .iter()
        .zip(obstacles)
        .filter_map(|(site, why)| Some((site.cluster.name.clone(), why?.into())));
    Error::refuse_unusable(unusable.collect())
}

/// Returns a cluster as `RunStarted` names it.
pub(super) fn info(cluster: &Cluster) -> ClusterInfo {
    ClusterInfo {
        name: cluster.name.clone(),
        server: capped(&cluster.server, MAX_INFO),
        version: capped(&cluster.version, MAX_INFO),
    }
}

/// Leaves the executor's other contexts out of an error, since a caller may know only those that it
/// has permissions on.
pub(super) fn for_caller(engine: &Engine, error: client::access::Error) -> client::access::Error {
    use client::access::Error::UnknownContext;
    match error {
        UnknownContext { asked, .. } if engine.callers.auth.is_some() => {
            UnknownContext { asked, known: "no such context".into() }
        }
        error => error,
    }
}

/// Returns the settings with which a caller reaches a cluster, and what is known of its kinds.
pub(super) async fn cluster_config(
    engine: &Engine,
    (name, source): (&str, &AccessSource),
    caller: Option<&Identity>,
    agent: Option<HeaderValue>,
) -> Result<(ClusterConfig, Arc<Discovery>), client::Error> {
    // A credential plugin has its own time limit.
    let mut cluster_config = engine
        .access
        .cluster_config(name, source)
        .await
        .map_err(|error| for_caller(engine, error))?;
    if engine.callers.impersonates {
        cluster_config.act_as(caller)?;
    }
    let known = engine.known.of(Access::asker(name, source, &cluster_config, caller));
    cluster_config.config.headers.extend(agent.map(|agent| (USER_AGENT, agent)));
    Ok((cluster_config, known))
}

pub(crate) async fn check(
    engine: &Engine,
    (name, source): (&str, &AccessSource),
    run_id: &str,
    caller: Option<&Identity>,
    may_give_up: bool,
) -> Result<Connection, client::Error> {
    let agent = Some(user_agent::of_run(run_id));
    let (cluster_config, known) = cluster_config(engine, (name, source), caller, agent).await?;
    if may_give_up {
        Connection::connect_or_give_up(name, cluster_config, known, check_deadline()).await
    } else if let Some(kept) = engine.kept_connections.of(name, source) {
        kept.for_run(cluster_config, known, check_deadline()).await
    } else {
        engine.recent_connections.for_run(name, cluster_config, known, check_deadline()).await
    }
}
