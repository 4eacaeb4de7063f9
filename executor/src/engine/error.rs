//! Why a run was not started, with the reason and the details that the contract gives each case.

use std::{fmt::Display, time::Duration};

use humantime::FormattedDuration;
use itertools::Itertools as _;
use switchyard_service::{
    attributes as common, auth, message,
    message::UserMessage,
    status::{self, ErrorReason, Refusal, refusal},
};
use tonic::Code;
use tracing::Span;

use super::intake;
use crate::{
    actions::handover::NotAllowed,
    kubernetes::locks::{self, LockConflict},
    store,
    telemetry::{attributes, metrics},
};

/// Time after which a caller may retry if the executor is full or shutting down.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Number of unusable clusters whose cause is in the log and the span.
const NAMED: usize = 10;

/// Reason why a run was not started. No object of the design was written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the executor is shutting down; nothing was started")]
    ShuttingDown,
    #[error("the client went away before the run began; nothing was started")]
    CallerGone,
    #[error("{0} runs are in progress, the maximum of this executor; try again when one has ended")]
    TooManyRuns(usize),
    #[error(
        "this caller has {0} runs in progress, the maximum for one caller \
         (--max-runs-per-caller); try again when one has ended"
    )]
    TooManyOfCaller(usize),
    #[error(transparent)]
    Auth(#[from] auth::Error),
    /// Why a run that has lost its owner would have other rights in this executor.
    #[error("{0}")]
    OtherRights(&'static str),
    #[error(
        "the request id was used for run {run_id}, which has another plan or other API servers; \
         use a separate request id for each request"
    )]
    OtherPlan { run_id: String, plan_id: String },
    #[error("the request was cancelled before it started; nothing was started")]
    RequestCancelled,
    #[error(
        "run {run_id} on cluster {cluster} was requested after this request, which would overwrite \
         it; nothing was written. To go on all the same, make a new request"
    )]
    RequestSuperseded { run_id: String, cluster: String },
    /// Other runs of the design work on its clusters.
    #[error("{}", .0.first().map_or_else(String::new, LockConflict::to_string))]
    Conflict(Vec<LockConflict>),
    /// The name of each cluster, and why it cannot be used.
    #[error("unusable clusters: {}; no cluster was changed", list(.0, |(name, _)| name))]
    Unusable(Vec<(String, UserMessage)>),
    #[error(
        "the adapters at {} may not receive the credentials of this run; no cluster was changed",
        list(.0, |adapter| &adapter.address)
    )]
    AdaptersNotAllowed(Vec<NotAllowed>),
    #[error(
        "run {run_id} has changed the deployment on cluster {cluster} while the chart was rendered; \
         nothing was written. Repeat the request"
    )]
    ChartFactsOutdated { cluster: String, run_id: String },
    /// Each object that is not as the caller expects, and its state.
    #[error("{}; nothing was written", changed(.0.len()))]
    Changed(Vec<(String, String)>),
    /// Each thing that is not as in the preview, and its state.
    #[error("the run no longer matches its preview; nothing was written")]
    NotAsPreviewed(Vec<(String, String)>),
    /// Each cluster on which the run that is followed up is not the last one, and why.
    #[error(
        "run {run_id} is no longer the last run on {}; nothing was written",
        list(clusters, |(name, _)| name)
    )]
    Overtaken { run_id: String, clusters: Vec<(String, String)> },
    #[error("several deployments have the name {name}; give one of their ids instead: {ids}")]
    AmbiguousName { name: String, ids: String },
    #[error(
        "several deployments have the name {name} and that namespace; give the namespace of one \
         of them instead: {}",
        namespaces.join(" or ")
    )]
    AmbiguousNamespace { name: String, namespaces: Vec<String> },
    /// What is wrong with a request that has been received in full.
    #[error(transparent)]
    Intake(#[from] intake::Error),
    #[error("cannot check an expectation: {0}")]
    ExpectationUnchecked(String),
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error("another executor is starting the run of this request id; try again")]
    RequestTaken,
    /// Why a run that has lost its owner must not go on.
    #[error("{0}")]
    Superseded(String),
    #[error(
        "the rollout has had a run there that its store does not have for this cluster. If the \
         store is an old copy, use the latest one; otherwise the fleet lists this API server \
         under two names, and must list it once"
    )]
    UnknownOwnRun,
    /// What shows that a run which the store has as open has got further than that.
    #[error("{0}")]
    AlreadyEnded(String),
    #[error(
        "rollout {id} of {named} is still open on cluster {cluster}; wait for its end, or abort it"
    )]
    InRollout { id: String, named: String, cluster: String },
    #[error(
        "rollout {id} of {named} is still open on cluster {cluster}, and was started with other \
         input, options, stages or clusters; wait for its end, or abort it"
    )]
    NotJoined { id: String, named: String, cluster: String },
    #[error(
        "the request id was used for rollout {0}, which has other plans, stages or API servers; \
         use a separate request id for each request"
    )]
    OtherRollout(String),
    #[error("rollout not found; it may have ended too long ago to be still kept")]
    UnknownRollout,
    #[error(
        "the token for cluster {cluster} expires in {left}, and the soaks take at least {soaks}; \
         the rollout could then neither continue nor roll back. Send a token that lasts longer, or \
         set `renews_access` and send new kubeconfigs to ResumeRollout in time"
    )]
    TokenExpires { cluster: String, left: FormattedDuration, soaks: FormattedDuration },
    /// Why a call about a rollout is not possible.
    #[error("{0}")]
    Rollout(String),
    #[error("the start of the run panicked")]
    Internal,
    #[error("a call has no caller, although callers are authenticated")]
    NoCaller,
}

