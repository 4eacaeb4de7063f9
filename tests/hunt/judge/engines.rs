//! One engine: the same request has the same effect through the command, Deploy, and Plan with
//! Execute.

use std::collections::BTreeMap;

use super::{Symptom, Violation};
use crate::{
    history::{Interface, TAG},
    report::Ending,
    snapshot::{self, Key, Snapshot},
};

/// The effect of one step, without the tag of its play.
pub(crate) struct Effect {
    has_succeeded: bool,
    objects: BTreeMap<Key, String>,
}

impl Effect {
    pub(crate) fn new(ending: Ending, snapshot: &Snapshot, tag: &str) -> Self {
        let objects = snapshot.iter().map(|(key, object)| {
            let namespace = key.namespace.replace(tag, TAG);
            let name = key.name.replace(tag, TAG);

            let mut content = snapshot::content(object);
            content.sort_all_objects();
            (Key { namespace, name, ..key.clone() }, content.to_string().replace(tag, TAG))
        });
        Self { has_succeeded: ending == Ending::Succeeded, objects: objects.collect() }
    }
}

/// Compares the effects of a history through the command with those through another interface.
pub(crate) fn compare(
    of_command: &[Effect],
    interface: Interface,
    of_other: &[Effect],
) -> Result<(), Violation> {
    for (number, (one, other)) in (1..).zip(of_command.iter().zip(of_other)) {
        if one.has_succeeded != other.has_succeeded {
            let winner = if one.has_succeeded { Interface::Command } else { interface };
            let detail = format!("request {number} succeeded only through {winner}");
            return Err(Symptom::EffectsDiffer.with(detail));
        }
        if !one.has_succeeded {
            // The objects that a failed run leaves depend on timing.
            break;
        }

        let mut keys = one.objects.keys().chain(other.objects.keys());
        if let Some(key) = keys.find(|key| one.objects.get(key) != other.objects.get(key)) {
            let [ours, theirs] = [one, other].map(|effect| effect.objects.get(key));
            let detail = format!(
                "after request {number}, the command left {ours:?}, and {interface} left {theirs:?}"
            );
            return Err(Symptom::EffectsDiffer.at(key, detail));
        }
    }
    Ok(())
}
