//! A run of 300 components on two clusters that differ is disturbed at a seeded moment, and ends as
//! if it had not been.
//!
//! Three executors share a PostgreSQL behind a balancer.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use switchyard_proto::v1::{Change, ExecuteResponse, OnFailure, Outcome, Prune, Verdict};
use switchyard_tests::{
    client::{self, Execution},
    fault::{Fault, Gate, Rule, Seen},
    fleet::Watcher,
    harness::{
        control_planes::heavy,
        objects::with,
        random::Rng,
        seeds::{has_fixed_seeds, seeds},
        wait::{eventually, within},
    },
    plan::Draft,
};

use super::fixture::{App, State, Store, StoreFixture, TERM, resumed};

const COMPONENTS: usize = 300;

/// Number of components in a tier. The first, its head, depends on the whole tier before, and the
/// others depend on the head. So while the write of a head is held, the run has no other request
/// under way.
const TIER: usize = 30;

/// Further components of the last tier, each with the cluster that lacks it.
const PLACED: [(&str, &str); 2] = [("only-east", "west"), ("only-west", "east")];

/// What an executor logs when it has given up a run that is no longer its own.
const LOST: &str = "run left to another executor";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Disturbance {
    /// The owner is killed.
    Kill,
    /// The owner stands still until its successor has ended the run.
    Pause,
    /// PostgreSQL is restarted.
    Restart,
    /// PostgreSQL is away until the owner's claim has expired.
    Outage,
    /// The same, but PostgreSQL only refuses writes.
    ReadOnly,
    /// PostgreSQL has no room for events until an executor has noticed that.
    Full,
    /// The open connections to PostgreSQL carry nothing more.
    Silence,
    /// A backup is made, and restored after the end of the run.
    Restore,
    /// All executors are replaced in turn.
    RollingRestart,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Deployment,
    Rollback,
}

const DISTURBANCES: [Disturbance; 9] = [
    Disturbance::Kill,
    Disturbance::Pause,
    Disturbance::Restart,
    Disturbance::Outage,
    Disturbance::ReadOnly,
    Disturbance::Full,
    Disturbance::Silence,
    Disturbance::Restore,
    Disturbance::RollingRestart,
];

