//! Include Dependencies with the real helm, an OCI registry and a chart host with TLS. The clusters
//! are real wherever helm installs.

mod cleanup;
mod concurrency;
mod existing_releases;
mod failures;
mod fetch;
mod install;
mod login_plugins;
mod secrets;
mod undeploy;
mod values;
mod versions;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use anyhow::ensure;
use k8s_openapi::{
    api::{
        batch::v1::Job,
        core::v1::{ConfigMap, Secret},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api,
    api::{ListParams, PostParams},
};
use switchyard_proto::v1::{
    self, Model, PlanRequest, PrerequisiteResult, Registrant, Registry as Models, RunOptions,
    execute_response::Event,
};
use switchyard_tests::{
    chart::{Chart, Host, Registry},
    client::{self, Client, Execution, Outcome, TraceParent},
    harness::{
        clusters::namespace_on_both,
        design::{Design, config_map},
        request::{undeploy, with_step_timeout},
        services::Services,
        wait::{LIMIT, eventually, wait_for},
    },
    programs::{Preparation, Program, Running},
    sandbox::{Cluster, Folder, Tool, Toolbox, certs::Authority},
};
use tokio::sync::OnceCell;
use uuid::Uuid;

const BOTH: [&str; 2] = ["east", "west"];

/// An executor with helm that trusts one authority, and a registry with a certificate from it. Ends
/// with the process.
struct HelmFixture {
    services: &'static Services,
    executor: Running,
    authority: Authority,
    registry: Registry,
    /// The folder for temporary files of the executor and helm.
    folder: Folder,
}

static SHARED: LazyLock<OnceCell<HelmFixture>> = LazyLock::new(OnceCell::new);

impl HelmFixture {
    async fn shared() -> &'static Self {
        SHARED.get_or_init(|| Self::with_tool(Tool::Helm)).await
    }

    /// Starts an executor for one test, with this path of helm.
    async fn with_helm(helm: &str) -> Self {
        Self::start(Path::new(helm), None).await.expect("the fixture starts")
    }

    /// Starts an executor for one test, with one of the sandbox's versions of helm.
    async fn with_tool(tool: Tool) -> Self {
        Self::start(&helm_of(tool).await, None).await.expect("the fixture starts")
    }

    /// Starts an executor for one test that has this log filter. It and its planner export spans.
    async fn with_telemetry(helm: &Path, log: &str) -> Self {
        Self::start(helm, Some(log)).await.expect("the fixture starts")
    }

    async fn start(helm: &Path, log: Option<&str>) -> anyhow::Result<Self> {
        let services =
            if log.is_some() { Services::traced().await } else { Services::shared().await };
        let folder = Folder::new("charts")?;
        let authority = Authority::new("charts-ca")?;

        let mut executor =
            Self::executor(services, &folder, &authority).await?.arg("--helm").arg(helm);
        if let Some(log) = log {
            executor =
                executor.arg("--log").arg(log).traced(&services.sandbox().collector().otlp_url());
        }

        let executor = executor.start().await?;
        let registry = Registry::start(&authority, None).await?;
        Ok(Self { services, executor, authority, registry, folder })
    }

    /// Prepares an executor with its temporary files in a folder of the test.
    async fn executor(
        services: &Services,
        folder: &Folder,
        authority: &Authority,
    ) -> anyhow::Result<Preparation> {
        let kubeconfig = folder.write(
            "kubeconfig.yaml",
            &services.sandbox().control_plane().kubeconfig().to_string(),
        )?;
        let prepared = Program::Executor.prepare().arg("--kubeconfig").arg(kubeconfig);
        for_charts(prepared.arg("--adapter-allow=127.0.0.1:*"), folder, authority)
    }

    async fn client(&self) -> Client {
        Client::connect(&self.services.planner.url(), &self.executor.url())
            .await
            .expect("both listen")
    }

    async fn run(&self, request: PlanRequest) -> Outcome {
        self.client().await.run(request, vec![]).await.expect("the run is reported to its end")
    }

    async fn traced(&self, request: PlanRequest, parent: &TraceParent) -> Outcome {
        let client = self.client().await.traced(parent.clone());
        client.run(request, vec![]).await.expect("the run is reported to its end")
    }

    async fn host(&self) -> Host {
        Host::start(&self.authority).await.expect("the host starts")
    }

    fn clusters(&self) -> [&Cluster; 2] {
        [self.services.sandbox().east(), self.services.sandbox().west()]
    }

    /// Returns the files that are left in the temporary folder.
    fn scratch(&self) -> Vec<String> {
        scratch(&self.folder)
    }
}

