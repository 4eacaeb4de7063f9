//! Rollbacks of objects of the kinds that people use: a run that is rolled back leaves each as it
//! was, with all that others have written.

use serde_json::{Value, json};
use switchyard_proto::v1::{OnFailure, Outcome, Prune, Verdict};
use switchyard_tests::{
    client,
    embedded::Executor,
    harness::{control_planes::heavy, random::Rng, seeds::seeds},
    plan::Draft,
    sandbox::ControlPlane,
};

use super::{Server, edits, number, objects};

/// Number of objects; `SWITCHYARD_PROOF_OBJECTS` sets another one.
const OBJECTS: u64 = 150;
const DESIGN: &str = "design";
const MANAGER: &str = "switchyard/design";

/// Returns an object without what changes with every write.
fn state(mut object: Value) -> Value {
    object["status"] = Value::Null;
    object["metadata"]["generation"] = Value::Null;
    object["metadata"]["resourceVersion"] = Value::Null;
    // A counter of the API server, like `generation`.
    if let Some(annotations) = object["metadata"]["annotations"].as_object_mut() {
        annotations.remove("deprecated.daemonset.template.generation");
    }
    if let Some(entries) = object["metadata"]["managedFields"].as_array_mut() {
        entries.iter_mut().for_each(|entry| entry["time"] = Value::Null);
        entries.sort_by_key(Value::to_string);
    }
    object
}

fn on_main() -> Draft {
    Draft::on(&["main"]).design(DESIGN).options(|options| {
        options.force_conflicts = true;
        options.set_prune(Prune::Never);
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_that_is_rolled_back_leaves_every_object_as_it_was() {
    let _cores = heavy().await;

    for seed in seeds(1, 308_376..308_377) {
        roll_back_random_changes(seed).await;
    }
}

async fn roll_back_random_changes(seed: u64) {
    let objects = number("SWITCHYARD_PROOF_OBJECTS", OBJECTS);
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let server =
        Server { client: control_plane.first().client().await.unwrap(), namespace: "reverted" };
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": server.namespace}});
    server.ask("POST", "/api/v1/namespaces", "application/json", &namespace).await.unwrap();
    objects::define(&server).await;
    let executor = Executor::start(&[]).await.unwrap();
    let client = executor.client().await.unwrap();
    let run = async |draft: &Draft| {
        let access =
            vec![client::kubeconfig("main", control_plane.first().kubeconfig_admin().to_string())];
        let run = async { client.execute(draft.seal(), access).await?.finish().await };
        tokio::time::timeout(switchyard_tests::harness::wait::LIMIT, run)
            .await
            .expect("it ends in time")
            .unwrap()
    };

    let rng = &mut Rng(seed);
    let drawn: Vec<_> = (0..objects)
        .map(|ix| objects::object(rng, server.namespace, &format!("object-{ix}")))
        .collect();
    let name =
        |drawn: &objects::Drawn| drawn.object["metadata"]["name"].as_str().unwrap().to_owned();
    let former =
        drawn.iter().fold(on_main(), |draft, drawn| draft.apply(&name(drawn), &[], &drawn.object));
    let deployed = run(&former).await;

    let mut next = on_main();
    let mut before = Vec::new();
    for drawn in &drawn {
        let Some(applied) = server.get(&drawn.path).await else { continue };
        let mut history = Vec::new();
        for _ in 0..rng.below(3) {
            history.push(edits::edit(rng, &server, drawn, MANAGER, &applied).await);
        }
        let mut changed = drawn.object.clone();
        for _ in 0..=rng.below(3) {
            history.push(format!("our own change, {}", edits::change(rng, &mut changed)));
        }
        // What an API server refuses would end the run before the others are changed.
        let path = format!(
            "{}?fieldManager={MANAGER}&force=true&fieldValidation=Strict&dryRun=All",
            drawn.path
        );
        if server.ask("PATCH", &path, "application/apply-patch+yaml", &changed).await.is_none() {
            continue;
        }
        let Some(object) = server.get(&drawn.path).await else { continue };
        // An object that an edit has given to another design would end the run too.
        let owner = object["metadata"]["labels"]["design.meshery.io/id"].as_str();
        // And nobody can make an immutable object mutable again.
        let becomes_immutable = changed["immutable"] == true && object["immutable"] != true;
        // Nor change the pod template of a Job that has been resumed.
        let resumes_job = object["kind"] == "Job"
            && object["spec"]["suspend"] == true
            && changed["spec"]["suspend"] != true;
        if owner.is_some_and(|owner| owner != DESIGN) || becomes_immutable || resumes_job {
            continue;
        }
        next = next.apply(&name(drawn), &[], &changed);
        before.push((drawn, object, changed, history));
    }
    // About half can be changed. With far fewer, the test would prove little.
    assert!(
        before.len() as u64 * 4 > objects,
        "only {} objects can be changed: {:?}",
        before.len(),
        deployed.summary
    );
    let wrong = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "wrong", "namespace": "reverted"},
        "data": {"no such key!": "x"},
    });
    let names: Vec<_> = before.iter().map(|(drawn, ..)| name(drawn)).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let next = next
        .apply("wrong", &names, &wrong)
        .options(|options| options.set_on_failure(OnFailure::RollBack));
    let outcome = run(&next).await;

    assert_ne!(outcome.verdict(), Verdict::Succeeded);
    assert_eq!(outcome.outcomes()["wrong"], Outcome::Failed, "{:#?}", outcome.summary.rows);
    let mut reverted = 0;
    let mut wrong = Vec::new();
    for (drawn, object, changed, history) in before {
        let result = outcome.result(&name(drawn)).unwrap();
        reverted += usize::from(result.outcome() == Outcome::RolledBack);
        let is_reverted = matches!(result.outcome(), Outcome::RolledBack | Outcome::Succeeded)
            && result.rolled_back.iter().all(|target| target.outcome() == Outcome::Succeeded);
        let then = state(object);
        let now = state(server.get(&drawn.path).await.unwrap());
        if !is_reverted || then != now {
            let differs = super::differences(&then, &now);
            wrong.push(format!(
                "{differs:#?}\n{:#?}\n{history:#?}\n{then:#}\n{changed:#}",
                result.rolled_back
            ));
        }
    }
    println!("seed {seed}: {reverted} objects were reverted, {} are not as before", wrong.len());
    assert!(wrong.is_empty(), "{} of {reverted} are not as before: {}", wrong.len(), wrong[0]);
    assert!(reverted as u64 * 4 > objects, "only {reverted} objects were changed");
}
