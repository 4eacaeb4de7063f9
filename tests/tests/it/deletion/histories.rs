//! Seeded sequences of runs, and of what others do between them, checked against the [`Model`].
//!
//! `SWITCHYARD_HISTORIES=100..600` chooses the seeds.

use std::collections::BTreeMap;

use anyhow::Context as _;
use futures::{StreamExt as _, future::join_all, stream};
use serde_json::{Value, json};
use switchyard_proto::{
    derived::instance_id,
    v1::{Existing, OnFailure},
};
use switchyard_tests::{
    client::{self, Client},
    fault::{Canned, Fault, Proxy, Rule},
    programs::Program,
    sandbox::{Cluster, ControlPlane},
};

use super::{
    Api, HISTORY_TIMEOUT, Request, design, lease, left_overs,
    model::{KEEP, Model, Run, Snapshot, is_terminating},
    object, path, seeds, text, until, with,
};
use crate::{dice::Dice, world::heavy};

const RUNS: usize = 7;
/// Histories mostly wait, for the namespace controller above all. On a busy machine, more of them would only queue in their API server.
const AT_ONCE: usize = 8;
const FINALIZER: &str = "example.com/hold";
/// The kind of each component, and the component that it depends on. From [`NAMESPACED`] on they are namespaced.
const COMPONENTS: [(&str, Option<usize>); 7] = [
    ("Namespace", None),
    ("Namespace", None),
    ("CustomResourceDefinition", None),
    ("ClusterRole", None),
    ("PersistentVolumeClaim", None),
    ("Deployment", Some(3)),
    ("Widget", Some(5)),
];
const NAMESPACED: usize = 4;
/// Design, instance and default namespace of each deployment.
const DEPLOYMENTS: [(&str, &str, usize); 4] = [("a", "", 0), ("a", "", 1), ("a", "two", 1), ("b", "", 0)];

struct History<'a> {
    cluster: &'a Cluster,
    api: &'a Api,
    client: &'a Client,
    dice: Dice,
    tag: String,
    /// The components of each deployment.
    designs: [BTreeMap<usize, Value>; 4],
    model: Model,
    now: Snapshot,
    lost_leases: Vec<String>,
    log: Vec<String>,
    fates: Vec<String>,
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn nothing_is_deleted_that_must_stay_and_the_rest_goes_as_the_dry_run_says() {
    let _turn = heavy().await;
    let control_plane = ControlPlane::builder().controller_manager().start().await.unwrap();
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = Program::Executor.prepare().start().await.unwrap();
    let cluster = control_plane.first();
    let client = &Client::connect(&planner.url(), &executor.url()).await.unwrap();
    let api = &Api::of(cluster).await;
    let histories = stream::iter(seeds().unwrap_or(0..24)).map(async |seed| {
        let mut history = History {
            cluster,
            api,
            client,
            dice: Dice(seed),
            tag: format!("h{seed}"),
            designs: Default::default(),
            model: Default::default(),
            now: Default::default(),
            lost_leases: Default::default(),
            log: Default::default(),
            fates: Default::default(),
        };
        let result = history.play().await;
        if let Err(error) = &result {
            eprintln!("seed {seed}: {error:#}\n  {}", history.log.join("\n  "));
        }
        history.clean_up().await;
        println!("seed {seed} is done");
        (result.err().map(|_| seed), history.fates)
    });
    let (failed, fates): (Vec<_>, Vec<_>) = histories.buffer_unordered(AT_ONCE).unzip().await;
    let mut counts = BTreeMap::<String, usize>::new();
    fates.into_iter().flatten().for_each(|fate| *counts.entry(fate).or_default() += 1);
    eprintln!("{counts:?}");
    assert_eq!(failed.into_iter().flatten().collect::<Vec<_>>(), [0_u64; 0], "seeds that failed");
    for fate in ["REMOVED", "SHARED", "KEEP_ANNOTATION", "COPY", "NOT_OURS", "OTHER_INSTANCE", "STILL_NEEDED"] {
        assert!(seeds().is_some() || counts.contains_key(fate), "no history led to {fate}");
    }
}

