//! The changes to an object, field by field, with secret values masked. Pure.

use serde_json::Value;
use switchyard_service::status::capped;

pub(crate) use super::shown::DisplayValue;
use super::{
    lines::Lines,
    lists::{self, ListKeyFields},
    shown::{Masking, without_values},
};
use crate::{
    mask::{self, Secrets},
    policy::{
        managed_fields,
        proof::{APPLIED, DEPENDS_ON, TRACKING},
    },
    wire::ManagedFields,
};

/// Maximum number of fields that are listed. Nobody reads the rewrite of a whole object field by
/// field.
const MAX_FIELDS: usize = 200;
/// Maximum size of the unified diff of a field, and of those of an object, in bytes.
const MAX_UNIFIED: usize = 64 * 1024;
const MAX_ALL_UNIFIED: usize = 256 * 1024;
/// Maximum length of the key of a list item, in bytes.
const MAX_KEY: usize = 256;
/// Metadata that the API server writes. The annotations that our own applies add are left out too.
const OF_THE_SERVER: [&str; 6] =
    [managed_fields::KEY, "resourceVersion", "generation", "uid", "creationTimestamp", "selfLink"];

/// A field that would change. Values are JSON, and empty if absent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FieldDiff {
    pub(crate) path: String,
    pub(crate) before: DisplayValue,
    pub(crate) after: DisplayValue,
    /// The path in the object as it is, whose lists may have other positions. Empty if it has no
    /// such field.
    pub(crate) path_before: String,
    /// Key of the innermost list item that has one.
    pub(crate) item: String,
    pub(crate) unified: String,
    pub(crate) lines_left_out: u32,
    /// Field manager that last wrote the field, where that was looked up.
    pub(crate) changed_by: Option<Box<ManagedFields>>,
}

/// A field that differs, before it is masked.
pub(crate) struct FieldChange<'a> {
    pub(crate) path: String,
    pub(crate) before: Option<&'a Value>,
    pub(crate) after: Option<&'a Value>,
    path_before: String,
    /// The nearest key of the path.
    field: String,
    /// The innermost list item that has a key.
    item: Option<(ListKeyFields, &'a Value)>,
    /// The key, if the field is a list and the difference is the order of its items.
    order: Option<ListKeyFields>,
}

impl<'a> FieldChange<'a> {
    pub(crate) fn at(path: &str, before: Option<&'a Value>, after: Option<&'a Value>) -> Self {
        let mut keys = segments(path).into_iter().flatten().rev();
        let field = keys
            .find_map(|segment| if let Segment::Key(key) = segment { Some(key) } else { None })
            .unwrap_or_default();
        Self {
            path: path.into(),
            before,
            after,
            path_before: path.into(),
            field,
            item: None,
            order: None,
        }
    }

    /// Returns the innermost fields that differ, in the order of their paths.
    pub(crate) fn in_detail(self) -> Vec<Self> {
        let mut changes = Vec::new();
        let mut pending = vec![self];
        while let Some(change) = pending.pop() {
            match (change.before, change.after) {
                (before, after) if before == after => {}
                (Some(Value::Object(old)), Some(Value::Object(new))) => {
                    let mut keys: Vec<_> = old
                        .keys()
                        .chain(new.keys())
                        .filter(|key| old.get(*key) != new.get(*key))
                        .collect();
                    keys.sort_unstable();
                    keys.dedup();
                    for key in
                        keys.into_iter().rev().filter(|key| !is_of_the_server(&change.path, key))
                    {
                        let path = join(&change.path, key);
                        let path_before = join(&change.path_before, key);
                        let before = old.get(key);
                        let after = new.get(key);
                        pending.push(Self {
                            path,
                            before,
                            after,
                            path_before,
                            field: key.clone(),
                            ..change
                        });
                    }
                }
                (Some(Value::Array(old)), Some(Value::Array(new))) => {
                    let (pairs, key) = lists::matched(&change.field, old, new);
                    pending.extend(pairs.iter().rev().map(|pair| change.of_item(*pair, key)));
                    // Containers are started, and variables resolved, in the order of their lists.
                    if !pairs.iter().filter_map(|(from, to)| to.and(*from)).is_sorted() {
                        changes.push(Self { path_before: String::new(), order: key, ..change });
                    }
                }
                _ => changes.push(change),
            }
        }
        changes
    }

    fn of_item(&self, (from, to): lists::IndexPair, key: Option<ListKeyFields>) -> Self {
        let before = from.and_then(|ix| self.before?.get(ix));
        let after = to.and_then(|ix| self.after?.get(ix));
        Self {
            path: format!("{}[{}]", self.path, to.or(from).unwrap_or_default()),
            path_before: from.map(|ix| format!("{}[{ix}]", self.path_before)).unwrap_or_default(),
            field: self.field.clone(),
            // The key says nothing new about an item that is shown as a whole.
            item: key.zip(before.and(after)).or(self.item),
            order: None,
            before,
            after,
        }
    }
}

/// Returns the fields that differ, in the order of their paths, and the number of those left out.
/// Without `before` there is no object yet. Then nothing is listed, since everything would be new.
/// `others` returns secrets that are masked in addition to those of the object; it is called only
/// if there are differences.
pub(crate) fn diff(
    before: Option<&Value>,
    after: &Value,
    others: impl FnOnce() -> Secrets,
) -> (Vec<FieldDiff>, u32) {
    diff_of(before, after, others, |_| true)
}

