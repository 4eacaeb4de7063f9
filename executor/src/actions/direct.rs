//! The direct path: applies a step's object to one cluster, removes it, or asks what either would do (S18, S20, S22).
//!
//! This module holds what writing and rehearsing share. It only reads.

mod adjust;
mod compare;
mod defined;
mod existing;
mod expected;
mod held;
mod left_over;
mod listed;
mod migrate;
mod ready;
mod recreate;
mod rehearse;
mod resumed;
mod roll_back;
mod search;
mod stamped;
mod take_over;
mod tracked;
mod unchanged;
mod write;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use serde_json::Value;
use switchyard_proto::v1::{Evidence, Operation};
use tokio::{sync::OnceCell, time::Instant};

use self::existing::{ADOPTED, Settled, taken_over};
pub(crate) use self::{
    compare::Compare, expected::Changed, left_over::Prune, listed::Lists, rehearse::Rehearse, tracked::record_use,
    write::Write,
};
use super::{Attempt, Done, ObjectId, Order, Site};
use crate::{
    kubernetes::{
        client::discovery::{self, Absence, Resource},
        objects::{
            Change, Cluster,
            apply::{Applied, Patch},
            contents::Everywhere,
            metadata::Records,
            remove::{self, Removal},
        },
    },
    mask::{OfDesign, Secrets},
    plan::{
        self, Plan, Work, kind,
        outcome::Standing,
        target::{ClusterIx, Clusters, StepIx, Steps},
    },
    policy::{
        deletion::{Judge, State},
        diff::{
            changes::FieldDiff,
            compare::{differences, to_diffs},
            observed,
        },
        fields::{self, Policy, ignore},
        ownership::{self, tracking::Tracking},
        proof::Stamp,
        responses::{
            classify::{self, Provided, Provider, ProviderState, Referred, Subject, Verdict},
            failure::{Failure, Reason},
        },
        resume::{Earlier, Recorder},
    },
};

/// Largest number of altered fields that are reported, and that a warning names.
const MOST_ALTERED: usize = 20;
const NAMED: usize = 5;

/// Direct steps of one plan, and the clusters that they go to.
pub(crate) struct Direct {
    plan: Arc<Plan>,
    sites: Arc<Clusters<Site>>,
    /// The design's field manager.
    manager: String,
    secrets: Arc<OfDesign>,
    /// Objects that controllers create in every namespace.
    everywhere: Arc<Everywhere>,
    /// Digests of the design's definitions, by step.
    definitions: BTreeMap<StepIx, String>,
    /// Objects prepared for the annotation that identifies them; none if an object cannot have it.
    stamps: Steps<OnceLock<Option<Stamp>>>,
    lists: Lists,
    scaled: adjust::Scaled,
    pub(crate) state: Arc<State>,
    /// The record of the run's earlier owners.
    earlier: Arc<Earlier>,
    recorder: Recorder,
    /// Objects that must still be as the caller observed them (L7).
    expected: expected::Objects,
    /// Refines a verdict by what other components provide.
    in_light: fn(Provided<'_>, Verdict, &Subject<'_>) -> Verdict,
}

/// One attempt at an object on a cluster.
struct Task<'a> {
    cluster: &'a Cluster,
    at: ClusterIx,
    direct: &'a plan::Direct,
    order: &'a Order,
    subject: Subject<'a>,
    resource: Resource,
    /// The object as JSON, as it is sent. [`Direct::manifest`] prepares it when it is needed.
    manifest: OnceCell<Bytes>,
    /// Resource version before the write, if a list showed it.
    listed: Option<&'a str>,
    /// The design's record on the object before the write, if it has one and that is known.
    tracking: Option<Tracking>,
    policy: Policy,
    /// What the object looked like before the write, if a list or a read has shown it.
    signs: Option<held::Signs>,
}

impl Task<'_> {
    fn is_protected(&self) -> bool {
        kind::is_protected(self.subject.api_version, self.subject.kind, self.subject.name)
    }

    /// Returns the manifest as the plan has it or, of a protected Namespace, as it is sent.
    fn declared(&self) -> &[u8] {
        self.manifest.get().filter(|_| self.is_protected()).unwrap_or(&self.direct.manifest)
    }

    fn address(&self) -> String {
        let Subject { api_version, kind, namespace, name, .. } = self.subject;
        ownership::tracking::address(api_version, kind, namespace, name)
    }
}

