//! `cargo demo --rollout`: a good version passes its stages, and a bad one is caught in the canary's soak.

use anyhow::ensure;
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use switchyard_cli::render::{self, LiveRollout};
use switchyard_proto::v1::{PlanRequest, RunOptions};
use switchyard_tests::{
    client::{self, Client},
    pods,
    programs::{self, Program},
    rollout::{self, Rollout},
    sandbox::{ControlPlane, Folder, Tool, Toolbox},
};
use tokio::task::JoinSet;

use super::{
    screen::{Paint, Screen},
    wait::wait,
};

const CLUSTERS: [&str; 3] = ["canary", "prod-east", "prod-west"];
const FLEET: &str = "\
clusters:
- {name: canary, labels: {ring: canary}}
- {name: prod-*, labels: {ring: prod}}
stages:
- {name: canary, select: ring=canary, soak: 15s}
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
    let builder = ControlPlane::builder().toolbox(Toolbox::prebuilt(&Tool::DEMO).await?).controller_manager();
    programs::build_product().await?;
    let starting = CLUSTERS.into_iter().fold(builder, |builder, name| builder.cluster(name)).start();
    let plane = wait(screen, "starting three Kubernetes clusters", starting).await??;
    let mut kubelets = JoinSet::new();
    for cluster in plane.clusters() {
        kubelets.spawn(pods::simulate(Api::all(cluster.client().await?)));
    }
    screen.done("three Kubernetes clusters (etcd, API servers, controllers, simulated pods) are up")?;
    let folder = Folder::new("demo")?;
    let executor = Program::Executor
        .prepare()
        .arg("--kubeconfig")
        .arg(folder.write("kubeconfig", &plane.kubeconfig().to_string())?);
    let executor =
        executor.arg(format!("--store=sqlite://{}/runs.db", folder.path().display())).start_serving().await?;
    let planner = Program::Planner.prepare().start_serving().await?;
    let client = Client::connect(&planner.url(), &executor.url()).await?;
    screen.heading("The fleet")?;
    screen.block(FLEET)?;

    for (version, image, title) in
        [("1", GOOD, "Version 1 is good"), ("2", "shop:crashes", "Version 2 is ready, and crashes ten seconds later")]
    {
        screen.heading(title)?;
        let options = Some(RunOptions { app_version: version.into(), ..RunOptions::default() });
        let request =
            PlanRequest { name: "shop".into(), options, ..client::deploy(WEB.replace("IMAGE", image), &CLUSTERS) };
        let mut rollout = Rollout::start(&client, rollout::plan(&client, request, FLEET).await?).await?;
        let output = render::Screen::new();
        let mut live = LiveRollout::new(&output);
        let shown = rollout.until(|event| {
            live.show(event);
            false
        });
        shown.await?;
        screen.block(&format!("\n{}\n\n", live.finish()))?;
        for cluster in plane.clusters() {
            let web = serde_json::to_value(
                Api::<Deployment>::namespaced(cluster.client().await?, "default").get("web").await?,
            )?;
            let image = &web["spec"]["template"]["spec"]["containers"][0]["image"];
            let generation = &web["metadata"]["generation"];
            ensure!(image == GOOD, "cluster {} has the image {image}", cluster.name());
            screen.done(format!(
                "{} has the image {GOOD}, in generation {generation} of its Deployment",
                cluster.name()
            ))?;
        }
    }
    Ok(screen.line("\n  For your own clusters: switchyard deploy -f manifests/ --name shop --fleet fleet.yaml")?)
}
