//! Finds values that every API server rejects, so that they are reported at planning, with their
//! field.
//!
//! Checks only Kubernetes' own kinds, and only for values that API servers of every version reject.
//! Anything that may be valid is left to the cluster. Messages contain names of fields, never
//! values.

use switchyard_service::dns_name::is_label;

use crate::{
    design::kinds::pod_spec,
    document::{At, LazyPath, Map, Node, Path, Value},
};

/// Maximum number of findings in one object.
const MOST: usize = 100;

/// An invalid value.
pub(super) struct Wrong {
    /// Path relative to the configuration.
    pub(super) path: Path,
    pub(super) at: At,
    pub(super) message: String,
}

/// Returns the invalid values in an object of one of Kubernetes' own kinds.
pub(super) fn wrong(configuration: &Map<'_>, api_version: &str, kind: &str) -> Vec<Wrong> {
    let mut finder = Finder::default();
    finder.object(&Path::root, configuration, api_version, kind);
    finder.found
}

/// Checks a map at a path.
type MapCheck = fn(&mut Finder, LazyPath<'_>, &Map<'_>);
/// Returns the mistake in a value, as the end of a sentence that starts with its path.
type ValueCheck = fn(&Node<'_>) -> Option<&'static str>;

/// Collects invalid values.
#[derive(Default)]
struct Finder {
    found: Vec<Wrong>,
}

impl Finder {
    fn object(&mut self, here: LazyPath<'_>, object: &Map<'_>, api_version: &str, kind: &str) {
        if let Some(keys) = pod_spec(api_version, kind) {
            self.within(here, object, keys, Self::pod);
        }

        match (api_version, kind) {
            ("v1", "Service") => self.each(here, object, &["spec", "ports"], Self::service_port),
            ("v1", "PersistentVolumeClaim") => self.claim(here, object),
            ("v1", "PersistentVolume") => {
                self.within(here, object, &["spec", "capacity"], Self::quantities)
            }
            ("v1", "ResourceQuota") => {
                self.within(here, object, &["spec", "hard"], Self::quantities)
            }
            ("v1", "LimitRange") => self.each(here, object, &["spec", "limits"], Self::limit),
            ("apps/v1", "StatefulSet") => {
                self.each(here, object, &["spec", "volumeClaimTemplates"], Self::claim)
            }
            ("networking.k8s.io/v1", "Ingress") => self.ingress(here, object),
            ("autoscaling/v2", "HorizontalPodAutoscaler") => {
                self.each(here, object, &["spec", "metrics"], Self::metric)
            }
            ("admissionregistration.k8s.io/v1", _) if kind.ends_with("WebhookConfiguration") => {
                self.each(here, object, &["webhooks"], Self::webhook)
            }
            ("apiextensions.k8s.io/v1", "CustomResourceDefinition") => {
                self.within(here, object, &["spec", "conversion", "webhook"], Self::webhook)
            }
            ("apiregistration.k8s.io/v1", "APIService") => {
                self.value(here, object, &["spec", "caBundle"], bytes)
            }
            ("certificates.k8s.io/v1", "CertificateSigningRequest") => {
                self.value(here, object, &["spec", "request"], bytes)
            }
            _ => {}
        }
    }

    /// Checks the value under `keys`, if there is one.
    fn value(&mut self, here: LazyPath<'_>, map: &Map<'_>, keys: &[&str], check: ValueCheck) {
        if let Some(node) = map.find(keys) {
            self.add(&|| here().keys(keys), node, check);
        }
    }

    fn add(&mut self, here: LazyPath<'_>, node: &Node<'_>, check: ValueCheck) {
        if let Some(what) = check(node)
            && self.found.len() < MOST
        {
            let path = here();
            self.found.push(Wrong { message: format!("`{path}` {what}"), path, at: node.at });
        }
    }

    /// Checks the map under `keys`, if there is one.
    fn within(&mut self, here: LazyPath<'_>, map: &Map<'_>, keys: &[&str], check: MapCheck) {
        if let Some(inner) = map.find(keys).and_then(Node::as_map) {
            check(self, &|| here().keys(keys), inner);
        }
    }

    /// Checks each map in the list under `keys`, if there is one.
    fn each(&mut self, here: LazyPath<'_>, map: &Map<'_>, keys: &[&str], check: MapCheck) {
        let Some(list) = map.find(keys).and_then(Node::as_list) else { return };
        for (index, item) in list.iter().enumerate() {
            if let Some(item) = item.as_map() {
                check(self, &|| here().keys(keys).index(index), item);
            }
        }
    }

    fn pod(&mut self, here: LazyPath<'_>, spec: &Map<'_>) {
        for key in spec.keys() {
            if matches!(key, "containers" | "initContainers") {
                self.each(here, spec, &[key], Self::container);
            }
        }
    }

    fn container(&mut self, here: LazyPath<'_>, container: &Map<'_>) {
        for key in container.keys() {
            match key {
                "resources" => self.within(here, container, &[key], Self::resources),
                "ports" => self.each(here, container, &[key], Self::container_port),
                _ => {}
            }
        }
    }

    fn container_port(&mut self, here: LazyPath<'_>, port: &Map<'_>) {
        for key in port.keys() {
            let check: ValueCheck = match key {
                "containerPort" => port_number,
                // Port 0 means that the container has no host port.
                "hostPort" => port_number_or_zero,
                "name" => container_port_name,
                _ => continue,
            };
            self.value(here, port, &[key], check);
        }
    }

    fn service_port(&mut self, here: LazyPath<'_>, port: &Map<'_>) {
        for key in port.keys() {
            let check: ValueCheck = match key {
                "port" => port_number,
                "nodePort" => port_number_or_zero,
                "targetPort" => target_port,
                "name" => service_port_name,
                _ => continue,
            };
            self.value(here, port, &[key], check);
        }
    }

    fn ingress(&mut self, here: LazyPath<'_>, object: &Map<'_>) {
        self.value(
            here,
            object,
            &["spec", "defaultBackend", "service", "port", "number"],
            port_number,
        );
        self.each(here, object, &["spec", "rules"], |finder, here, rule| {
            finder.each(here, rule, &["http", "paths"], |finder, here, path| {
                finder.value(here, path, &["backend", "service", "port", "number"], port_number);
            });
        });
    }

    fn claim(&mut self, here: LazyPath<'_>, claim: &Map<'_>) {
        self.within(here, claim, &["spec", "resources"], Self::resources);
    }

    fn resources(&mut self, here: LazyPath<'_>, resources: &Map<'_>) {
        for field in ["limits", "requests"] {
            self.within(here, resources, &[field], Self::quantities);
        }
    }

    /// Checks a map whose values are quantities.
    fn quantities(&mut self, here: LazyPath<'_>, map: &Map<'_>) {
        for entry in map.iter() {
            self.add(&|| here().key(&entry.key), &entry.node, quantity);
        }
    }

    /// Checks an item of a LimitRange.
    fn limit(&mut self, here: LazyPath<'_>, limit: &Map<'_>) {
        for field in ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"] {
            self.within(here, limit, &[field], Self::quantities);
        }
    }

    /// Checks a metric of an autoscaler.
    fn metric(&mut self, here: LazyPath<'_>, metric: &Map<'_>) {
        for source in ["resource", "containerResource", "pods", "object", "external"] {
            for field in ["value", "averageValue"] {
                self.value(here, metric, &[source, "target", field], quantity);
            }
        }
    }

    fn webhook(&mut self, here: LazyPath<'_>, webhook: &Map<'_>) {
        self.value(here, webhook, &["clientConfig", "caBundle"], bytes);
    }
}

