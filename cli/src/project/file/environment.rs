//! Reads the environments of a project. Each is a fleet with variables.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use switchyard_planner::document::{At, Entry, Map, Node, Value, to_json};

use super::{
    Declared, Extent, ProjectFiles, is_word,
    options::is_on,
    reader::{MappingField, ProjectReader, check_quotes, field, is_extension},
    suggestion,
    variables::{ClusterVariables, Trace, Variables},
};
use crate::input::{error::ReadError, fleet::Fleet};

const OWN_KEYS: &[&str] = &["fleet", "vars", DELETE_DATA];
const DELETE_DATA: &str = "deleteData";
const KEYS_OF_A_FLEET: &[&str] = &["clusters", "overrides", "stages", "onFailure", "prometheus"];
/// The keys of an override that are read for each deployment and cluster.
const CHANGES: [&str; 3] = ["patches", "images", "values"];

pub(super) struct Environment {
    /// Its clusters and stages.
    pub(super) fleet: Fleet,
    pub(super) overrides: Vec<Override>,
    pub(super) deletes_data: bool,
    /// The file that has the overrides, to which their paths are relative.
    pub(super) file: PathBuf,
    /// The names of the variables that the fleet has.
    pub(super) used: Vec<String>,
    /// The variables that decide which clusters it has.
    pub(super) trace: Trace,
    /// The encrypted values in its stages, which the executor has to mask.
    pub(super) secret_values: Vec<String>,
}

pub(super) struct Override {
    pub(super) select: String,
    /// The changes of the override, with their variables not yet replaced.
    pub(super) fields: Map<'static>,
}

/// Checks the keys of all environments.
pub(super) fn check_all(
    reader: &mut ProjectReader<'_>,
    environments: MappingField<'_>,
) -> Option<()> {
    let example = "{prod: {clusters: [{name: CONTEXT}]}}";
    let Some(all) = environments.node.as_map().filter(|all| !all.is_empty()) else {
        return reader.refuse(
            environments.node.at,
            format!("`environments` must be a map with at least one, as in {example}"),
        );
    };

    for Entry { key: name, node } in all.iter() {
        let at = reader.map.start_of_key(name, node.at);
        if !is_word(name) {
            reader.report(
                at,
                "the name of an environment can have up to 63 letters, digits and `-_.`",
            );
        }

        let problems_before = reader.problems.len();
        let Some(fields) = reader.fields(node, "an environment", &[OWN_KEYS, KEYS_OF_A_FLEET])
        else {
            continue;
        };
        let of_a_fleet = fields.iter().find(|entry| KEYS_OF_A_FLEET.contains(&&*entry.key));
        if let (Some(_), Some(Entry { key, node })) = (fields.get("fleet"), of_a_fleet) {
            let at = reader.map.start_of_key(key, node.at);
            reader.report(
                at,
                format!(
                    "beside `fleet`, an environment cannot have `{key}`; move it into that file"
                ),
            );
        } else if fields.get("fleet").or(fields.get("clusters")).is_none()
            && reader.problems.len() == problems_before
        {
            let advice = "add `clusters: [{name: CONTEXT}]` or `fleet: FILE`; a project never \
                          uses the current context";
            reader.report(at, format!("environment {name} has no clusters; {advice}"));
        }
    }
    Some(())
}

/// Returns the environment that `-e` names, or the only one.
pub(super) fn choose<'m>(
    all: &'m Map<'static>,
    named: Option<&str>,
) -> Result<&'m Entry<'static>, ReadError> {
    let names: Vec<_> = all.iter().map(|entry| &*entry.key).collect();
    match (named, &all.0[..]) {
        (None, [only]) => Ok(only),
        (None, _) => {
            Err(ReadError::NoEnvironmentChosen(names.into_iter().map(String::from).collect()))
        }
        (Some(name), _) => all.iter().find(|entry| entry.key == name).ok_or_else(|| {
            let advice = suggestion(name, names.iter().copied());
            let advice = advice.unwrap_or_else(|| format!("give -e one of {}", names.join(", ")));
            ReadError::UnknownEnvironment { name: name.to_owned(), advice }
        }),
    }
}

/// Reports whether some environment declares a variable. One CI job may pass the same `--var` for
/// all environments.
pub(super) fn any_declares(all: &Map<'static>, name: &str) -> bool {
    let vars = all.iter().filter_map(|entry| entry.node.get(&["vars"]));
    vars.flat_map(|vars| vars.as_list().unwrap_or(std::slice::from_ref(vars)))
        .any(|map| map.get(&[name]).is_some())
}

