//! Calls on existing runs: who may make them, and their responses, from the store if there is one and else from memory.

use std::sync::Arc;

use switchyard_proto::v1::{self, CancelledBy};
use switchyard_service::auth::{self, Identity, Permission, Verb};

use super::{
    callers::allowed,
    error::Error,
    permissions::{self, Origin, UNNAMED},
    runs::{MAX_REASON, Page, Run},
    state::Engine,
    takeover::history_to_read,
};
use crate::{
    run::journal::fit::{MAX_LISTED, listed},
    store::{self, Visible},
};

/// What a caller wants of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Read,
    Cancel,
    /// To run its plan again.
    Repeat,
}

impl Engine {
    /// Checks that the caller may act on a run, and returns the permissions that allow it. Returns `None` if there is no such run
    /// or the caller may not know of it.
    pub(crate) async fn permit(
        &self,
        caller: Option<&Identity>,
        action: Action,
        run_id: &str,
    ) -> Result<Option<Vec<Permission>>, Error> {
        let Some((auth, caller)) = self.callers.auth.as_ref().zip(caller) else { return Ok(Some(Vec::new())) };
        let Some(origin) = self.origin(run_id).await? else { return Ok(None) };
        let needed = origin.needs(&caller.name, if action == Action::Cancel { Verb::Cancel } else { Verb::Get });
        match auth.require(caller, &needed).await {
            Ok(()) if action == Action::Repeat => {
                auth.require(caller, &origin.needs(&caller.name, Verb::Rollback)).await?;
                Ok(Some(needed))
            }
            Ok(()) => Ok(Some(needed)),
            Err(denied @ auth::Error::Denied { .. }) => {
                let to_see = origin.needs(&caller.name, Verb::Get);
                let sees = action == Action::Cancel && auth.missing(caller, &to_see).await?.is_empty();
                if sees { Err(denied.into()) } else { Ok(None) }
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns which runs the caller may see; `None` for all.
    async fn visible(&self, caller: Option<&Identity>) -> Result<Option<Visible>, Error> {
        let Some((auth, caller)) = self.callers.auth.as_ref().zip(caller) else { return Ok(None) };
        if auth.for_lists().missing(caller, &[permissions::on(Verb::Get, UNNAMED)]).await?.is_empty() {
            return Ok(None);
        }
        let mut used = match &self.history {
            Some(history) => history.counted(history.store.contexts().await)?,
            None => self.runs.list().iter().flat_map(|run| run.origin.contexts.clone()).collect(),
        };
        used.remove(UNNAMED);
        let contexts = allowed(&auth.for_lists(), caller, Verb::Get, &used).await?;
        Ok(Some(Visible { caller: caller.name.clone(), contexts }))
    }

    async fn origin(&self, run_id: &str) -> Result<Option<Origin>, Error> {
        if let Some(run) = self.runs.find(run_id) {
            return Ok(Some(run.origin.clone()));
        }
        let Some(history) = &self.history else { return Ok(None) };
        let Some(info) = history.counted(history.store.find(run_id).await)? else { return Ok(None) };
        Ok(Some(Origin { caller: info.caller, contexts: history.counted(history.store.contexts_of(run_id).await)? }))
    }

    fn unstored(&self, run_id: &str) -> Option<Arc<Run>> {
        self.runs.find(run_id).filter(|run| !run.journal.is_stored())
    }

    pub(crate) async fn get(self: &Arc<Self>, run_id: &str) -> Result<Option<v1::GetRunResponse>, store::Error> {
        let mut found = match self.unstored(run_id) {
            Some(run) => {
                let info = run.info();
                let summary = info.finished.and_then(|_| run.journal.summary());
                Some(v1::GetRunResponse { run: Some(info), header: run.header(), summary })
            }
            None => match history_to_read(self).await {
                Some(history) => history.counted(history.store.get(run_id).await)?,
                None => None,
            },
        };
        if let Some(found) = &mut found {
            found.run = found.run.take().map(short);
        }
        Ok(found)
    }

    pub(crate) async fn list(
        self: &Arc<Self>,
        caller: Option<&Identity>,
        page: &Page<'_>,
    ) -> Result<v1::ListRunsResponse, Error> {
        let before = &page.request.before_run_id;
        if !before.is_empty() && self.permit(caller, Action::Read, before).await?.is_none() {
            return Ok(page.respond(&[]));
        }
        let visible = self.visible(caller).await?;
        let visible = visible.as_ref();
        // One more than the page takes shows whether there is a next one.
        let most = page.size + 1;
        let runs = match history_to_read(self).await {
            Some(history) => history.counted(history.store.list(page.request, visible, page.before, most).await)?,
            None => page.select(&self.runs.list(), visible, most),
        };
        Ok(page.respond(&runs))
    }

    /// Stops a run for its caller, in whichever executor it is. Returns `None` if there is no such run.
    pub(crate) async fn cancel(&self, run_id: &str, reason: &str) -> Result<Option<v1::RunInfo>, store::Error> {
        let here = self.runs.find(run_id);
        if let Some(run) = &here {
            run.cancel(CancelledBy::Caller, reason).await;
        }
        let is_stored = here.as_ref().is_none_or(|run| run.journal.is_stored());
        let Some(history) = self.history.as_ref().filter(|_| is_stored) else {
            return Ok(here.map(|run| short(run.info())));
        };
        // Stored even if the run is here, since it may change hands before it has stopped.
        let reason = switchyard_service::status::capped(reason, MAX_REASON);
        history.counted(history.store.cancel(run_id, &reason).await)?;
        Ok(history.counted(history.store.find(run_id).await)?.map(short))
    }
}

fn short(info: v1::RunInfo) -> v1::RunInfo {
    v1::RunInfo { clusters: listed(&info.clusters, MAX_LISTED), ..info }
}
