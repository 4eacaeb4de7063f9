//! `k8s/components` and `k8s/monitoring`: the programs start as their pods would, pass their
//! probes, and serve every metric that is queried. Also runs the example of docs/services/store.md.

use std::{collections::BTreeSet, process::Command};

use anyhow::ensure;
use k8s_openapi::api::{
    apps::v1::Deployment,
    core::v1::{ConfigMap, PodSpec, PodTemplateSpec},
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
};
use kube::Api;
use serde_json::{Value, json};
use switchyard_proto::v1::{ListRunsRequest, Verdict};
use switchyard_tests::{
    client::{self, Client},
    fleet::KeyFile,
    harness::{
        design::Design,
        metrics::{address, assert_listed, get, scrape},
        repository::read,
        wait::wait_for,
    },
    programs::{Program, Running},
    sandbox::{Cluster, ControlPlane, Folder, Postgres, Sandbox, Tool, Toolbox},
};

use super::kustomize::apply;

/// The Secret that docs/services/kubernetes.md tells users to create.
const SECRET: &str = "switchyard-store";

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn programs_start_as_in_the_overlay_and_serve_what_dashboard_and_alerts_query() {
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let cluster = control_plane.first();
    apply(cluster, "overlays/ha").await;
    let kube = cluster.client().await.unwrap();
    let planner = replicated(&kube, Program::Planner).await;
    let executor = replicated(&kube, Program::Executor).await;

    let Some(postgres) = Postgres::shared().await.unwrap() else { return };
    let secrets = Secrets::new(cluster, postgres).await;
    let readme = read("docs/services/kubernetes.md");
    assert!(
        readme.contains(&format!("secret generic {SECRET} --from-file=key="))
            && readme.contains("-literal=url=")
    );
    let planner = secrets.start(Program::Planner, &planner).await;
    let first = secrets.start(Program::Executor, &executor).await;
    let second = secrets.start(Program::Executor, &executor).await;
    // Some metrics exist only with TLS and callers.
    apply(cluster, "overlays/production").await;
    let for_teams =
        secrets.start(Program::Executor, &replicated(&kube, Program::Executor).await).await;

    let client = Client::connect(&planner.url(), &first.url()).await.unwrap();
    let request =
        client::deploy(Design::new().config_map("settings", "default", &[]).text(), &["main"]);
    let access = vec![client::kubeconfig("main", cluster.kubeconfig_admin().to_string())];
    assert_eq!(client.run(request.clone(), access).await.unwrap().verdict(), Verdict::Succeeded);
    // Refusals have no series before the first one.
    client.run(request, Vec::new()).await.unwrap_err();
    let mut other = Client::connect(&planner.url(), &second.url()).await.unwrap().executor();
    assert_eq!(
        other.list_runs(ListRunsRequest::default()).await.unwrap().into_inner().runs.len(),
        1
    );

    // The end of a run or call may be counted after the client has seen it.
    let addresses = [address(&planner).await, address(&first).await, address(&for_teams).await];
    let queries = queries();
    let metrics = wait_for(async || {
        let metrics = addresses.each_ref().map(|address| get(address, "/metrics")).join("\n");
        let missing: BTreeSet<_> =
            queries.iter().flat_map(|(query, text)| missing(query, text, &metrics)).collect();
        ensure!(missing.is_empty(), "{missing:?} are not in\n{metrics}");
        Ok(metrics)
    })
    .await;
    assert_listed(&metrics);
}

