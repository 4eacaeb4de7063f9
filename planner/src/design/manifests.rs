//! Reads Kubernetes manifests as the components of a design. Nothing in them is resolved or
//! renamed.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
};

use switchyard_proto::{
    MAX_STEPS,
    derived::manifest_id,
    hooks::{self, Role},
};

use super::{
    Component, Dependency, Design, Keys, Layout, MOST_ID, Position, Renamed, Unread,
    fields::{Field, Location, wrong_type},
    foreign, identity, kinds,
    same::is_same_object,
};
use crate::{
    budget::{Budget, Spent},
    document::{At, Map, Node, Text, Value},
    files::Origins,
    problem::{Problem, ProblemCode, Problems, quoted},
};

/// Annotation with the objects that an object depends on, as kpt and Config Sync read it.
pub(crate) const DEPENDS_ON: &str = "config.kubernetes.io/depends-on";

/// Number of hooks with one name that are numbered in their ids. Further ones have their position
/// there.
const MOST_OF_ONE_NAME: usize = 20;

pub(super) const LAYOUT: Layout = Layout {
    depends_on: &["metadata", "annotations", DEPENDS_ON],
    configuration: &[],
    namespace: &["metadata", "namespace"],
    labels: &["metadata", "labels"],
    annotations: &["metadata", "annotations"],
};

fn too_many_objects(at: At) -> Problem {
    let message = format!(
        "the input has more than {MAX_STEPS} objects, which is the limit; split it into several \
         deployments"
    );
    Problem::new(ProblemCode::LimitExceeded, "", at, message)
}

/// Reads the objects in some documents.
pub(crate) struct ManifestReader<'r, 't> {
    pub(crate) source: Option<Text<'t>>,
    pub(crate) origins: &'r Origins,
    pub(crate) default_namespace: &'r str,
    pub(crate) problems: &'r mut Problems,
    pub(crate) budget: &'r Budget,
}

/// The objects that do not become components.
pub(crate) struct LeftOut<'t> {
    /// Hooks of an event that never comes.
    pub(crate) hooks: Vec<Component<'t>>,
    /// Further versions of an object in the `crds` folders of a chart.
    pub(crate) repeated: Vec<Component<'t>>,
}

