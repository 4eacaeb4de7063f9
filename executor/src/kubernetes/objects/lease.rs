//! A lock on a cluster, as a Lease with one holder at a time. It keeps two runs of one design
//! off the same cluster, even if they belong to different executors. The Lease of a design stays
//! between runs, without a holder, and records what the design has in the cluster.
//!
//! The Lease is acquired with a patch that first tests its holder, so the API server itself refuses
//! a second one. A renewal tests the Lease's UID, so that it does not renew one that was deleted
//! and created again. Expiry is determined by the API server's clock alone: from the time of the
//! holder's last write, which has its own field manager, and the `Date` of the response. Clocks of
//! different machines are never compared. The holder itself relies on a shorter time: see
//! [`HELD_FOR`].

pub(crate) mod list;
pub(crate) mod record;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::SystemTime,
};

use http::{Method, Request, StatusCode, header};
use kube::client::Body;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use switchyard_proto::v1;
use tokio::time::{Duration, Instant, sleep};

use self::record::{DEPLOYMENTS, HOOKS, KINDS, KINDS_COMPLETE, LAST_RUN, RUN_BEFORE};
pub(crate) use self::record::{KindInventory, Kinds, LastRun};
use super::{Cluster, object};
use crate::{
    kubernetes::client::{AsExecutor, Deadline, Reply, discovery::Resource},
    policy::{
        deletion::hook::BESIDE_OBJECTS,
        deployment::{self, Deployment},
        responses::classify::Subject,
    },
    wire::{Lease, Metadata},
};

const API_VERSION: &str = "coordination.k8s.io/v1";
/// Annotation that says what a Lease is for. In the Lease of a design, its value is the design's id
/// between the two parts of [`OF_DESIGN`].
const PURPOSE: &str = "switchyard.meshery.io/purpose";
const OF_DESIGN: [&str; 2] = ["one run of design ", " at a time"];
/// Label of all Leases, and of the Secrets with revisions.
pub(super) const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "switchyard");
/// Time after which a Lease expires without a renewal. Long enough for an API server to restart.
pub(crate) const TERM: Duration = Duration::from_secs(30);
/// Time for which the holder relies on the Lease after it has sent a renewal. Shorter than the
/// term, to allow for clock skew between the API servers of a cluster and for writes in flight.
pub(crate) const HELD_FOR: Duration = Duration::from_secs(25);
const _: () = assert!(HELD_FOR.as_secs() < TERM.as_secs());
/// Pause between renewals.
pub(crate) const RENEWAL: Duration = Duration::from_secs(10);
/// Pause before a failed renewal is retried.
pub(crate) const RENEWAL_AGAIN: Duration = Duration::from_secs(2);
/// Time limit for reading, changing or releasing a Lease. A cluster that has just been checked
/// responds sooner.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for locking a cluster. That takes several requests in turn, and the run is refused if
/// they are late.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);
const _: () = assert!(LOCK_TIMEOUT.as_secs() < HELD_FOR.as_secs());
/// Maximum number of attempts if others change the Lease at the same time, or the API server fails.
const TRIES: u32 = 4;
/// Pause before the second attempt if the API server fails. It grows with each attempt.
const PAUSE: Duration = Duration::from_millis(200);

/// Reason why a Lease was not acquired or renewed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// Another holder has the Lease. If that holder no longer runs, the Lease expires after
    /// `free_in`.
    Held { holder: String, free_in: Duration },
    /// The Lease was ours and has been deleted, and perhaps created again. Others may have held it
    /// in between.
    Gone,
    /// The credentials have no right to Leases there.
    Forbidden,
    /// The namespace of the Lease does not exist.
    NoNamespace,
    /// The API server cannot call this admission webhook for Leases.
    Barred(String),
    /// A quota, a policy or the state of the namespace keeps everybody from writing the Lease, for
    /// this reason.
    Denied(String),
    /// Any other failure, with its reason.
    Failed(String),
}

/// A Lease to acquire, and its holder.
#[derive(Clone)]
pub(crate) struct LeaseClaim {
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// Purpose of the Lease, for people who read it.
    pub(crate) purpose: String,
    pub(crate) holder: String,
    /// Time after which others may take the Lease unless it is renewed.
    pub(crate) term: Duration,
    /// Data to keep between runs. A Lease without it is deleted on release.
    pub(crate) record: Option<LeaseRecord>,
    pub(crate) left_behind: LeftBehind,
}

