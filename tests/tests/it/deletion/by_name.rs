//! Deployments that are known by a name or an id alone: their undeploy, two of one name, and reads
//! with the caller's kubeconfigs.

use futures::TryStreamExt as _;
use serde_json::json;
use switchyard_proto::v1::{self, DeploymentState, PlanRequest, Verdict};
use switchyard_tests::{
    client::{self, Outcome},
    fault::{Canned, Fault, Gate, Rule},
    harness::{
        design::Design,
        manifests,
        objects::{config_map, with},
        outcomes::left_overs,
        request::with_options,
        testbed::{
            Testbed,
            runs::{by_name, deployments, execute, request},
        },
        user::User,
        wait::within,
    },
    sandbox::Sandbox,
};

const ID: &str = "0b1f6c3e-58f3-4c0e-9d5b-1c2a3b4c5d6e";

fn ending(outcome: &Outcome) -> (Verdict, DeploymentState) {
    (outcome.verdict(), outcome.summary.state())
}

fn exists(testbed: &Testbed, name: &str) -> bool {
    testbed.east.scripted().get(&testbed.path("v1/configmaps", name)).is_some()
}

fn in_namespace(request: PlanRequest, namespace: &str) -> PlanRequest {
    with_options(request, |options| options.default_namespace = namespace.into())
}

/// Returns the request for a Meshery design, whose id does not follow from its name.
fn design(testbed: &Testbed, id: &str, object: &str) -> PlanRequest {
    let component = json!({
        "displayName": object,
        "component": {"kind": "ConfigMap", "version": "v1"},
        "model": {"name": "kubernetes"},
    });
    let schema = "designs.meshery.io/v1beta1";
    let design =
        json!({"id": id, "name": "My Shop", "schemaVersion": schema, "components": [component]});
    in_namespace(client::deploy(design.to_string(), &["east", "west"]), &testbed.namespace)
}

