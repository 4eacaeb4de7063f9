//! Comparison of objects in a cluster with what the design declares. Pure: the requests are in
//! `kubernetes`.

pub(crate) mod changes;
pub(crate) mod compare;
pub(crate) mod content;
mod lines;
mod lists;
pub(crate) mod observed;
pub(crate) mod owners;
pub(crate) mod schema;
mod shown;
#[cfg(test)]
mod tests;
pub(crate) mod whole;
