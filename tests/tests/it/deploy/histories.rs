//! Seeded sequences of runs on two clusters, one of which is disturbed in the middle of a run,
//! checked by the laws of the model. With an odd seed, each cluster has a design of its own.

mod model;

use std::{collections::BTreeMap, time::Duration};

use anyhow::Context as _;
use futures::{StreamExt as _, future::join_all, stream};
use serde_json::{Value, json};
use switchyard_proto::v1::{
    CancelledBy, OnFailure, Operation, PlanRequest, Prune, RunOptions, Verdict,
};
use switchyard_tests::{
    client::{self, Client, Outcome},
    fault::{Fault, Gate, Proxy, Rule},
    harness::{
        api::ClusterApi,
        control_planes::heavy,
        objects::{CRD, FINALIZER, PVC, documents, lease, object, path, text, with, workload},
        random::Rng,
        seeds::{has_fixed_seeds, seeds},
        wait::{HISTORY_TIMEOUT, eventually},
    },
    programs::Program,
    sandbox::{Cluster, ControlPlane},
};

use self::model::{Run, Snapshot, lives};

const RUNS: usize = 4;
const AT_ONCE: usize = 8;
const CLUSTERS: [&str; 2] = ["east", "west"];
const MOUNTED: [&str; 3] = ["ConfigMap", "Secret", PVC];
const GROUP: &str = "histories";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Paused,
    LosesLease,
    EditedByHand,
}

struct History<'a> {
    clusters: &'a [Cluster],
    apis: &'a [ClusterApi],
    client: &'a Client,
    rng: Rng,
    /// Draws the design of west, if that differs.
    dice_of_west: Option<Rng>,
    /// The name of the deployment and of its namespace.
    id: String,
    log: Vec<String>,
    /// The state of each cluster after each run, with what had happened to it.
    seen: Vec<String>,
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn pods_keep_what_they_use_and_each_cluster_ends_as_the_summary_says() {
    let _turn = heavy().await;
    let builder =
        CLUSTERS.iter().fold(ControlPlane::builder(), |builder, name| builder.cluster(name));
    let control_plane = builder.controller_manager().kwok().start().await.unwrap();
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = Program::Executor
        .prepare()
        .env("SWITCHYARD_TEST_LEASE_RENEWAL", "1")
        .start()
        .await
        .unwrap();
    let clusters = control_plane.clusters();
    let client = &Client::connect(&planner.url(), &executor.url()).await.unwrap();
    let apis = &join_all(clusters.iter().map(Cluster::api)).await;
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "late"},
        "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
    });
    for api in apis {
        api.restore(&class).await.unwrap();
        api.restore(&object(CRD, "", GROUP)).await.unwrap();
    }
    let histories = stream::iter(seeds(3, 0..16)).map(async |seed| {
        let id = format!("h{seed}");
        let log = Vec::new();
        let seen = Vec::new();
        let dice_of_west = (seed % 2 == 1).then_some(Rng(!seed));
        let mut history = History {
            clusters,
            apis,
            client,
            rng: Rng(seed),
            dice_of_west,
            id: id.clone(),
            log,
            seen,
        };
        let result = tokio::select! {
            result = history.play() => result,
            () = operate(apis, &id) => unreachable!(),
        };
        if let Err(error) = &result {
            eprintln!("seed {seed}: {error:#}\n  {}", history.log.join("\n  "));
        }
        println!("seed {seed} is done");
        (result.err().map(|_| seed), history.seen)
    });
    let (failed, seen): (Vec<_>, Vec<_>) = histories.buffer_unordered(AT_ONCE).unzip().await;
    let mut counts = BTreeMap::<String, usize>::new();
    seen.into_iter().flatten().for_each(|observation| *counts.entry(observation).or_default() += 1);
    eprintln!("{counts:?}");
    assert_eq!(failed.into_iter().flatten().collect::<Vec<_>>(), [0_u64; 0], "seeds that failed");
    for word in [
        "Deployed",
        "Undeployed",
        "RolledBack",
        "PartlyChanged",
        "Paused",
        "LosesLease",
        "EditedByHand",
    ] {
        assert!(
            !has_fixed_seeds() || counts.keys().any(|observation| observation.contains(word)),
            "no history led to {word}"
        );
    }
}

fn placed(namespace: &str, kind: &str, name: &str) -> Value {
    with(&object(kind, name, GROUP), "metadata namespace", namespace)
}

