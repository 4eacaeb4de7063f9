//! Masks secret values in texts from outside, before they reach a caller, the log or a span.
//!
//! API servers, adapters, helm, and whatever responds in their place quote their input. Their texts
//! arrive as [`Unmasked`], which cannot be printed. [`Secrets::render`] makes them printable: it
//! first masks the secret values, in whatever notation they appear, and then cuts the text to a
//! reasonable length.
//!
//! The values of [`Secrets`] are collected only when there is a text to mask.

mod design;
mod dictionary;
mod lazy;
pub(crate) mod sources;
mod values;
mod views;

use std::{ops::Range, sync::Arc};

use itertools::Itertools as _;
use serde::Deserialize;
use serde_json::Value;
pub(crate) use switchyard_proto::mask::MASK;

pub use self::values::{is_secret_variable, number_spellings};
pub(crate) use self::{
    design::OfDesign,
    lazy::off_the_worker,
    values::{is_core_secret, is_private_in_secret},
};
use self::{dictionary::ShortValues, lazy::LazyDictionary, values::SecretValues};

/// Maximum length of a text from outside, in bytes.
const MAX_TEXT: usize = 4096;
/// Number of bytes that are masked beyond the part of a text that is shown. A secret value that is
/// cut off within this margin leaves no trace in the part that is shown.
const MARGIN: usize = 1024;
/// Length, in bytes, from which a text takes milliseconds to mask.
const LONG_TEXT: usize = 16 * 1024;
/// Replacement for a quoted diff.
const NO_DIFF: &str = "[diff left out, as it shows values of the object in the cluster]";

/// A text from outside, which may contain secrets. It can be searched and rendered, but not
/// printed.
#[derive(Clone, Default, PartialEq, Eq, Deserialize, derive_more::From, derive_more::Debug)]
#[serde(transparent)]
#[from(String, &str)]
#[debug("Unmasked({} bytes)", _0.len())]
pub(crate) struct Unmasked(String);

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
    plain: Vec<Arc<LazyDictionary>>,
    /// Values that the user has declared to be secret, by encrypting them. They are masked in names
    /// and images too.
    encrypted: Vec<Arc<LazyDictionary>>,
    /// Whether the texts are about a Secret, of which a diff shows no value at all.
    is_about_a_secret: bool,
}

/// Secret values in texts about a cluster: the credentials for it, and the Secrets of the design.
pub(crate) struct OfCluster {
    pub(crate) credentials: Secrets,
    pub(crate) design: Arc<OfDesign>,
}

impl OfCluster {
    /// Returns the secret values for any text about the cluster.
    pub(crate) fn secrets(&self) -> Secrets {
        self.credentials.clone().and(self.design.secrets())
    }

    /// Returns the secret values for a text about an object in JSON, including those of the object.
    pub(crate) fn around(&self, manifest: &[u8]) -> Secrets {
        Secrets::around(manifest, &self.design).and(self.credentials.clone())
    }
}

impl Secrets {
    /// Returns the secret values for a text about `manifest`: its own, and those of the design's
    /// Secrets.
    pub(crate) fn around(manifest: &[u8], design: &OfDesign) -> Self {
        Self::of_manifest(manifest).and(design.secrets())
    }

    /// Returns the secret values for a text about how `live`, an object in a cluster, differs from
    /// `manifest`.
    pub(crate) fn between(manifest: &[u8], live: &Value, design: &OfDesign) -> Self {
        Self::around(manifest, design).and(Self::of_value(live))
    }

    /// Like [`Self::between`], without the former values of the design's Secrets. The result is the
    /// same in every run of a plan.
    pub(crate) fn as_planned(manifest: &[u8], live: &Value, design: &OfDesign) -> Self {
        Self::of_manifest(manifest).and(Self::of_value(live)).and(design.planned())
    }

    fn of_manifest(manifest: &[u8]) -> Self {
        serde_json::from_slice(manifest).map(Self::of_object).unwrap_or_default()
    }

    /// Collects the secret values of an object.
    pub(crate) fn of_value(object: &Value) -> Self {
        Self::of_object(object.clone())
    }

    fn of_object(object: Value) -> Self {
        let is_about_a_secret = is_core_secret(&object);
        Self { is_about_a_secret, ..Self::gathered(move |values| values.object(&object)) }
    }

