apiVersion: v1
kind: ConfigMap
metadata:
  name: web
data:
  port: 8080