impl Direct {
    pub(crate) fn new(
        plan: Arc<Plan>,
        sites: Arc<Clusters<Site>>,
        secrets: Arc<OfDesign>,
        everywhere: Arc<Everywhere>,
        lists: Lists,
    ) -> Self {
        let (manager, definitions) = (ownership::manager(&plan.design.id), stamped::definitions(&plan));
        let (expected, in_light) = (expected::Objects::default(), classify::in_light_of);
        let stamps = plan.steps.iter().map(|_| OnceLock::new()).collect();
        let state = Arc::new(State::new(plan.clone()));
        let scaled = adjust::scaled(&plan);
        Self {
            state,
            earlier: Arc::default(),
            recorder: Recorder::default(),
            scaled,
            manager,
            plan,
            sites,
            secrets,
            everywhere,
            definitions,
            stamps,
            lists,
            expected,
            in_light,
        }
    }

    /// Makes an attempt at an object on a cluster: discovers the object's resource, and lets `act` do the rest.
    async fn attempt(
        &self,
        what: (&plan::Direct, ClusterIx),
        order: &Order,
        act: impl AsyncFnOnce(Task<'_>) -> Attempt,
    ) -> Attempt {
        let attempt = self.located(what, order, act).await;
        self.note(what.1, &attempt);
        match attempt.result {
            // An attempt that sent nothing proves nothing about an earlier one whose answer was lost.
            Err(Verdict::Refused(failure)) if order.lost_since.is_some() && attempt.sent == 0 => {
                Attempt { result: Err(classify::in_doubt(failure)), ..attempt }
            }
            _ => attempt,
        }
    }

    async fn located(
        &self,
        (direct, at): (&plan::Direct, ClusterIx),
        order: &Order,
        act: impl AsyncFnOnce(Task<'_>) -> Attempt,
    ) -> Attempt {
        let cluster = &*self.sites[at].cluster;
        let head = &direct.head;
        let options = &self.plan.options;
        let mut subject = self.subject(direct, cluster);
        // Cached discovery is enough if it has the kind. Otherwise the cluster is asked again.
        let found = cluster.find(subject.api_version, subject.kind, Instant::now(), order.answer_deadline).await;
        let undeploys = self.plan.operation == Operation::Undeploy;
        let elsewhere;
        let resource = match found {
            Ok(resource) => resource,
            Err(discovery::Error::Unknown { .. }) if undeploys => {
                match Box::pin(cluster.absence(subject.api_version, subject.kind, order.answer_deadline)).await {
                    // Its objects are the same in every version.
                    Ok(Absence::Elsewhere(version, resource)) => {
                        elsewhere = version;
                        subject.api_version = &elsewhere;
                        resource
                    }
                    // The adapter may be the only one that knows the kind.
                    Ok(Absence::Proven) if self.is_of_an_adapter(order) && !subject.kind_in_design => {
                        let verdict = classify::kind_unknown(&subject, None, None);
                        return Attempt::ended(self.refine(verdict, &subject, direct, order));
                    }
                    // No kind, no objects (D18, case 67).
                    Ok(Absence::Proven) => return Attempt::done(absent(&subject), 0),
                    Err(why) => return Attempt::ended(classify::discovery_failed(&subject, &why)),
                }
            }
            Err(discovery::Error::Unknown { near }) => {
                // Only asked in the first attempt. A kind that another version serves is unlikely to appear in this
                // one; a kind that the design defines may still appear.
                let elsewhere = match order.attempt == 1 && !subject.kind_in_design {
                    true => {
                        Box::pin(cluster.other_version(subject.api_version, subject.kind, order.answer_deadline)).await
                    }
                    false => None,
                };
                let verdict = classify::kind_unknown(&subject, near.as_deref(), elsewhere.as_deref());
                return Attempt::ended(self.refine(verdict, &subject, direct, order));
            }
            Err(discovery::Error::NoVersion) => return Attempt::ended(classify::no_version(&subject)),
            Err(discovery::Error::Failed(why)) => return Attempt::ended(classify::discovery_failed(&subject, &why)),
        };
        let mut warnings = Vec::new();
        let mut task = Task {
            cluster,
            at,
            direct,
            order,
            subject,
            resource,
            manifest: OnceCell::new(),
            listed: None,
            tracking: None,
            policy: if self.is_of_an_adapter(order) { Policy::default() } else { Policy::of(&direct.manifest) },
            signs: None,
        };
        if !task.resource.namespaced {
            if task.subject.namespace != options.default_namespace {
                warnings.push(format!("{} is cluster-scoped, so its namespace was omitted", head.kind));
            }
            task.subject.namespace = "";
        }
        let unchanged = match task.is_protected() && !undeploys && !self.is_of_an_adapter(order) {
            true => Box::pin(self.prepare_protected(&mut task)).await,
            false => None,
        };
        let mut attempt = match unchanged {
            Some(attempt) => attempt,
            None => act(task).await,
        };
        warnings.append(&mut attempt.warnings);
        Attempt { warnings, ..attempt }
    }

    /// Returns the identity of an object as the design declares it.
    fn subject<'a>(&'a self, direct: &'a plan::Direct, cluster: &'a Cluster) -> Subject<'a> {
        let head = &direct.head;
        Subject {
            cluster: &cluster.name,
            api_version: &head.api_version,
            kind: &head.kind,
            namespace: head.metadata.namespace.as_deref().unwrap_or(&self.plan.options.default_namespace),
            name: &head.metadata.name,
            kind_in_design: direct.kind_by.is_some(),
            namespace_in_design: direct.namespace_by.is_some(),
        }
    }

