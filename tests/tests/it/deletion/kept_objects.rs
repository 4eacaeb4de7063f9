//! Situations in which users of deployment tools have lost objects.

use serde_json::{Value, json};
use switchyard_proto::v1::{
    Change, Existing, OnFailure, Outcome, PlanRequest,
    Verdict::{Failed, Partial, Succeeded},
};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Loss, Proxy, Rule},
    harness::{
        design::design,
        objects::{CRD, PVC, lease, object, with},
        outcomes::fates,
        request::Request,
        services::Services,
        team::Team,
        wait::{SHORT_TIMEOUT, eventually},
    },
};

const LABEL: &str = "design.meshery.io/id";

/// Returns a team whose Namespace does not exist yet, so that a design can own it.
async fn without_namespace(test: &str) -> Team {
    let mut team = Team::new(test).await;
    team.id += "-own";
    team
}

/// Returns the id of a second design of the team.
fn second_id(team: &Team) -> String {
    format!("{}-2", team.id)
}

#[tokio::test]
async fn copy_with_another_default_namespace_leaves_the_first_alone() {
    for loses_lease in [false, true] {
        let team = Team::new("copies").await;
        let data = object(PVC, "data", "");
        let role = team.cluster_scoped("ClusterRole");
        let [prod, staging] = [&team.id, &second_id(&team)]
            .map(|namespace| team.request(&[&data, &role]).default_namespace(namespace));
        prod.run(Succeeded).await;
        if loses_lease {
            team.api.delete(&lease(&team.id)).await;
            staging.run(Succeeded).await;
        }
        staging.clone().prune().expect(Succeeded, &[]).await;
        assert!(
            prod.run(Succeeded).await.targets().all(|target| target.attempts == 0),
            "the copies do not overwrite each other"
        );
        staging
            .clone()
            .undeploy()
            .expect(Succeeded, &[(&data, "REMOVED"), (&role, "SHARED")])
            .await;
        staging.clone().undeploy().expect(Succeeded, &[(&role, "OTHER_INSTANCE")]).await;
        assert!(!team.api.has(&with(&data, "metadata namespace", second_id(&team))).await);
        prod.undeploy().expect(Succeeded, &[(&data, "REMOVED"), (&role, "REMOVED")]).await;
    }
}

#[tokio::test]
async fn instances_have_labels_managers_and_leases_of_their_own() {
    let team = Team::new("instances").await;
    let a = team.object(PVC, "a");
    let b = team.object(PVC, "b");
    let instance = |name: &str, object: &Value| {
        Request(PlanRequest { instance: name.into(), ..team.request(&[object]).0 })
    };
    team.request(&[&a]).run(Succeeded).await;
    let id = instance("two", &b)
        .prune()
        .expect(Succeeded, &[])
        .await
        .started()
        .unwrap()
        .design
        .clone()
        .unwrap()
        .id;
    let metadata = &team.api.get(&b).await.unwrap()["metadata"];
    assert_eq!(
        (&metadata["labels"][LABEL], &metadata["managedFields"][0]["manager"]),
        (&json!(id), &json!(format!("switchyard/{id}")))
    );
    assert!(id != team.id && team.api.has(&lease(&id)).await);
    instance("three", &a).undeploy().expect(Failed, &[(&a, "NOT_OURS")]).await;
    let refused = Services::with_controllers()
        .await
        .client()
        .await
        .plan(instance("Not valid", &a).0)
        .await
        .unwrap_err();
    assert!(refused.message().contains("instance"), "{refused:?}");
}

#[tokio::test]
async fn designs_with_one_name_and_no_id_never_prune_each_other() {
    let team = without_namespace("untitled").await;
    let space = team.cluster_scoped("Namespace");
    let [a, b, c] = ["a", "b", "c"].map(|name| team.object("ConfigMap", name));
    let untitled = |objects: &[&Value]| {
        Request::of(&with(&design(&uuid::Uuid::nil().to_string(), objects), "name", &*team.id))
    };
    untitled(&[&space, &a]).run(Succeeded).await;
    untitled(&[&space, &b, &c]).prune().expect(Partial, &[(&a, "IMPLAUSIBLE_PLAN")]).await;
    // By now the second design has objects in common with what is there: its own.
    untitled(&[&space, &b])
        .prune()
        .expect(Partial, &[(&a, "IMPLAUSIBLE_PLAN"), (&c, "REMOVED")])
        .await;
    untitled(&[&space, &b])
        .undeploy()
        .expect(Partial, &[(&a, "IMPLAUSIBLE_PLAN"), (&b, "REMOVED"), (&space, "STILL_NEEDED")])
        .await;
    untitled(&[&space, &b])
        .prune()
        .options(|options| options.allow_prune_all = true)
        .expect(Succeeded, &[(&a, "REMOVED")])
        .await;
}

