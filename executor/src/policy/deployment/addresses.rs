//! The addresses at which a Service, an Ingress or a Gateway is reached from outside. Pure.

use std::net::Ipv6Addr;

use serde_json::Value;
use switchyard_proto::v1::Address;

use crate::plan::kind::group;

/// Number of addresses in the status of a deployment. An object with more returns one extra, so
/// that the status can say that some are missing.
pub(crate) const MOST_ADDRESSES: usize = 100;

const HTTP: Scheme = Scheme { name: "http", port: 80 };
const HTTPS: Scheme = Scheme { name: "https", port: 443 };

#[derive(Clone, Copy)]
struct Scheme {
    name: &'static str,
    port: u32,
}

/// What an object serves, according to its spec.
struct Listener<'a> {
    /// `None`: any host, so clients can use the load balancer's address.
    host: Option<&'a str>,
    port: u32,
    scheme: Option<Scheme>,
    path: &'a str,
}

/// Returns the addresses of an object, without repeats. Their field `object` is not set.
pub(crate) fn of_object(object: &Value) -> Vec<Address> {
    let spec = &object["spec"];
    let status = &object["status"];

    let (listeners, load_balancers): (Vec<_>, Vec<_>) =
        match (group(text(&object["apiVersion"])), text(&object["kind"])) {
            ("", "Service") if spec["type"] == "LoadBalancer" => {
                (list(&spec["ports"]).iter().map(of_service_port).collect(), assigned(status))
            }
            ("networking.k8s.io", "Ingress") => (of_ingress(spec), assigned(status)),
            ("gateway.networking.k8s.io", "Gateway") => (
                list(&spec["listeners"]).iter().map(of_gateway).collect(),
                of_gateway_status(status),
            ),
            _ => return Vec::new(),
        };

    let mut addresses = Vec::new();
    for listener in &listeners {
        let hosts = listener.host.as_ref().map_or(&load_balancers[..], std::slice::from_ref);
        for host in hosts {
            let address = Address {
                object: None,
                host: (*host).to_owned(),
                port: listener.port,
                url: listener.url(host).unwrap_or_default(),
                load_balancers: load_balancers.iter().map(ToString::to_string).collect(),
            };
            if addresses.len() <= MOST_ADDRESSES && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
    }
    addresses
}

impl Listener<'_> {
    fn url(&self, host: &str) -> Option<String> {
        let scheme = self.scheme?;
        let host = match host.parse::<Ipv6Addr>() {
            Ok(address) => format!("[{address}]"),
            Err(_) if consists_of(host, ".-") => host.to_owned(),
            Err(_) => return None,
        };

        let port = if self.port == scheme.port { String::new() } else { format!(":{}", self.port) };
        Some(format!("{}://{host}{port}{}", scheme.name, self.path))
    }
}

/// A port serves HTTP if its `appProtocol` says so. Without one, its number or its name decides.
fn of_service_port(port: &Value) -> Listener<'_> {
    let number = number(&port["port"]);
    let scheme = match (text(&port["protocol"]), text(&port["appProtocol"])) {
        ("UDP" | "SCTP", _) => None,
        (_, "") => {
            let by_number = [HTTP, HTTPS].into_iter().find(|scheme| scheme.port == number);
            by_number.or_else(|| scheme_named(text(&port["name"]).split('-').next()?))
        }
        (_, protocol) => scheme_named(protocol),
    };
    Listener { host: None, port: number, scheme, path: "" }
}

fn of_ingress(spec: &Value) -> Vec<Listener<'_>> {
    let listener = |host: Option<_>, path| {
        let scheme = if has_tls(spec, host) { HTTPS } else { HTTP };
        Listener { host, port: scheme.port, scheme: Some(scheme), path }
    };

    let mut listeners = Vec::new();
    for rule in list(&spec["rules"]) {
        let paths = list(&rule["http"]["paths"]).iter().map(|path| text(&path["path"]));
        // A path with other characters is a pattern, which is no part of a URL.
        let paths = paths.filter(|path| path.starts_with('/') && consists_of(path, "/._~-"));
        let shortest = paths.min_by_key(|path| path.len()).filter(|&path| path != "/");

        let host = Some(text(&rule["host"])).filter(|host| !host.is_empty());
        listeners.push(listener(host, shortest.unwrap_or_default()));
    }
    if spec["defaultBackend"].is_object() {
        listeners.push(listener(None, ""));
    }
    listeners
}

/// An entry without hosts covers all hosts, and a wildcard covers one label.
fn has_tls(spec: &Value, host: Option<&str>) -> bool {
    let covers = |covered: &Value| {
        let parent = host.and_then(|host| host.split_once('.')).map(|(_, parent)| parent);
        host == covered.as_str() || (parent.is_some() && parent == text(covered).strip_prefix("*."))
    };

    let mut entries = list(&spec["tls"]).iter().map(|entry| list(&entry["hosts"]));
    entries.any(|hosts| hosts.is_empty() || hosts.iter().any(covers))
}

fn of_gateway(listener: &Value) -> Listener<'_> {
    Listener {
        host: listener["hostname"].as_str(),
        port: number(&listener["port"]),
        scheme: scheme_named(text(&listener["protocol"])),
        path: "",
    }
}

