# Reads the runs of all callers on all clusters, and can start or cancel none.
apiVersion: v1
kind: Namespace
metadata:
  name: audit
  labels:
    switchyard.dev/caller: "true"
    # A privileged pod could read the other namespaces' Secrets on its node.
    pod-security.kubernetes.io/enforce: baseline
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: auditor
  namespace: audit
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: switchyard-auditor
rules:
  - apiGroups: ["switchyard.dev"]
    resources: ["clusters"]
    verbs: ["get"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: switchyard-auditor
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: switchyard-auditor
subjects:
  - kind: ServiceAccount
    name: auditor
    namespace: audit
