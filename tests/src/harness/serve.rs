//! `switchyard serve` for a user with two scripted clusters.

use crate::{
    client::Client,
    fault::Proxy,
    programs::{self, Running},
    sandbox::Folder,
    scripted::ScriptedCluster,
};

/// `switchyard serve` without flags, for a user with two scripted clusters.
pub struct ServeFixture {
    /// The proxies of `east` and `west`.
    pub clusters: [Proxy; 2],
    /// The user's home folder, which contains the kubeconfig.
    pub home: Folder,
}

impl ServeFixture {
    /// `cluster` makes the cluster of a name.
    pub async fn prepare(cluster: fn(&str) -> ScriptedCluster) -> Self {
        let east = Proxy::before_scripted(&cluster("east")).await.unwrap();
        let west = Proxy::before_scripted(&cluster("west")).await.unwrap();
        let home = Folder::new("serve").unwrap();
        std::fs::create_dir(home.path().join(".kube")).unwrap();
        home.write(".kube/config", &east.kubeconfig().merge(west.kubeconfig()).to_string())
            .unwrap();
        Self { clusters: [east, west], home }
    }

    /// Prepares the server.
    pub fn server(&self) -> programs::Preparation {
        programs::serve(self.home.path())
    }

    /// Starts the server, and returns it with a client.
    pub async fn start(&self) -> (Running, Client) {
        // Users of the other subcommands may have this variable.
        let server = self.server().env("SWITCHYARD_PLANNER", "127.0.0.1:1").start().await.unwrap();
        let client = Client::connect(&server.url(), &server.url()).await.unwrap();
        (server, client)
    }
}
