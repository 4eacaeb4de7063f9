//! Data is deleted only on request, and the check before a deletion covers dependents too.

use serde_json::{Value, json};
use switchyard_proto::v1::{DeploymentState, OnFailure, PlanRequest, Verdict};
use switchyard_tests::{
    client::Outcome,
    fault::{Canned, Fault, Loss, Proxy, Rule},
    harness::{
        objects::{CRD, PVC, RBAC, bound, in_shop, object, owned_by, path, with, workload},
        outcomes::{deleted_data, left_overs, warnings},
        request::{Request, manifests},
        team::Team,
        testbed::{Testbed, create_owned, define_widgets, exists},
        wait::eventually,
    },
};
use tokio::time::{Duration, sleep};

use super::owner_references::removals;

fn with_data(request: PlanRequest) -> PlanRequest {
    Request(request).options(|options| options.delete_data = true).0
}

/// An undeploy may have deleted the only object that a plan had in common with the left-overs.
fn repeated(request: PlanRequest) -> PlanRequest {
    Request(request).options(|options| options.allow_prune_all = true).0
}

fn atomic(objects: &[&Value]) -> Request {
    manifests(objects).timeout(10).options(|options| {
        options.require_ready = true;
        options.set_on_failure(OnFailure::RollBack);
    })
}

/// Returns the reasons and messages of all kept objects.
fn kept(outcome: &Outcome) -> String {
    let of_steps = outcome.results.iter().flat_map(|result| {
        result.targets.iter().chain(&result.rolled_back).flat_map(|target| &target.kept)
    });
    let all = of_steps.chain(left_overs(outcome).flat_map(|left_over| &left_over.kept));
    all.map(|kept| format!("{}: {}\n", kept.reason, kept.message)).collect()
}

/// Runs a request after its dry run, and checks that both agree on the verdict and the data.
async fn preview_and_run(testbed: &Testbed, request: PlanRequest) -> Outcome {
    let preview = testbed.run_design(PlanRequest { dry_run: true, ..request.clone() }).await;
    let run = testbed.run_design(request).await;

    assert_eq!(preview.verdict(), run.verdict(), "{:#?}\n{:#?}", preview.summary, run.summary);
    assert_eq!(deleted_data(&preview), deleted_data(&run));
    run
}

fn stateful_set(deployment: &Value, replicas: u32, policy: &str) -> Value {
    let template = with(&object(PVC, "data", ""), "spec storageClassName", "");
    let mut set = with(deployment, "kind", "StatefulSet");
    set["spec"]["replicas"] = replicas.into();
    set["spec"]["volumeClaimTemplates"] = json!([template]);
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({policy: "Delete"});
    set
}

#[tokio::test(start_paused = true)]
async fn bound_claim_stays_with_its_volume_and_holds_back_nothing_else() {
    let other = in_shop("ConfigMap", "other");
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "fast"},
        "provisioner": "example.com/disks",
    });
    let data = with(&bound(&in_shop(PVC, "data")), "spec storageClassName", "fast");
    let disk = with(&object("PersistentVolume", "disk", ""), "spec capacity storage", "1Gi");
    let unbound = in_shop(PVC, "unbound");
    let doomed = [&class, &data, &disk, &unbound];

    for removal in removals(&doomed, &other) {
        let testbed = Testbed::with_controllers().await;
        testbed.run_design(manifests(&[&class, &data, &disk, &unbound, &other]).0).await;

        let run = preview_and_run(&testbed, removal.clone()).await;

        assert_eq!(run.verdict(), Verdict::Succeeded, "{:#?}", run.summary);
        assert_eq!(kept(&run).matches("HOLDS_DATA").count(), 2, "{}", kept(&run));
        assert_eq!(doomed.map(|object| exists(&testbed, object)), [false, true, true, false]);

        let run = preview_and_run(&testbed, with_data(repeated(removal))).await;

        assert_eq!((run.verdict(), deleted_data(&run)), (Verdict::Succeeded, vec!["data"]));
        assert_eq!(doomed.map(|object| exists(&testbed, object)), [false; 4]);
    }
}

