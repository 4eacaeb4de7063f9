//! Checks each component by itself: whether it is a drawing, how it is carried out, and whether it
//! can become a Kubernetes object.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, hash_map::Entry},
    sync::{Arc, LazyLock},
};

use itertools::Itertools as _;
use switchyard_service::{dns_name, message::UserMessage};

use super::{
    BadAddress, Operation, PlanOptions, SetAside, Warning, WarningCode, Warnings,
    findings::{Rules, Severity},
    hook_annotations,
    models::Told,
};
use crate::{
    budget::{Budget, Spent},
    design::{
        Component, Components, Location, Position, Renamed, Typo, TypoImpact, manifests,
        same::is_same_object, wrong_type,
    },
    document::{At, Map, Node, Path},
    fleet::{
        Variant,
        change::{Changes, Fate},
        patch::PatchObject,
    },
    manifest::{self, Chosen, Effect, Identity, Rule},
    problem::{Problem, ProblemCode, Problems, quoted, shortened},
    registry::{Chart, Found, Layers, NearMisses, Protocol, Registrant, Wanted},
    route::{self, Route, Unusable},
};

/// A component that is not a drawing, before it becomes a step.
#[derive(Clone)]
pub(super) struct Draft<'t, 'r> {
    pub(super) component: Component<'t>,
    /// Whether it has a `displayName`, which others can depend on, and not only the name of its
    /// object.
    pub(super) displayed: bool,
    /// The name of its object.
    pub(super) name: Cow<'t, str>,
    /// The namespace of its object; `None` for kinds known to be cluster-scoped.
    pub(super) namespace: Option<Cow<'t, str>>,
    pub(super) route: Route,
    pub(super) registrant: Option<&'r Registrant>,
    pub(super) chart: Option<&'r Chart>,
    /// The clusters that it runs on, if not on all of them.
    pub(super) clusters: Option<Arc<[String]>>,
    /// Ids of the components that it depends on and that are left out of the plan.
    pub(super) left_out: Vec<String>,
}

/// A drawing, as far as it is needed to resolve the dependencies that name it.
pub(super) struct Drawing {
    pub(super) position: Option<String>,
}

/// A component that a patch has dropped. Other components may still depend on it, but do not wait
/// for it.
pub(super) struct Dropped {
    pub(super) id: String,
    pub(super) name: String,
    /// A second name by which dependencies can refer to it: the id of a manifest, or the key in a
    /// legacy file.
    pub(super) key: Option<String>,
}

/// All components of a design.
#[derive(Default)]
pub(super) struct Drafts<'t, 'r> {
    pub(super) semantic: Vec<Draft<'t, 'r>>,
    pub(super) set_aside: Vec<SetAside>,
    /// Parallel to `set_aside`.
    pub(super) drawings: Vec<Drawing>,
    pub(super) dropped: Vec<Dropped>,
    /// The ids of identical copies, each with the id of the component that remains.
    pub(super) copies: Vec<(String, String)>,
    /// The keys of identical copies in a legacy file, each with the id of the component that
    /// remains. Dependencies can still refer to these keys.
    pub(super) keys_of_copies: Vec<(String, String)>,
}

/// The registrant of manifests, which are applied directly whatever the registry says.
static DIRECT: LazyLock<Registrant> = LazyLock::new(Registrant::builtin);

/// Memory of a component from here to the response, without its object and its edges: the component
/// itself, its entries in the tables of ids, names and objects, its step, and the step as a
/// message.
const COMPONENT: usize = 2_500;
/// Memory of a drawing.
const DRAWING: usize = 600;
/// Memory of any entry in the list of components: its place in the table of ids.
const ENTRY: usize = 200;
/// Memory of an entry in `dependsOn`, without the id in the response: the entry itself, and an edge
/// in each of a few graphs.
const DEPENDENCY: usize = size_of::<crate::design::Dependency<'static>>() + 64;

