apiVersion: v1
kind: ConfigMap
metadata:
  name: one
apiVersion: v1
kind: ConfigMap
metadata:
  name: two
