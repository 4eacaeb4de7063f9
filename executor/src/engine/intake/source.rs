//! The source of a plan as it arrives, and as a revision keeps it. The latter is a stored format: a
//! `PlanSource` with only `chart` and `secret_values`, compressed with zstd.

use std::collections::HashMap;

use bytes::Bytes;
use prost::Message as _;
use switchyard_proto::v1;

use super::{Error, invalid, named};
use crate::{
    kubernetes::objects::revisions::RevisionContent,
    plan::{ClusterIx, Sources},
    policy::deployment::revisions::StoredRevisionSource,
};

const MAX_NAME: usize = 253;
const MAX_DIGEST: usize = 64;
const MAX_REVISION: u32 = 1_000_000_000;

pub(super) fn check(source: &v1::PlanSource) -> Result<(), Error> {
    let of_release = source.replaces.as_ref().and_then(|release| release.chart.as_ref());
    for chart in source.chart.iter().chain(of_release) {
        if chart.name.len().max(chart.version.len()) > MAX_NAME {
            return invalid(
                "source.chart",
                format!("name and version must have at most {MAX_NAME} bytes"),
            );
        }
        let digests = [&chart.input_digest, &chart.output_digest, &chart.fingerprint];
        if digests.iter().any(|digest| digest.len() > MAX_DIGEST) {
            return invalid(
                "source.chart",
                format!("a digest must have at most {MAX_DIGEST} bytes"),
            );
        }
        if chart.revision > MAX_REVISION {
            return invalid("source.chart.revision", format!("must be at most {MAX_REVISION}"));
        }
    }
    if source.request_digest.len() > MAX_DIGEST {
        return invalid("source.request_digest", format!("must have at most {MAX_DIGEST} bytes"));
    }
    if source.provided_crds.iter().any(|crd| crd.deployment.len() > MAX_NAME) {
        return invalid(
            "source.provided_crds",
            format!("the name of a deployment must have at most {MAX_NAME} bytes"),
        );
    }
    Ok(())
}

pub(super) fn by_cluster(
    all: Vec<v1::PlanSource>,
    clusters: &HashMap<String, ClusterIx>,
) -> Result<Sources, Error> {
    let mut sources = Sources::default();
    for source in all {
        let own = if source.clusters.is_empty() {
            clusters.values().copied().collect()
        } else {
            named(clusters, &source.clusters, "source")?
        };
        if !sources.add(source, &own) {
            return invalid(
                "source.clusters",
                "a cluster has two sources; send at most one for each",
            );
        }
    }
    Ok(sources)
}

/// Returns what a revision's record says of a source, without its namespace, and the content of its
/// Secrets. `None` if there is nothing to keep.
pub(crate) fn to_store(
    chart: Option<&v1::RenderedChart>,
    secret_values: &[String],
) -> Option<(StoredRevisionSource, RevisionContent)> {
    if chart.is_none() && secret_values.is_empty() {
        return None;
    }
    let kept = v1::PlanSource {
        chart: chart.cloned(),
        secret_values: secret_values.to_vec(),
        ..Default::default()
    };
    let encoded = kept.encode_to_vec();
    let content = RevisionContent {
        header: Bytes::new(),
        steps: zstd::bulk::compress(&encoded, 1).ok()?.into(),
    };
    let source = StoredRevisionSource {
        digest: StoredRevisionSource::digest_of(&encoded),
        namespace: String::new(),
        parts: content.parts(),
        chart: chart.map(|chart| format!("{}-{}", chart.name, chart.version)).unwrap_or_default(),
        has_secret_values: !secret_values.is_empty(),
    };
    Some((source, content))
}
