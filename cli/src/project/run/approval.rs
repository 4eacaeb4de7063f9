//! Asks the user once more if the changes of a task differ from the approved preview.

use std::collections::BTreeSet;

use super::{active::ActiveTask, search::object_on};
use crate::{
    deployment::approval::Terminal,
    error::Result,
    interrupt::interruptible,
    output::text,
    project::decide::removal::Removal,
    view::{changes::MergedChanges, project::RecordedRun, run::Run},
};

/// Asks about a deployment once more if a dry run now would write anything that the user has
/// not approved.
pub(super) async fn confirm(
    active: &ActiveTask<'_>,
    terminal: &Terminal,
    now: &Run<'_>,
) -> Result<()> {
    let approved = active.row().preview.as_ref().map(|preview| MergedChanges::of(&preview.run()));
    let approved = approved.unwrap_or_else(|| MergedChanges::of(&Run::default()));
    if approved.cover(&MergedChanges::of(now)) {
        return Ok(());
    }

    ask_again(active, terminal, &text::changes_of(now)).await
}

/// Asks once more if a prune would delete an object that the user has not approved.
pub(super) async fn confirm_deletions(
    active: &ActiveTask<'_>,
    terminal: &Terminal,
    removal: &Removal,
) -> Result<()> {
    let preview = active.row().preview.clone();
    let preview = preview.as_ref().map(RecordedRun::run).unwrap_or_default();
    let approved: BTreeSet<_> =
        preview.deletions().map(|(cluster, object)| object_on(cluster, object)).collect();
    let unseen: Vec<_> = removal
        .delete
        .iter()
        .filter(|found| !found.is_kept && !approved.contains(&found.object))
        .map(|found| text::remark(&format!("- DELETE {}", found.object)))
        .collect();
    if unseen.is_empty() {
        return Ok(());
    }
    ask_again(active, terminal, &unseen.join("\n")).await
}

/// Asks whether a deployment may make `changes` that its preview has not shown.
async fn ask_again(active: &ActiveTask<'_>, terminal: &Terminal, changes: &str) -> Result<()> {
    let session = active.session();
    let screen = session.screen;
    let asking = async {
        let _turn = screen.turn().await;
        screen.warn("its changes now differ from the preview:");
        session.show_before_question(changes);
        let question = text::rollout::question(&format!("Go on with {}?", active.task.name));
        terminal.ask(&question, screen).await
    };
    interruptible(session.stop, asking).await
}
