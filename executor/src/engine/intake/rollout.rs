//! Receives the strategy and the plans of a rollout, and accepts them only if every cluster of a
//! stage has one plan.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use prost::Message;
use switchyard_proto::{
    KeptStartRolloutRequest, LONGEST_SOAK, MAX_STAGES, hooks,
    v1::{self, execute_request::Part as OfPlan, start_rollout_request::Part},
};
use switchyard_service::{
    budget::{Budget, Share},
    message,
    message::options::FROM_HELM,
    status::capped,
};

use super::{
    Accepted, Error, Intake, bounds, checks, decode, invalid, known, narrow::Whole, start, stored,
};
use crate::{
    plan::ClusterIx,
    policy::{deployment::Deployment, request::RequestDigest},
    rollout::outcome::MAX_CAUSE,
};

const MAX_CLUSTERS: usize = 10_000;
const MAX_SOURCE_DIGEST: usize = 64;
/// Memory of a part, or of a cluster's name in it, besides its encoding.
const OVERHEAD: usize = 256;

/// The plan of some clusters. This is a stored format, so fields may only be added.
#[derive(Message)]
#[prost(skip_debug)]
pub(crate) struct Template {
    /// Neither the header nor the steps name a cluster.
    #[prost(message, required, tag = "1")]
    pub(crate) header: v1::PlanHeader,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) steps: Bytes,
    #[prost(message, optional, tag = "3")]
    pub(crate) source: Option<v1::PlanSource>,
}

pub(crate) struct Variant {
    pub(crate) template: Template,
    pub(crate) deployment: Deployment,
    has_tests: bool,
}

/// The parts of a StartRollout request so far.
pub(crate) struct PartialRolloutRequest {
    pub(crate) start: v1::Start,
    /// When the start has arrived, or else when the call began.
    pub(crate) received: SystemTime,
    /// Empty unless the request has come to Deploy.
    pub(crate) digest: RequestDigest,
    pub(crate) renews_access: bool,
    pub(crate) strategy: v1::Strategy,
    pub(crate) is_paused: bool,
    pub(crate) join: Option<v1::Join>,
    pub(crate) variants: Vec<Variant>,
    /// The position of each cluster's variant.
    pub(crate) planned: BTreeMap<String, u32>,
    pub(crate) unplanned: BTreeMap<String, String>,
    pub(crate) access: HashMap<String, v1::ClusterAccess>,
    /// The plan that is arriving.
    intake: Option<Intake>,
    budget: Budget,
    max_bytes: usize,
    share: Share,
}

impl PartialRolloutRequest {
    /// `max_bytes` limits each plan as it arrives, and what is kept of all.
    pub(crate) fn new(budget: Budget, max_bytes: usize) -> Self {
        Self {
            start: v1::Start::default(),
            received: SystemTime::now(),
            digest: RequestDigest::default(),
            renews_access: false,
            strategy: v1::Strategy::default(),
            is_paused: false,
            join: None,
            variants: Vec::new(),
            planned: BTreeMap::new(),
            unplanned: BTreeMap::new(),
            access: HashMap::new(),
            intake: None,
            share: budget.share(max_bytes),
            budget,
            max_bytes,
        }
    }

