//! Protects objects of others that would be deleted with the CRDs and namespaces that helm
//! removes.

use std::collections::BTreeSet;

use switchyard_service::wording::phrases::SET_DELETE_FOREIGN;

use super::{
    ChartInstaller, ChartTask, Failed, fetch::Fetched, manifest::ReleaseObject,
    release::ListedRelease,
};
use crate::{
    kubernetes::objects::contents::{self, ContentDeletionRules},
    plan::kind,
    policy::{
        deletion::{ContentClass, DeletionJudge, Live},
        responses::failure::{self, Failure, Reason},
    },
    wire::Metadata,
};

impl ChartInstaller {
    /// Refuses to remove a release while its CRDs and namespaces hold objects of others.
    pub(super) async fn may_be_removed(
        &self,
        task: &ChartTask<'_>,
        release: &ListedRelease,
    ) -> Result<(), Failed> {
        let objects = self.objects(task, release).await?;
        let what = format!("{} is kept", task.place(release));
        self.hold_nothing_of_others(
            task,
            release,
            objects.iter().filter(|object| !object.is_kept),
            &what,
        )
        .await
    }

    /// Refuses an upgrade while a CRD or namespace that the new version or values leave out
    /// holds objects of others: helm would remove it.
    pub(super) async fn may_be_upgraded(
        &self,
        task: &ChartTask<'_>,
        chart: &Fetched,
        release: &ListedRelease,
    ) -> Result<(), Failed> {
        let objects = self.objects(task, release).await?;
        let holds =
            |object: &&ReleaseObject| !object.is_kept && (object.is_crd() || object.is_namespace());
        if !objects.iter().any(|object| holds(&object)) {
            return Ok(());
        }
        let named = |object: &ReleaseObject| (object.kind.clone(), object.name.clone());
        let stays: BTreeSet<_> =
            self.rendered(task, chart, release).await?.iter().map(named).collect();
        let goes =
            objects.iter().filter(|object| !object.is_kept && !stays.contains(&named(object)));
        let what = match release.version_of(&chart.about.name) == Some(&chart.about.version) {
            true => format!("{} is not upgraded", task.place(release)),
            false => {
                format!("{} is not changed to version {}", task.place(release), chart.about.version)
            }
        };
        self.hold_nothing_of_others(task, release, goes, &what).await
    }

    /// Returns an error if the CRDs and namespaces among `objects`, which helm would remove,
    /// hold objects of others.
    async fn hold_nothing_of_others<'a>(
        &self,
        task: &ChartTask<'_>,
        release: &ListedRelease,
        objects: impl Iterator<Item = &'a ReleaseObject> + Clone,
        what: &str,
    ) -> Result<(), Failed> {
        let cluster = task.cluster;
        let deadline = task.bounds.deadline;
        let judge = DeletionJudge { state: &self.state, at: task.key.cluster, step: None };
        let deletes_foreign = self.plan.options.delete_foreign;
        let judge = |object: Live<'_>| match is_of_release(
            object.metadata,
            &release.name,
            &release.namespace,
        ) {
            true if judge.is_asked_to_keep(object) => ContentClass::Kept,
            true => ContentClass::NoLoss,
            false => judge.content(object, deletes_foreign),
        };
        let deletes_crd = &|name: &str| self.state.deletes_crd(task.key.cluster, name);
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
                    &self.default_objects,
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
                    failure::capped(&why)
                );
                Failure::new(Reason::ApiUnavailable, text)
            })?;
            if foreign.count > 0 {
                let text = format!(
                    "{what}: its definitions and namespaces hold {} outside the design, which \
                     would be deleted with them: {}; {SET_DELETE_FOREIGN} to delete them too",
                    foreign.count_text(),
                    foreign.names.join(", ")
                );
                return Err(Failure::new(Reason::ForeignContents, text).into());
            }
            if let Some(kept) = foreign.contents().objection() {
                return Err(
                    Failure::new(Reason::StillNeeded, format!("{what}: {}", kept.message)).into()
                );
            }
        }
        Ok(())
    }
}

impl ReleaseObject {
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
