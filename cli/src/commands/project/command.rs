//! A `diff`, `deploy` or `undeploy` of a project, once its file is read and its servers are
//! reached.

use std::time::Instant;

use switchyard_proto::v1::Operation;
use tokio_util::sync::CancellationToken;

use super::task::Tasks;
use crate::{
    args,
    commands::subcommand::Subcommand,
    connect::{Executor, Planner},
    render::Screen,
    sources::project::Project,
};

pub(super) struct ProjectCommand<'a> {
    pub(super) subcommand: &'a Subcommand,
    pub(super) project: &'a Project,
    pub(super) planner: &'a Planner,
    pub(super) executor: &'a Executor,
    /// The clusters of the environment that the command is about.
    pub(super) clusters: Vec<String>,
    pub(super) rolls_out: bool,
    pub(super) flags: &'a args::ProjectArgs,
    /// Whether the executor can prune after a run, and revert it.
    pub(super) has_follow_ups: bool,
    pub(super) began: Instant,
    pub(super) screen: &'a Screen,
    pub(super) stop: &'a CancellationToken,
}

impl ProjectCommand<'_> {
    pub(super) fn undeploys(&self) -> bool {
        self.subcommand.operation() == Operation::Undeploy
    }

    pub(super) fn tasks(&self) -> Tasks<'_> {
        let flags = &self.subcommand.flags;
        Tasks { input: &flags.input, screen: self.screen, is_json: flags.output.is_json() }
    }
}
