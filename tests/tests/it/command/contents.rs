//! What a preview shows of the objects that it would create.

use switchyard_tests::harness::{clusters::east_and_west, manifests::config_map, user::User};

const WITH_SECRETS: &str = r#"
apiVersion: v1
kind: Secret
metadata: {name: login}
data: {key: Q0FOQVJZLU9GLVNFQ1JFVA==, pin: Nw==}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: registry.example/web:1
        args: ["--dsn=postgres://web:CANARY-IN-URL@db/shop", "repeats CANARY-OF-SECRET"]
        env: [{name: DB_PASSWORD, value: CANARY-IN-ENV}, {name: MODE, value: "<b>fast</b>"}]
"#;

#[tokio::test]
async fn every_preview_shows_new_objects_without_secret_values() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("app.yaml", WITH_SECRETS);

    for (verb, code) in [("diff", 1), ("deploy --dry-run", 0)] {
        for format in ["text", "markdown", "json"] {
            let line = format!("switchyard {verb} new -f app.yaml -o {format} --report r.html");
            let finished = user.run(&line).await;
            let page = user.run("cat r.html").await;

            finished.ends(code, &["<b>fast</b>"]);
            assert!(!page.out.contains("<b>fast"));
            for output in [finished.out, page.out] {
                assert_eq!(output.matches("image: registry.example/web:1").count(), 1, "{output}");
                assert!(output.contains("repeats [redacted]"), "{line}: {output}");
                for unwanted in ["CANARY", "Q0FOQVJZ", "Nw==", "design.meshery.io"] {
                    assert!(!output.contains(unwanted), "{line}: {unwanted}: {output}");
                }
            }
        }
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn first_install_lists_every_object_and_says_which_contents_are_left_out() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    let long = config_map("a-long", &"0123456789\\n".repeat(3000));
    let short: String = (0..100).map(|number| config_map(&format!("m{number}"), "a")).collect();
    user.write("app.yaml", &(long + &short));

    for format in ["text", "markdown"] {
        let finished = user.run(&format!("switchyard diff many -f app.yaml -o {format}")).await;

        finished
            .ends(1, &["101 to create", "more lines are not shown", "new objects are not shown"]);
        assert_eq!(finished.out.matches("+ create ConfigMap").count(), 101);
        assert!(finished.out.lines().count() < 700, "{}", finished.out);
    }

    let events = user.run("switchyard diff many -f app.yaml -o json").await.json();
    let mut results = events.iter().map(|event| &event["targetResult"]);
    let long = results.find(|result| result["contentLinesLeftOut"].is_number()).unwrap();
    let content = long["content"].as_str().unwrap();
    assert!((15_000..=16_384).contains(&content.len()) && content.ends_with("0123456789\n"));
    let left_out = long["contentLinesLeftOut"].as_u64().unwrap() as usize;
    assert_eq!(content.matches("0123456789").count() + left_out, 3000);
}

#[tokio::test]
async fn content_is_shown_once_for_the_clusters_that_get_it_also_in_a_rollout() {
    let (kubeconfig, _clusters) = east_and_west().await;
    let user = User::new(&kubeconfig.to_string());
    user.write("app.yaml", &(config_map("same", "everywhere") + &config_map("own", "plain")));
    let fleet = "clusters: [{name: east, labels: {at: us}}, {name: west}]\n\
                 overrides: [{select: at=us, patches: [{target: ConfigMap/own, \
                 merge: {data: {mode: patched}}}]}]\n";
    user.write("fleet.yaml", fleet);
    user.write("staged.yaml", &format!("{fleet}stages: [{{name: all, approval: true}}]\n"));

    for (command, code) in [("diff --fleet fleet.yaml", 1), ("deploy --fleet staged.yaml -y", 6)] {
        let flags = "--name fleet -f app.yaml -n contents --create-namespace";
        let finished = user.run(&format!("switchyard {command} {flags}")).await;

        finished.ends(code, &[]);
        let output = format!("{}{}", finished.out, finished.err);
        assert_eq!(output.matches("mode: everywhere").count(), 1, "{output}");
        let (_, east) = output.split_once("  on east:").expect(&output);
        let (east, west) = east.split_once("  on west:").expect(&output);
        assert!(east.contains("mode: patched") && west.contains("mode: plain"), "{output}");
    }
}

#[tokio::test]
async fn report_of_a_stored_run_has_its_graph() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("app.yaml", WITH_SECRETS);
    user.run("switchyard deploy outlined -f app.yaml -y").await.ends(0, &[]);

    let runs = user.run("switchyard runs -o json").await.json();
    let run = runs[0]["run"]["runId"].as_str().unwrap();
    let page = user.run(&format!("switchyard report {run} -o r.html && cat r.html")).await;

    page.ends(0, &["<svg"]);
    assert!(!page.out.contains("The graph is not known") && !page.out.contains("CANARY"));
}
