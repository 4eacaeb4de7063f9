//! A gRPC server in the demo's own process.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Context as _;
use tonic::{
    service::Routes,
    transport::{Server, server::TcpIncoming},
};

/// Serves `routes` on a free port of loopback until the process ends, and returns the address.
pub(crate) fn spawn(routes: Routes) -> anyhow::Result<SocketAddr> {
    let incoming = TcpIncoming::bind((Ipv4Addr::LOCALHOST, 0).into())
        .context("failed to listen on loopback")?;
    let address = incoming.local_addr()?;
    tokio::spawn(
        Server::builder().add_routes(routes).serve_with_incoming(incoming.with_nodelay(Some(true))),
    );
    Ok(address)
}