/// Data that a Lease keeps between runs.
#[derive(Clone)]
pub(crate) struct LeaseRecord {
    pub(crate) run: LastRun,
    /// Kinds that the run may create, without those that it only removes.
    pub(crate) kinds: Kinds,
    /// Where the run records its hooks, if it does.
    pub(crate) hooks: Option<String>,
    /// Whether the Lease is the one in the namespace of the design's objects.
    pub(crate) is_beside: bool,
    /// The deployments as the run leaves them, as text. Set when the run has ended.
    pub(crate) deployments: Option<String>,
}

/// The Leases of a design that the executor uses under its own name, for a caller that it
/// impersonates.
pub(crate) struct Loan {
    pub(crate) lease_name: String,
    /// The namespaces of these Leases, or the reason why they are unknown.
    pub(crate) namespaces: Result<BTreeSet<String>, String>,
}

/// State of the run when its Lease is released.
#[derive(Clone, Copy)]
pub(crate) enum ReleaseReason {
    /// The run has done nothing.
    NotBegun,
    /// It is unknown whether the run has ended.
    Unknown,
    /// The run has ended, and the design still has objects in the cluster.
    Ended(v1::Verdict),
    /// The run has removed all objects of the design.
    AllGone,
}

/// Holders that have ended in this executor but could not release their Leases. These Leases may be
/// taken over at once.
#[derive(Clone, Default)]
pub(crate) struct LeftBehind(Arc<Mutex<BTreeMap<String, Instant>>>);

impl LeftBehind {
    /// Remembers a holder until its Leases have expired.
    pub(crate) fn add(&self, holder: &str) {
        self.0.lock().insert(holder.to_owned(), Instant::now() + TERM);
    }

    fn holds(&self, holder: &str) -> bool {
        let mut holders = self.0.lock();
        holders.retain(|_, until| Instant::now() < *until);
        holders.contains_key(holder)
    }
}

/// A Lease that was acquired, as last seen by its holder.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(Default))]
pub(crate) struct HeldLease {
    uid: String,
    resource_version: String,
    /// Kinds that the design had in the cluster before.
    pub(crate) inventory: KindInventory,
    /// The previous run, if there was one.
    pub(crate) before: Option<Box<LastRun>>,
    /// The deployments, as the runs that have ended left them.
    pub(crate) deployments: Vec<Deployment>,
}

/// Returns the name of a design's Leases.
pub(crate) fn name_of(design: &str) -> String {
    format!("switchyard-{}", &hex::encode(Sha256::digest(design))[..16])
}

pub(crate) fn purpose_of(design: &str) -> String {
    OF_DESIGN.join(design)
}

impl LeaseClaim {
    /// Returns the claim on the design's Lease in the namespace of its objects.
    pub(crate) fn beside(&self, namespace: &str) -> Self {
        let record = self.record.clone().map(|record| LeaseRecord { is_beside: true, ..record });
        Self { namespace: namespace.to_owned(), record, ..self.clone() }
    }

