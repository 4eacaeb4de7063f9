# Replaces the rules of the base: the executor reads and writes objects only as its caller. Each team's file adds its own names.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: switchyard-executor
rules:
  - apiGroups: ["authentication.k8s.io"]
    resources: ["tokenreviews"]
    verbs: ["create"]
  - apiGroups: ["authorization.k8s.io"]
    resources: ["subjectaccessreviews"]
    verbs: ["create"]
  # Every ServiceAccount is in this group.
  - apiGroups: [""]
    resources: ["groups"]
    resourceNames: ["system:serviceaccounts"]
    verbs: ["impersonate"]
