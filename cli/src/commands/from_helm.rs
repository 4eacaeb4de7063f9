//! `--from-helm`: takes over a release of Helm on one cluster.

use std::{
    fs,
    io::{self, Write as _},
    path::PathBuf,
};

use serde_json::json;
use switchyard_proto::v1::{self, Change, File, Outcome, PlanRequest, PlanStep, RunOptions, TargetResult};

use super::{calls::Calls, files_of, with_files};
use crate::{
    chart::{Chart, Release, output, release::Record},
    error::{Error, Exit},
    events::{Events, object_label},
    render::{self, Screen},
    store,
};

pub(super) struct Takeover {
    record: Record,
    release: Release,
    /// As in `release shop on cluster east`.
    label: String,
    /// The values that the release was installed with, as YAML; `None` if it has none.
    values: Option<Vec<u8>>,
    manifest: Vec<File>,
    /// Marks the objects that the new version lacks as those of the deployment.
    dropped: Option<PlanRequest>,
}

impl Takeover {
    /// Reads the release, and makes `release` its upgrade. Returns `None` if it has been taken over already.
    pub(super) async fn begin(
        calls: Calls<'_>,
        chart: &Chart,
        release: &mut Release,
        has_values: bool,
    ) -> Result<Option<Self>, Error> {
        let Release { name, namespace, .. } = &*release;
        let context = release.context.as_deref().unwrap_or_default();
        let label = format!("Helm release {namespace}/{name} on cluster {context}");
        let record = async { Record::read(calls.executor.cluster(context).await?, namespace, name).await };
        let record = match record.await.map_err(|why| Error::Cluster(format!("the {label} cannot be read: {why}")))? {
            Some(record) => record,
            None if release.is_upgrade && has_values => return Ok(None),
            None if release.is_upgrade => {
                let advice = "leave out --from-helm, and give its values with --values";
                return Err(Error::Cluster(format!("the {label} has been taken over already; {advice}")));
            }
            None => {
                return Err(Error::Cluster(format!(
                    "there is no {label}; check --name and --namespace with `helm list --all-namespaces`"
                )));
            }
        };
        if let Some(status) = record.unfinished() {
            return Err(Error::Cluster(format!(
                "the {label} is {status}; wait for helm, or run `helm rollback` if it was interrupted"
            )));
        }
        let get = |what: &'static [&str]| chart.get(what, release, record.current());
        let (values, manifest) = tokio::try_join!(get(&["values", "--output=yaml"]), get(&["manifest"]))?;
        let values = Some(values).filter(|it| !matches!(it.trim_ascii(), b"" | b"null" | b"{}"));
        (release.is_upgrade, release.values) = (true, values.clone().filter(|_| !has_values));
        let manifest = output::files(&String::from_utf8_lossy(&manifest));
        Ok(Some(Self { record, release: release.clone(), label, values, manifest, dropped: None }))
    }

