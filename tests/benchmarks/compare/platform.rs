//! A platform's load: many small deployments, each in its own namespace, by many callers at once.
//! Deploy gets a chart or its manifests, and `helm upgrade --install` gets the same chart.

use std::{path::PathBuf, process::Stdio, time::Instant};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use switchyard_proto::v1::{self, Change, DeployRequest, PlanRequest, design::Source};
use switchyard_tests::{
    chart::Chart,
    client::Client,
    fleet::{self, KeyFile},
    programs::{self, Program, Running},
    sandbox::{ControlPlane, Folder, Postgres, Tool, Toolbox},
    usage,
};
use tokio::process::Command;

use super::{apps, table::Table};

const RELEASE: &str = "web";
/// Number of objects in [`TEMPLATE`].
const OBJECTS: usize = 3;
/// Number of executors on PostgreSQL.
const EXECUTORS: usize = 3;
const TENANT: &str = "{{ .Values.tenant }}";
const TEMPLATE: &str = r#"apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {tenant: "{{ .Values.tenant }}"}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {clusterIP: None, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: web, image: nginx, envFrom: [{configMapRef: {name: web}}]}]
"#;

/// The flags of `cargo compare platform`.
#[derive(Debug, Clone, clap::Args)]
#[group(skip)]
pub(crate) struct Args {
    /// Numbers of deployments.
    #[arg(long, value_delimiter = ',', default_value = "100,1000")]
    deployments: Vec<usize>,
    /// Numbers of callers.
    #[arg(long, value_delimiter = ',', default_value = "16,64")]
    callers: Vec<usize>,
    /// The stores: SQLite with `switchyard serve`, and PostgreSQL with three executors.
    #[arg(long, value_delimiter = ',', default_value = "sqlite,postgres")]
    stores: Vec<Store>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Store {
    Sqlite,
    Postgres,
}

#[derive(Debug, Clone, Copy)]
enum Input {
    Chart,
    Manifests,
}

#[derive(Clone, Copy)]
struct Load {
    deployments: usize,
    callers: usize,
}

/// The chart and the program that renders it.
struct Bench {
    helm: PathBuf,
    chart: PathBuf,
    archive: Bytes,
}

/// A new cluster with a namespace for each deployment. Each contestant gets its own, since the API
/// server gets slower as it fills.
struct Ground {
    control_plane: ControlPlane,
    home: Folder,
    kubeconfig: PathBuf,
    load: Load,
}

/// The running services, and a client of each executor.
struct Servers {
    processes: Vec<Running>,
    clients: Vec<Client>,
    _database: Option<(Postgres, KeyFile)>,
}

pub(super) async fn measure(args: &Args) -> anyhow::Result<String> {
    let tools = Toolbox::get(&[Tool::Helm]).await?;
    let (chart, _folder) =
        Chart::new(RELEASE).file("templates/web.yaml", TEMPLATE).package().await?;
    let archive = std::fs::read(&chart)?.into();
    let bench = Bench { helm: tools.path(Tool::Helm)?.to_owned(), chart, archive };

    let mut table = Table::new(&[
        "who",
        "deployments",
        "callers",
        "install s",
        "times Helm",
        "unchanged s",
        "times Helm",
        "peak MiB",
    ]);
    for &deployments in &args.deployments {
        for &callers in &args.callers {
            let load = Load { deployments, callers };
            let of_helm = bench.with_helm(load).await?;
            let mut add = |who: String, seconds: [f64; 2], memory: String| {
                let figures = seconds.iter().zip(of_helm).flat_map(|(own, of_helm)| {
                    [format!("{own:.1}"), format!("{:.1}", of_helm / own)]
                });
                let start = [who, deployments.to_string(), callers.to_string()];
                let row: Vec<_> = start.into_iter().chain(figures).chain([memory]).collect();
                eprintln!("{}", row.join(" | "));
                table.row(row);
            };

            add("helm".into(), of_helm, String::new());
            for &store in &args.stores {
                for input in [Input::Chart, Input::Manifests] {
                    let (seconds, peak) = bench.with_deploy(load, store, input).await?;
                    let who = format!("{input:?}, {store:?}").to_lowercase();
                    add(who, seconds, (peak >> 20).to_string());
                }
            }
        }
    }
    Ok(table.markdown())
}

impl Bench {
    /// Returns the seconds of the installs and of the unchanged deployments.
    async fn with_helm(&self, load: Load) -> anyhow::Result<[f64; 2]> {
        let ground = Ground::new(load).await?;
        let upgrade = async |number: usize| {
            let tenant = namespace(number);
            let mut helm = Command::new(&self.helm);
            helm.args(["upgrade", "--install", "--qps=1000000", "--burst-limit=1000000", RELEASE]);
            helm.arg(&self.chart).args(["-n", &tenant, "--set", &format!("tenant={tenant}")]);
            helm.env_clear().env("KUBECONFIG", &ground.kubeconfig).env("HOME", ground.home.path());

            let output = helm.stdin(Stdio::null()).output().await?;
            ensure!(output.status.success(), "helm: {}", String::from_utf8_lossy(&output.stderr));
            Ok(())
        };
        Ok([ground.time(upgrade).await?, ground.time(upgrade).await?])
    }

