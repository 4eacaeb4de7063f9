//! Describes a Helm release for the run that takes it over.

use itertools::Itertools as _;
use switchyard_proto::v1::{self, File, PlanRequest, ReleaseHistory, ReleaseRevision, RunOptions};
use switchyard_service::helm::release;

use super::{history, output, yaml};

/// Returns the release without its plan.
pub(super) fn describe(
    ReleaseHistory { revisions, last_number, .. }: &ReleaseHistory,
    namespace: &str,
) -> v1::HelmRelease {
    // A revision that has failed may have created objects too.
    let documents = revisions.iter().flat_map(|revision| yaml::parts(revision.manifest.as_bytes()));
    let current = revisions.first();

    v1::HelmRelease {
        plan: Vec::new(),
        last_number: *last_number,
        chart: current.map(history::chart_of),
        time: current.and_then(|current| current.time.parse().ok()),
        objects: output::objects(documents, namespace).unique().collect(),
    }
}

/// Returns the request whose plan becomes the revision of a release. It has the objects as Helm
/// wrote them, including objects that a patch of the `new` request drops. `helm_release` must be
/// the value of that field in the files of the new request.
pub(super) fn request(
    current: &ReleaseRevision,
    new: &PlanRequest,
    cluster: &str,
    helm_release: bool,
) -> PlanRequest {
    let files = output::templates(&release::manifests(current)).into_iter();
    let files = files.map(|file| File { helm_release, deployed: true, ..file }).collect();

    let RunOptions { default_namespace, history_max, step_timeout, require_ready, .. } =
        new.options.clone().unwrap_or_default();
    let options = RunOptions {
        app_version: current.chart_version.clone(),
        default_namespace,
        history_max,
        step_timeout,
        require_ready,
        leave_fleet: true,
        ..RunOptions::default()
    };

    PlanRequest {
        design: Some(v1::Design { source: Some(v1::design::Source::Files(v1::Files { files })) }),
        name: new.name.clone(),
        instance: new.instance.clone(),
        registry: new.registry.clone(),
        clusters: vec![cluster.to_owned()],
        options: Some(options),
        without_revisions: new.without_revisions,
        problems_as_parts: new.problems_as_parts,
        encoded: true,
        ..PlanRequest::default()
    }
}
