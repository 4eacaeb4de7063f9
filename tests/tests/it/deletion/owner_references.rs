//! The garbage collector deletes what an object owns, so an owner stays for what has to be kept.

use serde_json::{Value, json};
use switchyard_proto::v1::{DeploymentState, OnFailure, PlanRequest, Verdict};
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{
        objects::{CRD, PVC, bound, in_shop, object, with, workload},
        outcomes::{deleted_data, left_overs, warnings},
        request::{Request, manifests},
        testbed::{Testbed, create_owned, define_widgets, exists},
    },
};
use tokio::time::{Duration, sleep};

fn kept(object: &Value) -> Value {
    with(object, "metadata annotations", json!({"switchyard.dev/keep": "true"}))
}

/// Returns the requests that would delete `doomed`: two undeploys and a prune.
pub(super) fn removals(doomed: &[&Value], staying: &Value) -> [PlanRequest; 3] {
    let all = [doomed, &[staying]].concat();
    [
        manifests(&all).undeploy().0,
        manifests(&[staying]).undeploy().prune().0,
        manifests(&[staying]).prune().0,
    ]
}

#[tokio::test(start_paused = true)]
async fn owner_of_a_kept_object_stays_at_any_depth_with_what_it_uses() {
    let settings = in_shop("ConfigMap", "settings");
    let other = in_shop("ConfigMap", "other");
    let web = workload(&in_shop("Deployment", "web"), "v1", &[&settings]);
    let widget = in_shop("Widget", "one");
    let link = in_shop("ServiceAccount", "link");

    for (owner, owned) in [
        (&web, in_shop(PVC, "data")),
        (&settings, in_shop("Secret", "key")),
        (&widget, in_shop("Widget", "state")),
    ] {
        for removal in removals(&[&settings, &web, &widget], &other) {
            let testbed = Testbed::with_controllers().await;
            define_widgets(&testbed);
            testbed.run_design(manifests(&[&settings, &web, &widget, &other]).0).await;
            create_owned(&testbed, owner, &link);
            create_owned(&testbed, &link, &kept(&owned));

            let preview =
                testbed.run_design(PlanRequest { dry_run: true, ..removal.clone() }).await;
            let run = testbed.run_design(removal).await;

            for outcome in [preview, run] {
                assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
                let of_steps = outcome.targets().flat_map(|target| &target.kept);
                let mut reasons = of_steps.chain(left_overs(&outcome).flat_map(|left| &left.kept));
                let name = format!(
                    "shop/{}, which has a keep",
                    owned["metadata"]["name"].as_str().unwrap()
                );
                assert!(reasons.any(|kept| kept.message.contains(&name)), "{:#?}", outcome.events);
            }
            let staying = [&web, &settings, &widget].map(|object| exists(&testbed, object));
            assert_eq!(staying, [*owner == web, *owner != widget, *owner == widget]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_claims_of_the_owner_itself_count_and_not_those_of_its_pods() {
    let other = in_shop("ConfigMap", "other");
    let web = workload(&in_shop("Deployment", "web"), "v1", &[]);

    for removal in removals(&[&web], &other) {
        let testbed = Testbed::with_controllers().await;
        testbed.run_design(manifests(&[&web, &other]).0).await;
        create_owned(&testbed, &web, &bound(&in_shop(PVC, "data")));
        // A ReplicaSet keeps the annotations that its Deployment once had.
        let set = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "web-1", "namespace": "shop"}});
        create_owned(&testbed, &web, &kept(&set));
        let pod = with(&with(&set, "apiVersion", "v1"), "kind", "Pod");
        create_owned(&testbed, &set, &pod);
        create_owned(&testbed, &pod, &kept(&bound(&in_shop(PVC, "scratch"))));

        let removal = Request(removal).options(|options| options.delete_data = true).0;
        let preview = testbed.run_design(PlanRequest { dry_run: true, ..removal.clone() }).await;
        assert_eq!(deleted_data(&preview), ["data"], "{:#?}", preview.events);

        assert_eq!(testbed.run_design(removal).await.verdict(), Verdict::Succeeded);
        assert!(!exists(&testbed, &web));
    }
}

#[tokio::test(start_paused = true)]
async fn rollback_leaves_a_new_owner_of_a_kept_claim() {
    let testbed = Testbed::with_controllers().await;
    let web = workload(&in_shop("Deployment", "web"), "never", &[]);
    let atomic = manifests(&[&web]).options(|options| {
        options.require_ready = true;
        options.set_on_failure(OnFailure::RollBack);
    });
    let controller = async {
        sleep(Duration::from_secs(1)).await;
        create_owned(&testbed, &web, &kept(&in_shop(PVC, "data")));
    };

    let (outcome, ()) = tokio::join!(testbed.run_design(atomic.timeout(10).0), controller);

    assert!(outcome.summary.rows[0].because.contains("shop/data"), "{:#?}", outcome.summary);
    assert!(exists(&testbed, &web));
}

#[tokio::test(start_paused = true)]
async fn possible_owner_of_claims_stays_while_they_cannot_be_checked() {
    let testbed = Testbed::with_controllers().await;
    define_widgets(&testbed);
    let widget = in_shop("Widget", "one");
    let undeploy_with = async |status| {
        testbed.east.clear();
        testbed
            .east
            .add(Rule::get("/persistentvolumeclaims", Fault::Respond(Canned::status(status))));
        testbed.run_design(manifests(&[&widget]).undeploy().0).await
    };
    testbed.run_design(manifests(&[&widget]).0).await;

    let failed = undeploy_with(500).await;
    assert!(failed.summary.rows[0].because.contains("cannot check what it owns"));
    assert!(exists(&testbed, &widget));

    let forbidden = undeploy_with(403).await;
    let right = "`list` on persistentvolumeclaims in namespace shop";
    assert!(forbidden.summary.rows[0].because.contains(right), "{:#?}", forbidden.summary);
    assert!(exists(&testbed, &widget));
}

#[tokio::test(start_paused = true)]
async fn crd_stays_if_a_resource_that_would_go_with_it_owns_a_kept_claim() {
    let testbed = Testbed::with_controllers().await;
    let crd = object(CRD, "shop", "shop");
    testbed.run_design(manifests(&[&crd]).0).await;
    let widget = testbed.east.scripted().create(&in_shop("Widget", "theirs"));
    create_owned(&testbed, &widget, &kept(&in_shop(PVC, "data")));

    let undeploy = manifests(&[&crd]).undeploy().options(|options| options.delete_foreign = true);
    let outcome = testbed.run_design(undeploy.0).await;

    assert!(
        warnings(&outcome).contains("widgets shop/theirs would go with it"),
        "{:#?}",
        outcome.events
    );
    assert!(exists(&testbed, &crd));
}

#[tokio::test(start_paused = true)]
async fn rollback_is_complete_if_a_new_namespace_stays_only_for_a_secret() {
    for (kind, state) in
        [("Secret", DeploymentState::RolledBack), (PVC, DeploymentState::PartlyChanged)]
    {
        let testbed = Testbed::with_controllers().await;
        let namespace = object("Namespace", "own", "");
        let web = workload(&in_shop("Deployment", "web"), "never", &[]);
        let atomic = manifests(&[&namespace, &web]).options(|options| {
            options.require_ready = true;
            options.set_on_failure(OnFailure::RollBack);
        });
        let operator = async {
            sleep(Duration::from_secs(1)).await;
            testbed.east.scripted().create(&with(
                &in_shop(kind, "left"),
                "metadata namespace",
                "own",
            ));
        };

        let (outcome, ()) = tokio::join!(testbed.run_design(atomic.timeout(10).0), operator);

        assert_eq!(outcome.summary.state(), state);
        assert!(outcome.summary.rows[0].because.contains("own/left"), "{:#?}", outcome.summary);
    }
}
