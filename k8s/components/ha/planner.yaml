apiVersion: apps/v1
kind: Deployment
metadata:
  name: switchyard-planner
  namespace: switchyard
spec:
  replicas: 2
  # An old pod goes only when a new one has been ready for a while, so a bad version or a wrong Secret stops the update.
  minReadySeconds: 10
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    spec:
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a node that is cordoned or down would count as empty, and its pod could not be replaced.
          nodeTaintsPolicy: Honor
          # Pods of the old version do not count during an update.
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: switchyard-planner
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: switchyard-planner