impl<'t, 'r> Drafts<'t, 'r> {
    /// Reads all components. Reports the problems of each one, and duplicate ids and objects.
    pub(super) fn read(
        mut components: Components<'t>,
        registries: Layers<'r>,
        options: &'t PlanOptions,
        rules: Rules<'_>,
        problems: &mut Problems,
        warnings: &mut Warnings,
        budget: &Budget,
    ) -> Result<Self, Spent> {
        budget.spend(components.left().saturating_mul(ENTRY))?;

        let mut drafts = Self::default();
        let mut near = registries.near_misses();
        let mut told = Told::default();
        let mut ids: HashMap<Cow<'t, str>, (Cow<'t, str>, At)> =
            HashMap::with_capacity(components.left());
        // Problems of duplicate ids are held back until the end, because they do not count for
        // components that turn out to be identical copies.
        let mut twins: Vec<(usize, Problem)> = Vec::new();
        let default_namespace = options.default_namespace.as_str();
        let installs_charts = options.charts && options.operation == Operation::Deploy;
        // An undeploy or a test without components works on what the clusters have, so there is
        // nothing that a variant could change.
        let uses_variant = components.left() > 0 || options.deploys();
        let variant = if uses_variant { options.variant.as_ref() } else { None };
        let mut changes = variant.map(Variant::changes).unwrap_or_default();
        report_typos(components.typos(), None, rules, problems, warnings);

        while let Some(mut component) = components.next(problems) {
            let mut twin = None;
            match ids.entry(component.id.text()) {
                Entry::Vacant(entry) => {
                    entry.insert((component.name.text(), component.at(component.id.location)));
                }
                // The id of a manifest is that of its object, and objects are compared later.
                Entry::Occupied(_) if component.is_manifest() => {}
                Entry::Occupied(entry) => {
                    let (name, at) = entry.get();
                    let message = format!(
                        "has the same id as component {}; ids must be unique",
                        quoted(name)
                    );
                    budget.spend(2 * size_of::<Problem>() + 500)?;
                    twin = Some(
                        component
                            .problem(ProblemCode::DuplicateId, component.id.location, message)
                            .repeats(*at),
                    );
                }
            }

            let Component { model, model_version: version, kind, api_version, .. } = &component;
            let (found, model_warning) = if component.is_manifest() {
                (Found { model: None, registrant: Some(&DIRECT) }, None)
            } else {
                registries.choose(Wanted {
                    model,
                    version,
                    kind,
                    api_version: api_version.trim_start_matches('/'),
                })
            };

            if component.annotation || found.model.is_some_and(|model| model.is_annotation) {
                budget.spend(DRAWING)?;
                if let Some(problem) = twin {
                    problems.push(problem);
                }
                let Component { id, name, kind, position, .. } = component;
                drafts.drawings.push(Drawing { position: position.key().map(str::to_owned) });
                drafts.set_aside.push(SetAside {
                    component_id: id.to_string(),
                    name: name.to_string(),
                    kind: kind.to_string(),
                });
                continue;
            }

            report_typos(components.typos(), Some(&component), rules, problems, warnings);
            component.read_yaml_text(problems, budget)?;
            if component.change(&mut changes, default_namespace, problems, budget)? == Fate::Dropped
            {
                budget.spend(DRAWING)?;
                let id = component.id.to_string();
                let key = if component.is_manifest() {
                    Some(id.clone())
                } else {
                    component.position.key().map(str::to_owned)
                };
                drafts.dropped.push(Dropped { id, name: component.name.to_string(), key });
                continue;
            }

            for (severity, mistake) in hook_annotations::mistakes(&component) {
                rules.report(severity, mistake, problems, warnings);
            }
            twins.extend(twin.map(|problem| (drafts.semantic.len(), problem)));
            let chart = found.model.and_then(|model| model.chart.as_ref());
            if let Some(model_warning) = model_warning {
                told.of_entry(&component, found, model_warning, warnings);
            }
            if installs_charts && chart.is_none_or(|chart| chart.url.is_empty()) {
                told.of_chart(&component, found, warnings);
            }

            let repeated_bytes =
                found.registrant.map_or(0, Registrant::bytes) + chart.map_or(0, Chart::bytes);
            budget
                .spend(COMPONENT + component.depends_on.len() * DEPENDENCY + 2 * repeated_bytes)?;
            if drafts.semantic.capacity() == 0 {
                // The list is reserved in full, so that nothing is moved later, but only after the
                // budget has had room for the first component.
                drafts.semantic.reserve_exact(components.left() + 1);
            }

            let displayed = !component.name.is_empty();
            let mut check = ComponentChecker {
                component: &mut component,
                near: &mut near,
                rules,
                problems: &mut *problems,
                warnings: &mut *warnings,
            };
            let (name, namespace, route) = check.draft(found, default_namespace);
            let registrant = found.registrant;
            if route == Route::Direct {
                // Only adapters receive the rest of the entry. That rest makes up most of a
                // design's memory, so it is freed at once.
                component.rest = Map::default();
            }

            drafts.semantic.push(Draft {
                component,
                displayed,
                name,
                namespace,
                route,
                registrant,
                chart,
                clusters: None,
                left_out: Vec::new(),
            });
        }

