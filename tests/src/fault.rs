//! A proxy between the executor and a cluster, real or [scripted](crate::scripted), that injects
//! faults.
//!
//! The proxy terminates TLS (HTTP/2 or HTTP/1.1, by ALPN), records every request, and forwards it
//! to the API server. A [`Rule`] can change this: the request gets another response, a late one,
//! none at all, or one that is lost after the write was done. Rules are tried in the order in which
//! they were added; the first one that matches and is not used up applies.
//!
//! On a [`Network`], the proxy has no port and no TLS, and works with paused time.

pub(crate) mod body;
mod gate;
mod log;
pub(crate) mod memory;
mod proxy;
mod rule;
pub(crate) mod server;
mod upstream;

pub use gate::Gate;
pub use log::Seen;
pub use memory::Network;
pub use proxy::Proxy;
pub use rule::{Canned, Fault, Loss, Rule};
pub use server::acceptor;
