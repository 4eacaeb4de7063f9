//! A plan as the store keeps it, and the way back: for an executor that takes its run over, and for
//! a new run of it.
//!
//! The messages below are a stored format, so fields may only be added. A stored plan passes the
//! same checks as one that arrives in a stream.

use bytes::Bytes;
use itertools::Itertools as _;
use prost::{
    Message,
    encoding::{self, WireType},
};
use switchyard_proto::{
    digest::PlanDigest,
    merge::clusters_of,
    options::replayed,
    v1::{self, cluster_access, execute_request::Part, follow_up::Action, plan_step::Route},
};
use switchyard_service::budget::Share;

use super::{Accepted, Error, Intake, decode, invalid, restore};
use crate::{plan::AddressOrigin, policy::request::RequestOrigin};

/// The field that refusals of a stored plan name.
const FIELD: &str = "stored.run_id";

/// A plan for the store. All three parts may hold secrets.
#[derive(Clone, derive_more::Debug)]
#[debug("Parts")]
pub(crate) struct Parts {
    /// What belongs to one run: an encoded [`StoredPlanHead`].
    pub(crate) head: Bytes,
    /// Encoded [`EncodedSteps`]; the same for equal plans.
    pub(crate) steps: Bytes,
    /// Encoded [`StoredKubeconfigs`], which are needed only until the run ends.
    pub(crate) secrets: Bytes,
}

/// There is no trailer, since it only repeats the header.
#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct StoredPlanHead {
    /// The `PlanHeader`, as it arrived.
    #[prost(bytes = "vec", tag = "1")]
    header: Vec<u8>,
    /// The accesses that name a context.
    #[prost(message, repeated, tag = "2")]
    contexts: Vec<v1::ClusterAccess>,
    /// Names of the clusters that came with a kubeconfig.
    #[prost(string, repeated, tag = "3")]
    with_kubeconfig: Vec<String>,
    /// Whether the steps name no cluster and are for those of the header, so that the runs of a
    /// rollout can share them.
    #[prost(bool, tag = "4")]
    shares_steps: bool,
    #[prost(message, repeated, tag = "5")]
    sources: Vec<v1::PlanSource>,
    // Tag 6 is reserved, because stored runs may contain it.
    /// Whether the run continues without its client, which may follow from its request id.
    #[prost(bool, tag = "7")]
    outlasts_client: bool,
    #[prost(message, optional, tag = "8")]
    origin: Option<RequestOrigin>,
}

#[derive(Message)]
#[prost(skip_debug)]
pub(super) struct EncodedSteps {
    /// Each `PlanStep`, as it arrived.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) steps: Vec<Bytes>,
}

#[derive(Message)]
#[prost(skip_debug)]
struct StoredKubeconfigs {
    #[prost(message, repeated, tag = "1")]
    kubeconfigs: Vec<v1::ClusterAccess>,
}

impl Parts {
    /// Takes a plan that is not run, and so is not checked.
    pub(crate) fn of_encoded(parts: &[v1::EncodedPart]) -> Self {
        let mut encoder = PartsEncoder::default();
        for part in parts {
            match part.kind() {
                v1::PlanPartKind::Header => _ = encoder.header(part.bytes.clone()),
                v1::PlanPartKind::Step => {
                    _ = encoder.step(&v1::PlanStep::default(), Some(&part.bytes))
                }
                v1::PlanPartKind::Source
                | v1::PlanPartKind::Trailer
                | v1::PlanPartKind::Unspecified => {}
            }
        }
        encoder.finish()
    }
}

/// The parts that have arrived so far. Each method returns the bytes of memory that it adds.
#[derive(Default)]
pub(super) struct PartsEncoder {
    head: StoredPlanHead,
    /// Encoded step by step, so that the plan is not in memory once more at its end.
    steps: Vec<u8>,
    secrets: StoredKubeconfigs,
}

impl PartsEncoder {
    pub(super) fn header(&mut self, header: Vec<u8>) -> usize {
        self.head.header = header;
        self.head.header.len()
    }

    pub(super) fn step(&mut self, step: &v1::PlanStep, encoded: Option<&[u8]>) -> usize {
        let before = self.steps.len();
        match encoded {
            None => encoding::message::encode(1, step, &mut self.steps),
            Some(bytes) => {
                encoding::encode_key(1, WireType::LengthDelimited, &mut self.steps);
                encoding::encode_varint(bytes.len() as u64, &mut self.steps);
                self.steps.extend_from_slice(bytes);
            }
        }
        // An encoded step has been counted twice, and the direct path keeps it only once.
        let is_counted = encoded.is_some() && matches!(step.route, Some(Route::Direct(_)));
        if is_counted { 0 } else { self.steps.len() - before }
    }

