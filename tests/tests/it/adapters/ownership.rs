//! Objects that are not the design's own are neither written nor removed through an adapter.

use k8s_openapi::{
    api::core::v1::{ConfigMap, Namespace},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api,
    api::{DeleteParams, Patch, PatchParams, PostParams},
};
use serde_json::json;
use switchyard_proto::v1::{Change, Existing, Outcome, PlanRequest, RunOptions, Verdict};
use switchyard_tests::{
    client,
    harness::{
        clusters::namespace_on_both,
        design::{Design, config_map},
        request::{undeploy, with_step_timeout},
        wait::SHORT_TIMEOUT,
    },
    sandbox::{Cluster, Sandbox},
};

use super::{CONFIG_MAP, adapter, by_adapter, deploy, failure, get, of, run, seen, up_and_down};

fn routes_and_front(namespace: &str) -> Design {
    Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(namespace)).config_map(
        "front",
        namespace,
        &["routes"],
    )
}

/// Creates a ConfigMap as a user of kubectl would.
pub(super) async fn create(cluster: &Cluster, namespace: &str, name: &str) {
    let metadata = ObjectMeta { name: Some(name.into()), ..ObjectMeta::default() };
    let object = ConfigMap {
        metadata,
        data: Some([("colour".into(), "red".into())].into()),
        ..ConfigMap::default()
    };
    let api = Api::namespaced(cluster.client().await.unwrap(), namespace);
    api.create(&PostParams::default(), &object).await.unwrap();
}

async fn delete(cluster: &Cluster, namespace: &str, name: &str) {
    let api = Api::<ConfigMap>::namespaced(cluster.client().await.unwrap(), namespace);
    api.delete(name, &DeleteParams::default()).await.unwrap();
}

#[tokio::test]
async fn object_of_another_design_on_one_cluster_keeps_the_adapter_from_being_called() {
    let sandbox = Sandbox::shared().await.unwrap();
    let namespace = namespace_on_both("foreign-write").await;
    let other = Design::new().config_map("routes", &namespace, &[]);
    let of_other = client::deploy(other.text(), &["west"]);
    assert_eq!(run(of_other.clone()).await.verdict(), Verdict::Succeeded);
    let before = get(sandbox.west(), &namespace, "routes").await.unwrap();

    let adapter = adapter(&[]).await;
    let request = deploy(&routes_and_front(&namespace), of(&adapter));
    let outcome = run(request.clone()).await;
    let outcomes = outcome.outcomes();
    assert_eq!((outcomes["routes"], outcomes["front"]), (Outcome::Failed, Outcome::Withheld));
    let (reason, message) = failure(&outcome, "routes");
    assert_eq!(reason, "OWNED_BY_DESIGN");
    for part in ["was not called", "on cluster west", &other.id()] {
        assert!(message.contains(part), "{part}: {message}");
    }
    let seen = seen(outcome.result("routes").unwrap());
    assert_eq!(
        ["east", "west"].map(|cluster| seen[cluster].outcome()),
        [Outcome::Cancelled, Outcome::Failed]
    );
    assert_eq!(adapter.calls(), []);
    assert_eq!(get(sandbox.west(), &namespace, "routes").await.unwrap(), before);
    assert!(get(sandbox.east(), &namespace, "routes").await.is_none());

    let down = run(undeploy(&request)).await;
    assert_eq!(failure(&down, "routes").0, "NOT_OURS");
    assert_eq!(adapter.calls(), []);
    assert_eq!(get(sandbox.west(), &namespace, "routes").await.unwrap(), before);

    assert_eq!(run(undeploy(&of_other)).await.verdict(), Verdict::Succeeded);
    up_and_down(&request).await;
}

