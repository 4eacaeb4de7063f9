//! The entries of one model, and which of them a component gets. Pure.

use std::sync::Arc;

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::{
    Address, Chart, Registrant,
    version::{Class, Order},
};

/// One version of a model, with its registrant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Model {
    /// The version of the software; empty for any.
    pub version: String,
    /// Index of its registrant. Models of drawings may have none.
    pub(super) registrant: Option<usize>,
    /// The chart that it needs.
    pub chart: Option<Chart>,
    /// Whether it contains only drawings.
    pub is_annotation: bool,
    /// The kinds that the entry covers, sorted. Empty if it covers all kinds.
    pub(crate) kinds: Box<[ModelKind]>,
    pub(crate) source: EntrySource,
    pub(crate) file: FileName,
    /// When its registrant was last updated, in RFC 3339; may be empty.
    pub(super) updated: Box<str>,
    order: Order,
}

/// A kind of component, in Meshery's form.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ModelKind {
    pub(crate) kind: String,
    #[serde(rename = "version")]
    pub(crate) api_version: String,
}

/// From where an entry is known. The names are a stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EntrySource {
    /// `switchyard.v1.Registry`, in a file or a request.
    Configured,
    Meshery,
    Cluster,
    /// An adapter, over the network.
    Registration,
}

/// The file that has an entry. It plays no part in comparing registries.
#[derive(Debug, Clone, Default, Eq)]
pub(crate) struct FileName(pub(crate) Arc<str>);

impl PartialEq for FileName {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The model, version and kind that a component names. Each text may be empty.
#[derive(Clone, Copy, Default)]
pub(crate) struct Wanted<'a> {
    pub(crate) model: &'a str,
    pub(crate) version: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) api_version: &'a str,
}

/// Why the entry that a component gets may not be the entry that its author meant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ModelWarning<'r> {
    OtherVersion,
    /// The entry belongs to an adapter that has registered only other kinds.
    OtherKinds,
    /// The adapter at this address has registered the same kind, but the installation's files take
    /// precedence.
    Overrides(&'r Address),
    /// The model is not listed, and the registrant is a cluster that serves the kind.
    OtherModel,
}

/// The entries of one model. They are sorted by version, so that a request with many versions and
/// components takes no quadratic time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ModelEntries {
    pub(super) all: Vec<Model>,
    /// Whether the entries lead to different addresses.
    divided: bool,
    /// Whether an entry belongs to an adapter and names kinds.
    by_kind: bool,
}

impl Model {
    pub(super) fn new(
        version: String,
        registrant: Option<usize>,
        chart: Option<Chart>,
        is_annotation: bool,
    ) -> Self {
        let order = Order::of(&version);
        Self {
            version,
            registrant,
            chart,
            is_annotation,
            kinds: Default::default(),
            source: EntrySource::Configured,
            file: Default::default(),
            updated: Default::default(),
            order,
        }
    }

    pub(super) fn address<'r>(&self, registrants: &'r [Registrant]) -> Option<&'r Address> {
        self.registrant.map(|index| &registrants[index].address)
    }

    pub(super) fn has_adapter(&self, registrants: &[Registrant]) -> bool {
        self.address(registrants).is_some_and(|address| *address != Address::None)
    }

    /// Reports whether the entry names a kind. An empty apiVersion matches any, because old designs
    /// leave it out.
    pub(super) fn names(&self, kind: &str, api_version: &str) -> bool {
        let from = self.kinds.partition_point(|listed| listed.kind.as_str() < kind);
        let mut same = self.kinds[from..].iter().take_while(|listed| listed.kind == kind);
        same.any(|listed| {
            api_version.is_empty()
                || listed.api_version.is_empty()
                || listed.api_version == api_version
        })
    }
}

impl ModelEntries {
    /// Sorts the entries. Among those of one version, the earlier entry in `all` takes precedence.
    pub(super) fn new(mut all: Vec<Model>, registrants: &[Registrant]) -> Self {
        all.sort_by(|one, other| (one.order, &one.version).cmp(&(other.order, &other.version)));
        let divided = !all.iter().map(|model| model.address(registrants)).all_equal();
        let by_kind = all.iter().any(|other_model| {
            !other_model.kinds.is_empty() && other_model.has_adapter(registrants)
        });
        Self { all, divided, by_kind }
    }