    /// Finds the objects that the release has and `new` lacks, and names them.
    pub(super) async fn find_dropped(&mut self, calls: Calls<'_>, mut new: PlanRequest) -> Result<(), Error> {
        let options = RunOptions {
            default_namespace: self.release.namespace.clone(),
            prune: v1::Prune::Never.into(),
            hooks: v1::Hooks::Never.into(),
            ..RunOptions::default()
        };
        (new.options, new.dry_run, new.strict, new.include_dependencies) = (Some(options), true, false, false);
        (new.except, new.placements) = Default::default();
        // A release may consist of hooks alone.
        let is_empty = self.manifest.iter().all(|file| file.content.trim_ascii().is_empty());
        let mut old =
            if is_empty { Vec::new() } else { calls.plan(&with_files(&new, self.manifest.clone())).await?.steps };
        let staying = calls.plan(&new).await?.steps;
        old.retain(|step| staying.iter().all(|it| it.id != step.id));
        if old.is_empty() {
            return Ok(());
        }
        // With the new version beside them, the plan is a partial one, which nobody can prune by or mistake for a version.
        let files = files_of(&new).iter().cloned().chain(old.iter().filter_map(identity)).collect();
        let mut request =
            PlanRequest { only: old.into_iter().map(|step| step.id).collect(), ..with_files(&new, files) };
        let tried = calls.events(&request, false).await?;
        let mut there = Vec::new();
        for result in Events(&tried).targets() {
            match (result.outcome(), result.change(), &result.error) {
                (Outcome::Succeeded, Change::Created, _) => {}
                (Outcome::Succeeded, ..) => there.push(result),
                // A name alone is not enough to create most objects.
                (.., Some(error)) if ["INVALID", "KIND_UNKNOWN", "NAMESPACE_NOT_FOUND"].contains(&&*error.reason) => {}
                _ => return Err(self.not_adopted(result)),
            }
        }
        if !there.is_empty() {
            let names: Vec<_> = there.iter().map(|it| object_label(it.object.as_ref())).collect();
            calls.screen.note(&render::remark(&format!(
                "the {} has objects that this version lacks; they become left-overs, which --prune deletes: {}",
                self.label,
                names.join(", ")
            )));
            (request.only, request.dry_run) = (there.iter().map(|it| it.step_id.clone()).collect(), false);
            self.dropped = Some(request);
        }
        Ok(())
    }

    pub(super) async fn adopt_dropped(&self, calls: Calls<'_>) -> Result<(), Error> {
        let Some(request) = &self.dropped else { return Ok(()) };
        let events = calls.events(request, false).await?;
        Events(&events)
            .targets()
            .find(|it| it.outcome() != Outcome::Succeeded)
            .map_or(Ok(()), |it| Err(self.not_adopted(it)))
    }

    fn not_adopted(&self, result: &TargetResult) -> Error {
        let why = result.error.as_ref().map_or("", |it| &it.message);
        Error::Cluster(format!("{} of the {} cannot be adopted: {why}", result.step_id, self.label))
    }

    /// Removes Helm's record. It may hold the only copy of the values, so they are saved first.
    pub(super) async fn end(&self, screen: &Screen) -> Exit {
        let removed = async {
            if let Some(values) = &self.values {
                let path = self.save(values).map_err(|error| format!("its values cannot be saved: {error}"))?;
                let advice =
                    if self.release.values.is_some() { "; give them to later deployments with --values" } else { "" };
                screen.note(&render::remark(&format!("the values of the release are in {}{advice}", path.display())));
            }
            self.record.remove().await
        };
        let (text, exit) = match removed.await {
            Ok(()) => {
                (render::remark(&format!("the {} is taken over, and helm no longer lists it", self.label)), Exit::Done)
            }
            Err(why) => {
                let text = format!(
                    "the deployment has succeeded, but the record of the {} stays: {why}. Repeat the command, and do not run `helm uninstall`",
                    self.label
                );
                (render::caution(&text), Exit::Failed)
            }
        };
        screen.note(&text);
        exit
    }

    /// Writes a new file that only the user may read.
    fn save(&self, values: &[u8]) -> io::Result<PathBuf> {
        let folder = store::state_folder()?.join("values");
        fs::create_dir_all(&folder)?;
        let prefix = format!("{}-{}-", self.release.namespace, self.release.name);
        let (mut file, path) = tempfile::Builder::new().prefix(&prefix).suffix(".yaml").tempfile_in(folder)?.keep()?;
        file.write_all(values).and_then(|()| file.sync_all()).map(|()| path)
    }
}

/// Returns a manifest that only names the object of a step. Applying it adds the marks of the deployment and changes nothing else.
fn identity(step: &PlanStep) -> Option<File> {
    let v1::ObjectIdentity { api_version, kind, namespace, name } = step.object.as_ref()?;
    let mut manifest = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}});
    if !namespace.is_empty() {
        manifest["metadata"]["namespace"] = namespace.as_str().into();
    }
    Some(File { name: step.id.clone(), content: manifest.to_string().into(), keep: false })
}
