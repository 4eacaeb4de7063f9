//! Data that the Lease of a design keeps between runs: the kinds that the design ever had in
//! the cluster, and the result of its last run.
//!
//! It is stored in annotations, readable for other executors and for people.

use std::{collections::BTreeSet, fmt, time::SystemTime};

use serde::{Deserialize, Serialize};
use switchyard_proto::v1;

use crate::policy::deployment::{self, Deployment};

/// Every kind that the design ever had in the cluster.
pub(super) const KINDS: &str = "switchyard.dev/kinds";
/// `true` once a search of all kinds has confirmed the list of kinds, `false` if the list is known
/// to have been lost. Absent otherwise.
pub(super) const KINDS_COMPLETE: &str = "switchyard.dev/kinds-complete";
/// Present once the design has had hooks. The value is the namespace of the hooks' record, or empty
/// if the record is in the default namespace of a run.
pub(super) const HOOKS: &str = "switchyard.dev/hooks";
/// The copies of the design, as the runs that have ended left them.
pub(super) const DEPLOYMENTS: &str = "switchyard.dev/deployments";
/// The current run, or else the last one.
pub(super) const LAST_RUN: &str = "switchyard.dev/last-run";
/// The run before the one in [`LAST_RUN`].
pub(super) const RUN_BEFORE: &str = "switchyard.dev/run-before";

/// Maximum length of the list of kinds, in bytes. All annotations of an object may have 256 KiB.
const MOST_KINDS: usize = 128 * 1024;
/// The verdict of a run that has not ended.
const GOING_ON: &str = "GOING_ON";

/// A set of kinds, each with its apiVersion. Written as `v1/ConfigMap,apps/v1/Deployment`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Kinds(BTreeSet<(String, String)>);

/// The kinds that a design has had in a cluster.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct KindInventory {
    pub(crate) kinds: Kinds,
    /// Whether `kinds` is complete; `None` if that was never checked. A Lease that was lost and
    /// created again looks like the Lease of a new design.
    pub(crate) is_complete: Option<bool>,
    /// The value of [`HOOKS`].
    pub(crate) hooks: Option<String>,
}

impl KindInventory {
    pub(crate) fn and(&self, kinds: &Kinds) -> Self {
        Self { kinds: self.kinds.and(kinds), ..self.clone() }
    }
}

impl<'a> FromIterator<(&'a str, &'a str)> for Kinds {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(kinds: I) -> Self {
        Self(
            kinds
                .into_iter()
                .map(|(api_version, kind)| (api_version.to_owned(), kind.to_owned()))
                .collect(),
        )
    }
}

impl Kinds {
    pub(crate) fn insert(&mut self, api_version: &str, kind: &str) {
        self.0.insert((api_version.into(), kind.into()));
    }

    /// Iterates over the pairs of apiVersion and kind.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(api_version, kind)| (api_version.as_str(), kind.as_str()))
    }

    pub(crate) fn holds(&self, others: &Self) -> bool {
        others.0.is_subset(&self.0)
    }

    pub(crate) fn and(&self, others: &Self) -> Self {
        Self(self.0.union(&others.0).cloned().collect())
    }

    pub(super) fn parse(text: &str) -> Self {
        text.split(',').filter_map(|kind| kind.trim().rsplit_once('/')).collect()
    }
}

impl fmt::Display for Kinds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut written = 0;
        for (api_version, kind) in self.iter() {
            let comma = if written == 0 { "" } else { "," };
            written += comma.len() + api_version.len() + 1 + kind.len();
            if written > MOST_KINDS {
                break;
            }
            write!(f, "{comma}{api_version}/{kind}")?;
        }
        Ok(())
    }
}

/// A run, as recorded in the Lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LastRun {
    pub(crate) run: String,
    pub(crate) plan: String,
    pub(crate) design_version: String,
    /// `DEPLOY` or `UNDEPLOY`.
    pub(crate) operation: String,
    /// Name of the verdict in the API, without its prefix; `GOING_ON` until the run ends.
    pub(crate) verdict: String,
    /// Start time by the executor's clock (RFC 3339).
    pub(crate) start: String,
    /// End time, in the same form. Empty until the run ends.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) end: String,
    pub(crate) executor: String,
    /// The run's record of its deployment, until the run has ended. Earlier releases do not write
    /// it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) deployment: Option<Deployment>,
    /// Whether the end of the run is recorded in [`DEPLOYMENTS`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_recorded: bool,
}

