//! What the clusters of a project's command record, before and after it has deployed.

use std::collections::HashMap;

use tokio::sync::OnceCell;

use super::{command::ProjectCommand, task};
use crate::{
    error::Result,
    project::decide::{
        ownership::{Counterpart, Likeness, Ownership},
        records::Records,
    },
};

pub(super) struct ProjectRecords<'a> {
    command: &'a ProjectCommand<'a>,
    /// The records as they were before the command wrote anything.
    pub(super) before: Records,
    /// How the deployments of other environments compare with those of this one.
    likenesses: HashMap<Counterpart, Likeness>,
    after: OnceCell<Records>,
}

impl<'a> ProjectRecords<'a> {
    pub(super) async fn read(command: &'a ProjectCommand<'a>) -> Result<Self> {
        let ProjectCommand { project, clusters, executor, .. } = command;
        let before = task::read_records(project, clusters, executor).await?;

        let ownership =
            Ownership { owner: project.owner(), records: &before, likenesses: &HashMap::new() };
        let wanted = |cluster: &str| project.places_on(cluster);
        let mut open = ownership.open_questions(clusters, wanted);
        if project.deletes_data() {
            open.extend(ownership.questions_on_sharing(clusters, &project.environments, wanted));
        }

        let comparing =
            command.others().likenesses(project.environment(), &project.environments, open);
        let likenesses = Box::pin(comparing).await;
        Ok(Self { command, before, likenesses, after: OnceCell::new() })
    }

    /// Returns the records as they were when the first caller asked. Call this only after the last
    /// deployment has ended.
    pub(super) async fn after_deploying(&self) -> Result<&Records> {
        let ProjectCommand { project, clusters, executor, .. } = self.command;
        self.after.get_or_try_init(|| task::read_records(project, clusters, executor)).await
    }

    /// Returns who owns the deployments in `records`, which are those before or after deploying.
    pub(super) fn ownership<'r>(&'r self, records: &'r Records) -> Ownership<'r> {
        Ownership { owner: self.command.project.owner(), records, likenesses: &self.likenesses }
    }
}
