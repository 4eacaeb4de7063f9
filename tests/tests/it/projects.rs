//! Projects: many deployments in one file.

mod applications;
mod approval;
mod charts;
mod files;
mod helmfile;
mod lifecycle;
mod masking;
mod operators;
mod safety;
mod schemas;
mod stages;
mod variables;

use futures::future::join_all;
use switchyard_tests::{
    fault::Proxy,
    harness::{
        api::ClusterApi,
        clusters::{cluster_with_controllers, scripted},
        user::{CommandOutput, RunningCommand, User},
    },
    sandbox::{Cluster, Kubeconfig, Sandbox, Tool},
};

/// An object that every API server refuses, and so do the scripted clusters of a
/// [`ProjectFixture`].
const INVALID: &str =
    "---\napiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {ports: [{port: 80000}]}\n";

/// A user with a namespace. In files and commands, `ID` stands for the name of that, and so keeps
/// the names of deployments apart from those of other tests.
struct ProjectFixture {
    user: User,
    id: String,
    /// The keys of its environment.
    environment: String,
    clusters: Vec<ClusterApi>,
    /// The proxies of the clusters, if these are scripted.
    proxies: Vec<Proxy>,
}

impl ProjectFixture {
    /// Has one cluster, with controllers.
    async fn new(test: &str) -> Self {
        let cluster = cluster_with_controllers().await;
        let (user, id) = User::of(cluster, test).await;
        Self::with(user, id, &[cluster]).await
    }

    /// Has the clusters east and west, each with the label `region`.
    async fn with_two_clusters(test: &str) -> Self {
        let control_plane = Sandbox::shared().await.unwrap().control_plane();
        let user = User::new(&control_plane.kubeconfig().to_string());
        Self::with(user, test.to_owned(), &control_plane.clusters().iter().collect::<Vec<_>>())
            .await
    }

    /// Has scripted clusters with these names, each with the label `region`. They have the
    /// namespace, since only a real cluster lets two deployments create it at once.
    async fn scripted(test: &str, names: &[&str]) -> Self {
        let fixture = Self::scripted_without_namespace(test, names).await;
        fixture.add_namespace();
        fixture
    }

    async fn scripted_without_namespace(test: &str, names: &[&str]) -> Self {
        let mut kubeconfig = Kubeconfig::new();
        let mut proxies = Vec::new();
        for name in names {
            let cluster = scripted(name).await;
            cluster.refuse_service("web");
            kubeconfig = kubeconfig.merge(cluster.kubeconfig());
            proxies.push(cluster);
        }

        let user = User::in_namespace(&kubeconfig, test);
        let clusters = proxies.iter().map(Proxy::api).collect();
        Self { proxies, ..Self::assemble(user, test.to_owned(), names, clusters).await }
    }

    async fn with(user: User, id: String, clusters: &[&Cluster]) -> Self {
        let names: Vec<_> = clusters.iter().map(|cluster| cluster.name()).collect();
        let clusters = join_all(clusters.iter().map(|cluster| cluster.api())).await;
        Self::assemble(user, id, &names, clusters).await
    }

    async fn assemble(user: User, id: String, names: &[&str], clusters: Vec<ClusterApi>) -> Self {
        user.install(Tool::Helm, "helm").await;
        user.install(Tool::Kubectl, "kubectl").await;

        let entries =
            names.iter().map(|name| format!("{{name: {name}, labels: {{region: {name}}}}}"));
        let environment = format!("clusters: [{}]", entries.collect::<Vec<_>>().join(", "));
        Self { user, id, environment, clusters, proxies: Vec::new() }
    }

    /// Creates the namespace on its scripted clusters.
    fn add_namespace(&self) {
        for proxy in &self.proxies {
            proxy.scripted().add_namespace(&self.id);
        }
    }

    fn write(&self, name: &str, text: &str) {
        self.user.write(name, &text.replace("ID", &self.id));
    }

    /// Writes the project. Each of `deployments` has the keys of one, and `extra` further keys of
    /// the project.
    fn project(&self, deployments: &[&str], extra: &str) {
        let items: String = deployments.iter().map(|keys| format!("- {{{keys}}}\n")).collect();
        let environment = &self.environment;
        let defaults = "defaults: {namespace: ID, createNamespace: true}";
        let text = format!(
            "name: ID\nenvironments: {{prod: {{{environment}}}}}\n{defaults}\ndeployments:\n\
             {items}{extra}\n"
        );
        self.write("switchyard.yaml", &text);
    }

    /// Writes a project whose environments staging and prod have the same clusters.
    fn project_with_staging(&self, deployments: &[&str], extra: &str) {
        self.project(deployments, extra);
        let path = self.user.folder.path().join("switchyard.yaml");
        let text = std::fs::read_to_string(&path).unwrap();
        let both = format!("environments: {{staging: {{{}}}, ", self.environment);
        std::fs::write(path, text.replacen("environments: {", &both, 1)).unwrap();
    }

    async fn run(&self, arguments: &str) -> CommandOutput {
        self.as_written(
            self.user.run(&format!("switchyard {}", arguments.replace("ID", &self.id))).await,
        )
    }

    /// Runs a line of the shell that prepares the test.
    async fn given(&self, line: &str) {
        self.user.run(&line.replace("ID", &self.id)).await.ends(0, &[]);
    }

    async fn on_terminal(&self, arguments: &str) -> RunningCommand {
        self.user.on_terminal(&format!("NO_COLOR=1 exec switchyard {arguments}")).await
    }

    fn as_written(&self, output: CommandOutput) -> CommandOutput {
        CommandOutput {
            out: output.out.replace(&self.id, "ID"),
            err: output.err.replace(&self.id, "ID"),
            ..output
        }
    }

    async fn config_map(&self, cluster: usize, name: &str) -> Option<serde_json::Value> {
        self.clusters[cluster].config_map(&self.id, name).await
    }

    /// Returns the key `mode` of some ConfigMaps on a cluster, with `-` for one that does not
    /// exist.
    async fn modes(&self, cluster: usize, names: &str) -> String {
        let mut modes = Vec::new();
        for name in names.split(' ') {
            let found = self.config_map(cluster, name).await;
            modes.push(found.map_or("-".to_owned(), |found| {
                found["data"]["mode"].as_str().unwrap().to_owned()
            }));
        }
        modes.join(" ")
    }
}

/// Returns a CRD of the kind `Issuer` in the group `ID.example.com`, whose `spec.domain` is a
/// string.
fn crd() -> &'static str {
    "---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: issuers.ID.example.com}
spec:
  group: ID.example.com
  scope: Namespaced
  names: {kind: Issuer, plural: issuers}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: \
     {domain: {type: string}}}}}}
"
}

fn issuer(spec: &str) -> String {
    format!(
        "---\napiVersion: ID.example.com/v1\nkind: Issuer\nmetadata: {{name: main}}\nspec: {spec}\n"
    )
}
