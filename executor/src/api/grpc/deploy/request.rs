//! Checks a request of Deploy, and completes its operation.

use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use switchyard_proto::{
    KeptDeployRequest, request_digest,
    v1::{self, execute_request::Part},
};
use switchyard_service::status::request_too_new;
use tonic::Status;

use super::chart::ChartTargets;
use crate::{
    api::grpc::{access, refuse},
    engine::{intake, request_id},
    policy::{approval::ApprovalDigest, request::RequestDigest},
};

/// A request whose own fields are valid, apart from its operation.
pub(super) struct CheckedRequest {
    start: v1::Start,
    arrived: Instant,
    pub(super) access: Vec<v1::ClusterAccess>,
    pub(super) approval: Option<v1::Approval>,
    pub(super) renews_access: bool,
}

/// What a request asks for.
pub(super) enum Operation {
    Plan(Box<PlanOperation>),
    /// The part that names a stored plan to Execute.
    Stored(Box<Part>),
}

/// An operation that needs the planner, which checks it.
pub(super) struct PlanOperation {
    /// The encoded `PlanRequest`.
    pub(super) plan: Bytes,
    pub(super) dry_run: bool,
    /// Empty if the request has no id.
    pub(super) digest: RequestDigest,
    /// `None` unless the design is a chart.
    pub(super) chart: Option<ChartTargets>,
}

/// The field of a `PlanRequest` that Deploy needs. Decoding all of it could take many times the
/// memory of the request.
#[derive(Message)]
struct PlanChoices {
    #[prost(bool, tag = "3")]
    dry_run: bool,
}

impl CheckedRequest {
    pub(super) fn of(request: KeptDeployRequest) -> Result<(Self, Operation), Status> {
        let arrived = Instant::now();
        if let Some(field) = request.unknown_field {
            return Err(request_too_new("executor", &[field]).into());
        }
        let v1::DeployRequest {
            plan: _,
            rollback,
            repair,
            follow_up,
            access,
            request_id,
            age,
            labels,
            digest,
            without_revisions,
            renews_access,
        } = request.other;

        let start = v1::Start { request_id, labels, age, job_id: String::new() };
        let start = intake::start::checked(start).map_err(refuse::in_request)?;
        let sources = access::with_access(&[], access.clone())?;
        if !digest.is_empty() && ApprovalDigest::parse(&digest).is_none() {
            return Err(refuse::request("digest", intake::NOT_A_DIGEST));
        }

        let operation = match (request.plan, rollback, repair, follow_up) {
            (Some(plan), None, None, None) => {
                let mut operation = PlanOperation::of(&plan, without_revisions)?;
                operation.chart = ChartTargets::of(&plan, &sources)?;
                if !start.request_id.is_empty() {
                    let content = request_digest("switchyard.v1.PlanRequest", &operation.plan);
                    let sources = sources.iter().map(|(name, source)| (name, source));
                    operation.digest = request_id::digest(&content, sources);
                }
                Operation::Plan(Box::new(operation))
            }
            (None, Some(rollback), None, None) => {
                stored(v1::StoredPlan { is_rollback: Some(true), ..rollback }, without_revisions)
            }
            (None, None, Some(repair), None) => {
                stored(v1::StoredPlan { is_repair: true, ..repair }, without_revisions)
            }
            (None, None, None, Some(follow_up)) => {
                Operation::Stored(Box::new(Part::FollowUp(follow_up)))
            }
            (None, None, None, None) => {
                let what = "is missing; it takes the design and the names of the clusters";
                return Err(refuse::request("plan", what));
            }
            _ => {
                let what = "set only one of plan, rollback, repair and follow_up";
                return Err(refuse::request("plan", what));
            }
        };

        let approval = (!digest.is_empty()).then_some(v1::Approval { digest });
        Ok((Self { start, arrived, access, approval, renews_access }, operation))
    }

    pub(super) fn id(&self) -> &str {
        &self.start.request_id
    }

