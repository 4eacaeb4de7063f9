//! Finds the objects that use a ConfigMap, Secret, ServiceAccount or PVC, whoever deployed them.
//!
//! Kubernetes cannot list objects by their references, so whole kinds are listed, once for all
//! deletions in a namespace. Kinds that the credentials may not list are left out.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use futures::future::join_all;
use serde_json::Value;
use switchyard_proto::references;
use tokio::time::{Duration, Instant};

use super::{
    Cluster,
    listing::{self, Kind, ListError, ListSelector},
    owners,
    recent::{self, RecentSearches},
};
use crate::{
    kubernetes::client::{discovery, read_error::ReadError},
    plan::relations::{Name, Relations, claim_ordinal, claim_prefixes},
    policy::{
        deletion::{
            DeletionJudge, Live,
            users::{Staying, Usage, User},
        },
        readiness::pod_health,
    },
    wire::{Metadata, OwnerReference},
};

/// Maximum number of owners that are followed from one user.
const MOST_OWNERS: usize = 32;
/// The label with which a Deployment tells its ReplicaSets and their pods apart.
const TEMPLATE_HASH: &str = "pod-template-hash";

/// API version, kind and plural.
type UserKind = (&'static str, &'static str, &'static str);

const WITH_PODS: [UserKind; 7] = [
    ("v1", "Pod", "pods"),
    ("apps/v1", "Deployment", "deployments"),
    ("apps/v1", "StatefulSet", "statefulsets"),
    ("apps/v1", "DaemonSet", "daemonsets"),
    ("apps/v1", "ReplicaSet", "replicasets"),
    ("batch/v1", "CronJob", "cronjobs"),
    ("batch/v1", "Job", "jobs"),
];
const ONLY_OF_SECRETS: [UserKind; 3] = [
    ("networking.k8s.io/v1", "Ingress", "ingresses"),
    ("gateway.networking.k8s.io/v1", "Gateway", "gateways"),
    ("v1", "PersistentVolume", "persistentvolumes"),
];

/// The lists by kind and namespace. A list is `None` if it is forbidden.
pub(super) type UserCache = RecentSearches<(UserKind, String), Option<Vec<Candidate>>>;

/// A listed object that may use others.
pub(super) struct Candidate {
    metadata: Metadata,
    uses: Vec<Name>,
    /// Set for a StatefulSet.
    claim_prefixes: Vec<String>,
}

/// A search on one cluster.
#[derive(Clone, Copy)]
pub(crate) struct UserSearch<'a> {
    cluster: &'a Cluster,
    judge: DeletionJudge<'a>,
    /// Uid of the object that is about to be deleted. The users among its dependents go with it.
    deleted: &'a str,
    max_age_of_pods: Duration,
    deadline: Instant,
}

/// The lists for one namespace.
#[derive(Default)]
struct Candidates(Vec<(UserKind, Arc<Option<Vec<Candidate>>>)>);

/// What is known of the owner of a user.
enum KnownOwner {
    Gone,
    There(Box<Metadata>),
    Unreadable,
}

impl<'a> UserSearch<'a> {
    pub(crate) fn new(cluster: &'a Cluster, judge: DeletionJudge<'a>, deadline: Instant) -> Self {
        Self { cluster, judge, deleted: "", max_age_of_pods: recent::LONGEST, deadline }
    }

    pub(crate) fn before_deleting(self, uid: &'a str) -> Self {
        Self { deleted: uid, ..self }
    }

    pub(crate) fn with_pods_younger_than(self, max_age_of_pods: Duration) -> Self {
        Self { max_age_of_pods, ..self }
    }

    /// Takes the lists of a namespace, so that the first deletion there need not wait for them.
    pub(crate) async fn prefetch(self, namespace: &str, has_secrets: bool) {
        self.candidates(namespace, has_secrets, &mut Usage::default()).await;
    }

    /// Returns the users of these objects that stay.
    pub(crate) async fn find(self, names: &[Name]) -> Usage {
        let mut by_namespace = BTreeMap::<&str, HashSet<&Name>>::new();
        for name in names {
            by_namespace.entry(&name.namespace).or_default().insert(name);
        }

        let mut usage = Usage::default();
        for (namespace, names) in by_namespace {
            let has_secrets = names.iter().any(|name| name.kind == references::Kind::Secret);
            let candidates = self.candidates(namespace, has_secrets, &mut usage).await;
            usage.users.extend(self.users(&candidates, &names).await);
        }
        usage
    }

