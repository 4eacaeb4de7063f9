//! Checks an object against its OpenAPI schema, which is built in for Kubernetes' own kinds and
//! otherwise comes from a CRD.
//!
//! Messages contain names of fields, never values of the object.

use std::{collections::HashMap, sync::LazyLock};

use itertools::Itertools as _;
use switchyard_service::{removed_apis, spelling::nearest};

use super::values;
use crate::{
    document::{self, At, LazyPath, Limits, Map, Node, Path, Text, Value},
    problem::{ProblemCode, quoted, shortened},
};

/// Version of Kubernetes whose kinds are known.
const NEWEST: &str = "1.37";
/// Maximum number of findings in one object.
const MOST: usize = 100;

/// The fields and types of Kubernetes' own kinds: by `apiVersion kind`, and by the names that
/// `$ref` uses.
static BUILT_IN: LazyLock<HashMap<String, Node<'static>>> = LazyLock::new(|| {
    let text = include_str!("schemas.json");
    match document::read(Text::new(text), &Limits::for_bytes(text.len())).0.map(|node| node.value) {
        Some(Value::Map(map)) => {
            map.0.into_iter().map(|entry| (entry.key.into_owned(), entry.node)).collect()
        }
        _ => unreachable!("the table is a JSON object"),
    }
});

/// The schema of one of Kubernetes' own kinds, or of a value in it.
#[derive(Clone, Copy)]
pub(crate) struct BuiltIn(&'static Node<'static>);

impl BuiltIn {
    pub(crate) fn of_kind(api_version: &str, kind: &str) -> Option<Self> {
        BUILT_IN.get(&format!("{api_version} {kind}")).map(Self)
    }

    pub(crate) fn field(self, key: &str) -> Option<Self> {
        let schema = resolved(self.0);
        schema.get(&["properties", key]).or(schema.get(&["additionalProperties"])).map(Self)
    }

    pub(crate) fn item(self) -> Option<Self> {
        resolved(self.0).get(&["items"]).map(Self)
    }

    /// Reports whether a patch treats the value in this way: `merge` for a list, or `replace` for a
    /// map.
    pub(crate) fn has_strategy(self, strategy: &str) -> bool {
        text(self.0, "x-kubernetes-patch-strategy")
            .is_some_and(|all| all.split(',').any(|listed| listed == strategy))
    }

    pub(crate) fn merge_key(self) -> Option<&'static str> {
        text(self.0, "x-kubernetes-patch-merge-key")
    }
}

/// Something that an API server refuses.
pub(crate) struct SchemaFinding {
    pub(crate) code: ProblemCode,
    pub(crate) place: Place,
    pub(crate) message: String,
}

/// The part of an object that is wrong.
pub(crate) enum Place {
    ApiVersion,
    Kind,
    Field(Path, At),
}

impl Place {
    fn finding(self, message: String) -> SchemaFinding {
        SchemaFinding { code: ProblemCode::WrongType, place: self, message }
    }
}

/// The CRDs of a design, by group and kind.
#[derive(Default)]
pub(crate) struct Schemas<'d, 't>(HashMap<(&'d str, &'d str), &'d [Node<'t>]>);

impl<'d, 't> Schemas<'d, 't> {
    pub(crate) fn add(&mut self, crd: &'d Map<'t>) {
        if let Some(spec) = crd.get("spec")
            && let Some(group) = text(spec, "group")
            && let Some(kind) = spec.str_at(&["names", "kind"])
            && let Some(versions) = spec.get(&["versions"]).and_then(Node::as_list)
        {
            self.0.insert((group, kind), versions);
        }
    }

    /// Returns what is wrong with an object. Kinds without a known schema have no findings.
    pub(crate) fn check(
        &self,
        object: &Map<'_>,
        api_version: &str,
        kind: &str,
    ) -> Vec<SchemaFinding> {
        let schema = match self.find(api_version, kind) {
            Ok(Some(schema)) => schema,
            Ok(None) => return Vec::new(),
            Err(finding) => return vec![finding],
        };

        let wrong = values::wrong(object, api_version, kind).into_iter();
        let findings = wrong
            .map(|violation| Place::Field(violation.path, violation.at).finding(violation.message));
        let mut walk = Walk(findings.collect());
        walk.fields(resolved(schema), object, At::START, &Path::root, true);
        walk.0
    }

