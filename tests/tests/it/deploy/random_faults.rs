//! Random designs with random faults on three clusters, which differ for every other seed. The
//! results are compared with the [model](self::model) of the rules and with the objects on the
//! clusters.

mod model;

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use serde_json::json;
use switchyard_proto::v1::{self, Operation, PlanRequest, Verdict, execute_response::Event};
use switchyard_tests::{
    client::{self, Client},
    embedded::Executor,
    fault::{Canned, Fault, Loss, Proxy, Rule},
    harness::{
        control_planes::heavy, design::Design, random::Rng, seeds::seeds, services::Services,
        wait::LIMIT,
    },
    sandbox::ControlPlane,
};

use self::model::{Ending, Fate};

const CLUSTERS: [&str; 3] = ["east", "west", "north"];
/// Number of concurrent designs.
const AT_ONCE: usize = 3;

const SOME_CLUSTERS: [[bool; 3]; 4] =
    [[true, false, false], [false, true, false], [false, true, true], [true, false, true]];

/// A kind, and the path of its objects.
const KINDS: [(&str, &str, &str); 4] = [
    ("v1", "ConfigMap", "/api/v1/namespaces/NS/configmaps"),
    ("v1", "Secret", "/api/v1/namespaces/NS/secrets"),
    ("v1", "ServiceAccount", "/api/v1/namespaces/NS/serviceaccounts"),
    (
        "rbac.authorization.k8s.io/v1",
        "Role",
        "/apis/rbac.authorization.k8s.io/v1/namespaces/NS/roles",
    ),
];

struct Component {
    name: String,
    /// Path of the component's object.
    path: String,
    /// Whether every API server refuses it as invalid.
    is_invalid: bool,
    /// Whether the design of each cluster has it.
    is_on: [bool; 3],
}

impl Component {
    /// Counts the requests with this method that the proxy has seen for the component's object.
    fn requests(&self, proxy: &Proxy, method: &str) -> usize {
        proxy.count(|seen| seen.method.as_str() == method && seen.path == self.path)
    }
}

/// A random design. Each component needs some of the earlier ones.
struct Drawn {
    /// That of each cluster.
    designs: [Design; 3],
    components: Vec<Component>,
    /// What each needs on any cluster.
    needs: Vec<Vec<usize>>,
}

fn draw(rng: &mut Rng, namespace: &str, clusters_differ: bool) -> Drawn {
    let count = 4 + rng.below(16);
    let sparse = rng.percent(50);
    let empty = Design::new();
    let mut designs = CLUSTERS.map(|_| empty.next_version().drawing("picture"));
    let mut components = Vec::<Component>::new();
    let mut needs = Vec::<Vec<usize>>::new();
    for index in 0..count {
        let most = if sparse { 1 } else { 3 };
        let is_on = match index {
            1.. if clusters_differ && rng.percent(40) => *rng.one_of(&SOME_CLUSTERS),
            _ => [true; 3],
        };
        let mut needed: Vec<usize> = match index {
            0 => Vec::new(),
            _ => (0..rng.below(most + 1)).map(|_| rng.below(index)).collect(),
        };
        needed.retain(|&need| {
            (0..CLUSTERS.len()).any(|cluster| is_on[cluster] && components[need].is_on[cluster])
        });
        // A dependency on a drawing is always satisfied.
        let drawing = rng.percent(10).then_some("picture");
        let (version, kind, collection) = KINDS[rng.below(KINDS.len())];
        let is_invalid = kind == "ConfigMap" && rng.percent(12);
        let data = match (kind, is_invalid) {
            (_, true) => ", data: {'no such key!': x}",
            ("ConfigMap", _) => ", data: {a: b}",
            ("Secret", _) => ", stringData: {a: b}",
            ("Role", _) => ", rules: []",
            _ => "",
        };
        let name = format!("component-{index:02}");
        for cluster in (0..CLUSTERS.len()).filter(|&cluster| is_on[cluster]) {
            let there =
                needed.iter().map(|&need| &components[need]).filter(|need| need.is_on[cluster]);
            let names: Vec<_> = there.map(|need| need.name.as_str()).chain(drawing).collect();
            let site = site(clusters_differ, index, cluster);
            let configuration =
                format!("{{metadata: {{namespace: {namespace}, labels: {{site: {site}}}}}{data}}}");
            let design = std::mem::replace(&mut designs[cluster], empty.next_version());
            designs[cluster] = design.with_id(
                &name,
                ("kubernetes", &name),
                (version, kind),
                &names,
                &configuration,
            );
        }
        let path = format!("{}/{name}", collection.replace("NS", namespace));
        components.push(Component { name, path, is_invalid, is_on });
        needs.push(needed);
    }
    Drawn { designs, components, needs }
}

fn clusters_differ(seed: u64) -> bool {
    seed % 2 == 1
}

