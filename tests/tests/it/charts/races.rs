//! An earlier job deploys while a later job renders its chart.

use switchyard_tests::{
    harness::{manifests::config_map, team::Team},
    sandbox::Tool,
};

/// A post-renderer that creates one file and waits for another.
const PAUSE: &str = "cat\ntouch $CREATES\nuntil [ -e $AWAITS ]; do sleep 0.05; done";

async fn team_with_chart(name: &str, mode: &str) -> Team {
    let team = Team::scripted(name).await.with_helm(Tool::Helm).await;
    team.user.chart(&[("templates/one.yaml", &config_map("one", mode))]);
    team.user.script("pause", PAUSE);
    team
}

/// Returns a line in which the whole run of `earlier` happens while `later` renders.
fn race(earlier: &str, later: &str) -> String {
    format!(
        "(export XDG_STATE_HOME=$PWD/other CREATES=started AWAITS=rendered; {earlier} > log 2>&1; \
         touch started ended) &
         until [ -e started ]; do sleep 0.05; done
         CREATES=rendered AWAITS=ended {later}"
    )
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn command_does_not_overwrite_the_new_values_with_those_it_has_kept() {
    let team = team_with_chart("chart-race", "{{ .Values.mode }}").await;
    team.run("deploy -y --chart chart --set mode=old").await.ends(0, &[]);
    let deploy = format!("switchyard deploy -y --chart chart --name {}", team.id);
    let paused = format!("{deploy} --post-renderer ./pause");

    let later = team.user.run(&race(&format!("{paused} --set mode=new"), &paused)).await;

    later.ends(3, &[]).notes(&["while the chart was rendered"]);
    assert_eq!(team.mode("one").await.unwrap(), "new");
    team.user.run(&deploy).await.ends(0, &["1 unchanged"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn project_renders_the_chart_again() {
    let team = team_with_chart("project-race", "{{ .Release.IsInstall }}").await;
    let project = format!(
        "name: shop\nenvironments: {{prod: {{clusters: [{{name: east}}]}}}}\n\
         deployments: [{{name: web, chart: chart, namespace: {}, postRenderer: ./pause}}]\n",
        team.id
    );
    team.user.write("switchyard.yaml", &project);

    team.user.run(&race("switchyard deploy -y", "switchyard deploy -y")).await.ends(0, &[]);

    assert_eq!(team.mode("one").await.unwrap(), "false");
}
