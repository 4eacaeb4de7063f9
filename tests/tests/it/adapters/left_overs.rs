//! An undeploy by name and a prune remove a component through the adapter that deployed it.

use futures::TryStreamExt as _;
use serde_json::Value;
use switchyard_proto::v1::{
    self, DeploymentState, Operation, PlanRequest, Prune, Verdict, execute_request::Part,
    follow_up::Action,
};
use switchyard_service::status::reason_and_message;
use switchyard_tests::{
    adapter::Adapter,
    client::{self, Outcome},
    harness::{
        clusters::{SHOP, namespace_on_both},
        design::{Design, config_map},
        outcomes::{fates, left_overs, warnings},
        request::{undeploy, with_options},
        services::Services,
        user::User,
    },
    sandbox::Folder,
};

use super::{CONFIG_MAP, MESH, adapter, get, of, stored};

const PROFILE: &str = "{spec: {profile: demo}}";

/// Returns a `mesh` that only its adapter knows, between two ConfigMaps of the direct path.
fn with_mesh() -> Design {
    Design::new().config_map("base", SHOP, &[]).mesh("mesh", MESH, &["base"], PROFILE).config_map(
        "front",
        SHOP,
        &["mesh"],
    )
}

fn deploy(design: &Design, adapter: &Adapter) -> PlanRequest {
    PlanRequest {
        registry: Some(of(adapter)),
        without_revisions: false,
        ..client::deploy(design.text(), &["east"])
    }
}

fn by_name(design: &Design) -> PlanRequest {
    PlanRequest {
        name: design.id(),
        design: None,
        operation: Operation::Undeploy.into(),
        ..client::deploy(String::new(), &["east"])
    }
}

fn dry(request: &PlanRequest) -> PlanRequest {
    PlanRequest { dry_run: true, ..request.clone() }
}

/// Returns the names of the components that the adapter was asked to remove.
fn removals(adapter: &Adapter) -> Vec<String> {
    let calls = adapter.calls().into_iter();
    calls.filter(|call| call.delete_op).flat_map(|call| call.names).collect()
}

/// Returns the left-overs that a run removed, in their order.
fn removed(outcome: &Outcome) -> Vec<&str> {
    let gone = left_overs(outcome).filter(|left_over| left_over.change() == v1::Change::Removed);
    gone.map(|left_over| left_over.object.as_ref().unwrap().name.as_str()).collect()
}

/// Returns why a run failed to remove the mesh.
fn failure(outcome: &Outcome) -> &v1::Failure {
    assert_ne!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_ne!(outcome.summary.state(), DeploymentState::Undeployed);

    let mut all = left_overs(outcome);
    let mesh = all.find(|left_over| left_over.object.as_ref().unwrap().name == "mesh");
    mesh.unwrap().error.as_ref().unwrap()
}

async fn succeeds(services: &Services, request: PlanRequest) -> Outcome {
    let outcome = services.run(request).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.events);
    outcome
}

async fn is_recorded(services: &Services, design: &Design) -> bool {
    let filter = Some(v1::DeploymentFilter { name: design.id(), ..Default::default() });
    let access = vec![client::kubeconfig("east", services.east().kubeconfig().to_string())];
    let request = v1::ListDeploymentsRequest { filter, access };
    let listed = services.client().await.deployments().list_deployments(request).await.unwrap();

    let listed: Vec<_> = listed.into_inner().try_collect().await.unwrap();
    listed.iter().any(|response| response.deployment.is_some())
}

