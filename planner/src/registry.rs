//! Finds the registrant of a model.
//!
//! A registry belongs to the installation, never to the design. It comes from a file or folder
//! ([`mod@file`]), in the JSON form of `switchyard.v1.Registry` ([`form`]) or as Meshery's own
//! documents ([`meshery`]), and from the request, whose entries take precedence. Of a registrant's
//! connection data only host and port are kept, because kubeconfigs have been found there.

pub mod address;
mod entries;
pub(crate) mod export;
pub mod file;
pub mod form;
pub mod meshery;
pub(crate) mod values;
mod version;
pub mod watch;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    ops::Range,
    sync::Arc,
};

use itertools::Itertools as _;

pub use address::{Address, Port};
pub use entries::Model;
pub(crate) use entries::{EntrySource, ModelKind, ModelWarning, Wanted};
use entries::{FileName, ModelEntries};
pub use form::Form;

use crate::{graph, problem::quoted};

/// Name of the model of Kubernetes' own kinds, and of the registrant of the direct path that every
/// registry knows.
pub(crate) const KUBERNETES: &str = "kubernetes";

/// The registrant of a model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registrant {
    /// The name.
    pub name: String,
    /// The kind, such as `kubernetes`, `artifacthub`, `github`, `meshery`. Plays no part in
    /// routing.
    pub kind: String,
    /// The address of its adapter.
    pub address: Address,
    /// The RPC that the adapter is called with.
    pub protocol: Protocol,
}

/// RPC that an adapter is called with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Protocol {
    /// `Provision`, or `ProcessOAM` if the adapter does not have it.
    #[default]
    Auto,
    /// `Provision`.
    Provision,
    /// `ProcessOAM`.
    ProcessOam,
}

/// Chart that "include dependencies" installs for the components of a model.
#[derive(derive_more::Debug, Clone, PartialEq, Eq, Default)]
pub struct Chart {
    /// `https://…` or `oci://…`; empty if there is none.
    pub url: String,
    /// The chart's version; may be empty.
    pub version: String,
    /// The release's namespace; may be empty.
    pub namespace: String,
    /// The values in JSON; empty if there are none. They may hold secrets.
    #[debug(skip)]
    pub values: Arc<str>,
}

/// Registrants and models. Every reference between them has been checked.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Registry {
    registrants: Vec<Registrant>,
    /// The range of `registrants` that adapters have registered. They have chosen their own names,
    /// so they are never looked up by name.
    self_named: Range<usize>,
    models: HashMap<String, ModelEntries>,
    /// The entries that adapters and clusters have for models that the installation has configured
    /// itself. They have no effect on routing.
    overridden: HashMap<String, ModelEntries>,
    default: Option<usize>,
}

/// Mistake in the entries of a registry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {message}")]
pub struct Error {
    /// The path of the entry.
    pub field: String,
    /// What is wrong, and what to do.
    pub message: String,
}

impl Error {
    fn new(field: impl Into<String>, message: impl ToString) -> Self {
        Self { field: field.into(), message: message.to_string() }
    }
}

/// Result of looking up a component's model.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Found<'r> {
    /// The model's entry, or `None` if the model is not listed.
    pub model: Option<&'r Model>,
    /// The model's registrant.
    pub registrant: Option<&'r Registrant>,
}

impl Registry {
    /// Returns the registry that the planner uses if none is configured: the model `kubernetes`,
    /// applied directly.
    pub fn builtin() -> Self {
        Self::from_form(Form::builtin(), None).expect("its registrant is always known")
    }

    /// Builds a registry from entries. Registrants that they refer to but do not contain are taken
    /// from `known`.
    pub fn from_form(form: Form, known: Option<&Self>) -> Result<Self, Error> {
        Self::from_files(form, known, &[])
    }

