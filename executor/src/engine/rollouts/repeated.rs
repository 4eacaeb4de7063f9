//! Tells a repeated request for a rollout from another one. The digests are stored formats.

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1;

use super::setup::{RolloutTarget, Setup};
use crate::engine::intake::rollout::{PartialRolloutRequest, Template};

/// How a request compares with the one that has started an open rollout.
pub(super) enum Likeness {
    Same,
    Other,
    /// The rollout is of another caller, who must not have its secret values guessed, or it has no
    /// digest to compare.
    NotComparable,
}

pub(super) fn compare(open: &Setup, new: &Setup) -> Likeness {
    // A cluster has no URL if it was down when a chart was rendered, and that may be so for only
    // one of the requests.
    let has_moved = |(before, now): (&RolloutTarget, &RolloutTarget)| {
        !before.server.is_empty() && !now.server.is_empty() && before.server != now.server
    };
    if open.author != new.author || open.join_digest.is_empty() {
        Likeness::NotComparable
    } else if open.join_digest != new.join_digest
        || open.targets.iter().zip(&new.targets).any(has_moved)
    {
        Likeness::Other
    } else {
        Likeness::Same
    }
}

/// Returns what requests with the same request id must have in common.
pub(super) fn digest(
    strategy: &v1::Strategy,
    plans: &[Bytes],
    targets: &[RolloutTarget],
) -> Vec<u8> {
    let mut digest = of_strategy(strategy);
    for plan in plans {
        digest.update(plan);
    }
    for target in targets {
        digest.update(target.encode_length_delimited_to_vec());
    }
    digest.finalize().to_vec()
}

/// Returns what a request must have in common with a rollout to join it, besides the caller and the
/// API servers.
pub(super) fn join_digest(request: &PartialRolloutRequest, targets: &[RolloutTarget]) -> Vec<u8> {
    let join = request.join.clone().unwrap_or_default();
    let compares_plans = join.source_digest.is_empty();
    let mut digest = of_strategy(&request.strategy);
    digest.update(join.encode_length_delimited_to_vec());
    for target in targets {
        let variant = if compares_plans { target.variant } else { 0 };
        digest.update(
            RolloutTarget { server: String::new(), variant, ..target.clone() }
                .encode_length_delimited_to_vec(),
        );
    }
    if compares_plans {
        for variant in &request.variants {
            digest.update(without_output(&variant.template).encode_length_delimited_to_vec());
        }
    }
    digest.finalize().to_vec()
}

fn of_strategy(strategy: &v1::Strategy) -> Sha256 {
    // A map has no fixed order when it is encoded. The targets have the same labels, sorted.
    let strategy = v1::Strategy { labeled: Vec::new(), ..strategy.clone() };
    Sha256::new_with_prefix(strategy.encode_length_delimited_to_vec())
}

/// Leaves out what only changes the output. Warnings name files, whose paths differ between the
/// machines of a CI system.
fn without_output(template: &Template) -> Template {
    let mut header = v1::PlanHeader { warnings: Vec::new(), ..template.header.clone() };
    if let Some(options) = &mut header.options {
        options.report_diff = false;
        options.set_logs(v1::Logs::Unspecified);
    }
    Template { header, steps: template.steps.clone(), source: None }
}
