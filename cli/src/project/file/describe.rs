//! Reads the files, values and patches of a project's deployment for each of its clusters.

use std::{collections::HashMap, path::Path};

use switchyard_planner::chart::values::Argument;
use switchyard_planner::{
    document::{At, Entry, Format, Map, Node, Value, to_json},
    encoding,
};
use switchyard_proto::{presentable, v1::File};

use super::{
    Declared, Project, ProjectFiles,
    changes::{self, DeploymentOverrides, OverrideEntry},
    environment::Override,
    files::beside,
    misuse,
    options::Options,
    reader::{MappingField, ProjectReader, field},
    references::has_variable,
    source,
    variables::{ClusterVariables, Variables},
};
use crate::input::{
    deployment_source::{ClusterGroup, DeploymentSource},
    error::ReadError,
    kustomize,
};

/// Stands for the `*` of a pattern whose clusters are not known.
const ANY: &str = "x";

/// What the project says of a deployment beside its name and its needs.
pub(crate) struct Described {
    pub(crate) source: DeploymentSource,
    pub(crate) groups: Vec<ClusterGroup>,
    pub(crate) changes: DeploymentOverrides,
    pub(crate) options: Options,
    /// Whether it depends on a variable on which the environment's names, namespaces or clusters
    /// depend.
    pub(crate) uses_values: bool,
    /// Whether its run does not wait, so that the command has to do that afterwards.
    pub(crate) is_awaited_later: bool,
}

/// What becomes of the variables in a deployment's manifests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Substitution {
    On,
    Off,
    /// The deployment does not say, so its user may expect them to be replaced.
    OffByDefault,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FileRole {
    Manifests,
    Values,
}

/// Reads the input of one cluster.
struct ClusterInputReader<'r, 'f> {
    reader: ProjectReader<'r>,
    files: &'r mut ProjectFiles<'f>,
    group: ClusterGroup,
    changes: Vec<OverrideEntry>,
    variables: &'r Variables,
}

impl Project {
    /// With `resets_values`, a chart without `values` gets its defaults on purpose.
    pub(crate) async fn describe(
        &self,
        declared: &Declared,
        clusters: &[String],
        resets_values: bool,
        files: &mut ProjectFiles<'_>,
    ) -> Result<Described, ReadError> {
        let mut reader = files.reader(&self.variables);
        let mut options = Options::for_deploy(&mut reader, &declared.fields);
        let source = source::read(&mut reader, declared, resets_values, files);
        let substitution =
            match field(&declared.fields, "substitute").and_then(|field| reader.flag(field)) {
                Some(true) => Substitution::On,
                Some(false) => Substitution::Off,
                None => Substitution::OffByDefault,
            };
        let mut trace = declared.place_trace.clone();
        trace.add(&reader.scope.trace);
        files.refuse_all(&mut reader.scope.misspellings);
        let source = reader.finish(source)?;
        // The clusters record the version in plain text, and show it to later commands.
        options.app_version = options.app_version.map(|text| files.listener().masked(&text));
        let own_secret_values = files.secret_values_with_variables();

        let mut groups = Vec::<(ClusterGroup, Vec<OverrideEntry>)>::new();
        // Clusters with the same overrides share a group, unless its input uses a cluster's
        // variables. This has the position of each shared group, by the overrides that are
        // selected.
        let mut common = HashMap::<Vec<bool>, usize>::new();
        let overrides = &self.environment.overrides;
        for cluster in clusters {
            let selected: Vec<_> = overrides
                .iter()
                .map(|candidate| self.fleet().selects(&candidate.select, cluster))
                .collect();
            if let Some(&position) = common.get(&selected) {
                groups[position].0.clusters.push(cluster.clone());
                continue;
            }

            let label = |key: &str| self.fleet().label(cluster, key).map(str::to_owned);
            let name = cluster.replace('*', ANY);
            let reader = ProjectReader::new(
                files.map(),
                &self.variables,
                ClusterVariables::Known { name: &name, label: &label },
            );
            let group = ClusterGroup { clusters: vec![cluster.clone()], ..ClusterGroup::default() };
            let variables = &self.variables;
            let mut input =
                ClusterInputReader { reader, files, group, changes: Vec::new(), variables };
            let substituted = input.substituted_secret_values(&own_secret_values);
            input.files.add_secret_values(substituted);
            input.add_deployment(declared, substitution).await?;
            for (Override { fields, .. }, _) in
                overrides.iter().zip(&selected).filter(|(_, is_selected)| **is_selected)
            {
                input.add_override(fields, &self.environment.file, declared.has_chart()).await?;
            }

            let ClusterInputReader { mut reader, files, mut group, changes, .. } = input;
            trace.add(&reader.scope.trace);
            files.refuse_all(&mut reader.scope.misspellings);
            let of_variables = Vec::from_iter(std::mem::take(&mut reader.scope.secret_values));
            files.listener().hide(&of_variables);
            group.secret_values.extend(of_variables);
            if !reader.scope.uses_cluster {
                common.insert(selected, groups.len());
            }
            reader.finish(Some(()))?;

            group.changes = changes::digest_of(&changes);
            group.secret_values.extend_from_slice(&self.environment.secret_values);
            group.secret_values.sort();
            group.secret_values.dedup();
            groups.push((group, changes));
        }

        self.unused.borrow_mut().retain(|name| !trace.used.contains(name));
        let mut described = Described {
            is_awaited_later: false,
            uses_values: !trace.used.is_disjoint(&self.place_variables),
            source,
            groups: Vec::new(),
            changes: DeploymentOverrides::new(&declared.name, declared.at),
            options,
        };
        for (group, changes) in groups {
            described.changes.add(&group.clusters, changes);
            described.groups.push(group);
        }
        Ok(described)
    }

