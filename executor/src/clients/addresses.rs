//! Keeps requests from reaching link-local addresses and, with `--deny-private-addresses`, all
//! private addresses.
//!
//! Callers name API servers, adapters and chart hosts. Without this check, the executor would
//! connect them to addresses that only it can reach: its own loopback, the cloud's metadata
//! service, the network behind it. Names are resolved and checked when a connection is made, and
//! only the checked addresses are dialled, so a name that changes its address in between gains
//! nothing.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::{
    HttpConnector,
    dns::{GaiResolver, Name},
};
use tower::Service;

/// Addresses that requests may lead to.
#[derive(Clone, Copy, Default)]
pub(crate) enum Reach {
    /// All addresses.
    #[default]
    All,
    /// All but link-local addresses, where clouds hand out credentials.
    NoLinkLocal,
    /// Only addresses of the public Internet.
    Public,
}

/// Error for an address that is not permitted. It does not reveal whether anything listens there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Denied {
    #[error("a request may not name a link-local address")]
    LinkLocal,
    #[error("this address is not allowed (--deny-private-addresses)")]
    Private,
}

/// Error for a host name that cannot be resolved.
#[derive(Debug, thiserror::Error)]
#[error("the name cannot be resolved: {0}")]
pub(crate) struct NotResolved(#[from] io::Error);

impl Reach {
    /// Returns an error if `host` is an address that is not permitted. Names are checked when they
    /// are resolved.
    pub(crate) fn check(self, host: &str) -> Result<(), Denied> {
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        bare.parse().ok().and_then(|address| self.denial(address)).map_or(Ok(()), Err)
    }

    fn denial(self, address: IpAddr) -> Option<Denied> {
        match self {
            Self::NoLinkLocal | Self::Public if is_link_local(address) => Some(Denied::LinkLocal),
            Self::Public if !is_public(address) => Some(Denied::Private),
            Self::All | Self::NoLinkLocal | Self::Public => None,
        }
    }

    /// Returns a connector that dials only permitted addresses. It checks names only; use
    /// [`Self::check`] for hosts that are addresses.
    pub(crate) fn connector(self) -> HttpConnector<Resolver> {
        HttpConnector::new_with_resolver(Resolver { reach: self, inner: GaiResolver::new() })
    }

    fn only_permitted(self, mut addresses: Vec<SocketAddr>) -> io::Result<Vec<SocketAddr>> {
        let first_denial = addresses.first().and_then(|address| self.denial(address.ip()));
        addresses.retain(|address| self.denial(address.ip()).is_none());
        match first_denial {
            Some(denied) if addresses.is_empty() => Err(io::Error::other(denied)),
            _ => Ok(addresses),
        }
    }
}

/// Resolves names to permitted addresses.
#[derive(Clone)]
pub(crate) struct Resolver {
    reach: Reach,
    inner: GaiResolver,
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let reach = self.reach;
        let found = self.inner.call(name);
        Box::pin(async move {
            let found = found
                .await
                .map_err(|error| io::Error::new(error.kind(), NotResolved::from(error)))?;
            Ok(reach.only_permitted(found.collect())?.into_iter())
        })
    }
}

fn is_link_local(address: IpAddr) -> bool {
    /// The prefix of the IPv6 addresses at which AWS offers its link-local services.
    const OF_AWS: [u16; 2] = [0xfd00, 0xec2];

    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => {
            address.is_unicast_link_local()
                || address.segments().starts_with(&OF_AWS)
                || embedded(address).is_some_and(|address| address.is_link_local())
        }
    }
}

/// Reports whether an address belongs to the public Internet, according to the registries of
/// special-purpose addresses (RFC 6890). An IPv6 address that embeds an IPv4 address is judged by
/// that one.
fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => {
            embedded(address).map_or_else(|| is_public_v6(address), is_public_v4)
        }
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    let [a, b, c, _] = address.octets();
    let is_shared = a == 100 && (64..128).contains(&b);
    let is_benchmark = a == 198 && (b == 18 || b == 19);
    let is_protocol = (a, b, c) == (192, 0, 0);
    !(a == 0
        || address.is_loopback()
        || address.is_private()
        // Includes 169.254.169.254, where clouds hand out credentials.
        || address.is_link_local()
        || address.is_documentation()
        || is_shared
        || is_benchmark
        || is_protocol
        // Multicast, reserved and broadcast.
        || a >= 224)
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    let [first, second, ..] = address.segments();
    // Only 2000::/3 is allocated for public use; loopback, unique-local, link-local and multicast
    // lie outside it.
    let is_documentation = first == 0x2001 && second == 0xdb8 || first == 0x3fff;
    // Teredo, ORCHID and the like.
    let is_protocol = first == 0x2001 && second < 0x200;
    first & 0xe000 == 0x2000 && !is_documentation && !is_protocol
}