        changes.finish(problems);
        for doubt in variant.into_iter().flat_map(Variant::doubts) {
            rules.report(Severity::Doubt, doubt.clone(), problems, warnings);
        }

        drop(ids);
        drafts.scopes();
        let copies = drafts.same_objects(installs_charts, problems, warnings);
        let duplicates = twins.into_iter().filter(|(index, _)| !copies.contains(index));
        duplicates.for_each(|(_, problem)| problems.push(problem));
        budget.check()?;
        Ok(drafts)
    }

    /// Removes the namespace from objects whose kind the design itself defines as cluster-scoped.
    fn scopes(&mut self) {
        let scopes = manifest::Scopes::of(self.semantic.iter().map(|draft| &draft.component));
        for Draft { component, namespace, .. } in &mut self.semantic {
            if scopes.is_cluster_scoped(component.group(), &component.kind) {
                *namespace = None;
            }
        }
    }

    /// Finds components that describe the same object. Copies become one step, others are refused.
    /// Returns the indexes of the removed copies.
    fn same_objects(
        &mut self,
        installs_charts: bool,
        problems: &mut Problems,
        warnings: &mut Warnings,
    ) -> HashSet<usize> {
        let mut seen: HashMap<Identity<'_>, &Draft<'_, '_>> =
            HashMap::with_capacity(self.semantic.len());
        let mut copies = HashSet::new();
        for (index, draft) in self.semantic.iter().enumerate() {
            let Some(identity) = draft.identity() else { continue };
            if draft.is_hook() {
                continue;
            }
            let entry = match seen.entry(identity) {
                Entry::Vacant(entry) => {
                    entry.insert(draft);
                    continue;
                }
                Entry::Occupied(entry) => entry,
            };

            let first = *entry.get();
            if draft.is_copy_of(first, installs_charts) {
                copies.insert(index);
                self.copies.push((draft.component.id.to_string(), first.component.id.to_string()));
                let key = draft.component.position.key();
                self.keys_of_copies
                    .extend(key.map(|key| (key.to_owned(), first.component.id.to_string())));
                warnings.add(|| draft.copy_of(&first.component));
            } else {
                problems.add(|| draft.same_object_as(&first.component, entry.key()));
            }
        }

        drop(seen);
        if !copies.is_empty() {
            let mut index = 0..;
            self.semantic.retain(|_| index.next().is_none_or(|index| !copies.contains(&index)));
        }
        copies
    }

    /// Returns the invalid addresses, one for each model that needs one.
    pub(super) fn bad_addresses(&self) -> Vec<BadAddress> {
        // Nobody would read more addresses, and they would not fit into a status.
        const MOST: usize = 1_000;
        let mut bad = BTreeSet::new();
        for draft in &self.semantic {
            if let Route::Unusable { why, .. } = &draft.route {
                bad.insert((&*draft.component.model, &**why));
            }
        }

        let addresses = bad.into_iter().take(MOST);
        addresses
            .map(|(model, unusable)| BadAddress {
                model: shortened(model),
                unusable: unusable.clone(),
            })
            .collect()
    }

    /// Warns of invalid addresses, which do not prevent a dry run.
    pub(super) fn warn_of_addresses(&self, warnings: &mut Warnings) {
        for draft in &self.semantic {
            let Route::Unusable { why, .. } = &draft.route else { continue };
            let Unusable { registrant, address, why } = &**why;
            warnings.add(|| {
                let message = format!(
                    "registrant {} of model {} has an invalid address, {}: {why}. Only a dry run \
                     can be planned",
                    quoted(registrant),
                    quoted(&draft.component.model),
                    quoted(address)
                );
                draft.component.model_warning(WarningCode::AddressUnusable, message)
            });
        }
    }

    /// Warns of charts without a URL, and of charts that components need in different namespaces:
    /// cluster-scoped objects of a chart can exist only once.
    pub(super) fn warn_of_charts(&self, default: &str, warnings: &mut Warnings) {
        let mut wanted: HashMap<&str, BTreeMap<&str, &str>> = HashMap::new();
        for draft in &self.semantic {
            // A namespace set for the chart itself is the same for all components.
            let Some(chart) =
                draft.chart.filter(|chart| chart.namespace.is_empty() || chart.url.is_empty())
            else {
                continue;
            };

            let namespace = draft.namespace.as_deref().unwrap_or(default);
            if chart.url.is_empty() {
                warnings.add(|| {
                    let model = quoted(&draft.component.model);
                    let message = format!(
                        "the registry has no URL for the chart of model {model}, so the chart is \
                         not installed"
                    );
                    draft.component.model_warning(WarningCode::ChartMissing, message)
                });
                continue;
            }

            let wanted = wanted.entry(&chart.url).or_default();
            if wanted.contains_key(namespace) {
                continue;
            }
            if let Some((first, component)) = wanted.first_key_value() {
                warnings.add(|| {
                    let message = format!(
                        "this component needs the chart of model {} in namespace {}, but {} needs \
                         it in namespace {}. If the chart has cluster-scoped objects, it is \
                         installed in only one of them; set the chart's `namespace` in the \
                         registry",
                        quoted(&draft.component.model),
                        quoted(namespace),
                        quoted(component),
                        quoted(first)
                    );
                    draft.component.model_warning(WarningCode::ChartNamespaces, message)
                });
            }
            wanted.insert(namespace, &draft.component.name);
        }
    }
}

