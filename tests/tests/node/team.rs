//! A user of the real node, with a namespace of their own, kubectl and Helm.

use std::ops::Deref;

use anyhow::ensure;
use serde_json::Value;
use switchyard_tests::{
    harness::{
        user::{CommandOutput, User},
        wait::wait_for,
    },
    sandbox::{Kubeconfig, Node, Tool},
};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::objects::manifests;

/// Bounds the teams that use the node at once. If dozens of pods start together on two cores, the
/// kubelet reports their states half a minute late, and a command that waits for less finds nothing
/// to tell.
static PLACES: Semaphore = Semaphore::const_new(12);

pub(crate) struct NodeTeam {
    user: User,
    /// Absent in a further user of a team's namespace.
    _place: Option<SemaphorePermit<'static>>,
    /// Also the name of the deployment.
    pub(crate) namespace: String,
}

impl NodeTeam {
    /// Returns an administrator in a new namespace, as soon as the node has room for another team.
    pub(crate) async fn new(node: &Node, namespace: &str) -> Self {
        let place = PLACES.acquire().await.unwrap();
        node.create_namespace(namespace).await.unwrap();
        Self {
            _place: Some(place),
            ..Self::with(&node.kubeconfig_admin().unwrap(), namespace).await
        }
    }

    /// Returns a further user of a namespace.
    pub(crate) async fn with(kubeconfig: &Kubeconfig, namespace: &str) -> Self {
        let user = User::in_namespace(kubeconfig, namespace);
        for tool in [Tool::Kubectl, Tool::Helm, Tool::Helm3] {
            user.install(tool, tool.name()).await;
        }
        Self { user, _place: None, namespace: namespace.to_owned() }
    }

    /// Writes the objects to a file, and returns the line that deploys it.
    pub(crate) fn deploy_line(&self, objects: &[Value], flags: &str) -> String {
        self.write("app.yaml", &manifests(objects));
        format!("switchyard deploy -f app.yaml --name {} --yes {flags}", self.namespace)
    }

    pub(crate) async fn deploy(&self, objects: &[Value], flags: &str) -> CommandOutput {
        self.run(&self.deploy_line(objects, flags)).await
    }

    /// Deploys objects that a test starts from, and waits until they are ready.
    pub(crate) async fn install(&self, objects: &[Value]) {
        self.deploy(objects, "--wait --timeout 4m").await.ends(0, &[]);
    }

    pub(crate) async fn status(&self) -> CommandOutput {
        self.run(&format!("switchyard status {}", self.namespace)).await
    }

    /// Ends [`HOLD`](crate::objects::HOLD) in the newest pod that has this label, such as
    /// `app=web`, once its container runs.
    pub(crate) async fn release(&self, label: &str) {
        let newest = format!(
            "$(kubectl get pods -l {label} -o name --sort-by .metadata.creationTimestamp | tail \
             -1)"
        );
        // The exit code does not tell whether it has worked, since the container may end before
        // `touch` does.
        self.until(
            &format!("kubectl exec {newest} -- sh -c 'echo released; touch /tmp/go'"),
            &["released"],
        )
        .await;
    }

    /// Waits until kubectl lists the pod `app=<app>` with this state, such as `0/1 Running`. The
    /// kubelet serves the log of a container before it reports its state.
    pub(crate) async fn until_pod_is(&self, app: &str, wanted: &str) {
        self.until(&format!("kubectl get pods -l app={app} --no-headers"), &[wanted]).await;
    }

    /// Runs a line again and again, until its output has all these texts.
    pub(crate) async fn until(&self, line: &str, wanted: &[&str]) {
        wait_for(async || {
            let output = self.run(line).await.out;
            let namespace = &self.namespace;
            ensure!(
                has_all(&output, wanted),
                "`{line}` in {namespace} lacks one of {wanted:?}:\n{output}"
            );
            Ok(())
        })
        .await;
    }
}

impl Deref for NodeTeam {
    type Target = User;

    fn deref(&self) -> &User {
        &self.user
    }
}

/// Reports whether `text` has all these texts, however it breaks its lines.
pub(crate) fn has_all(text: &str, wanted: &[&str]) -> bool {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    wanted.iter().all(|wanted| text.contains(wanted))
}
