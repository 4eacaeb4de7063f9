//! The header of a plan that is made of several.

use std::collections::{HashMap, HashSet};

use prost::Message as _;

use super::{Conflict, ENTRY};
use crate::v1::{self, PlanHeader};

/// The limits of `PlanHeader.warnings`.
const MOST_WARNINGS: usize = 1_000;
const MOST_WARNING_BYTES: usize = 1 << 20;

/// The headers that were added so far.
#[derive(Default)]
pub(super) struct Headers {
    /// The first header, without its warnings and drawings.
    first: Option<PlanHeader>,
    is_partial: bool,
    versions: Vec<v1::ClusterVersion>,
    /// Positions in `versions`, by design and version of the application.
    version_positions: HashMap<(Option<v1::DesignRef>, String), usize>,
    set_aside: Vec<v1::SetAside>,
    ids_set_aside: HashSet<String>,
    warnings: Vec<v1::Warning>,
    /// The keys by which repeated warnings are recognised. They leave out the file, whose name may
    /// differ for each cluster.
    known_warnings: HashSet<[String; 4]>,
    warning_bytes: usize,
    has_more_warnings: bool,
}

impl Headers {
    /// Adds a header, and returns by how many bytes the memory grows. Warnings are not counted,
    /// because they have a limit of their own.
    pub(super) fn add(&mut self, mut header: PlanHeader) -> Result<usize, Conflict> {
        let mut bytes = header.clusters.iter().map(|name| ENTRY + name.len()).sum();

        for warning in std::mem::take(&mut header.warnings) {
            self.warn(warning);
        }
        for drawing in std::mem::take(&mut header.set_aside) {
            if self.ids_set_aside.insert(drawing.component_id.clone()) {
                bytes += 2 * (ENTRY + drawing.encoded_len());
                self.set_aside.push(drawing);
            }
        }
        self.is_partial |= header.partial;

        let first = self.first.get_or_insert_with(|| header.clone());
        if let Some(what) = difference(first, &header) {
            let clusters =
                [&*first, &header].map(|plan| plan.clusters.first().cloned().unwrap_or_default());
            return Err(Conflict::Differs { what: what.into(), clusters });
        }

        let app_version = header.options.unwrap_or_default().app_version;
        let key = (header.design.clone(), app_version.clone());
        let position = *self.version_positions.entry(key).or_insert(self.versions.len());
        if position == self.versions.len() {
            self.versions.push(v1::ClusterVersion {
                clusters: Vec::new(),
                design: header.design,
                app_version,
            });
            bytes += 2 * (ENTRY + self.versions[position].encoded_len());
        }
        self.versions[position].clusters.extend(header.clusters);

        Ok(bytes)
    }

    fn warn(&mut self, warning: v1::Warning) {
        let key = [&warning.component_id, &warning.field, &warning.code, &warning.message]
            .map(String::clone);
        if self.known_warnings.contains(&key) {
            return;
        }

        let is_full =
            self.warnings.len() == MOST_WARNINGS || self.warning_bytes > MOST_WARNING_BYTES;
        if is_full || warning.code == "MORE_WARNINGS" {
            self.has_more_warnings = true;
            return;
        }

        self.warning_bytes += warning.encoded_len();
        self.known_warnings.insert(key);
        self.warnings.push(warning);
    }

    /// Warns that an inferred edge was dropped.
    pub(super) fn warn_of_order(&mut self, later: &str, earlier: &str) {
        self.warn(v1::Warning {
            component_id: later.into(),
            code: "ORDER_NOT_KEPT".into(),
            message: format!(
                "{later} comes after {earlier} on some clusters, and before it on others; one run \
                 has one order, so it does not wait for {earlier} on any"
            ),
            ..Default::default()
        });
    }

    pub(super) fn finish(self) -> PlanHeader {
        let Self {
            first,
            is_partial,
            mut versions,
            set_aside,
            mut warnings,
            has_more_warnings,
            ..
        } = self;

        if has_more_warnings {
            let message = "more warnings are not listed".into();
            warnings.push(v1::Warning {
                code: "MORE_WARNINGS".into(),
                message,
                ..Default::default()
            });
        }

        let mut header = first.unwrap_or_default();
        if versions.len() > 1 {
            // No version holds for the whole run.
            header.design.get_or_insert_default().version.clear();
            header.options.get_or_insert_default().app_version.clear();
        } else {
            versions.clear();
        }

        PlanHeader {
            plan_id: String::new(),
            partial: is_partial,
            versions,
            set_aside,
            warnings,
            ..header
        }
    }
}

/// Returns the name of a setting that differs between two headers although a run has only one value
/// for it.
fn difference(one: &PlanHeader, other: &PlanHeader) -> Option<&'static str> {
    let ids = [one, other].map(|header| header.design.as_ref().map(|design| &design.id));
    let namespaces = [one, other]
        .map(|header| header.options.as_ref().map(|options| &options.default_namespace));

    if ids[0] != ids[1] || one.instance != other.instance {
        Some("the id of the design")
    } else if namespaces[0] != namespaces[1] {
        Some("the default namespace")
    } else if one.include_dependencies != other.include_dependencies {
        Some("include_dependencies")
    } else {
        None
    }
}