    /// Collects the secret values of several objects.
    pub(crate) fn of_objects<'a>(objects: impl IntoIterator<Item = &'a Value>) -> Self {
        let objects: Vec<_> = objects.into_iter().cloned().collect();
        Self::gathered(move |values| objects.iter().for_each(|object| values.object(object)))
    }

    /// Collects the credentials in a kubeconfig in JSON.
    pub(crate) fn of_kubeconfig(kubeconfig: &str) -> Self {
        let kubeconfig = serde_json::from_str(kubeconfig).unwrap_or_default();
        Self::gathered(move |values| values.kubeconfig(&kubeconfig))
    }

    /// Collects the given values.
    pub(crate) fn of_values<'a>(texts: impl IntoIterator<Item = &'a str>) -> Self {
        let texts: Vec<_> = texts.into_iter().map(String::from).collect();
        if texts.is_empty() {
            return Self::default();
        }
        Self::gathered(move |values| texts.iter().for_each(|text| values.value(text)))
    }

    /// Collects values that were encrypted.
    pub(crate) fn of_encrypted<'a>(values: impl IntoIterator<Item = &'a String>) -> Self {
        let encrypted = Self::of_values(values.into_iter().map(String::as_str)).plain;
        Self { encrypted, ..Self::default() }
    }

    /// Collects all texts and numbers in the given values, at any depth.
    pub(crate) fn of_everything<'a>(roots: impl IntoIterator<Item = &'a Value>) -> Self {
        let roots: Value = roots.into_iter().cloned().collect();
        Self::gathered(move |values| values.everything(&roots))
    }

    /// Collects the credentials in a URL.
    pub(crate) fn of_url(url: &str) -> Self {
        let url = url.to_owned();
        Self::gathered(move |values| values.url(&url))
    }

    /// Collects the secret values of a component in the design's own format, in JSON.
    pub(crate) fn of_declaration(declaration: &str) -> Self {
        let Ok(mut declaration) = serde_json::from_str::<Value>(declaration) else {
            return Self::default();
        };
        let mut object = declaration["configuration"].take();
        if let Some(object) = object.as_object_mut() {
            object.insert("kind".into(), declaration["component"]["kind"].take());
        }
        Self::of_object(object)
    }

    /// Combines the values of both.
    pub(crate) fn and(mut self, other: Self) -> Self {
        for (own, more) in [(&mut self.plain, other.plain), (&mut self.encrypted, other.encrypted)]
        {
            for dictionary in more {
                if !own.iter().any(|known| Arc::ptr_eq(known, &dictionary)) {
                    own.push(dictionary);
                }
            }
        }
        self.is_about_a_secret |= other.is_about_a_secret;
        self
    }

    /// Reports whether the values were collected for texts about a Secret.
    pub(crate) fn is_about_a_secret(&self) -> bool {
        self.is_about_a_secret
    }

    fn gathered(gather: impl Fn(&mut SecretValues) + Send + Sync + 'static) -> Self {
        Self { plain: vec![LazyDictionary::new(ShortValues::AsWords, gather)], ..Self::default() }
    }

    /// Makes a text from outside printable: removes a quoted diff,
    /// masks secret values, and cuts the text to the maximum length.
    pub(crate) fn render(&self, Unmasked(text): &Unmasked) -> String {
        self.mask_within(&without_dumps(&without_diff(text.trim())), MAX_TEXT)
    }

    /// Masks secret values in `text` and cuts it to at most `most` bytes.
    pub(crate) fn mask_within(&self, text: &str, most: usize) -> String {
        let window =
            &text[..text.floor_char_boundary(most.saturating_mul(2).saturating_add(2 * MARGIN))];
        let masked = self.mask(window);
        if window.len() == text.len() {
            return switchyard_service::status::capped(&masked, most);
        }

        // The text continues, so a secret value may begin at the end of the window.
        let kept =
            &masked[..masked.floor_char_boundary(masked.len().saturating_sub(MARGIN).min(most))];
        format!("{kept}…")
    }

    /// Returns `text` with every secret value masked.
    pub(crate) fn mask(&self, text: &str) -> String {
        replace(text, self.all(), |_| MASK.into())
    }

    /// Returns `text` with only the values masked that were encrypted, and keeps the line breaks.
    pub(crate) fn mask_encrypted(&self, text: &str) -> String {
        replace(text, self.encrypted.iter(), mask_in_each_line)
    }

    /// Returns `text` with every secret value masked, and keeps the line breaks: a value of several
    /// lines gets a mask in each line.
    pub(crate) fn mask_by_line(&self, text: &str) -> String {
        replace(text, self.all(), mask_in_each_line)
    }

    fn all(&self) -> impl Iterator<Item = &Arc<LazyDictionary>> {
        self.plain.iter().chain(&self.encrypted)
    }
}

fn replace<'a>(
    text: &str,
    dictionaries: impl Iterator<Item = &'a Arc<LazyDictionary>>,
    by: impl Fn(&str) -> String,
) -> String {
    let places = match text.len() {
        0 => Vec::new(),
        1..LONG_TEXT => places(text, dictionaries),
        LONG_TEXT.. => off_the_worker(|| places(text, dictionaries)),
    };

    let mut out = String::with_capacity(text.len());
    let mut at = 0;
    for range in merged(text, places) {
        out.push_str(&text[at..range.start]);
        at = range.end;
        out.push_str(&by(&text[range]));
    }
    out + &text[at..]
}