fn quantity(node: &Node<'_>) -> Option<&'static str> {
    match &node.value {
        Value::String(text) | Value::Number(text) if is_quantity(text) => None,
        Value::Null => None,
        _ => Some("is not a quantity such as 500m or 1Gi, so the API server will reject it"),
    }
}

/// Checks bytes, which JSON contains as base64.
fn bytes(node: &Node<'_>) -> Option<&'static str> {
    (!is_base64(node.as_str()?)).then_some("is not base64, so the API server will reject it")
}

fn port_number(node: &Node<'_>) -> Option<&'static str> {
    number_of_a_port(node, 1)
}

fn port_number_or_zero(node: &Node<'_>) -> Option<&'static str> {
    number_of_a_port(node, 0)
}

fn target_port(node: &Node<'_>) -> Option<&'static str> {
    match node.as_str() {
        Some(name) => (!name.is_empty() && !is_port_name(name)).then_some(TARGET_PORT),
        None => port_number_or_zero(node),
    }
}

fn container_port_name(node: &Node<'_>) -> Option<&'static str> {
    let name = node.as_str()?;
    (!name.is_empty() && !is_port_name(name)).then_some(PORT_NAME)
}

fn service_port_name(node: &Node<'_>) -> Option<&'static str> {
    let name = node.as_str()?;
    (!name.is_empty() && !is_label(name))
        .then_some("is not a valid port name: use at most 63 lower-case letters, digits and `-`")
}

const PORT_NAME: &str = "is not a valid port name: use at most 15 lower-case letters, digits and \
                         single `-`, with at least one letter";
const TARGET_PORT: &str = "is neither a port name nor a port number: a name has at most 15 \
                           lower-case letters, digits and single `-`, with at least one letter; a \
                           number is written without quotes";

/// Returns the mistake in a port number, whose minimum is `least`. Numbers that are not written as
/// plain digits are left to the API server.
fn number_of_a_port(node: &Node<'_>, least: i64) -> Option<&'static str> {
    match &node.value {
        Value::Number(text) => {
            let is_out_of_range =
                text.parse::<i64>().is_ok_and(|number| !(least..=65_535).contains(&number));
            is_out_of_range.then_some("is not a valid port: use 1 to 65535")
        }
        Value::String(_) => Some("is a string; write the number without quotes"),
        _ => None,
    }
}

/// Reports whether a text is a valid port name (RFC 6335 section 5.1, in lower case).
fn is_port_name(name: &str) -> bool {
    name.len() <= 15
        && is_label(name)
        && name.bytes().any(|byte| byte.is_ascii_lowercase())
        && !name.contains("--")
}

/// Reports whether a text is base64 as Go reads it, which ignores line breaks.
pub(super) fn is_base64(text: &str) -> bool {
    let mut digits = 0_usize;
    let mut padding = 0_usize;
    for byte in text.bytes() {
        match byte {
            b'\r' | b'\n' => {}
            b'=' => padding += 1,
            b'+' | b'/' if padding == 0 => digits += 1,
            byte if byte.is_ascii_alphanumeric() && padding == 0 => digits += 1,
            _ => return false,
        }
    }
    matches!((digits % 4, padding), (0, 0) | (2, 2) | (3, 1))
}

/// Reports whether a text is a Kubernetes quantity, such as `100m`, `1.5Gi` or `1e3`.
fn is_quantity(text: &str) -> bool {
    let text = text.strip_prefix(['+', '-']).unwrap_or(text);
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, suffix) = text.split_at(end);
    let is_number =
        number.bytes().any(|byte| byte.is_ascii_digit()) && number.matches('.').count() <= 1;

    let units =
        ["", "n", "u", "m", "k", "M", "G", "T", "P", "E", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
    is_number && (units.contains(&suffix) || is_exponent(suffix))
}

fn is_exponent(suffix: &str) -> bool {
    suffix.strip_prefix(['e', 'E']).is_some_and(|exponent| exponent.parse::<i32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::{Limits, Text, read};

    #[test]
    fn base64_is_what_go_takes() {
        for fine in ["", "YQ==", "YWI=", "YWJj", "YW\nJj", "YR=="] {
            assert!(is_base64(fine), "{fine:?}");
        }
        for wrong in ["not base64!", "YQ", "YQ=", "=", "YWJj=", "Y===", "YQ==YQ==", "YW Jj", "YW-_"]
        {
            assert!(!is_base64(wrong), "{wrong:?}");
        }
    }

    #[test]
    fn quantities_have_the_units_of_kubernetes() {
        for fine in ["1", "0.5", ".5", "5.", "100m", "1Gi", "-1k", "+2E", "1e3", "1E-3", "12e+2"] {
            assert!(is_quantity(fine), "{fine}");
        }
        for wrong in ["", "1Gb", "1 Gi", "1gi", "K", "1.2.3", "m", "1KB", "e3", "1e", "0x10"] {
            assert!(!is_quantity(wrong), "{wrong}");
        }
    }

    #[test]
    fn names_of_ports_are_those_of_services_on_the_internet() {
        for fine in ["http", "a", "h2", "8080-tcp", "metrics-and-log"] {
            assert!(is_port_name(fine), "{fine}");
        }
        for wrong in ["", "HTTP", "80", "metrics-and-logs", "a--b", "-a", "a-", "a_b", "a.b"] {
            assert!(!is_port_name(wrong), "{wrong}");
        }
    }

    #[track_caller]
    fn wrong_in(api_version: &str, kind: &str, json: &str) -> Vec<String> {
        let (node, _) = read(Text::new(json), &Limits::default());
        let Some(Node { value: Value::Map(map), .. }) = node else { panic!("a map") };
        wrong(&map, api_version, kind).into_iter().map(|wrong| wrong.path.to_string()).collect()
    }

    #[test]
    fn each_kind_is_looked_at_where_it_has_such_values() {
        let cases: [(&str, &str, &str, &[&str]); 13] = [
            (
                "v1",
                "Pod",
                r#"{"spec":{"initContainers":[{"ports":[{"containerPort":0,"hostPort":0,"name":"HTTP"}]}]}}"#,
                &[
                    "spec.initContainers[0].ports[0].containerPort",
                    "spec.initContainers[0].ports[0].name",
                ],
            ),
            (
                "apps/v1",
                "Deployment",
                r#"{"spec":{"template":{"spec":{"containers":[{"ports":[{"containerPort":"80"}]}]}}}}"#,
                &["spec.template.spec.containers[0].ports[0].containerPort"],
            ),
            (
                "apps/v1",
                "StatefulSet",
                r#"{"spec":{"volumeClaimTemplates":[{"spec":{"resources":{"requests":{"storage":"ten"}}}}]}}"#,
                &["spec.volumeClaimTemplates[0].spec.resources.requests.storage"],
            ),
            (
                "batch/v1",
                "CronJob",
                r#"{"spec":{"jobTemplate":{"spec":{"template":{"spec":{"containers":[{"resources":{"limits":{"cpu":"1x"}}}]}}}}}}"#,
                &["spec.jobTemplate.spec.template.spec.containers[0].resources.limits.cpu"],
            ),
            (
                "v1",
                "Service",
                r#"{"spec":{"ports":[{"port":99999,"targetPort":"80","nodePort":0},{"port":80,"targetPort":0,"name":"Web"},{"port":1.0,"targetPort":"http"}]}}"#,
                &["spec.ports[0].port", "spec.ports[0].targetPort", "spec.ports[1].name"],
            ),
            (
                "networking.k8s.io/v1",
                "Ingress",
                r#"{"spec":{"defaultBackend":{"service":{"port":{"number":0}}},"rules":[{"http":{"paths":[{"backend":{"service":{"port":{"number":"80"}}}}]}}]}}"#,
                &[
                    "spec.defaultBackend.service.port.number",
                    "spec.rules[0].http.paths[0].backend.service.port.number",
                ],
            ),
            (
                "v1",
                "ResourceQuota",
                r#"{"spec":{"hard":{"pods":"many","requests.cpu":"1","limits.cpu":true}}}"#,
                &["spec.hard.pods", "spec.hard[\"limits.cpu\"]"],
            ),
            (
                "v1",
                "LimitRange",
                r#"{"spec":{"limits":[{"max":{"cpu":"1 core"},"default":{"cpu":"1"}}]}}"#,
                &["spec.limits[0].max.cpu"],
            ),
            (
                "v1",
                "PersistentVolume",
                r#"{"spec":{"capacity":{"storage":"1GB"}}}"#,
                &["spec.capacity.storage"],
            ),
            (
                "autoscaling/v2",
                "HorizontalPodAutoscaler",
                r#"{"spec":{"metrics":[{"pods":{"target":{"averageValue":"half"}}}]}}"#,
                &["spec.metrics[0].pods.target.averageValue"],
            ),
            (
                "admissionregistration.k8s.io/v1",
                "ValidatingWebhookConfiguration",
                r#"{"webhooks":[{"clientConfig":{"caBundle":"${CA}"}},{"clientConfig":{"caBundle":""}}]}"#,
                &["webhooks[0].clientConfig.caBundle"],
            ),
            (
                "certificates.k8s.io/v1",
                "CertificateSigningRequest",
                r#"{"spec":{"request":"-----BEGIN"}}"#,
                &["spec.request"],
            ),
            // The same value in another group's kind is not checked.
            ("serving.knative.dev/v1", "Service", r#"{"spec":{"ports":[{"port":99999}]}}"#, &[]),
        ];
        for (api_version, kind, json, paths) in cases {
            assert_eq!(wrong_in(api_version, kind, json), paths, "{kind}");
        }
    }

    #[test]
    fn findings_are_bounded() {
        let port = r#"{"containerPort":0},"#.repeat(5 * MOST);
        let json = format!(
            r#"{{"spec":{{"containers":[{{"ports":[{}]}}]}}}}"#,
            port.trim_end_matches(',')
        );
        assert_eq!(wrong_in("v1", "Pod", &json).len(), MOST);
    }
}