    /// Reports whether this rehearses an adapter's work. Unlike a PATCH, an adapter writes the whole object whoever
    /// owns its fields, and may create the namespace and the kind (case 306).
    fn is_of_an_adapter(&self, order: &Order) -> bool {
        matches!(self.plan.steps[order.step].work, Work::Adapter(_))
    }

    /// Returns the token for the state of a step's object (L7).
    fn token(&self, object: &plan::Direct, found: Option<&Value>) -> String {
        let mut declared: Value = serde_json::from_slice(&object.manifest).unwrap_or_default();
        let secrets = |found: &Value| Secrets::between(&object.manifest, found, &self.secrets);
        let Some(found) = found else { return observed::token(&declared, None, &self.manager, secrets) };
        let Policy { mut ignored, is_create_only, .. } = Policy::of(&object.manifest);
        if is_create_only || fields::is_paused(found) {
            // It is not written, whatever its values are. No manager is named, so the token differs once the pause ends.
            return observed::token(&serde_json::json!({}), Some(found), "", secrets);
        }
        if fields::drops_replicas(&declared, found, |_| true) {
            ignored.push(fields::replicas());
        }
        if ignored.is_empty() {
            return observed::token(&declared, Some(found), &self.manager, secrets);
        }
        let without_owners = ignore::without_owners(&declared, found, &ignored);
        ignore::overlay(&mut declared, found, &ignored);
        observed::token(&declared, Some(&without_owners), &self.manager, secrets)
    }

    /// Returns the object as it is sent. Objects that are left as they are need not be prepared.
    async fn manifest(&self, task: &Task<'_>) -> Bytes {
        let Task { direct, order, .. } = task;
        let prepare = async || match self.is_of_an_adapter(order) {
            true => direct.manifest.clone(),
            false => self.stamped(task).await,
        };
        task.manifest.get_or_init(prepare).await.clone()
    }

    async fn patch<'a>(&'a self, task: &'a Task<'a>) -> Patch<'a> {
        Patch {
            subject: task.subject.clone(),
            resource: &task.resource,
            manifest: self.manifest(task).await,
            known_version: task.listed,
            manager: &self.manager,
            force: false,
            attempt: task.order.attempt,
            lost_since: task.order.lost_since,
        }
    }

    fn judge(&self, at: ClusterIx, step: Option<StepIx>) -> Judge<'_> {
        Judge { state: &self.state, at, step }
    }

    fn records<'a>(&'a self, Task { cluster, subject, resource, order, .. }: &'a Task<'a>) -> Records<'a> {
        Records { cluster, subject, resource, instance: &self.state.instance, deadline: order.answer_deadline }
    }

    fn removal<'a>(&'a self, task: &'a Task<'a>, first_seen: &'a OnceLock<String>) -> Removal<'a> {
        Removal {
            subject: task.subject.clone(),
            resource: &task.resource,
            judge: self.judge(task.at, Some(task.order.step)),
            manifest: &task.direct.manifest,
            everywhere: &self.everywhere,
            attempt: task.order.attempt,
            lost_before: task.order.lost_since.is_some(),
            first_seen,
            stop: &task.order.stop,
        }
    }

    /// Refines a verdict by what other components of the design provide.
    fn refine(&self, verdict: Verdict, subject: &Subject<'_>, direct: &plan::Direct, order: &Order) -> Verdict {
        let provider = |step: StepIx| Provider {
            component: self.plan.steps[step].component.name.as_str(),
            state: match order.without.iter().find(|(without, _)| *without == step) {
                None | Some((_, Standing::Sound)) => ProviderState::Sound,
                Some((_, Standing::Failed)) => ProviderState::Failed,
                Some((_, Standing::Missing)) => ProviderState::Missing,
            },
        };
        let reference =
            |it: &plan::Reference| Referred { kind: it.kind.clone(), name: it.name.clone(), by: provider(it.by) };
        let referred: Vec<_> = direct.refers_to.iter().map(reference).collect();
        let provided = Provided {
            kind: direct.kind_by.map(provider),
            namespace: direct.namespace_by.map(provider),
            referred: &referred,
            chart: self.plan.steps[order.step].chart.is_some(),
            adapter: self.is_of_an_adapter(order),
            creates_namespaces: self.plan.options.create_namespaces,
        };
        (self.in_light)(provided, verdict, subject)
    }
}

