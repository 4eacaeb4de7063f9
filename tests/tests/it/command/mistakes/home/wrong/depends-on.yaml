apiVersion: v1
kind: ConfigMap
metadata:
  name: web
  annotations:
    config.kubernetes.io/depends-on: db