/// Reports the typos of a component, or of the design.
fn report_typos(
    typos: Vec<Typo>,
    owner: Option<&Component<'_>>,
    rules: Rules<'_>,
    problems: &mut Problems,
    warnings: &mut Warnings,
) {
    for Typo { field, at, message, impact } in typos {
        let within = owner.map_or(Path::root(), |owner| owner.position.path());
        let finding = Problem {
            component: owner.map(Component::subject),
            ..Problem::new(ProblemCode::UnknownKey, within.join(&field.to_string()), at, message)
        };
        let severity = match impact {
            TypoImpact::Empties => Severity::Mistake,
            TypoImpact::Loses => Severity::MistakeUnlessRendered,
        };
        rules.report(severity, finding, problems, warnings);
    }
}

impl Draft<'_, '_> {
    pub(super) fn is_hook(&self) -> bool {
        // The id of every hook has a colon. Most other ids have none, and looking for it is faster
        // than reading the annotations.
        self.component.id.contains(':') && manifests::role(&self.component).hook().is_some()
    }

    /// Reports whether two components that describe the same object are identical. On the direct
    /// path, the version of their model only chooses the chart.
    fn is_copy_of(&self, first: &Self, with_charts: bool) -> bool {
        fn texts<'c>(of: &'c Component<'_>) -> [&'c str; 3] {
            [&of.name, &of.kind, &of.api_version]
        }
        let Component { depends_on, configuration, .. } = &self.component;
        let other = &first.component;
        let names = depends_on.iter().map(|d| &d.name);
        let others = other.depends_on.iter().map(|d| &d.name);

        // An adapter also receives the rest of the entry, in which a copy has its own id and its
        // own place in the drawing.
        const OF_EACH_COPY: [&str; 2] = ["id", "styles"];
        let is_direct = self.route == Route::Direct;
        // A design that puts a cluster-scoped object into two namespaces was meant to have two
        // objects.
        let namespaces = manifest::namespace(&self.component).zip(manifest::namespace(other));

