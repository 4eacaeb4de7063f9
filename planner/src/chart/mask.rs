//! Keeps masks out of the values of a chart, and values out of helm's messages. Pure.

use std::cmp::Reverse;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use itertools::Itertools as _;
use memchr::memmem;
use serde_json::Value;
use switchyard_proto::{
    mask::{self, MASK},
    v1::LookupResult,
};

use super::{error::InputError, yaml};

/// A value that is shorter than this is not masked, since it also occurs in harmless words.
const SHORTEST_MASKED: usize = 6;

/// Takes the values of a chart as JSON. A template may hash or encode the mask, so that planning
/// does not see it in any object.
///
/// # Errors
///
/// Fails if the mask stands for a value.
pub fn refuse_masked_values(json: &str) -> Result<(), InputError> {
    let mut texts = Vec::new();
    if json.contains(MASK) {
        collect_texts(serde_json::from_str(json).unwrap_or_default(), &mut texts);
    }

    let has_mask = texts.iter().any(|text| mask::stands_for_a_value(text));
    if has_mask { Err(InputError::MaskedValues) } else { Ok(()) }
}

/// Returns a message of helm without the strings in `values`, which are YAML, and without the data
/// of the Secrets in `lookups`. A string that occurs in the `public` texts stays.
pub(crate) fn without_values<'a>(
    said: &str,
    values: impl Iterator<Item = &'a [u8]>,
    lookups: &[LookupResult],
    public: &[&[u8]],
) -> String {
    let mut texts = Vec::new();
    for content in values {
        match yaml::parts(content).map(yaml::value).collect() {
            Some(documents) => collect_texts(Value::Array(documents), &mut texts),
            // helm may quote any word of values that it cannot read.
            None => {
                let text = String::from_utf8_lossy(content);
                let words =
                    text.split(|letter: char| letter.is_whitespace() || "\"'".contains(letter));
                texts.extend(words.filter(|word| !word.ends_with(':')).map(String::from));
            }
        }
    }
    texts.extend(lookups.iter().flat_map(secret_data));

    let lines = texts.iter().flat_map(|text| text.lines()).map(str::trim);
    let spellings = lines.filter(|line| line.len() >= SHORTEST_MASKED).flat_map(spellings);
    let secrets = spellings.filter(|text| said.contains(text.as_str())).unique();
    let secrets = secrets
        .filter(|text| public.iter().all(|public| memmem::find(public, text.as_bytes()).is_none()));

    let longest_first = secrets.sorted_by_key(|text| Reverse(text.len()));
    longest_first.fold(said.to_owned(), |said, secret| said.replace(&secret, MASK))
}

/// Returns a text as it is, as `quote` prints it, and as `b64enc` does.
fn spellings(text: &str) -> [String; 3] {
    let quoted = Value::from(text).to_string();
    [text.to_owned(), quoted[1..quoted.len() - 1].to_owned(), STANDARD.encode(text)]
}

/// Returns the values of a Secret or a list of Secrets, with and without base64.
fn secret_data(LookupResult { lookup, json, .. }: &LookupResult) -> Vec<String> {
    let is_secret = lookup.as_ref().is_some_and(|lookup| lookup.kind == "Secret");
    let Some(found) = is_secret.then(|| serde_json::from_slice::<Value>(json).ok()).flatten()
    else {
        return Vec::new();
    };

    let secrets = found["items"].as_array().into_iter().flatten().chain([&found]);
    let data =
        secrets.filter_map(|secret| secret["data"].as_object()).flat_map(|data| data.values());
    let encoded = data.filter_map(Value::as_str);
    let both = encoded.flat_map(|text| {
        let decoded = STANDARD.decode(text).unwrap_or_default();
        [text.to_owned(), String::from_utf8_lossy(&decoded).into_owned()]
    });
    both.collect()
}

fn collect_texts(value: Value, texts: &mut Vec<String>) {
    match value {
        Value::String(text) => texts.push(text),
        Value::Number(number) => texts.push(number.to_string()),
        Value::Array(items) => items.into_iter().for_each(|item| collect_texts(item, texts)),
        Value::Object(fields) => {
            fields.into_iter().for_each(|(_, field)| collect_texts(field, texts))
        }
        Value::Null | Value::Bool(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use switchyard_proto::v1::ChartLookup;

    use super::*;

    #[test]
    fn values_are_refused_only_if_the_mask_stands_for_one() {
        let masked = json!({"users": [{"password": MASK}]});
        let mentioned = json!({"filter": "gsub(line, pattern, \"[redacted]\")"});

        assert!(refuse_masked_values(&masked.to_string()).is_err());
        assert!(refuse_masked_values(&mentioned.to_string()).is_ok());
    }

    #[test]
    fn message_has_no_value_and_no_data_of_a_secret() {
        let values: [&[u8]; 2] =
            [br#"{password: 'can"ary-1', type: ClusterIP}"#, b"a: [canary-2 b"];
        let lookup = Some(ChartLookup { kind: "Secret".into(), ..Default::default() });
        let json = json!({"data": {"key": STANDARD.encode("canary-3")}}).to_string().into();
        let lookups = [LookupResult { lookup, json, error: String::new() }];
        let said = r#"ClusterIP: can"ary-1, "can\"ary-1", [canary-2, canary-3, Y2FuYXJ5LTM="#;

        let masked = without_values(said, values.into_iter(), &lookups, &[b"type: ClusterIP"]);

        assert_eq!(masked.replace(MASK, "*"), r#"ClusterIP: *, "*", *, *, *"#);
    }
}
