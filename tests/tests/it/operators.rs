//! A deployment repairs its own webhook, and waits for what its operator provides.

use std::{cell::Cell, time::Duration};

use serde_json::{Value, json};
use switchyard_proto::v1::{DeploymentState, OnFailure, Outcome, Verdict};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Rule},
    harness::{
        objects::{CRD, image, in_shop, object, path, pod, with, workload},
        outcomes::warnings,
        request::{Request, manifests},
        testbed::{Testbed, define_widgets, exists},
        wait::eventually,
    },
};
use tokio::time::{Instant, sleep};

const DOWN: &str = "Internal error occurred: failed calling webhook \"check.example.com\": failed to \
                    call webhook: Post \"https://hook.shop.svc:443/\": connection refused";
const DENIED: &str = "admission webhook \"check.example.com\" denied the request: no such size";

fn refusal(message: &str) -> Fault {
    let code = if message == DENIED { 400 } else { 500 };
    Fault::Respond(Canned::refusal(code, "", message, Value::Null))
}

/// An operator whose webhook checks ConfigMaps, and an application.
struct Version {
    configuration: Value,
    operator: Value,
    web: Value,
    rest: Vec<Value>,
}

impl Version {
    fn new(number: u32) -> Self {
        let image = format!("v{number}");
        let settings = with(&in_shop("ConfigMap", "settings"), "data version", &*image);
        let service = json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "hook", "namespace": "shop"},
            "spec": {"selector": {"app": "operator"}, "ports": [{"port": 443}]},
        });
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": "check"},
            "webhooks": [{
                "name": "check.example.com",
                "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
                "timeoutSeconds": number,
                "clientConfig": {"service": {"name": "hook", "namespace": "shop"}},
            }],
        });
        let [operator, web] = ["operator", "web"]
            .map(|name| workload(&in_shop("Deployment", name), &image, &[&settings]));
        Self { configuration, operator, web, rest: vec![settings, service] }
    }

    fn request(&self) -> Request {
        let parts = [&self.configuration, &self.operator, &self.web];
        manifests(&parts.into_iter().chain(&self.rest).collect::<Vec<_>>()).timeout(50)
    }

    fn webhook_is_on(&self, testbed: &Testbed) -> bool {
        let live = |object| testbed.east.scripted().get(&path(object)).unwrap();
        image(&live(&self.operator)) == image(&self.operator)
            && live(&self.configuration)["webhooks"] == self.configuration["webhooks"]
    }
}

/// Lets the webhook accept everything once `repair` has been written. Until then, the application
/// must not have moved on without its settings.
async fn recover_with(testbed: &Testbed, repair: &Version) {
    eventually("the repaired webhook", async || repair.webhook_is_on(testbed)).await;
    sleep(Duration::from_secs(1)).await;

    let web = testbed.east.scripted().get(&path(&repair.web)).unwrap();
    assert_ne!(image(&web), image(&repair.web));
    testbed.east.clear();
}

async fn run_beside(
    testbed: &Testbed,
    request: Request,
    other: impl Future<Output = ()>,
) -> client::Outcome {
    let other = async {
        other.await;
        std::future::pending().await
    };
    tokio::select! {
        outcome = testbed.run_design(request.0) => outcome,
        never = other => never,
    }
}

#[tokio::test(start_paused = true)]
async fn refused_write_lets_the_parts_of_the_webhook_pass_and_nothing_else() {
    let hook = json!({"helm.sh/hook": "post-upgrade"});
    let hook = with(&in_shop("ServiceAccount", "after"), "metadata annotations", hook);

    for (message, waits) in [(DOWN, false), (DOWN, true), (DENIED, false), (DENIED, true)] {
        let testbed = Testbed::with_controllers().await;
        testbed.run_design(Version::new(1).request().0).await;
        testbed.east.add(Rule::patch("/configmaps/", refusal(message)));
        let mut repair = Version::new(2);
        repair.rest.push(hook.clone());

        let preview = testbed.run_design(repair.request().dry()).await;
        let outcomes: Vec<_> = preview.outcomes().into_values().collect();
        assert!(outcomes.contains(&Outcome::Indeterminate) && !outcomes.contains(&Outcome::Failed));

        let request = repair.request().options(|options| options.require_ready = waits);
        let webhook = async {
            recover_with(&testbed, &repair).await;
            assert!(!exists(&testbed, &hook));
        };
        let outcome = run_beside(&testbed, request, webhook).await;

        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
        assert!(warnings(&outcome).contains("so operator, which may serve that webhook"));
        assert!(exists(&testbed, &hook));
    }
}

