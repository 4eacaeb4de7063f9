//! Links the objects of a plan to the steps that create their kind, their namespace, and what else
//! they use.

use std::collections::{BTreeMap, HashMap};

use itertools::Itertools as _;
use switchyard_proto::references;

use super::{
    DirectObject, Plan, Reference, Variants, Work,
    relations::Name,
    target::{ClusterIx, StepIx},
};

/// A step whose object others may need, and the clusters that get the object.
struct ProviderStep {
    step: StepIx,
    clusters: Vec<ClusterIx>,
}

/// What the steps of a plan provide. Of two providers on one cluster, the later counts.
#[derive(Default)]
struct Providers {
    /// By group and kind.
    kinds: HashMap<(String, String), Vec<ProviderStep>>,
    namespaces: HashMap<String, Vec<ProviderStep>>,
    /// Empty in an undeploy, which reverses the order, and judges its deletions by the objects in
    /// the clusters.
    by_name: HashMap<Name, StepIx>,
}

/// The steps that create the kind and the namespace of an object.
type Containers = (Option<StepIx>, Option<StepIx>);

impl Plan {
    pub(crate) fn link_references(&mut self) {
        let providers = Providers::of(self);
        let default_namespace = &self.options.default_namespace;
        for step in &mut self.steps {
            let mut linked = Vec::with_capacity(step.works().len());
            for work in std::mem::take(&mut step.variants).into_works() {
                providers.link(work, default_namespace, &mut linked);
            }
            step.variants = Variants::new(linked);
        }
    }
}

impl Providers {
    fn of(plan: &Plan) -> Self {
        let mut providers = Self::default();
        let hooks = plan.steps.iter_enumerated().filter(|(_, step)| step.is_hook());
        let others = plan.steps.iter_enumerated().filter(|(_, step)| !step.is_hook());
        for (ix, step) in hooks.chain(others) {
            for object in step.works().iter().filter_map(Work::object_or_hook) {
                let of_object = match object.defines() {
                    Some(kind) => Some(providers.kinds.entry(kind).or_default()),
                    None if object.head.is_namespace() => Some(
                        providers.namespaces.entry(object.head.metadata.name.clone()).or_default(),
                    ),
                    None => None,
                };
                if let Some(provider_steps) = of_object {
                    ProviderStep::add(provider_steps, ix, object);
                }
                if !step.is_hook() && !plan.undeploys() {
                    providers.by_name.extend(plan.name_of(object).map(|name| (name, ix)));
                }
            }
        }

        for provider in
            providers.kinds.values_mut().chain(providers.namespaces.values_mut()).flatten()
        {
            provider.clusters.sort_unstable();
        }
        providers
    }

    /// Adds a work to `linked`. The work is split if its kind or its namespace comes with the
    /// design on only some of its clusters.
    fn link(&self, mut work: Work, default_namespace: &str, linked: &mut Vec<Work>) {
        let is_hook = work.hook().is_some();
        let is_of_adapter = work.adapter().is_some();
        let Some(object) = work.object_mut() else { return linked.push(work) };

        let namespace =
            object.head.metadata.namespace.as_deref().unwrap_or(default_namespace).to_owned();
        if !is_hook {
            self.link_by_name(object, &namespace);
        }

        let groups = self.containers(object, &namespace);
        // An adapter is called for all these clusters at once, so only what holds on all of them
        // counts.
        if groups.len() <= 1 || is_of_adapter {
            object.kind_by = common_provider(groups.keys().map(|(kind_by, _)| *kind_by));
            object.namespace_by =
                common_provider(groups.keys().map(|(_, namespace_by)| *namespace_by));
            return linked.push(work);
        }

        for ((kind_by, namespace_by), clusters) in groups {
            let mut part = work.clone();
            if let Some(object) = part.object_mut() {
                object.clusters = clusters;
                object.kind_by = kind_by;
                object.namespace_by = namespace_by;
            }
            linked.push(part);
        }
    }

    fn link_by_name(&self, object: &mut DirectObject, namespace: &str) {
        if self.by_name.is_empty() && self.kinds.is_empty() {
            return;
        }

        let Some(manifest) = object.with_relations() else { return };
        let uses = references::of(object.head.group(), &object.head.kind, |key| manifest.get(key));
        let refers_to = uses.references.iter().filter_map(|used| {
            let by = *self.by_name.get(&Name::new(used.kind, namespace, used.name))?;
            Some(Reference { by, is_optional: used.is_optional })
        });
        object.refers_to = refers_to.collect();
        object.has_pods = uses.has_pods;
    }

    /// Groups the clusters of an object by the steps that provide its kind and its namespace there.
    /// The result is empty if no step provides either on any cluster.
    fn containers(
        &self,
        object: &DirectObject,
        namespace: &str,
    ) -> BTreeMap<Containers, Vec<ClusterIx>> {
        let of_kind = self.kinds.get(&(object.head.group().to_owned(), object.head.kind.clone()));
        let of_namespace = self.namespaces.get(namespace);

        let mut groups = BTreeMap::<_, Vec<_>>::new();
        if of_kind.is_some() || of_namespace.is_some() {
            for &at in &object.clusters {
                groups
                    .entry((ProviderStep::on(of_kind, at), ProviderStep::on(of_namespace, at)))
                    .or_default()
                    .push(at);
            }
        }
        groups
    }
}

/// Returns the provider that all groups of clusters have; `None` if they differ.
fn common_provider(mut providers: impl Iterator<Item = Option<StepIx>>) -> Option<StepIx> {
    providers.all_equal_value().ok().flatten()
}

impl ProviderStep {
    /// Adds a provider. The variants of a step become one provider, so that a search does not go
    /// through them all.
    fn add(providers: &mut Vec<Self>, step: StepIx, object: &DirectObject) {
        match providers.last_mut() {
            Some(last) if last.step == step => last.clusters.extend(&object.clusters),
            _ => providers.push(Self { step, clusters: object.clusters.clone() }),
        }
    }

    fn on(providers: Option<&Vec<Self>>, at: ClusterIx) -> Option<StepIx> {
        providers?
            .iter()
            .rfind(|provider| provider.clusters.binary_search(&at).is_ok())
            .map(|provider| provider.step)
    }
}
