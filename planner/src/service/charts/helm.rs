//! Runs helm on the chart of a request, within the planner's limits.

use std::{sync::OnceLock, time::Duration};

use bytes::Bytes;
use switchyard_proto::with_presentable_urls;
use switchyard_service::{
    helm::{self, Bounds, Helm, HelmCall, Network, RENDERING_MEMORY, Version},
    status::{ErrorReason, capped, refusal},
};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tracing::Instrument as _;

use super::{invalid, request::ChartRequest, too_slow, unavailable};
use crate::{
    chart::{self, HelmInvocation, HelmRunner, mask, snapshot::Snapshot, values::Argument},
    service::plans::Refused,
};

const ARCHIVE: &str = "chart.tgz";
const RELEASES: &str = "releases.json";
/// Bytes of helm's message that are masked, and bytes that are then shown.
const MOST_MASKED: usize = 16 * 1024;
const MOST_SHOWN: usize = 2 * 1024;

pub(super) struct ConfinedHelm<'a> {
    helm: &'a Helm,
    time_limit: Duration,
    files: &'a Snapshot,
    archive: Bytes,
    wanted: &'a ChartRequest,
    /// The refusal after a call has exceeded a limit. No further call is made then.
    exceeded: OnceLock<Status>,
    /// Never cancelled: dropping a call kills helm.
    stop: CancellationToken,
}

impl<'a> ConfinedHelm<'a> {
    pub(super) fn new(
        helm: &'a Helm,
        time_limit: Duration,
        files: &'a Snapshot,
        wanted: &'a ChartRequest,
    ) -> Result<Self, chart::Error> {
        let archive = files.pack().map_err(chart::Error::System)?.into();
        let stop = CancellationToken::new();
        Ok(Self { helm, time_limit, files, archive, wanted, exceeded: OnceLock::new(), stop })
    }

    /// Kills helm at the time limit. The runner's own deadline is later, because it first asks helm
    /// to end, and helm does not interrupt a template.
    async fn in_time<T>(
        &self,
        call: impl Future<Output = Result<T, helm::Error>>,
    ) -> Result<T, helm::Error> {
        timeout(self.time_limit, call).await.unwrap_or(Err(helm::Error::Late(self.time_limit)))
    }

    fn bounds(&self) -> Bounds<'_> {
        Bounds { deadline: Instant::now() + 2 * self.time_limit, stop: &self.stop }
    }

    fn call(&self, invocation: &HelmInvocation) -> HelmCall {
        let mut call = HelmCall {
            command: invocation.command,
            variables: invocation.variables.clone(),
            memory: RENDERING_MEMORY,
            network: Network::Loopback,
            ..HelmCall::default()
        };
        call.files.push((ARCHIVE.into(), self.archive.clone()));
        call.files.push((RELEASES.into(), invocation.releases.clone()));
        call.variables.push((HelmInvocation::RELEASES, HelmCall::file(RELEASES)));

        for (position, argument) in invocation.arguments.iter().enumerate() {
            let mut text = argument.text().to_owned();
            if let Some(file) = argument.file() {
                text += &HelmCall::file(&file_name(position));
                call.files.push((file_name(position), file.content.clone()));
            }
            call.arguments.push(text);
        }
        call.arguments.push(HelmCall::file(ARCHIVE));
        call
    }

    /// Returns helm's message in the terms of the request, and without secret values.
    fn presentable(&self, said: &str, invocation: &HelmInvocation) -> String {
        let facts = self.wanted.facts.iter();
        let mut facts = facts.filter(|facts| Some(&facts.cluster) == invocation.cluster.as_ref());
        let lookups = facts.next().map_or(&[][..], |facts| &facts.lookups);

        let of_chart = self.files.files().flat_map(|(path, content)| [path.as_bytes(), content]);
        let names = [self.wanted.request.name.as_bytes(), self.wanted.namespace().as_bytes()];
        let public: Vec<_> = of_chart.chain(names).collect();

        let values = invocation.arguments.iter().map(Argument::content);
        let mut said = mask::without_values(&capped(said, MOST_MASKED), values, lookups, &public);
        for (position, argument) in invocation.arguments.iter().enumerate() {
            if let Some(file) = argument.file() {
                said = said.replace(&HelmCall::file(&file_name(position)), &file.name);
            }
        }
        capped(&with_presentable_urls(&said), MOST_SHOWN)
    }

    fn refusal(&self, error: helm::Error) -> Refused {
        let exceeded = match error {
            helm::Error::Missing(_) | helm::Error::TooOld(..) => {
                return unavailable(&error.to_string()).into();
            }
            helm::Error::NotRun(error) => return chart::Error::System(error).into(),
            helm::Error::Late(_) => too_slow(self.time_limit),
            error => {
                let text = format!("helm was stopped while it rendered the chart: {error}");
                refusal(ErrorReason::RequestTooCostly, text).quota("chart", error.to_string())
            }
        };
        Refused { status: self.exceeded.get_or_init(|| exceeded.into_status()).clone(), why: None }
    }
}

impl HelmRunner for ConfinedHelm<'_> {
    type Error = Refused;

    async fn run(&self, invocation: HelmInvocation) -> Result<Vec<u8>, Refused> {
        if let Some(status) = self.exceeded.get() {
            return Err(Refused { status: status.clone(), why: None });
        }

        let cluster = invocation.cluster.as_deref();
        let name = format!("helm {}", invocation.command);
        let span = tracing::info_span!("helm", otel.name = name, k8s.cluster.name = cluster);
        let call = self.call(&invocation);
        let output = self.in_time(self.helm.run(&call, self.bounds())).instrument(span).await;

        output.map_err(|error| match error {
            helm::Error::Refused(said) => {
                let on = cluster.map(|name| format!(" for cluster {name}")).unwrap_or_default();
                let said = self.presentable(&said, &invocation);
                invalid("design.chart", format!("helm cannot render the chart{on}: {said}"))
            }
            error => self.refusal(error),
        })
    }

    async fn version(&self) -> Result<Version, Refused> {
        self.in_time(self.helm.version(self.bounds())).await.map_err(|error| self.refusal(error))
    }
}

fn file_name(position: usize) -> String {
    format!("argument-{position}.yaml")
}
