//! Looks once more at the objects that a run has found ready. A workload may have died while the
//! run waited for another, and a run has succeeded only if all are ready at one moment.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::{FutureExt as _, StreamExt as _, stream};
use serde_json::Value;
use switchyard_proto::v1::Readiness;
use switchyard_service::budget::Budget;
use tokio::time::{Duration, Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::{
    LostReadiness, Ready, context::Context, gone, inventory::list::Query, kind_of,
    ready_observations::ReadyObservation, wait,
};
use crate::{
    kubernetes::objects::{
        listing::ListError,
        look::{ObjectLocation, Unseen},
        object::{self},
        pods::{FRESH, ListedPod},
        readiness::{self, ReadinessReport},
    },
    mask::Secrets,
    plan::{ClusterIx, DirectObject, StepIx, removal::RemovalTarget},
    policy::{proof::DESIGN_LABEL, readiness::restarts::Stability, responses::Reason},
};

const BETWEEN_LOOKS: Duration = Duration::from_secs(2);
/// Time limit for the reads of one look.
const LONGEST_LOOK: Duration = Duration::from_secs(30);
/// Longest wait for pods that are shutting down. This is their default grace period.
const LONGEST_SHUTDOWN: Duration = Duration::from_secs(30);
/// Number of kinds, and of objects of one kind, that are looked at concurrently.
const AT_ONCE: usize = 16;
/// Number of objects of a kind from which one list is cheaper than reading each.
const WORTH_A_LIST: usize = 3;
const WHEN: &str = "when it was checked again";

/// Looks at objects on one cluster.
pub(super) struct LastLook<'a> {
    pub(super) cx: &'a Context,
    pub(super) budget: &'a Budget,
    pub(super) at: ClusterIx,
    pub(super) stop: &'a CancellationToken,
    /// Called after each look with what is waited for.
    pub(super) waiting: &'a (dyn Fn(LostReadiness) + Send + Sync),
}

/// What a look has found of an object that is not ready.
struct UnreadyObject {
    step: StepIx,
    report: ReadinessReport,
    /// Whether waiting cannot help.
    is_final: bool,
}