impl<'t> ManifestReader<'_, 't> {
    /// Returns the objects of the documents and of their lists; none if there are too many.
    fn objects_of(&mut self, documents: Vec<Node<'t>>) -> Result<Vec<Component<'t>>, Spent> {
        if let Some(beyond) = documents.get(MAX_STEPS) {
            self.problems.push(too_many_objects(beyond.at));
            return Ok(Vec::new());
        }

        let mut objects = Vec::new();
        for document in documents {
            match foreign::among_manifests(&document, self.origins.name(document.at)) {
                Some(message) => self.problems.push(Problem::new(
                    ProblemCode::NotADesign,
                    "",
                    document.at,
                    message,
                )),
                None => self.flatten(document, &mut objects)?,
            }
        }

        if let Some(beyond) = objects.get(MAX_STEPS) {
            self.problems.push(too_many_objects(beyond.at));
            return Ok(Vec::new());
        }
        Ok(objects)
    }

    /// Returns the objects as a design without id and name. `name` is the one that the request
    /// gives it.
    pub(crate) fn read(
        &mut self,
        documents: Vec<Node<'t>>,
        name: &str,
    ) -> Result<(Design<'t>, LeftOut<'t>), Spent> {
        let mut objects = self.objects_of(documents)?;
        objects.iter_mut().for_each(name_if_generated);
        for object in &mut objects {
            let handling = self.origins.handling(object.at);
            if handling.keeps {
                add_metadata(object, "annotations", "switchyard.dev/keep", "true");
            }
            if handling.is_of_helm_release && role(object) == Role::Ordinary {
                add_metadata(object, "labels", "app.kubernetes.io/managed-by", "Helm");
                add_metadata(object, "annotations", "meta.helm.sh/release-name", name);
                add_metadata(
                    object,
                    "annotations",
                    "meta.helm.sh/release-namespace",
                    self.default_namespace,
                );
            }
        }
        self.identify(&mut objects);
        let repeated = self.take_repeated(&mut objects);
        // The value says whether the object is ordinary. Hooks have an order of their own.
        let mut ids = HashMap::new();
        for object in &objects {
            *ids.entry(object.id.text()).or_default() |= role(object) == Role::Ordinary;
        }
        let never_run =
            objects.extract_if(.., |object| matches!(role(object), Role::LeftOut(_))).collect();
        let mut taken = HashSet::new();
        for object in &mut objects {
            object.depends_on = self.dependencies(object, &ids)?;
            if let Role::Hook(hook) = role(object) {
                // Helm runs any number of hooks with one name.
                let numbered = (1..).map(|n| {
                    if n == 1 { object.id.to_string() } else { format!("{}#{n}", object.id) }
                });
                let id = numbered.take(MOST_OF_ONE_NAME).find(|id| taken.insert(id.clone()));
                let id = id.unwrap_or_else(|| format!("{}#{}", object.id, object.at.offset()));
                object.id.set(hooks::step_id(&hook.events, &id).into());
            }
        }
        let listed = Unread::Manifests(objects.into_iter());
        // Manifests have no id, no name and no references of their own.
        let design = Design::new("".into(), "".into(), listed, Default::default(), self.source);
        Ok((design, LeftOut { hooks: never_run, repeated }))
    }

    /// Takes out the objects in the `crds` folders of a chart that differ from an earlier one with
    /// their name, as those of subcharts may.
    fn take_repeated(&self, objects: &mut Vec<Component<'t>>) -> Vec<Component<'t>> {
        let mut first = HashMap::new();
        let mut differing = HashSet::new();
        for (position, object) in objects.iter().enumerate() {
            let handling = self.origins.handling(object.at);
            if handling.keeps && handling.is_rendered && !object.name.is_missing() {
                let earlier = &objects[*first.entry(object.id.text()).or_insert(position)];
                if earlier.at != object.at
                    && !is_same_object(&earlier.configuration, &object.configuration)
                {
                    differing.insert(object.at.offset());
                }
            }
        }
        objects.extract_if(.., |object| differing.contains(&object.at.offset())).collect()
    }

    /// Adds an object, or the items of a list.
    fn flatten(
        &mut self,
        Node { at, value }: Node<'t>,
        objects: &mut Vec<Component<'t>>,
    ) -> Result<(), Spent> {
        let Value::Map(mut map) = value else {
            let message = || {
                format!(
                    "an item of the list is {}; it must be a Kubernetes object",
                    value.type_name()
                )
            };
            self.problems.add(|| Problem::new(ProblemCode::WrongType, "items", at, message()));
            return Ok(());
        };
        let Some(item_kind) = item_kind(&map) else {
            self.budget.spend(3 * size_of::<Component<'_>>() + 2 * MOST_ID)?;
            objects.extend(self.object(at, map));
            return Ok(());
        };
        let items = match map.remove("items") {
            Some(Node { value: Value::List(items), .. }) => items,
            Some(Node { value: Value::Null, .. }) | None => Vec::new(),
            Some(node) => {
                self.problems.push(wrong_type(&node, "items", "a list"));
                Vec::new()
            }
        };
        for mut item in items {
            // API servers omit both in the items of a typed list.
            if let (Value::Map(object), false) = (&mut item.value, item_kind.is_empty()) {
                let version = map.str_at(&["apiVersion"]).unwrap_or_default();
                for (key, text) in [("kind", item_kind.as_str()), ("apiVersion", version)] {
                    if object
                        .get(key)
                        .is_none_or(|node| node.is_null() || node.as_str() == Some(""))
                    {
                        self.budget.spend(2 * text.len())?;
                        object.set(key, Node::string(item.at, text.to_owned()));
                    }
                }
            }
            self.flatten(item, objects)?;
        }
        Ok(())
    }

    fn object(&mut self, at: At, mut map: Map<'t>) -> Option<Component<'t>> {
        let field = |keys: Keys, node: Option<&Node<'t>>| {
            let text = node.and_then(Node::to_text).unwrap_or_default();
            Field::new(Location { keys, at: node.map(|node| node.at) }, text)
        };
        let kind = map.remove("kind");
        let api_version = map.remove("apiVersion");
        for (key, node) in [("kind", &kind), ("apiVersion", &api_version)] {
            if let Some(node) = node.as_ref().filter(|node| node.is_other_than_string()) {
                self.problems.push(wrong_type(node, key, "a string"));
                return None;
            }
        }
        let name = map.find(&["metadata", "name"]);
        let name = match name.filter(|name| name.is_other_than_string()) {
            // Its type is reported with the other fields of `metadata`.
            Some(node) => {
                Field::reported(Location { keys: &["metadata", "name"], at: Some(node.at) })
            }
            None => field(&["metadata", "name"], name),
        };
        Some(Component {
            position: Position::Manifest,
            at,
            id: field(&[], None),
            name,
            kind: field(&["kind"], kind.as_ref()),
            api_version: field(&["apiVersion"], api_version.as_ref()),
            model: Field::new(Location { keys: &[], at: None }, Cow::Borrowed("kubernetes")),
            model_version: Cow::Borrowed(""),
            annotation: false,
            depends_on: Vec::new(),
            configuration: map,
            rest: Map::default(),
            renamed: Renamed::default(),
        })
    }

    /// Sets the ids. They depend on the scopes of the kinds that the manifests define.
    fn identify(&self, objects: &mut [Component<'t>]) {
        let scopes = identity::Scopes::of(objects.iter());
        for object in objects {
            let group = object.group();
            let kind = &*object.kind;
            let given = identity::namespace(object);
            let namespace =
                if kinds::is_cluster_scoped(group, kind) || scopes.is_cluster_scoped(group, kind) {
                    ""
                } else {
                    given.as_deref().unwrap_or(self.default_namespace)
                };
            let id = manifest_id(group, kind, namespace, &object.name);
            object.id.set(id.into());
        }
    }

    /// Returns the dependencies of an object, by their ids.
    fn dependencies(
        &mut self,
        object: &Component<'t>,
        ids: &HashMap<Cow<'t, str>, bool>,
    ) -> Result<Vec<Dependency<'t>>, Spent> {
        let mut found = Vec::new();
        let Some(node) = object.configuration.find(LAYOUT.depends_on) else {
            return Ok(found);
        };
        let problem = |code, message: String| {
            object.problem_at(code, object.path(LAYOUT.depends_on), node.at, message)
        };
        const FORMS: &str = "write GROUP/namespaces/NAMESPACE/KIND/NAME, or GROUP/KIND/NAME for a \
                             cluster-scoped object, with commas between several; the core group \
                             is empty, as in /namespaces/shop/Secret/db";
        if node.is_other_than_string() {
            let message = format!(
                "`{DEPENDS_ON}` is {} and must be a string; {FORMS}",
                node.value.type_name()
            );
            self.problems.push(problem(ProblemCode::InvalidDependency, message));
        }
        let own = identity::namespace(object);
        let entries = node
            .as_str()
            .unwrap_or_default()
            .split(',')
            .map(str::trim)
            .filter(|entry| !entry.is_empty());
        for (index, entry) in entries.enumerate() {
            self.budget.spend(2 * size_of::<Dependency<'_>>() + entry.len())?;
            let (group, kind, name, namespaces) = match entry.splitn(6, '/').collect::<Vec<_>>()[..]
            {
                [group, "namespaces", namespace, kind, name] => {
                    (group, kind, name, vec![namespace])
                }
                // An object without a namespace in its manifest can only be named in this way.
                [group, kind, name] => (
                    group,
                    kind,
                    name,
                    vec!["", own.as_deref().unwrap_or_default(), self.default_namespace],
                ),
                _ => {
                    let message = || format!("{} does not name an object; {FORMS}", quoted(entry));
                    self.problems.add(|| problem(ProblemCode::InvalidDependency, message()));
                    continue;
                }
            };
            let mut meant =
                namespaces.into_iter().map(|namespace| manifest_id(group, kind, namespace, name));
            match meant.find_map(|id| Some((*ids.get(id.as_str())?, id))) {
                Some((true, id)) => found.push(Dependency { name: id.into(), index, at: node.at }),
                Some((false, _)) => {}
                None => self.problems.add(|| {
                    let message = format!(
                        "depends on {}, which is not among the manifests; correct the entry, add \
                         the object, or remove the entry if the object is deployed separately",
                        quoted(entry)
                    );
                    problem(ProblemCode::UnknownDependency, message)
                }),
            }
        }
        Ok(found)
    }
}

/// Returns the kind of the items if the map is a list of objects; empty for `List`. A custom kind
/// such as `AllowList` may have `items` too, but then it has a name.
fn item_kind(map: &Map<'_>) -> Option<String> {
    let kind = map.get("kind")?.as_str()?;
    let item = kind.strip_suffix("List")?;
    let group = identity::group(map.str_at(&["apiVersion"]).unwrap_or_default());
    let is_named = map.find(&["metadata", "name"]).is_some();
    (map.has("items") && (!is_named || kinds::is_list(group, kind))).then(|| item.to_owned())
}

/// Returns an annotation of an object, if it is a string.
pub(crate) fn annotation<'c>(object: &'c Component<'_>, key: &str) -> Option<&'c str> {
    object.configuration.str_at(&["metadata", "annotations", key])
}

/// Returns whether an object is a hook. The components of a Meshery design never are, as in
/// Meshery.
pub(crate) fn role(object: &Component<'_>) -> Role {
    if object.is_manifest() { Role::of(|key| annotation(object, key)) } else { Role::Ordinary }
}

/// Adds a label or an annotation, unless the object has its own. Malformed metadata is left for its
/// own problem.
fn add_metadata(object: &mut Component<'_>, map: &'static str, key: &'static str, value: &str) {
    let Some(metadata) = object.configuration.get_map("metadata") else {
        return;
    };
    let lacks_key = |entries: &Node<'_>| {
        entries.is_null()
            || entries.as_map().is_some_and(|entries| entries.str_at(&[key]).is_none())
    };
    if metadata.get(map).is_none_or(lacks_key) {
        object
            .configuration
            .map_mut("metadata")
            .map_mut(map)
            .set(key, Node::string(At::START, value.to_owned()));
    }
}

/// Gives a hook that has only `generateName` a placeholder as its name. The executor replaces that
/// in each run.
fn name_if_generated(object: &mut Component<'_>) {
    if !object.name.is_missing() || role(object) == Role::Ordinary {
        return;
    }
    let metadata = object.configuration.map_mut("metadata");
    let Some(prefix) = metadata.str_at(&["generateName"]).filter(|prefix| !prefix.is_empty())
    else {
        return;
    };
    // API servers cut the prefix like this, so that the name fits into a label.
    let name = format!("{}xxxxx", &prefix[..prefix.floor_char_boundary(58)]);
    let Some(prefix) = metadata.remove("generateName") else { return };
    metadata.set("name", Node::string(prefix.at, name.clone()));
    metadata.map_mut("annotations").set(hooks::GENERATE_NAME, prefix);
    object.name.set(name.into());
}
