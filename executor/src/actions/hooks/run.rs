//! Runs one hook on one cluster: replaces its object, waits until it has completed, and deletes it
//! as its policy says.

use std::sync::{OnceLock, atomic::Ordering};

use serde_json::Value;
use sha2::{Digest as _, Sha256};
use switchyard_proto::{
    hooks::{self, Event, Phase},
    v1::{self, Evidence, ObjectRef, Readiness},
};
use switchyard_service::{
    message,
    message::{UserMessage, options::TAKE_OVER},
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{HookRunner, skipped};
use crate::{
    actions::{
        AttemptRequest, AttemptResult, Ready, UnitSuccess,
        hook_state::EndOf,
        manifests::without_records,
        output::Output,
        task::{applied_object, done, unchanged},
    },
    kubernetes::objects::{
        Change, Cluster,
        apply::{self, AppliedObject, Patch},
        crd, logs,
        look::{ObjectLocation, Unseen},
        object::{self},
        readiness::{self, ReadinessTarget},
        remove::{self, Removal},
    },
    mask::Secrets,
    plan::Hook,
    policy::{
        deletion::{
            Live, Purpose,
            hook::{self, HookDeletionFacts, HookKind, HookTreatment, Present, RUN},
        },
        fields::{self, Policy, refused},
        ownership::{Owner, owner},
        proof::DESIGN_LABEL,
        readiness::AwaitedWrite,
        responses::{
            Failure, Reason, capped,
            classify::{self, Subject, Verdict},
        },
        resume::{Checkpoint, checkpoint::HookDone},
    },
    wire::Metadata,
};

/// One hook at one event.
pub(super) struct HookRun<'a> {
    pub(super) runner: HookRunner<'a>,
    pub(super) hook: &'a Hook,
    /// Id of its step, in this plan or an earlier one.
    pub(super) id: &'a str,
    pub(super) event: Event,
    pub(super) because: &'a str,
    /// Whether it runs for an install after one that has left objects.
    pub(super) is_repeated: bool,
    /// `None` if it is no step of the plan.
    pub(super) order: Option<&'a AttemptRequest>,
    /// Reports its output.
    pub(super) show: &'a (dyn Fn(v1::ContainerOutput) + Sync),
    pub(super) stop: &'a CancellationToken,
}

