//! Connects to the clusters of a plan, and checks that they can be used before anything is written (S17).
//!
//! The checks begin as soon as the clusters are known, while the rest of the plan is still arriving. They only read.
//! With authentication they wait for the whole plan, because its last part can still change which permissions it needs.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::future::join_all;
use http::header::USER_AGENT;
use switchyard_proto::v1::{ClusterInfo, Operation, PlanHeader};
use switchyard_service::auth::Identity;
use tokio::{sync::oneshot, time::Instant};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::{Engine, Error, intake::Outlook, task::info};
use crate::{
    clients::user_agent,
    kubernetes::{
        client::{
            self, Connection,
            access::{Access, Source},
        },
        objects::{
            Cluster,
            ahead::{self, Definitions},
        },
    },
    mask::OfDesign,
    plan::{Plan, Work, design_key, target::Clusters},
};

/// Time limit for checking a cluster: 10 s to connect, and the requests.
pub(super) const PATIENCE: Duration = Duration::from_secs(15);
/// Maximum number of clusters that are checked at the same time.
const AT_ONCE: usize = 256;
/// Maximum number of clusters that are checked before the plan is complete, so that plans that never are hold few connections.
const EARLY: usize = 16;

/// The checks of the clusters of one run.
pub(crate) struct Checks {
    engine: Arc<Engine>,
    /// Id of the run, which the API servers see in the `User-Agent` of its requests.
    pub(super) run_id: String,
    /// `None` without authentication.
    pub(super) caller: Option<Arc<Identity>>,
    /// Checks that have begun, by the cluster's name in the plan.
    begun: HashMap<String, Begun>,
    has_begun: bool,
    /// The clusters that a stored plan was run on.
    earlier: Vec<ClusterInfo>,
}

/// Checks that began before there was a plan. The next run takes them over.
#[derive(Default)]
pub(crate) struct Ahead(Mutex<Option<(String, HashMap<String, Begun>)>>);

impl Ahead {
    fn lock(&self) -> MutexGuard<'_, Option<(String, HashMap<String, Begun>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stops the checks that no run has taken over.
    pub(crate) fn stop(&self) {
        self.lock().take();
    }
}

struct Begun {
    at: Instant,
    source: Source,
    check: AbortOnDropHandle<Result<Connection, client::Error>>,
    /// The connection once it is checked, until `list` takes it.
    for_reads: Option<oneshot::Receiver<Connection>>,
    list: Option<AbortOnDropHandle<Option<Definitions>>>,
}

impl Checks {
    pub(crate) fn new(engine: Arc<Engine>, caller: Option<Arc<Identity>>) -> Self {
        let ahead = engine.ahead.lock().take();
        let (run_id, begun) = ahead.unwrap_or_else(|| (uuid::Uuid::new_v4().to_string(), HashMap::new()));
        Self { begun, ..Self::of_run(engine, run_id, caller) }
    }

    pub(super) fn of_run(engine: Arc<Engine>, run_id: String, caller: Option<Arc<Identity>>) -> Self {
        Self { engine, run_id, caller, begun: HashMap::new(), has_begun: false, earlier: Vec::new() }
    }

    /// Refuses other API servers than those of an earlier run, so that a stored plan and its secrets go nowhere else.
    pub(crate) fn hold_to(&mut self, clusters: Vec<ClusterInfo>) {
        self.earlier = clusters;
    }

    /// Begins the checks of the executor's own contexts for the next run. No exec plugin is started, since it may ask a person
    /// to log in for a plan that never comes.
    pub(crate) fn begin_ahead(engine: &Arc<Engine>, contexts: &[String]) {
        let mut checks = Self::new(engine.clone(), None);
        for context in contexts.iter().filter(|context| !engine.access.has_plugin(context)).take(EARLY) {
            checks.begin_one(context, Source::Name);
        }
        *engine.ahead.lock() = Some((checks.run_id, checks.begun));
    }

    /// Begins what can be done for a plan that is not complete yet. Call it after each step.
    pub(crate) fn begin(&mut self, plan: &Outlook<'_>) {
        if self.caller.is_some() {
            return;
        }
        if !std::mem::replace(&mut self.has_begun, true) {
            self.connect(plan);
        }
        if let Work::Direct(direct) = &plan.last.work
            && direct.head.is_definition()
            && plan.header.operation() == Operation::Deploy
        {
            for cluster in &direct.clusters {
                self.list_definitions(plan.header, &plan.header.clusters[usize::from(*cluster)]);
            }
        }
    }

    /// Begins to list the design's CRDs on a cluster, once, and only if the design was there before.
    fn list_definitions(&mut self, header: &PlanHeader, cluster: &str) {
        let (Some(begun), Some(design)) = (self.begun.get_mut(cluster), &header.design) else { return };
        let Some(connection) = begun.for_reads.take() else { return };
        let (engine, run_id) = (self.engine.clone(), self.run_id.clone());
        let (id, key) = (design.id.clone(), design_key(design, &header.plan_id).to_owned());
        let list = async move {
            let cluster = Cluster::new(connection.await.ok()?, engine.rules.clone());
            let after = engine.locking.as_ref()?.last_run(&key, &run_id, &cluster).await?;
            ahead::list(&cluster, &id, after, &engine.budget, Instant::now() + PATIENCE).await
        };
        begun.list = Some(AbortOnDropHandle::new(tokio::spawn(list.in_current_span())));
    }

