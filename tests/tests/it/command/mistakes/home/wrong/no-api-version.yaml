kind: ConfigMap
metadata:
  name: web
