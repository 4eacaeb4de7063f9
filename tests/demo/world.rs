//! Everything that runs during the demo: clusters, planner and executor.

use std::{path::PathBuf, process::Command};

use super::{
    ground::Ground,
    own::{Own, Place},
    receiver::Receiver,
    registry,
    screen::Screen,
    wait::wait,
};
use switchyard_tests::{
    console,
    programs::{self, Program, Running},
    sandbox::{Folder, Jaeger, Process, Tool, Toolbox},
};

/// Everything that has been started.
#[derive(Debug)]
pub(crate) struct World {
    /// The planner.
    pub(crate) planner: Running,
    /// The executor.
    pub(crate) executor: Running,
    /// The clusters to deploy to.
    pub(crate) places: Vec<Place>,
    /// A kubeconfig with a context for each.
    pub(crate) kubeconfig: PathBuf,
    /// Temporary folder for files, removed at the end.
    pub(crate) folder: Folder,
    /// Clusters and adapter.
    pub(crate) ground: Ground,
    /// Where all spans go.
    pub(crate) receiver: Receiver,
}

impl World {
    /// Builds what is missing and starts everything.
    pub(crate) async fn start(
        own: Option<Own>,
        with_jaeger: bool,
        screen: &mut Screen,
    ) -> anyhow::Result<Self> {
        screen.heading("Getting ready")?;
        let mut tools = if own.is_none() { Tool::DEMO.to_vec() } else { Vec::new() };
        tools.extend(with_jaeger.then_some(Tool::Jaeger));
        // Builds report their progress on standard error, with an estimate.
        let toolbox = Toolbox::prebuilt(&tools).await?;
        for tool in tools {
            screen.done(format!("{tool} is {}", toolbox.path(tool)?.display()))?;
        }
        let command = programs::build_product().await?;
        screen.done(format!(
            "planner and executor are built, and so is the command {}",
            command.display()
        ))?;

        let folder = Folder::new("demo")?;
        let jaeger = if with_jaeger {
            Some(wait(screen, "starting Jaeger", Jaeger::start()).await??)
        } else {
            None
        };
        let receiver = Receiver::start(jaeger)?;
        let ground = Ground::start(own, toolbox, &receiver, screen).await?;
        let kubeconfig = ground.kubeconfig(&folder)?;
        let otlp = receiver.url();
        let planner = registry::start(
            Program::Planner.prepare().traced(&otlp),
            ground.adapter(),
            &folder,
            screen,
        )
        .await?;
        let executor = Program::Executor.prepare().arg("--kubeconfig").arg(&kubeconfig);
        // The console gets the graph of a run from the store.
        let executor =
            executor.arg(format!("--store=sqlite://{}/runs.db", folder.path().display()));
        let executor = match ground.adapter() {
            Some(adapter) => executor.arg("--adapter-allow").arg(adapter.address().to_string()),
            None => executor,
        };
        let executor = executor.traced(&otlp).start().await?;
        screen.done(format!(
            "planner listens on {}, executor on {}",
            planner.address(),
            executor.address()
        ))?;
        Ok(Self {
            planner,
            executor,
            places: ground.places(),
            kubeconfig,
            folder,
            ground,
            receiver,
        })
    }

    /// Starts a console for the executor, and returns it with its URL.
    pub(crate) async fn start_console(&self) -> anyhow::Result<(Process, String)> {
        let mut command = Command::new(programs::build_product().await?);
        command.args(["console", "--no-browser", "--listen", "127.0.0.1:0"]);
        command.arg("--executor").arg(self.executor.url()).env_remove("SWITCHYARD_TOKEN_FILE");
        if let Some(jaeger) = &self.receiver.jaeger {
            command.arg("--jaeger").arg(jaeger.query_url());
        }
        console::start(&command, &self.folder.path().join("console.log")).await
    }

    /// Stops everything: first planner and executor, then the clusters.
    pub(crate) async fn stop(self, screen: &mut Screen) -> anyhow::Result<()> {
        let Self { planner, executor, places: _, kubeconfig: _, folder, ground, receiver } = self;
        let (executor, planner) =
            wait(screen, "stopping", async { tokio::join!(executor.stop(), planner.stop()) })
                .await?;
        for (name, (status, log)) in [("executor", executor), ("planner", planner)] {
            if !status.success() {
                let tail: Vec<&str> = log.lines().rev().take(5).collect();
                let tail: Vec<&str> = tail.into_iter().rev().collect();
                screen.line(format!(
                    "  the {name} failed to shut down ({status}):\n{}",
                    tail.join("\n")
                ))?;
            }
        }
        drop(ground);
        drop(receiver);
        drop(folder);
        screen.line("")?;
        screen.done("everything has been stopped and removed")?;
        Ok(())
    }

    /// Returns the names of the clusters.
    pub(crate) fn cluster_names(&self) -> Vec<&str> {
        self.places.iter().map(|place| place.name.as_str()).collect()
    }

    /// Reports whether the clusters are the user's own.
    pub(crate) fn is_own(&self) -> bool {
        matches!(self.ground, Ground::Own { .. })
    }
}
