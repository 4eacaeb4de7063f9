//! Writes the files of a checkout.

use std::{fs, path::Path};

use serde_json::{Value, json};
use switchyard_tests::harness::objects::CRD;

use super::Stage;
use crate::history::{
    HOME, Job, NEXT_DOOR,
    checkout::{DEFAULT_PASSWORD, Deployment, Format, Mistake, password_of},
    objects,
};

/// The model of the components that the adapter applies.
const ADAPTER_MODEL: &str = "mesh";

const PROJECT_FILE: &str = "switchyard.yaml";

/// The path of a file, and its content.
type File = (String, String);

impl Stage<'_> {
    /// Writes the files of a job, and returns the arguments that name them.
    pub(super) fn input_arguments(&self, job: &Job) -> anyhow::Result<String> {
        let folder = self.write_checkout(job)?;
        let name = job.name();
        if let Some(environment) = job.environment() {
            return Ok(format!("--project {folder}/{PROJECT_FILE} -e {}", environment.name));
        }

        Ok(match job.checkout.format {
            Format::Manifests | Format::Design => format!("{name} -f {folder}/{name}.yaml"),
            Format::Chart { has_values: false } => format!("{name} --chart {folder}/{name}"),
            Format::Chart { has_values: true } => {
                format!("{name} --chart {folder}/{name} --values {folder}/{name}-values.yaml")
            }
        })
    }

    /// Writes the manifests or the design of a job, and returns the path of that file.
    pub(super) fn input_file(&self, job: &Job) -> anyhow::Result<String> {
        Ok(format!("{}/{}.yaml", self.write_checkout(job)?, job.name()))
    }

    /// Writes the chart of a job, and returns the paths of its folder and of its values.
    pub(super) fn chart_paths(&self, job: &Job) -> anyhow::Result<(String, String)> {
        let folder = format!("{}/{}", self.write_checkout(job)?, job.name());
        Ok((folder.clone(), format!("{folder}-values.yaml")))
    }

    /// Returns the argument that lets the adapter receive credentials.
    pub(super) fn adapter_argument(&self) -> String {
        format!("--adapter-allow {}", self.world.adapter.address())
    }

    /// Writes the model registry, and returns the argument that names it.
    pub(super) fn registry_argument(&self) -> anyhow::Result<String> {
        const REGISTRY: &str = "registry.yaml";
        let address = self.world.adapter.address();

        if !self.folder.path().join(REGISTRY).exists() {
            let registry = json!({
                "registrants": [
                    {"name": "cluster"},
                    {"name": "adapter", "host": address.ip(), "port": address.port()},
                ],
                "models": [
                    {"name": "kubernetes", "registrant": "cluster"},
                    {"name": ADAPTER_MODEL, "registrant": "adapter"},
                ],
            });
            self.write_file(REGISTRY, &yaml(&registry))?;
        }
        Ok(format!("--registry {REGISTRY}"))
    }

    pub(super) fn write_file(&self, path: &str, content: &str) -> anyhow::Result<()> {
        let folder = Path::new(path).parent().unwrap_or(Path::new(""));
        if !self.folder.path().join(folder).exists() {
            fs::create_dir_all(self.folder.path().join(folder))?;
            self.transcript.command(&format!("mkdir -p {}", folder.display()));
        }

        self.folder.write(path, content)?;
        self.transcript.command_with_input(&format!("cat > {path}"), content);
        Ok(())
    }

    /// Returns the folder with the files of a job, which are written on first use.
    fn write_checkout(&self, job: &Job) -> anyhow::Result<String> {
        let mut written = self.checkouts.lock();
        let has_same_files = |other: &Job| {
            other.checkout == job.checkout
                && other.environment().is_some() == job.environment().is_some()
        };
        if let Some(index) = written.iter().position(has_same_files) {
            return Ok(format!("v{}", index + 1));
        }

        written.push(job.clone());
        let folder = format!("v{}", written.len());

        let mut files = Vec::new();
        for deployment in job.checkout.contents() {
            files.extend(files_of(&deployment, job.checkout.format));
        }
        if job.environment().is_some() {
            files.push((PROJECT_FILE.to_owned(), yaml(&self.project(job))));
        }

        for (path, content) in files {
            self.write_file(&format!("{folder}/{path}"), &content)?;
        }
        Ok(folder)
    }

    fn project(&self, job: &Job) -> Value {
        let clusters: Vec<_> = self.clusters().iter().map(|name| json!({"name": name})).collect();
        let environment = |namespace: &str| {
            let vars = json!({"namespace": self.tagged(namespace)});
            json!({"clusters": clusters, "vars": vars})
        };

        let checkout = &job.checkout;
        let mut entries: Vec<_> =
            checkout.deployments.iter().map(|one| project_entry(one, checkout.format)).collect();
        if let [first, second, ..] = &mut entries[..] {
            second["needs"] = json!([first["name"]]);
        }
        if checkout.mistake == Some(Mistake::EmptyVariable) {
            entries[0]["substitute"] = json!(true);
        }

        json!({
            "name": self.tag,
            "vars": {"login": "unused"},
            "environments": {"prod": environment(HOME), "staging": environment(NEXT_DOOR)},
            "deployments": entries,
        })
    }
}

