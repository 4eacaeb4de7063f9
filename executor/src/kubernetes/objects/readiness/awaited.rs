//! What a wait is asked to do.

use tokio::time::Instant;

use super::report::ReadinessReport;
use crate::{
    kubernetes::client::discovery::Resource,
    plan::Extension,
    policy::{
        readiness::{AwaitedWrite, StopCheck},
        responses::classify::Subject,
    },
};

/// An object to wait for.
pub(crate) struct ReadinessTarget<'a> {
    pub(crate) subject: Subject<'a>,
    pub(crate) resource: &'a Resource,
    /// The design whose ownership label the object carries, if it has one.
    pub(crate) design_id: &'a str,
    pub(crate) written: AwaitedWrite,
    /// Whether the run fails unless the object is ready. If so, the wait for a slow controller
    /// lasts until the deadline.
    pub(crate) is_required: bool,
    /// Whether the object belongs to a hook, and so has to complete.
    pub(crate) is_hook: bool,
    /// `None` for a hook, which has to complete in any case, and for an object that an adapter has
    /// written.
    pub(crate) is_stop_intended: Option<StopCheck<'a>>,
    /// More time for a workload that makes progress; `None` if the deadline holds.
    pub(crate) extension: Option<Extension>,
    /// Returns when the run has last changed, or is expected to change, something else that may
    /// repair the object.
    pub(crate) last_repair: &'a (dyn Fn() -> Option<Instant> + Send + Sync),
    /// Called now and then with the progress of a long wait.
    pub(crate) report: &'a (dyn Fn(ReadinessReport) + Send + Sync),
}