    pub(super) fn access(&mut self, access: &v1::ClusterAccess) -> usize {
        if matches!(access.source, Some(cluster_access::Source::Kubeconfig(_))) {
            self.head.with_kubeconfig.push(access.name.clone());
            self.secrets.kubeconfigs.push(access.clone());
        } else {
            self.head.contexts.push(access.clone());
        }
        access.encoded_len()
    }

    pub(super) fn sources(&mut self, sources: &[v1::PlanSource]) {
        self.head.sources = sources.to_vec();
    }

    pub(super) fn finish(mut self) -> Parts {
        self.steps.shrink_to_fit();
        Parts {
            head: self.head.encode_to_vec().into(),
            steps: self.steps.into(),
            secrets: self.secrets.encode_to_vec().into(),
        }
    }
}

/// Records in the head of a run where its request comes from, and whether the run continues without
/// its client. A revision records neither, because a revision is the same whoever deployed it.
pub(crate) fn with_client(
    head: Bytes,
    outlasts_client: bool,
    origin: Option<RequestOrigin>,
) -> Bytes {
    let addition = StoredPlanHead { outlasts_client, origin, ..StoredPlanHead::default() };
    // Encoded messages that follow each other are merged when they are read.
    [&head[..], &addition.encode_to_vec()].concat().into()
}

/// Returns the plan of a run that is taken over, with the same id and access. It has no start and
/// no expectations.
pub(crate) fn restore(
    share: Share,
    head: &[u8],
    steps: &Bytes,
    secrets: &[u8],
) -> Result<Accepted, Error> {
    let (mut head, header, steps) = read(head, steps)?;
    let mut intake = Intake::new(share);
    intake.take(encoded(v1::PlanPartKind::Header, std::mem::take(&mut head.header)))?;
    for access in StoredKubeconfigs::decode(secrets).or_else(|_| damaged())?.kubeconfigs {
        intake.take(Some(Part::Cluster(access)))?;
    }

    let outlasts_client = head.outlasts_client;
    let origin = head.origin.take();
    let mut accepted = intake.rest_of_stored(head, &header, &steps)?;

    accepted.origin = origin;
    if outlasts_client {
        accepted.plan_mut().options.set_on_disconnect(v1::OnDisconnect::Continue);
    }
    Ok(accepted)
}

impl Intake {
    /// Takes the part that stands for the plan of an earlier run. `head` and `steps` are that run's
    /// [`Parts`].
    pub(crate) fn take_stored(
        &mut self,
        stored: &v1::StoredPlan,
        head: &[u8],
        steps: &Bytes,
    ) -> Result<Accepted, Error> {
        let (head, header, steps) = read(head, steps)?;
        self.take_again(stored, head, header, &steps)
    }

    /// Takes the plan of an earlier run for a run that follows it up.
    pub(in crate::engine) fn take_follow_up(
        &mut self,
        action: &Action,
        head: &[u8],
        steps: &Bytes,
    ) -> Result<Accepted, Error> {
        if self.header.is_some() || self.approval.is_some() || !self.expectations.is_empty() {
            return invalid("follow_up", "only `start` and `cluster` may come before a follow-up");
        }

        let (head, mut header, steps) = read(head, steps)?;
        let options = header.options.get_or_insert_default();
        options.revertible = false;
        match action {
            Action::Prune(_) if header.partial => {
                let what = "that run deployed only some objects, so nothing can be pruned";
                return invalid("follow_up", what);
            }
            Action::Prune(prune) => {
                options.set_prune(v1::Prune::Delete);
                options.prune_at_most = prune.prune_at_most.unwrap_or(options.prune_at_most);
                options.allow_prune_all = prune.allow_prune_all.unwrap_or(options.allow_prune_all);
                // An object that is no longer ready stops the prune, and must not revert the run.
                options.set_on_failure(v1::OnFailure::Stop);
            }
            Action::Revert(_) if head.sources.iter().any(|source| source.replaces.is_some()) => {
                let what = "that run took over a Helm release, whose record is gone; roll back to \
                            the revision that Helm deployed";
                return invalid("follow_up", what);
            }
            // A rollback that is cut short leaves neither version.
            Action::Revert(_) => {
                options.set_prune(v1::Prune::Report);
                options.roll_back_on_cancel = true;
                options.set_on_disconnect(v1::OnDisconnect::Continue);
            }
        }

        header.traceparent.clear();
        self.take_with_new_id(head, header, &steps)
    }

