//! Two designs that share a namespace, from the designs as users write them.

use switchyard_proto::v1::{Change, Evidence, Operation, PlanRequest, RunOptions, Verdict};
use switchyard_tests::{
    client,
    harness::{design::Design, services::Services, wait::LIMIT},
};

#[tokio::test]
async fn designs_that_share_a_namespace_keep_what_is_theirs() {
    let services = Services::with_controllers().await;
    let namespace = format!("two-designs-{}", uuid::Uuid::new_v4().simple());
    let design = || Design::new().component(&namespace, ("v1", "Namespace"), &[], "{}");
    let first = design().config_map("settings", &namespace, &[]);
    let second =
        design().config_map("settings", &namespace, &[]).config_map("own", &namespace, &[]);
    let deploy_first = client::deploy(first.text(), &["main"]);
    let deploy_second =
        client::deploy(second.text().replace("colour: blue", "colour: green"), &["main"]);

    let outcome = services.run(deploy_first.clone()).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);

    // The second design shares the namespace, is refused the ConfigMap, and gets what is its own.
    let outcome = services.run(deploy_second.clone()).await;
    assert_eq!(outcome.verdict(), Verdict::Partial, "{:#?}", outcome.summary);
    assert_eq!(outcome.target(&namespace, "main").unwrap().shared_with, first.id());
    let refused = outcome.target("settings", "main").unwrap().error.clone().unwrap();
    assert_eq!(refused.reason, "OWNED_BY_DESIGN");
    assert!(refused.message.contains(&first.id()), "{}", refused.message);
    assert_eq!(outcome.target("own", "main").unwrap().change(), Change::Created);

    // Nothing of the first one has changed, and nothing does when the second one goes.
    let is_whole = async || {
        let outcome = services.run(deploy_first.clone()).await;
        for name in [&*namespace, "settings"] {
            let target = outcome.target(name, "main").unwrap();
            assert_eq!(
                (target.change(), target.evidence()),
                (Change::Unchanged, Evidence::Listed),
                "{target:#?}"
            );
        }
    };
    is_whole().await;
    let outcome =
        services.run(PlanRequest { operation: Operation::Undeploy.into(), ..deploy_second }).await;
    assert_eq!(outcome.target("own", "main").unwrap().change(), Change::Removed);
    is_whole().await;

    let options = Some(RunOptions { step_timeout: LIMIT.try_into().ok(), ..RunOptions::default() });
    let undeploy = PlanRequest { operation: Operation::Undeploy.into(), options, ..deploy_first };
    let outcome = services.run(undeploy).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
}
