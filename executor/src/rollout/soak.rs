//! Judges what is seen of a cluster during its soak, and counts the time for which it was seen
//! healthy.

pub(crate) mod changes;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, HashSet},
    time::{Duration, Instant},
};

use prost::Message;
use switchyard_proto::v1::{Health, Readiness};

use super::{
    checks::{CheckEvaluation, CheckVerdict, Checks, QUERY_LIMIT, QUEUE_LIMIT},
    version::Comparison,
};
use crate::{
    plan::Extension,
    policy::readiness::{Idle, pod_health::PodHealth},
};

/// Time that one look at a cluster may take.
pub(crate) const LOOK_LIMIT: Duration = Duration::from_secs(10);

/// The values that later looks are compared with, by uid. This is a stored format, so fields may
/// only be added. Tag 2 must stay unused, since stored rollouts have other counters in it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Counters {
    /// Restarts and evictions of each pod that are not held against the version.
    #[prost(btree_map = "string, uint64", tag = "1")]
    restarts: BTreeMap<String, u64>,
    /// The generation in which each object was last healthy.
    #[prost(btree_map = "string, uint64", tag = "3")]
    generations: BTreeMap<String, u64>,
}

/// One look at a cluster.
#[derive(Clone, Default)]
pub(crate) struct SoakObservation {
    pub(crate) objects: Vec<SoakObject>,
    /// The pods that are meant to keep running, unless they are known to belong to other objects.
    pub(crate) pods: Vec<SoakPod>,
    /// A namespace whose pods the credentials may not list.
    pub(crate) closed_namespace: Option<String>,
    /// The results of the checks that have begun.
    pub(crate) checks: Vec<CheckEvaluation>,
}

#[derive(Clone, Default)]
pub(crate) struct SoakObject {
    /// Kind and name.
    pub(crate) label: String,
    pub(crate) uid: String,
    pub(crate) generation: u64,
    pub(crate) health: Health,
    pub(crate) readiness: Readiness,
    pub(crate) cause: String,
    pub(crate) is_on_its_way: bool,
    /// Whether its kind is known to keep pods running, such as Deployment.
    pub(crate) keeps_pods: bool,
    pub(crate) idle: Option<Idle>,
    /// `None` if the version has nothing in it that could be undone.
    pub(crate) comparison: Option<Comparison>,
}

#[derive(Clone, Default)]
pub(crate) struct SoakPod {
    pub(crate) name: String,
    pub(crate) uid: String,
    /// Uid of the object of the plan that the pod belongs to.
    pub(crate) parent: String,
    pub(crate) restarts: u64,
    pub(crate) was_restarted_by_node: bool,
    pub(crate) health: PodHealth,
    /// Why the pod's owner cannot be read. The pod may then belong to another application.
    pub(crate) owner_error: Option<String>,
}

/// Time for which a cluster's health may be indeterminate.
#[derive(Clone, Copy)]
pub(crate) struct HealthTimeout {
    pub(crate) timeout: Duration,
    /// Gives more time to pods that are starting.
    pub(crate) extension: Option<Extension>,
}

/// Why a cluster does not pass.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SoakFailure {
    Regression(String),
    Unknown(String),
}

/// The soak of one cluster in one executor.
pub(crate) struct Soak {
    pub(crate) soaked: Duration,
    pub(crate) counters: Option<Counters>,
    /// The latest thing that a look could not judge; empty if there was none.
    pub(crate) warning: String,
    /// Pause between looks.
    pub(crate) interval: Duration,
    pub(crate) checks: Checks,
    /// Whether a pod has shown a regression, and no object has said why.
    pub(crate) lacks_details: bool,
    length: Duration,
    health_timeout: HealthTimeout,
    state: SoakState,
    /// `None` while the soak gains time.
    stall: Option<SoakStall>,
    /// Uids of the pods that have been ready, and have not been disrupted since.
    ready_pods: HashSet<String>,
    /// Uids of the objects that have been seen with pods.
    parents: HashSet<String>,
}

enum SoakState {
    New,
    /// The time of the last look.
    Healthy(Instant),
    Indeterminate(String),
}

/// A period in which a soak gains no time. A single healthy look does not end it.
#[derive(Clone, Copy)]
struct SoakStall {
    since: Instant,
    deadline: Instant,
    has_healthy_look: bool,
}

/// What one look says of a cluster, or of one of its objects.
enum Judgement {
    Healthy,
    /// It is healthy, and a check cannot judge the new version yet. The time counts, but the soak
    /// does not end.
    Early(SoakWaitReason, String),
    Indeterminate(SoakWaitReason, String),
    Regression(String),
}

