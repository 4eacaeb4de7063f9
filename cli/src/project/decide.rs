//! Decides what a project's command writes, deletes and takes back. Pure.

pub(crate) mod declarations;
pub(crate) mod former;
pub(crate) mod machine;
pub(crate) mod member;
pub(crate) mod order;
pub(crate) mod ownership;
pub(crate) mod records;
pub(crate) mod removal;
pub(crate) mod schedule;
