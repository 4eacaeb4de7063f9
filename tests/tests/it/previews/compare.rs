//! Compare reports how the clusters differ from a plan, and who changed what. It writes nothing.

use http::Method;
use serde_json::{Value, json};
use switchyard_proto::v1::{
    Evidence, Outcome, Standing, TargetResult, Verdict, execute_response::Event,
};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Rule, Seen},
    harness::{outcomes::check, testbed::Testbed, wait::within},
    plan::Draft,
};

/// A testbed with a design of ConfigMaps.
struct Shop {
    testbed: Testbed,
}

impl Shop {
    async fn set(test: &str) -> Self {
        Self { testbed: Testbed::real_with(test, &[]).await }
    }

    async fn in_memory() -> Self {
        Self { testbed: Testbed::in_memory_with(&[]).await }
    }

    fn plan(&self, names: &[&str]) -> Draft {
        names.iter().fold(Draft::on(&["east"]).design(&self.testbed.design_id()), |draft, name| {
            draft.apply(name, &[], &owned_config_map(&self.testbed, name))
        })
    }

    async fn compare(&self, draft: &Draft) -> client::Outcome {
        self.testbed.east.forget();
        let compared =
            within(self.testbed.client.compare(draft.seal(), self.testbed.access_for(draft)))
                .await
                .unwrap();
        check(&compared, draft.steps());
        assert!(compared.started().unwrap().comparison);
        let written =
            self.testbed.east.count(|seen| seen.is_write() && !seen.query.contains("dryRun=All"));
        assert_eq!(written, 0, "{:#?}", self.testbed.east.seen());
        compared
    }

    /// Changes a value the way `kubectl edit` does.
    async fn edit(&self, name: &str, value: &str) {
        let path = self.testbed.path("v1/configmaps", name);
        let edited = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": name},
            "data": {"key": value},
        });
        self.testbed.seize_as("kubectl-edit", &path, &edited).await;
    }
}

fn owned_config_map(testbed: &Testbed, name: &str) -> Value {
    let mut object = testbed.with_ownership_metadata(testbed.config_map(name), name);
    object["metadata"]["annotations"]["design.meshery.io/version"] = json!("0.0.1");
    object
}

#[track_caller]
fn target<'a>(
    outcome: &'a client::Outcome,
    component: &str,
    standing: Standing,
) -> &'a TargetResult {
    let target = outcome.target(component, "east").unwrap();
    assert_eq!(target.standing(), standing, "{target:?}");
    let is_as_asked = standing == Standing::AsAsked;
    assert_eq!(target.outcome() == Outcome::Succeeded, is_as_asked, "{target:?}");
    assert!(!target.observed.is_empty(), "{target:?}");
    target
}

fn message(target: &TargetResult) -> &str {
    target.error.as_ref().map_or("", |error| error.message.as_str())
}

#[tokio::test]
async fn comparison_names_field_manager_and_time() {
    let shop = Shop::set("compared").await;
    let draft = shop.plan(&["a", "b", "c"]);
    assert_eq!(shop.testbed.run(&draft).await.verdict(), Verdict::Succeeded);
    let compared = shop.compare(&draft).await;
    assert_eq!(compared.verdict(), Verdict::Succeeded);
    assert_eq!(target(&compared, "a", Standing::AsAsked).evidence(), Evidence::Listed);
    assert!(
        shop.testbed.east.count(|seen| seen.method == Method::PATCH) == 0,
        "what the list proves needs no request"
    );

    shop.edit("b", "by hand").await;
    let compared = shop.compare(&draft).await;
    assert_eq!(compared.verdict(), Verdict::Partial);
    target(&compared, "a", Standing::AsAsked);
    let differs = target(&compared, "b", Standing::Differs);
    assert_eq!(differs.error.as_ref().unwrap().reason, "NOT_AS_ASKED");
    for wanted in [r#"data.key is "by hand", planned: "value""#, "kubectl-edit", "20"] {
        assert!(message(differs).contains(wanted), "{wanted}: {differs:?}");
    }
    let [field] = &differs.diff[..] else { panic!("{differs:?}") };
    let by = field.changed_by.as_ref().unwrap();
    assert_eq!((field.path.as_str(), by.manager.as_str()), ("data.key", "kubectl-edit"));
    assert!(by.time.is_some(), "{by:?}");
    assert_eq!(
        shop.testbed.east.count(|seen| seen.method == Method::PATCH),
        1,
        "one dry run, for the object that differs"
    );
    let standings = &compared.summary.standings;
    assert_eq!((standings["as_asked"], standings["differs"]), (2, 1), "{standings:?}");
    assert_eq!(shop.testbed.object("v1/configmaps", "b").await.unwrap()["data"]["key"], "by hand");
}

