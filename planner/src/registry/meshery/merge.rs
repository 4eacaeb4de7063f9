//! Joins what many documents say of one version of a model: one entry for each address, in the
//! order of their precedence.

use std::{cmp::Reverse, collections::BTreeMap};

use itertools::Itertools as _;

use super::{Conflict, ExportedModel, Gathering};
use crate::registry::{Chart, EntrySource, Model, ModelEntries, Registrant, Registry};

/// The documents of one entry, each with the index of its registrant.
type EntryDocuments = Vec<(ExportedModel, Option<usize>)>;

impl Gathering {
    /// Adds the collected entries to a registry, whose own entries take precedence.
    pub(crate) fn into_registry(self, mut registry: Registry) -> Result<Registry, Conflict> {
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

    /// Reports whether this document belongs to the same entry as `first`. A document without a
    /// registrant fits any entry of its source, because the components in the folder of a model
    /// often leave the registrant out.
    fn belongs_to(&self, first: &Self) -> bool {
        self.source() == first.source()
            && self.registrant.as_ref().is_none_or(|registrant| {
                first.registrant.as_ref().is_some_and(|other| {
                    registrant.address == other.address
                        && (self.source() != EntrySource::Cluster || registrant == other)
                })
            })
    }
}

fn entry(group: &EntryDocuments) -> Model {
    let (first, index) = &group[0];
    let documents = group.iter().map(|(model, _)| model);
    let url = [0, 1].into_iter().find_map(|place| {
        let mut with_charts = documents.clone().filter(|model| has_charts(model, first));
        with_charts.find_map(|model| model.charts[place].clone())
    });

    let mut entry = Model::new(
        first.version.clone(),
        *index,
        url.map(|url| Chart { url, ..Chart::default() }),
        first.is_annotation,
    );

    entry.kinds =
        documents.clone().flat_map(|model| &model.kinds).sorted().dedup().cloned().collect();
    entry.updated = documents.map(|model| model.updated.as_str()).max().unwrap_or_default().into();
    entry.source = first.source();
    entry.file = first.file.clone();
    entry
}

/// Reports whether the `source_uri` of a document is a chart to install. That is so only for the
/// registrant `artifacthub`: for others, it is only where the model was generated from. An import
/// has made this decision already. `first` is the first document of the same entry.
fn has_charts(model: &ExportedModel, first: &ExportedModel) -> bool {
    match model.source {
        Some(source) => source == EntrySource::Meshery,
        None => model
            .registrant
            .as_ref()
            .or(first.registrant.as_ref())
            .is_some_and(|registrant| registrant.kind == "artifacthub"),
    }
}

/// Sorts the entries of one version. Files come before registrations, and an adapter that names its
/// kinds before the direct path. Then the newer entry comes first, because registering with Meshery
/// again leaves the old address in place. Fails if two entries from files tie for the first place
/// with different addresses and overlapping kinds.
fn by_precedence(
    name: &str,
    mut entries: Vec<Model>,
    registrants: &[Registrant],
) -> Result<Vec<Model>, Conflict> {
    let has_kinds = entries.iter().any(|model| {
        !is_registration(model) && model.has_adapter(registrants) && !model.kinds.is_empty()
    });
    entries.sort_by_key(|model| rank(model, has_kinds, registrants));

    let Some(first) = entries.first().filter(|model| !is_registration(model)) else {
        return Ok(entries);
    };
    let tied = entries.iter().find(|model| {
        rank(model, has_kinds, registrants) == rank(first, has_kinds, registrants)
            && model.address(registrants) != first.address(registrants)
            && kinds_overlap(first, model)
    });
    let Some(second) = tied else { return Ok(entries) };

    Err(Conflict {
        model: name.into(),
        version: first.version.clone(),
        first: describe_registrant(first, registrants),
        second: describe_registrant(second, registrants),
    })
}

fn is_registration(model: &Model) -> bool {
    model.source == EntrySource::Registration
}

/// Returns a key that is least for the entry that takes precedence. `has_kinds` says whether a file
/// has an entry of an adapter that names its kinds.
fn rank(
    model: &Model,
    has_kinds: bool,
    registrants: &[Registrant],
) -> (bool, bool, Reverse<Box<str>>) {
    (
        is_registration(model),
        has_kinds && !model.has_adapter(registrants),
        Reverse(model.updated.clone()),
    )
}

fn kinds_overlap(first: &Model, other: &Model) -> bool {
    first.kinds.is_empty()
        || other.kinds.is_empty()
        || other.kinds.iter().any(|kind| first.kinds.contains(kind))
}

fn describe_registrant(model: &Model, registrants: &[Registrant]) -> String {
    match model.registrant.map(|index| &registrants[index]) {
        Some(Registrant { name, address, .. }) => format!("{name} ({address})"),
        None => "none".into(),
    }
}
