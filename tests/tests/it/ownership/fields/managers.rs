//! Fields of other tools, of controllers, and of the API server itself.

use switchyard_proto::v1::Existing;
use switchyard_tests::{harness::wait::eventually, sandbox::closed_address};

use super::*;

fn variables(object: &Value, names: &[&str]) -> Value {
    container(
        object,
        "env",
        names.iter().map(|name| json!({"name": name, "value": "1"})).collect::<Value>(),
    )
}

#[tokio::test]
async fn design_that_took_an_object_over_owns_it_alone() {
    let team = Team::new("taken-over").await;
    let map = |data: Value| with(&team.object("ConfigMap", "map"), "data", data);
    let both = map(json!({"a": "1", "b": "1"}));
    Request::of(&design(&format!("{}-a", team.id), &[&both])).run(Verdict::Succeeded).await;
    team.request(&[&both])
        .options(|options| options.set_existing(Existing::TakeOver))
        .run(Verdict::Succeeded)
        .await;
    agreed(&team.request(&[&map(json!({"a": "2"}))]), &both, Change::Configured).await;
    assert_eq!(team.live(&both).await["data"], json!({"a": "2"}));
}

#[tokio::test]
async fn key_that_kubectl_added_to_an_unchanged_object_goes_with_force() {
    let team = Team::new("added-by-kubectl").await;
    let map = with(&team.object("ConfigMap", "map"), "data a", "1");
    team.request(&[&map]).run(Verdict::Succeeded).await;
    team.api.patch_as("kubectl-client-side-apply", &map, json!({"data": {"added": "1"}})).await;
    assert_proven(&team.request(&[&map]), &map).await;
    let forced = team.request(&[&map]).options(force);
    assert_warn(&agreed(&forced, &map, Change::Configured).await, &["removed: data.added"]);
    assert_eq!(team.live(&map).await["data"], map["data"]);
    assert_proven(&forced, &map).await;
}