#[tokio::test]
async fn responses_with_different_outer_ids_are_different_designs() {
    let team = Team::new("outer").await;
    for id in [team.id.clone(), second_id(&team)] {
        let map = team.object("ConfigMap", &id);
        let inner = with(&design("", &[&map]), "name", &*team.id);
        Request::of(&json!({"id": id, "patternFile": inner.to_string()}))
            .prune()
            .expect(Succeeded, &[])
            .await;
        assert_eq!(team.api.get(&map).await.unwrap()["metadata"]["labels"][LABEL], id);
    }
}

#[tokio::test]
async fn plan_without_steps_prunes_nothing() {
    let team = Team::new("empty").await;
    let data = team.object(PVC, "data");
    team.request(&[&data]).run(Succeeded).await;
    let typo = serde_json::from_str(
        &design(&team.id, &[&data]).to_string().replace("components", "Components"),
    )
    .unwrap();
    let drawing = with(
        &design(&team.id, &[]),
        "components",
        json!([{"displayName": "note", "metadata": {"isAnnotation": true}}]),
    );
    let refused = Services::with_controllers()
        .await
        .client()
        .await
        .plan(Request::of(&typo).prune().0)
        .await
        .unwrap_err();
    assert!(refused.message().contains("did you mean `components`"), "{refused}");
    for request in [team.request(&[]), team.request(&[]).undeploy(), Request::of(&drawing)] {
        request.prune().expect(Partial, &[(&data, "IMPLAUSIBLE_PLAN")]).await;
    }
    team.request(&[])
        .prune()
        .options(|options| options.allow_prune_all = true)
        .expect(Succeeded, &[(&data, "REMOVED")])
        .await;
}

#[tokio::test]
async fn working_deployment_stays_while_its_successor_is_stalled() {
    let team = Team::new("stalled").await;
    let blue = team.object("Deployment", "blue");
    let green = with(&team.object("Deployment", "green"), "spec replicas", 1);
    let green = with(
        &with(&green, "spec progressDeadlineSeconds", 1),
        "spec template spec nodeSelector no",
        "node",
    );
    team.request(&[&blue]).run(Succeeded).await;
    let next = team.request(&[&green]).prune().options(|options| options.require_ready = true);
    assert_eq!(fates(&next.run(Partial).await)["blue"], "RUN_INCOMPLETE");
    // A pod that is created after the deadline counts as progress, and the Deployment is then not
    // stalled for a moment.
    eventually("the Deployment to stall", async || {
        let status = team.api.get(&green).await.unwrap()["status"].take();
        let is_stalled = |condition: &Value| condition["reason"] == "ProgressDeadlineExceeded";
        status["updatedReplicas"] == 1
            && status["conditions"].as_array().is_some_and(|all| all.iter().any(is_stalled))
    })
    .await;
    next.expect(Partial, &[(&blue, "RUN_INCOMPLETE")]).await;
    assert!(team.api.has(&blue).await);
}

#[tokio::test]
async fn copies_and_objects_that_inherited_the_label_are_foreign() {
    let team = without_namespace("restored").await;
    let space = team.cluster_scoped("Namespace");
    let data = team.object(PVC, "data");
    let request = team.request(&[&space, &data]).prune();
    request.run(Succeeded).await;
    let backup = Team::new("backup").await;
    let copy = with(&team.api.get(&data).await.unwrap(), "metadata namespace", backup.id);
    let inherited =
        with(&team.object(PVC, "of-operator"), "metadata labels", json!({LABEL: team.id}));
    for object in [&copy, &inherited] {
        team.api.restore(object).await.unwrap();
    }
    request.expect(Succeeded, &[(&copy, "COPY"), (&inherited, "NOT_OURS")]).await;
    request
        .undeploy()
        .expect(Partial, &[(&copy, "COPY"), (&inherited, "NOT_OURS"), (&space, "FOREIGN_CONTENTS")])
        .await;
    assert!(
        team.api.has(&copy).await && team.api.has(&inherited).await && !team.api.has(&data).await
    );
}

