//! Calls helm, which fetches and installs the charts of a model registry. `service::helm` runs the
//! program; this module adds spans, and decides how many calls run at once.

pub(crate) mod archive;
mod places;

use std::sync::Arc;

pub(crate) use switchyard_service::helm::{Action, Bounds, Folder, HelmCall, Major, Network};
use switchyard_service::{attributes as common, helm, in_use::InUse};
use tokio::{
    sync::{Mutex, OwnedMutexGuard, Semaphore},
    time::{Instant, timeout_at},
};
use tracing::{Instrument, Span, field::Empty};

pub(crate) use self::places::Places;
use crate::{
    mask::{Secrets, Unmasked},
    telemetry::attributes,
};

/// The helm program.
pub(crate) struct Helm {
    program: helm::Helm,
    /// Places of all runs together.
    places: Arc<Semaphore>,
    of_callers: InUse<String, Semaphore>,
    /// Charts that are being worked on.
    busy: InUse<ClusterChartKey, Busy>,
}

/// A chart on a cluster: the URL of the cluster's API server, and the chart's name.
pub(crate) type ClusterChartKey = [String; 2];

type Busy = Mutex<()>;

/// Reason why a call failed.
pub(crate) type Error = helm::Error<Unmasked>;

/// Subject of a call, for its span.
#[derive(Clone, Copy, Default)]
pub(crate) struct HelmSpanFields<'a> {
    /// The chart's URL, without credentials.
    pub(crate) chart: &'a str,
    /// Empty if it is unknown, or if the call is about none.
    pub(crate) release: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) cluster: &'a str,
}

/// Returns the text of an error. Secrets in helm's own message are masked.
pub(crate) fn describe(error: &Error, secrets: &Secrets) -> String {
    match error {
        Error::Refused(message) => secrets.render(message),
        Error::TooOld(_, message) => format!("{error}: {}", secrets.render(message)),
        error => error.to_string(),
    }
}

impl Helm {
    pub(crate) fn new(program: helm::Helm) -> Self {
        let places = Arc::new(Semaphore::new(places::ALL));
        Self { program, places, of_callers: InUse::default(), busy: InUse::default() }
    }

    /// Returns helm's major version, or an error if helm is too old.
    pub(crate) async fn major(&self, bounds: Bounds<'_>) -> Result<Major, Error> {
        Ok(self.program.version(bounds).await.map_err(helm::Error::convert::<Unmasked>)?.major)
    }

    /// Returns the places for a new run on this many clusters. `caller` is empty without
    /// authentication.
    pub(crate) fn places(&self, caller: &str, clusters: usize) -> Places {
        let new = || Semaphore::new(places::OF_RUN);
        let share = if caller.is_empty() {
            Arc::new(new())
        } else {
            self.of_callers.get(caller.to_owned(), new)
        };
        Places::new(self.places.clone(), share, clusters)
    }

    /// Waits until nothing else in this process works on a chart on a cluster, in any namespace,
    /// and keeps others out until the returned guard is dropped. Returns none at the deadline. Helm
    /// itself only locks single releases, and two releases of one chart would race for its
    /// cluster-scoped objects.
    pub(crate) async fn alone(
        &self,
        site: ClusterChartKey,
        deadline: Instant,
    ) -> Option<OwnedMutexGuard<()>> {
        let busy = self.busy.get(site, Busy::default);
        timeout_at(deadline, busy.lock_owned()).await.ok()
    }

    /// Runs helm to its end and returns its standard output.
    pub(crate) async fn call(
        &self,
        call: &HelmCall,
        about: HelmSpanFields<'_>,
        bounds: Bounds<'_>,
    ) -> Result<String, Error> {
        let HelmSpanFields { chart, release, namespace, cluster } = about;
        let span = tracing::info_span!(
            "helm",
            { common::OTEL_NAME } = format_args!("helm {}", call.command),
            { common::OTEL_KIND } = "client",
            { common::OTEL_STATUS_CODE } = Empty,
            { common::OTEL_STATUS_DESCRIPTION } = Empty,
            { common::ERROR_TYPE } = Empty,
            { attributes::CHART } = chart,
            { attributes::RELEASE } = attributes::non_empty(release),
            { attributes::NAMESPACE } = attributes::non_empty(namespace),
            { attributes::CLUSTER } = attributes::non_empty(cluster),
        );
        let output = self.program.run(call, bounds).instrument(span.clone()).await;
        let text = output.map(|output| String::from_utf8_lossy(&output).into_owned());
        let result = text.map_err(helm::Error::convert);
        record(&span, &result);
        result
    }

    /// Reports whether the program exists.
    pub(crate) fn is_there(&self) -> bool {
        self.program.is_there()
    }
}

fn record(span: &Span, result: &Result<String, Error>) {
    let kind = result.as_ref().err().map(|error| match error {
        Error::Missing(_) | Error::TooOld(..) => "missing",
        Error::NotRun(_) => "not_run",
        Error::Refused(_) => "refused",
        Error::Late(_) => "timeout",
        Error::TooLong => "answer_too_long",
        Error::Killed(_) => "killed",
        Error::Memory(_) => "memory",
        Error::Stopped => "stopped",
    });
    crate::telemetry::errors::call_ended(span, kind);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_in_the_message_of_helm_are_masked() {
        let error = Error::Refused("canary-7f1 is no good".into());
        assert_eq!(describe(&error, &Secrets::of_values(["canary-7f1"])), "[redacted] is no good");
    }
}
