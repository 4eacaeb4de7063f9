//! A project: the deployments of a team in one file, with their order, their environments and their
//! variables.
//!
//! [`Project::read`] finds the deployments of one environment and their clusters.
//! [`Project::describe`] reads the files of one of them. Neither contacts a cluster.

pub(crate) mod changes;
mod declared;
mod deployments;
mod describe;
mod environment;
mod files;
mod inputs;
mod misuse;
mod options;
mod reader;
mod references;
mod source;
#[cfg(test)]
mod tests;
mod variables;
mod vars;

use std::{
    cell::RefCell,
    collections::{BTreeSet, HashSet},
    env, io,
    path::{Path, PathBuf},
};

use switchyard_planner::document::{Entry, Map, Node, to_json};
use switchyard_proto::v1::{Problem, Warning};
use switchyard_service::digest;

pub(crate) use self::{declared::Declared, describe::Described, files::ProjectFiles};
use self::{
    environment::Environment,
    inputs::ProjectInput,
    reader::{ProjectReader, field},
    variables::Variables,
    vars::{MapRule, VarsReader},
};
use super::decide::{
    order::{self, Selection},
    ownership::{NO_VALUES, Owner},
    records::NamespacedName,
};
use crate::input::{error::ReadError, fleet::Fleet, listener::Notice};

const KEYS: &[&str] = &[
    "name",
    "vars",
    "mergeVars",
    "inputs",
    "environments",
    "defaults",
    "deployments",
    "healthRules",
];

/// A project in one of its environments.
pub(crate) struct Project {
    pub(crate) name: String,
    /// The deployments of the environment, each after its needs.
    pub(crate) deployments: Vec<Declared>,
    /// The names of all its environments.
    pub(crate) environments: Vec<String>,
    pub(crate) health_rules: Option<PathBuf>,
    /// See [`Owner::values`].
    values: String,
    /// The variables on which names, namespaces or clusters depend.
    place_variables: BTreeSet<String>,
    environment: Environment,
    variables: Variables,
    /// The names given with `--var` that the project file neither declares nor uses, and that no
    /// other file has used so far.
    unused: RefCell<HashSet<String>>,
}

/// The environment that is read, and the values for its variables from outside the files.
#[derive(Clone, Copy)]
pub(crate) struct EnvironmentChoice<'a> {
    /// `None` if the project has only one.
    pub(crate) name: Option<&'a str>,
    pub(crate) vars: &'a [(String, String)],
}

/// What a command reads of a project.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    All,
    /// What is needed to find its deployments, so that the other variables can stay unset.
    Names,
    /// All, with placeholders for the variables that have no value. This is for finding out which
    /// objects the deployments declare that a command is not about.
    Objects,
}

/// What can be read of a project without its variables.
struct Outline {
    name: String,
    fields: Map<'static>,
    inputs: Vec<ProjectInput>,
    maps: MapRule,
}

/// A deployment that a command is about.
pub(crate) struct SelectedDeployment<'p> {
    pub(crate) declared: &'p Declared,
    pub(crate) clusters: Vec<String>,
    /// The positions of its needs among the selected deployments.
    pub(crate) needs: Vec<usize>,
    /// Those of them that must be ready, and not only applied.
    pub(crate) ready_needs: Vec<usize>,
}

impl Project {
    pub(crate) async fn read(
        choice: EnvironmentChoice<'_>,
        extent: Extent,
        files: &mut ProjectFiles<'_>,
    ) -> Result<Self, ReadError> {
        let path = files.project().to_owned();
        let root = match files.document(&path, None).await {
            Err(ReadError::Unreadable { source, .. })
                if source.kind() == io::ErrorKind::NotFound =>
            {
                return Err(ReadError::NoProject(path));
            }
            read => read?.root,
        };
        let no_variables = Variables::default();
        let mut reader = files.reader(&no_variables);
        let outline = outline(&mut reader, &root);
        let outline = reader.finish(outline)?;
        let fields = &outline.fields;

        let environments =
            fields.get("environments").and_then(Node::as_map).cloned().unwrap_or_default();
        let chosen = environment::choose(&environments, choice.name)?;
        let (variables, mut unused) =
            read_variables(&outline, chosen, choice.vars, extent, files).await?;
        let text = to_json(&root);
        let in_text: HashSet<_> = references::names_in(&text).collect();
        unused.retain(|name| {
            !in_text.contains(name.as_str()) && !environment::any_declares(&environments, name)
        });

        let mut reader = files.reader(&variables);
        inputs::check_types(&mut reader, &outline.inputs, &variables);
        let health_rules = field(fields, "healthRules").and_then(|field| reader.text(field));
        let read = deployments::read(&mut reader, fields, &environments, &chosen.key, extent);
        files.refuse_all(&mut reader.scope.misspellings);
        let (deployments, warnings) = reader.finish(read)?;
        let environment =
            Environment::read(&chosen.node, &deployments, &variables, extent, files).await?;
        unused.retain(|name| !environment.used.contains(name));
        if extent == Extent::All {
            warn(&warnings, files);
        }

        let mut trace = environment.trace.clone();
        for declared in &deployments {
            trace.add(&declared.place_trace);
        }
        let parts = trace.from_outside.iter().flat_map(|(reference, value)| [reference, value]);
        let values = if trace.from_outside.is_empty() {
            NO_VALUES.into()
        } else {
            digest::short(digest::of(parts))
        };

        Ok(Self {
            name: outline.name,
            deployments,
            environments: environments.iter().map(|entry| entry.key.to_string()).collect(),
            health_rules: health_rules.map(|name| files.path(Path::new(&name))),
            values,
            place_variables: trace.used,
            environment,
            variables,
            unused: unused.into(),
        })
    }