/// Checks that a program has several pods, which are spread, protected and open to Prometheus.
/// Returns their spec.
async fn replicated(kube: &kube::Client, program: Program) -> PodSpec {
    let name = program.name();
    let deployment =
        Api::<Deployment>::namespaced(kube.clone(), "switchyard").get(name).await.unwrap().spec;
    let budget =
        Api::<PodDisruptionBudget>::namespaced(kube.clone(), "switchyard").get(name).await.unwrap();
    let policy = Api::<NetworkPolicy>::namespaced(kube.clone(), "switchyard")
        .get("switchyard-metrics")
        .await
        .unwrap();
    let PodTemplateSpec { metadata: Some(metadata), spec: Some(pod) } = deployment.template else {
        panic!("{name}")
    };
    assert!(deployment.replicas > Some(1), "{name}");
    assert_eq!(json!(deployment.strategy)["rollingUpdate"]["maxUnavailable"], 0, "{name}");
    assert_eq!(budget.spec.unwrap().selector.as_ref(), Some(&deployment.selector));
    let spread = pod.topology_spread_constraints.as_ref().unwrap();
    assert!(spread.iter().any(|over| over.topology_key == "kubernetes.io/hostname"), "{spread:?}");
    assert!(
        spread.iter().all(|over| over.label_selector.as_ref() == Some(&deployment.selector)),
        "{spread:?}"
    );

    let container = &pod.containers[0];
    let policy = json!(policy.spec);
    let port = container
        .ports
        .iter()
        .flatten()
        .find(|port| port.name.as_deref() == Some("metrics"))
        .unwrap();
    let listen = container
        .env
        .iter()
        .flatten()
        .find(|variable| variable.name == "SWITCHYARD_METRICS_LISTEN")
        .unwrap();
    assert_eq!(listen.value, Some(format!("0.0.0.0:{}", port.container_port)));
    assert_eq!(
        metadata.annotations.unwrap()["prometheus.io/port"],
        port.container_port.to_string()
    );
    assert_eq!(
        policy["ingress"][0]["ports"],
        json!([{"port": port.container_port, "protocol": "TCP"}])
    );
    assert!(
        policy["podSelector"]["matchExpressions"][0]["values"]
            .as_array()
            .unwrap()
            .contains(&json!(name))
    );
    pod
}

