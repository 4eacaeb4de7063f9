//! Declared dependencies and sync waves wait for readiness, even in a run that waits for nothing
//! else.

use serde_json::{Value, json};
use switchyard_proto::v1::Verdict;
use switchyard_tests::harness::{
    objects::{annotated, in_shop, workload},
    request::manifests,
    testbed::{Testbed, exists},
};

/// Returns a database and an application that comes after it, once for each kind of annotation.
fn ordered_pairs(image: &str) -> [(Value, Value); 2] {
    let db = workload(&in_shop("Deployment", "db"), image, &[]);
    let app = workload(&in_shop("Deployment", "app"), "never", &[]);
    let dependency = json!({"config.kubernetes.io/depends-on": "apps/Deployment/db"});
    let wave = json!({"argocd.argoproj.io/sync-wave": "1"});
    [dependency, wave].map(|annotations| (db.clone(), annotated(&app, annotations)))
}

#[tokio::test(start_paused = true)]
async fn dependent_is_withheld_until_its_prerequisite_is_ready() {
    for ((broken, app), (repaired, _)) in ordered_pairs("never").iter().zip(ordered_pairs("good")) {
        let testbed = Testbed::with_controllers().await;

        let outcome = testbed.run_design(manifests(&[broken, app]).timeout(10).0).await;
        assert_ne!(outcome.verdict(), Verdict::Succeeded);
        assert!(exists(&testbed, broken) && !exists(&testbed, app));

        // The application never becomes ready, and nothing waits for it.
        let outcome = testbed.run_design(manifests(&[&repaired, app]).timeout(10).0).await;
        assert_eq!(outcome.verdict(), Verdict::Succeeded);
        assert!(exists(&testbed, app));
    }
}

#[tokio::test(start_paused = true)]
async fn run_or_object_can_be_excused_from_the_wait() {
    for (db, app) in ordered_pairs("never") {
        let excused = annotated(&db, json!({"switchyard.dev/assume-ready": "true"}));
        for request in [
            manifests(&[&db, &app]).options(|options| options.without_waiting = true),
            manifests(&[&excused, &app]),
        ] {
            let testbed = Testbed::with_controllers().await;
            assert_eq!(testbed.run_design(request.0).await.verdict(), Verdict::Succeeded);
            assert!(exists(&testbed, &app));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn excused_object_does_not_fail_a_run_that_waits_for_everything() {
    let testbed = Testbed::with_controllers().await;
    let never_ready = workload(&in_shop("Deployment", "db"), "never", &[]);
    let excused = annotated(&never_ready, json!({"switchyard.dev/assume-ready": "true"}));

    // The second run finds the object unchanged.
    for (db, verdict) in [
        (&excused, Verdict::Succeeded),
        (&excused, Verdict::Succeeded),
        (&never_ready, Verdict::Partial),
    ] {
        let request = manifests(&[db]).timeout(10).options(|options| options.require_ready = true);
        assert_eq!(testbed.run_design(request.0).await.verdict(), verdict);
    }
}
