//! What some tests need and the sandbox cannot always get. Without it they are skipped, or fail if
//! `CI` is set.

use std::{
    env,
    net::{Ipv6Addr, TcpListener},
    process::{Command, Stdio},
    thread,
};

use crate::sandbox::{Node, Postgres, Prometheus, helmfile, report, sops};

/// Something that has to be on the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Prerequisite {
    /// The programs of a PostgreSQL server, installed or from conda-forge.
    Postgres,
    /// Prometheus, from conda-forge or installed.
    Prometheus,
    /// A browser. The tests in `cli/tests/report.rs` look for it under the same names.
    Chromium,
    /// Python with venv and pip.
    Python,
    /// Node.js with npm.
    Node,
    /// valgrind.
    Valgrind,
    /// An IPv6 address on loopback.
    Ipv6,
    /// The rights of root on Linux, with which a real node gets its namespaces and cgroups.
    Root,
    /// containerd, a kubelet and the other programs of a real node.
    Containerd,
    /// sops and age, from conda-forge.
    Sops,
    /// helmfile, from conda-forge.
    Helmfile,
}

/// Returns the path of the browser, if there is one.
pub fn chromium() -> Option<std::path::PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let on_path =
        |name| env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.is_file());

    // Ubuntu 24.04 lets Chrome set up its sandbox, but not a Chromium from elsewhere.
    let named = env::var_os("SWITCHYARD_SANDBOX_CHROMIUM").map(Into::into);
    named
        .or_else(|| ["google-chrome", "chromium", "chromium-browser"].into_iter().find_map(on_path))
}

impl Prerequisite {
    /// All of them.
    pub const ALL: [Self; 11] = [
        Self::Postgres,
        Self::Prometheus,
        Self::Chromium,
        Self::Python,
        Self::Node,
        Self::Valgrind,
        Self::Ipv6,
        Self::Root,
        Self::Containerd,
        Self::Sops,
        Self::Helmfile,
    ];

    /// Reports whether this machine has it.
    pub fn is_met(self) -> bool {
        match self {
            Self::Postgres => Postgres::programs().is_ok(),
            Self::Prometheus => Prometheus::program().is_ok(),
            Self::Chromium => chromium().is_some(),
            Self::Python => succeeds(
                "python3",
                &["-c", "import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 10))"],
            ),
            Self::Node => {
                succeeds(
                    "node",
                    &["-e", "process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)"],
                ) && succeeds("npm", &["--version"])
            }
            Self::Valgrind => succeeds("valgrind", &["--version"]),
            Self::Ipv6 => TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok(),
            // The root of a container without privileges may not create a mount namespace.
            Self::Root => {
                rustix::process::geteuid().is_root() && succeeds("unshare", &["--mount", "true"])
            }
            Self::Containerd => Node::has_programs(),
            Self::Sops => sops::programs().is_ok(),
            Self::Helmfile => helmfile::program().is_ok(),
        }
    }

    /// Says which tests need it, and how to get it.
    pub fn advice(self) -> String {
        let (tests, what, command) = match self {
            Self::Sops => {
                return "the tests of encrypted files install sops and age with micromamba: put \
                        it on PATH"
                    .into();
            }
            Self::Helmfile => {
                return "the test that helmfile judges installs it with micromamba: put that on \
                        PATH"
                    .into();
            }
            Self::Postgres => (
                "the tests of the run store on PostgreSQL",
                "PostgreSQL",
                "apt-get install postgresql",
            ),
            Self::Prometheus => {
                ("the tests of checks in rollouts", "Prometheus", "apt-get install prometheus")
            }
            Self::Chromium => (
                "the tests of the HTML report in a browser",
                "Chromium",
                "apt-get install chromium",
            ),
            Self::Python => (
                "the tests of the Python client",
                "Python 3.10 or newer with venv",
                "apt-get install python3-venv",
            ),
            Self::Node => (
                "the tests of the TypeScript client",
                "Node.js 20 or newer with npm",
                "apt-get install nodejs npm",
            ),
            Self::Valgrind => ("the instruction counts", "valgrind", "apt-get install valgrind"),
            Self::Ipv6 => (
                "the tests of IPv6 addresses",
                "IPv6 on loopback",
                "sysctl net.ipv6.conf.lo.disable_ipv6=0",
            ),
            Self::Root => (
                "the tests with real pods",
                "the rights of root on Linux",
                "-E cargo test --test node",
            ),
            Self::Containerd => (
                "the tests with real pods",
                "micromamba or conda, and a container runtime",
                "apt-get install containerd runc containernetworking-plugins busybox-static \
                 iptables iproute2 procps",
            ),
        };
        format!("{tests} need {what}: sudo {command}")
    }

    /// Reports whether `CI` is set and this is a program, which a CI job has to install. It cannot
    /// change its network or its rights.
    pub fn is_required(self) -> bool {
        !matches!(self, Self::Ipv6 | Self::Root) && env::var_os("CI").is_some()
    }

    /// Says that the current test is skipped for lack of this.
    ///
    /// # Panics
    ///
    /// Panics if it [is required](Self::is_required).
    pub fn skip(self) {
        assert!(!self.is_required(), "{}", self.advice());
        report(&format!(
            "SKIPPED {}: {}",
            thread::current().name().unwrap_or("a test"),
            self.advice()
        ));
    }
}

fn succeeds(program: &str, arguments: &[&str]) -> bool {
    Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .is_ok_and(|output| output.status.success())
}
