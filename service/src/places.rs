//! Limits the number of connections, in total and per peer.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
};

use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};

/// Default maximum number of connections.
const MOST: usize = 4096;

/// Places for connections. Clones share the same places.
#[derive(Clone)]
pub(crate) struct Places {
    most: usize,
    most_per_peer: usize,
    taken: Arc<Mutex<ConnectionCounts>>,
}

#[derive(Default)]
struct ConnectionCounts {
    all: usize,
    by_peer: HashMap<IpAddr, usize>,
}

/// Place of one connection; free again when dropped.
pub(crate) struct ConnectionSlot {
    places: Places,
    peer: IpAddr,
}

/// Reason why there is no place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Full {
    #[error("the limit of {0} connections is reached (--max-connections)")]
    All(usize),
    #[error("the peer has reached the limit of {0} connections (--max-connections-per-peer)")]
    Peer(usize),
}

impl Places {
    /// Creates places for `most` connections, `most_per_peer` of them for one peer. Default: half
    /// of the process's limit for open files, at most 4096; and half of that per peer, so that no
    /// peer can take all places.
    pub(crate) fn new(most: Option<usize>, most_per_peer: Option<usize>) -> Self {
        let files =
            getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files).ok());
        let most = most.unwrap_or_else(|| files.map_or(MOST, |files| MOST.min(files / 2))).max(1);
        let most_per_peer = most_per_peer.unwrap_or(most / 2).clamp(1, most);
        Self { most, most_per_peer, taken: Arc::default() }
    }

    /// Takes a place for a connection from `peer`.
    pub(crate) fn take(&self, peer: IpAddr) -> Result<ConnectionSlot, Full> {
        let peer = who(peer);
        let mut taken = self.taken.lock();
        if taken.all >= self.most {
            return Err(Full::All(self.most));
        }
        let of_peer = taken.by_peer.entry(peer).or_default();
        if *of_peer >= self.most_per_peer {
            return Err(Full::Peer(self.most_per_peer));
        }
        *of_peer += 1;
        taken.all += 1;
        Ok(ConnectionSlot { places: self.clone(), peer })
    }
}

/// Returns the address that identifies a peer. For IPv6 this is the /64, which belongs to one peer
/// (RFC 6177).
fn who(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut taken = self.places.taken.lock();
        taken.all -= 1;
        if let Some(of_peer) = taken.by_peer.get_mut(&self.peer) {
            *of_peer -= 1;
            if *of_peer == 0 {
                taken.by_peer.remove(&self.peer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_peer_takes_all_places_and_a_place_is_free_again_when_its_connection_ends() {
        let places = Places::new(Some(4), None);
        let peer = |text: &str| text.parse::<IpAddr>().unwrap();
        let first = places.take(peer("10.0.0.1")).unwrap();
        let _second = places.take(peer("::ffff:10.0.0.1")).unwrap();
        assert_eq!(places.take(peer("10.0.0.1")).err(), Some(Full::Peer(2)));
        let _third = places.take(peer("2001:db8::1")).unwrap();
        let _fourth = places.take(peer("2001:db8::2")).unwrap();
        assert_eq!(places.take(peer("2001:db8:0:1::1")).err(), Some(Full::All(4)));
        drop(first);
        assert!(places.take(peer("10.0.0.1")).is_ok());
    }

    #[test]
    fn default_leaves_files_for_other_uses() {
        let Places { most, most_per_peer, .. } = Places::new(None, None);
        assert!(
            (1..=MOST).contains(&most) && most_per_peer <= most.div_ceil(2),
            "{most} {most_per_peer}"
        );
    }
}