impl HookRun<'_> {
    /// Makes one attempt. A further one, also by the run's next owner, finds the object of this one
    /// and only waits for it.
    pub(super) async fn attempt(&self) -> AttemptResult {
        let hook = Some(Box::new(v1::HookResult {
            event: self.event.name().into(),
            because: self.because.into(),
        }));
        let mut log = AttemptResult { hook, ..AttemptResult::nothing_to_revert() };
        match self.carry_out(&mut log).await {
            Ok(Ok(done)) => AttemptResult { result: Ok(done), ..log },
            Ok(Err(why)) => skipped(why),
            Err(verdict) => AttemptResult { result: Err(verdict), ..log },
        }
    }

    fn cluster(&self) -> &Cluster {
        self.runner.cluster()
    }

    /// The inner error is why the hook does not run after all. `log` gets what was sent and
    /// changed.
    async fn carry_out(
        &self,
        log: &mut AttemptResult,
    ) -> Result<Result<UnitSuccess, &'static str>, Verdict> {
        let HookRunner { direct, plan, at, .. } = self.runner;
        let cluster = self.cluster();
        let cx = &direct.cx;
        let object = &self.hook.object;
        let run = format!("{} {} {}", direct.run_id, self.event.name(), self.id);
        if let Some((_, earlier)) =
            cx.earlier.hooks_done.iter().find(|(on, done)| *on == at && done.run == run)
        {
            return Ok(Ok(UnitSuccess::new(v1::Change::Created, Some(earlier.object.clone()))));
        }
        let stands_in = self.order.is_some()
            && self.event.phase() == Phase::Pre
            && plan.has_ordinary(object, at);
        let manifest = self.manifest(&run, stands_in && !object.head.runs_to_an_end());
        let name = manifest["metadata"]["name"].as_str().unwrap_or_default();
        let subject = Subject { name, ..cx.subject(object, cluster) };
        let place = match cluster.locate(&subject, self.runner.deadline()).await {
            Ok(place) => place,
            // The run may still create the kind.
            Err(Unseen::NotServed) if plan.dry_run => {
                return Ok(Ok(UnitSuccess::new(v1::Change::Created, None)));
            }
            Err(Unseen::NotServed) => {
                return Err(self.refine(classify::kind_unknown(&subject, None, None), &subject));
            }
            Err(Unseen::Unreadable(verdict)) => return Err(verdict),
        };
        let read =
            object::read_whole(cluster, &place.subject, &place.resource, self.runner.deadline());
        let live: Option<Value> = match read.await {
            Ok(live) => live,
            Err(Verdict::Refused(_)) if plan.compares => None,
            Err(verdict) => return Err(verdict),
        };
        let metadata = live.as_ref().map(Metadata::of);
        let as_live = |metadata| Live {
            api_version: subject.api_version,
            kind: subject.kind,
            plural: "",
            metadata,
        };
        let declared = Metadata::of(&manifest);
        let facts = HookDeletionFacts {
            kind: HookKind::of(subject.api_version, subject.kind),
            deletes_before: self.hook.spec.deletes_before,
            is_kept: metadata.iter().chain([&declared]).any(|metadata| as_live(metadata).is_kept()),
            stands_in,
            spares_ordinary: self.event.phase() != Phase::Pre || self.order.is_none(),
            is_repeated: self.is_repeated,
            takes_over: plan.options.existing() == v1::Existing::TakeOver,
        };
        let present = live.as_ref().zip(metadata.as_ref()).map(|(live, metadata)| Present {
            whose: as_live(metadata).whose(&cx.state.instance, &run),
            is_held: fields::is_held(live) || Policy::of(&object.manifest).is_create_only,
        });
        let treatment = hook::treatment(facts, present);
        let patch = Patch {
            subject: place.subject.clone(),
            resource: &place.resource,
            manifest: manifest.to_string().into(),
            known_version: None,
            manager: &cx.manager,
            force: true,
            attempt: self.order.map_or(1, |order| order.attempt),
            lost_since: None,
        };
        let metadata = metadata.unwrap_or_default();
        let deadline = Instant::now() + plan.time_of_hook();
        let applied = match treatment {
            HookTreatment::Leave(why) => return Ok(Err(why)),
            HookTreatment::Refuse => return Err(self.refusal(&place.subject, &metadata).await),
            _ if plan.dry_run => {
                let is_new = live.is_none() || treatment == HookTreatment::Replace;
                return self.dry_run_apply(&patch, is_new).await.map(Ok);
            }
            HookTreatment::Await => {
                let body = live.unwrap_or_default().to_string().into();
                AppliedObject { change: Change::Created, body, ..unchanged(metadata) }
            }
            HookTreatment::Replace => {
                // Deleting the object of an earlier run is no attempt at the hook, unless it fails.
                let deleted = self
                    .runner
                    .delete(&place, &metadata.uid, Purpose::ReplaceHook, &object.manifest, deadline)
                    .await;
                deleted.inspect_err(|_| log.sent += 1)?;
                log.changed = Some(v1::Change::Removed);
                self.write(&patch, log).await?
            }
            HookTreatment::Apply => self.write(&patch, log).await?,
        };
        cx.has_run_hooks[at].store(true, Ordering::Relaxed);
        let is_new = applied.change == Change::Created && treatment != HookTreatment::Await;
        let may_delete = hook::may_delete_after(facts, is_new, object.head.is_crd());
        self.conclude(&place, applied, (run, may_delete), deadline, log).await.map(Ok)
    }

    /// Returns the object as it is sent. One that `stands_in` for an ordinary object is not marked
    /// as a hook, or a later run would take the ordinary object for one.
    fn manifest(&self, run: &str, stands_in: bool) -> Value {
        let mut manifest: Value =
            serde_json::from_slice(&without_records(&self.hook.object.manifest))
                .unwrap_or_default();
        let metadata = &mut manifest["metadata"];
        if metadata["labels"].is_object() {
            metadata["labels"][DESIGN_LABEL] = self.runner.plan.design.id.as_str().into();
        }
        let Some(annotations) = metadata["annotations"].as_object_mut() else { return manifest };
        annotations.insert(RUN.into(), run.into());
        annotations.retain(|key, _| {
            !stands_in || !(key.starts_with(hooks::HELM) || key.starts_with(hooks::ARGO_CD))
        });
        if let Some(Value::String(prefix)) = annotations.remove(hooks::GENERATE_NAME) {
            // The name follows from the run, so that another attempt creates no second object.
            let suffix = hex::encode(Sha256::digest(run));
            if !self.runner.plan.dry_run {
                metadata["name"] =
                    format!("{}{}", &prefix[..prefix.floor_char_boundary(55)], &suffix[..8]).into();
            }
            metadata["generateName"] = prefix.into();
        }
        manifest
    }

    fn refine(&self, verdict: Verdict, subject: &Subject<'_>) -> Verdict {
        match self.order {
            Some(order) => self.runner.direct.cx.refine(verdict, subject, &self.hook.object, order),
            None => verdict,
        }
    }

    async fn refusal(&self, subject: &Subject<'_>, present: &Metadata) -> Verdict {
        let (reason, whose) = match owner(present, &self.runner.plan.design.id) {
            Owner::Design(other) => (
                Reason::OwnedByDesign,
                format!("belongs to {}", self.cluster().describe(other, subject.namespace).await),
            ),
            _ => (
                Reason::NotOurs,
                "is no hook, and was not deployed with this deployment".to_string(),
            ),
        };
        // Only a deploy of files can rename the hook or take its object over.
        let plan = &self.runner.plan;
        let advice = if plan.deploys() && !plan.options.is_rollback {
            message!("rename the hook, delete the object, or add {}", TAKE_OVER)
        } else {
            "delete the object, and run again".into()
        };

        let name = classify::name(subject);
        let text =
            message!("{name} exists and {whose}, so the hook does not replace it; {}", advice);
        Verdict::refused(reason, text.map(capped))
    }

    /// Has the API server validate the object. Any other refusal may be due to what the run has not
    /// created yet.
    async fn dry_run_apply(&self, patch: &Patch<'_>, is_new: bool) -> Result<UnitSuccess, Verdict> {
        if !self.runner.plan.compares && self.hook.object.kind_by.is_none() {
            match apply::validate_as_new(self.cluster(), patch, self.runner.deadline()).await {
                // The run leaves those out.
                Err(verdict) if classify::has_unknown_field(verdict.failure()) => {}
                Err(verdict) if verdict.failure().reason == Reason::Invalid => return Err(verdict),
                Ok(()) | Err(_) => {}
            }
        }
        let change = if is_new { Change::Created } else { Change::Configured };
        let applied = applied_object(&patch.subject, change);
        Ok(done(&patch.subject, applied, Evidence::Read))
    }

    async fn write(
        &self,
        patch: &Patch<'_>,
        log: &mut AttemptResult,
    ) -> Result<AppliedObject, Verdict> {
        let HookRunner { direct, plan, at, .. } = self.runner;
        let deadline = self.runner.deadline();
        log.sent += 1;
        let mut outcome = apply::apply(self.cluster(), patch, deadline).await;
        // Helm creates hooks without strict validation, and nobody can correct a hook that was
        // recorded for the undeploy.
        let is_lenient =
            self.order.is_none() || plan.options.is_rollback || plan.sources.chart_on(at).is_some();
        let mut manifest = None;
        while is_lenient
            && let Err(Verdict::Refused(Failure { reason: Reason::Invalid, causes, .. })) =
                &outcome.result
        {
            let manifest = manifest
                .get_or_insert_with(|| serde_json::from_slice(&patch.manifest).unwrap_or_default());
            let dropped =
                [refused::drop_unknown(manifest, causes), refused::drop_nulls(manifest, causes)]
                    .concat();
            if dropped.is_empty() {
                break;
            }
            let warning =
                message!("left out, because the schema does not allow it: {}", dropped.join(", "));
            log.warnings.push(warning.map(capped));
            log.sent += 1;
            let patch = Patch { manifest: manifest.to_string().into(), ..patch.clone() };
            outcome = apply::apply(self.cluster(), &patch, deadline).await;
        }
        log.warnings.extend(outcome.warnings);
        match outcome.result {
            Err(Verdict::Refused(missing))
                if missing.reason == Reason::NamespaceNotFound
                    && plan.options.create_namespaces =>
            {
                Err(direct
                    .hooks
                    .namespaces
                    .create(&direct.cx, at, &patch.subject, deadline, missing)
                    .await)
            }
            result => result.map_err(|verdict| self.refine(verdict, &patch.subject)),
        }
    }

    /// Waits for the hook, and applies its delete policy if it `may_delete`.
    async fn conclude(
        &self,
        place: &ObjectLocation<'_>,
        applied: AppliedObject,
        (run, may_delete): (String, bool),
        deadline: Instant,
        log: &mut AttemptResult,
    ) -> Result<UnitSuccess, Verdict> {
        let HookRunner { direct, at, state, .. } = self.runner;
        let object = &self.hook.object;
        log.changed = Some(applied.change.into());
        self.order.iter().for_each(|order| order.progress.written());
        let ended = match object.head.is_crd() {
            true => {
                let Subject { api_version, name, .. } = place.subject;
                crd::served(
                    self.cluster(),
                    api_version,
                    name,
                    &object.manifest,
                    self.stop,
                    deadline,
                )
                .await
            }
            false if self.hook.is_awaited() => {
                self.until_completed(place, &applied, deadline).await
            }
            false => Ok(()),
        };
        let done = done(&place.subject, applied, Evidence::Written);
        let id = done.object.clone().unwrap_or_default();
        match ended {
            Ok(()) => {
                let is_temporary = may_delete && self.hook.spec.deletes_on_success;
                let lasts_for_the_run = self.hook.spec.is_of_argo_cd;
                let ended = HookDone {
                    cluster: at.0.into(),
                    run,
                    object: id.clone(),
                    is_temporary,
                    lasts_for_the_run,
                };
                let when = EndOf::of(&ended);
                direct
                    .cx
                    .recorder
                    .commit(|| Checkpoint::HookDone(ended))
                    .await
                    .map_err(Verdict::Unknown)?;
                state.temporary.lock().extend(is_temporary.then_some((id, when)));
                Ok(done)
            }
            Err(verdict) => {
                if !matches!(verdict, Verdict::Refused(_)) {
                    // The hook may still be running, and need the hooks before it.
                    state.temporary.lock().clear();
                } else if may_delete && self.hook.spec.deletes_on_failure {
                    state.temporary.lock().push((id, EndOf::Event));
                }
                Err(verdict)
            }
        }
    }

    async fn until_completed(
        &self,
        place: &ObjectLocation<'_>,
        applied: &AppliedObject,
        deadline: Instant,
    ) -> Result<(), Verdict> {
        let HookRunner { direct, plan, state, at } = self.runner;
        let cluster = self.cluster();
        let secrets = || {
            let recorded = state
                .stored
                .get()
                .and_then(|stored| stored.record())
                .into_iter()
                .flat_map(|record| &record.hooks);
            let recorded = recorded.filter_map(|hook| serde_json::from_str(&hook.manifest).ok());
            recorded
                .map(|manifest| Secrets::of_value(&manifest))
                .fold(cluster.secrets_around(&self.hook.object.manifest), Secrets::and)
        };
        let awaited = ReadinessTarget {
            subject: place.subject.clone(),
            resource: &place.resource,
            design_id: &direct.cx.plan.design.id,
            written: AwaitedWrite {
                object: serde_json::from_slice(&applied.body).ok(),
                listed: None,
                is_unchanged: false,
            },
            is_required: true,
            is_hook: true,
            is_stop_intended: None,
            extension: None,
            last_repair: &|| None,
            report: &|report| {
                let Ready { readiness, note, .. } = Ready::masked(report, &secrets());
                let note = note.map(|note| format!("the hook, which {note}"));
                self.order.iter().for_each(|order| {
                    order.progress.waiting(Ready {
                        readiness,
                        note: note.clone(),
                        cause: None,
                        log: None,
                    })
                });
            },
        };
        let object = &awaited.written.object.clone().unwrap_or_default();
        let output = Output {
            cx: &direct.cx,
            at,
            step_id: self.id,
            object,
            secrets: &secrets,
            show: self.show,
        };

        let mut report = output
            .beside(readiness::until_ready(cluster, awaited, self.stop, deadline), Some(self.hook))
            .await;
        if report.readiness == Readiness::Ready {
            return Ok(());
        }
        let blamed = report.blamed.take();
        let Ready { readiness, note, .. } = Ready::masked(report, &secrets());
        let hook = format!("{}, a {} hook,", classify::name(&place.subject), self.event.name());
        let note = note.unwrap_or_default();
        let text = match readiness {
            Readiness::Stalled => format!("{hook} {note}"),
            Readiness::Unknown => {
                let text = capped(&format!("{hook} has no known result: {note}"));
                return Err(Verdict::Unknown(Failure::new(Reason::HookFailed, text)));
            }
            _ if self.stop.is_cancelled() => {
                let text = capped(&format!(
                    "{hook} was started, and the run was stopped before it had completed"
                ));
                return Err(Verdict::Unknown(Failure::new(Reason::Cancelled, text)));
            }
            _ => format!(
                "{hook} {note}. It was not stopped, and may still be running; if it needs more \
                 than {:.0?}, raise the timeout",
                plan.time_of_hook()
            ),
        };
        let causes = match blamed {
            Some(blamed) => logs::end(cluster, &blamed, secrets).await.into_iter().collect(),
            None => Vec::new(),
        };
        Err(Verdict::Refused(Failure { causes, ..Failure::new(Reason::HookFailed, capped(&text)) }))
    }
}

