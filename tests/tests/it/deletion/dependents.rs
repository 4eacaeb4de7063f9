//! What others need is deleted only when those are really gone.

use std::time::Duration;

use serde_json::{Value, json};
use switchyard_proto::v1::{DeploymentState, PlanRequest, Verdict};
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{
        objects::{CRD, FINALIZER, in_shop, object, path, pod, with, workload},
        outcomes::warnings,
        request::manifests,
        testbed::{Testbed, create_owned, define_widgets, exists},
    },
};
use tokio::time::{Instant, sleep};

const A_WHILE: Duration = Duration::from_secs(5);

/// Returns an undeploy of `objects` in which they are steps, and one in which they are left-overs.
fn undeploys(objects: &[&Value]) -> [PlanRequest; 2] {
    let unrelated = in_shop("ConfigMap", "unrelated");
    let by_prune =
        manifests(&[&unrelated]).prune().options(|options| options.allow_prune_all = true);
    [manifests(objects), by_prune].map(|request| request.undeploy().timeout(40).0)
}

fn with_finalizer(object: &Value) -> Value {
    with(object, "metadata finalizers", json!([FINALIZER]))
}

/// Does what the garbage collector and the operator do with an object whose owner is gone.
async fn finalize(testbed: &Testbed, object: &Value) {
    testbed
        .east
        .scripted()
        .edit(&path(object), |object| object["metadata"]["finalizers"] = json!([]));
    if exists(testbed, object) {
        testbed.east.api().remove(&path(object)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn service_account_and_dependency_outlast_the_pods_of_a_workload() {
    let account = in_shop("ServiceAccount", "robot");
    let server = in_shop("ConfigMap", "server");
    let web = workload(&in_shop("Deployment", "web"), "v1", &[]);
    let dependency =
        json!({"config.kubernetes.io/depends-on": "/namespaces/shop/ConfigMap/server"});

    for (needed, web) in [
        (&account, with(&web, "spec template spec serviceAccountName", "robot")),
        (&server, with(&web, "metadata annotations", dependency)),
    ] {
        for undeploy in undeploys(&[needed, &web]) {
            let testbed = Testbed::with_controllers().await;
            testbed.run_design(manifests(&[needed, &web]).0).await;
            testbed.east.scripted().create(&pod());
            let kubelet = async {
                sleep(A_WHILE).await;
                assert!(!exists(&testbed, &web) && exists(&testbed, needed));
                testbed.east.api().remove(&path(&pod())).await;
            };

            let (outcome, ()) = tokio::join!(testbed.run_design(undeploy), kubelet);

            assert_eq!((outcome.verdict(), &*warnings(&outcome)), (Verdict::Succeeded, ""));
            assert!(!exists(&testbed, needed));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pods_are_waited_for_only_if_something_follows_and_only_until_the_timeout() {
    let account = in_shop("ServiceAccount", "robot");
    let web = workload(&in_shop("Deployment", "web"), "v1", &[]);
    let web = with(&web, "spec template spec serviceAccountName", "robot");

    for (objects, waits) in [(&[&web][..], false), (&[&account, &web], true)] {
        let testbed = Testbed::with_controllers().await;
        testbed.run_design(manifests(objects).0).await;
        testbed.east.scripted().create(&with_finalizer(&pod()));
        testbed.east.api().remove(&path(&pod())).await;
        let began = Instant::now();

        let outcome = testbed.run_design(manifests(objects).undeploy().timeout(40).0).await;

        assert_eq!(outcome.verdict(), Verdict::Succeeded);
        assert_eq!(began.elapsed().as_secs(), if waits { 39 } else { 0 });
        assert_eq!(warnings(&outcome).contains("shop/web-5d-a has not ended"), waits);
    }
}

/// The operator has registered the kind itself, so only the owner references lead to the object.
#[tokio::test(start_paused = true)]
async fn operator_stays_until_it_has_finalized_what_a_resource_has_owned() {
    let operator = workload(&in_shop("Deployment", "operator"), "v1", &[]);
    let order = in_shop("Widget", "order");
    let link = in_shop("ConfigMap", "link");
    let task = with_finalizer(&in_shop("Widget", "task"));

    for undeploy in undeploys(&[&operator, &order]) {
        let testbed = Testbed::with_controllers().await;
        define_widgets(&testbed);
        testbed.run_design(manifests(&[&operator, &order]).0).await;
        create_owned(&testbed, &order, &link);
        create_owned(&testbed, &link, &task);
        let controllers = async {
            sleep(A_WHILE).await;
            assert!(!exists(&testbed, &order) && exists(&testbed, &operator));
            finalize(&testbed, &task).await;
        };

        let (outcome, ()) = tokio::join!(testbed.run_design(undeploy), controllers);

        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
        assert!(!exists(&testbed, &operator));
    }
}

#[tokio::test(start_paused = true)]
async fn operator_stays_for_a_terminating_object_of_its_kinds_until_a_later_run() {
    let keep = json!({"helm.sh/resource-policy": "keep"});
    let crd = with(&object(CRD, "shop", "shop"), "metadata annotations", keep);
    let operator = workload(&in_shop("Deployment", "operator"), "v1", &[]);
    let task = with(&with_finalizer(&in_shop("Widget", "task")), "metadata namespace", "default");

    for undeploy in undeploys(&[&crd, &operator]) {
        let testbed = Testbed::with_controllers().await;
        testbed.run_design(manifests(&[&crd, &operator]).0).await;
        testbed.east.scripted().create(&task);
        testbed.east.api().remove(&path(&task)).await;

        let stuck = testbed.run_design(undeploy.clone()).await;
        assert_ne!(stuck.verdict(), Verdict::Succeeded);
        assert!(format!("{:?}", stuck.events).contains("default/task, which its operator has not"));
        assert!(exists(&testbed, &operator));

        finalize(&testbed, &task).await;
        assert_eq!(testbed.run_design(undeploy).await.verdict(), Verdict::Succeeded);
        assert!(!exists(&testbed, &operator));
    }
}

#[tokio::test(start_paused = true)]
async fn kind_whose_conversion_is_broken_does_not_delay_the_undeploy_of_others() {
    let testbed = Testbed::with_controllers().await;
    define_widgets(&testbed);
    let settings = in_shop("ConfigMap", "settings");
    testbed.run_design(manifests(&[&settings]).0).await;
    let message = "storage is (re)initializing: conversion webhook for shop/v1, Kind=Widget failed";
    let refusal = Canned::refusal(429, "TooManyRequests", message, Value::Null).retry_after(5);
    testbed.east.add(Rule::get("/widgets", Fault::Respond(refusal)));
    let began = Instant::now();

    let outcome = testbed.run_design(manifests(&[&settings]).undeploy().prune().0).await;

    assert!(began.elapsed() < Duration::from_secs(1) && !exists(&testbed, &settings));
    assert!(warnings(&outcome).contains("its conversion webhook does not work"));
}

#[tokio::test(start_paused = true)]
async fn pods_of_many_workloads_shut_down_at_the_same_time() {
    let account = in_shop("ServiceAccount", "robot");
    let names: Vec<_> = (0..20).map(|number| format!("web-{number}")).collect();
    let workloads = names.iter().map(|name| {
        let web = workload(&in_shop("Deployment", name), "v1", &[]);
        with(&web, "spec template spec serviceAccountName", "robot")
    });
    let objects: Vec<_> = workloads.chain([account]).collect();
    let objects: Vec<_> = objects.iter().collect();

    for undeploy in undeploys(&objects) {
        let testbed = Testbed::with_controllers().await;
        testbed.run_design(manifests(&objects).0).await;
        for name in &names {
            let mut pod = with(&pod(), "metadata name", &**name);
            pod["metadata"]["ownerReferences"][0]["name"] = format!("{name}-5d").into();
            testbed.east.scripted().create(&pod);
        }
        let midway = async {
            sleep(A_WHILE).await;
            objects.iter().filter(|object| exists(&testbed, object)).count()
        };

        let (_, remaining) = tokio::join!(testbed.run_design(undeploy), midway);

        assert_eq!(remaining, 1, "only the ServiceAccount is left");
    }
}

/// The list of the kind, or the discovery that leads to it, fails after the resource is deleted.
#[tokio::test(start_paused = true)]
async fn failed_request_does_not_prove_that_everything_is_finalized() {
    let keep = json!({"helm.sh/resource-policy": "keep"});
    let crd = with(&object(CRD, "shop", "shop"), "metadata annotations", keep);
    let operator = workload(&in_shop("Deployment", "operator"), "v1", &[]);
    let order = in_shop("Widget", "order");
    let task = with_finalizer(&in_shop("Widget", "task"));
    let broken_conversion =
        Canned::refusal(500, "InternalError", "conversion webhook for shop failed", Value::Null);
    let failing = |path, status| Rule::get(path, Fault::Respond(Canned::status(status)));

    for (case, rule, operator_stays) in [
        ("list of what was owned", failing("/shop/widgets", 500), true),
        ("list of all namespaces", failing("/v1/widgets", 500), true),
        ("404 of a proxy", failing("/widgets", 404), true),
        ("discovery", failing("/apis", 500).whole(), true),
        ("missing right", failing("/widgets", 403), false),
        ("conversion", Rule::get("/widgets", Fault::Respond(broken_conversion)), false),
    ] {
        let objects = [&crd, &operator, &order];
        let testbed = Testbed::with_controllers().await;
        testbed.run_design(manifests(&objects).0).await;
        create_owned(&testbed, &order, &task);
        let outage = async {
            sleep(A_WHILE).await;
            testbed.east.add(rule);
            testbed.east.scripted().edit(&path(&task), |task| {
                task["metadata"]["finalizers"] = json!([]);
            });
            testbed.east.api().remove(&path(&task)).await;
        };

        let undeploy = manifests(&objects).undeploy().timeout(40).0;
        let (outcome, ()) = tokio::join!(testbed.run_design(undeploy), outage);

        let events = format!("{:?}", outcome.events);
        assert_eq!(exists(&testbed, &operator), operator_stays, "{case}: {events}");
        assert_eq!(events.contains("the search for those has failed"), operator_stays);
    }
}

#[tokio::test(start_paused = true)]
async fn failed_list_does_not_prove_that_pods_have_ended() {
    let account = in_shop("ServiceAccount", "robot");
    let web = workload(&in_shop("Deployment", "web"), "v1", &[]);
    let web = with(&web, "spec template spec serviceAccountName", "robot");

    for (status, waits) in [(500, true), (403, false)] {
        let testbed = Testbed::with_controllers().await;
        testbed.run_design(manifests(&[&account, &web]).0).await;
        testbed.east.scripted().create(&pod());
        testbed.east.add(Rule::get("/pods", Fault::Respond(Canned::status(status))));
        let outage = async {
            sleep(A_WHILE).await;
            assert_eq!(exists(&testbed, &account), waits);
            testbed.east.clear();
            testbed.east.api().remove(&path(&pod())).await;
        };

        let undeploy = manifests(&[&account, &web]).undeploy().timeout(40).0;
        let (outcome, ()) = tokio::join!(testbed.run_design(undeploy), outage);

        assert_eq!(outcome.verdict(), Verdict::Succeeded);
        assert!(!exists(&testbed, &account));
    }
}

#[tokio::test(start_paused = true)]
async fn failed_request_does_not_hide_a_kept_object_from_the_deletion_of_its_owner() {
    let order = in_shop("Widget", "order");
    let keep = json!({"switchyard.dev/keep": "true"});
    let record = with(&in_shop("Service", "record"), "metadata annotations", keep);
    let failing = |path| Rule::get(path, Fault::Respond(Canned::status(500)));
    // The first request for that path checks the access to the cluster.
    let discovery = failing("/api").whole().after(1);

    for (case, rule) in [("list", failing("/shop/services").times(1)), ("discovery", discovery)] {
        let testbed = Testbed::with_controllers().await;
        define_widgets(&testbed);
        testbed.run_design(manifests(&[&order]).0).await;
        create_owned(&testbed, &order, &record);
        testbed.east.add(rule);

        testbed.run_design(manifests(&[&order]).undeploy().0).await;

        assert!(exists(&testbed, &order), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn kept_resource_keeps_its_operator_only_if_it_cannot_do_without() {
    let keep = json!({"switchyard.dev/keep": "true"});
    let plain_crd = with(&object(CRD, "shop", "shop"), "metadata annotations", keep.clone());
    let webhook = json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"]}});
    let converted_crd = with(&plain_crd, "spec conversion", webhook);
    let operator = workload(&in_shop("Deployment", "operator"), "v1", &[]);
    let order = in_shop("Widget", "order");
    let task = with_finalizer(&in_shop("Widget", "task"));
    let claim = in_shop("PersistentVolumeClaim", "data");
    let kept_claim = with(&claim, "metadata annotations", keep);

    for (case, crd, owned, operator_stays) in [
        ("finalizer", &plain_crd, &[&kept_claim, &task][..], true),
        ("conversion", &converted_crd, &[&kept_claim], true),
        ("needs nothing", &plain_crd, &[&kept_claim], false),
        ("is not kept", &converted_crd, &[&claim, &task], false),
    ] {
        for undeploy in undeploys(&[crd, &operator]) {
            let testbed = Testbed::with_controllers().await;
            testbed.run_design(manifests(&[crd, &operator]).0).await;
            testbed.east.scripted().create(&order);
            for object in owned {
                create_owned(&testbed, &order, object);
            }

            for dry_run in [true, false] {
                let outcome = testbed.run_design(PlanRequest { dry_run, ..undeploy.clone() }).await;

                let events = format!("{:?}", outcome.events);
                let names_it = events.contains("shop/order, which is kept, and needs its operator");
                assert_eq!(names_it, operator_stays, "{case}: {events}");
            }
            assert_eq!(exists(&testbed, &operator), operator_stays, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unreadable_kind_of_others_is_not_taken_for_an_own_kind_of_the_same_name() {
    for (group, is_own) in [("other.example", false), ("shop.example", true)] {
        let testbed = Testbed::with_controllers().await;
        define_widgets(&testbed);
        testbed.east.scripted().create(&object(CRD, "other", "other"));
        let settings = in_shop("ConfigMap", "settings");
        testbed.run_design(manifests(&[&settings, &in_shop("Widget", "order")]).0).await;
        let failure = Fault::Respond(Canned::status(500));
        testbed.east.add(Rule::get(&format!("/apis/{group}/v1/widgets"), failure).whole());

        let by_name = PlanRequest { design: None, ..manifests(&[]).undeploy().prune().0 };
        let outcome = testbed.run_design(by_name).await;

        assert!(warnings(&outcome).contains("search for left-overs"), "{group}");
        assert_eq!(outcome.summary.state() == DeploymentState::Unknown, is_own, "{group}");
    }
}
