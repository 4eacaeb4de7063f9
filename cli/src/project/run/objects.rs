//! How the plans of a project's deployments relate: objects that two deployments hold, and the
//! CRDs, Namespaces and webhooks that one deployment provides for another. Pure.

use std::collections::{BTreeSet, HashMap, HashSet};

use serde::Deserialize;
use serde_json::Value;
use switchyard_planner::chart::Api;
use switchyard_proto::{
    references,
    v1::{self, PlanStep, plan_step::Route},
};

use crate::{client::plan::Plan, project::decide::declarations::ClusterObject, view::names::Label};

const CRD: &str = "CustomResourceDefinition";

/// What a deployment brings to its clusters that others may need.
#[derive(Default)]
pub(crate) struct Provided {
    crds: Vec<Crd>,
    /// The names of its Namespaces, and of those that it creates if they are missing, each with a
    /// cluster.
    namespaces: HashSet<(String, String)>,
    /// The names of its admission webhooks and the hosts of their Services, each with a cluster.
    webhooks: BTreeSet<(String, String)>,
    /// Whether it has a workload, which may be an operator.
    pub(crate) has_workloads: bool,
}

struct Crd {
    step_id: String,
    clusters: Vec<String>,
    spec: Spec,
    manifest: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Manifest {
    spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    group: String,
    scope: String,
    names: CrdSpecNames,
    versions: Vec<CrdSpecVersion>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CrdSpecNames {
    kind: String,
    plural: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct CrdSpecVersion {
    name: String,
    served: bool,
}

/// An object on a cluster.
#[derive(PartialEq, Eq, Hash)]
struct ClusterObjectKey {
    cluster: String,
    group: String,
    label: Label,
}

/// Which deployment holds each object.
pub(crate) struct ObjectOwners {
    by_object: HashMap<ClusterObjectKey, usize>,
    /// Group and kind of the custom resources that have no namespace.
    cluster_scoped: HashSet<(String, String)>,
}

/// An object that a second deployment holds too.
pub(crate) struct Clash {
    pub(crate) object: String,
    pub(crate) first: usize,
}

fn clusters_of(step: &PlanStep) -> &[String] {
    match &step.route {
        Some(Route::Direct(route)) => &route.clusters,
        Some(Route::Adapter(route)) => &route.clusters,
        None => &[],
    }
}

/// Returns each object of a plan on each of its clusters.
pub(crate) fn of_plan(plan: &Plan) -> Vec<ClusterObject> {
    let mut objects = Vec::new();
    for step in &plan.steps {
        let Some(object) = &step.object else { continue };
        objects.extend(clusters_of(step).iter().map(|cluster| ClusterObject {
            cluster: cluster.clone(),
            api_version: object.api_version.clone(),
            kind: object.kind.clone(),
            namespace: object.namespace.clone(),
            name: object.name.clone(),
        }));
    }
    objects
}

fn is_crd(step: &PlanStep) -> bool {
    step.object.as_ref().is_some_and(|object| object.kind == CRD)
}

fn configures_webhooks(step: &PlanStep) -> bool {
    step.object.as_ref().is_some_and(|object| object.kind.ends_with("WebhookConfiguration"))
}

/// Returns the name of each webhook of a configuration, and the host of its Service.
fn webhooks_in(manifest: &str) -> Vec<String> {
    let manifest: Value = serde_json::from_str(manifest).unwrap_or_default();
    let mut names = Vec::new();
    for webhook in manifest["webhooks"].as_array().into_iter().flatten() {
        let service = &webhook["clientConfig"]["service"];
        let service = service["name"].as_str().zip(service["namespace"].as_str());
        names.extend(webhook["name"].as_str().map(str::to_owned));
        names.extend(service.map(|(name, namespace)| format!("{name}.{namespace}.svc")));
    }
    names
}

impl Provided {
    pub(crate) fn of(plan: &Plan) -> Self {
        let mut provided = Self::default();
        let creates_namespaces =
            plan.header.options.as_ref().is_some_and(|options| options.create_namespaces);
        for step in &plan.steps {
            let Some(object) = &step.object else { continue };
            provided.has_workloads |=
                references::is_workload(references::group(&object.api_version), &object.kind);

            let namespace = match object.kind.as_str() {
                "Namespace" => &object.name,
                _ if creates_namespaces => &object.namespace,
                _ => continue,
            };
            provided.namespaces.extend(
                clusters_of(step).iter().map(|cluster| (namespace.clone(), cluster.clone())),
            );
        }

        let provides = |step: &PlanStep| is_crd(step) || configures_webhooks(step);
        if !plan.steps.iter().any(provides) {
            return provided;
        }

        for step in plan.unmasked_steps().filter(provides) {
            let has_webhooks = configures_webhooks(&step);
            let Some(Route::Direct(v1::DirectRoute { clusters, manifest })) = step.route else {
                continue;
            };
            if has_webhooks {
                for webhook in webhooks_in(&manifest) {
                    let on_clusters = clusters.iter().map(|name| (webhook.clone(), name.clone()));
                    provided.webhooks.extend(on_clusters);
                }
                continue;
            }

            let Manifest { spec } = serde_json::from_str(&manifest).unwrap_or_default();
            provided.crds.push(Crd { step_id: step.id, clusters, spec, manifest });
        }
        provided
    }

    /// Returns the APIs of its CRDs on a cluster.
    pub(crate) fn apis(&self, cluster: &str) -> BTreeSet<Api> {
        let mut apis = BTreeSet::new();
        for Crd { spec, .. } in self.crds_on(cluster) {
            apis.extend(spec.versions.iter().filter(|version| version.served).map(|version| Api {
                api_version: format!("{}/{}", spec.group, version.name),
                kind: spec.names.kind.clone(),
            }));
        }
        apis
    }

    pub(crate) fn has_webhooks(&self) -> bool {
        !self.webhooks.is_empty()
    }

    pub(crate) fn webhooks_on(&self, cluster: &str) -> impl Iterator<Item = String> {
        let here = self.webhooks.iter().filter(move |(_, on)| on == cluster);
        here.map(|(webhook, _)| webhook.clone())
    }

    /// Reports whether it has a CRD for an object of a plan.
    pub(crate) fn defines_a_kind_of(&self, plan: &Plan) -> bool {
        self.crds.iter().any(|crd| crd.is_used_by(plan))
    }

    /// Adds the provided CRDs and Namespaces that `plan` uses on a cluster to that cluster's
    /// source. `deployment` is the name of the providing deployment, and `changes` reports whether
    /// its step with a given id would write. An unchanged CRD is left out, since it would only hide
    /// what the cluster itself says of an object.
    pub(crate) fn add_to(
        &self,
        source: &mut v1::PlanSource,
        plan: &Plan,
        cluster: &str,
        deployment: &str,
        changes: impl Fn(&str) -> bool,
    ) {
        for crd in self.crds_on(cluster).filter(|crd| crd.is_used_by(plan) && changes(&crd.step_id))
        {
            source.provided_crds.push(v1::ProvidedCrd {
                group: crd.spec.group.clone(),
                kind: crd.spec.names.kind.clone(),
                manifest: crd.manifest.clone(),
                deployment: deployment.to_owned(),
            });
        }

        let used: BTreeSet<_> =
            plan.steps.iter().filter_map(|step| Some(&step.object.as_ref()?.namespace)).collect();
        let provided = used
            .into_iter()
            .filter(|&name| self.namespaces.contains(&(name.clone(), cluster.to_owned())));
        source.provided_namespaces.extend(provided.cloned());
    }

    fn crds_on(&self, cluster: &str) -> impl Iterator<Item = &Crd> {
        self.crds.iter().filter(move |crd| crd.clusters.iter().any(|name| name == cluster))
    }
}

impl Crd {
    fn is_used_by(&self, plan: &Plan) -> bool {
        let mut objects = plan.steps.iter().filter_map(|step| step.object.as_ref());
        objects.any(|object| {
            object.kind == self.spec.names.kind
                && references::group(&object.api_version) == self.spec.group
        })
    }
}

impl ObjectOwners {
    /// A plan gives every custom resource a namespace, so the scope of its kind is taken from the
    /// CRDs that are `provided`.
    pub(crate) fn new(provided: &[Provided]) -> Self {
        let specs = provided
            .iter()
            .flat_map(|provided| &provided.crds)
            .map(|crd| &crd.spec)
            .filter(|spec| spec.scope == "Cluster");
        let cluster_scoped =
            specs.map(|spec| (spec.group.clone(), spec.names.kind.clone())).collect();
        Self { by_object: HashMap::new(), cluster_scoped }
    }

    /// Records the objects of the deployment at a position, and returns the objects that an earlier
    /// deployment already holds.
    pub(crate) fn add(&mut self, position: usize, plan: &Plan) -> Vec<Clash> {
        let mut clashes = Vec::new();
        for step in &plan.steps {
            let Some(object) = step.object.as_ref().filter(|object| !object.name.is_empty()) else {
                continue;
            };
            let mut clash = None;
            for cluster in clusters_of(step) {
                let key = self.key(cluster, &object.api_version, Label::of_step(step));
                let object = key.label.text();
                let first = *self.by_object.entry(key).or_insert(position);
                if first != position {
                    clash = Some(Clash { object, first });
                }
            }
            clashes.extend(clash);
        }
        clashes
    }

    fn key(&self, cluster: &str, api_version: &str, mut label: Label) -> ClusterObjectKey {
        let group = references::group(api_version).to_owned();
        if self.cluster_scoped.contains(&(group.clone(), label.kind.clone())) {
            label.namespace.clear();
        }
        ClusterObjectKey { cluster: cluster.to_owned(), group, label }
    }
}
