apiVersion: v1
kind: ConfigMap
metadata:
  name: fixture-settings
data:
  colour: blue
---
apiVersion: v1
kind: Secret
metadata:
  name: fixture-login
stringData:
  password: made-up-for-the-fixture
---
apiVersion: v1
kind: Service
metadata:
  name: fixture-web
  annotations:
    config.kubernetes.io/depends-on: /namespaces/default/ConfigMap/fixture-settings
spec:
  clusterIP: None
  ports:
    - port: 80
