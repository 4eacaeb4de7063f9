//! Slow charts beside others.

use switchyard_proto::v1::{Change, Outcome, execute_response::Event};
use switchyard_tests::harness::{
    clusters::namespace_on_both, control_planes::heavy, wait::eventually,
};

use super::*;

/// A run whose charts all hang leaves slots for others.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_whose_charts_hang_does_not_hold_up_another() {
    let _cores = heavy().await;
    let fixture = HelmFixture::with_helm(real_helm().await.to_str().unwrap()).await;
    let namespaces =
        [namespace_on_both("charts_hang").await, namespace_on_both("charts_beside").await];
    let east = fixture.services.sandbox().east();
    let names: Vec<_> = (0..8).map(|ix| unique(&format!("hang{ix}"))).collect();
    let mut urls = Vec::new();
    for name in &names {
        urls.push(fixture.registry.push(&Chart::new(name).endless_hook()).await.unwrap());
    }
    let models: Vec<_> =
        names.iter().zip(&urls).map(|(name, url)| (name.as_str(), url.as_str(), "")).collect();
    let design = names
        .iter()
        .fold(Design::new(), |design, name| design.needs(name, name, &namespaces[0], &[]));
    let client = fixture.client().await;
    let plan =
        client.plan(with_step_timeout(deploy(&design, &["east"], &models), 3_600)).await.unwrap();
    let mut hanging = client.execute(plan, vec![]).await.unwrap();
    let begun = hanging.next().await.unwrap().unwrap();
    assert!(matches!(begun.event, Some(Event::RunStarted(_))));
    // As many as the slots of one run on one cluster.
    eventually("four charts to hang", async || releases(east, &namespaces[0]).await.len() >= 4)
        .await;
    let name = unique("beside");
    let url = fixture.registry.push(&Chart::new(&name).config_map("settings", "a")).await.unwrap();
    let design = Design::new().needs("m", "a", &namespaces[1], &[]);
    let outcome =
        fixture.run(with_step_timeout(deploy(&design, &["east"], &[("m", &url, "")]), 120)).await;
    let beside = need(&outcome, "a", "east");
    assert_eq!(
        (beside.outcome(), beside.change()),
        (Outcome::Succeeded, Change::Created),
        "{beside:#?}"
    );
    assert_eq!(releases(east, &namespaces[0]).await.len(), 4, "the others wait for their turn");
    hanging.cancel("enough").await;
    let outcome = hanging.finish().await.unwrap();
    assert_eq!(outcome.results.len(), names.len());
}

/// The timeout of a chart starts when it gets its slot; the wait before is reported.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn time_of_a_chart_begins_with_its_turn_and_the_wait_is_reported() {
    let _cores = heavy().await;
    let fixture = HelmFixture::with_helm(real_helm().await.to_str().unwrap()).await;
    let namespace = namespace_on_both("charts_turn").await;
    let names: Vec<_> = (0..6).map(|ix| unique(&format!("turn{ix}"))).collect();
    let mut urls = Vec::new();
    for name in &names {
        urls.push(fixture.registry.push(&Chart::new(name).endless_hook()).await.unwrap());
    }
    let models: Vec<_> =
        names.iter().zip(&urls).map(|(name, url)| (name.as_str(), url.as_str(), "")).collect();
    let design =
        names.iter().fold(Design::new(), |design, name| design.needs(name, name, &namespace, &[]));
    let outcome = fixture.run(with_step_timeout(deploy(&design, &["east"], &models), 25)).await;
    let messages: Vec<_> = names.iter().map(|name| failure(&outcome, name).1).collect();
    assert!(messages.iter().all(|message| message.contains("was not installed")), "{messages:#?}");
    // On a busy machine, a chart that gets a slot at once also waits some seconds for its Lease.
    let seconds_in_line = |message: &String| -> Option<f64> {
        message.split_once("it had waited in line for ")?.1.strip_suffix('s')?.parse().ok()
    };
    let waited =
        messages.iter().filter_map(seconds_in_line).filter(|seconds| *seconds > 10.0).count();
    assert_eq!(waited, 2, "{messages:#?}");
    // All of them were started.
    assert_eq!(releases(fixture.services.sandbox().east(), &namespace).await.len(), names.len());
}
