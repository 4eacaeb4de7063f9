//! What a cluster records of a deployment between runs, and how a run changes that. Pure.
//!
//! The record is JSON in an annotation of the design's Leases. It is a stored format, so fields may
//! only be added. A design that is deployed to several namespaces has one [`Deployment`] for each
//! copy.

pub(crate) mod acknowledged;
pub(crate) mod adapter_components;
pub(crate) mod addresses;
pub(crate) mod health;
mod identity;
pub(crate) mod images;
pub(crate) mod objects;
pub(crate) mod revisions;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use switchyard_proto::{
    PROJECT_LABEL, REJECTS_LABEL, derived,
    v1::{self, DeploymentState},
};

pub(crate) use self::identity::{Ambiguous, merge, named, position};
use self::{
    acknowledged::{Acknowledged, ComponentAcknowledgement},
    adapter_components::{AdapterChanges, AdapterComponents},
    images::{RecordedImages, WorkloadsOfRun},
    objects::CompressedObjectList,
    revisions::Revision,
};
use super::request::RecordedRequest;
use crate::plan::{ClusterIx, DeployedVersion, Plan};

/// Maximum size of the record in bytes. All annotations of an object may have 256 KiB, and the list
/// of kinds takes up to half.
const MOST_BYTES: usize = 96 * 1024;

/// One copy of a design on a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Deployment {
    pub(crate) design: String,
    pub(crate) name: String,
    pub(crate) instance: String,
    /// Namespace of the deployment's objects; empty if only an earlier release has deployed them.
    pub(crate) namespace: String,
    /// Default namespaces of its runs, the latest last.
    pub(crate) default_namespaces: Vec<String>,
    /// All namespaces in which it may have objects.
    pub(crate) namespaces: BTreeSet<String>,
    /// Counts the deployment's runs. If two Leases differ, the Lease with the higher number is
    /// current, whatever the clocks say.
    pub(crate) serial: u64,
    pub(crate) version: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) caller: String,
    pub(crate) run: String,
    /// RFC 3339.
    pub(crate) time: String,
    #[serde(with = "state_by_name")]
    pub(crate) state: DeploymentState,
    pub(crate) partial: bool,
    /// Whether the deployment is recorded in the lock namespace too, where some users cannot write.
    pub(crate) is_shared: bool,
    /// Set by the undeploy of a user who cannot write in the lock namespace. The flag hides what
    /// the lock namespace still records.
    pub(crate) is_removed: bool,
    /// What was last applied; `None` if that is not known.
    pub(crate) objects: Option<CompressedObjectList>,
    /// Id of the plan that was last applied.
    pub(crate) plan: String,
    /// The revision that was last applied, and the revision that the last run tried; 0 for none.
    pub(crate) revision: u32,
    pub(crate) attempted: u32,
    pub(crate) revisions: Vec<Revision>,
    #[serde(skip_serializing_if = "Acknowledged::is_empty")]
    pub(crate) acknowledged: Acknowledged,
    #[serde(skip_serializing_if = "AdapterComponents::is_empty")]
    pub(crate) through_adapters: AdapterComponents,
    /// The fleet whose overrides were last applied; empty for none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) fleet_name: String,
    /// Whether a run that has not ended is a rollback.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_rollback: bool,
    /// The revision that the last run has failed to go back to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rollback_target: Option<u32>,
    /// Whether the deployment began as the install of a chart, and no run has succeeded since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_installing: bool,
    /// The images of what was last applied; `None` if they are not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) images: Option<RecordedImages>,
    /// Whether the last undeploy left only volumes with data, and the objects that they need.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_only_data_left: bool,
    /// The request that older requests must not overwrite; `None` if it is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<RecordedRequest>,
}

