//! Decides which local users a server accepts if it does not authenticate its callers. Every user
//! of a machine can connect to loopback, but the server acts with one user's credentials.

mod owner;

use std::{io, net::SocketAddr};

use tokio::net::TcpStream;

use crate::config::{Error, ServeArgs, is_loopback};

const ROOT: u32 = 0;

/// The connections that a port serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Peers {
    /// All connections. The port authenticates its callers, offers nothing that needs protection,
    /// or was opened explicitly.
    #[default]
    All,
    /// Connections from the user who runs the server, and from root.
    OwnUser,
}

/// The refusal of a connection that is not from the server's own user.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this server accepts only the user who started it (uid {own}), but {}", describe(*.peer))]
pub(crate) struct OtherUser {
    own: u32,
    peer: Option<u32>,
}

fn describe(peer: Option<u32>) -> String {
    match peer {
        Some(uid) => format!("you connected as uid {uid}"),
        None => "it cannot tell which user connected".into(),
    }
}

impl Peers {
    /// Returns the peers of an executor that listens at `address`.
    ///
    /// # Errors
    ///
    /// If the executor could not keep other callers out, and the flags do not permit that.
    pub fn of_executor(
        args: &ServeArgs,
        has_auth_cluster: bool,
        address: SocketAddr,
    ) -> Result<Self, Error> {
        if has_auth_cluster || args.tls_client_ca.is_some() || args.insecure_listen {
            return Ok(Self::All);
        }
        if !is_loopback(address) {
            return Err(Error::Unauthenticated { address });
        }
        Self::own_user().map_err(|error| Error::UsersUnknown { why: error.to_string() })
    }

    /// Returns [`Peers::OwnUser`].
    ///
    /// # Errors
    ///
    /// If this system cannot tell which user owns a connection.
    pub fn own_user() -> io::Result<Self> {
        owner::check_support().map(|()| Self::OwnUser)
    }

    /// Returns why an accepted connection is refused, if it is.
    pub(crate) fn refusal(self, stream: &TcpStream) -> Option<OtherUser> {
        if self == Self::All {
            return None;
        }

        let peer = owner::of_peer(stream).unwrap_or_else(|error| {
            tracing::debug!(%error, "the owner of a connection is unknown");
            None
        });
        refusal(rustix::process::geteuid().as_raw(), peer)
    }
}

fn refusal(own: u32, peer: Option<u32>) -> Option<OtherUser> {
    let is_accepted = peer == Some(own) || peer == Some(ROOT);
    (!is_accepted).then_some(OtherUser { own, peer })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_own_user_and_root_are_accepted() {
        let peers = [Some(1000), Some(ROOT), Some(1001), None];
        assert_eq!(peers.map(|peer| refusal(1000, peer).is_none()), [true, true, false, false]);
        assert_eq!(peers.map(|peer| refusal(ROOT, peer).is_none()), [false, true, false, false]);
    }
}
