//! The versions that runs deployed, and the revisions that follow from them.

use serde_json::Value;

#[derive(Clone)]
pub(super) struct Version {
    pub(super) objects: Vec<Value>,
    pub(super) fate: Fate,
    /// Whether the run certainly stored a revision. A disturbance can prevent that.
    pub(super) is_stored: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Deployed,
    /// The run failed, and was to be rolled back.
    Rejected,
    /// The run may have deployed any part of the objects.
    Uncertain,
}

impl Version {
    pub(super) fn uncertain(objects: Vec<Value>) -> Self {
        Self { objects, fate: Fate::Uncertain, is_stored: false }
    }

    /// Reports whether two versions certainly have different objects, in whatever order.
    fn differs_from(&self, other: &Self) -> bool {
        let is_same = self.includes(other) && other.includes(self);
        !is_same && !self.has_unknown_field() && !other.has_unknown_field()
    }

    fn includes(&self, other: &Self) -> bool {
        other.objects.iter().all(|object| self.objects.contains(object))
    }

    /// Reports whether a chart kept a password that the ledger does not know.
    fn has_unknown_field(&self) -> bool {
        self.objects.iter().any(|object| object.to_string().contains("null"))
    }
}

/// Returns the objects of a revision, or of the default revision of a rollback. They are certain
/// only if each run that matters stored a revision and changed something.
pub(super) fn revision(all: &[Version], number: Option<u32>) -> Option<&[Value]> {
    let (relevant, wanted) = match number {
        // An undeploy may restart the numbers.
        Some(_) if all.iter().any(|version| version.objects.is_empty()) => return None,
        Some(number) => {
            let first_ones = all.get(..number as usize)?;
            (first_ones, first_ones.last()?)
        }
        None => {
            let last_two = &all[all.len().checked_sub(2)?..];
            (last_two, &last_two[0])
        }
    };

    let are_stored = relevant.iter().all(|version| version.is_stored);
    let are_distinct = relevant.windows(2).all(|pair| pair[0].differs_from(&pair[1]));
    (are_stored && are_distinct).then_some(&wanted.objects)
}
