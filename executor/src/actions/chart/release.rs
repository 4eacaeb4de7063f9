//! Helm commands for one release on one cluster.

use serde::Deserialize;
use serde_json::{Map, Value};
use switchyard_proto::v1::Change;
use switchyard_service::message;

use super::{
    ChartResult, ChartTask, ChartWorkMode, Failed,
    fetch::Fetched,
    identity,
    manifest::{self, ReleaseObject},
    values::{self, ReleaseValues},
};
use crate::{
    clients::helm::{self, Action, HelmCall, Network},
    kubernetes::objects::namespace,
    mask::{Secrets, Unmasked},
    plan::UnitOutcome,
    policy::responses::{Failure, Reason, classify},
};

/// Flags of every install and upgrade. A chart's schema can refer to any URL or file, which helm
/// would read to check the values against it.
const PINS: [&str; 2] = ["--skip-schema-validation", "--hide-notes"];

/// Way in which a chart is put onto a cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Put {
    Install,
    /// Replaces a release that never worked. An upgrade would skip what the chart does before it is
    /// installed.
    InstallAnew,
    Upgrade,
    /// An upgrade to an older version.
    Downgrade,
    /// An upgrade to other values, with the same version.
    Values,
}

/// Filter for releases.
#[derive(Clone, Copy)]
pub(super) enum ReleaseFilter {
    /// Those that Switchyard installed from this chart.
    OfChart,
    /// Those that Switchyard installed from any chart.
    Ours,
    /// Those that Switchyard gave values.
    WithValues,
    Anybodys,
}

/// Line of `helm list`: the last revision of a release.
#[derive(Deserialize)]
pub(super) struct ListedRelease {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) status: String,
    /// Name and version.
    pub(super) chart: String,
}

impl ListedRelease {
    pub(super) fn is_deployed(&self) -> bool {
        self.status == "deployed"
    }

    /// Returns the chart's version, if the release is of the chart with this name.
    pub(super) fn version_of(&self, chart: &str) -> Option<&str> {
        identity::version_in(&self.chart, &self.name, chart)
    }
}

/// Output of `helm upgrade`.
#[derive(Deserialize)]
struct Rendered {
    manifest: String,
}

/// Line of `helm history`, which begins with the oldest revision.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct HelmRevision {
    status: String,
    pub(super) description: Unmasked,
}

impl HelmRevision {
    /// Reports whether this revision was once deployed.
    pub(super) fn worked(&self) -> bool {
        ["deployed", "superseded"].contains(&self.status.as_str())
    }
}

