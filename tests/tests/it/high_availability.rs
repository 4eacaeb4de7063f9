//! `k8s/overlays/ha` and `k8s/monitoring`: the programs start as their pods would, and serve every metric that is queried.
//! Also runs the example of docs/runs.md.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::Command,
    time::{Duration, Instant},
};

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
    programs::{Program, Running},
    sandbox::{ControlPlane, Folder, Postgres, Sandbox, Tool, Toolbox},
};

use crate::{
    design::Design,
    manifests::apply,
    metrics::{address, get},
    readme::read,
    world::LIMIT,
};

/// The Secret that k8s/README.md tells users to create.
const SECRET: &str = "switchyard-store";

#[tokio::test]
async fn programs_start_as_in_the_overlay_and_serve_what_dashboard_and_alerts_query() {
    let control_plane = ControlPlane::builder().start().await.unwrap();
    let cluster = control_plane.first();
    apply(cluster, "overlays/ha").await;
    let kube = cluster.client().await.unwrap();
    let planner = replicated(&kube, Program::Planner).await;
    let executor = replicated(&kube, Program::Executor).await;

    let Some(postgres) = Postgres::start().await.unwrap() else { return };
    let key = std::fs::read_to_string(KeyFile::random().unwrap().path()).unwrap();
    let secret = BTreeMap::from([("url", postgres.database().await.unwrap()), ("key", key)]);
    let readme = read("k8s/README.md");
    assert!(readme.contains(&format!("secret generic {SECRET} --from-file=key=")) && readme.contains("-literal=url="));
    let (planner, _) = start(Program::Planner, &planner, &secret).await;
    let (first, _files) = start(Program::Executor, &executor, &secret).await;
    let (second, _files) = start(Program::Executor, &executor, &secret).await;

    let client = Client::connect(&planner.url(), &first.url()).await.unwrap();
    let request = client::deploy(Design::new().config_map("settings", "default", &[]).text(), &["main"]);
    let access = vec![client::kubeconfig("main", cluster.kubeconfig_admin().to_string())];
    assert_eq!(client.run(request.clone(), access).await.unwrap().verdict(), Verdict::Succeeded);
    // Refusals have no series before the first one.
    client.run(request, Vec::new()).await.unwrap_err();
    let mut other = Client::connect(&planner.url(), &second.url()).await.unwrap().executor();
    assert_eq!(other.list_runs(ListRunsRequest::default()).await.unwrap().into_inner().runs.len(), 1);

    // The end of a run or call may be counted after the client has seen it.
    let (addresses, queries, began) = ([address(&planner), address(&first)], queries(), Instant::now());
    loop {
        let metrics = addresses.each_ref().map(|address| get(address, "/metrics")).join("\n");
        let missing: BTreeSet<_> = queries.iter().flat_map(|(query, text)| missing(query, text, &metrics)).collect();
        if missing.is_empty() {
            break;
        }
        assert!(began.elapsed() < LIMIT, "{missing:?} are not in\n{metrics}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Checks that a program has several pods, which are spread, protected and open to Prometheus. Returns their spec.
async fn replicated(kube: &kube::Client, program: Program) -> PodSpec {
    let name = program.name();
    let deployment = Api::<Deployment>::namespaced(kube.clone(), "switchyard").get(name).await.unwrap().spec;
    let budget = Api::<PodDisruptionBudget>::namespaced(kube.clone(), "switchyard").get(name).await.unwrap();
    let policy = Api::<NetworkPolicy>::namespaced(kube.clone(), "switchyard").get("switchyard-metrics").await.unwrap();
    let PodTemplateSpec { metadata: Some(metadata), spec: Some(pod) } = deployment.template else { panic!("{name}") };
    assert!(deployment.replicas > Some(1), "{name}");
    assert_eq!(json!(deployment.strategy)["rollingUpdate"]["maxUnavailable"], 0, "{name}");
    assert_eq!(budget.spec.unwrap().selector.as_ref(), Some(&deployment.selector));
    let spread = pod.topology_spread_constraints.as_ref().unwrap();
    assert!(spread.iter().any(|over| over.topology_key == "kubernetes.io/hostname"), "{spread:?}");
    assert!(spread.iter().all(|over| over.label_selector.as_ref() == Some(&deployment.selector)), "{spread:?}");

    let (container, policy) = (&pod.containers[0], json!(policy.spec));
    let port = container.ports.iter().flatten().find(|port| port.name.as_deref() == Some("metrics")).unwrap();
    let listen = container.env.iter().flatten().find(|variable| variable.name == "SWITCHYARD_METRICS_LISTEN").unwrap();
    assert_eq!(listen.value, Some(format!("0.0.0.0:{}", port.container_port)));
    assert_eq!(metadata.annotations.unwrap()["prometheus.io/port"], port.container_port.to_string());
    assert_eq!(policy["ingress"][0]["ports"], json!([{"port": port.container_port, "protocol": "TCP"}]));
    assert!(policy["podSelector"]["matchExpressions"][0]["values"].as_array().unwrap().contains(&json!(name)));
    pod
}

/// Starts a program with the flags, variables and files of its pod, but on free ports of loopback.
async fn start(program: Program, pod: &PodSpec, secret: &BTreeMap<&str, String>) -> (Running, Folder) {
    let container = &pod.containers[0];
    let files = Folder::new("secret").unwrap();
    for (name, text) in secret {
        files.write(name, text).unwrap();
    }
    let is_secret = |name: &str| {
        let volume = pod.volumes.iter().flatten().find(|volume| volume.name == name).unwrap();
        volume.secret.as_ref().is_some_and(|source| source.secret_name.as_deref() == Some(SECRET))
    };
    let mount = container.volume_mounts.iter().flatten().find(|mount| is_secret(&mount.name));
    let flags = container.args.iter().flatten().filter(|flag| !flag.starts_with("--listen="));
    let mut preparation = flags.fold(program.prepare(), |preparation, flag| preparation.arg(flag));
    for variable in container.env.iter().flatten() {
        let value = match (&variable.value, &variable.value_from) {
            (Some(value), _) if value.starts_with("0.0.0.0:") => "127.0.0.1:0".to_owned(),
            (Some(path), _) => path.replace(&mount.unwrap().mount_path, files.path().to_str().unwrap()),
            (None, source) => {
                let reference = source.as_ref().unwrap().secret_key_ref.as_ref().unwrap();
                assert_eq!(reference.name, SECRET);
                secret[reference.key.as_str()].clone()
            }
        };
        preparation = preparation.env(&variable.name, value);
    }
    (preparation.start().await.unwrap(), files)
}

/// Returns the queries of dashboard and alerts, each with the text that is filled from the labels of its result.
fn queries() -> Vec<(String, String)> {
    let dashboard: Value = serde_json::from_str(&read("k8s/monitoring/dashboard.json")).unwrap();
    let alerts: Value = serde_saphyr::from_str(&read("k8s/monitoring/alerts.yaml")).unwrap();
    let within = |list: &Value, key: &str| -> Vec<Value> {
        list.as_array().unwrap().iter().flat_map(|item| item[key].as_array().unwrap().clone()).collect()
    };
    let (targets, rules) = (within(&dashboard["panels"], "targets"), within(&alerts["groups"], "rules"));
    assert!(!targets.is_empty() && !rules.is_empty());
    let variables = dashboard["templating"]["list"].as_array().unwrap().iter().filter(|it| it["type"] == "query");
    let texts = (targets.iter().map(|target| (&target["expr"], &target["legendFormat"])))
        .chain(rules.iter().map(|rule| (&rule["expr"], &rule["annotations"])))
        .chain(variables.map(|variable| (&variable["query"], &Value::Null)));
    texts.map(|(query, text)| (query.as_str().unwrap().to_owned(), text.to_string())).collect()
}

/// Returns what a query in PromQL, or the `{{label}}` of its text, names and `metrics` does not have.
fn missing(query: &str, text: &str, metrics: &str) -> Vec<String> {
    /// Keywords, and the labels that Prometheus adds.
    const KNOWN: [&str; 8] = ["by", "or", "unless", "offset", "sum", "count", "job", "instance"];
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '$');
    let mut wanted = Vec::new();
    let mut series: Vec<&str> = Vec::new();
    let mut rest = query;
    while let Some(start) = rest.find(is_word) {
        let (word, after) = rest[start..].split_at(rest[start..].find(|c| !is_word(c)).unwrap_or(rest.len() - start));
        rest = after;
        if let Some(value) = after.strip_prefix("=\"").or(after.strip_prefix("=~\"")) {
            let (value, after_value) = value.split_once('"').unwrap();
            rest = after_value;
            // The values of a regular expression may be those of failures, which have no series yet.
            let value = if after.starts_with("=~") { String::new() } else { format!("{value}\"") };
            wanted.extend((!KNOWN.contains(&word)).then(|| format!("{word}=\"{value}")));
        } else if !after.starts_with('(') && word.starts_with(char::is_alphabetic) && !KNOWN.contains(&word) {
            let before = series.len();
            series.extend(metrics.lines().filter(|line| line.split(['{', ' ']).next() == Some(word)));
            // A word that is no metric must be a label of one.
            wanted.extend((series.len() == before).then(|| format!("{word}=\"")));
        }
    }
    let filled = text.split("{{").skip(1).map(|rest| rest.split("}}").next().unwrap().trim());
    let labels = filled.filter(|it| !it.starts_with("$value")).map(|it| it.trim_start_matches("$labels."));
    wanted.extend(labels.filter(|label| !KNOWN.contains(label)).map(|label| format!("{label}=\"")));
    wanted.retain(|label| !series.iter().any(|line| ["{", ","].iter().any(|c| line.contains(&format!("{c}{label}")))));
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
    let world = Sandbox::shared().await.unwrap();
    let namespace = world.east().namespace_for("earlier-plan").await.unwrap();
    let folder = Folder::new("earlier-plan").unwrap();
    let kubeconfig = folder.write("kubeconfig.yaml", &world.control_plane().kubeconfig().to_string()).unwrap();
    let store = format!("sqlite://{}/runs.db", folder.path().display());
    let executor = Program::Executor.prepare().arg("--kubeconfig").arg(kubeconfig).arg("--store").arg(store);
    let (planner, executor) = (Program::Planner.prepare().start().await.unwrap(), executor.start().await.unwrap());
    let client = Client::connect(&planner.url(), &executor.url()).await.unwrap();
    let design = Design::new().config_map("old", &namespace, &[]);
    let earlier = client.run(client::deploy(design.text(), &["east"]), Vec::new()).await.unwrap();
    let design = design.config_map("new", &namespace, &[]);
    let later = client.run(client::deploy(design.text(), &["east"]), Vec::new()).await.unwrap();
    assert_eq!(later.verdict(), Verdict::Succeeded);

    let tools = [Tool::Grpcurl, Tool::Jq];
    let found = Toolbox::get(&tools).await.unwrap();
    let path = tools.map(|tool| found.path(tool).unwrap().parent().unwrap().display().to_string()).join(":");
    let page = read("docs/runs.md");
    let script = page.split("```").find(|block| block.contains("{stored:")).unwrap().trim_start_matches("sh");
    let mut shell = Command::new("/bin/sh");
    shell.arg("-ec").arg(script.replace("localhost:7002", &executor.address().to_string()));
    shell.env("PATH", path).env("RUN", &earlier.summary.run_id);
    let output = tokio::task::spawn_blocking(move || shell.output()).await.unwrap().unwrap();

    let printed = String::from_utf8(output.stdout).unwrap();
    assert_eq!(printed.matches("VERDICT_SUCCEEDED").count(), 2, "{printed}{}", String::from_utf8_lossy(&output.stderr));
    let objects = Api::<ConfigMap>::namespaced(world.east().client().await.unwrap(), &namespace);
    assert!(objects.get_opt("old").await.unwrap().is_some() && objects.get_opt("new").await.unwrap().is_none());
}
