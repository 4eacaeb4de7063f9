//! Random charts go through their life with helm on one cluster and with the command on another,
//! and both clusters have to agree.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};
use switchyard_proto::v1;
use switchyard_tests::{
    harness::{
        api::ClusterApi,
        chart_server::{ChartRequest, ChartServer},
        control_planes::heavy,
        controllers::end_job,
        objects::{text, with},
        random::Rng,
        seeds::seeds,
        user::User,
        wait::LIMIT,
    },
    sandbox::{Cluster, ControlPlane, Tool},
};

const EVENTS: [&str; 9] = [
    "pre-install",
    "post-install",
    "pre-upgrade",
    "post-upgrade",
    "pre-rollback",
    "post-rollback",
    "pre-delete",
    "post-delete",
    "test",
];
/// With the others, Helm fails if the object of an earlier run is there, and we replace it.
const POLICIES: [&str; 6] = [
    "",
    "before-hook-creation",
    "hook-succeeded",
    "hook-succeeded,hook-failed",
    "before-hook-creation,hook-succeeded",
    "before-hook-creation,hook-failed",
];

fn object(name: &str, is_job: bool, annotations: Value) -> String {
    let metadata = json!({
        "name": name,
        "labels": {"version": "v{{ .Values.version }}"},
        "annotations": annotations,
    });
    let pod = json!({
        "restartPolicy": "Never",
        "containers": [{"name": "c", "image": "i:{{ .Values.version }}"}],
    });
    match is_job {
        true => {
            json!({
                "apiVersion": "batch/v1",
                "kind": "Job",
                "metadata": metadata,
                "spec": {"template": {"spec": pod}},
            })
        }
        false => json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}),
    }
    .to_string()
}

fn hook(rng: &mut Rng, name: &str, events: &[&str], is_job: bool) -> String {
    let mut annotations = json!({"helm.sh/hook": events.join(",")});
    if rng.percent(70) {
        annotations["helm.sh/hook-weight"] = (*rng.one_of(&["-10", "-1", "0", "2", "10"])).into();
    }
    if let Some(policy) = Some(*rng.one_of(&POLICIES)).filter(|policy| !policy.is_empty()) {
        annotations["helm.sh/hook-delete-policy"] = policy.into();
    }
    object(name, is_job, annotations)
}

/// Returns templates with two hooks for each event at least. Version 1 has an object that the
/// others lack, and a hook of version 3 fails.
fn templates(rng: &mut Rng) -> Vec<(String, String)> {
    let only_in = |version: u8, text: String| {
        format!("{{{{ if eq (int .Values.version) {version} }}}}\n{text}\n{{{{ end }}}}")
    };
    let event = *rng.one_of(&["pre-upgrade", "post-upgrade"]);
    let mut texts = vec![
        object("app", false, json!({})),
        only_in(1, object("dropped", false, json!({}))),
        only_in(3, hook(rng, "hook-m-fails", &[event], true)),
    ];
    for (number, event) in EVENTS.iter().enumerate() {
        let mut events: Vec<_> = EVENTS
            .iter()
            .filter(|_| rng.percent(15))
            .chain([event, &EVENTS[(number + 1) % 9]])
            .copied()
            .collect();
        events.sort_unstable();
        events.dedup();
        let name = format!("hook-{}{number}", rng.one_of(&["a", "z"]));
        let is_job = rng.percent(35);
        texts.push(hook(rng, &name, &events, is_job));
    }
    texts
        .into_iter()
        .enumerate()
        .map(|(number, text)| (format!("templates/{number}.yaml"), text))
        .collect()
}

pub(super) async fn list(api: &ClusterApi, path: &str) -> Vec<Value> {
    api.send("GET", path, &Value::Null).await.unwrap()["items"].as_array().unwrap().clone()
}

