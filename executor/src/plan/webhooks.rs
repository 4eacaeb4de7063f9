//! The webhooks that a plan configures or serves.
//!
//! An API server names a webhook only in the text of its refusal: by the webhook's name and, if it
//! could not be called, by its address.

use serde_json::{Map, Value};
use switchyard_proto::references;

use super::{DirectObject, Plan, kind, target::StepIx};

/// The objects of a plan that may be parts of a webhook.
#[derive(Default)]
pub(crate) struct PlannedWebhooks {
    webhooks: Vec<ConfiguredWebhook>,
    services: Vec<PlannedService>,
    workloads: Vec<PlannedWorkload>,
}

struct ConfiguredWebhook {
    step: StepIx,
    name: String,
    /// `NAME.NAMESPACE.svc`; `None` if the webhook has a URL.
    host: Option<String>,
}

struct PlannedService {
    step: StepIx,
    namespace: String,
    host: String,
    selector: Map<String, Value>,
}

struct PlannedWorkload {
    step: StepIx,
    namespace: String,
    pod_labels: Value,
}

/// The steps whose objects make up one webhook.
#[derive(Default)]
pub(crate) struct WebhookParts {
    /// Its configurations and Services, and the workloads that these select.
    pub(crate) certain: Vec<StepIx>,
    /// All workloads of the plan, if no Service shows which of them serves the webhook.
    pub(crate) possible: Vec<StepIx>,
}

impl WebhookParts {
    pub(crate) fn all(&self) -> impl Iterator<Item = StepIx> {
        self.certain.iter().chain(&self.possible).copied()
    }
}

/// Reports whether a refusal is about a webhook that has this name, or this Service as its host.
pub(crate) fn is_named_in(message: &str, name_or_host: &str) -> bool {
    message.contains(&format!("webhook \"{name_or_host}\""))
        || message.contains(&format!("//{name_or_host}:"))
}

impl PlannedWebhooks {
    pub(crate) fn of(plan: &Plan) -> Self {
        let mut planned = Self::default();
        for (ix, step) in plan.steps.iter_enumerated() {
            for object in step.objects() {
                planned.add(ix, object, plan.namespace_of(object));
            }
        }
        planned
    }

    fn add(&mut self, step: StepIx, object: &DirectObject, namespace: &str) {
        let head = &object.head;
        let manifest = || serde_json::from_slice::<Value>(&object.manifest).unwrap_or_default();
        let namespace = namespace.to_owned();

        if kind::is_admission(&head.api_version, &head.kind) {
            for webhook in manifest()["webhooks"].as_array().into_iter().flatten() {
                let service = &webhook["clientConfig"]["service"];
                let service = service["name"].as_str().zip(service["namespace"].as_str());
                self.webhooks.push(ConfiguredWebhook {
                    step,
                    name: webhook["name"].as_str().unwrap_or_default().to_owned(),
                    host: service.map(|(name, namespace)| host(name, namespace)),
                });
            }
        } else if (head.group(), head.kind.as_str()) == ("", "Service") {
            let selector = manifest()["spec"]["selector"].as_object().cloned().unwrap_or_default();
            let host = host(&head.metadata.name, &namespace);
            self.services.push(PlannedService { step, namespace, host, selector });
        } else if references::is_workload(head.group(), &head.kind) && head.group() != "batch" {
            let manifest = manifest();
            let pod = if head.kind == "Pod" { &manifest } else { &manifest["spec"]["template"] };
            let pod_labels = pod["metadata"]["labels"].clone();
            self.workloads.push(PlannedWorkload { step, namespace, pod_labels });
        }
    }

    /// Returns the parts of the webhook that a refusal names; `None` if the plan has none of them,
    /// unless the webhook `is_own` for another reason. A Service counts by itself, since some
    /// operators register their webhooks themselves.
    pub(crate) fn named_in(&self, message: &str, is_own: bool) -> Option<WebhookParts> {
        let is_meant = |webhook: &&ConfiguredWebhook| {
            is_named_in(message, &webhook.name)
                || webhook.host.as_ref().is_some_and(|host| is_named_in(message, host))
        };
        let webhooks: Vec<_> = self.webhooks.iter().filter(is_meant).collect();
        let hosts: Vec<&String> = webhooks.iter().flat_map(|webhook| &webhook.host).collect();
        let services: Vec<_> = self
            .services
            .iter()
            .filter(|service| hosts.contains(&&service.host) || is_named_in(message, &service.host))
            .collect();
        if webhooks.is_empty() && services.is_empty() && !is_own {
            return None;
        }

        let mut parts = WebhookParts::default();
        parts.certain.extend(webhooks.iter().map(|webhook| webhook.step));
        parts.certain.extend(services.iter().map(|service| service.step));

        let has_service = !hosts.is_empty() || !services.is_empty() || message.contains(".svc:");
        for workload in &self.workloads {
            if services.iter().any(|service| service.selects(workload)) {
                parts.certain.push(workload.step);
            } else if !has_service {
                parts.possible.push(workload.step);
            }
        }
        Some(parts)
    }
}

impl PlannedService {
    fn selects(&self, workload: &PlannedWorkload) -> bool {
        self.namespace == workload.namespace
            && !self.selector.is_empty()
            && self.selector.iter().all(|(key, value)| workload.pod_labels[key] == *value)
    }
}

fn host(service: &str, namespace: &str) -> String {
    format!("{service}.{namespace}.svc")
}
