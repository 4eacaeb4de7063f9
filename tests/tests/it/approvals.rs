//! Runs that are held to a preview, and plans that must not run at all.

mod expectations;

use std::collections::BTreeMap;

use serde_json::Value;
use switchyard_proto::v1::{self, Change, PlanRequest, Verdict, execute_request::Part};
use switchyard_tests::{
    client::{self, Outcome},
    fault::{Canned, Fault, Proxy, Rule, Seen},
    harness::{
        objects::config_map,
        outcomes::{changes, left_overs},
        random::Rng,
        request::with_options,
        seeds::seeds,
        testbed::{
            Testbed,
            runs::{by_name, execute, request},
        },
        wait::within,
    },
};
use tonic::Status;

const OBJECTS: [&str; 5] = ["a", "b", "c", "d", "e"];
const KEEP: &str = "switchyard.dev/keep";

fn pruning(request: PlanRequest) -> PlanRequest {
    with_options(request, |options| options.set_prune(v1::Prune::Delete))
}

async fn run_held(
    testbed: &Testbed,
    request: PlanRequest,
    hold: Vec<Part>,
) -> Result<Outcome, Status> {
    let mut parts: Vec<_> = client::plan_in_process(request).await.unwrap().into_parts().collect();
    parts.splice(1..1, hold);
    execute(testbed, parts).await
}

async fn dry_run(testbed: &Testbed, request: &PlanRequest) -> Outcome {
    testbed.run_design(PlanRequest { dry_run: true, ..request.clone() }).await
}

fn digest_of(preview: &Outcome) -> Vec<Part> {
    vec![Part::Approval(v1::Approval { digest: preview.summary.digest.clone() })]
}

fn tokens_of(preview: &Outcome) -> Vec<Part> {
    let results = preview.targets().filter(|result| !result.observed.is_empty());
    let tokens = results.map(|result| v1::Expectation {
        step_id: result.step_id.clone(),
        cluster: cluster_of(result).to_owned(),
        observed: result.observed.clone(),
    });
    tokens.map(Part::Expect).collect()
}

fn cluster_of(result: &v1::TargetResult) -> &str {
    let Some(v1::target_result::Target::Cluster(cluster)) = &result.target else { panic!() };
    cluster
}

fn path(testbed: &Testbed, name: &str) -> String {
    testbed.path("v1/configmaps", name)
}

/// Returns uid and value of each object that exists, by cluster and name.
fn snapshot(testbed: &Testbed) -> BTreeMap<(&'static str, &'static str), (Value, Value)> {
    let mut objects = BTreeMap::new();
    for (cluster, proxy) in [("east", &testbed.east), ("west", &testbed.west)] {
        for name in OBJECTS {
            if let Some(map) = proxy.scripted().get(&path(testbed, name)) {
                objects
                    .insert((cluster, name), (map["metadata"]["uid"].clone(), map["data"].clone()));
            }
        }
    }
    objects
}

/// Returns the change that a preview has shown for each object, by cluster and name.
fn shown(preview: &Outcome) -> BTreeMap<(&str, &str), Change> {
    let of_steps =
        preview.targets().map(|result| (cluster_of(result), &result.object, result.change()));
    let of_left_overs =
        left_overs(preview).map(|left| (left.cluster.as_str(), &left.object, left.change()));
    let all = of_steps.chain(of_left_overs);
    all.filter_map(|(cluster, object, change)| {
        Some(((cluster, object.as_ref()?.name.as_str()), change))
    })
    .collect()
}

/// Returns some of the objects, at least one, each with one of two values.
fn version(rng: &mut Rng) -> Vec<(&'static str, &'static str)> {
    let mut objects = vec![("a", *rng.one_of(&["1", "2"]))];
    for name in &OBJECTS[1..] {
        if rng.percent(55) {
            objects.push((name, *rng.one_of(&["1", "2"])));
        }
    }
    objects
}

