//! The registry files that a release has written route as they did, and a planner goes on with
//! them.

use serde_json::json;
use switchyard_tests::{
    harness::{
        recordings::{self, replay},
        repository::root,
    },
    programs::Program,
    registration::{listed, register, server},
};

use super::since;

#[tokio::test]
async fn registrations_and_imports_route_as_they_did_and_take_further_kinds() {
    for release in since("a56267d") {
        let user = recordings::user("registry", &[]).await;
        let fixture = root().join(format!("tests/releases/{release}/registry"));
        user.run(&format!("cp -R '{}' registry", fixture.display())).await.ends(0, &[]);
        replay(&user, &format!("tests/releases/{release}/registry.jsonl"), &["planId"]).await;

        let planner =
            Program::Planner.prepare().arg("--registry").arg(user.folder.path().join("registry"));
        let planner =
            planner.arg("--register-listen=127.0.0.1:0").arg("--register-allow=127.0.0.1:*");
        let planner = planner.start_serving().await.unwrap();
        let model = json!({"name": "mesh", "version": "1.0.0"});
        let entity = json!({"kind": "Further", "apiVersion": "mesh.example/v1", "model": model});
        register(&server(&planner).unwrap(), ([127, 0, 0, 1], 2).into(), &entity).await.unwrap();
        let has_further = |entries: &[switchyard_proto::v1::ListModelsResponse]| {
            format!("{entries:?}").contains("Further")
        };
        let entries = listed(&planner, "mesh", has_further).await.unwrap();
        assert_eq!(
            entries.iter().map(|entry| entry.kinds.len()).collect::<Vec<_>>(),
            [2, 2],
            "{release}: {entries:?}"
        );
    }
}
