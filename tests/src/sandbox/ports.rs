//! Free ports on loopback.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener},
    sync::LazyLock,
};

use anyhow::Context as _;
use tokio::net::TcpSocket;

/// Number of attempts to start a component if another program takes one of its ports.
pub(crate) const ATTEMPTS: usize = 5;

/// Gets `N` different free ports from the kernel. They are released before the component binds
/// them, so another program can take one meanwhile. The caller detects this with [`is_clash`] and
/// tries again.
pub(crate) fn free<const N: usize>() -> anyhow::Result<[u16; N]> {
    // All are held until the last one is known, or the kernel could return a port twice.
    let mut held = Vec::with_capacity(N);
    let mut ports = [0; N];
    for port in &mut ports {
        let listener =
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("failed to get a free port")?;
        *port = listener.local_addr()?.port();
        held.push(listener);
    }
    Ok(ports)
}

/// Reports whether a component failed because a port was taken.
pub(crate) fn is_clash(error: &anyhow::Error) -> bool {
    format!("{error:#}").contains("address already in use")
}

/// Returns an address on loopback that refuses connections. This process holds its port, so no
/// other program can be reached there.
pub fn closed_address() -> SocketAddr {
    static HELD: LazyLock<TcpSocket> = LazyLock::new(|| {
        let socket = TcpSocket::new_v4().expect("a socket can be created");
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("loopback has a free port");
        socket
    });
    HELD.local_addr().expect("the socket is bound")
}