pub(super) fn yaml(value: &Value) -> String {
    serde_saphyr::to_string(value).expect("every JSON value is YAML too")
}

fn project_entry(deployment: &Deployment, format: Format) -> Value {
    let name = &deployment.name;
    let namespace = deployment.shared_in.as_deref().unwrap_or("${{ vars.namespace }}");
    let mut entry = json!({"name": name, "namespace": namespace});

    if let Format::Chart { .. } = format {
        entry["chart"] = json!(format!("./{name}"));
        entry["values"] = json!([format!("{name}-values.yaml")]);
    } else {
        entry["manifests"] = json!([format!("{name}.yaml")]);
    }
    entry
}

fn files_of(deployment: &Deployment, format: Format) -> Vec<File> {
    let path = format!("{}.yaml", deployment.name);
    match format {
        Format::Manifests => vec![(path, manifests(deployment.objects.iter()))],
        Format::Design => vec![(path, yaml(&design(deployment)))],
        Format::Chart { .. } => chart(deployment),
    }
}

fn manifests<'a>(objects: impl Iterator<Item = &'a Value>) -> String {
    objects.map(|object| format!("---\n{}", yaml(object))).collect()
}

/// Returns a chart and its values. The password's key has a name that does not look secret.
fn chart(deployment: &Deployment) -> Vec<File> {
    const PLACEHOLDER: &str = "{{ .Values.code }}";
    let is_crd = |object: &&Value| objects::kind(object) == CRD;
    let name = &deployment.name;
    let password = password_of(&deployment.objects);

    let description = json!({"apiVersion": "v2", "name": "app", "version": "1.0.0"});
    let values = json!({"code": password.as_deref().unwrap_or("none")});
    let mut files = vec![
        (format!("{name}/Chart.yaml"), yaml(&description)),
        (format!("{name}/values.yaml"), yaml(&json!({"code": DEFAULT_PASSWORD}))),
        (format!("{name}-values.yaml"), yaml(&values)),
    ];

    let mut templates = manifests(deployment.objects.iter().filter(|object| !is_crd(object)));
    if let Some(password) = password {
        templates = templates.replace(&password, PLACEHOLDER);
        files.push((format!("{name}/templates/NOTES.txt"), format!("Log in with {PLACEHOLDER}\n")));
    }
    files.push((format!("{name}/templates/app.yaml"), templates));

    let crds = manifests(deployment.objects.iter().filter(is_crd));
    if !crds.is_empty() {
        files.push((format!("{name}/crds/crds.yaml"), crds));
    }
    files
}

fn design(deployment: &Deployment) -> Value {
    let components: Vec<_> = deployment.objects.iter().map(component).collect();
    json!({"name": deployment.name, "components": components})
}

fn component(object: &Value) -> Value {
    let name = objects::name(object);
    let model = if name == objects::ADAPTER_OBJECT { ADAPTER_MODEL } else { "kubernetes" };

    let mut configuration = object.as_object().cloned().unwrap_or_default();
    configuration.retain(|field, _| field != "apiVersion" && field != "kind");
    json!({
        "id": format!("{}-{name}", objects::kind(object)),
        "displayName": name,
        "component": {"kind": object["kind"], "version": object["apiVersion"]},
        "model": {"name": model},
        "configuration": configuration,
    })
}
