//! The judge's own record of who owns each object, and of the versions of each deployment. It
//! follows from the requests, the audit log and the snapshots, and never from Switchyard's labels.

mod versions;

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use serde_json::Value;

use self::versions::{Fate, Version};
use super::Evidence;
use crate::{
    history::{
        Account, Environment, Interface, Job, Operation, Request, Target,
        checkout::{Format, password_of, passwords_in},
        flag::Flag,
        objects,
    },
    report::Ending,
    snapshot::{Key, uid},
};

/// The identity of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id {
    pub(super) is_tenants: bool,
    name: String,
    namespace: String,
}

#[derive(Default)]
pub(crate) struct Ledger {
    /// The possible owners of each object that a run created or adopted, by the object's uid. After
    /// a takeover that failed there are several, and `None` stands for no deployment.
    owners: BTreeMap<String, BTreeSet<Option<Id>>>,
    records: BTreeMap<Id, Record>,
}

#[derive(Default)]
struct Record {
    /// One entry for each run that was not refused, oldest first.
    versions: Vec<Version>,
    /// The environments that certainly have the deployment.
    certainly_in: BTreeSet<Environment>,
    /// The environments that ever tried to deploy it.
    possibly_in: BTreeSet<Environment>,
    /// The last job that deployed it.
    job: Option<Job>,
}

impl Id {
    /// Returns the identity of the deployment that a job names.
    pub(super) fn of(job: &Job) -> Self {
        let mut declared = declarations(job).into_iter();
        declared.next().map(|(id, _)| id).expect("a checkout has a deployment")
    }
}

/// Returns each deployment of a job with its objects, all of which have their namespace.
pub(super) fn declarations(job: &Job) -> Vec<(Id, Vec<Value>)> {
    let mut declarations = Vec::new();
    for deployment in job.checkout.contents() {
        let namespace = deployment.shared_in.unwrap_or_else(|| job.namespace().to_owned());
        let placed = deployment.objects.iter().map(|object| objects::placed(object, &namespace));
        let placed = placed.collect();

        let is_tenants = job.account == Account::Tenant;
        // The tenant's objects are in one namespace, whatever default namespace it sends.
        let home =
            job.checkout.objects().find_map(|object| object["metadata"]["namespace"].as_str());
        let namespace = match home {
            Some(home) if is_tenants => home.to_owned(),
            _ => namespace,
        };
        declarations.push((Id { is_tenants, name: deployment.name, namespace }, placed));
    }
    declarations
}

pub(super) fn contains(declared: &[Value], key: &Key) -> bool {
    declared.iter().any(|object| Key::of(&key.cluster, object) == *key)
}

impl Ledger {
    /// Returns the deployment that certainly owns an object.
    pub(super) fn owner(&self, object: &Value) -> Option<&Id> {
        self.owners.get(uid(object))?.iter().exactly_one().ok()?.as_ref()
    }

    /// Reports whether one of these deployments may be the owner of an object.
    pub(super) fn may_own(&self, scope: &BTreeSet<Id>, object: &Value) -> bool {
        let mut owners = self.owners.get(uid(object)).into_iter().flatten().flatten();
        owners.any(|owner| scope.contains(owner))
    }

    /// Returns the deployments on which a request may act.
    pub(super) fn scope(&self, request: &Request) -> BTreeSet<Id> {
        let job = &request.job;
        let Some(environment) = job.environment() else { return [Id::of(job)].into() };
        if let Operation::Rollback(_) = request.operation {
            return [Id::of(job)].into();
        }

        let mut scope: BTreeSet<_> = declarations(job).into_iter().map(|(id, _)| id).collect();
        if request.has(Flag::Prune) {
            let former = self.records.iter();
            let former = former.filter(|(_, record)| record.possibly_in.contains(environment));
            scope.extend(former.map(|(id, _)| id.clone()));
        }
        scope
    }

    /// Returns an environment that certainly has a deployment, and is not the job's environment.
    pub(super) fn other_user(&self, id: &Id, job: &Job) -> Option<&Environment> {
        let own = job.environment()?;
        self.records.get(id)?.certainly_in.iter().find(|environment| *environment != own)
    }

    /// Reports whether a deployment is the job's alone to remove.
    pub(super) fn is_exclusive(&self, id: &Id, job: &Job) -> bool {
        let Some(own) = job.environment() else { return true };
        self.records.get(id).is_some_and(|record| {
            record.certainly_in.contains(own) && record.possibly_in.len() == 1
        })
    }

    /// Returns the other namespaces in which a deployment has the name of the job's deployment.
    pub(super) fn namespaces_of_namesakes(&self, job: &Job) -> impl Iterator<Item = &str> {
        let own = Id::of(job);
        let namesakes = self.records.keys().filter(move |id| id.name == own.name && **id != own);
        namesakes.map(|id| id.namespace.as_str())
    }

