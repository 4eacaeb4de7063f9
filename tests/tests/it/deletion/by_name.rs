//! Deployments that are known by a name or an id alone: their undeploy, two of one name, and reads
//! with the caller's kubeconfigs.

use futures::TryStreamExt as _;
use serde_json::json;
use switchyard_proto::v1::{self, DeploymentState, PlanRequest, Verdict};
use switchyard_tests::{
    client::{self, Outcome},
    fault::{Canned, Fault, Gate, Rule},
    harness::{
        outcomes::left_overs,
        request::with_options,
        stage::{
            Stage,
            runs::{by_name, deployments, request},
        },
        wait::within,
    },
};

const ID: &str = "0b1f6c3e-58f3-4c0e-9d5b-1c2a3b4c5d6e";

fn ending(outcome: &Outcome) -> (Verdict, DeploymentState) {
    (outcome.verdict(), outcome.summary.state())
}

fn exists(stage: &Stage, name: &str) -> bool {
    stage.east.scripted().get(&stage.path("v1/configmaps", name)).is_some()
}

fn in_namespace(request: PlanRequest, namespace: &str) -> PlanRequest {
    with_options(request, |options| options.default_namespace = namespace.into())
}

/// Returns the request for a Meshery design, whose id does not follow from its name.
fn design(stage: &Stage, id: &str, object: &str) -> PlanRequest {
    let component = json!({
        "displayName": object,
        "component": {"kind": "ConfigMap", "version": "v1"},
        "model": {"name": "kubernetes"},
    });
    let schema = "designs.meshery.io/v1beta1";
    let design =
        json!({"id": id, "name": "My Shop", "schemaVersion": schema, "components": [component]});
    in_namespace(client::deploy(design.to_string(), &["east", "west"]), &stage.namespace)
}