impl LastLook<'_> {
    /// Waits until the objects of these steps are all ready in one look, and returns those that are
    /// not if that does not happen. They get time because an autoscaler or a drain makes a healthy
    /// workload unready for a while.
    pub(super) async fn at_all(
        &self,
        observations: &BTreeMap<StepIx, ReadyObservation>,
    ) -> Vec<LostReadiness> {
        let plan = &self.cx.plan;
        let Some(mut next_look) = observations.values().map(ReadyObservation::due).max() else {
            return Vec::new();
        };

        let mut objects = observations.keys().filter_map(|step| self.object(*step));
        if objects.any(|object| object.head.is_crd()) {
            self.stop.run_until_cancelled(self.until_former_pods_end(observations)).await;
        } else if observations.values().all(ReadyObservation::is_current) {
            return Vec::new();
        }

        let first_deadline = Instant::now() + plan.time_on_cluster();
        let mut deadline = first_deadline;
        let mut findings = Vec::new();
        while let Some(found) =
            self.stop.run_until_cancelled(self.look(observations, next_look)).await
        {
            findings = found;
            let now = Instant::now();
            let are_on_their_way = findings.iter().all(|finding| finding.report.is_on_its_way);
            if are_on_their_way && let Some(extension) = plan.extension() {
                deadline = extension.of(first_deadline, now);
            }
            if findings.is_empty()
                || findings.iter().any(|finding| finding.is_final)
                || now >= deadline
            {
                break;
            }
            for UnreadyObject { step, report, .. } in &findings {
                let ready = Ready::masked(report.as_awaited(), &self.secrets(*step));
                (self.waiting)(LostReadiness { step: *step, cluster: self.at, ready });
            }
            next_look = deadline.min(now + BETWEEN_LOOKS);
        }
        let readiness_losses: Vec<_> =
            findings.into_iter().map(|finding| self.lost_readiness(finding).boxed()).collect();
        stream::iter(readiness_losses).buffered(AT_ONCE).collect().await
    }

    /// Waits a while for the replaced pods of the changed workloads. The API server keeps its
    /// connection to a conversion webhook, so a former pod would answer in place of a broken one.
    async fn until_former_pods_end(&self, observations: &BTreeMap<StepIx, ReadyObservation>) {
        let plan = &self.cx.plan;
        let until = Instant::now() + plan.time_on_cluster().min(LONGEST_SHUTDOWN);
        let deployments: Vec<RemovalTarget<'_>> = observations
            .iter()
            .filter(|(_, observation)| observation.changed.is_some())
            .filter_map(|(step, _)| self.object(*step))
            .filter(|object| object.head.kind == "Deployment")
            .map(|object| plan.to_remove(object))
            .collect();

        for deployment in deployments {
            let is_former = |pod: &ListedPod| {
                pod.metadata.deletion_timestamp.is_some() && gone::is_pod_of(pod, deployment, "")
            };
            while Instant::now() < until {
                let may_have_former_pods =
                    match self.cx.cluster(self.at).pods(deployment.namespace, until).await {
                        Ok(pods) => pods.iter().any(is_former),
                        Err(ListError::Failed(_)) => true,
                        // Waiting would not bring the right, and only slow down every such run.
                        Err(ListError::Forbidden(_)) => false,
                    };
                if !may_have_former_pods {
                    break;
                }
                sleep(FRESH).await;
            }
        }
    }

    async fn lost_readiness(
        &self,
        UnreadyObject { step, report, .. }: UnreadyObject,
    ) -> LostReadiness {
        let ready =
            Ready::with_log(self.cx.cluster(self.at), report, || self.secrets(step), self.stop)
                .await;
        LostReadiness { step, cluster: self.at, ready }
    }

    fn object(&self, step: StepIx) -> Option<&DirectObject> {
        self.cx.plan.steps[step].object_on(self.at)
    }

    fn secrets(&self, step: StepIx) -> Secrets {
        let manifest = self.object(step).map(|object| &object.manifest[..]);
        Secrets::around(manifest.unwrap_or_default(), &self.cx.secrets)
    }

    async fn look(
        &self,
        observations: &BTreeMap<StepIx, ReadyObservation>,
        due: Instant,
    ) -> Vec<UnreadyObject> {
        sleep_until(due).await;
        let mut by_kind = BTreeMap::<_, Vec<_>>::new();
        for (&step, observation) in observations {
            if let Some(object) = self.object(step) {
                by_kind
                    .entry((&object.head.api_version, &object.head.kind))
                    .or_default()
                    .push((step, observation));
            }
        }
        let looks: Vec<_> = by_kind.values().map(|of_kind| self.at_kind(of_kind).boxed()).collect();
        stream::iter(looks).buffered(AT_ONCE).concat().await
    }

    async fn at_kind(&self, observations: &[(StepIx, &ReadyObservation)]) -> Vec<UnreadyObject> {
        let cluster = self.cx.cluster(self.at);
        let deadline = Instant::now() + LONGEST_LOOK;
        let mut findings = Vec::new();
        let mut places = Vec::new();
        for &(step, observation) in observations {
            let Some(object) = self.object(step) else { continue };
            if object.head.is_crd() {
                let name = &object.head.metadata.name;
                let report = readiness::of_conversion(cluster, name, WHEN, deadline).boxed().await;
                findings.extend(report.map(|report| UnreadyObject {
                    step,
                    report,
                    is_final: false,
                }));
                continue;
            }

            match cluster.locate(&self.cx.subject(object, cluster), deadline).await {
                Ok(place)
                    if readiness::may_lose_readiness(cluster, &place.subject, &place.resource) =>
                {
                    places.push((step, observation, place));
                }
                Ok(_) => {}
                Err(Unseen::NotServed) => findings.push(UnreadyObject::unknown(
                    step,
                    "its kind is no longer served",
                    true,
                )),
                Err(Unseen::Unreadable(why)) => {
                    findings.push(UnreadyObject::unknown(step, &why.failure().message, false))
                }
            }
        }
        let mut listed =
            self.list(&places.iter().map(|(.., place)| place).collect::<Vec<_>>(), deadline).await;
        let mut looks = Vec::new();
        for (step, observation, place) in &places {
            let object =
                listed.remove(&[place.subject.namespace, place.subject.name].map(String::from));
            looks.push(self.at_object((*step, observation), place, object, deadline).boxed());
        }
        findings.extend(
            stream::iter(looks).buffered(AT_ONCE).collect::<Vec<_>>().await.into_iter().flatten(),
        );
        findings
    }

    /// Returns objects of one kind by namespace and name. Those that it lacks have to be read: they
    /// may only lack the label.
    async fn list(
        &self,
        places: &[&ObjectLocation<'_>],
        deadline: Instant,
    ) -> HashMap<[String; 2], Value> {
        if places.len() < WORTH_A_LIST {
            return HashMap::new();
        }
        let ObjectLocation { subject, resource } = places[0];
        let namespaces: BTreeSet<_> =
            places.iter().map(|place| place.subject.namespace.to_owned()).collect();
        let label = (DESIGN_LABEL, self.cx.plan.design.id.as_str());
        let query = Query {
            optional_namespace: None,
            cluster: self.cx.cluster(self.at),
            label,
            namespaces: &namespaces,
            budget: self.budget,
            deadline,
        };
        let kind = kind_of(subject, resource);
        let named = |text: &str| {
            let mut object: Value = serde_json::from_str(text).ok().filter(Value::is_object)?;
            // Items of a list do not always name their kind.
            object["apiVersion"] = subject.api_version.into();
            object["kind"] = subject.kind.into();
            Some((
                ["namespace", "name"]
                    .map(|key| object["metadata"][key].as_str().unwrap_or_default().into()),
                object,
            ))
        };
        query
            .objects(&kind, false, named)
            .await
            .map(|listed| listed.kept.into_iter().collect())
            .unwrap_or_default()
    }

    async fn at_object(
        &self,
        (step, observation): (StepIx, &ReadyObservation),
        ObjectLocation { subject, resource }: &ObjectLocation<'_>,
        listed: Option<Value>,
        deadline: Instant,
    ) -> Option<UnreadyObject> {
        let cluster = self.cx.cluster(self.at);
        let found = match listed {
            Some(object) => Ok(Some(object)),
            None => object::read_whole(cluster, subject, resource, deadline).await,
        };
        let object = match found {
            Ok(Some(object)) => object,
            // Its controller may have removed it because it has completed.
            Ok(None) if self.object(step)?.head.runs_to_an_end() => {
                return None;
            }
            Ok(None) => {
                return Some(UnreadyObject::unknown(step, "it was deleted during the run", true));
            }
            Err(verdict) => {
                let is_forbidden = verdict.failure().reason == Reason::Forbidden;
                // Credentials that may only watch the object have seen it become ready.
                if is_forbidden && !observation.is_reported {
                    return None;
                }
                return Some(UnreadyObject::unknown(
                    step,
                    &verdict.failure().message,
                    is_forbidden,
                ));
            }
        };
        let is_intended = &|stop| wait::is_intended(self.cx, (step, self.at), stop);
        if let Some(report) = readiness::of_stop(cluster, subject, &object, is_intended, WHEN) {
            return Some(UnreadyObject { step, report, is_final: false });
        }

        let report =
            readiness::of_status(cluster, (subject, resource), &object, WHEN, deadline).await;
        let restarts = match observation.waited(cluster) {
            Some(waited) => readiness::of_restarts(cluster, &object, Some(waited), WHEN).await,
            None => None,
        };
        let is_final = report.readiness == Readiness::Stalled
            || matches!(restarts, Some((Stability::Crashed, _)));
        let report = if report.readiness == Readiness::Ready { restarts?.1 } else { report };
        Some(UnreadyObject { step, report, is_final })
    }
}

impl UnreadyObject {
    fn unknown(step: StepIx, why: &str, is_final: bool) -> Self {
        Self { step, report: ReadinessReport::unread(WHEN, why.to_owned()), is_final }
    }
}
