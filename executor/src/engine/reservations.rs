//! The deployments that open rollouts keep other runs from.
//!
//! From its start, a rollout keeps out the runs of its author. It keeps out other callers only
//! where a cluster has confirmed that the author may write. Otherwise a paused rollout could block
//! a team in whose namespace its author has no right at all.

use std::collections::{BTreeSet, HashMap};

use super::{error::Error, history::History, preflight::check_deadline};
use crate::{
    kubernetes::objects::{
        Cluster,
        rights::{self, Samples},
    },
    plan::Plan,
    policy::deployment::{Deployment, describe, objects},
    store::{self, tasks::StoredTask},
};

/// Stands for all callers. It is also the name of the caller without authentication, where anybody
/// can abort any rollout.
const EVERYBODY: &str = "";

/// A namespace of a deployment on an API server, as it is reserved against some callers.
pub(super) struct Reservation<'a> {
    namespace: &'a str,
    /// What the store has of it. The digest is a stored format.
    pub(super) key: [u8; 16],
}

/// Returns what keeps a caller from a deployment on an API server: reservations of the default
/// namespace, and of the namespace that has the objects. Two runs of a design that share either
/// would overwrite each other's objects.
pub(super) fn against<'a>(
    caller: &str,
    deployment: &'a Deployment,
    server: &str,
) -> [Reservation<'a>; 2] {
    [("default", deployment.default_namespace()), ("objects", &deployment.namespace)].map(
        |(role, namespace)| {
            let key = if caller == EVERYBODY {
                store::digest(&[role, namespace, server])
            } else {
                store::digest(&[role, namespace, server, caller])
            };
            Reservation { namespace, key }
        },
    )
}

/// The reservations of one design, each with the id of its rollout.
#[derive(Default)]
pub(super) struct Reserved(HashMap<Vec<u8>, String>);

impl Reserved {
    pub(super) async fn of(history: &History, design: &str) -> Result<Self, store::Error> {
        history.counted(history.store.reserved_by_rollouts(design).await).map(Self)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Fails if an open rollout keeps the caller from the deployment on a cluster.
    pub(super) fn check_free(
        &self,
        caller: &str,
        run: &Deployment,
        cluster: &str,
        server: &str,
    ) -> Result<(), Error> {
        let mut reservations =
            [caller, EVERYBODY].into_iter().flat_map(|caller| against(caller, run, server));
        match reservations.find_map(|reservation| self.0.get(&reservation.key[..])) {
            Some(rollout_id) => Err(in_rollout(rollout_id.clone(), run, cluster)),
            None => Ok(()),
        }
    }
}

/// Keeps all callers from the deployment of a rollout's task, in those of its namespaces in which
/// the author may write. Fails if another rollout has been faster.
pub(super) async fn extend(
    history: &History,
    task: StoredTask,
    plan: &Plan,
    cluster: &Cluster,
) -> Result<(), Error> {
    let only_cluster = 0.into();
    let deployment = Deployment::of(plan, only_cluster);
    let reservations = against(EVERYBODY, &deployment, &cluster.server);
    let namespaces: BTreeSet<_> =
        reservations.iter().map(|reservation| reservation.namespace).collect();
    for namespace in namespaces {
        if !may_write(plan, cluster, namespace).await {
            continue;
        }
        for Reservation { key, .. } in
            reservations.iter().filter(|reservation| reservation.namespace == namespace)
        {
            if let Some(other) = history
                .written(history.store.reserve_deployment(task, &deployment.design, key).await)?
            {
                return Err(in_rollout(other, &deployment, &cluster.name));
            }
        }
    }
    Ok(())
}

/// Reports whether the cluster confirms that the credentials could apply some object of the plan,
/// or a ConfigMap, in a namespace.
async fn may_write(plan: &Plan, cluster: &Cluster, namespace: &str) -> bool {
    let deadline = check_deadline();
    let objects = objects::of_plan(plan, 0.into());
    // A right to a cluster-scoped kind would be confirmed for every namespace.
    let mut samples = Samples::of(cluster, &objects, namespace, deadline).await.namespaced;
    samples.push(rights::config_maps(namespace));

    rights::allow_any(cluster, &["patch"], &samples, deadline).await == Some(true)
}

fn in_rollout(id: String, run: &Deployment, cluster: &str) -> Error {
    Error::InRollout {
        id,
        named: describe(&run.name, &run.instance, &run.design),
        cluster: cluster.into(),
    }
}