        self.route == first.route
            && (other.is_manifest() || namespaces.is_none_or(|(one, other)| one == other))
            && (!with_charts || self.chart == first.chart)
            && *self.component.model == *other.model
            && (is_direct
                || (self.component.model_version == other.model_version
                    && self.component.rest.same_except(&other.rest, &OF_EACH_COPY)))
            && texts(&self.component) == texts(other)
            && names.eq(others)
            && is_same_object(configuration, &other.configuration)
    }

    fn copy_of(&self, first: &Component<'_>) -> Warning {
        let message = if first.is_manifest() {
            format!("{} is written twice, with the same content; it is applied once", first.id)
        } else {
            format!("is identical to component {}; the two become one step", first.id)
        };
        self.component.warning(self.component.name.location, WarningCode::IdenticalCopy, message)
    }

    fn same_object_as(
        &self,
        first: &Component<'_>,
        Identity { kind, namespace, name, .. }: &Identity<'_>,
    ) -> Problem {
        let place = if namespace.is_empty() {
            quoted(name)
        } else {
            format!("{} in namespace {}", quoted(name), quoted(namespace))
        };

        let kind = shortened(kind);
        let message = if first.is_manifest() {
            format!(
                "{kind} {place} is written twice, with different content; remove or rename one of \
                 the two"
            )
        } else {
            format!(
                "is the same Kubernetes object as component {} ({}): {kind} {place}; give one of \
                 the two a different name or namespace",
                quoted(&first.name),
                first.id,
            )
        };

        let problem = self.component.problem(
            ProblemCode::DuplicateObject,
            self.component.name.location,
            message,
        );
        problem.repeats(first.at(first.name.location))
    }

    /// Returns the identity of the component's object. `None` if it is not known to be one.
    pub(super) fn identity(&self) -> Option<Identity<'_>> {
        let Component { api_version, kind, .. } = &self.component;
        // Types of adapters have no apiVersion and are not objects. A component that lacks its
        // apiVersion by mistake still counts as an object, so that duplicates are reported now and
        // not only after that mistake is fixed.
        let is_object =
            !api_version.is_empty() || (self.registrant.is_some() && self.route == Route::Direct);
        if !is_object || kind.is_empty() || self.name.is_empty() {
            return None;
        }

        Some(Identity {
            group: if api_version.is_empty() { "?" } else { manifest::group(api_version) },
            kind,
            namespace: self.namespace.as_deref().unwrap_or_default(),
            name: &self.name,
        })
    }
}

impl<'t> Component<'t> {
    /// Turns YAML text into objects where Meshery does. A manifest is taken as it is.
    fn read_yaml_text(&mut self, problems: &mut Problems, budget: &Budget) -> Result<(), Spent> {
        if self.is_manifest() {
            return Ok(());
        }

        let Self { configuration, api_version, kind, .. } = self;
        let unreadable = manifest::yaml_text::to_objects(configuration, api_version, kind, budget)?;
        for (path, at) in unreadable {
            let message = format!(
                "`{path}` is a text that is not one YAML map; correct it, or write the map itself"
            );
            let path = self.path_in_configuration(&path);
            problems.push(self.problem_at(ProblemCode::WrongType, path, at, message));
        }
        Ok(())
    }

    fn change(
        &mut self,
        changes: &mut Changes<'_>,
        default_namespace: &str,
        problems: &mut Problems,
        budget: &Budget,
    ) -> Result<Fate, Spent> {
        if changes.is_empty() {
            return Ok(Fate::Kept);
        }

        let (configured, rule) = self.naming();
        let name = manifest::choose(&self.name, &configured, &rule)
            .map(|chosen| chosen.name().to_owned())
            .unwrap_or_default();
        let given = manifest::namespace(self);
        let namespace = given.as_deref().unwrap_or(default_namespace);
        changes.apply(PatchObject { component: self, name: &name, namespace }, problems, budget)
    }

    /// Returns the name in its configuration, and the rule for the names of its kind.
    fn naming(&self) -> (Cow<'t, str>, Rule) {
        let configured = self.configuration.find(&["metadata", "name"]);
        let configured = configured.and_then(Node::to_text).unwrap_or_default();

        let rule = Rule::of(self.group(), &self.kind, |keys| {
            let text = self.configuration.get("spec")?.str_at(keys);
            text.filter(|text| !text.is_empty()).map(str::to_owned)
        });
        (configured, rule)
    }

    pub(super) fn warning(
        &self,
        field: impl Into<Location>,
        code: WarningCode,
        message: String,
    ) -> Warning {
        self.warning_at(self.path(field), code, message)
    }

    pub(super) fn model_warning(&self, code: WarningCode, message: String) -> Warning {
        self.warning(self.model.location, code, message)
    }

    pub(super) fn warning_at(&self, field: Path, code: WarningCode, message: String) -> Warning {
        Warning {
            at: self.at,
            place: None,
            component: self.id.to_string(),
            field: field.into(),
            code,
            message: message.into(),
        }
    }
}

/// The checks of one component.
struct ComponentChecker<'t, 'p, 'r> {
    component: &'p mut Component<'t>,
    near: &'p mut NearMisses<'r>,
    rules: Rules<'p>,
    problems: &'p mut Problems,
    warnings: &'p mut Warnings,
}