/// Returns a label of a component's object on a cluster.
fn site(clusters_differ: bool, component: usize, cluster: usize) -> &'static str {
    if clusters_differ { CLUSTERS[cluster.min(component % CLUSTERS.len())] } else { "any" }
}

/// Draws the proxy's rules for one object in a deploy, and the expected result.
fn trouble_up(rng: &mut Rng, path: &str) -> (Vec<Rule>, Fate) {
    let respond =
        |code, reason: &str| Fault::Respond(Canned::refusal(code, reason, "not today", json!({})));
    let patch = |fault| Rule::patch(path, fault).whole();
    match rng.below(100) {
        0..5 => (vec![patch(respond(403, "Forbidden"))], Fate::Refused),
        5..9 => (vec![patch(respond(422, "Invalid"))], Fate::Refused),
        // Repeatedly closed connections would also affect other objects, which the model does not
        // expect.
        9..12 => (vec![Rule::any(path, Fault::Lose(Loss::Reset)).whole()], Fate::Unknown),
        12..17 => (vec![patch(respond(503, "ServiceUnavailable")).times(1)], Fate::Done),
        17..22 => (vec![patch(Fault::Lose(Loss::HalfBody)).times(1)], Fate::Done),
        22..25 => (vec![patch(respond(500, "InternalError")).times(1)], Fate::Done),
        _ => (Vec::new(), Fate::Done),
    }
}

/// Reports whether a design's executor takes Leases. Most do, as by default.
fn has_leases(seed: u64) -> bool {
    !seed.is_multiple_of(4)
}

/// Draws the same for an existing object in an undeploy.
fn trouble_down(rng: &mut Rng, path: &str, has_leases: bool) -> (Vec<Rule>, Fate) {
    let respond =
        |code, reason: &str| Fault::Respond(Canned::refusal(code, reason, "not today", json!({})));
    match rng.below(100) {
        0..6 => (vec![Rule::delete(path, respond(403, "Forbidden")).whole()], Fate::Refused),
        // With Leases an undeploy reads an object only after a lost response, so whether this hits
        // would be chance.
        6..10 if !has_leases => {
            (vec![Rule::get(path, respond(403, "Forbidden")).whole()], Fate::Refused)
        }
        10..15 => (
            vec![Rule::delete(path, respond(503, "ServiceUnavailable")).whole().times(1)],
            Fate::Done,
        ),
        15..20 => (
            vec![Rule::delete(path, Fault::Lose(Loss::BeforeHeaders)).whole().times(1)],
            Fate::Done,
        ),
        _ => (Vec::new(), Fate::Done),
    }
}

/// One design, and access to its clusters.
struct Trial<'a> {
    clusters: &'a ControlPlane,
    seed: u64,
    drawn: Drawn,
    proxies: Vec<Proxy>,
    client: Client,
    /// Whether the object exists, by component and cluster. `None` if that cannot be known.
    there: Vec<[Option<bool>; 3]>,
    _executor: Executor,
}

impl<'a> Trial<'a> {
    async fn new(clusters: &'a ControlPlane, seed: u64, rng: &mut Rng) -> Self {
        let namespace =
            format!("random-{seed}-{}", &uuid::Uuid::new_v4().simple().to_string()[..8]);
        let mut proxies = Vec::new();
        for cluster in clusters.clusters() {
            cluster.api().await.create_namespace(&namespace).await;
            proxies.push(Proxy::before(cluster).await.unwrap().with_locks_apart());
        }
        let lock = if has_leases(seed) { "lease" } else { "process" };
        let executor = Executor::start(&["--run-lock", lock]).await.unwrap();
        let client =
            Client::connect(&Services::shared().await.planner.url(), executor.url()).await.unwrap();
        let drawn = draw(rng, &namespace, clusters_differ(seed));
        let there = vec![[Some(false); 3]; drawn.components.len()];
        Self { clusters, seed, drawn, proxies, client, there, _executor: executor }
    }

    async fn run(&self, operation: Operation) -> client::Outcome {
        let mut request = client::deploy(self.drawn.designs[0].text(), &CLUSTERS);
        if clusters_differ(self.seed) {
            request.design = Some(client::by_cluster(
                CLUSTERS.into_iter().zip(self.drawn.designs.iter().map(Design::text)),
            ));
        }
        let request = PlanRequest { operation: operation.into(), ..request };
        let named = CLUSTERS.iter().zip(&self.proxies);
        let access = named
            .map(|(name, proxy)| client::kubeconfig(name, proxy.kubeconfig().to_string()))
            .collect();
        let run = tokio::time::timeout(LIMIT, self.client.run(request, access)).await;
        run.expect("the run ends").expect("the run starts")
    }

