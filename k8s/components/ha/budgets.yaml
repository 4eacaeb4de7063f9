# Nodes are drained so that each service loses one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: switchyard-planner
  namespace: switchyard
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: switchyard-planner
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: switchyard-executor
  namespace: switchyard
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: switchyard-executor