    /// Takes an earlier plan with the options of `stored`.
    pub(super) fn take_again(
        &mut self,
        stored: &v1::StoredPlan,
        mut head: StoredPlanHead,
        header: v1::PlanHeader,
        steps: &[Bytes],
    ) -> Result<Accepted, Error> {
        if self.header.is_some() {
            return invalid(
                "stored",
                "a stored plan was sent after a header; a stream carries one plan",
            );
        }
        // The clusters are no longer as they were when the chart was rendered.
        for source in &mut head.sources {
            source.is_install = None;
            source.replaces = None;
            source.known_runs.clear();
        }

        let mut header = again(header, stored)?;
        // Such a repair goes on where the last run has failed, so it owes the hooks and the Jobs.
        if stored.is_repair && self.has_unfinished_revision {
            let options = header.options.get_or_insert_default();
            options.is_repair = false;
            if stored.hooks() == v1::Hooks::Unspecified {
                options.set_hooks(v1::Hooks::OnChange);
            }
        }
        self.take_with_new_id(head, header, steps)
    }

    fn take_with_new_id(
        &mut self,
        head: StoredPlanHead,
        mut header: v1::PlanHeader,
        steps: &[Bytes],
    ) -> Result<Accepted, Error> {
        let mut digest = PlanDigest::new(&header);
        for step in steps {
            digest.encoded_step(step);
        }
        header.plan_id = digest.plan_id();
        self.take(encoded(v1::PlanPartKind::Header, header.encode_to_vec()))?;

        let mut accepted = self.rest_of_stored(head, &header, steps)?;
        // The caller has chosen this plan, with the fleet that it had or lacked.
        accepted.plan_mut().options.leave_fleet = true;
        accepted.plan_mut().address_origin = AddressOrigin::EarlierRequest;
        Ok(accepted)
    }

    /// Takes what follows the header. An access that has arrived replaces the stored one.
    fn rest_of_stored(
        &mut self,
        head: StoredPlanHead,
        header: &v1::PlanHeader,
        steps: &[Bytes],
    ) -> Result<Accepted, Error> {
        if let Some(name) =
            head.with_kubeconfig.iter().find(|name| !self.access.contains_key(*name))
        {
            let what = format!(
                "that run reached `{name}` with a kubeconfig, which is not kept; send it again"
            );
            return invalid("cluster", what);
        }
        for access in head.contexts {
            if !self.access.contains_key(&access.name) {
                self.take(Some(Part::Cluster(access)))?;
            }
        }
        for source in head.sources {
            self.take(Some(Part::Source(source)))?;
        }
        for step in steps {
            self.take(encoded(v1::PlanPartKind::Step, step.to_vec()))?;
        }

        if let Some((_, digest)) = &mut self.header
            && digest.clone().plan_id() != header.plan_id
            && let Some(restored) = restore::digest(header, steps)
        {
            *digest = restored;
        }
        self.trailer(&v1::PlanTrailer {
            plan_id: header.plan_id.clone(),
            step_count: header.step_count,
            ..Default::default()
        })
    }
}

/// Returns the parts of a dry run's plan for the run that follows it. `fresh` is the header of that
/// run's own plan, and gives the options. Returns `None` unless both plans are of a chart with this
/// `request_digest`.
pub(crate) fn parts_of_preview(
    (head, steps): (&[u8], &Bytes),
    fresh: &v1::PlanHeader,
    request_digest: &[u8],
) -> Result<Option<Vec<Part>>, Error> {
    let (head, previewed, steps) = read(head, steps)?;
    let digests = head.sources.iter().map(|source| &source.request_digest[..]);
    if digests.dedup().ne([request_digest]) {
        return Ok(None);
    }

    let v1::PlanHeader { dry_run, options, traceparent, .. } = fresh.clone();
    let mut header = v1::PlanHeader { dry_run, options, traceparent, ..previewed };
    let mut digest = PlanDigest::new(&header);
    for step in &steps {
        digest.encoded_step(step);
    }
    header.plan_id = digest.plan_id();

    let trailer = v1::PlanTrailer {
        plan_id: header.plan_id.clone(),
        step_count: header.step_count,
        ..Default::default()
    };
    let mut parts = Vec::from_iter(encoded(v1::PlanPartKind::Header, header.encode_to_vec()));
    parts.extend(head.sources.into_iter().map(Part::Source));
    parts.extend(steps.iter().filter_map(|step| encoded(v1::PlanPartKind::Step, step.to_vec())));
    parts.push(Part::Trailer(trailer));
    Ok(Some(parts))
}