pub(super) async fn run_jobs(cluster: &Cluster) {
    let api = cluster.api().await;
    loop {
        for job in list(&api, "/apis/batch/v1/jobs")
            .await
            .iter()
            .filter(|job| job["status"]["conditions"].is_null())
        {
            let job = with(&with(job, "apiVersion", "batch/v1"), "kind", "Job");
            end_job(&api, &job, job["metadata"]["name"] != "hook-m-fails").await;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns the version of each object, and the order in which hooks were created and the
/// application was written.
async fn seen(cluster: &Cluster, namespace: &str) -> (BTreeMap<String, String>, Vec<String>) {
    let api = cluster.api().await;
    let marker = uuid::Uuid::new_v4().to_string();
    let mut objects = list(&api, &format!("/apis/batch/v1/namespaces/{namespace}/jobs")).await;
    objects.extend(
        list(&api, &format!("/api/v1/namespaces/{namespace}/configmaps?mark={marker}")).await,
    );
    let version = |object: &Value| {
        (
            text(&object["metadata"]["name"]).to_owned(),
            text(&object["metadata"]["labels"]["version"]).to_owned(),
        )
    };
    cluster.audit_has(LIMIT, |event| event.uri.contains(&marker)).await.unwrap();
    let writes = cluster
        .audit()
        .unwrap()
        .into_iter()
        .filter(|event| event.is_write() && !event.uri.contains("dryRun"));
    let mut order: Vec<_> = writes
        .filter_map(|event| {
            Some((event.code(), event.object.filter(|object| object.namespace == namespace)?.name))
        })
        .filter(|(code, name)| {
            (name.starts_with("hook-") && *code == 201) || (name == "app" && *code < 300)
        })
        .map(|(_, name)| name)
        .collect();
    order.dedup_by(|one, other| one == other && one == "app");
    (objects.iter().map(version).collect(), order)
}

/// Returns the steps of [`compare`] as requests of Deploy.
fn requests_of_deploy(user: &User, namespace: &str) -> [v1::DeployRequest; 6] {
    let mut request = ChartRequest::new(user, "shop", namespace, &["ours"]);
    let without_chart = |operation: v1::Operation| {
        let plan = request.for_plan();
        let plan = v1::PlanRequest { design: None, operation: operation.into(), ..plan };
        v1::DeployRequest { plan: Some(plan), ..Default::default() }
    };
    let [test, undeploy] = [v1::Operation::Test, v1::Operation::Undeploy].map(without_chart);

    let deployment = v1::NamedDeployment {
        name: "shop".into(),
        namespace: namespace.into(),
        clusters: vec!["ours".into()],
        revision: 1,
        ..Default::default()
    };
    let prune = v1::Prune::Delete.into();
    let stored = v1::StoredPlan { deployment: Some(deployment), prune, ..Default::default() };
    let rollback = v1::DeployRequest { rollback: Some(stored), ..Default::default() };

    request.options.prune = prune;
    request.options.create_namespaces = true;
    let version = |number: u8| request.with_values(&format!("version: {number}")).for_deploy();
    [version(1), version(2), version(3), rollback, test, undeploy]
}

async fn compare(control_plane: &ControlPlane, [theirs, ours]: [&Cluster; 2], seeds: Vec<u64>) {
    for seed in seeds {
        let user = User::new(&control_plane.kubeconfig().to_string());
        user.install(if seed % 2 == 0 { Tool::Helm } else { Tool::Helm3 }, "helm").await;
        let templates = templates(&mut Rng(seed));
        user.chart(&templates.iter().map(|(name, text)| (&**name, &**text)).collect::<Vec<_>>());
        let namespace = format!("seed-{seed}");
        let mut first = String::new();
        let place = format!("--name shop -n {namespace} --context ours");
        let deploy = "deploy -y --prune --chart chart";
        let of_deploy = format!("{namespace}-deploy");
        let server = ChartServer::start(&user).await;
        let mut requests = requests_of_deploy(&user, &of_deploy).into_iter();
        for (helm, switchyard, succeeds) in [
            (
                "install shop chart --create-namespace --set version=1",
                format!("{deploy} {place} --create-namespace --set version=1"),
                true,
            ),
            (
                "upgrade shop chart --set version=2",
                format!("{deploy} {place} --set version=2"),
                true,
            ),
            (
                "upgrade shop chart --set version=3",
                format!("{deploy} {place} --set version=3"),
                false,
            ),
            ("rollback shop 1", "rollback -y --prune --to FIRST".into(), true),
            ("test shop", format!("test {place}"), true),
            ("uninstall shop", format!("undeploy -y {place}"), true),
        ] {
            let lines = [
                format!("helm {helm} -n {namespace} --kube-context theirs"),
                format!("switchyard {}", switchyard.replace("FIRST", &first)),
            ];
            let (by_helm, by_us) = tokio::join!(user.run(&lines[0]), user.run(&lines[1]));
            let told = format!(
                "seed {seed}, {helm}\n{by_helm:?}\n{}{}\n{templates:#?}",
                by_us.out, by_us.err
            );
            assert_eq!(
                (by_helm.code == 0, by_us.code),
                (succeeds, if succeeds { 0 } else { 4 }),
                "{told}"
            );
            let expected = seen(theirs, &namespace).await;
            assert!(expected.1.len() >= 5, "{expected:?}");
            assert_eq!(seen(ours, &namespace).await, expected, "{told}");

            let summary = server.client.deploy(requests.next().unwrap()).await.unwrap().summary;
            assert_eq!(summary.verdict() == v1::Verdict::Succeeded, succeeds, "{told}{summary:?}");
            assert_eq!(seen(ours, &of_deploy).await, expected, "through Deploy: {told}");

            if first.is_empty() {
                first =
                    by_us.out.lines().find_map(|line| line.strip_prefix("run ")).unwrap().into();
            }
        }
    }
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn objects_and_the_order_of_hooks_are_those_of_helm() {
    let _turn = heavy().await;
    let control_plane =
        ControlPlane::builder().cluster("theirs").cluster("ours").audit().start().await.unwrap();
    let [theirs, ours] = ["theirs", "ours"].map(|name| control_plane.cluster(name).unwrap());
    tokio::select! {
        _ = async { tokio::join!(run_jobs(theirs), run_jobs(ours)) } => {}
        () = compare(&control_plane, [theirs, ours], seeds(1, 0..8)) => {}
    }
}