/// Returns the declared fields that the API server accepted and stored with another value (case 219), masked.
fn altered(direct: &Direct, task: &Task<'_>, after: &Value) -> Vec<FieldDiff> {
    let declared = direct.declared_beside(task, after);
    let mut differences = differences(&declared, after);
    if differences.is_empty() {
        return Vec::new();
    }
    differences.truncate(MOST_ALTERED);
    let secrets = Secrets::between(task.declared(), after, &direct.secrets);
    let fields = to_diffs(&differences, |text| secrets.mask(text)).into_iter();
    // `before` becomes the value sent, `after` the value stored.
    fields.map(|field| FieldDiff { before: field.after, after: field.before, ..field }).collect()
}

/// Returns a warning that names the altered fields.
fn rewritten(altered: &[FieldDiff]) -> Option<String> {
    if altered.is_empty() {
        return None;
    }
    let paths: Vec<_> = altered.iter().take(NAMED).map(|field| field.path.as_str()).collect();
    let more = if altered.len() > NAMED { format!(" and {} more", altered.len() - NAMED) } else { String::new() };
    Some(format!(
        "the cluster stored other values than were sent in {}{more}; a mutating webhook or policy may have changed them",
        paths.join(", ")
    ))
}

/// Returns the conflict that a request ended in, if any.
fn conflict<T>(result: &Result<T, Verdict>) -> Option<Failure> {
    match result {
        Err(Verdict::Refused(failure)) if failure.reason == Reason::Conflict => Some(failure.clone()),
        Ok(_) | Err(_) => None,
    }
}

/// Returns the result of a removal. Its evidence is the answer to the DELETE, or what was read or watched after it.
fn removal_attempt(task: &Task<'_>, remove::Outcome { result, mut warnings, sent }: remove::Outcome) -> Attempt {
    let remove::Removed { change, uid, by_answer, kept } = match result {
        Ok(removed) => removed,
        Err(verdict) => return Attempt::new(Err(verdict), sent, warnings),
    };
    let applied = Applied { change, namespace: task.subject.namespace.to_owned(), uid, ..Applied::default() };
    let evidence = if by_answer { Evidence::Written } else { Evidence::Read };
    let shared_with = kept.as_ref().and_then(|kept| kept.shared_with.clone());
    let mut result = Ok(Done { shared_with, evidence, ..done(&task.subject, applied, Vec::new()) });
    if let Some(kept) = &kept {
        match kept.as_failure(&classify::name(&task.subject)) {
            Some(failure) => result = Err(Verdict::Refused(failure)),
            // For clients that do not know `kept`.
            None => warnings.push(kept.about("it")),
        }
    }
    Attempt { kept: kept.map(Box::new), ..Attempt::new(result, sent, warnings) }
}

fn done(subject: &Subject<'_>, applied: Applied, diff: Vec<FieldDiff>) -> Done {
    let object = ObjectId {
        api_version: subject.api_version.to_owned(),
        kind: subject.kind.to_owned(),
        namespace: applied.namespace,
        name: subject.name.to_owned(),
        uid: applied.uid,
        resource_version: applied.resource_version,
    };
    Done { diff, evidence: Evidence::Written, ..Done::new(applied.change.into(), Some(object)) }
}

fn absent(subject: &Subject<'_>) -> Done {
    let applied = Applied { change: Change::Absent, ..Applied::default() };
    Done { evidence: Evidence::Read, ..done(subject, applied, Vec::new()) }
}