/// Returns the header for a new run of a plan, without an id.
fn again(mut header: v1::PlanHeader, stored: &v1::StoredPlan) -> Result<v1::PlanHeader, Error> {
    if header.dry_run {
        return invalid(
            FIELD,
            "that run was a dry run, so its plan was never deployed; name a run that deployed",
        );
    }
    if header.operation() != v1::Operation::Deploy {
        return invalid(FIELD, "that run was an undeploy or a test; name a run that deployed");
    }
    if header.partial && stored.prune() == v1::Prune::Delete {
        let what = "that run deployed only some objects, so nothing can be pruned; leave prune \
                    out, or name a run of the whole deployment";
        return invalid("stored.prune", what);
    }
    // Any name permits adopting objects, and an empty one usually comes from an unset variable.
    if stored.take_over_managers.iter().any(String::is_empty) {
        return invalid("stored.take_over_managers", "must not contain an empty name");
    }

    let options = replayed(header.options.take().unwrap_or_default(), stored);
    super::options::check(&options, "stored")?;
    Ok(v1::PlanHeader {
        plan_id: String::new(),
        traceparent: String::new(),
        dry_run: stored.dry_run,
        options: Some(options),
        ..header
    })
}

pub(super) fn read(
    head: &[u8],
    steps: &Bytes,
) -> Result<(StoredPlanHead, v1::PlanHeader, Vec<Bytes>), Error> {
    let head = StoredPlanHead::decode(head).or_else(|_| damaged())?;
    let header: v1::PlanHeader = decode("switchyard.v1.PlanHeader", "header", &head.header)?;
    let steps = split(steps, head.shares_steps.then_some(&header.clusters))?;
    Ok((head, header, steps))
}

/// Returns each step, for these clusters if there are any.
fn split(steps: &Bytes, clusters: Option<&Vec<String>>) -> Result<Vec<Bytes>, Error> {
    let steps = EncodedSteps::decode(steps.clone()).or_else(|_| damaged())?.steps;
    let Some(clusters) = clusters else { return Ok(steps) };
    let each = steps.iter().map(|bytes| {
        let mut step: v1::PlanStep = decode("switchyard.v1.PlanStep", "steps", bytes)?;
        clusters_of(&mut step).map_or_else(damaged, Ok)?.clone_from(clusters);
        Ok(step.encode_to_vec().into())
    });
    each.collect()
}

/// Returns the plan for a run of a rollout. `shared` are encoded [`EncodedSteps`] that name no
/// cluster.
pub(crate) fn of_rollout(
    share: Share,
    mut header: v1::PlanHeader,
    shared: Bytes,
    source: Option<v1::PlanSource>,
    access: Option<v1::ClusterAccess>,
    address_origin: AddressOrigin,
) -> Result<Accepted, Error> {
    let steps = split(&shared, Some(&header.clusters))?;
    header.step_count = steps.len() as u32;
    let mut intake = Intake::new(share).keeping();
    if let Some(access) = access {
        intake.take(Some(Part::Cluster(access)))?;
    }
    if let Some(encoder) = &mut intake.encoder {
        encoder.head.shares_steps = true;
    }
    let mut accepted = intake.take_with_new_id(
        StoredPlanHead { sources: Vec::from_iter(source), ..StoredPlanHead::default() },
        header,
        &steps,
    )?;
    if let Some(parts) = &mut accepted.parts {
        parts.steps = shared;
    }
    accepted.plan_mut().address_origin = address_origin;
    Ok(accepted)
}

fn encoded(kind: v1::PlanPartKind, bytes: Vec<u8>) -> Option<Part> {
    Some(Part::Encoded(v1::EncodedPart { kind: kind.into(), bytes }))
}

fn damaged<T>() -> Result<T, Error> {
    invalid(FIELD, "the stored plan of that run cannot be decoded")
}

#[cfg(test)]
mod tests {
    use switchyard_proto::{derived, digest};
    use switchyard_service::budget::Budget;

