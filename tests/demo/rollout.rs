//! `cargo demo --rollout`: a good version passes its stages, and a check stops one that is ready
//! and answers 500.

use anyhow::{Context as _, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use switchyard_cli::output::{self, LiveRollout};
use switchyard_proto::v1::{PlanRequest, RunOptions};
use switchyard_tests::{
    client::{self, Client},
    pods,
    programs::{self, Program},
    rollout::{self, Rollout},
    sandbox::{ControlPlane, Folder, Prometheus, Tool, Toolbox},
};
use tokio::{process::Command, task::JoinSet};

use super::{
    screen::{Paint, Screen},
    traffic::{self, FAULTY, image_of},
    wait::wait,
};

const CLUSTERS: [&str; 3] = ["canary", "prod-east", "prod-west"];
const FLEET: &str = "\
clusters:
- {name: canary, labels: {ring: canary}}
- {name: prod-*, labels: {ring: prod}}
prometheus: {url: 'PROMETHEUS'}
stages:
- name: canary
  select: ring=canary
  soak: 15s
  checks:
  - name: errors
    query: max(rate(shop_errors_total{cluster='${{ cluster.name }}'}[5s]) / \
                     rate(shop_requests_total[5s]))
    max: 0.01
- {name: production, select: ring=prod, atOnce: 1, soak: 2s}
onFailure: rollBackAll
";
const WEB: &str = "\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: 'IMAGE'}]}
";
const GOOD: &str = "shop:good";

pub(crate) async fn show(screen: &mut Screen) -> anyhow::Result<()> {
    screen.line(screen.paint(Paint::Strong, "Switchyard rolls a version out in stages"))?;
    screen.heading("Getting ready")?;
    Prometheus::program()
        .context("this demo needs Prometheus; install it, or micromamba, which can fetch it")?;
    let builder =
        ControlPlane::builder().toolbox(Toolbox::prebuilt(&Tool::DEMO).await?).controller_manager();
    let command = programs::build_product().await?;
    let starting =
        CLUSTERS.into_iter().fold(builder, |builder, name| builder.cluster(name)).start();
    let plane = wait(screen, "starting three Kubernetes clusters", starting).await??;
    let mut kubelets = JoinSet::new();
    for cluster in plane.clusters() {
        kubelets.spawn(pods::simulate(Api::all(cluster.client().await?)));
    }
    screen.done(
        "three Kubernetes clusters (etcd, API servers, controllers, simulated pods) are up",
    )?;
    let prometheus = Prometheus::scraping(traffic::serve(&plane).await?).await?;
    screen.done(format!(
        "Prometheus at {} scrapes the metrics of simulated traffic",
        prometheus.url()
    ))?;
    let fleet = FLEET.replace("PROMETHEUS", prometheus.url());
    let folder = Folder::new("demo")?;
    let executor = Program::Executor
        .prepare()
        .arg("--kubeconfig")
        .arg(folder.write("kubeconfig", &plane.kubeconfig().to_string())?)
        .arg("--prometheus-config")
        .arg(folder.write("prometheus.yaml", &format!("- url: {}", prometheus.url()))?);
    let executor = executor
        .arg(format!("--store=sqlite://{}/runs.db", folder.path().display()))
        .start_serving()
        .await?;
    let planner = Program::Planner.prepare().start_serving().await?;
    let client = Client::connect(&planner.url(), &executor.url()).await?;
    screen.heading("The fleet")?;
    screen.block(&fleet)?;

    for (version, image, title) in
        [("1", GOOD, "Version 1 is good"), ("2", FAULTY, "Version 2 is ready, and answers 500")]
    {
        screen.heading(title)?;
        let options = Some(RunOptions { app_version: version.into(), ..RunOptions::default() });
        let request = PlanRequest {
            name: "shop".into(),
            options,
            ..client::deploy(WEB.replace("IMAGE", image), &CLUSTERS)
        };
        let mut rollout =
            Rollout::start(&client, rollout::plan(&client, request, &fleet).await?).await?;
        let output = output::Screen::new();
        let mut live = LiveRollout::new(&output);
        let shown = rollout.until(|event| {
            live.show(event);
            false
        });
        shown.await?;
        screen.block(&format!("\n{}\n\n", live.finish()))?;
        for cluster in plane.clusters() {
            let web = Api::<Deployment>::namespaced(cluster.client().await?, "default")
                .get("web")
                .await?;
            let image = image_of(&web).unwrap_or_default();
            let generation = web.metadata.generation.unwrap_or_default();
            ensure!(image == GOOD, "cluster {} has the image {image}", cluster.name());
            screen.done(format!(
                "{} has the image {GOOD}, in generation {generation} of its Deployment",
                cluster.name()
            ))?;
        }
    }
    screen.heading("The report")?;
    let page = command.with_file_name("demo-rollout.html");
    let mut reporting = Command::new(&command);
    reporting.args(["rollout", "report", "shop", "--executor", &executor.url(), "-o"]).arg(&page);
    let reported = reporting.output().await.context("failed to start the command")?;
    ensure!(
        reported.status.success(),
        "the report was not written: {}",
        String::from_utf8_lossy(&reported.stderr)
    );
    screen.done(format!("{} has the diff, the times and a plot of the check", page.display()))?;
    Ok(screen.line(
        "\n  For your own clusters: switchyard deploy -f manifests/ --name shop --fleet fleet.yaml",
    )?)
}
