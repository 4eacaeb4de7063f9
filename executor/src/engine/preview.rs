//! Finds the plan of the dry run that a digest comes from. A chart may render other passwords each
//! time, so only that plan matches the digest.

use std::sync::Arc;

use switchyard_proto::v1::{self, execute_request::Part};
use switchyard_service::auth::Identity;

use super::{error::Error, intake, runs::RunPageRequest, state::Engine};

/// Number of a deployment's latest dry runs that are searched.
const SEARCHED: usize = 100;

impl Engine {
    /// Returns the parts of the previewed plan, with the options of `header`. Returns `None` unless
    /// the caller can see a stored dry run with this `digest`, of a chart with this
    /// `request_digest`.
    pub(crate) async fn previewed_plan(
        self: &Arc<Self>,
        caller: Option<&Identity>,
        digest: &str,
        (header, request_digest): (&v1::PlanHeader, &[u8]),
    ) -> Result<Option<Vec<Part>>, Error> {
        let request = &v1::ListRunsRequest {
            design_id: header.design.as_ref().map(|design| design.id.clone()).unwrap_or_default(),
            dry_run: Some(true),
            going_on: Some(false),
            ..v1::ListRunsRequest::default()
        };
        let page = RunPageRequest { request, before: u64::MAX, size: SEARCHED };

        for run in self.list(caller, &page).await?.runs {
            let Some(permit) = self.may_read(caller, &run.run_id).await? else { continue };
            let summary = self.get(&permit).await?.and_then(|found| found.summary);
            if summary.is_none_or(|summary| !summary.digest.eq_ignore_ascii_case(digest)) {
                continue;
            }

            // The digest holds the run to the API servers of the dry run, as a follow-up is held.
            let Some(permit) = self.may_follow_up(caller, &run.run_id).await? else { continue };
            let Some(loaded) = self.load_plan(&permit).await? else { continue };
            let plan = (&loaded.plan.head[..], &loaded.plan.steps);
            let parts = intake::stored::parts_of_preview(plan, header, request_digest)?;
            if parts.is_some() {
                return Ok(parts);
            }
        }
        Ok(None)
    }
}