impl History<'_> {
    async fn play(&mut self) -> anyhow::Result<()> {
        let few = [(); 3].map(|()| self.dice.below(DEPLOYMENTS.len()));
        let chosen: Vec<_> =
            (0..COMPONENTS.len()).filter(|&ix| self.dice.percent(if ix < 3 { 40 } else { 85 })).collect();
        self.designs.fill(chosen.into_iter().map(|ix| (ix, component(&self.tag, ix))).collect());
        for number in 0..RUNS {
            let who = *self.dice.one_of(&few);
            for _ in 0..self.dice.below(3).min(number) {
                self.edit(who);
            }
            for _ in 0..self.dice.below(3) {
                self.disturb(who).await;
            }
            let run = self.run(who, number).await?;
            self.fates.extend(run.before.keys().filter_map(|key| run.fate(&run.real, key)));
            self.model.check(&run)?;
            self.model.update(&run);
            self.model.retain(&self.now);
        }
        Ok(())
    }

    fn namespace(&self, number: usize) -> String {
        format!("{}-{number}", self.tag)
    }

    fn id(&self, who: usize) -> String {
        instance_id(&format!("{}{}", self.tag, DEPLOYMENTS[who].0), DEPLOYMENTS[who].1)
    }

    /// Adds, renames, moves, edits or drops a component.
    fn edit(&mut self, who: usize) {
        let ix = self.dice.below(COMPONENTS.len());
        let side = self.dice.below(2);
        let edited = match (self.designs[who].remove(&ix), self.dice.below(9)) {
            (None, _) => component(&self.tag, ix),
            (Some(it), 0 | 1) if ix >= 3 => with(&it, "metadata name", format!("{}r", text(&it["metadata"]["name"]))),
            (Some(it), 2 | 3) if ix >= NAMESPACED => with(&it, "metadata namespace", self.namespace(side)),
            (Some(it), 4) => with(&it, "metadata labels edit", side.to_string()),
            (Some(it), 5) => with(&it, "metadata annotations", json!({KEEP: "keep"})),
            _ => return,
        };
        self.designs[who].insert(ix, edited);
    }

    async fn disturb(&mut self, who: usize) {
        let objects: Vec<_> = self.now.values().filter(|it| !is_terminating(it)).cloned().collect();
        if objects.is_empty() {
            return;
        }
        let object = self.dice.one_of(&objects);
        let side = self.dice.below(2);
        let metadata = &object["metadata"];
        let is_namespaced = object["metadata"]["namespace"].is_string();
        let name = format!("{}c{}", text(&metadata["name"]), self.log.len());
        // A copy is refused if its name is taken or its namespace is missing.
        let create =
            async |copy: Value| format!("created {} ({:?}) from", path(&copy), self.api.restore(&copy).await.err());
        let what = match self.dice.below(9) {
            0 if is_namespaced => create(with(object, "metadata name", name)).await,
            // A copy of a copy could land where the original was, which is a restore in place.
            1 | 2 if is_namespaced && self.model.is_used(&path(object)) => {
                create(with(object, "metadata namespace", self.namespace(side))).await
            }
            3 if is_namespaced => {
                create(with(
                    object,
                    "metadata",
                    json!({"name": name, "namespace": metadata["namespace"], "labels": metadata["labels"]}),
                ))
                .await
            }
            4 => {
                self.api
                    .edit(
                        object,
                        json!({"annotations": {KEEP: (metadata["annotations"][KEEP] != "keep").then_some("keep")}}),
                    )
                    .await;
                "toggled the keep annotation of".into()
            }
            5 if is_namespaced && side == 0 => {
                self.api.edit(object, json!({"finalizers": [FINALIZER]})).await;
                "added a finalizer to".into()
            }
            6 if is_namespaced && !is_held(object) => {
                self.api.delete(object).await;
                until(async || self.api.get(object).await.is_none()).await;
                self.api.restore(object).await.unwrap();
                "deleted and restored".into()
            }
            7 => {
                self.api.delete(&lease(&self.id(who))).await;
                self.lost_leases.push(self.id(who));
                return self.log.push(format!("deleted the Lease of {}", self.id(who)));
            }
            _ => return,
        };
        self.log.push(format!("{what} {}", path(object)));
        self.settle().await;
    }

    async fn run(&mut self, who: usize, number: usize) -> anyhow::Result<Run> {
        let (name, instance, side) = DEPLOYMENTS[who];
        let undeploys = number > 1 && self.dice.percent(35);
        let prunes = number > 0 && self.dice.percent(60);
        let rolls_back = self.dice.percent(20);
        let mut objects = self.objects(who);
        if !undeploys && self.dice.percent(if rolls_back { 60 } else { 5 }) {
            let all: Value = objects.iter().map(|it| it["metadata"]["name"].clone()).collect();
            let broken = with(&object("ClusterRole", "broken", ""), "metadata labels !", "x");
            objects.push(with(&with(&broken, "dependsOn", all), "id", "broken"));
        }
        let placed =
            objects.iter().map(|it| match COMPONENTS[NAMESPACED..].iter().any(|(kind, _)| it["kind"] == *kind) {
                true if it["metadata"]["namespace"].is_null() => with(it, "metadata namespace", self.namespace(side)),
                _ => it.clone(),
            });
        let plan: Snapshot = placed.map(|it| (path(&it), it)).collect();
        // A deployment would only wait for them.
        if !undeploys && self.now.iter().any(|(key, it)| is_terminating(it) && (plan.contains_key(key) || !is_held(it)))
        {
            self.release().await;
            self.settle().await;
            self.model.retain(&self.now);
        }
        let existing = *self.dice.one_of(&[
            Existing::Share,
            Existing::Share,
            Existing::Share,
            Existing::TakeOver,
            Existing::Refuse,
        ]);
        let mut request = Request::of(&design(&format!("{}{name}", self.tag), &objects.iter().collect::<Vec<_>>()));
        request = request.default_namespace(&self.namespace(side)).options(|options| {
            options.set_existing(existing);
            options.set_on_failure(if rolls_back { OnFailure::RollBack } else { OnFailure::Continue });
        });
        request.0.instance = instance.into();
        request = if prunes { request.prune() } else { request };
        request = if undeploys { request.undeploy() } else { request };
        let user = (self.id(who), self.namespace(side));
        self.log.push(format!(
            "{user:?} undeploy={undeploys} prune={prunes} rollback={rolls_back} {existing:?} {:?}",
            plan.keys()
        ));

        let direct = self.cluster.kubeconfig_admin().to_string();
        let dry = self.client.run(request.dry(), vec![client::kubeconfig("main", &direct)]).await.context("dry run")?;
        // Only the run waits for a finalizer. A dry run that timed out would not name all that the run deletes.
        if self.now.values().any(is_held) {
            request = request.timeout(HISTORY_TIMEOUT);
        }
        let mut proxy = None;
        if self.dice.percent(10) {
            let list = self.dice.one_of(&[
                "/api/v1/persistentvolumeclaims",
                "/apis/apps/v1/deployments",
                "/api/v1/namespaces",
            ]);
            let throttle = Rule::get(list, Fault::Answer(Canned::status(429).retry_after(0)))
                .whole()
                .times(1 + self.dice.below(3) as u32);
            proxy.insert(Proxy::before(self.cluster).await?).add(throttle);
        }
        let kubeconfig = proxy.as_ref().map_or(direct, |it| it.kubeconfig().to_string());
        let real = self.client.run(request.0, vec![client::kubeconfig("main", kubeconfig)]).await.context("run")?;
        for (name, outcome) in [("dry run", &dry), ("run", &real)] {
            let errors = left_overs(outcome).flat_map(|it| &it.error).map(|it| &it.message);
            let notes =
                outcome.summary.rows.iter().map(|it| &it.because).chain(errors).chain(&outcome.summary.warnings);
            let notes: Vec<_> = notes.filter(|it| !it.is_empty()).map(|it| format!("{it:.200}")).collect();
            self.log.push(format!("  {name}: {:?} {:?} {notes:?}", outcome.verdict(), super::fates(outcome)));
        }
        let before = self.now.clone();
        let has_lost_lease = self.lost_leases.contains(&user.0);
        self.settle().await;
        Ok(Run {
            user,
            plan,
            undeploys,
            prunes,
            rolls_back,
            has_lost_lease,
            before,
            after: self.now.clone(),
            dry,
            real,
        })
    }

    /// Returns the objects of a design with their dependencies, or now and then none, as after a typo.
    fn objects(&mut self, who: usize) -> Vec<Value> {
        let mut design = if self.dice.percent(4) { BTreeMap::new() } else { self.designs[who].clone() };
        let has_crd = design.values().chain(self.now.values()).any(|it| it["kind"] == "CustomResourceDefinition");
        design.retain(|_, it| has_crd || it["kind"] != "Widget");
        let needed =
            |ix: usize| COMPONENTS[ix].1.and_then(|it| design.get(&it)).map(|it| it["metadata"]["name"].clone());
        design.iter().map(|(ix, it)| with(it, "dependsOn", Vec::from_iter(needed(*ix)))).collect()
    }

    /// Takes a snapshot once the controllers have removed what they are going to remove.
    async fn settle(&mut self) {
        let sets = with(&component(&self.tag, 5), "kind", "ReplicaSet");
        let kinds: Vec<_> = (1..COMPONENTS.len()).map(|ix| component(&self.tag, ix)).chain([sets]).collect();
        until(async || {
            let lists = kinds.iter().map(async |kind| {
                let list = format!("{}?labelSelector=history={}", path(kind).rsplit_once('/').unwrap().0, self.tag);
                let list = self
                    .api
                    .send("GET", &list, &Value::Null)
                    .await
                    .inspect_err(|code| assert_eq!(*code, 404))
                    .unwrap_or_default();
                let items = list["items"].as_array().into_iter().flatten();
                items
                    .map(|it| with(&with(it, "kind", kind["kind"].clone()), "apiVersion", kind["apiVersion"].clone()))
                    .collect::<Vec<_>>()
            });
            let mut lists = join_all(lists).await;
            let sets = lists.pop().unwrap();
            self.now = lists.concat().into_iter().map(|it| (path(&it), it)).collect();
            let has_owner = |set: &Value| {
                self.now.values().any(|it| it["metadata"]["uid"] == set["metadata"]["ownerReferences"][0]["uid"])
            };
            let hangs = |it: &Value| {
                self.now
                    .values()
                    .any(|held| is_held(held) && is_terminating(held) && (held == it || super::model::holds(it, held)))
            };
            sets.iter().all(has_owner) && self.now.values().all(|it| !is_terminating(it) || hangs(it))
        })
        .await;
    }

    async fn release(&mut self) {
        self.log.push("removed the finalizers".into());
        for object in self.now.values().filter(|it| is_held(it)) {
            self.api.edit(object, json!({"finalizers": null})).await;
        }
    }

    /// Removes the CRD, which every later search would list.
    async fn clean_up(&mut self) {
        self.release().await;
        self.api.delete(&component(&self.tag, 2)).await;
    }
}

fn component(tag: &str, ix: usize) -> Value {
    let mut it = with(&object(COMPONENTS[ix].0, &format!("{tag}-{ix}"), tag), "metadata labels history", tag);
    if it["kind"] == "Deployment" {
        it = with(&it, "spec template metadata labels history", tag);
    }
    with(&it, "id", format!("c{ix}"))
}

fn is_held(object: &Value) -> bool {
    object["metadata"]["finalizers"].as_array().is_some_and(|all| all.iter().any(|it| it == FINALIZER))
}