#[tokio::test(start_paused = true)]
async fn name_permits_only_that_loss_and_a_keep_annotation_wins() {
    let testbed = Testbed::with_controllers().await;
    let [cache, data, precious] =
        ["cache", "data", "precious"].map(|name| bound(&in_shop(PVC, name)));
    let precious = with(&precious, "metadata annotations switchyard.dev/keep", "true");
    let all = [&cache, &data, &precious];
    testbed.run_design(manifests(&all).0).await;

    let named = manifests(&all).undeploy().options(|options| {
        options.delete_data_of = vec!["pvc/cache".into(), "pvc/precious".into()];
    });
    let run = preview_and_run(&testbed, named.0).await;

    assert_eq!(deleted_data(&run), ["cache"]);
    assert_eq!(all.map(|claim| exists(&testbed, claim)), [false, true, true]);
}

#[tokio::test(start_paused = true)]
async fn loss_of_data_is_unconfirmed_until_its_owner_is_known_to_be_gone() {
    let other = in_shop("ConfigMap", "other");
    let login = in_shop("Secret", "login");
    let on_delete = |fault| Rule::delete("/secrets/login", fault);

    for removal in removals(&[&login], &other) {
        for (rule, is_deleted) in [
            (on_delete(Fault::Ignore), false),
            (on_delete(Fault::Lose(Loss::Reset)).times(1), true),
            (on_delete(Fault::Cut).times(1), true),
        ] {
            let testbed = Testbed::with_controllers().await;
            testbed.run_design(manifests(&[&login, &other]).0).await;
            create_owned(&testbed, &login, &bound(&in_shop(PVC, "data")));
            testbed.east.add(rule);

            let run = testbed.run_design(with_data(removal.clone())).await;

            assert_eq!(exists(&testbed, &login), !is_deleted, "{:#?}", run.events);
            assert_eq!(deleted_data(&run), ["data"]);
            assert_eq!(run.summary.deleted_data[0].unconfirmed, !is_deleted, "{:#?}", run.events);
        }
    }
}

#[tokio::test]
async fn command_does_not_claim_a_loss_of_data_that_is_unconfirmed() {
    let team = Team::scripted_with_controllers().await;
    let data = bound(&team.object(PVC, "data"));
    team.run_with("deploy", &[&data]).await.ends(0, &[]);
    team.proxy().add(Rule::delete("/persistentvolumeclaims/data", Fault::Ignore));

    let undeploy = team.run_with("undeploy --delete-data --timeout 3s", &[]).await;

    let wanted =
        "Data may have been deleted: PersistentVolumeClaim shop/data on main (not confirmed)";
    assert!(undeploy.out.contains(wanted), "{}", undeploy.out);
    assert!(team.is_stored(&data));
}