    pub(super) fn has_ever_declared(&self, id: &Id, key: &Key) -> bool {
        self.versions(id).iter().any(|version| contains(&version.objects, key))
    }

    /// Reports whether a run of a deployment may have left objects without storing a revision.
    pub(super) fn may_lack_a_revision(&self, id: &Id) -> bool {
        self.versions(id).iter().any(|version| version.fate != Fate::Deployed)
    }

    /// Reports whether the last run of a job's deployment has certainly stored a revision.
    pub(super) fn has_stored_last_version(&self, job: &Job) -> bool {
        self.versions(&Id::of(job)).last().is_some_and(|version| version.is_stored)
    }

    /// Returns the objects of a deployment, if its last run certainly deployed them.
    pub(super) fn current(&self, id: &Id) -> Option<&[Value]> {
        let last = self.versions(id).last()?;
        (last.fate == Fate::Deployed).then_some(&last.objects)
    }

    /// Returns the objects that a request is meant to deploy, for each deployment. For a rollback
    /// or a repair, that is nothing unless the version is certain.
    pub(super) fn intended(&self, request: &Request) -> Vec<(Id, Vec<Value>)> {
        let id = Id::of(&request.job);
        let stored = match request.operation {
            Operation::Deploy => return self.with_kept_values(&request.job),
            Operation::Undeploy => None,
            Operation::Repair => self.current(&id),
            Operation::Rollback(revision) => versions::revision(self.versions(&id), revision),
        };
        stored.map(|objects| (id, objects.to_vec())).into_iter().collect()
    }

    /// Returns the versions that a rollback or a repair may deploy.
    pub(super) fn candidates(&self, request: &Request) -> Vec<&[Value]> {
        let is_chosen = matches!(request.operation, Operation::Rollback(Some(_)));
        let versions = self.versions(&Id::of(&request.job)).iter();
        versions
            .filter(|version| !version.objects.is_empty())
            .filter(|version| is_chosen || version.fate != Fate::Rejected)
            .map(|version| &version.objects[..])
            .collect()
    }

    /// Reports whether a request can meet an image that does not work.
    pub(crate) fn involves_broken_image(&self, request: &Request) -> bool {
        let scope = self.scope(request);
        let stored = scope.iter().flat_map(|id| self.versions(id));
        let mut stored = stored.flat_map(|version| &version.objects);

        match request.operation {
            Operation::Deploy if request.job.checkout.objects().any(objects::is_broken) => true,
            // A run can start the hooks of other versions, to roll back or to undeploy.
            Operation::Deploy | Operation::Undeploy => {
                stored.any(|object| objects::is_hook(object) && objects::is_broken(object))
            }
            Operation::Rollback(_) | Operation::Repair => stored.any(objects::is_broken),
        }
    }

    /// Returns the job of a deployment that another tenant or environment certainly has.
    pub(crate) fn bystander(&self, request: &Request) -> Option<Job> {
        let own = &request.job;
        let scope = self.scope(request);

        let mut others = self.records.iter().filter(|(id, _)| !scope.contains(id));
        others.find_map(|(id, record)| {
            let job = record.job.as_ref()?;
            let is_other_tenant = id.is_tenants != (own.account == Account::Tenant);
            let is_other = is_other_tenant || self.other_user(id, own).is_some();
            (is_other && self.current(id).is_some()).then(|| by_name(id, job))
        })
    }

    /// Adds an attempt.
    pub(crate) fn learn(&mut self, evidence: &Evidence) {
        if evidence.report.ending == Ending::Refused && evidence.written.is_empty() {
            return;
        }

        let scope = self.scope(evidence.request);
        self.learn_versions(evidence, &scope);
        self.learn_environments(evidence, &scope);
        self.learn_owners(evidence, &scope);
    }

    /// Adds a request that may have deployed its objects, or a part of them.
    pub(crate) fn learn_possible(&mut self, request: &Request) {
        for (id, objects) in self.intended(request) {
            let record = self.records.entry(id).or_default();
            record.versions.push(Version::uncertain(objects));
            record.possibly_in.extend(request.job.environment().cloned());
        }
    }

