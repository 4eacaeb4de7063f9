//! Recognizes a file that SOPS has encrypted, and finds out which of its values were. Pure.

use std::collections::HashSet;

use bytes::Bytes;
use memchr::memmem;
use serde_json::{Value, json};
use switchyard_executor::embedded::number_spellings;
use switchyard_service::ciphertext::CIPHERTEXT;

use super::{
    DecryptedFile, in_output::carries_ciphertext, is_ciphertext, is_comment, replace_strings,
};
use crate::yaml;

/// The fields that name an object. They are shown wherever the object is, so masking them elsewhere
/// would hide nothing.
const IDENTITY: [&str; 4] = ["/apiVersion", "/kind", "/metadata/name", "/metadata/namespace"];

/// The formats of SOPS.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SopsFormat {
    Yaml,
    Json,
    Dotenv,
    Ini,
    /// Any other file, which is one value.
    Binary,
}

impl SopsFormat {
    /// Returns `None` if the file is not encrypted, or is an object that a controller decrypts.
    pub(super) fn of(name: &str, content: &[u8]) -> Option<Self> {
        memmem::find(content, CIPHERTEXT.as_bytes())?;
        let text = str::from_utf8(content).ok()?;
        if text.lines().any(|line| line.starts_with("sops_mac=ENC[")) {
            return Some(Self::Dotenv);
        }
        if text.lines().any(|line| line.trim_end() == "[sops]") {
            return Some(Self::Ini);
        }
        let is_encrypted =
            |document: &Value| document["sops"]["mac"].is_string() && !carries_ciphertext(document);
        let document = yaml::documents(content).into_iter().find(is_encrypted)?;
        if !text.trim_start().starts_with('{') {
            return Some(Self::Yaml);
        }
        let is_one_value = document["data"].is_string()
            && document.as_object().is_some_and(|fields| fields.len() == 2);
        Some(if is_one_value && !name.ends_with(".json") { Self::Binary } else { Self::Json })
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Yaml => "yaml",
            Self::Json => "json",
            Self::Dotenv => "dotenv",
            Self::Ini => "ini",
            Self::Binary => "binary",
        }
    }

    /// Returns `None` unless each encrypted value is found in the plain text. A value that is not
    /// known could not be masked.
    pub(super) fn decrypted(self, encrypted: &[u8], plain: Bytes) -> Option<DecryptedFile> {
        let is_aligned =
            self != Self::Ini || self.settings(encrypted).len() == self.settings(&plain).len();
        let decrypted = self.compare(encrypted, plain);
        let paired: HashSet<_> = decrypted.values.iter().map(|(text, _)| text.as_str()).collect();
        let text = String::from_utf8_lossy(encrypted);
        let is_complete = self.ciphertexts(&text).iter().all(|found| paired.contains(found));
        if is_aligned && is_complete { Some(decrypted) } else { None }
    }

    pub(super) fn without_key(self, encrypted: &[u8]) -> DecryptedFile {
        let placeholders = self.compare(encrypted, self.with_placeholders(encrypted));
        DecryptedFile { secret_values: Vec::new(), has_placeholders: true, ..placeholders }
    }

    /// Returns the encrypted values of a file, without its comments and its checksums.
    fn ciphertexts(self, text: &str) -> Vec<&str> {
        let (parts, documents): (Vec<_>, _) = match self {
            Self::Dotenv | Self::Ini => (own_lines(text).collect(), Vec::new()),
            Self::Yaml | Self::Json | Self::Binary => {
                (vec![text], yaml::documents(text.as_bytes()))
            }
        };

        let mut found = Vec::new();
        for part in parts {
            let rests = part.match_indices(CIPHERTEXT).map(|(start, _)| &part[start..]);
            found.extend(rests.filter_map(|rest| Some(&rest[..=rest.find(']')?])));
        }
        found.retain(|ciphertext| {
            !ciphertext.ends_with("type:comment]")
                && documents.iter().all(|document| document["sops"]["mac"] != *ciphertext)
        });
        found
    }

    /// Returns the values of a dotenv or INI file, in their order. Spaces around a value are part
    /// of it only in a dotenv file.
    fn settings(self, content: &[u8]) -> Vec<Value> {
        let text = String::from_utf8_lossy(content);
        let lines = own_lines(&text).filter(|line| !line.trim_start().starts_with(['#', ';']));
        let values = lines.filter_map(|line| Some(line.split_once('=')?.1));
        values.map(|value| if self == Self::Ini { value.trim() } else { value }.into()).collect()
    }

    /// Pairs the values of a file with those of its plain text.
    fn compare(self, encrypted: &[u8], plain: Bytes) -> DecryptedFile {
        let [before, after] = match self {
            Self::Yaml | Self::Json => [encrypted, &plain].map(yaml::documents),
            Self::Dotenv | Self::Ini => [encrypted, &plain].map(|file| self.settings(file)),
            Self::Binary => {
                [yaml::documents(encrypted), vec![json!({"data": String::from_utf8_lossy(&plain)})]]
            }
        };
        let mut values = Vec::new();
        let mut secret_values = Vec::new();
        for (before, after) in before.iter().zip(&after) {
            let first = values.len();
            pair(before, after, &mut values);
            let is_identity = |ciphertext: &str| {
                let mut fields = IDENTITY.iter().filter_map(|field| before.pointer(field));
                after["kind"].is_string() && fields.any(|field| field == ciphertext)
            };
            let secret = values[first..].iter().filter(|(ciphertext, _)| !is_identity(ciphertext));
            secret_values.extend(secret.flat_map(|(_, value)| match value {
                Value::String(text) => vec![text.clone()],
                Value::Number(number) => number_spellings(number),
                _ => Vec::new(),
            }));
        }
        DecryptedFile { content: plain, values, secret_values, has_placeholders: false }
    }

    /// Returns a file of the same shape, in which each encrypted value is replaced by a harmless
    /// one of its type.
    fn with_placeholders(self, encrypted: &[u8]) -> Bytes {
        let mut count = 0;
        let text = match self {
            Self::Yaml | Self::Json => {
                let mut text = String::new();
                for mut document in yaml::documents(encrypted) {
                    let has_secret_kind = document["kind"].as_str().is_some_and(is_ciphertext);
                    document.as_object_mut().and_then(|fields| fields.shift_remove("sops"));
                    replace_strings(&mut document, &mut |text| typed_placeholder(text, &mut count));
                    if has_secret_kind {
                        document["apiVersion"] = "encrypted.invalid/v1".into();
                        document["kind"] = "Encrypted".into();
                    }
                    text.push_str(&format!("---\n{}", yaml::write(&document)));
                }
                text
            }
            Self::Dotenv | Self::Ini => {
                let replace = |line: &str| match line.split_once(CIPHERTEXT) {
                    Some((start, _)) => format!("{start}{}\n", placeholder(&mut count)),
                    None => format!("{line}\n"),
                };
                own_lines(&String::from_utf8_lossy(encrypted)).map(replace).collect()
            }
            Self::Binary => placeholder(&mut count),
        };
        text.into()
    }
}