#[tokio::test]
async fn kept_object_keeps_its_namespace_its_crd_and_what_it_depends_on() {
    let team = without_namespace("keep").await;
    let space = team.cluster_scoped("Namespace");
    let crd = team.cluster_scoped(CRD);
    let other = object("ClusterRole", &second_id(&team), "");
    let operator = team.object("Deployment", "operator");
    let widget = with(&team.object("Widget", "w"), "dependsOn", ["operator"]);
    let data =
        with(&team.object(PVC, "data"), "metadata annotations helm.sh/resource-policy", "keep");
    let all = team.request(&[&space, &crd, &operator, &widget, &data, &other]);
    all.run(Succeeded).await;
    team.api.edit(&widget, json!({"annotations": {"switchyard.dev/keep": "true"}})).await;
    let kept = [
        (&data, "KEEP_ANNOTATION"),
        (&widget, "KEEP_ANNOTATION"),
        (&operator, "STILL_NEEDED"),
        (&crd, "STILL_NEEDED"),
        (&space, "STILL_NEEDED"),
    ];
    team.request(&[&other]).prune().expect(Succeeded, &kept).await;
    all.undeploy()
        .options(|options| options.delete_foreign = true)
        .expect(Succeeded, &[&kept[..], &[(&other, "REMOVED")]].concat())
        .await;
    for (object, _) in kept {
        assert!(team.api.has(object).await, "{object}");
    }
    assert!(team.api.has(&lease(&team.id)).await, "the Lease still names their kinds");
}

#[tokio::test]
async fn keep_annotation_counts_in_the_design_alone_and_in_a_rollback() {
    let team = Team::new("keep-declared").await;
    let keep =
        |name| with(&team.object(PVC, name), "metadata annotations switchyard.dev/keep", "true");
    team.request(&[&team.object(PVC, "old")]).run(Succeeded).await;
    team.request(&[&keep("old")])
        .undeploy()
        .expect(Succeeded, &[(&keep("old"), "KEEP_ANNOTATION")])
        .await;
    let broken =
        with(&with(&team.object("ConfigMap", "broken"), "data !", "x"), "dependsOn", ["new"]);
    let outcome = team
        .request(&[&keep("new"), &broken])
        .options(|options| options.set_on_failure(OnFailure::RollBack))
        .run(Partial)
        .await;
    let result = outcome.result("new").unwrap();
    assert_eq!(
        (result.outcome(), &*result.rolled_back[0].kept.as_ref().unwrap().reason),
        (Outcome::Succeeded, "KEEP_ANNOTATION")
    );
    assert!(team.api.has(&keep("new")).await);
}

