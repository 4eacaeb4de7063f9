//! The ways in which pods fail, with kubectl as the judge of their causes.

use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use switchyard_tests::sandbox::Node;

use crate::{
    objects::*,
    team::{NodeTeam, has_all},
};

/// All that kubectl tells about the pods of a namespace, and about why there are none.
const KUBECTL: &str = "kubectl describe pods,replicasets,statefulsets,jobs; for pod in $(kubectl \
                       get pods -o name); do kubectl logs $pod -c app; kubectl logs $pod -c wait; \
                       done";

#[derive(Default)]
struct Failure {
    name: &'static str,
    /// What is deployed first, and the text by which kubectl shows that it has started.
    former: Option<(Value, &'static str)>,
    objects: Vec<Value>,
    /// Texts that both kubectl and Switchyard have to show. Scripts print theirs in parts, since
    /// kubectl shows scripts too.
    cause: &'static [&'static str],
    /// Texts that only Switchyard has to show.
    words: &'static [&'static str],
    /// Texts that would mislead.
    never: &'static [&'static str],
}

fn fails(name: &'static str, object: Value, cause: &'static [&'static str]) -> Failure {
    Failure { name, objects: vec![object], cause, ..Failure::default() }
}

fn web_with(script: &str, more: Value) -> Value {
    web(pod(with(probed(script, 0), more)))
}

fn before_the_start() -> Vec<Failure> {
    let mounts = |volume: Value| web(pod_with_volume(container(IDLE), volume));
    let in_pod = |more: Value| with(pod(container(IDLE)), more);
    let from_secret = json!({
        "env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "login", "key": "a"}}}],
    });
    let without_account = in_pod(json!({"serviceAccountName": "nobody"}));
    vec![
        fails(
            "no-image",
            web_with(IDLE, json!({"image": "localhost:5000/shop:9"})),
            &["shop:9", "connection refused"],
        ),
        fails(
            "bad-image-name",
            web_with(IDLE, json!({"image": "localhost:5000/Shop::9"})),
            &["InvalidImageName"],
        ),
        fails(
            "no-secret-for-variable",
            web_with(IDLE, from_secret),
            &[r#"secret "login" not found"#],
        ),
        fails(
            "no-secret-for-volume",
            mounts(json!({"secret": {"secretName": "tls"}})),
            &[r#"secret "tls" not found"#],
        ),
        fails(
            "no-config-map",
            mounts(json!({"configMap": {"name": "site"}})),
            &[r#"configmap "site" not found"#],
        ),
        fails(
            "no-host-path",
            mounts(json!({"hostPath": {"path": "/none", "type": "File"}})),
            &["/none is not a file"],
        ),
        fails(
            "no-claim",
            mounts(json!({"persistentVolumeClaim": {"claimName": "data"}})),
            &[r#""data" not found"#],
        ),
        fails(
            "no-memory",
            web_with(IDLE, json!({"resources": {"requests": {"memory": "9Ti"}}})),
            &["Insufficient memory"],
        ),
        fails(
            "no-node",
            web(in_pod(json!({"nodeSelector": {"has": "gpu"}}))),
            &["didn't match Pod's node affinity"],
        ),
        fails(
            "no-account",
            workload("StatefulSet", "db", without_account),
            &[r#"serviceaccount "nobody" not found"#],
        ),
        fails(
            "runs-as-root",
            web_with(IDLE, json!({"securityContext": {"runAsNonRoot": true}})),
            &["will run as root"],
        ),
        fails(
            "no-program",
            web_with(IDLE, json!({"command": ["/app/server"]})),
            &["/app/server: no such file"],
        ),
    ]
}

fn after_the_start() -> Vec<Failure> {
    let not_found = json!({
        "httpGet": {"path": "/healthz", "port": 8080},
        "periodSeconds": 2,
        "failureThreshold": 2,
    });
    let says = |text: &str| {
        json!({
            "exec": {"command": ["sh", "-c", format!("echo {text} is' 'cold; exit 1")]},
        })
    };
    let slow_probe = with(says("cache"), json!({"timeoutSeconds": 30}));
    let waits = with(
        container(&format!("echo waiting for' 'the database; {IDLE}")),
        json!({"name": "wait"}),
    );
    let long_line =
        "echo first; head -c 400000 /dev/zero | tr '\\0' x; echo; echo no' 'database; exit 1";
    let small = json!({"resources": {"limits": {"memory": "32Mi"}}});
    vec![
        Failure {
            words: &["exit code 7"],
            ..fails(
                "crash",
                web_with("echo lost' 'the database; exit 7", json!({})),
                &["lost the database"],
            )
        },
        fails(
            "exit-zero",
            web_with("echo usage:' 'serve", json!({})),
            &["usage: serve", "Completed"],
        ),
        fails(
            "message",
            web_with("echo bad' 'license >/dev/termination-log; exit 1", json!({})),
            &["bad license"],
        ),
        fails("out-of-memory", web_with("exec tail /dev/zero", small), &["137"]),
        fails("long-line", web_with(long_line, json!({})), &["no database"]),
        fails(
            "tcp-probe",
            web_with(IDLE, json!({})),
            &["Readiness probe failed", "connection refused"],
        ),
        fails(
            "http-probe",
            web_with(SERVE, json!({"readinessProbe": not_found})),
            &["statuscode: 404"],
        ),
        fails(
            "exec-probe",
            web_with(IDLE, json!({"readinessProbe": slow_probe})),
            &["cache is cold"],
        ),
        fails(
            "liveness",
            web_with(IDLE, json!({"livenessProbe": not_found})),
            &["Liveness probe failed"],
        ),
        fails(
            "startup",
            web_with(IDLE, json!({"startupProbe": not_found})),
            &["Startup probe failed"],
        ),
        fails(
            "post-start",
            web_with(IDLE, json!({"lifecycle": {"postStart": says("disk")}})),
            &["FailedPostStartHook"],
        ),
        fails(
            "init-waits",
            web(with(pod(container(IDLE)), json!({"initContainers": [waits]}))),
            &["waiting for the database"],
        ),
        fails(
            "daemon",
            workload("DaemonSet", "agent", pod(probed("echo no' 'socket; exit 1", 0))),
            &["no socket"],
        ),
    ]
}

fn of_pods_that_end() -> Vec<Failure> {
    let once = |pod: Value| bare_pod(with(pod, json!({"restartPolicy": "Never"})));
    let sidecar =
        with(container("exec sleep 1000"), json!({"name": "proxy", "restartPolicy": "Always"}));
    let migrates = pod(container("echo column' 'exists; exit 3"));
    let fills = probed(&format!("head -c 3000000 /dev/zero >/v/big; {IDLE}"), 0);
    vec![
        Failure {
            words: &["exit code 3"],
            ..fails("failed-pod", once(migrates.clone()), &["column exists"])
        },
        Failure {
            words: &["container app ended with exit code 3"],
            never: &["container proxy"],
            ..fails(
                "job-with-sidecar",
                job(with(migrates, json!({"initContainers": [sidecar]}))),
                &["column exists", "BackoffLimitExceeded"],
            )
        },
        fails(
            "evicted",
            once(pod_with_volume(fills, json!({"emptyDir": {"sizeLimit": "1Mi"}}))),
            &["exceeds the limit"],
        ),
    ]
}

fn of_updates() -> Vec<Failure> {
    let recreated = |pod: Value| with_spec(web(pod), json!({"strategy": {"type": "Recreate"}}));
    let lingers = with(
        pod(container("echo is' 'up; exec sleep 1000")),
        json!({"terminationGracePeriodSeconds": 900}),
    );
    vec![
        Failure {
            former: Some((web_with("echo former' 'version; exit 1", json!({})), "former version")),
            never: &["former version"],
            ..fails(
                "former-crashes",
                web_with(&format!("echo new' 'version; {IDLE}"), json!({})),
                &["new version"],
            )
        },
        Failure {
            former: Some((recreated(lingers), "is up")),
            ..fails("former-lingers", recreated(pod(container(IDLE))), &["Terminating"])
        },
    ]
}

/// Returns what is wrong with the three places that report a failure.
async fn complaints(node: &Node, failure: Failure) -> Vec<String> {
    let team = NodeTeam::new(node, &format!("cause-{}", failure.name)).await;
    if let Some((former, sign)) = failure.former {
        team.deploy(&[former], "").await.ends(0, &[]);
        team.until(KUBECTL, &[sign]).await;
    }
    team.deploy(&failure.objects, "").await.ends(0, &[]);
    team.until(KUBECTL, failure.cause).await;
    // Logs and events are there before the kubelet has reported the state of the container that
    // they are about.
    team.until(&format!("switchyard status {}", team.namespace), failure.cause).await;

    let command = team.deploy(&failure.objects, "--wait --timeout 8s --report report.html").await;
    let status = team.status().await;
    let report = std::fs::read_to_string(team.folder.path().join("report.html")).unwrap();
    let report = report.replace("&#34;", "\"").replace("&#39;", "'");
    team.run(&format!("kubectl delete namespace {} --wait=false", team.namespace))
        .await
        .ends(0, &[]);

    println!("{}{}", command.ends(4, &[]).out, status.ends(4, &[]).out);
    let is_right = |text: &str| {
        has_all(text, failure.cause)
            && has_all(text, failure.words)
            && !failure.never.iter().any(|misleading| has_all(text, &[misleading]))
    };
    let places = [("the command", command.out), ("status", status.out), ("the report", report)];
    places
        .iter()
        .filter(|(_, text)| !is_right(text))
        .map(|(place, _)| format!("{}: {place}", failure.name))
        .collect()
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn command_status_and_report_give_the_cause_that_kubectl_gives() {
    let Some(node) = Node::shared().await else { return };
    let failures = [of_pods_that_end(), of_updates(), after_the_start(), before_the_start()]
        .into_iter()
        .flatten();

    let complaints = stream::iter(failures)
        .map(|failure| complaints(node, failure))
        .buffer_unordered(8)
        .concat()
        .await;

    assert_eq!(complaints, [""; 0]);
}