#[tokio::test]
async fn takeover_through_an_adapter_names_the_deployment_that_had_the_object() {
    let namespace = namespace_on_both("foreign-named").await;
    let other = Design::new().config_map("routes", &namespace, &[]);
    assert_eq!(
        run(client::deploy(other.text(), &["east", "west"])).await.verdict(),
        Verdict::Succeeded
    );
    let design = routes_and_front(&namespace);
    let named = format!("the deployment Test (id {})", other.id());
    for (knobs, words) in [(&["--ok-nothing"][..], "has an object of"), (&[], "it belonged to")] {
        let adapter = adapter(knobs).await;
        let options =
            Some(RunOptions { existing: Existing::TakeOver.into(), ..RunOptions::default() });
        let outcome = run(PlanRequest { options, ..deploy(&design, of(&adapter)) }).await;
        let result = format!("{:?}", by_adapter(&outcome, "routes"));
        assert!(result.contains(&format!("{words} {named}")), "{result}");
    }
}

#[tokio::test]
async fn object_without_an_ownership_label_is_not_removed_and_the_adapter_not_called() {
    let sandbox = Sandbox::shared().await.unwrap();
    let namespace = namespace_on_both("foreign-removal").await;
    create(sandbox.west(), &namespace, "routes").await;
    let adapter = adapter(&[]).await;
    let request = deploy(&routes_and_front(&namespace), of(&adapter));
    let mut down = undeploy(&request);
    for delete_foreign in [false, true] {
        down.options = Some(RunOptions { delete_foreign, ..RunOptions::default() });
        let outcome = run(down.clone()).await;
        assert_eq!(outcome.outcomes()["routes"], Outcome::Failed);
        let (reason, message) = failure(&outcome, "routes");
        assert_eq!(reason, "NOT_OURS");
        assert!(
            message.contains("no deployment's mark") && message.contains("cluster west"),
            "{message}"
        );
        let seen = seen(outcome.result("routes").unwrap());
        assert_eq!(
            (seen["east"].change(), seen["west"].outcome()),
            (Change::Absent, Outcome::Failed)
        );
    }
    assert_eq!(adapter.calls(), []);
    assert!(get(sandbox.west(), &namespace, "routes").await.is_some());
    delete(sandbox.west(), &namespace, "routes").await;
    up_and_down(&request).await;
}

#[tokio::test]
async fn object_without_an_ownership_label_is_adopted_only_on_request() {
    let sandbox = Sandbox::shared().await.unwrap();
    let namespace = namespace_on_both("adopted").await;
    create(sandbox.west(), &namespace, "routes").await;
    let adapter = adapter(&[]).await;
    let mut request = deploy(&routes_and_front(&namespace), of(&adapter));
    let refused = run(request.clone()).await;
    assert_eq!(by_adapter(&refused, "routes").error.as_ref().unwrap().reason, "NOT_OURS");
    assert_eq!(adapter.calls(), []);

    request.options.get_or_insert_default().set_existing(Existing::Adopt);
    let outcome = run(request.clone()).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    let target = by_adapter(&outcome, "routes");
    assert_eq!(target.change(), Change::Configured);
    let warning = "the object existed on cluster west without any deployment's mark";
    assert!(target.warnings.iter().any(|reported| reported.contains(warning)), "{target:#?}");
    let seen = seen(outcome.result("routes").unwrap());
    assert_eq!(
        ["east", "west"].map(|cluster| seen[cluster].change()),
        [Change::Created, Change::Configured]
    );
    up_and_down(&request).await;
}

