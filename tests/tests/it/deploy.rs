//! Deploying: the order of writes, server-side apply, and random histories. The tests in this file
//! deploy whole designs to two clusters.

mod all_kinds;
mod apply;
mod histories;
mod mistakes;
mod order;
mod partial;
mod random_edits;
mod random_faults;

use k8s_openapi::api::core::v1::{ConfigMap, Namespace};
use kube::{
    Api,
    api::{DynamicObject, GroupVersionKind},
    discovery::ApiResource,
};
use switchyard_proto::v1::{Change, Outcome, Verdict};
use switchyard_tests::{
    client::{self, Client},
    fault::{Canned, Fault, Rule},
    harness::{design::Design, services::Services, testbed::Testbed},
    programs::Program,
};

const CONFIG_MAP: (&str, &str) = ("v1", "ConfigMap");

/// Whether an object has changed is determined from the response alone.
#[tokio::test]
async fn object_carries_the_ownership_metadata_and_deploying_again_changes_nothing() {
    let services = Services::shared().await;
    let namespace = services.sandbox().east().namespace_for("marks").await.unwrap();
    services.sandbox().west().client().await.unwrap();
    let design = Design::new().config_map("settings", &namespace, &[]);
    let client = services.client().await;
    let request = client::deploy(design.text(), &["east"]);

    let first = client.run(request.clone(), vec![]).await.unwrap();
    assert_eq!(first.verdict(), Verdict::Succeeded);
    assert_eq!(first.target("settings", "east").unwrap().change(), Change::Created);
    let api: Api<ConfigMap> =
        Api::namespaced(services.sandbox().east().client().await.unwrap(), &namespace);
    let object = api.get("settings").await.unwrap();
    let label = |name: &str| object.metadata.labels.as_ref().unwrap()[name].clone();
    let annotation = |name: &str| object.metadata.annotations.as_ref().unwrap()[name].clone();
    assert_eq!(label("design.meshery.io/id"), design.id());
    assert_eq!(annotation("design.meshery.io/version"), "0.0.7");
    assert_eq!(annotation("component.meshery.io/id"), first.results[0].step_id);
    let fields = object.metadata.managed_fields.clone().unwrap();
    assert_eq!(fields.len(), 1);
    assert_eq!(fields[0].manager, Some(format!("switchyard/{}", design.id())));
    assert_eq!(fields[0].operation.as_deref(), Some("Apply"));

    let second = client.run(request, vec![]).await.unwrap();
    let target = second.target("settings", "east").unwrap();
    assert_eq!(target.change(), Change::Unchanged);
    assert_eq!(
        target.object.as_ref().unwrap().resource_version,
        object.metadata.resource_version.unwrap()
    );

    let changed = design.text().replace("colour: blue", "colour: green");
    let third = client.run(client::deploy(changed, &["east"]), vec![]).await.unwrap();
    assert_eq!(third.target("settings", "east").unwrap().change(), Change::Configured);
}

/// Without declared dependencies, each component comes after those it needs.
#[tokio::test]
async fn namespace_crd_and_what_needs_them_come_in_one_design() {
    let services = Services::shared().await;
    let group = format!("g{}.example", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let namespace = format!("whole-{}", &group[..9]);
    let crd = format!(
        "{{spec: {{group: {group}, scope: Namespaced, names: {{plural: gadgets, singular: gadget, \
         kind: Gadget}}, versions: [{{name: v1, served: true, storage: true, schema: \
         {{openAPIV3Schema: {{type: object, x-kubernetes-preserve-unknown-fields: true}}}}}}]}}}}"
    );
    // The components are in an order that would fail.
    let design = Design::new()
        .component(
            "one",
            (&format!("{group}/v1"), "Gadget"),
            &[],
            &format!("{{metadata: {{namespace: {namespace}}}, spec: {{size: 3}}}}"),
        )
        .config_map("settings", &namespace, &["one"])
        .component(
            &format!("gadgets.{group}"),
            ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
            &[],
            &crd,
        )
        .component(&namespace, ("v1", "Namespace"), &[], "{}")
        .drawing("a note");
    let client = services.client().await;
    let request = client::deploy(design.text(), &["east", "west"]);
    let plan = client.plan(request.clone()).await.unwrap();
    assert_eq!(plan.header.set_aside.len(), 1);

    let outcome = client.run(request.clone(), vec![]).await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(outcome.results.len(), 4);
    for cluster in [services.sandbox().east(), services.sandbox().west()] {
        let client = cluster.client().await.unwrap();
        let kind = ApiResource::from_gvk_with_plural(
            &GroupVersionKind::gvk(&group, "v1", "Gadget"),
            "gadgets",
        );
        let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &namespace, &kind);
        assert_eq!(api.get("one").await.unwrap().data["spec"]["size"], 3);
        assert!(Api::<Namespace>::all(client).get_opt(&namespace).await.unwrap().is_some());
    }
    let again = client.run(request, vec![]).await.unwrap();
    assert!(
        again.targets().all(|target| target.change() == Change::Unchanged),
        "{:#?}",
        again.summary
    );
}

