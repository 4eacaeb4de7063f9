//! A run that waits has succeeded only if all its objects are ready at its end, whatever its
//! watches show.

use std::time::Duration;

use serde_json::json;
use switchyard_proto::v1::{Change, OnFailure, RunOptions, Verdict, execute_response::Event};
use switchyard_tests::fault::{Canned, Fault, Rule, Seen};
use tokio::time::sleep;

use super::{ScriptedCase, changed, controlled_stage, in_shop, manifests, reconcile, workload};
use crate::{
    deletion::{path, with},
    world::eventually,
};

/// Sets the options of `--atomic`.
fn atomic(options: &mut RunOptions) {
    options.require_ready = true;
    options.set_on_failure(OnFailure::RollBack);
}

#[tokio::test]
async fn workload_that_has_ceased_to_be_ready_prevents_post_hooks_and_the_prune() {
    let case = ScriptedCase::on_loopback().await;
    let web = workload(&case.object("Deployment", "web"), "v1", &[]);
    let old = case.object("ConfigMap", "old");
    let gate = with(&workload(&case.object("Deployment", "gate"), "v1", &[]), "spec paused", true);
    let hook = with(
        &case.object("ConfigMap", "after"),
        "metadata annotations",
        json!({"helm.sh/hook": "post-upgrade"}),
    );
    case.run("deploy", &[&web, &old]).await.ends(0, &[]);

    let mut going = case.start("deploy --wait --prune", &[&web, &gate, &hook]).await;
    going.until("/web  main").await;
    eventually("the second Deployment", async || case.has(&gate)).await;
    case.delete(&web).await;
    case.edit(&gate, |gate| gate["spec"]["paused"] = false.into());

    let said = [
        "was ready before",
        "it was deleted during the run",
        "because web is not ready any more",
        "1 not ready",
    ];
    going.end().await.ends(4, &said);
    assert!(case.has(&old) && !case.has(&hook));
}

#[tokio::test(start_paused = true)]
async fn workload_that_is_scaled_up_gets_time_to_be_ready_again() {
    let stage = controlled_stage().await;
    let cluster = stage.east.scripted();
    let web = workload(&in_shop("Deployment", "web"), "v1", &[]);
    let gate = with(&workload(&in_shop("Deployment", "gate"), "v1", &[]), "spec paused", true);
    let others = async {
        // By now the first is ready, and the run waits for the second.
        sleep(Duration::from_secs(1)).await;
        cluster.edit(&path(&web), |web| {
            web["spec"]["replicas"] = 2.into();
            web["metadata"]["generation"] = 2.into();
        });
        cluster.edit(&path(&gate), |gate| gate["spec"]["paused"] = false.into());
        cluster.edit(&path(&gate), reconcile);

        sleep(Duration::from_secs(5)).await;
        cluster.edit(&path(&web), reconcile);
    };

    let request = manifests(&[&web, &gate]).options(atomic);
    let (outcome, ()) = tokio::join!(stage.run_design(request.0), others);

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(changed(&outcome, Change::Created), 2);
    let step_id = &outcome.result("web").unwrap().step_id;
    let has_waited = outcome.events.iter().any(|event| {
        matches!(&event.event, Some(Event::StepProgress(progress))
            if progress.step_id == *step_id && progress.waiting_for.contains("to be ready"))
    });
    assert!(has_waited, "{:#?}", outcome.events);
}

#[tokio::test(start_paused = true)]
async fn object_is_read_if_its_watch_keeps_failing() {
    let stage = controlled_stage().await;
    let unavailable = Canned::status(503).text("no streams");
    stage.east.add(Rule::watch("/deployments", Fault::Respond(unavailable)));
    let web = workload(&in_shop("Deployment", "web"), "v1", &[]);
    // Longer than the test's limit, so the read at the end of the wait comes too late.
    let request = manifests(&[&web])
        .options(atomic)
        .options(|options| options.step_timeout = Duration::from_secs(3600).try_into().ok());

    let outcome = stage.run_design(request.0).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(changed(&outcome, Change::Created), 1);
    assert!(stage.east.count(Seen::is_watch) > 0);
}
