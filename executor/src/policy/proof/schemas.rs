//! Replaces the schemas of a CustomResourceDefinition with their hashes, so that the proof builds
//! no tree of them.
//!
//! A schema can have half a megabyte, and is owned as a whole: all that matters is whether two are
//! equal. API servers write keys in their own order and escape other characters, so the hash is
//! that of the values, not of the text.

use std::{
    fmt,
    hash::{BuildHasher, Hash, RandomState},
    sync::LazyLock,
};

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

/// Quotes inside of strings are escaped, so this can only be the end of a key.
const KEY: &str = r#""openAPIV3Schema":"#;

/// The key of the hash is random and never leaves the process, so nobody can construct a collision.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// The hashes of `"properties": {}`, which an API server does not store.
static NO_PROPERTIES: LazyLock<(u64, u64)> =
    LazyLock::new(|| (Hashed::of(b's', "properties").0, Hashed::of(b'm', 0_u64).0));

/// Returns the JSON with a string in place of each schema. `None` if a schema has a null or a
/// float, which prove nothing.
pub(crate) fn hashed(json: &str) -> Option<String> {
    let mut short = String::new();
    let mut rest = json;
    while let Some((before, schema)) = rest.split_once(KEY) {
        let mut values = serde_json::Deserializer::from_str(schema).into_iter();
        let Hashed(hash) = values.next()?.ok()?;
        short.extend([before, KEY, &format!("\"{hash:x}\"")]);
        rest = &schema[values.byte_offset()..];
    }
    Some(short + rest)
}

/// Hash of a JSON value.
struct Hashed(u64);

impl Hashed {
    fn of(kind: u8, value: impl Hash) -> Self {
        Self(HASHER.hash_one((kind, value)))
    }
}

impl<'de> Deserialize<'de> for Hashed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Hashing)
    }
}

struct Hashing;

impl<'de> Visitor<'de> for Hashing {
    type Value = Hashed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON without nulls and floats")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Hashed, E> {
        Ok(Hashed::of(b'b', value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Hashed, E> {
        Ok(Hashed::of(b'i', value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Hashed, E> {
        Ok(Hashed::of(b'u', value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Hashed, E> {
        Ok(Hashed::of(b's', value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Hashed, A::Error> {
        let mut all = Hashed::of(b'l', ());
        while let Some(Hashed(item)) = items.next_element()? {
            all = Hashed::of(b'l', (all.0, item));
        }
        Ok(all)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Hashed, A::Error> {
        // A sum does not depend on the order of the keys.
        let mut sum = 0_u64;
        while let Some((Hashed(key), Hashed(value))) = entries.next_entry()? {
            if (key, value) != *NO_PROPERTIES {
                sum = sum.wrapping_add(Hashed::of(b'e', (key, value)).0);
            }
        }
        Ok(Hashed::of(b'm', sum))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn of(schema: impl fmt::Display) -> Option<String> {
        hashed(&format!(
            r#"{{"versions":[{{"schema":{{"openAPIV3Schema": {schema}}},"served":true}}]}}"#
        ))
    }

    #[test]
    fn only_schemas_are_replaced() {
        let text = r#"say "openAPIV3Schema":{}"#;
        let version =
            |name: &str| json!({"schema": {"openAPIV3Schema": {"title": name}}, "name": name});
        let object = json!({
            "note": text,
            "f:openAPIV3Schema": {},
            "versions": [version("a"), version("b")],
        });
        let mut short: Value = serde_json::from_str(&hashed(&object.to_string()).unwrap()).unwrap();
        for ix in 0..2 {
            let schema = &mut short["versions"][ix]["schema"];
            assert!(schema["openAPIV3Schema"].is_string());
            schema.clone_from(&object["versions"][ix]["schema"]);
        }
        assert_eq!(short, object);
    }

    #[test]
    fn order_of_keys_and_escapes_do_not_count() {
        assert_eq!(
            of(r#"{"a":"<b>","c":[1,-2]}"#).unwrap(),
            of(r#"{ "c":[1,-2], "a":"\u003cb\u003e" }"#).unwrap()
        );
    }

    #[test]
    fn only_empty_properties_do_not_count() {
        let bare = of(r#"{"type":"object"}"#).unwrap();
        assert_eq!(of(r#"{"type":"object","properties":{}}"#).unwrap(), bare);
        for more in [r#""properties":{"a":{}}"#, r#""default":{}"#] {
            assert_ne!(of(format!(r#"{{"type":"object",{more}}}"#)).unwrap(), bare, "{more}");
        }
    }

    #[test]
    fn nulls_floats_and_broken_json_have_no_hash() {
        for schema in [r#"{"default":null}"#, r#"{"maximum":0.5}"#, r#"{"a":"#, &"[".repeat(1000)] {
            assert_eq!(of(schema), None, "{schema}");
        }
    }

    /// Few different values, so that pairs are often nearly equal.
    fn values() -> impl Strategy<Value = Value> {
        let leaves = vec![
            json!(0),
            json!(1),
            json!(-1),
            json!(true),
            json!(false),
            json!(""),
            json!("a"),
            json!("1"),
        ];
        prop::sample::select(leaves).prop_recursive(3, 8, 3, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                prop::collection::vec(("[ab]", inner), 0..3).prop_map(Value::from_iter),
            ]
        })
    }

    proptest! {
        #[test]
        fn hashes_are_equal_exactly_if_the_values_are(
            values in prop::collection::vec(values(), 40)
        ) {
            let hashes: Vec<_> = values.iter().map(|value| (value, of(value).unwrap())).collect();
            for (a, of_a) in &hashes {
                for (b, of_b) in &hashes {
                    prop_assert_eq!(a == b, of_a == of_b, "{} {}", a, b);
                }
            }
        }
    }
}
