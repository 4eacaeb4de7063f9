{{- if not .Values.callers.enabled }}
{{- $executor := dict "serviceAccount" "switchyard-executor" "namespace" .Release.Namespace }}
{{- $namespace := .Values.rights.namespace }}
{{ include "switchyard.role" (list "switchyard-executor" $namespace) }}
{{ .Files.Get (ternary "rules/cluster.yaml" "rules/namespace.yaml" (not $namespace)) }}
{{ include "switchyard.binding" (dict "name" "switchyard-executor" "namespace" $namespace "account" $executor) }}

{{- if $namespace }}
{{ include "switchyard.role" (list "switchyard-executor-storage-classes" "") }}
  # A claim's storage class tells whether it is bound only when a pod uses it. The executor must not wait for such a claim.
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get]}
{{ include "switchyard.binding" (dict "name" "switchyard-executor-storage-classes" "account" $executor) }}
{{- end }}

{{- with .Values.rights.customResourceGroups }}
{{ include "switchyard.role" (list "switchyard-executor-custom-resources" $namespace) }}
  - {apiGroups: {{ toJson . }}, resources: ["*"], verbs: [get, list, watch, create, update, patch, delete]}
{{ include "switchyard.binding" (dict "name" "switchyard-executor-custom-resources" "namespace" $namespace "account" $executor) }}
{{- end }}
{{- end }}
