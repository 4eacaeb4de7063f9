//! Receives a plan message by message, and accepts it only if it is complete, unaltered and
//! consistent.
//!
//! Memory is reserved before a message is kept: its encoded size, and what the run will need for it
//! ([`bounds`]).
//!
//! Pure: its caller owns the stream.

mod bounds;
pub(crate) mod checks;
pub(crate) mod narrow;
mod options;
pub(super) mod outline;
mod refusal;
mod restore;
pub(crate) mod revision;
pub(crate) mod revisions;
pub(crate) mod rollout;
pub(crate) mod source;
pub(crate) mod start;
pub(crate) mod stored;
mod variants;

use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    mem,
    sync::Arc,
};

use bytes::Bytes;
use prost::Message;
use switchyard_proto::{
    digest::PlanDigest,
    unknown_fields,
    v1::{self, cluster_access, execute_request::Part, plan_step::Route},
};
use switchyard_service::{
    VERSION,
    budget::{Exceeded, Share},
    message,
    message::{UserMessage, options::REMOVE_DEPENDENCIES},
};

use crate::{
    clients::adapter::oam,
    kubernetes::client::access::AccessSource,
    plan::{
        AdapterIx, AdapterWork, AddressOrigin, ClusterIx, Clusters, DirectObject, ExpectedTokens,
        MAX_TARGETS, ManifestHead, PerAdapter, Plan, Step, StepIx, Steps, Variants, Work,
        data::DataPermission,
    },
    policy::{
        approval::ApprovalDigest,
        ownership::helm,
        request::{RequestDigest, RequestOrigin},
        resume::inherited::InheritedCheckpoints,
    },
    run::report,
};

/// Maximum number of unknown fields of a part that a refusal names.
const MAX_UNKNOWN_NAMED: usize = 20;

pub(crate) const NOT_A_DIGEST: &str =
    "this is not the digest of a dry run or comparison; copy all of it";

/// Labels of a follow-up, with the id of the run that it follows. The clusters record them, which
/// lets a follow-up be repeated.
pub(super) const PRUNES: &str = "switchyard.dev/prunes";
pub(super) const REVERTS: &str = "switchyard.dev/reverts";

/// Reason why a plan was not accepted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    /// A message out of order, or a part that contradicts another.
    #[error("{field}: {}", what.text)]
    Invalid { field: String, what: UserMessage },
    #[error("the plan is incomplete: {0}")]
    Incomplete(String),
    #[error(
        "the plan has the id {stated}, but its parts have the digest {found}: it was altered, or \
         passed on by a client whose protos are older than the planner's; in the latter case, \
         request the plan with `encoded`"
    )]
    Digest { stated: String, found: String },
    /// Fields or values that were added to the contract after this executor was built.
    #[error("the plan uses fields or values that this executor does not know: {}", .0.join("; "))]
    TooNew(Vec<String>),
    #[error(
        "the plan was made by a planner of another release, and this executor has version \
         {VERSION}; install the same release for both, and plan again"
    )]
    OtherRelease,
    #[error("the plan is too large: {0}")]
    TooLarge(String),
    /// Other requests leave no memory for the plan.
    #[error("the executor has no memory left for the plan at the moment: {0}")]
    NoRoom(String),
    /// An invalid adapter address.
    #[error("the adapter address {address} of component {component} is invalid")]
    Address { component: String, address: String },
    #[error(
        "the plan was made with a fleet that has stages, which Execute would skip with their \
         checks and approvals; send all responses of the Plan call to StartRollout"
    )]
    HasStages,
    #[error(
        "the chart was rendered without facts about its clusters, and could replace generated \
         passwords and earlier values; call Deploy, or send the facts from GetChartFacts to Plan"
    )]
    LacksChartFacts,
    /// The caller cancelled before the plan was complete.
    #[error("cancelled before the plan was complete; nothing was started")]
    Cancelled,
}

impl Error {
    pub(crate) fn invalid(field: impl Into<String>, what: impl Into<UserMessage>) -> Self {
        Self::Invalid { field: field.into(), what: what.into() }
    }
}