/// Does the same for those fields whose path `counts`.
pub(crate) fn diff_of(
    before: Option<&Value>,
    after: &Value,
    others: impl FnOnce() -> Secrets,
    counts: impl Fn(&FieldChange<'_>) -> bool,
) -> (Vec<FieldDiff>, u32) {
    let Some(before) = before else { return (Vec::new(), 0) };
    let mut changes = FieldChange::at("", Some(before), Some(after)).in_detail();
    changes.retain(counts);
    if changes.is_empty() {
        return (Vec::new(), 0);
    }
    // All at once: one value after the other, the old one would mask the beginning of a similar new
    // one, and hide it from the search.
    show(changes, &others().and(Secrets::of_value(before)).and(Secrets::of_value(after)))
}

/// Masks and cuts the first changes, and counts the others.
pub(crate) fn show(changes: Vec<FieldChange<'_>>, secrets: &Secrets) -> (Vec<FieldDiff>, u32) {
    let left_out = changes.len().saturating_sub(MAX_FIELDS) as u32;
    let mut room = MAX_ALL_UNIFIED;
    let field =
        |FieldChange { path, before, after, path_before, field, item, order }: FieldChange<'_>| {
            if secrets.is_about_a_secret() && is_private_in_secret(&path) {
                let [before, after] = [before, after]
                    .map(|value| DisplayValue::of(value.map(without_values).as_ref()));
                return FieldDiff { path, before, after, path_before, ..FieldDiff::default() };
            }

            let is_data =
                matches!(path.split(['.', '[']).next(), Some("data" | "stringData" | "binaryData"));
            let masking = Masking { secrets, key: &field, is_data };
            let name = |key: ListKeyFields, item: &Value| {
                format!(
                    "{}={}",
                    key[0],
                    Masking { key: key[0], ..masking }.text(&lists::key_part(item, key[0]))
                )
            };
            let (shown, mut lines) = masking.show(before, after);
            if let Some(key) = order {
                let items = [before, after]
                    .map(|list| list.and_then(Value::as_array).into_iter().flatten());
                let [old, new] =
                    items.map(|items| items.map(|item| name(key, item) + "\n").collect::<String>());
                lines = Some(Lines::new(&old, &new, str::to_owned));
            }
            let (unified, lines_left_out) =
                lines.map(|lines| lines.unified(room.min(MAX_UNIFIED))).unwrap_or_default();
            room -= unified.len();
            let [before, after] = shown;
            let item =
                item.map(|(key, item)| capped(&name(key, item), MAX_KEY)).unwrap_or_default();
            FieldDiff {
                path,
                before,
                after,
                path_before,
                item,
                unified,
                lines_left_out,
                changed_by: None,
            }
        };
    (mask::off_the_worker(|| changes.into_iter().take(MAX_FIELDS).map(field).collect()), left_out)
}

fn is_private_in_secret(path: &str) -> bool {
    match segments(path).as_deref() {
        Some([Segment::Key(key), Segment::Key(inner), ..]) => {
            mask::is_private_in_secret(key, Some(inner))
        }
        Some([Segment::Key(key), ..]) => mask::is_private_in_secret(key, None),
        _ => true,
    }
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
#[derive(Debug, PartialEq, Eq)]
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

    use super::{super::shown::MAX_VALUE, *};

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
        let fields: Vec<_> =
            fields.map(|field| (field.path, field.before.text, field.after.text)).collect();
        let expected = [
            ("metadata.labels[\"x.y/z\"]", "\"1\"", "\"2\""),
            ("spec.new", "", "{\"a\":null}"),
            ("spec.old", "true", ""),
            ("spec.ports[1]", "81", ""),
            ("spec.replicas", "1", "3"),
        ];
        assert_eq!(
            fields,
            expected.map(|(path, before, after)| (path.into(), before.into(), after.into()))
        );
    }

    #[test]
    fn paths_are_split_as_they_were_joined() {
        let key = |text: &str| Segment::Key(text.into());
        for keys in [vec!["spec"], vec!["a", "b.c/d", "e"], vec!["data", "a\"]b\u{1}ä[0]", "x y"]]
        {
            let path = keys.iter().fold(String::new(), |path, key| join(&path, key));
            assert_eq!(segments(&path), Some(keys.into_iter().map(key).collect()), "{path}");
        }
        let wanted = vec![key("a"), Segment::Item(0), Segment::Item(12), key("b")];
        assert_eq!(segments("a[0][12].b"), Some(wanted));
        assert_eq!(segments("a[x]"), None);
    }

    #[test]
    fn secret_values_are_masked_on_both_sides() {
        let secret = |value: &str| {
            json!({
                "kind": "Secret",
                "metadata": {"name": "a"},
                "data": {"key": value},
            })
        };
        let (fields, _) =
            diff(Some(&secret("b2xkLWNhbmFyeQ==")), &secret("bmV3LWNhbmFyeQ=="), Secrets::default);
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

    #[test]
    fn what_is_cut_or_left_out_is_said() {
        let object = |value: &str| {
            let data: serde_json::Map<_, _> =
                (0..250).map(|key| (format!("key-{key:03}"), json!(value))).collect();
            json!({"data": data})
        };
        let (fields, left_out) =
            diff(Some(&object("short")), &object(&"x".repeat(MAX_VALUE)), Secrets::default);
        assert_eq!((fields.len(), left_out), (MAX_FIELDS, 50));
        assert_eq!((fields[0].before.is_cut, fields[0].after.is_cut), (false, true));
        assert!(fields[0].after.text.len() <= MAX_VALUE && fields[0].after.text.ends_with('…'));
    }
}
