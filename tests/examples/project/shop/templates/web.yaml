apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: web
          image: registry.example/shop:{{ .Values.tag }}
          env:
            - {name: HOST, value: {{ .Values.host | quote }}}
            - {name: TLS, value: {{ .Capabilities.APIVersions.Has "certificates.example.com/v1" | quote }}}
