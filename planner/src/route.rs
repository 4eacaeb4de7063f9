//! Chooses how a component is carried out: directly or through an adapter.

use crate::{
    problem::quoted,
    registry::{Address, NearMisses, Protocol, Registrant},
};

/// How a component is carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    /// The executor applies the object itself.
    Direct,
    /// An adapter provisions the component.
    Adapter {
        /// The adapter's host.
        host: String,
        /// The adapter's port.
        port: u16,
        /// The RPC that the adapter is called with.
        protocol: Protocol,
    },
    /// An adapter whose address is invalid. Only a dry run has such a route.
    Unusable {
        /// The host as given, without credentials; may be empty.
        host: String,
        /// The RPC that the adapter is called with.
        protocol: Protocol,
        /// The reason. Boxed, because it is rare and every route would have its size.
        why: Box<Unusable>,
    },
}

/// A registrant whose address is invalid.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unusable {
    /// The registrant's name.
    pub registrant: String,
    /// Its address, without credentials.
    pub address: String,
    /// The reason why the address is invalid.
    pub why: &'static str,
}

impl Route {
    /// Returns the route to a registrant. The registrant's kind plays no part.
    pub fn to(registrant: &Registrant) -> Self {
        let Registrant { name, address, protocol, .. } = registrant;
        match address {
            Address::None => Self::Direct,
            Address::At { host, port } => {
                Self::Adapter { host: host.clone(), port: *port, protocol: *protocol }
            }
            Address::Unusable { given, host, why } => {
                let why =
                    Box::new(Unusable { registrant: name.clone(), address: given.clone(), why });
                Self::Unusable { host: host.clone(), protocol: *protocol, why }
            }
        }
    }

    /// Returns the RPC that the adapter is called with, if there is one.
    pub fn protocol(&self) -> Option<Protocol> {
        match self {
            Self::Direct => None,
            Self::Adapter { protocol, .. } | Self::Unusable { protocol, .. } => Some(*protocol),
        }
    }
}

/// Returns the message for a model without a registrant, with what to do.
pub(crate) fn no_registrant(near: &mut NearMisses<'_>, model: &str, version: &str) -> String {
    if model.is_empty() {
        return "has no model, so no registrant can be found for it; set its `model`, or add \
                --default-registrant kubernetes"
            .to_string();
    }

    let model_quoted = quoted(model);
    let listed: Vec<_> = near.registries.versions(model).take(5).map(quoted).collect();
    if !listed.is_empty() {
        return format!(
            "no registrant for model {model_quoted} version {}; the registry lists {} with \
             different registrants, so use one of these versions",
            quoted(version),
            listed.join(", ")
        );
    }

    match near.find(model) {
        Some(near) => format!(
            "no registrant for model {model_quoted}; did you mean {}? Otherwise add the model to \
             the registry, or add --default-registrant kubernetes",
            quoted(near)
        ),
        None => format!(
            "no registrant for model {model_quoted}; add the model to the registry, or add \
             --default-registrant kubernetes"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Port;

    #[test]
    fn the_port_decides_and_the_kind_does_not() {
        for kind in ["kubernetes", "artifacthub", "github", "meshery", "", "anything"] {
            let registrant = |host, port: Port| Registrant {
                kind: kind.into(),
                address: Address::new(host, &port),
                ..Registrant::named("r")
            };
            assert_eq!(Route::to(&registrant("mesh", Port::Absent)), Route::Direct);
            let adapter =
                Route::Adapter { host: "mesh".into(), port: 80, protocol: Protocol::Auto };
            assert_eq!(Route::to(&registrant("mesh", Port::Number("80".into()))), adapter);
            let unusable = Route::to(&registrant("", Port::Number("80".into())));
            let expected = Unusable {
                registrant: "r".into(),
                address: ":80".into(),
                why: "there is a port but no host",
            };
            assert!(matches!(unusable, Route::Unusable { why, .. } if *why == expected));
        }
    }
}