    /// Deploys with a fault for each object, and checks all results.
    async fn up(&mut self, mut trouble: impl FnMut(&str) -> (Vec<Rule>, Fate)) {
        self.forget();
        let mut fates = Vec::new();
        for Component { path, is_invalid, is_on, .. } in &self.drawn.components {
            let each = self.proxies.iter().zip(is_on).map(|(proxy, is_on)| {
                let (rules, fate) = trouble(path);
                if !is_on {
                    return Fate::Done;
                }
                if *is_invalid {
                    return Fate::Refused;
                }
                rules.into_iter().for_each(|rule| proxy.add(rule));
                fate
            });
            fates.push(each.collect::<Vec<_>>());
        }

        let outcome = self.run(Operation::Deploy).await;

        self.fail_unsent_writes(&mut fates);
        let endings = model::endings(&self.drawn.needs, &fates);
        self.compare(&outcome, &endings, &self.drawn.needs, "PATCH");
        for (index, ending) in endings.iter().enumerate() {
            for (cluster, fate) in fates[index].iter().enumerate() {
                let there = &mut self.there[index][cluster];
                *there = match (ending, fate) {
                    // Not sent, or refused, so unchanged.
                    (Ending::Withheld { .. }, _) | (_, Fate::Refused) => *there,
                    (_, Fate::Done) => Some(self.drawn.components[index].is_on[cluster]),
                    (_, Fate::Unknown) => None,
                };
            }
        }
        self.look().await;
    }

    /// Expects a failure instead of an unknown result for each write that was never sent. The
    /// executor reads an object before it writes it. If that read is a request of its own, and not
    /// part of a list, it is the request whose responses are lost.
    fn fail_unsent_writes(&self, fates: &mut [Vec<Fate>]) {
        for (component, fates) in self.drawn.components.iter().zip(fates) {
            for (proxy, fate) in self.proxies.iter().zip(fates) {
                if *fate == Fate::Unknown && component.requests(proxy, "PATCH") == 0 {
                    *fate = Fate::Refused;
                }
            }
        }
    }

    /// Undeploys with a fault for each object, and checks all results. `strangers` are objects that
    /// others have taken over.
    async fn down(
        &mut self,
        strangers: &[(usize, usize)],
        mut trouble: impl FnMut(&str) -> (Vec<Rule>, Fate),
    ) {
        self.forget();
        let mut fates = Vec::new();
        for (index, Component { path, .. }) in self.drawn.components.iter().enumerate() {
            let each = self.proxies.iter().enumerate().map(|(cluster, proxy)| {
                let (rules, fate) = trouble(path);
                match self.there[index][cluster] {
                    Some(true) if strangers.contains(&(index, cluster)) => Fate::Refused,
                    Some(true) => {
                        rules.into_iter().for_each(|rule| proxy.add(rule));
                        fate
                    }
                    _ => Fate::Done,
                }
            });
            fates.push(each.collect::<Vec<_>>());
        }
        let needed_by = model::turned_round(&self.drawn.needs);
        let endings = model::endings(&needed_by, &fates);
        let outcome = self.run(Operation::Undeploy).await;
        self.compare(&outcome, &endings, &needed_by, "DELETE");
        for (index, ending) in endings.iter().enumerate() {
            for (cluster, fate) in fates[index].iter().enumerate() {
                if !matches!(ending, Ending::Withheld { .. }) && *fate == Fate::Done {
                    self.there[index][cluster] = Some(false);
                }
            }
        }
        self.look().await;
    }

    /// Compares the outcome of a run with the model.
    fn compare(
        &self,
        outcome: &client::Outcome,
        endings: &[Ending],
        needs: &[Vec<usize>],
        method: &str,
    ) {
        let components = &self.drawn.components;
        let index =
            |name: &str| components.iter().position(|component| component.name == name).unwrap();
        assert_eq!(
            outcome.results.len(),
            components.len(),
            "seed {}: every component has one result",
            self.seed
        );
        assert_eq!(outcome.summary.rows.len(), components.len(), "seed {}: and one row", self.seed);
        for (component, ending) in components.iter().zip(endings) {
            let result = outcome.result(&component.name).unwrap();
            let about = format!("seed {}, {method} of {}: {result:#?}", self.seed, component.name);
            let wanted = match ending {
                Ending::Succeeded => v1::Outcome::Succeeded,
                Ending::Failed => v1::Outcome::Failed,
                Ending::Indeterminate => v1::Outcome::Indeterminate,
                Ending::Withheld { .. } => v1::Outcome::Withheld,
            };
            assert_eq!(result.outcome(), wanted, "{about}");
            let row =
                outcome.summary.rows.iter().find(|row| row.step_id == result.step_id).unwrap();
            assert_eq!(row.outcome(), wanted, "{about}");
            if let Ending::Withheld { by, roots } = ending {
                let withheld = result.withheld.as_ref().unwrap_or_else(|| panic!("{about}"));
                let direct = index(&withheld.component);
                assert!(by.contains(&direct), "{about}");
                let of_direct = match &endings[direct] {
                    Ending::Withheld { roots, .. } => roots.clone(),
                    _ => [direct].into(),
                };
                let root = index(&withheld.root_component);
                assert!(of_direct.contains(&root) && roots.contains(&root), "{about}");
                let sent = self.proxies.iter().map(|proxy| component.requests(proxy, method));
                assert_eq!(sent.sum::<usize>(), 0, "what is withheld is not sent: {about}");
            } else {
                assert_eq!(
                    result.targets.len(),
                    component.is_on.iter().filter(|is_on| **is_on).count(),
                    "{about}"
                );
            }
        }
        self.assert_order(outcome, needs);
        let verdict = outcome.verdict();
        let all = endings.iter().all(|ending| *ending == Ending::Succeeded);
        let none = endings.iter().all(|ending| *ending != Ending::Succeeded);
        let wanted = match (all, none) {
            (true, _) => Verdict::Succeeded,
            (_, true) => Verdict::Failed,
            _ => Verdict::Partial,
        };
        assert_eq!(verdict, wanted, "seed {}: {:#?}", self.seed, outcome.summary);
    }

