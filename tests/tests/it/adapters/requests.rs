//! The requests to adapters and their concurrency.

use k8s_openapi::api::networking::v1::NetworkPolicy;
use switchyard_proto::{
    meshes::{ProvisionRequest, mesh_service_client::MeshServiceClient},
    v1::{AdapterProtocol, Outcome, Verdict},
};
use switchyard_tests::{
    adapter::{self, Adapter},
    client::{self, TraceParent},
    harness::{
        clusters::{SHOP, namespace_on_both},
        design::{Design, config_map},
        request::{undeploy, with_step_timeout},
        services::Services,
        wait::LIMIT,
    },
    sandbox::{Folder, Sandbox, Trace, certs::Authority},
};

use super::{
    CONFIG_MAP, POLICY, again_and_down, deploy, failure, of, policy, scripted_up_and_down,
    up_and_down,
};

/// Returns the methods of the calls that reached an adapter, including unknown ones.
fn methods(adapter: &Adapter) -> Vec<String> {
    adapter
        .entries()
        .into_iter()
        .filter(|entry| entry.event == "call")
        .map(|entry| entry.method)
        .collect()
}

/// AUTO detects the adapter's protocol, and remembers it.
#[tokio::test]
async fn adapter_that_knows_only_process_oam_is_asked_for_provision_once() {
    let services = Services::scripted().await;
    let adapter = super::adapter(&["--only-process-oam"]).await;
    let design = Design::new().mesh("first", POLICY, &[], &policy(SHOP)).mesh(
        "second",
        POLICY,
        &["first"],
        &policy(SHOP),
    );
    let request = deploy(&design, of(&adapter));
    let up = services.run(request.clone()).await;
    assert_eq!(up.verdict(), Verdict::Succeeded, "{:#?}", up.summary);
    let path = format!("/apis/networking.k8s.io/v1/namespaces/{SHOP}/networkpolicies/second");
    let object: NetworkPolicy =
        serde_json::from_value(services.west().scripted().get(&path).unwrap()).unwrap();
    assert_eq!(
        object.spec.unwrap().policy_types.unwrap(),
        ["Egress"],
        "the spec is not nested in itself"
    );
    let annotations = object.metadata.annotations.unwrap();
    for key in [
        "design.meshmodel.io.k8s.Kind",
        "pattern.meshery.io.k8s.k8sKind",
        "pattern.meshery.io.mesh.workload.k8sKind",
    ] {
        assert_eq!(annotations[key], "NetworkPolicy");
    }
    let down = services.run(undeploy(&request)).await;
    assert_eq!(down.verdict(), Verdict::Succeeded, "{:#?}", down.summary);
    assert_eq!(
        methods(&adapter),
        ["Provision", "ProcessOAM", "ProcessOAM", "ProcessOAM", "ProcessOAM"]
    );
    let calls = adapter.calls();
    let reported: Vec<_> =
        calls.iter().map(|call| (call.names.join(","), call.delete_op)).collect();
    let reported: Vec<_> =
        reported.iter().map(|(name, deletes)| (name.as_str(), *deletes)).collect();
    assert_eq!(reported, [("first", false), ("second", false), ("second", true), ("first", true)]);
    scripted_up_and_down(&services, &request).await;
}

/// If the registry names a protocol, only that one is tried.
#[tokio::test]
async fn protocol_of_the_registry_is_the_only_one() {
    let services = Services::scripted().await;
    let both = super::adapter(&[]).await;
    let old = super::adapter(&["--only-process-oam"]).await;
    let design = Design::new().mesh("routes", POLICY, &[], &policy(SHOP));
    let through = |adapter: &Adapter, protocol| {
        deploy(&design, adapter::registry(adapter.address(), protocol))
    };
    assert_eq!(
        services.run(through(&both, AdapterProtocol::ProcessOam)).await.verdict(),
        Verdict::Succeeded
    );
    assert_eq!(methods(&both), ["ProcessOAM"]);
    let outcome = services.run(through(&old, AdapterProtocol::Provision)).await;
    assert_eq!(outcome.outcomes()["routes"], Outcome::Failed);
    let (_, message) = failure(&outcome, "routes");
    assert!(
        message.contains("does not support provisioning: it does not implement Provision"),
        "{message}"
    );
    assert_eq!(methods(&old), ["Provision"]);
    again_and_down(&services, &through(&both, AdapterProtocol::Auto)).await;
}

