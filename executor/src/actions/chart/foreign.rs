//! Checks what would be lost with the objects that helm removes: data, and the objects of others in
//! CRDs and namespaces. Each check returns the volumes whose data helm may delete.

use std::{collections::BTreeSet, sync::OnceLock};

use parking_lot::Mutex;
use switchyard_proto::v1::{KeepReason, ObjectRef};
use switchyard_service::{
    message,
    message::{UserMessage, options::DELETE_FOREIGN},
};
use tokio_util::sync::CancellationToken;

use super::{ChartTask, Failed, fetch::Fetched, manifest::ReleaseObject, release::ListedRelease};
use crate::{
    kubernetes::objects::{
        contents::{self, ContentDeletionRules},
        look::Unseen,
        remove::{self, Removable, Removal, Removed},
    },
    plan::{kind, relations::is_custom},
    policy::{
        deletion::{ContentClass, DeletionJudge, KeepDecision, Live, Purpose},
        responses::{
            Failure, Reason, capped,
            classify::{self, Subject},
        },
    },
    wire::Metadata,
};

impl ChartTask<'_> {
    /// Does the `work` of helm, and records the loss of the `data` that it deletes.
    pub(super) async fn deleting_data<T>(
        &self,
        data: &[ObjectRef],
        work: impl Future<Output = Result<T, Failed>>,
    ) -> Result<T, Failed> {
        self.installer.state.may_delete_data(self.key.cluster, data, None);
        let done = work.await?;
        self.installer.state.deletes_data(self.key.cluster, data);
        Ok(done)
    }

    /// Refuses to remove a release if data or objects of others would be lost.
    pub(super) async fn may_be_removed(
        &self,
        release: &ListedRelease,
    ) -> Result<Vec<ObjectRef>, Failed> {
        let objects = self.objects(release).await?;
        let what = format!("{} is kept", self.place(release));
        self.check_removal(release, objects.iter().filter(|object| !object.is_kept), &what).await
    }

    /// Refuses an upgrade if data or objects of others would be lost with the objects that the new
    /// version or values leave out: helm would remove these.
    pub(super) async fn may_be_upgraded(
        &self,
        chart: &Fetched,
        release: &ListedRelease,
    ) -> Result<Vec<ObjectRef>, Failed> {
        let objects = self.objects(release).await?;
        let holds = |object: &&ReleaseObject| {
            !object.is_kept && (object.is_crd() || object.is_namespace() || object.may_take_data())
        };
        if !objects.iter().any(|object| holds(&object)) {
            return Ok(Vec::new());
        }
        let named = |object: &ReleaseObject| (object.kind.clone(), object.name.clone());
        let stays: BTreeSet<_> = self.rendered(chart, release).await?.iter().map(named).collect();
        let goes =
            objects.iter().filter(|object| !object.is_kept && !stays.contains(&named(object)));
        let what = if release.version_of(&chart.about.name) == Some(&chart.about.version) {
            format!("{} is not upgraded", self.place(release))
        } else {
            format!("{} is not changed to version {}", self.place(release), chart.about.version)
        };
        self.check_removal(release, goes, &what).await
    }

    /// Checks the `objects` that helm would remove. `what` begins the message of a refusal.
    async fn check_removal<'a>(
        &self,
        release: &ListedRelease,
        objects: impl Iterator<Item = &'a ReleaseObject> + Clone,
        what: &str,
    ) -> Result<Vec<ObjectRef>, Failed> {
        let mut data = self.hold_nothing_of_others(release, objects.clone(), what).await?;

        let with_data: Vec<_> = objects.filter(|object| object.may_take_data()).collect();
        for object in with_data {
            let checked = self.check_data(release, object).await;
            data.extend(checked.map_err(|failure| Failure {
                message: message!("{what}: {}", failure.message).map(capped),
                ..failure
            })?);
        }
        Ok(data)
    }

    async fn check_data(
        &self,
        release: &ListedRelease,
        ReleaseObject { api_version, kind, namespace, name, .. }: &ReleaseObject,
    ) -> Result<Vec<ObjectRef>, Failure> {
        let cluster = self.cluster;
        let deadline = self.bounds.deadline;
        let namespace = if namespace.is_empty() { &release.namespace } else { namespace };
        let subject = Subject::new(&cluster.name, api_version, kind, namespace, name);
        let place = match cluster.locate(&subject, deadline).await {
            Ok(place) => place,
            Err(Unseen::NotServed) => return Ok(Vec::new()),
            Err(Unseen::Unreadable(verdict)) => return Err(verdict.failure().clone()),
        };

        let removal = Removal {
            subject: place.subject.clone(),
            resource: &place.resource,
            judge: DeletionJudge { state: &self.installer.state, at: self.key.cluster, step: None },
            purpose: Purpose::Uninstall,
            manifest: b"{}",
            default_objects: &self.installer.default_objects,
            attempt: 1,
            lost_before: false,
            first_seen: &OnceLock::new(),
            stop: &CancellationToken::new(),
        };
        match Box::pin(remove::examine(cluster, &removal, deadline)).await {
            Ok(Err(Removed { kept: Some(kept), .. })) => {
                Err(refusal(&kept, kept.about(&classify::name(&place.subject))))
            }
            Ok(Err(_)) => Ok(Vec::new()),
            Ok(Ok(Removable { data, .. })) => Ok(data),
            Err(verdict) => Err(verdict.failure().clone()),
        }
    }

    /// Returns an error if the CRDs and namespaces among `objects`, which helm would remove,
    /// hold objects of others.
    async fn hold_nothing_of_others<'a>(
        &self,
        release: &ListedRelease,
        objects: impl Iterator<Item = &'a ReleaseObject> + Clone,
        what: &str,
    ) -> Result<Vec<ObjectRef>, Failed> {
        let cluster = self.cluster;
        let deadline = self.bounds.deadline;
        let judge =
            DeletionJudge { state: &self.installer.state, at: self.key.cluster, step: None };
        let deletes_foreign = self.installer.plan.options.delete_foreign;
        let deleted_data = Mutex::new(Vec::new());
        let judge = |object: Live<'_>| {
            if object.holds_data() {
                deleted_data.lock().push(object.reference());
            }
            match is_of_release(object.metadata, &release.name, &release.namespace) {
                true if judge.is_asked_to_keep(object) => ContentClass::Kept,
                true if judge.protects_data(object) => ContentClass::Data,
                true => ContentClass::NoLoss,
                false => judge.content(object, deletes_foreign),
            }
        };
        let deletes_crd = &|name: &str| self.installer.state.deletes_crd(self.key.cluster, name);
        let own = ContentDeletionRules { judge: &judge, deletes_foreign, deletes_crd };
        let names: Vec<_> =
            objects.clone().filter(|o| o.is_crd()).map(|object| object.name.as_str()).collect();
        let mut looks = Vec::new();
        if !names.is_empty() {
            looks.push(contents::of_crds(cluster, &names, &own, deadline).await);
        }
        for namespace in objects.filter(|object| object.is_namespace()) {
            looks.push(
                contents::of_namespace(
                    cluster,
                    &namespace.name,
                    &own,
                    &self.installer.default_objects,
                    deadline,
                )
                .await,
            );
        }
        for look in looks {
            let foreign = look.map_err(|why| {
                let text = format!(
                    "{what}: cannot determine whether its definitions and namespaces hold objects \
                     of others: {}",
                    capped(&why.to_string())
                );
                Failure::new(Reason::ApiUnavailable, text)
            })?;
            if foreign.count > 0 {
                let text = message!(
                    "{what}: its definitions and namespaces hold {} outside the deployment, which \
                     would be deleted with them: {}; add {} to delete them too",
                    foreign.count_text(),
                    foreign.names.join(", "),
                    DELETE_FOREIGN
                );
                return Err(Failure::new(Reason::ForeignContents, text).into());
            }
            if let Some(kept) = foreign.contents().objection() {
                return Err(refusal(&kept, message!("{what}: {}", &kept.message)).into());
            }
        }

        Ok(deleted_data.into_inner())
    }
}

