//! The tools that are compared.

use std::{fmt, str::FromStr};

use anyhow::anyhow;
use serde::{Deserialize, Serialize};

use switchyard_tests::sandbox::Tool;

/// A tool that applies objects, with certain settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Contestant {
    /// A bare loop of PATCHes: the lower bound for all others.
    Floor,
    /// Switchyard: Plan and Execute over gRPC.
    Switchyard,
    /// The same with every span exported.
    SwitchyardTraced,
    /// `kubectl apply --server-side`.
    Kubectl,
    /// Helm without its rate limit.
    Helm,
    /// Flux's library without its rate limit, 16 objects at once.
    Flux,
    /// The applier of cli-utils without its rate limit.
    CliUtils,
    /// `kubectl apply` without flags.
    KubectlDefault,
    /// Helm without flags.
    HelmDefault,
    /// Flux's library with the settings of its controllers.
    FluxDefault,
    /// The applier of cli-utils with its defaults.
    CliUtilsDefault,
}

impl Contestant {
    /// All contestants, those with the fastest settings first.
    pub(crate) const ALL: [Self; 11] = [
        Self::Floor,
        Self::Switchyard,
        Self::SwitchyardTraced,
        Self::Kubectl,
        Self::Helm,
        Self::Flux,
        Self::CliUtils,
        Self::KubectlDefault,
        Self::HelmDefault,
        Self::FluxDefault,
        Self::CliUtilsDefault,
    ];

    /// Returns the name on the command line and in the names of namespaces.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Floor => "floor",
            Self::Switchyard => "switchyard",
            Self::SwitchyardTraced => "switchyard-traced",
            Self::Kubectl => "kubectl",
            Self::Helm => "helm",
            Self::Flux => "flux",
            Self::CliUtils => "cli-utils",
            Self::KubectlDefault => "kubectl-default",
            Self::HelmDefault => "helm-default",
            Self::FluxDefault => "flux-default",
            Self::CliUtilsDefault => "cli-utils-default",
        }
    }

    /// Returns the name in tables.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Floor => "floor (bare loop, 64 in flight)",
            Self::Switchyard => "**Switchyard**",
            Self::SwitchyardTraced => "**Switchyard**, all spans exported",
            Self::Kubectl => "kubectl apply --server-side",
            Self::Helm => "Helm 4, no rate limit",
            Self::Flux => "Flux ssa, no rate limit, 16 at once",
            Self::CliUtils => "cli-utils, no rate limit",
            Self::KubectlDefault => "kubectl apply (default)",
            Self::HelmDefault => "Helm 4 (default)",
            Self::FluxDefault => "Flux ssa (default: 50/s, 4 at once)",
            Self::CliUtilsDefault => "cli-utils (default: 5/s)",
        }
    }

    /// Reports whether these are default settings. They are slow by design, so they are measured
    /// with few objects.
    pub(crate) fn is_default_setting(self) -> bool {
        matches!(
            self,
            Self::KubectlDefault | Self::HelmDefault | Self::FluxDefault | Self::CliUtilsDefault
        )
    }

    /// Returns the third-party program that it needs.
    pub(crate) fn tool(self) -> Option<Tool> {
        match self {
            Self::Floor | Self::Switchyard => None,
            Self::SwitchyardTraced => Some(Tool::Jaeger),
            Self::Kubectl | Self::KubectlDefault => Some(Tool::Kubectl),
            Self::Helm | Self::HelmDefault => Some(Tool::Helm),
            Self::Flux | Self::FluxDefault => Some(Tool::FluxApply),
            Self::CliUtils | Self::CliUtilsDefault => Some(Tool::CliUtilsApply),
        }
    }
}

impl fmt::Display for Contestant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Contestant {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        Self::ALL.into_iter().find(|contestant| contestant.name() == text).ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            anyhow!("there is no contestant `{text}`; choose from {names}")
        })
    }
}
