{{- if .Values.callers.enabled }}
{{- $planner := dict "serviceAccount" "switchyard-planner" "namespace" .Release.Namespace }}
{{- $executor := dict "serviceAccount" "switchyard-executor" "namespace" .Release.Namespace }}
{{ include "switchyard.role" (list "switchyard-planner" "") }}
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
{{ include "switchyard.binding" (dict "name" "switchyard-planner" "account" $planner) }}

{{ include "switchyard.role" (list "switchyard-executor" "") }}
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  # Every ServiceAccount is in this group.
  - {apiGroups: [""], resources: [groups], resourceNames: ["system:serviceaccounts"], verbs: [impersonate]}
{{ include "switchyard.binding" (dict "name" "switchyard-executor" "account" $executor) }}

{{- /* The executor takes Leases under its own name: here for the locks, and in each team's namespace for its records. */}}
{{- range list .Release.Namespace "" }}
{{ include "switchyard.role" (list "switchyard-leases" .) }}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, patch, delete]}
{{- end }}
{{ include "switchyard.binding" (dict "name" "switchyard-leases" "namespace" .Release.Namespace "account" $executor) }}

{{ include "switchyard.role" (list "switchyard-deployer" "") }}
  - {apiGroups: [switchyard.dev], resources: [clusters], resourceNames: [in-cluster], verbs: [deploy, undeploy, compare]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get]}

{{ include "switchyard.role" (list "switchyard-on-call" "") }}
  - {apiGroups: [switchyard.dev], resources: [clusters], resourceNames: [in-cluster], verbs: [get, cancel, rollback]}

{{ include "switchyard.role" (list "switchyard-workloads" "") }}
{{ .Files.Get "rules/workloads.yaml" }}

{{- range .Values.callers.teams }}
{{- if eq .namespace $.Release.Namespace }}
  {{- fail "a team in the namespace of the services could read their Secrets; give callers.teams another namespace" }}
{{- end }}
{{- $impersonate := print "switchyard-impersonate-" .namespace }}
{{ include "switchyard.binding" (dict "name" (print "switchyard-deployer-" .namespace) "role" "switchyard-deployer" "account" .) }}
{{ include "switchyard.binding" (dict "name" "switchyard-workloads" "namespace" .namespace "role" "switchyard-workloads" "account" .) }}
{{ include "switchyard.binding" (dict "name" "switchyard-leases" "namespace" .namespace "role" "switchyard-leases" "account" $executor) }}

{{ include "switchyard.role" (list "switchyard-impersonate" .namespace) }}
  - {apiGroups: [""], resources: [serviceaccounts], resourceNames: [{{ quote .serviceAccount }}], verbs: [impersonate]}
{{ include "switchyard.binding" (dict "name" "switchyard-impersonate" "namespace" .namespace "account" $executor) }}

{{ include "switchyard.role" (list $impersonate "") }}
  - {apiGroups: [""], resources: [groups], resourceNames: [{{ print "system:serviceaccounts:" .namespace | quote }}], verbs: [impersonate]}
{{ include "switchyard.binding" (dict "name" $impersonate "account" $executor) }}
{{- end }}
{{- end }}
