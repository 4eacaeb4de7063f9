//! The plan as the executor uses it: verified, with names resolved to positions.

pub(crate) mod data;
mod hook;
pub(crate) mod kind;
mod links;
mod of_cluster;
mod order;
mod outcome;
pub(crate) mod quantity;
pub(crate) mod relations;
pub(crate) mod removal;
mod source;
mod step;
mod target;
mod waiting;
pub(crate) mod webhooks;

use std::{
    collections::{BTreeMap, HashSet},
    ops::Add,
    time::Duration,
};

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;
use switchyard_proto::{DEFAULT_STEP_TIMEOUT, references, v1};

use self::relations::{Name, Relations};
pub(crate) use self::{
    of_cluster::DeployedVersion,
    order::Node,
    outcome::{PredecessorState, RetryPolicy, UnitOutcome},
    source::Sources,
    step::{Hook, Step, Variants, Work},
    target::{
        AdapterIx, ClusterIx, Clusters, MAX_TARGETS, PerAdapter, StepIx, Steps, Target, Targets,
    },
};
use crate::mask::OfDesign;

/// A verified plan.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) id: String,
    pub(crate) operation: v1::Operation,
    pub(crate) dry_run: bool,
    /// Whether the run only compares the plan with the clusters. Then it is a dry run too.
    pub(crate) compares: bool,
    /// Whether components of the design were left out.
    pub(crate) partial: bool,
    pub(crate) design: v1::DesignRef,
    /// Name of the instance; empty if the request named none.
    pub(crate) instance: String,
    /// For a plan that has only a name: the namespace in which the clusters record its deployment.
    pub(crate) recorded_namespace: Option<String>,
    /// Whether the design's id comes from the response that wraps the design. Earlier releases
    /// derived the id from the design's name instead.
    pub(crate) has_outer_id: bool,
    /// Names of the clusters.
    pub(crate) clusters: Clusters<String>,
    /// Whether each cluster has a design of its own, which lacks the steps that do not act on it.
    pub(crate) clusters_differ: bool,
    pub(crate) versions: Clusters<DeployedVersion>,
    pub(crate) sources: Sources,
    /// Whether a step names a chart of the registry, also if the run installs none.
    pub(crate) names_charts: bool,
    /// Addresses of the adapters.
    pub(crate) adapters: PerAdapter<String>,
    pub(crate) address_origin: AddressOrigin,
    /// The request's options with their defaults. `take_over_managers` includes Helm's field
    /// managers if the run takes over a release or its objects.
    pub(crate) options: v1::RunOptions,
    /// The parsed form of `options.delete_data` and `options.delete_data_of`.
    pub(crate) data_permission: data::DataPermission,
    /// Whether the request allows the run to adopt the objects of any Helm release.
    pub(crate) adopts_from_helm: bool,
    pub(crate) steps: Steps<Step>,
    /// The steps that must be ready before others start, even in a run that does not wait for all.
    pub(crate) prerequisites: HashSet<StepIx>,
    /// Trace context of the Plan call; empty if the call was not traced.
    pub(crate) traceparent: String,
}

/// The request that chose the addresses of a plan's adapters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressOrigin {
    /// The request that also supplies the credentials.
    ThisRequest,
    /// A request whose plan was read from a revision or from the store.
    EarlierRequest,
}

/// Mode of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunMode {
    /// Steps that depend on an unsuccessful one are withheld.
    Execute,
    /// Nothing is withheld, so that steps after a failing one are checked too.
    DryRun,
}

/// Tokens for the state in which objects must be when a run starts, by step and cluster.
pub(crate) type ExpectedTokens = BTreeMap<(StepIx, ClusterIx), String>;

