//! `deploy` with a fleet that has stages: starts the rollout or joins its open one, and follows it.

use futures::{StreamExt as _, stream};
use switchyard_planner::convert::on_clusters;
use switchyard_proto::v1::{
    self, FailedClusters, RolloutState, StageState, start_rollout_request::Part,
};
use switchyard_service::digest::{self, Digest};

use super::follow::RolloutFollower;
use crate::{
    client::{
        connect::Executor,
        hold::Hold,
        job,
        plan::Plan,
        reconnect::{is_lost, is_passing},
        rollout,
        run::Method,
    },
    deployment::{
        Deployment, Inputs,
        approval::Terminal,
        origin::Origin,
        session::{Mode, Session},
    },
    error::{Error, Exit, Result, violations},
    input::{deployment_source::DeploymentSource, home::IN_CLUSTER},
    interrupt::interruptible,
    output::{self, Format, html::file::ReportFile, text},
    view::{
        project::DeploymentRollout,
        rollout::{View, on_failure, subject},
        run::Run,
    },
};

/// Number of clusters that are contacted at the same time.
const AT_ONCE: usize = 64;

/// A rollout that is still to be planned.
pub(crate) struct Staged {
    strategy: v1::Strategy,
    unplanned: Vec<v1::UnplannedCluster>,
    /// Taken before the deployment is narrowed, since a repeated command may reach other clusters.
    digest_of_settings: Digest,
    /// The same for manifests; `None` if a repeated command is known by its plans.
    digest_of_files: Option<Digest>,
}

impl Staged {
    /// Also narrows the deployment to the clusters that get a plan. `named` are the contexts of
    /// `--context`.
    pub(crate) async fn new(
        deployment: &mut Deployment<'_>,
        named: &[String],
        executor: &Executor,
    ) -> Result<Self> {
        let strategy = deployment
            .fleet
            .as_ref()
            .and_then(|fleet| fleet.strategy(&deployment.request.clusters));
        let strategy = strategy.unwrap_or_default();
        Self::check(&strategy, named, executor).await?;
        let unplanned = match deployment.source {
            // helm needs the cluster to render a chart.
            DeploymentSource::Chart(_) => unreachable_among(&in_stages(&strategy), executor).await,
            DeploymentSource::Files { .. } | DeploymentSource::Name => Vec::new(),
        };
        let digest_of_settings = deployment.digest_of_settings();
        let staged = Self { strategy, unplanned, digest_of_settings, digest_of_files: None };
        deployment.request = on_clusters(&deployment.request, staged.planned()?);
        Ok(staged)
    }

    /// Does the same for a deployment of a project. The `unplanned` clusters count as failed.
    pub(crate) fn of_inputs(
        inputs: &mut Inputs,
        strategy: v1::Strategy,
        unplanned: Vec<v1::UnplannedCluster>,
    ) -> Result<Self> {
        let digest_of_settings = inputs.digest();
        let digest_of_files =
            matches!(inputs.source, DeploymentSource::Files { .. }).then_some(digest_of_settings);
        let staged = Self { strategy, unplanned, digest_of_settings, digest_of_files };
        inputs.narrow(&staged.planned()?);
        Ok(staged)
    }

    /// Fails if the executor cannot roll out in these stages.
    pub(crate) async fn check(
        strategy: &v1::Strategy,
        named: &[String],
        executor: &Executor,
    ) -> Result<()> {
        if !executor.has_feature("store").await? {
            let advice = if executor.is_server() {
                "the server of --executor has none"
            } else {
                "name one with --store"
            };
            return Err(Error::Usage(format!(
                "the fleet has stages, and a rollout needs a store; {advice}"
            )));
        }
        check_exist(
            strategy.without_stage.iter().filter(|name| named.contains(name)).collect(),
            executor,
        )
        .await
    }