#[tokio::test]
#[cfg_attr(not(long), ignore = "long")]
async fn every_combination_of_the_components_starts_and_passes_its_probes() {
    let Some(postgres) = Postgres::shared().await.unwrap() else { return };
    let secrets = Secrets::new(Sandbox::shared().await.unwrap().east(), postgres).await;
    let folder = Folder::new("overlay").unwrap();
    let tools = Toolbox::get(&[Tool::Kubectl]).await.unwrap();
    std::os::unix::fs::symlink(
        concat!(env!("CARGO_MANIFEST_DIR"), "/../k8s"),
        folder.path().join("k8s"),
    )
    .unwrap();
    let all = [
        "",
        "ha",
        "teams",
        "monitoring",
        "ha teams",
        "ha monitoring",
        "teams monitoring",
        "ha teams monitoring",
        "registration",
        "insecure-listen ha",
        "ha teams monitoring registration",
        "registration monitoring teams ha",
    ];
    for chosen in all {
        let components: Vec<_> =
            chosen.split_whitespace().map(|name| format!("k8s/components/{name}")).collect();
        folder
            .write(
                "kustomization.yaml",
                &json!({"resources": ["k8s/base"], "components": components}).to_string(),
            )
            .unwrap();
        let output = tools
            .command(Tool::Kubectl)
            .unwrap()
            .arg("kustomize")
            .arg(folder.path())
            .output()
            .unwrap();
        assert!(output.status.success(), "{chosen}: {output:?}");
        let documents = str::from_utf8(&output.stdout).unwrap().split("\n---\n");
        let objects: Vec<Value> =
            documents.map(|text| serde_saphyr::from_str(text).unwrap()).collect();
        for program in [Program::Planner, Program::Executor] {
            let deployment = objects.iter().find(|object| {
                object["kind"] == "Deployment" && object["metadata"]["name"] == program.name()
            });
            let pod = &deployment.unwrap()["spec"]["template"]["spec"];
            let running =
                secrets.start(program, &serde_json::from_value(pod.clone()).unwrap()).await;
            let container = &pod["containers"][0];
            let probes = [&container["readinessProbe"], &container["livenessProbe"]]
                .into_iter()
                .chain(container.get("startupProbe"));
            for container_probe in probes {
                assert!(
                    probe(&running, container, container_probe).await,
                    "{chosen}, {program:?}: {container_probe}"
                );
            }
            assert_eq!(
                running.log().contains(r#""tls":true"#),
                chosen.contains("teams"),
                "{chosen}"
            );
            assert_eq!(
                running.log().contains("adapters can register"),
                chosen.contains("registration") && program == Program::Planner
            );
            if chosen.contains("monitoring") {
                let metrics = scrape(&running).await;
                let wanted = [
                    chosen.contains("ha") && program == Program::Executor,
                    chosen.contains("teams"),
                ];
                assert_eq!(
                    ["switchyard_store_up", "switchyard_auth_reviews"]
                        .map(|metric| metrics.contains(metric)),
                    wanted,
                    "{chosen}"
                );
            }
        }
    }
}

/// Calls a probe as the kubelet does, which speaks gRPC only in plaintext.
async fn probe(running: &Running, container: &Value, probe: &Value) -> bool {
    let handlers: Vec<_> =
        probe.as_object().unwrap().iter().filter(|(_, field)| field.is_object()).collect();
    let [(kind, handler)] = handlers[..] else { panic!("a probe has one handler: {probe}") };
    let listens = |place: &str| {
        container[place].to_string().contains(&format!("0.0.0.0:{}\"", handler["port"]))
    };
    assert!(listens("args") || listens("env"), "{probe}");
    let address =
        if listens("args") { running.address().to_string() } else { address(running).await };
    match kind.as_str() {
        "tcpSocket" => std::net::TcpStream::connect(address).is_ok(),
        "httpGet" => get(&address, handler["path"].as_str().unwrap()).starts_with("HTTP/1.1 200"),
        _ => {
            let mut grpcurl =
                Toolbox::get(&[Tool::Grpcurl]).await.unwrap().command(Tool::Grpcurl).unwrap();
            let output = grpcurl
                .args(["-plaintext", &address, "grpc.health.v1.Health/Check"])
                .output()
                .unwrap();
            String::from_utf8_lossy(&output.stdout).contains(r#""SERVING""#)
        }
    }
}

/// A folder for each Secret that users create, and a kubeconfig that stands for the token of a pod.
struct Secrets {
    files: Folder,
    context: String,
}

impl Secrets {
    async fn new(cluster: &Cluster, postgres: &Postgres) -> Self {
        let files = Folder::new("secrets").unwrap();
        let server = cluster.authority().server(&["localhost"]).unwrap();
        for (secret, name, text) in [
            (SECRET, "url", postgres.database().await.unwrap()),
            (SECRET, "key", std::fs::read_to_string(KeyFile::random().unwrap().path()).unwrap()),
            ("switchyard-tls", "tls.crt", server.certificate),
            ("switchyard-tls", "tls.key", server.key),
            ("pod", "kubeconfig", cluster.kubeconfig_admin().to_string()),
        ] {
            std::fs::create_dir_all(files.path().join(secret)).unwrap();
            files.write(&format!("{secret}/{name}"), &text).unwrap();
        }
        Self { files, context: cluster.name().to_owned() }
    }

    /// Starts a program with the flags, variables and files of its pod, but on free ports of
    /// loopback.
    async fn start(&self, program: Program, pod: &PodSpec) -> Running {
        let container = &pod.containers[0];
        let files = self.files.path();
        let mounted = |text: &String| {
            container.volume_mounts.iter().flatten().fold(text.clone(), |text, mount| {
                let volume =
                    pod.volumes.iter().flatten().find(|volume| volume.name == mount.name).unwrap();
                let claim =
                    volume.persistent_volume_claim.as_ref().map(|source| &source.claim_name);
                let Some(name) =
                    volume.secret.as_ref().and_then(|secret| secret.secret_name.as_ref()).or(claim)
                else {
                    return text;
                };
                text.replace(&mount.mount_path, files.join(name).to_str().unwrap())
            })
        };
        let mut flags: Vec<_> = container.args.iter().flatten().map(mounted).collect();
        let variables = container.env.iter().flatten().map(|variable| {
            let reference =
                variable.value_from.as_ref().and_then(|source| source.secret_key_ref.as_ref());
            let of_secret = reference.map(|selector| {
                std::fs::read_to_string(files.join(&selector.name).join(&selector.key)).unwrap()
            });
            (&variable.name, of_secret.or(variable.value.as_ref().map(mounted)).unwrap())
        });
        // On loopback, less is demanded of the flags. So they are first tried as they are, with a
        // port file that cannot be written: the program gets to that only if it accepts them, and
        // then ends before it serves.
        let mut as_rendered = Command::new(program.path().await.unwrap());
        as_rendered.args(flags.iter().map(|flag| {
            if flag.starts_with("--listen=0.0.0.0:") { "--listen=0.0.0.0:0" } else { flag }
        }));
        let output = as_rendered
            .arg("--port-file=/dev/null/port")
            .env_clear()
            .envs(variables.clone())
            .output()
            .unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("/dev/null/port"), "{output:?}");

        flags.retain(|flag| !flag.starts_with("--listen="));
        if let Some(flag) = flags.iter_mut().find(|flag| *flag == "--auth-cluster=in-cluster") {
            *flag = format!("--auth-cluster={}", self.context);
            flags.push(format!("--kubeconfig={}/pod/kubeconfig", files.display()));
        }
        let preparation =
            flags.iter().fold(program.prepare(), |preparation, flag| preparation.arg(flag));
        let preparation = variables.fold(preparation, |preparation, (name, value)| {
            preparation
                .env(name, if value.starts_with("0.0.0.0:") { "127.0.0.1:0" } else { &value })
        });
        preparation.start_serving().await.unwrap()
    }
}

/// Returns the queries of dashboard and alerts, each with the text that is filled from the labels
/// of its result.
fn queries() -> Vec<(String, String)> {
    let dashboard: Value = serde_json::from_str(&read("k8s/monitoring/dashboard.json")).unwrap();
    let alerts: Value = serde_saphyr::from_str(&read("k8s/monitoring/alerts.yaml")).unwrap();
    let within = |list: &Value, key: &str| -> Vec<Value> {
        list.as_array()
            .unwrap()
            .iter()
            .flat_map(|item| item[key].as_array().unwrap().clone())
            .collect()
    };
    let targets = within(&dashboard["panels"], "targets");
    let rules = within(&alerts["groups"], "rules");
    assert!(!targets.is_empty() && !rules.is_empty());
    let variables = dashboard["templating"]["list"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|variable| variable["type"] == "query");
    let texts = (targets.iter().map(|target| (&target["expr"], &target["legendFormat"])))
        .chain(rules.iter().map(|rule| (&rule["expr"], &rule["annotations"])))
        .chain(variables.map(|variable| (&variable["query"], &Value::Null)));
    texts.map(|(query, text)| (query.as_str().unwrap().to_owned(), text.to_string())).collect()
}

/// Returns what a query in PromQL, or the `{{label}}` of its text, names and `metrics` does not
/// have.
fn missing(query: &str, text: &str, metrics: &str) -> Vec<String> {
    /// Keywords, and the labels that Prometheus adds.
    const KNOWN: [&str; 8] = ["by", "or", "unless", "offset", "sum", "count", "job", "instance"];
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '$');
    let mut wanted = Vec::new();
    let mut series: Vec<&str> = Vec::new();
    let mut rest = query;
    while let Some(start) = rest.find(is_word) {
        let (word, after) = rest[start..]
            .split_at(rest[start..].find(|c| !is_word(c)).unwrap_or(rest.len() - start));
        rest = after;
        if let Some(value) = after.strip_prefix("=\"").or(after.strip_prefix("=~\"")) {
            let (value, after_value) = value.split_once('"').unwrap();
            rest = after_value;
            // The values of a regular expression may be those of failures, which have no series
            // yet.
            let value = if after.starts_with("=~") { String::new() } else { format!("{value}\"") };
            wanted.extend((!KNOWN.contains(&word)).then(|| format!("{word}=\"{value}")));
        } else if !after.starts_with('(')
            && word.starts_with(char::is_alphabetic)
            && !KNOWN.contains(&word)
        {
            let before = series.len();
            series
                .extend(metrics.lines().filter(|line| line.split(['{', ' ']).next() == Some(word)));
            // A word that is no metric must be a label of one.
            wanted.extend((series.len() == before).then(|| format!("{word}=\"")));
        }
    }
    let filled = text.split("{{").skip(1).map(|rest| rest.split("}}").next().unwrap().trim());
    let labels = filled
        .filter(|placeholder| !placeholder.starts_with("$value"))
        .map(|placeholder| placeholder.trim_start_matches("$labels."));
    wanted.extend(labels.filter(|label| !KNOWN.contains(label)).map(|label| format!("{label}=\"")));
    wanted.retain(|label| {
        !series.iter().any(|line| ["{", ","].iter().any(|c| line.contains(&format!("{c}{label}"))))
    });
    wanted
}

