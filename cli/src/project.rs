//! A project: the deployments of a team in one file, with their order, their environments and their
//! variables.
//!
//! [`Project::read`] finds the deployments of one environment and their clusters.
//! [`Project::describe`] reads the files of one of them. Neither contacts a cluster.

pub(crate) mod changes;
mod deployments;
mod describe;
mod environment;
mod files;
pub(crate) mod objects;
mod options;
pub(crate) mod order;
mod reader;
pub(crate) mod records;
pub(crate) mod schedule;
mod source;
mod variables;
mod vars;

use std::{cell::RefCell, collections::HashSet, env};

use switchyard_planner::document::{Map, Node, to_json};
use switchyard_proto::v1::{Problem, Warning};

pub(crate) use self::{deployments::Declared, describe::Described, files::ProjectFiles};
use self::{
    environment::Environment,
    reader::{ProjectReader, field},
    variables::{ClusterVariables, Variables},
};
use crate::{
    args::{self, Selection},
    deployment::{fleet::Fleet, originals},
    error::Error,
    render,
};

const KEYS: &[&str] = &["name", "vars", "environments", "defaults", "deployments"];

/// A project in one of its environments.
pub(crate) struct Project<'a> {
    pub(crate) name: String,
    /// The deployments of the environment, each after its needs.
    pub(crate) deployments: Vec<Declared>,
    environment: Environment<'a>,
    variables: Variables,
    /// The names given with `--var` that the project file neither declares nor uses, and that no
    /// other file has used so far.
    unused: RefCell<HashSet<String>>,
}

/// What a command reads of a project.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    All,
    /// What is needed to find its deployments, so that the other variables can stay unset.
    Names,
}

/// A deployment that a command is about.
pub(crate) struct SelectedDeployment<'p> {
    pub(crate) declared: &'p Declared,
    pub(crate) clusters: Vec<String>,
    /// The positions of its needs among the selected deployments.
    pub(crate) needs: Vec<usize>,
}

impl<'a> Project<'a> {
    pub(crate) async fn read(
        flags: &args::ProjectArgs,
        extent: Extent,
        files: &mut ProjectFiles<'a>,
    ) -> Result<Self, Error> {
        let map = files.map();
        let root = files.document(flags.file(), None).await?.root;
        let mut variables = Variables::default();
        let mut reader = ProjectReader::new(map, &variables, ClusterVariables::None);
        let outline = outline(&mut reader, &root);
        let (name, fields) = reader.finish(outline).map_err(|problems| files.show(&problems))?;

        let environments =
            fields.get("environments").and_then(Node::as_map).cloned().unwrap_or_default();
        let chosen = environment::choose(&environments, flags.environment.as_deref())?;

        variables.environment = chosen.key.to_string();
        variables.of_process = env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
            .collect();
        let mut unused: HashSet<_> = flags.vars.iter().map(|(name, _)| name.clone()).collect();
        for vars in [fields.get("vars"), chosen.node.get(&["vars"])].into_iter().flatten() {
            vars::add(&mut variables, vars, &flags.vars, files).await?;
        }

        unused.retain(|name| {
            !variables.declared.contains_key(name)
                && !environment::any_declares(&environments, name)
        });
        let text = to_json(&root);
        unused.retain(|name| !variables::names_in(&text).any(|used| used == name));
        vars::set(&mut variables, &flags.vars);

        let mut reader = ProjectReader::new(map, &variables, ClusterVariables::None);
        let read = deployments::read(&mut reader, &fields, &environments, &variables.environment);
        let (deployments, warnings) =
            reader.finish(read).map_err(|problems| files.show(&problems))?;
        let environment =
            Environment::read(&chosen.node, &deployments, &variables, extent, files).await?;
        unused.retain(|name| !environment.used.contains(name));

        let project = Self { name, deployments, environment, variables, unused: unused.into() };
        if extent == Extent::All {
            warn(&warnings, files);
        }
        Ok(project)
    }

    pub(crate) fn environment(&self) -> &str {
        &self.variables.environment
    }

