//! Runs that outlive their command: `runs`, `report`, `watch`, `cancel` and `rollback`.

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf};

use futures::future::join_all;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use switchyard_tests::{
    harness::{
        clusters::cluster_with_controllers,
        manifests::{NEVER_READY, config_map},
        user::User,
        wait::eventually,
    },
    programs::Program,
};

fn state_folder(user: &User) -> PathBuf {
    user.folder.path().join("state/switchyard")
}

/// Runs a line that deploys, and returns the id that its summary shows.
async fn deploy_with_id(user: &User, line: &str) -> String {
    let output = user.run(line).await;
    output
        .ends(0, &[])
        .out
        .lines()
        .find_map(|line| line.strip_prefix("run "))
        .expect("the id of the run")
        .to_owned()
}

async fn list_runs(user: &User, flags: &str) -> Vec<Value> {
    let output = user.run(&format!("switchyard runs -o json {flags}")).await;
    output.ends(0, &[]).json().into_iter().map(|mut line| line["run"].take()).collect()
}

async fn run_ids(user: &User, flags: &str) -> Vec<String> {
    list_runs(user, flags)
        .await
        .iter()
        .map(|run| run["runId"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test]
async fn runs_are_listed_and_reported_later_and_no_file_has_their_secrets() {
    let (user, cluster) = User::with_scripted_cluster().await;
    cluster.refuse_service("web");
    let secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: login}\n\
                  stringData: {pin: planted-secret}\n";
    user.write("a.yaml", &(config_map("one", "a") + secret));
    user.write(
        "bad.yaml",
        "apiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {ports: [{port: 80000}]}\n",
    );
    let deploy = "switchyard deploy -f a.yaml --name history";
    user.run(&format!("{deploy} --dry-run")).await.ends(0, &[]);
    user.run("switchyard diff -f a.yaml --name history").await.ends(1, &[]);
    user.run(&format!("{deploy} -y --store none")).await.ends(0, &["2 created"]);
    assert!(!state_folder(&user,).exists());

    let first = deploy_with_id(&user, &format!("{deploy} -y --labels team=web")).await;
    user.run("switchyard deploy -f bad.yaml --name history-bad -y").await.ends(4, &[]);
    let third = deploy_with_id(&user, &format!("{deploy} -y")).await;
    user.write(".kube/config", "users: [broken");

    let all = run_ids(&user, "").await;
    assert_eq!((all.len(), &all[0], &all[2]), (3, &third, &first));
    assert_eq!(run_ids(&user, "-l team=web").await, all[2..]);
    assert_eq!(run_ids(&user, "--name history").await, [&*third, &*first]);
    assert_eq!(run_ids(&user, "--verdict failed").await, all[1..2]);
    assert_eq!(run_ids(&user, &format!("--name history --before {}", all[1])).await, all[2..]);
    assert_eq!(run_ids(&user, &format!("--before {third:.8}")).await, all[1..]);
    user.run("switchyard runs --max 1")
        .await
        .ends(0, &["deploy history"])
        .notes(&[&format!("--before {third}")]);

    let failed = &all[1];
    user.run(&format!("switchyard watch {failed:.8}"))
        .await
        .ends(4, &["Service shop/web", "1 failed"]);
    user.run(&format!("switchyard report {failed:.8}"))
        .await
        .ends(0, &[&format!("run-{failed}.html")]);
    let page = fs::read_to_string(user.folder.path().join(format!("run-{failed}.html"))).unwrap();
    assert!(page.contains(failed) && page.contains("spec.ports[0].port"), "{page}");
    user.run(&format!("switchyard report {first} -o a.yaml"))
        .await
        .ends(2, &[])
        .notes(&["not an .html file"]);
    user.run("switchyard report no-such-run").await.ends(3, &[]).notes(&["run not found"]);
    user.run("switchyard cancel ''").await.ends(2, &[]);

    assert_eq!(state_folder(&user,).metadata().unwrap().permissions().mode() & 0o777, 0o700);
    let files: Vec<_> = fs::read_dir(state_folder(&user))
        .unwrap()
        .map(|entry| fs::read(entry.unwrap().path()).unwrap())
        .collect();
    let is_anywhere = |text: &str| {
        files.iter().any(|file| file.windows(text.len()).any(|window| window == text.as_bytes()))
    };
    assert!(
        is_anywhere(&first)
            && !is_anywhere("planted-secret")
            && !is_anywhere("cGxhbnRlZC1zZWNyZXQ")
    );
}

#[tokio::test]
async fn rollback_previews_asks_and_prunes_only_on_request() {
    let cluster = cluster_with_controllers().await;
    let (user, ns) = User::of(cluster, "command-rollback").await;
    let maps = cluster.config_maps(&ns).await;
    let mode = async || maps.get("one").await.unwrap().data.unwrap()["mode"].clone();
    let deploy = "switchyard deploy -f a.yaml --name rollback -y --prune --force-conflicts";
    user.write("a.yaml", &config_map("one", "a"));
    let first = deploy_with_id(&user, deploy).await;
    user.write("a.yaml", &(config_map("one", "b") + &config_map("two", "b")));
    deploy_with_id(&user, deploy).await;
    let rollback = format!("switchyard rollback --to {first:.8}");

    user.run(&rollback).await.ends(2, &[]).notes(&["--yes"]);
    let change = format!("~ change ConfigMap {ns}/one");
    user.run(&format!("{rollback} --dry-run"))
        .await
        .ends(0, &[&change, r#""b" → "a""#, "1 left over"]);
    assert_eq!(mode().await, "b");

    let mut running = user.on_terminal(&format!("{rollback} --force-conflicts")).await;
    running.until("[y/N]").await;
    maps.patch("one", &PatchParams::default(), &Patch::Merge(json!({"data": {"mode": "hotfix"}})))
        .await
        .unwrap();
    running.types("y\n").await;
    running.end().await.ends(3, &["hotfix"]);
    user.run(&format!("{rollback} -y")).await.ends(4, &["[CONFLICT]"]);
    let forced = user.run(&format!("{rollback} -y --force-conflicts")).await;
    forced.ends(0, &["1 configured"]).notes(&["1 object that other runs have added stays"]);
    assert!(mode().await == "a" && maps.get_opt("two").await.unwrap().is_some());

    let mut running = user.on_terminal(&format!("{rollback} --prune")).await;
    running.until("[y/N]").await;
    running.types("y\n").await;
    running.end().await.ends(0, &["1 to DELETE", "1 deleted"]);
    assert!(maps.get_opt("two").await.unwrap().is_none());
    user.run("switchyard runs").await.ends(0, &[&format!("rollback to {first:.8}")]);

    let gone = deploy_with_id(&user, "switchyard undeploy --name rollback -y").await;
    user.run(&format!("switchyard rollback --to {gone} -y"))
        .await
        .ends(2, &[])
        .notes(&["was an undeploy"]);
    user.run(&format!("{rollback} -y")).await.ends(0, &["1 created"]);
}

#[tokio::test]
async fn rollback_works_through_an_executor_that_has_a_store() {
    let (user, cluster) = User::with_scripted_cluster().await;
    let executor = || {
        Program::Executor.prepare().arg("--kubeconfig").arg(user.folder.path().join(".kube/config"))
    };
    let store = format!("sqlite://{}/server.db", user.folder.path().display());
    let with = executor().arg("--store").arg(store).start().await.unwrap();
    let without = executor().start().await.unwrap();
    let remote = format!("--executor {}", with.address());
    let deploy =
        format!("switchyard deploy -f a.yaml --name remote -n shop --context east -y {remote}");
    user.write("a.yaml", &config_map("one", "a"));
    let first = deploy_with_id(&user, &deploy).await;
    user.write("a.yaml", &config_map("one", "b"));
    deploy_with_id(&user, &deploy).await;

    let rollback = format!("switchyard rollback --to {first:.8} -y");
    user.run(&format!("{rollback} --executor {}", without.address()))
        .await
        .ends(2, &[])
        .notes(&["--store"]);
    user.run(&format!("{rollback} {remote}")).await.ends(0, &["configured ConfigMap shop/one"]);

    assert_eq!(cluster.api().mode("shop").await, "a");
    assert_eq!(run_ids(&user, &remote).await.len(), 3);
    assert!(!state_folder(&user,).exists());
}

#[tokio::test]
async fn commands_share_a_new_store_and_one_cancels_the_run_of_another() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    let lines: Vec<_> = (0..5)
        .map(|n| {
            user.write(&format!("{n}.yaml"), &config_map(&format!("map-{n}"), "a"));
            format!("switchyard deploy -f {n}.yaml --name at-once-{n} -y")
        })
        .collect();
    user.write("a.yaml", NEVER_READY);
    let mut running =
        user.start("switchyard deploy -f a.yaml --name at-once --wait --timeout 1h -y").await;
    let mut ids = join_all(lines.iter().map(|line| deploy_with_id(&user, line))).await;
    running.until("Deployment shop/web on ").await;

    let mut listed = run_ids(&user, "--verdict succeeded").await;
    ids.sort();
    listed.sort();
    assert_eq!(listed, ids);
    let [active] = &run_ids(&user, "--active").await[..] else { panic!("one run is in progress") };
    let mut watcher = user.start(&format!("switchyard watch {active}")).await;
    watcher.until(&format!("run {active}")).await;
    user.run(&format!("switchyard cancel {active:.8}")).await.ends(0, &[active]);
    running.end().await.ends(4, &["stopped by: caller"]);
    watcher.end().await.ends(4, &["stopped by: caller"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_of_a_killed_command_is_ended_by_a_later_one_and_never_continued() {
    let (user, cluster) = User::with_scripted_cluster().await;
    let depends =
        "  annotations: {config.kubernetes.io/depends-on: apps/namespaces/shop/Deployment/web}";
    let after = config_map("after", "a").replace("\ndata:", &format!("\n{depends}\ndata:"));
    user.write("a.yaml", &(config_map("one", "a") + NEVER_READY + &after));
    let mut running =
        user.start("switchyard deploy -f a.yaml --name killed --wait --timeout 1h -y").await;
    running.until("shop/one").await;
    running.until("Deployment shop/web on ").await;
    running.kill().await;

    eventually("the run to end", async || run_ids(&user, "--active").await.is_empty()).await;

    let [id] = &run_ids(&user, "").await[..] else { panic!("there is one run") };
    let watched = user.run(&format!("switchyard watch {id}")).await;
    watched.ends(5, &["indeterminate Deployment ", ": 1 created, ", "the loss of its process"]);
    assert!(cluster.api().config_map("shop", "after").await.is_none());
}

#[tokio::test]
async fn default_store_may_be_missing_but_not_damaged() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));
    let deploy = "switchyard deploy -f a.yaml --name no-store -y --kubeconfig .kube/config";

    user.run(&format!("{deploy} --store sqlite://$PWD/a.yaml/runs.db"))
        .await
        .ends(3, &[])
        .notes(&["--store none"]);
    let output = user.run(&format!("{deploy} --store mysql://me:hunter2@localhost/runs")).await;
    assert!(!output.ends(3, &[]).notes(&["--store none"]).err.contains("hunter2"), "{output:?}");
    user.run(&format!("env -u HOME -u XDG_STATE_HOME {deploy}"))
        .await
        .ends(0, &["1 created"])
        .notes(&["not recorded"]);
    user.run(&format!("XDG_STATE_HOME=$PWD/a.yaml {deploy}"))
        .await
        .ends(0, &[])
        .notes(&["not recorded"]);
    user.run("XDG_STATE_HOME=$PWD/a.yaml switchyard runs")
        .await
        .ends(2, &[])
        .notes(&["no history"]);

    user.run("switchyard runs --store sqlite://typo.db")
        .await
        .ends(2, &[])
        .notes(&["typo.db does not exist"]);
    let output = user.run("switchyard runs --store sqlite://me:hunter2@localhost/runs").await;
    assert!(
        !output.ends(3, &[]).notes(&["the path of a file"]).err.contains("hunter2"),
        "{output:?}"
    );
    user.run(&format!("{deploy} --store sqlite://~/runs.db"))
        .await
        .ends(3, &[])
        .notes(&["write $HOME"]);
    assert!(!["typo.db", "~"].iter().any(|name| user.folder.path().join(name).exists()));

    let damaged = "not a database ".repeat(500);
    fs::create_dir_all(state_folder(&user)).unwrap();
    fs::write(state_folder(&user).join("runs.db"), &damaged).unwrap();
    user.run(deploy).await.ends(3, &[]).notes(&["runs.db", "--store none"]);
    assert_eq!(fs::read_to_string(state_folder(&user,).join("runs.db")).unwrap(), damaged);
    user.run(&format!("SWITCHYARD_STORE=none {deploy}")).await.ends(0, &["1 unchanged"]);
}

#[tokio::test]
async fn named_store_keeps_its_runs_unless_a_retention_is_given() {
    let (user, _cluster) = User::with_scripted_cluster().await;
    user.write("a.yaml", &config_map("one", "a"));
    let deploy = "switchyard deploy -f a.yaml --name retention -y";
    let old = deploy_with_id(&user, deploy).await;
    // The last three successful runs of a deployment outlast any retention.
    for _ in 0..3 {
        deploy_with_id(&user, deploy).await;
    }
    let url = format!("sqlite://{}/runs.db", state_folder(&user,).display());
    let store = rusqlite::Connection::open(state_folder(&user).join("runs.db")).unwrap();
    store.execute_batch("UPDATE runs SET finished = 1").unwrap();

    deploy_with_id(&user, &format!("{deploy} --store {url}")).await;
    assert!(run_ids(&user, &format!("--store {url}")).await.contains(&old));
    eventually("the default retention", async || {
        deploy_with_id(&user, deploy).await;
        // With the default of 50, the old run would drop out of the list without being deleted.
        !run_ids(&user, "--max 10000").await.contains(&old)
    })
    .await;
}
