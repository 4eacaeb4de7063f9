//! The clusters that tests use: shared real ones, and scripted ones for a single test.

use switchyard_proto::v1::ClusterAccess;
use tokio::sync::OnceCell;

use crate::{
    client,
    fault::{Canned, Fault, Proxy, Rule},
    sandbox::{Cluster, ControlPlane, Kubeconfig, Sandbox},
    scripted::ScriptedCluster,
};

/// The namespace that every scripted cluster of this module has.
pub const SHOP: &str = "shop";

/// Token and name of a user of [`cluster_with_controllers`], who has no rights until a test grants
/// some.
pub const DEPLOYER: (&str, &str) = ("token-of-the-deployer", "deployer");

/// Returns the shared real cluster `main`, which has controllers, simulated pods and an audit log.
/// It starts on first use, and ends with the process.
pub async fn cluster_with_controllers() -> &'static Cluster {
    static CONTROL_PLANE: OnceCell<ControlPlane> = OnceCell::const_new();

    let start = async || {
        let (token, user) = DEPLOYER;
        let builder = ControlPlane::builder().admin_with_token().audit();
        let builder = builder.token_user(token, user, &[]).controller_manager().scheduler().kwok();
        builder.start().await.unwrap()
    };
    CONTROL_PLANE.get_or_init(start).await.first()
}

/// Creates a namespace for one test on the shared real clusters `east` and `west`, and returns its
/// name.
pub async fn namespace_on_both(test: &str) -> String {
    let sandbox = Sandbox::shared().await.unwrap();
    let name = sandbox.east().namespace_for(test).await.unwrap();

    sandbox.west().api().await.create_namespace(&name).await;
    name
}

/// Returns a new scripted cluster with the namespace `shop`.
pub fn scripted_cluster(name: &str) -> ScriptedCluster {
    let cluster = ScriptedCluster::new(name);
    cluster.add_namespace(SHOP);
    cluster
}

/// Starts a proxy on loopback for a new [`scripted_cluster`]. The cluster ends with the proxy.
pub async fn scripted(name: &str) -> Proxy {
    Proxy::before_scripted(&scripted_cluster(name)).await.unwrap()
}

/// Starts the [`scripted`] clusters `east` and `west`, and returns them after their kubeconfig.
pub async fn east_and_west() -> (Kubeconfig, [Proxy; 2]) {
    let east = scripted("east").await;
    let west = scripted("west").await;
    (east.kubeconfig().merge(west.kubeconfig()), [east, west])
}

/// Returns access to a cluster of this name through a proxy.
pub fn access(name: &str, proxy: &Proxy) -> Vec<ClusterAccess> {
    vec![client::kubeconfig(name, proxy.kubeconfig().to_string())]
}

impl Proxy {
    /// Refuses the Service with this name, as an API server does for a port that is too large.
    pub fn refuse_service(&self, name: &str) {
        let refusal = Fault::Respond(Canned::recorded("port of a Service"));
        self.add(Rule::patch(&format!("/services/{name}"), refusal));
    }
}
