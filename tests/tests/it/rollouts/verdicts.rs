//! What passes, what goes back, and what only waits.

use serde_json::json;
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{
        manifests::config_map,
        rollouts::{RolloutFixture, fleet, kubeconfig, web},
    },
};

use super::{FAILS_LAST, hook};

const APPROVAL: &str = "approval: true";
const ALL_BACK: &str = "onFailure: rollBackAll";

/// Returns a claim with its volume, in a namespace of their own.
fn volume(name: &str) -> String {
    let size = json!({"storage": "1Gi"});
    let modes = ["ReadWriteOnce"];
    let objects = [
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
        json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
            "spec": {"accessModes": modes, "capacity": size, "hostPath": {"path": "/data"}}}),
        json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": "data", "namespace": name},
            "spec": {
                "accessModes": modes,
                "storageClassName": "",
                "volumeName": name,
                "resources": {"requests": size},
            },
        }),
    ];
    objects.map(|object| format!("---\n{object}\n")).concat()
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn canary_that_somebody_undoes_or_scales_to_zero_does_not_pass() {
    let fixture = RolloutFixture::new("undone").await;
    let plain = web("1");
    let with_variable =
        plain.replace(r#""image""#, r#""env":[{"name":"NEW","value":"1"}],"image""#);
    let stages = fleet(["soak: 5m", "", ""], ALL_BACK);
    fixture.deploy(&plain, "--context a").await.ends(0, &[]);
    let mut running =
        fixture.user.start(&format!("{} --yes", fixture.line(&with_variable, &stages))).await;
    running.until("a soaking").await;
    fixture.kubectl("a", "scale deployment web --replicas 0").await;
    running.until("a waits").await;
    fixture.kubectl("a", "rollout undo deployment web").await;
    running.end().await.ends(
        4,
        &["somebody else has changed spec.template.spec.containers[0].env of Deployment web"],
    );
    assert_eq!([1, 2].map(|cluster| fixture.writes(cluster)), [0, 0]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn earlier_stages_are_checked_again_before_a_stage_begins() {
    let fixture = RolloutFixture::new("recheck").await;
    let with_variable =
        web("1").replace(r#""image""#, r#""env":[{"name":"OLD","value":"1"}],"image""#);
    fixture.deploy(&with_variable, "--context a").await.ends(0, &[]);
    fixture.roll_out(&web("1"), &fleet(["", APPROVAL, ""], "")).await.ends(6, &[]);
    fixture.kubectl("a", "rollout undo deployment web").await;
    let output = fixture.rollout("approve --yes").await;
    output.ends(
        4,
        &[
            "before the next stage, somebody else has changed spec.template of",
            "first failed",
            "paused",
        ],
    );
    assert_eq!(fixture.writes(1), 0);

    fixture.kubectl("a", "delete deployment web").await;
    fixture.rollout("resume --retry").await.ends(0, &["succeeded"]);
    assert_eq!(fixture.contents().await, ["web=shop:1"; 3]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn outage_is_waited_for_and_a_missing_right_only_pauses() {
    let fixture = RolloutFixture::scripted("outage").await;
    fixture.deploy(&config_map("one", "0"), "--context a").await.ends(0, &[]);
    fixture
        .roll_out(&config_map("one", "1"), &fleet(["", APPROVAL, ""], ALL_BACK))
        .await
        .ends(6, &[]);
    fixture.proxies[0].add(Rule::get("/leases/", Fault::Respond(Canned::status(403))));
    fixture.proxies[1].close();
    fixture.proxies[2].add(Rule::patch("/configmaps/one", Fault::Respond(Canned::status(403))));
    let mut running = fixture.user.start("switchyard rollout approve --yes outage").await;
    running.until("b waits").await;
    fixture.proxies[1].open();
    running.until("a waits").await;
    fixture.proxies[0].clear();
    running.end().await.ends(
        4,
        &["paused", "cluster c could not be judged", "nothing shows that the version does harm"],
    );
    assert_eq!(fixture.contents().await, ["one=1", "one=1", ""]);
    fixture.proxies[2].clear();
    fixture.rollout("resume").await.ends(0, &["succeeded"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn context_that_was_removed_is_left_behind_after_the_timeout() {
    let fixture = RolloutFixture::scripted("retired").await;
    let stages = "{clusters: [{name: a, labels: {is: a}}, {name: b}, {name: c}], onFailure: \
                  rollBackAll, stages: [{name: first, select: is=a}, {name: rest, approval: true, \
                  maxFailures: 1}]}";
    let line =
        fixture.line(&config_map("one", "1"), stages).replace("--timeout 2m", "--timeout 8s");
    fixture.user.run(&format!("{line} --yes")).await.ends(6, &[]);
    fixture.user.write(".kube/config", &kubeconfig(&fixture.proxies[..2]));
    fixture.rollout("approve --yes").await.ends(7, &["cluster c could not be judged"]);
    assert_eq!(fixture.contents().await, ["one=1", "one=1", ""]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn abort_shows_what_it_does_keeps_a_bound_claim_and_can_be_repeated() {
    let fixture = RolloutFixture::new("claim").await;
    fixture.deploy(&config_map("one", "1"), "--context a").await.ends(0, &[]);
    let second = config_map("one", "2") + &config_map("two", "2") + &volume("claim-data");
    fixture.roll_out(&second, &fleet(["", APPROVAL, ""], "")).await.ends(6, &[]);
    let shown = [
        "revert ConfigMap claim/one",
        "DELETE ConfigMap claim/two",
        "keep PersistentVolumeClaim claim-data/data",
    ];
    fixture.rollout("abort --dry-run").await.ends(0, &shown);
    fixture.rollout("abort").await.ends(2, &[]).notes(&["add --yes"]);
    let mut asking = fixture.user.on_terminal("switchyard rollout abort claim").await;
    asking.until("go back?").await;
    asking.types("n\n").await;
    asking.end().await.ends(3, &shown);
    assert_eq!(fixture.contents().await, ["one=2 two=2", "", ""]);

    fixture.proxies[0].add(Rule::patch("/configmaps/one", Fault::Respond(Canned::status(403))));
    fixture
        .rollout("abort --yes")
        .await
        .ends(4, &["paused", "could not be fully rolled back"])
        .notes(&shown);
    fixture.proxies[0].clear();
    let kept = [
        "PersistentVolumeClaim claim-data/data is kept",
        "Namespace claim-data is kept",
        "1 rolled back a",
    ];
    fixture.rollout("abort --yes").await.ends(0, &kept);
    assert_eq!(fixture.contents().await, ["one=1", "", ""]);
    let states = "get -n claim-data pvc/data pv/claim-data namespace/claim-data --no-headers";
    let states = fixture.kubectl("a", states).await;
    assert!(states.matches("Bound").count() == 2 && !states.contains("Terminating"), "{states}");
    fixture.user.run("switchyard status claim --context a").await.ends(0, &[]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn going_back_deletes_a_custom_resource_only_if_it_is_known_to_own_no_claim() {
    let fixture = RolloutFixture::new("owners").await;
    let served = json!({
        "name": "v1",
        "served": true,
        "storage": true,
        "schema": {"openAPIV3Schema": {"type": "object"}},
    });
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "databases.owners.test"},
        "spec": {
            "group": "owners.test",
            "scope": "Namespaced",
            "names": {"kind": "Database", "plural": "databases"},
            "versions": [served],
        },
    });
    let database = |name: &str| {
        format!("---\n{{apiVersion: owners.test/v1, kind: Database, metadata: {{name: {name}}}}}\n")
    };
    let stages = fleet(["", APPROVAL, ""], "");
    let first = format!("---\n{crd}\n") + &database("full") + &database("empty");
    fixture.roll_out(&first, &stages).await.ends(6, &[]);
    let uid =
        fixture.kubectl("a", "get databases.owners.test full -o jsonpath={.metadata.uid}").await;
    let owner =
        json!({"apiVersion": "owners.test/v1", "kind": "Database", "name": "full", "uid": uid});
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data", "ownerReferences": [owner]},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}},
            "volumeName": "data",
        },
    });
    fixture.user.write("claim.json", &claim.to_string());
    fixture.kubectl("a", "create -f claim.json").await;
    fixture.rollout("abort --yes").await.ends(0, &["Database owners/full is kept", "owners/data"]);
    assert_eq!(
        fixture.kubectl("a", "get databases.owners.test -o jsonpath={..metadata.name}").await,
        "full"
    );

    fixture.roll_out(&first, &stages).await.ends(6, &[]);
    fixture.proxies[0]
        .add(Rule::get("/persistentvolumeclaims", Fault::Respond(Canned::status(403))));
    fixture
        .rollout("abort --yes")
        .await
        .ends(0, &["Database owners/empty is kept", "could not be checked"]);
    assert_eq!(
        fixture.kubectl("a", "get databases.owners.test -o jsonpath={..metadata.name}").await,
        "empty full"
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn stage_needs_a_cluster_that_passes_and_a_kept_object_does_not_prevent_a_retry() {
    let fixture = RolloutFixture::new("kept").await;
    let kept = "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: kept, \
                annotations: {helm.sh/resource-policy: keep}}}\n";
    let manifests = kept.to_owned() + &hook("check", "post-install,post-upgrade");
    let settings = ["", "", "maxFailures: 1, approval: true"];
    let line =
        fixture.line(&manifests, &fleet(settings, &FAILS_LAST.replace("rollBackAll", "pause")));
    fixture.user.run(&format!("{line} --yes --context c")).await.ends(6, &[]);
    let failed = [
        "stage third needs one cluster that passes",
        "ConfigMap kept/kept is kept",
        "failed and rolled back",
    ];
    fixture.rollout("approve --yes").await.ends(4, &failed);
    fixture.rollout("resume --retry").await.ends(6, &["because cluster c is tried again"]);

    // A later dry run must not hide how the rollout has ended.
    fixture.rollout("abort --yes").await.ends(0, &[]);
    fixture.user.run(&format!("{line} --dry-run --context c")).await.ends(0, &[]);
    fixture.rollout("watch").await.ends(4, &["aborted"]);
    fixture
        .user
        .run(&format!("{line} --yes --context c,cc"))
        .await
        .ends(2, &[])
        .notes(&["--context names cc"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollout_repeats_what_its_runs_warn_of_and_ends_at_once_if_nothing_changes() {
    let fixture = RolloutFixture::scripted("notes").await;
    fixture
        .deploy(&(config_map("one", "1") + &config_map("old", "1")), "--context a,b,c")
        .await
        .ends(0, &[]);
    fixture.proxies[2].scripted().edit("/api/v1/namespaces/notes/configmaps/one", |object| {
        object["metadata"]["annotations"]["switchyard.dev/apply"] = "paused".into();
    });
    let line = |stages| {
        fixture.line(&config_map("one", "2"), &fleet(stages, "")).replace("--prune", "--yes")
    };
    let output = fixture.user.run(&format!("{} --on-failure continue", line([""; 3]))).await;
    output.ends(
        0,
        &[
            "on a, b, c, left over from an earlier version, and not pruned: ConfigMap notes/old",
            "paused",
        ],
    );
    output.notes(&["--on-failure has no effect"]);

    fixture
        .user
        .run(&line(["soak: 10m", APPROVAL, ""]))
        .await
        .ends(0, &["every cluster has this version already"]);
    let validate = "switchyard validate -f app.yaml --fleet fleet.yaml";
    fixture
        .user
        .write("fleet.yaml", &fleet(["runTests: true", "", ""], "").replace("- {name: third", "#"));
    fixture
        .user
        .run(validate)
        .await
        .ends(2, &[])
        .notes(&["no stage selects c", "no test hook would run on cluster a"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn failed_soak_and_its_rollback_mask_the_former_value_of_a_secret() {
    let fixture = RolloutFixture::new("former").await;
    let schema = json!({
        "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
    });
    let served = json!({
        "name": "v1",
        "served": true,
        "storage": true,
        "subresources": {"status": {}},
        "schema": schema,
    });
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "logins.former.test"},
        "spec": {
            "group": "former.test",
            "scope": "Namespaced",
            "names": {"kind": "Login", "plural": "logins"},
            "versions": [served],
        },
    });
    let version = |password: &str| {
        let login = "{apiVersion: former.test/v1, kind: Login, metadata: {name: db}}";
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "db"},
            "stringData": {"key": password},
        });
        format!("---\n{crd}\n---\n{login}\n---\n{secret}\n")
    };
    let report = async |is_ready: &str| {
        let condition =
            json!({"type": "Ready", "status": is_ready, "message": "refused former-password"});
        let status = json!({"status": {"conditions": [condition]}});
        fixture
            .kubectl(
                "a",
                &format!("patch login db --subresource status --type merge -p '{status}'"),
            )
            .await
    };
    fixture.user.write("first.yaml", &version("former-password"));
    fixture
        .user
        .run("switchyard deploy -f first.yaml --name former -n former --context a -y")
        .await
        .ends(0, &[]);
    report("True").await;
    let line = fixture.line(&version("present-password"), &fleet(["soak: 5m", "", ""], ""));
    let mut running = fixture
        .user
        .start(&format!("{} --yes --context a", line.replace("--timeout 2m", "--timeout 15s")))
        .await;
    running.until("a soaking").await;
    report("False").await;
    let output = running.end().await;
    output.ends(4, &["refused [redacted]", "after the rollback"]);
    assert!(
        !output.out.contains("former-password") && !output.err.contains("former-password"),
        "{}",
        output.out
    );
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn rollout_whose_key_is_lost_can_be_deleted() {
    let fixture = RolloutFixture::scripted("lost-key").await;
    let store = "--store sqlite://lost.db";
    let line = format!(
        "{} --yes {store}",
        fixture.line(&config_map("one", "1"), &fleet([APPROVAL, "", ""], ""))
    );
    fixture.user.run(&line).await.ends(6, &[]);
    let listed = fixture.user.run(&format!("switchyard rollout list -o json {store}")).await.json();
    let abort = format!(
        "switchyard rollout abort {} {store}",
        listed[0]["rollout"]["rolloutId"].as_str().unwrap()
    );
    // The key is changed, and the old one is dropped too early.
    let new_key = format!("{}=\n", "A".repeat(43));
    let old_key = std::fs::read_to_string(fixture.user.folder.path().join("lost.db.key")).unwrap();
    fixture.user.write("lost.db.key", &format!("{new_key}{old_key}"));
    fixture
        .user
        .run(&format!(
            "switchyard deploy -f app.yaml --name other -n lost-key --context c -y {store}"
        ))
        .await
        .ends(0, &[]);
    fixture.user.write("lost.db.key", &new_key);
    let line = format!("{line} --context a");
    fixture.user.run(&line).await.ends(3, &[]).notes(&["is still open"]);
    fixture.user.run(&abort).await.notes(&["abort --keep"]);
    fixture.user.run(&format!("{abort} --keep")).await.ends(0, &["was deleted from the store"]);
    fixture.user.run(&line).await.ends(6, &[]);
}