    /// Returns the clusters that get a plan, at least one.
    fn planned(&self) -> Result<Vec<String>> {
        let mut clusters = in_stages(&self.strategy);
        clusters.retain(|name| self.unplanned.iter().all(|cluster| cluster.name != *name));
        match self.unplanned.first() {
            _ if !clusters.is_empty() => Ok(clusters),
            Some(first) => Err(Error::Cluster(format!(
                "no cluster can be reached; {}: {}",
                first.name, first.cause
            ))),
            None => {
                Err(Error::Usage("no stage of the fleet selects a cluster of --context".into()))
            }
        }
    }

    /// Rolls out what a project's own question has covered. With a `terminal`, the user is asked
    /// for the approvals of stages.
    pub(crate) async fn roll_out(
        self,
        session: &Session<'_>,
        origin: Origin<'_>,
        terminal: Option<&Terminal>,
    ) -> Result<(DeploymentRollout, Exit)> {
        let &Session { executor, format, screen, stop, .. } = session;
        let (started, _) = self.start(session, origin, &Mode::Run).await?;
        let view = View::before_events(&started.rollout.unwrap_or_default().rollout_id);
        let mut follower =
            RolloutFollower { executor, screen, stop, format, view, is_of_deploy: true };
        if started.joined {
            join(&mut follower, None).await?;
        }
        let exit = follower.follow(terminal).await?;
        if format == Format::Json {
            output::conclude_rollout(screen, format, &follower.view, "");
        }
        follower.say_what_to_keep();
        let diffs = follower.diffs_to_decide_on().await;
        Ok((DeploymentRollout { view: follower.view, diffs, was_open: started.joined }, exit))
    }

    pub(crate) async fn deploy(
        self,
        session: &Session<'_>,
        origin: Origin<'_>,
        report: Option<ReportFile>,
        mode: Mode,
    ) -> Result<Exit> {
        let &Session { executor, format, shows_diff, screen, stop, .. } = session;
        let hold = session.hold_of_flag();
        let (started, plan) = self.start(session, origin, &mode).await?;
        let view = View::before_events(&started.rollout.unwrap_or_default().rollout_id);
        let mut follower =
            RolloutFollower { executor, screen, stop, format, view, is_of_deploy: true };
        let has_no_preview = matches!(mode, Mode::Run);
        let is_dry_run = matches!(mode, Mode::DryRun);
        match &mode {
            Mode::Ask(terminal) if started.joined => {
                join(&mut follower, Some(terminal)).await?;
            }
            Mode::Run if started.joined => {
                join(&mut follower, None).await?;
            }
            Mode::Ask(terminal) => {
                let answer = ask(&mut follower, terminal).await;
                confirm(&mut follower, answer).await?;
            }
            Mode::Run if session.digest.is_some() => {
                let checked = check_digest(&mut follower, session, &plan, hold.clone()).await;
                confirm(&mut follower, checked).await?;
            }
            Mode::DryRun => {
                if let Err(error) = interruptible(stop, follower.watch(View::is_at_rest)).await {
                    withdraw(&mut follower, error).await?;
                }
            }
            Mode::Run | Mode::Compare => {}
        }
        let exit = follower.follow(mode.terminal()).await?;
        if shows_diff && has_no_preview && format == Format::Text {
            screen.result(
                &follower
                    .diffs(|cluster| cluster.state() == v1::RolloutClusterState::Passed)
                    .await?,
            );
        }
        follower.conclude().await;
        follower.say_what_to_keep();
        if is_dry_run && exit == Exit::Done {
            show_digest(session, &plan, hold).await?;
        }
        if let Some(file) = report {
            super::report::write(executor, screen, &follower.id(), file).await?;
        }
        Ok(exit)
    }