#[tokio::test]
async fn undeploy_by_name_calls_the_adapter_in_the_order_of_its_approved_dry_run() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let design = with_mesh().mesh("addon", ("''", "Addon"), &["front"], PROFILE);
    succeeds(&services, deploy(&design, &adapter)).await;

    let preview = succeeds(&services, dry(&by_name(&design))).await;
    assert_eq!(removed(&preview), ["addon", "front", "mesh", "base"]);
    assert_eq!(removals(&adapter), [""; 0]);

    let client = services.client().await;
    let plan = client.plan(by_name(&design)).await.unwrap();
    let approval = Part::Approval(v1::Approval { digest: preview.summary.digest.clone() });
    let parts = [approval].into_iter().chain(plan.into_parts()).collect();
    let outcome = client.open(parts).await.unwrap().finish().await.unwrap();

    assert_eq!(outcome.summary.state(), DeploymentState::Undeployed, "{:#?}", outcome.events);
    assert_eq!(removed(&outcome), removed(&preview));
    assert_eq!(removals(&adapter), ["addon", "mesh"]);
    assert!(warnings(&outcome).contains("could not be checked"));
    assert!(!is_recorded(&services, &design).await);
}

#[tokio::test]
async fn adapter_deletes_its_objects_on_each_cluster() {
    let services = Services::shared().await;
    let namespace = namespace_on_both("by-name").await;
    let adapter = adapter(&["--fail-on-absent", "--crash-on-two"]).await;
    let design = Design::new()
        .config_map("base", &namespace, &[])
        .mesh("routes", CONFIG_MAP, &["base"], &config_map(&namespace))
        .config_map("front", &namespace, &["routes"]);
    let request = PlanRequest { without_revisions: false, ..super::deploy(&design, of(&adapter)) };
    succeeds(services, request.clone()).await;

    let request = PlanRequest { clusters: request.clusters, ..by_name(&design) };
    for request in [dry(&request), request] {
        let outcome = succeeds(services, request).await;
        assert_eq!(removed(&outcome), ["front", "routes", "base"].repeat(2));
    }

    assert_eq!(removals(&adapter), ["routes"; 2]);
    for cluster in [services.sandbox().east(), services.sandbox().west()] {
        assert_eq!(get(cluster, &namespace, "routes").await, None);
    }
}

/// Removes the list of adapters' components from the records, as earlier releases wrote them.
fn forget_components(services: &Services) {
    let cluster = services.east().scripted();
    let mut forgotten = 0;

    for seen in services.east().seen().iter().filter(|seen| seen.path.contains("/leases/")) {
        let path = seen.path.split('?').next().unwrap();
        if cluster.get(path).is_none() {
            continue;
        }
        cluster.edit(path, |lease| {
            let text = &mut lease["metadata"]["annotations"]["switchyard.dev/deployments"];
            let mut records: Value = serde_json::from_str(text.as_str().unwrap()).unwrap();
            let record = records[0].as_object_mut().unwrap();
            forgotten += record.remove("through_adapters").iter().count();
            *text = records.to_string().into();
        });
    }
    assert!(forgotten > 0);
}

#[tokio::test]
async fn components_that_an_earlier_release_deployed_are_found_in_its_revisions() {
    for (kind, knobs) in [(MESH, &["--ok-nothing"][..]), (CONFIG_MAP, &[])] {
        let services = Services::scripted().await;
        let adapter = adapter(knobs).await;
        let design = Design::new().mesh("old", kind, &[], &config_map(SHOP));
        succeeds(&services, deploy(&design, &adapter)).await;
        forget_components(&services);

        assert_eq!(removed(&succeeds(&services, by_name(&design)).await), ["old"]);
        assert_eq!(removals(&adapter), ["old"]);
        assert!(!is_recorded(&services, &design).await);
    }
}

#[tokio::test]
async fn prune_removes_a_component_that_was_dropped_many_revisions_ago() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let design = with_mesh();
    let version = |prune| {
        let request = deploy(&design.next_version().config_map("base", SHOP, &[]), &adapter);
        with_options(request, |options| {
            options.history_max = 1;
            options.set_prune(prune);
        })
    };
    succeeds(&services, deploy(&design, &adapter)).await;

    for _ in 0..2 {
        let outcome = succeeds(&services, version(Prune::Unspecified)).await;
        assert_eq!(fates(&outcome)["mesh"], "LEFT");
    }
    assert_eq!(removals(&adapter), [""; 0]);

    assert_eq!(removed(&succeeds(&services, version(Prune::Delete)).await), ["front", "mesh"]);
    assert_eq!(left_overs(&succeeds(&services, version(Prune::Delete)).await).count(), 0);
    assert_eq!(removals(&adapter), ["mesh"]);
}

