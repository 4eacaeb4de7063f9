//! Classification of responses, and of requests without one, and the closed list of failure
//! reasons.

pub(crate) mod classify;
mod failure;

pub(crate) use self::failure::{Failure, FailureCause, Reason, capped, first_causes};
