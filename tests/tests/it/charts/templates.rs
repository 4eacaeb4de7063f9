//! Templates that several tests of charts use.

pub(super) const WEB: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: {{ .Values.image | default \"default\" }} }]}
";

/// Returns a template that renders a text only under a condition.
pub(super) fn when(condition: &str, text: &str) -> String {
    format!("{{{{ if {condition} }}}}\n{text}\n{{{{ end }}}}\n")
}

/// Returns a ConfigMap that is a hook.
pub(super) fn hook(name: &str, events: &str) -> String {
    format!(
        "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}, annotations: \
         {{helm.sh/hook: '{events}'}} }}\ndata: {{mode: hook}}\n"
    )
}
