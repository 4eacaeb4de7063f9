//! Attacks by kubeconfig, leaks of secrets, and minimal permissions.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Outcome, Verdict};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Rule, Seen},
    harness::{
        outcomes::{assert_applied, assert_failed, failure, unusable},
        testbed::Testbed,
        wait::eventually,
    },
    plan::Draft,
    programs::Program,
    sandbox::{Folder, Sandbox},
};
use tokio::net::TcpListener;

/// A server that counts connections, and never answers on them.
struct Trap {
    port: u16,
    visitors: Arc<AtomicUsize>,
}

impl Trap {
    async fn set() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let visitors = Arc::new(AtomicUsize::new(0));
        let count = visitors.clone();
        tokio::spawn(async move {
            while listener.accept().await.is_ok() {
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
        Self { port, visitors }
    }

    fn visitors(&self) -> usize {
        self.visitors.load(Ordering::Relaxed)
    }
}

/// A kubeconfig in a request that is broken, or is more than data, is refused by name. No other
/// cluster is used instead, nothing is run, no file is read, and no connection is made.
#[tokio::test]
async fn a_kubeconfig_that_is_broken_or_more_than_data_is_refused_and_nothing_else_used() {
    let testbed = Testbed::on_loopback().await;
    let in_cluster = Trap::set().await;
    let proxy = Trap::set().await;
    let target = Trap::set().await;
    let folder = Folder::new("kubeconfigs").unwrap();
    let marker = folder.path().join("was-run");
    let secret = folder.write("token", "canary-token-of-the-executor").unwrap();
    let program = Program::Executor
        .prepare()
        .env("KUBERNETES_SERVICE_HOST", "127.0.0.1")
        .env("KUBERNETES_SERVICE_PORT", in_cluster.port.to_string())
        .env("HTTPS_PROXY", format!("http://127.0.0.1:{}", proxy.port))
        .env("https_proxy", format!("http://127.0.0.1:{}", proxy.port))
        .start()
        .await
        .unwrap();
    let client = client::Client::connect(&program.url(), &program.url()).await.unwrap();
    let kubeconfig = |user: &str, cluster: &str| {
        format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: c\n\
             contexts: [{{name: c, context: {{cluster: k, user: u}}}}]\n\
             clusters: [{{name: k, cluster: {{server: 'https://127.0.0.1:{}'{cluster}}}}}]\n\
             users: [{{name: u, user: {{token: canary-token-of-the-caller{user}}}}}, \
             {{name: other, user: {{}}}}]\n",
            target.port
        )
    };
    let run = format!(
        "{{apiVersion: client.authentication.k8s.io/v1, command: touch, args: ['{}']}}",
        marker.display()
    );
    let secret = secret.display();
    let good = kubeconfig("", "");
    let cases = [
        (String::new(), "empty"),
        ("a: [canary-token-of-the-caller".to_owned(), "does not parse"),
        (good.replace("current-context: c", ""), "current-context"),
        (good.replace("current-context: c", "current-context: d"), "no context `d`"),
        (good.replace("cluster: k,", "cluster: z,"), "no cluster `z`"),
        (good.replace("user: u}", "user: z}"), "no user `z`"),
        (kubeconfig(&format!(", exec: {run}"), ""), "`exec`"),
        (
            good.replace("name: other, user: {}", &format!("name: other, user: {{exec: {run}}}")),
            "`exec`",
        ),
        (kubeconfig(", auth-provider: {name: gcp}", ""), "`auth-provider`"),
        (kubeconfig(&format!(", tokenFile: '{secret}'"), ""), "`tokenFile`"),
        (kubeconfig(&format!(", client-certificate: '{secret}'"), ""), "`client-certificate`"),
        (kubeconfig(&format!(", client-key: '{secret}'"), ""), "`client-key`"),
        (
            kubeconfig("", &format!(", certificate-authority: '{secret}'")),
            "`certificate-authority`",
        ),
        (kubeconfig("", ", insecure-skip-tls-verify: true"), "`insecure-skip-tls-verify`"),
        (kubeconfig("", &format!(", proxy-url: 'http://127.0.0.1:{}'", proxy.port)), "`proxy-url`"),
        (kubeconfig(", as: admin", ""), "`as`"),
        (kubeconfig(", as-groups: [system:masters]", ""), "`as-groups`"),
        // An alias bomb is not a valid kubeconfig either.
        (bomb(), "does not parse"),
    ];

    let draft = Draft::on(&["east"]).apply("map", &[], &testbed.config_map("map"));
    for (text, expected) in &cases {
        let access = vec![client::kubeconfig("east", text.clone())];
        let status =
            client.execute(draft.seal(), access).await.unwrap().finish().await.unwrap_err();
        let reported = unusable(&status).remove("east").unwrap();
        assert!(reported.contains(expected), "`{expected}` is missing in: {reported}");
        assert!(!format!("{status:?} {reported}").contains("canary"), "{reported}");
    }
    assert_eq!((in_cluster.visitors(), proxy.visitors(), target.visitors()), (0, 0, 0));
    assert!(!marker.exists());

    // A valid kubeconfig leads straight to its cluster, whatever proxies the environment names.
    let access = testbed.access_for(&draft);
    let outcome = client.execute(draft.seal(), access).await.unwrap().finish().await.unwrap();
    assert_applied(&outcome, "map", Change::Created);
    assert_eq!(proxy.visitors(), 0);
    let (_, log) = program.stop().await;
    assert!(!log.contains("canary"), "{log}");
}

/// Returns nine levels of ten aliases each.
fn bomb() -> String {
    let mut text = String::from("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
    for level in 1..10 {
        let below = format!("*a{}, ", level - 1).repeat(10);
        text.push_str(&format!("a{level}: &a{level} [{}]\n", below.trim_end_matches(", ")));
    }
    text
}

/// Returns all texts of a run that are meant for people.
fn reported(outcome: &client::Outcome) -> String {
    let failures =
        outcome.targets().map(|target| format!("{:?} {:?}\n", target.error, target.warnings));
    let withheld =
        outcome.results.iter().map(|result| format!("{:?} {:?}\n", result.error, result.withheld));
    let rows = outcome.summary.rows.iter().map(|row| format!("{row:?}\n"));
    failures.chain(withheld).chain(rows).collect()
}

/// If an API server quotes a Secret, its message is passed on without the values, plain or encoded,
/// whole or truncated, but with path and reason; other texts stay readable.
#[tokio::test(start_paused = true)]
async fn secret_values_in_refusals_are_masked_and_the_rest_is_readable() {
    let testbed = Testbed::in_memory().await;
    let plain = "canary-plain-81f";
    let second = "canary-second-line-of-many-82f";
    let encoded = BASE64_STANDARD.encode(plain);
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "secret", "namespace": testbed.namespace},
        "data": {"password": encoded},
        "stringData": {"more": format!("first\n{second}"), "port": 54_321},
    });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {
            "name": "pod",
            "namespace": testbed.namespace,
        },
        // The value of the Secret again, under an inconspicuous name.
        "spec": {
            "containers": [{
                "name": "main",
                "image": "nginx",
                "env": [{"name": "GREETING", "value": plain}],
            }],
        },
    });
    let quote = format!(
        "Secret \"secret\" is invalid: data[password]: Invalid value: \"{plain}\": also \
         {encoded}, {second}, port 54321, cut {}...: must be something else",
        &encoded[..14]
    );
    let cause = json!({
        "causes": [{
            "reason": "FieldValueInvalid",
            "field": "data[password]",
            "message": format!("Invalid value: \"{plain}\""),
        }],
    });
    let warn = format!("299 - \"the value {plain} is weak\"");
    let refusal = Canned::refusal(422, "Invalid", &quote, cause).header("warning", &warn);
    testbed.east.add(Rule::patch("/secrets/secret", Fault::Respond(refusal)));
    let of_pod = format!("Pod \"pod\" is invalid: env[0]: Invalid value: \"{plain}\", {second}");
    let of_pod = Canned::refusal(422, "Invalid", &of_pod, Value::Null);
    testbed.east.add(Rule::patch("/pods/pod", Fault::Respond(of_pod)));
    let mut map = testbed.config_map("map");
    map["data"]["colour"] = json!("canary-yellow");
    let readable = Canned::refusal(
        422,
        "Invalid",
        "data[colour]: Invalid value: \"canary-yellow\"",
        Value::Null,
    );
    testbed.east.add(Rule::patch("/configmaps/map", Fault::Respond(readable)));
    let draft = Draft::on(&["east"])
        .apply("secret", &[], &secret)
        .apply("pod", &[], &pod)
        .apply("map", &[], &map)
        .apply("withheld", &["secret"], &testbed.config_map("withheld"));

    let outcome = testbed.run(&draft).await;

    assert_failed(
        &outcome,
        "secret",
        "INVALID",
        &["data[password]", "Invalid value", "must be something else"],
    );
    let cause = &failure(&outcome, "secret", "east").causes[0];
    assert_eq!(
        (cause.field.as_str(), cause.reason.as_str()),
        ("data[password]", "FieldValueInvalid")
    );
    assert_failed(&outcome, "map", "INVALID", &["canary-yellow"]);
    assert_eq!(outcome.outcomes()["withheld"], Outcome::Withheld);
    assert_failed(&outcome, "pod", "INVALID", &["env[0]: Invalid value: \"[redacted]\""]);
    let reported = reported(&outcome);
    for value in [plain, second, encoded.as_str(), &encoded[..14], "54321"] {
        assert!(!reported.contains(value), "{value} is in {reported}");
    }
}