/// Addresses of other types are names that only the Gateway's controller understands.
fn of_gateway_status(status: &Value) -> Vec<&str> {
    let addresses = list(&status["addresses"]).iter();
    let reachable =
        addresses.filter(|address| matches!(text(&address["type"]), "" | "IPAddress" | "Hostname"));
    reachable.filter_map(|address| address["value"].as_str()).take(MOST_ADDRESSES).collect()
}

fn assigned(status: &Value) -> Vec<&str> {
    let entries = list(&status["loadBalancer"]["ingress"]).iter();
    let names = entries.filter_map(|entry| entry["hostname"].as_str().or(entry["ip"].as_str()));
    names.take(MOST_ADDRESSES).collect()
}

fn scheme_named(name: &str) -> Option<Scheme> {
    [HTTP, HTTPS].into_iter().find(|scheme| scheme.name.eq_ignore_ascii_case(name))
}

/// Reports whether a text has only letters, digits and these other characters.
fn consists_of(text: &str, others: &str) -> bool {
    !text.is_empty() && text.chars().all(|one| one.is_ascii_alphanumeric() || others.contains(one))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn number(value: &Value) -> u32 {
    value.as_u64().and_then(|number| number.try_into().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns each address as `HOST PORT URL`.
    fn addresses(kind: &str, spec: &Value, status: &Value) -> Vec<String> {
        let (api_version, kind) = kind.rsplit_once('/').unwrap();
        let object =
            json!({"apiVersion": api_version, "kind": kind, "spec": spec, "status": status});
        let line = |Address { host, port, url, .. }| format!("{host} {port} {url}").trim().into();
        of_object(&object).into_iter().map(line).collect()
    }

    fn balanced(entries: &Value) -> Value {
        json!({"loadBalancer": {"ingress": entries}})
    }

    #[test]
    fn service_has_an_address_for_each_port_once_it_has_a_load_balancer() {
        let ports = json!([
            {"port": 443, "name": "http"},
            {"port": 443, "protocol": "UDP"},
            {"port": 8080, "name": "http-admin"},
            {"port": 80, "appProtocol": "kubernetes.io/h2c"},
            {"port": 5432},
        ]);
        let spec = json!({"type": "LoadBalancer", "ports": ports});
        let status = balanced(&json!([{"ip": "2001:db8::1"}]));

        assert_eq!(
            addresses("v1/Service", &spec, &status),
            [
                "2001:db8::1 443 https://[2001:db8::1]",
                "2001:db8::1 443",
                "2001:db8::1 8080 http://[2001:db8::1]:8080",
                "2001:db8::1 80",
                "2001:db8::1 5432",
            ]
        );
        assert!(addresses("v1/Service", &spec, &balanced(&Value::Null)).is_empty());
        assert!(addresses("v1/Service", &json!({"ports": ports}), &status).is_empty());
        assert!(addresses("serving.example/v1/Service", &spec, &status).is_empty());
    }

    #[test]
    fn ingress_has_an_address_for_each_host() {
        let rule = |host: &str, paths: &[&str]| {
            let paths: Vec<_> = paths.iter().map(|path| json!({"path": path})).collect();
            json!({"host": host, "http": {"paths": paths}})
        };
        let spec = json!({
            "tls": [{"hosts": ["*.shop.example"]}],
            "rules": [
                rule("www.shop.example", &["/api", "/"]),
                rule("www.shop.example", &["/"]),
                rule("a.b.shop.example", &["/api/v1", "/api", "/(.*)"]),
                rule("*.shop.example", &["/"]),
                rule("", &[]),
            ],
        });
        let status = balanced(&json!([{"hostname": "lb.example"}]));

        let found = addresses("networking.k8s.io/v1/Ingress", &spec, &status);

        let named = [
            "www.shop.example 443 https://www.shop.example",
            "a.b.shop.example 80 http://a.b.shop.example/api",
            "*.shop.example 443",
        ];
        assert_eq!(found, [&named[..], &["lb.example 80 http://lb.example"]].concat());
        assert_eq!(addresses("networking.k8s.io/v1/Ingress", &spec, &Value::Null), named);
    }

    #[test]
    fn gateway_has_an_address_for_each_listener_and_no_url_with_foreign_text() {
        let spec = json!({"listeners": [
            {"protocol": "HTTPS", "port": 8443, "hostname": "shop.example"},
            {"protocol": "HTTP", "port": 80},
            {"protocol": "TLS", "port": 443, "hostname": "db.example"},
        ]});
        let status = json!({"addresses": [
            {"value": "192.0.2.1"},
            {"type": "Hostname", "value": "a@b/\"c"},
            {"type": "NamedAddress", "value": "reserved"},
        ]});

        assert_eq!(
            addresses("gateway.networking.k8s.io/v1/Gateway", &spec, &status),
            [
                "shop.example 8443 https://shop.example:8443",
                "192.0.2.1 80 http://192.0.2.1",
                "a@b/\"c 80",
                "db.example 443",
            ]
        );
    }
}
