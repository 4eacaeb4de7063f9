//! Classification of responses, and of requests without one, and the closed list of failure
//! reasons.

pub(crate) mod classify;
pub(crate) mod failure;