#[tokio::test]
async fn a_real_api_server_that_quotes_a_secret_is_masked_too() {
    let testbed = Testbed::real("really-quoted").await;
    let secret = |name: &str, rest: Value| {
        let mut object = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": name, "namespace": testbed.namespace},
        });
        object.as_object_mut().unwrap().extend(rest.as_object().unwrap().clone());
        object
    };
    let draft = Draft::on(&["east"])
        .apply("number", &[], &secret("number", json!({"data": {"port": 918_273_645}})))
        .apply("text", &[], &secret("text", json!({"data": {"key": "not base64: canary-91f"}})))
        .apply("list", &[], &secret("list", json!({"stringData": {"key": ["canary-92f"]}})))
        .apply("key", &[], &secret("key", json!({"stringData": {"bad key": "canary-93f"}})))
        .apply(
            "docker",
            &[],
            &secret(
                "docker",
                json!({
                    "type": "kubernetes.io/dockerconfigjson",
                    "stringData": {".dockerconfigjson": "{canary-94f"},
                }),
            ),
        );

    let outcome = testbed.run(&draft).await;

    assert_eq!(outcome.summary.counts["failed"], 5, "{:?}", outcome.summary.rows);
    let reported = reported(&outcome);
    assert!(!reported.contains("canary") && !reported.contains("918273645"), "{reported}");
    assert_failed(&outcome, "key", "INVALID", &["data[bad key]"]);
}

