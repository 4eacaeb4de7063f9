//! `diff`, `deploy` and `undeploy` of a project.

use std::time::Instant;

use switchyard_proto::v1::Operation;
use tokio_util::sync::CancellationToken;

use super::report;
use crate::{
    args::{self, Need, connect},
    deployment::subcommand::Subcommand,
    error::{Exit, Result},
    input::sops::WithoutKey,
    interrupt::interruptible,
    output::{self, Screen, html::file::ReportFile},
    project::{
        file::{Extent, Project, ProjectFiles},
        run::{command::ProjectCommand, may_have_adapters, task},
    },
};

pub(super) async fn run(
    subcommand: &Subcommand,
    flags: &args::ProjectArgs,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let began = Instant::now();
    let run = &subcommand.flags;
    let input = &run.input;
    let undeploys = subcommand.operation() == Operation::Undeploy;
    let needs_files = !undeploys || may_have_adapters(input);
    let (extent, without_key) = if needs_files {
        (Extent::All, WithoutKey::Fail)
    } else {
        (Extent::Names, WithoutKey::UsePlaceholders)
    };

    let mut files = ProjectFiles::new(flags.file(), without_key, screen);
    let project = interruptible(stop, Project::read(flags.choice(), extent, &mut files)).await?;
    project.report_doubts(input.strict, &mut files)?;
    let mode = subcommand.mode()?;
    let report = ReportFile::of_flag(run.report.as_deref(), screen)?;

    let planner = interruptible(stop, connect::planner(input)).await?;
    let rolls_out = subcommand.deploys() && project.fleet().has_stages();
    if rolls_out {
        subcommand.check_flags_for_a_rollout(screen)?;
    }

    let webhooks = subcommand.webhooks(rolls_out && !mode.only_shows(), screen);
    let need = if mode.only_shows() { Need::Nothing } else { Need::Record };
    let executor_flags = with_health_rules(&run.executor, &project, screen);
    let executor = interruptible(
        stop,
        connect::executor(&executor_flags, &input.credentials, need, webhooks, screen),
    )
    .await?;
    if mode.only_shows() {
        executor.keep_connections()
    } else {
        executor.keep_connections_for_writes()
    }

    let working = async {
        let clusters =
            interruptible(stop, task::clusters(&project, &input.contexts, &executor)).await?;
        let has_follow_ups = subcommand.deploys()
            && (run.prune || subcommand.apply.is_atomic())
            && interruptible(stop, executor.has_feature("store")).await?;
        let command = ProjectCommand {
            subcommand,
            project: &project,
            planner: &planner,
            executor: &executor,
            clusters,
            rolls_out,
            flags,
            has_follow_ups,
            began,
            screen,
            stop,
        };

        let outcome = command.run(&mut files, mode, report.is_some()).await?;
        output::conclude_project(screen, run.output.format, &outcome);
        if let Some(file) = report {
            report::write(&outcome, file, &executor, screen).await?;
        }
        Ok(outcome.exit())
    };

    let ended = Box::pin(working).await;
    connect::finish_with_webhooks(executor, ended, screen).await
}

/// Returns the flags with the project's `healthRules`, unless they have rules of their own.
fn with_health_rules(
    flags: &args::ExecutorArgs,
    project: &Project,
    screen: &Screen,
) -> args::ExecutorArgs {
    if flags.url.is_some() && project.health_rules.is_some() {
        let why = "`healthRules` has no effect with --executor; give that server --health-rules";
        screen.warn(why);
    }
    let health_rules = flags.health_rules.clone().or_else(|| project.health_rules.clone());
    args::ExecutorArgs { health_rules, ..flags.clone() }
}
