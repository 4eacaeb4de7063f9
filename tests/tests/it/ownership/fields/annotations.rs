//! Ignored fields, and objects that are only created, paused or recreated.

use switchyard_proto::v1::Expectation;
use switchyard_tests::harness::wait::eventually;

use super::*;

#[tokio::test]
async fn ignored_field_is_set_at_creation_and_never_again() {
    let team = Team::new("ignored").await;
    let plain = with(&team.object("Deployment", "web"), "spec replicas", 2);
    let web = annotated(&plain, "ignore-fields", "/spec/replicas");
    agreed(&team.request(&[&web]), &web, Change::Created).await;
    // Nobody else owns the field yet, so leaving it out would reset it.
    let dropped = container(&with(&web, "spec replicas", Value::Null), "image", "two");
    agreed(&team.request(&[&dropped]), &web, Change::Configured).await;
    assert_eq!(team.live(&web).await["spec"]["replicas"], 2);
    agreed(&team.request(&[&with(&dropped, "spec replicas", 9)]), &web, Change::Unchanged).await;

    // The autoscaler acts between a preview and its run.
    let services = Services::with_controllers().await;
    let web = container(&web, "image", "three");
    let request = team.request(&[&web]).options(force);
    let client = services.client().await;
    let preview = services.run(request.dry()).await.target("web", "main").unwrap().clone();
    scale(&team, &web, 3).await;
    let expected = vec![Expectation {
        step_id: preview.step_id,
        cluster: "main".into(),
        observed: preview.observed,
    }];
    let run = client
        .execute_if(expected, client.plan(request.0.clone()).await.unwrap(), services.access())
        .await;
    assert_eq!(run.unwrap().finish().await.unwrap().verdict(), Verdict::Succeeded);
    let live = team.live(&web).await;
    assert_eq!(
        (&live["spec"]["replicas"], &container(&live, "image", "three")),
        (&json!(3), &live)
    );
    assert_proven(&request, &web).await;
    assert_refused(&team.request(&[&plain]), "CONFLICT", "switchyard.dev/ignore-fields").await;
}

#[tokio::test]
async fn ignored_value_of_a_secret_stays_in_either_notation() {
    let team = Team::new("ignored-secret").await;
    let secret = annotated(&team.object("Secret", "login"), "ignore-fields", "/data/password");
    let version =
        |user: &str| with(&secret, "stringData", json!({"user": user, "password": "initial"}));
    team.request(&[&version("a")]).run(Verdict::Succeeded).await;
    team.api.patch_as("rotator", &secret, json!({"data": {"password": "bmV3"}})).await;
    agreed(&team.request(&[&version("b")]), &secret, Change::Configured).await;
    assert_eq!(team.live(&secret).await["data"], json!({"user": "Yg==", "password": "bmV3"}));
}

#[tokio::test]
async fn create_only_object_is_never_updated() {
    let team = Team::new("create-only").await;
    let map =
        with(&annotated(&team.object("ConfigMap", "map"), "apply", "create-only"), "data a", "1");
    let of_flux = "metadata annotations kustomize.toolkit.fluxcd.io/ssa";
    let foreign = with(&team.object("ConfigMap", "foreign"), of_flux, "IfNotPresent");
    team.api.create_as("somebody", &foreign).await;
    let before = team.live(&foreign).await;
    assert_warn(
        &agreed(&team.request(&[&map, &foreign]), &foreign, Change::Unchanged).await,
        &["create-only"],
    );
    let request =
        team.request(&[&with(&map, "data a", "2"), &with(&foreign, "data a", "2")]).options(force);
    assert_proven(&request, &map).await;
    assert_eq!(team.live(&map).await["data"]["a"], "1");
    request
        .undeploy()
        .expect(Verdict::Succeeded, &[(&map, "REMOVED"), (&foreign, "NOT_OURS")])
        .await;
    assert_eq!(team.live(&foreign).await, before);
}

