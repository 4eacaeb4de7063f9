//! Seeded histories of two deployments in one namespace, on an API server with controllers. Between
//! and during the runs, operators build chains of owners, adopt Secrets and move PVCs. No run may
//! lose data, or an object that is kept, foreign or in use.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use switchyard_proto::v1::{Existing, OnFailure, PlanRequest, Verdict};
use switchyard_tests::{
    client::{self, Outcome},
    fault::{Canned, Fault, Gate, Proxy, Rule},
    harness::{
        api::ClusterApi,
        clusters::DEPLOYER,
        control_planes::heavy,
        objects::{CRD, PVC, documents, object, path, text, with, workload},
        outcomes::left_overs,
        random::Rng,
        request::Request,
        seeds::{has_fixed_seeds, seeds},
        services::Services,
        wait::eventually,
    },
};

const RUNS: usize = 5;
const AT_ONCE: usize = 6;
const GROUP: &str = "losses";
const KINDS: [&str; 5] = [PVC, "Secret", "ConfigMap", "Widget", "Deployment"];
const KEEP: &str = "switchyard.dev/keep";
const DESIGN: &str = "design.meshery.io/id";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Prune,
    Undeploy,
    UndeployByName,
    Rollback,
    Recreate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Permission {
    None,
    All,
    /// Only for the PVC `data`.
    Named,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rights {
    Administrator,
    OneNamespace,
    /// In one namespace, and without `list` on PVCs.
    BlindToClaims,
}

/// The objects of the namespace that are not terminating, by uid.
type Snapshot = BTreeMap<String, Value>;

struct History {
    services: &'static Services,
    api: ClusterApi,
    rng: Rng,
    /// The name of the namespace and of the first deployment.
    id: String,
    rights: Rights,
    /// Number of objects that the operators have made, for their names.
    made: usize,
    /// The objects of the neighbouring deployment.
    neighbour: Vec<Value>,
    log: Vec<String>,
    /// The reasons to keep an object, and the other events, that the history has reached.
    reached: BTreeSet<String>,
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn no_data_and_no_kept_foreign_or_needed_object_disappears() {
    let _turn = heavy().await;
    let services = Services::with_controllers().await;
    let api = &services.cluster().api().await;
    api.restore(&object(CRD, "", GROUP)).await.unwrap();

    let histories = stream::iter(seeds(6, 0..40)).map(async |seed| {
        let mut rng = Rng(seed);
        let rights =
            *rng.one_of(&[Rights::Administrator, Rights::OneNamespace, Rights::BlindToClaims]);
        let mut history = History {
            services,
            api: api.clone(),
            rng,
            id: format!("losses-{seed}"),
            rights,
            made: 0,
            neighbour: Vec::new(),
            log: vec![format!("{rights:?}")],
            reached: BTreeSet::new(),
        };

        let result = Box::pin(history.play()).await;
        if let Err(error) = &result {
            eprintln!("seed {seed}: {error:#}\n  {}", history.log.join("\n  "));
        }
        (result.err().map(|_| seed), history.reached)
    });
    let (failed, reached): (Vec<_>, Vec<_>) = histories.buffer_unordered(AT_ONCE).unzip().await;

    assert_eq!(failed.into_iter().flatten().collect::<Vec<_>>(), [0_u64; 0], "seeds that failed");
    let reached: BTreeSet<_> = reached.into_iter().flatten().collect();
    for wanted in ["HOLDS_DATA", "IN_USE", "STILL_NEEDED", "deleted data", "adopted", "moved"] {
        assert!(!has_fixed_seeds() || reached.contains(wanted), "no history led to {wanted}");
    }
}

impl History {
    async fn play(&mut self) -> anyhow::Result<()> {
        self.api.restore(&object("Namespace", &self.id, "")).await.unwrap();
        self.grant().await?;

        for _ in 0..RUNS {
            let deployed = self.deploy().await?;
            for _ in 0..self.rng.below(4) {
                self.interfere().await?;
            }
            self.delete_somehow(deployed).await?;
        }
        self.clean_up().await
    }

    async fn grant(&self) -> anyhow::Result<()> {
        let cluster = self.services.cluster();
        let grant = async |verbs: &[&str], group: &str, resources: &[&str]| {
            cluster.grant_in(&self.id, DEPLOYER.1, verbs, group, resources).await
        };
        let on_claims: &[&str] = match self.rights {
            Rights::Administrator => return Ok(()),
            Rights::OneNamespace => &["*"],
            Rights::BlindToClaims => &["get", "create", "patch", "delete"],
        };

        grant(on_claims, "", &["persistentvolumeclaims"]).await?;
        grant(&["*"], "", &["secrets", "configmaps", "pods"]).await?;
        for group in ["apps", "coordination.k8s.io", &format!("{GROUP}.example")] {
            grant(&["*"], group, &["*"]).await?;
        }
        Ok(())
    }

    fn placed(&self, kind: &str, name: &str) -> Value {
        let placed = with(&object(kind, name, GROUP), "metadata namespace", &*self.id);
        if kind == PVC { with(&placed, "spec storageClassName", "") } else { placed }
    }

    fn request(&self, name: &str, objects: &[Value]) -> Request {
        let mut request = client::deploy(documents(objects.iter()), &["main"]);
        request.design.take_if(|_| objects.is_empty());
        Request(PlanRequest { name: name.into(), ..request }).default_namespace(&self.id)
    }

    /// Deploys most objects as an administrator, binds the PVC, and returns the manifests.
    async fn deploy(&mut self) -> anyhow::Result<Vec<Value>> {
        let immutable = |kind, name| with(&self.placed(kind, name), "immutable", true);
        let mut objects = vec![
            self.placed(PVC, "data"),
            immutable("Secret", "login"),
            immutable("ConfigMap", "settings"),
            self.placed("Widget", "db"),
        ];
        objects.retain(|_| self.rng.percent(85));
        objects.push(self.placed("ConfigMap", "anchor"));

        // This also takes back a PVC that has moved, and undoes a recreation.
        let request = self.request(&self.id, &objects).options(|options| {
            options.set_existing(Existing::TakeOver);
            options.recreate_immutable = true;
        });
        let outcome = self.services.run(request.0).await;
        self.log.push(format!("deploy {}: {:?}", names(&objects), outcome.verdict()));

        if self.api.has(&self.placed(PVC, "data")).await {
            self.api.bind(&self.placed(PVC, "data")).await;
        }
        Ok(objects)
    }

    /// Does what an operator or the neighbouring team may do between two runs.
    async fn interfere(&mut self) -> anyhow::Result<()> {
        let snapshot = self.snapshot().await;
        let objects: Vec<_> =
            snapshot.values().filter(|live| live["kind"] != "Deployment").collect();
        let mut objects: Vec<_> = objects.into_iter().filter(|live| !is_record(live)).collect();
        objects.sort_by_key(|live| path(live));
        let chosen = *self.rng.one_of(&objects);
        let kind = text(&chosen["kind"]);
        let is_ours = chosen["metadata"]["annotations"]["switchyard.dev/tracking-id"].is_string();

        let what = match self.rng.below(5) {
            0 if kind != "Widget" => {
                self.made += 1;
                let user = self.placed("Deployment", &format!("user-{}", self.made));
                self.neighbour.push(with(&workload(&user, "v1", &[chosen]), "spec replicas", 0));
                self.deploy_neighbour(&[]).await;
                "used"
            }
            1 if kind == PVC && is_ours => {
                self.deploy_neighbour(&[self.placed(PVC, "data")]).await;
                "moved"
            }
            2 if !is_ours => {
                self.api.edit(chosen, json!({"annotations": {KEEP: "true"}})).await;
                "kept"
            }
            // The search for dependents follows only these kinds from a built-in owner.
            _ if kind != PVC => {
                self.add_dependent(chosen).await;
                "owns"
            }
            _ => return Ok(()),
        };
        self.log.push(format!("{what}: {}", names(std::slice::from_ref(chosen))));
        self.reached.insert(what.into());
        Ok(())
    }

    async fn deploy_neighbour(&self, taken: &[Value]) {
        let request = self.request(&format!("{}-b", self.id), &[&self.neighbour, taken].concat());
        self.services
            .run(request.options(|options| options.set_existing(Existing::TakeOver)).0)
            .await;
    }

    async fn add_dependent(&mut self, owner: &Value) {
        self.made += 1;
        // Kubernetes' own kinds own no PVCs, apart from StatefulSets, so a run that may not list
        // PVCs does not suspect that they do.
        let may_own_claims = self.rights != Rights::BlindToClaims || owner["kind"] == "Widget";
        let kind = *self.rng.one_of(&KINDS[usize::from(!may_own_claims)..3]);
        let dependent = self.placed(kind, &format!("dependent-{}", self.made));
        let dependent = with(&dependent, "metadata ownerReferences", references_to(owner));

        self.api.restore(&dependent).await.unwrap();
        if kind == PVC {
            self.api.bind(&dependent).await;
        }
    }

    async fn delete_somehow(&mut self, deployed: Vec<Value>) -> anyhow::Result<()> {
        let ways = [Way::Prune, Way::Undeploy, Way::UndeployByName, Way::Rollback, Way::Recreate];
        let way = *self.rng.one_of(&ways);
        let permissions = [Permission::None, Permission::None, Permission::All, Permission::Named];
        let permission = *self.rng.one_of(&permissions);
        let request = self.request_for(way, deployed).timeout(5).options(|options| {
            options.delete_data = permission == Permission::All;
            options
                .delete_data_of
                .extend((permission == Permission::Named).then(|| "pvc/data".into()));
        });

        let (proxy, kubeconfig) = self.proxy().await?;
        let lists = ["persistentvolumeclaims", "secrets", "configmaps", "deployments", "pods"];
        let failing = self.rng.percent(20).then(|| *self.rng.one_of(&lists));
        if let Some(plural) = failing {
            let root = if plural == "deployments" { "apis/apps/v1" } else { "api/v1" };
            let list = format!("/{root}/namespaces/{}/{plural}", self.id);
            proxy.add(Rule::get(&list, Fault::Respond(Canned::status(500))).whole());
        }

        let gate = Gate::shut();
        proxy.add(Rule::patch("/configmaps/broken", Fault::Hold(gate.clone())));
        let adoptee = (way == Way::Rollback && self.rng.percent(60)).then(|| {
            self.made += 1;
            self.placed("Secret", &format!("adoptee-{}", self.made))
        });
        if let Some(adoptee) = &adoptee {
            self.api.restore(adoptee).await.unwrap();
        }

        let before = self.snapshot().await;
        let operate = async {
            let is_held = || proxy.count(|seen| seen.is_apply_of("/configmaps/broken")) > 0;
            eventually("the request to be held", async || is_held()).await;
            self.operate_on_new_objects(adoptee.as_ref(), &before).await;
            gate.open();
            std::future::pending().await
        };
        let outcome = tokio::select! {
            outcome = self.services.run_with(request.0, vec![client::kubeconfig("main", kubeconfig)]) => outcome,
            () = operate, if way == Way::Rollback => unreachable!(),
        };
        let after = self.snapshot().await;

        self.note(&outcome, &format!("{way:?} {permission:?}, failing list: {failing:?}"));
        self.reached.extend(adoptee.map(|_| "adopted".into()));
        Laws { way, permission, before: &before, after: &after, outcome: &outcome }.check()
    }

    fn request_for(&mut self, way: Way, mut objects: Vec<Value>) -> Request {
        match way {
            Way::Prune => {
                objects.retain(|object| {
                    object["metadata"]["name"] == "anchor" || self.rng.percent(30)
                });
                self.request(&self.id, &objects).prune()
            }
            Way::Undeploy => self.request(&self.id, &objects).undeploy(),
            Way::UndeployByName => self.request(&self.id, &[]).undeploy(),
            Way::Rollback => {
                self.made += 1;
                let name = format!("new-{}", self.made);
                let claim =
                    with(&self.placed(PVC, &format!("{name}-data")), "spec volumeName", &*name);
                let widget = format!("{GROUP}.example/namespaces/{}/Widget/{name}", self.id);
                let broken =
                    with(&self.placed("ConfigMap", "broken"), "data", json!({"no such key!": ""}));
                let broken =
                    with(&broken, "metadata annotations config.kubernetes.io/depends-on", widget);

                objects.extend([claim, self.placed("Widget", &name), broken]);
                self.request(&self.id, &objects).options(|options| {
                    options.set_on_failure(OnFailure::RollBack);
                    options.set_existing(Existing::TakeOver);
                })
            }
            Way::Recreate => {
                for object in &mut objects {
                    match text(&object["kind"]) {
                        PVC => object["spec"]["accessModes"] = json!(["ReadWriteMany"]),
                        "Secret" | "ConfigMap" => object["data"] = json!({"key": "bmV3"}),
                        _ => {}
                    }
                }
                self.request(&self.id, &objects)
                    .options(|options| options.recreate_immutable = true)
            }
        }
    }

    /// Returns a proxy, and a kubeconfig that leads through it with the rights of the history.
    async fn proxy(&self) -> anyhow::Result<(Proxy, String)> {
        let cluster = self.services.cluster();
        if self.rights == Rights::Administrator {
            let proxy = Proxy::before(cluster).await?;
            let kubeconfig = proxy.kubeconfig().to_string();
            return Ok((proxy, kubeconfig));
        }

        let proxy = Proxy::with_callers_token(cluster).await?;
        let kubeconfig = proxy.kubeconfig_with_token(DEPLOYER.0).to_string();
        Ok((proxy, kubeconfig))
    }

    /// Lets the Widget that the run has just created adopt a Secret.
    async fn operate_on_new_objects(&self, adoptee: Option<&Value>, before: &Snapshot) {
        let now = self.snapshot().await;
        let new =
            now.iter().find(|(uid, live)| live["kind"] == "Widget" && !before.contains_key(*uid));
        let Some((adoptee, (_, widget))) = adoptee.zip(new) else { return };

        let patch = json!({"metadata": {"ownerReferences": references_to(widget)}});
        let as_operator = format!("{}?fieldManager=operator", path(adoptee));
        self.api.send("PATCH", &as_operator, &patch).await.unwrap();
    }

    fn note(&mut self, outcome: &Outcome, what: &str) {
        let of_steps = outcome.results.iter().flat_map(|result| {
            result.targets.iter().chain(&result.rolled_back).flat_map(|target| &target.kept)
        });
        let kept: Vec<_> =
            of_steps.chain(left_overs(outcome).flat_map(|left| &left.kept)).collect();

        self.reached.extend(kept.iter().map(|kept| kept.reason.clone()));
        self.reached
            .extend((outcome.summary.deleted_data_count > 0).then(|| "deleted data".into()));
        let errors: Vec<_> = outcome.targets().flat_map(|target| &target.error).collect();
        self.log.push(format!("{what}: {:?} {kept:?} {errors:?}", outcome.verdict()));
    }

    /// Checks that nothing stays without a reason.
    async fn clean_up(&mut self) -> anyhow::Result<()> {
        for live in self.snapshot().await.values().filter(|live| is_kept(live)) {
            self.api.patch(live, &json!({"metadata": {"annotations": {KEEP: null}}})).await.ok();
        }

        // The neighbour may use a PVC of its own that the first deployment has left to it.
        for name in [format!("{}-b", self.id), self.id.clone()] {
            let undeploy = self.request(&name, &[]).undeploy();
            let outcome =
                self.services.run(undeploy.options(|options| options.delete_data = true).0).await;
            self.note(&outcome, &format!("last undeploy of {name}"));
            ensure!(outcome.verdict() == Verdict::Succeeded, "{:?}", outcome.summary);
        }

        let remaining = self.snapshot().await;
        let is_left =
            |live: &&Value| live["metadata"]["labels"][DESIGN].is_string() || is_record(live);
        let left: Vec<_> = remaining.values().filter(is_left).cloned().collect();
        ensure!(left.is_empty(), "{} are left", names(&left));
        Ok(())
    }

    /// The garbage collector may not know the CRD yet, so an object counts as gone with its owner.
    async fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::new();
        for kind in KINDS {
            let example = self.placed(kind, "any");
            let collection = path(&example).rsplit_once('/').unwrap().0.to_owned();
            let list = self.api.send("GET", &collection, &Value::Null).await.unwrap();

            for item in list["items"].as_array().unwrap() {
                let live =
                    with(&with(item, "kind", kind), "apiVersion", example["apiVersion"].clone());
                if live["metadata"]["deletionTimestamp"].is_null()
                    && live["metadata"]["name"] != "kube-root-ca.crt"
                {
                    snapshot.insert(text(&live["metadata"]["uid"]).to_owned(), live);
                }
            }
        }

        loop {
            let uids: BTreeSet<_> = snapshot.keys().cloned().collect();
            snapshot.retain(|_, live| {
                let owner = live["metadata"]["ownerReferences"][0]["uid"].as_str();
                owner.is_none_or(|owner| uids.contains(owner))
            });
            if snapshot.len() == uids.len() {
                return snapshot;
            }
        }
    }
}

/// What one run may do.
struct Laws<'a> {
    way: Way,
    permission: Permission,
    before: &'a Snapshot,
    after: &'a Snapshot,
    outcome: &'a Outcome,
}

