//! A deployment as the file of its project declares it.

use switchyard_planner::document::{At, Map, Node};

use super::variables::Trace;
use crate::project::decide::records::NamespacedName;

/// A deployment as the file declares it.
pub(crate) struct Declared {
    pub(crate) name: String,
    pub(crate) namespace: String,
    /// Positions of earlier deployments.
    pub(crate) needs: Vec<usize>,
    /// Those of its needs that must be ready, and not only applied.
    pub(crate) ready_needs: Vec<usize>,
    /// Whether another deployment waits until it is ready.
    pub(crate) is_needed_ready: bool,
    /// Whether another deployment starts once it is applied.
    pub(crate) is_needed_applied: bool,
    /// The variables in its name, its namespace and its selector.
    pub(super) place_trace: Trace,
    /// Number of deployments in the longest chain of its needs.
    pub(crate) depth: usize,
    /// Where its name is written.
    pub(crate) at: At,
    pub(super) select: Option<Node<'static>>,
    /// Its own keys, as they are written.
    pub(super) own: Map<'static>,
    /// Its own keys merged over the project's `defaults`.
    pub(super) fields: Map<'static>,
}

impl Declared {
    pub(crate) fn place(&self) -> NamespacedName<'_> {
        NamespacedName { name: &self.name, namespace: &self.namespace }
    }

    pub(crate) fn has_manifests(&self) -> bool {
        self.fields.get("manifests").is_some()
    }

    pub(crate) fn has_chart(&self) -> bool {
        self.fields.get("chart").is_some()
    }
}