/// A plan that may be run, and the access to its clusters.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) plan: Arc<Plan>,
    pub(crate) access: Clusters<AccessSource>,
    /// Request id and labels of the run; empty if the caller sent none.
    pub(crate) start: v1::Start,
    /// What a repeated request must have in common with this one.
    pub(crate) request_digest: RequestDigest,
    /// `None` if it is not known, as for a run that an earlier release has started.
    pub(crate) origin: Option<RequestOrigin>,
    /// What the caller should know about the revisions that were chosen for it.
    pub(crate) warnings: Vec<UserMessage>,
    /// States in which objects must still be.
    pub(crate) expected: ExpectedTokens,
    /// The digest of the preview that the run is held to.
    pub(crate) approval: Option<ApprovalDigest>,
    pub(super) follows: Option<FollowedRun>,
    /// The clusters that a stored plan was run on. Other API servers are refused, so that the plan
    /// and its secrets go nowhere else.
    pub(crate) earlier_clusters: Vec<v1::ClusterInfo>,
    /// The plan's header, for GetRun.
    pub(crate) header: v1::PlanHeader,
    /// The plan's share of the memory budget of all requests. Keep it as long as the plan.
    pub(crate) share: Share,
    /// The plan for the store, if the intake was [keeping](Intake::keeping) it, or for a revision.
    pub(crate) parts: Option<stored::Parts>,
}

/// The run that a follow-up goes on from.
#[derive(Debug)]
pub(crate) struct FollowedRun {
    pub(super) run_id: String,
    /// The label that names this run in the follow-up.
    pub(super) label: &'static str,
    /// What the follow-up begins with.
    pub(super) checkpoints: InheritedCheckpoints,
}

impl Accepted {
    pub(crate) fn of_request(self, request_digest: RequestDigest, origin: RequestOrigin) -> Self {
        Self { request_digest, origin: Some(origin), ..self }
    }

    pub(crate) fn is_follow_up(&self) -> bool {
        self.follows.is_some()
    }

    pub(super) fn plan_mut(&mut self) -> &mut Plan {
        Arc::get_mut(&mut self.plan).expect("a plan is not shared before its run starts")
    }

    /// Makes the run a comparison, which is a dry run whatever the plan's header states.
    pub(crate) fn compare_only(&mut self) {
        let plan = self.plan_mut();
        plan.compares = true;
        plan.dry_run = true;
        plan.options.revertible = false;
    }
}

/// What is known of a plan once its first step has arrived. All parts that come before the steps
/// are there.
pub(crate) struct Outlook<'a> {
    pub(crate) start: &'a v1::Start,
    pub(crate) header: &'a v1::PlanHeader,
    access: &'a BTreeMap<String, AccessSource>,
    /// The step or variant that has arrived last.
    pub(crate) last: &'a Work,
}

impl Outlook<'_> {
    /// Returns the access to a cluster, as far as it has arrived.
    pub(crate) fn access_to(&self, cluster: &str) -> AccessSource {
        self.access.get(cluster).cloned().unwrap_or(AccessSource::Name)
    }
}

/// The parts of a plan received so far.
pub(crate) struct Intake {
    share: Share,
    /// Whether a part was received.
    has_begun: bool,
    start: v1::Start,
    header: Option<(v1::PlanHeader, PlanDigest)>,
    /// Positions of the plan's clusters, by name.
    clusters: HashMap<String, ClusterIx>,
    steps: Steps<Step>,
    further: variants::Further,
    positions: HashMap<String, StepIx>,
    access: BTreeMap<String, AccessSource>,
    access_bytes: usize,
    adapters: Addresses,
    expectations: Vec<v1::Expectation>,
    approval: Option<ApprovalDigest>,
    sources: Vec<v1::PlanSource>,
    names_charts: bool,
    /// Whether the plan comes from a revision that was never fully deployed on some cluster.
    pub(crate) has_unfinished_revision: bool,
    encoder: Option<stored::PartsEncoder>,
}

/// Addresses of the plan's adapters, without duplicates.
#[derive(Default)]
struct Addresses {
    addresses: PerAdapter<String>,
    positions: HashMap<String, AdapterIx>,
}

impl Addresses {
    /// Returns the position of an address, and adds it if it is new. `clusters` is the plan's
    /// number of clusters.
    fn position(&mut self, address: String, clusters: usize) -> Result<AdapterIx, Error> {
        let Self { addresses, positions } = self;
        if let Some(&known) = positions.get(&address) {
            return Ok(known);
        }
        if clusters + addresses.len() >= MAX_TARGETS {
            let what = format!("it has more than {MAX_TARGETS} clusters and adapter addresses");
            return Err(Error::TooLarge(what));
        }
        let position = addresses.push_and_get_key(address.clone());
        positions.insert(address, position);
        Ok(position)
    }
}

