//! Reads selectors, and finds the clusters that they choose.

use std::collections::{BTreeSet, HashMap};

use super::{FleetField, FleetReader, MAX_TEXT};
use crate::{
    document::{
        At,
        form::{self, NEEDS_QUOTES},
    },
    fleet::{ClusterEntry, selector::Selector},
    problem::quoted,
};

/// The positions of the entries that have a label, by its key and its value.
pub(super) type Labels = HashMap<String, HashMap<String, Vec<usize>>>;

pub(super) fn labels_of(entries: &[ClusterEntry]) -> Labels {
    let mut labels = Labels::new();
    for (position, entry) in entries.iter().enumerate() {
        for (key, value) in &entry.labels {
            labels.entry(key.clone()).or_default().entry(value.clone()).or_default().push(position);
        }
    }
    labels
}

impl FleetReader<'_> {
    /// Returns the positions of the entries that a selector matches, at least one.
    pub(super) fn select(
        &mut self,
        field: &FleetField<'_>,
        labels: Option<&Labels>,
    ) -> Option<Vec<usize>> {
        if field.0.as_str() == Some("*") {
            return labels.map(|_| (0..self.fleet.entries.len()).collect());
        }
        let selector = self.selector(field)?;
        // With `!=`, a misspelled key would select every cluster.
        let labels = labels?;
        if let Some(key) = selector.keys().find(|key| !labels.contains_key(*key)) {
            let why = format!(
                "no cluster has the label {}; correct it, or add it to `clusters`",
                quoted(key)
            );
            return self.refuse(field, why);
        }
        // Trying every entry would make the time grow with the square of their number if each has
        // an override.
        let candidates: BTreeSet<_> = match selector.required() {
            Some((key, values)) => values
                .iter()
                .filter_map(|value| labels[key].get(*value))
                .flatten()
                .copied()
                .collect(),
            None => (0..self.fleet.entries.len()).collect(),
        };
        let matches = |entry: &ClusterEntry| {
            selector.matches(|key| entry.labels.get(key).map(String::as_str))
        };
        let selected: Vec<_> = candidates
            .into_iter()
            .filter(|&position| matches(&self.fleet.entries[position]))
            .collect();
        if selected.is_empty() {
            let text = quoted(field.0.as_str().unwrap_or_default());
            return self.refuse(
                field,
                format!("{text} matches no cluster; compare it with the labels in `clusters`"),
            );
        }
        match unknown_value(&selector, labels) {
            Some(why) => self.refuse(field, why),
            None => Some(selected),
        }
    }

    pub(super) fn selector<'n>(&mut self, field: &FleetField<'n>) -> Option<Selector<'n>> {
        // `! canary` would be read as `canary`, its opposite.
        if self.is_unquoted_selector(field.0.at) {
            return self.refuse(field, NEEDS_QUOTES);
        }
        if let Some(map) = field.0.as_map() {
            let labels = map.get_map("matchLabels").unwrap_or(map).iter().take(5);
            let parts: Vec<_> = labels
                .filter_map(|label| Some(format!("{}={}", label.key, label.node.as_str()?)))
                .collect();
            let example = if parts.is_empty() { "region=us".into() } else { parts.join(",") };
            return self
                .wrong(field, &format!("a selector as for kubectl, such as {}", quoted(&example)));
        }
        let text = self.text(field, MAX_TEXT)?;
        let forms = "write key=value, key!=value, key in (a,b), key notin (a,b), key or !key, \
                     with commas between several";
        let is_cut = text.contains('(') && !text.contains(')');
        let advice = if is_cut {
            "within `{}`, YAML ends a value at a comma, so put it in quotes"
        } else {
            forms
        };
        Selector::parse(text)
            .or_else(|| self.refuse(field, format!("{} is not a selector; {advice}", quoted(text))))
    }

    /// Reports whether a position is in a selector whose first character YAML has taken for a tag
    /// or an alias.
    pub(super) fn is_unquoted_selector(&self, at: At) -> bool {
        let file = &self.fleet.file;
        form::is_unquoted_selector(&file.text, at.offset() - file.start.offset())
    }
}

/// Finds a value that no cluster has. Misspelled after `!=`, it selects the very clusters that it
/// should exclude.
fn unknown_value(selector: &Selector<'_>, labels: &Labels) -> Option<String> {
    let (key, value) = selector.values().find(|(key, value)| !labels[*key].contains_key(*value))?;

    let known: BTreeSet<_> = labels[key].keys().collect();
    let mut some: Vec<_> = known.iter().take(5).map(|known| quoted(known)).collect();
    if known.len() > some.len() {
        some.push("…".into());
    }
    Some(format!(
        "no cluster has the value {} for the label {}; remove it, or correct it to one of {}",
        quoted(value),
        quoted(key),
        some.join(", ")
    ))
}
