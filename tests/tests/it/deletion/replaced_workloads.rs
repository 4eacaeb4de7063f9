//! Before a prune deletes a workload, it waits until the new version is ready.

use serde_json::json;
use switchyard_proto::v1::{Prune, Verdict};
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{
        objects::{in_shop, workload},
        outcomes::left_overs,
        request::manifests,
        testbed::{Testbed, exists},
    },
};

#[tokio::test(start_paused = true)]
async fn old_workload_stays_with_its_objects_until_its_successor_is_ready() {
    let testbed = Testbed::with_controllers().await;
    let common = in_shop("ConfigMap", "common");
    let secret = in_shop("Secret", "old");
    let old = workload(&in_shop("Deployment", "old"), "good", &[]);
    testbed.run_design(manifests(&[&common, &secret, &old]).0).await;

    let upgrade = async |image: &str, is_hasty: bool| {
        let new = workload(&in_shop("Deployment", "new"), image, &[]);
        let request = manifests(&[&common, &new]).timeout(10).options(|options| {
            options.set_prune(Prune::Delete);
            options.without_waiting = is_hasty;
        });
        testbed.run_design(request.0).await
    };

    let broken = upgrade("never", false).await;
    assert_ne!(broken.verdict(), Verdict::Succeeded);
    assert!(exists(&testbed, &old) && exists(&testbed, &secret));
    let kept = left_overs(&broken).find_map(|left_over| left_over.kept.as_ref()).unwrap();
    assert!(kept.message.contains("without_waiting"), "{}", kept.message);

    for (image, is_hasty) in [("good", false), ("never", true)] {
        testbed.run_design(manifests(&[&common, &secret, &old]).0).await;
        assert_eq!(upgrade(image, is_hasty).await.verdict(), Verdict::Succeeded);
        assert!(!exists(&testbed, &old) && !exists(&testbed, &secret));
    }
}

#[tokio::test(start_paused = true)]
async fn old_workload_stays_if_its_successor_may_not_be_read() {
    let testbed = Testbed::with_controllers().await;
    let common = in_shop("ConfigMap", "common");
    let old = workload(&in_shop("Deployment", "old"), "good", &[]);
    testbed.run_design(manifests(&[&common, &old]).0).await;

    let forbidden = Fault::Respond(Canned::refusal(403, "Forbidden", "no get", json!(null)));
    testbed.east.add(Rule::get("/deployments/new", forbidden));
    let new = workload(&in_shop("Deployment", "new"), "never", &[]);
    let request = manifests(&[&common, &new]).options(|options| options.set_prune(Prune::Delete));
    let outcome = testbed.run_design(request.0).await;

    assert!(exists(&testbed, &new), "{:?}", outcome.results);
    assert!(exists(&testbed, &old));
    assert_ne!(outcome.verdict(), Verdict::Succeeded);
    let kept = left_overs(&outcome).find_map(|left_over| left_over.kept.as_ref()).unwrap();
    assert!(kept.message.contains("no get"), "{}", kept.message);
}

#[tokio::test(start_paused = true)]
async fn prune_without_a_workload_waits_for_nothing() {
    let testbed = Testbed::with_controllers().await;
    let settings = in_shop("ConfigMap", "settings");
    let broken = workload(&in_shop("Deployment", "web"), "never", &[]);
    testbed.run_design(manifests(&[&settings, &broken]).0).await;

    let request = manifests(&[&broken]).options(|options| options.set_prune(Prune::Delete));
    assert_eq!(testbed.run_design(request.0).await.verdict(), Verdict::Succeeded);
    assert!(!exists(&testbed, &settings));
}