fn invalid<T>(field: impl Into<String>, what: impl Into<UserMessage>) -> Result<T, Error> {
    Err(Error::invalid(field, what))
}

impl From<cluster_access::Source> for AccessSource {
    fn from(source: cluster_access::Source) -> Self {
        match source {
            cluster_access::Source::Kubeconfig(text) => Self::Kubeconfig(text),
            cluster_access::Source::Context(context) => Self::Context(context),
        }
    }
}

impl From<Exceeded> for Error {
    fn from(exceeded: Exceeded) -> Self {
        match exceeded {
            Exceeded::Request { .. } => Self::TooLarge(format!("{exceeded} (--max-plan-bytes)")),
            Exceeded::All { .. } => Self::NoRoom(format!("{exceeded} (--max-held-bytes)")),
        }
    }
}

impl Intake {
    /// Creates an empty intake. The memory for received parts is taken from `share`.
    pub(crate) fn new(share: Share) -> Self {
        Self {
            share,
            has_begun: false,
            start: v1::Start::default(),
            header: None,
            clusters: HashMap::new(),
            steps: Steps::new(),
            further: variants::Further::default(),
            positions: HashMap::new(),
            access: BTreeMap::new(),
            access_bytes: 0,
            adapters: Addresses::default(),
            expectations: Vec::new(),
            approval: None,
            sources: Vec::new(),
            names_charts: false,
            has_unfinished_revision: false,
            encoder: None,
        }
    }

    /// Also keeps the parts as they arrive, for the store.
    pub(crate) fn keeping(self) -> Self {
        Self { encoder: Some(stored::PartsEncoder::default()), ..self }
    }

    fn keep(&mut self, part: impl FnOnce(&mut stored::PartsEncoder) -> usize) -> Result<(), Error> {
        Ok(self.share.take(self.encoder.as_mut().map_or(0, part))?)
    }

    fn keep_header(
        &mut self,
        header: &v1::PlanHeader,
        encoded: impl FnOnce() -> Vec<u8>,
    ) -> Result<(), Error> {
        if revision::is_wanted(header) {
            self.encoder.get_or_insert_default();
        }
        self.keep(|encoder| encoder.header(encoded()))
    }

    /// Takes the next message. Returns the plan once its trailer was received.
    pub(crate) fn take(&mut self, part: Option<Part>) -> Result<Option<Accepted>, Error> {
        let Some(part) = part else {
            return invalid(
                "part",
                "the message is empty; send a header, step, trailer, cluster, expect or cancel",
            );
        };
        self.share.take(bounds::held_for(&part))?;
        let is_first = !mem::replace(&mut self.has_begun, true);
        match part {
            Part::Header(header) => {
                let digest = PlanDigest::new(&header);
                self.keep_header(&header, || header.encode_to_vec())?;
                self.header(header, digest)?;
            }
            Part::Step(step) => self.step(step, None)?,
            Part::Encoded(part) => return self.encoded(&part),
            Part::Cluster(access) => self.cluster(access)?,
            Part::Start(_) if !is_first => {
                invalid("start", "start must be the first part, and sent once")?
            }
            Part::Start(start) => self.start = start::checked(start)?,
            Part::Expect(expectation) => {
                bounds::check_expectation(&expectation)?;
                self.expectations.push(expectation);
            }
            Part::Approval(_) if self.approval.is_some() => {
                invalid("approval", "the approval was sent twice")?
            }
            Part::Approval(approval) => {
                let Some(digest) = ApprovalDigest::parse(&approval.digest) else {
                    return invalid("approval.digest", NOT_A_DIGEST);
                };
                self.approval = Some(digest);
            }
            Part::FollowUp(_) => invalid("follow_up", "only Execute takes a follow-up")?,
            Part::Source(source) => {
                source::check(&source)?;
                self.sources.push(source);
            }
            Part::Stored(_) => {
                invalid("stored", "this executor has no store; start it with --store")?
            }
            Part::Cancel(_) => return Err(Error::Cancelled),
            Part::Trailer(trailer) => {
                // The version is empty if the client's protos lack the field.
                if !trailer.planner_version.is_empty() {
                    check_release(&trailer)?;
                }
                return self.trailer(&trailer).map(Some);
            }
        }
        Ok(None)
    }

