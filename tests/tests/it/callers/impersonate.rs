//! Impersonation: the cluster's RBAC decides what a caller may do, and its audit log names the
//! caller.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use serde_json::json;
use switchyard_proto::v1::{
    self, AdapterProtocol, Model, Operation, PlanRequest, Registrant, Registry, RunOptions, Verdict,
};
use switchyard_service::status::reason_and_message;
use switchyard_tests::{
    adapter,
    chart::{Chart, Host},
    client::{self, Client, Outcome},
    fault::{Canned, Fault, Proxy, Rule},
    harness::{design::Design, wait::LIMIT},
    plan::Draft,
    programs::Program,
    sandbox::{
        Cluster, Credential, Folder, Kubeconfig, Sandbox, Tool, Toolbox, audit, certs::Authority,
    },
    tenants::Tenants,
};

const VERBS: [&str; 7] = ["get", "list", "watch", "create", "update", "patch", "delete"];

/// A ServiceAccount with rights to ConfigMaps and Secrets in one namespace.
struct ImpersonatedTeam {
    name: String,
    namespace: String,
    client: Client,
}

#[tokio::test]
async fn executor_that_may_impersonate_nowhere_does_not_start() {
    let cluster = Sandbox::shared().await.unwrap().east();
    let tenants = Tenants::on(cluster).await.unwrap();
    let account = tenants.add("executor").await.unwrap();
    let token = Credential::Token(tenants.token(&account, &[]).await.unwrap());
    let kubeconfig =
        Kubeconfig::new().context("home", &cluster.url(), cluster.authority().certificate(), token);
    let folder = Folder::new("impersonate").unwrap();
    let file = folder.write("kubeconfig.yaml", &kubeconfig.to_string()).unwrap();
    let executor =
        || Program::Executor.prepare().arg("--kubeconfig").arg(&file).arg("--auth-cluster=home");

    let error = executor().start_serving().await.unwrap_err();
    assert!(format!("{error:#}").contains("--impersonate=false"), "{error:#}");
    executor().arg("--impersonate=false").start_serving().await.unwrap();
    cluster.grant(&account.name, &["impersonate"], "", &["groups"]).await.unwrap();
    executor().start_serving().await.unwrap();
}

