//! Seeded sequences of runs on two clusters that differ, and of what others do between them. Each
//! cluster is checked against a model of its own.

mod cluster;
mod model;

use std::collections::BTreeMap;

use anyhow::Context as _;
use futures::{StreamExt as _, future::join_all, stream};
use serde_json::Value;
use switchyard_proto::{
    derived::instance_id,
    v1::{ClusterAccess, Existing, OnFailure},
};
use switchyard_tests::{
    client::{self, Client, Outcome},
    fault::{Canned, Fault, Proxy, Rule},
    harness::{
        control_planes::heavy,
        design::design,
        objects::{object, with},
        outcomes::left_overs,
        random::Rng,
        request::Request,
        seeds::{has_fixed_seeds, seeds},
        wait::HISTORY_TIMEOUT,
    },
    programs::Program,
    sandbox::{Cluster, ControlPlane},
};

use self::{
    cluster::{COMPONENTS, ModelledCluster, namespace, placed},
    model::Run,
};

const RUNS: usize = 7;
/// Histories mostly wait, for the namespace controller above all. On a busy machine, more of them
/// would only queue in their API server.
const AT_ONCE: usize = 8;
const CLUSTERS: [&str; 2] = ["east", "west"];
/// Design, instance and default namespace of each deployment.
const DEPLOYMENTS: [(&str, &str, usize); 4] =
    [("a", "", 0), ("a", "", 1), ("a", "two", 1), ("b", "", 0)];

