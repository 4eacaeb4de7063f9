//! Environments with stages.

use switchyard_tests::harness::manifests::config_map;

use super::{INVALID, ProjectFixture};

const BOTH: [&str; 2] =
    ["name: ID-a, manifests: a.yaml", "name: ID-b, chart: chart, needs: [ID-a]"];

fn write(fixture: &ProjectFixture, mode: &str, of_chart: &str) {
    fixture.write("a.yaml", &config_map("a", mode));
    fixture.user.chart(&[("templates/b.yaml", &(config_map("b", mode) + of_chart))]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn each_changed_deployment_is_a_rollout_and_the_same_command_goes_on() {
    let mut fixture = ProjectFixture::scripted("project-stages", &["east", "west"]).await;
    fixture.environment +=
        ", stages: [{name: first, select: region=east}, {name: rest, approval: true}]";
    fixture.project(&BOTH, "");
    write(&fixture, "1", "");
    let modes = async || [fixture.modes(0, "a b").await, fixture.modes(1, "a b").await];
    fixture.run("deploy --dry-run").await.ends(0, &["2 to install"]).notes(&["approval"]);

    for _ in 0..2 {
        fixture
            .run("deploy -y")
            .await
            .ends(6, &["switchyard rollout approve", "1 waiting, 1 withheld"]);
        assert_eq!(modes().await, ["1 -", "- -"]);
    }
    fixture.run("rollout approve ID-a -y").await.ends(0, &[]);
    fixture.run("deploy -y --report all.html").await.ends(6, &["1 unchanged, 1 waiting"]);
    assert_eq!(modes().await, ["1 1", "1 -"]);
    let mut running = fixture.on_terminal("deploy").await;
    running.until("Deploy project-stages to prod").await;
    running.types("y\n").await;
    running.until("Approve stage rest").await;
    running.types("y\n").await;
    running.end().await.ends(0, &[]);

    fixture.run("deploy -y").await.ends(0, &["2 unchanged"]);
    assert_eq!(modes().await, ["1 1", "1 1"]);
    assert_eq!(fixture.run("rollout list -o json").await.json().len(), 2);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn atomic_takes_a_rollout_back_and_a_dependent_spares_the_cluster_where_its_need_has_failed()
{
    let mut fixture = ProjectFixture::with_two_clusters("project-budget").await;
    fixture.environment += ", stages: [{name: all, maxFailures: 1}], onFailure: rollBackAll";
    fixture.project(&BOTH, "");
    write(&fixture, "1", "");
    fixture.run("deploy -y").await.ends(0, &["2 installed"]);
    let modes = async || [fixture.modes(0, "a b").await, fixture.modes(1, "a b").await];

    write(&fixture, "2", INVALID);
    fixture.run("deploy -y --atomic").await.ends(4, &["1 rolled back"]);
    assert_eq!(modes().await, ["1 1", "1 1"]);

    write(&fixture, "3", "");
    fixture
        .given(
            r#"kubectl --context west -n ID patch configmap a -p '{"data": {"mode": "hotfix"}}'"#,
        )
        .await;
    fixture
        .run("deploy -y")
        .await
        .ends(7, &["it needs ID-a, which has not passed there", "2 passed with failures"]);
    assert_eq!(modes().await, ["3 3", "hotfix 1"]);
}