    /// Returns the entry for a component. Returns `None` if the installation has configured
    /// different addresses for different versions, but no entry for the wanted version.
    pub(super) fn choose<'r>(
        &'r self,
        wanted: Wanted<'_>,
        registrants: &'r [Registrant],
    ) -> Option<(&'r Model, Option<ModelWarning<'r>>)> {
        let Wanted { version, kind, .. } = wanted;
        if let [only] = &self.all[..]
            && !self.by_kind
            && only.version.is_empty()
        {
            return Some((only, None));
        }

        let (model, model_warning) = if self.by_kind && !kind.is_empty() {
            self.choose_by_kind(wanted, registrants)?
        } else {
            (self.of_version(version, &|_| true)?, None)
        };

        let is_meant = model.version == version
            || model.version.is_empty()
            || (version.is_empty()
                && self.all.iter().all(|other_model| other_model.version == model.version));
        if !is_meant && self.divided && model.source == EntrySource::Configured {
            return None;
        }

        Some((model, model_warning.or((!is_meant).then_some(ModelWarning::OtherVersion))))
    }

    /// Returns the entry for a component if adapters have named kinds, with a warning if an entry
    /// from a file overrides another adapter's registration of the same kind, or if the chosen
    /// adapter has registered only other kinds.
    fn choose_by_kind<'r>(
        &'r self,
        wanted: Wanted<'_>,
        registrants: &'r [Registrant],
    ) -> Option<(&'r Model, Option<ModelWarning<'r>>)> {
        let Wanted { version, kind, api_version, .. } = wanted;
        let first = self.of_kind(wanted, registrants)?;
        let address = first.address(registrants);

        let rival = [version, &first.version].into_iter().find_map(|rival_version| {
            let rival = self.exact(rival_version, &|model| {
                model.source == EntrySource::Registration
                    && model.names(kind, api_version)
                    && model.address(registrants) != address
            });
            rival?.address(registrants)
        });
        let is_foreign =
            first.has_adapter(registrants) && !first.kinds.is_empty() && !first.names(kind, "");
        let model_warning = match rival {
            Some(rival) if first.source != EntrySource::Registration => {
                Some(ModelWarning::Overrides(rival))
            }
            _ => is_foreign.then_some(ModelWarning::OtherKinds),
        };

        let of_wanted_version = self.exact(version, &|model| {
            model.address(registrants) == address && model.source == first.source
        });
        Some((of_wanted_version.unwrap_or(first), model_warning))
    }

    /// Chooses among the entries that name the kind, as Meshery does. Where Meshery would find no
    /// entry, the search is widened step by step.
    fn of_kind(
        &self,
        Wanted { version, kind, api_version, .. }: Wanted<'_>,
        registrants: &[Registrant],
    ) -> Option<&Model> {
        let is_of_adapter = self
            .all
            .iter()
            .any(|model| model.has_adapter(registrants) && model.names(kind, api_version));

        let searches: [&dyn Fn(&Model) -> bool; 4] = [
            &|model| {
                model.names(kind, api_version)
                    || (model.kinds.is_empty()
                        && (model.has_adapter(registrants) || !is_of_adapter))
            },
            &|model| model.names(kind, ""),
            &|model| !model.has_adapter(registrants),
            &|_| true,
        ];
        searches.into_iter().find_map(|fits| self.of_version(version, fits))
    }

    fn of_version(&self, version: &str, fits: &dyn Fn(&Model) -> bool) -> Option<&Model> {
        let listed = [version, ""].into_iter().filter_map(|version| self.exact(version, fits));
        listed
            .min_by_key(|model| model.source == EntrySource::Registration)
            .or_else(|| self.exact(&self.nearest(version, fits)?.version, fits))
    }

    fn exact(&self, version: &str, fits: &dyn Fn(&Model) -> bool) -> Option<&Model> {
        let key = (Order::of(version), version);
        let from = self.all.partition_point(|model| (model.order, model.version.as_str()) < key);
        self.all[from..]
            .iter()
            .take_while(|model| model.version == version)
            .find(|model| fits(model))
    }

    /// Returns the entry whose version is nearest. A version without a number gets the newest
    /// release.
    fn nearest(&self, version: &str, fits: &dyn Fn(&Model) -> bool) -> Option<&Model> {
        let wanted = Order::of(version);
        if wanted.class == Class::NoNumber {
            return self.all.iter().rfind(|model| fits(model));
        }

        let neighbours = [Class::Release, Class::PreRelease].into_iter().flat_map(|class| {
            let (below, above) = self.all.split_at(
                self.all.partition_point(|model| model.order < Order { class, ..wanted }),
            );
            [below.iter().rfind(|model| fits(model)), above.iter().find(|model| fits(model))]
        });
        neighbours.flatten().min_by_key(|model| wanted.distance(model.order))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{
        prelude::*,
        test_runner::{Config, RngSeed},
    };

    use super::*;

    fn chosen(listed: &str, version: &str) -> (String, bool) {
        let entries = ModelEntries::new(
            listed
                .split(' ')
                .map(|version| Model::new(version.into(), None, None, false))
                .collect(),
            &[],
        );
        let (model, model_warning) =
            entries.choose(Wanted { version, ..Wanted::default() }, &[]).unwrap();
        (model.version.clone(), model_warning.is_some())
    }

    #[test]
    fn an_unlisted_version_gets_the_nearest_with_a_warning() {
        for (listed, version, nearest) in [
            ("1.0.0 10.0.0 10.2.0", "10.1.0", "10.2.0"),
            ("1.0.0 10.0.0 10.3.0", "10.1.0", "10.0.0"),
            ("1.9.9 2.8.0", "2.0.0", "2.8.0"),
            ("1.2.0 1.10.0 1.9.0", "3", "1.10.0"),
            ("2.1.0 2.9.0", "1.9.0", "2.1.0"),
            ("v1.32.0 1.32.1", "1.32", "v1.32.0"),
            ("1.24.0-alpha.0 1.24.0 1.20.0", "1.23.0", "1.24.0"),
            ("1.24.0-rc.1 1.20.0", "1.24.0", "1.24.0-rc.1"),
            ("edge-25.4.1 stable-2.14.1 main", "stable-2.13.0", "stable-2.14.1"),
            ("2025.01.5 2024.12.9", "2025.02.1", "2025.01.5"),
            ("9.0.0 10.0.0 11.0.0-rc.1 main", "", "10.0.0"),
            ("main", "1.0.0", "main"),
            ("1 99999999999999999999", "ü2", "1"),
        ] {
            assert_eq!(
                chosen(listed, version),
                (nearest.to_owned(), true),
                "{version} among {listed}"
            );
        }
        for (listed, version, meant) in [("1 2", "1", "1"), ("1 ", "2", ""), ("1", "", "1")] {
            assert_eq!(chosen(listed, version), (meant.to_owned(), false));
        }
    }

    const VERSION: &str = "(v?[0-3](\\.[0-3]){0,2}(-rc)?)?";

    proptest! {
        #![
            proptest_config(
                Config {
                    cases: 2_000,
                    rng_seed: RngSeed::Fixed(1),
                    failure_persistence: None,
                    ..Config::default()
                }
            )
        ]

        /// Each entry is its version, its kind (empty for all), and its registrant: direct, an
        /// adapter in a file, one that has registered.
        #[test]
        fn a_component_gets_an_entry_for_its_kind_and_no_registration_beats_a_file(
            mut listed in prop::collection::vec((VERSION, "[AB]?", 0..3_usize), 1..8),
            version in VERSION,
        ) {
            let at = |port| Registrant {
                address: Address::At { host: "mesh".into(), port },
                ..Registrant::named("r")
            };
            let registrants = [Registrant::named("r"), at(1), at(2)];
            listed.sort_by_key(|listing| listing.2);
            let all = listed.iter().map(|(version, kind, who)| Model {
                kinds: kind
                    .chars()
                    .map(|letter| ModelKind { kind: letter.into(), api_version: "v1".into() })
                    .collect(),
                source: if *who == 2 { EntrySource::Registration } else { EntrySource::Meshery },
                ..Model::new(version.clone(), Some(*who), None, false)
            });
            let entries = ModelEntries::new(all.collect(), &registrants);
            let (model, model_warning) = entries
                .choose(
                    Wanted { model: "m", version: &version, kind: "A", api_version: "v1" },
                    &registrants,
                )
                .unwrap();
            let who = model.registrant.unwrap();
            let is_listed =
                |listed_kind: &String| listed_kind.is_empty() || *listed_kind == version;

            prop_assert!(
                who == 0
                    || model_warning == Some(ModelWarning::OtherKinds)
                    || listed.iter().any(|listing| listing.2 == who && listing.1 != "B")
            );
            prop_assert!(
                is_listed(&model.version) || version.is_empty() || model_warning.is_some()
            );
            for (its, _, other) in listed.iter().filter(|listing| listing.1 == "A") {
                prop_assert!(!(who == 2 && *other < 2 && is_listed(its)));
                let distance =
                    |other_version| Order::of(&version).distance(Order::of(other_version));
                prop_assert!(
                    is_listed(&model.version)
                        || version.is_empty()
                        || distance(&model.version) <= distance(its)
                );
            }
        }
    }
}
