//! The changes to an object, field by field, with secret values masked (S22, D25). Pure.

use serde_json::Value;

use crate::{
    mask::Secrets,
    policy::{
        managed_fields,
        proof::{APPLIED, DEPENDS_ON, TRACKING},
    },
    wire::ManagedFields,
};

/// Maximum number of fields that are listed. Nobody reads the rewrite of a whole object field by field.
const MAX_FIELDS: usize = 200;
/// Maximum length of a value, in bytes.
const MAX_VALUE: usize = 1024;
/// Maximum length of a value within a sentence, in bytes.
const MAX_IN_SENTENCE: usize = 120;
/// Metadata that the API server writes. The annotations that our own applies add are left out too.
const OF_THE_SERVER: [&str; 6] =
    [managed_fields::KEY, "resourceVersion", "generation", "uid", "creationTimestamp", "selfLink"];

/// A field that would change. Values are JSON, and empty if absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FieldDiff {
    pub(crate) path: String,
    pub(crate) before: Shown,
    pub(crate) after: Shown,
    /// Field manager that last wrote the field, where that was looked up.
    pub(crate) changed_by: Option<Box<ManagedFields>>,
}

/// A value for output.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shown {
    pub(crate) text: String,
    /// Whether `text` is only the beginning of the value.
    pub(crate) is_cut: bool,
}

impl Shown {
    /// Returns the value for use in a sentence: its beginning if it is long, `absent` if there is none.
    pub(crate) fn in_sentence(&self) -> String {
        match self.text.as_str() {
            "" => "absent".to_owned(),
            text => switchyard_service::status::capped(text, MAX_IN_SENTENCE),
        }
    }
}

/// Returns the fields that differ, in the order of their paths, and the number of those left out. Without `before`
/// there is no object yet. Then nothing is listed, since everything would be new.
/// `others` returns secrets that are masked in addition to those of the object; it is called only if there are differences.
pub(crate) fn diff(before: Option<&Value>, after: &Value, others: impl FnOnce() -> Secrets) -> (Vec<FieldDiff>, u32) {
    let Some(before) = before else { return (Vec::new(), 0) };
    let (mut fields, mut left_out) = (Vec::new(), 0);
    let mut pending = vec![(String::new(), Some(before), Some(after))];
    while let Some((path, before, after)) = pending.pop() {
        if before == after {
            continue;
        }
        match (before, after) {
            (Some(Value::Object(old)), Some(Value::Object(new))) => {
                let mut keys: Vec<_> = old.keys().chain(new.keys()).collect();
                keys.sort_unstable();
                keys.dedup();
                for key in keys.into_iter().rev().filter(|key| !is_of_the_server(&path, key)) {
                    pending.push((join(&path, key), old.get(key), new.get(key)));
                }
            }
            (Some(Value::Array(old)), Some(Value::Array(new))) => {
                for ix in (0..old.len().max(new.len())).rev() {
                    pending.push((format!("{path}[{ix}]"), old.get(ix), new.get(ix)));
                }
            }
            _ if fields.len() == MAX_FIELDS => left_out += 1,
            _ => fields.push((path, before, after)),
        }
    }
    if fields.is_empty() {
        return (Vec::new(), 0);
    }
    let secrets = [Secrets::of_value(before), Secrets::of_value(after), others()];
    let mask = |text: &str| secrets.iter().fold(text.to_owned(), |text, secrets| secrets.mask(&text));
    let show = |value: Option<&Value>| value.map(|value| shown(value, mask)).unwrap_or_default();
    let fields = fields
        .into_iter()
        .map(|(path, before, after)| FieldDiff { path, before: show(before), after: show(after), changed_by: None })
        .collect();
    (fields, left_out)
}

/// Masks a value, then cuts it to the maximum length.
pub(crate) fn shown(value: &Value, mask: impl Fn(&str) -> String) -> Shown {
    let masked = mask(&value.to_string());
    Shown { is_cut: masked.len() > MAX_VALUE, text: switchyard_service::status::capped(&masked, MAX_VALUE) }
}

fn is_of_the_server(path: &str, key: &str) -> bool {
    match path {
        "" => key == "status",
        "metadata" => OF_THE_SERVER.contains(&key),
        "metadata.annotations" => [APPLIED, DEPENDS_ON, TRACKING].contains(&key),
        _ => false,
    }
}

/// Returns the path of a field below `path`.
pub(crate) fn join(path: &str, key: &str) -> String {
    match (path.is_empty(), key.contains(['.', '/', '[', ' '])) {
        (true, _) => key.to_owned(),
        (false, false) => format!("{path}.{key}"),
        (false, true) => format!("{path}[{}]", Value::from(key)),
    }
}