struct History<'a> {
    sites: [ModelledCluster<'a>; 2],
    client: &'a Client,
    rng: Rng,
    tag: String,
    log: Vec<String>,
    fates: Vec<String>,
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn nothing_is_deleted_that_must_stay_and_the_rest_goes_as_the_dry_run_says() {
    let _turn = heavy().await;
    let builder = ControlPlane::builder().cluster(CLUSTERS[0]).cluster(CLUSTERS[1]);
    let control_plane = builder.controller_manager().start().await.unwrap();
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = Program::Executor.prepare().start().await.unwrap();
    let clusters = control_plane.clusters();
    let client = &Client::connect(&planner.url(), &executor.url()).await.unwrap();
    let apis = &join_all(clusters.iter().map(Cluster::api)).await;
    let histories = stream::iter(seeds(3, 12..24)).map(async |seed| {
        let tag = format!("h{seed}");
        let sites = [0, 1].map(|ix| ModelledCluster::new(&clusters[ix], &apis[ix], &tag));
        let mut history =
            History { sites, client, rng: Rng(seed), tag, log: Vec::new(), fates: Vec::new() };
        let result = history.play().await;
        if let Err(error) = &result {
            eprintln!("seed {seed}: {error:#}\n  {}", history.log.join("\n  "));
        }
        join_all(history.sites.iter().map(ModelledCluster::clean_up)).await;
        println!("seed {seed} is done");
        (result.err().map(|_| seed), history.fates)
    });
    let (failed, fates): (Vec<_>, Vec<_>) = histories.buffer_unordered(AT_ONCE).unzip().await;
    let mut counts = BTreeMap::<String, usize>::new();
    fates.into_iter().flatten().for_each(|fate| *counts.entry(fate).or_default() += 1);
    eprintln!("{counts:?}");
    assert_eq!(failed.into_iter().flatten().collect::<Vec<_>>(), [0_u64; 0], "seeds that failed");
    for fate in [
        "REMOVED",
        "SHARED",
        "KEEP_ANNOTATION",
        "COPY",
        "NOT_OURS",
        "OTHER_INSTANCE",
        "STILL_NEEDED",
    ] {
        assert!(!has_fixed_seeds() || counts.contains_key(fate), "no history led to {fate}");
    }
}

impl History<'_> {
    async fn play(&mut self) -> anyhow::Result<()> {
        let few = [(); 3].map(|()| self.rng.below(DEPLOYMENTS.len()));
        for site in &mut self.sites {
            site.begin_with(
                (0..COMPONENTS.len()).filter(|&ix| self.rng.percent(if ix < 3 { 40 } else { 85 })),
            );
        }
        for number in 0..RUNS {
            let who = *self.rng.one_of(&few);
            let id = self.id(who);
            for site in &mut self.sites {
                for _ in 0..self.rng.below(3).min(number) {
                    site.edit(who, &mut self.rng);
                }
                for _ in 0..self.rng.below(3) {
                    let done = site.disturb(id.clone(), self.log.len(), &mut self.rng).await;
                    self.log.extend(done.map(|what| format!("{}: {what}", site.cluster.name())));
                }
            }
            let runs = self.run(who, number).await?;
            for (site, run) in self.sites.iter_mut().zip(runs) {
                self.fates.extend(run.before.keys().filter_map(|key| run.fate(&run.real, key)));
                site.model.check(&run).context(run.cluster)?;
                site.model.update(&run);
                site.model.retain(&site.now);
            }
        }
        Ok(())
    }

    fn id(&self, who: usize) -> String {
        instance_id(&format!("{}{}", self.tag, DEPLOYMENTS[who].0), DEPLOYMENTS[who].1)
    }

    /// Does a dry run and a run on both clusters. Returns them as each cluster has seen them.
    async fn run(&mut self, who: usize, number: usize) -> anyhow::Result<Vec<Run>> {
        let (name, instance, side) = DEPLOYMENTS[who];
        let default_namespace = namespace(&self.tag, side);
        let undeploys = number > 1 && self.rng.percent(35);
        let prunes = number > 0 && self.rng.percent(60);
        let rolls_back = self.rng.percent(20);
        let existing = *self.rng.one_of(&[
            Existing::Share,
            Existing::Share,
            Existing::Share,
            Existing::TakeOver,
            Existing::Adopt,
            Existing::Refuse,
        ]);
        let user = (self.id(who), default_namespace.clone());
        self.log.push(format!(
            "{user:?} undeploy={undeploys} prune={prunes} rollback={rolls_back} {existing:?}"
        ));

        let mut designs = Vec::new();
        let mut plans = Vec::new();
        for site in &mut self.sites {
            // Now and then a design has no objects, as after a typo.
            let mut objects = if self.rng.percent(4) { Vec::new() } else { site.objects(who) };
            if !undeploys && self.rng.percent(if rolls_back { 35 } else { 3 }) {
                objects.push(broken_after(&objects));
            }
            let plan = placed(&objects, &default_namespace);
            if !undeploys && site.make_way_for(&plan).await {
                self.log.push(format!("  {}: removed the finalizers", site.cluster.name()));
            }
            self.log.push(format!("  {}: {:?}", site.cluster.name(), plan.keys()));
            designs
                .push(design(&format!("{}{name}", self.tag), &objects.iter().collect::<Vec<_>>()));
            plans.push(plan);
        }
        let mut request =
            Request::of(&designs[0]).default_namespace(&default_namespace).options(|options| {
                options.set_existing(existing);
                options.set_on_failure(if rolls_back {
                    OnFailure::RollBack
                } else {
                    OnFailure::Continue
                });
            });
        request.0.design = Some(client::by_cluster(
            CLUSTERS.into_iter().zip(designs.iter().map(Value::to_string)),
        ));
        request.0.clusters = CLUSTERS.map(String::from).into();
        request.0.instance = instance.into();
        request = if prunes { request.prune() } else { request };
        request = if undeploys { request.undeploy() } else { request };

        let (dry, real) = self.try_and_run(request).await?;
        let mut runs = Vec::new();
        for ((site, plan), cluster) in self.sites.iter_mut().zip(plans).zip(CLUSTERS) {
            let before = site.now.clone();
            site.settle().await;
            runs.push(Run {
                cluster,
                user: user.clone(),
                plan,
                undeploys,
                prunes,
                rolls_back,
                has_lost_lease: site.lost_leases.contains(&user.0),
                before,
                after: site.now.clone(),
                dry: dry.clone(),
                real: real.clone(),
            });
        }
        Ok(runs)
    }

    /// Returns the outcomes of the dry run and of the run. Now and then, a cluster throttles a list
    /// during the run.
    async fn try_and_run(&mut self, mut request: Request) -> anyhow::Result<(Outcome, Outcome)> {
        let direct = |site: &ModelledCluster<'_>| {
            client::kubeconfig(site.cluster.name(), site.cluster.kubeconfig_admin().to_string())
        };
        let mut access: Vec<ClusterAccess> = self.sites.iter().map(direct).collect();
        let dry = self.client.run(request.dry(), access.clone()).await.context("dry run")?;
        // Only the run waits for a finalizer. A dry run that timed out would not name all that the
        // run deletes.
        if self.sites.iter().any(ModelledCluster::has_finalizer) {
            request = request.timeout(HISTORY_TIMEOUT);
        }
        let mut proxy = None;
        if self.rng.percent(10) {
            let list = self.rng.one_of(&[
                "/api/v1/persistentvolumeclaims",
                "/apis/apps/v1/deployments",
                "/api/v1/namespaces",
            ]);
            let throttle = Rule::get(list, Fault::Respond(Canned::status(429).retry_after(0)))
                .whole()
                .times(1 + self.rng.below(3) as u32);
            let proxy = proxy.insert(Proxy::before(self.sites[0].cluster).await?);
            proxy.add(throttle);
            access[0] = client::kubeconfig(CLUSTERS[0], proxy.kubeconfig().to_string());
        }
        let real = self.client.run(request.0, access).await.context("run")?;
        self.log_outcome("dry run", &dry);
        self.log_outcome("run", &real);
        Ok((dry, real))
    }

    fn log_outcome(&mut self, what: &str, outcome: &Outcome) {
        let errors = left_overs(outcome).flat_map(|left| &left.error).map(|error| &error.message);
        let notes = outcome
            .summary
            .rows
            .iter()
            .map(|row| &row.because)
            .chain(errors)
            .chain(&outcome.summary.warnings);
        let notes: Vec<_> =
            notes.filter(|note| !note.is_empty()).map(|note| format!("{note:.200}")).collect();
        self.log.push(format!(
            "  {what}: {:?} {:?} {notes:?}",
            outcome.verdict(),
            switchyard_tests::harness::outcomes::fates(outcome)
        ));
    }
}

/// Returns a component that the API server refuses, and that depends on all of `objects`.
fn broken_after(objects: &[Value]) -> Value {
    let names: Value = objects.iter().map(|earlier| earlier["metadata"]["name"].clone()).collect();
    let broken = with(&object("ClusterRole", "broken", ""), "metadata labels !", "x");
    with(&with(&broken, "dependsOn", names), "id", "broken")
}
