//! Finds values that every API server rejects, so that they are reported at planning, with their
//! field.
//!
//! Checks only Kubernetes' own kinds, and only for values that API servers of every version reject.
//! Anything that may be valid is left to the cluster. Messages contain names of fields, never
//! values.

use crate::document::{At, Map, Node, Path, Value};

/// Maximum number of findings in one object.
const MOST: usize = 100;

/// An invalid value.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Wrong {
    /// Path relative to the configuration.
    pub(super) path: Path,
    pub(super) at: At,
    pub(super) message: String,
}

/// Returns the invalid values in an object of one of Kubernetes' own kinds.
pub(super) fn wrong(configuration: &Map<'_>, api_version: &str, kind: &str) -> Vec<Wrong> {
    let mut finder = Finder::default();
    let root = ValueCursor { up: None, step: ValuePathSegment::Root };
    let Some(check) = check_for(api_version, kind) else { return Vec::new() };
    check(&mut finder, &root, configuration);
    finder.found
}

type ValueCheck = fn(&mut Finder, &ValueCursor<'_>, &Map<'_>);

/// Returns the check for a kind. Most kinds have none.
fn check_for(api_version: &str, kind: &str) -> Option<ValueCheck> {
    Some(match api_version {
        "v1" => match kind {
            "Pod" => |finder, here, object| finder.pod(here, object.get("spec"), &["spec"]),
            "Service" => |finder, here, object| finder.service(here, object),
            "PersistentVolumeClaim" => {
                |finder, here, object| finder.resources(here, object.get("spec"), &["spec"])
            }
            "ReplicationController" => Finder::template,
            "PersistentVolume" => |finder, here, object| {
                finder.within(here, object, &["spec", "capacity"], |finder, here, map| {
                    finder.quantities(here, map)
                });
            },
            "ResourceQuota" => |finder, here, object| {
                finder.within(here, object, &["spec", "hard"], |finder, here, map| {
                    finder.quantities(here, map)
                });
            },
            "LimitRange" => Finder::limit_range,
            _ => return None,
        },
        "apps/v1" => match kind {
            "Deployment" | "DaemonSet" | "ReplicaSet" => Finder::template,
            "StatefulSet" => Finder::stateful_set,
            _ => return None,
        },
        "batch/v1" => match kind {
            "Job" => Finder::template,
            "CronJob" => |finder, here, object| {
                let keys = ["spec", "jobTemplate", "spec", "template", "spec"];
                finder.pod(here, object.find(&keys), &keys);
            },
            _ => return None,
        },
        "networking.k8s.io/v1" if kind == "Ingress" => Finder::ingress,
        "autoscaling/v2" if kind == "HorizontalPodAutoscaler" => Finder::autoscaler,
        "admissionregistration.k8s.io/v1" if kind.ends_with("WebhookConfiguration") => {
            Finder::webhooks
        }
        "apiextensions.k8s.io/v1" if kind == "CustomResourceDefinition" => {
            |finder, here, object| {
                finder.bytes(
                    here,
                    object,
                    &["spec", "conversion", "webhook", "clientConfig", "caBundle"],
                );
            }
        }
        "apiregistration.k8s.io/v1" if kind == "APIService" => {
            |finder, here, object| finder.bytes(here, object, &["spec", "caBundle"])
        }
        "certificates.k8s.io/v1" if kind == "CertificateSigningRequest" => {
            |finder, here, object| finder.bytes(here, object, &["spec", "request"])
        }
        _ => return None,
    })
}

/// Current place in the object. It becomes a path only when there is something to report.
#[derive(Clone, Copy)]
struct ValueCursor<'a> {
    up: Option<&'a ValueCursor<'a>>,
    step: ValuePathSegment<'a>,
}

#[derive(Clone, Copy)]
enum ValuePathSegment<'a> {
    Root,
    Keys(&'a [&'a str]),
    Key(&'a str),
    Index(usize),
}

impl<'a> ValueCursor<'a> {
    fn step(&'a self, step: ValuePathSegment<'a>) -> Self {
        Self { up: Some(self), step }
    }

    fn path(&self) -> Path {
        let up = self.up.map(ValueCursor::path).unwrap_or_default();
        match self.step {
            ValuePathSegment::Root => up,
            ValuePathSegment::Keys(keys) => up.keys(keys),
            ValuePathSegment::Key(key) => up.key(key),
            ValuePathSegment::Index(index) => up.index(index),
        }
    }
}

/// Collects invalid values.
#[derive(Default)]
struct Finder {
    found: Vec<Wrong>,
}