#[tokio::test]
async fn deployments_of_kubectl_lose_old_variables_while_their_controller_writes() {
    let team = Team::new("adopted").await;
    let all: Vec<_> = (0..12)
        .map(|ix| variables(&team.object("Deployment", &format!("web-{ix}")), &["NEW"]))
        .collect();
    for web in &all {
        team.api.create_as("kubectl-client-side-apply", &variables(web, &["OLD"])).await;
    }
    team.request(&Vec::from_iter(&all)).options(adopt).options(force).run(Verdict::Succeeded).await;
    for web in &all {
        let live = team.live(web).await;
        assert_eq!(live, variables(&live, &["NEW"]));
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn what_a_former_tool_keeps_is_named_and_goes_when_it_is_taken_over() {
    for manager in ["helm", "kubectl-edit", "velero-server"] {
        let team = Team::new("former-tool").await;
        let web = variables(&team.object("Deployment", "web"), &["A", "OLD"]);
        team.api.create_as(manager, &web).await;
        team.request(&[&web]).options(adopt).run(Verdict::Succeeded).await;
        let web = container(&variables(&web, &["A"]), "workingDir", "/");
        let stays = [
            manager,
            "they stay: spec.template.spec.containers[name=c].env[name=OLD];",
            "take_over_managers",
        ];
        assert_warn(&agreed(&team.request(&[&web]), &web, Change::Configured).await, &stays);

        let web = container(&web, "image", "two");
        let taking = |name: &str| {
            team.request(&[&web]).options(|options| options.take_over_managers = vec![name.into()])
        };
        assert_refused(&taking("somebody"), "CONFLICT", "take_over_managers").await;
        assert_warn(
            &agreed(&taking(manager), &web, Change::Configured).await,
            &["removed", "env[name=OLD]"],
        );
        let live = team.live(&web).await;
        assert_eq!(live, container(&variables(&live, &["A"]), "image", "two"));
        assert_proven(&taking(manager), &web).await;
    }
}

#[tokio::test]
async fn object_restored_without_managed_fields_is_deployed_and_what_stays_is_named() {
    let team = Team::new("restored").await;
    let map = |data: Value| with(&team.object("ConfigMap", "map"), "data", data);
    let first = map(json!({"a": "1", "old": "1"}));
    let second = map(json!({"a": "1", "new": "1"}));
    team.request(&[&first]).run(Verdict::Succeeded).await;
    team.api.patch_as("backup", &first, json!({"metadata": {"managedFields": [{}]}})).await;
    assert_warn(
        &agreed(&team.request(&[&second]), &first, Change::Configured).await,
        &["they stay: data.old"],
    );
}

#[tokio::test]
async fn replicas_stay_if_they_are_dropped_for_an_autoscaler() {
    let team = Team::new("autoscaled").await;
    let names = ["in-design", "outside", "without"];
    let mut all = names.map(|name| with(&team.object("Deployment", name), "spec replicas", 2));
    let autoscaler = |name: &str| {
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": name});
        let object = with(
            &team.object("HorizontalPodAutoscaler", &format!("of-{name}")),
            "apiVersion",
            "autoscaling/v2",
        );
        with(&object, "spec", json!({"scaleTargetRef": target, "minReplicas": 1, "maxReplicas": 9}))
    };
    team.request(&all.each_ref()).run(Verdict::Succeeded).await;
    team.api.create_as("somebody", &autoscaler("outside")).await;
    all.iter_mut().for_each(|web| _ = web["spec"].as_object_mut().unwrap().remove("replicas"));
    let request = team.request(&[&all[0], &all[1], &all[2], &autoscaler("in-design")]);
    agreed(&request, &all[0], Change::Unchanged).await;
    for (web, replicas) in all.iter().zip([2, 2, 1]) {
        assert_eq!(team.live(web).await["spec"]["replicas"], replicas, "{web}");
    }
    assert_proven(&request, &all[0]).await;
}

#[tokio::test]
async fn placeholders_do_not_overwrite_what_controllers_fill_in() {
    let team = Team::new("placeholders").await;
    let selectors =
        json!([{"matchLabels": {"rbac.authorization.k8s.io/aggregate-to-view": "true"}}]);
    let role = with(
        &object("ClusterRole", &team.id, ""),
        "aggregationRule clusterRoleSelectors",
        selectors,
    );
    let role = with(&role, "rules", json!([]));
    let hook = |bundle: &str| {
        let config = json!({"url": format!("https://{}/", closed_address()), "caBundle": bundle});
        json!([{
            "name": "a.example.com",
            "clientConfig": config,
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }])
    };
    let hooks = object("ValidatingWebhookConfiguration", &format!("{}-hooks", team.id), "");
    let hooks = with(
        &with(&hooks, "apiVersion", "admissionregistration.k8s.io/v1"),
        "webhooks",
        hook("Cg=="),
    );
    team.request(&[&role, &hooks]).run(Verdict::Succeeded).await;
    eventually("the aggregated rules", async || team.live(&role).await["rules"][0].is_object())
        .await;
    team.api.patch_as("injector", &hooks, json!({"webhooks": hook("Y2E=")})).await;
    assert_proven(&team.request(&[&role, &hooks]), &role).await;
    let [role, hooks] = [role, hooks].map(|object| with(&object, "metadata labels a", "b"));
    agreed(&team.request(&[&role, &hooks]).options(force), &hooks, Change::Configured).await;
    assert_eq!(team.live(&hooks).await["webhooks"][0]["clientConfig"]["caBundle"], "Y2E=");
}

#[tokio::test]
async fn what_the_api_server_has_filled_in_does_not_outlast_its_cause() {
    let team = Team::new("filled-in").await;
    let web = team.object("Deployment", "web");
    team.request(&[&with(&web, "spec template spec serviceAccountName", "old")])
        .run(Verdict::Succeeded)
        .await;
    agreed(&team.request(&[&web]), &web, Change::Configured).await;
    let pod = &team.live(&web).await["spec"]["template"]["spec"];
    assert!(pod["serviceAccountName"].is_null() && pod["serviceAccount"].is_null(), "{pod}");
    assert_proven(&team.request(&[&web]), &web).await;

    let web = with(&web, "spec strategy type", "Recreate");
    agreed(&team.request(&[&web]), &web, Change::Configured).await;
    assert_eq!(team.live(&web).await["spec"]["strategy"], json!({"type": "Recreate"}));
    assert_proven(&team.request(&[&web]), &web).await;
}

#[tokio::test]
async fn change_of_our_annotations_alone_is_no_change() {
    let team = Team::new("marks").await;
    // The API server stores this quantity in another notation, so no list proves the object to be
    // unchanged.
    let web = container(
        &team.object("Deployment", "web"),
        "resources",
        json!({"limits": {"memory": "1024Mi"}}),
    );
    let map = team.object("ConfigMap", "map");
    team.request(&[&web, &map]).run(Verdict::Succeeded).await;
    let next = with(
        &design(&team.id, &[&with(&web, "dependsOn", json!(["map"])), &map]),
        "version",
        "2.0.0",
    );
    agreed(&Request::of(&next), &web, Change::Unchanged).await;
    assert_eq!(
        team.live(&web).await["metadata"]["annotations"]["switchyard.dev/depends-on"],
        "map"
    );
}

#[tokio::test]
async fn managed_fields_of_a_version_that_lacks_a_field_are_named_as_the_cause() {
    let team = Team::new("old-version").await;
    let version = |name: &str, fields: Value| {
        let spec = json!({"type": "object", "properties": fields});
        let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
        json!({"name": name, "served": true, "storage": name == "v2", "schema": schema})
    };
    let string = json!({"type": "string"});
    let versions = json!([
        version("v1", json!({"a": string})),
        version("v2", json!({"a": string, "b": string}))
    ]);
    let crd = with(&object("CustomResourceDefinition", "", &team.id), "spec versions", versions);
    let widget = with(&team.object("Widget", "widget"), "spec a", "1");
    team.request(&[&crd, &widget]).run(Verdict::Succeeded).await;
    team.api.patch_as("operator", &widget, json!({"metadata": {"labels": {"seen": "yes"}}})).await;
    let widget =
        with(&with(&widget, "apiVersion", format!("{}.example/v2", team.id)), "spec b", "2");
    assert_refused(
        &team.request(&[&crd, &widget]),
        "INVALID",
        "managed fields name another version",
    )
    .await;
}

#[tokio::test]
async fn writes_of_others_during_a_run_are_no_change_by_the_design() {
    let team = Team::new("busy").await;
    // No list proves this quantity, so every run sends the object.
    let web = container(
        &team.object("Deployment", "web"),
        "resources",
        json!({"limits": {"memory": "1024Mi"}}),
    );
    let request = team.request(&[&web]);
    request.run(Verdict::Succeeded).await;
    let runs = async {
        for _ in 0..3 {
            agreed(&request, &web, Change::Unchanged).await;
        }
        agreed(&team.request(&[&container(&web, "image", "two")]), &web, Change::Configured).await;
    };
    let writes = async {
        for count in 0..5_000 {
            team.api
                .patch_as(
                    "operator",
                    &web,
                    json!({"metadata": {"annotations": {"count": count.to_string()}}}),
                )
                .await;
        }
        std::future::pending().await
    };
    tokio::select! { () = runs => {}, () = writes => {} }
}

#[tokio::test]
async fn own_object_whose_managers_the_api_server_has_lost_is_updated() {
    let team = Team::new("lost-managers").await;
    let version =
        |a: &str, b: &str| with(&team.object("ConfigMap", "map"), "data", json!({"a": a, "b": b}));
    let forget = || json!({"metadata": {"managedFields": [{}]}});

    team.api.create_as("somebody", &version("0", "0")).await;
    team.api.patch_as("somebody", &version("0", "0"), forget()).await;
    let adopting = team.request(&[&version("1", "1")]).options(adopt);
    assert_refused(&adopting, "CONFLICT", "before-first-apply").await;

    adopting.options(force).run(Verdict::Succeeded).await;
    team.api.patch_as("somebody", &version("1", "1"), forget()).await;
    for next in [version("2", "1"), version("2", "2")] {
        let results = agreed(&team.request(&[&next]), &next, Change::Configured).await;
        assert_warn(&results, &["no record of who had set its values"]);
    }

    team.api.patch_as("somebody", &version("2", "2"), json!({"data": {"a": "hotfix"}})).await;
    assert_refused(&team.request(&[&version("3", "3")]), "CONFLICT", "somebody").await;
}