    /// Returns the names of the environments in a project's file.
    pub(crate) async fn environments_in(
        files: &mut ProjectFiles<'_>,
    ) -> Result<Vec<String>, ReadError> {
        let path = files.project().to_owned();
        let root = files.document(&path, None).await?.root;
        let environments = root.get(&["environments"]).and_then(Node::as_map);
        Ok(environments
            .into_iter()
            .flat_map(Map::iter)
            .map(|entry| entry.key.to_string())
            .collect())
    }

    /// Reports whether the environment has `deleteData: true`.
    pub(crate) fn deletes_data(&self) -> bool {
        self.environment.deletes_data
    }

    pub(crate) fn owner(&self) -> Owner<'_> {
        Owner { project: &self.name, environment: self.environment(), values: &self.values }
    }

    /// Returns the deployments that the file has for a cluster.
    pub(crate) fn places_on(&self, cluster: &str) -> Vec<NamespacedName<'_>> {
        let on_cluster = self
            .deployments
            .iter()
            .filter(|declared| !self.clusters_of(declared, &[cluster.to_owned()]).is_empty());
        on_cluster.map(Declared::place).collect()
    }

    pub(crate) fn environment(&self) -> &str {
        &self.variables.environment
    }

    pub(crate) fn fleet(&self) -> &Fleet {
        &self.environment.fleet
    }

    /// Returns what the clusters record of the fleet; `None` if a run without the project
    /// would lose neither overrides nor stages.
    pub(crate) fn fleet_name(&self) -> Option<String> {
        let matters = !self.environment.overrides.is_empty() || self.fleet().has_stages();
        if matters { self.fleet().name() } else { None }
    }

    /// Warns of checks and maps of variables that may mislead. With `is_strict`, fails instead.
    pub(crate) fn report_doubts(
        &self,
        is_strict: bool,
        files: &mut ProjectFiles<'_>,
    ) -> Result<(), ReadError> {
        let doubts = [self.fleet().warnings(), files.take_doubts()].concat();
        if is_strict && !doubts.is_empty() {
            return Err(doubts.into());
        }
        warn(&doubts, files);
        Ok(())
    }

    /// Fails if a variable does not do what is meant, or if `--var` has named a variable that no
    /// file declares or uses. Call this after all files have been read.
    pub(crate) fn check_vars(&self, files: &mut ProjectFiles<'_>) -> Result<(), ReadError> {
        let mistakes = files.take_mistakes();
        if !mistakes.is_empty() {
            return Err(mistakes.into());
        }

        let unused = self.unused.borrow();
        let Some(name) = unused.iter().min() else { return Ok(()) };

        let declared = self
            .variables
            .declared
            .keys()
            .filter(|candidate| !unused.contains(*candidate))
            .map(String::as_str);
        let advice = suggestion(name, declared)
            .unwrap_or_else(|| "declare it in `vars`, or leave the flag out".into());
        Err(ReadError::UnknownVariable { name: name.clone(), advice })
    }

    /// Returns those of `clusters` that a deployment is for.
    pub(crate) fn clusters_of(&self, declared: &Declared, clusters: &[String]) -> Vec<String> {
        let selector = declared.select.as_ref().and_then(Node::as_str).unwrap_or("*");
        clusters.iter().filter(|cluster| self.fleet().selects(selector, cluster)).cloned().collect()
    }

    /// Returns the deployments that the flags choose and that have one of these clusters, each
    /// after its needs.
    pub(crate) fn choose(
        &self,
        selection: &Selection,
        clusters: &[String],
    ) -> Result<Vec<SelectedDeployment<'_>>, ReadError> {
        let names: Vec<_> =
            self.deployments.iter().map(|declared| declared.name.as_str()).collect();
        let needs: Vec<_> =
            self.deployments.iter().map(|declared| declared.needs.clone()).collect();
        let place = format!("project {} in environment {}", self.name, self.environment());
        let chosen = order::chosen(&names, &needs, selection).map_err(|name| {
            let advice = suggestion(name, names.iter().copied());
            let advice = advice.unwrap_or_else(|| "`switchyard plan` lists its deployments".into());
            ReadError::UnknownDeployment { place: place.clone(), name: name.to_owned(), advice }
        })?;

        let part: Vec<_> = chosen
            .into_iter()
            .filter(|&position| !self.clusters_of(&self.deployments[position], clusters).is_empty())
            .collect();
        if part.is_empty() {
            return Err(ReadError::NothingSelected { place });
        }

        let selected = part.iter().zip(order::within(&needs, &part)).map(|(&position, needs)| {
            let declared = &self.deployments[position];
            let ready =
                declared.ready_needs.iter().filter_map(|need| part.binary_search(need).ok());
            let clusters = self.clusters_of(declared, clusters);
            SelectedDeployment { declared, clusters, needs, ready_needs: ready.collect() }
        });
        Ok(selected.collect())
    }
}

