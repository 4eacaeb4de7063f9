//! The history of a chart's deployment on one cluster, as its facts tell it. Pure.

use prost::Message as _;
use switchyard_proto::v1::{
    self, ChartFacts, InstallStage, LastRevision, PlanRequest, PlanSource, ReleaseRevision,
};
use switchyard_service::{
    digest::{self, Digest},
    helm::release,
};

use super::output;

#[derive(Default)]
pub(super) struct DeploymentHistory {
    pub(super) stage: InstallStage,
    pub(super) last: Last,
    /// The number that a changed chart gets.
    pub(super) next_revision: u32,
    /// Whether `last` is a Helm release that is taken over.
    pub(super) is_of_helm: bool,
}

/// The revision whose values count.
#[derive(Default)]
pub(super) enum Last {
    #[default]
    None,
    /// An earlier release of Switchyard has stored the revision, without its chart.
    WithoutChart,
    /// The revision cannot be read, for this reason.
    Unreadable(String),
    Known {
        chart: Box<v1::RenderedChart>,
        secret_values: Vec<String>,
        /// Whether no run has failed after it.
        is_in_place: bool,
    },
}

impl DeploymentHistory {
    pub(super) fn of(facts: &ChartFacts) -> Self {
        let next_revision = facts.next_revision;
        if let Some(release) = &facts.release
            && let Some(current) = release.revisions.first()
        {
            let after_release = release.last_number.saturating_add(1);
            // A takeover that has failed has used up a number too.
            let is_in_place = release.is_deployed && next_revision <= after_release;
            let chart = chart_of(current).into();
            return Self {
                stage: InstallStage::Installed,
                last: Last::Known { chart, secret_values: Vec::new(), is_in_place },
                next_revision: next_revision.max(after_release),
                is_of_helm: true,
            };
        }

        let last = facts.last.as_ref().map_or(Last::None, Last::of);
        Self { stage: facts.stage(), last, next_revision, is_of_helm: false }
    }

    /// Returns the chart of the last revision, unless a run has failed since. After a failure, the
    /// chart's Jobs have to run again under new names.
    pub(super) fn in_place(&self) -> Option<&v1::RenderedChart> {
        if let Last::Known { chart, is_in_place: true, .. } = &self.last {
            Some(chart)
        } else {
            None
        }
    }

    /// Returns the secret values of the last revision that occur in `values`, which are JSON.
    pub(super) fn secrets_in(&self, values: &str) -> Vec<String> {
        let Last::Known { secret_values, .. } = &self.last else { return Vec::new() };
        let occurring = secret_values.iter().filter(|secret| {
            let quoted = serde_json::Value::from(secret.as_str()).to_string();
            values.contains(&quoted[1..quoted.len() - 1])
        });
        occurring.cloned().collect()
    }
}

impl Last {
    fn of(LastRevision { source, error, is_in_place }: &LastRevision) -> Self {
        if !error.is_empty() {
            return Self::Unreadable(error.clone());
        }

        match PlanSource::decode(&source[..]) {
            Ok(PlanSource { chart: Some(chart), secret_values, .. }) => {
                Self::Known { chart: chart.into(), secret_values, is_in_place: *is_in_place }
            }
            Ok(_) => Self::WithoutChart,
            Err(error) => Self::Unreadable(error.to_string()),
        }
    }
}

/// Returns the chart that the revision of a Helm release is stored with.
pub(super) fn chart_of(revision: &ReleaseRevision) -> v1::RenderedChart {
    let templates = output::templates(&release::manifests(revision));
    v1::RenderedChart {
        name: revision.chart_name.clone(),
        version: revision.chart_version.clone(),
        values: revision.values.clone(),
        notes: revision.notes.clone(),
        revision: revision.number,
        output_digest: output_digest(&templates, &PlanRequest::default()).to_vec(),
        ..v1::RenderedChart::default()
    }
}

/// Returns the digest of what a chart deploys. Patches count, so that a Job that is named after the
/// revision gets another name with them.
pub(super) fn output_digest(templates: &[v1::File], request: &PlanRequest) -> Digest {
    let patches = request.patches.iter().map(|patch| patch.content.to_vec());
    let images = request.images.iter().map(v1::Image::encode_to_vec);
    digest::of([output::digest(templates).to_vec()].into_iter().chain(patches).chain(images))
}
