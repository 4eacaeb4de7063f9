//! The programs of the sandbox: those that the user names, or else prebuilt ones from conda-forge,
//! or else those built from the pinned Go modules.
//!
//! A variable such as `SWITCHYARD_SANDBOX_KUBE_APISERVER` names one program, and
//! `KUBEBUILDER_ASSETS` a folder of them, as in tests of Go projects. `PATH` is not searched, so
//! that results do not depend on what happens to be installed.

use std::{
    collections::BTreeMap,
    env, fmt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    str::FromStr,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use anyhow::{Context as _, anyhow, ensure};

use super::{
    conda,
    gobuild::{self, Recipe},
    report, suite,
};

const ASSETS: &str = "KUBEBUILDER_ASSETS";

static PINNED: AtomicBool = AtomicBool::new(false);

/// Makes this process build programs from their pinned modules instead of taking conda-forge's,
/// which are older.
pub fn use_pinned() {
    PINNED.store(true, Ordering::Relaxed);
}

/// Reports whether [`use_pinned`] was called or `SWITCHYARD_SANDBOX_PINNED` is set.
pub fn are_pinned() -> bool {
    PINNED.load(Ordering::Relaxed)
        || env::var_os("SWITCHYARD_SANDBOX_PINNED").is_some_and(|value| !value.is_empty())
}

/// A program that the sandbox can find or build.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Tool {
    /// The database behind the API servers.
    Etcd,
    /// The Kubernetes API server.
    KubeApiserver,
    /// The API server of Kubernetes 1.27, the oldest that is tested, always built from its pinned
    /// module.
    KubeApiserver127,
    /// The API server of Kubernetes 1.30, always built from its pinned module.
    KubeApiserver130,
    /// The Kubernetes controller manager, which removes namespaces, collects garbage and creates
    /// pods for Deployments.
    KubeControllerManager,
    /// The Kubernetes scheduler.
    KubeScheduler,
    /// The Kubernetes command line client, for `cargo compare`.
    Kubectl,
    /// Jaeger v2, which stores traces.
    Jaeger,
    /// A command line client for gRPC.
    Grpcurl,
    /// jq, which reads and changes JSON on a command line.
    Jq,
    /// kwok, which simulates nodes and pods.
    Kwok,
    /// Helm 4, which installs charts.
    Helm,
    /// Helm 3.
    Helm3,
    /// buf, which lints the contract and finds breaking changes in it.
    Buf,
    /// The reference adapter, always built from its source in this repository.
    Adapter,
    /// A program around Flux's library for applying objects, for `cargo compare`.
    FluxApply,
    /// A program around the applier of cli-utils, for `cargo compare`.
    CliUtilsApply,
    /// An operator with webhooks and finalizers, for the real node. Always built from its source in
    /// this repository.
    Operator,
    /// An OCI registry for charts, always built from its source in this repository.
    Registry,
    /// Go's parsers for YAML and JSON, as the reference for ours. Always built from its source in
    /// this repository.
    YamlJudge,
}

/// Version check and build instructions of a tool.
struct Facts {
    name: &'static str,
    version_args: &'static [&'static str],
    /// The lowest suitable major and minor version. If `None`, the version is not checked.
    at_least: Option<(u32, u32)>,
    recipe: Recipe,
}

/// Linker flags for the version that the Kubernetes programs report. Clients depend on it.
const KUBERNETES_VERSION: &str = "-X k8s.io/component-base/version.gitVersion=v1.37.2 -X \
                                  k8s.io/component-base/version.gitMajor=1 -X \
                                  k8s.io/component-base/version.gitMinor=37";
/// Linker flags for 1.27, which has one version to print and another one for `/version`.
const KUBERNETES_1_27_VERSION: &str = "-X k8s.io/component-base/version.gitVersion=v1.27.16 -X \
     k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=27 -X \
     k8s.io/client-go/pkg/version.gitVersion=v1.27.16 -X k8s.io/client-go/pkg/version.gitMajor=1 \
     -X k8s.io/client-go/pkg/version.gitMinor=27";
const KUBERNETES_1_30_VERSION: &str = "-X k8s.io/component-base/version.gitVersion=v1.30.14 -X \
                                       k8s.io/component-base/version.gitMajor=1 -X \
                                       k8s.io/component-base/version.gitMinor=30";

impl Tool {
    /// Every tool, in the order of their names.
    pub const ALL: [Self; 20] = [
        Self::Adapter,
        Self::Buf,
        Self::CliUtilsApply,
        Self::Etcd,
        Self::FluxApply,
        Self::Grpcurl,
        Self::Helm,
        Self::Helm3,
        Self::Jaeger,
        Self::Jq,
        Self::KubeApiserver,
        Self::KubeApiserver127,
        Self::KubeApiserver130,
        Self::KubeControllerManager,
        Self::KubeScheduler,
        Self::Kubectl,
        Self::Kwok,
        Self::Operator,
        Self::Registry,
        Self::YamlJudge,
    ];