    pub(crate) fn take(&mut self, message: KeptStartRolloutRequest) -> Result<(), Error> {
        // A stage must not run without a setting that this executor does not know, such as a
        // condition for passing.
        let part = match &message.strategy {
            Some(encoded) => {
                Some(Part::Strategy(decode("switchyard.v1.Strategy", "strategy", encoded)?))
            }
            None => message.other.part,
        };
        let Some(part) = part else {
            return invalid("part", "the message is empty; send the strategy or a part of a plan");
        };
        match part {
            Part::Header(header) => self.of_plan(OfPlan::Header(header))?,
            Part::Step(step) => self.of_plan(OfPlan::Step(step))?,
            Part::Trailer(trailer) => self.of_plan(OfPlan::Trailer(trailer))?,
            Part::Encoded(encoded) => self.of_plan(OfPlan::Encoded(encoded))?,
            Part::Source(source) => self.of_plan(OfPlan::Source(source))?,
            Part::Paused(is_paused) => self.is_paused = is_paused,
            Part::Join(_) if self.join.is_some() => {
                return invalid("join", "join was sent twice");
            }
            Part::Join(join) if join.source_digest.len() > MAX_SOURCE_DIGEST => {
                return invalid(
                    "join.source_digest",
                    format!("must have at most {MAX_SOURCE_DIGEST} bytes"),
                );
            }
            Part::Join(join) => self.join = Some(join),
            Part::Start(_) if self.start != v1::Start::default() => {
                return invalid("start", "start was sent twice");
            }
            Part::Start(start) => {
                self.start = start::checked(start)?;
                self.received = SystemTime::now();
            }
            Part::RenewsAccess(renews_access) => self.renews_access = renews_access,
            Part::Strategy(_) if !self.strategy.stages.is_empty() => {
                return invalid("strategy", "the strategy was sent twice");
            }
            Part::Strategy(strategy) => {
                let labels: usize =
                    strategy.labeled.iter().map(|cluster| 1 + cluster.labels.len()).sum();
                self.share.take(strategy.encoded_len() + labels * OVERHEAD)?;
                self.share.take(check(&strategy)? * OVERHEAD)?;
                self.strategy = strategy;
            }
            Part::Cluster(access) => {
                self.share.take(bounds::check_access(&access)? + OVERHEAD)?;
                if access.source.is_none() || self.access.contains_key(&access.name) {
                    return invalid(
                        "cluster",
                        format!(
                            "send access to `{}` once, with a kubeconfig or a context",
                            access.name
                        ),
                    );
                }
                self.access.insert(access.name.clone(), access);
            }
            Part::Unplanned(cluster) => {
                self.share.take(cluster.encoded_len() + OVERHEAD)?;
                self.unplanned.insert(cluster.name, capped(&cluster.cause, MAX_CAUSE));
            }
        }
        Ok(())
    }

    fn of_plan(&mut self, part: OfPlan) -> Result<(), Error> {
        let intake = self
            .intake
            .get_or_insert_with(|| Intake::new(self.budget.share(self.max_bytes)).keeping());
        let Some(accepted) = intake.take(Some(part))? else { return Ok(()) };
        self.intake = None;
        let plan = &accepted.plan;
        if !plan.deploys() {
            return invalid(
                "header.operation",
                "a rollout deploys; use Execute to undeploy or test",
            );
        }
        if accepted.header.lacks_chart_facts && !plan.dry_run {
            return Err(Error::LacksChartFacts);
        }
        if plan.sources.replace_a_release() {
            let what = message!(
                "a rollout cannot give a release back to Helm; deploy with {} and without stages \
                 first",
                FROM_HELM
            );
            return invalid("source.replaces", what);
        }
        if self.variants.first().is_some_and(|variant| {
            variant.deployment.design != plan.design_key()
                || variant.template.header.dry_run != plan.dry_run
        }) {
            return invalid(
                "header",
                "the plans of a rollout must be of one deployment, and either all dry runs or none",
            );
        }
        let whole = accepted
            .parts
            .as_ref()
            .and_then(Whole::read)
            .expect("the intake has decoded and kept the parts");
        let mut positions = HashMap::new();
        for (at, name) in plan.clusters.iter_enumerated() {
            let position = *positions
                .entry((plan.content_on(at), plan.sources.position(at)))
                .or_insert(self.variants.len());
            if position == self.variants.len() {
                let variant = variant(&accepted, &whole, at)?;
                self.share.take(2 * variant.template.encoded_len() + plan.steps.len())?;
                self.variants.push(variant);
            }
            self.share.take(name.len() + OVERHEAD)?;
            if self.planned.insert(name.clone(), position as u32).is_some() {
                return invalid("header.clusters", format!("cluster `{name}` is in two plans"));
            }
        }
        Ok(())
    }

    /// Checks the request once its stream has ended.
    pub(crate) fn finish(self) -> Result<Self, Error> {
        if let Some(intake) = &self.intake {
            return Err(intake.cut_short());
        }
        if self.strategy.stages.is_empty() || self.variants.is_empty() {
            return Err(Error::Incomplete(
                "a rollout needs a strategy and a plan; plan with a fleet that has `stages`".into(),
            ));
        }
        let mut named: HashSet<_> = self.strategy.without_stage.iter().collect();
        for (ix, stage) in self.strategy.stages.iter().enumerate() {
            for name in &stage.clusters {
                named.insert(name);
                match (self.planned.get(name), self.unplanned.contains_key(name)) {
                    (None, false) => {
                        return Err(Error::Incomplete(format!(
                            "no plan for cluster `{name}` was sent"
                        )));
                    }
                    (Some(_), true) => {
                        return invalid("unplanned.name", format!("cluster `{name}` has a plan"));
                    }
                    (Some(variant), _)
                        if stage.run_tests && !self.variants[*variant as usize].has_tests =>
                    {
                        let what = format!(
                            "stage {} is to run tests, but no test hook would run on cluster \
                             `{name}`",
                            stage.name
                        );
                        return invalid(format!("strategy.stages[{ix}].run_tests"), what);
                    }
                    _ => {}
                }
            }
        }
        if let Some(name) = self
            .planned
            .keys()
            .chain(self.unplanned.keys())
            .chain(self.access.keys())
            .find(|name| !named.contains(name))
        {
            return invalid(
                "strategy",
                format!(
                    "cluster `{}` is neither in a stage nor in `without_stage`",
                    capped(name, 253)
                ),
            );
        }
        Ok(self)
    }
}

