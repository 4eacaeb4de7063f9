//! One cluster of a seeded history: the designs that it gets, the objects that it has, and what
//! others do to them.

use std::collections::BTreeMap;

use futures::future::join_all;
use serde_json::{Value, json};
use switchyard_tests::{
    harness::{
        api::ClusterApi,
        objects::{lease, object, path, text, with},
        random::Rng,
        wait::eventually,
    },
    sandbox::Cluster,
};

use super::model::{KEEP, Model, Snapshot, holds, is_terminating};

const FINALIZER: &str = "example.com/hold";
/// The kind of each component, and the component that it depends on. From [`NAMESPACED`] on they
/// are namespaced.
pub(super) const COMPONENTS: [(&str, Option<usize>); 7] = [
    ("Namespace", None),
    ("Namespace", None),
    ("CustomResourceDefinition", None),
    ("ClusterRole", None),
    ("PersistentVolumeClaim", None),
    ("Deployment", Some(3)),
    ("Widget", Some(5)),
];
const NAMESPACED: usize = 4;

pub(super) struct ModelledCluster<'a> {
    pub(super) cluster: &'a Cluster,
    api: &'a ClusterApi,
    /// Begins the names of the history's objects.
    tag: String,
    /// The components of each deployment.
    designs: [BTreeMap<usize, Value>; 4],
    pub(super) model: Model,
    pub(super) now: Snapshot,
    pub(super) lost_leases: Vec<String>,
}

impl<'a> ModelledCluster<'a> {
    pub(super) fn new(cluster: &'a Cluster, api: &'a ClusterApi, tag: &str) -> Self {
        Self {
            cluster,
            api,
            tag: tag.to_owned(),
            designs: Default::default(),
            model: Model::default(),
            now: Snapshot::new(),
            lost_leases: Vec::new(),
        }
    }

    /// Gives every deployment these components.
    pub(super) fn begin_with(&mut self, components: impl Iterator<Item = usize>) {
        self.designs.fill(components.map(|ix| (ix, component(&self.tag, ix))).collect());
    }

    /// Adds, renames, moves, edits or drops a component.
    pub(super) fn edit(&mut self, who: usize, rng: &mut Rng) {
        let ix = rng.below(COMPONENTS.len());
        let side = rng.below(2);
        let edited = match (self.designs[who].remove(&ix), rng.below(9)) {
            (None, _) => component(&self.tag, ix),
            (Some(old), 0 | 1) if ix >= 3 => {
                with(&old, "metadata name", format!("{}r", text(&old["metadata"]["name"])))
            }
            (Some(old), 2 | 3) if ix >= NAMESPACED => {
                with(&old, "metadata namespace", namespace(&self.tag, side))
            }
            (Some(old), 4) => with(&old, "metadata labels edit", side.to_string()),
            (Some(old), 5) => with(&old, "metadata annotations", json!({KEEP: "keep"})),
            _ => return,
        };
        self.designs[who].insert(ix, edited);
    }

    /// Changes an object, or deletes the Lease of a design. Returns what it has done, if anything.
    /// `serial` makes names unique.
    pub(super) async fn disturb(
        &mut self,
        design: String,
        serial: usize,
        rng: &mut Rng,
    ) -> Option<String> {
        let objects: Vec<_> =
            self.now.values().filter(|object| !is_terminating(object)).cloned().collect();
        if objects.is_empty() {
            return None;
        }
        let object = rng.one_of(&objects);
        let side = rng.below(2);
        let metadata = &object["metadata"];
        let is_namespaced = metadata["namespace"].is_string();
        let name = format!("{}c{serial}", text(&metadata["name"]));
        // A copy is refused if its name is taken or its namespace is missing.
        let create = async |copy: Value| {
            format!("created {} ({:?}) from", path(&copy), self.api.restore(&copy).await.err())
        };
        let what = match rng.below(9) {
            0 if is_namespaced => create(with(object, "metadata name", name)).await,
            // A copy of a copy could land where the original was, which is a restore in place.
            1 | 2 if is_namespaced && self.model.is_used(&path(object)) => {
                create(with(object, "metadata namespace", namespace(&self.tag, side))).await
            }
            3 if is_namespaced => {
                let labelled = json!({
                    "name": name,
                    "namespace": metadata["namespace"],
                    "labels": metadata["labels"],
                });
                create(with(object, "metadata", labelled)).await
            }
            4 => {
                let toggled =
                    if metadata["annotations"][KEEP] == "keep" { None } else { Some("keep") };
                self.api.edit(object, json!({"annotations": {KEEP: toggled}})).await;
                "toggled the keep annotation of".into()
            }
            5 if is_namespaced && side == 0 => {
                self.api.edit(object, json!({"finalizers": [FINALIZER]})).await;
                "added a finalizer to".into()
            }
            6 if is_namespaced && !is_held(object) => {
                self.api.delete(object).await;
                eventually("the deletion of the object", async || {
                    self.api.get(object).await.is_none()
                })
                .await;
                self.api.restore(object).await.unwrap();
                "deleted and restored".into()
            }
            7 => {
                self.api.delete(&lease(&design)).await;
                self.lost_leases.push(design.clone());
                return Some(format!("deleted the Lease of {design}"));
            }
            _ => return None,
        };
        self.settle().await;
        Some(format!("{what} {}", path(object)))
    }

