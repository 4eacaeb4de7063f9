//! The two values of a field as they are shown: masked, cut to a maximum length, and by lines if
//! they are long. Pure.

use serde_json::Value;
use switchyard_service::status::capped;

use super::lines::Lines;
use crate::{
    mask::{MASK, Secrets, mask_in_each_line},
    policy::proof::APPLIED,
};

/// Maximum length of a value, in bytes.
pub(super) const MAX_VALUE: usize = 1024;
/// Maximum length of a value within a sentence, in bytes.
const MAX_IN_SENTENCE: usize = 120;

/// A value for output.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct DisplayValue {
    pub(crate) text: String,
    /// Whether `text` is only the beginning of the value.
    pub(crate) is_cut: bool,
}

impl DisplayValue {
    pub(super) fn of(masked: Option<&Value>) -> Self {
        let json = masked.map(Value::to_string).unwrap_or_default();
        Self { is_cut: json.len() > MAX_VALUE, text: capped(&json, MAX_VALUE) }
    }

    /// Returns the value for use in a sentence: its beginning if it is long, `absent` if there is
    /// none.
    pub(crate) fn in_sentence(&self) -> String {
        match self.text.as_str() {
            "" => "absent".to_owned(),
            text => capped(text, MAX_IN_SENTENCE),
        }
    }
}

/// Masks the values below one field.
#[derive(Clone, Copy)]
pub(super) struct Masking<'a> {
    pub(super) secrets: &'a Secrets,
    /// The nearest key.
    pub(super) key: &'a str,
    /// Whether users choose the keys, as in the data of a Secret, so that `name` means nothing.
    pub(super) is_data: bool,
}

impl Masking<'_> {
    /// Returns both values, and their lines if these say more.
    pub(super) fn show(
        self,
        before: Option<&Value>,
        after: Option<&Value>,
    ) -> ([DisplayValue; 2], Option<Lines>) {
        fn text(value: Option<&Value>) -> Option<&str> {
            value.map_or(Some(""), Value::as_str)
        }
        let (Some(old), Some(new)) = (text(before), text(after)) else {
            let [mut old, new] = [before, after].map(|value| value.map(|value| self.value(value)));
            if new.as_ref().is_some_and(|new| new == MASK) {
                old = old.map(|_| MASK.into());
            }
            let shown = [&old, &new].map(|value| DisplayValue::of(value.as_ref()));
            let is_cut = shown.iter().any(|side| side.is_cut);
            return (shown, is_cut.then(|| Lines::new(&yaml(old), &yaml(new), str::to_owned)));
        };
        let lines = Lines::new(old, new, |text| self.text(text));
        let [old, new] = lines.texts().map(collapsed);
        let has_lines = [&old, &new].iter().any(|text| text.contains('\n'));
        let shown = [(before, old), (after, new)]
            .map(|(value, text)| DisplayValue::of(value.map(|_| text.into()).as_ref()));
        let says_more = has_lines || shown.iter().any(|side| side.is_cut);
        (shown, says_more.then_some(lines))
    }

    pub(super) fn value(self, value: &Value) -> Value {
        match value {
            Value::Object(map) => {
                let entry = |(key, value): (&String, &Value)| {
                    // Fields are named alike in all objects, and may happen to be a weak password.
                    let is_field = key.bytes().all(|byte| byte.is_ascii_alphabetic());
                    (
                        if is_field { key.clone() } else { self.secrets.mask(key) },
                        Masking { key, ..self }.value(value),
                    )
                };
                // A weak password could be guessed from the digest of its manifest.
                map.iter().filter(|(key, _)| *key != APPLIED).map(entry).collect()
            }
            Value::Array(items) => items.iter().map(|item| self.value(item)).collect(),
            Value::String(text) => collapsed(self.text(text)).into(),
            Value::Number(number) if self.secrets.mask(&number.to_string()).contains(MASK) => {
                MASK.into()
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        }
    }

    /// Masks a text and keeps its line breaks. An image and the name of an object stay unless they
    /// were encrypted: everybody who may list pods sees them.
    pub(super) fn text(self, text: &str) -> String {
        let names_one = matches!(self.key, "name" | "namespace" | "image")
            || self.key.ends_with("Name") && self.key != "userName";
        let is_name = text.len() <= 512
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./:@".contains(&byte));
        match text.len() {
            _ if names_one && is_name && !self.is_data && !text.contains("://") => {
                self.secrets.mask_encrypted(text)
            }
            // Values this short are masked only in quotes.
            1..4 if self.secrets.mask(&Value::from(text).to_string()).contains(MASK) => {
                mask_in_each_line(text)
            }
            _ => self.secrets.mask_by_line(text),
        }
    }
}

/// Returns the keys below a field of a Secret, with the mask in place of each value.
pub(super) fn without_values(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            map.iter().map(|(key, value)| (key.clone(), without_values(value))).collect()
        }
        Value::Array(items) => items.iter().map(without_values).collect(),
        Value::Null => Value::Null,
        Value::String(_) | Value::Number(_) | Value::Bool(_) => MASK.into(),
    }
}

/// Returns one mask for a text of which every line is masked.
fn collapsed(text: String) -> String {
    let is_masked = text.contains(MASK) && text.lines().all(|line| line.is_empty() || line == MASK);
    if is_masked { MASK.into() } else { text }
}

pub(super) fn yaml(value: Option<Value>) -> String {
    value
        .map(|value| serde_saphyr::to_string(&value).unwrap_or_else(|_| format!("{value:#}\n")))
        .unwrap_or_default()
}