    /// The tools of the clusters of `cargo demo`.
    pub const DEMO: [Self; 3] = [Self::Etcd, Self::KubeApiserver, Self::KubeControllerManager];

    /// Returns the program's name, as typed on a command line.
    pub fn name(self) -> &'static str {
        self.facts().name
    }

    // The seconds are for a build on two cores with an empty cache. The first Kubernetes program
    // includes the time for the code that all share.
    fn facts(self) -> Facts {
        let facts = |name, version_args, at_least, module, package, ldflags, cold_seconds| Facts {
            name,
            version_args,
            at_least,
            recipe: Recipe { name, module, package, ldflags, cold_seconds },
        };
        let kubernetes = |name, version_args, minor, package, seconds| {
            facts(
                name,
                version_args,
                Some((1, minor)),
                "kubernetes",
                package,
                KUBERNETES_VERSION,
                seconds,
            )
        };
        match self {
            // Debian 12 has 3.4, which does not support tracing.
            Self::Etcd => facts(
                "etcd",
                &["--version"],
                Some((3, 5)),
                "etcd",
                "go.etcd.io/etcd/server/v3",
                "",
                90,
            ),
            Self::KubeApiserver => kubernetes(
                "kube-apiserver",
                &["--version"],
                33,
                "k8s.io/kubernetes/cmd/kube-apiserver",
                245,
            ),
            Self::KubeApiserver127 => facts(
                "kube-apiserver-1.27",
                &[],
                None,
                "kubernetes-1.27",
                "k8s.io/kubernetes/cmd/kube-apiserver",
                KUBERNETES_1_27_VERSION,
                330,
            ),
            Self::KubeApiserver130 => facts(
                "kube-apiserver-1.30",
                &[],
                None,
                "kubernetes-1.30",
                "k8s.io/kubernetes/cmd/kube-apiserver",
                KUBERNETES_1_30_VERSION,
                330,
            ),
            Self::KubeControllerManager => kubernetes(
                "kube-controller-manager",
                &["--version"],
                33,
                "k8s.io/kubernetes/cmd/kube-controller-manager",
                60,
            ),
            Self::KubeScheduler => kubernetes(
                "kube-scheduler",
                &["--version"],
                33,
                "k8s.io/kubernetes/cmd/kube-scheduler",
                30,
            ),
            Self::Kubectl => kubernetes(
                "kubectl",
                &["version", "--client"],
                30,
                "k8s.io/kubernetes/cmd/kubectl",
                40,
            ),
            // Not checked: a build from the module reports no version, and the programs of version
            // 1 have other names.
            Self::Jaeger => facts(
                "jaeger",
                &["version"],
                None,
                "jaeger",
                "github.com/jaegertracing/jaeger/cmd/jaeger",
                "",
                175,
            ),
            Self::Grpcurl => facts(
                "grpcurl",
                &["--version"],
                None,
                "grpcurl",
                "github.com/fullstorydev/grpcurl/cmd/grpcurl",
                "",
                25,
            ),
            Self::Jq => {
                facts("jq", &["--version"], None, "jq", "github.com/itchyny/gojq/cmd/gojq", "", 5)
            }
            Self::Kwok => facts(
                "kwok",
                &["--version"],
                Some((0, 6)),
                "kwok",
                "sigs.k8s.io/kwok/cmd/kwok",
                "",
                140,
            ),
            // Helm 3 may be named in its place, to run all tests of charts with it.
            Self::Helm => facts(
                "helm",
                &["version", "--short"],
                Some((3, 16)),
                "helm",
                "helm.sh/helm/v4/cmd/helm",
                "",
                95,
            ),
            Self::Helm3 => facts(
                "helm-3",
                &["version", "--short"],
                Some((3, 16)),
                "helm-3",
                "helm.sh/helm/v3/cmd/helm",
                "",
                95,
            ),
            Self::Adapter => {
                facts("adapter", &[], None, "adapter", "switchyard.test/adapter", "", 60)
            }
            Self::FluxApply => {
                facts("flux-apply", &[], None, "flux", "switchyard.test/flux", "", 60)
            }
            Self::CliUtilsApply => facts(
                "cli-utils-apply",
                &[],
                None,
                "cli-utils",
                "switchyard.test/cli-utils",
                "",
                60,
            ),
            Self::Operator => {
                facts("operator", &[], None, "operator", "switchyard.test/operator", "", 30)
            }
            Self::Registry => {
                facts("registry", &[], None, "registry", "switchyard.test/registry", "", 15)
            }
            Self::YamlJudge => {
                facts("yaml-judge", &[], None, "yaml", "switchyard.test/yaml", "", 5)
            }
            Self::Buf => facts(
                "buf",
                &["--version"],
                Some((1, 50)),
                "buf",
                "github.com/bufbuild/buf/cmd/buf",
                "",
                80,
            ),
        }
    }
}

