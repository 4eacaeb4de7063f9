//! What the start of Istio's adapter costs a planner: plans beside 2,700 registrations in a row,
//! and reloads of the registry.

use std::time::{Duration, Instant};

use serde_json::json;
use switchyard_tests::{
    client::{self, Client},
    programs::Program,
    registration,
    sandbox::{Folder, closed_address},
};

use super::{store::median, table::Table};

const VERSIONS: usize = 150;
const KINDS: usize = 18;
/// Size of each component's schema, in bytes.
const SCHEMA: usize = 16_000;

pub(super) async fn measure() -> anyhow::Result<String> {
    let folder = Folder::new("compare")?;
    let planner = Program::Planner
        .prepare()
        .arg("--register-listen=127.0.0.1:0")
        .arg("--register-allow=127.0.0.1:*");
    let planner = planner
        .arg("--default-registrant=kubernetes")
        .arg("--register-folder")
        .arg(folder.path())
        .start_serving()
        .await?;
    let client = Client::connect(&planner.url(), &planner.url()).await?;
    let server = registration::server(&planner)?;
    let address = closed_address();
    let mut table = Table::new(&[
        "registrations",
        "seconds",
        "reloads",
        "plans",
        "median plan, ms",
        "slowest plan, ms",
    ]);
    let reloads = || planner.log().matches("registry loaded").count();
    for (name, count) in [
        ("none", 0),
        ("2,700 new", VERSIONS * KINDS),
        ("the same again", VERSIONS * KINDS),
        ("none", 0),
    ] {
        let start = Instant::now();
        let before = reloads();
        let server = server.clone();
        let mut times = Vec::new();
        let adapter = tokio::spawn(async move {
            for number in 0..count {
                let model = json!({"name": "istio", "version": format!("1.{}.0", number / KINDS)});
                let entity = json!({
                    "kind": format!("Kind{}", number % KINDS),
                    "apiVersion": "istio.io/v1",
                    "model": model,
                    "schema": "x".repeat(SCHEMA),
                });
                registration::register(&server, address, &entity).await?;
            }
            let took = start.elapsed();
            // The last reload comes after the last registration.
            tokio::time::sleep(Duration::from_secs(3)).await;
            anyhow::Ok(took)
        });
        while !adapter.is_finished() {
            let sent = Instant::now();
            client
                .plan(client::deploy(include_str!("../../examples/shop.yaml"), &["east"]))
                .await?;
            times.push(sent.elapsed().as_secs_f64() * 1e3);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let counts = [
            name.to_owned(),
            format!("{:.1}", adapter.await??.as_secs_f64()),
            (reloads() - before).to_string(),
            times.len().to_string(),
        ];
        let slowest = times.iter().copied().fold(0.0, f64::max);
        table.row(
            counts.into_iter().chain([median(times)?, slowest].map(|time| format!("{time:.1}"))),
        );
    }
    Ok(table.markdown())
}
