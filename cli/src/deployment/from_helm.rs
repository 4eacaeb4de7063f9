//! `--from-helm`: takes over a release of Helm on one cluster.

use std::{
    collections::HashSet,
    fs,
    io::{self, Write as _},
    path::PathBuf,
};

use switchyard_proto::v1::{
    self, Change, Expectation, File, ObjectRef, Outcome, PlanRequest, RunOptions, TargetResult,
};

use super::calls::Calls;
use crate::{
    chart::{Chart, Release, output, release::Record},
    error::{Error, Exit},
    model::{names::object_label, run::Run},
    plan::with_files,
    render::{self, Screen},
    run::Method,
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
    /// Deploys the objects that the new version lacks as the release has them, which makes them those of the deployment.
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
        let record = Record::read(calls.executor, context, namespace, name);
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
        let values = Some(values).filter(|yaml| !matches!(yaml.trim_ascii(), b"" | b"null" | b"{}"));
        release.is_upgrade = true;
        release.values = if has_values { None } else { values.clone() };
        let manifest = output::files(&String::from_utf8_lossy(&manifest));
        Ok(Some(Self { record, release: release.clone(), label, values, manifest, dropped: None }))
    }

    /// Finds the objects that the release has and `new` lacks, and names them. `ours` are the objects that the deployment has already.
    pub(super) async fn find_dropped(
        &mut self,
        calls: Calls<'_>,
        mut new: PlanRequest,
        ours: &[&ObjectRef],
    ) -> Result<(), Error> {
        // A release may consist of hooks alone.
        if self.manifest.iter().all(|file| file.content.trim_ascii().is_empty()) {
            return Ok(());
        }
        let options = RunOptions {
            default_namespace: self.release.namespace.clone(),
            force_conflicts: new.options.as_ref().is_some_and(|options| options.force_conflicts),
            prune: v1::Prune::Never.into(),
            hooks: v1::Hooks::Never.into(),
            ..RunOptions::default()
        };
        new.options = Some(options);
        new.dry_run = true;
        new.strict = false;
        new.include_dependencies = false;
        new.except.clear();
        new.placements.clear();
        let staying: HashSet<_> = calls.plan(&new).await?.steps.into_iter().map(|step| step.id).collect();
        // The objects of the release are adopted as Helm has written them, also one that a patch now drops.
        let unpatched = PlanRequest { fleet: None, patches: Vec::new(), images: Vec::new(), ..new };
        let mut old = with_files(&unpatched, self.manifest.clone());
        if calls.plan(&old).await?.steps.iter().all(|step| staying.contains(&step.id)) {
            return Ok(());
        }
        let tried = calls.events(&old, Method::Execute).await?;
        // An earlier attempt may have written a newer version of such an object.
        let is_ours = |object: &ObjectRef| {
            ours.iter()
                .any(|own| (&own.kind, &own.namespace, &own.name) == (&object.kind, &object.namespace, &object.name))
        };
        let mut dropped = Vec::new();
        // An object that both versions have.
        let mut common = None;
        for result in Run::read(&[], &tried).targets {
            if result.object.as_ref().is_some_and(is_ours) || result.change() == Change::Created {
                continue;
            }
            let has_succeeded = result.outcome() == Outcome::Succeeded;
            let reason = result.error.as_ref().map_or("", |error| &error.reason);
            let cannot_exist = matches!(reason, "KIND_UNKNOWN" | "NAMESPACE_NOT_FOUND");
            if staying.contains(&result.step_id) {
                if has_succeeded {
                    common.get_or_insert(result);
                }
            } else if has_succeeded {
                dropped.push(result);
            } else if !cannot_exist {
                return Err(Error::Cluster(self.not_adopted(result)));
            }
        }
        if !dropped.is_empty() {
            let names: Vec<_> = dropped.iter().map(|result| object_label(result.object.as_ref())).collect();
            calls.screen.note(&render::remark(&format!(
                "the {} has objects that this version lacks; they become left-overs, which --prune deletes: {}",
                self.label,
                names.join(", ")
            )));
            // A run prunes only what an earlier one has deployed together with one of its own objects.
            old.only = dropped.into_iter().chain(common).map(|result| result.step_id.clone()).collect();
            old.dry_run = false;
            self.dropped = Some(old);
        }
        Ok(())
    }

    /// Reports whether there was anything to adopt.
    pub(super) async fn adopt_dropped(&self, calls: Calls<'_>) -> Result<bool, Error> {
        let Some(request) = &self.dropped else { return Ok(false) };
        let events = calls.events(request, Method::Execute).await?;
        let run = Run::read(&[], &events);
        if run.exit(false) == Exit::Done {
            return Ok(true);
        }
        Err(Error::Takeover(match run.targets.iter().find(|result| result.error.is_some()) {
            Some(result) => self.not_adopted(result),
            None => format!("the objects of the {} that this version lacks were not adopted", self.label),
        }))
    }

    /// Reports whether the adoption writes an object, which is then no longer as a preview has observed it.
    pub(super) fn writes(&self, Expectation { step_id, cluster, .. }: &Expectation) -> bool {
        self.dropped
            .as_ref()
            .is_some_and(|request| request.clusters.contains(cluster) && request.only.contains(step_id))
    }

    fn not_adopted(&self, result: &TargetResult) -> String {
        let why = result.error.as_ref().map_or("", |error| &error.message);
        format!("{} of the {} cannot be adopted: {why}", result.step_id, self.label)
    }

    /// Removes Helm's record. That record may hold the only copy of the values, so they are saved first.
    pub(super) async fn end(&self, screen: &Screen) -> Exit {
        let removed = async {
            if let Some(values) = &self.values {
                let path = self.save(values).map_err(|error| format!("its values cannot be saved: {error}"))?;
                let advice =
                    if self.release.values.is_some() { "; give them to later deployments with --values" } else { "" };
                screen.note(&render::remark(&format!("the values of the release are in {}{advice}", path.display())));
            }
            self.record.remove().await.map_err(|error| error.to_string())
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