#[tokio::test(start_paused = true)]
async fn design_is_undeployed_by_its_name_or_its_id() {
    let testbed = Testbed::in_memory().await;

    for name in ["My Shop", ID] {
        testbed.run_design(design(&testbed, ID, "a")).await;
        let outcome = testbed.run_design(by_name(&testbed, name)).await;

        assert_eq!(ending(&outcome), (Verdict::Succeeded, DeploymentState::Undeployed));
        assert_eq!(outcome.started().unwrap().design.as_ref().unwrap().id, ID);
        assert!(!exists(&testbed, "a") && deployments(&testbed, "").await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn name_of_two_designs_undeploys_neither() {
    let testbed = Testbed::in_memory().await;
    testbed.run_design(design(&testbed, ID, "a")).await;
    testbed.run_design(design(&testbed, &ID.replace('0', "f"), "b")).await;

    let plan = client::plan_in_process(by_name(&testbed, "My Shop")).await.unwrap();
    let status = execute(&testbed, plan.into_parts().collect()).await.unwrap_err();

    assert!(status.message().contains(ID), "{status:?}");
    assert!(exists(&testbed, "a") && exists(&testbed, "b"));
}

#[tokio::test(start_paused = true)]
async fn undeployed_is_said_only_if_nothing_can_be_left() {
    let testbed = Testbed::in_memory().await;
    let deploy = with_options(request(&testbed, &[("a", "1")]), |options| options.history_max = 5);
    testbed.run_design(deploy).await;
    let undeploy = by_name(&testbed, &testbed.namespace);

    for prune in [v1::Prune::Report, v1::Prune::Never] {
        let order = with_options(undeploy.clone(), |options| options.set_prune(prune));
        let outcome = testbed.run_design(order).await;
        assert_eq!(ending(&outcome), (Verdict::Partial, DeploymentState::Untouched));
    }
    let elsewhere = testbed.run_design(in_namespace(undeploy.clone(), "default")).await;
    assert_eq!(ending(&elsewhere), (Verdict::Partial, DeploymentState::Untouched));
    assert!(elsewhere.summary.warnings[0].contains("namespace shop, not default"), "{elsewhere:?}");
    let revisions: Vec<_> =
        deployments(&testbed, "").await.iter().map(|found| found.revision).collect();
    assert_eq!(revisions, [1, 1]);

    testbed
        .east
        .add(Rule::get("/configmaps", Fault::Respond(Canned::recorded("right is missing"))));
    let blind = testbed.run_design(undeploy).await;
    let states: Vec<_> = blind.summary.clusters.iter().map(v1::ClusterState::state).collect();
    assert_eq!(states, [DeploymentState::Unknown, DeploymentState::Undeployed]);
    assert!(blind.verdict() == Verdict::Partial && exists(&testbed, "a"));
}

/// Returns a request for a ConfigMap that names its namespace.
fn naming_namespace(testbed: &Testbed, namespace: &str, default_namespace: &str) -> PlanRequest {
    let manifest = config_map(namespace, "a").to_string();
    let request =
        PlanRequest { name: testbed.namespace.clone(), ..client::deploy(manifest, &["east"]) };
    in_namespace(request, default_namespace)
}

fn undeploy_on_east(testbed: &Testbed, namespace: &str) -> PlanRequest {
    let request =
        PlanRequest { clusters: vec!["east".into()], ..by_name(testbed, &testbed.namespace) };
    in_namespace(request, namespace)
}

#[tokio::test(start_paused = true)]
async fn deployment_is_undeployed_with_the_namespace_that_list_shows() {
    let testbed = Testbed::in_memory().await;
    let home = &*testbed.namespace;

    for defaults in [&["default"][..], &["ada", "bob"], &["default", home], &[home, "default"]] {
        for default in defaults {
            testbed.run_design(naming_namespace(&testbed, home, default)).await;
        }
        let listed = deployments(&testbed, "").await;
        assert_eq!(listed.iter().map(|found| &found.namespace).collect::<Vec<_>>(), [home]);

        let outcome = testbed.run_design(undeploy_on_east(&testbed, home)).await;

        assert_eq!(ending(&outcome), (Verdict::Succeeded, DeploymentState::Undeployed));
        assert!(!exists(&testbed, "a"), "{defaults:?}");
        assert!(deployments(&testbed, "").await.is_empty(), "{defaults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn design_with_an_invalid_namespace_is_listed_in_one_that_an_undeploy_accepts() {
    let testbed = Testbed::in_memory().await;
    let design = Design::new()
        .config_map("a", &testbed.namespace, &[])
        .config_map("b", "Not Valid", &[])
        .config_map("c", "Not Valid", &[]);
    let request =
        PlanRequest { name: testbed.namespace.clone(), ..client::deploy(design.text(), &["east"]) };
    testbed.run_design(request).await;

    let listed = deployments(&testbed, "").await;

    assert_eq!(listed[0].namespace, *testbed.namespace);
    let outcome = testbed.run_design(undeploy_on_east(&testbed, &listed[0].namespace)).await;
    assert_eq!(ending(&outcome), (Verdict::Succeeded, DeploymentState::Undeployed));
}

#[tokio::test(start_paused = true)]
async fn object_that_has_inherited_the_label_does_not_hide_a_wrong_namespace() {
    let testbed = Testbed::in_memory().await;
    testbed.run_design(naming_namespace(&testbed, &testbed.namespace, "default")).await;
    let design = &deployments(&testbed, "").await[0].design_id;
    let labels = json!({"design.meshery.io/id": design});
    let inherited = with(&config_map(&testbed.namespace, "made"), "metadata labels", labels);
    testbed.east.api().create_as("operator", &inherited).await;

    let outcome = testbed.run_design(undeploy_on_east(&testbed, "mistyped")).await;

    assert_eq!(ending(&outcome), (Verdict::Partial, DeploymentState::Untouched));
    assert!(exists(&testbed, "a"));
}

#[tokio::test(start_paused = true)]
async fn namesake_with_the_same_default_namespace_stays() {
    let testbed = Testbed::in_memory().await;
    let home = &*testbed.namespace;
    let api = testbed.east.api();
    testbed.east.scripted().add_namespace("other");

    // Teams without rights in the lock namespace are recorded only beside their objects.
    let forbidden = Fault::Respond(Canned::recorded("right is missing"));
    testbed.east.add(Rule::any("/kube-system/leases", forbidden));
    for namespace in [home, "other"] {
        testbed.run_design(naming_namespace(&testbed, namespace, "default")).await;
    }
    testbed.east.clear();
    assert_eq!(deployments(&testbed, "").await.len(), 2);

    let prune = with_options(naming_namespace(&testbed, home, "default"), |options| {
        options.set_prune(v1::Prune::Delete);
        options.allow_prune_all = true;
    });
    assert_eq!(testbed.run_design(prune).await.verdict(), Verdict::Succeeded);
    assert!(api.has(&config_map("other", "a")).await);

    let ambiguous = in_namespace(by_name(&testbed, home), "default");
    let plan = client::plan_in_process(ambiguous).await.unwrap();
    let refusal = execute(&testbed, plan.into_parts().collect()).await.unwrap_err();
    assert!(refusal.message().contains("other") && refusal.message().contains(home), "{refusal:?}");

    let outcome = testbed.run_design(undeploy_on_east(&testbed, home)).await;
    assert_eq!(ending(&outcome), (Verdict::Succeeded, DeploymentState::Undeployed));
    assert!(!exists(&testbed, "a") && api.has(&config_map("other", "a")).await);
    let listed = deployments(&testbed, "").await;
    assert_eq!(listed.iter().map(|found| &found.namespace).collect::<Vec<_>>(), ["other"]);
}

#[tokio::test]
async fn adopted_object_is_no_sign_of_a_lost_record() {
    for former_owner in [None, Some("former")] {
        let testbed = Testbed::real("adopted").await;
        let home = &*testbed.namespace;
        let deploy = naming_namespace(&testbed, home, home);
        match former_owner {
            None => testbed.east.api().create_as("kubectl", &config_map(home, "a")).await,
            Some(name) => {
                let name = format!("{home}-{name}");
                testbed.run_design(PlanRequest { name, ..deploy.clone() }).await;
            }
        }
        let forbidden = Fault::Respond(Canned::recorded("right is missing"));
        testbed.east.add(Rule::get("/serviceaccounts", forbidden));

        let deploy = with_options(deploy, |options| options.set_existing(v1::Existing::TakeOver));
        assert_eq!(testbed.run_design(deploy).await.verdict(), Verdict::Succeeded);
        let outcome = testbed.run_design(undeploy_on_east(&testbed, home)).await;

        assert_eq!(ending(&outcome), (Verdict::Succeeded, DeploymentState::Undeployed));
    }
}

#[tokio::test(start_paused = true)]
async fn deployments_of_one_name_in_two_namespaces_do_not_meet() {
    let testbed = Testbed::in_memory().await;
    [&testbed.east, &testbed.west]
        .iter()
        .for_each(|cluster| cluster.scripted().add_namespace("other"));
    let own = request(&testbed, &[("a", "1")]);
    let other = in_namespace(own.clone(), "other");
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/other/configmaps/a", Fault::Hold(gate.clone())));

    let meanwhile = async {
        testbed.east.wait_for(1, |seen| seen.is_apply_of("/other/configmaps/a")).await.unwrap();
        let plan = client::plan_in_process(other.clone()).await.unwrap();
        let same = execute(&testbed, plan.into_parts().collect()).await;
        let outcome = testbed.run_design(own.clone()).await;
        gate.open();
        (same.unwrap_err(), outcome)
    };
    let (held, (same, outcome)) =
        within(async { tokio::join!(testbed.run_design(other.clone()), meanwhile) }).await;

    assert_eq!(same.code(), tonic::Code::Aborted, "{same:?}");
    assert_eq!((held.verdict(), outcome.verdict()), (Verdict::Succeeded, Verdict::Succeeded));
    assert_eq!(outcome.started().unwrap().warnings, [""; 0]);
    assert_eq!(left_overs(&testbed.run_design(own).await).count(), 0);

    let undeployed = testbed.run_design(by_name(&testbed, &testbed.namespace)).await;
    assert_eq!((ending(&undeployed).1, undeployed.summary.kept), (DeploymentState::Undeployed, 0));
    let namespaces: Vec<_> =
        deployments(&testbed, "").await.into_iter().map(|found| found.namespace).collect();
    assert_eq!(namespaces, ["other", "other"]);
}

#[tokio::test(start_paused = true)]
async fn first_run_that_has_written_nothing_leaves_no_record() {
    let testbed = Testbed::in_memory().await;
    let deploy = with_options(request(&testbed, &[("a", "1")]), |options| options.history_max = 5);
    let mistyped = in_namespace(deploy.clone(), "shpo");

    assert_eq!(testbed.run_design(mistyped.clone()).await.verdict(), Verdict::Failed);
    for kind in ["/api/v1/secrets", "/apis/coordination.k8s.io/v1/leases"] {
        assert_eq!(testbed.east.api().read(kind).await.unwrap()["items"], json!([]), "{kind}");
    }

    testbed.run_design(deploy).await;
    testbed.run_design(mistyped).await;
    let found: Vec<_> = deployments(&testbed, "")
        .await
        .into_iter()
        .map(|found| (found.namespace, found.revision))
        .collect();
    assert_eq!(found, [("shop".to_owned(), 1), ("shop".to_owned(), 1)]);
}

#[tokio::test(start_paused = true)]
async fn status_and_revisions_are_read_with_the_kubeconfigs_of_the_request() {
    let testbed = Testbed::in_memory().await;
    let deploy = with_options(request(&testbed, &[("a", "1")]), |options| options.history_max = 5);
    testbed.run_design(deploy).await;
    let filter = v1::DeploymentFilter { name: testbed.namespace.clone(), ..Default::default() };

    let request = v1::GetStatusRequest { filter: Some(filter.clone()), access: testbed.access() };
    let responses = testbed.client.deployments().get_status(request).await.unwrap();
    let statuses: Vec<_> = responses.into_inner().try_collect().await.unwrap();
    let health: Vec<_> =
        statuses.iter().map(|status| (&*status.cluster, status.health())).collect();
    assert_eq!(health, [("east", v1::Health::Healthy), ("west", v1::Health::Healthy)]);

    let revision = v1::StoredRevision {
        design_id: statuses[0].deployment.clone().unwrap().design_id,
        namespace: testbed.namespace.clone(),
        number: 1,
        clusters: vec!["west".into()],
    };
    let request = v1::GetRevisionRequest {
        revision: Some(revision),
        access: testbed.access().pop(),
        ..Default::default()
    };
    let responses = testbed.client.deployments().get_revision(request).await.unwrap();
    let parts: Vec<_> = responses.into_inner().try_collect().await.unwrap();
    assert!(parts[1].manifest.contains("ConfigMap"));

    let filter = Some(v1::DeploymentFilter { clusters: vec!["east".into()], ..filter });
    let stray = v1::GetStatusRequest { filter, access: testbed.access() };
    let status = testbed.client.deployments().get_status(stray).await.unwrap_err();
    assert!(status.message().starts_with("access[1]"), "{status:?}");
}

/// Returns the id of the deployment whose status a name gives, and the number of lists of all
/// Leases that this has taken.
async fn status_of(testbed: &Testbed, name: &str) -> (String, usize) {
    testbed.east.forget();
    let instance = Some(String::new());
    let filter = Some(v1::DeploymentFilter { name: name.into(), instance, ..Default::default() });
    let request = v1::GetStatusRequest { filter, access: testbed.access() };
    let responses = testbed.client.deployments().get_status(request).await.unwrap();
    let statuses: Vec<_> = responses.into_inner().try_collect().await.unwrap();

    let full_lists = testbed
        .east
        .count(|seen| seen.path.ends_with("/leases") && !seen.query.contains("fieldSel"));
    (statuses[0].deployment.clone().unwrap().design_id, full_lists)
}

#[tokio::test(start_paused = true)]
async fn status_by_id_reads_no_leases_of_other_deployments() {
    let testbed = Testbed::in_memory().await;
    testbed.run_design(design(&testbed, ID, "a")).await;
    let like_an_id = ID.replace('0', "f");
    let named_so = PlanRequest { name: like_an_id.clone(), ..request(&testbed, &[("b", "1")]) };
    testbed.run_design(named_so).await;

    assert_eq!(status_of(&testbed, ID).await, (ID.to_owned(), 0));
    assert_eq!(status_of(&testbed, "My Shop").await, (ID.to_owned(), 1));

    let derived = switchyard_proto::derived::id(&like_an_id, "");
    assert_eq!(status_of(&testbed, &like_an_id).await, (derived, 1));
}

#[tokio::test]
async fn kind_that_stores_nothing_does_not_block_an_undeploy() {
    let (user, _) = User::of(Sandbox::shared().await.unwrap().east(), "stores-nothing").await;
    let binding =
        "---\n{apiVersion: v1, kind: Binding, metadata: {name: web}, target: {name: node}}";
    user.write("app.yaml", &format!("{}{binding}", manifests::config_map("settings", "1")));
    user.run("switchyard deploy stores-nothing -f app.yaml --yes").await.ends(4, &["Binding"]);

    user.run("switchyard undeploy stores-nothing --yes").await.ends(0, &["settings"]);
}