    /// Describes a deployment whose clusters know its objects.
    pub(crate) fn describe_by_name(
        &self,
        declared: &Declared,
        files: &ProjectFiles<'_>,
    ) -> Result<Described, ReadError> {
        let mut reader = files.reader(&self.variables);
        let options = Options::for_undeploy(&mut reader, &declared.fields);
        let options = reader.finish(Some(options))?;
        Ok(Described { options, ..Described::by_name() })
    }
}

impl Described {
    pub(crate) fn by_name() -> Self {
        Self {
            source: DeploymentSource::Name,
            groups: Vec::new(),
            changes: DeploymentOverrides::default(),
            options: Options::default(),
            uses_values: false,
            is_awaited_later: false,
        }
    }
}

impl ClusterInputReader<'_, '_> {
    async fn add_deployment(
        &mut self,
        declared: &Declared,
        substitution: Substitution,
    ) -> Result<(), ReadError> {
        let fields = &declared.fields;
        for key in ["manifests", "kustomize"] {
            for (name, at) in self.reader.texts(field(fields, key)) {
                self.add_manifests(&name, at, key == "kustomize", substitution).await?;
            }
        }

        // Without files, every object of the deployment would be a left-over.
        if !declared.has_chart() && self.group.files.is_empty() && self.reader.problems.is_empty() {
            self.reader.report(
                declared.at,
                format!("{} has no file; name some in `manifests`", declared.name),
            );
        }

        let project = self.files.project().to_owned();
        self.add_values(field(fields, "values"), &project).await?;
        for key in ["patches", "images"] {
            if let Some(node) = self.changes_in(fields, key) {
                self.changes.push(OverrideEntry {
                    entry: Entry { key: key.into(), node },
                    of_environment: None,
                });
            }
        }
        Ok(())
    }

    /// Adds the changes of an override. `file` is the file in which the override is written.
    async fn add_override(
        &mut self,
        fields: &Map<'static>,
        file: &Path,
        has_chart: bool,
    ) -> Result<(), ReadError> {
        if has_chart {
            self.add_values(field(fields, "values"), file).await?;
        }

        for key in ["patches", "images"] {
            let Some(all) = self.changes_in(fields, key) else { continue };
            let nodes = match all.value {
                Value::List(items) => items
                    .into_iter()
                    .map(|item| Node::new(item.at, Value::List(vec![item])))
                    .collect(),
                Value::Map(map) if key == "images" => map
                    .0
                    .into_iter()
                    .map(|entry| Node::new(entry.node.at, Value::Map(Map(vec![entry]))))
                    .collect(),
                // The planner says what is wrong with it.
                other => vec![Node::new(all.at, other)],
            };
            for node in nodes {
                self.changes.push(OverrideEntry {
                    of_environment: Some(node.at),
                    entry: Entry { key: key.into(), node },
                });
            }
        }
        Ok(())
    }

    async fn add_manifests(
        &mut self,
        name: &str,
        at: At,
        is_kustomization: bool,
        substitution: Substitution,
    ) -> Result<(), ReadError> {
        let mut path = self.files.path(Path::new(name));
        if is_kustomization && !path.exists() && name.starts_with("git@") {
            path = name.into();
        }

        let mistake = if path.join("Chart.yaml").is_file() && !is_kustomization {
            Some("is a chart; name it with `chart`")
        } else if is_kustomization && !path.exists() && !name.contains(':') {
            Some("does not exist; name a folder relative to this file, or a URL")
        } else {
            None
        };
        if let Some(mistake) = mistake {
            self.reader.report(at, format!("{} {mistake}", presentable(name)));
            return Ok(());
        }

        let read = self.files.manifests(&path, is_kustomization, at).await?;
        self.group.secret_values.extend_from_slice(&read.secret_values);
        if substitution == Substitution::On {
            let substituted = self.substituted_secret_values(&read.secret_values);
            self.group.secret_values.extend(substituted);
        }

        let is_built = is_kustomization || kustomize::is_kustomization(&path);
        for file in &read.content {
            self.look_for_misuse(file, is_built, substitution);
            let file = if substitution == Substitution::On {
                self.substituted(file, FileRole::Manifests)?
            } else {
                file.clone()
            };
            // A folder and one of its files may both be named.
            if !self.group.files.contains(&file) {
                self.group.files.push(file);
            }
        }
        Ok(())
    }