    /// Notes in `usage` what could not be listed.
    async fn candidates(self, namespace: &str, has_secrets: bool, usage: &mut Usage) -> Candidates {
        let of_secrets = if has_secrets { &ONLY_OF_SECRETS[..] } else { &[] };
        let kinds = [&WITH_PODS, of_secrets].concat();
        let lists: Vec<_> = kinds.iter().map(|&kind| self.list(kind, namespace)).collect();

        let mut candidates = Candidates::default();
        for (kind, list) in kinds.into_iter().zip(join_all(lists).await) {
            match list {
                Ok(list) => {
                    usage.lacks_pods |= kind.1 == "Pod" && list.is_none();
                    candidates.0.push((kind, list));
                }
                Err(why) => usage.failure = Some(why.to_string()),
            }
        }
        candidates
    }

    /// Gateways and PVs can refer to a Secret from outside its namespace.
    async fn list(
        self,
        kind: UserKind,
        namespace: &str,
    ) -> Result<Arc<Option<Vec<Candidate>>>, ReadError> {
        let max_age = if kind.1 == "Pod" { self.max_age_of_pods } else { recent::LONGEST };
        let list_in = |namespace: &str| {
            let search = list(self.cluster, kind, namespace.to_owned(), self.deadline);
            self.cluster.users.get((kind, namespace.to_owned()), max_age, search)
        };

        match kind.1 {
            "PersistentVolume" => list_in("").await,
            "Gateway" => match list_in("").await {
                Ok(everywhere) if everywhere.is_none() => list_in(namespace).await,
                listed => listed,
            },
            _ => list_in(namespace).await,
        }
    }

    async fn users(self, candidates: &Candidates, names: &HashSet<&Name>) -> Vec<User> {
        let mut users = Vec::new();
        let mut read_owners = HashMap::new();
        for (object, candidate) in candidates.all() {
            let mut used: Vec<_> =
                candidate.uses.iter().filter(|name| names.contains(name)).collect();
            let of_templates: Vec<_> = candidate.claims_among(names).collect();
            if used.is_empty() && of_templates.is_empty() {
                continue;
            }

            let Some(staying) = self.staying(object, candidates, &mut read_owners).await else {
                continue;
            };
            // The plan knows what its objects use from now on, and a list may be older than the
            // apply. The pods of the former version count until they have ended.
            if matches!(staying, Staying::Planned(_)) && object.kind != "Pod" {
                used.clear();
            }
            let used = used.into_iter().chain(of_templates);
            users.extend(used.map(|name| User::new(object, name.clone(), staying)));
        }
        users
    }

    /// Follows the owners of a user until one of them decides whether the user stays.
    async fn staying(
        self,
        user: Live<'_>,
        candidates: &Candidates,
        read_owners: &mut HashMap<String, KnownOwner>,
    ) -> Option<Staying> {
        if let ControlFlow::Break(staying) = self.judge.staying(user) {
            return staying;
        }

        let namespace = &user.metadata.namespace;
        let mut pending = user.metadata.owner_references.clone();
        for _ in 0..MOST_OWNERS {
            let mut owner = pending.pop()?;
            // Old ReplicaSets are not listed, and the manual's Role may not read any.
            let deployment = deployment_name(&owner, user.metadata);
            if let Some(listed) = deployment.and_then(|name| candidates.deployment(name)) {
                owner = listed;
            }
            if owner.uid == self.deleted
                || self.judge.state.has_removed_uid(self.judge.at, &owner.uid)
            {
                continue;
            }

            if !read_owners.contains_key(&owner.uid) {
                let known = self.owner(&owner, user.metadata, candidates).await;
                read_owners.insert(owner.uid.clone(), known);
            }
            let OwnerReference { api_version, kind, name, uid } = &owner;
            let live = |metadata| Live { api_version, kind, plural: "", metadata };

            let by_name = Metadata {
                name: name.clone(),
                namespace: namespace.clone(),
                ..Metadata::default()
            };
            let staying = match &read_owners[uid] {
                KnownOwner::Gone => None,
                KnownOwner::Unreadable => self.judge.staying_by_name(live(&by_name)),
                KnownOwner::There(metadata) => match self.judge.staying(live(metadata)) {
                    ControlFlow::Break(staying) => staying,
                    ControlFlow::Continue(()) => {
                        pending.extend_from_slice(&metadata.owner_references);
                        None
                    }
                },
            };
            if staying.is_some() {
                return staying;
            }
        }
        Some(Staying::Foreign)
    }

    async fn owner(
        self,
        owner: &OwnerReference,
        user: &Metadata,
        candidates: &Candidates,
    ) -> KnownOwner {
        if let Some((listed, _)) =
            candidates.all().find(|(listed, _)| listed.metadata.uid == owner.uid)
        {
            return KnownOwner::There(listed.metadata.clone().into());
        }

        match owners::read(self.cluster, owner, &user.namespace, self.deadline).await {
            Ok(Some(metadata)) => KnownOwner::There(metadata.into()),
            Ok(None) => KnownOwner::Gone,
            // The list has shown that the ReplicaSet's Deployment is gone.
            Err(_)
                if deployment_name(owner, user).is_some() && candidates.has_kind("Deployment") =>
            {
                KnownOwner::Gone
            }
            Err(_) => KnownOwner::Unreadable,
        }
    }
}