impl fmt::Display for Tool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Tool {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        Self::ALL.into_iter().find(|tool| tool.name() == text).ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            anyhow!("there is no tool `{text}`; choose from {names}")
        })
    }
}

/// Paths of the requested tools.
#[derive(Debug, Clone)]
pub struct Toolbox(BTreeMap<Tool, PathBuf>);

impl Toolbox {
    /// Finds the tools, and installs or builds those that are missing. That is reported on standard
    /// error.
    pub async fn get(tools: &[Tool]) -> anyhow::Result<Self> {
        let tools = tools.to_vec();
        tokio::task::spawn_blocking(move || Self::get_blocking(&tools))
            .await
            .context("finding the tools panicked")?
    }

    /// Builds the tools from their pinned modules, even if the user names others. For comparable
    /// measurements.
    pub async fn pinned(tools: &[Tool]) -> anyhow::Result<Self> {
        let tools = tools.to_vec();
        let build = move || {
            let recipes: Vec<Recipe> = tools.iter().map(|tool| tool.facts().recipe).collect();
            let built = gobuild::build(&recipes)?;
            Ok(Self(tools.into_iter().zip(built).collect()))
        };
        tokio::task::spawn_blocking(build).await.context("building the tools panicked")?
    }

    /// Like [`get`](Self::get), but takes etcd from conda-forge too unless it has been built, so
    /// that Go is not needed. That etcd does not support tracing.
    pub async fn prebuilt(tools: &[Tool]) -> anyhow::Result<Self> {
        let mut tools = tools.to_vec();
        let get = move || {
            let wants_etcd = tools.contains(&Tool::Etcd)
                && named(Tool::Etcd)?.is_none()
                && !Tool::Etcd.facts().recipe.entry()?.is_complete();
            let etcd = wants_etcd.then(|| packaged(Tool::Etcd)).flatten();
            tools.retain(|&tool| tool != Tool::Etcd || etcd.is_none());
            let mut toolbox = Self::get_blocking(&tools)?;
            toolbox.0.extend(etcd.map(|path| (Tool::Etcd, path)));
            Ok(toolbox)
        };
        tokio::task::spawn_blocking(get).await.context("installing the tools panicked")?
    }

    /// Like [`get`](Self::get), but blocks this thread.
    pub fn get_blocking(tools: &[Tool]) -> anyhow::Result<Self> {
        suite::wait();
        Self::resolve(tools)
    }

    /// Gets these tools alone, without waiting for what other tests need.
    pub(crate) fn resolve(tools: &[Tool]) -> anyhow::Result<Self> {
        static FOUND: Mutex<BTreeMap<Tool, PathBuf>> = Mutex::new(BTreeMap::new());
        // Held during a build, since the tests of one binary request the same tools at the same
        // time. Requests for tools that have been found do not wait for it.
        static BUILDING: Mutex<()> = Mutex::new(());
        let found = || FOUND.lock().unwrap_or_else(PoisonError::into_inner);
        let known = found().clone();
        if tools.iter().any(|tool| !known.contains_key(tool)) {
            let _building = BUILDING.lock().unwrap_or_else(PoisonError::into_inner);
            let known = found().clone();
            let unknown = tools.iter().copied().filter(|tool| !known.contains_key(tool));
            // conda-forge's etcd is too old for tracing and for the API server's watch cache, and
            // etcd is quickly built.
            let packaged = |tool| if tool == Tool::Etcd { None } else { packaged(tool) };
            let unknown = unknown
                .map(|tool| Ok((tool, named(tool)?.or_else(|| packaged(tool)))))
                .collect::<anyhow::Result<Vec<_>>>()?;
            let (here, missing): (Vec<_>, Vec<_>) =
                unknown.into_iter().partition(|(_, path)| path.is_some());
            let recipes: Vec<Recipe> =
                missing.iter().map(|(tool, _)| tool.facts().recipe).collect();
            let built = missing.into_iter().map(|(tool, _)| tool).zip(gobuild::build(&recipes)?);
            let here = here.into_iter().filter_map(|(tool, path)| Some((tool, path?)));
            found().extend(here.chain(built));
        }
        let known = found();
        Ok(Self(
            known
                .iter()
                .filter(|(tool, _)| tools.contains(tool))
                .map(|(k, v)| (*k, v.clone()))
                .collect(),
        ))
    }

    /// Returns the path of a tool, which must have been requested.
    pub fn path(&self, tool: Tool) -> anyhow::Result<&Path> {
        self.0.get(&tool).map(PathBuf::as_path).with_context(|| format!("{tool} was not requested"))
    }