    use super::*;
    use crate::{
        engine::intake::tests::{assert_invalid, intake, plan_with, step},
        kubernetes::client::access::AccessSource,
    };

    fn share() -> Share {
        Budget::new(1 << 30).share(1 << 29)
    }

    fn access(name: &str, source: cluster_access::Source) -> Part {
        Part::Cluster(v1::ClusterAccess { name: name.into(), source: Some(source) })
    }

    fn kubeconfig(name: &str) -> Part {
        access(name, cluster_access::Source::Kubeconfig("canary".into()))
    }

    fn context(name: &str, context: &str) -> Part {
        access(name, cluster_access::Source::Context(context.into()))
    }

    fn plan(change: impl FnOnce(&mut v1::PlanHeader)) -> Vec<Part> {
        plan_with(vec![step("a", &[]), step("b", &["a"])], |header| {
            header.clusters = ["east", "west", "north"].map(String::from).into();
            header.traceparent = "00-1-2-01".into();
            change(header);
        })
    }

    fn as_bytes(part: Part) -> Part {
        match part {
            Part::Header(header) => {
                encoded(v1::PlanPartKind::Header, header.encode_to_vec()).unwrap()
            }
            Part::Step(step) => encoded(v1::PlanPartKind::Step, step.encode_to_vec()).unwrap(),
            other => other,
        }
    }

    fn accept(mut intake: Intake, parts: impl IntoIterator<Item = Part>) -> Accepted {
        parts.into_iter().find_map(|part| intake.take(Some(part)).unwrap()).unwrap()
    }

    fn keep(parts: impl IntoIterator<Item = Part>) -> Parts {
        accept(intake().keeping(), parts).parts.unwrap()
    }

    fn restored(parts: &Parts) -> Result<Accepted, Error> {
        restore(share(), &parts.head, &parts.steps, &parts.secrets)
    }

    #[test]
    fn run_with_a_request_id_outlasts_its_client_and_its_executor() {
        for request_id in ["", "repeatable"] {
            let start =
                Part::Start(v1::Start { request_id: request_id.into(), ..Default::default() });
            let first = accept(intake().keeping(), [start].into_iter().chain(plan(|_| {})));
            let outlasts = first.plan.continues_without_client();
            assert_eq!(outlasts, !request_id.is_empty());

            let parts = first.parts.unwrap();
            let origin = Some(RequestOrigin { made: 7, ..Default::default() });
            let head = with_client(parts.head.clone(), outlasts, origin.clone());
            let second = restored(&Parts { head, ..parts }).unwrap();
            assert_eq!(second.plan.continues_without_client(), outlasts);
            assert_eq!(second.origin, origin);
        }
    }

    fn run_again(
        parts: &Parts,
        before: Vec<Part>,
        stored: &v1::StoredPlan,
    ) -> Result<Accepted, Error> {
        let mut intake = intake().keeping();
        for part in before {
            assert!(intake.take(Some(part)).unwrap().is_none());
        }
        intake.take_stored(stored, &parts.head, &parts.steps)
    }

    #[test]
    fn restored_plan_has_the_same_id_steps_and_access() {
        let parts =
            || [kubeconfig("east"), context("west", "prod")].into_iter().chain(plan(|_| ()));
        let first = accept(intake().keeping(), parts());
        let kept = first.parts.unwrap();
        let second = restored(&kept).unwrap();
        assert_eq!((&second.header, second.plan.steps.len()), (&first.header, 2));
        assert_eq!(
            second.access.raw,
            [
                AccessSource::Kubeconfig("canary".into()),
                AccessSource::Context("prod".into()),
                AccessSource::Name
            ]
        );
        let has_canary = |bytes: &Bytes| bytes.windows(6).any(|window| window == b"canary");
        assert_eq!([&kept.head, &kept.steps, &kept.secrets].map(has_canary), [false, false, true]);
        assert_eq!(keep(parts().map(as_bytes)).steps, kept.steps);
        assert!(accept(intake(), parts()).parts.is_none());
        assert_invalid(restored(&Parts { secrets: Bytes::new(), ..kept }), "cluster");
    }