/// Returns the disturbances to try, each with the seed of its moment. The seeds take the
/// disturbances in turn, so nine in a row try all of them.
fn trials(fixed: &[(Disturbance, u64)]) -> Vec<(Disturbance, u64)> {
    let mut trials: Vec<_> = seeds(1, 0..0)
        .into_iter()
        .map(|seed| (DISTURBANCES[seed as usize % DISTURBANCES.len()], seed))
        .collect();

    if has_fixed_seeds() {
        trials.extend(fixed);
    }
    trials
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn deployment_ends_as_if_it_had_not_been_disturbed() {
    let _cores = heavy().await;
    let Some(mut fixture) = StoreFixture::real(Store::Relayed, 3, Some(TERM)).await else { return };
    // Each design begins with an object that the run has to prune.
    let prepare = async |fixture: &StoreFixture| {
        let app = App::new().await;
        fixture
            .run(&app.on(&["east", "west"]).apply("old", &[], &app.config_map("old", "1")))
            .await;
        let draft = design(&app, |_| Some(1)).options(|options| options.set_prune(Prune::Delete));
        (app, draft.options(|options| options.allow_prune_all = true))
    };
    let (app, draft) = prepare(&fixture).await;
    assert_eq!(fixture.run(&draft).await.verdict(), Verdict::Succeeded);
    let wanted = without_digests(app.state().await);
    assert_eq!(wanted.len(), 2 * COMPONENTS + PLACED.len());

    let fixed = [
        (Disturbance::Kill, 1),
        (Disturbance::Pause, 3),
        (Disturbance::Outage, 4),
        (Disturbance::Silence, 5),
        (Disturbance::Restore, 6),
    ];
    for (disturbance, seed) in trials(&fixed) {
        let (app, draft) = prepare(&fixture).await;
        let outcome =
            disturb(&mut fixture, &app, &draft, disturbance, (Phase::Deployment, COMPONENTS), seed)
                .await;
        let failed: Vec<_> =
            outcome.summary.rows.iter().filter(|row| row.outcome() != Outcome::Succeeded).collect();
        assert_eq!((outcome.verdict(), failed), (Verdict::Succeeded, vec![]));
        assert_same(&without_digests(app.state().await), &wanted);
        // A repeated write finds its object unchanged. If it cannot tell that the run has created
        // it, it has to say so.
        let untrue: Vec<_> = outcome
            .targets()
            .filter(|target| target.change() != Change::Created && target.warnings.is_empty())
            .collect();
        assert!(untrue.is_empty(), "{untrue:#?}");
        assert_eq!(outcome.summary.left_overs, 2);
    }
}

/// With an even seed the disturbance comes before the failure, so that the successor reverts what
/// its predecessor has written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollback_ends_as_if_it_had_not_been_disturbed() {
    let _cores = heavy().await;
    let Some(mut fixture) = StoreFixture::real(Store::Relayed, 3, Some(TERM)).await else { return };
    let app = App::new().await;
    // The run that fails changes a third of the components, leaves a third as they are, and creates
    // a third.
    assert_eq!(
        fixture.run(&design(&app, |number| [Some(1), Some(2), None][number % 3])).await.verdict(),
        Verdict::Succeeded
    );
    let before = app.state().await;
    let last_tier: Vec<_> = (COMPONENTS - TIER..COMPONENTS)
        .map(name)
        .chain(PLACED.map(|(name, _)| name.to_owned()))
        .collect();
    let draft = design(&app, |_| Some(2))
        .apply("wrong", &last_tier.iter().map(String::as_str).collect::<Vec<_>>(), &app.wrong())
        .options(|options| options.set_on_failure(OnFailure::RollBack));
    let outcome_of =
        |number| if number % 3 == 1 { Outcome::Succeeded } else { Outcome::RolledBack };
    let mut wanted: BTreeMap<_, _> =
        (0..COMPONENTS).map(|number| (name(number), outcome_of(number))).collect();
    wanted.extend(PLACED.map(|(name, _)| (name.to_owned(), Outcome::RolledBack)));
    wanted.insert("wrong".to_owned(), Outcome::Failed);

    let fixed = [
        (Disturbance::Kill, 1),
        (Disturbance::Kill, 2),
        (Disturbance::ReadOnly, 3),
        (Disturbance::Full, 4),
        (Disturbance::RollingRestart, 5),
    ];
    for (disturbance, seed) in trials(&fixed) {
        let phase = if seed % 2 == 0 {
            (Phase::Deployment, COMPONENTS / 3 * 2)
        } else {
            (Phase::Rollback, COMPONENTS / 3)
        };
        let outcome = disturb(&mut fixture, &app, &draft, disturbance, phase, seed).await;
        let other: Vec<_> = outcome
            .summary
            .rows
            .iter()
            .filter(|row| row.outcome() != wanted[&row.component])
            .collect();
        assert!(other.is_empty(), "{other:#?}");
        assert_same(&app.state().await, &before);
    }
}

