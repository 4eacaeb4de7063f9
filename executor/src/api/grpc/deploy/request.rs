//! Checks a request of Deploy, and completes its plan request. Pure.

use bytes::Bytes;
use prost::Message;
use switchyard_proto::{KeptDeployRequest, v1};
use switchyard_service::status::request_too_new;
use tonic::Status;

use crate::{
    api::grpc::{access, refuse},
    engine::intake,
    policy::approval::ApprovalDigest,
};

/// A request whose own fields are valid. The planner checks `plan`.
pub(super) struct CheckedRequest {
    /// The encoded `PlanRequest`.
    pub(super) plan: Bytes,
    pub(super) dry_run: bool,
    pub(super) start: v1::Start,
    pub(super) access: Vec<v1::ClusterAccess>,
    pub(super) approval: Option<v1::Approval>,
}

/// The field of a `PlanRequest` that Deploy needs. Decoding all of it could take many times the
/// memory of the request.
#[derive(Message)]
struct PlanChoices {
    #[prost(bool, tag = "3")]
    dry_run: bool,
}

impl CheckedRequest {
    pub(super) fn of(request: KeptDeployRequest) -> Result<Self, Status> {
        if let Some(number) = request.unknown_field {
            let field = format!("field {number} of switchyard.v1.DeployRequest");
            return Err(request_too_new("executor", &[field]).into());
        }
        let v1::DeployRequest { plan: _, access, request_id, labels, digest, without_revisions } =
            request.other;

        let plan = request.plan.ok_or_else(|| {
            refuse::request("plan", "is missing; it takes the design and the names of the clusters")
        })?;
        let choices = PlanChoices::decode(plan.clone())
            .map_err(|error| refuse::request("plan", &error.to_string()))?;
        let start = checked_start(v1::Start { request_id, labels })?;
        access::with_access(&[], access.clone())?;
        if !digest.is_empty() && ApprovalDigest::parse(&digest).is_none() {
            return Err(refuse::request("digest", intake::NOT_A_DIGEST));
        }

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
            start,
            access,
            approval: (!digest.is_empty()).then_some(v1::Approval { digest }),
        })
    }
}

/// The fields of a `Start` are at the top of a Deploy request, so its refusal names them that way.
fn checked_start(start: v1::Start) -> Result<v1::Start, Status> {
    intake::start::checked(start).map_err(|error| match error {
        intake::Error::Invalid { field, what } => {
            refuse::request(field.trim_start_matches("start."), &what)
        }
        other => other.into(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn checked(encoded: &[u8]) -> Result<CheckedRequest, Status> {
        CheckedRequest::of(KeptDeployRequest::decode(encoded).unwrap())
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

            let request = checked(&request.encode_to_vec()).unwrap();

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
    fn refusal_names_the_field_of_the_request() {
        let valid = v1::DeployRequest { plan: Some(Default::default()), ..Default::default() };
        let unnamed = vec![v1::ClusterAccess::default()];
        for (request, field) in [
            (v1::DeployRequest::default(), "plan: "),
            (v1::DeployRequest { request_id: "a b".into(), ..valid.clone() }, "request_id: "),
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
