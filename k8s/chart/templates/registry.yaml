{{- with .Values.registry }}
---
apiVersion: v1
kind: ConfigMap
{{ include "switchyard.metadata" (list "switchyard-registry" $.Release.Namespace) }}
data:
  registry.yaml: {{ toJson . }}
{{- end }}
{{- if .Values.registration.enabled }}
---
# Adapters register only at their start, so this has to outlive the pods. All replicas share it, also during an update.
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "switchyard.metadata" (list "switchyard-registrations" .Release.Namespace) }}
spec:
  accessModes: [ReadWriteMany]
  {{- with .Values.registration.storageClassName }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: 1Gi}
{{- end }}