/// The verbs get, patch and create on the applied kinds are enough; a missing permission is
/// reported with verb, resource, namespace and account, after one request.
#[tokio::test]
async fn rights_on_what_is_applied_are_enough_and_missing_ones_are_named() {
    let testbed = Testbed::real("rights").await;
    let east = Sandbox::shared().await.unwrap().east();
    let account = format!("deployer-{}", testbed.namespace);
    east.grant(&account, &["get", "patch", "create"], "", &["configmaps"]).await.unwrap();
    east.grant(&account, &["get", "patch", "create"], "rbac.authorization.k8s.io", &["roles"])
        .await
        .unwrap();
    let kubeconfig = east.kubeconfig_for(&account, &[]).unwrap();
    let probe = east.client_as(&kubeconfig).await.unwrap();
    eventually("the rights to take effect", async || {
        let paths = [
            testbed.path("v1/configmaps", "x"),
            testbed.path("rbac.authorization.k8s.io/v1/roles", "x"),
        ];
        for path in paths {
            let request = http::Request::get(path).body(Vec::new()).unwrap();
            let response = probe.request::<Value>(request).await;
            if !matches!(response, Err(kube::Error::Api(status)) if status.code == 404) {
                return false;
            }
        }
        true
    })
    .await;
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role",
        "metadata": {"name": "too-much", "namespace": testbed.namespace},
        "rules": [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}],
    });
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "secret", "namespace": testbed.namespace},
    });
    let draft = Draft::on(&["east"])
        .apply("map", &[], &testbed.config_map("map"))
        .apply("secret", &[], &secret)
        .apply("role", &[], &role);

    let access = vec![client::kubeconfig("east", kubeconfig.to_string())];
    let outcome = testbed.try_run(&draft, access.clone()).await.unwrap();

    assert_applied(&outcome, "map", Change::Created);
    let namespace = testbed.namespace.as_str();
    assert_failed(&outcome, "secret", "FORBIDDEN", &["patch", "secrets", namespace, &account]);
    assert_failed(
        &outcome,
        "role",
        "FORBIDDEN",
        &["attempting to grant RBAC permissions not currently held"],
    );
    for name in ["secret", "role"] {
        assert_eq!(outcome.target(name, "east").unwrap().attempts, 1);
        assert!(!failure(&outcome, name, "east").retryable);
    }
    // Without permission to list, an unchanged object is recognised only by its timestamps.
    let again = testbed.try_run(&draft, access).await.unwrap();
    assert_eq!(again.outcomes()["map"], Outcome::Succeeded);
    let user = |event: &switchyard_tests::sandbox::audit::Event| event.user.username == account;
    let watched = east
        .audit()
        .unwrap()
        .into_iter()
        .filter(user)
        .filter(|event| event.verb == "watch")
        .count();
    assert_eq!(watched, 0);
}

