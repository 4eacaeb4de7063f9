//! The rendering that a revision keeps, so that an unchanged chart needs no helm.

use std::io::Read as _;

use prost::Message as _;
use switchyard_proto::{
    references,
    v1::{self, File},
};
use switchyard_service::digest::Digest;

/// Bytes of a kept rendering after decompression.
const MAX_BYTES: usize = 64 << 20;
/// Compressed bytes that one revision keeps. With its values, they fit into one Secret.
const LARGEST: usize = 640 * 1024;
/// Compressed bytes for all clusters of a plan. The executor holds them during the run.
const LARGEST_TOGETHER: usize = 8 * 1024 * 1024;
/// The CRDs of one operator repeat each other's schemas, further apart than zstd looks by default.
const WINDOW_LOG: u32 = 23;
/// Changes with the way in which helm is called, its output is read or a chart is examined, so
/// that what another release has kept is rendered again.
pub(super) const FORMAT: &str = "1";

/// Kinds that whoever may edit a namespace can create in it, with their API groups.
const ORDINARY_KINDS: [(&str, &[&str]); 6] = [
    ("", &["ConfigMap", "PersistentVolumeClaim", "Pod", "Secret", "Service", "ServiceAccount"]),
    ("apps", &["DaemonSet", "Deployment", "ReplicaSet", "StatefulSet"]),
    ("autoscaling", &["HorizontalPodAutoscaler"]),
    ("batch", &["CronJob", "Job"]),
    ("networking.k8s.io", &["Ingress", "NetworkPolicy"]),
    ("policy", &["PodDisruptionBudget"]),
];

/// When a kept rendering may be deployed. Whoever may edit the namespace can forge one, and must
/// not gain the rights of the user who deploys next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Trust {
    /// It has only objects that such an editor can create anyway.
    Always,
    /// Only if the cluster has all of it already.
    IfUnchanged,
    /// It has a hook that needs special rights. Any later change of an object would set it off.
    Never,
}

/// Adds the files that follow from this fingerprint to the record of a revision, unless they are
/// too large.
pub(super) fn keep(record: &mut v1::RenderedChart, fingerprint: Digest, files: &[File]) {
    if let Some(packed) = pack(files).filter(|packed| packed.len() <= LARGEST) {
        record.fingerprint = fingerprint.to_vec();
        record.rendering = packed;
    }
}

/// Returns the files that a revision keeps, if they follow from what has this fingerprint.
pub(super) fn files(record: &v1::RenderedChart, fingerprint: Digest) -> Option<Vec<File>> {
    if record.fingerprint != fingerprint {
        return None;
    }

    let mut encoded = Vec::new();
    let decoder = zstd::Decoder::new(record.rendering.as_slice()).ok()?;
    if decoder.take(MAX_BYTES as u64).read_to_end(&mut encoded).ok()? == MAX_BYTES {
        return None;
    }

    // A request without files would ask to remove everything.
    let files = v1::Files::decode(bytes::Bytes::from(encoded)).ok()?.files;
    if files.is_empty() { None } else { Some(files) }
}

pub(super) fn trust(steps: &[v1::PlanStep], namespace: &str) -> Trust {
    let special: Vec<_> = steps.iter().filter(|step| !is_ordinary(step, namespace)).collect();
    if special.is_empty() {
        Trust::Always
    } else if special.iter().all(|step| step.object.is_some() && step.hook_events.is_empty()) {
        Trust::IfUnchanged
    } else {
        Trust::Never
    }
}

fn is_ordinary(step: &v1::PlanStep, namespace: &str) -> bool {
    let Some(object) = &step.object else { return false };
    let own_group = references::group(&object.api_version);
    let is_of_ordinary_kind = ORDINARY_KINDS
        .iter()
        .any(|(group, kinds)| *group == own_group && kinds.contains(&object.kind.as_str()));
    is_of_ordinary_kind && ["", namespace].contains(&object.namespace.as_str())
}

/// Removes the renderings of all sources if they are too large together.
pub(super) fn limit(sources: &mut [v1::PlanSource]) {
    let charts = sources.iter().filter_map(|source| source.chart.as_ref());
    if charts.map(|chart| chart.rendering.len()).sum::<usize>() > LARGEST_TOGETHER {
        sources.iter_mut().filter_map(|source| source.chart.as_mut()).for_each(forget);
    }
}

pub(super) fn forget(record: &mut v1::RenderedChart) {
    record.fingerprint.clear();
    record.rendering.clear();
}

fn pack(files: &[File]) -> Option<Vec<u8>> {
    let encoded = v1::Files { files: files.to_vec() }.encode_to_vec();
    let mut compressor = zstd::bulk::Compressor::new(1).ok()?;
    compressor.window_log(WINDOW_LOG).ok()?;
    compressor.compress(&encoded).ok()
}

#[cfg(test)]
mod tests {
    use switchyard_service::digest;

    use super::*;

    #[test]
    fn files_come_back_only_whole_and_for_their_fingerprint() {
        let kept = vec![File { name: "a".into(), content: "b".into(), ..File::default() }];
        let fingerprint = digest::of(["input"]);
        let record = |rendering: &[u8]| v1::RenderedChart {
            fingerprint: fingerprint.to_vec(),
            rendering: rendering.to_vec(),
            ..Default::default()
        };
        let packed = pack(&kept).unwrap();

        assert_eq!(files(&record(&packed), fingerprint), Some(kept));
        assert_eq!(files(&record(&packed), digest::of(["other input"])), None);
        assert_eq!(files(&record(&packed[..packed.len() - 1]), fingerprint), None);
        assert_eq!(files(&record(&[]), fingerprint), None);
    }

    #[test]
    fn only_what_an_editor_of_the_namespace_can_create_is_taken_on_trust() {
        for (group, kind, namespace, hook, wanted) in [
            ("batch", "Job", "shop", Some("pre-upgrade"), Trust::Always),
            ("batch", "Job", "kube-system", None, Trust::IfUnchanged),
            ("other.example", "Job", "shop", None, Trust::IfUnchanged),
            ("rbac.authorization.k8s.io", "RoleBinding", "shop", None, Trust::IfUnchanged),
            ("rbac.authorization.k8s.io", "RoleBinding", "shop", Some("pre-upgrade"), Trust::Never),
        ] {
            let object = v1::ObjectIdentity {
                api_version: format!("{group}/v1"),
                kind: kind.into(),
                namespace: namespace.into(),
                ..Default::default()
            };
            let hook_events = Vec::from_iter(hook.map(String::from));
            let step = v1::PlanStep { object: Some(object), hook_events, ..Default::default() };

            assert_eq!(trust(&[step], "shop"), wanted, "{kind} in {namespace}");
        }
    }

    #[test]
    fn many_large_renderings_are_not_kept() {
        let chart = v1::RenderedChart { rendering: vec![0; LARGEST], ..Default::default() };
        let source = v1::PlanSource { chart: Some(chart), ..Default::default() };

        for (count, wanted) in [(12, LARGEST), (13, 0)] {
            let mut sources = vec![source.clone(); count];
            limit(&mut sources);
            assert_eq!(sources[0].chart.as_ref().unwrap().rendering.len(), wanted);
        }
    }
}