#[tokio::test]
async fn paused_object_is_neither_written_nor_deleted() {
    let team = Team::new("paused").await;
    let map = with(&team.object("ConfigMap", "map"), "data a", "1");
    let other = team.object("ConfigMap", "other");
    team.request(&[&map, &other]).run(Verdict::Succeeded).await;
    let pause =
        |value: Value| json!({"metadata": {"annotations": {"switchyard.dev/apply": value}}});
    team.api.patch_as("kubectl-annotate", &map, pause("paused".into())).await;
    let before = team.live(&map).await;
    let changed = team.request(&[&with(&map, "data a", "2"), &other]).options(force);
    for request in [&team.request(&[&map, &other]), &changed] {
        assert_warn(&agreed(request, &map, Change::Unchanged).await, &["paused"]);
    }
    team.request(&[&other]).prune().expect(Verdict::Succeeded, &[(&map, "PAUSED")]).await;
    changed
        .clone()
        .undeploy()
        .expect(Verdict::Succeeded, &[(&map, "PAUSED"), (&other, "REMOVED")])
        .await;
    assert_warn(&agreed(&changed, &map, Change::Unchanged).await, &["paused"]);
    assert_eq!(team.live(&map).await, before);
    team.api.patch_as("kubectl-annotate", &map, pause(Value::Null)).await;
    agreed(&changed, &map, Change::Configured).await;
}

#[tokio::test]
async fn job_is_recreated_only_if_that_is_asked_for_and_the_new_one_is_valid() {
    let team = Team::new("recreated").await;
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "one"}]});
    let job = with(
        &with(&team.object("Job", "job"), "apiVersion", "batch/v1"),
        "spec template spec",
        pod,
    );
    let recreating =
        |job: &Value| team.request(&[job]).options(|options| options.recreate_immutable = true);
    team.request(&[&job]).run(Verdict::Succeeded).await;
    let pods =
        kube::Api::<k8s_openapi::api::core::v1::Pod>::namespaced(team.api.client(), &team.id);
    let uid = async || text(&team.live(&job).await["metadata"]["uid"]).to_owned();
    let first = uid().await;
    let of_first = kube::api::ListParams::default().labels(&format!("controller-uid={first}"));
    eventually("a pod of the first Job", async || {
        !pods.list(&of_first).await.unwrap().items.is_empty()
    })
    .await;

    let next = container(&job, "image", "two");
    assert_refused(&team.request(&[&next]), "IMMUTABLE", "recreate_immutable").await;
    assert_refused(
        &recreating(&container(&next, "name", "Not Valid")),
        "INVALID",
        "the present one stays",
    )
    .await;
    let keep = |value: Value| json!({"metadata": {"annotations": {"switchyard.dev/keep": value}}});
    team.api.patch_as("kubectl-annotate", &job, keep("true".into())).await;
    assert_refused(&recreating(&next), "IMMUTABLE", "switchyard.dev/keep").await;
    team.api.patch_as("kubectl-annotate", &job, keep(Value::Null)).await;
    assert_eq!(uid().await, first);

    let [dry, run] = agreed(&recreating(&next), &job, Change::Configured).await;
    assert!(dry.recreated && run.recreated && !dry.diff.is_empty(), "{dry:#?}{run:#?}");
    assert_warn(&[dry], &["would recreate"]);
    assert_ne!(uid().await, first);
    eventually("the deletion of its pods", async || {
        pods.list(&of_first).await.unwrap().items.is_empty()
    })
    .await;
    let by_annotation = annotated(&job, "on-immutable", "recreate");
    assert!(agreed(&team.request(&[&by_annotation]), &job, Change::Configured).await[1].recreated);
}

#[tokio::test]
async fn option_of_the_run_does_not_recreate_a_bound_claim() {
    let team = Team::new("claim-stays").await;
    let claim =
        with(&team.object("PersistentVolumeClaim", "data"), "spec volumeName", "claim-stays");
    team.request(&[&claim]).run(Verdict::Succeeded).await;
    let request = team.request(&[&with(&claim, "spec accessModes", json!(["ReadWriteMany"]))]);
    assert_refused(
        &request.options(|options| options.recreate_immutable = true),
        "IMMUTABLE",
        "it holds data",
    )
    .await;
    assert!(team.live(&claim).await["metadata"]["deletionTimestamp"].is_null());
}