impl ChartTask<'_> {
    /// Returns the name of a release for messages.
    pub(super) fn place(&self, release: &ListedRelease) -> String {
        format!(
            "release {} in namespace {} of cluster {}",
            release.name, release.namespace, self.cluster.name
        )
    }

    /// Installs or upgrades the chart, or does a dry run of that.
    pub(super) async fn put(&self, chart: &Fetched, put: Put) -> Result<ChartResult, Failed> {
        let Self { key, cluster, .. } = self;
        let release = chart.about.name.as_str();
        let mut arguments = vec![release.to_owned(), chart.path.display().to_string()];
        arguments.extend(PINS.map(str::to_owned));
        if put == Put::InstallAnew {
            arguments.push("--replace".into());
        }
        let (command, done, change) = match put {
            Put::Install | Put::InstallAnew => ("install", "installed", Change::Created),
            Put::Upgrade | Put::Values => ("upgrade", "upgraded", Change::Configured),
            Put::Downgrade => ("upgrade", "downgraded", Change::Configured),
        };
        let installs = change == Change::Created;
        // With server-side apply helm 4.3.1 also changes existing CRDs that are in the
        // chart's crds, or fails on them. Without it they stay as they are, whoever installed them.
        let server_side = !(installs && chart.about.has_crds);
        let with_values =
            self.values.map(|_| format!(",{}=registry", values::LABEL)).unwrap_or_default();
        arguments.push(format!("--labels={}{with_values}", key.identity().label()));
        if installs
            && namespace::is_to_be_created(cluster, &key.namespace, self.bounds.deadline).await
        {
            // As Meshery does it: a chart often has a namespace of its own.
            arguments.push("--create-namespace".into());
        }
        let manner = self.installer.manner;
        arguments.extend(manner.flags.iter().map(|&flag| flag.to_owned()));
        let of = format!("{release}-{}", chart.about.version);
        let mut result = self
            .helm(
                release,
                &key.namespace,
                (command, Action::Put { server_side }),
                arguments.clone(),
            )
            .await;
        // Helm 3 installs a chart that repeats a variable or has an unknown field, and server-side
        // apply cannot.
        if server_side
            && matches!(
                &result,
                Err(helm::Error::Refused(why)) if why.contains(
                    "failed to create typed patch object"
                ),
            )
        {
            if put == Put::Install {
                arguments.push("--replace".into());
            }
            result = self
                .helm(
                    release,
                    &key.namespace,
                    (command, Action::Put { server_side: false }),
                    arguments,
                )
                .await;
        }
        let error = match result {
            Ok(_) => {
                let was = manner.was;
                let mut note = match put {
                    Put::Install | Put::InstallAnew => format!("{of} {was} installed"),
                    Put::Upgrade | Put::Downgrade => format!("it {was} {done} to {of}"),
                    Put::Values => format!("{of} {was} upgraded to other values"),
                };
                // Helm installs CRDs and never touches them again.
                if !installs && chart.about.has_crds {
                    note.push_str(", without the definitions in its crds, which stay as they are");
                }
                note.push_str(manner.caveat);
                return Ok(ChartResult { change, release: release.into(), note: note.into() });
            }
            Err(error) => error,
        };
        let was_not = manner.was_not;
        let text = format!(
            "{of} {was_not} {done} as release {release} in namespace {} of cluster {}",
            key.namespace, cluster.name
        );
        let secrets = self.secrets();
        let failure = match classify::object_in_the_way(&error) {
            Some(why) => {
                Failure::new(Reason::ChartConflict, format!("{text}: {}", secrets.render(&why)))
            }
            None => classify::helm_failed(Reason::ChartFailed, &text, &error, &secrets),
        };
        let mut failed = Failed { release: release.into(), ..failure.into() };
        // In a dry run the kinds that a chart installs do not exist, so objects of these kinds
        // cannot be checked.
        if manner.work == ChartWorkMode::Look
            && matches!(&error, helm::Error::Refused(why) if why.contains("no matches for kind"))
        {
            failed.outcome = UnitOutcome::Indeterminate;
            failed.failure.message =
                message!("cannot be determined in a dry run: {}", &failed.failure.message);
        }
        Err(failed)
    }

    /// Removes a release.
    pub(super) async fn uninstall(&self, release: &ListedRelease) -> Result<(), Failed> {
        let ListedRelease { name, namespace, .. } = release;
        let command = ("uninstall", Action::Uninstall);
        let Err(error) = self.helm(name, namespace, command, vec![name.clone()]).await else {
            return Ok(());
        };
        let text = format!("release {name} in namespace {namespace} was not removed");
        Err(self.failed(&text, &error))
    }

    /// Lists the releases on the cluster. Credentials that cannot list all namespaces only show
    /// those in the chart's own.
    pub(super) async fn releases(
        &self,
        whose: ReleaseFilter,
    ) -> Result<Vec<ListedRelease>, Failed> {
        let mut arguments = vec!["--output=json".into(), "--max=0".into()];
        match whose {
            ReleaseFilter::OfChart => {
                arguments.push(format!("--selector={}", self.key.identity().label()))
            }
            ReleaseFilter::Ours => arguments.push(format!("--selector={}", identity::LABEL)),
            ReleaseFilter::WithValues => arguments.push(format!("--selector={}", values::LABEL)),
            ReleaseFilter::Anybodys => {}
        }
        let everywhere = [arguments.as_slice(), &["--all-namespaces".into()]].concat();
        let listed =
            match self.helm("", &self.key.namespace, ("list", Action::List), everywhere).await {
                Err(helm::Error::Refused(why)) if why.contains("is forbidden") => {
                    self.helm("", &self.key.namespace, ("list", Action::List), arguments).await
                }
                listed => listed,
            };
        self.read("the releases of cluster", listed)
    }

    /// Reports whether Switchyard installed a release.
    pub(super) async fn is_ours(&self, release: &ListedRelease) -> Result<bool, Failed> {
        self.is_among(ReleaseFilter::Ours, release).await
    }

    /// Reports whether a release passes a filter.
    async fn is_among(
        &self,
        whose: ReleaseFilter,
        release: &ListedRelease,
    ) -> Result<bool, Failed> {
        let listed = self.releases(whose).await?;
        Ok(listed
            .iter()
            .any(|listed| (&listed.name, &listed.namespace) == (&release.name, &release.namespace)))
    }

    /// Returns the values that helm recorded for the last revision of a release, without the
    /// chart's defaults.
    pub(super) async fn recorded_values(&self, release: &ListedRelease) -> Result<Value, Failed> {
        let arguments = vec!["values".into(), release.name.clone(), "--output=json".into()];
        let output =
            self.helm(&release.name, &release.namespace, ("get", Action::Other), arguments).await;
        let values: Option<Map<_, _>> =
            self.read("the values of the release on cluster", output)?;
        Ok(Value::Object(values.unwrap_or_default()))
    }

    /// Reports whether the plan has values, and a release has others.
    pub(super) async fn has_other_values(&self, release: &ListedRelease) -> Result<bool, Failed> {
        let Some(values) = self.values else { return Ok(false) };
        Ok(!values.are(&self.recorded_values(release).await?))
    }

    /// Reports whether a release has values from a registry that no longer has any.
    pub(super) async fn has_lost_its_values(
        &self,
        release: &ListedRelease,
    ) -> Result<bool, Failed> {
        // After a failed upgrade, helm would use the values of an earlier revision again.
        let has_none = release.is_deployed()
            && self.recorded.is_some_and(|recorded| ReleaseValues::defaults().are(recorded));
        if self.values.is_some() || has_none {
            return Ok(false);
        }
        self.is_among(ReleaseFilter::WithValues, release).await
    }

    /// Returns the objects in the manifest that helm recorded for a release.
    pub(super) async fn objects(
        &self,
        release: &ListedRelease,
    ) -> Result<Vec<ReleaseObject>, Failed> {
        let arguments = vec!["manifest".into(), release.name.clone()];
        let output =
            self.helm(&release.name, &release.namespace, ("get", Action::Other), arguments).await;
        let place = self.place(release);
        let what = format!("cannot read the manifest of {place}");
        let recorded = output.map_err(|error| self.failed(&what, &error))?;
        manifest::parse(recorded, &place).await
    }

    /// Returns the objects that a release would have after an upgrade.
    pub(super) async fn rendered(
        &self,
        chart: &Fetched,
        release: &ListedRelease,
    ) -> Result<Vec<ReleaseObject>, Failed> {
        let mut arguments = vec![release.name.clone(), chart.path.display().to_string()];
        arguments.extend(PINS.map(str::to_owned));
        arguments.extend(["--dry-run=server", "--hide-secret", "--output=json"].map(str::to_owned));
        let command = ("upgrade", Action::Put { server_side: true });
        let output = self.helm(&release.name, &release.namespace, command, arguments).await;
        let rendered: Rendered = self.read("the result of a trial upgrade on cluster", output)?;
        manifest::parse(rendered.manifest, &self.place(release)).await
    }

    /// Returns the last revisions of a release.
    pub(super) async fn history(
        &self,
        release: &ListedRelease,
    ) -> Result<Vec<HelmRevision>, Failed> {
        let arguments = vec![release.name.clone(), "--max=256".into(), "--output=json".into()];
        let output = self
            .helm(&release.name, &release.namespace, ("history", Action::Other), arguments)
            .await;
        self.read("the history of the release on cluster", output)
    }

    fn read<T: for<'de> Deserialize<'de>>(
        &self,
        what: &str,
        output: Result<String, helm::Error>,
    ) -> Result<T, Failed> {
        let what = format!("cannot read {what} {}", self.cluster.name);
        let output = output.map_err(|error| self.failed(&what, &error))?;
        serde_json::from_str(&output).map_err(|_| {
            Failure::new(Reason::ChartFailed, format!("{what}: unexpected output of helm")).into()
        })
    }

    /// Runs helm on the cluster. An install or upgrade gets the task's values.
    async fn helm(
        &self,
        release: &str,
        namespace: &str,
        (command, action): (&'static str, Action),
        mut arguments: Vec<String>,
    ) -> Result<String, helm::Error> {
        let flags = self.installer.helm.major(self.bounds).await?.flags(action);
        arguments.extend(flags.iter().map(|&flag| flag.to_owned()));
        let kubeconfig = "kubeconfig";
        arguments.push(format!("--kubeconfig={}", HelmCall::file(kubeconfig)));
        arguments.push(format!("--namespace={namespace}"));
        let chart = self.key.shown();
        let about =
            helm::HelmSpanFields { chart: &chart, release, namespace, cluster: &self.cluster.name };
        let mut files = vec![(kubeconfig.to_owned(), self.kubeconfig.to_owned().into())];
        if let (Action::Put { .. }, Some(values)) = (action, self.values) {
            let name = "values.json";
            files.push((name.to_owned(), values.text.to_owned().into()));
            arguments.push(format!("--values={}", HelmCall::file(name)));
            // Otherwise helm takes an empty map for a request to keep the release's values.
            arguments.extend((command == "upgrade").then(|| "--reset-values".to_owned()));
        }
        let waits = ["install", "upgrade", "uninstall"].contains(&command);
        let call = HelmCall {
            command,
            arguments,
            waits,
            files,
            memory: switchyard_service::helm::RENDERING_MEMORY,
            network: Network::Cluster,
            ..HelmCall::default()
        };
        self.installer.helm.call(&call, about, self.bounds).await
    }

    fn failed(&self, what: &str, error: &helm::Error) -> Failed {
        classify::helm_failed(Reason::ChartFailed, what, error, &self.secrets()).into()
    }

    /// Returns the secrets to mask in helm's messages: those of the design, the kubeconfig, and the
    /// chart's URL and values.
    pub(super) fn secrets(&self) -> Secrets {
        let secrets =
            Secrets::around(b"", &self.installer.secrets).and(Secrets::of_url(&self.key.url));
        secrets.and(Secrets::of_kubeconfig(self.kubeconfig)).and(self.secret_values())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(chart: &str) -> ListedRelease {
        ListedRelease {
            name: "a".into(),
            namespace: "b".into(),
            status: "deployed".into(),
            chart: chart.into(),
        }
    }

    #[test]
    fn chart_of_a_release_is_recognized_by_its_whole_name() {
        assert_eq!(listed("app-1.2.3").version_of("app"), Some("1.2.3"));
        assert_eq!(listed("app-v1.2").version_of("app"), Some("v1.2"));
        assert_eq!(listed("app-2-1.2.3-rc.1+x").version_of("app-2"), Some("1.2.3-rc.1+x"));
        for other in ["app-crds-1.2.3", "ap-1.2.3", "app", "app-", "app-x", "MISSING"] {
            assert_eq!(listed(other).version_of("app"), None, "{other}");
        }
    }

    #[test]
    fn versions_are_read_as_helm_reads_them() {
        let of = |text| identity::version(text).map(|version| version.to_string());
        assert_eq!(of("v1.2.3-rc.1").as_deref(), Some("1.2.3-rc.1"));
        assert_eq!(of("1").as_deref(), Some("1.0.0"));
        assert_eq!(of("1.2+b").as_deref(), Some("1.2.0+b"));
        assert_eq!([of("1.2.3.4"), of("x"), of("")], [None, None, None]);
    }
}
