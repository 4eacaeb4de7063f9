//! Decides what the body of a request registers. Pure: an address is neither looked up nor
//! contacted.

use std::net::IpAddr;

use http::StatusCode;
use switchyard_service::address_pattern::AddressPattern;

use super::Declined;
use crate::{
    document::{self, Limits, Node, Text},
    registry::{Address, ModelKind, Registrant, meshery},
};

/// Maximum length of a name or version, in bytes.
const MAX_TEXT: usize = 253;

/// All that is kept of a registration. Its chart is not, since the executor would install that with
/// its own credentials.
pub(super) struct Sent {
    pub(super) model: String,
    pub(super) version: String,
    pub(super) kind: ModelKind,
    pub(super) registrant: Registrant,
}

pub(super) fn read(
    body: &[u8],
    peer: IpAddr,
    allowed: &[AddressPattern],
) -> Result<Sent, Declined> {
    let bad = |why: &str| Declined(StatusCode::BAD_REQUEST, why.into());
    let (node, problems) =
        document::read(Text::new(str::from_utf8(body).unwrap_or_default()), &Limits::default());
    let map = node.as_ref().and_then(Node::as_map).filter(|_| problems.is_empty());
    let map = map.ok_or_else(|| {
        bad("the body must be a JSON object with `host` or `connection`, `entityType` and `entity`")
    })?;
    let mut registrant = meshery::sender(map)
        .ok_or_else(|| bad("the body names no adapter in `host` or `connection`"))?;
    registrant.address = match registrant.address {
        Address::At { host, port } => permitted(host, port, peer, allowed)?,
        Address::None => {
            return Err(bad(
                "the adapter has no port; set `host.Port` or `connection.metadata.port`",
            ));
        }
        Address::Unusable { why, .. } => {
            return Err(bad(&format!("the adapter's address is invalid: {why}")));
        }
    };
    let ignored = |what: &str| {
        Declined(
            StatusCode::ACCEPTED,
            format!("{} has sent {what}, which is ignored", registrant.address),
        )
    };
    match map.str_at(&["entityType"]) {
        Some("component") => {}
        Some("relationship" | "policy" | "model" | "category") => {
            return Err(ignored("something other than a component"));
        }
        _ => return Err(bad("`entityType` must be `component`")),
    }
    // Istio's adapter ships a few whose model has an empty name.
    let (model, kind) = meshery::registered(map)
        .map_err(bad)?
        .ok_or_else(|| ignored("a component that is disabled or has an empty kind or model"))?;
    let texts = [
        ("model", &model.name),
        ("version", &model.version),
        ("kind", &kind.kind),
        ("apiVersion", &kind.api_version),
        ("adapter's name", &registrant.name),
        ("adapter's kind", &registrant.kind),
    ];
    if let Some((what, _)) =
        texts.iter().find(|(_, text)| text.len() > MAX_TEXT || text.contains(char::is_control))
    {
        return Err(bad(&format!(
            "the {what} must have at most {MAX_TEXT} bytes and no control character"
        )));
    }
    Ok(Sent { model: model.name, version: model.version, kind, registrant })
}

/// Without SERVICE_ADDR, an adapter calls itself `localhost`. If it is on another machine, its
/// request shows where.
fn permitted(
    host: String,
    port: u16,
    peer: IpAddr,
    allowed: &[AddressPattern],
) -> Result<Address, Declined> {
    let is_allowed = |host: &str| allowed.iter().any(|pattern| pattern.matches(host, port));
    let host = if host == "localhost" && !is_allowed(&host) {
        peer.to_canonical().to_string()
    } else {
        host
    };
    let is_allowed = is_allowed(&host);
    let address = Address::At { host, port };
    let why = format!(
        "the address {address} may not be registered; add it to the planner's --register-allow, \
         or set the adapter's SERVICE_ADDR"
    );
    is_allowed.then_some(address).ok_or(Declined(StatusCode::FORBIDDEN, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_stands_for_the_sender_unless_it_is_allowed_itself() {
        let address = |host: &str, allowed: &str| {
            permitted(host.into(), 1, [192, 0, 2, 7].into(), &[allowed.parse().unwrap()])
                .ok()
                .map(|address| address.to_string())
        };
        assert_eq!(address("localhost", "localhost:*").as_deref(), Some("localhost:1"));
        assert_eq!(address("localhost", "192.0.2.7:*").as_deref(), Some("192.0.2.7:1"));
        assert_eq!(
            [address("localhost", "127.0.0.1:*"), address("mesh", "192.0.2.7:*")],
            [None, None]
        );
    }
}