/// The cases share one executor.
#[tokio::test]
async fn executor_acts_as_the_caller() {
    let cluster = Sandbox::shared().await.unwrap().east();
    let tenants = Tenants::on(cluster).await.unwrap();
    let account = tenants.add("executor").await.unwrap();
    let grant = async |verb, group, resources: &[&str]| {
        cluster.grant(&account.name, &[verb], group, resources).await
    };
    grant("create", "authentication.k8s.io", &["tokenreviews"]).await.unwrap();
    grant("create", "authorization.k8s.io", &["subjectaccessreviews"]).await.unwrap();
    grant("impersonate", "", &["users", "groups", "serviceaccounts"]).await.unwrap();
    let on_leases = ["get", "create", "patch", "delete"];
    cluster
        .grant_in("kube-system", &account.name, &on_leases, "coordination.k8s.io", &["leases"])
        .await
        .unwrap();

    // The account of the context `bare` may not impersonate.
    let bare_token = tenants.token(&tenants.add("bare").await.unwrap(), &[]).await.unwrap();
    let token = tenants.token(&account, &[]).await.unwrap();
    let home = Proxy::with_callers_token(cluster).await.unwrap();
    let kubeconfig = Kubeconfig::new().context(
        "home",
        &home.url(),
        home.authority(),
        Credential::Token(token.clone()),
    );
    let contexts = [("main", &token), ("bare", &bare_token), ("posing", &token)];
    let kubeconfig = contexts.into_iter().fold(kubeconfig, |all, (name, token)| {
        all.context(
            name,
            &cluster.url(),
            cluster.authority().certificate(),
            Credential::Token(token.into()),
        )
    });
    // Continues the last user.
    let kubeconfig = format!("{kubeconfig}    as: somebody\n    as-groups: ['system:masters']\n");
    let folder = Folder::new("impersonate").unwrap();
    let authority = Authority::new("charts-ca").unwrap();
    let tools = Toolbox::get(&[Tool::Helm]).await.unwrap();
    let executor = Program::Executor
        .prepare()
        .arg("--kubeconfig")
        .arg(folder.write("kubeconfig.yaml", &kubeconfig).unwrap())
        .arg("--auth-cluster=home")
        .arg("--adapter-allow=127.0.0.1:*")
        .arg("--helm")
        .arg(tools.path(Tool::Helm).unwrap())
        .env("SSL_CERT_FILE", folder.write("authority.pem", authority.certificate()).unwrap());
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = executor.start().await.unwrap();
    let client = Client::connect(&planner.url(), &executor.url()).await.unwrap();

    let team = async |account| {
        let tenant = tenants.add(account).await.unwrap();
        let namespace = cluster.namespace_for(account).await.unwrap();
        tenants.grant(&tenant.name, &["deploy", "undeploy", "compare"], &[]).await.unwrap();
        cluster
            .grant_in(&namespace, &tenant.name, &VERBS, "", &["configmaps", "secrets"])
            .await
            .unwrap();
        let client = client.with_token(&tenants.token(&tenant, &[]).await.unwrap());
        ImpersonatedTeam { name: tenant.name, namespace, client }
    };
    let shop = team("shop").await;
    let bank = team("bank").await;

    audit_log_names_the_caller_and_for_leases_the_executor(
        cluster,
        &account.name,
        &shop,
        &authority,
    )
    .await;
    missing_right_fails_the_step_and_the_chart(cluster, &shop, &bank, &authority).await;
    team_gets_nothing_of_what_another_has_read(cluster, &shop, &bank).await;
    privileged_names_are_not_passed_on(cluster, &home, &client, &shop.namespace).await;
    executor_that_may_not_impersonate_says_what_to_grant(&shop).await;
    adapter_is_refused_although_it_is_allowed(&shop).await;
}

async fn audit_log_names_the_caller_and_for_leases_the_executor(
    cluster: &Cluster,
    executor: &str,
    team: &ImpersonatedTeam,
    charts: &Authority,
) {
    let host = Host::start(charts).await.unwrap();
    let url = host.serve(&Chart::new("base").config_map("of-chart", "a")).await.unwrap();
    let request = with_chart(&team.namespace, &url);
    let outcome = team.client.run(request.clone(), vec![]).await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(chart(&outcome).outcome(), v1::Outcome::Succeeded, "{:#?}", chart(&outcome));
    let options = Some(RunOptions { remove_dependencies: true, ..RunOptions::default() });
    let down = PlanRequest { operation: Operation::Undeploy.into(), options, ..request };
    let removed = team.client.run(down, vec![]).await.unwrap();
    assert_eq!(removed.verdict(), Verdict::Succeeded, "{:#?}", removed.summary);

    let lease = |event: &audit::Event| {
        Some(event.object.clone().filter(|object| object.resource == "leases")?.name)
    };
    let is_named = |event: &audit::Event, name: &str| {
        event
            .object
            .as_ref()
            .is_some_and(|object| object.namespace == team.namespace && object.name == name)
    };
    for name in ["of-chart", "of-design"] {
        let is_written = |event: &audit::Event| {
            event.is_write() && event.verb != "delete" && is_named(event, name)
        };
        assert_eq!(
            acted_as(&cluster.audit_has(LIMIT, is_written).await.unwrap()),
            Some(&*team.name)
        );
    }
    for is_of_chart in [true, false] {
        let is_taken = |event: &audit::Event| {
            let is_it = lease(event)
                .is_some_and(|name| name.starts_with("switchyard-chart-") == is_of_chart);
            is_it
                && event.user.username == executor
                && event.verb == "create"
                && event.code() == 201
        };
        cluster.audit_has(LIMIT, is_taken).await.unwrap();
    }
    for event in cluster.audit().unwrap().iter().filter(|event| event.user.username == executor) {
        let is_review = event.object.as_ref().is_some_and(|object| {
            matches!(
                &*object.resource,
                "tokenreviews" | "subjectaccessreviews" | "selfsubjectrulesreviews"
            )
        });
        // The executor has no rights to Leases in the team's namespace, so the caller's are tried.
        let is_in_team =
            event.object.as_ref().is_some_and(|object| object.namespace == team.namespace);
        if lease(event).is_some() && is_in_team {
            assert_eq!(event.code(), 403, "{event:?}");
            continue;
        }
        let wanted = (!is_review && lease(event).is_none()).then_some(&*team.name);
        assert_eq!(acted_as(event), wanted, "{event:?}");
    }
}

