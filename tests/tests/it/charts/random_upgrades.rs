//! Random charts that depend on their history go through random lives, with helm on one cluster and
//! with the command and Deploy on another. After each step, all three must have the same objects.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use switchyard_proto::v1::{
    ChartInput, DeployRequest, OnFailure, Operation, PlanRequest, Prune, Verdict,
};
use switchyard_tests::{
    harness::{
        chart_server::{ChartRequest, ChartServer},
        control_planes::heavy,
        objects::text,
        random::Rng,
        seeds::seeds,
        user::User,
    },
    sandbox::{Cluster, ControlPlane, Tool},
};

use super::{
    random_hooks::{list, run_jobs},
    templates::when,
};

const DEPLOY: &str = "deploy shop -y --prune --chart chart";

/// The same step for both tools.
#[derive(Debug)]
struct Step {
    helm: String,
    switchyard: String,
    /// The values for Deploy; `None` undeploys.
    values: Option<ChartInput>,
    /// The event of a hook that fails in this version of the chart.
    failing_hook: Option<&'static str>,
    /// Whether this version has an object of another release.
    is_contested: bool,
}

impl Step {
    fn new(helm: &str, switchyard: &str, values: Option<ChartInput>) -> Self {
        Self {
            helm: helm.into(),
            switchyard: switchyard.into(),
            values,
            failing_hook: None,
            is_contested: false,
        }
    }

    fn succeeds(&self) -> bool {
        self.failing_hook.is_none() && !self.is_contested
    }

    fn request(&self, user: &User, namespace: &str) -> DeployRequest {
        let mut request = ChartRequest::new(user, "shop", namespace, &["ours"]);
        let Some(values) = self.values.clone() else {
            request.plan.set_operation(Operation::Undeploy);
            let plan = PlanRequest { design: None, ..request.for_plan() };
            return DeployRequest { plan: Some(plan), ..Default::default() };
        };

        request.chart = ChartInput { archive: request.chart.archive, ..values };
        request.options.set_prune(Prune::Delete);
        if self.is_contested {
            request.options.set_on_failure(OnFailure::RollBack);
        }
        request.for_deploy()
    }
}

/// `metadata` follows the name, and `value` is a template.
fn config_map(name: &str, metadata: &str, value: &str) -> String {
    format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\n\
         {metadata}data:\n  value: {{{{ {value} | quote }}}}\n"
    )
}

