//! The secret values of a whole deployment, which any of its objects may repeat.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::{Value, json};
use switchyard_proto::v1::PlanSource;

use super::{
    Secrets,
    dictionary::{ANYWHERE, PIECE, ShortValues, searcher},
    lazy::LazyDictionary,
    values::{self, SecretValues},
    views,
};

/// The values of a design's Secrets, as planned and as they were found in clusters.
#[derive(Default)]
pub(crate) struct OfDesign {
    /// The names of the design's objects, namespaces and clusters.
    names: Arc<HashSet<String>>,
    planned: Secrets,
    /// The manifests of the planned Secrets, if a chart has rendered them.
    of_chart: Option<Vec<Bytes>>,
    former: Mutex<FormerSecrets>,
}

/// Secrets as they were found in clusters.
#[derive(Default)]
struct FormerSecrets {
    /// The first version of each, by cluster, namespace and name.
    first: BTreeMap<[String; 3], Arc<Value>>,
    /// The versions that were found later, if they differ from the first.
    later: Vec<Arc<Value>>,
    /// The encrypted values of earlier revisions.
    encrypted: BTreeSet<String>,
    /// The values of all the above; `None` if some have been added since.
    values: Option<Secrets>,
}

impl OfDesign {
    /// Takes the manifests of the design's Secrets, the names that stay readable, and the sources
    /// of the plan.
    pub(crate) fn new<'a>(
        manifests: Vec<Bytes>,
        names: impl IntoIterator<Item = &'a str>,
        sources: impl IntoIterator<Item = &'a PlanSource>,
    ) -> Self {
        let names: Arc<HashSet<_>> = Arc::new(names.into_iter().map(String::from).collect());
        let mut encrypted = Vec::new();
        let mut chart_values = Vec::new();
        for source in sources {
            encrypted.extend(&source.secret_values);
            chart_values.extend(source.chart.as_ref().map(|chart| chart.values.clone()));
        }

        let of_chart = (!chart_values.is_empty()).then(|| manifests.clone());
        let of_secrets = dictionary(&names, move |values, names| {
            let secrets = parsed(&manifests);
            for secret in &secrets {
                values.of_secret(secret);
            }
            add_values_in_files(values, &chart_values, &secrets, names);
        });
        let planned = of_secrets.and(Secrets::of_encrypted(encrypted));
        Self { names, planned, of_chart, ..Self::default() }
    }

    /// Adds values that were encrypted for an earlier revision. Objects may still have them.
    pub(crate) fn add_former_encrypted(&self, values: Vec<String>) {
        let mut former = self.former.lock();
        former.encrypted.extend(values);
        former.values = None;
    }

    /// Adds the values that a Secret has in a cluster. Other objects may still repeat them.
    pub(crate) fn add_former(&self, cluster: &str, secret: &Value) {
        let [namespace, name] =
            ["namespace", "name"].map(|key| secret["metadata"][key].as_str().unwrap_or_default());
        // Items of a list do not name their kind.
        let secret = Arc::new(json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": secret["metadata"],
            "data": secret["data"],
        }));

        let former = &mut *self.former.lock();
        let place = [cluster, namespace, name].map(String::from);
        match former.first.get(&place) {
            Some(first) if *first == secret || former.later.contains(&secret) => return,
            Some(_) => former.later.push(secret),
            None => _ = former.first.insert(place, secret),
        }
        former.values = None;
    }

    /// Returns the Secret with this cluster, namespace and name as it was first added.
    pub(crate) fn former_secret(&self, place: [&str; 3]) -> Option<Value> {
        self.former.lock().first.get(&place.map(String::from)).map(|secret| Value::clone(secret))
    }

    /// Returns the planned and the former values.
    pub(crate) fn secrets(&self) -> Secrets {
        let FormerSecrets { first, later, encrypted, values } = &mut *self.former.lock();
        let former = values.get_or_insert_with(|| {
            let secrets: Vec<_> = first.values().chain(&*later).cloned().collect();
            let of_chart = if secrets.is_empty() { None } else { self.of_chart.clone() };
            let of_secrets = dictionary(&self.names, move |values, names| {
                for secret in &secrets {
                    values.of_secret(secret);
                }
                if let Some(planned) = &of_chart {
                    add_removed_words(values, &secrets, &parsed(planned), names);
                }
            });
            of_secrets.and(Secrets::of_encrypted(&*encrypted))
        });
        self.planned().and(former.clone())
    }

    /// Returns only the planned values, which are the same in every run of a plan.
    pub(super) fn planned(&self) -> Secrets {
        self.planned.clone()
    }
}