#[tokio::test(start_paused = true)]
async fn failure_in_the_middle_holds_back_its_dependents_on_both_clusters_and_nobody_else() {
    let testbed = Testbed::in_memory().await;
    let namespace = "only-here";
    testbed.east.scripted().add_namespace(namespace);
    for cluster in [&testbed.east, &testbed.west] {
        cluster.add(Rule::patch("/broken", Fault::Respond(Canned::recorded("key of a ConfigMap"))));
    }
    let [api, web, jobs] = ["api", "web", "jobs"];
    // On one cluster the namespace is missing, so all objects in it fail there.
    let design = Design::new()
        .config_map("cache", "default", &[])
        .component(
            "db",
            CONFIG_MAP,
            &["cache"],
            &format!("{{metadata: {{namespace: {namespace}}}, data: {{a: b}}}}"),
        )
        .config_map(api, "default", &["db"])
        .config_map(web, "default", &[api])
        .config_map(jobs, "default", &["cache"])
        .config_map("broken", "default", &[]);
    let outcome = testbed.run_design(client::deploy(design.text(), &["east", "west"])).await;
    let outcomes = outcome.outcomes();
    for (name, wanted) in [
        ("cache", Outcome::Succeeded),
        (jobs, Outcome::Succeeded),
        ("db", Outcome::Failed),
        (api, Outcome::Withheld),
        (web, Outcome::Withheld),
        ("broken", Outcome::Failed),
    ] {
        assert_eq!(outcomes[name], wanted, "{name}");
    }
    assert_eq!(outcome.target("db", "east").unwrap().outcome(), Outcome::Succeeded);
    let failure = outcome.target("db", "west").unwrap().error.clone().unwrap();
    assert_eq!(failure.reason, "NAMESPACE_NOT_FOUND");
    assert!(
        failure.message.contains(namespace) && failure.message.contains("west"),
        "{}",
        failure.message
    );
    let withheld = outcome.result(web).unwrap().withheld.clone().unwrap();
    assert_eq!((withheld.component.as_str(), withheld.root_component.as_str()), (api, "db"));
    assert_eq!(withheld.root_error.unwrap().reason, "NAMESPACE_NOT_FOUND");
    assert_eq!(outcome.verdict(), Verdict::Partial);
    assert_eq!(outcome.summary.rows.len(), 6);
    let row = outcome.summary.rows.iter().find(|row| row.component == web).unwrap();
    // No cluster has the withheld component.
    assert_eq!(row.fulfilled_by, [] as [&str; 0]);
    assert!(row.because.contains(api) && row.because.contains("db"), "{}", row.because);
    for cluster in [&testbed.east, &testbed.west] {
        let written = [jobs, api, web].map(|name| cluster.applies(&format!("/configmaps/{name}")));
        assert_eq!(written, [1, 0, 0], "on {}", cluster.scripted().name());
    }
}