    pub(crate) fn start(&self) -> &v1::Start {
        &self.start
    }

    /// Returns the access that has arrived, by the names of the clusters.
    pub(crate) fn access(&self) -> &BTreeMap<String, AccessSource> {
        &self.access
    }

    /// Returns what is known of the plan; `None` before its first step.
    pub(crate) fn outlook(&self) -> Option<Outlook<'_>> {
        let (header, _) = self.header.as_ref()?;
        let last = self.further.last().unwrap_or(self.steps.last()?.first());
        Some(Outlook { start: &self.start, header, access: &self.access, last })
    }

    /// Returns the error for a stream that ended before the trailer.
    pub(crate) fn cut_short(&self) -> Error {
        Error::Incomplete(match &self.header {
            None => "the stream ended before the header".into(),
            Some((header, _)) => {
                format!(
                    "the stream ended after {} of {} steps, without a trailer",
                    self.steps.len(),
                    header.step_count
                )
            }
        })
    }

    /// Takes a part that was sent as bytes. The digest is computed from the received bytes, so it
    /// does not matter which version of the contract the clients in between know.
    fn encoded(
        &mut self,
        v1::EncodedPart { kind, bytes }: &v1::EncodedPart,
    ) -> Result<Option<Accepted>, Error> {
        match known(*kind, "encoded.kind")? {
            v1::PlanPartKind::Unspecified => {
                invalid("encoded.kind", "must be header, step, source or trailer")
            }
            v1::PlanPartKind::Header => {
                let header = decode("switchyard.v1.PlanHeader", "header", bytes)?;
                let digest =
                    PlanDigest::of_encoded_header(bytes).or_else(|_| not_encoded("header"))?;
                self.keep_header(&header, || bytes.clone())?;
                self.header(header, digest)?;
                Ok(None)
            }
            v1::PlanPartKind::Step => {
                let field = format!("steps[{}]", self.steps.len());
                let step = decode("switchyard.v1.PlanStep", &field, bytes)?;
                self.step(step, Some(bytes))?;
                Ok(None)
            }
            v1::PlanPartKind::Source => {
                let source = decode("switchyard.v1.PlanSource", "source", bytes)?;
                self.take(Some(Part::Source(source)))
            }
            v1::PlanPartKind::Trailer => {
                let trailer = decode("switchyard.v1.PlanTrailer", "trailer", bytes)?;
                check_release(&trailer)?;
                self.trailer(&trailer).map(Some)
            }
        }
    }

    fn header(&mut self, header: v1::PlanHeader, digest: PlanDigest) -> Result<(), Error> {
        if self.header.is_some() {
            return invalid("header", "the header was sent twice; a stream carries one plan");
        }
        if header.clusters.is_empty() {
            return invalid("header.clusters", "no cluster is selected; select at least one");
        }
        bounds::check_header(&header)?;
        let positions = header.clusters.iter().enumerate();
        self.clusters =
            positions.map(|(position, name)| (name.clone(), ClusterIx::from(position))).collect();
        if self.clusters.len() != header.clusters.len() || self.clusters.contains_key("") {
            return invalid("header.clusters", "cluster names must be unique and not empty");
        }
        if known::<v1::Operation>(header.operation, "header.operation")?
            == v1::Operation::Unspecified
        {
            return invalid("header.operation", "must be deploy, undeploy or test");
        }
        if let Some(stray) = self.access.keys().find(|name| !self.clusters.contains_key(*name)) {
            return stray_access(stray);
        }
        self.header = Some((header, digest));
        Ok(())
    }

    /// Takes a step. `encoded` is set if the step was sent as bytes.
    fn step(&mut self, mut step: v1::PlanStep, encoded: Option<&[u8]>) -> Result<(), Error> {
        self.keep(|encoder| encoder.step(&step, encoded))?;
        let Some((header, digest)) = &mut self.header else {
            return invalid("step", "a step was sent before the header");
        };
        let is_further_variant = self.further.continues(self.steps.last(), &step);
        if self.steps.len() == header.step_count as usize && !is_further_variant {
            return invalid(
                "step",
                format!("more steps than the {} that the header states", header.step_count),
            );
        }
        let field = format!("steps[{}]", self.steps.len() - usize::from(is_further_variant));
        bounds::check_step(&step, &field)?;
        match encoded {
            Some(bytes) => digest.encoded_step(bytes),
            None => _ = digest.step(&step),
        }
        if step.variant.is_some() && !header.clusters_differ {
            return invalid(format!("{field}.variant"), "needs `clusters_differ` in the header");
        }
        self.names_charts |= step.chart.is_some();
        let chart = if header.include_dependencies { step.chart.take() } else { None };
        let dry_run = header.dry_run;
        if is_further_variant {
            let work = self.work(&mut step, dry_run, &field)?;
            return self.further_variant(&step, work, chart, &field);
        }
        mem::take(&mut self.further).finish(self.steps.last_mut());
        let clusters_differ = header.clusters_differ;
        let position = self.steps.next_key();
        if step.id.is_empty() || self.positions.insert(step.id.clone(), position).is_some() {
            return invalid(
                format!("{field}.id"),
                format!("step ids must be unique and not empty, `{}` is not", step.id),
            );
        }
        let edges = |ids: &[String], name: &str| {
            let ids: BTreeSet<&String> = ids.iter().collect();
            let mut edges = Vec::with_capacity(ids.len());
            for id in ids {
                // Only earlier steps are known, so an edge that is found cannot be part of a cycle.
                match self.positions.get(id) {
                    Some(&earlier) if earlier < position => edges.push(earlier),
                    _ => {
                        let what = format!(
                            "`{id}` is not the id of an earlier step; send the steps in order"
                        );
                        return invalid(format!("{field}.{name}"), what);
                    }
                }
            }
            Ok(edges)
        };
        let depends_on = edges(&step.depends_on, "depends_on")?;
        let mut runs_after = edges(&step.runs_after, "runs_after")?;
        // A declared dependency is stricter.
        let declared: BTreeSet<_> = depends_on.iter().collect();
        runs_after.retain(|ix| !declared.contains(ix));
        let work = self.work(&mut step, dry_run, &field)?;
        // Where clusters differ, a unit waits only for one on its own cluster.
        let before = |ix: &StepIx| {
            if clusters_differ { work.clusters() } else { self.steps[*ix].clusters() }
        };
        self.share.take(bounds::held_for_order(
            &work,
            depends_on.len(),
            runs_after.iter().map(before),
        ))?;
        if step.variant.is_some() {
            self.further = variants::Further::after(&work);
        }
        self.steps.push(Step {
            id: step.id,
            component: step.component.unwrap_or_default(),
            depends_on,
            left_out: step.depends_on_left_out,
            runs_after,
            chart,
            variants: Variants::new(vec![work]),
        });
        Ok(())
    }

    /// Takes the route out of a step or a variant.
    fn work(&mut self, step: &mut v1::PlanStep, dry_run: bool, field: &str) -> Result<Work, Error> {
        let mut work = match step.route.take() {
            None => {
                return invalid(
                    format!("{field}.route"),
                    "the step has neither a direct nor an adapter route",
                );
            }
            Some(Route::Direct(route)) => {
                Work::direct(&step.id, direct(&self.clusters, route, field)?)
            }
            Some(Route::Adapter(route)) => Work::Adapter(adapter(
                dry_run,
                &self.clusters,
                &mut self.adapters,
                route,
                step.object.take(),
                field,
            )?),
        };
        if let Some((object, variant)) = work.object_mut().zip(step.variant.as_ref()) {
            object.own_dependencies =
                Some(variant.depends_on.iter().chain(&step.depends_on_left_out).cloned().collect());
        }
        Ok(work)
    }

    fn further_variant(
        &mut self,
        variant: &v1::PlanStep,
        work: Work,
        chart: Option<v1::Chart>,
        field: &str,
    ) -> Result<(), Error> {
        let step = self.steps.last().expect("a further variant follows the first");
        if !variant.depends_on.is_empty() || !variant.runs_after.is_empty() {
            return invalid(
                field,
                "only the first variant of a step may have `depends_on` and `runs_after`",
            );
        }
        if chart != step.chart {
            return invalid(
                format!("{field}.chart"),
                "all variants of a step must have the same chart",
            );
        }
        self.share.take(bounds::held_for_order(
            &work,
            0,
            step.runs_after.iter().map(|_| work.clusters()),
        ))?;
        self.further.add(step, work, field)
    }

    fn cluster(&mut self, access: v1::ClusterAccess) -> Result<(), Error> {
        let bytes = bounds::check_access(&access)?;
        self.keep(|encoder| encoder.access(&access))?;
        self.access_bytes += bytes;
        let comes_before_header = self.header.is_none();
        if comes_before_header {
            bounds::check_early_access(self.access.len() + 1, self.access_bytes)?;
        } else if !self.clusters.contains_key(&access.name) {
            return stray_access(&access.name);
        }
        let Some(source) = access.source.map(AccessSource::from) else {
            return invalid(
                "cluster",
                format!("access to `{}` has neither kubeconfig nor context", access.name),
            );
        };
        if access.name.is_empty() {
            return invalid("cluster.name", "the name of the cluster is missing");
        }
        if self.access.insert(access.name.clone(), source).is_some() {
            return invalid("cluster.name", format!("access to `{}` was sent twice", access.name));
        }
        Ok(())
    }

    fn trailer(&mut self, trailer: &v1::PlanTrailer) -> Result<Accepted, Error> {
        let Some((header, digest)) = self.header.take() else {
            return Err(Error::Incomplete("the trailer was sent before the header".into()));
        };
        if self.steps.len() != header.step_count as usize || trailer.step_count != header.step_count
        {
            return Err(Error::Incomplete(format!(
                "{} steps were received, but the header states {} and the trailer {}",
                self.steps.len(),
                header.step_count,
                trailer.step_count
            )));
        }
        let found = digest.plan_id();
        for stated in [&header.plan_id, &trailer.plan_id] {
            if *stated != found {
                return Err(Error::Digest { stated: stated.clone(), found });
            }
        }
        mem::take(&mut self.further).finish(self.steps.last_mut());
        let versions = variants::versions(&header, &self.clusters)?;
        let kept = report::header(&header);
        self.share.take(kept.encoded_len())?;
        let access = header
            .clusters
            .iter()
            .map(|name| self.access.remove(name).unwrap_or(AccessSource::Name))
            .collect();
        let operation = header.operation();

        let requested = header.options.unwrap_or_default();
        options::check(&requested, "header.options")?;
        let mut options = options::complete(requested, &self.start);
        let data_permission =
            DataPermission::parse(options.delete_data, &options.delete_data_of)
                .or_else(|error| invalid("header.options.delete_data_of", error.to_string()))?;
        let adopts_from_helm = options.existing() == v1::Existing::TakeOver
            || options.take_over_managers.iter().any(|manager| helm::is_manager(manager));

        options.is_repair &= operation == v1::Operation::Deploy;
        options.keep_objects &= operation == v1::Operation::Undeploy;
        options.revertible &= operation == v1::Operation::Deploy && !header.dry_run;
        if options.revertible && options.on_failure() != v1::OnFailure::RollBack {
            return invalid("header.options.revertible", "needs ON_FAILURE_ROLL_BACK");
        }
        if self.approval.is_some() && operation == v1::Operation::Test {
            return invalid("approval", "a test has no preview; leave the approval out");
        }
        if options.keep_objects {
            if !self.adapters.addresses.is_empty() || options.remove_dependencies {
                let what = message!(
                    "adapters and helm would delete all the same; leave out {} and the objects of \
                     adapters",
                    REMOVE_DEPENDENCIES
                );
                return invalid("header.options.keep_objects", what);
            }
            // Delete hooks would remove the data of objects that stay.
            options.set_hooks(v1::Hooks::Never);
        }
        if let Some(encoder) = &mut self.encoder {
            encoder.sources(&self.sources);
        }
        let sources = source::by_cluster(mem::take(&mut self.sources), &self.clusters)?;
        if sources.replace_a_release() || options.existing() == v1::Existing::TakeOver {
            options.take_over_managers.extend(helm::MANAGERS.map(String::from));
        }
        if header.partial || operation == v1::Operation::Test {
            // The objects of the other components have no step, but they are not left over.
            options.set_prune(v1::Prune::Never);
        }

        let mut plan = Plan {
            id: header.plan_id,
            operation,
            dry_run: header.dry_run,
            compares: false,
            partial: header.partial,
            instance: header.instance,
            recorded_namespace: None,
            has_outer_id: header.warnings.iter().any(|warning| warning.code == "OUTER_ID"),
            design: header.design.unwrap_or_default(),
            clusters: header.clusters.into(),
            clusters_differ: header.clusters_differ,
            versions,
            sources,
            names_charts: self.names_charts,
            adapters: mem::take(&mut self.adapters.addresses),
            address_origin: AddressOrigin::ThisRequest,
            options,
            data_permission,
            adopts_from_helm,
            steps: mem::take(&mut self.steps),
            prerequisites: Default::default(),
            traceparent: header.traceparent,
        };
        plan.link_references();
        plan.find_prerequisites();
        let expected = self.expected(&plan)?;
        let start = mem::take(&mut self.start);
        let parts = self.encoder.take().map(stored::PartsEncoder::finish);
        Ok(Accepted {
            plan: Arc::new(plan),
            access,
            start,
            request_digest: RequestDigest::default(),
            origin: None,
            warnings: Vec::new(),
            expected,
            approval: self.approval.take(),
            follows: None,
            earlier_clusters: Vec::new(),
            header: kept,
            share: self.share.hand_over(),
            parts,
        })
    }

    /// Resolves the names of the expectations.
    fn expected(&mut self, plan: &Plan) -> Result<ExpectedTokens, Error> {
        let mut expected = ExpectedTokens::new();
        for v1::Expectation { step_id, cluster, observed } in mem::take(&mut self.expectations) {
            let Some(&step) = self.positions.get(&step_id) else {
                return invalid("expect.step_id", format!("`{step_id}` is not a step of the plan"));
            };
            if !matches!(plan.steps[step].first(), Work::Direct(_)) {
                return invalid(
                    "expect.step_id",
                    format!("`{step_id}` is a hook, or is carried out by an adapter"),
                );
            }
            let on = self
                .clusters
                .get(&cluster)
                .copied()
                .filter(|&at| plan.steps[step].variant_on(at).is_some());
            let Some(on) = on else {
                return invalid(
                    "expect.cluster",
                    format!("`{step_id}` does not run on cluster `{cluster}`"),
                );
            };
            if expected.insert((step, on), observed).is_some() {
                return invalid(
                    "expect",
                    format!("`{step_id}` on cluster `{cluster}` was sent twice"),
                );
            }
        }
        Ok(expected)
    }
}