/// Returns the gathered values, without the short ones that any object may have for another reason.
fn dictionary(
    names: &Arc<HashSet<String>>,
    gather: impl Fn(&mut SecretValues, &HashSet<String>) + Send + Sync + 'static,
) -> Secrets {
    let names = names.clone();
    let dictionary = LazyDictionary::new(ShortValues::AsArguments, move |values| {
        gather(values, &names);
        values.retain(|value| {
            let is_common = |text| values::is_trivial(text) || names.contains(text);
            value.len() >= ANYWHERE || str::from_utf8(value).is_ok_and(|text| !is_common(text))
        });
    });
    Secrets { plain: vec![dictionary], ..Secrets::default() }
}

fn parsed(manifests: &[Bytes]) -> Vec<Value> {
    manifests.iter().filter_map(|json| serde_json::from_slice(json).ok()).collect()
}

/// Adds what the files in former Secrets contained and the planned ones do not. The former values
/// of the chart are not known, so any of these words may have been one.
fn add_removed_words(
    values: &mut SecretValues,
    former: &[Arc<Value>],
    planned: &[Value],
    names: &HashSet<String>,
) {
    let staying: HashSet<_> = planned.iter().flat_map(words_in_files).collect();
    let words = former.iter().flat_map(|secret| words_in_files(secret));
    for word in words.filter(|word| !staying.contains(word) && !names.contains(word)) {
        values.value(&word);
    }
}

/// Returns the long words and the values of settings in a Secret's entries, apart from whole
/// entries.
fn words_in_files(secret: &Value) -> Vec<String> {
    let mut found = Vec::new();
    for (_, content) in values::entries(secret) {
        let file = String::from_utf8_lossy(&content);
        let settings = file.lines().filter_map(|line| Some(line.split_once(['=', ':'])?.1));
        let words = file.split(|c: char| c.is_whitespace() || "\"'=:,;<>()[]{}@/".contains(c));

        let parts = settings.map(|value| value.trim().trim_matches(['"', '\'', ','])).chain(words);
        found
            .extend(parts.filter(|part| part.len() >= ANYWHERE && *part != file).map(String::from));
    }
    found
}

/// Adds the values of a chart that its templates have written into a file in a Secret.
fn add_values_in_files(
    values: &mut SecretValues,
    chart_values: &[String],
    secrets: &[Value],
    names: &HashSet<String>,
) {
    let mut candidates = BTreeSet::new();
    for root in chart_values.iter().filter_map(|json| serde_json::from_str::<Value>(json).ok()) {
        values::each_text(&root, &mut |text| {
            if text.len() >= ANYWHERE && !names.contains(text) {
                candidates.insert(text.to_owned());
            }
        });
    }
    if candidates.is_empty() {
        return;
    }

    let candidates = Vec::from_iter(candidates);
    let starts = searcher(candidates.iter().map(|text| &text.as_bytes()[..text.len().min(PIECE)]));
    let mut is_found = vec![false; candidates.len()];
    for (_, content) in secrets.iter().flat_map(values::entries) {
        let file = String::from_utf8_lossy(&content);
        views::each(&file, |view| {
            for found in starts.find_overlapping_iter(&view.bytes) {
                // A whole entry is judged by its key: it may be just a user name.
                is_found[found.pattern()] |= candidates[found.pattern()] != file;
            }
        });
    }

    for (text, _) in candidates.iter().zip(is_found).filter(|(_, is_found)| *is_found) {
        values.value(text);
    }
}