#[tokio::test(start_paused = true)]
async fn owner_of_data_stays_and_fails_the_run() {
    let other = in_shop("ConfigMap", "other");
    let widget = in_shop("Widget", "db");
    let link = in_shop("ServiceAccount", "link");

    for removal in removals(&[&widget], &other) {
        let testbed = Testbed::with_controllers().await;
        define_widgets(&testbed);
        testbed.run_design(manifests(&[&widget, &other]).0).await;
        create_owned(&testbed, &widget, &link);
        create_owned(&testbed, &link, &bound(&in_shop(PVC, "data")));

        let run = preview_and_run(&testbed, removal.clone()).await;

        assert_ne!(run.verdict(), Verdict::Succeeded);
        let wanted = "shop/data; data is deleted only with `delete_data: true`";
        assert!(kept(&run).contains(wanted), "{}", kept(&run));
        assert!(exists(&testbed, &widget));

        let run = preview_and_run(&testbed, with_data(repeated(removal))).await;

        assert_eq!((run.verdict(), deleted_data(&run)), (Verdict::Succeeded, vec!["data"]));
        assert!(!exists(&testbed, &widget));
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn namespace_stays_for_the_data_of_others_even_if_foreign_objects_may_go() {
    let team = Team::new("data-inside").await;
    let name = format!("{}-own", team.id);
    let namespace = object("Namespace", &name, "");
    team.run_with("deploy", &[&namespace]).await.ends(0, &[]);
    let theirs = with(&bound(&object(PVC, "data", "")), "metadata namespace", &*name);
    team.api.restore(&theirs).await.unwrap();

    for flags in ["", "--delete-foreign"] {
        team.run_with(&format!("undeploy {flags}"), &[])
            .await
            .ends(0, &["it holds volumes with data"]);
    }
    team.run_with("undeploy --delete-data", &[]).await.ends(4, &["--delete-foreign"]);
    assert!(team.api.has(&namespace).await && team.api.has(&theirs).await);

    let preview = team.run_with("undeploy --delete-data --delete-foreign --dry-run", &[]).await;
    preview.ends(0, &[&format!("This DELETES DATA: {PVC} {name}/data")]);
}

#[tokio::test(start_paused = true)]
async fn rollback_keeps_a_new_volume_whatever_the_run_may_delete() {
    let testbed = Testbed::with_controllers().await;
    let data = bound(&in_shop(PVC, "data"));
    let settings = in_shop("ConfigMap", "settings");
    let web = workload(&in_shop("Deployment", "web"), "never", &[&data, &settings]);

    let run = testbed.run_design(with_data(atomic(&[&data, &settings, &web]).0)).await;

    assert_eq!(run.summary.state(), DeploymentState::RolledBack, "{:#?}", run.summary);
    assert!(kept(&run).starts_with("HOLDS_DATA"), "{}", kept(&run));
    assert_eq!(
        [&data, &settings, &web].map(|object| exists(&testbed, object)),
        [true, false, false]
    );
}

#[tokio::test(start_paused = true)]
async fn hook_deletes_no_bound_claim() {
    let testbed = Testbed::with_controllers().await;
    let policy =
        json!({"helm.sh/hook": "pre-install", "helm.sh/hook-delete-policy": "hook-succeeded"});
    let data = with(&bound(&in_shop(PVC, "data")), "metadata annotations", policy);

    let run = testbed.run_design(manifests(&[&data, &in_shop("ConfigMap", "other")]).0).await;

    assert_eq!(run.verdict(), Verdict::Succeeded);
    assert!(warnings(&run).contains("it holds data"), "{}", warnings(&run));
    assert!(exists(&testbed, &data));
}

#[tokio::test(start_paused = true)]
async fn object_stays_for_any_user_that_stays() {
    let other = in_shop("ConfigMap", "other");
    let login = in_shop("Secret", "login");
    let claim = in_shop(PVC, "data-db-3");
    let idle = |mounted| {
        with(&workload(&in_shop("Deployment", "db"), "v1", &[mounted]), "spec replicas", 0)
    };
    let pod =
        with(&in_shop("Pod", "debug"), "spec", idle(&login)["spec"]["template"]["spec"].clone());
    let ingress = with(&in_shop("Ingress", "web"), "apiVersion", "networking.k8s.io/v1");
    let reference = json!({"name": "login", "namespace": "shop"});
    let disk =
        with(&object("PersistentVolume", "disk", ""), "spec csi nodeStageSecretRef", reference);

    for (used, user) in [
        (&login, idle(&login)),
        (&login, pod),
        (&login, with(&ingress, "spec tls", json!([{"secretName": "login"}]))),
        (&login, disk),
        (&claim, stateful_set(&idle(&other), 0, "whenDeleted")),
    ] {
        for removal in removals(&[used], &in_shop("ConfigMap", "unused")) {
            let testbed = Testbed::with_controllers().await;
            testbed.run_design(manifests(&[used, &in_shop("ConfigMap", "unused")]).0).await;
            testbed.east.scripted().create(&user);

            let run = preview_and_run(&testbed, removal.clone()).await;

            assert_eq!(run.verdict(), Verdict::Succeeded, "{:#?}", run.summary);
            assert!(kept(&run).contains("which is not part of the"), "{user}: {}", kept(&run));
            assert!(exists(&testbed, used));

            testbed.east.api().remove(&path(&user)).await;
            testbed.run_design(repeated(removal)).await;
            assert!(!exists(&testbed, used), "{user}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn owner_stays_for_a_dependent_that_others_use_but_not_for_its_own_pods() {
    let other = in_shop("ConfigMap", "other");
    let widget = in_shop("Widget", "db");
    let login = in_shop("Secret", "login");
    let user = workload(&in_shop("Deployment", "user"), "v1", &[&login]);

    for is_its_own in [false, true] {
        for removal in removals(&[&widget], &other) {
            let testbed = Testbed::with_controllers().await;
            define_widgets(&testbed);
            testbed.run_design(manifests(&[&widget, &other]).0).await;
            create_owned(&testbed, &widget, &login);
            match is_its_own {
                true => create_owned(&testbed, &widget, &user),
                false => testbed.east.scripted().create(&user),
            };

            let run = preview_and_run(&testbed, removal).await;

            assert_eq!(run.verdict(), Verdict::Succeeded, "{:#?}", run.summary);
            assert_eq!(exists(&testbed, &widget), !is_its_own, "{}", kept(&run));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn failed_search_permits_no_deletion() {
    let login = in_shop("Secret", "login");
    let widget = in_shop("Widget", "one");

    for (doomed, failing) in [
        (&login, "/deployments"),
        (&login, "/persistentvolumes"),
        (&login, "/persistentvolumeclaims"),
        (&widget, "/services"),
    ] {
        let testbed = Testbed::with_controllers().await;
        define_widgets(&testbed);
        testbed.run_design(manifests(&[doomed]).0).await;
        testbed.east.add(Rule::get(failing, Fault::Respond(Canned::status(500))));

        let run = testbed.run_design(manifests(&[doomed]).undeploy().0).await;

        assert_eq!(run.verdict(), Verdict::Failed, "{failing}");
        assert!(exists(&testbed, doomed), "{failing}");
    }
}

#[tokio::test(start_paused = true)]
async fn hook_is_deleted_after_a_search_that_failed_for_a_moment() {
    let testbed = Testbed::with_controllers().await;
    let policy =
        json!({"helm.sh/hook": "post-install", "helm.sh/hook-delete-policy": "hook-succeeded"});
    let hook = with(&in_shop("Secret", "temporary"), "metadata annotations", policy);
    let failure = Fault::Respond(Canned::status(500));
    testbed.east.add(Rule::get("/persistentvolumeclaims", failure).times(2));

    let run = testbed.run_design(manifests(&[&in_shop("ConfigMap", "app"), &hook]).0).await;

    assert_eq!(run.verdict(), Verdict::Succeeded);
    assert!(!exists(&testbed, &hook), "{}", warnings(&run));
}

#[tokio::test(start_paused = true)]
async fn rollback_leaves_the_new_owner_of_an_older_secret_but_not_of_its_own() {
    for is_older in [true, false] {
        let testbed = Testbed::with_controllers().await;
        define_widgets(&testbed);
        let sealed = in_shop("Widget", "sealed");
        let web = workload(&in_shop("Deployment", "web"), "never", &[]);
        let login = in_shop("Secret", "login");
        let controller = async {
            sleep(Duration::from_secs(1)).await;
            create_owned(&testbed, &sealed, &login);
            let created = if is_older { "2020-01-01T00:00:00Z" } else { "2999-01-01T00:00:00Z" };
            let set_time =
                |login: &mut Value| login["metadata"]["creationTimestamp"] = created.into();
            testbed.east.scripted().edit(&path(&login), set_time);
        };

        let (run, ()) = tokio::join!(testbed.run_design(atomic(&[&sealed, &web]).0), controller);

        let state =
            if is_older { DeploymentState::PartlyChanged } else { DeploymentState::RolledBack };
        assert_eq!((run.summary.state(), exists(&testbed, &sealed)), (state, is_older));
    }
}

#[tokio::test]
async fn command_keeps_data_until_it_is_asked_and_says_so_in_its_last_line() {
    let team = Team::scripted_with_controllers().await;
    let data = bound(&team.object(PVC, "data"));
    let settings = team.object("ConfigMap", "settings");
    team.run_with("deploy --delete-data", &[&data, &settings]).await.ends(0, &[]);
    let uid = team.stored(&data).unwrap()["metadata"]["uid"].clone();

    // Neither the revision nor its run passes the flag on.
    team.run_with("deploy", &[&settings]).await.ends(0, &[]);
    team.run_with("deploy --prune --delete-data=pvc/other", &[&settings]).await.ends(0, &[]);
    team.run_with("deploy --prune", &[]).await.ends(0, &["stays without --delete-data"]);
    team.run_with("undeploy", &[]).await.ends(0, &["stays without --delete-data"]);
    team.user.run("switchyard list").await.ends(0, &["undeployed, only data left"]);

    team.run_with("deploy", &[&data, &settings]).await.ends(0, &["1 created", "1 unchanged"]);
    assert_eq!(team.stored(&data).unwrap()["metadata"]["uid"], uid);
    team.run_with("undeploy", &[]).await.ends(0, &[]);

    for (format, wanted) in [
        ("text", "This DELETES DATA: PersistentVolumeClaim shop/data on main"),
        ("markdown", "**This DELETES DATA:** `PersistentVolumeClaim shop/data on main`"),
        ("json", r#""deletedDataCount":1"#),
    ] {
        let line = format!("switchyard undeploy shop --delete-data --dry-run -o {format}");
        let preview = team.user.run(&line).await;
        let last_line = preview.ends(0, &[]).out.trim_end().lines().last().unwrap();
        assert!(last_line.contains(wanted), "{}", preview.out);
    }

    team.run_with("undeploy --delete-data=StatefulSet/db", &[])
        .await
        .ends(2, &[])
        .notes(&["--delete-data", "KIND is pvc, pv or crd"]);
    team.run_with("undeploy --delete-data", &[]).await.ends(0, &["Data was deleted"]);
    assert!(!team.is_stored(&data));
    assert!(!team.user.run("switchyard list").await.out.contains("shop"));
}

#[tokio::test]
async fn command_names_the_claims_that_would_go_with_their_owner() {
    let team = Team::scripted_with_controllers().await;
    let settings = team.object("ConfigMap", "settings");
    team.run_with("deploy", &[&settings]).await.ends(0, &[]);
    let data = bound(&team.object(PVC, "data"));
    team.scripted_cluster().create(&owned_by(&team.stored(&settings).unwrap(), &data));

    let refused = team.user.run("switchyard undeploy shop --dry-run").await;
    refused.ends(4, &["shop/data; data is deleted only with --delete-data"]);

    let permitted = team.user.run("switchyard undeploy shop --dry-run --delete-data").await;
    permitted.ends(0, &["This DELETES DATA: PersistentVolumeClaim shop/data"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn stateful_set_loses_no_volume_to_a_rollback_or_a_smaller_number_of_replicas() {
    let team = Team::new("scale-down").await;
    let db = |replicas, image| {
        let set = stateful_set(
            &workload(&team.object("Deployment", "db"), image, &[]),
            replicas,
            "whenScaled",
        );
        with(&set, "spec podManagementPolicy", "Parallel")
    };
    let claims = [0, 1].map(|ordinal| team.object(PVC, &format!("data-db-{ordinal}")));
    for claim in &claims {
        team.api.restore(&with(claim, "spec storageClassName", "")).await.unwrap();
        team.api.bind(claim).await;
    }
    team.run_with("deploy --wait", &[&db(1, "v1")]).await.ends(0, &[]);

    let refused = with(&team.object("ConfigMap", "broken"), "data", json!({"no such key!": ""}));
    let after_db = format!("apps/namespaces/{}/StatefulSet/db", team.id);
    let refused = with(&refused, "metadata annotations config.kubernetes.io/depends-on", after_db);
    team.run_with("deploy --atomic --delete-data", &[&db(2, "v1"), &refused])
        .await
        .ends(4, &["data-db-1; a rollback never deletes data", "partly changed"]);

    let refusal = ["is not scaled down", "data-db-1; data is deleted only with --delete-data"];
    team.run_with("deploy", &[&db(1, "v1")]).await.ends(4, &refusal);
    team.user.run(&format!("switchyard diff -f app.yaml --name {}", team.id)).await.ends(4, &[]);
    team.run_with("rollback --to 1", &[]).await.ends(4, &refusal);
    assert_eq!(team.live(&db(1, "v1")).await["spec"]["replicas"], 2);
    assert!(team.api.has(&claims[1]).await);

    team.run_with("deploy --delete-data=pvc/data-db-1", &[&db(1, "v1")])
        .await
        .ends(0, &["Data was deleted"]);
    eventually("the deletion of the PVC", async || !team.api.has(&claims[1]).await).await;
    assert!(team.api.has(&claims[0]).await);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn crd_that_would_erase_fields_has_to_be_named() {
    let team = Team::new("older-crd").await;
    let field = json!({"type": "string"});
    let newer = team.crd(json!({"size": field, "backup": field}));
    let older = team.crd(json!({"size": field}));
    team.run_with("deploy", &[&newer]).await.ends(0, &[]);
    let theirs = with(&team.object("Widget", "orders"), "spec backup", "daily");
    team.api.restore(&theirs).await.unwrap();

    let advice = format!("--delete-data=crd/widgets.{}.example", team.id);
    for flags in ["", "--delete-data", "--dry-run"] {
        team.run_with(&format!("deploy {flags}"), &[&older])
            .await
            .ends(4, &["spec.backup", &advice]);
    }
    let diff = team.user.run(&format!("switchyard diff -f app.yaml --name {}", team.id)).await;
    diff.ends(4, &[&advice]);
    assert_eq!(team.live(&theirs).await["spec"]["backup"], "daily");

    let deleted = format!("Data was deleted: {CRD}");
    team.run_with(&format!("deploy {advice}"), &[&older]).await.ends(0, &[&deleted]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_does_not_recreate_its_own_binding() {
    let team = Team::new("own-binding").await;
    let binding = |role: &str| {
        json!({
            "apiVersion": format!("{RBAC}/v1"), "kind": "RoleBinding",
            "metadata": {"name": "ci", "namespace": team.id},
            "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
            "subjects": [{"apiGroup": RBAC, "kind": "User", "name": team.id}],
        })
    };
    team.run_with("deploy", &[&binding("cluster-admin")]).await.ends(0, &[]);
    team.user.write("ci", &team.cluster().kubeconfig_for(&team.id, &[]).unwrap().to_string());

    let as_ci = format!("deploy --recreate-immutable --kubeconfig ci -n {}", team.id);
    team.run_with(&as_ci, &[&binding("view")])
        .await
        .ends(4, &["grants the credentials of this run"]);
    assert_eq!(team.live(&binding("view")).await["roleRef"]["name"], "cluster-admin");

    team.run_with("deploy --recreate-immutable", &[&binding("view")]).await.ends(0, &[]);
}

#[tokio::test]
async fn claims_get_the_volumes_that_are_reserved_for_them() {
    let team = Team::new("reserved-volumes").await;
    let class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": team.id},
        "provisioner": "example.test/nobody",
    });
    let pair = |number| {
        let name = format!("{}-{number}", team.id);
        let claim = with(&team.object(PVC, &name), "spec storageClassName", &*team.id);
        let volume = json!({
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": name},
            "spec": {
                "storageClassName": team.id,
                "accessModes": claim["spec"]["accessModes"],
                "capacity": claim["spec"]["resources"]["requests"],
                "hostPath": {"path": "/nowhere"},
                "claimRef": {"namespace": team.id, "name": name},
            },
        });
        (claim, volume)
    };
    // It is a race, which few pairs would rarely lose.
    let (claims, volumes): (Vec<_>, Vec<_>) = (0..30).map(pair).unzip();

    let all: Vec<_> = claims.iter().chain(&volumes).chain([&class]).collect();
    team.run_with("deploy", &all).await.ends(0, &[]);

    for claim in &claims {
        eventually("the PVC to be bound", async || {
            team.live(claim).await["status"]["phase"] == "Bound"
        })
        .await;
        let annotations = &team.live(claim).await["metadata"]["annotations"];
        assert!(annotations["volume.kubernetes.io/storage-provisioner"].is_null(), "{annotations}");
    }
}

#[tokio::test]
async fn recreation_that_fails_before_the_deletion_reports_no_loss() {
    let team = Team::new("recreate-no-loss").await;
    let claim = bound(&team.object(PVC, "data"));
    team.run_with("deploy", &[&claim]).await.ends(0, &[]);

    // The first DELETE is a dry run.
    let proxy = Proxy::before(team.cluster()).await.unwrap();
    let forbidden = Fault::Respond(Canned::refusal(403, "Forbidden", "no delete", json!(null)));
    proxy.add(Rule::delete("/persistentvolumeclaims/data", forbidden).after(1));
    team.user.write("proxied", &proxy.kubeconfig().to_string());

    let changed = with(&claim, "spec accessModes", json!(["ReadWriteMany"]));
    let flags = "--recreate-immutable --delete-data --kubeconfig proxied -o json";
    let output = team.run_with(&format!("deploy {flags} -n {}", team.id), &[&changed]).await;
    assert!(!output.ends(4, &["no delete"]).out.contains("deletedData"), "{}", output.out);
}