    /// Returns the schema of a kind, or why no cluster serves it.
    fn find(&self, api_version: &str, kind: &str) -> Result<Option<&Node<'t>>, SchemaFinding> {
        let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
        if let Some(versions) = self.0.get(&(group, kind)) {
            let served = versions.iter().filter(|crd_version| is_set(crd_version, "served"));
            let mut names = served
                .clone()
                .filter_map(|crd_version| text(crd_version, "name"))
                .map(quoted)
                .take(10);
            let crd_version =
                served.clone().find(|crd_version| text(crd_version, "name") == Some(version));
            let crd_version = crd_version.ok_or_else(|| {
                Place::ApiVersion.finding(format!(
                    "the CRD of {} does not serve {}; it serves {}",
                    shortened(kind),
                    quoted(version),
                    names.join(", ")
                ))
            })?;
            return Ok(crd_version.get(&["schema", "openAPIV3Schema"]));
        }

        if let Some(schema) = BUILT_IN.get(&format!("{api_version} {kind}")) {
            return Ok(Some(schema));
        }

        if let Some(advice) = removed_apis::advice(api_version, kind) {
            return Err(Place::ApiVersion.finding(advice));
        }

        // Alpha and beta versions gain and lose kinds with each release.
        if !is_stable(api_version) || built_in_kinds().all(|(listed, _)| listed != api_version) {
            return Ok(None);
        }

        let unknown =
            format!("{api_version} has no kind {} up to Kubernetes {NEWEST}", quoted(kind));
        Err(if let Some(other_version) = find_stable_version(group, kind) {
            Place::ApiVersion.finding(format!("{unknown}; it is in {other_version}"))
        } else if let Some(similar) = find_similar_kind(api_version, kind) {
            Place::Kind.finding(format!("{unknown}; did you mean `{similar}`?"))
        } else {
            Place::Kind.finding(unknown)
        })
    }
}

/// Returns the apiVersion and name of each of Kubernetes' own kinds.
fn built_in_kinds() -> impl Iterator<Item = (&'static str, &'static str)> {
    BUILT_IN.keys().filter_map(|key| key.split_once(' '))
}

fn is_stable(api_version: &str) -> bool {
    !api_version.contains("alpha") && !api_version.contains("beta")
}

/// Returns a stable apiVersion that has this kind, if possible in the same group.
fn find_stable_version(group: &str, kind: &str) -> Option<&'static str> {
    built_in_kinds()
        .filter(|&(api_version, listed)| listed == kind && is_stable(api_version))
        .map(|(api_version, _)| api_version)
        .max_by_key(|successor| (super::group(successor) == group, *successor))
}

/// Returns the kind of this apiVersion that a misspelled kind most likely means.
fn find_similar_kind(api_version: &str, kind: &str) -> Option<&'static str> {
    let kinds = built_in_kinds().filter(|&(listed, _)| listed == api_version);
    nearest(kind, kinds.map(|(_, name)| name))
}

struct Walk(Vec<SchemaFinding>);

impl Walk {
    fn add(&mut self, here: LazyPath<'_>, at: At, message: impl FnOnce(&Path) -> String) {
        self.add_as(ProblemCode::WrongType, here, at, message);
    }

    fn add_as(
        &mut self,
        code: ProblemCode,
        here: LazyPath<'_>,
        at: At,
        message: impl FnOnce(&Path) -> String,
    ) {
        if self.0.len() < MOST {
            let path = here();
            let is_reported = self.0.iter().any(
                |finding| matches!(&finding.place, Place::Field(reported, _) if *reported == path),
            );
            if !is_reported {
                let message = message(&path);
                self.0.push(SchemaFinding { code, place: Place::Field(path, at), message });
            }
        }
    }

    fn value(&mut self, schema: &Node<'_>, node: &Node<'_>, here: LazyPath<'_>) {
        let schema = resolved(schema);
        if let Some(wanted) = other_type(schema, &node.value) {
            let is_unquoted =
                wanted == "a string" && matches!(node.value, Value::Bool(_) | Value::Number(_));
            let advice = match &node.value {
                _ if is_unquoted => "; put it in quotes",
                Value::String(text)
                    if text.parse::<f64>().is_ok() || text.parse::<bool>().is_ok() =>
                {
                    "; remove the quotes"
                }
                _ => "",
            };
            let type_name = node.value.type_name();
            return self.add(here, node.at, |path| {
                format!("`{path}` is {type_name} and must be {wanted}{advice}")
            });
        }

        match &node.value {
            Value::Map(map) => self.fields(
                schema,
                map,
                node.at,
                here,
                is_set(schema, "x-kubernetes-embedded-resource"),
            ),
            Value::List(items) => {
                let Some(schema) = schema.get(&["items"]) else { return };
                items
                    .iter()
                    .enumerate()
                    .for_each(|(ix, item)| self.value(schema, item, &|| here().index(ix)));
            }
            Value::String(given)
                if text(schema, "format") == Some("byte") && !values::is_base64(given) =>
            {
                self.add(here, node.at, |path| format!("`{path}` is not base64"));
            }
            Value::String(given)
                if names(schema, "enum").next().is_some()
                    && names(schema, "enum").all(|variant| variant != given) =>
            {
                self.add(here, node.at, |path| {
                    let allowed = names(schema, "enum").take(20).map(quoted).join(", ");
                    format!("`{path}` must be one of {allowed}")
                });
            }
            _ => {}
        }
    }

