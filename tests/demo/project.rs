//! `cargo demo --project`: the example project on two empty clusters, with the commands that a user
//! types.

use std::{fs, path::Path};

use anyhow::{Context as _, ensure};
use kube::Api;
use switchyard_tests::{
    pods, programs,
    sandbox::{ControlPlane, Folder, Tool, Toolbox},
};
use tokio::{process::Command, task::JoinSet};

use super::{
    screen::{Paint, Screen},
    wait::wait,
};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/project");

/// The heading of each chapter, its command, and the exit code of that.
const CHAPTERS: [(&str, &str, i32); 7] = [
    ("The order", "plan -e prod --var tag=1.4.2", 0),
    ("The first diff knows the CRD that is yet to come", "diff -e prod --var tag=1.4.2", 1),
    ("Each deployment starts once its needs are ready", "deploy -e prod --var tag=1.4.2 --yes", 0),
    ("A new version changes one of them", "diff -e prod --var tag=1.4.3", 1),
    ("The upgrade", "deploy -e prod --var tag=1.4.3 --yes --atomic", 0),
    ("The health of all", "status -e prod", 0),
    ("The undeploy reverses the order", "undeploy -e prod --yes", 0),
];

pub(crate) async fn show(screen: &mut Screen) -> anyhow::Result<()> {
    screen.line(screen.paint(Paint::Strong, "Switchyard deploys a project"))?;
    screen.heading("Getting ready")?;
    let tools = Toolbox::prebuilt(&[&Tool::DEMO[..], &[Tool::Helm]].concat()).await?;
    let helm = tools.path(Tool::Helm)?.parent().context("helm is in no folder")?.to_owned();
    let command = programs::build_product().await?;
    let starting = ControlPlane::builder()
        .toolbox(tools)
        .controller_manager()
        .cluster("east")
        .cluster("west")
        .start();
    let plane = wait(screen, "starting two Kubernetes clusters", starting).await??;
    let mut kubelets = JoinSet::new();
    for cluster in plane.clusters() {
        kubelets.spawn(pods::simulate(Api::all(cluster.client().await?)));
    }
    screen
        .done("two Kubernetes clusters (etcd, API servers, controllers, simulated pods) are up")?;
    let home = Folder::new("demo")?;
    let kubeconfig = home.write("kubeconfig", &plane.kubeconfig().to_string())?;
    screen.heading("The project, in tests/examples/project")?;
    screen.block(&fs::read_to_string(Path::new(EXAMPLE).join("switchyard.yaml"))?)?;

    let page = command.with_file_name("demo-project.html");
    for (heading, line, code) in CHAPTERS {
        screen.heading(heading)?;
        screen.line(screen.paint(Paint::Strong, format!("  $ switchyard {line}")))?;
        let mut process = Command::new(&command);
        process.args(line.split(' ')).current_dir(EXAMPLE).kill_on_drop(true);
        process
            .env_clear()
            .env("PATH", &helm)
            .env("HOME", home.path())
            .env("KUBECONFIG", &kubeconfig);
        if line.contains("--atomic") {
            process.arg("--report").arg(&page);
        }
        let output = wait(screen, "running it", process.output())
            .await?
            .context("failed to start the command")?;
        screen.block(&String::from_utf8_lossy(&output.stdout))?;
        ensure!(
            output.status.code() == Some(code),
            "`{line}` has failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    screen.heading("The report")?;
    screen.done(format!(
        "{} has the graph of the deployments, and the diff of the upgrade",
        page.display()
    ))?;
    Ok(screen.line("\n  For your own clusters: docs/guides/projects.md")?)
}