/// Fails unless the planner has the version of this executor. A planner of another release could
/// drop an option, and its plan would then delete objects that the option is meant to keep.
fn check_release(trailer: &v1::PlanTrailer) -> Result<(), Error> {
    if trailer.planner_version == VERSION { Ok(()) } else { Err(Error::OtherRelease) }
}

/// Decodes a part that was sent as bytes. Unknown fields are an error that names them.
fn decode<M: Message + Default>(message: &str, field: &str, bytes: &[u8]) -> Result<M, Error> {
    let decoded = M::decode(bytes).or_else(|_| not_encoded(field))?;
    // Decoding drops unknown fields, so they can only exist if the message is shorter than the
    // bytes.
    if decoded.encoded_len() < bytes.len() {
        let unknown = unknown_fields(message, bytes).or_else(|_| not_encoded(field))?;
        if !unknown.is_empty() {
            let named =
                unknown.into_iter().take(MAX_UNKNOWN_NAMED).map(|what| format!("{field}: {what}"));
            return Err(Error::TooNew(named.collect()));
        }
    }
    Ok(decoded)
}

fn not_encoded<T>(field: &str) -> Result<T, Error> {
    invalid("encoded.bytes", format!("the bytes of {field} cannot be decoded"))
}

/// Converts an enum value. A value that was added to the contract after this program was built is
/// an error.
fn known<E: TryFrom<i32>>(value: i32, field: &str) -> Result<E, Error> {
    E::try_from(value).map_err(|_| unknown_value(field, value))
}