#[tokio::test]
async fn comparison_distinguishes_what_is_missing_from_what_is_of_another_design_or_being_deleted()
{
    let shop = Shop::set("standings").await;
    let testbed = &shop.testbed;
    let draft = shop.plan(&["a", "b", "c", "d"]);
    // Nothing is there yet.
    let compared = shop.compare(&draft).await;
    assert_eq!(compared.verdict(), Verdict::Failed);
    assert!(message(target(&compared, "a", Standing::Absent)).ends_with("does not exist"));

    testbed.run(&draft).await;
    testbed.east.api().remove(&testbed.path("v1/configmaps", "b")).await;
    let own = |name: &str, metadata: Value| {
        let mut object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata});
        object["metadata"]["name"] = json!(name);
        object
    };
    let theirs = own("c", json!({"labels": {"design.meshery.io/id": "other"}}));
    testbed.seize_as("other", &testbed.path("v1/configmaps", "c"), &theirs).await;
    let stays = own("d", json!({"finalizers": ["switchyard.test/stays"]}));
    testbed.apply_as("other", &testbed.path("v1/configmaps", "d"), &stays).await;
    testbed.east.api().remove(&testbed.path("v1/configmaps", "d")).await;

    let compared = shop.compare(&draft).await;
    target(&compared, "a", Standing::AsAsked);
    target(&compared, "b", Standing::Absent);
    assert!(
        message(target(&compared, "c", Standing::OfAnotherDesign)).contains("deployment other")
    );
    assert!(message(target(&compared, "d", Standing::BeingDeleted)).contains("is being deleted"));
    let released = own("d", json!({"finalizers": []}));
    testbed.seize_as("other", &testbed.path("v1/configmaps", "d"), &released).await;
}

#[tokio::test]
async fn comparison_finds_objects_that_the_plan_no_longer_has() {
    let shop = Shop::set("compared-left").await;
    shop.testbed.run(&shop.plan(&["a", "b"])).await;
    let compared = shop.compare(&shop.plan(&["a"])).await;
    let names = compared.events.iter().filter_map(|event| match &event.event {
        Some(Event::LeftOver(left)) => left.object.as_ref().map(|object| object.name.as_str()),
        _ => None,
    });
    assert_eq!(names.collect::<Vec<_>>(), ["b"]);
    assert_eq!(compared.summary.left_overs, 1);
}

/// Without permission to patch, objects are compared field by field.
#[tokio::test]
async fn comparison_needs_no_more_than_the_right_to_read() {
    let shop = Shop::set("compared-read").await;
    let draft = shop.plan(&["a", "b"]);
    shop.testbed.run(&draft).await;
    shop.edit("b", "by hand").await;
    let forbidden = Canned::refusal(403, "Forbidden", "configmaps is forbidden", Value::Null);
    shop.testbed.east.add(Rule::patch("/configmaps/", Fault::Respond(forbidden.clone())));
    let listing = Rule::get("/configmaps", Fault::Respond(forbidden));
    let compared = shop.compare(&draft).await;
    target(&compared, "a", Standing::AsAsked);
    let differs = target(&compared, "b", Standing::Differs);
    assert_eq!(differs.diff[0].changed_by.as_ref().unwrap().manager, "kubectl-edit");
    assert!(
        differs.warnings.iter().any(|warning| warning.contains("field by field")),
        "{differs:?}"
    );

    // A field that the design no longer has would be removed.
    let mut object = owned_config_map(&shop.testbed, "a");
    object["data"] = json!({"other": "x"});
    let next = Draft::on(&["east"]).design(&shop.testbed.design_id()).apply("a", &[], &object);
    let compared = shop.compare(&next).await;
    let paths =
        target(&compared, "a", Standing::Differs).diff.iter().map(|field| field.path.as_str());
    assert_eq!(paths.collect::<Vec<_>>(), ["data.other", "data.key"]);

    // If nothing can be read, nothing is claimed.
    shop.testbed.east.add(listing);
    let compared = shop.compare(&draft).await;
    let unknown = compared.target("a", "east").unwrap();
    assert_eq!(
        (unknown.outcome(), unknown.standing()),
        (Outcome::Indeterminate, Standing::Unknown),
        "{unknown:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn comparison_runs_beside_a_deployment_and_refuses_an_undeploy() {
    let shop = Shop::in_memory().await;
    let draft = shop.plan(&["a"]);
    let gate = switchyard_tests::fault::Gate::shut();
    shop.testbed.east.add(Rule::patch("/configmaps/a", Fault::Hold(gate.clone())));
    let deploying =
        shop.testbed.client.execute(draft.seal(), shop.testbed.access_for(&draft)).await.unwrap();
    let is_apply =
        |seen: &Seen| seen.method == Method::PATCH && seen.path.ends_with("/configmaps/a");
    shop.testbed.east.wait_for(1, is_apply).await.unwrap();
    let compared =
        within(shop.testbed.client.compare(draft.seal(), shop.testbed.access_for(&draft)))
            .await
            .unwrap();
    target(&compared, "a", Standing::Absent);
    gate.open();
    assert_eq!(within(deploying.finish()).await.unwrap().verdict(), Verdict::Succeeded);

    let undeploy = draft.undeploy();
    let refused =
        within(shop.testbed.client.compare(undeploy.seal(), shop.testbed.access_for(&undeploy)))
            .await;
    assert_eq!(refused.unwrap_err().code(), tonic::Code::InvalidArgument);
}
