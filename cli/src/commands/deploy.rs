//! `diff`, `deploy`, `undeploy` and `test`: from their flags to a deployment, which a session or a
//! rollout carries out.

use switchyard_planner::chart::FromHelm;
use switchyard_proto::v1::Operation;
use tokio_util::sync::CancellationToken;

use crate::{
    args::{Need, connect},
    client::{connect::Executor, records},
    deployment::{
        Calls, Deployment, given, patches,
        rollout::start::Staged,
        subcommand::{DeployVerb, Subcommand},
    },
    error::{Error, Exit, Result},
    input::{
        deployment_source::DeploymentSource,
        fleet::Fleet,
        sops::{Sops, WithoutKey},
    },
    interrupt::interruptible,
    output::{Screen, html::file::ReportFile},
};

impl Subcommand {
    pub(super) async fn run(&self, screen: &Screen, stop: &CancellationToken) -> Result<Exit> {
        let Self { flags, .. } = self;
        let input = &flags.input;
        let is_json = flags.output.is_json();
        let mut sops = Sops::new(WithoutKey::Fail, screen);
        let source = interruptible(stop, self.source(&mut sops)).await?;
        let mode = self.mode()?;
        let report = ReportFile::of_flag(flags.report.as_deref(), screen)?;
        let planner = interruptible(stop, connect::planner(input)).await?;
        let fleet = interruptible(stop, given::fleet(input)).await?;
        let rolls_out = self.deploys() && fleet.as_ref().is_some_and(Fleet::has_stages);
        if rolls_out {
            self.check_flags_for_a_rollout(screen)?;
        }
        let webhooks = self.webhooks(rolls_out, screen);
        let need = if mode.only_shows() && !rolls_out { Need::Nothing } else { Need::Record };
        let starting =
            connect::executor(&flags.executor, &input.credentials, need, webhooks, screen);
        let executor = interruptible(stop, starting).await?;
        let working = async {
            let mut deployment = self.deployment((source, sops), fleet, &executor, stop).await?;
            interruptible(stop, patches::add(&mut deployment.request, input, &mut deployment.sops))
                .await?;
            deployment.request.dry_run = mode.only_shows();
            let staged = if rolls_out {
                Some(
                    interruptible(stop, Staged::new(&mut deployment, &input.contexts, &executor))
                        .await?,
                )
            } else {
                None
            };
            let calls = Calls { planner: &planner, executor: &executor, is_json, screen, stop };
            let preparing = screen
                .reminding(deployment.origin(calls), async || "still preparing the plans".into());
            let origin = interruptible(stop, preparing).await?;
            let session = self.session(&executor, screen, stop);
            match staged {
                Some(staged) => Box::pin(staged.deploy(&session, origin, report, mode)).await,
                None => session.run_to_end(origin, report, mode).await,
            }
        };
        let ended = working.await;
        connect::finish_with_webhooks(executor, ended, screen).await
    }

    async fn source(&self, sops: &mut Sops<'_>) -> Result<DeploymentSource> {
        let Self { flags, apply, .. } = self;
        let input = &flags.input;
        if given::chart_reference(input)?.is_some() && !input.has_name() {
            return usage(
                "name the deployment, as in `switchyard deploy NAME --chart CHART`; the chart sees \
                 that as the name of its release",
            );
        }
        if let Some(mut chart) = given::chart(input, sops).await? {
            chart.helm.clone_from(&flags.executor.helm);
            chart.from_helm = if apply.from_helm { FromHelm::Required } else { FromHelm::No };
            chart.gives_version = self.deploys() && apply.app_version.is_none();
            return Ok(DeploymentSource::Chart(chart));
        }
        if apply.from_helm {
            return usage("--from-helm needs the chart of the release; name it with --chart");
        }
        match self.verb {
            DeployVerb::Undeploy(_) | DeployVerb::Test(_) if input.is_only_a_name() => {
                Ok(DeploymentSource::Name)
            }
            DeployVerb::Undeploy(_) if input.is_empty() => {
                usage("name what to undeploy, as in `switchyard undeploy NAME`")
            }
            DeployVerb::Test(_) if input.is_empty() => {
                usage("name what to test, as in `switchyard test NAME`")
            }
            _ => given::files(input, sops).await,
        }
    }

    /// Finds the clusters, and adds the options of the flags.
    async fn deployment<'a>(
        &self,
        (source, sops): (DeploymentSource, Sops<'a>),
        fleet: Option<Fleet>,
        executor: &Executor,
        stop: &CancellationToken,
    ) -> Result<Deployment<'a>> {
        let Self { flags, apply, remove, .. } = self;
        let input = &flags.input;
        let named = match &fleet {
            Some(fleet) if input.contexts.is_empty() => {
                interruptible(stop, given::contexts_of(fleet, executor)).await?
            }
            _ => input.contexts.clone(),
        };
        let (clusters, namespace) = executor.destination(&named, input.namespace.as_ref())?;
        // A mistake in a fleet or a patch is shown before any cluster is contacted.
        if fleet.is_none() && input.patches.is_empty() {
            executor.connect(&clusters);
        }
        let mut request = input.request(clusters, namespace);
        request.set_operation(self.operation());
        // An API server takes long to list CRDs, and has nothing to do while the planner works.
        if self.operation() == Operation::Deploy
            && !request.name.is_empty()
            && source.mentions_crds()
        {
            executor
                .list_crds(&records::id_of(&request.name, &request.instance), &request.clusters);
        }
        flags.configure(&mut request, apply, remove, matches!(source, DeploymentSource::Name));
        Ok(Deployment { source, fleet, request, sops })
    }
}

fn usage<T>(text: &str) -> Result<T> {
    Err(Error::Usage(text.into()))
}
