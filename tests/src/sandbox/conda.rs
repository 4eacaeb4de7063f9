//! Installs pinned builds of etcd, the Kubernetes servers, Helm 3 and PostgreSQL from conda-forge.

use std::{env, path::PathBuf, process::Command};

use anyhow::{Context as _, ensure};

use super::{cache::Entry, postgres, progress};

/// Packages with their versions, and their builds for linux-64. Other platforms have other build strings.
const PACKAGES: [(&str, &str); 2] = [("kubernetes-server=1.34.3", "h6950dcc_0"), ("etcd=3.4.16", "ha8f183a_0")];

/// Names of the programs that the packages provide.
pub(crate) const PROGRAMS: [&str; 4] = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"];

/// The version of Helm 3 that `sandbox/go/helm-3` pins too.
const HELM_3: (&str, &str) = ("kubernetes-helm=3.19.0", "h519d9b9_0");

const POSTGRES: (&str, &str) = ("postgresql=18.6", "hcb5e64f_3");

/// Installs etcd and the Kubernetes servers unless they are cached, and returns the folder with their programs.
pub(crate) fn install() -> anyhow::Result<PathBuf> {
    environment("Kubernetes and etcd", PACKAGES, &PROGRAMS, false)
}

/// Installs Helm 3 unless it is cached, and returns its path.
pub(crate) fn helm_3() -> anyhow::Result<PathBuf> {
    Ok(environment("Helm 3", [HELM_3], &["helm"], false)?.join("helm"))
}

/// Installs PostgreSQL unless it is cached, and returns the folder with its programs.
pub(crate) fn postgres() -> anyhow::Result<PathBuf> {
    // The user that it runs as instead of root cannot read root's home folder.
    environment("PostgreSQL", [POSTGRES], &postgres::PROGRAMS, postgres::unprivileged().is_some())
}

fn environment<const N: usize>(
    what: &str,
    packages: [(&str, &str); N],
    programs: &[&str],
    for_all_users: bool,
) -> anyhow::Result<PathBuf> {
    let specs = packages.map(|(package, build)| match cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        true => format!("{package}={build}"),
        false => package.to_owned(),
    });
    let entry = Entry::new("conda", &[], &specs.join(" "))?;
    let entry = if for_all_users { entry.for_all_users() } else { entry };
    let bin = entry.path().join("bin");
    entry.fill(|prefix| {
        let path = env::var_os("PATH").unwrap_or_default();
        let is_installed = |name: &&str| env::split_paths(&path).any(|folder| folder.join(name).is_file());
        let installer = ["micromamba", "mamba", "conda"].into_iter().find(is_installed);
        let installer = installer.context("none of micromamba, mamba and conda is on PATH")?;
        let mut command = Command::new(installer);
        command.args(["create", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix"]);
        command.arg(prefix).args(&specs);
        progress::run(&format!("installing {what} from conda-forge with {installer}"), &command)?;
        for name in programs {
            ensure!(bin.join(name).is_file(), "{installer} did not install {name} in {}", bin.display());
        }
        Ok(())
    })?;
    Ok(bin)
}