impl Environment {
    /// The selectors of the `deployments` are checked like those of its overrides.
    pub(super) async fn read(
        node: &Node<'static>,
        deployments: &[Declared],
        variables: &Variables,
        extent: Extent,
        files: &mut ProjectFiles<'_>,
    ) -> Result<Self, ReadError> {
        let mut file = files.project().to_owned();
        let mut root = node.clone();
        if let Value::Map(fields) = &mut root.value {
            fields.0.retain(|entry| {
                !["vars", DELETE_DATA].contains(&&*entry.key) && !is_extension(&entry.key)
            });
        }

        let mut reader = files.reader(variables);
        let deletes_data =
            node.as_map().is_some_and(|fields| is_on(&mut reader, fields, DELETE_DATA));
        reader.finish(Some(()))?;

        let mut trace = Trace::default();
        if let Some(named) = node.as_map().and_then(|fields| field(fields, "fleet")) {
            let mut reader = files.reader(variables);
            let name = reader.text(named);
            trace.add(&reader.scope.trace);
            file = files.path(Path::new(&reader.finish(name)?));
            root = files.document(&file, Some(named.node.at)).await?.root;
        }

        let used = super::references::names_in(&to_json(&root)).map(str::to_owned).collect();

        let mut reader = files.reader(variables);
        let mut overrides = Vec::new();
        if let Value::Map(fields) = &mut root.value {
            if extent == Extent::Names {
                fields.0.retain(|entry| entry.key == "clusters");
            }
            overrides = take_overrides(&mut reader, fields);
            add_selectors(fields, deployments, root.at);
            for entry in &mut fields.0 {
                let cluster = if entry.key == "stages" {
                    ClusterVariables::LeftAlone
                } else {
                    ClusterVariables::None
                };
                let mut of_key = ProjectReader::new(files.map(), variables, cluster);
                if entry.key != "overrides" {
                    check_quotes(&mut of_key, &entry.node);
                    entry.node = of_key.resolve(&entry.node).unwrap_or_else(|| entry.node.clone());
                }
                if entry.key == "clusters" {
                    trace.add(&of_key.scope.trace);
                }
                files.refuse_all(&mut of_key.scope.misspellings);
                reader.problems.extend(of_key.problems);
            }
        }
        reader.finish(Some(()))?;

        let mut secret_values = BTreeSet::new();
        for node in ["stages", "prometheus"].into_iter().filter_map(|key| root.get(&[key])) {
            secret_values.extend(files.secret_values_in(to_json(node).as_bytes()));
        }

        let generated = files.map().generate("the environment", &[root]);
        let fleet = Fleet::of(generated, &file)?;
        Ok(Self {
            fleet,
            overrides,
            deletes_data,
            file,
            used,
            trace,
            secret_values: Vec::from_iter(secret_values),
        })
    }
}

/// Takes the changes out of the overrides of a fleet. Only selectors and unknown keys stay, so the
/// fleet can be checked without knowing a cluster.
fn take_overrides(reader: &mut ProjectReader<'_>, fleet: &mut Map<'static>) -> Vec<Override> {
    let Some(Node { value: Value::List(items), .. }) = fleet.get_mut("overrides") else {
        return Vec::new();
    };
    let mut overrides = Vec::new();
    for item in items {
        check_quotes(reader, item);
        let Value::Map(remaining) = &mut item.value else { continue };
        let mut fields =
            Map(remaining.0.extract_if(.., |entry| CHANGES.contains(&&*entry.key)).collect());
        fields.0.retain(|entry| !entry.node.is_null());
        if let Some(select) = remaining.get_mut("select")
            && let Some(resolved) = reader.resolve(select)
        {
            overrides.push(Override {
                select: resolved.as_str().unwrap_or_default().to_owned(),
                fields,
            });
            *select = resolved;
        }
    }
    overrides
}

fn add_selectors(fleet: &mut Map<'static>, deployments: &[Declared], at: At) {
    let mut selectors: Vec<_> = deployments
        .iter()
        .filter_map(|declared| declared.select.as_ref())
        .map(override_with)
        .collect();
    match fleet.get_mut("overrides").map(|overrides| &mut overrides.value) {
        Some(Value::List(items)) => items.append(&mut selectors),
        None | Some(Value::Null) => fleet.set("overrides", Node::new(at, Value::List(selectors))),
        // `overrides` is not a list, so the fleet will be refused anyway.
        Some(_) => {}
    }
}

/// Returns an override that has only this selector.
fn override_with(select: &Node<'static>) -> Node<'static> {
    Node::new(
        select.at,
        Value::Map(Map(vec![Entry { key: "select".into(), node: select.clone() }])),
    )
}
