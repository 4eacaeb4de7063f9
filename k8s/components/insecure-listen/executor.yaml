apiVersion: apps/v1
kind: Deployment
metadata:
  name: switchyard-executor
  namespace: switchyard
spec:
  template:
    spec:
      containers:
        - name: switchyard-executor
          env:
            - name: SWITCHYARD_LISTEN
              value: 0.0.0.0:7002
            - name: SWITCHYARD_INSECURE_LISTEN
              value: "true"