/// Returns the variables of an environment, and the names of those that only `--var` has declared.
async fn read_variables(
    outline: &Outline,
    environment: &Entry<'static>,
    vars: &[(String, String)],
    extent: Extent,
    files: &mut ProjectFiles<'_>,
) -> Result<(Variables, HashSet<String>), ReadError> {
    let mut variables = Variables {
        environment: environment.key.to_string(),
        of_process: env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
            .collect(),
        has_placeholders: extent == Extent::Objects,
        ..Variables::default()
    };
    inputs::declare(&outline.inputs, &mut variables);

    let given = inputs::given(&outline.inputs, vars, &variables)?;
    let reader = VarsReader { given: &given, maps: outline.maps, extent };
    for vars in [outline.fields.get("vars"), environment.node.get(&["vars"])].into_iter().flatten()
    {
        reader.add(&mut variables, vars, files).await?;
    }

    let names = given.iter().filter_map(|given| given.path.split('.').next());
    let undeclared =
        names.filter(|name| !variables.declared.contains_key(*name)).map(str::to_owned).collect();
    for given in &given {
        vars::set(&mut variables, given)?;
    }

    inputs::read_files(&outline.inputs, &mut variables, files).await?;
    Ok((variables, undeclared))
}

/// Checks all that needs no variable.
fn outline(reader: &mut ProjectReader<'_>, root: &Node<'static>) -> Option<Outline> {
    let fields = reader.fields(root, "a project", &[KEYS])?;

    // A missing key is not reported beside an unknown one, which may be its misspelling.
    let may_lack_keys = reader.problems.is_empty();
    for (key, example) in [
        ("name", "name: platform"),
        ("environments", "environments: {prod: {clusters: [{name: CONTEXT}]}}"),
        ("deployments", "deployments: [{name: shop, manifests: [shop/]}]"),
    ] {
        if may_lack_keys && fields.get(key).is_none() {
            reader.report(root.at, format!("a project needs `{key}`, as in `{example}`"));
        }
    }

    if let Some(environments) = field(&fields, "environments") {
        environment::check_all(reader, environments);
    }
    deployments::check_all(reader, &fields);
    let inputs = inputs::read(reader, &fields);
    let maps = match field(&fields, "mergeVars").and_then(|field| reader.flag(field)) {
        Some(true) => MapRule::Merge,
        Some(false) => MapRule::Replace,
        None => MapRule::ReplaceAndWarn,
    };

    let name = field(&fields, "name")?;
    let text = reader.plain_text(name)?;
    if !is_word(&text) {
        return reader.refuse(
            name.node.at,
            "the name of a project can have up to 63 letters, digits and `-_.`",
        );
    }
    Some(Outline { name: text, fields, inputs: inputs?, maps })
}

/// Reports whether a text can be the name of a project or an environment.
fn is_word(text: &str) -> bool {
    (1..=63).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Returns a question about the most similar of the `known` names; `None` if none is similar.
fn suggestion<'k>(name: &str, known: impl Iterator<Item = &'k str>) -> Option<String> {
    let nearest = switchyard_service::spelling::nearest(name, known)?;
    Some(format!("did you mean `{nearest}`?"))
}

fn warn(problems: &[Problem], files: &ProjectFiles<'_>) {
    for problem in problems {
        let Problem { message, at, files: names, .. } = files.map().original_problem(problem);
        let file = names.into_iter().next().unwrap_or_default();
        let warning =
            Warning { code: "PROJECT_DOUBTFUL".into(), message, at, file, ..Warning::default() };
        files.listener().notice(Notice::Doubtful(warning));
    }
}
