//! The clusters behind a user's contexts. A scripted one is enough if the command only has to store
//! objects there and read them back.

use bytes::Bytes;
use serde_json::{Value, json};
use switchyard_proto::{derived, v1::ClusterAccess};

use super::{
    api::Api,
    objects::{lease, path, text},
    user::User,
};
use crate::{
    client,
    fault::{Canned, Fault, Proxy, Rule},
    sandbox::{Cluster, Kubeconfig},
    scripted::ScriptedCluster,
};

/// A test's own access to a cluster. A scripted one ends with this value.
pub enum TestCluster {
    Real(Api),
    Scripted(Box<Proxy>),
}

impl User {
    /// Returns an administrator of the scripted cluster `east`, whose context names the namespace
    /// `shop`, and that cluster.
    pub async fn with_scripted_cluster() -> (Self, TestCluster) {
        let cluster = TestCluster::scripted("east").await;
        (Self::in_namespace(&cluster.proxy().kubeconfig(), "shop"), cluster)
    }
}

impl TestCluster {
    pub async fn real(cluster: &Cluster) -> Self {
        Self::Real(Api::of(cluster).await)
    }

    /// Starts a scripted cluster with the namespace `shop`.
    pub async fn scripted(name: &str) -> Self {
        let proxy = Proxy::before_scripted(&scripted_cluster(name)).await.unwrap();
        Self::Scripted(Box::new(proxy))
    }

    /// Starts the scripted clusters `east` and `west`, and returns them after their kubeconfig.
    pub async fn east_and_west() -> (Kubeconfig, [Self; 2]) {
        let east = Self::scripted("east").await;
        let west = Self::scripted("west").await;
        (east.proxy().kubeconfig().merge(west.proxy().kubeconfig()), [east, west])
    }

    /// Returns the client of a real cluster.
    #[track_caller]
    pub fn api(&self) -> &Api {
        let Self::Real(api) = self else { panic!("the cluster is scripted") };
        api
    }

    /// Returns the proxy of a scripted cluster.
    #[track_caller]
    pub fn proxy(&self) -> &Proxy {
        let Self::Scripted(proxy) = self else { panic!("the cluster is real") };
        proxy
    }

    /// Makes a scripted cluster refuse the Service with this name, for a port that is too large.
    pub fn refuse_service(&self, name: &str) {
        let refusal = Fault::Respond(Canned::recorded("port of a Service"));
        self.proxy().add(Rule::patch(&format!("/services/{name}"), refusal));
    }

    /// Returns what is at a path; `None` if there is nothing.
    pub async fn read(&self, path: &str) -> Option<Value> {
        let response = match self {
            Self::Real(api) => api.send("GET", path, &Value::Null).await,
            Self::Scripted(proxy) => {
                let request = http::Request::get(path).body(Bytes::new()).unwrap();
                let response = proxy.bypass(request).await;
                match response.code() {
                    200 => Ok(serde_json::from_slice(response.body()).unwrap()),
                    code => Err(code),
                }
            }
        };
        response.inspect_err(|code| assert_eq!(*code, 404, "{path}")).ok()
    }

    pub async fn config_map(&self, namespace: &str, name: &str) -> Option<Value> {
        let metadata = json!({"namespace": namespace, "name": name});
        self.read(&path(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})))
            .await
    }

    /// Returns the key `mode` of the ConfigMap `one`.
    pub async fn mode(&self, namespace: &str) -> String {
        text(&self.config_map(namespace, "one").await.unwrap()["data"]["mode"]).to_owned()
    }

    /// Returns kind and namespace of the Leases and revisions of a deployment, such as
    /// `Lease kube-system`, sorted.
    pub async fn records(&self, name: &str) -> Vec<String> {
        let lease = lease(&derived::id(name, ""));
        let start = text(&lease["metadata"]["name"]);

        let mut found = Vec::new();
        for (kind, path) in
            [("Lease", "/apis/coordination.k8s.io/v1/leases"), ("Secret", "/api/v1/secrets")]
        {
            let path = format!("{path}?labelSelector=app.kubernetes.io/managed-by=switchyard");
            for item in self.read(&path).await.unwrap()["items"].as_array().unwrap() {
                let [name, namespace] =
                    ["name", "namespace"].map(|key| text(&item["metadata"][key]));
                found.extend(name.starts_with(start).then(|| format!("{kind} {namespace}")));
            }
        }
        found.sort();
        found
    }
}

/// Starts a proxy on loopback for a new scripted cluster.
pub async fn scripted(name: &str) -> Proxy {
    Proxy::before_scripted(&scripted_cluster(name)).await.unwrap()
}

/// Returns access to a cluster of this name through a proxy.
pub fn access(name: &str, proxy: &Proxy) -> Vec<ClusterAccess> {
    vec![client::kubeconfig(name, proxy.kubeconfig().to_string())]
}

/// The namespace of a test on scripted clusters, which no other test shares.
pub const SCRIPTED_NAMESPACE: &str = "shop";

/// Returns a scripted cluster with the namespace `shop`.
pub fn scripted_cluster(name: &str) -> ScriptedCluster {
    let cluster = ScriptedCluster::new(name);
    cluster.add_namespace(SCRIPTED_NAMESPACE);
    cluster
}
