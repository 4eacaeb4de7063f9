//! The health of a deployment's objects, from the cluster's record and one list per kind. It needs
//! no plan.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{FutureExt as _, StreamExt as _, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use switchyard_proto::v1::{Address, DeploymentState, Health, ObjectRef, Readiness};
use switchyard_service::budget::Budget;
use tokio::time::Instant;

use super::inventory::list::Query;
use crate::{
    kubernetes::objects::{
        Cluster,
        diagnosis::Blamed,
        lease::{Kinds, list::RecordedDeployment},
        listing::{self, Kind, ListError},
        logs,
        object::{self, METADATA_ONLY, ReadResult},
        readiness, revisions,
    },
    mask::{OfDesign, Secrets, Unmasked},
    plan::kind::{self, group},
    policy::{
        deletion::Live,
        deployment::{
            Deployment,
            addresses::{self, MOST_ADDRESSES},
            health,
            objects::{CompressedObjectList, RecordedObject},
        },
        diff::owners::FieldOwner,
        fields,
        ownership::{self, Instance},
        proof::DESIGN_LABEL,
        readiness::{Idle, idleness},
        responses::{FailureCause, Reason, capped, classify::Subject},
    },
    wire::Metadata,
};

/// Number of kinds, and of objects of one kind, that are read concurrently.
const AT_ONCE: usize = 16;
/// Number of objects that get the log of a container.
const MOST_LOGS: usize = 32;

/// Reads the objects of deployments on one cluster.
pub(crate) struct StatusReader<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) budget: &'a Budget,
    /// Namespaces to search if the credentials may not search all, and the record names none.
    pub(crate) fallback: &'a BTreeSet<String>,
    pub(crate) deadline: Instant,
}

/// The status of one deployment.
pub(crate) struct StatusReport {
    pub(crate) health: Health,
    pub(crate) objects: Vec<ObjectStatus>,
    pub(crate) addresses: Vec<Address>,
    pub(crate) warnings: Vec<String>,
}

#[derive(Default)]
pub(crate) struct ObjectStatus {
    pub(crate) object: ObjectRef,
    pub(crate) health: Health,
    pub(crate) readiness: Readiness,
    pub(crate) missing: bool,
    pub(crate) left_over: bool,
    pub(crate) cause: String,
    pub(crate) changed_by: Vec<(FieldOwner, Vec<String>)>,
    /// The cause until it is masked, with the secrets of the object itself.
    note: Option<(Unmasked, Secrets)>,
    pub(crate) log: Option<FailureCause>,
    /// Not masked yet.
    addresses: Vec<Address>,
    /// The container whose log is still to be read.
    blamed: Option<Box<Blamed>>,
    /// Whether it counts for the health of the deployment.
    pub(super) counts: bool,
    pub(super) generation: u64,
    /// Whether its pods show that more time may be all that it needs.
    pub(super) is_on_its_way: bool,
    pub(super) idle: Option<Idle>,
    pub(super) is_paused: bool,
}

/// The work on one kind.
struct OfKind<'a> {
    status: &'a StatusReader<'a>,
    deployment: &'a Deployment,
    kind: Arc<Kind>,
    /// Whether its objects are ready once they are stored, so that their metadata is enough.
    is_configuration: bool,
}

/// What is judged of a CRD. Parsing its schemas would take longer than everything else.
#[derive(Deserialize)]
struct CrdStatusView {
    metadata: Value,
    #[serde(default)]
    status: Value,
}