/// Why the time of the soak is not being counted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SoakWaitReason {
    /// Pods are starting, and nothing has gone wrong with them, or their first samples are due.
    Starting,
    NotKnown,
    /// A check has not begun, has a range that covers the former version, or fails and may still
    /// turn out to have seen a spike.
    PendingCheck,
    /// An object is not healthy, and its pods cannot be read to find out why. That is a regression
    /// if it lasts.
    Unexplained,
}

impl SoakObservation {
    /// Returns the cause that the first unhealthy object reports, as a suffix for a message.
    pub(crate) fn details(&self) -> Option<String> {
        let unhealthy = self.objects.iter().find(|object| object.health == Health::Unhealthy)?;
        Some(format!("; {}: {}", unhealthy.label, unhealthy.cause))
    }
}

impl Counters {
    fn of(SoakObservation { objects, pods, .. }: &SoakObservation) -> Self {
        let troubled = pods.iter().filter(|pod| pod.troubles() > 0);
        let with_spec = objects.iter().filter(|object| object.generation > 0);
        Self {
            restarts: troubled.map(|pod| (pod.uid.clone(), pod.troubles())).collect(),
            generations: with_spec.map(|object| (object.uid.clone(), object.generation)).collect(),
        }
    }
}

impl SoakPod {
    /// Returns a number that grows with each restart, and with an eviction.
    fn troubles(&self) -> u64 {
        if matches!(self.health, PodHealth::Evicted(_)) { u64::MAX } else { self.restarts }
    }
}

/// Reports whether a number is higher than the counter of this uid.
fn has_grown(number: u64, counters: &BTreeMap<String, u64>, uid: &str) -> bool {
    number > counters.get(uid).copied().unwrap_or(0)
}

impl Soak {
    pub(crate) fn new(
        length: Duration,
        health_timeout: HealthTimeout,
        soaked: Duration,
        counters: Option<Counters>,
        checks: Checks,
    ) -> Self {
        Self {
            soaked,
            counters,
            warning: String::new(),
            interval: (length / 40).clamp(Duration::from_millis(500), Duration::from_secs(10)),
            checks,
            lacks_details: false,
            length,
            health_timeout,
            state: SoakState::New,
            stall: None,
            ready_pods: HashSet::new(),
            parents: HashSet::new(),
        }
    }

    /// Returns why the time of the soak is not being counted; `None` if the last look has shown the
    /// cluster healthy.
    pub(crate) fn wait_reason(&self) -> Option<&str> {
        match &self.state {
            SoakState::New => Some("it has not been checked yet"),
            SoakState::Healthy(_) => None,
            SoakState::Indeterminate(why) => Some(why),
        }
    }

    /// Reports whether the cluster has been healthy for the whole soak, and still is.
    pub(crate) fn has_passed(&self) -> bool {
        self.wait_reason().is_none() && self.soaked >= self.length
    }

    /// Returns what there is to say against the checks of a soak that has passed.
    pub(crate) fn warning_of_checks(&self) -> Option<String> {
        self.checks.warning()
    }

    /// Records a look at the cluster, or the reason why the look failed.
    pub(crate) fn take(
        &mut self,
        seen: Result<&SoakObservation, &String>,
        now: Instant,
    ) -> Result<(), SoakFailure> {
        let judgement = match seen {
            Ok(seen) => self.judge_with_checks(seen),
            Err(why) => Judgement::Indeterminate(SoakWaitReason::NotKnown, why.clone()),
        };

        match judgement {
            Judgement::Regression(why) => Err(SoakFailure::Regression(why)),
            Judgement::Indeterminate(wait_reason, why) => self.wait(wait_reason, why, now),
            Judgement::Early(wait_reason, why) if self.soaked >= self.almost_all() => {
                self.wait(wait_reason, why, now)
            }
            Judgement::Early(..) => self.count(self.almost_all(), now),
            Judgement::Healthy => self.count(self.length, now),
        }
    }

    /// Returns the time that a soak can have without having passed.
    fn almost_all(&self) -> Duration {
        self.length.saturating_sub(Duration::from_nanos(1))
    }