#[tokio::test(start_paused = true)]
async fn design_is_undeployed_by_its_name_or_its_id() {
    let stage = Stage::in_memory().await;

    for name in ["My Shop", ID] {
        stage.run_design(design(&stage, ID, "a")).await;
        let outcome = stage.run_design(by_name(&stage, name)).await;

        assert_eq!(ending(&outcome), (Verdict::Succeeded, DeploymentState::Undeployed));
        assert_eq!(outcome.started().unwrap().design.as_ref().unwrap().id, ID);
        assert!(!exists(&stage, "a") && deployments(&stage, "").await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn name_of_two_designs_undeploys_neither() {
    let stage = Stage::in_memory().await;
    stage.run_design(design(&stage, ID, "a")).await;
    stage.run_design(design(&stage, &ID.replace('0', "f"), "b")).await;

    let plan = client::plan_in_process(by_name(&stage, "My Shop")).await.unwrap();
    let status =
        switchyard_tests::harness::stage::runs::execute(&stage, plan.into_parts().collect())
            .await
            .unwrap_err();

    assert!(status.message().contains(ID), "{status:?}");
    assert!(exists(&stage, "a") && exists(&stage, "b"));
}

#[tokio::test(start_paused = true)]
async fn undeployed_is_said_only_if_nothing_can_be_left() {
    let stage = Stage::in_memory().await;
    let deploy = with_options(request(&stage, &[("a", "1")]), |options| options.history_max = 5);
    stage.run_design(deploy).await;
    let undeploy = by_name(&stage, &stage.namespace);

    for prune in [v1::Prune::Report, v1::Prune::Never] {
        let order = with_options(undeploy.clone(), |options| options.set_prune(prune));
        let outcome = stage.run_design(order).await;
        assert_eq!(ending(&outcome), (Verdict::Partial, DeploymentState::Untouched));
    }
    let elsewhere = stage.run_design(in_namespace(undeploy.clone(), "default")).await;
    assert_eq!(ending(&elsewhere), (Verdict::Partial, DeploymentState::Untouched));
    assert!(elsewhere.summary.warnings[0].contains("namespace shop, not default"), "{elsewhere:?}");
    let revisions: Vec<_> =
        deployments(&stage, "").await.iter().map(|found| found.revision).collect();
    assert_eq!(revisions, [1, 1]);

    stage.east.add(Rule::get("/configmaps", Fault::Respond(Canned::recorded("right is missing"))));
    let blind = stage.run_design(undeploy).await;
    let states: Vec<_> = blind.summary.clusters.iter().map(v1::ClusterState::state).collect();
    assert_eq!(states, [DeploymentState::Unknown, DeploymentState::Undeployed]);
    assert!(blind.verdict() == Verdict::Partial && exists(&stage, "a"));
}

#[tokio::test(start_paused = true)]
async fn deployments_of_one_name_in_two_namespaces_do_not_meet() {
    let stage = Stage::in_memory().await;
    [&stage.east, &stage.west].iter().for_each(|cluster| cluster.scripted().add_namespace("other"));
    let own = request(&stage, &[("a", "1")]);
    let other = in_namespace(own.clone(), "other");
    let gate = Gate::shut();
    stage.east.add(Rule::patch("/other/configmaps/a", Fault::Hold(gate.clone())));

    let meanwhile = async {
        stage.east.wait_for(1, |seen| seen.is_apply_of("/other/configmaps/a")).await.unwrap();
        let plan = client::plan_in_process(other.clone()).await.unwrap();
        let same =
            switchyard_tests::harness::stage::runs::execute(&stage, plan.into_parts().collect())
                .await;
        let outcome = stage.run_design(own.clone()).await;
        gate.open();
        (same.unwrap_err(), outcome)
    };
    let (held, (same, outcome)) =
        within(async { tokio::join!(stage.run_design(other.clone()), meanwhile) }).await;

    assert_eq!(same.code(), tonic::Code::Aborted, "{same:?}");
    assert_eq!((held.verdict(), outcome.verdict()), (Verdict::Succeeded, Verdict::Succeeded));
    assert_eq!(outcome.started().unwrap().warnings, [""; 0]);
    assert_eq!(left_overs(&stage.run_design(own).await).count(), 0);

    let undeployed = stage.run_design(by_name(&stage, &stage.namespace)).await;
    assert_eq!((ending(&undeployed).1, undeployed.summary.kept), (DeploymentState::Undeployed, 0));
    let namespaces: Vec<_> =
        deployments(&stage, "").await.into_iter().map(|found| found.namespace).collect();
    assert_eq!(namespaces, ["other", "other"]);
}

#[tokio::test(start_paused = true)]
async fn first_run_that_has_written_nothing_leaves_no_record() {
    let stage = Stage::in_memory().await;
    let deploy = with_options(request(&stage, &[("a", "1")]), |options| options.history_max = 5);
    let mistyped = in_namespace(deploy.clone(), "shpo");

    assert_eq!(stage.run_design(mistyped.clone()).await.verdict(), Verdict::Failed);
    for kind in ["/api/v1/secrets", "/apis/coordination.k8s.io/v1/leases"] {
        assert_eq!(stage.east.api().read(kind).await.unwrap()["items"], json!([]), "{kind}");
    }

    stage.run_design(deploy).await;
    stage.run_design(mistyped).await;
    let found: Vec<_> = deployments(&stage, "")
        .await
        .into_iter()
        .map(|found| (found.namespace, found.revision))
        .collect();
    assert_eq!(found, [("shop".to_owned(), 1), ("shop".to_owned(), 1)]);
}

#[tokio::test(start_paused = true)]
async fn status_and_revisions_are_read_with_the_kubeconfigs_of_the_request() {
    let stage = Stage::in_memory().await;
    let deploy = with_options(request(&stage, &[("a", "1")]), |options| options.history_max = 5);
    stage.run_design(deploy).await;
    let filter = v1::DeploymentFilter { name: stage.namespace.clone(), ..Default::default() };

    let request = v1::GetStatusRequest { filter: Some(filter.clone()), access: stage.access() };
    let responses = stage.client.deployments().get_status(request).await.unwrap();
    let statuses: Vec<_> = responses.into_inner().try_collect().await.unwrap();
    let health: Vec<_> =
        statuses.iter().map(|status| (&*status.cluster, status.health())).collect();
    assert_eq!(health, [("east", v1::Health::Healthy), ("west", v1::Health::Healthy)]);

    let revision = v1::StoredRevision {
        design_id: statuses[0].deployment.clone().unwrap().design_id,
        namespace: stage.namespace.clone(),
        number: 1,
        clusters: vec!["west".into()],
    };
    let request = v1::GetRevisionRequest {
        revision: Some(revision),
        access: stage.access().pop(),
        ..Default::default()
    };
    let responses = stage.client.deployments().get_revision(request).await.unwrap();
    let parts: Vec<_> = responses.into_inner().try_collect().await.unwrap();
    assert!(parts[1].manifest.contains("ConfigMap"));

    let filter = Some(v1::DeploymentFilter { clusters: vec!["east".into()], ..filter });
    let stray = v1::GetStatusRequest { filter, access: stage.access() };
    let status = stage.client.deployments().get_status(stray).await.unwrap_err();
    assert!(status.message().starts_with("access[1]"), "{status:?}");
}

/// Returns the id of the deployment whose status a name gives, and the number of lists of all
/// Leases that this has taken.
async fn status_of(stage: &Stage, name: &str) -> (String, usize) {
    stage.east.forget();
    let instance = Some(String::new());
    let filter = Some(v1::DeploymentFilter { name: name.into(), instance, ..Default::default() });
    let request = v1::GetStatusRequest { filter, access: stage.access() };
    let responses = stage.client.deployments().get_status(request).await.unwrap();
    let statuses: Vec<_> = responses.into_inner().try_collect().await.unwrap();

    let full_lists =
        stage.east.count(|seen| seen.path.ends_with("/leases") && !seen.query.contains("fieldSel"));
    (statuses[0].deployment.clone().unwrap().design_id, full_lists)
}

#[tokio::test(start_paused = true)]
async fn status_by_id_reads_no_leases_of_other_deployments() {
    let stage = Stage::in_memory().await;
    stage.run_design(design(&stage, ID, "a")).await;
    let like_an_id = ID.replace('0', "f");
    let named_so = PlanRequest { name: like_an_id.clone(), ..request(&stage, &[("b", "1")]) };
    stage.run_design(named_so).await;

    assert_eq!(status_of(&stage, ID).await, (ID.to_owned(), 0));
    assert_eq!(status_of(&stage, "My Shop").await, (ID.to_owned(), 1));

    let derived = switchyard_proto::derived::id(&like_an_id, "");
    assert_eq!(status_of(&stage, &like_an_id).await, (derived, 1));
}