/// Two runs at once never cause two calls at once, and the requests contain what adapters can
/// process.
#[tokio::test]
async fn calls_to_one_address_never_overlap() {
    let services = Services::scripted().await;
    let adapter = super::adapter(&["--crash-on-two", "--slow=50ms"]).await;
    let design = |run: &str| {
        let names = (0..5).map(|number| format!("{run}-{number}"));
        names.fold(Design::new(), |design, name| {
            design.mesh(&name, CONFIG_MAP, &[], &config_map(SHOP))
        })
    };
    let one = design("one");
    let two = design("two");
    let requests = [deploy(&one, of(&adapter)), deploy(&two, of(&adapter))];
    let (one, two) =
        tokio::join!(services.run(requests[0].clone()), services.run(requests[1].clone()));
    for outcome in [one, two] {
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    }
    let calls = adapter.calls();
    assert_eq!(calls.len(), 10);
    for call in calls {
        assert_eq!(
            (call.running, call.kubeconfigs, call.username.as_str()),
            (1, 2, "switchyard"),
            "{call:#?}"
        );
        assert_eq!(call.compression, "");
        // Slightly less than the ten minutes that a mesh may take.
        assert!(call.deadline.is_some_and(|left| (500_000..600_000).contains(&left)), "{call:#?}");
        assert!(
            call.servers.iter().all(|servers| servers.len() == 1),
            "one cluster a kubeconfig, nothing else"
        );
    }
    let connections = adapter.entries().iter().filter(|entry| entry.event == "connection").count();
    assert_eq!(connections, 1, "one channel an address");
    tokio::join!(again_and_down(&services, &requests[0]), again_and_down(&services, &requests[1]));
}

/// After a call without a response in time, the adapter is given some rest. The next call is made
/// anyway, and its result mentions the earlier one.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn call_after_one_that_timed_out_comes_later_and_says_so() {
    let services = Services::scripted().await;
    let adapter = super::adapter(&["--slow=8s"]).await;
    let requests = ["first", "second", "third"].map(|name| {
        deploy(&Design::new().mesh(name, CONFIG_MAP, &[], &config_map(SHOP)), of(&adapter))
    });
    let [first, second, third] = requests.clone();
    let first = services.run(with_step_timeout(first, 7)).await;
    assert_eq!(first.outcomes()["first"], Outcome::Indeterminate, "{:#?}", first.summary);

    // The step's time is enough for three calls, and the address rests for a third of it.
    let second = services.run(with_step_timeout(second, 45)).await;
    assert_eq!(second.outcomes()["second"], Outcome::Succeeded, "{:#?}", second.summary);
    let warnings = &super::by_adapter(&second, "second").warnings;
    let text = format!("the previous call to the adapter at {} timed out", adapter.address());
    assert!(warnings.iter().any(|warning| warning.contains(&text)), "{warnings:?}");
    assert_eq!(adapter.calls()[1].running, 1, "the first has come to its end");

    let third = services.run(third).await;
    assert!(super::by_adapter(&third, "third").warnings.is_empty(), "{:#?}", third.results);
    for request in &requests {
        again_and_down(&services, request).await;
    }
}

#[tokio::test]
async fn request_that_is_too_large_fails_and_is_not_sent() {
    let services = Services::scripted().await;
    let adapter = super::adapter(&[]).await;
    let large = "x".repeat(4 * 1024 * 1024);
    let design = Design::new().mesh(
        "large",
        CONFIG_MAP,
        &[],
        &format!("{{metadata: {{namespace: {SHOP}}}, data: {{text: {large}}}}}"),
    );
    let outcome = services.run(deploy(&design, of(&adapter))).await;
    assert_eq!(outcome.outcomes()["large"], Outcome::Failed);
    let (reason, message) = failure(&outcome, "large");
    assert_eq!(reason, "TOO_LARGE", "{message}");
    assert!(message.contains(&adapter.address().to_string()), "{message}");
    assert_eq!(methods(&adapter), Vec::<String>::new());
}

/// A call to an overloaded adapter is retried, and the direct path does not wait for it.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn adapter_without_room_is_asked_again() {
    let services = Services::scripted().await;
    let adapter = super::adapter(&["--busy=1", "--slow=10s"]).await;
    let channel =
        tonic::transport::Endpoint::from_shared(format!("http://{}", adapter.address())).unwrap();
    let mut other = MeshServiceClient::new(channel.connect().await.unwrap());
    let occupied = tokio::spawn(async move { other.provision(ProvisionRequest::default()).await });
    adapter.wait_for(LIMIT, |entry| entry.event == "call").await.unwrap();
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP)).config_map(
        "direct",
        SHOP,
        &[],
    );
    let request = deploy(&design, of(&adapter));
    let outcome = services.run(request.clone()).await;
    occupied.await.unwrap().unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    assert_eq!(outcome.results[0].component.as_ref().unwrap().name, "direct");
    let refused =
        adapter.entries().iter().filter(|entry| entry.code == "ResourceExhausted").count();
    assert!(refused >= 1);
    again_and_down(&services, &request).await;
}