    pub(crate) fn is_beside(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.is_beside)
    }

    /// Acquires the Lease, and creates it if it does not exist.
    pub(crate) async fn take(
        &self,
        cluster: &Cluster,
        deadline: &mut Deadline,
    ) -> Result<HeldLease, Error> {
        let mut seen: Option<Lease> = None;
        let mut is_contested = false;
        for attempt in 1..=TRIES {
            let reply = match self.seize(cluster, seen.as_ref(), deadline).await {
                Ok(reply) if !reply.status.is_server_error() => reply,
                // If the request was carried out after all, the next attempt finds its result.
                response
                    if attempt == TRIES || Instant::now() + PAUSE * attempt >= deadline.at() =>
                {
                    return Err(refusal(&response?));
                }
                _ => {
                    sleep(PAUSE * attempt).await;
                    continue;
                }
            };

            match reply.status {
                StatusCode::OK | StatusCode::CREATED => return self.proof(&reply),
                StatusCode::CONFLICT | StatusCode::UNPROCESSABLE_ENTITY => {}
                _ => return Err(refusal(&reply)),
            }

            seen = match self.holder_now(cluster, deadline).await.map_err(unseen)? {
                None => None,
                // An earlier attempt succeeded, but its response was lost.
                Some((lease, _)) if lease.spec.holder_identity == self.holder => {
                    return Ok(lease.into());
                }
                Some((lease, Some(left)))
                    if !self.left_behind.holds(&lease.spec.holder_identity) =>
                {
                    return Err(Error::Held { holder: lease.spec.holder_identity, free_in: left });
                }
                Some((lease, _)) => {
                    let version = &lease.metadata.resource_version;
                    is_contested |=
                        seen.is_some_and(|earlier| earlier.metadata.resource_version != *version);
                    Some(lease)
                }
            };
        }

        // Other runs took and released the Lease between these attempts, so a retry can succeed.
        match seen.and_then(|lease| HeldLease::with_run_in(LAST_RUN, lease).before) {
            Some(last) if is_contested => Err(Error::Held { holder: last.run, free_in: PAUSE }),
            _ => Err(Error::Failed("its Lease changes hands too quickly".into())),
        }
    }

    /// Acquires the Lease if it has no holder or, with `seen`, if it has not changed since it was
    /// seen. Creates the Lease if it does not exist.
    async fn seize(
        &self,
        cluster: &Cluster,
        seen: Option<&Lease>,
        deadline: &mut Deadline,
    ) -> Result<Reply, Error> {
        let mut changes = vec![match seen {
            None => test("/spec/holderIdentity", ""),
            Some(seen) => test("/metadata/resourceVersion", &seen.metadata.resource_version),
        }];

        if let Some(record) = &self.record {
            let annotations = seen.map(|seen| &seen.metadata.annotations);
            if annotations.is_some_and(BTreeMap::is_empty) {
                changes.push(add("/metadata/annotations", json!({})));
            }
            // The copy keeps the previous run in the response, although the next operation
            // overwrites `LAST_RUN`.
            if annotations.is_none_or(|annotations| annotations.contains_key(LAST_RUN)) {
                changes.push(json!({
                    "op": "copy",
                    "from": annotation(LAST_RUN),
                    "path": annotation(RUN_BEFORE),
                }));
            }
            changes.push(set(LAST_RUN, &record.run));
        }
        changes.push(add("/spec", self.spec()));

        let reply = self.patch(cluster, &changes, deadline).await?;
        if !object::is_not_found(&reply, &self.subject(cluster)) {
            return Ok(reply);
        }
        self.create(cluster, self.spec(), deadline).await
    }

    async fn create(
        &self,
        cluster: &Cluster,
        spec: Value,
        deadline: &mut Deadline,
    ) -> Result<Reply, Error> {
        let mut labels = json!({ MANAGED_BY.0: MANAGED_BY.1 });
        let mut annotations = json!({ PURPOSE: self.purpose });
        if let Some(LeaseRecord { run, kinds, hooks, is_beside, deployments }) = &self.record {
            annotations[LAST_RUN] = run.to_string().into();
            annotations[KINDS] = kinds.to_string().into();
            for (key, text) in [(HOOKS, hooks), (DEPLOYMENTS, deployments)] {
                if let Some(text) = text {
                    annotations[key] = text.as_str().into();
                }
            }
            if *is_beside {
                labels[BESIDE_OBJECTS] = "true".into();
            }
        }

        let metadata = json!({
            "name": self.name,
            "namespace": self.namespace,
            "labels": labels,
            "annotations": annotations,
        });
        let lease =
            json!({"apiVersion": API_VERSION, "kind": "Lease", "metadata": metadata, "spec": spec});
        self.send(cluster, Method::POST, lease.to_string(), deadline).await
    }

    /// Creates the Lease without a holder, as a run that has ended would have left it.
    pub(crate) async fn create_released(
        &self,
        cluster: &Cluster,
        deadline: &mut Deadline,
    ) -> Result<(), Error> {
        let reply = self.create(cluster, json!({"holderIdentity": ""}), deadline).await?;
        if reply.status.is_success() { Ok(()) } else { Err(refusal(&reply)) }
    }

    fn spec(&self) -> Value {
        json!({
            "holderIdentity": self.holder,
            "leaseDurationSeconds": self.term.as_secs(),
            "renewTime": now(),
        })
    }

    /// Adds the kinds of this run to the Lease, before the first object of a new kind is created.
    pub(crate) async fn note_kinds(
        &self,
        cluster: &Cluster,
        taken: &HeldLease,
        deadline: &mut Deadline,
    ) -> Result<(), Error> {
        let Some(LeaseRecord { kinds, hooks, .. }) = &self.record else { return Ok(()) };
        let hooks = if *hooks == taken.inventory.hooks { None } else { hooks.as_ref() };
        if taken.inventory.kinds.holds(kinds) && hooks.is_none() {
            return Ok(());
        }

        let mut changes = vec![self.is_ours(), set(KINDS, &taken.inventory.kinds.and(kinds))];
        changes.extend(hooks.map(|hooks| set(HOOKS, hooks)));
        let reply = self.patch(cluster, &changes, deadline).await?;
        if reply.status == StatusCode::OK { Ok(()) } else { Err(refusal(&reply)) }
    }

    /// Records the result of a search of all kinds.
    pub(crate) async fn note_inventory(
        &self,
        cluster: &Cluster,
        inventory: &KindInventory,
        deadline: &mut Deadline,
    ) -> Result<(), Error> {
        let mut changes = vec![self.is_ours(), set(KINDS, &inventory.kinds)];
        changes.extend(inventory.is_complete.map(|is_complete| set(KINDS_COMPLETE, &is_complete)));
        let reply = self.patch(cluster, &changes, deadline).await?;
        if reply.status == StatusCode::OK { Ok(()) } else { Err(refusal(&reply)) }
    }

    /// Records the deployments in a Lease that the run holds.
    pub(crate) async fn note_deployments(
        &self,
        cluster: &Cluster,
        deployments: &[Deployment],
        deadline: &mut Deadline,
    ) -> Result<(), Error> {
        let changes = [self.is_ours(), set(DEPLOYMENTS, &deployment::text(deployments))];
        let reply = self.patch(cluster, &changes, deadline).await?;
        if reply.status == StatusCode::OK { Ok(()) } else { Err(refusal(&reply)) }
    }

    /// Returns what the Lease records, without acquiring it; `None` if there is no Lease.
    pub(crate) async fn read(&self, cluster: &Cluster) -> Result<Option<HeldLease>, Error> {
        let found = self.holder_now(cluster, &mut deadline()).await?;
        Ok(found.map(|(lease, _)| HeldLease::with_run_in(LAST_RUN, lease)))
    }

    /// Changes the recorded deployments without acquiring the Lease. `change` reports whether there
    /// is something to write.
    pub(crate) async fn amend(
        &self,
        cluster: &Cluster,
        change: impl Fn(&mut [Deployment]) -> bool,
    ) -> Result<(), Error> {
        let deadline = &mut deadline();
        for attempt in 1..=TRIES {
            let Some((lease, _)) = self.holder_now(cluster, deadline).await? else { return Ok(()) };
            let mut lease = HeldLease::with_run_in(LAST_RUN, lease);
            if !change(&mut lease.deployments) {
                return Ok(());
            }

            let changes = [
                test("/metadata/resourceVersion", &lease.resource_version),
                set(DEPLOYMENTS, &deployment::text(&lease.deployments)),
            ];
            let reply = self.patch(cluster, &changes, deadline).await?;

            match reply.status {
                StatusCode::OK => return Ok(()),
                StatusCode::CONFLICT | StatusCode::UNPROCESSABLE_ENTITY => {}
                status if status.is_server_error() && attempt < TRIES => {
                    sleep(PAUSE * attempt).await
                }
                _ => return Err(refusal(&reply)),
            }
        }
        Err(Error::Failed("its Lease is being written by others".into()))
    }

    /// Returns the last run other than the holder's own; `None` if the Lease cannot be read, or
    /// another run holds it.
    pub(crate) async fn last_run(&self, cluster: &Cluster) -> Option<LastRun> {
        let (Lease { metadata, spec }, _) =
            self.holder_now(cluster, &mut deadline()).await.ok()??;
        let key = match spec.holder_identity.as_str() {
            "" => LAST_RUN,
            holder if holder.split('.').next() == Some(&self.holder) => RUN_BEFORE,
            _ => return None,
        };
        LastRun::parse(metadata.annotations.get(key)?)
    }

    /// Renews the Lease.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Held`] if it has another holder, and [`Error::Gone`] if it is not the Lease
    /// that was acquired.
    pub(crate) async fn renew(
        &self,
        cluster: &Cluster,
        taken: &HeldLease,
        deadline: &mut Deadline,
    ) -> Result<HeldLease, Error> {
        let changes =
            [test("/metadata/uid", &taken.uid), self.is_ours(), add("/spec/renewTime", now())];
        let reply = self.patch(cluster, &changes, deadline).await?;

        match reply.status {
            StatusCode::OK => {
                let renewed = self.proof(&reply)?;
                Ok(HeldLease { resource_version: renewed.resource_version, ..taken.clone() })
            }
            _ if object::is_not_found(&reply, &self.subject(cluster)) => Err(Error::Gone),
            StatusCode::CONFLICT | StatusCode::UNPROCESSABLE_ENTITY => {
                match self.holder_now(cluster, deadline).await? {
                    None => Err(Error::Gone),
                    Some((lease, left)) if lease.spec.holder_identity != self.holder => {
                        Err(Error::Held {
                            holder: lease.spec.holder_identity,
                            free_in: left.unwrap_or_default(),
                        })
                    }
                    Some((lease, _)) if lease.metadata.uid != taken.uid => Err(Error::Gone),
                    Some(_) => Err(Error::Failed("its Lease is being written by others".into())),
                }
            }
            _ => Err(refusal(&reply)),
        }
    }

    /// Releases the Lease if it is still ours. If that fails, the Lease expires after its term.
    /// `taken` is its last known state; without it, the Lease is read first.
    pub(crate) async fn release(
        &self,
        cluster: &Cluster,
        taken: Option<HeldLease>,
        end: ReleaseReason,
        deadline: &mut Deadline,
    ) -> Result<(), Error> {
        let mut last_state = taken;
        for attempt in 1..=TRIES {
            let taken = match last_state.take() {
                Some(taken) => taken,
                None => match self.holder_now(cluster, deadline).await? {
                    Some((lease, _)) if lease.spec.holder_identity == self.holder => lease.into(),
                    // The Lease has another holder, or none.
                    _ => return Ok(()),
                },
            };

            let reply = match (&self.record, end) {
                (None, _) | (_, ReleaseReason::AllGone) => {
                    self.remove(cluster, &taken, deadline).await?
                }
                // This run created the Lease.
                (_, ReleaseReason::NotBegun) if taken.before.is_none() => {
                    self.remove(cluster, &taken, deadline).await?
                }
                (Some(record), end) => {
                    self.patch(cluster, &self.release_patch(record, end), deadline).await?
                }
            };

            match reply.status {
                status if status.is_success() => return Ok(()),
                StatusCode::NOT_FOUND => return Ok(()),
                // A renewal whose response was lost, or somebody else, has changed the Lease: read
                // it again.
                StatusCode::CONFLICT | StatusCode::UNPROCESSABLE_ENTITY => {}
                status
                    if status.is_server_error()
                        && attempt < TRIES
                        && Instant::now() + PAUSE * attempt < deadline.at() =>
                {
                    sleep(PAUSE * attempt).await;
                }
                _ => return Err(refusal(&reply)),
            }
        }
        Err(Error::Failed("its Lease is being written by others".into()))
    }

    /// Returns the patch that releases a Lease without deleting it.
    fn release_patch(&self, record: &LeaseRecord, end: ReleaseReason) -> Vec<Value> {
        let mut changes = vec![self.is_ours()];
        match end {
            ReleaseReason::NotBegun => {
                changes.push(json!({
                    "op": "move",
                    "from": annotation(RUN_BEFORE),
                    "path": annotation(LAST_RUN),
                }));
            }
            ReleaseReason::Ended(verdict) => {
                changes.push(set(LAST_RUN, &record.run.ended(verdict)));
                changes.extend(record.deployments.as_ref().map(|text| set(DEPLOYMENTS, text)));
            }
            ReleaseReason::Unknown | ReleaseReason::AllGone => {}
        }
        changes.push(add("/spec/holderIdentity", ""));
        changes
    }

    async fn remove(
        &self,
        cluster: &Cluster,
        taken: &HeldLease,
        deadline: &mut Deadline,
    ) -> Result<Reply, Error> {
        let options = json!({
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "preconditions": { "resourceVersion": taken.resource_version },
        });
        self.send(cluster, Method::DELETE, options.to_string(), deadline).await
    }

    fn is_ours(&self) -> Value {
        test("/spec/holderIdentity", &self.holder)
    }

    /// Applies a JSON patch (RFC 6902), which is atomic.
    async fn patch(
        &self,
        cluster: &Cluster,
        changes: &[Value],
        deadline: &mut Deadline,
    ) -> Result<Reply, Error> {
        self.send(cluster, Method::PATCH, json!(changes).to_string(), deadline).await
    }

    /// Reads the Lease; `None` if it does not exist. The duration is how long its holder still has
    /// it; `None` if it has expired or has no holder.
    async fn holder_now(
        &self,
        cluster: &Cluster,
        deadline: &mut Deadline,
    ) -> Result<Option<(Lease, Option<Duration>)>, Error> {
        let reply = self.send(cluster, Method::GET, String::new(), deadline).await?;
        match reply.status {
            StatusCode::OK => {}
            StatusCode::NOT_FOUND => return Ok(None),
            _ => return Err(refusal(&reply)),
        }

        let lease: Lease = serde_json::from_slice(&reply.body)
            .map_err(|_| Error::Failed("the answer is not a Lease".into()))?;
        let left = left(&lease, reply.date());
        Ok(Some((lease, left)))
    }

    fn proof(&self, reply: &Reply) -> Result<HeldLease, Error> {
        match serde_json::from_slice::<Lease>(&reply.body) {
            Ok(lease) if lease.spec.holder_identity == self.holder => Ok(lease.into()),
            _ => Err(Error::Failed("the answer is not the Lease that was written".into())),
        }
    }

    fn subject<'a>(&'a self, cluster: &'a Cluster) -> Subject<'a> {
        Subject::new(&cluster.name, API_VERSION, "Lease", &self.namespace, &self.name)
    }

    /// Reports whether the executor sends the requests for this Lease under its own name.
    fn is_lent(&self, cluster: &Cluster) -> Result<bool, Error> {
        match &*cluster.loan.lock() {
            Some(Loan { lease_name, namespaces }) if *lease_name == self.name => match namespaces {
                Ok(namespaces) => Ok(namespaces.contains(&self.namespace)),
                Err(why) => Err(Error::Failed(why.clone())),
            },
            _ => Ok(true),
        }
    }

    async fn send(
        &self,
        cluster: &Cluster,
        method: Method,
        body: String,
        deadline: &mut Deadline,
    ) -> Result<Reply, Error> {
        let resource = Resource::namespaced("leases");
        let subject = self.subject(cluster);
        let (method_name, content) = match method {
            Method::PATCH => ("PATCH", "application/json-patch+json"),
            Method::POST => ("POST", "application/json"),
            Method::DELETE => ("DELETE", "application/json"),
            _ => ("GET", "application/json"),
        };

        let mut uri = match method {
            Method::POST => object::collection(API_VERSION, &resource, &self.namespace),
            _ => object::path(&subject, &resource),
        };
        if matches!(method, Method::PATCH | Method::POST) {
            uri.push_str(&format!("?fieldManager=switchyard-{}", self.holder));
        }

        let mut request = Request::builder()
            .method(method)
            .uri(uri)
            .header(header::CONTENT_TYPE, content)
            .header(header::ACCEPT, "application/json")
            .body(Body::from(body.into_bytes()))
            .map_err(|error| Error::Failed(error.to_string()))?;

        if self.is_lent(cluster)? {
            request.extensions_mut().insert(AsExecutor);
        }

        let target = object::target(method_name, &subject, &resource, 1);
        cluster
            .send_for_lock(request, &target, deadline)
            .await
            .map_err(|why| Error::Failed(why.to_string()))
    }
}