/// A component that an adapter carries out.
#[derive(Clone, Debug)]
pub(crate) struct AdapterWork {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) protocol: v1::AdapterProtocol,
    /// The component in the design's own shape, as JSON.
    pub(crate) declaration: String,
    /// Clusters that the adapter acts on.
    pub(crate) clusters: Vec<ClusterIx>,
    pub(crate) address: AdapterIx,
    /// The Kubernetes object that the component describes, if any. The executor can read it, and
    /// send it in a dry run.
    pub(crate) object: Option<DirectObject>,
}

/// An object that the executor applies itself.
#[derive(Clone, Debug)]
pub(crate) struct DirectObject {
    /// In ascending order, without repeats.
    pub(crate) clusters: Vec<ClusterIx>,
    /// The object as JSON, byte for byte as in the plan unless it has placeholders for a
    /// controller.
    pub(crate) manifest: Bytes,
    pub(crate) head: ManifestHead,
    /// The object's position among the variants of its step.
    pub(crate) variant: u16,
    /// Ids of the components that this variant declares to depend on. Set only if the step also has
    /// the dependencies of variants on other clusters.
    pub(crate) own_dependencies: Option<Box<[String]>>,
    /// Step that defines the kind, if it is part of the design.
    pub(crate) kind_by: Option<StepIx>,
    /// Step that creates the namespace, if it is part of the design.
    pub(crate) namespace_by: Option<StepIx>,
    /// Objects of the design that this one uses.
    pub(crate) refers_to: Vec<Reference>,
    /// Whether the object is a Pod or has a pod template. Only set if `refers_to` could have
    /// entries.
    pub(crate) has_pods: bool,
}

/// Reference to an object by name, with the step that creates it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reference {
    pub(crate) by: StepIx,
    /// Whether pods start without the object.
    is_optional: bool,
}

/// Identifying fields of an object.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ManifestHead {
    pub(crate) api_version: String,
    pub(crate) kind: String,
    pub(crate) metadata: ManifestMetadata,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct ManifestMetadata {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) namespace: Option<String>,
}

/// The part of a CustomResourceDefinition that names the kind it defines.
#[derive(Deserialize)]
struct CrdManifest {
    spec: CrdManifestSpec,
}

#[derive(Deserialize)]
struct CrdManifestSpec {
    group: String,
    names: CrdManifestNames,
}

#[derive(Deserialize)]
struct CrdManifestNames {
    kind: String,
}

impl ManifestHead {
    pub(crate) fn group(&self) -> &str {
        kind::group(&self.api_version)
    }

    /// Returns the namespace in the manifest, or an empty string if there is none.
    pub(crate) fn declared_namespace(&self) -> &str {
        self.metadata.namespace.as_deref().unwrap_or_default()
    }

    pub(crate) fn is_crd(&self) -> bool {
        kind::is_crd(&self.api_version, &self.kind)
    }

    pub(crate) fn is_secret(&self) -> bool {
        kind::is_secret(&self.api_version, &self.kind)
    }

    pub(crate) fn is_namespace(&self) -> bool {
        kind::is_namespace(&self.api_version, &self.kind)
    }
}

impl DirectObject {
    /// Returns an object that is not linked to other steps yet.
    pub(crate) fn new(clusters: Vec<ClusterIx>, manifest: Bytes, head: ManifestHead) -> Self {
        Self {
            clusters,
            manifest,
            head,
            variant: 0,
            own_dependencies: None,
            kind_by: None,
            namespace_by: None,
            refers_to: Vec::new(),
            has_pods: false,
        }
    }

    /// Returns the manifest if it can have [`Relations`]. Most Secrets, roles and custom resources
    /// have none and can be large, so they are searched before they are parsed.
    fn with_relations(&self) -> Option<Value> {
        let group = self.head.group();
        let kind = self.head.kind.as_str();
        let signs: &[&str] = match references::Kind::of(group, kind) {
            Some(references::Kind::Secret) => &[references::TOKEN_ACCOUNT],
            Some(references::Kind::ClusterRole) => &["aggregationRule"],
            _ if relations::names_secrets(group, kind) => &[""],
            _ if references::is_custom(group) => {
                &["\"containers\"", "\"volumes\"", "\"claimName\""]
            }
            _ if references::may_use(group, kind) => &[""],
            _ => return None,
        };

        let text = str::from_utf8(&self.manifest)
            .ok()
            .filter(|text| signs.iter().any(|sign| text.contains(sign)));
        serde_json::from_str(text?).ok()
    }

