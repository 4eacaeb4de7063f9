apiVersion: apps/v1
kind: Deployment
metadata:
  name: switchyard-planner
  namespace: switchyard
spec:
  template:
    metadata:
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9100"
    spec:
      containers:
        - name: switchyard-planner
          env:
            - name: SWITCHYARD_METRICS_LISTEN
              value: 0.0.0.0:9100
          ports:
            - name: metrics
              containerPort: 9100
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: switchyard-executor
  namespace: switchyard
spec:
  template:
    metadata:
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9100"
