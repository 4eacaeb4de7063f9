//! Installs fixed builds of programs from conda-forge.

use std::{
    env,
    path::PathBuf,
    process::Command,
    sync::{Mutex, PoisonError},
};

use anyhow::{Context as _, ensure};

use super::{cache::Entry, postgres, progress, tools::Tool};

/// A package with its version, and its build for linux-64. Other platforms have other build
/// strings.
type Package = (&'static str, &'static str);

const POSTGRES: Package = ("postgresql=18.6", "hcb5e64f_3");
const PROMETHEUS: Package = ("prometheus=2.34.0", "ha8f183a_0");
const SOPS: Package = ("go-sops=3.13.1", "hfc2019e_1");
const AGE: Package = ("age=1.3.1", "hfc2019e_1");
const HELMFILE: Package = ("helmfile=1.5.2", "hfc2019e_0");
const NODE: Package = ("kubernetes-node=1.34.3", "h6950dcc_0");
pub(crate) const NODE_PROGRAMS: [&str; 2] = ["kubelet", "kube-proxy"];

/// Installs a tool unless it is cached, and returns its path. Returns `None` if conda-forge has no
/// suitable package, or there is no installer, or installing the package has already failed.
pub(crate) fn install(tool: Tool) -> Option<anyhow::Result<PathBuf>> {
    static FAILED: Mutex<Vec<Package>> = Mutex::new(Vec::new());
    let servers = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];
    let program = if tool == Tool::Helm3 { "helm" } else { tool.name() };
    let package = match tool {
        Tool::KubeApiserver | Tool::KubeControllerManager | Tool::KubeScheduler => {
            ("kubernetes-server=1.34.3", "h6950dcc_0")
        }
        Tool::Kubectl => ("kubernetes-client=1.34.3", "h6950dcc_0"),
        Tool::Etcd => ("etcd=3.4.16", "ha8f183a_0"),
        Tool::Helm => ("kubernetes-helm=4.2.0", "h519d9b9_0"),
        Tool::Helm3 => ("kubernetes-helm=3.19.0", "h519d9b9_0"),
        Tool::Grpcurl => ("grpcurl=1.9.3", "ha8f183a_1"),
        Tool::Buf => ("buf=1.66.0", "ha8f183a_0"),
        _ => return None,
    };
    let programs = if servers.contains(&program) { &servers[..] } else { &[program] };
    let mut failed = FAILED.lock().unwrap_or_else(PoisonError::into_inner);
    if failed.contains(&package) {
        return None;
    }
    let installed = environment(package, programs, false).inspect_err(|_| failed.push(package));
    (installed.is_ok() || installer().is_some()).then(|| Ok(installed?.join(program)))
}

fn installer() -> Option<&'static str> {
    let path = env::var_os("PATH").unwrap_or_default();
    let is_installed =
        |name: &&str| env::split_paths(&path).any(|folder| folder.join(name).is_file());
    ["micromamba", "mamba", "conda"].into_iter().find(is_installed)
}

/// Installs PostgreSQL unless it is cached, and returns the folder with its programs.
pub(crate) fn postgres() -> anyhow::Result<PathBuf> {
    // The user that it runs as instead of root cannot read root's home folder.
    environment(POSTGRES, &postgres::PROGRAMS, postgres::unprivileged().is_some())
}

/// Installs Prometheus unless it is cached, and returns its path.
pub(crate) fn prometheus() -> anyhow::Result<PathBuf> {
    Ok(environment(PROMETHEUS, &["prometheus"], false)?.join("prometheus"))
}

/// Installs `sops` and `age-keygen` unless they are cached, and returns their paths.
pub(crate) fn sops() -> anyhow::Result<[PathBuf; 2]> {
    let program = |package, name| anyhow::Ok(environment(package, &[name], false)?.join(name));
    Ok([program(SOPS, "sops")?, program(AGE, "age-keygen")?])
}

/// Installs helmfile unless it is cached, and returns its path.
pub(crate) fn helmfile() -> anyhow::Result<PathBuf> {
    Ok(environment(HELMFILE, &["helmfile"], false)?.join("helmfile"))
}

/// Installs the programs of a node unless they are cached, and returns their folder.
pub(crate) fn kubelet() -> anyhow::Result<PathBuf> {
    environment(NODE, &NODE_PROGRAMS, false)
}

fn environment(
    (package, build): Package,
    programs: &[&str],
    for_all_users: bool,
) -> anyhow::Result<PathBuf> {
    let spec = match cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        true => format!("{package}={build}"),
        false => package.to_owned(),
    };
    let entry = Entry::new("conda", &[], &spec)?;
    let entry = if for_all_users { entry.for_all_users() } else { entry };
    let bin = entry.path().join("bin");
    entry.fill(|prefix| {
        let installer = installer().context("none of micromamba, mamba and conda is on PATH")?;
        let mut command = Command::new(installer);
        command.args([
            "create",
            "--yes",
            "--override-channels",
            "--channel",
            "conda-forge",
            "--prefix",
        ]);
        command.arg(prefix).arg(&spec);
        progress::run(
            &format!("installing {package} from conda-forge with {installer}"),
            &command,
        )?;
        for name in programs {
            ensure!(
                bin.join(name).is_file(),
                "{installer} did not install {name} in {}",
                bin.display()
            );
        }
        Ok(())
    })?;
    Ok(bin)
}