    /// Builds a registry like [`Self::from_form`]. `files` has the file of each model, if the
    /// models come from files.
    fn from_files(form: Form, known: Option<&Self>, files: &[FileName]) -> Result<Self, Error> {
        let Form { registrants, models, default_registrant } = form;
        let mut registry = Self::default();

        let mut by_name: BTreeMap<String, usize> = BTreeMap::new();
        for (index, registrant) in registrants.into_iter().enumerate() {
            let refuse = |message: &str| Error::new(format!("registrants[{index}].name"), message);
            if registrant.name.is_empty() {
                return Err(refuse("a registrant needs a name"));
            }
            if by_name.insert(registrant.name.clone(), registry.registrants.len()).is_some() {
                let message = format!(
                    "there are two registrants {}; names must be unique",
                    quoted(&registrant.name)
                );
                return Err(refuse(&message));
            }
            registry.registrants.push(registrant);
        }

        let repeated = {
            let mut seen = HashSet::new();
            models.iter().position(|model| !seen.insert((&model.name, &model.version)))
        };
        let mut entries: HashMap<String, Vec<Model>> = HashMap::new();
        for (index, model) in models.into_iter().enumerate() {
            let form::Model { name, version, registrant, chart, is_annotation } = model;
            let field = |key: &str| format!("models[{index}].{key}");
            if name.is_empty() {
                return Err(Error::new(field("name"), "a model needs a name"));
            }

            let registrant = match registrant.as_str() {
                "" if is_annotation => None,
                "" => {
                    let message =
                        format!("model {} has no registrant; set `registrant`", quoted(&name));
                    return Err(Error::new(field("registrant"), message));
                }
                registrant => Some(registry.find_or_adopt(
                    registrant,
                    field("registrant"),
                    &mut by_name,
                    known,
                )?),
            };

            let url = chart.as_ref().map_or("https://", |chart| chart.url.as_str());
            // Without a URL the model has no chart. A plan that needs the chart warns of that.
            if !url.is_empty()
                && !["https://", "oci://"].iter().any(|scheme| url.starts_with(scheme))
            {
                let message = format!(
                    "the chart URL of model {} must start with https:// or oci://",
                    quoted(&name)
                );
                return Err(Error::new(field("chart.url"), message));
            }

            if repeated == Some(index) {
                let version =
                    if version.is_empty() { "without a version".into() } else { quoted(&version) };
                let message = format!(
                    "model {} {version} is listed twice; remove one of the two",
                    quoted(&name)
                );
                return Err(Error::new(field("name"), message));
            }

            let mut model = Model::new(version, registrant, chart, is_annotation);
            model.file = files.get(index).cloned().unwrap_or_default();
            entries.entry(name).or_insert_with(|| Vec::with_capacity(1)).push(model);
        }

        registry.models = entries
            .into_iter()
            .map(|(name, all)| (name, ModelEntries::new(all, &registry.registrants)))
            .collect();

        if !default_registrant.is_empty() {
            let index = registry.find_or_adopt(
                &default_registrant,
                "default_registrant".into(),
                &mut by_name,
                known,
            )?;
            registry.default = Some(index);
        }
        Ok(registry)
    }

    /// Returns the index of the registrant with this name. A registrant that is not in `by_name`
    /// yet is copied from `known`, or is the built-in one. `field` is where the name is written.
    fn find_or_adopt(
        &mut self,
        name: &str,
        field: String,
        by_name: &mut BTreeMap<String, usize>,
        known: Option<&Self>,
    ) -> Result<usize, Error> {
        if let Some(&index) = by_name.get(name) {
            return Ok(index);
        }

        let registrant = known
            .and_then(|known| known.named().find(|registrant| registrant.name == name))
            .cloned()
            .or_else(|| (name == KUBERNETES).then(Registrant::builtin))
            .ok_or_else(|| Error {
                field,
                message: format!("unknown registrant {}; add it to `registrants`", quoted(name)),
            })?;

        self.registrants.push(registrant);
        by_name.insert(name.to_owned(), self.registrants.len() - 1);
        Ok(self.registrants.len() - 1)
    }

    /// Makes the registrant of this name the default, in place of the registry's own. The built-in
    /// registrant is always known, because exported models bring no registrant for the direct path
    /// whose name one could rely on.
    pub(crate) fn set_default(&mut self, name: &str) -> Result<(), Error> {
        let builtin = Registrant::builtin();
        let named: Vec<_> = self.named().filter(|registrant| registrant.name == name).collect();
        let registrant = match named.first().copied() {
            // Meshery's documents can have several registrants of one name.
            Some(first) if named.iter().any(|other| other.address != first.address) => {
                return Err(refuse_default(format!(
                    "there are registrants {} with different addresses; add one with a name of \
                     its own to the registry",
                    quoted(name)
                )));
            }
            Some(first) => first.clone(),
            None if name == builtin.name => builtin,
            // An unknown name is not taken for a new registrant without an adapter, because a
            // misspelled name would then bypass the adapter.
            None => {
                let names =
                    self.named().chain([&builtin]).map(|registrant| quoted(&registrant.name));
                let names = names.sorted().dedup().join(", ");
                return Err(refuse_default(format!(
                    "unknown registrant {}; use one of {names}",
                    quoted(name)
                )));
            }
        };
        self.default = Some(self.index_of(registrant));

        Ok(())
    }

    /// Reports whether the registry has neither a model nor a default registrant, so that no
    /// component can be routed by it.
    fn routes_nothing(&self) -> bool {
        self.models.is_empty() && self.default.is_none()
    }

    /// Returns the number of registrants and of models, for a log line.
    pub fn size(&self) -> (usize, usize) {
        (self.registrants.len(), self.models.values().map(|entries| entries.all.len()).sum())
    }

