//! The data that runs delete, or would delete.

use std::collections::BTreeMap;

use super::{
    names::{object_label, some_of},
    run::Run,
};

/// Number of objects, and of clusters for each, that the sentence names.
const NAMED: usize = 5;

#[derive(Default)]
pub(crate) struct DataLoss {
    /// The clusters, by the label of each object and by whether its loss is unconfirmed.
    objects: BTreeMap<(String, bool), Vec<String>>,
    /// Whether a summary has left out some objects.
    has_more: bool,
    is_preview: bool,
}

impl DataLoss {
    pub(crate) fn of(run: &Run<'_>) -> Self {
        let mut loss = Self::default();
        loss.add(run);
        loss
    }

    pub(crate) fn add(&mut self, run: &Run<'_>) {
        self.add_on(run, None);
    }

    /// `clusters` is set if the run stands for all of these clusters.
    pub(crate) fn add_on(&mut self, run: &Run<'_>, clusters: Option<&[String]>) {
        let Some(summary) = run.summary.filter(|summary| summary.deleted_data_count > 0) else {
            return;
        };

        self.is_preview |= run.changes_nothing();
        self.has_more |= summary.deleted_data_count as usize > summary.deleted_data.len();
        for deleted in &summary.deleted_data {
            let clusters = clusters.unwrap_or(std::slice::from_ref(&deleted.cluster));
            let key = (object_label(deleted.object.as_ref()), deleted.unconfirmed);
            self.objects.entry(key).or_default().extend_from_slice(clusters);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    /// Returns the words before the list of objects.
    pub(crate) fn heading(&self) -> &'static str {
        if self.is_preview {
            "This DELETES DATA"
        } else if self.objects.keys().all(|(_, is_unconfirmed)| *is_unconfirmed) {
            "Data may have been deleted"
        } else {
            "Data was deleted"
        }
    }

    /// Returns the objects with their clusters; `None` if no data is deleted.
    pub(crate) fn list(&self) -> Option<String> {
        let named = self.objects.iter().take(NAMED).map(|((label, is_unconfirmed), clusters)| {
            let doubt = if *is_unconfirmed { " (not confirmed)" } else { "" };
            format!("{label} on {}{doubt}", some_of(clusters, NAMED))
        });
        let named = named.reduce(|list, next| format!("{list}; {next}"))?;

        Some(match self.objects.len().saturating_sub(NAMED) {
            _ if self.has_more => format!("{named}; and many more"),
            0 => named,
            more => format!("{named}; and {more} more"),
        })
    }
}
