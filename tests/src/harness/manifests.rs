//! Manifests as users write them.

/// Returns a ConfigMap with the key `mode`.
pub fn config_map(name: &str, value: &str) -> String {
    format!(
        "---\napiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\n\
         data:\n  mode: \"{value}\"\n"
    )
}

/// A Deployment whose pods find no node, so that it never becomes ready.
pub const NEVER_READY: &str = "---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {has: nothing}
      containers: [{name: web, image: nginx}]
";