/// Returns the deadline for work on a Lease that begins now.
pub(crate) fn deadline() -> Deadline {
    Deadline::without_pauses(Instant::now() + TIMEOUT)
}

/// Returns the deadline for a run that begins now to acquire its Lease.
pub(crate) fn lock_deadline() -> Deadline {
    Deadline::without_pauses(Instant::now() + LOCK_TIMEOUT)
}

/// Returns the path of an annotation as a JSON pointer (RFC 6901).
fn annotation(key: &str) -> String {
    format!("/metadata/annotations/{}", key.replace('~', "~0").replace('/', "~1"))
}

/// Returns the operation that makes a JSON patch fail unless a field has this value.
fn test(path: &str, value: &str) -> Value {
    json!({"op": "test", "path": path, "value": value})
}

fn add(path: &str, value: impl Serialize) -> Value {
    json!({"op": "add", "path": path, "value": value})
}

fn set(key: &str, value: &impl ToString) -> Value {
    add(&annotation(key), value.to_string())
}

fn now() -> String {
    humantime::format_rfc3339_micros(SystemTime::now()).to_string()
}

/// Returns how long the holder still has the Lease by the server's clock; `None` if it has expired
/// or has no holder. If its age is unknown, the whole term is left.
fn left(lease: &Lease, date: Option<SystemTime>) -> Option<Duration> {
    if lease.spec.holder_identity.is_empty() {
        return None;
    }

    let term = Duration::from_secs(lease.spec.lease_duration_seconds.max(1));
    let written = lease
        .metadata
        .managed_fields
        .iter()
        .filter(|entry| entry.manager.ends_with(&lease.spec.holder_identity));
    let written = written.filter_map(|entry| humantime::parse_rfc3339(&entry.time).ok()).max();
    let (Some(written), Some(date)) = (written, date) else { return Some(term) };

    // Both times are in whole seconds, so the age may be one second too high.
    let age =
        date.duration_since(written).unwrap_or_default().saturating_sub(Duration::from_secs(1));
    term.checked_sub(age).filter(|left| !left.is_zero())
}