/// Credentials that an adapter quotes are not passed on.
#[tokio::test]
async fn credentials_that_an_adapter_quotes_are_in_no_result_span_or_log_line() {
    let services = Services::logging_everything().await;
    let namespace = namespace_on_both("quoted").await;
    let adapter = super::adapter(&["--quote-kubeconfig"]).await;
    let value = "canary-value-8d7f1";
    let design = Design::new().mesh(
        "routes",
        ("v1", "Secret"),
        &[],
        &format!("{{metadata: {{namespace: {namespace}}}, stringData: {{a: {value}}}}}"),
    );
    // Enough rights for the check before the adapter is called.
    services
        .sandbox()
        .west()
        .grant_in(&namespace, "operator", &["get"], "", &["secrets"])
        .await
        .unwrap();
    let west = services.sandbox().west().kubeconfig_with_token(Sandbox::OPERATOR_TOKEN).to_string();
    let east = services.sandbox().east().kubeconfig_admin().to_string();
    let key = east
        .lines()
        .find_map(|line| line.trim().strip_prefix("client-key-data:"))
        .unwrap()
        .trim()
        .trim_matches('"')
        .to_owned();
    let access = vec![client::kubeconfig("east", east), client::kubeconfig("west", west)];
    let parent = TraceParent::random();
    let client = services.client().await.traced(parent.clone());
    let request = deploy(&design, of(&adapter));
    let outcome = client.run(request.clone(), access).await.unwrap();
    assert_eq!(outcome.outcomes()["routes"], Outcome::Failed);
    assert!(failure(&outcome, "routes").1.contains("cannot use"), "{:#?}", outcome.summary);
    let complete = |trace: &Trace| trace.named("run").count() == 1;
    services.sandbox().collector().wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let spans = services.sandbox().collector().trace_text(parent.trace_id()).await.unwrap();
    let events = format!("{:?}", outcome.events);
    let log = services.executor.log();
    for (where_to, text) in
        [("result", &events), ("trace", &spans), ("log", &log), ("call log", &adapter.call_log())]
    {
        for secret in [Sandbox::OPERATOR_TOKEN, &key[..40]] {
            assert!(!text.contains(secret), "{secret} is in the {where_to}");
        }
        // The adapter's own log has the component as it was sent.
        assert!(where_to == "call log" || !text.contains(value), "{value} is in the {where_to}");
    }
    up_and_down(&request).await;
}

/// `--adapter-ca`, `--adapter-cert`, `--adapter-key`: mutual TLS.
#[tokio::test]
async fn adapter_is_spoken_to_over_mutual_tls_when_the_executor_is_told_so() {
    let services = Services::scripted().await;
    let files = Folder::new("adapter-tls").unwrap();
    let authority = Authority::new("adapters").unwrap();
    let server = authority.server(&["127.0.0.1"]).unwrap();
    let own = authority.client("executor", &[]).unwrap();
    let write = |name: &str, text: &str| files.write(name, text).unwrap().display().to_string();
    let ca = write("ca", authority.certificate());
    let cert = write("cert", &server.certificate);
    let key = write("key", &server.key);
    let adapter = super::adapter(&[
        &format!("--tls-cert={cert}"),
        &format!("--tls-key={key}"),
        &format!("--tls-client-ca={ca}"),
    ])
    .await;
    let executor =
        services.another_executor().arg("--adapter-allow=127.0.0.1:*").arg("--adapter-ca").arg(ca);
    let anonymous = executor.clone().start().await.unwrap();
    let executor = executor.arg("--adapter-cert").arg(write("own-cert", &own.certificate));
    let executor =
        executor.arg("--adapter-key").arg(write("own-key", &own.key)).start().await.unwrap();
    let design = Design::new().mesh("routes", CONFIG_MAP, &[], &config_map(SHOP));
    let request = deploy(&design, of(&adapter));
    for refused in [&anonymous, &services.executor] {
        let client = services.client_of(refused).await;
        let outcome = client.run(request.clone(), vec![]).await.unwrap();
        assert_ne!(outcome.outcomes()["routes"], Outcome::Succeeded);
        assert!(
            failure(&outcome, "routes").1.contains(&adapter.address().to_string()),
            "{:#?}",
            outcome.summary
        );
    }
    assert_eq!(methods(&adapter), Vec::<String>::new());
    let client = services.client_of(&executor).await;
    let outcome = client.run(request.clone(), vec![]).await.unwrap();
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    again_and_down(&services, &request).await;
}