fn variant(
    Accepted { plan, header, .. }: &Accepted,
    whole: &Whole,
    at: ClusterIx,
) -> Result<Variant, Error> {
    let cluster = &plan.clusters[at];
    if let Some(step) = whole.needing_another_cluster(cluster) {
        let what = format!(
            "{} depends on an object that is not on cluster `{cluster}`; a rollout deploys each \
             cluster alone",
            step.component.as_ref().map_or("", |component| &component.name)
        );
        return invalid("step.depends_on", what);
    }
    let steps: Vec<_> =
        whole.steps(cluster).map(|step| Bytes::from(step.encode_to_vec())).collect();
    if steps.is_empty() {
        return invalid(
            "header.clusters",
            format!("the plan has nothing for cluster `{cluster}`; leave that cluster out"),
        );
    }
    let header = v1::PlanHeader {
        plan_id: String::new(),
        traceparent: String::new(),
        // As many of these as a run reports.
        set_aside: header.set_aside.clone(),
        warnings: header.warnings.clone(),
        ..whole.header(cluster)
    };
    let has_tests = plan.options.hooks() != v1::Hooks::Never
        && plan.hooks_on(at).any(|(_, hook)| hook.spec.events.contains(&hooks::Event::Test));
    // A rollout refuses runs from outside by itself, but only from its first dry run on.
    let source = plan.sources.on(at).cloned();
    let source = source.map(|source| v1::PlanSource { known_runs: Vec::new(), ..source });
    let template =
        Template { header, steps: stored::EncodedSteps { steps }.encode_to_vec().into(), source };
    Ok(Variant { template, deployment: Deployment::of(plan, at), has_tests })
}

/// Returns the number of clusters.
fn check(strategy: &v1::Strategy) -> Result<usize, Error> {
    let v1::Strategy { stages, on_failure, without_stage, .. } = strategy;
    known::<v1::OnStageFailure>(*on_failure, "strategy.on_failure")?;
    if !(1..=MAX_STAGES).contains(&stages.len()) {
        return invalid(
            "strategy.stages",
            format!("a rollout needs 1 to {MAX_STAGES} stages; select a cluster that is in one"),
        );
    }
    for (ix, stage) in stages.iter().enumerate() {
        let is_soak = |soak| {
            Duration::try_from(soak)
                .is_ok_and(|length| length <= LONGEST_SOAK && length.try_into() == Ok(soak))
        };
        for (field, holds, what) in [
            ("name", start::is_name(&stage.name), "must be 1 to 63 letters, digits and `-_./`"),
            (
                "name",
                stages[..ix].iter().all(|other| other.name != stage.name),
                "an earlier stage has this name",
            ),
            ("clusters", !stage.clusters.is_empty(), "a stage needs a cluster"),
            ("soak", stage.soak.is_none_or(is_soak), "must be between 0 and 30 days"),
            ("separate_approver", stage.approval || !stage.separate_approver, "needs `approval`"),
        ] {
            if !holds {
                return invalid(format!("strategy.stages[{ix}].{field}"), what);
            }
        }
    }
    let mut seen = HashSet::new();
    for name in stages.iter().flat_map(|stage| &stage.clusters).chain(without_stage) {
        if !(1..=253).contains(&name.len()) || !seen.insert(name) || seen.len() > MAX_CLUSTERS {
            let what = format!(
                "cluster `{}`: name at most {MAX_CLUSTERS} clusters, each once and with 1 to 253 \
                 bytes",
                capped(name, 253)
            );
            return invalid("strategy", what);
        }
    }
    checks::check(strategy)?;
    Ok(seen.len())
}