impl Finder {
    fn wrong(&mut self, here: &ValueCursor<'_>, at: At, what: &str) {
        if self.found.len() < MOST {
            let path = here.path();
            self.found.push(Wrong { message: format!("`{path}` {what}"), path, at });
        }
    }

    /// Checks the map under `keys`, if there is one.
    fn within<'t>(
        &mut self,
        here: &ValueCursor<'_>,
        map: &Map<'t>,
        keys: &[&str],
        check: impl FnOnce(&mut Self, &ValueCursor<'_>, &Map<'t>),
    ) {
        if let Some(inner) = map.find(keys).and_then(Node::as_map) {
            check(self, &here.step(ValuePathSegment::Keys(keys)), inner);
        }
    }

    /// Checks each map in the list under `keys`, if there is one.
    fn each<'t>(
        &mut self,
        here: &ValueCursor<'_>,
        map: &Map<'t>,
        keys: &[&str],
        mut check: impl FnMut(&mut Self, &ValueCursor<'_>, &Map<'t>),
    ) {
        let Some(list) = map.find(keys).and_then(Node::as_list) else { return };
        let list_at = here.step(ValuePathSegment::Keys(keys));
        for (index, item) in list.iter().enumerate() {
            if let Some(item) = item.as_map() {
                check(self, &list_at.step(ValuePathSegment::Index(index)), item);
            }
        }
    }

    /// Checks an object with a pod template.
    fn template(&mut self, here: &ValueCursor<'_>, object: &Map<'_>) {
        const KEYS: [&str; 3] = ["spec", "template", "spec"];
        self.pod(here, object.find(&KEYS), &KEYS);
    }

    fn stateful_set(&mut self, here: &ValueCursor<'_>, object: &Map<'_>) {
        self.template(here, object);
        self.each(here, object, &["spec", "volumeClaimTemplates"], |finder, here, claim| {
            finder.resources(here, claim.get("spec"), &["spec"]);
        });
    }

    /// Checks a pod spec, which is under `keys`.
    fn pod(&mut self, here: &ValueCursor<'_>, spec: Option<&Node<'_>>, keys: &[&str]) {
        let Some(Node { value: Value::Map(spec), .. }) = spec else { return };
        let here = here.step(ValuePathSegment::Keys(keys));
        for entry in spec.iter() {
            if !matches!(entry.key.as_ref(), "containers" | "initContainers") {
                continue;
            }
            let Some(containers) = entry.node.as_list() else { continue };
            let list = here.step(ValuePathSegment::Key(&entry.key));
            for (index, container) in containers.iter().enumerate() {
                if let Some(container) = container.as_map() {
                    self.container(&list.step(ValuePathSegment::Index(index)), container);
                }
            }
        }
    }

    fn container(&mut self, here: &ValueCursor<'_>, container: &Map<'_>) {
        for entry in container.iter() {
            match entry.key.as_ref() {
                "resources" => {
                    self.amounts(&here.step(ValuePathSegment::Key("resources")), &entry.node)
                }
                "ports" => {
                    let list = here.step(ValuePathSegment::Key("ports"));
                    for (index, port) in entry.node.as_list().unwrap_or_default().iter().enumerate()
                    {
                        if let Some(port) = port.as_map() {
                            self.container_port(&list.step(ValuePathSegment::Index(index)), port);
                        }
                    }
                }
                _ => {}
            }
        }
    }

    fn container_port(&mut self, here: &ValueCursor<'_>, port: &Map<'_>) {
        for entry in port.iter() {
            let node = &entry.node;
            let what = match entry.key.as_ref() {
                "containerPort" => number_of_a_port(node, 1),
                // Port 0 means that the container has no host port.
                "hostPort" => number_of_a_port(node, 0),
                "name"
                    if node
                        .as_str()
                        .is_some_and(|name| !name.is_empty() && !is_port_name(name)) =>
                {
                    Some(PORT_NAME)
                }
                _ => None,
            };
            if let Some(what) = what {
                self.wrong(&here.step(ValuePathSegment::Key(&entry.key)), node.at, what);
            }
        }
    }

    fn service(&mut self, here: &ValueCursor<'_>, object: &Map<'_>) {
        self.each(here, object, &["spec", "ports"], |finder, here, port| {
            for entry in port.iter() {
                let node = &entry.node;
                let what = match entry.key.as_ref() {
                    "port" => number_of_a_port(node, 1),
                    "nodePort" => number_of_a_port(node, 0),
                    "targetPort" => match &node.value {
                        Value::String(name) if !name.is_empty() && !is_port_name(name) => {
                            Some(TARGET_PORT)
                        }
                        Value::Number(_) => number_of_a_port(node, 0),
                        _ => None,
                    },
                    "name"
                        if node
                            .as_str()
                            .is_some_and(|name| !name.is_empty() && !super::is_label(name)) =>
                    {
                        Some(
                            "is not a valid port name: use at most 63 lower-case letters, digits \
                             and `-`",
                        )
                    }
                    _ => None,
                };
                if let Some(what) = what {
                    finder.wrong(&here.step(ValuePathSegment::Key(&entry.key)), node.at, what);
                }
            }
        });
    }

    fn ingress(&mut self, here: &ValueCursor<'_>, object: &Map<'_>) {
        self.backend_port(here, object, &["spec", "defaultBackend", "service", "port", "number"]);
        self.each(here, object, &["spec", "rules"], |finder, here, rule| {
            finder.each(here, rule, &["http", "paths"], |finder, here, path| {
                finder.backend_port(here, path, &["backend", "service", "port", "number"]);
            });
        });
    }

    /// Checks the port number under `keys`, if there is one.
    fn backend_port(&mut self, here: &ValueCursor<'_>, holder: &Map<'_>, keys: &[&str]) {
        if let Some(node) = holder.find(keys)
            && let Some(what) = number_of_a_port(node, 1)
        {
            self.wrong(&here.step(ValuePathSegment::Keys(keys)), node.at, what);
        }
    }

    /// Checks the `resources` of the value under `keys`.
    fn resources(&mut self, here: &ValueCursor<'_>, holder: Option<&Node<'_>>, keys: &[&str]) {
        let Some(node) = holder.and_then(|holder| holder.get(&["resources"])) else { return };
        let here = here.step(ValuePathSegment::Keys(keys));
        self.amounts(&here.step(ValuePathSegment::Key("resources")), node);
    }

    fn amounts(&mut self, here: &ValueCursor<'_>, resources: &Node<'_>) {
        for field in ["limits", "requests"] {
            if let Some(Value::Map(map)) = resources.get(&[field]).map(|node| &node.value) {
                self.quantities(&here.step(ValuePathSegment::Key(field)), map);
            }
        }
    }

    /// Checks a map whose values are quantities.
    fn quantities(&mut self, here: &ValueCursor<'_>, map: &Map<'_>) {
        for entry in map.iter() {
            self.quantity(&here.step(ValuePathSegment::Key(&entry.key)), &entry.node);
        }
    }

    fn quantity(&mut self, here: &ValueCursor<'_>, node: &Node<'_>) {
        let fits = match &node.value {
            Value::String(text) | Value::Number(text) => is_quantity(text),
            Value::Null => true,
            _ => false,
        };
        if !fits {
            self.wrong(
                here,
                node.at,
                "is not a quantity such as 500m or 1Gi, so the API server will reject it",
            );
        }
    }

    fn limit_range(&mut self, here: &ValueCursor<'_>, object: &Map<'_>) {
        self.each(here, object, &["spec", "limits"], |finder, here, limit| {
            for field in ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"] {
                finder.within(here, limit, &[field], |finder, here, map| {
                    finder.quantities(here, map)
                });
            }
        });
    }

    fn autoscaler(&mut self, here: &ValueCursor<'_>, object: &Map<'_>) {
        self.each(here, object, &["spec", "metrics"], |finder, here, metric| {
            for source in ["resource", "containerResource", "pods", "object", "external"] {
                finder.within(here, metric, &[source, "target"], |finder, here, target| {
                    for field in ["value", "averageValue"] {
                        if let Some(node) = target.get(field) {
                            finder.quantity(&here.step(ValuePathSegment::Key(field)), node);
                        }
                    }
                });
            }
        });
    }

    fn webhooks(&mut self, here: &ValueCursor<'_>, object: &Map<'_>) {
        self.each(here, object, &["webhooks"], |finder, here, webhook| {
            finder.bytes(here, webhook, &["clientConfig", "caBundle"]);
        });
    }

    /// Checks bytes, which JSON contains as base64.
    fn bytes(&mut self, here: &ValueCursor<'_>, map: &Map<'_>, keys: &[&str]) {
        if let Some(node) = map.find(keys)
            && node.as_str().is_some_and(|text| !is_base64(text))
        {
            self.wrong(
                &here.step(ValuePathSegment::Keys(keys)),
                node.at,
                "is not base64, so the API server will reject it",
            );
        }
    }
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
    (1..=15).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
        && name.bytes().any(|byte| byte.is_ascii_lowercase())
        && !name.starts_with('-')
        && !name.ends_with('-')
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