    /// Returns the start of the request, with the age that the request has now.
    pub(super) fn start(&self) -> v1::Start {
        let at_arrival = self.start.age.and_then(|age| Duration::try_from(age).ok());
        let age = at_arrival.unwrap_or_default().saturating_add(self.arrived.elapsed());
        v1::Start { age: age.try_into().ok().or(self.start.age), ..self.start.clone() }
    }
}

impl PlanOperation {
    fn of(plan: &Bytes, without_revisions: bool) -> Result<Self, Status> {
        let choices = PlanChoices::decode(plan.clone())
            .map_err(|error| refuse::request("plan", &error.to_string()))?;

        // Protobuf merges a message that follows another into it.
        let addition = v1::PlanRequest {
            encoded: true,
            refuse_unknown_fields: true,
            without_revisions,
            ..v1::PlanRequest::default()
        };
        Ok(Self {
            plan: [&plan[..], &addition.encode_to_vec()].concat().into(),
            dry_run: choices.dry_run,
            digest: RequestDigest::default(),
            chart: None,
        })
    }
}

fn stored(mut plan: v1::StoredPlan, without_revisions: bool) -> Operation {
    if without_revisions {
        plan.history_max = Some(0);
    }
    Operation::Stored(Box::new(Part::Stored(plan)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use switchyard_service::status::{ErrorReason, reason_of};

    use super::*;

    fn checked(encoded: &[u8]) -> Result<Operation, Status> {
        CheckedRequest::of(KeptDeployRequest::decode(encoded).unwrap())
            .map(|(_, operation)| operation)
    }

    proptest! {
        #[test]
        fn plan_request_is_passed_on_with_the_options_of_the_caller(
            operation in 0..4,
            on_disconnect in 0..3,
            history_max in 0_u32..3,
            dry_run: bool,
            without_revisions: bool,
            request_id in "a?",
        ) {
            let options =
                v1::RunOptions { on_disconnect, history_max, keep_objects: true, ..Default::default() };
            let plan = v1::PlanRequest {
                operation,
                dry_run,
                clusters: vec!["east".into()],
                options: Some(options),
                ..Default::default()
            };
            let request = v1::DeployRequest {
                plan: Some(plan.clone()),
                request_id: request_id.clone(),
                without_revisions,
                ..Default::default()
            };

            let Ok(Operation::Plan(request)) = checked(&request.encode_to_vec()) else {
                panic!("the request has a plan");
            };

            let expected = v1::PlanRequest {
                encoded: true,
                refuse_unknown_fields: true,
                without_revisions,
                ..plan
            };
            prop_assert_eq!(v1::PlanRequest::decode(request.plan).unwrap(), expected);
            prop_assert_eq!(request.dry_run, dry_run);
        }
    }

    #[test]
    fn unknown_field_of_a_rollback_is_refused() {
        let with_field_1000 = [8 << 3 | 2, 3, 0xc0, 0x3e, 1];

        let status = checked(&with_field_1000).err().unwrap();

        assert_eq!(reason_of(&status), Some(ErrorReason::RequestTooNew));
    }

    #[test]
    fn refusal_names_the_field_of_the_request() {
        let valid = v1::DeployRequest { plan: Some(Default::default()), ..Default::default() };
        let unnamed = vec![v1::ClusterAccess::default()];
        for (request, field) in [
            (v1::DeployRequest::default(), "plan: "),
            (v1::DeployRequest { request_id: "a b".into(), ..valid.clone() }, "request_id: "),
            (v1::DeployRequest { age: "-1s".parse().ok(), ..valid.clone() }, "age: "),
            (v1::DeployRequest { repair: Some(Default::default()), ..valid.clone() }, "plan: set"),
            (v1::DeployRequest { digest: "abc".into(), ..valid.clone() }, "digest: "),
            (v1::DeployRequest { access: unnamed, ..valid.clone() }, "access[0]: "),
        ] {
            let status = checked(&request.encode_to_vec()).err().unwrap();
            assert!(status.message().starts_with(field), "{status:?}");
        }

        // A text whose length reaches beyond the plan request would swallow the added fields.
        let cut_short = checked(&[1 << 3 | 2, 2, 4 << 3 | 2, 6]).err().unwrap();
        assert!(cut_short.message().starts_with("plan: "), "{cut_short:?}");
    }
}