    /// Returns the group and kind that the object defines.
    fn defines(&self) -> Option<(String, String)> {
        if !self.head.is_crd() {
            return None;
        }
        let crd: CrdManifest = serde_json::from_slice(&self.manifest).ok()?;
        Some((crd.spec.group, crd.spec.names.kind))
    }
}

/// Default timeout of a step through an adapter, which may install a whole service mesh.
const THROUGH_ADAPTER: Duration = Duration::from_secs(600);
/// The longest wait for a workload that keeps making progress, if the plan sets no timeout.
/// Kubernetes gives a Deployment as long to make progress.
const WHILE_IT_PROGRESSES: Duration = Duration::from_secs(600);
/// Default time for a hook, as in Helm.
const OF_HOOK: Duration = Duration::from_secs(300);

/// More time for a workload that makes progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extension;

impl Extension {
    /// Returns the deadline of a wait that would have ended at `deadline`, and has last seen
    /// progress at `progress`.
    pub(crate) fn of<T: Ord + Copy + Add<Duration, Output = T>>(
        self,
        deadline: T,
        progress: T,
    ) -> T {
        (progress + DEFAULT_STEP_TIMEOUT)
            .clamp(deadline, deadline + WHILE_IT_PROGRESSES.saturating_sub(DEFAULT_STEP_TIMEOUT))
    }
}

impl Plan {
    /// Returns the targets of a step. A dry run calls no adapter and asks the clusters instead.
    pub(crate) fn targets(&self, step: &Step) -> Vec<Target> {
        match self.adapter_target(step) {
            Some(adapter) => vec![adapter],
            None => step.clusters().iter().copied().map(Target::Cluster).collect(),
        }
    }

    /// Returns the number of target results in a run that attempts every step. The step of an
    /// adapter has a result for the adapter, and a result for each cluster.
    pub(crate) fn result_count(&self) -> usize {
        let of_adapters = self.steps.iter().filter_map(|step| self.adapter_target(step)).count();
        of_adapters + self.steps.iter().map(|step| step.clusters().len()).sum::<usize>()
    }

    pub(crate) fn undeploys(&self) -> bool {
        self.operation == v1::Operation::Undeploy
    }

    /// Returns the adapter that carries out a step, if any. A dry run calls no adapter.
    pub(crate) fn adapter_target(&self, step: &Step) -> Option<Target> {
        let adapter = step.first().adapter()?;
        (self.mode() == RunMode::Execute).then_some(Target::Adapter(adapter.address))
    }

    /// Returns the units of a step, one for each target.
    pub(crate) fn units(&self, step: StepIx) -> impl Iterator<Item = (StepIx, Target)> {
        self.targets(&self.steps[step]).into_iter().map(move |target| (step, target))
    }

    /// Reports whether the plan undeploys whatever the clusters have of its design.
    pub(crate) fn removes_by_name(&self) -> bool {
        self.undeploys() && self.steps.is_empty() && !self.partial
    }

    pub(crate) fn deploys(&self) -> bool {
        self.operation == v1::Operation::Deploy
    }

    pub(crate) fn tests(&self) -> bool {
        self.operation == v1::Operation::Test
    }

    pub(crate) fn prunes(&self) -> bool {
        self.options.prune() == v1::Prune::Delete
    }

    pub(crate) fn continues_without_client(&self) -> bool {
        self.options.on_disconnect() == v1::OnDisconnect::Continue
    }

    /// Returns `None` if each step has the default timeout of its path.
    pub(crate) fn step_timeout(&self) -> Option<Duration> {
        self.options.step_timeout.and_then(|timeout| timeout.try_into().ok())
    }