/// The API server gets the caller's token, and only reads come before the first write.
#[tokio::test]
async fn the_callers_own_token_is_what_the_api_server_sees() {
    let testbed = Testbed::real("token").await;
    let proxy =
        switchyard_tests::fault::Proxy::with_callers_token(Sandbox::shared().await.unwrap().east())
            .await
            .unwrap()
            .with_locks_apart();
    let draft = Draft::on(&["east"]).apply("map", &[], &testbed.config_map("map"));
    let run = async |token: &str| {
        let access =
            vec![client::kubeconfig("east", proxy.kubeconfig_with_token(token).to_string())];
        testbed.try_run(&draft, access).await
    };

    let refused = run("nobody-knows-this-token").await.unwrap_err();
    assert!(unusable(&refused)["east"].contains("does not accept the credentials"), "{refused:?}");
    assert_eq!(proxy.count(Seen::is_write), 0);
    assert!(!proxy.about_locks().iter().any(Seen::is_write));

    // The user is authenticated but has no rights: the cluster is usable, and the component is
    // forbidden.
    let outcome = run(switchyard_tests::sandbox::Sandbox::OPERATOR_TOKEN).await.unwrap();
    assert!(matches!(outcome.outcomes()["map"], Outcome::Failed | Outcome::Succeeded));
    let bearer = format!("Bearer {}", switchyard_tests::sandbox::Sandbox::OPERATOR_TOKEN);
    assert_eq!(proxy.count(|seen| seen.is_write() && seen.authorization == bearer), 1);
}

/// A binding with its role in the design, by an account that may not bind a missing role. The
/// result of a dry run is indeterminate; the real run creates both.
#[tokio::test]
async fn binding_waits_for_the_role_beside_it() {
    let testbed = Testbed::real("binding").await;
    let east = Sandbox::shared().await.unwrap().east();
    let account = format!("binder-{}", testbed.namespace);
    let may = ["get", "patch", "create"];
    let rbac = "rbac.authorization.k8s.io";
    east.grant(&account, &may, "", &["configmaps"]).await.unwrap();
    east.grant(&account, &may, rbac, &["roles", "rolebindings"]).await.unwrap();
    let access = || {
        vec![client::kubeconfig("east", east.kubeconfig_for(&account, &[]).unwrap().to_string())]
    };
    let own = |name: &str, kind: &str| {
        json!({
            "apiVersion": format!("{rbac}/v1"),
            "kind": kind,
            "metadata": {"name": name, "namespace": testbed.namespace},
        })
    };
    let mut role = own("reader", "Role");
    role["rules"] = json!([{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]}]);
    let mut binding = own("readers", "RoleBinding");
    binding["roleRef"] = json!({"apiGroup": rbac, "kind": "Role", "name": "reader"});
    binding["subjects"] = json!([{"apiGroup": rbac, "kind": "User", "name": "somebody"}]);
    let maps = ["one", "two", "three"];
    let before = |draft: Draft| draft.apply("readers", &[], &binding);
    let chain = |draft: Draft| {
        let chain = maps.iter().enumerate();
        let chain = chain.fold(draft, |draft, (at, name)| {
            draft.apply(name, &maps[at.saturating_sub(1)..at], &testbed.config_map(name))
        });
        chain.apply("reader", &["three"], &role)
    };

    eventually("the rights to take effect", async || {
        let dry = Draft::on(&["east"])
            .dry_run()
            .apply("one", &[], &testbed.config_map("one"))
            .apply("reader", &[], &role);
        testbed.try_run(&dry, access()).await.unwrap().verdict() == Verdict::Succeeded
    })
    .await;
    let dry =
        testbed.try_run(&before(chain(Draft::on(&["east"]).dry_run())), access()).await.unwrap();
    assert_eq!(dry.outcomes()["readers"], Outcome::Indeterminate, "{:?}", dry.result("readers"));
    let reported = &failure(&dry, "readers", "east").message;
    assert!(
        reported
            .contains("cannot be determined in a dry run: Role reader is created by object reader"),
        "{reported}"
    );

    // One write at a time, and the role depends on three others, so the binding is refused before
    // the role is sent.
    let in_turn = Draft::on(&["east"]).options(|options| options.max_in_flight = 1);
    let real = testbed.try_run(&chain(before(in_turn)), access()).await.unwrap();
    assert_eq!(real.verdict(), Verdict::Succeeded, "{:?}", real.summary);
    assert!(real.target("readers", "east").unwrap().attempts > 1);
}