impl StatusReader<'_> {
    fn query<'a>(&'a self, design: &'a str, namespaces: &'a BTreeSet<String>) -> Query<'a> {
        let namespaces = if namespaces.is_empty() { self.fallback } else { namespaces };
        Query {
            optional_namespace: None,
            cluster: self.cluster,
            label: (DESIGN_LABEL, design),
            namespaces,
            budget: self.budget,
            deadline: self.deadline,
        }
    }

    /// Searches all kinds for a design with one of these ids that has no Lease: the first release
    /// kept none.
    pub(crate) async fn unrecorded(&self, ids: &[String]) -> Option<RecordedDeployment> {
        let (all, _) = listing::all_kinds(self.cluster, self.deadline).await;
        for id in ids {
            let query = self.query(id, self.fallback);
            let mut lists = Vec::new();
            for kind in &all {
                let list = query.objects(kind, true, |_: &str| Some(()));
                lists.push(
                    async move {
                        list.await.is_ok_and(|listed| !listed.kept.is_empty()).then_some(kind)
                    }
                    .boxed(),
                );
            }
            let found: Vec<_> = stream::iter(lists).buffer_unordered(AT_ONCE).collect().await;
            let kinds: Kinds = found
                .into_iter()
                .flatten()
                .map(|kind| (kind.api_version.as_str(), kind.kind.as_str()))
                .collect();
            if kinds != Kinds::default() {
                let deployment = Deployment {
                    design: id.clone(),
                    state: DeploymentState::Unknown,
                    ..Deployment::default()
                };
                return Some(RecordedDeployment { deployment, kinds, in_progress: false });
            }
        }
        None
    }

    pub(crate) async fn of(
        &self,
        RecordedDeployment { deployment, kinds, .. }: &RecordedDeployment,
    ) -> StatusReport {
        let planned = deployment.objects.as_ref().and_then(CompressedObjectList::unpack);
        // The objects of a kind are the same in every version.
        let mut by_kind = BTreeMap::<_, (&str, Vec<&RecordedObject>)>::new();
        for object in planned.iter().flatten() {
            by_kind
                .entry((group(&object.api_version), object.kind.as_str()))
                .or_insert((&object.api_version, Vec::new()))
                .1
                .push(object);
        }
        for (api_version, kind) in kinds.iter() {
            by_kind.entry((group(api_version), kind)).or_insert((api_version, Vec::new()));
        }
        let mut reads = Vec::new();
        for ((_, kind), (api_version, objects)) in by_kind {
            reads.push(
                self.of_kind(
                    deployment,
                    (api_version.into(), kind.into()),
                    planned.is_some().then_some(objects),
                )
                .boxed(),
            );
        }
        let results: Vec<_> = stream::iter(reads).buffered(AT_ONCE).collect().await;
        let mut objects = Vec::new();
        let mut warnings = Vec::new();
        let mut all = Vec::new();
        for (found, unlisted) in results {
            objects.extend(found);
            all.extend(unlisted.as_ref().filter(|_| planned.is_none()).map(|_| Health::Unknown));
            warnings.extend(unlisted);
        }
        if planned.is_none() {
            let text = "the cluster's record does not name the objects of the last run, so \
                        missing ones and left-overs are not shown";
            warnings.push(text.into());
        }
        self.explain(deployment, &mut objects).await;
        all.extend(objects.iter().filter(|object| object.counts).map(|object| object.health));
        // A chart whose values switch everything off has no objects, and lacks none.
        if planned.is_some_and(|objects| objects.is_empty())
            && deployment.state == DeploymentState::Deployed
        {
            all.push(Health::Healthy);
        }

        let mut addresses = self.addresses(deployment, &objects).await;
        if addresses.len() > MOST_ADDRESSES {
            addresses.truncate(MOST_ADDRESSES);
            warnings.push(format!("only the first {MOST_ADDRESSES} addresses are shown"));
        }
        StatusReport { health: health::of_deployment(&all), objects, addresses, warnings }
    }

    /// Returns the addresses of the objects. A host name may come from an encrypted value.
    async fn addresses(&self, deployment: &Deployment, objects: &[ObjectStatus]) -> Vec<Address> {
        let mut addresses = Vec::new();
        for status in objects.iter().filter(|status| !status.left_over) {
            let of_object = |address: &Address| Address {
                object: Some(status.object.clone()),
                ..address.clone()
            };
            addresses.extend(status.addresses.iter().map(of_object));
        }
        if addresses.is_empty() {
            return addresses;
        }

        let values = revisions::secret_values(self.cluster, deployment, self.deadline).await;
        let secrets = Secrets::of_encrypted(&values);
        for Address { host, url, load_balancers, .. } in &mut addresses {
            if secrets.mask_encrypted(url) != *url {
                url.clear();
            }
            for name in load_balancers.iter_mut().chain([host]) {
                *name = capped(&secrets.mask_encrypted(name));
            }
        }
        addresses
    }

    /// Returns the objects of a kind, and why there may be more. `planned` is `None` if it is not
    /// known what should be there.
    async fn of_kind(
        &self,
        deployment: &Deployment,
        name: (String, String),
        planned: Option<Vec<&RecordedObject>>,
    ) -> (Vec<ObjectStatus>, Option<String>) {
        let query = self.query(&deployment.design, &deployment.namespaces);
        let unlisted = |why: ListError| {
            Some(capped(&format!("there may be more objects of kind {}: {why}", name.1)))
        };
        let kind = match query.served(&name).await {
            Ok(Some(kind)) => kind,
            unserved => {
                let why = unserved.err();
                let each = |object: &&RecordedObject| {
                    let id = id(object, &object.namespace);
                    match &why {
                        Some(why) => ObjectStatus::unread(id, why.to_string(), true),
                        None if deployment.acknowledged.has(object) => {
                            ObjectStatus::acknowledged(id)
                        }
                        None => ObjectStatus::missing(id, "the cluster does not serve its kind"),
                    }
                };
                return (planned.iter().flatten().map(each).collect(), why.and_then(unlisted));
            }
        };
        let is_configuration = readiness::is_configuration(self.cluster, &kind);
        let of_kind = OfKind { status: self, deployment, kind: kind.clone(), is_configuration };
        let namespace =
            |object: &RecordedObject| match (kind.resource.namespaced, object.namespace.as_str()) {
                (false, _) => String::new(),
                (true, "") => deployment.default_namespace().to_owned(),
                (true, named) => named.to_owned(),
            };
        let mut unseen: BTreeMap<_, _> = planned
            .iter()
            .flatten()
            .map(|object| ((namespace(object), object.name.clone()), *object))
            .collect();
        let listed = query.objects(&kind, is_configuration, |text: &str| of_kind.parse(text)).await;
        let (listed, why) =
            listed.map_or_else(|why| (Vec::new(), Some(why)), |listed| (listed.kept, None));
        let mut reads = Vec::new();
        for object in listed {
            let metadata = Metadata::of(&object);
            let is_planned =
                unseen.remove(&(metadata.namespace.clone(), metadata.name.clone())).is_some();
            if is_planned || of_kind.is_ours(&metadata) {
                reads.push(
                    of_kind.judge(object, !is_planned && planned.is_some()).map(Some).boxed(),
                );
            }
        }
        // These lack the label if they are shared with another design, or are namespaces of
        // Kubernetes.
        for ((namespace, _), object) in unseen {
            reads.push(of_kind.read(object, namespace).boxed());
        }
        let found: Vec<_> = stream::iter(reads).buffered(AT_ONCE).collect().await;
        (found.into_iter().flatten().collect(), why.and_then(unlisted))
    }

    /// Adds the causes and the logs. They are masked, since they may quote a value of any Secret of
    /// the design.
    async fn explain(&self, deployment: &Deployment, objects: &mut [ObjectStatus]) {
        if objects.iter().all(|object| object.note.is_none()) {
            return;
        }
        let design = OfDesign::default();
        design.add_former_encrypted(
            revisions::secret_values(self.cluster, deployment, self.deadline).await,
        );
        let query = self.query(&deployment.design, &deployment.namespaces);
        if let Ok(Some(kind)) = query.served(&("v1".into(), "Secret".into())).await {
            let learn = |text: &str| {
                serde_json::from_str(text)
                    .ok()
                    .map(|secret| design.add_former(&self.cluster.name, &secret))
            };
            query.objects(&kind, false, learn).await.ok();
        }
        let mut logs = Vec::new();
        for object in objects {
            let Some((note, own)) = object.note.take() else { continue };
            let secrets = own.and(design.secrets());
            object.cause = capped(&secrets.render(&note));
            if let Some(blamed) = object.blamed.take()
                && logs.len() < MOST_LOGS
            {
                logs.push(
                    async move { object.log = logs::end(self.cluster, &blamed, || secrets).await }
                        .boxed(),
                );
            }
        }
        stream::iter(logs).buffer_unordered(AT_ONCE).count().await;
    }
}

