//! A `deploy` that is repeated while its rollout is open.

use switchyard_tests::{
    fault::Proxy,
    harness::{
        manifests::config_map,
        rollouts::{RolloutFixture, fleet, kubeconfig},
    },
    sandbox::Tool,
};

const JOINS: &str = "this command joins it";
const DIFFERS: &str = "was started with other input, options, stages or clusters";

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn only_the_same_deploy_joins_and_it_ends_no_pause_of_a_person() {
    let fixture = RolloutFixture::scripted("joins").await;
    let stages = fleet(["", "approval: true", ""], "");
    // The copy gives the plan a warning, which names the file.
    let manifests = config_map("one", "1").repeat(2);
    let line = format!("{} --yes", fixture.line(&manifests, &stages));
    let started = fixture.user.run(&line).await;
    started
        .ends(6, &[])
        .notes(&["app.yaml", "/state/switchyard/runs.db* must survive. One of them is the key"]);

    let elsewhere = line.replace("app.yaml", "$PWD/app.yaml");
    let repeated =
        fixture.user.run(&format!("{elsewhere} --labels job=2 --show-diff --logs -o json")).await;
    let status = repeated.ends(6, &[]).notes(&[JOINS, "must survive"]).json().pop().unwrap();
    assert!(
        started.out.contains(status["status"]["rollout"]["rolloutId"].as_str().unwrap()),
        "{status}"
    );

    // The first cluster has the same URL as before, and the others have not.
    let moved_b = Proxy::before_scripted(fixture.proxies[1].scripted()).await.unwrap();
    let moved_c = Proxy::before_scripted(fixture.proxies[2].scripted()).await.unwrap();
    fixture.user.write("moved", &kubeconfig([&fixture.proxies[0], &moved_b, &moved_c]));
    for flags in ["--force-conflicts", "--app-version 2", "--context a,b", "--kubeconfig moved"] {
        fixture.user.run(&format!("{line} {flags}")).await.ends(3, &[]).notes(&[DIFFERS]);
    }
    fixture
        .roll_out(&config_map("one", "2"), &stages)
        .await
        .ends(3, &[])
        .notes(&[DIFFERS, "rollout abort"]);
    fixture.roll_out(&manifests, &fleet(["", "", ""], "")).await.ends(3, &[]).notes(&[DIFFERS]);

    fixture.rollout("pause --reason freeze").await.ends(0, &[]);
    fixture.roll_out(&manifests, &stages).await.ends(6, &["paused: freeze"]).notes(&[JOINS]);
    assert_eq!(fixture.contents().await, ["one=1", "", ""]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn terminal_asks_before_it_goes_on_and_a_no_leaves_the_rollout_open() {
    let fixture = RolloutFixture::scripted("joins-asks").await;
    let line = fixture.line(&config_map("one", "1"), &fleet(["soak: 10m", "", ""], ""));
    let interrupt = async |line: &str| {
        let mut running = fixture.user.start(line).await;
        running.until("a soaking").await;
        running.interrupt();
        running.end().await.ends(130, &["paused: interrupted"]);
    };
    interrupt(&format!("{line} --yes")).await;

    let mut declined = fixture.user.on_terminal(&line).await;
    declined.until("Go on with this rollout").await;
    declined.types("n\n").await;
    declined.end().await.ends(3, &["On a, b, c:", "not approved"]);
    fixture.rollout("status").await.ends(0, &["paused: interrupted"]);

    let mut accepted = fixture.user.on_terminal(&line).await;
    accepted.until("Go on with this rollout").await;
    accepted.types("y\n").await;
    accepted.until("soaking").await;
    fixture.rollout("pause").await.ends(0, &[]);
    accepted.end().await.ends(6, &[]);

    // Whoever stops `resume` has not started the rollout, and does not expect a repeated job to
    // undo that.
    interrupt("switchyard rollout resume joins-asks").await;
    fixture
        .user
        .run(&format!("{line} --yes"))
        .await
        .ends(6, &["paused: interrupted"])
        .notes(&[JOINS]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_that_generates_values_joins_unless_its_files_or_values_have_changed() {
    let fixture = RolloutFixture::scripted("joins-chart").await;
    fixture.user.install(Tool::Helm, "helm").await;
    let template =
        config_map("one", "{{ .Values.mode }}") + "  generated: {{ randAlpha 16 | quote }}\n";
    let write = |template: &str, of_fleet: &str| {
        fixture.user.chart(&[("templates/one.yaml", template), (".helmignore", "*.log")]);
        fixture.user.write("c.yaml", of_fleet);
    };
    write(&template, "size: 1");
    let stages = fleet(["", "approval: true", ""], "overrides: [{select: is=c, values: [c.yaml]}]");
    fixture.user.write("fleet.yaml", &stages);
    let deploy = async |flags: &str| {
        let line = "switchyard deploy --chart chart --name joins-chart -n joins-chart --fleet \
                    fleet.yaml --yes";
        fixture.user.run(&format!("{line} {flags}")).await
    };
    deploy("--set mode=first").await.ends(6, &[]);

    fixture.user.chart(&[("job.log", "of another job")]);
    deploy("--set mode=first").await.ends(6, &[]).notes(&[JOINS]);
    deploy("--set mode=second").await.ends(3, &[]).notes(&[DIFFERS]);
    deploy("--set mode=first --prune").await.ends(3, &[]).notes(&[DIFFERS]);
    for (template, of_fleet) in
        [(template.replace("16", "17"), "size: 1"), (template.clone(), "size: 2")]
    {
        write(&template, of_fleet);
        deploy("--set mode=first").await.ends(3, &[]).notes(&[DIFFERS]);
    }
    write(&template, "size: 1");
    fixture.proxies[2].close();
    deploy("--set mode=first").await.ends(6, &[]).notes(&[JOINS]);
    assert_eq!(fixture.contents().await, ["one=first", "", ""]);
}
