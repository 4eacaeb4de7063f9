//! A cluster with one real node: a kubelet, containerd and runc, in namespaces of their own and
//! with no route out.
//!
//! It has no DNS, no StorageClass and no registry, and does not enforce NetworkPolicies.

mod image;
mod network;

use std::{
    fs,
    io::{BufRead as _, BufReader},
    net::{Ipv4Addr, SocketAddr},
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Child, Command, Stdio},
    time::Instant,
};

use anyhow::{Context as _, anyhow, bail, ensure};
use k8s_openapi::api::core::v1::{self as core, ConfigMap, Namespace, ServiceAccount};
use kube::{
    Api, Client,
    api::{ObjectMeta, PostParams},
};
use tokio::sync::OnceCell;

pub use self::image::Image;
use self::network::Network;
use super::{
    Credential, Folder, Kubeconfig, POLL, START, Tool, Toolbox,
    certs::{Authority, SigningKey},
    client_config, conda,
};
use crate::prerequisites::Prerequisite;

/// The node's address in its own network.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 88, 0, 1);
const API_PORT: u16 = 6443;
const TOOLS: [Tool; 5] = [
    Tool::Etcd,
    Tool::KubeApiserver,
    Tool::KubeControllerManager,
    Tool::KubeScheduler,
    Tool::Kubectl,
];
/// The programs of the machine that a node needs.
const PROGRAMS: [&str; 9] =
    ["containerd", "ctr", "runc", "busybox", "iptables", "ip", "nsenter", "unshare", "pgrep"];
const SYSTEM_PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// A running cluster with one real node. It ends with this value, or with the process.
#[derive(Debug)]
pub struct Node {
    /// Ends the node when its standard input closes.
    script: Child,
    /// Id of the node's first process.
    pid: u32,
    network: Network,
    authority: Authority,
    /// Where this machine reaches the API server.
    url: String,
    folder: Folder,
}

impl Node {
    /// An image with busybox, which every node has. Any other name below `localhost:5000` is an
    /// image that cannot be pulled.
    pub const BUSYBOX: &str = "localhost:5000/busybox:1";
    /// The name of the context in its kubeconfigs.
    pub const CONTEXT: &str = "node";

    /// Returns the node that all tests of this process share. Where none can run, the test is
    /// reported as skipped.
    ///
    /// # Panics
    ///
    /// Panics if the node does not start.
    pub async fn shared() -> Option<&'static Self> {
        static SHARED: OnceCell<Result<Node, String>> = OnceCell::const_new();
        if Self::skips_test() {
            return None;
        }
        let start = async || Self::start().await.map_err(|error| format!("{error:#}"));
        Some(SHARED.get_or_init(start).await.as_ref().unwrap_or_else(|error| panic!("{error}")))
    }

    /// Reports whether no node can run here. If so, the test is reported as skipped.
    pub fn skips_test() -> bool {
        let needs = [Prerequisite::Root, Prerequisite::Containerd];
        needs.into_iter().find(|need| !need.is_met()).map(Prerequisite::skip).is_some()
    }

    /// Reports whether the programs are installed that a node takes from the machine.
    pub(crate) fn has_programs() -> bool {
        let is_installed = |name: &&str| {
            SYSTEM_PATH.split(':').any(|folder| Path::new(folder).join(name).is_file())
        };
        PROGRAMS.iter().all(is_installed)
            && Path::new("/usr/lib/cni/bridge").is_file()
            && conda::kubelet().is_ok()
    }

    /// Starts a node, and waits until it can run pods.
    pub async fn start() -> anyhow::Result<Self> {
        let tools = Toolbox::get(&TOOLS).await?;
        let folder = Folder::new("node")?;
        let authority = Authority::new("node-ca")?;
        furnish(&folder, &authority, &tools)?;
        let mut script = Command::new("bash")
            .arg("run.sh")
            .current_dir(folder.path())
            .env("PATH", SYSTEM_PATH)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // A signal to the group of the tests must not end the script before it has cleaned up.
            .process_group(0)
            .spawn()
            .context("failed to run bash")?;
        let mut pid = String::new();
        BufReader::new(script.stdout.take().context("the script has no output")?)
            .read_line(&mut pid)?;
        let pid = pid
            .trim()
            .parse()
            .map_err(|_| anyhow!("the node did not start:\n{}", log_tails(&folder)))?;
        let network = Network::of(pid)?;
        let url = format!("https://{}", network.forward((ADDRESS, API_PORT).into())?);
        let node = Self { script, pid, network, authority, url, folder };

        node.until("containerd", async || {
            node.command("ctr").arg("version").output().is_ok_and(|ran| ran.status.success())
        })
        .await?;
        node.import(&Image::pause()?)?;
        node.import(&Image::busybox(Self::BUSYBOX)?)?;
        let nodes = Api::<core::Node>::all(node.client().await?);
        let is_schedulable =
            |found: core::Node| found.spec.is_some_and(|spec| spec.taints.is_none());
        node.until("the node to be ready", async || {
            nodes.get("node").await.is_ok_and(is_schedulable)
        })
        .await?;
        Ok(node)
    }

    /// Returns the kubeconfig of an administrator.
    pub fn kubeconfig_admin(&self) -> anyhow::Result<Kubeconfig> {
        self.kubeconfig_for("admin", &["system:masters"])
    }

    /// Returns the kubeconfig of a user with at most one group.
    pub fn kubeconfig_for(&self, user: &str, groups: &[&str]) -> anyhow::Result<Kubeconfig> {
        let credential = Credential::Certificate(self.authority.client(user, groups)?);
        Ok(Kubeconfig::new().context(
            Self::CONTEXT,
            &self.url,
            self.authority.certificate(),
            credential,
        ))
    }

    /// Returns a client with an administrator's rights, which is tied to the runtime of the calling
    /// test.
    pub async fn client(&self) -> anyhow::Result<Client> {
        let kubeconfig =
            kube::config::Kubeconfig::from_yaml(&self.kubeconfig_admin()?.to_string())?;
        Ok(Client::try_from(client_config(kubeconfig).await?)?)
    }

    /// Creates a namespace, and waits until it has what every pod needs.
    pub async fn create_namespace(&self, name: &str) -> anyhow::Result<()> {
        let client = self.client().await?;
        let metadata = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
        let namespace = Namespace { metadata, ..Namespace::default() };
        Api::all(client.clone()).create(&PostParams::default(), &namespace).await?;
        let accounts = Api::<ServiceAccount>::namespaced(client.clone(), name);
        let config_maps = Api::<ConfigMap>::namespaced(client, name);
        let is_furnished = async || {
            accounts.get("default").await.is_ok()
                && config_maps.get("kube-root-ca.crt").await.is_ok()
        };
        self.until("the default objects of a namespace", is_furnished).await
    }

    /// Returns an address on this machine's loopback that leads to `target` in the node's network,
    /// such as a Service.
    pub fn forward(&self, target: SocketAddr) -> anyhow::Result<SocketAddr> {
        self.network.forward(target)
    }

    /// Returns an address at which pods reach `target` on this machine's loopback, such as a
    /// database.
    pub fn expose(&self, target: SocketAddr) -> anyhow::Result<SocketAddr> {
        self.network.expose(ADDRESS, target)
    }

    /// Makes an image known to the node.
    pub fn import(&self, image: &Image) -> anyhow::Result<()> {
        let import = ["--namespace", "k8s.io", "images", "import", "-"];
        let ran = self.command("ctr").args(import).stdin(image.archive()?).output()?;
        ensure!(
            ran.status.success(),
            "failed to import an image: {}",
            String::from_utf8_lossy(&ran.stderr)
        );
        Ok(())
    }

    /// Returns a command that runs as the node's root, in all its namespaces.
    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.env_clear().env("PATH", SYSTEM_PATH).args([
            "--all",
            "--target",
            &self.pid.to_string(),
            program,
        ]);
        command
    }

    async fn until(&self, what: &str, mut done: impl AsyncFnMut() -> bool) -> anyhow::Result<()> {
        let deadline = Instant::now() + START;
        while !done().await {
            if Instant::now() >= deadline || !super::is_alive(self.pid) {
                bail!("waited in vain for {what}:\n{}", log_tails(&self.folder));
            }
            tokio::time::sleep(POLL * 10).await;
        }
        Ok(())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // This closes the script's standard input first.
        self.script.wait().ok();
    }
}