fn unknown_value(field: &str, value: i32) -> Error {
    Error::TooNew(vec![format!("{field}: value {value}")])
}

fn stray_access<T>(name: &str) -> Result<T, Error> {
    invalid("cluster.name", format!("access to `{name}`, which is not one of the plan's clusters"))
}

fn named(
    clusters: &HashMap<String, ClusterIx>,
    names: &[String],
    field: &str,
) -> Result<Vec<ClusterIx>, Error> {
    let mut found = BTreeSet::new();
    for name in names {
        match clusters.get(name) {
            Some(cluster) => found.insert(*cluster),
            None => {
                return invalid(
                    format!("{field}.clusters"),
                    format!("`{name}` is not one of the plan's clusters"),
                );
            }
        };
    }
    if found.is_empty() {
        return invalid(format!("{field}.clusters"), "no cluster is named");
    }
    Ok(found.into_iter().collect())
}

fn adapter(
    dry_run: bool,
    all_clusters: &HashMap<String, ClusterIx>,
    adapters: &mut Addresses,
    route: v1::AdapterRoute,
    identity: Option<v1::ObjectIdentity>,
    field: &str,
) -> Result<AdapterWork, Error> {
    let field = format!("{field}.adapter");
    let protocol = known(route.protocol, &format!("{field}.protocol"))?;
    let clusters = named(all_clusters, &route.clusters, &field)?;
    let declared = bounds::declaration(&route.declaration)
        .or_else(|_| invalid(format!("{field}.declaration"), "the declaration is not JSON"))?;
    let address = crate::clients::adapter::address(&route.host, route.port);
    // An invalid address stops a real run only; a dry run calls no adapter.
    let usable = !route.host.is_empty()
        && !route.host.contains(|c: char| c.is_whitespace() || "/@?#\\%".contains(c));
    let port = u16::try_from(route.port).ok().filter(|port| *port > 0);
    let port = match port {
        Some(port) if usable => port,
        _ if dry_run => 0,
        _ => {
            return Err(Error::Address {
                component: oam::identity(&declared).0.to_owned(),
                address,
            });
        }
    };
    Ok(AdapterWork {
        host: route.host,
        port,
        protocol,
        address: adapters.position(address, all_clusters.len())?,
        object: object(declared, identity, &clusters),
        clusters,
        declaration: route.declaration,
    })
}