#[tokio::test]
async fn undeploy_of_a_later_design_keeps_the_record_of_a_dropped_component() {
    for prune in [Prune::Unspecified, Prune::Never] {
        let services = Services::scripted().await;
        let adapter = adapter(&["--ok-nothing"]).await;
        let design = Design::new().mesh("mesh", MESH, &[], PROFILE);
        let later = deploy(&design.next_version().config_map("base", SHOP, &[]), &adapter);
        succeeds(&services, deploy(&design, &adapter)).await;
        succeeds(&services, later.clone()).await;

        succeeds(&services, with_options(undeploy(&later), |options| options.set_prune(prune)))
            .await;
        assert_eq!(removals(&adapter), [""; 0]);

        assert_eq!(removed(&succeeds(&services, by_name(&design)).await), ["mesh"]);
        assert!(!is_recorded(&services, &design).await);
    }
}

#[tokio::test]
async fn undeploy_fails_while_the_adapter_is_down_and_succeeds_later() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let design = with_mesh();
    succeeds(&services, deploy(&design, &adapter)).await;

    let address = adapter.kill();
    assert_eq!(failure(&services.run(by_name(&design)).await).reason, "ADAPTER_UNREACHABLE");
    assert!(stored(services.east(), "base").is_some(), "the mesh depends on it");

    let adapter = Adapter::prepare().at(address).knob("--ok-nothing").start().await.unwrap();
    assert_eq!(removed(&succeeds(&services, by_name(&design)).await), ["mesh", "base"]);
    assert_eq!(removals(&adapter), ["mesh"]);
}

#[tokio::test]
async fn command_deletes_nothing_until_the_adapter_is_allowed() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let design = with_mesh();
    succeeds(&services, deploy(&design, &adapter)).await;

    let user = User::new(&services.east().kubeconfig().to_string());
    let command = format!("switchyard undeploy {} --context east", design.id());
    let advice = format!("--adapter-allow {}", adapter.address());
    for flag in ["--dry-run", "--yes"] {
        user.run(&format!("{command} {flag}")).await.ends(4, &[&advice]);
    }
    assert!(stored(services.east(), "front").is_some());
    assert_eq!(removals(&adapter), [""; 0]);

    user.run(&format!("{command} --yes {advice}")).await.ends(0, &["mesh"]);
    assert_eq!(removals(&adapter), ["mesh"]);
}

#[tokio::test]
async fn kubeconfig_goes_to_no_adapter_that_only_the_cluster_names() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let design = with_mesh();
    let executor = services.another_executor().start().await.unwrap();
    let client = services.client_of(&executor).await;
    let access = vec![client::kubeconfig("east", services.east().kubeconfig().to_string())];
    let deployed = client.run(deploy(&design, &adapter), access.clone()).await.unwrap();
    assert_eq!(deployed.verdict(), Verdict::Succeeded);

    let refused = client.run(by_name(&design), access.clone()).await.unwrap();

    assert!(failure(&refused).message.contains("the request does not name this address"));
    assert_eq!(removals(&adapter), [""; 0]);
    assert_eq!(services.run_with(by_name(&design), access).await.verdict(), Verdict::Succeeded);
    assert_eq!(removals(&adapter), ["mesh"]);
}