async fn missing_right_fails_the_step_and_the_chart(
    cluster: &Cluster,
    team: &ImpersonatedTeam,
    other: &ImpersonatedTeam,
    charts: &Authority,
) {
    for context in ["main", "posing"] {
        let outcome = team.client.run(config_map(&other.namespace, context), vec![]).await.unwrap();
        assert_forbidden(&outcome, context, &team.name);
    }
    let text = format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: planted, namespace: {}}}\n",
        other.namespace
    );
    let host = Host::start(charts).await.unwrap();
    let url =
        host.serve(&Chart::new("elsewhere").file("templates/planted.yaml", text)).await.unwrap();
    let outcome = team.client.run(with_chart(&team.namespace, &url), vec![]).await.unwrap();
    let error = chart(&outcome).error.clone().unwrap_or_default();
    assert!(
        error.message.contains("forbidden") && error.message.contains(&team.name),
        "{:#?}",
        chart(&outcome)
    );
    let there = Api::<ConfigMap>::namespaced(cluster.client().await.unwrap(), &other.namespace);
    assert_eq!(there.list(&Default::default()).await.unwrap().items, []);
}

async fn team_gets_nothing_of_what_another_has_read(
    cluster: &Cluster,
    team: &ImpersonatedTeam,
    other: &ImpersonatedTeam,
) {
    let object = |owner| {
        let metadata =
            json!({"name": "keys", "namespace": team.namespace, "annotations": {"owner": owner}});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    };
    let draft = Draft::on(&["main"]);
    let own = draft.clone().apply("a", &[], &object("canary-4c1"));
    let changed = draft.apply("a", &[], &object("b"));
    // The second run lists the design's objects.
    for _ in 0..2 {
        let outcome =
            team.client.execute(own.seal(), vec![]).await.unwrap().finish().await.unwrap();
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    }
    let seen = team.client.compare(changed.seal(), vec![]).await.unwrap();
    assert!(format!("{seen:?}").contains("canary-4c1"), "{seen:#?}");

    let compared = other.client.compare(changed.seal(), vec![]).await.unwrap();
    assert!(!format!("{compared:?}").contains("canary-4c1"), "{compared:#?}");
    let repeated = other.client.execute(own.seal(), vec![]).await.unwrap().finish().await.unwrap();
    assert_forbidden(&repeated, "main", &other.name);
    let is_discovery = |event: &audit::Event| {
        event.uri.split('?').next() == Some("/api/v1") && acted_as(event) == Some(&*other.name)
    };
    cluster.audit_has(LIMIT, is_discovery).await.unwrap();
    let kept = Api::<ConfigMap>::namespaced(cluster.client().await.unwrap(), &team.namespace)
        .get("keys")
        .await
        .unwrap();
    assert_eq!(kept.metadata.annotations.unwrap()["owner"], "canary-4c1");
}

/// Returns a client whose token the auth cluster takes for that of this user. The shared clusters
/// have no token for a user with such a name or such groups.
fn authenticated_as(home: &Proxy, client: &Client, user: &str, groups: &[&str]) -> Client {
    let groups = [groups, &["system:authenticated"]].concat();
    let user = json!({"username": user, "uid": user, "groups": groups});
    let review = json!({
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenReview",
        "metadata": {},
        "spec": {},
        "status": {"authenticated": true, "user": user},
    });
    home.add(
        Rule::any("/tokenreviews", Fault::Respond(Canned::status(201).json(&review))).times(1),
    );
    client.with_token(&uuid::Uuid::new_v4().to_string())
}