/// An executor with helm on scripted clusters, for one test in which no chart gets as far as being
/// installed. It trusts one authority, which has issued the certificate of the host.
struct ScriptedHelmFixture {
    services: Services,
    authority: Authority,
    host: Host,
    /// The folder for temporary files of the executor and helm.
    folder: Folder,
}

impl ScriptedHelmFixture {
    async fn start() -> Self {
        Self::with_helm(&real_helm().await).await
    }

    async fn with_helm(helm: &Path) -> Self {
        let folder = Folder::new("charts").unwrap();
        let authority = Authority::new("charts-ca").unwrap();
        let host = Host::start(&authority).await.unwrap();
        let services = Services::scripted_with(|executor| {
            for_charts(executor.arg("--helm").arg(helm), &folder, &authority).unwrap()
        })
        .await;
        Self { services, authority, host, folder }
    }

    async fn run(&self, request: PlanRequest) -> Outcome {
        self.services.run(request).await
    }

    /// Checks that helm has not even tried to write the record of a release on the cluster east.
    #[track_caller]
    fn assert_no_release(&self) {
        let writes =
            self.services.east().count(|seen| seen.is_write() && seen.path.contains("/secrets"));
        assert_eq!(writes, 0, "helm has written a record");
    }
}

/// Makes an executor trust an authority, and keep its temporary files in a folder of the test.
fn for_charts(
    executor: Preparation,
    folder: &Folder,
    authority: &Authority,
) -> anyhow::Result<Preparation> {
    let trusted = folder.write("authority.pem", authority.certificate())?;
    let scratch = folder.path().join("scratch");
    std::fs::create_dir_all(&scratch)?;
    Ok(executor.env("SSL_CERT_FILE", trusted).env("TMPDIR", scratch))
}

/// Returns the temporary files that an executor has left in a folder of the test.
fn scratch(folder: &Folder) -> Vec<String> {
    let entries = std::fs::read_dir(folder.path().join("scratch")).expect("the folder is there");
    entries
        .map(|entry| entry.expect("it can be read").file_name().to_string_lossy().into_owned())
        .collect()
}

async fn real_helm() -> PathBuf {
    helm_of(Tool::Helm).await
}

async fn helm_of(tool: Tool) -> PathBuf {
    let tools = Toolbox::get(&[tool]).await.expect("helm is found or built");
    tools.path(tool).expect("it was asked for").to_owned()
}

/// Returns a unique name.
fn unique(name: &str) -> String {
    format!("{name}-{}", &Uuid::new_v4().simple().to_string()[..8])
}

/// Extension for designs with ConfigMaps of a model that needs a chart.
trait OfModel {
    fn needs(self, model: &str, name: &str, namespace: &str, depends_on: &[&str]) -> Self;
}

impl OfModel for Design {
    fn needs(self, model: &str, name: &str, namespace: &str, depends_on: &[&str]) -> Self {
        self.of_model(model, name, ("v1", "ConfigMap"), depends_on, &config_map(namespace))
    }
}

/// Returns a request to deploy with dependencies. Each model has a chart: name, URL, version.
fn deploy(design: &Design, clusters: &[&str], models: &[(&str, &str, &str)]) -> PlanRequest {
    let registrant =
        Registrant { name: "hub".into(), kind: "artifacthub".into(), ..Registrant::default() };
    let models = models.iter().map(|(name, url, version)| Model {
        name: (*name).into(),
        registrant: "hub".into(),
        chart: Some(v1::Chart {
            url: (*url).into(),
            version: (*version).into(),
            ..v1::Chart::default()
        }),
        ..Model::default()
    });
    let registry =
        Models { registrants: vec![registrant], models: models.collect(), ..Models::default() };
    PlanRequest {
        include_dependencies: true,
        registry: Some(registry),
        ..client::deploy(design.text(), clusters)
    }
}

fn with(request: PlanRequest, options: RunOptions) -> PlanRequest {
    PlanRequest { options: Some(options), ..request }
}

/// Returns the result of a component's dependency on a cluster.
fn need<'a>(outcome: &'a Outcome, component: &str, cluster: &str) -> &'a PrerequisiteResult {
    let result = outcome.result(component).expect("every component has a result");
    let need = result.prerequisites.iter().find(|need| need.cluster == cluster);
    need.unwrap_or_else(|| panic!("nothing is said of cluster {cluster}: {result:#?}"))
}

/// Returns reason and message of the failure of a component's dependency on the cluster east.
fn failure(outcome: &Outcome, component: &str) -> (String, String) {
    let need = need(outcome, component, "east");
    assert_eq!(need.outcome(), v1::Outcome::Failed, "{need:#?}");
    let error = need.error.clone().unwrap_or_else(|| panic!("{need:#?}"));
    (error.reason, error.message)
}