/// Does one of the things that somebody else may do.
async fn meddle(testbed: &Testbed, rng: &mut Rng) {
    let cluster: &Proxy = if rng.percent(50) { &testbed.east } else { &testbed.west };
    let name = *rng.one_of(&OBJECTS);
    let path = path(testbed, name);

    match (cluster.scripted().get(&path), rng.below(6)) {
        (_, 0) => _ = testbed.run_design(request(testbed, &version(rng))).await,
        (None, _) => {
            let deploy =
                PlanRequest { only: vec![name.into()], ..request(testbed, &[(name, "3")]) };
            testbed.run_design(deploy).await;
        }
        (Some(_), 1) => cluster.scripted().edit(&path, |map| map["data"]["v"] = "hotfix".into()),
        (Some(_), 2) => _ = cluster.api().remove(&path).await,
        (Some(mut map), 3) => {
            cluster.api().remove(&path).await;
            for field in ["uid", "resourceVersion"] {
                map["metadata"].as_object_mut().unwrap().remove(field);
            }
            cluster.scripted().create(&map);
        }
        (Some(_), _) => cluster.scripted().edit(&path, |map| {
            let annotations = map["metadata"]["annotations"].as_object_mut().unwrap();
            if annotations.remove(KEEP).is_none() {
                annotations.insert(KEEP.into(), "true".into());
            }
        }),
    }
}

/// How a run has ended that was held to a preview.
#[derive(Debug, PartialEq, Eq)]
enum HeldRun {
    Refused,
    ChangedNothing,
    ChangedSomething,
}

/// Previews an upgrade or an undeploy, lets others meddle, and checks what the approved run does.
async fn preview_and_approve(testbed: &Testbed, rng: &mut Rng, seed: u64) -> HeldRun {
    let upgrade = request(testbed, &version(rng));
    let (order, takes_tokens) = match rng.below(8) {
        0 => (by_name(testbed, &testbed.namespace), false),
        1 => (PlanRequest { operation: v1::Operation::Undeploy.into(), ..upgrade }, false),
        kind => (pruning(upgrade), kind < 4),
    };
    let preview = dry_run(testbed, &order).await;
    let at_preview = snapshot(testbed);

    let meddlings = rng.below(3);
    for _ in 0..meddlings {
        meddle(testbed, rng).await;
    }
    let before = snapshot(testbed);
    let hold = if takes_tokens { tokens_of(&preview) } else { digest_of(&preview) };
    let output = run_held(testbed, order, hold).await;
    let after = snapshot(testbed);

    if output.is_err() {
        assert!(meddlings > 0, "seed {seed}: {output:?}");
        assert!(!changes(output).is_empty() && after == before, "seed {seed}");
        return HeldRun::Refused;
    }

    let shown = shown(&preview);
    for key in before.keys().chain(after.keys()).chain(at_preview.keys()) {
        let [uid, uid_at_preview] =
            [&before, &at_preview].map(|objects| objects.get(key).map(|(uid, _)| uid));
        let change = match (before.get(key), after.get(key)) {
            (before, after) if before == after => None,
            (None, _) => Some(Change::Created),
            (_, None) => Some(Change::Removed),
            _ => Some(Change::Configured),
        };
        let was_shown = shown.get(key).copied();

        if change.is_some() {
            assert_eq!((change, uid), (was_shown, uid_at_preview), "seed {seed}: {key:?}");
        }
        if change == Some(Change::Configured) {
            assert_eq!(before[key], at_preview[key], "seed {seed}: {key:?}");
        }
        if was_shown == Some(Change::Removed) && !takes_tokens {
            assert_eq!(change, was_shown, "seed {seed}: {key:?}");
        }
    }
    if after == before { HeldRun::ChangedNothing } else { HeldRun::ChangedSomething }
}

