//! GetRevision: what a revision holds, with its secret values masked unless the caller asks for
//! them.

use futures::{StreamExt as _, stream};
use serde_json::Value;
use switchyard_proto::{
    hooks,
    v1::{self, GetRevisionRequest, GetRevisionResponse},
};
use switchyard_service::{auth::Identity, budget::Share, status::internal};
use tonic::Status;

use super::{access::with_access, refuse, service::ResponseStream};
use crate::{
    engine::{
        Engine,
        deployments::{Extent, Loaded},
        intake::{self, Intake},
    },
    policy::diff::whole::Masker,
};

/// The revision's memory is taken from `share`.
pub(super) async fn get(
    engine: &Engine,
    caller: Option<&Identity>,
    GetRevisionRequest { revision, show_secrets, without_objects, access }: GetRevisionRequest,
    share: Share,
) -> Result<ResponseStream<GetRevisionResponse>, Status> {
    let revision = revision.unwrap_or_default();
    let mut intake = Intake::new(share);
    let Ok((cluster, _)) = intake.source_of_revision(&v1::StoredPlan::default(), &revision) else {
        return Err(refuse::request(
            "revision",
            "set design_id, namespace, number and clusters, as ListDeployments returns them",
        ));
    };
    if revision.clusters.len() > 1 {
        return Err(refuse::request("revision.clusters", "name one cluster"));
    }
    let (_, access) = with_access(&revision.clusters, Vec::from_iter(access))?.remove(0);

    // Only the objects show which of the values and the notes are secret.
    let extent = if show_secrets && without_objects { Extent::Source } else { Extent::All };
    let loaded = engine.revision(caller, (cluster, &access), &revision, extent).await?;
    let loaded = loaded.map_err(refuse::revision)?;

    // A value may have moved into a Secret since. A successor that is gone masks nothing.
    let mut successors = Vec::new();
    if !show_secrets {
        for &number in &loaded.successors {
            let successor = v1::StoredRevision { number, ..revision.clone() };
            let read = engine.revision(caller, (cluster, &access), &successor, Extent::All).await?;
            successors.extend(read.ok());
        }
    }

    let opening = tokio::task::spawn_blocking(move || {
        let mut open = |Loaded { digest, content, source, .. }| {
            let steps = match content {
                Some(content) => intake.open(&revision, &digest, &content)?.1,
                None => Vec::new(),
            };
            let manifests = hooks::each_object_once(steps).into_iter().map(|(_, json)| json);
            Ok((source.unwrap_or_default(), manifests.collect::<Vec<_>>()))
        };
        let (mut source, mut manifests) = open(loaded)?;
        if !show_secrets {
            let successors: Result<Vec<_>, intake::Error> =
                successors.into_iter().map(open).collect();
            mask(&mut source, &mut manifests, &successors?);
        }
        if without_objects {
            manifests.clear();
        }
        Ok::<_, intake::Error>((source, manifests, intake))
    });
    let opened = opening.await.map_err(|_| internal())?;
    let (source, manifests, intake) = opened?;
    let first = GetRevisionResponse { source: Some(source), manifest: String::new() };
    let objects =
        manifests.into_iter().map(|manifest| GetRevisionResponse { source: None, manifest });
    Ok(Box::pin(stream::iter([first].into_iter().chain(objects)).map(move |response| {
        // The memory stays reserved until the last object is sent.
        let _reserved = &intake;
        Ok(response)
    })))
}

fn mask(
    source: &mut v1::PlanSource,
    manifests: &mut [String],
    successors: &[(v1::PlanSource, Vec<String>)],
) {
    let parse = |text: &String| serde_json::from_str::<Value>(text).unwrap_or_default();
    let objects: Vec<_> = manifests.iter().map(parse).collect();
    let later: Vec<_> = successors.iter().flat_map(|(_, manifests)| manifests).map(parse).collect();
    let sources = successors.iter().map(|(source, _)| source).chain([&*source]);
    let masker = Masker::new(objects.iter().chain(&later), sources);

    source.secret_values.clear();
    if let Some(chart) = &mut source.chart {
        let values = parse(&chart.values);
        chart.notes = masker.notes(&chart.notes, &values, &objects);
        if !values.is_null() {
            chart.values = masker.values(&values, &objects).to_string();
        }
        // The objects of these values are not at hand, so it is not known which of them are secret.
        chart.omitted_values.clear();
        // A password could be guessed with these.
        chart.input_digest.clear();
        chart.output_digest.clear();
        chart.fingerprint.clear();
        // The names may come from secret values.
        chart.lookups.clear();
        // These are the objects without any mask.
        chart.rendering.clear();
    }
    for (manifest, object) in manifests.iter_mut().zip(&objects) {
        *manifest = masker.object(object).to_string();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masked_source_has_no_rendering_and_nothing_to_guess_a_password_with() {
        let secret = b"secret".to_vec();
        let chart = v1::RenderedChart {
            input_digest: secret.clone(),
            output_digest: secret.clone(),
            fingerprint: secret.clone(),
            rendering: secret,
            ..Default::default()
        };
        let mut source = v1::PlanSource { chart: Some(chart), ..Default::default() };

        mask(&mut source, &mut [], &[]);

        assert!(source.chart == Some(v1::RenderedChart::default()));
    }
}
