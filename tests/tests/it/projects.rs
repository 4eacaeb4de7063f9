//! Projects: many deployments in one file.

mod applications;
mod approval;
mod files;
mod helmfile;
mod lives;
mod schemas;
mod stages;

use switchyard_tests::sandbox::{Cluster, Sandbox, Tool};

use crate::{
    command::{Going, Ran, User},
    deletion::{Api, object, with},
    world::World,
};

/// An object that every API server refuses.
const INVALID: &str =
    "---\napiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {ports: [{port: 80000}]}\n";

/// A user with a namespace. In files and commands, `ID` stands for the name of that, and so keeps
/// the names of deployments apart from those of other tests.
struct Team {
    user: User,
    id: String,
    /// The keys of its environment.
    environment: String,
    apis: Vec<Api>,
}

impl Team {
    /// Has one cluster, with controllers.
    async fn new(test: &str) -> Self {
        let cluster = World::shared().await.cluster();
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

    async fn with(user: User, id: String, clusters: &[&Cluster]) -> Self {
        user.install(Tool::Helm, "helm").await;
        user.install(Tool::Kubectl, "kubectl").await;
        let entries = clusters
            .iter()
            .map(|cluster| format!("{{name: {0}, labels: {{region: {0}}}}}", cluster.name()));
        let environment = format!("clusters: [{}]", entries.collect::<Vec<_>>().join(", "));
        let apis = futures::future::join_all(clusters.iter().map(|cluster| Api::of(cluster))).await;
        Self { user, id, environment, apis }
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

    async fn run(&self, arguments: &str) -> Ran {
        self.as_written(
            self.user.run(&format!("switchyard {}", arguments.replace("ID", &self.id))).await,
        )
    }

    /// Runs a line of the shell that prepares the test.
    async fn given(&self, line: &str) {
        self.user.run(&line.replace("ID", &self.id)).await.ends(0, &[]);
    }

    async fn on_terminal(&self, arguments: &str) -> Going {
        self.user.on_terminal(&format!("NO_COLOR=1 exec switchyard {arguments}")).await
    }

    fn as_written(&self, ran: Ran) -> Ran {
        Ran { out: ran.out.replace(&self.id, "ID"), err: ran.err.replace(&self.id, "ID"), ..ran }
    }

    async fn config_map(&self, cluster: usize, name: &str) -> Option<serde_json::Value> {
        self.apis[cluster]
            .get(&with(&object("ConfigMap", name, &self.id), "metadata namespace", &*self.id))
            .await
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
