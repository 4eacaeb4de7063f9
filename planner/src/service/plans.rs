//! Plans a request once for each group of clusters that get the same files and overrides, and makes
//! one plan of these.

use std::{mem, sync::Arc};

use prost::Message as _;
use switchyard_proto::{
    MAX_FLEET_NAME,
    merge::{Conflict, Merge},
    v1::{self, PlanRequest, design::Source},
};
use switchyard_service::status::Refusal;
use tonic::Status;

use super::{refuse, weigh};
use crate::{
    budget::Budget,
    convert::{self, FilesByCluster, Intake, Messages, Mistake, Parts, Unfit},
    document::{At, Limits},
    files::Origins,
    fleet::{Common, Fleet, Invalid, Variant},
    plan,
    problem::{Problem, ProblemCode},
    registry::{Layers, Registry},
};

/// What planning a request needs.
pub(super) struct Planning<'a> {
    pub(super) registry: &'a Registry,
    pub(super) limits: Limits,
    pub(super) traceparent: String,
    pub(super) lacks_chart_facts: bool,
    pub(super) budget: &'a Budget,
    /// What the plans of the groups take while further groups are planned.
    pub(super) of_response: &'a Budget,
}

/// The status of a refused request, and the refusal behind it when it may be sent as separate
/// parts.
pub(super) struct Refused {
    pub(super) status: Status,
    pub(super) why: Option<Box<(plan::Refusal, Origins)>>,
}

/// Clusters that get the same plan.
struct PlanGroup {
    clusters: Vec<String>,
    variant: Variant,
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self { status: refusal.into_status(), why: None }
    }
}

impl Planning<'_> {
    /// Returns the stages of the request's fleet, and its plan.
    pub(super) fn plan_for_all(
        &self,
        mut request: PlanRequest,
    ) -> Result<(Option<v1::Strategy>, Parts), Refused> {
        let common = self.common(&mut request)?;
        let source = request.design.as_ref().and_then(|design| design.source.as_ref());
        if request.fleet.is_none() && !matches!(source, Some(Source::FilesByCluster(_))) {
            let mut intake = self.intake(request)?;
            intake.plan_options.variant = Some(Variant { common, fleet: None });
            return Ok((None, self.sendable(self.plan(intake)?)?));
        }
        convert::check_clusters(&request.clusters).map_err(unfit)?;
        let by_cluster =
            |design: &mut v1::Design| matches!(design.source, Some(Source::FilesByCluster(_)));
        let files = match request.design.take_if(by_cluster).and_then(|design| design.source) {
            Some(Source::FilesByCluster(files)) => {
                Some(FilesByCluster::new(files, &request.clusters).map_err(unfit)?)
            }
            _ => None,
        };
        let deploys =
            matches!(request.operation(), v1::Operation::Deploy | v1::Operation::Unspecified);
        if deploys {
            name_fleet(&mut request);
        }
        let fleet =
            request.fleet.take().map(|input| self.fleet(input, &request.clusters)).transpose()?;
        // For the copy of the request that each plan takes.
        spend(self.budget, weigh::weigh(&request.encode_to_vec()) + request.encoded_len())?;
        let (fleet, mut members) = match fleet {
            Some((fleet, members)) => (Some(fleet), members),
            None => (None, vec![request.clusters.clone()]),
        };
        if let Some(files) = &files {
            members = members.iter().flat_map(|clusters| files.divide(clusters)).collect();
        }
        let groups = members.into_iter().map(|clusters| {
            let fleet = fleet.clone().map(|fleet| (fleet, clusters[0].clone()));
            PlanGroup { clusters, variant: Variant { common: common.clone(), fleet } }
        });
        let strategy = if deploys {
            fleet.as_ref().and_then(|fleet| fleet.strategy(&request.clusters))
        } else {
            None
        };
        // A dry run writes nothing, so it needs no stages.
        let has_stages = strategy.is_some() && !request.dry_run;

        let mut plan = self.one_plan(request, files.as_ref(), groups.collect())?;
        plan.header.has_stages = has_stages;
        Ok((strategy, self.sendable(plan)?))
    }

    /// Takes the patches and images out of a request.
    fn common(&self, request: &mut PlanRequest) -> Result<Arc<Common>, Refused> {
        let common = Common::read(
            &mem::take(&mut request.patches),
            &mem::take(&mut request.images),
            self.budget,
        );
        // With a spent budget, what was read is meaningless.
        spend(self.budget, 0)?;
        common.map_err(|invalid| self.refused(invalid.into_refusal()))
    }

    /// Reads a fleet, and groups the clusters by its overrides.
    fn fleet(
        &self,
        input: v1::FleetInput,
        clusters: &[String],
    ) -> Result<(Arc<Fleet>, Vec<Vec<String>>), Refused> {
        let invalid = |invalid: Invalid| self.refused(invalid.into_refusal());
        let fleet = convert::fleet(input.source, self.budget);
        // With a spent budget, what was read is meaningless.
        spend(self.budget, 0)?;
        let fleet = fleet.map_err(invalid)?;
        let groups = fleet.groups(clusters, input.values_applied).map_err(invalid)?;
        Ok((Arc::new(fleet), groups))
    }

    fn one_plan(
        &self,
        mut request: PlanRequest,
        files: Option<&FilesByCluster>,
        groups: Vec<PlanGroup>,
    ) -> Result<Messages, Refused> {
        // Copied for each group, the clusters would make the time grow with the square of their
        // number.
        let clusters = mem::take(&mut request.clusters);
        let is_one_group = groups.len() == 1;
        let mut merge = Merge::new(clusters.clone());
        for group in groups {
            let before = self.budget.checkpoint();
            let mut of_group = request.clone();
            // Placements may name the clusters of other groups.
            of_group.clusters.clone_from(if request.placements.is_empty() {
                &group.clusters
            } else {
                &clusters
            });
            if let Some(files) = files {
                of_group.design = Some(files.design_of(&group.clusters[0]));
            }
            let mut intake = self.intake(of_group)?;
            intake.plan_options.clusters = group.clusters;
            intake.plan_options.variant = Some(group.variant);
            let messages = self.plan(intake)?;
            if is_one_group {
                return Ok(messages);
            }
            let added = merge.add(messages.header, messages.steps).map_err(conflict)?;
            self.budget.rewind(before);
            spend(self.of_response, added)?;
        }
        let (header, steps) = merge.finish().map_err(conflict)?;
        Ok(Messages { header, steps, encoded: request.encoded })
    }

    fn intake(&self, request: PlanRequest) -> Result<Intake, Refused> {
        Intake::new(request, self.limits, self.budget).map_err(unfit)
    }

    fn plan(&self, mut intake: Intake) -> Result<Messages, Refused> {
        let form = intake.registry.take();
        let from_request = form.map(|form| Registry::from_form(form, Some(self.registry)));
        let from_request = from_request.transpose().map_err(refuse::registry)?;
        let layers = Layers { request: from_request.as_ref(), own: self.registry };
        let planned = intake.plan(layers, self.budget);
        let planned = planned.map_err(|why| self.refused((why, mem::take(&mut intake.origins))))?;
        Ok(intake.messages(planned))
    }

    fn sendable(&self, mut messages: Messages) -> Result<Parts, Refused> {
        messages.header.lacks_chart_facts = self.lacks_chart_facts;
        let parts = Parts::new(messages, self.traceparent.clone());
        let header = &parts.header;
        tracing::info!(
            design.id = header.design.as_ref().map(|design| &design.id),
            steps = header.step_count,
            set_aside = header.set_aside.len(),
            warnings = header.warnings.len(),
            "design planned"
        );
        if parts.largest.bytes > self.limits.bytes {
            return Err(refuse::large_part(&parts.largest, self.limits.bytes).into());
        }
        Ok(parts)
    }

    fn refused(&self, (why, origins): (plan::Refusal, Origins)) -> Refused {
        Refused {
            status: refuse::refusal(&why, &origins, self.budget).into_status(),
            why: Some(Box::new((why, origins))),
        }
    }
}

