//! The Leases of a run: locks its design on its clusters, and finds out whether another run has
//! been there in the meantime.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use futures::{FutureExt as _, future::join_all};
use switchyard_service::status::capped;
use tokio::time::Instant;
use tracing::Instrument;

use super::{
    error::Error,
    history::History,
    preflight::{CHECK_TIMEOUT, check_deadline},
    state::Engine,
};
use crate::{
    actions::ClusterHandle,
    clients::user_agent,
    kubernetes::{
        locks::{Borrower, ForCluster, ForRun, Locks, MAX_QUOTED, witness::Closed},
        objects::{Cluster, lease::LastRun},
    },
    plan::{ClusterIx, Clusters, Plan, RunMode, kind},
    policy::deployment::{Deployment, objects},
};

/// Locks the design on its clusters. A run that writes nothing only reads what the Leases record.
pub(super) async fn lock(
    engine: &Engine,
    plan: &Arc<Plan>,
    (deployments, epoch): (&Clusters<Deployment>, u32),
    sites: &Clusters<ClusterHandle>,
    may_give_up: bool,
) -> Result<Locks, Error> {
    let Some(locking) = &engine.locking else {
        return Ok(Locks::none(engine.tasks.clone(), Vec::new()));
    };
    let clusters: Clusters<_> = sites.iter().map(|site| site.cluster.clone()).collect();
    let is_whole = plan.deploys() && !plan.partial;
    let mut loans = Vec::new();
    for (at, cluster) in clusters.iter_enumerated().filter(|(_, cluster)| cluster.impersonates()) {
        loans.push(async move {
            let run = &deployments[at];
            let objects = &objects::of_plan(plan, at);
            locking
                .lend(Borrower { cluster, run, objects, is_whole, compares: plan.compares })
                .await;
        });
    }
    join_all(loans).await;

    let kinds = |at| plan.kinds_on(at).collect();
    if plan.mode() == RunMode::DryRun {
        let design_history = locking
            .design_history(
                &deployments.raw,
                is_whole,
                &clusters.raw,
                plan.clusters.keys().map(kinds).collect(),
            )
            .await;
        return Ok(Locks::none(engine.tasks.clone(), design_history));
    }
    read_ahead(engine, plan, &clusters);
    let homes = plan.by_design(|at| {
        plan.records_hooks(at).then(|| plan.home_of_hooks(at).unwrap_or_default().to_owned())
    });
    let on_cluster = |(at, deployment): (ClusterIx, &Deployment)| {
        let version = &plan.versions[at].of_design;
        let run = LastRun::begin(
            &deployment.run,
            &plan.id,
            version,
            plan.operation,
            user_agent::executor(),
        );
        ForCluster {
            deployment: deployment.clone(),
            run,
            kinds: kinds(at),
            hooks: homes[at].clone(),
        }
    };
    let for_run = ForRun {
        clusters: deployments.iter_enumerated().map(on_cluster).collect(),
        is_whole,
        epoch,
        stop: engine.shutdown.token(),
        removes: plan.undeploys(),
        is_confined: is_confined(plan.clone(), clusters.clone()).boxed().shared(),
        may_give_up,
    };
    Ok(locking.lock(for_run, &clusters.raw).await?)
}

/// Reports whether all that a plan writes is in its default namespace, or is that namespace.
async fn is_confined(plan: Arc<Plan>, clusters: Clusters<Arc<Cluster>>) -> bool {
    let home = &plan.options.default_namespace;
    let mut unsure = BTreeSet::new();
    if plan.steps.iter().any(|step| step.chart.is_some()) {
        return false;
    }
    for work in plan.works() {
        let Some(object) = work.object_or_hook().filter(|object| plan.namespace_of(object) == home)
        else {
            return false;
        };
        let head = &object.head;
        if !(kind::is_namespace(&head.api_version, &head.kind) && head.metadata.name == *home) {
            unsure.extend(work.clusters().first().map(|at| (*at, &head.api_version, &head.kind)));
        }
    }
    let now = Instant::now();
    let mut kinds = Vec::new();
    for (at, api_version, kind) in unsure {
        kinds.push(clusters[at].find(api_version, kind, now, now + CHECK_TIMEOUT));
    }
    join_all(kinds).await.into_iter().all(|kind| kind.is_ok_and(|kind| kind.namespaced))
}