async fn privileged_names_are_not_passed_on(
    cluster: &Cluster,
    home: &Proxy,
    client: &Client,
    namespace: &str,
) {
    let master = authenticated_as(home, client, "Zoë the admin", &["system:masters", "staff"]);
    let outcome = master.run(config_map(namespace, "main"), vec![]).await.unwrap();
    assert_forbidden(&outcome, "main", "Zoë");
    let is_of_master = |event: &audit::Event| acted_as(event) == Some("Zoë the admin");
    let event = cluster.audit_has(LIMIT, is_of_master).await.unwrap();
    assert_eq!(event.impersonated_user.unwrap().groups, ["staff", "system:authenticated"]);

    let controller = authenticated_as(home, client, "system:kube-scheduler", &["system:masters"]);
    let status = controller.run(config_map(namespace, "main"), vec![]).await.unwrap_err();
    let (reason, message) = reason_and_message(&status);
    assert!(
        reason == "CLUSTER_UNUSABLE" && message.contains("does not act as"),
        "{reason}: {message}"
    );
}

async fn executor_that_may_not_impersonate_says_what_to_grant(team: &ImpersonatedTeam) {
    let status = team.client.run(config_map(&team.namespace, "bare"), vec![]).await.unwrap_err();
    let (reason, message) = reason_and_message(&status);
    assert_eq!(reason, "CLUSTER_UNUSABLE");
    assert!(
        message.contains("`impersonate` on serviceaccounts \"shop\"") && message.contains("groups"),
        "{message}"
    );
}

async fn adapter_is_refused_although_it_is_allowed(team: &ImpersonatedTeam) {
    let design = Design::new().of_model("mesh", "mesh", ("mesh.example/v1", "Mesh"), &[], "{}");
    let registry = Some(adapter::registry(adapter::free_address().unwrap(), AdapterProtocol::Auto));
    let request = PlanRequest { registry, ..client::deploy(design.text(), &["main"]) };
    let (reason, message) =
        reason_and_message(&team.client.run(request, vec![]).await.unwrap_err());
    assert_eq!(reason, "ADAPTER_NOT_ALLOWED");
    assert!(message.contains("--impersonate") && !message.contains("--adapter-allow"), "{message}");
}

fn acted_as(event: &audit::Event) -> Option<&str> {
    event.impersonated_user.as_ref().map(|user| user.username.as_str())
}

fn config_map(namespace: &str, context: &str) -> PlanRequest {
    client::deploy(Design::new().config_map("a", namespace, &[]).text(), &[context])
}

/// Returns a request for the ConfigMap `of-design`, whose model needs a chart.
fn with_chart(namespace: &str, url: &str) -> PlanRequest {
    let configuration = format!("{{metadata: {{namespace: {namespace}}}}}");
    let design = Design::new().of_model("m", "of-design", ("v1", "ConfigMap"), &[], &configuration);
    let registrant =
        Registrant { name: "hub".into(), kind: "artifacthub".into(), ..Registrant::default() };
    let chart = Some(v1::Chart { url: url.into(), ..v1::Chart::default() });
    let model = Model { name: "m".into(), registrant: "hub".into(), chart, ..Model::default() };
    let registry = Some(Registry {
        registrants: vec![registrant],
        models: vec![model],
        ..Registry::default()
    });
    PlanRequest { include_dependencies: true, registry, ..client::deploy(design.text(), &["main"]) }
}

fn chart(outcome: &Outcome) -> &v1::PrerequisiteResult {
    &outcome.result("of-design").unwrap().prerequisites[0]
}

fn assert_forbidden(outcome: &Outcome, context: &str, user: &str) {
    assert_eq!(outcome.verdict(), Verdict::Failed, "{:#?}", outcome.summary);
    let error = outcome.target("a", context).unwrap().error.clone().unwrap();
    assert!(error.reason == "FORBIDDEN" && error.message.contains(user), "{error:?}");
}
