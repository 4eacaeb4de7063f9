# Planner and executor speak plaintext here, so only pods of this namespace may connect to either. Admit your callers in an overlay.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: switchyard
spec:
  podSelector: {}
  policyTypes:
    - Ingress
  ingress:
    - from:
        - podSelector: {}
