//! Requests to API servers: the connection ([`client`]), what is done to [`objects`], and the
//! [`locks`] of a design. Nothing here knows a run.

pub(crate) mod client;
pub(crate) mod locks;
pub(crate) mod objects;