/// Part of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Segment {
    Key(String),
    Item(usize),
}

/// Splits a path that was made by [`join`] and `[index]`. `None` if it has another form.
pub(crate) fn segments(path: &str) -> Option<Vec<Segment>> {
    let plain = |text: &str| text.find(['.', '[']).unwrap_or(text.len());
    let (first, mut rest) = path.split_at(plain(path));
    let mut segments = vec![Segment::Key(first.to_owned())];
    while !rest.is_empty() {
        let (segment, end) = if let Some(key) = rest.strip_prefix('.') {
            let end = plain(key);
            (Segment::Key(key[..end].to_owned()), 1 + end)
        } else if rest.starts_with("[\"") {
            let mut keys = serde_json::Deserializer::from_str(&rest[1..]).into_iter::<String>();
            let key = keys.next()?.ok()?;
            (Segment::Key(key), 1 + keys.byte_offset() + 1)
        } else {
            let end = rest.find(']')?;
            (Segment::Item(rest.get(1..end)?.parse().ok()?), end + 1)
        };
        segments.push(segment);
        rest = rest.get(end..)?;
    }
    Some(segments)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_that_differ_are_listed_and_what_the_server_writes_is_not() {
        let before = json!({
            "metadata": {"name": "a", "resourceVersion": "1", "labels": {"x.y/z": "1"}},
            "spec": {"replicas": 1, "ports": [80, 81], "old": true},
            "status": {"ready": 1},
        });
        let after = json!({
            "metadata": {"name": "a", "resourceVersion": "2", "labels": {"x.y/z": "2"}},
            "spec": {"replicas": 3, "ports": [80], "new": {"a": null}},
            "status": {},
        });
        let fields = diff(Some(&before), &after, Secrets::default).0.into_iter();
        let fields: Vec<_> = fields.map(|it| (it.path, it.before.text, it.after.text)).collect();
        let expected = [
            ("metadata.labels[\"x.y/z\"]", "\"1\"", "\"2\""),
            ("spec.new", "", "{\"a\":null}"),
            ("spec.old", "true", ""),
            ("spec.ports[1]", "81", ""),
            ("spec.replicas", "1", "3"),
        ];
        assert_eq!(fields, expected.map(|(path, before, after)| (path.into(), before.into(), after.into())));
    }

    #[test]
    fn paths_are_split_as_they_were_joined() {
        let key = |text: &str| Segment::Key(text.into());
        for keys in [vec!["spec"], vec!["a", "b.c/d", "e"], vec!["data", "a\"]b\u{1}ä[0]", "x y"]] {
            let path = keys.iter().fold(String::new(), |path, key| join(&path, key));
            assert_eq!(segments(&path), Some(keys.into_iter().map(key).collect()), "{path}");
        }
        let wanted = vec![key("a"), Segment::Item(0), Segment::Item(12), key("b")];
        assert_eq!(segments("a[0][12].b"), Some(wanted));
        assert_eq!(segments("a[x]"), None);
    }

    #[test]
    fn secret_values_are_masked_on_both_sides() {
        let secret = |value: &str| json!({"kind": "Secret", "metadata": {"name": "a"}, "data": {"key": value}});
        let (fields, _) = diff(Some(&secret("b2xkLWNhbmFyeQ==")), &secret("bmV3LWNhbmFyeQ=="), Secrets::default);
        assert_eq!(fields.len(), 1);
        assert_eq!(fields[0].path, "data.key");
        for value in [&fields[0].before.text, &fields[0].after.text] {
            assert!(value.contains("[redacted]") && !value.contains("Y2FuYXJ5"), "{value}");
        }
    }

    #[test]
    fn new_object_and_same_object_have_no_fields() {
        let object = json!({"spec": {"a": 1}});
        assert_eq!(diff(None, &object, Secrets::default), (Vec::new(), 0));
        assert_eq!(diff(Some(&object), &object, Secrets::default), (Vec::new(), 0));
    }

    /// Case 364.
    #[test]
    fn what_is_cut_or_left_out_is_said() {
        let object = |value: &str| {
            let data: serde_json::Map<_, _> = (0..250).map(|key| (format!("key-{key:03}"), json!(value))).collect();
            json!({"data": data})
        };
        let (fields, left_out) = diff(Some(&object("short")), &object(&"x".repeat(MAX_VALUE)), Secrets::default);
        assert_eq!((fields.len(), left_out), (MAX_FIELDS, 50));
        assert_eq!((fields[0].before.is_cut, fields[0].after.is_cut), (false, true));
        assert!(fields[0].after.text.len() <= MAX_VALUE && fields[0].after.text.ends_with('…'));
    }
}
