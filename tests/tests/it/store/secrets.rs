//! Secrets of plans, former states and kubeconfigs cannot be read from the database.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use switchyard_proto::v1::{OnFailure, Start, Verdict, execute_request::Part};
use switchyard_tests::{client, fault::Gate, sandbox::Postgres};

use super::fixture::{App, Store, StoreFixture, begin};

const FORMER: &str = "planted-in-the-former-state";
const PLANNED: &str = "planted-in-the-plan";
const TOKEN: &str = "planted-in-the-kubeconfig";

#[tokio::test]
async fn planted_secrets_are_not_in_the_files_of_sqlite() {
    plant(Store::Sqlite).await;
}

#[tokio::test]
async fn planted_secrets_are_not_in_a_dump_of_postgres() {
    plant(Store::Postgres).await;
}

async fn plant(store: Store) {
    let Some(fixture) = StoreFixture::real(store, 1, None).await else { return };
    let app = App::new().await;
    let version = |value: &str| {
        let data =
            json!({"apiVersion": "v1", "kind": "Secret", "data": {"key": STANDARD.encode(value)}});
        let text = json!({"apiVersion": "v1", "kind": "Secret", "stringData": {"key": value}});
        app.on(&["east"]).apply("data", &[], &app.object("data", data)).apply(
            "text",
            &[],
            &app.object("text", text),
        )
    };
    assert_eq!(fixture.run(&version(FORMER)).await.verdict(), Verdict::Succeeded);
    // Its events have the differences.
    assert_eq!(fixture.run(&version(PLANNED).dry_run()).await.verdict(), Verdict::Succeeded);

    let draft = version(PLANNED).apply("wrong", &["data", "text"], &app.wrong());
    let mut parts = fixture.parts(
        Start::default(),
        &draft.options(|options| options.set_on_failure(OnFailure::RollBack)),
    );
    parts[1] = Part::Cluster(client::kubeconfig(
        "east",
        fixture.proxies[0].kubeconfig_with_token(TOKEN).to_string(),
    ));
    let gate = Gate::shut();
    let path = fixture.hold("wrong", &gate);
    let (id, _execution) = begin(&fixture.fleet.url(), parts).await;
    fixture.proxies[0]
        .wait_for(1, |seen| seen.is_apply_of(&path) && seen.authorization.contains(TOKEN))
        .await
        .unwrap();

    // Kubeconfigs and former states are stored only while the run is in progress.
    search(&fixture, &id).await;
    gate.open();
    assert_eq!(fixture.watch(&id).await.summary.counts["rolled_back"], 2);
    search(&fixture, &id).await;
}

async fn search(fixture: &StoreFixture, run_id: &str) {
    let stored = match fixture.postgres() {
        Some(postgres) => postgres.dump(&fixture.url).await.unwrap(),
        None => {
            let files = std::fs::read_dir(fixture.folder.path()).unwrap();
            let bytes: Vec<u8> =
                files.flat_map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
            String::from_utf8_lossy(&bytes).into_owned()
        }
    };
    assert!(stored.contains(run_id), "this is the run's database");
    let log: String = fixture.fleet.members().map(|member| member.log()).collect();
    for secret in [FORMER, PLANNED, TOKEN, Postgres::PASSWORD] {
        // Twice, since the values of Secrets are in base64 already.
        for form in encodings(secret).iter().flat_map(|form| encodings(form)) {
            assert!(!stored.contains(&form), "the database has {secret} as {form}");
            assert!(!log.contains(&form), "the log has {secret} as {form}");
        }
    }
}

/// Returns a text as it is, in hex, and the middle of it in base64 at each of the three positions
/// that it can have in a longer text.
fn encodings(text: &str) -> Vec<String> {
    let shifted = (0..3).map(|skip| {
        let rest = &text.as_bytes()[skip..];
        STANDARD.encode(&rest[..rest.len() / 3 * 3])
    });
    [text.to_owned(), hex::encode(text)].into_iter().chain(shifted).collect()
}