    /// Records a healthy look, which takes the soak to `most` at best.
    fn count(&mut self, most: Duration, now: Instant) -> Result<(), SoakFailure> {
        match self.state {
            SoakState::Healthy(previous) if now - previous <= self.longest_gap() => {
                self.soaked = most.min(self.soaked + (now - previous));
                self.stall = None;
            }
            // A longer gap does not count, since nobody has watched the cluster during it: the
            // process was stopped, or has waited for its store or for the cluster.
            SoakState::Healthy(_) if self.soaked < self.length => {
                let why = "the looks at it are too far apart".to_owned();
                self.wait(SoakWaitReason::NotKnown, why, now)?;
            }
            SoakState::Healthy(_) | SoakState::New | SoakState::Indeterminate(_) => {}
        }

        if let Some(stall) = &mut self.stall {
            stall.has_healthy_look = true;
        }
        self.state = SoakState::Healthy(now);
        Ok(())
    }

    /// Returns the longest time that can lie between two looks while somebody watches the cluster.
    fn longest_gap(&self) -> Duration {
        // A check can take two queries, one of them for the age of its samples.
        let for_queries =
            if self.checks.len() == 0 { Duration::ZERO } else { 2 * (QUEUE_LIMIT + QUERY_LIMIT) };
        self.interval + LOOK_LIMIT + for_queries
    }

    fn wait(
        &mut self,
        wait_reason: SoakWaitReason,
        why: String,
        now: Instant,
    ) -> Result<(), SoakFailure> {
        let HealthTimeout { timeout, extension } = self.health_timeout;
        let mut stall = match self.stall {
            // The wait for a check ends by itself, and that can take longer than the timeout.
            Some(stall) if wait_reason != SoakWaitReason::PendingCheck => stall,
            Some(_) | None => {
                SoakStall { since: now, deadline: now + timeout, has_healthy_look: false }
            }
        };

        if wait_reason == SoakWaitReason::Starting
            && let Some(extension) = extension
        {
            stall.deadline = extension.of(stall.since + timeout, now);
        }

        if now < stall.deadline {
            self.stall = Some(stall);
            self.state = SoakState::Indeterminate(why);
            return Ok(());
        }

        let seconds = (stall.deadline - stall.since).as_secs().max(1);
        let waited = humantime::format_duration(Duration::from_secs(seconds));
        if stall.has_healthy_look {
            let why = format!("no time has counted for {waited}: {why}");
            return Err(SoakFailure::Unknown(why));
        }

        let why = format!("it was not seen healthy for {waited}: {why}");
        Err(if wait_reason == SoakWaitReason::Unexplained {
            SoakFailure::Regression(why)
        } else {
            SoakFailure::Unknown(why)
        })
    }

    fn judge_with_checks(&mut self, seen: &SoakObservation) -> Judgement {
        let of_objects = self.judge(seen);
        // The metrics of a workload that is paused, scaled to zero or being drained say nothing
        // about the version.
        if !matches!(of_objects, Judgement::Healthy) {
            return of_objects;
        }

        match self.checks.take(&seen.checks) {
            CheckVerdict::Passed if seen.checks.len() < self.checks.len() => {
                Judgement::Early(SoakWaitReason::PendingCheck, "a check has not begun".into())
            }
            CheckVerdict::Passed => Judgement::Healthy,
            CheckVerdict::AwaitsRange(why) => Judgement::Early(SoakWaitReason::PendingCheck, why),
            CheckVerdict::AwaitsSamples(why) => Judgement::Early(SoakWaitReason::Starting, why),
            CheckVerdict::NotKnown(why) => Judgement::Indeterminate(SoakWaitReason::NotKnown, why),
            CheckVerdict::Tolerated(why) => {
                Judgement::Indeterminate(SoakWaitReason::PendingCheck, why)
            }
            CheckVerdict::Regression(why) => Judgement::Regression(why),
        }
    }

    fn judge(&mut self, seen: &SoakObservation) -> Judgement {
        let SoakObservation { objects, pods, closed_namespace, .. } = seen;
        if let Some(namespace) = closed_namespace {
            self.warning = format!(
                "restarts were not watched, because the credentials may not list pods in \
                 namespace {namespace}"
            );
        }

        // The pods of an object that cannot be read are missing. If the counters began now, the old
        // restarts of these pods would later count as new ones.
        if self.counters.is_none()
            && let Some(unread) = objects.iter().find(|object| object.health == Health::Unknown)
        {
            return not_known(&unread.label, &unread.cause);
        }

        let mut counters = self.counters.take().unwrap_or_else(|| Counters::of(seen));
        let judgement = match self.pod_regression(pods, &mut counters) {
            Some(regression) => {
                // The rollback deletes the pod, so this is the only chance to say why it has
                // crashed.
                let details = seen.details();
                self.lacks_details = details.is_none();
                Judgement::Regression(regression + &details.unwrap_or_default())
            }
            None => self.judge_objects(seen, &mut counters),
        };
        self.counters = Some(counters);
        judgement
    }