/// Plays the operator: clears the widget's finalizer, as long as the operator's Deployment is
/// there.
async fn operate(apis: &[ClusterApi], namespace: &str) {
    let widget = placed(namespace, "Widget", "widget");
    let operator = placed(namespace, "Deployment", "operator");
    loop {
        for api in apis {
            if api.get(&widget).await.is_some_and(|live| !lives(&live)) && api.has(&operator).await
            {
                api.patch(&widget, &json!({"metadata": {"finalizers": null}})).await.ok();
            }
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

impl History<'_> {
    async fn play(&mut self) -> anyhow::Result<()> {
        for api in self.apis {
            api.restore(&object("Namespace", &self.id, "")).await.unwrap();
            eventually("the default ServiceAccount", async || {
                api.has(&placed(&self.id, "ServiceAccount", "default")).await
            })
            .await;
        }
        let mut plans = [Vec::new(), Vec::new()];
        for number in 0..RUNS {
            let undeploys = number > 1 && self.rng.percent(25);
            if !undeploys {
                let east = Self::design(&mut self.rng, &self.id, number, &plans[0]);
                let west = self
                    .dice_of_west
                    .as_mut()
                    .map(|rng| Self::design(rng, &self.id, number, &plans[1]));
                plans = [east.clone(), west.unwrap_or(east)];
            }
            self.run(plans.clone(), undeploys, number == 0).await?;
        }
        Ok(())
    }

    /// Returns the next version of the design. What the workload mounts is kept, edited, renamed or
    /// dropped.
    fn design(rng: &mut Rng, id: &str, number: usize, former: &[Value]) -> Vec<Value> {
        let versioned =
            |object: &Value| with(object, "metadata labels version", number.to_string());
        let mut objects = Vec::new();
        for kind in MOUNTED {
            let new = placed(id, kind, &format!("{}-{number}", kind.to_lowercase()));
            let new = if kind == PVC { with(&new, "spec storageClassName", "late") } else { new };
            objects.extend(
                match (former.iter().find(|object| object["kind"] == kind), rng.below(5)) {
                    (_, 0) => None,
                    (Some(kept), 1) => Some(kept.clone()),
                    (Some(kept), 2) => Some(versioned(kept)),
                    _ => Some(versioned(&new)),
                },
            );
        }
        let image =
            if number > 0 && rng.percent(25) { "never".into() } else { format!("v{number}") };
        let web =
            workload(&placed(id, "Deployment", "web"), &image, &objects.iter().collect::<Vec<_>>());
        objects.push(versioned(&web));
        if rng.percent(60) {
            let widget =
                with(&placed(id, "Widget", "widget"), "metadata finalizers", json!([FINALIZER]));
            // Without the dependency, a widget may be written whose operator never was.
            let operator = format!("apps/namespaces/{id}/Deployment/operator");
            let widget =
                with(&widget, "metadata annotations config.kubernetes.io/depends-on", operator);
            objects.extend([versioned(&placed(id, "Deployment", "operator")), versioned(&widget)]);
        }
        objects
    }

    async fn run(
        &mut self,
        mut plans: [Vec<Value>; 2],
        undeploys: bool,
        is_first: bool,
    ) -> anyhow::Result<()> {
        let rolls_back = !undeploys && self.rng.percent(60);
        let prunes = self.rng.percent(60);
        if !undeploys && !is_first && self.rng.percent(30) {
            let web = format!("apps/namespaces/{}/Deployment/web", self.id);
            let broken =
                with(&placed(&self.id, "ConfigMap", "broken"), "data", json!({"no such key!": ""}));
            let broken = with(&broken, "metadata annotations config.kubernetes.io/depends-on", web);
            let is_equal = self.dice_of_west.is_none();
            plans
                .iter_mut()
                .take(1 + usize::from(is_equal))
                .for_each(|plan| plan.push(broken.clone()));
        }
        let waits = is_first || self.rng.percent(if rolls_back { 80 } else { 30 });
        let options = RunOptions {
            default_namespace: self.id.clone(),
            step_timeout: Some(prost_types::Duration { seconds: HISTORY_TIMEOUT, nanos: 0 }),
            require_ready: waits && !undeploys,
            force_conflicts: self.rng.percent(80),
            prune: if prunes { Prune::Delete } else { Prune::Report }.into(),
            on_failure: if rolls_back { OnFailure::RollBack } else { OnFailure::Continue }.into(),
            ..RunOptions::default()
        };
        let mut request = PlanRequest {
            name: self.id.clone(),
            operation: if undeploys { Operation::Undeploy } else { Operation::Deploy }.into(),
            options: Some(options),
            ..client::deploy(documents(plans[0].iter()), &CLUSTERS)
        };
        if self.dice_of_west.is_some() {
            request.design = Some(client::by_cluster(
                CLUSTERS.into_iter().zip(plans.iter().map(|plan| documents(plan.iter()))),
            ));
        }
        let trouble =
            *self.rng.one_of(&[Trouble::Paused, Trouble::LosesLease, Trouble::EditedByHand]);
        let moment = if is_first { usize::MAX } else { self.rng.below(16) };
        let at = self.rng.below(CLUSTERS.len());

        let before = self.snapshots().await;
        let (outcome, is_disturbed) = self.disturbed(request, trouble, at, moment).await?;
        let after = self.snapshots().await;
        let names = plans.each_ref().map(|plan| {
            Vec::from_iter(plan.iter().map(|object| text(&object["metadata"]["name"])))
        });
        let summary = &outcome.summary;
        let notes = summary.rows.iter().filter(|row| !row.because.is_empty());
        let notes: Vec<_> =
            notes.map(|row| format!("{}: {:.200}", row.component, row.because)).collect();
        self.log.push(format!(
            "undeploy={undeploys} rollback={rolls_back} prune={prunes} wait={waits} {names:?} \
             {:?}\n    {:?} {:?} {notes:?} {:?}",
            is_disturbed.then_some((trouble, CLUSTERS[at], moment)),
            outcome.verdict(),
            summary.clusters,
            summary.warnings,
        ));
        // A prune comes after the last step, and is not rolled back.
        let has_failed = summary.cancelled_by() == CancelledBy::Failure
            || outcome
                .results
                .iter()
                .any(|result| result.outcome() != switchyard_proto::v1::Outcome::Succeeded);
        anyhow::ensure!(
            !has_failed || outcome.verdict() != Verdict::Succeeded,
            "the verdict hides a failure"
        );
        let is_cut_short =
            is_disturbed && trouble != Trouble::EditedByHand && (prunes || undeploys);
        for (ix, name) in CLUSTERS.into_iter().enumerate() {
            let trouble = Some(trouble).filter(|_| is_disturbed && ix == at);
            let state = summary
                .clusters
                .iter()
                .find(|listed| listed.cluster == name)
                .context("no state")?
                .state();
            self.seen.push(format!("{state:?} {trouble:?}"));
            let must_revert = rolls_back && has_failed && trouble.is_none();
            let may_not_know = is_cut_short || trouble == Some(Trouble::Paused);
            let before = &before[ix];
            let after = &after[ix];
            Run { plan: &plans[ix], prunes, must_revert, may_not_know, state, before, after }
                .check()
                .context(name)?;
        }
        Ok(())
    }

    /// Runs a request. The trouble begins on the cluster `at` once it has seen `moment` requests
    /// for the namespace, if it does.
    async fn disturbed(
        &self,
        request: PlanRequest,
        trouble: Trouble,
        at: usize,
        moment: usize,
    ) -> anyhow::Result<(Outcome, bool)> {
        let proxy = Proxy::before(&self.clusters[at]).await?;
        let gate = Gate::shut();
        let scope = format!("/{}/", self.id);
        proxy.add(
            Rule::any(&scope, Fault::Hold(gate.clone()))
                .sparing_locks()
                .after(moment.try_into().unwrap_or(u32::MAX)),
        );
        let access = self.clusters.iter().enumerate().map(|(ix, cluster)| {
            let kubeconfig = if ix == at { proxy.kubeconfig() } else { cluster.kubeconfig_admin() };
            client::kubeconfig(cluster.name(), kubeconfig.to_string())
        });
        let plan = self.client.plan(request).await?;
        let lease = lease(&plan.header.design.as_ref().context("no design")?.id);
        let held_by = async |holder: &str| {
            self.apis[at].patch(&lease, &json!({"spec": {"holderIdentity": holder}})).await
        };
        let mut is_disturbed = false;
        let disturb = async {
            while proxy
                .wait_for(moment.saturating_add(1), |seen| {
                    seen.path.contains(&scope) && !seen.is_about_a_lock()
                })
                .await
                .is_err()
            {}
            is_disturbed = true;
            match trouble {
                Trouble::Paused => proxy.add(Rule::any("/", Fault::Ignore)),
                Trouble::LosesLease => {
                    held_by("somebody else").await.unwrap();
                    // The next renewal shows it.
                    tokio::time::sleep(Duration::from_secs(2)).await;
                    gate.open();
                }
                Trouble::EditedByHand => {
                    self.apis[at].set_image(&placed(&self.id, "Deployment", "web"), "hotfix").await;
                    gate.open();
                }
            }
            std::future::pending().await
        };
        let outcome = tokio::select! {
            outcome = async {
                self.client.execute(plan, access.collect()).await?.finish().await
            } => {
                outcome?
            }
            () = disturb => unreachable!(),
        };
        // An undeploy may have removed it.
        assert!(matches!(held_by("").await, Ok(_) | Err(404)));
        Ok((outcome, is_disturbed))
    }

    async fn snapshots(&self) -> Vec<Snapshot> {
        let snapshot = async |api: &ClusterApi| {
            let list = async |kind: &str| {
                let list = api
                    .send("GET", &path(&placed(&self.id, kind, "")), &Value::Null)
                    .await
                    .unwrap();
                list["items"].as_array().unwrap().clone()
            };
            let pods = list("Pod").await;
            let objects =
                join_all([&MOUNTED[..], &["Deployment", "Widget"]].concat().into_iter().map(list))
                    .await;
            let objects = objects
                .concat()
                .into_iter()
                .filter(|object| object["metadata"]["labels"]["version"].is_string());
            Snapshot {
                objects: objects
                    .map(|object| (text(&object["metadata"]["name"]).to_owned(), object))
                    .collect(),
                pods,
            }
        };
        join_all(self.apis.iter().map(snapshot)).await
    }
}