    /// Returns the names of all models, sorted.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        self.models.keys().chain(self.overridden.keys()).cloned().collect()
    }

    /// Returns the entries of a model, each with its registrant and whether it is overridden.
    pub(crate) fn entries(
        &self,
        name: &str,
    ) -> impl Iterator<Item = (&Model, Option<&Registrant>, bool)> + use<'_> {
        let both = [(self.models.get(name), false), (self.overridden.get(name), true)];
        both.into_iter().flat_map(move |(entries, is_overridden)| {
            entries
                .into_iter()
                .flat_map(|entries| &entries.all)
                .map(move |model| (model, self.registrant(model.registrant), is_overridden))
        })
    }

    pub(crate) fn default_registrant(&self) -> Option<&Registrant> {
        self.registrant(self.default)
    }

    /// Reports whether registrations of this model have no effect. That is always so for
    /// Kubernetes' own kinds: an adapter that registered them would receive every Secret of every
    /// design.
    pub(crate) fn overrides(&self, model: &str) -> bool {
        model == KUBERNETES || self.is_configured(model)
    }

    fn is_configured(&self, model: &str) -> bool {
        self.entries(model)
            .next()
            .is_some_and(|(entry, ..)| entry.source == EntrySource::Configured)
    }

    fn named(&self) -> impl Iterator<Item = &Registrant> {
        self.registrants[..self.self_named.start]
            .iter()
            .chain(&self.registrants[self.self_named.end..])
    }

    fn choose(&self, wanted: Wanted<'_>) -> Option<(&Model, Option<ModelWarning<'_>>)> {
        self.models.get(wanted.model)?.choose(wanted, &self.registrants)
    }

    fn index_of(&mut self, registrant: Registrant) -> usize {
        self.registrants.iter().position(|listed| *listed == registrant).unwrap_or_else(|| {
            self.registrants.push(registrant);
            self.registrants.len() - 1
        })
    }

    fn registrant(&self, index: Option<usize>) -> Option<&Registrant> {
        self.registrants.get(index?)
    }
}

fn refuse_default(message: String) -> Error {
    Error::new("--default-registrant", message)
}

impl Chart {
    /// Returns the size of its texts in bytes. Every step that needs the chart repeats them.
    pub fn bytes(&self) -> usize {
        self.url.len() + self.version.len() + self.namespace.len()
    }
}

impl Registrant {
    /// Returns the size of its texts in bytes. Every step repeats them.
    pub fn bytes(&self) -> usize {
        self.name.len() + self.kind.len() + self.address.bytes()
    }

    /// Returns the registrant of the direct path that exists without a registry.
    pub(crate) fn builtin() -> Self {
        Self { kind: KUBERNETES.into(), ..Self::named(KUBERNETES) }
    }

    /// Creates a registrant without an adapter.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            kind: String::new(),
            address: Address::None,
            protocol: Protocol::Auto,
        }
    }
}

/// The registry of the request on top of the planner's own.
#[derive(Debug, Clone, Copy)]
pub struct Layers<'r> {
    /// The request's entries, which take precedence.
    pub request: Option<&'r Registry>,
    /// The planner's own.
    pub own: &'r Registry,
}

impl<'r> Layers<'r> {
    fn each(self) -> impl Iterator<Item = &'r Registry> {
        self.request.into_iter().chain([self.own])
    }

    /// Looks up a model. Models that are not listed have the default registrant.
    pub fn find(self, name: &str, version: &str) -> Found<'r> {
        self.choose(Wanted { model: name, version, ..Wanted::default() }).0
    }

    /// Looks up the entry for a component.
    pub(crate) fn choose(self, wanted: Wanted<'_>) -> (Found<'r>, Option<ModelWarning<'r>>) {
        for registry in self.each() {
            if let Some((model, model_warning)) = registry.choose(wanted) {
                return (
                    Found { model: Some(model), registrant: registry.registrant(model.registrant) },
                    model_warning,
                );
            }
        }

        if self.each().any(|registry| registry.models.contains_key(wanted.model)) {
            return Default::default();
        }

        let default = self.each().find_map(Registry::default_registrant);
        let cluster = default.is_none().then(|| self.cluster_that_serves(wanted)).flatten();
        (
            Found { model: None, registrant: default.or(cluster) },
            cluster.map(|_| ModelWarning::OtherModel),
        )
    }

    /// Returns the registrant of a cluster that serves the wanted kind, if it is a custom resource.
    /// A cluster knows its custom resources, but not what designs call their models. Kubernetes'
    /// own kinds do not count: every cluster has them, so they say nothing about a model.
    fn cluster_that_serves(
        self,
        Wanted { kind, api_version, .. }: Wanted<'_>,
    ) -> Option<&'r Registrant> {
        if !crate::manifest::is_custom(api_version) {
            return None;
        }

        let (_, registrant, _) = self.own.entries(KUBERNETES).find(|(entry, ..)| {
            entry.source == EntrySource::Cluster && entry.names(kind, api_version)
        })?;
        registrant
    }

    /// Returns the listed versions of a model, for the message if none of them could be chosen.
    pub fn versions(self, name: &str) -> impl Iterator<Item = &'r str> {
        let versions = self.each().filter_map(move |registry| registry.models.get(name));
        versions.flat_map(|entries| &entries.all).map(|entry| entry.version.as_str())
    }

    /// Returns a search for similar model names.
    pub(crate) fn near_misses(self) -> NearMisses<'r> {
        NearMisses { registries: self, search: None, found: HashMap::new() }
    }
}

