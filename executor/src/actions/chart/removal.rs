//! Removes a chart after the last component that needs it is gone.

use itertools::Itertools as _;
use switchyard_proto::v1::Change;
use switchyard_service::{
    message,
    message::{UserMessage, options::REMOVE_DEPENDENCIES},
};

use super::{
    ChartResult, ChartTask, ChartWorkMode, Failed,
    release::{ListedRelease, ReleaseFilter},
};
use crate::policy::responses::{Failure, Reason};

impl ChartTask<'_> {
    /// Removes the release if the plan asks for that and no component of the design on this cluster
    /// needs it any more. Otherwise leaves it installed.
    pub(super) async fn leave_or_remove(&self, others: &[&str]) -> Result<ChartResult, Failed> {
        let removes = self.installer.plan.options.remove_dependencies;
        let left = |release: String, why: UserMessage| {
            let what = if release.is_empty() {
                "its release".to_owned()
            } else {
                format!("release {release}")
            };
            ChartResult {
                change: Change::Unchanged,
                note: message!("left installed: {what}{}", why),
                release,
            }
        };
        if removes && !others.is_empty() {
            return Ok(left(
                String::new(),
                format!(", which is still needed by {}", others.join(", ")).into(),
            ));
        }
        let ours = match self.releases(ReleaseFilter::OfChart).await {
            // Leaving it installed needs no helm.
            Err(_) if !removes => return Ok(left(String::new(), ", if there is one".into())),
            ours => self.of_this_design(ours?),
        };
        let names = ours.iter().map(|release| &release.name).join(", ");
        if ours.is_empty() {
            let note = "there is no release that Switchyard installed".into();
            return Ok(ChartResult { change: Change::Absent, release: names, note });
        }
        if !removes {
            return Ok(left(names, message!("; add {} to remove it", REMOVE_DEPENDENCIES)));
        }
        for release in &ours {
            let removed = self.remove_release(release).await;
            removed.map_err(|failed| Failed { release: release.name.clone(), ..failed })?;
        }
        let note = self.installer.manner.removed.into();
        Ok(ChartResult { change: Change::Removed, release: names, note })
    }

    /// Returns the releases in the namespaces that the design's components want the chart in. There
    /// is one, unless the components use several namespaces, or somebody installed the chart under
    /// another name and with the label that Switchyard gives its releases.
    fn of_this_design(&self, releases: Vec<ListedRelease>) -> Vec<ListedRelease> {
        let wanted = self.wanted_releases();
        let is_wanted = |release: &ListedRelease| {
            wanted.is_some_and(|wanted| wanted.contains_key(&release.namespace))
        };
        releases.into_iter().filter(is_wanted).collect()
    }

    /// Removes a release. In a dry run only checks whether that would be done.
    async fn remove_release(&self, release: &ListedRelease) -> Result<(), Failed> {
        let names = [&release.name, &self.key.identity().name];
        if names.iter().all(|name| release.version_of(name).is_none()) {
            let text = format!(
                "{} carries Switchyard's mark but belongs to another chart, {}, so it is left in \
                 place",
                self.place(release),
                release.chart
            );
            return Err(Failure::new(Reason::ChartConflict, text).into());
        }
        let data = self.may_be_removed(release).await?;
        let removal = async {
            match self.installer.manner.work {
                ChartWorkMode::Look => Ok(()),
                ChartWorkMode::Change => self.uninstall(release).await,
            }
        };
        self.deleting_data(&data, removal).await
    }
}
