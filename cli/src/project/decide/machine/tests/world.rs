//! Project files, and clusters with an executor that does whatever it is told.

use std::collections::{BTreeMap, BTreeSet};

use switchyard_proto::v1::{self, DeploymentState, ListDeploymentsResponse};

use crate::project::decide::{declarations::ClusterObject, records::Records};

pub(super) const CLUSTERS: [&str; 2] = ["east", "west"];
pub(super) const ENVIRONMENTS: [&str; 2] = ["staging", "prod"];
pub(super) const PROJECTS: [&str; 2] = ["shop", "other"];

/// SplitMix64.
pub(super) struct Dice(u64);

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) layout: Layout,
    pub(super) environments: Vec<&'static str>,
    pub(super) clusters: Vec<String>,
    pub(super) objects: BTreeSet<String>,
    pub(super) version: usize,
    /// Whether it needs the entry before it, and waits until that is ready.
    pub(super) need: Option<bool>,
}

/// How a deployment differs between environments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Same,
    OtherContent,
    /// Its objects name a namespace of the environment, as those of an overlay do.
    OtherObjects,
    NamespaceOfEnvironment,
    NamespaceOfPreview,
}

/// A project in an environment, with the number of a preview.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tenant {
    pub(super) project: usize,
    pub(super) environment: &'static str,
    pub(super) preview: &'static str,
}

/// Cluster, name and namespace of a deployment.
pub(super) type Place = (String, String, String);

#[derive(Clone, Debug, PartialEq)]
pub(super) struct LiveObject {
    pub(super) owner: Place,
    pub(super) content: String,
}

#[derive(Clone, Default)]
pub(super) struct Record {
    pub(super) stored: v1::Deployment,
    pub(super) objects: BTreeSet<ClusterObject>,
    pub(super) is_dead: bool,
    /// Who has deployed it and not left. The machine never sees this.
    pub(super) tenants: BTreeSet<Tenant>,
    /// Whether it is one for all previews.
    pub(super) is_common: bool,
}

/// What a run has replaced.
#[derive(Clone, Default)]
pub(super) struct Undo {
    pub(super) objects: Vec<(ClusterObject, Option<LiveObject>)>,
    pub(super) records: Vec<(Place, Option<Record>)>,
}

#[derive(Clone, Default)]
pub(super) struct World {
    pub(super) files: [Vec<Entry>; 2],
    pub(super) objects: BTreeMap<ClusterObject, LiveObject>,
    pub(super) records: BTreeMap<Place, Record>,
    pub(super) undos: BTreeMap<String, Undo>,
    pub(super) clock: i64,
    /// When a file was last edited.
    pub(super) edited: i64,
    pub(super) was_killed: bool,
}

impl Dice {
    pub(super) fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    pub(super) fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Returns both, or one of them.
    fn some_of<T: Copy>(&mut self, both: [T; 2]) -> Vec<T> {
        if self.chance(70) { both.into() } else { vec![self.pick(&both)] }
    }
}

impl Entry {
    fn draw(name: String, dice: &mut Dice) -> Self {
        use Layout::*;
        Self {
            objects: (0..2).map(|number| format!("{name}-{number}")).collect(),
            name,
            layout: dice.pick(&[
                Same,
                Same,
                Same,
                OtherContent,
                OtherObjects,
                NamespaceOfEnvironment,
                NamespaceOfPreview,
            ]),
            environments: dice.some_of(ENVIRONMENTS),
            clusters: dice.some_of(CLUSTERS).into_iter().map(String::from).collect(),
            version: 0,
            need: if dice.chance(60) { Some(dice.chance(70)) } else { None },
        }
    }

    pub(super) fn namespace(&self, tenant: Tenant) -> String {
        match self.layout {
            Layout::NamespaceOfEnvironment => tenant.environment.into(),
            Layout::NamespaceOfPreview => format!("{}-{}", tenant.environment, tenant.preview),
            Layout::Same | Layout::OtherContent | Layout::OtherObjects => "common".into(),
        }
    }

    pub(super) fn content(&self, tenant: Tenant) -> String {
        let differs = matches!(self.layout, Layout::OtherContent | Layout::OtherObjects);
        format!("{}{}", self.version, if differs { tenant.environment } else { "" })
    }

    fn namespace_of_objects(&self, tenant: Tenant) -> String {
        let is_overlay = self.layout == Layout::OtherObjects;
        if is_overlay { tenant.environment.into() } else { self.namespace(tenant) }
    }