fn pair(encrypted: &Value, plain: &Value, pairs: &mut Vec<(String, Value)>) {
    match (encrypted, plain) {
        (Value::String(text), _) if is_ciphertext(text) => {
            pairs.push((text.clone(), plain.clone()))
        }
        (Value::Object(encrypted), Value::Object(plain)) => {
            for (key, plain) in plain {
                pair(encrypted.get(key).unwrap_or(&Value::Null), plain, pairs);
            }
        }
        (Value::Array(encrypted), Value::Array(plain)) => {
            for (encrypted, plain) in encrypted.iter().filter(|item| !is_comment(item)).zip(plain) {
                pair(encrypted, plain, pairs);
            }
        }
        _ => {}
    }
}

/// Returns the lines of a dotenv or INI file without those that SOPS has added.
fn own_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .take_while(|line| line.trim_end() != "[sops]")
        .filter(|line| !line.starts_with("sops_"))
}

/// Returns a placeholder with the type of an encrypted value; `None` if the text is not encrypted.
fn typed_placeholder(text: &str, count: &mut u32) -> Option<Value> {
    if !is_ciphertext(text) {
        return None;
    }

    Some(match text.rsplit_once(",type:").map(|(_, kind)| kind) {
        Some("int]" | "float]") => 1.into(),
        Some("bool]") => true.into(),
        _ => placeholder(count).into(),
    })
}

/// Returns a text that is valid as base64 and as a name, and differs from the earlier ones.
fn placeholder(count: &mut u32) -> String {
    *count += 1;
    format!("encrypted{count:07}")
}
