//! Rollouts of the command, in its own process and with its SQLite file.

use serde_json::json;
use switchyard_tests::{
    fault::{Canned, Fault, Gate, Rule},
    harness::{
        manifests::config_map,
        repository::examples,
        rollouts::{RolloutFixture, fleet, web},
        wait::eventually,
    },
    sandbox::{Kubeconfig, Tool},
};

use super::{FAILS_LAST, FIRST, SECOND, SECOND_UNPRUNED, hook, version};

const APPROVAL: &str = "approval: true";

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn version_that_crashes_after_ten_seconds_never_reaches_the_second_stage() {
    let fixture = RolloutFixture::new("crashes").await;
    fixture.roll_out(&web("1"), &fleet(["soak: 1s", "", ""], "")).await.ends(0, &["succeeded"]);
    fixture.proxies.iter().for_each(|proxy| proxy.forget());
    let output = fixture
        .roll_out(&web("crashes"), &fleet(["soak: 30s", "", ""], "onFailure: rollBackAll"))
        .await;
    output.ends(
        4,
        &[
            "failed, rolled back",
            "a: in the soak, a container of pod crashes/web-",
            "second not started",
        ],
    );
    assert_eq!(fixture.contents().await, ["web=shop:1"; 3]);
    assert_eq!([1, 2].map(|cluster| fixture.writes(cluster)), [0, 0]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn job_that_is_cancelled_in_the_soak_and_repeated_elsewhere_leaves_no_good_revision() {
    let fixture = RolloutFixture::new("repeated").await;
    fixture.deploy(&config_map("one", "1"), "--context a").await.ends(0, &[]);
    let line = fixture
        .line(&config_map("one", "2"), &fleet(["soak: 5m", "", ""], "onFailure: rollBackAll"));
    let mut cancelled = fixture.user.start(&format!("{line} --yes")).await;
    cancelled.until("a soaking").await;
    drop(cancelled);
    assert_eq!(fixture.unverified().await, ["2"]);

    let mut repeated = fixture.user.start(&format!("{line} --yes --store sqlite://fresh.db")).await;
    repeated.until("a soaking").await;
    fixture.kubectl("a", "delete configmap one").await;
    let output = repeated.end().await;
    output.ends(
        4,
        &[
            "nothing was rolled back",
            "cluster a had the objects of this version before the rollout",
        ],
    );
    assert!(!output.out.contains("failed, rolled back"), "{}", output.out);
    fixture
        .user
        .run("switchyard rollback --name repeated --context a --store none -y")
        .await
        .ends(0, &[]);
    assert_eq!(fixture.contents().await, ["one=1", "", ""]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn cluster_that_cannot_record_its_soak_passes_with_a_warning() {
    let fixture = RolloutFixture::scripted("unrecorded").await;
    // Only the checks of the soak list all pods. The first one waits until the Leases can no longer
    // be written.
    let gate = Gate::shut();
    let pods = "/api/v1/namespaces/unrecorded/pods";
    fixture.proxies[0].add(Rule::get(pods, Fault::Hold(gate.clone())).whole());
    let line = fixture.line(&web("1"), &fleet(["soak: 1s", "", ""], ""));
    let mut running = fixture.user.start(&format!("{line} --yes --context a")).await;
    running.until("a soaking").await;
    fixture.proxies[0].add(Rule::patch("/leases/", Fault::Respond(Canned::status(500))));
    gate.open();
    running
        .end()
        .await
        .ends(0, &["on a, the cluster has not recorded that this version has passed"]);
    assert_eq!(fixture.unverified().await, ["1"]);

    fixture.proxies[0].clear();
    fixture.user.run(&format!("{line} --yes --context a")).await.ends(0, &[]);
    assert!(fixture.unverified().await.is_empty());
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn soak_warns_of_a_restart_in_a_pod_whose_owner_cannot_be_read() {
    let fixture = RolloutFixture::scripted("owner").await;
    fixture.deploy(&web("1"), "--context a").await.ends(0, &[]);

    let cluster = fixture.proxies[0].scripted();
    let owner =
        json!({"apiVersion": "example.com/v1", "kind": "PodSet", "name": "set", "uid": "1"});
    cluster.create(&json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "db", "namespace": "owner", "ownerReferences": [owner]},
        "spec": {"restartPolicy": "Always", "containers": [{"name": "db", "image": "db:1"}]},
        "status": {"phase": "Pending", "containerStatuses": [{"name": "db", "restartCount": 1}]},
    }));

    // Only the checks of the soak list all pods. The second one waits for the restart.
    let gate = Gate::shut();
    let pods = "/api/v1/namespaces/owner/pods";
    fixture.proxies[0].forget();
    fixture.proxies[0].add(Rule::get(pods, Fault::Hold(gate.clone())).whole().after(1));
    let line =
        fixture.line(&(web("1") + &config_map("one", "1")), &fleet(["soak: 3s", "", ""], ""));
    let running = fixture.user.start(&format!("{line} --yes")).await;
    fixture.proxies[0].wait_for(2, |request| request.path == pods).await.unwrap();
    cluster.edit(&format!("{pods}/db"), |pod| {
        pod["status"]["containerStatuses"][0]["restartCount"] = 2.into();
    });
    gate.open();
    running.end().await.ends(0, &["on a, a container of pod owner/db has restarted", "PodSet"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn crash_that_its_workload_shows_only_later_has_its_exit_code() {
    let fixture = RolloutFixture::new("late-crash").await;
    let proxy = &fixture.proxies[0];
    let line = fixture.line(&web("1"), &fleet(["soak: 1m", "", ""], "onFailure: rollBackAll"));
    let mut running = fixture.user.start(&format!("{line} --yes --context a")).await;
    running.until("a soaking").await;
    let pod = fixture.kubectl("a", "get pods -o name").await;
    let ended = fixture.kubectl("a", "get pods -o jsonpath={..metadata.creationTimestamp}").await;
    let last_state =
        json!({"terminated": {"exitCode": 9, "startedAt": ended, "finishedAt": ended}});
    let states =
        [json!({"waiting": {}}), json!({"running": {"startedAt": "2100-01-01T00:00:00Z"}})];

    // A look ends by reading this Lease. So exactly one sees the restart in the first state, in
    // which the Deployment looks healthy.
    let lease = "/late-crash/leases/";
    let mut held = Gate::shut();
    for state in states {
        let gate = Gate::shut();
        proxy.clear();
        proxy.add(Rule::get(lease, Fault::Hold(gate.clone())));
        proxy.forget();
        std::mem::replace(&mut held, gate).open();
        proxy.wait_for(1, |request| request.path.contains(lease)).await.unwrap();
        let container =
            json!({"name": "web", "restartCount": 1, "state": state, "lastState": last_state});
        let status = json!({"status": {"containerStatuses": [container]}});
        fixture
            .kubectl(
                "a",
                &format!("patch {} --subresource status --type merge -p '{status}'", pod.trim()),
            )
            .await;
    }
    held.open();
    running
        .end()
        .await
        .ends(4, &["a: in the soak, a container of pod late-crash/web-", "exit code 9"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn failure_in_the_third_stage_puts_back_objects_records_and_hooks() {
    let fixture = RolloutFixture::new("back").await;
    let first = version("1") + &hook("old-test", "test") + &hook("old-undo", "post-rollback");
    fixture.deploy(&first, "--context a,c --app-version v1").await.ends(0, &[]);
    let secret = "---\n{apiVersion: v1, kind: Secret, metadata: {name: key}, \
                  stringData: {key: planted-secret}}\n";
    let second = version("2")
        + secret
        + &hook("check", "post-install,post-upgrade")
        + &hook("new-undo", "post-rollback,test");
    let line = fixture.line(&second, &fleet(["soak: 1s", "", ""], FAILS_LAST));
    let output = fixture
        .user
        .run(&format!("{line} --yes --app-version v2 --history-max 1 --report 'a #1.html'"))
        .await;
    output.ends(4, &["failed, rolled back", "cluster c failed"]);
    assert!(
        output.err.find(" b rolled back").unwrap() < output.err.find(" a rolling back").unwrap(),
        "{}",
        output.err
    );
    assert_eq!(fixture.contents().await, [FIRST, "", FIRST]);

    let status = fixture
        .user
        .run("switchyard status back --context a -o json")
        .await
        .ends(0, &[])
        .json()
        .remove(0);
    let record = &status
        .as_object()
        .unwrap()
        .values()
        .find_map(|field| field.get("deployment"))
        .unwrap_or(&status["deployment"]);
    let facts = ["/version", "/revision", "/lastGoodRevision", "/revisions/1/state"]
        .map(|pointer| record.pointer(pointer).unwrap().to_string());
    assert_eq!(facts, ["\"v1\"", "1", "1", "\"DEPLOYMENT_STATE_ROLLED_BACK\""]);
    fixture
        .user
        .run("switchyard test --name back -n back --context a")
        .await
        .ends(0, &["old-test"]);
    let pods = fixture.kubectl("a", "get pods -o name").await;
    assert!(pods.contains("old-undo") && !pods.contains("new-undo"), "{pods}");

    let page = std::fs::read_to_string(fixture.user.folder.path().join("a #1.html")).unwrap();
    let links: Vec<_> = page
        .split("href=\"a%20%231-runs/")
        .skip(1)
        .map(|rest| rest.split('"').next().unwrap())
        .collect();
    assert!(
        links.len() == 8
            && links.iter().all(|link| fixture
                .user
                .folder
                .path()
                .join("a #1-runs")
                .join(link)
                .exists()),
        "{links:?}"
    );
    let shown = fixture.user.run("cat a\\ #1.html").await;
    shown.ends(
        0,
        &[
            "On a, c<",
            "Secret back/key <span",
            "only-1 <span class=\"badge bad\">to DELETE",
            "shop:2",
            ">soak</a>",
        ],
    );
    let titles = fixture.user.run("grep -h '<title>.* back' a\\ #1-runs/*").await;
    titles.ends(0, &["<title>Roll back back: rolled back<", "<title>Deploy back: succeeded<"]);
    let rollbacks = fixture.user.run("switchyard runs | grep rollback").await;
    rollbacks.ends(0, &["(rollback) back a rolled back", "(rollback) back b rolled back"]);
    let rollback = rollbacks.out.split(' ').next().unwrap();
    let watched = fixture.user.run(&format!("switchyard watch {rollback} -o markdown")).await;
    watched.ends(
        4,
        &["Rollback of", "rolled back in", ": 4 rolled back, 1 hook ran; reason: cluster c failed"],
    );
    fixture
        .user
        .run("grep -r -e planted-secret -e cGxhbnRlZC1zZWNyZXQ state a\\ *")
        .await
        .ends(1, &[]);

    // A version without hooks deletes their record, and going back restores that too.
    fixture.roll_out(&version("2"), &fleet(["", APPROVAL, ""], "")).await.ends(6, &[]);
    fixture.rollout("abort --yes").await.ends(0, &["aborted"]);
    fixture
        .user
        .run("switchyard test --name back -n back --context a")
        .await
        .ends(0, &["old-test"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn approval_is_void_after_a_change_by_hand_and_pruning_comes_last() {
    let fixture = RolloutFixture::new("approval").await;
    fixture.deploy(&version("1"), "--context a,b,c").await.ends(0, &[]);
    let line = fixture.line(&version("2"), &fleet(["", APPROVAL, ""], "onFailure: rollBackAll"));
    let preview = fixture.user.run(&format!("{line} --dry-run")).await;
    assert_eq!(
        preview.ends(0, &["On a, b, c:", "(dry run)"]).out.matches("DELETE ConfigMap").count(),
        1
    );
    let digest = |out: &str| out.split_whitespace().last().unwrap().to_owned();
    let shown = digest(
        &fixture
            .user
            .run(&format!("{line} --yes"))
            .await
            .ends(6, &["On b:", "awaiting approval"])
            .out,
    );
    assert_eq!(fixture.contents().await, [SECOND_UNPRUNED, FIRST, FIRST]);

    let id = fixture.user.run("switchyard rollout list --active -o json").await.json()[0]["rollout"]
        ["rolloutId"]
        .clone();
    fixture.deploy(&version("3"), "--context c").await.ends(3, &[]).notes(&[id.as_str().unwrap()]);
    fixture
        .user
        .run("switchyard undeploy --name approval -n approval --context a -y")
        .await
        .ends(3, &[])
        .notes(&[id.as_str().unwrap()]);
    fixture
        .roll_out(&version("3"), &fleet(["", APPROVAL, ""], "onFailure: rollBackAll"))
        .await
        .ends(3, &[])
        .notes(&[id.as_str().unwrap()]);
    fixture
        .rollout("abort --yes --run-lock process")
        .await
        .ends(3, &[])
        .notes(&["started with --lock-namespace kube-system"]);
    fixture.user.write("other", &fixture.plane.as_ref().unwrap().kubeconfig().to_string());
    fixture
        .rollout("approve --yes --kubeconfig other")
        .await
        .ends(3, &[])
        .notes(&["the rollout was started for"]);

    fixture.kubectl("b", "patch configmap one -p '{\"data\": {\"mode\": \"by hand\"}}'").await;
    fixture
        .rollout(&format!("approve --digest {shown}"))
        .await
        .ends(6, &["the approval is void", "would fail"]);
    fixture
        .rollout(&format!("approve --digest {shown}"))
        .await
        .ends(3, &[])
        .notes(&["another digest"]);
    fixture.kubectl("b", "delete configmap one").await;
    let shown =
        digest(&fixture.rollout("approve --yes").await.ends(6, &["the approval is void"]).out);
    assert_eq!(fixture.contents().await, [SECOND_UNPRUNED, "only-1=1 web=shop:1", FIRST]);
    fixture.rollout(&format!("approve --digest {shown}")).await.ends(0, &["succeeded"]);
    assert_eq!(fixture.contents().await, [SECOND; 3]);
    fixture
        .user
        .run("switchyard runs")
        .await
        .ends(0, &["(prune) approval c succeeded", "(deploy) approval c succeeded"]);
    fixture
        .user
        .run("switchyard rollback --name approval --context a,b,c --prune -y")
        .await
        .ends(0, &[]);
    assert_eq!(fixture.contents().await, [FIRST; 3]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn object_that_was_there_among_many_new_ones_is_restored_and_not_deleted() {
    let fixture = RolloutFixture::new("many").await;
    for cluster in ["a", "b"] {
        fixture.kubectl(cluster, "create configmap map-7 --from-literal=mode=mine").await;
    }
    fixture.proxies[1].add(
        Rule::get("/api/v1/namespaces/many/configmaps", Fault::Respond(Canned::status(403)))
            .whole(),
    );
    let manifests: String =
        (0..60).map(|index| config_map(&format!("map-{index}"), "new")).collect();
    let line = fixture.line(&manifests, &fleet(["", "", APPROVAL], ""));
    fixture
        .user
        .run(&format!("{line} --yes --existing adopt --force-conflicts"))
        .await
        .ends(6, &[]);
    assert_eq!(fixture.contents().await.concat().matches("=new").count(), 120);
    let reads = [0, 1].map(|cluster| {
        fixture.proxies[cluster]
            .count(|request| !request.is_write() && request.path.contains("/configmaps/map-"))
    });
    assert!(reads[0] < reads[1], "a list saves reads: {reads:?}");
    fixture.rollout("abort --yes").await.ends(0, &[]);
    assert_eq!(fixture.contents().await, ["map-7=mine", "map-7=mine", ""]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn unreachable_cluster_stops_nothing_within_the_budget() {
    let fixture = RolloutFixture::scripted("down").await;
    fixture.proxies[1].close();
    fixture
        .roll_out(&config_map("one", "1"), &fleet([""; 3], ""))
        .await
        .ends(3, &["cluster b could not be judged", "nothing was changed"]);
    assert_eq!([0, 2].map(|cluster| fixture.writes(cluster)), [0, 0]);
    let alone = fleet(["", "maxFailures: 1", ""], "");
    fixture
        .roll_out(&config_map("one", "1"), &alone)
        .await
        .ends(3, &["stage second needs one cluster that passes"]);
    let with_another = alone.replace("select: is=b,", "").replace("- {name: third", "#");
    fixture
        .roll_out(&config_map("one", "1"), &with_another)
        .await
        .ends(7, &["cluster b could not be judged"]);
    assert_eq!(fixture.contents().await, ["one=1", "", "one=1"]);

    fixture.user.install(Tool::Helm, "helm").await;
    fixture.user.chart(&[("templates/one.yaml", &config_map("one", "chart"))]);
    fixture
        .user
        .run("switchyard deploy --chart chart --name down -n down --fleet fleet.yaml -y")
        .await
        .ends(7, &["cluster b could not be judged"]);
    assert_eq!(fixture.contents().await, ["one=chart", "", "one=chart"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn run_from_another_store_is_overwritten_neither_by_a_later_stage_nor_by_going_back() {
    let fixture = RolloutFixture::new("foreign").await;
    fixture
        .roll_out(&config_map("one", "2"), &fleet(["", APPROVAL, ""], "onFailure: rollBackAll"))
        .await
        .ends(6, &[]);
    fixture.deploy(&config_map("one", "fix"), "--context c --store none").await.ends(0, &[]);
    fixture
        .rollout("approve --yes")
        .await
        .ends(4, &["cluster c had a run from outside", "1 rolled back b"]);
    assert_eq!(fixture.contents().await, ["", "", "one=fix"]);

    fixture
        .roll_out(&config_map("one", "3"), &fleet(["", APPROVAL, ""], "onFailure: rollBackAll"))
        .await
        .ends(6, &[]);
    fixture
        .deploy(&config_map("one", "fix"), "--context a --store none --leave-fleet")
        .await
        .ends(0, &[]);
    fixture
        .rollout("approve --yes")
        .await
        .ends(4, &["cluster a had a run from outside", "second not started"]);
    assert_eq!(fixture.contents().await, ["one=fix", "", "one=fix"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn paused_rollout_retries_and_skips_and_waits_for_a_cluster_that_cannot_go_back() {
    let fixture = RolloutFixture::scripted("paused").await;
    let refuse = |cluster: usize| {
        fixture.proxies[cluster]
            .add(Rule::patch("/configmaps/one", Fault::Respond(Canned::status(422))))
    };
    fixture.roll_out(&config_map("one", "1"), &fleet([APPROVAL, "", ""], "")).await.ends(6, &[]);
    [1, 2].into_iter().for_each(refuse);
    fixture.rollout("approve --yes").await.ends(4, &["paused", "cluster b failed", "--retry"]);
    fixture.rollout("resume").await.ends(3, &[]).notes(&["retry or skip"]);
    fixture.proxies[1].clear();
    fixture.rollout("resume --retry").await.ends(4, &["cluster c failed"]);
    fixture.rollout("resume --skip").await.ends(7, &["skipped"]);
    assert_eq!(fixture.contents().await, ["one=1", "one=1", ""]);

    fixture.proxies[2].clear();
    fixture
        .roll_out(&config_map("one", "2"), &fleet(["", APPROVAL, ""], "onFailure: rollBackAll"))
        .await
        .ends(6, &[]);
    [0, 2].into_iter().for_each(refuse);
    fixture.rollout("approve --yes").await.ends(
        4,
        &[
            "paused",
            "cluster a could not be fully rolled back",
            "first not fully rolled back",
            "reverted 0 of 1",
        ],
    );
    assert_eq!(fixture.contents().await, ["one=2", "one=1", ""]);
    fixture.proxies[0].clear();
    fixture.rollout("resume --retry").await.ends(4, &["failed, rolled back"]);
    assert_eq!(fixture.contents().await, ["one=1", "one=1", ""]);
}

#[tokio::test]
async fn team_with_one_namespace_soaks_tests_and_rolls_one_stage_back() {
    let fixture = RolloutFixture::new("team").await;
    let mut kubeconfig = Kubeconfig::new();
    for cluster in fixture.real_clusters() {
        for (group, resources) in [
            ("", &["configmaps", "secrets", "pods"][..]),
            ("apps", &["deployments"]),
            ("coordination.k8s.io", &["leases"]),
        ] {
            cluster
                .grant_in(
                    "team",
                    "team",
                    &["get", "list", "watch", "create", "patch", "delete"],
                    group,
                    resources,
                )
                .await
                .unwrap();
        }
        kubeconfig = kubeconfig.merge(cluster.kubeconfig_for("team", &[]).unwrap());
    }
    fixture.user.write(".kube/config", &kubeconfig.to_string());
    let fleet = fleet(["soak: 1s, runTests: true"; 3], &FAILS_LAST.replace("All", "Stage"));
    fixture
        .roll_out(&(version("1") + &hook("check", "post-delete")), &fleet)
        .await
        .ends(2, &[])
        .notes(&["no test hook"]);
    fixture
        .roll_out(&(version("1") + &hook("check", "test")), &fleet)
        .await
        .ends(4, &["clusters a, b kept the new version"]);
    assert_eq!(fixture.contents().await, [FIRST, FIRST, ""]);
    assert!(fixture.unverified().await.is_empty());
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn terminal_asks_first_and_again_at_an_approval() {
    let fixture = RolloutFixture::new("asks").await;
    let line = fixture.line(
        &config_map("one", "1"),
        &fleet(["", APPROVAL, ""], "").replace("- {name: third", "#"),
    );
    let mut running = fixture.user.on_terminal(&line).await;
    running.until("in these stages?").await;
    running.types("n\n").await;
    running.end().await.ends(3, &["On a, b:", "no stage selects c", "not approved"]);
    assert_eq!(fixture.writes(0), 0);

    let mut running = fixture.user.on_terminal(&format!("{line} --existing adopt")).await;
    running.until("in these stages?").await;
    fixture.kubectl("a", "create configmap one").await;
    running.types("y\n").await;
    running.end().await.ends(6, &["an object on cluster a has changed"]);
    let mut running = fixture.user.on_terminal("switchyard rollout resume asks").await;
    running.until("Approve stage second").await;
    running.types("y\n").await;
    running.end().await.ends(0, &["succeeded"]);
    assert_eq!(fixture.contents().await, ["one=1", "one=1", ""]);

    fixture.user.write("fleet.yaml", &examples("docs/guides/rollouts.md", "yaml")[2]);
    let plan =
        "switchyard plan -f app.yaml --fleet fleet.yaml --context canary,prod-eu-1,prod-eu-2";
    fixture
        .user
        .run(plan)
        .await
        .ends(0, &["europe prod-eu-1, prod-eu-2 1 at once, soak 30m, 1 may fail"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn interrupt_pauses_and_a_killed_command_is_continued_by_the_next() {
    let fixture = RolloutFixture::new("killed").await;
    fixture.deploy(&version("1"), "--context a,b,c").await.ends(0, &[]);
    let mut running = fixture
        .user
        .start(&format!("{} --yes", fixture.line(&version("2"), &fleet(["soak: 5s", "", ""], ""))))
        .await;
    running.until("a soaking").await;
    running.interrupt();
    running.end().await.ends(130, &["paused: interrupted"]);

    fixture.proxies[1].forget();
    fixture.proxies[1].add(Rule::patch("/deployments/web", Fault::Hold(Gate::shut())).times(1));
    let short = "env SWITCHYARD_TEST_LEASE_HELD_FOR=6 SWITCHYARD_TEST_LEASE_RENEWAL=1";
    let running = fixture.user.start(&format!("{short} switchyard rollout resume killed")).await;
    fixture.proxies[1]
        .wait_for(1, |request| request.is_apply_of("/deployments/web"))
        .await
        .unwrap();
    drop(running);
    eventually("the claim to expire", async || {
        let status = fixture.rollout("status").await;
        status.ends(0, &["running"]).out.contains("nothing works on it")
    })
    .await;
    fixture.rollout("resume").await.ends(0, &["succeeded"]);
    assert_eq!(fixture.contents().await, [SECOND; 3]);
}