/// Runs a plan with one disturbance in a phase that applies so many objects. Checks what caller and
/// watcher see.
async fn disturb(
    fixture: &mut StoreFixture,
    app: &App,
    draft: &Draft,
    disturbance: Disturbance,
    (phase, applies): (Phase, usize),
    seed: u64,
) -> client::Outcome {
    let moment = Moment::draw(app, disturbance, applies, seed);
    // Shown if the test fails.
    println!(
        "seed {seed}: {disturbance:?} in the {phase:?}, after {} writes to {}",
        moment.after, moment.path
    );
    let failure = Gate::shut();
    for proxy in &fixture.proxies {
        proxy.clear();
        proxy.add(Rule::patch("/configmaps/wrong", Fault::Hold(failure.clone())));
        proxy.forget();
    }
    if phase == Phase::Deployment {
        failure.open();
        moment.arm(fixture);
    }
    let (id, execution) = fixture.start(draft).await;
    let caller = tokio::spawn(read_until_it_breaks(execution));
    let watcher = tokio::spawn(Watcher::new(&fixture.fleet.url(), &id).unwrap().finish());
    if phase == Phase::Rollback {
        for proxy in &fixture.proxies {
            proxy.wait_for(1, |seen| seen.is_apply_of("/wrong")).await.unwrap();
        }
        moment.arm(fixture);
        failure.open();
    }
    moment.reached(fixture).await;

    let owner = fixture.fleet.owner(&id).await.unwrap();
    let is_lost = |fixture: &mut StoreFixture| {
        fixture
            .fleet
            .member(owner)
            .log()
            .lines()
            .any(|line| line.contains(LOST) && line.contains(&id))
    };
    let writes = |fixture: &StoreFixture| {
        // It tries to release its Leases, which changes nothing once they have another holder.
        let is_ours = |seen: &Seen| {
            seen.is_write() && !seen.is_about_a_lock() && seen.path.contains(&app.namespace)
        };
        fixture.proxies.iter().map(|proxy| proxy.count(is_ours)).sum::<usize>()
    };
    let mut backup = None;
    let outcome = match disturbance {
        Disturbance::Kill => {
            fixture.fleet.kill(owner);
            fixture.proxies.iter().for_each(|proxy| proxy.clear());
            fixture.fleet.restart(owner).await.unwrap();
            watcher.await
        }
        Disturbance::Pause => {
            fixture.fleet.pause(owner).await.unwrap();
            // The responses wait in its sockets, and would let it go on with the next tier.
            moment.gate.open();
            let outcome = watcher.await;
            let before = writes(fixture);
            fixture.fleet.resume(owner);
            eventually("the former owner to give the run up", async || is_lost(fixture)).await;
            assert!(fixture.fleet.drain(owner).await.unwrap().success());
            assert_eq!(writes(fixture), before, "the former owner writes nothing more");
            fixture.fleet.restart(owner).await.unwrap();
            outcome
        }
        Disturbance::Restart => {
            fixture.own_postgres.as_mut().unwrap().stop().await.unwrap();
            moment.gate.open();
            fixture.own_postgres.as_mut().unwrap().restart().await.unwrap();
            watcher.await
        }
        Disturbance::ReadOnly => {
            fixture.set_read_only(true).await;
            eventually("the claim to expire", async || is_lost(fixture)).await;
            moment.gate.open();
            fixture.set_read_only(false).await;
            watcher.await
        }
        Disturbance::Full => {
            let before = fixture.logged("accepts no writes");
            fixture.set_full(true).await;
            moment.gate.open();
            eventually("a refused write", async || fixture.logged("accepts no writes") > before)
                .await;
            fixture.set_full(false).await;
            watcher.await
        }
        Disturbance::Silence => {
            fixture.relay.as_ref().unwrap().silence();
            moment.gate.open();
            watcher.await
        }
        Disturbance::Restore => {
            backup = Some(fixture.database().dump(&fixture.url).await.unwrap());
            moment.gate.open();
            watcher.await
        }
        Disturbance::RollingRestart => {
            for number in (owner..3).chain(0..owner) {
                assert!(fixture.fleet.drain(number).await.unwrap().success());
                fixture.proxies.iter().for_each(|proxy| proxy.clear());
                fixture.fleet.restart(number).await.unwrap();
            }
            watcher.await
        }
        Disturbance::Outage => {
            fixture.own_postgres.as_mut().unwrap().stop().await.unwrap();
            eventually("the claim to expire", async || is_lost(fixture)).await;
            let before = writes(fixture);
            moment.gate.open();
            eventually("the responses", async || {
                fixture.proxies.iter().all(|proxy| proxy.in_flight() == 0)
            })
            .await;
            assert_eq!(writes(fixture), before, "a run starts nothing once its claim has expired");
            fixture.own_postgres.as_mut().unwrap().restart().await.unwrap();
            watcher.await
        }
    };

    let outcome = outcome.unwrap().unwrap();
    assert!(outcome.events == fixture.watch(&id).await.events, "a sequence number has one meaning");
    let seen_by_caller = within(caller).await.unwrap();
    assert!(
        outcome.events[1..].starts_with(&seen_by_caller),
        "the caller has seen only events that are stored"
    );
    let run = fixture.get(&id).await.run.unwrap();
    assert_eq!(
        (run.last_sequence, run.verdict()),
        (outcome.events.len() as u64, outcome.verdict())
    );
    if let Some(backup) = backup {
        let before = writes(fixture);
        fixture.restore(&backup).await;
        let summary = fixture.watch(&id).await.summary;
        assert!(
            summary.warnings.iter().any(|warning| warning.contains("records that it ended")),
            "{:?}",
            summary.warnings
        );
        assert_eq!(writes(fixture), before, "a run that has ended is not revived");
    }
    let may_keep_owner =
        [Disturbance::Restart, Disturbance::Full, Disturbance::Silence, Disturbance::Restore];
    assert!(
        may_keep_owner.contains(&disturbance) || !resumed(&outcome).is_empty(),
        "{:?}",
        outcome.summary.rows.last()
    );
    outcome
}

async fn read_until_it_breaks(mut execution: Execution) -> Vec<ExecuteResponse> {
    let mut events = Vec::new();
    while let Ok(Some(event)) = execution.next().await {
        events.push(event);
    }
    events
}

/// The point of a run from which its writes are held.
struct Moment {
    /// Indexes of the proxies that hold writes.
    clusters: Vec<usize>,
    /// Part of the path of these writes.
    path: String,
    /// Number of them that pass first.
    after: usize,
    gate: Gate,
}

