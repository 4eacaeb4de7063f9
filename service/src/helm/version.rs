//! Versions of helm, and the flags that differ between them.

/// The oldest version that has all flags in use. The last to come was `--skip-schema-validation`.
pub(super) const OLDEST: (u32, u32) = (3, 16);

/// Major version of helm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Major {
    /// Helm 3.
    Three,
    /// Also any later one.
    Four,
}

/// Kind of command whose flags depend on the version.
#[derive(Clone, Copy)]
pub enum Action {
    /// An install or upgrade. Helm 3 has no server-side apply.
    Put {
        /// Whether objects are written with server-side apply.
        server_side: bool,
    },
    /// `helm uninstall`.
    Uninstall,
    /// `helm list`.
    List,
    /// `helm template` with the version and the APIs of a cluster.
    TemplateForCluster,
    /// Any command that is the same in all versions.
    Other,
}

impl Major {
    /// Reads the output of `helm version --short`. The error is the version, if it is too old. A
    /// build that reports no version is taken for a current one.
    pub fn of(output: &str) -> Result<Self, (u32, u32)> {
        let version = output.split_whitespace().find_map(|word| {
            let mut numbers = word
                .strip_prefix('v')
                .unwrap_or(word)
                .split(['.', '+', '-'])
                .map(str::parse::<u32>);
            Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
        });
        match version {
            Some(version) if version < OLDEST => Err(version),
            Some((3, _)) => Ok(Self::Three),
            _ => Ok(Self::Four),
        }
    }

    /// Returns the flags with which every version does the same: it waits for hooks only, forces no
    /// conflicts, and lists releases in any state.
    pub fn flags(self, action: Action) -> &'static [&'static str] {
        match (self, action) {
            (Self::Four, Action::Put { server_side: true }) => {
                &["--force-conflicts=false", "--wait=hookOnly", "--server-side=true"]
            }
            (Self::Four, Action::Put { server_side: false }) => {
                &["--force-conflicts=false", "--wait=hookOnly", "--server-side=false"]
            }
            (Self::Four, Action::Uninstall) => &["--wait=hookOnly"],
            // Otherwise pending and uninstalled releases are left out.
            (Self::Three, Action::List) => &["--all"],
            // Helm 3 needs `--validate` to ask the cluster for its APIs, and Helm 4 refuses it.
            (Self::Three, Action::TemplateForCluster) => &["--dry-run=server", "--validate"],
            (Self::Four, Action::TemplateForCluster) => &["--dry-run=server"],
            (Self::Three, Action::Put { .. } | Action::Uninstall)
            | (Self::Four, Action::List)
            | (_, Action::Other) => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_read_from_what_builds_print() {
        for (output, wanted) in [
            ("v4.3.1+g1a2b3c4\n", Ok(Major::Four)),
            ("v4.3", Ok(Major::Four)),
            ("v5.0.0-rc.1", Ok(Major::Four)),
            ("v3.19.0+conda-forge+g5a0d4fe\n", Ok(Major::Three)),
            ("v3.19+unreleased", Ok(Major::Three)),
            ("3.16.0", Ok(Major::Three)),
            ("v3.15.4+gfa9efb0", Err((3, 15))),
            ("v3.9.0", Err((3, 9))),
            ("Client: v2.17.0+ga690bad\nServer: v2.17.0+ga690bad", Err((2, 17))),
            ("canary", Ok(Major::Four)),
        ] {
            assert_eq!(Major::of(output), wanted, "{output}");
        }
    }
}