#[test]
fn unknown_metrics_labels_and_values_are_found() {
    let metrics = "runs_total{result=\"ended\",le=\"1\"} 1\nother{verdict=\"failed\"} 2";
    let check = |query, text| missing(query, text, metrics);
    let good = r#"sum by (job, le) (rate(runs_total{result="ended", le=~"2|3"}[$__range] offset 5m)) * 60"#;
    assert!(check(good, "{{result}} {{ $labels.job }} {{ $value | humanize }}").is_empty());
    assert_eq!(check("rate(runs[5m])", ""), ["runs=\""]);
    assert_eq!(check("sum by (verdict) (runs_total)", ""), ["verdict=\""]);
    assert_eq!(check(r#"runs_total{result="end"}"#, ""), ["result=\"end\""]);
    assert_eq!(check("runs_total", "{{ $labels.reason }}"), ["reason=\""]);
}

#[tokio::test]
async fn earlier_plan_is_deployed_again_as_the_manual_prints_it() {
    let sandbox = Sandbox::shared().await.unwrap();
    let namespace = sandbox.east().namespace_for("earlier-plan").await.unwrap();
    let folder = Folder::new("earlier-plan").unwrap();
    let kubeconfig =
        folder.write("kubeconfig.yaml", &sandbox.control_plane().kubeconfig().to_string()).unwrap();
    let store = format!("sqlite://{}/runs.db", folder.path().display());
    let executor =
        Program::Executor.prepare().arg("--kubeconfig").arg(kubeconfig).arg("--store").arg(store);
    let planner = Program::Planner.prepare().start().await.unwrap();
    let executor = executor.start().await.unwrap();
    let client = Client::connect(&planner.url(), &executor.url()).await.unwrap();
    let design = Design::new().config_map("old", &namespace, &[]);
    let earlier = client.run(client::deploy(design.text(), &["east"]), Vec::new()).await.unwrap();
    let design = design.config_map("new", &namespace, &[]);
    let later = client.run(client::deploy(design.text(), &["east"]), Vec::new()).await.unwrap();
    assert_eq!(later.verdict(), Verdict::Succeeded);

    let tools = [Tool::Grpcurl, Tool::Jq];
    let found = Toolbox::get(&tools).await.unwrap();
    let path = tools
        .map(|tool| found.path(tool).unwrap().parent().unwrap().display().to_string())
        .join(":");
    let page = read("docs/services/store.md");
    let script = page
        .split("```")
        .find(|block| block.contains("{stored:"))
        .unwrap()
        .trim_start_matches("sh");
    let mut shell = Command::new("/bin/sh");
    shell.arg("-ec").arg(script.replace("localhost:7002", &executor.address().to_string()));
    shell.env("PATH", path).env("RUN", &earlier.summary.run_id);
    let output = tokio::task::spawn_blocking(move || shell.output()).await.unwrap().unwrap();

    let printed = String::from_utf8(output.stdout).unwrap();
    assert_eq!(
        printed.matches("VERDICT_SUCCEEDED").count(),
        2,
        "{printed}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let objects = Api::<ConfigMap>::namespaced(sandbox.east().client().await.unwrap(), &namespace);
    assert!(
        objects.get_opt("old").await.unwrap().is_some()
            && objects.get_opt("new").await.unwrap().is_none()
    );
}
