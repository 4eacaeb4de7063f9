//! Decrypts the files that SOPS has encrypted, with the user's `sops`.

mod format;
mod in_output;

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use serde_json::Value;
use switchyard_service::ciphertext::CIPHERTEXT;
use tokio::process::Command;

use self::format::SopsFormat;
use super::{
    error::ReadError,
    listener::{Listener, Notice},
    program::{self, Pipes, ProgramFailure},
};

/// The exit code of `sops` if none of its keys opens a file.
const NO_KEY: i32 = 128;

/// What is done about a file that cannot be decrypted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WithoutKey {
    Fail,
    /// For a command that only checks the input.
    UsePlaceholders,
    /// `sops` is not even asked, since it may ask a person or a key service.
    NeverDecrypt,
}

/// Why `sops` has not decrypted a file.
enum SopsFailure {
    /// The program or the key is missing.
    NoKey(ReadError),
    /// The file is damaged, as when somebody has edited it without `sops`.
    Other(ReadError),
}

/// Decrypts files one after the other, since `sops` may ask for a passphrase, and collects their
/// secret values.
pub(crate) struct Sops<'a> {
    without_key: WithoutKey,
    listener: &'a dyn Listener,
    /// Each file is decrypted once.
    by_content: HashMap<Bytes, DecryptedFile>,
    /// Those of the files since the last call of [`Sops::take_secret_values`].
    secret_values: BTreeSet<String>,
}

/// An encrypted file in plain text.
#[derive(Clone)]
struct DecryptedFile {
    content: Bytes,
    /// Each encrypted value as it stands in the file, and what it stands for.
    values: Vec<(String, Value)>,
    /// The texts to mask.
    secret_values: Vec<String>,
    has_placeholders: bool,
}

impl<'a> Sops<'a> {
    pub(crate) fn new(without_key: WithoutKey, listener: &'a dyn Listener) -> Self {
        Self { without_key, listener, by_content: HashMap::new(), secret_values: BTreeSet::new() }
    }

    /// Returns the content of a file, decrypted if it is encrypted.
    pub(crate) async fn plain(&mut self, name: &str, content: Bytes) -> Result<Bytes, ReadError> {
        Ok(self.decrypt(name, &content).await?.map_or(content, |decrypted| decrypted.content))
    }

    pub(crate) fn take_secret_values(&mut self) -> Vec<String> {
        std::mem::take(&mut self.secret_values).into_iter().collect()
    }

    /// Reports whether [`Self::plain`] has returned placeholders for a file.
    pub(crate) fn has_used_placeholders(&self, content: &Bytes) -> bool {
        self.by_content.get(content).is_some_and(|decrypted| decrypted.has_placeholders)
    }

    async fn decrypt_anew(
        &self,
        name: &str,
        format: SopsFormat,
        content: &Bytes,
    ) -> Result<DecryptedFile, ReadError> {
        if self.without_key == WithoutKey::NeverDecrypt {
            return Ok(format.without_key(content));
        }

        match run(name, format, content.clone()).await {
            Ok(plain) => format
                .decrypted(content, plain)
                .ok_or_else(|| ReadError::Unmaskable { file: name.to_owned() }),
            Err(SopsFailure::NoKey(error)) if self.without_key == WithoutKey::UsePlaceholders => {
                self.listener.notice(Notice::Placeholders(&error));
                Ok(format.without_key(content))
            }
            Err(SopsFailure::NoKey(error) | SopsFailure::Other(error)) => Err(error),
        }
    }

    /// Returns `None` if the file is not encrypted.
    async fn decrypt(
        &mut self,
        name: &str,
        content: &Bytes,
    ) -> Result<Option<DecryptedFile>, ReadError> {
        let Some(format) = SopsFormat::of(name, content) else { return Ok(None) };
        if !self.by_content.contains_key(content) {
            let decrypted = self.decrypt_anew(name, format, content).await?;
            self.listener.hide(&decrypted.secret_values);
            self.by_content.insert(content.clone(), decrypted);
        }
        let decrypted = self.by_content[content].clone();
        self.secret_values.extend(decrypted.secret_values.iter().cloned());
        Ok(Some(decrypted))
    }
}

pub(crate) fn is_ciphertext(text: &str) -> bool {
    text.starts_with(CIPHERTEXT)
}

/// SOPS stores a comment in a list as an item.
fn is_comment(item: &Value) -> bool {
    item.as_str().is_some_and(|text| is_ciphertext(text) && text.ends_with("type:comment]"))
}

/// Replaces each string for which `replacement` returns a value, and removes encrypted comments.
fn replace_strings(value: &mut Value, replacement: &mut impl FnMut(&str) -> Option<Value>) {
    match value {
        Value::String(text) => {
            if let Some(new) = replacement(text) {
                *value = new;
            }
        }
        Value::Object(fields) => {
            fields.values_mut().for_each(|field| replace_strings(field, replacement))
        }
        Value::Array(items) => {
            items.retain(|item| !is_comment(item));
            for item in items.iter_mut() {
                replace_strings(item, replacement);
            }
        }
        _ => {}
    }
}

async fn run(name: &str, format: SopsFormat, content: Bytes) -> Result<Bytes, SopsFailure> {
    let mut pipes = Pipes::default();
    let path = pipes.file(content, name).map_err(ReadError::System).map_err(SopsFailure::Other)?;
    let mut sops = Command::new("sops");
    sops.args(["--decrypt", "--input-type", format.name(), "--output-type", format.name(), &path]);

    let (output, code) = program::output_and_code(&mut sops, pipes).await;
    output.map(Bytes::from).map_err(|failure| match failure {
        ProgramFailure::Missing => SopsFailure::NoKey(ReadError::NoSops { file: name.to_owned() }),
        ProgramFailure::Said(said) => {
            let error = ReadError::Program { what: format!("sops cannot decrypt {name}"), said };
            if code == Some(NO_KEY) { SopsFailure::NoKey(error) } else { SopsFailure::Other(error) }
        }
    })
}
