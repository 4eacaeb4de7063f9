//! The diff between two revisions, line by line.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde_json::Value;
use similar::TextDiff;
use switchyard_proto::v1::PlanSource;

use super::diff::ChangedObject;
use crate::{
    view::{
        contents::shortened,
        lines::{Sign, parse_line},
        names::Label,
        rollout::Badge,
        states::Tone,
    },
    yaml,
};

/// Number of lines that are shown of one object.
const LINES: usize = 300;
/// Time after which the diff of one object is finished with more changed lines than necessary.
const EFFORT: Duration = Duration::from_secs(1);

/// The parts of a revision as YAML, by their labels and API groups.
pub(crate) struct Content(BTreeMap<(String, String), String>);

impl Content {
    /// Takes what GetRevision has returned.
    pub(crate) fn of(source: &PlanSource, manifests: &[String]) -> Self {
        let parse = |json: &str| serde_json::from_str::<Value>(json).unwrap_or_default();

        let mut parts = BTreeMap::<_, String>::new();
        for object in manifests.iter().map(|manifest| parse(manifest)) {
            // Two declarations for adapters may have the same kind and name.
            *parts.entry(identity(&object)).or_default() += &yaml::write(&object);
        }

        if let Some(chart) = &source.chart {
            let values = yaml::write(&parse(&chart.values));
            let text = format!("# {} {}\n{values}", chart.name, chart.version);
            parts.insert(("Chart and values".into(), String::new()), text);
        }
        Self(parts)
    }
}

/// Returns the label and the API group of an object, or of a component that an adapter carries out.
fn identity(object: &Value) -> (String, String) {
    let text = |pointers: &[&str]| {
        pointers.iter().find_map(|pointer| object.pointer(pointer)?.as_str()).unwrap_or_default()
    };
    let kind = text(&["/kind", "/component/kind"]);
    let name = text(&["/metadata/name", "/displayName", "/name"]);
    let group = text(&["/apiVersion"]).rsplit_once('/').unwrap_or_default().0;

    (Label::new(kind, text(&["/metadata/namespace"]), name).text(), group.to_owned())
}

/// Returns the parts that differ: first the removed ones, then the changed ones, then the new ones.
pub(crate) fn diff(before: &Content, after: &Content) -> Vec<ChangedObject> {
    let keys: BTreeSet<_> = before.0.keys().chain(after.0.keys()).collect();

    let mut objects = Vec::new();
    for key @ (label, _) in keys {
        let old = before.0.get(key).map(String::as_str);
        let new = after.0.get(key).map(String::as_str);
        let action = match (old, new) {
            _ if old == new => continue,
            (_, None) => Badge::new(Tone::Bad, "removed"),
            (None, _) => Badge::new(Tone::Good, "added"),
            _ => Badge::new(Tone::Info, "changed"),
        };
        let lines = lines(old.unwrap_or_default(), new.unwrap_or_default());
        objects.push(ChangedObject::of_lines(label.clone(), action, lines));
    }

    objects.sort_by_key(|object| object.action.tone);
    objects
}

fn lines(before: &str, after: &str) -> Vec<(Sign, String)> {
    let diff = TextDiff::configure().timeout(EFFORT).diff_lines(before, after);
    let unified = diff.unified_diff().missing_newline_hint(false).to_string();

    let all = unified.split_terminator('\n');
    let left_out = all.clone().count().saturating_sub(LINES);
    let mut lines: Vec<_> = all.take(LINES).map(|line| parse_line(&shortened(line))).collect();
    if left_out > 0 {
        let note = format!("{left_out} more lines are not shown; `switchyard get` prints all.");
        lines.push((Sign::Note, note));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn content(objects: &[(&str, &str, u32)]) -> Content {
        let manifests = objects.iter().map(|(api_version, name, size)| {
            let metadata = json!({"name": name, "namespace": "shop"});
            json!({"apiVersion": api_version, "kind": "Cache", "metadata": metadata, "size": size})
        });
        Content::of(&PlanSource::default(), &Vec::from_iter(manifests.map(|json| json.to_string())))
    }

    #[test]
    fn objects_are_paired_by_group_kind_and_name_and_removals_come_first() {
        let before = content(&[("a.example/v1", "same", 1), ("a.example/v1", "grown", 1)]);
        let after = content(&[("b.example/v1", "same", 1), ("a.example/v2", "grown", 2)]);

        let objects = diff(&before, &after);

        let shown = objects.iter().map(|object| format!("{} {}", object.label, object.action.text));
        assert_eq!(
            Vec::from_iter(shown),
            ["Cache shop/same removed", "Cache shop/grown changed", "Cache shop/same added"]
        );
        let lines = &objects[1].fields[0].lines;
        assert!(lines.contains(&("del", "size: 1".into())), "{lines:?}");
        assert!(lines.contains(&("add", "size: 2".into())), "{lines:?}");
        assert!(diff(&after, &after).is_empty());
    }
}