/// Searches for the model that was most likely meant, once for each wrong name.
pub(crate) struct NearMisses<'r> {
    /// The registries to search.
    pub registries: Layers<'r>,
    search: Option<graph::Slips<'r>>,
    found: HashMap<String, Option<&'r str>>,
}

impl<'r> NearMisses<'r> {
    /// Returns a model with a similar name.
    pub(crate) fn find(&mut self, wrong: &str) -> Option<&'r str> {
        if let Some(meant) = self.found.get(wrong) {
            return *meant;
        }
        let search = self.search.get_or_insert_with(|| {
            let names = self.registries.each().flat_map(|registry| registry.models.keys());
            graph::Slips::new(names.map(String::as_str).sorted_unstable().dedup().collect())
        });

        let meant = search.find(wrong);
        self.found.insert(wrong.to_owned(), meant);
        meant
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registry(models: &[(&str, &str, &str)], default: &str) -> Registry {
        let names: BTreeSet<_> = models.iter().map(|m| m.2).chain([default]).collect();
        let adapter = |name: &str| Registrant {
            address: Address::At { host: name.into(), port: 1 },
            ..Registrant::named(name)
        };
        let form = Form {
            registrants: names.into_iter().filter(|name| !name.is_empty()).map(adapter).collect(),
            models: models
                .iter()
                .map(|(name, version, registrant)| form::Model {
                    name: (*name).into(),
                    version: (*version).into(),
                    registrant: (*registrant).into(),
                    ..Default::default()
                })
                .collect(),
            default_registrant: default.into(),
        };
        Registry::from_form(form, None).expect("a registry")
    }

    fn who(
        own: &Registry,
        request: Option<&Registry>,
        name: &str,
        version: &str,
    ) -> Option<String> {
        Layers { request, own }
            .find(name, version)
            .registrant
            .map(|registrant| registrant.name.clone())
    }

    #[test]
    fn the_exact_version_wins_then_none_then_the_only_registrant() {
        let own = registry(
            &[
                ("a", "1", "x"),
                ("a", "", "y"),
                ("b", "1", "x"),
                ("b", "2", "x"),
                ("c", "1", "x"),
                ("c", "2", "y"),
            ],
            "",
        );
        assert_eq!(who(&own, None, "a", "1").as_deref(), Some("x"));
        assert_eq!(who(&own, None, "a", "9").as_deref(), Some("y"));
        assert_eq!(who(&own, None, "b", "9").as_deref(), Some("x"));
        assert_eq!(who(&own, None, "c", "9"), None);
        assert_eq!(who(&own, None, "d", ""), None);
    }

    #[test]
    fn the_default_stands_behind_models_nobody_lists() {
        let own = registry(&[("c", "1", "x"), ("c", "2", "y")], "z");
        assert_eq!(who(&own, None, "d", "").as_deref(), Some("z"));
        assert_eq!(who(&own, None, "c", "9"), None);
    }

    #[test]
    fn entries_of_the_request_win() {
        let own = registry(&[("a", "1", "x"), ("b", "", "x")], "x");
        let request = registry(&[("a", "", "r")], "q");
        assert_eq!(who(&own, Some(&request), "a", "1").as_deref(), Some("r"));
        assert_eq!(who(&own, Some(&request), "b", "").as_deref(), Some("x"));
        assert_eq!(who(&own, Some(&request), "c", "").as_deref(), Some("q"));
    }

    #[test]
    fn names_that_lead_nowhere_are_refused() {
        let model = |registrant: &str| form::Model {
            name: "a".into(),
            registrant: registrant.into(),
            ..Default::default()
        };
        let form = |models: Vec<form::Model>| Form { models, ..Default::default() };
        let field = |form: Form| Registry::from_form(form, None).expect_err("refused").field;
        assert_eq!(field(form(vec![model("x")])), "models[0].registrant");
        assert_eq!(field(form(vec![model("")])), "models[0].registrant");
        let default = Form { default_registrant: "x".into(), ..Default::default() };
        assert_eq!(field(default), "default_registrant");
        let known = registry(&[("a", "", "x")], "");
        assert!(Registry::from_form(form(vec![model("x")]), Some(&known)).is_ok());
    }
}
