apiVersion: v1
kind: ConfigMap
metadata:
  name: one
  namespace: shop
  annotations:
    config.kubernetes.io/depends-on: /namespaces/shop/ConfigMap/two
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: two
  namespace: shop
  annotations:
    config.kubernetes.io/depends-on: /namespaces/shop/ConfigMap/one