/// Returns the Kubernetes object that a declaration describes, if it does. The planner decides
/// which one that is.
fn object(
    mut declared: Value,
    identity: Option<v1::ObjectIdentity>,
    clusters: &[ClusterIx],
) -> Option<DirectObject> {
    // Null if it was too large to be read.
    let declared_identity = |declared: &Value| {
        let (name, kind, api_version) = oam::identity(declared);
        let [name, kind, api_version] = [name, kind, api_version].map(str::to_owned);
        let namespace =
            declared.pointer("/configuration/metadata/namespace").and_then(Value::as_str);
        v1::ObjectIdentity {
            api_version,
            kind,
            namespace: namespace.unwrap_or_default().to_owned(),
            name,
        }
    };
    let identity = match identity {
        Some(identity) if !declared.is_null() => identity,
        // Stored plans of earlier releases have no identity.
        _ => declared_identity(&declared),
    };
    let v1::ObjectIdentity { api_version, kind, namespace, name } = identity;
    if kind.is_empty() || api_version.is_empty() || name.is_empty() {
        return None;
    }
    // Moved, not copied: it can be large.
    let configuration = declared.get_mut("configuration").and_then(Value::as_object_mut);
    let mut object = configuration.map(mem::take).unwrap_or_default();
    object.remove("namespace");
    object.insert("apiVersion".into(), api_version.into());
    object.insert("kind".into(), kind.into());
    let metadata = object.entry("metadata").or_insert_with(|| serde_json::json!({}));
    let metadata = metadata.as_object_mut()?;
    metadata.insert("name".into(), name.into());
    metadata.remove("namespace");
    if !namespace.is_empty() {
        metadata.insert("namespace".into(), namespace.into());
    }
    let manifest = Value::from(object).to_string();
    let head = serde_json::from_str(&manifest).ok()?;
    Some(DirectObject::new(clusters.to_vec(), Bytes::from(manifest), head))
}

fn direct(
    clusters: &HashMap<String, ClusterIx>,
    route: v1::DirectRoute,
    field: &str,
) -> Result<DirectObject, Error> {
    let field = format!("{field}.direct");
    let clusters = named(clusters, &route.clusters, &field)?;
    // serde's message can quote values, so only the position is passed on.
    let head: ManifestHead = serde_json::from_str(&route.manifest).or_else(|error| {
        let place = format!("line {}, column {}", error.line(), error.column());
        invalid(
            format!("{field}.manifest"),
            format!("not a Kubernetes object with apiVersion, kind and name ({place})"),
        )
    })?;
    for (value, what) in [
        (&head.api_version, "apiVersion"),
        (&head.kind, "kind"),
        (&head.metadata.name, "metadata.name"),
    ] {
        if value.is_empty() {
            return invalid(format!("{field}.manifest"), format!("{what} is empty"));
        }
    }
    Ok(DirectObject::new(
        clusters,
        crate::policy::fields::without_placeholders(&head, Bytes::from(route.manifest)),
        head,
    ))
}

#[cfg(test)]
pub(super) mod tests;