impl From<locks::Error> for Error {
    fn from(error: locks::Error) -> Self {
        match error {
            locks::Error::Conflict(conflicts) => Self::Conflict(conflicts),
            locks::Error::Unusable(unusable) => Self::Unusable(unusable),
        }
    }
}

impl Error {
    pub(super) fn unusable(cluster: &str, why: impl Display) -> Self {
        Self::Unusable(vec![(cluster.to_owned(), why.to_string().into())])
    }

    /// Fails unless the list of unusable clusters is empty.
    pub(super) fn refuse_unusable(clusters: Vec<(String, UserMessage)>) -> Result<(), Self> {
        if clusters.is_empty() { Ok(()) } else { Err(Self::Unusable(clusters)) }
    }

    pub(crate) fn no_store_for_rollouts() -> Self {
        Self::Rollout("rollouts need a store, and this executor has none; give it --store".into())
    }

    /// Returns the error as the contract reports it.
    pub(crate) fn refusal(&self) -> Refusal {
        let text = self.to_string();
        match self {
            Self::ShuttingDown => refusal(ErrorReason::ShuttingDown, text).retry_after(RETRY_AFTER),
            Self::CallerGone | Self::RequestCancelled => refusal(ErrorReason::RunCancelled, text),
            Self::TooManyRuns(_) => refusal(ErrorReason::TooManyRuns, &text)
                .quota("runs", &text)
                .retry_after(RETRY_AFTER),
            Self::TooManyOfCaller(_) => refusal(ErrorReason::TooManyRuns, &text)
                .quota("runs of the caller", &text)
                .retry_after(RETRY_AFTER),
            Self::Auth(error) => error.refusal(),
            Self::OtherRights(_) => refusal(ErrorReason::PermissionDenied, text),
            Self::OtherPlan { run_id, plan_id } => refusal(ErrorReason::RequestIdReused, text)
                .metadata("run_id", run_id)
                .metadata("plan_id", plan_id),
            Self::RequestSuperseded { run_id, cluster } => {
                refusal(ErrorReason::RequestSuperseded, text)
                    .metadata("run_id", run_id)
                    .metadata("cluster", cluster)
            }
            Self::Conflict(conflicts) => {
                let mut refusal = refusal(ErrorReason::RunConflict, text).retry_after(RETRY_AFTER);
                if let Some(LockConflict { design, cluster, run_id, .. }) = conflicts.first() {
                    refusal = refusal
                        .metadata("run_id", run_id)
                        .metadata("cluster", cluster)
                        .metadata("design_id", design);
                }
                conflicts.iter().fold(refusal, |refusal, conflict| {
                    refusal.precondition("RUN", &conflict.cluster, conflict.to_string())
                })
            }
            Self::Unusable(clusters) => clusters.iter().fold(
                refusal(ErrorReason::ClusterUnusable, text),
                |refusal, (name, why)| {
                    refusal.precondition("CLUSTER", name, message!("cluster {name}: {}", why))
                },
            ),
            Self::AdaptersNotAllowed(adapters) => adapters.iter().fold(
                refusal(ErrorReason::AdapterNotAllowed, text),
                |refusal, adapter| {
                    refusal.precondition("ADAPTER", &adapter.address, adapter.to_string())
                },
            ),
            Self::Overtaken { clusters, .. } => clusters.iter().fold(
                refusal(ErrorReason::StateChanged, text),
                |refusal, (name, why)| {
                    refusal.precondition("CLUSTER", name, format!("cluster {name}: {why}"))
                },
            ),
            Self::AmbiguousName { .. } => {
                refusal(ErrorReason::PlanInvalid, &text).violation("header.design.name", &text)
            }
            Self::AmbiguousNamespace { .. } => refusal(ErrorReason::PlanInvalid, &text)
                .violation("header.options.default_namespace", &text),
            Self::Intake(error) => error.refusal(),
            Self::Changed(objects) | Self::NotAsPreviewed(objects) => objects
                .iter()
                .fold(refusal(ErrorReason::StateChanged, text), |refusal, (object, state)| {
                    refusal.precondition("OBJECT", object, state)
                }),
            Self::ExpectationUnchecked(_) => refusal(ErrorReason::ClusterUnusable, text),
            Self::Store(store::Error::Unreadable(_)) => refusal(ErrorReason::StoreUnreadable, text),
            Self::Store(_) => refusal(ErrorReason::StoreUnavailable, text).retry_after(RETRY_AFTER),
            Self::ChartFactsOutdated { cluster, run_id } => refusal(ErrorReason::RunConflict, text)
                .retry_after(RETRY_AFTER)
                .metadata("newer_run_id", run_id)
                .metadata("cluster", cluster),
            Self::RequestTaken
            | Self::Superseded(_)
            | Self::UnknownOwnRun
            | Self::AlreadyEnded(_) => {
                refusal(ErrorReason::RunConflict, text).retry_after(RETRY_AFTER)
            }
            Self::InRollout { id, cluster, .. } | Self::NotJoined { id, cluster, .. } => {
                refusal(ErrorReason::RunConflict, text)
                    .metadata("rollout_id", id)
                    .metadata("cluster", cluster)
            }
            Self::OtherRollout(id) => {
                refusal(ErrorReason::RequestIdReused, text).metadata("rollout_id", id)
            }
            Self::UnknownRollout => refusal(ErrorReason::RolloutUnknown, text),
            Self::Rollout(_) | Self::TokenExpires { .. } => {
                refusal(ErrorReason::RolloutRefused, text)
            }
            Self::Internal | Self::NoCaller => status::internal(),
        }
    }