impl From<Lease> for HeldLease {
    fn from(lease: Lease) -> Self {
        Self::with_run_in(RUN_BEFORE, lease)
    }
}

impl HeldLease {
    /// Reads a Lease whose previous run is in the annotation `key`.
    fn with_run_in(key: &str, lease: Lease) -> Self {
        let Metadata { uid, resource_version, annotations, .. } = lease.metadata;
        let kinds = annotations.get(KINDS).map(|kinds| Kinds::parse(kinds)).unwrap_or_default();
        let before = annotations.get(key).and_then(|run| LastRun::parse(run)).map(Box::new);
        let is_complete = annotations.get(KINDS_COMPLETE).map(|text| text == "true");
        let hooks = annotations.get(HOOKS).cloned();
        let deployments =
            annotations.get(DEPLOYMENTS).map(|text| deployment::parse(text)).unwrap_or_default();

        Self {
            uid,
            resource_version,
            inventory: KindInventory { kinds, is_complete, hooks },
            before,
            deployments,
        }
    }

    /// Returns the deployments of the design. They include the changes by the previous run, unless
    /// that run has the id `run`.
    pub(crate) fn deployments_before(&self, design: &str, run: &str) -> Vec<Deployment> {
        let mut all = self.deployments.clone();
        self.before
            .iter()
            .filter(|before| before.run != run)
            .for_each(|before| before.add_to(&mut all, design));
        all.retain(|deployment| deployment.design == design);
        all
    }
}