impl HookRunner<'_> {
    /// Deletes the object with this uid, and waits until it is gone.
    pub(super) async fn delete(
        self,
        place: &ObjectLocation<'_>,
        uid: &str,
        purpose: Purpose,
        manifest: &[u8],
        deadline: Instant,
    ) -> Result<(), Verdict> {
        let cx = &self.direct.cx;
        let mut removal = Removal {
            subject: place.subject.clone(),
            resource: &place.resource,
            judge: cx.judge(self.at, None),
            purpose,
            manifest,
            default_objects: &cx.default_objects,
            attempt: 1,
            lost_before: false,
            first_seen: &OnceLock::from(uid.to_owned()),
            // A cancel between a deletion and the creation that follows would leave no object at
            // all.
            stop: &CancellationToken::new(),
        };
        let removed = loop {
            let removing =
                remove::remove(self.cluster(), &removal, None, deadline, deadline, || {});
            let result = Box::pin(removing).await.result;
            if !removal.await_retry(&result, deadline).await {
                break result?;
            }
        };

        let Some(kept) = removed.kept else { return Ok(()) };
        let reason = kept.failure.unwrap_or(Reason::StillNeeded);
        Err(Verdict::refused(reason, kept.about(&classify::name(&place.subject))))
    }

    /// Deletes the hooks whose policies ask for that, the last one first. Returns a warning for
    /// each that stays.
    pub(super) async fn delete_temporary(self, now: EndOf) -> Vec<UserMessage> {
        let objects: Vec<_> = self
            .state
            .temporary
            .lock()
            .extract_if(.., |(_, when)| *when <= now)
            .map(|(object, _)| object)
            .collect();
        let cluster = self.cluster();
        let deadline = Instant::now() + self.plan.time_on_cluster();
        let mut warnings = Vec::new();
        for ObjectRef { api_version, kind, namespace, name, uid, .. } in objects.iter().rev() {
            let subject = Subject::new(&cluster.name, api_version, kind, namespace, name);
            let deleted = match cluster.locate(&subject, deadline).await {
                Ok(place) => self.delete(&place, uid, Purpose::RemoveHook, b"{}", deadline).await,
                Err(Unseen::NotServed) => Ok(()),
                Err(Unseen::Unreadable(verdict)) => Err(verdict),
            };
            warnings.extend(deleted.err().map(|verdict| {
                message!("a hook was not deleted after it had run: {}", &verdict.failure().message)
            }));
        }
        warnings
    }
}