    /// Returns the same seconds, and the highest peak memory among the services, without helm's.
    async fn with_deploy(
        &self,
        load: Load,
        store: Store,
        input: Input,
    ) -> anyhow::Result<([f64; 2], u64)> {
        let ground = Ground::new(load).await?;
        let mut servers = self.start(&ground, store).await?;

        let mut seconds = [0.0; 2];
        for (seconds, change) in seconds.iter_mut().zip([Change::Created, Change::Unchanged]) {
            let deploy = async |number: usize| {
                let request = self.request(&ground, input, &namespace(number));
                let outcome =
                    servers.clients[number % servers.clients.len()].deploy(request).await?;

                let done = outcome.targets().filter(|target| target.change() == change).count();
                ensure!(done == OBJECTS, "not all objects are {change:?}: {:?}", outcome.summary);
                Ok(())
            };
            *seconds = ground.time(deploy).await?;
        }

        let peaks = servers.processes.iter_mut().map(|server| usage::peak(server.process().id()));
        Ok((seconds, peaks.max().unwrap_or_default()))
    }

    fn request(&self, ground: &Ground, input: Input, tenant: &str) -> DeployRequest {
        let source = match input {
            Input::Manifests => Source::Document(TEMPLATE.replace(TENANT, tenant)),
            Input::Chart => Source::Chart(v1::ChartInput {
                archive: self.archive.clone(),
                values: vec![format!("tenant: {tenant}")],
                ..Default::default()
            }),
        };

        let plan = PlanRequest {
            name: tenant.into(),
            design: Some(v1::Design { source: Some(source) }),
            clusters: vec![ground.control_plane.first().name().into()],
            options: Some(v1::RunOptions {
                default_namespace: tenant.into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let request_id = uuid::Uuid::new_v4().to_string();
        DeployRequest { plan: Some(plan), request_id, ..Default::default() }
    }

    async fn start(&self, ground: &Ground, store: Store) -> anyhow::Result<Servers> {
        let mut processes = Vec::new();
        let mut database = None;
        let executors = match store {
            Store::Sqlite => {
                vec![programs::serve(ground.home.path()).arg("--helm").arg(&self.helm)]
            }
            Store::Postgres => {
                let mut postgres = Postgres::start().await?.context("this needs PostgreSQL")?;
                postgres.make_durable().await?;
                let key = KeyFile::random()?;
                let planner = Program::Planner.prepare().arg("--helm").arg(&self.helm);
                let planner = planner.start_serving().await?;

                let executor = fleet::executor(&postgres.database().await?, &key);
                let executor = executor.arg("--planner").arg(planner.url());
                processes.push(planner);
                database = Some((postgres, key));
                vec![executor; EXECUTORS]
            }
        };

        let mut clients = Vec::new();
        for executor in executors {
            let running =
                executor.arg("--kubeconfig").arg(&ground.kubeconfig).start_serving().await?;
            clients.push(Client::connect(&running.url(), &running.url()).await?);
            processes.push(running);
        }
        Ok(Servers { processes, clients, _database: database })
    }
}

impl Ground {
    async fn new(load: Load) -> anyhow::Result<Self> {
        let control_plane = ControlPlane::builder().start().await?;
        let home = Folder::new("compare")?;
        let kubeconfig = home.write("kubeconfig", &control_plane.kubeconfig().to_string())?;

        let api = control_plane.first().api().await;
        let creating = async |number| api.create_namespace(&namespace(number)).await;
        stream::iter(0..load.deployments).for_each_concurrent(load.callers, creating).await;
        Ok(Self { control_plane, home, kubeconfig, load })
    }

    /// Returns the seconds in which the callers make all deployments.
    async fn time(&self, deploy: impl AsyncFn(usize) -> anyhow::Result<()>) -> anyhow::Result<f64> {
        apps::until_idle(&self.control_plane).await;

        let start = Instant::now();
        let numbers = stream::iter(0..self.load.deployments).map(Ok);
        numbers.try_for_each_concurrent(self.load.callers, |number| deploy(number)).await?;
        Ok(start.elapsed().as_secs_f64())
    }
}

fn namespace(number: usize) -> String {
    format!("tenant-{number}")
}
