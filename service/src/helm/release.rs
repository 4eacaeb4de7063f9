//! Reads a revision of a Helm release, as Helm stores it and as it prints a dry run. Pure.

use std::io::{BufReader, Read as _};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use flate2::read::GzDecoder;
use serde::Deserialize;
use serde_json::Value;
use switchyard_proto::v1::ReleaseRevision;

/// The text with which helm begins the output of each template, before the template's path.
pub const SOURCE: &str = "---\n# Source: ";

/// Largest stored revision after decompression, in bytes.
const MAX_UNPACKED: u64 = 128 * 1024 * 1024;

/// The name and the version in `Chart.yaml`, and in its copy in a release.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ChartMetadata {
    /// The chart's name.
    pub name: String,
    /// The chart's version.
    pub version: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Release {
    version: u32,
    info: Info,
    chart: ReleaseChart,
    config: Value,
    manifest: String,
    hooks: Option<Vec<Hook>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Info {
    notes: String,
    last_deployed: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ReleaseChart {
    metadata: ChartMetadata,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Hook {
    path: String,
    manifest: String,
}

/// Reads the output of `helm install --dry-run --output=json`.
pub fn from_json(json: &[u8]) -> Option<ReleaseRevision> {
    serde_json::from_slice::<Release>(json).ok().map(ReleaseRevision::from)
}

/// Reads a Secret or a ConfigMap of Helm. Its `release` is gzip in base64, to which a Secret adds
/// its own base64.
pub fn from_record(object: &Value) -> Option<ReleaseRevision> {
    let mut bytes = STANDARD.decode(object["data"]["release"].as_str()?).ok()?;
    if object["kind"] == "Secret" {
        bytes = STANDARD.decode(bytes).ok()?;
    }

    let json = BufReader::new(GzDecoder::new(&*bytes).take(MAX_UNPACKED));
    serde_json::from_reader::<_, Release>(json).ok().map(ReleaseRevision::from)
}

/// Returns the manifests and the hooks of a revision, as `helm template` prints them.
pub fn manifests(revision: &ReleaseRevision) -> String {
    match revision.manifest.trim() {
        "" => revision.hooks.clone(),
        manifest => format!("{manifest}\n{}", revision.hooks),
    }
}

impl From<Release> for ReleaseRevision {
    fn from(Release { version, info, chart, config, manifest, hooks }: Release) -> Self {
        let has_values = config.as_object().is_some_and(|values| !values.is_empty());
        let hooks = hooks.into_iter().flatten().map(|Hook { path, manifest }| {
            format!("{SOURCE}{path}\n{}\n", manifest.trim_end_matches('\n'))
        });

        Self {
            number: version,
            chart_name: chart.metadata.name,
            chart_version: chart.metadata.version,
            values: if has_values { config.to_string() } else { String::new() },
            notes: info.notes,
            manifest,
            hooks: hooks.collect(),
            time: info.last_deployed,
        }
    }
}