/// How a run has ended on a cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeploymentResult {
    pub(crate) undeploys: bool,
    pub(crate) partial: bool,
    pub(crate) state: DeploymentState,
    pub(crate) interruption: Option<Interruption>,
    pub(crate) time: String,
    /// The objects of the plan.
    pub(crate) objects: BTreeSet<objects::RecordedObject>,
    pub(crate) workloads: WorkloadsOfRun,
    pub(crate) left: RemainingObjects,
    /// The plan as a revision; `None` if the cluster does not keep the plan as a revision.
    pub(crate) revision: Option<Revision>,
    /// The Helm release that the run takes over, as a revision.
    pub(crate) replaced: Option<Revision>,
    pub(crate) history_max: usize,
    pub(crate) adapter_calls: Vec<ComponentAcknowledgement>,
    pub(crate) adapter_changes: AdapterChanges,
}

/// A cause of a run's failure that says nothing about the version which it tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interruption {
    Cancelled,
    /// Each step that failed has lacked a right.
    Forbidden,
}

impl DeploymentResult {
    /// Reports whether older requests are refused after this run. They may follow a request that
    /// was cancelled, or that has failed without leaving a change.
    pub(crate) fn supersedes(&self) -> bool {
        self.interruption != Some(Interruption::Cancelled)
            && !matches!(self.state, DeploymentState::Untouched | DeploymentState::RolledBack)
    }

    /// Returns the revisions that the run has stored, or has found to be stored.
    pub(crate) fn written_revisions(&self) -> Vec<Revision> {
        self.revision.iter().chain(&self.replaced).cloned().collect()
    }
}

/// What a run has found of the design and left in place, beside the objects that it deploys.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RemainingObjects {
    pub(crate) of_its_own: bool,
    /// Whether all of its own objects stay for the sake of data.
    pub(crate) is_only_data: bool,
    /// Objects that were deployed with another default namespace.
    pub(crate) of_copies: bool,
    /// Whether a search has proven that nothing remains.
    pub(crate) is_nothing: bool,
}

/// Names a deployment in a message, with the id that its objects have in their label. The id is
/// left out if it follows from the name.
pub(crate) fn describe(name: &str, instance: &str, design: &str) -> String {
    let follows_from_name = derived::instance_id(&derived::id(name, ""), instance) == design;
    let id = if follows_from_name { String::new() } else { format!(" (id {design})") };

    match (name, instance) {
        ("", _) => format!("deployment {design}"),
        (name, "") => format!("the deployment {name}{id}"),
        (name, instance) => format!("the deployment {name}, instance {instance}{id}"),
    }
}

/// Reads a record. A damaged record is read as empty.
pub(crate) fn parse(text: &str) -> Vec<Deployment> {
    serde_json::from_str(text).unwrap_or_default()
}

/// Returns the text of a record. If the text is too long, the first deployments are left out, since
/// the Leases beside their objects record them too.
pub(crate) fn text(all: &[Deployment]) -> String {
    let mut texts: Vec<_> = all
        .iter()
        .map(|deployment| serde_json::to_string(deployment).expect("keys are strings"))
        .collect();
    while texts.len() > 1 && texts.iter().map(String::len).sum::<usize>() > MOST_BYTES {
        texts.remove(0);
    }
    format!("[{}]", texts.join(","))
}

/// Adds a run that has not recorded its end, or a run of an earlier release, which does not say to
/// which copy it went.
pub(crate) fn add_unrecorded(all: &mut Vec<Deployment>, run: Deployment, undeploys: bool) {
    if run.namespace.is_empty() && all.len() > 1 {
        return;
    }

    let ix = if run.namespace.is_empty() { all.len().checked_sub(1) } else { position(all, &run) };
    let Some(recorded) = ix.map(|ix| &mut all[ix]) else {
        if !undeploys || run.namespace.is_empty() {
            all.push(Deployment { serial: 1, ..run });
        }
        return;
    };

    // A rollback that was killed has not recorded its target. The default target is assumed, unless
    // the user names the target again.
    recorded.rollback_target =
        if run.is_rollback { recorded.last_good().map(|revision| revision.number) } else { None };
    recorded.labels = if run.is_rollback || undeploys {
        run.labels_with_project_of(recorded)
    } else {
        run.labels.clone()
    };

    recorded.request = run.request.clone().or(recorded.request.take());
    if !undeploys {
        recorded.through_adapters.add(&run.through_adapters);
    }

    let Deployment { caller, run: id, time, state, version, namespaces, is_installing, .. } = run;
    recorded.is_installing |= is_installing;
    recorded.caller = caller;
    recorded.run = id;
    recorded.time = time;
    recorded.state = state;
    recorded.serial += 1;
    recorded.is_removed = recorded.is_removed && undeploys;

    recorded.revision = 0;
    recorded.attempted = 0;
    recorded.plan = String::new();
    recorded.images = None;
    if !undeploys {
        recorded.version = version;
        recorded.objects = None;
        recorded.namespaces.extend(namespaces);
    }
}

