//! The credential and the jobs of `docs/guides/ci.md`, with the rights that the manual grants.
//! `rollouts::ci` has those for rollouts, and `tests/dist` the steps of the GitHub Action.

use serde_json::Value;
use switchyard_tests::{
    harness::{
        clusters::cluster_with_controllers,
        manifests::{NEVER_READY, config_map},
        repository::{examples, read, root},
        user::User,
    },
    programs,
    sandbox::Tool,
};

use super::records;

const PAGE: &str = "docs/guides/ci.md";

/// Returns the GitHub workflow and the GitLab pipeline.
fn workflows() -> [Value; 2] {
    let blocks: [String; 2] = examples(PAGE, "yaml").try_into().unwrap();
    blocks.map(|block| serde_saphyr::from_str(&block).unwrap())
}

/// Returns the script of each step of a job.
fn steps_for_github(job: &str) -> Vec<String> {
    let script_of = |step: &Value| match step["with"]["diff"].as_str() {
        // What the action does with its input, which the workflow has between single quotes.
        Some(input) => format!(
            "switchyard diff {} -o markdown || [ $? = 1 ]\n",
            input.split('\'').nth(1).unwrap()
        ),
        None => format!("{}\n", step["run"].as_str().unwrap_or_default()),
    };
    let [github, _] = workflows();
    github["jobs"][job]["steps"].as_array().unwrap().iter().map(script_of).collect()
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn jobs_for_github_work_without_a_warning_on_fresh_runners() {
    let [github, _] = workflows();
    let start =
        format!("export SECRET=\"$(cat secret)\" KUBECONFIG={}\n", github["env"]["KUBECONFIG"]);
    let script = |job: &str| start.clone() + &steps_for_github(job).concat();
    run_jobs("github", ["review", "deploy", "drift"].map(script)).await;
}

/// GitHub signals only the shell of the step: SIGINT, SIGTERM after 7.5 s, and a kill after 2.5 s
/// more. So the first signal alone must roll back.
#[tokio::test]
async fn cancelled_job_for_github_is_rolled_back() {
    let (user, cluster) = User::with_scripted_cluster().await;
    std::fs::create_dir(user.folder.path().join("manifests")).unwrap();
    user.write("manifests/all.yaml", &config_map("one", "good"));
    user.run("switchyard deploy web -f manifests/ --yes").await.ends(0, &[]);
    user.write("manifests/all.yaml", &(config_map("one", "bad") + NEVER_READY));
    let steps = steps_for_github("deploy");
    user.write("step.sh", steps.iter().find(|step| step.contains("switchyard deploy")).unwrap());

    let mut step = user.start("env GITHUB_SHA=abc bash -e step.sh").await;
    step.until("Deployment shop/web on ").await;
    assert_eq!(cluster.api().mode("shop").await, "bad");
    step.interrupt();

    step.end().await.ends(130, &["rolled back"]);
    assert_eq!(cluster.api().mode("shop").await, "good");
}

#[tokio::test]
async fn reviews_pass_without_the_protected_credential() {
    let [_, gitlab] = workflows();
    let for_gitlab: Vec<String> =
        serde_json::from_value(gitlab["review"]["script"].clone()).unwrap();
    // Without the secret, the action gets no arguments for a diff.
    let mut for_github = steps_for_github("review");
    for_github.retain(|step| !step.starts_with("switchyard diff"));
    for_github.insert(0, "export SECRET= KUBECONFIG=ci.kubeconfig".into());

    for lines in [for_github, for_gitlab] {
        let runner = User::new("");
        std::fs::create_dir(runner.folder.path().join("manifests")).unwrap();
        runner.write("manifests/all.yaml", &config_map("one", "a"));

        runner.run(&format!("set -e\n{}", lines.join("\n"))).await.ends(0, &["valid"]);
    }
}

#[tokio::test]
async fn jobs_for_a_project_show_deploy_and_confirm_a_change() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("web.yaml", &config_map("one", "a"));
    let project = "name: team\nenvironments: {prod: {clusters: [{name: east}]}}\n\
                   deployments: [{name: web, namespace: shop, manifests: [web.yaml]}]\n";
    user.write("switchyard.yaml", project);
    let jobs = &examples(PAGE, "sh")[1];
    let jobs: [&str; 3] = Vec::from_iter(jobs.trim().lines()).try_into().unwrap();

    for (job, wanted) in jobs.into_iter().zip(["1 to create", "1 created", "1 unchanged"]) {
        user.run(job).await.ends(0, &[wanted]);
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn jobs_for_gitlab_work_without_a_warning_on_fresh_runners() {
    let [_, gitlab] = workflows();
    let script = |job: &str| {
        let lines: Vec<String> = serde_json::from_value(gitlab[job]["script"].clone()).unwrap();
        format!("export KUBECONFIG=secret\n{}", lines.join("\n"))
    };
    run_jobs("gitlab", ["review", "deploy", "drift"].map(script)).await;
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn action_posts_the_diff_of_the_real_command() {
    let (user, cluster) = User::with_scripted_cluster().await;
    cluster.refuse_service("of-action");

    let mut python = tokio::process::Command::new("python3");
    python.arg("-B").arg(root().join("tests/dist/real_command.py"));
    python.env("SWITCHYARD_TEST_COMMAND", programs::command().await.unwrap());
    let output =
        python.env("KUBECONFIG", user.folder.path().join(".kube/config")).output().await.unwrap();
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && report.contains("Ran 1 test"), "{report}");
}

/// Each job finds the kubeconfig in the file `secret`.
async fn run_jobs(system: &str, [review, merge, drift]: [String; 3]) {
    let cluster = cluster_with_controllers().await;
    let ns = format!("ci-{system}");
    let admin = User::new(&cluster.kubeconfig_admin().to_string());
    admin.install(Tool::Kubectl, "kubectl").await;
    admin.write(
        "rights.yaml",
        &examples("docs/reference/rights.md", "yaml").concat().replace("shop", &ns),
    );
    admin
        .run(&format!("set -e{}", examples(PAGE, "sh")[0].replace("shop", &ns)))
        .await
        .ends(0, &[]);
    let kubeconfig = std::fs::read_to_string(admin.folder.path().join("ci.kubeconfig")).unwrap();
    let job = async |script: &str, version: &str, manifests: &str| {
        let runner = User::new("");
        runner.write("secret", &kubeconfig);
        std::fs::create_dir(runner.folder.path().join("manifests")).unwrap();
        runner.write("manifests/all.yaml", manifests);
        let script = script.replace(" web ", &format!(" {ns} ")).replace("shop", &ns);
        let finished = runner
            .run(&format!("set -e; GITHUB_SHA={version}; CI_COMMIT_SHA={version}\n{script}"))
            .await;
        assert!(
            !format!("{finished:?}").to_lowercase().replace(" 0 warnings", "").contains("warning"),
            "{finished:?}"
        );
        finished
    };
    let by_hand = async |line: &str, manifests: &str| {
        job(&format!("switchyard {line} -n shop --kubeconfig secret"), "", manifests).await
    };
    let first = read("tests/examples/web.yaml");
    let second = first.replace("nginx:1.29", "nginx:1.30") + &config_map("added", "a");

    for (version, manifests, wanted) in
        [("1.0", &first, "3 to create"), ("1.1", &second, "nginx:1.30")]
    {
        job(&review, version, manifests).await.ends(0, &[wanted]);
        job(&merge, version, manifests).await.ends(0, &["succeeded"]);
        let facts = format!("version {version}, revision ");
        by_hand("status web", "")
            .await
            .ends(0, &[&facts, &format!("by system:serviceaccount:{ns}:ci"), "\nhealthy: "]);
    }
    job(&drift, "", "").await.ends(0, &[" unchanged"]);
    by_hand("history web", "").await.ends(0, &["1.0 deployed"]);
    by_hand("rollback web --prune --yes", "").await.ends(0, &["1 deleted"]);
    by_hand("diff web -f manifests/ --prune", &first).await.ends(0, &["3 unchanged"]);
    by_hand("undeploy web --yes", "").await.ends(0, &["3 deleted"]);
    assert_eq!(records(cluster, &ns).await, [""; 0]);
}