/// Returns helm's records in a namespace: release, revision and status, in order.
async fn releases(cluster: &Cluster, namespace: &str) -> Vec<(String, String, String)> {
    let api =
        Api::<Secret>::namespaced(cluster.client().await.expect("the cluster answers"), namespace);
    let records =
        api.list(&ListParams::default().labels("owner=helm")).await.expect("secrets can be listed");
    let of =
        |labels: &BTreeMap<String, String>, key: &str| labels.get(key).cloned().unwrap_or_default();
    let each = records.into_iter().map(|record| {
        let labels = record.metadata.labels.unwrap_or_default();
        (of(&labels, "name"), of(&labels, "version"), of(&labels, "status"))
    });
    let mut each: Vec<_> = each.collect();
    each.sort();
    each
}

fn one(release: &str, revision: u32, status: &str) -> (String, String, String) {
    (release.into(), revision.to_string(), status.into())
}

/// Waits until helm's records in a namespace are as expected.
async fn wait_for_releases(
    cluster: &Cluster,
    namespace: &str,
    wanted: &[(String, String, String)],
) {
    wait_for(async || {
        let found = releases(cluster, namespace).await;
        ensure!(found == wanted, "the releases are {found:?}");
        Ok(())
    })
    .await;
}

/// A run in which helm waits for a hook that never ends. `b` depends on `a`, which needs the chart.
struct Hanging {
    execution: Execution,
    namespace: String,
    release: String,
}

impl Hanging {
    async fn begin(fixture: &HelmFixture, test: &str) -> Self {
        let namespace = namespace_on_both(test).await;
        let release = unique("hangs");
        let chart = Chart::new(&release).endless_hook();
        let url = fixture.registry.push(&chart).await.expect("the registry takes a chart");
        let design =
            Design::new().needs("m", "a", &namespace, &[]).config_map("b", &namespace, &["a"]);
        let client = fixture.client().await;
        let plan = client
            .plan(deploy(&design, &["east"], &[("m", &url, "")]))
            .await
            .expect("it can be planned");
        let mut execution =
            client.execute(plan, vec![]).await.expect("the executor takes the plan");
        let begun = execution.next().await.expect("the stream goes on").expect("there is an event");
        assert!(matches!(begun.event, Some(Event::RunStarted(_))));

        // Helm writes the release as pending once more before it creates the Job. If it is stopped
        // earlier, that write can land after the one that marks the release as failed.
        let cluster =
            fixture.services.sandbox().east().client().await.expect("the cluster answers");
        let jobs = Api::<Job>::namespaced(cluster, &namespace);
        let hook = format!("{release}-before");
        eventually("the hook's Job", async || jobs.get(&hook).await.is_ok()).await;

        let hanging = Self { execution, namespace, release };
        hanging.wait_for(fixture, "pending-install").await;
        hanging
    }

    /// Waits until the release, which has one revision, has this status.
    async fn wait_for(&self, fixture: &HelmFixture, status: &str) {
        wait_for_releases(
            fixture.services.sandbox().east(),
            &self.namespace,
            &[one(&self.release, 1, status)],
        )
        .await;
    }
}

/// Runs helm on the cluster east as a user would.
async fn by_hand(fixture: &HelmFixture, namespace: &str, arguments: &[&str]) {
    let folder = Folder::new("by-hand").expect("a folder is made");
    let kubeconfig = fixture.services.sandbox().east().kubeconfig_admin().to_string();
    let kubeconfig = folder.write("kubeconfig", &kubeconfig).expect("a file is written");
    let mut command = std::process::Command::new(real_helm().await);
    command
        .args(arguments)
        .args(["--namespace", namespace, "--kubeconfig"])
        .arg(kubeconfig)
        .env("HOME", folder.path());
    let output = tokio::task::spawn_blocking(move || command.output())
        .await
        .expect("it runs")
        .expect("helm is there");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Installs a chart as a user would.
async fn install_as(fixture: &HelmFixture, chart: &Chart, release: &str, namespace: &str) {
    let (path, _folder) = chart.package().await.expect("helm packages it");
    by_hand(
        fixture,
        namespace,
        &["install", release, &path.to_string_lossy(), "--create-namespace"],
    )
    .await;
}

async fn get(cluster: &Cluster, namespace: &str, name: &str) -> Option<ConfigMap> {
    cluster.config_maps(namespace).await.get_opt(name).await.unwrap()
}

fn upgrading(request: PlanRequest) -> PlanRequest {
    with(request, RunOptions { upgrade_dependencies: true, ..RunOptions::default() })
}

fn removing(request: &PlanRequest) -> PlanRequest {
    with(undeploy(request), RunOptions { remove_dependencies: true, ..RunOptions::default() })
}