impl Candidates {
    fn all(&self) -> impl Iterator<Item = (Live<'_>, &Candidate)> {
        self.0.iter().flat_map(|&((api_version, kind, plural), ref list)| {
            list.iter().flatten().map(move |candidate| {
                (Live { api_version, kind, plural, metadata: &candidate.metadata }, candidate)
            })
        })
    }

    fn has_kind(&self, wanted: &str) -> bool {
        self.0.iter().any(|((_, kind, _), list)| *kind == wanted && list.is_some())
    }

    fn deployment(&self, name: &str) -> Option<OwnerReference> {
        let ((api_version, kind, _), list) =
            self.0.iter().find(|(kind, _)| kind.1 == "Deployment")?;
        let listed = list.iter().flatten().find(|listed| listed.metadata.name == name)?;
        Some(OwnerReference {
            api_version: (*api_version).into(),
            kind: (*kind).into(),
            name: name.into(),
            uid: listed.metadata.uid.clone(),
        })
    }
}

impl Candidate {
    fn of(kind: &Kind, object: &Value) -> Self {
        let metadata = Metadata::of(object).without_long_annotations();
        let uses = if has_ended(&kind.kind, object) {
            Vec::new()
        } else {
            Relations::of(&kind.api_version, &kind.kind, &metadata.namespace, object).uses
        };
        Self { metadata, uses, claim_prefixes: claim_prefixes(object) }
    }

    /// Returns the PVCs that a StatefulSet mounts now, or would mount with more replicas.
    fn claims_among<'n>(&self, names: &HashSet<&'n Name>) -> impl Iterator<Item = &'n Name> {
        let names = if self.claim_prefixes.is_empty() { None } else { Some(names) };
        names.into_iter().flatten().copied().filter(|name| {
            name.kind == references::Kind::PersistentVolumeClaim
                && claim_ordinal(&self.claim_prefixes, &name.name).is_some()
        })
    }
}

/// Reports whether the object is a Pod or Job that will start no container any more.
fn has_ended(kind: &str, object: &Value) -> bool {
    let is_final = |condition: &Value| {
        matches!(condition["type"].as_str(), Some("Complete" | "Failed"))
            && condition["status"] == "True"
    };
    match kind {
        "Pod" => pod_health::has_ended(object),
        "Job" => {
            object["status"]["conditions"].as_array().is_some_and(|all| all.iter().any(is_final))
        }
        _ => false,
    }
}

/// Returns the name of the Deployment, if `owner` is the ReplicaSet that one has made for `pod`.
fn deployment_name<'a>(owner: &'a OwnerReference, pod: &Metadata) -> Option<&'a str> {
    if owner.kind != "ReplicaSet" {
        return None;
    }

    let hash = pod.labels.get(TEMPLATE_HASH)?;
    owner.name.strip_suffix(hash)?.strip_suffix('-')
}

/// Returns `None` if the list is forbidden. A failure is tried once more, since a server may just
/// have restarted.
async fn list(
    cluster: &Cluster,
    (api_version, kind, plural): UserKind,
    namespace: String,
    deadline: Instant,
) -> Result<Option<Vec<Candidate>>, ReadError> {
    if kind == "Gateway" {
        match cluster.find(api_version, kind, Instant::now(), deadline).await {
            Ok(_) => {}
            Err(discovery::Error::Failed(why)) => return Err(why),
            Err(discovery::Error::Unknown { .. } | discovery::Error::NoVersion) => {
                return Ok(Some(Vec::new()));
            }
        }
    }

    // The old ReplicaSets of a Deployment are only its history.
    let selector = match kind {
        "ReplicaSet" => ListSelector::WithoutLabel(TEMPLATE_HASH),
        _ => ListSelector::All,
    };
    let kind = &Kind::built_in(api_version, kind, plural);
    let add = |all: &mut Vec<Candidate>, object: &Value| all.push(Candidate::of(kind, object));
    let attempt = || listing::each_selected(cluster, kind, &namespace, selector, deadline, add);

    let listed = match attempt().await {
        Err(ListError::Failed(_)) => attempt().await,
        listed => listed,
    };
    match listed {
        Ok(candidates) => Ok(Some(candidates)),
        Err(ListError::Forbidden(_)) => Ok(None),
        Err(ListError::Failed(why)) => Err(why),
    }
}
