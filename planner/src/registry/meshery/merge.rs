//! Joins what many documents say of one version of a model: one entry for each address, in the order of their precedence.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Conflict, ExportedModel, Gathering};
use crate::registry::{Chart, Entries, Model, Registrant, Registry, Source};

/// The documents of one entry, each with the index of its registrant.
type Group = Vec<(ExportedModel, Option<usize>)>;

impl Gathering {
    /// Adds the collected entries to a registry, whose own entries take precedence.
    pub fn into_registry(self, mut registry: Registry) -> Result<Registry, Conflict> {
        let Self { connections, mut models, .. } = self;
        for model in models.iter_mut().filter(|it| it.registrant.is_none()) {
            model.registrant = connections.get(&model.registrant_id).cloned();
        }
        models.retain(|it| it.source() != Source::Meshery || !registry.is_configured(&it.name));
        models.sort_by_key(|it| (it.source() == Source::Registration, it.registrant.is_none()));
        let mut named = registry.registrants.len();
        let mut all: BTreeMap<(String, bool), BTreeMap<String, Vec<Group>>> = BTreeMap::new();
        for model in models {
            let index = model.registrant.clone().map(|registrant| registry.index_of(registrant));
            let is_overridden = if model.source() == Source::Registration {
                registry.overrides(&model.name)
            } else {
                named = registry.registrants.len();
                registry.is_configured(&model.name)
            };
            let groups =
                all.entry((model.name.clone(), is_overridden)).or_default().entry(model.version.clone()).or_default();
            match groups.iter_mut().find(|group| model.belongs_to(&group[0].0)) {
                Some(group) => group.push((model, index)),
                None if index.is_some() || model.is_annotation => groups.push(vec![(model, index)]),
                // A model without a registrant counts as not listed.
                None => {}
            }
        }
        registry.self_named = named..registry.registrants.len();
        for ((name, is_overridden), versions) in all {
            let mut entries = Vec::new();
            for groups in versions.into_values() {
                entries.extend(by_precedence(&name, groups.iter().map(entry).collect(), &registry.registrants)?);
            }
            let place = if is_overridden { &mut registry.overridden } else { &mut registry.models };
            place.extend((!entries.is_empty()).then(|| (name, Entries::new(entries, &registry.registrants))));
        }
        Ok(registry)
    }
}

impl ExportedModel {
    fn source(&self) -> Source {
        self.source.unwrap_or(Source::Meshery)
    }

    /// The components in the folder of a model often leave its registrant out.
    fn belongs_to(&self, first: &Self) -> bool {
        self.source() == first.source()
            && self.registrant.as_ref().is_none_or(|own| {
                first
                    .registrant
                    .as_ref()
                    .is_some_and(|its| own.address == its.address && (self.source() != Source::Cluster || own == its))
            })
    }
}

fn entry(group: &Group) -> Model {
    let (first, index) = &group[0];
    let all = || group.iter().map(|(model, _)| model);
    // For other registrants, `source_uri` is only where the model was generated from. An import has decided that already.
    let has_charts = |it: &&ExportedModel| match it.source {
        Some(source) => source == Source::Meshery,
        None => it.registrant.as_ref().or(first.registrant.as_ref()).is_some_and(|it| it.kind == "artifacthub"),
    };
    let url = [0, 1].into_iter().find_map(|place| all().filter(has_charts).find_map(|it| it.charts[place].clone()));
    let mut entry = Model::new(
        first.version.clone(),
        *index,
        url.map(|url| Chart { url, ..Chart::default() }),
        first.is_annotation,
    );
    entry.kinds = all().flat_map(|it| &it.kinds).collect::<BTreeSet<_>>().into_iter().cloned().collect();
    entry.updated = all().map(|it| it.updated.as_str()).max().unwrap_or_default().into();
    entry.source = first.source();
    entry.file = first.file.clone();
    entry
}

/// Files come before what adapters have sent, and an adapter that names its kinds before the direct path. Registering with Meshery
/// again leaves the old address in place, so the newer comes first.
fn by_precedence(name: &str, mut entries: Vec<Model>, registrants: &[Registrant]) -> Result<Vec<Model>, Conflict> {
    let is_sent = |it: &Model| it.source == Source::Registration;
    let has_kinds = entries.iter().any(|it| !is_sent(it) && it.has_adapter(registrants) && !it.kinds.is_empty());
    let rank = |it: &Model| (is_sent(it), has_kinds && !it.has_adapter(registrants), Reverse(it.updated.clone()));
    entries.sort_by_key(rank);
    let Some(first) = entries.first().filter(|it| !is_sent(it)) else { return Ok(entries) };
    let overlaps = |it: &Model| {
        first.kinds.is_empty() || it.kinds.is_empty() || it.kinds.iter().any(|kind| first.kinds.contains(kind))
    };
    let is_tie =
        |it: &&Model| rank(it) == rank(first) && it.address(registrants) != first.address(registrants) && overlaps(it);
    let Some(second) = entries.iter().find(is_tie) else { return Ok(entries) };
    let named = |it: &Model| match it.registrant.map(|index| &registrants[index]) {
        Some(Registrant { name, address, .. }) => format!("{name} ({address})"),
        None => "none".into(),
    };
    Err(Conflict { model: name.into(), version: first.version.clone(), first: named(first), second: named(second) })
}
