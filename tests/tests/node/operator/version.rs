//! The manifests of the operator in `sandbox/go/operator`, and of an application that uses it.

use serde_json::{Value, json};
use switchyard_tests::harness::objects::config_map_with;

use super::history::{API_VERSIONS, Fault, History, Layout};
use crate::objects::{SERVE, annotated, pod, probed, web, with, with_spec, workload};

pub(super) const IMAGE: &str = "localhost:5000/operator:1";

/// One version of both. Each changes objects that the webhooks check.
pub(super) struct Version<'a> {
    pub(super) history: &'a History,
    pub(super) namespace: &'a str,
    pub(super) number: usize,
    pub(super) fault: Option<Fault>,
}

/// Returns the API group of the operator in a namespace.
pub(super) fn group(namespace: &str) -> String {
    format!("{namespace}.operator.test")
}

impl Version<'_> {
    pub(super) fn operator(&self) -> Vec<Value> {
        let mut objects = self.rights().to_vec();
        objects.extend([
            self.crd_of_databases(),
            self.crd("Shard", &[served("v1", true)]),
            self.crd("Ticket", &[served("v1", true)]),
            config_map_with("operator", json!({"VERSION": self.number.to_string()})),
            self.deployment(),
            self.service(),
            self.webhook("Validating", "validate", &["databases", "configmaps"]),
            self.webhook("Mutating", "mutate", &["databases"]),
        ]);
        objects
    }

    pub(super) fn application(&self) -> Vec<Value> {
        let mode = if self.has(Fault::WrongSettings) { "crash" } else { "serve" };
        let settings = json!({"VERSION": self.number.to_string(), "MODE": mode});

        let container = probed(&format!("[ $MODE = serve ] && {SERVE}"), 0);
        let container = with(container, json!({"envFrom": [{"configMapRef": {"name": "web"}}]}));
        let web = annotated(web(pod(container)), json!({"operator.test/settings": "web"}));

        vec![config_map_with("web", settings), web, self.database(), self.schedule()]
    }

    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    fn database(&self) -> Value {
        let History { written_as, keeps_claim, .. } = *self.history;
        let size = if written_as == "v1" { "size" } else { "capacity" };
        let annotations = json!({"switchyard.dev/keep": keeps_claim.to_string()});

        json!({
            "apiVersion": format!("{}/{written_as}", group(self.namespace)),
            "kind": "Database",
            "metadata": {"name": "orders"},
            "spec": {size: self.number, "claimAnnotations": annotations},
        })
    }

    /// Returns an object of the kind that the operator registers late.
    fn schedule(&self) -> Value {
        let schedule = json!({
            "apiVersion": format!("{}/v1", group(self.namespace)),
            "kind": "Schedule",
            "metadata": {"name": "nightly", "namespace": self.namespace},
        });
        if self.history.layout == Layout::Project {
            return schedule;
        }

        let operator = format!("apps/namespaces/{}/Deployment/operator", self.namespace);
        annotated(schedule, json!({"config.kubernetes.io/depends-on": operator}))
    }

    fn deployment(&self) -> Value {
        let fault = match self.fault {
            Some(Fault::PodExits) => "exit",
            Some(Fault::WebhookDenies) => "deny",
            Some(Fault::WebhookHangs) => "hang",
            Some(Fault::ConversionFails) => "conversion",
            _ => "none",
        };
        let build = if self.history.always_restarts { self.number } else { 0 };
        let container = json!({
            "name": "operator",
            "image": IMAGE,
            "envFrom": [{"configMapRef": {"name": "operator"}}],
            "env": [
                {"name": "NAMESPACE", "value": self.namespace},
                {"name": "FAULT", "value": fault},
                {"name": "BUILD", "value": build.to_string()},
            ],
            "readinessProbe": {"tcpSocket": {"port": 8443}, "periodSeconds": 1},
        });

        let pod = with(
            pod(container),
            json!({"serviceAccountName": "operator", "terminationGracePeriodSeconds": 3}),
        );
        let strategy = json!({"strategy": {"type": self.history.strategy}});
        with_spec(workload("Deployment", "operator", pod), strategy)
    }

    fn service(&self) -> Value {
        let app = if self.has(Fault::WrongServiceSelector) { "nobody" } else { "operator" };
        json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "operator"},
            "spec": {"selector": {"app": app}, "ports": [{"port": 443, "targetPort": 8443}]},
        })
    }

    /// Returns the address of a webhook, whose port is wrong if the version has this fault.
    fn client_config(&self, path: &str, fault: Fault) -> Value {
        json!({"service": {
            "namespace": self.namespace,
            "name": "operator",
            "path": format!("/{path}"),
            "port": if self.has(fault) { 444 } else { 443 },
        }})
    }

    fn webhook(&self, kind: &str, path: &str, resources: &[&str]) -> Value {
        let group = group(self.namespace);
        json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": format!("{kind}WebhookConfiguration"),
            "metadata": {"name": self.namespace},
            "webhooks": [{
                "name": format!("{path}.{group}"),
                "admissionReviewVersions": ["v1"],
                "sideEffects": "None",
                "timeoutSeconds": 2,
                "clientConfig": self.client_config(path, Fault::WrongWebhookPort),
                "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": self.namespace}},
                "rules": [{
                    "apiGroups": ["", group],
                    "apiVersions": ["*"],
                    "operations": ["CREATE", "UPDATE"],
                    "resources": resources,
                }],
            }],
        })
    }

    fn crd_of_databases(&self) -> Value {
        let versions = API_VERSIONS.map(|name| served(name, name == self.history.stored_as));
        let webhook = json!({
            "conversionReviewVersions": ["v1"],
            "clientConfig": self.client_config("convert", Fault::WrongConversionPort),
        });

        let conversion = json!({"conversion": {"strategy": "Webhook", "webhook": webhook}});
        with_spec(self.crd("Database", &versions), conversion)
    }

    fn crd(&self, kind: &str, versions: &[Value]) -> Value {
        let group = group(self.namespace);
        let plural = format!("{}s", kind.to_lowercase());
        json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}")},
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": versions,
            },
        })
    }

    fn rights(&self) -> [Value; 3] {
        let namespace = self.namespace;
        let rbac = "rbac.authorization.k8s.io";
        let groups =
            ["", "apps", "admissionregistration.k8s.io", "apiextensions.k8s.io", &group(namespace)];
        let verbs = ["get", "list", "create", "update", "patch"];
        [
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "operator"}}),
            json!({
                "apiVersion": format!("{rbac}/v1"),
                "kind": "ClusterRole",
                "metadata": {"name": namespace},
                "rules": [{"apiGroups": groups, "resources": ["*"], "verbs": verbs}],
            }),
            json!({
                "apiVersion": format!("{rbac}/v1"),
                "kind": "ClusterRoleBinding",
                "metadata": {"name": namespace},
                "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": namespace},
                "subjects": [{"kind": "ServiceAccount", "name": "operator", "namespace": namespace}],
            }),
        ]
    }
}

fn served(name: &str, is_stored: bool) -> Value {
    let anything = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    json!({
        "name": name,
        "served": true,
        "storage": is_stored,
        "subresources": {"status": {}},
        "schema": {"openAPIV3Schema": anything},
    })
}
