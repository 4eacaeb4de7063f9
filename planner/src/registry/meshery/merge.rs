//! Joins what many documents say of one version of a model: one entry for each address, in the
//! order of their precedence.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Conflict, ExportedModel, Gathering};
use crate::registry::{Chart, EntrySource, Model, ModelEntries, Registrant, Registry};

/// The documents of one entry, each with the index of its registrant.
type EntryDocuments = Vec<(ExportedModel, Option<usize>)>;

impl Gathering {
    /// Adds the collected entries to a registry, whose own entries take precedence.
    pub fn into_registry(self, mut registry: Registry) -> Result<Registry, Conflict> {
        let Self { connections, mut models, .. } = self;
        for model in models.iter_mut().filter(|model| model.registrant.is_none()) {
            model.registrant = connections.get(&model.registrant_id).cloned();
        }
        models.retain(|model| {
            model.source() != EntrySource::Meshery || !registry.is_configured(&model.name)
        });
        models.sort_by_key(|model| {
            (model.source() == EntrySource::Registration, model.registrant.is_none())
        });
        let mut named = registry.registrants.len();
        let mut all: BTreeMap<(String, bool), BTreeMap<String, Vec<EntryDocuments>>> =
            BTreeMap::new();
        for model in models {
            let index = model.registrant.clone().map(|registrant| registry.index_of(registrant));
            let is_overridden = if model.source() == EntrySource::Registration {
                registry.overrides(&model.name)
            } else {
                named = registry.registrants.len();
                registry.is_configured(&model.name)
            };
            let groups = all
                .entry((model.name.clone(), is_overridden))
                .or_default()
                .entry(model.version.clone())
                .or_default();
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
                entries.extend(by_precedence(
                    &name,
                    groups.iter().map(entry).collect(),
                    &registry.registrants,
                )?);
            }
            let place = if is_overridden { &mut registry.overridden } else { &mut registry.models };
            place.extend(
                (!entries.is_empty())
                    .then(|| (name, ModelEntries::new(entries, &registry.registrants))),
            );
        }
        Ok(registry)
    }
}

impl ExportedModel {
    fn source(&self) -> EntrySource {
        self.source.unwrap_or(EntrySource::Meshery)
    }

    /// The components in the folder of a model often leave its registrant out.
    fn belongs_to(&self, first: &Self) -> bool {
        self.source() == first.source()
            && self.registrant.as_ref().is_none_or(|own| {
                first.registrant.as_ref().is_some_and(|its| {
                    own.address == its.address
                        && (self.source() != EntrySource::Cluster || own == its)
                })
            })
    }
}

fn entry(group: &EntryDocuments) -> Model {
    let (first, index) = &group[0];
    let all = || group.iter().map(|(model, _)| model);
    // For other registrants, `source_uri` is only where the model was generated from. An import has
    // decided that already.
    let has_charts = |model: &&ExportedModel| match model.source {
        Some(source) => source == EntrySource::Meshery,
        None => model
            .registrant
            .as_ref()
            .or(first.registrant.as_ref())
            .is_some_and(|registrant| registrant.kind == "artifacthub"),
    };
    let url = [0, 1]
        .into_iter()
        .find_map(|place| all().filter(has_charts).find_map(|model| model.charts[place].clone()));
    let mut entry = Model::new(
        first.version.clone(),
        *index,
        url.map(|url| Chart { url, ..Chart::default() }),
        first.is_annotation,
    );
    entry.kinds = all()
        .flat_map(|model| &model.kinds)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .cloned()
        .collect();
    entry.updated = all().map(|model| model.updated.as_str()).max().unwrap_or_default().into();
    entry.source = first.source();
    entry.file = first.file.clone();
    entry
}

/// Files come before what adapters have sent, and an adapter that names its kinds before the direct
/// path. Registering with Meshery again leaves the old address in place, so the newer comes first.
fn by_precedence(
    name: &str,
    mut entries: Vec<Model>,
    registrants: &[Registrant],
) -> Result<Vec<Model>, Conflict> {
    let is_sent = |model: &Model| model.source == EntrySource::Registration;
    let has_kinds = entries
        .iter()
        .any(|model| !is_sent(model) && model.has_adapter(registrants) && !model.kinds.is_empty());
    let rank = |model: &Model| {
        (
            is_sent(model),
            has_kinds && !model.has_adapter(registrants),
            Reverse(model.updated.clone()),
        )
    };
    entries.sort_by_key(rank);
    let Some(first) = entries.first().filter(|model| !is_sent(model)) else { return Ok(entries) };
    let overlaps = |model: &Model| {
        first.kinds.is_empty()
            || model.kinds.is_empty()
            || model.kinds.iter().any(|kind| first.kinds.contains(kind))
    };
    let is_tie = |model: &&Model| {
        rank(model) == rank(first)
            && model.address(registrants) != first.address(registrants)
            && overlaps(model)
    };
    let Some(second) = entries.iter().find(is_tie) else { return Ok(entries) };
    let named = |model: &Model| match model.registrant.map(|index| &registrants[index]) {
        Some(Registrant { name, address, .. }) => format!("{name} ({address})"),
        None => "none".into(),
    };
    Err(Conflict {
        model: name.into(),
        version: first.version.clone(),
        first: named(first),
        second: named(second),
    })
}