/// Has the clusters record that the deployment has a fleet. The file's folder is left out, so that
/// the plan is the same in every CI job, and a repeated request still joins its rollout. Call it
/// only for a deploy.
fn name_fleet(request: &mut PlanRequest) {
    let Some(fleet) = &request.fleet else { return };
    let file_name = match &fleet.source {
        Some(v1::fleet_input::Source::File(file)) => file.name.rsplit('/').next(),
        _ => None,
    };
    let name = file_name.filter(|name| !name.is_empty()).unwrap_or("of the request");

    let options = request.options.get_or_insert_default();
    if options.fleet_name.is_empty() && !options.leave_fleet {
        options.fleet_name = name[..name.floor_char_boundary(MAX_FLEET_NAME)].to_owned();
    }
}

fn spend(budget: &Budget, bytes: usize) -> Result<(), Refused> {
    budget.spend(bytes).map_err(|why| refuse::spent(why, budget).into())
}

fn conflict(conflict: Conflict) -> Refused {
    let message = conflict.to_string();
    unfit(match conflict {
        Conflict::Cycle(_) => {
            Unfit::Design(Problem::new(ProblemCode::DependencyCycle, "", At::START, message).into())
        }
        _ => Unfit::Mistakes(vec![Mistake { field: "clusters".into(), message: message.into() }]),
    })
}

/// Refuses a request that cannot be planned. An error in a structured design is reported like any
/// other problem.
pub(super) fn unfit(unfit: Unfit) -> Refused {
    let why = match &unfit {
        Unfit::Design(problem) => {
            let problems = vec![Problem::clone(problem)];
            Some((
                plan::Refusal::Design { problems, left_out: 0, addresses: Vec::new() },
                Origins::default(),
            ))
        }
        Unfit::TooLarge { .. } | Unfit::Mistakes(_) => None,
    };
    Refused { status: refuse::unfit(unfit).into_status(), why: why.map(Box::new) }
}
