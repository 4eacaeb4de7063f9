apiVersion: v1
kind: Secret
metadata:
  name: login
data:
  password: not base64!
