//! A `diff`, `deploy` or `undeploy` of a project, once its file is read and its servers are
//! reached.

use std::time::Instant;

use switchyard_proto::v1::Operation;
use tokio_util::sync::CancellationToken;

use super::{others::OtherDeployments, task::Tasks};
use crate::{
    args,
    client::connect::{Executor, Planner},
    deployment::subcommand::Subcommand,
    output::Screen,
    project::file::Project,
};

pub(crate) struct ProjectCommand<'a> {
    pub(crate) subcommand: &'a Subcommand,
    pub(crate) project: &'a Project,
    pub(crate) planner: &'a Planner,
    pub(crate) executor: &'a Executor,
    /// The clusters of the environment that the command is about.
    pub(crate) clusters: Vec<String>,
    pub(crate) rolls_out: bool,
    pub(crate) flags: &'a args::ProjectArgs,
    /// Whether the executor can prune after a run, and revert it.
    pub(crate) has_follow_ups: bool,
    pub(crate) began: Instant,
    pub(crate) screen: &'a Screen,
    pub(crate) stop: &'a CancellationToken,
}

impl ProjectCommand<'_> {
    pub(super) fn undeploys(&self) -> bool {
        self.subcommand.operation() == Operation::Undeploy
    }

    pub(super) fn tasks(&self) -> Tasks<'_> {
        Tasks { input: &self.subcommand.flags.input, screen: self.screen, is_json: self.is_json() }
    }

    pub(super) fn others(&self) -> OtherDeployments<'_> {
        let flags = &self.subcommand.flags;
        OtherDeployments {
            flags: self.flags,
            input: &flags.input,
            planner: self.planner,
            helm: flags.executor.helm.as_deref(),
        }
    }

    pub(super) fn is_json(&self) -> bool {
        self.subcommand.flags.output.is_json()
    }
}