impl OfKind<'_> {
    fn parse(&self, text: &str) -> Option<Value> {
        let mut object = if kind::is_crd(&self.kind.api_version, &self.kind.kind) {
            serde_json::from_str(text)
                .map(|CrdStatusView { metadata, status }| {
                    json!({
                        "metadata": metadata,
                        "status": status,
                    })
                })
                .ok()?
        } else {
            serde_json::from_str(text).ok().filter(Value::is_object)?
        };
        // Items of a list do not always name their kind.
        object["apiVersion"] = self.kind.api_version.as_str().into();
        object["kind"] = self.kind.kind.as_str().into();
        Some(object)
    }

    fn is_ours(&self, metadata: &Metadata) -> bool {
        let Kind { api_version, kind, resource } = &*self.kind;
        let id = &self.deployment.design;
        let live = Live { api_version, kind, plural: &resource.plural, metadata };
        let instance =
            Instance { id: id.clone(), manager: ownership::manager(id), ..Instance::default() };
        live.is_labelled_by(&instance)
            && !live.is_hook()
            && self.deployment.has(metadata, &live.address())
    }

    /// Reads an object that no list has shown; `None` if it is gone as planned.
    async fn read(&self, planned: &RecordedObject, namespace: String) -> Option<ObjectStatus> {
        let StatusReader { cluster, deadline, .. } = self.status;
        let Kind { api_version, kind, resource } = &*self.kind;
        let subject = Subject::new(&cluster.name, api_version, kind, &namespace, &planned.name);
        let id = id(planned, &namespace);
        let accept = if self.is_configuration { METADATA_ONLY } else { "application/json" };
        Some(match object::read::<Value>(cluster, &subject, resource, accept, *deadline).await {
            Ok(ReadResult::There(object)) => {
                self.judge(self.parse(&object.to_string())?, false).await
            }
            Ok(ReadResult::NotThere) if planned.expires => return None,
            Ok(ReadResult::NotThere) => ObjectStatus::missing(id, "it does not exist"),
            Err(verdict) if verdict.failure().reason == Reason::Forbidden => ObjectStatus::unread(
                id,
                "the credentials may not read it".into(),
                !self.is_configuration,
            ),
            Err(verdict) => ObjectStatus::unread(id, verdict.failure().message.text.clone(), true),
        })
    }

    async fn judge(&self, object: Value, left_over: bool) -> ObjectStatus {
        let StatusReader { cluster, deadline, .. } = self.status;
        let Kind { api_version, kind, resource } = &*self.kind;
        let Metadata { name, namespace, uid, resource_version, deletion_timestamp, .. } =
            Metadata::of(&object);
        let subject = Subject::new(&cluster.name, api_version, kind, &namespace, &name);
        let mut report =
            readiness::of_status(cluster, (&subject, resource), &object, "now", *deadline).await;
        if report.readiness == Readiness::Ready
            && let Some((_, of_restarts)) =
                readiness::of_restarts(cluster, &object, None, "now").await
        {
            report = of_restarts;
        }
        let readiness::ReadinessReport { mut readiness, note, cause, blamed, is_on_its_way } =
            report;
        // The object's health says that it is not ready, but not that it has given up.
        let mut note = if readiness == Readiness::Stalled { note } else { cause.or(note) };
        if deletion_timestamp.is_some() && readiness == Readiness::Ready {
            readiness = Readiness::Progressing;
            note = Some("it is being deleted".into());
        }
        let secrets = || cluster.secrets_around(object.to_string().as_bytes());
        let mut changed_by = health::foreign_changes(&object);
        if !changed_by.is_empty() {
            let secrets = secrets();
            changed_by
                .iter_mut()
                .flat_map(|(_, paths)| paths)
                .for_each(|path| *path = secrets.mask(path));
        }
        ObjectStatus {
            health: health::of_object(readiness),
            readiness,
            missing: false,
            left_over,
            cause: String::new(),
            changed_by,
            note: note.filter(|_| readiness != Readiness::Ready).map(|note| (note, secrets())),
            log: None,
            addresses: addresses::of_object(&object),
            blamed,
            counts: !left_over,
            generation: object["metadata"]["generation"].as_u64().unwrap_or_default(),
            is_on_its_way,
            idle: idleness(&object),
            is_paused: fields::is_paused(&object),
            object: ObjectRef {
                api_version: api_version.clone(),
                kind: kind.clone(),
                namespace,
                name,
                uid,
                resource_version,
            },
        }
    }
}

impl ObjectStatus {
    fn unread(object: ObjectRef, cause: String, counts: bool) -> Self {
        Self { object, health: Health::Unknown, cause, counts, ..Self::default() }
    }

    fn acknowledged(object: ObjectRef) -> Self {
        let cause = "its adapter has acknowledged it; the cluster does not serve its kind, and so \
                     cannot confirm that";
        Self { health: Health::Healthy, ..Self::unread(object, cause.into(), true) }
    }

    fn missing(object: ObjectRef, cause: &str) -> Self {
        Self {
            health: Health::Unhealthy,
            missing: true,
            ..Self::unread(object, cause.into(), true)
        }
    }
}

fn id(planned: &RecordedObject, namespace: &str) -> ObjectRef {
    let RecordedObject { api_version, kind, name, .. } = planned.clone();
    ObjectRef { api_version, kind, namespace: namespace.into(), name, ..ObjectRef::default() }
}