#[tokio::test]
async fn shared_objects_pass_to_the_other_design_which_deletes_them() {
    let team = without_namespace("shared").await;
    let space = team.cluster_scoped("Namespace");
    let data = with(&team.object(PVC, "data"), "metadata labels", json!({"a": "1", "b": "1"}));
    let own = team.object("ConfigMap", "own");
    let role = object("ClusterRole", &second_id(&team), "");
    let second = |data: &Value| {
        Request::of(&design(&second_id(&team), &[&space, data, &own]))
            .options(|options| options.set_existing(Existing::Share))
    };
    team.request(&[&space, &data, &role]).run(Succeeded).await;
    second(&data).run(Succeeded).await;
    team.request(&[&role])
        .prune()
        .expect(Succeeded, &[(&data, "SHARED"), (&space, "SHARED")])
        .await;
    second(&with(&data, "metadata labels", json!({"a": "2"}))).run(Succeeded).await;
    assert_eq!(
        team.api.get(&data).await.unwrap()["metadata"]["labels"],
        json!({"a": "2", LABEL: second_id(&team)})
    );
    second(&data)
        .undeploy()
        .expect(Succeeded, &[(&data, "REMOVED"), (&own, "REMOVED"), (&space, "REMOVED")])
        .await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn operator_stays_as_long_as_its_resource_is_terminating() {
    let team = Team::new("finalizer").await;
    let crd = team.cluster_scoped(CRD);
    let operator = team.object("Deployment", "operator");
    let widget = with(&team.object("Widget", "w"), "metadata finalizers", ["example.com/cleanup"]);
    team.request(&[&crd, &operator, &widget]).run(Succeeded).await;
    let next = team.request(&[&crd]).prune();
    next.clone().timeout(SHORT_TIMEOUT).run(Partial).await;
    next.clone()
        .timeout(SHORT_TIMEOUT)
        .expect(Partial, &[(&widget, "FINALIZERS_PENDING"), (&operator, "RUN_INCOMPLETE")])
        .await;
    team.api.edit(&widget, json!({"finalizers": null})).await;
    next.expect(Succeeded, &[(&operator, "REMOVED")]).await;
}

#[tokio::test]
async fn dropped_claim_stays_while_the_plan_mounts_it_and_a_namespace_goes_with_its_contents() {
    let team = without_namespace("mounted").await;
    let space = team.cluster_scoped("Namespace");
    let data = team.object(PVC, "data");
    let role = object("ClusterRole", &second_id(&team), "");
    let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
    let web = with(&team.object("Deployment", "web"), "spec template spec volumes", volumes);
    team.request(&[&space, &data, &web]).run(Succeeded).await;
    team.request(&[&space, &web]).prune().expect(Succeeded, &[(&data, "STILL_NEEDED")]).await;
    team.request(&[&role])
        .prune()
        .expect(Succeeded, &[(&data, "REMOVED"), (&web, "REMOVED"), (&space, "REMOVED")])
        .await;
}

#[tokio::test]
async fn dropped_secret_is_found_or_the_run_says_what_it_could_not_search() {
    let services = Services::with_controllers().await;
    let team = Team::new("search").await;
    let map = team.object("ConfigMap", "map");
    let secret = team.object("Secret", "secret");
    let both = team.request(&[&map, &secret]);
    let next = team.request(&[&map]);
    let proxy = Proxy::before(services.cluster()).await.unwrap();
    let pruned = async |kubeconfig: String| {
        services
            .run_with(next.clone().prune().0, vec![client::kubeconfig("main", kubeconfig)])
            .await
    };
    let throttle = || Rule::get("/secrets", Fault::Respond(Canned::status(429).retry_after(0)));

    both.run(Succeeded).await;
    proxy.add(throttle());
    let summary = pruned(proxy.kubeconfig().to_string()).await.summary;
    assert_eq!(summary.verdict(), Partial);
    let warning = summary.warnings.concat();
    assert!(["incomplete", "Secret", "429"].iter().all(|word| warning.contains(word)), "{warning}");
    proxy.clear();
    proxy.add(throttle().times(1));
    assert_eq!(fates(&pruned(proxy.kubeconfig().to_string()).await)["secret"], "REMOVED");

    both.run(Succeeded).await;
    team.api.delete(&lease(&team.id)).await;
    for _ in 0..2 {
        next.expect(Succeeded, &[(&secret, "LEFT")]).await;
    }

    let verbs = ["get", "list", "create", "patch", "delete"];
    services
        .cluster()
        .grant_in(&team.id, &team.id, &verbs, "", &["configmaps", "secrets"])
        .await
        .unwrap();
    let outcome =
        pruned(services.cluster().kubeconfig_for(&team.id, &[]).unwrap().to_string()).await;
    assert_eq!(fates(&outcome)["secret"], "REMOVED");
    assert!(
        outcome.summary.warnings.concat().contains("ConfigMap, Secret (only the plan's namespaces"),
        "{:?}",
        outcome.summary
    );
}

#[tokio::test]
async fn namespace_default_is_used_by_many_designs_and_owned_by_none() {
    let team = Team::new("default").await;
    let space = object("Namespace", "default", "");
    let of =
        |id: &str| Request::of(&design(id, &[&with(&space, "metadata labels", json!({id: "x"}))]));
    let first = &second_id(&team);
    let second = &format!("{}-3", team.id);
    for id in [first, second] {
        assert!(of(id).run(Succeeded).await.targets().all(|target| target.warnings.is_empty()));
    }
    assert!(
        of(first)
            .run(Succeeded)
            .await
            .targets()
            .all(|target| (target.change(), target.attempts) == (Change::Unchanged, 0))
    );
    of(first).undeploy().expect(Succeeded, &[(&space, "PROTECTED")]).await;
    let live = team.api.get(&space).await.unwrap();
    assert!(
        !live.to_string().contains(first) && live["metadata"]["labels"][LABEL].is_null(),
        "{live}"
    );
    assert_eq!(live["metadata"]["labels"][second], "x");
    Request::of(&design(second, &[&team.object("ConfigMap", "a")]))
        .prune()
        .expect(Succeeded, &[(&space, "PROTECTED")])
        .await;
    assert!(!team.api.get(&space).await.unwrap().to_string().contains(second));
}

#[tokio::test]
async fn what_openshift_puts_into_a_namespace_does_not_keep_it() {
    let team = without_namespace("openshift").await;
    let space = team.cluster_scoped("Namespace");
    team.request(&[&space]).run(Succeeded).await;
    let bindings =
        ["system:deployers", "system:image-builders", "system:image-pullers"].map(|name| {
            let binding = with(
                &team.object("RoleBinding", name),
                "apiVersion",
                "rbac.authorization.k8s.io/v1",
            );
            with(&binding, "roleRef", json!({"kind": "ClusterRole", "name": "view"}))
        });
    let others = [
        ("ServiceAccount", "builder"),
        ("ServiceAccount", "deployer"),
        ("ConfigMap", "openshift-service-ca.crt"),
    ];
    for object in others.map(|(kind, name)| team.object(kind, name)).iter().chain(&bindings) {
        team.api.restore(object).await.unwrap();
    }
    team.request(&[&space]).undeploy().expect(Succeeded, &[(&space, "REMOVED")]).await;
}

#[tokio::test]
async fn rollback_ends_a_use_that_was_recorded_without_a_response() {
    let services = Services::with_controllers().await;
    let team = Team::new("lost-use").await;
    let data = team.object(PVC, "data");
    team.request(&[&data]).run(Succeeded).await;
    let broken =
        with(&with(&team.object("ConfigMap", "broken"), "data !", "x"), "dependsOn", ["data"]);
    let request = Request::of(&design(&second_id(&team), &[&data, &broken])).options(|options| {
        options.set_existing(Existing::Share);
        options.set_on_failure(OnFailure::RollBack);
    });
    // Each of the requests in turn, so that the one with the record is among them.
    for responded in 0..3 {
        let proxy = Proxy::before(services.cluster()).await.unwrap();
        proxy.add(Rule::patch("/data", Fault::Lose(Loss::Reset)).after(responded).times(1));
        let access = vec![client::kubeconfig("main", proxy.kubeconfig().to_string())];
        let outcome = services.run_with(request.0.clone(), access).await;
        assert_eq!(outcome.outcomes()["broken"], Outcome::Failed, "{:#?}", outcome.summary);
        let live = team.api.get(&data).await.unwrap();
        assert!(!live.to_string().contains("users.switchyard.dev"), "{responded}: {live}");
    }
    team.request(&[&data]).undeploy().expect(Succeeded, &[(&data, "REMOVED")]).await;
}

/// An aggregated API and a webhook whose backends never run. Both affect the whole cluster, so the
/// test has its own.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn design_with_backends_that_never_run_is_deployed_again_and_removed_whole() {
    let _turn = switchyard_tests::harness::control_planes::heavy().await;
    let control_plane = switchyard_tests::sandbox::ControlPlane::builder()
        .controller_manager()
        .start()
        .await
        .unwrap();
    let services = Services::with_controllers().await;
    let cluster = control_plane.first();
    let access = || vec![client::kubeconfig("main", cluster.kubeconfig_admin().to_string())];
    let backend = json!({"namespace": "shop", "name": "backend"});
    let namespace = object("Namespace", "shop", "");
    let anchor = object("ClusterRole", "anchor", "");
    let settings = with(&object("ConfigMap", "settings", ""), "metadata namespace", "shop");
    let service = json!({
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": "v1.a.example"},
        "dependsOn": ["settings"],
        "spec": {
            "group": "a.example",
            "version": "v1",
            "groupPriorityMinimum": 100,
            "versionPriority": 100,
            "insecureSkipTLSVerify": true,
            "service": backend,
        },
    });
    let webhook = json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "guard"},
        "webhooks": [{
            "name": "guard.a.example",
            "clientConfig": {"service": backend},
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "rules": [{
                "apiGroups": ["*"],
                "apiVersions": ["v1"],
                "operations": ["DELETE"],
                "resources": ["apiservices"],
            }],
        }],
    });
    let all = [&anchor, &namespace, &settings, &service, &webhook];
    let whole = Request::of(&design("backends", &all));
    let run = async |request: Request| {
        let outcome = services.run_with(request.0, access()).await;
        assert_eq!(outcome.verdict(), Succeeded, "{:#?}", outcome.events);
        outcome
    };

    run(whole.clone()).await;
    assert!(
        run(whole.clone().prune())
            .await
            .targets()
            .all(|target| target.change() == Change::Unchanged)
    );
    let client = services.client().await;
    let compared = client.compare(client.plan(whole.0).await.unwrap(), access()).await.unwrap();
    assert_eq!(compared.verdict(), Succeeded, "{:#?}", compared.events);
    run(Request::of(&design("backends", &[&anchor])).undeploy().prune()).await;

    let api = cluster.api().await;
    for object in all {
        assert_eq!(api.get(object).await, None);
    }
}
