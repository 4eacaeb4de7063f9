apiVersion: v1
kind: ConfigMap
metadata:
  name: My_Settings
