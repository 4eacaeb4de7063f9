//! Reads where the objects of a project's deployment come from.

use std::path::{Path, PathBuf};

use switchyard_planner::document::{At, Map};
use switchyard_proto::presentable;

use switchyard_planner::chart::values::Values;

use super::{
    Declared, ProjectFiles,
    options::is_on,
    reader::{ProjectReader, field},
};
use crate::input::{
    chart::options::{ChartOptions, Password},
    deployment_source::{ChartSource, DeploymentSource},
    download::TlsOptions,
};

pub(super) const KEYS_OF_FILES: &[&str] = &["manifests", "kustomize", "substitute"];
pub(super) const KEYS_OF_A_CHART: &[&str] = &[
    "chart",
    "version",
    "repo",
    "values",
    "skipCrds",
    "dependencyUpdate",
    "devel",
    "verify",
    "keyring",
    "username",
    "password",
    "passCredentials",
    "plainHttp",
    "caFile",
    "postRenderer",
    "postRendererArgs",
];

/// Keys that mean nothing without another.
const REQUIRED: [(&str, &str); 4] = [
    ("password", "username"),
    ("keyring", "verify"),
    ("passCredentials", "repo"),
    ("postRendererArgs", "postRenderer"),
];

/// Checks that a deployment has one kind of source, and no key of the other.
pub(super) fn check_keys(reader: &mut ProjectReader<'_>, fields: &Map<'static>, at: At) {
    let has_chart = fields.get("chart").is_some();
    if !has_chart && fields.get("manifests").is_none() && fields.get("kustomize").is_none() {
        reader.report(at, "a deployment needs `manifests`, `kustomize` or `chart`");
        return;
    }

    for entry in fields.iter() {
        let key = &*entry.key;
        let missing = REQUIRED
            .iter()
            .find(|(dependent, required)| *dependent == key && fields.get(required).is_none());
        let why = if has_chart && KEYS_OF_FILES.contains(&key) {
            format!(
                "a deployment with a `chart` cannot have `{key}`; make a second deployment for \
                 manifests"
            )
        } else if !has_chart && KEYS_OF_A_CHART.contains(&key) {
            format!("`{key}` is for a `chart`, and this deployment has none")
        } else if let Some((_, required)) = missing {
            format!("`{key}` needs `{required}`")
        } else {
            continue;
        };
        reader.report(reader.map.start_of_key(key, entry.node.at), why);
    }
}

/// Returns the source without the files and the values, which may differ between clusters.
pub(super) fn read(
    reader: &mut ProjectReader<'_>,
    declared: &Declared,
    resets_values: bool,
    files: &ProjectFiles<'_>,
) -> Option<DeploymentSource> {
    let fields = &declared.fields;
    let Some(chart) = field(fields, "chart") else {
        let has_only_kustomize =
            !declared.has_manifests() && declared.own.get("namespace").is_some();
        let namespace_setting = has_only_kustomize.then_some("the deployment's `namespace`");
        return Some(DeploymentSource::Files { files: Vec::new(), namespace_setting });
    };

    let [repo, username, password, keyring, ca_file, post_renderer] =
        ["repo", "username", "password", "keyring", "caFile", "postRenderer"]
            .map(|key| reader.text(field(fields, key)?));
    let version = field(fields, "version").and_then(|field| reader.version(field));
    let arguments = reader.texts(field(fields, "postRendererArgs"));
    let options = ChartOptions {
        post_renderer: post_renderer.map(|name| program(&name, files)),
        post_renderer_args: arguments.into_iter().map(|(argument, _)| argument).collect(),
        version,
        repo,
        username,
        password: password.map(Password::Text),
        keyring: keyring.map(|name| files.path(Path::new(&name))),
        tls: TlsOptions {
            ca_file: ca_file.map(|name| files.path(Path::new(&name))),
            ..TlsOptions::default()
        },
        skip_crds: is_on(reader, fields, "skipCrds"),
        dependency_update: is_on(reader, fields, "dependencyUpdate"),
        devel: is_on(reader, fields, "devel"),
        verify: is_on(reader, fields, "verify"),
        pass_credentials: is_on(reader, fields, "passCredentials"),
        plain_http: is_on(reader, fields, "plainHttp"),
        is_of_project: true,
        // `values` replaces the values of a Helm release, even if it is an empty list.
        reset_values: resets_values || fields.get("values").is_some(),
        ..ChartOptions::default()
    };

    let name = reader.text(chart)?;
    let reference = if options.repo.is_some() {
        name.into()
    } else {
        reference(reader, &name, chart.node.at, files)?
    };
    let mut source = ChartSource::new(&reference, options, Values::default());
    source.indexes = Some(files.indexes.clone());
    Some(DeploymentSource::Chart(Box::new(source)))
}

/// Returns the path of a program that is beside the project, or else its name on `PATH`.
fn program(name: &str, files: &ProjectFiles<'_>) -> PathBuf {
    if name.contains('/') { files.path(Path::new(name)) } else { name.into() }
}

/// Returns the path of a chart that is beside the project, or else its name for helm.
fn reference(
    reader: &mut ProjectReader<'_>,
    name: &str,
    at: At,
    files: &ProjectFiles<'_>,
) -> Option<PathBuf> {
    let path = files.path(Path::new(name));
    // A chart with this path in the current folder is not the one that the file means.
    let may_be_in_a_repository = name.matches('/').count() == 1
        && !name.starts_with(['.', '/'])
        && !Path::new(name).exists();
    if path.exists() {
        Some(path)
    } else if name.contains("://") || may_be_in_a_repository {
        Some(name.into())
    } else {
        let forms = "name a folder or an archive relative to this file, a URL, \
                     oci://REGISTRY/NAME, or a name beside `repo`";
        reader.refuse(at, format!("the chart {} does not exist; {forms}", presentable(name)))
    }
}