#[tokio::test]
async fn wrong_token_for_one_cluster_stops_the_run_before_the_other_is_touched() {
    let services = Services::shared().await;
    let name = format!("untouched-{}", uuid::Uuid::new_v4().simple());
    let design = Design::new().config_map(&name, "default", &[]);
    let access = vec![client::kubeconfig(
        "west",
        services.sandbox().west().kubeconfig_wrong_token().to_string(),
    )];
    let status = services
        .client()
        .await
        .run(client::deploy(design.text(), &["east", "west"]), access)
        .await
        .unwrap_err();
    assert_eq!(status.code(), tonic::Code::FailedPrecondition);
    let details = tonic_types::StatusExt::get_error_details(&status);
    assert_eq!(details.error_info().unwrap().reason, "CLUSTER_UNUSABLE");
    let violations = &details.precondition_failure().unwrap().violations;
    assert_eq!(violations.len(), 1);
    assert_eq!(violations[0].subject, "west");
    assert!(
        violations[0].description.contains("does not accept the credentials"),
        "{}",
        violations[0].description
    );
    for cluster in [services.sandbox().east(), services.sandbox().west()] {
        let events = cluster.audit().unwrap();
        assert!(!events.iter().any(|event| event.uri.contains(&name)), "on {}", cluster.name());
    }
}

#[tokio::test]
async fn five_mistakes_are_named_at_once_and_no_cluster_hears_of_them() {
    let testbed = Testbed::on_loopback().await;
    let planner = Program::Planner.prepare().start().await.unwrap();
    let client = Client::connect(&planner.url(), testbed.executor.url()).await.unwrap();
    let design = Design::new()
        .config_map("correct", "default", &[])
        .config_map("unknown", "default", &["nobody"])
        .config_map("left", "default", &["right"])
        .config_map("right", "default", &["left"])
        .config_map("twin", "default", &[])
        .component(
            "twin",
            ("v1", "ConfigMap"),
            &[],
            "{metadata: {namespace: default}, data: {colour: red}}",
        )
        .component("bare", ("v1", "''"), &[], "{}");
    let text = format!(
        "{}  - displayName: stringy\n    id: 0c0e9bd2-0000-4000-8000-000000000001\n    \
         component: {{version: v1, kind: ConfigMap}}\n    \
         modelReference: {{name: kubernetes}}\n    metadata: {{dependsOn: left}}\n",
        design.text().replace("relationships: []\n", "")
    );
    let status =
        client.run(client::deploy(text, &["east", "west"]), testbed.access()).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::InvalidArgument);
    let details = tonic_types::StatusExt::get_error_details(&status);
    assert_eq!(details.error_info().unwrap().reason, "DESIGN_INVALID");
    let violations = &details.bad_request().unwrap().field_violations;
    let reported: Vec<_> = violations
        .iter()
        .map(|violation| format!("{}: {}", violation.field, violation.description))
        .collect();
    let reported = reported.join("\n");
    for wanted in ["nobody", "left → right → left", "twin", "bare", "stringy"] {
        assert!(reported.contains(wanted), "{wanted} is not named:\n{reported}");
    }
    assert!(
        violations.iter().all(|violation| violation.field.starts_with("components[")),
        "{reported}"
    );
    assert!(
        violations.iter().all(|violation| violation.description.contains("line ")),
        "{reported}"
    );
    assert!(status.message().len() < 1024);
    assert_eq!([testbed.east.dials(), testbed.west.dials()], [0, 0]);
}

#[tokio::test]
async fn unknown_field_is_named_with_its_path() {
    let services = Services::with_controllers().await;
    let design = Design::new().component("stray", CONFIG_MAP, &[], "{data: {k: v}, rules: []}");
    for dry_run in [true, false] {
        let request = switchyard_proto::v1::PlanRequest {
            dry_run,
            ..client::deploy(design.text(), &["main"])
        };
        let outcome = services.run(request).await;
        let error = outcome.target("stray", "main").unwrap().error.as_ref().unwrap();
        assert_eq!((error.reason.as_str(), error.causes[0].field.as_str()), ("INVALID", "rules"));
        assert!(
            error.message.contains("stray on cluster main is invalid: unknown field rules;"),
            "{error:?}"
        );
    }
}
