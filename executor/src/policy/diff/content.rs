//! The content of an object that would be created, as masked YAML. Pure.

use serde_json::Value;

use super::{shown::yaml, whole};
use crate::{mask::Secrets, policy::ownership::without_ownership_metadata};

/// The first lines of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObjectContent {
    pub(crate) text: String,
    pub(crate) lines_left_out: u32,
}

/// Returns as many whole lines of a manifest as fit into `most` bytes.
pub(crate) fn of(manifest: &[u8], secrets: &Secrets, most: usize) -> ObjectContent {
    let object = serde_json::from_slice(manifest).unwrap_or_default();
    let object = whole::without_secret_data(without_ownership_metadata(object));

    // Masking is slow, and a CRD can have megabytes. No value is split, so each is masked in full.
    let mut room = most;
    let start = first_values(&object, &mut room);
    let after_start = match &start {
        Some(start) if *start == object => 0,
        _ => line_count(Some(object)).saturating_sub(line_count(start.clone())),
    };

    let mut text = yaml(start.map(|start| whole::masked(&start, secrets)));
    let fitting = text.as_bytes()[..most.min(text.len())].iter().rposition(|byte| *byte == b'\n');
    let cut = text.split_off(fitting.map_or(0, |at| at + 1));

    let lines_left_out = u32::try_from(after_start + cut.lines().count()).unwrap_or(u32::MAX);
    ObjectContent { text, lines_left_out }
}

fn line_count(value: Option<Value>) -> usize {
    yaml(value).lines().count()
}

/// Returns the part of `value` that begins within `room` bytes; `None` if there is no room.
fn first_values(value: &Value, room: &mut usize) -> Option<Value> {
    *room = room.checked_sub(1)?;

    match value {
        Value::Object(map) if !map.is_empty() => {
            let mut start = serde_json::Map::new();
            for (key, value) in map {
                let Some(value) = first_values(value, room) else { break };
                *room = room.saturating_sub(key.len());
                start.insert(key.clone(), value);
            }
            (!start.is_empty()).then(|| start.into())
        }
        Value::Array(items) if !items.is_empty() => {
            let start: Vec<_> = items.iter().map_while(|item| first_values(item, room)).collect();
            (!start.is_empty()).then(|| start.into())
        }
        leaf => {
            *room = room.saturating_sub(leaf.as_str().map_or(0, str::len));
            Some(leaf.clone())
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn content(object: &Value, most: usize) -> ObjectContent {
        of(object.to_string().as_bytes(), &Secrets::of_value(object), most)
    }

    #[test]
    fn any_room_gives_the_first_lines_of_the_masked_object_and_counts_the_rest() {
        let object = json!({
            "kind": "Pod",
            "spec": {
                "command": ["login hunter2-canary", "a\nb\n", "ü"],
                "env": [{"name": "PASSWORD", "value": "hunter2-canary"}],
                "empty": {},
            },
        });
        let whole = content(&object, 1000);
        assert!(whole.text.contains("login [redacted]") && !whole.text.contains("hunter"));

        for most in 0..=whole.text.len() {
            let ObjectContent { text, lines_left_out } = content(&object, most);
            assert!(text.len() <= most && whole.text.starts_with(&text), "{most}: {text}");
            assert_eq!(text.lines().count() + lines_left_out as usize, whole.text.lines().count());
        }
    }

    #[test]
    fn secret_shows_only_its_keys_however_long_its_values_are() {
        let data = json!({"pin": "7", "file": "line\n".repeat(1000), "on": true});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "stringData": data});

        let ObjectContent { text, lines_left_out } = content(&secret, 200);

        assert_eq!((text.matches("[redacted]").count(), lines_left_out), (3, 0), "{text}");
    }
}
