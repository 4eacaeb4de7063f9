//! The status of a project as text.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use switchyard_proto::v1::{DeploymentState, Health};

use super::project::{IN_CELL, with_states};
use crate::{
    output::style::some_of,
    view::project_status::{Status, is_absent},
};

/// Returns what needs attention in each deployment, and then a table of all.
pub(crate) fn status(all: &[Status]) -> String {
    let mut parts = Vec::new();
    for status in all.iter().filter(|status| {
        status
            .responses
            .iter()
            .any(|response| response.deployment.is_some() || !response.error.is_empty())
    }) {
        for response in &status.responses {
            let is_changed = response.objects.iter().any(|object| !object.changed_by.is_empty());
            if response.health() != Health::Healthy || is_changed || !response.warnings.is_empty() {
                parts.push(super::deployments::findings_of_status(&status.name, response));
            }
        }
    }

    let rows = all.iter().map(|status| {
        let details = if status.may_be_anothers {
            "an earlier release has deployed it, perhaps with other variables".into()
        } else if status.has_left_the_file {
            "the file no longer has it; `deploy --prune` undeploys it".into()
        } else {
            details(status)
        };
        ([status.name.clone(), status.namespace.clone()], status.state(), details)
    });
    parts.push(with_states(["deployment", "namespace", "health", "details"], rows.collect()));
    parts.join("\n\n")
}

fn details(status: &Status) -> String {
    let absent = status.responses.iter().filter(|response| is_absent(response));
    let warnings = absent.flat_map(|response| response.warnings.clone()).dedup();
    let details = [versions(status)].into_iter().chain(warnings);
    details.filter(|detail| !detail.is_empty()).join("; ")
}

/// Returns each version and revision with its clusters. The clusters are left out if all of
/// them have the same version and revision.
fn versions(status: &Status) -> String {
    let mut clusters = BTreeMap::<_, Vec<_>>::new();
    for response in &status.responses {
        let mut facts = Vec::new();
        if let Some(deployment) = &response.deployment {
            facts.extend(Some(deployment.version.clone()).filter(|version| !version.is_empty()));
            facts.extend(
                (deployment.revision > 0).then(|| format!("revision {}", deployment.revision)),
            );
            if deployment.in_progress || deployment.state() != DeploymentState::Deployed {
                facts.push(super::deployments::state(deployment));
            }
        }
        if !facts.is_empty() {
            clusters.entry(facts.join(", ")).or_default().push(&response.cluster);
        }
    }

    let mut versions = clusters.iter().map(|(facts, names)| {
        if names.len() == status.responses.len() {
            facts.clone()
        } else {
            format!("{facts} on {}", some_of(names, IN_CELL))
        }
    });
    versions.join("; ")
}