impl<'t> ComponentChecker<'t, '_, '_> {
    /// Returns the name, namespace and route of the component's object.
    fn draft(
        &mut self,
        found: Found<'_>,
        default_namespace: &'t str,
    ) -> (Cow<'t, str>, Option<Cow<'t, str>>, Route) {
        if self.component.kind.is_missing() {
            self.missing(ProblemCode::KindMissing, self.component.kind.location, "has no kind");
        }

        let route = match found.registrant {
            Some(registrant) => Route::to(registrant),
            None => {
                let Self { component, near, problems, .. } = self;
                problems.add(|| {
                    let message =
                        route::no_registrant(near, &component.model, &component.model_version);
                    component.problem(ProblemCode::NoRegistrant, component.model.location, message)
                });
                Route::Direct
            }
        };

        // A component without a registrant may have been meant for an adapter, which needs no
        // apiVersion.
        let direct = found.registrant.is_some() && route == Route::Direct;

        self.renamed();
        self.metadata_types();
        self.api_version(direct);
        if direct {
            self.refuse_list();
            self.clean();
            self.annotations();
        }
        if let Some(Protocol::Auto | Protocol::ProcessOam) = route.protocol() {
            self.beside_spec();
        }

        let name = self.name(direct);
        let namespace = self.namespace(default_namespace, direct);
        (name, namespace, route)
    }

    fn report(&mut self, code: ProblemCode, field: Location, message: impl Into<UserMessage>) {
        self.problems.push(self.component.problem(code, field, message));
    }

    fn missing(&mut self, code: ProblemCode, field: Location, what: &str) {
        self.report(code, field, format!("{what}; set `{}`", self.component.path(field)));
    }

    fn warn(&mut self, field: impl Into<Location>, code: WarningCode, message: String) {
        self.warnings.add(|| self.component.warning(field, code, message));
    }

    /// Reports a value that every cluster refuses.
    fn rejected(&mut self, field: impl Into<Location>, code: WarningCode, message: String) {
        let finding = self.component.problem(ProblemCode::WrongType, field.into(), message);
        self.rules.report(Severity::Rejected(code), finding, self.problems, self.warnings);
    }

    /// Warns of keys whose spaces were removed, which is wrong if the user chose them.
    fn renamed(&mut self) {
        let Renamed { first, count } = std::mem::take(&mut self.component.renamed);
        let Some((path, _)) = first.first() else { return };

        let named = first
            .iter()
            .map(|(path, key)| format!("{} → `{}`", quoted(key), shortened(&path.to_string())))
            .join(", ");
        let more = count - first.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let message =
            format!("removed spaces from keys, because no Kubernetes field has any: {named}{more}");
        self.warnings
            .add(|| self.component.warning_at(path.clone(), WarningCode::ValueCorrected, message));
    }

    /// Checks that `metadata`, labels and annotations are maps or missing, and that the namespace
    /// and the name are strings.
    fn metadata_types(&mut self) {
        let component = &*self.component;
        let layout = component.layout();
        let metadata = || component.path(layout.configuration).key("metadata");
        let is_not_a_map = |node: &&Node<'_>| node.is_other_than_map();
        let is_not_a_string = |node: &&Node<'_>| node.is_other_than_string();
        let mut report = |node: &Node<'_>, path: Path, wanted: &str| {
            self.problems.push(wrong_type(node, path, wanted).of(component.subject()));
        };