#[tokio::test(start_paused = true)]
async fn automatic_rollback_restores_the_webhook_that_refuses_it() {
    for message in [DOWN, DENIED] {
        let testbed = Testbed::with_controllers().await;
        let former = Version::new(1);
        testbed.run_design(former.request().0).await;
        let mut broken = Version::new(2);
        broken.operator = workload(&broken.operator, "never", &[&broken.rest[0]]);
        let atomic = broken.request().timeout(20).options(|options| {
            options.require_ready = true;
            options.set_on_failure(OnFailure::RollBack);
        });
        let webhook = async {
            sleep(Duration::from_secs(1)).await;
            testbed.east.add(Rule::patch("/configmaps/", refusal(message)));
            recover_with(&testbed, &former).await;
        };

        let outcome = run_beside(&testbed, atomic, webhook).await;

        assert_eq!(outcome.summary.state(), DeploymentState::RolledBack);
        let settings = testbed.east.scripted().get(&path(&former.rest[0])).unwrap();
        assert_eq!(settings["data"]["version"], "v1");
    }
}

#[tokio::test(start_paused = true)]
async fn denial_is_final_at_once_if_the_webhook_stays_as_it_is() {
    let testbed = Testbed::with_controllers().await;
    let mut version = Version::new(1);
    testbed.run_design(version.request().0).await;
    testbed.east.add(Rule::patch("/configmaps/", refusal(DENIED)));
    version.rest[0]["data"]["size"] = "wrong".into();

    for request in [version.request().dry(), version.request().0] {
        testbed.east.forget();
        let outcome = testbed.run_design(request).await;
        assert_eq!(outcome.outcomes()["settings"], Outcome::Failed);
        assert_eq!(testbed.east.applies("/configmaps/settings"), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn timeout_after_a_silent_webhook_names_it() {
    let testbed = Testbed::with_controllers().await;
    testbed.east.add(Rule::patch("/configmaps/", refusal(DOWN)).times(1));
    testbed.east.add(Rule::patch("/configmaps/", Fault::Ignore));

    let outcome = testbed.run_design(Version::new(1).request().0).await;

    let failure = outcome.target("settings", "east").unwrap().error.as_ref().unwrap();
    assert!(failure.message.contains("check.example.com"), "{failure:?}");
}

#[tokio::test(start_paused = true)]
async fn kind_gets_the_timeout_only_if_a_dependency_may_register_it() {
    let operator = workload(&in_shop("Deployment", "operator"), "v1", &[]);
    let widget = in_shop("Widget", "one");
    let depends =
        json!({"config.kubernetes.io/depends-on": "apps/namespaces/shop/Deployment/operator"});
    let later_wave = json!({"argocd.argoproj.io/sync-wave": "1"});

    for (annotations, waits) in [(depends, true), (later_wave, true), (json!({}), false)] {
        let testbed = Testbed::with_controllers().await;
        let request =
            || manifests(&[&operator, &with(&widget, "metadata annotations", annotations.clone())]);
        let preview = testbed.run_design(request().dry()).await;
        assert_eq!(
            preview.outcomes()["one"],
            if waits { Outcome::Indeterminate } else { Outcome::Failed }
        );

        let began = Instant::now();
        let registers = async {
            sleep(Duration::from_secs(35)).await;
            define_widgets(&testbed);
        };
        let outcome = run_beside(&testbed, request().timeout(50), registers).await;

        assert_eq!(outcome.verdict() == Verdict::Succeeded, waits);
        assert_eq!(began.elapsed() > Duration::from_secs(10), waits);
    }
}

#[tokio::test(start_paused = true)]
async fn kind_whose_conversion_fails_is_not_ready() {
    let testbed = Testbed::with_controllers().await;
    let webhook = json!({"clientConfig": {"url": "https://127.0.0.1:1/"}, "conversionReviewVersions": ["v1"]});
    let conversion = json!({"strategy": "Webhook", "webhook": webhook});
    let crd = with(&object(CRD, "shop", "shop"), "spec conversion", conversion);
    let request = || manifests(&[&crd]).timeout(10).options(|options| options.require_ready = true);
    assert_eq!(testbed.run_design(request().0).await.verdict(), Verdict::Succeeded);

    let failure = "conversion webhook for shop/v2, Kind=Widget failed: connection refused";
    testbed.east.scripted().create(&in_shop("Widget", "one"));

    // The API server may answer a list from its cache, so that only the read of an object fails.
    for path in ["/v1/widgets", "/widgets/one"] {
        testbed.east.clear();
        testbed.east.add(Rule::get(path, refusal(failure)));
        let outcome = testbed.run_design(request().0).await;

        assert_eq!(outcome.verdict(), Verdict::Partial, "{path}");
        assert!(outcome.summary.rows[0].because.contains(failure), "{:#?}", outcome.summary);
    }
}

/// The conversion breaks only when the former pod has ended, and heals some time after a rollback.
/// Until that pod has ended, no list of pods succeeds.
#[tokio::test(start_paused = true)]
async fn conversion_is_checked_after_the_former_pod_has_ended_and_after_a_rollback() {
    let testbed = Testbed::with_controllers().await;
    let webhook = json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"]}});
    let crd = with(&object(CRD, "shop", "shop"), "spec conversion", webhook);
    let [former, broken] =
        ["v1", "v2"].map(|tag| workload(&in_shop("Deployment", "web"), tag, &[]));
    testbed.run_design(manifests(&[&crd, &former]).0).await;

    let pod = with(&pod(), "metadata finalizers", json!(["example.com/grace-period"]));
    testbed.east.scripted().create(&pod);
    testbed.east.api().remove(&path(&pod)).await;
    let is_healed = Cell::new(false);
    testbed.east.add(Rule::get("/pods", Fault::Respond(Canned::status(500))));
    let cluster = async {
        sleep(Duration::from_secs(10)).await;
        testbed.east.clear();
        testbed.east.add(Rule::get("/v1/widgets", refusal("conversion webhook for shop failed")));
        testbed
            .east
            .scripted()
            .edit(&path(&pod), |pod| pod["status"]["phase"] = "Succeeded".into());

        let is_reverted =
            async || image(&testbed.east.scripted().get(&path(&former)).unwrap()) == image(&former);
        eventually("the former image", is_reverted).await;
        sleep(Duration::from_secs(10)).await;
        testbed.east.clear();
        is_healed.set(true);
    };
    let atomic = manifests(&[&crd, &broken]).timeout(20).options(|options| {
        options.require_ready = true;
        options.set_on_failure(OnFailure::RollBack);
    });

    let outcome = run_beside(&testbed, atomic, cluster).await;

    assert_eq!(outcome.summary.state(), DeploymentState::RolledBack);
    assert!(is_healed.get());
}

#[tokio::test(start_paused = true)]
async fn resource_that_is_not_ready_gets_its_cause_from_what_it_owns_and_from_its_webhook() {
    let testbed = Testbed::with_controllers().await;
    let mut crd = object(CRD, "shop", "shop");
    crd["spec"]["versions"][0]["subresources"] = json!({"status": {}});
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["x-kubernetes-preserve-unknown-fields"] =
        true.into();
    testbed.east.scripted().create(&crd);
    let widget = in_shop("Widget", "one");
    let not_ready =
        |why| json!({"conditions": [{"type": "Ready", "status": "False", "message": why}]});
    let operator = async {
        sleep(Duration::from_secs(1)).await;
        testbed
            .east
            .scripted()
            .edit(&path(&widget), |live| live["status"] = not_ready("it is ordered"));
        let request = with(&in_shop("Widget", "request"), "status", not_ready("no such issuer"));
        switchyard_tests::harness::testbed::create_owned(&testbed, &widget, &request);
        testbed.east.add(Rule::patch("/widgets/", refusal(DENIED)));
    };
    let request = manifests(&[&widget]).timeout(10).options(|options| options.require_ready = true);

    let outcome = run_beside(&testbed, request, operator).await;

    let because = &outcome.summary.rows[0].because;
    assert_eq!(because.matches("it is ordered").count(), 1, "{because}");
    assert!(
        because.contains("Widget request: no such issuer") && because.contains(DENIED),
        "{because}"
    );
}
