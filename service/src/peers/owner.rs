//! Asks the kernel which user owns the other end of a local TCP connection (sock_diag(7)).

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
};

use tokio::net::TcpStream;

/// Returns the user ID of the peer, or `None` if no local process holds the peer's socket.
pub(super) fn of_peer(stream: &TcpStream) -> io::Result<Option<u32>> {
    of_socket(stream.peer_addr()?, stream.local_addr()?)
}

/// Checks that the kernel answers, with a connection from this process to itself.
pub(super) fn check_support() -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let client = std::net::TcpStream::connect(listener.local_addr()?)?;

    let owner = of_socket(client.local_addr()?, client.peer_addr()?)?;
    owner.map(drop).ok_or_else(|| io::Error::other("the kernel names no owner"))
}

#[cfg(target_os = "linux")]
fn of_socket(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<u32>> {
    use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
    use netlink_packet_sock_diag::{
        AF_INET, AF_INET6, IPPROTO_TCP, SockDiagMessage, TCP_LISTEN,
        inet::{ExtensionFlags, InetRequest, SocketId, StateFlags},
    };

    const ANY_COOKIE: [u8; 8] = [0xff; 8];

    let socket_id = SocketId {
        source_address: local.ip().to_canonical(),
        source_port: local.port(),
        destination_address: remote.ip().to_canonical(),
        destination_port: remote.port(),
        interface_id: 0,
        cookie: ANY_COOKIE,
    };
    let mut request = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
        family: if socket_id.source_address.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id,
    }));
    request.header.flags = NLM_F_REQUEST;
    request.finalize();
    let mut encoded = vec![0; request.buffer_len()];
    request.serialize(&mut encoded);

    let answer = ask_kernel(&encoded)?;
    match NetlinkMessage::deserialize(&answer).map_err(io::Error::other)?.payload {
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(socket)) => {
            // A closed socket has no inode, and is reported as root's. If the socket is gone, the
            // kernel answers with a listener on its port.
            let is_held = socket.header.inode != 0 && socket.header.state != TCP_LISTEN;
            Ok(is_held.then_some(socket.header.uid))
        }
        NetlinkPayload::Error(error) => Err(error.to_io()),
        _ => Ok(None),
    }
}

/// The netlink socket stays open, so that the server still recognizes its user when it has run out
/// of file descriptors.
#[cfg(target_os = "linux")]
fn ask_kernel(request: &[u8]) -> io::Result<Vec<u8>> {
    use netlink_sys::Socket;
    use parking_lot::Mutex;

    const NETLINK_SOCK_DIAG: i32 = 4;
    static SOCKET: Mutex<Option<Socket>> = Mutex::new(None);

    // After an error the socket is closed, so no answer is ever read for the wrong request.
    let mut kept = SOCKET.lock();
    let kernel = kept.take().map_or_else(|| Socket::new(NETLINK_SOCK_DIAG), Ok)?;

    // The kernel answers before `send` returns, so nothing blocks.
    kernel.set_nonblocking(true)?;
    kernel.send(request, 0)?;
    let (answer, _) = kernel.recv_from_full()?;

    *kept = Some(kernel);
    Ok(answer)
}

#[cfg(not(target_os = "linux"))]
fn of_socket(_local: SocketAddr, _remote: SocketAddr) -> io::Result<Option<u32>> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux can"))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn socket_has_an_owner_until_it_is_closed() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        assert_eq!(of_peer(&accepted).unwrap(), Some(rustix::process::geteuid().as_raw()));

        drop(client);
        assert_eq!(of_peer(&accepted).unwrap(), None);
    }

    #[test]
    fn listener_is_not_taken_for_the_owner_of_a_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let nobody = "127.0.0.1:1".parse().unwrap();
        assert_eq!(of_socket(listener.local_addr().unwrap(), nobody).unwrap(), None);
    }
}