/// Helm cannot spare single objects, so any object that has to stay keeps the whole release.
fn refusal(kept: &KeepDecision, message: UserMessage) -> Failure {
    let is_for_data = kept.reason == KeepReason::HoldsData;
    Failure::new(if is_for_data { Reason::WouldDeleteData } else { Reason::StillNeeded }, message)
}

impl ReleaseObject {
    /// Reports whether the object is a volume, or can own one.
    fn may_take_data(&self) -> bool {
        kind::is_volume(&self.api_version, &self.kind)
            || kind::is_stateful_set(&self.api_version, &self.kind)
            || is_custom(&self.api_version)
    }

    fn is_crd(&self) -> bool {
        kind::is_crd(&self.api_version, &self.kind)
    }

    fn is_namespace(&self) -> bool {
        kind::is_namespace(&self.api_version, &self.kind)
    }
}

fn is_of_release(metadata: &Metadata, name: &str, namespace: &str) -> bool {
    let noted = |key: &str| metadata.annotations.get(key).map(String::as_str);
    noted("meta.helm.sh/release-name") == Some(name)
        && noted("meta.helm.sh/release-namespace") == Some(namespace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_has_its_own_objects() {
        let annotations = serde_json::json!({
            "meta.helm.sh/release-name": "mesh",
            "meta.helm.sh/release-namespace": "system",
        });
        let metadata = Metadata::of(&serde_json::json!({"metadata": {"annotations": annotations}}));
        assert!(is_of_release(&metadata, "mesh", "system"));
        assert!(
            !is_of_release(&metadata, "mesh", "other")
                && !is_of_release(&metadata, "other", "system")
        );
    }
}
