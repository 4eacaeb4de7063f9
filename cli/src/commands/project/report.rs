//! Writes the page of a project, and those of its runs and rollouts into a folder beside it.

use crate::{
    client::connect::Executor,
    deployment::rollout::report,
    error::Result,
    output::{
        Screen,
        html::{
            file::{Folder, ReportFile},
            page::Link,
            project::html,
        },
    },
    view::{project::Outcome, run::Run},
};

pub(super) async fn write(
    outcome: &Outcome,
    file: ReportFile,
    executor: &Executor,
    screen: &Screen,
) -> Result<()> {
    let mut links = Vec::new();
    for row in &outcome.rows {
        let mut row_links = Vec::new();
        if let Some(rollout) = &row.rollout {
            let id = &rollout.view.info.rollout_id;
            let (page, url) = Folder::beside(&file.path)?.page("rollout", id, screen)?;
            report::write(executor, screen, id, page).await?;
            row_links.push(Link { text: "Rollout", url });
        }

        for (position, recorded) in row.runs.iter().enumerate() {
            let run = recorded.run();
            let is_first = position == 0 && row.rollout.is_none();
            let preview = match &row.preview {
                Some(preview) if is_first => preview.run(),
                _ => Run::default(),
            };
            let (page, url) =
                Folder::beside(&file.path)?.page("run", &run.started.run_id, screen)?;
            page.write(&run, &preview)?;

            let text = if is_first {
                "Run"
            } else if run.rolls_back() {
                "Rollback"
            } else {
                "Prune"
            };
            row_links.push(Link { text, url });
        }
        links.push(row_links);
    }
    file.write_page(html(outcome, &links))
}