    pub(super) fn declares(&self, tenant: Tenant, object: &ClusterObject) -> bool {
        self.objects.contains(&object.name)
            && self.clusters.contains(&object.cluster)
            && self.namespace_of_objects(tenant) == object.namespace
    }

    pub(super) fn objects(&self, tenant: Tenant) -> BTreeSet<ClusterObject> {
        let namespace = self.namespace_of_objects(tenant);
        let mut objects = BTreeSet::new();
        for cluster in &self.clusters {
            objects.extend(self.objects.iter().map(|name| ClusterObject {
                cluster: cluster.clone(),
                api_version: String::new(),
                kind: String::new(),
                namespace: namespace.clone(),
                name: name.clone(),
            }));
        }
        objects
    }
}

impl World {
    pub(super) fn draw(dice: &mut Dice) -> Self {
        let files = [3, 1].map(|count| {
            (0..count).map(|number| Entry::draw(format!("d{number}"), dice)).collect()
        });
        Self { files, ..Self::default() }
    }

    pub(super) fn edit(&mut self, dice: &mut Dice) {
        self.clock += 1;
        self.edited = self.clock;
        let fresh = format!("n{}", self.clock);
        let file = &mut self.files[0];
        let one = dice.below(file.len());
        let other = dice.below(file.len());

        match dice.below(9) {
            0 | 1 => {
                let moved = file[one].objects.pop_first();
                file[other].objects.extend(moved);
            }
            2 => file[one].objects = [fresh].into(),
            3 => file[one].name = fresh,
            4 if file.len() > 1 => drop(file.remove(one)),
            5 if file.len() < 4 => file.push(Entry::draw(fresh, dice)),
            6 => {
                let Entry { layout, environments, clusters, .. } = Entry::draw(fresh, dice);
                file[one] = Entry { layout, environments, clusters, ..file[one].clone() };
            }
            _ => file.iter_mut().for_each(|entry| entry.version += 1),
        }
    }

    pub(super) fn entries(&self, tenant: Tenant) -> impl Iterator<Item = &Entry> {
        let file = self.files[tenant.project].iter();
        file.filter(move |entry| entry.environments.contains(&tenant.environment))
    }

    /// Returns the entry that a tenant has for a place.
    pub(super) fn entry_at(
        &self,
        tenant: Tenant,
        (cluster, name, namespace): &Place,
    ) -> Option<&Entry> {
        self.entries(tenant).find(|entry| {
            entry.name == *name
                && entry.namespace(tenant) == *namespace
                && entry.clusters.contains(cluster)
        })
    }

    /// Returns the objects that a deployment has and its last run had not, or all that it has.
    pub(super) fn held_by(&self, place: &Place, only_left_overs: bool) -> Vec<ClusterObject> {
        let planned = self.records.get(place).map(|record| &record.objects);
        let held = self.objects.iter().filter(|(_, live)| live.owner == *place);
        held.map(|(object, _)| object.clone())
            .filter(|object| {
                !(only_left_overs && planned.is_some_and(|planned| planned.contains(object)))
            })
            .collect()
    }

    pub(super) fn contents(&self) -> Vec<(&ClusterObject, &str)> {
        self.objects.iter().map(|(object, live)| (object, &*live.content)).collect()
    }

    pub(super) fn listed(&self) -> Records {
        let mut records = Records::default();
        let responses =
            self.records.iter().map(|((cluster, ..), record)| ListDeploymentsResponse {
                cluster: cluster.clone(),
                deployment: Some(record.stored.clone()),
                ..ListDeploymentsResponse::default()
            });
        records.add(responses.collect());
        records
    }

    /// Records the end of a run.
    pub(super) fn record(
        &mut self,
        place: &Place,
        run_id: &str,
        labels: &BTreeMap<String, String>,
        state: DeploymentState,
    ) -> &mut Record {
        self.clock += 1;
        let (_, name, namespace) = place;
        let record = self.records.entry(place.clone()).or_default();
        record.stored = v1::Deployment {
            design_id: name.clone(),
            name: name.clone(),
            namespace: namespace.clone(),
            default_namespace: namespace.clone(),
            labels: labels.clone().into_iter().collect(),
            time: Some(prost_types::Timestamp { seconds: self.clock, nanos: 0 }),
            run_id: run_id.into(),
            state: state.into(),
            ..std::mem::take(&mut record.stored)
        };
        record
    }
}