impl Deployment {
    /// Returns what a plan says of its deployment on a cluster.
    pub(crate) fn of(plan: &Plan, at: ClusterIx) -> Self {
        let default = &plan.options.default_namespace;
        let named = plan
            .design_of(at)
            .filter_map(|work| work.object_or_hook()?.head.metadata.namespace.as_ref());
        let DeployedVersion { of_design, of_application } = &plan.versions[at];
        let recorded = plan.recorded_namespace.as_deref();
        let namespace = recorded.or(plan.home_of_hooks(at)).unwrap_or(default).to_owned();

        Self {
            design: plan.design_key().to_owned(),
            name: plan.design.name.clone(),
            instance: plan.instance.clone(),
            namespaces: named
                .chain([&namespace])
                .collect::<BTreeSet<_>>()
                .into_iter()
                .cloned()
                .collect(),
            namespace,
            default_namespaces: vec![default.clone()],
            version: if of_application.is_empty() { of_design } else { of_application }.clone(),
            plan: plan.id.clone(),
            state: DeploymentState::Unknown,
            is_rollback: plan.options.is_rollback,
            is_installing: plan.deploys() && plan.sources.is_install_on(at) == Some(true),
            fleet_name: plan.options.fleet_name.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn default_namespace(&self) -> &str {
        self.default_namespaces.last().map_or("", String::as_str)
    }

    /// Reports whether a run with this default namespace has deployed it.
    pub(crate) fn has_default(&self, namespace: &str) -> bool {
        self.default_namespaces.iter().any(|default| default == namespace)
    }

    /// Reports whether a request can name the deployment by this default namespace. A team can send
    /// another team's namespace as its default, but has no record in the lock namespace then.
    pub(crate) fn is_reached_by(&self, default_namespace: &str) -> bool {
        self.has_default(default_namespace) && (self.is_shared || default_namespace == "default")
    }

    pub(crate) fn matches(&self, filter: &v1::DeploymentFilter) -> bool {
        let v1::DeploymentFilter { name, instance, namespace, labels, .. } = filter;
        // Earlier releases have recorded only the id, which may be derived from the name.
        let is_derived = self.name.is_empty() && ids_of(filter).contains(&self.design);
        let is_named = name.is_empty() || self.name == *name;

        !self.is_removed
            && (is_derived
                || self.design == *name
                || (is_named
                    && instance.as_ref().is_none_or(|instance| self.instance == *instance)))
            && (namespace.is_empty()
                || self.namespace.is_empty()
                || self.namespace == *namespace
                || self.is_reached_by(namespace))
            && labels.iter().all(|(key, value)| self.labels.get(key) == Some(value))
    }

    /// Returns what is recorded once this run has ended; `None` for nothing. `former` is what was
    /// recorded before it.
    pub(crate) fn after(&self, former: Option<&Self>, end: &DeploymentResult) -> Option<Self> {
        let serial = former.map_or(0, |former| former.serial) + 1;
        // Whoever may not write the objects must not change what is recorded of them.
        if end.interruption == Some(Interruption::Forbidden)
            && end.state == DeploymentState::Untouched
        {
            return former.map(|former| Self { serial, ..former.clone() });
        }

        let caller = self.caller.clone();
        let run = self.run.clone();
        let former = former.filter(|former| !former.is_removed);
        let recorded = former.cloned().unwrap_or_default();

        // Deploying the whole design by hand takes the deployment out of its project, which could
        // otherwise prune it.
        let has_changed_nothing =
            matches!(end.state, DeploymentState::Untouched | DeploymentState::RolledBack);
        let stays_in_project =
            self.is_rollback || end.undeploys || end.partial || has_changed_nothing;
        let labels = if stays_in_project {
            self.labels_with_project_of(&recorded)
        } else {
            self.labels.clone()
        };

        let mut next = Self {
            serial,
            labels,
            caller,
            run,
            time: end.time.clone(),
            state: end.state,
            attempted: 0,
            is_rollback: false,
            rollback_target: None,
            is_only_data_left: false,
            ..recorded
        };
        if end.supersedes() && self.request.is_some() {
            next.request.clone_from(&self.request);
        }
        next.note_adapters(end);

        if end.undeploys {
            self.undeployed(former?, next, end)
        } else if former.is_none() && end.state == DeploymentState::Untouched {
            // A record of a mistyped namespace would pass for a second deployment of this name.
            None
        } else {
            Some(self.deployed(former, next, end))
        }
    }

    /// Returns the labels of this run, and the project labels of `former` unless the run has a
    /// project of its own.
    fn labels_with_project_of(&self, former: &Self) -> BTreeMap<String, String> {
        let mut labels = former.labels.clone();
        labels.retain(|key, _| key.starts_with(PROJECT_LABEL));
        labels.extend(self.labels.clone());
        labels
    }

    fn deployed(&self, former: Option<&Self>, mut next: Self, end: &DeploymentResult) -> Self {
        next.design = self.design.clone();
        next.name = self.name.clone();
        next.instance = self.instance.clone();

        if !end.partial || next.namespace.is_empty() {
            next.namespace.clone_from(&self.namespace);
        }
        next.default_namespaces.retain(|namespace| namespace != self.default_namespace());
        next.default_namespaces.push(self.default_namespace().to_owned());
        if end.left.is_nothing && !end.partial && end.state == DeploymentState::Deployed {
            next.namespaces.clear();
        }
        next.namespaces.extend(self.namespaces.iter().cloned());

        next.is_installing =
            end.state != DeploymentState::Deployed && (next.is_installing || self.is_installing);
        if let Some(replaced) = &end.replaced
            && next.revisions.iter().all(|revision| revision.digest != replaced.digest)
        {
            revisions::add(&mut next, replaced.clone());
        }

        next.attempted = match &end.revision {
            Some(revision) => {
                revisions::add(&mut next, Revision { state: end.state, ..revision.clone() })
            }
            None if next.plan == self.plan => next.revision,
            None => 0,
        };
        if self.is_rollback && end.state != DeploymentState::Deployed {
            next.rollback_target = revisions::original_of(&next, next.attempted);
        }

        if self.is_rollback
            && end.state == DeploymentState::Deployed
            && self.labels.contains_key(REJECTS_LABEL)
        {
            revisions::reject_current(&mut next);
        }

        if former.is_none() {
            next.images = Some(RecordedImages::default());
        }
        if !matches!(end.state, DeploymentState::Untouched | DeploymentState::RolledBack) {
            next.images =
                RecordedImages::after(next.images.as_ref(), &end.workloads, end.state, end.partial);
            next.revision = next.attempted;
            next.plan = self.plan.clone();
            next.partial = end.partial;
            if !end.partial || !self.version.is_empty() {
                next.version.clone_from(&self.version);
            }
            if !end.partial || !self.fleet_name.is_empty() {
                next.fleet_name.clone_from(&self.fleet_name);
            }
            next.objects = match former {
                Some(former) if end.partial => {
                    let all = former.objects.as_ref().and_then(CompressedObjectList::unpack);
                    all.and_then(|all| CompressedObjectList::pack(all.union(&end.objects)))
                }
                _ => CompressedObjectList::pack(&end.objects),
            };
        }

        if end.revision.is_some() {
            revisions::limit(&mut next, end.history_max);
        }
        next
    }

    fn undeployed(&self, former: &Self, mut next: Self, end: &DeploymentResult) -> Option<Self> {
        let mut others = former.default_namespaces.clone();
        others.retain(|namespace| namespace != self.default_namespace());

        match end.state {
            DeploymentState::Undeployed
                if end.left.of_copies && (!others.is_empty() || former.namespace.is_empty()) =>
            {
                // The objects stay, for the runs with another default namespace.
                return Some(Self {
                    serial: next.serial,
                    default_namespaces: others,
                    ..former.clone()
                });
            }
            DeploymentState::Undeployed if end.partial => {
                let all = former.objects.as_ref().and_then(CompressedObjectList::unpack);
                next.objects =
                    all.and_then(|all| CompressedObjectList::pack(all.difference(&end.objects)));
                next.images = next.images.and_then(|images| images.without_all(&end.workloads));
                next.state = former.state;
                next.partial = true;
            }
            DeploymentState::Undeployed
                if end.left.of_its_own || !next.through_adapters.is_empty() =>
            {
                next.is_only_data_left = end.left.of_its_own && end.left.is_only_data;
                next.objects = CompressedObjectList::pack([]);
                next.images = None;
                next.drop_revisions();
            }
            DeploymentState::Undeployed => return None,
            DeploymentState::Untouched => return Some(next),
            _ => next.images = None,
        }
        Some(Self { revision: 0, plan: String::new(), ..next })
    }

    /// Takes back what a run has recorded as its success, since a later run has rolled it back and
    /// left this `state`. `before` is the record before both runs.
    pub(crate) fn taken_back(&self, before: Option<&Self>, state: DeploymentState) -> Self {
        // The run that has rolled back adds the images of the objects that it could not revert.
        let images = before.map_or(Some(RecordedImages::default()), |before| before.images.clone());
        let mut next = Self { images, ..self.clone() };
        let before = before.cloned().unwrap_or_default();
        let is_back = matches!(state, DeploymentState::Untouched | DeploymentState::RolledBack);

        for revision in
            next.revisions.iter_mut().filter(|revision| revision.state == DeploymentState::Deployed)
        {
            let earlier = before.revisions.iter().find(|earlier| earlier.number == revision.number);
            if let Some(Revision { state: DeploymentState::Deployed, is_unverified, .. }) = earlier
            {
                revision.is_unverified = *is_unverified;
            } else {
                revision.state = if is_back {
                    DeploymentState::RolledBack
                } else {
                    DeploymentState::PartlyChanged
                };
                revision.is_unverified = false;
            }
        }

        let Self { revision, plan, partial, version, objects, fleet_name, request, .. } = before;
        if is_back {
            Self { revision, plan, partial, version, objects, fleet_name, request, ..next }
        } else {
            next
        }
    }

    /// Returns the entry that hides this deployment from users who still find it in the lock
    /// namespace.
    pub(crate) fn removed(&self) -> Self {
        let Self { design, namespace, default_namespaces, .. } = self.clone();
        let serial = self.serial + 1;
        Self {
            design,
            namespace,
            default_namespaces,
            serial,
            is_shared: true,
            is_removed: true,
            ..Self::default()
        }
    }
}

/// Returns the ids that the name in a filter may stand for: the id derived from the name, and the
/// name itself.
pub(crate) fn ids_of(
    v1::DeploymentFilter { name, instance, .. }: &v1::DeploymentFilter,
) -> [String; 2] {
    [derived::id(name, ""), name.clone()]
        .map(|id| derived::instance_id(&id, instance.as_deref().unwrap_or_default()))
}

/// Writes a state as its name in the API, without the prefix. A name that only a later release
/// knows is read as unknown.
mod state_by_name {
    use serde::{Deserialize as _, Deserializer, Serializer};
    use switchyard_proto::v1::DeploymentState;

    const PREFIX: &str = "DEPLOYMENT_STATE_";

    pub(super) fn serialize<S: Serializer>(
        state: &DeploymentState,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_str(state.as_str_name().trim_start_matches(PREFIX))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<DeploymentState, D::Error> {
        Ok(DeploymentState::from_str_name(&format!("{PREFIX}{}", String::deserialize(from)?))
            .unwrap_or(DeploymentState::Unknown))
    }
}
