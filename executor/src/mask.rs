//! Masks secret values in texts from outside, before they reach a
//! caller, the log or a span (D25, cases 138, 140 and 231 to 237).
//!
//! API servers, adapters, helm, and whatever answers in their place quote their input. Their texts arrive as
//! [`Unmasked`], which cannot be printed. [`Secrets::render`] makes them printable: it first masks the secret values,
//! in whatever notation they appear, and then cuts the text to a reasonable length.
//!
//! [`Secrets`] are collected only when there is a text to mask.

mod dictionary;
pub(crate) mod sources;
mod values;
mod views;

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;

use self::{dictionary::Dictionary, values::Values};

const MASK: &str = "[redacted]";
/// Maximum length of a text from outside, in bytes.
const MAX_TEXT: usize = 4096;
/// Number of bytes that are read beyond the part that is shown. A value that is cut off within them leaves no trace in
/// the part that is shown.
const MARGIN: usize = 1024;
/// Minimum length, in bytes, of values that are masked because another component's Secret holds them. Shorter words
/// such as `admin` occur in many Secrets and in many harmless sentences.
const FOREIGN: usize = 8;
/// Replacement for a quoted diff.
const NO_DIFF: &str = "[diff left out, as it shows values of the object in the cluster]";

/// A text from outside, which may contain secrets. It can be searched and rendered, but not printed.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub(crate) struct Unmasked(String);

impl From<String> for Unmasked {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for Unmasked {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for Unmasked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Unmasked({} bytes)", self.0.len())
    }
}

impl Unmasked {
    /// Reports whether the text contains `words`, to find out what it is about.
    pub(crate) fn contains(&self, words: &str) -> bool {
        self.0.contains(words)
    }

    /// Returns what `find` makes of the text, which is still to be masked.
    pub(crate) fn find(&self, find: fn(&str) -> Option<String>) -> Option<Self> {
        find(&self.0).map(Self)
    }

    /// Appends words of our own.
    pub(crate) fn followed_by(self, words: &str) -> Self {
        Self(self.0 + words)
    }

    /// Reports whether the text is `word`, which comes from a closed list.
    pub(crate) fn is(&self, word: &str) -> bool {
        self.0 == word
    }
}

/// Secret values, which are masked in texts.
#[derive(Clone, Default)]
pub(crate) struct Secrets {
    own: Dictionary,
    foreign: Option<Arc<Secrets>>,
}

/// Secret values of a whole run: those of the Secrets in its design, which any component may repeat (case 140). They
/// are read on first use, since only refusals and warnings need them.
#[derive(Default)]
pub(crate) struct OfDesign {
    manifests: Vec<Bytes>,
    secrets: OnceLock<Arc<Secrets>>,
}

impl OfDesign {
    /// Takes the manifests of the design's Secrets.
    pub(crate) fn new(manifests: Vec<Bytes>) -> Self {
        Self { manifests, secrets: OnceLock::new() }
    }

    /// Returns the secret values.
    pub(crate) fn secrets(&self) -> &Arc<Secrets> {
        self.secrets.get_or_init(|| {
            let mut values = Values::default();
            for object in self.manifests.iter().filter_map(|manifest| serde_json::from_slice(manifest).ok()) {
                values.object(&object);
            }
            let mut values = values.into_inner();
            values.retain(|value| value.len() >= FOREIGN);
            Arc::new(Secrets { own: Dictionary::new(values), foreign: None })
        })
    }
}

/// Secret values in texts about a cluster: the credentials for it, and the Secrets of the design.
pub(crate) struct OfCluster {
    pub(crate) credentials: Secrets,
    pub(crate) design: Arc<OfDesign>,
}

impl OfCluster {
    /// Returns the secret values for any text about the cluster.
    pub(crate) fn secrets(&self) -> Secrets {
        Secrets { foreign: Some(self.design.secrets().clone()), ..self.credentials.clone() }
    }

    /// Returns the secret values for a text about an object in JSON, including those of the object.
    pub(crate) fn around(&self, manifest: &[u8]) -> Secrets {
        Secrets::around(manifest, &self.design).and(self.credentials.clone())
    }
}

impl Secrets {
    /// Returns the secret values for a text about `manifest`: its own, and those of the design's Secrets.
    pub(crate) fn around(manifest: &[u8], design: &OfDesign) -> Self {
        let own = serde_json::from_slice(manifest).map(|object| Self::of_value(&object)).unwrap_or_default();
        Self { foreign: Some(design.secrets().clone()), ..own }
    }

    /// Returns the secret values for a text about how `found`, an object in a cluster, differs from `manifest`.
    pub(crate) fn between(manifest: &[u8], found: &Value, design: &OfDesign) -> Self {
        Self::around(manifest, design).and(Self::of_value(found))
    }

    /// Collects the secret values of an object.
    pub(crate) fn of_value(object: &Value) -> Self {
        Self::gathered(|values| values.object(object))
    }

    /// Collects the credentials in a kubeconfig in JSON.
    pub(crate) fn of_kubeconfig(kubeconfig: &str) -> Self {
        let kubeconfig = serde_json::from_str(kubeconfig).unwrap_or_default();
        Self::gathered(|values| values.kubeconfig(&kubeconfig))
    }