    /// Logs and counts the error, and records it in `span`.
    pub(super) fn record(&self, caller: &str, span: &Span) {
        let refusal = self.refusal();
        // `Auth::require` has logged it.
        if matches!(self, Self::Auth(_)) {
            return metrics::run_refused(refusal.reason().as_str().to_owned());
        }
        let mut why = refusal.message();
        // The message only names the clusters. Their causes are in the details of the response,
        // which the log does not have.
        if let Self::Unusable(clusters) = self {
            for (name, cause) in clusters.iter().take(NAMED) {
                why += &format!("; cluster {name}: {}", cause.text);
            }
        }
        record_refusal(
            refusal.reason().status_code(),
            refusal.reason().as_str(),
            &why,
            caller,
            span,
        );
    }
}

/// Logs and counts a refused plan, and records it in `span`. Logs a warning if the executor's
/// operator can fix the cause.
pub(crate) fn record_refusal(code: Code, reason: &str, why: &str, caller: &str, span: &Span) {
    let caller = attributes::non_empty(caller);
    span.record(common::OTEL_STATUS_CODE, "error");
    span.record(common::OTEL_STATUS_DESCRIPTION, why);
    span.record(common::ERROR_TYPE, reason);
    metrics::run_refused(reason.to_owned());
    if matches!(
        code,
        Code::FailedPrecondition | Code::ResourceExhausted | Code::Internal | Code::DataLoss
    ) {
        tracing::warn!({ common::CALLER } = caller, ?code, reason, why, "run refused");
    } else {
        tracing::info!({ common::CALLER } = caller, ?code, reason, why, "run refused");
    }
}

fn list<T>(items: &[T], name: impl Fn(&T) -> &String) -> String {
    items.iter().map(name).join(", ")
}

fn changed(objects: usize) -> String {
    match objects {
        1 => "an object has changed since it was observed".to_owned(),
        _ => format!("{objects} objects have changed since they were observed"),
    }
}