    /// Plans, and starts the rollout unless it is open already. If the user is to be asked, or has
    /// given a digest, the rollout pauses after its dry runs.
    async fn start(
        self,
        session: &Session<'_>,
        mut origin: Origin<'_>,
        mode: &Mode,
    ) -> Result<(v1::StartRolloutResponse, Plan)> {
        let &Session { executor, shows_diff, stop, .. } = session;
        let is_paused =
            matches!(mode, Mode::Ask(_)) || (session.digest.is_some() && !mode.only_shows());
        let mut parts = vec![Part::Strategy(self.strategy), Part::Paused(is_paused)];
        parts.extend(self.unplanned.into_iter().map(Part::Unplanned));
        if !mode.only_shows() {
            // A chart may render differently once the rollout has begun, or each time, so its plans
            // cannot be compared.
            let chart =
                interruptible(stop, async { Ok::<_, Error>(origin.digest_of_chart().await) })
                    .await?;
            let source_digest = chart
                .map(|chart| digest::of([chart, self.digest_of_settings]))
                .or(self.digest_of_files);
            parts.push(Part::Join(v1::Join {
                source_digest: source_digest.map(Vec::from).unwrap_or_default(),
            }));
        }
        // A rollout shows its clusters and not their events, so a terminal is no reason to record
        // logs.
        origin.set_logs(session.logs(false));
        if shows_diff {
            origin.record_diff();
        }
        let plan = session.plan(&mut origin, mode.only_shows()).await?;
        // The sources have to come after the header, which is the first part, and before the
        // trailer.
        let mut encoded = plan.parts.iter().cloned().map(Part::Encoded);
        parts.extend(encoded.next());
        parts.extend(session.sources(&plan).into_iter().map(Part::Source).chain(encoded));
        let start = job::start(String::new(), session.labels.iter().cloned().collect());
        parts.insert(0, Part::Start(start));
        let requests =
            stream::iter(parts).map(|part| v1::StartRolloutRequest { part: Some(part) }).boxed();
        match executor.rollouts.clone().start_rollout(requests).await {
            Ok(response) => Ok((response.into_inner(), plan)),
            Err(status) if is_lost(&status) || is_passing(&status) => {
                let advice = "`switchyard rollout list --active` shows whether the rollout has \
                              started"
                    .into();
                Err(Error::Lost { status, advice })
            }
            Err(status) => Err(Error::Refused(status)),
        }
    }
}

fn in_stages(strategy: &v1::Strategy) -> Vec<String> {
    strategy.stages.iter().flat_map(|stage| stage.clusters.clone()).collect()
}

/// Fails if a cluster that gets nothing is no context. Nothing else would look it up, so a
/// misspelled name would pass.
async fn check_exist(clusters: Vec<&String>, executor: &Executor) -> Result<()> {
    if clusters.is_empty() {
        return Ok(());
    }
    let contexts = match executor.all_contexts().await {
        // The server has more contexts than it lists. The rollout still names the clusters that get
        // nothing.
        Err(Error::Usage(_)) => return Ok(()),
        contexts => contexts?,
    };
    match clusters.into_iter().find(|name| !contexts.contains(name) && *name != IN_CLUSTER) {
        Some(name) => Err(Error::Usage(format!(
            "--context names {name}, which is neither in a stage of the fleet nor a context; \
             check its spelling"
        ))),
        None => Ok(()),
    }
}

async fn unreachable_among(clusters: &[String], executor: &Executor) -> Vec<v1::UnplannedCluster> {
    let checks = stream::iter(clusters).map(async |name| {
        let cause = why_unreachable(name, executor).await?;
        Some(v1::UnplannedCluster { name: name.clone(), cause })
    });
    checks.buffered(AT_ONCE).filter_map(std::future::ready).collect().await
}

async fn why_unreachable(cluster: &str, executor: &Executor) -> Option<String> {
    if !executor.is_server() {
        return executor.cluster(cluster).await.err().map(|error| error.to_string());
    }
    match executor.describe(cluster).await {
        Err(Error::Refused(status)) if status.code() == tonic::Code::FailedPrecondition => {
            violations(&status).pop().map(|violation| violation.why)
        }
        // Any other refusal, as for lack of a permission, ends the command when it renders.
        _ => None,
    }
}

