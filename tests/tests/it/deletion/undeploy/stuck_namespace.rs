//! A deletion that never ends.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::json;
use switchyard_tests::harness::{design::Design, services::Services, wait::SHORT_TIMEOUT};

use super::{deploy, undeploy};

/// A namespace whose deletion hangs fails at the timeout, with the controller's message about the
/// cause.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn namespace_that_hangs_says_what_it_waits_for() {
    let services = Services::with_controllers().await;
    let namespace = format!("hangs-{}", &uuid::Uuid::new_v4().simple().to_string()[..8]);
    let design = Design::new().component(&namespace, ("v1", "Namespace"), &[], "{}");
    services.run(deploy(&design)).await;
    let api = services.cluster().config_maps(&namespace).await;
    let stays = ConfigMap {
        metadata: kube::api::ObjectMeta {
            name: Some("stays".into()),
            finalizers: Some(vec!["example.com/protect".into()]),
            ..Default::default()
        },
        ..Default::default()
    };
    api.create(&PostParams::default(), &stays).await.unwrap();
    let mut request = undeploy(&design);
    let options = request.options.as_mut().unwrap();
    options.delete_foreign = true;
    options.step_timeout = Some(prost_types::Duration { seconds: 3 * SHORT_TIMEOUT, nanos: 0 });
    let down = services.run(request).await;
    let failure = down.target(&namespace, "main").unwrap().error.clone().unwrap();
    assert_eq!(failure.reason, "FINALIZERS_PENDING", "{failure:?}");
    assert!(failure.message.contains("example.com/protect"), "{}", failure.message);
    let clear = json!({"metadata": {"finalizers": null}});
    api.patch("stays", &PatchParams::default(), &Patch::Merge(&clear)).await.unwrap();
}