    #[test]
    fn format_is_that_of_stored_runs() {
        let parts = [kubeconfig("e"), context("w", "p")];
        let mut encoder = PartsEncoder::default();
        for part in parts {
            let Part::Cluster(access) = part else { unreachable!() };
            encoder.access(&access);
        }
        encoder.header(b"H".into());
        encoder.step(&v1::PlanStep::default(), Some(b"S"));
        let Parts { head, steps, secrets } = encoder.finish();
        assert_eq!(head, &b"\x0a\x01H\x12\x06\x0a\x01w\x1a\x01p\x1a\x01e"[..]);
        assert_eq!(steps, &b"\x0a\x01S"[..]);
        assert_eq!(secrets, &b"\x0a\x0b\x0a\x01e\x12\x06canary"[..]);
    }

    #[test]
    fn stored_plan_of_a_client_that_dropped_fields_is_restored() {
        let manifest = r#"{"apiVersion":"v1","kind":"ConfigMap",
            "metadata":{"name":"a","annotations":{"helm.sh/hook":"pre-install"}}}"#;
        let route = v1::DirectRoute { clusters: vec!["east".into()], manifest: manifest.into() };
        let dropped_step = v1::PlanStep {
            component: Some(v1::Component {
                api_version: "v1".into(),
                kind: "ConfigMap".into(),
                ..Default::default()
            }),
            route: Some(Route::Direct(route)),
            ..step("pre-install:ConfigMap/a", &[])
        };
        let planned_step = v1::PlanStep {
            object: Some(v1::ObjectIdentity {
                api_version: "v1".into(),
                kind: "ConfigMap".into(),
                namespace: String::new(),
                name: "a".into(),
            }),
            hook_events: vec!["pre-install".into()],
            ..dropped_step.clone()
        };
        let parts = plan_with(vec![planned_step], |header| {
            derived::fill_defaults(header.options.get_or_insert_default());
            header.warnings.push(v1::Warning {
                message: "is odd (at line 3, column 7)".into(),
                at: vec![v1::Position { line: 3, column: 7 }],
                ..Default::default()
            });
        });
        let Part::Header(mut header) = parts[0].clone() else { unreachable!() };
        header.options = Some(v1::RunOptions::default());
        header.warnings[0].at.clear();

        let stored = |header: &v1::PlanHeader| {
            let mut encoder = PartsEncoder::default();
            encoder.header(header.encode_to_vec());
            encoder.step(&dropped_step, None);
            encoder.finish()
        };
        assert_eq!(restored(&stored(&header)).unwrap().plan.id, header.plan_id);