    /// Returns the namespace that an object is in if its kind is namespaced.
    pub(crate) fn namespace_of<'a>(&'a self, object: &'a DirectObject) -> &'a str {
        object.head.metadata.namespace.as_deref().unwrap_or(&self.options.default_namespace)
    }

    pub(crate) fn relations(&self, object: &DirectObject) -> Relations {
        let Some(manifest) = object.with_relations() else { return Relations::default() };
        let ManifestHead { api_version, kind, .. } = &object.head;
        Relations::of(api_version, kind, self.namespace_of(object), &manifest)
    }

    /// Returns the name by which other objects refer to this one, if they can.
    pub(crate) fn name_of(&self, object: &DirectObject) -> Option<Name> {
        Name::of(
            &object.head.api_version,
            &object.head.kind,
            self.namespace_of(object),
            &object.head.metadata.name,
        )
    }

    pub(crate) fn to_remove<'a>(&'a self, object: &'a DirectObject) -> removal::RemovalTarget<'a> {
        let ManifestHead { api_version, kind, metadata } = &object.head;
        removal::RemovalTarget {
            api_version,
            kind,
            namespace: self.namespace_of(object),
            name: &metadata.name,
        }
    }

    pub(crate) fn mode(&self) -> RunMode {
        if self.dry_run { RunMode::DryRun } else { RunMode::Execute }
    }

    /// Returns the clusters that a unit acts on: its own, or those of its adapter.
    pub(crate) fn clusters_of<'a>(&'a self, step: StepIx, target: &'a Target) -> &'a [ClusterIx] {
        match target {
            Target::Cluster(cluster) => std::slice::from_ref(cluster),
            Target::Adapter(_) => self.steps[step].clusters(),
        }
    }

    /// Reports whether the step's chart is installed before the step.
    /// When undeploying, charts come after the last step that needs them.
    pub(crate) fn is_prepared(&self, step: &Step) -> bool {
        !self.undeploys() && step.chart.is_some()
    }

    /// Reports whether the run stops once a component has failed. Undeploys cannot be rolled
    /// back, so that option has no effect on them.
    pub(crate) fn stops_on_failure(&self) -> bool {
        self.mode() == RunMode::Execute
            && (self.options.on_failure() == v1::OnFailure::Stop || self.rolls_back())
    }

    /// Reports whether the run reverts what it has changed once a component has failed.
    pub(crate) fn rolls_back(&self) -> bool {
        self.deploys()
            && self.mode() == RunMode::Execute
            && self.options.on_failure() == v1::OnFailure::RollBack
    }

    /// Reports whether the run is rolled back if it is stopped in this way before it has reached
    /// its goal. A cluster whose lock is lost has failed.
    pub(crate) fn rolls_back_after(&self, stop: v1::CancelledBy) -> bool {
        let is_failure = matches!(stop, v1::CancelledBy::Failure | v1::CancelledBy::LockLost);
        self.rolls_back() && (is_failure || self.options.roll_back_on_cancel)
    }

    /// Returns the work of all variants of all steps.
    pub(crate) fn works(&self) -> impl Iterator<Item = &Work> {
        self.steps.iter().flat_map(Step::works)
    }

    /// Returns the objects of all clusters, without hooks.
    pub(crate) fn objects(&self) -> impl Iterator<Item = &DirectObject> {
        self.works().filter_map(Work::object)
    }

    /// Returns the secret values of all clusters.
    pub(crate) fn secrets(&self) -> OfDesign {
        let objects = || self.works().filter_map(Work::object_or_hook);
        let secrets = objects().filter(|object| object.head.is_secret());
        let names =
            objects().flat_map(|object| [&object.head.metadata.name, self.namespace_of(object)]);

        OfDesign::new(
            secrets.map(|object| object.manifest.clone()).collect(),
            names.chain(self.clusters.iter().map(String::as_str)),
            self.sources.all(),
        )
    }

