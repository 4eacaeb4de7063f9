//! Tests of the sandbox itself.

mod loopback;
mod scripted_cluster;

use std::{
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use k8s_openapi::{
    api::{
        apps::v1::Deployment,
        core::v1::{ConfigMap, Namespace},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api,
    api::{DeleteParams, PostParams},
};
use serde_json::json;
use switchyard_tests::{
    harness::{clusters::cluster_with_controllers, wait::eventually},
    sandbox::{ControlPlane, Folder, Sandbox, Tool, Toolbox, closed_address, is_alive, suite},
};

/// Generous limit for a busy machine.
const SOON: Duration = Duration::from_secs(300);

fn config_map(name: &str) -> ConfigMap {
    let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
    ConfigMap { metadata, ..ConfigMap::default() }
}

fn code(error: &kube::Error) -> u16 {
    match error {
        kube::Error::Api(status) => status.code,
        _ => 0,
    }
}

#[tokio::test]
async fn an_object_of_one_cluster_is_not_in_the_other() {
    let services = Sandbox::shared().await.unwrap();
    let namespace = services
        .east()
        .namespace_for("an_object_of_one_cluster_is_not_in_the_other")
        .await
        .unwrap();
    let east: Api<ConfigMap> = Api::namespaced(services.east().client().await.unwrap(), &namespace);
    let west: Api<ConfigMap> = Api::namespaced(services.west().client().await.unwrap(), &namespace);

    east.create(&PostParams::default(), &config_map("here")).await.unwrap();

    assert!(east.get_opt("here").await.unwrap().is_some());
    assert!(west.get_opt("here").await.unwrap().is_none());
}

#[tokio::test]
async fn a_token_is_refused_unless_known_and_permitted_only_what_was_granted() {
    let services = Sandbox::shared().await.unwrap();
    let get = async |kubeconfig| {
        let client = services.west().client_as(&kubeconfig).await.unwrap();
        Api::<ConfigMap>::namespaced(client, "default")
            .get("kube-root-ca.crt")
            .await
            .map_err(|error| code(&error))
    };

    assert_eq!(get(services.west().kubeconfig_wrong_token()).await, Err(401));
    assert_eq!(get(services.west().kubeconfig_with_token(Sandbox::OPERATOR_TOKEN)).await, Err(403));
    let viewer = services.west().kubeconfig_for("viewer", &[]).unwrap();
    services.west().grant("viewer", &["get"], "", &["configmaps"]).await.unwrap();
    eventually("the grant to count", async || get(viewer.clone()).await != Err(403)).await;
    assert_eq!(get(viewer).await, Err(404));
}

#[tokio::test]
async fn another_authority_is_not_trusted() {
    let services = Sandbox::shared().await.unwrap();
    let kubeconfig = services.east().kubeconfig_wrong_authority().unwrap();

    let error = services
        .east()
        .client_as(&kubeconfig)
        .await
        .unwrap()
        .apiserver_version()
        .await
        .unwrap_err();

    assert!(format!("{error:?}").contains("UnknownIssuer"), "{error:?}");
}

#[tokio::test]
async fn requests_are_in_the_audit_log_the_metrics_and_the_trace() {
    let services = Sandbox::shared().await.unwrap();
    let east = services.east();
    let namespace = east.namespace_for("requests_are_in_the_audit_log").await.unwrap();
    let client = east.client().await.unwrap();
    // A kind that no other test applies, since the counters are those of the whole API server.
    let before = east.metrics().await.unwrap().requests("APPLY", "limitranges");
    let trace_id = "5af7651916cd43dd8448eb211c80319c";
    let span_id = "b7ad6b7169203331";

    let request = http::Request::patch(format!(
        "/api/v1/namespaces/{namespace}/limitranges/seen?fieldManager=test"
    ))
        .header("content-type", "application/apply-patch+yaml")
        .header("audit-id", "seen-in-the-log")
        .header("traceparent", format!("00-{trace_id}-{span_id}-01"))
        .body(br#"{"apiVersion":"v1","kind":"LimitRange","metadata":{"name":"seen"},"spec":{"limits":[]}}"#.to_vec())
        .unwrap();
    client.request_text(request).await.unwrap();

    let event = east.audit_has(SOON, |event| event.audit_id == "seen-in-the-log").await.unwrap();
    assert_eq!((event.verb.as_str(), event.code()), ("patch", 201));
    assert_eq!(event.user.username, "sandbox-admin");
    assert!(event.is_about("limitranges", &namespace));
    assert!(event.is_write());
    assert_eq!(east.metrics().await.unwrap().requests("APPLY", "limitranges"), before + 1);
    let trace = services
        .collector()
        .wait_for(trace_id, SOON, |trace| {
            // The span of the request ends last, and may be exported after its children.
            trace.of("apiserver").any(|span| span.parent.as_deref() == Some(span_id))
                && trace.of("etcd").count() > 0
        })
        .await
        .unwrap();
    let patch = trace.roots().next().unwrap();
    assert_eq!(patch.parent.as_deref(), Some(span_id));
    assert!(trace.of("etcd").all(|span| trace.is_below(span, patch)), "\n{}", trace.tree());
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn an_api_server_comes_back_with_its_objects() {
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let cluster = control_plane.first();
    let namespace = cluster.namespace_for("an_api_server_comes_back").await.unwrap();
    let maps: Api<ConfigMap> = Api::namespaced(cluster.client().await.unwrap(), &namespace);
    maps.create(&PostParams::default(), &config_map("kept")).await.unwrap();

    cluster.stop_api_server().await;
    maps.get("kept").await.unwrap_err();
    cluster.start_api_server().await.unwrap();

    assert!(maps.get_opt("kept").await.unwrap().is_some());
}

#[tokio::test]
async fn a_cluster_with_controllers_runs_pods_and_removes_namespaces() {
    let cluster = cluster_with_controllers().await;
    let namespace = cluster.namespace_for("a_cluster_with_controllers").await.unwrap();
    let client = cluster.client().await.unwrap();
    let labels = json!({"app": "pretended"});
    let deployment: Deployment = serde_json::from_value(json!({
        "metadata": {"name": "pretended"},
        "spec": {
            "replicas": 2,
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {"containers": [{"name": "main", "image": "nothing"}]},
            },
        },
    }))
    .unwrap();

    let deployments: Api<Deployment> = Api::namespaced(client.clone(), &namespace);
    deployments.create(&PostParams::default(), &deployment).await.unwrap();
    let ready = async || {
        deployments.get("pretended").await.unwrap().status.and_then(|status| status.ready_replicas)
    };
    eventually("the pods to be ready", async || ready().await == Some(2)).await;

    let namespaces: Api<Namespace> = Api::all(client);
    namespaces.delete(&namespace, &DeleteParams::default()).await.unwrap();
    eventually("the namespace to go", async || {
        namespaces.get_opt(&namespace).await.unwrap().is_none()
    })
    .await;
}

#[tokio::test]
async fn a_control_plane_that_cannot_start_says_why() {
    let error = ControlPlane::builder().flag("--no-such-flag").start().await.unwrap_err();

    let text = error.to_string();
    assert!(text.starts_with("kube-apiserver of main ended (exit code 1)"), "{text}");
    assert!(text.contains("unknown flag: --no-such-flag"), "{text}");
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn nothing_is_left_of_a_control_plane_that_was_dropped() {
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let pids = control_plane.pids();
    let folder = control_plane.first().folder().path().to_owned();
    assert_eq!(pids.len(), 2);
    assert!(pids.iter().all(|&pid| is_alive(pid)));

    drop(control_plane);

    assert!(!pids.iter().any(|&pid| is_alive(pid)));
    assert!(!folder.exists());
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn nothing_is_left_of_a_process_that_was_killed() {
    suite::wait();
    // A proxy of the machine must not keep the sandbox from starting. No program can be downloaded
    // through this one.
    Toolbox::get(&[Tool::Etcd, Tool::KubeApiserver]).await.unwrap();
    let mut victim = Command::new(env!("CARGO_BIN_EXE_sandbox-up"))
        .arg("doomed")
        .env("HTTPS_PROXY", format!("http://{}", closed_address()))
        .stdout(Stdio::piped())
        .stdin(Stdio::null())
        .spawn()
        .unwrap();
    let mut pids = Vec::new();
    let mut kubeconfig = PathBuf::new();
    for line in BufReader::new(victim.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        match line.split_once('=') {
            Some(("pid", pid)) => pids.push(pid.parse().unwrap()),
            Some((_, path)) => kubeconfig = Path::new(path).to_owned(),
            None => break,
        }
    }
    assert_eq!(pids.len(), 2);
    assert!(pids.iter().all(|&pid| is_alive(pid)));
    assert!(kubeconfig.exists());

    victim.kill().unwrap();
    victim.wait().unwrap();

    eventually("its processes to end", async || !pids.iter().any(|&pid| is_alive(pid))).await;
    eventually("its folders to go", async || !kubeconfig.exists()).await;
}

/// A machine with an empty cache, whose only programs are scripts of the test.
struct Machine(Folder);

impl Machine {
    fn new() -> Self {
        Self(Folder::new("machine").unwrap())
    }

    fn install(&self, name: &str, script: &str) -> PathBuf {
        let source = self
            .0
            .write("script", &format!("#!/bin/sh\nset -e\nPATH=/usr/bin:/bin\n{script}\n"))
            .unwrap();
        let path = self.0.path().join(name);
        // Copied by another process: a child of another test could inherit our open file, which
        // then cannot be executed.
        assert!(Command::new("install").arg(source).arg(&path).status().unwrap().success());
        path
    }

    /// Runs `sandbox-tools`. Returns its standard output, or its standard error if it fails.
    fn tools(&self, arguments: &[&str], variables: &[(&str, &Path)]) -> Result<String, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sandbox-tools"));
        command
            .args(arguments)
            .env_clear()
            .envs(["PATH", "HOME", "TMPDIR"].map(|key| (key, self.0.path())));
        let output = command.envs(variables.iter().copied()).output().unwrap();
        if output.status.success() {
            return Ok(String::from_utf8(output.stdout).unwrap());
        }
        assert!(output.stdout.is_empty());
        Err(String::from_utf8(output.stderr).unwrap())
    }
}

#[test]
fn without_go_and_programs_one_sentence_says_what_to_install() {
    let expected = "sandbox-tools: cannot build etcd, kube-apiserver without Go: install Go 1.26 \
                    or newer, or set KUBEBUILDER_ASSETS to a folder that has the programs\n";
    assert_eq!(Machine::new().tools(&["etcd", "kube-apiserver"], &[]).unwrap_err(), expected);
}

#[test]
fn an_installed_program_is_used_only_if_it_is_named_and_recent() {
    let machine = Machine::new();
    let kubectl = machine.install("kubectl", "echo v1.37.0");
    let error = machine.tools(&["kubectl"], &[]).unwrap_err();
    assert!(error.contains("cannot build kubectl"), "{error}");

    let variables = [
        ("SWITCHYARD_SANDBOX_KUBECTL", kubectl.as_path()),
        ("KUBEBUILDER_ASSETS", machine.0.path()),
    ];
    for variable in variables {
        assert_eq!(
            machine.tools(&["kubectl"], &[variable]),
            Ok(format!("kubectl={}\n", kubectl.display()))
        );
    }
    machine.install("kubectl", "echo v1.20.0");
    for variable in variables {
        let error = machine.tools(&["kubectl"], &[variable]).unwrap_err();
        assert!(
            error.contains(&format!("kubectl 1.30 or newer: correct {}", variable.0)),
            "{error}"
        );
    }
}

#[test]
fn an_interrupted_installation_falls_back_to_go_and_is_repeated_once() {
    let machine = Machine::new();
    // Like conda, it refuses a prefix that exists.
    let create = r#"until [ "$1" = --prefix ]; do shift; done
        mkdir "$2" "$2/bin"; cd "$2/bin"; touch etcd kube-apiserver kube-controller-manager kube-scheduler"#;
    machine.install("mamba", &format!("{create}; kill -9 $$"));
    let error = machine.tools(&["demo"], &[]).unwrap_err();
    assert!(error.contains("falling back to a build with Go, because mamba failed"), "{error}");
    assert!(error.contains("cannot build etcd"), "{error}");
    assert_eq!(error.matches("mamba failed").count(), 2, "each package is tried once: {error}");

    machine.install("mamba", &format!(r#"{create}; echo "${{3%%=*}}" >> "$HOME/log""#));
    let [first, second] = std::thread::scope(|scope| {
        [(); 2]
            .map(|()| scope.spawn(|| machine.tools(&["demo"], &[]).unwrap()))
            .map(|run| run.join().unwrap())
    });
    assert_eq!(first, second);
    assert!(
        first.starts_with(&format!("etcd={}/.cache/switchyard/conda-", machine.0.path().display())),
        "{first}"
    );
    assert_eq!(
        std::fs::read_to_string(machine.0.path().join("log")).unwrap(),
        "etcd\nkubernetes-server\n"
    );
}
