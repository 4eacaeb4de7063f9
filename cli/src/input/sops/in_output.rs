//! Replaces ciphertext in the objects that kustomize has built.

use std::{collections::HashMap, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde_json::Value;
use switchyard_service::ciphertext::{self, ALLOW_CIPHERTEXT, has_ciphertext};

use super::{Sops, replace_strings};
use crate::{input::error::ReadError, yaml};

/// Reports whether an object is meant to reach its cluster encrypted.
pub(crate) fn carries_ciphertext(object: &Value) -> bool {
    let kind = object["kind"].as_str().unwrap_or_default();
    let annotation = object["metadata"]["annotations"][ALLOW_CIPHERTEXT].as_str();
    ciphertext::is_intended(kind, !object["sops"].is_null(), annotation)
}

/// What stands for ciphertext in the output of kustomize.
#[derive(Default)]
struct Plain {
    /// By the content of the encrypted file, which a generator has taken as a whole.
    files: HashMap<Bytes, Bytes>,
    values: HashMap<String, Value>,
}

impl Sops<'_> {
    /// Returns what kustomize has built with the plain text of `files` in place of their
    /// ciphertext. kustomize reads only from a disk, so it has had to work with that.
    pub(crate) async fn in_built(
        &mut self,
        built: &str,
        files: &[(&Path, Bytes)],
    ) -> Result<String, ReadError> {
        let mut plain = Plain::default();
        for (path, content) in files {
            if let Some(decrypted) = self.decrypt(&path.display().to_string(), content).await? {
                plain.files.insert(content.clone(), decrypted.content);
                plain.values.extend(decrypted.values);
            }
        }
        let replace = |part: &str| {
            let object = if has_ciphertext(part.as_bytes()) { yaml::read(part) } else { None };
            match object {
                Some(object) if !carries_ciphertext(&object) => {
                    format!("---\n{}\n", plain.object(object))
                }
                _ => part.to_owned(),
            }
        };
        Ok(yaml::parts(built).map(replace).collect())
    }
}

impl Plain {
    fn object(&self, mut object: Value) -> Value {
        let Some(fields) = object.as_object_mut() else { return object };
        fields.shift_remove("sops");
        let is_secret = fields.get("kind").is_some_and(|kind| kind == "Secret");
        for (field, is_encoded) in [("data", is_secret), ("binaryData", true)] {
            let Some(Value::Object(data)) = fields.get_mut(field) else { continue };
            // A generator takes the metadata of a dotenv file for keys.
            if data.contains_key("sops_mac") {
                data.retain(|key, _| !key.starts_with("sops_"));
            }
            for value in data.values_mut() {
                if let Some(plain) =
                    value.as_str().and_then(|text| self.generated(text, is_encoded))
                {
                    *value = plain.into();
                }
            }
        }
        replace_strings(&mut object, &mut |text| self.values.get(text).cloned());
        object
    }

    /// Returns the plain text of a value that a generator has made of an encrypted file, or of one
    /// of its lines.
    fn generated(&self, text: &str, is_encoded: bool) -> Option<String> {
        let given =
            if is_encoded { STANDARD.decode(text.replace('\n', "")).ok()? } else { text.into() };
        let of_line = || Some(self.values.get(str::from_utf8(&given).ok()?)?.as_str()?.as_bytes());
        let plain = self.files.get(&given[..]).map(|file| &file[..]).or_else(of_line)?;
        if is_encoded {
            Some(STANDARD.encode(plain))
        } else {
            String::from_utf8(plain.to_vec()).ok()
        }
    }
}