    /// Checks that each step starts after the end of those it needs.
    fn assert_order(&self, outcome: &client::Outcome, needs: &[Vec<usize>]) {
        let mut started = BTreeMap::new();
        let mut ended = BTreeMap::new();
        for event in &outcome.events {
            match &event.event {
                Some(Event::StepStarted(step)) => {
                    started.insert(step.component.clone(), event.sequence);
                }
                Some(Event::StepResult(result)) => {
                    ended.insert(result.component.clone().unwrap_or_default().name, event.sequence);
                }
                _ => {}
            }
        }
        for (component, needed) in self.drawn.components.iter().zip(needs) {
            let Some(start) = started.get(&component.name) else { continue };
            for &need in needed {
                let end = ended[&self.drawn.components[need].name];
                assert!(end < *start, "seed {}: {} started too early", self.seed, component.name);
            }
        }
    }

    /// Checks the objects on the clusters.
    async fn look(&mut self) {
        for (index, component) in self.drawn.components.iter().enumerate() {
            for (place, cluster) in self.clusters.clusters().iter().enumerate() {
                let found = cluster.api().await.read(&component.path).await;
                let wanted = self.there[index][place].get_or_insert(found.is_some());
                let wanted = wanted.then(|| json!(site(clusters_differ(self.seed), index, place)));
                let found = found.map(|object| object["metadata"]["labels"]["site"].clone());
                assert_eq!(
                    wanted,
                    found,
                    "seed {}: {} on {}",
                    self.seed,
                    component.name,
                    cluster.name()
                );
            }
        }
    }

    fn forget(&self) {
        for proxy in &self.proxies {
            proxy.clear();
            proxy.forget();
        }
    }

    /// Gives some objects the ownership label of another design, and returns them.
    async fn make_strangers(&self, rng: &mut Rng) -> Vec<(usize, usize)> {
        let mut strangers = Vec::new();
        for (index, component) in self.drawn.components.iter().enumerate() {
            for (place, cluster) in self.clusters.clusters().iter().enumerate() {
                if self.there[index][place] == Some(true) && rng.percent(2) {
                    let label =
                        json!({"metadata": {"labels": {"design.meshery.io/id": "another"}}});
                    cluster.api().await.write("PATCH", &component.path, &label).await;
                    strangers.push((index, place));
                }
            }
        }
        strangers
    }
}

async fn try_one(clusters: &ControlPlane, seed: u64) {
    let mut rng = Rng(seed);
    let mut trial = Trial::new(clusters, seed, &mut rng).await;
    trial.up(|path| trouble_up(&mut rng, path)).await;
    // Again without faults: withheld components are applied, and existing objects stay.
    trial.up(|_| (Vec::new(), Fate::Done)).await;
    let strangers = trial.make_strangers(&mut rng).await;
    trial.down(&strangers, |path| trouble_down(&mut rng, path, has_leases(seed))).await;
    trial.down(&strangers, |_| (Vec::new(), Fate::Done)).await;
}

/// Random designs with random faults are deployed and undeployed, and their order and results are
/// checked against the model. A failure names its seed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn designs_and_faults_at_random_come_out_as_the_rules_say() {
    let _cores = heavy().await;
    let seeds = seeds(4, 1..37);
    let clusters = CLUSTERS
        .iter()
        .fold(ControlPlane::builder(), |builder, name| builder.cluster(name))
        .start()
        .await
        .unwrap();
    stream::iter(seeds).for_each_concurrent(AT_ONCE, |seed| try_one(&clusters, seed)).await;
}