    fn connect(&mut self, plan: &Outlook<'_>) {
        let Outlook { start, header, .. } = plan;
        // The plan may join a run that has checked them.
        let is_known = !start.request_id.is_empty() && self.engine.runs.requested(&start.request_id).is_some();
        if is_known || header.clusters.len() > EARLY {
            return;
        }
        for name in &header.clusters {
            self.begin_one(name, plan.access_to(name));
        }
    }

    fn begin_one(&mut self, name: &str, source: Source) {
        if self.begun.get(name).is_some_and(|begun| begun.source == source) {
            return;
        }
        let (engine, run_id) = (self.engine.clone(), self.run_id.clone());
        let (checked, for_reads) = oneshot::channel();
        let check = {
            let (name, source, caller) = (name.to_owned(), source.clone(), self.caller.clone());
            async move {
                let connection = check(&engine, &name, &source, &run_id, caller.as_deref()).await?;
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

    /// Returns the clusters of a complete plan. `secrets` are those to redact in their answers.
    ///
    /// # Errors
    ///
    /// Returns one error that names all clusters that cannot be used.
    pub(super) async fn finish(
        self,
        plan: &Plan,
        sources: &Clusters<Source>,
        secrets: &Arc<OfDesign>,
    ) -> Result<Clusters<Arc<Cluster>>, Error> {
        let Self { engine, run_id, caller, mut begun, earlier, .. } = self;
        let earlier: HashMap<_, _> = earlier.into_iter().map(|cluster| (cluster.name, cluster.server)).collect();
        let mut clusters: Clusters<Arc<Cluster>> = Clusters::new();
        let mut by_server: HashMap<String, Vec<Arc<Cluster>>> = HashMap::new();
        let mut unusable = Vec::new();
        let sources: Vec<_> = plan.clusters.iter().zip(sources).collect();
        for some in sources.chunks(AT_ONCE) {
            let begun: Vec<_> = some.iter().map(|(name, _)| begun.remove(*name)).collect();
            let checks = some.iter().zip(begun).map(async |((name, source), begun)| {
                // A plan that somebody types may take minutes, or bring other access than at first.
                let begun = begun.filter(|it| it.source == **source && it.at.elapsed() < PATIENCE);
                if let Some(Begun { check, list, .. }) = begun
                    && let Ok(checked) = check.await
                {
                    return (checked, list);
                }
                (check(&engine, name, source, &run_id, caller.as_deref()).await, None)
            });
            for ((name, _), (checked, list)) in some.iter().zip(join_all(checks).await) {
                match checked {
                    // The check may have begun before the secrets were known.
                    Err(error) => unusable.push(((*name).clone(), secrets.secrets().mask(&error.to_string()))),
                    Ok(cluster) => {
                        let at_url = by_server.entry(cluster.server.clone()).or_default();
                        let deadline = Instant::now() + PATIENCE;
                        let same = join_all(at_url.iter().map(|known| cluster.is_same_as(known, deadline))).await;
                        if let Some(ix) = same.iter().position(|same| *same) {
                            let known = &at_url[ix].name;
                            unusable.push(((*name).clone(), format!("it is the same API server as cluster {known}")));
                        } else {
                            let cluster =
                                Arc::new(Cluster::new(cluster.redacting(secrets.clone()), engine.rules.clone()));
                            if let Some(list) = list {
                                cluster.ahead.set(list);
                            }
                            at_url.push(cluster.clone());
                            clusters.push(cluster);
                        }
                    }
                }
            }
        }
        for ClusterInfo { name, server, .. } in clusters.iter().map(|cluster| info(cluster)) {
            if let Some(then) = earlier.get(&name).filter(|then| !then.is_empty() && **then != server) {
                unusable.push((name, format!("its API server is {server}, but the stored run used {then}")));
            }
        }
        if unusable.is_empty() { Ok(clusters) } else { Err(Error::Unusable(unusable)) }
    }
}

/// Leaves the executor's other contexts out of an error, since a caller may know only those that it has permissions on.
fn for_caller(engine: &Engine, error: client::access::Error) -> client::access::Error {
    use client::access::Error::UnknownContext;
    match error {
        UnknownContext { asked, .. } if engine.callers.is_some() => {
            UnknownContext { asked, known: "no such context".into() }
        }
        error => error,
    }
}

async fn check(
    engine: &Engine,
    name: &str,
    source: &Source,
    run_id: &str,
    caller: Option<&Identity>,
) -> Result<Connection, client::Error> {
    // A credential plugin has its own time limit.
    let mut way = engine.access.way(name, source).await.map_err(|error| for_caller(engine, error))?;
    if engine.impersonates {
        way.act_as(caller)?;
    }
    way.config.headers.push((USER_AGENT, user_agent::of_run(run_id)));
    let known = engine.known.of(Access::asker(name, source, &way, caller));
    Connection::connect(name, way, known, Instant::now() + PATIENCE).await
}