impl Laws<'_> {
    fn check(&self) -> anyhow::Result<()> {
        let lost = self.before.iter().filter(|(uid, _)| !self.after.contains_key(*uid));
        for (_, object) in lost.filter(|(_, object)| !is_record(object)) {
            self.check_loss(object).with_context(|| format!("{} is gone", path(object)))?;
        }

        // On a busy machine, a DELETE can reach its timeout.
        let confirmed = self.outcome.summary.deleted_data.iter().filter(|data| !data.unconfirmed);
        for object in confirmed.flat_map(|data| &data.object) {
            ensure!(
                !self.after.contains_key(&object.uid),
                "{} is reported as deleted",
                object.name
            );
        }

        let created = self.outcome.targets().filter_map(|target| target.object.as_ref());
        for claim in created.filter(|object| self.way == Way::Rollback && object.kind == PVC) {
            ensure!(self.after.contains_key(&claim.uid), "the rollback deleted {}", claim.name);
        }
        Ok(())
    }

    fn check_loss(&self, object: &Value) -> anyhow::Result<()> {
        let metadata = &object["metadata"];
        let name = text(&metadata["name"]);
        ensure!(self.way != Way::Rollback, "it existed before the run");
        ensure!(!is_kept(object), "it was kept");

        let anchor = self.before.values().find(|live| live["metadata"]["name"] == "anchor");
        let is_ours = anchor.is_some_and(|anchor| {
            anchor["metadata"]["labels"][DESIGN] == metadata["labels"][DESIGN]
        });
        ensure!(is_ours || metadata["ownerReferences"].is_array(), "it was foreign");

        let is_back = self.way == Way::Recreate && object["kind"] != PVC;
        let is_user = |live: &Value| {
            live["kind"] == "Deployment"
                && live["spec"]["template"]["spec"]["volumes"]
                    .to_string()
                    .contains(&format!("\"{name}\""))
        };
        ensure!(is_back || !self.after.values().any(is_user), "it was in use");

        if object["kind"] == PVC && object["status"]["phase"] == "Bound" {
            let is_permitted = self.permission == Permission::All
                || (self.permission == Permission::Named && name == "data");
            ensure!(is_permitted, "it held data");

            let mut reported =
                self.outcome.summary.deleted_data.iter().flat_map(|deleted| &deleted.object);
            ensure!(reported.any(|object| object.name == name), "its loss was not reported");
        }
        Ok(())
    }
}

fn references_to(owner: &Value) -> Value {
    json!([{
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"],
    }])
}

fn is_kept(live: &Value) -> bool {
    live["metadata"]["annotations"][KEEP].is_string()
}

/// Reports whether the object is a Secret with a revision.
fn is_record(live: &Value) -> bool {
    live["metadata"]["labels"]["switchyard.dev/revision-of"].is_string()
}

fn names(objects: &[Value]) -> String {
    Vec::from_iter(objects.iter().map(|object| text(&object["metadata"]["name"]))).join(" ")
}