/// Returns the templates that all versions of a chart have.
fn templates(rng: &mut Rng) -> Vec<String> {
    let keep = "  annotations: {helm.sh/resource-policy: keep}\n";
    let first = r#"dig "data" "value" (include "version" .) (lookup "v1" "ConfigMap" .Release.Namespace "first")"#;
    let mut templates = vec![
        config_map("is-install", "", "list .Release.IsInstall .Release.IsUpgrade"),
        config_map("revision", "", ".Release.Revision"),
        config_map("first", "", first),
        config_map("kept", keep, r#"include "version" ."#),
        config_map("repeated", "  labels:\n    tier: first\n    tier: last\n", "1"),
        when(".Release.IsInstall", &config_map("dropped", "", "1")),
        when(".Release.IsInstall", &config_map("dropped-and-kept", keep, "1")),
        when(".Values.claim", &config_map("claim", "", "1")),
    ];
    templates.retain(|_| rng.percent(75));
    templates.push(config_map(
        "app",
        "",
        r#"list (include "version" .) (.Values.mode | default "default")"#,
    ));
    templates
}

fn with_values(document: &str) -> ChartInput {
    ChartInput { values: vec![document.into()], ..Default::default() }
}

fn life(rng: &mut Rng) -> Vec<Step> {
    let mut steps = Vec::new();
    let install = |flags: &str| {
        let values = "--set mode=installed,claim=true";
        let of_deploy = with_values("{mode: installed, claim: true}");
        let helm = format!("install shop chart {values} {flags}");
        Step::new(&helm, &format!("{DEPLOY} {values}"), Some(of_deploy))
    };
    if rng.percent(60) {
        steps.push(Step {
            failing_hook: Some(*rng.one_of(&["pre-install", "post-install"])),
            ..install("")
        });
    }
    steps.push(install(if steps.is_empty() { "" } else { "--replace" }));
    for number in 0..3 {
        let set = format!("--set mode=m{number}");
        let given = with_values(&format!("mode: m{number}"));
        let (flags, values) = match rng.below(4) {
            0 => (String::new(), ChartInput::default()),
            1 => ("--reset-values".into(), ChartInput { reset_values: true, ..Default::default() }),
            2 => (format!("--reuse-values {set}"), ChartInput { reuse_values: true, ..given }),
            _ => (set, given),
        };
        let helm = format!("upgrade shop chart {flags}");
        let upgrade = Step::new(&helm, &format!("{DEPLOY} {flags}"), Some(values));
        // Helm would uninstall only the objects of a failed version, and forget those that it
        // lacks.
        let fails = number < 2 && rng.percent(35);
        steps.push(Step { failing_hook: fails.then_some("pre-upgrade"), ..upgrade });
    }
    if rng.percent(60) {
        let line = format!("{DEPLOY} --reuse-values --atomic");
        let upgrade = Step::new("upgrade shop chart", &line, Some(ChartInput::default()));
        steps.push(Step { is_contested: true, ..upgrade });
    }
    steps.push(Step::new("uninstall shop", "undeploy shop -y", None));
    steps
}

fn write_chart(user: &User, templates: &[String], version: usize, step: &Step) {
    let mut templates = templates.to_vec();
    if let Some(event) = step.failing_hook {
        let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
        let metadata = json!({"name": "hook-m-fails", "annotations": {"helm.sh/hook": event}});
        templates.push(
            json!({
                "apiVersion": "batch/v1",
                "kind": "Job",
                "metadata": metadata,
                "spec": {"template": {"spec": pod}},
            })
            .to_string(),
        );
    }
    if step.is_contested {
        templates.push(config_map("contested", "", r#""mine""#));
    }
    let version = format!(r#"{{{{ define "version" }}}}v{version}{{{{ end }}}}"#);
    user.chart(&[
        ("templates/_version.tpl", &version),
        ("templates/all.yaml", &templates.join("\n---\n")),
    ]);
}

/// Returns the value and the label `tier` of each ConfigMap.
async fn objects(cluster: &Cluster, namespace: &str) -> BTreeMap<String, Value> {
    let all =
        list(&cluster.api().await, &format!("/api/v1/namespaces/{namespace}/configmaps")).await;
    let entry = |object: &Value| {
        let metadata = &object["metadata"];
        (
            text(&metadata["name"]).to_owned(),
            json!([object["data"]["value"], metadata["labels"]["tier"]]),
        )
    };
    all.iter().map(entry).collect()
}

async fn live(control_plane: &ControlPlane, [theirs, ours]: [&Cluster; 2], seed: u64) {
    let user = User::new(&control_plane.kubeconfig().to_string());
    user.install(if seed.is_multiple_of(2) { Tool::Helm } else { Tool::Helm3 }, "helm").await;
    let mut rng = Rng(seed);
    let templates = templates(&mut rng);
    let steps = life(&mut rng);
    let namespace = format!("life-{seed}");
    user.chart(&[("templates/all.yaml", &config_map("contested", "", r#""theirs""#))]);
    let of_deploy = format!("{namespace}-deploy");
    let server = ChartServer::start(&user).await;
    for (context, namespace) in [("theirs", &namespace), ("ours", &namespace), ("ours", &of_deploy)]
    {
        user.run(&format!(
            "helm install other chart -n {namespace} --create-namespace --kube-context {context}"
        ))
        .await
        .ends(0, &[]);
    }
    for (version, step) in steps.iter().enumerate() {
        write_chart(&user, &templates, version, step);
        let helm = format!("helm {} -n {namespace} --kube-context theirs", step.helm);
        let switchyard = format!("switchyard {} -n {namespace} --context ours", step.switchyard);

        let (by_helm, by_us) = tokio::join!(user.run(&helm), user.run(&switchyard));

        let told = format!(
            "seed {seed}, step {version} of {steps:#?}\n{by_helm:?}\n{}{}",
            by_us.out, by_us.err
        );
        assert_eq!(
            (by_helm.code == 0, by_us.code),
            (step.succeeds(), if step.succeeds() { 0 } else { 4 }),
            "{told}"
        );
        let expected = objects(theirs, &namespace).await;
        assert_eq!(objects(ours, &namespace).await, expected, "{told}");

        let summary = server.client.deploy(step.request(&user, &of_deploy)).await.unwrap().summary;
        assert_eq!(summary.verdict() == Verdict::Succeeded, step.succeeds(), "{told}{summary:?}");
        assert_eq!(objects(ours, &of_deploy).await, expected, "through Deploy: {told}");
    }
    assert_eq!(objects(ours, &namespace).await["contested"][0], "theirs");
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn what_a_chart_sees_of_its_history_is_what_helm_shows_it() {
    let _turn = heavy().await;
    let control_plane =
        ControlPlane::builder().cluster("theirs").cluster("ours").start().await.unwrap();
    let clusters = ["theirs", "ours"].map(|name| control_plane.cluster(name).unwrap());
    let lives = async {
        for seed in seeds(1, 0..4) {
            live(&control_plane, clusters, seed).await;
        }
    };
    tokio::select! {
        _ = async { tokio::join!(run_jobs(clusters[0]), run_jobs(clusters[1])) } => {}
        () = lives => {}
    }
}