/// Classifies an unsuccessful response. Only missing rights are [`Error::Forbidden`]: then the run
/// continues without a lock, since no run could take one. Any other failure stops the run, apart
/// from the exceptions in `Locks::add`.
fn refusal(reply: &Reply) -> Error {
    let text = String::from_utf8_lossy(&reply.body);
    let body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    let message = body["message"].as_str().unwrap_or_default();

    match reply.status {
        StatusCode::FORBIDDEN if text.contains("NamespaceTerminating") => {
            Error::Denied("its namespace is being terminated".into())
        }
        StatusCode::FORBIDDEN
            if text.contains("denied the request")
                || text.contains("ValidatingAdmissionPolicy") =>
        {
            Error::Denied("an admission webhook or policy denies it".into())
        }
        StatusCode::FORBIDDEN if let Some(quota) = quota(message) => Error::Denied(format!(
            "the ResourceQuota {quota} in its namespace does not admit it; raise that quota, or \
             choose another namespace with --lock-namespace"
        )),
        // An authorizer's denial names the user, and an admission plugin's does not.
        StatusCode::FORBIDDEN
            if text.contains("is forbidden: ") && !text.contains("is forbidden: User ") =>
        {
            Error::Denied("an admission plugin of the API server denies it".into())
        }
        StatusCode::FORBIDDEN => Error::Forbidden,
        StatusCode::NOT_FOUND => Error::NoNamespace,
        StatusCode::INTERNAL_SERVER_ERROR if let Some(webhook) = webhook(message) => {
            Error::Barred(webhook)
        }
        status => Error::Failed(format!("it answered {status}")),
    }
}

