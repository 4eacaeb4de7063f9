//! Three clusters and a user, for rollouts.

use std::sync::Arc;

use kube::Api;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{
    control_planes::SharedPlane,
    user::{CommandOutput, User},
};
use crate::{
    fault::Proxy,
    pods,
    sandbox::{Cluster, ControlPlane, Kubeconfig, Tool},
    scripted::{ScriptedCluster, make_ready},
};

/// The names of the clusters.
pub const CLUSTERS: [&str; 3] = ["a", "b", "c"];

/// A namespace on each cluster, and a user who reaches them through proxies. The deployment has the
/// name of the namespace.
pub struct RolloutFixture {
    /// The name of the namespace and of the deployment.
    pub name: &'static str,
    /// `None` if the clusters are scripted.
    pub plane: Option<Arc<ControlPlane>>,
    /// A user with a context for each cluster.
    pub user: User,
    /// The proxies, in the order of [`CLUSTERS`].
    pub proxies: Vec<Proxy>,
    _kubelets: JoinSet<()>,
}

impl RolloutFixture {
    /// Creates a fixture on real clusters, whose user has kubectl.
    pub async fn new(name: &'static str) -> Self {
        static PLANE: SharedPlane = SharedPlane::new();
        let builder = CLUSTERS
            .into_iter()
            .fold(ControlPlane::builder(), |builder, name| builder.cluster(name));
        let plane = PLANE.get(builder.admin_with_token().controller_manager()).await;
        let mut proxies = Vec::new();
        let mut kubelets = JoinSet::new();
        for cluster in plane.clusters() {
            let api = cluster.api().await;
            api.create_namespace(name).await;
            kubelets.spawn(pods::simulate(Api::namespaced(api.client(), name)));
            proxies.push(Proxy::before(cluster).await.unwrap());
        }

        let user = User::new(&kubeconfig(&proxies));
        user.install(Tool::Kubectl, "kubectl").await;
        Self { name, plane: Some(plane), user, proxies, _kubelets: kubelets }
    }

    /// Creates a fixture on scripted clusters, which have no pods.
    pub async fn scripted(name: &'static str) -> Self {
        let mut proxies = Vec::new();
        for cluster in CLUSTERS.map(ScriptedCluster::new) {
            cluster.add_namespace(name);
            cluster.control(make_ready);
            proxies.push(Proxy::before_scripted(&cluster).await.unwrap());
        }

        let user = User::new(&kubeconfig(&proxies));
        Self { name, plane: None, user, proxies, _kubelets: JoinSet::new() }
    }

    /// Returns the clusters, which must be real.
    pub fn real_clusters(&self) -> &[Cluster] {
        self.plane.as_ref().expect("the clusters are real").clusters()
    }

    /// Writes the files, and returns the line that deploys them.
    pub fn line(&self, manifests: &str, fleet: &str) -> String {
        self.user.write("app.yaml", manifests);
        self.user.write("fleet.yaml", fleet);
        format!(
            "switchyard deploy -f app.yaml --name {0} -n {0} --fleet fleet.yaml --prune --timeout \
             2m",
            self.name
        )
    }

    /// Deploys with a fleet file, without a question.
    pub async fn roll_out(&self, manifests: &str, fleet: &str) -> CommandOutput {
        self.user.run(&format!("{} --yes", self.line(manifests, fleet))).await
    }

    /// Deploys with an ordinary run.
    pub async fn deploy(&self, manifests: &str, flags: &str) -> CommandOutput {
        self.user.write("plain.yaml", manifests);
        self.user
            .run(&format!(
                "switchyard deploy -f plain.yaml --name {0} -n {0} --wait --yes {flags}",
                self.name
            ))
            .await
    }

    /// Runs a subcommand of `switchyard rollout` for the deployment.
    pub async fn rollout(&self, words: &str) -> CommandOutput {
        self.user.run(&format!("switchyard rollout {words} {}", self.name)).await
    }

    /// Returns the numbers of the revisions on the first cluster that have not passed their soak or
    /// their tests.
    pub async fn unverified(&self) -> Vec<String> {
        let history =
            self.user.run(&format!("switchyard history {0} -n {0} --context a", self.name)).await;
        let rows =
            history.ends(0, &["current"]).out.lines().filter(|row| row.contains("has not passed"));
        rows.map(|row| row.split_whitespace().next().unwrap().to_owned()).collect()
    }

    /// Runs kubectl in the namespace of one cluster, and returns its output.
    pub async fn kubectl(&self, cluster: &str, words: &str) -> String {
        self.user
            .run(&format!("kubectl --context {cluster} -n {} {words}", self.name))
            .await
            .ends(0, &[])
            .out
            .clone()
    }

    /// Returns for each cluster the values of its ConfigMaps and the images of its Deployments,
    /// such as `one=1 web=shop:1`.
    pub async fn contents(&self) -> Vec<String> {
        let mut all = Vec::new();
        for proxy in &self.proxies {
            let mut found = Vec::new();
            for (group, plural, field) in [
                ("api/v1", "configmaps", "/data/mode"),
                ("apis/apps/v1", "deployments", "/spec/template/spec/containers/0/image"),
            ] {
                let objects =
                    proxy.api().list(&format!("/{group}/namespaces/{}/{plural}", self.name)).await;
                let shown = |object: &Value| {
                    Some(format!(
                        "{}={}",
                        object["metadata"]["name"].as_str()?,
                        object.pointer(field)?.as_str()?
                    ))
                };
                found.extend(objects.iter().filter_map(shown));
            }
            all.push(found.join(" "));
        }
        all
    }

    /// Returns the number of writes to a cluster, without dry runs.
    pub fn writes(&self, cluster: usize) -> usize {
        self.proxies[cluster]
            .count(|request| request.is_write() && !request.query.contains("dryRun"))
    }
}

/// Returns a kubeconfig with a context for each proxy.
pub fn kubeconfig<'a>(proxies: impl IntoIterator<Item = &'a Proxy>) -> String {
    let contexts = proxies.into_iter().map(Proxy::kubeconfig);
    contexts.fold(Kubeconfig::new(), Kubeconfig::merge).to_string()
}

/// Returns a fleet with one cluster in each stage. `settings` are those of the stages.
pub fn fleet(settings: [&str; 3], rest: &str) -> String {
    let clusters = CLUSTERS
        .map(|cluster| format!("- {{name: {cluster}, labels: {{is: {cluster}}}}}\n"))
        .concat();
    let stages = [0, 1, 2].map(|ix| {
        format!(
            "- {{name: {}, select: is={}, {}}}\n",
            ["first", "second", "third"][ix],
            CLUSTERS[ix],
            settings[ix]
        )
    });
    format!("clusters:\n{clusters}stages:\n{}{rest}\n", stages.concat())
}

/// Returns the manifest of the Deployment `web`, with this tag of its image.
pub fn web(tag: &str) -> String {
    // Without a probe, each run of each stage would wait two seconds for the report of an early
    // crash.
    let container = json!({
        "name": "web",
        "image": format!("shop:{tag}"),
        "readinessProbe": {"tcpSocket": {"port": 80}},
    });
    let template =
        json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}});
    let spec = json!({"selector": {"matchLabels": {"app": "web"}}, "template": template});
    format!(
        "---\n{}\n",
        json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "web"},
            "spec": spec,
        })
    )
}