/// Fails if a run that has lost its owner has ended after all, or if a later run of the design has
/// worked on one of its clusters. The Leases show that, and the store where there is none. A run
/// that can be rolled back gives the clusters of a later run up instead, as long as one is left.
pub(super) async fn check_not_superseded(
    locks: &Locks,
    history: &History,
    runs: &Clusters<Deployment>,
    plan: &Plan,
    sites: &Clusters<ClusterHandle>,
) -> Result<(), Error> {
    let usable =
        || sites.iter().map(|site| &site.cluster).filter(|cluster| cluster.given_up().is_none());
    let has_namespace = plan.clusters.keys().any(|at| {
        plan.kinds_on(at).any(|(version, kind_name)| kind::is_namespace(version, kind_name))
    });
    let mut superseded = Vec::new();
    let by_name: HashMap<_, _> = plan.clusters.iter().map(String::as_str).zip(runs).collect();
    for (cluster, closed) in locks
        .closed(&by_name, plan.deploys() && (plan.options.create_namespaces || has_namespace))
        .await
    {
        let name = &cluster.name;
        let quoted = |text: String| capped(&text, MAX_QUOTED);
        let why = match closed {
            Closed::Ended { verdict, at } => {
                let verdict = quoted(verdict.to_lowercase());
                let at = quoted(at);
                return Err(Error::AlreadyEnded(format!(
                    "cluster {name} records that it ended at {at} as {verdict}"
                )));
            }
            Closed::Overtaken(other) => {
                format!("run {} has worked on cluster {name} since", quoted(other))
            }
            Closed::Deleted => {
                format!("the deployment's Lease on cluster {name} was deleted since")
            }
        };
        superseded.push((cluster, why));
    }
    if plan.rolls_back() && superseded.len() < usable().count() {
        for (cluster, why) in superseded.drain(..) {
            locks.give_up(cluster, why);
        }
    }
    let mut why = superseded.into_iter().next().map(|(_, why)| why);
    let without_lease: Vec<_> =
        usable().filter(|cluster| !cluster.is_leased()).map(|cluster| &cluster.name).collect();
    if why.is_none() && !plan.dry_run && !without_lease.is_empty() {
        why = history.superseded(&runs.raw[0].run, plan, &without_lease).await?;
    }
    match why {
        Some(why) => Err(Error::Superseded(why)),
        None => Ok(()),
    }
}

/// Starts to read what the first writes need: the schemas, and the kinds that do not come with the
/// design. Nobody waits for it here: the responses are cached, and whoever needs one that is still
/// under way waits for it.
fn read_ahead(engine: &Engine, plan: &Plan, clusters: &Clusters<Arc<Cluster>>) {
    let deadline = check_deadline();
    let deploys = !plan.undeploys();
    for (ix, cluster) in clusters.iter_enumerated() {
        // One kind of each version is enough, because the response has all of them.
        let kinds: BTreeMap<_, _> = plan
            .served_kinds_on(ix)
            .map(|(version, kind)| (version.to_owned(), kind.to_owned()))
            .collect();
        let cluster = cluster.clone();
        let reading = async move {
            let cluster = &cluster;
            let find = |(version, kind): (String, String)| async move {
                cluster.find(&version, &kind, Instant::now(), deadline).await.ok()
            };
            let schema = async {
                if deploys {
                    cluster.schema("v1", deadline).await;
                }
            };
            tokio::join!(join_all(kinds.into_iter().map(find)), schema);
        };
        // A drain does not wait for what no run may need any more.
        engine
            .tasks
            .spawn(engine.shutdown.token().run_until_cancelled_owned(reading).in_current_span());
    }
}