    pub(crate) fn fleet(&self) -> &Fleet<'a> {
        &self.environment.fleet
    }

    /// Returns what the clusters record of the fleet; `None` if it has no overrides.
    pub(crate) fn fleet_name(&self) -> Option<String> {
        if self.environment.overrides.is_empty() { None } else { self.fleet().name() }
    }

    /// Warns of selectors that are valid but most likely not meant. With `is_strict`, fails
    /// instead.
    pub(crate) fn check_selectors(
        &self,
        is_strict: bool,
        files: &ProjectFiles<'_>,
    ) -> Result<(), Error> {
        let fleet_warnings = self.fleet().warnings();
        if is_strict && !fleet_warnings.is_empty() {
            return Err(files.show(&fleet_warnings));
        }
        warn(&fleet_warnings, files);
        Ok(())
    }

    /// Fails if `--var` has named a variable that no file declares or uses. Call this after all
    /// files have been read.
    pub(crate) fn check_vars(&self) -> Result<(), Error> {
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
        Err(Error::Usage(format!(
            "--var names {name}, which is no variable of the project; {advice}"
        )))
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
    ) -> Result<Vec<SelectedDeployment<'_>>, Error> {
        let names: Vec<_> =
            self.deployments.iter().map(|declared| declared.name.as_str()).collect();
        let needs: Vec<_> =
            self.deployments.iter().map(|declared| declared.needs.clone()).collect();
        let place = format!("project {} in environment {}", self.name, self.environment());
        let chosen = order::chosen(&names, &needs, selection).map_err(|name| {
            let advice = suggestion(name, names.iter().copied());
            let advice = advice.unwrap_or_else(|| "`switchyard plan` lists its deployments".into());
            Error::Usage(format!("{place} has no deployment {name}; {advice}"))
        })?;

        let part: Vec<_> = chosen
            .into_iter()
            .filter(|&position| !self.clusters_of(&self.deployments[position], clusters).is_empty())
            .collect();
        if part.is_empty() {
            return Err(Error::Usage(format!(
                "no deployment of {place} is left by --only, --except and --context"
            )));
        }

        let selected = part.iter().zip(order::within(&needs, &part)).map(|(&position, needs)| {
            let declared = &self.deployments[position];
            SelectedDeployment { declared, clusters: self.clusters_of(declared, clusters), needs }
        });
        Ok(selected.collect())
    }
}

/// Checks all that needs no variable, and returns the name of the project and its keys.
fn outline(reader: &mut ProjectReader<'_>, root: &Node<'static>) -> Option<(String, Map<'static>)> {
    let fields = reader.fields(root, "a project", &[KEYS])?;

    // A missing key is not reported beside an unknown one, which may be its misspelling.
    let may_lack_keys = reader.problems.is_empty();
    for (key, example) in [
        ("name", "name: platform"),
        ("environments", "environments: {prod: {clusters: [{name: CONTEXT}]}}"),
        ("deployments", "deployments: [{name: shop, manifests: [shop/]}]"),
    ] {
        if may_lack_keys && fields.get(key).is_none() {
            reader.refuse::<()>(root.at, format!("a project needs `{key}`, as in `{example}`"));
        }
    }

    if let Some(environments) = field(&fields, "environments") {
        environment::check_all(reader, environments);
    }
    deployments::check_all(reader, &fields);

    let name = field(&fields, "name")?;
    let text = reader.plain_text(name)?;
    if !is_word(&text) {
        return reader.refuse(
            name.node.at,
            "the name of a project can have up to 63 letters, digits and `-_.`",
        );
    }
    Some((text, fields))
}

/// Reports whether a text can be the name of a project or an environment.
fn is_word(text: &str) -> bool {
    (1..=63).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Returns a question about the most similar of the `known` names; `None` if none is similar.
fn suggestion<'k>(name: &str, known: impl Iterator<Item = &'k str>) -> Option<String> {
    let distances = known.map(|known| {
        (strsim::damerau_levenshtein(&name.to_lowercase(), &known.to_lowercase()), known)
    });
    let (distance, nearest) = distances.min()?;
    if distance <= name.len().div_ceil(3).min(2) {
        Some(format!("did you mean `{nearest}`?"))
    } else {
        None
    }
}

fn warn(problems: &[Problem], files: &ProjectFiles<'_>) {
    for problem in problems {
        let Problem { message, at, files: names, .. } = files.map().original_problem(problem);
        let file = names.into_iter().next().unwrap_or_default();
        let warning =
            Warning { code: "PROJECT_DOUBTFUL".into(), message, at, file, ..Warning::default() };
        files.screen().note(&render::warning(&warning, &originals(files.screen())));
    }
}