/// Returns the name of the quota that is exceeded, or whose usage is not counted yet.
fn quota(message: &str) -> Option<String> {
    let (_, rest) = message.split_once(" quota: ")?;
    Some(
        rest.chars()
            .take_while(|c| c.is_ascii_alphanumeric() || "-.".contains(*c))
            .take(253)
            .collect(),
    )
}

/// Returns the name of the webhook that could not be called.
fn webhook(message: &str) -> Option<String> {
    let (_, rest) = message.split_once("failed calling webhook \"")?;
    rest.split_once('"').map(|(name, _)| name.to_owned())
}

/// Converts an error of reading a Lease that could not be acquired. Missing rights do not mean that
/// there is no lock: another run may hold it.
fn unseen(error: Error) -> Error {
    match error {
        Error::Forbidden => Error::Failed(
            "another run may hold it, and the credentials may not read the holder".into(),
        ),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(written: &str) -> Lease {
        let lease = json!({
            "metadata": {"managedFields": [
                {"manager": "switchyard-mine", "time": written},
                {"manager": "switchyard-other", "time": "2026-11-30T12:00:00Z"},
            ]},
            "spec": {"holderIdentity": "mine", "leaseDurationSeconds": 30},
        });
        serde_json::from_value(lease).unwrap()
    }

    fn at(date: &str) -> Option<SystemTime> {
        humantime::parse_rfc3339(date).ok()
    }

    #[test]
    fn lease_is_held_for_its_term_by_the_servers_clock() {
        let lease = lease("2026-11-30T10:00:00Z");
        assert_eq!(left(&lease, at("2026-11-30T10:00:11Z")), Some(Duration::from_secs(20)));
        assert_eq!(left(&lease, at("2026-11-30T10:00:30Z")), Some(Duration::from_secs(1)));
        assert_eq!(left(&lease, at("2026-11-30T10:00:31Z")), None);
        assert_eq!(left(&lease, at("2026-11-30T09:59:59Z")), Some(Duration::from_secs(30)));
    }

    #[tokio::test(start_paused = true)]
    async fn who_has_ended_here_keeps_nobody_off_for_as_long_as_its_lease_may_be_there() {
        let left_behind = LeftBehind::default();
        left_behind.clone().add("ended");
        assert!(left_behind.holds("ended") && !left_behind.holds("other"));
        tokio::time::advance(TERM).await;
        assert!(!left_behind.holds("ended"));
    }

    #[test]
    fn lease_of_unknown_age_is_held() {
        assert_eq!(left(&lease("soon"), at("2026-11-30T10:00:11Z")), Some(Duration::from_secs(30)));
        assert_eq!(left(&lease("2026-11-30T10:00:00Z"), None), Some(Duration::from_secs(30)));
    }

    fn refused(code: u16, body: &str) -> Error {
        let status = StatusCode::from_u16(code).unwrap();
        refusal(&Reply {
            status,
            headers: http::HeaderMap::new(),
            body: bytes::Bytes::from(body.to_owned()),
        })
    }

    /// A run must not continue without a lock that others could take.
    #[test]
    fn only_a_lack_of_rights_lets_a_run_go_without_a_lock() {
        let lack = "leases.coordination.k8s.io \"a\" is forbidden: \
                    User \"u\" cannot patch resource \"leases\"";
        assert_eq!(refused(403, lack), Error::Forbidden);
        for (code, body) in [
            (401, "Unauthorized"),
            (403, r#"{"details": {"causes": [{"reason": "NamespaceTerminating"}]}}"#),
            (403, r#"admission webhook "a.b" denied the request"#),
            (
                403,
                concat!(
                    r#"{"message": "leases.coordination.k8s.io \"a\" is forbidden: "#,
                    r#"exceeded quota: few, requested: 1"}"#,
                ),
            ),
            (403, r#"leases.coordination.k8s.io "a" is forbidden: some plugin says no"#),
            (429, ""),
            (503, ""),
        ] {
            assert!(
                matches!(refused(code, body), Error::Failed(_) | Error::Denied(_)),
                "{code} {body}"
            );
        }
        let away = concat!(
            r#"{"message": "Internal error occurred: failed calling webhook \"a.b\": "#,
            r#"failed to call webhook: EOF"}"#,
        );
        assert_eq!(refused(500, away), Error::Barred("a.b".into()));
        assert!(matches!(unseen(Error::Forbidden), Error::Failed(_)));
    }
}