/// Returns the IPv4 address that an IPv6 address embeds: mapped (`::ffff:0:0/96`), compatible
/// (`::/96`), behind NAT64 (`64:ff9b::/96`, `64:ff9b:1::/48`), or 6to4 (`2002::/16`).
fn embedded(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let segments = address.segments();
    let of = |high: u16, low: u16| Some(Ipv4Addr::from(u32::from(high) << 16 | u32::from(low)));
    match segments {
        [0, 0, 0, 0, 0, 0 | 0xffff, high, low] => of(high, low),
        [0, 0, 0, 0, 0xffff, 0, high, low] => of(high, low),
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] => of(high, low),
        // A prefix for local use, so the address behind it is local.
        [0x64, 0xff9b, 1, ..] => Some(Ipv4Addr::LOCALHOST),
        [0x2002, high, low, ..] => of(high, low),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_the_public_internet_are_permitted() {
        for denied in [
            "127.0.0.1",
            "127.9.9.9",
            "0.0.0.0",
            "0.1.2.3",
            "10.0.0.1",
            "172.16.0.1",
            "172.31.255.255",
            "192.168.1.1",
            "169.254.169.254",
            "169.254.0.1",
            "100.64.0.1",
            "192.0.0.192",
            "198.18.0.1",
            "224.0.0.1",
            "255.255.255.255",
            "240.0.0.1",
            "::",
            "::1",
            "::ffff:127.0.0.1",
            "::ffff:10.0.0.1",
            "::127.0.0.1",
            "::ffff:0:10.0.0.1",
            "fe80::1",
            "fc00::1",
            "fd00:ec2::254",
            "ff02::1",
            "64:ff9b::127.0.0.1",
            "64:ff9b::a9fe:a9fe",
            "64:ff9b:1::1",
            "2002:7f00:1::",
            "2001:db8::1",
            "2001::1",
            "fec0::1",
            "100::1",
        ] {
            assert!(Reach::Public.check(denied).is_err(), "{denied}");
            assert!(Reach::All.check(denied).is_ok(), "{denied}");
        }
        for permitted in [
            "1.1.1.1",
            "172.32.0.1",
            "100.128.0.1",
            "2606:4700::1111",
            "::ffff:1.1.1.1",
            "64:ff9b::101:101",
        ] {
            assert!(Reach::Public.check(permitted).is_ok(), "{permitted}");
        }
    }

    #[test]
    fn link_local_addresses_are_refused_without_the_flag() {
        for host in
            ["169.254.0.1", "[::ffff:169.254.0.1]", "64:ff9b::a9fe:1", "fe80::1", "fd00:ec2::1"]
        {
            assert_eq!(Reach::NoLinkLocal.check(host), Err(Denied::LinkLocal), "{host}");
        }
        for host in ["127.0.0.1", "10.0.0.1", "fd00::1", "1.1.1.1"] {
            assert_eq!(Reach::NoLinkLocal.check(host), Ok(()), "{host}");
        }

        let resolved = ["169.254.0.1:1", "10.0.0.1:1"].map(|address| address.parse().unwrap());
        assert_eq!(Reach::NoLinkLocal.only_permitted(resolved.into()).unwrap(), resolved[1..]);
        assert!(Reach::NoLinkLocal.only_permitted(resolved[..1].into()).is_err());
    }

    #[test]
    fn host_that_is_an_address_is_checked_with_and_without_brackets() {
        assert_eq!(Reach::Public.check("[::1]"), Err(Denied::Private));
        assert_eq!(Reach::Public.check("::1"), Err(Denied::Private));
        assert_eq!(Reach::Public.check("localhost"), Ok(()));
        assert_eq!(Reach::All.check("127.0.0.1"), Ok(()));
    }

    #[tokio::test]
    async fn name_is_judged_by_what_it_resolves_to_however_an_address_is_spelled() {
        for host in ["localhost", "127.1", "2130706433", "0x7f000001"] {
            let resolve = async |reach| {
                Resolver { reach, inner: GaiResolver::new() }
                    .call(host.parse().unwrap())
                    .await
                    .map(Iterator::count)
            };
            assert!(resolve(Reach::All).await.unwrap() > 0, "{host}");
            assert_eq!(
                resolve(Reach::Public).await.unwrap_err().to_string(),
                Denied::Private.to_string(),
                "{host}"
            );
        }
    }
}
