//! The values that the command has decrypted, and output without them.

use std::collections::BTreeSet;

use serde_json::Value;
use switchyard_executor::embedded::Masker;

use super::json;

/// Minimum length, in bytes, of the values that are masked in all output. A shorter one, such as
/// `name` or `1`, is also part of the command's own sentences and of its JSON.
const EVERYWHERE: usize = 8;

#[derive(Default)]
pub(super) struct Hidden {
    values: BTreeSet<String>,
    /// Input that was not encrypted. A value in it, such as a user name that is also the name of a
    /// deployment, is no secret, and programs rely on finding such names in the output.
    public: String,
    /// Built when they are first needed after a change.
    for_quotations: Option<Masker>,
    for_output: Option<Masker>,
}

impl Hidden {
    pub(super) fn add(&mut self, values: &[String]) {
        for value in values {
            if self.values.insert(value.clone()) {
                self.for_quotations = None;
                self.for_output = None;
            }
        }
    }

    pub(super) fn add_public(&mut self, text: &str) {
        self.public.extend([text, "\n"]);
        self.for_output = None;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    pub(super) fn mask_quotation(&mut self, text: &str) -> String {
        if self.is_empty() {
            return text.to_owned();
        }
        self.for_quotations
            .get_or_insert_with(|| Masker::of_encrypted(&self.values))
            .without_encrypted(text)
    }

    /// A line of JSON stays valid, and keeps its keys.
    pub(super) fn mask_output(&mut self, text: &str) -> String {
        if self.is_empty() {
            return text.to_owned();
        }

        let masker = self.for_output.get_or_insert_with(|| {
            let secret = self
                .values
                .iter()
                .filter(|value| value.len() >= EVERYWHERE && !self.public.contains(*value));
            Masker::of_encrypted(secret)
        });
        let masked = masker.without_encrypted(text);
        if masked == text {
            return masked;
        }

        match serde_json::from_str(text) {
            Ok(mut line) => {
                mask_within(&mut line, masker);
                json::value(&line) + &text[text.trim_end().len()..]
            }
            Err(_) => masked,
        }
    }
}

fn mask_within(value: &mut Value, masker: &Masker) {
    match value {
        Value::String(text) => *text = masker.without_encrypted(text),
        Value::Number(number) => {
            let masked = masker.without_encrypted(&number.to_string());
            if masked != number.to_string() {
                *value = masked.into();
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| mask_within(item, masker)),
        Value::Object(fields) => {
            for (key, mut field) in std::mem::take(fields) {
                mask_within(&mut field, masker);
                // The keys of the output's own format are plain words.
                let is_word = key.chars().all(|c| c.is_ascii_alphabetic());
                fields.insert(if is_word { key } else { masker.without_encrypted(&key) }, field);
            }
        }
        Value::Null | Value::Bool(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};
    use serde_json::json;

    use super::*;

    fn hiding(values: &[&str]) -> Hidden {
        let mut hidden = Hidden::default();
        hidden.add(&values.iter().map(|value| value.to_string()).collect::<Vec<_>>());
        hidden
    }

    #[test]
    fn json_keeps_its_keys_its_short_values_and_the_names_that_are_public() {
        let mut hidden = hiding(&["namespace", "1", "12345678", "postgres", "correct-horse"]);
        hidden.add_public("deployments: [{name: postgres}]");
        let line =
            json!({"namespace": "postgres", "sequence": "1", "a": [12_345_678, "correct-horse"]});

        let masked = hidden.mask_output(&format!("{line}\n"));

        let wanted =
            json!({"namespace": "postgres", "sequence": "1", "a": ["[redacted]", "[redacted]"]});
        assert_eq!(masked, format!("{wanted}\n"));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn no_notation_of_the_output_keeps_a_value(
            start in "[A-Z]{4}[0-9]{4}",
            rest in r#"[a-z"'<>&\\/é:{} ]{0,12}[a-z]"#,
        ) {
            let secret = format!("{start}{rest}");
            let in_html = secret.replace('&', "&#38;").replace('<', "&#60;").replace('"', "&#34;");
            let in_json = json!({"message": format!("at {secret}!"), secret.clone(): 1});
            let mut hidden = hiding(&[&secret]);

            for text in [format!("a {secret}, b"), in_html, format!("{secret:?}")] {
                prop_assert!(!hidden.mask_output(&text).contains(&start), "{}", text);
            }
            let masked = hidden.mask_output(&in_json.to_string());
            prop_assert!(!masked.contains(&start));
            prop_assert!(serde_json::from_str::<Value>(&masked).is_ok());
        }
    }
}
