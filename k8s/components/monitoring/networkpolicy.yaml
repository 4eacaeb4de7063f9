# Adds to the policy of the base: pods of the namespace `monitoring` may read the metrics, and still cannot call the services.
# Neither policy restricts outgoing traffic, so the executors reach the database. They never connect to each other.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: switchyard-metrics
  namespace: switchyard
spec:
  podSelector:
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values: [switchyard-planner, switchyard-executor]
  policyTypes:
    - Ingress
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - port: 9100