fn places<'a>(
    text: &str,
    dictionaries: impl Iterator<Item = &'a Arc<LazyDictionary>>,
) -> Vec<SecretSpan> {
    let built = dictionaries.map(|dictionary| dictionary.get());
    let dictionaries: Vec<_> = built.filter(|dictionary| !dictionary.is_empty()).collect();
    let mut places = Vec::<SecretSpan>::new();
    if dictionaries.is_empty() {
        return places;
    }

    views::each(text, |view| {
        for dictionary in &dictionaries {
            for at in dictionary.candidates(&view.bytes) {
                let found = dictionary.find(&view.bytes, at, |length| view.span(at, length));
                if found.length == 0 {
                    continue;
                }

                let (start, end) = view.range(at, found.length);
                let place = SecretSpan { start, end, is_whole: found.is_whole };
                if !places.last_mut().is_some_and(|last| last.absorb(place)) {
                    places.push(place);
                }
            }
        }
    });
    places
}

/// Replaces each line of a secret value that is not empty with the mask.
pub(crate) fn mask_in_each_line(secret: &str) -> String {
    let mut lines = secret.split('\n').map(|line| if line.is_empty() { "" } else { MASK });
    lines.join("\n")
}

/// Where a secret value is in a text, in bytes.
#[derive(Clone, Copy)]
struct SecretSpan {
    start: usize,
    end: usize,
    /// False if the text has only the beginning of the value.
    is_whole: bool,
}

impl SecretSpan {
    /// Extends this span by `other` if that begins within this span or right after it, and reports
    /// whether it did.
    fn absorb(&mut self, other: Self) -> bool {
        let is_within = (self.start..=self.end).contains(&other.start);
        if is_within {
            (self.end, self.is_whole) = (self.end, self.is_whole).max((other.end, other.is_whole));
        }
        is_within
    }
}

/// Returns the ranges to mask, in order. Spans that overlap share a range. Text that only begins
/// like a secret value is masked to the end of its word, since it may be an earlier token of the
/// same issuer.
fn merged(text: &str, mut places: Vec<SecretSpan>) -> Vec<Range<usize>> {
    places.sort_unstable_by_key(|place| place.start);
    let mut ranges = Vec::new();
    let mut places = places.into_iter().peekable();
    while let Some(mut place) = places.next() {
        place.start = text.floor_char_boundary(place.start);
        loop {
            while places.next_if(|next| place.absorb(*next)).is_some() {}
            let end = text.ceil_char_boundary(place.end);
            let word =
                text[end..].split(|c| place.is_whole || ends_word(c)).next().unwrap_or_default();
            let end = end + word.trim_end_matches(['.', ',', ';', ':', ')', ']', '}', '…']).len();
            if end == place.end {
                break;
            }
            place.end = end;
        }
        ranges.push(place.start..place.end);
    }
    ranges
}

fn ends_word(c: char) -> bool {
    c.is_whitespace() || "\"'`\\".contains(c)
}

/// Removes the diff that a refusal quotes (kubernetes/kubernetes#8668). It shows the object as it
/// is in the cluster, whose secret values are unknown here.
fn without_diff(text: &str) -> std::borrow::Cow<'_, str> {
    let unified = text.find("@@ ").or_else(|| text.find("@@\n"));
    match unified.or_else(|| find_cmp_diff(text)) {
        None => text.into(),
        Some(at) => format!("{} {NO_DIFF}", text[..at].trim_end()).into(),
    }
}

/// Returns where a diff in the format of Go's cmp package begins: at the end of the first line, if
/// a later line has a sign and a tab.
fn find_cmp_diff(text: &str) -> Option<usize> {
    let has_diff = text.lines().skip(1).any(|line| {
        let rest =
            line.strip_prefix(['+', '-']).map(|rest| rest.trim_start_matches([' ', '\u{a0}']));
        rest.is_some_and(|rest| rest.starts_with('\t'))
    });
    if has_diff { text.find('\n') } else { None }
}

/// Removes the long values that a refusal quotes for immutable fields. For a Job, that value is its
/// whole pod template, as a Go struct.
fn without_dumps(text: &str) -> String {
    const BEFORE: &str = "Invalid value: ";
    let mut parts = text.split(BEFORE);
    parts.next().map(str::to_owned).into_iter().chain(parts.map(shorten_dump)).join(BEFORE)
}

/// Shortens a part of a refusal that begins with the value of a field.
fn shorten_dump(part: &str) -> String {
    const LONGEST: usize = 160;
    match part.find(": field is immutable") {
        Some(end) if end > LONGEST => format!("…{}", &part[end..]),
        _ => part.to_owned(),
    }
}

#[cfg(test)]
mod tests;