        header.options.as_mut().unwrap().force_conflicts = true;
        assert!(matches!(restored(&stored(&header)), Err(Error::Digest { .. })));
    }

    #[test]
    fn kept_parts_are_charged_once() {
        let held = |intake, parts: Vec<Part>| accept(intake, parts).share.held();
        let Parts { steps, .. } = keep(plan(|_| ()));
        assert!(
            held(intake().keeping(), plan(|_| ())) > held(intake(), plan(|_| ())) + steps.len()
        );
        let bytes = || plan(|_| ()).into_iter().map(as_bytes).collect();
        assert!(held(intake().keeping(), bytes()) < held(intake(), bytes()) + steps.len());
    }

    #[test]
    fn parts_that_are_cut_or_of_another_plan_are_refused() {
        let kept = keep(plan(|_| ()));
        for length in 0..kept.steps.len() {
            assert!(
                restored(&Parts { steps: kept.steps.slice(..length), ..kept.clone() }).is_err()
            );
        }
        for length in 0..kept.head.len() {
            assert!(restored(&Parts { head: kept.head.slice(..length), ..kept.clone() }).is_err());
        }
        let steps = keep(plan_with(vec![step("a", &[]), step("c", &[])], |_| ())).steps;
        assert!(matches!(restored(&Parts { steps, ..kept }), Err(Error::Digest { .. })));
    }

    #[test]
    fn rollback_inherits_no_permission() {
        let options = v1::RunOptions {
            force_conflicts: true,
            recreate_immutable: true,
            prune: v1::Prune::Delete.into(),
            existing: v1::Existing::Adopt.into(),
            take_over_managers: vec!["helm".into()],
            hooks: v1::Hooks::Never.into(),
            ..Default::default()
        };
        let first = accept(intake().keeping(), plan(|header| header.options = Some(options)));
        let stored = v1::StoredPlan { is_rollback: Some(true), ..Default::default() };

        let rollback = run_again(&first.parts.unwrap(), vec![], &stored).unwrap();
        let expected = v1::RunOptions {
            is_rollback: true,
            keep_crds_in_use: true,
            prune: v1::Prune::Report.into(),
            existing: v1::Existing::Refuse.into(),
            hooks: v1::Hooks::OnChange.into(),
            ..Default::default()
        };
        assert_eq!(rollback.header.options, Some(expected));
    }

    #[test]
    fn new_run_has_the_stored_options_unless_it_names_others() {
        let options = v1::RunOptions {
            force_conflicts: true,
            require_ready: true,
            prune: v1::Prune::Delete.into(),
            take_over_managers: vec!["helm".into()],
            ..Default::default()
        };
        let first = accept(intake().keeping(), plan(|header| header.options = Some(options)));
        let kept = first.parts.unwrap();
        let same = run_again(&kept, vec![], &v1::StoredPlan::default()).unwrap();
        assert_eq!(same.header, v1::PlanHeader { traceparent: String::new(), ..first.header });

        let stored = v1::StoredPlan {
            dry_run: true,
            force_conflicts: Some(false),
            recreate_immutable: Some(true),
            take_over_managers: vec!["helm".into(), "kubectl".into()],
            prune: v1::Prune::Report.into(),
            prune_at_most: Some(3),
            wait: Some(false),
            on_failure: v1::OnFailure::Stop.into(),
            on_disconnect: v1::OnDisconnect::Continue.into(),
            ..Default::default()
        };
        let other = run_again(&kept, vec![], &stored).unwrap();
        let expected = v1::RunOptions {
            recreate_immutable: true,
            take_over_managers: stored.take_over_managers,
            prune: stored.prune,
            prune_at_most: 3,
            on_failure: stored.on_failure,
            on_disconnect: stored.on_disconnect,
            ..Default::default()
        };
        assert_eq!((other.plan.dry_run, &other.header.options), (true, &Some(expected)));
        assert_eq!(
            other.plan.id,
            digest::plan_id(&other.header, &[step("a", &[]), step("b", &["a"])])
        );
        let parts = other.parts.unwrap();
        assert_eq!(
            (&parts.steps, &restored(&parts).unwrap().plan.id),
            (&kept.steps, &other.plan.id)
        );
    }

    #[test]
    fn new_run_needs_the_kubeconfigs_again_and_may_name_other_contexts() {
        let before = [kubeconfig("east"), context("west", "prod"), context("north", "old")];
        let kept = keep(before.into_iter().chain(plan(|_| ())));
        let stored = v1::StoredPlan::default();
        assert_invalid(run_again(&kept, vec![], &stored), "cluster");
        assert_invalid(
            run_again(&kept, vec![kubeconfig("east"), kubeconfig("south")], &stored),
            "cluster.name",
        );
        let accepted =
            run_again(&kept, vec![kubeconfig("east"), context("north", "new")], &stored).unwrap();
        assert_eq!(
            accepted.access.raw[1..],
            [AccessSource::Context("prod".into()), AccessSource::Context("new".into())]
        );
        assert_eq!(restored(&accepted.parts.unwrap()).unwrap().access, accepted.access);
    }

    #[test]
    fn run_that_is_no_state_to_return_to_is_refused() {
        let stored = v1::StoredPlan::default();
        assert_invalid(
            run_again(&keep(plan(|header| header.dry_run = true)), vec![], &stored),
            FIELD,
        );
        let undeploy = keep(plan(|header| header.set_operation(v1::Operation::Undeploy)));
        assert_invalid(run_again(&undeploy, vec![], &stored), FIELD);
        let partial = keep(plan(|header| header.partial = true));
        assert!(run_again(&partial, vec![], &stored).unwrap().plan.partial);
        let prunes = v1::StoredPlan { prune: v1::Prune::Delete.into(), ..Default::default() };
        assert_invalid(run_again(&partial, vec![], &prunes), "stored.prune");
        assert_invalid(run_again(&partial, plan(|_| ())[..1].to_vec(), &stored), "stored");
        let many = v1::StoredPlan {
            take_over_managers: (0..33).map(|n| n.to_string()).collect(),
            ..Default::default()
        };
        assert_invalid(run_again(&partial, vec![], &many), "stored.take_over_managers");
        let unnamed = v1::StoredPlan { take_over_managers: vec![String::new()], ..many };
        assert_invalid(run_again(&partial, vec![], &unnamed), "stored.take_over_managers");
        assert!(matches!(intake().take(Some(Part::Stored(stored))), Err(Error::Invalid { .. })));
    }
}