    /// Paths are relative to `file`.
    async fn add_values(
        &mut self,
        values: Option<MappingField<'_>>,
        file: &Path,
    ) -> Result<(), ReadError> {
        self.reader.scope.odd_values.clear();
        let items = self.reader.items(values);
        self.files.refuse_all(&mut self.reader.scope.odd_values);

        for node in items {
            let argument = match &node.value {
                Value::Map(_) => {
                    let json = to_json(&node);
                    self.add_secret_values_of(json.as_bytes());
                    Argument::values(&format!("the values in {}", file.display()), json.into())
                }
                Value::String(name) if !name.is_empty() => {
                    let path = beside(file, Path::new(&**name));
                    let read = self.files.values(&path, node.at).await?;
                    self.group.secret_values.extend_from_slice(&read.secret_values);
                    let substituted = self.substituted_secret_values(&read.secret_values);
                    self.group.secret_values.extend(substituted);

                    let content = read.content.content().to_vec().into();
                    let plain = File {
                        name: presentable(&path.to_string_lossy()),
                        content,
                        ..File::default()
                    };
                    let substituted = self.substituted(&plain, FileRole::Values)?;
                    if substituted == plain {
                        read.content.clone()
                    } else {
                        Argument::values(&plain.name, substituted.content)
                    }
                }
                _ => {
                    self.reader.report(
                        node.at,
                        "an item of `values` must be the name of a file, or a map of values",
                    );
                    continue;
                }
            };
            self.group.overrides.push(argument);
        }
        Ok(())
    }

    /// Returns `patches` or `images` with their variables replaced.
    fn changes_in(&mut self, fields: &Map<'static>, key: &str) -> Option<Node<'static>> {
        let written = fields.get(key)?;
        for merge in
            written.as_list().unwrap_or_default().iter().filter_map(|patch| patch.get(&["merge"]))
        {
            // A `merge` that is a string is parsed as YAML later, so a variable could add keys to
            // it.
            if merge.as_str().is_some_and(has_variable)
                && self.reader.resolve(merge)?.as_str().is_some()
            {
                self.reader.report(merge.at, "with a variable, `merge` must be a map and no text");
            }
        }

        let resolved = self.reader.resolve(written)?;
        self.add_secret_values_of(to_json(&resolved).as_bytes());
        Some(resolved)
    }

    /// Returns the file itself if it has no variable.
    fn substituted(&mut self, file: &File, role: FileRole) -> Result<File, ReadError> {
        let Ok(text) = encoding::decode(&file.content) else { return Ok(file.clone()) };
        if !has_variable(&text) {
            if self.variables.misspelling_in(&text).is_some() {
                for document in self.files.parsed_if_valid(file).iter() {
                    self.reader.resolve(document);
                }
            }
            return Ok(file.clone());
        }

        let mut resolved = Vec::new();
        let format = if role == FileRole::Values { Format::Helm } else { Format::Manifest };
        for document in self.files.parsed(file, format)?.iter() {
            self.reader.scope.odd_values.clear();
            resolved.extend(self.reader.resolve(document));

            let is_secret = document.get(&["kind"]).and_then(Node::as_str) == Some("Secret");
            if role == FileRole::Values || is_secret {
                self.files.refuse_all(&mut self.reader.scope.odd_values);
            }
        }

        let generated = self.reader.map.generate(&file.name, &resolved);
        self.add_secret_values_of(&generated.content);
        Ok(generated)
    }

    /// Notes the variables of a manifest that do not do what its user most likely expects.
    fn look_for_misuse(&mut self, file: &File, is_built: bool, substitution: Substitution) {
        let text = String::from_utf8_lossy(&file.content);
        let may_have_variable = self.variables.first_in(&text).is_some()
            || (is_built && text.contains("\nkind: Secret\n"));
        let is_replaced = substitution == Substitution::On && !is_built;
        if !may_have_variable || is_replaced || substitution == Substitution::Off {
            return;
        }

        for document in self.files.parsed_if_valid(file).iter() {
            let mut mistake = None;
            if substitution == Substitution::OffByDefault {
                mistake = misuse::unreplaced(document, self.variables);
            }
            if is_built && mistake.is_none() {
                mistake = misuse::in_generated(document, self.variables);
            }
            if let Some((at, why)) = mistake {
                self.files.refuse(at, why);
            }
        }
    }

    /// Returns what secret values become when their variables are replaced, and hides that too.
    fn substituted_secret_values(&mut self, secret_values: &[String]) -> Vec<String> {
        let mut substituted = Vec::new();
        for secret in secret_values.iter().filter(|secret| has_variable(secret)) {
            substituted.extend(self.reader.scope.try_substitute(secret));
        }
        self.files.listener().hide(&substituted);
        substituted
    }

    fn add_secret_values_of(&mut self, json: &[u8]) {
        self.group.secret_values.extend(self.files.secret_values_in(json));
    }
}
