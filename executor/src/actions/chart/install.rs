//! Installs or upgrades a chart before its components are applied, or leaves it as it is.
//!
//! A chart counts as installed if there is a release of it. The kinds that it defines
//! prove nothing: helm leaves CRDs behind when a release is removed, and some clusters come
//! with their own.

use std::{cmp::Ordering, collections::BTreeSet};

use itertools::Itertools as _;
use switchyard_proto::v1::Change;
use switchyard_service::{
    message,
    message::{UserMessage, options::UPGRADE_DEPENDENCIES},
};
use tokio::time::Instant;

use super::{
    ChartResult, ChartTask, Failed,
    fetch::Fetched,
    identity::version,
    release::{ListedRelease, Put, ReleaseFilter},
    values::ReleaseValues,
};
use crate::{
    kubernetes::client::discovery,
    policy::responses::{Failure, Reason},
};

impl ChartTask<'_> {
    /// Installs the chart, unless it is installed already.
    pub(super) async fn install(&self) -> Result<ChartResult, Failed> {
        let values = self.wanted()?;
        ChartTask { values: values.as_ref(), ..*self }.install_with_values().await
    }

    async fn install_with_values(&self) -> Result<ChartResult, Failed> {
        let namespace = &self.key.namespace;
        if !self.installer.plan.options.upgrade_dependencies {
            // The chart's label identifies the release without fetching the chart.
            let ours = self.releases(ReleaseFilter::OfChart).await?;
            let there = ours.into_iter().find(|release| {
                release.namespace == *namespace
                    && release.is_deployed()
                    && release.version_of(&release.name).is_some()
            });
            if let Some(release) = there {
                let note = if self.has_other_values(&release).await? {
                    message!(
                        "installed already, with other values; add {} to change them",
                        UPGRADE_DEPENDENCIES
                    )
                } else {
                    "installed already".into()
                };
                return Ok(unchanged(&release, note));
            }
        }
        let chart = self.installer.fetch(self.key, self.bounds).await?;
        let name = chart.about.name.as_str();
        let releases = self.releases(ReleaseFilter::Anybodys).await?;
        let under_its_name =
            releases.iter().find(|release| release.name == name && release.namespace == *namespace);
        if let Some(release) = under_its_name {
            return self
                .over(&chart, release)
                .await
                .map_err(|failed| Failed { release: name.into(), ..failed });
        }
        for release in releases
            .iter()
            .filter(|release| release.is_deployed() && release.version_of(name).is_some())
        {
            if release.namespace == *namespace || self.is_for_the_cluster(&chart, release).await? {
                return self.left(release, self.elsewhere(release)).await;
            }
        }
        self.put(&chart, Put::Install).await
    }

    /// Handles a release that already has the chart's name.
    async fn over(&self, chart: &Fetched, release: &ListedRelease) -> Result<ChartResult, Failed> {
        let upgrades = self.installer.plan.options.upgrade_dependencies;
        let name = chart.about.name.as_str();
        let place = self.place(release);
        let conflict = |text| Err(Failure::new(Reason::ChartConflict, text).into());
        let Some(there) = release.version_of(name) else {
            let wanted = format!("{name}-{}", chart.about.version);
            return conflict(format!(
                "{place} belongs to another chart, {}, so {wanted} cannot be installed",
                release.chart
            ));
        };
        match release.status.as_str() {
            "deployed" if upgrades => {
                let recorded = self.recorded_values(release).await?;
                ChartTask { recorded: Some(&recorded), ..*self }
                    .upgrade(chart, release, there)
                    .await
            }
            "deployed" => {
                self.left(release, format!("installed already, from {}", release.chart)).await
            }
            "failed" if !self.is_ours(release).await? => conflict(format!(
                "{place} has failed and was not installed by Switchyard, so it is left as it is; \
                 repair it, or remove it with `helm uninstall {name} --namespace {}`, and deploy \
                 again",
                release.namespace
            )),
            "failed" => {
                let recorded = self.recorded_values(release).await?;
                ChartTask { recorded: Some(&recorded), ..*self }
                    .after_failure(chart, release, there)
                    .await
            }
            // Only its history is left.
            "uninstalled" => self.put(chart, Put::InstallAnew).await,
            status if status.starts_with("pending") || status == "uninstalling" => {
                let history = self.history(release).await?;
                // A release that once worked should be rolled back, not removed.
                let how = if history.iter().any(|revision| revision.worked()) {
                    "rollback"
                } else {
                    "uninstall"
                };
                let text = format!(
                    "{place} is {status}: helm is working on it, or was interrupted; if it stays \
                     so, run `helm {how} {name} --namespace {}` and deploy again",
                    release.namespace
                );
                Err(Failure::new(Reason::ChartPending, text).into())
            }
            status => {
                let text = format!("{place} has the unknown status {status}");
                Err(Failure::new(Reason::ChartFailed, text).into())
            }
        }
    }

    /// Handles a release of Switchyard whose last revision failed.
    async fn after_failure(
        &self,
        chart: &Fetched,
        release: &ListedRelease,
        there: &str,
    ) -> Result<ChartResult, Failed> {
        let upgrades = self.installer.plan.options.upgrade_dependencies;
        let place = self.place(release);

        let history = self.history(release).await?;
        let worked_once = history.iter().any(|revision| revision.worked());
        match history.last() {
            Some(last) if worked_once && !upgrades => {
                let why = self.secrets().render(&last.description);
                let text = message!(
                    "the last upgrade of {place} failed: {why}; add {} to try it again",
                    UPGRADE_DEPENDENCIES
                );
                Err(Failure::new(Reason::ChartFailed, text).into())
            }
            Some(_) if worked_once => self.upgrade(chart, release, there).await,
            _ => self.put(chart, Put::InstallAnew).await,
        }
    }

    /// Upgrades a release that Switchyard installed, if its version or its values differ. It is
    /// only downgraded if the registry names the version beside the chart's URL.
    async fn upgrade(
        &self,
        chart: &Fetched,
        release: &ListedRelease,
        there: &str,
    ) -> Result<ChartResult, Failed> {
        let defaults = ReleaseValues::defaults();
        let values =
            if self.has_lost_its_values(release).await? { Some(&defaults) } else { self.values };
        ChartTask { values, ..*self }.upgrade_with_values(chart, release, there).await
    }

    async fn upgrade_with_values(
        &self,
        chart: &Fetched,
        release: &ListedRelease,
        there: &str,
    ) -> Result<ChartResult, Failed> {
        let wanted = chart.about.version.as_str();
        let order = match (version(there), version(wanted)) {
            (Some(there), Some(wanted)) => wanted.cmp_precedence(&there),
            // Helm accepts no such version.
            _ => Ordering::Greater,
        };
        let has_values = self
            .values
            .is_none_or(|values| self.recorded.is_some_and(|recorded| values.are(recorded)));
        if release.is_deployed() && there == wanted && has_values {
            return Ok(unchanged(release, format!("installed already, from {}", release.chart)));
        }
        if !self.is_ours(release).await? {
            let to = if there == wanted { "the registry's values" } else { wanted };
            let note = format!(
                "installed already, from {}, but not by Switchyard: it is left as it is and not \
                 changed to {to}",
                release.chart
            );
            return Ok(unchanged(release, note));
        }
        if order == Ordering::Less && self.key.version.is_empty() {
            let text = format!(
                "{} has version {there}, newer than {wanted} in the registry; it is left as it \
                 is. To downgrade it, name the version beside the chart's URL in the registry",
                self.place(release)
            );
            return Err(Failure::new(Reason::ChartConflict, text).into());
        }
        let data = self.may_be_upgraded(chart, release).await?;
        let put = match order {
            Ordering::Less => Put::Downgrade,
            _ if there == wanted && !has_values => Put::Values,
            _ => Put::Upgrade,
        };
        self.deleting_data(&data, self.put(chart, put)).await
    }

    /// Reports whether a release of the chart serves the whole cluster: it has cluster-scoped
    /// objects, with which a second release would conflict.
    async fn is_for_the_cluster(
        &self,
        chart: &Fetched,
        release: &ListedRelease,
    ) -> Result<bool, Failed> {
        if chart.about.has_crds {
            return Ok(true);
        }
        let objects = self.objects(release).await?;
        let kinds: BTreeSet<_> =
            objects.into_iter().map(|object| (object.api_version, object.kind)).collect();
        for (api_version, kind) in kinds {
            match self.cluster.find(&api_version, &kind, Instant::now(), self.bounds.deadline).await
            {
                Ok(resource) if !resource.namespaced => return Ok(true),
                // A kind that is not served has no objects.
                Ok(_) | Err(discovery::Error::Unknown { .. } | discovery::Error::NoVersion) => {}
                Err(discovery::Error::Failed(why)) => {
                    let text = format!(
                        "cannot determine whether {} serves the whole cluster: {why}",
                        self.place(release)
                    );
                    return Err(Failure::new(Reason::ChartFailed, text).into());
                }
            }
        }
        Ok(false)
    }

    /// Returns the result for a release that is left as it is, whatever its values are.
    async fn left(&self, release: &ListedRelease, mut note: String) -> Result<ChartResult, Failed> {
        if self.has_other_values(release).await? {
            note.push_str("; its values are not those in the registry");
        }
        Ok(unchanged(release, note))
    }

    /// Returns the note on a chart that is installed as a release of another name or namespace.
    fn elsewhere(&self, release: &ListedRelease) -> String {
        let ListedRelease { name, namespace, chart, .. } = release;
        let mut note =
            format!("installed already, as release {name} in namespace {namespace}, from {chart}");
        if let Some(wanted) = self.wanted_releases().filter(|wanted| wanted.len() > 1) {
            let namespaces = wanted.keys().join(", ");
            note.push_str(&format!("; components disagree on its namespace: {namespaces}"));
        }
        note
    }
}

fn unchanged(release: &ListedRelease, note: impl Into<UserMessage>) -> ChartResult {
    ChartResult { change: Change::Unchanged, release: release.name.clone(), note: note.into() }
}