impl LastRun {
    /// Returns the record of a run that starts now.
    pub(crate) fn begin(
        run: &str,
        plan: &str,
        design_version: &str,
        operation: v1::Operation,
        executor: String,
    ) -> Self {
        Self {
            run: run.into(),
            plan: plan.into(),
            design_version: design_version.into(),
            operation: operation.as_str_name().trim_start_matches("OPERATION_").into(),
            verdict: GOING_ON.into(),
            start: now(),
            executor,
            ..Self::default()
        }
    }

    /// Returns the record with this verdict and the current time as the end.
    pub(crate) fn ended(&self, verdict: v1::Verdict) -> Self {
        let verdict = verdict.as_str_name().trim_start_matches("VERDICT_").into();
        Self { verdict, end: now(), deployment: None, is_recorded: true, ..self.clone() }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.verdict != GOING_ON
    }

    pub(crate) fn undeploys(&self) -> bool {
        self.operation == "UNDEPLOY"
    }

    /// Adds this run of a design to the deployments of its Lease, unless they already include it.
    pub(crate) fn add_to(&self, deployments: &mut Vec<Deployment>, design: &str) {
        if self.is_recorded || self.operation == "TEST" {
            return;
        }

        let run = self.deployment.clone().unwrap_or_else(|| self.infer_deployment(design));
        deployment::add_unrecorded(deployments, run, self.undeploys());
    }

    /// Returns the deployment of a run by an earlier release, which has not recorded one.
    fn infer_deployment(&self, design: &str) -> Deployment {
        Deployment {
            design: design.to_owned(),
            version: self.design_version.clone(),
            run: self.run.clone(),
            time: if self.end.is_empty() { &self.start } else { &self.end }.clone(),
            state: match self.verdict.as_str() {
                "SUCCEEDED" if self.undeploys() => v1::DeploymentState::Undeployed,
                "SUCCEEDED" => v1::DeploymentState::Deployed,
                _ => v1::DeploymentState::Unknown,
            },
            ..Deployment::default()
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

impl fmt::Display for LastRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

/// Returns the current time in the format of the record.
pub(crate) fn now() -> String {
    humantime::format_rfc3339_seconds(SystemTime::now()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_are_read_as_they_were_written_and_only_added_to() {
        let mut kinds = Kinds::parse("v1/ConfigMap,apps/v1/Deployment");
        assert_eq!(kinds.to_string(), "apps/v1/Deployment,v1/ConfigMap");
        let known = kinds.clone();
        kinds.insert("a.example/v1", "Gadget");
        assert!(kinds.holds(&known) && !known.holds(&kinds));
        assert_eq!(known.and(&kinds), kinds);
        assert_eq!(Kinds::parse(&kinds.to_string()), kinds);
        assert_eq!(Kinds::parse(""), Kinds::default());
        let mut many = Kinds::default();
        (0..10_000).for_each(|number| many.insert("a.example/v1", &format!("Kind{number:020}")));
        let written = many.to_string();
        assert!(written.len() <= MOST_KINDS && !written.ends_with(','));
        assert!(Kinds::parse(&written).iter().all(|(_, kind)| kind.len() == 24));
    }

    #[test]
    fn a_run_that_has_not_ended_says_so() {
        let going_on = LastRun::begin("r", "p", "1", v1::Operation::Undeploy, "e".into());
        assert_eq!((going_on.operation.as_str(), going_on.has_ended()), ("UNDEPLOY", false));
        let ended = going_on.ended(v1::Verdict::Partial);
        assert_eq!((ended.verdict.as_str(), ended.has_ended()), ("PARTIAL", true));
        for run in [going_on, ended] {
            assert_eq!(LastRun::parse(&run.to_string()), Some(run));
        }
        // An annotation that somebody else wrote is ignored.
        assert_eq!(LastRun::parse("soon"), None);
        assert!(LastRun::parse("{}").unwrap().has_ended());
    }
}