#[tokio::test(start_paused = true)]
async fn whatever_others_do_a_run_changes_only_what_was_shown_or_nothing() {
    const LEAST_ROUNDS: usize = 15;

    for seed in seeds(1, 0..40) {
        let testbed = Testbed::in_memory().await;
        let rng = &mut Rng(seed);
        let mut ends = Vec::new();

        while ends.len() < LEAST_ROUNDS
            || !ends.contains(&HeldRun::Refused)
            || !ends.contains(&HeldRun::ChangedSomething)
        {
            assert!(ends.len() < 10 * LEAST_ROUNDS, "seed {seed}: {ends:?}");
            testbed.run_design(request(&testbed, &version(rng))).await;
            if rng.percent(50) {
                meddle(&testbed, rng).await;
            }
            ends.push(preview_and_approve(&testbed, rng, seed).await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn refusal_says_what_has_changed() {
    let testbed = Testbed::in_memory().await;
    testbed.run_design(request(&testbed, &[("a", "1"), ("b", "1")])).await;
    let upgrade = request(&testbed, &[("a", "2"), ("b", "2")]);
    let digest = digest_of(&dry_run(&testbed, &upgrade).await);

    let other_value = request(&testbed, &[("a", "2"), ("b", "3")]);
    let text = changes(run_held(&testbed, other_value, digest.clone()).await);
    assert!(text.contains("other values in a manifest"), "{text}");

    let forcing = with_options(upgrade.clone(), |options| options.force_conflicts = true);
    let text = changes(run_held(&testbed, forcing, digest.clone()).await);
    assert!(text.contains("other options"), "{text}");

    testbed.west.scripted().edit(&path(&testbed, "b"), |map| map["data"]["v"] = "hotfix".into());
    let text = changes(run_held(&testbed, upgrade, digest).await);
    assert!(text.starts_with("b on cluster west: ") && text.contains("hotfix"), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
}

#[tokio::test(start_paused = true)]
async fn digest_depends_neither_on_the_kind_of_preview_nor_on_how_the_run_is_carried_out() {
    let testbed = Testbed::in_memory().await;
    testbed.run_design(request(&testbed, &[("a", "1"), ("b", "1")])).await;
    let upgrade = pruning(request(&testbed, &[("a", "2"), ("c", "2")]));
    let digest = dry_run(&testbed, &upgrade).await.summary.digest;

    // Those who only compare may not delete, not even in a dry run.
    let refusal = Fault::Respond(Canned::recorded("right is missing"));
    testbed.east.add(Rule::delete("/configmaps/b", refusal));
    let reversed = PlanRequest { clusters: vec!["west".into(), "east".into()], ..upgrade.clone() };
    let plan = client::plan_in_process(reversed).await.unwrap();
    let compared = testbed.client.compare(plan, testbed.access()).await.unwrap();
    assert_eq!((compared.summary.digest.as_str(), digest.len()), (digest.as_str(), 64));
    testbed.east.clear();

    let atomic = with_options(upgrade, |options| {
        options.set_on_failure(v1::OnFailure::RollBack);
        options.require_ready = true;
    });
    let outcome = run_held(&testbed, atomic, digest_of(&compared)).await.unwrap();
    assert_eq!((outcome.verdict(), outcome.summary.left_overs), (Verdict::Succeeded, 2));
}

#[tokio::test(start_paused = true)]
async fn left_over_that_the_preview_could_not_delete_is_kept() {
    let testbed = Testbed::in_memory().await;
    testbed.run_design(request(&testbed, &[("a", "1"), ("b", "1")])).await;
    let upgrade = pruning(request(&testbed, &[("a", "2")]));
    let refusal = Fault::Respond(Canned::recorded("right is missing"));
    testbed.east.add(Rule::delete("/configmaps/b", refusal));
    let preview = dry_run(&testbed, &upgrade).await;
    testbed.east.clear();

    let outcome = run_held(&testbed, upgrade, digest_of(&preview)).await.unwrap();

    let kept: Vec<_> = left_overs(&outcome)
        .filter_map(|left| Some((&*left.cluster, &*left.kept.as_ref()?.reason)))
        .collect();
    assert_eq!((outcome.verdict(), kept), (Verdict::Partial, vec![("east", "NOT_APPROVED")]));
    assert_eq!(
        snapshot(&testbed).into_keys().collect::<Vec<_>>(),
        [("east", "a"), ("east", "b"), ("west", "a")]
    );
}

#[tokio::test(start_paused = true)]
async fn tokens_of_a_preview_without_a_prune_allow_none() {
    let testbed = Testbed::in_memory().await;
    testbed.run_design(request(&testbed, &[("a", "1"), ("b", "1")])).await;
    let upgrade = request(&testbed, &[("a", "2")]);
    let tokens = tokens_of(&dry_run(&testbed, &upgrade).await);

    let outcome = run_held(&testbed, pruning(upgrade), tokens).await.unwrap();

    assert_eq!((outcome.verdict(), outcome.summary.kept), (Verdict::Partial, 2));
    assert_eq!(snapshot(&testbed).len(), 4);
}

#[tokio::test(start_paused = true)]
async fn undeploy_can_be_held_to_the_tokens_of_a_deployment() {
    let testbed = Testbed::in_memory().await;
    let deploy = request(&testbed, &[("a", "1")]);
    testbed.run_design(deploy.clone()).await;
    let tokens = tokens_of(&dry_run(&testbed, &deploy).await);
    let undeploy = pruning(PlanRequest { operation: v1::Operation::Undeploy.into(), ..deploy });

    let outcome = run_held(&testbed, undeploy, tokens).await.unwrap();

    assert_eq!((outcome.verdict(), snapshot(&testbed).len()), (Verdict::Succeeded, 0));
}

#[tokio::test(start_paused = true)]
async fn digest_costs_at_most_one_more_list_for_each_kind() {
    let first: Vec<_> = OBJECTS[..3].iter().map(|name| (*name, "1")).collect();
    let second: Vec<_> = OBJECTS[1..].iter().map(|name| (*name, "2")).collect();
    let mut requests = Vec::new();

    for is_held in [false, true] {
        let testbed = Testbed::in_memory().await;
        for version in [&first, &second, &second] {
            let order = pruning(request(&testbed, version));
            let preview = dry_run(&testbed, &order).await;
            testbed.east.forget();

            let hold = if is_held { digest_of(&preview) } else { Vec::new() };
            assert_eq!(
                run_held(&testbed, order, hold).await.unwrap().verdict(),
                Verdict::Succeeded
            );
            requests.push(testbed.east.count(|seen: &Seen| seen.path.contains("/configmaps")));
        }
    }

    let (plain, held) = requests.split_at(3);
    assert_eq!(held, [plain[0] + 1, plain[1] + 1, plain[2]]);
}

#[tokio::test(start_paused = true)]
async fn object_that_is_created_during_a_long_run_is_not_overwritten() {
    let testbed = Testbed::in_memory().await;
    let order = request(&testbed, &[("a", "1")]);
    let digest = digest_of(&dry_run(&testbed, &order).await);
    testbed.east.forget();
    let busy = Fault::Respond(Canned::status(429).retry_after(10));
    testbed.east.add(Rule::get("/configmaps/a", busy).after(1).times(1));

    let creating = async {
        testbed.east.wait_for(2, |seen| seen.path.ends_with("/configmaps/a")).await.unwrap();
        testbed.east.scripted().create(&config_map(&testbed.namespace, "a"));
    };
    let (outcome, ()) = tokio::join!(run_held(&testbed, order, digest), creating);

    let failure = outcome.unwrap().target("a", "east").unwrap().error.clone();
    assert_eq!(failure.map(|failure| failure.reason).as_deref(), Some("STALE"));
}

#[tokio::test(start_paused = true)]
async fn first_run_of_a_stream_with_two_plans_is_reported_and_so_are_its_warnings() {
    let testbed = Testbed::in_memory().await;
    let options = |options: &mut v1::RunOptions| options.roll_back_on_cancel = true;
    let plan = client::plan_in_process(with_options(request(&testbed, &[("a", "1")]), options))
        .await
        .unwrap();
    let parts = plan.clone().into_parts().chain(plan.clone().into_parts());
    let parts = testbed.access().into_iter().map(Part::Cluster).chain(parts).collect();

    let mut execution = testbed.client.open(parts).await.unwrap();
    let mut outcome = Outcome::default();
    let status = loop {
        match within(execution.next()).await {
            Ok(event) => outcome.take(event.expect("the stream ends with an error")),
            Err(status) => break status,
        }
    };

    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert!(!plan.header.warnings.is_empty());
    assert_eq!(outcome.started().unwrap().plan_warnings, plan.header.warnings);
    for wanted in ["a call of its own", "on east, west", &outcome.summary.run_id] {
        assert!(status.message().contains(wanted), "{status:?}");
    }
}
