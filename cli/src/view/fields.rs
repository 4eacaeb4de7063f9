//! Finds the fields that several diffs of one object have in common, so that each field is shown
//! once.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    hash::Hash,
};

/// The fields of several diffs, each of them once.
pub(crate) struct Split<F> {
    /// The fields that all diffs have.
    pub(crate) common: Vec<F>,
    /// The other fields, grouped by the positions of the diffs that have them.
    pub(crate) parts: Vec<(Vec<usize>, Vec<F>)>,
}

pub(crate) fn split<F: Clone + Eq + Hash>(diffs: &[&[F]]) -> Split<F> {
    if let [only] = diffs {
        return Split { common: only.to_vec(), parts: Vec::new() };
    }

    let mut diffs_by_field = HashMap::<_, Vec<_>>::new();
    for (position, fields) in diffs.iter().enumerate() {
        for field in HashSet::<_>::from_iter(*fields) {
            diffs_by_field.entry(field).or_default().push(position);
        }
    }

    let mut fields_by_diffs = BTreeMap::<_, Vec<_>>::new();
    for field in diffs.iter().copied().flatten() {
        if let Some(positions) = diffs_by_field.remove(field) {
            fields_by_diffs.entry(positions).or_default().push(field.clone());
        }
    }

    let all: Vec<_> = (0..diffs.len()).collect();
    let common = fields_by_diffs.remove(&all).unwrap_or_default();
    Split { common, parts: fields_by_diffs.into_iter().collect() }
}

/// Reports whether a diff can be split. A field that is left out on one cluster would seem to
/// change only on the others.
pub(crate) fn is_complete<F>(fields: &[F], left_out: u32) -> bool {
    !fields.is_empty() && left_out == 0
}
