//! Plans for a part of a design, and components on some of the clusters.

use switchyard_proto::v1::{
    Change, Evidence, Operation, Placement, PlanRequest, Prune, RunOptions, Verdict,
};
use switchyard_tests::{
    client,
    harness::{design::Design, services::Services},
};

fn texts(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[tokio::test]
async fn part_of_a_design_leaves_the_rest_as_it_is() {
    let services = Services::shared().await;
    let namespace = services.sandbox().east().namespace_for("partial").await.unwrap();
    let design = Design::new()
        .config_map("db", &namespace, &[])
        .config_map("api", &namespace, &["db"])
        .config_map("web", &namespace, &["api"]);
    let client = services.client().await;
    let all = client::deploy(design.text(), &["east"]);
    client.run(all.clone(), vec![]).await.unwrap();

    let changed = client::deploy(design.text().replace("colour: blue", "colour: green"), &["east"]);
    let options = RunOptions { prune: Prune::Delete.into(), ..RunOptions::default() };
    let part = PlanRequest { only: texts(&["api"]), options: Some(options), ..changed.clone() };
    let outcome = client.run(part, vec![]).await.unwrap();
    assert_eq!(
        (outcome.verdict(), outcome.results.len(), outcome.summary.left_overs),
        (Verdict::Succeeded, 1, 0)
    );
    assert_eq!(outcome.target("api", "east").unwrap().change(), Change::Configured);

    // Neither the part nor the whole changes what the other has written.
    let outcome = client.run(changed, vec![]).await.unwrap();
    assert_eq!(
        outcome.target("api", "east").unwrap().evidence(),
        Evidence::Written,
        "it runs after db, which changed"
    );
    assert_eq!(outcome.target("api", "east").unwrap().change(), Change::Unchanged);
    assert_eq!(outcome.target("db", "east").unwrap().change(), Change::Configured);

    // The record of the design's kinds outlives the undeploy of a part.
    let undeploy = PlanRequest { operation: Operation::Undeploy.into(), ..all.clone() };
    let part = PlanRequest { only: texts(&["api"]), with_dependents: true, ..undeploy.clone() };
    let outcome = client.run(part, vec![]).await.unwrap();
    let removed = ["web", "api"].map(|name| outcome.target(name, "east").unwrap().change());
    assert_eq!((removed, outcome.results.len()), ([Change::Removed; 2], 2));
    let outcome = client.run(all, vec![]).await.unwrap();
    assert_eq!(outcome.target("api", "east").unwrap().change(), Change::Created);
    client.run(undeploy, vec![]).await.unwrap();
}

#[tokio::test]
async fn component_that_moves_to_another_cluster_is_left_over_on_the_first() {
    let services = Services::shared().await;
    let namespace = services.sandbox().east().namespace_for("placed").await.unwrap();
    let here = Design::new().component(&namespace, ("v1", "Namespace"), &[], "{}").config_map(
        "map",
        &namespace,
        &[],
    );
    let client = services.client().await;
    let placed = |cluster: &str| {
        let placements =
            vec![Placement { components: texts(&["map"]), clusters: texts(&[cluster]) }];
        let options = RunOptions { prune: Prune::Delete.into(), ..RunOptions::default() };
        PlanRequest {
            placements,
            options: Some(options),
            ..client::deploy(here.text(), &["east", "west"])
        }
    };
    let first = client.run(placed("east"), vec![]).await.unwrap();
    assert_eq!(first.verdict(), Verdict::Succeeded, "{:#?}", first.summary);
    assert!(first.target("map", "west").is_none());
    let second = client.run(placed("west"), vec![]).await.unwrap();
    assert_eq!(second.target("map", "west").unwrap().change(), Change::Created);
    assert_eq!((second.verdict(), second.summary.left_overs), (Verdict::Succeeded, 1));
}