    /// Returns the objects of a design with their dependencies.
    pub(super) fn objects(&self, who: usize) -> Vec<Value> {
        let mut design = self.designs[who].clone();
        let has_crd = design
            .values()
            .chain(self.now.values())
            .any(|object| object["kind"] == "CustomResourceDefinition");
        design.retain(|_, object| has_crd || object["kind"] != "Widget");
        let needed = |ix: usize| Some(design.get(&COMPONENTS[ix].1?)?["metadata"]["name"].clone());
        design
            .iter()
            .map(|(ix, object)| with(object, "dependsOn", Vec::from_iter(needed(*ix))))
            .collect()
    }

    pub(super) fn has_finalizer(&self) -> bool {
        self.now.values().any(is_held)
    }

    /// Lets the objects go that are being deleted, if a deployment of `plan` would only wait for
    /// them. Reports whether it did.
    pub(super) async fn make_way_for(&mut self, plan: &Snapshot) -> bool {
        let is_in_the_way = |(key, object): (&String, &Value)| {
            is_terminating(object) && (plan.contains_key(key) || !is_held(object))
        };
        if !self.now.iter().any(is_in_the_way) {
            return false;
        }
        self.release().await;
        self.settle().await;
        self.model.retain(&self.now);
        true
    }

    /// Takes a snapshot once the controllers have removed what they are going to remove.
    pub(super) async fn settle(&mut self) {
        let replica_set = with(&component(&self.tag, 5), "kind", "ReplicaSet");
        let kinds: Vec<_> =
            (1..COMPONENTS.len()).map(|ix| component(&self.tag, ix)).chain([replica_set]).collect();
        eventually("the controllers to settle", async || {
            let mut lists = join_all(kinds.iter().map(|kind| self.list(kind))).await;
            let replica_sets = lists.pop().unwrap();
            self.now = lists.concat().into_iter().map(|object| (path(&object), object)).collect();
            let has_owner = |set: &Value| {
                self.now.values().any(|owner| {
                    owner["metadata"]["uid"] == set["metadata"]["ownerReferences"][0]["uid"]
                })
            };
            let hangs = |object: &Value| {
                self.now.values().any(|held| {
                    is_held(held) && is_terminating(held) && (held == object || holds(object, held))
                })
            };
            replica_sets.iter().all(has_owner)
                && self.now.values().all(|object| !is_terminating(object) || hangs(object))
        })
        .await;
    }

    /// Returns the objects of the history that have the kind of `example`.
    async fn list(&self, example: &Value) -> Vec<Value> {
        let collection = format!(
            "{}?labelSelector=history={}",
            path(example).rsplit_once('/').unwrap().0,
            self.tag
        );
        let response = self.api.send("GET", &collection, &Value::Null).await;
        let list = response.inspect_err(|code| assert_eq!(*code, 404)).unwrap_or_default();
        let with_kind = |item| {
            with(
                &with(item, "kind", example["kind"].clone()),
                "apiVersion",
                example["apiVersion"].clone(),
            )
        };
        list["items"].as_array().into_iter().flatten().map(with_kind).collect()
    }

    async fn release(&self) {
        for object in self.now.values().filter(|object| is_held(object)) {
            self.api.edit(object, json!({"finalizers": null})).await;
        }
    }

    /// Removes the CRD, which every later search would list.
    pub(super) async fn clean_up(&self) {
        self.release().await;
        self.api.delete(&component(&self.tag, 2)).await;
    }
}

pub(super) fn namespace(tag: &str, number: usize) -> String {
    format!("{tag}-{number}")
}

/// Returns the objects of a design by the paths that they have with this default namespace.
pub(super) fn placed(objects: &[Value], default_namespace: &str) -> Snapshot {
    let place = |object: &Value| {
        let is_namespaced =
            COMPONENTS[NAMESPACED..].iter().any(|(kind, _)| object["kind"] == *kind);
        if is_namespaced && object["metadata"]["namespace"].is_null() {
            with(object, "metadata namespace", default_namespace)
        } else {
            object.clone()
        }
    };
    objects.iter().map(place).map(|object| (path(&object), object)).collect()
}

fn component(tag: &str, ix: usize) -> Value {
    let mut labelled = with(
        &object(COMPONENTS[ix].0, &format!("{tag}-{ix}"), tag),
        "metadata labels history",
        tag,
    );
    if labelled["kind"] == "Deployment" {
        labelled = with(&labelled, "spec template metadata labels history", tag);
    }
    with(&labelled, "id", format!("c{ix}"))
}

fn is_held(object: &Value) -> bool {
    object["metadata"]["finalizers"]
        .as_array()
        .is_some_and(|all| all.iter().any(|finalizer| finalizer == FINALIZER))
}