/// Puts scripts, settings, certificates and programs into the node's folder.
fn furnish(folder: &Folder, authority: &Authority, tools: &Toolbox) -> anyhow::Result<()> {
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("sandbox/node"))? {
        let entry = entry?;
        fs::copy(entry.path(), folder.path().join(entry.file_name()))?;
    }
    let server = authority.server(&[
        "127.0.0.1",
        &ADDRESS.to_string(),
        "10.96.0.1",
        "kubernetes.default.svc",
    ])?;
    let admin = authority.client("admin", &["system:masters"])?;
    let accounts = SigningKey::new()?;
    let url = format!("https://{ADDRESS}:{API_PORT}");
    let credential = Credential::Certificate(admin.clone());
    let kubeconfig =
        Kubeconfig::new().context(Node::CONTEXT, &url, authority.certificate(), credential);
    for (name, text) in [
        ("ca.crt", authority.certificate()),
        ("server.crt", &server.certificate),
        ("server.key", &server.key),
        ("admin.crt", &admin.certificate),
        ("admin.key", &admin.key),
        ("accounts.pub", &accounts.public),
        ("accounts.key", &accounts.private),
        ("kubeconfig", &kubeconfig.to_string()),
    ] {
        folder.write(name, text)?;
    }
    // Copies, because the node's root may not enter the folders that the programs are in.
    let bin = folder.path().join("bin");
    fs::create_dir(&bin)?;
    for tool in TOOLS {
        fs::copy(tools.path(tool)?, bin.join(tool.name()))?;
    }
    for name in conda::NODE_PROGRAMS {
        fs::copy(conda::kubelet()?.join(name), bin.join(name))?;
    }
    Ok(())
}

/// Returns the last lines of the logs of the node's programs.
fn log_tails(folder: &Folder) -> String {
    let files = fs::read_dir(folder.path().join("log")).into_iter().flatten().flatten();
    let tail = |file: fs::DirEntry| {
        let log = fs::read_to_string(file.path()).ok()?;
        let lines: Vec<_> = log.lines().collect();
        Some(format!(
            "{}:\n{}\n",
            file.file_name().display(),
            lines[lines.len().saturating_sub(5)..].join("\n")
        ))
    };
    files.filter_map(tail).collect()
}