#[tokio::test]
async fn rollback_and_repair_send_no_kubeconfig_to_an_adapter_that_only_a_revision_names() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let design = with_mesh();
    let executor = services.another_executor().start().await.unwrap();
    let client = services.client_of(&executor).await;
    let access = vec![client::kubeconfig("east", services.east().kubeconfig().to_string())];
    let deployed = client.run(deploy(&design, &adapter), access.clone()).await.unwrap();
    assert_eq!(deployed.verdict(), Verdict::Succeeded);

    let replay = |revision| {
        let clusters = vec!["east".into()];
        let named =
            v1::NamedDeployment { name: design.id(), clusters, revision, ..Default::default() };
        Some(v1::StoredPlan { deployment: Some(named), ..Default::default() })
    };
    let request = v1::DeployRequest { access, ..Default::default() };
    let rollback = v1::DeployRequest { rollback: replay(1), ..request.clone() };
    let repair = v1::DeployRequest { repair: replay(0), ..request };

    for request in [rollback, repair] {
        let calls_before = adapter.calls().len();
        let refusal = client.deploy(request.clone()).await.unwrap_err();
        assert_eq!(reason_and_message(&refusal).0, "ADAPTER_NOT_ALLOWED");
        assert_eq!(adapter.calls().len(), calls_before);

        let allowed = services.client().await.deploy(request).await.unwrap();
        assert_eq!(allowed.verdict(), Verdict::Succeeded);
        assert!(adapter.calls().len() > calls_before);
    }
}

#[tokio::test]
async fn stored_plan_and_follow_up_send_no_kubeconfig_to_the_adapter_of_their_run() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let folder = Folder::new("adapters").unwrap();
    let store = format!("--store=sqlite://{}/runs.db", folder.path().display());
    let executor = services.another_executor().arg(store).start_serving().await.unwrap();
    let client = services.client_of(&executor).await;
    let access = vec![client::kubeconfig("east", services.east().kubeconfig().to_string())];
    let deployed = client.run(deploy(&with_mesh(), &adapter), access.clone()).await.unwrap();
    assert_eq!(deployed.verdict(), Verdict::Succeeded);

    let run_id = deployed.summary.run_id;
    let stored = v1::StoredPlan { run_id: run_id.clone(), ..Default::default() };
    let follow_up = v1::FollowUp { run_id, action: Some(Action::Prune(Default::default())) };
    let request = v1::DeployRequest { access, ..Default::default() };

    for request in [
        v1::DeployRequest { rollback: Some(stored), ..request.clone() },
        v1::DeployRequest { follow_up: Some(follow_up), ..request },
    ] {
        let refusal = client.deploy(request).await.unwrap_err();
        assert_eq!(reason_and_message(&refusal).0, "ADAPTER_NOT_ALLOWED");
    }
    assert_eq!(adapter.calls().len(), 1);
}

#[tokio::test]
async fn without_a_revision_only_the_design_undeploys_the_component() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let design = with_mesh();
    let request = PlanRequest { without_revisions: true, ..deploy(&design, &adapter) };
    succeeds(&services, request.clone()).await;

    for request in [dry(&by_name(&design)), by_name(&design)] {
        let outcome = services.run(request).await;
        assert!(failure(&outcome).message.contains("with the design that deployed it"));
        assert_eq!(removed(&outcome), [""; 0]);
    }
    assert!(is_recorded(&services, &design).await);

    succeeds(&services, undeploy(&request)).await;
    assert_eq!(removals(&adapter), ["mesh"]);
    assert!(!is_recorded(&services, &design).await);
}

#[tokio::test]
async fn component_with_a_keep_annotation_stays_with_its_dependency() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let kept = "{metadata: {annotations: {switchyard.dev/keep: 'true'}}}";
    let design = Design::new().config_map("base", SHOP, &[]).mesh("mesh", MESH, &["base"], kept);
    succeeds(&services, deploy(&design, &adapter)).await;

    let fates = fates(&succeeds(&services, by_name(&design)).await);
    assert_eq!([&fates["mesh"], &fates["base"]], ["KEEP_ANNOTATION", "STILL_NEEDED"]);
    assert_eq!(removals(&adapter), [""; 0]);
    assert!(is_recorded(&services, &design).await);
}

#[tokio::test]
async fn keeping_the_objects_gives_up_the_component_of_a_retired_adapter() {
    let services = Services::scripted().await;
    let adapter = adapter(&["--ok-nothing"]).await;
    let design = Design::new().mesh("mesh", MESH, &[], PROFILE);
    succeeds(&services, deploy(&design, &adapter)).await;

    adapter.kill();
    succeeds(&services, with_options(by_name(&design), |options| options.keep_objects = true))
        .await;
    assert!(!is_recorded(&services, &design).await);
}
