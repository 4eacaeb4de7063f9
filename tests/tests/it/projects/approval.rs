//! One question for a project, and another if what was approved has changed.

use switchyard_tests::harness::manifests::config_map;

use super::{ProjectFixture, crd, issuer};

const ASKS: &str = "[y/N]";

#[tokio::test]
async fn one_question_covers_the_install_and_one_the_undeploy() {
    let fixture = ProjectFixture::new("project-ask").await;
    fixture.write("a.yaml", &(config_map("a", "1") + crd()));
    fixture.write("b.yaml", &issuer("{}"));
    fixture.project(
        &["name: ID-a, manifests: a.yaml", "name: ID-b, manifests: b.yaml, needs: [ID-a]"],
        "",
    );
    fixture.run("deploy").await.ends(2, &[]).notes(&["--yes"]);

    for (line, answer, code, modes) in
        [("deploy", "n\n", 3, "-"), ("deploy", "y\n", 0, "1"), ("undeploy", "y\n", 0, "-")]
    {
        let mut running = fixture.on_terminal(line).await;
        assert!(running.until(ASKS).await.contains("Issuer"));
        running.types(answer).await;
        let output = running.end().await;
        assert_eq!(
            (output.ends(code, &[]).out.matches(ASKS).count(), &*fixture.modes(0, "a").await),
            (1, modes),
            "{line}"
        );
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn chart_is_rendered_again_after_its_need_and_a_difference_is_asked_about() {
    let fixture = ProjectFixture::scripted("project-ask-again", &["east"]).await;
    let looked_up =
        "{{ required `no a` ((lookup `v1` `ConfigMap` .Release.Namespace `a`).data).mode }}";
    fixture.user.chart(&[("templates/b.yaml", &config_map("b", looked_up))]);
    fixture.write("a.yaml", &config_map("a", "1"));
    fixture
        .project(&["name: ID-a, manifests: a.yaml", "name: ID-b, chart: chart, needs: [ID-a]"], "");
    fixture.run("diff").await.ends(5, &["no a", "rendered again once its needs are deployed"]);
    fixture.run("deploy -y").await.ends(0, &["2 installed"]);

    for (mode, answer, code, modes) in [("2", "n\n", 4, "2 1"), ("3", "y\n", 0, "3 3")] {
        fixture.write("a.yaml", &config_map("a", mode));
        let mut running = fixture.on_terminal("deploy").await;
        running.until(ASKS).await;
        running.types("y\n").await;
        assert!(running.until("Go on with").await.contains(&format!("\"1\" → \"{mode}\"")));
        running.types(answer).await;
        running.end().await.ends(code, &[]);
        assert_eq!(fixture.modes(0, "a b").await, modes);
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_that_changes_while_the_question_is_open_is_not_overwritten() {
    let fixture = ProjectFixture::new("project-stale").await;
    fixture.write("a.yaml", &config_map("a", "1"));
    fixture.project(&["name: ID-a, manifests: a.yaml, forceConflicts: true"], "");
    fixture.run("deploy -y").await.ends(0, &[]);
    fixture.write("a.yaml", &config_map("a", "2"));

    let mut running = fixture.on_terminal("deploy").await;
    running.until(ASKS).await;
    fixture.given(r#"kubectl patch configmap a -p '{"data": {"mode": "hotfix"}}'"#).await;
    running.types("y\n").await;

    running.end().await.ends(3, &["1 refused"]);
    assert_eq!(fixture.modes(0, "a").await, "hotfix");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn prune_deletes_what_was_approved_and_asks_about_what_its_preview_could_not_show() {
    let fixture = ProjectFixture::scripted("project-ask-prune", &["east"]).await;
    let with_dropped = config_map("a", "1") + &config_map("dropped", "1");
    fixture.write("b.yaml", &config_map("b", "1"));
    fixture.write("c.yaml", &config_map("c", "1"));
    let looked_up = "{{ (lookup `v1` `ConfigMap` .Release.Namespace `c`).data.mode }}";
    fixture.user.chart(&[("templates/d.yaml", &config_map("d", looked_up))]);
    let all = [
        "name: ID-a, manifests: a.yaml",
        "name: ID-b, manifests: b.yaml",
        "name: ID-c, manifests: c.yaml",
        "name: ID-d, chart: chart, needs: [ID-c]",
    ];

    for (count, further_questions, code, dropped) in [
        (2, &[][..], 0, "-"),
        (
            4,
            &[("Go on with project-ask-prune-d", "y\n"), ("Go on with project-ask-prune-a", "n\n")],
            4,
            "1",
        ),
    ] {
        fixture.write("a.yaml", &with_dropped);
        fixture.project(&all[..2], "");
        fixture.run("deploy -y").await.ends(0, &[]);
        fixture.write("a.yaml", &config_map("a", "1"));
        fixture.project(&all[..count], "");

        let mut running = fixture.on_terminal("deploy --prune").await;
        for (question, answer) in [(ASKS, "y\n")].iter().chain(further_questions) {
            running.until(question).await;
            running.types(answer).await;
        }
        running.end().await.ends(code, &[]);
        assert_eq!(fixture.modes(0, "dropped").await, dropped);
    }
}