/// Goes on with the open rollout of an earlier command, unless it waits for a decision. With a
/// terminal, asks before that.
async fn join(follower: &mut RolloutFollower<'_>, terminal: Option<&Terminal>) -> Result<()> {
    let RolloutFollower { executor, screen, stop, .. } = *follower;
    follower.view = interruptible(stop, rollout::get(executor, &follower.id(), screen)).await?;
    let info = &follower.view.info;
    screen.say(&text::rollout::joining(info));
    if !info.busy && !info.interrupted {
        return Ok(());
    }
    if let Some(terminal) = terminal {
        let question = format!("Go on with this rollout of {}?", subject(info));
        show_and_ask(follower, terminal, &question).await?;
    }
    follower.resume_if_interrupted().await
}

/// Prints the digest for a dry run of a rollout. It is that of a comparison of all clusters, as
/// `diff` prints it. A rollout tolerates clusters that are down, and then has none.
async fn show_digest(session: &Session<'_>, plan: &Plan, hold: Hold) -> Result<()> {
    let events = match session.held_preview(plan, Method::Compare, Format::Text, hold).await {
        Err(Error::Refused(_)) if session.digest.is_none() => return Ok(()),
        events => events?,
    };
    if let Some(digest) = Run::read(&[], &events).digest() {
        output::conclude_with_digest(session.screen, session.format, digest);
    }
    Ok(())
}

/// Waits for the dry runs of a rollout, and then has the executor compare the clusters with the
/// digest. The rollout holds its runs to these dry runs, and so to what the digest stands for.
async fn check_digest(
    follower: &mut RolloutFollower<'_>,
    session: &Session<'_>,
    plan: &Plan,
    hold: Hold,
) -> Result<()> {
    interruptible(follower.stop, follower.watch(View::is_at_rest)).await?;
    session.held_preview(plan, Method::Compare, Format::Text, hold).await.map(drop)
}

/// Resumes a rollout that has started paused, or aborts it if the `answer` is an error.
async fn confirm(follower: &mut RolloutFollower<'_>, answer: Result<()>) -> Result<()> {
    if let Err(error) = answer {
        withdraw(follower, error).await?;
    }
    let view = &follower.view;
    if view.info.state() == RolloutState::Paused && view.stages[0].state() == StageState::Pending {
        follower.resume(FailedClusters::Unspecified).await?;
    }
    Ok(())
}

/// Waits for the dry runs, shows them and asks.
async fn ask(follower: &mut RolloutFollower<'_>, terminal: &Terminal) -> Result<()> {
    interruptible(follower.stop, follower.watch(View::is_at_rest)).await?;
    let view = &follower.view;
    if view.has_ended() || view.clusters.iter().all(|cluster| cluster.unchanged) {
        return Ok(());
    }
    show_and_ask(follower, terminal, &format!("Roll out {} in these stages?", subject(&view.info)))
        .await
}

async fn show_and_ask(
    follower: &RolloutFollower<'_>,
    terminal: &Terminal,
    question: &str,
) -> Result<()> {
    let RolloutFollower { view, screen, stop, .. } = follower;
    let diffs = follower.diffs(|_| true).await?;
    screen.note(&format!(
        "\n{diffs}{}\n\n{}",
        text::rollout::overview(view),
        on_failure(view.info.on_failure())
    ));
    interruptible(stop, terminal.ask(&text::rollout::question(question), screen)).await
}

/// Aborts a rollout that was not confirmed, since an open rollout keeps other runs from its
/// deployment, and then fails with `why`. Succeeds without an abort if the rollout has ended, or
/// somebody else has resumed it.
async fn withdraw(follower: &mut RolloutFollower<'_>, why: Error) -> Result<()> {
    follower.refresh().await?;
    let has_begun = follower.view.stages.iter().any(|stage| stage.state() != StageState::Pending);
    if has_begun || follower.view.has_ended() {
        return Ok(());
    }
    follower.abort("it was not confirmed".into(), true).await?;
    follower.watch(View::has_ended).await?;
    Err(why)
}