        if let Some(node) = component.configuration.get("metadata").filter(is_not_a_map) {
            report(node, metadata(), "a map");
        }
        for (key, field) in [("labels", layout.labels), ("annotations", layout.annotations)] {
            if let Some(node) =
                component.configuration.find(&["metadata", key]).filter(is_not_a_map)
            {
                report(node, component.path(field), "a map");
            }
        }
        for key in ["namespace", "name"] {
            if let Some(node) =
                component.configuration.find(&["metadata", key]).filter(is_not_a_string)
            {
                let path = match key {
                    "namespace" => component.path(layout.namespace),
                    _ => metadata().key(key),
                };
                report(node, path, "a string; put it in quotes");
            }
        }
    }

    fn api_version(&mut self, direct: bool) {
        // Old designs have `/v1` for the core group.
        if let Some(bare) = self.component.api_version.strip_prefix('/') {
            let bare = bare.to_owned();
            let message =
                format!("{} is read as {}", quoted(&self.component.api_version), quoted(&bare));
            self.warn(self.component.api_version.location, WarningCode::ValueCorrected, message);
            self.component.api_version.set(bare.into());
        }

        if !direct {
            return;
        }

        let version = &self.component.api_version;
        if version.starts_with("core.oam.dev/") && !self.component.is_manifest() {
            let message = format!(
                "{} is a placeholder in old designs, not an apiVersion of {}; write the real one, \
                 such as apps/v1",
                quoted(version),
                shortened(&self.component.kind)
            );
            self.rejected(version.location, WarningCode::ValueSuspicious, message);
            return;
        }

        if version.is_missing() {
            self.missing(
                ProblemCode::ApiVersionMissing,
                version.location,
                "has no apiVersion, which Kubernetes requires",
            );
        } else if !version.is_empty() && !is_api_version(version) {
            let message = format!(
                "{} is not an apiVersion; write `version`, such as v1, or `group/version`, such \
                 as apps/v1",
                quoted(version)
            );
            self.report(ProblemCode::ApiVersionInvalid, version.location, message);
        } else if let Some(versions) = manifest::instead_of(version) {
            let message = format!(
                "{} was never served by any Kubernetes up to 1.37; the versions of its group are \
                 {}",
                quoted(version),
                versions.join(", ")
            );
            self.rejected(version.location, WarningCode::ValueSuspicious, message);
        }
    }

    fn refuse_list(&mut self) {
        let kind = &self.component.kind;
        if manifest::is_list(self.component.group(), kind) {
            let advice = if self.component.is_manifest() {
                "put the objects under `items`"
            } else {
                "make each item a component of its own"
            };
            let message = format!(
                "{} is a list of objects, which cannot be applied; {advice}",
                shortened(kind)
            );
            self.report(ProblemCode::ListKind, kind.location, message);
        }
    }

    fn annotations(&mut self) {
        for (key, at, why) in manifest::annotations::wrong(&self.component.configuration) {
            let path = self.component.path(self.component.layout().annotations).key(&key);
            let at = self.component.at_value(at);
            let key = shortened(&key);
            let message = format!("invalid annotation `{key}`: {why}");
            let finding =
                self.component.problem_at(ProblemCode::AnnotationInvalid, path, at, message);
            self.rules.report(Severity::Mistake, finding, self.problems, self.warnings);
        }
    }

    fn clean(&mut self) {
        let clean =
            if self.component.is_manifest() { manifest::clean_manifest } else { manifest::clean };
        let Component { configuration, api_version, kind, .. } = &mut *self.component;
        let manifest::Cleaned { server_fields, generate_name, suspicious, more } =
            clean(configuration, api_version, kind);

        if !server_fields.is_empty() {
            let message =
                format!("dropped fields that the API server sets: {}", server_fields.join(", "));
            self.warn(
                self.component.layout().configuration,
                WarningCode::ServerFieldDropped,
                message,
            );
        }
        if generate_name {
            let message = "dropped `generateName`: an object needs a fixed name to be applied";
            self.warn(
                self.component.layout().configuration,
                WarningCode::GenerateNameDropped,
                message.into(),
            );
        }

        for manifest::Suspicion { path, at, message, effect } in suspicious {
            let path = match (&self.component.position, path.to_string().strip_prefix("metadata."))
            {
                // Legacy files have labels and annotations next to the settings.
                (Position::Legacy(_), Some(rest))
                    if rest.starts_with("labels") || rest.starts_with("annotations") =>
                {
                    self.component.position.path().join(rest)
                }
                _ => self.component.path_in_configuration(&path),
            };
            let at = self.component.at_value(at);
            let severity = match effect {
                Effect::Harmless => Severity::Harmless,
                Effect::Refused => Severity::Rejected(WarningCode::ValueSuspicious),
                // Such a component is meant for an adapter, and has a problem that says more.
                Effect::Wrong if self.component.api_version.is_empty() => Severity::Harmless,
                Effect::Wrong => Severity::Mistake,
            };
            let finding = self.component.problem_at(ProblemCode::WrongType, path, at, message);
            self.rules.report(severity, finding, self.problems, self.warnings);
        }
        self.warnings.leave_out(more);

        if self.component.is_manifest() {
            self.repair();
        }
    }

    fn repair(&mut self) {
        let Component { configuration, api_version, kind, .. } = &mut *self.component;
        for finding in manifest::repair::repair(configuration, api_version, kind) {
            let manifest::repair::RepairFinding { path, at, message, result } = finding;
            let code = match result {
                manifest::repair::RepairResult::Corrected => WarningCode::ValueCorrected,
                manifest::repair::RepairResult::Unchanged => WarningCode::ValueSuspicious,
                manifest::repair::RepairResult::Conflict(earlier) => {
                    let problem =
                        self.component.problem_at(ProblemCode::DuplicateKey, path, at, message);
                    self.problems.push(problem.repeats(earlier));
                    continue;
                }
            };
            self.warnings.add(|| Warning { at, ..self.component.warning_at(path, code, message) });
        }
    }

    /// Warns of fields that an adapter loses. An adapter called with ProcessOAM builds the object
    /// from `metadata` and `spec`, and drops the fields next to them. If the configuration has no
    /// `spec`, the adapter uses all of it as the `spec`, which loses nothing if the kind has such a
    /// field. The planner can judge that only for Kubernetes' own kinds.
    fn beside_spec(&mut self) {
        let Component { configuration, api_version, kind, .. } = &*self.component;
        let group = manifest::group(api_version);
        let is_built_in =
            !api_version.is_empty() && (!group.contains('.') || group.ends_with(".k8s.io"));
        if !configuration.has("spec") && !is_built_in {
            return;
        }

        let passed_on = ["apiVersion", "kind", "metadata", "name", "namespace", "spec", "status"];
        let keys = configuration.keys().filter(|key| !passed_on.contains(key));
        let keys: Vec<_> = keys.map(quoted).take(5).collect();
        if !keys.is_empty() {
            let message = format!(
                "an adapter that is called with ProcessOAM receives only `metadata` and `spec` of \
                 the {kind} and loses {}; apply the component directly, or call its adapter with \
                 Provision",
                keys.join(", ")
            );
            self.warn(self.component.layout().configuration, WarningCode::ValueIgnored, message);
        }
    }

    fn name(&mut self, direct: bool) -> Cow<'t, str> {
        let (configured, rule) = self.component.naming();
        let displayed = self.component.name.text();
        let Some(chosen) = manifest::choose(&displayed, &configured, &rule) else {
            if self.component.name.is_missing() {
                let generated = self.component.configuration.find(&["metadata", "generateName"]);
                let what = if generated.is_some() && self.component.is_manifest() {
                    "has only `generateName`, but an object needs a fixed name to be applied \
                     and found again"
                } else {
                    "has no name"
                };
                self.missing(ProblemCode::NameMissing, self.component.name.location, what);
            }
            return Cow::Borrowed("");
        };

        let location = self.component.name.location;
        match chosen {
            Chosen::Over(name, other) if direct => {
                let message = format!(
                    "the object is named {} after the component; the name {} in the configuration \
                     is ignored",
                    quoted(name),
                    quoted(other)
                );
                self.warn(location, WarningCode::NameChosen, message);
            }
            Chosen::Doubtful(name) if direct => {
                let message = format!(
                    "{} is not a valid {} name, so the API server will most likely refuse it; use \
                     {rule}",
                    quoted(name),
                    shortened(&self.component.kind)
                );
                self.rejected(location, WarningCode::NameNotValid, message);
            }
            Chosen::Plain(_) | Chosen::Over(..) | Chosen::Doubtful(_) => {}
        }

        let name = if chosen.name() == displayed { displayed } else { configured };
        if self.component.name.is_empty() {
            self.component.name.set(name.clone());
        }
        name
    }

    fn namespace(&mut self, default: &'t str, direct: bool) -> Option<Cow<'t, str>> {
        if manifest::is_cluster_scoped(self.component.group(), &self.component.kind) {
            return None;
        }

        let given = manifest::namespace(self.component);
        if let Some(namespace) =
            given.as_deref().filter(|namespace| direct && !dns_name::is_label(namespace))
        {
            let message = format!(
                "{} is not a valid namespace: use at most 63 lower-case letters, digits and `-`",
                quoted(namespace)
            );
            self.rejected(self.component.layout().namespace, WarningCode::ValueSuspicious, message);
        }
        Some(given.unwrap_or(Cow::Borrowed(default)))
    }
}

fn is_api_version(text: &str) -> bool {
    match text.split_once('/') {
        Some((group, version)) => is_group_or_version(group) && is_group_or_version(version),
        None => is_group_or_version(text),
    }
}

fn is_group_or_version(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.'))
}
