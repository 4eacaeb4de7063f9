//! The ways into the executor: its flags, its gRPC service, and the same service inside another
//! program.

pub(crate) mod config;
pub mod embedded;
pub(crate) mod flags;
mod grpc;
pub(crate) mod server;