    fn learn_versions(&mut self, evidence: &Evidence, scope: &BTreeSet<Id>) {
        let request = evidence.request;
        let was_to_roll_back = evidence.report.ending == Ending::Failed
            && request.has(Flag::Atomic)
            && request.job.environment().is_none()
            && evidence.interference.is_none();
        let fate = if evidence.has_succeeded() && !request.has(Flag::WithoutRevisions) {
            Fate::Deployed
        } else if was_to_roll_back {
            Fate::Rejected
        } else {
            Fate::Uncertain
        };

        let is_stored = fate == Fate::Deployed && evidence.interference.is_none();

        let mut intended: BTreeMap<_, _> = self.intended(request).into_iter().collect();
        for id in scope {
            let version = match intended.remove(id) {
                Some(objects) => Version { objects, fate, is_stored },
                None => Version::uncertain(Vec::new()),
            };

            let record = self.records.entry(id.clone()).or_default();
            record.versions.push(version);
            if request.operation == Operation::Deploy {
                record.job = Some(request.job.clone());
            }
        }
    }

    fn learn_environments(&mut self, evidence: &Evidence, scope: &BTreeSet<Id>) {
        let request = evidence.request;
        let declared = declarations(&request.job);

        for id in scope {
            let record = self.records.entry(id.clone()).or_default();
            let is_deployed = request.operation == Operation::Deploy
                && declared.iter().any(|(declared, _)| declared == id);

            match (request.job.environment(), request.operation) {
                (_, Operation::Rollback(_) | Operation::Repair) => {}
                (Some(environment), _) if is_deployed => {
                    record.possibly_in.insert(environment.clone());
                    if evidence.has_succeeded() {
                        record.certainly_in.insert(environment.clone());
                    }
                }
                (Some(environment), _) => record.certainly_in.retain(|other| other != environment),
                // A command by hand takes a deployment out of its project.
                (None, _) => record.certainly_in.clear(),
            }
        }
    }

    fn learn_owners(&mut self, evidence: &Evidence, scope: &BTreeSet<Id>) {
        let declared = declarations(&evidence.request.job);

        for key in evidence.written.iter() {
            let Some(object) = evidence.after.get(key) else { continue };
            let is_new = evidence.before.same(key, object).is_none();
            if !is_new && !self.may_take(evidence, key, object) {
                continue;
            }

            let now = declared.iter().find(|(id, all)| scope.contains(id) && contains(all, key));
            // A Namespace that `--create-namespace` creates belongs to no deployment.
            if now.is_none()
                && key.kind == "Namespace"
                && evidence.request.has(Flag::CreateNamespace)
            {
                continue;
            }
            let earlier = || scope.iter().find(|id| self.has_ever_declared(id, key));
            let Some(owner) = now.map(|(id, _)| id).or_else(earlier) else { continue };

            let owners = self.owners.entry(uid(object).to_owned()).or_insert([None].into());
            // The run may have written an object before somebody replaced it.
            if is_new || evidence.has_succeeded() && !evidence.was_intruded(key) {
                owners.clear();
            }
            owners.insert(Some(owner.clone()));
        }
    }

    /// Reports whether a run may become the owner of an existing object by writing it.
    pub(super) fn may_take(&self, evidence: &Evidence, key: &Key, object: &Value) -> bool {
        let request = evidence.request;
        match self.owner(object) {
            // Its runs are not judged, so whatever it writes becomes its own.
            _ if request.interface == Interface::PreviousRelease => true,
            Some(_) => request.has(Flag::TakeOwnership),
            // A run cannot tell that an object appeared after its check.
            None if evidence.was_intruded(key) => true,
            None => request.has(Flag::TakeOwnership) || request.has(Flag::Adopt),
        }
    }

    fn versions(&self, id: &Id) -> &[Version] {
        self.records.get(id).map_or(&[], |record| &record.versions)
    }

    /// Returns the declarations of a job. A chart without values keeps its last password. If that
    /// is not certain, the fields that contain the password are left out.
    fn with_kept_values(&self, job: &Job) -> Vec<(Id, Vec<Value>)> {
        let mut declared = declarations(job);
        if job.checkout.format != (Format::Chart { has_values: false }) {
            return declared;
        }

        for (id, objects) in &mut declared {
            let kept = self.current(id).and_then(password_of);
            for object in objects {
                replace_password(object, kept.as_deref());
            }
        }
        declared
    }
}

/// Returns a job that names one deployment of another job by hand.
fn by_name(id: &Id, job: &Job) -> Job {
    let mut job = job.clone();
    job.checkout.deployments.retain(|deployment| deployment.name == id.name);
    job.target = Target::Deployment { namespace: id.namespace.clone() };
    job
}

/// Replaces the password in all strings of a value. Without a replacement, they become null.
fn replace_password(value: &mut Value, replacement: Option<&str>) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(|item| replace_password(item, replacement))
        }
        Value::Object(fields) => {
            fields.values_mut().for_each(|field| replace_password(field, replacement));
        }
        Value::String(text) => {
            if let Some(password) = passwords_in(text).pop() {
                *value = replacement.map(|kept| text.replace(&password, kept)).into();
            }
        }
        _ => {}
    }
}