    /// Checks a map. If `is_object`, the map is a Kubernetes object, and may have apiVersion, kind
    /// and metadata whatever its schema says.
    fn fields(
        &mut self,
        schema: &Node<'_>,
        map: &Map<'_>,
        at: At,
        here: LazyPath<'_>,
        is_object: bool,
    ) {
        let properties = schema
            .get(&["properties"])
            .and_then(Node::as_map)
            .filter(|properties| !properties.is_empty());
        let others = schema.get(&["additionalProperties"]);
        // Unknown fields are reported only if the schema lists all fields. An API server may keep
        // or drop the fields of a map that declares none.
        let is_closed = others.is_none() && !is_set(schema, "x-kubernetes-preserve-unknown-fields");
        let all_fields = if is_closed { properties } else { None };

        for entry in map.iter().filter(|entry| !entry.node.is_null()) {
            let key = entry.key.as_ref();
            let here = &|| here().key(&entry.key);
            let of_entry = match key {
                "apiVersion" | "kind" if is_object => continue,
                "metadata" if is_object => BUILT_IN.get("meta.v1.ObjectMeta"),
                _ => properties.and_then(|properties| properties.get(key)).or(others),
            };
            match (of_entry, all_fields) {
                (Some(schema), _) => self.value(schema, &entry.node, here),
                (None, Some(all_fields)) => {
                    self.add_as(ProblemCode::UnknownKey, here, entry.node.at, |_| {
                        let similar = nearest(key, all_fields.keys());
                        let advice = similar
                            .map_or("the schema has no such field here".into(), |suggestion| {
                                format!("did you mean {}?", quoted(suggestion))
                            });
                        format!("unknown key {}; {advice}", quoted(key))
                    })
                }
                (None, None) => {}
            }
        }

        for key in names(schema, "required")
            .filter(|key| !(is_object && ["apiVersion", "kind", "metadata"].contains(key)))
        {
            if !map.has(key) && !schema.has(&["properties", key, "default"]) {
                self.add(&|| here().key(key), at, |path| {
                    format!("`{path}` is missing, and the CRD requires it")
                });
            }
        }
    }
}

/// Returns the type that the schema asks for, if the value has another. Null means that a field is
/// absent.
fn other_type(schema: &Node<'_>, value: &Value<'_>) -> Option<&'static str> {
    let is_whole = matches!(
        value,
        Value::Number(text) if text.parse::<f64>().is_ok_and(|number| number.fract() == 0.0),
    );

    let (wanted, fits) = match text(schema, "type") {
        _ if is_set(schema, "x-kubernetes-int-or-string") => {
            ("a whole number or a string", is_whole || matches!(value, Value::String(_)))
        }
        Some("string") => ("a string", matches!(value, Value::String(_))),
        Some("integer") => ("a whole number", is_whole),
        Some("number") => ("a number", matches!(value, Value::Number(_))),
        Some("boolean") => ("true or false", matches!(value, Value::Bool(_))),
        Some("array") => ("a list", matches!(value, Value::List(_))),
        Some("object") => ("a map", matches!(value, Value::Map(_))),
        _ => return None,
    };
    (!fits && !matches!(value, Value::Null)).then_some(wanted)
}

fn resolved<'s, 't>(schema: &'s Node<'t>) -> &'s Node<'t> {
    text(schema, "$ref").and_then(|name| BUILT_IN.get(name)).unwrap_or(schema)
}

fn text<'n>(node: &'n Node<'_>, key: &str) -> Option<&'n str> {
    node.str_at(&[key])
}

fn is_set(node: &Node<'_>, key: &str) -> bool {
    node.get(&[key]).is_some_and(Node::is_true)
}

fn names<'n>(schema: &'n Node<'_>, key: &str) -> impl Iterator<Item = &'n str> {
    schema.get(&[key]).and_then(Node::as_list).unwrap_or_default().iter().filter_map(Node::as_str)
}
