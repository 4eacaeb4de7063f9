//! Connects to the clusters of a plan, and checks that they can be used before anything is written (S17).
//!
//! The checks begin as soon as the clusters are known, while the rest of the plan is still arriving. They only read.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::future::join_all;
use http::header::USER_AGENT;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::{Engine, Error, intake::Outlook};
use crate::{
    cluster::{
        self, Connection,
        access::{Access, Source},
    },
    core::{plan::Plan, target::Clusters},
    mask::OfDesign,
    objects::Cluster,
    user_agent,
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
    /// Checks that have begun, by the cluster's name in the plan.
    begun: HashMap<String, Begun>,
}

struct Begun {
    at: Instant,
    source: Source,
    check: AbortOnDropHandle<Result<Connection, cluster::Error>>,
}

impl Checks {
    pub(crate) fn new(engine: Arc<Engine>) -> Self {
        Self { engine, run_id: uuid::Uuid::new_v4().to_string(), begun: HashMap::new() }
    }

    /// Begins the checks for a plan that is not complete yet.
    pub(crate) fn begin(&mut self, plan: &Outlook<'_>) {
        let Outlook { start, header, .. } = plan;
        // The plan may join a run that has checked them.
        let is_known = !start.request_id.is_empty() && self.engine.runs.requested(&start.request_id).is_some();
        if is_known || header.clusters.len() > EARLY {
            return;
        }
        for name in &header.clusters {
            let (engine, run_id) = (self.engine.clone(), self.run_id.clone());
            let source = plan.access_to(name);
            let check = {
                let (name, source) = (name.clone(), source.clone());
                async move { check(&engine, &name, &source, &run_id).await }
            };
            let check = AbortOnDropHandle::new(tokio::spawn(check.in_current_span()));
            self.begun.insert(name.clone(), Begun { at: Instant::now(), source, check });
        }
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
        let Self { engine, run_id, mut begun } = self;
        let mut clusters: Clusters<Arc<Cluster>> = Clusters::new();
        let mut by_server: HashMap<String, Vec<Arc<Cluster>>> = HashMap::new();
        let mut unusable = Vec::new();
        let sources: Vec<_> = plan.clusters.iter().zip(sources).collect();
        for some in sources.chunks(AT_ONCE) {
            let begun: Vec<_> = some.iter().map(|(name, _)| begun.remove(*name)).collect();
            let checks = some.iter().zip(begun).map(async |((name, source), begun)| {
                // A plan that somebody types may take minutes, or bring other access than at first.
                let begun = begun.filter(|it| it.source == **source && it.at.elapsed() < PATIENCE);
                if let Some(Begun { check, .. }) = begun
                    && let Ok(checked) = check.await
                {
                    return checked;
                }
                check(&engine, name, source, &run_id).await
            });
            for ((name, _), checked) in some.iter().zip(join_all(checks).await) {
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
                            at_url.push(cluster.clone());
                            clusters.push(cluster);
                        }
                    }
                }
            }
        }
        if unusable.is_empty() { Ok(clusters) } else { Err(Error::Unusable(unusable)) }
    }
}

async fn check(engine: &Engine, name: &str, source: &Source, run_id: &str) -> Result<Connection, cluster::Error> {
    // A credential plugin has its own time limit.
    let mut way = engine.access.way(name, source).await?;
    way.config.headers.push((USER_AGENT, user_agent::of_run(run_id)));
    let known = engine.known.of(Access::asker(name, source, &way));
    Connection::connect(name, way, known, Instant::now() + PATIENCE).await
}