    /// Reports whether a real run stores the plan as a revision.
    pub(crate) fn is_revision(&self) -> bool {
        self.options.history_max > 0 && self.deploys() && !self.partial
    }

    /// Returns a Secret that a cluster gets outside the default namespace. Whoever may read Secrets
    /// in the default namespace must not find it in a revision.
    pub(crate) fn secret_elsewhere(&self, at: ClusterIx) -> Option<&DirectObject> {
        let mut objects = self.steps.iter().filter_map(|step| step.work_on(at)?.object_or_hook());
        objects.find(|object| {
            object.head.is_secret() && self.namespace_of(object) != self.options.default_namespace
        })
    }

    /// Returns how long a step may take on one cluster.
    pub(crate) fn time_on_cluster(&self) -> Duration {
        self.step_timeout().unwrap_or(DEFAULT_STEP_TIMEOUT)
    }

    /// Returns the extension for workloads that make progress; `None` if the user has set a
    /// timeout, which is never extended.
    pub(crate) fn extension(&self) -> Option<Extension> {
        self.step_timeout().is_none().then_some(Extension)
    }

    /// Returns how long a hook may take on one cluster.
    pub(crate) fn time_of_hook(&self) -> Duration {
        self.step_timeout().unwrap_or(OF_HOOK)
    }

    /// Returns how long one variant of a step may take through an adapter.
    pub(crate) fn time_of_call(&self) -> Duration {
        self.step_timeout().unwrap_or(THROUGH_ADAPTER)
    }

    /// Returns how long the step with the most variants may take through an adapter. The adapter is
    /// called for one variant after the other.
    pub(crate) fn time_through_adapter(&self) -> Duration {
        let of_adapters = self.steps.iter().filter(|step| step.first().adapter().is_some());
        let most_calls = of_adapters.map(|step| step.works().len()).max().unwrap_or(1);
        self.time_of_call().saturating_mul(u32::try_from(most_calls).unwrap_or(u32::MAX))
    }

    /// Returns apiVersion and kind of the plan's objects on a cluster, including those that
    /// adapters write.
    pub(crate) fn kinds_on(&self, cluster: ClusterIx) -> impl Iterator<Item = (&str, &str)> {
        let of_release = self.sources.release_objects_on(cluster).iter();
        self.objects_on(cluster)
            .map(|object| (object.head.api_version.as_str(), object.head.kind.as_str()))
            .chain(of_release.map(|object| (object.api_version.as_str(), object.kind.as_str())))
    }

    /// Returns apiVersion and kind of the objects that the executor writes to a cluster itself,
    /// without kinds that come with the design.
    pub(crate) fn served_kinds_on(&self, cluster: ClusterIx) -> impl Iterator<Item = (&str, &str)> {
        let direct = self.steps.iter().filter_map(move |step| match step.work_on(cluster)? {
            Work::Direct(direct) if direct.kind_by.is_none() => Some(direct),
            Work::Direct(_) | Work::Adapter(_) | Work::Hook(_) => None,
        });
        direct.map(|direct| (direct.head.api_version.as_str(), direct.head.kind.as_str()))
    }

    /// Returns the key that identifies the design.
    pub(crate) fn design_key(&self) -> &str {
        design_key(&self.design, &self.id)
    }

    /// Describes a target for messages.
    pub(crate) fn describe(&self, target: Target) -> String {
        match target {
            Target::Cluster(cluster) => format!("cluster {}", self.clusters[cluster]),
            Target::Adapter(adapter) => format!("the adapter at {}", self.adapters[adapter]),
        }
    }
}

/// Returns the key that identifies a design: its id, or else its name or the plan's id, since
/// drafts may have no id.
pub(crate) fn design_key<'a>(design: &'a v1::DesignRef, plan_id: &'a str) -> &'a str {
    [&design.id, &design.name]
        .into_iter()
        .find(|key| !key.is_empty())
        .map_or(plan_id, String::as_str)
}
