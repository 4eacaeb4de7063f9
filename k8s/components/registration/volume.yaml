# Adapters register only at their start, so this has to outlive the pods. All replicas share it, also during an update.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: switchyard-registrations
  namespace: switchyard
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 1Gi