impl Moment {
    /// Draws one of a phase that applies at least `applies` objects to each cluster.
    fn draw(app: &App, disturbance: Disturbance, applies: usize, seed: u64) -> Self {
        let mut rng = Rng(seed);
        match disturbance {
            // A request that is half sent cannot be taken back, so writes are counted only where
            // none is.
            Disturbance::Pause | Disturbance::Outage | Disturbance::ReadOnly => {
                let path = format!("/configmaps/{}", name(TIER * rng.below(COMPONENTS / TIER)));
                Self { clusters: vec![0, 1], path, after: 0, gate: Gate::shut_for_responses() }
            }
            _ => Self {
                clusters: vec![rng.below(2)],
                path: format!("/namespaces/{}/", app.namespace),
                after: rng.below(applies),
                gate: if rng.percent(50) { Gate::shut() } else { Gate::shut_for_responses() },
            },
        }
    }

    fn arm(&self, fixture: &StoreFixture) {
        for &cluster in &self.clusters {
            fixture.proxies[cluster].forget();
            fixture.proxies[cluster].add(
                Rule::patch(&self.path, Fault::Hold(self.gate.clone())).after(self.after as u32),
            );
        }
    }

    async fn reached(&self, fixture: &StoreFixture) {
        for &cluster in &self.clusters {
            let is_held =
                |seen: &Seen| seen.method == http::Method::PATCH && seen.path.contains(&self.path);
            fixture.proxies[cluster].wait_for(self.after + 1, is_held).await.unwrap();
        }
    }
}

fn name(number: usize) -> String {
    format!("part-{number:03}")
}

/// Returns a plan for both clusters with those components for which `version` returns one.
fn design(app: &App, version: impl Fn(usize) -> Option<u32>) -> Draft {
    let mut rng = Rng(0);
    let draft = (0..COMPONENTS).fold(app.on(&["east", "west"]), |draft, number| {
        let head = number / TIER * TIER;
        let mut needs = match number - head {
            0 => (head.saturating_sub(TIER)..head).collect(),
            // One that every version has: an object records its dependencies, and would change with
            // them.
            place => vec![head, head + rng.below(place) / 3 * 3],
        };
        needs.dedup();
        let needs: Vec<_> =
            needs.into_iter().filter(|&other| version(other).is_some()).map(name).collect();
        let Some(version) = version(number) else { return draft };
        let object = app.object(&name(number), content((number - head) / 3, version));
        let draft = draft.apply(
            &name(number),
            &needs.iter().map(String::as_str).collect::<Vec<_>>(),
            &object,
        );
        let of_west = with(&object, "metadata labels site", format!("west-{version}"));
        if number % 4 == 1 { draft.instead_on("west", Some(&of_west)) } else { draft }
    });
    // They come and go with the last component.
    let Some(version) = version(COMPONENTS - 1) else { return draft };
    PLACED.into_iter().fold(draft, |draft, (placed, without)| {
        draft
            .apply(placed, &[&name(COMPONENTS - TIER)], &app.object(placed, content(0, version)))
            .instead_on(without, None)
    })
}

/// Returns an object without metadata. Kind 0 is a ConfigMap.
fn content(kind: usize, version: u32) -> Value {
    let text = format!("v{version}");
    let labels = json!({"app": "web"});
    match kind % 6 {
        0 => {
            json!({
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "data": {"key": text, text.clone(): "only in this version"},
            })
        }
        1 => json!({"apiVersion": "v1", "kind": "Secret", "stringData": {"key": text}}),
        2 => {
            json!({
                "apiVersion": "v1",
                "kind": "ServiceAccount",
                "automountServiceAccountToken": version == 1,
            })
        }
        3 => json!({
            "apiVersion": "v1",
            "kind": "Service",
            "spec": {
                "clusterIP": "None",
                "selector": labels,
                "ports": [{"port": 80, "targetPort": 8000 + version}],
            },
        }),
        4 => json!({
            "apiVersion": "apps/v1", "kind": "Deployment",
            "spec": {
                "selector": {"matchLabels": labels},
                "template": {
                    "metadata": {"labels": labels},
                    "spec": {"containers": [{"name": "web", "image": format!("web:{text}")}]},
                },
            },
        }),
        _ => json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "Role",
            "rules": [{
                "apiGroups": [""],
                "resources": ["configmaps"],
                "resourceNames": [text],
                "verbs": ["get"],
            }],
        }),
    }
}

/// Removes the digests of what was applied, which depend on the namespace.
fn without_digests(mut state: State) -> State {
    for object in state.values_mut() {
        assert!(
            object["metadata"]["annotations"]["switchyard.dev/applied"].take().is_string(),
            "{object}"
        );
    }
    state
}

#[track_caller]
fn assert_same(state: &State, wanted: &State) {
    for path in state.keys().chain(wanted.keys()) {
        assert_eq!(state.get(path), wanted.get(path), "{path}");
    }
}