    /// Collects the given values.
    pub(crate) fn of_values<'a>(each: impl IntoIterator<Item = &'a str>) -> Self {
        Self::gathered(|values| each.into_iter().for_each(|value| values.value(value)))
    }

    /// Collects all texts and numbers in the given values, at any depth.
    pub(crate) fn of_everything<'a>(each: impl IntoIterator<Item = &'a Value>) -> Self {
        Self::gathered(|values| each.into_iter().for_each(|value| values.everything(value)))
    }

    /// Collects the credentials in a URL.
    pub(crate) fn of_url(url: &str) -> Self {
        Self::gathered(|values| values.url(url))
    }

    /// Collects the secret values of a component in the design's own format, in JSON.
    pub(crate) fn of_declaration(declaration: &str) -> Self {
        let Ok(mut declaration) = serde_json::from_str::<Value>(declaration) else { return Self::default() };
        let mut object = declaration["configuration"].take();
        if let Some(object) = object.as_object_mut() {
            object.insert("kind".into(), declaration["component"]["kind"].take());
        }
        Self::of_value(&object)
    }

    /// Combines the values of both.
    pub(crate) fn and(self, other: Self) -> Self {
        let mut values = self.own.into_values();
        values.extend(other.own.into_values());
        Self { own: Dictionary::new(values), foreign: self.foreign.or(other.foreign) }
    }

    fn gathered(gather: impl FnOnce(&mut Values)) -> Self {
        let mut values = Values::default();
        gather(&mut values);
        Self { own: Dictionary::new(values.into_inner()), foreign: None }
    }

    /// Makes a text from outside printable: removes a quoted diff,
    /// masks secret values, and cuts the text to the maximum length.
    pub(crate) fn render(&self, Unmasked(text): &Unmasked) -> String {
        self.mask_within(without_diff(text.trim()).as_ref(), MAX_TEXT)
    }

    /// Masks secret values in `text` and cuts it to at most `most` bytes.
    pub(crate) fn mask_within(&self, text: &str, most: usize) -> String {
        let window = &text[..floor(text, most.saturating_mul(2).saturating_add(2 * MARGIN))];
        let masked = self.mask(window);
        if window.len() == text.len() {
            return switchyard_service::status::capped(&masked, most);
        }
        // The text continues, so a secret value may begin at the end of the window.
        let kept = &masked[..floor(&masked, masked.len().saturating_sub(MARGIN).min(most))];
        format!("{kept}…")
    }

    /// Returns `text` with every secret value masked.
    pub(crate) fn mask(&self, text: &str) -> String {
        let dictionaries = [Some(&self.own), self.foreign.as_ref().map(|foreign| &foreign.own)];
        let dictionaries: Vec<_> = dictionaries.into_iter().flatten().filter(|it| !it.is_empty()).collect();
        if dictionaries.is_empty() {
            return text.to_owned();
        }
        let mut ranges = Vec::new();
        for view in views::views(text) {
            for at in 0..view.bytes.len() {
                let span = |length| {
                    let (start, end) = view.range(at, length);
                    end - start
                };
                let lengths = dictionaries.iter().map(|dictionary| dictionary.length(&view.bytes, at, span));
                let length = lengths.max().unwrap_or_default();
                if length > 0 {
                    ranges.push(view.range(at, length));
                }
            }
        }
        without(text, ranges)
    }
}

/// Returns the last character boundary at or before `at`.
fn floor(text: &str, at: usize) -> usize {
    (0..=at.min(text.len())).rev().find(|&at| text.is_char_boundary(at)).unwrap_or_default()
}

/// Returns `text` with these byte ranges masked. Overlapping ranges share one mask.
fn without(text: &str, mut ranges: Vec<(usize, usize)>) -> String {
    ranges.sort_unstable();
    let mut out = String::with_capacity(text.len());
    let mut at = 0;
    let mut ranges = ranges.into_iter().peekable();
    while let Some((start, mut end)) = ranges.next() {
        while let Some((_, other)) = ranges.next_if(|(start, _)| *start <= end) {
            end = end.max(other);
        }
        out.push_str(&text[at..floor(text, start)]);
        out.push_str(MASK);
        at = (end..text.len()).find(|&at| text.is_char_boundary(at)).unwrap_or(text.len());
    }
    out.push_str(&text[at..]);
    out
}

/// Removes the diff that a refusal quotes (kubernetes/kubernetes#8668). It shows the object as it is in the cluster,
/// whose secret values are unknown here.
fn without_diff(text: &str) -> std::borrow::Cow<'_, str> {
    let unified = text.find("@@ ").or_else(|| text.find("@@\n"));
    // The format of Go's cmp package: lines with a sign and a tab.
    let is_signed = |line: &str| {
        let rest = line.strip_prefix(['+', '-']).map(|rest| rest.trim_start_matches([' ', '\u{a0}']));
        rest.is_some_and(|rest| rest.starts_with('\t'))
    };
    let compared = || text.lines().skip(1).any(is_signed).then(|| text.find('\n')).flatten();
    match unified.or_else(compared) {
        None => text.into(),
        Some(at) => format!("{} {NO_DIFF}", text[..at].trim_end()).into(),
    }
}

#[cfg(test)]
mod tests;
