{{- if and (gt (int .Values.executor.replicas) 1) (not .Values.store.secretName) }}
  {{- fail "several executors would not know each other's runs; set store.secretName, or executor.replicas to 1" }}
{{- end }}
{{- if and .Values.callers.enabled (not .Values.tls.secretName) }}
  {{- fail "callers would send their tokens in plaintext; set tls.secretName" }}
{{- end }}
{{- if and .Values.callers.teams (not .Values.callers.enabled) }}
  {{- fail "callers.teams has no effect, and every caller would be trusted; set callers.enabled" }}
{{- end }}
{{- if and .Values.callers.enabled (or .Values.rights.namespace .Values.rights.customResourceGroups) }}
  {{- fail "with callers.enabled, the executor has the rights of each caller; remove `rights`, and grant them to the callers" }}
{{- end }}
{{- if and .Values.callers.enabled .Values.executor.insecureListen }}
  {{- fail "executor.insecureListen has no effect with callers.enabled; remove one of them" }}
{{- end }}