/// An object that is written while it is being deleted is still deleted, so the adapter's success
/// would not last.
#[tokio::test]
async fn object_that_is_being_deleted_keeps_the_adapter_from_being_called() {
    let sandbox = Sandbox::shared().await.unwrap();
    let namespace = namespace_on_both("on-its-way-out").await;
    let held = format!(
        "{{metadata: {{namespace: {namespace}, finalizers: [example.com/held]}}, data: {{colour: \
         blue}}}}"
    );
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &held);
    let adapter = adapter(&[]).await;
    let request = deploy(&design, of(&adapter));
    assert_eq!(run(request.clone()).await.verdict(), Verdict::Succeeded);
    delete(sandbox.west(), &namespace, "routes").await;
    let outcome = run(with_step_timeout(request.clone(), SHORT_TIMEOUT)).await;
    assert_eq!(outcome.outcomes()["routes"], Outcome::Failed, "{:#?}", outcome.results);
    assert_eq!(failure(&outcome, "routes").0, "BEING_DELETED");
    assert_eq!(adapter.calls().len(), 1, "the deployment's");

    for cluster in [sandbox.east(), sandbox.west()] {
        let api = Api::<ConfigMap>::namespaced(cluster.client().await.unwrap(), &namespace);
        let free = Patch::Merge(json!({"metadata": {"finalizers": null}}));
        api.patch("routes", &PatchParams::default(), &free).await.unwrap();
    }
    let text = design.text().replace("finalizers: [example.com/held]", "labels: {}");
    up_and_down(&PlanRequest { design: client::deploy(text, &["east"]).design, ..request }).await;
}

#[tokio::test]
async fn namespace_that_holds_what_is_not_the_designs_is_not_removed_by_an_adapter() {
    let sandbox = Sandbox::shared().await.unwrap();
    let name = format!("held-{}", uuid::Uuid::new_v4().simple());
    let adapter = adapter(&[]).await;
    let request = deploy(&Design::new().mesh(&name, ("v1", "Namespace"), &[], "{}"), of(&adapter));
    assert_eq!(run(request.clone()).await.verdict(), Verdict::Succeeded);
    create(sandbox.east(), &name, "of-somebody").await;
    let outcome = run(undeploy(&request)).await;
    let (reason, message) = failure(&outcome, &name);
    assert_eq!(reason, "FOREIGN_CONTENTS");
    assert!(message.contains("of-somebody") && message.contains("was not called"), "{message}");
    assert_eq!(adapter.calls().len(), 1, "the deployment's");
    let namespace =
        Api::<Namespace>::all(sandbox.east().client().await.unwrap()).get(&name).await.unwrap();
    assert!(namespace.metadata.deletion_timestamp.is_none());
}

#[tokio::test]
async fn system_namespace_needs_no_adoption_and_is_written_only_to_change_it() {
    let adapter = adapter(&[]).await;
    let key = format!("example.com/{}", uuid::Uuid::new_v4());
    let with_label = format!("{{metadata: {{labels: {{{key}: set}}}}}}");

    for (configuration, calls) in [("{}", 0), (with_label.as_str(), 1)] {
        let design = Design::new().mesh("kube-node-lease", ("v1", "Namespace"), &[], configuration);
        let request = PlanRequest { without_revisions: false, ..deploy(&design, of(&adapter)) };
        let by_name = PlanRequest { name: design.id(), design: None, ..undeploy(&request) };

        for request in [PlanRequest { dry_run: true, ..request.clone() }, request, by_name] {
            let outcome = run(request).await;
            assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.events);
        }
        assert_eq!(adapter.calls().len(), calls);
    }
}

#[tokio::test]
async fn two_designs_change_one_system_namespace_and_both_are_undeployed() {
    let adapter = adapter(&[]).await;
    let labelling = || {
        let labels = format!("{{metadata: {{labels: {{{}: set}}}}}}", uuid::Uuid::new_v4());
        Design::new().mesh("kube-public", ("v1", "Namespace"), &[], &labels)
    };
    let designs = [labelling(), labelling()];
    let deploying =
        |design| PlanRequest { without_revisions: false, ..deploy(design, of(&adapter)) };
    let by_name = |design| PlanRequest {
        name: Design::id(design),
        design: None,
        ..undeploy(&deploying(design))
    };

    for request in designs.iter().map(deploying).chain(designs.iter().map(by_name)) {
        let outcome = run(request).await;
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.events);
    }
    assert_eq!(adapter.calls().len(), 2, "the adapter is not asked to delete the Namespace");
}