    /// Names a pod of the deployment that has crashed, was evicted for its own limits, or has
    /// ceased to be ready.
    fn pod_regression(&mut self, pods: &[SoakPod], counters: &mut Counters) -> Option<String> {
        let were_ready = std::mem::take(&mut self.ready_pods);
        for pod in pods {
            let SoakPod { name, uid, health, .. } = pod;
            self.parents.insert(pod.parent.clone());
            if pod.was_restarted_by_node {
                counters.restarts.insert(uid.clone(), pod.restarts);
            }
            if *health == PodHealth::Ready {
                self.ready_pods.insert(uid.clone());
            }

            let is_new = has_grown(pod.troubles(), &counters.restarts, uid);
            let regression = match health {
                PodHealth::Disrupted => continue,
                PodHealth::Evicted(message) if is_new => {
                    format!("pod {name} was evicted: {message}")
                }
                _ if is_new => format!("a container of pod {name} has restarted"),
                PodHealth::CrashLoop => format!("a container of pod {name} keeps crashing"),
                PodHealth::NotReady if were_ready.contains(uid) => {
                    format!("pod {name} is no longer ready")
                }
                PodHealth::Ready | PodHealth::NotReady | PodHealth::Evicted(_) => continue,
            };

            let Some(why) = &pod.owner_error else { return Some(regression) };
            self.warning = format!(
                "{regression}, which was not counted because its owner cannot be read: {why}"
            );
        }
        None
    }

    /// Returns the worst judgement of any object.
    fn judge_objects(&self, seen: &SoakObservation, counters: &mut Counters) -> Judgement {
        let mut worst = None;
        for object in &seen.objects {
            match self.judge_object(object, seen.closed_namespace.is_some(), counters) {
                Judgement::Healthy => {}
                Judgement::Early(wait_reason, why) | Judgement::Indeterminate(wait_reason, why) => {
                    worst = worst.max(Some((wait_reason, why)))
                }
                regression @ Judgement::Regression(_) => return regression,
            }
        }
        worst.map_or(Judgement::Healthy, |(wait_reason, why)| {
            Judgement::Indeterminate(wait_reason, why)
        })
    }

    fn judge_object(
        &self,
        object: &SoakObject,
        are_pods_hidden: bool,
        counters: &mut Counters,
    ) -> Judgement {
        let SoakObject { label, uid, generation, health, readiness, cause, .. } = object;
        match &object.comparison {
            Some(Comparison::Undone(field)) => {
                return Judgement::Regression(format!(
                    "somebody else has changed {field} of {label}, so it no longer has this \
                     version"
                ));
            }
            Some(Comparison::Paused) => {
                return not_known(label, "it is paused, and does not have this version");
            }
            Some(Comparison::AsApplied) | None => {}
        }

        let is_newer = has_grown(*generation, &counters.generations, uid);
        // A workload that is scaled to zero or drained before the first look is never seen with a
        // pod, and must not be rolled back for that.
        let are_pods_watched =
            self.parents.contains(uid) || (object.keeps_pods && !are_pods_hidden);

        match health {
            Health::Healthy => {
                if is_newer {
                    counters.generations.insert(uid.clone(), *generation);
                }
                match object.idle {
                    Some(Idle::ScaledToZero) => {
                        not_known(label, "it is scaled to zero, so no pod runs this version")
                    }
                    Some(Idle::NotUpdated) => not_known(
                        label,
                        "its update strategy has replaced no pod, so none runs this version",
                    ),
                    None => Judgement::Healthy,
                }
            }
            Health::Unknown | Health::Unspecified => not_known(label, cause),
            // No pod has shown a regression, so new pods are being started: by an autoscaler, after
            // a drain, or on a new node.
            Health::Unhealthy
                if *readiness == Readiness::Progressing && (is_newer || are_pods_watched) =>
            {
                let wait_reason = if object.is_on_its_way {
                    SoakWaitReason::Starting
                } else {
                    SoakWaitReason::NotKnown
                };
                Judgement::Indeterminate(wait_reason, format!("{label}: {cause}"))
            }
            Health::Unhealthy if *readiness == Readiness::Progressing && are_pods_hidden => {
                Judgement::Indeterminate(SoakWaitReason::Unexplained, format!("{label}: {cause}"))
            }
            Health::Unhealthy => Judgement::Regression(format!("{label} is not healthy: {cause}")),
        }
    }
}

/// Returns the judgement of an object whose state says nothing about the version.
fn not_known(label: &str, why: &str) -> Judgement {
    Judgement::Indeterminate(SoakWaitReason::NotKnown, format!("{label}: {why}"))
}
