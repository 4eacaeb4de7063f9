//! Checks a request of Deploy, and gives its plan request the defaults of that method. Pure.

use bytes::Bytes;
use prost::Message;
use switchyard_proto::{DEFAULT_HISTORY, KeptDeployRequest, v1};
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

/// The fields of a `PlanRequest` that the defaults depend on. Decoding all of it would drop the
/// fields of a later version, and could take many times the memory of the request.
#[derive(Message)]
struct PlanChoices {
    #[prost(enumeration = "v1::Operation", tag = "2")]
    operation: i32,
    #[prost(bool, tag = "3")]
    dry_run: bool,
    #[prost(message, required, tag = "7")]
    options: OptionChoices,
}

/// The same of `RunOptions`.
#[derive(Message)]
struct OptionChoices {
    #[prost(enumeration = "v1::OnDisconnect", tag = "7")]
    on_disconnect: i32,
    #[prost(uint32, tag = "26")]
    history_max: u32,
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
        let defaults = defaults(&choices, !start.request_id.is_empty(), without_revisions);
        Ok(Self {
            plan: [&plan[..], &defaults.encode_to_vec()].concat().into(),
            dry_run: choices.dry_run,
            start,
            access,
            approval: (!digest.is_empty()).then_some(v1::Approval { digest }),
        })
    }
}

/// The fields of a `Start` are at the top of a Deploy request, so its refusal names them that way.
fn checked_start(start: v1::Start) -> Result<v1::Start, Status> {
    intake::start::checked(start).map_err(|error| match &error {
        intake::Error::Invalid { field, what } => {
            refuse::request(field.trim_start_matches("start."), what)
        }
        _ => refuse::intake(&error),
    })
}

/// Returns the fields that Deploy sets in addition to the caller's.
fn defaults(
    choices: &PlanChoices,
    is_repeatable: bool,
    without_revisions: bool,
) -> v1::PlanRequest {
    let mut options = v1::RunOptions::default();
    let deploys = matches!(choices.operation(), v1::Operation::Unspecified | v1::Operation::Deploy);
    if deploys && choices.options.history_max == 0 && !without_revisions {
        options.history_max = DEFAULT_HISTORY;
    }
    // A caller who can find the run again must not lose it with the connection.
    if is_repeatable && choices.options.on_disconnect == 0 {
        options.set_on_disconnect(v1::OnDisconnect::Continue);
    }

    v1::PlanRequest {
        encoded: true,
        one_plan: true,
        refuse_unknown_fields: true,
        refuse_ciphertext: true,
        options: Some(options),
        ..v1::PlanRequest::default()
    }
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
        fn defaults_fill_only_what_the_caller_has_left_open(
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

            let mut expected = v1::PlanRequest {
                encoded: true,
                one_plan: true,
                refuse_unknown_fields: true,
                refuse_ciphertext: true,
                ..plan
            };
            let options = expected.options.as_mut().unwrap();
            if operation <= 1 && history_max == 0 && !without_revisions {
                options.history_max = 10;
            }
            if on_disconnect == 0 && !request_id.is_empty() {
                options.set_on_disconnect(v1::OnDisconnect::Continue);
            }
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

        // A text whose length reaches beyond the plan request would swallow the defaults.
        let cut_short = checked(&[1 << 3 | 2, 2, 4 << 3 | 2, 6]).err().unwrap();
        assert!(cut_short.message().starts_with("plan: "), "{cut_short:?}");
    }
}