    /// Returns a command that runs the tool.
    pub fn command(&self, tool: Tool) -> anyhow::Result<Command> {
        self.path(tool).map(Command::new)
    }
}

/// Returns the program from conda-forge, unless the pinned one is wanted or there is none to be
/// had.
fn packaged(tool: Tool) -> Option<PathBuf> {
    if are_pinned() {
        return None;
    }
    let fall_back = |error: &anyhow::Error| {
        report(&format!("sandbox: falling back to a build with Go, because {error:#}"))
    };
    conda::install(tool)?.inspect_err(fall_back).ok()
}

/// Returns the program that the user names for a tool. It must be recent enough to accept our
/// flags.
fn named(tool: Tool) -> anyhow::Result<Option<PathBuf>> {
    let ours = matches!(
        tool,
        Tool::Adapter
            | Tool::Operator
            | Tool::Registry
            | Tool::FluxApply
            | Tool::CliUtilsApply
            | Tool::YamlJudge
    );
    // A program with the same name would not be ours; and the older API servers must have exactly
    // the pinned version.
    if ours || matches!(tool, Tool::KubeApiserver127 | Tool::KubeApiserver130) {
        return Ok(None);
    }
    let facts = tool.facts();
    let (variable, path) = if let Some(path) = path_in(&variable(facts.name)) {
        (variable(facts.name), path)
    } else if let Some(folder) = path_in(ASSETS) {
        ensure!(
            folder.is_dir(),
            "{ASSETS} names {}, which is not a folder: correct or unset it",
            folder.display()
        );
        // The usual assets are only etcd, kube-apiserver and kubectl.
        if !folder.join(facts.name).exists() {
            return Ok(None);
        }
        (ASSETS.to_owned(), folder.join(facts.name))
    } else {
        return Ok(None);
    };
    let version = facts
        .at_least
        .map(|(major, minor)| format!(" {major}.{minor} or newer"))
        .unwrap_or_default();
    ensure!(
        is_suitable(&path, &facts),
        "{} does not run as {tool}{version}: correct {variable}, or unset it to use the sandbox's \
         own",
        path.display(),
    );
    Ok(Some(path))
}

/// Returns the name of the variable that has a program's path.
pub(crate) fn variable(program: &str) -> String {
    format!("SWITCHYARD_SANDBOX_{}", program.to_uppercase().replace('-', "_"))
}

/// Returns the path in a variable, unless it is empty. It is made absolute, since programs run in
/// other folders.
pub(crate) fn path_in(variable: &str) -> Option<PathBuf> {
    std::path::absolute(env::var_os(variable)?).ok()
}

fn is_suitable(path: &Path, facts: &Facts) -> bool {
    let output = Command::new(path).args(facts.version_args).stdin(Stdio::null()).output();
    let Ok(output) = output else { return false };
    if !output.status.success() {
        return false;
    }
    let Some(least) = facts.at_least else { return true };
    version_in(&String::from_utf8_lossy(&output.stdout)).is_some_and(|version| version >= least)
}

/// Finds the first version such as `1.2` or `v1.2.3` in a program's output.
fn version_in(text: &str) -> Option<(u32, u32)> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '.').find_map(|word| {
        let mut parts = word.trim_start_matches('v').split('.');
        let major = parts.next()?.parse().ok()?;
        let minor = parts.next()?.parse().ok()?;
        Some((major, minor))
    })
}

/// Returns the major and minor version that a program reports.
pub(crate) fn version_of(tool: Tool, path: &Path) -> Option<(u32, u32)> {
    let output =
        Command::new(path).args(tool.facts().version_args).stdin(Stdio::null()).output().ok()?;
    version_in(&String::from_utf8_lossy(&output.stdout))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_found_in_what_programs_print() {
        let found = [
            "etcd Version: 3.5.1\nGit SHA: e8732fb5f\nGo Version: go1.16.3",
            "Kubernetes v1.37.2",
            "Client Version: v1.32.4-dispatcher\nKustomize Version: v5.5.0",
            r#"{"gitCommit":"0a1b","gitVersion":"v2.13.0","buildDate":"2025-12-03"}"#,
            "kwok version v0.8.0 go1.26.8 (linux/amd64)",
            "v4.3.1+g1a2b3c4",
            "1.75.0",
            "grpcurl dev build <no version set>",
        ]
        .map(version_in);
        let expected = [
            Some((3, 5)),
            Some((1, 37)),
            Some((1, 32)),
            Some((2, 13)),
            Some((0, 8)),
            Some((4, 3)),
            Some((1, 75)),
            None,
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn every_tool_is_known_by_its_name() {
        for tool in Tool::ALL {
            assert_eq!(tool.name().parse::<Tool>().unwrap(), tool);
        }
    }
}
