//! No output of the engine contains a secret value, whatever the API server quotes.

mod credentials;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use switchyard_proto::v1::Outcome;
use switchyard_tests::{
    client::{self, TraceParent},
    harness::{design::Design, services::Services, wait::LIMIT},
};

/// Values that must not appear anywhere; each one is in another place of the design.
const CANARIES: [&str; 6] = [
    "canary-stringdata-0d7f1",
    "canary-data-1d7f1",
    "canary-environment-2d7f1",
    "canary-token-3d7f1",
    "canary-registrant-4d7f1",
    "canary-url-5d7f1",
];

#[tokio::test]
async fn canary_values_are_in_no_result_span_log_line_or_status() {
    let services = Services::logging_everything().await;
    let [string_data, data, environment, token, registrant, url] = CANARIES;
    let encoded = BASE64_STANDARD.encode(data);
    let design = Design::new()
        // The API server refuses each of these and quotes the value.
        .component(
            "string-data",
            ("v1", "Secret"),
            &[],
            &format!(
                "{{type: {string_data}/{string_data}!, stringData: {{'bad key!': {string_data}}}}}"
            ),
        )
        .component(
            "typed",
            ("v1", "Secret"),
            &[],
            &format!("{{data: {{key: {{nested: {encoded}}}}}}}"),
        )
        .component(
            "plain",
            ("v1", "Secret"),
            &[],
            &format!("{{immutable: {encoded}, data: {{key: {encoded}}}}}"),
        )
        .component(
            "environment",
            ("v1", "Pod"),
            &[],
            &format!(
                "{{spec: {{containers: [{{name: c, image: i, env: [{{name: PASSWORD, value: {{is: \
                 {environment}}}}}, {{name: API_TOKEN, value: {token}, valueFrom: \
                 {token}}}]}}]}}}}"
            ),
        )
        .component(
            "token",
            ("v1", "ConfigMap"),
            &[],
            &format!("{{data: {{'api-token': {token}, 'bad key!': 'https://user:{url}@host/'}}}}"),
        )
        .config_map("fine", "default", &["token"]);
    let with_registrant = design.text().replacen(
        "modelReference: {name: kubernetes}",
        &format!(
            "model: {{name: kubernetes, registrant: {{kind: kubernetes, metadata: \
             {{clientKeyData: {registrant}, port: null}}}}}}"
        ),
        1,
    );
    let parent = TraceParent::random();
    let client = services.client().await.traced(parent.clone());
    let request = client::deploy(with_registrant, &["east", "west"]);
    let plan = client.plan(request.clone()).await.unwrap();
    assert!(
        !format!("{:?} {:?}", plan.header, plan.steps).contains(registrant),
        "dropped on reading"
    );
    let outcome = client.run(request, vec![]).await.unwrap();
    let failed = outcome.outcomes().values().filter(|outcome| **outcome == Outcome::Failed).count();
    assert_eq!(failed, 5, "{:#?}", outcome.summary);

    let refused = Design::new().config_map("x", "default", &["missing"]).text();
    let broken = format!("{refused}  {token}: [{string_data}\n");
    let status = client.plan(client::deploy(broken, &["east"])).await.unwrap_err();
    let kubeconfig =
        format!("users: [{{name: u, user: {{token: {token}, exec: {{command: {token}}}}}}}]");
    let access = vec![client::kubeconfig("east", kubeconfig)];
    let exec = client
        .run(
            client::deploy(Design::new().config_map("x", "default", &[]).text(), &["east"]),
            access,
        )
        .await
        .unwrap_err();

    let complete = |trace: &switchyard_tests::sandbox::Trace| {
        trace.spans.iter().filter(|span| span.name.starts_with("PATCH secrets ")).count() >= 6
    };
    services.sandbox().collector().wait_for(parent.trace_id(), LIMIT, complete).await.unwrap();
    let spans = services.sandbox().collector().trace_text(parent.trace_id()).await.unwrap();
    // Only our own output: the API server's spans cannot be masked by us, and have no bodies.
    let said = [
        ("events", format!("{:?}", outcome.events)),
        ("spans", spans),
        ("planner log", services.planner.log()),
        ("executor log", services.executor.log()),
        (
            "status of a broken design",
            format!("{status:?} {:?}", String::from_utf8_lossy(status.details())),
        ),
        (
            "status of a refused kubeconfig",
            format!("{exec:?} {:?}", String::from_utf8_lossy(exec.details())),
        ),
    ];
    for (place, text) in &said {
        for value in CANARIES {
            for spelling in [value.to_owned(), BASE64_STANDARD.encode(value)] {
                if let Some(at) = text.find(&spelling) {
                    let from = text[..at].char_indices().rev().nth(300).map_or(0, |(at, _)| at);
                    panic!("{value} stands in {place}: ...{}", &text[from..at + spelling.len()]);
                }
            }
        }
    }
}
